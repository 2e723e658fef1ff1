//! What workers tell while they work. The report decides how it looks.

use std::time::Duration;

use crate::step::Progress;

#[derive(Debug, Clone)]
pub struct Event {
    pub node: String,
    pub what: EventKind,
}

#[derive(Debug, Clone)]
pub enum EventKind {
    Connecting,
    Connected(Duration),
    /// It could not be reached or asked.
    Unknown(String),
    /// The login worked, but its facts could not be read.
    Unread(String),
    /// What a person can do about that; follows it.
    Advice(String),
    Observed(Duration),
    Waiting {
        stage: String,
        for_: String,
    },
    Started {
        stage: String,
        title: String,
    },
    Progress {
        title: String,
        progress: Progress,
    },
    /// No action, but the whole command waits: until what, and how that is now.
    Awaiting {
        until: String,
        now: String,
    },
    Done {
        stage: String,
        title: String,
        /// Why nothing had to be done, when its guard said so.
        skipped: Option<String>,
        elapsed: Duration,
    },
    /// An action or stage failed; nothing more is done on this host.
    Failed {
        stage: String,
        title: String,
        reason: String,
    },
    /// A stage cannot run because another host's failed.
    Blocked {
        stage: String,
        by: String,
    },
    Finished,
}

pub type Sink<'a> = &'a (dyn Fn(Event) + Sync);
