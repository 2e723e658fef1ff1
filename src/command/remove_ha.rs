//! `mfsctl remove-ha`: turns the master pair into one ordinary mfsmaster. The entry point is
//! [`run_remove_ha`].

use moosefs::metadata::estimate_restart_seconds;

use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run;
use crate::error::{Error, Result, quote_if_needed};
use crate::fact::cluster::is_chosen_by_conversion;
use crate::fact::conversion::conversion_phase;
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::layout::moosefs::DATA_DIR;
use crate::inventory::model::{Cluster, Node, relative_path};
use crate::inventory::rule;
use crate::playbook::plan::PlanScope;
use crate::step::lifecycle::removal::ha_removal_options;
use crate::step::{self, ClusterState, RunOptions, facts_of};
use crate::workflow::change;
use crate::workflow::discard::ensure_peer_is_not_newer;
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot};
use crate::workflow::operation::operator_identity;
use crate::workflow::outcome::finish_convergence;

/// Turn the master pair into a single ordinary mfsmaster
///
/// The active master copies the current metadata from the volume to a local
/// directory, and restarts there under the packages' own systemd unit. It keeps the
/// virtual IP as a fixed address, so clients wait once and stay mounted.
///
/// The HA agent, keepalived, DRBD, the witnesses, alerts and scheduled jobs are
/// then removed. MooseFS's configuration, its other daemons, the port filter, the
/// mounts and the logical volumes stay. You can interrupt the command and run it
/// again.
///
/// The command is refused unless the active master holds the quorum and answers,
/// and also if the standby's volume has changes that the active master lacks.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl remove-ha --dry-run
///   mfsctl remove-ha
///   mfsctl remove-ha --data-dir /srv/mfs-metadata
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RemoveHaArgs {
    /// Directory for the metadata on the active master
    #[arg(long, value_name = "DIR", default_value = DATA_DIR)]
    pub data_dir: String,
    /// Print the plan and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// Runs `mfsctl remove-ha`.
pub fn run_remove_ha(context: &CommandContext, args: &RemoveHaArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let directory = parse_data_directory(&cluster, &args.data_dir)?;
    let (mut operation, ClusterSnapshot { report, state }) =
        start_operation_with_snapshot(context, &cluster, "remove-ha", args.dry_run)?;

    let master = step::active_master(&cluster, &state);
    let inodes = report.master_report().map(|master| master.info.inodes);
    if is_choice_of_master_open(&cluster, &state, master)? {
        ensure_peer_is_not_newer(&mut operation, &state, master)?;
    }

    let options = RunOptions {
        single_master_directory: Some(directory.to_owned()),
        ..ha_removal_options(operator_identity())
    };
    let job = PlaybookJob::new("remove-ha", &cluster, PlanScope::default(), options, state)?;
    if args.dry_run {
        return change::report_dry_run(&operation, &job.plan, false);
    }
    change::ensure_no_refused_or_unknown_hosts(&operation, &[&job.plan])?;

    let restarts = job.plan.hosts.iter().any(|host| host.has_work_in_step("single-master"));
    let prompt = if restarts {
        let seconds = estimate_restart_seconds(inodes.unwrap_or_default().into());
        format!(
            "{} becomes the only master, without failover: clients wait about {seconds} s",
            master.name
        )
    } else {
        change::format_plan_size(&job.plan)
    };
    let results = change::confirm_and_apply(&mut operation, job, false, args.yes, &prompt)?;

    if restarts && run::all_succeeded(&results) {
        operation.monitor.print_note(&format!(
            "{} serves alone at {}; the unit moosefs-address assigns that address at boot",
            master.name, cluster.vip.address
        ));
        if cluster.firewall {
            operation.monitor.print_note(
                "the port filter stays; to admit a machine, add it to /etc/mfs-ports.conf on each \
                 server, and run `mfs-ports load`",
            );
        }
    }
    finish_convergence(&mut operation, &results, "running without high availability")
}

/// Validates `--data-dir`, and returns it without a trailing slash.
fn parse_data_directory<'a>(cluster: &Cluster, text: &'a str) -> Result<&'a str> {
    let directory = text.trim_end_matches('/');
    let invalid =
        |rule: &str| Error::input(format!("--data-dir {}: {rule}", quote_if_needed(text)));

    rule::validate_metadata_path(directory).map_err(invalid)?;
    if relative_path(directory, &cluster.mount_point).is_some() {
        return Err(invalid(
            "this is on the replicated volume, which will not be mounted any more",
        ));
    }
    Ok(directory)
}

/// Returns whether `master` has yet to prove that it has the current metadata. It need not if an
/// earlier run has chosen it, or no HA agent is left to remove. Refuses during a conversion.
fn is_choice_of_master_open(
    cluster: &Cluster,
    state: &ClusterState,
    master: &Node,
) -> Result<bool> {
    let phase = conversion_phase(state, master);
    if phase.is_some_and(|phase| !phase.is_way_back()) {
        return Err(Error::refused("the conversion to a master pair is not finished")
            .hint("run `mfsctl adopt` first"));
    }
    if facts_of(state, &master.name).is_some_and(is_chosen_by_conversion) {
        return Ok(false);
    }

    let has_agent = |node: &&Node| {
        facts_of(state, &node.name).is_some_and(|facts| facts.files.content(HA_CONF).is_some())
    };
    Ok(cluster.masters().iter().any(has_agent))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::conversion::ConversionPhase;
    use crate::step::testing::{StepFixture, reference_cluster};

    #[test]
    fn the_metadata_cannot_stay_on_the_volume() {
        let cluster = reference_cluster();
        assert_eq!(parse_data_directory(&cluster, "/srv/mfs/").unwrap(), "/srv/mfs");

        for wrong in ["/data/drbd/single", "srv/mfs", "/srv/a|b"] {
            assert!(parse_data_directory(&cluster, wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_master_must_prove_that_it_is_current_unless_a_run_has_begun() {
        let mut world = StepFixture::new();
        world.set_file("node1", HA_CONF, "NODE=node1", 0o600);
        let chosen_master = |world: &StepFixture| {
            let master = step::active_master(&world.cluster, &world.state);
            let is_open = is_choice_of_master_open(&world.cluster, &world.state, master).unwrap();
            (!is_open).then(|| master.name.clone())
        };
        assert_eq!(chosen_master(&world), None);

        world.facts_mut("node2").conversion = Some(ConversionPhase::Leaving);
        assert_eq!(chosen_master(&world), None, "the master has been started again since");

        world.facts_mut("node2").conversion = Some(ConversionPhase::Left);
        assert_eq!(chosen_master(&world).unwrap(), "node2");
    }
}
