//! What a cluster goes without because of the versions that are installed: told with the plan, as no action of it can fix that.

use std::collections::BTreeMap;

use crate::fact::capability::{self, Capability, Program};
use crate::inventory::daemon::Daemon;
use crate::inventory::model::{Cluster, Role, Settings};
use crate::protocol::Version;
use crate::step::{ClusterState, facts_of};

/// Settings that came after 3.0.97, with the first version that reads them.
const SINCE: &[(&str, Version)] = &[
    ("ALLOW_STARTING_WITH_INVALID_DISKS", Version::new(3, 0, 109)),
    ("CHANGELOG_SAVE_MODE", Version::new(3, 0, 104)),
    ("CHUNKS_PER_REGISTER_PACKET", Version::new(3, 0, 113)),
    ("CHUNKS_UNIQUE_MODE", Version::new(3, 0, 104)),
    ("CREATIONS_RESPECT_TOPOLOGY", Version::new(3, 0, 113)),
    ("CS_DAYS_TO_REMOVE_UNUSED", Version::new(3, 0, 107)),
    ("HDD_FADVISE_MIN_TIME", Version::new(3, 0, 101)),
    ("HDD_HIGH_SPEED_REBALANCE_LIMIT", Version::new(3, 0, 103)),
    ("HDD_KEEP_DUPLICATES_HOURS", Version::new(3, 0, 110)),
    ("HDD_MIN_TEST_INTERVAL", Version::new(3, 0, 101)),
    ("HDD_RR_CHUNK_COUNT", Version::new(3, 0, 110)),
    ("HDD_TEST_SPEED", Version::new(3, 0, 103)),
    ("INODE_REUSE_DELAY", Version::new(3, 0, 116)),
    ("MAX_ALLOWED_HARD_LINKS", Version::new(3, 0, 107)),
    ("REPLICATIONS_RESPECT_TOPOLOGY", Version::new(3, 0, 101)),
    ("RESERVE_SPACE", Version::new(3, 0, 103)),
];
/// Settings that went, with the first version that no longer reads them.
const UNTIL: &[(&str, Version)] =
    &[("REPLICATIONS_DELAY_DISCONNECT", Version::new(3, 0, 101)), ("WORKERS_QUEUE_LENGTH", Version::new(3, 0, 114))];
/// Settings whose highest value rose: that value, and the first version that takes more.
const AT_MOST: &[(&str, u64, Version)] = &[("CHANGELOG_PRESERVE_SECONDS", 3600, Version::new(3, 0, 106))];

/// What a version makes of settings that it does not read as they are written, one clause each.
fn ignored(version: Version, settings: &Settings) -> Vec<String> {
    let set = |key: &str| settings.contains_key(key);
    let early = SINCE.iter().filter(|(key, since)| version < *since && set(key));
    let late = UNTIL.iter().filter(|(key, until)| version >= *until && set(key));
    let early = early.map(|(key, since)| format!("ignores the setting {key}, which {since} reads"));
    let late = late.map(|(key, until)| format!("ignores the setting {key}, which was removed in {until}"));
    let number = |key: &str| settings.get(key).and_then(|value| value.parse::<u64>().ok());
    let cut = AT_MOST.iter().filter(|(key, most, until)| version < *until && number(key) > Some(*most));
    let cut = cut.map(|(key, most, until)| format!("takes {most} for the setting {key}; {until} takes more"));
    early.chain(late).chain(cut).collect()
}

/// Whether a master obeys the option `disable=` of exports.
fn switches_off(version: Version) -> bool {
    version >= Version::new(4, 21, 0) || (version.major < 4 && version >= Version::new(3, 0, 112))
}

/// Whether a setting is there and no way to write 0: `0`, `0s`.
fn is_some_time(setting: Option<&String>) -> bool {
    setting.is_some_and(|time| time.contains(|c: char| c.is_ascii_digit() && c != '0'))
}

/// Lacks that cost something; for the others mfsctl does the same in another way.
const COSTLY: &[&Capability] = &[&capability::SYNCED_CHANGES, &capability::ASKED_CODE, &capability::INVALID_DISKS];

/// One sentence a lack, with the nodes it is about and the cure.
pub fn notes(cluster: &Cluster, state: &ClusterState) -> Vec<String> {
    let mut notes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in &cluster.nodes {
        let Some(Ok(facts)) = state.get(&node.name) else { continue };
        let mut note = |text: String| notes.entry(text).or_default().push(&node.name);
        let concerned = |capability: &&'static Capability| match capability.program {
            capability::Program::Master => node.is(Role::Master),
            _ => node.disks.len() > 1,
        };
        for lack in COSTLY.iter().copied().filter(concerned).filter_map(|capability| facts.lack(capability)) {
            let upgrade = capability::upgrade(cluster.moosefs.version);
            note(format!("{lack}; without it {}. `{upgrade}` fixes this", lack.capability.without));
        }
        let peer = cluster.peer(node);
        let theirs = facts_of(state, &peer.name).and_then(|facts| facts.version_of(Program::Master));
        let both = facts.version_of(Program::Master).zip(theirs).filter(|_| node.is(Role::Master));
        if let Some((own, later)) = both.filter(|(own, later)| !capability::takes_over(*own, *later)) {
            let fix = format!("`mfsctl upgrade masters --to {later}` fixes this");
            note(format!("MooseFS {own} cannot take over from {later} on {}. {fix}", peer.name));
        }
        let daemons = [
            (Role::Master, Daemon::Master, Program::Master, &cluster.moosefs.master),
            (Role::Metalogger, Daemon::Metalogger, Program::Metalogger, &node.metalogger),
            (Role::Chunkserver, Daemon::Chunkserver, Program::Chunkserver, &node.chunkserver),
        ];
        for (_, daemon, program, settings) in daemons.into_iter().filter(|(role, ..)| node.is(*role)) {
            let Some(version) = facts.version_of(program) else { continue };
            let disables = cluster.exports.iter().any(|e| e.options.iter().any(|o| o.starts_with("disable=")));
            if program == Program::Master && disables && !switches_off(version) {
                note(format!("mfsmaster {version} ignores disable= in exports: clients may do what it forbids"));
            }
            if capability::never_tests(version) && is_some_time(settings.get("HDD_MIN_TEST_INTERVAL")) {
                note(format!("mfschunkserver {version} with HDD_MIN_TEST_INTERVAL never looks for rotten chunks: leave it out"));
            }
            for ignored in ignored(version, settings) {
                note(format!("{} {version} {ignored}", daemon.program()));
            }
        }
    }
    notes.into_iter().map(|(text, nodes)| format!("{}: {text}", nodes.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::VersionLine;
    use crate::step::testing::World;

    #[test]
    fn settings_came_and_went() {
        let of = |patch, key: &str| ignored(Version::new(3, 0, patch), &Settings::from([(key.to_owned(), "1".to_owned())])).len();
        assert_eq!((of(97, "WORKERS_QUEUE_LENGTH"), of(117, "WORKERS_QUEUE_LENGTH")), (0, 1));
        assert_eq!((of(97, "HDD_TEST_SPEED"), of(103, "HDD_TEST_SPEED"), of(97, "ATIME_MODE")), (1, 0, 0));
        let kept = |patch, seconds: &str| {
            ignored(Version::new(3, 0, patch), &Settings::from([("CHANGELOG_PRESERVE_SECONDS".to_owned(), seconds.to_owned())]))
        };
        assert_eq!(kept(105, "7200"), ["takes 3600 for the setting CHANGELOG_PRESERVE_SECONDS; 3.0.106 takes more"]);
        assert!(kept(105, "3600").is_empty() && kept(106, "7200").is_empty());
        // In both lines of versions.
        let of = |major, minor, patch| switches_off(Version::new(major, minor, patch));
        assert!(!of(3, 0, 97) && of(3, 0, 112) && !of(4, 20, 0) && of(4, 21, 0));
    }

    #[test]
    fn old_versions_are_told_once_with_their_nodes() {
        let mut world = World::new();
        assert!(notes(&world.cluster, &world.state).is_empty(), "nothing is installed");
        for (node, package) in [("node1", "moosefs-master"), ("node2", "moosefs-master"), ("node3", "moosefs-chunkserver")] {
            world.installed(node, package, "3.0.97-1.rhsystemd");
        }
        world.cluster.moosefs.master.insert("RESERVE_SPACE".into(), "1GiB".into());
        let told = notes(&world.cluster, &world.state);
        assert_eq!(told.len(), 2, "{told:#?}");
        assert!(told[0].starts_with("node1, node2: MooseFS 3.0.97 cannot flush every change"), "{told:#?}");
        assert!(told[0].contains("3.0.104 can") && told[0].contains("half a minute"), "{told:#?}");
        assert_eq!(told[1], "node1, node2: mfsmaster 3.0.97 ignores the setting RESERVE_SPACE, which 3.0.103 reads");
        world.cluster.exports[0].options.push("disable=unlink".into());
        let told = notes(&world.cluster, &world.state);
        assert!(told.iter().any(|note| note.starts_with("node1, node2: mfsmaster 3.0.97 ignores disable=")), "{told:#?}");
    }

    #[test]
    fn masters_that_let_every_chunkserver_in_are_told() {
        let mut world = World::new();
        world.cluster.moosefs.version = VersionLine::V2;
        for node in ["node1", "node2"] {
            world.installed(node, "moosefs-master", "2.0.91-1");
        }
        let told = notes(&world.cluster, &world.state);
        let note = told.iter().find(|note| note.contains("AUTH_CODE")).unwrap();
        assert!(note.starts_with("node1, node2: MooseFS 2.0.91 cannot refuse chunkservers"), "{note}");
        assert!(note.ends_with("`mfsctl upgrade all --to 3.0` fixes this"), "{note}");
    }

    #[test]
    fn a_master_that_cannot_follow_the_other_is_told() {
        let mut world = World::new();
        for (node, version) in [("node1", "3.0.111-1"), ("node2", "3.0.118-1")] {
            world.installed(node, "moosefs-master", version);
        }
        let fix = "`mfsctl upgrade masters --to 3.0.118` fixes this";
        assert_eq!(notes(&world.cluster, &world.state), [format!("node1: MooseFS 3.0.111 cannot take over from 3.0.118 on node2. {fix}")]);
        world.installed("node1", "moosefs-master", "3.0.117-1");
        assert!(notes(&world.cluster, &world.state).is_empty(), "it reads all that the other one writes");
    }

    #[test]
    fn an_interval_that_ends_the_tests_of_chunks_is_told() {
        let mut world = World::new();
        for (version, interval, told) in [("4.57.5-1", "7d", true), ("4.57.5-1", "0s", false), ("4.59.2-1", "7d", false)] {
            world.installed("node3", "moosefs-chunkserver", version);
            world.node("node3").chunkserver.insert("HDD_MIN_TEST_INTERVAL".into(), interval.into());
            let all = notes(&world.cluster, &world.state);
            assert_eq!(all.iter().any(|note| note.starts_with("node3: mfschunkserver 4.57.5 with HDD_MIN")), told, "{interval}: {all:?}");
        }
    }
}
