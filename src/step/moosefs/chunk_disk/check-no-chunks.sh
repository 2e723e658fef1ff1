node=$1
shift
for dir; do
    [ -e "$dir" ] || grep -qF " $(printf '%s\n' "$dir" | sed 's/ /\\040/g') " /proc/mounts || continue
    chunk=$(timeout 20 find "$dir/" -mindepth 2 -maxdepth 2 -name 'chunk_*' -print -quit) && [ -z "$chunk" ] && continue
    case $dir in *' '*) dir="'$dir'" ;; esac
    echo "put $dir back into the disks of $node in the inventory; \`mfsctl disk remove $node $dir\` moves its chunks elsewhere first" >&2
    exit 1
done
