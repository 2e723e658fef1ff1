//! Which firewall is active on a node, and what it lets in. Where none drops anything there is nothing to know.

use std::net::Ipv4Addr;

use super::{FactError, Question};

/// The section's name.
pub const NAME: &str = "firewall";

/// What keeps the rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Keeper {
    /// Nothing is dropped.
    #[default]
    Nobody,
    /// firewalld, and the zone of the node's interface.
    Firewalld(String),
    Ufw,
    /// nftables' own rules, and the chain that drops: `inet filter input`.
    Nftables(String),
    /// Rules made with iptables, by whatever.
    Iptables,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Firewall {
    pub keeper: Keeper,
    /// What is in force, as they print it: firewalld's zones, ufw's status, or nftables' rules of ours and those by which its chain lets
    /// in addresses.
    pub now: Vec<String>,
    /// What comes back after a boot, where that is told apart.
    pub kept: Vec<String>,
}

/// `$1` address of the node. firewalld and ufw write their rules with iptables or nftables, so they are asked first. What is in the sets
/// that firewalld's zones are bound to (`sources: ipset:NAME`) follows as one more line of sources. Each firewall-cmd starts
/// Python, which is slow: no more of them than needed, and the two that always are run side by side. What ufw and nftables let in through
/// the interface of the node's address is told as from 0.0.0.0/0: nothing of the cluster comes another way. Within `$(…)` a pattern of
/// `case` has both parentheses: bash 4.2 can take a single one for the end of it.
const SCRIPT: &str = r#"name=$(ip -o -4 addr show 2>/dev/null | while read -r _ name _ address _; do case $address in ("$1"/*) echo "$name"; break; esac; done)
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
  # nft does not tell the rules of an iptables that has tables of its own; asking for these where there are none would make them.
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
"#;

pub fn ask(address: Ipv4Addr) -> Question {
    Question { name: NAME.to_owned(), script: format!("set -- {address}\n{SCRIPT}") }
}

pub fn parse(answer: &str) -> Result<Firewall, FactError> {
    let mut found = Firewall::default();
    for line in answer.lines() {
        let (key, value) = line.split_once(' ').unwrap_or((line, ""));
        match key {
            "now" => found.now.push(value.to_owned()),
            "kept" => found.kept.push(value.to_owned()),
            "firewalld" => found.keeper = Keeper::Firewalld(value.to_owned()),
            "ufw" => found.keeper = Keeper::Ufw,
            "nftables" => found.keeper = Keeper::Nftables(value.to_owned()),
            "iptables" => found.keeper = Keeper::Iptables,
            _ => return Err(FactError::new(NAME, "the keeper of the rules, or a rule", line)),
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    /// What the question finds with these programs, and with `ufw.conf` and `names` (of iptables' tables) beside them.
    fn asked(dir: &Folder) -> Firewall {
        let script = ask("10.0.0.1".parse().unwrap()).script.replace("/etc/ufw/ufw.conf", &dir.at("ufw.conf"));
        let script = script.replace("/proc/net/ip_tables_names", &dir.at("names"));
        parse(&printed(&format!("PATH={dir}:/usr/bin:/bin\n{script}"))).unwrap()
    }

    /// What the question makes of a ruleset, told by a stand-in for nft.
    fn ruleset(nft: &str, iptables: &str) -> Firewall {
        let says = |text: &str| if text.is_empty() { "exit 1".to_owned() } else { format!("cat <<'END'\n{text}\nEND") };
        let dir = Folder::with_programs(&[("nft", &says(nft)), ("iptables", &says(iptables)), ("iptables-legacy", &says(iptables))]);
        dir.put("names", if iptables.is_empty() { "" } else { "filter\n" });
        asked(&dir)
    }

    #[test]
    fn only_a_chain_that_drops_counts() {
        let open = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority filter; policy accept;\n\t\ttcp dport 25 drop\n\t}\n}";
        assert_eq!(ruleset(open, "").keeper, Keeper::Nobody);
        let strict = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority filter; policy drop;\n\
                      \t\ttcp dport 9421 accept comment \"mfsctl: 9421/tcp\"\n\t}\n}";
        let found = ruleset(strict, "");
        assert_eq!(found.keeper, Keeper::Nftables("inet filter input".into()));
        assert_eq!(found.now, ["tcp dport 9421 accept comment \"mfsctl: 9421/tcp\""]);
        let theirs = "\t\tip saddr 10.0.0.0/24 tcp dport 9421 counter packets 3 bytes 180 accept\n\t\tip saddr 10.0.0.9 drop\n\t}";
        let found = ruleset(&strict.replacen("\t}", theirs, 1), "");
        assert_eq!(found.now[1..], ["ip saddr 10.0.0.0/24 tcp dport 9421 accept"]);
        // As Enterprise Linux has them, in a chain of their own; what stands after the last rule never counts.
        let apart = "table inet filter {\n\tchain allow {\n\t\ttcp dport 9421 ip saddr 10.0.0.0/24 accept\n\t}\n\tchain input {\n\
                     \t\ttype filter hook input priority filter; policy accept;\n\t\tjump allow\n\t\treject\n\t\tip saddr 10.1.0.0/24 accept\n\t}\n\
                     \tchain forward {\n\t\ttype filter hook forward priority filter; policy drop;\n\t\tip saddr 10.2.0.0/24 accept\n\t}\n}";
        assert_eq!(ruleset(apart, "").now, ["tcp dport 9421 ip saddr 10.0.0.0/24 accept"]);
        let last = "table inet fw {\n\tchain in4 {\n\t\ttype filter hook input priority 0; policy accept;\n\t\tcounter packets 3 bytes 180 reject with icmpx admin-prohibited\n\t}\n}";
        assert_eq!(ruleset(last, "").keeper, Keeper::Nftables("inet fw in4".into()));
        let legacy = "table ip filter {\n\tchain INPUT {\n\t\ttype filter hook input priority filter; policy drop;\n\t}\n}";
        assert_eq!(ruleset(legacy, "").keeper, Keeper::Iptables);
        // As Enterprise Linux ships it in /etc/nftables/main.nft.
        let svc = "table inet nftables_svc {\n\tchain INPUT {\n\t\ttype filter hook input priority filter + 20; policy accept;\n\
                   \t\tjump allow\n\t\treject with icmpx port-unreachable\n\t}\n}";
        assert_eq!(ruleset(svc, "").keeper, Keeper::Nftables("inet nftables_svc INPUT".into()));
        let chain = |family: &str| {
            format!("table {family} filter {{\n\tchain input {{\n\t\ttype filter hook input priority 0; policy drop;\n\t}}\n}}\n")
        };
        assert_eq!(ruleset(&(chain("ip") + &chain("ip6")), "").keeper, Keeper::Nftables("ip filter input".into()));
        assert_eq!(ruleset(&chain("ip6"), "").keeper, Keeper::Nobody, "nothing here goes over IPv6");
        assert_eq!(ruleset("", "-P INPUT ACCEPT\n-A INPUT -j REJECT --reject-with icmp-host-prohibited").keeper, Keeper::Iptables);
        assert_eq!(ruleset("", "-P INPUT ACCEPT").keeper, Keeper::Nobody);
        assert_eq!(ruleset("\n", "-P INPUT DROP").keeper, Keeper::Iptables, "nft is there, and knows nothing of them");
        assert_eq!(ruleset("", "").keeper, Keeper::Nobody);
    }

    #[test]
    fn sets_of_addresses_are_told_with_the_zones() {
        let programs = [
            ("systemctl", "exit 0"),
            ("ip", "echo '2: eth0 inet 10.0.0.1/24 brd 10.0.0.255'"),
            (
                "firewall-cmd",
                "case \"$*\" in\n--get-default-zone) echo drop ;;\n\
                 --ipset=nodes\\ --get-entries) printf '10.0.0.1\\n10.0.0.2\\n' ;;\n\
                 --permanent\\ --list-all-zones) printf 'internal\\n  ports: \\n' ;;\n\
                 --list-all-zones) printf 'internal (active)\\n  sources: 10.1.0.0/16 ipset:nodes\\n  ports: \\n' ;\n\
                 printf 'public (active)\\n  interfaces: eth1 eth0\\n' ;;\nesac",
            ),
        ];
        let found = asked(&Folder::with_programs(&programs));
        assert_eq!(found.keeper, Keeper::Firewalld("public".into()));
        let internal = ["internal (active)", "  sources: 10.1.0.0/16 ipset:nodes", "  sources: 10.0.0.1 10.0.0.2 ", "  ports: "];
        assert_eq!(found.now, [&internal[..], &["public (active)", "  interfaces: eth1 eth0"]].concat());
        assert_eq!(found.kept, ["internal", "  ports: "]);
    }

    /// Servers on the internet often have a second interface for their own network, and let in everything there.
    #[test]
    fn what_comes_through_the_nodes_interface_is_let_in_from_everywhere() {
        let chain = "type filter hook input priority 0; policy drop;\niifname \"eth0\" accept\niifname \"eth1\" tcp dport 9421 accept";
        let dir = Folder::with_programs(&[
            ("ip", "echo '3: eth1 inet 10.0.0.1/24 brd 10.0.0.255'"),
            ("ufw", "printf 'Anywhere on eth1           ALLOW       Anywhere\\n22/tcp on eth0 ALLOW Anywhere\\n'"),
            ("nft", &format!("cat <<'END'\ntable inet filter {{\nchain input {{\n{chain}\n}}\n}}\nEND")),
        ]);
        let rules = |ufw: &str| {
            dir.put("ufw.conf", format!("ENABLED={ufw}\n"));
            asked(&dir).now
        };
        assert_eq!(rules("yes"), ["Anywhere ALLOW 0.0.0.0/0", "22/tcp on eth0 ALLOW Anywhere"]);
        assert_eq!(rules("no"), ["ip saddr 0.0.0.0/0 tcp dport 9421 accept"]);
    }

    #[test]
    fn what_firewalld_says() {
        let found = parse("firewalld public\nnow public (active)\nnow   ports: 22/tcp\nkept   ports: \n").unwrap();
        assert_eq!(found.keeper, Keeper::Firewalld("public".into()));
        assert_eq!((found.now.len(), found.kept), (2, vec!["  ports: ".to_owned()]));
        assert!(parse("surprise\n").is_err());
    }
}
