//! Gives machines the quirks of long-used servers (`--lived-in`), as an alternative to freshly
//! installed ones. The entry point is [`apply_quirks`].
//!
//! The quirks are login greetings and a umask, other shells, a German locale, fully qualified host
//! names, comments in a legacy encoding, disks with leftover data, a disk behind device mapper,
//! cloud-init, and another cluster's keepalived with the same router id.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::Lab;
use super::error::{LabError, Result};
use super::host_command::run_in_chroot;
use super::spec::{LabNodeSpec, LabSpec};

/// The packages that the lived-in image has in addition to the base packages.
pub const EXTRA_PACKAGES: &str = "fish,tcsh,locales,nftables,keepalived,cloud-init";
const LOCALE: &str = "de_DE.UTF-8";
/// The German translations, which only the lived-in image includes.
pub const TRANSLATION_FILES: &str = "/usr/share/locale/de/*";
const QUIRKS_SCRIPT: &str = include_str!("guest/lived-in");
const DEVICE_MAPPER_PREFIX: &str = "/dev/mapper/";

/// Rejects disks under `/dev/mapper/` unless the lab is lived-in, because only such machines can
/// provide them.
pub(super) fn check_mapper_disks(spec: &LabSpec, lived_in: bool) -> Result<()> {
    let mapped = |n: &LabNodeSpec| {
        n.disks
            .iter()
            .any(|d| d.device.starts_with(DEVICE_MAPPER_PREFIX))
            .then(|| format!("{}: a disk in {DEVICE_MAPPER_PREFIX} needs --lived-in", n.name))
    };
    let problems: Vec<String> = spec.nodes.iter().filter_map(mapped).collect();
    if lived_in || problems.is_empty() {
        Ok(())
    } else {
        Err(LabError::InvalidSpec { name: spec.name.clone(), problems })
    }
}

/// Sets the German locale and disables cloud-init in the image tree at `root`.
pub(super) fn prepare_image(root: &Path) -> Result<()> {
    run_in_chroot(root, &["localedef", "-i", "de_DE", "-f", "UTF-8", LOCALE])?;
    // The guest script enables cloud-init on the machines that should have it.
    for (path, text) in [
        ("etc/default/locale", format!("LANG={LOCALE}\n")),
        ("etc/cloud/cloud-init.disabled", String::new()),
    ] {
        let path = root.join(path);
        fs::write(&path, text).map_err(LabError::io(&path))?;
    }
    Ok(())
}

/// Applies each node's quirks over SSH, in parallel. A marker file makes later calls skip the nodes
/// that are done.
pub(super) fn apply_quirks(lab: &Lab) -> Result<()> {
    let apply_to_node = |node: &LabNodeSpec| -> Result<()> {
        let marker = lab.dir.join("nodes").join(&node.name).join("lived-in");
        if marker.exists() {
            return Ok(());
        }
        let quirks = node_quirks(&lab.record.spec, node);
        let argv: Vec<&str> =
            ["sh", "-s", "--"].into_iter().chain(quirks.iter().map(String::as_str)).collect();
        lab.run_as_root(&node.name, &argv, QUIRKS_SCRIPT, Duration::from_secs(300))?;
        fs::write(&marker, "").map_err(LabError::io(&marker))
    };

    let apply_to_node = &apply_to_node;
    std::thread::scope(|scope| {
        let threads: Vec<_> = lab
            .record
            .spec
            .nodes
            .iter()
            .map(|node| scope.spawn(move || apply_to_node(node)))
            .collect();
        threads
            .into_iter()
            .try_for_each(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Returns the quirks of one node, as arguments for the guest script.
///
/// Every quirk appears on some machine, and no machine has all of them. Masters keep their short
/// host names, which DRBD needs. Root's shell is fish on the second master and tcsh on the first
/// node that is not a master.
fn node_quirks(spec: &LabSpec, node: &LabNodeSpec) -> Vec<String> {
    let same_role: Vec<&str> = spec
        .nodes
        .iter()
        .filter(|n| n.is_master() == node.is_master())
        .map(|n| n.name.as_str())
        .collect();
    let index = same_role.iter().position(|n| *n == node.name).unwrap_or_default();
    let last = index + 1 == same_role.len();
    let diskless = node.disks.is_empty();
    let mapped = node.disks.iter().zip('b'..).find_map(|(d, c)| {
        Some(format!("mapper=ubd{c}:{}", d.device.strip_prefix(DEVICE_MAPPER_PREFIX)?))
    });
    let master = node.is_master();
    let quirks = [
        ("leftovers", !diskless && mapped.is_none()),
        ("shell=fish", master && index == 1),
        ("full-name", !master),
        ("shell=tcsh", !master && index == 0),
        ("cloud-init", !master && index == 1),
        ("neighbour", !master && diskless && last),
    ];

    quirks
        .into_iter()
        .filter(|(_, has)| *has)
        .map(|(habit, _)| habit.to_owned())
        .chain(mapped)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quirks_are_spread_over_nodes_and_masters_keep_short_names() {
        let mut spec = LabSpec::reference("lab");
        spec.nodes[3].disks[0].device = "/dev/mapper/mpatha".into();
        spec.validate().unwrap();
        let of = |name: &str| node_quirks(&spec, spec.node(name).unwrap()).join(" ");
        assert_eq!(of("node1"), "leftovers");
        assert_eq!(of("node2"), "leftovers shell=fish");
        assert_eq!(of("node3"), "leftovers full-name shell=tcsh");
        assert_eq!(of("node4"), "full-name cloud-init mapper=ubdb:mpatha");
        assert_eq!(of("node7"), "full-name");
        assert_eq!(of("node8"), "full-name neighbour");
    }
}
