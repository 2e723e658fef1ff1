//! Who holds a mount: processes with a directory, a file or a program under it, and what the kernel itself has there.
//!
//! One round trip, no fuser or lsof. Only `/proc` and `/sys` are read, never the mount, so that one that hangs can be asked about as well.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::mount::unescape;
use super::{FactError, Question, sections};
use crate::remote::shell;

const NAME: &str = "holders";
/// Seconds that reading the maps or names of processes may take: a process that hangs in a page fault can make that wait.
const LIMIT: u32 = 10;

/// What something has under a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum How {
    /// It stands there: working directory.
    Directory,
    /// Its root directory (chroot).
    Root,
    /// The program itself.
    Program,
    /// An open file.
    Open,
    /// A file mapped into memory.
    Mapped,
    /// The kernel: a loop device on a file.
    Loop,
    /// The kernel: swap in a file.
    Swap,
    /// The kernel: another file system mounted below.
    Mount,
    /// The kernel: a directory that its NFS server exports.
    Export,
}

/// One that holds a mount.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Holder {
    /// Process id; 0 for the kernel.
    pub pid: u32,
    /// Name of the process, at most 15 characters as the kernel keeps it; for the kernel the device or file system.
    pub process: String,
    /// Whose process it is, by name where the node knows one, else the number.
    pub user: String,
    pub how: How,
    /// Where: an absolute path on the node.
    pub path: String,
}

impl fmt::Display for Holder {
    /// For people: `tail (pid 812, root) has /mnt/mfs/log open`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pid, process, user, how, path } = self;
        match how {
            How::Directory => write!(f, "{process} (pid {pid}, {user}) works in {path}"),
            How::Root => write!(f, "{process} (pid {pid}, {user}) has its root at {path}"),
            How::Program => write!(f, "{process} (pid {pid}, {user}) runs the program {path}"),
            How::Open => write!(f, "{process} (pid {pid}, {user}) has {path} open"),
            How::Mapped => write!(f, "{process} (pid {pid}, {user}) has mapped {path}"),
            How::Loop => write!(f, "{process} of the kernel uses {path}"),
            How::Swap => write!(f, "the kernel swaps to {path}"),
            How::Mount => write!(f, "a file system ({process}) is mounted on {path}"),
            How::Export => write!(f, "the NFS server exports {path}, until you run `systemctl stop nfs-server` there"),
        }
    }
}

/// Holders by mount point; a mount point asked about that nobody holds has an empty list.
pub type Holders = BTreeMap<String, Vec<Holder>>;

/// Asks who holds these mount points.
pub fn ask(paths: &[String]) -> Question {
    let tests: Vec<String> = paths
        .iter()
        .map(|p| {
            let glob = glob_literal(p);
            format!("-lname {} -o -lname {}", shell::quote(&glob), shell::quote(&format!("{glob}/*")))
        })
        .collect();
    let needles: Vec<String> = paths.iter().map(|p| format!("-e {}", shell::quote(&format!(" {p}/")))).collect();
    if paths.is_empty() {
        return Question { name: NAME.to_owned(), script: ":".to_owned() };
    }
    let script = format!(
        "links=$(find /proc/[0-9]*/cwd /proc/[0-9]*/root /proc/[0-9]*/exe /proc/[0-9]*/fd -maxdepth 1 -type l \\( {tests} \\) -printf '%p|%l\\n' 2>/dev/null)\n\
         maps=$(timeout -k 1 {LIMIT} grep -sF {needles} /proc/[0-9]*/maps)\n\
         echo '== links'; printf '%s\\n' \"$links\" \"$maps\"\n\
         pids=$(printf '%s\\n' \"$links\" \"$maps\" | sed -n 's|^/proc/\\([0-9][0-9]*\\)/.*|\\1|p' | sort -u)\n\
         set --; for p in $pids; do set -- \"$@\" \"/proc/$p/status\"; done\n\
         echo '== processes'\n\
         [ $# -eq 0 ] || {{\n\
         status=$(timeout -k 1 {LIMIT} grep -sHE '^(Name|Uid):' \"$@\"); printf '%s\\n' \"$status\"\n\
         uids=$(printf '%s\\n' \"$status\" | sed -n 's|.*:Uid:[^0-9]*\\([0-9][0-9]*\\).*|\\1|p' | sort -u)\n\
         echo '== users'; timeout -k 1 {LIMIT} getent passwd $uids\n\
         }}\n\
         echo '== loops'; grep -sH '' /sys/block/loop*/loop/backing_file\n\
         echo '== swaps'; grep -s '^/' /proc/swaps\n\
         echo '== exports'; grep -s '^/' /proc/fs/nfs/exports\n\
         echo '== mounts'; cat /proc/mounts\n\
         :\n",
        tests = tests.join(" -o "),
        needles = needles.join(" "),
    );
    Question { name: NAME.to_owned(), script }
}

/// A path as a pattern that matches only itself.
fn glob_literal(path: &str) -> String {
    path.chars().flat_map(|c| ("*?[\\".contains(c)).then_some('\\').into_iter().chain([c])).collect()
}

/// Reads the answer to [`ask`] for the same mount points. Lines that are not of the form asked for are passed over:
/// the name of a file may hold a line break.
pub fn parse(paths: &[String], answer: &str) -> Result<Holders, FactError> {
    let mut holders: Holders = paths.iter().map(|p| (p.clone(), Vec::new())).collect();
    if paths.is_empty() {
        return Ok(holders);
    }
    let sections = sections(answer);
    for wanted in ["links", "processes", "loops", "swaps", "mounts"] {
        if !sections.contains_key(wanted) {
            return Err(FactError::new(NAME, &format!("the section {wanted}"), answer));
        }
    }
    let lines = |name: &str| sections.get(name).map(Vec::as_slice).unwrap_or_default();
    let names = names(lines("processes"), lines("users"));
    let running = |(pid, how, path): (u32, How, String)| {
        let [process, user] = names.get(&pid).copied().unwrap_or(["?"; 2]).map(str::to_owned);
        Holder { pid, process, user, how, path }
    };
    let kernel = |process: &str, how, path| Holder { pid: 0, process: process.to_owned(), user: "kernel".to_owned(), how, path };
    let first_words = |section: &str| lines(section).iter().filter_map(|l| l.split_whitespace().next()).map(unescape);
    // A file may be open several times, and each client of an export has a line.
    let mut once: BTreeSet<Holder> = lines("links").iter().filter_map(|l| link(l)).map(running).collect();
    once.extend(first_words("exports").map(|path| kernel("nfsd", How::Export, path)));
    let mut all = Vec::from_iter(once);
    all.extend(first_words("swaps").map(|file| kernel("swap", How::Swap, file)));
    let loops = lines("loops").iter().filter_map(|l| l.strip_prefix("/sys/block/")?.split_once("/loop/backing_file:"));
    all.extend(loops.map(|(device, file)| kernel(&format!("/dev/{device}"), How::Loop, file.to_owned())));
    for line in lines("mounts") {
        if let [source, target, ..] = line.split(' ').collect::<Vec<_>>()[..] {
            all.push(kernel(&unescape(source), How::Mount, unescape(target)));
        }
    }
    all.sort();
    for holder in all {
        let only_below = matches!(holder.how, How::Loop | How::Swap | How::Mount);
        let over = paths.iter().filter(|p| is_below(&holder.path, p) || (holder.path == **p && !only_below));
        // The innermost mount asked about is the one that is held.
        if let Some(mount) = over.max_by_key(|p| p.len()) {
            holders.entry(mount.clone()).or_default().push(holder);
        }
    }
    Ok(holders)
}

fn is_below(path: &str, mount: &str) -> bool {
    path.strip_prefix(mount.trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/') && rest.len() > 1)
}

/// `/proc/PID/cwd|TARGET` as find prints it, or `/proc/PID/maps:RANGE … INODE   PATH` as grep does.
fn link(line: &str) -> Option<(u32, How, String)> {
    let (pid, rest) = line.strip_prefix("/proc/")?.split_once('/')?;
    let pid = pid.parse().ok()?;
    if let Some(map) = rest.strip_prefix("maps:") {
        // The path is the sixth field, and may hold blanks itself (man proc).
        let path = map.find(" /").map(|at| &map[at + 1..])?;
        return Some((pid, How::Mapped, path.to_owned()));
    }
    let (what, target) = rest.split_once('|')?;
    let how = match what {
        "cwd" => How::Directory,
        "root" => How::Root,
        "exe" => How::Program,
        _ => what.strip_prefix("fd/").map(|_| How::Open)?,
    };
    Some((pid, how, target.to_owned()))
}

/// Names of processes and of their users: from lines of `/proc/PID/status` with the file's name before them, and lines as of `/etc/passwd`.
fn names<'a>(status: &[&'a str], users: &[&'a str]) -> BTreeMap<u32, [&'a str; 2]> {
    let known: BTreeMap<&str, &str> = users
        .iter()
        .filter_map(|l| {
            let mut fields = l.split(':');
            let name = fields.next()?;
            Some((fields.nth(1)?, name))
        })
        .collect();
    let mut names: BTreeMap<u32, [&str; 2]> = BTreeMap::new();
    for line in status {
        let Some((pid, rest)) = line.strip_prefix("/proc/").and_then(|l| l.split_once("/status:")) else { continue };
        let (Ok(pid), Some((key, value))) = (pid.parse(), rest.split_once(":\t")) else { continue };
        let [process, user] = names.entry(pid).or_insert(["?"; 2]);
        match key {
            "Name" => *process = value,
            "Uid" => {
                let uid = value.split_whitespace().next().unwrap_or(value);
                *user = known.get(uid).copied().unwrap_or(uid);
            }
            _ => {}
        }
    }
    names
}

/// Those that are left when all of `points` are unmounted: one of them that lies on another does not count.
pub fn staying<'a>(holders: &'a [Holder], points: &'a [&str]) -> impl Iterator<Item = &'a Holder> {
    holders.iter().filter(move |h| h.how != How::Mount || !points.contains(&h.path.as_str()))
}

/// At most `most` of them in words, and how many more there are; one line.
pub fn summary(holders: &[Holder], most: usize) -> String {
    let mut words: Vec<String> = holders.iter().take(most).map(Holder::to_string).collect();
    if holders.len() > most {
        words.push(format!("and {} more", holders.len() - most));
    }
    words.join("; ")
}

#[cfg(test)]
#[path = "holder_tests.rs"]
mod tests;
