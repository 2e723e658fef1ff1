//! `mfsctl rotate-secrets`: writes new secrets to the inventory and deploys them with stages of
//! `provision`. The entry point is [`run_rotate_secrets`].

mod draft;
mod record;

use std::collections::BTreeSet;

use draft::SecretRotationDraft;

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::error::{Error, Result};
use crate::health::clients;
use crate::health::unknown_users::mounts_cut_off_by_new_password;
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::PlanScope;
use crate::plural::format_count;
use crate::report;
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::access::ensure_exports_stay_as_wide;
use crate::workflow::inventory_copy::store_edited_inventory_copy;
use crate::workflow::observe::{self, ClusterSnapshot};
use crate::workflow::vip_probe::ensure_changed_vip_is_free;
use crate::workflow::{change, outcome};

/// Maximum number of mounts that a warning lists by name. The rest are only counted.
const MAX_LISTED_MOUNTS: usize = 8;

/// Rotate the cluster's secrets while clients keep working
///
/// Generates strong random secrets, writes them where the inventory keeps the old
/// ones (in the file itself, in a `!file`, or encrypted with `!age`), and deploys
/// them to the nodes as `mfsctl provision` does. No secret is printed.
///
/// Without arguments, only the servers' secrets are rotated: auth, drbd, keepalived
/// and witnesses. Passwords of exports and tenants must be named: a mount in use
/// keeps the old password, which stays valid, until it can be mounted again. Mounts
/// that are not in the inventory get input/output errors; they are listed first.
///
/// If the rotation is interrupted, `mfsctl provision` finishes it. The masters
/// record digests of the old secrets, so that no outdated inventory can bring them
/// back.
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
pub struct RotateSecretsArgs {
    /// Secrets to rotate; default: auth, drbd, keepalived, witnesses
    #[arg(value_enum, value_name = "WHICH")]
    pub which: Vec<SecretGroup>,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Groups of secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum SecretGroup {
    /// AUTH_CODE of chunkservers and master
    Auth,
    /// Shared secret of DRBD replication
    Drbd,
    /// Password of keepalived's master election
    Keepalived,
    /// Secret for requests to the witnesses
    Witnesses,
    /// Passwords of exports
    Exports,
    /// Passwords of tenants
    Tenants,
}

impl SecretGroup {
    /// The secrets that only servers know, which are rotated by default.
    const SERVER_ONLY: [Self; 4] = [Self::Auth, Self::Drbd, Self::Keepalived, Self::Witnesses];

    /// Returns the stages of `provision` that deploy these secrets.
    fn provision_stages(self) -> &'static [&'static str] {
        match self {
            Self::Auth => &["master-config", "serving", "chunkservers", "auth-code", "joined"],
            // mfsctl's own exports derive their passwords from these two secrets.
            Self::Drbd => &["drbd", "replication", "master-config", "serving", "jobs"],
            Self::Witnesses => &[
                "master-config",
                "witnesses",
                "takeover",
                "election",
                "serving",
                "standby",
                "jobs",
            ],
            Self::Keepalived => &["takeover", "election", "serving", "standby"],
            Self::Exports | Self::Tenants => &["master-config", "serving", "clients"],
        }
    }

    /// Returns the nodes that need these secrets in addition to the masters.
    fn affected_nodes(self, cluster: &Cluster) -> BTreeSet<String> {
        let copying = cluster.nodes.iter().filter(|node| cluster.copies_snapshots(node));
        let copying = copying.map(|node| node.name.clone());
        match self {
            Self::Auth => cluster.names_with_role(NodeRole::Chunkserver),
            Self::Drbd => copying.collect(),
            Self::Witnesses => copying.chain(cluster.ha.witnesses.iter().cloned()).collect(),
            Self::Exports | Self::Tenants => cluster.names_with_role(NodeRole::Client),
            Self::Keepalived => BTreeSet::new(),
        }
    }
}

/// Runs `mfsctl rotate-secrets`: generates new secrets and, after confirmation, writes them to the
/// inventory and deploys them to the nodes.
pub fn run_rotate_secrets(context: &CommandContext, args: &RotateSecretsArgs) -> Result<()> {
    let groups: BTreeSet<SecretGroup> = if args.which.is_empty() {
        SecretGroup::SERVER_ONLY.into()
    } else {
        args.which.iter().copied().collect()
    };
    let draft = SecretRotationDraft::new(context, &groups, !args.which.is_empty())?;
    let cluster = &draft.cluster;
    let mut hosts = cluster.names_with_role(NodeRole::Master);
    hosts.extend(groups.iter().flat_map(|group| group.affected_nodes(cluster)));

    let stages: BTreeSet<&str> =
        groups.iter().flat_map(|group| group.provision_stages()).copied().collect();
    let scope = PlanScope::for_hosts(hosts.clone(), &stages.into_iter().collect::<Vec<_>>());
    let mut operation = draft.new_operation(context)?;
    let (state, unknown_mounts) = if groups.contains(&SecretGroup::Exports)
        || groups.contains(&SecretGroup::Tenants)
    {
        let ClusterSnapshot { report, state } =
            observe::lock_and_take_snapshot(&mut operation, "rotate-secrets", args.change.dry_run)?;
        let rows = clients::compare_client_mounts(cluster, &report, &state);
        (state, mounts_cut_off_by_new_password(&draft.old_cluster.exports, &cluster.exports, &rows))
    } else {
        (operation.lock_and_observe("rotate-secrets", args.change.dry_run, &hosts)?, Vec::new())
    };

    ensure_servers_reachable(cluster, &state, &hosts)?;
    let job = PlaybookJob::new("provision", cluster, scope, RunOptions::default(), state)?;
    change::ensure_no_downgrade(&operation, &job.state, &[&job.plan])?;
    change::ensure_no_blocking_refusal(&operation, &job.plan)?;
    ensure_changed_vip_is_free(&mut operation, &job.state, &[&job.plan])?;
    ensure_exports_stay_as_wide(cluster, &job.state, &[&job.plan])?;
    report::print_message(&draft.format_changes());
    if !unknown_mounts.is_empty() {
        let more = if unknown_mounts.len() > MAX_LISTED_MOUNTS {
            format!(", and {} more", unknown_mounts.len() - MAX_LISTED_MOUNTS)
        } else {
            String::new()
        };
        let listed =
            unknown_mounts.iter().take(MAX_LISTED_MOUNTS).cloned().collect::<Vec<_>>().join(", ");
        report::print_message(&format!(
            "WARNING: these mounts are not in the inventory, and will get input/output errors as \
             soon as the inventory's clients have the new passwords: {listed}{more}\n\
             `mfsctl docs change secrets` explains how to keep the old passwords\n"
        ));
    }

    if args.change.dry_run {
        return change::report_partial_dry_run(&operation, &job.plan, false);
    }
    let question = format!(
        "{} on {}",
        format_count(draft.secret_count, "new secret"),
        format_count(hosts.len(), "host")
    );
    change::confirm_plan(&mut operation, &job.plan, false, args.change.yes, &question)?;
    draft.write_files()?;
    record::record_rotation(&mut operation, &draft.old_cluster, &job.state);

    let results = operation.converge(job)?;
    // Replace the usual hint to run the command again, which would generate yet another set of
    // secrets.
    let hint = "the new secrets are in the inventory, and the old ones stay valid where they are \
                in use: `mfsctl provision` finishes the change";
    store_edited_inventory_copy(&mut operation);
    outcome::finish_convergence(&mut operation, &results, "up to date")
        .map_err(|error| error.with_hints([hint.to_owned()]))
}

/// Refuses if a master or chunkserver among `hosts` is unreachable, because it would miss the new
/// secret and be locked out later. Clients may be unreachable, since their old passwords stay
/// valid.
fn ensure_servers_reachable(
    cluster: &Cluster,
    state: &ClusterState,
    hosts: &BTreeSet<String>,
) -> Result<()> {
    let is_server = |name: &&String| {
        cluster
            .node(name)
            .is_some_and(|n| n.has_role(NodeRole::Master) || n.has_role(NodeRole::Chunkserver))
    };
    let unreachable: Vec<&str> = hosts
        .iter()
        .filter(|name| is_server(name) && facts_of(state, name).is_none())
        .map(String::as_str)
        .collect();

    if unreachable.is_empty() {
        return Ok(());
    }
    Err(Error::refused(format!(
        "{} cannot be reached, and would be locked out",
        unreachable.join(", ")
    ))
    .hint("make these nodes reachable, or delete permanently lost nodes from the inventory"))
}
