# Fills a file system by growing the file $1. Prints nothing.
set -u
file=$1
space=$(stat -f -c '%a %S' "$(dirname "$file")") || exit 1
set -- $space
fallocate -l "$(($1 * $2 * 98 / 100))" "$file" 2>/dev/null
dd if=/dev/zero of="$file" oflag=append conv=notrunc bs=64k 2>/dev/null
dd if=/dev/zero of="$file" oflag=append conv=notrunc bs=512 2>/dev/null
sync -f "$file"
