#!/bin/sh
# Finds, saves and recovers the replicas of unreadable chunks on a chunkserver.
# usage: find DISK...   prints the replicas whose names contain one of the lines on standard input
#        check FILE     prints the number of wrong checksums, or nothing if the replica cannot be recovered
#        save FILE      copies a replica to mfsctl-saved on its disk, and prints the path of the copy
#        recover FILE   makes the checksums match the data
set -eu
action=$1
shift

# Runs a command as the owner of the disk. That user can put links there, which root must not follow.
as_owner() { chroot --userspec="$(stat -L -c %u:%g -- "$disk")" / "$@"; }

# Flushes one file. The sync of Enterprise Linux 7 takes no arguments.
flush() { as_owner dd if=/dev/null of="$1" conv=notrunc,fsync status=none; }

if [ "$action" = find ]; then
  # The list may have millions of lines, so a failure is passed through the pipe.
  exec 3<&0
  { find -H "$@" -mindepth 2 -maxdepth 2 -name 'chunk_*.mfs' || echo find-failed; } | grep -F -e find-failed -e "$(cat <&3)" || [ $? -eq 1 ]
  exit
fi

disk=${1%/*/*}
case $action in
  check)
    # Status bits 1 and 2 mean a wrong header and wrong checksums, and 16 a truncated or unreadable file.
    status=0
    errors=$(as_owner mfschunktool "$1" 2>&1) || status=$?
    [ "$status" -lt 32 ] || { echo "$errors" >&2; exit 1; }
    [ "$status" -ge 16 ] || printf '%s\n' "$errors" | grep -c 'crc error' || :
    ;;
  save)
    # With the checksum in the name, a second run never replaces the copy of the original.
    sum=$(as_owner sha256sum -- "$1")
    copy=$disk/mfsctl-saved/$(printf %.12s "$sum")-${1##*/}
    as_owner install -d -m 0700 -- "${copy%/*}"
    as_owner dd if="$1" of="$copy.new" bs=1M conv=fsync status=none
    as_owner mv -fT -- "$copy.new" "$copy"
    flush "$copy"
    echo "$copy"
    ;;
  recover)
    # A successful repair has a non-zero status too, so the second call decides.
    as_owner mfschunktool -r "$1" >/dev/null 2>&1 || :
    as_owner mfschunktool "$1" >&2
    flush "$1"
    ;;
esac
