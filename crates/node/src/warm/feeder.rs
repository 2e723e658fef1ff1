//! The service that keeps a warm mfsmaster on the standby. The entry point is [`run_warm_standby`].
//!
//! It repeats one attempt: check the requirements, download and load the active master's saved
//! metadata, catch up from its changelogs, and then feed each change as it arrives. An attempt ends
//! with a promotion, or with the death of the warm process.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use agent_status::WarmStandbyState::{
    self, Disabled, Loading, NotNeeded, NotStandby, ReplayFailed, Unsupported, WaitingForMaster,
    Warm,
};
use moosefs::metadata::MetadataSummary;
use moosefs::protocol::MasterInfo;
use moosefs::protocol::replication::MasterFile;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::handover::{self, HandoverReply, WarmMaster};
use super::history::{AppliedHistory, for_each_change_from};
use super::master_link::{self, MasterLink, MasterRunWatch};
use super::process::{ProcessError, STAGED_METADATA, StagingDirectory, WarmProcess};
use super::requirements::{self, InputFingerprint};
use super::self_test;
use super::status::{ColdReason, StatusReporter};
use crate::alert::{AlertSeverity, raise_alert};
use crate::metadata::{corrections, sessions};
use crate::preload::{self, StartKind};
use crate::settings::{HaSettings, WarmStandbyMode};
use crate::{files, log_message};

/// With `auto`, a warm standby runs where loading takes longer than this.
const SLOW_LOAD_MS: u64 = 2000;
/// With `auto`, the load time of fewer inodes and chunks is not even measured.
const MIN_OBJECTS_FOR_AUTO: u64 = 200_000;
/// mfsmaster counts its chunkservers as absent since the load, and forgets them after
/// `CS_DAYS_TO_REMOVE_UNUSED`, one day or more.
const MAX_PROCESS_AGE: Duration = Duration::from_secs(12 * 3600);
/// How long a warm process is kept for a promotion after the connection to the master was lost.
const MAX_TIME_WITHOUT_MASTER: Duration = Duration::from_secs(300);
/// The delay doubles up to this with each download that was in vain, because downloads burden the
/// serving master. A process that has been warm for this long resets it.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(900);
/// How often the requirements are checked while a process exists.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// No more changes are read from the master while this many bytes wait for the warm process.
const MAX_BACKLOG_BYTES: usize = 1 << 20;

/// Why an attempt ends.
enum AttemptEnd {
    /// The warm process was promoted, or the feeder's inputs have changed. It exits, and systemd
    /// starts a new one.
    Exit(&'static str),
    Cold(ColdReason),
    Process(ProcessError),
}

impl From<ColdReason> for AttemptEnd {
    fn from(reason: ColdReason) -> Self {
        Self::Cold(reason)
    }
}

impl From<ProcessError> for AttemptEnd {
    fn from(error: ProcessError) -> Self {
        Self::Process(error)
    }
}

impl From<io::Error> for AttemptEnd {
    fn from(error: io::Error) -> Self {
        ColdReason::failed(format!("the metadata cannot be copied from the active master: {error}"))
            .into()
    }
}

/// The feeder's state between attempts.
struct Feeder<'a> {
    settings: &'a HaSettings,
    settings_path: PathBuf,
    inputs: InputFingerprint,
    reporter: StatusReporter,
    checked_at: Instant,
    has_passed_self_test: bool,
    /// The number of downloads since a process last stayed warm.
    recent_downloads: u32,
    /// With `auto`, the number of inodes and chunks from which loading may be slow.
    slow_object_count: u64,
    /// The change that the warm process has refused.
    refused_change: Option<u64>,
    /// The run of mfsmaster that has sent that change. While it lasts, only metadata that were
    /// saved after the change are worth another attempt. The next start corrects the changelogs.
    refused_run: Option<MasterRunWatch>,
}

/// Runs `warm-standby`, until the warm process was promoted or one of the files that it depends on
/// has changed. `settings_path` is the file from which `settings` were read.
pub fn run_warm_standby(settings: &HaSettings, settings_path: &Path) {
    let mut feeder = Feeder {
        settings,
        settings_path: settings_path.to_owned(),
        inputs: InputFingerprint::read(settings, settings_path),
        reporter: StatusReporter::new(settings),
        checked_at: Instant::now(),
        has_passed_self_test: false,
        recent_downloads: 0,
        slow_object_count: MIN_OBJECTS_FOR_AUTO,
        refused_change: None,
        refused_run: None,
    };

    // A feeder that was killed may have left its download.
    let _ = fs::remove_dir_all(settings.var_dir.join("warm"));
    loop {
        let downloads_before = feeder.recent_downloads;
        let Err(end) = feeder.attempt();
        let reason = match end {
            AttemptEnd::Exit(reason) => {
                return feeder.reporter.report_cold(&ColdReason::new(WaitingForMaster, reason));
            }
            AttemptEnd::Cold(reason) => reason,
            AttemptEnd::Process(error) => feeder.diagnose(&error),
        };

        let backoff = if feeder.recent_downloads > downloads_before {
            2_u64.saturating_pow(feeder.recent_downloads)
        } else {
            0
        };
        let delay = reason.retry_delay().max(Duration::from_secs(backoff)).min(MAX_RETRY_DELAY);
        if !feeder.wait_before_retry(&reason, delay) {
            return;
        }
    }
}

impl Feeder<'_> {
    /// Starts a warm process and feeds it for as long as possible. The process is dead or promoted
    /// when this returns.
    fn attempt(&mut self) -> Result<std::convert::Infallible, AttemptEnd> {
        let master = self.check_requirements()?;
        let mut link = MasterLink::connect(self.settings)?;
        self.check_saved_metadata(&mut link)?;

        let (mut warm, started_at) = self.load(&mut link, &master)?;
        self.catch_up(&mut link, &mut warm)?;
        self.record_load_time(started_at.elapsed(), &master)?;
        self.follow(link, &mut warm)
    }

    /// Checks everything that can be checked before the download, and returns the status of the
    /// active master.
    fn check_requirements(&mut self) -> Result<MasterInfo, ColdReason> {
        let settings = self.settings;
        if settings.warm_standby == WarmStandbyMode::No {
            return Err(ColdReason::new(Disabled, "ha.warm_standby is no"));
        }

        requirements::check_is_standby(settings)?;
        let master = master_link::query_master_info(settings)
            .map_err(|_| ColdReason::new(WaitingForMaster, "the active master does not answer"))?;
        self.check_is_needed(&master)?;
        requirements::check_supported(settings, &master)?;
        requirements::check_memory_for(settings, &master)?;
        if !self.has_passed_self_test {
            self_test::run_self_test(settings, || {
                self.reporter.report(Loading, "the installed mfsmaster is being tested")
            })
            .map_err(|reason| {
                ColdReason::new(
                    Unsupported,
                    format!("the installed mfsmaster has failed the trial: {reason}"),
                )
            })?;
            self.has_passed_self_test = true;
        }
        Ok(master)
    }

    fn check_is_needed(&self, master: &MasterInfo) -> Result<(), ColdReason> {
        if self.settings.warm_standby == WarmStandbyMode::Auto
            && requirements::count_objects(master) < self.slow_object_count
        {
            return Err(ColdReason::new(
                NotNeeded,
                "the metadata are small enough for a fast cold start",
            ));
        }
        Ok(())
    }

    /// Fails if the changes after the master's saved metadata cannot all be downloaded and
    /// replayed, so that a load would be in vain.
    fn check_saved_metadata(&self, link: &mut MasterLink) -> Result<(), AttemptEnd> {
        let (saved, first_change) = link.survey()?;
        requirements::check_no_newer_emergency_metadata(self.settings, &saved)?;
        let version = saved.version().unwrap_or(0);
        if let Some(change) =
            self.refused_change.filter(|change| version <= *change && self.refused_run.is_some())
        {
            return Err(describe_refused_change(change).into());
        }
        if first_change.is_some_and(|first| first > version) {
            let reason = "the master offers only its last two changelogs, and its last save of the \
                          metadata is older than those";
            return Err(ColdReason::new(Unsupported, reason).into());
        }
        Ok(())
    }

    /// Downloads the master's saved metadata, and returns a process that has loaded them, with the
    /// time of its start.
    fn load(
        &mut self,
        link: &mut MasterLink,
        master: &MasterInfo,
    ) -> Result<(WarmMaster, Instant), AttemptEnd> {
        let settings = self.settings;
        let (mut download, _) = link.download(MasterFile::Metadata)?;
        let saved = MetadataSummary::read(&mut download)?;
        let version = saved.version().ok_or_else(|| {
            ColdReason::failed("the saved metadata of the active master are incomplete")
        })?;
        requirements::check_disk_space(settings, download.size())?;
        self.recent_downloads += 1;
        let staging = StagingDirectory::create(settings.var_dir.join("warm"))?;
        fs::set_permissions(&staging.0, PermissionsExt::from_mode(0o700))?;
        let path = staging.0.join(STAGED_METADATA);
        let mut copy = File::create(&path)?;
        let mut block = vec![0; 256 << 10];
        io::Seek::rewind(&mut download)?;
        while let count @ 1.. = download.read(&mut block)? {
            copy.write_all(&block[..count])?;
            self.check_while_loading("the metadata are being downloaded")?;
        }
        drop(copy);
        let sessions = if handover::needs_session_grace(master.version) {
            sessions::read_disconnection_times(&path)?
        } else {
            Default::default()
        };

        let config_text = fs::read(&settings.master_cfg)?;
        let started = Instant::now();
        let start = preload::prepare_start(settings, StartKind::Warm);
        let config_path = handover::warm_config_path(settings);
        let mut process = WarmProcess::start(
            settings,
            staging,
            version,
            &config_path,
            &config_text,
            &start.command_prefix,
        )?;
        start.record_process(process.pid());
        self.reporter.status.pid = Some(process.pid());
        while !process.poll_loaded().map_err(ColdReason::failed)? {
            link.keepalive.send_if_due();
            self.check_while_loading("the metadata are being loaded")?;
        }
        let warm = WarmMaster {
            process,
            history: AppliedHistory::new(version, sessions),
            file_system_id: saved.file_system_id(),
            release: master.version,
        };
        Ok((warm, started))
    }

    /// Records how long a cold start would take, and fails if that is fast enough. The time must
    /// include the replay of the changelogs, because the saved metadata may have only a fraction of
    /// the objects that `master` has now.
    fn record_load_time(&mut self, time: Duration, master: &MasterInfo) -> Result<(), ColdReason> {
        let load_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
        self.reporter.status.load_ms = Some(load_ms);

        if load_ms < SLOW_LOAD_MS {
            let objects = requirements::count_objects(master);
            self.slow_object_count = (objects * SLOW_LOAD_MS / load_ms).max(objects + objects / 10);
        }
        self.check_is_needed(master)
    }

    /// Feeds the changes since the saved metadata from the master's last two changelogs, and
    /// subscribes to the later ones.
    fn catch_up(&mut self, link: &mut MasterLink, warm: &mut WarmMaster) -> Result<(), AttemptEnd> {
        // This makes the master open its changelogs again. They may have been rotated during the
        // load.
        link.download(MasterFile::Metadata)?;
        for file in [MasterFile::PreviousChangelog, MasterFile::CurrentChangelog] {
            let (mut changelog, keepalive) = link.download(file)?;
            for_each_change_from(
                &mut changelog,
                warm.history.next_id().saturating_sub(1),
                |line, text| -> Result<(), AttemptEnd> {
                    if warm.history.follow_master(line, text).map_err(ColdReason::failed)? {
                        warm.feed(text);
                    }
                    while warm.process.backlog() > MAX_BACKLOG_BYTES {
                        keepalive.send_if_due();
                        self.reporter.status.next_change = Some(warm.history.next_id());
                        self.check_while_loading(
                            "the changes since the last save are being applied",
                        )?;
                        warm.process.send_some()?;
                    }
                    Ok(())
                },
            )?;
        }

        self.reporter.status.next_change = Some(warm.history.next_id());
        while !warm.process.poll_applied()? {
            link.keepalive.send_if_due();
            self.check_while_loading("the changes since the last save are being applied")?;
        }
        Ok(link.subscribe(warm.history.next_id())?)
    }

    /// Feeds each change as it arrives, and waits for a promotion. The loop never waits for the
    /// master or a disk, because a promotion waits for it.
    fn follow(
        &mut self,
        link: MasterLink,
        warm: &mut WarmMaster,
    ) -> Result<std::convert::Infallible, AttemptEnd> {
        let socket_path = handover::socket_path(self.settings);
        files::remove_if_exists(&socket_path)?;
        let listener = UnixListener::bind(&socket_path)?;
        fs::set_permissions(&socket_path, PermissionsExt::from_mode(0o600))?;
        listener.set_nonblocking(true)?;

        let started = Instant::now();
        let mut source = ChangeSource::Connected(link);
        loop {
            if let Ok((connection, _)) = listener.accept() {
                return Err(self.promote(warm, connection));
            }
            if warm.process.backlog() < MAX_BACKLOG_BYTES {
                for text in source.receive_changes(self.settings)? {
                    warm.history.append(&text).map_err(ColdReason::failed)?;
                    warm.feed(&text);
                }
            }

            source.keep_alive();
            warm.process.send_some()?;
            self.reporter.status.next_change = Some(warm.history.next_id());
            if self.is_check_due() {
                warm.process.check_alive()?;
                self.check_inputs()?;
                requirements::check_no_master_listens(self.settings)?;
                requirements::check_memory(self.settings, 0)?;
                if started.elapsed() > MAX_RETRY_DELAY {
                    self.recent_downloads = 0;
                }
                if started.elapsed() > MAX_PROCESS_AGE
                    && matches!(source, ChangeSource::Connected(_))
                {
                    return Err(
                        ColdReason::new(Loading, "the warm process is being renewed").into()
                    );
                }
            }

            match warm.history.changes.is_verifiable() {
                true => self.reporter.report(Warm, "the metadata are in memory"),
                false => self.reporter.report(
                    WaitingForMaster,
                    "the master has made no recent change that could be compared with the volume",
                ),
            }

            if warm.process.backlog() == 0 {
                source.wait_for_input(&listener);
            }
        }
    }

    /// Answers a request for the warm process.
    fn promote(&mut self, warm: &mut WarmMaster, mut connection: UnixStream) -> AttemptEnd {
        let result = match self.check_inputs() {
            Ok(()) => handover::hand_over(self.settings, warm, &connection)
                .map_err(|error| error.to_string()),
            Err(_) => Err("mfsmaster or its configuration has changed since the load".to_owned()),
        };
        let reply = result.map_or_else(HandoverReply::Refused, HandoverReply::Released);
        let was_delivered = connection.write_all(reply.to_line().as_bytes()).is_ok();
        match reply {
            HandoverReply::Released(_) if was_delivered => {
                warm.process.disown();
                // mfsmaster thereby becomes a child of systemd, which then learns of its exit.
                AttemptEnd::Exit("the warm process was promoted")
            }
            _ => ColdReason::new(NotStandby, "this node is the active master").into(),
        }
    }

    /// Turns the failure of a process that had loaded its metadata into a reason, and raises an
    /// alert if it has refused a change.
    fn diagnose(&mut self, error: &ProcessError) -> ColdReason {
        let (ProcessError::Exited(output), Some(next_change)) =
            (error, self.reporter.status.next_change)
        else {
            return ColdReason::failed(error);
        };

        log_message(&format!("warm standby: {error}"));
        let change = output
            .lines()
            .find_map(corrections::parse_refused_change_id)
            .unwrap_or(next_change.saturating_sub(1));
        self.refused_run = MasterRunWatch::connect(self.settings).ok();

        let reason = describe_refused_change(change);
        let consequence = "Until then, a failover has to load the metadata and correct the \
                           changelog first. See journalctl -u mfs-warm";
        if self.refused_change.replace(change) != Some(change) {
            raise_alert(
                AlertSeverity::Warning,
                "warm-replay-failed",
                &format!("{}. {consequence}", reason.text),
            );
        }
        reason
    }

    /// Reports `reason` until the next attempt is due. Returns false if the feeder must exit
    /// instead.
    fn wait_before_retry(&mut self, reason: &ColdReason, delay: Duration) -> bool {
        let started = Instant::now();
        loop {
            self.reporter.report_cold(reason);
            self.refused_run.take_if(|run| run.has_ended());
            if self.check_inputs().is_err() {
                return false;
            }
            // A reason of the standby does not apply any more when it has become the active master.
            let has_become_active = reason.state != NotStandby
                && requirements::check_is_standby(self.settings).is_err();
            if started.elapsed() >= delay || (has_become_active && reason.state != Disabled) {
                return true;
            }
            thread::sleep(Duration::from_secs(3));
        }
    }

    /// Reports the progress of the load, and fails if it must be abandoned. It is cheap enough for
    /// a busy loop.
    fn check_while_loading(&mut self, activity: &str) -> Result<(), AttemptEnd> {
        self.reporter.report(WarmStandbyState::Loading, activity);
        if self.is_check_due() {
            self.check_inputs()?;
            requirements::check_is_standby(self.settings)?;
            requirements::check_memory(self.settings, 0)?;
        }
        Ok(())
    }

    fn is_check_due(&mut self) -> bool {
        let is_due = self.checked_at.elapsed() >= CHECK_INTERVAL;
        if is_due {
            self.checked_at = Instant::now();
        }
        is_due
    }

    fn check_inputs(&self) -> Result<(), AttemptEnd> {
        if InputFingerprint::read(self.settings, &self.settings_path) != self.inputs {
            return Err(AttemptEnd::Exit("a program or its configuration has changed"));
        }
        Ok(())
    }
}

fn describe_refused_change(change: u64) -> ColdReason {
    ColdReason::new(
        ReplayFailed,
        format!(
            "mfsmaster cannot replay change {change}, so the standby is cold until the next save \
             of the metadata"
        ),
    )
}

/// Where a warm process gets its changes from.
enum ChangeSource {
    Connected(MasterLink),
    /// The connection was lost. The thread ends when another node answers at the virtual IP again,
    /// or the time is up.
    Lost(JoinHandle<()>),
}

impl ChangeSource {
    /// Returns the changes that have arrived. Fails if the warm process is of no more use, because
    /// it has missed changes.
    fn receive_changes(&mut self, settings: &HaSettings) -> Result<Vec<Vec<u8>>, AttemptEnd> {
        match self {
            Self::Connected(link) => link.receive_changes().or_else(|error| {
                log_message(&format!(
                    "warm standby: the connection to the active master was lost: {error}"
                ));
                let settings = settings.clone();
                *self = Self::Lost(
                    thread::Builder::new().spawn(move || wait_for_other_master(&settings))?,
                );
                Ok(Vec::new())
            }),
            Self::Lost(watcher) if watcher.is_finished() => Err(ColdReason::new(
                WaitingForMaster,
                "the connection to the active master was lost",
            )
            .into()),
            Self::Lost(_) => Ok(Vec::new()),
        }
    }

    fn keep_alive(&mut self) {
        if let Self::Connected(link) = self {
            link.keepalive.send_if_due();
        }
    }

    /// Waits until a change or a promotion arrives, or the next check is due.
    fn wait_for_input(&self, listener: &UnixListener) {
        let mut inputs = vec![PollFd::new(listener, PollFlags::IN)];
        if let Self::Connected(link) = self {
            inputs.push(PollFd::new(&link.stream, PollFlags::IN));
        }
        let _ = poll(&mut inputs, Timespec::try_from(CHECK_INTERVAL).ok().as_ref());
    }
}

/// Returns when a master answers at the virtual IP while this node is still the standby, or after
/// [`MAX_TIME_WITHOUT_MASTER`].
fn wait_for_other_master(settings: &HaSettings) {
    let started = Instant::now();
    while started.elapsed() < MAX_TIME_WITHOUT_MASTER {
        // A master that is stopping may still answer for a moment.
        thread::sleep(Duration::from_secs(2));
        if requirements::check_is_standby(settings).is_ok()
            && master_link::query_master_info(settings).is_ok()
        {
            return;
        }
    }
}
