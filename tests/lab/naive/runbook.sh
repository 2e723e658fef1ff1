#!/bin/bash
# What NOT to do: builds the runbook's pair by hand, including its mistakes. Each call runs one
# step, whose files must be in place already (see tests/lab/provisioning/adopt.rs).
# usage: runbook.sh packages PACKAGE... | volume | primary | master | standby | chunkserver | client
set -eu
export DEBIAN_FRONTEND=noninteractive
device=/dev/vdb
user=mfs
# shellcheck source=/dev/null
[ ! -e /root/build.env ] || . /root/build.env

packages() {
	# In the lab, apt can reach only the lab's own repository.
	mkdir -p /root/sources
	for list in /etc/apt/sources.list /etc/apt/sources.list.d/*; do
		case $list in */moosefs.list) ;; *) [ ! -e "$list" ] || mv "$list" /root/sources/ ;; esac
	done
	printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
	chmod 755 /usr/sbin/policy-rc.d
	apt-get -q update
	apt-get -q -y --no-install-recommends install "$@"
	rm /usr/sbin/policy-rc.d
}

volume() {
	printf 'label: dos\ntype=8e\n' | sfdisk -q "$(readlink -f $device)"
	for _ in $(seq 30); do [ ! -b ${device}1 ] || break; sleep 0.3; done
	partition=$(readlink -f ${device}1)
	pvcreate -q "$partition"
	vgcreate -q vgdrbr "$partition"
	lvcreate -q -y -l 100%FREE -n mfs vgdrbr
	modprobe drbd || [ -e /proc/drbd ]
	drbdadm create-md mfs </dev/null
	systemctl enable -q drbd
	drbdadm up mfs
	mkdir -p /data/drbd
}

# Not in the runbook: speeds up the initial sync, which would take half an hour.
quick() { drbdadm disk-options --c-plan-ahead=0 --resync-rate=200M --c-min-rate=0 mfs || :; }

primary() {
	quick
	drbdadm primary --force mfs
	mkfs.xfs -q /dev/drbd0
	mount /dev/drbd0 /data/drbd
}

master() {
	data=$(sed -n 's/^DATA_PATH = //p' /etc/mfs/mfsmaster.cfg)
	mkdir -p "$data"
	printf 'MFSM NEW' >"$data/metadata.mfs"
	chown -R mfs:mfs "$data"
	# Not in the runbook: stopping mfsmaster saves the metadata, as its first hourly save would.
	mfsmaster start
	sleep 2
	mfsmaster stop
	mfsmaster start
	mfscgiserv start >/dev/null 2>&1 || :
	chmod +x /etc/keepalived/script/*.sh
	systemctl start keepalived
	systemctl disable -q keepalived
}

standby() {
	quick
	# Simulate the leftovers of a trial before the volume was mounted.
	mkdir -p /data/drbd/mfs
	chmod +x /etc/keepalived/script/*.sh
	systemctl start keepalived
	systemctl disable -q keepalived
}

metalogger() {
	systemctl enable -q moosefs-metalogger
	systemctl start moosefs-metalogger
}

chunkserver() {
	mkdir -p /data/mfs
	chown -R "$user:" /data/mfs
	if [ "$(uname -n)" = node5 ]; then
		mfschunkserver start
	else
		systemctl enable -q moosefs-chunkserver
		systemctl start moosefs-chunkserver
	fi
}

# On a busy host a mount may give up too early.
again() { "$@" || { sleep 5 && "$@"; } || { sleep 15 && "$@"; }; }

client() {
	modprobe fuse || :
	mkdir -p /mnt /mnt2 /data/upload
	again mfsmount /mnt -H mfsmaster -o mfspassword=9WpV9odJ
	mkdir -p /mnt/pro1 /mnt/app/image
	umount /mnt
	again mount /data/upload
	again "$(command -v mfsmount)" /mnt2 -H mfsmaster -S /app/image -o mfspassword=9WpV9odJ
}

"$@"
