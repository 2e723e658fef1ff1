# Removes a hand-built failover setup from a master to make way for mfsctl's, and restores it on
# request. Every command can be interrupted and run again. Requires examine.sh, replace.sh,
# first-checkpoint.sh and failover-manager.sh.
#
# usage: mfs-adopt.sh COMMAND ARGUMENT...
#   keep active|standby PATH...  backs up the files and the unit states once, and records the role
#   bar MANAGER RESOURCE         keeps pacemaker, heartbeat or ucarp from starting again
#   release VIP PREFIX MOUNT_POINT
#                                ends the old manager; only the master with the volume keeps VIP
#   empty DIRECTORY              empties an unmounted mount point into DIRECTORY.before-mfsctl
#   single RESOURCE              renames other files that also define the DRBD resource
#   put PATH MODE                writes standard input to a file owned by root:mfs
#   undo RESOURCE MOUNT_POINT DATA_PATH [VIP]
#                                restores the backup, but leaves moved metadata in DATA_PATH;
#                                with VIP, it then waits until this master serves there
#   use_package_user             after `undo`: makes mfsmaster start as the user mfs
#   restart_manager RESOURCE ACTIVE_NODE
#                                after `undo` on both masters: starts the barred manager again
#   hand_back [VIP]              after that on both masters: completes the undo
#   retry CFG                    makes a chunkserver retry a lost master every second
#   retry_undo CFG               restores the previous retry interval
#   left                         succeeds if there is anything for `clear` to remove
#   clear                        removes what would do harm after the switchover: old scripts,
#                                a web monitor started by hand, and the metadata move script
#   boot PATH...                 makes /etc/rc.local mount these paths through /etc/fstab
#   finish                       records that the adoption is complete
set -u
PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
export PATH LC_ALL
kept=/var/lib/mfsctl/adopted
master_cfg=/etc/mfs/mfsmaster.cfg
drop_in=/etc/systemd/system/moosefs-master.service.d/zz-adopt.conf

fail() {
	echo "$*" >&2
	exit 1
}

# edit FILE ARGUMENT...: edits a file atomically with sed.
edit() { prepare "$1" && shift && sed "$@" "$into" >"$draft" && replace; }

# note STATE: records this master's progress. It must be the last thing that a command does.
note() { echo "$1" >"$kept/state.new" && sync && mv "$kept/state.new" "$kept/state" && sync; }

keep() {
	role=$1
	shift
	if path_is -s "$kept/state"; then
		unmute
		note "$role"
		return
	fi
	rm -rf "$kept"
	(umask 077 && mkdir -p "$kept/files") || fail "$kept cannot be made"
	: >"$kept/absent"
	: >"$kept/present"
	for path; do
		if path_is -e "$path"; then
			# For a symbolic link, back up its target, which is what gets changed.
			{
				mkdir -p "$kept/files${path%/*}" && cp -a "$path" "$kept/files${path%/*}/" &&
					find "$path" -type l -xtype f -exec sh -c 'cp -pL --remove-destination "$2" "$1$2"' sh "$kept/files" {} \; &&
					echo "$path" >>"$kept/present"
			} || fail "$path cannot be kept"
		else
			echo "$path" >>"$kept/absent"
		fi
	done
	for unit in drbd keepalived moosefs-master moosefs-metalogger; do
		active=$(systemctl is-active "$unit")
		[ "$unit" != keepalived ] || ! pidof keepalived >/dev/null || active=active
		echo "$unit $active $(systemctl is-enabled "$unit" 2>/dev/null)"
	done >"$kept/units"
	# The witnesses still remember the checkpoints of an adoption that was undone.
	create_first_checkpoint /var/lib/mfs-ha/checkpoint || fail 'cannot write /var/lib/mfs-ha/checkpoint'
	note "$role"
}

# here VIP: prints `INTERFACE ADDRESS/PREFIX` for each assignment of the address on this node.
here() { ip -o -4 addr show | awk -v vip="$1/" 'index($4, vip) == 1 { print $2, $4 }'; }

# only_address INTERFACE ADDRESS/PREFIX [LABEL]: assigns the address with this prefix only. Other
# prefixes are removed afterwards, so that the address stays reachable.
only_address() {
	here "${2%/*}" | grep -qxF "$1 $2" || ip addr add "$2" dev "$1" ${3:+label "$3"} || fail "$2 cannot be added to $1"
	here "${2%/*}" | while read -r device address; do
		[ "$address" = "$2" ] || ip addr del "$address" dev "$device"
	done
	here "${2%/*}" | grep -qxF "$1 $2" || ip addr add "$2" dev "$1" ${3:+label "$3"} || fail "$2 is gone from $1"
}

# belongs PID UNIT: succeeds if stopping the unit would end the process. Only systemd's own cgroup
# hierarchy counts: a moved process stays in the unit's groups of the cgroup v1 controllers.
belongs() { grep -qsE "^(0:|[0-9]+:name=systemd):.*$2" "/proc/$1/cgroup"; }

# leave_unit PID: moves a process out of its unit. 0 stands for the calling one.
leave_unit() {
	for group in /sys/fs/cgroup/systemd /sys/fs/cgroup/unified /sys/fs/cgroup; do
		! path_is -e "$group/cgroup.procs" || echo "$1" 2>/dev/null >"$group/cgroup.procs" || :
	done
}

# detach_master UNIT: moves an mfsmaster that a manager's script has started out of the manager's
# unit, with which it would end.
detach_master() {
	for master in $(pidof mfsmaster); do
		belongs "$master" "$1" || continue
		leave_unit "$master"
		! belongs "$master" "$1" || fail "mfsmaster (process $master) belongs to $1's unit, and would end with it"
	done
}

# kill_at_once PID...: suspends all the processes first, so that none reacts to the death of another.
kill_at_once() {
	[ $# -gt 0 ] || return 0
	kill -STOP "$@"
	kill -KILL "$@"
}

# Kills keepalived, because a clean stop would remove the virtual IP and run the notify scripts.
end_keepalived() {
	detach_master keepalived
	# shellcheck disable=SC2046  # several numbers
	kill_at_once $(pidof keepalived)
	systemctl stop keepalived
	systemctl reset-failed keepalived 2>/dev/null
	! pidof keepalived >/dev/null || fail 'keepalived runs again: something else starts it'
}

# A hand-built keepalived can move the address without the volume, for example when its check times
# out on a busy master. Once keepalived has ended, nothing would move it back.
release() {
	vip=$1 prefix=$2 mount_point=$3
	if ! is_mounted "$mount_point"; then
		end_manager "$mount_point"
		end_keepalived
		here "$vip" | while read -r device address; do ip addr del "$address" dev "$device"; done
		[ -z "$(here "$vip")" ] || fail "$vip cannot be removed from this standby"
		! read_manager || note_manager ended
		return
	fi

	tries=0
	until before=$(here "$vip" | head -n 1) && [ -n "$before" ]; do
		tries=$((tries + 1))
		[ $tries -lt 30 ] || fail "the old failover manager has removed $vip from the active master: see its log"
		sleep 1
	done

	# Scripts that use ifconfig or ifdown find the address by its label.
	label=$(ip -o -4 addr show | grep -F " $vip/" | grep -oE " ${before%% *}:[^ \\]+" | head -n 1)
	path_is -s "$kept/address" || echo "$before$label" >"$kept/address"
	end_manager "$mount_point"
	end_keepalived
	# Use the prefix with which the HA agent will remove the address.
	only_address "${before%% *}" "$vip/$prefix"
	! read_manager || note_manager ended
}

# pour FROM TO: moves all entries of FROM into TO without overwriting. Fails if any are left.
pour() {
	! has_entries "$1" || find "$1" -mindepth 1 -maxdepth 1 -exec mv -n -t "$2" {} + || return
	! has_entries "$1"
}
empty() {
	! is_mounted "$1" || fail "$1 is mounted"
	aside=$1.before-mfsctl
	{ mkdir -p "$aside" && echo "$1" >"$kept/emptied" && pour "$1" "$aside"; } || fail "$1 cannot be emptied into $aside"
}

single() {
	for file in /etc/drbd.d/*.res; do
		[ "$file" != "/etc/drbd.d/$1.res" ] || continue
		! file_matches "$file" -E "^[[:space:]]*resource[[:space:]]+\"?$1\"?[[:space:]]*(\{|\$)" ||
			{ chmod o-rwx "$file" && mv "$file" "$file.before-mfsctl"; }
	done
}

# own_program WORD...: prints the first word that is the path of a file outside the system's program
# directories. For `/bin/bash SCRIPT ARGUMENT` that is SCRIPT.
own_program() {
	for word; do
		case $word in /*) ;; *) continue ;; esac
		case $(readlink -f "$word") in /bin/* | /sbin/* | /usr/bin/* | /usr/sbin/*) continue ;; esac
		! path_is -f "$word" || { echo "$word" && return; }
	done
	return 1
}

# demoting: prints the scripts that keepalived runs when it enters the BACKUP or FAULT state.
as_backup='[[:space:]]*notify(_backup|_fault)?[[:space:]]+'
demoting() {
	find /etc/keepalived -name '*.conf' -exec sed -nE "s/^$as_backup([^#!]*).*/\\2/p" {} + | tr -d "\"'" | while read -r line; do
		# shellcheck disable=SC2086  # several words
		own_program $line
	done
}

# wrap: moves inline commands such as `notify_backup "/bin/systemctl stop ..."` into scripts, which
# `mute` can disable. This is not reverted, because reloading keepalived could demote the node.
wrap() {
	find /etc/keepalived -name '*.conf' | while read -r conf; do
		grep -nE "^$as_backup" "$conf" | while IFS=: read -r at line; do
			call=$(printf '%s\n' "$line" | sed -nE "s/^$as_backup(\"([^\"]*)\"|([^\"[:space:]]+)).*/\\3\\4/p")
			# keepalived 1.2 ignores commands without an absolute path. Wrapping would activate
			# them.
			case $call in /*) ;; '') continue ;; *) ! keepalived -v 2>&1 | grep -q ' v1\.2' || continue ;; esac
			# shellcheck disable=SC2086  # several words
			! own_program $call >/dev/null || continue
			script=${conf%.conf}-notify-$at.sh
			# `notify` takes no arguments in keepalived 1.
			case $line in *notify[[:space:]]*) run=$script ;; *) run="/bin/sh $script" ;; esac
			printf '#!/bin/sh\n%s "$@"\n' "$call" >"$script" && chmod 0755 "$script" &&
				edit "$conf" -E "${at}s,^($as_backup)(\"[^\"]*\"|[^\"[:space:]]+),\\1\"$run\"," || exit
		done || exit
	done || fail 'what keepalived calls cannot be written into scripts in /etc/keepalived'
}

# Replaces the notify scripts with empty ones until `unmute`. keepalived always starts as BACKUP,
# and the scripts for that state would stop a serving mfsmaster.
mute() {
	# If mfsmaster is running, disable notify_master too, which could restart it.
	! pidof mfsmaster >/dev/null || as_backup='[[:space:]]*notify(_backup|_fault|_master)?[[:space:]]+'
	wrap
	demoting | mute_scripts || fail 'what keepalived calls cannot be replaced for a moment'
}
# mute_scripts: empties the scripts whose paths are on standard input, until `unmute`.
mute_scripts() {
	while read -r path; do
		copy=$kept/muted$path
		path_is -e "$copy" || { mkdir -p "${copy%/*}" && cp "$path" "$copy.new" && sync && mv "$copy.new" "$copy" && sync; } || return
		{ prepare "$path" && echo '#!/bin/sh' >"$draft" && replace; } || return
	done
}
unmute() {
	path_is -d "$kept/muted" || return 0
	find "$kept/muted" -type f ! -name '*.new' | while read -r copy; do
		{ prepare "${copy#"$kept/muted"}" && cat "$copy" >"$draft" && replace; } || exit
	done || fail "the old failover scripts cannot be put back: copies are in $kept/muted"
	rm -rf "$kept/muted"
}

# serves VIP: waits until mfsmaster runs and this node has VIP. A notify script may need 30 s.
serves() {
	tries=0
	until pidof mfsmaster >/dev/null && [ -n "$(here "$1")" ]; do
		tries=$((tries + 1))
		[ $tries -lt 30 ] || fail "the old takeover is back, but nobody is served: mfsmaster must run here, and $1 must be here"
		sleep 1
	done
}

# Starts an mfsmaster that mfs-reformat.sh has stopped, in the way in which it ran. If that fails, the
# old manager can still try.
restart_master() {
	path_is -s "$kept/reformat/started-by" || return 0
	! pidof mfsmaster >/dev/null || return 0
	if file_matches "$kept/reformat/started-by" -x unit; then
		systemctl start moosefs-master
	else
		(leave_unit 0 && mfsmaster start) </dev/null >/dev/null 2>&1
	fi
}

undo() {
	resource=$1 mount_point=$2 data=$3 vip=${4:-}
	path_is -s "$kept/state" || return 0
	if read_manager && [ "$manager_phase" = ended ]; then note_manager barred; fi
	if path_is -x /usr/local/sbin/mfs-ha && path_is -e /etc/mfs-ha.conf; then
		# Pause automatic failover, so that ending keepalived does not move the service.
		/usr/local/sbin/mfs-ha hold 600 'the adoption is undone' || fail 'automatic failover cannot be paused'
		end_keepalived
		# Not `disable --now`: systemd of CentOS 7.3 stops only what was enabled.
		systemctl -q disable mfs-ha mfs-ha-agent 2>/dev/null
		systemctl stop mfs-ha mfs-ha-agent 2>/dev/null
	fi
	if path_is -s "$kept/address" && is_mounted "$mount_point"; then
		read -r device address label <"$kept/address"
		only_address "$device" "$address" "$label"
	fi
	while read -r path; do
		rm -f "$path.mfsctl-previous"
		! path_is -f "$path" || rm -f "$path"
	done <"$kept/absent"
	# Restore each path separately: copying the whole tree would give / the backup directory's mode.
	while read -r path; do
		if path_is -d "$kept/files$path"; then
			find "$path" -name '*.mfsctl-previous' -exec rm -f {} +
			grep -rl 'ritten by mfsctl' "$path" | while read -r file; do rm -f "$file"; done
			cp -a "$kept/files$path/." "$path/"
		else
			rm -f "$path.mfsctl-previous"
			cp -a "$kept/files$path" "$path"
		fi || fail "$path cannot be put back: a copy is in $kept/files"
	done <"$kept/present"
	# A switchover that was rolled back may have moved the metadata into their own directory.
	! path_is -f "$master_cfg" || [ "$data" = "$mount_point" ] || edit "$master_cfg" -E \
		"s|^([[:space:]]*DATA_PATH[[:space:]]*=[[:space:]]*)$mount_point/*([[:space:]]*(#.*)?)\$|\1$data\2|" ||
		fail "$master_cfg cannot be changed: set DATA_PATH = $data there"
	for file in /etc/drbd.d/*.res.before-mfsctl; do
		! path_is -e "$file" || mv "$file" "${file%.before-mfsctl}"
	done
	if path_is -s "$kept/emptied" && ! is_mounted "$mount_point"; then
		read -r path <"$kept/emptied"
		! path_is -d "$path.before-mfsctl" || { pour "$path.before-mfsctl" "$path" && rmdir "$path.before-mfsctl"; } ||
			fail "$path.before-mfsctl cannot be put back into $path"
	fi
	systemctl daemon-reload
	drbdadm adjust "$resource" >/dev/null 2>&1 || fail "drbdadm adjust $resource fails: run it there to see why"
	if is_mounted "$mount_point"; then
		rm -rf "$mount_point/.mfs-ha"
		restart_master
		read_manager || mute
	fi
	while read -r unit active enabled; do
		case $enabled in enabled) systemctl -q enable "$unit" ;; disabled) systemctl -q disable "$unit" ;; esac
		# Two units would bring the volume up at boot.
		[ "$unit=$enabled" != drbd=enabled ] ||
			systemctl -q disable "drbd@$resource.target" "drbd-lvchange@$resource.service" 2>/dev/null
		[ "$unit=$active" != keepalived=active ] || systemctl start keepalived || fail 'the old keepalived does not start'
	done <"$kept/units"
	# Any other manager starts only when the HA agent is gone from both masters.
	if read_manager; then return; fi

	# Wait four adverts, so that the serving master is elected before its peer's keepalived starts.
	if is_mounted "$mount_point"; then
		interval=$(sed -n 's/^[[:space:]]*advert_int[[:space:]]*\([0-9]*\).*/\1/p' /etc/keepalived/keepalived.conf /etc/keepalived/*.conf /etc/keepalived/*/*.conf 2>/dev/null | head -n 1)
		sleep $((${interval:-1} * 4 + 1))
	fi
	unmute
	[ -z "$vip" ] || serves "$vip"
	discard_backup
}

use_package_user() {
	setting='^([[:space:]]*WORKING_(USER|GROUP)[[:space:]]*=[[:space:]]*)[^[:space:]#]+'
	{ file_matches "$master_cfg" -E "$setting" && grep -oE "$setting" "$master_cfg" | grep -qvE '[=[:space:]]mfs$'; } || return 0
	edit "$master_cfg" -E "s/$setting/\\1mfs/" || fail "$master_cfg cannot be changed: set WORKING_USER = mfs there"
}

# Deletes the HA agent's state, and the backup of the restored files.
discard_backup() {
	rm -rf /run/mfs-ha /var/lib/mfsctl/pending
	# These two directories hold saved metadata.
	if path_is -d /var/lib/mfs-ha; then
		find /var/lib/mfs-ha -mindepth 1 -maxdepth 1 ! -name split-brain ! -name set-aside -exec rm -rf {} +
		rmdir /var/lib/mfs-ha 2>/dev/null
	fi
	# Flush the restored files before deleting the backup. Delete the state file first, so that a
	# partly deleted backup is never used.
	sync
	rm -f "$kept/state" && rm -rf "$kept"
}

put() {
	{ (umask 077 && mkdir -p "${1%/*}") && prepare "$1" && cat >"$draft" && replace "$2" root:mfs; } || fail "$1 cannot be written"
}

# Change only this one setting of the chunkserver, because others may need a restart.
retry_mark='# For the move by mfsctl:'
reload_chunkserver() { for pid in $(pidof mfschunkserver); do kill -HUP "$pid"; done; }
retry() {
	file_matches "$1" -xF "$retry_mark" || {
		edit "$1" -e 's/^[[:space:]]*MASTER_RECONNECTION_DELAY[[:space:]]*=/#was# &/' \
			-e "\$a\\$retry_mark\nMASTER_RECONNECTION_DELAY = 1"
	} || fail "$1 cannot be changed"
	reload_chunkserver
}
retry_undo() {
	file_matches "$1" -xF "$retry_mark" || return 0
	edit "$1" -e "/^$retry_mark\$/,+1d" -e 's/^#was# //' || fail "$1 cannot be put back"
	reload_chunkserver
}

# Prints the old promotion and demotion scripts that have a backup.
old_scripts() {
	for file in /etc/keepalived/* /etc/keepalived/*/*; do
		if path_is -f "$file" && path_is -e "$kept/files$file" && file_matches "$file" drbdadm; then echo "$file"; fi
	done
}
monitors() {
	for pid in $(pidof -x mfscgiserv); do
		belongs "$pid" moosefs-cgiserv || echo "$pid"
	done
}
# A failure of `left` would skip `clear`. So it succeeds if it cannot tell, and `clear` then reports
# the error.
left() {
	trap 'exit 0' USR1
	[ -n "$(old_scripts)$(monitors)" ] || path_is -e "$drop_in" || path_is -e "$master_cfg.adopted"
}
clear() {
	old_scripts | while read -r file; do rm -f "$file"; done
	monitors | while read -r pid; do kill "$pid"; done
	# Install the configuration with the new DATA_PATH before removing the move script, so that the
	# old master finds the metadata at its next start.
	! path_is -e "$master_cfg.adopted" || mv -f "$master_cfg.adopted" "$master_cfg" || exit
	! path_is -e "$drop_in" || { rm -f "$drop_in" "$kept/move" && systemctl daemon-reload; }
}

# Replaces `mfsmount` with `true $(systemctl start PATH)`. `true` ignores the old arguments and
# keeps a surrounding `if` valid, and later commands still wait for the mount.
boot() {
	for file in /etc/rc.local /etc/rc.d/rc.local; do
		file_matches "$file" mfsmount || continue
		# A password there may still be in use.
		chmod o-rwx "$file" || exit
		for path; do
			mounts="mfsmount\\([^#;&|]*[[:space:]]\\([\"']*\\)$path/*\\2\\([[:space:];&|)\"']\\|\$\\)\\)"
			case $path in *' '*) quoted="'$path'" ;; *) quoted=$path ;; esac
			# Join continuation lines first.
			edit "$file" -e ':next' -e '/^[^#]*mfsmount[^#]*\\$/{N;s/\\\n//;b next' -e '}' \
				-e "/^[^#]*mfsmount/s,[^[:space:];&|(\"']*$mounts,true \$(systemctl start $quoted)\\1,g" || exit
		done
	done
}

finish() { note 'done'; }

word=${1:-}
[ $# -eq 0 ] || shift
case $word in
keep | bar | release | empty | single | put | undo | use_package_user | restart_manager | hand_back | retry | retry_undo | left | clear | boot | finish) "$word" "$@" ;;
*) fail "unknown word: $word" ;;
esac
