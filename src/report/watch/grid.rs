//! Borderless tables whose columns are shrunk to fit a pane. Start with [`TextGrid`].

use crate::report::table::TableCell;

/// A borderless table of headers and rows.
#[derive(Debug, Clone, Default)]
pub struct TextGrid {
    pub headers: Vec<&'static str>,
    pub rows: Vec<GridRow>,
}

/// One row of a [`TextGrid`].
#[derive(Debug, Clone, Default)]
pub struct GridRow {
    pub cells: Vec<TableCell>,
    /// The node whose details open from this row.
    pub node: String,
    /// Whether the row shows old data because its node is unresponsive.
    pub stale: bool,
}

impl TextGrid {
    /// Renders the header and each row as a line of text, fitted to `max_width`.
    pub fn render_lines(&self, max_width: usize) -> Vec<String> {
        let widths = fit_column_widths(self, max_width);
        let line = |cells: Vec<&str>| {
            cells
                .iter()
                .zip(&widths)
                .map(|(cell, width)| pad_or_truncate(cell, *width))
                .collect::<Vec<_>>()
                .join(" ")
        };
        let rows =
            self.rows.iter().map(|row| row.cells.iter().map(|(text, _)| text.as_str()).collect());
        std::iter::once(self.headers.clone()).chain(rows).map(line).collect()
    }
}

/// Returns column widths that fit into `max_width` with one space between columns, as far as
/// possible without shrinking a column below 3.
///
/// The widest column is shrunk first. The first column is shrunk last, because it identifies the
/// row.
pub fn fit_column_widths(grid: &TextGrid, max_width: usize) -> Vec<usize> {
    let mut widths: Vec<usize> = grid.headers.iter().map(|h| display_width(h)).collect();
    for row in &grid.rows {
        for (width, (text, _)) in widths.iter_mut().zip(&row.cells) {
            *width = (*width).max(display_width(text));
        }
    }

    let total = |widths: &[usize]| widths.iter().sum::<usize>() + widths.len().saturating_sub(1);
    while total(&widths) > max_width {
        let shrink_widest =
            |widths: &mut [usize], min_width: usize| match widths.iter_mut().max_by_key(|w| **w) {
                Some(widest) if *widest > min_width => {
                    *widest -= 1;
                    true
                }
                _ => false,
            };
        let one = 1.min(widths.len());
        let (first, rest) = widths.split_at_mut(one);

        if !shrink_widest(rest, 6)
            && !shrink_widest(first, 6)
            && !shrink_widest(rest, 3)
            && !shrink_widest(first, 3)
        {
            break;
        }
    }
    widths
}

/// Returns the width of `text` as its number of characters, since every character shown here is one
/// cell wide.
pub fn display_width(text: &str) -> usize {
    text.chars().count()
}

/// Pads or truncates `text` to exactly `width` characters. Truncated text ends with `…`.
pub fn pad_or_truncate(text: &str, width: usize) -> String {
    let length = display_width(text);
    if length <= width {
        return format!("{text}{}", " ".repeat(width - length));
    }
    match width {
        0 => String::new(),
        _ => text.chars().take(width - 1).chain(std::iter::once('…')).collect(),
    }
}

/// Returns the index of the first row to show, so that the row `selected` is among the `height`
/// visible ones.
pub fn first_visible_row(selected: usize, rows: usize, height: usize) -> usize {
    let last = rows.saturating_sub(height);
    selected.saturating_sub(height.saturating_sub(1)).min(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::table::plain_cell;

    #[test]
    fn texts_fill_their_cells_exactly() {
        assert_eq!(
            [
                pad_or_truncate("abc", 5),
                pad_or_truncate("abcdef", 4),
                pad_or_truncate("abc", 0),
                pad_or_truncate("ä█", 2)
            ],
            ["abc  ", "abc…", "", "ä█"]
        );
    }

    #[test]
    fn the_widest_column_shrinks_first() {
        let row = |a: &str, b: &str| GridRow {
            cells: vec![plain_cell(a), plain_cell(b)],
            ..GridRow::default()
        };
        let grid = TextGrid { headers: vec!["a", "bb"], rows: vec![row("xxxx", "yyyyyyyyyy")] };
        assert_eq!(fit_column_widths(&grid, 80), [4, 10]);
        assert_eq!(fit_column_widths(&grid, 11), [4, 6]);
        assert_eq!(fit_column_widths(&grid, 9), [4, 4]);
        assert_eq!(fit_column_widths(&grid, 2), [3, 3]);
        assert_eq!(fit_column_widths(&TextGrid::default(), 5), [0; 0]);
    }

    #[test]
    fn the_selected_row_is_shown() {
        assert_eq!(
            [
                first_visible_row(0, 10, 4),
                first_visible_row(3, 10, 4),
                first_visible_row(4, 10, 4),
                first_visible_row(9, 10, 4),
                first_visible_row(0, 2, 4),
                first_visible_row(5, 10, 0)
            ],
            [0, 0, 1, 6, 0, 5]
        );
    }
}
