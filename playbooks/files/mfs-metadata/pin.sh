# bash. pin.sh DIRECTORY: opens the metadata and changelogs and says in one line how to read them as they are now,
# whatever is renamed, replaced or removed later: `PID FD:SIZE:NAME...`. Nothing is written, so nothing is left
# when the connection ends: its input then does.
cd "$1" || exit 1
line=$$
for file in metadata.mfs metadata.mfs.back metadata_ml.mfs.back changelog*.mfs; do
	case $file in *[!A-Za-z0-9._-]*) continue ;; esac
	[ -f "$file" ] || continue
	exec {fd}<"$file" || continue
	line="$line $fd:$(stat -L -c %s "/proc/$$/fd/$fd"):$file"
	# With group commit, the last lines may not be flushed yet. `sync FILE` is newer than Enterprise Linux 7.
	[ "$file" != changelog.0.mfs ] || dd if=/dev/null conv=notrunc,fsync status=none >&"$fd" || exit 1
done
echo "$line"
while read -r _; do :; done
