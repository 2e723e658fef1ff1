//! The first metadata of a new cluster: made only where none exists anywhere.
//!
//! An empty file system over a lost or hidden one is the worst thing that can be done to a cluster: chunkservers
//! that meet it stop, metaloggers throw their copies away. So every place where metadata of this cluster could lie
//! is looked at first, and a place that cannot be looked at counts as a reason to stop.

use std::time::Duration;

use crate::fact::HostFacts;
use crate::fact::drbd::Backing;
use crate::fact::moosefs::{Directory, Header};
use crate::fact::takeover::{self, master_port};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Node, Role};
use crate::step::config::managed;
use crate::step::moosefs::daemon::{hex_port, script};
use crate::step::storage::filesystem;
use crate::step::{Action, Outcome, Refusal, StepDef, View, facts_of, why_unknown};

const FIRST: &str = include_str!("../../../playbooks/files/mfs-first-metadata.sh");
/// File in DATA_PATH while the first metadata is being made; see the script.
const BEGUN: &str = ".mfsctl-first-metadata";
/// 0 when there is saved metadata: a file system that never served has 8 bytes.
const HAS_METADATA: &str = r#"for f in "$1"/metadata.mfs "$1"/metadata.mfs.back; do [ "$(stat -c %s "$f" 2>/dev/null || echo 0)" -le 8 ] || exit 0; done
echo "no metadata in $1, but $2"; exit 1"#;
/// Skips the work when metadata came into being since the facts were gathered.
const NONE_YET: &str = r#"[ -e "$1/.mfsctl-first-metadata" ] || ! { [ -e "$1/metadata.mfs" ] || [ -e "$1/metadata.mfs.back" ]; }"#;

pub const STEPS: &[StepDef] =
    &[StepDef { name: "first-metadata", about: "An empty file system, only where no metadata exists anywhere", plan: first_metadata }];

fn first_metadata(view: &View) -> Outcome {
    let cluster = view.cluster;
    let facts = &view.facts.moosefs;
    let mounted = view.facts.mounts.at(&cluster.mount_point).is_some();
    if mounted && facts.data.files.contains_key(BEGUN) {
        return make(view, "finish creating the first metadata (an earlier run was interrupted)");
    }
    if mounted && facts.data.metadata().next().is_some() {
        return Outcome::Unchanged(describe(&facts.data, &cluster.data_path()));
    }
    let runs = |n: &&Node| facts_of(view.state, &n.name).is_some_and(takeover::decides);
    if let Some(Node { name: keeper, .. }) = cluster.with_role(Role::Master).find(runs) {
        // Where nothing at all was seen, the volume was just being mounted or unmounted.
        if mounted && !facts.under_mount_point.is_empty() {
            return Outcome::refused(
                format!("{} has no metadata, but the takeover runs on {keeper}: there was metadata, and it is lost", cluster.data_path()),
                "run `mfsctl restore-meta`: it takes the best copy that is left",
            );
        }
        return Outcome::Unchanged(format!("the takeover runs on {keeper} and mounts the volume itself"));
    }
    match (evidence(view), copies(view).or_else(|| chunks(view)).or_else(|| old_disks(view)).or_else(|| unreadable_place(view))) {
        (Some(refusal), _) => Outcome::Refused(refusal),
        (None, Some(refusal)) if may_hold_data(view) => found_again(view, &refusal),
        (None, Some(refusal)) => Outcome::Refused(refusal),
        (None, None) => make(view, "create the first metadata: an empty file system, started once and stopped cleanly"),
    }
}

/// Whether the volume was in use before. What is on it shows only when it is mounted, which an earlier step of this plan does.
fn may_hold_data(view: &View) -> bool {
    match view.facts.drbd.backing {
        Backing::Blank => false,
        // DRBD's units take their volume offline when they stop.
        Backing::Absent => view.node.storage.as_ref().is_some_and(|s| view.facts.blocks.lv(&s.vg, &s.lv).is_some()),
        Backing::Drbd | Backing::Other(_) | Backing::Unreadable => true,
    }
}

/// There are copies or chunks of a file system, so the volume must have its metadata.
fn found_again(view: &View, traces: &Refusal) -> Outcome {
    let data = view.cluster.data_path();
    let look = Action::run(format!("use the metadata in {data}"), ["true"]);
    let lost = format!("{}; {}", traces.found, traces.fix);
    Outcome::Do(vec![look.require(format!("{data} has the metadata of this cluster"), script(HAS_METADATA, &[&data, &lost]))])
}

fn make(view: &View, title: &str) -> Outcome {
    let (mount, data) = (&view.cluster.mount_point, view.cluster.data_path());
    let port = hex_port(master_port(view.cluster));
    let arguments = [mount.as_str(), &data, layout::MASTER_CFG, &port];
    let action = Action::run(title, script(FIRST, &arguments)).within(Duration::from_secs(300));
    Outcome::Do(vec![action.only_if(format!("no metadata in {data} yet"), script(NONE_YET, &[&data]))])
}

fn describe(data: &Directory, path: &str) -> String {
    let saved = |name: &str| match data.headers.get(name) {
        Some(Header::Saved { version, id, .. }) => Some(format!("{path}/{name} is there: version {version}, id {id:016x}")),
        _ => None,
    };
    let names: Vec<&str> = data.metadata().take(3).collect();
    saved("metadata.mfs").or_else(|| saved("metadata.mfs.back")).unwrap_or_else(|| format!("{path} has {}", names.join(", ")))
}

/// The first sign of metadata anywhere, or of a place that could not be looked at.
fn evidence(view: &View) -> Option<Refusal> {
    holders(view).find_map(|node| match facts_of(view.state, &node.name) {
        Some(facts) => on_master(view, node, facts).filter(|_| node.is(Role::Master)),
        None => Some(Refusal {
            found: format!(
                "{} may have metadata of this cluster, but could not be checked: {}",
                node.name,
                why_unknown(view.state, &node.name)
            ),
            fix: format!("bring {} back, or remove its role master or metalogger in the inventory", node.name),
        }),
    })
}

/// The first directory on any node that may hold metadata or chunks, and could not be read.
fn unreadable_place(view: &View) -> Option<Refusal> {
    view.cluster.nodes.iter().find_map(|node| {
        let facts = facts_of(view.state, &node.name)?;
        let disk_id = facts.identity.has_unread_disk.then_some(".metaid of a data directory");
        let place = facts.moosefs.unreadable.first().map(String::as_str).or(disk_id)?;
        Some(Refusal {
            found: format!("{place} on {} cannot be read: it may belong to a file system that exists already", node.name),
            fix: "check that disk and the kernel log there, then run this again; if you do not need it, move it away".to_owned(),
        })
    })
}

fn holders<'a>(view: &View<'a>) -> impl Iterator<Item = &'a Node> {
    view.cluster.nodes.iter().filter(|n| n.is(Role::Master) || n.is(Role::Metalogger))
}

fn copies(view: &View) -> Option<Refusal> {
    let copy = |node: &Node| {
        let held = &facts_of(view.state, &node.name)?.moosefs.metalogger;
        let sized = |n: &&str| *n != "metadata_ml.tmp" && held.files.get(*n).is_some_and(|f| f.size > 8);
        held.copies().find(sized).map(|name| Refusal {
            found: format!("{} has a metalogger's copy, {}/{name}, but no master has metadata", node.name, layout::metalogger_dir(node)),
            fix: restored(view),
        })
    };
    holders(view).find_map(copy)
}

/// Chunkservers with chunks of a file system whose metadata is nowhere, as when only the masters had metaloggers.
fn chunks(view: &View) -> Option<Refusal> {
    let used = |node: &&Node| facts_of(view.state, &node.name).is_some_and(|facts| !facts.identity.disks.is_empty());
    let names: Vec<&str> = view.cluster.with_role(Role::Chunkserver).filter(used).map(|node| node.name.as_str()).collect();
    (!names.is_empty()).then(|| Refusal {
        found: format!("there are chunks of a file system on {}, but no master or metalogger has its metadata", names.join(", ")),
        fix: format!(
            "{}, with `--backups DIR` for backups of the metadata; if you do not need its files, remove {} there, and .metaid from each data \
             directory: then all chunks there are deleted",
            restore(view),
            layout::CHUNKSERVER_ID
        ),
    })
}

/// Chunkservers whose system is new, and whose disks are not: they are mounted only later in this plan, and may have the chunks of a file
/// system that is to be restored. Where an earlier run was cut off, /etc/hosts has our names.
fn old_disks(view: &View) -> Option<Refusal> {
    let is_new = |facts: &HostFacts| !facts.files.content(HOSTS).unwrap_or_default().contains(&managed::begin(""));
    let left = |node: &Node| {
        let facts = facts_of(view.state, &node.name).filter(|facts| is_new(facts))?;
        let volumes = filesystem::unmounted_volumes(view, node, facts);
        (!volumes.is_empty()).then(|| (node.name.clone(), volumes.join(" ")))
    };
    let found: Vec<(String, String)> = view.cluster.with_role(Role::Chunkserver).filter_map(left).collect();
    let places: Vec<String> = found.iter().map(|(node, volumes)| format!("{volumes} on {node}")).collect();
    let erase: Vec<String> = found.iter().map(|(node, volumes)| format!("`wipefs -a {volumes}` on {node}")).collect();
    (!found.is_empty()).then(|| Refusal {
        found: format!("there may be chunks of a file system on {}, but no master or metalogger has its metadata", places.join(", ")),
        fix: format!(
            "{}, with `--backups DIR` for backups of the metadata; if you do not need its files, erase them: {}",
            restore(view),
            erase.join(", ")
        ),
    })
}

fn restored(view: &View) -> String {
    format!("{}; if you do not need it, move it away", restore(view))
}

/// How metadata comes back. A restore needs volume and takeover, which bare masters get first, without new metadata, and without waiting for
/// one that serves.
fn restore(view: &View) -> String {
    let first = match view.master_facts().any(|facts| facts.files.content(HA_SCRIPT).is_some()) {
        true => String::new(),
        false => "run `mfsctl provision --limit masters --skip metadata,serving,standby,metaloggers,joined,in-sync`, then ".to_owned(),
    };
    format!("if it belongs to this cluster: {first}`mfsctl restore-meta`")
}

fn on_master(view: &View, node: &Node, facts: &HostFacts) -> Option<Refusal> {
    let moosefs = &facts.moosefs;
    let mount_point = &view.cluster.mount_point;
    let data_path = view.cluster.data_path();
    let mounted = facts.mounts.at(mount_point).is_some();
    if mounted && node.name != view.node.name {
        return Some(Refusal {
            found: format!("{mount_point} is mounted on {} too, and {} is about to become active", node.name, view.node.name),
            fix: format!("find out which of the two has the data; unmount {mount_point} on the other one"),
        });
    }
    let in_data = moosefs.data.metadata().next().map(|n| format!("{data_path}/{n}"));
    let looks = |n: &&String| n.as_str() != "metadata.mfs.empty" && (n.starts_with("metadata.mfs") || n.starts_with("changelog."));
    let above = || moosefs.under_mount_point.iter().find(looks).map(|n| format!("{mount_point}/{n}"));
    if let Some(path) = in_data.or_else(above) {
        let place = if mounted { "on the volume" } else { "in the directory under the unmounted volume" };
        return Some(Refusal { found: format!("{} has {path}, {place}", node.name), fix: restored(view) });
    }
    let (path, header) = moosefs.elsewhere.iter().find(|(_, h)| matches!(h, Header::Saved { .. }))?;
    let Header::Saved { version, .. } = header else { return None };
    Some(Refusal {
        found: format!("{} has the metadata of a master that is not replicated: {path}, version {version}", node.name),
        fix: format!("stop that master cleanly and copy its metadata.mfs to {data_path}; or, if you do not need it, move it away"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::MetaFile;
    use crate::step::testing::{World, actions, refused, run, saved};

    fn mount(world: &mut World, node: &str) {
        world.mounted(node, "/dev/drbd0", "/data/drbd", "xfs");
    }

    fn file(size: u64) -> MetaFile {
        MetaFile { size, modified: 1 }
    }

    fn refusal(world: &World) -> Refusal {
        refused(&world.plan("node1", first_metadata)).clone()
    }

    #[test]
    fn a_new_cluster_gets_it_once_and_again_when_cut_off() {
        let mut world = World::new();
        let outcome = world.plan("node1", first_metadata);
        let [action] = actions(&outcome) else { unreachable!("{outcome:?}") };
        assert!(action.title.starts_with("create the first metadata") && action.is_guarded());
        mount(&mut world, "node1");
        assert_eq!(world.plan("node1", first_metadata), outcome);
        let data = &mut world.facts("node1").moosefs.data;
        data.files.insert("metadata.mfs.back".into(), file(8));
        data.headers.insert("metadata.mfs.back".into(), Header::Fresh);
        data.files.insert(BEGUN.into(), file(0));
        let outcome = world.plan("node1", first_metadata);
        assert!(actions(&outcome)[0].title.starts_with("finish creating the first metadata"), "{outcome:?}");
    }

    #[test]
    fn metadata_on_the_volume_is_left_alone() {
        let mut world = World::new();
        mount(&mut world, "node1");
        let data = &mut world.facts("node1").moosefs.data;
        data.files.insert("metadata.mfs.back".into(), file(5807));
        data.headers.insert("metadata.mfs.back".into(), saved(125, 0x6b02));
        let Outcome::Unchanged(why) = world.plan("node1", first_metadata) else { unreachable!() };
        assert_eq!(why, "/data/drbd/mfs/metadata.mfs.back is there: version 125, id 0000000000006b02");
        world.unit("node1", "keepalived.service", "active", "");
        assert!(matches!(world.plan("node1", first_metadata), Outcome::Unchanged(_)));
        world.facts("node1").moosefs.data.headers.clear();
        assert!(matches!(world.plan("node1", first_metadata), Outcome::Unchanged(_)));
    }

    #[test]
    fn a_running_takeover_service_is_not_fought() {
        let mut world = World::new();
        world.unit("node2", "keepalived.service", "active", "");
        assert!(matches!(world.plan("node1", first_metadata), Outcome::Unchanged(_)));
        mount(&mut world, "node1");
        assert!(matches!(world.plan("node1", first_metadata), Outcome::Unchanged(_)), "it came between two looks");
        world.facts("node1").moosefs.under_mount_point.push(".mfs-ha".into());
        assert!(refusal(&world).found.contains("takeover runs on node2"));
    }

    #[test]
    fn any_trace_of_metadata_anywhere_is_refused() {
        let mut world = World::new();
        world.facts("node2").moosefs.data.files.insert("metadata.mfs".into(), file(5807));
        assert_eq!(refusal(&world).found, "node2 has /data/drbd/mfs/metadata.mfs, in the directory under the unmounted volume");
        let mut world = World::new();
        world.facts("node1").moosefs.under_mount_point.push("metadata.mfs.back".into());
        assert!(refusal(&world).found.contains("/data/drbd/metadata.mfs.back"));
        let mut world = World::new();
        world.facts("node2").moosefs.metalogger.files.insert("metadata_ml.mfs.back".into(), file(5807));
        // Masters that have nothing cannot restore: they must not be sent there and back.
        let fix = refusal(&world).fix;
        let command = fix.split('`').nth(1).unwrap();
        assert!(command.starts_with("mfsctl provision --limit masters --skip metadata,"), "{fix}");
        assert!(include_str!("../../../docs/disasters.md").contains(&format!(" {command}\n")), "the manual has another command: {fix}");
        world.file("node1", HA_SCRIPT, "#!/bin/sh\n", 0o755);
        assert!(refusal(&world).fix.starts_with("if it belongs to this cluster: `mfsctl restore-meta`"), "{:?}", refusal(&world));
        let mut world = World::new();
        world.facts("node2").moosefs.elsewhere.insert("/var/lib/mfs/metadata.mfs".into(), saved(9, 1));
        assert!(refusal(&world).found.contains("/var/lib/mfs/metadata.mfs, version 9"));
        let mut world = World::new();
        mount(&mut world, "node2");
        assert!(refusal(&world).found.contains("mounted on node2 too"));
    }

    #[test]
    fn a_place_that_cannot_be_read_is_not_taken_for_empty() {
        let mut world = World::new();
        world.facts("node2").moosefs.unreadable.insert("/var/lib/mfs".into());
        assert!(refusal(&world).found.starts_with("/var/lib/mfs on node2 cannot be read"));
        // Of two disks with an id, od could read only one.
        let mut world = World::new();
        world.facts("node4").identity = crate::fact::identity::parse("/mnt/a\n/mnt/b\n---\n 00 00 00 00 00 00 00 07\n---\n").unwrap();
        assert!(refusal(&world).found.starts_with(".metaid of a data directory on node4 cannot be read"));
    }

    /// The only metaloggers may have been on the masters that are lost.
    #[test]
    fn chunks_without_metadata_get_no_empty_file_system() {
        let mut world = World::new();
        world.facts("node4").identity.disks.insert("/mnt/mfs1".into(), 7);
        let refusal = refusal(&world);
        assert!(refusal.found.starts_with("there are chunks of a file system on node4, but no master"), "{refusal:?}");
        assert!(refusal.fix.contains("`mfsctl restore-meta`, with `--backups DIR`") && refusal.fix.contains(".metaid"), "{refusal:?}");
        // A cluster that was removed without its data has them on the volume.
        world.facts("node1").drbd.backing = Backing::Drbd;
        assert_eq!(actions(&world.plan("node1", first_metadata))[0].title, "use the metadata in /data/drbd/mfs");
    }

    /// As after a fire that only the disks for chunks and a backup have survived.
    #[test]
    fn chunks_on_disks_of_an_earlier_system_get_no_empty_file_system() {
        let mut world = World::new();
        let begins = |world: &World| {
            let outcome = world.plan("node1", first_metadata);
            actions(&outcome).first().is_some_and(|action| action.title.starts_with("create the first metadata"))
        };
        for (owner, is_erased) in [("node4", false), ("node9", true)] {
            world.holds("node4", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &filesystem::label(owner, "/mnt/mfs1"))]);
            let refusal = refusal(&world);
            assert!(refusal.found.starts_with("there may be chunks of a file system on /dev/ubdb on node4, but no master"), "{refusal:?}");
            assert!(refusal.fix.contains("--backups DIR") && refusal.fix.ends_with("`wipefs -a /dev/ubdb` on node4"), "{refusal:?}");
            world.options.overwrite.insert("node4:/dev/ubdb".into());
            assert_eq!(begins(&world), is_erased, "the disk of this very directory is used with its chunks");
            world.options.overwrite.clear();
        }
        world.file("node4", HOSTS, "# mfsctl begin\n172.16.0.47 mfsmaster\n# mfsctl end\n", 0o644);
        assert!(begins(&world), "a run that was cut off has formatted it");
        world.file("node4", HOSTS, "", 0o644);
        world.holds("node4", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", "mfs-metadata")]);
        assert!(begins(&world));
    }

    /// After `remove-cluster` without its data, or a boot without the takeover, the volume is mounted only in this run.
    #[test]
    fn metadata_that_only_the_mounted_volume_will_show_are_looked_for_there() {
        let mut world = World::new();
        world.facts("node2").moosefs.metalogger.files.insert("metadata_ml.mfs.back".into(), file(5807));
        assert!(refusal(&world).found.contains("metalogger's copy"), "no volume, no metadata");
        // Off, as DRBD's units leave it.
        world.volume("node1", 1, "-wi-------");
        assert_eq!(actions(&world.plan("node1", first_metadata)).len(), 1);
        world.facts("node1").drbd.backing = Backing::Drbd;
        let outcome = world.plan("node1", first_metadata);
        let [action] = actions(&outcome) else { unreachable!("{outcome:?}") };
        let guard = action.guards.first().unwrap();
        assert!(action.title == "use the metadata in /data/drbd/mfs" && guard.otherwise == crate::step::Otherwise::Stop);
        let dir = tempfile::tempdir().unwrap();
        let found = || run(&script(HAS_METADATA, &[dir.path().to_str().unwrap(), "there are chunks"])).status.success();
        std::fs::write(dir.path().join("metadata.mfs.back"), "MFSM NEW").unwrap();
        assert!(!found(), "an empty file system is none of which there are copies");
        std::fs::write(dir.path().join("metadata.mfs"), "MFSM 2.0 and more").unwrap();
        assert!(found());
    }

    #[test]
    fn a_place_that_cannot_be_looked_at_is_refused() {
        let mut world = World::new();
        world.state.insert("node2".into(), Err("unreachable".into()));
        assert!(refusal(&world).found.contains("node2 may have metadata"));
        world.state.remove("node2");
        assert!(refusal(&world).found.contains("it was not asked"));
    }

    #[test]
    fn what_packages_and_an_unserved_metalogger_leave_is_no_metadata() {
        let mut world = World::new();
        world.facts("node2").moosefs.data.files.insert("metadata.mfs.empty".into(), file(8));
        world.facts("node2").moosefs.metalogger.files.insert("metadata_ml.tmp".into(), file(8));
        world.facts("node2").moosefs.metalogger.files.insert("changelog_ml_back.1.mfs".into(), file(0));
        world.facts("node2").moosefs.elsewhere.insert("/var/lib/mfs/metadata.mfs".into(), Header::Fresh);
        assert_eq!(actions(&world.plan("node1", first_metadata)).len(), 1);
    }
}
