//! Probes which TCP ports of other hosts a node can reach. The entry points are
//! [`reachability_probe`] and [`parse_reachability`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use remote::shell;
use serde::{Deserialize, Serialize};

use super::{FactError, ShellProbe, parse_enum_variant};

const NAME: &str = "reach";
/// Timeout for one attempt. A lost SYN is retransmitted after one second (RFC 6298), so two may be
/// lost.
const CONNECT_TIMEOUT_SECS: u64 = 4;
/// Timeout for a second attempt, which is long enough for an overloaded machine.
const PATIENT_CONNECT_TIMEOUT_SECS: u64 = 16;
/// Attempts at once on one node.
const MAX_PARALLEL_ATTEMPTS: usize = 32;

/// The result of an attempt to connect to a TCP port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PortReachability {
    /// The connection was accepted, and closed again without sending data.
    Open,
    /// The host, or a firewall on its behalf, refused the connection.
    Refused,
    /// No answer.
    Timeout,
    /// A router or a firewall reported that the host is unreachable.
    Unreachable,
    /// The node has neither bash nor timeout, or the attempt failed otherwise.
    Unknown,
}

impl PortReachability {
    /// Returns the result as text for the operator.
    pub fn description(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Refused => "refused",
            Self::Timeout => "no answer",
            Self::Unreachable => "unreachable (firewall or route)",
            Self::Unknown => "not known",
        }
    }
}

/// The result of each connection attempt, by address and port.
pub type ReachabilityByTarget = BTreeMap<(Ipv4Addr, u16), PortReachability>;

/// Defines `try_batch SECONDS TARGET...`, which tries its targets in parallel. bash opens a
/// connection for a redirection to `/dev/tcp/HOST/PORT`, and both Debian and EL have bash. The
/// attempts share one bash and one `timeout`, because starting these programs takes longer than
/// connecting. `timeout` ends the whole process group, so an attempt that hangs prints no result.
/// An attempt that a slow machine has not even begun by then has an unknown result.
const SCRIPT: &str = include_str!("reachability/try_batch.sh");

/// Builds the probe that connects to all `targets` in parallel and closes each connection at once.
pub fn reachability_probe(targets: &[(Ipv4Addr, u16)]) -> ShellProbe {
    build_probe(targets, CONNECT_TIMEOUT_SECS)
}

/// Returns the timeout for a [`reachability_probe`] with this many targets.
pub fn reachability_timeout(target_count: usize) -> Duration {
    probe_timeout(target_count, CONNECT_TIMEOUT_SECS)
}

/// Builds a [`reachability_probe`] that waits longer for each answer, and returns it with its
/// timeout.
pub fn patient_reachability_probe(targets: &[(Ipv4Addr, u16)]) -> (ShellProbe, Duration) {
    let seconds = PATIENT_CONNECT_TIMEOUT_SECS;
    (build_probe(targets, seconds), probe_timeout(targets.len(), seconds))
}

fn build_probe(targets: &[(Ipv4Addr, u16)], connect_secs: u64) -> ShellProbe {
    let mut script = SCRIPT.to_owned();
    for batch in targets.chunks(MAX_PARALLEL_ATTEMPTS) {
        let batch: Vec<String> =
            batch.iter().map(|(address, port)| format!("{address}:{port}")).collect();
        script += &format!("try_batch {connect_secs} {}\n", shell::shell_join(&batch));
    }
    ShellProbe { name: NAME.to_owned(), script }
}

fn probe_timeout(target_count: usize, connect_secs: u64) -> Duration {
    Duration::from_secs(20 + 2 * connect_secs * target_count.div_ceil(MAX_PARALLEL_ATTEMPTS) as u64)
}

/// Parses the output of [`reachability_probe`]. The result is empty if the node lacks bash or
/// `timeout`.
pub fn parse_reachability(output: &str) -> Result<ReachabilityByTarget, FactError> {
    let mut reached = ReachabilityByTarget::new();
    for line in output.lines().filter(|l| !l.is_empty() && *l != "no tool") {
        let error = || FactError::new(NAME, "a result, an address and a port", line);
        let [result, address, port] = line.split(' ').collect::<Vec<_>>()[..] else {
            return Err(error());
        };
        let reach = parse_enum_variant(result).ok_or_else(error)?;
        reached.insert(
            (address.parse().map_err(|_| error())?, port.parse().map_err(|_| error())?),
            reach,
        );
    }
    Ok(reached)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell, run_shell_promptly};

    #[test]
    fn parses_each_kind_of_result() {
        let text = "open 10.0.0.1 9421\n\
                    refused 10.0.0.1 9420\n\
                    timeout 10.0.0.2 9422\n\
                    unreachable 10.0.0.3 9422\n\
                    unknown 10.0.0.4 1\n";
        let reached = parse_reachability(text).unwrap();
        assert_eq!(reached[&("10.0.0.2".parse().unwrap(), 9422)], PortReachability::Timeout);
        assert_eq!(reached.len(), 5);
        assert!(parse_reachability("no tool\n").unwrap().is_empty());
        for malformed in
            ["open 10.0.0.1\n", "shut 10.0.0.1 1\n", "open host 1\n", "open 10.0.0.1 70000\n"]
        {
            assert!(parse_reachability(malformed).is_err(), "{malformed}");
        }
    }

    #[test]
    fn probe_runs_on_this_machine() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let open = listener.local_addr().unwrap().port();
        // Nothing listens on this port, and no other test can be assigned it.
        let closed = 1;
        let local = Ipv4Addr::LOCALHOST;
        let reached = parse_reachability(&run_shell(
            &reachability_probe(&[(local, open), (local, closed)]).script,
        ))
        .unwrap();
        assert_eq!(
            reached,
            ReachabilityByTarget::from([
                ((local, open), PortReachability::Open),
                ((local, closed), PortReachability::Refused)
            ])
        );
    }

    #[test]
    fn an_attempt_that_a_slow_machine_has_not_begun_is_no_timeout() {
        let slow_machine = FakeNodeDir::with_programs(&[("bash", "exec sleep 10")]);
        let target = (Ipv4Addr::LOCALHOST, 1);

        let script = build_probe(&[target], 1).script;
        let output = run_shell(&format!("PATH={slow_machine}:$PATH\n{script}"));

        assert_eq!(parse_reachability(&output).unwrap()[&target], PortReachability::Unknown);
    }

    #[test]
    fn an_attempt_that_hangs_hides_no_result_of_its_own_or_a_later_batch() {
        let local = Ipv4Addr::LOCALHOST;
        let listeners: Vec<TcpListener> = (0..MAX_PARALLEL_ATTEMPTS + 2)
            .map(|_| TcpListener::bind((local, 0)).unwrap())
            .collect();
        let targets: Vec<_> = listeners
            .iter()
            .map(|listener| (local, listener.local_addr().unwrap().port()))
            .collect();

        // With a full backlog, the kernel drops further connection attempts as a firewall would.
        rustix::net::listen(&listeners[0], 0).unwrap();
        let _queued = TcpStream::connect(targets[0]).unwrap();
        let mut expected: ReachabilityByTarget =
            targets.iter().map(|target| (*target, PortReachability::Open)).collect();
        expected.insert(targets[0], PortReachability::Timeout);
        assert_eq!(
            parse_reachability(&run_shell_promptly(&reachability_probe(&targets).script)).unwrap(),
            expected
        );
    }
}
