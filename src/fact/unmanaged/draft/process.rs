//! Checks that a master or a metalogger runs as mfsctl would run it: from the package's unit, with
//! the default configuration file, as the packages' user. The entry point is [`check_process`].

use remote::shell::shell_join;

use crate::fact::unmanaged::config::setting_value;
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::source_build::SourceBuiltProgram;
use crate::fact::unmanaged::{RunningDaemon, UnmanagedMachine, default_config_path, roles};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs::{DATA_DIR, MASTER_UNIT};

/// The user and the group of the packages.
const USER: &str = "mfs";

/// Adds a blocker for each way in which `daemon` runs differently than mfsctl would run it.
pub fn check_process(
    machine: &UnmanagedMachine,
    daemon: MooseFsDaemon,
    remarks: &mut AdoptionRemarks,
) {
    let problems = match machine.source_build(daemon.program()) {
        // Its move to the package replaces the unit, the file and the user.
        Some(build) => vec![find_uncontrolled_unit(machine, build)],
        None => vec![
            find_foreign_start(machine, daemon),
            find_foreign_user(machine, daemon),
            find_foreign_data_directory(machine, daemon),
        ],
    };
    for (observation, advice) in problems.into_iter().flatten() {
        remarks.add_for_machine(RemarkSeverity::Blocker, machine, observation, advice);
    }
}

/// Returns the command that applies `verb`, such as `restart`, to the machine's `program`.
pub fn control_command(machine: &UnmanagedMachine, program: &str, verb: &str) -> String {
    machine
        .daemon(program)
        .map_or_else(|| format!("{program} {verb}"), |process| process_command(process, verb))
}

/// Returns the command that applies `verb` to `process`, in the way in which it was started.
pub fn process_command(process: &RunningDaemon, verb: &str) -> String {
    match (&process.launcher, process.config_path()) {
        (Some(unit), _) => shell_join(&["systemctl", verb, unit]),
        (None, Some(path)) => shell_join(&[&process.name, "-c", path, verb]),
        (None, None) => format!("{} {verb}", process.name),
    }
}

/// Describes a daemon that another unit starts, or that would not read the file that mfsctl writes.
pub fn find_foreign_start(
    machine: &UnmanagedMachine,
    daemon: MooseFsDaemon,
) -> Option<(String, String)> {
    let program = daemon.program();
    let process = machine.daemon(program)?;
    let unit = daemon.unit_name();
    let (path, default) = (machine.config_path(program), default_config_path(program));
    let copy = (path != default).then(|| shell_join(&["cp", &path, &default]));
    let after_copy = |commands: &[&str]| {
        let all = copy.iter().cloned().chain(commands.iter().map(|command| (*command).to_owned()));
        all.reduce(|line, command| format!("{line} && {command}")).unwrap_or_default()
    };

    // The master of a pair must not start at boot.
    let is_paired =
        daemon == MooseFsDaemon::Master && roles::replicated_metadata_device(machine).is_some();
    let start = format!("systemctl {} {unit}", if is_paired { "start" } else { "enable --now" });

    match process.launcher.as_deref() {
        Some(other) if other.trim_end_matches(".service") != unit => Some((
            format!("{other} starts {program}, but mfsctl controls it through {unit}"),
            format!(
                "run `{}`",
                after_copy(&[&shell_join(&["systemctl", "disable", "--now", other]), &start])
            ),
        )),
        _ if path == default => None,
        Some(_) => Some((
            format!("{program} reads {path}, but mfsctl writes {default}"),
            format!(
                "remove the option -c from the files that `systemctl cat {unit}` shows, and run \
                 `{}`",
                after_copy(&["systemctl daemon-reload", &format!("systemctl restart {unit}")])
            ),
        )),
        // Another master takes over from this process, and is started by its unit.
        None if daemon == MooseFsDaemon::Master && machine.files.content(&path).is_some() => None,
        None => Some((
            format!("{program} reads {path}, but mfsctl writes {default}"),
            format!(
                "run `{}`, and remove the old command from your boot scripts",
                after_copy(&[&process_command(process, "stop"), &start])
            ),
        )),
    }
}

/// Describes the source-built master of a pair that another unit starts. It runs until the
/// switchover, and that unit could then start it again.
fn find_uncontrolled_unit(
    machine: &UnmanagedMachine,
    build: &SourceBuiltProgram,
) -> Option<(String, String)> {
    let unit = build.process.launcher.as_deref().filter(|unit| *unit != MASTER_UNIT)?;
    roles::drbd_device_holding(machine, &build.process.directory)
        .filter(|_| build.process.name == "mfsmaster")?;

    let disable = shell_join(&["systemctl", "disable", "--now", unit]);
    let start = shell_join(&[&build.path, "-c", &build.config_path, "start"]);
    Some((
        format!("{unit} starts mfsmaster, but mfsctl controls it through moosefs-master"),
        format!(
            "make the failover manager call the program itself, and run `{disable} && {start}`"
        ),
    ))
}

/// Describes a daemon that runs, or will run after its next start, as another user or group.
fn find_foreign_user(
    machine: &UnmanagedMachine,
    daemon: MooseFsDaemon,
) -> Option<(String, String)> {
    let program = daemon.program();
    let settings = machine.daemon_settings(program);
    let process = machine.daemon(program);
    let configured = ["WORKING_USER", "WORKING_GROUP"].into_iter().find_map(|key| {
        let name = setting_value(&settings, key).filter(|name| *name != USER)?;
        Some(format!("{program}: {key} = {name}; mfsctl needs {USER}"))
    });
    let running = process.and_then(|process| process.user.as_deref()).filter(|user| *user != USER);
    let observation = configured
        .or_else(|| Some(format!("{program} runs as {}; mfsctl needs {USER}", running?)))?;

    let data_directory = setting_value(&settings, "DATA_PATH").unwrap_or(DATA_DIR);
    // The master that takes over gives the metadata to the packages' user, but a metalogger needs
    // the packages' directory before that.
    if daemon == MooseFsDaemon::Master && data_directory.trim_end_matches('/') != DATA_DIR {
        return None;
    }

    let chown = ["chown", "-R", "-H", "mfs:mfs", data_directory];

    let advice = advise_offline_change(machine, program, "WORKING_", &shell_join(&chown));
    Some((observation, advice))
}

/// Describes a metalogger that keeps its state outside the packages' directory.
fn find_foreign_data_directory(
    machine: &UnmanagedMachine,
    daemon: MooseFsDaemon,
) -> Option<(String, String)> {
    let program = daemon.program();
    let settings = machine.daemon_settings(program);
    let path = setting_value(&settings, "DATA_PATH")?.trim_end_matches('/');
    if daemon == MooseFsDaemon::Master || path == DATA_DIR {
        return None;
    }

    let copy = shell_join(&["cp", "-a", &format!("{path}/."), DATA_DIR]);
    Some((
        format!("{program}: DATA_PATH = {path}; mfsctl needs {DATA_DIR}"),
        advise_offline_change(machine, program, "DATA_PATH", &copy),
    ))
}

/// Returns the advice to stop `program`, run `command`, disable the settings whose names begin with
/// `key_prefix`, and start it again.
fn advise_offline_change(
    machine: &UnmanagedMachine,
    program: &str,
    key_prefix: &str,
    command: &str,
) -> String {
    let edit = format!("s/^\\s*{key_prefix}/# &/");
    let edit = shell_join(&["sed", "-i", &edit, &machine.config_path(program)]);
    if machine.daemon(program).is_none() {
        return format!("run `{command} && {edit}`");
    }

    let [stop, start] = ["stop", "start"].map(|verb| control_command(machine, program, verb));
    format!("run `{stop} && {command} && {edit} && {start}`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::testing::*;

    /// Returns the remarks about the runbook's cluster after a change of a metalogger's process.
    fn remarks_after(change: impl Fn(&mut RunningDaemon)) -> AdoptionRemarks {
        let mut machines =
            runbook_cluster_with_file(1, "/opt/a b.cfg", runbook!("mfsmetalogger.cfg"));
        change(&mut machines[1].discovery.daemons[0]);
        draft_and_load(&machines).2
    }

    #[test]
    fn the_remedy_for_another_file_depends_on_how_the_daemon_was_started() {
        let advice = |launcher: Option<&str>| {
            let remarks = remarks_after(|process| {
                process.arguments.insert(1, "-c/opt/a b.cfg".into());
                process.launcher = launcher.map(str::to_owned);
            });
            blocker_advice(&remarks, "but mfsctl").to_owned()
        };

        let copy = "`cp '/opt/a b.cfg' /etc/mfs/mfsmetalogger.cfg && ";
        for (launcher, command) in [
            (None, "mfsmetalogger -c '/opt/a b.cfg' stop && systemctl enable --now moosefs-"),
            (Some("moosefs-metalogger.service"), "systemctl daemon-reload && systemctl restart"),
            (Some("store.service"), "systemctl disable --now store.service && systemctl enable"),
        ] {
            assert!(advice(launcher).contains(&format!("{copy}{command}")), "{}", advice(launcher));
        }
    }

    #[test]
    fn the_user_of_the_process_counts_even_if_the_file_names_mfs() {
        let remarks = remarks_after(|process| process.user = Some("root".into()));

        let advice = blocker_advice(&remarks, "mfsmetalogger runs as root");
        assert!(advice.contains("chown -R -H mfs:mfs /var/lib/mfs"), "{advice}");
    }

    #[test]
    fn a_file_in_the_old_default_place_is_found() {
        let mut machines =
            runbook_cluster_with_file(2, "/etc/mfschunkserver.cfg", "WORKERS_MAX = 9\n");
        machines[2]
            .files
            .insert("/etc/mfs/mfschunkserver.cfg", crate::fact::file::FileFact::Missing);

        let (_, cluster, remarks) = draft_and_load(&machines);

        assert_eq!(cluster.node("node3").unwrap().chunkserver["WORKERS_MAX"], "9");
        let changes = remarks_of_severity(&remarks, RemarkSeverity::Change);
        assert!(changes.contains(&"node3: mfschunkserver reads /etc/mfschunkserver.cfg".into()));
    }
}
