# Clears the attribute S of all chunks in the data directory $1, while the chunkserver runs.
# The marker .sync-writes is empty meanwhile, and is deleted last.
set -eu
cd -P -- "$1"

# Changes the chunks of one subdirectory until none is left. The chunkserver may rename or delete
# them at any moment.
clear_chunks() {
  for _ in $(seq 20); do
    listing=$(lsattr "$1") || continue
    chunks=$(printf '%s\n' "$listing" | grep '^[^ ]*S' | grep -o '[0-9A-F]*/chunk_[0-9A-F_]*\.mfs$') || return 0
    printf '%s\n' "$chunks" | xargs chattr -S || :
  done
  echo "the attributes of the chunks in $PWD/$1 cannot be changed" >&2
  return 1
}

dd if=/dev/null of=.sync-writes conv=fsync status=none
chattr -S .
for directory in [0-9A-F][0-9A-F]; do
  [ -d "$directory" ] || continue
  chattr -S "$directory"
  clear_chunks "$directory"
done

# The library's directory has inherited the attribute.
[ ! -d .write-intents ] || chattr -S .write-intents
rm -f .sync-writes.new .sync-writes
