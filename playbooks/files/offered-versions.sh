# Prints the versions of MooseFS that a package source offers, one per line. It reads the lists into
# a temporary directory, and so changes nothing. It only informs, and checks no signature of a source
# that is not set up yet; an installation does.
#
# usage: offered-versions.sh apt-get|yum|dnf, with the source on standard input:
#   for apt what follows the options in a line of sources.list, otherwise a base URL;
#   nothing for the host's own sources
set -u
export LC_ALL=C
tool=$1 package=moosefs-client
source=$(cat)
work=$(mktemp -d -p /var/tmp mfsctl-offers.XXXXXX) || exit
trap 'rm -rf -- "$work"' EXIT
trap 'exit 1' HUP INT TERM

query_apt() {
	mkdir -p "$work/lists/partial" || exit
	set -- -o "Dir::State::Lists=$work/lists" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= -o APT::Sandbox::User=root
	if [ -n "$source" ]; then
		echo "deb [trusted=yes] $source" >"$work/source.list" || exit
		set -- "$@" -o "Dir::Etc::sourcelist=$work/source.list" -o Dir::Etc::sourceparts=-
	fi

	apt-get -q "$@" -o Acquire::Languages=none -o Acquire::http::Timeout=20 update 2>&1 | grep '^E: \|^W: Failed' >"$work/errors"
	apt-cache "$@" madison $package 2>/dev/null | awk -F '|' '$3 !~ /Sources *$/ { gsub(/ /, ""); print $2 }'
}

query_rpm() {
	set -- "--setopt=cachedir=$work/cache"
	if [ -n "$source" ]; then
		printf '%s\n' '[offers]' name=offers "baseurl=$source" gpgcheck=0 skip_if_unavailable=0 >"$work/offers.repo" || exit
		set -- "$@" "--setopt=reposdir=$work"
	fi

	# yum 3 accepts only `list available`. The listing is parsed by words, because rows wrap.
	if [ "$tool" = yum ]; then available=available; else available=--available; fi
	"$tool" -q "$@" list $available --showduplicates $package 2>"$work/log" </dev/null | tr -s ' ' '\n' |
		awk -v name=$package 'index(last, name ".") == 1 && /^[0-9]/ { sub(/^[0-9]+:/, ""); print } { last = $0 }'
	grep -v 'o matching [Pp]ackages' "$work/log" | grep -i 'error\|cannot\|fail' >"$work/errors"
}

if [ "$tool" = apt-get ]; then query_apt; else query_rpm; fi >"$work/versions"

# A source that cannot be read does not count as an empty one.
if [ ! -s "$work/versions" ] && [ -s "$work/errors" ]; then
	sed 's|://[^/@]*@|://|g' "$work/errors" | head -n 3 >&2
	exit 1
fi
sort -u "$work/versions"
