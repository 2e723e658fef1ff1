# Prints the state of the port filter. Expects the ports of the node's roles as arguments.
[ $# -gt 0 ] || [ -e /etc/mfs-ports.conf ] || [ -e /usr/local/sbin/mfs-ports ] || return 0
if ! policies=$(ip xfrm policy list dir in 2>&1); then
  echo "failed $(printf '%s\n' "$policies" | head -n 1)"
  return 0
fi
# The policies of mfs-ports have these two priorities, whatever their ports are.
case $policies in *'priority 210000942'[12]*) echo policies ;; esac

[ -e /etc/mfs-ports.conf ] || return 0
if /usr/local/sbin/mfs-ports check >/dev/null 2>&1; then echo loaded; fi
while read -r port _; do
  case $port in '' | *[!0-9]*) continue ;; esac
  case " $* " in *" $port "*) continue ;; esac
  if ss -ltnp "sport = :$port" 2>/dev/null | grep -q '(("mfs'; then echo "lingering $port"; fi
done </etc/mfs-ports.conf
