//! What was done to the cluster lately: backups and rehearsals as noted on this machine, switchovers in its journal and the masters'.

use crate::archive;
use crate::engine::history::{self, Run, state_dir};
use crate::fact::journal::{End, LastDrill, Switchover};
use crate::health::{ClusterReport, Records};
use crate::inventory::model::Role;

/// How much of the journal here is looked through for the last switchover and drill, bytes: most of a year of hourly jobs.
const LOOKED_THROUGH: u64 = 16 << 20;

/// Looks everything up. What cannot be read is not known; where it was looked says how much that means.
pub fn look(report: &ClusterReport) -> Records {
    let mut records = Records::default();
    let mut switchovers: Vec<Switchover> = Vec::new();
    let mut drills: Vec<LastDrill> = Vec::new();
    match state_dir() {
        Ok(state) => {
            records.backup = archive::last_backup(&state, &report.cluster);
            records.rehearsal = archive::last_rehearsal(&state, &report.cluster);
            records.looked_for_backups = state.display().to_string();
        }
        Err(reason) => records.looked_for_backups = reason,
    }
    let has_both = |runs: &[Run]| {
        ends(runs, &report.cluster).any(|end| end.receipt.is_some()) && ends(runs, &report.cluster).any(|end| end.drill.is_some())
    };
    match history::path().map(|journal| history::read_end(&journal, LOOKED_THROUGH, has_both)) {
        Ok(Ok(runs)) => {
            switchovers.extend(ends(&runs, &report.cluster).find_map(End::switchover));
            drills.extend(ends(&runs, &report.cluster).find_map(End::last_drill));
            records.looked_for_switchovers.push("this machine".to_owned());
        }
        Ok(Err(error)) => records.looked_for_switchovers.push(format!("this machine ({error})")),
        // Said above: both are in one directory.
        Err(_) => {}
    }
    for node in report.with_role(Role::Master).filter(|n| n.reachable) {
        records.looked_for_switchovers.push(node.name.clone());
        switchovers.extend(node.switchover.clone());
        drills.extend(node.drill.clone());
    }
    records.switchover = switchovers.into_iter().max_by_key(|s| s.time.parse::<jiff::Timestamp>().ok());
    records.drill = drills.into_iter().max_by_key(|d| d.time.parse::<jiff::Timestamp>().ok());
    records
}

/// How the runs of this cluster ended, the last first.
fn ends<'a>(runs: &'a [Run], cluster: &'a str) -> impl Iterator<Item = &'a End> {
    runs.iter().rev().filter(move |run| run.begin.cluster == cluster).filter_map(|run| run.end.as_ref())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::fact::journal::{Begin, Receipt};

    fn moved(time: &str, to: &str) -> End {
        let receipt = Some(Receipt { to: to.into(), ..Receipt::default() });
        End { run: "r".into(), time: time.into(), result: "done".into(), seconds: 1, hosts: BTreeMap::new(), receipt, drill: None }
    }

    #[test]
    fn only_a_switchover_of_this_cluster_counts() {
        let text = |s: &str| s.to_owned();
        let begin =
            Begin { run: text("r"), time: text("t"), operator: text("a@b"), cluster: text("c"), command: text("x"), version: text("0") };
        let changed = End { receipt: None, ..moved("t", "node2") };
        let runs = [Some(moved("t", "node2")), Some(changed), None].map(|end| Run { begin: begin.clone(), end });
        assert_eq!(ends(&runs, "c").find_map(End::switchover).map(|s| s.to), Some(text("node2")));
        assert_eq!((ends(&runs, "c").count(), ends(&runs, "other").count()), (2, 0));
    }

    #[test]
    fn the_newest_of_the_masters_journals_counts() {
        let mut report = crate::health::testing::healthy();
        report.cluster = "no-such-cluster-here".to_owned();
        report.node_mut("node1").switchover = moved("2026-11-22T12:00:00+02:00", "node2").switchover();
        report.node_mut("node2").switchover = moved("2026-11-22T11:00:00Z", "node1").switchover();
        let records = look(&report);
        assert_eq!(records.switchover.map(|s| s.to), Some("node1".to_owned()));
        assert_eq!((records.backup, records.rehearsal), (None, None));
        assert!(records.looked_for_switchovers.contains(&"node2".to_owned()));
        report.lose("node2");
        assert!(!look(&report).looked_for_switchovers.contains(&"node2".to_owned()));
    }
}
