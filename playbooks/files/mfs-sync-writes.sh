#!/bin/sh
# Turns synchronous writes on or off for all chunks in a data directory, while the chunkserver runs.
# usage: on|off DIRECTORY
# The marker .sync-writes is empty during a change, and has content once every chunk has the
# attribute S.
set -eu
mode=$1
cd -P -- "$2"
if [ "$mode" = on ]; then change=+S pending='^[^S ]* '; else change=-S pending='^[^ ]*S'; fi

# Changes the chunks of one subdirectory until none is left. The chunkserver may rename or delete
# them at any moment.
change_chunks() {
  for _ in $(seq 20); do
    listing=$(lsattr "$1") || continue
    chunks=$(printf '%s\n' "$listing" | grep -e "$pending" | grep -o '[0-9A-F]*/chunk_[0-9A-F_]*\.mfs$') || return 0
    printf '%s\n' "$chunks" | xargs chattr "$change" || :
  done
  echo "the attributes of the chunks in $PWD/$1 cannot be changed" >&2
  return 1
}

dd if=/dev/null of=.sync-writes conv=fsync status=none
chattr "$change" .
for directory in [0-9A-F][0-9A-F]; do
  [ -d "$directory" ] || continue
  chattr "$change" "$directory"
  change_chunks "$directory"
done

rm -f .sync-writes.new
if [ "$mode" = off ]; then exec rm .sync-writes; fi

# The new marker must inherit the attribute, as a new chunk would. Writing it also commits the
# changes above to the journal.
echo on >.sync-writes.new
if ! lsattr .sync-writes.new | grep -q '^[^ ]*S'; then
  echo "new files in $PWD do not inherit the attribute S: on XFS, set the sysctl fs.xfs.inherit_sync to 1" >&2
  exit 1
fi
mv .sync-writes.new .sync-writes
