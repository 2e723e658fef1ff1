# Replaces ext4 on the metadata volume with XFS during an adoption, before the HA agent's first start.
# Every command can be interrupted and run again. Requires single-master.sh.
#
# usage: mfs-reformat.sh COMMAND RESOURCE DEVICE MOUNT_POINT MKFS...
#   check     fails if the volume cannot be reformatted now
#   hold      keeps this master from mounting the volume, also after a reboot
#   run       stops mfsmaster, reformats the volume, and starts the HA agent
#   abandon   gives up, which is possible until the phase `saved`
#   MKFS: the command that creates the new file system
command=$1 resource=$2 device=$3 mount_point=$4
shift 4
record=/var/lib/mfsctl/adopted/reformat
copy=$record/files
staging=$mount_point/.mfsctl-conversion

# retry SECONDS COMMAND...: repeats the command until it succeeds.
retry() {
	deadline=$(($(date +%s) + $1))
	shift
	until "$@"; do
		[ "$(date +%s)" -lt $deadline ] || return 1
		sleep 0.2
	done
}

is_primary() { drbdadm role "$resource" 2>/dev/null | grep -q '^Primary'; }
# has_disks LOCAL/PEER: succeeds if the states of both disks match this regular expression.
has_disks() { drbdadm dstate "$resource" 2>/dev/null | grep -qxE "$1"; }
is_connected() { has_disks 'UpToDate/(UpToDate|Inconsistent)'; }
file_system() { blkid -p -o value -s TYPE "$device"; }
has_old_file_system() { file_system | grep -qx 'ext[234]'; }

bring_up() {
	modprobe -q drbd
	drbdadm adjust "$resource" >/dev/null 2>&1 || fail "drbdadm adjust $resource fails: run it there to see why"
}

unmount() {
	! is_mounted "$mount_point" || retry 5 umount "$mount_point" || fail "$mount_point cannot be unmounted"
}

mount_volume() { mount -t "$1" -o "$2" "$device" "$mount_point"; }

# has_same_files FIRST SECOND: compares what the disks hold, and not the page cache.
has_same_files() { sync && echo 1 >/proc/sys/vm/drop_caches && diff -r -q --no-dereference "$1" "$2" >&2; }

# Fails unless the files fit on the system disk, and on the new file system with its larger journal.
check_space() {
	used=$(du -s -x -m "$mount_point") || fail "$mount_point cannot be read"
	used=${used%%[!0-9]*}
	free=$(df -P -m /var/lib | awk 'NR == 2 { print $4 }')
	size=$(($(blockdev --getsize64 "$device") / 1048576))

	[ "$free" -ge $((used + 200)) ] || fail "a copy of $mount_point needs $((used + 200)) MiB in /var/lib, which has $free MiB free"
	[ $((used + 100)) -le $((size * 9 / 10)) ] || fail "$mount_point is too full for XFS: delete old files there, or enlarge it"
}

check() {
	check_space
	grep -qw xfs /proc/filesystems || modprobe xfs || fail 'the kernel cannot load XFS'

	users=$(find /proc/[0-9]*/cwd /proc/[0-9]*/fd '(' -lname "$mount_point" -o -lname "$mount_point/*" ')' 2>/dev/null |
		cut -d / -f 3 | sort -u | while read -r pid; do grep -svx mfsmaster "/proc/$pid/comm"; done)
	[ -z "$users" ] || fail "$mount_point is also used by $(echo "$users" | sort -u | xargs): end those processes"

	# mkfs.xfs refuses a small device, but cannot examine one that is mounted.
	[ "$size" -ge 300 ] || fail "$device has $size MiB, and XFS needs 300 MiB: enlarge it"
}

disable_failover() {
	for unit in keepalived mfs-ha mfs-ha-agent; do
		! systemctl -q is-enabled $unit || systemctl -q disable $unit || fail "$unit cannot be disabled"
		! systemctl -q is-active $unit || systemctl stop $unit || fail "$unit does not stop"
	done
}

hold() {
	disable_failover
	is_primary || bring_up
}

has_stopped() { [ -z "$(master_pids)" ]; }

# Stops mfsmaster, which saves its metadata, and records how an undo starts it again.
stop_master() {
	pid=$(master_pid) || return 0
	data=$(readlink "/proc/$pid/cwd") || fail 'the directory of mfsmaster cannot be read'
	if systemctl -q is-active moosefs-master; then remember started-by unit; else remember started-by hand; fi

	kill "$pid"
	until has_stopped; do sleep 0.1; done
	systemctl stop moosefs-master
	is_current "$data" || fail 'mfsmaster has not saved its metadata completely'
}

# Copies the volume's files to the system disk. Both replicas are in sync, and nothing writes.
save_files() {
	bring_up
	retry 120 has_disks UpToDate/UpToDate || fail 'the masters are not in sync'
	remember phase begun
	rm -rf "$copy" || fail "$copy cannot be removed"
	! is_mounted "$mount_point" || check

	stop_master
	unmount
	mount_volume "$(file_system)" ro || fail "$device cannot be mounted"
	check_space
	cp -a "$mount_point" "$copy" || fail "$mount_point cannot be copied to $copy"
	has_same_files "$mount_point" "$copy" || fail "the copy in $copy differs from $mount_point"
	unmount
	remember phase saved
}

# The standby is disconnected first, so that it keeps the old file system until the new one is
# complete.
erase_volume() {
	drbdadm disconnect "$resource" && wipefs -q -a "$device" && sync && return

	! has_old_file_system || remember phase begun
	bring_up
	fail "$device cannot be erased"
}

# fill_volume MKFS...: creates XFS, and copies the files into a directory where no mfsmaster finds
# them.
fill_volume() {
	unmount
	if [ "$(file_system)" = xfs ] && mount_volume xfs ro 2>/dev/null; then
		others=$(find "$mount_point" -mindepth 1 -maxdepth 1 ! -path "$staging") || fail "$mount_point cannot be listed"
		[ -z "$others" ] || fail "$mount_point has files that may be newer than those in $copy"
		unmount
	fi

	{ "$@" && mount_volume xfs noatime,nodev,nosuid,noexec; } || fail "XFS cannot be created on $device"
	cp -a "$copy" "$staging" || fail "$copy cannot be copied to $mount_point"
	has_same_files "$copy" "$staging" || fail "the files in $staging differ from $copy"
	remember phase filled
}

publish_files() {
	is_mounted "$mount_point" || mount_volume xfs noatime,nodev,nosuid,noexec || fail "$device cannot be mounted"
	if path_is -d "$staging"; then
		rmdir "$staging/lost+found" 2>/dev/null
		{ find "$staging" -mindepth 1 -maxdepth 1 -exec mv -n -t "$mount_point" {} + && rmdir "$staging"; } ||
			fail "the files in $staging cannot be moved to $mount_point"
	fi

	{ chown --reference="$copy" "$mount_point" && chmod --reference="$copy" "$mount_point" && sync; } || exit
	remember phase 'done'
}

# Clients are waiting, so this does not leave the start to the next command.
start_service() {
	bring_up
	retry 30 is_connected
	systemctl daemon-reload
	systemctl start mfs-ha-agent mfs-ha || fail 'the HA agent does not start'
	retry 60 /usr/local/sbin/mfs-ha check >/dev/null
	systemctl start keepalived || fail 'keepalived does not start'
}

run() {
	[ "$(recall phase)" != 'done' ] || return 0
	hold
	if ! is_primary; then
		{ retry 120 has_disks 'UpToDate/(UpToDate|Inconsistent|Outdated)' && drbdadm primary "$resource"; } ||
			fail 'this master cannot become Primary: it needs a connection to the other one'
	fi

	# As long as the old file system exists, it counts, and not an earlier copy of it.
	if has_old_file_system; then save_files && erase_volume; fi

	[ "$(recall phase)" != saved ] || fill_volume "$@"
	[ "$(recall phase)" = filled ] || fail "$device has no ext4, and there is no copy of its files"
	publish_files
	start_service
}

abandon() {
	case $(recall phase) in
	'') return ;;
	begun) ;;
	*) fail 'the volume is being reformatted, so the old failover setup cannot be restored' ;;
	esac

	if is_primary && has_stopped; then
		is_mounted "$mount_point" && mount -o remount,rw "$mount_point" || mount "$device" "$mount_point" ||
			fail "$device cannot be mounted"
	fi
	rm -rf "$copy" "$record/phase" && sync
}

take_lock
case $command in
check | hold | run | abandon) "$command" "$@" ;;
*) fail "unknown command: $command" ;;
esac
