//! Rows and columns fitted into a pane.

use crate::report::table::Cell;

#[derive(Debug, Clone, Default)]
pub struct Sheet {
    pub headers: Vec<&'static str>,
    pub rows: Vec<Row>,
}

#[derive(Debug, Clone, Default)]
pub struct Row {
    pub cells: Vec<Cell>,
    /// The node that is opened from it.
    pub node: String,
    /// Whether it is of the past: its node does not answer.
    pub old: bool,
}

impl Sheet {
    /// The headers and each row as a line of text, within that many cells.
    pub fn lines(&self, within: usize) -> Vec<String> {
        let widths = widths(self, within);
        let line = |cells: Vec<&str>| cells.iter().zip(&widths).map(|(cell, width)| fit(cell, *width)).collect::<Vec<_>>().join(" ");
        let rows = self.rows.iter().map(|row| row.cells.iter().map(|(text, _)| text.as_str()).collect());
        std::iter::once(self.headers.clone()).chain(rows).map(line).collect()
    }
}

/// Widths of the columns within that many cells, one cell between them. What is too much is taken from the widest, the
/// first column last: it tells whose row it is.
pub fn widths(sheet: &Sheet, within: usize) -> Vec<usize> {
    let mut widths: Vec<usize> = sheet.headers.iter().map(|h| count(h)).collect();
    for row in &sheet.rows {
        for (width, (text, _)) in widths.iter_mut().zip(&row.cells) {
            *width = (*width).max(count(text));
        }
    }
    let total = |widths: &[usize]| widths.iter().sum::<usize>() + widths.len().saturating_sub(1);
    while total(&widths) > within {
        let give = |widths: &mut [usize], least: usize| match widths.iter_mut().max_by_key(|w| **w) {
            Some(widest) if *widest > least => {
                *widest -= 1;
                true
            }
            _ => false,
        };
        let one = 1.min(widths.len());
        let (first, rest) = widths.split_at_mut(one);
        if !give(rest, 6) && !give(first, 6) && !give(rest, 3) && !give(first, 3) {
            break;
        }
    }
    widths
}

/// Characters, which are one cell wide each in everything shown here.
pub fn count(text: &str) -> usize {
    text.chars().count()
}

/// A text in exactly that many cells; what is cut off is told by `…`.
pub fn fit(text: &str, width: usize) -> String {
    let length = count(text);
    if length <= width {
        return format!("{text}{}", " ".repeat(width - length));
    }
    match width {
        0 => String::new(),
        _ => text.chars().take(width - 1).chain(std::iter::once('…')).collect(),
    }
}

/// The first of the rows to show, so that the selected one is within `height` of them.
pub fn first(selected: usize, rows: usize, height: usize) -> usize {
    let last = rows.saturating_sub(height);
    selected.saturating_sub(height.saturating_sub(1)).min(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::table::plain;

    #[test]
    fn texts_fill_their_cells_exactly() {
        assert_eq!([fit("abc", 5), fit("abcdef", 4), fit("abc", 0), fit("ä█", 2)], ["abc  ", "abc…", "", "ä█"]);
    }

    #[test]
    fn the_widest_column_gives_first() {
        let row = |a: &str, b: &str| Row { cells: vec![plain(a), plain(b)], ..Row::default() };
        let sheet = Sheet { headers: vec!["a", "bb"], rows: vec![row("xxxx", "yyyyyyyyyy")] };
        assert_eq!(widths(&sheet, 80), [4, 10]);
        assert_eq!(widths(&sheet, 11), [4, 6]);
        assert_eq!(widths(&sheet, 9), [4, 4]);
        assert_eq!(widths(&sheet, 2), [3, 3]);
        assert_eq!(widths(&Sheet::default(), 5), [0; 0]);
    }

    #[test]
    fn the_selected_row_is_shown() {
        assert_eq!(
            [first(0, 10, 4), first(3, 10, 4), first(4, 10, 4), first(9, 10, 4), first(0, 2, 4), first(5, 10, 0)],
            [0, 0, 1, 6, 0, 5]
        );
    }
}
