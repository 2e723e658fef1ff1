//! Checks every minute that the standby has everything a promotion will need, without affecting the
//! service. The entry point is [`check_readiness`].
//!
//! The file `ready` in the run directory holds the uptime of the last check, followed by one line
//! `KIND REASON` for each problem.

mod arp_owners;
mod fence_path;
mod query_cache;

use std::fs::{self, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use agent_status::{VolumeProblem, code_line};
use drbd_state::{DrbdDataState, DrbdResourceRole};
use failover_core::{DrbdRole, RequestedRole};

use self::arp_owners::{has_at_most_one_owner, list_owners_with_arping};
use self::query_cache::QueryCache;
use crate::alert::{AlertSeverity, raise_alert};
use crate::machine::drbd::DrbdResourceState;
use crate::machine::{
    LocalMachine, config, find_mount_source, read_listening_sockets, unit_has_processes, uptime_ms,
};
use crate::monitors::drbd_resource;
use crate::monitors::vote_counts::{count_answering_witnesses, query_vote_holders};
use crate::settings::HaSettings;
use crate::start::trial;
use crate::state_files::codes::{READINESS_CODES, write_codes};
use crate::state_files::read_requested_role_name;
use crate::subprocess::{run_in_thread_with_timeout, run_with_timeout};
use crate::tick::{BackgroundTask, TickContext, claim_notification_slot};
use crate::{files, log_message, neighbours, start};

const SECONDS_PER_DAY: u64 = 86_400;
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

static MASTER_UNIT_CACHE: QueryCache = QueryCache::new();
static BACKING_DISK_CACHE: QueryCache = QueryCache::new();
/// The sector size of a backing disk that does not report it to an ioctl.
static SECTOR_SIZE_CACHE: QueryCache = QueryCache::new();

/// Schedules the readiness checks of a standby.
#[derive(Default)]
pub struct ReadinessMonitor {
    next_check_at: Option<u64>,
    /// Since when keepalived has taken no part in elections although this node is healthy.
    keepalived_stuck_since: Option<u64>,
    /// Until when the file `ready` is removed at each tick, after this node has stopped being a
    /// standby.
    remove_result_until: Option<u64>,
    task: BackgroundTask,
}

impl ReadinessMonitor {
    /// Starts a readiness check in the background once a minute on a standby, or after 20 seconds
    /// if the last one found a problem. On any other node, removes the last result.
    pub fn on_tick(&mut self, tick: &TickContext) {
        if tick.observation.role != DrbdRole::Secondary || tick.stopped_on_purpose {
            self.next_check_at = None;
            self.keepalived_stuck_since = None;
            // A check that was still running in the background may write the file later.
            if tick.now < *self.remove_result_until.get_or_insert(tick.now + 120) {
                tick.files.remove("ready");
                tick.files.remove(READINESS_CODES);
            }
            return;
        }

        self.remove_result_until = None;
        let keepalived_stuck = matches!(
            tick.requested_role,
            RequestedRole::Unset | RequestedRole::Fault | RequestedRole::Stop
        ) && tick.healthy
            && tick.files.active_pause(tick.now).is_none();
        let since = keepalived_stuck.then(|| self.keepalived_stuck_since.unwrap_or(tick.now));
        self.keepalived_stuck_since = since;

        let keepalived_stuck = since.is_some_and(|since| tick.now >= since + 15);
        let due_at = self.next_check_at.get_or_insert(tick.now + 5);
        // A problem is checked again sooner.
        let recheck_early = tick.now + 40 >= *due_at
            && tick.now < *due_at
            && !read_recorded_problems(tick.settings).is_empty();
        if !tick.busy && (tick.now >= *due_at || recheck_early) {
            *due_at = tick.now + 60;
            let settings = Arc::clone(tick.settings);
            let drbd_state = tick.volume.clone();
            self.task.spawn_if_idle(move || {
                drop(check_readiness(&settings, &drbd_state, Some(keepalived_stuck)))
            });
        }
    }
}

/// Returns the problems that the last check has written to the file `ready`.
fn read_recorded_problems(settings: &HaSettings) -> Vec<String> {
    let text = fs::read_to_string(settings.run_dir.join("ready")).unwrap_or_default();
    text.lines().skip(1).map(str::to_owned).collect()
}

/// Runs all readiness checks, records and reports the result, and returns one line for each
/// problem. `keepalived_stuck` is `None` outside the HA agent, which alone knows it.
fn check_readiness(
    settings: &HaSettings,
    drbd_state: &DrbdResourceState,
    keepalived_stuck: Option<bool>,
) -> Vec<String> {
    let mut problems = ReadinessProblems::default();
    problems.check_services(settings, keepalived_stuck);
    problems.check_master_can_start(settings);
    problems.check_state_directories(settings);
    problems.check_volume(settings, drbd_state);
    if let Err(reason) = fence_path::check_fence_path(settings) {
        problems.add("fence", &format!("DRBD could not call the fence handler: {reason}"));
    }

    problems.check_witness_quorum(settings);
    problems.check_vip_conflict(settings, drbd_state);
    let now = uptime_ms() / 1000;
    let result_file = settings.run_dir.join("ready");
    let previous = read_recorded_problems(settings);
    let lines = std::iter::once(now.to_string())
        .chain(problems.lines.iter().cloned())
        .collect::<Vec<_>>()
        .join("\n");

    // If `/run` is full, the result is written in place, into the space of the previous one.
    if files::write_atomically(&result_file, &lines).is_err() {
        let _ = fs::write(&result_file, format!("{lines}\n"));
    }

    write_codes(settings, READINESS_CODES, &problems.codes);
    report_readiness(settings, now, &problems.lines, &previous);
    problems.lines
}

/// Raises an alert when two consecutive checks have found a problem, then once a day, and again
/// when the standby is ready.
fn report_readiness(settings: &HaSettings, now: u64, problems: &[String], previous: &[String]) {
    let alert_marker = settings.run_dir.join("told-unready");
    if problems.is_empty() && alert_marker.exists() {
        let _ = files::remove_if_exists(&alert_marker);
        log_message("ready: this standby could take over again");
        raise_alert(AlertSeverity::Notice, "standby-ready", "this standby could take over again");
    } else if !problems.is_empty() && !previous.is_empty() {
        let reasons: Vec<&str> =
            problems.iter().filter_map(|problem| Some(problem.split_once(' ')?.1)).collect();
        let reasons = reasons.join(";");
        if claim_notification_slot(&alert_marker, now, SECONDS_PER_DAY, "unready") {
            log_message(&format!("ready: this standby could not take over: {reasons}"));
            raise_alert(
                AlertSeverity::Warning,
                "standby-unready",
                &format!("this standby could not take over: {reasons}"),
            );
        }
    }
}

#[derive(Default)]
struct ReadinessProblems {
    /// The lines of `ready`.
    lines: Vec<String>,
    /// The lines of [`READINESS_CODES`].
    codes: Vec<String>,
}

impl ReadinessProblems {
    /// Adds a problem, with its reason on a single line.
    fn add(&mut self, kind: &str, reason: &str) {
        let reason = files::to_single_line(reason);
        self.lines.push(format!("{kind} {reason}"));
    }

    /// Records a problem of the metadata volume, with the code by which mfsctl chooses its advice.
    fn add_volume_problem(&mut self, problem: VolumeProblem, message: &str) {
        self.add("volume", message);
        self.codes.push(code_line(problem, &files::to_single_line(message)));
    }

    /// Checks that the HA agent and keepalived are active, and that keepalived takes part in
    /// elections.
    fn check_services(&mut self, settings: &HaSettings, keepalived_stuck: Option<bool>) {
        let output =
            if keepalived_stuck.is_some() && unit_has_processes(settings, "keepalived.service") {
                "active\nactive".to_owned()
            } else {
                run_with_timeout(
                    CHECK_TIMEOUT,
                    Command::new("systemctl").args(["is-active", "mfs-ha", "keepalived"]),
                )
                .unwrap_or_else(|output| output)
            };

        let mut states = output.lines().filter(|line| !line.contains(' '));
        let mut state = || states.next().unwrap_or("unknown").to_owned();
        let worker = state();
        let keepalived = state();
        if worker != "active" {
            self.add("worker", &format!("mfs-ha is {worker}: nobody would promote this node"));
        }
        if keepalived != "active" {
            self.add(
                "keepalived",
                &format!("keepalived is {keepalived}: nobody would elect this node"),
            );
        } else if keepalived_stuck == Some(true) {
            let role = read_requested_role_name(settings);
            let message = format!(
                "keepalived would not elect this node although it is healthy (its last message: \
                 {role})"
            );
            self.add("keepalived", &message);
        }
    }

    /// Checks mfsmaster's configuration and unit, the node program that its start needs, and that
    /// its ports are free.
    fn check_master_can_start(&mut self, settings: &HaSettings) {
        let cfg = &settings.master_cfg;
        if File::open(cfg).is_err() {
            self.add("configuration", &format!("{} cannot be read", cfg.display()));
        } else if let Err(error) = start::check_configured_data_path(settings) {
            self.add("configuration", &error);
        }

        trial::read_last_trial_problems(settings)
            .iter()
            .for_each(|refused| self.add("settings", refused));
        if rustix::fs::access(&settings.program, rustix::fs::Access::EXEC_OK).is_err() {
            let message = format!(
                "there is no {}, without which mfsmaster does not start: mfsctl provision writes \
                 it",
                settings.program.display()
            );
            self.add("program", &message);
        }

        let unit = MASTER_UNIT_CACHE.get_or_query(&query_cache::systemd_unit_sources(), || {
            let output = run_with_timeout(
                CHECK_TIMEOUT,
                Command::new("systemctl").args(["show", "-p", "LoadState", &settings.master_unit]),
            )
            .unwrap_or_default();
            let state = output
                .lines()
                .find(|line| line.starts_with("LoadState="))
                .unwrap_or_default()
                .to_owned();
            if state == "LoadState=loaded" { Ok(state) } else { Err(state) }
        });

        if let Err(unit) = unit {
            self.add(
                "program",
                &format!("the unit {} cannot be started ({unit})", settings.master_unit),
            );
        }

        let port = |key: &str, default: u16| {
            config::read_config_value(cfg, key)
                .and_then(|port| port.parse().ok())
                .unwrap_or(default)
        };

        // A socket that listens on every IPv6 address takes the port from IPv4 too.
        let any_ipv6_address = "00000000000000000000000000000000";
        let [ipv4, ipv6] = ["net/tcp", "net/tcp6"]
            .map(|table| read_listening_sockets(&settings.proc.join(table)).collect::<Vec<_>>());
        for port in [
            settings.master_port,
            port("MATOCS_LISTEN_PORT", 9420),
            port("MATOML_LISTEN_PORT", 9419),
        ] {
            if ipv4.iter().any(|listener| listener.is_bound_to("", port))
                || ipv6.iter().any(|listener| listener.is_bound_to(any_ipv6_address, port))
            {
                self.add("port", &format!("port {port} is in use here: mfsmaster could not start"));
            }
        }
    }

    /// Checks that both state directories have 1 MiB of free space and are writable.
    fn check_state_directories(&mut self, settings: &HaSettings) {
        for directory in [&settings.run_dir, &settings.var_dir] {
            let kib = rustix::fs::statvfs(directory)
                .map_or(0, |stats| stats.f_bavail * stats.f_frsize / 1024);
            let shown = directory.display();
            let test_file = directory.join(".try");
            if kib < 1024 {
                self.add("room", &format!("{shown} has {kib} KiB free"));
            } else if fs::write(&test_file, "\n").is_err() {
                self.add(
                    "room",
                    &format!(
                        "nothing can be written to {shown}: it is read-only, or has no inodes left"
                    ),
                );
            }
            let _ = fs::remove_file(&test_file);
        }
    }

    /// Checks that the volume could be mounted: XFS is loaded, the mount point is free, `drbdadm`
    /// can read its configuration, and the backing disk holds a file system. That disk is read
    /// directly, because a standby that only receives writes never notices read errors.
    fn check_volume(&mut self, settings: &HaSettings, drbd_state: &DrbdResourceState) {
        // The module is loaded in advance. By the time of the mount, sysctl may forbid loading
        // modules, or an update may have removed those of this kernel.
        let has_xfs = fs::read_to_string(settings.proc.join("filesystems"))
            .map_or(true, |text| text.split_whitespace().any(|word| word == "xfs"));
        if !has_xfs
            && let Err(output) =
                run_with_timeout(CHECK_TIMEOUT, Command::new("modprobe").arg("xfs"))
        {
            let node = &settings.node;
            let remedy = format!(
                "mfsctl provision --limit {node} --only drbd, then a reboot of {node}, loads it in \
                 time"
            );
            self.add("mount", &format!("the kernel cannot load XFS ({output}): {remedy}"));
        }

        let mount_point = &settings.mount_point;
        let mounts = LocalMachine::new(&settings.proc).read_mount_table();
        if !Path::new(mount_point).is_dir() {
            self.add_volume_problem(
                VolumeProblem::Misconfigured,
                &format!("there is no directory {mount_point} to mount the volume at"),
            );
        }

        if let Some(source) = find_mount_source(&mounts, mount_point) {
            self.add_volume_problem(
                VolumeProblem::MountPointInUse,
                &format!("{source} is mounted at {mount_point}"),
            );
        }

        // A promotion runs `drbdadm`, which reads its whole configuration first.
        let started = Instant::now();
        let backing_disk = match BACKING_DISK_CACHE
            .get_or_query(&query_cache::drbdadm_sources(), || {
                drbd_resource::query_backing_disk(settings, CHECK_TIMEOUT)
            }) {
            Ok(backing_disk) => backing_disk,
            Err(_) if started.elapsed() >= CHECK_TIMEOUT => return,
            Err(_) => {
                let resource = &settings.resource;
                let message = format!(
                    "drbdadm cannot read its configuration: `drbdadm sh-ll-dev {resource}` there \
                     shows why"
                );
                return self.add_volume_problem(VolumeProblem::Misconfigured, &message);
            }
        };

        if backing_disk.is_empty() {
            return;
        }
        match read_first_block(&backing_disk).filter(|(block, _)| block.starts_with(b"XFSB")) {
            Some((block, sectors)) => {
                self.check_superblock_compatibility(settings, sectors, &block)
            }
            // DRBD drops a new disk whose sectors are larger than the file system's before it has
            // all data.
            None if drbd_state.disk == DrbdDataState::UpToDate => {
                self.add_volume_problem(
                    VolumeProblem::DiskUnreadable,
                    &format!("no file system can be read on {backing_disk}, the disk under DRBD"),
                );
            }
            None => {}
        }
    }

    /// Checks by the XFS superblock that this kernel can mount the file system. No kernel mounts
    /// one whose sectors are smaller than the disk's, or that has features unknown to it.
    ///
    /// The supported features are inferred from the kernel's version alone. The kernels of Red Hat
    /// since release 9 and of Oracle support more than their version suggests, so their features
    /// are not checked.
    fn check_superblock_compatibility(
        &mut self,
        settings: &HaSettings,
        disk_sector_size: u32,
        superblock: &[u8],
    ) {
        let byte = |offset: usize| superblock.get(offset).copied().unwrap_or(0);
        let fs_sector_size = u32::from(byte(102)) << 8 | u32::from(byte(103));
        if disk_sector_size > fs_sector_size {
            let message = format!(
                "its disk has sectors of {disk_sector_size} bytes, the file system \
                 {fs_sector_size}: it cannot be mounted here. Use a disk with {fs_sector_size}"
            );
            self.add("mount", &message);
        }

        let release =
            files::read_first_line(&settings.proc.join("sys/kernel/osrelease")).unwrap_or_default();
        if byte(101) & 15 != 5
            || [".el9", ".el1", "uek"].iter().any(|marker| release.contains(marker))
        {
            return;
        }

        // The features that are needed to write the file system, and to read it.
        let write_features = byte(215);
        let read_features = byte(219);
        let requirements = [
            (write_features & 6, (4, 9)),
            ((write_features | read_features) & 8, (5, 10)),
            (read_features & 32, (5, 19)),
            (read_features & 192, (6, 10)),
        ];

        let mut numbers = release
            .split(|character: char| !character.is_ascii_digit())
            .map(|number| number.parse().unwrap_or(0_u32));
        let running_version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        if let Some((major, minor)) = requirements
            .iter()
            .filter(|(bits, _)| *bits != 0)
            .map(|(_, version)| *version)
            .max()
            .filter(|needed| running_version < *needed)
        {
            self.add(
                "mount",
                &format!(
                    "the file system needs Linux {major}.{minor}, {release} here cannot mount it: \
                     install a later one"
                ),
            );
        }
    }

    /// Checks that a majority of the witnesses answers, if the cluster has any.
    fn check_witness_quorum(&mut self, settings: &HaSettings) {
        let count = count_answering_witnesses(
            settings,
            &query_vote_holders(settings, Duration::from_secs(8)),
        );
        if count.total > 0 && !count.tally.quorate {
            let message = format!(
                "{} of {} witnesses answer, no majority: without its peer it could not continue",
                count.answered, count.total
            );
            self.add("votes", &message);
        }
    }

    /// Checks, while the peer is Primary, that no other machine answers ARP requests for the
    /// virtual IP.
    fn check_vip_conflict(&mut self, settings: &HaSettings, drbd_state: &DrbdResourceState) {
        if drbd_state.peer_role != DrbdResourceRole::Primary {
            return;
        }
        let Some(interface) = neighbours::vip_interface_name(settings) else { return };
        if has_at_most_one_owner(&interface, &settings.address, &settings.vip) {
            return;
        }

        let vip_owners = list_owners_with_arping(&interface, &settings.vip);
        // A machine with two interfaces in one network answers on both, for each of its addresses.
        if vip_owners.len() > 1
            && !{
                let peer_owners = list_owners_with_arping(&interface, &settings.peer_address);
                vip_owners.iter().all(|owner| peer_owners.contains(owner))
            }
        {
            self.add(
                "address",
                &format!("several machines answer for {}: {}", settings.vip, vip_owners.join(" ")),
            );
        }
    }
}

/// Reads the first 4 KiB of a disk, bypassing the page cache, and returns them with its sector
/// size. Returns `None` on an error or a timeout. A disk that never answers blocks no caller, and
/// only one thread.
fn read_first_block(disk: &str) -> Option<(Vec<u8>, u32)> {
    static READ_LOCK: Mutex<()> = Mutex::new(());
    let disk = disk.to_owned();
    let read = move || {
        let _guard = READ_LOCK.try_lock().ok()?;
        let mut file = OpenOptions::new()
            .read(true)
            .custom_flags(rustix::fs::OFlags::DIRECT.bits().cast_signed())
            .open(&disk)
            .ok()?;

        // Direct I/O needs a buffer of a whole block that is aligned to the block size.
        let mut buffer = vec![0; 2 * 4096];
        let offset = buffer.as_ptr().align_offset(4096);
        let block = buffer.get_mut(offset..offset + 4096)?;
        let count = file.read(block).ok()?;
        let run_blockdev =
            || run_with_timeout(CHECK_TIMEOUT, Command::new("blockdev").args(["--getss", &disk]));
        let query_blockdev = || {
            SECTOR_SIZE_CACHE.get_or_query(&[disk.clone().into()], run_blockdev).ok()?.parse().ok()
        };
        Some((
            block.get(..count)?.to_vec(),
            rustix::fs::ioctl_blksszget(&file).ok().or_else(query_blockdev).unwrap_or(0),
        ))
    };
    run_in_thread_with_timeout(CHECK_TIMEOUT, read).flatten()
}

/// Runs `mfs-ha prove`: checks this standby's readiness now, and returns the text to print and the
/// exit status.
pub fn run_prove(settings: &HaSettings) -> (String, u8) {
    let mut machine = LocalMachine::new(&settings.proc);
    let role = machine.read_drbd_state(settings).role;
    if role != DrbdResourceRole::Secondary {
        let role = role.name_or("not configured");
        return (format!("prove: this node is {role}, not a standby"), 1);
    }

    trial::run_config_trial(settings, true);
    let drbd_state = machine.read_drbd_state(settings);
    // No readiness is required of a node that is being promoted or was stopped on purpose.
    let problems = if !drbd_state.is_secondary()
        || settings.run_dir.join("busy").exists()
        || settings.var_dir.join("down").exists()
    {
        let _ = files::remove_if_exists(&settings.run_dir.join("ready"));
        write_codes(settings, READINESS_CODES, &[]);
        Vec::new()
    } else {
        check_readiness(settings, &drbd_state, None)
    };

    if problems.is_empty() {
        ("this standby could take over".to_owned(), 0)
    } else {
        (problems.join("\n"), 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text of a problem may change with every check, as the free space does.
    #[test]
    fn a_persistent_problem_is_alerted_once_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let settings = HaSettings::parse(&format!(
            "NODE=m1 PEER=m2 VIP=127.0.0.9 RUN={}",
            dir.path().display()
        ))
        .unwrap();
        for now in
            [100, 160, 100 + SECONDS_PER_DAY, 160 + SECONDS_PER_DAY, 100 + 2 * SECONDS_PER_DAY]
        {
            let problems = [format!("room /run has {now} KiB free")];
            report_readiness(&settings, now, &problems, &problems);
        }

        let alerts = crate::alert::RAISED_ALERTS.take();
        assert!(
            alerts.len() == 3
                && alerts[0]
                    == "warning standby-unready: this standby could not take over: /run has 100 \
                        KiB free",
            "{alerts:?}"
        );
    }

    #[test]
    fn the_first_block_of_a_disk_is_read_directly() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let disk = dir.path().join("disk");
        fs::write(&disk, [&b"XFSB"[..], &[7; 8188]].concat()).unwrap();
        let (block, _) = read_first_block(disk.to_str().unwrap()).unwrap();
        assert_eq!((block.len(), &block[..5]), (4096, &b"XFSB\x07"[..]));
        assert_eq!(read_first_block("/no/such/disk"), None);
    }
}
