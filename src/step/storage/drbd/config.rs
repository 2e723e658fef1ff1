//! Writes DRBD's configuration unless it conflicts with the node's state. The entry point is
//! [`plan_config`].

use super::config_files::render_config_files;
use super::volume;
use crate::fact::unmanaged::ha_config;
use crate::inventory::layout::high_availability as ha_layout;
use crate::step::config::file::{self, ManagedFile};
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// Configuration that excludes DRBD's devices from multipathd. Before 0.8.5 (Ubuntu 20.04,
/// Enterprise Linux 7) it opens them too, and keeps them open.
const MULTIPATH_BLACKLIST: &str = "# Written by mfsctl. A device that multipathd holds open cannot \
                                   become secondary.\n\
                                   blacklist {\n    devnode \"^drbd[0-9]\"\n\
                                   }\n";
/// Reloads multipathd if it is running. Otherwise it reads the file when it starts.
const RELOAD_MULTIPATH_SCRIPT: &str = "! systemctl -q is-active multipathd.service || systemctl \
                                       reload multipathd.service";

/// Plans the step `drbd-config`, which writes DRBD's configuration files. Refuses a wrong host
/// name, a port in use, a changed backing volume and conflicts with other DRBD resources.
pub(super) fn plan_config(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let name = &view.node.name;
    let hostname = &view.facts.system.hostname;
    let port = view.cluster.drbd.port;
    if hostname != name {
        return Err(StepRefusal {
            found: format!(
                "`uname -n` says {hostname}, the inventory says {name}: DRBD needs the same name \
                 in both"
            ),
            fix: "`mfsctl provision --only names` says which of the two to change".to_owned(),
        });
    }

    // DRBD's own socket belongs to the kernel, so it has no process.
    let mut listeners = view.facts.network.listeners.iter().filter(|l| l.port == port);
    if let Some((process, pid)) = listeners.find_map(|l| Some((l.process.as_ref()?, l.pid?))) {
        return Err(StepRefusal {
            found: format!("port {port} of {name} is used by {process} (pid {pid})"),
            fix: "stop that process, or set another drbd.port in the inventory".to_owned(),
        });
    }

    foreign_resource_refusal(view)
        .or_else(|| common_settings_refusal(view))
        .or_else(|| resource_conflict_refusal(view))
        .or_else(|| changed_volume_refusal(view))
        .map_or(Ok(()), Err)?;

    let mut actions = file::ensure_files(view, render_config_files(view)?)?;
    if !actions.is_empty() {
        let packaged = [ha_layout::DRBD_CONF, ha_layout::DRBD_COMMON]
            .into_iter()
            .filter_map(|path| file::move_packaged_file_aside(view, path));
        actions.splice(0..0, packaged);
        let resource = &view.cluster.drbd.resource;
        let check = HostAction::run(
            format!("check that resource {resource} is defined for this host"),
            ["drbdadm", "sh-dev", resource],
        );
        actions.push(check);
    }

    actions.extend(multipath_blacklist_actions(view)?);
    Ok(StepOutcome::from_actions(actions, "up to date, the same on both masters"))
}

/// Returns the actions that make multipathd, if it is installed, ignore DRBD's devices. A device
/// that it holds open cannot be demoted, and a master that cannot demote fences itself.
fn multipath_blacklist_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    if !["multipath-tools", "device-mapper-multipath"]
        .iter()
        .any(|name| view.facts.packages.is_installed(name))
    {
        return Ok(Vec::new());
    }

    let file = ManagedFile::new(ha_layout::MULTIPATH_CONF, MULTIPATH_BLACKLIST)
        .with_marker(ha_layout::MULTIPATH_RELOAD_MARKER);
    let mut actions: Vec<HostAction> = file::ensure_file(view, file)?.into_iter().collect();

    let is_changed =
        actions.iter().any(|action| action.sets_marker(ha_layout::MULTIPATH_RELOAD_MARKER));
    if is_changed || view.pending_markers.contains(ha_layout::MULTIPATH_RELOAD_MARKER) {
        let reload = HostAction::run(
            "make multipathd close DRBD's devices",
            ["sh", "-c", RELOAD_MULTIPATH_SCRIPT],
        );
        actions.push(reload.clears_marker(ha_layout::MULTIPATH_RELOAD_MARKER));
    }
    Ok(actions)
}

/// Returns a refusal if a file that mfsctl must replace defines another DRBD resource.
fn foreign_resource_refusal(view: &StepView) -> Option<StepRefusal> {
    [ha_layout::DRBD_CONF, ha_layout::DRBD_COMMON].into_iter().find_map(|path| {
        let defined = ha_config::parse_drbd_resources(view.facts.files.content(path)?);
        let other =
            defined.into_iter().map(|r| r.name).find(|name| *name != view.cluster.drbd.resource)?;
        Some(StepRefusal {
            found: format!(
                "{path} defines the DRBD resource {other}, and mfsctl must replace that file"
            ),
            fix: format!(
                "move that resource to a file of its own, /etc/drbd.d/{other}.res, on every host \
                 that has it"
            ),
        })
    })
}

/// Returns a refusal if other DRBD resources rely on common settings in the file that mfsctl must
/// replace. They would lose these settings when they are next brought up.
fn common_settings_refusal(view: &StepView) -> Option<StepRefusal> {
    let others = &view.facts.drbd.other_resource_files;
    let name = &view.node.name;
    let path = ha_layout::DRBD_COMMON;
    if view.options.adopting || others.is_empty() {
        return None;
    }

    let lost = ha_config::unsupported_drbd_settings(
        view.facts.files.content(path).filter(|text| !text.contains("Written by mfsctl"))?,
    );
    (!lost.is_empty()).then(|| StepRefusal {
        found: format!(
            "{path} on {name} has settings for all DRBD resources, and mfsctl must replace it: {}",
            lost.join("; ")
        ),
        fix: format!(
            "move the settings that other resources need into {}, on every host with those \
             resources, and delete the settings from {path}",
            others.join(", ")
        ),
    })
}

/// Returns a refusal if another DRBD resource has this cluster's device, or its address and port,
/// or if the inventory renames the cluster's resource. It is skipped during an adoption.
///
/// With both resources defined, drbdadm refuses every command, and the other resource would not
/// come up at the next boot.
fn resource_conflict_refusal(view: &StepView) -> Option<StepRefusal> {
    let drbd = &view.cluster.drbd;
    let node = view.node;
    if view.options.adopting {
        return None;
    }
    if let Some(old_name) = old_resource_name(view) {
        return Some(StepRefusal {
            found: format!(
                "the DRBD resource of this cluster is {old_name} on {}, the inventory says {}",
                node.name, drbd.resource
            ),
            fix: format!(
                "set drbd.resource to {old_name} in the inventory: a resource in use keeps its name"
            ),
        });
    }

    let address = format!("{}:{}", node.address, drbd.port);
    let (other, conflict) = ha_config::find_conflicting_resource(
        &view.facts.drbd.other_resource_config,
        &node.name,
        drbd.minor(),
        &address,
    )?;
    let keys = if other == drbd.resource {
        "drbd.resource, drbd.device and drbd.port"
    } else {
        "drbd.device and drbd.port"
    };
    Some(StepRefusal {
        found: format!("the DRBD resource {other} on {} uses {conflict} already", node.name),
        fix: format!(
            "if it belongs to a MooseFS cluster built by hand, use `mfsctl adopt`; otherwise \
             change {keys} in the inventory (/dev/drbd1 and 7789, for example)"
        ),
    })
}

/// Returns the resource name in the HA agent's settings if the inventory has a different one and
/// the old resource is still defined.
fn old_resource_name<'a>(view: &StepView<'a>) -> Option<&'a str> {
    let old_name =
        file::assigned_value(view.facts.files.content(ha_layout::HA_CONF)?, "RESOURCE=")?;
    let is_still_defined = || {
        ha_config::parse_drbd_resources(&view.facts.drbd.other_resource_config)
            .iter()
            .any(|resource| resource.name == old_name)
    };
    (old_name != view.cluster.drbd.resource && is_still_defined()).then_some(old_name)
}

/// Returns a refusal if the inventory names a logical volume other than the one that DRBD has
/// attached and that holds the data.
///
/// `drbdadm create-md` refuses the new volume meanwhile, and with its name in the resource file
/// both masters would come back from a power cut without data.
fn changed_volume_refusal(view: &StepView) -> Option<StepRefusal> {
    let node = view.node;
    let storage = view.node.storage.as_ref()?;
    let defined = ha_config::parse_drbd_resources(
        view.facts.files.content(&ha_layout::drbd_resource_file(view.cluster))?,
    );
    let own_section =
        defined.iter().flat_map(|resource| &resource.hosts).find(|host| host.name == node.name)?;
    let (vg, lv) = ha_config::parse_lv_path(own_section.disk.as_deref()?)
        .filter(|(vg, lv)| *vg != storage.vg || *lv != storage.lv)?;
    let old_volume_exists = view
        .facts
        .blocks
        .lvs
        .iter()
        .any(|volume_fact| volume_fact.vg == vg && volume_fact.name == lv);

    (old_volume_exists && volume::is_disk_attached(view.cluster, view.facts)).then(|| StepRefusal {
        found: format!(
            "the metadata on {} is on /dev/{vg}/{lv}, the inventory says {}",
            node.name,
            storage.lv_path()
        ),
        fix: "restore the previous vg and lv in the inventory; to use another disk: `mfsctl docs \
              replace master disk`"
            .to_owned(),
    })
}
