#!/bin/bash
# Measures the files per second of a real mfsmaster with group commit, against the same mfsmaster
# without flushes. The node program starts it, strace delays each flush, and one chunkserver keeps
# its chunks in memory.
#
# Runs in temporary namespaces. Needs root and the programs that scripts/setup unpacks.
# ROUNDS: the number of measurements [default: 3].
set -euo pipefail
cd "$(dirname "$0")/.."
[ "${1-}" = inside ] || exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" inside

ROUNDS=${ROUNDS:-3}
RUN_SECONDS=3
ADDRESS=172.31.0.1
NODE_PROGRAM=$PWD/target/debug/examples/mfs-ha
PATH=$PWD/target/moosefs/usr/sbin:$PWD/target/moosefs/usr/bin:$PATH
# The lowest ratios that are allowed with 64 processes and a delay of 1 ms.
declare -A REQUIRED=([write]=0.80 [read]=0.80 [create]=0.55)

# The changelog must be on a real disk.
dir=$(mktemp -d -p /var/tmp)
trap 'stop_cluster; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP
export MFS_HA_CONF=$dir/mfs-ha.conf

# wait_for COMMAND...: repeats the command until it succeeds, for at most a minute.
wait_for() {
  for _ in {1..600}; do
    ! "$@" >/dev/null 2>&1 || return 0
    sleep 0.1
  done
  tail "$dir/log" >&2
  echo "bench: timed out waiting for: $*" >&2
  exit 1
}

master_listens() { grep -q ':24CD 00000000:0000 0A' /proc/net/tcp; }
has_space() { [ "$(stat -f -c %a "$dir/mount0")" -gt 0 ]; }
no_daemon_runs() { ! pgrep '^mfs'; }

# configure SAVE_MODE GROUP_COMMIT
configure() {
  printf '%s\n' 'WORKING_'{USER,GROUP}' = root' "DATA_PATH = $dir/metadata" "EXPORTS_FILENAME = $dir/exports" \
    "CHANGELOG_SAVE_MODE = $1" >"$dir/master.cfg"
  printf '%s\n' NODE=m1 PEER=m2 "VIP=$ADDRESS" "RUN=/run/mfs-ha" "VAR=$dir/state" "MASTER_CFG=$dir/master.cfg" \
    "MASTER_BIN=$(command -v mfsmaster)" "PRELOAD_LIBRARY=$dir/group-commit.so" "GROUP_COMMIT=$2" >"$MFS_HA_CONF"
}

# start_cluster DELAY_MS: starts an empty file system with eight mounts.
start_cluster() {
  rm -rf "$dir/metadata"
  mkdir -p "$dir/metadata" "$dir/chunks" "$dir"/mount{0..7}
  printf 'MFSM NEW' >"$dir/metadata/metadata.mfs"
  mount -t tmpfs chunks "$dir/chunks"

  # strace has real-time priority, so that the delay does not grow with the load. The baseline runs without it.
  local delay=(chrt --reset-on-fork --fifo 1 strace -f --seccomp-bpf -o /dev/null -e trace=fsync -e "inject=fsync:delay_exit=$1ms")
  [ "$1" -gt 0 ] || delay=()
  "${delay[@]}" "$NODE_PROGRAM" exec-master >"$dir/log" 2>&1 &
  disown
  wait_for master_listens

  mfschunkserver -c "$dir/chunkserver.cfg" start >>"$dir/log" 2>&1
  for mount in "$dir"/mount?; do mfsmount "$mount" -H "$ADDRESS" >>"$dir/log" 2>&1; done
  wait_for has_space
  echo ready >"$dir/mount0/ready"
}

stop_cluster() {
  pkill -KILL '^mfs' || :
  umount -l "$dir"/mount? "$dir/chunks" 2>/dev/null || :
  wait_for no_daemon_runs
}

# run_workload WORKLOAD PROCESSES: prints the files per second. Files are written and read through
# different mounts.
run_workload() {
  local name=$1 offset=0 directories=() process
  [ "$1" != read ] || { name='write' offset=1; }
  for ((process = 0; process < $2; process++)); do
    directories+=("$dir/mount$(((process + offset) % 8))/$name-$2-$process")
  done
  "$dir/recorder" throughput "$1" "$RUN_SECONDS" "${directories[@]}"
}

# measure VARIANT SAVE_MODE GROUP_COMMIT DELAY_MS: appends one result to each of the variant's files.
measure() {
  configure "$2" "$3"
  start_cluster "$4"
  for processes in 1 64; do
    for workload in create write read; do
      run_workload "$workload" "$processes" >>"$dir/results/$1-$workload-$processes"
    done
  done
  stop_cluster
}

median() { sort -n "$dir/results/$1" | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }

ip link set lo up
ip address add "$ADDRESS/24" dev lo
mount -t tmpfs run /run
mkdir "$dir/results"
rustc --edition 2024 -O -o "$dir/recorder" tests/lab/recorder/main.rs
echo '* / rw,alldirs,maproot=0:0' >"$dir/exports"
echo "$dir/chunks" >"$dir/disks"
printf '%s\n' 'WORKING_'{USER,GROUP}' = root' "DATA_PATH = $dir/chunks" "HDD_CONF_FILENAME = $dir/disks" "MASTER_HOST = $ADDRESS" \
  >"$dir/chunkserver.cfg"

configure 2 auto
"$NODE_PROGRAM" trial group-commit
touch "$dir/state/peer-recovers-batches"

for ((round = 0; round < ROUNDS; round++)); do
  measure baseline 0 no 0
  measure batched+1ms 2 auto 1
  measure batched+8ms 2 auto 8
  measure unbatched+1ms 2 no 1
done

status=0
for variant in batched+1ms batched+8ms unbatched+1ms; do
  for processes in 64 1; do
    for workload in write read create; do
      limit=-
      [ "$variant $processes" != 'batched+1ms 64' ] || limit=">=${REQUIRED[$workload]}"
      bench/row "$workload x$processes, $variant" "$(median "$variant-$workload-$processes")" /s \
        'mfsmaster without flushes' "$(median "baseline-$workload-$processes")" "$limit" "$ROUNDS" || status=1
    done
  done
done
[ "$status" -eq 0 ]
