//! The step and the actions that move programs from a source build to the packages. The entry point
//! is [`STEPS`]. `docs/develop/adoption.md` explains their order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use moosefs::protocol::ReleaseVersion;
use node_files::operations::DATA_PATH_DROP_IN;

use crate::fact::ha_agent::master_client_port;
use crate::fact::release::upstream_version;
use crate::fact::unescape_bytes;
use crate::fact::unmanaged::source_build::{PROGRAM_PACKAGES, SourceBuiltProgram};
use crate::inventory::layout::chunkserver::{ChunkserverFiles, PACKAGE_ACCOUNT};
use crate::inventory::layout::moosefs::{DATA_DIR, METALOGGER_DROP_IN};
use crate::inventory::model::Cluster;
use crate::step::moosefs::daemon::{script_command, unit_settings_for_paths};
use crate::step::os::package::{install_action, required_packages};
use crate::step::os::repository::package_family;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "source-build",
    description: "Packages replace the programs that were built from source",
    plan: |view| {
        StepOutcome::from_result(installation_actions(view), "nothing was built from source")
    },
}];

const SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/examine.sh"),
    include_str!("../../../playbooks/files/replace.sh"),
    include_str!("../../../playbooks/files/master-pids.sh"),
    include_str!("../../../playbooks/files/single-master.sh"),
    include_str!("../../../playbooks/files/mfs-source-build.sh")
);
/// The timeout of a restart, in which mfsmaster may save and load a billion files.
const RESTART_TIMEOUT: Duration = Duration::from_secs(3 * 3600);

/// The move of each affected node, by the node's name.
pub type PackageMoves = BTreeMap<String, PackageMove>;

/// What moves to the packages on one node.
#[derive(Debug, Clone)]
pub struct PackageMove {
    /// The standby of a pair has the active master's mfsmaster here.
    pub programs: Vec<SourceBuiltProgram>,
    /// The newest release among them, if the master knows it.
    pub running: Option<ReleaseVersion>,
    /// The version of the packages.
    pub version: String,
}

impl PackageMove {
    pub fn program(&self, name: &str) -> Option<&SourceBuiltProgram> {
        self.programs.iter().find(|program| program.process.name == name)
    }

    /// Returns the packages of its programs, and those of the node's roles.
    pub fn packages(&self, view: &StepView) -> BTreeSet<String> {
        let of_programs = PROGRAM_PACKAGES.iter().filter(|(name, _)| self.program(name).is_some());
        let of_roles =
            required_packages(view).into_iter().filter(|name| name.starts_with("moosefs-"));
        of_programs.map(|(_, package)| (*package).to_owned()).chain(of_roles).collect()
    }

    /// Describes the release of the packages, and whether it is a change.
    pub fn describe_release(&self) -> String {
        let release = upstream_version(&self.version);
        match self.running.map(|running| running.to_string()) {
            Some(running) if running == release => format!("MooseFS stays at {release}"),
            Some(running) => format!("MooseFS changes from {running} to {release}"),
            None => format!("MooseFS {release}"),
        }
    }
}

fn script_action(title: impl Into<String>, head: &[&str], rest: &[String]) -> HostAction {
    let arguments = Vec::from_iter(head.iter().copied().chain(rest.iter().map(String::as_str)));
    HostAction::run(title, script_command(SCRIPT, &arguments))
}

/// Returns the actions of `source-build`. The files come first, because a package may enable its unit
/// or overwrite the old program, and the machine may reboot at any time.
fn installation_actions(view: &StepView) -> Result<Vec<HostAction>, StepRefusal> {
    let Some(package_move) = view.options.package_moves.get(&view.node.name) else {
        return Ok(Vec::new());
    };
    let mut actions = Vec::from_iter(package_move.programs.iter().flat_map(configuration_actions));

    // An exact version rules out a downgrade, whatever the node's package lists say.
    let version = &package_move.version;
    let packages = package_move.packages(view);
    let exact = Vec::from_iter(packages.iter().map(|name| {
        let has_daemon = PROGRAM_PACKAGES.iter().any(|(_, package)| package == name);
        if has_daemon { format!("{name}={version}") } else { name.clone() }
    }));
    let mut arguments = vec!["--like", upstream_version(version)];
    arguments.extend(exact.iter().map(String::as_str));
    let names = Vec::from_iter(packages).join(", ").replace('|', " or ");
    let title = format!("install {names}: {}", package_move.describe_release());
    actions.push(install_action(view, package_family(view)?, title, &arguments));

    let directories = Vec::from_iter(program_directories(&package_move.programs));
    let title =
        format!("make the MooseFS programs in {} the packaged ones", directories.join(", "));
    actions.push(script_action(title, &["supersede"], &directories));

    let title = "hide the secrets in the old configuration from other users";
    actions.push(script_action(title, &["restrict"], &config_paths(&package_move.programs)));
    Ok(actions)
}

/// Returns the configuration files of `programs`, and their copies for the packages.
fn config_paths(programs: &[SourceBuiltProgram]) -> Vec<String> {
    let of_program = |program: &SourceBuiltProgram| {
        [program.config_path.clone(), format!("/etc/mfs/{}.cfg", program.process.name)]
    };
    Vec::from_iter(BTreeSet::from_iter(programs.iter().flat_map(of_program)))
}

/// Returns the directories into which the builds have installed their daemons and tools.
fn program_directories(programs: &[SourceBuiltProgram]) -> BTreeSet<String> {
    let parents = programs.iter().filter_map(|program| Some(program.path.rsplit_once('/')?.0));
    let with_sibling = parents.flat_map(|parent| match parent.rsplit_once('/') {
        Some((prefix, "bin" | "sbin")) => vec![format!("{prefix}/bin"), format!("{prefix}/sbin")],
        _ => vec![parent.to_owned()],
    });
    with_sibling.collect()
}

/// Returns the actions after which the packaged program and its unit would continue the work of
/// `program`.
fn configuration_actions(program: &SourceBuiltProgram) -> Vec<HostAction> {
    let SourceBuiltProgram { process, path, config_path, implicit_settings, .. } = program;
    let (name, directory) = (process.name.as_str(), process.directory.as_str());
    let title = format!("keep a copy of {path}, and write its built-in defaults to {config_path}");
    let mut actions = vec![script_action(title, &["pin", path, config_path], implicit_settings)];
    if program.is_instance {
        return actions;
    }

    // The metalogger of every master's machine needs the packages' directory for their user.
    let takes_defaults = name == "mfsmetalogger" || (name == "mfsmaster" && directory == DATA_DIR);
    let (settings, unit_settings) = if takes_defaults {
        let owner = PACKAGE_ACCOUNT;
        let settings = [("WORKING_USER", owner), ("WORKING_GROUP", owner), ("DATA_PATH", DATA_DIR)];
        let chown = format!("ExecStartPre=/bin/chown -R -H {owner}:{owner} {DATA_DIR}");
        let chown = (directory == DATA_DIR).then_some(chown);
        (settings.map(|(key, value)| format!("{key} = {value}")).into(), Vec::from_iter(chown))
    } else {
        (Vec::new(), unit_settings_for_paths(name, directory, []))
    };

    let title = format!("continue {config_path} as /etc/mfs/{name}.cfg");
    let configure = script_action(title, &["configure", config_path, name], &settings);
    actions.push(configure.with_stdin(unescape_bytes(program.config.expose())));

    // The adoption later replaces or overrides these drop-ins.
    let drop_in = match name {
        "mfsmaster" => DATA_PATH_DROP_IN.to_owned(),
        "mfsmetalogger" => METALOGGER_DROP_IN.to_owned(),
        "mfschunkserver" => ChunkserverFiles::DEFAULT.unit_file(),
        _ => return actions,
    };
    if !unit_settings.is_empty() {
        let title = format!("let the packaged unit use {directory}");
        actions.push(script_action(title, &["adapt_unit", &drop_in], &unit_settings));
    }
    actions
}

/// Returns the action that restarts a metalogger with the packaged program.
pub fn restart_metalogger_action(program: &SourceBuiltProgram) -> HostAction {
    let title = "restart mfsmetalogger with the packaged program";
    let pid = program.process.pid.to_string();
    script_action(title, &["restart_metalogger", &pid], program.process.launcher.as_slice())
        .with_timeout(RESTART_TIMEOUT)
}

/// Returns the action that restarts the old master of a conversion with the packaged program.
pub fn restart_master_action(cluster: &Cluster, program: &SourceBuiltProgram) -> HostAction {
    let title = "restart mfsmaster with the packaged program";
    let head = ["restart_master", &program.path, &master_client_port(cluster).to_string()];
    script_action(title, &head, program.process.launcher.as_slice()).with_timeout(RESTART_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;
    use crate::fact::testing::FakeNodeDir;
    use crate::step::testing::run_locally;

    #[test]
    fn old_configuration_with_secrets_stays_readable_only_for_its_daemon() {
        // The name, the content, and the mode that the file must get.
        let files = [
            (
                "mfsmaster.cfg",
                "AUTH_CODE = a\nWORKING_USER = nobody\nWORKING_GROUP = 4711\n",
                0o640,
            ),
            ("mfsexports.cfg", "* / rw,password=a\n", 0o640),
            ("mfsexports.cfg.old", "* / rw,md5pass=a\n", 0o640),
            ("mfsmount.cfg", "mfspassword=a\n", 0o640),
            ("mfsmaster.cfg.sample", "# AUTH_CODE = mfspassword\n", 0o644),
        ];
        let dir = FakeNodeDir::with_files(&files.map(|(name, content, _)| (name, content)));
        for (name, ..) in files {
            fs::set_permissions(dir.path_of(name), Permissions::from_mode(0o644)).unwrap();
        }

        let without_lock = SCRIPT.replace("take_lock && ", "");
        let arguments = ["restrict", &dir.path_of("mfsmaster.cfg"), &dir.path_of("mfsmissing.cfg")];
        let output = run_locally(&script_command(&without_lock, &arguments));

        assert!(output.status.success(), "{output:?}");
        let metadata = |name| fs::metadata(dir.path_of(name)).unwrap();
        for (name, _, mode) in files {
            assert_eq!(metadata(name).mode() & 0o777, mode, "{name}");
        }
        assert_eq!(["mfsmaster.cfg", "mfsexports.cfg"].map(|name| metadata(name).gid()), [4711; 2]);
    }
}
