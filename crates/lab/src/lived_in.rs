//! Machines as people have them, beside the bare ones: greetings and a umask at login, other shells, a German locale, full host
//! names, comments in an old encoding, disks with leftovers, a disk behind device mapper, cloud-init, and another
//! cluster's keepalived with the same router id.

use std::fs;
use std::path::Path;
use std::time::Duration;

use super::Lab;
use super::error::{LabError, Result};
use super::spec::{LabSpec, NodeSpec};
use super::tool::inside;

/// What their image holds beside that of bare machines.
pub const PACKAGES: &str = "fish,tcsh,locales,nftables,keepalived,cloud-init";
const LOCALE: &str = "de_DE.UTF-8";
/// What programs say in it; other images have no translations.
pub const MESSAGES: &str = "/usr/share/locale/de/*";
const SCRIPT: &str = include_str!("guest/lived-in");
const MAPPER: &str = "/dev/mapper/";

/// Makes sure that bare machines are asked for no more than they can be.
pub(super) fn check(spec: &LabSpec, lived_in: bool) -> Result<()> {
    let mapped = |n: &NodeSpec| {
        n.disks.iter().any(|d| d.device.starts_with(MAPPER)).then(|| format!("{}: a disk in {MAPPER} needs --lived-in", n.name))
    };
    let faults: Vec<String> = spec.nodes.iter().filter_map(mapped).collect();
    if lived_in || faults.is_empty() { Ok(()) } else { Err(LabError::Spec { name: spec.name.clone(), faults }) }
}

pub(super) fn prepare(root: &Path) -> Result<()> {
    inside(root, &["localedef", "-i", "de_DE", "-f", "UTF-8", LOCALE])?;
    // Started where it is wanted, see the guest's script.
    for (path, text) in [("etc/default/locale", format!("LANG={LOCALE}\n")), ("etc/cloud/cloud-init.disabled", String::new())] {
        let path = root.join(path);
        fs::write(&path, text).map_err(LabError::io(&path))?;
    }
    Ok(())
}

pub(super) fn settle(lab: &Lab) -> Result<()> {
    let work = |node: &NodeSpec| -> Result<()> {
        let mark = lab.dir.join("nodes").join(&node.name).join("lived-in");
        if mark.exists() {
            return Ok(());
        }
        let habits = habits(&lab.record.spec, node);
        let argv: Vec<&str> = ["sh", "-s", "--"].into_iter().chain(habits.iter().map(String::as_str)).collect();
        lab.on_node(&node.name, &argv, SCRIPT, Duration::from_secs(300))?;
        fs::write(&mark, "").map_err(LabError::io(&mark))
    };
    let work = &work;
    std::thread::scope(|scope| {
        let threads: Vec<_> = lab.record.spec.nodes.iter().map(|node| scope.spawn(move || work(node))).collect();
        threads.into_iter().try_for_each(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// What is the matter with one machine. Each peculiarity is somewhere, and no machine has all: masters keep their short names,
/// which DRBD needs; the second master's root has fish, the first other machine's has tcsh.
fn habits(spec: &LabSpec, node: &NodeSpec) -> Vec<String> {
    let of_kind: Vec<&str> = spec.nodes.iter().filter(|n| n.is_master() == node.is_master()).map(|n| n.name.as_str()).collect();
    let place = of_kind.iter().position(|n| *n == node.name).unwrap_or_default();
    let (last, diskless) = (place + 1 == of_kind.len(), node.disks.is_empty());
    let mapped = node.disks.iter().zip('b'..).find_map(|(d, c)| Some(format!("mapper=ubd{c}:{}", d.device.strip_prefix(MAPPER)?)));
    let master = node.is_master();
    let habits = [
        ("leftovers", !diskless && mapped.is_none()),
        ("shell=fish", master && place == 1),
        ("full-name", !master),
        ("shell=tcsh", !master && place == 0),
        ("cloud-init", !master && place == 1),
        ("neighbour", !master && diskless && last),
    ];
    habits.into_iter().filter(|(_, has)| *has).map(|(habit, _)| habit.to_owned()).chain(mapped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_peculiarity_is_somewhere_and_masters_keep_their_names() {
        let mut spec = LabSpec::reference("lab");
        spec.nodes[3].disks[0].device = "/dev/mapper/mpatha".into();
        spec.check().unwrap();
        let of = |name: &str| habits(&spec, spec.node(name).unwrap()).join(" ");
        assert_eq!(of("node1"), "leftovers");
        assert_eq!(of("node2"), "leftovers shell=fish");
        assert_eq!(of("node3"), "leftovers full-name shell=tcsh");
        assert_eq!(of("node4"), "full-name cloud-init mapper=ubdb:mpatha");
        assert_eq!(of("node7"), "full-name");
        assert_eq!(of("node8"), "full-name neighbour");
    }
}
