#!/bin/sh
# Stops a MooseFS daemon, escalating from `systemctl stop` to SIGTERM and SIGKILL. Each signal is
# reported on standard output, prefixed with "!".
#
# It stops the unit's main process and any instance that holds an fcntl lock on a LOCK_FILE. An
# unlocked file is harmless. Instances that use other directories are left running.
#
# usage: mfs-stop.sh UNIT PROGRAM SECONDS LOCK_FILE...
unit=$1 program=$2 limit=$3
shift 3

say() {
    echo "! $*"
}

# Succeeds if process $1 exists and is no zombie. One read checks both, which avoids a race.
alive() {
    grep -qs '^[0-9]* (.*) [^ZX] ' "/proc/$1/stat"
}

# Processes that hold one of the locks: "PID FILE". The device in /proc/locks is major:minor,
# hexadecimal.
holders() {
    for file; do
        id=$(stat -c '%D %i' -- "$file" 2>/dev/null) || continue
        dev=$((0x${id% *}))
        key=$(printf '%02x:%02x:%s' $((dev >> 8 & 0xfff)) $((dev & 0xff | dev >> 12 & 0xfff00)) "${id#* }")
        awk -v key="$key" -v file="$file" '$2 != "->" && $6 == key && $5 > 0 { print $5, file }' /proc/locks
    done
}

# end PID DESCRIPTION SECONDS: sends SIGTERM, then SIGKILL after SECONDS, and fails 30 s later.
end() {
    pid=$1 what=$2 grace=$3
    alive "$pid" || return 0
    state=$(sed -n 's/^[0-9]* (.*) \(.\).*/\1/p' "/proc/$pid/stat" 2>/dev/null)
    say "$what (state $state): sent TERM"
    kill -TERM "$pid" 2>/dev/null
    # A suspended process cannot handle the signal, so it is killed after the grace period.
    waited=0
    while alive "$pid" && [ $waited -lt "$grace" ]; do sleep 1; waited=$((waited + 1)); done
    alive "$pid" || return 0
    say "process $pid still runs $grace s after TERM: sent KILL"
    kill -KILL "$pid" 2>/dev/null
    waited=0
    while alive "$pid" && [ $waited -lt 30 ]; do sleep 1; waited=$((waited + 1)); done
    alive "$pid" || return 0
    echo "process $pid of $program does not end even after KILL: it waits for a disk; check the kernel log and the disk" >&2
    exit 1
}

deadline=$(($(date +%s) + limit))
main=$(systemctl show -p MainPID "$unit" | sed -n 's/^MainPID=//p')
systemctl stop --no-block "$unit" || exit 1
waited=0
while [ "${main:-0}" -gt 0 ] && alive "$main" && [ $waited -lt "$limit" ]; do
    sleep 1
    waited=$((waited + 1))
done
if [ "${main:-0}" -gt 0 ] && alive "$main"; then
    lock=
    for file; do
        [ "$(tr -dc 0-9 <"$file" 2>/dev/null)" != "$main" ] || lock=", the one in $file"
    done
    end "$main" "process $main of $unit$lock still runs $waited s after the stop request" 10
fi
holders "$@" | while read -r pid file; do
    # Skip a process that has exited meanwhile.
    name=$(cat "/proc/$pid/comm" 2>/dev/null) || continue
    if [ "$name" != "$program" ]; then
        echo "$file is locked by process $pid, $name, which is not $program: not stopped" >&2
        exit 1
    fi
    # This process has had no stop request yet, so it gets the remaining time. A killed chunkserver
    # must scan all its disks at the next start.
    left=$((deadline - $(date +%s)))
    end "$pid" "a second $program, process $pid, which was not started by $unit, has locked $file" $((left > 10 ? left : 10))
done || exit 1
# Wait until systemd has noticed the exit and is not restarting the unit.
waited=0
while :; do
    # systemd on EL7 reports a stopped, disabled unit as `unknown`.
    case $(systemctl is-active "$unit") in
    inactive | failed | unknown) break ;;
    esac
    waited=$((waited + 1))
    [ $waited -lt 60 ] || { echo "$unit is $(systemctl is-active "$unit") though its process ended" >&2; exit 1; }
    sleep 1
done
left=$(holders "$@")
[ -z "$left" ] || { echo "still locked: $left" >&2; exit 1; }
systemctl reset-failed "$unit" 2>/dev/null
exit 0
