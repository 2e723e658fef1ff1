//! The end of a removal: the master forgets a chunkserver that was stopped or is dead, or a directory is not used any more.

use std::time::Duration;

use super::Removal;
use crate::error::{Error, Result};
use crate::health::gate::{Answer, CheckName, leave};
use crate::inventory::model::{Node, Role};
use crate::protocol::{ServerAnswer, ServerOrder};
use crate::report;
use crate::step;
use crate::workflow::change::{refuse_closed, show_gates};
use crate::workflow::master;
use crate::workflow::observe::{ClusterSnapshot, look_again};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished;

/// Longest time the master may take to see that a chunkserver was stopped.
const GONE_WITHIN: Duration = Duration::from_secs(120);

impl Removal<'_> {
    /// Whether the master still knows the chunkserver, or the chunkserver the directory.
    fn listed(&self, seen: &ClusterSnapshot) -> bool {
        let Some(view) = seen.report.node(&self.node.name) else { return false };
        match self.request.disk {
            None => self.node.is(Role::Chunkserver) && seen.report.chunkserver(view).is_some(),
            Some(_) => self.leaver(seen).is_served(),
        }
    }

    /// Whether the master, or the chunkserver, surely knows it no more. Metaloggers and clients are on no list.
    pub(super) fn is_gone(&self, seen: &ClusterSnapshot) -> bool {
        !self.node.is(Role::Chunkserver) || (seen.report.master_report().is_some() && !self.listed(seen))
    }

    /// Chunks that lack copies after a removal; those of a metalogger or client took none away.
    fn harmed(&self, seen: &ClusterSnapshot) -> Option<String> {
        let all = &seen.report.master_report().filter(|_| self.node.is(Role::Chunkserver))?.chunks.all;
        (all.lacking() > 0).then(|| format!("missing {}, endangered {}, under goal {}", all.missing, all.endangered, all.undergoal))
    }

    /// Waits until the master sees it stopped, has it forgotten, and looks that all is whole; or until a directory is given up.
    pub(super) fn until_gone(&self, operation: &mut Operation) -> Result<()> {
        let gone = operation.wait(&format!("{} is gone", self.name()), GONE_WITHIN, |operation, _| {
            let seen = look_again(operation);
            let wrong = if self.is_gone(&seen) { self.harmed(&seen) } else { Some(format!("{} is still listed", self.name())) };
            let Some(why) = wrong else { return Ok(()) };
            if self.request.disk.is_none() {
                self.forget(operation, &seen)?;
            }
            Err(why)
        });
        gone.map_err(|why| unfinished(operation, &why).hint(self.way_back()))
    }

    /// Has the master forget every entry of the node that is not connected.
    fn forget(&self, operation: &mut Operation, seen: &ClusterSnapshot) -> std::result::Result<(), String> {
        let told = seen.report.master_report().ok_or("the master does not answer")?;
        let mine = told.chunkservers.iter().filter(|s| s.address == self.node.address);
        for (address, port) in mine.filter(|s| !s.connected).map(|s| (s.registered, s.port)) {
            match master::order(self.cluster, &mut operation.fleet, ServerOrder::Remove, address, port)? {
                ServerAnswer::Done | ServerAnswer::NotFound => {}
                other => return Err(format!("{address}:{port}: {}", other.words())),
            }
        }
        Ok(())
    }

    /// A chunkserver that cannot be reached: nothing can be drained, but what lived only there is known to the master.
    pub(super) fn forget_dead(&self, operation: &mut Operation, seen: &ClusterSnapshot) -> Result<()> {
        let name = &self.node.name;
        let reason = step::why_unknown(&seen.state, name);
        if self.request.disk.is_some() || !self.node.is(Role::Chunkserver) {
            return Err(Error::refused(format!("{name} cannot be reached: {reason}")).hint(gone_for_good(self.node)));
        }
        let leaver = self.leaver(seen);
        if leaver.server().is_some_and(|s| s.connected) {
            return Err(Error::refused(format!("{name} cannot be reached ({reason}), but its chunkserver is connected"))
                .hint("fix the connection to it: its data must move elsewhere before it leaves"));
        }
        let gates = leave::ask(&leaver);
        let gates: Vec<Answer> = gates.into_iter().filter(|g| g.name != CheckName::SpaceElsewhere).collect();
        show_gates(operation, &gates);
        refuse_closed(operation, &gates, self.request.accept)?;
        if !self.listed(seen) {
            return self.print_result(operation, "nothing to do");
        }
        if self.request.change.dry_run {
            report::text(&format!("{name} is away, and every chunk has its copies elsewhere: it would be removed from the master's list"));
            return Ok(());
        }
        operation.confirm(self.request.change.yes, &format!("{name} is away ({reason}): remove it from the master's list"))?;
        operation.begin()?;
        let outcome = self.until_gone(operation);
        operation.end_as(operation.run_result(outcome.is_ok()), &self.total);
        outcome?;
        self.print_result(operation, "done")
    }
}

/// What to do about a node that cannot be reached, when it or a directory of it is to leave.
fn gone_for_good(node: &Node) -> String {
    match (node.is(Role::Chunkserver), node.is(Role::Master)) {
        (true, false) => format!("bring it back; if it is dead for good: `mfsctl node remove {}`", node.name),
        (true, true) => "bring it back: a master cannot be removed".to_owned(),
        (false, _) => "bring it back; if it is dead for good, just delete it from the inventory".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::removal;
    use super::*;
    use crate::health::MasterAnswer;
    use crate::health::testing::healthy;
    use crate::step::ClusterState;

    /// As while a chunkserver is away for days, or where the goal is higher than their number.
    #[test]
    fn a_client_leaves_while_chunks_lack_copies() {
        let mut seen = ClusterSnapshot { report: healthy(), state: ClusterState::new() };
        seen.report.master_report_mut().chunks.all.undergoal = 5;
        assert_eq!(removal("node3").harmed(&seen).as_deref(), Some("missing 0, endangered 0, under goal 5"));
        assert_eq!(removal("node6").harmed(&seen), None);
        seen.report.master = MasterAnswer::silent("no route");
        assert!(removal("node6").is_gone(&seen), "it needs no master for that");
    }

    #[test]
    fn a_dead_chunkserver_is_forgotten_by_the_master_too() {
        let cluster = crate::step::testing::cluster();
        let hint = |name: &str| gone_for_good(cluster.node(name).unwrap());
        assert!(hint("node3").contains("mfsctl node remove node3"));
        assert!(hint("node7").contains("delete it from the inventory"));
    }
}
