//! "Did you mean": the known word closest to a mistyped one.

/// The closest known word, if it is close enough to be meant.
pub fn closest<'k>(word: &str, known: &[&'k str]) -> Option<&'k str> {
    let lower = word.to_lowercase();
    let length = lower.chars().count();
    let allowed = (length / 3).clamp(1, 3);
    let near = |k: &str| match () {
        () if lower.len() >= 3 && k.starts_with(&lower) => 1,
        // As many edits as the lengths differ by, at least.
        () if length.abs_diff(k.chars().count()) > allowed => usize::MAX,
        () => distance(&lower, &k.to_lowercase()),
    };
    let candidates = known.iter().map(|k| (near(k), *k)).filter(|(d, k)| *d <= allowed && *d < k.chars().count());
    candidates.min_by_key(|(d, _)| *d).map(|(_, k)| k)
}

/// The words with commas, the first ones only where there are many.
pub fn listed(words: &[&str]) -> String {
    const SOME: usize = 20;
    let more = if words.len() > SOME { format!(", … ({} more)", words.len() - SOME) } else { String::new() };
    words[..words.len().min(SOME)].join(", ") + &more
}

/// Edits (insert, delete, replace, swap neighbours) from one word to another.
pub fn distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().take(64).collect(), b.chars().take(64).collect());
    // From or to nothing, each letter is an edit; all other cells are filled in below.
    let mut rows: Vec<Vec<usize>> = (0..=a.len()).map(|i| (i..=i + b.len()).collect()).collect();
    for i in 1..=a.len() {
        for j in 1..=b.len() {
            let cost = usize::from(a[i - 1] != b[j - 1]);
            let mut best = (rows[i - 1][j] + 1).min(rows[i][j - 1] + 1).min(rows[i - 1][j - 1] + cost);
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
    fn typing_errors_find_their_word() {
        let known = ["address", "roles", "disks", "mounts"];
        assert_eq!(closest("adress", &known), Some("address"));
        assert_eq!(closest("dikss", &known), Some("disks"));
        assert_eq!(closest("Role", &known), Some("roles"));
        assert_eq!(closest("zebra", &known), None);
        assert_eq!(closest("", &known), None);
        assert_eq!(closest("x", &["*", "<"]), None);
    }
}
