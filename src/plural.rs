//! Words that agree with a number. Start with [`format_count`].
//!
//! A phrase is written in the singular. It ends with a noun, a verb, or both, as in `missing chunk`,
//! `is` or `missing chunk is`.

use std::fmt::Display;

/// Formats a number with a phrase that agrees with it: `1 chunk is`, `12 chunks are`.
///
/// The number may already be formatted, as in `1,200`.
pub fn format_count(number: impl Display, phrase: &str) -> String {
    let number = number.to_string();
    let phrase = if number == "1" { phrase.to_owned() } else { pluralize(phrase) };
    format!("{number} {phrase}")
}

/// Formats a count that covers a whole set: `the only node answers`, `all 8 nodes answer`.
pub fn format_all(number: impl Display, phrase: &str) -> String {
    if number.to_string() == "1" {
        return format!("the only {phrase}");
    }
    format!("all {}", format_count(number, phrase))
}

/// Returns the plural of a phrase.
fn pluralize(phrase: &str) -> String {
    // A verb in the singular ends in one "s". The nouns that are counted end in none or two.
    let is_verb = |word: &str| word.ends_with('s') && !word.ends_with("ss");
    match phrase.rsplit_once(' ') {
        Some((noun, verb)) if is_verb(verb) => {
            format!("{} {}", pluralize_noun(noun), pluralize_verb(verb))
        }
        None if is_verb(phrase) => pluralize_verb(phrase).to_owned(),
        _ => pluralize_noun(phrase),
    }
}

fn pluralize_noun(noun: &str) -> String {
    match noun.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies"),
        _ if noun.ends_with('s') => format!("{noun}es"),
        _ => format!("{noun}s"),
    }
}

fn pluralize_verb(verb: &str) -> &str {
    match verb {
        "is" => "are",
        "was" => "were",
        "has" => "have",
        "does" => "do",
        "matches" => "match",
        _ => verb.strip_suffix('s').unwrap_or(verb),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nouns_and_verbs_agree_with_the_number() {
        for (singular, plural) in [
            ("chunk", "chunks"),
            ("more day", "more days"),
            ("directory", "directories"),
            ("storage class", "storage classes"),
            ("missing chunk is", "missing chunks are"),
            ("witness does", "witnesses do"),
            ("was", "were"),
            ("witness answers", "witnesses answer"),
            ("node matches", "nodes match"),
        ] {
            assert_eq!(format_count(1, singular), format!("1 {singular}"));
            assert_eq!(format_count(0, singular), format!("0 {plural}"));
            assert_eq!(format_count("1,001", singular), format!("1,001 {plural}"));
        }
    }

    #[test]
    fn a_set_of_one_is_not_called_all() {
        assert_eq!(format_all(1, "node answers"), "the only node answers");
        assert_eq!(format_all(8, "node answers"), "all 8 nodes answer");
    }
}
