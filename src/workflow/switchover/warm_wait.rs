//! Delays a planned move until the standby has loaded the metadata. The entry point is
//! [`wait_for_warm_standby`].

use std::time::{Duration, Instant};

use crate::error::{Error, Result};
use crate::health::warm_standby::WarmStandbyView;
use crate::workflow::observe::{ClusterSnapshot, take_snapshot};
use crate::workflow::operation::Operation;

/// The option of the commands that wait.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct WarmWaitOptions {
    /// Do not wait for a warm standby that is still loading; clients then wait for the load
    #[arg(long)]
    pub cold: bool,
}

/// A standby that cannot catch up with the master must not prevent the move.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);

/// Waits while the standby is becoming warm, and updates `snapshot`. A standby that ends up cold is
/// no error.
pub fn wait_for_warm_standby(
    operation: &mut Operation,
    snapshot: &mut ClusterSnapshot,
) -> Result<()> {
    let started_at = Instant::now();
    let mode = operation.cluster.ha.warm_standby;
    let find_warming = |snapshot: &ClusterSnapshot| {
        WarmStandbyView::of_standby(&snapshot.report)
            .filter(|standby| standby.is_worth_waiting_for(mode, started_at.elapsed()))
    };
    let Some(standby) = find_warming(snapshot) else { return Ok(()) };

    let node = &standby.node;
    operation.monitor.print_note(&format!(
        "{node} is becoming warm; to move at once, press Ctrl-C and run the command with --cold"
    ));
    let waited = operation.wait_until(&format!("{node} is warm"), LOAD_TIMEOUT, |operation, _| {
        *snapshot = take_snapshot(operation);
        find_warming(snapshot).map_or(Ok(()), |standby| Err(standby.reason))
    });

    match waited {
        Err(_) if operation.interrupt.is_requested() => {
            return Err(Error::interrupted_before_change());
        }
        Err(reason) if started_at.elapsed() < LOAD_TIMEOUT => return Err(Error::failed(reason)),
        Err(reason) => {
            operation.monitor.print_note(&format!("warning: {reason}; it will start cold"))
        }
        Ok(()) => {}
    }
    Ok(())
}
