//! Gives the trial of a daemon a network of its own. The entry point is [`enter_isolated_network`].

use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};

use super::subprocess::run_with_timeout;

/// Moves the calling thread into a new network namespace with `addresses` on loopback.
pub fn enter_isolated_network(addresses: &[String]) -> Result<(), String> {
    let ip =
        |args: &[&str]| run_with_timeout(Duration::from_secs(30), Command::new("ip").args(args));
    let isolated = unshare(CloneFlags::CLONE_NEWNET).map_err(|reason| format!("unshare: {reason}"));
    let isolated = isolated.and_then(|()| ip(&["link", "set", "lo", "up"]));
    isolated.map_err(|reason| {
        format!("a network of its own is not possible here: {}", reason.replace('\n', " "))
    })?;
    for address in addresses.iter().filter(|address| *address != "127.0.0.1") {
        let _ = ip(&["address", "add", address, "dev", "lo"]);
    }
    Ok(())
}
