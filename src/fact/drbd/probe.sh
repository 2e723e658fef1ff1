echo @proc; well=no nine=no FROZEN_VOLUME=
if [ -r /proc/drbd ]; then
  while IFS= read -r line; do
    printf '%s\n' "$line"
    case $line in 'version: 9'*) nine=yes ;; *" $2: cs:Connected "*" ds:UpToDate/UpToDate "*) well=yes ;; esac
    case " $line" in *" $2: cs:"*" ro:Primary/"*" s"[-a]*) export FROZEN_VOLUME="$4" ;; esac
  done </proc/drbd
fi
echo @available; modinfo -F version drbd 2>/dev/null
device=$(readlink -f "$3"); size=/sys/class/block/${device##*/}/size
echo @sectors; [ ! -b "$device" ] || [ ! -r "$size" ] || { read -r size <"$size" && echo "$size"; }
echo @others; for f in /etc/drbd.d/*.res; do [ ! -e "$f" ] || [ "$f" = "/etc/drbd.d/$1.res" ] || echo "$f"; done
if [ ! -e "/etc/drbd.d/$1.res" ]; then
  echo @defined; sed 's/shared-secret[[:space:]]*"[^"]*"//; s/shared-secret[^;]*//' /etc/drbd.d/*.res 2>/dev/null
fi
if [ $well = no ] && [ -r /proc/drbd ] && command -v drbdsetup >/dev/null; then
  echo @setup
  if [ $nine = yes ]; then
    # It waits for any command of DRBD that hangs, and before 9.1.21 and 9.2.10 not even SIGKILL ends it.
    if said=$(bounded 5 drbdsetup status --json); then
      printf '%s\n' "$said"
      # Without --verbose it has a word for connection and replication only where something is amiss.
      case $(timeout 5 drbdsetup status "$1" 2>/dev/null) in
      *' role:Primary suspended:'*) export FROZEN_VOLUME="$4" ;;
      *connection:* | *replication:*) ;;
      *' disk:UpToDate'*peer-disk:UpToDate*) well=yes ;;
      esac
    fi
  fi
fi
# Debian's kernels have 8.4 themselves, which is loaded where 9 was not built for them.
generation() {
  module=$(modinfo -k "$1" -F version drbd 2>/dev/null) || return
  case $module in 9*) echo 9 ;; *) echo 8 ;; esac
}
# Sets `next` to the kernel of the next boot. Fails if that is the running one, which is usually
# decided without starting a process.
find_other_next_kernel() {
  if find_pinned_kernel; then
    next=$pinned
    [ "$next" != "$running" ]
    return
  fi

  next=/boot/vmlinuz-$running
  for image in /boot/vmlinuz-[1-9]*; do [ ! "$image" -nt "$next" ] || next=$image; done
  next=${next#/boot/vmlinuz-}
  [ "$next" != "$running" ] && [ "$(printf '%s\n' "$running" "$next" | sort -V | tail -n 1)" = "$next" ] &&
    [ "$(grubby --default-kernel 2>/dev/null)" != "/boot/vmlinuz-$running" ]
}
read -r running </proc/sys/kernel/osrelease
if find_other_next_kernel && now=$(generation "$running") && [ "$(generation "$next")" != "$now" ]; then
  echo @next-without; echo "$next"
fi
if [ $well = yes ]; then
  echo @backing; echo drbd
  return 0
fi
echo @backing; looked=0
if [ -b "$device" ]; then
  # A disk that hangs is not asked twice, and is nothing to make anew.
  type=$(bounded 10 blkid -p -o value -s TYPE "$device"); looked=$?
  [ $looked -ge 124 ] || table=$(blkid -p -o value -s PTTYPE "$device" 2>/dev/null)
  if [ $looked -ge 124 ]; then echo 'no answer'
  elif [ "$type" != drbd ] && is_nine "$device"; then echo drbd
  elif [ -n "$type" ]; then echo "$type"
  elif [ -n "$table" ]; then echo "$table partition table"
  # blkid finds nothing on a disk that it cannot read.
  elif is_nine "$device"; [ $? -ne 1 ]; then echo 'no answer'
  else blkid -p "$device" >/dev/null 2>&1; case $? in 2) echo blank ;; *) echo 'several signatures' ;; esac
  fi
fi
if [ -e "/etc/drbd.d/$1.res" ] && command -v drbdadm >/dev/null; then
  # Read by people alone, in support bundles.
  echo @objection; timeout 5 drbdadm sh-dev "$1" 2>&1 >/dev/null
  echo @generation; [ $looked -ge 124 ] || bounded 5 drbdadm get-gi "$1"
fi
echo @kernel
# Other resources are refused, and agree, by themselves.
dmesg 2>/dev/null | grep -E "drbd $1[:/ ]|drbd$2[: ]" |
  grep -E -e 'Authentication of peer failed|size is too small|Split-Brain detected|[Uu]nrelated data|incompatible ' \
    -e 'cram-hmac|expected AuthChallenge|Peer authenticated' | tail -n 3
return 0
