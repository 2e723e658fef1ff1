# Defines `inspect DEVICE`, which prints DEVICE user|data|unreadable TEXT.
# Expects `is_nine` and the functions of block-device.sh.
inspect() {
  case $1 in
    /dev/drbd*) ! grep -q "^$1 " /proc/mounts || return ;;
    *) held=$(is_mounted_or_held "$1"); case $? in 0) return ;; 2) echo "$1 user $held" ;; esac ;;
  esac
  signature=$(blkid -p -o value -s TYPE -s PTTYPE "$1" 2>&1) node=$(readlink -f "$1")
  if grep -qs '^LVM-' "/sys/class/block/${node##*/}/dm/uuid" && { [ "$signature" = drbd ] || is_nine "$1"; }; then return; fi
  case $1 in /dev/drbd*) ;; *) list_users "$1" 3 | while read -r user; do echo "$1 user $user"; done ;; esac
  [ -z "$signature" ] || return
  data=$(find_foreign_data "$1") || echo "$1 unreadable read errors"
  [ -z "$data" ] || echo "$1 data $data"
}
