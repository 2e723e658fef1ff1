#!/bin/sh
# Written by mfsctl. Runs before the chunkserver starts, and closes each data directory whose file
# system is not mounted. The chunkserver cannot lock such a directory, so it starts without it
# instead of filling the file system below.
# $1 lists each data directory with the mount point that it belongs on.
[ -e "$1" ] || exit 0

is_mounted() { grep -qF " $(printf '%s\n' "$1" | sed 's/ /\\040/g') " /proc/mounts; }

# Succeeds if the working directory only stands in for the data directory, which belongs on the
# mount point $1.
is_stand_in() {
  current=$PWD
  until [ -z "$current" ] || is_mounted "$current"; do current=${current%/*}; done
  [ "$current" != "$PWD" ] || return 1
  [ -e .lock ] || [ -e .metaid ] || return 0
  case $PWD/ in "$1"/*) ;; *) return 1 ;; esac
  case $1 in "$current"/?*) return 0 ;; esac
  return 1
}

is_mounted /proc || { echo "cannot read /proc/mounts" >&2; exit 1; }
while read -r line; do
  # Both paths may contain spaces, but only the second one begins with a slash after a space.
  directory=${line%% /*} mount=/${line#* /}
  case $directory in /*) ;; *) continue ;; esac
  [ "$directory" = "$mount" ] && is_mounted "$mount" && continue
  # Work on `.`, so that a file system that gets mounted here meanwhile is not changed.
  cd -P "$directory" 2>/dev/null || continue
  is_stand_in "$mount" || continue
  echo "$directory is not mounted: the chunkserver starts without it" >&2
  # This fails only where nobody can write: on a read-only or broken file system.
  chown root:root . && chmod 0700 .
done <"$1" || [ -r "$1" ]
