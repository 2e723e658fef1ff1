# Prints the versions of packages that a source offers, as lines `offered NAME VERSION`. For apt,
# `preferred NAME VERSION` follows with the version that it would install.
#
# It reads the lists into a temporary directory, and so changes nothing. It only informs, and checks
# no signature of a source that is not set up yet; an installation does.
#
# usage: offered-versions.sh apt-get|yum|dnf exclusive|additional PACKAGE...
#   additional: apt also uses the host's own sources
#   standard input: the source; for apt what follows the options in a line of sources.list,
#     otherwise a base URL; nothing for the host's own sources
set -u
export LC_ALL=C
tool=$1 use=$2
shift 2
source=$(cat)
work=$(mktemp -d -p /var/tmp mfsctl-offers.XXXXXX) || exit
trap 'rm -rf -- "$work"' EXIT
trap 'exit 1' HUP INT TERM

# Links the host's lists of sources into $work/sources. mfsctl's own list is about to be replaced.
add_own_sources() {
	main='' parts=''
	eval "$(apt-config shell main Dir::Etc::sourcelist/f parts Dir::Etc::sourceparts/d)"
	[ ! -f "$main" ] || ln -s -- "$main" "$work/sources/mfsctl-main.list" || exit
	for list in "${parts%/}"/*.list "${parts%/}"/*.sources; do
		[ ! -f "$list" ] || [ "${list##*/}" = mfsctl-moosefs.list ] || ln -s -- "$list" "$work/sources/" || exit
	done
}

update_lists() {
	apt-get -q -c "$work/apt.conf" update 2>&1 </dev/null | grep '^E: \|^W: Failed'
}

query_apt() {
	mkdir -p "$work/lists/partial" "$work/sources" || exit
	# The hooks of an update would write to the host's files.
	printf '%s\n' '#clear APT::Update;' "Dir::State::Lists \"$work/lists\";" \
		'Dir::Etc::sourcelist "/dev/null";' "Dir::Etc::sourceparts \"$work/sources\";" \
		"Dir::Cache::pkgcache \"$work/cache\";" 'Dir::Cache::srcpkgcache "";' 'APT::Sandbox::User "root";' \
		'Acquire::Languages "none";' 'Acquire::Retries "1";' 'Acquire::http::Timeout "20";' >"$work/apt.conf" || exit

	if [ -n "$source" ]; then
		echo "deb [trusted=yes] $source" >"$work/sources/mfsctl-moosefs.list" || exit
	else
		add_own_sources
	fi
	update_lists >"$work/errors"
	apt-cache -c "$work/apt.conf" madison "$@" 2>/dev/null |
		awk -F '|' '$3 !~ /Sources *$/ { gsub(/ /, ""); print "offered", $1, $2 }' >"$work/versions"
	fail_if_unreadable

	if [ -n "$source" ] && [ "$use" = additional ]; then
		add_own_sources
		update_lists >/dev/null
	fi
	apt-cache -c "$work/apt.conf" policy "$@" 2>/dev/null | awk '
		/^[^ ]/ { name = substr($1, 1, length($1) - 1) }
		$1 == "Candidate:" && $2 != "(none)" { print "preferred", name, $2 }' >>"$work/versions"
}

query_rpm() {
	# yum 3 accepts only `list available`.
	if [ "$tool" = yum ]; then available=available; else available=--available; fi
	set -- list $available --showduplicates "$@"
	if [ -n "$source" ]; then
		printf '%s\n' '[offers]' name=offers "baseurl=$source" gpgcheck=0 skip_if_unavailable=0 >"$work/offers.repo" || exit
		set -- "--setopt=reposdir=$work" "$@"
	fi

	# The listing is parsed by words, because rows wrap.
	"$tool" -q "--setopt=cachedir=$work/cache" "$@" 2>"$work/log" </dev/null | tr -s ' ' '\n' | awk '
		last ~ /^moosefs-.*\./ && /^[0-9]/ { sub(/\.[^.]*$/, "", last); sub(/^[0-9]+:/, ""); print "offered", last, $0 }
		{ last = $0 }' >"$work/versions"
	grep -v 'o matching [Pp]ackages' "$work/log" | grep -i 'error\|cannot\|fail' >"$work/errors"
	fail_if_unreadable
}

# A source that cannot be read does not count as an empty one.
fail_if_unreadable() {
	[ ! -s "$work/versions" ] && [ -s "$work/errors" ] || return 0
	sed 's|://[^/@]*@|://|g' "$work/errors" | head -n 3 >&2
	exit 1
}

if [ "$tool" = apt-get ]; then query_apt "$@"; else query_rpm "$@"; fi
sort -u "$work/versions"
