# Prints three parts: the identity, clock and free space of the host, its memory, and its
# distribution. The arguments are further directories whose free space is wanted.
read -r n </proc/sys/kernel/hostname; echo "$n"
date +%s.%N
[ -d /run/systemd/system ] && echo systemd || echo sysv
# A function, so that `set` does not replace the directories.
print_instance_id() {
  read -r boot </proc/sys/kernel/random/boot_id && read -r first </proc/1/stat &&
    set -- ${first##*") "} && echo "machine $boot ${20}"
}
print_instance_id 2>/dev/null
[ ! -d /sys/fs/cgroup/systemd ] || [ -e /sys/fs/cgroup/cgroup.controllers ] || echo cgroup-v1
if [ -e /sys/fs/selinux/class/file ]; then
  echo selinux
  printf system_u:object_r:mfsctl_module_t:s0 2>/dev/null >/sys/fs/selinux/context &&
    echo selinux-module
fi
for d do shift; [ "$d" = "${FROZEN_VOLUME-}" ] || set -- "$@" "$d"; done
df -P -k / /var /run "$@" 2>/dev/null
echo ---
set -- /etc/os-release; [ -r "$1" ] || set -- /etc/redhat-release
cat /proc/meminfo - "$1" 2>/dev/null <<END
---
END
:
