//! `mfsctl rotate-secrets`: new secrets into the inventory, then onto the nodes by the stages of `provision`.

mod draft;

use std::collections::BTreeSet;

use crate::cli::Change;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::error::{Error, Result};
use crate::health::clients;
use crate::health::unknown_users::shut_out;
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::Scope;
use crate::report;
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::observe::{self, ClusterSnapshot};
use crate::workflow::vip_probe::refuse_conflict_of_changed_vip;
use crate::workflow::{change, outcome};

use draft::Draft;

/// Mounts named in a warning; the rest is counted.
const NAMED: usize = 8;

/// Replace secrets of the cluster by new ones while clients keep working
///
/// It makes strong random secrets, writes them where the inventory keeps the old
/// ones (in the file itself, in a `!file`, or encrypted with `!age`), and brings
/// them to the nodes as `mfsctl provision` does. No secret is printed.
///
/// Without words it changes what only the servers know: auth, drbd, keepalived and
/// witnesses. Passwords of exports and tenants must be named: a mount in use keeps
/// the old password, which stays valid, until it can be mounted again. Mounts that
/// the inventory does not have get input/output errors; they are listed first.
///
/// If it is interrupted, `mfsctl provision` finishes the change.
///
/// Exit status: 0 done, 1 failed, 2 wrong inventory or flags, 3 refused and nothing
/// changed, 4 some hosts are not done, 5 another operator is at work, 130 interrupted.
///
/// Examples:
///   mfsctl rotate-secrets --dry-run
///   mfsctl rotate-secrets --yes
///   mfsctl rotate-secrets auth
///   mfsctl rotate-secrets exports tenants
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Which secrets; default: auth, drbd, keepalived, witnesses
    #[arg(value_enum, value_name = "WHICH")]
    pub which: Vec<Which>,
    #[command(flatten)]
    change: Change,
}

/// Groups of secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Which {
    /// AUTH_CODE of chunkservers and master
    Auth,
    /// The masters' replication
    Drbd,
    /// The masters' election
    Keepalived,
    /// Questions to the witnesses
    Witnesses,
    /// Passwords of exports
    Exports,
    /// Passwords of tenants
    Tenants,
}

impl Which {
    /// What only servers know.
    const INNER: [Self; 4] = [Self::Auth, Self::Drbd, Self::Keepalived, Self::Witnesses];

    /// Stages of `provision` that bring it to the nodes.
    fn stages(self) -> &'static [&'static str] {
        match self {
            Self::Auth => &["master-config", "serving", "chunkservers", "auth-code", "joined"],
            Self::Drbd => &["drbd", "replication"],
            Self::Keepalived => &["takeover", "election", "serving", "standby"],
            Self::Witnesses => &["witnesses", "takeover", "election", "serving", "standby"],
            Self::Exports | Self::Tenants => &["master-config", "serving", "clients"],
        }
    }

    /// Nodes that must know it, beside the masters.
    fn nodes(self, cluster: &Cluster) -> BTreeSet<String> {
        match self {
            Self::Auth => cluster.names(Role::Chunkserver),
            Self::Witnesses => cluster.ha.witnesses.iter().cloned().collect(),
            Self::Exports | Self::Tenants => cluster.names(Role::Client),
            Self::Drbd | Self::Keepalived => BTreeSet::new(),
        }
    }
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let chosen: BTreeSet<Which> = if args.which.is_empty() { Which::INNER.into() } else { args.which.iter().copied().collect() };
    let draft = Draft::new(context, &chosen, !args.which.is_empty())?;
    let cluster = &draft.cluster;
    let mut hosts = cluster.names(Role::Master);
    hosts.extend(chosen.iter().flat_map(|which| which.nodes(cluster)));
    let stages: BTreeSet<&str> = chosen.iter().flat_map(|which| which.stages()).copied().collect();
    let scope = Scope::of(hosts.clone(), &stages.into_iter().collect::<Vec<_>>());
    let mut operation = draft.operation(context)?;
    let (state, unknown) = if chosen.contains(&Which::Exports) || chosen.contains(&Which::Tenants) {
        let ClusterSnapshot { report, state } = observe::first_look(&mut operation, "rotate-secrets", args.change.dry_run)?;
        let rows = clients::rows(cluster, &report, &state);
        (state, shut_out(&draft.old.exports, &cluster.exports, &rows))
    } else {
        (operation.observe_first("rotate-secrets", args.change.dry_run, &hosts)?, Vec::new())
    };
    refuse_unseen(cluster, &state, &hosts)?;
    let job = Job::new("provision", cluster, scope, RunOptions::default(), state)?;
    change::refuse_older(&operation, &job.state, &[&job.plan])?;
    change::refuse_before_harm(&operation, &job.plan)?;
    refuse_conflict_of_changed_vip(&mut operation, &job.state, &[&job.plan])?;
    report::say(&draft.words());
    if !unknown.is_empty() {
        let more = if unknown.len() > NAMED { format!(", and {} more", unknown.len() - NAMED) } else { String::new() };
        let named = unknown.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
        report::say(&format!(
            "WARNING: these mounts are not in the inventory, and get input/output errors as soon as its clients have the new passwords: \
             {named}{more}\n`mfsctl docs change secrets` says how they can keep the old ones\n"
        ));
    }
    if args.change.dry_run {
        return change::dry_run(&operation, &job.plan, false);
    }
    let question = format!("{} new secrets on {} hosts", draft.count, hosts.len());
    change::confirm_plan(&mut operation, &job.plan, false, args.change.yes, &question)?;
    draft.write()?;
    let results = operation.converge(job)?;
    // The same command would make other secrets once more.
    let hint = "the new secrets are in the inventory, old ones stay valid where they are in use: `mfsctl provision` finishes the change";
    outcome::finish_convergence(&mut operation, &results, "as the inventory says").map_err(|error| error.with_hints([hint.to_owned()]))
}

/// Whoever does not hear of a new secret now is shut out later. Clients are not: their old passwords stay valid.
fn refuse_unseen(cluster: &Cluster, state: &ClusterState, hosts: &BTreeSet<String>) -> Result<()> {
    let is_server = |name: &&String| cluster.node(name).is_some_and(|n| n.is(Role::Master) || n.is(Role::Chunkserver));
    let unseen: Vec<&str> = hosts.iter().filter(|name| is_server(name) && facts_of(state, name).is_none()).map(String::as_str).collect();
    if unseen.is_empty() {
        return Ok(());
    }
    Err(Error::refused(format!("{} cannot be reached, and would be shut out", unseen.join(", ")))
        .hint("make them reachable, or delete those that are gone for good from the inventory"))
}
