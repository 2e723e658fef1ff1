#!/bin/sh
# Sets up one role of an ordinary MooseFS cluster, from installed packages and without mfsctl.
# usage: install.sh master SETTING... | metalogger HOST | chunkserver HOST | mount HOST DIRECTORY
set -eu

master() {
	printf '%s\n' 'DATA_PATH = /var/lib/mfs' 'REPLICATIONS_DELAY_INIT = 20' "$@" >/etc/mfs/mfsmaster.cfg
	echo '172.16.7.0/24 / rw,alldirs,admin,maproot=0:0' >/etc/mfs/mfsexports.cfg
	echo '172.16.7.0/24 1' >/etc/mfs/mfstopology.cfg
	printf 'MFSM NEW' >/var/lib/mfs/metadata.mfs
	chown -R mfs:mfs /var/lib/mfs
	systemctl -q enable --now moosefs-master

	# The first stop saves the metadata, as the hourly save of an older cluster has done.
	systemctl restart moosefs-master

	# Before 3.0.112, a master refuses clients until the first tick of a ten-second timer
	# (matoclserv.c, `matoclserv_start_cond_check`).
	dpkg --compare-versions "$(dpkg-query -W -f '${Version}' moosefs-master)" ge 3.0.112 || sleep 12
}

metalogger() {
	echo "MASTER_HOST = $1" >/etc/mfs/mfsmetalogger.cfg
	systemctl -q enable --now moosefs-metalogger
}

chunkserver() {
	install -d -o mfs -g mfs /srv/chunks
	echo /srv/chunks >/etc/mfs/mfshdd.cfg
	printf '%s\n' "MASTER_HOST = $1" 'HDD_LEAVE_SPACE_DEFAULT = 64MiB' >/etc/mfs/mfschunkserver.cfg
	systemctl -q enable --now moosefs-chunkserver
}

# Without caches, so that two clients can share a database.
mount_moosefs() {
	modprobe fuse || :
	mkdir -p "$2"
	echo "mfsmount $2 fuse mfsmaster=$1,mfscachemode=DIRECT,mfsattrcacheto=0,mfsdirentrycacheto=0,_netdev 0 0" >>/etc/fstab
	mount "$2"
}

role=$1
shift
case $role in
mount) mount_moosefs "$@" ;;
*) "$role" "$@" ;;
esac
