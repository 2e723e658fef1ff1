#!/bin/sh
# What NOT to do: the hand-built pair's demotion, which checks nothing.
rm -f /run/naive-active
/usr/sbin/mfsmaster -c /etc/mfs/mfsmaster.cfg stop
umount /data/drbd
drbdadm secondary mfs
