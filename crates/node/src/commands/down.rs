//! Stopped on purpose. The file `down` is durable: the node stays so after a boot, whatever keepalived requests, until `come-back`. Its lines: since
//! when (seconds since 1970) and why; who; the version that mfsmaster reported before it was stopped.

use agent_status::{UnhealthyReason, code_line};
use jiff::Timestamp;

use super::signs::is_down;
use super::{Arguments, Done, misuse, pause, refuse};
use crate::alert::{Severity, alert};
use crate::keep::codes::{HEALTH_CODES, write_codes};
use crate::keep::wake;
use crate::settings::Settings;
use crate::watch::transitions;
use crate::{files, log};

pub(super) fn stay_down(settings: &Settings, arguments: Arguments) -> Done {
    let Some(version) = arguments.number(0) else { return misuse("stay-down: give the metadata version that mfsmaster reports, or 0") };
    pause::not_paused(settings, "stay-down")?;
    let note = settings.var.join("down");
    let stopped = files::read_optional(&note).or_else(|e| refuse(format!("stay-down: refused: cannot read {}: {e}", note.display())))?;
    if stopped.is_some() {
        // Who stopped it first stays known, and so does the version.
        wake(settings);
        return Ok(());
    }
    let (Settings { run, var, .. }, (why, who)) = (settings, arguments.why_and_who(settings));
    let _ = files::remove(&var.join("stored"));
    if files::put_durable(&var.join("down"), &format!("{} {why}\n{who}\n{version}", Timestamp::now().as_second())).is_err() {
        let _ = files::remove(&var.join("down"));
        return refuse(format!(
            "stay-down: refused: {} cannot be written, so a boot would start it again: is the disk full?",
            var.display()
        ));
    }
    let words = transitions::stopped(settings);
    let _ = files::put(&run.join("why"), &words);
    let _ = files::put(&run.join("health"), "1");
    write_codes(settings, HEALTH_CODES, &[code_line(UnhealthyReason::StoppedByOperator, &words)]);
    // Before the service tells what follows from it.
    log(&format!("stay-down: {words}"));
    alert(Severity::Notice, "stopped", &words);
    wake(settings);
    Ok(())
}

pub(super) fn come_back(settings: &Settings) -> Done {
    if !is_down(settings) {
        return Ok(());
    }
    let Settings { run, var, .. } = settings;
    for file in [run.join("fault"), run.join("faults"), var.join("down")] {
        let _ = files::remove(&file);
    }
    if is_down(settings) {
        return refuse(format!("come-back: {}/down cannot be removed, so this node stays stopped: is the disk read-only?", var.display()));
    }
    // What is removed is gone from the disk with whatever is written there after it.
    let _ = files::put_durable(&var.join("came-back"), &Timestamp::now().as_second().to_string());
    log("come-back: this node may serve and take over again");
    alert(Severity::Notice, "come-back", "no longer stopped: this node may serve and take over again");
    wake(settings);
    Ok(())
}
