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
true
