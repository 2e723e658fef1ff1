//! What waits on a way goes in one message.

use super::conf::Conf;
use super::queue::Alert;
use super::text::{self, clean, clock};
use crate::alert::Severity;
use crate::files::one_line;

/// Bytes of a subject, without the count of further alerts.
const SUBJECT: usize = 160;
/// Of very many alerts so many of the first and of the last are shown.
const FIRST: usize = 10;
const LAST: usize = 50;

/// The same words several times are one line with a count.
pub struct Line {
    pub first: i64,
    pub count: usize,
    pub last: Alert,
}

pub struct Message {
    pub id: String,
    /// Of the gravest alert, the last of these.
    pub severity: Severity,
    pub kind: String,
    pub text: String,
    /// In the order of their last time.
    pub lines: Vec<Line>,
    /// Alerts that were dropped, and not reported on this way.
    pub lost: i64,
}

impl Message {
    /// Of these files of the queue; `None` where none can be read.
    pub fn of(conf: &Conf, names: &[String], lost: i64) -> Option<Self> {
        Self::new(format!("{}-{}", names.first()?, names.last()?), names.iter().filter_map(|name| Alert::read(conf, name)), lost)
    }

    pub fn new(id: String, alerts: impl IntoIterator<Item = Alert>, lost: i64) -> Option<Self> {
        let mut lines: Vec<Line> = Vec::new();
        for alert in alerts {
            let same = |Line { last, .. }: &Line| last.severity == alert.severity && last.kind == alert.kind && last.text == alert.text;
            let earlier = lines.iter().position(same).map(|at| lines.remove(at));
            let (first, before) = earlier.map_or((alert.time, 0), |line| (line.first, line.count));
            lines.push(Line { first, count: before + 1, last: alert });
        }
        let gravest = lines.iter().map(|line| &line.last).max_by_key(|alert| alert.severity)?;
        Some(Self { id, severity: gravest.severity, kind: gravest.kind.clone(), text: gravest.text.clone(), lines, lost })
    }

    pub fn subject(&self, conf: &Conf) -> String {
        let whole = one_line(&format!("[{}] {}: {}", conf.cluster, conf.node, self.text));
        let subject = if whole.len() > SUBJECT { clean(whole.as_bytes(), SUBJECT - 3) + "..." } else { whole };
        match self.lines.len() {
            0 | 1 => subject,
            all => format!("{subject} (+{})", all - 1),
        }
    }

    /// The alerts in lines of words.
    pub fn words(&self, conf: &Conf) -> Vec<String> {
        let (zone, mut words) = (text::zone(), Vec::new());
        let hidden = FIRST..self.lines.len().saturating_sub(LAST);
        for (number, Line { first, count, last }) in self.lines.iter().enumerate() {
            if hidden.contains(&number) {
                words.extend((number == FIRST).then(|| format!("... {} more ...", hidden.len())));
                continue;
            }
            words.push(format!("{}  {}  {}: {}", clock(last.time, &zone), last.severity.word(), conf.node, last.text));
            if *count > 1 {
                words.push(format!("    {count} times since {}", clock(*first, &zone)));
            }
        }
        if self.lost > 0 {
            words
                .push(format!("{} older alerts were dropped: too many were waiting, or for too long. See journalctl -t mfs-ha", self.lost));
        }
        words
    }
}
