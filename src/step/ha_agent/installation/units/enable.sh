# usage: enable.sh DRBD_TARGET VOLUME_UNIT UNIT...
target=$1 volume=$2
shift 2
SYSTEMCTL_SKIP_SYSV=1
export SYSTEMCTL_SKIP_SYSV
units=/usr/lib/systemd/system
[ -e "$units/drbd@.target" ] || units=/lib/systemd/system
if [ -e "$units/drbd@.target" ]; then
  [ ! -e "$units/drbd-configured.target" ] || set -- drbd-configured.target "$@"
  old=$(systemctl is-enabled drbd.service 2>/dev/null)
  [ "$old" != enabled ] || for other in $(drbdadm sh-resources 2>/dev/null); do
    [ "drbd@$other.target" = "$target" ] || set -- "$@" "drbd@$other.target" "drbd-lvchange@$other.service"
  done
  systemctl enable "$target" "$volume" "$@" || exit
  [ "$old" != enabled ] || systemctl --quiet --no-reload disable drbd.service
  systemctl start "$volume" "$target"
else
  systemctl enable drbd.service "$@" || exit
  own=${target#drbd@}
  [ "$(drbdadm sh-resources)" != "${own%.target}" ] || systemctl start drbd.service
fi
