# Times batches of synchronous appends to a deleted file, and prints dd's summary of each batch.
# Arguments: device, mount point, appends per batch, seconds. Expects the function `bounded`.
if ! mounted=$(mountpoint -d "$2" 2>/dev/null) || [ "$mounted" != "$(mountpoint -x "$1")" ]; then
  echo "$1 is not mounted at $2" >&2
  exit 1
fi

# The directory may belong to the user mfs, who could put a link in the file's place.
file=$2/.mfsctl.$$
set -C
exec 5>"$file"
set +C
rm -f "$file"
[ -f /dev/fd/5 ] || exit 1

# Without nocreat, SELinux logs a denied attempt to create the file in /proc.
bounded "$4" sh -c 'for _ in 1 2 3 4 5 6 7 8 9; do
  LC_ALL=C dd if=/dev/zero of=/dev/fd/5 bs=128 count="$1" oflag=append,dsync conv=nocreat,notrunc 2>&1 || exit
done' mfsctl "$3"
status=$?
[ "$status" -eq 0 ] || [ "$status" -eq 124 ]
