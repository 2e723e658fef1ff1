//! Gates and checks of a change, for people.

use crate::health::gate::Answer;

use super::table::{self, Cell, Tone, plain};

/// Gates or checks as a table; what did not pass has its fix below.
pub fn answers(title: &str, answers: &[Answer], color: bool) -> String {
    judged(title, "pre-check", answers, color)
}

/// The same of any answers; `what` they are heads their names.
pub(super) fn judged(title: &str, what: &str, answers: &[Answer], color: bool) -> String {
    let row = |a: &Answer| -> Vec<Cell> {
        let (word, tone) = match (a.passed, a.unsure) {
            (true, _) => ("ok", Tone::Good),
            (false, true) => ("not known", Tone::Warn),
            (false, false) => ("NO", Tone::Bad),
        };
        vec![plain(a.name.as_str()), (word.to_owned(), tone), plain(&a.measured), plain(&a.wanted)]
    };
    let rows: Vec<_> = answers.iter().map(row).collect();
    let mut out = table::render(title, &[what, "", "measured", "wanted"], &rows, color);
    for answer in answers.iter().filter(|a| !a.passed) {
        out.push_str(&format!("{}: {}\n", answer.name, answer.fix));
    }
    out
}

/// Those that did not pass, a line each.
pub fn failed(answers: &[Answer]) -> String {
    let line = |answer: &Answer| format!("\n{answer}");
    answers.iter().filter(|a| !a.passed).map(line).collect()
}
