//! Events become bars on a terminal and plain lines elsewhere; one place decides.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use indexmap::IndexSet;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

use super::format::clean_lines;
use super::mask::Masker;
use super::say;
use crate::engine::event::{Event, EventKind};
use crate::step::Progress;

/// Shortest time between two plain lines about a long action.
const EVERY: Duration = Duration::from_secs(5);
/// The longest, for what takes hours: the log of a nightly job shows that it goes on, and can still be read.
const SELDOM: Duration = Duration::from_secs(300);
/// Stands in the place of a node where all are waited for.
const CLUSTER: &str = "cluster";
/// Most pieces of advice at the end of a run: it has to fit on a screen.
const MOST_ADVICE: usize = 4;

/// The bars that are on the terminal: whatever else is printed takes them away first.
static ON_SCREEN: Mutex<Weak<Mutex<Shown>>> = Mutex::new(Weak::new());

/// Takes the bars away; the next event brings them back. Only what goes on without a word after a wait calls it itself.
pub fn clear() {
    let shown = ON_SCREEN.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
    if let Some(shown) = shown
        && let Shown::Bars { all, each } = &mut *shown.lock().unwrap_or_else(PoisonError::into_inner)
    {
        // The last line of a finished bar that is only dropped stays.
        each.values().for_each(ProgressBar::finish_and_clear);
        each.clear();
        let _ = all.clear();
    }
}

/// Hides the progress bars while `write` writes to standard error, and then draws them again below its text.
pub(super) fn suspend_bars(write: impl FnOnce()) {
    let Some(shown) = ON_SCREEN.lock().unwrap_or_else(PoisonError::into_inner).upgrade() else { return write() };
    match &*shown.lock().unwrap_or_else(PoisonError::into_inner) {
        Shown::Bars { all, .. } => all.suspend(write),
        Shown::Lines { .. } => write(),
    }
}

pub struct Monitor {
    begin: Instant,
    verbose: u8,
    masker: Masker,
    width: usize,
    shown: Arc<Mutex<Shown>>,
    /// What to do about hosts that could not be reached, by name.
    advice: Mutex<BTreeMap<String, String>>,
}

enum Shown {
    Bars { all: MultiProgress, each: BTreeMap<String, ProgressBar> },
    Lines { last: BTreeMap<String, Line> },
}

/// The last plain line about a long action of a node.
struct Line {
    title: String,
    /// When the first one with this title came.
    begun: Instant,
    at: Instant,
}

/// Time between two plain lines about what has taken so long already.
fn pace(taken: Duration) -> Duration {
    (taken / 10).clamp(EVERY, SELDOM)
}

impl Monitor {
    /// Bars when `interactive`, else lines. Names are padded to the longest of `nodes`.
    pub fn new<'a>(interactive: bool, verbose: u8, masker: Masker, nodes: impl Iterator<Item = &'a str>) -> Self {
        let width = nodes.map(str::len).max().unwrap_or(0);
        let shown = if interactive {
            Shown::Bars { all: MultiProgress::new(), each: BTreeMap::new() }
        } else {
            Shown::Lines { last: BTreeMap::new() }
        };
        let shown = Arc::new(Mutex::new(shown));
        if interactive {
            *ON_SCREEN.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&shown);
        }
        Self { begin: Instant::now(), verbose, masker, width, shown, advice: Mutex::default() }
    }

    pub fn show(&self, event: &Event) {
        if let EventKind::Advice(hint) = &event.what {
            self.advice.lock().unwrap_or_else(PoisonError::into_inner).insert(event.node.clone(), hint.clone());
            return;
        }
        let mut shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *shown {
            Shown::Bars { all, each } => self.bar(all, each, event),
            Shown::Lines { last } => self.line(last, event),
        }
    }

    /// Shows how far a node is with something.
    pub fn progress(&self, node: &str, title: &str, fraction: f64, note: String) {
        let progress = Progress { fraction: Some(fraction), note };
        self.show(&Event { node: node.to_owned(), what: EventKind::Progress { title: title.to_owned(), progress } });
    }

    /// Shows until when the whole command waits, and how that is now.
    pub fn waits(&self, until: &str, now: &str) {
        let now = now.lines().next().unwrap_or_default().to_owned();
        self.show(&Event { node: CLUSTER.to_owned(), what: EventKind::Awaiting { until: until.to_owned(), now } });
    }

    /// What to do about those of these hosts that could not be reached, each advice once.
    pub fn advice<'n>(&self, nodes: impl Iterator<Item = &'n str>) -> Vec<String> {
        let all = self.advice.lock().unwrap_or_else(PoisonError::into_inner);
        let hints: IndexSet<&String> = nodes.filter_map(|node| all.get(node)).collect();
        hints.into_iter().take(MOST_ADVICE).cloned().collect()
    }

    /// Says one line of the command's own, above the bars.
    pub fn note(&self, text: &str) {
        match &*self.shown.lock().unwrap_or_else(PoisonError::into_inner) {
            Shown::Bars { all, .. } => drop(all.println(self.fit(text))),
            Shown::Lines { .. } => say(&self.fit(text)),
        }
    }

    /// Whether the last plain line of any node has this title.
    #[cfg(test)]
    pub fn has_line(&self, title: &str) -> bool {
        let shown = self.shown.lock().unwrap_or_else(PoisonError::into_inner);
        matches!(&*shown, Shown::Lines { last } if last.values().any(|line| line.title == title))
    }

    /// A text with parts from nodes, fit for the terminal and for everybody's eyes.
    fn fit(&self, text: &str) -> String {
        clean_lines(&self.masker.mask(text))
    }

    fn text(&self, event: &Event, text: &str) -> String {
        let seconds = self.begin.elapsed().as_secs_f64();
        self.fit(&format!("{seconds:6.1}s {:width$}  {text}", event.node, width = self.width))
    }

    /// The line worth keeping for an event, if any.
    fn lasting(&self, event: &Event) -> Option<String> {
        let words = match &event.what {
            EventKind::Unknown(reason) => format!("UNREACHABLE: {reason}"),
            EventKind::Unread(reason) => format!("STATE NOT KNOWN: {reason}"),
            EventKind::Failed { stage, title, reason } => format!("FAILED {stage}: {title}\n    {reason}"),
            EventKind::Blocked { stage, by } => format!("not done: {stage}, because of {by}"),
            EventKind::Done { stage, title, skipped: None, elapsed } => format!("{stage}: {title} ({:.1} s)", elapsed.as_secs_f64()),
            EventKind::Done { stage, title, skipped: Some(why), .. } if self.verbose > 0 => {
                format!("{stage}: not needed: {title} (only if {why})")
            }
            EventKind::Progress { title, progress: Progress { fraction: None, note } } => format!("{title}: {note}"),
            EventKind::Connected(elapsed) if self.verbose > 0 => format!("connected ({:.2} s)", elapsed.as_secs_f64()),
            EventKind::Observed(elapsed) if self.verbose > 0 => format!("observed ({:.2} s)", elapsed.as_secs_f64()),
            _ => return None,
        };
        Some(self.text(event, &words))
    }

    fn bar(&self, all: &MultiProgress, each: &mut BTreeMap<String, ProgressBar>, event: &Event) {
        let important = match &event.what {
            EventKind::Unknown(_) | EventKind::Unread(_) | EventKind::Failed { .. } | EventKind::Blocked { .. } => true,
            EventKind::Progress { progress, .. } => progress.fraction.is_none(),
            _ => false,
        };
        if let Some(line) = self.lasting(event).filter(|_| important || self.verbose > 0) {
            let _ = all.println(line);
        }
        let bar = each.entry(event.node.clone()).or_insert_with(|| {
            let bar = all.add(ProgressBar::new_spinner());
            if let Ok(style) = ProgressStyle::with_template("{spinner} {prefix}  {wide_msg}") {
                bar.set_style(style);
            }
            bar.set_prefix(format!("{:width$}", event.node, width = self.width));
            bar.enable_steady_tick(Duration::from_millis(120));
            bar
        });
        match &event.what {
            EventKind::Connecting => bar.set_message("connecting"),
            EventKind::Connected(_) => bar.set_message("reading facts"),
            EventKind::Observed(_) => bar.set_message("facts known"),
            EventKind::Waiting { stage, for_ } => bar.set_message(format!("{stage}: waits for {for_}")),
            EventKind::Started { stage, title } => bar.set_message(self.fit(&format!("{stage}: {title}"))),
            EventKind::Progress { title, progress: Progress { fraction: Some(fraction), note } } => {
                let filled = (f64::clamp(*fraction, 0.0, 1.0) * 20.0) as usize;
                bar.set_message(format!("[{}{}] {title}: {}", "█".repeat(filled), "░".repeat(20 - filled), self.fit(note)));
            }
            EventKind::Progress { progress, .. } => bar.set_message(self.fit(&progress.note)),
            EventKind::Awaiting { until, now } => bar.set_message(self.fit(&format!("waiting until {until}: {now}"))),
            EventKind::Done { .. } | EventKind::Advice(_) => {}
            EventKind::Unknown(_) => bar.abandon_with_message("unreachable"),
            EventKind::Unread(_) => bar.abandon_with_message("state not known"),
            EventKind::Failed { stage, .. } => bar.abandon_with_message(format!("failed at {stage}")),
            EventKind::Blocked { stage, .. } => bar.abandon_with_message(format!("stopped before {stage}")),
            EventKind::Finished => bar.finish(),
        }
    }

    fn line(&self, last: &mut BTreeMap<String, Line>, event: &Event) {
        if let Some(line) = self.lasting(event) {
            return say(&line);
        }
        let (title, note) = match &event.what {
            EventKind::Progress { title, progress } => (title.clone(), &progress.note),
            EventKind::Awaiting { until, now } => (format!("waiting until {until}"), now),
            _ => return,
        };
        let before = last.get(&event.node);
        let begun = before.filter(|line| line.title == title).map_or_else(Instant::now, |line| line.begun);
        if before.is_none_or(|line| line.at.elapsed() >= pace(begun.elapsed())) {
            say(&self.text(event, &format!("{title}: {note}")));
            last.insert(event.node.clone(), Line { title, begun, at: Instant::now() });
        }
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_waited_for_stays_on_the_screen() {
        let monitor = Monitor::new(false, 0, Masker::new(&crate::step::testing::cluster()), std::iter::once("node1"));
        let line = |fraction| {
            let progress = Progress { fraction, note: "node2 loads the metadata".to_owned() };
            monitor.lasting(&Event { node: "node1".to_owned(), what: EventKind::Progress { title: "wait".to_owned(), progress } })
        };
        assert!(line(None).is_some_and(|line| line.ends_with("s node1  wait: node2 loads the metadata")));
        assert_eq!(line(Some(0.5)), None);
    }

    #[test]
    fn a_node_whose_answer_cannot_be_read_is_not_called_unreachable() {
        let cluster = crate::step::testing::cluster();
        let monitor = Monitor::new(false, 0, Masker::new(&cluster), std::iter::once("node1"));
        let sink = |event: Event| assert!(monitor.lasting(&event).unwrap().ends_with("node1  STATE NOT KNOWN: no JSON"));
        crate::engine::fleet::report_facts(&cluster.nodes[0], &mut Default::default(), Instant::now(), &sink, &Err("no JSON".to_owned()));
    }

    #[test]
    fn a_log_has_a_line_at_times_and_not_thousands() {
        let lines = |hours: u64| {
            let (mut count, mut last) = (0, None);
            for now in (0..hours * 3600).map(Duration::from_secs) {
                if last.is_none_or(|last| now - last >= pace(now)) {
                    (count, last) = (count + 1, Some(now));
                }
            }
            count
        };
        assert!((30..80).contains(&lines(1)) && (100..250).contains(&lines(12)), "{} {}", lines(1), lines(12));
    }

    #[test]
    fn what_the_whole_command_waits_for_is_said() {
        let monitor = Monitor::new(false, 0, Masker::new(&crate::step::testing::cluster()), std::iter::once("node1"));
        monitor.waits("every chunk has its copies again", "9 under goal");
        assert!(monitor.has_line("waiting until every chunk has its copies again"));
    }
}
