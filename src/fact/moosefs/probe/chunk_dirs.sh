# Prints the sections `space` and `contents` for the chunk directories, which are the arguments.
# Expects the function `section`.
section space; stat -f -c '%S|%b|%a|%n' -- "$@" 2>/dev/null
section contents; for d in "$@"; do
  (cd -P "$d" 2>/dev/null && [ "$PWD" != "$d" ] && echo "resolved|$d|$PWD")
  [ ! -e "$d/.sync-writes" ] || echo "sync|$d"
  [ ! -e "$d/.write-intents" ] || echo "intents|$d"
  if [ -e "$d/.metaid" ] || [ -e "$d/.lock" ]; then echo "used|$d"; continue; fi
  n=0
  for e in "$d"/*; do
    case ${e##*/} in
      '*'|lost+found|[0-9A-F][0-9A-F]) ;;
      *)
        printf 'foreign|%s|%s\0' "$d" "${e##*/}" | tr '\n\0' '?\n'
        n=$((n+1)); [ $n -lt 3 ] || break ;;
    esac
  done
done
