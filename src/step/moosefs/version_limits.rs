//! Describes what a cluster lacks because of its installed MooseFS versions. No action can fix
//! that, so it is reported with the plan. The entry point is [`version_limit_notes`].

use std::collections::BTreeMap;

use moosefs::protocol::ReleaseVersion;

use crate::fact::HostFacts;
use crate::fact::capability::{self, Capability, ExternalProgram};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::model::{Cluster, DaemonSettings, KEEP_ATTRIBUTES_OPTION, Node, NodeRole};
use crate::step::{ClusterState, facts_of};

/// The settings that were added after 3.0.97, each with the first version that reads it.
const ADDED_SETTINGS: &[(&str, ReleaseVersion)] = &[
    ("ALLOW_STARTING_WITH_INVALID_DISKS", ReleaseVersion::new(3, 0, 109)),
    ("CHANGELOG_SAVE_MODE", ReleaseVersion::new(3, 0, 104)),
    ("CHUNKS_PER_REGISTER_PACKET", ReleaseVersion::new(3, 0, 113)),
    ("CHUNKS_UNIQUE_MODE", ReleaseVersion::new(3, 0, 104)),
    ("CREATIONS_RESPECT_TOPOLOGY", ReleaseVersion::new(3, 0, 113)),
    ("CS_DAYS_TO_REMOVE_UNUSED", ReleaseVersion::new(3, 0, 107)),
    ("HDD_FADVISE_MIN_TIME", ReleaseVersion::new(3, 0, 101)),
    ("HDD_HIGH_SPEED_REBALANCE_LIMIT", ReleaseVersion::new(3, 0, 103)),
    ("HDD_KEEP_DUPLICATES_HOURS", ReleaseVersion::new(3, 0, 110)),
    ("HDD_MIN_TEST_INTERVAL", ReleaseVersion::new(3, 0, 101)),
    ("HDD_RR_CHUNK_COUNT", ReleaseVersion::new(3, 0, 110)),
    ("HDD_TEST_SPEED", ReleaseVersion::new(3, 0, 103)),
    ("INODE_REUSE_DELAY", ReleaseVersion::new(3, 0, 116)),
    ("MAX_ALLOWED_HARD_LINKS", ReleaseVersion::new(3, 0, 107)),
    ("REPLICATIONS_RESPECT_TOPOLOGY", ReleaseVersion::new(3, 0, 101)),
    ("RESERVE_SPACE", ReleaseVersion::new(3, 0, 103)),
];
/// The settings that were removed, each with the first version that no longer reads it.
const REMOVED_SETTINGS: &[(&str, ReleaseVersion)] = &[
    ("REPLICATIONS_DELAY_DISCONNECT", ReleaseVersion::new(3, 0, 101)),
    ("WORKERS_QUEUE_LENGTH", ReleaseVersion::new(3, 0, 114)),
];
/// The settings whose maximum was raised, each with the old maximum and the first version that
/// accepts more.
const CAPPED_SETTINGS: &[(&str, u64, ReleaseVersion)] =
    &[("CHANGELOG_PRESERVE_SECONDS", 3600, ReleaseVersion::new(3, 0, 106))];

/// Returns a clause for each of `settings` that `version` ignores or caps, such as "ignores the
/// setting X, which 3.0.109 reads".
fn describe_ignored_settings(version: ReleaseVersion, settings: &DaemonSettings) -> Vec<String> {
    let is_set = |key: &str| settings.contains_key(key);
    let too_new = ADDED_SETTINGS.iter().filter(|(key, since)| version < *since && is_set(key));
    let removed = REMOVED_SETTINGS.iter().filter(|(key, until)| version >= *until && is_set(key));
    let too_new =
        too_new.map(|(key, since)| format!("ignores the setting {key}, which {since} reads"));
    let removed = removed
        .map(|(key, until)| format!("ignores the setting {key}, which was removed in {until}"));
    let number = |key: &str| settings.get(key).and_then(|value| value.parse::<u64>().ok());
    let capped = CAPPED_SETTINGS
        .iter()
        .filter(|(key, maximum, until)| version < *until && number(key) > Some(*maximum));
    let capped = capped.map(|(key, maximum, until)| {
        format!("uses at most {maximum} for the setting {key}; {until} allows more")
    });
    too_new.chain(removed).chain(capped).collect()
}

/// Returns whether this version of mfsmaster obeys the export option `disable=`.
pub(super) fn supports_export_disable(version: ReleaseVersion) -> bool {
    version >= ReleaseVersion::new(4, 21, 0)
        || (version.major < 4 && version >= ReleaseVersion::new(3, 0, 112))
}

/// Returns whether a setting is present and is not a form of zero, such as `0` or `0s`.
fn is_nonzero_duration(setting: Option<&String>) -> bool {
    setting.is_some_and(|time| time.contains(|c: char| c.is_ascii_digit() && c != '0'))
}

/// The capabilities whose absence has a cost. For all others mfsctl achieves the same in another
/// way.
const CAPABILITIES_WITHOUT_WORKAROUND: &[&Capability] = &[
    &capability::SYNCED_CHANGES,
    &capability::AUTH_CODE_CHECK,
    &capability::INVALID_DISKS,
    &capability::RACK_NAMES,
    &capability::REPLICAS_APART,
];

/// Returns one sentence for each limitation of the installed versions, with the affected nodes and
/// the remedy if there is one.
pub fn version_limit_notes(cluster: &Cluster, state: &ClusterState) -> Vec<String> {
    let mut notes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in &cluster.nodes {
        let Some(Ok(facts)) = state.get(&node.name) else { continue };
        let mut node_notes = missing_capability_notes(cluster, node, facts);
        node_notes.extend(takeover_note(cluster, state, node, facts));
        node_notes.extend(setting_notes(cluster, node, facts));

        for text in node_notes {
            notes.entry(text).or_default().push(&node.name);
        }
    }
    notes.into_iter().map(|(text, nodes)| format!("{}: {text}", nodes.join(", "))).collect()
}

/// Describes the capabilities that the node lacks and that have no workaround.
fn missing_capability_notes(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<String> {
    let mut notes = Vec::new();
    let applies_to_node = |capability: &&'static Capability| match capability.program {
        _ if **capability == capability::SYNCED_CHANGES && facts.ha_agent.has_proven_flushes() => {
            false
        }
        _ if **capability == capability::RACK_NAMES => {
            node.has_role(NodeRole::Master) && cluster.topology.iter().any(|e| e.switch.is_name())
        }
        _ if **capability == capability::REPLICAS_APART => {
            node.has_role(NodeRole::Master) && cluster.has_shared_machines()
        }
        capability::ExternalProgram::Master => node.has_role(NodeRole::Master),
        _ => node.chunkservers().any(|server| server.disks().count() > 1),
    };

    for lack in CAPABILITIES_WITHOUT_WORKAROUND
        .iter()
        .copied()
        .filter(applies_to_node)
        .filter_map(|capability| facts.missing_capability(capability))
    {
        let upgrade = capability::upgrade_command(cluster.moosefs.version);
        notes.push(format!(
            "{lack}; without it {}. `{upgrade}` fixes this",
            lack.capability.without
        ));
    }
    notes
}

/// Returns a note if the node is a master whose version cannot take over from its peer's.
fn takeover_note(
    cluster: &Cluster,
    state: &ClusterState,
    node: &Node,
    facts: &HostFacts,
) -> Option<String> {
    let peer = cluster.peer(node);
    let peer_version =
        facts_of(state, &peer.name).and_then(|facts| facts.version_of(ExternalProgram::Master));
    let both = facts
        .version_of(ExternalProgram::Master)
        .zip(peer_version)
        .filter(|_| node.has_role(NodeRole::Master));
    let (own_version, later) =
        both.filter(|(own_version, later)| !capability::can_take_over_from(*own_version, *later))?;

    let fix = format!("`mfsctl upgrade masters --to-version {later}` fixes this");
    Some(format!("MooseFS {own_version} cannot take over from {later} on {}. {fix}", peer.name))
}

/// Describes the settings that the node's daemons ignore or mishandle in their installed versions.
fn setting_notes(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<String> {
    let mut notes = Vec::new();
    let daemons = [
        (NodeRole::Master, MooseFsDaemon::Master, ExternalProgram::Master, &cluster.moosefs.master),
        (
            NodeRole::Metalogger,
            MooseFsDaemon::Metalogger,
            ExternalProgram::Metalogger,
            &node.metalogger,
        ),
    ];
    let chunkservers = node.chunkservers().map(|server| {
        (
            NodeRole::Chunkserver,
            MooseFsDaemon::Chunkserver,
            ExternalProgram::Chunkserver,
            server.settings(),
        )
    });

    for (_, daemon, program, settings) in
        daemons.into_iter().chain(chunkservers).filter(|(role, ..)| node.has_role(*role))
    {
        let Some(version) = facts.version_of(program) else { continue };
        let mut options = cluster.exports.iter().flat_map(|export| &export.options);
        let disables = options.any(|o| o.starts_with("disable=") && o != KEEP_ATTRIBUTES_OPTION);
        if program == ExternalProgram::Master && disables && !supports_export_disable(version) {
            notes.push(format!(
                "mfsmaster {version} ignores disable= in exports: clients may do what it forbids"
            ));
        }

        if capability::chunkserver_never_tests_chunks(version)
            && is_nonzero_duration(settings.get("HDD_MIN_TEST_INTERVAL"))
        {
            notes.push(format!(
                "mfschunkserver {version} with HDD_MIN_TEST_INTERVAL never checks for corrupt \
                 chunks: remove that setting"
            ));
        }

        for ignored in describe_ignored_settings(version, settings) {
            notes.push(format!("{} {version} {ignored}", daemon.program()));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::VersionLine;
    use crate::step::testing::StepFixture;

    #[test]
    fn added_removed_and_capped_settings_are_reported() {
        let of = |patch, key: &str| {
            describe_ignored_settings(
                ReleaseVersion::new(3, 0, patch),
                &DaemonSettings::from([(key.to_owned(), "1".to_owned())]),
            )
            .len()
        };
        assert_eq!((of(97, "WORKERS_QUEUE_LENGTH"), of(117, "WORKERS_QUEUE_LENGTH")), (0, 1));
        assert_eq!(
            (of(97, "HDD_TEST_SPEED"), of(103, "HDD_TEST_SPEED"), of(97, "ATIME_MODE")),
            (1, 0, 0)
        );

        let kept = |patch, seconds: &str| {
            describe_ignored_settings(
                ReleaseVersion::new(3, 0, patch),
                &DaemonSettings::from([(
                    "CHANGELOG_PRESERVE_SECONDS".to_owned(),
                    seconds.to_owned(),
                )]),
            )
        };

        assert_eq!(
            kept(105, "7200"),
            ["uses at most 3600 for the setting CHANGELOG_PRESERVE_SECONDS; 3.0.106 allows more"]
        );
        assert!(kept(105, "3600").is_empty() && kept(106, "7200").is_empty());

        // The option was introduced separately in both version lines.
        let of =
            |major, minor, patch| supports_export_disable(ReleaseVersion::new(major, minor, patch));
        assert!(!of(3, 0, 97) && of(3, 0, 112) && !of(4, 20, 0) && of(4, 21, 0));
    }

    #[test]
    fn each_limitation_is_reported_once_with_its_nodes() {
        let mut world = StepFixture::new();
        assert!(
            version_limit_notes(&world.cluster, &world.state).is_empty(),
            "nothing is installed"
        );

        for (node, package) in [
            ("node1", "moosefs-master"),
            ("node2", "moosefs-master"),
            ("node3", "moosefs-chunkserver"),
        ] {
            world.install_package(node, package, "3.0.97-1.rhsystemd");
        }

        world.cluster.moosefs.master.insert("RESERVE_SPACE".into(), "1GiB".into());
        let reported = version_limit_notes(&world.cluster, &world.state);
        assert_eq!(reported.len(), 2, "{reported:#?}");
        assert!(
            reported[0].starts_with("node1, node2: MooseFS 3.0.97 cannot flush every change"),
            "{reported:#?}"
        );
        assert!(
            reported[0].contains("3.0.104 can") && reported[0].contains("half a minute"),
            "{reported:#?}"
        );
        assert_eq!(
            reported[1],
            "node1, node2: mfsmaster 3.0.97 ignores the setting RESERVE_SPACE, which 3.0.103 reads"
        );

        world.cluster.exports[0].options.push("disable=unlink".into());
        let reported = version_limit_notes(&world.cluster, &world.state);
        assert!(
            reported
                .iter()
                .any(|note| note.starts_with("node1, node2: mfsmaster 3.0.97 ignores disable=")),
            "{reported:#?}"
        );
    }

    #[test]
    fn the_missing_flush_is_reported_until_group_commit_has_proven_itself() {
        let mut world = StepFixture::new();
        world.install_package("node1", "moosefs-master", "3.0.97-1");

        for (state, flushes, notes) in [
            ("restart-pending", 0, 1),
            ("unsupported", 0, 1),
            ("active", 0, 1),
            ("active", 1, 0),
            ("ready", 0, 0),
        ] {
            let status = format!(
                "state={state}\n\
                 reason=\n\
                 updated_at=0\n\
                 total=1 {flushes} 1\n\
                 recent=0 0 0"
            );
            world.facts_mut("node1").ha_agent.group_commit =
                agent_status::GroupCommitStatus::parse(&status, 0);
            assert_eq!(version_limit_notes(&world.cluster, &world.state).len(), notes, "{status}");
        }
    }

    #[test]
    fn masters_without_auth_code_support_are_reported() {
        let mut world = StepFixture::new();
        world.cluster.moosefs.version = VersionLine::V2;
        for node in ["node1", "node2"] {
            world.install_package(node, "moosefs-master", "2.0.91-1");
        }
        let reported = version_limit_notes(&world.cluster, &world.state);
        let note = reported.iter().find(|note| note.contains("AUTH_CODE")).unwrap();
        assert!(
            note.starts_with("node1, node2: MooseFS 2.0.91 cannot refuse chunkservers"),
            "{note}"
        );
        assert!(note.ends_with("`mfsctl upgrade all --to-version 3.0` fixes this"), "{note}");
    }

    #[test]
    fn master_too_old_to_take_over_is_reported() {
        let mut world = StepFixture::new();
        for (node, version) in [("node1", "3.0.111-1"), ("node2", "3.0.118-1")] {
            world.install_package(node, "moosefs-master", version);
        }
        let fix = "`mfsctl upgrade masters --to-version 3.0.118` fixes this";
        assert_eq!(
            version_limit_notes(&world.cluster, &world.state),
            [format!("node1: MooseFS 3.0.111 cannot take over from 3.0.118 on node2. {fix}")]
        );
        world.install_package("node1", "moosefs-master", "3.0.117-1");
        assert!(
            version_limit_notes(&world.cluster, &world.state).is_empty(),
            "it reads all that the other one writes"
        );
    }

    #[test]
    fn interval_that_disables_chunk_tests_is_reported() {
        let mut world = StepFixture::new();
        for (version, interval, expected) in
            [("4.57.5-1", "7d", true), ("4.57.5-1", "0s", false), ("4.59.2-1", "7d", false)]
        {
            world.install_package("node3", "moosefs-chunkserver", version);
            world
                .node_mut("node3")
                .chunkserver
                .insert("HDD_MIN_TEST_INTERVAL".into(), interval.into());
            let all = version_limit_notes(&world.cluster, &world.state);
            assert_eq!(
                all.iter()
                    .any(|note| note.starts_with("node3: mfschunkserver 4.57.5 with HDD_MIN")),
                expected,
                "{interval}: {all:?}"
            );
        }
    }
}
