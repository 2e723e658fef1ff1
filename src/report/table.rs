//! Renders tables that fit the terminal. Colour only reinforces the text and is never needed to
//! understand it. The entry point is [`render_table`].

use comfy_table::{Attribute, Color, ColumnConstraint, ContentArrangement, Table, Width, presets};

use super::format::sanitize_line;

/// The meaning of a cell, which is shown as colour if colour is enabled. The cell's text must
/// convey the same meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellTone {
    Plain,
    Good,
    /// Works, but needs attention.
    Warn,
    Bad,
    /// Unknown or irrelevant.
    Dim,
}

/// The text and the tone of one table cell.
pub type TableCell = (String, CellTone);

/// Creates a cell without colour.
pub fn plain_cell(text: impl Into<String>) -> TableCell {
    (text.into(), CellTone::Plain)
}

/// Creates a row that consists of `name` followed by `cells`.
pub fn named_row(name: &str, cells: impl Iterator<Item = TableCell>) -> Vec<TableCell> {
    std::iter::once(plain_cell(name)).chain(cells).collect()
}

/// Renders a titled table that fits the terminal's width. A table without rows is rendered as its
/// title and `(none)`.
pub fn render_table(title: &str, headers: &[&str], rows: &[Vec<TableCell>], color: bool) -> String {
    render_table_within(title, headers, rows, color, terminal_width())
}

/// Renders a table at most `width` columns wide, or as wide as it needs if `width` is `None`. A
/// non-empty title gets a line of its own.
pub fn render_table_within(
    title: &str,
    headers: &[&str],
    rows: &[Vec<TableCell>],
    color: bool,
    width: Option<u16>,
) -> String {
    let title = if title.is_empty() { String::new() } else { format!("{title}\n") };
    if rows.is_empty() {
        return format!("{title}  (none)\n");
    }
    format!("{title}{}\n", build_table(headers, rows, color, width))
}

/// Renders an untitled table within `width`, in which the column with index `column` is at least
/// `min_width` wide, so that its content is not wrapped.
pub fn render_table_with_wide_column(
    column: usize,
    min_width: u16,
    headers: &[&str],
    rows: &[Vec<TableCell>],
    color: bool,
    width: u16,
) -> String {
    let mut table = build_table(headers, rows, color, Some(width));
    if let Some(column) = table.column_mut(column) {
        column.set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(min_width)));
    }
    format!("{table}\n")
}

/// Builds the styled table, with control characters in the cells replaced.
fn build_table(
    headers: &[&str],
    rows: &[Vec<TableCell>],
    color: bool,
    width: Option<u16>,
) -> Table {
    let mut table = Table::new();
    table
        .load_style(presets::UTF8_FULL_CONDENSED)
        .set_content_arrangement(ContentArrangement::Dynamic);
    table.force_no_tty();
    if color {
        table.enforce_styling();
    }
    if let Some(width) = width {
        table.set_width(width);
    }

    table.set_header(
        headers.iter().map(|h| comfy_table::Cell::new(h).add_attribute(Attribute::Bold)),
    );
    for row in rows {
        table.add_row(row.iter().map(|(text, tone)| {
            // Text from a node must not control the terminal. Tabs become spaces, because programs
            // use them as separators.
            let cell = comfy_table::Cell::new(
                text.replace('\t', " ")
                    .split('\n')
                    .map(sanitize_line)
                    .collect::<Vec<_>>()
                    .join("\n"),
            );

            match tone {
                CellTone::Plain => cell,
                CellTone::Good => cell.fg(Color::Green),
                CellTone::Warn => cell.fg(Color::Yellow),
                CellTone::Bad => cell.fg(Color::Red).add_attribute(Attribute::Bold),
                CellTone::Dim => cell.add_attribute(Attribute::Dim),
            }
        }));
    }
    table
}

/// Returns the width of the terminal on standard output, or `None` if there is no terminal or it
/// has no more than 20 columns.
pub fn terminal_width() -> Option<u16> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    (size.ws_col > 20).then_some(size.ws_col)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_nodes_cannot_inject_escape_sequences() {
        let text = render_table_within(
            "",
            &["node"],
            &[vec![plain_cell("one\u{1b}[2J\nt\two")]],
            false,
            Some(40),
        );
        assert!(text.contains("│ one?[2J │") && text.contains("│ t wo    │"), "{text}");
    }
}
