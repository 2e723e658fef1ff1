#!/bin/bash
# Runs real MooseFS daemons for the benchmarks that source this file, which must have namespaces of their own.

ROUNDS=${ROUNDS:-3}
RUN_SECONDS=3
ADDRESS=172.31.0.1
NODE_PROGRAM=${NODE_PROGRAM:-$PWD/target/node/examples/mfs-ha}
PATH=$PWD/target/moosefs/usr/sbin:$PWD/target/moosefs/usr/bin:$PATH

# The changelog must be on a real disk.
dir=$(mktemp -d -p /var/tmp)
trap 'stop_cluster; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP
export MFS_HA_CONF=$dir/mfs-ha.conf MFS_JOBS_ROOT=$dir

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
    "MASTER_BIN=$(command -v mfsmaster)" "PRELOAD_LIBRARY=$dir/group-commit.so" "GROUP_COMMIT=$2" \
    "MOUNT_POINT=$dir" "DATA_PATH=$dir/metadata" ADDRESS=172.31.0.11 PEER_ADDRESS=172.31.0.12 WITNESS_SECRET=bench >"$MFS_HA_CONF"
}

# with_slow_flushes DELAY_MS COMMAND...: strace has real-time priority, so that the delay does not grow with the load. It is not
# used without a delay.
with_slow_flushes() {
  [ "$1" -gt 0 ] || exec "${@:2}"
  local flushes=fsync,fdatasync,syncfs
  exec chrt --reset-on-fork --fifo 1 strace -f --seccomp-bpf -o /dev/null -e trace=$flushes -e "inject=$flushes:delay_exit=$1ms" "${@:2}"
}

# start_master DELAY_MS: starts an empty file system.
start_master() {
  rm -rf "$dir/metadata"
  mkdir "$dir/metadata"
  printf 'MFSM NEW' >"$dir/metadata/metadata.mfs"

  with_slow_flushes "$1" "$NODE_PROGRAM" exec-master >"$dir/log" 2>&1 &
  disown
  wait_for master_listens
}

# start_chunkserver NUMBER tmpfs|xfs SYNC_WRITES DELAY_MS: starts a chunkserver whose disk is in memory. On XFS, it has the
# configuration that mfsctl writes.
start_chunkserver() {
  local home=$dir/chunkserver$1
  mkdir -p "$home"
  mount -t tmpfs chunks "$home"
  mkdir "$home/disk"
  echo "$home/disk" >"$home/disks"
  printf '%s\n' 'WORKING_'{USER,GROUP}' = root' "DATA_PATH = $home" "HDD_CONF_FILENAME = $home/disks" "MASTER_HOST = $ADDRESS" \
    "CSSERV_LISTEN_PORT = $((9500 + $1))" >"$home/cfg"

  if [ "$2" = xfs ]; then
    truncate -s 8G "$home/image"
    mkfs.xfs -q "$home/image"
    mount -o loop "$home/image" "$home/disk"
    echo 'HDD_FSYNC_BEFORE_CLOSE = 1' >>"$home/cfg"
  fi
  run_chunkserver "$1" "$3" "$4"
}

# run_chunkserver NUMBER SYNC_WRITES DELAY_MS: starts the process of a chunkserver that has its disk.
run_chunkserver() {
  local environment=()
  if [ "$2" = yes ]; then
    "$NODE_PROGRAM" chunk-commit prepare "$1" "$(command -v mfschunkserver)" 9421
    mapfile -t environment <"$dir/run/mfs-chunk-commit/$1.env"
  fi

  with_slow_flushes "$3" env "${environment[@]}" mfschunkserver -c "$dir/chunkserver$1/cfg" -f start >>"$dir/log" 2>&1 &
  disown
}

# new_file_has_replicas COUNT
new_file_has_replicas() {
  local file
  file=$(mktemp -p "$dir/mount0")
  echo ready >"$file"
  mfsfileinfo "$file" | grep "copy $1:"
}

# start_clients REPLICAS: makes eight mounts, and waits until a new file gets that many replicas.
start_clients() {
  for mount in "$dir"/mount?; do mfsmount "$mount" -H "$ADDRESS" >>"$dir/log" 2>&1; done
  wait_for has_space
  wait_for new_file_has_replicas "$1"
}

stop_cluster() {
  pkill -KILL '^mfs' || :
  umount -lq "$dir"/mount? "$dir"/chunkserver?/disk "$dir"/chunkserver? 2>/dev/null || :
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

# record_speed RESULT BEGAN: appends the files of the tree per second since BEGAN to a result.
record_speed() {
  awk -v files="$tree_files" -v began="$2" -v now="$EPOCHREALTIME" 'BEGIN { printf "%.1f\n", files / (now - began) }' >>"$dir/results/$1"
}

median() { sort -n "$dir/results/$1" | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }

ip link set lo up
ip address add "$ADDRESS/24" dev lo
mount -t tmpfs run /run
mkdir "$dir"/mount{0..7} "$dir/results" "$dir/tree" "$dir/.mfs-ha"
tar -cf "$dir/tree.tar" crates docs playbooks
tar -xf "$dir/tree.tar" -C "$dir/tree"
tree_files=$(find "$dir/tree" -type f | wc -l)
rustc --edition 2024 -O -o "$dir/recorder" tests/lab/recorder/main.rs
echo '* / rw,alldirs,maproot=0:0' >"$dir/exports"

configure 2 auto
"$NODE_PROGRAM" trial group-commit
touch "$dir/state/peer-recovers-batches"
