# Prints `journal` or `files`, then new log lines until file descriptor 3 reaches its end.
# Expects the function `has_journal`. The arguments are passed to journalctl.
if has_journal; then
  echo journal
  journalctl "$@" &
else
  echo files
  set --
  for f in /var/log/messages /var/log/syslog; do [ ! -f "$f" ] || set -- "$@" "$f"; done
  [ $# -gt 0 ] || exit 3
  tail -q -n 0 -F -- "$@" 2>/dev/null &
fi
log=$!
(while IFS= read -r _; do :; done; kill "$log") <&3 >/dev/null 2>&1 &
wait "$log"
status=$?
kill $! 2>/dev/null
exit $status
