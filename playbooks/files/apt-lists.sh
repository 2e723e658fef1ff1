# Functions that are prepended to the scripts that use apt. Those scripts set:
#   sources      the only sources list to use, or `-` for all of the host's lists
#   parts        optional: a directory to use instead of /etc/apt/sources.list.d
#   preferences  optional: a file to use instead of /etc/apt/preferences

# apt TOOL ARGUMENT...: runs an apt tool with those settings.
apt() {
	program=$1
	shift
	[ "$sources" = - ] || set -- -o "Dir::Etc::sourcelist=$sources" -o Dir::Etc::sourceparts=- "$@"
	[ -z "${parts-}" ] || set -- -o "Dir::Etc::sourceparts=$parts" "$@"
	[ -z "${preferences-}" ] || set -- -o "Dir::Etc::preferences=$preferences" "$@"
	"$program" -o DPkg::Lock::Timeout=300 "$@"
}

# new_key: downloads the official repository's key again if apt's error in `complaint` reports a key
# as missing, expired or "not bound" (Debian 13's term for a SHA-1 binding signature). Fails unless
# that yields a different key.
new_key() {
	key=/etc/apt/keyrings/mfsctl-moosefs.asc url=https://repository.moosefs.com/moosefs.key
	printf '%s\n' "$complaint" | grep -q 'NO_PUBKEY\|EXPKEYSIG\|Missing key\|Expired on\|is not bound' || return 1
	# A mirror's key comes from the inventory.
	grep -qs "signed-by=$key\] http://repository.moosefs.com/" /etc/apt/sources.list.d/mfsctl-moosefs.list || return 1
	if { curl -fsSL --connect-timeout 20 --max-time 60 -o "$key.mfsctl" -- "$url" || wget -q -T 20 -t 2 -O "$key.mfsctl" -- "$url"; } </dev/null 2>/dev/null &&
		grep -q 'BEGIN PGP PUBLIC KEY BLOCK' "$key.mfsctl" && ! cmp -s -- "$key.mfsctl" "$key"; then
		chmod 0644 "$key.mfsctl" && mv -f -- "$key.mfsctl" "$key" &&
			echo "the repository's signing key has changed: fetched again from $url" >&2
	else
		rm -f -- "$key.mfsctl"
		return 1
	fi
}

# fresh_lists OPTION...: downloads all package lists into an empty directory, flushes them, and
# moves them into place. The lists of unreachable sources are kept.
#
# apt does not flush its lists, so a power cut can leave them empty, zeroed or truncated. Until the
# repository's index changes, `apt-get update` (2.6) then reports "Hit" without checking them, and
# apt keeps failing or finds no package of that repository.
# shellcheck disable=SC2120 # some pass options, some none
fresh_lists() {
	lists=
	eval "$(apt-config shell lists Dir::State::Lists/d)"
	lists=${lists%/}
	[ -n "$lists" ] || return 1
	rm -rf -- "$lists.mfsctl"
	mkdir -p -- "$lists" && mkdir -- "$lists.mfsctl" && chmod 0755 "$lists.mfsctl" || return 1
	fetched=0
	{ complaint=$(apt apt-get -q -o "Dir::State::Lists=$lists.mfsctl" "$@" update </dev/null 2>&1 >&3) || fetched=$?; } 3>&1
	if new_key; then
		fresh_lists "$@"
		return
	fi
	[ -z "$complaint" ] || printf '%s\n' "$complaint" >&2
	{ sync -f -- "$lists.mfsctl" 2>/dev/null || sync; } &&
		find "$lists.mfsctl" -maxdepth 1 -type f ! -name lock -exec mv -f -t "$lists" -- {} + || fetched=1
	rm -rf -- "$lists.mfsctl"
	return "$fetched"
}

