# Prints what may keep mounts busy, in sections. Expects $read_timeout in seconds, and $map_patterns
# with one fixed string per line. The arguments are the tests with which find selects links.
links=$(find /proc/[0-9]*/cwd /proc/[0-9]*/root /proc/[0-9]*/exe /proc/[0-9]*/fd -maxdepth 1 -type l \( "$@" \) -printf '%p|%l\n' 2>/dev/null)
maps=$(timeout -k 1 "$read_timeout" grep -sF -e "$map_patterns" /proc/[0-9]*/maps)
echo '== links'; printf '%s\n' "$links" "$maps"
pids=$(printf '%s\n' "$links" "$maps" | sed -n 's|^/proc/\([0-9][0-9]*\)/.*|\1|p' | sort -u)
set --; for p in $pids; do set -- "$@" "/proc/$p/status"; done
echo '== processes'
[ $# -eq 0 ] || {
  status=$(timeout -k 1 "$read_timeout" grep -sHE '^(Name|Uid):' "$@"); printf '%s\n' "$status"
  uids=$(printf '%s\n' "$status" | sed -n 's|.*:Uid:[^0-9]*\([0-9][0-9]*\).*|\1|p' | sort -u)
  echo '== users'; timeout -k 1 "$read_timeout" getent passwd $uids
}
echo '== loops'; grep -sH '' /sys/block/loop*/loop/backing_file
echo '== swaps'; grep -s '^/' /proc/swaps
echo '== exports'; grep -s '^/' /proc/fs/nfs/exports
echo '== mounts'; cat /proc/mounts
:
