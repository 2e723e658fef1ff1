//! MooseFS daemons under systemd: enabled, running, with the configuration that lies on disk.

use std::time::Duration;

use crate::fact::file::FileFact;
use crate::fact::unit::Unit;
use crate::inventory::layout::moosefs as layout;
use crate::step::action::UnitOperation;
use crate::step::{Action, Refusal, View};

const WAIT_UNIT: &str = include_str!("../../../playbooks/files/mfs-wait-unit.sh");
/// Packages of the Debian family enable their units when they are installed, and `enable` is slow there. Why a start failed is only in the
/// unit's messages.
const START: &str = r#"systemctl is-enabled --quiet "$1" || systemctl enable "$1" || exit
systemctl start "$1" && exit
systemctl status --no-pager --full --lines=10 "$1" >&2
exit 1"#;
/// Not `disable --now`: systemd of CentOS 7.3 stops only those that were enabled.
const STOP_FOR_GOOD: &str = r#"systemctl disable "$@" && systemctl stop "$@""#;
/// Longest time a stop or start may take: a chunkserver's unit allows ten minutes for its stop.
pub const SLOW: Duration = Duration::from_secs(660);
/// Ends a daemon that runs outside its unit: process, name, unit. It gets the time that its unit would give it, and the unit, which
/// is not tried again and again meanwhile, is free to be started.
const END_STRAY: &str = r#"systemctl stop "$3" 2>/dev/null
[ "$(cat "/proc/$1/comm" 2>/dev/null)" = "$2" ] && kill "$1"
while [ "$(cat "/proc/$1/comm" 2>/dev/null)" = "$2" ]; do sleep 0.2; done
systemctl reset-failed "$3" 2>/dev/null || :"#;
/// Longest time a daemon may take until it listens.
const WAIT: Duration = Duration::from_secs(60);

/// A script of this project as a command: `sh -c SCRIPT mfsctl ARGUMENT…`.
pub fn script<S: AsRef<str>>(script: &str, arguments: &[S]) -> Vec<String> {
    let head = ["sh", "-c", script, "mfsctl"].into_iter();
    head.chain(arguments.iter().map(AsRef::as_ref)).map(str::to_owned).collect()
}

pub fn wrote(actions: &[Action], path: &str) -> bool {
    actions.iter().any(|action| action.writes_file(path))
}

/// Makes systemd read its unit files again where the actions write one, or it has not read one of these units.
pub fn read_again(view: &View, units: &[&str], actions: &[Action]) -> Option<Action> {
    let writes = actions.iter().filter_map(Action::file).any(|file| file.path.starts_with("/etc/systemd/"));
    // Of one that does not exist, and has a drop-in, systemd 219 says so for good: drbd-utils of Enterprise Linux 7 have no drbd@.service.
    let stale = |unit: &Unit| unit.exists() && unit.needs_reload;
    let needed = writes || units.iter().any(|unit| stale(&view.facts.units.get(unit)));
    needed.then(|| Action::run("make systemd read its unit files again", ["systemctl", "daemon-reload"]))
}

pub fn stop_for_good(units: &[&str]) -> Vec<String> {
    script(STOP_FOR_GOOD, units)
}

/// A TCP port as `/proc/net/tcp` writes it.
pub fn hex_port(port: u16) -> String {
    format!("{port:04X}")
}

/// The refusal of a unit that nobody can start: what runs in its place would be ended for nothing.
pub fn masked(view: &View, unit: &str) -> Option<Refusal> {
    let name = unit.trim_end_matches(".service");
    (view.facts.units.get(unit).load == "masked").then(|| Refusal {
        found: format!("{name} is masked on {}: nothing can start it", view.node.name),
        fix: format!("run `systemctl unmask {name}` there, then this command again"),
    })
}

/// Actions that make a unit enabled and running with its present files, pending marks taken up; none when it is so.
///
/// Marks are `NAME:daemon-reload`, `NAME:restart` and `NAME:reload`, NAME being the unit without `.service`.
pub fn running(view: &View, unit: &str) -> Vec<Action> {
    let name = unit.trim_end_matches(".service");
    let mark = |what: &str| format!("{name}:{what}");
    let pending = |what: &str| view.pending.contains(&mark(what));
    let cleared = |action: Action| action.within(SLOW).clears(mark("restart")).clears(mark("reload"));
    let fact = view.facts.units.get(unit);
    let mut actions = Vec::new();
    // Only the package makes it, and only once.
    let dir = if unit == layout::METALOGGER_UNIT { layout::metalogger_dir(view.node) } else { layout::DATA_DIR };
    let lost = [layout::METALOGGER_UNIT, layout::CHUNKSERVER_UNIT].contains(&unit)
        && view.facts.files.get(dir) == Some(&FileFact::Missing)
        && view.facts.packages.installed.contains_key(name);
    if lost {
        let argv = ["install", "-d", "-o", "mfs", "-g", "mfs", "-m", "0755", dir];
        actions.push(Action::run(format!("make {dir} again, which is lost"), argv));
    }
    if pending("daemon-reload") || fact.needs_reload {
        let action = Action::run("make systemd read its units again", ["systemctl", "daemon-reload"]);
        actions.push(action.clears(mark("daemon-reload")));
    }
    let stray = end_stray(view, unit);
    if !fact.is_active() || stray.is_some() {
        actions.extend(stray);
        actions.push(cleared(
            Action::run(format!("enable and start {name}"), script(START, &[unit])).with_unit_operation(UnitOperation::Start),
        ));
        return actions;
    }
    if !fact.is_enabled() {
        actions.push(Action::run(format!("start {name} at boot"), ["systemctl", "enable", unit]));
    }
    if pending("restart") || lost {
        actions.push(cleared(
            Action::run(format!("restart {name}"), ["systemctl", "restart", unit]).with_unit_operation(UnitOperation::Restart),
        ));
    } else if pending("reload") {
        actions.push(
            Action::run(format!("reload {name}"), ["systemctl", "reload", unit])
                .with_unit_operation(UnitOperation::Reload)
                .clears(mark("reload")),
        );
    }
    actions
}

/// A daemon that somebody started by hand holds lock and port, so that its unit fails again and again: it is stopped cleanly.
pub fn end_stray(view: &View, unit: &str) -> Option<Action> {
    let process = view.facts.moosefs.in_the_way(unit, &view.facts.units.get(unit))?;
    let (name, pid) = (process.name.as_str(), process.pid.to_string());
    let title = format!("stop {name} (process {pid}), which was started by hand, outside its unit");
    Some(Action::run(title, script(END_STRAY, &[pid.as_str(), name, unit])).within(SLOW))
}

/// Whether the actions start or restart the unit, so that it must be waited for.
pub fn starts(actions: &[Action]) -> bool {
    actions.iter().any(|action| matches!(action.unit_operation(), Some(UnitOperation::Start | UnitOperation::Restart)))
}

/// Waits until a unit is active and listens on a port (or is just active); on failure its last log lines are in the error.
pub fn wait(unit: &str, port: Option<u16>) -> Action {
    let name = unit.trim_end_matches(".service");
    let title = match port {
        Some(port) => format!("wait until {name} listens on port {port}"),
        None => format!("wait until {name} runs"),
    };
    let port = port.map_or_else(|| "-".to_owned(), hex_port);
    let seconds = WAIT.as_secs().to_string();
    Action::run(title, script(WAIT_UNIT, &[unit, &port, &seconds])).within(WAIT * 2)
}

/// Name of a mount point's unit, escaped as `systemd-escape --path` does (man systemd.unit).
pub fn mount_unit(path: &str) -> String {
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
    use crate::fact::moosefs::Outside;
    use crate::inventory::layout::moosefs::CHUNKSERVER_UNIT;
    use crate::step::testing::{World, run, step};

    #[test]
    fn a_daemon_started_by_hand_makes_way_for_its_unit() {
        let mut world = World::new();
        world.runs("node3", "mfschunkserver");
        let planned = |world: &mut World, active: &str, sub: &str, ended: bool| {
            world.unit("node3", CHUNKSERVER_UNIT, active, "enabled");
            world.facts("node3").units.0.get_mut(CHUNKSERVER_UNIT).unwrap().sub = sub.into();
            let actions = running(&world.view("node3"), CHUNKSERVER_UNIT);
            assert_eq!(actions.first().is_some_and(|a| a.title.contains("process 77")), ended, "{active} {sub}: {actions:?}");
            assert_eq!(actions.last().is_some_and(|a| a.title.starts_with("enable and start")), ended || active != "active");
        };
        for (active, sub, ended) in [("failed", "failed", true), ("activating", "auto-restart", true), ("activating", "start", false)] {
            planned(&mut world, active, sub, ended);
        }
        // Its unit fails again and again, and for a moment looks as if it ran.
        planned(&mut world, "active", "running", false);
        world.facts("node3").moosefs.outside.insert(77, Outside { place: "session-3.scope".into(), same: true });
        planned(&mut world, "active", "running", true);
    }

    #[test]
    fn what_runs_is_not_ended_for_a_unit_that_nobody_can_start() {
        let mut world = World::new();
        world.runs("node3", "mfschunkserver");
        world.unit("node3", CHUNKSERVER_UNIT, "inactive", "masked");
        let outcome = world.plan("node3", step("chunkserver-running"));
        assert!(crate::step::testing::refused(&outcome).fix.contains("`systemctl unmask moosefs-chunkserver`"));
    }

    #[test]
    fn units_that_are_not_enabled_are_stopped_too() {
        let mut argv = stop_for_good(&["a.path", "a.service"]);
        argv[2].insert_str(0, "systemctl() { echo \"$*\"; }\n");
        let out = run(&argv);
        assert_eq!(String::from_utf8_lossy(&out.stdout), "disable a.path a.service\nstop a.path a.service\n");
    }

    #[test]
    fn a_lost_directory_is_made_again() {
        let mut world = World::new();
        let titles =
            |world: &World| running(&world.view("node1"), layout::METALOGGER_UNIT).into_iter().map(|a| a.title).collect::<Vec<_>>();
        world.facts("node1").files.insert(layout::DATA_DIR, FileFact::Missing);
        assert_eq!(titles(&world), ["enable and start moosefs-metalogger"], "the package will make it");
        world.installed("node1", "moosefs-metalogger", "3.0.117-1");
        assert_eq!(titles(&world), ["make /var/lib/mfs again, which is lost", "enable and start moosefs-metalogger"]);
        world.unit("node1", layout::METALOGGER_UNIT, "active", "enabled");
        assert_eq!(titles(&world), ["make /var/lib/mfs again, which is lost", "restart moosefs-metalogger"]);
    }

    #[test]
    fn a_start_that_fails_tells_why() {
        let systemctl = r#"systemctl() { case $1 in start) return 1 ;; status) echo "can't create lock file" ;; esac; }"#;
        let argv = script(&format!("{systemctl}\n{START}"), &[CHUNKSERVER_UNIT]);
        let out = run(&argv);
        assert_eq!((out.status.code(), String::from_utf8(out.stderr).unwrap()), (Some(1), "can't create lock file\n".to_owned()));
    }

    #[test]
    fn the_stray_process_is_ended_for_real() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let pid = child.id().to_string();
        let end = |name: &str| run(&script(END_STRAY, &[pid.as_str(), name, "mfsctl-no-such.service"])).status;
        assert!(end("other").success() && child.try_wait().unwrap().is_none(), "another process with that number is left alone");
        let reaper = std::thread::spawn(move || child.wait());
        assert!(end("sleep").success());
        assert!(!reaper.join().unwrap().unwrap().success());
    }

    #[test]
    fn mount_units_are_named_as_systemd_does() {
        assert_eq!(mount_unit("/mnt/mfs1"), "mnt-mfs1.mount");
        assert_eq!(mount_unit("/srv/chunk-disks/a.b/"), "srv-chunk\\x2ddisks-a.b.mount");
    }
}
