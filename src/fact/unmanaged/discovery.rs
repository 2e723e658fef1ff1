//! The first round of the discovery, which lists the running daemons and the files worth reading.
//! The entry points are [`discovery_probe`] and [`parse_discovery`].

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

use node_files::ha;

use super::mount_params;
use crate::fact::mount::BOUNDED_FUNCTION;
use crate::fact::{FactError, ShellProbe, split_parts};
use crate::inventory::layout::moosefs::MASTER_CFG;

const NAME: &str = "handmade";

/// A running process of MooseFS or of failover software on an unmanaged machine.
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
    /// The user that a master, metalogger or chunkserver runs as.
    pub user: Option<String>,
    pub group: Option<String>,
    /// The unit whose own command starts it, as opposed to one that runs a login or a script.
    pub launcher: Option<String>,
    /// The path of a MooseFS program; `None` if it runs in a container.
    pub program: Option<String>,
    /// The directory for configuration files that the program was built with, unless it is `/etc`.
    pub built_in_etc: Option<String>,
    /// Whether an adoption has replaced the program since the process started.
    pub is_replaced: bool,
    /// For mfsmaster: the local and the remote end of each TCP connection of the machine.
    pub connections: Vec<(SocketAddrV4, SocketAddrV4)>,
}

impl RunningDaemon {
    /// Returns the configuration file given with `-c`, if any. For a promoted warm standby, it
    /// returns the target of that link.
    pub fn config_path(&self) -> Option<&str> {
        let path = self.option_value("-c", None)?;
        Some(if path == ha::WARM_MASTER_CFG.path { MASTER_CFG } else { path })
    }

    /// Returns the value of an option in any of the forms of `getopt_long`: `-f VALUE`, `-fVALUE`,
    /// `--long VALUE` or `--long=VALUE`.
    pub fn option_value(&self, short: &str, long: Option<&str>) -> Option<&str> {
        self.arguments.iter().enumerate().find_map(|(index, argument)| {
            if argument == short || Some(argument.as_str()) == long {
                return self.arguments.get(index + 1).map(String::as_str);
            }
            argument.strip_prefix(short).or_else(|| argument.strip_prefix(long?)?.strip_prefix('='))
        })
    }

    /// Applies a line of the discovery script that follows this process's first line. Returns
    /// `None` if the line is of no known kind.
    fn apply_detail(&mut self, line: &str) -> Option<()> {
        let (kind, value) = line.split_once(' ')?;
        match kind {
            "" => self.arguments.push(value.to_owned()),
            "user" => self.user = Some(value.to_owned()),
            "group" => self.group = Some(value.to_owned()),
            "launcher" => self.launcher = Some(value.to_owned()),
            "program" => self.program = Some(value.to_owned()),
            "etc" => self.built_in_etc = Some(value.to_owned()),
            "replaced" => self.is_replaced = true,
            "connection" => {
                let mut ends = value.split_whitespace().filter_map(|word| word.parse().ok());
                self.connections.extend(ends.next().zip(ends.next()));
            }
            _ => return None,
        }
        Some(())
    }
}

/// The result of the first discovery round: running daemons, files to read, and resolved host
/// names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineDiscovery {
    /// MooseFS processes, by ascending process id.
    pub daemons: Vec<RunningDaemon>,
    /// Files worth reading.
    pub paths: Vec<String>,
    /// The address of each host name that a configuration uses for the master.
    pub names: BTreeMap<String, Ipv4Addr>,
}

/// Builds the probe that lists the running MooseFS processes and the configuration files, and
/// resolves the master's host names.
pub fn discovery_probe() -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: format!("{BOUNDED_FUNCTION}{SCRIPT}") }
}

/// The discovery script, which prints three parts.
///
/// The first lists processes as `@PID|NAME|UNIT|DIRECTORY`, followed by each argument on its own
/// line after a space, and by lines `KIND VALUE` with further details. Since 3.0.104 mfsmount
/// replaces its arguments with its mount point. Its options are then read from the mount's `.params`
/// file, and of a password only that there is one. The meta file system has no such file, and is
/// recognised by its directories. A program's built-in configuration directory is taken from one of
/// its messages, because running a program that any user may have started is not safe.
///
/// The second lists configuration files, including custom scripts that keepalived, cron or the boot
/// process call; such a script may be on a mount that hangs. The third lists the master's host
/// names with their addresses.
///
/// Reading `.params` can crash mfsmount 3.0.104 to 3.0.113. It is therefore read only if the running
/// program contains `moosefs_mount_version`, a line of that file that came with the fix.
pub(super) const SCRIPT: &str = include_str!("discovery.sh");

/// Parses the output of [`discovery_probe`]. Configuration files named on the daemons' command
/// lines are added to the paths.
pub fn parse_discovery(output: &str) -> Result<MachineDiscovery, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [processes, paths, names] = split_parts(NAME, output)?;
    let mut discovery = MachineDiscovery {
        paths: paths.lines().map(str::to_owned).collect(),
        ..MachineDiscovery::default()
    };
    let mut params: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
    for line in processes.lines() {
        if let Some(header) = line.strip_prefix('@') {
            let daemon = parse_process_header(header).ok_or_else(|| error("a process", line))?;
            discovery.daemons.push(daemon);
            continue;
        }

        let last =
            discovery.daemons.len().checked_sub(1).ok_or_else(|| error("a process", line))?;
        match line.strip_prefix("param ") {
            Some(param) => params.entry(last).or_default().push(param),
            None => discovery.daemons[last]
                .apply_detail(line)
                .ok_or_else(|| error("a detail of a process", line))?,
        }
    }
    for (index, lines) in params {
        mount_params::restore_arguments(&mut discovery.daemons[index].arguments, &lines);
    }

    // mfsmaster forks helpers such as `mfsmaster (data writer)`, whose titles lack its options.
    let is_helper = |daemon: &RunningDaemon| daemon.arguments.join(" ").starts_with("mfsmaster (");
    discovery.daemons.retain(|daemon| !is_helper(daemon));
    discovery.daemons.sort_by_key(|d| d.pid);
    let name = |line: &str| {
        line.split_once(' ')
            .and_then(|(name, address)| Some((name.to_owned(), address.parse().ok()?)))
    };
    discovery.names = names.lines().filter_map(name).collect();

    // Add configuration files in non-default locations.
    let custom_paths = discovery.daemons.iter().filter_map(|daemon| match daemon.name.as_str() {
        "keepalived" => daemon.option_value("-f", Some("--use-file")),
        _ => daemon.config_path(),
    });
    let options = discovery
        .daemons
        .iter()
        .flat_map(|d| &d.arguments)
        .flat_map(|argument| argument.split(','));
    let custom_paths =
        custom_paths.chain(options.filter_map(|option| option.strip_prefix("mfscfgfile=")));
    discovery.paths.extend(custom_paths.filter(|path| path.starts_with('/')).map(str::to_owned));
    discovery.paths.sort_unstable();
    discovery.paths.dedup();
    Ok(discovery)
}

/// Parses `PID|NAME|UNIT|DIRECTORY`.
fn parse_process_header(header: &str) -> Option<RunningDaemon> {
    let fields: Vec<&str> = header.splitn(4, '|').collect();
    let [pid, name, unit, directory] = fields[..] else { return None };
    Some(RunningDaemon {
        pid: pid.parse().ok()?,
        name: name.to_owned(),
        unit: (!unit.is_empty()).then(|| unit.to_owned()),
        directory: directory.to_owned(),
        ..RunningDaemon::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_helper_of_a_master_does_not_hide_its_configuration_file() {
        let output = "@7|mfsmaster||/data\n mfsmaster\n -c\n /usr/local/etc/mfs/mfsmaster.cfg\n\
                      @8|mfsmaster||/data\n mfsmaster (data writer)\n \n---\n---\n";
        let discovery = parse_discovery(output).unwrap();

        let machine = crate::fact::unmanaged::UnmanagedMachine { discovery, ..Default::default() };
        assert_eq!(machine.config_path("mfsmaster"), "/usr/local/etc/mfs/mfsmaster.cfg");
    }
}
