//! `mfsctl grow`: the metadata volume becomes larger on both masters, while it is in use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;

use crate::cli::Change;
use crate::context::Context;
use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result};
use crate::fact::growth::{self, Layers};
use crate::fact::journal::RunResult;
use crate::fact::{HostFacts, block, capability};
use crate::health::gate::Gate;
use crate::inventory::model::{Cluster, Node, Role};
use crate::inventory::unit;
use crate::playbook::plan::{self, Plan, Scope};
use crate::playbook::{self, Playbook};
use crate::report;
use crate::step::storage::enlarge;
use crate::step::storage::grow::{self, GrowRequest, Growing};
use crate::step::{self, ClusterState, RunOptions, View};
use crate::survey;
use crate::workflow::change::{agree, preview, refusal, refuse_closed, refuse_refused, show_gates};
use crate::workflow::observe::{ClusterSnapshot, first_look};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run, interrupted, unfinished};
use crate::workflow::switchover::Direction;

/// Longest time the sizes of one master may take to tell.
const SIZES_WITHIN: Duration = Duration::from_secs(60);

/// Make the metadata volume larger, online, on both masters
///
/// Extends the logical volumes on both masters, then DRBD, then the file system.
/// The master keeps serving. The new part must be synchronised; until then the
/// standby cannot take over. mfsctl shows how long that takes.
///
/// The new size is masters.size in the inventory: edit it, then run this. Or give
/// it with --size; then mfsctl prints the line for the inventory. With --size all,
/// or without both, all free space is used. Disks that were enlarged, as virtual
/// ones can be, have free space too: their partitions grow with the volume. --disk
/// first adds an empty disk: the same path on both masters, or NODE:PATH for each.
/// Refused are disks that are in use, disks with data unless --overwrite names
/// them, masters that are not in sync, different sizes, and a smaller size: a
/// volume cannot shrink.
///
/// It can be stopped at any time and run again.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl grow --dry-run
///   mfsctl grow --size 40GiB
///   mfsctl grow --size all
///   mfsctl grow --disk /dev/sdc
///   mfsctl grow --disk node1:/dev/sdc --disk node2:/dev/sdd --size 60GiB --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// New size of the volume, e.g. 40GiB, or `all` for all free space [default: masters.size, otherwise all]
    #[arg(long, value_name = "SIZE")]
    pub size: Option<String>,
    /// An empty disk to add to the volume group: on both masters, or NODE:PATH (may be repeated)
    #[arg(long, value_name = "[NODE:]PATH")]
    pub disk: Vec<String>,
    /// ERASE this disk of --disk, although it has data (may be repeated)
    #[arg(long, value_name = "NODE:DISK")]
    pub overwrite: Vec<String>,
    #[command(flatten)]
    change: Change,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let request = request(&cluster, args)?;
    let playbook = playbook::embedded("grow")?;
    let mut operation = Operation::new(context, &cluster)?;
    let (seen, layers) = look(&mut operation, &request, args.change.dry_run)?;
    let way = Direction::away(&cluster, &seen.state);
    let gates = way.ask(&playbook.gates, &seen);
    let bytes = target(way, &seen.state, &request, &layers)?;
    let plan = planned(&playbook, &cluster, &seen, &request, &layers, bytes)?;
    refuse_refused(&operation, &[&plan])?;
    if plan.is_empty() {
        if request.all {
            report::say("the masters have no free space that both could use: enlarge the disks of both, or add one to each with --disk");
            for (node, layers) in &layers {
                enlarge::unused(layers).iter().for_each(|unused| report::say(&format!("{node}: {unused}")));
            }
        }
        let summary = format!("nothing to do: the volumes, the device and the file system have {}", report::format::bytes(bytes));
        return growth_report(&cluster, RunResult::NothingToDo, bytes, &layers, summary).print(context);
    }
    let drbd = step::facts_of(&seen.state, &way.from.name).and_then(|facts| facts.drbd.status.version.as_deref());
    if let Some(version) = drbd.filter(|version| capability::loses_log(version)) {
        report::say(&format!(
            "WARNING: DRBD {version} has an error: if the active master loses its power soon after this, it may not attach its disk again. \
             Install DRBD 9.2.19 or 9.3.3 first: see `mfsctl docs grow`"
        ));
    }
    if let Some(version) = drbd.filter(|version| capability::may_hang(version)) {
        report::say(&format!(
            "WARNING: DRBD {version} has an error: if much is written during this, the active master may hang until it is rebooted. \
             Install DRBD 9.2.19 or 9.3.3 first, or choose a quiet time, not a full hour: see `mfsctl docs grow`"
        ));
    }
    if args.change.dry_run {
        preview(&operation, &gates, &plan, false, |plan| json!({ "bytes": bytes, "gates": gates, "plan": plan }));
        return refuse_closed(&operation, &gates, &[]);
    }
    show_gates(&operation, &gates);
    refuse_closed(&operation, &gates, &[])?;
    agree(&mut operation, &plan, false, args.change.yes, &question(way, bytes, &layers))?;
    let results = operation.run(&plan);
    let record = RunRecord::new(operation.run_result(run::well(&results)), &results);
    finish_run(&mut operation, &record, |operation| verify_growth(operation, &playbook, &request, bytes, &results))
}

/// What is to be done until the masters have that size.
fn planned(
    playbook: &Playbook,
    cluster: &Cluster,
    seen: &ClusterSnapshot,
    request: &GrowRequest,
    layers: &BTreeMap<String, Layers>,
    bytes: u64,
) -> Result<Plan> {
    let growing = Growing { bytes, disks: request.disks.clone(), layers: layers.clone() };
    let options = RunOptions { growing: Some(growing), overwrite: request.overwrite.clone(), ..RunOptions::default() };
    plan::plan(playbook, cluster, &seen.state, &Scope::of(cluster.names(Role::Master), &[]), &options)
}

/// What the flags ask for.
fn request(cluster: &Cluster, args: &Args) -> Result<GrowRequest> {
    let masters: Vec<&Node> = cluster.with_role(Role::Master).collect();
    let all = args.size.as_deref() == Some("all");
    let size = args.size.as_deref().filter(|_| !all).map(|text| {
        unit::size(text).ok_or_else(|| Error::input(format!("--size {text}: not a size")).hint("write it as 40GiB or 500M, or `all`"))
    });
    let mut disks = BTreeMap::new();
    for word in &args.disk {
        let named = word.split_once(':').filter(|(node, path)| path.starts_with('/') && masters.iter().any(|n| n.name == *node));
        let nodes: Vec<(&str, &str)> = match named {
            Some((node, path)) => vec![(node, path)],
            None if word.starts_with('/') => masters.iter().map(|n| (n.name.as_str(), word.as_str())).collect(),
            None => {
                return Err(
                    Error::input(format!("--disk {word}: not a path, and not a disk of a master")).hint("write /dev/sdc or node1:/dev/sdc")
                );
            }
        };
        for (node, path) in nodes {
            if disks.insert(node.to_owned(), path.to_owned()).is_some() {
                return Err(Error::input(format!("--disk {word}: a second disk for {node}")).hint("add one disk for each master at a time"));
            }
        }
    }
    if let Some(without) = masters.iter().find(|n| !disks.is_empty() && !disks.contains_key(&n.name)) {
        return Err(Error::input(format!("--disk: none for {}", without.name))
            .hint("both masters' volumes grow by the same size: name a disk for each"));
    }
    let is_added = |item: &&String| item.split_once(':').is_some_and(|(node, path)| disks.get(node).is_some_and(|disk| disk == path));
    if let Some(item) = args.overwrite.iter().find(|item| !is_added(item)) {
        return Err(Error::input(format!("--overwrite {item}: --disk names no such disk")).hint("write NODE:DISK as in node1:/dev/sdc"));
    }
    Ok(GrowRequest { size: size.transpose()?, all, disks, overwrite: args.overwrite.iter().cloned().collect() })
}

/// Looks at every node, at the sizes on both masters, and at the disks to be added.
fn look(operation: &mut Operation, request: &GrowRequest, unlocked: bool) -> Result<(ClusterSnapshot, BTreeMap<String, Layers>)> {
    let cluster = operation.cluster;
    let mut seen = first_look(operation, "grow", unlocked)?;
    let masters = cluster.names(Role::Master);
    let asked = operation.fleet.ask(&masters, |node, transport| {
        let mut questions: Vec<_> = growth::ask(cluster, node).into_iter().collect();
        questions.extend(request.disks.get(&node.name).map(|disk| block::ask(std::slice::from_ref(disk), false)));
        survey::ask(node, transport, &questions, SIZES_WITHIN)
    });
    let mut layers = BTreeMap::new();
    for (node, answers) in asked {
        let unknown = |reason: String| {
            Error::new(Kind::Refused, format!("{node}: {reason}")).nothing_changed().hint("both masters must be reached to grow the volume")
        };
        let answers = answers.map_err(unknown)?;
        if let Some(answer) = answers.get("growth") {
            layers.insert(node.clone(), growth::parse(&answer.text).map_err(|e| unknown(e.to_string()))?);
        }
        if let (Some(answer), Some(Ok(facts))) = (answers.get("block"), seen.state.get_mut(&node)) {
            add_probes(facts, block::parse(&answer.text).map_err(|e| unknown(e.to_string()))?);
        }
        if step::facts_of(&seen.state, &node).is_some_and(|facts| facts.blocks.hangs) {
            return Err(unknown("a disk there does not answer".to_owned()));
        }
    }
    Ok((seen, layers))
}

fn add_probes(facts: &mut HostFacts, found: block::Blocks) {
    facts.blocks.probes.extend(found.probes);
    facts.blocks.hangs |= found.hangs;
    if !found.devices.is_empty() {
        facts.blocks.devices = found.devices;
    }
}

fn target(way: Direction, state: &ClusterState, request: &GrowRequest, layers: &BTreeMap<String, Layers>) -> Result<u64> {
    let (pending, options) = (BTreeSet::new(), RunOptions::default());
    let mut views = Vec::new();
    for node in [way.from, way.to] {
        let facts = step::facts_of(state, &node.name).ok_or_else(|| {
            let reason = step::why_unknown(state, &node.name);
            Error::new(Kind::Refused, format!("{}: {reason}", node.name)).nothing_changed().hint("both masters must be reached")
        })?;
        views.push(View { cluster: way.cluster, node, facts, state, pending: &pending, options: &options });
    }
    grow::target(&views, request, layers).map_err(|r| Error::refused(r.found).hint(r.fix))
}

fn question(way: Direction, bytes: u64, layers: &BTreeMap<String, Layers>) -> String {
    let device = layers.get(&way.from.name).and_then(|l| l.device).unwrap_or(0);
    let new = report::format::bytes(bytes.saturating_sub(device));
    format!(
        "the volume grows to {}; until the new {new} are synchronised (at most {} a second), {} cannot take over",
        report::format::bytes(bytes),
        way.cluster.drbd.resync_rate,
        way.to.name
    )
}

/// Builds the report of a volume that has the requested size: the line that the inventory lacks, if any, and then `summary`.
fn growth_report(cluster: &Cluster, result: RunResult, bytes: u64, layers: &BTreeMap<String, Layers>, summary: String) -> RunReport {
    let line = grow::line(cluster, bytes);
    let document = json!({ "result": result, "bytes": bytes, "layers": layers, "inventory": line });
    let reminder = line.map(|line| format!("write this into the inventory, under masters (until then `mfsctl provision` refuses): {line}"));
    RunReport { document: Some(document), text: Vec::new(), verdict: Ok(reminder.into_iter().chain([summary]).collect()) }
}

/// Observes the masters and plans again. The volume has grown if that plan is empty and DRBD is in sync.
fn verify_growth(
    operation: &mut Operation,
    playbook: &Playbook,
    request: &GrowRequest,
    bytes: u64,
    results: &Results,
) -> Result<RunReport> {
    let seen = look(operation, request, true);
    if operation.interrupt.requested() {
        return Err(interrupted());
    }
    let (cluster, mut left) = (operation.cluster, run::stopped(results));
    let (seen, layers) = seen.map_err(|error| unfinished(operation, &format!("{}\n{}", left.join("\n"), error.message())))?;
    let plan = planned(playbook, cluster, &seen, request, &layers, bytes)?;
    let sync = Direction::away(cluster, &seen.state).ask(&[Gate::ReplicationInSync], &seen);
    for host in &plan.hosts {
        left.extend(refusal(host));
        left.extend(host.actions().map(|action| format!("{}: not seen to be done: {}", host.node, action.title)));
    }
    left.extend(sync.iter().filter(|g| !g.passed).map(|g| format!("{}: {}", g.name, g.measured)));
    if !left.is_empty() {
        return Err(unfinished(operation, &left.join("\n")));
    }
    let (size, seconds) = (report::format::bytes(bytes), operation.seconds());
    let summary = format!("done: volumes, device and file system have {size} on both masters ({seconds} s)");
    Ok(growth_report(cluster, RunResult::Done, bytes, &layers, summary))
}
