//! The checks after a switchover: compared with what was seen before it.

use super::{Answer, GateContext, NodeView};
use crate::fact::drbd_status::Connection;
use crate::inventory::model::Role;

const SEE: &str = "see `mfsctl status`, and `mfsctl logs masters --unit ha`";

pub(super) fn one_answers(_: &GateContext, now: &GateContext) -> Answer {
    let wanted = "an answer at the virtual address";
    match &now.report.master {
        super::MasterAnswer::Answered { address, report, .. } => {
            let right = *address == now.report.vip;
            Answer::when(right, format!("MooseFS {} answers at {address}", report.version_text), wanted, SEE)
        }
        super::MasterAnswer::Silent { reason } => Answer::when(false, format!("no answer: {reason}"), wanted, SEE),
    }
}

/// What the active master has, and whether this one has it.
fn layers(view: &NodeView) -> [(&'static str, bool); 4] {
    [
        ("Primary", view.is_primary() == Some(true)),
        ("mounted", view.volume_mounted == Some(true)),
        ("address", view.vip_present == Some(true)),
        ("mfsmaster", view.master_running == Some(true)),
    ]
}

pub(super) fn target_active(_: &GateContext, now: &GateContext) -> Answer {
    let wanted = format!("{} is Primary, mounted, holds the address, serves", now.to.name);
    let Some(view) = now.view(now.to).filter(|v| v.reachable) else { return Answer::unknown(&now.to.name, wanted, SEE) };
    let missing: Vec<&str> = layers(view).into_iter().filter(|(_, is)| !is).map(|(word, _)| word).collect();
    Answer::unless("not", &missing, "all of it", wanted, SEE)
}

pub(super) fn old_inactive(_: &GateContext, now: &GateContext) -> Answer {
    let wanted = format!("{} runs no master, has no mount and no address, and is ready to take over", now.from.name);
    let Some(view) = now.view(now.from).filter(|v| v.reachable) else { return Answer::unknown(&now.from.name, wanted, SEE) };
    let unfit = ("unfit", !view.agent.as_ref().is_some_and(|a| a.healthy));
    let still: Vec<&str> = layers(view).into_iter().chain([unfit]).filter(|(_, is)| *is).map(|(word, _)| word).collect();
    Answer::unless("still", &still, "it is the standby", wanted, SEE)
}

pub(super) fn same_id(before: &GateContext, now: &GateContext) -> Answer {
    let (old, new) = (before.metadata_id(before.from), now.metadata_id(now.to));
    let wanted = old.map_or_else(|| "known".to_owned(), |id| format!("{id:016X} as before"));
    let Some(new) = new else { return Answer::unknown("the id of the file system", wanted, SEE) };
    let fix = "STOP: this is another file system; run `mfsctl stop clients`, then read `mfsctl docs metadata-id-same`";
    Answer::when(old.is_none_or(|old| old == new), format!("{new:016X}"), wanted, fix)
}

pub(super) fn version_not_lower(before: &GateContext, now: &GateContext) -> Answer {
    let version = |context: &GateContext| context.master_report().map(|t| t.info.metadata_version);
    let fix = "STOP: changes were lost; keep both copies of the metadata and read `mfsctl docs metadata-version-not-lower`";
    match (version(before), version(now)) {
        (Some(old), Some(new)) => Answer::when(new >= old, new.to_string(), format!("at least {old}"), fix),
        (None, Some(new)) => Answer::when(true, format!("{new} (not known before)"), "known", ""),
        (_, None) => Answer::unknown("the metadata version", "known", SEE),
    }
}

pub(super) fn chunkservers(before: &GateContext, now: &GateContext) -> Answer {
    let connected = |context: &GateContext| -> Vec<String> {
        let all = context.report.with_role(Role::Chunkserver);
        all.filter(|n| context.report.serves_chunks(n)).map(|n| n.name.clone()).collect()
    };
    let (old, new) = (connected(before), connected(now));
    let away: Vec<&str> = old.iter().filter(|n| !new.contains(n)).map(String::as_str).collect();
    let wanted = format!("the {} from before", old.len());
    Answer::unless("not back", &away, format!("{} connected", new.len()), wanted, "see the journal of mfschunkserver there")
}

pub(super) fn sessions(before: &GateContext, now: &GateContext) -> Answer {
    let connected = |context: &GateContext| -> Vec<(u32, String)> {
        let all = context.master_report().map(|t| t.sessions.as_slice()).unwrap_or_default();
        all.iter()
            .filter(|s| s.connections > 0)
            .map(|s| (s.id, format!("{} on {}", s.mount_point, context.report.name_of(s.address))))
            .collect()
    };
    let (old, new) = (connected(before), connected(now));
    let away: Vec<&str> = old.iter().filter(|(id, _)| !new.iter().any(|(n, _)| n == id)).map(|(_, name)| name.as_str()).collect();
    let wanted = format!("the {} from before", old.len());
    Answer::unless("not back", &away, format!("{} connected", new.len()), wanted, "see whether those clients reach the virtual address")
}

pub(super) fn chunks(before: &GateContext, now: &GateContext) -> Answer {
    let missing = |context: &GateContext| context.master_report().map(|t| t.chunks.all.missing);
    match (missing(before), missing(now)) {
        (Some(old), Some(new)) => {
            Answer::when(new <= old, format!("{new} missing"), format!("at most {old}, as before"), "see `mfsctl status`")
        }
        (None, Some(new)) => Answer::when(true, format!("{new} missing (not known before)"), "known", ""),
        (_, None) => Answer::unknown("the chunks' state", "known", SEE),
    }
}

pub(super) fn in_sync(_: &GateContext, now: &GateContext) -> Answer {
    let wanted = "Connected, UpToDate on both";
    let Some(drbd) = now.view(now.to).and_then(|v| v.drbd.as_ref()) else { return Answer::unknown("replication", wanted, SEE) };
    let passed = drbd.connection == Connection::Connected && drbd.in_sync();
    Answer::when(passed, format!("{} {}/{}", drbd.connection, drbd.disk, drbd.peer_disk), wanted, "see `mfsctl docs drbd states`")
}
