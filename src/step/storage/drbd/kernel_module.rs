//! Loads DRBD's kernel module, and refuses unsuitable versions. The entry point is [`plan_module`].

use super::config_files::parse_node_ids;
use super::uses_drbd9;
use crate::fact::drbd_versions::{self, INCOMPATIBILITY_REMEDY};
use crate::inventory::layout::{SIGNATURE, high_availability as ha_layout};
use crate::inventory::model::Node;
use crate::step::config::file::{self, ManagedFile};
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView, facts_of};

pub(super) const LOAD_MODULE_SCRIPT: &str =
    include_str!("../../../../playbooks/files/drbd-load.sh");

/// Plans the step `drbd-module`, which loads DRBD's kernel module now and at boot. Refuses a module
/// that cannot read the volume or replicate with the peer.
pub(super) fn plan_module(view: &StepView) -> StepOutcome {
    // XFS and DRBD 9's transport are loaded at boot too. Where modules cannot be loaded later, a
    // standby could otherwise not mount the volume, and DRBD 9 could not reach its peer.
    let modules = if uses_drbd9(view) { "drbd\ndrbd_transport_tcp\nxfs\n" } else { "drbd\nxfs\n" };
    let file = ManagedFile::new(ha_layout::DRBD_MODULES_LOAD, modules);
    if let Some(refusal) = module_downgrade_refusal(view)
        .or_else(|| leftover_el8_packages_refusal(view))
        .or_else(|| incompatible_modules_refusal(view))
    {
        return StepOutcome::Refused(refusal);
    }

    let version = view.facts.drbd.status.version.as_deref();
    let mut load = Vec::new();
    if version.is_none() {
        load.push(
            HostAction::run("load the kernel module drbd", ["sh", "-s"])
                .with_stdin(LOAD_MODULE_SCRIPT),
        );
        load.push(HostAction::run(
            "check that a package provides the module for this kernel",
            ["test", "-r", "/proc/drbd"],
        ));
    }

    let actions = file::ensure_file(view, file).map(|write| write.into_iter().chain(load));
    StepOutcome::from_result(
        actions,
        format!("module {} is loaded, now and at boot", version.unwrap_or_default()),
    )
}

/// Returns a refusal if the resource file was written for DRBD 9 but the running kernel has only
/// 8.4.
///
/// Debian's kernels include DRBD 8.4, which is loaded if DRBD 9 was not built for a new kernel. It
/// finds no metadata on the volume, and the operator must not be led to create new ones.
fn module_downgrade_refusal(view: &StepView) -> Option<StepRefusal> {
    let text = view
        .facts
        .files
        .content(&ha_layout::drbd_resource_file(view.cluster))
        .filter(|text| text.contains(SIGNATURE))?;
    (view.facts.drbd.is_drbd9() == Some(false)
        && !parse_node_ids(text, &view.cluster.drbd.resource).is_empty())
    .then(|| StepRefusal {
        found: format!(
            "{} had DRBD 9, and its running kernel has only 8.4, which cannot read the volume",
            view.node.name
        ),
        fix:
            "run `apt-get install linux-headers-$(uname -r) && dkms autoinstall` there and reboot \
             it; or boot the earlier kernel"
                .to_owned(),
    })
}

/// Returns a refusal if DRBD's packages for Enterprise Linux 8 remain after an upgrade of the
/// system and no module is loaded. They have no module for the new kernel, and ELRepo's newer
/// packages have other names but share files with them.
pub fn leftover_el8_packages_refusal(view: &StepView) -> Option<StepRefusal> {
    let name = &view.node.name;
    let facts = view.facts;
    let is_for_el8 = |package: &&str| {
        facts.packages.version(package).is_some_and(|version| version.contains(".el8"))
    };
    let old: Vec<&str> = ["drbd90-utils", "kmod-drbd90"].into_iter().filter(is_for_el8).collect();
    let is_left_over =
        !old.is_empty() && facts.system.os.major() > 8 && facts.drbd.status.version.is_none();
    is_left_over.then(|| StepRefusal {
        found: format!(
            "{} on {name} are for Enterprise Linux 8: DRBD does not run with them",
            old.join(" and ")
        ),
        fix: format!(
            "run `dnf remove {}` there, then `mfsctl provision --limit {name}`, which installs the \
             current packages; the volume stays as it is",
            old.join(" ")
        ),
    })
}

/// Returns a refusal if the DRBD modules of the two masters cannot replicate with each other. Their
/// attempt to connect would look like a split brain.
pub fn incompatible_modules_refusal(view: &StepView) -> Option<StepRefusal> {
    let module = |master: &Node| {
        facts_of(view.state, &master.name).and_then(|facts| facts.drbd.module_version())
    };
    let found = drbd_versions::describe_incompatibility(
        view.cluster.masters().map(|master| (master.name.as_str(), [module(master), None])),
    )?;
    Some(StepRefusal { found, fix: INCOMPATIBILITY_REMEDY.to_owned() })
}
