is_listed() { grep -qF " $(printf '%s\n' "$1" | sed 's/ /\\040/g') " /proc/mounts; }
[ -z "$3" ] || is_listed "$3" || { echo "$3 is no longer mounted" >&2; exit 1; }
[ -e "$2" ] || exit 0
while read -r source target _ options _ || [ -n "$source" ]; do
    case $source,$options, in '#'* | *,noauto,*) continue ;; esac
    case $target in /?*) ;; *) continue ;; esac
    target=$(printf '%s\n' "$target" | sed 's/\\040/ /g')
    case $1/ in "${target%/}"/*) ;; *) continue ;; esac
    # /proc/mounts lists resolved paths, so a target behind a symlink needs mountpoint.
    { is_listed "${target%/}" || mountpoint -q "$target"; } && continue
    case $target in *' '*) target="'$target'" ;; esac
    echo "$target is not mounted, though $2 names its file system: run \`mount $target\` there; or delete that line if it is outdated" >&2
    exit 1
done <"$2"
