//! Finds "did you mean" suggestions for misspelled words. The entry point is [`closest_match`].

/// Returns the known word that is most similar to `word`, if it is within one to three edits,
/// depending on the length, or starts with `word`. Case is ignored.
pub fn closest_match<'k>(word: &str, known: &[&'k str]) -> Option<&'k str> {
    let lower = word.to_lowercase();
    let length = lower.chars().count();
    let allowed = (length / 3).clamp(1, 3);
    let near = |k: &str| match () {
        () if lower.len() >= 3 && k.starts_with(&lower) => 1,
        // The distance is at least the difference of the lengths.
        () if length.abs_diff(k.chars().count()) > allowed => usize::MAX,
        () => edit_distance(&lower, &k.to_lowercase()),
    };
    let candidates = known
        .iter()
        .map(|k| (near(k), *k))
        .filter(|(d, k)| *d <= allowed && *d < k.chars().count());
    candidates.min_by_key(|(d, _)| *d).map(|(_, k)| k)
}

/// Joins words with commas. Only the first 20 are listed, followed by the number of the others.
pub fn format_word_list(words: &[&str]) -> String {
    const MAX_LISTED: usize = 20;
    let more = if words.len() > MAX_LISTED {
        format!(", … ({} more)", words.len() - MAX_LISTED)
    } else {
        String::new()
    };
    words[..words.len().min(MAX_LISTED)].join(", ") + &more
}

/// Returns the number of insertions, deletions, substitutions and adjacent swaps that turn `a` into
/// `b`. Only the first 64 characters count.
pub fn edit_distance(a: &str, b: &str) -> usize {
    let a: Vec<char> = a.chars().take(64).collect();
    let b: Vec<char> = b.chars().take(64).collect();
    // Compared with an empty word, each letter is one edit. All other cells are overwritten below.
    let mut rows: Vec<Vec<usize>> = (0..=a.len()).map(|i| (i..=i + b.len()).collect()).collect();
    for i in 1..=a.len() {
        for j in 1..=b.len() {
            let cost = usize::from(a[i - 1] != b[j - 1]);
            let mut best =
                (rows[i - 1][j] + 1).min(rows[i][j - 1] + 1).min(rows[i - 1][j - 1] + cost);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            rows[i][j] = best;
        }
    }
    rows[a.len()][b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspellings_match_the_intended_word() {
        let known = ["address", "roles", "disks", "mounts"];
        assert_eq!(closest_match("adress", &known), Some("address"));
        assert_eq!(closest_match("dikss", &known), Some("disks"));
        assert_eq!(closest_match("Role", &known), Some("roles"));
        assert_eq!(closest_match("zebra", &known), None);
        assert_eq!(closest_match("", &known), None);
        assert_eq!(closest_match("x", &["*", "<"]), None);
    }
}
