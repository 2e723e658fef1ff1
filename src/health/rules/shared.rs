//! Connects the rules that the active master also applies for its alerts to the catalogue. The
//! entry point is [`definition_of`].

use jobs::problems::ProblemKind;

use crate::health::catalogue::{FindingDefinition, moosefs, pair, scheduler};

type CatalogueEntry = &'static FindingDefinition;

/// Returns the finding that `status` reports for a problem of this kind.
pub fn definition_of(kind: ProblemKind) -> CatalogueEntry {
    match kind {
        ProblemKind::ChunkserverAway => &moosefs::CHUNKSERVER_AWAY,
        ProblemKind::ChunkserverNeverSeen => &moosefs::CHUNKSERVER_NEVER_SEEN,
        ProblemKind::MetaloggerAway => &moosefs::METALOGGER_AWAY,
        ProblemKind::DiskDamaged => &moosefs::DISK_DAMAGED,
        ProblemKind::DisksUnknown => &moosefs::DISKS_UNKNOWN,
        ProblemKind::ChunksMissing => &moosefs::CHUNKS_MISSING,
        ProblemKind::ChunksEndangered => &moosefs::CHUNKS_ENDANGERED,
        ProblemKind::SpaceLow => &moosefs::SPACE_LOW,
        ProblemKind::SpaceFull => &moosefs::SPACE_FULL,
        ProblemKind::ChunkserverFull => &moosefs::CHUNKSERVER_FULL,
        ProblemKind::QuotaLow => &moosefs::QUOTA_LOW,
        ProblemKind::QuotaFull => &moosefs::QUOTA_FULL,
        ProblemKind::VolumeCopiesDiffer => &pair::DRBD_VERIFY_DIFFERS,
        ProblemKind::BackupFailed => &scheduler::BACKUP_FAILED,
        ProblemKind::BackupOverdue => &scheduler::BACKUP_OVERDUE,
        ProblemKind::JobFailed => &scheduler::JOB_FAILED,
        ProblemKind::JobOverdue => &scheduler::JOB_OVERDUE,
        ProblemKind::BackupDiskFull => &scheduler::BACKUP_DISK_FULL,
        ProblemKind::CopiesInFuture => &scheduler::COPIES_IN_FUTURE,
        ProblemKind::ExpiryPaused => &scheduler::EXPIRY_PAUSED,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Severity;

    #[test]
    fn each_alert_has_the_id_and_the_severity_of_its_finding() {
        for kind in ProblemKind::ALL {
            let definition = definition_of(*kind);
            let severity = if kind.is_critical() { Severity::Critical } else { Severity::Warning };
            assert_eq!((definition.id, definition.severity), (kind.id(), severity));
        }
    }
}
