//! `mfsctl top` on the whole screen: one of the tables at a time, with the keys of `status --watch`.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::Paragraph;

use super::super::format::clean;
use super::super::watch::sheet::{Sheet, first};
use super::super::watch::{Effect, Key};
use super::{CLIENTS, DISKS, NODES, by_tenant, head, place, sheet, sorted, who};
use crate::health::usage::{ClientUsage, Usage};

const TABLES: [&str; 3] = ["Clients", "Disks", "Nodes"];
const KEYS: &str = " Tab table  s sort  j/k row  Enter open  p pause  r refresh  q quit";

/// What is known, and where the operator is in it.
#[derive(Debug, Clone, Default)]
pub struct Screen {
    pub cluster: String,
    pub usage: Usage,
    /// The table shown, and the column that each is sorted by; 0 is as it comes.
    table: usize,
    sort: [usize; 3],
    row: usize,
    open: bool,
    by_tenant: bool,
    pub paused: bool,
}

impl Screen {
    pub fn new(cluster: &str, usage: Usage, by_tenant: bool) -> Self {
        Self { cluster: cluster.to_owned(), usage, by_tenant, ..Self::default() }
    }

    pub fn press(&mut self, key: Key) -> Effect {
        let rows = self.sheet().rows.len();
        match key {
            Key::Quit => return Effect::Quit,
            Key::Refresh => return Effect::Refresh,
            Key::Pause => {
                self.paused = !self.paused;
                return Effect::Pause(self.paused);
            }
            Key::Next | Key::Right => (self.table, self.row, self.open) = ((self.table + 1) % TABLES.len(), 0, false),
            Key::Previous | Key::Left => (self.table, self.row, self.open) = ((self.table + TABLES.len() - 1) % TABLES.len(), 0, false),
            Key::Sort => self.sort[self.table] = (self.sort[self.table] + 1) % (self.sheet().headers.len() + 1),
            Key::Down | Key::RowDown | Key::Up | Key::RowUp | Key::Top | Key::Bottom => self.row = key.row(self.row, rows),
            Key::Open => self.open = !self.open && self.table == 0,
            Key::Back | Key::Help => self.open = false,
        }
        Effect::None
    }

    fn clients(&self) -> Vec<ClientUsage> {
        if self.by_tenant { by_tenant(&self.usage.clients) } else { self.usage.clients.clone() }
    }

    /// The column that the table is sorted by.
    fn by(&self) -> Option<&'static str> {
        let headers: Vec<&str> = match self.table {
            0 => CLIENTS.iter().map(|column| column.0).collect(),
            1 => DISKS.iter().map(|column| column.0).collect(),
            _ => NODES.iter().map(|column| column.0).collect(),
        };
        headers.get(self.sort[self.table].checked_sub(1)?).copied()
    }

    fn sheet(&self) -> Sheet {
        match self.table {
            0 => sheet(&CLIENTS, &self.clients(), self.by()),
            1 => sheet(&DISKS, &self.usage.disks, self.by()),
            _ => sheet(&NODES, &self.usage.nodes, self.by()),
        }
    }

    /// What the selected client's programs do, and what it asks the master for.
    fn opened(&self) -> Vec<String> {
        let clients = self.clients();
        let Some(client) = sorted(&CLIENTS, &clients, self.by()).get(self.row).copied().filter(|_| self.open) else { return Vec::new() };
        let mut lines = vec![String::new(), format!("{} {}", client.client, clean(&client.mount))];
        lines.extend(client.programs.iter().map(|program| {
            let (rate, operation) = (program.operations_per_second, clean(&program.operation));
            format!("  {:<28} {rate:>7.0}/s, most {operation:<12} {}", who(program), place(program))
        }));
        let mut kinds: Vec<(&String, &f64)> = client.operations.iter().collect();
        kinds.sort_by(|a, b| b.1.total_cmp(a.1));
        let kinds: Vec<String> = kinds.into_iter().take(6).map(|(kind, rate)| format!("{kind} {rate:.0}/s")).collect();
        lines.push(format!("  of the master: {}", if kinds.is_empty() { "nothing".to_owned() } else { kinds.join(", ") }));
        lines
    }

    pub fn draw(&self, frame: &mut Frame) {
        let (bold, dim) = (Style::new().add_modifier(Modifier::BOLD), Style::new().add_modifier(Modifier::DIM));
        let above = head(&self.usage);
        let height = |lines: usize| Constraint::Length(u16::try_from(lines).unwrap_or(u16::MAX));
        let opened = self.opened();
        let parts = [height(above.len() + 2), Constraint::Min(0), height(opened.len()), height(1)];
        let [top, body, below, foot] = Layout::vertical(parts).areas(frame.area());
        let tables = TABLES.iter().enumerate().map(|(at, name)| if at == self.table { format!("[{name}]") } else { format!(" {name} ") });
        let by = self.by().map_or_else(String::new, |column| format!("  by {column}"));
        let paused = if self.paused { "  PAUSED" } else { "" };
        let mut lines: Vec<Line> = above.into_iter().map(Line::raw).collect();
        lines.push(Line::raw(""));
        lines.push(Line::styled(format!("{}: {}{by}{paused}", clean(&self.cluster), tables.collect::<String>()), bold));
        frame.render_widget(Paragraph::new(lines), top);
        let mut texts = self.sheet().lines(usize::from(body.width).saturating_sub(1)).into_iter().map(|line| format!(" {line}"));
        let mut lines = vec![Line::styled(texts.next().unwrap_or_default(), dim)];
        let room = usize::from(body.height).saturating_sub(1);
        let from = first(self.row, texts.len(), room);
        for (at, text) in texts.enumerate().skip(from).take(room) {
            lines.push(if at == self.row { Line::styled(text, Style::new().add_modifier(Modifier::REVERSED)) } else { Line::raw(text) });
        }
        frame.render_widget(Paragraph::new(lines), body);
        frame.render_widget(Paragraph::new(opened.into_iter().map(Line::raw).collect::<Vec<_>>()), below);
        frame.render_widget(Paragraph::new(Line::styled(KEYS, dim)), foot);
    }
}
