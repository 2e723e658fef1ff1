//! `mfsctl maintenance`: a chunkserver may be away for a while without the others copying what it holds.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::when::duration;
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::health::ClusterReport;
use crate::health::ok_to_stop::{self, StopRequest};
use crate::inventory::model::{Cluster, Node, Role};
use crate::protocol::{Chunkserver, Maintenance};
use crate::report;
use crate::report::table::{self, plain};
use crate::workflow::maintenance;
use crate::workflow::master;
use crate::workflow::nodes;
use crate::workflow::observe::{ClusterSnapshot, answered, first_look, look};
use crate::workflow::operation::{self, Operation};

/// Take a chunkserver away for a while, without copying its chunks to others
///
/// Examples:
///   mfsctl maintenance on node3 --for 1h --reason "new memory"
///   mfsctl maintenance off node3
///   mfsctl maintenance show
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    On(OnArgs),
    Off(OffArgs),
    /// Show which chunkservers are in maintenance, until when, and who began it
    ///
    /// Exit status: 0 shown, 2 wrong inventory, 3 the master does not answer.
    ///
    /// Examples:
    ///   mfsctl maintenance show
    ///   mfsctl maintenance show --format json
    #[command(verbatim_doc_comment)]
    Show,
}

/// Begin the maintenance of chunkservers
///
/// While a chunkserver in maintenance is away, no chunk gets a new copy, not even
/// one that loses a copy elsewhere. Its chunks can be read as long as another copy
/// is available. mfsctl sends the order over the ssh connection, then checks the
/// master's list of chunkservers.
///
/// Maintenance ends by itself when the time is over, even if mfsctl, this machine
/// or a master is off by then: a timer on both masters ends it. Run it again to set
/// a new end. It is refused while another chunkserver is away or in maintenance.
/// You cannot shorten the maintenance of another person. A warning tells when it is
/// not safe to stop the chunkserver, because it may have the last copy of a chunk.
///
/// Exit status: 0 on, 1 on for none of them, 2 wrong inventory or names, 3 refused
/// and nothing changed, 4 on for some of them, 5 another operator is at work, 130
/// interrupted.
///
/// Examples:
///   mfsctl maintenance on node3
///   mfsctl maintenance on node3 --for 2h --reason "disk swap"
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct OnArgs {
    /// The chunkserver
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
    /// How long: 90s, 30m, 2h; from one minute to one day
    #[arg(long = "for", default_value = "30m", value_name = "TIME", value_parser = duration)]
    time: Duration,
    /// Reason, shown in the status
    #[arg(long, default_value = "maintenance", value_name = "TEXT")]
    reason: String,
    /// Also if another chunkserver is away or in maintenance: chunks with two copies may be unreadable
    #[arg(long)]
    more_than_one: bool,
}

/// End the maintenance of chunkservers
///
/// Exit status: 0 none of them is in maintenance, 1 all still are, 2 wrong
/// inventory or names, 3 refused and nothing changed, 4 some still are, 5 another
/// operator is at work, 130 interrupted.
///
/// Examples:
///   mfsctl maintenance off node3
///   mfsctl maintenance off node3 node4
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct OffArgs {
    /// Chunkservers
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<String>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    match &args.command {
        Sub::On(args) => on(&mut operation, args),
        Sub::Off(args) => off(&mut operation, args),
        Sub::Show => {
            let seen = look(&mut operation);
            answered(&seen.report)?;
            show(&operation, &seen.report);
            Ok(())
        }
    }
}

fn on(operation: &mut Operation, args: &OnArgs) -> Result<()> {
    let cluster = operation.cluster;
    let nodes = named(cluster, &args.nodes)?;
    let seen = first_look(operation, "maintenance on", false)?;
    let wanted = known(cluster, &seen.report, &nodes)?;
    if !args.more_than_one {
        refuse_others(&seen.report, &wanted)?;
    }
    refuse_shorter(&seen.report, &wanted, &operation::operator(), args.time)?;
    let warning = unsafe_to_stop(cluster, &seen.report, &wanted);
    operation.begin()?;
    operation.fleet.leave_unknown(&seen.state, |node| !node.is(Role::Master));
    let note: String = args.reason.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let prepared = maintenance::prepare(operation, &seen);
    switch(operation, &wanted, |operation, server| {
        prepared.clone()?;
        maintenance::on(operation, server, args.time, &note)
    })?;
    warning.as_deref().into_iter().for_each(report::say);
    Ok(())
}

fn off(operation: &mut Operation, args: &OffArgs) -> Result<()> {
    let cluster = operation.cluster;
    let nodes = named(cluster, &args.nodes)?;
    let seen = first_look(operation, "maintenance off", false)?;
    let wanted = known(cluster, &seen.report, &nodes)?;
    operation.begin()?;
    operation.fleet.leave_unknown(&seen.state, |node| !node.is(Role::Master));
    switch(operation, &wanted, maintenance::off)
}

/// Switches each, and shows what stands then.
fn switch(
    operation: &mut Operation,
    wanted: &[(&Node, Chunkserver)],
    one: impl Fn(&mut Operation, &Chunkserver) -> std::result::Result<(), String>,
) -> Result<()> {
    let mut failed = Vec::new();
    for (node, server) in wanted {
        failed.extend(one(operation, server).err().map(|reason| format!("{}: {reason}", node.name)));
    }
    let ClusterSnapshot { report, .. } = look(operation);
    operation.end_as(RunResult::from_success(failed.is_empty()), &BTreeMap::new());
    show(operation, &report);
    if failed.is_empty() {
        return Ok(());
    }
    let kind = if failed.len() < wanted.len() { Kind::Incomplete } else { Kind::Failed };
    Err(Error::new(kind, failed.join("\n")).hint("run it again; `mfsctl maintenance show` shows the current state"))
}

/// Nodes by name; each must be a chunkserver.
fn named<'a>(cluster: &'a Cluster, names: &[String]) -> Result<Vec<&'a Node>> {
    let chosen = nodes::named(cluster, &names.join(","))?;
    let nodes: Vec<&Node> = cluster.nodes.iter().filter(|n| chosen.contains(&n.name)).collect();
    match nodes.iter().find(|n| !n.is(Role::Chunkserver)) {
        Some(n) => Err(Error::input(format!("{} is not a chunkserver: only chunkservers can be in maintenance", n.name))),
        None => Ok(nodes),
    }
}

/// Their entries in the master's list.
fn known<'a>(cluster: &Cluster, report: &ClusterReport, nodes: &[&'a Node]) -> Result<Vec<(&'a Node, Chunkserver)>> {
    let told = answered(report)?;
    let entry = |node: &&'a Node| {
        let server = master::of_node(told, node, cluster).cloned();
        server.map(|s| (*node, s)).ok_or_else(|| {
            Error::new(Kind::Refused, format!("{}: the master knows no chunkserver at {}", node.name, node.address))
                .nothing_changed()
                .hint("see `mfsctl status`")
        })
    };
    nodes.iter().map(entry).collect()
}

/// One at a time: another one that is away or in maintenance may hold the only other copy.
fn refuse_others(report: &ClusterReport, wanted: &[(&Node, Chunkserver)]) -> Result<()> {
    let told = answered(report)?;
    let is_wanted = |s: &Chunkserver| wanted.iter().any(|(_, w)| (w.address, w.port) == (s.address, s.port));
    let others: Vec<String> = told
        .chunkservers
        .iter()
        .filter(|s| !is_wanted(s) && (!s.connected || s.maintenance == Maintenance::On))
        .map(|s| format!("{} is {}", report.name_of(s.address), if s.connected { "in maintenance" } else { "away" }))
        .collect();
    if others.is_empty() && wanted.len() < 2 {
        return Ok(());
    }
    let why = if others.is_empty() { "more than one chunkserver named".to_owned() } else { others.join(", ") };
    Err(Error::new(Kind::Refused, why)
        .nothing_changed()
        .hint("put one at a time into maintenance; with --more-than-one, chunks whose copies are on both cannot be read meanwhile"))
}

/// Whoever began a maintenance counts on it to its end.
fn refuse_shorter(report: &ClusterReport, wanted: &[(&Node, Chunkserver)], by: &str, time: Duration) -> Result<()> {
    let longer = |server: &Chunkserver| {
        let limit = report.limit_of(server).filter(|l| server.maintenance == Maintenance::On && l.by != by);
        limit.is_some_and(|l| u64::try_from(l.left).is_ok_and(|left| left > time.as_secs()))
    };
    let Some((node, server)) = wanted.iter().find(|(_, server)| longer(server)) else { return Ok(()) };
    let message = format!("{} is in maintenance already; yours would end earlier", report.kept(server));
    Err(Error::new(Kind::Refused, message)
        .nothing_changed()
        .hint(format!("give it at least as long; or ask that person, then `mfsctl maintenance off {}` first", node.name)))
}

/// Why those that still run must not be switched off now: the last copy of a chunk may be there. While one in maintenance is away, no chunk
/// at all gets a new copy (mfsmaster/csdb.c, `csdb_replicate_undergoals`).
fn unsafe_to_stop(cluster: &Cluster, report: &ClusterReport, wanted: &[(&Node, Chunkserver)]) -> Option<String> {
    let run: BTreeSet<String> = wanted.iter().filter(|(_, server)| server.connected).map(|(node, _)| node.name.clone()).collect();
    let judgement = ok_to_stop::judge(cluster, report, &StopRequest::services(&run, [Role::Chunkserver]));
    let against: Vec<String> = judgement.against().map(|reason| format!("  {}: {}", reason.name, reason.measured)).collect();
    let (headline, names) = (report::ok_to_stop::headline(&judgement), judgement.nodes.join(" "));
    (!against.is_empty()).then(|| format!("WARNING: {headline}\n{}\n`mfsctl ok-to-stop {names}` shows what to do", against.join("\n")))
}

fn show(operation: &Operation, report: &ClusterReport) {
    let Some(told) = report.master_report() else { return };
    if operation.context.json() {
        let rows: Vec<Value> = told
            .chunkservers
            .iter()
            .map(|s| {
                let limit = report.limit_of(s);
                json!({ "node": report.name_of(s.address), "address": s.address, "port": s.port, "connected": s.connected,
                    "maintenance": s.maintenance, "limit": limit })
            })
            .collect();
        return report::json(&json!({ "cluster": operation.cluster.name, "chunkservers": rows }));
    }
    let row = |s: &Chunkserver| {
        let limit = report.limit_of(s).filter(|_| s.maintenance == Maintenance::On);
        let (state, ends) = match s.maintenance {
            Maintenance::Off => ("off".to_owned(), String::new()),
            Maintenance::On => ("on".to_owned(), limit.map_or_else(|| "never by itself".to_owned(), |l| l.remaining())),
            Maintenance::Temporary(left) => {
                ("temporary".to_owned(), left.map_or_else(|| "by itself".to_owned(), |l| format!("in {} min", l.div_ceil(60))))
            }
        };
        let link = if s.connected { "connected" } else { "away" };
        let (by, note) = limit.map(|l| (l.by.as_str(), l.note.as_str())).unwrap_or_default();
        vec![plain(report.name_of(s.address)), plain(link), plain(state), plain(ends), plain(by), plain(note)]
    };
    let rows: Vec<_> = told.chunkservers.iter().map(row).collect();
    report::data(&table::render("Maintenance", &["chunkserver", "", "maintenance", "ends", "by", "why"], &rows, operation.context.color));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::maintenance::Limit;
    use crate::step::testing::cluster;

    #[test]
    fn the_maintenance_of_somebody_else_is_not_shortened() {
        let (cluster, mut report) = (cluster(), crate::health::testing::healthy());
        let told = report.master_report_mut();
        told.chunkservers[0].maintenance = Maintenance::On;
        let server = told.chunkservers[0].clone();
        let key = std::net::SocketAddrV4::new(server.registered, server.port);
        let limit = Limit { left: 3000, by: "ann@desk".to_owned(), note: "new memory".to_owned() };
        report.node_mut("node1").limits.insert(key, limit);
        let wanted = [(cluster.node("node3").unwrap(), server)];
        let minutes = |n: u64| Duration::from_secs(60 * n);
        let error = refuse_shorter(&report, &wanted, "bob@desk", minutes(30)).unwrap_err();
        assert!(error.kind == Kind::Refused && error.message().starts_with("node3 (by ann@desk: new memory; ends in 50 min)"), "{error}");
        assert!(refuse_shorter(&report, &wanted, "bob@desk", minutes(60)).is_ok());
        assert!(refuse_shorter(&report, &wanted, "ann@desk", minutes(30)).is_ok(), "one's own may end earlier");
    }

    #[test]
    fn whoever_is_about_to_switch_off_the_last_copies_is_warned() {
        let (cluster, mut seen) = (cluster(), crate::health::testing::healthy());
        let warning = |seen: &ClusterReport| {
            let server = seen.master_report().unwrap().chunkservers[0].clone();
            unsafe_to_stop(&cluster, seen, &[(cluster.node("node3").unwrap(), server)])
        };
        assert_eq!(warning(&seen), None);
        seen.master_report_mut().chunks.all.endangered = 4;
        let said = warning(&seen).unwrap();
        assert!(said.starts_with("WARNING: node3: NOT safe to stop now\n  chunks: 0 missing, 4 endangered"), "{said}");
        seen.master_report_mut().chunkservers[0].connected = false;
        assert_eq!(warning(&seen), None, "its own chunks lack copies because it is away");
    }

    #[test]
    fn only_chunkservers_can_be_named() {
        let cluster = cluster();
        let names = |list: &[&str]| named(&cluster, &list.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>());
        assert_eq!(names(&["node3", "node3"]).unwrap().len(), 1);
        assert_eq!(names(&["node1"]).unwrap_err().kind, Kind::Input);
        assert_eq!(names(&["node99"]).unwrap_err().kind, Kind::Input);
    }
}
