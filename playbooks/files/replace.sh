# Functions for replacing a file atomically, prepended to the scripts that write system files:
#
#   prepare FILE && make_its_text >"$draft" && replace [MODE OWNER:GROUP]
#
# FILE is replaced completely or not at all, even on a full disk or after a power cut. Symbolic
# links are followed. ACLs and the SELinux label are preserved, as are mode and owner unless they
# are given. Callers hold the operator lock, so existing temporary files are stale and can be
# deleted.
# shellcheck disable=SC2317 # some scripts want only `protected`
draft=

# Not `sync FILE`: before coreutils 8.24 (EL7) that waits for every file system, also one whose I/O
# is frozen.
flush() { dd if=/dev/null of="$1" conv=nocreat,notrunc,fsync 2>/dev/null || { echo "$1 cannot be written to the disk" >&2 && return 1; }; }

# protected PATH...: reports the paths that are immutable or append-only, with the remedy.
protected() {
	for held; do
		flags=$(lsattr -d -- "$held" 2>/dev/null)
		case ${flags%% *} in
		*[ai]*) echo "$held is protected from changes (chattr +i): \`chattr -ia $held\` allows them; then run this again" >&2 ;;
		esac
	done
}

not_replaced() {
	protected "$into" "${into%/*}/"
	rm -f -- "$draft"
	return 1
}

prepare() {
	into=$(readlink -f -- "$1") || { echo "$1 is a link to a place that does not exist" >&2 && return 1; }
	[ -f "$into" ] || [ ! -e "$into" ] || { echo "$1 is no file" >&2 && return 1; }
	rm -f -- "${into%/*}"/.mfsctl.??????
	draft=$(mktemp -- "${into%/*}/.mfsctl.XXXXXX") || not_replaced || return
	[ ! -e "$into" ] || cp --preserve=all -- "$into" "$draft" || not_replaced || return
	chmod 0600 "$draft"
}

replace() {
	label=restorecon
	if [ -e "$into" ]; then
		label=:
		[ $# -gt 0 ] || set -- "$(stat -c %a -- "$into")" "$(stat -c %U:%G -- "$into")"
	fi
	{ [ "$(stat -c %U:%G -- "$draft")" = "$2" ] || chown -- "$2" "$draft"; } && chmod -- "$1" "$draft" && flush "$draft" &&
		mv -f -- "$draft" "$into" || not_replaced || return
	flush "$into" && { ! command -v "$label" >/dev/null || "$label" "$into" || :; }
}
