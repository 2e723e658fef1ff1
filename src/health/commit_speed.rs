//! Forecasts the speed of a single process with each value of `ha.durability`. The entry points are
//! [`describe_disks`] and [`forecast_speed`].

use crate::fact::commit_latency::DiskProperties;
use crate::inventory::model::{Cluster, Durability};

/// The time per metadata request of `tar`, `rsync` and `rm -r` on plain MooseFS. It follows from
/// their measured speed with flushes of 1 and 8 ms, to which each request adds one flush.
const PLAIN_REQUEST_MS: f64 = 0.4;
/// The flush times that stand in for an unknown one: those of an ordinary SSD and of a hard disk.
const SSD_FLUSH_MS: f64 = 1.0;
const HARD_DISK_FLUSH_MS: f64 = 8.0;

/// Describes the disks below a master's metadata volume, one per line.
pub fn describe_disks(node: &str, disks: &[DiskProperties]) -> Vec<String> {
    if disks.is_empty() {
        return vec![format!("{node}: nothing is known of the metadata disk")];
    }

    let describe = |disk: &DiskProperties| {
        let model = disk.model.as_deref().unwrap_or("unknown model");
        let kind = match disk.is_rotational {
            Some(true) => "rotational",
            Some(false) => "not rotational",
            None => "unknown type",
        };
        let cache_mode = disk.cache_mode.as_deref().unwrap_or("unknown");
        format!("{node}: metadata disk {}: {model}, {kind}, cache mode {cache_mode}", disk.name)
    };
    disks.iter().map(describe).collect()
}

/// Returns the lines that state the round trip, and what a single process can expect with each
/// setting. A latency that was not measured is `None`.
pub fn forecast_speed(
    cluster: &Cluster,
    round_trip_ms: Option<f64>,
    flush_ms: Option<f64>,
) -> Vec<String> {
    let round_trip = match round_trip_ms {
        Some(milliseconds) => format!("takes {milliseconds:.2} ms"),
        None => "could not be measured with ping".to_owned(),
    };
    let setting = |durability, value: &str| {
        let mark = if cluster.ha.durability == durability { " (selected)" } else { "" };
        format!("`ha.durability: {value}`{mark}")
    };

    vec![
        format!("a round trip between the masters {round_trip}"),
        format!(
            "with {}, a single process such as tar {}",
            setting(Durability::Disks, "disks"),
            forecast_with_disks(round_trip_ms, flush_ms)
        ),
        match cluster.memory_commit_conflict() {
            Some(key) => format!("`ha.durability: memory` is faster, but {key} rules it out"),
            None => format!(
                "with {}, it {}, but a power cut of both masters loses the last changes",
                setting(Durability::Memory, "memory"),
                forecast_with_memory(round_trip_ms)
            ),
        },
    ]
}

fn forecast_with_disks(round_trip_ms: Option<f64>, flush_ms: Option<f64>) -> String {
    if let Some(flush_ms) = flush_ms {
        return format!("runs at {} of the speed of plain MooseFS", format_speed(flush_ms));
    }

    let network_ms = round_trip_ms.unwrap_or(0.0);
    format!(
        "runs at {} of the speed of plain MooseFS if the disks flush in {SSD_FLUSH_MS:.0} ms, and \
         at {} if they need {HARD_DISK_FLUSH_MS:.0} ms, as hard disks do",
        format_speed(SSD_FLUSH_MS + network_ms),
        format_speed(HARD_DISK_FLUSH_MS + network_ms)
    )
}

fn forecast_with_memory(round_trip_ms: Option<f64>) -> String {
    match round_trip_ms {
        Some(milliseconds) => format!("runs at {}", format_speed(milliseconds)),
        None => "waits for a round trip instead of a flush".to_owned(),
    }
}

/// Formats the speed of a process whose requests each wait `wait_ms` longer than on plain MooseFS.
fn format_speed(wait_ms: f64) -> String {
    let percent = 100.0 * PLAIN_REQUEST_MS / (PLAIN_REQUEST_MS + wait_ms);
    if percent < 1.0 { "less than 1 %".to_owned() } else { format!("about {percent:.0} %") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::reference_cluster;

    #[test]
    fn measured_latencies_give_one_figure_for_each_setting() {
        assert_eq!(
            forecast_speed(&reference_cluster(), Some(0.1), Some(8.0)),
            [
                "a round trip between the masters takes 0.10 ms",
                "with `ha.durability: disks` (selected), a single process such as tar runs at about \
                 5 % of the speed of plain MooseFS",
                "with `ha.durability: memory`, it runs at about 80 %, but a power cut of both \
                 masters loses the last changes",
            ]
        );
        assert_eq!(format_speed(48.0), "less than 1 %");
    }

    #[test]
    fn unknown_latencies_are_not_taken_for_zero() {
        let mut cluster = reference_cluster();
        cluster.ha.durability = Durability::Memory;

        let lines = forecast_speed(&cluster, None, None);
        assert!(lines[0].contains("could not be measured"), "{lines:?}");
        assert!(lines[1].contains("about 29 % of the speed of plain MooseFS if"), "{lines:?}");
        assert!(lines[1].contains("about 5 % if they need 8 ms"), "{lines:?}");
        assert!(lines[2].contains("(selected), it waits for a round trip"), "{lines:?}");
    }

    #[test]
    fn a_setting_that_would_be_refused_gets_no_figure() {
        let mut cluster = reference_cluster();
        cluster.drbd.protocol = 'B';

        assert_eq!(
            forecast_speed(&cluster, Some(0.1), None)[2],
            "`ha.durability: memory` is faster, but drbd.protocol rules it out"
        );
    }
}
