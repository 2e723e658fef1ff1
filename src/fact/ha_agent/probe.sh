# Prints the state files of the HA agent as KEY VALUE lines. Expects the function `listed`.
if [ -r /run/mfs-ha/ready ]; then
  read -r now _ </proc/uptime
  { read -r at && echo "ready $((${now%.*} - at))"; while read -r lack; do echo "lacks $lack"; done; } </run/mfs-ha/ready
fi
if [ -r /run/mfs-ha/tried ]; then
  { read -r _ tried && echo "tried $tried"; while read -r refused; do echo "refuses $refused"; done; } </run/mfs-ha/tried
fi
users=$(sed -n 's/^[^#]*[[:blank:],]map\(all\|root\)=\([A-Za-z_][^:,[:space:]]*\).*/\2/p' /etc/mfs/mfsexports.cfg 2>/dev/null)
[ -z "$users" ] || timeout 5 getent passwd $users | while IFS=: read -r user _ uid gid _; do echo "account $uid $gid $user"; done
if [ -r /run/mfs-ha/witnesses ] && read -r at answered </run/mfs-ha/witnesses; then
  read -r now _ </proc/uptime
  echo "witnesses $((${now%.*} - at)) $answered"
fi
for fact in wish health why space tight minority state-error vip-command-error; do
  if [ -r "/run/mfs-ha/$fact" ] && read -r value <"/run/mfs-ha/$fact"; then echo "$fact $value"; fi
done
# A stale mount tries again every few seconds.
find /run/mfs-ha/mounts/stale -type f -newermt '8 seconds ago' -printf 'stale-mount %f\n' 2>/dev/null | sort
# A lease is void once another version is installed, because an older one does not renew it.
if [ -r /run/mfs-ha/lease ] && read -r until wrapper program </run/mfs-ha/lease; then
  read -r now _ </proc/uptime
  if [ "${now%.*}" -gt "$until" ] 2>/dev/null && [ "$(stat -L -c %Y /usr/local/sbin/mfs-ha 2>/dev/null)" = "$wrapper" ] &&
    [ "$(stat -L -c %Y /usr/local/lib/mfs-ha/program 2>/dev/null)" = "$program" ]; then echo lease-expired; fi
fi
for fact in why ready tried; do
  if [ -r "/run/mfs-ha/$fact.codes" ]; then while read -r value; do echo "code $value"; done <"/run/mfs-ha/$fact.codes"; fi
done
# An interrupted switchover can be resumed for three hours, because loading the metadata can take
# more than two. A stale record would make a later switchover move nothing and report success.
if [ -s /run/mfs-ha/switchover ] && [ -z "$(find /run/mfs-ha/switchover -mmin +180)" ]; then
  read -r value </run/mfs-ha/switchover && echo "switchover $value"
fi
if [ -r /run/mfs-ha/addresses ] && read -r value </run/mfs-ha/addresses && [ -n "$value" ]; then
  echo "addresses $value"
  case $value in *' '*)
    sed -n 's/^ *[0-9]*: \([0-9A-F]*\):[0-9A-F]* \([0-9A-F]*\):[0-9A-F]* 01 .*/connected \1 \2/p' /proc/net/tcp | sort -u ;;
  esac
fi
# On a read-only disk, the record of held votes remains after they were released.
if [ -s /run/mfs-ha/holding ] || {
  [ -s /var/lib/mfs-ha/holding ] && [ "$(cat /var/lib/mfs-ha/holding)" != "$(cat /run/mfs-ha/released 2>/dev/null)" ]
}; then echo 'holding yes'; fi
# Markers on a read-only disk cannot be written or removed, so those in /run take precedence.
for fact in newest older; do
  { [ -r "/run/mfs-ha/$fact" ] && read -r value <"/run/mfs-ha/$fact"; } ||
    { [ -r "/var/lib/mfs-ha/$fact" ] && read -r value <"/var/lib/mfs-ha/$fact"; } || value=no
  [ "$value" = no ] || echo "$fact yes"
done
# An unreadable marker counts as the more restrictive answer. An unreadable record of votes does
# not prove that they are held, but this master may have the newest data.
for note in older:older newest:newest holding:newest; do
  file=/var/lib/mfs-ha/${note%:*}
  { [ -r "/run/mfs-ha/${note%:*}" ] && read -r value <"/run/mfs-ha/${note%:*}"; } || { [ -r "$file" ] && read -r value <"$file"; } ||
    ! listed "$file" || cat "$file" >/dev/null || echo "${note#*:} yes"
done 2>/dev/null
if [ -r /run/mfs-ha/rolled-back ] && read -r value </run/mfs-ha/rolled-back; then [ "$value" = no ]; else ! listed /var/lib/mfs-ha/rolled-back; fi ||
  echo 'rolled-back yes'
if [ -r /var/lib/mfs-ha/peer-checkpoint ] && read -r value _ </var/lib/mfs-ha/peer-checkpoint; then echo "peer-epoch $value"; fi
for fact in down stored release; do
  if [ -r "/var/lib/mfs-ha/$fact" ] && read -r value <"/var/lib/mfs-ha/$fact"; then echo "$fact $value"; fi
done
for record in /run/mfs-ha/corruption /var/lib/mfs-ha/corruption; do
  [ ! -e "$record" ] || echo "corruption $(head -n 1 "$record" 2>&1)"
done
if [ -r /run/mfs-ha/hold ]; then
  { read -r until why; read -r by; } </run/mfs-ha/hold
  read -r now _ </proc/uptime
  case $until in ''|*[!0-9]*) ;; *) if [ "$until" -gt "${now%.*}" ]; then echo "hold $((until - ${now%.*})) $why"; echo "hold-by $by"; fi ;; esac
fi
for fact in warm:warm-standby group-commit:group-commit memory-commit:memory-commit; do
  file=/run/mfs-ha/${fact#*:}
  [ -r "$file" ] || continue
  while IFS= read -r value || [ -n "$value" ]; do printf '%s %s\n' "${fact%:*}" "$value"; done <"$file"
  read -r now _ </proc/uptime
  echo "${fact%:*}-read-at ${now%.*}"
done
if [ -L /run/mfs-ha/warm-master.cfg ]; then
  value=$(systemctl show -p MainPID moosefs-master.service)
  if grep -qsF warm-master.cfg "/proc/${value#*=}/cmdline"; then echo promoted-warm; fi
fi
for way in /run/mfs-alert/way/*; do
  if [ -r "$way/fails" ] && read -r fails <"$way/fails" && [ "$fails" -ge 7 ]; then echo "unsent ${way##*/}"; fi
done
:
