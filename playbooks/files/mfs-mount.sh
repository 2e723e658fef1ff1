# Mounts or remounts a mount point from /etc/fstab, and waits until it responds. Requires
# mfs-mounted.sh and mfs-reconnects.sh. systemd must have read the current /etc/fstab.
#
# usage: mfs-mount.sh MOUNT_POINT UNIT SECONDS [MARK]
#   MARK: a marker file to create before unmounting; the caller removes it after the remount
unit=$2 limit=$3 mark=${4:-}

# Mounts through systemd if it runs, so that mfsmount belongs to the unit, not to this login
# session.
mount_it() {
    if [ ! -d /run/systemd/system ]; then
        timeout -k 5 "$limit" mount "$path"
        return
    fi
    # If mounts change often, systemd 248 to 251 notices an unmount up to a second late. Until then
    # `start` succeeds without mounting anything.
    for _ in 1 2 3 4 5; do
        timeout -k 5 "$limit" systemctl start "$unit" || break
        ! mounted || return 0
        sleep 1
    done
    systemctl status --no-pager --full --lines=10 "$unit" >&2
    return 1
}

# Prints the bind mounts and containers that would keep the file system after an unmount. They would
# keep the old options, and lose access with the old password.
#
# Mounts at the same place in other namespaces are ignored. Either the unmount propagates to them,
# or they are private views of the whole machine, as for monitoring, which must not block a change.
stays_at() {
    {
        sed 's|^|bind |' /proc/self/mountinfo
        # One process of each namespace.
        find /proc/[0-9]*/ns/mnt -maxdepth 0 -printf '%l %h\n' 2>/dev/null | sort -u -k 1,1 | while read -r _ process; do
            sed "s|^|${process%/ns} |" "${process%/ns}/mountinfo" 2>/dev/null
        done
    } | awk -v path="$path" '
        function place(id) { return device[above[id]] root[above[id]] substr(at[id], length(at[above[id]]) + 1) }
        !($2 in whose) {
            whose[$2] = $1; above[$2] = $3; device[$2] = $4; root[$2] = $5 == "/" ? "" : $5; at[$2] = $6 == "/" ? "" : $6
            if ($1 == "bind" && $6 == path) own = $2
        }
        END {
            for (id in whose) if (own != "" && device[id] == device[own] && place(id) != place(own))
                print (whose[id] == "bind" ? "bind mount " at[id] : "container of " whose[id] ": " at[id])
        }'
}

# Prints what mfsmount has logged about this mount since it was started.
mount_log() {
    journalctl -q --no-pager --since "@$began" -u "$unit" 2>/dev/null |
        grep mfsmount | grep -v "can't stat my mountpoint" | tail -n 3
}

# explain_refusal LOG: names the setting for which the master refuses the mount.
explain_refusal() {
    case $1 in
    *'register error: No such file or directory'* | *'register error: Not a directory'*)
        # The line has either the option mfssubfolder, or a source of the form HOST:FOLDER.
        folder=$(grep -sF " $escaped " /etc/fstab | sed -n 's/.*mfssubfolder=\([^, ]*\).*/\1/p; s,^[^/ #]*:\(/[^ ]*\) .*,\1,p' | tail -n 1)
        printf '%s cannot be mounted: its folder %b does not exist in MooseFS.\n' "$path" "$folder"
        echo "Correct 'folder' of this mount in the inventory, or create that directory through a mount of its parent."
        ;;
    *'register error: '*[Pp]assword*)
        echo "$path cannot be mounted: the master refuses its password. Compare 'password' of this mount with that of its export."
        ;;
    # Only clients too old for erasure coding get this error (mfsmaster/matoclserv.c).
    *'register error: Operation not permitted'*)
        echo "$path does not answer: the master refuses clients older than MooseFS 4.26, as its file system has erasure coding."
        echo "Upgrade moosefs-client here. Or write RESTRICT_INCOMPATIBLE_CLIENT_VERSIONS: 0 under moosefs.master in the inventory" \
            "and run 'mfsctl provision': then this client can read all but the files with erasure coding."
        ;;
    *) echo "$path cannot be mounted: the master refuses it. Under 'exports' in the inventory, does an export allow this client?" ;;
    esac
}

wait_for_reconnects "$escaped"
was_mounted=$(! mounted || echo yes)
if [ -n "$mark" ] && mounted; then
    mkdir -p "${mark%/*}" && : >"$mark" || exit 1
fi
if mounted && { hangs || [ -n "$(stays_at)" ] || ! umount "$path"; }; then
    if answers; then
        [ -z "$mark" ] || rm -f "$mark"
        echo "$path is in use, and must be mounted again; in use by:" >&2
        or_nobody "$(stays_at && in_use_by)" >&2
        exit 1
    fi
    echo "$path does not answer: detached" >&2
    umount -l "$path" || exit 1
fi
mkdir -p "$path"
[ -c /dev/fuse ] || modprobe fuse
began=$(date +%s)
mount_it || exit 1
deadline=$(($(date +%s) + limit))

# statfs succeeds even if the master refuses the client. Only access to the content fails.
until answers && df "$path" 2>/dev/null; do
    log=$(mount_log)
    # mfsmount tries again every few seconds. One refusal may still be due to the old exports.
    refusals=$(printf '%s\n' "$log" | grep -c 'register error: ')
    if [ "$refusals" -lt 2 ] && [ "$(date +%s)" -lt "$deadline" ]; then
        sleep 1
        continue
    fi

    if [ "$refusals" -gt 0 ]; then
        explain_refusal "$log" >&2
        # A refused mount would block every program that lists the file systems.
        [ -n "$was_mounted" ] || umount -l -c "$path"
    else
        echo "$path is mounted but does not answer: does the master run, and does an export allow this client?" >&2
    fi
    printf '%s\n' "$log" >&2
    exit 1
done
