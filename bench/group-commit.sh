#!/bin/bash
# Measures a real mfsmaster with group commit and with memory commit, against the same mfsmaster
# without flushes. The node program starts it, strace delays each flush, and one chunkserver keeps
# its chunks in memory. The standby is a real HA agent with a made-up DRBD. Only in the variant that
# ends in +sync does the chunkserver have sync_writes, with flushes as slow as the master's.
#
# Runs in temporary namespaces. Needs root and the programs that scripts/setup unpacks.
# ROUNDS: the number of measurements [default: 3].
# VARIANTS: the variants to measure [default: all].
# NODE_PROGRAM: the optimised node program [default: the one that bench/commit builds].
set -euo pipefail
cd "$(dirname "$0")/.."
[ "${1-}" = inside ] || exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" inside

# shellcheck source=bench/daemons.sh
. bench/daemons.sh

# The lowest ratios that are allowed with 64 processes and a delay of 1 ms.
declare -A REQUIRED=([write]=0.80 [read]=0.80 [create]=0.55)
# The lowest ratio that is allowed with memory commit.
MEMORY_REQUIRED=0.80
VARIANTS=${VARIANTS:-batched+1ms batched+8ms unbatched+1ms memory+1ms memory+8ms memory+8ms+sync}
PROGRAMS=(tar grep rsync rm)
# Where the control file holds the HA agent's permission for memory commit.
ALLOWED_UNTIL_OFFSET=65568

# start_standby: starts an HA agent that takes itself for a standby in sync, and can run no program.
start_standby() {
  local standby=$dir/standby
  mkdir -p "$standby"/{proc/net,proc/sys/kernel,state} /run/standby
  ln -sfn /proc/sys/kernel/random "$standby/proc/sys/kernel/random"
  printf '%s\n' 'version: 8.4.11' ' 0: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----' >"$standby/proc/drbd"
  touch "$standby/proc/mounts" "$standby/proc/net/tcp"
  echo 0 >/run/standby/health
  printf '%s\n' NODE=m2 PEER=m1 "VIP=$ADDRESS" RUN=/run/standby "VAR=$standby/state" "PROC=$standby/proc" "SYS=$standby/sys" \
    "MASTER_BIN=$standby/none" "MASTER_CFG=$standby/none" "ALERTS=$standby/alerts" SELF_FENCE=no DURABILITY=memory \
    ADDRESS=172.31.0.12 PEER_ADDRESS=172.31.0.11 WITNESS_SECRET=bench >"$standby/conf"

  rm -f /run/standby/memory-commit
  MFS_HA_CONF=$standby/conf PATH=$standby "$NODE_PROGRAM" worker >>"$dir/log" 2>&1 &
  disown
  wait_for grep -qx state=ready /run/standby/memory-commit
}

# start_session DELAY_MS: does for memory commit what the HA agent of the active master would do.
start_session() {
  printf '\377%.0s' {1..8} | dd of=/run/mfs-ha/cold-master.control bs=1 seek="$ALLOWED_UNTIL_OFFSET" conv=notrunc status=none
  rm -f "$dir/.mfs-ha/memory-session"
  with_slow_flushes "$1" "$NODE_PROGRAM" memory-session "$(pgrep -o -x mfsmaster)" >>"$dir/log" 2>&1 &
  disown
  wait_for test -e "$dir/.mfs-ha/memory-session"
}

# run_program PROGRAM: works on a source tree as one process. grep reads through another mount.
run_program() {
  case $1 in
  tar) mkdir "$dir/mount0/tree" && tar -xf "$dir/tree.tar" -C "$dir/mount0/tree" ;;
  grep) grep -r 'fn main' "$dir/mount1/tree" >/dev/null ;;
  rsync) rsync -a "$dir/tree/" "$dir/mount0/copy/" ;;
  rm) rm -r "$dir/mount0/tree" "$dir/mount0/copy" ;;
  esac
}

measure_programs() {
  local first=$EPOCHREALTIME began program
  for program in "${PROGRAMS[@]}"; do
    began=$EPOCHREALTIME
    run_program "$program"
    record_speed "$1-$program" "$began"
  done
  record_speed "$1-all" "$first"
}

# measure VARIANT SAVE_MODE GROUP_COMMIT DELAY_MS: appends one result to each of the variant's files.
measure() {
  [[ $1 == baseline || " $VARIANTS " == *" $1 "* ]] || return 0
  configure "$2" "$3"
  start_master "$4"
  if [[ $1 == *+sync ]]; then start_chunkserver 1 xfs yes "$4"; else start_chunkserver 1 tmpfs no 0; fi
  start_clients 1
  [[ $1 != memory* ]] || { start_standby && start_session "$4"; }

  [[ $1 == unbatched* ]] || measure_programs "$1"
  for processes in 1 64; do
    for workload in create write read; do
      run_workload "$workload" "$processes" >>"$dir/results/$1-$workload-$processes"
    done
  done
  stop_cluster
}

# print_row VARIANT RESULT LABEL LIMIT
print_row() {
  bench/row "$3, $1" "$(median "$1-$2")" /s 'mfsmaster without flushes' "$(median "baseline-$2")" "$4" "$ROUNDS" || status=1
}

for ((round = 0; round < ROUNDS; round++)); do
  measure baseline 0 no 0
  measure memory+1ms 2 auto 1
  measure memory+8ms 2 auto 8
  measure memory+8ms+sync 2 auto 8
  measure batched+1ms 2 auto 1
  measure batched+8ms 2 auto 8
  measure unbatched+1ms 2 no 1
done

status=0
for variant in $VARIANTS; do
  for processes in 64 1; do
    for workload in write read create; do
      case "$variant $workload $processes" in
      'batched+1ms '*' 64') limit=">=${REQUIRED[$workload]}" ;;
      'memory+8ms create 64') limit=">=$MEMORY_REQUIRED" ;;
      *) limit=- ;;
      esac
      print_row "$variant" "$workload-$processes" "$workload x$processes" "$limit"
    done
  done
done

for variant in $VARIANTS; do
  [[ $variant != unbatched* ]] || continue
  for program in "${PROGRAMS[@]}"; do print_row "$variant" "$program" "$program" -; done
  [[ $variant == memory*ms ]] && limit=">=$MEMORY_REQUIRED" || limit=-
  print_row "$variant" all 'four programs' "$limit"
done
[ "$status" -eq 0 ]
