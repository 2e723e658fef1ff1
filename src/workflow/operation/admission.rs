//! Admits new nodes and networks at the ports of the servers that a job leaves out. The entry point
//! is [`Operation::admit_newcomers`].

use std::collections::BTreeSet;

use super::Operation;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::Result;
use crate::inventory::model::NodeRole;
use crate::inventory::ports;
use crate::playbook::plan::PlanScope;
use crate::step::{RunOptions, facts_of};

impl Operation<'_> {
    /// Adds the missing sources to the port filters and firewalls of the job's admitting servers.
    /// Returns the results of those that had something to do.
    ///
    /// It removes no source, so it cuts nobody off. A server that cannot be reached does not keep
    /// the job from running.
    pub(super) fn admit_newcomers(&mut self, job: &PlaybookJob) -> Result<HostResults> {
        let cluster = job.cluster();
        let servers = job.plan.admitting_servers.clone();
        let mut results = HostResults::new();
        if servers.is_empty() {
            return Ok(results);
        }

        let state = self.observe_hosts(&servers);
        let (reachable, unreachable): (BTreeSet<String>, BTreeSet<String>) =
            servers.into_iter().partition(|name| facts_of(&state, name).is_some());
        for name in unreachable {
            self.monitor.print_note(&format!(
                "warning: {name} cannot be reached, so its ports do not admit new nodes and \
                 networks; when it is back, run `mfsctl provision --only {}`",
                ports::STAGE
            ));
        }

        // The masters come last, because their filters tell the next run that work is left.
        let masters = cluster.names_with_role(NodeRole::Master);
        for hosts in [&reachable - &masters, &reachable & &masters] {
            let scope = PlanScope::for_hosts(hosts, &[]);
            let job =
                PlaybookJob::new("admit", cluster, scope, RunOptions::default(), state.clone())?;
            let has_work = !job.plan.is_empty()
                || job.plan.hosts.iter().any(|host| host.first_refusal().is_some());
            if has_work && run::all_succeeded(&results) {
                run::merge_results(&mut results, self.converge_alone(job)?);
            }
        }

        results.retain(|_, result| !result.done.is_empty() || result.stopped.is_some());
        Ok(results)
    }
}
