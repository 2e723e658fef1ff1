//! Discovers an unmanaged (hand-built) cluster and drafts an inventory that describes it. Start with [`UnmanagedMachine`] and
//! [`draft::draft_inventory`].
//!
//! Nothing is known in advance, so discovery takes two rounds. The first finds which daemons run, where and under which unit, and which
//! configuration files exist. The second reads those files.

pub mod config;
pub mod draft;
pub mod ha_config;
pub mod mounts;
pub mod remark;
pub mod render;
pub mod roles;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::block::BlockDeviceFacts;
use super::disk::DiscoveredDisk;
use super::drbd_status::{self, DrbdStatus};
use super::file::FileFacts;
use super::mount::{BOUNDED_FUNCTION, MountFacts};
use super::network::NetworkFacts;
use super::network_location::NetworkLocation;
use super::package::PackageFacts;
use super::system::SystemFacts;
use super::unit::UnitFactsByName;
use super::{FactError, ShellProbe};

const NAME: &str = "handmade";
pub const REPLICATION_PROBE_NAME: &str = "replication";

/// The units that show how the daemons are started.
pub const UNITS: [&str; 6] = [
    "moosefs-master.service",
    "moosefs-metalogger.service",
    "moosefs-chunkserver.service",
    "moosefs-cgiserv.service",
    "keepalived.service",
    "drbd.service",
];
/// The packages whose versions are collected.
pub const PACKAGES: [&str; 5] = ["moosefs-master", "moosefs-metalogger", "moosefs-chunkserver", "moosefs-client", "keepalived"];

/// All facts collected on one machine of an unmanaged cluster.
#[derive(Debug, Clone, Default)]
pub struct UnmanagedMachine {
    /// The machine as the operator named it: `[user@]host[:port]`.
    pub ssh_target: String,
    /// The entries under `ssh` that the inventory needs to reach it, such as `host: a.example`.
    pub ssh: Vec<String>,
    /// Name, distribution.
    pub system: SystemFacts,
    pub network: NetworkFacts,
    pub location: NetworkLocation,
    pub mounts: MountFacts,
    pub units: UnitFactsByName,
    pub packages: PackageFacts,
    /// Whole disks.
    pub disks: Vec<DiscoveredDisk>,
    /// Volume groups.
    pub blocks: BlockDeviceFacts,
    /// DRBD's status.
    pub drbd: DrbdStatus,
    /// Running daemons, configuration paths and resolved host names.
    pub discovery: MachineDiscovery,
    /// Configuration files, fstab and scripts.
    pub files: FileFacts,
}

impl UnmanagedMachine {
    /// Returns the machine's own host name.
    pub fn name(&self) -> &str {
        &self.system.hostname
    }

    /// Returns the host part of the SSH target by which the operator named the machine.
    pub fn ssh_host(&self) -> &str {
        let host = self.ssh_target.rsplit_once('@').map_or(self.ssh_target.as_str(), |(_, host)| host);
        host.split(':').next().unwrap_or_default()
    }

    /// Returns the content of the file at `path`, or an empty string if there is none.
    pub fn file_text(&self, path: &str) -> &str {
        self.files.content(path).unwrap_or_default()
    }

    /// Returns the contents of all files whose path satisfies `is_selected`, joined by newlines.
    pub fn concat_files(&self, is_selected: impl Fn(&str) -> bool) -> String {
        let texts: Vec<&str> = self.files.iter().filter(|(path, _)| is_selected(path)).map(|(path, _)| self.file_text(path)).collect();
        texts.join("\n")
    }

    /// Returns the configuration file that the running `daemon` was given with `-c`, or else `default`.
    pub fn config_path<'a>(&'a self, daemon: &str, default: &'a str) -> &'a str {
        self.daemon(daemon).and_then(RunningDaemon::config_path).unwrap_or(default)
    }

    /// Returns the running daemon called `name`. Of several instances, it prefers one with the default configuration, and then the lowest
    /// process id.
    pub fn daemon(&self, name: &str) -> Option<&RunningDaemon> {
        let default_config = format!("/etc/mfs/{name}.cfg");
        let all = self.discovery.daemons.iter().filter(|d| d.name == name);
        all.min_by_key(|d| d.config_path().is_some_and(|path| path != default_config))
    }
}

/// A running MooseFS process on an unmanaged machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RunningDaemon {
    pub pid: u32,
    /// `mfsmaster`, `mfsmount`…
    pub name: String,
    /// Its systemd unit; `None` if it was started by hand.
    pub unit: Option<String>,
    /// Its working directory, which for a master is DATA_PATH.
    pub directory: String,
    pub arguments: Vec<String>,
}

impl RunningDaemon {
    /// Returns the configuration file given with `-c`, if any.
    pub fn config_path(&self) -> Option<&str> {
        self.arguments.windows(2).find(|pair| pair[0] == "-c").map(|pair| pair[1].as_str())
    }
}

/// The result of the first discovery round: running daemons, files to read, and resolved host names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineDiscovery {
    /// MooseFS processes, by ascending process id.
    pub daemons: Vec<RunningDaemon>,
    /// Files worth reading.
    pub paths: Vec<String>,
    /// The address of each host name that a configuration uses for the master.
    pub names: BTreeMap<String, Ipv4Addr>,
}

/// Builds the probe that lists the running MooseFS processes and the configuration files, and resolves the master's host names.
pub fn discovery_probe() -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: format!("{BOUNDED_FUNCTION}{SCRIPT}") }
}

/// Builds the probe for the status of all DRBD resources. It calls `drbdsetup` for DRBD 9, which has only its version in `/proc/drbd`.
pub fn replication_probe() -> ShellProbe {
    let script = "[ -r /proc/drbd ] || { echo ---; return; }\ncat /proc/drbd\necho ---\n\
                  grep -q '^version: 8' /proc/drbd || ! said=$(bounded 5 drbdsetup status --json) || printf '%s\\n' \"$said\"\n:\n";
    ShellProbe { name: REPLICATION_PROBE_NAME.to_owned(), script: format!("{BOUNDED_FUNCTION}{script}") }
}

/// Parses the output of [`replication_probe`].
pub fn parse_replication(output: &str) -> Result<DrbdStatus, FactError> {
    let [proc, setup] = super::split_parts(REPLICATION_PROBE_NAME, output)?;
    drbd_status::parse_drbd_status(proc, setup)
}

/// The discovery script, which prints three parts.
///
/// The first lists processes as `@PID|NAME|UNIT|DIRECTORY`, followed by each argument on its own line after a space. Since 3.0.104 mfsmount
/// replaces its arguments with its mount point. It reports the non-numeric ones in the mount's `.params` file, and of a password only that
/// there is one.
///
/// The second lists configuration files, including custom scripts that keepalived, cron or the boot process call; such a script may be on a
/// mount that hangs. The third lists the master's host names with their addresses.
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

/// Parses the output of [`discovery_probe`]. Configuration files named on the daemons' command lines are added to the paths.
pub fn parse_discovery(output: &str) -> Result<MachineDiscovery, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [processes, paths, names] = super::split_parts(NAME, output)?;
    let mut discovery = MachineDiscovery { paths: paths.lines().map(str::to_owned).collect(), ..MachineDiscovery::default() };
    for line in processes.lines() {
        if let Some(argument) = line.strip_prefix(' ') {
            if let Some(daemon) = discovery.daemons.last_mut() {
                daemon.arguments.push(argument.to_owned());
            }
            continue;
        }
        let fields: Vec<&str> = line.strip_prefix('@').unwrap_or(line).splitn(4, '|').collect();
        let [pid, name, unit, directory] = fields[..] else { return Err(error("a process", line)) };
        discovery.daemons.push(RunningDaemon {
            pid: pid.parse().map_err(|_| error("a process id", line))?,
            name: name.to_owned(),
            unit: (!unit.is_empty()).then(|| unit.to_owned()),
            directory: directory.to_owned(),
            arguments: Vec::new(),
        });
    }
    discovery.daemons.sort_by_key(|d| d.pid);
    let name = |line: &str| line.split_once(' ').and_then(|(name, address)| Some((name.to_owned(), address.parse().ok()?)));
    discovery.names = names.lines().filter_map(name).collect();
    // Add configuration files in non-default locations.
    let custom_paths =
        discovery.daemons.iter().flat_map(|d| d.arguments.windows(2)).filter(|pair| pair[0] == "-c").map(|pair| pair[1].as_str());
    let options = discovery.daemons.iter().flat_map(|d| &d.arguments).flat_map(|argument| argument.split(','));
    let custom_paths = custom_paths.chain(options.filter_map(|option| option.strip_prefix("mfscfgfile=")));
    discovery.paths.extend(custom_paths.filter(|path| path.starts_with('/')).map(str::to_owned));
    discovery.paths.sort_unstable();
    discovery.paths.dedup();
    Ok(discovery)
}
