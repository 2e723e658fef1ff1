# Functions that retire Pacemaker, Heartbeat or UCARP on a master, and give it control back. They are
# a part of mfs-adopt.sh, and use its functions.
#
# A manager is first barred from starting on both masters. It then leaves the standby, where it
# holds nothing, and is killed on the active master, where a clean stop would end the service.
manager_file=/var/lib/mfsctl/adopted/manager
restart=/var/lib/mfsctl/adopted/restart
haresources=/etc/ha.d/haresources
# The properties that keep Pacemaker from acting. Version 3 has a second name for `stonith-enabled`.
pause_properties='maintenance-mode=true stonith-enabled=false fencing-enabled=false'

# read_manager: sets `manager` and `manager_phase`. Fails if keepalived is the old manager.
read_manager() {
	path_is -s "$manager_file" || return 1
	read -r manager manager_phase <"$manager_file" || cannot_examine "$manager_file cannot be read"
}

note_manager() {
	{ prepare "$manager_file" && echo "$manager $1" >"$draft" && sync && replace 0644 root:root; } ||
		fail "$manager_file cannot be written"
}

# wait_for SECONDS COMMAND...: repeats the command until it succeeds.
wait_for() {
	deadline=$(($(date +%s) + $1))
	shift
	until "$@"; do
		[ "$(date +%s)" -lt $deadline ] || return 1
		sleep 0.5
	done
}

# unit_of PID: prints the service to which a process belongs, if any.
unit_of() { sed -nE 's,^(0:|[0-9]+:name=systemd):.*/([^/]*\.service)$,\2,p' "/proc/$1/cgroup" 2>/dev/null | head -n 1; }

# Prints the manager's processes. Other software has processes with some of these names, but not in
# that unit.
manager_pids() {
	case $manager in
	pacemaker) names='pacemakerd|pacemaker-.*|cib|stonithd|lrmd|attrd|pengine|crmd' ;;
	heartbeat) names='heartbeat|ipfail|dopd|ccm' ;;
	*) names=ucarp ;;
	esac
	grep -lsxE "$names" /proc/[0-9]*/comm | while read -r comm; do
		process=${comm%/comm}
		[ "$manager" != ucarp ] && [ "$(unit_of "${process##*/}")" != "$manager.service" ] || echo "${process##*/}"
	done
}
has_ended() { [ -z "$(manager_pids)" ]; }

# Records how UCARP runs: its command line, its program files, and its unit if it has its own.
record_ucarp() {
	pid=$(manager_pids | sort -n | head -n 1)
	cat "/proc/$pid/cmdline" >"$restart/command" && readlink "/proc/$pid/cwd" >"$restart/directory" || return

	unit=$(unit_of "$pid")
	if [ -n "$unit" ] && systemctl show -p Id -p ExecStart "$unit" | grep -q ucarp; then
		echo "$unit" >"$restart/unit" || return
	fi

	for candidate in "/proc/$pid/exe" /sbin/ucarp /usr/sbin/ucarp /usr/local/sbin/ucarp /usr/local/bin/ucarp; do
		! path_is -f "$candidate" || readlink -f "$candidate"
	done | grep '/ucarp$' | sort -u >"$restart/programs"
	path_is -s "$restart/programs"
}

# Records the current values of the properties that the pause changes.
record_pacemaker() {
	for property in $pause_properties; do
		name=${property%=*}
		value=$(crm_attribute --type crm_config --name "$name" --query --quiet --default unset) || return
		echo "$name $value"
	done >"$restart/properties"
}

# record_manager RESOURCE: records everything that is needed to start the manager again.
record_manager() {
	! has_ended || fail "$manager does not run on this master"
	{ rm -rf "$restart" && mkdir "$restart" && : >"$restart/programs"; } || return

	[ "$manager" = ucarp ] || echo "$manager.service" >"$restart/unit" || return
	! ls /etc/systemd/system/*/"drbd@$1.target" >/dev/null 2>&1 || : >"$restart/drbd-at-boot" || return
	case $manager in
	pacemaker) record_pacemaker ;;
	ucarp) record_ucarp ;;
	esac
}

# read_unit: sets `unit` and `retired`, the path of its drop-in. Fails if the manager has no unit.
read_unit() {
	path_is -s "$restart/unit" || return 1
	read -r unit <"$restart/unit" || cannot_examine "$restart/unit cannot be read"
	retired=/etc/systemd/system/$unit.d/zz-retired.conf
}

# retire_unit SETTING...: writes the drop-in that keeps the manager's unit from starting.
retire_unit() {
	read_unit || return 0
	{
		mkdir -p "${retired%/*}" && prepare "$retired" &&
			printf '%s\n' '# Written by mfsctl. This service must not run: the HA agent controls the MooseFS master.' \
				'[Unit]' 'ConditionPathExists=!/' '[Service]' 'Restart=no' "$@" >"$draft" &&
			replace 0644 root:root && systemctl daemon-reload
	} || fail "$retired cannot be installed"
}

# divert ARGUMENT...: tells dpkg, if there is one, where updates of `program` belong.
divert() {
	! command -v dpkg-divert >/dev/null ||
		dpkg-divert --quiet --local --divert "$program.before-mfsctl" "$@" "$program" 2>/dev/null
}

# Replaces UCARP's program, because network hooks and boot scripts start it. The replacement
# succeeds, so that such a script goes on with its other work.
retire_programs() {
	while read -r program; do
		divert --add || return
		path_is -e "$program.before-mfsctl" || mv "$program" "$program.before-mfsctl" || return
		prepare "$program" &&
			printf '%s\n' '#!/bin/sh' '# Written by mfsctl.' \
				'echo "ucarp is retired: the HA agent controls the MooseFS master" >&2' >"$draft" &&
			replace 0755 root:root || return
	done <"$restart/programs"
}

# bar MANAGER RESOURCE: keeps the manager from ever starting again. The running one goes on.
bar() {
	if ! read_manager; then
		manager=$1
		record_manager "$2" || fail "it cannot be recorded how $manager runs"
		note_manager recorded
	fi

	retire_unit
	retire_programs || fail "the program of $manager cannot be replaced"
	note_manager barred
}

# Succeeds if Pacemaker has nothing left to do.
is_pacemaker_idle() {
	controller=$(timeout 10 crmadmin --dc_lookup 2>&1) &&
		timeout 10 crmadmin --status "${controller##* }" 2>&1 | grep -q S_IDLE
}

# Makes Pacemaker leave all resources and nodes alone, also when it stops and when it starts.
pause_pacemaker() {
	for property in $pause_properties; do
		crm_attribute --type crm_config --name "${property%=*}" --update "${property#*=}" ||
			fail "Pacemaker does not accept $property"
	done
	wait_for 90 is_pacemaker_idle || fail "Pacemaker does not become idle: see 'crm_mon -1'"
}

# end_manager MOUNT_POINT: ends the manager that `bar` has recorded, and leaves the service as it is.
end_manager() {
	read_manager || return 0
	case $manager_phase in barred | ended) ;; *) fail "$manager could start again: run this again" ;; esac
	[ "$manager" != pacemaker ] || has_ended || pause_pacemaker

	role=standby
	! is_mounted "$1" || role=active
	file_matches "$kept/state" -x $role || fail "$manager has moved the service meanwhile: run this again"

	# Pacemaker and Heartbeat fence a peer that vanishes, but not one that announces its departure.
	if [ $role = standby ] && [ "$manager" != ucarp ]; then
		systemctl stop "$manager.service"
		wait_for 10 has_ended || fail "$manager does not stop: see 'journalctl -u $manager'"
	fi

	retire_unit KillMode=process ExecStop= ExecStopPost=
	pids=$(manager_pids)
	for pid in $pids; do
		owner=$(unit_of "$pid")
		[ -z "$owner" ] || detach_master "$owner"
	done
	# shellcheck disable=SC2086  # several numbers
	kill_at_once $pids
	if read_unit; then
		systemctl stop "$unit"
		systemctl reset-failed "$unit" 2>/dev/null
	fi
	wait_for 10 has_ended || fail "$manager runs again: something else starts it"
}

# ucarp_option LETTER NAME: prints the value of an option in UCARP's recorded command line.
ucarp_option() {
	tr '\0' '\n' <"$restart/command" | awk -v option="^(-[PnDzBSM]*$1|--$2=?)" '
		is_next { print; exit }
		sub(option, "") { if ($0 == "") is_next = 1; else { print; exit } }'
}

# Prints the scripts that UCARP runs when it changes its state.
ucarp_scripts() {
	for script in "$(ucarp_option u upscript)" "$(ucarp_option d downscript)"; do
		case $script in '') continue ;; /*) ;; *) script=$directory/$script ;; esac
		! path_is -f "$script" || [ "$(head -c 2 "$script")" != '#!' ] || echo "$script"
	done
}

# Starts UCARP as it ran before. It always begins as the backup, so its scripts are muted beside a
# running mfsmaster until it has elected itself.
start_ucarp() {
	read -r directory <"$restart/directory" || return
	! pidof mfsmaster >/dev/null || ucarp_scripts | mute_scripts || return

	if read_unit; then
		systemctl start "$unit" || return
	elif has_ended; then
		(leave_unit 0 && cd "$directory" && exec setsid xargs -0 -a "$restart/command" env) </dev/null >/dev/null 2>&1 &
	fi

	interval=$(ucarp_option b advbase)
	dead_ratio=$(ucarp_option r deadratio)
	sleep $((${interval:-1} * (${dead_ratio:-3} + 1) + 2))
	unmute
	! has_ended
}

# prefer NODE: makes NODE the preferred one of Heartbeat's resources. At its start, Heartbeat takes
# them to that node without asking whether they run on the other.
prefer() {
	prepare "$haresources" && awk -v node="$1" '
		!is_continued && $1 != "" && $1 !~ /^#/ && tolower($1) != tolower(node) { sub(/[^ \t]+/, node) }
		{ print; is_continued = /^[^#]*\\$/ }' "$into" >"$draft" && replace
}

# restart_manager RESOURCE ACTIVE_NODE: reverts `bar`, and starts the manager. The HA agent must be
# gone from both masters.
restart_manager() {
	read_manager || return 0
	note_manager restarting
	path_is -e "$restart/drbd-at-boot" ||
		rm -f /etc/systemd/system/*/"drbd@$1.target" /etc/systemd/system/*/"drbd-lvchange@$1.service"
	[ "$manager" != heartbeat ] || prefer "$2" || fail "$haresources cannot be changed"

	while read -r program; do
		! path_is -e "$program.before-mfsctl" || mv "$program.before-mfsctl" "$program" || fail "$program cannot be put back"
		divert --remove
	done <"$restart/programs"
	if read_unit; then
		rm -f "$retired" || fail "$retired cannot be removed"
		rmdir "${retired%/*}" 2>/dev/null
	fi
	systemctl daemon-reload

	if [ "$manager" = ucarp ]; then start_ucarp; else systemctl start "$unit"; fi || fail "$manager does not start"
}

# Succeeds if Pacemaker runs on both masters, and has examined its resources there.
has_pacemaker_settled() {
	[ "$(cibadmin --query --scope status 2>/dev/null | grep -c '<node_state .*join="member"')" = 2 ] && is_pacemaker_idle
}

resume_pacemaker() {
	wait_for 150 has_pacemaker_settled || fail "Pacemaker does not run on both masters, and stays in maintenance mode: see 'crm_mon -1'"
	# The maintenance mode ends last.
	tac "$restart/properties" | while read -r name value; do
		if [ "$value" = unset ]; then set -- --delete; else set -- --update "$value"; fi
		crm_attribute --type crm_config --name "$name" "$@" >/dev/null || exit
	done || fail 'Pacemaker stays in maintenance mode: its properties cannot be restored'
	wait_for 90 is_pacemaker_idle
}

has_heartbeat_settled() { cl_status rscstatus 2>/dev/null | grep -qxE 'all|local|foreign|none'; }

# hand_back [VIP]: lets the restarted manager act again, and deletes the backup. With VIP, it checks
# that this master still serves there.
hand_back() {
	read_manager || return 0
	case $manager in
	pacemaker) resume_pacemaker ;;
	heartbeat) wait_for 150 has_heartbeat_settled || fail "Heartbeat does not take control: see 'journalctl -u heartbeat'" ;;
	esac

	[ $# -eq 0 ] || serves "$1"
	discard_backup
}
