# Functions for moving the service between a single mfsmaster and a master pair. Requires examine.sh,
# replace.sh and master-pids.sh.
set -u
PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
export PATH LC_ALL
record=/var/lib/mfsctl/conversion
address_unit=moosefs-address.service
# shellcheck disable=SC2034 # the old master does not need it
ha_units='keepalived.service mfs-ha.service mfs-ha-agent.service mfs-warm.service'

fail() {
	echo "$*" >&2
	exit 1
}

# Waits until an earlier call has ended. A call continues when its connection is lost, so that it
# never leaves a daemon half stopped.
take_lock() {
	trap '' PIPE
	{ exec 9>/run/lock/mfsctl-conversion.lock && flock 9; } || fail 'the lock in /run/lock cannot be taken'
}

# remember NAME VALUE: stores one value durably.
remember() {
	{ mkdir -p "$record" && prepare "$record/$1" && printf '%s\n' "$2" >"$draft" && replace 0644 root:root; } ||
		fail "$record/$1 cannot be written"
}

# recall NAME: prints a stored value, or nothing.
recall() {
	! path_is -e "$record/$1" || cat "$record/$1" || cannot_examine "$record/$1 cannot be read"
}

# edit FILE ARGUMENT...: edits a file atomically with sed.
edit() { prepare "$1" && shift && sed "$@" "$into" >"$draft" && replace; }

# Prints the pid of mfsmaster itself, whose helpers have the same name. Fails if none runs.
master_pid() {
	for candidate in $(master_pids); do
		parent=$(sed -n 's/^PPid:\s*//p' "/proc/$candidate/status" 2>/dev/null)
		grep -qsx mfsmaster "/proc/$parent/comm" || { echo "$candidate" && return; }
	done
	return 1
}

# is_complete FILE: succeeds if mfsmaster has written the metadata file to its end.
is_complete() { path_is -f "$1" && [ "$(tail -c 16 "$1")" = '[MFS EOF MARKER]' ]; }

# saved_version FILE: prints the id of the first change that a metadata file lacks.
saved_version() { echo $((0x$(od -An -v -tx1 -j 8 -N 8 "$1" | tr -d ' \n'))); }

# newest_changelog DIRECTORY: prints the path of the newest changelog that is not empty, if any.
newest_changelog() {
	for number in $(seq 0 99); do
		! path_is -s "$1/changelog.$number.mfs" || { echo "$1/changelog.$number.mfs" && return; }
	done
}

# is_current DIRECTORY [LOG_DIRECTORY]: succeeds if metadata.mfs is complete, and has every logged
# change.
is_current() {
	is_complete "$1/metadata.mfs" || return
	log=$(newest_changelog "${2:-$1}")
	[ -n "$log" ] || return 0
	last_line=$(tail -n 1 "$log") || return
	[ "$(saved_version "$1/metadata.mfs")" -gt "${last_line%%:*}" ]
}

# recover_metadata METHOD DIRECTORY CONFIG: applies the changelogs after a crash, without which
# mfsmaster does not start. METHOD is `restore`, or `start` if that command does not work.
recover_metadata() {
	! path_is -f "$2/metadata.mfs" || return 0

	# mfsmaster may ignore a whole changelog whose last line is incomplete.
	log=$(newest_changelog "$2")
	if [ -n "$log" ] && [ "$(tail -c 1 "$log" | wc -l)" = 0 ]; then
		{ tail -n 1 "$log" >>"$2/incomplete-changes" && truncate -s "-$(tail -n 1 "$log" | wc -c)" "$log"; } ||
			fail "the incomplete last line of $log cannot be removed"
	fi

	settings=$(mktemp /run/mfsctl-recovery.XXXXXX) || exit
	! path_is -f "$3" || awk 1 "$3" >"$settings" || fail "$3 cannot be copied"
	if [ "$1" = restore ]; then
		output=$(mfsmaster -c "$settings" restore 2>&1 </dev/null)
	else
		# The invalid port ends mfsmaster before it serves, and it then saves what it has loaded.
		sed -i '/^[[:space:]]*MATOML_LISTEN_PORT/d' "$settings" && echo 'MATOML_LISTEN_PORT = none' >>"$settings" &&
			output=$(mfsmaster -c "$settings" -f -a start 2>&1 </dev/null)
	fi
	rm -f "$settings"

	is_current "$2" && return
	! path_is -f "$2/metadata.mfs" || mv "$2/metadata.mfs" "$2/incomplete-metadata"
	fail "mfsmaster cannot apply all changelogs in $2: $output"
}

# require_space DIRECTORY FILE ADVICE: fails unless DIRECTORY has room for the metadata FILE, for
# the previous save, and for the next one.
require_space() {
	needed=$(($(stat -c %s "$2") * 3 / 1048576 + 1))
	free=$(df -P -k "$1" | awk 'NR == 2 { print int($4 / 1024) }')
	[ "$free" -ge "$needed" ] || fail "$1 has $free MiB free, and the metadata needs $needed MiB: $3"
}

# move_master_files FROM TO: moves the files of mfsmaster into a new directory, and leaves those of a
# metalogger or a chunkserver in place.
move_master_files() {
	for file in "$1"/metadata.mfs* "$1"/metadata.crc "$1"/changelog.*.mfs "$1"/sessions.mfs; do
		{ [ "$file" != "$1/metadata.mfs.empty" ] && path_is -e "$file"; } || continue
		{ mkdir -p "$2" && mv "$file" "$2/"; } || fail "$file cannot be moved to $2"
	done
}

# assignments ADDRESS: prints `INTERFACE ADDRESS/PREFIX` for each assignment of the address.
assignments() { ip -o -4 addr show | awk -v address="$1/" 'index($4, address) == 1 { print $2, $4 }'; }

# keep_address VIP/PREFIX OWN_ADDRESS [INTERFACE]: assigns the virtual IP now and at every boot. The
# default interface is that of OWN_ADDRESS.
keep_address() {
	interface=${3:-$(assignments "$2" | awk '{ print $1; exit }')}
	[ -n "$interface" ] || fail "no interface has the address $2"

	unit_file=/etc/systemd/system/$address_unit
	prepare "$unit_file" || exit
	cat >"$draft" <<END || fail "$unit_file cannot be written"
[Unit]
Description=Address at which clients reach the MooseFS master
Wants=network-online.target
After=network-online.target
Before=moosefs-master.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=$(command -v ip) addr replace $1 dev $interface

[Install]
WantedBy=multi-user.target
END
	{ replace 0644 root:root && systemctl -q enable "$address_unit"; } || fail "$address_unit cannot be enabled"

	[ -z "$(assignments "${1%/*}")" ] || return 0
	ip addr add "$1" dev "$interface" || fail "$1 cannot be added to $interface"
	arping -q -c 1 -U -I "$interface" "${1%/*}" 2>/dev/null || :
}

# drop_address VIP: removes the virtual IP, and keeps the other addresses of its network.
drop_address() {
	assignments "$1" | while read -r interface address; do
		echo 1 >"/proc/sys/net/ipv4/conf/$interface/promote_secondaries" && ip addr del "$address" dev "$interface"
	done
	[ -z "$(assignments "$1")" ] || fail "$1 cannot be removed"
}

# open_volume RESOURCE DEVICE MOUNT_POINT: mounts the metadata volume while the HA agent is stopped.
open_volume() {
	mountpoint -q "$3" || { drbdadm primary "$1" && mount -t xfs -o noatime,nodev,nosuid,noexec "$2" "$3"; }
}

# wait_until_listening PORT: waits for as long as mfsmaster loads its metadata.
wait_until_listening() {
	absent=0
	until grep -qE "^ *[0-9]+: [0-9A-F]+:$(printf %04X "$1") [0-9A-F]+:0000 0A " /proc/net/tcp; do
		master_pid >/dev/null || absent=$((absent + 1))
		[ $absent -lt 25 ] || fail "mfsmaster does not start: $(journalctl -q -u moosefs-master -n 5 -o cat)"
		sleep 0.2
	done
}
