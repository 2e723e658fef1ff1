#!/bin/sh
# Configures a machine of the group `bonds-and-updates`. $1 is the last number of its addresses.
set -eu

connection() {
  (umask 077 && printf '[connection]\nid=%s\ninterface-name=%s\n%b\n' "$1" "$1" "$2" >"/etc/NetworkManager/system-connections/$1.nmconnection")
}
static='[ipv6]\nmethod=disabled\n[ipv4]\nmethod=manual\naddress1'
connection vec0 'type=ethernet\nmaster=bond0\nslave-type=bond'
connection bond0 "type=bond\n[bond]\nmode=active-backup\n$static=172.16.31.$1/24"
connection storage "type=vlan\n[vlan]\nid=31\nparent=bond0\n$static=10.31.0.$1/24"
sed -i '/^ip -batch/,/^EOF/ { / vec0/d }' /usr/local/lib/lab-node
sh -n /usr/local/lib/lab-node

printf '%s\n' '127.0.0.1 localhost' '172.16.31.41 m1' '172.16.31.42 m2' '172.16.31.43 cs' '172.16.31.11 cl' >/etc/hosts

echo 'devices { use_devicesfile = 1 }' >/etc/lvm/lvmlocal.conf
mkdir -p /etc/lvm/devices
: >/etc/lvm/devices/system.devices

echo 'Unattended-Upgrade::Origins-Pattern { "site=*"; };' >/etc/apt/apt.conf.d/51site

sync
systemd-run --quiet sh -c 'sleep 1; nmcli connection reload; ip addr flush dev vec0; nmcli connection up filename /etc/NetworkManager/system-connections/vec0.nmconnection'
