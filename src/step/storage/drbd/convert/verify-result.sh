# usage: verify-result.sh RESOURCE
said=$(drbdsetup status "$1" --verbose --statistics) || exit 3
case $said in
*replication:Verify*) cat /proc/drbd; drbdsetup status "$1" --json; exit 1 ;;
*replication:Established*) ;;
*) echo 'the masters were disconnected while their copies were compared: run this again' >&2; exit 3 ;;
esac
differ=$(printf '%s\n' "$said" | sed -n 's/.*out-of-sync:\([1-9][0-9]*\).*/\1/p')
[ -n "$differ" ] || exit 0
echo "$differ KiB differ: \`drbdadm disconnect $1 && drbdadm connect $1\` copies them again; check the disks, then run this again" >&2
exit 3
