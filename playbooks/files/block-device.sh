# Functions that tell whether a block device may be formatted. The survey and the guards share them,
# so both decide alike.

# Succeeds if something on the device $1 is mounted, is swap, or is the base of another device, and
# prints what. Returns 2 if that is unknown.
is_mounted_or_held() {
  layers=$(lsblk -nro TYPE,MOUNTPOINT "$1") || { echo "lsblk cannot tell what uses it"; return 2; }
  printf '%s\n' "$layers" | {
    read -r kind at
    while [ -z "$at" ]; do
      read -r kind at || exit 1
      [ "$kind" = part ] || { echo "a $kind uses it"; exit 0; }
    done
    echo "it is mounted at $at"
  }
}

# Opens the device $1 read-only with O_EXCL, and returns errno. No shell tool does that; Debian
# always has Perl, and yum and dnf need Python.
open_exclusively() {
  if command -v perl >/dev/null; then
    # shellcheck disable=SC2016
    perl -e 'sysopen(D, $ARGV[0], 0200) or exit($! + 0)' "$1"
    return
  fi
  python=$(command -v python3 || command -v /usr/libexec/platform-python || command -v python) || return 127
  "$python" -c 'import os, sys
try: os.open(sys.argv[1], os.O_RDONLY | os.O_EXCL)
except OSError as error: sys.exit(error.errno)' "$1"
} 2>/dev/null

# Prints the users of the device $1 that lsblk does not show, one per line. A check that fails
# prints a line, too.
list_users_once() {
  node=$(readlink -f "$1")
  sys=/sys/class/block/${node##*/}
  # The partitions of a multipath disk hold it exclusively.
  if ! grep -qs '^part' "$sys"/holders/*/dm/uuid; then
    open_exclusively "$1"
    case $? in
      0) ;;
      16) echo "the kernel or a program has it open exclusively" ;;
      127) echo "it cannot be tested for exclusive use without perl or python" ;;
      *) echo "it cannot be opened exclusively" ;;
    esac
  fi
  # Device numbers of the device, its partitions and, for a partition, its disk. Names would not do,
  # because they can differ in a container.
  numbers=" $(cat "$sys/dev" "$sys/${node##*/}"*/dev "$sys"/holders/*/dev 2>/dev/null | tr '\n' ' ')"
  [ ! -e "$sys/partition" ] || numbers="$numbers$(cat "$sys/../dev") "
  # Processes exit during the search, so the status of find is meaningless. A successful search
  # finds at least its own /dev/null.
  open=$(find /proc/[0-9]*/fd -maxdepth 1 -lname '/dev/*' -exec stat -L -c '%f %t %T %n' {} + 2>/dev/null)
  [ -n "$open" ] || echo "the open files of processes cannot be listed"
  printf '%s\n' "$open" | while read -r mode major minor link; do
    case $mode in 6???) ;; *) continue ;; esac
    case $numbers in *" $((0x$major)):$((0x$minor)) "*) ;; *) continue ;; esac
    pid=${link#/proc/} && pid=${pid%%/*}
    echo "$(tr -cd '[:print:]' 2>/dev/null <"/proc/$pid/comm") (pid $pid) has it open"
  done | sort -u
  for file in /sys/block/loop*/loop/backing_file; do
    read -r backing 2>/dev/null <"$file" || continue
    case $backing in /dev/*) read -r number 2>/dev/null <"/sys/class/block/${backing##*/}/dev" || continue ;; *) continue ;; esac
    case $numbers in *" $number "*) file=${file#/sys/block/} && echo "/dev/${file%%/*} uses it" ;; esac
  done
}

# Like list_users_once, but tries up to $2 times to find the device unused, because udev briefly
# opens a device after every change.
list_users() {
  attempts=$2
  while users=$(list_users_once "$1") && [ -n "$users" ] && [ $((attempts -= 1)) -gt 0 ]; do
    udevadm settle -t 1 >/dev/null 2>&1
    sleep 0.2
  done
  [ -z "$users" ] || printf '%s\n' "$users"
}

# Prints how many bytes are not blank in blocks of the device $1. $2 is the block size, $3 the
# number of blocks to read at each of the positions that follow. Unwritten flash memory may read as
# 0xFF. Fails on a read error.
count_data_bytes() (
  device=$1 size=$2 blocks=$3
  shift 3
  count=$({ for block; do dd if="$device" bs="$size" skip="$block" count="$blocks" 2>/dev/null || echo error >&3; done |
    LC_ALL=C tr -d '\000\377' | wc -c; } 3>&1)
  case $count in '' | *[!0-9]*) exit 1 ;; esac
  echo "$count"
)

# Prints where samples of the device $1 hold data: 4 MiB at each end, and 17 MiB spread between.
# Fails on a read error.
sample_data() {
  case $1 in
    # Only this many bytes are cleared on a new DRBD volume. The rest may hold stale data.
    /dev/drbd*) start=$(count_data_bytes "$1" 69632 1 0) middle=0 end=0 ;;
    *)
      mib=$(blockdev --getsize64 "$1") || return
      mib=$((mib / 1048576)) spread='' middle=0 end=0
      start=$(count_data_bytes "$1" 1048576 4 0) || return
      if [ "$mib" -gt 4 ]; then
        for step in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16; do spread="$spread $((mib * step / 17))"; done
        # shellcheck disable=SC2086
        middle=$(count_data_bytes "$1" 1048576 1 $spread $((mib / 2))) && end=$(count_data_bytes "$1" 1048576 5 $((mib - 4)))
      fi
      ;;
  esac || return
  where=
  [ "$start" -eq 0 ] || where="$where, $start bytes at its start"
  [ "$middle" -eq 0 ] || where="$where, $middle bytes in its middle"
  [ "$end" -eq 0 ] || where="$where, $end bytes at its end"
  [ -z "$where" ] || echo "data without a known signature (samples found${where#,})"
}

# Prints $3 bytes of the device $1 from offset $2, without zero bytes.
read_text() { dd if="$1" bs=1 skip="$2" count="$3" 2>/dev/null | LC_ALL=C tr -d '\000' | LC_ALL=C tr -c '[:print:]' '?'; }

# Prints the path of the marker file that exists while mfsctl formats the device $1. It prefers the
# name under /dev/disk/by-id, which is stable across reboots.
formatting_mark() {
  name=$(readlink -f "$1")
  for link in /dev/disk/by-id/*; do
    # shellcheck disable=SC3013
    if [ "$link" -ef "$1" ]; then name=$link && break; fi
  done
  echo "/var/lib/mfsctl/formatting/${name##*/}-$(blockdev --getsize64 "$1")"
}

# Succeeds if the logical volume $1 has the tag $2.
has_tag() { lvs --noheadings -o lv_tags "$1" 2>/dev/null | grep -qw "$2"; }

# Succeeds if the data on the device $1, which has no signature, are known to be left over from
# mfsctl's own work.
is_left_over() {
  [ -s "$(formatting_mark "$1")" ] && return
  [ "$(read_text "$1" 432 16)" = 'erased by mfsctl' ] && return
  # A chunk disk (XFS, ext4) or a partition table of mfsctl's whose magic number was erased: the
  # label is still there.
  for place in 0:108 1080:1144; do
    case $(read_text "$1" "${place%:*}" 2):$(read_text "$1" "${place#*:}" 12) in :mfs-[0-9a-f]???????) return 0 ;; esac
  done
  for sector in 512 4096; do
    [ "$(read_text "$1" "$sector" 8):$(read_text "$1" $((sector * 2 + 56)) 72)" = :mfsctl ] && return
  done
  # A new logical volume has whatever was in the free extents.
  has_tag "$1" new-for-chunks || has_tag "$1" new-for-drbd
}

# Prints what was found if the device $1 has data that mfsctl did not write. Fails on a read error.
find_foreign_data() {
  data=$(sample_data "$1") || return
  [ -z "$data" ] || is_left_over "$1" || echo "$data"
}

# Fails, and says why, if anything uses the device $1.
require_unused() {
  users=$(is_mounted_or_held "$1") || [ $? -eq 2 ] || users=$(list_users "$1" 15)
  [ -z "$users" ] || { echo "$1 is in use: $users"; return 1; }
}

# Fails, and says why, if the device $1 has data that mfsctl did not write.
require_no_data() {
  data=$(find_foreign_data "$1") || { echo "$1 has read errors: nobody can tell whether it is empty"; return 1; }
  [ -z "$data" ] || { echo "$1 holds $data"; return 1; }
}

# format_device DEVICE COMMAND...: runs the command with a marker file in place. If it is
# interrupted before it writes a signature, the marker tells the next run that the data are
# mfsctl's.
format_device() {
  target=$1 mark=$(formatting_mark "$1")
  shift
  mkdir -p "${mark%/*}" || return
  echo "$target" | dd of="$mark" conv=fsync 2>/dev/null || { echo "cannot write $mark" >&2; return 1; }
  "$@"
  status=$?
  # Only a command that was killed keeps the mark.
  [ "$status" -gt 128 ] || { dd if=/dev/null of="$mark" conv=fsync 2>/dev/null && rm -f "$mark"; } || return
  [ "$status" -eq 0 ] || return "$status"
  case $target in /dev/*/*) ! has_tag "$target" new-for-chunks || lvchange -q --deltag new-for-chunks "$target" ;; esac
}
