//! The engine on nodes that exist only in memory, with every fault it must survive.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use mfsctl::engine::converge::{self, Job};
use mfsctl::engine::event::{Event, EventKind};
use mfsctl::engine::fleet::Fleet;
use mfsctl::engine::interrupt::Interrupt;
use mfsctl::engine::lock::{self, LockError, Locks};
use mfsctl::engine::run::{self, HostResult, StopKind};
use mfsctl::inventory::model::Cluster;
use mfsctl::inventory::{self, LoadOptions};
use mfsctl::playbook::plan::{HostPlan, HostStage, Plan, PlannedStep, Scope};
use mfsctl::playbook::{self, Selector, Stage};
use mfsctl::remote::fake::{FakeConnector, Reply};
use mfsctl::remote::local::LocalTransport;
use mfsctl::remote::{Connect, RemoteError, Request, Target, Transport};
use mfsctl::step::config::file::ManagedFile;
use mfsctl::step::{Action, ActionKind, ClusterState, Outcome, RunOptions};

static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| {
    let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
    inventory::load(std::path::Path::new("inventory/reference.yaml"), &options).unwrap().cluster
});

fn stage(id: &str, after: &[&str], after_any: &[&str]) -> Stage {
    let names = |ids: &[&str]| ids.iter().map(|s| (*s).to_owned()).collect();
    Stage {
        id: id.to_owned(),
        title: id.to_owned(),
        on: Selector::All,
        after: names(after),
        after_any: names(after_any),
        ..Stage::default()
    }
}

/// A host with one action a stage, `do STAGE`.
fn host(node: &str, stages: &[&str]) -> HostPlan {
    let stages = stages.iter().map(|id| HostStage {
        id: (*id).to_owned(),
        steps: vec![PlannedStep { name: "x", outcome: Outcome::Do(vec![Action::run(format!("do {id}"), ["do", id])]) }],
        undo: Vec::new(),
    });
    HostPlan { node: node.to_owned(), unknown: None, stages: stages.collect() }
}

/// A host that does `do turn` when no other one does it.
fn in_turn(node: &str) -> HostPlan {
    let mut host = host(node, &["turn"]);
    host.stages[0].steps[0].outcome = Outcome::Do(vec![Action::run("do turn", ["do", "turn"]).in_turn()]);
    host
}

fn plan(stages: Vec<Stage>, hosts: Vec<HostPlan>) -> Plan {
    Plan { playbook: "test".to_owned(), stages, hosts, notes: Vec::new() }
}

struct World {
    fake: FakeConnector,
    events: Mutex<Vec<Event>>,
    interrupt: Interrupt,
}

impl World {
    fn new() -> Self {
        let fake = FakeConnector::new();
        for n in 1..=8 {
            fake.host(&format!("node{n}")).otherwise(Reply::ok(""));
        }
        Self { fake, events: Mutex::new(Vec::new()), interrupt: Interrupt::default() }
    }

    fn fleet(&self, jobs: usize) -> Fleet<'_> {
        Fleet::new(&CLUSTER, &self.fake, jobs)
    }

    /// Titles of the actions that ended well, in order.
    fn done(&self) -> Vec<String> {
        let title = |e: &Event| if let EventKind::Done { title, .. } = &e.what { Some(title.clone()) } else { None };
        self.events.lock().unwrap().iter().filter_map(title).collect()
    }

    fn run(&self, plan: &Plan) -> BTreeMap<String, HostResult> {
        run::run(plan, &mut self.fleet(32), &self.interrupt, &|event| self.events.lock().unwrap().push(event))
    }

    fn commands(&self, node: &str) -> Vec<String> {
        self.fake.host(node).commands()
    }
}

/// Waits for something, ten seconds at most.
fn soon(holds: impl Fn() -> bool) -> bool {
    let end = Instant::now() + Duration::from_secs(10);
    while !holds() && Instant::now() < end {
        std::thread::sleep(Duration::from_millis(5));
    }
    holds()
}

/// Answers when this holds, and fails when it does not soon.
fn once(holds: impl Fn() -> bool + Send + Sync + 'static) -> Reply {
    Reply::from_fn(move |_| mfsctl::remote::fake::output(mfsctl::remote::Exit::Code(i32::from(!soon(&holds))), Vec::new(), Vec::new()))
}

/// Answers when another host was sent this command.
fn once_sent(fake: &FakeConnector, node: &str, command: &'static str) -> Reply {
    let other = fake.host(node);
    once(move || other.commands().iter().any(|sent| sent == command))
}

fn no_route() -> Option<RemoteError> {
    Some(RemoteError::Unreachable { node: "node1".to_owned(), reason: "no route".to_owned() })
}

fn kind(results: &BTreeMap<String, HostResult>, node: &str) -> Option<StopKind> {
    results[node].stopped.as_ref().map(|s| s.kind)
}

#[test]
fn a_stage_waits_for_the_stages_it_names_and_no_longer() {
    let world = World::new();
    world.fake.host("node1").on_command("do a", once_sent(&world.fake, "node3", "do c"));
    let stages = vec![stage("a", &[], &[]), stage("b", &["a"], &[]), stage("c", &[], &[])];
    let results = world.run(&plan(stages, vec![host("node1", &["a"]), host("node2", &["b"]), host("node3", &["c"])]));
    assert!(results.values().all(|r| r.stopped.is_none() && r.done.len() == 1), "c waits for nobody: {results:?}");
    let order: Vec<String> = world.done().into_iter().filter(|title| title != "do c").collect();
    assert_eq!(order, ["do a", "do b"]);
}

/// node2's `b` waits for node1's slow `a`; its `c` comes later and needs nobody.
fn with_an_aside() -> (Vec<Stage>, Vec<HostPlan>) {
    let stages = vec![stage("a", &[], &[]), stage("b", &["a"], &[]), Stage { aside: true, ..stage("c", &[], &[]) }, stage("d", &[], &[])];
    (stages, vec![host("node1", &["a"]), host("node2", &["b", "c", "d"])])
}

#[test]
fn what_needs_nobody_is_done_while_an_earlier_stage_waits() {
    let world = World::new();
    world.fake.host("node1").on_command("do a", once_sent(&world.fake, "node2", "do c"));
    let (stages, hosts) = with_an_aside();
    let results = world.run(&plan(stages, hosts));
    assert_eq!(world.commands("node2"), ["do c", "do b", "do d"]);
    assert!(results["node2"].stopped.is_none() && results["node2"].done.len() == 3);
}

/// Others may wait for this host, and what it begins takes seconds.
#[test]
fn a_short_wait_is_not_filled() {
    let order = || {
        let world = World::new();
        world.fake.host("node1").on_command("do a", Reply::ok("").after(Duration::from_millis(50)));
        let (stages, hosts) = with_an_aside();
        world.run(&plan(stages, hosts));
        world.commands("node2")
    };
    // On a busy machine a short wait may become a long one.
    assert!((0..5).any(|_| order() == ["do b", "do c", "do d"]));
}

#[test]
fn what_fails_before_its_turn_stops_only_what_comes_after_it() {
    let world = World::new();
    world.fake.host("node1").on_command("do a", once_sent(&world.fake, "node2", "do c"));
    world.fake.host("node2").on_command("do c", Reply::exit(1, "no"));
    let (stages, hosts) = with_an_aside();
    let results = world.run(&plan(stages, hosts));
    assert_eq!(world.commands("node2"), ["do c", "do b"]);
    let stopped = results["node2"].stopped.clone().unwrap();
    assert_eq!((stopped.stage.as_str(), stopped.kind), ("c", StopKind::Failed));
}

/// On a new connection a master would be changed without the operator lock.
#[test]
fn a_connection_lost_before_its_turn_ends_the_host_and_frees_who_waits_for_it() {
    let world = World::new();
    world.fake.host("node1").on_command("do a", once_sent(&world.fake, "node2", "do c"));
    world.fake.host("node2").on_command("do c", Reply::lose());
    let (mut stages, mut hosts) = with_an_aside();
    stages.push(stage("e", &["b"], &[]));
    hosts.push(host("node3", &["e"]));
    let results = world.run(&plan(stages, hosts));
    assert_eq!((kind(&results, "node2"), kind(&results, "node3")), (Some(StopKind::Unclear), Some(StopKind::Blocked)));
    assert_eq!(world.commands("node2"), ["do c"]);
}

#[test]
fn steps_that_need_no_other_host_are_done_before_the_stage_waits() {
    let world = World::new();
    world.fake.host("node1").on_command("do a", once_sent(&world.fake, "node2", "do b"));
    let mut waits = host("node2", &["b"]);
    let mount = PlannedStep { name: "mount", outcome: Outcome::Do(vec![Action::run("mount", ["mount"])]) };
    waits.stages[0].steps.push(mount);
    let b = Stage { wait_before: Some("mount".to_owned()), ..stage("b", &["a"], &[]) };
    world.run(&plan(vec![stage("a", &[], &[]), b], vec![host("node1", &["a"]), waits]));
    let order = world.done();
    assert_eq!((order.len(), order.last().map(String::as_str)), (3, Some("mount")), "{order:?}");
}

#[test]
fn files_of_a_step_are_one_command_and_each_is_told() {
    let file = |name: &str| {
        let write = ManagedFile::new(format!("/etc/{name}"), format!("{name}\n"));
        Action { title: format!("write {name}"), kind: ActionKind::Write(write), guards: Vec::new(), clears: Vec::new() }
    };
    let actions = vec![file("a"), file("b"), file("c"), Action::run("reload", ["reload"])];
    let mut one = host("node1", &["a"]);
    one.stages[0].steps = vec![PlannedStep { name: "x", outcome: Outcome::Do(actions) }];
    let one = plan(vec![stage("a", &[], &[])], vec![one]);
    let world = World::new();
    let results = world.run(&one);
    assert_eq!((world.commands("node1").len(), results["node1"].done.len()), (2, 4));
    assert_eq!(world.fake.host("node1").requests()[0].stdin, b"a\nb\nc\n");
    let said = "disk full\nmfsctl: files in place before that: 1\n";
    world.fake.host("node1").on_command("mfsctl-write", Reply::exit(1, said));
    let stopped = world.run(&one).remove("node1").unwrap();
    assert_eq!(stopped.done, [("a".to_owned(), "write a".to_owned())]);
    let why = stopped.stopped.unwrap();
    assert_eq!((why.action.as_deref(), why.reason.contains("disk full"), why.reason.contains("in place")), (Some("write b"), true, false));
}

#[test]
fn one_dead_host_stops_what_depends_on_it_and_nothing_else() {
    let world = World::new();
    world.fake.host("node1").down(no_route());
    let stages = vec![stage("a", &[], &[]), stage("b", &["a"], &[]), stage("c", &[], &[])];
    let results = world.run(&plan(stages, vec![host("node1", &["a"]), host("node2", &["b"]), host("node3", &["c"])]));
    assert_eq!(kind(&results, "node1"), Some(StopKind::Failed));
    assert_eq!(kind(&results, "node2"), Some(StopKind::Blocked));
    let why = &results["node2"].stopped.as_ref().unwrap().reason;
    assert!(why.contains("a on node1") && why.contains("no route"), "{why}");
    assert_eq!(kind(&results, "node3"), None);
}

#[test]
fn a_failed_stage_blocks_also_those_who_wait_for_a_later_stage_of_that_host() {
    let world = World::new();
    world.fake.host("node1").on_command("do a", Reply::exit(1, "no"));
    let stages = vec![stage("a", &[], &[]), stage("b", &[], &[]), stage("c", &["b"], &[])];
    let results = world.run(&plan(stages, vec![host("node1", &["a", "b"]), host("node2", &["c"])]));
    assert_eq!(kind(&results, "node2"), Some(StopKind::Blocked));
    assert_eq!(world.commands("node1"), ["do a"]);
    assert!(world.commands("node2").is_empty());
}

#[test]
fn one_by_one_goes_on_after_a_good_end_only() {
    for (fails, done) in [("node9", vec!["node1", "node2", "node3"]), ("node2", vec!["node1"])] {
        let world = World::new();
        world.fake.host(fails).on_command("do turn", Reply::exit(1, "broken"));
        let turn = Stage { one_by_one: true, ..stage("turn", &[], &[]) };
        // node2 has nothing to do before it, node1 has: it is waited for all the same.
        // node3 waits for node2, whose action takes turns: that does not wait for node3.
        let hosts = vec![host("node1", &["before", "turn"]), in_turn("node2"), host("node3", &["turn"])];
        let results = world.run(&plan(vec![stage("before", &[], &[]), turn], hosts));
        let well: Vec<&str> = results.iter().filter(|(_, r)| r.stopped.is_none()).map(|(n, _)| n.as_str()).collect();
        assert_eq!(well, done);
    }
}

/// A chunkserver that did not come back from its restart is to be started again: the others are in use, and stay as they are until then.
#[test]
fn what_takes_turns_waits_for_all_that_act_in_its_stage() {
    for (fails, done) in [("node9", vec!["node1", "node2", "node3"]), ("node1", vec!["node3"]), ("node3", vec![])] {
        let world = World::new();
        world.fake.host(fails).on_command("do turn", Reply::exit(1, "broken"));
        let results = world.run(&plan(vec![stage("turn", &[], &[])], vec![in_turn("node1"), in_turn("node2"), host("node3", &["turn"])]));
        let well: Vec<&str> = results.iter().filter(|(_, r)| r.stopped.is_none()).map(|(n, _)| n.as_str()).collect();
        assert_eq!(well, done, "{fails}");
    }
}

/// Every chunk may have its copies elsewhere by now.
#[test]
fn what_takes_turns_goes_on_where_the_failure_of_another_host_does_not_matter() {
    for (whole, done) in [(Reply::ok(""), vec!["node2"]), (Reply::exit(1, "7 chunks lack copies"), vec![])] {
        let world = World::new();
        world.fake.host("node1").on_command("do turn", Reply::exit(1, "broken"));
        world.fake.host("node2").on_command("are whole", whole);
        let despite = |node: &str| {
            let mut host = in_turn(node);
            let action = Action::run("do turn", ["do", "turn"]).in_turn().despite_others(["are", "whole"]);
            host.stages[0].steps[0].outcome = Outcome::Do(vec![action]);
            host
        };
        let results = world.run(&plan(vec![stage("turn", &[], &[])], vec![despite("node1"), despite("node2"), in_turn("node3")]));
        let well: Vec<&str> = results.iter().filter(|(_, r)| r.stopped.is_none()).map(|(n, _)| n.as_str()).collect();
        assert_eq!(well, done);
        assert_eq!(kind(&results, "node3"), Some(StopKind::Blocked), "nobody says that it does not matter");
    }
}

/// Either takes a chunkserver away from the master for a moment.
#[test]
fn no_chunkserver_takes_a_new_auth_code_while_another_one_restarts() {
    let world = World::new();
    world.fake.host("node3").on_command("do chunkservers", Reply::ok("").after(Duration::from_millis(200)));
    let mut stages = playbook::embedded("provision").unwrap().stages;
    stages.retain(|stage| ["chunkservers", "auth-code"].contains(&stage.id.as_str()));
    world.run(&plan(stages, vec![host("node3", &["chunkservers"]), host("node4", &["auth-code"])]));
    assert_eq!(world.done(), ["do chunkservers", "do auth-code"]);
}

#[test]
fn after_any_goes_on_when_one_of_many_succeeded() {
    let world = World::new();
    world.fake.host("node3").on_command("do cs", Reply::exit(1, "broken disk"));
    let stages = || vec![stage("cs", &[], &[]), stage("clients", &[], &["cs"])];
    let results = world.run(&plan(stages(), vec![host("node3", &["cs"]), host("node4", &["cs"]), host("node6", &["clients"])]));
    assert_eq!((kind(&results, "node3"), kind(&results, "node6")), (Some(StopKind::Failed), None));
    let results = world.run(&plan(stages(), vec![host("node3", &["cs"]), host("node6", &["clients"])]));
    assert_eq!(kind(&results, "node6"), Some(StopKind::Blocked), "none succeeded");
}

#[test]
fn a_host_in_no_stage_it_names_blocks_nobody() {
    let world = World::new();
    let results = world.run(&plan(vec![stage("a", &[], &[]), stage("b", &["a"], &["a"])], vec![host("node2", &["b"])]));
    assert_eq!(kind(&results, "node2"), None);
}

#[test]
fn a_lost_connection_is_unclear_not_failed_and_the_next_run_connects_anew() {
    let world = World::new();
    world.fake.host("node1").on_times(1, |r| r.argv.join(" ") == "do a", Reply::lose());
    let one = plan(vec![stage("a", &[], &[])], vec![host("node1", &["a"])]);
    assert_eq!(kind(&world.run(&one), "node1"), Some(StopKind::Unclear));
    assert_eq!(kind(&world.run(&one), "node1"), None);
    assert_eq!(world.fake.host("node1").connections(), 2);
}

#[test]
fn an_interruption_stops_between_actions() {
    let world = World::new();
    world.interrupt.request();
    let results = world.run(&plan(vec![stage("a", &[], &[])], vec![host("node1", &["a"])]));
    assert_eq!(kind(&results, "node1"), Some(StopKind::Interrupted));
    assert!(world.commands("node1").is_empty());
}

#[test]
fn an_interruption_frees_those_who_wait() {
    let world = World::new();
    let interrupt = world.interrupt.clone();
    world.fake.host("node1").on(
        |_| true,
        Reply::from_fn(move |_| {
            interrupt.request();
            mfsctl::remote::fake::output(mfsctl::remote::Exit::Code(0), Vec::new(), Vec::new())
        }),
    );
    let stages = vec![stage("a", &[], &[]), stage("b", &["a"], &[])];
    let results = world.run(&plan(stages, vec![host("node1", &["a", "b"]), host("node2", &["b"])]));
    assert_eq!(results["node1"].done.len(), 1, "what was running is finished");
    assert_eq!(kind(&results, "node2"), Some(StopKind::Interrupted));
}

#[test]
fn refusals_keep_their_fix() {
    let world = World::new();
    let refused = PlannedStep { name: "lvm", outcome: Outcome::refused("ext4 on /dev/sdb", "wipe it") };
    let mut host = host("node1", &["a"]);
    host.stages[0].steps.insert(0, refused);
    let results = world.run(&plan(vec![stage("a", &[], &[])], vec![host]));
    let stopped = results["node1"].stopped.clone().unwrap();
    assert_eq!(stopped.kind, StopKind::Refused);
    assert!(stopped.reason.contains("ext4 on /dev/sdb") && stopped.reason.contains("wipe it"));
    assert!(world.commands("node1").is_empty());
}

#[test]
fn thirty_two_hosts_do_not_wait_for_each_other() {
    let world = World::new();
    // None answers before all were asked.
    for n in 1..=8 {
        let all: Vec<_> = (1..=8).map(|n| world.fake.host(&format!("node{n}"))).collect();
        world.fake.host(&format!("node{n}")).on_command("do a", once(move || all.iter().all(|host| !host.commands().is_empty())));
    }
    let hosts: Vec<HostPlan> = (1..=8).map(|n| host(&format!("node{n}"), &["a", "b"])).collect();
    let results = world.run(&plan(vec![stage("a", &[], &[]), stage("b", &[], &[])], hosts));
    assert!(results.values().all(|r| r.stopped.is_none() && r.done.len() == 2), "{results:?}");
}

#[test]
fn the_jobs_limit_holds() {
    let world = World::new();
    let (now, most) = (std::sync::Arc::new(Mutex::new(0)), std::sync::Arc::new(Mutex::new(0)));
    for n in 1..=8 {
        let (now, most) = (now.clone(), most.clone());
        world.fake.host(&format!("node{n}")).on(
            |_| true,
            Reply::from_fn(move |_| {
                let running = {
                    let mut now = now.lock().unwrap();
                    *now += 1;
                    *now
                };
                let mut highest = most.lock().unwrap();
                *highest = running.max(*highest);
                drop(highest);
                soon(|| *most.lock().unwrap() >= 3);
                std::thread::sleep(Duration::from_millis(20));
                *now.lock().unwrap() -= 1;
                mfsctl::remote::fake::output(mfsctl::remote::Exit::Code(0), Vec::new(), Vec::new())
            }),
        );
    }
    let mut fleet = world.fleet(3);
    let hosts: Vec<HostPlan> = (1..=8).map(|n| host(&format!("node{n}"), &["a"])).collect();
    run::run(&plan(vec![stage("a", &[], &[])], hosts), &mut fleet, &Interrupt::default(), &|_| {});
    assert_eq!(*most.lock().unwrap(), 3);
}

/// Half a minute without a sign of life, and the operator lock is somebody else's.
#[test]
fn a_host_that_waits_for_its_turn_keeps_its_connection() {
    let world = World::new();
    let mut fleet = world.fleet(1);
    let mut run = |id: &str| {
        let hosts = vec![host("node1", &[id]), host("node2", &[id])];
        let results = run::run(&plan(vec![stage(id, &[], &[])], hosts), &mut fleet, &Interrupt::default(), &|_| {});
        assert!(results.values().all(|r| r.stopped.is_none() && r.done.len() == 1), "{results:?}");
        ["node1", "node2"].map(|node| world.fake.host(node).breaths())
    };
    let before = run("connect");
    // Each takes until the other one was spoken to.
    for (node, other, had) in [("node1", "node2", before[1]), ("node2", "node1", before[0])] {
        let other = world.fake.host(other);
        world.fake.host(node).on_command("do slow", once(move || other.breaths() > had));
    }
    let after = run("slow");
    // One waits for the other, which is seen to itself once it has finished.
    assert!(after[0] > before[0] && after[1] > before[1], "{before:?} {after:?}");
}

/// A switchover's shape: `give` on node1, then `commit` and `serve` on node2, each undone by `undo STAGE`.
fn two_sided() -> Plan {
    let step = |name: &'static str| PlannedStep { name, outcome: Outcome::Do(vec![Action::run(format!("do {name}"), ["do", name])]) };
    let mut give = stage("give", &[], &[]);
    let mut take = stage("take", &["give"], &[]);
    (give.undo, take.undo, take.commit) = (vec!["x".to_owned()], vec!["x".to_owned()], Some("commit".to_owned()));
    let on = |node: &str, id: &str, steps: Vec<PlannedStep>, undo: Vec<PlannedStep>| HostPlan {
        node: node.to_owned(),
        unknown: None,
        stages: vec![HostStage { id: id.to_owned(), steps, undo }],
    };
    let hosts = vec![
        on("node1", "give", vec![step("give")], vec![step("keep")]),
        on("node2", "take", vec![step("elected"), step("commit"), step("serve")], vec![step("decline")]),
    ];
    plan(vec![give, take], hosts)
}

#[test]
fn what_failed_before_the_point_of_no_return_is_undone_last_stage_first() {
    let world = World::new();
    world.fake.host("node2").on(|r| r.argv == ["do", "commit"], Reply::exit(1, "no"));
    let (plan, mut fleet) = (two_sided(), world.fleet(32));
    let results = run::run(&plan, &mut fleet, &world.interrupt, &|_| {});
    assert!(!results["node2"].committed);
    // Undoing is not stopped by what stopped the run.
    world.interrupt.request();
    let order = Mutex::new(Vec::new());
    let undone = run::undo(&plan, &results, &mut fleet, &|event| {
        if let EventKind::Done { title, .. } = event.what {
            order.lock().unwrap().push(title);
        }
    });
    assert_eq!(*order.lock().unwrap(), ["do decline", "do keep"]);
    assert!(undone.values().all(|r| r.stopped.is_none()));
}

#[test]
fn a_host_that_cannot_go_back_does_not_keep_the_other_from_it() {
    let world = World::new();
    world.fake.host("node2").on(|r| r.argv == ["do", "elected"] || r.argv == ["do", "decline"], Reply::exit(1, "no"));
    let (plan, mut fleet) = (two_sided(), world.fleet(32));
    let results = run::run(&plan, &mut fleet, &world.interrupt, &|_| {});
    let undone = run::undo(&plan, &results, &mut fleet, &|_| {});
    assert_eq!(undone["node1"].done, [("undo give".to_owned(), "do keep".to_owned())]);
    assert!(undone["node2"].stopped.is_some());
}

#[test]
fn what_was_never_begun_is_not_undone_and_what_was_committed_says_so() {
    let world = World::new();
    let (plan, mut fleet) = (two_sided(), world.fleet(32));
    let results = run::run(&plan, &mut fleet, &world.interrupt, &|_| {});
    assert!(results["node2"].committed && !results["node1"].committed);
    world.fake.host("node1").on(|_| true, Reply::exit(1, "no"));
    let begun = run::run(&plan, &mut fleet, &world.interrupt, &|_| {});
    let before = world.commands("node2").len();
    run::undo(&plan, &begun, &mut fleet, &|_| {});
    assert_eq!(world.commands("node2").len(), before, "node2's stage never began");
}

/// As after Ctrl-Z: the connection lives, and somebody else may be at work.
#[test]
fn without_the_operator_lock_nothing_is_begun_but_the_way_back_is() {
    let world = World::new();
    let (plan, mut fleet) = (two_sided(), world.fleet(32));
    let results = run::run(&plan, &mut fleet, &world.interrupt, &|_| {});
    let lock_ends = |fleet: &mut Fleet| {
        let transport = fleet.slot("node1").open().unwrap();
        transport.hold(&Request::new(["lock"])).unwrap();
        transport.send_line("end").unwrap();
        world.commands("node1").len()
    };
    let before = lock_ends(&mut fleet);
    let undone = run::undo(&plan, &results, &mut fleet, &|_| {});
    assert_eq!(undone["node1"].done, [("undo give".to_owned(), "do keep".to_owned())]);
    assert_eq!(lock_ends(&mut fleet), before + 1);
    let results = run::run(&plan, &mut fleet, &world.interrupt, &|_| {});
    assert_eq!((kind(&results, "node1"), world.commands("node1").len()), (Some(StopKind::Unclear), before + 1));
}

#[test]
fn a_held_lock_names_its_holder() {
    let fake = FakeConnector::new();
    fake.host("node1").hold_answers(Ok("busy anna@desk, provision, since 10:00".to_owned()));
    let mut transport = fake.connect(&Target { name: "node1".to_owned(), ..Target::default() }).unwrap();
    match lock::acquire("node1", transport.as_mut(), "me", false) {
        Err(LockError::Busy { holder, .. }) => assert!(holder.contains("anna@desk")),
        other => unreachable!("{other:?}"),
    }
    fake.host("node2").hold_answers(Ok("bash: flock: not found".to_owned()));
    let mut transport = fake.connect(&Target { name: "node2".to_owned(), ..Target::default() }).unwrap();
    assert!(matches!(lock::acquire("node2", transport.as_mut(), "me", false), Err(LockError::Odd { .. })));
}

#[test]
fn locks_are_taken_in_order_and_the_first_refusal_ends_it() {
    let fake = FakeConnector::new();
    let both: BTreeSet<String> = ["node1".to_owned(), "node2".to_owned()].into();
    let take = |fake: &FakeConnector| {
        let locks = Locks::new("me", vec!["node1", "node2"]);
        Fleet::new(&CLUSTER, fake, 1).observe_locking(&both, &locks, &|_| {});
        locks.into_turn()
    };
    fake.host("node1").hold_answers(Ok("held".to_owned()));
    fake.host("node2").hold_answers(Ok("held".to_owned()));
    assert_eq!(take(&fake).held, ["node1", "node2"]);
    fake.host("node1").hold_answers(Ok("busy anna@desk".to_owned()));
    let turn = take(&fake);
    assert!(turn.held.is_empty() && matches!(turn.refused, Some(LockError::Busy { .. })), "{:?}", turn.refused);
    fake.host("node1").hold_answers(Err(RemoteError::Settings { node: "node1".to_owned(), reason: "MaxSessions".to_owned() }));
    let turn = take(&fake);
    assert!(turn.held.is_empty() && matches!(turn.refused, Some(LockError::Remote(_))), "it lives, and would be changed without a lock");
    fake.host("node1").down(no_route());
    let turn = take(&fake);
    assert_eq!((turn.held, turn.refused.is_none()), (vec!["node2".to_owned()], true), "a dead master is passed over");
}

/// The lock ends with its connection, and somebody else may have come since.
#[test]
fn a_master_that_is_reached_again_is_locked_again() {
    let fake = FakeConnector::new();
    let node1 = CLUSTER.node("node1").unwrap();
    fake.host("node1").hold_answers(Ok("held 4000".to_owned()));
    let mut fleet = Fleet::new(&CLUSTER, &fake, 1);
    let slot = fleet.slot("node1");
    slot.connect(&fake, node1).unwrap();
    Locks::new("me", vec!["node1"]).take("node1", slot).unwrap();
    slot.close();
    assert!(slot.connect(&fake, node1).unwrap().send_line("journal {}").is_ok(), "the new connection has no lock");
    slot.close();
    fake.host("node1").hold_answers(Ok("busy anna@desk".to_owned()));
    let error = slot.connect(&fake, node1).err().map(|e| e.to_string()).unwrap_or_default();
    assert!(error.contains("anna@desk") && slot.open().is_none(), "{error}");
}

/// Facts that were read while somebody else may have had the lock are read again under it.
#[test]
fn a_survey_beside_the_lock_counts_only_when_nobody_else_had_it_meanwhile() {
    let all: BTreeSet<String> = ["node1", "node2", "node3"].map(str::to_owned).into();
    for (free, surveys) in [("held 4000", 1), ("held 0", 2), ("held", 2)] {
        let fake = FakeConnector::new();
        for name in &all {
            let here = Reply::from_fn(|request| LocalTransport::new("here").run(request).unwrap());
            fake.host(name).otherwise(here);
        }
        fake.host("node1").hold_answers(Ok(free.to_owned()));
        fake.host("node2").hold_answers(Ok("held 4000".to_owned()));
        let locks = Locks::new("me", vec!["node1", "node2"]);
        let state = Fleet::new(&CLUSTER, &fake, 8).observe_locking(&all, &locks, &|_| {});
        assert!(state.values().all(Result::is_ok), "{:?}", state.values().filter_map(|facts| facts.as_ref().err()).collect::<Vec<_>>());
        assert_eq!(locks.into_turn().held, ["node1", "node2"]);
        for name in &all {
            assert_eq!(fake.host(name).commands().len(), surveys, "{name} after {free:?}");
        }
    }
}

/// Its shell sends a signal, and the kernel another one.
#[test]
fn a_closed_terminal_asks_for_an_orderly_stop() {
    use signal_hook::consts::SIGHUP;
    // Also where the tests run under nohup.
    signal_hook::flag::register(SIGHUP, Arc::new(AtomicBool::new(false))).unwrap();
    let interrupt = Interrupt::listen().unwrap();
    for _ in 0..2 {
        signal_hook::low_level::raise(SIGHUP).unwrap();
    }
    assert!(interrupt.requested());
}

#[test]
fn hosts_not_named_are_not_touched() {
    let world = World::new();
    let mut fleet = world.fleet(8);
    let named: BTreeSet<String> = ["node1".to_owned()].into();
    fleet.observe(&named, &|_| {});
    assert_eq!((world.fake.host("node1").connections(), world.fake.host("node2").connections()), (1, 0));
}

#[test]
fn notes_that_nobody_saw_are_handed_back() {
    let world = World::new();
    let mut fleet = world.fleet(8);
    let noted = |hosts| Plan { notes: vec!["too old".to_owned()], ..plan(vec![stage("a", &[], &[])], hosts) };
    let mut run = |plan| {
        let mut job = Job::new("provision", &CLUSTER, Scope::default(), RunOptions::default(), ClusterState::new()).unwrap();
        job.plan = plan;
        converge::converge(job, &mut fleet, &world.interrupt, &|_| {}).unwrap()
    };
    assert_eq!(run(noted(Vec::new())).notes, ["too old"], "an empty plan is not shown");
    let done = run(noted(vec![host("node1", &["a"])]));
    assert_eq!((done.notes.len(), done.hosts["node1"].done.len()), (0, 1), "it was shown with what is done");
    let unseen = done.hosts["node1"].stopped.as_ref().map(|s| s.reason.clone()).unwrap_or_default();
    assert!(unseen.starts_with("it was changed, but could not be examined afterwards"), "{unseen}");
}

#[test]
fn the_dead_are_waited_for_once_a_look() {
    let world = World::new();
    world.fake.host("node1").down(no_route());
    let mut fleet = world.fleet(8);
    let named: BTreeSet<String> = ["node1".to_owned()].into();
    let state = fleet.observe(&named, &|_| {});
    assert!(state["node1"].as_ref().unwrap_err().contains("no route"));
    assert_eq!(world.fake.host("node1").connections(), 1);
    assert!(fleet.observe(&named, &|_| {})["node1"].is_err());
    assert_eq!(world.fake.host("node1").connections(), 2, "later it may be back");
}

#[test]
fn a_host_left_alone_is_not_connected_to_again() {
    let world = World::new();
    let mut fleet = world.fleet(32);
    fleet.slot("node2").leave_alone("it was off");
    let state = fleet.observe(&["node1", "node2"].map(str::to_owned).into(), &|_| {});
    assert!(matches!(state.get("node2"), Some(Err(why)) if why.contains("it was off")), "{:?}", state.get("node2").map(Result::is_ok));
    assert!(world.commands("node2").is_empty() && !world.commands("node1").is_empty());
}
