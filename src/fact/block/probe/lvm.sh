# Prints the physical and logical volumes of LVM, or `failed`. Expects no variables.
if command -v pvs >/dev/null 2>&1; then
  echo '@ lvm'
  set -- --noheadings --separator '|' --units b --nosuffix -o
  lvm=$(pvs "$@" pv_name,vg_name,vg_attr,vg_free,vg_extent_size,lv_name,lv_size,lv_attr 2>/dev/null) || echo failed
  while read -r line; do
    pv=${line%%|*}
    # LVM may name a device by a link to it, whereas scans have links resolved.
    case $pv in /dev/*) pv=$(readlink -f "$pv") ;; '') continue ;; esac
    printf '%s\n' "$pv|${line#*|}"
  done <<END
$lvm
END
  # Of a RAID, thin or cached volume, pvs lists only the hidden parts, in brackets.
  case $lvm in *'|['*) lvs "$@" vg_name,lv_name,lv_size,lv_attr 2>/dev/null || echo failed ;; esac
fi
