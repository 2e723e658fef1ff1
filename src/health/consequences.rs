//! Gives the consequences of an unreachable machine the remedy of their cause. The entry point is
//! [`share_remedy_of_unreachable_nodes`].

use super::Finding;
use super::catalogue::node::{MASTER_UNREACHABLE, NODE_UNREACHABLE};
use super::catalogue::{moosefs, pair};

/// The findings about a node that follow if it is down. Their own remedies need access to it.
const OWN_CONSEQUENCES: [&str; 3] =
    [moosefs::CHUNKSERVER_AWAY.id, moosefs::METALOGGER_AWAY.id, moosefs::MOUNT_NO_SESSION.id];

/// Replaces the remedy of each finding that an unreachable node explains. `status` shows findings
/// with the same remedy together.
pub fn share_remedy_of_unreachable_nodes(findings: &mut [Finding]) {
    let is_cause =
        |f: &&Finding| [Some(MASTER_UNREACHABLE.id), Some(NODE_UNREACHABLE.id)].contains(&f.id);
    let causes = Vec::from_iter(findings.iter().filter(is_cause).cloned());

    for cause in causes {
        let is_master = cause.id == Some(MASTER_UNREACHABLE.id);
        for finding in findings.iter_mut() {
            let Some(id) = finding.id else { continue };
            if (finding.subject == cause.subject && OWN_CONSEQUENCES.contains(&id))
                || (is_master && id == pair::DRBD_WAITING.id)
            {
                finding.fix.clone_from(&cause.fix);
            }
        }
    }
}
