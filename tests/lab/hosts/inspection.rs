//! Decides whether a machine may be used for a test that erases it. The entry point is
//! [`inspect_machine`].

use std::fs;

use crate::chaos::runner::unix_time_ms;
use crate::harness::remote_hosts::RemoteHosts;

const SCRIPT: &str = include_str!("inspect.sh");
/// The largest difference from this computer's clock. With a larger one, an outage would not be
/// attributed to its fault.
const MAX_CLOCK_OFFSET_SECS: u64 = 3;

/// What was found on a machine, without changing it.
pub struct InspectedMachine {
    pub hostname: String,
    /// Its system, kernel and architecture, for the report.
    pub description: String,
    /// The reasons why it must not be used.
    pub obstacles: Vec<String>,
}

/// Inspects a machine. Fails if any part of it could not be examined.
pub fn inspect_machine(hosts: &RemoteHosts, node: &str) -> Result<InspectedMachine, String> {
    let machine = hosts.discover(node)?;
    let began_secs = unix_time_ms() / 1000;
    let (code, output) = hosts.run(node, SCRIPT, b"", 120);
    let ended_secs = unix_time_ms() / 1000;
    if code != 0 {
        let last_line = output.lines().last().unwrap_or_default();
        return Err(format!("exit {code}: {last_line}"));
    }

    let values = |key: &str| -> Vec<&str> {
        output.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix(' ')).collect()
    };
    let mut obstacles: Vec<String> = values("data").into_iter().map(str::to_owned).collect();

    let system_disks = values("system-disk");
    for found in &machine.disks {
        let path = found.disk.path.as_str();
        if !found.usage.is_empty() && !system_disks.contains(&path) {
            obstacles.push(format!("{path} is not an empty disk: {}", found.usage.join("; ")));
        }
    }

    let own_boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    let own_boot_id = own_boot_id.map_err(|error| format!("this computer's boot id: {error}"))?;
    if values("boot-id") == [own_boot_id.trim()] {
        obstacles.push("it is this computer, or a container on it".to_owned());
    }
    if values("architecture") != [std::env::consts::ARCH] {
        obstacles.push("it has another CPU architecture than this computer".to_owned());
    }

    let plausible_times = began_secs - MAX_CLOCK_OFFSET_SECS..=ended_secs + MAX_CLOCK_OFFSET_SECS;
    let time: u64 = values("time").concat().parse().map_err(|_| "it did not print its time")?;
    if !plausible_times.contains(&time) {
        let offset = time.abs_diff(ended_secs);
        obstacles.push(format!("its clock differs from this computer's by {offset} s"));
    }

    let description = [vec![machine.os.pretty.as_str()], values("trait")].concat().join(", ");
    Ok(InspectedMachine { hostname: machine.hostname, description, obstacles })
}
