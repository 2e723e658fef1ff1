pending=$1 kept='' written=0
shift
trap 'rm -f -- "$draft" "$kept"; [ "$written" = 0 ] || echo "$IN_PLACE$written" >&2' EXIT
trap 'exit 1' HUP INT TERM

while [ $# -gt 0 ]; do
  path=$1 mode=$2 owner=$3 group=$4 length=$5 sum=$6 before=$7 marks=$8
  shift 8

  umask 022
  [ -d "${path%/*}/" ] || mkdir -p -- "${path%/*}/"
  umask 077
  prepare "$path"
  head -c "$length" >"$draft"
  [ "$(sha256sum <"$draft")" = "$sum  -" ] || { echo "content arrived damaged" >&2; exit 1; }

  if [ -e "$path" ]; then now=$(sha256sum <"$path"); else now=-; fi
  now=${now%% *}
  for sample in "$path.sample" "$path.dist"; do
    [ "$before" != - ] || [ ! -f "$sample" ] || [ "$now  -" != "$(sha256sum <"$sample")" ] || now=-
  done
  if [ "$now" != "$before" ] && [ "$now" != "$sum" ]; then echo "$CHANGED" >&2; exit 1; fi

  while [ "$marks" -gt 0 ]; do
    [ -d "$pending" ] || mkdir -p -- "$pending"
    : >"$pending/$1"
    shift
    marks=$((marks - 1))
  done

  if [ "$now" != - ] && [ "$now" != "$sum" ]; then
    kept=$(mktemp -- "${path%/*}/.mfsctl.XXXXXX")
    cp -p -- "$path" "$kept"
    if grep -qiE '^[^#!]*(auth_code|auth_pass|secret|passw|md5pass|://[^/ ]*@)' "$kept"; then
      chgrp -- "$group" "$kept"
      chmod -- o-rwx "$kept"
    fi
    mv -f -- "$kept" "$path.mfsctl-previous"
  fi

  replace "$mode" "$owner:$group"
  written=$((written + 1))
done
trap - EXIT
