//! Measures the service gap as a client sees it: another node repeatedly queries the master's
//! version at the virtual IP. The entry point is [`measure_gap`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use remote::{CommandRequest, Connector};

use crate::engine::fleet::ssh_target;
use crate::inventory::model::Node;

/// Polls the master for some seconds, and prints `UPTIME 1` for each response and `UPTIME 0` for
/// each attempt without one within a second. It needs bash for `/dev/tcp`.
///
/// The request is `ANTOAN_GET_VERSION` (10) and the response is `ANTOAN_VERSION` (11); see
/// `MFSCommunication.h`.
const POLL_SCRIPT: &str = r#"vip=$1 port=$2 end=$((SECONDS + $3))
while [ "$SECONDS" -lt "$end" ]; do
  answer=$(timeout 1 bash -c 'exec 3<>"/dev/tcp/$0/$1" && printf "\0\0\0\12\0\0\0\0" >&3 && head -c 4 <&3 | od -An -tx1' "$vip" "$port" 2>/dev/null)
  read -r up _ </proc/uptime
  if [ "$answer" = " 00 00 00 0b" ]; then echo "$up 1"; else echo "$up 0"; fi
  sleep 0.2
done
"#;

/// One poll: the node's uptime in seconds, and whether the master responded.
type GapSample = (f64, bool);

/// Polls the master from `node` until `stop` is set, and returns the longest gap in its responses,
/// in milliseconds. Returns `None` if there was no gap or the probe failed.
pub fn measure_gap(
    connector: &dyn Connector,
    node: &Node,
    vip: &str,
    port: u16,
    stop: &AtomicBool,
) -> Option<u64> {
    let mut transport = connector.connect(&ssh_target(node)).ok()?;
    let mut samples: Vec<GapSample> = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let argv = ["bash", "-c", POLL_SCRIPT, "mfsctl-probe", vip, &port.to_string(), "3"];
        let output =
            transport.run(&CommandRequest::new(argv).with_timeout(Duration::from_secs(20))).ok()?;
        samples.extend(parse_samples(&output.stdout_text()));
    }
    longest_gap_ms(&samples)
}

/// Parses the output of [`POLL_SCRIPT`], and skips malformed lines.
fn parse_samples(text: &str) -> Vec<GapSample> {
    let parse_line = |line: &str| {
        let (at, answered) = line.split_once(' ')?;
        Some((at.parse().ok()?, answered == "1"))
    };
    text.lines().filter_map(parse_line).collect()
}

/// Returns the longest time between two responses that have at least one failed poll between them.
fn longest_gap_ms(samples: &[GapSample]) -> Option<u64> {
    let mut last = None;
    let mut missed = false;
    let mut gap = None;
    for (at, answered) in samples {
        if !answered {
            missed = true;
            continue;
        }

        if missed && let Some(last) = last {
            let gap_ms: f64 = (at - last) * 1000.0;
            gap = gap.max(Some(gap_ms.round() as u64));
        }
        last = Some(*at);
        missed = false;
    }
    gap
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gap_is_between_answers_around_misses() {
        assert_eq!(
            longest_gap_ms(&parse_samples("10.0 1\n10.3 1\n11.4 0\n12.5 0\n13.1 1\n13.4 1\n")),
            Some(2800)
        );
        assert_eq!(
            longest_gap_ms(&parse_samples("10.0 1\n14.3 1\n")),
            None,
            "a slow probe is no gap"
        );
        assert_eq!(
            longest_gap_ms(&parse_samples("10.0 0\n11.0 0\n12.0 1\n")),
            None,
            "nothing is known of the time before"
        );
        assert_eq!(
            longest_gap_ms(&parse_samples("garbage\n1.0 1\n2.0 0\n3.0 1\n4.0 0\n9.0 1\n")),
            Some(6000)
        );
    }

    #[test]
    fn the_probe_is_valid_shell() {
        assert!(
            std::process::Command::new("bash")
                .args(["-n", "-c", POLL_SCRIPT])
                .status()
                .is_ok_and(|s| s.success())
        );
    }
}
