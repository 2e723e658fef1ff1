# Unmounts a mount point. A busy one is retried a few times, because a backup or an indexer may use
# it briefly, and is then left mounted. It is detached instead with `lazy`, or if it is unresponsive
# and thus unusable. Requires mfs-mounted.sh.
#
# usage: mfs-unmount.sh MOUNT_POINT [lazy]
how=${2:-} tries=0

mounted || exit 0
while { hangs || ! umount "$path"; } && mounted; do
    tries=$((tries + 1))
    if [ "$how" = lazy ] || ! answers; then
        umount -l "$path" || exit 1
    elif [ "$tries" -lt 5 ]; then
        sleep 1
    else
        echo "$path is in use by:" >&2
        or_nobody "$(in_use_by)" >&2
        exit 1
    fi
done
! mounted
