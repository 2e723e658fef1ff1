//! Looking: the survey and the master's word as `status` has them, the takeover's layers, and a second round trip to each
//! node for what only doctor asks. A node that does not answer is asked once and holds nobody up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::engine::fleet::Fleet;
use crate::error::Result;
use crate::fact::checkup::{self, Checkup};
use crate::fact::reach::{self, Reached};
use crate::health::Finding;
use crate::health::doctor::{DoctorContext, Drift, judge};
use crate::health::ports::{self, Attempt};
use crate::health::view::offset_ms;
use crate::inventory::model::{Cluster, Node};
use crate::playbook;
use crate::playbook::plan::{self, HostPlan, Scope};
use crate::remote::{Request, Transport};
use crate::step::{ClusterState, Outcome, RunOptions};
use crate::survey;
use crate::workflow::master;
use crate::workflow::observe::{self, now};
use crate::workflow::{takeover, vip_probe};

/// Longest time the reading of a clock may take.
const CLOCK: Duration = Duration::from_secs(10);
/// Readings of a clock; the one with the shortest round trip counts.
const READINGS: usize = 3;
/// Longest time the rest of the examination may take beside the ports.
const REST: Duration = Duration::from_secs(30);

/// A node's second answer: how far its clock is off, and what else it told.
type Examined = (Option<i64>, std::result::Result<(Checkup, Reached), String>);

/// Examines a cluster; gives all findings, the worst first, and the ports tried.
pub fn examine(cluster: &Cluster, fleet: &mut Fleet) -> Result<(Vec<Finding>, Vec<Attempt>)> {
    let (mut report, state) = observe::observe_cluster(cluster, fleet, &observe::survey, None, &|_| {});
    for view in report.nodes.iter().filter(|n| !n.reachable) {
        // Asked already, and its time limit waited for: not once more.
        fleet.slot(&view.name).leave_alone(view.unreachable_reason.as_deref().unwrap_or("it did not answer"));
    }
    let mut attempts = ports::wanted(cluster, &report);
    let targets = ports::targets(&attempts);
    let asked: BTreeSet<String> = report.nodes.iter().filter(|n| n.reachable).map(|n| n.name.clone()).collect();
    let seen =
        fleet.ask(&asked, |node, transport| Ok(look(cluster, node, transport, targets.get(&node.name).map_or(&[][..], Vec::as_slice))));
    let layers = takeover::confirmed_layers(cluster, fleet);
    let (mut examined, mut reached) = (BTreeMap::new(), BTreeMap::new());
    for (name, answer) in seen {
        let (clock, told) = answer.unwrap_or_else(|why| (None, Err(why)));
        if let Some(view) = report.nodes.iter_mut().find(|view| view.name == name) {
            view.clock_offset_ms = clock.or(view.clock_offset_ms);
        }
        let checkup = told.map(|(checkup, ports)| {
            reached.insert(name.clone(), ports);
            checkup
        });
        examined.insert(name, checkup);
    }
    ports::fill(&mut attempts, &reached);
    let drift = drift(cluster, &state)?;
    let memory_growth = report.master_report().and_then(|_| master::memory_growth(cluster, fleet));
    let vip_usage = vip_probe::probe_from_masters(cluster, fleet, &state);
    let context = DoctorContext {
        cluster,
        report: &report,
        state: &state,
        layers: &layers,
        examined: &examined,
        attempts: &attempts,
        drift: &drift,
        memory_growth,
        vip_usage: &vip_usage,
    };
    Ok((judge(&context), attempts))
}

fn look(cluster: &Cluster, node: &Node, transport: &mut dyn Transport, targets: &[(std::net::Ipv4Addr, u16)]) -> Examined {
    let clock = clock(transport);
    let questions = [checkup::ask(cluster, node), reach::ask(targets)];
    let told = survey::ask(node, transport, &questions, REST + reach::within(targets.len())).and_then(|answers| {
        let answer = |at: usize| answers.get(&questions[at].name).map(|answer| answer.text.as_str()).unwrap_or_default();
        let checkup = checkup::parse(answer(0)).map_err(|e| e.to_string())?;
        Ok((checkup, reach::parse(answer(1)).map_err(|e| e.to_string())?))
    });
    (clock, told)
}

/// How far a node's clock is surely off, by the reading with the shortest way there and back.
fn clock(transport: &mut dyn Transport) -> Option<i64> {
    let mut best: Option<(f64, i64)> = None;
    for _ in 0..READINGS {
        let sent = now();
        let output = transport.run(&Request::new(["date", "+%s.%N"]).within(CLOCK)).ok()?;
        let received = now();
        let read: f64 = output.text().trim().parse().ok()?;
        let way = received - sent;
        if best.is_none_or(|(shortest, _)| way < shortest) {
            best = Some((way, offset_ms(read, sent, received)));
        }
    }
    best.map(|(_, offset)| offset)
}

/// What provision would do with these facts.
fn drift(cluster: &Cluster, state: &ClusterState) -> Result<Vec<Drift>> {
    let playbook = playbook::embedded("provision")?;
    let plan = plan::plan(&playbook, cluster, state, &Scope::default(), &RunOptions::default())?;
    Ok(plan.hosts.iter().filter(|h| h.unknown.is_none()).map(of_host).collect())
}

fn of_host(host: &HostPlan) -> Drift {
    let titles = |outcome: &Outcome| match outcome {
        Outcome::Do(actions) => actions.iter().map(|a| a.title.clone()).collect::<Vec<_>>(),
        _ => Vec::new(),
    };
    let stages = host.stages.iter().map(|s| (s.id.clone(), s.steps.iter().flat_map(|step| titles(&step.outcome)).collect::<Vec<_>>()));
    Drift {
        node: host.node.clone(),
        stages: stages.filter(|(_, actions)| !actions.is_empty()).collect(),
        refused: host.refusal().map(|(_, _, refusal)| refusal.clone()),
    }
}
