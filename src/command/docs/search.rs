//! Full-text search of the manual, for queries in the operator's own words. The entry point is
//! [`SearchIndex::best_excerpt`].
//!
//! The unit of search is a [`ManualPassage`]: a paragraph, a list item or a table row, together
//! with the headings above it. Ranking is based on BM25: rare words count more than frequent ones,
//! words in headings more than words in the text, and synonyms nearly as much as the typed word. A
//! comment `<!-- also: … -->` under a heading or in a row lists alternative wordings, which are
//! indexed but never displayed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use compact_str::CompactString;
use foldhash::{HashMap, HashSet};

use crate::inventory::suggest::edit_distance;

/// Words that carry no information about the subject of a query.
const STOP_WORDS: &str = "a about actually after again all already also always am an and another \
                          any anything are as at be because been before being but by can come \
                          could did do does doing done either else ever every everything for from \
                          get gets give go goes going got had happen has have having he hello her \
                          here hi his how i if in into is it its just know let like ll long make \
                          may maybe me mean might mine more most must my nothing now of on or \
                          other our out over please possible really right run running safe same \
                          say says see seem shall she should so some somebody someone something \
                          still such sure tell than thank that the their them then there these \
                          they thing this those to too us use used using ve very want was way we \
                          were what whats when where whether which while whole whose why will with \
                          won work would yes yet you your yours";

/// Words that carry little information about the subject of a query.
const WEAK_WORDS: &str = "back bad best big change clean correct day different each end explain \
                          fast find finish first forever full good great help hour idea kind last \
                          left little long lot many mean minute month much need new night normal \
                          number often ok old one only own part people place point problem \
                          question quick real role same second short situation small so still \
                          suddenly system take takes time today tomorrow tonight turn two up week \
                          weird word year";
/// Weight of one of the [`WEAK_WORDS`], and of a word that ends in "ly".
const WEAK_WORD_WEIGHT: f64 = 0.4;

/// Groups of synonyms, one group per line. A synonym counts less than the word that was typed.
const SYNONYM_GROUPS: &str = "
access permission right allow
active primary
address ip
admin administrator operator colleague
alert alarm notification notify warn pager
ask confirm prompt
automatic schedule cron daily hourly nightly timer
away absent disconnect down offline outage unreachable
downtime interrupt interruption
balance rebalance spread uneven
begin beginner first newcomer start
browser cgi dashboard gui web webinterface
business company customer client department team tenant
change exchange replace swap
check prove test validate verify
config configuration configure option parameter setting tune
copy duplicate redundancy replica replicate replication
dead broken corrupt crash damage defect die dies death fail failure failed faulty
delete destroy drop erase purge remove wipe
disk disc drive hdd
distribution distro os
document data file
failover takeover
drill exercise practice practise rehearse
electricity blackout power ups
encrypt hacker malware ransom ransomware virus
error mistake typo wrong
example sample template
filesystem mount share
firewall iptables port ufw
folder directory path
full exhausted fill
grow big bigger enlarge expand extend increase larger resize
halt poweroff shutdown stop
hang block freeze frozen respond react stall stuck unresponsive
history audit auditor
install deploy setup
lan cable ethernet network nic switch
latency fast lag performance slow sluggish speed
license licence
limit quota restrict
location datacenter rack room site
log journal syslog
lost disappear gone lose loss miss missing vanish
mail email smtp
many multiple several
master leader primary
memory oom ram swap
migrate move relocate transfer switch
mirror repo repository
monitor observe watch
mount attach connect
password credentials passphrase passwd secret
patch update upgrade
reboot reload restart
recover back rescue restore retrieve undelete undo
release version
secondary slave standby
see display list print show view
server box computer hardware host machine node
space capacity gb storage tb terabyte
unmount detach umount";

/// Replacements applied before stemming: phrases whose words mean nothing separately, and
/// alternative spellings.
const PHRASE_REPLACEMENTS: &[(&str, &str)] = &[
    ("getting started", "beginner"),
    ("every day", "daily"),
    ("every hour", "hourly"),
    ("every night", "nightly"),
    ("log in", "login"),
    ("log into", "login"),
    ("logs in", "login"),
    ("logging in", "login"),
    ("back up", "backup"),
    ("roll back", "rollback"),
    ("rolled back", "rollback"),
    ("set up", "setup"),
    ("take over", "takeover"),
    ("takes over", "takeover"),
    ("took over", "takeover"),
    ("shut down", "shutdown"),
    ("turn off", "shutdown"),
    ("turned off", "shutdown"),
    ("switch off", "shutdown"),
    ("switched off", "shutdown"),
    ("power off", "shutdown"),
    ("hard disk", "disk"),
    ("hard drive", "disk"),
    ("disc", "disk"),
    ("harddisk", "disk"),
    ("out of date", "outdated"),
    ("virtual ip", "vip"),
    ("web interface", "webinterface"),
    ("split brain", "splitbrain"),
    ("vm", "virtual machine"),
    ("vms", "virtual machines"),
    ("data center", "datacenter"),
    ("fail over", "failover"),
    ("read only", "readonly"),
    // don't, can't
    ("t", NEGATION_WORD),
    ("no", NEGATION_WORD),
    ("cannot", NEGATION_WORD),
    ("never", NEGATION_WORD),
    ("without", NEGATION_WORD),
];

/// The word that all negations are replaced with. It is needed because "alert" and "no alert" are
/// different queries, but is not indexed in the text, where it occurs everywhere.
const NEGATION_WORD: &str = "not";
/// The fixed rarity of [`NEGATION_WORD`].
const NEGATION_RARITY: f64 = 3.0;

/// Weight of a synonym, relative to the typed word.
const SYNONYM_WEIGHT: f64 = 0.7;
/// Weight of an indexed word that is one typo away from the typed word.
const TYPO_WEIGHT: f64 = 0.9;
/// Weight of a word in the section's heading. A word in the passage itself has the weight 1.
const HEADING_WEIGHT: f64 = 4.0;
/// Weight of a word in the page's title.
const TITLE_WEIGHT: f64 = 1.5;
/// Weight of a word in an `also:` comment.
const ALTERNATIVE_WORDING_WEIGHT: f64 = 1.0;
/// Weight of a word elsewhere in the same section.
const CONTEXT_WEIGHT: f64 = 0.3;
/// Score added when a query is worded like one of the questions that a passage answers.
const QUESTION_MATCH_BONUS: f64 = 25.0;
/// BM25's `k1`: how soon repetitions of a word stop adding to the score.
const BM25_SATURATION: f64 = 1.6;
/// BM25's `b`: how much long passages are penalised.
const BM25_LENGTH_PENALTY: f64 = 0.4;
/// No further sections are added to a result beyond this many words. An operator will not read more
/// during an incident at night.
const MAX_EXCERPT_WORDS: usize = 200;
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

/// The synonyms of each word in [`SYNONYM_GROUPS`], all as stems.
static SYNONYMS: LazyLock<BTreeMap<Stem, BTreeSet<Stem>>> = LazyLock::new(|| {
    let mut others = BTreeMap::<Stem, BTreeSet<Stem>>::new();
    for line in SYNONYM_GROUPS.lines() {
        let words: Vec<Stem> = stem_words(line).collect();
        for word in &words {
            others
                .entry(word.clone())
                .or_default()
                .extend(words.iter().filter(|other| *other != word).cloned());
        }
    }
    others
});

/// A full-text index of the manual's pages.
pub struct SearchIndex {
    passages: Vec<ManualPassage>,
    /// The inverse document frequency of each stem.
    rarity: BTreeMap<Stem, f64>,
    /// The mean length of a passage, in indexed words.
    mean_length: f64,
}

/// The unit of search: a paragraph, a list item, a table row, or the heading that represents a
/// whole section.
#[derive(Default)]
struct ManualPassage {
    page: &'static str,
    heading: String,
    /// The whole text of the section that contains the passage.
    section: &'static str,
    /// For a table row or list item, which can be shown by itself: the table's header (empty for a
    /// list) and the row or item.
    standalone: Option<(String, String)>,
    /// The weights of the passage's own words.
    weights: WordWeights,
    /// The words that all passages of the section share.
    section_words: Arc<SectionWords>,
    length: f64,
    /// The stems of each question that the passage answers: its heading, the first cell of its row,
    /// and the alternative wordings.
    questions: Vec<Vec<Stem>>,
    /// Program messages that the passage explains, taken from its heading or the first cell of its
    /// row. Each is a list of the fixed fragments between its variable parts.
    messages: Vec<Vec<String>>,
}

/// The indexed words of a section.
#[derive(Default)]
struct SectionWords {
    /// The weights of the words in the heading, the page's title and the alternative wordings.
    headings: WordWeights,
    /// All words of the section's text.
    body: HashSet<Stem>,
}

/// A word without its inflection. It is stored inline, because an allocation for each word would
/// dominate the time of a search.
type Stem = CompactString;

/// Maps stems to their weights.
type WordWeights = HashMap<Stem, f64>;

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

    /// Returns the page name and the text of the best match for `query`, or `None` if nothing
    /// matches. Close matches are appended while the text stays short.
    pub fn best_excerpt(&self, query: &str) -> Option<(&'static str, String)> {
        let ranked = self.rank_passages(query);
        let (best, first) = ranked.first()?;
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
            let pasted = passage
                .messages
                .iter()
                .filter(|message| message.iter().all(|piece| phrase.contains(piece.as_str())));
            score += pasted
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

    /// Splits a query into terms, expanded with synonyms or typo corrections. Drops duplicates and
    /// words that the manual does not contain, and also stop words unless the query has nothing
    /// else.
    fn parse_query_terms(&self, phrase: &str) -> Vec<QueryTerm> {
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

        let expand = |word: &Stem| {
            let synonyms = SYNONYMS
                .get(word)
                .into_iter()
                .flatten()
                .map(|other| (other.clone(), SYNONYM_WEIGHT));
            let mut term: QueryTerm = [(word.clone(), 1.0)].into_iter().chain(synonyms).collect();
            term.retain(|(word, _)| self.rarity.contains_key(word));
            if term.is_empty() {
                term.extend(
                    self.rarity
                        .keys()
                        .filter(|other| is_typo_of(word, other))
                        .map(|other| (other.clone(), TYPO_WEIGHT)),
                );
            }
            term
        };
        significant.into_iter().map(expand).filter(|word| !word.is_empty()).collect()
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

/// Counts the whitespace-separated words of `text` that contain a letter or digit.
fn count_words(text: &str) -> usize {
    text.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count()
}

/// Returns whether two words of at least four letters are at most one typo apart: an extra, missing
/// or wrong letter, or two swapped letters.
fn is_typo_of(word: &str, other: &str) -> bool {
    word.chars().count().min(other.chars().count()) >= 4 && edit_distance(word, other) <= 1
}

impl ManualPassage {
    /// Returns the text to display for this passage, which is normally its whole section.
    ///
    /// For a row or list item in a long section, it is only the heading, the command that the
    /// section opens with, and up to four rows or items that are among `close_matches`.
    fn excerpt(&self, close_matches: &[&Self]) -> String {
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

    /// Returns the weight of a stem, or `None` if it does not occur in the passage's section.
    fn weight_of(&self, word: &str) -> Option<f64> {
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

/// Returns the stems of the words in `text`, without stop words.
fn significant_stems(text: &str) -> impl Iterator<Item = Stem> {
    stem_words(text).filter(|word| !is_stop_word(word))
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
fn parse_passages(page: &'static str, text: &'static str) -> Vec<ManualPassage> {
    let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");
    let is_indexed =
        |word: &Stem| word != NEGATION_WORD && !(page.ends_with("-zh") && word.is_ascii());

    // Returns the number of significant words in `text`.
    let add_weights = |weights: &mut WordWeights, text: &str, weight: f64| {
        let words: Vec<Stem> = significant_stems(text).collect();
        let count = words.len() as f64;
        weights.reserve(words.len());
        words
            .into_iter()
            .filter(is_indexed)
            .for_each(|word| *weights.entry(word).or_default() += weight);
        count
    };

    let mut passages = Vec::new();
    for section in split_into_sections(text) {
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
            add_weights(&mut headings, text, weight);
        }

        let section_words = Arc::new(SectionWords {
            headings,
            body: significant_stems(body).filter(is_indexed).collect(),
        });
        let passage = |text: &str, standalone: Option<(String, String)>| {
            let (visible, alternatives) = split_off_also_comment(text);
            let section_words = Arc::clone(&section_words);
            let mut passage = ManualPassage {
                page,
                heading: heading.to_owned(),
                section,
                standalone,
                section_words,
                ..ManualPassage::default()
            };
            passage.length = add_weights(&mut passage.weights, &visible, 1.0);
            add_weights(&mut passage.weights, alternatives, ALTERNATIVE_WORDING_WEIGHT);
            passage.add_questions(alternatives);
            passage
        };

        let blocks = body
            .split("\n\n")
            .map(|block| block.trim_matches('\n'))
            .filter(|block| !block.trim().is_empty() && !block.starts_with("<!--"));

        // This passage represents the section as a whole.
        let mut section_passage = passage("", None);
        if page != "inventory-keys" {
            section_passage.add_questions(&heading.replace(',', " "));
        }

        section_passage.add_questions(also);
        section_passage.messages = if page == "findings" && first.starts_with("### ") {
            vec![vec![heading.to_owned()]]
        } else {
            extract_message_patterns(heading)
        };

        // Some questions consist only of weak words, so longer wordings are also matched as
        // phrases.
        section_passage.messages.extend(
            also.split(',')
                .map(str::trim)
                .filter(|wording| wording.split(' ').count() > 3)
                .map(|wording| vec![wording.to_lowercase()]),
        );

        // On the page of commands, the first line is the summary of what the command does.
        section_passage.add_questions(
            body.trim_start().lines().next().filter(|_| page == "commands").unwrap_or_default(),
        );
        passages.push(section_passage);
        for block in blocks {
            if let Some((head, rows)) = parse_markdown_table(block) {
                for row in rows {
                    let cell = row.trim_start_matches('|').split('|').next().unwrap_or_default();
                    let mut passage = passage(row, Some((head.clone(), format!("{row}\n"))));
                    if page != "inventory-keys" {
                        passage.add_questions(&strip_check_names(&split_off_also_comment(cell).0));
                    }
                    passage.messages = extract_message_patterns(cell);
                    passages.push(passage);
                }
            } else if block.starts_with("- ") {
                let items = block
                    .split("\n- ")
                    .map(|item| format!("- {}\n", item.trim_start_matches("- ")));
                passages
                    .extend(items.map(|item| passage(&item, Some((String::new(), item.clone())))));
            } else {
                passages.push(passage(block, None));
            }
        }
    }
    passages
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

/// Returns whether `word` is one of the [`STOP_WORDS`] or a number of up to three digits.
fn is_stop_word(word: &str) -> bool {
    static ALL: LazyLock<HashSet<&str>> = LazyLock::new(|| STOP_WORDS.split(' ').collect());
    ALL.contains(word) || word.chars().all(|character| character.is_ascii_digit()) && word.len() < 4
}

/// Applies [`PHRASE_REPLACEMENTS`] to a list of words in one pass.
fn replace_phrases<'a>(mut words: &[&'a str]) -> Vec<&'a str> {
    /// The words of a phrase, and its replacement.
    type Phrase = (Vec<&'static str>, &'static str);
    static BY_FIRST_WORD: LazyLock<HashMap<&str, Vec<Phrase>>> = LazyLock::new(|| {
        let mut phrases = HashMap::<&str, Vec<Phrase>>::default();
        for (phrase, replacement) in PHRASE_REPLACEMENTS {
            let words: Vec<&str> = phrase.split(' ').collect();
            phrases.entry(words[0]).or_default().push((words, replacement));
        }
        phrases
    });

    let mut replaced = Vec::with_capacity(words.len());
    while let Some(first) = words.first() {
        if let Some((phrase, replacement)) = BY_FIRST_WORD
            .get(first)
            .into_iter()
            .flatten()
            .find(|(phrase, _)| words.starts_with(phrase))
        {
            replaced.extend(replacement.split(' '));
            words = &words[phrase.len()..];
        } else {
            replaced.push(*first);
            words = &words[1..];
        }
    }
    replaced
}

/// Splits `text` into lower-case word stems, so that `hangs`, `hanging` and `hang` are equal.
/// [`PHRASE_REPLACEMENTS`] are applied first.
fn stem_words(text: &str) -> impl Iterator<Item = Stem> {
    let text = text.to_lowercase();
    let mut words = Vec::with_capacity(text.len() / 4);
    words.extend(
        text.split(|character: char| !character.is_alphanumeric()).filter(|word| !word.is_empty()),
    );

    let mut stems = Vec::with_capacity(words.len());
    for word in replace_phrases(&words) {
        if word.is_ascii() || word.chars().count() < 2 {
            stems.push(stem_word(word));
        } else {
            // Chinese has no spaces between words, so each pair of adjacent characters counts as a
            // word.
            stems.extend(
                word.chars()
                    .zip(word.chars().skip(1))
                    .map(|(first, second)| Stem::from_iter([first, second])),
            );
        }
    }
    stems.into_iter()
}

/// Removes the inflection or number at the end of a lower-case word. Stop words stay unchanged.
fn stem_word(word: &str) -> Stem {
    if is_stop_word(word) {
        return word.into();
    }

    // node1, drbd0
    let word = Some(word.trim_end_matches(|character: char| character.is_ascii_digit()))
        .filter(|name| name.len() > 2)
        .unwrap_or(word);
    let ending = ["ing", "ed", "es", "s", "e"]
        .into_iter()
        .find(|end| word.len() > end.len() + 2 && word.ends_with(end) && !word.ends_with("ss"));
    let stem = word.strip_suffix(ending.unwrap_or_default()).unwrap_or(word);

    // stopped, stopping
    let doubled = matches!(ending, Some("ing" | "ed"))
        && stem.len() > 3
        && stem.as_bytes().windows(2).last().is_some_and(|two| two[0] == two[1] && two[0] != b'l');
    let stem = stem.get(..stem.len() - usize::from(doubled)).unwrap_or(stem);

    // copies, copy
    stem.strip_suffix('i').map_or_else(|| stem.into(), |stem| Stem::from(stem) + "y")
}
