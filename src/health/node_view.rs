//! Derives the view of a node from its facts. The entry point is [`NodeView::from_facts`].

use std::collections::BTreeSet;
use std::sync::Arc;

use moosefs::metadata::MetadataFileKind;

use super::local::NodeLocalState;
use super::{ClusterReport, HaAgentView, MetaloggerCopyView, NodeView};
use crate::fact::ha_agent::HaAgentFacts;
use crate::fact::ha_report::{PromotionObstacle, REJECTED_SETTINGS_KIND};
use crate::fact::moosefs::MetadataHeader;
use crate::fact::{HostFacts, port_filter};
use crate::inventory::layout::high_availability::KEEPALIVED_UNIT;
use crate::inventory::layout::moosefs::MASTER_UNIT;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::ports::{PortService, node_ports};
use crate::step::moosefs::client::is_mount_served;
use crate::step::moosefs::departure::{self, DepartureStage};
use crate::step::os::firewall::{self, FirewallOpening};

impl NodeView {
    /// Builds the view of a node from its facts. `sent` and `received` are the operator's clock
    /// before and after the survey, in seconds since 1970.
    pub fn from_facts(
        cluster: &Cluster,
        node: &Node,
        facts: &HostFacts,
        sent: f64,
        received: f64,
    ) -> Self {
        let mut view = Self::new(node);
        let departure = departure::recorded_departures(facts);
        view.facts = Arc::new(facts.clone());
        view.removed = departure.stage(None) == Some(DepartureStage::Left);
        view.uname = Some(facts.system.hostname.clone());
        view.clock_offset_ms = Some(clock_offset_ms(facts.system.epoch, sent, received));
        if node.has_role(NodeRole::Master) {
            view.drbd = facts.drbd.resource(cluster).cloned();
            view.drbd_log = facts.drbd.kernel_log.last().cloned();
            view.agent = Some(build_agent_view(
                &facts.ha_agent,
                find_promotion_obstacles(facts, view.is_primary()),
            ));
            view.vip_present = Some(facts.network.has_address(cluster.vip.address));
            view.volume_mounted = Some(
                facts
                    .mounts
                    .mounted_at(&cluster.mount_point)
                    .is_some_and(|m| m.source == cluster.drbd.device),
            );
            view.master_running = Some(facts.moosefs.is_running("mfsmaster"));
            view.maintenance_expiries = facts.maintenance.clone();
            view.switchover = facts.switchover.clone();
            view.drill = facts.drill.clone();
            view.master_enabled = Some(facts.units.get(MASTER_UNIT).is_enabled());
        }

        if node.has_role(NodeRole::Metalogger) {
            view.metalogger_running = Some(facts.moosefs.is_running("mfsmetalogger"));
            view.metalogger_copy = Some(build_metalogger_copy_view(facts));
        }
        if node.has_role(NodeRole::Chunkserver) {
            view.chunkserver_running = Some(facts.moosefs.is_running("mfschunkserver"));
            view.expected_disks
                .retain(|path| departure.stage(Some(path)) != Some(DepartureStage::Left));
        }

        view.local = Some(NodeLocalState::from_facts(cluster, node, facts));
        for mount in &mut view.mounts {
            let mounted = facts.client_mount(&mount.path).is_some();
            mount.mounted = Some(mounted || facts.mounts.has_automount_at(&mount.path));
            mount.responds =
                facts.moosefs.mount_space.get(&mount.path).filter(|_| mounted).map(Option::is_some);
            mount.served = node.mounts.iter().any(|expected| {
                expected.path == mount.path && is_mount_served(cluster, expected, facts)
            });
        }
        view
    }
}

/// The maximum age of a standby's readiness check, which runs every minute.
const MAX_READINESS_AGE_SECS: u64 = 300;

/// Returns what would prevent a healthy standby from taking over, according to its own readiness
/// check and keepalived's last request. It is empty for a master that is Primary, unhealthy,
/// stopped or paused.
fn find_promotion_obstacles(facts: &HostFacts, primary: Option<bool>) -> Vec<PromotionObstacle> {
    let agent_facts = &facts.ha_agent;
    if primary != Some(false)
        || agent_facts.healthy != Some(true)
        || agent_facts.planned_stop.is_some()
        || agent_facts.hold.is_some()
    {
        return Vec::new();
    }

    let mut obstacles =
        agent_facts.readiness.as_ref().map(|r| r.obstacles.clone()).unwrap_or_default();
    // The readiness check may be a minute old, so take the rejected settings from the latest trial.
    obstacles.retain(|l| l.kind != REJECTED_SETTINGS_KIND);
    obstacles.extend(
        agent_facts
            .trial
            .iter()
            .flat_map(|tried| &tried.rejections)
            .map(|refused| PromotionObstacle::new(REJECTED_SETTINGS_KIND, refused.clone())),
    );
    if let Some(ready) = agent_facts.readiness.as_ref().filter(|r| r.age > MAX_READINESS_AGE_SECS) {
        obstacles.push(PromotionObstacle::new(
            "look",
            format!(
                "the node has not checked for {} min whether it could take over",
                ready.age / 60
            ),
        ));
    }

    if obstacles.iter().any(|l| l.kind == "keepalived") {
        return obstacles;
    }
    let keepalived = facts.units.get(KEEPALIVED_UNIT);
    match agent_facts.requested_role.as_deref() {
        _ if !keepalived.is_active() => {
            obstacles.push(PromotionObstacle::new(
                "keepalived",
                "keepalived is not running, so this node cannot be elected".to_owned(),
            ));
        }
        Some("master" | "backup" | "undecided") => {}
        requested_role => {
            let last_message = requested_role
                .map_or_else(|| "no message yet".to_owned(), |w| format!("its last message: {w}"));
            obstacles.push(PromotionObstacle::new(
                "keepalived",
                format!(
                    "keepalived would not elect this node although it is healthy ({last_message})"
                ),
            ));
        }
    }
    obstacles
}

/// Returns an obstacle if the standby's firewall blocks ports of the master role that the active
/// master's does not.
///
/// Nothing listens on the standby, so only its rules can show this. mfsctl does not understand all
/// hand-written rules, but it reads those of both masters in the same way, so only a difference
/// counts.
pub fn standby_firewall_obstacle(
    report: &ClusterReport,
    active: &NodeView,
    standby: &NodeView,
) -> Option<PromotionObstacle> {
    let closed = |view: &NodeView| {
        Some(blocked_master_ports(
            &report.inventory,
            view.local.as_ref().and(report.inventory_node(view))?,
            &view.facts,
        ))
    };
    let blocked: Vec<String> = closed(standby)?.difference(&closed(active)?).cloned().collect();
    let reason =
        format!("its firewall blocks {}, that of {} does not", blocked.join(", "), active.name);
    (!blocked.is_empty()).then(|| PromotionObstacle::new("firewall", reason))
}

/// Returns the ports of the master role that a node's firewall or port filter closes to another node
/// that needs them. It is empty if mfsctl does not manage firewalls.
///
/// The ports of the web monitor, the witnesses and the jobs are left out, because no file access
/// depends on them. So are the ports of other roles, which may differ between the masters, and the
/// metalogger port if only a warm standby or a backup needs it.
fn blocked_master_ports(cluster: &Cluster, node: &Node, facts: &HostFacts) -> BTreeSet<String> {
    if !cluster.firewall {
        return BTreeSet::new();
    }

    let peer = cluster.peer(node).address;
    let mut needed = vec![FirewallOpening { port: None, source: Some(peer.into()) }];
    let mut blocked = Vec::new();
    for port in node_ports(cluster, node) {
        let connects = |other: &&Node| match port.service {
            PortService::Metaloggers => other.has_role(NodeRole::Metalogger),
            PortService::Clients | PortService::Chunkservers | PortService::Replication => {
                port.admits(other.address)
            }
            PortService::Chunks
            | PortService::WebMonitor
            | PortService::Votes
            | PortService::Jobs => false,
        };
        for other in cluster.nodes.iter().filter(|other| other.name != node.name).filter(connects) {
            let opening = FirewallOpening::tcp(port.number, other.address.into());
            let is_filtered = port_filter::is_blocked(facts, port.number, other.address);
            if is_filtered { &mut blocked } else { &mut needed }.push(opening);
        }
    }

    blocked.extend(firewall::find_closed_among(cluster, node, facts, needed));
    blocked.iter().map(|opening| FirewallOpening { source: None, ..*opening }.to_string()).collect()
}

/// Builds the view of a master's HA agent, including the texts that summarize its state.
fn build_agent_view(agent_facts: &HaAgentFacts, obstacles: Vec<PromotionObstacle>) -> HaAgentView {
    let requested_role = agent_facts
        .requested_role
        .as_deref()
        .map_or_else(String::new, |w| format!(", requested role {w}"));
    let reason = &agent_facts.unhealthy_reason;
    let details = format_agent_details(agent_facts, &obstacles);

    let note = match agent_facts.healthy {
        Some(true) => format!("healthy{requested_role}{details}"),
        Some(false) => format!("NOT healthy: {reason}{requested_role}{details}"),
        None => "does not run".to_owned(),
    };

    // Every switchover, start and resync passes through these states, so they must not alarm.
    let summary = match agent_facts.healthy {
        Some(true) => format!("healthy{details}"),
        Some(false) if reason.is_empty() => format!("not ready{details}"),
        Some(false) => format!("not ready: {reason}{details}"),
        None => note.clone(),
    };

    HaAgentView {
        healthy: agent_facts.healthy == Some(true),
        note,
        summary,
        unhealthy_reason: agent_facts.unhealthy_reason(),
        restore_advice: agent_facts.codes.classify(reason),
        holds_votes: agent_facts.holds_votes && agent_facts.healthy.is_some(),
        hold: agent_facts.hold.clone(),
        space: agent_facts.space.clone(),
        obstacles,
    }
}

/// Formats what follows an agent's health: its votes, its pause and the obstacles to a promotion.
/// Each part begins with a comma.
fn format_agent_details(agent_facts: &HaAgentFacts, obstacles: &[PromotionObstacle]) -> String {
    let mut details = String::new();
    if agent_facts.holds_votes {
        details += ", holds the votes";
    }
    if let Some(hold) = &agent_facts.hold {
        details += &format!(", paused ({} left)", hold.format_remaining());
    }

    // Settings that mfsmaster rejects have a rule of their own.
    let others: Vec<PromotionObstacle> = obstacles
        .iter()
        .filter(|obstacle| obstacle.kind != REJECTED_SETTINGS_KIND)
        .cloned()
        .collect();
    if !others.is_empty() {
        details += &format!(", but could not take over: {}", join_obstacle_reasons(&others));
    }
    details
}

/// Joins the reasons of the obstacles into one line.
pub fn join_obstacle_reasons(obstacles: &[PromotionObstacle]) -> String {
    obstacles.iter().map(|l| l.reason.as_str()).collect::<Vec<_>>().join("; ")
}

/// Builds the view of a metalogger's copy of the metadata from the files in its directory.
fn build_metalogger_copy_view(facts: &HostFacts) -> MetaloggerCopyView {
    let directory = &facts.moosefs.metalogger;
    // `as` saturates
    let age = |name: &str| {
        directory
            .files
            .get(name)
            .map(|f| (facts.system.epoch as i64).saturating_sub(f.modified).max(0))
    };
    let saved_version = match directory.headers.get("metadata_ml.mfs.back") {
        Some(MetadataHeader::Saved { version, .. }) => Some(*version),
        _ => None,
    };
    let finished = directory.files.keys().filter(|name| {
        matches!(MetadataFileKind::from_name(name), MetadataFileKind::MetaloggerChangelog(1..))
    });
    MetaloggerCopyView {
        next_change: facts
            .moosefs
            .metalogger_last_change
            .map(|id| id.saturating_add(1))
            .max(saved_version),
        change_age: age("changelog_ml.0.mfs").or_else(|| age("changelog_ml.1.mfs")),
        saved_version,
        saved_age: saved_version.and_then(|_| age("metadata_ml.mfs.back")),
        oldest_age: finished.filter_map(|name| age(name)).max(),
    }
}

/// Returns the smallest offset in milliseconds that explains a clock value which was `read` at some
/// moment between `sent` and `received`. It is 0 if the value lies within that interval.
pub fn clock_offset_ms(read: f64, sent: f64, received: f64) -> i64 {
    let offset = if read > received {
        read - received
    } else if read < sent {
        read - sent
    } else {
        0.0
    };
    // `as` saturates
    (offset * 1000.0).round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_note_summarizes_its_state() {
        let fit = HaAgentFacts {
            healthy: Some(true),
            requested_role: Some("master".into()),
            holds_votes: true,
            ..HaAgentFacts::default()
        };
        let view = |healthy: bool, note: &str, summary: &str| HaAgentView {
            healthy,
            note: note.into(),
            summary: summary.into(),
            unhealthy_reason: (!healthy).then_some(agent_status::UnhealthyReason::Other),
            restore_advice: Default::default(),
            holds_votes: healthy,
            hold: None,
            space: None,
            obstacles: Vec::new(),
        };

        assert_eq!(
            build_agent_view(&fit, Vec::new()),
            view(
                true,
                "healthy, requested role master, holds the votes",
                "healthy, holds the votes"
            )
        );

        let unfit = HaAgentFacts {
            healthy: Some(false),
            unhealthy_reason: "disk Diskless".into(),
            ..HaAgentFacts::default()
        };
        assert_eq!(
            build_agent_view(&unfit, Vec::new()),
            view(false, "NOT healthy: disk Diskless", "not ready: disk Diskless")
        );
        assert!(!build_agent_view(&HaAgentFacts::default(), Vec::new()).healthy);
    }

    #[test]
    fn the_restore_advice_comes_from_the_code_of_the_reason() {
        let mut facts = HaAgentFacts { unhealthy_reason: "reworded".into(), ..Default::default() };
        facts.codes.add_lines("fault:promotion-failed reworded\nrepair-volume reworded");

        let advice = build_agent_view(&facts, Vec::new()).restore_advice;

        assert_eq!(advice, agent_status::RestoreAdvice::RepairVolume);
    }

    /// A healthy standby cannot take over if keepalived would not elect it, or if its promotion
    /// would fail.
    #[test]
    fn healthy_standby_may_still_have_promotion_obstacles() {
        let takeover = HaAgentFacts {
            healthy: Some(true),
            requested_role: Some("backup".into()),
            ..HaAgentFacts::default()
        };
        let mut facts = HostFacts { ha_agent: takeover, ..HostFacts::default() };
        let reasons = |facts: &HostFacts| {
            join_obstacle_reasons(&find_promotion_obstacles(facts, Some(false)))
        };
        assert!(reasons(&facts).contains("keepalived is not running"));

        let running = crate::fact::unit::UnitFacts {
            load: "loaded".into(),
            active: "active".into(),
            ..Default::default()
        };
        facts.units.0.insert(KEEPALIVED_UNIT.to_owned(), running);
        assert_eq!(reasons(&facts), "");

        for (wish, expected) in [
            (Some("fault"), "its last message: fault"),
            (Some("stop"), "its last message: stop"),
            (None, "no message yet"),
        ] {
            facts.ha_agent.requested_role = wish.map(str::to_owned);
            assert!(reasons(&facts).contains(expected), "{}", reasons(&facts));
            assert!(
                find_promotion_obstacles(&facts, Some(true)).is_empty(),
                "whoever serves is judged otherwise"
            );
        }

        facts.ha_agent.requested_role = Some("backup".into());
        let ready = |age, kind: &str| crate::fact::ha_report::StandbyReadiness {
            age,
            obstacles: PromotionObstacle::parse(kind, &Default::default()).into_iter().collect(),
        };
        facts.ha_agent.readiness = Some(ready(59, "account there is no user mfs"));
        assert_eq!(reasons(&facts), "there is no user mfs");
        assert!(
            build_agent_view(&facts.ha_agent, find_promotion_obstacles(&facts, Some(false)))
                .note
                .ends_with("but could not take over: there is no user mfs")
        );

        facts.ha_agent.readiness = Some(ready(601, ""));
        assert_eq!(
            reasons(&facts),
            "the node has not checked for 10 min whether it could take over"
        );

        facts.ha_agent.healthy = Some(false);
        assert!(
            find_promotion_obstacles(&facts, Some(false)).is_empty(),
            "that it is not healthy is reported already"
        );
    }

    #[test]
    fn master_view_is_derived_from_facts() {
        let mut world = crate::step::testing::StepFixture::new();
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        let mut facts = world.facts_mut("node1").clone();
        let cluster = world.cluster;
        facts.system.epoch = 100.0;
        facts.drbd.status = crate::fact::drbd_status::parse_drbd_status(
            include_str!("../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt"),
            "",
        )
        .unwrap();

        let view = NodeView::from_facts(&cluster, &cluster.nodes[0], &facts, 99.0, 101.0);
        assert_eq!(*view.facts, facts);
        assert_eq!(
            (view.is_primary(), view.volume_mounted, view.vip_present),
            (Some(true), Some(true), Some(false))
        );
        assert_eq!(
            (view.master_running, view.master_enabled, view.metalogger_running),
            (Some(false), Some(false), Some(false))
        );
        assert_eq!((view.chunkserver_running, view.clock_offset_ms), (None, Some(0)));

        facts.mounts.mounted[0].source = "/dev/sdb1".into();
        assert_eq!(
            NodeView::from_facts(&cluster, &cluster.nodes[0], &facts, 99.0, 101.0).volume_mounted,
            Some(false)
        );
    }

    #[test]
    fn closed_ports_are_those_that_files_depend_on() {
        let mut cluster = crate::step::testing::reference_cluster();
        cluster.nodes[1].roles.insert(NodeRole::Chunkserver);
        let mut facts = HostFacts::default();
        facts.firewall.backend = crate::fact::firewall::FirewallBackend::Ufw;
        let closed = blocked_master_ports(&cluster, &cluster.nodes[1], &facts);
        assert!(closed.contains("9421/tcp") && closed.contains("vrrp"), "{closed:?}");
        assert!(!closed.contains("9425/tcp") && !closed.contains("9422/tcp"), "{closed:?}");
        cluster.firewall = false;
        assert!(blocked_master_ports(&cluster, &cluster.nodes[1], &facts).is_empty());
    }

    #[test]
    fn mount_served_by_this_master_is_distinguished_from_others() {
        use std::net::Ipv4Addr;

        use crate::fact::moosefs::FilesystemSpace;
        let cluster = crate::step::testing::reference_cluster();
        let mut facts = HostFacts::default();
        let mut observe = |master: &str, address: Ipv4Addr, space: Option<FilesystemSpace>| {
            facts.moosefs.masters = [(9421, [address].into())].into();
            let source = format!("mfs#{master}:9421");
            let target = "/mnt/mfs".into();
            facts.mounts.mounted = vec![crate::fact::mount::MountEntry {
                source,
                target,
                fs: "fuse".into(),
                options: Vec::new(),
            }];
            facts.moosefs.mount_space.insert("/mnt/mfs".into(), space);
            let view =
                NodeView::from_facts(&cluster, cluster.node("node7").unwrap(), &facts, 0.0, 0.0);
            (view.mounts[0].responds, view.mounts[0].served)
        };
        let vip = cluster.vip.address;
        let other = Ipv4Addr::new(10, 0, 0, 9);
        let full = Some(FilesystemSpace { total: 1, available: 0 });
        assert_eq!(observe("mfsmaster", vip, full), (Some(true), true));
        assert_eq!(observe("archive", vip, full), (Some(true), false), "another cluster serves it");
        assert_eq!(
            observe("mfsmaster", other, full),
            (Some(true), false),
            "another cluster serves it, whose master has the same name"
        );
        assert_eq!(
            observe("mfsmaster", vip, Some(FilesystemSpace::default())),
            (Some(true), false),
            "the master refuses it"
        );
        assert_eq!(observe("mfsmaster", vip, None), (Some(false), false));
    }

    #[test]
    fn metalogger_copy_view_has_versions_and_ages() {
        use crate::fact::moosefs::MetadataFileStat;
        let mut facts = HostFacts::default();
        facts.system.epoch = 1000.7;
        assert_eq!(build_metalogger_copy_view(&facts), MetaloggerCopyView::default());

        let file = |modified| MetadataFileStat { modified, ..MetadataFileStat::default() };
        facts.moosefs.metalogger.files.insert("changelog_ml.0.mfs".into(), file(990));
        facts.moosefs.metalogger.files.insert("metadata_ml.mfs.back".into(), file(400));
        facts.moosefs.metalogger_last_change = Some(41);

        // Without a full copy nothing can be restored, but the received changes are still reported.
        let view = build_metalogger_copy_view(&facts);
        assert_eq!(
            (view.next_change, view.change_age, view.saved_version, view.saved_age),
            (Some(42), Some(10), None, None)
        );

        let saved = MetadataHeader::Saved { format: "MFSM 2.0".into(), version: 50, id: 1 };
        facts.moosefs.metalogger.headers.insert("metadata_ml.mfs.back".into(), saved);
        let view = build_metalogger_copy_view(&facts);
        assert_eq!(
            (view.next_change, view.saved_version, view.saved_age),
            (Some(50), Some(50), Some(600))
        );
        assert_eq!((view.changes_behind(60), view.changes_behind(49)), (Some(10), Some(0)));

        // MooseFS 4.56.5 to 4.57.4 never starts a second changelog, so nothing is deleted.
        assert_eq!(view.oldest_age, None);
        for (name, modified) in [
            ("changelog_ml.1.mfs", 800),
            ("changelog_ml.10.mfs", 300),
            ("changelog_ml_back.1.mfs", 200),
        ] {
            facts.moosefs.metalogger.files.insert(name.into(), file(modified));
        }
        assert_eq!(build_metalogger_copy_view(&facts).oldest_age, Some(700));
    }

    #[test]
    fn only_what_the_round_trip_cannot_explain_is_an_offset() {
        assert_eq!(clock_offset_ms(100.2, 100.0, 100.5), 0);
        assert_eq!(clock_offset_ms(103.0, 100.0, 100.5), 2500);
        assert_eq!(clock_offset_ms(97.5, 100.0, 100.5), -2500);
    }

    #[test]
    fn a_port_that_only_the_warm_standby_needs_does_not_count_as_blocked() {
        let mut world = crate::step::testing::StepFixture::new();
        world.facts_mut("node1").firewall.backend = crate::fact::firewall::FirewallBackend::Ufw;
        let facts = world.facts_mut("node1").clone();
        let is_blocked = |cluster: &Cluster| {
            blocked_master_ports(cluster, cluster.node("node1").unwrap(), &facts)
                .contains("9419/tcp")
        };
        assert!(is_blocked(&world.cluster));
        world.node_mut("node2").roles.remove(&NodeRole::Metalogger);
        assert!(!is_blocked(&world.cluster));
    }

    #[test]
    fn a_master_that_has_just_stepped_down_is_described_calmly() {
        let stepped_down = HaAgentFacts {
            healthy: Some(false),
            requested_role: Some("fault".into()),
            ..HaAgentFacts::default()
        };

        assert_eq!(build_agent_view(&stepped_down, Vec::new()).summary, "not ready");
    }
}
