//! The dashboard's key bindings. The entry point is [`map_key_event`].

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use super::update::KeyAction;

/// Translates a terminal key event into its action. Returns `None` for key releases and unbound
/// keys.
pub fn map_key_event(event: KeyEvent) -> Option<KeyAction> {
    if event.kind == KeyEventKind::Release {
        return None;
    }
    if event.modifiers.contains(KeyModifiers::CONTROL) {
        return (event.code == KeyCode::Char('c')).then_some(KeyAction::Quit);
    }

    Some(match event.code {
        KeyCode::Tab => KeyAction::Next,
        KeyCode::BackTab => KeyAction::Previous,
        KeyCode::Left | KeyCode::Char('h') => KeyAction::Left,
        KeyCode::Right | KeyCode::Char('l') => KeyAction::Right,
        KeyCode::Up => KeyAction::Up,
        KeyCode::Down => KeyAction::Down,
        KeyCode::Char('j') => KeyAction::RowDown,
        KeyCode::Char('k') => KeyAction::RowUp,
        KeyCode::Char('g') | KeyCode::Home => KeyAction::Top,
        KeyCode::Char('G') | KeyCode::End => KeyAction::Bottom,
        KeyCode::Char('s') => KeyAction::Sort,
        KeyCode::Enter => KeyAction::Open,
        KeyCode::Esc => KeyAction::Back,
        KeyCode::Char('p') => KeyAction::Pause,
        KeyCode::Char('r') => KeyAction::Refresh,
        KeyCode::Char('?') => KeyAction::Help,
        KeyCode::Char('q') => KeyAction::Quit,
        _ => return None,
    })
}
