#!/bin/sh
# Written by mfsctl. Closes the ports in /etc/mfs-ports.conf to all sources but the listed ones.
#
# usage: mfs-ports load [FILE]    make the kernel's policies match the file
#        mfs-ports check [FILE]   succeed if they match
#        mfs-ports unload         delete the policies
#
# The filter consists of XFRM policies, which no firewall flushes. Their priorities identify them,
# and rank them below those of IPsec and below the HA agent's hold on clients.
set -u
config=${2:-/etc/mfs-ports.conf}
allow='priority 2100009421 action allow'
block='priority 2100009422 action block'

# Prints the policies that the file asks for, as arguments of `ip xfrm policy add`.
#
# The kernel keeps one policy for each selector. IPv4 is blocked in two halves, because the HA
# agent's hold has the selector for the whole. Only IPv4 exempts the loopback interface by itself.
wanted_policies() {
  has_ipv6=0
  [ ! -e /proc/net/if_inet6 ] || has_ipv6=1

  awk -v allow="$allow" -v block="$block" -v has_ipv6=$has_ipv6 '
    function policy(source, destination, verdict) {
      print "src", source, "dst", destination, "proto tcp dport", $1, "dir in", verdict
    }
    { sub(/#.*/, "") }
    NF == 0 || /[ \t]0\.0\.0\.0\/0/ { next }
    {
      for (i = 2; i <= NF; i++) policy(index($i, "/") ? $i : $i "/32", "0.0.0.0/0", allow)
      policy("0.0.0.0/0", "0.0.0.0/1", block)
      policy("0.0.0.0/0", "128.0.0.0/1", block)
      if (!has_ipv6) next
      policy("::1/128", "::/0", allow)
      policy("::/0", "::/0", block)
    }' "$config"
}

# Prints the filter's policies in the kernel, in the same form.
loaded_policies() {
  listing=$(ip -o xfrm policy list dir in) || return
  printf '%s\n' "$listing" | awk -v allow="$allow" -v block="$block" '
    $5 == "proto" && $7 == "dport" && match($0, /priority [0-9]+/) {
      verdict = substr($0, RSTART, RLENGTH) " action " (/action block/ ? "block" : "allow")
      if (verdict == allow || verdict == block) {
        print "src", $2, "dst", $4, "proto tcp dport", $8, "dir in", verdict
      }
    }'
}

# subtract LINES OTHER_LINES: prints each of LINES that is not among OTHER_LINES, once.
subtract() {
  printf '%s\n-\n%s\n' "$2" "$1" | awk '$0 == "-" { shown = 1; next } NF && !seen[$0]++ && shown'
}

# change add|delete VERDICT POLICIES: adds or deletes those POLICIES that have this VERDICT.
change() {
  printf '%s\n' "$3" | while read -r policy; do
    case $policy in *"$2") ;; *) continue ;; esac
    [ "$1" = add ] || policy=${policy% priority *}
    # shellcheck disable=SC2086 # a list of arguments
    ip xfrm policy "$1" $policy || { echo "mfs-ports: cannot $1 the policy $policy" >&2; exit 1; }
  done
}

# Keeps outgoing connections from using a filtered port as their own, which would block the replies.
reserve_ports() {
  range=$(cat /proc/sys/net/ipv4/ip_local_port_range) || return
  ports=$(printf '%s\n' "$wanted" | awk -v range="$range" '
    BEGIN { split(range, limit) }
    NF && $8 >= limit[1] + 0 && $8 <= limit[2] + 0 && !seen[$8]++ { printf ",%s", $8 }')
  [ -n "$ports" ] || return 0

  setting=/proc/sys/net/ipv4/ip_local_reserved_ports
  ports=$(cat $setting)$ports
  echo "${ports#,}" >$setting
}

case ${1-} in
  load | check) wanted=$(wanted_policies) || exit ;;
  unload) wanted= ;;
  *) echo 'usage: mfs-ports load|check|unload' >&2; exit 2 ;;
esac
loaded=$(loaded_policies) || exit
missing=$(subtract "$wanted" "$loaded")
outdated=$(subtract "$loaded" "$wanted")

if [ "$1" = check ]; then
  [ -z "$missing$outdated" ]
  exit
fi

# In this order, a source that stays admitted is never blocked, and no other is ever admitted.
change add "$allow" "$missing" && change add "$block" "$missing" &&
  change delete "$block" "$outdated" && change delete "$allow" "$outdated" || exit
reserve_ports || echo 'mfs-ports: cannot add the ports to net.ipv4.ip_local_reserved_ports' >&2
