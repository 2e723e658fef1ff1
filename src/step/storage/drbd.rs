//! Steps that set up DRBD for the metadata volume: kernel module, configuration, DRBD metadata, connection and initial sync. The entry
//! point is [`STEPS`].

mod convert;
mod sync;
#[cfg(test)]
mod tests;
mod volume;

use std::collections::{BTreeMap, BTreeSet};

pub use convert::is_conversion_due;
use serde_json::{Value, json};
pub use sync::{wait_until_in_sync, wait_until_standby_synced};
pub use volume::{MISSING_DISK_REMEDY, is_newest_disk_missing, may_have_data};

use crate::fact::HostFacts;
use crate::fact::drbd_versions::{self, INCOMPATIBILITY_REMEDY};
use crate::fact::ha_agent::configured_address;
use crate::fact::system::PackageFamily;
use crate::fact::unmanaged::ha_config::{self, DrbdResourceConfig};
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::{Cluster, Node};
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView, facts_of};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition { name: "drbd-module", description: "DRBD's kernel module is loaded, now and at boot", plan: plan_module },
    StepDefinition {
        name: "drbd-config",
        description: "DRBD's configuration, the same on both masters",
        plan: |view| plan_config(view).into(),
    },
    StepDefinition { name: "drbd-metadata", description: "DRBD's metadata on an empty volume", plan: volume::plan_create_metadata },
    StepDefinition { name: "drbd-up", description: "The resource is up and connected to its peer", plan: volume::plan_up },
    StepDefinition { name: "drbd-connected", description: "Both sides are up and connected", plan: volume::plan_wait_connected },
    StepDefinition {
        name: "drbd-first-sync",
        description: "One side has the data, may write, and sends them to the other",
        plan: sync::plan_initial_sync,
    },
    StepDefinition { name: "drbd-primary", description: "The active node is primary until the takeover decides", plan: sync::plan_primary },
    StepDefinition {
        name: "drbd-release",
        description: "The standby's copy and module of DRBD 8.4 make way for DRBD 9",
        plan: convert::plan_discard_drbd8_copy,
    },
    StepDefinition { name: "drbd-compared", description: "The new copy is the same as the other one", plan: convert::plan_verify_new_copy },
];

const LOAD_MODULE_SCRIPT: &str = include_str!("../../../playbooks/files/drbd-load.sh");
const MAIN_CONFIG: &str = include_str!("../../../playbooks/files/drbd.conf");
const COMMON_TEMPLATE: &str = include_str!("../../../playbooks/files/drbd-global_common.conf");
const RESOURCE_TEMPLATE: &str = include_str!("../../../playbooks/files/drbd-mfs.res");
/// Configuration that excludes DRBD's devices from multipathd. Before 0.8.5 (Ubuntu 20.04, Enterprise Linux 7) it opens them too, and keeps
/// them open.
const MULTIPATH_BLACKLIST: &str =
    "# Written by mfsctl. What multipathd holds open cannot become secondary.\nblacklist {\n    devnode \"^drbd[0-9]\"\n}\n";
/// Reloads multipathd if it is running. Otherwise it reads the file when it starts.
const RELOAD_MULTIPATH_SCRIPT: &str = "! systemctl -q is-active multipathd.service || systemctl reload multipathd.service";

/// Defines the shell function `state MINOR RESOURCE`, which prints `cs:… ro:…/… ds:…/…` for both DRBD 8.4 and 9. DRBD 9 reports these
/// values separately, and the peer's role only in its status while it is connected.
const STATE_FUNCTION: &str = r#"
state() {
  line=$(sed -n "s/^ *$1: \(cs:.*\)/\1/p" /proc/drbd 2>/dev/null)
  if [ -z "$line" ] && ! grep -q '^version: 8' /proc/drbd 2>/dev/null; then
    peer=$(drbdsetup status "$2" | sed -n '1d; s/.* role:\([A-Za-z]*\).*/\1/p')
    line="cs:$(drbdadm cstate "$2") ro:$(drbdadm role "$2")/${peer:-Unknown} ds:$(drbdadm dstate "$2") "
  fi
  printf '%s\n' "$line"
}
"#;

/// Returns an `sh -c` command that runs `body` with the shell function `state` defined, which prints DRBD's state in the format of
/// `/proc/drbd`. In `body`, `$1` is the minor and `$2` is the resource.
pub(in crate::step) fn drbd_state_command(cluster: &Cluster, body: &str) -> Vec<String> {
    let drbd = &cluster.drbd;
    vec!["sh".into(), "-c".into(), format!("{STATE_FUNCTION}{body}"), "mfsctl".into(), drbd.minor().to_string(), drbd.resource.clone()]
}

/// Returns the action that takes the resource down with `program` (`drbdadm` or `drbdsetup`). Its guard stops the run on this host if the
/// node is Primary.
fn take_down_action(cluster: &Cluster, program: &str) -> HostAction {
    let (name, not_primary) = (&cluster.drbd.resource, r#"case $(state "$1" "$2") in *ro:Primary*) exit 1 ;; esac"#);
    HostAction::run(format!("take resource {name} down"), [program, "down", name])
        .require("not primary", drbd_state_command(cluster, not_primary))
}

/// Returns whether this node uses DRBD 9. If no module was found, the distribution's default decides: the kernel's 8.4 on Debian and
/// Ubuntu, kmod-drbd84 on EL7, and DRBD 9 from EL8 on.
fn uses_drbd9(view: &StepView) -> bool {
    view.facts.drbd.is_drbd9().unwrap_or(view.facts.system.os.family() == Some(PackageFamily::Dnf))
}

/// Plans the step `drbd-module`, which loads DRBD's kernel module now and at boot. Refuses a module that cannot read the volume or
/// replicate with the peer.
fn plan_module(view: &StepView) -> StepOutcome {
    // XFS and DRBD 9's transport are loaded at boot too. Where modules cannot be loaded later, a standby could otherwise not mount the
    // volume, and DRBD 9 could not reach its peer.
    let modules = if uses_drbd9(view) { "drbd\ndrbd_transport_tcp\nxfs\n" } else { "drbd\nxfs\n" };
    let file = ManagedFile::new(ha_layout::DRBD_MODULES_LOAD, modules);
    if let Some(refusal) =
        module_downgrade_refusal(view).or_else(|| leftover_el8_packages_refusal(view)).or_else(|| incompatible_modules_refusal(view))
    {
        return StepOutcome::Refused(refusal);
    }
    let version = view.facts.drbd.status.version.as_deref();
    let mut load = Vec::new();
    if version.is_none() {
        load.push(HostAction::run("load the kernel module drbd", ["sh", "-s"]).with_stdin(LOAD_MODULE_SCRIPT));
        load.push(HostAction::run("check that there is a package with it for this kernel", ["test", "-r", "/proc/drbd"]));
    }
    let actions = file::ensure_file(view, file).map(|write| write.into_iter().chain(load));
    StepOutcome::from_result(actions, format!("module {} is loaded, now and at boot", version.unwrap_or_default()))
}

/// Returns a refusal if the resource file was written for DRBD 9 but the running kernel has only 8.4.
///
/// Debian's kernels include DRBD 8.4, which is loaded if DRBD 9 was not built for a new kernel. It finds no metadata on the volume, and the
/// operator must not be led to create new ones.
fn module_downgrade_refusal(view: &StepView) -> Option<StepRefusal> {
    let text = view.facts.files.content(&ha_layout::drbd_resource_file(view.cluster)).filter(|text| text.contains(SIGNATURE))?;
    (view.facts.drbd.is_drbd9() == Some(false) && !parse_node_ids(text, &view.cluster.drbd.resource).is_empty()).then(|| StepRefusal {
        found: format!("{} had DRBD 9, and the kernel that runs there has only 8.4, which cannot read the volume", view.node.name),
        fix: "run `apt-get install linux-headers-$(uname -r) && dkms autoinstall` there and reboot it; or boot the earlier kernel"
            .to_owned(),
    })
}

/// Returns a refusal if DRBD's packages for Enterprise Linux 8 remain after an upgrade of the system and no module is loaded. They have no
/// module for the new kernel, and ELRepo's newer packages have other names but share files with them.
pub fn leftover_el8_packages_refusal(view: &StepView) -> Option<StepRefusal> {
    let (name, facts) = (&view.node.name, view.facts);
    let is_for_el8 = |package: &&str| facts.packages.version(package).is_some_and(|version| version.contains(".el8"));
    let old: Vec<&str> = ["drbd90-utils", "kmod-drbd90"].into_iter().filter(is_for_el8).collect();
    let is_left_over = !old.is_empty() && facts.system.os.major() > 8 && facts.drbd.status.version.is_none();
    is_left_over.then(|| StepRefusal {
        found: format!("{} on {name} are for Enterprise Linux 8: DRBD does not run with them", old.join(" and ")),
        fix: format!(
            "run `dnf remove {}` there, then `mfsctl provision --limit {name}`, which installs the present ones; the volume stays as it is",
            old.join(" ")
        ),
    })
}

/// Returns a refusal if the DRBD modules of the two masters cannot replicate with each other. Their attempt to connect would look like a
/// split brain.
pub fn incompatible_modules_refusal(view: &StepView) -> Option<StepRefusal> {
    let module = |master: &Node| facts_of(view.state, &master.name).and_then(|facts| facts.drbd.module_version());
    let found =
        drbd_versions::describe_incompatibility(view.cluster.masters().map(|master| (master.name.as_str(), [module(master), None])))?;
    Some(StepRefusal { found, fix: INCOMPATIBILITY_REMEDY.to_owned() })
}

/// Plans the step `drbd-config`, which writes DRBD's configuration files. Refuses a wrong host name, a port in use, a changed backing
/// volume and conflicts with other DRBD resources.
fn plan_config(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let (name, hostname, port) = (&view.node.name, &view.facts.system.hostname, view.cluster.drbd.port);
    if hostname != name {
        return Err(StepRefusal {
            found: format!("`uname -n` says {hostname}, the inventory says {name}: DRBD needs the same name in both"),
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
        let packaged =
            [ha_layout::DRBD_CONF, ha_layout::DRBD_COMMON].into_iter().filter_map(|path| file::move_packaged_file_aside(view, path));
        actions.splice(0..0, packaged);
        let resource = &view.cluster.drbd.resource;
        let check = HostAction::run(format!("check that resource {resource} is defined for this host"), ["drbdadm", "sh-dev", resource]);
        actions.push(check);
    }
    actions.extend(multipath_blacklist_actions(view)?);
    Ok(StepOutcome::from_actions(actions, "up to date, the same on both masters"))
}

/// Returns the actions that make multipathd, if it is installed, ignore DRBD's devices. A device that it holds open cannot be demoted, and
/// a master that cannot demote fences itself.
fn multipath_blacklist_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    if !["multipath-tools", "device-mapper-multipath"].iter().any(|name| view.facts.packages.is_installed(name)) {
        return Ok(Vec::new());
    }
    let file = ManagedFile::new(ha_layout::MULTIPATH_CONF, MULTIPATH_BLACKLIST).with_marker(ha_layout::MULTIPATH_RELOAD_MARKER);
    let mut actions: Vec<HostAction> = file::ensure_file(view, file)?.into_iter().collect();
    if !actions.is_empty() || view.pending_markers.contains(ha_layout::MULTIPATH_RELOAD_MARKER) {
        let reload = HostAction::run("make multipathd close DRBD's devices", ["sh", "-c", RELOAD_MULTIPATH_SCRIPT]);
        actions.push(reload.clears_marker(ha_layout::MULTIPATH_RELOAD_MARKER));
    }
    Ok(actions)
}

/// Returns a refusal if a file that mfsctl must replace defines another DRBD resource.
fn foreign_resource_refusal(view: &StepView) -> Option<StepRefusal> {
    [ha_layout::DRBD_CONF, ha_layout::DRBD_COMMON].into_iter().find_map(|path| {
        let defined = ha_config::parse_drbd_resources(view.facts.files.content(path)?);
        let other = defined.into_iter().map(|r| r.name).find(|name| *name != view.cluster.drbd.resource)?;
        Some(StepRefusal {
            found: format!("{path} defines the DRBD resource {other}, and mfsctl must replace that file"),
            fix: format!("move that resource to a file of its own, /etc/drbd.d/{other}.res, on every host that has it"),
        })
    })
}

/// Returns a refusal if other DRBD resources rely on common settings in the file that mfsctl must replace. They would lose these settings
/// when they are next brought up.
fn common_settings_refusal(view: &StepView) -> Option<StepRefusal> {
    let (others, name, path) = (&view.facts.drbd.other_resource_files, &view.node.name, ha_layout::DRBD_COMMON);
    if view.options.adopting || others.is_empty() {
        return None;
    }
    let lost = ha_config::unsupported_drbd_settings(view.facts.files.content(path).filter(|text| !text.contains("Written by mfsctl"))?);
    (!lost.is_empty()).then(|| StepRefusal {
        found: format!("{path} on {name} has settings for all DRBD resources, and mfsctl must replace it: {}", lost.join("; ")),
        fix: format!("move what they need into {}, on every host that has them, and delete it in {path}", others.join(", ")),
    })
}

/// Returns a refusal if another DRBD resource has this cluster's device, or its address and port, or if the inventory renames the cluster's
/// resource. It is skipped during an adoption.
///
/// With both resources defined, drbdadm refuses every command, and the other resource would not come up at the next boot.
fn resource_conflict_refusal(view: &StepView) -> Option<StepRefusal> {
    let (drbd, node) = (&view.cluster.drbd, view.node);
    if view.options.adopting {
        return None;
    }
    if let Some(old_name) = old_resource_name(view) {
        return Some(StepRefusal {
            found: format!("the DRBD resource of this cluster is {old_name} on {}, the inventory says {}", node.name, drbd.resource),
            fix: format!("set drbd.resource to {old_name} in the inventory: a resource in use keeps its name"),
        });
    }
    let address = format!("{}:{}", node.address, drbd.port);
    let (other, conflict) =
        ha_config::find_conflicting_resource(&view.facts.drbd.other_resource_config, &node.name, drbd.minor(), &address)?;
    let keys = if other == drbd.resource { "drbd.resource, drbd.device and drbd.port" } else { "drbd.device and drbd.port" };
    Some(StepRefusal {
        found: format!("the DRBD resource {other} on {} uses {conflict} already", node.name),
        fix: format!(
            "if it is that of a MooseFS cluster built by hand, take that over with `mfsctl adopt`; otherwise set another {keys} in the \
             inventory (/dev/drbd1 and 7789, for example)"
        ),
    })
}

/// Returns the resource name in the HA agent's settings if the inventory has a different one and the old resource is still defined.
fn old_resource_name<'a>(view: &StepView<'a>) -> Option<&'a str> {
    let old_name = file::assigned_value(view.facts.files.content(ha_layout::HA_CONF)?, "RESOURCE=")?;
    let is_still_defined =
        || ha_config::parse_drbd_resources(&view.facts.drbd.other_resource_config).iter().any(|resource| resource.name == old_name);
    (old_name != view.cluster.drbd.resource && is_still_defined()).then_some(old_name)
}

/// Returns a refusal if the inventory names a logical volume other than the one that DRBD has attached and that holds the data.
///
/// `drbdadm create-md` refuses the new volume meanwhile, and with its name in the resource file both masters would come back from a power
/// cut without data.
fn changed_volume_refusal(view: &StepView) -> Option<StepRefusal> {
    let (node, storage) = (view.node, view.node.storage.as_ref()?);
    let defined = ha_config::parse_drbd_resources(view.facts.files.content(&ha_layout::drbd_resource_file(view.cluster))?);
    let own_section = defined.iter().flat_map(|resource| &resource.hosts).find(|host| host.name == node.name)?;
    let (vg, lv) = ha_config::parse_lv_path(own_section.disk.as_deref()?).filter(|(vg, lv)| *vg != storage.vg || *lv != storage.lv)?;
    let old_volume_exists = view.facts.blocks.lvs.iter().any(|volume_fact| volume_fact.vg == vg && volume_fact.name == lv);
    (old_volume_exists && volume::is_disk_attached(view.cluster, view.facts)).then(|| StepRefusal {
        found: format!("the metadata on {} are on /dev/{vg}/{lv}, the inventory says {}", node.name, storage.lv_path()),
        fix: "put the earlier vg and lv back in the inventory; to use another disk: `mfsctl docs replace master disk`".to_owned(),
    })
}

/// Returns the settings that other DRBD resources inherit from the common section, or the defaults if there are no such resources. The
/// shared secret among them must be preserved: resources without their own would lose their peers.
fn inherited_resource_settings(view: &StepView) -> DrbdResourceConfig {
    if view.facts.drbd.other_resource_files.is_empty() {
        return DrbdResourceConfig::default();
    }
    let text = |path: &str| view.facts.files.content(path).unwrap_or_default();
    let with_empty_resource = format!("{}\n{}\nresource others {{\n}}\n", text(ha_layout::DRBD_CONF), text(ha_layout::DRBD_COMMON));
    ha_config::parse_drbd_resources(&with_empty_resource).pop().unwrap_or_default()
}

/// Returns the path of `master`'s backing volume for the resource file, keeping the spelling that DRBD's configuration already has. Returns
/// `None` if the node has no storage in the inventory.
///
/// Given another path to the same volume, `drbdadm adjust` detaches and reattaches it (`disk_equal` in drbdadm_adjust.c). On the active
/// master that would cause a full resync.
fn backing_device_path(view: &StepView, master: &Node) -> Option<String> {
    let storage = master.storage.as_ref()?;
    // The master's own files come first, because these are the ones that it has read.
    let master_facts = [master, view.cluster.peer(master)].into_iter().filter_map(|node| facts_of(view.state, &node.name));
    let texts = master_facts.flat_map(|facts| resource_definition_texts(view.cluster, facts));
    let is_same_volume = |disk: &String| ha_config::parse_lv_path(disk).is_some_and(|(vg, lv)| vg == storage.vg && lv == storage.lv);
    let hosts = texts.flat_map(ha_config::parse_drbd_resources).flat_map(|resource| resource.hosts);
    // A renamed master is listed under its old name.
    let candidates = hosts.filter_map(|host| Some((host.name != master.name, host.disk.filter(is_same_volume)?)));
    let configured_path = candidates.min_by_key(|(is_other_host, _)| *is_other_host).map(|(_, disk)| disk);
    Some(configured_path.unwrap_or_else(|| storage.lv_path()))
}

/// Returns the configuration texts on a master that may define the resource: mfsctl's resource file, the other surveyed definitions, and
/// `drbd.conf`.
fn resource_definition_texts<'a>(cluster: &Cluster, facts: &'a HostFacts) -> [&'a str; 3] {
    let text = |path: &str| facts.files.content(path).unwrap_or_default();
    [text(&ha_layout::drbd_resource_file(cluster)), facts.drbd.other_resource_config.as_str(), text(ha_layout::DRBD_CONF)]
}

/// Renders `drbd.conf`, the common section and the resource file, which is the same on both masters. Existing node ids of DRBD 9 are
/// preserved.
fn render_config_files(view: &StepView) -> Result<Vec<ManagedFile>, StepRefusal> {
    let drbd = &view.cluster.drbd;
    let host = |master: &&Node| Some(json!({ "name": master.name, "address": master.address, "disk": backing_device_path(view, master)? }));
    let mut hosts: Vec<Value> = view.cluster.masters().iter().filter_map(host).collect();
    // The order must be the same on both nodes regardless of their priorities, because new node ids of DRBD 9 follow it.
    hosts.sort_by_key(|h| h["name"].to_string());
    let configured_ids = |master: &&Node| {
        let texts = resource_definition_texts(view.cluster, facts_of(view.state, &master.name)?);
        texts.into_iter().map(|text| parse_node_ids(text, &drbd.resource)).find(|ids| !ids.is_empty())
    };
    let ids = view.cluster.masters().iter().find_map(configured_ids).unwrap_or_default();
    // If all addresses have changed, the HA agent's settings still have the address that the resource file names.
    let id_by_old_address = |host: &Value| ids.get(&configured_address(facts_of(view.state, host["name"].as_str()?)?)?.to_string());
    let existing_id = |host: &Value| id_by_old_address(host).or_else(|| ids.get(host["address"].as_str()?)).copied();
    let mut used_ids: Vec<u8> = hosts.iter().filter_map(existing_id).collect();
    // A volume's DRBD metadata have room for one peer, so a new machine gets the id of the machine that it replaces.
    let mut free_ids: Vec<u8> = ids.values().copied().collect();
    free_ids.sort_unstable();
    free_ids.extend(0..32);
    for host in &mut hosts {
        let id = existing_id(host).or_else(|| free_ids.iter().copied().find(|id| !used_ids.contains(id))).unwrap_or_default();
        used_ids.push(id);
        host["node_id"] = json!(id);
    }
    let inherited = inherited_resource_settings(view);
    let common = json!({
        "startup_timeout": drbd.startup_timeout, "resync_rate": drbd.resync_rate, "protocol": drbd.protocol,
        "others": { "algorithm": inherited.algorithm, "secret": inherited.secret.as_ref().map(Secret::expose) },
    });
    let mut common =
        ManagedFile::new(ha_layout::DRBD_COMMON, template::render_template("drbd-global_common.conf", COMMON_TEMPLATE, common)?)
            .with_marker(ha_layout::DRBD_ADJUST_MARKER);
    if let Some(secret) = &inherited.secret {
        common = common.with_mode(0o600).with_secret(secret);
    }
    let resource = json!({
        "resource": drbd.resource, "device": drbd.device, "minor": drbd.minor(), "nine": uses_drbd9(view), "port": drbd.port,
        "cram_hmac_alg": drbd.cram_hmac_alg, "secret": drbd.secret.expose(), "hosts": hosts,
    });
    Ok(vec![
        ManagedFile::new(ha_layout::DRBD_CONF, MAIN_CONFIG),
        common,
        ManagedFile::new(
            ha_layout::drbd_resource_file(view.cluster),
            template::render_template("drbd-mfs.res", RESOURCE_TEMPLATE, resource)?,
        )
        .with_mode(0o600)
        .with_secret(&drbd.secret)
        .with_marker(ha_layout::DRBD_ADJUST_MARKER),
    ])
}

/// Returns whether two masters with these DRBD resource files could not connect, because the shared secret, its algorithm or the ports
/// differ. Each file has the ports of both masters.
pub fn are_resource_files_incompatible(first: &str, second: &str) -> bool {
    let connection_settings = |text: &str| -> BTreeSet<String> {
        let lines = text.lines().map(str::trim).filter_map(|line| match line.split_whitespace().next()? {
            "shared-secret" | "cram-hmac-alg" => Some(line),
            "address" => line.rsplit_once(':').map(|(_, port)| port),
            _ => None,
        });
        lines.map(str::to_owned).collect()
    };
    connection_settings(first) != connection_settings(second)
}

/// Returns the node id of each host of `resource` in the DRBD configuration `text`, by address.
///
/// The ids are stored in the volumes' metadata, and DRBD 9 does not attach a volume that has a different id (drbd_nl.c, "ambiguous node
/// id"). So a renamed master must keep its id.
fn parse_node_ids(text: &str, resource: &str) -> BTreeMap<String, u8> {
    let hosts =
        ha_config::parse_drbd_resources(text).into_iter().filter(|defined| defined.name == resource).flat_map(|defined| defined.hosts);
    hosts.filter_map(|host| Some((host.address?.0.to_string(), host.node_id?))).collect()
}

/// The remedy for volumes of different sizes. Shrinking a volume would cut off its end, where DRBD keeps its metadata.
const UNEQUAL_SIZES_REMEDY: &str = "extend the smaller one, never shrink the other: `mfsctl grow` does it while both masters are connected; if they \
                          refuse each other, `mfsctl docs volumes differ` has the steps";

/// Returns a refusal if the sizes of both masters' metadata volumes are known and differ.
fn unequal_sizes_refusal(view: &StepView) -> Option<StepRefusal> {
    let sizes: Vec<(&str, u64)> =
        view.cluster.masters().iter().filter_map(|m| Some((m.name.as_str(), facts_of(view.state, &m.name)?.drbd.bytes?))).collect();
    let [(first, a), (second, b)] = sizes[..] else { return None };
    (a != b).then(|| StepRefusal {
        found: format!("the metadata volumes differ in size: {a} bytes on {first}, {b} bytes on {second}"),
        fix: UNEQUAL_SIZES_REMEDY.to_owned(),
    })
}
