[ -z "$3" ] || grep -qF " $3 " /proc/mounts || { echo "$3 is no longer mounted" >&2; exit 1; }
[ -e "$2" ] || exit 0
while read -r source target _ options _ || [ -n "$source" ]; do
    case $source,$options, in '#'* | *,noauto,*) continue ;; esac
    case $target in /?*) ;; *) continue ;; esac
    case $1/ in "${target%/}"/*) ;; *) continue ;; esac
    # /proc/mounts lists resolved paths, so a target behind a symlink needs mountpoint.
    { grep -qF " ${target%/} " /proc/mounts || mountpoint -q "$target"; } && continue
    echo "$target is not mounted, though $2 names its file system: run \`mount $target\` there; or delete that line if it is outdated" >&2
    exit 1
done <"$2"
