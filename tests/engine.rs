//! Tests the engine on in-memory nodes, with every fault that it must survive. The fixture is
//! [`EngineFixture`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use mfsctl::engine::converge::{self, PlaybookJob};
use mfsctl::engine::event::{EngineEvent, EngineEventKind};
use mfsctl::engine::fleet::Fleet;
use mfsctl::engine::interrupt::InterruptFlag;
use mfsctl::engine::lock::{self, LockError, OperatorLocks};
use mfsctl::engine::run::{self, HostResult, StopKind};
use mfsctl::inventory::model::Cluster;
use mfsctl::inventory::{self, LoadOptions};
use mfsctl::playbook::plan::{ClusterPlan, HostPlan, HostStage, PlanScope, PlannedStep};
use mfsctl::playbook::{self, PlaybookStage, StageSelector};
use mfsctl::step::config::file::ManagedFile;
use mfsctl::step::{ActionKind, ClusterState, HostAction, RunOptions, StepOutcome};
use remote::fake::{FakeConnector, FakeReply};
use remote::local::LocalTransport;
use remote::{CommandRequest, ConnectionTarget, Connector, RemoteError, Transport};

static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| {
    let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
    inventory::load_inventory(std::path::Path::new("inventory/reference.yaml"), &options)
        .unwrap()
        .cluster
});

/// Builds a stage for all hosts that waits for the stages `after` and `after_any`.
fn make_stage(id: &str, after: &[&str], after_any: &[&str]) -> PlaybookStage {
    let names = |ids: &[&str]| ids.iter().map(|s| (*s).to_owned()).collect();
    PlaybookStage {
        id: id.to_owned(),
        title: id.to_owned(),
        on: StageSelector::All,
        after: names(after),
        after_any: names(after_any),
        ..PlaybookStage::default()
    }
}

/// Builds the plan of a host with one action, `do STAGE`, in each stage.
fn make_host_plan(node: &str, stages: &[&str]) -> HostPlan {
    let stages = stages.iter().map(|id| HostStage {
        id: (*id).to_owned(),
        steps: vec![PlannedStep {
            name: "x",
            outcome: StepOutcome::Actions(vec![HostAction::run(format!("do {id}"), ["do", id])]),
        }],
        undo: Vec::new(),
    });
    HostPlan { node: node.to_owned(), unknown: None, stages: stages.collect() }
}

/// Builds the plan of a host with the single action `do turn`, which must not run on two hosts at
/// once.
fn serialized_host_plan(node: &str) -> HostPlan {
    let mut host = make_host_plan(node, &["turn"]);
    host.stages[0].steps[0].outcome =
        StepOutcome::Actions(vec![HostAction::run("do turn", ["do", "turn"]).serialized()]);
    host
}

fn make_plan(stages: Vec<PlaybookStage>, hosts: Vec<HostPlan>) -> ClusterPlan {
    ClusterPlan { playbook: "test".to_owned(), stages, hosts, ..ClusterPlan::default() }
}

/// Eight fake nodes on which every command succeeds by default, with the events that the engine
/// emitted.
struct EngineFixture {
    fake: FakeConnector,
    events: Mutex<Vec<EngineEvent>>,
    interrupt: InterruptFlag,
}

impl EngineFixture {
    fn new() -> Self {
        let fake = FakeConnector::new();
        for n in 1..=8 {
            fake.host(&format!("node{n}")).set_default_reply(FakeReply::ok(""));
        }
        Self { fake, events: Mutex::new(Vec::new()), interrupt: InterruptFlag::default() }
    }

    /// Creates a fleet that works on at most `jobs` nodes at a time.
    fn fleet(&self, jobs: usize) -> Fleet<'_> {
        Fleet::new(&CLUSTER, &self.fake, jobs)
    }

    /// Returns the titles of the actions that succeeded, in order.
    fn completed_actions(&self) -> Vec<String> {
        let title = |e: &EngineEvent| {
            if let EngineEventKind::Done { title, .. } = &e.kind {
                Some(title.clone())
            } else {
                None
            }
        };
        self.events.lock().unwrap().iter().filter_map(title).collect()
    }

    /// Runs a plan on a new fleet, records its events, and returns the result of each host.
    fn run_plan(&self, plan: &ClusterPlan) -> BTreeMap<String, HostResult> {
        run::execute_plan(plan, &mut self.fleet(32), &self.interrupt, &|event| {
            self.events.lock().unwrap().push(event)
        })
    }

    fn commands_sent_to(&self, node: &str) -> Vec<String> {
        self.fake.host(node).commands()
    }
}

/// Waits up to ten seconds for `condition`, and returns whether it holds.
fn wait_until(condition: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + Duration::from_secs(10);
    while !condition() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
    condition()
}

/// Returns a reply that succeeds as soon as `condition` holds, and fails if it does not within ten
/// seconds.
fn reply_when(condition: impl Fn() -> bool + Send + Sync + 'static) -> FakeReply {
    FakeReply::from_fn(move |_| {
        remote::fake::fake_output(
            remote::CommandExit::Code(i32::from(!wait_until(&condition))),
            Vec::new(),
            Vec::new(),
        )
    })
}

/// Returns a reply that is delayed until `node` has been sent `command`.
fn reply_after_command(fake: &FakeConnector, node: &str, command: &'static str) -> FakeReply {
    let other = fake.host(node);
    reply_when(move || other.commands().iter().any(|sent| sent == command))
}

fn no_route_error() -> Option<RemoteError> {
    Some(RemoteError::Unreachable { node: "node1".to_owned(), reason: "no route".to_owned() })
}

/// Returns why `node` stopped, or `None` if it finished its plan.
fn stop_kind(results: &BTreeMap<String, HostResult>, node: &str) -> Option<StopKind> {
    results[node].stopped.as_ref().map(|s| s.kind)
}

#[test]
fn a_stage_waits_for_the_stages_it_names_and_no_longer() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node1")
        .on_command("do a", reply_after_command(&fixture.fake, "node3", "do c"));

    let stages =
        vec![make_stage("a", &[], &[]), make_stage("b", &["a"], &[]), make_stage("c", &[], &[])];
    let results = fixture.run_plan(&make_plan(
        stages,
        vec![
            make_host_plan("node1", &["a"]),
            make_host_plan("node2", &["b"]),
            make_host_plan("node3", &["c"]),
        ],
    ));

    assert!(
        results.values().all(|r| r.stopped.is_none() && r.done.len() == 1),
        "c waits for nobody: {results:?}"
    );

    let order: Vec<String> =
        fixture.completed_actions().into_iter().filter(|title| title != "do c").collect();
    assert_eq!(order, ["do a", "do b"]);
}

/// Returns stages and hosts in which node2's `b` waits for node1's `a`, while node2's later stage
/// `c` needs no other host and may run early.
fn plan_with_independent_stage() -> (Vec<PlaybookStage>, Vec<HostPlan>) {
    let stages = vec![
        make_stage("a", &[], &[]),
        make_stage("b", &["a"], &[]),
        PlaybookStage { aside: true, ..make_stage("c", &[], &[]) },
        make_stage("d", &[], &[]),
    ];
    (stages, vec![make_host_plan("node1", &["a"]), make_host_plan("node2", &["b", "c", "d"])])
}

#[test]
fn an_independent_stage_runs_while_an_earlier_stage_waits() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node1")
        .on_command("do a", reply_after_command(&fixture.fake, "node2", "do c"));
    let (stages, hosts) = plan_with_independent_stage();
    let results = fixture.run_plan(&make_plan(stages, hosts));
    assert_eq!(fixture.commands_sent_to("node2"), ["do c", "do b", "do d"]);
    assert!(results["node2"].stopped.is_none() && results["node2"].done.len() == 3);
}

#[test]
fn a_stage_runs_early_only_after_its_own_dependencies() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node1")
        .on_command("do slow", reply_after_command(&fixture.fake, "node2", "do ready"));
    let stages = vec![
        make_stage("first", &[], &[]),
        make_stage("slow", &[], &[]),
        make_stage("waiting", &["slow"], &[]),
        PlaybookStage { aside: true, ..make_stage("unready", &["waiting"], &[]) },
        PlaybookStage { aside: true, ..make_stage("ready", &["first"], &[]) },
    ];
    let hosts = vec![
        make_host_plan("node1", &["slow"]),
        make_host_plan("node2", &["first", "waiting", "unready", "ready"]),
    ];

    fixture.run_plan(&make_plan(stages, hosts));

    assert_eq!(
        fixture.commands_sent_to("node2"),
        ["do first", "do ready", "do waiting", "do unready"]
    );
}

/// Other hosts may be waiting for this one, and a stage that it starts early can take seconds.
#[test]
fn no_stage_runs_early_during_a_short_wait() {
    let order = || {
        let fixture = EngineFixture::new();
        fixture
            .fake
            .host("node1")
            .on_command("do a", FakeReply::ok("").with_delay(Duration::from_millis(50)));
        let (stages, hosts) = plan_with_independent_stage();
        fixture.run_plan(&make_plan(stages, hosts));
        fixture.commands_sent_to("node2")
    };
    // On a busy machine a short wait may become a long one.
    assert!((0..5).any(|_| order() == ["do b", "do c", "do d"]));
}

#[test]
fn a_stage_that_ran_early_and_failed_stops_only_later_stages() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node1")
        .on_command("do a", reply_after_command(&fixture.fake, "node2", "do c"));
    fixture.fake.host("node2").on_command("do c", FakeReply::exit(1, "no"));
    let (stages, hosts) = plan_with_independent_stage();
    let results = fixture.run_plan(&make_plan(stages, hosts));
    assert_eq!(fixture.commands_sent_to("node2"), ["do c", "do b"]);
    let stopped = results["node2"].stopped.clone().unwrap();
    assert_eq!((stopped.stage.as_str(), stopped.kind), ("c", StopKind::Failed));
}

/// On a new connection, a master would be changed without the operator lock.
#[test]
fn a_connection_lost_in_an_early_stage_stops_the_host_and_its_dependents() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node1")
        .on_command("do a", reply_after_command(&fixture.fake, "node2", "do c"));
    fixture.fake.host("node2").on_command("do c", FakeReply::lose_connection());
    let (mut stages, mut hosts) = plan_with_independent_stage();
    stages.push(make_stage("e", &["b"], &[]));
    hosts.push(make_host_plan("node3", &["e"]));
    let results = fixture.run_plan(&make_plan(stages, hosts));
    assert_eq!(
        (stop_kind(&results, "node2"), stop_kind(&results, "node3")),
        (Some(StopKind::Unclear), Some(StopKind::Blocked))
    );
    assert_eq!(fixture.commands_sent_to("node2"), ["do c"]);
}

#[test]
fn steps_that_need_no_other_host_are_done_before_the_stage_waits() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node1")
        .on_command("do a", reply_after_command(&fixture.fake, "node2", "do b"));

    let mut waits = make_host_plan("node2", &["b"]);
    let mount = PlannedStep {
        name: "mount",
        outcome: StepOutcome::Actions(vec![HostAction::run("mount", ["mount"])]),
    };
    waits.stages[0].steps.push(mount);

    let b = PlaybookStage { wait_before: Some("mount".to_owned()), ..make_stage("b", &["a"], &[]) };
    fixture.run_plan(&make_plan(
        vec![make_stage("a", &[], &[]), b],
        vec![make_host_plan("node1", &["a"]), waits],
    ));

    let order = fixture.completed_actions();
    assert_eq!((order.len(), order.last().map(String::as_str)), (3, Some("mount")), "{order:?}");
}

#[test]
fn the_files_of_a_step_are_written_by_one_command_and_reported_separately() {
    let file = |name: &str| {
        let write = ManagedFile::new(format!("/etc/{name}"), format!("{name}\n"));
        HostAction {
            title: format!("write {name}"),
            kind: ActionKind::Write(write),
            guards: Vec::new(),
            cleared_markers: Vec::new(),
        }
    };

    let actions = vec![file("a"), file("b"), file("c"), HostAction::run("reload", ["reload"])];
    let mut one = make_host_plan("node1", &["a"]);
    one.stages[0].steps = vec![PlannedStep { name: "x", outcome: StepOutcome::Actions(actions) }];
    let one = make_plan(vec![make_stage("a", &[], &[])], vec![one]);
    let fixture = EngineFixture::new();
    let results = fixture.run_plan(&one);
    assert_eq!((fixture.commands_sent_to("node1").len(), results["node1"].done.len()), (2, 4));
    assert_eq!(fixture.fake.host("node1").requests()[0].stdin, b"a\nb\nc\n");

    let stderr = "disk full\nmfsctl: files in place before that: 1\n";
    fixture.fake.host("node1").on_command("mfsctl-write", FakeReply::exit(1, stderr));
    let stopped = fixture.run_plan(&one).remove("node1").unwrap();
    assert_eq!(stopped.done, [("a".to_owned(), "write a".to_owned())]);

    let stop = stopped.stopped.unwrap();
    assert_eq!(
        (
            stop.action.as_deref(),
            stop.reason.contains("disk full"),
            stop.reason.contains("in place")
        ),
        (Some("write b"), true, false)
    );
}

#[test]
fn one_dead_host_stops_what_depends_on_it_and_nothing_else() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node1").set_down(no_route_error());
    let stages =
        vec![make_stage("a", &[], &[]), make_stage("b", &["a"], &[]), make_stage("c", &[], &[])];
    let results = fixture.run_plan(&make_plan(
        stages,
        vec![
            make_host_plan("node1", &["a"]),
            make_host_plan("node2", &["b"]),
            make_host_plan("node3", &["c"]),
        ],
    ));

    assert_eq!(stop_kind(&results, "node1"), Some(StopKind::Failed));
    assert_eq!(stop_kind(&results, "node2"), Some(StopKind::Blocked));
    let reason = &results["node2"].stopped.as_ref().unwrap().reason;
    assert!(reason.contains("a on node1") && reason.contains("no route"), "{reason}");
    assert_eq!(stop_kind(&results, "node3"), None);
}

#[test]
fn a_failed_stage_also_blocks_hosts_that_wait_for_a_later_stage_of_that_host() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node1").on_command("do a", FakeReply::exit(1, "no"));
    let stages =
        vec![make_stage("a", &[], &[]), make_stage("b", &[], &[]), make_stage("c", &["b"], &[])];
    let results = fixture.run_plan(&make_plan(
        stages,
        vec![make_host_plan("node1", &["a", "b"]), make_host_plan("node2", &["c"])],
    ));
    assert_eq!(stop_kind(&results, "node2"), Some(StopKind::Blocked));
    assert_eq!(fixture.commands_sent_to("node1"), ["do a"]);
    assert!(fixture.commands_sent_to("node2").is_empty());
}

#[test]
fn a_one_by_one_stage_continues_only_after_a_success() {
    for (fails, done) in [("node9", vec!["node1", "node2", "node3"]), ("node2", vec!["node1"])] {
        let fixture = EngineFixture::new();
        fixture.fake.host(fails).on_command("do turn", FakeReply::exit(1, "broken"));
        let turn = PlaybookStage { one_by_one: true, ..make_stage("turn", &[], &[]) };
        // node1 has an earlier stage to run and node2 has none, but node2 still waits for node1.
        // node3 waits for node2, whose serialized action in turn does not wait for node3.
        let hosts = vec![
            make_host_plan("node1", &["before", "turn"]),
            serialized_host_plan("node2"),
            make_host_plan("node3", &["turn"]),
        ];
        let results =
            fixture.run_plan(&make_plan(vec![make_stage("before", &[], &[]), turn], hosts));
        let succeeded: Vec<&str> =
            results.iter().filter(|(_, r)| r.stopped.is_none()).map(|(n, _)| n.as_str()).collect();
        assert_eq!(succeeded, done);
    }
}

/// A chunkserver that did not come back from its restart must be started again first. The others
/// are in use, and stay untouched until then.
#[test]
fn serialized_actions_wait_for_all_other_hosts_of_their_stage() {
    for (fails, done) in
        [("node9", vec!["node1", "node2", "node3"]), ("node1", vec!["node3"]), ("node3", vec![])]
    {
        let fixture = EngineFixture::new();
        fixture.fake.host(fails).on_command("do turn", FakeReply::exit(1, "broken"));
        let results = fixture.run_plan(&make_plan(
            vec![make_stage("turn", &[], &[])],
            vec![
                serialized_host_plan("node1"),
                serialized_host_plan("node2"),
                make_host_plan("node3", &["turn"]),
            ],
        ));
        let succeeded: Vec<&str> =
            results.iter().filter(|(_, r)| r.stopped.is_none()).map(|(n, _)| n.as_str()).collect();
        assert_eq!(succeeded, done, "{fails}");
    }
}

/// By now every chunk may have all its copies on other chunkservers.
#[test]
fn serialized_actions_continue_if_another_hosts_failure_is_harmless() {
    for (whole, done) in
        [(FakeReply::ok(""), vec!["node2"]), (FakeReply::exit(1, "7 chunks lack copies"), vec![])]
    {
        let fixture = EngineFixture::new();
        fixture.fake.host("node1").on_command("do turn", FakeReply::exit(1, "broken"));
        fixture.fake.host("node2").on_command("are whole", whole);
        let despite = |node: &str| {
            let mut host = serialized_host_plan(node);
            let action = HostAction::run("do turn", ["do", "turn"])
                .serialized()
                .continue_after_failure_if(["are", "whole"]);
            host.stages[0].steps[0].outcome = StepOutcome::Actions(vec![action]);
            host
        };

        let results = fixture.run_plan(&make_plan(
            vec![make_stage("turn", &[], &[])],
            vec![despite("node1"), despite("node2"), serialized_host_plan("node3")],
        ));
        let succeeded: Vec<&str> =
            results.iter().filter(|(_, r)| r.stopped.is_none()).map(|(n, _)| n.as_str()).collect();
        assert_eq!(succeeded, done);
        assert_eq!(
            stop_kind(&results, "node3"),
            Some(StopKind::Blocked),
            "nobody says that it does not matter"
        );
    }
}

/// Each of the two disconnects a chunkserver from the master for a moment.
#[test]
fn no_chunkserver_takes_a_new_auth_code_while_another_one_restarts() {
    let fixture = EngineFixture::new();
    fixture
        .fake
        .host("node3")
        .on_command("do chunkservers", FakeReply::ok("").with_delay(Duration::from_millis(200)));
    let mut stages = playbook::load_embedded_playbook("provision").unwrap().stages;
    stages.retain(|stage| ["chunkservers", "auth-code"].contains(&stage.id.as_str()));
    fixture.run_plan(&make_plan(
        stages,
        vec![make_host_plan("node3", &["chunkservers"]), make_host_plan("node4", &["auth-code"])],
    ));
    assert_eq!(fixture.completed_actions(), ["do chunkservers", "do auth-code"]);
}

#[test]
fn after_any_goes_on_when_one_of_many_succeeded() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node3").on_command("do cs", FakeReply::exit(1, "broken disk"));
    let stages = || vec![make_stage("cs", &[], &[]), make_stage("clients", &[], &["cs"])];
    let results = fixture.run_plan(&make_plan(
        stages(),
        vec![
            make_host_plan("node3", &["cs"]),
            make_host_plan("node4", &["cs"]),
            make_host_plan("node6", &["clients"]),
        ],
    ));

    assert_eq!(
        (stop_kind(&results, "node3"), stop_kind(&results, "node6")),
        (Some(StopKind::Failed), None)
    );

    let results = fixture.run_plan(&make_plan(
        stages(),
        vec![make_host_plan("node3", &["cs"]), make_host_plan("node6", &["clients"])],
    ));
    assert_eq!(stop_kind(&results, "node6"), Some(StopKind::Blocked), "none succeeded");
}

#[test]
fn a_dependency_on_a_stage_without_hosts_does_not_block() {
    let fixture = EngineFixture::new();
    let results = fixture.run_plan(&make_plan(
        vec![make_stage("a", &[], &[]), make_stage("b", &["a"], &["a"])],
        vec![make_host_plan("node2", &["b"])],
    ));
    assert_eq!(stop_kind(&results, "node2"), None);
}

#[test]
fn a_lost_connection_has_an_unknown_outcome_and_the_next_run_reconnects() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node1").on_times(
        1,
        |r| r.argv.join(" ") == "do a",
        FakeReply::lose_connection(),
    );
    let one = make_plan(vec![make_stage("a", &[], &[])], vec![make_host_plan("node1", &["a"])]);
    assert_eq!(stop_kind(&fixture.run_plan(&one), "node1"), Some(StopKind::Unclear));
    assert_eq!(stop_kind(&fixture.run_plan(&one), "node1"), None);
    assert_eq!(fixture.fake.host("node1").connection_count(), 2);
}

#[test]
fn an_interruption_stops_between_actions() {
    let fixture = EngineFixture::new();
    fixture.interrupt.request();
    let results = fixture.run_plan(&make_plan(
        vec![make_stage("a", &[], &[])],
        vec![make_host_plan("node1", &["a"])],
    ));
    assert_eq!(stop_kind(&results, "node1"), Some(StopKind::Interrupted));
    assert!(fixture.commands_sent_to("node1").is_empty());
}

#[test]
fn an_interruption_stops_waiting_hosts() {
    let fixture = EngineFixture::new();
    let interrupt = fixture.interrupt.clone();
    fixture.fake.host("node1").on(
        |_| true,
        FakeReply::from_fn(move |_| {
            interrupt.request();
            remote::fake::fake_output(remote::CommandExit::Code(0), Vec::new(), Vec::new())
        }),
    );

    let stages = vec![make_stage("a", &[], &[]), make_stage("b", &["a"], &[])];
    let results = fixture.run_plan(&make_plan(
        stages,
        vec![make_host_plan("node1", &["a", "b"]), make_host_plan("node2", &["b"])],
    ));
    assert_eq!(results["node1"].done.len(), 1, "what was running is finished");
    assert_eq!(stop_kind(&results, "node2"), Some(StopKind::Interrupted));
}

#[test]
fn a_refusal_is_reported_with_its_remedy() {
    let fixture = EngineFixture::new();
    let refused =
        PlannedStep { name: "lvm", outcome: StepOutcome::refused("ext4 on /dev/sdb", "wipe it") };
    let mut host = make_host_plan("node1", &["a"]);
    host.stages[0].steps.insert(0, refused);
    let results = fixture.run_plan(&make_plan(vec![make_stage("a", &[], &[])], vec![host]));
    let stopped = results["node1"].stopped.clone().unwrap();
    assert_eq!(stopped.kind, StopKind::Refused);
    assert!(stopped.reason.contains("ext4 on /dev/sdb") && stopped.reason.contains("wipe it"));
    assert!(fixture.commands_sent_to("node1").is_empty());
}

#[test]
fn hosts_run_concurrently() {
    let fixture = EngineFixture::new();
    // No host replies before all of them have received their command.
    for n in 1..=8 {
        let all: Vec<_> = (1..=8).map(|n| fixture.fake.host(&format!("node{n}"))).collect();
        fixture.fake.host(&format!("node{n}")).on_command(
            "do a",
            reply_when(move || all.iter().all(|host| !host.commands().is_empty())),
        );
    }
    let hosts: Vec<HostPlan> =
        (1..=8).map(|n| make_host_plan(&format!("node{n}"), &["a", "b"])).collect();
    let results = fixture
        .run_plan(&make_plan(vec![make_stage("a", &[], &[]), make_stage("b", &[], &[])], hosts));
    assert!(results.values().all(|r| r.stopped.is_none() && r.done.len() == 2), "{results:?}");
}

#[test]
fn the_jobs_limit_holds() {
    let fixture = EngineFixture::new();
    let now = std::sync::Arc::new(Mutex::new(0));
    let most = std::sync::Arc::new(Mutex::new(0));
    for n in 1..=8 {
        let now = now.clone();
        let most = most.clone();
        fixture.fake.host(&format!("node{n}")).on(
            |_| true,
            FakeReply::from_fn(move |_| {
                let running = {
                    let mut now = now.lock().unwrap();
                    *now += 1;
                    *now
                };
                let mut highest = most.lock().unwrap();
                *highest = running.max(*highest);
                drop(highest);
                wait_until(|| *most.lock().unwrap() >= 3);
                std::thread::sleep(Duration::from_millis(20));
                *now.lock().unwrap() -= 1;
                remote::fake::fake_output(remote::CommandExit::Code(0), Vec::new(), Vec::new())
            }),
        );
    }

    let mut fleet = fixture.fleet(3);
    let hosts: Vec<HostPlan> =
        (1..=8).map(|n| make_host_plan(&format!("node{n}"), &["a"])).collect();
    run::execute_plan(
        &make_plan(vec![make_stage("a", &[], &[])], hosts),
        &mut fleet,
        &InterruptFlag::default(),
        &|_| {},
    );
    assert_eq!(*most.lock().unwrap(), 3);
}

/// After half a minute without a keepalive, another operator can take the operator lock.
#[test]
fn a_host_that_waits_for_a_free_job_gets_keepalives() {
    let fixture = EngineFixture::new();
    let mut fleet = fixture.fleet(1);
    let mut run = |id: &str| {
        let hosts = vec![make_host_plan("node1", &[id]), make_host_plan("node2", &[id])];
        let results = run::execute_plan(
            &make_plan(vec![make_stage(id, &[], &[])], hosts),
            &mut fleet,
            &InterruptFlag::default(),
            &|_| {},
        );
        assert!(results.values().all(|r| r.stopped.is_none() && r.done.len() == 1), "{results:?}");
        ["node1", "node2"].map(|node| fixture.fake.host(node).keepalive_count())
    };

    let before = run("connect");
    // Each command lasts until the other host has received a keepalive.
    for (node, other, had) in [("node1", "node2", before[1]), ("node2", "node1", before[0])] {
        let other = fixture.fake.host(other);
        fixture
            .fake
            .host(node)
            .on_command("do slow", reply_when(move || other.keepalive_count() > had));
    }

    let after = run("slow");
    // One host gets keepalives while it waits, and the other one after it has finished.
    assert!(after[0] > before[0] && after[1] > before[1], "{before:?} {after:?}");
}

/// Builds a plan shaped like a switchover: the stage `give` on node1, then `take` on node2 with the
/// steps `elected`, `commit` and `serve`. `commit` is the point of no return. The undo steps are
/// `keep` and `decline`.
fn switchover_like_plan() -> ClusterPlan {
    let step = |name: &'static str| PlannedStep {
        name,
        outcome: StepOutcome::Actions(vec![HostAction::run(format!("do {name}"), ["do", name])]),
    };
    let mut give = make_stage("give", &[], &[]);
    let mut take = make_stage("take", &["give"], &[]);
    give.undo = vec!["x".to_owned()];
    take.undo = vec!["x".to_owned()];
    take.commit = Some("commit".to_owned());

    let on = |node: &str, id: &str, steps: Vec<PlannedStep>, undo: Vec<PlannedStep>| HostPlan {
        node: node.to_owned(),
        unknown: None,
        stages: vec![HostStage { id: id.to_owned(), steps, undo }],
    };
    let hosts = vec![
        on("node1", "give", vec![step("give")], vec![step("keep")]),
        on(
            "node2",
            "take",
            vec![step("elected"), step("commit"), step("serve")],
            vec![step("decline")],
        ),
    ];
    make_plan(vec![give, take], hosts)
}

#[test]
fn a_failure_before_the_point_of_no_return_is_undone_last_stage_first() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node2").on(|r| r.argv == ["do", "commit"], FakeReply::exit(1, "no"));
    let plan = switchover_like_plan();
    let mut fleet = fixture.fleet(32);
    let results = run::execute_plan(&plan, &mut fleet, &fixture.interrupt, &|_| {});
    assert!(!results["node2"].committed);

    // An interruption does not stop the undo.
    fixture.interrupt.request();
    let order = Mutex::new(Vec::new());
    let undone = run::roll_back_plan(&plan, &results, &mut fleet, &|event| {
        if let EngineEventKind::Done { title, .. } = event.kind {
            order.lock().unwrap().push(title);
        }
    });
    assert_eq!(*order.lock().unwrap(), ["do decline", "do keep"]);
    assert!(undone.values().all(|r| r.stopped.is_none()));
}

#[test]
fn a_failed_undo_on_one_host_does_not_stop_the_undo_on_the_other() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node2").on(
        |r| r.argv == ["do", "elected"] || r.argv == ["do", "decline"],
        FakeReply::exit(1, "no"),
    );
    let plan = switchover_like_plan();
    let mut fleet = fixture.fleet(32);
    let results = run::execute_plan(&plan, &mut fleet, &fixture.interrupt, &|_| {});
    let undone = run::roll_back_plan(&plan, &results, &mut fleet, &|_| {});
    assert_eq!(undone["node1"].done, [("undo give".to_owned(), "do keep".to_owned())]);
    assert!(undone["node2"].stopped.is_some());
}

#[test]
fn commits_are_recorded_and_unstarted_stages_are_not_undone() {
    let fixture = EngineFixture::new();
    let plan = switchover_like_plan();
    let mut fleet = fixture.fleet(32);
    let results = run::execute_plan(&plan, &mut fleet, &fixture.interrupt, &|_| {});
    assert!(results["node2"].committed && !results["node1"].committed);
    fixture.fake.host("node1").on(|_| true, FakeReply::exit(1, "no"));
    let begun = run::execute_plan(&plan, &mut fleet, &fixture.interrupt, &|_| {});
    let before = fixture.commands_sent_to("node2").len();
    run::roll_back_plan(&plan, &begun, &mut fleet, &|_| {});
    assert_eq!(fixture.commands_sent_to("node2").len(), before, "node2's stage never began");
}

/// This happens after Ctrl-Z: the connection is alive, but another operator may be at work.
#[test]
fn without_the_operator_lock_only_an_undo_runs() {
    let fixture = EngineFixture::new();
    let plan = switchover_like_plan();
    let mut fleet = fixture.fleet(32);
    let results = run::execute_plan(&plan, &mut fleet, &fixture.interrupt, &|_| {});
    let lock_ends = |fleet: &mut Fleet| {
        let transport = fleet.slot("node1").transport().unwrap();
        transport.start_held_command(&CommandRequest::new(["lock"])).unwrap();
        transport.send_line("end").unwrap();
        fixture.commands_sent_to("node1").len()
    };

    let before = lock_ends(&mut fleet);
    let undone = run::roll_back_plan(&plan, &results, &mut fleet, &|_| {});
    assert_eq!(undone["node1"].done, [("undo give".to_owned(), "do keep".to_owned())]);
    assert_eq!(lock_ends(&mut fleet), before + 1);

    let results = run::execute_plan(&plan, &mut fleet, &fixture.interrupt, &|_| {});
    assert_eq!(
        (stop_kind(&results, "node1"), fixture.commands_sent_to("node1").len()),
        (Some(StopKind::Unclear), before + 1)
    );
}

#[test]
fn a_held_lock_names_its_holder() {
    let fake = FakeConnector::new();
    fake.host("node1").set_hold_result(Ok("busy anna@desk, provision, since 10:00".to_owned()));
    let mut transport = fake
        .connect(&ConnectionTarget { name: "node1".to_owned(), ..ConnectionTarget::default() })
        .unwrap();
    match lock::acquire_lock("node1", transport.as_mut(), "me", false) {
        Err(LockError::Busy { holder, .. }) => assert!(holder.contains("anna@desk")),
        other => unreachable!("{other:?}"),
    }

    fake.host("node2").set_hold_result(Ok("bash: flock: not found".to_owned()));
    let mut transport = fake
        .connect(&ConnectionTarget { name: "node2".to_owned(), ..ConnectionTarget::default() })
        .unwrap();
    assert!(matches!(
        lock::acquire_lock("node2", transport.as_mut(), "me", false),
        Err(LockError::UnexpectedResponse { .. })
    ));
}

#[test]
fn locks_are_taken_in_order_until_the_first_refusal() {
    let fake = FakeConnector::new();
    let both: BTreeSet<String> = ["node1".to_owned(), "node2".to_owned()].into();
    let take = |fake: &FakeConnector| {
        let locks = OperatorLocks::new("me", vec!["node1", "node2"]);
        Fleet::new(&CLUSTER, fake, 1).observe_and_lock(&both, &locks, &|_| {});
        locks.into_progress()
    };
    fake.host("node1").set_hold_result(Ok("held".to_owned()));
    fake.host("node2").set_hold_result(Ok("held".to_owned()));
    assert_eq!(take(&fake).held, ["node1", "node2"]);

    fake.host("node1").set_hold_result(Ok("busy anna@desk".to_owned()));
    let turn = take(&fake);
    assert!(
        turn.held.is_empty() && matches!(turn.refused, Some(LockError::Busy { .. })),
        "{:?}",
        turn.refused
    );

    fake.host("node1").set_hold_result(Err(RemoteError::Settings {
        node: "node1".to_owned(),
        reason: "MaxSessions".to_owned(),
    }));

    let turn = take(&fake);
    assert!(
        turn.held.is_empty() && matches!(turn.refused, Some(LockError::Remote(_))),
        "it lives, and would be changed without a lock"
    );

    fake.host("node1").set_down(no_route_error());
    let turn = take(&fake);
    assert_eq!(
        (turn.held, turn.refused.is_none()),
        (vec!["node2".to_owned()], true),
        "a dead master is passed over"
    );
}

/// The lock ends with its connection, and another operator may have taken it since.
#[test]
fn the_lock_is_taken_again_after_a_reconnect() {
    let fake = FakeConnector::new();
    let node1 = CLUSTER.node("node1").unwrap();
    fake.host("node1").set_hold_result(Ok("held 4000".to_owned()));
    let mut fleet = Fleet::new(&CLUSTER, &fake, 1);
    let slot = fleet.slot("node1");
    slot.connect(&fake, node1).unwrap();
    OperatorLocks::new("me", vec!["node1"]).acquire_in_order("node1", slot).unwrap();
    slot.close();
    assert!(
        slot.connect(&fake, node1).unwrap().send_line("journal {}").is_ok(),
        "the new connection has no lock"
    );

    slot.close();
    fake.host("node1").set_hold_result(Ok("busy anna@desk".to_owned()));
    let error = slot.connect(&fake, node1).err().map(|e| e.to_string()).unwrap_or_default();
    assert!(error.contains("anna@desk") && slot.transport().is_none(), "{error}");
}

/// Facts that were read while another operator may have held the lock are read again under the
/// lock.
#[test]
fn a_survey_is_repeated_if_another_operator_may_have_held_the_lock() {
    let all: BTreeSet<String> = ["node1", "node2", "node3"].map(str::to_owned).into();
    for (free, surveys) in [("held 4000", 1), ("held 0", 2), ("held", 2)] {
        let fake = FakeConnector::new();
        for name in &all {
            let here =
                FakeReply::from_fn(|request| LocalTransport::new("here").run(request).unwrap());
            fake.host(name).set_default_reply(here);
        }

        fake.host("node1").set_hold_result(Ok(free.to_owned()));
        fake.host("node2").set_hold_result(Ok("held 4000".to_owned()));
        let locks = OperatorLocks::new("me", vec!["node1", "node2"]);
        let state = Fleet::new(&CLUSTER, &fake, 8).observe_and_lock(&all, &locks, &|_| {});
        assert!(
            state.values().all(Result::is_ok),
            "{:?}",
            state.values().filter_map(|facts| facts.as_ref().err()).collect::<Vec<_>>()
        );
        assert_eq!(locks.into_progress().held, ["node1", "node2"]);

        for name in &all {
            assert_eq!(fake.host(name).commands().len(), surveys, "{name} after {free:?}");
        }
    }
}

/// The terminal's shell sends one SIGHUP, and the kernel sends another.
#[test]
fn a_closed_terminal_requests_an_orderly_stop() {
    use signal_hook::consts::SIGHUP;
    // This makes the test work under nohup, too.
    signal_hook::flag::register(SIGHUP, Arc::new(AtomicBool::new(false))).unwrap();
    let interrupt = InterruptFlag::listen().unwrap();
    for _ in 0..2 {
        signal_hook::low_level::raise(SIGHUP).unwrap();
    }
    assert!(interrupt.is_requested());
}

#[test]
fn hosts_not_named_are_not_touched() {
    let fixture = EngineFixture::new();
    let mut fleet = fixture.fleet(8);
    let named: BTreeSet<String> = ["node1".to_owned()].into();
    fleet.observe(&named, &|_| {});
    assert_eq!(
        (
            fixture.fake.host("node1").connection_count(),
            fixture.fake.host("node2").connection_count()
        ),
        (1, 0)
    );
}

#[test]
fn notes_of_a_plan_that_was_not_shown_are_returned() {
    let fixture = EngineFixture::new();
    let mut fleet = fixture.fleet(8);
    let noted = |hosts| ClusterPlan {
        notes: vec!["too old".to_owned()],
        ..make_plan(vec![make_stage("a", &[], &[])], hosts)
    };
    let mut run = |plan| {
        let mut job = PlaybookJob::new(
            "provision",
            &CLUSTER,
            PlanScope::default(),
            RunOptions::default(),
            ClusterState::new(),
        )
        .unwrap();
        job.plan = plan;
        converge::converge_cluster(job, &mut fleet, &fixture.interrupt, &|_| {}).unwrap()
    };

    assert_eq!(run(noted(Vec::new())).notes, ["too old"], "an empty plan is not shown");
    let done = run(noted(vec![make_host_plan("node1", &["a"])]));
    assert_eq!(
        (done.notes.len(), done.hosts["node1"].done.len()),
        (0, 1),
        "it was shown with what is done"
    );

    let unseen = done.hosts["node1"].stopped.as_ref().map(|s| s.reason.clone()).unwrap_or_default();
    assert!(
        unseen.starts_with("the node was changed, but could not be checked afterwards"),
        "{unseen}"
    );
}

#[test]
fn an_unreachable_node_is_tried_once_per_survey() {
    let fixture = EngineFixture::new();
    fixture.fake.host("node1").set_down(no_route_error());
    let mut fleet = fixture.fleet(8);
    let named: BTreeSet<String> = ["node1".to_owned()].into();
    let state = fleet.observe(&named, &|_| {});
    assert!(state["node1"].as_ref().unwrap_err().contains("no route"));
    assert_eq!(fixture.fake.host("node1").connection_count(), 1);
    assert!(fleet.observe(&named, &|_| {})["node1"].is_err());
    assert_eq!(fixture.fake.host("node1").connection_count(), 2, "later it may be back");
}

#[test]
fn an_excluded_host_is_not_connected_to_again() {
    let fixture = EngineFixture::new();
    let mut fleet = fixture.fleet(32);
    fleet.slot("node2").abandon("it was off");
    let state = fleet.observe(&["node1", "node2"].map(str::to_owned).into(), &|_| {});
    assert!(
        matches!(state.get("node2"), Some(Err(reason)) if reason.contains("it was off")),
        "{:?}",
        state.get("node2").map(Result::is_ok)
    );
    assert!(
        fixture.commands_sent_to("node2").is_empty()
            && !fixture.commands_sent_to("node1").is_empty()
    );
}
