waited=0
while [ "$(calls | cksum)" = "$2" ]; do
  [ "$waited" -lt "$3" ] || { echo "DRBD has not called the fence handler, or the handler hangs" >&2; exit 1; }
  sleep 1
  waited=$((waited + 1))
done
call=$(calls | tail -n 1)
case $call in
  *'exit code 4 '*) ;;
  *) echo "the fence handler has failed: ${call#*helper command: }" >&2; exit 1 ;;
esac
[ -s /run/mfs-ha/holding ] || [ -s /var/lib/mfs-ha/holding ] ||
  { echo "the fence handler has let DRBD continue without quorum" >&2; exit 1; }
