# state MINOR RESOURCE: prints the state of DRBD 8.4 or 9 in the format of 8.4.
state() {
  line=$(sed -n "s/^ *$1: \(cs:.*\)/\1/p" /proc/drbd 2>/dev/null)
  if [ -z "$line" ] && ! grep -q '^version: 8' /proc/drbd 2>/dev/null; then
    peer=$(drbdsetup status "$2" | sed -n '1d; s/.* role:\([A-Za-z]*\).*/\1/p')
    line="cs:$(drbdadm cstate "$2") ro:$(drbdadm role "$2")/${peer:-Unknown} ds:$(drbdadm dstate "$2") "
  fi
  printf '%s\n' "$line"
}
