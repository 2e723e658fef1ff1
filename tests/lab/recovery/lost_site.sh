#!/bin/sh
# Creates or lists a tree with every kind of file and attribute that a backup must restore.
# usage: lost_site.sh create|list DIRECTORY
set -eu

create() {
    mkdir -p 'docs/项 目' empty shared
    head -c 3000000 /dev/urandom >random
    for number in $(seq 3); do seq "$number" >"docs/项 目/it's $number"; done
    : >nothing
    echo "a name that mfsmount reserves in its root" >.stats
    echo program >setuid
    echo private >with-acl
    ln random docs/hard-link
    ln -s ../random docs/link
    ln -s /root/outside outside
    ln -s nowhere dangling
    mkfifo pipe

    chown -hR 1001:1002 docs
    chown 1003:1004 . setuid shared
    chmod 750 . docs
    chmod 600 nothing
    chmod 4755 setuid
    chmod 3770 shared
    setfattr -n user.colour -v blue . docs random
    setfattr -n user.MixedCase -v kept random
    setfattr -n user.mode -v own random
    setfacl -m u:1005:rw with-acl
    setfacl -d -m g:1006:rx shared
    find . -exec touch -h -d '2020-02-03 04:05:06' {} +
    touch -d '2021-01-01' random
}

list() {
    find . ! -type d -printf 'entry %p %y %M %U:%G %T@ %s links=%n %l\n' | sort
    find . -type d -printf 'directory %p %M %U:%G %T@\n' | sort
    find . -type f -exec sha256sum {} + | sort -k 2

    # MooseFS 3 does not list ACLs among the extended attributes.
    find . -type f -o -type d | sort | while read -r path; do
        { getfattr -d -e hex "$path"; getfacl -sn "$path"; } | sed -n "s|^[^#]|attribute $path &|p"
    done
}

mkdir -p "$2"
cd "$2"
case $1 in
create) create ;;
list) list ;;
esac
