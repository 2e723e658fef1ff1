//! A pair of masters that was built by hand gets the takeover of mfsctl while it serves. What was there is kept, and put back when
//! the planned move does not follow.

use std::time::Duration;

use crate::fact::adoption::{Stage, is_by_hand, stage};
use crate::fact::capability;
use crate::fact::file::FileFact;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::layout::takeover as at;
use crate::metadata::checksum;
use crate::step::config::{fstab, managed};
use crate::step::moosefs::daemon::script;
use crate::step::moosefs::{client, master, mfs_keys};
use crate::step::takeover::{ha, switchover};
use crate::step::{Action, ActionKind, Outcome, Refusal, StepDef, View, facts_of};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "adopt-keep", about: "The present files and units are kept, to be put back", plan: keep },
    StepDef { name: "adopt-release", about: "The old keepalived ends, the virtual address stays", plan: release },
    StepDef { name: "adopt-volume", about: "Nothing lies under the mount point, and one file defines DRBD's resource", plan: volume },
    StepDef { name: "adopt-config", about: "mfsmaster.cfg and mfstopology.cfg, for the next start", plan: |v| config(v).into() },
    StepDef { name: "adopt-undo", about: "The master is as it was before the adoption", plan: undo },
    StepDef { name: "adopt-retry", about: "The chunkserver tries a master that is away every second", plan: retry },
    StepDef { name: "adopt-retry-undo", about: "It tries as often as before the adoption", plan: retry_undo },
    StepDef { name: "adopt-clear", about: "Old scripts and daemons that would do harm now are gone", plan: clear },
    StepDef { name: "adopt-mounts", about: "Present mounts are written as mfsctl writes them, and stay mounted", plan: mounts },
    StepDef { name: "adopt-finish", about: "Nothing is left to adopt", plan: finish },
];

const SCRIPT: &str = concat!(include_str!("../../../playbooks/files/replace.sh"), include_str!("../../../playbooks/files/mfs-adopt.sh"));
const MOVER: &str = include_str!("../../../playbooks/files/mfs-adopt-move.sh");
/// Where the mover lies until the adoption is finished.
const MOVER_PATH: &str = "/var/lib/mfsctl/adopted/move";
/// Sorted behind mfsctl's own drop-in, whose checks it runs after the mover.
const DROP_IN: &str = "/etc/systemd/system/moosefs-master.service.d/zz-adopt.conf";
/// Ending keepalived, putting files back, DRBD's adjustment: seconds each.
const WITHIN: Duration = Duration::from_secs(180);

/// Succeeds when mfsmaster works in the directory `$1`, whatever its configuration says by now.
const WORKS_IN: &str = r#"for pid in $(pidof mfsmaster); do [ ! "/proc/$pid/cwd" -ef "$1" ] || exit 0; done
exit 1"#;

fn act(title: impl Into<String>, words: &[&str]) -> Action {
    Action::run(title, script(SCRIPT, words)).within(WITHIN)
}

/// Writes a file that no survey asks for, where it is not so yet.
fn put(path: &str, mode: &str, content: &str) -> Action {
    let sum = checksum(content.as_bytes());
    let differs = ["sh", "-c", r#"! echo "$1  $2" | sha256sum -c --status 2>/dev/null"#, "mfsctl", &sum, path];
    act(format!("write {path}"), &["put", path, mode]).input(content).only_if("it is not so yet", differs)
}

fn keep(view: &View) -> Outcome {
    let role = if view.is_active() { (Stage::BegunActive, "active") } else { (Stage::BegunStandby, "standby") };
    if stage(view.facts) == role.0 {
        return Outcome::Unchanged("they are kept".to_owned());
    }
    // What the preparation writes: others may change the rest before it is undone.
    let written = at::files(view.cluster, view.node);
    let own = |path: &&str| !["/var/", "/etc/keepalived/", "/etc/drbd.d/"].iter().any(|start| path.starts_with(start));
    let next = format!("{}.adopted", layout::MASTER_CFG);
    let configuration = [layout::MASTER_CFG, layout::EXPORTS_CFG, layout::TOPOLOGY_CFG, layout::METALOGGER_CFG, layout::METALOGGER_DROP_IN];
    let words: Vec<&str> = ["keep", role.1, "/etc/keepalived", "/etc/drbd.d", DROP_IN, &next]
        .into_iter()
        .chain(configuration)
        .chain(written.iter().map(String::as_str).filter(own))
        // Last: an undo that is cut off calls it again while the script is there.
        .chain([at::HA_PROGRAM])
        .collect();
    let keep = act("keep the present files under /var/lib/mfsctl/adopted", &words);
    if role.0 == Stage::BegunStandby {
        return Outcome::Do(vec![keep]);
    }
    // The next start must find the metadata that are in use, not an old copy.
    let data = master::in_mount_point(view.cluster, view.state).map_or_else(|| view.cluster.data_path(), str::to_owned);
    Outcome::Do(vec![keep.require(format!("mfsmaster works in {data}"), script(WORKS_IN, &[&data]))])
}

fn release(view: &View) -> Outcome {
    if !is_by_hand(view.facts) {
        return Outcome::Unchanged("keepalived is mfsctl's, or not there".to_owned());
    }
    let vip = view.cluster.vip.address.to_string();
    let title = match view.is_active() {
        true => format!("end the old keepalived; {vip} stays here"),
        false => "end the old keepalived".to_owned(),
    };
    Outcome::Do(vec![act(title, &["release", &vip, &ha::vip_prefix(view).to_string()])])
}

fn volume(view: &View) -> Outcome {
    let mut actions = Vec::new();
    let point = &view.cluster.mount_point;
    let below = view.facts.mounts.listed.get(point).map(Vec::as_slice).unwrap_or_default();
    if view.facts.mounts.at(point).is_none() && !below.is_empty() {
        actions.push(act(format!("move what lies under {point} ({}) to {point}.before-mfsctl", below.join(", ")), &["empty", point]));
    }
    if view.facts.files.get(point) == Some(&FileFact::Missing) {
        actions.push(Action::run(format!("make directory {point}"), ["install", "-d", "-m", "0755", point]));
    }
    let resource = &view.cluster.drbd.resource;
    if view.facts.files.content(&at::drbd_resource(view.cluster)).is_none() {
        actions.push(act(format!("rename other files that define the resource {resource}"), &["single", resource]));
    }
    Outcome::from_actions(actions, format!("{point} and the resource {resource} are as they should be"))
}

/// Metadata in the mount point itself, which no inventory can say, are moved before the first start on the other master. Until then the
/// running mfsmaster is found, and stopped, by its old configuration.
fn config(view: &View) -> Result<Outcome, Refusal> {
    let Some(from) = master::in_mount_point(view.cluster, view.state) else { return master::config(view) };
    let mut actions = master::config(view)?.actions().to_vec();
    let is_cfg = |action: &&mut Action| action.file().is_some_and(|file| file.path == layout::MASTER_CFG);
    if let Some(action) = actions.iter_mut().find(is_cfg).filter(|_| view.facts.moosefs.runs("mfsmaster"))
        && let Some(content) = action.file().map(|file| file.content.clone())
    {
        *action = put(&format!("{}.adopted", layout::MASTER_CFG), "0640", &content);
    }
    // Through a shell: from Enterprise Linux 8 on SELinux lets systemd itself run no program in /var/lib.
    let unit = format!(
        "# Written by mfsctl for the adoption; it goes with its end.\n[Service]\nExecStartPre=\n\
         ExecStartPre=/bin/sh {MOVER_PATH} {from} {} {}\nExecStartPre={} before-master\n",
        view.cluster.data_path(),
        view.cluster.mount_point,
        at::HA_SCRIPT
    );
    actions.push(put(MOVER_PATH, "0700", MOVER));
    actions.push(put(DROP_IN, "0644", &unit));
    actions.push(Action::run("make systemd read its unit files again", ["systemctl", "daemon-reload"]).only_if(
        "it has not read them",
        ["sh", "-c", r#"[ "$(systemctl show -p NeedDaemonReload "$1")" != NeedDaemonReload=no ]"#, "mfsctl", at::MASTER_UNIT],
    ));
    Ok(Outcome::Do(actions))
}

fn undo(view: &View) -> Outcome {
    let cluster = view.cluster;
    let active = facts_of(view.state, &view.active().name);
    // A move that was rolled back has left them there.
    let moved = active.is_some_and(|f| !f.moosefs.in_mount_point() && f.moosefs.data.metadata().next().is_some());
    let data = if moved { cluster.data_path() } else { cluster.mount_point.clone() };
    let vip = cluster.vip.address.to_string();
    let mut words = vec!["undo", &cluster.drbd.resource, &cluster.mount_point, &data];
    // It serves on, and that is checked.
    words.extend(view.is_active().then_some(vip.as_str()));
    Outcome::Do(vec![act("put the kept files and the old keepalived back", &words)])
}

/// By default it tries every five seconds, and clients cannot write until it is back. The move comes before chunkservers are configured.
fn retry(view: &View) -> Outcome {
    let now = view.facts.files.content(layout::CHUNKSERVER_CFG);
    if now.is_none_or(|text| mfs_keys::setting(text, "MASTER_RECONNECTION_DELAY") == Some("1")) {
        return Outcome::Unchanged("it tries every second, or has no configuration".to_owned());
    }
    // All of them do this at the same time.
    let older = view.facts.moosefs.replaced.then(|| "it runs an older program than installed".to_owned());
    if let Some(why) = older.or_else(|| Some(view.facts.lack(&capability::QUIET_RELOAD)?.to_string())) {
        return Outcome::Unchanged(format!("it keeps its settings until after the move: {why}"));
    }
    Outcome::Do(vec![act("let mfschunkserver try a master that is away every second", &["retry", layout::CHUNKSERVER_CFG])])
}

fn retry_undo(_: &View) -> Outcome {
    Outcome::Do(vec![act("let mfschunkserver try as often as before", &["retry_undo", layout::CHUNKSERVER_CFG])])
}

fn begun(view: &View) -> bool {
    matches!(stage(view.facts), Stage::BegunActive | Stage::BegunStandby)
}

fn clear(view: &View) -> Outcome {
    if !begun(view) {
        return Outcome::Unchanged("nothing is left of the old takeover".to_owned());
    }
    let title = "remove the old takeover's scripts, and a web monitor started by hand (copies stay under /var/lib/mfsctl/adopted)";
    Outcome::Do(vec![act(title, &["clear"]).only_if("something of it is left", script(SCRIPT, &["left"]))])
}

fn finish(view: &View) -> Outcome {
    if !begun(view) {
        return Outcome::Unchanged("it is finished".to_owned());
    }
    // A run that was cut off in the move left it open.
    let mut actions: Vec<Action> = view.facts.takeover.switchover.iter().map(|_| switchover::seen_to_its_end()).collect();
    actions.push(act("note that the adoption is finished", &["finish"]));
    Outcome::Do(actions)
}

fn mounts(view: &View) -> Outcome {
    Outcome::planned(taken_over(view), "its mounts are written as mfsctl writes them")
}

/// Lines of others for the same mount points make way for ours in one write. What is mounted stays mounted: nothing is marked for it.
fn taken_over(view: &View) -> Result<Vec<Action>, Refusal> {
    let text = view.facts.files.content(FSTAB).unwrap_or_default();
    let entries = client::entries(view);
    let ours = |target: &str| entries.iter().any(|entry| entry.target == target.trim_end_matches('/'));
    let is_moosefs = |at: usize| {
        let fields: Vec<&str> = text.lines().nth(at - 1).unwrap_or_default().split_whitespace().collect();
        matches!(fields[..], ["mfsmount", ..] | [_, _, "moosefs", ..])
    };
    let foreign = fstab::foreign(text).into_iter().filter(|(at, _, target)| ours(target) && is_moosefs(*at));
    let old: Vec<usize> = foreign.map(|(at, ..)| at).collect();
    let name = fstab::Block::Mounts.name();
    if old.is_empty() && (entries.is_empty() || text.lines().any(|line| line == managed::begin(name))) {
        return Ok(Vec::new());
    }
    let left: String = text.split_inclusive('\n').enumerate().filter(|(at, _)| !old.contains(&(at + 1))).map(|(_, line)| line).collect();
    let words: Vec<&str> = std::iter::once("boot").chain(entries.iter().map(|entry| entry.target.as_str())).collect();
    // First, so that a run that is cut off here comes back to it.
    let mut actions = vec![act("let /etc/rc.local make the same mounts by /etc/fstab, if it has them", &words)];
    actions.extend(client::options_files(view)?);
    let edited = fstab::Block::Mounts.put(&left, &entries)?;
    actions.extend(managed::edit(view, FSTAB, text, edited, Some(&fstab::Block::Mounts.mark()))?);
    for action in &mut actions {
        if let ActionKind::Write(write) = &mut action.kind {
            write.marks.retain(|mark| !mark.ends_with(":remount"));
        }
    }
    actions.extend(fstab::settle(view, true));
    Ok(actions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::MetaFile;
    use crate::playbook::plan::{HostPlan, Scope};
    use crate::step::testing::{World, actions, argv, in_order, show, step};

    /// node1 serves by hand, node2 has keepalived's old scripts.
    fn world() -> World {
        let mut world = World::new();
        world.options.adopting = true;
        for node in ["node1", "node2"] {
            world.file(node, at::KEEPALIVED_CONF, "vrrp_instance mfs { }\n", 0o644);
            world.unit(node, at::KEEPALIVED_UNIT, "active", "");
        }
        world.has_vip("node1");
        world.runs("node1", "mfsmaster");
        world.mounted("node1", "/dev/drbd0", "/data/drbd", "xfs");
        world.facts("node1").moosefs.data.files.insert("metadata.mfs.back".into(), MetaFile::default());
        world
    }

    fn planned(world: &World, node: &str, stages: &[&str]) -> HostPlan {
        world.playbook("adopt", &Scope::only(stages)).host(node).unwrap().clone()
    }

    fn titles(world: &World, node: &str, stages: &[&str]) -> Vec<String> {
        let host = planned(world, node, stages);
        assert!(host.refusal().is_none(), "{:?}", host.refusal());
        host.actions().map(|a| a.title.clone()).collect()
    }

    #[test]
    fn the_old_keepalived_ends_before_anything_of_ours_is_written_and_ours_starts_after_it() {
        let world = world();
        let all = titles(&world, "node1", &["kept", "serving"]);
        in_order(&all, &["keep the present files", "end the old keepalived; 172.16.0.47 stays", "keepalived.service.d/mfs-ha.conf"]);
        in_order(&all, &["change /etc/keepalived/keepalived.conf", "start keepalived"]);
        assert!(!all.iter().any(|t| t.contains("restart") && t.contains("mfsmaster")), "{all:#?}");
        assert!(titles(&world, "node2", &["standby"]).iter().any(|t| t == "end the old keepalived"));
    }

    /// With a network of its own it would lead past the router to all others.
    #[test]
    fn the_address_gets_the_prefix_that_the_takeover_gives_it() {
        let mut world = world();
        world.facts("node1").network.addresses[0].prefix = 32;
        let outcome = world.plan("node1", step("adopt-release"));
        assert!(argv(&actions(&outcome)[0]).ends_with(&["release", "172.16.0.47", "32"].map(str::to_owned)), "{}", show(&outcome));
    }

    /// Built by hand, they may know the master by its address alone.
    #[test]
    fn the_masters_name_is_known_before_anything_asks_for_it() {
        let mut world = world();
        in_order(&titles(&world, "node1", &["copies"]), &["/etc/hosts", "/etc/mfs/mfsmetalogger.cfg"]);
        world.file("node6", FSTAB, "UUID=1 / ext4 defaults 0 1\n", 0o644);
        let all = titles(&world, "node6", &["mounts"]);
        assert!(all.first().is_some_and(|title| title.contains("/etc/hosts")) && all.len() > 1, "{all:#?}");
        world.file("node2", "/etc/hosts", "172.16.0.40 mfsmaster\n", 0o644);
        assert!(planned(&world, "node2", &["copies"]).refusal().is_some(), "it would ask the old address");
    }

    #[test]
    fn chunkservers_that_wait_longer_try_every_second_before_the_move() {
        let mut world = world();
        for (node, text, wanted) in [
            ("node3", "MASTER_HOST = mfsmaster\n", 1),
            ("node4", "MASTER_RECONNECTION_DELAY = 5\n", 1),
            ("node5", "MASTER_RECONNECTION_DELAY = 1\n", 0),
        ] {
            world.file(node, layout::CHUNKSERVER_CFG, text, 0o640);
            assert_eq!(titles(&world, node, &["retry"]).len(), wanted, "{text}");
        }
        world.installed("node3", "moosefs-chunkserver", "3.0.97-1.rhsystemd");
        world.facts("node4").moosefs.replaced = true;
        for node in ["node3", "node4"] {
            assert!(titles(&world, node, &["retry"]).is_empty(), "it would leave the master at once");
        }
    }

    #[test]
    fn metadata_in_the_mount_point_are_moved_by_the_next_start() {
        let mut world = world();
        // An old copy in the directory of the inventory changes nothing: mfsmaster.cfg says where it works.
        world.file("node1", layout::MASTER_CFG, "DATA_PATH = /data/drbd\n", 0o640);
        let serving = show(&world.plan("node1", config));
        assert!(serving.contains("write /etc/mfs/mfsmaster.cfg.adopted"), "{serving}");
        assert!(!serving.contains("write /etc/mfs/mfsmaster.cfg\n"), "{serving}");
        let outcome = world.plan("node2", config);
        let standby = show(&outcome);
        assert!(standby.contains("write /etc/mfs/mfsmaster.cfg\n") && standby.contains(DROP_IN), "{standby}");
        let moves = |action: &Action| {
            let order = "ExecStartPre=/bin/sh /var/lib/mfsctl/adopted/move /data/drbd /data/drbd/mfs /data/drbd\n";
            matches!(&action.kind, ActionKind::Run(run) if String::from_utf8_lossy(&run.stdin).contains(order))
        };
        assert!(actions(&outcome).iter().any(moves), "{standby}");
        // Any other place can be said in the inventory.
        world.file("node1", layout::MASTER_CFG, "DATA_PATH = /data/drbd/meta\n", 0o640);
        assert!(matches!(world.plan("node2", config), Outcome::Refused(_)));
        world.file("node1", layout::MASTER_CFG, "DATA_PATH = /data/drbd\n", 0o640);
        world.options.adopting = false;
        assert!(matches!(world.plan("node2", master::config), Outcome::Refused(_)), "only an adoption moves them");
    }

    #[test]
    fn the_way_back_knows_who_serves_and_where_the_metadata_are() {
        let mut world = world();
        let words = |world: &World, node: &str| argv(&actions(&world.plan(node, undo))[0])[4..].join(" ");
        assert_eq!(words(&world, "node1"), "undo mfs /data/drbd /data/drbd/mfs 172.16.0.47");
        assert_eq!(words(&world, "node2"), "undo mfs /data/drbd /data/drbd/mfs");
        world.facts("node1").moosefs.under_mount_point.push("metadata.mfs.back".into());
        assert_eq!(words(&world, "node2"), "undo mfs /data/drbd /data/drbd");
    }

    #[test]
    fn a_move_whose_end_was_not_seen_is_forgotten_at_the_end() {
        let mut world = world();
        world.file("node1", at::ADOPTED, "active\n", 0o600);
        assert_eq!(actions(&world.plan("node1", finish)).len(), 1);
        world.facts("node1").takeover.switchover = Some("node2".to_owned());
        assert_eq!(actions(&world.plan("node1", finish))[0].title, "record that the switchover is finished");
    }

    #[test]
    fn a_mount_in_use_gets_a_line_of_ours_and_stays() {
        let mut world = World::new();
        world.resurvey();
        let line = "mfsmount /mnt/mfs fuse mfsmaster=mfsmaster,mfspassword=export-password,_netdev 0 0\n";
        world.file("node6", FSTAB, &format!("UUID=1 / ext4 defaults 0 1\n{line}"), 0o644);
        let text = show(&world.settle("node6", mounts));
        assert!(!text.contains(line.trim()) && text.contains("UUID=1 / ext4") && !text.contains(":remount"), "{text}");
        world.mounted("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        let client = step("client-mounts");
        assert!(!actions(&world.plan("node6", client)).iter().any(|a| a.title.starts_with("mount ")), "it would be taken away");
    }
}
