#!/bin/sh
# Finds, saves, recovers and sets aside replicas on a chunkserver.
# usage: find DISK...   prints the replicas whose names contain one of the lines on standard input
#        list DISK...   prints the modification time and the path of the replicas whose ids are on standard input
#        check FILE     prints the number of data blocks, and then that of wrong checksums unless the file cannot be recovered;
#                       prints "empty" for a file without data
#        save FILE      copies a replica to mfsctl-saved on its disk, and prints the path of the copy
#        recover FILE   makes the checksums match the data
#        restart UNIT   restarts the chunkserver without the saved replicas whose paths are on standard input
#        set-aside UNIT restarts the chunkserver, moves the replicas whose paths are on standard input to mfsctl-saved meanwhile,
#                       and prints their new paths
#        dismiss LIST UNIT ERROR...
#                       writes the errors to LIST, unless the kernel or UNIT has logged an I/O error; prints "changed" if they are new
set -eu
action=$1
shift

# Runs a command as the owner of the disk. That user can put links there, which root must not follow.
as_owner() { chroot --userspec="$(stat -L -c %u:%g -- "$disk")" / "$@"; }

# Flushes one file. The sync of Enterprise Linux 7 takes no arguments.
flush() { as_owner dd if=/dev/null of="$1" conv=notrunc,fsync status=none; }

# A chunk file has a header of 4 KiB, 1024 checksums, and whole blocks. Old releases of MooseFS wrote a header of 1 KiB.
DATA_OFFSET=8192
OLD_DATA_OFFSET=5120
BLOCK_SIZE=65536

# has_checksums FILE FROM TO
# Succeeds if these bytes hold a checksum other than zero or that of an empty block, or cannot be read.
has_checksums() {
  { as_owner od -An -v -w4 -tx1 -j "$2" -N $(($3 - $2)) -- "$1" || echo failed; } | grep -qvx -e ' 00 00 00 00' -e ' d7 97 8e eb'
}

# Succeeds if a power cut came between the write of a new block and its padding. A truncated file has checksums for its missing blocks.
lacks_only_padding() {
  [ "$size" -gt $DATA_OFFSET ] && [ "$size" -ne "$padded_size" ] &&
    ! has_checksums "$1" 1024 4096 && ! has_checksums "$1" $((4096 + 4 * (blocks - 1))) $DATA_OFFSET
}

# saved_path FILE
# Prints the path of a replica's copy. With the checksum in the name, a second run never replaces the copy of the original.
saved_path() {
  sum=$(as_owner sha256sum -- "$1") && echo "$disk/mfsctl-saved/$(printf %.12s "$sum")-${1##*/}"
}

if [ "$action" = find ]; then
  # The list may have millions of lines, so a failure is passed through the pipe.
  exec 3<&0
  { find -H "$@" -mindepth 2 -maxdepth 2 -name 'chunk_*.mfs' || echo find-failed; } | grep -F -e find-failed -e "$(cat <&3)" || [ $? -eq 1 ]
  exit
fi

if [ "$action" = list ]; then
  # The ids come first, and have no underscore. A failed disk or a replica that has just been deleted is left out.
  { cat; find -H "$@" -mindepth 2 -maxdepth 2 -name 'chunk_*.mfs'; } |
    awk -F _ 'NF == 1 { wanted[$1]; next } ($(NF - 1)) in wanted' | xargs -r -d '\n' stat -c '%Y %n' -- || :
  exit
fi

# Removes a replica if it has been saved. Without its list of chunks, the chunkserver scans the disk.
remove_if_saved() {
  as_owner test -e "$1" || return 0
  copy=$(saved_path "$1") || return
  ! as_owner test -e "$copy" || as_owner rm -f -- "$disk/.chunkdb" "$1"
}

# Moves a replica to mfsctl-saved, even if a write has raised its version. No earlier file is replaced.
set_aside() {
  for file in "${1%_*}"_*.mfs; do
    as_owner test -e "$file" || continue
    copy=$disk/mfsctl-saved/$(date -u +%Y%m%dT%H%M%SZ)-${file##*/}
    as_owner install -d -m 0700 -- "${copy%/*}" && as_owner rm -f -- "$disk/.chunkdb" &&
      as_owner mv -T --backup=numbered -- "$file" "$copy" && flush "$copy" || return
    echo "$copy" || :
  done
}

if [ "$action" = restart ] || [ "$action" = set-aside ]; then
  replicas=$(cat)
  [ -n "$replicas" ] || exec systemctl restart "$1"

  # The chunkserver must start again, even if the connection is lost or a file cannot be removed.
  trap '' HUP PIPE
  systemctl stop "$1" >&2
  status=0
  printf '%s\n' "$replicas" | while IFS= read -r replica; do
    disk=${replica%/*/*}
    if [ "$action" = restart ]; then remove_if_saved "$replica"; else set_aside "$replica"; fi || exit
  done || status=$?
  systemctl start "$1" >&2
  exit $status
fi

if [ "$action" = dismiss ]; then
  list=$1 unit=$2
  shift 2
  if printf '%s\n' "$@" | cmp -s - "$list"; then exit; fi

  # Empty floppy and optical drives log errors too.
  evidence=$({ dmesg && journalctl -q -b -o cat -u "$unit" || echo 'the logs cannot be searched for an I/O error'; } |
    grep -aE 'I/O error|Input/output error|[Mm]edium [Ee]rror|Read-only file system' | grep -avE 'dev (fd|sr)[0-9]' | tail -n 1)
  [ -z "$evidence" ] || { echo "$evidence" >&2; exit 1; }

  printf '%s\n' "$@" >"$list"
  echo changed
  exit
fi

disk=${1%/*/*}
size=$(as_owner stat -c %s -- "$1")
blocks=$(((size - DATA_OFFSET + BLOCK_SIZE - 1) / BLOCK_SIZE))
padded_size=$((DATA_OFFSET + blocks * BLOCK_SIZE))

case $action in
  check)
    if [ "$size" -le $OLD_DATA_OFFSET ]; then echo empty; exit; fi
    echo $blocks
    if lacks_only_padding "$1"; then echo 1; exit; fi

    # Status bits 1 and 2 mean a wrong header and wrong checksums, and 16 a truncated or unreadable file.
    status=0
    errors=$(as_owner mfschunktool "$1" 2>&1) || status=$?
    [ "$status" -lt 32 ] || { echo "$errors" >&2; exit 1; }
    [ "$status" -ge 16 ] || printf '%s\n' "$errors" | grep -c 'crc error' || :
    ;;
  save)
    copy=$(saved_path "$1")
    as_owner install -d -m 0700 -- "${copy%/*}"
    as_owner dd if="$1" of="$copy.new" bs=1M conv=fsync status=none
    as_owner mv -fT -- "$copy.new" "$copy"
    flush "$copy"
    echo "$copy"
    ;;
  recover)
    if lacks_only_padding "$1"; then as_owner truncate -s "$padded_size" -- "$1"; fi

    # A successful repair has a non-zero status too, so the second call decides.
    as_owner mfschunktool -r "$1" >/dev/null 2>&1 || :
    as_owner mfschunktool "$1" >&2
    flush "$1"
    ;;
esac
