# wait_for_reconnects EXCEPT: waits until a new MooseFS mount cannot take over the session of
# another mount on this machine. EXCEPT is empty, or a mount point as /proc/mounts escapes it.
#
# After a change of the exports, every mount registers again. For one second after that, mfsmaster
# gives its session to any new mount from the same address (mfsmaster/iptosesid.c). Both mounts then
# show the same directory with the same rights, so a tenant may see the whole file system.
wait_for_reconnects() {
    # printf's %b needs a leading zero in octal escapes.
    other_mounts=$(except=$1 awk '($1 ~ /^mfs/ && $3 ~ /^fuse/ || $3 == "fuse.mfs") && $2 != ENVIRON["except"] { print $2 }' \
        /proc/mounts 2>/dev/null | sed 's/\\/&0/g')
    [ -n "$other_mounts" ] || return 0

    # statfs returns once a mount is registered. The first one may precede a pending reload. A stat
    # cannot be killed while it waits, so timeout ends only the shell around it.
    # shellcheck disable=SC2016  # expanded by that shell
    timeout -k 1 45 sh -fc 'for at in $1; do at=$(printf %b "$at"); stat -f "$at" "$at" & done; wait' \
        mfsctl "$other_mounts" >/dev/null 2>&1 || :
    sleep 2
}

