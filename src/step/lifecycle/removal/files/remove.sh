# Removes the files of mfsctl, and restores those that they replaced. Requires replace.sh.
back() { prepare "$2" && cat -- "$1" >"$draft" && replace "$(stat -c %a -- "$1")" "$(stat -c %U:%G -- "$1")" && rm -f -- "$1"; }
while [ "$1" != -- ]; do
  if [ -e "$1.packaged" ]; then back "$1.packaged" "$1"
  elif [ -e "$1.mfsctl-previous" ] && ! grep -q 'ritten by mfsctl' "$1.mfsctl-previous"; then back "$1.mfsctl-previous" "$1"
  else rm -f -- "$1"; fi || exit
  shift
done
shift
while [ "$1" != -- ]; do rm -f -- "$1.mfsctl-previous" "${1%/*}"/.mfsctl.??????; shift; done
shift
while [ "$1" != -- ]; do
  # Never delete the content of a file system that is mounted in the directory.
  ! grep -q " $1[ /]" /proc/mounts || { echo "something is mounted at $1: unmount it" >&2; exit 1; }
  rm -rf --one-file-system -- "$1" || exit
  shift
done
shift
rmdir -- "$@" 2>/dev/null
if [ -d /run/systemd/system ]; then systemctl daemon-reload; systemctl reset-failed 'mfs-*' 'moosefs-*' keepalived.service 2>/dev/null; fi
if [ -d /var/lib/mfs-ha ]; then find /var/lib/mfs-ha -mindepth 1 -maxdepth 1 ! -name split-brain ! -name set-aside -exec rm -rf {} +; rmdir /var/lib/mfs-ha 2>/dev/null; fi
rm -rf /var/lib/mfsctl/pending /var/lib/mfsctl/program /usr/local/lib/mfsctl /dev/shm/mfsctl-program-0 /var/tmp/mfsctl-program-0 && { rmdir /var/lib/mfsctl 2>/dev/null || :; }
