# Prints KEY=VALUE lines: the boot id, the kernel of the next boot and its DRBD version.
# If $1 is true, it also prints why the node needs a reboot.
read -r running </proc/sys/kernel/osrelease || exit
if find_pinned_kernel; then image=/boot/vmlinuz-$pinned; else image=$(grubby --default-kernel 2>/dev/null); fi
[ -f "$image" ] || image=$(printf '%s\n' /boot/vmlinuz-[1-9]* | sort -V | tail -n 1)
if [ -f "$image" ]; then next=${image##*/vmlinuz-}; else next=$running; fi
echo "id=$(cat /proc/sys/kernel/random/boot_id)"
echo "next=$next"
echo "drbd=$(modinfo -k "$next" -F version drbd 2>/dev/null)"
[ "$1" = true ] || exit 0
if [ -e /run/reboot-required ]; then
  echo "reason=a package has requested it"
elif [ "$next" != "$running" ]; then
  echo "reason=kernel $next is installed, and $running is running"
elif [ -f "$image" ] && [ "$(stat -c %Z "$image")" -gt "$(sed -n 's/^btime //p' /proc/stat)" ]; then
  echo "reason=kernel $running was updated after the boot"
elif [ -e /etc/redhat-release ] && ! { needs-restarting -r || dnf needs-restarting -r; } >/dev/null 2>&1; then
  echo "reason=needs-restarting does not confirm that the running system is current"
fi
