//! From a host's facts to what is shown of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::local::Local;
use super::{AgentView, ClusterReport, CopyView, NodeView};
use crate::fact::HostFacts;
use crate::fact::ha_report::{Lack, REFUSED};
use crate::fact::moosefs::Header;
use crate::fact::takeover::Takeover;
use crate::inventory::layout::moosefs::MASTER_UNIT;
use crate::inventory::layout::takeover::KEEPALIVED_UNIT;
use crate::inventory::model::{Cluster, Node, Role};
use crate::metadata::Kind;
use crate::step::moosefs::client::is_served;
use crate::step::moosefs::leaving::{self, Stage};
use crate::step::os::firewall::{self, Opening};

impl NodeView {
    /// A node as its facts show it. `sent` and `received` are the operator's clock around the survey, seconds since 1970.
    pub fn from_facts(cluster: &Cluster, node: &Node, facts: &HostFacts, sent: f64, received: f64) -> Self {
        let mut view = Self::new(node);
        let departure = leaving::noted(facts);
        view.facts = Arc::new(facts.clone());
        view.left = departure.stage(None) == Some(Stage::Left);
        view.uname = Some(facts.system.hostname.clone());
        view.clock_offset_ms = Some(offset_ms(facts.system.epoch, sent, received));
        if node.is(Role::Master) {
            view.drbd = facts.drbd.resource(cluster).cloned();
            view.drbd_log = facts.drbd.kernel_log.last().cloned();
            view.agent = Some(agent(&facts.takeover, lacks(facts, view.is_primary())));
            view.vip_present = Some(facts.network.has(cluster.vip.address));
            view.volume_mounted = Some(facts.mounts.at(&cluster.mount_point).is_some_and(|m| m.source == cluster.drbd.device));
            view.master_running = Some(facts.moosefs.runs("mfsmaster"));
            view.limits = facts.maintenance.clone();
            view.switchover = facts.switchover.clone();
            view.drill = facts.drill.clone();
            view.master_enabled = Some(facts.units.get(MASTER_UNIT).is_enabled());
        }
        if node.is(Role::Metalogger) {
            view.metalogger_running = Some(facts.moosefs.runs("mfsmetalogger"));
            view.metalogger_copy = Some(copy(facts));
        }
        if node.is(Role::Chunkserver) {
            view.chunkserver_running = Some(facts.moosefs.runs("mfschunkserver"));
            view.disks_wanted.retain(|path| departure.stage(Some(path)) != Some(Stage::Left));
        }
        view.local = Some(Local::of(cluster, node, facts));
        for mount in &mut view.mounts {
            let mounted = facts.client_mount(&mount.path).is_some();
            mount.mounted = Some(mounted || facts.mounts.waits_at(&mount.path));
            mount.answers = facts.moosefs.answers.get(&mount.path).filter(|_| mounted).map(Option::is_some);
            mount.served = node.mounts.iter().any(|wanted| wanted.path == mount.path && is_served(cluster, wanted, facts));
        }
        view
    }
}

/// Longest time since a standby's look at what it would need, which it takes every minute.
const LOOKED_WITHIN: u64 = 300;

/// What would keep a healthy standby from taking over: by its own look, and by what keepalived said last.
fn lacks(facts: &HostFacts, primary: Option<bool>) -> Vec<Lack> {
    let takeover = &facts.takeover;
    if primary != Some(false) || takeover.healthy != Some(true) || takeover.down.is_some() || takeover.hold.is_some() {
        return Vec::new();
    }
    let mut lacks = takeover.ready.as_ref().map(|r| r.lacks.clone()).unwrap_or_default();
    // The look may be a minute old.
    lacks.retain(|l| l.kind != REFUSED);
    lacks.extend(takeover.tried.iter().flat_map(|tried| &tried.refused).map(|refused| Lack::new(REFUSED, refused.clone())));
    if let Some(ready) = takeover.ready.as_ref().filter(|r| r.age > LOOKED_WITHIN) {
        lacks.push(Lack::new("look", format!("it has not checked for {} min whether it could take over", ready.age / 60)));
    }
    if lacks.iter().any(|l| l.kind == "keepalived") {
        return lacks;
    }
    let keepalived = facts.units.get(KEEPALIVED_UNIT);
    match takeover.wish.as_deref() {
        _ if !keepalived.is_active() => {
            lacks.push(Lack::new("keepalived", "keepalived does not run: nobody would elect this node".to_owned()));
        }
        Some("master" | "backup" | "undecided") => {}
        wish => {
            let said = wish.map_or_else(|| "no message yet".to_owned(), |w| format!("its last message: {w}"));
            lacks.push(Lack::new("keepalived", format!("keepalived would not elect this node although it is healthy ({said})")));
        }
    }
    lacks
}

/// What the standby's firewall would keep out when it serves: nothing listens there, so only the rules show it. Not all rules that
/// people make are understood; as those of the active master are read in the same way, only a difference counts.
pub fn shut_in(report: &ClusterReport, active: &NodeView, standby: &NodeView) -> Option<Lack> {
    let closed = |view: &NodeView| Some(closed_ports(&report.inventory, view.local.as_ref().and(report.wanted(view))?, &view.facts));
    let shut: Vec<String> = closed(standby)?.difference(&closed(active)?).cloned().collect();
    let why = format!("its firewall blocks {}, that of {} does not", shut.join(", "), active.name);
    (!shut.is_empty()).then(|| Lack::new("firewall", why))
}

/// What of a master's ports its firewall keeps out; not the web monitor's, on which no file depends. What a node
/// needs for other roles is no difference between two masters.
fn closed_ports(cluster: &Cluster, node: &Node, facts: &HostFacts) -> BTreeSet<String> {
    let master = Node { roles: BTreeSet::from([Role::Master]), ..node.clone() };
    let closed = firewall::closed(cluster, &master, &facts.firewall).filter(|_| cluster.firewall).map(|(_, closed)| closed);
    let needed = closed.into_iter().flatten().filter(|opening| opening.port != Some(cluster.moosefs.cgi_port));
    needed.map(|opening| Opening { from: None, ..opening }.to_string()).collect()
}

fn agent(takeover: &Takeover, lacks: Vec<Lack>) -> AgentView {
    let wish = takeover.wish.as_deref().map_or_else(String::new, |w| format!(", requested role {w}"));
    let votes = if takeover.holding { ", holds the votes" } else { "" };
    let held = takeover.hold.as_ref().map_or_else(String::new, |h| format!(", paused ({} left)", h.remaining()));
    let (healthy, note) = match takeover.healthy {
        Some(true) => (true, format!("healthy{wish}{votes}{held}")),
        Some(false) => (false, format!("NOT healthy: {}{wish}{votes}{held}", takeover.why)),
        None => (false, "does not run".to_owned()),
    };
    // What mfsmaster refuses is told by its own rule.
    let others: Vec<Lack> = lacks.iter().filter(|lack| lack.kind != REFUSED).cloned().collect();
    let note = if others.is_empty() { note } else { format!("{note}, but could not take over: {}", whys(&others)) };
    let (unhealthy_reason, holds_votes) = (takeover.unhealthy_reason(), takeover.holding && takeover.healthy.is_some());
    AgentView { healthy, note, unhealthy_reason, holds_votes, hold: takeover.hold.clone(), space: takeover.space.clone(), lacks }
}

/// What is lacking, in a line.
pub fn whys(lacks: &[Lack]) -> String {
    lacks.iter().map(|l| l.why.as_str()).collect::<Vec<_>>().join("; ")
}

fn copy(facts: &HostFacts) -> CopyView {
    let held = &facts.moosefs.metalogger;
    // `as` saturates
    let age = |name: &str| held.files.get(name).map(|f| (facts.system.epoch as i64).saturating_sub(f.modified).max(0));
    let saved_version = match held.headers.get("metadata_ml.mfs.back") {
        Some(Header::Saved { version, .. }) => Some(*version),
        _ => None,
    };
    let finished = held.files.keys().filter(|name| matches!(Kind::of(name), Kind::LoggerChangelog(1..)));
    CopyView {
        next_change: facts.moosefs.metalogger_last.map(|id| id.saturating_add(1)).max(saved_version),
        change_age: age("changelog_ml.0.mfs").or_else(|| age("changelog_ml.1.mfs")),
        saved_version,
        saved_age: saved_version.and_then(|_| age("metadata_ml.mfs.back")),
        oldest_age: finished.filter_map(|name| age(name)).max(),
    }
}

/// How far a clock read at some moment between `sent` and `received` is surely off, milliseconds.
pub fn offset_ms(read: f64, sent: f64, received: f64) -> i64 {
    let off = if read > received {
        read - received
    } else if read < sent {
        read - sent
    } else {
        0.0
    };
    // `as` saturates
    (off * 1000.0).round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_agents_words() {
        let fit = Takeover { healthy: Some(true), wish: Some("master".into()), holding: true, ..Takeover::default() };
        let view = |healthy: bool, note: &str| AgentView {
            healthy,
            note: note.into(),
            unhealthy_reason: (!healthy).then_some(agent_status::UnhealthyReason::Other),
            holds_votes: healthy,
            hold: None,
            space: None,
            lacks: Vec::new(),
        };
        assert_eq!(agent(&fit, Vec::new()), view(true, "healthy, requested role master, holds the votes"));
        let unfit = Takeover { healthy: Some(false), why: "disk Diskless".into(), ..Takeover::default() };
        assert_eq!(agent(&unfit, Vec::new()), view(false, "NOT healthy: disk Diskless"));
        assert!(!agent(&Takeover::default(), Vec::new()).healthy);
    }

    /// Fit is not enough: nobody would elect it, or it would fail.
    #[test]
    fn a_fit_standby_that_could_not_take_over() {
        let takeover = Takeover { healthy: Some(true), wish: Some("backup".into()), ..Takeover::default() };
        let mut facts = HostFacts { takeover, ..HostFacts::default() };
        let found = |facts: &HostFacts| whys(&lacks(facts, Some(false)));
        assert!(found(&facts).contains("keepalived does not run"));
        let running = crate::fact::unit::Unit { load: "loaded".into(), active: "active".into(), ..Default::default() };
        facts.units.0.insert(KEEPALIVED_UNIT.to_owned(), running);
        assert_eq!(found(&facts), "");
        for (wish, told) in [(Some("fault"), "its last message: fault"), (Some("stop"), "its last message: stop"), (None, "no message yet")]
        {
            facts.takeover.wish = wish.map(str::to_owned);
            assert!(found(&facts).contains(told), "{}", found(&facts));
            assert!(lacks(&facts, Some(true)).is_empty(), "whoever serves is judged otherwise");
        }
        facts.takeover.wish = Some("backup".into());
        let ready =
            |age, kind: &str| crate::fact::ha_report::Ready { age, lacks: Lack::read(kind, &Default::default()).into_iter().collect() };
        facts.takeover.ready = Some(ready(59, "account there is no user mfs"));
        assert_eq!(found(&facts), "there is no user mfs");
        assert!(agent(&facts.takeover, lacks(&facts, Some(false))).note.ends_with("but could not take over: there is no user mfs"));
        facts.takeover.ready = Some(ready(601, ""));
        assert_eq!(found(&facts), "it has not checked for 10 min whether it could take over");
        facts.takeover.healthy = Some(false);
        assert!(lacks(&facts, Some(false)).is_empty(), "that it is not healthy is reported already");
    }

    #[test]
    fn a_master_of_the_reference_cluster() {
        let mut world = crate::step::testing::World::new();
        world.mounted("node1", "/dev/drbd0", "/data/drbd", "xfs");
        let (mut facts, cluster) = (world.facts("node1").clone(), world.cluster);
        facts.system.epoch = 100.0;
        facts.drbd.status =
            crate::fact::drbd_status::parse(include_str!("../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt"), "")
                .unwrap();
        let view = NodeView::from_facts(&cluster, &cluster.nodes[0], &facts, 99.0, 101.0);
        assert_eq!(*view.facts, facts);
        assert_eq!((view.is_primary(), view.volume_mounted, view.vip_present), (Some(true), Some(true), Some(false)));
        assert_eq!((view.master_running, view.master_enabled, view.metalogger_running), (Some(false), Some(false), Some(false)));
        assert_eq!((view.chunkserver_running, view.clock_offset_ms), (None, Some(0)));
        facts.mounts.mounted[0].source = "/dev/sdb1".into();
        assert_eq!(NodeView::from_facts(&cluster, &cluster.nodes[0], &facts, 99.0, 101.0).volume_mounted, Some(false));
    }

    #[test]
    fn closed_ports_are_those_that_files_depend_on() {
        let mut cluster = crate::step::testing::cluster();
        cluster.nodes[1].roles.insert(Role::Chunkserver);
        let mut facts = HostFacts::default();
        facts.firewall.keeper = crate::fact::firewall::Keeper::Ufw;
        let closed = closed_ports(&cluster, &cluster.nodes[1], &facts);
        assert!(closed.contains("9421/tcp") && closed.contains("vrrp"), "{closed:?}");
        assert!(!closed.contains("9425/tcp") && !closed.contains("9422/tcp"), "{closed:?}");
        cluster.firewall = false;
        assert!(closed_ports(&cluster, &cluster.nodes[1], &facts).is_empty());
    }

    #[test]
    fn a_mount_that_is_served_is_told_from_others() {
        use std::net::Ipv4Addr;

        use crate::fact::moosefs::Space;
        let cluster = crate::step::testing::cluster();
        let mut facts = HostFacts::default();
        let mut told = |master: &str, address: Ipv4Addr, space: Option<Space>| {
            facts.moosefs.masters = [(9421, [address].into())].into();
            let (source, target) = (format!("mfs#{master}:9421"), "/mnt/mfs".into());
            facts.mounts.mounted = vec![crate::fact::mount::Mounted { source, target, fs: "fuse".into(), options: Vec::new() }];
            facts.moosefs.answers.insert("/mnt/mfs".into(), space);
            let view = NodeView::from_facts(&cluster, cluster.node("node7").unwrap(), &facts, 0.0, 0.0);
            (view.mounts[0].answers, view.mounts[0].served)
        };
        let (vip, other) = (cluster.vip.address, Ipv4Addr::new(10, 0, 0, 9));
        let full = Some(Space { total: 1, available: 0 });
        assert_eq!(told("mfsmaster", vip, full), (Some(true), true));
        assert_eq!(told("archive", vip, full), (Some(true), false), "another cluster serves it");
        assert_eq!(told("mfsmaster", other, full), (Some(true), false), "another cluster serves it, whose master has the same name");
        assert_eq!(told("mfsmaster", vip, Some(Space::default())), (Some(true), false), "the master refuses it");
        assert_eq!(told("mfsmaster", vip, None), (Some(false), false));
    }

    #[test]
    fn a_metaloggers_copy_and_how_old_it_is() {
        use crate::fact::moosefs::MetaFile;
        let mut facts = HostFacts::default();
        facts.system.epoch = 1000.7;
        assert_eq!(copy(&facts), CopyView::default());
        let file = |modified| MetaFile { modified, ..MetaFile::default() };
        facts.moosefs.metalogger.files.insert("changelog_ml.0.mfs".into(), file(990));
        facts.moosefs.metalogger.files.insert("metadata_ml.mfs.back".into(), file(400));
        facts.moosefs.metalogger_last = Some(41);
        // Without a whole copy there is nothing to restore from, but what came is told.
        let seen = copy(&facts);
        assert_eq!((seen.next_change, seen.change_age, seen.saved_version, seen.saved_age), (Some(42), Some(10), None, None));
        let saved = Header::Saved { format: "MFSM 2.0".into(), version: 50, id: 1 };
        facts.moosefs.metalogger.headers.insert("metadata_ml.mfs.back".into(), saved);
        let seen = copy(&facts);
        assert_eq!((seen.next_change, seen.saved_version, seen.saved_age), (Some(50), Some(50), Some(600)));
        assert_eq!((seen.behind(60), seen.behind(49)), (Some(10), Some(0)));
        // MooseFS 4.56.5 to 4.57.4 never begins a second one: nothing is deleted.
        assert_eq!(seen.oldest_age, None);
        for (name, modified) in [("changelog_ml.1.mfs", 800), ("changelog_ml.10.mfs", 300), ("changelog_ml_back.1.mfs", 200)] {
            facts.moosefs.metalogger.files.insert(name.into(), file(modified));
        }
        assert_eq!(copy(&facts).oldest_age, Some(700));
    }

    #[test]
    fn only_what_the_round_trip_cannot_explain_is_an_offset() {
        assert_eq!(offset_ms(100.2, 100.0, 100.5), 0);
        assert_eq!(offset_ms(103.0, 100.0, 100.5), 2500);
        assert_eq!(offset_ms(97.5, 100.0, 100.5), -2500);
    }
}
