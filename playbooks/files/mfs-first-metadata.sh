#!/bin/sh
# Creates the first metadata file of a new cluster, which metaloggers need for their download. It
# starts mfsmaster on an empty file system and stops it cleanly. It can be interrupted and run
# again.
#
# usage: mfs-first-metadata.sh MOUNT_POINT DATA_PATH CONFIG PORT_IN_HEX
set -eu
mount=$1 data=$2 config=$3 port=$4
# This marker exists from before the first write until the metadata are saved. Existing files count
# as this script's unfinished work only while it exists.
begun=$data/.mfsctl-first-metadata

fail() {
    echo "$*" >&2
    exit 1
}

saved() {
    [ -f "$data/metadata.mfs" ] &&
        [ "$(head -c 8 "$data/metadata.mfs")" = "MFSM 2.0" ] &&
        [ "$(tail -c 16 "$data/metadata.mfs")" = "[MFS EOF MARKER]" ]
}

listens() {
    grep -qsE "^ *[0-9]+: [0-9A-F]+:$port [0-9A-F]+:0000 0A " /proc/net/tcp /proc/net/tcp6
}

mountpoint -q "$mount" || fail "$mount is not mounted here; nothing was done"
install -d -o mfs -g mfs -m 0750 "$data"
rm -f "$data/metadata.mfs.empty"
if [ ! -e "$begun" ]; then
    # Not a glob and `[ -e ]`: both take a read error for "not there".
    found=$(find "$data/" -mindepth 1 -maxdepth 1 \( -name 'metadata*' -o -name 'changelog*' \) -print -quit) ||
        fail "$data cannot be listed; nothing was done"
    [ -z "$found" ] || fail "$found exists: this is not a new cluster; nothing was done"
    : >"$begun"
    sync
fi

mfsmaster -c "$config" stop || fail "a master from an earlier attempt does not stop"
! listens || fail "another master listens here already; stop it first"
if ! saved; then
    how=
    if [ ! -e "$data/metadata.mfs" ]; then
        if [ -e "$data/metadata.mfs.back" ]; then
            how=-a
        else
            # Stage the file outside $data, where the user mfs could replace it with a link.
            draft=$mount/.metadata.mfs.mfsctl
            printf 'MFSM NEW' >"$draft"
            chown mfs:mfs "$draft"
            chmod 0640 "$draft"
            sync
            mv -fT "$draft" "$data/metadata.mfs"
            sync
        fi
    fi
    mfsmaster -c "$config" $how start </dev/null || fail "the master does not start"
    tries=0
    until listens; do
        tries=$((tries + 1))
        [ "$tries" -lt 60 ] || fail "the master started but does not listen"
        sleep 1
    done
    mfsmaster -c "$config" stop || fail "the master does not stop"
    saved || fail "the master stopped, but $data/metadata.mfs is not complete"
fi
sync
rm -f "$begun"
sync
