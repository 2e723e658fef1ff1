#!/bin/sh
# Describes a machine for `make test-hosts`, and changes nothing. Each line is a key and a value:
#   system-disk   a disk of the operating system
#   data          something that shows that the machine is in use
#   trait         a property for the report
#   boot-id, architecture, time
set -eu

echo "boot-id $(cat /proc/sys/kernel/random/boot_id)"
echo "architecture $(uname -m)"

# print_disks DEVICE
# Prints the disks under a partition or a volume.
print_disks() {
  devices=$(lsblk -rnsp -o NAME,TYPE "$1")
  echo "$devices" | awk '$2 == "disk" || $2 == "mpath" { print "system-disk " $1 }'
}

# The volumes of the system, and those from which a cloud configures it.
volumes=$(lsblk -Pp -o NAME,MOUNTPOINT,LABEL)
system='MOUNTPOINT="(/|/usr|/var|/boot|/boot/efi|\[SWAP\])"|LABEL="(cidata|CIDATA|config-2)"'
for volume in $(echo "$volumes" | grep -E "$system" | cut -d '"' -f 2); do
  print_disks "$volume"
done

# The directories in which MooseFS, other services and users keep their data. A new account has
# only hidden files, and MooseFS's package brings an empty file system.
for directory in /var/lib/mfs /var/lib/mfsctl /var/backups/mfs /mnt /data /srv /home/* /var/www \
  /var/lib/mysql /var/lib/postgresql /var/lib/pgsql /var/lib/docker/volumes /var/lib/libvirt/images; do
  [ -d "$directory" ] || continue
  file=$(find -H "$directory" -name '.*' -prune -o -type f -size +0c \
    ! -name metadata.mfs.empty ! -path /var/lib/docker/volumes/metadata.db \
    ! \( -name metadata.mfs -size 8c -exec grep -qx 'MFSM NEW' {} \; \) -print -quit)
  [ -z "$file" ] || echo "data $directory has files"
done

for name in /proc/[0-9]*/comm; do
  # The process may have ended since the listing.
  { read -r program <"$name"; } 2>/dev/null || continue
  case $program in
    mfsmaster | mfschunkserver | mfsmetalogger | mfsmount | keepalived | drbd_w_*) echo "data $program is running" ;;
  esac
done | sort -u

echo "trait Linux $(uname -r)"
echo "trait $(uname -m)"
if hypervisor=$(systemd-detect-virt); then echo "trait virtualised by $hypervisor"; fi
if grep -qs Y /sys/module/apparmor/parameters/enabled; then echo "trait AppArmor enabled"; fi
if grep -qs 1 /sys/fs/selinux/enforce; then echo "trait SELinux enforcing"; fi
echo "time $(date +%s)"
