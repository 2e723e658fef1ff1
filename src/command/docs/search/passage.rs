//! Splits the manual's Markdown pages into indexed passages. The entry point is [`parse_passages`].

use std::sync::Arc;

use foldhash::{HashMap, HashSet};

use super::QueryTerm;
use super::words::{NEGATION_WORD, Stem, count_words, significant_stems};

/// Weight of a word in the section's heading. A word in the passage itself has the weight 1.
const HEADING_WEIGHT: f64 = 4.0;
/// Weight of a word in the page's title.
const TITLE_WEIGHT: f64 = 1.5;
/// Weight of a word in an `also:` comment.
const ALTERNATIVE_WORDING_WEIGHT: f64 = 1.0;
/// Weight of a word elsewhere in the same section.
const CONTEXT_WEIGHT: f64 = 0.3;
/// No further sections are added to a result beyond this many words. An operator will not read more
/// during an incident at night.
pub const MAX_EXCERPT_WORDS: usize = 200;

/// The unit of search: a paragraph, a list item, a table row, or the heading that represents a
/// whole section.
#[derive(Default)]
pub struct ManualPassage {
    pub page: &'static str,
    pub heading: String,
    /// The whole text of the section that contains the passage.
    pub section: &'static str,
    /// For a table row or list item, which can be shown by itself: the table's header (empty for a
    /// list) and the row or item.
    pub standalone: Option<(String, String)>,
    /// The weights of the passage's own words.
    pub weights: WordWeights,
    /// The words that all passages of the section share.
    pub section_words: Arc<SectionWords>,
    pub length: f64,
    /// The stems of each question that the passage answers: its heading, the first cell of its row,
    /// and the alternative wordings.
    pub questions: Vec<Vec<Stem>>,
    /// Program messages that the passage explains, taken from its heading or the first cell of its
    /// row. Each is a list of the fixed fragments between its variable parts.
    pub messages: Vec<Vec<String>>,
}

/// The indexed words of a section.
#[derive(Default)]
pub struct SectionWords {
    /// The weights of the words in the heading, the page's title and the alternative wordings.
    pub headings: WordWeights,
    /// All words of the section's text.
    body: HashSet<Stem>,
}

/// Maps stems to their weights.
type WordWeights = HashMap<Stem, f64>;

impl ManualPassage {
    /// Returns the text to display for this passage, which is normally its whole section.
    ///
    /// For a row or list item in a long section, it is only the heading, the command that the
    /// section opens with, and up to four rows or items that are among `close_matches`.
    pub fn excerpt(&self, close_matches: &[&Self]) -> String {
        let Some((head, _)) =
            self.standalone.as_ref().filter(|_| count_words(self.section) > MAX_EXCERPT_WORDS / 2)
        else {
            return self.section.to_owned();
        };

        let same_section = close_matches
            .iter()
            .filter(|passage| passage.section == self.section)
            .filter_map(|passage| passage.standalone.as_ref());
        let rows: String = same_section
            .filter(|(other, _)| other == head)
            .take(4)
            .map(|(_, row)| row.as_str())
            .collect();
        let mut blocks = self.section.split("\n\n").filter(|block| !block.starts_with("<!--"));
        let heading = blocks.next().unwrap_or_default();
        let command = blocks
            .next()
            .filter(|block| block.starts_with("    "))
            .map_or_else(String::new, |block| format!("{block}\n\n"));
        format!("{heading}\n\n{command}{head}\n{rows}\n")
    }

    /// Returns whether this row or item belongs to numbered steps, and matches some of the `terms`
    /// only through its section. The query is then about the whole procedure.
    pub fn needs_its_procedure(&self, terms: &[QueryTerm]) -> bool {
        let is_in_row =
            |term: &QueryTerm| term.iter().any(|(word, _)| self.weights.contains_key(word));
        self.standalone.is_some() && self.section.contains("\n1. ") && !terms.iter().all(is_in_row)
    }

    /// Returns those of the passage's messages that the lower-case `phrase` quotes.
    pub fn quoted_messages<'a>(&'a self, phrase: &'a str) -> impl Iterator<Item = &'a Vec<String>> {
        self.messages
            .iter()
            .filter(move |message| message.iter().all(|piece| phrase.contains(piece)))
    }

    /// Returns the weight of a stem, or `None` if it does not occur in the passage's section.
    pub fn weight_of(&self, word: &str) -> Option<f64> {
        let weight = self
            .weights
            .get(word)
            .into_iter()
            .chain(self.section_words.headings.get(word))
            .copied()
            .reduce(|own, shared| own + shared);
        weight.or_else(|| self.section_words.body.contains(word).then_some(CONTEXT_WEIGHT))
    }

    /// Records the comma-separated `questions` as questions that this passage answers.
    fn add_questions(&mut self, questions: &str) {
        self.questions
            .extend(questions.split(',').map(|question| significant_stems(question).collect()));
    }
}

/// Splits `text` into its visible part and the alternative wordings in its `<!-- also: … -->`
/// comment.
fn split_off_also_comment(text: &str) -> (String, &str) {
    let Some((before, rest)) = text.split_once("<!-- also:") else { return (text.to_owned(), "") };
    let (also, after) = rest.split_once("-->").unwrap_or((rest, ""));
    (format!("{before}{after}"), also)
}

/// Splits a Markdown page into sections, each of which runs from one heading to the next.
pub fn split_into_sections(page: &'static str) -> impl Iterator<Item = &'static str> {
    let mut starts: Vec<usize> = page.match_indices("\n##").map(|(at, _)| at + 1).collect();
    starts.insert(0, 0);
    let ends: Vec<usize> = starts.iter().skip(1).copied().chain([page.len()]).collect();
    starts.into_iter().zip(ends).filter_map(|(start, end)| page.get(start..end))
}

/// Splits the Markdown `text` of the page named `page` into indexed passages: one for each section,
/// paragraph, list item and table row.
pub fn parse_passages(page: &'static str, text: &'static str) -> Vec<ManualPassage> {
    let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");

    let mut passages = Vec::new();
    for section in split_into_sections(text) {
        let section = ManualSection::parse(page, title, section);
        passages.push(section.heading_passage());

        let blocks = section
            .body
            .split("\n\n")
            .map(|block| block.trim_matches('\n'))
            .filter(|block| !block.trim().is_empty() && !block.starts_with("<!--"));
        for block in blocks {
            passages.extend(section.block_passages(block));
        }
    }
    passages
}

/// A section of a page, from which passages are made.
struct ManualSection {
    page: &'static str,
    text: &'static str,
    heading: &'static str,
    /// The alternative wordings under the heading.
    also: &'static str,
    body: &'static str,
    words: Arc<SectionWords>,
}

impl ManualSection {
    /// Splits `section` into its parts and indexes its words. `title` is that of the page.
    fn parse(page: &'static str, title: &str, section: &'static str) -> Self {
        let (first, body) = section.split_once('\n').unwrap_or((section, ""));
        let heading = first.trim_start_matches(['#', ' ']);
        let (also, body) = body
            .trim_start()
            .strip_prefix("<!-- also:")
            .and_then(|rest| rest.split_once("-->"))
            .unwrap_or(("", body));

        let mut headings = WordWeights::default();
        for (text, weight) in
            [(heading, HEADING_WEIGHT), (title, TITLE_WEIGHT), (also, ALTERNATIVE_WORDING_WEIGHT)]
        {
            add_weights(page, &mut headings, text, weight);
        }

        let body_words = significant_stems(body).filter(|word| is_indexed(page, word)).collect();
        let words = Arc::new(SectionWords { headings, body: body_words });
        Self { page, text: section, heading, also, body, words }
    }

    /// Returns the passage that represents the section as a whole.
    fn heading_passage(&self) -> ManualPassage {
        let Self { page, heading, also, body, .. } = *self;
        let mut passage = self.index_text("", None);
        if page != "inventory-keys" {
            passage.add_questions(&heading.replace(',', " "));
        }
        passage.add_questions(also);

        passage.messages = if page == "findings" && self.text.starts_with("### ") {
            vec![vec![heading.to_owned()]]
        } else {
            extract_message_patterns(heading)
        };

        // Some questions consist only of weak words, so longer wordings are also matched as
        // phrases.
        passage.messages.extend(
            also.split(',')
                .map(str::trim)
                .filter(|wording| wording.split(' ').count() > 3)
                .map(|wording| vec![wording.to_lowercase()]),
        );

        // On the page of commands, the first line is the summary of what the command does.
        passage.add_questions(
            body.trim_start().lines().next().filter(|_| page == "commands").unwrap_or_default(),
        );
        passage
    }

    /// Returns the passages of a block: its table rows, its list items, or the block itself.
    fn block_passages(&self, block: &str) -> Vec<ManualPassage> {
        if let Some((head, rows)) = parse_markdown_table(block) {
            rows.into_iter().map(|row| self.row_passage(&head, row)).collect()
        } else if block.starts_with("- ") {
            let items =
                block.split("\n- ").map(|item| format!("- {}\n", item.trim_start_matches("- ")));
            items.map(|item| self.index_text(&item, Some((String::new(), item.clone())))).collect()
        } else {
            vec![self.index_text(block, None)]
        }
    }

    /// Returns the passage for a row of the table with the header `head`.
    fn row_passage(&self, head: &str, row: &str) -> ManualPassage {
        let cell = row.trim_start_matches('|').split('|').next().unwrap_or_default();
        let mut passage = self.index_text(row, Some((head.to_owned(), format!("{row}\n"))));
        if self.page != "inventory-keys" {
            passage.add_questions(&strip_check_names(&split_off_also_comment(cell).0));
        }
        passage.messages = extract_message_patterns(cell);
        passage
    }

    /// Indexes `text` as a passage of this section.
    fn index_text(&self, text: &str, standalone: Option<(String, String)>) -> ManualPassage {
        let page = self.page;
        let mut passage = ManualPassage {
            page,
            heading: self.heading.to_owned(),
            section: self.text,
            standalone,
            section_words: Arc::clone(&self.words),
            ..ManualPassage::default()
        };

        let (visible, alternatives) = split_off_also_comment(text);
        passage.length = add_weights(page, &mut passage.weights, &visible, 1.0);
        add_weights(page, &mut passage.weights, alternatives, ALTERNATIVE_WORDING_WEIGHT);
        passage.add_questions(alternatives);
        passage
    }
}

/// Returns whether `word` is indexed when it occurs on `page`.
fn is_indexed(page: &str, word: &Stem) -> bool {
    word != NEGATION_WORD && !(page.ends_with("-zh") && word.is_ascii())
}

/// Adds `weight` to each indexed word of `text`. Returns the number of its significant words.
fn add_weights(page: &str, weights: &mut WordWeights, text: &str, weight: f64) -> f64 {
    let words: Vec<Stem> = significant_stems(text).collect();
    let count = words.len() as f64;
    weights.reserve(words.len());
    for word in words.into_iter().filter(|word| is_indexed(page, word)) {
        *weights.entry(word).or_default() += weight;
    }
    count
}

/// Splits a Markdown table into its two header lines and its rows. Returns `None` if `block` is not
/// a table.
fn parse_markdown_table(block: &str) -> Option<(String, Vec<&str>)> {
    let lines: Vec<&str> = block.lines().collect();
    let (head, rows) = lines.split_at_checked(2).filter(|_| block.starts_with('|'))?;
    Some((head.join("\n"), rows.to_vec()))
}

/// Removes backquoted identifiers, such as the names of checks, from a table cell, because nobody
/// uses them in a question.
fn strip_check_names(cell: &str) -> String {
    let is_name = |(index, text): &(usize, &str)| {
        index % 2 == 1 && text.contains(['-', '_']) && !text.contains(' ')
    };
    cell.split('`').enumerate().filter(|piece| !is_name(piece)).map(|(_, text)| text).collect()
}

/// Returns the backquoted program messages in a table cell or heading, each split into the fixed
/// fragments between its variable parts. Single words and mfsctl commands do not count as messages.
fn extract_message_patterns(cell: &str) -> Vec<Vec<String>> {
    let is_variable = |word: &&str| {
        word.contains(|character: char| character == '…' || character.is_ascii_digit())
            || word.len() == 1
    };
    let pieces = |code: &str| {
        let words: Vec<&str> = code.split([' ', ':']).filter(|word| !word.is_empty()).collect();
        words
            .split(is_variable)
            .map(|piece| piece.join(" ").to_lowercase())
            .filter(|piece| !piece.is_empty())
            .collect::<Vec<_>>()
    };

    cell.split('`')
        .skip(1)
        .step_by(2)
        .filter(|code| !code.starts_with("mfsctl "))
        .map(pieces)
        .filter(|pieces| pieces.iter().any(|piece| piece.contains([' ', '_', '-'])))
        .collect()
}
