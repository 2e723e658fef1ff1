# Defines `probe_path PATH` and `probe_directory PATH`, which print PATH if it exists but cannot
# be examined. Expects the function `listed`.
probe_path() { [ -e "$1" ] && return; ! listed "$1" || echo "$1"; return 1; }
probe_directory() {
  [ -z "${FROZEN_VOLUME-}" ] || case $1/ in "$FROZEN_VOLUME"/*) echo "$1"; return 0 ;; esac
  probe_path "$1" || return 0
  for file in "$1"/*; do
    case ${file##*/} in
    '*') ls "$1" >/dev/null 2>&1 || echo "$1" ;;
    metadata* | changelog*) [ -e "$file" ] || echo "$1" ;;
    esac
  done
}
