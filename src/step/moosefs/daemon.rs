//! Helpers that keep MooseFS daemons enabled and running under systemd with the configuration that
//! is on disk. The entry point is [`ensure_running_actions`].

use std::time::Duration;

use crate::fact::file::FileFact;
use crate::fact::unit::UnitFacts;
use crate::inventory::layout::chunkserver::PACKAGE_ACCOUNT;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::step::action::UnitOperation;
use crate::step::{ActionImpact, HostAction, StepRefusal, StepView};

const WAIT_UNIT: &str = include_str!("../../../playbooks/files/mfs-wait-unit.sh");
/// Enables and starts the unit `$1`. If the start fails, it prints the unit's log, which has the
/// reason.
///
/// systemd reloads its unit files at most once: as part of `enable`, or if `$2` is `reload`.
/// Updating SysV links would take two more reloads, so that is done only for a service that cannot
/// be enabled otherwise.
const START_SCRIPT: &str = include_str!("daemon/start.sh").trim_ascii_end();
/// Disables and stops units. It avoids `disable --now`, with which systemd on CentOS 7.3 stops only
/// units that were enabled.
const DISABLE_AND_STOP_SCRIPT: &str = r#"systemctl disable "$@" && systemctl stop "$@""#;
/// How long a start or a stop may take. A chunkserver's unit allows ten minutes for its stop.
pub const START_STOP_TIMEOUT: Duration = Duration::from_secs(660);
/// Stops a daemon that runs outside its unit. Arguments: the pid, the process name, the unit, and
/// optionally the service that it runs in. That service is disabled if its own command starts the
/// daemon, and left alone if it only runs a login or a script.
///
/// The daemon gets as much time as its unit would give it. The unit is stopped first, so that
/// systemd does not keep retrying it, and can be started afterwards.
const STOP_STRAY_SCRIPT: &str = r#"systemctl stop "$3" 2>/dev/null
if [ -n "${4-}" ] && systemctl show -p ExecStart "$4" | grep -qF "$2"; then
  systemctl disable "$4" && systemctl stop "$4" || exit
fi
[ "$(cat "/proc/$1/comm" 2>/dev/null)" = "$2" ] && kill "$1"
while [ "$(cat "/proc/$1/comm" 2>/dev/null)" = "$2" ]; do sleep 0.2; done
systemctl reset-failed "$3" 2>/dev/null || :"#;
/// Succeeds if no mfsmaster runs, apart from that of a warm standby.
pub const CHECK_NO_MASTER_RUNS: &str = concat!(
    include_str!("../../../playbooks/files/master-pids.sh"),
    r#"pids=$(master_pids | tr '\n' ' ')
[ -z "$pids" ] || { echo "mfsmaster runs: pid ${pids% }" >&2; exit 1; }"#
);
/// How long a daemon may take until it listens.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the command line that runs a shell script with arguments:
/// `sh -c SCRIPT mfsctl ARGUMENT…`.
pub fn script_command<S: AsRef<str>>(script: &str, arguments: &[S]) -> Vec<String> {
    let head = ["sh", "-c", script, "mfsctl"].into_iter();
    head.chain(arguments.iter().map(AsRef::as_ref)).map(str::to_owned).collect()
}

/// Returns whether one of `actions` writes the file at `path`.
pub fn writes_file(actions: &[HostAction], path: &str) -> bool {
    actions.iter().any(|action| action.writes_file(path))
}

/// Returns a `systemctl daemon-reload` action if `actions` write a file under `/etc/systemd`, or if
/// systemd's copy of one of `units` is outdated.
pub fn daemon_reload_if_needed(
    view: &StepView,
    units: &[&str],
    actions: &[HostAction],
) -> Option<HostAction> {
    let writes = actions
        .iter()
        .filter_map(HostAction::file)
        .any(|file| file.path.starts_with("/etc/systemd/"));
    // systemd 219 always reports a unit that has a drop-in but does not exist as outdated, and
    // drbd-utils on Enterprise Linux 7 has no drbd@.service.
    let stale = |unit: &UnitFacts| unit.exists() && unit.needs_reload;
    let needed = writes || units.iter().any(|unit| stale(&view.facts.units.get(unit)));
    needed.then(|| HostAction::run("reload systemd's unit files", ["systemctl", "daemon-reload"]))
}

/// Returns the command line that disables `units` at boot and stops them.
pub fn disable_and_stop_command(units: &[&str]) -> Vec<String> {
    script_command(DISABLE_AND_STOP_SCRIPT, units)
}

/// Returns the settings that a packaged unit needs if its `program` works in `data_dir`, and also
/// writes to `other_paths`. MooseFS's own units look for the lock file in the default directory, and
/// Debian's make the system's directories read-only.
pub fn unit_settings_for_paths<'a>(
    program: &str,
    data_dir: &'a str,
    other_paths: impl IntoIterator<Item = &'a str>,
) -> Vec<String> {
    let pid_file = (data_dir != moosefs_layout::DATA_DIR)
        .then(|| format!("PIDFile={data_dir}/.{program}.lock"));

    let is_protected =
        |path: &&str| ["/usr/", "/etc/", "/boot/"].iter().any(|top| path.starts_with(top));
    let protected = std::iter::once(data_dir).chain(other_paths).filter(is_protected);
    let writable = protected.map(|path| format!("ReadWritePaths=\"-{path}\""));
    pid_file.into_iter().chain(writable).collect()
}

/// Formats a TCP port as `/proc/net/tcp` does.
pub fn hex_port(port: u16) -> String {
    format!("{port:04X}")
}

/// Returns a refusal if `unit` is masked. Such a unit cannot be started, so a daemon that runs in
/// its place would be stopped for nothing.
pub fn refusal_if_masked(view: &StepView, unit: &str) -> Option<StepRefusal> {
    let name = unit.trim_end_matches(".service");
    (view.facts.units.get(unit).load == "masked").then(|| StepRefusal {
        found: format!("{name} is masked on {}: nothing can start it", view.node.name),
        fix: format!("run `systemctl unmask {name}` on the node, then run this command again"),
    })
}

/// Returns the actions that enable `unit` and make it run with its current files, applying and
/// clearing its pending markers. The list is empty if nothing has to be done.
///
/// The markers are `NAME:daemon-reload`, `NAME:restart` and `NAME:reload`, where `NAME` is the unit
/// without `.service`.
pub fn ensure_running_actions(view: &StepView, unit: &str) -> Vec<HostAction> {
    let name = unit.trim_end_matches(".service");
    let marker_for = |operation: &str| format!("{name}:{operation}");
    let is_pending = |operation: &str| view.pending_markers.contains(&marker_for(operation));
    let with_markers_cleared = |action: HostAction| {
        action
            .with_timeout(START_STOP_TIMEOUT)
            .clears_marker(marker_for("restart"))
            .clears_marker(marker_for("reload"))
    };

    let fact = view.facts.units.get(unit);
    let create_data_dir = create_data_dir_action(view, unit);
    let is_data_dir_lost = create_data_dir.is_some();
    let mut actions = Vec::from_iter(create_data_dir);

    let needs_reload = is_pending("daemon-reload") || fact.needs_reload;
    let stray = stop_stray_daemon_action(view, unit);
    if !fact.is_active() || stray.is_some() {
        actions.extend(stray);
        let arguments: &[&str] = if needs_reload { &[unit, "reload"] } else { &[unit] };
        let start = HostAction::run(
            format!("enable and start {name}"),
            script_command(START_SCRIPT, arguments),
        );
        let start = with_markers_cleared(start.with_unit_operation(UnitOperation::Start));
        actions.push(if needs_reload {
            start.clears_marker(marker_for("daemon-reload"))
        } else {
            start
        });
        return actions;
    }

    if needs_reload {
        let action = HostAction::run("reload systemd's unit files", ["systemctl", "daemon-reload"]);
        actions.push(action.clears_marker(marker_for("daemon-reload")));
    }
    if !fact.is_enabled() {
        actions
            .push(HostAction::run(format!("start {name} at boot"), ["systemctl", "enable", unit]));
    }
    if is_pending("restart") || is_data_dir_lost {
        actions.push(with_markers_cleared(
            HostAction::run(format!("restart {name}"), ["systemctl", "restart", unit])
                .with_unit_operation(UnitOperation::Restart),
        ));
    } else if is_pending("reload") {
        actions.push(
            HostAction::run(format!("reload {name}"), ["systemctl", "reload", unit])
                .with_unit_operation(UnitOperation::Reload)
                .clears_marker(marker_for("reload")),
        );
    }
    actions
}

/// Returns the action that creates the missing `DATA_PATH` of the metalogger or chunkserver that
/// `unit` runs.
fn create_data_dir_action(view: &StepView, unit: &str) -> Option<HostAction> {
    let (dir, user, group) = match view.node.chunkservers().find(|server| server.unit() == unit) {
        Some(server) => (server.data_dir(), server.user(), server.group()),
        None if unit == moosefs_layout::METALOGGER_UNIT => {
            (moosefs_layout::metalogger_dir(view.node).to_owned(), PACKAGE_ACCOUNT, PACKAGE_ACCOUNT)
        }
        None => return None,
    };

    // The package creates the default directory, but only on installation.
    let is_default = dir == moosefs_layout::DATA_DIR;
    let is_installed = view.facts.packages.is_installed(unit.trim_end_matches(".service"));
    let is_missing = view.facts.files.get(&dir) == Some(&FileFact::Missing);

    (is_missing && (is_installed || !is_default)).then(|| {
        let verb = if is_default { "recreate the missing" } else { "create the" };
        let argv = ["install", "-d", "-o", user, "-g", group, "-m", "0755", &dir];
        HostAction::run(format!("{verb} directory {dir}"), argv)
    })
}

/// Returns the action that cleanly stops a daemon that runs outside `unit`, or `None` if there is no
/// such process. It holds the lock and the port, so the unit would fail repeatedly.
pub fn stop_stray_daemon_action(view: &StepView, unit: &str) -> Option<HostAction> {
    let process = view.facts.moosefs.process_blocking_unit(unit, &view.facts.units.get(unit))?;
    let name = process.name.as_str();
    let pid = process.pid.to_string();
    let stray = view.facts.moosefs.stray_daemons.get(&process.pid);
    let service = stray
        .map(|stray| stray.cgroup.as_str())
        .filter(|other| name == "mfschunkserver" && other.ends_with(".service") && *other != unit);

    let origin = service.map_or_else(|| "by hand".to_owned(), |service| format!("from {service}"));
    let title =
        format!("stop {name} (process {pid}), which was started {origin}, outside its unit");
    let arguments = Vec::from_iter([pid.as_str(), name, unit].into_iter().chain(service));
    Some(
        HostAction::run(title, script_command(STOP_STRAY_SCRIPT, &arguments))
            .with_impact(ActionImpact::Interrupts)
            .with_timeout(START_STOP_TIMEOUT),
    )
}

/// Returns whether `actions` start or restart a unit, which must then be waited for.
pub fn starts_unit(actions: &[HostAction]) -> bool {
    actions.iter().any(|action| {
        matches!(action.unit_operation(), Some(UnitOperation::Start | UnitOperation::Restart))
    })
}

/// Returns an action that waits until `unit` is active and, if `port` is given, listens on it. On
/// failure the error includes the unit's last log lines.
pub fn wait_for_unit_action(unit: &str, port: Option<u16>) -> HostAction {
    let name = unit.trim_end_matches(".service");
    let title = match port {
        Some(port) => format!("wait until {name} listens on port {port}"),
        None => format!("wait until {name} runs"),
    };
    let port = port.map_or_else(|| "-".to_owned(), hex_port);
    let seconds = LISTEN_TIMEOUT.as_secs().to_string();
    HostAction::run(title, script_command(WAIT_UNIT, &[unit, &port, &seconds]))
        .with_timeout(LISTEN_TIMEOUT * 2)
}

/// Returns the name of the systemd unit for a mount point, escaped as `systemd-escape --path` does
/// (man systemd.unit).
pub fn mount_unit_name(path: &str) -> String {
    let mut name = String::new();
    for (index, byte) in path.trim_matches('/').bytes().enumerate() {
        match byte {
            b'/' => name.push('-'),
            b'.' if index > 0 => name.push('.'),
            b':' | b'_' => name.push(char::from(byte)),
            _ if byte.is_ascii_alphanumeric() => name.push(char::from(byte)),
            _ => name.push_str(&format!("\\x{byte:02x}")),
        }
    }
    format!("{name}.mount")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::StrayDaemon;
    use crate::inventory::layout::moosefs::CHUNKSERVER_UNIT;
    use crate::step::testing::{StepFixture, run_locally, step_planner};

    #[test]
    fn daemon_started_by_hand_is_stopped_before_its_unit_starts() {
        let mut world = StepFixture::new();
        world.add_process("node3", "mfschunkserver");
        let planned = |world: &mut StepFixture, active: &str, sub: &str, ended: bool| {
            world.set_unit("node3", CHUNKSERVER_UNIT, active, "enabled");
            world.facts_mut("node3").units.0.get_mut(CHUNKSERVER_UNIT).unwrap().sub = sub.into();
            let actions = ensure_running_actions(&world.view("node3"), CHUNKSERVER_UNIT);
            assert_eq!(
                actions.first().is_some_and(|a| a.title.contains("process 77")),
                ended,
                "{active} {sub}: {actions:?}"
            );
            assert_eq!(
                actions.last().is_some_and(|a| a.title.starts_with("enable and start")),
                ended || active != "active"
            );
        };

        for (active, sub, ended) in [
            ("failed", "failed", true),
            ("activating", "auto-restart", true),
            ("activating", "start", false),
        ] {
            planned(&mut world, active, sub, ended);
        }

        // The unit fails repeatedly, and briefly appears to be running each time.
        planned(&mut world, "active", "running", false);
        world
            .facts_mut("node3")
            .moosefs
            .stray_daemons
            .insert(77, StrayDaemon { cgroup: "session-3.scope".into(), uses_unit_config: true });
        planned(&mut world, "active", "running", true);
    }

    #[test]
    fn running_daemon_is_not_stopped_if_its_unit_is_masked() {
        let mut world = StepFixture::new();
        world.add_process("node3", "mfschunkserver");
        world.set_unit("node3", CHUNKSERVER_UNIT, "inactive", "masked");
        let outcome = world.plan("node3", step_planner("chunkserver-running"));
        assert!(
            crate::step::testing::expect_refusal(&outcome)
                .fix
                .contains("`systemctl unmask moosefs-chunkserver`")
        );
    }

    #[test]
    fn units_that_are_not_enabled_are_stopped_too() {
        let mut argv = disable_and_stop_command(&["a.path", "a.service"]);
        argv[2].insert_str(0, "systemctl() { echo \"$*\"; }\n");
        let out = run_locally(&argv);
        assert_eq!(
            String::from_utf8_lossy(&out.stdout),
            "disable a.path a.service\nstop a.path a.service\n"
        );
    }

    #[test]
    fn a_lost_directory_is_made_again() {
        let mut world = StepFixture::new();
        let titles = |world: &StepFixture| {
            ensure_running_actions(&world.view("node1"), moosefs_layout::METALOGGER_UNIT)
                .into_iter()
                .map(|a| a.title)
                .collect::<Vec<_>>()
        };
        world.facts_mut("node1").files.insert(moosefs_layout::DATA_DIR, FileFact::Missing);
        assert_eq!(
            titles(&world),
            ["enable and start moosefs-metalogger"],
            "the package will make it"
        );

        world.install_package("node1", "moosefs-metalogger", "3.0.117-1");
        assert_eq!(
            titles(&world),
            ["recreate the missing directory /var/lib/mfs", "enable and start moosefs-metalogger"]
        );

        world.set_unit("node1", moosefs_layout::METALOGGER_UNIT, "active", "enabled");
        assert_eq!(
            titles(&world),
            ["recreate the missing directory /var/lib/mfs", "restart moosefs-metalogger"]
        );
    }

    #[test]
    fn failed_start_prints_the_unit_log() {
        let systemctl = r#"systemctl() { case $1 in start) return 1 ;; status) echo "can't create lock file" ;; esac; }"#;
        let argv = script_command(&format!("{systemctl}\n{START_SCRIPT}"), &[CHUNKSERVER_UNIT]);
        let out = run_locally(&argv);
        assert_eq!(
            (out.status.code(), String::from_utf8(out.stderr).unwrap()),
            (Some(1), "can't create lock file\n".to_owned())
        );
    }

    #[test]
    fn stray_script_kills_only_the_named_process() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = child.id().to_string();
        let end = |name: &str| {
            run_locally(&script_command(
                STOP_STRAY_SCRIPT,
                &[pid.as_str(), name, "mfsctl-no-such.service"],
            ))
            .status
        };

        assert!(
            end("other").success() && child.try_wait().unwrap().is_none(),
            "another process with that number is left alone"
        );

        let reaper = std::thread::spawn(move || child.wait());
        assert!(end("sleep").success());
        assert!(!reaper.join().unwrap().unwrap().success());
    }

    #[test]
    fn mount_units_are_named_as_systemd_does() {
        assert_eq!(mount_unit_name("/mnt/mfs1"), "mnt-mfs1.mount");
        assert_eq!(mount_unit_name("/srv/chunk-disks/a.b/"), "srv-chunk\\x2ddisks-a.b.mount");
    }

    #[test]
    fn a_warm_standby_does_not_count_as_a_running_master() {
        let proc = crate::fact::testing::FakeNodeDir::with_files(&[
            ("5/comm", "mfsmaster\n"),
            ("5/cgroup", "0::/system.slice/mfs-warm.service\n"),
            ("6/comm", "mfsmetalogger\n"),
        ]);
        let check = || {
            let script = CHECK_NO_MASTER_RUNS.replace("/proc/", &proc.path_of(""));
            let output = crate::step::testing::run_locally(&script_command::<&str>(&script, &[]));
            (output.status.success(), String::from_utf8(output.stderr).unwrap())
        };
        assert_eq!(check(), (true, String::new()));
        proc.write("5/cgroup", "0::/system.slice/moosefs-master.service\n");
        // This process has no cgroup file.
        proc.write("7/comm", "mfsmaster\n");
        assert_eq!(check(), (false, "mfsmaster runs: pid 5 7\n".to_owned()));
    }

    #[test]
    fn a_start_reloads_systemd_at_most_once() {
        let calls = |enabled_status: u8, arguments: &str| {
            let systemctl = format!(
                r#"systemctl() {{ [ "$1" != is-enabled ] || return {enabled_status}; echo "$1"; }}"#
            );
            crate::fact::testing::run_shell(&format!(
                "{systemctl}\nset -- {arguments}\n{START_SCRIPT}"
            ))
        };
        assert_eq!(calls(1, "unit reload"), "enable\nstart\n");
        assert_eq!(calls(0, "unit reload"), "daemon-reload\nstart\n");
        assert_eq!(calls(0, "unit"), "start\n");
    }
}
