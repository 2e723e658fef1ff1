# Installs packages with apt without starting their daemons, and explains any failure. Requires
# replace.sh and apt-lists.sh.
#
# usage: sh -s -- VERSION SOURCES [--download-only] [--like RELEASE] PACKAGE...
#   PACKAGE: a name, name=version, or alternatives `one|other` (the first available one is used)
#   VERSION: the version prefix, such as `3.`, for moosefs-* packages without an exact version
#   SOURCES: the only sources list to use, or `-` for all of the host's lists
#   --download-only: only fill apt's cache, so that a later installation needs no repository
#   --like: prefer this MooseFS release, such as `3.0.117`; fall back to the newest one
set -u
# On Ubuntu 24.04, needrestart would otherwise restart running daemons in an arbitrary order.
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
line=$1 sources=$2
shift 2
only=
[ "$1" != --download-only ] || { only=$1 && shift; }
like=
[ "$1" != --like ] || { like=$2 && shift 2; }
policy=/usr/sbin/policy-rc.d
mark='# mfsctl: no daemon starts while packages are installed'
log=$(mktemp) || exit 1
preferences=
ours=
# Whether this run has refreshed the package lists, and apt's errors from doing so.
read_anew=
errors=

finish() {
	[ -z "$ours" ] || rm -f -- "$policy" "$policy.mfsctl"
	rm -f -- "$log" ${preferences:+"$preferences"}
}
trap finish EXIT
trap 'exit 1' HUP INT TERM

fail() {
	printf '%s\n' "$@" >&2
	exit 1
}

explain() {
	if grep -q 'No space left on device\|You don.t have enough free space' "$log"; then
		# /boot matters too, because apt first completes a kernel update that ran out of space.
		fail "the disk is full: $(df -P -h / /var /boot 2>/dev/null | tail -n +2 | sort -u | tr -s ' ' | tr '\n' ';')"
	elif grep -q 'Could not get lock\|Unable to acquire the dpkg' "$log"; then
		fail "another program locked apt for 300 s: $(grep -m1 'lock' "$log")"
	fi
	# The output of a failed maintainer script precedes dpkg's error line.
	said=$(grep -B 3 '^dpkg: error processing' "$log" | grep -v '^dpkg: \|^--$\|^Setting up \|^Unpacking \|^ ' | head -n 6)
	# Packages create a user for their daemons, which fails if the account files are immutable.
	case $said in */etc/passwd* | */etc/group* | */etc/shadow* | */etc/gshadow*) protected /etc/passwd /etc/group /etc/shadow /etc/gshadow ;; esac
	fail "$1:" ${said:+"$said"} "$(grep '^[EW]: \|^dpkg: error\|^Err:\|unmet dependencies\|Depends:' "$log" | tail -n 12)" "$(tail -n 5 "$log")"
}

# Refreshes the package lists.
reread() {
	read_anew=1
	# shellcheck disable=SC2119 # no options
	fresh_lists >"$log" 2>&1
	errors=$(grep '^Err:\|^[EW]: ' "$log" | head -n 5)
}

# query_candidates PACKAGE...: sets `candidates` to ` name=version` for each package or alternative
# that apt offers. One query serves all checks, because apt may rebuild its cache for each.
query_candidates() {
	for word do
		shift
		while set -- "$@" "${word%%[=|]*}" && [ "$word" != "${word#*|}" ]; do
			word=${word#*|}
		done
	done
	candidates=$(apt apt-cache policy "$@" 2>/dev/null |
		awk '/^[^ ]/ { name = substr($1, 1, length($1) - 1) } $1 == "Candidate:" && $2 != "(none)" { printf " %s=%s", name, $2 }')
}

# Succeeds if apt offers the package $1, or the first of its alternatives.
is_offered() {
	case $candidates in *" ${1%%[=|]*}="*) ;; *) return 1 ;; esac
}

# choose_packages PACKAGE...: sets `wanted` to the first offered alternative of each package, and
# `missing` to the packages that have none.
choose_packages() {
	query_candidates "$@"
	wanted='' missing=''
	for word do
		rest=$word
		while [ "$rest" != "${rest#*|}" ] && ! is_offered "$rest"; do
			rest=${rest#*|}
		done
		if is_offered "$rest"; then wanted="$wanted ${rest%%|*}"; else missing="$missing${word%%[=|]*} "; fi
	done
}

# check_version_line PACKAGE...: fails if apt would install another major version of MooseFS.
# Packages with an exact version are exempt.
check_version_line() {
	wrong=
	for candidate in $candidates; do
		name=${candidate%%=*} version=${candidate#*=}
		case " $* " in *" $name "*) ;; *) continue ;; esac
		case $name=${version#*:} in
		*="$line"*) ;;
		moosefs-*) wrong="$wrong$name $version; " ;;
		esac
	done
	[ -z "$wrong" ] || fail "the inventory says MooseFS ${line%.}, but the repositories of this host offer: ${wrong%; }" \
		"\`apt-cache policy ${wrong%% *}\` shows which: take that one away, or correct moosefs.version or repositories.moosefs in the inventory"
}

# Pin the release, because with `name=version` apt would still choose the newest dependencies. A
# priority below 1000 never causes a downgrade.
if [ -n "$like" ]; then
	preferences=$(mktemp) || exit 1
	printf 'Package: moosefs-*\nPin: version %s-*\nPin-Priority: 999\n\n' "$like" >"$preferences"
	cat /etc/apt/preferences >>"$preferences" 2>/dev/null
fi

# Wait for a running installation, such as an unattended upgrade. It would be mistaken for an
# interrupted one, and our policy-rc.d would leave its daemons stopped. Other errors are reported
# later. apt before 1.9.11 (Debian 10, Ubuntu 18.04) does not wait for the lock by itself.
patience=$(($(date +%s) + 300))
while ! apt apt-get -q check >"$log" 2>&1 </dev/null && grep -q '[Gg]et lock\|acquire the dpkg' "$log"; do
	[ "$(date +%s)" -lt "$patience" ] || explain "apt is in use"
	sleep 2
done

if [ -e "$policy" ] && [ "$(sed -n 2p "$policy")" != "$mark" ]; then
	"$policy" mfsctl-test start >/dev/null 2>&1
	[ $? -eq 101 ] || fail "$policy was not written by mfsctl and allows packages to start their daemons: move it away during the installation"
else
	# Write atomically: the next run would not recognise a policy that a power cut has truncated.
	ours=1
	printf '#!/bin/sh\n%s\nexit 101\n' "$mark" >"$policy.mfsctl" || fail "cannot write $policy: $(df -P -h "${policy%/*}" | tail -n 1)"
	chmod 0755 "$policy.mfsctl"
	sync -- "$policy.mfsctl" 2>/dev/null || sync
	mv -f -- "$policy.mfsctl" "$policy"
fi

if [ -n "$(dpkg --audit 2>/dev/null)" ] || [ -n "$(ls /var/lib/dpkg/updates 2>/dev/null)" ]; then
	dpkg --configure -a --force-confdef --force-confold >"$log" 2>&1 </dev/null || explain "an installation that was interrupted earlier cannot be completed"
fi

choose_packages "$@"
if [ -n "$missing" ]; then
	reread
	choose_packages "$@"
	[ -z "$missing" ] || fail "no repository of this host offers: $missing" "$errors"
fi
# shellcheck disable=SC2086 # names
set -- $wanted
# Drop the pin if it cannot be satisfied: newer installed packages may require their own release.
if [ -n "$preferences" ] && ! apt apt-get -q -s install -- "$@" >/dev/null 2>&1 </dev/null; then
	rm -f -- "$preferences"
	preferences=
	query_candidates "$@"
fi
check_version_line "$@"

install() {
	apt apt-get -q -y --no-install-recommends -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold \
		${only:+"$only"} install -- "$@" >"$log" 2>&1 </dev/null
}

# Stale lists name deleted packages, and damaged lists lack some, so refresh them and retry.
if ! install "$@"; then
	if [ -n "$read_anew" ] || grep -q '^dpkg: error\|^E: Sub-process\|No space left\|enough free space\|[Gg]et lock\|acquire the dpkg' "$log"; then
		explain "apt-get install failed"
	fi
	reread
	query_candidates "$@"
	check_version_line "$@"
	install "$@" || explain "apt-get install failed, even after the package lists were updated"
fi

# The package enables mfsmaster at boot, but only the HA agent may start it.
for name do
	if [ "${name%%=*}" = moosefs-master ]; then
		if [ -d /run/systemd/system ]; then
			systemctl -q disable moosefs-master.service || :
		else
			update-rc.d moosefs-master disable >/dev/null 2>&1 || :
		fi
	fi
done
