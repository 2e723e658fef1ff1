//! Refuses a repair while a chunkserver or disk that may hold the missing chunks is unavailable.

use std::net::Ipv4Addr;

use moosefs::protocol::files::FileSystemSession;

use crate::error::{Error, ErrorKind, Result};
use crate::health::repair::{
    describe_unavailable_disks, reasons_chunks_may_return, unlisted_chunkservers,
};
use crate::inventory::model::{Cluster, NodeRole};
use crate::workflow::operation::Operation;
use crate::workflow::{daemons, files};

/// Whether a repair has given up any chunk yet.
#[derive(Clone, Copy)]
pub enum RepairProgress {
    NotStarted,
    Partial,
}

/// Refuses if a chunkserver that is not listed in `dead` is unavailable, for example offline or in
/// maintenance. Returns the addresses of the chunkservers that the master knows but the inventory
/// does not.
pub fn check_chunkservers_available(
    cluster: &Cluster,
    files: &mut FileSystemSession,
    dead: &[String],
    progress: RepairProgress,
) -> Result<Vec<(Ipv4Addr, u16)>> {
    let master_report = files.query_master_report()?;
    refuse_if_chunks_may_return(
        &reasons_chunks_may_return(cluster, &master_report, dead),
        progress,
    )?;
    Ok(unlisted_chunkservers(cluster, &master_report))
}

/// Queries the disks of every chunkserver, including `unknown_servers`, and refuses if a disk that
/// is not listed in `dead` may hold chunks that the master cannot see.
pub fn check_disks_available(
    operation: &mut Operation,
    unknown_servers: &[(Ipv4Addr, u16)],
    dead: &[String],
    progress: RepairProgress,
) -> Result<()> {
    refuse_if_chunks_may_return(&find_unavailable_disks(operation, unknown_servers, dead), progress)
}

/// Describes each chunkserver and disk that may hold chunks that the master cannot see, except those
/// in `dead`.
pub fn find_unavailable_storage(operation: &mut Operation, dead: &[String]) -> Result<Vec<String>> {
    let master_report =
        files::with_operation_session(operation, |files| Ok(files.query_master_report()?))?;
    let mut reasons = reasons_chunks_may_return(operation.cluster, &master_report, dead);

    let unknown_servers = unlisted_chunkservers(operation.cluster, &master_report);
    reasons.extend(find_unavailable_disks(operation, &unknown_servers, dead));
    Ok(reasons)
}

fn find_unavailable_disks(
    operation: &mut Operation,
    unknown_servers: &[(Ipv4Addr, u16)],
    dead: &[String],
) -> Vec<String> {
    let mut servers = operation.cluster.names_with_role(NodeRole::Chunkserver);
    servers.retain(|name| !dead.contains(name));
    let mut disk_reports = operation.fleet.query_hosts(&servers, daemons::query_chunkserver_disks);
    for (address, port) in unknown_servers {
        disk_reports.insert(
            address.to_string(),
            daemons::query_unlisted_chunkserver_disks(
                &mut operation.fleet,
                operation.cluster,
                *address,
                *port,
            ),
        );
    }

    describe_unavailable_disks(operation.cluster, &disk_reports, dead)
}

/// Turns the `reasons` why chunks may be missing only temporarily into a refusal. Succeeds if there
/// are none.
fn refuse_if_chunks_may_return(reasons: &[String], progress: RepairProgress) -> Result<()> {
    if reasons.is_empty() {
        return Ok(());
    }
    let reason = format!("chunks may be missing only temporarily:\n  {}", reasons.join("\n  "));
    let error = match progress {
        RepairProgress::NotStarted => Error::refused(reason),
        RepairProgress::Partial => Error::new(
            ErrorKind::Refused,
            format!("stopped before the repair was complete: {reason}"),
        ),
    };
    Err(with_availability_hints(error))
}

/// Adds what to do about unavailable chunkservers and disks.
pub fn with_availability_hints(error: Error) -> Error {
    error
        .hint(
            "bring chunkservers and disks back (`mfsctl status`) and end maintenance (`mfsctl \
             maintenance off NODE`)",
        )
        .hint(
            "if a chunkserver or disk has failed permanently, add --without NODE, or --without \
             NODE:DISK",
        )
}
