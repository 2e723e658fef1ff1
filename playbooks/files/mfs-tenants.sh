# Creates tenants' directories, or deletes one recursively, through a temporary root-only mount of
# the whole file system. Standard input is the options file of that mount, which may hold a
# password. Requires mfs-reconnects.sh.
#
# usage: mfs-tenants.sh MASTER PORT [FOLDER MODE OWNER GOAL TRASHTIME QUOTA]...
#        mfs-tenants.sh MASTER PORT --delete FOLDER
# MODE and the arguments after it may be empty. Without a MODE, an existing folder keeps its own,
# and a new one gets 0770. GOAL is a number of replicas, or `class NAME`.
set -eu
master=$1 port=$2
shift 2
private=/run/mfsctl-admin
root=$private/mnt

# A new mount can be busy for a moment, because mfsmount calls stat on its own mount point.
unmount() { umount "$root" 2>/dev/null || umount -l "$root"; }

leave() {
    if grep -qs " $root fuse" /proc/mounts; then
        unmount || :
    fi
    rm -f "$private/mount.cfg" "$private/said"
    rmdir "$root" "$private" 2>/dev/null || :
}

# is SETTING ACTUAL EXPECTED: fails unless a setting took effect. The mfsset* tools report few
# errors, and an export may forbid the change.
is() {
    [ "$2" = "$3" ] && return
    echo "$folder: $1 is ${2:-not known} instead of $3 after it was set" >&2
    exit 1
}

hard_size() {
    mfsgetquota -n "$1" | awk -F'|' '$1 ~ /^ *size *$/ { value = NF >= 7 ? $5 : $4; gsub(/ /, "", value); print value }'
}

# get TOOL FALLBACK FOLDER: prints the value that TOOL, or FALLBACK if TOOL is missing, reports for
# the directory. It strips the quotes that MooseFS 3.0 puts around class names.
get() {
    "$(command -v "$1" || echo "$2")" "$3" | sed -n 's/.*: //p' | sed "s/^'\(.*\)'\$/\1/"
}

# Assigns the storage class $1 to the directory. Fails if the class is missing or not permitted.
in_class() {
    said=$(mfssetsclass "$1" "$folder" 2>&1) || :
    [ "$(get mfsgetsclass mfsgetgoal "$folder")" = "$1" ]
}

# Creates the storage class $1 and assigns it to the directory.
new_class() {
    name=$1
    shift
    command -v mfscreatesclass >/dev/null || {
        echo "$folder: it cannot have the storage class $name: $said" >&2
        echo "MooseFS 3 has no classes of its own: set a goal, or create the class with 'mfsctl class create'" >&2
        exit 1
    }
    made=$(mfscreatesclass -M "$root" "$@" "$name" 2>&1) || :
    in_class "$name" || {
        echo "$folder: there is no storage class $name, and it could not be made: $made" >&2
        echo "the export of / needs the option admin; EC also needs all chunkservers and clients to run MooseFS 4" >&2
        exit 1
    }
}

# Sets the goal $1 through a storage class. File systems created by 3.0 have the classes 1 to 9.
# Those created by 4.57 or later have 2CP and 3CP, unless they were deleted.
set_goal() {
    if ! command -v mfssetsclass >/dev/null; then
        mfssetgoal "$1" "$folder" >/dev/null
        is goal "$(get mfsgetgoal mfsgetgoal "$folder")" "$1"
    else
        in_class "$1" || in_class "${1}CP" || new_class "${1}CP" -K "$1"
    fi
}

# Assigns the storage class $1. A missing default class is created as MooseFS defines it.
set_class() {
    in_class "$1" && return
    case $1 in
    EC4+1 | EC8+1) new_class "$1" -K 2 -A "@${1#EC}" -d 24 -s 524288 ;;
    [1-9]CP) new_class "$1" -K "${1%CP}" ;;
    *)
        echo "$folder: it cannot have the storage class $1: $said" >&2
        echo "create it with 'mfsctl class create'; there are: $(mfslistsclass -M "$root" 2>/dev/null | tr '\n' ' ')" >&2
        exit 1
        ;;
    esac
}

trap leave EXIT
trap 'exit 130' INT TERM HUP
leave
install -d -m 0700 "$private"
mkdir -p "$root"
[ -c /dev/fuse ] || modprobe fuse || :
(umask 077 && cat >"$private/mount.cfg")
wait_for_reconnects ''
# Before 3.0.112, mfsmaster drops new clients for some seconds after its start, or for two minutes
# if 100 or more chunks are missing. Retry only if this host has no other MooseFS mounts, because
# they would reconnect at the same moment.
end=$(($(date +%s) + 125))
until timeout -k 5 60 mfsmount "$root" -o "mfscfgfile=$private/mount.cfg,mfsmaster=$master,mfsport=$port,nosuid,nodev,noexec" \
    </dev/null 2>"$private/said"; do
    if [ -n "$other_mounts" ] || [ "$(date +%s)" -ge "$end" ] || ! grep -q 'error receiving data from mfsmaster' "$private/said"; then
        cat "$private/said" >&2
        exit 1
    fi
    sleep 2
done
rm -f "$private/mount.cfg"
grep -qs " $root fuse" /proc/mounts || {
    echo "the file system is not mounted on $root" >&2
    exit 1
}
if [ "${1:-}" = --delete ]; then
    rm -rf --one-file-system -- "$root$2"
    unmount
    exit
fi
while [ $# -ge 6 ]; do
    folder=$root$1
    # Set the mode on creation: after an interruption, the next run would keep the existing mode.
    [ -d "$folder" ] || {
        mkdir -p "${folder%/*}"
        mkdir -m "${2:-0770}" "$folder"
    }
    [ -z "$3" ] || chown "$3" "$folder"
    [ -z "$2" ] || chmod "$2" "$folder"
    case $4 in
    '') ;;
    'class '*) set_class "${4#class }" ;;
    *) set_goal "$4" ;;
    esac
    if [ -n "$5" ]; then
        # These tools are deprecated in 4.x, but their successors count in hours.
        mfssettrashtime "$5" "$folder" >/dev/null
        is trashtime "$(get mfsgettrashtime mfsgettrashtime "$folder")" "$5"
    fi
    if [ -n "$6" ]; then
        mfssetquota -S "$6" "$folder" >/dev/null
        is quota "$(hard_size "$folder")" "$6"
    fi
    shift 6
done
unmount
