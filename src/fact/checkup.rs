//! What only `doctor` asks of a node: how the network is, units as they are in force, who else may start a master,
//! damaged changelogs, secrets in copies. One question, read-only.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use jiff::civil::date;
use jiff::{Span, Unit};
use serde::Serialize;

use super::{FactError, Question};
use crate::inventory::layout::moosefs::metalogger_dir;
use crate::inventory::layout::takeover::MASTER_UNIT;
use crate::inventory::layout::{self};
use crate::inventory::model::{Cluster, Node, Role};
use crate::remote::shell;

const NAME: &str = "checkup";

/// A node examined.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Checkup {
    /// Interface of the node's address and its MTU.
    pub mtu: Option<(String, u32)>,
    /// Masters: whether a small packet, and one of full size that must not be split, reach the peer; absent without `ping`.
    pub pings: Option<(bool, bool)>,
    /// Address that the virtual address' name has on the node.
    pub vip_name: Option<Ipv4Addr>,
    /// Masters: properties of moosefs-master in force (man systemd.service).
    pub master_unit: BTreeMap<String, String>,
    /// Masters: what else than its unit would start mfsmaster: `rc PATH` or `line PATH`.
    pub starters: Vec<String>,
    /// Finished changelogs that do not end with a whole line.
    pub torn: Vec<String>,
    /// Metaloggers: changes that follow missing ones in a changelog, and its path.
    #[serde(skip)]
    pub gaps: Vec<(u64, String)>,
    /// Copies with secrets of files that hold some, and files MooseFS writes secrets to, that everybody may read.
    pub readable: Vec<String>,
    /// What SELinux denied today to programs of the cluster, without ids of processes and files.
    pub denials: Vec<String>,
    /// Masters: rules of packets that come in, as `iptables -S INPUT` and `nft list ruleset` print them.
    #[serde(skip)]
    pub firewall: Vec<String>,
}

/// `$1` address, `$2` name of the virtual address, `$3` peer or empty, `$4` unit of the master or empty, `$5` metadata
/// directory or empty, `$6` metalogger's directory or empty; then files with secrets. For the pattern with two parentheses see `firewall`.
/// What SELinux refuses to keepalived without harm is not told: to raise its priority, which systemd does on Enterprise Linux 7
/// (keepalived-mfs-ha.conf), and to end its scripts, which end by themselves.
const SCRIPT: &str = r#"interface=$(ip -o -4 addr show 2>/dev/null | while read -r _ name _ address _; do case $address in ("$1"/*) echo "$name"; break; esac; done)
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
if [ -e /sys/fs/selinux/enforce ] && command -v ausearch >/dev/null 2>&1; then
  LC_ALL=C timeout 10 ausearch --input-logs -m avc -ts today 2>/dev/null | grep -E 'denied .*(comm="(keepalived|mfs|drbd|program")|mfs-ha|path="[^"]*/mfs)' |
    grep -vE 'denied +[{] (setsched|sys_nice|[gs]etpgid|signal) [}] .*comm="keepalived"' |
    sed -E 's/^.*denied +//; s/ (pid|ino)=[0-9]+//g; s/ +/ /g' | sort -u | tail -n 5 | while IFS= read -r line; do echo "denial $line"; done
fi
torn() {
  [ -n "$(tail -q -c 1 -- "$@" 2>/dev/null | od -An -v -tx1 | tr -d ' \n' | sed 's/0a//g')" ] || return 0
  for f; do
    [ ! -s "$f" ] || [ "$(tail -c 1 -- "$f" | od -An -tx1 | tr -d ' ')" = 0a ] || echo "torn $f"
  done
}
[ -z "$5" ] || torn "$5"/changelog.[1-9]*.mfs
[ -z "$6" ] || torn "$6"/changelog_ml.[1-9]*.mfs
if [ -n "$6" ]; then
  # What was downloaded beside the metadata fills a gap. The newest are read first, as many as there is time for.
  had=$(tail -q -n 1 -- "$6"/changelog_ml_back.[01].mfs 2>/dev/null | cut -d: -f1 | sort -n | tail -n 1)
  # A change behind half a number has a number that is too high: the next line tells where the gap ends.
  timeout 5 awk -F: -v had="$had" 'function tell() { if (gap > had + 1 && told++ < 100) { print "gap", gap, file; fflush() }; gap = 0 }
    FNR == 1 { tell(); last = 0; file = FILENAME }
    /^[0-9]+: / { if ($1 < gap) gap = $1; tell(); if (last && $1 > last + 1) gap = $1; last = $1 }
    END { tell() }' \
    "$6"/changelog_ml.[0-9].mfs "$6"/changelog_ml.[12][0-9].mfs 2>/dev/null
fi
data=$5
shift 6
for f; do shift; set -- "$@" "$f.mfsctl-previous"; done
[ -z "$data" ] || set -- "$@" "$data/.mfsmaster_info.txt"
for f; do
  [ ! -f "$f" ] || ! grep -qsiE '^[^#!]*(auth_code|auth_pass|secret|passw|md5pass)' "$f" || stat -c 'file %a %n' -- "$f"
done
:
"#;

pub fn ask(cluster: &Cluster, node: &Node) -> Question {
    let master = node.is(Role::Master);
    let peer = if master { cluster.peer(node).address.to_string() } else { String::new() };
    let mut words = vec![node.address.to_string(), cluster.vip.name.clone(), peer];
    words.push(if master { MASTER_UNIT.to_owned() } else { String::new() });
    words.push(if master { cluster.data_path() } else { String::new() });
    words.push(if node.is(Role::Metalogger) { metalogger_dir(node).to_owned() } else { String::new() });
    words.extend(layout::secrets(cluster, node));
    // What stood there before mfsctl may have one, too.
    words.extend([layout::storage::FSTAB, layout::takeover::DRBD_COMMON].map(str::to_owned));
    Question { name: NAME.to_owned(), script: format!("set -- {}\n{SCRIPT}", shell::join(&words)) }
}

pub fn parse(answer: &str) -> Result<Checkup, FactError> {
    let mut found = Checkup::default();
    for line in answer.lines().filter(|l| !l.is_empty()) {
        let wrong = |what: &str| FactError::new(NAME, what, line);
        let (key, value) = line.split_once(' ').ok_or_else(|| wrong("a key and a value"))?;
        let words: Vec<&str> = value.split(' ').collect();
        match (key, words.as_slice()) {
            ("mtu", [interface, mtu]) => found.mtu = Some(((*interface).to_owned(), mtu.parse().map_err(|_| wrong("an MTU"))?)),
            ("ping", [small, full]) => found.pings = Some((*small == "ok", *full == "ok")),
            ("name", [address]) => found.vip_name = Some(address.parse().map_err(|_| wrong("an address"))?),
            ("file", [mode, path @ ..]) => {
                let mode = u32::from_str_radix(mode, 8).map_err(|_| wrong("an octal mode"))?;
                if mode & 0o004 != 0 {
                    found.readable.push(path.join(" "));
                }
            }
            ("unit", _) => {
                let (name, value) = value.split_once('=').ok_or_else(|| wrong("KEY=VALUE"))?;
                found.master_unit.insert(name.to_owned(), value.to_owned());
            }
            ("starter", _) => found.starters.push(value.to_owned()),
            ("torn", _) => found.torn.push(value.to_owned()),
            ("gap", [id, path @ ..]) => found.gaps.push((id.parse().unwrap_or(u64::MAX), path.join(" "))),
            ("denial", _) => found.denials.push(value.to_owned()),
            ("rule", _) => found.firewall.push(value.to_owned()),
            _ => return Err(wrong("a known line")),
        }
    }
    Ok(found)
}

/// Seconds of a time span as systemd prints it (`1min 30s`, `infinity`; man systemd.time); `None` for no limit.
pub fn span(text: &str) -> Result<Option<f64>, FactError> {
    if text == "infinity" || text == "0" {
        return Ok(None);
    }
    // A month has no length of its own.
    let seconds = text.parse::<Span>().and_then(|span| span.total((Unit::Second, date(2000, 1, 1))));
    seconds.map(Some).map_err(|_| FactError::new(NAME, "a time span", text))
}

#[cfg(test)]
#[path = "checkup/tests.rs"]
mod tests;
