//! Finds the part of the manual that answers, by the words that people use.
//!
//! A part is a paragraph, a point of a list or a row of a table, with the headings above it. Rare words count more than frequent ones, those of
//! headings more than those of the text (BM25), and words for the same thing nearly as much. `<!-- also: … -->` under a heading or in a row has
//! words that people say instead; nobody sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use crate::inventory::suggest::distance;

/// Words that say nothing about the subject of a question.
const FILLERS: &str = "a about actually after again all already also always am an and another any anything are as at be because \
    been before being but by can come could did do does doing done either else ever every everything for from get gets give go \
    goes going got had happen has have having he hello her here hi his how i if in into is it its just know let like ll long \
    make may maybe me mean might mine more most must my nothing now of on or other our out over please possible really right run \
    running safe same say says see seem shall she should so some somebody someone something still such sure tell than thank that \
    the their them then there these they thing this those to too us use used using ve very want was way we were what whats when \
    where whether which while whole whose why will with won work would yes yet you your yours";

/// Words that say little about it.
const LIGHT: &str = "back bad best big change clean correct day different each end explain fast find finish first forever full good great \
    help hour idea kind last left little long lot many mean minute month much need new night normal number often ok old one only own \
    part people place point problem question quick real role same second short situation small so still suddenly system take takes \
    time today tomorrow tonight turn two up week weird word year";
const LITTLE: f64 = 0.4;

/// Words for one thing, a line each. Another word of the line counts less than the one that was typed.
const SAME: &str = "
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

/// Words that mean nothing apart, and other spellings.
const TOGETHER: &[(&str, &str)] = &[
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
    ("t", NOT),
    ("no", NOT),
    ("cannot", NOT),
    ("never", NOT),
    ("without", NOT),
];

/// An alert and no alert are two questions; the text has it everywhere.
const NOT: &str = "not";
const NEGATION: f64 = 3.0;

/// What another word of a line counts, and one with a slip of the finger.
const OTHER_WORD: f64 = 0.7;
const SLIP: f64 = 0.9;
/// How much a word counts by its place.
const HEADING: f64 = 4.0;
const TITLE: f64 = 1.5;
const ALSO: f64 = 1.0;
const AROUND: f64 = 0.3;
/// What a question counts that somebody asks as the manual has it.
const ASKED: f64 = 25.0;
/// Of BM25: how soon repetition stops to count, and how much long parts lose.
const SATURATION: f64 = 1.6;
const BY_LENGTH: f64 = 0.4;
/// Nobody reads more at night.
const MOST: usize = 200;
/// What destroys data where it does not fit: such a section waits until it is clearly meant.
const RISKY: &[&str] = &["failover --force\n", "--discard-my-data", "create-md", "lvremove", "--delete-data", "trash purge"];
const WAITS: f64 = 0.85;
/// The least score of what may answer.
const WORTH: f64 = 8.0;
/// Of the best score: what is shown beside it.
const NEAR: f64 = 0.6;

static OTHERS: LazyLock<BTreeMap<String, BTreeSet<String>>> = LazyLock::new(|| {
    let mut others = BTreeMap::<String, BTreeSet<String>>::new();
    for line in SAME.lines() {
        let words: Vec<String> = stems(line).collect();
        for word in &words {
            others.entry(word.clone()).or_default().extend(words.iter().filter(|other| *other != word).cloned());
        }
    }
    others
});

pub struct Index {
    parts: Vec<Part>,
    /// How rare each word is.
    rarity: BTreeMap<String, f64>,
    /// The mean length of a part.
    mean: f64,
}

#[derive(Default)]
struct Part {
    page: &'static str,
    heading: String,
    /// The section it is in.
    section: &'static str,
    /// A row or a point that can be read alone: its table's head and itself.
    alone: Option<(String, String)>,
    weights: BTreeMap<String, f64>,
    length: f64,
    /// What it answers: its heading, the first cell of its row, and what people say instead.
    asked: Vec<Vec<String>>,
    /// What a program prints, from the first cell of a row: what stands between what varies.
    messages: Vec<Vec<String>>,
}

/// A word of a question, and others for it with what they count.
type Sought = Vec<(String, f64)>;

impl Index {
    /// Of these pages. Of translations only what is not English, so that each question finds the page of its language.
    pub fn new(pages: &[(&'static str, &'static str)]) -> Self {
        let mut parts: Vec<Part> = pages.iter().flat_map(|(name, text)| parts(name, text)).collect();
        for part in parts.iter_mut().filter(|part| part.page.ends_with("-zh")) {
            part.weights.retain(|word, _| !word.is_ascii());
            part.asked.iter_mut().for_each(|asked| asked.retain(|word| !word.is_ascii()));
            part.messages.clear();
        }
        let mut with = BTreeMap::<String, f64>::new();
        for word in parts.iter().flat_map(|part| part.weights.iter().filter(|(_, weight)| **weight > AROUND).map(|(word, _)| word)) {
            *with.entry(word.clone()).or_default() += 1.0;
        }
        let count = parts.len() as f64;
        let light: BTreeSet<String> = stems(LIGHT).collect();
        let rarity = |(word, with): (String, f64)| {
            let counts = if light.contains(&word) || word.ends_with("ly") { LITTLE } else { 1.0 };
            (word, counts * (1.0 + (count - with + 0.5) / (with + 0.5)).ln())
        };
        let rarity = with.into_iter().map(rarity).chain([(NOT.to_owned(), NEGATION)]).collect();
        let mean = parts.iter().map(|part| part.length).sum::<f64>() / count;
        Self { parts, rarity, mean }
    }

    /// The best part with its page; where it is short, others beside it.
    pub fn answer(&self, words: &str) -> Option<(&'static str, String)> {
        let found = self.find(words);
        let (best, first) = found.first()?;
        let near: Vec<&Part> = found.iter().take_while(|(score, _)| *score >= best * NEAR).map(|(_, part)| *part).collect();
        let (mut text, mut shown) = (String::new(), Vec::new());
        for part in &near {
            if shown.contains(&part.section) {
                continue;
            }
            let more = part.excerpt(&near);
            if !text.is_empty() && count(&text) + count(&more) > MOST {
                break;
            }
            shown.push(part.section);
            text += &more;
            // A row that only points the way.
            if let Some(section) = self.linked(part).filter(|section| shown.len() == 1 && !shown.contains(section)) {
                shown.push(section);
                text += section;
            }
        }
        Some((first.page, text))
    }

    /// The section that a row's link leads to.
    fn linked(&self, part: &Part) -> Option<&'static str> {
        let (_, link) = part.alone.as_ref()?.1.split_once("](")?;
        let (page, wanted) = link.split_once(')')?.0.split_once(".md#")?;
        self.parts.iter().find(|other| other.page == page && anchor(&other.heading) == wanted).map(|other| other.section)
    }

    /// The headings of all parts that may answer, the best first, and whether they are near the best.
    pub fn others(&self, words: &str) -> Vec<(bool, &str)> {
        let found = self.find(words);
        let near = found.first().map_or(0.0, |(best, _)| best * NEAR);
        let mut headings: Vec<(bool, &str)> = Vec::new();
        for (score, part) in found.into_iter().take_while(|(score, _)| *score > WORTH) {
            if part.page != "inventory-keys" && !headings.iter().any(|(_, heading)| *heading == part.heading) {
                headings.push((score >= near, &part.heading));
            }
        }
        headings
    }

    /// The section with that heading.
    pub fn headed(&self, words: &str) -> Option<(&'static str, String)> {
        let is_it = |part: &&Part| !["inventory-keys", "reference"].contains(&part.page) && typed(&part.heading).to_lowercase() == words;
        self.parts.iter().find(is_it).map(|part| (part.page, part.section.to_owned()))
    }

    /// The parts that say most with their scores, the best first.
    fn find(&self, words: &str) -> Vec<(f64, &Part)> {
        let phrase = words.trim().to_lowercase();
        let sought = self.sought(&phrase);
        // That of the word that was typed, where the manual has it.
        let rarities: Vec<f64> = sought.iter().map(|word| self.rarity[&word[0].0]).collect();
        let all: f64 = rarities.iter().sum();
        // The glossary.
        let defines = ["what is ", "what are ", "what does ", "explain", "meaning"].iter().any(|asks| phrase.contains(asks));
        let score = |part: &Part| {
            let long = 1.0 - BY_LENGTH + BY_LENGTH * part.length / self.mean;
            let (mut score, mut said) = (0.0, 0.0);
            for (word, rarity) in sought.iter().zip(&rarities) {
                let weight = word.iter().filter_map(|(word, counts)| Some(part.weights.get(word)? * counts)).fold(0.0, f64::max);
                score += rarity * weight * (SATURATION + 1.0) / (weight + SATURATION * long);
                said += rarity * weight.min(1.0);
            }
            // What says all of it comes before what says one word often.
            score *= (said / all.max(f64::MIN_POSITIVE)).powi(2);
            score *= match part.page {
                "reference" | "inventory-keys" => 0.4,
                "findings" | "disasters" => 0.6,
                "adopt-and-try" => 0.8,
                _ => 1.0,
            };
            // Who has the name of a finding types it as it is printed.
            let counts = if part.page == "findings" { 0.7 * ASKED } else { ASKED };
            score += counts * part.asked.iter().map(|asked| self.alike(&sought, &rarities, asked)).fold(0.0, f64::max).powi(2);
            // A message that was pasted; a longer one says more.
            let pasted = part.messages.iter().filter(|message| message.iter().all(|piece| phrase.contains(piece.as_str())));
            score += pasted.map(|message| ASKED + 10.0 * message.join(" ").split(' ').count() as f64).fold(0.0, f64::max);
            let shown = part.alone.as_ref().map_or(part.section, |(_, row)| row.as_str());
            score *= if RISKY.iter().any(|risk| shown.contains(risk)) { WAITS } else { 1.0 };
            if defines && part.section.starts_with("## Glossary\n\n") { score * 2.0 } else { score }
        };
        let mut found: Vec<(f64, &Part)> = self.parts.iter().map(|part| (score(part), part)).filter(|(score, _)| *score > 0.0).collect();
        found.sort_by(|one, other| other.0.total_cmp(&one.0));
        found
    }

    /// How much of two questions is the same, from 0 to 1.
    fn alike(&self, sought: &[Sought], rarities: &[f64], asked: &[String]) -> f64 {
        let rarity = |word: &String| self.rarity.get(word).copied().unwrap_or_default();
        let counts = |word: &String| {
            let of = |(sought, most): (&Sought, &f64)| Some(sought.iter().find(|(other, _)| other == word)?.1 * most.min(rarity(word)));
            sought.iter().zip(rarities).filter_map(of).fold(0.0, f64::max)
        };
        let whole = rarities.iter().sum::<f64>() * asked.iter().map(rarity).sum::<f64>();
        if whole > 0.0 { asked.iter().map(counts).sum::<f64>() / whole.sqrt() } else { 0.0 }
    }

    /// The words of a question that count and that the manual knows.
    fn sought(&self, phrase: &str) -> Vec<Sought> {
        // A path of theirs says nothing.
        let is_known = |word: &&str| !word.starts_with('/') || self.parts.iter().any(|part| part.section.contains(word));
        let typed: Vec<String> = stems(&phrase.split(' ').filter(is_known).collect::<Vec<_>>().join(" ")).collect();
        let mut counted: Vec<&String> = typed.iter().filter(|word| !is_filler(word)).collect();
        if counted.is_empty() {
            counted = typed.iter().collect();
        }
        let mut seen = BTreeSet::new();
        counted.retain(|word| seen.insert(*word));
        let others = |word: &String| {
            let same = OTHERS.get(word).into_iter().flatten().map(|other| (other.clone(), OTHER_WORD));
            let mut found: Sought = [(word.clone(), 1.0)].into_iter().chain(same).collect();
            found.retain(|(word, _)| self.rarity.contains_key(word));
            if found.is_empty() {
                found.extend(self.rarity.keys().filter(|other| is_slip(word, other)).map(|other| (other.clone(), SLIP)));
            }
            found
        };
        counted.into_iter().map(others).filter(|word| !word.is_empty()).collect()
    }
}

/// A heading as links name it.
pub fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").chars().filter(|sign| sign.is_alphanumeric() || matches!(sign, '-' | '_')).collect()
}

/// A heading as a shell takes it.
pub fn typed(heading: &str) -> String {
    heading.replace(['`', '\'', '?', ':', ','], "")
}

fn count(text: &str) -> usize {
    text.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count()
}

/// One slip of the finger apart: a letter too many, too few, wrong, or two in the wrong order.
fn is_slip(one: &str, other: &str) -> bool {
    one.chars().count().min(other.chars().count()) >= 4 && distance(one, other) <= 1
}

impl Part {
    /// Its section; of a long one the command that it begins with, and the row or point that answers, with those near it.
    fn excerpt(&self, near: &[&Self]) -> String {
        let Some((head, _)) = self.alone.as_ref().filter(|_| count(self.section) > MOST / 2) else { return self.section.to_owned() };
        let beside = near.iter().filter(|part| part.section == self.section).filter_map(|part| part.alone.as_ref());
        let rows: String = beside.filter(|(other, _)| other == head).take(4).map(|(_, row)| row.as_str()).collect();
        let mut blocks = self.section.split("\n\n").filter(|block| !block.starts_with("<!--"));
        let heading = blocks.next().unwrap_or_default();
        let command = blocks.next().filter(|block| block.starts_with("    ")).map_or_else(String::new, |block| format!("{block}\n\n"));
        format!("{heading}\n\n{command}{head}\n{rows}\n")
    }

    fn say(&mut self, text: &str, weight: f64) {
        for word in counted(text).filter(|word| word != NOT) {
            let has = self.weights.entry(word).or_default();
            // What is around it counts once.
            *has = if weight < 1.0 { has.max(weight) } else { *has + weight };
        }
    }

    fn answers(&mut self, questions: &str) {
        self.asked.extend(questions.split(',').map(|one| counted(one).collect()));
    }
}

fn counted(text: &str) -> impl Iterator<Item = String> {
    stems(text).filter(|word| !is_filler(word))
}

/// What is shown of a text, and what people say instead.
fn split(text: &str) -> (String, &str) {
    let Some((before, rest)) = text.split_once("<!-- also:") else { return (text.to_owned(), "") };
    let (also, after) = rest.split_once("-->").unwrap_or((rest, ""));
    (format!("{before}{after}"), also)
}

/// A page from each heading to the next.
pub fn sections(page: &'static str) -> impl Iterator<Item = &'static str> {
    let mut starts: Vec<usize> = page.match_indices("\n##").map(|(at, _)| at + 1).collect();
    starts.insert(0, 0);
    let ends: Vec<usize> = starts.iter().skip(1).copied().chain([page.len()]).collect();
    starts.into_iter().zip(ends).filter_map(|(start, end)| page.get(start..end))
}

fn parts(page: &'static str, text: &'static str) -> Vec<Part> {
    let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");
    let mut parts = Vec::new();
    for section in sections(text) {
        let (first, body) = section.split_once('\n').unwrap_or((section, ""));
        let heading = first.trim_start_matches(['#', ' ']);
        let (also, body) = body.trim_start().strip_prefix("<!-- also:").and_then(|rest| rest.split_once("-->")).unwrap_or(("", body));
        let part = |text: &str, alone: Option<(String, String)>| {
            let (shown, instead) = split(text);
            let length = counted(&shown).count() as f64;
            let mut part = Part { page, heading: heading.to_owned(), section, alone, length, ..Part::default() };
            for (text, weight) in [(heading, HEADING), (title, TITLE), (also, ALSO), (instead, ALSO), (shown.as_str(), 1.0), (body, AROUND)]
            {
                part.say(text, weight);
            }
            part.answers(instead);
            part
        };
        let blocks =
            body.split("\n\n").map(|block| block.trim_matches('\n')).filter(|block| !block.trim().is_empty() && !block.starts_with("<!--"));
        // It stands for the section.
        let mut whole = part("", None);
        if page != "inventory-keys" {
            whole.answers(&heading.replace(',', " "));
        }
        whole.answers(also);
        whole.messages = if page == "findings" && first.starts_with("### ") { vec![vec![heading.to_owned()]] } else { messages(heading) };
        // Some questions have only words that say little alone.
        whole.messages.extend(also.split(',').map(str::trim).filter(|one| one.split(' ').count() > 3).map(|one| vec![one.to_lowercase()]));
        // What a command does.
        whole.answers(body.trim_start().lines().next().filter(|_| page == "commands").unwrap_or_default());
        parts.push(whole);
        for block in blocks {
            if let Some((head, rows)) = table(block) {
                for row in rows {
                    let cell = row.trim_start_matches('|').split('|').next().unwrap_or_default();
                    let mut part = part(row, Some((head.clone(), format!("{row}\n"))));
                    if page != "inventory-keys" {
                        part.answers(&named(&split(cell).0));
                    }
                    part.messages = messages(cell);
                    parts.push(part);
                }
            } else if block.starts_with("- ") {
                let points = block.split("\n- ").map(|point| format!("- {}\n", point.trim_start_matches("- ")));
                parts.extend(points.map(|point| part(&point, Some((String::new(), point.clone())))));
            } else {
                parts.push(part(block, None));
            }
        }
    }
    parts
}

/// The head and the rows of a table.
fn table(block: &str) -> Option<(String, Vec<&str>)> {
    let lines: Vec<&str> = block.lines().collect();
    let (head, rows) = lines.split_at_checked(2).filter(|_| block.starts_with('|'))?;
    Some((head.join("\n"), rows.to_vec()))
}

/// The first cell of a row without the names of checks, which nobody says.
fn named(cell: &str) -> String {
    let is_name = |(at, text): &(usize, &str)| at % 2 == 1 && text.contains(['-', '_']) && !text.contains(' ');
    cell.split('`').enumerate().filter(|part| !is_name(part)).map(|(_, text)| text).collect()
}

/// What is code in the first cell of a row, in pieces between what varies; a single word is no message.
fn messages(cell: &str) -> Vec<Vec<String>> {
    let varies = |word: &&str| word.contains(|sign: char| sign == '…' || sign.is_ascii_digit()) || word.len() == 1;
    let pieces = |code: &str| {
        let words: Vec<&str> = code.split([' ', ':']).filter(|word| !word.is_empty()).collect();
        words.split(varies).map(|piece| piece.join(" ").to_lowercase()).filter(|piece| !piece.is_empty()).collect::<Vec<_>>()
    };
    cell.split('`')
        .skip(1)
        .step_by(2)
        .filter(|code| !code.starts_with("mfsctl "))
        .map(pieces)
        .filter(|pieces| pieces.iter().any(|piece| piece.contains([' ', '_', '-'])))
        .collect()
}

fn is_filler(word: &str) -> bool {
    static ALL: LazyLock<BTreeSet<&str>> = LazyLock::new(|| FILLERS.split(' ').collect());
    ALL.contains(word) || word.chars().all(|sign| sign.is_ascii_digit()) && word.len() < 4
}

/// Words without their endings: `hangs`, `hanging` and `hang` are one.
fn stems(text: &str) -> impl Iterator<Item = String> {
    let words: Vec<String> =
        text.split(|sign: char| !sign.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_lowercase).collect();
    let text = TOGETHER
        .iter()
        .fold(format!(" {} ", words.join(" ")), |text, (apart, word)| text.replace(&format!(" {apart} "), &format!(" {word} ")));
    // Chinese has no spaces between words: each two signs count as one.
    let pairs = |word: &str| {
        let signs: Vec<char> = word.chars().collect();
        if word.is_ascii() || signs.len() < 2 { vec![word.to_owned()] } else { signs.windows(2).map(|two| two.iter().collect()).collect() }
    };
    let words: Vec<String> = text.split_whitespace().flat_map(pairs).collect();
    words.into_iter().map(|word| {
        if is_filler(&word) {
            return word;
        }
        // node1, drbd0
        let word = Some(word.trim_end_matches(|sign: char| sign.is_ascii_digit())).filter(|name| name.len() > 2).unwrap_or(&word);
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
        stem.strip_suffix('i').map_or_else(|| stem.to_owned(), |stem| format!("{stem}y"))
    })
}
