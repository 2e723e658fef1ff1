# Prints the counters of the kernel, of group commit, of memory commit and of each MooseFS mount.
# Expects $mount_timeout in seconds, and the function `bounded`.
echo '== kernel'
grep -hsE '^(cpu|pswp(in|out) |Tcp|[0-9.]+ [0-9.]+$|[0-9]+ \()|^ *[^ :]+: *[0-9]' /proc/uptime /proc/stat /proc/vmstat /proc/net/snmp /proc/net/netstat /proc/net/dev /proc/[0-9]*/stat
echo "== virtual"; for link in /sys/devices/virtual/net/*; do echo "${link##*/}"; done
echo "== stacked"; for link in /sys/class/net/*/lower_*; do link=${link%/*}; echo "${link##*/}"; done
[ ! -r /run/mfs-ha/group-commit ] || { echo "== group-commit"; cat /run/mfs-ha/group-commit; }
[ ! -r /run/mfs-ha/memory-commit ] || { echo "== memory-commit"; cat /run/mfs-ha/memory-commit; }
for c in $(grep -lsx mfsmount /proc/[0-9]*/comm); do
  d=${c%/comm}
  read -r title 2>/dev/null <"$d/cmdline"
  m=${title#*(mounted on: }
  [ "$m" != "$title" ] || continue
  m=${m%)*}
  # Only the copy job itself sees its mount.
  [ "$m" != /run/mfs-jobs/mnt ] || continue
  echo "== mount $m"
  echo "pid: ${d#/proc/}"
  grep -hs '^wchar' "$d/io"
  bounded "$mount_timeout" cat "$m/.stats"
  echo
done
:
