#!/bin/sh
# What NOT to do: the hand-built pair's health check. The first time that it finds no mfsmaster, it
# tears down the node's services, including keepalived.
[ -e /run/naive-active ] || exit 0
pidof mfsmaster >/dev/null && exit 0
rm -f /run/naive-active
umount /data/drbd
drbdadm secondary mfs
systemctl stop naive-keepalived
exit 1
