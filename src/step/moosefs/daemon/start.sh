if systemctl is-enabled --quiet "$1"; then
  [ "${2-}" != reload ] || systemctl daemon-reload || exit
else
  SYSTEMCTL_SKIP_SYSV=1 systemctl enable "$1" 2>/dev/null || systemctl enable "$1" || exit
fi
systemctl start "$1" && exit
systemctl status --no-pager --full --lines=10 "$1" >&2
exit 1
