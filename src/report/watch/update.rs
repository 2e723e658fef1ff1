//! Applies messages to the dashboard's model. It does no I/O, and even the clock arrives as a
//! message. The entry point is [`update_dashboard`].

use super::model::{DashboardModel, DashboardPane, NodePollResult, OpenDetail};
use super::{detail, panes};
use crate::health::{MasterQueryResult, OperationRecords};

/// The action that a key press requests, in the dashboard and in `mfsctl top`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAction {
    Next,
    Previous,
    Left,
    Right,
    /// Moves to the pane above, or one line up.
    Up,
    /// Moves to the pane below, or one line down.
    Down,
    RowUp,
    RowDown,
    Top,
    Bottom,
    Sort,
    Open,
    Back,
    /// Pauses or resumes polling.
    Pause,
    Refresh,
    Help,
    Quit,
}

impl KeyAction {
    /// Returns the row to which this action moves a cursor from `current`, in a list of `rows`
    /// rows. Other actions leave it in place.
    pub fn move_cursor(self, current: usize, rows: usize) -> usize {
        let last = rows.saturating_sub(1);
        match self {
            KeyAction::Down | KeyAction::RowDown => (current + 1).min(last),
            KeyAction::Up | KeyAction::RowUp => current.saturating_sub(1),
            KeyAction::Top => 0,
            KeyAction::Bottom => last,
            _ => current,
        }
    }
}

/// An input to the dashboard.
#[derive(Debug, Clone)]
pub enum DashboardMessage {
    Key(KeyAction),
    /// A poll of the named node began at this time.
    PollStarted(String, f64),
    PollFinished(Box<NodePollResult>),
    Records(Box<OperationRecords>),
    Resized(u16, u16),
    /// The current time, in seconds since the Unix epoch.
    Clock(f64),
}

/// What the caller has to do after an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DashboardEffect {
    None,
    Quit,
    Refresh,
    /// Pause polling (`true`) or resume it (`false`).
    Pause(bool),
}

/// The panes of the left and the right column, from top to bottom.
const PANE_COLUMNS: [&[DashboardPane]; 2] = [
    &[DashboardPane::Pair, DashboardPane::Metaloggers, DashboardPane::Clients],
    &[
        DashboardPane::Replication,
        DashboardPane::Chunks,
        DashboardPane::Chunkservers,
        DashboardPane::Findings,
    ],
];

/// Applies one message to the model, and returns what the caller has to do.
pub fn update_dashboard(model: &mut DashboardModel, message: DashboardMessage) -> DashboardEffect {
    match message {
        DashboardMessage::Key(key) => return handle_key(model, key),
        DashboardMessage::PollStarted(node, at) => {
            if let Some(poll_state) = model.poll_states.get_mut(&node) {
                poll_state.polling_since = Some(at);
            }
        }
        DashboardMessage::Records(records) => model.displayed.records = Some(*records),
        DashboardMessage::Resized(columns, rows) => {
            model.size = (columns, rows);
            clamp_cursors(model);
        }
        DashboardMessage::PollFinished(observation) => apply_observation(model, *observation),
        DashboardMessage::Clock(now) => {
            // A backward jump of the clock must not suspend sampling and rebuilding.
            model.last_sampled = model.last_sampled.min(now);
            model.last_tick = model.last_tick.min(now);
            model.now = now;
            if now.floor() > model.last_tick.floor() {
                model.last_tick = now;
                model.rebuild_reports();
                model.record_samples();
            }
        }
    }
    DashboardEffect::None
}

/// Stores the result of polling one node, and rebuilds the reports.
fn apply_observation(model: &mut DashboardModel, observation: NodePollResult) {
    let Some(poll_state) = model.poll_states.get_mut(&observation.node) else { return };
    poll_state.polling_since = None;
    poll_state.has_completed_poll = true;
    poll_state.master_reply = observation.master_reply;
    model.now = model.now.max(observation.at);
    match observation.view {
        Ok(view) => {
            poll_state.last_good = Some((view, observation.at));
            poll_state.last_error = None;
        }
        Err(reason) => poll_state.last_error = Some(reason),
    }

    model.rebuild_reports();
    // Rates are updated only if the master's report that is in use came with this observation.
    if let MasterQueryResult::Answered { through, report, .. } = &model.report.master
        && *through == observation.node
    {
        model.update_session_rates(
            report.sessions.iter().map(|s| (s.id, s.operations)).collect(),
            observation.at,
        );
    }
    clamp_cursors(model);
}

/// Moves each pane's cursor back onto its last row if it is beyond it.
fn clamp_cursors(model: &mut DashboardModel) {
    for pane in DashboardPane::ALL {
        let last = panes::pane_row_nodes(model, pane).len().saturating_sub(1);
        let cursor = &mut model.cursor[pane.index()];
        *cursor = (*cursor).min(last);
    }
}

/// Handles the global keys, and passes the others to the detail view or to the panes. While the
/// help is open, those others are ignored.
fn handle_key(model: &mut DashboardModel, key: KeyAction) -> DashboardEffect {
    match key {
        KeyAction::Quit => return DashboardEffect::Quit,
        KeyAction::Refresh => return DashboardEffect::Refresh,
        KeyAction::Pause => {
            model.paused = !model.paused;
            return DashboardEffect::Pause(model.paused);
        }
        KeyAction::Help => model.help_open = !model.help_open,
        KeyAction::Back if model.help_open => model.help_open = false,
        _ if model.help_open => {}
        _ => match model.detail.take() {
            Some(open) => model.detail = navigate_detail(model, open, key),
            None => navigate_panes(model, key),
        },
    }
    DashboardEffect::None
}

/// Applies a key to the detail view, by scrolling or switching to another node. Returns the new
/// view, or `None` if the key closes it.
fn navigate_detail(model: &DashboardModel, open: OpenDetail, key: KeyAction) -> Option<OpenDetail> {
    let nodes = &model.cluster.nodes;
    let step = match key {
        KeyAction::Back => return None,
        KeyAction::Next | KeyAction::Right => 1,
        KeyAction::Previous | KeyAction::Left => nodes.len() - 1,
        _ => {
            return Some(OpenDetail {
                scroll: key
                    .move_cursor(open.scroll, detail::render_detail_lines(model, &open.node).len()),
                ..open
            });
        }
    };
    let at = nodes.iter().position(|n| n.name == open.node).unwrap_or(0);
    Some(OpenDetail { node: nodes[(at + step) % nodes.len()].name.clone(), scroll: 0 })
}

/// Applies a key to the panes: moves the focus or the cursor, changes the sort order, or opens the
/// selected row.
fn navigate_panes(model: &mut DashboardModel, key: KeyAction) {
    let at = model.focus.index();
    let column = usize::from(PANE_COLUMNS[1].contains(&model.focus));
    let row = PANE_COLUMNS[column].iter().position(|p| *p == model.focus).unwrap_or(0);
    let targets = panes::pane_row_nodes(model, model.focus);
    match key {
        KeyAction::Next => model.focus = DashboardPane::ALL[(at + 1) % DashboardPane::ALL.len()],
        KeyAction::Previous => {
            model.focus =
                DashboardPane::ALL[(at + DashboardPane::ALL.len() - 1) % DashboardPane::ALL.len()]
        }
        KeyAction::Left | KeyAction::Right => {
            let other = PANE_COLUMNS[usize::from(key == KeyAction::Right)];
            model.focus = other[row.min(other.len() - 1)];
        }
        KeyAction::Up | KeyAction::Down => {
            model.focus = PANE_COLUMNS[column][key.move_cursor(row, PANE_COLUMNS[column].len())]
        }
        KeyAction::RowDown | KeyAction::RowUp | KeyAction::Top | KeyAction::Bottom => {
            model.cursor[at] = key.move_cursor(model.cursor[at], targets.len())
        }
        KeyAction::Sort => {
            model.sort[at] = (model.sort[at] + 1) % model.focus.sort_orders().len().max(1)
        }
        KeyAction::Open => {
            model.detail = targets
                .get(model.cursor[at])
                .map(|node| OpenDetail { node: node.clone(), scroll: 0 })
        }
        KeyAction::Back
        | KeyAction::Pause
        | KeyAction::Refresh
        | KeyAction::Help
        | KeyAction::Quit => {}
    }
}
