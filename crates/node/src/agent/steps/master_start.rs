//! Starts mfsmaster and waits while it loads the metadata. The entry point is [`start_master`].
//!
//! Loading may take any time. The wait ends when mfsmaster listens, exits or stops making progress,
//! or when the start is cancelled.

use std::fs::{self, File};
use std::io::Read;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use agent_status::RestoreAdvice;
use node_files::ha;

use super::client_hold::{self, ClientHold};
use super::context::{StepContext, UptimeStopwatch};
use super::vip::MasterPeers;
use super::{master_stop, master_unit};
use crate::data::metadata::MetadataError;
use crate::data::start::output::StartOutput;
use crate::data::start::{refused, release};
use crate::data::{start, warm};
use crate::host::machine::ActivityMonitor;
use crate::host::subprocess::ProgramError;
use crate::host::{files, subprocess};
use crate::log_message;
use crate::settings::HaSettings;
use crate::state::state_files::codes::read_restore_advice;

const HUGE_PAGES_SETTING: &str = "kernel/mm/transparent_hugepage/enabled";
const CANCELLED_MESSAGE: &str = "promote: no longer requested";
/// How long the diagnosis of a failed start may take on the volume.
const VOLUME_ACCESS_TIMEOUT: Duration = Duration::from_secs(60);
const ACTIVITY_CHECK_INTERVAL_SECS: u64 = 5;

const REFUSAL_REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);
const JOURNALCTL_TIMEOUT: Duration = Duration::from_secs(10);
const RESET_FAILED_TIMEOUT_SECS: u64 = 30;
const RELOAD_TIMEOUT_SECS: u64 = 10;

/// Starts mfsmaster, and waits until it listens and its chunkservers have registered. Clients are
/// held back all that time.
///
/// `invite` is called with the peers that may connect from then on.
pub fn start_master(
    context: &StepContext,
    invite: impl Fn(MasterPeers),
) -> Result<(), MetadataError> {
    let hold = if context.is_master_port_listening() { None } else { ClientHold::begin(context) };
    let is_warm = warm::is_standby_warm(&context.settings);
    start_with_huge_pages(context)?;
    let Some(hold) = hold else {
        invite(MasterPeers::All);
        return Ok(());
    };

    invite(MasterPeers::AllButClients);
    let mut outcome = client_hold::wait_for_chunkservers(context);
    // A warm process that fails after it has opened its port is replaced by a cold start, which
    // must be waited for too.
    if is_warm && !context.is_master_port_listening() {
        start_with_huge_pages(context)?;
        outcome = client_hold::wait_for_chunkservers(context);
    }

    hold.admit(context, &outcome);
    // The core ignores an exit during this step. If the step succeeded, an mfsmaster that dies of
    // its chunkservers' reports, as for lack of memory, would be restarted here for ever instead of
    // failing over.
    if !context.is_master_port_listening() {
        return Err(format!(
            "mfsmaster stopped while its chunkservers were registering: see journalctl -u {}",
            context.settings.master_unit
        )
        .into());
    }

    invite(MasterPeers::Clients);
    Ok(())
}

/// Starts mfsmaster and waits until it listens, with transparent huge pages enabled meanwhile.
///
/// mfsmaster loads its metadata up to a fifth faster in huge pages, but does not request them. So
/// the mode `madvise` is changed to `always` until it has started. The mode `never` is left alone,
/// because somebody chose it on purpose.
fn start_with_huge_pages(context: &StepContext) -> Result<(), MetadataError> {
    let settings = &context.settings;
    let setting = context.settings.sys.join(HUGE_PAGES_SETTING);
    if files::read_first_line(&setting).is_some_and(|value| value.contains("[madvise]"))
        && File::create(settings.path_of(ha::HUGE_PAGES_CHANGED)).is_ok()
    {
        let _ = fs::write(setting, "always\n");
    }

    let result = start_and_wait_for_load(context);
    restore_huge_pages_setting(settings);
    result
}

/// Sets transparent huge pages back to `madvise` if a start has changed them.
pub fn restore_huge_pages_setting(settings: &HaSettings) {
    let marker = settings.path_of(ha::HUGE_PAGES_CHANGED);
    if marker.exists() && fs::write(settings.sys.join(HUGE_PAGES_SETTING), "madvise\n").is_ok() {
        let _ = files::remove_if_exists(&marker);
    }
}

/// Starts mfsmaster's unit unless it is already serving, and waits until it listens. Stops an
/// mfsmaster that runs outside the unit first, and starts again after a failure that correcting the
/// changelogs has resolved.
fn start_and_wait_for_load(context: &StepContext) -> Result<(), MetadataError> {
    // `None` means that nothing listens, or that systemd does not answer. In the second case the
    // listener may be the unit's own process.
    let unit_state = context
        .is_master_port_listening()
        .then(|| master_unit::query_active_state(context))
        .flatten();
    match unit_state.as_deref() {
        Some("active") => {
            let context = context.clone();
            subprocess::spawn_detached(move || record_start_by_earlier_version(&context));
        }
        state => {
            if state.is_some() {
                master_stop::stop_master_outside_unit(context)?;
            }

            let _reading =
                (!warm::is_standby_warm(&context.settings)).then(|| prefetch_metadata(context));
            let mut output = StartOutput::capture(&context.settings);
            start_master_unit(context)?;
            while wait_until_loaded(context, &mut output)? == LoadOutcome::Exited {
                prepare_start_retry(context, &output.take_text())?;
                start_master_unit(context)?;
            }
            reload_if_required(context);
        }
    }

    let refusal_record = context.settings.path_of(ha::REFUSED_CHANGES);
    subprocess::run_in_thread_with_timeout(REFUSAL_REMOVAL_TIMEOUT, move || {
        files::remove_if_exists(&refusal_record)
    });
    context.log_promotion("mfsmaster listens");
    Ok(())
}

/// Makes a new mfsmaster apply the files that it reads only at a reload. A failure does not end the
/// start, because serving without them is better than not serving.
fn reload_if_required(context: &StepContext) {
    if context.settings.reloads_after_start
        && let Err(output) = master_unit::run_systemctl(context, RELOAD_TIMEOUT_SECS, &["reload"])
    {
        log_message(&format!("mfsipmap.cfg may not be in effect: systemctl reload: {output}"));
    }
}

/// Reads the metadata file into the page cache in the background, so that a slow disk works while
/// the changelogs are still being checked. Dropping the returned guard stops the read, because an
/// open file keeps the volume busy.
fn prefetch_metadata(context: &StepContext) -> Arc<()> {
    let guard = Arc::new(());
    let weak_guard = Arc::downgrade(&guard);
    let data = context.settings.data_path.clone();
    subprocess::spawn_detached(move || {
        let is_non_empty = |file: &File| file.metadata().is_ok_and(|meta| meta.len() > 0);
        let mut files = ["metadata.mfs", "metadata.mfs.back"]
            .into_iter()
            .filter_map(|name| File::open(data.join(name)).ok());
        let Some(mut file) = files.find(is_non_empty) else { return };
        let mut buffer = vec![0; 128 << 10];
        while weak_guard.strong_count() > 0 && file.read(&mut buffer).is_ok_and(|count| count > 0) {
        }
    });
    guard
}

/// Starts mfsmaster's unit, which first checks the metadata. A demotion needs this step's lock, so
/// the wait ends as soon as one begins; it then stops the unit, and the check with it.
fn start_master_unit(context: &StepContext) -> Result<(), MetadataError> {
    if context.is_cancelled() {
        return Err(CANCELLED_MESSAGE.to_owned().into());
    }

    // Checking gigabytes of changes takes many minutes, so it is waited for like the loading.
    let is_checking = || master_unit::query_active_state(context).as_deref() == Some("activating");
    let start = || {
        master_unit::start_unless_cancelled(context).or_else(|output| {
            if context.is_cancelled() || is_checking() { Ok(()) } else { Err(output) }
        })
    };

    // A unit that has failed may need `reset-failed`. Trying the start first is cheaper than
    // querying the unit's state.
    let reset_failed_state = || {
        read_start_refusal(context).is_none()
            && master_unit::query_active_state_with_retry(context).is_some()
            && master_unit::run_systemctl(context, RESET_FAILED_TIMEOUT_SECS, &["reset-failed"])
                .is_ok()
    };
    let started =
        start().or_else(|output| if reset_failed_state() { start() } else { Err(output) });
    started.map_err(|output| {
        read_start_refusal(context).unwrap_or_else(|| {
            format!("systemctl start {}: {output}", context.settings.master_unit).into()
        })
    })
}

/// Returns the reason with which the metadata check has refused the start, if it has. Only the
/// first line of a fault is shown, and systemd's own first line explains nothing.
fn read_start_refusal(context: &StepContext) -> Option<MetadataError> {
    let reason = context.state_files().read_value(ha::START_REFUSAL)?;
    Some(MetadataError {
        advice: read_restore_advice(&context.settings, ha::START_REFUSAL_CODES, &reason),
        message: format!("mfsmaster not started: {reason}"),
    })
}

/// How mfsmaster's loading of the metadata has ended.
#[derive(PartialEq, Eq)]
enum LoadOutcome {
    Listening,
    Exited,
}

/// Waits until mfsmaster listens or exits.
///
/// # Errors
/// The start was cancelled, or mfsmaster made no progress for `loading_timeout`.
fn wait_until_loaded(
    context: &StepContext,
    output: &mut StartOutput,
) -> Result<LoadOutcome, MetadataError> {
    let stopwatch = UptimeStopwatch::start();
    let mut second_timer = UptimeStopwatch::start();
    let mut activity_timer = UptimeStopwatch::start();
    let mut machine = context.machine();
    let mut activity = None;
    let idle_timeout = context.settings.loading_timeout;

    while !context.is_master_port_listening() {
        if context.is_cancelled() {
            return Err(CANCELLED_MESSAGE.to_owned().into());
        }
        stopwatch.sleep_before_next_poll();
        output.drain();
        if !second_timer.restart_if_elapsed(1) {
            continue;
        }

        context.extend_restart_pause(60);
        let is_running = machine.find_master_pid().is_some();
        let has_exited = !is_running
            && master_unit::query_active_state_with_retry(context)
                .is_none_or(|state| master_unit::is_stopped_state(&state));
        if has_exited {
            return Ok(LoadOutcome::Exited);
        }

        let activity = activity.get_or_insert_with(|| {
            let check_pid =
                if is_running { None } else { master_unit::query_start_check_pid(context) };
            ActivityMonitor::start(&context.settings, Some(check_pid.unwrap_or(0)))
        });

        if activity_timer.restart_if_elapsed(ACTIVITY_CHECK_INTERVAL_SECS)
            && !activity.was_active_within(idle_timeout)
        {
            return Err(format!(
                "mfsmaster hangs while loading the metadata: no activity for {idle_timeout} s"
            )
            .into());
        }
    }
    Ok(LoadOutcome::Listening)
}

/// Diagnoses an exit of mfsmaster during loading from its journal and the end of its standard
/// error, and corrects the changelogs if that helps. Returns an error if another start would fail
/// in the same way.
fn prepare_start_retry(context: &StepContext, stderr: &str) -> Result<(), MetadataError> {
    for line in stderr.lines().filter(|line| !line.is_empty()) {
        log_message(&format!("mfsmaster: {line}"));
    }

    if let Some(reason) = read_start_refusal(context) {
        return Err(reason);
    }
    let settings = Arc::clone(&context.settings);
    let unit = &context.settings.master_unit;
    let mut journalctl = Command::new("journalctl");
    journalctl.args(["-q", "--no-pager", "-o", "cat", "--since=-1min", "-u", unit]);

    let journal = match subprocess::run_with_typed_error(JOURNALCTL_TIMEOUT, &mut journalctl) {
        Ok(output) => output,
        // journalctl begins an error message about its own arguments with its name.
        Err(ProgramError::Failed { output }) if !output.starts_with("journalctl") => output,
        // If `journalctl` failed without output, the error says nothing about mfsmaster.
        Err(_) => String::new(),
    };
    let master_output = format!("{journal}\n{stderr}");

    let (explanation, can_retry) =
        subprocess::run_in_thread_with_timeout(VOLUME_ACCESS_TIMEOUT, move || {
            refused::record_failed_start(&settings, &master_output)
        })
        .unwrap_or_default();
    let (reason, advice) = if explanation.is_empty() {
        (format!("see journalctl -u {unit} -u mfs-ha"), RestoreAdvice::None)
    } else {
        (explanation, RestoreAdvice::RestoreMetadata)
    };
    let reason = format!("mfsmaster stopped while loading the metadata: {reason}");

    if !can_retry {
        return Err(MetadataError { message: reason, advice });
    }
    context.log_promotion(&format!("{reason}: one more start, with corrected changelogs"));
    Ok(())
}

/// Writes the records of a start for the running mfsmaster if they are missing, which means that an
/// earlier version of `mfs-ha` has started it.
pub fn record_start_by_earlier_version(context: &StepContext) {
    let settings = &context.settings;
    if !settings.path_of(ha::START_TOKEN).exists()
        || !release::release_record_path(settings).exists()
    {
        let program = settings
            .proc
            .join(master_unit::find_master_pid(context).unwrap_or(0).to_string())
            .join("exe");
        start::record_running_master(settings, &program.to_string_lossy());
    }
}
