//! The words for yes and no. The entry point is [`parse_yes_or_no`].

/// The booleans of YAML 1.1, which tools such as Ansible convert into each other.
pub const YES_WORDS: [&str; 4] = ["true", "yes", "on", "y"];
pub const NO_WORDS: [&str; 4] = ["false", "no", "off", "n"];

/// Parses a word for yes or no, in any case.
pub fn parse_yes_or_no(text: &str) -> Option<bool> {
    let is_one_of = |words: [&str; 4]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_one_of(YES_WORDS) { Some(true) } else { is_one_of(NO_WORDS).then_some(false) }
}
