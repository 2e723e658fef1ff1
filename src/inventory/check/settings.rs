//! Free settings of MooseFS's daemons: only what the daemon knows, for it ignores the rest without a word.

use crate::inventory::daemon::Daemon;
use crate::inventory::diagnostic::Findings;
use crate::inventory::document::Document;
use crate::inventory::model::{Layer, NodePart, PlacedSettings};
use crate::inventory::setting;

/// Every free setting is one that its daemon has, in the version wanted.
pub fn known(doc: &Document, findings: &mut Findings) {
    let Some(moosefs) = &doc.moosefs else { return };
    let version = moosefs.values.version;
    let mut check = |daemon: Daemon, settings: &PlacedSettings| {
        for (key, set) in settings {
            if let Err(fault) = daemon.check(version, key, &set.value) {
                findings.error(set.at, fault.found, fault.fix);
            }
            // Earlier inventories may have them, and their clusters serve.
            if let Some((number, fix)) = setting::misread(version, key, &set.value) {
                findings.warn(set.at, format!("{} reads {key} = {} as {number}", daemon.program(), set.value), fix);
            }
            if let Some(fix) = Daemon::keeps_from_starting(version, key, &set.value) {
                let message = format!("mfsmaster does not start with {key} = {}, and while it runs, it only ignores that", set.value);
                findings.warn(set.at, message, fix);
            }
            // A chunkserver sends something every third of that, and only by the answer it learns that a master without power is gone.
            // Without one of its own it has the master's (`masterconn_master_ack` in mfschunkserver/masterconn.c).
            let timeouts = [(Daemon::Chunkserver, "MASTER_TIMEOUT"), (Daemon::Master, "MATOCS_TIMEOUT")];
            let patient = |seconds: &u32| timeouts.contains(&(daemon, key.as_str())) && *seconds > 10;
            if let Some(seconds) = set.value.parse().ok().filter(patient) {
                let message = format!("{key} = {seconds}: after a power cut of a master, chunks may be away for {} seconds", seconds / 3);
                findings.warn(set.at, message, "leave it out: it is 10 then");
            }
            let fix = match key.as_str() {
                "RESERVE_SPACE" => "write 5GiB or 5%",
                "HDD_LEAVE_SPACE_DEFAULT" => "write 5GiB",
                _ => continue,
            };
            if set.value.parse().is_ok_and(|bytes: u64| (1..1 << 20).contains(&bytes)) {
                findings.warn(set.at, format!("{key} has no unit: {} bytes reserve nothing", set.value), fix);
            }
        }
    };
    check(Daemon::Master, &moosefs.master);
    let layers = doc.groups.iter().map(|g| &g.layer).chain(doc.nodes.iter().map(|n| &n.layer));
    for Layer { chunkserver, metalogger, .. } in [&doc.shared].into_iter().chain(layers) {
        check(Daemon::Chunkserver, chunkserver);
        check(Daemon::Metalogger, metalogger);
    }
    if let Some((key, message, fix)) = setting::unusable_networks(|key| moosefs.master.get(key).map(|set| set.value.as_str())) {
        findings.warn(moosefs.master[key].at, message, fix);
    }
    for key in ["MATOML_LISTEN_HOST", "MATOCS_LISTEN_HOST", "MATOCL_LISTEN_HOST"] {
        let Some(set) = moosefs.master.get(key) else { continue };
        let own = |node: &&NodePart| node.address.as_ref().is_some_and(|address| set.value == address.value.to_string());
        if let Some(node) = doc.nodes.iter().find(own) {
            let name = &node.name.value;
            findings.warn(
                set.at,
                format!("{key} = {} is the address of {name:?}: mfsmaster cannot start on the other master", set.value),
                "leave it out: both masters have the same settings",
            );
        }
    }
}
