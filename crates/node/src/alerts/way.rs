//! A way that alerts go: a receiver of mail, or the webhook. Each has its own pauses, so one that hangs holds up no other.

use std::fs;
use std::path::PathBuf;

use super::conf::{Conf, WEBHOOK};
use super::queue::{self, Alert, number};
use super::uptime;
use crate::alert::Severity;
use crate::files;

/// Its files in `RUN/way/NAME`, with times in seconds since the boot:
///
/// | file | what |
/// |---|---|
/// | `fails`, `error`, `next` | failures in a row (`mfsctl status` reads them), the last one's words, and when the pause ends |
/// | `sent`, `critical` | when the last messages went, and the last one with a critical alert |
/// | `told` | how many of the dropped alerts need not be reported here any more |
#[derive(Clone, Copy)]
pub struct Way<'a> {
    pub conf: &'a Conf,
    pub name: &'a str,
}

impl<'a> Way<'a> {
    pub fn all(conf: &'a Conf) -> impl Iterator<Item = Self> {
        conf.to.iter().map(String::as_str).chain(conf.hook.as_ref().map(|_| WEBHOOK)).map(move |name| Self { conf, name })
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.conf.run.join("way").join(self.name).join(name)
    }

    fn put(&self, name: &str, value: impl ToString) {
        let _ = files::put(&self.file(name), &value.to_string());
    }

    fn mark(&self, alert: &str) -> PathBuf {
        self.conf.run.join("done").join(self.name).join(alert)
    }

    pub fn is_done(&self, alert: &str) -> bool {
        self.mark(alert).exists()
    }

    pub fn done_with(&self, alerts: &[String]) {
        for alert in alerts {
            let _ = fs::write(self.mark(alert), "");
        }
    }

    /// What it has still to send, the oldest first.
    pub fn pending(&self) -> Vec<String> {
        // Asked in this order: meanwhile an alert may be removed, and after it its mark.
        queue::names(self.conf).into_iter().filter(|name| !self.is_done(name) && queue::file(self.conf, name).exists()).collect()
    }

    pub fn fails(&self) -> i64 {
        number(&self.file("fails")).unwrap_or(0)
    }

    pub fn error(&self) -> Option<String> {
        files::first_line(&self.file("error"))
    }

    /// The seconds that are left of it.
    pub fn pause(&self) -> Option<i64> {
        number(&self.file("next")).map(|next| next - uptime()).filter(|left| *left > 0)
    }

    pub fn end_pause(&self) {
        let _ = fs::remove_file(self.file("next"));
    }

    /// Dropped alerts of which it has not told.
    pub fn lost(&self) -> i64 {
        number(&self.conf.run.join("dropped")).unwrap_or(0) - number(&self.file("told")).unwrap_or(0)
    }

    pub fn count_as_told(&self, alerts: i64) {
        if alerts != 0 {
            queue::add(&self.file("told"), alerts);
        }
    }

    fn sent(&self) -> Vec<i64> {
        files::first_line(&self.file("sent")).unwrap_or_default().split_whitespace().filter_map(|time| time.parse().ok()).collect()
    }

    /// Neither in the pause after a failure nor too fast.
    pub fn is_due(&self, waiting: &[String]) -> bool {
        if waiting.is_empty() || self.pause().is_some() {
            return false;
        }
        let (conf, sent, now) = (self.conf, self.sent(), uptime());
        let within = |time: Option<&i64>, span: i64| time.is_some_and(|time| now - time < span);
        let floods = sent.len() >= conf.burst && within(sent.first(), conf.window) && within(sent.last(), conf.slow);
        // A critical alert does not wait for the next message of a flood, unless the flood is of such.
        let critical = |name: &String| Alert::read(conf, name).is_some_and(|alert| alert.severity == Severity::Critical);
        !floods || (!within(number(&self.file("critical")).as_ref(), conf.slow) && waiting.iter().any(critical))
    }

    /// Something has just arrived there.
    pub fn works(&self) {
        for name in ["fails", "next", "error"] {
            let _ = fs::remove_file(self.file(name));
        }
    }

    pub fn note_message(&self, gravest: Severity) {
        let now = uptime();
        if gravest == Severity::Critical {
            self.put("critical", now);
        }
        let mut sent = self.sent();
        sent.push(now);
        let last: Vec<String> = sent.iter().skip(sent.len().saturating_sub(self.conf.burst)).map(i64::to_string).collect();
        self.put("sent", last.join(" "));
    }

    /// Begins a pause, twice as long as the last one.
    pub fn note_failure(&self, said: &str) {
        // A try that did not wait for the end of a pause, as for a critical alert, makes none longer: many of these may come at once.
        let fails = (self.fails() + i64::from(self.file("next").exists())).max(1);
        let pause = (self.conf.first_pause << (fails - 1).min(30)).min(self.conf.last_pause);
        let is_news = self.error().unwrap_or_default() != said;
        self.put("fails", fails);
        self.put("next", uptime() + pause);
        self.put("error", said);
        if is_news || fails % 20 == 0 {
            self.conf.log(&format!("{}: not sent ({fails} times, again in {pause} s): {said}", self.name));
        }
    }
}
