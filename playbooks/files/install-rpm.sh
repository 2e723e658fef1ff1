# Installs packages with yum or dnf, and explains any failure. Requires replace.sh.
#
# usage: sh -s -- VERSION TOOL [--download-only] [--like RELEASE] PACKAGE...
#   PACKAGE: a name, name=version, or alternatives `one|other` (the first available one is used)
#   VERSION: the version prefix of moosefs-* packages, such as `3.`
#   TOOL: yum or dnf
#   --download-only: only fill the cache, so that the next installation needs no repository
#   --like: prefer this MooseFS release, such as `3.0.117`; fall back to the newest one
set -u
export LC_ALL=C
line=$1 tool=$2
shift 2
only=
[ "$1" != --download-only ] || { only=--downloadonly && shift; }
like=
[ "$1" != --like ] || { like=$2 && shift 2; }
log=$(mktemp) || exit 1
trap 'rm -f -- "$log"' EXIT
trap 'exit 1' HUP INT TERM

fail() {
	printf '%s\n' "$@" >&2
	exit 1
}

# yum 3 accepts only `list available`, and dnf 5 only `list --available`.
if [ "$tool" = yum ]; then available=available; else available=--available; fi

# Prints the available versions of the package $1. The listing is parsed by words, because rows wrap
# at 80 columns.
versions() {
	"$tool" -q list "$available" --showduplicates "$1" 2>/dev/null </dev/null | tr -s ' ' '\n' |
		awk -v name="$1" 'index(last, name ".") == 1 && /^[0-9]/ { sub(/^[0-9]+:/, ""); print } { last = $0 }'
}

# Matches the errors of yum and dnf about a signature that no imported key verifies.
unverified='public key for .* is not installed\|not correct for this package\|gpg check failed\|is not signed\|signature.*not ok\|no corresponding key'

# new_key: downloads the official repository's key again if the log shows a signature error. Fails
# unless that yields a different key.
new_key() {
	key=/etc/pki/rpm-gpg/RPM-GPG-KEY-MooseFS url=https://repository.moosefs.com/RPM-GPG-KEY-MooseFS
	grep -qi "$unverified" "$log" || return 1
	# A mirror's key comes from the inventory.
	[ -e /etc/yum.repos.d/MooseFS.repo ] && [ ! -e /etc/yum.repos.d/mfsctl-moosefs.repo ] || return 1
	if {
		curl -fsSL --connect-timeout 20 --max-time 60 -o "$key.mfsctl" -- "$url" || wget -q -T 20 -t 2 -O "$key.mfsctl" -- "$url"
	} </dev/null 2>/dev/null &&
		grep -q 'BEGIN PGP PUBLIC KEY BLOCK' "$key.mfsctl" && ! cmp -s -- "$key.mfsctl" "$key" && rpm --import "$key.mfsctl"; then
		# Replace the file last, so that a run after an interruption repeats the import.
		chmod 0644 "$key.mfsctl" && mv -f -- "$key.mfsctl" "$key" &&
			echo "the repository's signing key has changed: fetched again from $url" >&2
	else
		rm -f -- "$key.mfsctl"
		return 1
	fi
}

# dnf 5 accepts --downloadonly only after the command, and its releases before 2026 reject `--`.
install() {
	status=0
	"$tool" -y ${without:+"$without"} install ${only:+"$only"} "$@" >"$log" 2>&1 </dev/null || status=$?
}

names=
exact=
for name do
	shift
	rest=$name
	while [ "$rest" != "${rest#*|}" ] && ! versions "${rest%%|*}" | grep -q "^$line"; do
		rest=${rest#*|}
	done
	name=${rest%%|*}
	names="$names ${name%%=*}"
	case $name in
	*=*) exact="$exact $name" && set -- "$@" "${name%%=*}-${name#*=}" ;;
	moosefs-*)
		begin=$line
		[ -z "$like" ] || ! versions "$name" | grep -q "^$like-" || begin=$like-
		set -- "$@" "$name-$begin*"
		;;
	*) set -- "$@" "$name" ;;
	esac
done
# moosefs-gui replaced two packages in 4.57.7. If it is available, yum (but not dnf) installs it
# instead of them, even if a specific version of them was requested.
without=
case $tool:$names in
yum:*' moosefs-gui'*) ;;
yum:*) without=--exclude=moosefs-gui ;;
esac
install "$@"
[ $status -eq 0 ] || ! new_key || install "$@"
# After a minor release of RHEL, ELRepo's newest DRBD needs a kernel that RHEL's rebuilds ship only
# weeks later. dnf falls back to the previous DRBD only with --nobest.
if [ $status -ne 0 ] && [ -z "$exact" ] && grep -q -e --nobest -e --no-best "$log"; then
	without=--nobest
	install "$@"
fi
if [ -n "$only" ]; then
	# yum skips unknown packages without failing.
	! grep -q '^No package .* available' "$log" || status=1
	[ $status -ne 0 ] || exit 0
# Retry offline: with expired lists, even cached packages need reachable repositories.
elif [ $status -ne 0 ] && "$tool" -y -C ${without:+"$without"} install "$@" >/dev/null 2>&1 </dev/null; then
	status=0
fi

# yum on EL7 exits with 0 even if some packages are unknown, so check what is installed.
missing=
for name in $names; do
	rpm -q "$name" >/dev/null 2>&1 || missing="$missing $name"
done
# yum and dnf also succeed if they have held a version back.
for name in $exact; do
	[ "$(rpm -q --qf '%{VERSION}-%{RELEASE}' "${name%%=*}" 2>/dev/null)" = "${name#*=}" ] || status=1
done
if [ -z "$missing" ] && [ $status -eq 0 ]; then
	# MooseFS's packages do not declare which Python they need, so read it from the shebang line.
	python=$(sed -n '1s|^#!.*/env \(python[0-9.]*\)$|\1|p' /usr/bin/mfscli 2>/dev/null)
	if [ -n "$python" ] && ! command -v "$python" >/dev/null; then
		"$tool" -y install "$python" >/dev/null 2>&1 </dev/null
		command -v "$python" >/dev/null || echo "! mfscli and the web monitor need $python, which no repository of this host offers: install it"
	fi
	exit 0
fi

if grep -q 'No space left on device\|more space' "$log"; then
	fail "the disk is full: $(grep -m1 'space' "$log"); $(df -P -h / /var | tail -n +2 | tr -s ' ' | tr '\n' ';')"
elif grep -qi "$unverified" "$log"; then
	fail "a package's signature cannot be verified with the keys imported:" "$(grep -i 'public key\|gpg\|signed\|signature' "$log" | tail -n 5)"
elif grep -q 'Cannot find a valid baseurl' "$log"; then
	# CentOS 7's mirror lists no longer exist; its packages are served from archives.
	fail "the system's own repositories have no working server ($(grep -m1 'valid baseurl' "$log")):" \
		"set repositories.base_url in the inventory, for example to http://vault.centos.org/7.9.2009"
elif grep -q 'No more mirrors to try\|Could not resolve\|Cannot download\|Failed to download metadata\|Cannot retrieve repository metadata\|Connection refused\|Timeout' "$log"; then
	fail "a repository cannot be reached:" "$(grep -i 'error\|curl\|http' "$log" | tail -n 5)"
elif grep -q 'filtered out by exclude' "$log"; then
	# Collect the excluded packages, both requested ones and dependencies.
	excluded=$(sed -n 's/.*filtered out by exclude.*argument: //p
		s/ from [^ ]* is filtered/ is filtered/; s/.* \([^ ]*\) is filtered out by exclude.*/\1/p' "$log" | sort -u)
	fail "this host excludes packages that are needed: $(printf %s "$excluded" | tr '\n' ' ')" \
		"see \`dnf versionlock list\`, and \`exclude\` or \`excludepkgs\` in /etc/dnf/dnf.conf and /etc/yum.repos.d"
fi
for name in $missing; do
	offered=$(versions "$name")
	case $name in
	moosefs-*) fitting=$(printf '%s\n' "$offered" | awk -v line="$line" 'index($0, line) == 1') ;;
	*) fitting=$offered ;;
	esac
	[ -n "$offered" ] || fail "no repository of this host offers: $name"
	[ -n "$fitting" ] || fail "the inventory says MooseFS ${line%.}, but the repositories of this host offer: $name $(printf '%s\n' "$offered" | tr '\n' ' ')"
done
! grep -q '/etc/\(passwd\|group\|g*shadow\)' "$log" || protected /etc/passwd /etc/group /etc/shadow /etc/gshadow
fail "$tool install failed:" "$(tail -n 12 "$log")"
