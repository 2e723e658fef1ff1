# Moves MooseFS programs that were built from source to their packages. Every command can be
# interrupted and run again. Requires single-master.sh.
#
# usage: mfs-source-build.sh COMMAND ARGUMENT...
#   pin PROGRAM CONFIG LINE...   keeps a copy of the program, and adds these settings to its file
#   configure CONFIG NAME LINE...
#                                copies that file to /etc/mfs/NAME.cfg, and adds these settings.
#                                Standard input has its content, for a machine that lacks it
#   adapt_unit FILE LINE...      writes a drop-in with these settings for a packaged unit
#   supersede DIRECTORY...       after the installation: makes the packages' programs and units the
#                                only ones, also for whatever calls those in these directories
#   restrict CONFIG...           hides the secrets in these files, and in those beside them, from
#                                other users
#   restart_metalogger PID [UNIT]
#                                replaces this process, which UNIT has started
#   restart_master PROGRAM PORT [UNIT]
#                                does the same for the recorded old master of a conversion, and
#                                starts PROGRAM again if the packaged one fails
mark='# Added when the program moved to its package.'

# kept_path PROGRAM: prints where the copy of a program belongs. It keeps its name, so it can run.
kept_path() { echo "${1%/*}/before-mfsctl/${1##*/}"; }

keep_program() {
	copy=$(kept_path "$1")
	{ path_is -f "$1" && [ ! -L "$1" ] && ! path_is -e "$copy"; } || return 0
	{ mkdir -p "${copy%/*}" && cp -p "$1" "$copy.new" && flush "$copy.new" && mv "$copy.new" "$copy"; } ||
		fail "$1 cannot be copied to $copy"
}

# write_config FROM TO LINE...: writes the file FROM with further settings to TO.
write_config() {
	from=$1 to=$2
	shift 2
	access='0644 root:root'
	! path_is -f "$from" || access=$(stat -L -c '%a %U:%G' "$from") || exit

	# shellcheck disable=SC2086  # the mode and the owner
	{
		mkdir -p "${to%/*}" && prepare "$to" && { ! path_is -f "$from" || awk 1 "$from"; } >"$draft" &&
			{ [ $# -eq 0 ] || printf '%s\n' "$mark" "$@" >>"$draft"; } && replace $access
	} || fail "$to cannot be written"
}

pin() {
	program=$1 config=$2
	shift 2
	# The standby of a pair is given the active master's paths, and may have others.
	path_is -e "$program" || return 0

	keep_program "$program"
	[ $# -eq 0 ] || file_matches "$config" -xF "$mark" || write_config "$config" "$config" "$@"
}

configure() {
	config=$1 packaged=/etc/mfs/$2.cfg
	shift 2
	! file_matches "$packaged" -F 'ritten by mfsctl' || return 0

	# A standby sees nothing of a build that is on the replicated volume.
	if ! path_is -f "$config"; then
		text=$(cat)
		{ [ -n "$text" ] && ! path_is -e "$packaged"; } || return 0
		{ mkdir -p /etc/mfs && prepare "$packaged" && printf '%s\n' "$text" >"$draft" && replace 0600 root:root; } ||
			fail "$packaged cannot be written"
		return
	fi

	# shellcheck disable=SC3013  # dash and bash have it
	if path_is -e "$packaged" && [ ! "$packaged" -ef "$config" ] && ! file_matches "$packaged" -xF "$mark" &&
		! cmp -s "$packaged" "$config"; then
		mv "$packaged" "$packaged.before-mfsctl" || fail "$packaged cannot be renamed"
	fi
	write_config "$config" "$packaged" "$@"
}

adapt_unit() {
	file=$1
	shift
	! file_matches "$file" -F 'ritten by mfsctl' || return 0
	{ mkdir -p "${file%/*}" && prepare "$file" && printf '%s\n' "$mark" '[Service]' "$@" >"$draft" && replace 0644 root:root; } ||
		fail "$file cannot be written"
}

# Replaces each program that has a packaged namesake with a link to it. The old one would otherwise
# come first in PATH, and boot scripts would start it on the new one's data.
link_programs() {
	for file in "$1"/mfs*; do
		packaged=$(command -v "${file##*/}") || continue
		# shellcheck disable=SC3013  # dash and bash have it
		[ ! "$file" -ef "$packaged" ] || continue
		keep_program "$file"
		{ ln -sfn "$packaged" "$1/.mfsctl-link" && mv -fT "$1/.mfsctl-link" "$file"; } || fail "$file cannot be replaced"
	done
}

# Renames the copies of a unit that would override the package's.
retire_unit_files() {
	path_is -f "/lib/systemd/system/$1" || return 0
	for file in "/etc/systemd/system/$1" "/usr/local/lib/systemd/system/$1"; do
		{ path_is -f "$file" && [ ! -L "$file" ]; } || continue
		mv "$file" "$file.before-mfsctl" || fail "$file cannot be renamed"
		for link in /etc/systemd/system/*.wants/"$1"; do
			[ ! -L "$link" ] || ln -sfn "/lib/systemd/system/$1" "$link" || exit
		done
	done
}

supersede() {
	# The packages give their directory to the user mfs, while another user may still work in it.
	for pid in $(pidof mfsmaster mfsmetalogger mfschunkserver); do
		user=$(awk '$1 == "Uid:" { print $3 }' "/proc/$pid/status" 2>/dev/null)
		[ "${user:-0}" = 0 ] || [ "$(readlink "/proc/$pid/cwd")" != /var/lib/mfs ] || chown "$user" /var/lib/mfs || exit
	done

	for directory; do link_programs "$directory"; done
	for name in master metalogger chunkserver cgiserv gui; do retire_unit_files "moosefs-$name.service"; done
	sync
	systemctl daemon-reload
}

# config_value FILE KEY: prints the value of a daemon's setting.
config_value() { sed -n "s/^[[:space:]]*$2[[:space:]]*=[[:space:]]*\([^[:space:]#]*\).*/\1/p" "$1" | tail -n 1; }

# hide_secrets FILE [GROUP]: takes a file with secrets from other users, except for that group.
hide_secrets() {
	path_is -f "$1" || return 0
	case $(stat -L -c %a -- "$1") in *[0-3]) return 0 ;; esac
	grep -qiE '^[^#]*(auth_code|passw|md5pass)' -- "$1" || return 0
	{ { [ -z "${2-}" ] || { chgrp -- "$2" "$1" && chmod g=r -- "$1"; }; } && chmod o= -- "$1"; } ||
		fail "$1 cannot be hidden from other users"
}

restrict() {
	# A daemon reads its files again after it has given up root.
	for config; do
		{ path_is -f "$config" && [ "${config##*/}" != mfsmount.cfg ]; } || continue
		user=$(config_value "$config" WORKING_USER) group=$(config_value "$config" WORKING_GROUP)
		[ -n "$group" ] || group=$(id -g -- "${user:-mfs}") || fail "the user of $config is unknown"
		exports=$(config_value "$config" EXPORTS_FILENAME)
		hide_secrets "$config" "$group"
		case $config in *mfsmaster*) hide_secrets "${exports:-${config%/*}/mfsexports.cfg}" "$group" ;; esac
	done

	for config; do
		for file in "${config%/*}"/mfs*.cfg*; do hide_secrets "$file"; done
	done
}

# is_running NAME PID: succeeds if that process is an mfsNAME, and no zombie.
is_running() { grep -qs "^[0-9]* (mfs$1) [^ZX] " "/proc/$2/stat"; }

# stop_daemon NAME PID [UNIT]: stops mfsNAME cleanly, and leaves its start at boot to the packaged unit.
stop_daemon() {
	systemctl -q enable "moosefs-$1" || fail "moosefs-$1 cannot be enabled"
	if [ "${3:-moosefs-$1.service}" != "moosefs-$1.service" ]; then
		{ systemctl -q disable "$3" && systemctl stop "$3"; } || fail "$3 cannot be disabled"
	fi
	systemctl stop "moosefs-$1"

	! is_running "$1" "$2" || kill "$2"
	while is_running "$1" "$2"; do sleep 0.1; done
	systemctl reset-failed "moosefs-$1" 2>/dev/null || :
}

restart_metalogger() {
	stop_daemon metalogger "$@"
	systemctl start moosefs-metalogger && sleep 2 && systemctl -q is-active moosefs-metalogger && return
	fail "the packaged mfsmetalogger does not start: $(journalctl -q -u moosefs-metalogger -n 5 -o cat)"
}

# Starts the old program on the metadata that it has saved, unless there are newer changes.
fall_back() {
	systemctl stop moosefs-master
	is_current "${saved%/*}" "$directory" || fail 'the packaged mfsmaster has failed after it began to serve: run this again to recover it'
	# shellcheck disable=SC3013  # dash and bash have it
	[ "$saved" -ef "$directory/metadata.mfs" ] || ln -f "$saved" "$directory/metadata.mfs" || fail "$saved cannot be put back"

	"$(kept_path "$program")" -c "$config" start </dev/null >/dev/null 2>&1 9>&-
	wait_until_listening "$port"
	fail 'the old program serves again'
}

restart_master() {
	program=$1 port=$2 directory=$(recall directory) config=/etc/mfs/mfsmaster.cfg
	shift 2
	mfsmaster -v >/dev/null || fail 'the packaged mfsmaster cannot run on this machine'

	# After a power cut, the next run starts the packaged program.
	remember config $config
	remember in-unit yes
	remember at-boot yes

	stop_daemon master "$(master_pid)" "$@"
	is_current "$directory" || fail 'mfsmaster has not saved its metadata completely: run this again to recover it'

	# A newer release may write a format that the old one cannot read. mfsmaster never changes this
	# file in place.
	saved=$directory/before-mfsctl/metadata.mfs
	{ mkdir -p "${saved%/*}" && ln -f "$directory/metadata.mfs" "$saved"; } || echo "$saved cannot be created" >&2

	systemctl start moosefs-master
	(wait_until_listening "$port") || fall_back
}

word=$1
shift
case $word in
pin | configure | adapt_unit | supersede | restrict | restart_metalogger | restart_master) take_lock && "$word" "$@" ;;
*) fail "unknown command: $word" ;;
esac
