//! Renders Markdown pages of the manual for the terminal, with tables that fit its width. The entry
//! point is [`render_manual_page`].

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::format::wrap_paragraph;
use super::table::{TableCell, plain_cell, render_table_with_wide_column, render_table_within};

/// Width in columns if the output is not a terminal.
const DEFAULT_WIDTH: u16 = 100;

/// Minimum width of each other column of a table in which a command is kept on one line.
const MIN_OTHER_COLUMN_WIDTH: u16 = 18;

/// Renders Markdown as terminal text that is `width` columns wide (100 by default, 120 at most).
pub fn render_manual_page(markdown: &str, width: Option<u16>, color: bool) -> String {
    let mut page = MarkdownRenderer {
        out: String::new(),
        width: width.unwrap_or(DEFAULT_WIDTH).min(120),
        color,
        ..MarkdownRenderer::default()
    };
    for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        page.handle_event(event);
    }
    page.out.trim().to_owned() + "\n"
}

/// The state of rendering one Markdown page to terminal text.
#[derive(Default)]
struct MarkdownRenderer {
    out: String,
    width: u16,
    color: bool,
    /// The text of the current paragraph, heading or table cell.
    text: String,
    in_code_block: bool,
    in_quote: bool,
    /// Whether the parser is inside an image. Its alternative text is dropped, because a terminal
    /// cannot show the image.
    in_image: bool,
    /// The manual page to which the current link leads, and its `#section` or an empty string.
    link_target: Option<(String, String)>,
    /// The enclosing lists, the outermost first.
    lists: Vec<OpenList>,
    /// The number or bullet of the current item, until its first line is written.
    item_marker: Option<String>,
    rows: Vec<Vec<TableCell>>,
}

/// A list whose items are being rendered.
struct OpenList {
    /// The number of the next item, or `None` if the list has bullets.
    next_number: Option<u64>,
    /// The column of the numbers or bullets.
    marker_column: usize,
    /// The column of the current item's text, and of the lists that are nested in it.
    text_column: usize,
}

impl OpenList {
    /// Begins the next item, and returns its indented number or bullet.
    fn start_item(&mut self) -> String {
        let marker = self.next_number.map_or("- ".to_owned(), |number| format!("{number}. "));
        self.next_number = self.next_number.map(|number| number + 1);
        self.text_column = self.marker_column + marker.len();
        " ".repeat(self.marker_column) + &marker
    }
}

impl MarkdownRenderer {
    /// Processes one event of the Markdown parser.
    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Text(text) if self.in_code_block => {
                let indent = " ".repeat(self.lists.last().map_or(0, |list| list.marker_column) + 4);
                text.lines().for_each(|line| self.out += &format!("{indent}{line}\n"))
            }
            Event::Text(_) if self.in_image => {}
            Event::Text(text) => self.text += &text,
            Event::Code(code) => self.text += &format!("`{code}`"),
            Event::SoftBreak | Event::HardBreak => self.text.push(' '),
            Event::Start(tag) => self.start_tag(&tag),
            Event::End(tag) => self.end_tag(tag),
            _ => {}
        }
    }

    /// Updates the state at the start of a Markdown element.
    fn start_tag(&mut self, tag: &Tag) {
        match tag {
            Tag::CodeBlock(_) => {
                self.flush_paragraph();
                self.in_code_block = true;
            }
            Tag::BlockQuote(_) => self.in_quote = true,
            Tag::Image { .. } => self.in_image = true,
            Tag::Link { dest_url, .. } => {
                self.link_target = dest_url
                    .split_once(".md")
                    .map(|(name, section)| (name.to_owned(), section.to_owned()))
            }
            Tag::List(start) => {
                self.flush_paragraph();
                let column = self.text_column();
                self.lists.push(OpenList {
                    next_number: *start,
                    marker_column: column,
                    text_column: column,
                });
            }
            Tag::Item => self.item_marker = self.lists.last_mut().map(OpenList::start_item),
            Tag::TableHead | Tag::TableRow => self.rows.push(Vec::new()),
            _ => {}
        }
    }

    /// Completes a Markdown element and, if it is a block, writes it to the output.
    fn end_tag(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Heading(level) => {
                let title = std::mem::take(&mut self.text);
                let line =
                    if level as usize == 1 { "=" } else { "-" }.repeat(title.chars().count());
                let (on, off) = if self.color { ("\x1b[1m", "\x1b[0m") } else { ("", "") };
                self.out += &format!("\n{on}{title}{off}\n{line}\n\n");
            }
            TagEnd::Paragraph | TagEnd::Item => self.flush_paragraph(),
            TagEnd::BlockQuote(_) => self.in_quote = false,
            TagEnd::Image => self.in_image = false,
            TagEnd::Link => self.replace_link_with_command(),
            TagEnd::List(_) => {
                self.lists.pop();
                if self.lists.is_empty() {
                    self.out.push('\n');
                }
            }
            TagEnd::CodeBlock => {
                self.in_code_block = false;
                self.out.push('\n');
            }
            TagEnd::TableCell => {
                let cell = plain_cell(std::mem::take(&mut self.text).trim());
                self.rows.last_mut().into_iter().for_each(|row| row.push(cell.clone()));
            }
            TagEnd::Table => {
                let rows = std::mem::take(&mut self.rows);
                if let Some((head, body)) = rows.split_first() {
                    let head: Vec<&str> = head.iter().map(|(text, _)| text.as_str()).collect();
                    let table = match find_command_column(body, self.width) {
                        Some((column, min_width)) => render_table_with_wide_column(
                            column, min_width, &head, body, self.color, self.width,
                        ),
                        None => render_table_within("", &head, body, self.color, Some(self.width)),
                    };
                    let is_copyable =
                        body.iter().flatten().flat_map(|(text, _)| commands_in(text)).count()
                            == table
                                .lines()
                                .flat_map(|line| line.split('┆'))
                                .flat_map(commands_in)
                                .count();

                    self.out += &if is_copyable {
                        table + "\n"
                    } else {
                        render_rows_as_list(&head, body, self.width)
                    };
                }
            }
            _ => {}
        }
    }

    /// Rewrites the link that just ended as the `mfsctl docs` command that prints its target. The
    /// command replaces the link text if that is the page's name, and follows it otherwise.
    fn replace_link_with_command(&mut self) {
        let Some((name, section)) = self.link_target.take() else { return };
        if name.contains('/') {
            self.text += &format!(
                " ({}.md in the source tree)",
                name.strip_prefix("../").map_or(format!("docs/{name}"), str::to_owned)
            );
            return;
        }
        let text = self.text.strip_suffix(".md").unwrap_or(&self.text);
        self.text = match text.strip_suffix(name.as_str()) {
            Some(before) => format!("{before}`mfsctl docs {name}{section}`"),
            None => format!("{} (`mfsctl docs {name}{section}`)", self.text),
        };
    }

    /// Returns the column at which text begins in the current list item, or 0 outside lists.
    fn text_column(&self) -> usize {
        self.lists.last().map_or(0, |list| list.text_column)
    }

    /// Writes the pending text as a wrapped paragraph or list item.
    fn flush_paragraph(&mut self) {
        let text = std::mem::take(&mut self.text);
        if text.is_empty() {
            return;
        }
        let indent = " ".repeat(self.text_column());
        let prefix =
            if self.in_quote { indent + "  ! " } else { self.item_marker.take().unwrap_or(indent) };
        self.out += wrap_paragraph(&prefix, &text, usize::from(self.width)).trim_end();
        self.out += if self.lists.is_empty() { "\n\n" } else { "\n" };
    }
}

/// Returns the complete `mfsctl` commands that `text` has in backquotes.
fn commands_in(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("`mfsctl ")
        .filter_map(|(at, _)| text[at + 1..].split_once('`'))
        .map(|(command, _)| command)
}

/// Renders each table row as a list item with one labelled line per cell. This is for tables whose
/// columns would split a command.
fn render_rows_as_list(headers: &[&str], rows: &[Vec<TableCell>], width: u16) -> String {
    let mut out = String::new();
    for row in rows {
        for (column, ((text, _), header)) in
            row.iter().zip(headers).enumerate().filter(|(_, ((text, _), _))| !text.is_empty())
        {
            let label = if column == 0 || headers.len() == 2 || header.is_empty() {
                String::new()
            } else {
                format!("{header}: ")
            };
            out += &wrap_paragraph(
                if column == 0 { "- " } else { "    " },
                &(label + text),
                width.into(),
            );
        }
        out.push('\n');
    }
    out
}

/// Finds the table column with the longest `mfsctl` command that can be kept on one line, so that
/// it can be copied. Returns the column's index and the width it needs.
fn find_command_column(rows: &[Vec<TableCell>], width: u16) -> Option<(usize, u16)> {
    let others = usize::from(MIN_OTHER_COLUMN_WIDTH) * rows.first()?.len().saturating_sub(1);
    let max_width = usize::from(width).saturating_sub(others);
    // Add two backquotes and one space of padding on each side.
    let needs = |text: &str| {
        commands_in(text)
            .map(|code| code.chars().count() + 4)
            .filter(|needs| *needs <= max_width)
            .max()
    };
    let cells = rows.iter().flat_map(|row| row.iter().enumerate());
    let (min_width, column) =
        cells.filter_map(|(column, (text, _))| Some((needs(text)?, column))).max()?;
    Some((column, u16::try_from(min_width).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_fits_the_terminal() {
        let text = "# Emergency\n\n\
                    Type `mfsctl status` first, [then](x.md) read on, because this line is far too \
                    long.\n\n\
                    1. one\n\
                    2. two\n\n\
                    | what you see | first command |\n\
                    |---|---|\n\
                    | it hangs for everybody | `mfsctl status` |\n\n    mfsctl docs\n";
        let shown = render_manual_page(text, Some(40), false);
        assert!(shown.lines().all(|l| l.chars().count() <= 40), "{shown}");

        for part in
            ["Emergency\n=========\n", "1. one\n2. two\n", "\n    mfsctl docs\n", "│ what you see"]
        {
            assert!(shown.contains(part), "{part:?} in {shown}");
        }
        assert!(!shown.contains("x.md") && !shown.contains('\x1b'), "{shown}");
    }

    #[test]
    fn the_emergency_tables_commands_can_be_copied_from_eighty_columns() {
        let shown = render_manual_page(include_str!("../../docs/emergency.md"), Some(80), false);
        for command in [
            "mfsctl failover --force --dry-run",
            "mfsctl grow --size all --dry-run",
            "mfsctl restore-meta --list",
        ] {
            assert!(shown.contains(&format!("`{command}`")), "{command} in {shown}");
        }
        assert_eq!(
            shown.matches("`mfsctl ").count(),
            shown.lines().flat_map(commands_in).count(),
            "{shown}"
        );
        assert!(shown.lines().all(|l| l.chars().count() <= 80), "{shown}");
    }

    #[test]
    fn links_are_the_commands_that_print_their_pages() {
        let text = "See [masters.md](masters.md#warm-standby), [planned-work](planned-work.md), \
                    the [split brain](masters.md), or [below](#y).";
        let shown = "See `mfsctl docs masters#warm-standby`, `mfsctl docs planned-work`, the split \
                     brain (`mfsctl docs masters`), or below.\n";
        assert_eq!(render_manual_page(text, Some(120), false), shown);
        assert_eq!(
            render_manual_page("one\n\n![The dashboard](images/x.svg)\n\ntwo", Some(120), false),
            "one\n\ntwo\n"
        );
    }

    #[test]
    fn nested_lists_and_their_commands_are_indented() {
        let text = [
            "1. Remove the disk.",
            "2. If it has a volume group:",
            "   1. Delete the group, which frees the device.",
            "",
            "          vgremove old",
            "",
            "   2. Erase it.",
            "      - Twice.",
            "",
            "   Then check it.",
            "3. Add the disk.",
        ];
        let expected = [
            "1. Remove the disk.",
            "2. If it has a volume group:",
            "   1. Delete the group, which frees the",
            "      device.",
            "       vgremove old",
            "",
            "   2. Erase it.",
            "      - Twice.",
            "   Then check it.",
            "3. Add the disk.",
        ];

        let shown = render_manual_page(&text.join("\n"), Some(40), false);
        assert_eq!(shown.lines().collect::<Vec<_>>(), expected);
    }
}
