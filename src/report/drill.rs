//! Renders the result of a failover drill. The entry point is [`render_drill_result`].

use super::format::{format_ms_as_seconds, sanitize_line};
use super::{preflight, switchover};
use crate::fact::journal::DrillRecord;
use crate::health::preflight::CheckResult;
use crate::plural::format_count;

/// Renders a drill's checks, the timings of each move, the longest service gap, and the result of
/// the test client's writes.
pub fn render_drill_result(
    drill: &DrillRecord,
    checks: &[CheckResult],
    verbose: bool,
    color: bool,
) -> String {
    let mut out = if checks.is_empty() {
        String::new()
    } else {
        preflight::render_check_results("Checks", checks, verbose, color)
    };
    drill.moves.iter().for_each(|timings| {
        out.push_str(&switchover::render_switchover_timings(timings, verbose, color))
    });

    let gap = drill.gap_ms.map_or_else(|| "not measured".to_owned(), format_ms_as_seconds);
    out.push_str(&format!("Longest gap: {gap}\n"));
    match &drill.client {
        None => out.push_str("No client has a mount to write to\n"),
        Some(client) => {
            let missing = if client.read_back_error.is_some() {
                "not read back".to_owned()
            } else {
                format!("{} missing", client.missing)
            };
            out.push_str(&format!(
                "{} wrote {} to {}: longest write {}, {} failed, {missing}\n",
                client.node,
                format_count(client.records, "record"),
                sanitize_line(&client.mount),
                format_ms_as_seconds(client.longest_ms),
                client.failed
            ));
            if !client.confirmed.is_empty() {
                let masters: Vec<&str> =
                    client.confirmed.iter().map(|writes| writes.master.as_str()).collect();
                out.push_str(&format!(
                    "The client completed writes through {}\n",
                    masters.join(", then ")
                ));
            }

            if let Some(note) = &client.note {
                out.push_str(&format!("The client stopped writing: {}\n", sanitize_line(note)));
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::journal::{ClientWriteStats, ConfirmedWrites, SwitchoverTimings};

    #[test]
    fn result_shows_both_moves_and_the_client() {
        let timings = |from: &str, to: &str, gap| SwitchoverTimings {
            from: from.into(),
            to: to.into(),
            total_ms: 7000,
            gap_ms: gap,
            ..SwitchoverTimings::default()
        };
        let client = ClientWriteStats {
            node: "cl1".into(),
            mount: "/mnt/mfs".into(),
            records: 90,
            longest_ms: 5200,
            ..ClientWriteStats::default()
        };

        let confirmed = ["m1", "m2", "m1"]
            .map(|master| ConfirmedWrites { master: master.into(), records: 20 })
            .into();
        let client = ClientWriteStats { confirmed, ..client };
        let moves = vec![timings("m1", "m2", Some(4800)), timings("m2", "m1", Some(3900))];
        let drill = DrillRecord { crash: false, gap_ms: Some(4800), moves, client: Some(client) };
        let output = render_drill_result(&drill, &[], false, false);
        for part in [
            "m2 serves instead of m1",
            "m1 serves instead of m2",
            "Longest gap: 4.8 s",
            "The client completed writes through m1, then m2, then m1",
            "cl1 wrote 90 records to /mnt/mfs: longest write 5.2 s, 0 failed, 0 missing",
        ] {
            assert!(output.contains(part), "{part}:\n{output}");
        }
    }

    #[test]
    fn records_that_were_not_read_back_are_not_reported_as_complete() {
        let client = ClientWriteStats {
            records: 90,
            read_back_error: Some("timeout".into()),
            ..ClientWriteStats::default()
        };
        let report = render_drill_result(
            &DrillRecord { client: Some(client), ..DrillRecord::default() },
            &[],
            false,
            false,
        );
        assert!(
            report.contains("0 failed, not read back\n") && !report.contains("missing"),
            "{report}"
        );
    }
}
