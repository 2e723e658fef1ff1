# Runs the program of this mfsctl's own version: the installed one, or one that was sent. The installed one is never touched, for a takeover
# that serves may use it. $0 is the version.
#
#   WORD...          `program WORD...`
#   --lacks          says the type of the machine where there is none
#   --sent SUM SIZE  standard input has it, for a node where there is none
#   --once SUM SIZE WORD...  standard input has it: runs `program WORD...` and leaves nothing behind
version=$0 me=$(id -u) found=''
# The second place is for a disk that is full or read-only, and for other users than root; the others for noexec on both.
places=${MFS_RESTORE_PLACES:-/var/lib/mfsctl/program /dev/shm/mfsctl-program-$me /usr/local/lib/mfsctl /var/tmp/mfsctl-program-$me}

# Anybody can make a directory in /dev/shm.
own() { [ "$(stat -c %u -- "$1" 2>/dev/null)" = "$me" ]; }
runs() { [ "$("$1" version 2>/dev/null </dev/null)" = "$version" ] && found=$1; }

# fits PLACE SIZE: whether a program of that size can be kept and run there. Standard input can be read only once.
fits() {
	(umask 077 && mkdir -p -- "$1") && own "$1" || return 1
	# Another mfsctl may be at work with its own.
	find "$1" -maxdepth 1 -type f -mmin +1440 -delete
	draft=$(mktemp -- "$1/.XXXXXXXX") || return 1
	chmod 0700 "$draft" && [ -x "$draft" ] && head -c "$2" /dev/zero >"$draft" && return 0
	rm -f -- "$draft"
	return 1
}

# take SUM SIZE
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
