//! Daemons that run outside their systemd units: started by hand, they hold locks and ports, and their units cannot start beside them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{MooseFs, Process, error};
use crate::fact::FactError;
use crate::fact::unit::Unit;
use crate::inventory::layout::moosefs as mfs;
use crate::inventory::layout::takeover as ha;
use crate::inventory::model::Cluster;

/// Daemons by the name of their process, each with its unit.
pub const DAEMONS: [(&str, &str); 6] = [
    ("mfsmaster", mfs::MASTER_UNIT),
    ("mfsmetalogger", mfs::METALOGGER_UNIT),
    ("mfschunkserver", mfs::CHUNKSERVER_UNIT),
    ("mfscgiserv", mfs::CGI_UNIT),
    ("mfsgui", mfs::GUI_UNIT),
    ("keepalived", ha::KEEPALIVED_UNIT),
];

/// What these programs are called for besides running as a daemon.
const ERRANDS: [&str; 7] = ["stop", "reload", "restore", "test", "kill", "info", "status"];

/// Where a daemon runs instead of in its unit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outside {
    /// The unit or session it was started in, as systemd has it.
    pub place: String,
    /// Whether it uses the unit's configuration. Otherwise it is another instance, or one in a container, and nobody's business here.
    pub same: bool,
}

/// Shell: for each daemon in `$kernel` (lines of /proc/PID/stat) that is outside its unit, `PID|CGROUP|PIDS|COMMAND`. Starts
/// programs for these alone. PIDS has a second word for one in a container; kernels before 4.1 do not tell which.
pub fn ask() -> String {
    let units: Vec<String> = DAEMONS.iter().map(|(process, unit)| format!("'({process})='*/{unit}*")).collect();
    format!(
        r#"section outside; printf '%s\n' "$kernel" | while read -r pid name _; do
case $name in '(mfsmount)') continue ;; '('*) ;; *) continue ;; esac
place=''
while IFS= read -r line; do case $line in 0::/?* | *:name=systemd:/?*) place=${{line##*:}} ;; esac; done <"/proc/$pid/cgroup"
case $name=$place in *= | {}) continue ;; esac
pids=$(sed -n 's/^NSpid:[[:blank:]]*//p' "/proc/$pid/status")
[ -n "$pids" ] || [ "$(readlink "/proc/$pid/ns/pid")" = "$(readlink /proc/1/ns/pid)" ] || pids="$pid ?"
command=$(tr '\0' ' ' <"/proc/$pid/cmdline")
echo "$pid|$place|$pids|$command"
done 2>/dev/null
"#,
        units.join(" | ")
    )
}

/// Reads the lines of [`ask`].
pub fn parse(cluster: &Cluster, lines: &[&str], processes: &[Process]) -> Result<BTreeMap<u32, Outside>, FactError> {
    let mut found = BTreeMap::new();
    for line in lines {
        let [pid, place, pids, command] = line.splitn(4, '|').collect::<Vec<_>>()[..] else { return Err(error("a daemon's place", line)) };
        let pid = pid.parse().map_err(|_| error("a process id", line))?;
        // It has ended meanwhile, or was only called to do something.
        let Some(process) = processes.iter().find(|p| p.pid == pid).filter(|_| !command.trim().is_empty()) else { continue };
        let words: Vec<&str> = command.split_whitespace().collect();
        if words.last().is_some_and(|word| ERRANDS.contains(word)) {
            continue;
        }
        let contained = pids.split_whitespace().count() > 1;
        let place = place.rsplit('/').next().unwrap_or(place).to_owned();
        found.insert(pid, Outside { place, same: !contained && is_same(cluster, &process.name, &words) });
    }
    Ok(found)
}

/// Whether a daemon with these words has the configuration, and so the lock or the port, of its unit.
fn is_same(cluster: &Cluster, process: &str, words: &[&str]) -> bool {
    let (option, ours) = match process {
        "mfsmaster" => ("-c", mfs::MASTER_CFG),
        "mfsmetalogger" => ("-c", mfs::METALOGGER_CFG),
        "mfschunkserver" => ("-c", mfs::CHUNKSERVER_CFG),
        "mfsgui" => ("-c", mfs::GUI_CFG),
        "keepalived" => ("-f", ha::KEEPALIVED_CONF),
        _ => ("-P", ""),
    };
    let given = words.iter().enumerate().find_map(|(at, word)| {
        let rest = word.strip_prefix("--use-file=").or_else(|| word.strip_prefix(option))?;
        if rest.is_empty() { words.get(at + 1).copied() } else { Some(rest) }
    });
    match given {
        // The CGI server has a port instead of a configuration.
        _ if ours.is_empty() => given.unwrap_or("9425") == cluster.moosefs.cgi_port.to_string(),
        Some(path) => path == ours,
        None => true,
    }
}

impl MooseFs {
    /// The process that keeps a unit from running: one with the unit's configuration outside it, or what is left in a unit that does not
    /// run.
    pub fn in_the_way(&self, unit: &str, fact: &Unit) -> Option<&Process> {
        let (name, _) = DAEMONS.iter().find(|(_, its)| *its == unit)?;
        let rests = matches!(fact.active.as_str(), "inactive" | "failed") || fact.sub == "auto-restart";
        let blocks = |p: &&Process| p.name == *name && self.outside.get(&p.pid).map_or(rests, |outside| outside.same);
        // Parents come before what they started.
        self.processes.iter().filter(blocks).max_by(|a, b| a.age.total_cmp(&b.age).then(Reverse(a.pid).cmp(&Reverse(b.pid))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    fn process(pid: u32, name: &str) -> Process {
        Process { pid, name: name.to_owned(), age: 5.0 }
    }

    fn read(line: &str, name: &str) -> Option<Outside> {
        let cluster = crate::step::testing::cluster();
        parse(&cluster, &[line], &[process(7, name)]).unwrap().remove(&7)
    }

    #[test]
    fn only_the_units_own_configuration_is_in_its_way() {
        let same = |name: &str, command: &str| read(&format!("7|/user.slice/session-3.scope|7|{command}"), name).map(|o| o.same);
        assert_eq!(same("mfschunkserver", "mfschunkserver start "), Some(true));
        assert_eq!(same("mfschunkserver", "/usr/sbin/mfschunkserver -c /etc/mfs/mfschunkserver.cfg start "), Some(true));
        assert_eq!(same("mfschunkserver", "mfschunkserver -c /etc/mfs/second.cfg start "), Some(false));
        assert_eq!(same("mfsmaster", "mfsmaster -c/etc/mfs/mfsmaster.cfg -a "), Some(true));
        assert_eq!(same("mfsmaster", "mfsmaster -c /etc/mfs/mfsmaster.cfg reload "), None, "it ends by itself");
        assert_eq!(same("keepalived", "keepalived -D -f /etc/other.conf "), Some(false));
        assert_eq!(same("keepalived", "keepalived --use-file=/etc/keepalived/keepalived.conf "), Some(true));
        assert_eq!(same("mfscgiserv", "/usr/bin/python3 /usr/sbin/mfscgiserv start "), Some(true));
        assert_eq!(same("mfscgiserv", "/usr/bin/python3 /usr/sbin/mfscgiserv -P 9500 start "), Some(false));
        assert_eq!(read("7|/lxc/web|7 1|mfschunkserver start ", "mfschunkserver").map(|o| o.same), Some(false), "it is in a container");
        assert_eq!(read("7|/system.slice/ssh.service|7|mfsmaster start ", "mfsmaster").unwrap().place, "ssh.service");
    }

    #[test]
    fn a_unit_is_blocked_by_its_own_daemon_only() {
        let mut found = MooseFs { processes: vec![process(8, "mfschunkserver"), process(7, "mfschunkserver")], ..MooseFs::default() };
        let unit = |active: &str, sub: &str| Unit { active: active.into(), sub: sub.into(), ..Unit::default() };
        let pid = |found: &MooseFs, unit: &Unit| found.in_the_way(mfs::CHUNKSERVER_UNIT, unit).map(|p| p.pid);
        assert_eq!(pid(&found, &unit("active", "running")), None);
        assert_eq!(pid(&found, &unit("failed", "failed")), Some(7), "left behind in the unit, the parent first");
        let place = || "session-3.scope".to_owned();
        found.outside = BTreeMap::from([(7, Outside { place: place(), same: false }), (8, Outside { place: place(), same: true })]);
        assert_eq!(pid(&found, &unit("failed", "failed")), Some(8), "another instance is left alone");
        assert_eq!(pid(&found, &unit("active", "running")), Some(8), "between two failures the unit looks active");
        assert!(found.in_the_way(mfs::METALOGGER_UNIT, &unit("failed", "failed")).is_none());
    }

    #[test]
    fn the_kernel_is_asked_where_each_daemon_runs() {
        let proc = Folder::with(&[]);
        let put = |pid: u32, cgroup: &str, command: &str| {
            proc.put(&format!("{pid}/cgroup"), cgroup);
            proc.put(&format!("{pid}/status"), format!("Name:\tx\nNSpid:\t{pid}\n"));
            proc.put(&format!("{pid}/cmdline"), command.replace(' ', "\0"));
        };
        put(5, "0::/system.slice/moosefs-chunkserver.service\n", "mfschunkserver start ");
        put(7, "2:cpu:/\n1:name=systemd:/user.slice/session-3.scope\n0::/\n", "mfschunkserver -c /a b ");
        put(8, "0::/system.slice/moosefs-master.service\n", "mfschunkserver start ");
        put(9, "1:name=systemd:/\n0::/\n", "mfsmaster start ");
        let kernel = "5 (mfschunkserver) S 1\n7 (mfschunkserver) S 1\n8 (mfschunkserver) S 1\n9 (mfsmaster) S 1\n3 (mfsmetalogger) S 1\n  4: 0A00 01";
        let ask = ask().replace("/proc/", &proc.at(""));
        let script = format!("section() {{ echo \"== $1\"; }}\nkernel='{kernel}'\n{ask}");
        for shell in ["dash", "bash"] {
            let out = std::process::Command::new(shell).args(["-c", &script]).output().unwrap();
            assert!(out.stderr.is_empty(), "{}", String::from_utf8_lossy(&out.stderr));
            let wanted = "== outside\n7|/user.slice/session-3.scope|7|mfschunkserver -c /a b \n\
                          8|/system.slice/moosefs-master.service|8|mfschunkserver start \n";
            assert_eq!(String::from_utf8(out.stdout).unwrap(), wanted, "{shell}");
        }
    }

    #[test]
    fn a_container_is_known_where_the_kernel_has_no_nspid() {
        let proc = Folder::with(&[]);
        for (pid, namespace) in [("1", "pid:[1]"), ("7", "pid:[1]"), ("8", "pid:[2]")] {
            proc.link(&format!("{pid}/ns/pid"), namespace);
            for (name, text) in [("cgroup", "1:name=systemd:/x\n"), ("status", "Name:\tx\n"), ("cmdline", "mfsmaster")] {
                proc.put(&format!("{pid}/{name}"), text);
            }
        }
        let ask = ask().replace("/proc/", &proc.at(""));
        let script = format!("section() {{ :; }}\nkernel='7 (mfsmaster) S 1\n8 (mfsmaster) S 1'\n{ask}");
        assert_eq!(printed(&script), "7|/x||mfsmaster\n8|/x|8 ?|mfsmaster\n");
    }
}
