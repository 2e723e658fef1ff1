# Sets `pinned` to the release of the installed kernel that an administrator has chosen with
# proxmox-boot-tool, or by name in GRUB. Fails if there is none. It starts no process.
find_pinned_kernel() {
  for pin_file in /etc/kernel/next-boot-pin /etc/kernel/proxmox-boot-pin; do
    pinned=
    [ ! -r "$pin_file" ] || read -r pinned <"$pin_file"
    [ ! -f "/boot/vmlinuz-$pinned" ] || return 0
  done

  default_entry=
  [ ! -r /boot/grub/grub.cfg ] || while read -r line; do
    case $line in 'set default='*) default_entry=$line ;; menuentry\ *) break ;; esac
  done </boot/grub/grub.cfg
  [ ! -r /boot/grub/grubenv ] || while read -r line; do
    case $line in
    next_entry=?*) default_entry=$line && break ;;
    saved_entry=?*) case $default_entry in *saved_entry*) default_entry=$line ;; esac ;;
    esac
  done </boot/grub/grubenv

  for image in /boot/vmlinuz-[1-9]*; do
    pinned=${image#/boot/vmlinuz-}
    case ${default_entry%\"} in *"gnulinux-$pinned-advanced"* | *"Linux $pinned") return 0 ;; esac
  done
  return 1
}
