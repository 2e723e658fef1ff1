//! The actions that make DRBD on the active master call its fence handler, in the order in which
//! they run.
//!
//! The standby drops the replication link without telling its peer, for which this looks like a
//! crash. The standby does not compete for the votes meanwhile, because it is `StandAlone`.

use std::time::Duration;

use crate::inventory::model::Cluster;
use crate::step::HostAction;
use crate::step::moosefs::daemon::script_command;

/// The transient unit on the standby. It reconnects when it ends, so an interrupted test leaves the
/// masters connected.
const UNIT: &str = "mfs-fence-test.service";
/// How long the standby stays disconnected at most, in seconds.
const MAX_DISCONNECTED_SECS: u32 = 20;

const DISCONNECT_SCRIPT: &str = r#"trap 'exit 0' TERM
trap 'drbdadm connect "$1" >/dev/null 2>&1' EXIT
drbdadm disconnect --force "$1" >/dev/null 2>&1
sleep "$2" &
wait"#;

/// Defines `calls`, which prints the kernel's messages about the finished calls of the handler for
/// the resource `$1`.
const CALLS_FUNCTION: &str = r#"resource=$1
calls() { dmesg | grep "drbd ${resource}[: /].*helper command: .* fence-peer .*exit code"; }
"#;

/// Waits up to `$3` seconds until the checksum of the calls differs from `$2`, and fails unless the
/// handler has obtained the votes.
const AWAIT_SCRIPT: &str = include_str!("fence_test/await-handler.sh").trim_ascii_end();

/// On the active master: prints a checksum of the handler's calls so far.
pub fn note_earlier_calls(cluster: &Cluster) -> HostAction {
    HostAction::run(
        "read the kernel log",
        script_command(&format!("{CALLS_FUNCTION}calls | cksum"), &[&cluster.drbd.resource]),
    )
}

/// On the standby: drops the replication link.
pub fn disconnect(cluster: &Cluster) -> HostAction {
    // systemd replaces `$$` with `$` in a command line.
    let script = DISCONNECT_SCRIPT.replace('$', "$$");
    let seconds = MAX_DISCONNECTED_SECS.to_string();
    let in_unit =
        ["systemd-run", "--quiet", "--unit", UNIT, "--property", "KillMode=mixed", "/bin/sh", "-c"];
    HostAction::run(
        "drop the replication link",
        in_unit.into_iter().chain([script.as_str(), "mfsctl", &cluster.drbd.resource, &seconds]),
    )
}

/// On the active master: waits for the handler. `earlier_calls` is the output of
/// [`note_earlier_calls`].
pub fn await_handler(cluster: &Cluster, earlier_calls: &str) -> HostAction {
    let arguments =
        [&cluster.drbd.resource, earlier_calls.trim(), &MAX_DISCONNECTED_SECS.to_string()];
    HostAction::run(
        "test the fence handler `mfs-ha fence`",
        script_command(&format!("{CALLS_FUNCTION}{AWAIT_SCRIPT}"), &arguments),
    )
    .with_timeout(Duration::from_secs(90))
}

/// On the standby: restores the replication link, unless the unit has already ended.
pub fn reconnect() -> HostAction {
    let script = r#"systemctl stop "$1" 2>/dev/null; systemctl reset-failed "$1" 2>/dev/null; ! systemctl -q is-active "$1""#;
    HostAction::run("restore the replication link", script_command(script, &[UNIT]))
}
