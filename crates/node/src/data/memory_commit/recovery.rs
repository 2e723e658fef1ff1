//! Gets the tail of the session that the volume names, before a start of mfsmaster. The entry point
//! is [`recover_tail`].

use std::time::Duration;

use failover_core::{TailChoice, TailSearch, choose_tail};
use node_files::ha;

use super::tails;
use crate::data::metadata::base;
use crate::host::{files, wait};
use crate::log_message;
use crate::quorum::peer_channel::tail::{self, SessionId};
use crate::settings::HaSettings;

/// How long a start waits for a peer that does not answer. The peer may be able to serve instead.
const PEER_WAIT: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A session that the volume names, because its last changes may not have been flushed.
pub struct OpenSession {
    id: SessionId,
    /// Its changelog lines, or `None` if they are lost.
    pub tail: Option<Vec<u8>>,
}

/// Returns the session that the volume names, if it needs a recovery.
///
/// # Errors
/// Why mfsmaster must not start yet.
pub fn recover_tail(settings: &HaSettings) -> Result<Option<OpenSession>, String> {
    let marker = settings.path_of(ha::MEMORY_SESSION);
    let text = files::read_optional(&marker)
        .map_err(|error| format!("cannot read {}: {error}", marker.display()))?;
    let Some(text) = text else { return Ok(None) };
    // Neither master has the tail of a damaged ID.
    let id = SessionId::parse(text.trim()).unwrap_or(SessionId::UNKNOWN);

    // Only a clean stop or a restore leaves `metadata.mfs`, and either comes after the session.
    if base::find_newest_base(&settings.data_path, None).1.is_some() {
        return Ok(Some(OpenSession { id, tail: Some(Vec::new()) }));
    }

    let tail = wait::for_value(PEER_WAIT, RETRY_INTERVAL, || search_both_masters(settings, id));
    let mut session = OpenSession { id, tail: None };
    session.tail = tail.ok_or_else(|| {
        session.await_operator(
            settings,
            &format!(
                "the last changes may be only in the memory of {}, which does not answer",
                settings.peer
            ),
        )
    })?;
    Ok(Some(session))
}

/// Looks for the tail once. Returns `None` if the start has to wait, and `Some(None)` if the tail
/// is given up.
pub(super) fn search_both_masters(settings: &HaSettings, id: SessionId) -> Option<Option<Vec<u8>>> {
    let classify = |answer: &Option<Option<Vec<u8>>>| match answer {
        Some(Some(_)) => TailSearch::Found,
        Some(None) => TailSearch::Lost,
        None => TailSearch::Unknown,
    };
    let own = tails::find_tail(settings, id)
        .inspect_err(|error| log_message(&format!("memory commit: no own tail: {error}")))
        .ok();
    let mut peers = None;
    let ask_peer = || {
        peers = tail::request_tail(settings, id, REQUEST_TIMEOUT);
        classify(&peers)
    };

    match choose_tail(classify(&own), ask_peer, is_loss_accepted(settings, id)) {
        TailChoice::UseOwn => own,
        TailChoice::UsePeers => peers,
        TailChoice::GiveUp => Some(None),
        TailChoice::Wait => None,
    }
}

fn is_loss_accepted(settings: &HaSettings, id: SessionId) -> bool {
    files::read_first_line(&settings.path_of(ha::TAIL_GIVEN_UP)) == Some(id.to_string())
}

impl OpenSession {
    /// Records for `status` and `give-up-tail` that the start is refused for `reason`. Returns the
    /// message of that refusal.
    fn await_operator(&self, settings: &HaSettings, reason: &str) -> String {
        let record = format!("{} {reason}", self.id);
        let _ = files::write_atomically(&settings.path_of(ha::TAIL_AWAITED), &record);
        format!("{reason}: see mfsctl status")
    }

    /// Removes the session from the volume, whose changelog is complete and flushed.
    pub fn close(self, settings: &HaSettings) -> Result<(), String> {
        let marker = settings.path_of(ha::MEMORY_SESSION);
        files::remove_if_exists(&marker)
            .and_then(|()| files::sync_parent_directory(&marker))
            .map_err(|error| format!("cannot remove {}: {error}", marker.display()))?;

        stop_awaiting_tail(settings);
        Ok(())
    }
}

/// Returns the ID of the session for whose tail a start was refused, and the reason.
pub fn read_awaited_tail(settings: &HaSettings) -> Option<(String, String)> {
    let record = files::read_first_line(&settings.path_of(ha::TAIL_AWAITED))?;
    record.split_once(' ').map(|(id, reason)| (id.to_owned(), reason.to_owned()))
}

/// Forgets that a start was refused for a tail. The next one finds out again.
pub fn stop_awaiting_tail(settings: &HaSettings) {
    let _ = files::remove_if_exists(&settings.path_of(ha::TAIL_AWAITED));
}

/// Lets the next start go ahead without the awaited tail. No later session is affected.
///
/// # Errors
/// No tail is awaited, or the decision cannot be recorded.
pub fn give_up_awaited_tail(settings: &HaSettings) -> Result<(), String> {
    let (id, _) = read_awaited_tail(settings).ok_or("no start waits for the last changes")?;
    let path = settings.path_of(ha::TAIL_GIVEN_UP);
    files::write_atomically(&path, &id)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}
