//! The full-screen view of `mfsctl top`: one table at a time, with the key bindings of
//! `status --watch`. The entry point is [`TopScreen`].

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Modifier, Style};
use ratatui::text::Line;
use ratatui::widgets::Paragraph;

use super::super::format::sanitize_line;
use super::super::watch::grid::{TextGrid, first_visible_row};
use super::super::watch::{DashboardEffect, KeyAction};
use super::{
    CLIENT_COLUMNS, DISK_COLUMNS, NODE_COLUMNS, aggregate_by_tenant, build_grid, program_directory,
    program_label, sort_rows, summary_lines,
};
use crate::health::usage::{ClientUsage, ClusterUsage};

const TABLES: [&str; 3] = ["Clients", "Disks", "Nodes"];
const KEY_HELP: &str = " Tab table  s sort  j/k row  Enter open  p pause  r refresh  q quit";

/// The state of the live view: the latest measurements and the operator's selection.
#[derive(Debug, Clone, Default)]
pub struct TopScreen {
    pub cluster: String,
    pub usage: ClusterUsage,
    /// Index of the table that is shown. `sort` has the sort column of each table, counted from 1;
    /// 0 keeps the original order.
    table: usize,
    sort: [usize; 3],
    selected_row: usize,
    details_open: bool,
    by_tenant: bool,
    pub paused: bool,
}

impl TopScreen {
    pub fn new(cluster: &str, usage: ClusterUsage, by_tenant: bool) -> Self {
        Self { cluster: cluster.to_owned(), usage, by_tenant, ..Self::default() }
    }

    /// Applies a key press, and returns what the caller has to do.
    pub fn handle_key(&mut self, key: KeyAction) -> DashboardEffect {
        let rows = self.current_grid().rows.len();
        match key {
            KeyAction::Quit => return DashboardEffect::Quit,
            KeyAction::Refresh => return DashboardEffect::Refresh,
            KeyAction::Pause => {
                self.paused = !self.paused;
                return DashboardEffect::Pause(self.paused);
            }
            KeyAction::Next | KeyAction::Right => {
                self.table = (self.table + 1) % TABLES.len();
                self.selected_row = 0;
                self.details_open = false;
            }
            KeyAction::Previous | KeyAction::Left => {
                self.table = (self.table + TABLES.len() - 1) % TABLES.len();
                self.selected_row = 0;
                self.details_open = false;
            }
            KeyAction::Sort => {
                self.sort[self.table] =
                    (self.sort[self.table] + 1) % (self.current_grid().headers.len() + 1)
            }
            KeyAction::Down
            | KeyAction::RowDown
            | KeyAction::Up
            | KeyAction::RowUp
            | KeyAction::Top
            | KeyAction::Bottom => self.selected_row = key.move_cursor(self.selected_row, rows),
            KeyAction::Open => self.details_open = !self.details_open && self.table == 0,
            KeyAction::Back | KeyAction::Help => self.details_open = false,
        }
        DashboardEffect::None
    }

    /// Returns the rows of the client table, aggregated by tenant if that was requested.
    fn client_rows(&self) -> Vec<ClientUsage> {
        if self.by_tenant {
            aggregate_by_tenant(&self.usage.clients)
        } else {
            self.usage.clients.clone()
        }
    }

    /// Returns the name of the column by which the current table is sorted, if any.
    fn sort_column(&self) -> Option<&'static str> {
        let headers: Vec<&str> = match self.table {
            0 => CLIENT_COLUMNS.iter().map(|column| column.0).collect(),
            1 => DISK_COLUMNS.iter().map(|column| column.0).collect(),
            _ => NODE_COLUMNS.iter().map(|column| column.0).collect(),
        };
        headers.get(self.sort[self.table].checked_sub(1)?).copied()
    }

    /// Builds the table that is currently shown, in its sort order.
    fn current_grid(&self) -> TextGrid {
        match self.table {
            0 => build_grid(&CLIENT_COLUMNS, &self.client_rows(), self.sort_column()),
            1 => build_grid(&DISK_COLUMNS, &self.usage.disks, self.sort_column()),
            _ => build_grid(&NODE_COLUMNS, &self.usage.nodes, self.sort_column()),
        }
    }

    /// Returns the details of the selected client: its programs and its most frequent requests to
    /// the master. Empty unless the details are open.
    fn detail_lines(&self) -> Vec<String> {
        let clients = self.client_rows();
        let Some(client) = sort_rows(&CLIENT_COLUMNS, &clients, self.sort_column())
            .get(self.selected_row)
            .copied()
            .filter(|_| self.details_open)
        else {
            return Vec::new();
        };

        let mut lines =
            vec![String::new(), format!("{} {}", client.client, sanitize_line(&client.mount))];
        lines.extend(client.programs.iter().map(|program| {
            let rate = program.operations_per_second;
            let operation = sanitize_line(&program.operation);
            format!(
                "  {:<28} {rate:>7.0}/s, mostly {operation:<12} {}",
                program_label(program),
                program_directory(program)
            )
        }));

        let mut kinds: Vec<(&String, &f64)> = client.operations.iter().collect();
        kinds.sort_by(|a, b| b.1.total_cmp(a.1));
        let kinds: Vec<String> =
            kinds.into_iter().take(6).map(|(kind, rate)| format!("{kind} {rate:.0}/s")).collect();
        lines.push(format!(
            "  master operations: {}",
            if kinds.is_empty() { "nothing".to_owned() } else { kinds.join(", ") }
        ));
        lines
    }

    /// Draws the summary, the current table, the open details and the key help.
    pub fn draw(&self, frame: &mut Frame) {
        let bold = Style::new().add_modifier(Modifier::BOLD);
        let dim = Style::new().add_modifier(Modifier::DIM);
        let above = summary_lines(&self.usage);
        let height = |lines: usize| Constraint::Length(u16::try_from(lines).unwrap_or(u16::MAX));
        let details = self.detail_lines();
        let parts = [height(above.len() + 2), Constraint::Min(0), height(details.len()), height(1)];
        let [top, body, below, foot] = Layout::vertical(parts).areas(frame.area());
        let tables = TABLES.iter().enumerate().map(|(at, name)| {
            if at == self.table { format!("[{name}]") } else { format!(" {name} ") }
        });
        let by = self.sort_column().map_or_else(String::new, |column| format!("  by {column}"));
        let paused = if self.paused { "  PAUSED" } else { "" };
        let mut lines: Vec<Line> = above.into_iter().map(Line::raw).collect();
        lines.push(Line::raw(""));
        lines.push(Line::styled(
            format!("{}: {}{by}{paused}", sanitize_line(&self.cluster), tables.collect::<String>()),
            bold,
        ));
        frame.render_widget(Paragraph::new(lines), top);

        let mut texts = self
            .current_grid()
            .render_lines(usize::from(body.width).saturating_sub(1))
            .into_iter()
            .map(|line| format!(" {line}"));
        let mut lines = vec![Line::styled(texts.next().unwrap_or_default(), dim)];
        let visible_rows = usize::from(body.height).saturating_sub(1);
        let from = first_visible_row(self.selected_row, texts.len(), visible_rows);
        for (at, text) in texts.enumerate().skip(from).take(visible_rows) {
            lines.push(if at == self.selected_row {
                Line::styled(text, Style::new().add_modifier(Modifier::REVERSED))
            } else {
                Line::raw(text)
            });
        }

        frame.render_widget(Paragraph::new(lines), body);
        frame.render_widget(
            Paragraph::new(details.into_iter().map(Line::raw).collect::<Vec<_>>()),
            below,
        );
        frame.render_widget(Paragraph::new(Line::styled(KEY_HELP, dim)), foot);
    }
}
