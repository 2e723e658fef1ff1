//! The read-only probe that only `doctor` runs. It examines the network, the effective settings of
//! units, other things that may start a master, damaged changelogs, and secrets in backup copies.
//! The entry points are [`checkup_probe`] and [`parse_checkup`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use jiff::civil::date;
use jiff::{Span, Unit};
use remote::shell;
use serde::Serialize;

use super::{FactError, ShellProbe};
use crate::inventory::layout::high_availability::MASTER_UNIT;
use crate::inventory::layout::moosefs::metalogger_dir;
use crate::inventory::layout::{self};
use crate::inventory::model::{Cluster, Node, NodeRole};

const NAME: &str = "checkup";

/// The additional facts that `doctor` collects on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CheckupFacts {
    /// Interface of the node's address and its MTU.
    pub mtu: Option<(String, u32)>,
    /// Masters: whether a small packet and an unfragmented full-size packet reach the peer. `None`
    /// without `ping`.
    pub pings: Option<(bool, bool)>,
    /// The address to which the virtual IP's host name resolves on this node.
    #[serde(rename = "vip_name")]
    pub resolved_vip: Option<Ipv4Addr>,
    /// Masters: the effective properties of the moosefs-master unit (man systemd.service).
    pub master_unit: BTreeMap<String, String>,
    /// Masters: what would start mfsmaster other than its unit, as `rc PATH` or `line PATH`.
    #[serde(rename = "starters")]
    pub other_starters: Vec<String>,
    /// Rotated changelogs that end with an incomplete line.
    #[serde(rename = "torn")]
    pub torn_changelogs: Vec<String>,
    /// Metaloggers: for each gap in a changelog, the id of the first change after it and the
    /// changelog's path.
    #[serde(skip)]
    pub gaps: Vec<(u64, String)>,
    /// World-readable files that contain secrets: backup copies of configuration files, and files
    /// that MooseFS writes.
    #[serde(rename = "readable")]
    pub world_readable_secrets: Vec<String>,
    /// Today's SELinux denials for programs of the cluster, without process ids and inode numbers.
    #[serde(rename = "denials")]
    pub selinux_denials: Vec<String>,
    /// Masters: the rules for incoming packets, as `iptables -S INPUT` and `nft list ruleset` print
    /// them.
    #[serde(skip)]
    pub firewall: Vec<String>,
}

/// The probe's script. Its arguments are `$1` the node's address, `$2` the virtual IP's host name,
/// `$3` the peer's address, `$4` the master's unit, `$5` the metadata directory, `$6` the
/// metalogger's directory, and then the files with secrets. `$3` to `$6` may be empty. See
/// `firewall` for why a `case` pattern has two parentheses.
const SCRIPT: &str = include_str!("checkup/probe.sh");

/// Builds the probe that collects the [`CheckupFacts`] relevant to the roles of `node`.
pub fn checkup_probe(cluster: &Cluster, node: &Node) -> ShellProbe {
    let is_master = node.has_role(NodeRole::Master);
    let peer = if is_master { cluster.peer(node).address.to_string() } else { String::new() };
    let mut args = vec![node.address.to_string(), cluster.vip.name.clone(), peer];
    args.push(if is_master { MASTER_UNIT.to_owned() } else { String::new() });
    args.push(if is_master { cluster.data_path() } else { String::new() });
    args.push(if node.has_role(NodeRole::Metalogger) {
        metalogger_dir(node).to_owned()
    } else {
        String::new()
    });
    args.extend(layout::secret_files(cluster, node));

    // The versions of these files from before mfsctl may contain a secret too.
    args.extend(
        [layout::storage::FSTAB, layout::high_availability::DRBD_COMMON].map(str::to_owned),
    );
    ShellProbe {
        name: NAME.to_owned(),
        script: format!("set -- {}\n{SCRIPT}", shell::shell_join(&args)),
    }
}

/// Parses the output of [`checkup_probe`].
pub fn parse_checkup(output: &str) -> Result<CheckupFacts, FactError> {
    let mut facts = CheckupFacts::default();
    for line in output.lines().filter(|l| !l.is_empty()) {
        let error = |what: &str| FactError::new(NAME, what, line);
        let (key, value) = line.split_once(' ').ok_or_else(|| error("a key and a value"))?;
        let fields: Vec<&str> = value.split(' ').collect();
        match (key, fields.as_slice()) {
            ("mtu", [interface, mtu]) => {
                facts.mtu =
                    Some(((*interface).to_owned(), mtu.parse().map_err(|_| error("an MTU"))?))
            }
            ("ping", [small, full]) => facts.pings = Some((*small == "ok", *full == "ok")),
            ("name", [address]) => {
                facts.resolved_vip = Some(address.parse().map_err(|_| error("an address"))?)
            }
            ("file", [mode, path @ ..]) => {
                let mode = u32::from_str_radix(mode, 8).map_err(|_| error("an octal mode"))?;
                if mode & 0o004 != 0 {
                    facts.world_readable_secrets.push(path.join(" "));
                }
            }
            ("unit", _) => {
                let (name, value) = value.split_once('=').ok_or_else(|| error("KEY=VALUE"))?;
                facts.master_unit.insert(name.to_owned(), value.to_owned());
            }
            ("starter", _) => facts.other_starters.push(value.to_owned()),
            ("torn", _) => facts.torn_changelogs.push(value.to_owned()),
            ("gap", [id, path @ ..]) => {
                facts.gaps.push((id.parse().unwrap_or(u64::MAX), path.join(" ")))
            }
            ("denial", _) => facts.selinux_denials.push(value.to_owned()),
            ("rule", _) => facts.firewall.push(value.to_owned()),
            _ => return Err(error("a known line")),
        }
    }
    Ok(facts)
}

/// Parses a time span as systemd prints it (`1min 30s`; see systemd.time(7)) into seconds. Returns
/// `None` for `infinity` and `0`, which mean no limit.
pub fn parse_systemd_timespan(text: &str) -> Result<Option<f64>, FactError> {
    if text == "infinity" || text == "0" {
        return Ok(None);
    }
    // The length of a month depends on a reference date.
    let seconds =
        text.parse::<Span>().and_then(|span| span.total((Unit::Second, date(2000, 1, 1))));
    seconds.map(Some).map_err(|_| FactError::new(NAME, "a time span", text))
}

#[cfg(test)]
mod tests {
    //! Tests the checkup probe and its parser.

    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn parses_every_kind_of_line() {
        let text = "mtu vec0 1500\n\
                    name 172.16.0.47\n\
                    ping ok lost\n\
                    unit LoadState=loaded\n\
                    unit Type=forking\n\
                    unit PIDFile=/var/lib/mfs/.mfsmaster.lock\n\
                    starter rc /etc/rc3.d/S20mfsmaster\n\
                    starter line /etc/cron.d/my job\n\
                    rule -P INPUT DROP\n\
                    torn /data/drbd/mfs/changelog.3.mfs\n\
                    file 644 /etc/mfs/mfsmaster.cfg.mfsctl-previous\n\
                    file 640 /etc/a b.mfsctl-previous\n";

        let facts = parse_checkup(text).unwrap();
        assert_eq!(facts.mtu, Some(("vec0".into(), 1500)));
        assert_eq!(
            (facts.resolved_vip, facts.pings),
            (Some([172, 16, 0, 47].into()), Some((true, false)))
        );
        assert_eq!(facts.master_unit["Type"], "forking");
        assert_eq!(facts.other_starters, ["rc /etc/rc3.d/S20mfsmaster", "line /etc/cron.d/my job"]);
        assert_eq!(facts.torn_changelogs.len(), 1);
        assert_eq!(facts.world_readable_secrets, ["/etc/mfs/mfsmaster.cfg.mfsctl-previous"]);
        assert_eq!(facts.firewall, ["-P INPUT DROP"]);

        for malformed in ["mtu vec0\n", "surprise x\n", "name host\n", "alone\n", "file rw x\n"] {
            assert!(parse_checkup(malformed).is_err(), "{malformed}");
        }
    }

    #[test]
    fn parses_systemd_timespans() {
        for (text, seconds) in [
            ("1min 30s", Some(90.0)),
            ("infinity", None),
            ("0", None),
            ("30min", Some(1800.0)),
            ("1min 1.500000s", Some(61.5)),
            ("500ms", Some(0.5)),
            ("1month 2w", Some(45.0 * 86_400.0)),
        ] {
            assert_eq!(parse_systemd_timespan(text).unwrap(), seconds, "{text}");
        }
        assert!(parse_systemd_timespan("soon").is_err() && parse_systemd_timespan("5").is_err());
    }

    #[test]
    fn probe_finds_torn_changelogs_gaps_and_readable_secrets() {
        let dir = FakeNodeDir::with_files(&[
            ("changelog.1.mfs", "1: 1|A()\n"),
            ("changelog.2.mfs", "2: 1|A()\n3: 1|B("),
            (
                "changelog_ml.0.mfs",
                "43: 1|A()\n\0\0\0 1|A()\n\
                 46: 1|A()\n\
                 47: 1|A(48: 1|A()\n\
                 49: 1|A()\n\
                 50: 1|A()\n",
            ),
            ("changelog_ml_back.0.mfs", "44: 1|A()\n45: 1|A()\n"),
            ("changelog_ml.1.mfs", "38: 1|A()\n340: 1|A()\n41: 1|A()\n42: 1|B()\n"),
            ("changelog_ml.2.mfs", "1: 1|A()\n"),
            (".mfsmaster_info.txt", "AUTH_CODE = x\n"),
            ("packaged.mfsctl-previous", "# AUTH_CODE = x\n"),
        ]);

        dir.symlink("lost", "/nowhere");
        let args = [
            "127.0.0.1",
            "localhost",
            "",
            "",
            &dir.path_of(""),
            &dir.path_of(""),
            "/no/such/secret",
            &dir.path_of("packaged"),
        ]
        .map(str::to_owned);

        let script =
            format!("q() {{\nset -- {}\n{SCRIPT}\n}}\nq </dev/null\n", shell::shell_join(&args));
        let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
        let facts = parse_checkup(&String::from_utf8(out.stdout).unwrap()).unwrap();
        assert!(
            facts.torn_changelogs.len() == 1
                && facts.torn_changelogs[0].ends_with("changelog.2.mfs"),
            "{facts:?}"
        );
        assert!(
            matches!(&facts.gaps[..], [(49, path)] if path.ends_with("changelog_ml.0.mfs")),
            "{facts:?}"
        );
        assert!(
            facts.world_readable_secrets.len() == 1
                && facts.world_readable_secrets[0].ends_with(".mfsmaster_info.txt"),
            "{facts:?}"
        );
        assert_eq!(facts.resolved_vip, Some(Ipv4Addr::LOCALHOST));
        assert!(
            String::from_utf8_lossy(&out.stderr).is_empty(),
            "{}",
            String::from_utf8_lossy(&out.stderr)
        );
    }

    #[test]
    fn all_selinux_denials_of_the_clusters_programs_are_reported() {
        let denied = |permission: &str, command: &str| {
            format!(
                "type=AVC msg=audit(1.0:1): avc:  denied  {{ {permission} }} for  pid=7 \
                 comm=\"{command}\" tclass=x\n"
            )
        };
        let log = [
            ("sys_nice", "keepalived"),
            ("getpgid", "keepalived"),
            ("write", "keepalived"),
            ("read", "sshd"),
        ];

        let log: String =
            log.into_iter().map(|(permission, command)| denied(permission, command)).collect();
        let dir = FakeNodeDir::with_programs(&[
            ("ausearch", &format!("cat <<'END'\n{log}END")),
            ("journalctl", ":"),
        ]);
        let script = SCRIPT.replace("/sys/fs/selinux/enforce", "/dev/null");
        let output = run_shell(&format!("PATH={dir}:$PATH\nset -- '' '' '' '' '' ''\n{script}"));
        assert_eq!(
            parse_checkup(&output).unwrap().selinux_denials,
            ["getpgid", "sys_nice", "write"]
                .map(|denied| format!(r#"{{ {denied} }} for comm="keepalived" tclass=x"#))
        );
    }

    #[test]
    fn probe_arguments_depend_on_the_role() {
        let cluster = crate::step::testing::reference_cluster();
        let script = |at: usize| {
            checkup_probe(&cluster, &cluster.nodes[at]).script.lines().next().unwrap().to_owned()
        };
        assert!(
            script(0).contains("172.16.0.42 moosefs-master.service /data/drbd/mfs /var/lib/mfs"),
            "{}",
            script(0)
        );
        assert!(script(3).starts_with("set -- 172.16.0.44 mfsmaster '' '' '' ''"), "{}", script(3));
        assert!(!script(5).contains("moosefs-master"));
        assert!(script(5).ends_with(" /etc/fstab /etc/drbd.d/global_common.conf"), "{}", script(5));
    }
}
