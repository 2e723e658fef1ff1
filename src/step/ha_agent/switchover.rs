//! Steps of a switchover: the active master yields, its peer is elected and takes over, and mfsctl
//! polls both until that is done. The nodes move the service themselves, so the switchover also
//! completes if mfsctl loses its connection. The entry points are [`STEPS`] and, for a forced
//! failover, [`forced_failover_actions`].

use std::time::Duration;

use node_files::ha;
use serde::Serialize;

use crate::fact::HostFacts;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::Cluster;
use crate::step::ha_agent::installation::election_seconds;
use crate::step::ha_agent::{EXIT_NEVER, poll_serving_action, wait_for_agent_state};
use crate::step::moosefs::daemon::script_command;
use crate::step::storage::drbd::drbd_state_command;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "takeover-yield",
        description: "The active node allows the election of its peer, and keeps serving",
        plan: plan_yield,
    },
    StepDefinition {
        name: "takeover-let-go",
        description: "The active node stops serving, because its peer is elected",
        plan: plan_hand_over,
    },
    StepDefinition {
        name: "takeover-keep",
        description: "The active node keeps serving, or serves again",
        plan: plan_cancel_yield,
    },
    StepDefinition {
        name: "takeover-decline",
        description: "This node does not take over",
        plan: plan_decline,
    },
    StepDefinition {
        name: "takeover-elected",
        description: "keepalived elects this node",
        plan: plan_wait_until_elected,
    },
    StepDefinition {
        name: "drbd-promote",
        description: "This node is Primary: the point of no return",
        plan: plan_wait_until_primary,
    },
    StepDefinition {
        name: "takeover-serving",
        description: "This node serves at the virtual IP",
        plan: plan_wait_until_serving,
    },
    StepDefinition {
        name: "takeover-standby",
        description: "This node has released everything and is the standby",
        plan: plan_wait_until_standby,
    },
];

/// Shell check that succeeds unless this node is Primary.
const NOT_PRIMARY_CHECK: &str = r#"
case $(state "$1" "$2") in *ro:Primary*) exit 1 ;; esac
exit 0"#;

/// Waits for at most `$2` seconds until the HA agent has no role change in progress, or `mfs-ha` at
/// the path `$1` reports this node as Primary. It also succeeds after that time, because a leftover
/// marker must not prevent a forced failover.
const WAIT_FOR_PROMOTION_ATTEMPT: &str = r#"end=$(($(date +%s) + $2))
while [ -e /run/mfs-ha/busy ] && [ "$(date +%s)" -lt "$end" ] && ! "$1" await primary 0 >/dev/null; do sleep 1; done"#;

/// The longest time that a forced failover waits for a promotion in progress. Its pause must cover
/// the wait, and may last only an hour.
const MAX_PROMOTION_WAIT: Duration = Duration::from_secs(120);

/// Returns the seconds that the peer's election may take while the active master yields, with slack
/// for a busy node. The active master yields for twice as long, so that the result of the election
/// stands.
fn election_timeout_seconds(cluster: &Cluster) -> u64 {
    election_seconds(cluster).max(15)
}

/// Returns an action that waits until keepalived elects this node.
fn wait_until_elected(timeout: Duration) -> HostAction {
    let poll_command = [ha_layout::HA_SCRIPT, "await", "elected", "5"];
    HostAction::poll(
        "wait until keepalived elects this node",
        poll_command,
        Duration::from_millis(200),
        timeout,
    )
    .give_up_on(EXIT_NEVER)
}

/// Returns an action that waits until a promotion in progress has made this node Primary or has
/// failed. A pause does not cancel that promotion, and the fault that its failure raises would
/// abort a forced failover.
fn wait_for_promotion_attempt(limit: Duration) -> HostAction {
    let command = script_command(
        WAIT_FOR_PROMOTION_ATTEMPT,
        &[ha_layout::HA_SCRIPT, &limit.as_secs().to_string()],
    );
    HostAction::run("wait for any automatic promotion in progress", command)
        .with_timeout(limit + Duration::from_secs(30))
}

/// Returns an action that waits until this node serves at the virtual IP.
fn wait_until_node_serves(cluster: &Cluster, title_suffix: &str) -> HostAction {
    poll_serving_action(
        cluster,
        format!("wait until this node serves at {}{title_suffix}", cluster.vip.address),
        &["await", "serving", "5"],
    )
}

/// Plans the step `takeover-yield`, in which the active master allows its peer to be elected while
/// it keeps serving. Unless the peer is known to have the same MooseFS version, the active master
/// is instructed to save its full metadata when it stops.
fn plan_yield(view: &StepView) -> StepOutcome {
    let peer = view.cluster.peer(view.node);
    let installed = |facts: &HostFacts| facts.packages.version("moosefs-master").map(str::to_owned);
    let is_same_version =
        view.peer_facts().is_some_and(|facts| installed(facts) == installed(view.facts));
    let seconds = (2 * election_timeout_seconds(view.cluster)).to_string();
    let argv = [ha_layout::HA_SCRIPT, "yield", &seconds, "mfsctl"]
        .into_iter()
        .chain((!is_same_version).then_some("store"));
    StepOutcome::Actions(vec![HostAction::run(
        format!("allow the election of {}", peer.name),
        argv,
    )])
}

/// Plans the step `takeover-let-go`, in which the active master stops serving so that its elected
/// peer can take over.
fn plan_hand_over(view: &StepView) -> StepOutcome {
    let peer = view.cluster.peer(view.node);
    StepOutcome::Actions(vec![HostAction::run(
        format!("let {} take over", peer.name),
        [ha_layout::HA_SCRIPT, "let-go"],
    )])
}

/// Plans the step `takeover-keep`, which cancels the switchover on the active master and waits
/// until it serves again.
fn plan_cancel_yield(view: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![
        HostAction::run("cancel the switchover", [ha_layout::HA_SCRIPT, "unyield"]),
        wait_until_node_serves(view.cluster, " again"),
    ])
}

/// Plans the step `takeover-decline`, which keeps the target of a cancelled switchover from taking
/// over.
fn plan_decline(_: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![HostAction::run(
        "do not take over",
        [ha_layout::HA_SCRIPT, "decline", "switchover undone"],
    )])
}

/// How far a forced failover must override the witnesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ForceLevel {
    /// No override: the witnesses can arbitrate, and their votes prove that the peer cannot
    /// continue.
    Claim,
    /// The votes must be taken from the peer, which the operator declares dead.
    Seize,
    /// No majority of the witnesses is reachable. Only the operator's statement shows that the peer
    /// is dead.
    #[serde(rename = "alone")]
    WithoutWitnesses,
}

/// The changes that a forced failover gives up.
#[derive(Debug, Clone, Copy, Default)]
pub struct AcceptedLosses {
    /// Those that the peer's disk has, and this node's outdated disk lacks.
    pub older_data: bool,
    /// The tail of memory commit, if a start of mfsmaster waits for it.
    pub tail: bool,
    /// Whether the operator asserts that the peer has served nothing alone, so that no mount is stale.
    pub keeps_mounts: bool,
}

/// Returns the action that lets mfsmaster start without the awaited tail. It is skipped if no start
/// waits, as on every node whose release lacks the command.
fn give_up_tail_action() -> HostAction {
    HostAction::run(
        "give up the last changes that were acknowledged from memory",
        [ha_layout::HA_SCRIPT, "give-up-tail", "I-ACCEPT-THE-LOSS"],
    )
    .only_if("mfsmaster waits for them", ["test", "-e", ha::TAIL_AWAITED.path])
}

/// Returns the read-only action that prints the record of a start which waits for the tail, or
/// nothing if none does.
pub fn query_awaited_tail_action() -> HostAction {
    HostAction::run(
        "check whether mfsmaster waits for the last changes",
        script_command(r#"[ ! -e "$1" ] || cat "$1""#, &[ha::TAIL_AWAITED.path]),
    )
}

/// Returns the action that overrides the witnesses as far as `force_level` says, or `None` if the
/// HA agent gets the votes by itself.
fn seize_votes_action(force_level: ForceLevel, losses: AcceptedLosses) -> Option<HostAction> {
    let seize = [ha_layout::HA_SCRIPT, "seize", "THE-PEER-IS-DEAD"];
    match force_level {
        ForceLevel::Claim => losses.older_data.then(|| HostAction::run("acquire quorum", seize)),
        ForceLevel::Seize => {
            Some(HostAction::run("acquire quorum by taking the dead peer's votes", seize))
        }
        ForceLevel::WithoutWitnesses => {
            let argv = seize
                .into_iter()
                .chain(["WITHOUT-WITNESSES"])
                .chain(losses.keeps_mounts.then_some("KEEP-MOUNTS"));
            Some(HostAction::run("continue without witnesses", argv))
        }
    }
}

/// Returns the actions that let a master that waits for a quorum continue. Unlike a promotion, they
/// do not wait for an election, because keepalived is in its fault state until the wait ends.
pub fn end_quorum_wait_actions(force_level: ForceLevel, losses: AcceptedLosses) -> Vec<HostAction> {
    let give_up_tail = losses.tail.then(give_up_tail_action);
    let resume = HostAction::run("resume automatic failover", [ha_layout::HA_SCRIPT, "unhold"]);
    let seize = seize_votes_action(force_level, AcceptedLosses { older_data: false, ..losses });
    seize.into_iter().chain(give_up_tail).chain([resume]).collect()
}

/// Returns the actions with which a node takes over from a peer that is gone, and the actions that
/// undo them. The actions may be repeated. See [`ForceLevel`] and [`AcceptedLosses`].
pub fn forced_failover_actions(
    cluster: &Cluster,
    force_level: ForceLevel,
    losses: AcceptedLosses,
) -> (Vec<HostAction>, Vec<HostAction>) {
    let ha_command = |args: &[&str]| {
        std::iter::once(ha_layout::HA_SCRIPT)
            .chain(args.iter().copied())
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };

    // Before version 2, keepalived checks whether a fault has ended only once per election period,
    // and only then starts an election.
    let election_timeout = (2 * election_seconds(cluster)).max(40);

    // The last attempt of a promotion may begin just before its timeout.
    let promotion_limit =
        (cluster.ha.promote_wait + Duration::from_secs(30)).min(MAX_PROMOTION_WAIT);
    let pause_seconds = (promotion_limit.as_secs() + election_timeout + 260).to_string();
    let mut actions = vec![
        HostAction::run(
            "start keepalived, agent and worker",
            [
                "systemctl",
                "start",
                ha_layout::HA_AGENT_UNIT,
                ha_layout::HA_UNIT,
                ha_layout::KEEPALIVED_UNIT,
            ],
        ),
        HostAction::run(
            "pause automatic failover while acquiring quorum",
            ha_command(&["hold", &pause_seconds, "forced takeover"]),
        ),
        wait_for_promotion_attempt(promotion_limit),
        HostAction::run("clear earlier faults", ha_command(&["clear-fault"])),
        HostAction::run(
            "report this node as healthy, so that keepalived elects it",
            ha_command(&["stand"]),
        ),
        wait_until_elected(Duration::from_secs(election_timeout)),
    ];

    actions.extend(seize_votes_action(force_level, losses));
    if losses.older_data {
        actions.push(HostAction::run(
            "mark this side's older data as up to date",
            ha_command(&["force-primary", "I-ACCEPT-THE-LOSS"]),
        ));
    }
    // This comes last, so that a failover that gets no quorum gives nothing up.
    actions.extend(losses.tail.then(give_up_tail_action));

    actions.push(HostAction::run(
        "resume automatic failover to promote this node",
        ha_command(&["unhold"]),
    ));
    actions.push(wait_until_node_serves(cluster, ""));

    // A node that is already Primary continues.
    let decline =
        HostAction::run("do not take over", ha_command(&["decline", "forced takeover undone"]));
    let undo = vec![
        decline.only_if("this node is not Primary", drbd_state_command(cluster, NOT_PRIMARY_CHECK)),
        HostAction::run("resume automatic failover", ha_command(&["unhold"])),
    ];
    (actions, undo)
}

/// Plans the step `takeover-elected`, which waits until keepalived elects this node.
fn plan_wait_until_elected(view: &StepView) -> StepOutcome {
    let timeout = Duration::from_secs(election_timeout_seconds(view.cluster));
    StepOutcome::Actions(vec![wait_until_elected(timeout)])
}

/// Plans the step `drbd-promote`, which waits until the HA agent has made this node Primary. This
/// is the switchover's point of no return.
fn plan_wait_until_primary(view: &StepView) -> StepOutcome {
    // The peer gets its time to stop, then this node its time to promote.
    let timeout =
        view.cluster.ha.stop_wait + view.cluster.ha.promote_wait + Duration::from_secs(30);
    StepOutcome::Actions(vec![wait_for_agent_state(
        "wait until this node is Primary",
        "primary",
        timeout,
    )])
}

/// Plans the step `takeover-serving`, which waits until this node serves at the virtual IP.
fn plan_wait_until_serving(view: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![wait_until_node_serves(view.cluster, "")])
}

/// Plans the step `takeover-standby`, which waits until the former active master is the standby and
/// then records the end of the switchover.
fn plan_wait_until_standby(view: &StepView) -> StepOutcome {
    let timeout = view.cluster.ha.stop_wait + Duration::from_secs(60);
    StepOutcome::Actions(vec![
        wait_for_agent_state("wait until this node is the standby", "standby", timeout),
        finish_switchover_action(),
    ])
}

/// Returns the action that records on the former active master that the switchover is finished.
/// Until then, the next switchover would only complete this one.
pub(in crate::step) fn finish_switchover_action() -> HostAction {
    HostAction::run("record that the switchover is finished", [ha_layout::HA_SCRIPT, "unyield"])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell_promptly};
    use crate::step::GuardFailurePolicy;
    use crate::step::testing::{StepFixture, render_outcome};

    #[test]
    fn a_master_that_loads_for_most_of_an_hour_is_waited_for() {
        let plan = StepFixture::new().plan("node2", plan_wait_until_serving);
        assert!(render_outcome(&plan).contains("run (7200 s"), "{}", render_outcome(&plan));
    }

    #[test]
    fn a_forced_failover_clears_faults_only_after_a_running_promotion_has_ended() {
        let (actions, _) = forced_failover_actions(
            &StepFixture::new().cluster,
            ForceLevel::Seize,
            AcceptedLosses::default(),
        );
        let titles: Vec<&str> = actions.iter().map(|action| action.title.as_str()).collect();
        assert_eq!(
            titles[1..4],
            [
                "pause automatic failover while acquiring quorum",
                "wait for any automatic promotion in progress",
                "clear earlier faults"
            ]
        );
    }

    #[test]
    fn the_tail_is_given_up_only_with_consent_after_the_quorum_and_if_it_is_awaited() {
        let cluster = StepFixture::new().cluster;
        let both_plans = |tail| {
            let losses = AcceptedLosses { tail, ..AcceptedLosses::default() };
            let (promotion, _) = forced_failover_actions(&cluster, ForceLevel::Seize, losses);
            [promotion, end_quorum_wait_actions(ForceLevel::Seize, losses)]
        };
        let position_of = |actions: &[HostAction], word: &str| {
            let commands = actions.iter().map(|action| &action.command().unwrap().argv);
            commands.into_iter().position(|argv| argv.iter().any(|argument| argument == word))
        };

        for actions in both_plans(false) {
            assert_eq!(position_of(&actions, "give-up-tail"), None);
        }
        for actions in both_plans(true) {
            let at = position_of(&actions, "give-up-tail").unwrap();
            assert_eq!(position_of(&actions, "seize"), Some(at - 1));
            assert_eq!(position_of(&actions, "unhold"), Some(at + 1));
            assert_eq!(actions[at].guards[0].argv, ["test", "-e", "/run/mfs-ha/tail-awaited"]);
            assert_eq!(actions[at].guards[0].on_failure, GuardFailurePolicy::Skip);
        }
    }

    #[test]
    fn the_wait_for_a_promotion_ends_with_its_failure_its_success_or_the_limit() {
        let fails_at_second_query = "[ ! -e queried ] || rm busy; : >queried; exit 1";
        for (agent, limit, expected) in [
            (fails_at_second_query, 60, "0\n"),
            ("exit 0", 60, "0\nbusy\n"),
            ("exit 1", 2, "0\nbusy\n"),
        ] {
            let node = FakeNodeDir::with_programs(&[("mfs-ha", agent)]);
            node.write("busy", "");
            let script = WAIT_FOR_PROMOTION_ATTEMPT.replace("/run/mfs-ha/", "");
            assert_eq!(
                run_shell_promptly(&format!(
                    "cd {node}; set -- ./mfs-ha {limit}\n{script}\necho $?; ls busy"
                )),
                expected,
                "{agent}"
            );
        }
    }

    #[test]
    fn a_long_promotion_timeout_keeps_the_pause_within_the_limit_of_the_agent() {
        let mut cluster = StepFixture::new().cluster;
        cluster.ha.promote_wait = Duration::from_secs(3600);
        cluster.keepalived.advert_interval = 0.5;
        let plan = render_outcome(&StepOutcome::Actions(
            forced_failover_actions(&cluster, ForceLevel::Seize, AcceptedLosses::default()).0,
        ));
        assert!(plan.contains("hold 420 "), "{plan}");
    }

    #[test]
    fn election_timeouts_scale_with_the_advert_interval() {
        let mut world = StepFixture::new();
        let mut render_plans = |interval: f64| {
            world.cluster.keepalived.advert_interval = interval;
            let forced = StepOutcome::Actions(
                forced_failover_actions(
                    &world.cluster,
                    ForceLevel::Claim,
                    AcceptedLosses::default(),
                )
                .0,
            );
            [world.plan("node1", plan_yield), world.plan("node2", plan_wait_until_elected), forced]
                .map(|outcome| render_outcome(&outcome))
        };

        for (interval, yields, planned, pause, alone) in
            [(0.5, 30, 15, 390, 40), (6.0, 56, 28, 406, 56), (40.0, 328, 164, 678, 328)]
        {
            let [give, elected, forced] = render_plans(interval);
            assert!(
                give.contains(&format!("yield {yields} "))
                    && elected.contains(&format!("run ({planned} s")),
                "{give}{elected}"
            );
            assert!(
                forced.contains(&format!("hold {pause} "))
                    && forced.contains(&format!("run ({alone} s")),
                "{forced}"
            );
        }
    }
}
