//! What is looked at before a node is touched, what is left to do, and how an action is done on one node.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use crate::engine::act;
use crate::engine::event::{Event, EventKind};
use crate::error::{Error, Result};
use crate::fact::capability;
use crate::fact::release::{self, Releases};
use crate::health::MasterAnswer;
use crate::health::gate::Answer;
use crate::health::upgrade::{self, AllReleases, Look, Part};
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::plan::{self, Plan, Scope};
use crate::playbook::{Playbook, Selector, Stage};
use crate::protocol::{ChunkMatrix, Maintenance};
use crate::remote::Request;
use crate::step::lifecycle::upgrade::{Upgrading, sources};
use crate::step::moosefs::client;
use crate::step::moosefs::daemon::script;
use crate::step::moosefs::leaving;
use crate::step::os::repository::{next_list, tool};
use crate::step::{self, Action, ClusterState, RunOptions, View};
use crate::workflow::master;
use crate::workflow::observe::{ClusterSnapshot, first_look, look};
use crate::workflow::operation::Operation;

/// Time between two counts of the chunks.
const BETWEEN: Duration = Duration::from_secs(4);
/// Longest time a node may take to tell its packages, its repositories read again.
const TELLING: Duration = Duration::from_secs(240);
/// What a maintenance that an upgrade began says of itself.
pub const NOTE: &str = "upgrade to ";

pub struct UpgradeState {
    pub seen: ClusterSnapshot,
    pub releases: AllReleases,
    earlier: Option<ChunkMatrix>,
}

/// What is left to do in a part.
#[derive(Debug, Clone)]
pub struct Work {
    pub part: Part,
    pub version: String,
    /// Nodes that are not done, in inventory order; before them clients whose mount an earlier run took away.
    pub left: Vec<String>,
    upgrading: Upgrading,
}

impl Work {
    pub fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    pub fn words(&self) -> String {
        match self.left.as_slice() {
            [] => format!("nothing to do: all run {}", self.version),
            left => format!("to {}, in this order: {}", self.version, left.join(", ")),
        }
    }

    /// Whether mfsmaster itself is to be another one there: a master's other packages need no switchover.
    pub fn replaces_master(&self, node: &str) -> bool {
        let packages = self.upgrading.packages.get(node);
        self.upgrading.stale.contains_key(node) || packages.is_some_and(|names| names.iter().any(|name| name == "moosefs-master"))
    }

    /// Whether packages are to be installed anywhere: a daemon may only lack its start.
    pub fn installs(&self) -> bool {
        !self.upgrading.packages.is_empty()
    }

    /// The plan of some nodes, of those stages of the part that are wanted.
    pub fn plan_of(
        &self,
        playbook: &Playbook,
        cluster: &Cluster,
        state: &ClusterState,
        nodes: &[String],
        wanted: impl Fn(&Stage) -> bool,
    ) -> Result<Plan> {
        let selector = match self.part {
            Part::Masters => Selector::Masters,
            Part::Metaloggers => Selector::Metaloggers,
            Part::Chunkservers => Selector::Chunkservers,
            Part::Clients => Selector::Clients,
        };
        let mut mine = playbook.clone();
        mine.stages.retain(|s| (s.on == selector || s.on == Selector::All) && wanted(s));
        let options = RunOptions { upgrade: Some(self.upgrading.clone()), ..RunOptions::default() };
        plan::plan(&mine, cluster, state, &Scope::of(nodes.iter().cloned(), &[]), &options)
    }
}

impl UpgradeState {
    /// Looks at everything, twice at the chunks; with `lock` the operator lock is taken, with `refresh` repositories are read again.
    pub fn look(operation: &mut Operation, lock: Option<&str>, refresh: bool) -> Result<Self> {
        let mut seen = match lock {
            Some(what) => first_look(operation, what, false)?,
            None => look(operation),
        };
        let begin = Instant::now();
        let earlier = seen.report.master_report().map(|t| t.chunks.clone());
        let releases = releases(operation, &seen.state, refresh);
        thread::sleep(BETWEEN.saturating_sub(begin.elapsed()));
        if earlier.is_some() {
            match (master::report(operation.cluster, &mut operation.fleet), &mut seen.report.master) {
                (Ok(newer), MasterAnswer::Answered { report, .. }) => *report = newer,
                (Err(reason), master) => *master = MasterAnswer::silent(reason),
                _ => {}
            }
        }
        Ok(Self { seen, releases, earlier })
    }

    pub fn work(&self, cluster: &Cluster, part: Part, to: Option<&str>, stop_within: Duration) -> Result<Work> {
        // Clients may all be switched off: the run goes on with the others, and names them at its end.
        let tells = |n: &&Node| n.is(part.role()) || (part == Part::Clients && n.is(Role::Master));
        let known = cluster.nodes.iter().filter(tells).any(|n| self.releases.get(&n.name).is_some_and(|r| r.is_ok()));
        if !known {
            return Err(Error::failed(format!("none of the {} could be reached", part.word())).hint("see `mfsctl status`"));
        }
        let version = upgrade::target(cluster, part, &self.releases, to).map_err(|e| {
            Error::refused(format!("packages-offered: {e}"))
                .hint("set up a repository with this version on every node (`mfsctl docs where packages come from`), or choose another version with --to")
        })?;
        let mut upgrading = Upgrading { version: version.clone(), stop_within, ..Upgrading::default() };
        let (mut left, mut lost) = (Vec::new(), Vec::new());
        let active = &step::active_master(cluster, &self.seen.state).name;
        // The daemons of a node that was removed stay stopped, though the inventory may still have it.
        for node in cluster.with_role(part.role()).filter(|node| !leaving::has_left(&self.seen.state, node)) {
            let Some(Ok(releases)) = self.releases.get(&node.name) else {
                left.push(node.name.clone());
                continue;
            };
            let packages = upgrade::missing(node, releases, part, &version);
            let stale = match part.is_current(node, releases) {
                Some(current) => !current,
                None => matches!(part, Part::Metaloggers | Part::Chunkservers),
            };
            // Only the active master's program matters; the standby's starts when it takes over.
            let stale = stale && (part != Part::Masters || *active == node.name);
            let dropped = upgrade::dropped(releases, part, &version);
            if !dropped.is_empty() {
                upgrading.dropped.insert(node.name.clone(), dropped);
            }
            let spelled = part.spelled(releases, &version);
            if spelled != version {
                upgrading.spelled.insert(node.name.clone(), spelled.to_owned());
            }
            if !packages.is_empty() {
                upgrading.packages.insert(node.name.clone(), packages);
            }
            if stale {
                upgrading.stale.insert(node.name.clone(), BTreeSet::from([part.program().to_owned()]));
            }
            // Cut off after the daemon was started: its maintenance is still to be ended.
            let begun = part == Part::Chunkservers && self.under_way(cluster).as_deref() == Some(&node.name);
            if part == Part::Clients && !self.lost_mounts(node).is_empty() {
                lost.push(node.name.clone());
            } else if stale || begun || upgrading.packages.contains_key(&node.name) {
                left.push(node.name.clone());
            }
        }
        // What keeps one from mounting may do the same to the others.
        left.splice(0..0, lost);
        Ok(Work { part, version, left, upgrading })
    }

    /// The version that cannot read the metadata any more once a master of `version` has stored them; `None` where there is a way back.
    /// Where an update of the system has replaced both packages already, only the running master tells.
    pub fn one_way(&self, cluster: &Cluster, version: &str) -> Option<String> {
        let installed = upgrade::too_old(capability::reads_metadata, cluster, &self.releases, version).map(str::to_owned);
        let running = || {
            let (told, later) = (self.seen.report.master_report()?, capability::version_of_package(version)?);
            (!capability::reads_metadata(told.version, later)).then(|| told.version.to_string())
        };
        installed.or_else(running)
    }

    /// Mounts of a client that an earlier run took away and could not mount again.
    pub fn lost_mounts<'a>(&self, node: &'a Node) -> Vec<&'a str> {
        step::facts_of(&self.seen.state, &node.name).map(|facts| client::lost(node, facts)).unwrap_or_default()
    }

    /// The chunkserver whose maintenance an upgrade began and has not ended.
    pub fn under_way(&self, cluster: &Cluster) -> Option<String> {
        let told = self.seen.report.master_report()?;
        let ours = |n: &&Node| {
            master::of_node(told, n, cluster).is_some_and(|s| {
                s.maintenance != Maintenance::Off && self.seen.report.limit_of(s).is_some_and(|l| l.note.starts_with(NOTE))
            })
        };
        cluster.with_role(Role::Chunkserver).find(ours).map(|n| n.name.clone())
    }

    pub fn gates(&self, cluster: &Cluster, work: &Work, in_order: bool, accept_single: bool) -> Vec<Answer> {
        upgrade::gates(&Look {
            cluster,
            report: &self.seen.report,
            state: &self.seen.state,
            releases: &self.releases,
            earlier: self.earlier.as_ref(),
            part: work.part,
            version: &work.version,
            in_order,
            accept_single,
            under_way: self.under_way(cluster).as_deref(),
        })
    }
}

/// Asks every node that could be observed for its packages, all at once.
fn releases(operation: &mut Operation, state: &ClusterState, refresh: bool) -> AllReleases {
    let cluster = operation.cluster;
    operation.fleet.each(&cluster.all_names(), |node, slot, gate| {
        let facts = step::facts_of(state, &node.name).ok_or_else(|| step::why_unknown(state, &node.name))?;
        let family = facts.system.os.family().ok_or("its distribution is not known")?;
        let options = RunOptions::default();
        let next = next_list(&View { cluster, node, facts, state, pending: &facts.pending, options: &options }).unwrap_or_default();
        let words = [tool(family), sources(cluster), if refresh { "refresh" } else { "-" }, next.as_str()];
        let request = Request::new(script(release::SCRIPT, &words)).within(TELLING);
        gate.pass(|| ask(slot.open().ok_or("no connection")?, &request))
    })
}

fn ask(transport: &mut dyn crate::remote::Transport, request: &Request) -> std::result::Result<Releases, String> {
    let output = transport.run(request).map_err(|e| e.to_string())?;
    release::parse(&output.text()).map_err(|e| e.to_string())
}

/// Asks one node again which programs it runs, without reading repositories.
pub fn releases_of(operation: &mut Operation, node: &Node) -> std::result::Result<Releases, String> {
    let request = Request::new(script(release::SCRIPT, &["none", "-", "-"])).within(Duration::from_secs(60));
    operation.fleet.on(&node.name, |transport| ask(transport, &request))
}

/// Does everything a plan has for a node; what a daemon's stop prints is shown. The connections of the masters, on
/// which the operator lock lives, are kept alive meanwhile. Gives the titles of what was done.
pub fn act(operation: &mut Operation, plan: &Plan, node: &str) -> std::result::Result<Vec<(String, String)>, String> {
    let mut done = Vec::new();
    let Some(host) = plan.host(node) else { return Ok(done) };
    if let Some(reason) = &host.unknown {
        // Whoever tells of it names the node.
        return Err(reason.strip_prefix(&format!("{node}: ")).unwrap_or(reason).to_owned());
    }
    if let Some((stage, step, refusal)) = host.refusal() {
        return Err(format!("{stage}: {step}: {} ({})", refusal.found, refusal.fix));
    }
    let actions = host.stages.iter().flat_map(|s| s.steps.iter().map(move |step| (&s.id, step)));
    for (stage, step) in actions {
        let step::Outcome::Do(actions) = &step.outcome else { continue };
        for action in actions {
            one(operation, node, stage, action).map_err(|e| format!("{}: {e}", action.title))?;
            done.push((stage.clone(), action.title.clone()));
        }
    }
    Ok(done)
}

fn one(operation: &mut Operation, name: &str, stage: &str, action: &Action) -> std::result::Result<(), String> {
    let begin = Instant::now();
    // The web monitor and the site's own commands on the masters come without a `begin`.
    operation.changed = true;
    let (stage, title) = (stage.to_owned(), action.title.clone());
    let Operation { fleet, monitor, interrupt, .. } = operation;
    let show = |what| monitor.show(&Event { node: name.to_owned(), what });
    show(EventKind::Started { stage: stage.clone(), title: title.clone() });
    match fleet.on(name, |transport| act::heard(action, transport, interrupt).map_err(|e| e.to_string())) {
        Ok(said) => {
            said.lines().filter_map(|l| l.strip_prefix("! ")).for_each(|line| monitor.note(&format!("{name}: {line}")));
            show(EventKind::Done { stage, title, skipped: None, elapsed: begin.elapsed() });
            Ok(())
        }
        Err(reason) => {
            show(EventKind::Failed { stage, title, reason: reason.clone() });
            Err(reason)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy;
    use crate::remote::fake::{Call, FakeConnector};
    use crate::step::testing::World;
    use crate::workflow::testing::connected;

    /// Nodes have these versions of a package, and are offered those.
    fn having(world: &World, package: &str, versions: &[(&str, &str)], offers: &[&str]) -> UpgradeState {
        let told = |version: &str| {
            let offers = (!offers.is_empty()).then(|| (package.to_owned(), offers.iter().map(|offer| (*offer).to_owned()).collect()));
            Releases {
                installed: [(package.to_owned(), version.to_owned())].into(),
                offers: offers.into_iter().collect(),
                ..Releases::default()
            }
        };
        let releases = versions.iter().map(|(name, version)| ((*name).to_owned(), Ok(told(version)))).collect();
        UpgradeState { seen: ClusterSnapshot { report: healthy(), state: world.state.clone() }, releases, earlier: None }
    }

    #[test]
    fn whoever_waited_for_the_lock_looks_anew_after_any_action() {
        let fake = FakeConnector::new();
        for (acts, last_word) in [(false, "unchanged"), (true, "end")] {
            let mut operation = connected(&fake);
            let locked = operation.locked("upgrade masters", |fleet, locks, _| {
                for name in ["node1", "node2"] {
                    fake.host(name).hold_answers(Ok("held 9".to_owned()));
                    locks.take(name, fleet.slot(name)).unwrap();
                }
            });
            locked.unwrap();
            if acts {
                one(&mut operation, "node1", "monitor", &Action::run("restart the web monitor", ["true"])).unwrap();
            }
            drop(operation);
            let told = fake.host("node2").history().into_iter().rev().find_map(|call| match call {
                Call::Tell(line) => Some(line),
                _ => None,
            });
            assert_eq!(told.as_deref(), Some(last_word));
        }
    }

    /// The same command is run again after each halt.
    #[test]
    fn a_client_that_lost_its_mount_in_an_earlier_run_comes_first() {
        let mut world = World::new();
        let versions = [("node6", "3.0.117-1"), ("node7", "3.0.118-1"), ("node8", "3.0.118-1")];
        let left = |world: &World| {
            let state = having(world, "moosefs-client", &versions, &["3.0.118-1"]);
            state.work(&world.cluster, Part::Clients, None, Duration::ZERO).unwrap().left
        };
        assert_eq!(left(&world), ["node6"], "nothing is mounted on the others, as a person wants it");
        world.facts("node8").pending.insert("mount-mnt-mfs:upgrade".to_owned());
        assert_eq!(left(&world), ["node8", "node6"]);
    }

    /// The repositories of some hosts are read again while the others are upgraded.
    #[test]
    fn the_version_agreed_to_stays_when_a_newer_one_is_offered() {
        let world = World::new();
        let versions = [("node6", "3.0.118-1"), ("node7", "3.0.117-1"), ("node8", "3.0.117-1")];
        let state = having(&world, "moosefs-client", &versions, &["3.0.118-1", "3.0.119-1"]);
        let work = |to| state.work(&world.cluster, Part::Clients, to, Duration::ZERO).unwrap();
        assert_eq!((work(None).version, work(None).left.len()), ("3.0.119-1".to_owned(), 3));
        assert_eq!(work(Some("3.0.118-1")).left, ["node7", "node8"]);
        let lost = state.work(&world.cluster, Part::Chunkservers, None, Duration::ZERO).unwrap_err();
        assert_eq!(lost.message(), "none of the chunkservers could be reached", "some may have been upgraded before");
    }

    #[test]
    fn there_is_no_way_back_for_the_running_master_either() {
        let world = World::new();
        let one_way =
            |has: &str| having(&world, "moosefs-master", &[("node1", has), ("node2", has)], &[]).one_way(&world.cluster, "4.59.2-1");
        assert_eq!(one_way("3.0.118-1").as_deref(), Some("3.0.118"));
        assert_eq!(one_way("4.59.2-1").as_deref(), Some("3.0.117"), "it runs on after its package was replaced");
    }

    /// As workstations are at night.
    #[test]
    fn clients_that_are_all_switched_off_keep_nobody_from_the_upgrade() {
        let world = World::new();
        let mut state = having(&world, "moosefs-master", &[("node1", "3.0.118-1")], &[]);
        state.releases.extend(["node6", "node7", "node8"].map(|name| (name.to_owned(), Err("no route".to_owned()))));
        let work = state.work(&world.cluster, Part::Clients, None, Duration::ZERO).unwrap();
        assert_eq!((work.version.as_str(), work.left), ("3.0.118", ["node6", "node7", "node8"].map(str::to_owned).to_vec()));
    }

    #[test]
    fn only_another_mfsmaster_moves_the_service() {
        let mut upgrading = Upgrading::default();
        upgrading.packages.insert("node1".to_owned(), vec!["moosefs-metalogger".to_owned()]);
        upgrading.packages.insert("node2".to_owned(), vec!["moosefs-master".to_owned(), "moosefs-metalogger".to_owned()]);
        upgrading.stale.insert("node3".to_owned(), BTreeSet::from(["mfsmaster".to_owned()]));
        let work = Work { part: Part::Masters, version: "3.0.118-1".to_owned(), left: Vec::new(), upgrading };
        assert_eq!(["node1", "node2", "node3"].map(|node| work.replaces_master(node)), [false, true, true]);
    }
}
