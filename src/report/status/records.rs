//! The last backup, rehearsal, switchover and drill in words; where nothing is known, where it was looked.

use super::ago;
use crate::fact::journal::RunResult;
use crate::health::Records;
use crate::report::format::{clean, grouped, seconds};

/// A title and its words, for each of the four.
pub fn lines(records: &Records, now: i64) -> [(&'static str, String); 4] {
    let backups = clean(&records.looked_for_backups);
    let backup = match &records.backup {
        None => format!("none known (only backups made on this machine are known: {backups})"),
        Some(last) => {
            let degraded = if last.degraded.is_empty() { String::new() } else { format!("; DEGRADED: {}", last.degraded.join("; ")) };
            let path = last.path.display();
            clean(&format!("{}, version {} of {} in {path}{degraded}", when(&last.time, now), grouped(last.version), last.node))
        }
    };
    let rehearsal = match &records.rehearsal {
        None => format!("none known on this machine ({backups}); `mfsctl restore-meta --rehearse` makes one"),
        Some(last) => {
            let took = last.took_ms.map_or_else(String::new, |ms| format!(", took {}", seconds(ms)));
            clean(&format!(
                "{}, version {} from {} restored on {}{took}",
                when(&last.time, now),
                grouped(last.version),
                last.source,
                last.node
            ))
        }
    };
    let switchover = match &records.switchover {
        None => format!("none known in the history of {}", clean(&records.looked_for_switchovers.join(", "))),
        Some(last) => clean(&format!("{}, {} → {}, {}", when(&last.time, now), last.from, last.to, came_to(last.gap_ms, &last.result))),
    };
    let drill = match &records.drill {
        None => "none known; `mfsctl drill` tests that the standby takes over".to_owned(),
        Some(last) => {
            let kind = if last.crash { ", with a crash" } else { "" };
            clean(&format!("{}{kind}, {}", when(&last.time, now), came_to(last.gap_ms, &last.result)))
        }
    };
    [("Last backup: ", backup), ("Last rehearsal: ", rehearsal), ("Last switchover: ", switchover), ("Last drill: ", drill)]
}

fn came_to(gap_ms: Option<u64>, result: &str) -> String {
    let gap = gap_ms.map_or_else(|| "gap not measured".to_owned(), |ms| format!("gap {}", seconds(ms)));
    if result == RunResult::Done.as_str() { gap } else { format!("{gap} ({result})") }
}

/// `2026-11-22 13:10 UTC, 2d 04:00 ago`; a time that is none stays as it was written.
fn when(time: &str, now: i64) -> String {
    let Ok(at) = time.parse::<jiff::Timestamp>() else { return time.to_owned() };
    let written = at.strftime("%Y-%m-%d %H:%M UTC").to_string();
    match ago(now, at.as_second()) {
        Some(age) => format!("{written}, {age}"),
        None => written,
    }
}
