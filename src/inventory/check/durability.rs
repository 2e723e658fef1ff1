//! Checks that the rest of the inventory allows `ha.durability: memory`. The entry point is
//! [`check_durability`].

use crate::inventory::diagnostic::DiagnosticCollector;
use crate::inventory::document::InventoryDocument;
use crate::inventory::model::{Durability, GroupCommitMode};

/// Reports each setting with which memory commit cannot work.
pub fn check_durability(
    doc: &InventoryDocument,
    witnesses: &[String],
    diagnostics: &mut DiagnosticCollector,
) {
    if doc.ha.values.durability != Durability::Memory {
        return;
    }
    let mut refuse = |problem: &str, fix: &str| {
        diagnostics.error(
            doc.ha.durability_at,
            format!("ha.durability memory {problem}"),
            format!("{fix}, or use `durability: disks`"),
        );
    };

    let protocol = doc.drbd.as_ref().map(|drbd| drbd.value.protocol);
    if let Some(protocol @ ('A' | 'B')) = protocol {
        refuse(
            &format!(
                "needs DRBD protocol C: with {protocol}, a flushed change may not be on the \
                 standby's disk"
            ),
            "remove drbd.protocol",
        );
    }

    if doc.ha.values.group_commit == GroupCommitMode::No {
        refuse("needs group commit, which is turned off", "remove ha.group_commit");
    }

    let save_mode =
        doc.moosefs.as_ref().and_then(|moosefs| moosefs.master.get("CHANGELOG_SAVE_MODE"));
    if let Some(mode) = save_mode.filter(|mode| mode.value != "2") {
        refuse(
            &format!("needs CHANGELOG_SAVE_MODE = 2, not {}", mode.value),
            "remove CHANGELOG_SAVE_MODE from moosefs.master",
        );
    }

    // With witnesses, `check_witnesses` reports the missing secret.
    if witnesses.is_empty() && !doc.ha.has_secret_key {
        refuse(
            "needs ha.witness_secret, with which the masters authenticate each other",
            "set it to any random text of 8 to 128 characters",
        );
    }
}
