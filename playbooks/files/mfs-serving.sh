#!/bin/sh
# Checks whether a master serves. If none does, prints which one is starting, or why none is. It
# works with every release of mfs-ha.
#
# usage: mfs-serving.sh wait-serving SECONDS     (either master)
#        mfs-serving.sh await serving SECONDS    (this master)
# exit status: 0 serving; 1 a master is starting; 3 this master will not serve; 4 none is starting
ha=/usr/local/sbin/mfs-ha
why=$("$ha" "$@" 2>&1)
end=$?
[ "$end" -ne 0 ] || exit 0

status=$("$ha" status 2>/dev/null)
value() { printf '%s\n' "$status" | sed -n "s/^$1=//p"; }
coming() {
    echo "$1"
    exit 1
}
# Succeeds if a host has the virtual IP. A master that is still loading its metadata refuses the
# connection, whereas an unassigned address does not reply.
address_used() (
    # shellcheck source=/dev/null
    . /etc/mfs-ha.conf
    # shellcheck disable=SC2016  # expanded by bash
    case $(timeout 3 bash -c 'exec 3<>"/dev/tcp/$1/$2" && echo open' mfsctl "$VIP" "${MASTER_PORT:-9421}" 2>&1) in
    *open* | *refused*) ;;
    *) exit 1 ;;
    esac
)

if [ "$end" -ne 3 ]; then
    end=4
    node=$(value node)
    busy=$([ ! -e /run/mfs-ha/busy ] || echo busy)
    # A network outage during the start removes the virtual IP until mfsmaster listens.
    case $(value vip)=$(value master)=$(value listening)=$busy in
    *=activating=*) coming "$node checks the metadata" ;;
    yes=active=* | no=active=no=*) coming "$node loads the metadata" ;;
    yes=*=busy) coming "$node takes over" ;;
    no=*) [ "$1" = await ] || ! address_used || coming 'the other master takes over, or loads the metadata' ;;
    esac
    why=$("$ha" check 2>&1)
    hold=$(value hold)
    [ -z "$hold" ] || why="automatic failover is paused: $hold"
    election=elected
    [ "$(value wish)" = master ] || election='not elected'
    why="no master is active yet; $node: ${why:-healthy, $election}"
fi
printf '%s\n' "$why"
# Add the last log lines of mfsmaster if the reason concerns it.
case $why in
*moosefs-master*) journalctl -q --no-pager -o cat -n 5 _SYSTEMD_UNIT=moosefs-master.service 2>/dev/null ;;
esac
exit "$end"
