//! The first half of an attempt: loads the active master's saved metadata into a new process, and
//! applies the changes since that save.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use agent_status::WarmStandbyState;
use moosefs::metadata::MetadataSummary;
use moosefs::protocol::MasterInfo;
use moosefs::protocol::replication::MasterFile;
use node_files::ha;

use super::{AttemptEnd, Feeder, MAX_BACKLOG_BYTES};
use crate::data::metadata::changes::for_each_change_from;
use crate::data::metadata::sessions;
use crate::data::preload::{self, StartKind};
use crate::data::warm::handover::{self, WarmMaster};
use crate::data::warm::history::AppliedHistory;
use crate::data::warm::master_link::MasterLink;
use crate::data::warm::process::{STAGED_METADATA, StagingDirectory, WarmProcess};
use crate::data::warm::requirements;
use crate::data::warm::status::ColdReason;

const DOWNLOAD_BLOCK_BYTES: usize = 256 << 10;
/// The activity that is reported while the process catches up.
const CATCHING_UP: &str = "the changes since the last save are being applied";

impl Feeder<'_> {
    /// Downloads the master's saved metadata, and returns a process that has loaded them, with the
    /// time of its start.
    pub(super) fn load(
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
        let staging = self.stage_metadata(&mut download)?;
        let sessions = if handover::needs_session_grace(master.version) {
            sessions::read_disconnection_times(&staging.0.join(STAGED_METADATA))?
        } else {
            BTreeMap::new()
        };

        let config_text = fs::read(&settings.master_cfg)?;
        let started_at = Instant::now();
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
            self.report_progress_and_check("the metadata are being loaded")?;
        }

        let warm = WarmMaster {
            process,
            history: AppliedHistory::new(version, sessions),
            file_system_id: saved.file_system_id(),
            release: master.version,
        };
        Ok((warm, started_at))
    }

    /// Copies the saved metadata from `download` into a new staging directory.
    fn stage_metadata(
        &mut self,
        download: &mut (impl Read + Seek),
    ) -> Result<StagingDirectory, AttemptEnd> {
        let staging = StagingDirectory::create(self.settings.path_of(ha::WARM_STAGING))?;
        fs::set_permissions(&staging.0, PermissionsExt::from_mode(0o700))?;
        let mut copy = File::create(staging.0.join(STAGED_METADATA))?;

        let mut block = vec![0; DOWNLOAD_BLOCK_BYTES];
        download.rewind()?;
        while let count @ 1.. = download.read(&mut block)? {
            copy.write_all(&block[..count])?;
            self.report_progress_and_check("the metadata are being downloaded")?;
        }
        Ok(staging)
    }

    /// Feeds the changes since the saved metadata from the master's last two changelogs, and
    /// subscribes to the later ones.
    pub(super) fn catch_up(
        &mut self,
        link: &mut MasterLink,
        warm: &mut WarmMaster,
    ) -> Result<(), AttemptEnd> {
        // This makes the master open its changelogs again. They may have been rotated during the
        // load.
        link.download(MasterFile::Metadata)?;
        for file in [MasterFile::PreviousChangelog, MasterFile::CurrentChangelog] {
            self.feed_changelog(link, file, warm)?;
        }

        self.reporter.status.next_change = Some(warm.history.next_id());
        while !warm.process.poll_applied()? {
            link.keepalive.send_if_due();
            self.report_progress_and_check(CATCHING_UP)?;
        }
        Ok(link.subscribe(warm.history.next_id())?)
    }

    /// Feeds the changes in one of the master's changelogs that the warm process does not have yet.
    fn feed_changelog(
        &mut self,
        link: &mut MasterLink,
        file: MasterFile,
        warm: &mut WarmMaster,
    ) -> Result<(), AttemptEnd> {
        let (mut changelog, keepalive) = link.download(file)?;
        let last_applied_id = warm.history.next_id().saturating_sub(1);

        for_each_change_from(&mut changelog, last_applied_id, |line, text| {
            let is_new = warm.history.follow_master(line, text).map_err(ColdReason::failed)?;
            if is_new {
                warm.feed(text);
            }

            while warm.process.backlog() > MAX_BACKLOG_BYTES {
                keepalive.send_if_due();
                self.reporter.status.next_change = Some(warm.history.next_id());
                self.report_progress_and_check(CATCHING_UP)?;
                warm.process.send_some()?;
            }
            Ok(())
        })
    }

    /// Reports the progress of the load, and fails if it must be abandoned. It is cheap enough for
    /// a busy loop.
    fn report_progress_and_check(&mut self, activity: &str) -> Result<(), AttemptEnd> {
        self.reporter.report(WarmStandbyState::Loading, activity);
        if self.take_due_check() {
            self.check_inputs()?;
            requirements::check_is_standby(self.settings)?;
            requirements::check_memory(self.settings, 0)?;
        }
        Ok(())
    }
}
