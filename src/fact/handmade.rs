//! A cluster that was built by hand: what each machine says of itself, and the inventory that says the same.
//!
//! Nothing is known beforehand, so two questions are asked: which daemons run, from where and started by whom, and which files of
//! configuration there are; then those files.

pub mod block;
pub mod config;
pub mod draft;
pub mod mounts;
pub mod remark;
pub mod render;
pub mod roles;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::block::Blocks;
use super::disk::Disk;
use super::drbd_status::{self, DrbdStatus};
use super::file::Files;
use super::mount::{BOUNDED, Mounts};
use super::network::Network;
use super::package::Packages;
use super::place::Place;
use super::system::System;
use super::unit::Units;
use super::{FactError, Question};

const NAME: &str = "handmade";
pub const REPLICATION: &str = "replication";

/// Units that tell how the daemons are started.
pub const UNITS: [&str; 6] = [
    "moosefs-master.service",
    "moosefs-metalogger.service",
    "moosefs-chunkserver.service",
    "moosefs-cgiserv.service",
    "keepalived.service",
    "drbd.service",
];
/// Packages that tell the versions.
pub const PACKAGES: [&str; 5] = ["moosefs-master", "moosefs-metalogger", "moosefs-chunkserver", "moosefs-client", "keepalived"];

/// Everything found on one machine.
#[derive(Debug, Clone, Default)]
pub struct Machine {
    /// How it was named: `[user@]host[:port]`.
    pub asked: String,
    /// Keys of `ssh` in the inventory that this takes: `host: a.example`.
    pub ssh: Vec<String>,
    /// Name, distribution.
    pub system: System,
    pub network: Network,
    pub place: Place,
    pub mounts: Mounts,
    pub units: Units,
    pub packages: Packages,
    /// Whole disks.
    pub disks: Vec<Disk>,
    /// Volume groups.
    pub blocks: Blocks,
    /// How replication is doing.
    pub drbd: DrbdStatus,
    /// Daemons, and addresses of names.
    pub running: Running,
    /// Files of configuration, fstab, scripts.
    pub files: Files,
}

impl Machine {
    /// Its host name.
    pub fn name(&self) -> &str {
        &self.system.hostname
    }

    /// The host that it was named by.
    pub fn host(&self) -> &str {
        let host = self.asked.rsplit_once('@').map_or(self.asked.as_str(), |(_, host)| host);
        host.split(':').next().unwrap_or_default()
    }

    /// Content of a file; empty where there is none.
    pub fn text(&self, path: &str) -> &str {
        self.files.content(path).unwrap_or_default()
    }

    /// All files whose path is wanted, one text after the other.
    pub fn texts(&self, wanted: impl Fn(&str) -> bool) -> String {
        let texts: Vec<&str> = self.files.iter().filter(|(path, _)| wanted(path)).map(|(path, _)| self.text(path)).collect();
        texts.join("\n")
    }

    /// What a running daemon was told to read with `-c`, else its usual configuration.
    pub fn configuration<'a>(&'a self, daemon: &str, usual: &'a str) -> &'a str {
        self.daemon(daemon).and_then(Daemon::configuration).unwrap_or(usual)
    }

    /// The daemon of that name: of several instances the one with the packages' configuration, else the one that was there first.
    pub fn daemon(&self, name: &str) -> Option<&Daemon> {
        let usual = format!("/etc/mfs/{name}.cfg");
        let all = self.running.daemons.iter().filter(|d| d.name == name);
        all.min_by_key(|d| d.configuration().is_some_and(|path| path != usual))
    }
}

/// A process of MooseFS.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Daemon {
    pub pid: u32,
    /// `mfsmaster`, `mfsmount`…
    pub name: String,
    /// The unit it belongs to; none where somebody started it by hand.
    pub unit: Option<String>,
    /// Where it works: DATA_PATH of a master.
    pub directory: String,
    pub arguments: Vec<String>,
}

impl Daemon {
    /// The configuration that it was told.
    pub fn configuration(&self) -> Option<&str> {
        self.arguments.windows(2).find(|pair| pair[0] == "-c").map(|pair| pair[1].as_str())
    }
}

/// What runs, which files there are, and what names mean.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Running {
    /// Processes of MooseFS, the oldest number first.
    pub daemons: Vec<Daemon>,
    /// Files worth reading.
    pub paths: Vec<String>,
    /// Addresses of the names that configurations have for the master.
    pub names: BTreeMap<String, Ipv4Addr>,
}

/// Asks for what runs and which files there are.
pub fn ask() -> Question {
    Question { name: NAME.to_owned(), script: format!("{BOUNDED}{SCRIPT}") }
}

/// Asks how DRBD's resources are doing; 9 has only its version in /proc.
pub fn ask_replication() -> Question {
    let script = "[ -r /proc/drbd ] || { echo ---; return; }\ncat /proc/drbd\necho ---\n\
                  grep -q '^version: 8' /proc/drbd || ! said=$(bounded 5 drbdsetup status --json) || printf '%s\\n' \"$said\"\n:\n";
    Question { name: REPLICATION.to_owned(), script: format!("{BOUNDED}{script}") }
}

/// Reads the answer of [`ask_replication`].
pub fn parse_replication(answer: &str) -> Result<DrbdStatus, FactError> {
    let [proc, setup] = super::parts(REPLICATION, answer)?;
    drbd_status::parse(proc, setup)
}

/// Processes: `@PID|NAME|UNIT|DIRECTORY`, then each argument on a line after a blank. Since 3.0.104 mfsmount writes where it is mounted in
/// place of its arguments, and tells those that are no numbers in the mount's file `.params`; of a password only that there is one.
/// Then files of configuration, with scripts of people's own that keepalived, cron and the boot call: one may lie on a mount that hangs.
const SCRIPT: &str = r#"for p in /proc/[0-9]*; do
  read -r n 2>/dev/null <"$p/comm" || continue
  case $n in mfsmaster | mfsmetalogger | mfschunkserver | mfsmount | mfscgiserv) ;; *) continue ;; esac
  u=$(sed -nE 's,^(0:|[0-9]+:name=systemd):.*/([^/]*\.service)$,\2,p' "$p/cgroup" 2>/dev/null | head -n 1)
  echo "@${p#/proc/}|$n|$u|$(readlink "$p/cwd")"
  a=$(tr '\0\n' '\n ' 2>/dev/null <"$p/cmdline")
  case $a in 'mfsmount (mounted on: '*)
    m=${a#*: }
    m=${m%)}
    o=$(bounded 3 sed -nE -e '/\(not defined\)$|^mfsdebug:/d' -e 's/^(mfs[a-z]+): \(defined\)$/\1/p' \
      -e 's/^(mfspassword|mfsmd5pass): .*/mfsmd5pass=/p' \
      -e 's/^(mfsmaster|mfsport|mfssubfolder|mfspreflabels|mfscachemode): /\1=/p' "$m/.params" | tr '\n' ,)
    a=$(printf '%s\n' mfsmount ${o:+"$m" -o "${o%,}"}) ;;
  esac
  printf '%s\n' "$a" | sed 's/^/ /'
done
echo ---
for f in /etc/mfs/*.cfg \
  $(sed -nE 's/^[[:space:]]*[A-Z_]+_FILENAME[[:space:]]*=[[:space:]]*([^#[:space:]]+).*/\1/p' /etc/mfs/*.cfg 2>/dev/null) \
  /etc/drbd.conf /etc/drbd.d/* /etc/keepalived/* /etc/keepalived/*/* /etc/sysconfig/keepalived /etc/default/keepalived \
  /etc/mfs-ha.conf /etc/fstab /etc/hosts \
  /etc/rc.local /etc/rc.d/rc.local /etc/crontab /etc/cron.*/* /var/spool/cron/* /var/spool/cron/crontabs/* \
  /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/yum.repos.d/*; do
  [ ! -f "$f" ] || echo "$f"
done
bounded 5 sh -c 'for f do
  [ ! -f "$f" ] || case $f:$(head -c 2 "$f") in *.sh:* | *:\#!) echo "$f" ;; esac
done' sh $(grep -ahv '^[[:space:]]*[#!]' \
  /etc/keepalived/*.conf /etc/rc.local /etc/rc.d/rc.local /etc/crontab /etc/cron.*/* /var/spool/cron/* /var/spool/cron/crontabs/* \
  2>/dev/null | grep -aoE '/[A-Za-z0-9_./+-]+' | grep -vE '^/(usr/)?(s?bin|lib|lib64|libexec|share)/' | sort -u)
echo ---
for n in mfsmaster $(sed -n 's/^[[:space:]]*MASTER_HOST[[:space:]]*=[[:space:]]*\([^#[:space:]]*\).*/\1/p' /etc/mfs/*.cfg 2>/dev/null) \
  $(sed -nE -e 's/^[^#]*mfsmaster=([^,[:space:]]+).*/\1/p' -e 's/^[^#]*mfsmount.*[[:space:]]-H[[:space:]]*([^[:space:]]+).*/\1/p' \
    -e 's/^([^#:[:space:]]+):.*[[:space:]]moosefs[[:space:]].*/\1/p' -e 's/^(mfs(#|\\043))?([^:[:space:]]+):[0-9]+[^ ]* [^ ]+ fuse.*/\3/p' \
    /etc/fstab /etc/rc.local /etc/mfs/mfsmount.cfg /proc/mounts 2>/dev/null | sort -u); do
  a=$(getent ahostsv4 "$n" 2>/dev/null | { read -r a _ && echo "$a"; }) && echo "$n $a"
done
:
"#;

pub fn parse(answer: &str) -> Result<Running, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [processes, paths, names] = super::parts(NAME, answer)?;
    let mut running = Running { paths: paths.lines().map(str::to_owned).collect(), ..Running::default() };
    for line in processes.lines() {
        if let Some(argument) = line.strip_prefix(' ') {
            if let Some(daemon) = running.daemons.last_mut() {
                daemon.arguments.push(argument.to_owned());
            }
            continue;
        }
        let fields: Vec<&str> = line.strip_prefix('@').unwrap_or(line).splitn(4, '|').collect();
        let [pid, name, unit, directory] = fields[..] else { return Err(error("a process", line)) };
        running.daemons.push(Daemon {
            pid: pid.parse().map_err(|_| error("a process id", line))?,
            name: name.to_owned(),
            unit: (!unit.is_empty()).then(|| unit.to_owned()),
            directory: directory.to_owned(),
            arguments: Vec::new(),
        });
    }
    running.daemons.sort_by_key(|d| d.pid);
    let name = |line: &str| line.split_once(' ').and_then(|(name, address)| Some((name.to_owned(), address.parse().ok()?)));
    running.names = names.lines().filter_map(name).collect();
    // A configuration of somebody's own place.
    let own = running.daemons.iter().flat_map(|d| d.arguments.windows(2)).filter(|pair| pair[0] == "-c").map(|pair| pair[1].as_str());
    let options = running.daemons.iter().flat_map(|d| &d.arguments).flat_map(|argument| argument.split(','));
    let own = own.chain(options.filter_map(|option| option.strip_prefix("mfscfgfile=")));
    running.paths.extend(own.filter(|path| path.starts_with('/')).map(str::to_owned));
    running.paths.sort_unstable();
    running.paths.dedup();
    Ok(running)
}
