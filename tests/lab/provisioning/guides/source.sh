#!/bin/sh
# Starts a machine's part of a cluster from a source build, each in another of the usual ways. The
# files rely on the defaults that were built into the programs.
# usage: source.sh NODE
set -eu
etc='' data='' user=''
# shellcheck source=/dev/null
. /root/build.env
echo '172.16.7.41 mfsmaster' >>/etc/hosts
prefix=$(sed -n 's,^\.\(.*\)/sbin/mfsmaster$,\1,p' /root/installed)

m1() {
	cp "$etc/mfsmaster.cfg.sample" "$etc/mfsmaster.cfg"
	printf '%s\n' '172.16.7.0/24 / rw,alldirs,admin,maproot=0:0' >"$etc/mfsexports.cfg"
	echo '172.16.7.0/24 7' >"$etc/mfstopology.cfg"
	install -o "$user" "$data/metadata.mfs.empty" "$data/metadata.mfs"
	"$prefix/sbin/mfsmaster" start </dev/null
	sleep 2
	"$prefix/sbin/mfsmaster" restart </dev/null
}

m2() {
	printf '%s\n' '[Service]' Type=forking "ExecStart=$prefix/sbin/mfsmetalogger start" '[Install]' \
		WantedBy=multi-user.target >/etc/systemd/system/metalogger.service
	systemctl -q enable --now metalogger
}

# configure_chunkserver DIRECTORY: writes its files there.
configure_chunkserver() {
	install -d -o "$user" "$data-chunks"
	echo "$data-chunks" >"$1/mfshdd.cfg"
	echo 'HDD_LEAVE_SPACE_DEFAULT = 64MiB' >"$1/mfschunkserver.cfg"
}

cs1() {
	configure_chunkserver "$etc"
	cp /lib/systemd/system/moosefs-chunkserver.service /etc/systemd/system/
	systemctl -q enable --now moosefs-chunkserver
}

# The files are where MooseFS 1.6 had them.
cs2() {
	configure_chunkserver "${etc%/mfs}"
	"$prefix/sbin/mfschunkserver" start </dev/null
}

cl1() {
	modprobe fuse || :
	mkdir -p /mnt/mfs
	echo 'mfsioretries=77' >"$etc/mfsmount.cfg"
	echo "$prefix/bin/mfsmount /mnt/mfs fuse mfsmaster=mfsmaster,_netdev 0 0" >>/etc/fstab
	mount /mnt/mfs
}

"$1"
