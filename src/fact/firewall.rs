//! Probes which firewall is active on a node and what it allows. If no firewall drops packets, no
//! rules are collected. The entry points are [`firewall_probe`] and [`parse_firewall`].

use std::net::Ipv4Addr;

use super::{FactError, ShellProbe};

/// The probe's name.
pub const NAME: &str = "firewall";

/// The program that manages a node's firewall rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum FirewallBackend {
    /// Nothing is dropped.
    #[default]
    Inactive,
    /// firewalld, and the zone of the node's interface.
    Firewalld(String),
    Ufw,
    /// Native nftables rules, with the chain that drops packets: `inet filter input`.
    Nftables(String),
    /// iptables rules, whichever tool created them.
    Iptables,
}

/// A node's active firewall and its rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FirewallFacts {
    pub backend: FirewallBackend,
    /// The rules in force as the backend prints them: firewalld's zones, ufw's status, or for
    /// nftables mfsctl's own rules and those that accept source addresses.
    pub runtime_rules: Vec<String>,
    /// The rules that apply after a reboot, if the backend reports them separately.
    pub permanent_rules: Vec<String>,
}

/// The probe's script; `$1` is the node's address.
///
/// firewalld and ufw write their rules with iptables or nftables, so they are checked first. The
/// entries of a set that a firewalld zone is bound to (`sources: ipset:NAME`) follow as another
/// line of sources. Each firewall-cmd starts Python, which is slow, so there are as few calls as
/// possible, and the two that are always needed run in parallel.
///
/// What ufw and nftables allow on the interface of the node's address is reported as allowed from
/// 0.0.0.0/0, because all cluster traffic arrives there. Within `$(…)`, a `case` pattern has both
/// parentheses, because bash 4.2 can mistake a single one for the end of the substitution.
const SCRIPT: &str = include_str!("firewall/probe.sh");

/// Builds the probe that detects the active firewall and lists its rules for the node with this
/// `address`.
pub fn firewall_probe(address: Ipv4Addr) -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: format!("set -- {address}\n{SCRIPT}") }
}

/// Parses the output of [`firewall_probe`].
pub fn parse_firewall(output: &str) -> Result<FirewallFacts, FactError> {
    let mut firewall = FirewallFacts::default();
    for line in output.lines() {
        let (key, value) = line.split_once(' ').unwrap_or((line, ""));
        match key {
            "now" => firewall.runtime_rules.push(value.to_owned()),
            "kept" => firewall.permanent_rules.push(value.to_owned()),
            "firewalld" => firewall.backend = FirewallBackend::Firewalld(value.to_owned()),
            "ufw" => firewall.backend = FirewallBackend::Ufw,
            "nftables" => firewall.backend = FirewallBackend::Nftables(value.to_owned()),
            "iptables" => firewall.backend = FirewallBackend::Iptables,
            _ => return Err(FactError::new(NAME, "the firewall manager or a rule", line)),
        }
    }
    Ok(firewall)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    /// Runs the probe with the fake programs in `dir`, which also holds `ufw.conf` and `names` (the
    /// list of iptables' tables).
    fn run_probe_in(dir: &FakeNodeDir) -> FirewallFacts {
        let script = firewall_probe("10.0.0.1".parse().unwrap())
            .script
            .replace("/etc/ufw/ufw.conf", &dir.path_of("ufw.conf"));
        let script = script.replace("/proc/net/ip_tables_names", &dir.path_of("names"));
        parse_firewall(&run_shell(&format!("PATH={dir}:/usr/bin:/bin\n{script}"))).unwrap()
    }

    /// Runs the probe with a fake nft and a fake iptables that print these rules, or fail if the
    /// rules are empty.
    fn probe_ruleset(nft: &str, iptables: &str) -> FirewallFacts {
        let script_printing = |text: &str| {
            if text.is_empty() { "exit 1".to_owned() } else { format!("cat <<'END'\n{text}\nEND") }
        };
        let dir = FakeNodeDir::with_programs(&[
            ("nft", &script_printing(nft)),
            ("iptables", &script_printing(iptables)),
            ("iptables-legacy", &script_printing(iptables)),
        ]);
        dir.write("names", if iptables.is_empty() { "" } else { "filter\n" });
        run_probe_in(&dir)
    }

    #[test]
    fn only_a_chain_that_drops_counts() {
        let open = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority \
                    filter; policy accept;\n\t\ttcp dport 25 drop\n\t}\n\
                    }";
        assert_eq!(probe_ruleset(open, "").backend, FirewallBackend::Inactive);

        let strict = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority \
                      filter; policy drop;\n\t\ttcp dport 9421 accept comment \"mfsctl: \
                      9421/tcp\"\n\t}\n\
                      }";
        let firewall = probe_ruleset(strict, "");
        assert_eq!(firewall.backend, FirewallBackend::Nftables("inet filter input".into()));
        assert_eq!(firewall.runtime_rules, ["tcp dport 9421 accept comment \"mfsctl: 9421/tcp\""]);

        let theirs = "\t\tip saddr 10.0.0.0/24 tcp dport 9421 counter packets 3 bytes 180 \
                      accept\n\t\tip saddr 10.0.0.9 drop\n\t}";
        let firewall = probe_ruleset(&strict.replacen("\t}", theirs, 1), "");
        assert_eq!(firewall.runtime_rules[1..], ["ip saddr 10.0.0.0/24 tcp dport 9421 accept"]);

        // Enterprise Linux keeps these rules in a separate chain. A rule after the final reject
        // never applies.
        let apart = "table inet filter {\n\tchain allow {\n\t\ttcp dport 9421 ip saddr 10.0.0.0/24 \
                     accept\n\t}\n\tchain input {\n\t\ttype filter hook input priority filter; \
                     policy accept;\n\t\tjump allow\n\t\treject\n\t\tip saddr 10.1.0.0/24 \
                     accept\n\t}\n\tchain forward {\n\t\ttype filter hook forward priority filter; \
                     policy drop;\n\t\tip saddr 10.2.0.0/24 accept\n\t}\n\
                     }";
        assert_eq!(
            probe_ruleset(apart, "").runtime_rules,
            ["tcp dport 9421 ip saddr 10.0.0.0/24 accept"]
        );

        let last = "table inet fw {\n\tchain in4 {\n\t\ttype filter hook input priority 0; policy \
                    accept;\n\t\tcounter packets 3 bytes 180 reject with icmpx \
                    admin-prohibited\n\t}\n\
                    }";
        assert_eq!(
            probe_ruleset(last, "").backend,
            FirewallBackend::Nftables("inet fw in4".into())
        );

        let legacy = "table ip filter {\n\tchain INPUT {\n\t\ttype filter hook input priority \
                      filter; policy drop;\n\t}\n\
                      }";
        assert_eq!(probe_ruleset(legacy, "").backend, FirewallBackend::Iptables);

        // As Enterprise Linux ships it in /etc/nftables/main.nft.
        let svc = "table inet nftables_svc {\n\tchain INPUT {\n\t\ttype filter hook input priority \
                   filter + 20; policy accept;\n\t\tjump allow\n\t\treject with icmpx \
                   port-unreachable\n\t}\n\
                   }";
        assert_eq!(
            probe_ruleset(svc, "").backend,
            FirewallBackend::Nftables("inet nftables_svc INPUT".into())
        );

        let chain = |family: &str| {
            format!(
                "table {family} filter {{\n\tchain input {{\n\t\ttype filter hook input priority \
                 0; policy drop;\n\t}}\n\
                 }}\n"
            )
        };
        assert_eq!(
            probe_ruleset(&(chain("ip") + &chain("ip6")), "").backend,
            FirewallBackend::Nftables("ip filter input".into())
        );
        assert_eq!(
            probe_ruleset(&chain("ip6"), "").backend,
            FirewallBackend::Inactive,
            "nothing here goes over IPv6"
        );
        assert_eq!(
            probe_ruleset(
                "",
                "-P INPUT ACCEPT\n\
                 -A INPUT -j REJECT --reject-with icmp-host-prohibited"
            )
            .backend,
            FirewallBackend::Iptables
        );
        assert_eq!(probe_ruleset("", "-P INPUT ACCEPT").backend, FirewallBackend::Inactive);
        assert_eq!(
            probe_ruleset("\n", "-P INPUT DROP").backend,
            FirewallBackend::Iptables,
            "nft is there, and knows nothing of them"
        );
        assert_eq!(probe_ruleset("", "").backend, FirewallBackend::Inactive);
    }

    #[test]
    fn ipset_entries_are_reported_with_their_zones() {
        let programs = [
            ("systemctl", "exit 0"),
            ("ip", "echo '2: eth0 inet 10.0.0.1/24 brd 10.0.0.255'"),
            (
                "firewall-cmd",
                "case \"$*\" in\n\
                 --get-default-zone) echo drop ;;\n\
                 --ipset=nodes\\ --get-entries) printf '10.0.0.1\\n10.0.0.2\\n' ;;\n\
                 --permanent\\ --list-all-zones) printf 'internal\\n  ports: \\n' ;;\n\
                 --list-all-zones) printf 'internal (active)\\n  sources: 10.1.0.0/16 \
                 ipset:nodes\\n  ports: \\n' ;\n\
                 printf 'public (active)\\n  interfaces: eth1 eth0\\n' ;;\n\
                 esac",
            ),
        ];

        let firewall = run_probe_in(&FakeNodeDir::with_programs(&programs));
        assert_eq!(firewall.backend, FirewallBackend::Firewalld("public".into()));
        let internal = [
            "internal (active)",
            "  sources: 10.1.0.0/16 ipset:nodes",
            "  sources: 10.0.0.1 10.0.0.2 ",
            "  ports: ",
        ];
        assert_eq!(
            firewall.runtime_rules,
            [&internal[..], &["public (active)", "  interfaces: eth1 eth0"]].concat()
        );
        assert_eq!(firewall.permanent_rules, ["internal", "  ports: "]);
    }

    /// Servers on the internet often have a second interface for their own network, and let in
    /// everything there.
    #[test]
    fn rule_for_the_node_interface_counts_as_allowing_any_source() {
        let chain = "type filter hook input priority 0; policy drop;\n\
                     iifname \"eth0\" accept\n\
                     iifname \"eth1\" tcp dport 9421 accept";
        let dir = FakeNodeDir::with_programs(&[
            ("ip", "echo '3: eth1 inet 10.0.0.1/24 brd 10.0.0.255'"),
            (
                "ufw",
                "printf 'Anywhere on eth1           ALLOW       Anywhere\\n22/tcp on eth0 ALLOW \
                 Anywhere\\n'",
            ),
            (
                "nft",
                &format!(
                    "cat <<'END'\n\
                     table inet filter {{\n\
                     chain input {{\n\
                     {chain}\n\
                     }}\n\
                     }}\n\
                     END"
                ),
            ),
        ]);

        let rules = |ufw: &str| {
            dir.write("ufw.conf", format!("ENABLED={ufw}\n"));
            run_probe_in(&dir).runtime_rules
        };
        assert_eq!(rules("yes"), ["Anywhere ALLOW 0.0.0.0/0", "22/tcp on eth0 ALLOW Anywhere"]);
        assert_eq!(rules("no"), ["ip saddr 0.0.0.0/0 tcp dport 9421 accept"]);
    }

    #[test]
    fn parses_firewalld_output() {
        let firewall = parse_firewall(
            "firewalld public\n\
             now public (active)\n\
             now   ports: 22/tcp\n\
             kept   ports: \n",
        )
        .unwrap();
        assert_eq!(firewall.backend, FirewallBackend::Firewalld("public".into()));
        assert_eq!(
            (firewall.runtime_rules.len(), firewall.permanent_rules),
            (2, vec!["  ports: ".to_owned()])
        );
        assert!(parse_firewall("surprise\n").is_err());
    }
}
