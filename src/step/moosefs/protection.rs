//! The step that makes existing snapshots read-only, and the root directory sticky. The entry point
//! is [`STEPS`].

use std::collections::BTreeSet;
use std::time::Duration;

use moosefs::protocol::files::SNAPSHOT_DIRECTORY;

use crate::fact::node_program::node_program_call;
use crate::inventory::model::Cluster;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "protection",
    description: "Snapshots are read-only, and the root directory is sticky",
    plan: plan_protection,
}];

/// Allows for a thousand snapshots of millions of files.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// Plans `protection` for the directories that the record on the volume lacks.
fn plan_protection(view: &StepView) -> StepOutcome {
    let recorded = &view.facts.moosefs.protected_directories;
    let directories = Vec::from_iter(&snapshot_directories(view.cluster) - recorded);
    if directories.is_empty() {
        return StepOutcome::Unchanged("the snapshots are read-only".to_owned());
    }

    let keeps_root_mode = view.options.adopting || view.options.keeps_root_mode;
    let mut title = format!("make the snapshots in {} read-only", directories.join(", "));
    if recorded.is_empty() && !keeps_root_mode {
        title += ", and a root directory of mode 0777 sticky";
    }

    let flag = keeps_root_mode.then(|| "--keep-root-mode".to_owned());
    let command =
        node_program_call(["protect".to_owned()].into_iter().chain(flag).chain(directories));
    StepOutcome::Actions(vec![HostAction::run(title, command).with_timeout(TIMEOUT)])
}

/// Returns the `.snapshots` of the root directory, and those of the schedules.
fn snapshot_directories(cluster: &Cluster) -> BTreeSet<String> {
    let parents = cluster.snapshot_schedules().filter_map(|job| Some(job.path.rsplit_once('/')?.0));
    parents.chain([""]).map(|parent| format!("{parent}/{SNAPSHOT_DIRECTORY}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, reference_cluster_with_jobs, render_outcome};

    fn render_plan(world: &StepFixture) -> String {
        render_outcome(&world.plan("node1", plan_protection))
    }

    #[test]
    fn each_directory_is_protected_once() {
        let mut world = StepFixture::for_cluster(reference_cluster_with_jobs(
            "{snapshots: [{path: /a, schedule: daily, keep: 1}, \
             {path: /b/c, schedule: daily, keep: 1}]}",
        ));
        let first = render_plan(&world);
        assert!(first.contains("protect /.snapshots /b/.snapshots"), "{first}");

        world.facts_mut("node1").moosefs.protected_directories.insert("/.snapshots".to_owned());
        let second = render_plan(&world);
        assert!(second.contains("protect /b/.snapshots"), "{second}");

        world.facts_mut("node1").moosefs.protected_directories.insert("/b/.snapshots".to_owned());
        assert!(world.plan("node1", plan_protection).actions().is_empty());
    }

    #[test]
    fn an_adoption_keeps_the_mode_of_the_root_directory() {
        let mut world = StepFixture::new();
        world.options.adopting = true;

        assert!(render_plan(&world).contains("protect --keep-root-mode /.snapshots"));
    }
}
