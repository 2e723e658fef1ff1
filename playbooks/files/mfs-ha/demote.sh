# ---- demotion ------------------------------------------------------------------------------------------------------

# The address goes after the master: what is in flight to the chunkservers still needs it.
demote() {
	centis
	BEGAN=$CENTIS
	forget_old_timeline
	log 'demote: begin'
	stop_master || return 1
	note_stored
	vip_down || log "demote: $VIP could not be removed: $OUT"
	write_out
	unmount_volume || return 1
	become_secondary || return 1
	log 'demote: done'
	BEGAN=''
}

stop_master() {
	if [ -e "$RUN/hung" ]; then
		kill_hung
		! outlives_kill || return 1
	fi
	make_room
	if master_runs; then
		note_stopping
		if mounted && ! readable; then
			log "demote: nothing can be written to $MOUNT_POINT any more: killing mfsmaster"
			bounded 5 systemctl kill -s KILL "$MASTER_UNIT"
		fi
		if needs_no_store; then
			(end_before_store) 9>&- 8>&- 3>&- &
			# mfsmaster runs at -19: beside it on one processor nothing else would get a turn until all is stored.
			renice -n -20 -p $! >/dev/null 2>&1
		fi
		if ! bounded 0 systemctl stop "$MASTER_UNIT"; then
			log "demote: mfsmaster did not stop ($OUT): killing it"
			bounded 5 systemctl kill -s KILL "$MASTER_UNIT"
			! outlives_kill || return 1
			bounded 10 systemctl stop "$MASTER_UNIT"
		fi
		rm -f "$RUN/stopping"
	fi
	end_stray
	log 'demote: mfsmaster stopped'
}

# needs_no_store: whether a planned move ends mfsmaster without the store of its metadata. The last store and the changes since are enough for
# the next start, as after a power cut: where each change was flushed before its answer, all are there, and mfsmaster can read them. Looked at
# while it still serves. Replaying costs a second for each million of changes, and the look at them that comes before it.
needs_no_store() {
	get "$RUN/switchover" || return 1
	case $GOT in *' store') return 1 ;; esac
	half=$DATA_PATH/metadata.mfs.back.tmp
	if [ -e "$RUN/was-full" ] || [ -e "$half" ] || down; then return 1; fi
	metadata_size
	[ "$METADATA_MIB" -ge 64 ] && cfg_value "$MASTER_CFG" CHANGELOG_SAVE_MODE && [ "$VALUE" = 2 ] && master_pid || return 1
	release_of "$PROC/$PID/exe" && release_number "$RELEASE" && [ "$NUMBER" -ge 3000104 ] || return 1
	# The peer waits a minute for this node, and a look at a million changes may take five seconds.
	best_metadata
	master_version && [ $((VERSION_NOW - BEST_VERSION)) -le 3000000 ] && whole_on_disk || return 1
	# Without a store since its start: 64 MiB a second.
	to_store=$STORE_TOOK
	[ "$to_store" -gt 0 ] || to_store=$((METADATA_MIB * 1000 / 64))
	[ "$to_store" -gt $((LOGS_TOOK * 1000 + (EXPECTED - BEST_VERSION) / 1000 + 500)) ] || return 1
	said=$("$PROC/$PID/exe" -v 2>&1 </dev/null)
	for number in $LOGS; do
		corrected "$said" "$DATA_PATH/changelog.$number.mfs" "$RUN/corrected"
		[ $? -eq 1 ] || { rm -f "$RUN/corrected" && return 1; }
	done
}
# end_before_store: mfsmaster has answered everybody, and written its charts, when it begins to store. The store names the version that it has: if
# the last change on the volume leads to that, mfsmaster has nothing else.
end_before_store() {
	while [ ! -s "$half" ]; do
		[ -e "$PROC/$PID" ] || return 0
		sleep 0.05
	done
	reached=0
	for byte in $(od -An -v -tu1 -j 8 -N 8 "$half"); do reached=$((reached * 256 + byte)); done
	follow_to "$reached" || { log "metadata: the changes on the volume do not lead to version $reached: all metadata are stored" && return 0; }
	# A store that is complete has another name.
	kill -9 "$PID" 2>/dev/null && [ -e "$half" ] || return 0
	log "metadata: mfsmaster ended without a store: $BEST and the changes up to version $reached are on the volume"
}
# follow_to VERSION: whether the changes after EXPECTED are on the volume, up to that version.
follow_to() {
	follow_end=$1
	find_logs
	# shellcheck disable=SC2086  # numbers
	set -- $logs
	tail -n $((follow_end - EXPECTED + 1)) "$DATA_PATH/changelog.${1:-0}.mfs" | nul_marked | awk -v want="$((EXPECTED - 1))" -v end="$follow_end" "$MFS_WHOLE"'
		!whole() || $1 + 0 != want { exit }
		{ want++ }
		END { exit want != end + 0 }'
}

# Its end is no fault of it while this holds.
note_stopping() {
	seconds
	put "$RUN/stopping" "$((NOW + STOP_WAIT + 30)) stop"
	[ "$RENEW_HOLD" = no ] || renew_hold $((STOP_WAIT + 330))
}
# still_ends: whether the mfsmaster that was asked to end works, as it does while it stores its metadata.
still_ends() { works "$STOP_WAIT" && note_stopping; }
# A process that waits for a disk that never answers cannot be ended, nor its file system unmounted.
outlives_kill() {
	master_pid || return 1
	seconds
	outlives_until=$((NOW + 10))
	while [ "$NOW" -lt "$outlives_until" ]; do
		case $(life_signs "$PID") in *' D '*) ;; *) return 1 ;; esac
		sleep 0.3
		seconds
	done
	WHY='mfsmaster waits for its disk, which does not answer, and cannot be ended'
	log "demote: $WHY"
}
# A mfsmaster that somebody started by hand, outside its unit, holds the lock and the ports. It stores its metadata and ends. It closes
# its port first: where it hangs it is killed, as the unit's is, or the next start would work on the metadata beside it.
end_stray() {
	if ! listening || master_runs; then return 0; fi
	log 'mfsmaster was started by hand: stopping it'
	if ! bounded 0 "$MASTER_BIN" -c "$MASTER_CFG" -t 86400 stop; then
		log "mfsmaster did not stop ($OUT): killing it"
		bounded 10 "$MASTER_BIN" -c "$MASTER_CFG" -t 10 kill || log "mfsmaster kill: $OUT"
	fi
	end_others
}
# end_others: kills a mfsmaster that has the port, and other metadata than the volume's, such as an old copy: by the lock of ours it is not
# found. At the virtual address chunkservers, metaloggers and clients would follow it.
end_others() {
	listening || return 0
	# Where systemd does not answer, it may be the unit's own.
	case $(unit_state) in inactive | failed) ;; *) return 0 ;; esac
	# The tenth word is the number of the socket.
	others=$(awk -v port=":$PORT_HEX" '$4 == "0A" && index($2, port) && $10 { print $10 }' "$PROC/net/tcp" | while read -r socket; do
		find "$PROC"/[0-9]*/fd -lname "socket:?$socket?" 2>/dev/null
	done | while IFS= read -r link; do
		pid=${link#"$PROC/"}
		pid=${pid%%/*}
		! get "$PROC/$pid/comm" || [ "$GOT" != "${MASTER_BIN##*/}" ] || echo "$pid"
	done | sort -u)
	[ -n "$others" ] || return 0
	printf '%s\n' "$others" | kill_each "which has mfsmaster's port and other metadata"
	seconds
	others_until=$((NOW + 10))
	while listening; do
		if [ "$NOW" -ge "$others_until" ]; then
			WHY="port $MASTER_PORT is still in use by a mfsmaster with other metadata"
			return 1
		fi
		sleep 0.1
		seconds
	done
}

# write_out: what mfsmaster has just stored, but did not flush. Gigabytes on a slow disk or line take longer than an unmount may, so they go
# first, as long as some get through. Only the process in the background touches the volume: on a disk that hangs even a look at a name may never end.
write_out() {
	mounted || return 0
	: >"$RUN/writing"
	(
		# What it was storing when its time was over nobody can read: gigabytes that need not be written.
		half=$DATA_PATH/metadata.mfs.back.tmp
		read_header "$half" || rm -f "$half"
		flush "$half"
		flush "$DATA_PATH/metadata.mfs"
		rm -f "$RUN/writing"
	) </dev/null >/dev/null 2>&1 9>&- 8>&- 3>&- &
	out_now='' out_last='' out_since='' out_nap=0.02
	while [ -e "$RUN/writing" ]; do
		# Sectors that were written, and requests under way: some kernels count the first when they begin, others when they are done.
		while read -r out_major out_minor _ _ _ _ _ _ _ out_sectors _ out_flying _; do
			[ "$out_major:$out_minor" != "147:$MINOR" ] || out_now="$out_sectors $out_flying"
		done <"$PROC/diskstats"
		seconds
		if [ "$out_now" != "$out_last" ] || [ -z "$out_since" ]; then
			out_last=$out_now out_since=$NOW
		# A disk that empties its cache hangs for some seconds, too.
		elif [ $((NOW - out_since)) -ge 5 ]; then
			log "demote: the stored metadata do not get to the disk"
			return 0
		fi
		sleep "$out_nap"
		out_nap=0.1
	done
}

unmount_volume() {
	seconds
	unmount_until=$((NOW + 20))
	while mounted; do
		bounded 10 umount "$MOUNT_POINT" && continue
		seconds
		if [ "$NOW" -ge "$unmount_until" ]; then
			WHY="umount $MOUNT_POINT: $OUT"
			log "demote: $WHY"
			return 1
		fi
		kill_holders "$MOUNT_POINT"
		sleep 0.3
	done
	log "demote: $MOUNT_POINT unmounted"
	unmount_elsewhere
}
# Somebody may have mounted or bound the volume at another place, too: each of these mounts holds the device.
unmount_elsewhere() {
	read_all "$PROC/mounts"
	printf '%s\n' "$TEXT" | while read -r source target _; do
		[ "$source" = "$DEVICE" ] || continue
		target=$(printf %b "$target")
		log "demote: $DEVICE is mounted at $target, too: unmounting it"
		bounded 5 umount "$target" && continue
		kill_holders "$target"
		bounded 5 umount "$target" || log "demote: umount $target: $OUT"
	done
}
# kill_holders PATH: names and kills what keeps it busy.
kill_holders() {
	# Everything is below "" and "/".
	case ${1:-} in /?*) ;; *) return 0 ;; esac
	find "$PROC"/[0-9]*/fd "$PROC"/[0-9]*/cwd "$PROC"/[0-9]*/root \
		\( -lname "$1" -o -lname "$1/*" \) 2>/dev/null |
		while IFS= read -r link; do
			pid=${link#"$PROC/"}
			echo "${pid%%/*}"
		done | sort -u | kill_each
}
# kill_each [WHY]: kills the processes whose numbers it reads.
kill_each() {
	while read -r pid; do
		if [ "$pid" -eq 1 ] || [ "$pid" -eq $$ ]; then continue; fi
		name=$(tr '\0' ' ' <"$PROC/$pid/cmdline" 2>/dev/null | cut -c 1-80)
		log "demote: killing process $pid ($name), ${1:-which uses the volume}"
		kill -9 "$pid" 2>/dev/null
	done
}
# A container that binds the host's files privately has a mount of its own, which holds the device when ours is gone.
kill_private_mounts() {
	own_mounts=$(readlink "$PROC/self/ns/mnt")
	grep -ls " 147:$MINOR " "$PROC"/[0-9]*/mountinfo | while IFS= read -r info; do
		pid=${info#"$PROC/"}
		pid=${pid%%/*}
		its_mounts=$(readlink "$PROC/$pid/ns/mnt")
		# With ours it is no private one, and nearly everything runs there.
		case $its_mounts in '' | "$own_mounts") ;; *) echo "$pid" ;; esac
	done | kill_each
}

become_secondary() {
	seconds
	secondary_until=$((NOW + 15))
	while primary; do
		bounded 10 drbdadm secondary "$RESOURCE" && continue
		seconds
		if [ "$NOW" -ge "$secondary_until" ]; then
			WHY="drbdadm secondary: $OUT"
			log "demote: $WHY"
			return 1
		fi
		kill_private_mounts
		sleep 0.3
	done
	log 'demote: secondary'
}

# The last resort: a node that cannot step down must not stand in the peer's way.
self_fence() {
	# A log that waits for a disk must not hold it up.
	(log "SELF-FENCE: $1") 9>&- &
	(
		date "+%Y-%m-%dT%H:%M:%S $1" >>"$VAR/self-fence.log"
		flush "$VAR/self-fence.log"
		alert_on_disk "fenced itself and reboots: $1"
	) 9>&- &
	sleep 0.5
	if [ "$SELF_FENCE" != yes ]; then
		log 'SELF-FENCE: switched off by the settings'
		return 1
	fi
	echo 1 >"$PROC/sys/kernel/sysrq"
	echo b >"$PROC/sysrq-trigger"
	sleep 5
	reboot -f -f
}

