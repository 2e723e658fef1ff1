//! `mfsctl file repair --keep`: of replicas that differ, keeps the one that the operator names, and
//! sets the others aside. The entry point is [`run_repair_with_keep`].
//!
//! A replica is moved away while its chunkserver is stopped. A running one would count the missing
//! file as a disk error, and give up the disk after a few. The master then replicates the chunk
//! again. It may copy a replica that is still to be set aside, so the files are compared again after
//! every restart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use serde_json::json;

use super::chunk_users::ChunkUsers;
use super::compare::{ComparedFile, Comparison, FileQueue, compare_replicas};
use super::differences::DifferenceReport;
use super::keep_plan::KeepPlan;
use super::repair::{FileRepairArgs, REGISTRATION_TIMEOUT, changed_meanwhile_error};
use super::repair_preflight::{find_unavailable_storage, with_availability_hints};
use super::repair_targets::{RepairTarget, find_named_files};
use super::replicas::{chunkserver_at, is_intact, parse_id_and_version, set_aside_on_node};
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::model::Cluster;
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// How often one run restarts the same chunkserver.
const MAX_RESTARTS: u32 = 5;

/// Runs `mfsctl file repair --keep` on the named files, or on all files.
pub fn run_repair_with_keep(context: &CommandContext, args: &FileRepairArgs) -> Result<()> {
    let paths = files::parse_paths(&args.paths)?;
    let cluster = context.load_cluster()?;
    ensure_chunkservers_exist(&cluster, &args.keep)?;

    let operation = &mut Operation::new(context, &cluster)?;
    let queue = files::with_operation_session(operation, |files| {
        if args.all {
            FileQueue::below_paths(files, &[b"/".to_vec()])
        } else {
            Ok(FileQueue::of_files(&find_named_files(files, &paths)?))
        }
    })?;

    let mut repair = KeepRepair {
        operation,
        args,
        verified: BTreeMap::new(),
        users: ChunkUsers::default(),
        set_aside: BTreeMap::new(),
    };
    let plan = repair.plan(queue)?;
    let comparison = &plan.report.comparison;
    if plan.choices.is_empty() {
        comparison.ensure_complete().map_err(Error::nothing_changed)?;
        context.record_nothing_to_do();
        report::print_message("nothing to repair: no replicas differ");
        repair.print_json(&plan);
        return Ok(());
    }

    let other_users = if args.all {
        BTreeSet::new()
    } else {
        repair.users.search_file_system(repair.operation)?
    };
    print_plan(&plan, &other_users);
    if !args.dry_run {
        repair.operation.lock_and_observe("file repair", false, &BTreeSet::new())?;
        files::confirm_file_change(repair.operation, args.yes, &describe_consequences(&plan))?;
        let result = repair.converge(comparison);
        files::finish_file_change(repair.operation, result)?;

        let repaired = format_count(comparison.differing_files().count(), "file");
        report::print_message(&format!(
            "{repaired} repaired; the master now replaces the replicas that were set aside"
        ));
    }
    repair.print_json(&plan);
    comparison.ensure_complete()
}

struct KeepRepair<'a, 'o> {
    operation: &'a mut Operation<'o>,
    args: &'a FileRepairArgs,
    /// The chunkserver of each chunk's kept replica, once that is known to be intact.
    verified: BTreeMap<u64, SocketAddrV4>,
    users: ChunkUsers,
    /// The nodes and the new paths of the replicas that have been set aside, by chunk.
    set_aside: BTreeMap<u64, Vec<(String, String)>>,
}

impl<'o> KeepRepair<'_, 'o> {
    /// Compares the files in `queue`, and chooses the replicas to keep. Changes nothing.
    fn plan(&mut self, queue: FileQueue) -> Result<KeepPlan<'o>> {
        // Checked in advance too, because comparing all files can take hours.
        refuse_if_unavailable(find_unavailable_storage(self.operation, &self.args.without)?)?;
        let comparison = compare_replicas(self.operation, queue, &self.args.without)?;
        refuse_if_unavailable(comparison.unavailable.iter().cloned().collect())?;

        let report = DifferenceReport::new(self.operation, comparison);
        let plan = KeepPlan::new(report, &self.args.keep, &self.verified)?;
        self.verify_kept_replicas(&plan)?;
        self.users.add_compared_files(&plan.report.comparison);
        Ok(plan)
    }

    /// Refuses to keep a replica whose data does not match its checksums. The chunk would become
    /// unreadable.
    fn verify_kept_replicas(&mut self, plan: &KeepPlan) -> Result<()> {
        for (&chunk, choice) in &plan.choices {
            if self.verified.contains_key(&chunk) {
                continue;
            }

            let server = self.chunkserver(choice.kept)?;
            let file = plan.report.stored_replica(chunk, choice.kept);
            let path = &file.ok_or_else(changed_meanwhile_error)?.path;
            let intact = is_intact(self.operation, &server.node.name, path);
            if self.operation.interrupt.is_requested() {
                return Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"));
            }
            if !intact.map_err(Error::refused)? {
                let replica = format!("{}:{}", server.node.name, format::sanitize_line(path));
                return Err(Error::refused(format!("{replica} does not match its checksums"))
                    .hint("keep another replica; if the file is being written, stop that first"));
            }
            self.verified.insert(chunk, choice.kept);
        }
        Ok(())
    }

    /// Restarts one chunkserver after another, until the files that differ in `first` have
    /// identical replicas.
    fn converge(&mut self, first: &Comparison) -> Result<()> {
        let targets: Vec<RepairTarget> =
            first.differing_files().map(|file| file.target.clone()).collect();
        let endangered_before = count_endangered_chunks(self.operation)?;
        let mut restarts: BTreeMap<SocketAddrV4, u32> = BTreeMap::new();

        let mut plan = self.replan(&targets)?;
        while let Some((server, chunks)) = next_restart(&plan, &restarts) {
            if count_endangered_chunks(self.operation)? > endangered_before {
                self.wait_for_replication(endangered_before)?;
            } else {
                let count = restarts.entry(server).or_default();
                *count += 1;
                if *count > MAX_RESTARTS {
                    return Err(changed_meanwhile_error());
                }
                self.set_aside_on(server, &chunks, &plan)?;
            }
            plan = self.replan(&targets)?;
        }

        let last = &plan.report.comparison;
        if count_missing(last.files.iter()) > count_missing(first.differing_files()) {
            return Err(Error::failed("a replica that was kept has become unreadable")
                .hint("run `mfsctl file check`; the other replicas are in mfsctl-saved"));
        }
        last.ensure_complete()
    }

    /// Plans again for `targets`. After a change, an obstacle is no longer a refusal.
    fn replan(&mut self, targets: &[RepairTarget]) -> Result<KeepPlan<'o>> {
        let has_changed = !self.set_aside.is_empty();
        self.plan(FileQueue::of_files(targets)).map_err(|error| {
            if has_changed && error.kind == ErrorKind::Refused {
                error.after_changes("some replicas were set aside").with_kind(ErrorKind::Incomplete)
            } else {
                error
            }
        })
    }

    /// Sets the replicas of `chunks` on one chunkserver aside, and waits until it is back.
    fn set_aside_on(
        &mut self,
        endpoint: SocketAddrV4,
        chunks: &[u64],
        plan: &KeepPlan,
    ) -> Result<()> {
        let server = self.chunkserver(endpoint)?;
        let node = &server.node.name;
        let files = chunks.iter().filter_map(|chunk| plan.report.stored_replica(*chunk, endpoint));
        let paths = Vec::from_iter(files.map(|file| file.path.as_str()));

        let version_of =
            |chunk: &u64| Some((*chunk, plan.report.comparison.difference_of(*chunk)?.version));
        let versions = chunks.iter().filter_map(version_of).collect();

        let moved = set_aside_on_node(self.operation, server, &paths);
        // Even after a failure or an interrupt, because the next run may find no difference.
        self.users.invalidate_caches(self.operation, &versions);

        for path in moved.map_err(|reason| self.unfinished_error(reason))? {
            report::print_message(&format!("set aside {node}:{}", format::sanitize_line(&path)));
            let Some((chunk, _)) = parse_id_and_version(&path) else { continue };
            self.set_aside.entry(chunk).or_default().push((server.name(), path));
        }

        let dead = &self.args.without;
        let condition = format!("the chunkserver {} is back", server.name());
        let waited = self.operation.wait_until(&condition, REGISTRATION_TIMEOUT, |operation, _| {
            let reasons = find_unavailable_storage(operation, dead).map_err(|e| e.reason())?;
            reasons.into_iter().next().map_or(Ok(()), Err)
        });
        waited.map_err(|reason| self.unfinished_error(reason))
    }

    /// Waits until no more than `limit` chunks depend on a single replica, so that the next restart
    /// does not make the repaired chunks unreadable.
    fn wait_for_replication(&mut self, limit: u64) -> Result<()> {
        let condition = "the repaired chunks have a second replica";
        let waited = self.operation.wait_until(condition, REGISTRATION_TIMEOUT, |operation, _| {
            let endangered = count_endangered_chunks(operation).map_err(|error| error.reason())?;
            if endangered > limit {
                return Err(format!("{} endangered", format_count(endangered, "chunk is")));
            }
            Ok(())
        });
        waited.map_err(|reason| self.unfinished_error(reason))
    }

    fn chunkserver(&self, endpoint: SocketAddrV4) -> Result<Chunkserver<'o>> {
        chunkserver_at(self.operation.cluster, endpoint).map_err(Error::refused)
    }

    fn unfinished_error(&self, reason: String) -> Error {
        let is_interrupted = self.operation.interrupt.is_requested();
        let kind = if is_interrupted { ErrorKind::Interrupted } else { ErrorKind::Incomplete };
        Error::new(kind, reason).hint("check `mfsctl status`, and run the same command again")
    }

    /// Prints each file's chunks as they were before the repair, and the replicas that were set aside.
    fn print_json(&self, plan: &KeepPlan) {
        if !self.operation.context.is_json() {
            return;
        }

        let files = plan.report.comparison.files.iter().map(|file| {
            let moved = file.chunks.values().filter_map(|chunk| self.set_aside.get(chunk));
            let moved = moved.flatten().map(|(node, path)| json!({ "node": node, "file": path }));
            let mut fields = plan.report.chunks_to_json(file);
            fields["set_aside"] = moved.collect();
            (&file.target.path, fields)
        });
        files::print_path_list_json(&self.operation.cluster.name, "files", files);
    }
}

/// Returns the chunkserver to restart next, with the chunks of which it has a replica to set aside.
/// The one with the fewest `restarts` so far comes first.
fn next_restart(
    plan: &KeepPlan,
    restarts: &BTreeMap<SocketAddrV4, u32>,
) -> Option<(SocketAddrV4, Vec<u64>)> {
    plan.discarded_by_chunkserver().into_iter().min_by_key(|(server, _)| restarts.get(server))
}

fn count_endangered_chunks(operation: &mut Operation) -> Result<u64> {
    files::with_operation_session(operation, |files| {
        Ok(files.query_master_report()?.chunks.all.endangered)
    })
}

fn count_missing<'a>(files: impl Iterator<Item = &'a ComparedFile>) -> u64 {
    files.map(|file| u64::from(file.missing_chunks)).sum()
}

fn ensure_chunkservers_exist(cluster: &Cluster, names: &[String]) -> Result<()> {
    let known = Vec::from_iter(cluster.chunkservers().map(Chunkserver::name));
    match names.iter().find(|name| !known.contains(name)) {
        Some(name) => Err(Error::input(format!("--keep {name}: no such chunkserver"))
            .hint(format!("the chunkservers are {}", known.join(", ")))),
        None => Ok(()),
    }
}

/// Refuses while a replica may be out of reach. It would bring the discarded contents back.
fn refuse_if_unavailable(reasons: Vec<String>) -> Result<()> {
    if reasons.is_empty() {
        return Ok(());
    }
    let reason = format!("not all replicas can be compared:\n  {}", reasons.join("\n  "));
    Err(with_availability_hints(Error::refused(reason)))
}

/// Prints the fate of each replica, and the `other_users` of the chunks.
fn print_plan(plan: &KeepPlan, other_users: &BTreeSet<Vec<u8>>) {
    let label =
        |chunk, server| if plan.is_discarded(chunk, server) { "set aside: " } else { "kept: " };
    for file in plan.report.comparison.differing_files() {
        report::print_message(&format!("{}:", path::display_path(&file.target.path)));
        for line in plan.report.describe_chunks(file, label) {
            report::print_message(&line);
        }
    }

    for path in other_users {
        let path = path::display_path(path);
        report::print_message(&format!("{path}: shares a chunk, and gets the same contents"));
    }
}

/// Returns what the operator has to confirm.
fn describe_consequences(plan: &KeepPlan) -> String {
    let parts = plan.discarded_by_chunkserver().into_iter().map(|(server, chunks)| {
        format!(
            "{} will be set aside on {}, whose chunkserver will be restarted",
            format_count(chunks.len(), "replica"),
            plan.report.server_name(server)
        )
    });
    Vec::from_iter(parts).join("; ")
}
