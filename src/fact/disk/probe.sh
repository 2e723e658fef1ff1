# Prints `disk` and `origin` lines for each whole disk, then `id` and `same` lines for the links to
# block devices. Expects no variables.
many() { read -r u 2>/dev/null <"$1/dm/uuid" && case $u in mpath-*) true ;; *) false ;; esac; }
origin() {
  held=
  for l in "$2"/slaves/*; do [ ! -e "$l" ] || { (origin "$1" "$l"); held=1; }; done
  [ -z "$held" ] || return 0
  t=
  for l in "$2"/device/transport "$2"/device/nvme*/transport; do [ ! -f "$l" ] || read -r t <"$l"; done
  echo "origin $1 $(readlink -f "$2") $t"
}
for d in /sys/block/*; do
  n=${d##*/} m=
  case $n in loop* | ram* | zram* | sr* | fd* | nbd* | drbd*) continue ;; esac
  p=/dev/$n
  case $n in
    *!*) p=/dev/${n%%!*}/${n#*!} ;;
    dm-*) many "$d" && read -r m <"$d/dm/name" || continue; p=/dev/mapper/$m m=multipath ;;
  esac
  for h in "$d"/holders/*; do if many "$h"; then continue 2; fi; done
  read -r s <"$d/size" && [ "$s" -gt 0 ] || continue
  [ -n "$m" ] || read -r m 2>/dev/null <"$d/device/model"
  echo "disk $p $s $m"
  origin "$p" "$d"
done
for l in /dev/disk/by-id/*; do
  [ ! -b "$l" ] || echo "id $(readlink -f "$l") $l"
done
for l in /dev/mapper/*; do
  [ ! -L "$l" ] || echo "same $(readlink -f "$l") $l"
done
:
