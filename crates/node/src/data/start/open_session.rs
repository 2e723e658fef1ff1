//! Prepares the metadata on a volume that names an open session of memory commit. The entry point is
//! [`prepare_after_session`].

use group_commit::tail::TAIL_CAPACITY;

use crate::data::memory_commit::recovery::OpenSession;
use crate::data::metadata::{MetadataError, StartDecision};
use crate::data::rewind;
use crate::host::alert::{AlertSeverity, raise_alert};
use crate::log_message;
use crate::settings::HaSettings;

/// The most changes in a tail, because no line is shorter than 32 bytes. A start skips that many, so
/// that a metalogger which has the lost ones sees a gap, and downloads the metadata again.
const MAX_LOST_CHANGES: usize = TAIL_CAPACITY as usize / 32;

/// A callback that checks and repairs the metadata for a start. It gets the tail, and the number of
/// changes to skip.
pub type MetadataPreparer<'a> = dyn Fn(Vec<u8>, usize) -> Result<StartDecision, MetadataError> + 'a;

/// Appends the session's tail to the changelog, or else records its loss as a rewind. Only then is
/// the session closed, so an interrupted start does all of this again.
pub fn prepare_after_session(
    settings: &HaSettings,
    session: OpenSession,
    prepare: &MetadataPreparer,
) -> Result<StartDecision, MetadataError> {
    let mut start = prepare(session.tail.clone().unwrap_or_default(), 0)?;

    // Emergency metadata have every change that mfsmaster had in memory.
    let is_complete = session.tail.is_some() && start.has_whole_tail;
    if !is_complete && !start.uses_emergency_metadata {
        let message = format!(
            "metadata: changes from {} on may have been acknowledged from memory, and are lost: \
             check the files that were being written",
            start.version
        );
        rewind::mark_volume(settings)?;
        start = prepare(Vec::new(), MAX_LOST_CHANGES)?;

        log_message(&message);
        raise_alert(AlertSeverity::Critical, "tail-lost", &message);
    }

    session.close(settings)?;
    Ok(start)
}
