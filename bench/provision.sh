#!/bin/bash
# The shell baseline of bench/provision. Builds the cluster of tests/lab/inventories/small.yaml with
# the packages, files and commands that mfsctl uses. Each step runs as early as possible, and
# without prior checks.
# usage: bench/provision.sh DIR
# DIR contains ssh_config, and files/NODE.tar with the configuration of each node.
set -euo pipefail
dir=$1
scripts=$(dirname "$0")/../playbooks/files
on() { ssh -F "$dir/ssh_config" "$1" "sh -eus" -- "${@:2}"; }
# together PID...: waits for these background jobs, and exits if one has failed.
together() { for part; do wait "$part"; done; }

# packages NODE PACKAGE...: installs the package sources, then the packages without starting their
# daemons, then the node's configuration files.
packages() {
  ssh -F "$dir/ssh_config" "$1" tar -C / -xpf - etc/apt <"$dir/files/$1.tar"
  on "$@" <<'END'
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
chmod 0755 /usr/sbin/policy-rc.d
export DEBIAN_FRONTEND=noninteractive
apt-get -q update >/dev/null
apt-get -q -y --no-install-recommends -o Dpkg::Options::=--force-confold install "$@" >/dev/null
rm /usr/sbin/policy-rc.d
END
  ssh -F "$dir/ssh_config" "$1" tar -C / -xpf - <"$dir/files/$1.tar"
}

volume() {
  on "$1" <<'END'
echo 'start=2048, type=E6D6D379-F507-44C2-A23C-238F2A3DF928' | sfdisk -q --label gpt /dev/ubdb
udevadm settle
vgcreate -q -s 4m --dataalignment 1m vgdrbr /dev/ubdb1
lvcreate -q -y -W y -n mfs -L 512M vgdrbr
modprobe drbd
drbdadm create-md mfs
drbdadm up mfs
mkdir -p /data/drbd
systemctl daemon-reload
END
}

active() {
  on m1 <<'END'
until grep -q 'cs:Connected' /proc/drbd; do sleep 0.2; done
drbdadm primary --force mfs
mkfs.xfs -q -K -L mfs-metadata /dev/drbd0
mount -o noatime,nodev,nosuid,noexec /dev/drbd0 /data/drbd
END
  on m1 /data/drbd /data/drbd/mfs /etc/mfs/mfsmaster.cfg 24CD <"$scripts/mfs-first-metadata.sh"
  takeover m1
  on m1 <<<'mfs-ha wait-serving 300'
}

takeover() {
  on "$1" <<'END'
volume=$(systemd-escape --template=drbd-lvchange@.service -p /dev/vgdrbr/mfs)
export SYSTEMCTL_SKIP_SYSV=1
systemctl -q --no-reload disable drbd.service
systemctl -q enable drbd@mfs.target "$volume" mfs-ha-agent mfs-ha keepalived
systemctl start "$volume" drbd@mfs.target mfs-ha-agent mfs-ha
grep -q 'ro:Primary' /proc/drbd && until grep -qsx 0 /run/mfs-ha/health; do sleep 0.2; done
systemctl start keepalived
END
}

beside() {
  on "$1" <<'END'
systemctl -q --no-reload enable moosefs-cgiserv moosefs-metalogger
systemctl start moosefs-cgiserv moosefs-metalogger
until [ -s /var/lib/mfs/metadata_ml.mfs.back ]; do sleep 0.5; done
END
}

# witness NODE: sets up the service that stores the node's vote.
witness() {
  on "$1" <<'END'
[ ! -e /etc/systemd/system/mfs-witness.socket ] || systemctl -q enable --now mfs-witness.socket
END
}

chunkserver() {
  packages cs moosefs-chunkserver xfsprogs
  on cs <<'END'
label=$(sed -n 's/^LABEL=\([^ ]*\) \/mnt\/mfs1 .*/\1/p' /etc/fstab)
mkfs.xfs -q -L "$label" /dev/ubdb
mkdir -p /mnt/mfs1
systemctl daemon-reload
mount /mnt/mfs1
chown mfs:mfs /mnt/mfs1
systemctl -q --no-reload enable moosefs-chunkserver
systemctl start moosefs-chunkserver
END
  witness cs
}

client() {
  packages cl fuse3 moosefs-client
  on cl <<<'mkdir -p /mnt/mfs; systemctl daemon-reload; modprobe fuse'
  witness cl
}

master="drbd-utils fdisk iputils-arping keepalived lvm2 moosefs-cgi moosefs-cgiserv moosefs-cli moosefs-master moosefs-metalogger xfsprogs"
chunkserver & cs=$!
client & cl=$!
for node in m1 m2; do
  # shellcheck disable=SC2086 # names
  { packages "$node" $master; witness "$node"; volume "$node"; } &
  ready+=($!)
done
together "${ready[@]}"
active
{ takeover m2; beside m2; } & standby=$!
beside m1 & first=$!
together "$cs" "$cl"
on cl <<<'mount /mnt/mfs; until timeout 3 stat -f /mnt/mfs >/dev/null; do sleep 0.5; done'
together "$standby" "$first"
on m2 <<<"until grep -q 'ds:UpToDate/UpToDate' /proc/drbd && grep -qx 0 /run/mfs-ha/health; do sleep 1; done"
