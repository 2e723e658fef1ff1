# Prints the size of each layer of the metadata volume. Expects the partitioning program in $tool.
# Arguments: logical volume, DRBD device, mount point, volume group.
[ ! -b "$1" ] || echo "volume $(blockdev --getsize64 "$1")"
sectors=/sys/class/block/${2##*/}/size
if [ -r "$sectors" ]; then read -r n <"$sectors"; echo "device $((n * 512))"; fi
if grep -q "^$2 $3 xfs " /proc/mounts; then
  xfs_info "$3" | sed -n 's/^data *= *bsize=\([0-9]*\) *blocks=\([0-9]*\),.*/filesystem \1 \2/p'
fi
pvs --noheadings --separator '|' --units b --nosuffix -o vg_name,pv_mda_count,pv_name,pv_size,pe_start 2>/dev/null |
while IFS=' |' read -r group areas pv extents first; do
  [ "$group" = "$4" ] && [ "$areas" -lt 2 ] || continue
  pv=$(readlink -f "$pv")
  at=/sys/class/block/${pv##*/}
  [ -r "$at/size" ] || continue
  disk=$at
  [ ! -e "$at/partition" ] || disk=$(readlink -f "$at/..")
  for path in "$disk" "$disk"/slaves/*; do
    [ ! -w "$path/device/rescan" ] || echo 1 >"$path/device/rescan"
  done
  read -r size <"$at/size"
  echo "pv $pv ${extents%.*} ${first%.*} $((size * 512))"
  [ "$disk" != "$at" ] || continue
  count=0 last=0
  for part in "$disk"/*/partition; do
    read -r start <"${part%/*}/start"
    read -r size <"${part%/*}/size"
    count=$((count + 1))
    [ $((start + size)) -le "$last" ] || last=$((start + size))
  done
  read -r start <"$at/start"
  read -r size <"$disk/size"
  read -r sector <"$disk/queue/logical_block_size"
  # The type is read from the partition table, because blkid prints nothing for a partition whose
  # new size the kernel does not know yet.
  kind=$(partx -sgo TYPE -n "$(cat "$at/partition")" "/dev/${disk##*/}")
  echo "disk /dev/${disk##*/} $((size * 512)) $sector $((start * 512)) $((last * 512)) $count $tool $kind"
done
:
