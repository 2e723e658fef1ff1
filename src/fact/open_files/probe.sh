# Prints `idle` if no process has opened or mapped a file on a FUSE mount. Expects no variables.
grep -qs '^mnt_id:' /proc/self/fdinfo/1 || return 0
mounts=$(grep -shE ' - fuse[ .]' /proc/[0-9]*/mountinfo | cut -d' ' -f1,3 | sort -u)
[ -n "$mounts" ] || return 0
patterns=$(printf '%s\n' "$mounts" | while IFS=' :' read -r id major minor; do
  printf '^mnt_id:[[:space:]]*%s$\n^[^ ]* [^ ]* [^ ]* %02x:%02x \n' "$id" "$major" "$minor"
done)
timeout -k 1 10 grep -rqsE -e "$patterns" /proc/[0-9]*/fdinfo /proc/[0-9]*/maps
case $? in 1 | 2) echo idle ;; esac
