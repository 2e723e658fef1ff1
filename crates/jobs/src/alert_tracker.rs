//! Turns a series of health checks into alerts and resolutions. The main type is [`AlertTracker`].
//!
//! It counts checks instead of reading a clock, so neither a clock that jumps nor the time of an
//! outage triggers a first alert. A critical alert is repeated after a promotion, when it gets much
//! worse, and daily.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::calendar::DAY;
use crate::problems::{DataHealthProblem, ProblemKind};

/// The timer starts a check every 15 seconds.
const CHECKS_PER_MINUTE: u32 = 4;
/// How many checks in a row must find a problem before it is reported, and must not find it before
/// it is resolved.
const CONFIRMATION_CHECKS: u32 = CHECKS_PER_MINUTE;
/// How long a problem may last after the end of what explained it, such as while chunks are
/// replicated after a reboot.
const RECOVERY_CHECKS: u32 = 15 * CHECKS_PER_MINUTE;
/// A problem that returns this soon is flapping. It is reported once more, and is then resolved
/// only after it was absent for this long.
const FLAPPING_CHECKS: u32 = 60 * CHECKS_PER_MINUTE;
/// A problem is much worse when its magnitude has grown by this factor.
const ESCALATION_FACTOR: u64 = 10;

/// The result of one health check. A subject is the name of a node, or `cluster`.
#[derive(Debug, Default)]
pub struct HealthObservation {
    /// Identifies the master and its boot. An alert that another observer has queued may never have
    /// been delivered.
    pub observer: String,
    /// The problems that were found, each with its subject.
    pub problems: Vec<(String, DataHealthProblem)>,
    /// The subjects and kinds for which it proves nothing that no problem was found, such as the
    /// disks of an absent chunkserver.
    pub unknown: BTreeSet<(String, ProblemKind)>,
    /// The subjects and kinds of problems that planned work or another alert explains.
    pub explained: BTreeSet<(String, ProblemKind)>,
}

impl HealthObservation {
    pub fn add(&mut self, subject: &str, problems: impl IntoIterator<Item = DataHealthProblem>) {
        self.problems.extend(problems.into_iter().map(|problem| (subject.to_owned(), problem)));
    }

    pub fn mark_unknown(&mut self, subject: &str, kinds: &[ProblemKind]) {
        self.unknown.extend(kinds.iter().map(|kind| (subject.to_owned(), *kind)));
    }
}

/// An alert or a resolution for all problems of one kind that have begun or ended together.
#[derive(Debug, PartialEq, Eq)]
pub struct HealthNotification {
    pub kind: ProblemKind,
    pub is_resolved: bool,
    /// `SUBJECT: MESSAGE` for each problem.
    pub lines: Vec<String>,
}

/// The problems that are pending, reported or recently resolved. The standby keeps a copy, so that
/// a failover repeats no warning.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AlertTracker {
    /// Grows with each change, like the revision of a job's record.
    pub revision: i64,
    problems: BTreeMap<String, TrackedProblem>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct TrackedProblem {
    subject: String,
    problem: DataHealthProblem,
    is_reported: bool,
    /// Who has queued the last alert, and when.
    #[serde(default)]
    reported_by: String,
    #[serde(default)]
    reported_at: i64,
    /// Whether it was reported and resolved before.
    was_resolved: bool,
    /// How many more checks must find it before it is reported.
    checks_until_alert: u32,
    /// How many checks in a row have not found it.
    clean_checks: u32,
}

impl TrackedProblem {
    /// Counts a check that has found the problem, and returns whether it is to be reported now.
    fn count_presence(
        &mut self,
        problem: DataHealthProblem,
        is_explained: bool,
        observer: &str,
        now: i64,
    ) -> bool {
        self.clean_checks = 0;
        let is_due = if self.is_reported {
            self.needs_repetition(&problem, observer, now)
        } else {
            self.checks_until_alert = if is_explained {
                RECOVERY_CHECKS
            } else {
                self.checks_until_alert.saturating_sub(1)
            };
            self.checks_until_alert == 0
        };

        if is_due {
            self.problem = problem;
            self.is_reported = true;
            self.reported_by = observer.to_owned();
            self.reported_at = now;
        }
        is_due
    }

    fn needs_repetition(&self, current: &DataHealthProblem, observer: &str, now: i64) -> bool {
        let is_much_worse = current.magnitude / ESCALATION_FACTOR >= self.problem.magnitude.max(1);
        let is_a_day_old = now.abs_diff(self.reported_at) >= DAY.unsigned_abs();
        current.kind.is_critical()
            && (observer != self.reported_by || is_much_worse || is_a_day_old)
    }

    /// Counts a check that has not found the problem, and returns whether it is resolved now.
    fn count_absence(&mut self) -> bool {
        self.checks_until_alert = CONFIRMATION_CHECKS;
        self.clean_checks = self.clean_checks.saturating_add(1);
        let is_resolved = self.is_reported
            && self.clean_checks
                >= if self.was_resolved { FLAPPING_CHECKS } else { CONFIRMATION_CHECKS };
        if is_resolved {
            self.is_reported = false;
            self.was_resolved = true;
        }
        is_resolved
    }

    fn can_be_forgotten(&self) -> bool {
        !self.is_reported
            && self.clean_checks >= if self.was_resolved { FLAPPING_CHECKS } else { 1 }
    }
}

impl AlertTracker {
    /// Records one health check, and returns what is to be sent.
    pub fn update(&mut self, observation: HealthObservation, now: i64) -> Vec<HealthNotification> {
        let before = self.problems.clone();
        let mut found = BTreeMap::new();
        for (subject, problem) in observation.problems {
            let key = format!("{} {subject} {}", problem.kind.id(), problem.item);
            found.insert(key.clone(), problem.clone());
            let new = TrackedProblem {
                subject,
                problem,
                is_reported: false,
                reported_by: String::new(),
                reported_at: 0,
                was_resolved: false,
                checks_until_alert: CONFIRMATION_CHECKS,
                clean_checks: 0,
            };
            self.problems.entry(key).or_insert(new);
        }

        let mut changes: BTreeMap<(bool, ProblemKind), Vec<String>> = BTreeMap::new();
        for (key, tracked) in &mut self.problems {
            let scope = (tracked.subject.clone(), tracked.problem.kind);
            let has_changed = match found.remove(key) {
                Some(problem) => tracked.count_presence(
                    problem,
                    observation.explained.contains(&scope),
                    &observation.observer,
                    now,
                ),
                None => !observation.unknown.contains(&scope) && tracked.count_absence(),
            };
            if has_changed {
                let line = format!("{}: {}", tracked.subject, tracked.problem.message);
                changes.entry((!tracked.is_reported, tracked.problem.kind)).or_default().push(line);
            }
        }

        self.problems.retain(|_, tracked| !tracked.can_be_forgotten());
        if self.problems != before {
            self.revision = now.max(self.revision.saturating_add(1));
        }

        changes
            .into_iter()
            .map(|((is_resolved, kind), lines)| HealthNotification { kind, is_resolved, lines })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problems::metalogger_away;

    /// Plays one check for each character: `x` finds a problem on two nodes, `e` finds it
    /// explained, `?` cannot tell, and `.` finds none. Returns the number of each check that sends
    /// something, negative for a resolution.
    fn play(checks: &str) -> Vec<i64> {
        let mut tracker = AlertTracker::default();
        let mut sent = Vec::new();
        for (number, check) in (1..).zip(checks.chars()) {
            let mut observation = HealthObservation::default();
            for node in ["a", "b"] {
                let scope = (node.to_owned(), ProblemKind::MetaloggerAway);
                observation.add(node, matches!(check, 'x' | 'e').then(metalogger_away));
                observation.unknown.extend((check == '?').then(|| scope.clone()));
                observation.explained.extend((check == 'e').then_some(scope));
            }
            for notification in tracker.update(observation, 0) {
                assert_eq!(notification.lines.len(), 2);
                sent.push(if notification.is_resolved { -number } else { number });
            }
        }
        sent
    }

    #[test]
    fn only_a_lasting_problem_is_reported_and_it_is_resolved_once() {
        assert_eq!(play("xxx.xxx.xxx"), [0; 0]);
        assert_eq!(play("xxxxxx...x........"), [4, -14]);
    }

    #[test]
    fn only_a_critical_alert_is_repeated_after_a_promotion_an_escalation_or_a_day() {
        let checks = [
            ("a", 1, 0),
            ("a", 9, 0),
            ("b", 9, 0),
            ("b", 89, 0),
            ("b", 90, 0),
            ("b", 1, DAY - 1),
            ("b", 1, DAY),
            ("b", 1, DAY),
        ];

        for (kind, expected) in [
            (ProblemKind::ChunksMissing, [1, 0, 1, 0, 1, 0, 1, 0]),
            (ProblemKind::SpaceLow, [1, 0, 0, 0, 0, 0, 0, 0]),
        ] {
            let mut tracker = AlertTracker::default();
            let mut count_alerts = |(observer, magnitude, now): (&str, u64, i64)| {
                let mut observation = HealthObservation {
                    observer: observer.to_owned(),
                    ..HealthObservation::default()
                };
                observation
                    .add("cluster", [DataHealthProblem { kind, magnitude, ..metalogger_away() }]);
                tracker.update(observation, now).len()
            };

            assert_eq!([checks[0]; 3].map(&mut count_alerts), [0; 3]);
            assert_eq!(checks.map(count_alerts), expected, "{kind:?}");
        }
    }

    #[test]
    fn an_unknown_state_neither_raises_nor_resolves_an_alert() {
        assert_eq!(play("xx????xx????????...."), [8, -20]);
    }

    #[test]
    fn an_explained_problem_is_reported_only_if_it_outlasts_the_recovery() {
        assert_eq!(play(&("e".repeat(1000) + &"x".repeat(100))), [1060]);
        assert_eq!(play("ee.xxxx"), [7]);
    }

    #[test]
    fn a_flapping_node_sends_two_alerts_and_is_forgotten_after_a_quiet_hour() {
        assert_eq!(
            play(&("xxxxx.....".repeat(100) + &".".repeat(300) + "xxxx....")),
            [4, -9, 14, -1235, 1304, -1308]
        );
    }
}
