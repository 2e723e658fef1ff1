# shellcheck shell=sh
# Prints the state of a lab node, to explain a failed test.
drbd
ip -o -4 addr
systemctl --failed --no-legend --plain
journalctl -q -b -n 8 -t Keepalived_vrrp

# Each command of the test is a login, and each vote starts a unit. Their lines would crowd out all
# others.
journalctl -b -n 2000 | grep -v -e '[ /]sshd' -e 'systemd.*mfs-witness@' | tail -n 40

# A write that waits for a chunk's lock logs nothing, neither on the client nor on the master.
if master=$(pgrep -o -x mfsmaster) && cd "/proc/$master/cwd"; then
    journalctl -q -b -t mfsmaster | grep ' metadata: ' | tail -n 4
    timeout 5 tail -v -n 8 changelog.1.mfs changelog.0.mfs
    echo "chunks that are locked in the saved metadata, at $(date +%s):"
    timeout 5 mfsmetadump metadata.mfs.back | grep -a '^CHUNK|' | grep -v '|t: *0|' | head
fi

# Nor does a client log a request that hangs or fails, so its processes and last operations are
# printed. They are read in the background, because the mount may hang and its history has no end.
if pgrep -x mfsmount >/dev/null; then
    ps -N --ppid 2 -p 2 -o pid,ppid,stat,etimes,args | cut -c 1-110

    findmnt -n -l -o TARGET -t fuse,fuse.mfs | head -n 3 | while read -r mount; do
        history=$(mktemp) || break
        timeout 2 cat "$mount/.ophistory" >"$history" 2>&1 </dev/null &
        sleep 2
        echo "the last operations in $mount, at $(date +%T):"
        grep -av '^#' "$history" | tail -n 16
        rm "$history"
    done
fi
true
