//! What a promotion will need: the standby looks at all of it every minute, without touching the service. `ready` in the run directory has the uptime
//! of the look, then a line for each thing that it lacks: KIND, and why.

mod known;
mod owners;

use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use agent_status::{VolumeProblem, code_line};
use takeover::{Role, Wish};

use self::known::Known;
use self::owners::{owners, surely_one};
use crate::alert::{Severity, alert};
use crate::keep::codes::{READINESS_CODES, write_codes};
use crate::keep::requested_role;
use crate::look::{Look, Task, due};
use crate::machine::drbd::Volume;
use crate::machine::{Machine, config, has_processes, listeners, mounted, uptime};
use crate::program::{aside, run};
use crate::settings::Settings;
use crate::start::trial;
use crate::watch::ballots::{counted, holders};
use crate::watch::resource;
use crate::{files, log, neighbours, start};

const DAY: u64 = 86_400;
const PATIENCE: Duration = Duration::from_secs(10);

static UNIT: Known = Known::new();
static LOWER: Known = Known::new();

#[derive(Default)]
pub struct Ready {
    at: Option<u64>,
    /// Since when keepalived elects nobody here although this node is healthy.
    deaf_since: Option<u64>,
    forgets_until: Option<u64>,
    task: Task,
}

impl Ready {
    pub fn look(&mut self, at: &Look) {
        if at.seen.role != Role::Secondary || at.down {
            (self.at, self.deaf_since) = (None, None);
            // A look that was under way aside may write it later.
            if at.now < *self.forgets_until.get_or_insert(at.now + 120) {
                at.files.forget("ready");
                at.files.forget(READINESS_CODES);
            }
            return;
        }
        self.forgets_until = None;
        let deaf = matches!(at.wish, Wish::Nothing | Wish::Fault | Wish::Stop) && at.healthy && at.files.paused(at.now).is_none();
        let since = deaf.then(|| self.deaf_since.unwrap_or(at.now));
        self.deaf_since = since;
        let deaf = since.is_some_and(|since| at.now >= since + 15);
        let due = self.at.get_or_insert(at.now + 5);
        // What was lacking is looked at again soon.
        let soon = at.now + 40 >= *due && at.now < *due && !lacked(at.settings).is_empty();
        if !at.busy && (at.now >= *due || soon) {
            *due = at.now + 60;
            let (settings, volume) = (Arc::clone(at.settings), at.volume.clone());
            self.task.run(move || drop(prove(&settings, &volume, Some(deaf))));
        }
    }
}

fn lacked(settings: &Settings) -> Vec<String> {
    let text = fs::read_to_string(settings.run.join("ready")).unwrap_or_default();
    text.lines().skip(1).map(str::to_owned).collect()
}

/// Everything that it lacks, a line each. Only the service knows whether keepalived is `deaf`.
fn prove(settings: &Settings, volume: &Volume, deaf: Option<bool>) -> Vec<String> {
    let mut lacks = Lacks::default();
    lacks.election(settings, deaf);
    lacks.program(settings);
    lacks.room(settings);
    lacks.volume(settings, volume);
    lacks.votes(settings);
    lacks.address(settings, volume);
    let (now, note, before) = (uptime() / 1000, settings.run.join("ready"), lacked(settings));
    let lines = std::iter::once(now.to_string()).chain(lacks.lines.iter().cloned()).collect::<Vec<_>>().join("\n");
    // With /run full it takes the room of the last one.
    if files::put(&note, &lines).is_err() {
        let _ = fs::write(&note, format!("{lines}\n"));
    }
    write_codes(settings, READINESS_CODES, &lacks.codes);
    tell(settings, now, &lacks.lines, &before);
    lacks.lines
}

/// Told when two looks found something, then once a day, and when all is well again.
fn tell(settings: &Settings, now: u64, lacks: &[String], before: &[String]) {
    let told = settings.run.join("told-unready");
    if lacks.is_empty() && told.exists() {
        let _ = files::remove(&told);
        log("ready: this standby could take over again");
        alert(Severity::Notice, "standby-ready", "this standby could take over again");
    } else if !lacks.is_empty() && !before.is_empty() {
        let words: Vec<&str> = lacks.iter().filter_map(|lack| Some(lack.split_once(' ')?.1)).collect();
        let words = words.join(";");
        if due(&told, now, DAY, "unready") {
            log(&format!("ready: this standby could not take over: {words}"));
            alert(Severity::Warning, "standby-unready", &format!("this standby could not take over: {words}"));
        }
    }
}

#[derive(Default)]
struct Lacks {
    /// The lines of `ready`.
    lines: Vec<String>,
    /// The lines of [`READINESS_CODES`].
    codes: Vec<String>,
}

impl Lacks {
    fn add(&mut self, kind: &str, why: &str) {
        let why = files::one_line(why);
        self.lines.push(format!("{kind} {why}"));
    }

    /// Records a problem of the metadata volume, with the code by which mfsctl chooses its advice.
    fn add_volume_problem(&mut self, problem: VolumeProblem, message: &str) {
        self.add("volume", message);
        self.codes.push(code_line(problem, &files::one_line(message)));
    }

    fn election(&mut self, settings: &Settings, deaf: Option<bool>) {
        let said = if deaf.is_some() && has_processes(settings, "keepalived.service") {
            "active\nactive".to_owned()
        } else {
            run(PATIENCE, Command::new("systemctl").args(["is-active", "mfs-ha", "keepalived"])).unwrap_or_else(|said| said)
        };
        let mut states = said.lines().filter(|line| !line.contains(' '));
        let mut state = || states.next().unwrap_or("unknown").to_owned();
        let (worker, keepalived) = (state(), state());
        if worker != "active" {
            self.add("worker", &format!("mfs-ha is {worker}: nobody would promote this node"));
        }
        if keepalived != "active" {
            self.add("keepalived", &format!("keepalived is {keepalived}: nobody would elect this node"));
        } else if deaf == Some(true) {
            let wish = requested_role(settings);
            let words = format!("keepalived would not elect this node although it is healthy (its last message: {wish})");
            self.add("keepalived", &words);
        }
    }

    fn program(&mut self, settings: &Settings) {
        let cfg = &settings.master_cfg;
        if File::open(cfg).is_err() {
            self.add("configuration", &format!("{} cannot be read", cfg.display()));
        } else if let Err(why) = start::own_directory(settings) {
            self.add("configuration", &why);
        }
        trial::refused(settings).iter().for_each(|refused| self.add("settings", refused));
        if rustix::fs::access(&settings.program, rustix::fs::Access::EXEC_OK).is_err() {
            let words =
                format!("there is no {}, without which mfsmaster does not start: mfsctl provision writes it", settings.program.display());
            self.add("program", &words);
        }
        let unit = UNIT.or_ask(&known::of_units(), || {
            let said =
                run(PATIENCE, Command::new("systemctl").args(["show", "-p", "LoadState", &settings.master_unit])).unwrap_or_default();
            let state = said.lines().find(|line| line.starts_with("LoadState=")).unwrap_or_default().to_owned();
            if state == "LoadState=loaded" { Ok(state) } else { Err(state) }
        });
        if let Err(unit) = unit {
            self.add("program", &format!("the unit {} cannot be started ({unit})", settings.master_unit));
        }
        let port = |key: &str, usual: u16| config::value(cfg, key).and_then(|port| port.parse().ok()).unwrap_or(usual);
        // One that listens on every address of IPv6 takes the port from IPv4 too.
        let everywhere = "00000000000000000000000000000000";
        let [four, six] = ["net/tcp", "net/tcp6"].map(|table| listeners(&settings.proc.join(table)).collect::<Vec<_>>());
        for port in [settings.master_port, port("MATOCS_LISTEN_PORT", 9420), port("MATOML_LISTEN_PORT", 9419)] {
            if four.iter().any(|one| one.is_at("", port)) || six.iter().any(|one| one.is_at(everywhere, port)) {
                self.add("port", &format!("port {port} is in use here: mfsmaster could not start"));
            }
        }
    }

    fn room(&mut self, settings: &Settings) {
        for place in [&settings.run, &settings.var] {
            let kib = rustix::fs::statvfs(place).map_or(0, |room| room.f_bavail * room.f_frsize / 1024);
            let (shown, trying) = (place.display(), place.join(".try"));
            if kib < 1024 {
                self.add("room", &format!("{shown} has {kib} KiB free"));
            } else if fs::write(&trying, "\n").is_err() {
                self.add("room", &format!("nothing can be written to {shown}: it is read-only, or has no inodes left"));
            }
            let _ = fs::remove_file(&trying);
        }
    }

    /// The disk under DRBD is read itself: a standby whose disk gives errors on reading notices nothing as long as it only receives.
    fn volume(&mut self, settings: &Settings, volume: &Volume) {
        // Loaded ahead: when the volume is to be mounted, sysctl may forbid to load modules, or an update may have removed those of this kernel.
        let known =
            fs::read_to_string(settings.proc.join("filesystems")).map_or(true, |text| text.split_whitespace().any(|word| word == "xfs"));
        if !known && let Err(said) = run(PATIENCE, Command::new("modprobe").arg("xfs")) {
            let node = &settings.node;
            let cure = format!("mfsctl provision --limit {node} --only drbd, then a reboot of {node}, loads it in time");
            self.add("mount", &format!("the kernel cannot load XFS ({said}): {cure}"));
        }
        let (point, mounts) = (&settings.mount_point, Machine::new(&settings.proc).mounts());
        if !Path::new(point).is_dir() {
            self.add_volume_problem(VolumeProblem::Misconfigured, &format!("there is no directory {point} to mount the volume at"));
        }
        if let Some(source) = mounted(&mounts, point) {
            self.add_volume_problem(VolumeProblem::MountPointInUse, &format!("{source} is mounted at {point}"));
        }
        // The promotion is a command of drbdadm, which reads all of its configuration first.
        let began = Instant::now();
        let lower = match LOWER.or_ask(&known::of_drbdadm(), || resource::lower_disk(settings, PATIENCE)) {
            Ok(lower) => lower,
            Err(_) if began.elapsed() >= PATIENCE => return,
            Err(_) => {
                let resource = &settings.resource;
                let words = format!("drbdadm cannot read its configuration: `drbdadm sh-ll-dev {resource}` there shows why");
                return self.add_volume_problem(VolumeProblem::Misconfigured, &words);
            }
        };
        if lower.is_empty() {
            return;
        }
        match first_block(&lower).filter(|(block, _)| block.starts_with(b"XFSB")) {
            Some((block, sectors)) => self.mount(settings, sectors, &block),
            // With larger sectors than the file system's DRBD drops a new disk before it has all data.
            None if volume.disk == "UpToDate" => {
                self.add_volume_problem(
                    VolumeProblem::DiskUnreadable,
                    &format!("no file system can be read on {lower}, the disk under DRBD"),
                );
            }
            None => {}
        }
    }

    /// No kernel mounts a file system whose sectors are smaller than the disk's, or with features that it does not know. What it knows is seen by its
    /// number only. Red Hat's since 9 and Oracle's know more than that says: they are not judged.
    fn mount(&mut self, settings: &Settings, disk: u32, block: &[u8]) {
        let byte = |at: usize| block.get(at).copied().unwrap_or(0);
        let sector = u32::from(byte(102)) << 8 | u32::from(byte(103));
        if disk > sector {
            let words = format!(
                "its disk has sectors of {disk} bytes, the file system {sector}: it cannot be mounted here. Use a disk with {sector}"
            );
            self.add("mount", &words);
        }
        let release = files::first_line(&settings.proc.join("sys/kernel/osrelease")).unwrap_or_default();
        if byte(101) & 15 != 5 || [".el9", ".el1", "uek"].iter().any(|word| release.contains(word)) {
            return;
        }
        // Features needed to write it, and to read it.
        let (writing, reading) = (byte(215), byte(219));
        let needs = [(writing & 6, (4, 9)), ((writing | reading) & 8, (5, 10)), (reading & 32, (5, 19)), (reading & 192, (6, 10))];
        let mut numbers = release.split(|sign: char| !sign.is_ascii_digit()).map(|number| number.parse().unwrap_or(0_u32));
        let here = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        if let Some((major, minor)) =
            needs.iter().filter(|(bits, _)| *bits != 0).map(|(_, version)| *version).max().filter(|needed| here < *needed)
        {
            self.add("mount", &format!("the file system needs Linux {major}.{minor}, {release} here cannot mount it: install a later one"));
        }
    }

    fn votes(&mut self, settings: &Settings) {
        let count = counted(settings, &holders(settings, Duration::from_secs(8)));
        if count.total > 0 && !count.verdict.quorate {
            let words = format!("{} of {} witnesses answer, no majority: without its peer it could not continue", count.seen, count.total);
            self.add("votes", &words);
        }
    }

    /// While the active node serves, it alone answers for the virtual address.
    fn address(&mut self, settings: &Settings, volume: &Volume) {
        if volume.peer_role != "Primary" {
            return;
        }
        let Some(interface) = neighbours::interface_name(settings) else { return };
        if surely_one(&interface, &settings.address, &settings.vip) {
            return;
        }
        let all = owners(&interface, &settings.vip);
        // With two interfaces in one network a machine answers on both, for each of its addresses.
        if all.len() > 1
            && !{
                let peer = owners(&interface, &settings.peer_address);
                all.iter().all(|owner| peer.contains(owner))
            }
        {
            self.add("address", &format!("several machines answer for {}: {}", settings.vip, all.join(" ")));
        }
    }
}

/// Of a disk, past the kernel's own memory of it; and the size of its sectors. One that never answers holds up nobody, and only one thread.
fn first_block(disk: &str) -> Option<(Vec<u8>, u32)> {
    static READS: Mutex<()> = Mutex::new(());
    let disk = disk.to_owned();
    let read = move || {
        let _alone = READS.try_lock().ok()?;
        let mut file = OpenOptions::new().read(true).custom_flags(rustix::fs::OFlags::DIRECT.bits().cast_signed()).open(&disk).ok()?;
        // The kernel wants a whole block at a place of such.
        let mut room = vec![0; 2 * 4096];
        let begin = room.as_ptr().align_offset(4096);
        let block = room.get_mut(begin..begin + 4096)?;
        let count = file.read(block).ok()?;
        let asked = || run(PATIENCE, Command::new("blockdev").args(["--getss", &disk])).ok()?.parse().ok();
        Some((block.get(..count)?.to_vec(), rustix::fs::ioctl_blksszget(&file).ok().or_else(asked).unwrap_or(0)))
    };
    aside(PATIENCE, read).flatten()
}

/// For a person: what to print, and the exit status.
pub fn command(settings: &Settings) -> (String, u8) {
    let mut machine = Machine::new(&settings.proc);
    let role = machine.volume(settings).role;
    if role != "Secondary" {
        let role = if role.is_empty() { "not configured" } else { &role };
        return (format!("prove: this node is {role}, not a standby"), 1);
    }
    trial::tried(settings, true);
    let volume = machine.volume(settings);
    // Nothing is asked of one that is being promoted, or was stopped on purpose.
    let lacks = if volume.role != "Secondary" || settings.run.join("busy").exists() || settings.var.join("down").exists() {
        let _ = files::remove(&settings.run.join("ready"));
        write_codes(settings, READINESS_CODES, &[]);
        Vec::new()
    } else {
        prove(settings, &volume, None)
    };
    if lacks.is_empty() { ("this standby could take over".to_owned(), 0) } else { (lacks.join("\n"), 1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its words change with each look, as the room that is left does.
    #[test]
    fn what_is_lacking_is_told_once_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let settings = Settings::parse(&format!("NODE=m1 PEER=m2 VIP=127.0.0.9 RUN={}", dir.path().display())).unwrap();
        for now in [100, 160, 100 + DAY, 160 + DAY, 100 + 2 * DAY] {
            let lacks = [format!("room /run has {now} KiB free")];
            tell(&settings, now, &lacks, &lacks);
        }
        let told = crate::alert::TOLD.take();
        assert!(
            told.len() == 3 && told[0] == "warning standby-unready: this standby could not take over: /run has 100 KiB free",
            "{told:?}"
        );
    }

    #[test]
    fn a_disk_is_read_itself() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let disk = dir.path().join("disk");
        fs::write(&disk, [&b"XFSB"[..], &[7; 8188]].concat()).unwrap();
        let (block, _) = first_block(disk.to_str().unwrap()).unwrap();
        assert_eq!((block.len(), &block[..5]), (4096, &b"XFSB\x07"[..]));
        assert_eq!(first_block("/no/such/disk"), None);
    }
}
