//! Applies the health rules for the data on the active master, and raises their alerts. The entry
//! point is [`check_and_alert`].

use std::net::Ipv4Addr;
use std::time::Duration;

use failover_core::DrbdRole;
use jobs::problems::{self, CLUSTER, ProblemKind};
use jobs::{
    AlertTracker, ClusterMember, HealthNotification, HealthObservation, JobsConfig, JobsState,
};
use moosefs::protocol::{
    ChunkserverClient, ChunkserverDisk, ChunkserverInfo, MaintenanceMode, MasterClient,
    MasterReport,
};

use super::context::{JobContext, JobError, connect, failed_at};
use crate::data::drbd_verify::VolumeVerifier;
use crate::host::alert::{self, AlertSeverity};
use crate::host::files;
use crate::host::machine::unix_time;
use crate::host::operator_lock::is_operator_at_work;
use crate::host::parallel::map_in_parallel;
use crate::log_message;
use crate::settings::HaSettings;
use crate::system_path;

/// A rolling reboot without progress for this long no longer explains an absent node.
const REBOOT_TIMEOUT: Duration = Duration::from_secs(1800);
const DISK_QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks the cluster once, and raises the alerts and resolutions that follow. Does nothing while
/// the master does not serve.
pub fn check_and_alert(context: &JobContext, state: &JobsState) -> Result<(), JobError> {
    let config = &context.config;
    let settings = context.ha_settings()?;
    if context.query_serving_master().is_err() {
        return Ok(());
    }

    let report = MasterClient::query_report(&mut context.connect_to_master(config.client_port)?)?;
    let boot_id = files::read_first_line(&settings.proc.join("sys/kernel/random/boot_id"))
        .unwrap_or_default();
    let mut observation = HealthObservation {
        observer: format!("{} {boot_id}", config.node),
        ..HealthObservation::default()
    };
    observe_chunkservers_and_chunks(config, &report, &mut observation);
    observe_space(config, &report, &mut observation);
    observe_unlisted_daemons(context, &report, &mut observation);
    for job in &config.jobs {
        let record = state.records.get(&job.key());
        let problem = record.and_then(|record| problems::check_job(job, record, unix_time()));
        let subject = job.fixed_node().unwrap_or(CLUSTER);

        // A job that has begun to fail is no longer reported as overdue, but has not recovered.
        match problem.as_ref().map(|problem| problem.kind) {
            Some(ProblemKind::BackupFailed) => {
                observation.mark_unknown(subject, &[ProblemKind::BackupOverdue])
            }
            Some(ProblemKind::JobFailed) => {
                observation.mark_unknown(subject, &[ProblemKind::JobOverdue])
            }
            _ => {}
        }

        observation.add(subject, problem);
        observation.add(
            subject,
            record
                .into_iter()
                .flat_map(|record| problems::check_retention(job, record, unix_time())),
        );
    }

    observation.add(CLUSTER, problems::check_pause(&state.pause));
    let verifier = VolumeVerifier { settings: &settings, role: DrbdRole::Primary };
    match verifier.read_differing_kib() {
        Some(kib) => observation.add(CLUSTER, problems::check_volume_copies(kib)),
        None => observation.mark_unknown(CLUSTER, &[ProblemKind::VolumeCopiesDiffer]),
    }

    let quota_observation = observe_quotas(&observation.observer, &report);

    context.update_state(|state| {
        raise_alerts(&settings, &mut state.alerts, observation)?;
        raise_alerts(&settings, &mut state.quota_alerts, quota_observation)
    })?
}

/// Records `observation` in `tracker`, and queues the alerts that follow. An alert counts as sent
/// only when it is queued. Otherwise the next check raises it again.
fn raise_alerts(
    settings: &HaSettings,
    tracker: &mut AlertTracker,
    observation: HealthObservation,
) -> Result<(), JobError> {
    let mut updated = tracker.clone();
    let notifications = updated.update(observation, unix_time());
    notifications.iter().try_for_each(|notification| queue_alert(settings, notification))?;

    *tracker = updated;
    Ok(())
}

fn observe_quotas(observer: &str, report: &MasterReport) -> HealthObservation {
    let mut observation =
        HealthObservation { observer: observer.to_owned(), ..HealthObservation::default() };
    let Ok(quotas) = report.optional_stats.known_quotas() else {
        observation.mark_unknown(CLUSTER, &[ProblemKind::QuotaLow, ProblemKind::QuotaFull]);
        return observation;
    };

    // A full quota has not recovered from being nearly full, although that is no longer reported.
    observation.add(CLUSTER, quotas.iter().filter_map(problems::check_quota));
    if observation.problems.iter().any(|(_, problem)| problem.kind == ProblemKind::QuotaFull) {
        observation.mark_unknown(CLUSTER, &[ProblemKind::QuotaLow]);
    }
    observation
}

fn queue_alert(settings: &HaSettings, notification: &HealthNotification) -> Result<(), JobError> {
    let id = notification.kind.id();
    let text = match &notification.lines[..] {
        [line] => line.clone(),
        lines => format!("{} problems: {}", lines.len(), lines.join("; ")),
    };
    let (severity, kind, text) = if notification.is_resolved {
        (AlertSeverity::Notice, format!("{id}-resolved"), format!("resolved: {text}"))
    } else {
        let severity = if notification.kind.is_critical() {
            AlertSeverity::Critical
        } else {
            AlertSeverity::Warning
        };
        (severity, id.to_owned(), format!("{text} ({id})"))
    };
    log_message(&text);

    let file = alert::write_to_inbox(&settings.alert_inbox, severity, &kind, &text);
    file.map(drop).ok_or("the alert cannot be queued").map_err(failed_at(&settings.alert_inbox))
}

/// Returns whether a daemon on `member` may connect from `address`. On the active master that
/// includes the virtual IP.
fn connects_from(config: &JobsConfig, member: &ClusterMember, address: Ipv4Addr) -> bool {
    address == member.address
        || member.storage_addresses.contains(&address)
        || (address == config.vip && member.name == config.node)
}

/// Returns the name of each chunkserver's node, with the master's entry for that chunkserver. A
/// connected entry takes precedence over an old one.
fn find_chunkservers<'a>(
    config: &'a JobsConfig,
    report: &'a MasterReport,
) -> Vec<(&'a String, Option<&'a ChunkserverInfo>)> {
    let mut found = Vec::new();
    for member in config.members.iter().filter(|member| member.is_chunkserver) {
        let find = |port: Option<u16>| {
            let all = report.chunkservers.iter();
            all.filter(|server| connects_from(config, member, server.address))
                .filter(|server| port.is_none_or(|port| port == server.port))
                .max_by_key(|server| server.connected)
        };

        if member.chunkserver_ports.is_empty() {
            found.push((&member.name, find(None)));
        }
        found.extend(member.chunkserver_ports.iter().map(|port| (&member.name, find(Some(*port)))));
    }
    found
}

fn query_disks(server: &ChunkserverInfo) -> Result<Vec<ChunkserverDisk>, String> {
    let mut stream = connect(server.address, server.port, DISK_QUERY_TIMEOUT)
        .map_err(|error| error.to_string())?;
    ChunkserverClient::query_disks(&mut stream).map_err(|error| error.to_string())
}

fn observe_chunkservers_and_chunks(
    config: &JobsConfig,
    report: &MasterReport,
    observation: &mut HealthObservation,
) {
    use ProblemKind::{
        ChunksEndangered, ChunksMissing, ChunkserverAway, DiskDamaged, DisksUnknown,
    };
    let servers = find_chunkservers(config, report);
    let answers = map_in_parallel(&servers, |(_, server)| {
        server.filter(|server| server.connected).map(query_disks)
    });
    let mut has_lost_copies = false;
    let mut is_counting = !report.chunks.progress.is_settled();

    for ((name, server), answer) in servers.into_iter().zip(answers) {
        match answer {
            // Maintenance mode prevents a new alert, but does not resolve an earlier one.
            None => {
                observation.add(name, server.and_then(problems::check_chunkserver));
                observation.mark_unknown(name, &[ChunkserverAway, DiskDamaged, DisksUnknown]);
                has_lost_copies |= server.is_some();
            }
            Some(Err(reason)) => {
                observation.add(name, [problems::disks_unknown(&reason)]);
                observation.mark_unknown(name, &[DiskDamaged]);
            }
            Some(Ok(disks)) => {
                let damaged: Vec<_> = disks.iter().filter_map(problems::check_disk).collect();
                has_lost_copies |= !damaged.is_empty();
                is_counting |= disks.iter().any(|disk| disk.scanning);
                observation.add(name, damaged);
            }
        }
    }

    if is_counting {
        return observation.mark_unknown(CLUSTER, &[ChunksMissing, ChunksEndangered]);
    }
    observation.add(CLUSTER, problems::check_missing_chunks(&report.chunks.all));
    observation.add(CLUSTER, problems::check_endangered_chunks(&report.chunks.all));
    observation.explained.extend(has_lost_copies.then(|| (CLUSTER.to_owned(), ChunksEndangered)));
}

fn observe_space(config: &JobsConfig, report: &MasterReport, observation: &mut HealthObservation) {
    let used = problems::used_space_percent(&report.info);
    let problem = used.and_then(problems::check_space);
    // A full cluster has not recovered from the milder problems, although they are no longer
    // reported.
    let hides_others = used.is_none()
        || problem.as_ref().is_some_and(|problem| problem.kind == ProblemKind::SpaceFull);
    observation.add(CLUSTER, problem);
    if hides_others {
        observation.mark_unknown(CLUSTER, &[ProblemKind::SpaceLow, ProblemKind::SpaceFull]);
    }
    for (name, server) in find_chunkservers(config, report) {
        match server.filter(|server| server.connected && !hides_others).zip(used) {
            Some((server, used)) => {
                observation.add(name, problems::check_chunkserver_space(server, used))
            }
            None => observation.mark_unknown(name, &[ProblemKind::ChunkserverFull]),
        }
    }
}

/// Reports daemons that the master does not list. They have no maintenance mode, so other signs of
/// planned work stand in for it.
fn observe_unlisted_daemons(
    context: &JobContext,
    report: &MasterReport,
    observation: &mut HealthObservation,
) {
    let config = &context.config;
    let reboot_progress = system_path(node_files::operations::REBOOT_RECORD)
        .metadata()
        .and_then(|file| file.modified());
    let is_planned = reboot_progress
        .is_ok_and(|time| time.elapsed().is_ok_and(|age| age < REBOOT_TIMEOUT))
        || is_operator_at_work();
    let chunkservers = find_chunkservers(config, report);

    for member in &config.members {
        let entries = || {
            let own = chunkservers.iter().filter(|(name, _)| **name == member.name);
            own.map(|(_, entry)| entry)
        };
        let lacks_chunkserver = entries().any(Option::is_none);
        let is_in_maintenance =
            entries().flatten().any(|server| server.maintenance != MaintenanceMode::Off);
        let has_metalogger = report
            .metaloggers
            .iter()
            .any(|metalogger| connects_from(config, member, metalogger.address));
        let absences = [
            (member.is_metalogger && !has_metalogger).then(problems::metalogger_away),
            lacks_chunkserver.then(problems::chunkserver_never_seen),
        ];

        for problem in absences.into_iter().flatten() {
            if is_planned || is_in_maintenance {
                observation.mark_unknown(&member.name, &[problem.kind]);
            } else {
                observation.add(&member.name, [problem]);
            }
        }
    }
}
