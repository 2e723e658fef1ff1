vg=$1 lv=$2 kind=$3 own=$4 volumes=$5
if lvs "$vg/$lv" >/dev/null 2>&1; then
  lvchange -a y "$vg/$lv" || exit
  found=$(blkid -p -o value -s TYPE -s PTTYPE "/dev/$vg/$lv" 2>&1); status=$?
  [ "$kind" != drbd ] || ! is_nine "/dev/$vg/$lv" || status=0 found=drbd
  case $status:$found in "0:$kind" | [02]:) ;; *) echo "/dev/$vg/$lv has $found, not $kind: it is not deleted" >&2; exit 1 ;; esac
  wipefs -q -a "/dev/$vg/$lv" && lvremove -q -y "$vg/$lv" || exit
fi
[ "$own" = yes ] || exit 0
if vgs "$vg" >/dev/null 2>&1; then
  [ -z "$(lvs --noheadings -o lv_name "$vg" | tr -d ' ')" ] || exit 0
  volumes=$(pvs --noheadings -o pv_name,vg_name | awk -v vg="$vg" '$2 == vg { print $1 }')
  vgremove -q "$vg" || exit
fi
for volume in $volumes; do
  [ -b "$volume" ] || continue
  ! pvs "$volume" >/dev/null 2>&1 || { mark_erased "$volume" && pvremove -q "$volume"; } || exit
  disk=$(readlink -f "/sys/class/block/${volume##*/}")
  grep -qsx PARTNAME=mfsctl "$disk/uevent" || continue
  disk=${disk%/*}
  [ "$(ls -d "$disk/${disk##*/}"* | wc -l)" -eq 1 ] || continue
  # lvs, vgs and pvs also fail if LVM is broken, so the group may still exist and hold other volumes.
  [ "$(blkid -p -o value -s TYPE "$volume")" != LVM2_member ] || { echo "$volume is still a physical volume: see why pvs fails" >&2; exit 1; }
  wipefs -q -a "/dev/${disk##*/}" || exit
  blockdev --rereadpt "/dev/${disk##*/}" 2>/dev/null || :
done
