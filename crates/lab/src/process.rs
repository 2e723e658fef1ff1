//! Identifies the host processes that belong to a lab, so that no others are ever killed. Start
//! with [`find_processes`] and [`kill_processes`].
//!
//! A virtual machine is a session of several host processes. They are found by the session that was
//! recorded at the start, and by the disk named on their command line, which needs no record.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};

use super::error::{LabError, Result};

/// A process id with its start time, which distinguishes the process from a later one with the same
/// id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessIdentity {
    pub pid: u32,
    /// The start time in clock ticks since the host booted: field 22 of `stat` in proc(5).
    pub started: u64,
}

/// The fields of `/proc/PID/stat` that the lab uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HostProcessStat {
    state: char,
    session: u32,
    started: u64,
}

/// Parses the content of `/proc/PID/stat`. The process name in parentheses may contain any
/// characters.
fn parse_stat(text: &str) -> Option<HostProcessStat> {
    let (_, rest) = text.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    Some(HostProcessStat {
        state: fields.first()?.chars().next()?,
        session: fields.get(3)?.parse().ok()?,
        started: fields.get(19)?.parse().ok()?,
    })
}

/// Reads `/proc/PID/stat`. Returns `None` if the process does not exist.
fn read_stat(pid: u32) -> Option<HostProcessStat> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

impl ProcessIdentity {
    /// Returns the identity of the process that currently has this id, if there is one.
    pub fn from_pid(pid: u32) -> Option<Self> {
        read_stat(pid).map(|s| Self { pid, started: s.started })
    }

    /// Returns whether this very process is still running. A zombie is not.
    pub fn is_alive(self) -> bool {
        read_stat(self.pid)
            .is_some_and(|s| s.started == self.started && s.state != 'Z' && s.state != 'X')
    }
}

/// The criteria that identify processes of a lab: either the program and an argument, or membership
/// in a session.
#[derive(Debug, Clone)]
pub struct ProcessFilter {
    /// The prefix of the executable's file name, such as `linux`. It protects other programs that
    /// merely have the argument, such as a search for it.
    pub program_prefix: String,
    /// The prefix of a command-line argument, such as
    /// `ubd0=/var/lib/mfsctl/lab/lab/nodes/node1/root.cow,`. A NUL character ends an argument, so
    /// the prefix can also name whole arguments in sequence.
    pub argument_prefix: String,
    /// The leader of the processes' session, and the network namespace that they are all in.
    pub leader: Option<(ProcessIdentity, PathBuf)>,
}

/// Returns the processes that match `filter`, except for zombies and this process.
pub fn find_processes(filter: &ProcessFilter) -> Vec<ProcessIdentity> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    let own_pid = std::process::id();
    // Once the leader has exited, its pid may be the id of another session, after a reboot of the
    // host or when no member was left. Then only the network namespace identifies the members.
    let session =
        filter.leader.as_ref().and_then(|(leader, network)| match read_stat(leader.pid) {
            Some(now) => (now.started == leader.started).then_some((leader, None)),
            None => Some((leader, Some(network))),
        });
    entries
        .filter_map(|e| e.ok()?.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| *pid != own_pid)
        .filter_map(|pid| {
            let stat = read_stat(pid)?;
            if matches!(stat.state, 'Z' | 'X') {
                return None;
            }
            let member = session.is_some_and(|(leader, network)| {
                stat.session == leader.pid
                    && stat.started >= leader.started
                    && network.is_none_or(|network| is_in_network_namespace(pid, network))
            });
            (member || matches_command_line(pid, filter))
                .then_some(ProcessIdentity { pid, started: stat.started })
        })
        .collect()
}

/// Returns whether the process is in the network namespace at the path `network`.
fn is_in_network_namespace(pid: u32, network: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).map(|m| (m.dev(), m.ino())).ok();
    identity(network)
        .is_some_and(|lab| identity(Path::new(&format!("/proc/{pid}/ns/net"))) == Some(lab))
}

/// Returns whether the process runs the filter's program and has the filter's argument.
fn matches_command_line(pid: u32, filter: &ProcessFilter) -> bool {
    let cmdline = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&cmdline).contains(&format!("\0{}", filter.argument_prefix))
        && fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| {
            exe.file_name().is_some_and(|n| n.to_string_lossy().starts_with(&filter.program_prefix))
        })
}

/// Kills all processes that match `filter` and waits until none is left. Returns the largest number
/// found at once, or an error if any survive for 10 s.
///
/// The programs inside a virtual machine are host processes. Under seccomp they cannot do anything
/// on their own. Under ptrace they keep running for a moment if their tracer dies first, and their
/// system calls then go to the host, as root: a machine's disk was once overwritten with data that
/// mfsmaster sent to its chunkserver. So the tracers are stopped first, then the tracees are
/// killed, and the tracers are killed last.
pub fn kill_processes(description: &str, filter: &ProcessFilter) -> Result<usize> {
    let deadline = Instant::now() + Duration::from_secs(10);
    let mut killed = 0;
    loop {
        let matching = find_processes(filter);
        if matching.is_empty() {
            return Ok(killed);
        }
        if Instant::now() > deadline {
            return Err(LabError::Unkillable {
                what: description.into(),
                pids: matching.iter().map(|i| i.pid).collect(),
            });
        }

        killed = killed.max(matching.len());
        // A debugger that traces the machine itself does not count as one of these tracers.
        let is_traced_by_match = |identity: &ProcessIdentity| {
            tracer_pid(identity.pid).is_some_and(|pid| matching.iter().any(|i| i.pid == pid))
        };
        let (tracees, tracers): (Vec<ProcessIdentity>, Vec<ProcessIdentity>) =
            matching.iter().partition(|identity| is_traced_by_match(identity));
        if tracees.is_empty() {
            matching.iter().for_each(|identity| send_signal(*identity, Signal::KILL));
        } else {
            tracers.iter().for_each(|identity| send_signal(*identity, Signal::STOP));
            let is_stopped = |identity: &ProcessIdentity| {
                read_stat(identity.pid).is_none_or(|s| matches!(s.state, 'T' | 't' | 'Z' | 'X'))
            };
            // Until the tracers have stopped, they could still release a tracee.
            if tracers.iter().all(is_stopped) {
                tracees.iter().for_each(|identity| send_signal(*identity, Signal::KILL));
            }
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the process that traces this one with ptrace, if any.
fn tracer_pid(pid: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status
        .lines()
        .find_map(|l| l.strip_prefix("TracerPid:"))?
        .trim()
        .parse()
        .ok()
        .filter(|pid| *pid != 0)
}

/// Sends a signal to this very process, if it is still alive. The pidfd is opened before the
/// identity is checked, so a reused pid is never signalled.
fn send_signal(identity: ProcessIdentity, signal: Signal) {
    let Some(pid) = i32::try_from(identity.pid).ok().and_then(Pid::from_raw) else { return };
    if let Ok(handle) = pidfd_open(pid, PidfdFlags::empty())
        && identity.is_alive()
    {
        let _ = pidfd_send_signal(handle, signal);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_name_with_parentheses_does_not_confuse_the_parser() {
        let text = "42 (a) b (c)) t 1 40 41 0 -1 4194304 1 2 3 4 5 6 7 8 20 0 1 0 987654 1 2";
        assert_eq!(
            parse_stat(text),
            Some(HostProcessStat { state: 't', session: 41, started: 987_654 })
        );
        assert_eq!(parse_stat("42 (x"), None);
    }

    #[test]
    fn another_start_time_is_another_process() {
        let own = ProcessIdentity::from_pid(std::process::id()).unwrap();
        assert!(own.is_alive());
        assert!(!ProcessIdentity { started: own.started + 1, ..own }.is_alive());
    }

    /// The children are stopped at a signal under ptrace, and would create the file if they were
    /// released. There are so many that at least one would have the time.
    #[cfg(target_arch = "x86_64")]
    #[test]
    fn tracees_never_run_after_their_tracer_is_killed() {
        const TRACER_SCRIPT: &str = "$SIG{USR1} = sub { open(F, '>', $ARGV[1]) && close(F) };
            for (1 .. 100) { if (!fork) { syscall(101, 0, 0, 0, 0); kill 'USR1', $$; sleep 50; exit } } sleep 50";
        let dir = tempfile::tempdir().unwrap();
        let escaped = dir.path().join("escaped");
        let word = format!("lab-held-{}", std::process::id());
        let mut parent =
            Command::new("perl").args(["-e", TRACER_SCRIPT, &word]).arg(&escaped).spawn().unwrap();
        let filter =
            ProcessFilter { program_prefix: "perl".into(), argument_prefix: word, leader: None };
        let begin = Instant::now();

        while find_processes(&filter)
            .iter()
            .filter(|i| {
                tracer_pid(i.pid).is_some() && read_stat(i.pid).is_some_and(|s| s.state == 't')
            })
            .count()
            < 100
        {
            assert!(begin.elapsed() < Duration::from_secs(40), "not all are held");
            std::thread::sleep(Duration::from_millis(10));
        }

        assert_eq!(kill_processes("test", &filter).unwrap(), 101);
        assert!(!parent.wait().unwrap().success());
        std::thread::sleep(Duration::from_millis(300));
        assert!(!escaped.exists());
    }

    #[test]
    fn session_without_leader_is_identified_by_network_namespace() {
        let mut command = Command::new("setsid");
        command
            .args(["sh", "-c", "sleep 60 >/dev/null & echo $!"])
            .stdout(std::process::Stdio::piped());

        let child = command.spawn().unwrap();
        let leader = ProcessIdentity { pid: child.id(), started: 0 };
        let stdout = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        let member = ProcessIdentity::from_pid(stdout.trim().parse().unwrap()).unwrap();
        let found = |network: &str| {
            find_processes(&ProcessFilter {
                program_prefix: "none".into(),
                argument_prefix: "none".into(),
                leader: Some((leader, network.into())),
            })
        };
        let elsewhere = found("/run/netns/none");
        let there = found("/proc/self/ns/net");
        send_signal(member, Signal::KILL);
        assert_eq!((elsewhere, there), (vec![], vec![member]));
    }

    #[test]
    fn only_matching_processes_are_killed() {
        let word = format!("lab-mark-{}", std::process::id());
        // The shell blocks in a builtin, because a forked child would briefly have the same command
        // line.
        let spawn = |name: &str| {
            Command::new("sh")
                .args(["-c", "read -r _", name])
                .stdin(std::process::Stdio::piped())
                .spawn()
                .unwrap()
        };

        let mut marked = spawn(&format!("{word}=1"));
        let mut other = spawn("other");
        let program = fs::read_link(format!("/proc/{}/exe", marked.id())).unwrap();
        let filter = ProcessFilter {
            program_prefix: program.file_name().unwrap().to_string_lossy().into_owned(),
            argument_prefix: word,
            leader: None,
        };
        assert_eq!(kill_processes("test", &filter).unwrap(), 1);
        assert!(!marked.wait().unwrap().success());
        assert!(other.try_wait().unwrap().is_none());

        other.kill().unwrap();
        other.wait().unwrap();
    }
}
