#!/bin/sh
# Makes a Debian machine use the programs that Ubuntu uses. $1 is its address with the prefix.
set -eu

mkdir /usr/gnu
for program in /usr/lib/cargo/bin/coreutils/*; do
  name=${program##*/}
  if [ -e "/usr/bin/$name" ] && dpkg-query -S "/usr/bin/$name" | grep -q '^coreutils:'; then
    echo "$name"
  fi
done >/root/replaced
python3 -c '
import os
for name in open("/root/replaced").read().split():
    os.rename(f"/usr/bin/{name}", f"/usr/gnu/{name}")
    os.symlink(f"/usr/lib/cargo/bin/coreutils/{name}", f"/usr/bin/{name}")'
ln -sf /usr/lib/cargo/bin/sudo /usr/bin/sudo

printf 'defaults {\n  user_friendly_names yes\n}\n' >/etc/multipath.conf
systemctl -q enable multipathd.service

(umask 077 && printf 'network: {version: 2, ethernets: {vec0: {addresses: [%s]}}}\n' "$1" >/etc/netplan/50-lab.yaml)
sed -i '/^ip -batch/,/^EOF/ { / vec0/d }' /usr/local/lib/lab-node
sh -n /usr/local/lib/lab-node
systemctl -q enable systemd-networkd.service
