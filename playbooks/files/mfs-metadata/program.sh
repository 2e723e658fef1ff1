# Runs version $0 of the node program: the installed copy if it matches, or else an uploaded one.
# The installed copy is never changed, because the HA agent may be using it.
#
#   WORD...                  runs `program WORD...`
#   --lacks                  prints the machine's architecture if that version is missing
#   --sent SUM SIZE          stores the program from standard input if it is missing
#   --once SUM SIZE WORD...  runs the program from standard input, then deletes it
version=$0 me=$(id -u) found=''
# /dev/shm is the fallback for a full or read-only disk, and for users other than root. The last two
# directories are used if the first two are mounted with noexec.
places=${MFS_RESTORE_PLACES:-/var/lib/mfsctl/program /dev/shm/mfsctl-program-$me /usr/local/lib/mfsctl /var/tmp/mfsctl-program-$me}

# Succeeds if this user owns $1. Any user can create a directory in /dev/shm.
own() { [ "$(stat -c %u -- "$1" 2>/dev/null)" = "$me" ]; }
runs() { [ "$("$1" version 2>/dev/null </dev/null)" = "$version" ] && found=$1; }

# fits PLACE SIZE: succeeds if a program of that size can be stored and run there. This is tested in
# advance, because standard input can be read only once.
fits() {
	(umask 077 && mkdir -p -- "$1") && own "$1" || return 1
	# Delete only copies older than a day: another version of mfsctl may be using its own.
	find "$1" -maxdepth 1 -type f -mmin +1440 -delete
	draft=$(mktemp -- "$1/.XXXXXXXX") || return 1
	chmod 0700 "$draft" && [ -x "$draft" ] && head -c "$2" /dev/zero >"$draft" && return 0
	rm -f -- "$draft"
	return 1
}

# take SUM SIZE: stores and verifies the program from standard input, and sets `found` to its path.
take() {
	for place in $places; do
		fits "$place" "$2" 2>/dev/null || continue
		if ! { cat >"$draft" && [ "$(sha256sum <"$draft")" = "$1  -" ]; }; then
			echo "mfsctl's program arrived damaged in $place" >&2
		elif ! runs "$draft"; then
			echo "mfsctl's program does not run here: $("$draft" version 2>&1)" >&2
		elif mv -f -- "$draft" "$place/$version"; then
			found=$place/$version
			return 0
		fi
		rm -f -- "$draft"
		return 1
	done
	echo "mfsctl's program cannot be written and run in any of $places: free $(($2 / 1048576 + 1)) MiB in one of them that is not mounted with noexec" >&2
	return 1
}

runs /usr/local/lib/mfs-ha/program || for place in $places; do
	own "$place" && runs "$place/$version" && { touch -c -- "$found" 2>/dev/null; break; }
done
case ${1-} in
--lacks)
	[ -n "$found" ] || uname -m
	exit
	;;
--sent)
	if [ -n "$found" ]; then cat >/dev/null; else take "$2" "$3"; fi
	exit
	;;
--once)
	scratch=''
	trap 'rm -rf -- "$scratch"' EXIT
	trap 'exit 1' HUP INT TERM PIPE
	for base in /dev/shm /run /var/tmp /usr/local/lib; do
		scratch=$(mktemp -d -- "$base/mfsctl-program.XXXXXXXX" 2>/dev/null) || continue
		fits "$scratch" "$3" 2>/dev/null && break
		rm -rf -- "$scratch"
		scratch=''
	done
	places=${scratch:-$places}
	take "$2" "$3" || exit 1
	shift 3
	"$found" "$@" </dev/null
	exit
	;;
esac
[ -z "$found" ] || exec "$found" "$@"
echo "mfsctl's program is not on this machine ($(uname -m)): run the command again; \`mfsctl docs install\` tells of other processors" >&2
exit 1
