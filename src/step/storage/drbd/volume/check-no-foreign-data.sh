# usage: check-no-foreign-data.sh DEVICE NEW_VOLUME_TAG
test -b "$1" || { echo "$1: no such block device" >&2; exit 1; }
found=$(blkid -p -o value -s TYPE -s PTTYPE "$1"); status=$?
if [ "$found" != drbd ] && is_nine "$1"; then
  [ "$status" -eq 2 ] && lvs --noheadings -o lv_tags "$1" | grep -qw "$2" || exit 0
  dd if=/dev/zero of="$1" bs=4096 seek=$((sectors / 8 - 1)) count=1 conv=notrunc,fsync 2>/dev/null || exit
fi
case $found in
drbd) exit 0 ;;
'')
  [ "$status" -ne 2 ] || ! cmp -s -n 69632 "$1" /dev/zero || exit 0
  if [ "$status" -eq 2 ] && lvs --noheadings -o lv_tags "$1" | grep -qw "$2"; then
    dd if=/dev/zero of="$1" bs=69632 count=1 conv=notrunc,fsync 2>/dev/null
    exit
  fi
  found='data of an unknown kind'
  ;;
esac
echo "$1 holds $found: nothing is written over it" >&2
exit 1
