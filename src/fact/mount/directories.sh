# Prints =FILE DIRECTORY for each NFS export of a directory, then @DIRECTORY and up to ten of its
# entries. The arguments are the directories.
for d in "$@"; do
  for e in /etc/exports /etc/exports.d/*.exports; do
    [ -r "$e" ] || continue
    while read -r path _; do case $path in "$d" | "$d/" | "\"$d\"") echo "=$e $d" ;; esac; done <"$e"
  done
  [ -d "$d" ] || continue
  printf '@%s\n' "$d"
  [ "$d" != "${FROZEN_VOLUME-}" ] || continue
  n=0
  for f in "$d"/* "$d"/.[!.]* "$d"/..?*; do
    if [ -e "$f" ] || [ -L "$f" ]; then printf ' %s\n' "${f##*/}"; n=$((n + 1)); fi
    [ $n -lt 10 ] || break
  done
done
