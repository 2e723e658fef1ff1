//! Probes a node's counters for CPU, network, processes and MooseFS mounts. The difference between
//! two samples shows the node's activity. The entry points are [`load_probe`] and [`parse_load`].

use std::collections::BTreeMap;

use agent_status::{GroupCommitStatus, MemoryCommitState, MemoryCommitStatus};
use remote::shell;

use super::mount::BOUNDED_FUNCTION;
use super::{FactError, ShellProbe, split_sections};

pub const NAME: &str = "load";

/// Timeout for reading the counters of one mount.
const MOUNT_TIMEOUT_SECS: u32 = 2;
/// Clock ticks of CPU time per second, which is the same on every Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// The probe's script. Mounts are found by mfsmount's process title,
/// `mfsmount (mounted on: /mnt/mfs)`. mfsmount answers reads of `.stats` without the master.
const SCRIPT: &str = include_str!("load/probe.sh");

/// One sample of a node's cumulative counters since boot.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LoadSample {
    /// Seconds since boot, which is the clock for comparing two samples.
    pub uptime: f64,
    pub processors: u32,
    /// CPU seconds spent working, summed over all processors.
    pub busy: f64,
    /// CPU seconds spent waiting for a disk.
    pub io_wait: f64,
    /// CPU seconds taken by the hypervisor.
    pub stolen: f64,
    /// All CPU seconds, including idle time.
    pub total: f64,
    /// Pages read from swap space.
    pub swapped_in: u64,
    /// Pages written to swap space.
    pub swapped_out: u64,
    pub tcp: TcpSegmentCounts,
    /// Bytes received and sent by network card.
    pub interfaces: BTreeMap<String, (u64, u64)>,
    /// Name and processor time in seconds of each process, by its id.
    pub processes: BTreeMap<u32, (String, f64)>,
    pub mounts: BTreeMap<String, MountLoad>,
    /// The flushes of the changelog, on a master whose HA agent reports them.
    pub group_commit: Option<GroupCommitStatus>,
    /// Whether the mfsmaster on this node acknowledges changes from the standby's memory.
    pub commits_to_memory: bool,
}

/// Counters of TCP segments. A segment that arrives out of order indicates that an earlier one was
/// lost on its way to this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TcpSegmentCounts {
    pub sent: u64,
    pub retransmitted: u64,
    pub received: u64,
    pub out_of_order: u64,
}

/// mfsmount's cumulative counters for one mount.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MountLoad {
    /// The process id of its mfsmount.
    pub pid: Option<u64>,
    /// Bytes of files that programs read and wrote.
    pub bytes: Option<u64>,
    /// Bytes received from the master. The cost of listing a large directory shows here.
    pub from_master: Option<u64>,
    /// The duration of the latest round trip to the master, in microseconds.
    pub ping: Option<u64>,
}

/// Builds the probe that takes one [`LoadSample`].
pub fn load_probe() -> ShellProbe {
    ShellProbe {
        name: NAME.to_owned(),
        script: format!("{BOUNDED_FUNCTION}mount_timeout={MOUNT_TIMEOUT_SECS}\n{SCRIPT}"),
    }
}

/// Parses the output of [`load_probe`]. Fails if the uptime or the processors are missing.
pub fn parse_load(output: &str) -> Result<LoadSample, FactError> {
    let sections = split_sections(output);
    let kernel = sections.get("kernel").map(Vec::as_slice).unwrap_or_default();
    let mut load = LoadSample::default();
    let mut tables: BTreeMap<&str, u64> = BTreeMap::new();
    let mut names: Option<(&str, Vec<&str>)> = None;
    for line in kernel {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number =
            |at: usize| words.get(at).and_then(|word| word.parse::<u64>().ok()).unwrap_or(0);
        match words.first().copied().unwrap_or_default() {
            "cpu" => {
                let seconds = |at: usize| number(at) as f64 / TICKS_PER_SECOND;
                // The columns are user, nice, system, idle, iowait, irq, softirq and steal. Guest
                // time is included in the first two.
                load.busy = [1, 2, 3, 6, 7].into_iter().map(seconds).sum();
                load.io_wait = seconds(5);
                load.stolen = seconds(8);
                load.total = load.busy + seconds(4) + load.io_wait + load.stolen;
            }
            word if word.starts_with("cpu") => load.processors += 1,
            "pswpin" => load.swapped_in = number(1),
            "pswpout" => load.swapped_out = number(1),
            // A line of names, then one of their values.
            table @ ("Tcp:" | "TcpExt:") => match names.take() {
                Some((of, names)) if of == table => {
                    tables.extend(names.into_iter().zip((1..).map(number)))
                }
                _ => names = Some((table, words[1..].to_vec())),
            },
            _ if line.contains(" (") => load.processes.extend(parse_process_cpu_time(line)),
            word if words.len() == 2 && load.uptime == 0.0 => {
                load.uptime = word.parse().unwrap_or(0.0)
            }
            _ => load.interfaces.extend(parse_interface_counters(line)),
        }
    }

    // The traffic of bonds, VLANs, bridges and tunnels also passes a network card. A container has
    // only virtual interfaces.
    for names in ["stacked", "virtual"].into_iter().filter_map(|section| sections.get(section)) {
        if load.interfaces.keys().any(|name| !names.contains(&name.as_str())) {
            load.interfaces.retain(|name, _| !names.contains(&name.as_str()));
        }
    }

    let value = |name: &str| tables.get(name).copied().unwrap_or(0);
    load.tcp = TcpSegmentCounts {
        sent: value("OutSegs"),
        retransmitted: value("RetransSegs"),
        received: value("InSegs"),
        out_of_order: value("TCPOFOQueue"),
    };
    if load.uptime == 0.0 || load.processors == 0 {
        return Err(FactError::new(NAME, "the node's uptime and CPUs", output));
    }

    let text_of = |name: &str| sections.get(name).map(|lines| lines.join("\n")).unwrap_or_default();
    load.group_commit = GroupCommitStatus::parse(&text_of("group-commit"), load.uptime as u64);
    load.commits_to_memory =
        MemoryCommitStatus::parse(&text_of("memory-commit"), load.uptime as u64)
            .is_some_and(|status| status.state == MemoryCommitState::Active);

    load.mounts = sections
        .iter()
        .filter_map(|(name, lines)| {
            Some((name.strip_prefix("mount ")?.to_owned(), parse_mount_counters(lines)))
        })
        .collect();
    Ok(load)
}

/// Parses a line of `/proc/PID/stat` into the process id, the name and the CPU seconds. The times
/// are the twelfth and thirteenth field after the name, which may contain any character.
fn parse_process_cpu_time(line: &str) -> Option<(u32, (String, f64))> {
    let (pid, rest) = line.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;
    let mut times = rest.split(' ').skip(11).map(str::parse::<u64>);
    let ticks = times.next()?.ok()? + times.next()?.ok()?;
    Some((pid.parse().ok()?, (name.to_owned(), ticks as f64 / TICKS_PER_SECOND)))
}

/// Parses a line of `/proc/net/dev` into the interface's name and its bytes received and sent.
/// Returns `None` for the loopback interface and for other lines.
fn parse_interface_counters(line: &str) -> Option<(String, (u64, u64))> {
    let (name, rest) = line.split_once(':')?;
    let numbers: Vec<u64> = rest.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    (name.trim() != "lo").then_some((name.trim().to_owned(), (*numbers.first()?, *numbers.get(8)?)))
}

/// Extracts a mount's counters from the `name: value` lines of its section.
fn parse_mount_counters(lines: &[&str]) -> MountLoad {
    let value = |name: &str| {
        let value = lines.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))?;
        value.trim_matches(|c: char| !c.is_ascii_digit()).parse().ok()
    };
    MountLoad {
        pid: value("pid"),
        bytes: value("wchar"),
        from_master: value("master.bytes_received"),
        ping: value("master.usec_ping"),
    }
}

/// Builds the probe that lists the snapshots among the latest changes in the changelog under an
/// active master's `data_path`.
pub fn snapshot_activity_probe(data_path: &str) -> ShellProbe {
    // `ID: TIME|SNAPSHOT(…):…,FILES`; names are escaped.
    let script = format!(
        "date +%s; tail -c 4000000 {}/changelog.0.mfs 2>/dev/null | grep -a '|SNAPSHOT(' | tail -n \
         200 | awk -F'[ |,]' '{{ print $2, $NF }}'\n",
        shell::shell_quote(data_path)
    );
    ShellProbe { name: "snapshots".to_owned(), script }
}

/// Returns how many files and directories snapshots copied in the last `window_secs` seconds, from
/// the output of [`snapshot_activity_probe`].
pub fn count_snapshot_inodes(output: &str, window_secs: i64) -> u64 {
    let mut lines = output.lines();
    let now: i64 = lines.next().and_then(|line| line.parse().ok()).unwrap_or(0);
    let copied = |line: &str| {
        let (time, files) = line.split_once(' ')?;
        (time.parse::<i64>().ok()? + window_secs >= now).then(|| files.parse::<u64>().ok())?
    };
    lines.filter_map(copied).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::run_shell;

    #[test]
    fn probe_runs_on_this_machine() {
        // A new container has sent no TCP segment yet.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();

        let load = parse_load(&run_shell(&load_probe().script)).unwrap();
        assert!(
            load.uptime > 0.0
                && load.processors > 0
                && load.total >= load.busy
                && load.tcp.sent > 0,
            "{load:?}"
        );
        let own = &load.processes[&std::process::id()];
        assert!(!own.0.is_empty() && own.1 >= 0.0, "{own:?}");
    }

    #[test]
    fn parses_counters_of_a_node_with_a_mount() {
        let stats = include_str!("../../tests/fixtures/activity/3.0.117-stats");
        let output = format!(
            "== kernel\n\
             5000.25 4000.00\n\
             cpu  100 0 50 700 30 0 20 100 0 0\n\
             cpu0 100 0 50 700 30 0 20 100 0 0\n\
             pswpin 7\n\
             pswpout 9\n\
             Tcp: RtoAlgorithm InSegs OutSegs RetransSegs\n\
             Tcp: 1 900 800 3\n\
             TcpExt: SyncookiesSent TCPOFOQueue\n\
             TcpExt: 0 5\n\x20   lo: 11 1 0 0 0 0 0 0 11 1 0 0 0 0 0 0\n  eth0: 4096 9 0 0 0 0 0 0 \
             1024 8 0 0 0 0 0 0\n\
             42 (a) (b) S 1 1 1 0 -1 4194560 9 0 0 0 150 50 0 0 20 0\n\
             == mount /mnt/my files\n\
             pid: 42\n\
             wchar: 104857600\n\
             {stats}\n"
        );

        let load = parse_load(&output).unwrap();
        assert_eq!(
            (load.uptime, load.processors, load.swapped_in, load.swapped_out),
            (5000.25, 1, 7, 9)
        );
        assert_eq!((load.busy, load.io_wait, load.stolen, load.total), (1.7, 0.3, 1.0, 10.0));
        assert_eq!(
            load.tcp,
            TcpSegmentCounts { sent: 800, retransmitted: 3, received: 900, out_of_order: 5 }
        );
        assert_eq!(load.interfaces, BTreeMap::from([("eth0".to_owned(), (4096, 1024))]));
        assert_eq!(load.processes[&42], ("a) (b".to_owned(), 2.0));

        let mount = MountLoad {
            pid: Some(42),
            bytes: Some(104_857_600),
            from_master: Some(197),
            ping: Some(135),
        };
        assert_eq!(load.mounts, BTreeMap::from([("/mnt/my files".to_owned(), mount)]));
        assert!(parse_load("== kernel\n").is_err());
    }

    #[test]
    fn only_a_current_and_active_status_counts_as_memory_commit() {
        for (state, updated_at, expected) in
            [("active", 4998, true), ("suspended", 4998, false), ("active", 100, false)]
        {
            let output = format!(
                "== kernel\n5000.0 4.0\ncpu0 1\n== memory-commit\n\
                 state={state}\nreason=\nupdated_at={updated_at}\ntotal=0 0 0\nrecent=0 0 0\n"
            );
            assert_eq!(parse_load(&output).unwrap().commits_to_memory, expected, "{output}");
        }
    }

    /// The changelog lines have the format of 3.0.117 and 4.57.5.
    #[test]
    fn counts_inodes_of_recent_snapshots() {
        let dir = tempfile::tempdir().unwrap();
        let now = jiff::Timestamp::now().as_second();
        let line = |ago: i64, files: u32| {
            format!("73: {}|SNAPSHOT(2,1,shop2,0,72,0,[0],18):29,0,0,0,0,{files}\n", now - ago)
        };
        let other = format!("82: {now}|UNLOCK(13)\n");
        std::fs::write(
            dir.path().join("changelog.0.mfs"),
            [line(500, 9000), line(20, 11), other, line(1, 30)].concat(),
        )
        .unwrap();

        let output = run_shell(&snapshot_activity_probe(&dir.path().display().to_string()).script);
        assert_eq!(count_snapshot_inodes(&output, 60), 41, "{output}");
        assert_eq!(
            count_snapshot_inodes(&run_shell(&snapshot_activity_probe("/nowhere").script), 60),
            0
        );
    }

    #[test]
    fn traffic_is_counted_once_below_bonds_vlans_and_tunnels() {
        let counted = |virtual_names: &str| {
            let counters = ["eth0", "bond0", "bond0.7", "wg0"]
                .map(|name| format!("{name}: 9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n"))
                .concat();
            let output = format!(
                "== kernel\n\
                 5.0 4.0\n\
                 cpu0 1\n\
                 {counters}== virtual\n\
                 {virtual_names}\n\
                 == stacked\n\
                 bond0\n\
                 bond0.7\n"
            );
            parse_load(&output).unwrap().interfaces.into_keys().collect::<Vec<_>>()
        };
        assert_eq!(counted("bond0\nbond0.7\nwg0"), ["eth0"]);
        assert_eq!(counted("eth0\nbond0\nbond0.7\nwg0"), ["eth0", "wg0"]);
    }
}
