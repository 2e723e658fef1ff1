//! `mfsctl grow`: enlarges the metadata volume on both masters while it is in use. The entry point
//! is [`run_grow`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;

use crate::cli::ChangeOptions;
use crate::cli::value_args::accept_argument;
use crate::context::CommandContext;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::fact::volume_sizes::{self, VolumeSizes};
use crate::fact::{HostFacts, block, capability};
use crate::health::preflight::PreflightCheck;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::value::size::SizeRule;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::playbook::{self, Playbook};
use crate::report;
use crate::step::storage::enlarge;
use crate::step::storage::grow::{self, GrowRequest, VolumeGrowth};
use crate::step::{self, ClusterState, RunOptions, StepView};
use crate::survey;
use crate::workflow::change::{
    confirm_and_begin, describe_refusal, ensure_no_refused_or_unknown_hosts,
    ensure_preflight_passed, print_preflight_results, print_preview,
};
use crate::workflow::observe::{ClusterSnapshot, lock_and_take_snapshot};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run, interrupted_error, unfinished_error};
use crate::workflow::switchover::SwitchoverDirection;

/// Maximum time for probing the storage sizes of one master.
const SIZE_PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// Grow the metadata volume online, on both masters
///
/// Extends the logical volumes on both masters, then DRBD, then the file system.
/// The master keeps serving. The new part must be synchronised; until then the
/// standby cannot take over. mfsctl shows how long that takes.
///
/// Set the new size as masters.size in the inventory, or pass --size, in which case
/// mfsctl prints the line to add to the inventory. With --size all, or if neither
/// is set, all free space is used. That includes space on enlarged disks, such as
/// virtual disks: their partitions grow with the volume. --disk first adds an empty
/// disk: the same path on both masters, or NODE:PATH for each. mfsctl refuses disks
/// that are in use, disks with data unless --overwrite names them, masters that are
/// not in sync, different sizes, and a smaller size: a volume cannot shrink.
///
/// You can interrupt the command at any time and run it again to resume.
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
pub struct GrowArgs {
    /// New size of the volume, e.g. 40GiB, or `all` for all free space [default: masters.size,
    /// otherwise all]
    #[arg(long, value_name = "SIZE")]
    pub size: Option<String>,
    /// An empty disk to add to the volume group: on both masters, or NODE:PATH (may be repeated)
    #[arg(long, value_name = "[NODE:]PATH")]
    pub disk: Vec<String>,
    /// ERASE this disk given with --disk, even if it has data (may be repeated)
    #[arg(long, value_name = "NODE:DISK")]
    pub overwrite: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Runs `mfsctl grow`: after the preflight checks and confirmation, enlarges the logical volumes,
/// the DRBD device and the file system online, and verifies the result.
pub fn run_grow(context: &CommandContext, args: &GrowArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let request = parse_grow_request(&cluster, args)?;
    let playbook = playbook::load_embedded_playbook("grow")?;
    let mut operation = Operation::new(context, &cluster)?;
    let (snapshot, layers) = observe_storage(&mut operation, &request, args.change.dry_run)?;
    let direction = SwitchoverDirection::from_active(&cluster, &snapshot.state);
    let preflight = direction.run_preflight_checks(&playbook.gates, &snapshot);
    let target_bytes = compute_target_size(direction, &snapshot.state, &request, &layers)?;
    let plan = plan_growth(&playbook, &cluster, &snapshot, &request, &layers, target_bytes)?;
    ensure_no_refused_or_unknown_hosts(&operation, &[&plan])?;
    if plan.is_empty() {
        context.record_nothing_to_do();
        if request.use_all_space {
            report::print_message(
                "the masters have no free space that both could use: enlarge the disks of both, or \
                 add one to each with --disk",
            );
            for (node, layers) in &layers {
                enlarge::describe_unusable_space(layers)
                    .iter()
                    .for_each(|unused| report::print_message(&format!("{node}: {unused}")));
            }
        }

        let summary = format!(
            "nothing to do: the volumes, the device and the file system have {}",
            report::format::format_bytes(target_bytes)
        );
        return growth_report(&cluster, RunResult::NothingToDo, target_bytes, &layers, summary)
            .print(context);
    }

    let drbd_version = step::facts_of(&snapshot.state, &direction.from.name)
        .and_then(|facts| facts.drbd.status.version.as_deref());
    if let Some(version) =
        drbd_version.filter(|version| capability::drbd_resize_loses_activity_log(version))
    {
        report::print_message(&format!(
            "WARNING: DRBD {version} has a bug: if the active master loses power soon after the \
             resize, it may fail to attach its disk again. Install DRBD 9.2.19 or 9.3.3 first: see \
             `mfsctl docs grow`"
        ));
    }

    if let Some(version) =
        drbd_version.filter(|version| capability::drbd_resize_may_deadlock(version))
    {
        report::print_message(&format!(
            "WARNING: DRBD {version} has a bug: under heavy writes during the resize, the active \
             master may hang until it is rebooted. Install DRBD 9.2.19 or 9.3.3 first, or choose a \
             quiet time that is not on the hour: see `mfsctl docs grow`"
        ));
    }

    if args.change.dry_run {
        print_preview(
            &operation,
            &preflight,
            &plan,
            false,
            |plan| json!({ "bytes": target_bytes, "gates": preflight, "plan": plan }),
        );
        return ensure_preflight_passed(&operation, &preflight, &[]);
    }

    print_preflight_results(&operation, &preflight);
    ensure_preflight_passed(&operation, &preflight, &[])?;
    confirm_and_begin(
        &mut operation,
        &plan,
        false,
        args.change.yes,
        &format_grow_prompt(direction, target_bytes, &layers),
    )?;

    let results = operation.run_plan(&plan);
    let record = RunRecord::new(operation.run_result(run::all_succeeded(&results)), &results);
    finish_run(&mut operation, &record, |operation| {
        verify_growth(operation, &playbook, &request, target_bytes, &results)
    })
}

/// Plans the actions that bring the metadata volume of both masters to `target_bytes`.
fn plan_growth(
    playbook: &Playbook,
    cluster: &Cluster,
    snapshot: &ClusterSnapshot,
    request: &GrowRequest,
    layers: &BTreeMap<String, VolumeSizes>,
    target_bytes: u64,
) -> Result<ClusterPlan> {
    let growing =
        VolumeGrowth { target_bytes, disks: request.disks.clone(), sizes: layers.clone() };
    let options = RunOptions {
        volume_growth: Some(growing),
        overwrite: request.overwrite.clone(),
        ..RunOptions::default()
    };
    plan::build_plan(
        playbook,
        cluster,
        &snapshot.state,
        &PlanScope::for_hosts(cluster.names_with_role(NodeRole::Master), &[]),
        &options,
    )
}

/// Validates `--size`, `--disk` and `--overwrite` and converts them into a request. If disks are
/// added, each master must get exactly one.
fn parse_grow_request(cluster: &Cluster, args: &GrowArgs) -> Result<GrowRequest> {
    let masters: Vec<&Node> = cluster.nodes_with_role(NodeRole::Master).collect();
    let all = args.size.as_deref() == Some("all");
    let size = args.size.as_deref().filter(|_| !all).map(|text| {
        accept_argument("--size", text, |text| SizeRule::POSITIVE.parse(text))
            .map_err(|error| error.hint("or `all`, for all free space"))
    });
    let mut disks = BTreeMap::new();

    for disk_arg in &args.disk {
        let node_and_path = disk_arg.split_once(':').filter(|(node, path)| {
            path.starts_with('/') && masters.iter().any(|n| n.name == *node)
        });
        let nodes: Vec<(&str, &str)> = match node_and_path {
            Some((node, path)) => vec![(node, path)],
            None if disk_arg.starts_with('/') => {
                masters.iter().map(|n| (n.name.as_str(), disk_arg.as_str())).collect()
            }
            None => {
                return Err(Error::input(format!(
                    "--disk {disk_arg}: not a path, and not a disk of a master"
                ))
                .hint("write /dev/sdc or node1:/dev/sdc"));
            }
        };

        for (node, path) in nodes {
            if disks.insert(node.to_owned(), path.to_owned()).is_some() {
                return Err(Error::input(format!("--disk {disk_arg}: a second disk for {node}"))
                    .hint("add one disk for each master at a time"));
            }
        }
    }

    if let Some(missing) =
        masters.iter().find(|n| !disks.is_empty() && !disks.contains_key(&n.name))
    {
        return Err(Error::input(format!("--disk: no disk given for {}", missing.name))
            .hint("both masters' volumes grow by the same size: name a disk for each"));
    }

    let is_added = |item: &&String| {
        item.split_once(':')
            .is_some_and(|(node, path)| disks.get(node).is_some_and(|disk| disk == path))
    };
    if let Some(item) = args.overwrite.iter().find(|item| !is_added(item)) {
        return Err(Error::input(format!("--overwrite {item}: --disk names no such disk"))
            .hint("write NODE:DISK as in node1:/dev/sdc"));
    }

    Ok(GrowRequest {
        size: size.transpose()?,
        use_all_space: all,
        disks,
        overwrite: args.overwrite.iter().cloned().collect(),
    })
}

/// Observes the cluster, and probes the sizes of each master's storage layers and the disks to be
/// added. Refuses if a master or one of its disks does not respond.
fn observe_storage(
    operation: &mut Operation,
    request: &GrowRequest,
    skip_lock: bool,
) -> Result<(ClusterSnapshot, BTreeMap<String, VolumeSizes>)> {
    let cluster = operation.cluster;
    let mut snapshot = lock_and_take_snapshot(operation, "grow", skip_lock)?;
    let masters = cluster.names_with_role(NodeRole::Master);
    let probed = operation.fleet.query_hosts(&masters, |node, transport| {
        let mut probes: Vec<_> =
            volume_sizes::volume_size_probe(cluster, node).into_iter().collect();
        probes.extend(
            request
                .disks
                .get(&node.name)
                .map(|disk| block::block_device_probe(std::slice::from_ref(disk), false)),
        );
        survey::run_probes(node, transport, &probes, SIZE_PROBE_TIMEOUT)
    });

    let mut layers = BTreeMap::new();
    for (node, outputs) in probed {
        let refusal_for = |reason: String| {
            Error::new(ErrorKind::Refused, format!("{node}: {reason}"))
                .nothing_changed()
                .hint("both masters must be reachable to grow the volume")
        };
        let outputs = outputs.map_err(refusal_for)?;
        if let Some(output) = outputs.get("growth") {
            layers.insert(
                node.clone(),
                volume_sizes::parse_volume_sizes(&output.text)
                    .map_err(|e| refusal_for(e.to_string()))?,
            );
        }

        if let (Some(output), Some(Ok(facts))) =
            (outputs.get("block"), snapshot.state.get_mut(&node))
        {
            merge_block_facts(
                facts,
                block::parse_block_devices(&output.text).map_err(|e| refusal_for(e.to_string()))?,
            );
        }

        if step::facts_of(&snapshot.state, &node).is_some_and(|facts| facts.blocks.timed_out) {
            return Err(refusal_for("a disk on this node does not respond".to_owned()));
        }
    }
    Ok((snapshot, layers))
}

/// Merges a later probe of block devices into a host's facts.
fn merge_block_facts(facts: &mut HostFacts, blocks: block::BlockDeviceFacts) {
    facts.blocks.scans.extend(blocks.scans);
    facts.blocks.timed_out |= blocks.timed_out;
    if !blocks.devices.is_empty() {
        facts.blocks.devices = blocks.devices;
    }
}

/// Returns the size in bytes that the volume is to have on both masters. Refuses if a master is
/// unreachable or the request cannot be met.
fn compute_target_size(
    direction: SwitchoverDirection,
    state: &ClusterState,
    request: &GrowRequest,
    layers: &BTreeMap<String, VolumeSizes>,
) -> Result<u64> {
    let pending = BTreeSet::new();
    let options = RunOptions::default();
    let mut views = Vec::new();
    for node in [direction.from, direction.to] {
        let facts = step::facts_of(state, &node.name).ok_or_else(|| {
            let reason = step::survey_failure_reason(state, &node.name);
            Error::new(ErrorKind::Refused, format!("{}: {reason}", node.name))
                .nothing_changed()
                .hint("both masters must be reachable")
        })?;
        views.push(StepView {
            cluster: direction.cluster,
            node,
            facts,
            state,
            pending_markers: &pending,
            planned_fstab: None,
            refused_nodes: &[],
            options: &options,
        });
    }

    grow::compute_target_size(&views, request, layers)
        .map_err(|r| Error::refused(r.found).hint(r.fix))
}

/// Builds the confirmation prompt, which states the new size and that the standby cannot take over
/// until the added space is synchronised.
fn format_grow_prompt(
    direction: SwitchoverDirection,
    target_bytes: u64,
    layers: &BTreeMap<String, VolumeSizes>,
) -> String {
    let device_bytes = layers.get(&direction.from.name).and_then(|l| l.device).unwrap_or(0);
    let added = report::format::format_bytes(target_bytes.saturating_sub(device_bytes));
    format!(
        "the volume grows to {}; until the new {added} are synchronised (at most {} a second), {} \
         cannot take over",
        report::format::format_bytes(target_bytes),
        direction.cluster.drbd.resync_rate,
        direction.to.name
    )
}

/// Builds the report of a volume that has the requested size: the line that the inventory lacks, if
/// any, and then `summary`.
fn growth_report(
    cluster: &Cluster,
    result: RunResult,
    target_bytes: u64,
    layers: &BTreeMap<String, VolumeSizes>,
    summary: String,
) -> RunReport {
    let line = grow::inventory_size_line(cluster, target_bytes);
    let document =
        json!({ "result": result, "bytes": target_bytes, "layers": layers, "inventory": line });
    let reminder = line.map(|line| {
        format!(
            "write this into the inventory, under masters (until then `mfsctl provision` refuses): \
             {line}"
        )
    });
    RunReport {
        document: Some(document),
        text: Vec::new(),
        verdict: Ok(reminder.into_iter().chain([summary]).collect()),
    }
}

/// Observes the masters and plans again. The volume has grown if that plan is empty and DRBD is in
/// sync.
fn verify_growth(
    operation: &mut Operation,
    playbook: &Playbook,
    request: &GrowRequest,
    target_bytes: u64,
    results: &HostResults,
) -> Result<RunReport> {
    let snapshot = observe_storage(operation, request, true);
    if operation.interrupt.is_requested() {
        return Err(interrupted_error());
    }

    let cluster = operation.cluster;
    let mut left = run::format_stop_reasons(results);
    let (snapshot, layers) = snapshot.map_err(|error| {
        unfinished_error(operation, &format!("{}\n{}", left.join("\n"), error.message()))
    })?;
    let plan = plan_growth(playbook, cluster, &snapshot, request, &layers, target_bytes)?;
    let sync = SwitchoverDirection::from_active(cluster, &snapshot.state)
        .run_preflight_checks(&[PreflightCheck::ReplicationInSync], &snapshot);
    for host in &plan.hosts {
        left.extend(describe_refusal(host));
        left.extend(
            host.actions().map(|action| format!("{}: still pending: {}", host.node, action.title)),
        );
    }

    left.extend(sync.iter().filter(|g| !g.passed).map(|g| format!("{}: {}", g.name, g.measured)));
    if !left.is_empty() {
        return Err(unfinished_error(operation, &left.join("\n")));
    }

    let size = report::format::format_bytes(target_bytes);
    let seconds = operation.elapsed_seconds();
    let summary =
        format!("done: volumes, device and file system have {size} on both masters ({seconds} s)");
    Ok(growth_report(cluster, RunResult::Done, target_bytes, &layers, summary))
}
