//! The actions that make a master refuse the mounts of a history that is given up. Start with
//! [`STEPS`], and see `docs/develop/mounts.md`.

use std::time::Duration;

use node_files::ha;

use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::Cluster;
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepDefinition, StepOutcome};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "mounts-refused",
    description: "The master refuses the mounts that have seen changes which are given up",
    plan: |_| StepOutcome::Actions(rewind_actions()),
}];

/// Creates the file `$1` durably.
const CREATE_MARKER: &str = r#"mkdir -p "${1%/*}" && : >"$1" && sync"#;
const IS_SERVING: &str = "/usr/local/sbin/mfs-ha status | grep -qx listening=yes";
const TITLE: &str = "record that every client must mount again";
/// A restart saves and loads the metadata.
const RESTART_TIMEOUT: Duration = Duration::from_secs(7200);

/// Returns the actions for the master whose data are kept. Only a start completes a rewind, so a
/// running mfsmaster is restarted.
fn rewind_actions() -> Vec<HostAction> {
    let restart = HostAction::run("restart mfsmaster", [HA_SCRIPT, "restart-master"]);
    vec![
        HostAction::run(TITLE, script_command(CREATE_MARKER, &[ha::REWOUND.path])),
        restart
            .with_timeout(RESTART_TIMEOUT)
            .only_if("mfsmaster serves here", script_command::<&str>(IS_SERVING, &[])),
    ]
}

/// Returns the action that records a rewind on the mounted volume, for whichever master starts next.
pub fn mark_volume_action(cluster: &Cluster) -> HostAction {
    let marker = ha::VOLUME_REWOUND.path.replacen("**", &cluster.mount_point, 1);
    HostAction::run(TITLE, script_command(CREATE_MARKER, &[marker]))
}
