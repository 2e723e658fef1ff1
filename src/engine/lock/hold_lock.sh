umask 077
# mfsctl-lock
lock=$1 holder=$2 journal=$3

for dir in "${lock%/*}" "${journal%/*}"; do [ -d "$dir" ] || mkdir -p "$dir" || exit 1; done
exec 9>>"$lock" || exit 1
# A run that has just ended needs a moment on a busy node until its process is gone.
if ! flock -w 5 9; then
  printf 'busy %s\n' "$(cat "$lock.holder" 2>/dev/null)"
  exit 0
fi

# A scheduled DRBD verification pauses while this lock is held. Wait until its current slice ends.
slice=/run/mfs-jobs/verify.lock
[ ! -e "$slice" ] || flock -w 10 "$slice" true

now=$(date +%s) last=0
for ended in $(stat -c %Y "$lock.ended" "$journal" "$slice" 2>/dev/null); do
  [ "$ended" -le "$last" ] || last=$ended
done
if [ -e "$lock.holder" ]; then
  last=$now
  cat "$lock.holder" >"$lock.ended"
fi
if [ "$4" = again ]; then
  by=$(cat "$lock.ended" 2>/dev/null)
  case $by in '' | "$holder") ;; *) printf 'passed %s\n' "$by"; exit 0 ;; esac
fi

printf '%s\n' "$holder" >"$lock.holder"
trap 'printf "%s\n" "$holder" >"$lock.ended"; rm -f "$lock.holder"' EXIT
trap 'exit 1' HUP INT TERM
trap 'holder="somebody who ended the run before"; exit 1' USR1

renew_pause() {
  case $holder in *', restore-meta, since '* | *', split-brain resolve, since '*) ;; *) return ;; esac
  { read -r end why && read -r by; } 2>/dev/null </run/mfs-ha/hold || return
  case $holder=$why in "$by, $why, since "* | *', split-brain resolve, since '*=two-masters) ;; *) return ;; esac
  read -r up _ </proc/uptime
  left=$((end - ${up%.*}))
  [ "$left" -le 0 ] || [ "$left" -gt 2400 ] || /usr/local/sbin/mfs-ha hold 3600 "$why" "$by" </dev/null >/dev/null 2>&1 9>&-
}

echo "held $((now - last))"
while IFS= read -r -t 30 line; do
  case $line in
  "journal "*) printf '%s\n' "${line#journal }" >>"$journal" && dd if=/dev/null of="$journal" conv=nocreat,notrunc,fsync 2>/dev/null ;;
  end) exit 0 ;;
  unchanged) trap 'rm -f "$lock.holder"' EXIT; exit 0 ;;
  esac
  renew_pause
done
