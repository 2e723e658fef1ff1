//! The exporter's metrics about itself, above all the age of the data that it serves. The entry
//! point is [`render_exporter_metrics`].

use std::fmt::Write;

use super::escape_label_value;

/// The exporter's own statistics at the time of a scrape.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ExporterStats {
    pub cluster: String,
    /// Age of the collected data in seconds; `None` before the first collection.
    pub snapshot_age: Option<f64>,
    /// When the data was collected, in seconds since the Unix epoch.
    pub snapshot_time: Option<f64>,
    /// Duration of the last collection, in seconds.
    pub collection_duration: Option<f64>,
    pub collections: u64,
    /// Seconds from the start of one collection to the start of the next.
    pub interval: f64,
}

/// Renders the `mfs_exporter_*` metrics in the Prometheus text format. Unknown values are omitted.
pub fn render_exporter_metrics(stats: &ExporterStats) -> String {
    let mut text = String::new();
    let cluster = escape_label_value(&stats.cluster);
    let mut metric =
        |name: &str, kind: &str, help: &str, extra_labels: &str, value: Option<f64>| {
            if let Some(value) = value {
                let _ = writeln!(
                    text,
                    "# HELP {name} {help}\n\
                     # TYPE {name} {kind}\n\
                     {name}{{cluster=\"{cluster}\"{extra_labels}}} {value}"
                );
            }
        };

    metric(
        "mfs_exporter_snapshot_age_seconds",
        "gauge",
        "Age of the cluster metrics that the exporter serves, in seconds.",
        "",
        stats.snapshot_age,
    );
    metric(
        "mfs_exporter_snapshot_timestamp_seconds",
        "gauge",
        "Unix time at which the exporter collected the cluster metrics that it serves.",
        "",
        stats.snapshot_time,
    );
    metric(
        "mfs_exporter_gather_duration_seconds",
        "gauge",
        "Duration of the exporter's last metrics collection, in seconds.",
        "",
        stats.collection_duration,
    );
    metric(
        "mfs_exporter_gathers_total",
        "counter",
        "Number of metrics collections since the exporter started.",
        "",
        Some(stats.collections as f64),
    );
    metric(
        "mfs_exporter_interval_seconds",
        "gauge",
        "Interval between the starts of the exporter's metrics collections, in seconds.",
        "",
        Some(stats.interval),
    );

    let version = format!(",version=\"{}\"", env!("CARGO_PKG_VERSION"));
    metric(
        "mfs_exporter_info",
        "gauge",
        "Always 1; the version label is the mfsctl version of the exporter.",
        &version,
        Some(1.0),
    );
    text
}
