# Requires state.sh. The caller fills in the first case pattern.
tries=0
while line=$(state "$1" "$2"); do
  case $line in
  WANTED) exit 0 ;;
  *ds:*/DUnknown*|cs:\ *|cs:Unconfigured*|'') ;;
  *) break ;;
  esac
  tries=$((tries + 1))
  if [ "$tries" -ge 30 ]; then
    echo "the other master is not connected (${line:-the resource is not up}): nothing is synchronised, see mfsctl status" >&2
    exit 3
  fi
  sleep 1
done
cat /proc/drbd
grep -q '^version: 8' /proc/drbd || drbdsetup status "$2" --json
exit 1
