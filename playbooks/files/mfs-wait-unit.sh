#!/bin/sh
# Waits until a unit is active and listens on the port, if one is given. Prints its log on failure.
#
# usage: mfs-wait-unit.sh UNIT PORT_IN_HEX|- SECONDS
tries=0
while :; do
    state=$(systemctl is-active "$1")
    case $state in
    active)
        [ "$2" != - ] || exit 0
        grep -qsE "^ *[0-9]+: [0-9A-F]+:$2 [0-9A-F]+:0+ 0A " /proc/net/tcp /proc/net/tcp6 && exit 0
        ;;
    activating | reloading) ;;
    *) break ;;
    esac
    tries=$((tries + 1))
    [ "$tries" -lt "$3" ] || break
    sleep 1
done
echo "$1 is $state, and does not listen after $tries s; its last messages:" >&2
systemctl status --no-pager --full --lines=15 "$1" >&2
# MooseFS logs the cause early, then logs other messages and exits with 0, so search further back.
journalctl --no-pager --quiet --output=cat --lines=200 --unit="$1" 2>/dev/null |
    grep -E 'wrong meta|drive ignored|already (running|locked)|is already in use' | tail -n 3 >&2
exit 1
