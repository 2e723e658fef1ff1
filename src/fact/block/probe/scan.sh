# Prints the tree of block devices, then the signatures, geometry and partitions of each device
# among the arguments. Expects the function `read_ends`.
lsblk -P -b -o NAME,KNAME,PKNAME,TYPE,SIZE,RO,MOUNTPOINT 2>/dev/null
# lsblk 2.34 and 2.35 list a device that spans several others only under the first of them.
for s in /sys/class/block/*/slaves/*; do
  [ -e "$s" ] || continue
  k=${s#/sys/class/block/}
  echo "on ${k%%/*} ${s##*/}"
done

probe() {
  echo "$1 $2"
  blkid -p -o export "$2" 2>&1; s=$?; echo "status $s"
  [ "$1" = volume ] || [ $s -eq 0 ] || wipefs -p "$2" 2>/dev/null || echo 'blkid: wipefs failed'
  [ "$1" != volume ] && [ $s -eq 2 ] || return 0
  read_ends "$2" || echo 'blkid: read errors at its beginning or end'
  # blkid and wipefs of Enterprise Linux 7 do not know Ceph BlueStore.
  ! dd if="$2" bs=512 count=1 2>/dev/null | grep -qa '^bluestore block device' || echo '0x0,,,ceph_bluestore'
}

for d in "$@"; do
  [ -b "$d" ] || continue
  r=$d; [ ! -L "$d" ] || r=$(readlink -f "$d")
  y=/sys/class/block/${r##*/}
  echo "@ $d"
  u=; [ ! -r "$y/dm/uuid" ] || read -r u <"$y/dm/uuid"
  case $r,$u in /dev/drbd*|*,LVM-*) probe volume "$r"; continue ;; esac
  probe disk "$r"
  read -r n <"$y/size" && echo "place 0 $n"
  [ ! -r "$y/device/wwid" ] || read -r u 2>/dev/null <"$y/device/wwid"
  case $u in mpath-3*) u=naa.${u#mpath-3} ;; esac
  # Identifiers that different disks may share are left out: the defaults of tgtd, and those of
  # VMware and Hyper-V disks, which their copies keep.
  case $u in naa.60000000* | naa.6000c29* | naa.60022480*) ;; naa.6*) echo "wwid $u" ;; esac
  [ ! -r "$y/queue/logical_block_size" ] || { read -r u <"$y/queue/logical_block_size" && echo "sector $u"; }
  if [ $s -eq 2 ] && [ "$n" -ge 16384 ]; then
    b=$(blkid -p -O 1048576 -S $(((n / 2048 - 2) * 1048576)) -o value -s TYPE "$r" 2>/dev/null)
    [ -z "$b" ] || echo "buried $b"
  fi
  for p in "$y"/*/partition; do
    [ -e "$p" ] || continue
    p=${p%/partition}
    probe part "/dev/${p##*/}"
    while IFS='=' read -r k v; do [ "$k" != PARTNAME ] || echo "name $v"; done <"$p/uevent"
    read -r b <"$p/start" && read -r n <"$p/size" && echo "place $b $n"
  done
done
