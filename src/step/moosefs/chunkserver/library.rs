//! The lines with which a chunkserver's unit loads the library for chunk commit. The entry point is
//! [`unit_settings`].

use crate::fact::HostFacts;
use crate::fact::ha_agent::master_client_port;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::layout::moosefs::{CHUNK_COMMIT_RUN_DIR, CHUNKSERVER_PROGRAM};
use crate::step::StepView;

/// Returns whether the next start of `server` loads the library, according to its unit.
pub fn unit_loads_library(facts: &HostFacts, server: Chunkserver) -> bool {
    let unit = facts.files.content(&server.files().unit_file());
    unit.is_some_and(|text| text.contains(&environment_file(server)))
}

/// Returns the lines of the section `[Service]` with which the unit of `server` loads the library.
/// There are none without `sync_writes`.
pub fn unit_settings(view: &StepView, server: Chunkserver) -> Vec<String> {
    // A conversion can still be undone at this point, and installs the node program only later.
    let is_too_early = view.options.conversion.is_some() && !unit_loads_library(view.facts, server);
    if !view.cluster.sync_writes || is_too_early {
        return Vec::new();
    }

    // The shell gives the program the SELinux domain of a service. If the program fails, the
    // chunkserver starts without the library, and `status` reports that.
    let environment = environment_file(server);
    let name = server.files().unit_name();
    let port = master_client_port(view.cluster);
    let prepare = format!(
        "/bin/sh -c '{HA_PROGRAM} chunk-commit prepare {name} {CHUNKSERVER_PROGRAM} {port} || rm \
         -f {environment}'"
    );

    // The program needs root, and Debian's unit makes /usr read-only.
    let mut settings = if view.facts.system.os.distribution().has_privileged_exec_prefix {
        vec![format!("ExecStartPre=+{prepare}")]
    } else {
        vec!["PermissionsStartOnly=yes".to_owned(), format!("ExecStartPre={prepare}")]
    };
    settings.push(format!("EnvironmentFile=-{environment}"));
    settings
}

fn environment_file(server: Chunkserver) -> String {
    format!("{CHUNK_COMMIT_RUN_DIR}/{}.env", server.files().unit_name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::StepFixture;

    #[test]
    fn systemd_219_gets_no_prefix_that_it_would_reject() {
        let mut world = StepFixture::new();
        let settings =
            |world: &StepFixture| unit_settings(&world.view("node3"), world.chunkserver("node3"));
        assert!(settings(&world)[0].starts_with("ExecStartPre=+/bin/sh "));

        world.use_centos("7");
        assert_eq!(settings(&world)[0], "PermissionsStartOnly=yes");
        assert!(settings(&world)[1].starts_with("ExecStartPre=/bin/sh "));
    }
}
