//! Counters of a node at one moment: its processors, network, processes and MooseFS mounts. Two of them tell what it does.

use std::collections::BTreeMap;

use super::mount::BOUNDED;
use super::{FactError, Question, sections};
use crate::remote::shell;

pub const NAME: &str = "load";

/// Seconds a mount may take to give its counters.
const MOUNT_LIMIT: u32 = 2;
/// Ticks of a processor's time in a second, on every Linux.
const TICKS: f64 = 100.0;

/// The mounts are found by what mfsmount calls itself: `mfsmount (mounted on: /mnt/mfs)`. `.stats` is answered by mfsmount alone.
const SCRIPT: &str = r#"echo '== kernel'
grep -hsE '^(cpu|pswp(in|out) |Tcp|[0-9.]+ [0-9.]+$|[0-9]+ \()|^ *[^ :]+: *[0-9]' /proc/uptime /proc/stat /proc/vmstat /proc/net/snmp /proc/net/netstat /proc/net/dev /proc/[0-9]*/stat
for c in $(grep -lsx mfsmount /proc/[0-9]*/comm); do
  d=${c%/comm}
  read -r title 2>/dev/null <"$d/cmdline"
  m=${title#*(mounted on: }
  [ "$m" != "$title" ] || continue
  m=${m%)*}
  echo "== mount $m"
  echo "pid: ${d#/proc/}"
  grep -hs '^wchar' "$d/io"
  bounded LIMIT cat "$m/.stats"
  echo
done
:
"#;

/// What a node counted since it was started.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Load {
    /// Seconds since its start: the clock by which the counters are compared.
    pub uptime: f64,
    pub processors: u32,
    /// Seconds of all processors together: with work, waiting for a disk, taken by the machine below, and all.
    pub busy: f64,
    pub waiting: f64,
    pub stolen: f64,
    pub passed: f64,
    /// Pages that came from swap space, and that went there.
    pub swapped_in: u64,
    pub swapped_out: u64,
    pub tcp: Segments,
    /// Bytes received and sent by interface, without the loopback one.
    pub interfaces: BTreeMap<String, (u64, u64)>,
    /// Name and processor time in seconds of each process, by its id.
    pub processes: BTreeMap<u32, (String, f64)>,
    pub mounts: BTreeMap<String, MountLoad>,
}

/// TCP segments. What arrives out of its order follows one that was lost on the way here.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Segments {
    pub sent: u64,
    pub sent_again: u64,
    pub received: u64,
    pub out_of_order: u64,
}

/// What mfsmount counted for a mount since it was mounted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MountLoad {
    /// Its mfsmount.
    pub pid: Option<u64>,
    /// Bytes of files that programs read and wrote.
    pub bytes: Option<u64>,
    /// Bytes that the master sent: what a list of a large folder costs shows here.
    pub from_master: Option<u64>,
    /// The last time that a question to the master took, microseconds.
    pub ping: Option<u64>,
}

pub fn ask() -> Question {
    Question { name: NAME.to_owned(), script: format!("{BOUNDED}{}", SCRIPT.replace("LIMIT", &MOUNT_LIMIT.to_string())) }
}

pub fn parse(answer: &str) -> Result<Load, FactError> {
    let sections = sections(answer);
    let kernel = sections.get("kernel").map(Vec::as_slice).unwrap_or_default();
    let mut load = Load::default();
    let mut tables: BTreeMap<&str, u64> = BTreeMap::new();
    let mut names: Option<(&str, Vec<&str>)> = None;
    for line in kernel {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number = |at: usize| words.get(at).and_then(|word| word.parse::<u64>().ok()).unwrap_or(0);
        match words.first().copied().unwrap_or_default() {
            "cpu" => {
                let seconds = |at: usize| number(at) as f64 / TICKS;
                // user, nice, system, idle, waiting, interrupts, soft interrupts, stolen; what guests take is in the first two.
                load.busy = [1, 2, 3, 6, 7].into_iter().map(seconds).sum();
                (load.waiting, load.stolen) = (seconds(5), seconds(8));
                load.passed = load.busy + seconds(4) + load.waiting + load.stolen;
            }
            word if word.starts_with("cpu") => load.processors += 1,
            "pswpin" => load.swapped_in = number(1),
            "pswpout" => load.swapped_out = number(1),
            // A line of names, then one of their values.
            table @ ("Tcp:" | "TcpExt:") => match names.take() {
                Some((of, names)) if of == table => tables.extend(names.into_iter().zip((1..).map(number))),
                _ => names = Some((table, words[1..].to_vec())),
            },
            _ if line.contains(" (") => load.processes.extend(process(line)),
            word if words.len() == 2 && load.uptime == 0.0 => load.uptime = word.parse().unwrap_or(0.0),
            _ => load.interfaces.extend(interface(line)),
        }
    }
    let value = |name: &str| tables.get(name).copied().unwrap_or(0);
    load.tcp = Segments {
        sent: value("OutSegs"),
        sent_again: value("RetransSegs"),
        received: value("InSegs"),
        out_of_order: value("TCPOFOQueue"),
    };
    if load.uptime == 0.0 || load.processors == 0 {
        return Err(FactError::new(NAME, "the node's uptime and processors", answer));
    }
    load.mounts = sections.iter().filter_map(|(name, lines)| Some((name.strip_prefix("mount ")?.to_owned(), mount(lines)))).collect();
    Ok(load)
}

/// `PID (NAME) S …`: the times are the twelfth and thirteenth number behind the name, which may have anything in it.
fn process(line: &str) -> Option<(u32, (String, f64))> {
    let (pid, rest) = line.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;
    let mut times = rest.split(' ').skip(11).map(str::parse::<u64>);
    let ticks = times.next()?.ok()? + times.next()?.ok()?;
    Some((pid.parse().ok()?, (name.to_owned(), ticks as f64 / TICKS)))
}

fn interface(line: &str) -> Option<(String, (u64, u64))> {
    let (name, rest) = line.split_once(':')?;
    let numbers: Vec<u64> = rest.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    (name.trim() != "lo").then_some((name.trim().to_owned(), (*numbers.first()?, *numbers.get(8)?)))
}

fn mount(lines: &[&str]) -> MountLoad {
    let value = |name: &str| {
        let value = lines.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))?;
        value.trim_matches(|c: char| !c.is_ascii_digit()).parse().ok()
    };
    MountLoad { pid: value("pid"), bytes: value("wchar"), from_master: value("master.bytes_received"), ping: value("master.usec_ping") }
}

/// Asks an active master for the snapshots among the last changes in its DATA_PATH.
pub fn ask_snapshots(data_path: &str) -> Question {
    // `ID: TIME|SNAPSHOT(…):…,FILES`; names are escaped.
    let script = format!(
        "date +%s; tail -c 4000000 {}/changelog.0.mfs 2>/dev/null | grep -a '|SNAPSHOT(' | tail -n 200 | awk -F'[ |,]' '{{ print $2, $NF }}'\n",
        shell::quote(data_path)
    );
    Question { name: "snapshots".to_owned(), script }
}

/// Files and folders that snapshots copied within so many seconds.
pub fn parse_snapshots(answer: &str, within: i64) -> u64 {
    let mut lines = answer.lines();
    let now: i64 = lines.next().and_then(|line| line.parse().ok()).unwrap_or(0);
    let copied = |line: &str| {
        let (time, files) = line.split_once(' ')?;
        (time.parse::<i64>().ok()? + within >= now).then(|| files.parse::<u64>().ok())?
    };
    lines.filter_map(copied).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::printed;

    #[test]
    fn this_machine_answers() {
        let load = parse(&printed(&ask().script)).unwrap();
        assert!(load.uptime > 0.0 && load.processors > 0 && load.passed >= load.busy && load.tcp.sent > 0, "{load:?}");
        let own = &load.processes[&std::process::id()];
        assert!(!own.0.is_empty() && own.1 >= 0.0, "{own:?}");
    }

    #[test]
    fn counters_of_a_node_with_a_mount() {
        let stats = include_str!("../../tests/fixtures/activity/3.0.117-stats");
        let answer = format!(
            "== kernel\n5000.25 4000.00\ncpu  100 0 50 700 30 0 20 100 0 0\ncpu0 100 0 50 700 30 0 20 100 0 0\npswpin 7\npswpout 9\n\
             Tcp: RtoAlgorithm InSegs OutSegs RetransSegs\nTcp: 1 900 800 3\nTcpExt: SyncookiesSent TCPOFOQueue\nTcpExt: 0 5\n\
             \x20   lo: 11 1 0 0 0 0 0 0 11 1 0 0 0 0 0 0\n  eth0: 4096 9 0 0 0 0 0 0 1024 8 0 0 0 0 0 0\n\
             42 (a) (b) S 1 1 1 0 -1 4194560 9 0 0 0 150 50 0 0 20 0\n== mount /mnt/my files\npid: 42\nwchar: 104857600\n{stats}\n"
        );
        let load = parse(&answer).unwrap();
        assert_eq!((load.uptime, load.processors, load.swapped_in, load.swapped_out), (5000.25, 1, 7, 9));
        assert_eq!((load.busy, load.waiting, load.stolen, load.passed), (1.7, 0.3, 1.0, 10.0));
        assert_eq!(load.tcp, Segments { sent: 800, sent_again: 3, received: 900, out_of_order: 5 });
        assert_eq!(load.interfaces, BTreeMap::from([("eth0".to_owned(), (4096, 1024))]));
        assert_eq!(load.processes[&42], ("a) (b".to_owned(), 2.0));
        let mount = MountLoad { pid: Some(42), bytes: Some(104_857_600), from_master: Some(197), ping: Some(135) };
        assert_eq!(load.mounts, BTreeMap::from([("/mnt/my files".to_owned(), mount)]));
        assert!(parse("== kernel\n").is_err());
    }

    /// As 3.0.117 and 4.57.5 write it.
    #[test]
    fn files_of_the_last_snapshots() {
        let dir = tempfile::tempdir().unwrap();
        let now = jiff::Timestamp::now().as_second();
        let line = |ago: i64, files: u32| format!("73: {}|SNAPSHOT(2,1,shop2,0,72,0,[0],18):29,0,0,0,0,{files}\n", now - ago);
        let other = format!("82: {now}|UNLOCK(13)\n");
        std::fs::write(dir.path().join("changelog.0.mfs"), [line(500, 9000), line(20, 11), other, line(1, 30)].concat()).unwrap();
        let answer = printed(&ask_snapshots(&dir.path().display().to_string()).script);
        assert_eq!(parse_snapshots(&answer, 60), 41, "{answer}");
        assert_eq!(parse_snapshots(&printed(&ask_snapshots("/nowhere").script), 60), 0);
    }
}
