#!/bin/bash
# Puts the runbook's pair under Pacemaker, Heartbeat or UCARP. Each call runs one step on one master.
# STONITH only appends its request to /root/fenced.
# usage: build.sh first_metadata FILE_SYSTEM | pacemaker | pacemaker_resources | heartbeat FILE_SYSTEM | ucarp
set -eu
interface=$(ip -o -4 addr show to 172.16.0.0/24 | awk '{ print $2; exit }')
number=$(uname -n | tr -dc 0-9)
user=mfs
# shellcheck source=/dev/null
[ ! -e /root/build.env ] || . /root/build.env

# program PATH: installs standard input as a shell script.
program() { { echo '#!/bin/sh' && cat; } >"$1" && chmod 755 "$1"; }

first_metadata() {
	drbdadm disk-options --c-plan-ahead=0 --resync-rate=200M --c-min-rate=0 mfs
	drbdadm new-current-uuid --clear-bitmap mfs/0
	drbdadm primary mfs
	"mkfs.$1" -q /dev/drbd0
	mount /dev/drbd0 /data/drbd
	install -d -o "$user" /data/drbd/mfs
	printf 'MFSM NEW' | install -o "$user" -m 0644 /dev/stdin /data/drbd/mfs/metadata.mfs
	mfsmaster start
	sleep 2
	mfsmaster stop
	umount /data/drbd
	drbdadm secondary mfs
}

pacemaker() {
	program /usr/sbin/fence_record <<'END'
request=$(cat)
case $request in
*action=metadata*) echo '<resource-agent name="fence_record"><parameters/><actions><action name="reboot"/><action name="off"/></actions></resource-agent>' ;;
*action=reboot* | *action=off*) echo "$request" >>/root/fenced ;;
esac
END
	cat >/etc/corosync/corosync.conf <<END
totem {
  version: 2
  cluster_name: mfs
  token: 20000
  transport: udpu
  crypto_cipher: none
  crypto_hash: none
}
quorum {
  provider: corosync_votequorum
  two_node: 1
}
nodelist {
$(printf '  node {\n    name: node%s\n    nodeid: %s\n    ring0_addr: 172.16.0.4%s\n  }\n' 1 1 1 2 2 2)
}
END
	systemctl -q disable drbd
	systemctl -q enable corosync pacemaker
	systemctl start pacemaker
}

pacemaker_resources() {
	sed "s/INTERFACE/$interface/" /root/cib.xml | cibadmin --replace --scope configuration --xml-pipe
}

heartbeat() {
	program /usr/lib/stonith/plugins/external/record <<'END'
case $1 in
gethosts) echo node1 node2 ;;
getconfignames) echo hostlist ;;
getinfo-xml) echo '<parameters/>' ;;
getinfo-*) echo record ;;
reset | off) echo "$*" >>/root/fenced ;;
esac
END
	echo 'hostlist node1,node2' >/etc/ha.d/record.cfg
	cat >/etc/ha.d/ha.cf <<END
logfacility daemon
keepalive 1
deadtime 20
initdead 60
ucast $interface 172.16.0.4$((3 - number))
auto_failback off
stonith external/record /etc/ha.d/record.cfg
node node1 node2
END
	printf 'auth 1\n1 sha1 heartbeat-key\n' | install -m 0600 /dev/stdin /etc/ha.d/authkeys
	echo "node1 drbddisk::mfs Filesystem::/dev/drbd0::/data/drbd::$1 IPaddr2::172.16.0.47/24/$interface moosefs-master" \
		>/etc/ha.d/haresources
	systemd-tmpfiles --create heartbeat.conf
	systemctl -q enable heartbeat
	systemctl start heartbeat
}

ucarp() {
	program /usr/local/sbin/vip-up <<'END'
ip addr add "$2/32" dev "$1" label "$1:ucarp"
for try in $(seq 30); do drbdadm primary mfs && break; sleep 1; done
mount /dev/drbd0 /data/drbd
mfsmaster -a restart
arping -q -c 1 -U -I "$1" "$2"
END
	program /usr/local/sbin/vip-down <<'END'
mfsmaster stop
umount /data/drbd
drbdadm secondary mfs
ip addr del "$2/32" dev "$1" label "$1:ucarp"
END
	install /root/ucarp.py /usr/local/sbin/ucarp
	program /etc/rc.local <<END
set -e
/usr/local/sbin/ucarp -i $interface -s 172.16.0.4$number -v 3 -p carp-password -a 172.16.0.47 -k $number -z -B \\
  -u /usr/local/sbin/vip-up -d /usr/local/sbin/vip-down
touch /run/rc-local-finished
END
	systemctl -q add-wants multi-user.target rc-local.service
	systemctl start rc-local
}

"$@"
