# Prints KEY VALUE lines for `mfsctl doctor`. Arguments: node address, host name of the virtual IP,
# peer address, master unit, metadata directory, metalogger directory, files with secrets...
interface=$(ip -o -4 addr show 2>/dev/null | while read -r _ name _ address _; do case $address in ("$1"/*) echo "$name"; break; esac; done)
mtu=
if [ -n "$interface" ] && [ -r "/sys/class/net/$interface/mtu" ]; then read -r mtu <"/sys/class/net/$interface/mtu"; echo "mtu $interface $mtu"; fi
getent ahostsv4 "$2" 2>/dev/null | { read -r address _ && echo "name $address"; }
if [ -n "$3" ] && [ -n "$mtu" ] && command -v ping >/dev/null 2>&1; then
  small=lost; full=lost
  ping -q -c 1 -W 2 "$3" >/dev/null 2>&1 && small=ok
  [ $small = lost ] || { ping -q -c 2 -i 0.3 -W 2 -M do -s $((mtu - 28)) "$3" >/dev/null 2>&1 && full=ok; }
  echo "ping $small $full"
fi
if [ -n "$4" ]; then
  systemctl show -p LoadState,Type,PIDFile,TimeoutStartUSec,TimeoutStopUSec,Restart -- "$4" 2>/dev/null | while IFS= read -r line; do echo "unit $line"; done
  for f in /etc/rc[2-5].d/S*moosefs-master /etc/rc[2-5].d/S*mfsmaster /etc/rc.d/rc[2-5].d/S*moosefs-master /etc/rc.d/rc[2-5].d/S*mfsmaster; do
    [ ! -e "$f" ] || echo "starter rc $f"
  done
  grep -lsE '^[^#]*(mfsmaster([[:space:]]+-[^[:space:]]+)*[[:space:]]+(start|-a)|moosefs-master)' /etc/rc.local /etc/rc.d/rc.local /etc/crontab \
    /etc/cron.d/* /var/spool/cron/* /var/spool/cron/crontabs/* 2>/dev/null | while IFS= read -r f; do echo "starter line $f"; done
  { iptables -S INPUT; nft list ruleset; } 2>/dev/null | head -n 400 | while IFS= read -r line; do echo "rule $line"; done
fi
if [ -e /sys/fs/selinux/enforce ]; then
  # Without auditd, the denials are only in the journal.
  {
    LC_ALL=C timeout 10 ausearch --input-logs -m avc,user_avc -ts today
    timeout 10 journalctl -q --since today -o cat _TRANSPORT=kernel _TRANSPORT=audit
  } 2>/dev/null | grep -E 'avc: +denied .*(comm="(keepalived|mfs|drbd|program")|mfs-|moosefs|path="[^"]*/(mfs|drbd)|:(drbd|keepalived)_)' |
    sed -E 's/^.*denied +//; s/ (pid|ino)=[0-9]+//g; s/ +/ /g' | sort -u |
    awk 'NR <= 20 { print "denial " $0 } END { if (NR > 20) print "denial " NR - 20 " further kinds of access" }'
fi
torn() {
  [ -n "$(tail -q -c 1 -- "$@" 2>/dev/null | od -An -v -tx1 | tr -d ' \n' | sed 's/0a//g')" ] || return 0
  for f; do
    [ ! -s "$f" ] || [ "$(tail -c 1 -- "$f" | od -An -tx1 | tr -d ' ')" = 0a ] || echo "torn $f"
  done
}
data=$5
[ -z "${FROZEN_VOLUME-}" ] || data=
[ -z "$data" ] || torn "$data"/changelog.[1-9]*.mfs
[ -z "$6" ] || torn "$6"/changelog_ml.[1-9]*.mfs
if [ -n "$6" ]; then
  # The changelogs that were downloaded with the metadata can fill a gap. The newest changelogs are
  # read first, because the timeout may end the search.
  had=$(tail -q -n 1 -- "$6"/changelog_ml_back.[01].mfs 2>/dev/null | cut -d: -f1 | sort -n | tail -n 1)
  # A change that was appended to a truncated id seems to have too high an id. The next line then
  # shows where the gap ends.
  timeout 5 awk -F: -v had="$had" 'function tell() { if (gap > had + 1 && told++ < 100) { print "gap", gap, file; fflush() }; gap = 0 }
    FNR == 1 { tell(); last = 0; file = FILENAME }
    /^[0-9]+: / { if ($1 < gap) gap = $1; tell(); if (last && $1 > last + 1) gap = $1; last = $1 }
    END { tell() }' \
    "$6"/changelog_ml.[0-9].mfs "$6"/changelog_ml.[12][0-9].mfs 2>/dev/null
fi
shift 6
for f; do shift; set -- "$@" "$f.mfsctl-previous"; done
[ -z "$data" ] || set -- "$@" "$data/.mfsmaster_info.txt"
for f; do
  [ ! -f "$f" ] || ! grep -qsiE '^[^#!]*(auth_code|auth_pass|secret|passw|md5pass)' "$f" || stat -c 'file %a %n' -- "$f"
done
:
