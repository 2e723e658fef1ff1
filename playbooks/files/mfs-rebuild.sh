# Takes a master's metadata volume out of service, and erases it. Every command can be interrupted
# and run again. Requires examine.sh and master-pids.sh.
#
# usage: mfs-rebuild.sh RESOURCE MOUNT_POINT VG LV COMMAND ARGUMENT...
#   stop ROLE      stops and disables the HA agent, and takes DRBD down; with the ROLE `standby`,
#                  it fails if the volume is mounted
#   erase GROUP    removes the logical volume and the HA agent's state; with the GROUP `remove`, also
#                  the volume group if that is empty
set -u
resource=$1 mount_point=$2 vg=$3 lv=$4
shift 4

fail() {
	echo "$*" >&2
	exit 1
}

stop() {
	[ "$1" != standby ] || ! is_mounted "$mount_point" || fail 'this master has become the active one'

	for unit in keepalived mfs-ha-agent mfs-ha mfs-warm; do
		! systemctl -q is-enabled $unit 2>/dev/null || systemctl -q disable $unit || fail "$unit cannot be disabled"
		systemctl stop $unit 2>/dev/null
		! systemctl -q is-active $unit || fail "$unit does not stop"
	done
	systemctl stop moosefs-master
	[ -z "$(master_pids)" ] || fail 'mfsmaster does not stop'

	! is_mounted "$mount_point" || umount "$mount_point" || fail "$mount_point cannot be unmounted"
	modprobe -q drbd
	drbdadm down "$resource" || fail "resource $resource cannot be taken down"
	lvchange -q -ay "$vg/$lv" 2>/dev/null || :
}

erase() {
	volumes=$(lvs --noheadings --separator / -o vg_name,lv_name) || fail 'LVM cannot list its volumes'
	if echo "$volumes" | grep -qx " *$vg/$lv"; then
		lvremove -q -y "$vg/$lv" || fail "$vg/$lv cannot be removed"
	fi

	# LVM refuses both commands if they would damage another volume.
	if vgs "$vg" >/dev/null 2>&1; then
		vgreduce -q --removemissing "$vg" || fail "volume group $vg has other volumes on a missing disk"
		[ "$1" != remove ] || [ "$(vgs --noheadings -o lv_count "$vg" | tr -d ' ')" != 0 ] || vgremove -q "$vg" || exit
	fi

	# The HA agent then starts as on a new machine. The directories hold saved copies.
	if path_is -d /var/lib/mfs-ha; then
		find /var/lib/mfs-ha -maxdepth 1 ! -type d ! -name 'group-commit-*' -delete || exit
	fi
	rm -rf /run/mfs-ha
	sync
}

word=${1:-}
[ $# -eq 0 ] || shift
case $word in
stop | erase) "$word" "$@" ;;
*) fail "unknown command: $word" ;;
esac
