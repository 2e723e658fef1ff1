//! Tables that fit the terminal, with colour that means something and is never needed.

use comfy_table::{Attribute, Color, ColumnConstraint, ContentArrangement, Table, Width, presets};

use super::format::clean;

/// How a cell is meant; shown as colour where colour is on, always also said in its words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Good,
    /// Works, but wants a look.
    Warn,
    Bad,
    /// Not known or of no matter.
    Dim,
}

pub type Cell = (String, Tone);

pub fn plain(text: impl Into<String>) -> Cell {
    (text.into(), Tone::Plain)
}

/// A row that has its name in front.
pub fn named_row(name: &str, cells: impl Iterator<Item = Cell>) -> Vec<Cell> {
    std::iter::once(plain(name)).chain(cells).collect()
}

/// Renders a titled table for the terminal; an empty one renders its title and `(none)`.
pub fn render(title: &str, headers: &[&str], rows: &[Vec<Cell>], color: bool) -> String {
    render_within(title, headers, rows, color, terminal_width())
}

/// Renders a table at most that many columns wide, else as wide as it needs; its title has a line of its own, if it has one.
pub fn render_within(title: &str, headers: &[&str], rows: &[Vec<Cell>], color: bool, width: Option<u16>) -> String {
    let title = if title.is_empty() { String::new() } else { format!("{title}\n") };
    if rows.is_empty() {
        return format!("{title}  (none)\n");
    }
    format!("{title}{}\n", table(headers, rows, color, width))
}

/// The same without a title, where one column has a least width, so that what is in it stays on one line.
pub fn render_keeping(column: usize, least: u16, headers: &[&str], rows: &[Vec<Cell>], color: bool, width: u16) -> String {
    let mut table = table(headers, rows, color, Some(width));
    if let Some(column) = table.column_mut(column) {
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(least)));
    }
    format!("{table}\n")
}

fn table(headers: &[&str], rows: &[Vec<Cell>], color: bool, width: Option<u16>) -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED).set_content_arrangement(ContentArrangement::Dynamic);
    table.force_no_tty();
    if color {
        table.enforce_styling();
    }
    if let Some(width) = width {
        table.set_width(width);
    }
    table.set_header(headers.iter().map(|h| comfy_table::Cell::new(h).add_attribute(Attribute::Bold)));
    for row in rows {
        table.add_row(row.iter().map(|(text, tone)| {
            // What comes from a node must not steer the terminal. Programs write tabs between their words.
            let cell = comfy_table::Cell::new(text.replace('\t', " ").split('\n').map(clean).collect::<Vec<_>>().join("\n"));
            match tone {
                Tone::Plain => cell,
                Tone::Good => cell.fg(Color::Green),
                Tone::Warn => cell.fg(Color::Yellow),
                Tone::Bad => cell.fg(Color::Red).add_attribute(Attribute::Bold),
                Tone::Dim => cell.add_attribute(Attribute::Dim),
            }
        }));
    }
    table
}

/// Columns of the terminal on standard output, if it is one.
pub fn terminal_width() -> Option<u16> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    (size.ws_col > 20).then_some(size.ws_col)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_from_nodes_cannot_steer_the_terminal() {
        let text = render_within("", &["node"], &[vec![plain("one\u{1b}[2J\nt\two")]], false, Some(40));
        assert!(text.contains("│ one?[2J │") && text.contains("│ t wo    │"), "{text}");
    }
}
