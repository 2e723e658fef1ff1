//! A change that mfsmaster refused while it loaded its metadata, as it says itself.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use moosefs::metadata::Lines;

use crate::files;
use crate::metadata::{changes, correct};
use crate::settings::{Settings, UNREADABLE};

/// So many that are left out are no exception.
const MOST: usize = 20;

/// In words, and whether one more start may get further: the next one, on either master, corrects what is known of changes that mfsmaster writes and
/// cannot read. What it refuses even then is left out, where it is dispensable. Of what it said anything else: another start would end the same way.
pub fn judge(settings: &Settings, said: &str) -> (String, bool) {
    let number = said.lines().rev().find_map(correct::refused_number);
    let why = number.map_or_else(String::new, |number| format!("it cannot read change {number}. Run mfsctl restore-meta"));
    if number.is_none() && !said.trim().is_empty() {
        return (why, false);
    }
    let change = number.and_then(|number| line(&settings.data_path, number)).unwrap_or_default();
    let noted = settings.notes().join(UNREADABLE);
    // Without the earlier attempts nothing would limit further ones.
    let Ok(before) = files::read_optional(&noted) else { return (why, false) };
    if before.is_some_and(|before| change.is_empty() || before.lines().count() >= MOST) {
        return (why, false);
    }
    let note = fs::OpenOptions::new().append(true).create(true).open(noted).and_then(|mut file| writeln!(file, "{change}"));
    (why, note.is_ok())
}

/// The line of that change, where mfsmaster can do without it.
fn line(data: &Path, number: u64) -> Option<String> {
    changes::logs(data).iter().filter(|log| changes::reaches(&log.path, number)).find_map(|log| {
        let mut lines = Lines::new(File::open(&log.path).ok()?, u64::MAX);
        while let Some(line) = lines.change().ok()? {
            if line.id == number {
                let dispensable = correct::is_dispensable(line.operation);
                return dispensable.then(|| String::from_utf8_lossy(&lines.line).into_owned());
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::correct::refused_number as number;

    #[test]
    fn which_change_it_was() {
        assert_eq!(number("changelog.0.mfs:204: operation (1795342933|UNLOCK(18)) error: 13 (No such chunk)"), Some(204));
        assert_eq!(number("mfsmaster[7]: /data/changelog.12.mfs:9: version mismatch"), Some(9));
        assert_eq!(number("changelog.0.mfs: 204 changes"), None);
    }
}
