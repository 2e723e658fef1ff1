//! Shows the engine's events as progress bars on a terminal, and as plain lines elsewhere. The
//! entry point is [`ProgressMonitor`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use indexmap::IndexSet;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::format::sanitize_lines;
use super::mask::SecretMasker;
use super::print_message;
use crate::engine::event::{EngineEvent, EngineEventKind};
use crate::step::ActionProgress;

/// Shortest interval between two plain progress lines about a long action.
const MIN_LINE_INTERVAL: Duration = Duration::from_secs(5);
/// Longest interval between two plain progress lines. The log of a nightly job that takes hours
/// shows progress and remains readable.
const MAX_LINE_INTERVAL: Duration = Duration::from_secs(300);
/// How long a wait lasts before its reason is shown. Until then, the reason is a passing state that
/// reads like a fault, such as a standby that is not ready just after a switchover.
const WAIT_REASON_DELAY: Duration = Duration::from_secs(30);
/// Shown in place of a node's name when the whole command is waiting.
const CLUSTER_LABEL: &str = "cluster";
/// Maximum number of hints at the end of a run, so that they fit on a screen.
const MAX_HINTS: usize = 4;

/// The progress bars that are on the terminal. All other output clears them first.
static ACTIVE_DISPLAY: Mutex<Weak<Mutex<ProgressDisplay>>> = Mutex::new(Weak::new());

/// Removes the progress bars from the terminal; the next event draws them again.
///
/// All printing does this implicitly, so only code that continues silently after a wait needs to
/// call it.
pub fn clear_progress_bars() {
    let display = ACTIVE_DISPLAY.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
    if let Some(display) = display
        && let ProgressDisplay::Bars { multi, bars } =
            &mut *display.lock().unwrap_or_else(PoisonError::into_inner)
    {
        // A finished bar that is merely dropped would leave its last line on the terminal.
        bars.values().for_each(ProgressBar::finish_and_clear);
        bars.clear();
        let _ = multi.clear();
    }
}

/// Hides the progress bars while `write` writes to standard error, and then draws them again below
/// its text.
pub(super) fn suspend_bars(write: impl FnOnce()) {
    let Some(display) = ACTIVE_DISPLAY.lock().unwrap_or_else(PoisonError::into_inner).upgrade()
    else {
        return write();
    };
    match &*display.lock().unwrap_or_else(PoisonError::into_inner) {
        ProgressDisplay::Bars { multi, .. } => multi.suspend(write),
        ProgressDisplay::Lines { .. } => write(),
    }
}

/// Shows the progress of a command on each node, with secrets masked, and collects hints about
/// unreachable hosts.
pub struct ProgressMonitor {
    started: Instant,
    verbose: u8,
    masker: SecretMasker,
    name_width: usize,
    display: Arc<Mutex<ProgressDisplay>>,
    /// Hints about hosts that could not be reached, by node name.
    hints: Mutex<BTreeMap<String, String>>,
    /// The wait of the whole command that is being shown.
    wait: Mutex<Option<ClusterWait>>,
}

/// A condition for which the whole command waits.
struct ClusterWait {
    condition: String,
    started: Instant,
}

/// How progress is shown: one bar per node on a terminal, or rate-limited plain lines.
enum ProgressDisplay {
    Bars { multi: MultiProgress, bars: BTreeMap<String, ProgressBar> },
    Lines { last: BTreeMap<String, LastProgressLine> },
}

/// The last plain progress line that was printed for a node.
struct LastProgressLine {
    title: String,
    /// When the first line with this title was printed.
    first_printed: Instant,
    last_printed: Instant,
}

/// Returns the interval between two plain progress lines about an action that has run for
/// `elapsed`: a tenth of that time, within fixed bounds.
fn progress_line_interval(elapsed: Duration) -> Duration {
    (elapsed / 10).clamp(MIN_LINE_INTERVAL, MAX_LINE_INTERVAL)
}

/// Joins the title of a progress line and its note, which may be empty.
fn join_title_and_note(title: &str, note: &str) -> String {
    if note.is_empty() { title.to_owned() } else { format!("{title}: {note}") }
}

impl ProgressMonitor {
    /// Creates a monitor that shows bars if `interactive`, and plain lines otherwise. Node names
    /// are padded to the longest of `nodes`.
    pub fn new<'a>(
        interactive: bool,
        verbose: u8,
        masker: SecretMasker,
        nodes: impl Iterator<Item = &'a str>,
    ) -> Self {
        let width = nodes.map(str::len).max().unwrap_or(0);
        let display = if interactive {
            ProgressDisplay::Bars { multi: MultiProgress::new(), bars: BTreeMap::new() }
        } else {
            ProgressDisplay::Lines { last: BTreeMap::new() }
        };
        let display = Arc::new(Mutex::new(display));
        if interactive {
            *ACTIVE_DISPLAY.lock().unwrap_or_else(PoisonError::into_inner) =
                Arc::downgrade(&display);
        }

        Self {
            started: Instant::now(),
            verbose,
            masker,
            name_width: width,
            display,
            hints: Mutex::default(),
            wait: Mutex::default(),
        }
    }

    /// Shows one event. An event that carries a hint is only stored, for
    /// [`ProgressMonitor::hints_for`].
    pub fn show_event(&self, event: &EngineEvent) {
        if let EngineEventKind::Hint(hint) = &event.kind {
            self.hints
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(event.node.clone(), hint.clone());
            return;
        }
        let mut display = self.display.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *display {
            ProgressDisplay::Bars { multi, bars } => self.update_bar(multi, bars, event),
            ProgressDisplay::Lines { last } => self.print_plain_line(last, event),
        }
    }

    /// Shows that `node` has completed `fraction` (0 to 1) of the task `title`.
    pub fn show_progress(&self, node: &str, title: &str, fraction: f64, note: String) {
        let progress = ActionProgress { fraction: Some(fraction), note };
        self.show_event(&EngineEvent {
            node: node.to_owned(),
            kind: EngineEventKind::Progress { title: title.to_owned(), progress },
        });
    }

    /// Shows that the whole command is waiting for `condition`. The first line of `reason` is added
    /// in verbose mode, or once the wait has lasted for [`WAIT_REASON_DELAY`].
    pub fn show_waiting(&self, condition: &str, reason: &str) {
        let reason = self.reason_to_show(condition, reason, Instant::now());
        self.show_event(&EngineEvent {
            node: CLUSTER_LABEL.to_owned(),
            kind: EngineEventKind::Awaiting { until: condition.to_owned(), now: reason.to_owned() },
        });
    }

    /// Forgets the last wait, so that another one for the same condition begins without its reason.
    pub fn reset_waiting(&self) {
        *self.wait.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Records that the command waits for `condition`, and returns the part of `reason` to show.
    fn reason_to_show<'r>(&self, condition: &str, reason: &'r str, now: Instant) -> &'r str {
        let mut wait = self.wait.lock().unwrap_or_else(PoisonError::into_inner);
        wait.take_if(|wait| wait.condition != condition);
        let wait = wait
            .get_or_insert_with(|| ClusterWait { condition: condition.to_owned(), started: now });

        let is_long = now.duration_since(wait.started) >= WAIT_REASON_DELAY;
        if is_long || self.verbose > 0 { reason.lines().next().unwrap_or_default() } else { "" }
    }

    /// Returns the stored hints for those of `nodes` that could not be reached, without duplicates
    /// and at most `MAX_HINTS`.
    pub fn hints_for<'n>(&self, nodes: impl Iterator<Item = &'n str>) -> Vec<String> {
        let by_node = self.hints.lock().unwrap_or_else(PoisonError::into_inner);
        let hints: IndexSet<&String> = nodes.filter_map(|node| by_node.get(node)).collect();
        hints.into_iter().take(MAX_HINTS).cloned().collect()
    }

    /// Prints a message of the command itself on standard error, above the bars and with secrets
    /// masked.
    pub fn print_note(&self, text: &str) {
        match &*self.display.lock().unwrap_or_else(PoisonError::into_inner) {
            ProgressDisplay::Bars { multi, .. } => {
                drop(multi.println(self.mask_and_sanitize(text)))
            }
            ProgressDisplay::Lines { .. } => print_message(&self.mask_and_sanitize(text)),
        }
    }

    /// Returns whether the last plain progress line of any node has this title.
    #[cfg(test)]
    pub fn has_line(&self, title: &str) -> bool {
        let display = self.display.lock().unwrap_or_else(PoisonError::into_inner);
        let ProgressDisplay::Lines { last } = &*display else { return false };
        last.values().any(|line| line.title == title)
    }

    /// Masks secrets and control characters in text that may come from a node.
    fn mask_and_sanitize(&self, text: &str) -> String {
        sanitize_lines(&self.masker.mask(text))
    }

    /// Prefixes `text` with the elapsed time and the event's node, and masks and sanitizes the
    /// result.
    fn format_event_line(&self, event: &EngineEvent, text: &str) -> String {
        let seconds = self.started.elapsed().as_secs_f64();
        self.mask_and_sanitize(&format!(
            "{seconds:6.1}s {:width$}  {text}",
            event.node,
            width = self.name_width
        ))
    }

    /// Returns the line that an event leaves in the output permanently, or `None` if the event is
    /// only transient progress.
    fn permanent_line(&self, event: &EngineEvent) -> Option<String> {
        let text = match &event.kind {
            EngineEventKind::Unknown(reason) => format!("UNREACHABLE: {reason}"),
            EngineEventKind::SurveyFailed(reason) => format!("STATE NOT KNOWN: {reason}"),
            EngineEventKind::Failed { stage, title, reason } => {
                format!("FAILED {stage}: {title}\n    {reason}")
            }
            EngineEventKind::Blocked { stage, by } => format!("not done: {stage}, because of {by}"),
            EngineEventKind::Done { stage, title, skipped: None, elapsed } => {
                format!("{stage}: {title} ({:.1} s)", elapsed.as_secs_f64())
            }
            EngineEventKind::Done { stage, title, skipped: Some(condition), .. }
                if self.verbose > 0 =>
            {
                format!("{stage}: not needed: {title} (only if {condition})")
            }
            EngineEventKind::Progress {
                title,
                progress: ActionProgress { fraction: None, note },
            } => format!("{title}: {note}"),
            EngineEventKind::Connected(elapsed) if self.verbose > 0 => {
                format!("connected ({:.2} s)", elapsed.as_secs_f64())
            }
            EngineEventKind::Observed(elapsed) if self.verbose > 0 => {
                format!("observed ({:.2} s)", elapsed.as_secs_f64())
            }
            _ => return None,
        };
        Some(self.format_event_line(event, &text))
    }

    /// Updates the bar of the event's node, creating it if necessary. Failures, notes and, in
    /// verbose mode, all permanent lines are also printed above the bars.
    fn update_bar(
        &self,
        multi: &MultiProgress,
        bars: &mut BTreeMap<String, ProgressBar>,
        event: &EngineEvent,
    ) {
        let important = match &event.kind {
            EngineEventKind::Unknown(_)
            | EngineEventKind::SurveyFailed(_)
            | EngineEventKind::Failed { .. }
            | EngineEventKind::Blocked { .. } => true,
            EngineEventKind::Progress { progress, .. } => progress.fraction.is_none(),
            _ => false,
        };
        if let Some(line) = self.permanent_line(event).filter(|_| important || self.verbose > 0) {
            let _ = multi.println(line);
        }

        let bar = bars.entry(event.node.clone()).or_insert_with(|| {
            let bar = multi.add(ProgressBar::new_spinner());
            if let Ok(style) = ProgressStyle::with_template("{spinner} {prefix}  {wide_msg}") {
                bar.set_style(style);
            }
            bar.set_prefix(format!("{:width$}", event.node, width = self.name_width));
            bar.enable_steady_tick(Duration::from_millis(120));
            bar
        });

        match &event.kind {
            EngineEventKind::Connecting => bar.set_message("connecting"),
            EngineEventKind::Connected(_) => bar.set_message("reading facts"),
            EngineEventKind::Observed(_) => bar.set_message("facts collected"),
            EngineEventKind::Waiting { stage, dependency: for_ } => {
                bar.set_message(format!("{stage}: waiting for {for_}"))
            }
            EngineEventKind::Started { stage, title } => {
                bar.set_message(self.mask_and_sanitize(&format!("{stage}: {title}")))
            }
            EngineEventKind::Progress {
                title,
                progress: ActionProgress { fraction: Some(fraction), note },
            } => {
                let filled = (f64::clamp(*fraction, 0.0, 1.0) * 20.0) as usize;
                bar.set_message(format!(
                    "[{}{}] {title}: {}",
                    "█".repeat(filled),
                    "░".repeat(20 - filled),
                    self.mask_and_sanitize(note)
                ));
            }
            EngineEventKind::Progress { progress, .. } => {
                bar.set_message(self.mask_and_sanitize(&progress.note))
            }
            EngineEventKind::Awaiting { until, now } => {
                let line = join_title_and_note(&format!("waiting until {until}"), now);
                bar.set_message(self.mask_and_sanitize(&line))
            }
            EngineEventKind::Done { .. } | EngineEventKind::Hint(_) => {}
            EngineEventKind::Unknown(_) => bar.abandon_with_message("unreachable"),
            EngineEventKind::SurveyFailed(_) => bar.abandon_with_message("state not known"),
            EngineEventKind::Failed { stage, .. } => {
                bar.abandon_with_message(format!("failed at {stage}"))
            }
            EngineEventKind::Blocked { stage, .. } => {
                bar.abandon_with_message(format!("stopped before {stage}"))
            }
            EngineEventKind::Finished => bar.finish(),
        }
    }

    /// Prints an event as a plain line. Progress and waiting are rate-limited for each node by
    /// [`progress_line_interval`].
    fn print_plain_line(&self, last: &mut BTreeMap<String, LastProgressLine>, event: &EngineEvent) {
        if let Some(line) = self.permanent_line(event) {
            return print_message(&line);
        }
        let (title, note) = match &event.kind {
            EngineEventKind::Progress { title, progress } => (title.clone(), &progress.note),
            EngineEventKind::Awaiting { until, now } => (format!("waiting until {until}"), now),
            _ => return,
        };
        let before = last.get(&event.node);
        let is_repetition = note.is_empty() && before.is_some_and(|line| line.title == title);
        if is_repetition {
            return;
        }

        let begun = before
            .filter(|line| line.title == title)
            .map_or_else(Instant::now, |line| line.first_printed);

        if before.is_none_or(|line| {
            line.last_printed.elapsed() >= progress_line_interval(begun.elapsed())
        }) {
            print_message(&self.format_event_line(event, &join_title_and_note(&title, note)));
            last.insert(
                event.node.clone(),
                LastProgressLine { title, first_printed: begun, last_printed: Instant::now() },
            );
        }
    }
}

impl Drop for ProgressMonitor {
    fn drop(&mut self) {
        clear_progress_bars();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_without_a_fraction_leaves_a_permanent_line() {
        let monitor = ProgressMonitor::new(
            false,
            0,
            SecretMasker::new(&crate::step::testing::reference_cluster()),
            std::iter::once("node1"),
        );
        let line = |fraction| {
            let progress = ActionProgress { fraction, note: "node2 loads the metadata".to_owned() };
            monitor.permanent_line(&EngineEvent {
                node: "node1".to_owned(),
                kind: EngineEventKind::Progress { title: "wait".to_owned(), progress },
            })
        };

        assert!(
            line(None)
                .is_some_and(|line| line.ends_with("s node1  wait: node2 loads the metadata"))
        );
        assert_eq!(line(Some(0.5)), None);
    }

    #[test]
    fn a_node_whose_answer_cannot_be_read_is_not_called_unreachable() {
        let cluster = crate::step::testing::reference_cluster();
        let monitor =
            ProgressMonitor::new(false, 0, SecretMasker::new(&cluster), std::iter::once("node1"));
        let sink = |event: EngineEvent| {
            assert!(
                monitor
                    .permanent_line(&event)
                    .unwrap()
                    .ends_with("node1  STATE NOT KNOWN: no JSON")
            )
        };

        crate::engine::fleet::report_facts(
            &cluster.nodes[0],
            &mut Default::default(),
            Instant::now(),
            &sink,
            &Err("no JSON".to_owned()),
        );
    }

    #[test]
    fn long_actions_print_a_bounded_number_of_lines() {
        let lines = |hours: u64| {
            let mut count = 0;
            let mut last = None;
            for now in (0..hours * 3600).map(Duration::from_secs) {
                if last.is_none_or(|last| now - last >= progress_line_interval(now)) {
                    count += 1;
                    last = Some(now);
                }
            }
            count
        };

        assert!(
            (30..80).contains(&lines(1)) && (100..250).contains(&lines(12)),
            "{} {}",
            lines(1),
            lines(12)
        );
    }

    #[test]
    fn cluster_wide_wait_is_printed() {
        let monitor = ProgressMonitor::new(
            false,
            0,
            SecretMasker::new(&crate::step::testing::reference_cluster()),
            std::iter::once("node1"),
        );
        monitor.show_waiting("every chunk has its copies again", "9 under goal");
        assert!(monitor.has_line("waiting until every chunk has its copies again"));
    }

    #[test]
    fn only_a_long_or_verbose_wait_shows_its_reason() {
        let cluster = crate::step::testing::reference_cluster();
        let new_monitor = |verbose| {
            ProgressMonitor::new(false, verbose, SecretMasker::new(&cluster), std::iter::empty())
        };
        let start = Instant::now();
        let late = start + WAIT_REASON_DELAY;
        assert_eq!(new_monitor(1).reason_to_show("ready", "resync", start), "resync");

        let monitor = new_monitor(0);
        assert_eq!(monitor.reason_to_show("ready", "resync", start), "");
        assert_eq!(monitor.reason_to_show("ready", "resync\nmore", late), "resync");

        monitor.reset_waiting();
        assert_eq!(monitor.reason_to_show("ready", "resync", late), "");
        assert_eq!(monitor.reason_to_show("warm", "loading", late + WAIT_REASON_DELAY), "");
    }
}
