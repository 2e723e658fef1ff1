//! `mfsctl provision`: turns bare servers into the cluster that the inventory describes. The entry
//! point is [`run_provision`].

mod failover_test;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use self::failover_test::FailoverTest;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, Result};
use crate::health::preflight::CheckName;
use crate::health::preflight::classes::STORAGE_CLASSES_CHECK;
use crate::health::requirements::BLOCKING_CHECKS;
use crate::inventory::layout::high_availability::{KEEPALIVED_CONF, drbd_resource_file};
use crate::inventory::model::{ChunkDisk, Cluster, Node, NodeRole};
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::step::ha_agent::installation;
use crate::step::moosefs::exports;
use crate::step::storage::drbd;
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::access::{AccessConsent, ensure_nobody_is_locked_out};
use crate::workflow::change::{self, secret_replacement_warning};
use crate::workflow::chunk_commit::ChunkserverRestarts;
use crate::workflow::commit_speed::{measure_commit_speed, preview_commit_speed};
use crate::workflow::copies::ensure_no_copy_loss;
use crate::workflow::inventory_copy::{is_inventory_copy_outdated, store_inventory_copy};
use crate::workflow::mounts::ensure_no_renamed_tenant_directory;
use crate::workflow::nodes;
use crate::workflow::operation::{Operation, operator_identity};
use crate::workflow::outcome::finish_convergence;
use crate::workflow::requirements::RequirementReport;
use crate::workflow::resync_source::{self, UnverifiedResyncSource};
use crate::workflow::rewind;
use crate::workflow::vip_probe::ensure_unassigned_vip_is_free;
use crate::workflow::witnesses::wait_until_no_witness_abstains;

/// Turn bare servers into the cluster that the inventory describes
///
/// Checks every node, prints the plan, asks for confirmation, applies the plan, and
/// checks again until nothing is left to do. The command is idempotent: you can
/// interrupt it at any time and run it again. On a fully provisioned cluster it
/// prints "nothing to do".
///
/// mfsctl refuses a disk with data that it did not create. To ERASE such a disk,
/// name it with --overwrite. It refuses labels that would leave files with fewer
/// replicas, unless you add --accept storage-classes. It refuses to copy a master's
/// metadata to a new machine or disk if the lost one had newer metadata, and asks
/// if it cannot tell. If a newer mfsctl provisioned the cluster, this version
/// refuses to run: use the newer one.
///
/// It refuses to cut off a connected mount, chunkserver or metalogger, unless
/// --disconnect names it. Exports that admit fewer machines than before need
/// --accept narrower-exports, because a client that is not mounted leaves no trace.
///
/// Before the masters get a virtual IP, mfsctl probes that address with ARP and
/// refuses it if another host answers, unless you add --accept virtual-ip.
///
/// Before the first change, mfsctl checks the requirements of the nodes, connects
/// to their ports, and checks that their package source offers MooseFS.
///
/// The first run on a new cluster ends with a failover test: DRBD calls the fence
/// handler, the witnesses vote, and the service switches over to the standby and
/// back. Before that, it measures the flush latency, and says how fast a single
/// process will be.
///
/// Running chunkservers restart to follow chunkservers.sync_writes: one at a time,
/// and each only if `mfsctl ok-to-stop` allows it. --skip durable-writes leaves
/// that to a later run.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 some hosts are not done, 5 another operator is at
/// work, 8 --dry-run --detailed-exitcode found changes, 130 interrupted.
///
/// Examples:
///   mfsctl provision --dry-run --diff
///   mfsctl provision --dry-run --detailed-exitcode
///   mfsctl provision --yes
///   mfsctl provision --limit node4,node5 --only chunkservers
///   mfsctl provision --overwrite node1:/dev/sdb
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ProvisionArgs {
    /// Print the plan and stop; -v lists every action
    #[arg(long)]
    pub dry_run: bool,
    /// Show how files change (secrets masked)
    #[arg(long)]
    pub diff: bool,
    /// Only these hosts: names, globs, roles (chunkservers), !exceptions
    #[arg(long, value_name = "HOSTS")]
    pub limit: Option<String>,
    /// Only these stages: `mfsctl playbook show provision` lists them
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Skip these stages
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    pub skip: Vec<String>,
    /// Do not ask before acting: a disk that --overwrite names is ERASED at once
    #[arg(short, long)]
    pub yes: bool,
    /// ERASE this disk even if it has data, or reuse this data directory without its file system
    /// (may be repeated)
    #[arg(long, value_name = "NODE:DISK")]
    pub overwrite: Vec<String>,
    /// Install this mfsctl's OLDER files, even if a newer mfsctl provisioned the cluster
    #[arg(long)]
    pub accept_older: bool,
    /// A preflight check that may fail: storage-classes (changed labels reduce replicas),
    /// virtual-ip (for proxy ARP), narrower-exports, or a requirement from the preflight report,
    /// such as packages (may be repeated)
    #[arg(long, value_name = "CHECK")]
    pub accept: Vec<String>,
    /// Cut this machine off, although it is connected (may be repeated)
    #[arg(long, value_name = "ADDRESS")]
    pub disconnect: Vec<Ipv4Addr>,
    /// Use this master's metadata, even if the lost master's was newer
    #[arg(long, alias = "accept-loss", value_name = "NODE")]
    pub use_metadata_of: Option<String>,
    /// Do not test the failover of a new cluster
    #[arg(long)]
    pub no_failover_test: bool,
}

/// Runs `mfsctl provision`: brings the hosts to the state that the inventory describes.
///
/// It plans before it evaluates, because its safety checks examine the plan.
pub fn run_provision(context: &CommandContext, args: &ProvisionArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let scope = parse_scope(&cluster, args)?;
    let accepted = parse_accepted_checks(args)?;
    let options = parse_run_options(&cluster, args)?;
    let hosts = scope.hosts_to_observe(&cluster);

    // Creating the job first rejects unknown stage names before any host is contacted.
    let mut job = PlaybookJob::new("provision", &cluster, scope, options, ClusterState::new())?;
    let mut operation = Operation::new(context, &cluster)?;
    operation.summarizes_plans = true;

    let state = operation.lock_and_observe("provision", args.dry_run, &hosts)?;
    let (restarts, failover_test) = plan(&mut operation, args, &mut job, state)?;
    let evaluation = evaluate(&mut operation, args, &job, accepted)?;
    if args.dry_run {
        if job.plan.is_empty() && failover_test.is_none() {
            context.record_nothing_to_do();
        }
        job.plan.notes.extend(restarts.describe_refused());
        return report_dry_run(&mut operation, args, &job, evaluation);
    }
    let applied = act(&mut operation, args, job, evaluation, restarts, failover_test)?;
    verify(&mut operation, applied)
}

/// The results of the safety checks. A dry run prints the plan before it reports their failures.
struct Evaluation {
    /// The checks that `--accept` allows to fail.
    accepted: Vec<CheckName>,
    requirements: RequirementReport,
    version_check: Result<()>,
    copy_loss_check: Result<()>,
    access_check: Result<()>,
    resync_source_check: Result<Option<UnverifiedResyncSource>>,
}

/// The results of an applied plan, and what remains to be verified.
struct AppliedPlan<'a> {
    results: HostResults,
    requirements: RequirementReport,
    failover_test: Option<FailoverTest<'a>>,
    /// Whether the plan changed a witness, which may then abstain.
    may_leave_abstention: bool,
    observed_masters: Vec<&'a Node>,
    has_outdated_copy: bool,
}

/// Plans `job` from `state`, and observes further hosts if the plan depends on them. Returns the
/// restarts of chunkservers that follow the plan, and the failover test if one is due.
fn plan<'a>(
    operation: &mut Operation<'a>,
    args: &ProvisionArgs,
    job: &mut PlaybookJob,
    state: ClusterState,
) -> Result<(ChunkserverRestarts, Option<FailoverTest<'a>>)> {
    let cluster = operation.cluster;
    // A limited run may be needed to bring back the witnesses or the standby.
    if args.limit.is_none() && args.only.is_empty() {
        change::ensure_no_quorum_wait(cluster, &state)?;
    }
    job.replan(state)?;

    let mut unobserved = find_unobserved_chunkservers(cluster, &job.state, &job.plan);
    unobserved.extend(find_unobserved_witnesses(cluster, &job.state, &job.plan));
    if !unobserved.is_empty() {
        job.replan(operation.observe_hosts(&unobserved))?;
    }

    let restarts = ChunkserverRestarts::schedule(operation, job)?;
    job.plan.notes.extend(restarts.describe_scheduled());

    let is_partial_run = args.limit.is_some() || !args.only.is_empty() || !args.skip.is_empty();
    let failover_test = FailoverTest::decide(cluster, job, is_partial_run, args.no_failover_test);
    // Only the first run on a new cluster has a failover test, even if it skips it.
    if let Some(test) = &failover_test
        && (args.dry_run || !job.plan.is_empty())
    {
        job.plan.notes.extend(preview_commit_speed(operation, &job.state));
        job.plan.notes.push(test.describe());
    }
    Ok((restarts, failover_test))
}

/// Runs the safety checks of the plan, and prints the unmet requirements and the warnings.
fn evaluate(
    operation: &mut Operation,
    args: &ProvisionArgs,
    job: &PlaybookJob,
    accepted: Vec<CheckName>,
) -> Result<Evaluation> {
    let PlaybookJob { state, plan, .. } = job;

    // Single stages repair one thing, and must not depend on the requirements of the others.
    let requirements = if args.only.is_empty() {
        RequirementReport::collect(operation, state, plan, &accepted)
    } else {
        RequirementReport::default()
    };
    requirements.print(operation);

    ensure_masters_stay_compatible(operation.cluster, state, plan)?;
    ensure_no_renamed_tenant_directory(operation, state, plan)?;
    print_inventory_warnings(operation, state, plan);

    let version_check = if args.accept_older {
        Ok(())
    } else {
        change::ensure_no_downgrade(operation, state, &[plan])
    };
    let copy_loss_check = ensure_no_copy_loss(operation, state, &[plan], &accepted);
    let consent = AccessConsent {
        narrows_exports: accepted.contains(&CheckName::NarrowerExports),
        removed: Vec::new(),
        disconnected: args.disconnect.clone(),
    };
    let cluster = operation.cluster;
    let access_check = ensure_nobody_is_locked_out(operation, cluster, state, &[plan], &consent);
    let resync_source_check = resync_source::check_resync_source(operation, state, plan);
    Ok(Evaluation {
        accepted,
        requirements,
        version_check,
        copy_loss_check,
        access_check,
        resync_source_check,
    })
}

/// Refuses an unsafe plan, asks for confirmation, and applies the plan until the hosts converge.
fn act<'a>(
    operation: &mut Operation<'a>,
    args: &ProvisionArgs,
    mut job: PlaybookJob,
    evaluation: Evaluation,
    restarts: ChunkserverRestarts,
    failover_test: Option<FailoverTest<'a>>,
) -> Result<AppliedPlan<'a>> {
    let requirements = evaluation.requirements;
    evaluation.version_check?;
    evaluation.copy_loss_check?;
    evaluation.access_check?;
    change::ensure_no_blocking_refusal(operation, &job.plan)?;
    requirements.ensure_met()?;
    ensure_unassigned_vip_is_free(operation, &job.state, &job.plan, &evaluation.accepted)?;

    let possible_loss = evaluation.resync_source_check?;
    if let Some(possible_loss) = &possible_loss {
        operation.confirm_by_typing(
            &possible_loss.survivor,
            args.use_metadata_of.as_deref(),
            "--use-metadata-of",
            &possible_loss.warning,
        )?;
    }
    confirm_and_begin(operation, args, &job.plan, failover_test.as_ref())?;

    if let Some(UnverifiedResyncSource { survivor, .. }) = &possible_loss
        && !rewind::refuse_present_mounts(operation, &job.state, survivor, &mut Default::default())?
    {
        return Err(Error::failed(format!(
            "{survivor} cannot record that clients must mount again"
        )));
    }

    // The witnesses of a new cluster vote from the start.
    let may_leave_abstention = failover_test.is_none()
        && job.plan.hosts.iter().any(|host| host.has_work_in_step("witness"));
    let observed_masters: Vec<&Node> = operation
        .cluster
        .nodes_with_role(NodeRole::Master)
        .filter(|master| facts_of(&job.state, &master.name).is_some())
        .collect();
    let has_outdated_copy = is_inventory_copy_outdated(operation.cluster, &job.state);

    restarts.remove_from_plan(&mut job)?;
    let mut results = operation.converge(job)?;
    restarts.run(operation, &mut results)?;
    if possible_loss.is_some() {
        rewind::report_stale_mounts(operation);
    }
    Ok(AppliedPlan {
        results,
        requirements,
        failover_test,
        may_leave_abstention,
        observed_masters,
        has_outdated_copy,
    })
}

/// Runs the tests that need the finished cluster, then records and reports the result.
fn verify(operation: &mut Operation, applied: AppliedPlan) -> Result<()> {
    let AppliedPlan {
        mut results,
        requirements,
        failover_test,
        may_leave_abstention,
        observed_masters,
        has_outdated_copy,
    } = applied;

    if may_leave_abstention
        && run::all_succeeded(&results)
        && let Err(reason) = wait_until_no_witness_abstains(operation, &observed_masters)
    {
        operation.monitor.print_note(&format!("warning: {reason}"));
    }

    if !operation.interrupt.is_requested() {
        requirements.check_opened_ports(operation);
    }
    if let Some(test) = failover_test {
        measure_commit_speed(operation);
        test.run(operation, &mut results);
    }

    if has_outdated_copy && run::all_succeeded(&results) {
        store_inventory_copy(operation);
    }
    finish_convergence(operation, &results, "up to date")
}

/// Prints the plan, and returns an error if a real run would be refused or incomplete.
fn report_dry_run(
    operation: &mut Operation,
    args: &ProvisionArgs,
    job: &PlaybookJob,
    evaluation: Evaluation,
) -> Result<()> {
    let PlaybookJob { state, plan, .. } = job;
    let requirements = &evaluation.requirements;

    if let Ok(Some(possible_loss)) = &evaluation.resync_source_check {
        operation.monitor.print_note(&possible_loss.warning);
    }
    change::print_preview(operation, &[], plan, args.diff, |mut document| {
        if !requirements.unmet.is_empty() {
            document["requirements"] = serde_json::json!(requirements.unmet);
        }
        document
    });

    let plan_check = change::ensure_plan_would_run(operation, plan);
    // If a master refuses its plan, that refusal describes its network problem more precisely
    // than a failed ARP probe would.
    if change::ensure_no_blocking_refusal(operation, plan).is_ok() {
        ensure_unassigned_vip_is_free(operation, state, plan, &evaluation.accepted)?;
    }

    plan_check?;
    requirements.ensure_met()?;
    requirements.ensure_packages_offered(&evaluation.accepted)?;
    evaluation.version_check?;
    evaluation.copy_loss_check?;
    evaluation.access_check?;
    evaluation.resync_source_check.map(drop)
}

/// Prints the notes about old or replaced secrets, and about an outdated or foreign inventory.
fn print_inventory_warnings(operation: &Operation, state: &ClusterState, plan: &ClusterPlan) {
    let cluster = operation.cluster;
    let mut notes = vec![
        exports::old_passwords_notice(cluster, state),
        secret_replacement_warning(cluster, plan),
    ];
    if !plan.is_empty() {
        notes.push(change::other_operator_warning(cluster, state, &operator_identity()));
        notes.push(change::foreign_cluster_warning(cluster, state));
    }

    for note in notes.iter().flatten() {
        operation.monitor.print_note(note);
    }
}

/// Asks for confirmation, journals the start, and records on a master whether the test is due.
fn confirm_and_begin(
    operation: &mut Operation,
    args: &ProvisionArgs,
    plan: &ClusterPlan,
    failover_test: Option<&FailoverTest>,
) -> Result<()> {
    let prompt = change::format_plan_size(plan);
    change::confirm_and_begin(operation, plan, args.diff, args.yes, &prompt)?;

    let Some(test) = failover_test else { return Ok(()) };
    if plan.is_empty() {
        operation.monitor.print_note(&format!("note: {}", test.describe()));
        operation.confirm(args.yes, "only the failover test is unfinished")?;
        operation.journal_start()?;
    }
    test.record_decision(operation)
}

/// Returns the hosts and stages that `--limit`, `--only` and `--skip` select.
fn parse_scope(cluster: &Cluster, args: &ProvisionArgs) -> Result<PlanScope> {
    let limit = args.limit.as_deref();
    let hosts = limit.map(|limit| nodes::select_nodes_by_limit(cluster, limit)).transpose()?;
    Ok(PlanScope { hosts, only: args.only.clone(), skip: args.skip.clone() })
}

/// Returns the checks that `--accept` names.
fn parse_accepted_checks(args: &ProvisionArgs) -> Result<Vec<CheckName>> {
    let mut skippable =
        vec![STORAGE_CLASSES_CHECK, CheckName::VirtualIp, CheckName::NarrowerExports];
    skippable.extend(BLOCKING_CHECKS);
    change::parse_accepted_checks(&args.accept, &skippable)
}

/// Returns the options for the steps, with the disks that `--overwrite` names.
fn parse_run_options(cluster: &Cluster, args: &ProvisionArgs) -> Result<RunOptions> {
    let overwrite = args.overwrite.iter().cloned().collect();
    let options = RunOptions { overwrite, ..RunOptions::default() };
    validate_overwrite_args(cluster, &options)?;
    Ok(options)
}

/// Returns the chunkservers that `--limit` left unobserved if the plan would create new metadata,
/// and otherwise an empty set.
///
/// They must be observed too, because chunks on their disks show that a file system existed whose
/// metadata is lost.
fn find_unobserved_chunkservers(
    cluster: &Cluster,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> BTreeSet<String> {
    if !plan.hosts.iter().any(|host| host.has_work_in_step("first-metadata")) {
        return BTreeSet::new();
    }
    cluster
        .names_with_role(NodeRole::Chunkserver)
        .into_iter()
        .filter(|name| !state.contains_key(name))
        .collect()
}

/// Returns the witnesses that `--limit` left unobserved if the plan would write the files of a
/// master's HA agent.
///
/// They must be observed too: only they may know the current epoch, and a master whose settings
/// have a lower one cannot take over.
fn find_unobserved_witnesses(
    cluster: &Cluster,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> BTreeSet<String> {
    if !plan.hosts.iter().any(|host| host.has_work_in_step("ha-files")) {
        return BTreeSet::new();
    }
    cluster.ha.witnesses.iter().filter(|name| !state.contains_key(*name)).cloned().collect()
}

/// Returns an input error unless each `--overwrite` value names a node and the full path of one of
/// its disks in the inventory.
fn validate_overwrite_args(cluster: &Cluster, options: &RunOptions) -> Result<()> {
    for item in &options.overwrite {
        let is_known = item.split_once(':').is_some_and(|(name, path)| {
            cluster.node(name).is_some_and(|node| has_disk(node, path))
        });
        if !is_known {
            let message = format!("--overwrite {item}: the inventory has no such disk");
            return Err(Error::input(message).hint("write NODE:DISK as in node1:/dev/sdb"));
        }
    }
    Ok(())
}

/// Returns whether `path` names the metadata disk or a chunk disk of `node`.
///
/// A refusal names a logical volume by its own path, so that path counts too.
fn has_disk(node: &Node, path: &str) -> bool {
    let is_metadata_disk = node
        .storage
        .as_ref()
        .is_some_and(|storage| storage.disk == path || storage.lv_path() == path);
    let has_path = |disk: &ChunkDisk| {
        // A data directory without a device is named by its path.
        let device = disk.device.as_deref().unwrap_or(&disk.path);
        let volume = disk.lvm.as_ref().map(|(vg, lv)| format!("/dev/{vg}/{lv}"));
        device == path || volume.as_deref() == Some(path)
    };
    is_metadata_disk || node.disks.iter().any(has_path)
}

/// A function that returns whether two masters with these two configuration texts could not
/// communicate.
type IncompatibilityTest = fn(&str, &str) -> bool;

/// Refuses a change of the keepalived or DRBD configuration on one master that would cut it off
/// from its peer, when the peer is out of scope or unreachable.
fn ensure_masters_stay_compatible(
    cluster: &Cluster,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> Result<()> {
    let resource = drbd_resource_file(cluster);
    let pairs: [(&str, &str, IncompatibilityTest); 2] = [
        ("keepalived", KEEPALIVED_CONF, installation::are_keepalived_configs_incompatible),
        ("DRBD", &resource, drbd::are_resource_files_incompatible),
    ];

    for host in &plan.hosts {
        let Some(node) = cluster.node(&host.node) else { continue };
        let peer = cluster.peer(node);
        let peer_takes_part = plan.host(&peer.name).is_some_and(|host| host.unknown.is_none());
        if peer_takes_part {
            continue;
        }

        for (service, path, are_incompatible) in pairs {
            let Some(write) = host.files_to_write().find(|write| write.path == path) else {
                continue;
            };
            let observed_config =
                facts_of(state, &peer.name).and_then(|facts| facts.files.content(path));

            // If the peer's file cannot be read, assume that it equals this master's file before
            // the change.
            let peer_config = observed_config.or(write.previous_content.as_deref());
            if peer_config.is_some_and(|config| are_incompatible(&write.content, config)) {
                return Err(incompatible_masters_error(plan, service, node, peer));
            }
        }
    }
    Ok(())
}

/// Builds the refusal of a change that would cut `service` on `node` off from `peer`.
fn incompatible_masters_error(
    plan: &ClusterPlan,
    service: &str,
    node: &Node,
    peer: &Node,
) -> Error {
    let message =
        format!("{service} on {} and {} could no longer communicate", node.name, peer.name);
    let reason = "its secret or another shared setting changes";
    let hint = match plan.host(&peer.name) {
        Some(_) => format!(
            "{reason}, and {} cannot be reached: run this again when that master is online or \
             replaced; until then `mfsctl provision --skip drbd,master-config,takeover` does the \
             rest",
            peer.name
        ),
        None => format!("{reason}: provision both masters in one run, without --limit"),
    };
    Error::refused(message).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::journal::RunBegin;
    use crate::inventory::layout::moosefs::MASTER_CFG;
    use crate::step::testing::{StepFixture, step_planner};

    #[test]
    fn overwrite_accepts_every_inventory_disk_and_no_other() {
        let mut cluster = crate::step::testing::reference_cluster();
        let node = cluster.nodes.iter_mut().find(|n| n.name == "node3").unwrap();
        node.disks[0].lvm = Some(("vg-chunks".into(), "c1".into()));
        let known = |item: &str| {
            let options =
                RunOptions { overwrite: [item.to_owned()].into(), ..RunOptions::default() };
            validate_overwrite_args(&cluster, &options).is_ok()
        };
        assert!(
            known("node1:/dev/ubdb")
                && known("node3:/dev/ubdb")
                && known("node3:/dev/vg-chunks/c1")
        );
        assert!(
            !known("node4:/dev/vg-chunks/c1") && !known("node3:/dev/sda") && !known("/dev/ubdb")
        );
    }

    #[test]
    fn plan_notes_nodes_whose_secrets_are_replaced() {
        let mut world = StepFixture::new();
        let scope = PlanScope::for_stages(&["drbd", "master-config"]);
        let plan = |world: &StepFixture| {
            PlaybookJob::new(
                "provision",
                &world.cluster,
                scope.clone(),
                RunOptions::default(),
                world.state.clone(),
            )
            .unwrap()
            .plan
        };

        assert_eq!(
            secret_replacement_warning(&world.cluster, &plan(&world)),
            None,
            "there are none yet"
        );

        for node in ["node1", "node2"] {
            let written = world.plan(node, step_planner("drbd-config"));
            world.apply_writes(node, &written);
        }

        assert_eq!(secret_replacement_warning(&world.cluster, &plan(&world)), None);
        let written = world.plan("node1", step_planner("master-config"));
        world.apply_writes("node1", &written);
        let lines = world.facts_mut("node1").files.content(MASTER_CFG).unwrap().lines();
        let text =
            lines.filter(|line| !line.starts_with("AUTH_CODE")).collect::<Vec<_>>().join("\n");
        world.set_file("node1", MASTER_CFG, &text, 0o640);
        assert_eq!(
            secret_replacement_warning(&world.cluster, &plan(&world)),
            None,
            "a change of moosefs.auth is finished"
        );

        world.cluster.drbd.secret = crate::inventory::secret::Secret::new("another-secret");
        let note = secret_replacement_warning(&world.cluster, &plan(&world)).unwrap();
        assert!(note.starts_with("the secrets on node1, node2 differ"), "{note}");
        assert!(
            ensure_masters_stay_compatible(&world.cluster, &world.state, &plan(&world)).is_ok()
        );

        // A secret rotation was interrupted, and the other master is unreachable.
        world.state.insert("node1".to_owned(), Err("no route".to_owned()));
        let refused = ensure_masters_stay_compatible(&world.cluster, &world.state, &plan(&world))
            .unwrap_err();
        assert!(refused.hints[0].contains("node1 cannot be reached"), "{:?}", refused.hints);
    }

    #[test]
    fn plan_notes_a_replaced_export_password_that_no_client_of_the_inventory_uses() {
        let mut world = StepFixture::new();
        world.cluster.exports[0].password = Some(crate::inventory::secret::Secret::new("rotated"));
        world.plan_and_apply("node1", step_planner("exports"));
        world.cluster.exports[0].password = Some(crate::inventory::secret::Secret::new("leaked"));

        let scope = PlanScope::for_stages(&["master-config"]);
        let job = PlaybookJob::new(
            "provision",
            &world.cluster,
            scope,
            RunOptions::default(),
            world.state,
        );
        let note = secret_replacement_warning(&world.cluster, &job.unwrap().plan).unwrap();
        assert!(note.starts_with("the secrets on node1 differ"), "{note}");
    }

    #[test]
    fn plan_notes_masters_of_another_cluster() {
        let mut world = StepFixture::new();
        for (node, name) in [("node1", "master-config"), ("node3", "chunkserver-config")] {
            world.plan_and_apply(node, step_planner(name));
        }

        assert_eq!(change::foreign_cluster_warning(&world.cluster, &world.state), None);
        world.cluster.name = "staging".to_owned();
        let note = change::foreign_cluster_warning(&world.cluster, &world.state).unwrap();
        assert!(
            note.starts_with(
                "node1 belongs to the cluster reference, but this is the inventory of staging"
            ),
            "{note}"
        );

        world.state.remove("node1");
        assert_eq!(
            change::foreign_cluster_warning(&world.cluster, &world.state),
            None,
            "a chunkserver may have been away when the name changed"
        );
    }

    #[test]
    fn plan_notes_last_change_by_another_operator() {
        let mut world = StepFixture::new();
        let mut record_run = |node: &str, operator: &str, time: &str| {
            let text = |s: &str| s.to_owned();
            let run = text("r");
            let cluster = text("c");
            let command = text("mfsctl provision");
            let version = text("0");
            world.facts_mut(node).last_applied = Some(RunBegin {
                run,
                time: text(time),
                operator: text(operator),
                cluster,
                command,
                version,
            });
            change::other_operator_warning(&world.cluster, &world.state, "ann@desk")
        };

        assert_eq!(record_run("node1", "ann@desk", "2026-11-20T14:00:00Z"), None);
        assert!(
            record_run("node2", "ben@desk", "2026-11-20T14:00:00.5Z")
                .unwrap()
                .starts_with("ben@desk was the last")
        );
        assert_eq!(
            record_run("node1", "ann@desk", "2026-11-20T14:00:01Z"),
            None,
            "ben's was before it"
        );
    }

    #[test]
    fn creating_metadata_requires_observing_all_chunkservers() {
        let mut world = StepFixture::new();
        let masters = ["node1".to_owned(), "node2".to_owned()];
        world.state.retain(|name, _| masters.contains(name));
        let unobserved = |stage: &str| {
            let scope = PlanScope::for_hosts(masters.clone(), &[stage]);
            let job = PlaybookJob::new(
                "provision",
                &world.cluster,
                scope,
                RunOptions::default(),
                world.state.clone(),
            )
            .unwrap();
            find_unobserved_chunkservers(&world.cluster, &world.state, &job.plan)
        };
        assert_eq!(unobserved("metadata"), ["node3", "node4", "node5"].map(str::to_owned).into());
        assert!(unobserved("packages").is_empty(), "no time is spent on them");
    }

    #[test]
    fn the_settings_of_the_masters_require_observing_all_witnesses() {
        let mut world = StepFixture::new();
        let masters = ["node1".to_owned(), "node2".to_owned()];
        world.state.retain(|name, _| masters.contains(name));
        let unobserved = |stage: &str| {
            let scope = PlanScope::for_hosts(masters.clone(), &[stage]);
            let job = PlaybookJob::new(
                "provision",
                &world.cluster,
                scope,
                RunOptions::default(),
                world.state.clone(),
            )
            .unwrap();
            find_unobserved_witnesses(&world.cluster, &world.state, &job.plan)
        };
        assert_eq!(unobserved("takeover"), ["node3", "node4", "node5"].map(str::to_owned).into());
        assert!(unobserved("packages").is_empty());
    }

    #[test]
    fn the_failover_test_is_due_only_for_a_new_cluster_with_witnesses() {
        let decide = |world: &StepFixture, only: &[&str], is_partial_run, is_declined| {
            let job = PlaybookJob::new(
                "provision",
                &world.cluster,
                PlanScope::for_stages(only),
                RunOptions::default(),
                world.state.clone(),
            );
            FailoverTest::decide(&world.cluster, &job.unwrap(), is_partial_run, is_declined)
                .map(|test| test.describe())
        };

        let mut world = StepFixture::new();
        assert!(
            decide(&world, &["metadata"], false, false).unwrap().starts_with("the run ends with")
        );
        assert!(
            decide(&world, &["metadata"], false, true)
                .unwrap()
                .contains("because --no-failover-test")
        );
        assert!(decide(&world, &["metadata"], true, false).unwrap().contains("skips hosts"));
        assert_eq!(
            decide(&world, &["names"], false, false),
            None,
            "existing metadata is never tested"
        );

        world.facts_mut("node1").pending.insert("failover-test".to_owned());
        assert_eq!(decide(&world, &["names"], true, false), None, "a partial run keeps the marker");
        world.cluster.ha.witnesses.clear();
        assert!(decide(&world, &["names"], false, false).unwrap().contains("no witnesses"));
    }
}
