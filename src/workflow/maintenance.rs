//! Switches a chunkserver's maintenance mode on and off. The entry points are [`start_maintenance`]
//! and [`end_maintenance`].
//!
//! The expiry time is stored on the masters first, so that an mfsctl that dies in between cannot
//! leave a maintenance that never ends.

use std::time::{Duration, Instant};

use moosefs::protocol::{
    ChunkserverCommand, ChunkserverCommandStatus, ChunkserverInfo, MaintenanceMode,
};
use remote::{CommandRequest, LogDetail};

use crate::engine::converge::PlaybookJob;
use crate::engine::run::StopKind;
use crate::fact::ha_agent::master_client_port;
use crate::inventory::layout::maintenance::SCRIPT;
use crate::inventory::model::NodeRole;
use crate::playbook::plan::PlanScope;
use crate::step::RunOptions;
use crate::workflow::master;
use crate::workflow::observe::ClusterSnapshot;
use crate::workflow::operation::{self, Operation};

/// Time within which the master's chunkserver list must show the effect of a command.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs the `maintenance` playbook, which installs on the masters what ends an expired maintenance.
/// Fails only if it succeeds on no master.
pub fn install_maintenance_expiry(
    operation: &mut Operation,
    snapshot: &ClusterSnapshot,
) -> Result<(), String> {
    let scope = PlanScope::for_hosts(operation.cluster.names_with_role(NodeRole::Master), &[]);
    let job = PlaybookJob::new(
        "maintenance",
        operation.cluster,
        scope,
        RunOptions::default(),
        snapshot.state.clone(),
    )
    .map_err(|e| e.message())?;

    let results = operation.run_plan(&job.plan);
    let mut reasons = Vec::new();
    for (node, stopped) in results.iter().filter_map(|(n, r)| r.stopped.as_ref().map(|s| (n, s))) {
        if stopped.kind != StopKind::Unknown {
            operation.monitor.print_note(&format!("{node}: {}", stopped.reason));
        }
        reasons.push(format!("{node}: {}", stopped.reason));
    }

    if reasons.len() < results.len() {
        Ok(())
    } else {
        Err(format!("no master can record when the maintenance ends: {}", reasons.join("; ")))
    }
}

/// Runs a command on both masters over their existing connections. Returns the number of successes
/// and a message for each failure.
fn run_on_masters(operation: &mut Operation, argv: &[&str]) -> (usize, Vec<String>) {
    let mut succeeded = 0;
    let mut failed = Vec::new();
    let request = CommandRequest::new(argv.iter().copied())
        .with_timeout(Duration::from_secs(30))
        .with_log_detail(LogDetail::Full);
    for node in operation.cluster.nodes_with_role(NodeRole::Master) {
        match operation.fleet.run_if_connected(&node.name, &request) {
            Some(Ok(output)) if output.success() => succeeded += 1,
            Some(Ok(output)) => {
                failed.push(format!("{}: {}", node.name, output.stderr_text().trim()))
            }
            Some(Err(error)) => failed.push(error.to_string()),
            None => failed.push(format!("{}: not connected", node.name)),
        }
    }
    (succeeded, failed)
}

/// Returns `ADDRESS:PORT`, which identifies a chunkserver to the maintenance script.
fn server_key(server: &ChunkserverInfo) -> String {
    format!("{}:{}", server.registered_address, server.port)
}

/// Puts a chunkserver into maintenance mode for `duration`, or gives its current maintenance a new
/// expiry time.
///
/// # Errors
/// Fails if no master could store the expiry time, in which case the maintenance is not started, or
/// if the master's list does not show it.
pub fn start_maintenance(
    operation: &mut Operation,
    server: &ChunkserverInfo,
    duration: Duration,
    note: &str,
) -> Result<(), String> {
    let key = server_key(server);
    let seconds = duration.as_secs().to_string();
    let vip = operation.cluster.vip.address.to_string();
    let port = master_client_port(operation.cluster).to_string();
    let (succeeded, failed) = run_on_masters(
        operation,
        &[SCRIPT, "limit", &key, &seconds, &vip, &port, &operation::operator_identity(), note],
    );
    if succeeded == 0 {
        return Err(format!(
            "no master can record when the maintenance ends, so it was not started: {}",
            failed.join("; ")
        ));
    }

    if failed.is_empty() && succeeded > 1 {
        // If this fails on a master, that master ends the maintenance even if it was down in the
        // meantime, which is harmless.
        run_on_masters(operation, &[SCRIPT, "both", &key]);
    }
    for reason in failed {
        operation.monitor.print_note(&format!(
            "warning: {reason}: this master does not know when the maintenance ends"
        ));
    }
    switch_until_confirmed(operation, server, true)
}

/// Ends a chunkserver's maintenance mode. The stored expiry time is removed only after the master's
/// list shows that it has ended.
pub fn end_maintenance(operation: &mut Operation, server: &ChunkserverInfo) -> Result<(), String> {
    switch_until_confirmed(operation, server, false)?;
    // A leftover expiry time only ends a maintenance that has already ended, which is harmless.
    let script = format!("[ ! -e {SCRIPT} ] || exec {SCRIPT} clear \"$1\"");
    run_on_masters(operation, &["sh", "-c", &script, "mfsctl", &server_key(server)]);
    Ok(())
}

/// Sends the master the command to switch maintenance on or off until its chunkserver list shows
/// the effect, or [`CONFIRM_TIMEOUT`] expires.
///
/// A chunkserver that stopped cleanly is in a temporary maintenance, which ends after half an hour.
/// The master acknowledges "on" but leaves that state unchanged, so it is switched off first.
fn switch_until_confirmed(
    operation: &mut Operation,
    server: &ChunkserverInfo,
    enable: bool,
) -> Result<(), String> {
    let command =
        if enable { ChunkserverCommand::MaintenanceOn } else { ChunkserverCommand::MaintenanceOff };
    let cluster = operation.cluster;
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    let mut temporary = false;
    loop {
        if temporary {
            // The result is ignored, because the list shows the effect.
            let _ = master::send_chunkserver_command(
                cluster,
                &mut operation.fleet,
                ChunkserverCommand::MaintenanceOff,
                server.registered_address,
                server.port,
            );
        }

        let response = master::send_chunkserver_command(
            cluster,
            &mut operation.fleet,
            command,
            server.registered_address,
            server.port,
        );
        let confirmed =
            master::fetch_master_report(cluster, &mut operation.fleet).map(|master_report| {
                let mode = master_report
                    .chunkservers
                    .iter()
                    .find(|s| (s.address, s.port) == (server.address, server.port))
                    .map(|s| s.maintenance);
                temporary = enable && matches!(mode, Some(MaintenanceMode::Temporary(_)));
                mode.is_some_and(|state| (state == MaintenanceMode::On) == enable)
            });

        let reason = match (&response, &confirmed) {
            (_, Ok(true)) => return Ok(()),
            (Ok(ChunkserverCommandStatus::NotFound), _) => {
                return Err(ChunkserverCommandStatus::NotFound.description());
            }
            (Ok(ChunkserverCommandStatus::Done), Ok(false)) => {
                format!(
                    "the master reported success, but its list does not show \"{}\"",
                    command.description()
                )
            }
            (Ok(response), _) => response.description(),
            (Err(reason), _) => reason.clone(),
        };
        if Instant::now() >= deadline || operation.interrupt.is_requested() {
            return Err(format!("{}: {reason}", command.description()));
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

#[cfg(test)]
mod tests {
    //! Tests of switching maintenance mode against a fake master that applies the commands it
    //! receives.

    use std::sync::{Arc, Mutex};

    use remote::fake::{FakeConnector, FakeReply};

    use super::*;
    use crate::workflow::testing::{captured_reply, connected_fake_operation, respond_to_frames};

    const IN_MAINTENANCE: &str = "one-in-maintenance";

    /// Returns an operation on fake masters, the chunkserver that is or was in maintenance, and the
    /// name of the current capture.
    ///
    /// The first master replays the current capture. Commands switch to another one; "maintenance
    /// on" does so only if no server is in any maintenance.
    fn fake_master_pair(
        fake: &FakeConnector,
        initial_capture: &'static str,
    ) -> (Operation<'static>, ChunkserverInfo, Arc<Mutex<&'static str>>) {
        let capture = Arc::new(Mutex::new(if initial_capture == "healthy" {
            IN_MAINTENANCE
        } else {
            initial_capture
        }));
        let state = Arc::clone(&capture);
        fake.host("node1").serve_tcp(9421, move |requests: &[u8]| {
            respond_to_frames(requests, |command, payload| {
                let mut state = state.lock().unwrap();
                if command != 524 {
                    return captured_reply(*state, command, payload);
                }
                *state = match (payload[0], *state) {
                    (3, _) => "healthy",
                    (2, "healthy") => IN_MAINTENANCE,
                    (_, same) => same,
                };
                vec![0]
            })
        });

        let mut operation = connected_fake_operation(fake);
        let master_report =
            master::fetch_master_report(operation.cluster, &mut operation.fleet).unwrap();
        *capture.lock().unwrap() = initial_capture;
        (
            operation,
            master_report
                .chunkservers
                .into_iter()
                .find(|s| s.maintenance != MaintenanceMode::Off)
                .unwrap(),
            capture,
        )
    }

    #[test]
    fn expiry_is_stored_on_both_masters_first_and_cleared_afterwards() {
        let fake = FakeConnector::new();
        let (mut operation, server, capture) = fake_master_pair(&fake, "healthy");
        super::start_maintenance(&mut operation, &server, Duration::from_secs(600), "disk swap")
            .unwrap();
        assert_eq!(*capture.lock().unwrap(), IN_MAINTENANCE);

        for name in ["node1", "node2"] {
            let commands = fake.host(name).commands();
            let first = &commands[0];
            let key = format!("{}:{}", server.address, server.port);
            assert_eq!(commands[1], format!("{SCRIPT} both {key}"));
            assert!(
                first.starts_with(&format!("{SCRIPT} limit {key} 600 172.16.0.47 9421 "))
                    && first.ends_with("'disk swap'"),
                "{first}"
            );
        }

        end_maintenance(&mut operation, &server).unwrap();
        assert_eq!(*capture.lock().unwrap(), "healthy");
        assert!(fake.host("node2").commands().last().unwrap().contains("clear"));
    }

    #[test]
    fn expiry_stored_on_one_master_is_not_marked_as_on_both() {
        let fake = FakeConnector::new();
        fake.host("node2").set_default_reply(FakeReply::exit(1, "no space left"));
        let (mut operation, server, _) = fake_master_pair(&fake, "healthy");
        super::start_maintenance(&mut operation, &server, Duration::from_secs(600), "x").unwrap();
        assert!(!fake.host("node1").commands().iter().any(|command| command.contains(" both ")));
    }

    #[test]
    fn maintenance_is_not_started_if_no_master_stores_the_expiry() {
        let fake = FakeConnector::new();
        for name in ["node1", "node2"] {
            fake.host(name).set_default_reply(FakeReply::exit(1, "no space left"));
        }
        let (mut operation, server, capture) = fake_master_pair(&fake, "healthy");
        let error =
            super::start_maintenance(&mut operation, &server, Duration::from_secs(600), "x")
                .unwrap_err();
        assert!(error.contains("not started") && error.contains("no space left"), "{error}");
        assert_eq!(*capture.lock().unwrap(), "healthy");
    }

    #[test]
    fn cleanly_stopped_server_gets_a_lasting_maintenance() {
        let (mut operation, server, capture) =
            fake_master_pair(&FakeConnector::new(), "one-stopped-gracefully");
        super::start_maintenance(&mut operation, &server, Duration::from_secs(7200), "disk swap")
            .unwrap();
        assert_eq!(*capture.lock().unwrap(), IN_MAINTENANCE);
    }
}
