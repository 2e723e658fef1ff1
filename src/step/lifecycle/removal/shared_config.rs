//! Removes mfsctl's entries from configuration that it shares with others: `/etc/fstab` and
//! `/etc/hosts`. Each `plan_` function plans one step, starting with [`plan_remove_fstab_mounts`].

use crate::inventory::layout::storage::{FSTAB, HOSTS, HOSTS_TEMPLATES};
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::step::config::fstab::{self, FstabBlock};
use crate::step::config::managed_block::{self, replace_block};
use crate::step::os::host_names;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// The files that belong to the system and in which mfsctl manages only some lines.
pub const SHARED_FILES: [&str; 7] = [
    HOSTS,
    HOSTS_TEMPLATES[0],
    HOSTS_TEMPLATES[1],
    HOSTS_TEMPLATES[2],
    FSTAB,
    NFTABLES_CONF,
    NFTABLES_CONF_EL,
];

/// Plans `removal-mounts`: removes the MooseFS mounts from `/etc/fstab`. An earlier step unmounts
/// them.
pub fn plan_remove_fstab_mounts(view: &StepView) -> StepOutcome {
    if view.facts.files.content(FSTAB).is_none() {
        return StepOutcome::Unchanged("there is no /etc/fstab".to_owned());
    }
    StepOutcome::from_result(
        fstab_removal_actions(view, FstabBlock::ClientMounts),
        "/etc/fstab has no mfsctl entries",
    )
}

/// Returns the actions that remove `block` from `/etc/fstab` and reload systemd. They include a
/// reload that an interrupted run left out.
pub fn fstab_removal_actions(
    view: &StepView,
    block: FstabBlock,
) -> Result<Vec<HostAction>, StepRefusal> {
    let change = fstab::ensure_block(view, block, &[])?;
    let reload = fstab::reload_systemd_if_changed(view, change.is_some());
    Ok(change.into_iter().chain(reload).collect())
}

/// Plans `removal-names`: removes the cluster's names from `/etc/hosts` and its templates.
pub fn plan_remove_host_names(view: &StepView) -> StepOutcome {
    let edit = |path: &&str| -> Option<Result<HostAction, StepRefusal>> {
        let text = view
            .facts
            .files
            .content(path)
            .filter(|text| text.contains(&managed_block::begin_line("")))?;
        let edited = replace_block(path, text, "", &[])
            .map(|rest| host_names::restore_own_loopback(view, &rest));
        edited
            .and_then(|edited| managed_block::ensure_edited_file(view, path, text, edited, None))
            .transpose()
    };
    let edits: Result<Vec<HostAction>, StepRefusal> =
        [HOSTS].iter().chain(&HOSTS_TEMPLATES).filter_map(edit).collect();
    StepOutcome::from_result(edits, "/etc/hosts has no mfsctl entries")
}
