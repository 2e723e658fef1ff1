//! Renders the cluster report as Prometheus metrics (text exposition format 0.0.4) for
//! `mfsctl status --format prometheus` and `mfsctl exporter`. The entry point is
//! [`render_metrics`].
//!
//! The output also suits the node exporter's textfile collector, or any scraper that reads files.
//! Names begin with `mfs_`, units are base units, and a flag is 0 or 1. An unknown value has no
//! sample at all, so that `absent()` and gaps in a graph distinguish it from zero.

pub mod exporter;

use std::collections::BTreeMap;
use std::fmt::Write;

use agent_status::{GroupCommitState, GroupCommitStatus, MemoryCommitState, MemoryCommitStatus};
use moosefs::protocol::{
    self, ChunkserverInfo, DirectoryQuota, MaintenanceMode, MasterReport, QuotaPressure,
};

use crate::fact::chunk_commit::ChunkCommitState;
use crate::fact::drbd_status::{
    DrbdConnectionState, DrbdDataState, DrbdResource, DrbdResourceRole,
};
use crate::fact::ha_report::MetadataVolumeSpace;
use crate::health::job_status::JobStatus;
use crate::health::warm_standby::WarmStandbyView;
use crate::health::{self, ClusterReport, Finding, NodeView, Severity};
use crate::inventory::model::NodeRole;

/// Renders all metrics of a cluster in the Prometheus text format.
pub fn render_metrics(report: &ClusterReport, findings: &[Finding]) -> String {
    render_metrics_with(report, findings, None)
}

/// Renders all metrics, with `placeholder` for unknown values. The manual's reference needs a
/// sample of every metric.
fn render_metrics_with(
    report: &ClusterReport,
    findings: &[Finding],
    placeholder: Option<f64>,
) -> String {
    let mut writer =
        MetricsWriter { text: String::new(), cluster: report.cluster.clone(), placeholder };
    write_finding_metrics(&mut writer, findings);
    write_node_metrics(&mut writer, report);
    write_master_pair_metrics(&mut writer, report);
    write_warm_standby_metrics(&mut writer, report);
    write_group_commit_metrics(&mut writer, report);
    write_memory_commit_metrics(&mut writer, report);
    writer.write_single_gauge(
        "mfs_master_up",
        "Whether the active mfsmaster responds on its client port.",
        bool_to_sample(report.master_report().is_some()),
    );
    if let Some(master) = report.master_report() {
        write_mfsmaster_metrics(&mut writer, master);
        write_chunkserver_metrics(&mut writer, report, master);
        write_metalogger_and_client_metrics(&mut writer, report, master);
        write_quota_metrics(&mut writer, master);
    }

    write_sync_writes_metrics(&mut writer, report);
    write_disk_metrics(&mut writer, report);
    write_mount_metrics(&mut writer, report);
    write_job_metrics(&mut writer, report);
    writer.text
}

/// The labels of a sample in addition to `cluster`, as pairs of name and value.
type SampleLabels<'a> = Vec<(&'static str, &'a str)>;

/// A metric's name, its help text, and a function that reads its value from a `T`.
type MetricDefinition<T, V> = (&'static str, &'static str, fn(&T) -> V);

/// Accumulates metrics text, and labels every sample with the cluster's name.
struct MetricsWriter {
    text: String,
    cluster: String,
    placeholder: Option<f64>,
}

impl MetricsWriter {
    /// Writes a gauge with its samples. Samples without a value are skipped, and nothing is written
    /// if none remains.
    fn write_gauge<'a>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (SampleLabels<'a>, Option<f64>)>,
    ) {
        self.write_metric(name, "gauge", help, samples);
    }

    /// Works like [`Self::write_gauge`] for a metric of any Prometheus type.
    fn write_metric<'a>(
        &mut self,
        name: &str,
        metric_type: &str,
        help: &str,
        samples: impl IntoIterator<Item = (SampleLabels<'a>, Option<f64>)>,
    ) {
        let mut header_written = false;
        for (labels, value) in samples {
            let Some(value) = value.or(self.placeholder) else { continue };
            if !header_written {
                let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {metric_type}");
                header_written = true;
            }
            let _ = write!(self.text, "{name}{{cluster=\"{}\"", escape_label_value(&self.cluster));
            for (label, value) in labels {
                let _ = write!(self.text, ",{label}=\"{}\"", escape_label_value(value));
            }
            let _ = writeln!(self.text, "}} {value}");
        }
    }

    /// Writes a gauge with one sample that has no label but the cluster.
    fn write_single_gauge(&mut self, name: &str, help: &str, value: f64) {
        self.write_gauge(name, help, [(vec![], Some(value))]);
    }
}

fn bool_to_sample(value: bool) -> f64 {
    f64::from(u8::from(value))
}

/// Escapes backslashes, quotes and newlines, as the format requires for label values.
fn escape_label_value(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Writes the cluster's overall health and the numbers of findings, by severity and by id and
/// subject.
fn write_finding_metrics(writer: &mut MetricsWriter, findings: &[Finding]) {
    writer.write_single_gauge(
        "mfs_cluster_healthy",
        "Whether the cluster has no warning or critical findings.",
        bool_to_sample(health::is_healthy(findings)),
    );

    let severities = [Severity::Notice, Severity::Warning, Severity::Critical];
    let count =
        |severity: Severity| findings.iter().filter(|f| f.severity == severity).count() as f64;
    let samples = severities.map(|s| (vec![("severity", s.as_str())], Some(count(s))));
    writer.write_gauge("mfs_findings", "Number of health findings, by severity.", samples);

    // Findings with the same id, subject and severity form one series, whose value is their
    // number.
    let mut series: BTreeMap<_, f64> = BTreeMap::new();
    for finding in findings.iter().filter(|f| f.severity > Severity::Ok) {
        let id = finding.id.unwrap_or(finding.rule);
        let key = (finding.rule, id, finding.subject.as_str(), finding.severity);
        *series.entry(key).or_default() += 1.0;
    }

    let labels = |(rule, id, subject, severity): (_, _, _, Severity)| {
        vec![("rule", rule), ("severity", severity.as_str()), ("subject", subject), ("id", id)]
    };
    let samples = series.into_iter().map(|(key, number)| (labels(key), Some(number)));
    writer.write_gauge(
        "mfs_finding",
        "Number of health findings, by rule, severity, subject and id.",
        samples,
    );
}

/// Writes each node's reachability and clock skew.
fn write_node_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let samples = report
        .nodes
        .iter()
        .map(|n| (vec![("node", n.name.as_str())], Some(bool_to_sample(n.reachable))));
    writer.write_gauge("mfs_node_reachable", "Whether mfsctl could reach the node.", samples);
    let skew = report.clock_skew_ms();
    let samples = skew.iter().map(|(node, ms)| (vec![("node", *node)], Some(*ms as f64 / 1000.0)));
    writer.write_gauge(
        "mfs_node_clock_skew_seconds",
        "Offset of the node's clock from the median of all nodes' clocks, in seconds.",
        samples,
    );
}

/// Writes the state of the virtual IP, DRBD, the metadata volume, mfsmaster and the HA agent on
/// each master.
fn write_master_pair_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let masters: Vec<&NodeView> = report.with_role(NodeRole::Master).collect();
    let values: [MetricDefinition<NodeView, Option<f64>>; 14] = [
        ("mfs_vip_present", "Whether the node has the virtual IP.", |n| {
            n.vip_present.map(bool_to_sample)
        }),
        ("mfs_drbd_primary", "Whether the node is DRBD Primary.", |n| {
            drbd_value(n, |d| bool_to_sample(d.role == DrbdResourceRole::Primary))
        }),
        ("mfs_drbd_connected", "Whether DRBD is connected to its peer.", |n| {
            drbd_value(n, |d| bool_to_sample(d.connection.is_connected()))
        }),
        ("mfs_drbd_standalone", "Whether DRBD no longer tries to connect (StandAlone).", |n| {
            drbd_value(n, |d| bool_to_sample(d.connection == DrbdConnectionState::StandAlone))
        }),
        (
            "mfs_drbd_disk_up_to_date",
            "Whether the node's copy of the metadata volume is UpToDate.",
            |n| drbd_value(n, |d| bool_to_sample(d.disk == DrbdDataState::UpToDate)),
        ),
        ("mfs_volume_mounted", "Whether the metadata volume is mounted on the node.", |n| {
            n.volume_mounted.map(bool_to_sample)
        }),
        ("mfs_master_running", "Whether mfsmaster runs on the node.", |n| {
            n.master_running.map(bool_to_sample)
        }),
        ("mfs_takeover_agent_healthy", "Whether the HA agent reports the node as healthy.", |n| {
            n.agent.as_ref().map(|a| bool_to_sample(a.healthy))
        }),
        (
            "mfs_drbd_out_of_sync_bytes",
            "Bytes of the metadata volume that DRBD still has to synchronize with its peer.",
            |n| drbd_value(n, |d| d.out_of_sync_kib as f64 * 1024.0),
        ),
        (
            "mfs_drbd_sync_ratio",
            "Progress of the DRBD resync, from 0 to 1; absent when no resync is running.",
            |n| n.drbd.as_ref().and_then(|d| d.sync.as_ref()).map(|s| s.percent / 100.0),
        ),
        ("mfs_volume_free_bytes", "Free space on the metadata volume, in bytes.", |n| {
            volume_space_bytes(n, |s| s.free_mib)
        }),
        ("mfs_volume_size_bytes", "Size of the metadata volume, in bytes.", |n| {
            volume_space_bytes(n, |s| s.total_mib)
        }),
        (
            "mfs_volume_reserve_bytes",
            "Space reserved on the metadata volume for release when the volume is full, in bytes.",
            |n| volume_space_bytes(n, |s| s.reserve_mib),
        ),
        (
            "mfs_takeover_hold_seconds",
            "Seconds until paused automatic failover resumes; 0 when it is not paused.",
            |n| n.agent.as_ref().map(|a| a.hold.as_ref().map_or(0.0, |h| h.seconds_left as f64)),
        ),
    ];

    for (name, help, value) in values {
        writer.write_gauge(
            name,
            help,
            masters.iter().map(|n| (vec![("node", n.name.as_str())], value(n))),
        );
    }
}

/// Writes whether each master has group commit, and what its flushes cost.
fn write_group_commit_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let metrics: [MetricDefinition<GroupCommitStatus, Option<f64>>; 3] = [
        (
            "mfs_group_commit",
            "Whether the master uses group commit, or would after a promotion.",
            |status| {
                Some(bool_to_sample(matches!(
                    status.state,
                    GroupCommitState::Active | GroupCommitState::Ready
                )))
            },
        ),
        (
            "mfs_changelog_flush_seconds",
            "The mean duration of a flush of the changelog in the last minute.",
            |status| Some(status.recent.latency_ms()? / 1000.0),
        ),
        (
            "mfs_changelog_changes_per_flush",
            "The mean number of changes that one flush covered in the last minute.",
            |status| status.recent.changes_per_flush(),
        ),
    ];

    for (name, help, value) in metrics {
        writer.write_gauge(
            name,
            help,
            report
                .group_commit_statuses()
                .map(|(node, status)| (vec![("node", node)], value(status))),
        );
    }
}

/// Writes whether each running chunkserver has durable writes, and what its flushes cost.
fn write_sync_writes_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let gauges: [MetricDefinition<ChunkCommitState, Option<f64>>; 2] = [
        (
            "mfs_chunkserver_sync_writes",
            "Whether the chunkserver is known to have durable writes.",
            |state| Some(bool_to_sample(state.activity().is_some())),
        ),
        (
            "mfs_chunkserver_recovering_disks",
            "The number of disks that the chunkserver is recovering after a crash.",
            |state| Some(f64::from(state.activity()?.recovering_disks)),
        ),
    ];
    let counters: [MetricDefinition<ChunkCommitState, Option<f64>>; 4] = [
        (
            "mfs_chunkserver_flushes_total",
            "The flushes of durable writes since the chunkserver's start.",
            |state| Some(state.activity()?.counters.flushes as f64),
        ),
        (
            "mfs_chunkserver_flush_seconds_total",
            "The duration of the chunkserver's flushes.",
            |state| Some(state.activity()?.counters.microseconds as f64 / 1e6),
        ),
        (
            "mfs_chunkserver_flushed_writes_total",
            "The writes that the chunkserver has acknowledged after a flush.",
            |state| Some(state.activity()?.counters.changes as f64),
        ),
        (
            "mfs_chunkserver_flush_errors_total",
            "The chunkserver's flushes that have failed.",
            |state| Some(state.activity()?.flush_errors as f64),
        ),
    ];

    let states = report.chunk_commit_states();
    let servers = Vec::from_iter(
        states.map(|(server, state)| (server.node, server.definition.name(), state)),
    );
    for (metric_type, metrics) in [("gauge", &gauges[..]), ("counter", &counters[..])] {
        for (name, help, value) in metrics {
            let samples = servers.iter().map(|(node, server, state)| {
                (vec![("node", node.name.as_str()), ("chunkserver", server.as_str())], value(state))
            });
            writer.write_metric(name, metric_type, help, samples);
        }
    }
}

/// Writes whether each master takes part in memory commit, and what a confirmation costs.
fn write_memory_commit_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let metrics: [MetricDefinition<MemoryCommitStatus, Option<f64>>; 2] = [
        (
            "mfs_memory_commit",
            "Whether the active master commits to the standby's memory, or the standby is ready \
             to confirm.",
            |status| {
                Some(bool_to_sample(matches!(
                    status.state,
                    MemoryCommitState::Active | MemoryCommitState::Ready
                )))
            },
        ),
        (
            "mfs_memory_commit_confirmation_seconds",
            "The mean wait for a confirmation from the standby in the last minute.",
            |status| Some(status.recent.latency_ms()? / 1000.0),
        ),
    ];

    for (name, help, value) in metrics {
        writer.write_gauge(
            name,
            help,
            report
                .memory_commit_statuses()
                .map(|(node, status)| (vec![("node", node)], value(status))),
        );
    }
}

/// Writes whether the standby is warm, its state, its load time, and how long clients would wait
/// for it.
fn write_warm_standby_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let Some(standby) = WarmStandbyView::of_standby(report) else { return };
    let node = ("node", standby.node.as_str());
    let seconds = |ms: Option<u64>| ms.map(|ms| ms as f64 / 1000.0);
    let values = [
        (
            "mfs_standby_warm",
            "Whether the standby has the metadata in memory.",
            Some(bool_to_sample(standby.is_warm)),
        ),
        (
            "mfs_standby_load_seconds",
            "Time that the standby took to load the metadata, in seconds.",
            seconds(standby.load_ms),
        ),
        (
            "mfs_standby_expected_downtime_seconds",
            "Estimated downtime for clients when the standby takes over, in seconds.",
            seconds(standby.expected_downtime_ms),
        ),
    ];

    for (name, help, value) in values {
        writer.write_gauge(name, help, [(vec![node], value)]);
    }
    let labels = vec![node, ("state", standby.state.as_str())];
    writer.write_gauge(
        "mfs_standby_warm_state",
        "Always 1; the state label shows why the standby is warm or cold.",
        [(labels, Some(1.0))],
    );
}

/// Reads a value from the node's DRBD resource. Returns `None` if its state is not known.
fn drbd_value(node: &NodeView, value: fn(&DrbdResource) -> f64) -> Option<f64> {
    node.drbd.as_ref().map(value)
}

/// Reads a size of the metadata volume, which the HA agent reports in MiB, and converts it to
/// bytes.
fn volume_space_bytes(node: &NodeView, mib: fn(&MetadataVolumeSpace) -> u64) -> Option<f64> {
    node.agent.as_ref().and_then(|a| a.space.as_ref()).map(|s| mib(s) as f64 * f64::from(1 << 20))
}

/// Writes what the active mfsmaster reports: its version, resource usage, space, and numbers of
/// files and chunks.
fn write_mfsmaster_metrics(writer: &mut MetricsWriter, master: &MasterReport) {
    let info = &master.info;
    let version = master.version.to_string();
    writer.write_gauge(
        "mfs_master_info",
        "Always 1; the version label is the MooseFS version of the active master.",
        [(vec![("version", version.as_str())], Some(1.0))],
    );

    let sum = &master.chunks.all;
    let values: [(&str, &str, f64); 20] = [
        (
            "mfs_metadata_version",
            "Metadata version (the id of the next change); it must never decrease.",
            info.metadata_version as f64,
        ),
        (
            "mfs_master_memory_bytes",
            "Memory used by the active mfsmaster, in bytes.",
            info.memory as f64,
        ),
        (
            "mfs_master_processor_ratio",
            "CPU usage of mfsmaster in the last minute, as a fraction of the single CPU core that \
             it can use.",
            (info.cpu_system_percent + info.cpu_user_percent) / 100.0,
        ),
        (
            "mfs_metadata_store_duration_seconds",
            "Duration of the master's last metadata save, in seconds.",
            f64::from(info.last_save_duration_ms) / 1000.0,
        ),
        (
            "mfs_space_total_bytes",
            "Total capacity of all connected chunkservers, in bytes.",
            info.total_space as f64,
        ),
        (
            "mfs_space_available_bytes",
            "Free space available to clients, in bytes.",
            info.available_space as f64,
        ),
        (
            "mfs_trash_bytes",
            "Total length of the files in the trash, in bytes.",
            info.trash_space as f64,
        ),
        ("mfs_trash_files", "Number of files in the trash.", f64::from(info.trash_files)),
        (
            "mfs_sustained_bytes",
            "Total length of deleted files that are still open, in bytes.",
            info.sustained_space as f64,
        ),
        (
            "mfs_sustained_files",
            "Number of deleted files that are still open.",
            f64::from(info.sustained_files),
        ),
        ("mfs_inodes", "Number of inodes in the file system.", f64::from(info.inodes)),
        (
            "mfs_directories",
            "Number of directories in the file system.",
            f64::from(info.directories),
        ),
        ("mfs_files", "Number of files in the file system.", f64::from(info.files)),
        ("mfs_chunks", "Number of chunks, excluding deleted chunks.", sum.live_chunks() as f64),
        ("mfs_chunks_missing", "Number of chunks without any replica.", sum.missing as f64),
        (
            "mfs_chunks_endangered",
            "Number of chunks with only one replica left and a goal above 1.",
            sum.endangered as f64,
        ),
        (
            "mfs_chunks_undergoal",
            "Number of chunks with fewer replicas than their goal, excluding missing and \
             endangered chunks.",
            sum.undergoal as f64,
        ),
        (
            "mfs_chunks_overgoal",
            "Number of chunks with more replicas than their goal.",
            sum.overgoal as f64,
        ),
        ("mfs_chunks_single_copy", "Number of chunks with goal 1.", sum.single_copy as f64),
        (
            "mfs_chunk_counters_settled",
            "Whether the master has finished counting chunks.",
            bool_to_sample(master.chunks.progress.is_settled()),
        ),
    ];

    for (name, help, value) in values {
        writer.write_single_gauge(name, help, value);
    }
    let stored = info.last_save_time.map(f64::from);
    writer.write_gauge(
        "mfs_metadata_stored_timestamp_seconds",
        "Unix time of the master's last metadata save.",
        [(vec![], stored)],
    );
}

/// Writes the state and usage of each chunkserver as the master sees it.
fn write_chunkserver_metrics(
    writer: &mut MetricsWriter,
    report: &ClusterReport,
    master: &MasterReport,
) {
    let names: Vec<(String, String)> =
        master.chunkservers.iter().map(|s| (report.name_of(s.address), s.id.to_string())).collect();
    let labels = |at: usize| vec![("node", names[at].0.as_str()), ("id", names[at].1.as_str())];
    let values: [MetricDefinition<ChunkserverInfo, f64>; 7] = [
        ("mfs_chunkserver_connected", "Whether the chunkserver is connected to the master.", |s| {
            bool_to_sample(s.connected)
        }),
        (
            "mfs_chunkserver_maintenance",
            "Whether the chunkserver is in maintenance mode, in which going offline starts no \
             replication.",
            |s| bool_to_sample(s.maintenance != MaintenanceMode::Off),
        ),
        ("mfs_chunkserver_used_bytes", "Used space on the chunkserver's disks, in bytes.", |s| {
            s.used as f64
        }),
        (
            "mfs_chunkserver_size_bytes",
            "Total capacity of the chunkserver's disks, in bytes.",
            |s| s.total as f64,
        ),
        ("mfs_chunkserver_chunks", "Number of chunks on the chunkserver.", |s| f64::from(s.chunks)),
        (
            "mfs_chunkserver_removal_chunks",
            "Number of chunks on the chunkserver's disks that are marked for removal.",
            |s| f64::from(s.removal_chunks),
        ),
        (
            "mfs_chunkserver_queue_operations",
            "Number of operations in the chunkserver's queue.",
            |s| f64::from(s.queue),
        ),
    ];

    for (name, help, value) in values {
        writer.write_gauge(
            name,
            help,
            master.chunkservers.iter().enumerate().map(|(at, s)| (labels(at), Some(value(s)))),
        );
    }

    // A chunkserver of the inventory that never connected is not in the master's list, but must
    // still appear in the metrics.
    let unseen = report
        .with_role(NodeRole::Chunkserver)
        .filter(|n| report.chunkservers_of(n).any(|server| server.entry.is_none()));
    let samples = unseen.map(|n| (vec![("node", n.name.as_str())], Some(1.0)));
    writer.write_gauge(
        "mfs_chunkserver_unknown",
        "1 for each chunkserver in the inventory that is not registered with the master; otherwise \
         absent.",
        samples,
    );
}

/// Writes whether each metalogger is connected, the operation counts of clients, and the numbers of
/// sessions.
fn write_metalogger_and_client_metrics(
    writer: &mut MetricsWriter,
    report: &ClusterReport,
    master: &MasterReport,
) {
    let samples = report.with_role(NodeRole::Metalogger).map(|n| {
        (vec![("node", n.name.as_str())], Some(bool_to_sample(report.metalogger(n).is_some())))
    });
    writer.write_gauge(
        "mfs_metalogger_connected",
        "Whether the metalogger is connected to the master.",
        samples,
    );

    let mut operations: BTreeMap<&str, u64> = BTreeMap::new();
    for session in &master.sessions {
        // Machines outside the inventory share one series, because there may be thousands.
        let node = report
            .with_role(NodeRole::Client)
            .find(|node| report.is_source_address(node, session.address));
        *operations.entry(node.map_or("other", |node| node.name.as_str())).or_default() +=
            session.operations.0;
    }

    let samples =
        operations.into_iter().map(|(node, count)| (vec![("node", node)], Some(count as f64)));
    writer.write_gauge(
        "mfs_client_operations_total",
        "Number of operations that clients have requested from the master since the start of the \
         hour.",
        samples,
    );

    let live = master.sessions.iter().filter(|s| s.connections > 0).count();
    writer.write_single_gauge("mfs_sessions", "Number of connected client sessions.", live as f64);
    writer.write_single_gauge(
        "mfs_sessions_away",
        "Number of disconnected client sessions.",
        (master.sessions.len() - live) as f64,
    );
}

/// Writes how close each quota is to blocking writes.
fn write_quota_metrics(writer: &mut MetricsWriter, master: &MasterReport) {
    let metrics: [MetricDefinition<DirectoryQuota, Option<f64>>; 2] = [
        ("mfs_quota_full", "Whether the directory's quota blocks writes.", |quota| {
            Some(bool_to_sample(matches!(quota.pressure(), Some((_, QuotaPressure::Full)))))
        }),
        (
            "mfs_quota_used_ratio",
            "The used share of the directory's nearest limit. Writes can fail below 1.",
            |quota| quota.state.max_used_fraction(),
        ),
    ];

    for (name, help, value) in metrics {
        let quotas = master.optional_stats.quotas.iter().flatten();
        let samples = quotas.map(|quota| (vec![("path", quota.path.as_str())], value(quota)));
        writer.write_gauge(name, help, samples);
    }
}

/// Returns the average duration of a disk operation in seconds, or `None` if there was no
/// operation.
fn average_seconds(timed: protocol::LatencyStats) -> Option<f64> {
    timed.average_micros().map(|micros| micros as f64 / 1e6)
}

/// Writes the health, usage and latencies of each chunkserver disk.
fn write_disk_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let all: Vec<(&str, &protocol::ChunkserverDisk)> = report
        .nodes
        .iter()
        .flat_map(|n| n.disks.iter().flatten().map(|d| (n.name.as_str(), d)))
        .collect();
    let values: [MetricDefinition<protocol::ChunkserverDisk, Option<f64>>; 8] = [
        ("mfs_disk_ok", "Whether a chunkserver's disk works without errors.", |d| {
            Some(bool_to_sample(d.is_ok()))
        }),
        ("mfs_disk_used_bytes", "Used space on the chunkserver disk, in bytes.", |d| {
            d.has_known_space().then_some(d.used as f64)
        }),
        ("mfs_disk_size_bytes", "Capacity of the chunkserver disk, in bytes.", |d| {
            d.has_known_space().then_some(d.total as f64)
        }),
        ("mfs_disk_chunks", "Number of chunks on the chunkserver disk.", |d| {
            Some(f64::from(d.chunks))
        }),
        (
            "mfs_disk_read_seconds",
            "Average read latency of the chunkserver disk in the last minute, in seconds.",
            |d| average_seconds(d.last_minute_io.read),
        ),
        (
            "mfs_disk_write_seconds",
            "Average write latency of the chunkserver disk in the last minute, in seconds.",
            |d| average_seconds(d.last_minute_io.write),
        ),
        (
            "mfs_disk_fsync_seconds",
            "Average fsync latency of the chunkserver disk in the last minute, in seconds.",
            |d| average_seconds(d.last_minute_io.fsync),
        ),
        (
            "mfs_disk_moved_bytes_last_minute",
            "Bytes read from and written to the chunkserver disk in the last minute.",
            |d| {
                d.has_known_space().then_some(
                    (d.last_minute_io.bytes_read + d.last_minute_io.bytes_written) as f64,
                )
            },
        ),
    ];

    for (name, help, value) in values {
        writer.write_gauge(
            name,
            help,
            all.iter()
                .map(|(node, d)| (vec![("node", *node), ("path", d.path.as_str())], value(d))),
        );
    }
}

/// Writes the results of the scheduled jobs. Their label is `name`, because Prometheus itself sets
/// `job`.
fn write_job_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let statuses = report.job_statuses();
    let values: [MetricDefinition<JobStatus, Option<f64>>; 4] = [
        (
            "mfs_job_last_success_timestamp_seconds",
            "Unix time of the scheduled job's last successful run.",
            |s| Some(s.last_success()?.time as f64),
        ),
        (
            "mfs_job_duration_seconds",
            "Duration of the scheduled job's last successful run, in seconds.",
            |s| Some(s.last_success()?.duration_ms as f64 / 1000.0),
        ),
        (
            "mfs_job_failures",
            "Number of failed runs of the scheduled job since its last success.",
            |s| Some(s.record.as_ref()?.failures.into()),
        ),
        (
            "mfs_job_period_seconds",
            "Longest interval between two scheduled runs of the job, in seconds.",
            |s| Some(s.job.schedule.period() as f64),
        ),
    ];

    for (name, help, value) in values {
        let samples = statuses.iter().map(|status| {
            let mut labels = vec![("name", status.job.name.as_str())];
            labels.extend(status.job.fixed_node().map(|node| ("node", node)));
            labels.extend(status.job.directory().map(|path| ("path", path)));
            (labels, value(status))
        });
        writer.write_gauge(name, help, samples);
    }
}

/// Writes whether each mount of the inventory is mounted and responsive.
fn write_mount_metrics(writer: &mut MetricsWriter, report: &ClusterReport) {
    let all = report.nodes.iter().flat_map(|n| n.mounts.iter().map(move |m| (n, m)));
    let samples = all.map(|(n, m)| {
        let up = m.mounted.map(|mounted| bool_to_sample(mounted && m.responds != Some(false)));
        (vec![("node", n.name.as_str()), ("path", m.path.as_str())], up)
    });
    writer.write_gauge(
        "mfs_mount_up",
        "Whether a client mount defined in the inventory is mounted and responds.",
        samples,
    );
}

#[cfg(test)]
mod tests {
    //! Tests of the Prometheus output, and of the dashboard and alert rules that depend on it.

    use std::collections::BTreeSet;

    use super::*;
    use crate::health::testing::healthy_report;
    use crate::health::{MasterQueryResult, evaluate_health};

    /// Parses metrics text as a scraper does and returns its series. Asserts that each family
    /// appears once, with help and type before its samples, and that no series is repeated.
    fn parse_series(text: &str) -> BTreeSet<String> {
        let mut families = BTreeSet::new();
        let mut series = BTreeSet::new();
        let mut family = "";
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                family = rest.split(' ').next().unwrap();
                assert!(families.insert(family.to_owned()), "{family} stands twice");
                assert!(rest.ends_with('.'), "{line}");
            } else if let Some(rest) = line.strip_prefix("# TYPE ") {
                let is_counter = family.contains("_chunkserver_flush");
                assert_eq!(
                    rest,
                    format!("{family} {}", if is_counter { "counter" } else { "gauge" })
                );
            } else {
                let (labelled, value) = line.rsplit_once(' ').unwrap();
                let (name, labels) = labelled.split_once('{').unwrap();
                assert_eq!(name, family, "a sample outside its family");
                assert!(labels.ends_with('}') && labels.starts_with("cluster=\""), "{line}");
                value.parse::<f64>().unwrap();
                assert!(series.insert(labelled.to_owned()), "{labelled} stands twice");
            }
        }
        series
    }

    /// Renders the metrics of `report`, and asserts that a scraper can parse them.
    fn render_valid_metrics(report: &ClusterReport) -> String {
        let text = render_metrics(report, &evaluate_health(report));
        parse_series(&text);
        text
    }

    #[test]
    fn a_healthy_cluster() {
        let text = render_valid_metrics(&healthy_report());
        insta::assert_snapshot!(text);
    }

    #[test]
    fn unknown_values_have_no_sample() {
        let mut report = healthy_report();
        report.make_unreachable("node2");
        report.make_unreachable("node7");
        report.master = MasterQueryResult::silent("connection refused");

        let text = render_valid_metrics(&report);
        let series = parse_series(&text);
        let of = |name: &str| series.iter().filter(|s| s.starts_with(&format!("{name}{{"))).count();
        assert_eq!(
            (
                of("mfs_node_reachable"),
                of("mfs_vip_present"),
                of("mfs_drbd_primary"),
                of("mfs_mount_up")
            ),
            (8, 1, 1, 2)
        );
        assert_eq!(
            (of("mfs_chunks_missing"), of("mfs_metadata_version"), of("mfs_metalogger_connected")),
            (0, 0, 0)
        );
        assert!(text.contains("mfs_master_up{cluster=\"reference\"} 0"), "{text}");
        assert!(
            text.contains("rule=\"node-reachable\",severity=\"critical\",subject=\"node2\",id=\"master-unreachable\"} 1"),
            "{text}"
        );
    }

    #[test]
    fn only_a_master_that_flushes_has_a_flush_latency() {
        let mut report = healthy_report();
        report.set_group_commit_state("node2", GroupCommitState::Unsupported);

        let text = render_valid_metrics(&report);
        assert_eq!(
            text.lines()
                .filter(|line| line.starts_with("mfs_group_commit")
                    || (line.contains("_flush")
                        && !line.contains("chunkserver")
                        && !line.starts_with('#')))
                .collect::<Vec<_>>(),
            [
                r#"mfs_group_commit{cluster="reference",node="node1"} 1"#,
                r#"mfs_group_commit{cluster="reference",node="node2"} 0"#,
                r#"mfs_changelog_flush_seconds{cluster="reference",node="node1"} 0.0015"#,
                r#"mfs_changelog_changes_per_flush{cluster="reference",node="node1"} 12"#,
            ]
        );
    }

    #[test]
    fn memory_commit_has_a_state_and_a_confirmation_latency() {
        let mut report = crate::health::testing::memory_commit_report();
        report.set_memory_commit_state("node2", MemoryCommitState::Suspended);

        let text = render_valid_metrics(&report);
        assert_eq!(
            text.lines().filter(|line| line.starts_with("mfs_memory_commit")).collect::<Vec<_>>(),
            [
                r#"mfs_memory_commit{cluster="reference",node="node1"} 1"#,
                r#"mfs_memory_commit{cluster="reference",node="node2"} 0"#,
                r#"mfs_memory_commit_confirmation_seconds{cluster="reference",node="node1"} 0.00025"#,
            ]
        );
    }

    #[test]
    fn a_warm_standby_has_no_load_time_in_its_expected_downtime() {
        let mut report = healthy_report();
        report.set_warm_status("node2", agent_status::WarmStandbyState::Warm, Some(13_500));
        let text = render_valid_metrics(&report);
        assert_eq!(
            text.lines()
                .filter(|line| line.contains("_standby_") && !line.starts_with('#'))
                .collect::<Vec<_>>(),
            [
                r#"mfs_standby_warm{cluster="reference",node="node2"} 1"#,
                r#"mfs_standby_load_seconds{cluster="reference",node="node2"} 13.5"#,
                r#"mfs_standby_expected_downtime_seconds{cluster="reference",node="node2"} 6"#,
                r#"mfs_standby_warm_state{cluster="reference",node="node2",state="warm"} 1"#,
            ]
        );
    }

    #[test]
    fn label_values_are_escaped() {
        let mut report = healthy_report();
        report.node_mut("node3").disks.as_mut().unwrap()[0].path =
            "/a\"} 1\nevil{x=\"\\".to_owned();
        let text = render_valid_metrics(&report);
        assert!(text.contains(r#"path="/a\"} 1\nevil{x=\"\\"} 1"#), "{text}");
    }

    #[test]
    fn findings_of_one_rule_and_subject_are_one_series() {
        let mut report = healthy_report();
        let disks = report.node_mut("node3").disks.as_mut().unwrap();
        disks.push(disks[0].clone());
        disks.iter_mut().for_each(|d| d.damaged = true);
        disks[1].path = "/mnt/mfs2/".to_owned();
        let text = render_valid_metrics(&report);
        assert!(
            text.contains(
                "rule=\"disks\",severity=\"critical\",subject=\"node3\",id=\"disk-damaged\"} 2"
            ),
            "{text}"
        );
    }

    #[test]
    fn exporter_renders_its_own_statistics() {
        let stats = exporter::ExporterStats {
            cluster: "a\"b".into(),
            snapshot_age: Some(1.5),
            snapshot_time: Some(1e9),
            collection_duration: None,
            collections: 3,
            interval: 60.0,
        };
        let text = exporter::render_exporter_metrics(&stats);
        assert!(
            text.contains(
                "# TYPE mfs_exporter_gathers_total counter\n\
                 mfs_exporter_gathers_total{cluster=\"a\\\"b\"} 3\n"
            ),
            "{text}"
        );
        assert!(
            text.contains("mfs_exporter_snapshot_age_seconds{cluster=\"a\\\"b\"} 1.5\n")
                && !text.contains("gather_duration"),
            "{text}"
        );
    }

    /// Returns every metric name that appears in the source code of the metrics.
    fn declared_metric_names() -> BTreeSet<String> {
        let source = concat!(include_str!("metrics.rs"), include_str!("metrics/exporter.rs"));
        source.split('"').filter(|part| is_metric_name(part)).map(str::to_owned).collect()
    }

    fn is_metric_name(word: &str) -> bool {
        word.strip_prefix("mfs_").is_some_and(|rest| {
            rest.chars().all(|c| c.is_ascii_lowercase() || c == '_' || c.is_ascii_digit())
        })
    }

    /// Returns the metric names that a PromQL expression uses.
    fn metric_names_in(expression: &str) -> Vec<String> {
        let words = expression.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        words.filter(|w| is_metric_name(w)).map(str::to_owned).collect()
    }

    #[test]
    fn shipped_dashboard_and_rules_use_only_existing_metrics() {
        let declared = declared_metric_names();
        let emitted: BTreeSet<String> = parse_series(&render_valid_metrics(&healthy_report()))
            .iter()
            .map(|s| s.split('{').next().unwrap().to_owned())
            .collect();
        assert!(
            emitted.len() > 40 && emitted.is_subset(&declared),
            "{:?}",
            emitted.difference(&declared).collect::<Vec<_>>()
        );

        let dashboard: serde_json::Value =
            serde_json::from_str(include_str!("../../monitoring/grafana/mfsctl.json")).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        // With a range query these panels would show the last value, however long ago the exporter
        // stopped.
        for panel in panels
            .iter()
            .filter(|p| matches!(p["type"].as_str(), Some("stat" | "bargauge" | "table")))
        {
            assert!(
                panel["targets"].as_array().unwrap().iter().all(|t| t["instant"] == true),
                "{}",
                panel["title"]
            );
        }
        let targets = panels.iter().flat_map(|p| p["targets"].as_array().into_iter().flatten());
        let mut expressions: Vec<String> =
            targets.map(|t| t["expr"].as_str().unwrap().to_owned()).collect();
        expressions.extend(
            dashboard["templating"]["list"]
                .as_array()
                .unwrap()
                .iter()
                .filter_map(|v| Some(v["definition"].as_str()?.to_owned())),
        );
        let ids: BTreeSet<u64> = panels.iter().map(|p| p["id"].as_u64().unwrap()).collect();
        assert_eq!(ids.len(), panels.len(), "ids of panels are unique");
        let shown: BTreeSet<String> = expressions.iter().flat_map(|e| metric_names_in(e)).collect();
        assert!(
            expressions.iter().all(|e| !metric_names_in(e).is_empty()) && shown.len() > 30,
            "{shown:?}"
        );

        let rules: serde_yaml::Value =
            serde_yaml::from_str(include_str!("../../monitoring/prometheus/mfsctl.rules.yml"))
                .unwrap();
        let rules = rules["groups"][0]["rules"].as_sequence().unwrap();
        let mut names = BTreeSet::new();
        let mut alerted = BTreeSet::new();
        for rule in rules {
            let name = rule["alert"].as_str().unwrap();
            assert!(names.insert(name), "{name} stands twice");
            assert!(
                matches!(rule["labels"]["severity"].as_str(), Some("critical" | "warning")),
                "{name}"
            );
            assert!(
                rule["annotations"]["summary"].as_str().is_some_and(|s| !s.is_empty()),
                "{name}"
            );

            let expression = rule["expr"].as_str().unwrap();
            let used = metric_names_in(expression);
            // Two exporters, or one exporter and a textfile, collect at different times.
            assert!(
                !expression.contains("sum by (cluster)"),
                "{name}: nodes are summed within one exporter"
            );

            // `MfsctlFileOld` uses a metric of the node exporter, to detect that the textfile is no
            // longer written.
            assert!(!used.is_empty() || name == "MfsctlFileOld", "{name}");
            if used.iter().any(|metric| metric == "mfs_master_up" || metric == "mfs_vip_present") {
                assert_eq!(
                    rule["for"].as_str(),
                    Some("2m"),
                    "{name}: a gathering in a takeover is shown for a minute and longer"
                );
            }

            if name == "MooseFSMetadataWentBack" {
                assert!(
                    expression.contains("[1h]"),
                    "an outage before it is longer than a few minutes"
                );
            }
            alerted.extend(used);
        }
        for name in shown.iter().chain(&alerted) {
            assert!(declared.contains(name), "{name} is no metric of ours");
        }
    }

    #[test]
    fn the_metrics_reference_is_current() {
        let mut report = crate::health::testing::memory_commit_report();
        report.set_jobs(
            "{backup: {nodes: [node3]}, snapshots: [{path: /a, schedule: hourly, keep: {hourly: \
             1}}]}",
        );
        report.master_report_mut().chunkservers.pop();

        let known = Some(0.0);
        let stats = exporter::ExporterStats {
            snapshot_age: known,
            snapshot_time: known,
            collection_duration: known,
            ..Default::default()
        };
        report.master_report_mut().optional_stats.quotas = Some(vec![DirectoryQuota {
            path: "/a".to_owned(),
            inode: 2,
            exceeded: false,
            since: None,
            blocked_in: None,
            state: Default::default(),
        }]);
        let text = render_metrics_with(&report, &evaluate_health(&report), known)
            + &exporter::render_exporter_metrics(&stats);
        let label = regex::Regex::new(r#",(\w+)=""#).unwrap();
        let describe = |family: &str| {
            let (name, help) = family.lines().next().unwrap().split_once(' ').unwrap();
            let labels: BTreeSet<String> =
                label.captures_iter(family).map(|found| format!("`{}`", &found[1])).collect();
            let labels = if labels.is_empty() {
                String::new()
            } else {
                format!(" Labels: {}.", Vec::from_iter(labels).join(", "))
            };
            format!(
                "- `{name}`{}: {help}{labels}\n",
                if family.contains(" counter\n") { " (counter)" } else { "" }
            )
        };

        let list =
            String::from_iter(text.split("# HELP ").skip(1).map(describe).collect::<BTreeSet<_>>());
        for declared in
            regex::Regex::new(r#""(mfs_\w+)""#).unwrap().captures_iter(include_str!("metrics.rs"))
        {
            assert!(
                list.contains(&format!("- `{}`", &declared[1])),
                "the sample report has no {}",
                &declared[1]
            );
        }

        let path = "docs/metrics-reference.md";
        let marker = "<!-- metrics -->\n";
        let page = std::fs::read_to_string(path).unwrap();
        let expected = format!("{}{marker}\n{list}", page.split_once(marker).unwrap().0);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, &expected).unwrap();
        }

        assert!(
            std::fs::read_to_string(path).unwrap() == expected,
            "{path} is not current: run this test with UPDATE_DOCS=1"
        );
    }
}
