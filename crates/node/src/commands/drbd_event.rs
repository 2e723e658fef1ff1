//! DRBD's handlers that only tell people. It waits for the end of some of them.

use super::report::or;
use super::{Done, misuse};
use crate::alert::{Severity, alert};
use crate::log;
use crate::machine::Machine;
use crate::machine::drbd::Volume;
use crate::settings::Settings;

pub(super) fn tell(settings: &Settings, handler: &str) -> Done {
    let what = match handler {
        "split-brain" => "SPLIT BRAIN: both sides changed data, replication stays off until you choose one (mfsctl split-brain show)",
        "initial-split-brain" => "DRBD sees a split brain",
        "pri-lost-after-sb" => "after a split brain the other side was chosen, not this primary",
        "pri-on-incon-degr" => "this primary has no valid data: its disk is inconsistent and the peer is away",
        "local-io-error" => "an I/O error on this node's disk",
        _ => return misuse(format!("drbd-event: unknown handler {handler}")),
    };
    let Volume { role, connection, disk, peer_disk, .. } = Machine::new(&settings.proc).volume(settings);
    let words = format!("{what} ({role}, {connection}, {disk}/{})", or(&peer_disk, "DUnknown"));
    log(&format!("drbd: {words}"));
    alert(Severity::Critical, handler, &words);
    Ok(())
}
