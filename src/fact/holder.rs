//! Finds what keeps a mount busy: processes with a directory, file or executable under it, and uses
//! by the kernel itself. The entry points are [`holder_probe`] and [`parse_holders`].
//!
//! The probe takes one round trip and needs neither fuser nor lsof. It reads only `/proc` and
//! `/sys`, never the mount, so it also works for a mount that hangs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use remote::shell;
use serde::Serialize;

use super::mount::unescape_octal;
use super::{FactError, ShellProbe, split_sections};

const NAME: &str = "holders";
const SCRIPT: &str = include_str!("holder/probe.sh");
/// Timeout for reading the maps or names of processes. A process that hangs in a page fault can
/// block such a read.
const PROC_READ_TIMEOUT_SECS: u32 = 10;

/// The way in which a process or the kernel uses a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MountUse {
    /// The process's working directory.
    Directory,
    /// Its root directory (chroot).
    Root,
    /// The process's executable.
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

/// A process or kernel facility that keeps a mount busy, with the path that it uses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct MountHolder {
    /// Process id; 0 for the kernel.
    pub pid: u32,
    /// Name of the process, at most 15 characters as the kernel keeps it; for the kernel the device
    /// or file system.
    pub process: String,
    /// The process's user: the name if the node knows it, else the number.
    pub user: String,
    #[serde(rename = "how")]
    pub kind: MountUse,
    /// The absolute path on the node that is in use.
    pub path: String,
}

impl fmt::Display for MountHolder {
    /// Formats the holder for the operator: `tail (pid 812, root) has /mnt/mfs/log open`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pid, process, user, kind, path } = self;
        match kind {
            MountUse::Directory => {
                write!(f, "{process} (pid {pid}, {user}) has its working directory in {path}")
            }
            MountUse::Root => write!(f, "{process} (pid {pid}, {user}) has its root at {path}"),
            MountUse::Program => write!(f, "{process} (pid {pid}, {user}) runs the program {path}"),
            MountUse::Open => write!(f, "{process} (pid {pid}, {user}) has {path} open"),
            MountUse::Mapped => write!(f, "{process} (pid {pid}, {user}) has mapped {path}"),
            MountUse::Loop => write!(f, "{process} of the kernel uses {path}"),
            MountUse::Swap => write!(f, "the kernel swaps to {path}"),
            MountUse::Mount => write!(f, "a file system ({process}) is mounted on {path}"),
            MountUse::Export => write!(
                f,
                "the NFS server exports {path}, until you run `systemctl stop nfs-server` on that \
                 node"
            ),
        }
    }
}

/// Holders by mount point. A probed mount point that is not busy has an empty list.
pub type HoldersByMount = BTreeMap<String, Vec<MountHolder>>;

/// Builds the probe that finds everything that keeps these mount points busy.
pub fn holder_probe(mount_points: &[String]) -> ShellProbe {
    if mount_points.is_empty() {
        return ShellProbe { name: NAME.to_owned(), script: ":".to_owned() };
    }

    let link_tests: Vec<String> = mount_points
        .iter()
        .map(|p| {
            let glob = escape_glob(p);
            format!(
                "-lname {} -o -lname {}",
                shell::shell_quote(&glob),
                shell::shell_quote(&format!("{glob}/*"))
            )
        })
        .collect();

    let map_patterns: Vec<String> = mount_points.iter().map(|path| format!(" {path}/")).collect();

    let script = format!(
        "read_timeout={PROC_READ_TIMEOUT_SECS} map_patterns={}\nset -- {}\n{SCRIPT}",
        shell::shell_quote(&map_patterns.join("\n")),
        link_tests.join(" -o "),
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Escapes `path` into a glob pattern that matches only itself.
fn escape_glob(path: &str) -> String {
    path.chars()
        .flat_map(|c| ("*?[\\".contains(c)).then_some('\\').into_iter().chain([c]))
        .collect()
}

/// Parses the output of [`holder_probe`] for the same mount points. Malformed lines are skipped,
/// because a file name may contain a line break.
pub fn parse_holders(mount_points: &[String], output: &str) -> Result<HoldersByMount, FactError> {
    let mut holders: HoldersByMount =
        mount_points.iter().map(|p| (p.clone(), Vec::new())).collect();
    if mount_points.is_empty() {
        return Ok(holders);
    }

    let sections = split_sections(output);
    for required in ["links", "processes", "loops", "swaps", "mounts"] {
        if !sections.contains_key(required) {
            return Err(FactError::new(NAME, &format!("the section {required}"), output));
        }
    }

    let lines = |name: &str| sections.get(name).map(Vec::as_slice).unwrap_or_default();
    let names = parse_process_names(lines("processes"), lines("users"));
    let process_holder = |(pid, kind, path): (u32, MountUse, String)| {
        let [process, user] = names.get(&pid).copied().unwrap_or(["?"; 2]).map(str::to_owned);
        MountHolder { pid, process, user, kind, path }
    };
    let kernel_holder = |process: &str, kind, path| MountHolder {
        pid: 0,
        process: process.to_owned(),
        user: "kernel".to_owned(),
        kind,
        path,
    };

    let first_words = |section: &str| {
        lines(section).iter().filter_map(|l| l.split_whitespace().next()).map(unescape_octal)
    };

    // A file may be open several times, and each client of an export has a line.
    let mut unique: BTreeSet<MountHolder> = lines("links")
        .iter()
        .filter_map(|l| parse_process_reference(l))
        .map(process_holder)
        .collect();
    unique.extend(first_words("exports").map(|path| kernel_holder("nfsd", MountUse::Export, path)));

    let mut all = Vec::from_iter(unique);
    all.extend(first_words("swaps").map(|file| kernel_holder("swap", MountUse::Swap, file)));
    let loops = lines("loops")
        .iter()
        .filter_map(|l| l.strip_prefix("/sys/block/")?.split_once("/loop/backing_file:"));
    all.extend(loops.map(|(device, file)| {
        kernel_holder(&format!("/dev/{device}"), MountUse::Loop, file.to_owned())
    }));
    for line in lines("mounts") {
        if let [source, target, ..] = line.split(' ').collect::<Vec<_>>()[..] {
            all.push(kernel_holder(
                &unescape_octal(source),
                MountUse::Mount,
                unescape_octal(target),
            ));
        }
    }

    all.sort();
    for holder in all {
        let only_below = matches!(holder.kind, MountUse::Loop | MountUse::Swap | MountUse::Mount);
        let enclosing = mount_points
            .iter()
            .filter(|p| is_strictly_below(&holder.path, p) || (holder.path == **p && !only_below));
        // The holder belongs to the innermost of the probed mounts.
        if let Some(mount) = enclosing.max_by_key(|p| p.len()) {
            holders.entry(mount.clone()).or_default().push(holder);
        }
    }
    Ok(holders)
}

/// Returns whether `path` is inside the directory `mount`, and is not that directory itself.
fn is_strictly_below(path: &str, mount: &str) -> bool {
    path.strip_prefix(mount.trim_end_matches('/'))
        .is_some_and(|rest| rest.starts_with('/') && rest.len() > 1)
}

/// Parses `/proc/PID/cwd|TARGET` as find prints it, or `/proc/PID/maps:RANGE … INODE PATH` as grep
/// does, into the process id, the kind of use and the path.
fn parse_process_reference(line: &str) -> Option<(u32, MountUse, String)> {
    let (pid, rest) = line.strip_prefix("/proc/")?.split_once('/')?;
    let pid = pid.parse().ok()?;
    if let Some(map) = rest.strip_prefix("maps:") {
        // The path is the sixth field, and may hold blanks itself (man proc).
        let path = map.find(" /").map(|at| &map[at + 1..])?;
        return Some((pid, MountUse::Mapped, path.to_owned()));
    }
    let (what, target) = rest.split_once('|')?;
    let kind = match what {
        "cwd" => MountUse::Directory,
        "root" => MountUse::Root,
        "exe" => MountUse::Program,
        _ => what.strip_prefix("fd/").map(|_| MountUse::Open)?,
    };
    Some((pid, kind, target.to_owned()))
}

/// Returns the process name and user name for each process id. `status` has lines of
/// `/proc/PID/status` prefixed with the file's name, and `passwd` has lines in the format of
/// `/etc/passwd`.
fn parse_process_names<'a>(status: &[&'a str], passwd: &[&'a str]) -> BTreeMap<u32, [&'a str; 2]> {
    let user_names: BTreeMap<&str, &str> = passwd
        .iter()
        .filter_map(|l| {
            let mut fields = l.split(':');
            let name = fields.next()?;
            Some((fields.nth(1)?, name))
        })
        .collect();
    let mut names: BTreeMap<u32, [&str; 2]> = BTreeMap::new();

    for line in status {
        let Some((pid, rest)) = line.strip_prefix("/proc/").and_then(|l| l.split_once("/status:"))
        else {
            continue;
        };
        let (Ok(pid), Some((key, value))) = (pid.parse(), rest.split_once(":\t")) else { continue };
        let [process, user] = names.entry(pid).or_insert(["?"; 2]);
        match key {
            "Name" => *process = value,
            "Uid" => {
                let uid = value.split_whitespace().next().unwrap_or(value);
                *user = user_names.get(uid).copied().unwrap_or(uid);
            }
            _ => {}
        }
    }
    names
}

/// Returns the holders that remain when all of `mount_points` are unmounted, that is, all except
/// those nested mounts themselves.
pub fn holders_after_unmount<'a>(
    holders: &'a [MountHolder],
    mount_points: &'a [&str],
) -> impl Iterator<Item = &'a MountHolder> {
    holders
        .iter()
        .filter(move |h| h.kind != MountUse::Mount || !mount_points.contains(&h.path.as_str()))
}

/// Describes at most `limit` holders on one line, followed by the number of the others.
pub fn summarize_holders(holders: &[MountHolder], limit: usize) -> String {
    let mut descriptions: Vec<String> =
        holders.iter().take(limit).map(MountHolder::to_string).collect();
    if holders.len() > limit {
        descriptions.push(format!("and {} more", holders.len() - limit));
    }
    descriptions.join("; ")
}

#[cfg(test)]
mod tests {
    //! Tests the search for holders of a mount, with sample output and with real processes on this
    //! machine.

    use std::process::{Command, Stdio};

    use super::*;
    use crate::fact::testing::run_shell;

    const TEXT: &str = "== links
/proc/812/cwd|/mnt/mfs/a|b
/proc/812/fd/3|/mnt/mfs/log (deleted)
/proc/812/fd/4|/mnt/mfs/log (deleted)
/proc/9/root|/mnt/mfs
/proc/9/exe|/mnt/mfs/bin/x y
a line of a file's name
/proc/9/fd/5|/mnt/mfs2/other
/proc/812/maps:7f00-7f01 r--s 00000000 00:2b 123                        /mnt/mfs/with blank/x
/proc/812/maps:7f01-7f02 r--s 00001000 00:2b 123                        /mnt/mfs/with blank/x
== processes
/proc/812/status:Name:\ttail
/proc/812/status:Uid:\t1000\t0\t0\t0
/proc/9/status:Name:\tx y
/proc/9/status:Uid:\t4711\t4711\t4711\t4711
== users
joe:x:1000:1000::/home/joe:/bin/sh
== loops
/sys/block/loop0/loop/backing_file:/mnt/mfs/disk.img
/sys/block/loop1/loop/backing_file:/srv/disk.img
== swaps
/mnt/mfs/swap                           file\t\t524284\t0\t-2
/dev/sda2                               partition\t1\t0\t-3
== exports
/mnt/mfs\t*(rw,no_root_squash,sync,wdelay,fsid=7)
/mnt/mfs\t10.0.0.0/8(rw,root_squash,sync,wdelay,fsid=7)
/mnt/mfs2\t*(ro)
== mounts
mfs\\043mfsmaster:9421 /mnt/mfs fuse rw 0 0
tmpfs /mnt/mfs/my\\040tmp tmpfs rw 0 0
tmpfs /mnt/mfs2/tmp tmpfs rw 0 0
";

    fn owned_paths(paths: &[&str]) -> Vec<String> {
        paths.iter().map(|p| (*p).to_owned()).collect()
    }

    #[test]
    fn every_kind_of_holder_is_reported() {
        let paths = owned_paths(&["/mnt/mfs", "/mnt/idle"]);
        let holders = parse_holders(&paths, TEXT).unwrap();
        let descriptions: Vec<String> =
            holders["/mnt/mfs"].iter().map(ToString::to_string).collect();
        assert_eq!(
            descriptions,
            [
                "/dev/loop0 of the kernel uses /mnt/mfs/disk.img",
                "the NFS server exports /mnt/mfs, until you run `systemctl stop nfs-server` on \
                 that node",
                "the kernel swaps to /mnt/mfs/swap",
                "a file system (tmpfs) is mounted on /mnt/mfs/my tmp",
                "x y (pid 9, 4711) has its root at /mnt/mfs",
                "x y (pid 9, 4711) runs the program /mnt/mfs/bin/x y",
                "tail (pid 812, joe) has its working directory in /mnt/mfs/a|b",
                "tail (pid 812, joe) has /mnt/mfs/log (deleted) open",
                "tail (pid 812, joe) has mapped /mnt/mfs/with blank/x",
            ]
        );
        assert!(holders["/mnt/idle"].is_empty());
        assert_eq!(
            super::summarize_holders(&holders["/mnt/mfs"][4..], 1),
            "x y (pid 9, 4711) has its root at /mnt/mfs; and 4 more"
        );
    }

    #[test]
    fn truncated_output_is_an_error_and_no_mounts_have_no_holders() {
        let cut = TEXT.split("== swaps").next().unwrap();
        assert!(parse_holders(&owned_paths(&["/mnt/mfs"]), cut).is_err());
        assert!(parse_holders(&[], "").unwrap().is_empty());
        assert_eq!(holder_probe(&[]).script, ":");
    }

    #[test]
    fn probe_finds_real_processes() {
        let dir = tempfile::tempdir().unwrap();
        let base = dir.path().canonicalize().unwrap();
        let held = base.join("held [1]*");
        let idle = base.join("idle");
        let twin = base.join("held [1]*x");
        for dir in [&held, &idle, &twin] {
            std::fs::create_dir(dir).unwrap();
        }

        let file = held.join("a file");
        std::fs::write(&file, "x").unwrap();
        let sleep = |at: &std::path::Path, open: &std::path::Path| {
            let input = Stdio::from(std::fs::File::open(open).unwrap());
            Command::new("sleep").arg("60").current_dir(at).stdin(input).spawn().unwrap()
        };
        let mut one = sleep(&held, &file);
        let mut other = sleep(&twin, std::path::Path::new("/dev/null"));
        let mount_points: Vec<String> =
            [&held, &idle].iter().map(|p| p.display().to_string()).collect();
        let text = run_shell(&holder_probe(&mount_points).script);

        for child in [&mut one, &mut other] {
            child.kill().unwrap();
            child.wait().unwrap();
        }

        let holders = parse_holders(&mount_points, &text).unwrap();
        let uses: Vec<(u32, MountUse)> =
            holders[&mount_points[0]].iter().map(|h| (h.pid, h.kind)).collect();
        assert_eq!(uses, [(one.id(), MountUse::Directory), (one.id(), MountUse::Open)], "{text}");
        assert!(
            holders[&mount_points[0]]
                .iter()
                .all(|h| h.process == "sleep" && !h.user.is_empty() && h.user != "?"),
            "{holders:?}"
        );
        assert!(holders[&mount_points[1]].is_empty(), "{holders:?}");
    }

    proptest::proptest! {
        #[test]
        fn parser_never_panics(text in "(== (links|processes|users|loops|swaps|mounts)\n\
                                        |[ -~\t]{0,40}\n\
                                        |/proc/[0-9]{1,12}/(maps:|fd/1[|]|status:)[ -~]{0,20}\n\
                                        ){0,12}") {
            let _ = parse_holders(&owned_paths(&["/mnt/mfs", "/"]), &text);
        }
    }
}
