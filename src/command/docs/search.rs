//! Full-text search of the manual, for queries in the operator's own words. The entry point is
//! [`SearchIndex::best_excerpt`].
//!
//! The unit of search is a [`ManualPassage`]: a paragraph, a list item or a table row, together
//! with the headings above it. Ranking is based on BM25: rare words count more than frequent ones,
//! words in headings more than words in the text, and synonyms nearly as much as the typed word. A
//! comment `<!-- also: … -->` under a heading or in a row lists alternative wordings, which are
//! indexed but never displayed.

mod passage;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use foldhash::HashMap;
use indexmap::IndexSet;

pub use self::passage::split_into_sections;
use self::passage::{MAX_EXCERPT_WORDS, ManualPassage, parse_passages};
use self::words::{
    NEGATION_WORD, SYNONYMS, Stem, WEAK_WORDS, count_words, is_stop_word, is_typo_of, stem_words,
};

/// Weight of one of the [`WEAK_WORDS`], and of a word that ends in "ly".
const WEAK_WORD_WEIGHT: f64 = 0.4;

/// The fixed rarity of [`NEGATION_WORD`].
const NEGATION_RARITY: f64 = 3.0;

/// Weight of a synonym, relative to the typed word.
const SYNONYM_WEIGHT: f64 = 0.7;
/// Weight of an indexed word that is one typo away from the typed word.
const TYPO_WEIGHT: f64 = 0.9;
/// Score added when a query is worded like one of the questions that a passage answers.
const QUESTION_MATCH_BONUS: f64 = 25.0;
/// BM25's `k1`: how soon repetitions of a word stop adding to the score.
const BM25_SATURATION: f64 = 1.6;
/// BM25's `b`: how much long passages are penalised.
const BM25_LENGTH_PENALTY: f64 = 0.4;
/// Commands that destroy data in the wrong situation. Text that contains one is ranked lower, so
/// that it comes first only when it is clearly meant.
const DESTRUCTIVE_COMMANDS: &[&str] = &[
    "failover --force\n",
    "--discard-my-data",
    "create-md",
    "lvremove",
    "--delete-data",
    "trash purge",
];
/// Factor applied to the score of text that contains one of the [`DESTRUCTIVE_COMMANDS`].
const DESTRUCTIVE_PENALTY: f64 = 0.85;
/// The score that a passage must exceed to be suggested as related.
const MIN_RELATED_SCORE: f64 = 8.0;
/// The fraction of the best score from which a passage is shown together with the best one.
const CLOSE_MATCH_RATIO: f64 = 0.6;

/// A full-text index of the manual's pages.
pub struct SearchIndex {
    passages: Vec<ManualPassage>,
    /// The inverse document frequency of each stem.
    rarity: BTreeMap<Stem, f64>,
    /// The mean length of a passage, in indexed words.
    mean_length: f64,
}

/// One word of a query, as the indexed stems that match it, each with its weight. The typed word
/// comes first if it is indexed.
type QueryTerm = Vec<(Stem, f64)>;

impl SearchIndex {
    /// Builds the index from pairs of a page name and its text.
    ///
    /// Of translated pages only the non-ASCII words are indexed, so that a query finds the page in
    /// its own language.
    pub fn new(pages: &[(&'static str, &'static str)]) -> Self {
        let mut passages: Vec<ManualPassage> =
            pages.iter().flat_map(|(name, text)| parse_passages(name, text)).collect();
        for passage in passages.iter_mut().filter(|passage| passage.page.ends_with("-zh")) {
            passage
                .questions
                .iter_mut()
                .for_each(|question| question.retain(|word| !word.is_ascii()));
            passage.messages.clear();
        }

        let mut passage_counts = HashMap::<&str, f64>::default();
        for passage in &passages {
            let heading_words = passage
                .section_words
                .headings
                .keys()
                .filter(|word| !passage.weights.contains_key(*word));
            passage
                .weights
                .keys()
                .chain(heading_words)
                .for_each(|word| *passage_counts.entry(word).or_default() += 1.0);
        }

        let count = passages.len() as f64;
        let weak_words: BTreeSet<Stem> = stem_words(WEAK_WORDS).collect();
        let rarity = |(word, passage_counts): (&str, f64)| {
            let factor = if weak_words.contains(word) || word.ends_with("ly") {
                WEAK_WORD_WEIGHT
            } else {
                1.0
            };
            (
                Stem::from(word),
                factor * (1.0 + (count - passage_counts + 0.5) / (passage_counts + 0.5)).ln(),
            )
        };

        let rarity = passage_counts
            .into_iter()
            .map(rarity)
            .chain([(NEGATION_WORD.into(), NEGATION_RARITY)])
            .collect();
        let mean = passages.iter().map(|passage| passage.length).sum::<f64>() / count;
        Self { passages, rarity, mean_length: mean }
    }

    /// Returns the page name and the text of the best match for `query`, or `None` if there is no
    /// good one. Close matches are appended while the text stays short.
    pub fn best_excerpt(&self, query: &str) -> Option<(&'static str, String)> {
        let ranked = self.rank_passages(query);
        let (best, first) = ranked.first()?;

        let phrase = query.trim().to_lowercase();
        if first.quoted_messages(&phrase).next().is_none() {
            if self.lacks_most_words(&phrase) {
                return None;
            }
            if first.needs_its_procedure(&self.parse_query_terms(&phrase)) {
                return Some((first.page, first.section.to_owned()));
            }
        }

        let close_matches: Vec<&ManualPassage> = ranked
            .iter()
            .take_while(|(score, _)| *score >= best * CLOSE_MATCH_RATIO)
            .map(|(_, passage)| *passage)
            .collect();
        let mut text = String::new();
        let mut shown = Vec::new();

        for passage in &close_matches {
            if shown.contains(&passage.section) {
                continue;
            }
            let more = passage.excerpt(&close_matches);
            if !text.is_empty() && count_words(&text) + count_words(&more) > MAX_EXCERPT_WORDS {
                break;
            }

            shown.push(passage.section);
            text += &more;
            // If the best match is a row that only links to a section, show that section too.
            if let Some(section) = self
                .linked_section(passage)
                .filter(|section| shown.len() == 1 && !shown.contains(section))
            {
                shown.push(section);
                text += section;
            }
        }
        Some((first.page, text))
    }

    /// Returns whether at least half of the significant words of `phrase` are not in the manual.
    /// The ranking ignores those, so its best match is probably about something else.
    fn lacks_most_words(&self, phrase: &str) -> bool {
        // Chinese is split into pairs of characters, many of which are not words.
        let words = self.significant_words(phrase).into_iter().filter(|word| word.is_ascii());
        let (unknown, known): (Vec<Stem>, Vec<Stem>) =
            words.partition(|word| self.expand_word(word).is_empty());
        !unknown.is_empty() && unknown.len() >= known.len()
    }

    /// Returns the names of the pages that match any word of `query`, best first.
    pub fn related_pages(&self, query: &str) -> IndexSet<&'static str> {
        self.rank_passages(query).into_iter().map(|(_, passage)| passage.page).collect()
    }

    /// Returns the section that the first link in a table row or list item points to.
    fn linked_section(&self, passage: &ManualPassage) -> Option<&'static str> {
        let (_, link) = passage.standalone.as_ref()?.1.split_once("](")?;
        let (page, target_anchor) = link.split_once(')')?.0.split_once(".md#")?;
        self.passages
            .iter()
            .find(|other| other.page == page && heading_anchor(&other.heading) == target_anchor)
            .map(|other| other.section)
    }

    /// Returns the headings of all sections that match `query` well enough, best first. The flag is
    /// true if the score is close to the best one.
    pub fn related_headings(&self, query: &str) -> Vec<(bool, &str)> {
        let ranked = self.rank_passages(query);
        let close_score = ranked.first().map_or(0.0, |(best, _)| best * CLOSE_MATCH_RATIO);
        let mut headings: Vec<(bool, &str)> = Vec::new();
        for (score, passage) in
            ranked.into_iter().take_while(|(score, _)| *score > MIN_RELATED_SCORE)
        {
            if passage.page != "inventory-keys"
                && !headings.iter().any(|(_, heading)| *heading == passage.heading)
            {
                headings.push((score >= close_score, &passage.heading));
            }
        }
        headings
    }

    /// Returns the page name and the section whose heading, in lower case and without punctuation,
    /// equals `query`.
    pub fn find_by_heading(&self, query: &str) -> Option<(&'static str, String)> {
        let has_heading = |passage: &&ManualPassage| {
            !["inventory-keys", "reference"].contains(&passage.page)
                && heading_as_shell_words(&passage.heading).to_lowercase() == query
        };
        self.passages
            .iter()
            .find(has_heading)
            .map(|passage| (passage.page, passage.section.to_owned()))
    }

    /// Returns all passages that match `query`, with their scores, best first.
    fn rank_passages(&self, query: &str) -> Vec<(f64, &ManualPassage)> {
        let phrase = query.trim().to_lowercase();
        let terms = self.parse_query_terms(&phrase);
        // Each term has the rarity of the typed word, if the manual contains that word.
        let rarities: Vec<f64> = terms.iter().map(|word| self.rarity[&word[0].0]).collect();
        let total_rarity: f64 = rarities.iter().sum();

        // A request for a definition favours the glossary.
        let wants_definition = ["what is ", "what are ", "what does ", "explain", "meaning"]
            .iter()
            .any(|asks| phrase.contains(asks));
        let score = |passage: &ManualPassage| {
            let length_factor =
                1.0 - BM25_LENGTH_PENALTY + BM25_LENGTH_PENALTY * passage.length / self.mean_length;
            let mut score = 0.0;
            let mut matched_rarity = 0.0;
            for (word, rarity) in terms.iter().zip(&rarities) {
                let weight = word
                    .iter()
                    .filter_map(|(word, factor)| Some(passage.weight_of(word)? * factor))
                    .fold(0.0, f64::max);
                score += rarity * weight * (BM25_SATURATION + 1.0)
                    / (weight + BM25_SATURATION * length_factor);
                matched_rarity += rarity * weight.min(1.0);
            }

            // A passage that contains all words of the query ranks above one that repeats a single
            // word.
            score *= (matched_rarity / total_rarity.max(f64::MIN_POSITIVE)).powi(2);
            score *= match passage.page {
                "reference" | "inventory-keys" => 0.4,
                "findings" | "disasters" => 0.6,
                "adopt-and-try" => 0.8,
                _ => 1.0,
            };

            // An operator who knows the name of a finding types it exactly as it was printed.
            let factor = if passage.page == "findings" {
                0.7 * QUESTION_MATCH_BONUS
            } else {
                QUESTION_MATCH_BONUS
            };
            score += factor
                * passage
                    .questions
                    .iter()
                    .map(|question| self.question_similarity(&terms, &rarities, question))
                    .fold(0.0, f64::max)
                    .powi(2);

            // The query may be a pasted message. A longer message is stronger evidence.
            score += passage
                .quoted_messages(&phrase)
                .map(|message| {
                    QUESTION_MATCH_BONUS + 10.0 * message.join(" ").split(' ').count() as f64
                })
                .fold(0.0, f64::max);

            let shown =
                passage.standalone.as_ref().map_or(passage.section, |(_, row)| row.as_str());
            score *= if score > 0.0 && DESTRUCTIVE_COMMANDS.iter().any(|risk| shown.contains(risk))
            {
                DESTRUCTIVE_PENALTY
            } else {
                1.0
            };
            if wants_definition && passage.section.starts_with("## Glossary\n\n") {
                score * 2.0
            } else {
                score
            }
        };

        let mut ranked: Vec<(f64, &ManualPassage)> = self
            .passages
            .iter()
            .map(|passage| (score(passage), passage))
            .filter(|(score, _)| *score > 0.0)
            .collect();
        ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
        ranked
    }

    /// Returns the similarity, from 0 to 1, of the query's `terms` and the stems of `question`,
    /// weighted by rarity.
    fn question_similarity(&self, terms: &[QueryTerm], rarities: &[f64], question: &[Stem]) -> f64 {
        let rarity = |word: &Stem| self.rarity.get(word).copied().unwrap_or_default();
        let overlap = |word: &Stem| {
            let term_overlap = |(terms, term_rarity): (&QueryTerm, &f64)| {
                Some(
                    terms.iter().find(|(other, _)| other == word)?.1
                        * term_rarity.min(rarity(word)),
                )
            };
            terms.iter().zip(rarities).filter_map(term_overlap).fold(0.0, f64::max)
        };

        let total_overlap: f64 = question.iter().map(overlap).sum();
        if total_overlap == 0.0 {
            return 0.0;
        }

        let norm_squared = rarities.iter().sum::<f64>() * question.iter().map(rarity).sum::<f64>();
        total_overlap / norm_squared.sqrt()
    }

    /// Splits a query into terms, and drops the words that the manual does not contain.
    fn parse_query_terms(&self, phrase: &str) -> Vec<QueryTerm> {
        let words = self.significant_words(phrase);
        words.iter().map(|word| self.expand_word(word)).filter(|term| !term.is_empty()).collect()
    }

    /// Returns the stems of a query without duplicates, and without stop words unless the query has
    /// nothing else.
    fn significant_words(&self, phrase: &str) -> Vec<Stem> {
        // A path that the manual does not mention is the operator's own, and is useless for the
        // search.
        let is_known = |word: &&str| {
            !word.starts_with('/')
                || self.passages.iter().any(|passage| passage.section.contains(word))
        };
        let typed: Vec<Stem> =
            stem_words(&phrase.split(' ').filter(is_known).collect::<Vec<_>>().join(" ")).collect();
        let mut significant: Vec<&Stem> = typed.iter().filter(|word| !is_stop_word(word)).collect();

        if significant.is_empty() {
            significant = typed.iter().collect();
        }
        let mut seen = BTreeSet::new();
        significant.retain(|word| seen.insert(*word));
        significant.into_iter().cloned().collect()
    }

    /// Returns the indexed stems for a typed word: the word and its synonyms, or else corrections
    /// of a typo.
    fn expand_word(&self, word: &Stem) -> QueryTerm {
        let synonyms =
            SYNONYMS.get(word).into_iter().flatten().map(|other| (other.clone(), SYNONYM_WEIGHT));
        let mut term: QueryTerm = [(word.clone(), 1.0)].into_iter().chain(synonyms).collect();
        term.retain(|(word, _)| self.rarity.contains_key(word));

        if term.is_empty() {
            let corrections = self.rarity.keys().filter(|other| is_typo_of(word, other));
            term.extend(corrections.map(|other| (other.clone(), TYPO_WEIGHT)));
        }
        term
    }
}

/// Returns the anchor by which Markdown links refer to a heading.
pub fn heading_anchor(heading: &str) -> String {
    heading
        .to_lowercase()
        .replace(' ', "-")
        .chars()
        .filter(|character| character.is_alphanumeric() || matches!(character, '-' | '_'))
        .collect()
}

/// Removes quotes and punctuation from a heading, so that it can be typed as arguments in a shell.
pub fn heading_as_shell_words(heading: &str) -> String {
    heading.replace(['`', '\'', '?', ':', ','], "")
}
