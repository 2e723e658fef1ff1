//! Waits until every chunkserver named is connected to the master.

use std::thread::sleep;
use std::time::{Duration, Instant};

use moosefs::protocol::{Chunkserver, Master};

use super::{Daemon, Result, SECOND, journal};

/// Each of `servers` is `NODE=ADDRESS[,ADDRESS]…`, and may connect from any of these.
pub fn wait(master: &Daemon, limit: Duration, servers: &[&str]) -> Result<()> {
    let servers: Vec<(&str, &str)> = servers.iter().map(|word| word.split_once('=').unwrap_or((word, word))).collect();
    let began = Instant::now();
    let (answer, missing) = loop {
        let answer = master.ask(Master::chunkservers).map(|all| all.into_iter().filter(|one| one.connected).collect::<Vec<_>>());
        let missing = servers.iter().filter(|(_, addresses)| !answer.iter().flatten().any(|one| is_at(one, addresses)));
        let missing: Vec<String> = missing.map(|(node, addresses)| format!("{node} ({addresses})")).collect();
        if missing.is_empty() {
            return Ok(());
        }
        if began.elapsed() >= limit {
            break (answer, missing);
        }
        sleep(SECOND);
    };
    let mut lines = vec![format!("not connected after {} s: {}", limit.as_secs(), missing.join(" "))];
    if answer.is_err() {
        lines.push(format!("the master does not answer on {master}"));
    }
    // A machine with several networks may connect from another address.
    let others = answer.iter().flatten().filter(|one| !servers.iter().any(|(_, addresses)| is_at(one, addresses)));
    let others = others.map(|one| one.registered.to_string()).collect::<Vec<_>>().join(", ");
    if !others.is_empty() {
        lines.push(format!(
            "connected from other addresses: {others}; if one of them is missing above, correct its address in the inventory"
        ));
    }
    let denied = journal(&["--since=-5min"], "access denied");
    if !denied.is_empty() {
        lines.push("the master refused a chunkserver: its AUTH_CODE is different".to_owned());
        lines.extend(denied);
    }
    Err(lines.join("\n"))
}

fn is_at(server: &Chunkserver, addresses: &str) -> bool {
    addresses.split(',').filter_map(|word| word.parse().ok()).any(|address| [server.registered, server.address].contains(&address))
}
