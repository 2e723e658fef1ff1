//! The progress events that the engine emits for each host. The `report` module decides how to
//! display them. Start with [`EngineEvent`].

use std::time::Duration;

use crate::step::ActionProgress;

/// A progress event that concerns one node.
#[derive(Debug, Clone)]
pub struct EngineEvent {
    pub node: String,
    pub kind: EngineEventKind,
}

/// What has happened on a node.
#[derive(Debug, Clone)]
pub enum EngineEventKind {
    Connecting,
    Connected(Duration),
    /// The host could not be reached, or its state is not known.
    Unknown(String),
    /// The login succeeded, but the host's facts could not be read.
    SurveyFailed(String),
    /// Advice for the operator about the preceding failure.
    Hint(String),
    Observed(Duration),
    /// A stage waits for a stage on another host.
    Waiting {
        stage: String,
        dependency: String,
    },
    Started {
        stage: String,
        title: String,
    },
    Progress {
        title: String,
        progress: ActionProgress,
    },
    /// The whole command, rather than an action, waits for the condition `until`. `now` describes
    /// the current state.
    Awaiting {
        until: String,
        now: String,
    },
    Done {
        stage: String,
        title: String,
        /// The guard's description, if the guard found that the action is not needed.
        skipped: Option<String>,
        elapsed: Duration,
    },
    /// An action or a stage failed. Nothing more is done on this host.
    Failed {
        stage: String,
        title: String,
        reason: String,
    },
    /// A stage cannot run because a stage that it depends on failed on another host.
    Blocked {
        stage: String,
        by: String,
    },
    Finished,
}

/// The callback that receives events from all worker threads.
pub type EventSink<'a> = &'a (dyn Fn(EngineEvent) + Sync);
