//! The gates and checks of a restore of the metadata.

use super::{Answer, GateContext};
use crate::fact::drbd_status::{Connection, Disk, DrbdRole};
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Role;

pub(super) fn target(context: &GateContext) -> Answer {
    let wanted = "its disk UpToDate; Primary, or able to get the votes";
    let Some(drbd) = context.facts(context.to).and_then(|f| f.drbd.resource(context.cluster)) else {
        let fix = format!("run `mfsctl provision --limit {} --only storage,drbd`", context.to.name);
        return Answer::unknown(&format!("the volume on {}", context.to.name), wanted, fix);
    };
    let passed = drbd.disk == Disk::UpToDate
        && (drbd.role == DrbdRole::Primary || drbd.peer_role != DrbdRole::Primary || context.facts(context.from).is_some());
    let measured = format!("{} is {}, {}, {}", context.to.name, drbd.role, drbd.connection, drbd.disk);
    let fix = "wait for the resync, or bring the other master back; if its disk is lost: `mfsctl docs lost disk`";
    Answer::when(passed, measured, wanted, fix)
}

pub(super) fn one_history(context: &GateContext) -> Answer {
    let wanted = "connected, or the other side away";
    let alone =
        |node| context.facts(node).and_then(|f| f.drbd.resource(context.cluster)).is_some_and(|r| r.connection == Connection::StandAlone);
    let both = context.facts(context.from).is_some() && (alone(context.to) || alone(context.from));
    let measured = if both { "one master is StandAlone: they refuse each other" } else { "they do not refuse each other" };
    Answer::when(!both, measured, wanted, "first run `mfsctl split-brain show`: compare both sides before you restore anything")
}

pub(super) fn takeover(context: &GateContext) -> Answer {
    let wanted = "running, so that the takeover can start the restored master";
    let Some(facts) = context.facts(context.to) else { return Answer::unreached(&context.to.name, wanted) };
    if let Some((_, why)) = &facts.takeover.down {
        let measured = format!("{} is stopped on purpose: {why}", context.to.name);
        return Answer::when(false, measured, wanted, "run `mfsctl start` first: otherwise nobody would serve the restored metadata");
    }
    let dead: Vec<&str> =
        [at::KEEPALIVED_UNIT, at::HA_AGENT_UNIT, at::HA_UNIT].into_iter().filter(|unit| !facts.units.get(unit).is_active()).collect();
    let word = format!("not running on {}", context.to.name);
    Answer::unless(&word, &dead, "all running", wanted, format!("run `systemctl start {}` on {}", dead.join(" "), context.to.name))
}

pub(super) fn chunkservers(_: &GateContext, now: &GateContext) -> Answer {
    let count = now.report.with_role(Role::Chunkserver).filter(|n| n.reachable).count();
    let away: Vec<&str> = now.report.away_chunkservers().filter(|n| n.reachable).map(|n| n.name.as_str()).collect();
    let fix =
        "a chunkserver stops when it connects to another file system: run `systemctl start moosefs-chunkserver` there, and see its journal";
    Answer::unless("not connected", &away, format!("{count} connected"), format!("the {count} reachable ones"), fix)
}

pub(super) fn chunks(_: &GateContext, now: &GateContext) -> Answer {
    let wanted = "none";
    let Some(told) = now.master_report() else { return Answer::unknown("the chunks' state", wanted, "see `mfsctl status`") };
    let away: Vec<&str> = now.report.away_chunkservers().map(|n| n.name.as_str()).collect();
    let fix = match away.as_slice() {
        [] => {
            "`mfsctl file check` lists the files; an older copy of the metadata may still fit the chunks (`mfsctl docs backup`)".to_owned()
        }
        away => format!("bring {} back: before that, repair and delete no file, and restore no other metadata", away.join(", ")),
    };
    Answer::when(told.chunks.all.missing == 0, format!("{} missing", told.chunks.all.missing), wanted, fix)
}
