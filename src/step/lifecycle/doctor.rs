//! What `doctor --fix` may do: nothing that moves a service, touches data or needs a decision.

use crate::fact::file::FileFact;
use crate::fact::{HostFacts, capability};
use crate::inventory::layout;
use crate::inventory::layout::moosefs::{CHUNKSERVER_UNIT, HDD_CFG};
use crate::inventory::layout::takeover::MASTER_UNIT;
use crate::inventory::model::{Cluster, Node, Role};
use crate::remote::shell;
use crate::step::config::file;
use crate::step::moosefs::chunk_disk::{named_disk, unmounted_disks};
use crate::step::moosefs::{chunkserver, daemon};
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "doctor-boot", about: "Daemons that run also start at boot, except mfsmaster", plan: boot },
    StepDef { name: "doctor-units", about: "systemd uses the unit files on disk", plan: units },
    StepDef { name: "doctor-secrets", about: "Files with secrets are protected", plan: secrets },
    StepDef { name: "doctor-leftovers", about: "Temporary files of interrupted runs are removed", plan: leftovers },
    StepDef {
        name: "doctor-disks",
        about: "A dead disk does not stop a chunkserver that needs all of its disks",
        plan: |v| disks(v).into(),
    },
];

/// Files with secrets that MooseFS's daemons read.
const DAEMONS_READ: [&str; 3] = [layout::moosefs::MASTER_CFG, layout::moosefs::EXPORTS_CFG, layout::moosefs::CHUNKSERVER_CFG];

/// Units of the node's roles that run and are not enabled: what does not run is another matter, it may be stopped on purpose.
pub fn not_at_boot(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<String> {
    let missing = |unit: &&str| {
        let fact = facts.units.get(unit);
        fact.exists() && fact.is_active() && fact.enabled == "disabled"
    };
    layout::boot_units(cluster, node).into_iter().filter(missing).map(str::to_owned).collect()
}

pub fn stale_units(facts: &HostFacts) -> Vec<String> {
    facts.units.0.iter().filter(|(_, u)| u.exists() && u.needs_reload).map(|(name, _)| name.clone()).collect()
}

pub fn readable_secrets(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<String> {
    let readable = |path: &String| matches!(facts.files.get(path), Some(FileFact::Regular { meta, .. }) if meta.mode & 0o004 != 0);
    layout::secrets(cluster, node).into_iter().filter(readable).collect()
}

fn boot(view: &View) -> Outcome {
    let mut actions = Vec::new();
    if view.node.is(Role::Master) && view.facts.units.get(MASTER_UNIT).is_enabled() {
        actions.push(Action::run("keep moosefs-master from starting at boot", ["systemctl", "disable", MASTER_UNIT]));
    }
    for unit in not_at_boot(view.cluster, view.node, view.facts) {
        actions.push(Action::run(format!("start {unit} at boot"), ["systemctl", "enable", &unit]));
    }
    Outcome::from_actions(actions, "daemons that run also start at boot, except mfsmaster")
}

fn units(view: &View) -> Outcome {
    let stale = stale_units(view.facts);
    if stale.is_empty() {
        return Outcome::Unchanged("systemd has read its unit files".to_owned());
    }
    Outcome::Do(vec![Action::run(format!("make systemd read {} again", stale.join(", ")), ["systemctl", "daemon-reload"])])
}

/// The command that leaves a file to its owner and group. Those of MooseFS's daemons are read when these are `mfs` already, and belong to
/// root alone where a package or a person copied them.
pub fn protect(path: &str) -> String {
    let chgrp = if DAEMONS_READ.contains(&path) { format!(" && chgrp mfs {path}") } else { String::new() };
    format!("chmod o-rwx {}{chgrp}", shell::quote(path))
}

fn secrets(view: &View) -> Outcome {
    let close =
        |path: String| Action::run(format!("protect {path}, so that only its owner and group can read it"), ["sh", "-c", &protect(&path)]);
    let files = readable_secrets(view.cluster, view.node, view.facts);
    Outcome::from_actions(files.into_iter().map(close).collect(), "all files with secrets are protected")
}

/// Only where the start failed: a chunkserver that runs has its disks, and one that was stopped is somebody's decision.
fn disks(view: &View) -> Result<Outcome, Refusal> {
    let dead = unmounted_disks(view.node, view.facts);
    let failed =
        view.node.is(Role::Chunkserver) && matches!(view.facts.units.get(CHUNKSERVER_UNIT).active.as_str(), "failed" | "activating");
    if !failed || dead.is_empty() || dead.len() == view.node.disks.len() || view.facts.can(&capability::INVALID_DISKS) {
        return Ok(Outcome::Unchanged("no disk stops a chunkserver".to_owned()));
    }
    let is_dead = |line: &str| dead.iter().any(|path| named_disk(line) == Some(path));
    let lines = view.facts.files.content(HDD_CFG).unwrap_or_default().lines();
    let text = lines.map(|line| format!("{}{line}\n", if is_dead(line) { "#" } else { "" })).collect();
    let write = file::ensure(view, chunkserver::hdd_file(text))?;
    let title = format!("start the chunkserver without {}", dead.join(", "));
    let restart = Action::run(title, ["systemctl", "restart", CHUNKSERVER_UNIT]).within(daemon::SLOW);
    Ok(Outcome::Do(write.into_iter().chain([restart]).collect()))
}

fn leftovers(view: &View) -> Outcome {
    let remove = |path: &String| Action::run(format!("remove {path}, left by an interrupted run"), ["rm", "-f", "--", path]);
    Outcome::from_actions(view.facts.leftovers.iter().map(remove).collect(), "no interrupted run left a file")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{World, show, titles};

    #[test]
    fn nothing_is_done_where_nothing_is_wrong() {
        let mut world = World::new();
        for step in STEPS {
            assert!(matches!(world.plan("node1", step.plan), Outcome::Unchanged(_)), "{}", step.name);
        }
        // Enabled but stopped, or stopped and not enabled: not this command's to decide.
        world.unit("node3", CHUNKSERVER_UNIT, "inactive", "disabled");
        assert!(matches!(world.plan("node3", boot), Outcome::Unchanged(_)));
    }

    #[test]
    fn boot_units_and_secrets_are_put_right() {
        let mut world = World::new();
        world.unit("node2", MASTER_UNIT, "inactive", "enabled");
        world.unit("node2", "keepalived.service", "active", "disabled");
        assert_eq!(titles(&world.plan("node2", boot)), ["keep moosefs-master from starting at boot", "start keepalived.service at boot"]);
        for (path, mode) in [("/etc/mfs/mfsmaster.cfg", 0o644), ("/etc/mfs-ha.conf", 0o600), ("/etc/hosts", 0o644)] {
            world.file("node2", path, "", mode);
        }
        assert_eq!(titles(&world.plan("node2", secrets)), ["protect /etc/mfs/mfsmaster.cfg, so that only its owner and group can read it"]);
        assert_eq!(protect("/etc/mfs/mfsexports.cfg"), "chmod o-rwx /etc/mfs/mfsexports.cfg && chgrp mfs /etc/mfs/mfsexports.cfg");
        assert_eq!(protect("/etc/mfs-ha.conf"), "chmod o-rwx /etc/mfs-ha.conf");
        assert_eq!(protect("/etc/mfs/a;b.cfg"), "chmod o-rwx '/etc/mfs/a;b.cfg'");
        world.facts("node2").leftovers.insert("/etc/mfs/.mfsctl.aB3xYz".into());
        assert_eq!(titles(&world.plan("node2", leftovers)), ["remove /etc/mfs/.mfsctl.aB3xYz, left by an interrupted run"]);
        world.facts("node2").units.0.get_mut(MASTER_UNIT).unwrap().needs_reload = true;
        assert_eq!(titles(&world.plan("node2", units)), ["make systemd read moosefs-master.service again"]);
    }

    #[test]
    fn a_dead_disk_is_taken_out_where_the_version_needs_all() {
        let mut world = World::new();
        let listed = &mut world.node("node3").disks;
        listed.push(listed[0].clone());
        (listed[0].path, listed[1].path) = ("/mnt/a".into(), "/mnt/ab".into());
        world.mounted("node3", "/dev/sdx", "/mnt/ab", "xfs");
        world.file("node3", HDD_CFG, "# disks\n*/mnt/a 1TiB\n/mnt/ab\n", 0o640);
        world.installed("node3", "moosefs-chunkserver", "3.0.97-1");
        // Stopped is somebody's decision.
        world.unit("node3", CHUNKSERVER_UNIT, "inactive", "enabled");
        assert!(matches!(world.plan("node3", disks), Outcome::Unchanged(_)));
        world.unit("node3", CHUNKSERVER_UNIT, "failed", "enabled");
        let outcome = world.plan("node3", disks);
        assert!(show(&outcome).contains("# disks\n    | #*/mnt/a 1TiB\n    | /mnt/ab"), "{}", show(&outcome));
        assert_eq!(titles(&outcome).last(), Some(&"start the chunkserver without /mnt/a"));
        // A newer one starts without it.
        world.installed("node3", "moosefs-chunkserver", "3.0.117-1");
        assert!(matches!(world.plan("node3", disks), Outcome::Unchanged(_)));
    }
}
