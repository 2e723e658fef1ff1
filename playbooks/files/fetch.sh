# Downloads a small file and installs it atomically. Requires replace.sh.
#
# usage: sh -s -- URL PATH PATTERN [LINE]
#   PATTERN: an extended regular expression that a line of the file must match
#   LINE: a line to append to the file
set -eu
url=$1 pattern=$3
mkdir -p -- "${2%/*}"
prepare "$2"
trap 'rm -f -- "$draft"' EXIT
trap 'exit 1' HUP INT TERM
# If the environment names no proxy, use that of apt, yum or dnf.
proxy=
if [ -z "${http_proxy-}${https_proxy-}${HTTPS_PROXY-}" ]; then
	if command -v apt-config >/dev/null 2>&1; then
		eval "$(apt-config shell proxy Acquire::http::Proxy proxy Acquire::https::Proxy)"
	else
		proxy=$(sed -n 's/^proxy[[:blank:]]*=[[:blank:]]*//p' /etc/yum.conf /etc/dnf/dnf.conf 2>/dev/null | tail -n 1)
	fi
	case $proxy in DIRECT | _none_) proxy= ;; ?*) export http_proxy="$proxy" https_proxy="$proxy" ;; esac
fi
get() { curl -fsSL --connect-timeout 20 --max-time 120 --retry 2 -o "$draft" -- "$url"; }
# Updates the CA certificates, which date from 2015 on CentOS 7.3. That works without them, because
# the system's packages are signed and served over plain HTTP.
newer_authorities() {
	command -v yum >/dev/null 2>&1 || return 1
	yum -y -q update ca-certificates </dev/null >&2 || {
		echo "ca-certificates is too old here and cannot be updated: on CentOS 7 set repositories.base_url in the inventory" >&2
		return 1
	}
}
fetch() {
	if command -v curl >/dev/null 2>&1; then
		get || { [ $? -eq 60 ] && newer_authorities && get; }
	elif command -v wget >/dev/null 2>&1; then
		wget -q -T 20 -t 3 -O "$draft" -- "$url"
	else
		echo "neither curl nor wget is installed: install one, or use a mirror with its key in the inventory" >&2
		exit 1
	fi
}
# Retry without the proxy: a package cache such as apt-cacher-ng refuses other downloads.
fetch || { [ -n "$proxy" ] && unset http_proxy https_proxy && fetch; } || {
	echo "cannot fetch $url; for nodes without internet, \`mfsctl docs where packages come from\` says where packages can come from" >&2
	exit 1
}
grep -Eq -- "$pattern" "$draft" || {
	echo "$url returned something unexpected (no line matches $pattern)" >&2
	exit 1
}
[ -z "${4-}" ] || printf '\n%s\n' "$4" >>"$draft"
replace 0644 root:root
