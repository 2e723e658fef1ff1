# shellcheck shell=sh
# Sets a test node up with the MooseFS in /opt/moosefs, and starts a master with a new file system.
# usage: single_master.sh DATA_PATH HAS_RESTORE_COMMAND
getent passwd mfs >/dev/null || useradd --system --user-group mfs
chmod +x /opt/moosefs/*

# program NAME: installs standard input as a shell script.
program() { rm -f "/usr/sbin/$1" && { echo '#!/bin/sh' && cat; } >"/usr/sbin/$1" && chmod +x "/usr/sbin/$1"; }

program mfsmaster <<END
$2 || for word; do [ "\$word" != restore ] || { echo 'usage: mfsmaster [start|stop|restart]' >&2; exit 1; }; done
exec /opt/moosefs/mfsmaster "\$@" 9>&-
END
program systemctl <<'END'
case $* in
'restart moosefs-master') exec mfsmaster restart ;;
'stop moosefs-master') exec mfsmaster stop ;;
*is-active* | *is-enabled*) exit 3 ;;
esac
END
program drbdadm </dev/null
program mount <<'END'
[ "$1 $2" != '-t xfs' ] || set -- --bind /volume /data/drbd
exec /bin/mount "$@"
END
program in-moosefs <<'END'
/opt/moosefs/mfsmount /run/moosefs -H 127.0.0.1 -o mfsnice=0 >/run/mfsmount.log 2>&1 || { cat /run/mfsmount.log; exit 1; }
(cd /run/moosefs && sh -c "$1") || exit
# A new mount can be busy for a moment, because mfsmount calls stat on its own mount point.
umount /run/moosefs 2>/dev/null || { sleep 2 && umount /run/moosefs; }
END

rm -rf /etc/mfs /var/lib/mfs /var/lib/mfsctl
mkdir -p /etc/mfs /etc/systemd/system /var/lib/mfs /volume/mfs /data/drbd /run/moosefs
mount -t xfs /dev/drbd0 /data/drbd
echo '* / rw,alldirs,maproot=0:0' >/etc/mfs/mfsexports.cfg
printf '%s\n' "DATA_PATH = $1" 'CHANGELOG_SAVE_MODE = 1' 'NICE_LEVEL = 0' >/etc/mfs/mfsmaster.cfg
printf 'MFSM NEW' >"$1/metadata.mfs"
chown -R mfs:mfs /var/lib/mfs /volume/mfs

# The first stop saves the metadata, as the hourly save of an older cluster has done.
mfsmaster start
mfsmaster restart
