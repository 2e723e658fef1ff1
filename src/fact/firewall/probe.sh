# Prints the active firewall, then its current (`now`) and permanent (`kept`) rules.
# Expects the address of the node in $1.
name=$(ip -o -4 addr show 2>/dev/null | while read -r _ name _ address _; do case $address in ("$1"/*) echo "$name"; break; esac; done)
if command -v firewall-cmd >/dev/null 2>&1 && systemctl is-active --quiet firewalld 2>/dev/null; then
  firewall-cmd --permanent --list-all-zones | {
    all=$(firewall-cmd --list-all-zones </dev/null)
    zone=$(printf '%s\n' "$all" | awk -v "name=$name" '
      /^[^ \t]/ { zone = $1 }
      $1 == "interfaces:" { for (i = 2; i <= NF; i++) if ($i == name) print zone }')
    [ -n "$zone" ] || zone=$(firewall-cmd --get-default-zone </dev/null)
    echo "firewalld $zone"
    printf '%s\n' "$all" | while IFS= read -r line; do
      printf 'now %s\n' "$line"
      case $line in *sources:*ipset:*) ;; *) continue ;; esac
      for source in $line; do
        case $source in ipset:*) ;; *) continue ;; esac
        echo "now   sources: $(firewall-cmd --ipset="${source#ipset:}" --get-entries 2>/dev/null </dev/null | head -n 10000 | tr '\n' ' ')"
      done
    done
    sed 's/^/kept /'
  }
elif command -v ufw >/dev/null 2>&1 && grep -qsix 'ENABLED=yes' /etc/ufw/ufw.conf; then
  echo ufw
  LC_ALL=C ufw status | sed "s/ on $name  *ALLOW  *Anywhere/ ALLOW 0.0.0.0\/0/; s/^/now /"
else
  # nft does not list the rules of legacy iptables. Those are queried only if their table exists,
  # because the query would create it.
  {
    nft list ruleset || iptables -S INPUT
    [ ! -e /proc/net/ip_tables_names ] || ! grep -qs filter /proc/net/ip_tables_names || "$(command -v iptables-legacy || echo iptables)" -S INPUT
  } 2>/dev/null | head -n 20000 | awk -v "name=$name" '
    { sub(/^[ \t]+/, ""); gsub(/counter packets [0-9]+ bytes [0-9]+ /, "") }
    /^table / { family = $2; table = $3 }
    /^chain / { place = family " " table " " $2; input = last = 0 }
    /hook input/ { input = family == "ip" || family == "inet" }
    /^(drop|reject)( |$)/ { last = 1 }
    input && (/hook input.*policy drop/ || /^(drop|reject)( |$)/) {
      if (place != "ip filter INPUT") strict = "nftables " place
      else if (!strict) strict = "iptables"
    }
    input && !last && /^jump / { caller[family " " table " " $2] = place }
    !last && / accept/ {
      sub("^iif(name)? \"" name "\" ", "ip saddr 0.0.0.0/0 ")
      if (/ip saddr |comment "mfsctl: /) { rule[++n] = $0; chain[n] = place }
    }
    /^-P INPUT DROP/ || /^-A INPUT -j (DROP|REJECT)/ { if (!strict) strict = "iptables" }
    END {
      if (strict) print strict
      for (i = 1; i <= n; i++) if (strict == "nftables " chain[i] || strict == "nftables " caller[chain[i]]) print "now " rule[i]
    }'
fi
:
