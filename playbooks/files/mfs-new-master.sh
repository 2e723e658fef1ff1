# A new master's part of a conversion. Every command can be interrupted and run again. Requires
# single-master.sh.
#
# The metadata waits in a staging directory on the volume, where no mfsmaster finds it, until the
# old master has stopped.
#
# usage: mfs-new-master.sh RESOURCE DEVICE MOUNT_POINT DATA_PATH COMMAND ARGUMENT...
#   begin               records that this master will serve first
#   stage FILE VERSION  begins the staged metadata with a metadata file of this version
#   append SHA256       appends the uploaded changes, and prints the id of the next change
#   install VERSION     moves the staged metadata to DATA_PATH if it has reached this version
#   complete            completes an interrupted `install`
#   served              records that the pair has served
#   withdraw VIP        stops and disables this master, and removes the installed metadata;
#                       if the pair has served, it prints `served` and keeps it running instead
resource=$1 device=$2 mount_point=$3 data=$4
shift 4
staging=$mount_point/.mfsctl-conversion

begin() { [ -n "$(recall phase)" ] || remember phase new-prepared; }

require_prepared() {
	[ "$(recall phase)" = new-prepared ] || fail 'the metadata is installed already'
	mountpoint -q "$mount_point" || fail "$mount_point is not mounted"
	! has_entries "$data" || fail "$data has the files of an earlier master: move them away"
}

stage() {
	require_prepared
	rm -rf "$staging"
	require_space "$mount_point" "$1" 'raise the size of the volume in the inventory'

	{ install -d -o mfs -g mfs -m 0750 "$staging" &&
		install -o mfs -g mfs -m 0640 "$1" "$staging/metadata.mfs.back" &&
		install -o mfs -g mfs -m 0640 /dev/null "$staging/changelog.0.mfs" &&
		flush "$staging/metadata.mfs.back" && cmp "$1" "$staging/metadata.mfs.back"; } || fail "$1 cannot be copied to $staging"
	remember next "$2"
}

append() {
	require_prepared
	delta=$record/changes
	echo "$1  $delta" | sha256sum -c --status || fail 'the changes were damaged on their way'

	next=$(awk -F: -v id="$(recall next)" '$1 + 0 != id++ { exit 1 } END { printf "%.0f\n", id }' "$delta") ||
		fail "the changelogs of the old master lack change $((next - 1))"
	{ cat "$delta" >>"$staging/changelog.0.mfs" && flush "$staging/changelog.0.mfs"; } || fail "$staging cannot be written"

	remember next "$next"
	echo "next=$next"
}

install_metadata() {
	require_prepared
	[ "$(recall next)" = "$1" ] || fail "the old master has saved version $1, but its changelogs reach $(recall next)"

	remember phase new-installed
	move_into_place
}

move_into_place() {
	{ mkdir -p "${data%/*}" && mv -T "$staging" "$data"; } || fail "$staging cannot be moved to $data"

	# XFS writes its log in order, so this makes the rename durable too.
	{ touch "$data/changelog.0.mfs" && flush "$data/changelog.0.mfs"; } || exit
}

# A power cut can keep the phase `new-installed`, but lose the rename that follows it.
complete_install() {
	# The HA agent is enabled only after a complete installation, and then owns the volume.
	if systemctl -q is-enabled mfs-ha.service 2>/dev/null || systemctl -q is-active mfs-ha.service; then return; fi

	mount_volume || fail "$mount_point cannot be mounted"
	has_entries "$data" || move_into_place
}

mount_volume() { drbdadm adjust "$resource" && open_volume "$resource" "$device" "$mount_point"; }

# Succeeds if mfsmaster has changed the installed metadata. It logs each change before it
# acknowledges it. Released chunk locks do not count, because the HA agent adds those before a start.
has_served() {
	for log in "$data"/changelog.*.mfs; do
		path_is -f "$log" || continue
		own=$(awk -F: -v next_id="$(recall next)" '$1 + 0 >= next_id + 0 && !/^[^|]*\|(UNLOCK|ROLLBACK)\(/ { print; exit }' "$log") ||
			cannot_examine "$log cannot be read"
		[ -z "$own" ] || return 0
	done
	return 1
}

# shellcheck disable=SC2086 # a list of units
withdraw() {
	phase=$(recall phase)
	if [ "$phase" = new-served ] || { [ "$phase" = new-installed ] && has_served; }; then
		echo served
		return
	fi

	for unit in $ha_units; do
		! systemctl -q is-enabled $unit 2>/dev/null || systemctl -q disable $unit || fail "$unit cannot be disabled"
		systemctl stop $unit 2>/dev/null
		! systemctl -q is-active $unit || fail "$unit does not stop"
	done

	# On the old master's machine, mfsmaster and the virtual IP belong to the old master.
	case $phase in old-*) return ;; esac
	systemctl stop moosefs-master
	! master_pid >/dev/null || fail 'mfsmaster does not stop'
	drop_address "$1"
	[ "$phase" = new-installed ] || return 0

	mount_volume || fail "$mount_point cannot be mounted, so it is not known whether the pair has served"
	if has_served; then
		systemctl -q enable --now keepalived.service mfs-ha.service mfs-ha-agent.service
		echo served
		return
	fi

	# Renaming is atomic, so no later start can find a part of the metadata.
	! has_entries "$data" || { rm -rf "$staging" && mv -T "$data" "$staging"; } || fail "$data cannot be renamed"
	rm -rf "$mount_point/.mfs-ha" /run/mfs-ha
	sync
	remember phase new-prepared
}

word=${1:-}
[ $# -eq 0 ] || shift
take_lock
case $word in
begin | stage | append | withdraw) "$word" "$@" ;;
install) install_metadata "$@" ;;
complete) complete_install ;;
served) remember phase new-served ;;
*) fail "unknown command: $word" ;;
esac
