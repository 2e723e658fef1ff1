# File tests that distinguish "does not exist" from "cannot tell", prepended to the scripts that use
# them. `test` and `grep -q` are simply false after an I/O or permission error. These functions end
# the whole script instead, with status 1.
# shellcheck disable=SC2317 # not every script uses every function
trap 'exit 1' USR1

# cannot_examine REASON: ends the script. The signal reaches it even from a pipeline or a command
# substitution.
cannot_examine() {
	echo "$1: repair that, then run this again" >&2
	kill -s USR1 $$
	exit 1
}

# path_is TEST PATH: works like `test TEST PATH`. Only stat's message tells a shell why a path
# cannot be examined. Its wording varies, so it is compared with the messages for two paths that
# cannot exist.
path_is() {
	test "$1" "$2" && return
	if stat_error=$(LC_ALL=C stat -L -- "$2" 2>&1 >/dev/null); then
		test "$1" "$2"
		return
	fi

	for missing_path in /dev/mfsctl-missing /dev/null/missing; do
		missing_error=$(LC_ALL=C stat -L -- "$missing_path" 2>&1 >/dev/null)
		case $missing_error in
		*"$missing_path"*": ${stat_error##*: }") return 1 ;;
		esac
	done
	cannot_examine "$2 cannot be examined (${stat_error##*: })"
}

# file_matches PATH ARGUMENT...: succeeds if PATH is a file in which `grep ARGUMENT...` finds a
# line.
file_matches() {
	searched_file=$1
	shift
	path_is -f "$searched_file" || return 1
	grep -q "$@" "$searched_file" && return
	[ $? -eq 1 ] || cannot_examine "$searched_file cannot be read"
	return 1
}

# is_mounted DIRECTORY: works like `mountpoint -q`, which is false for a file system that has shut
# down after an I/O error.
is_mounted() {
	mountpoint -q "$1" && return
	file_matches /proc/mounts -F " ${1%/} " && return
	path_is -d "$1" && mountpoint -q "$1"
}

# has_entries DIRECTORY: succeeds if the directory exists and is not empty.
has_entries() {
	path_is -d "$1" || return 1
	entries=$(ls -A -- "$1") || cannot_examine "$1 cannot be listed"
	[ -n "$entries" ]
}
