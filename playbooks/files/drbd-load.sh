# Loads DRBD's kernel module, or explains why it cannot be loaded. If the module's package has
# installed a newer kernel, a reboot helps. If only older kernels have the module, as after a system
# update, it does not.
#
# usage: drbd-load.sh [MODULES_DIRECTORY [OS_RELEASE_FILE]]
modules=${1:-/lib/modules} os_release=${2:-/etc/os-release}
said=$(modprobe drbd 2>&1 </dev/null) && exit 0
echo "$said" >&2
keys="Secure Boot refuses the module: enrol the key that signed it with \`mokutil --import\` and reboot (ELRepo's key is in its package elrepo-release, under /etc/pki/elrepo; DKMS's is /var/lib/dkms/mok.pub, on Ubuntu /var/lib/shim-signed/mok/MOK.der), or switch Secure Boot off"
case $said in
*'key not available'* | *'Key was rejected'*)
    echo "$keys" >&2
    exit 1
    ;;
*'Operation not permitted'*)
    # Only a reboot resets kernel.modules_disabled. systemd sets it after it has loaded the modules
    # in /etc/modules-load.d.
    echo "if \`sysctl kernel.modules_disabled\` says 1, no module can be loaded any more: reboot this node, which now loads DRBD's before that, then run this again. If it says 0, $keys" >&2
    exit 1
    ;;
esac
running=$(uname -r) newer='' older='' gone=''
for module in "$modules"/*/*/drbd*/drbd.ko* "$modules"/*/kernel/drivers/block/drbd/drbd.ko* "$modules"/*/updates/dkms/drbd.ko* "$modules"/*/extra/drbd.ko*; do
    [ -e "$module" ] || continue
    kernel=${module#"$modules"/}
    kernel=${kernel%%/*}
    [ "$kernel" != "$running" ] || exit 1
    # ELRepo's package creates the directory of the kernel that it was built for, even if that
    # kernel is not installed.
    if [ ! -e "$modules/$kernel/modules.builtin" ]; then
        gone=$kernel
    elif [ "$(printf '%s\n' "$running" "$kernel" | sort -V | tail -n 1)" = "$kernel" ]; then
        newer=$kernel
    else
        older=$kernel
    fi
done
case $(uname -v) in
*-Ubuntu*)
    case $running in
    *-kvm)
        echo "Ubuntu's kernel for KVM, $running, has no DRBD in any package: install another one with \`apt-get install linux-image-extra-virtual\`, take this one away with \`apt-get purge 'linux-image*-kvm'\` (apt asks whether to abort that: no), reboot this node, then run this again" >&2
        exit 1
        ;;
    esac
    # Since 25.10, one package has all modules.
    release=$(sed -n 's/^VERSION_ID="\([0-9]*\)\.\([0-9]*\)"$/\1\2/p' "$os_release")
    if [ "${release:-0}" -ge 2510 ]; then
        echo "this kernel's modules are incomplete: \`apt-get install --reinstall linux-modules-$running\`, then run this again" >&2
        exit 1
    fi
    # Also suggest the metapackage, without which future kernels would lack the module too.
    later=$(dpkg-query -W 'linux-image-virtual*' 2>/dev/null | sed -n 's/^linux-image-\(virtual[^[:space:]]*\)[[:space:]]\{1,\}[0-9].*/linux-image-extra-\1/p' | tail -n 1)
    echo "Ubuntu has DRBD's module for this kernel in another package: \`apt-get install linux-modules-extra-$running ${later:-linux-modules-extra-${running##*-}}\`, then run this again" >&2
    exit 1
    ;;
esac
if [ -n "$newer" ]; then
    echo "DRBD's module is for the kernel $newer, but $running runs: reboot this node, then run this again; if the cluster serves, reboot one master at a time" >&2
elif [ -n "$older$gone" ]; then
    get='install the package that has it for this kernel' back="choose $older in the boot menu"
    if command -v dkms >/dev/null; then
        get="build it with \`dkms autoinstall\`, which needs this kernel's headers"
    elif command -v grubby >/dev/null; then
        get="\`yum update 'kmod-drbd*'\`"
    fi
    ! command -v grubby >/dev/null || back="\`grubby --set-default /boot/vmlinuz-$older\` and reboot"
    if [ -n "$older" ]; then
        echo "DRBD's module is for the older kernel $older, but $running runs, and would after a reboot: $get, then run this again; if there is none, go back to the older kernel: $back" >&2
    else
        echo "DRBD's module is for the kernel $gone, which is not installed, and does not fit $running: $get, then run this again; if there is none, install the kernel $gone and boot that" >&2
    fi
fi
exit 1
