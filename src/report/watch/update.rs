//! Messages → the next model, and what is to be done outside. Pure: the clock comes as a message.

use super::model::{Look, Model, Open, Pane};
use super::{detail, panes};
use crate::health::{MasterAnswer, Records};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    Next,
    Previous,
    Left,
    Right,
    /// The pane above, or a line up.
    Up,
    /// The pane below, or a line down.
    Down,
    RowUp,
    RowDown,
    Top,
    Bottom,
    Sort,
    Open,
    Back,
    /// Ask nobody, or ask again.
    Pause,
    Refresh,
    Help,
    Quit,
}

impl Key {
    /// The row that it leads to from this one, among so many.
    pub fn row(self, at: usize, rows: usize) -> usize {
        let last = rows.saturating_sub(1);
        match self {
            Key::Down | Key::RowDown => (at + 1).min(last),
            Key::Up | Key::RowUp => at.saturating_sub(1),
            Key::Top => 0,
            Key::Bottom => last,
            _ => at,
        }
    }
}

#[derive(Debug, Clone)]
pub enum Message {
    Key(Key),
    /// A node is being looked at since then.
    Asking(String, f64),
    Looked(Box<Look>),
    Records(Box<Records>),
    Size(u16, u16),
    /// It is that late, seconds since 1970.
    Clock(f64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    None,
    Quit,
    Refresh,
    /// Ask nobody (or go on).
    Pause(bool),
}

/// The panes by column, from the top.
const COLUMNS: [&[Pane]; 2] =
    [&[Pane::Pair, Pane::Loggers, Pane::Clients], &[Pane::Replication, Pane::Chunks, Pane::Servers, Pane::Findings]];

pub fn update(model: &mut Model, message: Message) -> Effect {
    match message {
        Message::Key(key) => return press(model, key),
        Message::Asking(node, at) => {
            if let Some(seen) = model.seen.get_mut(&node) {
                seen.asking = Some(at);
            }
        }
        Message::Records(records) => model.shown.records = Some(*records),
        Message::Size(columns, rows) => {
            model.size = (columns, rows);
            clamp(model);
        }
        Message::Looked(look) => looked(model, *look),
        Message::Clock(now) => {
            // A clock set back must not freeze what is measured by it.
            model.sampled = model.sampled.min(now);
            model.ticked = model.ticked.min(now);
            model.now = now;
            if now.floor() > model.ticked.floor() {
                model.ticked = now;
                model.rebuild();
                model.sample();
            }
        }
    }
    Effect::None
}

fn looked(model: &mut Model, look: Look) {
    let Some(seen) = model.seen.get_mut(&look.node) else { return };
    (seen.asking, seen.ended, seen.word) = (None, true, look.word);
    model.now = model.now.max(look.at);
    match look.view {
        Ok(view) => (seen.good, seen.failed) = (Some((view, look.at)), None),
        Err(reason) => seen.failed = Some(reason),
    }
    model.rebuild();
    // Counters are compared only when the word that counts has just come.
    if let MasterAnswer::Answered { through, report, .. } = &model.report.master
        && *through == look.node
    {
        model.count(report.sessions.iter().map(|s| (s.id, s.operations)).collect(), look.at);
    }
    clamp(model);
}

/// Keeps every cursor on a row.
fn clamp(model: &mut Model) {
    for pane in Pane::ALL {
        let last = panes::targets(model, pane).len().saturating_sub(1);
        let cursor = &mut model.cursor[pane.index()];
        *cursor = (*cursor).min(last);
    }
}

fn press(model: &mut Model, key: Key) -> Effect {
    match key {
        Key::Quit => return Effect::Quit,
        Key::Refresh => return Effect::Refresh,
        Key::Pause => {
            model.paused = !model.paused;
            return Effect::Pause(model.paused);
        }
        Key::Help => model.help = !model.help,
        Key::Back if model.help => model.help = false,
        _ if model.help => {}
        _ => match model.open.take() {
            Some(open) => model.open = read(model, open, key),
            None => move_about(model, key),
        },
    }
    Effect::None
}

/// What is open after a key.
fn read(model: &Model, open: Open, key: Key) -> Option<Open> {
    let nodes = &model.cluster.nodes;
    let step = match key {
        Key::Back => return None,
        Key::Next | Key::Right => 1,
        Key::Previous | Key::Left => nodes.len() - 1,
        _ => return Some(Open { scroll: key.row(open.scroll, detail::lines(model, &open.node).len()), ..open }),
    };
    let at = nodes.iter().position(|n| n.name == open.node).unwrap_or(0);
    Some(Open { node: nodes[(at + step) % nodes.len()].name.clone(), scroll: 0 })
}

fn move_about(model: &mut Model, key: Key) {
    let at = model.focus.index();
    let column = usize::from(COLUMNS[1].contains(&model.focus));
    let row = COLUMNS[column].iter().position(|p| *p == model.focus).unwrap_or(0);
    let targets = panes::targets(model, model.focus);
    match key {
        Key::Next => model.focus = Pane::ALL[(at + 1) % Pane::ALL.len()],
        Key::Previous => model.focus = Pane::ALL[(at + Pane::ALL.len() - 1) % Pane::ALL.len()],
        Key::Left | Key::Right => {
            let other = COLUMNS[usize::from(key == Key::Right)];
            model.focus = other[row.min(other.len() - 1)];
        }
        Key::Up | Key::Down => model.focus = COLUMNS[column][key.row(row, COLUMNS[column].len())],
        Key::RowDown | Key::RowUp | Key::Top | Key::Bottom => model.cursor[at] = key.row(model.cursor[at], targets.len()),
        Key::Sort => model.sort[at] = (model.sort[at] + 1) % model.focus.sorts().len().max(1),
        Key::Open => model.open = targets.get(model.cursor[at]).map(|node| Open { node: node.clone(), scroll: 0 }),
        Key::Back | Key::Pause | Key::Refresh | Key::Help | Key::Quit => {}
    }
}
