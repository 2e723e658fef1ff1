# Holds the metadata and changelogs open, so that they stay readable through /proc even if they are
# renamed, replaced or deleted. Prints one line, `PID FD:SIZE:NAME...`, and exits when standard
# input closes with the connection. It creates no files.
#
# usage: bash pin.sh DIRECTORY
cd "$1" || exit 1
line=$$
for file in metadata.mfs metadata.mfs.back metadata_ml.mfs.back changelog*.mfs; do
	case $file in *[!A-Za-z0-9._-]*) continue ;; esac
	[ -f "$file" ] || continue
	exec {fd}<"$file" || continue
	line="$line $fd:$(stat -L -c %s "/proc/$$/fd/$fd"):$file"
	# With group commit, the last lines may not be flushed yet. `sync FILE` is newer than Enterprise
	# Linux 7.
	[ "$file" != changelog.0.mfs ] || dd if=/dev/null conv=notrunc,fsync status=none >&"$fd" || exit 1
done
echo "$line"
while read -r _; do :; done
