//! `mfsctl upgrade`: a rolling upgrade of MooseFS in the only safe order: masters, metaloggers,
//! chunkservers, clients. The entry point is [`run_upgrade`].

mod chunkservers;
mod drbd;
mod inventory_version;
mod masters;
mod nodes;
mod state;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use state::{RoleUpgrade, UpgradeState};

use crate::cli::value_args::parse_duration_arg;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::release::{self, ReleaseFacts};
use crate::health::preflight::CheckResult;
use crate::health::upgrade::{self, UpgradePart};
use crate::inventory::model::Cluster;
use crate::playbook::plan::ClusterPlan;
use crate::playbook::{self, Playbook};
use crate::report;
use crate::workflow::change::ensure_preflight_passed;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::WarmWaitOptions;

/// Upgrade MooseFS to another release, one node at a time
///
/// The order is masters, metaloggers, chunkservers, clients; any other order is
/// refused. First mfsctl runs all preflight checks: all nodes connected, no chunk
/// missing or with too few replicas (counted twice), no chunks with goal 1,
/// packages available and not held back, free disk space, no downgrade.
///
/// Both masters download the packages, and the metadata is backed up. The standby
/// installs the packages and takes over, then the other master installs them. Each
/// metalogger is upgraded, restarts and reconnects. Each chunkserver is upgraded
/// and restarts in maintenance mode, which ends when all its chunks are registered;
/// a chunkserver that hangs while stopping is killed and reported. The next one
/// follows when every chunk is fully replicated. Each client is upgraded and
/// remounts; a mount that is in use is kept, and its processes are listed. All
/// clients wait once, during the switchover.
///
/// A daemon counts as upgraded when it runs the newly installed binary. If the
/// upgrade was interrupted, run it again: it resumes without restarting upgraded
/// daemons. If a node does not come back in time, the upgrade stops, leaves the
/// other nodes unchanged, and shows the state.
///
/// From MooseFS 3 to 4: use --to-version 4. Once MooseFS 4 has saved the metadata,
/// there is no way back; the old metadata is kept as a backup. Nodes of both
/// versions work together until all are done. Then `version` in the inventory is
/// changed too.
///
/// `upgrade drbd` changes the masters from DRBD 8.4 to 9; first install DRBD 9 on
/// both. The standby loads it, gets a new copy of the metadata volume, compares it,
/// and takes over. Then the other master does the same.
///
/// To run your own commands between the nodes, use --playbooks DIR.
/// DIR/upgrade.yaml is a copy of mfsctl's playbook (`mfsctl playbook show upgrade
/// --format json`) with added stages like `{id: notify, title: Notify, on:
/// chunkservers, run: [/usr/local/bin/notify]}`.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 stopped or interrupted (run it again), 5 another
/// operator is at work, 130 interrupted before anything was changed.
///
/// Examples:
///   mfsctl upgrade all --dry-run
///   mfsctl upgrade all --to-version 3.0.118
///   mfsctl upgrade all --to-version 4
///   mfsctl upgrade chunkservers --accept-goal-1 --yes
///   mfsctl upgrade drbd --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct UpgradeArgs {
    /// What to upgrade
    #[arg(value_enum)]
    what: UpgradeScope,
    /// Version: 4, 3.0.118 or the full version of a package [default: the newest of the inventory's
    /// major version that all nodes can install]
    #[arg(long, alias = "to", value_name = "VERSION", value_parser = parse_version_arg)]
    to_version: Option<String>,
    /// Run the preflight checks, print the plan and stop; also updates the package lists
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    yes: bool,
    /// Accept that files with goal 1 cannot be read while their chunkserver restarts
    #[arg(long)]
    accept_goal_1: bool,
    #[command(flatten)]
    warm_wait: WarmWaitOptions,
    /// Timeout for a node to come back, and for the cluster to recover
    #[arg(
        long,
        alias = "wait",
        default_value = "15m",
        value_name = "TIME",
        value_parser = parse_duration_arg
    )]
    wait_timeout: Duration,
    /// How long a daemon may take to stop before it is killed
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = parse_duration_arg)]
    stop_within: Duration,
    /// Time until a chunkserver's maintenance expires, if the upgrade does not finish
    #[arg(
        long = "for",
        default_value = "1h",
        value_name = "TIME",
        value_parser = parse_duration_arg
    )]
    time: Duration,
    /// Directory for the backup of the metadata [default: mfsctl's state directory]
    #[arg(long, value_name = "DIR")]
    backup_to: Option<PathBuf>,
    /// Directory with your own upgrade.yaml
    #[arg(long, value_name = "DIR")]
    playbooks: Option<PathBuf>,
}

/// Formats the warning that is shown before an upgrade to a release whose metadata format the
/// current release cannot read.
fn format_irreversible_upgrade_warning(old_version: &str, new_version: &str) -> String {
    format!(
        "There is no way back to MooseFS {old_version} once MooseFS {new_version} has saved the \
         metadata: MooseFS {old_version} cannot read it. The old metadata is backed up first. To \
         restore that backup, you would have to install MooseFS {old_version} manually, and you \
         would lose everything written since the upgrade, as well as older files that were changed \
         or deleted since."
    )
}

/// Validates the value of `--to-version`: a MooseFS or package version that starts with a digit and
/// contains only characters that apt and dnf allow.
fn parse_version_arg(text: &str) -> std::result::Result<String, String> {
    let is_valid = text.starts_with(|c: char| c.is_ascii_digit())
        && (text.contains('.') || text.len() == 1)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".+-~:_^".contains(c));
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err("a version looks like 4, 3.0.118, or 3.0.118-1 for a package".to_owned())
    }
}

/// What can be upgraded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum UpgradeScope {
    /// Both masters, with a switchover in between
    Masters,
    /// Metaloggers, one by one
    Metaloggers,
    /// Chunkservers, one by one
    Chunkservers,
    /// Clients, one by one
    Clients,
    /// All of them, in this order
    All,
    /// DRBD 8.4 to 9 on both masters, with a switchover in between
    Drbd,
}

impl UpgradeScope {
    /// Returns the groups of nodes that this target upgrades, in order. The list is empty for DRBD.
    fn parts(self) -> Vec<UpgradePart> {
        match self {
            Self::Masters => vec![UpgradePart::Masters],
            Self::Metaloggers => vec![UpgradePart::Metaloggers],
            Self::Chunkservers => vec![UpgradePart::Chunkservers],
            Self::Clients => vec![UpgradePart::Clients],
            Self::All => UpgradePart::ALL.to_vec(),
            Self::Drbd => Vec::new(),
        }
    }
}

/// Runs `mfsctl upgrade`: after the preflight checks and confirmation, upgrades each selected role
/// in order, and then updates the version in the inventory if the release line changed.
pub fn run_upgrade(context: &CommandContext, args: &UpgradeArgs) -> Result<()> {
    if args.what == UpgradeScope::Drbd {
        return drbd::run_upgrade_drbd(context, args);
    }
    let mut cluster = context.load_cluster()?;
    let inventory_line = cluster.moosefs.version;
    if let Some(line) = args.to_version.as_deref().and_then(upgrade::release_line_of) {
        cluster.moosefs.version = line;
    }

    let playbook = load_upgrade_playbook(args.playbooks.as_deref())?;
    let parts: Vec<UpgradePart> = args
        .what
        .parts()
        .into_iter()
        .filter(|p| cluster.nodes_with_role(p.role()).next().is_some())
        .collect();
    if parts.is_empty() {
        return Err(Error::input("the cluster has no such nodes"));
    }

    let role_upgrades = check_and_confirm_upgrade(context, args, &cluster, &playbook, &parts)?;
    let is_done = role_upgrades.iter().all(RoleUpgrade::is_done);
    if args.dry_run {
        if is_done && cluster.moosefs.version == inventory_line {
            context.record_nothing_to_do();
        }
        return Ok(());
    }
    if is_done {
        inventory_version::update_inventory_version(context, &cluster, inventory_line)?;
        return print_upgrade_result(context, &role_upgrades, "nothing to do");
    }

    // Each role has its own operation, operator lock and history entry, because a switchover takes
    // place between the two masters.
    let mut changed = false;
    for part in parts {
        let to = role_upgrades
            .iter()
            .find(|role_upgrade| role_upgrade.part == part)
            .map(|role_upgrade| role_upgrade.version.as_str());
        let job = UpgradeJob {
            args,
            playbook: &playbook,
            part,
            confirmed_version: to,
            operation: Operation::new(context, &cluster)?,
        };

        let interrupt = job.operation.interrupt.clone();
        let result = match part {
            UpgradePart::Masters => masters::upgrade_masters(job),
            UpgradePart::Chunkservers => chunkservers::upgrade_chunkservers(job),
            UpgradePart::Metaloggers | UpgradePart::Clients => {
                nodes::upgrade_metaloggers_or_clients(job)
            }
        };

        // A client whose mount is in use has the new packages anyway.
        if part == UpgradePart::Clients
            && !interrupt.is_requested()
            && result.as_ref().is_err_and(|e| e.kind == ErrorKind::Incomplete)
        {
            let _ = inventory_version::update_inventory_version(context, &cluster, inventory_line);
        }

        result.map_err(|e| if changed { reword_after_partial_upgrade(e) } else { e })?;
        changed |= role_upgrades
            .iter()
            .any(|role_upgrade| role_upgrade.part == part && !role_upgrade.is_done());
    }

    inventory_version::update_inventory_version(context, &cluster, inventory_line)?;
    print_upgrade_result(context, &role_upgrades, "done")
}

/// The inputs and the operation for upgrading the nodes of one role.
struct UpgradeJob<'a> {
    args: &'a UpgradeArgs,
    playbook: &'a Playbook,
    part: UpgradePart,
    /// The version that the operator confirmed. Repositories may get a newer one during the hours
    /// that an upgrade takes.
    confirmed_version: Option<&'a str>,
    operation: Operation<'a>,
}

impl UpgradeJob<'_> {
    /// Observes the cluster and its packages, and determines what remains to be upgraded for this
    /// role. Takes the operator lock if `lock_name` is given.
    fn observe(&mut self, lock_name: Option<&str>) -> Result<(UpgradeState, RoleUpgrade)> {
        let state = UpgradeState::observe(&mut self.operation, lock_name, false)?;
        let role_upgrade = state.remaining_upgrade(
            self.operation.cluster,
            self.part,
            self.confirmed_version,
            self.args.stop_within,
        )?;
        Ok((state, role_upgrade))
    }

    /// Runs the role's preflight checks and begins the operation. Refuses if a check fails.
    fn check_and_begin(&mut self, state: &UpgradeState, role_upgrade: &RoleUpgrade) -> Result<()> {
        let preflight = state.evaluate_preflight(
            self.operation.cluster,
            role_upgrade,
            false,
            self.args.accept_goal_1,
        );
        ensure_preflight_passed(&self.operation, &preflight, &[])?;
        self.operation.journal_start()
    }
}

/// Runs and prints the preflight checks of all roles before anything is changed, and returns what
/// remains to be upgraded for each.
///
/// Refuses if a check fails. A dry run also prints the plans; otherwise the operator must confirm,
/// unless there is nothing to do.
fn check_and_confirm_upgrade<'a>(
    context: &'a CommandContext,
    args: &'a UpgradeArgs,
    cluster: &'a Cluster,
    playbook: &'a Playbook,
    parts: &[UpgradePart],
) -> Result<Vec<RoleUpgrade>> {
    let mut operation = Operation::new(context, cluster)?;
    let state = observe_settled_cluster(&mut operation, args, parts)?;

    let mut role_upgrades = Vec::new();
    let mut required_checks = Vec::new();
    let mut documents = Vec::new();
    for part in parts {
        let role_upgrade = state.remaining_upgrade(
            cluster,
            *part,
            args.to_version.as_deref(),
            args.stop_within,
        )?;
        let preflight =
            state.evaluate_preflight(cluster, &role_upgrade, parts.len() > 1, args.accept_goal_1);
        let plan = role_upgrade.plan_for_nodes(
            playbook,
            cluster,
            &state.snapshot.state,
            &role_upgrade.remaining_nodes,
            |_| true,
        )?;

        if context.is_json() {
            let plan = report::plan::plan_json(&plan, false, &operation.masker);
            documents.push(json!({
                "part": part.as_str(),
                "to": role_upgrade.version,
                "left": role_upgrade.remaining_nodes,
                "gates": preflight,
                "plan": plan,
            }));
        } else {
            print_role_preview(&operation, args, &role_upgrade, &preflight, &plan);
        }

        // The checks of a role with nothing left to upgrade do not matter.
        if !role_upgrade.is_done() {
            required_checks.extend(preflight);
        }
        role_upgrades.push(role_upgrade);
    }

    let irreversible_warning =
        role_upgrades.iter().find(|w| w.part == UpgradePart::Masters).and_then(|w| {
            let old = state.version_without_rollback(cluster, &w.version)?;
            Some(format_irreversible_upgrade_warning(&old, release::upstream_version(&w.version)))
        });
    if let Some(lines) = irreversible_warning.as_ref().filter(|_| args.dry_run) {
        report::print_message(lines);
    }
    if args.dry_run && context.is_json() {
        report::print_json(&Value::Array(documents));
    }

    ensure_preflight_passed(&operation, &required_checks, &[])?;
    let is_done = role_upgrades.iter().all(RoleUpgrade::is_done);
    if args.to_version.is_none() && is_done {
        print_repository_notes(cluster, &state, parts);
    }
    if args.dry_run || is_done {
        return Ok(role_upgrades);
    }

    let mut lines: Vec<String> = role_upgrades
        .iter()
        .filter(|w| !w.is_done())
        .map(|w| format!("{}: {}", w.part.as_str(), w.summary()))
        .collect();
    lines.extend(irreversible_warning);
    operation.confirm(args.yes, &lines.join("\n"))?;
    Ok(role_upgrades)
}

/// Observes the cluster. Unless this is a dry run, it takes the operator lock and lets the
/// chunkservers settle after an interrupted upgrade.
fn observe_settled_cluster(
    operation: &mut Operation,
    args: &UpgradeArgs,
    parts: &[UpgradePart],
) -> Result<UpgradeState> {
    let lock = (!args.dry_run).then_some("upgrade");
    let mut state = UpgradeState::observe(operation, lock, true)?;

    if parts.contains(&UpgradePart::Chunkservers) && !args.dry_run {
        let role_upgrade = state.remaining_upgrade(
            operation.cluster,
            UpgradePart::Chunkservers,
            args.to_version.as_deref(),
            args.stop_within,
        )?;
        if chunkservers::settle_after_interrupted_upgrade(
            operation,
            &state,
            &role_upgrade,
            args.wait_timeout,
        ) {
            state = UpgradeState::observe(operation, None, false)?;
        }
    }
    Ok(state)
}

/// Prints the preflight results of one role as text, and in a dry run also its summary and plan.
fn print_role_preview(
    operation: &Operation,
    args: &UpgradeArgs,
    role_upgrade: &RoleUpgrade,
    preflight: &[CheckResult],
    plan: &ClusterPlan,
) {
    let context = operation.context;
    let part = role_upgrade.part;
    let title = format!("Preflight checks of the {}", part.as_str());
    let text = report::preflight::render_check_results(
        &title,
        preflight,
        context.is_verbose(),
        context.color,
    );

    if args.dry_run {
        report::print_data(&text);
        report::print_data(&format!("{}: {}", part.as_str(), role_upgrade.summary()));
        report::print_data(&operation.render_plan(plan, false));
    } else {
        report::print_message(text.trim_end());
    }
}

/// Explains why nothing is left to upgrade although a newer release may exist.
fn print_repository_notes(cluster: &Cluster, state: &UpgradeState, parts: &[UpgradePart]) {
    for (name, releases) in &state.releases {
        if let Some(reason) = releases.as_ref().ok().and_then(ReleaseFacts::refresh_error) {
            report::print_message(&format!(
                "{name} may not know the newest version, because its repositories could not be \
                 read: {reason}"
            ));
        }
    }

    if let Some((newest, names)) = parts
        .last()
        .and_then(|last| upgrade::nodes_without_newest_release(cluster, *last, &state.releases))
    {
        let names = names.join(", ");
        report::print_message(&format!(
            "MooseFS {newest} is not in the repositories of {names}: an upgrade without \
             --to-version waits for them"
        ));
    }
}

/// Returns the built-in `upgrade` playbook, or the site's `upgrade.yaml` from `dir`, which must
/// extend the built-in one.
fn load_upgrade_playbook(dir: Option<&Path>) -> Result<Playbook> {
    let built_in = playbook::load_embedded_playbook("upgrade")?;
    let Some(dir) = dir else { return Ok(built_in) };
    let path = dir.join("upgrade.yaml");
    let bytes = std::fs::read(&path).map_err(|e| {
        Error::input(format!("{}: {e}", path.display())).hint(
            "start with the output of `mfsctl playbook show upgrade --format json`, which is valid \
             YAML",
        )
    })?;
    let site = playbook::parse_playbook_file(&path.display().to_string(), bytes)?;
    playbook::check_site_playbook(&site, &built_in)?;
    Ok(site)
}

/// Prints the overall result of the upgrade and the version of each role.
fn print_upgrade_result(
    context: &CommandContext,
    role_upgrades: &[RoleUpgrade],
    result_name: &str,
) -> Result<()> {
    if context.is_json() {
        let parts: Vec<Value> = role_upgrades
            .iter()
            .map(|w| {
                json!({
                    "part": w.part.as_str(),
                    "to": w.version,
                    "upgraded": w.remaining_nodes,
                })
            })
            .collect();
        report::print_json(&json!({ "result": result_name, "parts": parts }));
    }

    let versions: Vec<String> =
        role_upgrades.iter().map(|w| format!("{} {}", w.part.as_str(), w.version)).collect();
    report::print_message(&format!("{result_name}: {}", versions.join(", ")));
    Ok(())
}

/// Rewords an error that occurred after something was upgraded: a refusal becomes an incomplete
/// run, and the message no longer claims that nothing was changed.
fn reword_after_partial_upgrade(error: Error) -> Error {
    error.after_changes("what was upgraded so far stays")
}

/// Returns the error for an upgrade that halted, with a hint on how to resume. `message` describes
/// the current state and the nodes that were not changed.
fn halted_upgrade_error(message: String) -> Error {
    Error::new(ErrorKind::Incomplete, message).hint(
        "fix the cause, then run the same command again: it resumes without restarting anything \
         that is already upgraded",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A chunkserver that is killed before it has written its chunk list rescans all its disks at
    /// the next start.
    #[test]
    fn default_stop_timeout_matches_the_chunkserver_unit() {
        let command = <UpgradeArgs as clap::Args>::augment_args(clap::Command::new("upgrade"));
        let matches = command.try_get_matches_from(["upgrade", "all"]).unwrap();
        let args = <UpgradeArgs as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
        assert_eq!(args.stop_within, Duration::from_secs(600));
    }

    #[test]
    fn refusal_after_partial_upgrade_does_not_claim_nothing_changed() {
        let error = reword_after_partial_upgrade(
            Error::refused("1 of 9 preflight checks failed").hint("order: first the masters"),
        );
        assert_eq!((error.kind, error.hints.len()), (ErrorKind::Incomplete, 1));
        assert_eq!(
            error.message(),
            "stopped, what was upgraded so far stays: 1 of 9 preflight checks failed"
        );

        for (kind, then) in [
            (ErrorKind::Refused, ErrorKind::Incomplete),
            (ErrorKind::Locked, ErrorKind::Locked),
            (ErrorKind::Interrupted, ErrorKind::Interrupted),
        ] {
            let error = reword_after_partial_upgrade(Error::new(kind, "m1: why").nothing_changed());
            assert_eq!(
                (error.kind, error.message().as_str()),
                (then, "m1: why; what was upgraded so far stays")
            );
        }
    }
}
