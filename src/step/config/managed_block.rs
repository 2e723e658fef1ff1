//! Edits mfsctl's blocks of lines, delimited by begin and end comments, in files that belong to the
//! administrator. All other lines are preserved byte for byte. The entry point is
//! [`replace_block`].

use crate::fact::file::FileFact;
use crate::step::config::file::{self, ManagedFile};
use crate::step::{HostAction, StepRefusal, StepView};

/// Returns the comment line that opens the block called `name`. The name may be empty.
pub fn begin_line(name: &str) -> String {
    format!("# mfsctl begin {name}").trim_end().to_owned()
}

/// Returns the comment line that closes the block called `name`. The name may be empty.
pub fn end_line(name: &str) -> String {
    format!("# mfsctl end {name}").trim_end().to_owned()
}

/// Returns `text` with exactly `lines` in the block called `name`. An existing block is replaced in
/// place and a missing one is appended. The block is removed if `lines` is empty.
///
/// # Errors
/// Refuses if a begin or end line is repeated or lacks its counterpart. `path` is used only in that
/// message.
pub fn replace_block(
    path: &str,
    text: &str,
    name: &str,
    lines: &[String],
) -> Result<String, StepRefusal> {
    let begin = begin_line(name);
    let end = end_line(name);
    let unpaired_refusal = |line: usize| StepRefusal {
        found: format!(
            "{path}: line {line} is the begin or end marker of mfsctl's block, but the other one \
             is missing"
        ),
        fix: format!("add the missing marker ({begin:?} … {end:?}), or remove this one"),
    };

    let mut before = String::new();
    let mut after = String::new();
    let mut begin_line_number = None;
    let mut ended = false;
    for (at, line) in text.split_inclusive('\n').enumerate() {
        let trimmed = line.trim_end();
        if trimmed == begin {
            if begin_line_number.is_some() {
                return Err(unpaired_refusal(at + 1));
            }
            begin_line_number = Some(at + 1);
        } else if trimmed == end {
            if begin_line_number.is_none() || ended {
                return Err(unpaired_refusal(at + 1));
            }
            ended = true;
        } else if ended {
            after.push_str(line);
        } else if begin_line_number.is_none() {
            before.push_str(line);
        }
    }

    if let (Some(at), false) = (begin_line_number, ended) {
        return Err(unpaired_refusal(at));
    }
    if lines.is_empty() {
        return Ok(before + &after);
    }
    if !before.is_empty() && !before.ends_with('\n') {
        before.push('\n');
    }

    let block: String = std::iter::once(&begin)
        .chain(lines)
        .chain(std::iter::once(&end))
        .map(|l| format!("{l}\n"))
        .collect();
    Ok(before + &block + &after)
}

/// Returns the lines outside all of mfsctl's blocks, each with its line number (from 1).
pub fn foreign_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut inside = false;
    text.lines().enumerate().filter_map(move |(index, line)| {
        let keyword =
            line.strip_prefix("# mfsctl ").and_then(|rest| rest.split_whitespace().next());
        match keyword {
            Some("begin") => inside = true,
            Some("end") => {
                inside = false;
                return None;
            }
            _ => {}
        }
        (!inside).then_some((index + 1, line))
    })
}

/// Returns the action that writes `edited_content` to a file of the administrator, preserving its
/// mode and owner. Returns `None` if the edit changes nothing.
///
/// `expected_content` is what the file will hold when the action runs: the surveyed content plus
/// the changes of earlier steps of the same plan. `marker` is set on the node before the write.
pub fn ensure_edited_file(
    view: &StepView,
    path: &str,
    expected_content: &str,
    edited_content: String,
    marker: Option<&str>,
) -> Result<Option<HostAction>, StepRefusal> {
    if edited_content == expected_content {
        return Ok(None);
    }
    let mut managed_file = ManagedFile::new(path, edited_content);
    managed_file.previous_content =
        (!expected_content.is_empty()).then(|| expected_content.to_owned());
    if let Some(FileFact::Regular { meta, .. }) = view.facts.files.get(path) {
        managed_file = managed_file.with_mode(meta.mode).with_owner(&meta.owner, &meta.group);
    }
    managed_file.markers.extend(marker.map(str::to_owned));
    file::ensure_file(view, managed_file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_lines(text: &str) -> Vec<String> {
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_block_is_appended_replaced_and_removed() {
        let foreign = "a\n\tb  \n# c";
        let once = replace_block("file", foreign, "x", &to_lines("1\n2")).unwrap();
        assert_eq!(once, "a\n\tb  \n# c\n# mfsctl begin x\n1\n2\n# mfsctl end x\n");
        assert_eq!(replace_block("file", &once, "x", &to_lines("1\n2")).unwrap(), once);
        let more = format!("{once}tail\n");
        assert_eq!(
            replace_block("file", &more, "x", &to_lines("3")).unwrap(),
            "a\n\tb  \n# c\n# mfsctl begin x\n3\n# mfsctl end x\ntail\n"
        );
        assert_eq!(replace_block("file", &more, "x", &[]).unwrap(), "a\n\tb  \n# c\ntail\n");
        assert_eq!(
            replace_block("file", "", "", &to_lines("1")).unwrap(),
            "# mfsctl begin\n1\n# mfsctl end\n"
        );
    }

    #[test]
    fn blocks_of_other_names_are_left_alone() {
        let text = replace_block(
            "file",
            &replace_block("file", "f\n", "a", &to_lines("1")).unwrap(),
            "b",
            &to_lines("2"),
        )
        .unwrap();
        assert_eq!(
            replace_block("file", &text, "a", &[]).unwrap(),
            "f\n# mfsctl begin b\n2\n# mfsctl end b\n"
        );
        assert_eq!(foreign_lines(&text).collect::<Vec<_>>(), [(1, "f")]);
    }

    #[test]
    fn broken_markers_are_refused() {
        for (text, line) in [
            ("# mfsctl begin\nx\n", 1),
            ("x\n# mfsctl end\n", 2),
            ("# mfsctl begin\n# mfsctl begin\n# mfsctl end\n", 2),
            ("# mfsctl begin\n# mfsctl end\n# mfsctl end\n", 3),
        ] {
            assert!(
                replace_block("file", text, "", &[])
                    .unwrap_err()
                    .found
                    .starts_with(&format!("file: line {line} is ")),
                "{text}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn foreign_text_survives(text in "([a-z #\t]{0,8}\n){0,6}") {
            let with = replace_block("file", &text, "n", &to_lines("1")).unwrap();
            proptest::prop_assert_eq!(replace_block("file", &with, "n", &[]).unwrap(), text);
        }
    }
}
