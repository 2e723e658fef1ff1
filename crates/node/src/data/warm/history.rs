//! Tracks the changes that the warm process has received, and compares them with changelogs. The
//! main type is [`AppliedHistory`].

use std::collections::BTreeMap;

use failover_core::AppliedChanges;
use moosefs::metadata::ChangelogLine;

/// mfsmaster reads a line into a buffer of 200,000 bytes. It would take the rest of a longer one
/// for the end of the changelog.
const MAX_REPLAYABLE_LINE: usize = 199_990;

/// The changelog lines that the warm process has applied, and what follows from them for its
/// sessions.
pub struct AppliedHistory {
    /// The lines have no newlines.
    pub changes: AppliedChanges<Vec<u8>>,
    /// The time of the last change.
    last_time: u64,
    /// The disconnection time that the warm process has for each session. It is 0 for a session
    /// that has never disconnected.
    sessions: BTreeMap<u32, u64>,
}

impl AppliedHistory {
    /// Begins with saved metadata of `version`, which contain `sessions`.
    pub fn new(version: u64, sessions: BTreeMap<u32, u64>) -> Self {
        Self { changes: AppliedChanges::new(version, None), last_time: 0, sessions }
    }

    pub fn next_id(&self) -> u64 {
        self.changes.next_id()
    }

    pub fn last_time(&self) -> u64 {
        self.last_time
    }

    /// Returns the sessions whose disconnection time is before `earliest`.
    pub fn sessions_disconnected_before(&self, earliest: u64) -> Vec<u32> {
        self.sessions
            .iter()
            .filter(|(_, time)| **time < earliest)
            .map(|(session, _)| *session)
            .collect()
    }

    /// Adds the next change, which the caller must then pass to the warm process.
    ///
    /// # Errors
    /// `text` is not the next change, or mfsmaster could not read it.
    pub fn append(&mut self, text: &[u8]) -> Result<(), String> {
        let is_replayable = text.len() <= MAX_REPLAYABLE_LINE && !text.contains(&b'\n');
        let line = match ChangelogLine::parse(text) {
            Some(line) if is_replayable => line,
            _ => return Err(format!("change {} is damaged or too long", self.next_id())),
        };
        self.changes.append(line.id, text.to_vec()).map_err(|gap| gap.to_string())?;

        self.update_sessions(&line, text);
        self.last_time = line.time;
        Ok(())
    }

    /// Records the effect of a change on the sessions, if it has one.
    fn update_sessions(&mut self, line: &ChangelogLine, text: &[u8]) {
        let number = |digits: &[u8]| std::str::from_utf8(digits).ok()?.parse::<u32>().ok();
        match line.operation {
            "SESADD" => {
                let result = text.rsplit(|byte| *byte == b':').next();
                if let Some(session) = result.and_then(number) {
                    self.sessions.insert(session, 0);
                }
            }
            "SESDISCONNECTED" => {
                if let Some(session) = number(line.arguments) {
                    self.sessions.insert(session, line.time);
                }
            }
            "SESDEL" => {
                if let Some(session) = number(line.arguments) {
                    self.sessions.remove(&session);
                }
            }
            _ => {}
        }
    }

    /// Processes a line from a changelog of the master that has saved the metadata. Returns whether
    /// it is the next change, and was added.
    ///
    /// The change directly before the saved metadata is remembered, so that a history without later
    /// changes can be verified too.
    pub fn follow_master(&mut self, line: &ChangelogLine, text: &[u8]) -> Result<bool, String> {
        let is_last_applied = line.id + 1 == self.next_id();
        if is_last_applied && !self.changes.is_verifiable() {
            self.changes = AppliedChanges::new(self.next_id(), Some(text.to_vec()));
            self.last_time = line.time;
        }

        if line.id < self.next_id() { Ok(false) } else { self.append(text).map(|()| true) }
    }

    /// Processes a line from a changelog on the volume during a comparison. Returns whether it is
    /// the next change, and was added.
    ///
    /// # Errors
    /// The volume has another history, or lacks a change.
    pub fn follow_volume(&mut self, line: &ChangelogLine, text: &[u8]) -> Result<bool, String> {
        let is_new =
            self.changes.compare(line.id, text).map_err(|mismatch| mismatch.to_string())?;
        if is_new { self.append(text).map(|()| true) } else { Ok(false) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(id: u64) -> String {
        format!("{id}: {}|ACCESS({id})", 1_800_000_000 + id)
    }

    /// Returns a history that begins with version 10, and has applied the changes before `next_id`.
    fn history_up_to(next_id: u64) -> AppliedHistory {
        let mut history = AppliedHistory::new(10, BTreeMap::new());
        (10..next_id).for_each(|id| history.append(change(id).as_bytes()).unwrap());
        history
    }

    /// Follows a volume with these lines, and returns whether it matched and the version that was
    /// reached.
    fn follow(
        mut history: AppliedHistory,
        volume: impl Iterator<Item = String>,
    ) -> Result<(bool, u64), String> {
        history.changes.begin_comparison();
        for text in volume {
            history
                .follow_volume(&ChangelogLine::parse(text.as_bytes()).unwrap(), text.as_bytes())?;
        }
        Ok((history.changes.finish_comparison(history.next_id()).is_ok(), history.next_id()))
    }

    #[test]
    fn only_a_volume_that_continues_the_history_is_accepted() {
        assert_eq!(follow(history_up_to(900), (1..950).map(change)), Ok((true, 950)));
        assert_eq!(follow(history_up_to(900), (899..900).map(change)), Ok((true, 900)));
        assert_eq!(follow(history_up_to(900), (1..899).map(change)), Ok((false, 900)));
        assert!(
            follow(history_up_to(900), (900..950).map(change))
                .unwrap_err()
                .contains("change 899, the last one in memory")
        );
        assert!(
            follow(history_up_to(900), (1..920).chain(921..950).map(change))
                .unwrap_err()
                .contains("change 920 is missing")
        );

        for differing in [644, 800, 899] {
            let volume = (1..950)
                .map(|id| if id == differing { format!("{id}: 1|ACCESS(1)") } else { change(id) });
            assert!(
                follow(history_up_to(900), volume)
                    .unwrap_err()
                    .contains(&format!("change {differing} on the volume differs"))
            );
        }
    }

    #[test]
    fn saved_metadata_alone_need_the_change_before_them() {
        assert!(!history_up_to(10).changes.is_verifiable());
        assert!(follow(history_up_to(10), (1..20).map(change)).is_err());
        let mut history = history_up_to(10);
        let text = change(9);
        assert_eq!(
            history.follow_master(&ChangelogLine::parse(text.as_bytes()).unwrap(), text.as_bytes()),
            Ok(false)
        );
        assert_eq!(follow(history, (1..20).map(change)), Ok((true, 20)));
    }

    #[test]
    fn a_line_that_would_end_the_replay_is_refused() {
        let long = format!("10: 1|SETXATTR({})", "x".repeat(MAX_REPLAYABLE_LINE));
        for text in ["9: 1|ACCESS(1)", "11: 1|ACCESS(1)", "10: 1|ACCESS(1)\n(x)", "garbage", &long]
        {
            assert!(history_up_to(10).append(text.as_bytes()).is_err());
        }
    }

    #[test]
    fn sessions_follow_the_changes() {
        let mut history = AppliedHistory::new(1, BTreeMap::from([(1, 0), (2, 0), (3, 900)]));
        for text in [
            "1: 500|SESADD(#1,1,/mnt):4",
            "2: 800|SESDISCONNECTED(1)",
            "3: 801|SESDEL(2)",
            "4: 100|SESDISCONNECTED(3)",
        ] {
            history.append(text.as_bytes()).unwrap();
        }
        assert_eq!(history.sessions_disconnected_before(700), [3, 4]);
    }
}
