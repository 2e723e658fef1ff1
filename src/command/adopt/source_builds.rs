//! Moves the programs that were built from source to packages. Start with [`plan_package_moves`].

use std::collections::{BTreeMap, BTreeSet};

use super::refusal_error;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, Result};
use crate::fact::release::upstream_version;
use crate::fact::unmanaged::UnmanagedMachine;
use crate::fact::unmanaged::source_build::PROGRAM_PACKAGES;
use crate::health::unmanaged::source_builds::{ReleaseLimits, choose_version};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::step::lifecycle::source_build::{PackageMove, PackageMoves, restart_metalogger_action};
use crate::step::os::repository::{OfferQuery, version_prefix};
use crate::step::{ClusterState, RunOptions, StepRefusal, StepView, facts_of};
use crate::workflow::change;
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished_error;
use crate::workflow::package_offers::query_package_offers;
use crate::workflow::single_action::capture_output;

/// The examined machines, by the names of their nodes.
pub type MachinesByNode<'a> = BTreeMap<&'a str, &'a UnmanagedMachine>;

/// What an adoption moves to the packages, and the plan that installs them.
#[derive(Default)]
pub struct SourceBuildPlan {
    pub moves: PackageMoves,
    installation: Option<ClusterPlan>,
}

/// Chooses the release for each node with a source build, and changes nothing. `serving` names the
/// node on which mfsmaster runs.
///
/// # Errors
/// Refuses the adoption if a node is offered no fitting release.
pub fn plan_package_moves(
    operation: &mut Operation,
    state: &ClusterState,
    machines: &MachinesByNode,
    serving: &str,
    is_pair: bool,
) -> Result<SourceBuildPlan> {
    let cluster = operation.cluster;
    let mut moves = list_moves(cluster, machines, serving, is_pair);
    if moves.is_empty() {
        return Ok(SourceBuildPlan::default());
    }

    let mut masters = BTreeSet::new();
    if machines[serving].source_build("mfsmaster").is_some() {
        masters = cluster.names_with_role(NodeRole::Master);
        masters.insert(serving.to_owned());
    }
    let affected = moves.keys().chain(&masters).cloned().collect();
    let offers = query_offers(operation, state, &affected)?;
    let master_release = machines[serving].answered_master_report().map(|r| r.version.to_string());
    choose_versions(cluster, &mut moves, &masters, &offers, master_release.unwrap_or_default())
        .map_err(|refusal| refusal_error(&[refusal]))?;

    let options = RunOptions { package_moves: moves.clone(), ..RunOptions::default() };
    let scope = PlanScope::for_hosts(moves.keys().cloned(), &[]);
    let mut job = PlaybookJob::new("source-builds", cluster, scope, options, state.clone())?;
    change::ensure_no_refused_or_unknown_hosts(operation, &[&job.plan])?;
    job.plan.notes = describe_releases(&moves);
    Ok(SourceBuildPlan { moves, installation: Some(job.plan) })
}

/// Returns one sentence for each change of release, with its nodes.
fn describe_releases(moves: &PackageMoves) -> Vec<String> {
    let mut nodes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, package_move) in moves {
        nodes.entry(package_move.describe_release()).or_default().push(name);
    }
    nodes.into_iter().map(|(release, names)| format!("{}: {release}", names.join(", "))).collect()
}

/// Returns the nodes with source builds, without their versions. The standby of a pair runs no
/// mfsmaster, and is assumed to have the active master's.
fn list_moves(
    cluster: &Cluster,
    machines: &MachinesByNode,
    serving: &str,
    is_pair: bool,
) -> PackageMoves {
    let report = machines[serving].answered_master_report();
    let master = machines[serving].source_build("mfsmaster");

    let mut moves = PackageMoves::new();
    for (name, machine) in machines {
        let mut programs = machine.source_builds.clone();
        let mut running = report.and_then(|report| machine.newest_source_release(report));

        let is_standby =
            is_pair && *name != serving && cluster.masters().iter().any(|node| node.name == *name);
        if let Some(master) = master.filter(|_| is_standby) {
            programs.push(master.clone());
            running = running.max(report.map(|report| report.version));
        }
        if !programs.is_empty() {
            moves.insert(
                (*name).to_owned(),
                PackageMove { programs, running, version: String::new() },
            );
        }
    }
    moves
}

/// Returns the package versions that each of `nodes` can get. A node that has a MooseFS package
/// keeps its version.
fn query_offers(
    operation: &mut Operation,
    state: &ClusterState,
    nodes: &BTreeSet<String>,
) -> Result<BTreeMap<String, Vec<String>>> {
    const PACKAGE: &str = "moosefs-client";

    let cluster = operation.cluster;
    let answers = operation.fleet.query_hosts(nodes, |node, transport| {
        let facts = facts_of(state, &node.name).ok_or(format!("{} was not examined", node.name))?;
        let mut packages = PROGRAM_PACKAGES.iter();
        if let Some(installed) = packages.find_map(|(_, name)| facts.packages.version(name)) {
            return Ok(vec![installed.to_owned()]);
        }

        let options = RunOptions::default();
        let view = StepView::outside_plan(cluster, node, facts, state, &options);
        let offers = query_package_offers(transport, OfferQuery::from_view(&view, &[PACKAGE]))
            .map_err(|reason| format!("{}: {reason}", node.name))?;
        Ok(offers.versions(PACKAGE).to_vec())
    });

    let refuse = |reason: String| Error::refused(operation.masker.mask(&reason));
    answers.into_iter().map(|(name, offers)| Ok((name, offers.map_err(refuse)?))).collect()
}

/// Fills in the version of each move. The `masters` get one release; they are empty if mfsmaster is
/// packaged already.
fn choose_versions(
    cluster: &Cluster,
    moves: &mut PackageMoves,
    masters: &BTreeSet<String>,
    offers: &BTreeMap<String, Vec<String>>,
    mut master_release: String,
) -> std::result::Result<(), StepRefusal> {
    let line = version_prefix(cluster.moosefs.version);
    if !master_release.starts_with(line) {
        return Err(StepRefusal {
            found: format!(
                "mfsmaster runs {master_release}, but the inventory says MooseFS {line}x"
            ),
            fix: "correct moosefs.version; `mfsctl upgrade` can change it after the adoption"
                .to_owned(),
        });
    }

    if let Some(first) = masters.first() {
        let running = masters.iter().filter_map(|name| moves.get(name)?.running).max();
        let running = running.map(|release| release.to_string());
        let is_offered_to_all = |version: &&String| {
            let is_same = |other: &String| upstream_version(other) == upstream_version(version);
            masters.iter().all(|name| offers[name].iter().any(is_same))
        };
        let common = Vec::from_iter(offers[first].iter().filter(is_offered_to_all).cloned());

        let limits = ReleaseLimits { line, running: running.as_deref(), of_masters: None };
        let chosen = choose_version(&common, limits);
        let chosen = chosen.ok_or_else(|| no_release_refusal(masters.iter(), offers, limits))?;
        master_release = upstream_version(chosen).to_owned();
    }

    for (name, package_move) in moves {
        let running = package_move.running.map(|release| release.to_string());
        let limits =
            ReleaseLimits { line, running: running.as_deref(), of_masters: Some(&master_release) };
        let chosen = choose_version(&offers[name], limits);
        package_move.version =
            chosen.ok_or_else(|| no_release_refusal([name], offers, limits))?.to_owned();
    }
    Ok(())
}

fn no_release_refusal<'a>(
    nodes: impl IntoIterator<Item = &'a String>,
    offers: &BTreeMap<String, Vec<String>>,
    limits: ReleaseLimits,
) -> StepRefusal {
    let describe = |name: &String| match offers[name].as_slice() {
        [] => format!("{name} is offered no MooseFS"),
        versions => format!("{name} is offered {}", versions.join(", ")),
    };
    let lowest = limits.running.map(|release| format!(", no older than the running {release}"));
    let highest =
        limits.of_masters.map(|release| format!(", no newer than the masters' {release}"));

    StepRefusal {
        found: format!(
            "the source build needs packages of MooseFS {}x{}{}, but {}",
            limits.line,
            lowest.unwrap_or_default(),
            highest.unwrap_or_default(),
            Vec::from_iter(nodes.into_iter().map(describe)).join("; ")
        ),
        fix: "set repositories.moosefs to `official` or to a mirror that has such a release: \
              `adopt` never downgrades"
            .to_owned(),
    }
}

impl SourceBuildPlan {
    /// Adds the packages to `state`, so that the rest of the adoption can be checked and planned.
    pub fn assume_installed(&self, cluster: &Cluster, state: &mut ClusterState) {
        let options = RunOptions::default();
        for node in &cluster.nodes {
            let Some(package_move) = self.moves.get(&node.name) else { continue };
            let Some(facts) = facts_of(state, &node.name) else { continue };
            let packages = package_move
                .packages(&StepView::outside_plan(cluster, node, facts, state, &options));

            if let Some(Ok(facts)) = state.get_mut(&node.name) {
                let versions =
                    packages.into_iter().map(|name| (name, package_move.version.clone()));
                facts.packages.installed.extend(versions);
            }
        }
    }

    /// Returns the text that precedes the adoption's phases. `restarts` says when the daemons follow.
    pub fn render(&self, operation: &Operation, diff: bool, restarts: &str) -> String {
        self.installation.as_ref().map_or_else(String::new, |plan| {
            format!(
                "0. Move the programs that were built from source to packages. {restarts}:\n\n{}\n",
                operation.render_plan(plan, diff)
            )
        })
    }

    /// Returns the moves as JSON: for each node the programs, and the releases before and after.
    pub fn to_json(&self) -> serde_json::Value {
        let describe = |(node, package_move): (&String, &PackageMove)| {
            serde_json::json!({
                "node": node,
                "programs": Vec::from_iter(package_move.programs.iter().map(|program| &program.path)),
                "from": package_move.running,
                "to": upstream_version(&package_move.version),
            })
        };
        self.moves.iter().map(describe).collect()
    }

    /// Installs the packages and their configuration. The daemons keep running.
    pub fn install(&self, operation: &mut Operation, results: &mut HostResults) -> Result<()> {
        let Some(plan) = &self.installation else { return Ok(()) };
        run_plan_once(operation, plan, results)
    }

    /// Restarts the metaloggers with the packaged program, one at a time.
    pub fn restart_metaloggers(&self, operation: &mut Operation) -> Result<()> {
        for node in &operation.cluster.nodes {
            let program = self.moves.get(&node.name).and_then(|m| m.program("mfsmetalogger"));
            let Some(program) = program else { continue };

            operation.monitor.print_note(&format!("restarting the metalogger on {}", node.name));
            capture_output(operation, node, &restart_metalogger_action(program))?;
        }
        Ok(())
    }
}

/// Runs a plan whose steps do not tell from the facts that they are done.
pub fn run_plan_once(
    operation: &mut Operation,
    plan: &ClusterPlan,
    results: &mut HostResults,
) -> Result<()> {
    let stage_results = operation.run_plan(plan);
    let failures = run::format_stop_reasons(&stage_results);
    run::merge_results(results, stage_results);

    if failures.is_empty() && !operation.interrupt.is_requested() {
        return Ok(());
    }
    let reason = format!("the move to the packages is not finished\n{}", failures.join("\n"));
    Err(unfinished_error(operation, operation.masker.mask(&reason).trim_end()))
}
