//! Turns text into the word stems that the search compares. The entry point is [`stem_words`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use compact_str::CompactString;
use foldhash::{HashMap, HashSet};

use crate::inventory::suggest::edit_distance;

/// A word without its inflection. It is stored inline, because an allocation for each word would
/// dominate the time of a search.
pub type Stem = CompactString;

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
pub const WEAK_WORDS: &str = "back bad best big change clean correct day different each end \
                              explain fast find finish first forever good great help hour \
                              idea kind last left little long lot many mean minute month much need \
                              new night normal number often ok old one only own part people place \
                              point problem question quick real role same second short situation \
                              small so still suddenly system take takes time today tomorrow \
                              tonight turn two up week weird word year";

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
duration time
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
    ("how long", "duration"),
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
pub const NEGATION_WORD: &str = "not";

/// The synonyms of each word in [`SYNONYM_GROUPS`], all as stems.
pub static SYNONYMS: LazyLock<BTreeMap<Stem, BTreeSet<Stem>>> = LazyLock::new(|| {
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

/// Counts the whitespace-separated words of `text` that contain a letter or digit.
pub fn count_words(text: &str) -> usize {
    text.split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count()
}

/// Returns whether two words of at least four letters are at most one typo apart: an extra, missing
/// or wrong letter, or two swapped letters.
pub fn is_typo_of(word: &str, other: &str) -> bool {
    word.chars().count().min(other.chars().count()) >= 4 && edit_distance(word, other) <= 1
}

/// Returns the stems of the words in `text`, without stop words.
pub fn significant_stems(text: &str) -> impl Iterator<Item = Stem> {
    stem_words(text).filter(|word| !is_stop_word(word))
}

/// Returns whether `word` is one of the [`STOP_WORDS`] or a number of up to three digits.
pub fn is_stop_word(word: &str) -> bool {
    static ALL: LazyLock<HashSet<&str>> = LazyLock::new(|| STOP_WORDS.split(' ').collect());
    ALL.contains(word) || word.chars().all(|character| character.is_ascii_digit()) && word.len() < 4
}

/// Applies [`PHRASE_REPLACEMENTS`] to a list of words in one pass.
fn replace_phrases<'a>(mut words: &[&'a str]) -> Vec<&'a str> {
    /// The words of a phrase, and its replacement.
    type PhraseReplacement = (Vec<&'static str>, &'static str);
    static BY_FIRST_WORD: LazyLock<HashMap<&str, Vec<PhraseReplacement>>> = LazyLock::new(|| {
        let mut phrases = HashMap::<&str, Vec<PhraseReplacement>>::default();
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
pub fn stem_words(text: &str) -> impl Iterator<Item = Stem> {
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
    let ending = ["ation", "ing", "ed", "es", "s", "e"]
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
