//! Changes that mfsmaster writes, and cannot read again: with one of them in its changelogs it starts from them on neither master. Each keeps its
//! number. ACCESS(1), a look at the root directory, stands for nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use moosefs::metadata::{Line, Lines};

use super::edit::Edit;
use crate::readers::InterruptibleFile;

pub const NOTHING: &str = "ACCESS(1)";
/// Of locks, of what clients have open, or of what the master finds out again by itself: they hold nothing of files and their data. UNLOCK, the end of
/// a write, is written before the master looks for the chunk (fs_writeend): where that is gone, it has changed nothing. Missing or immutable files are
/// archived by chunk_fileloop_task, and not when it is read again. A flock in the metadata may have become a reader's since, which is not written.
const DISPENSABLE: [&str; 9] = ["ARCHCHG", "AUTOARCH", "CHUNKADD", "CHUNKDEL", "FLOCK", "POSIXLOCK", "RELEASE", "SESDEL", "UNLOCK"];

/// Whether mfsmaster can do without a change that it refuses. The end of a chunk may stand for others that name another version of it.
pub fn is_dispensable(operation: &str) -> bool {
    operation != "CHUNKDEL" && DISPENSABLE.contains(&operation)
}

/// The change that mfsmaster refused, by a line of what it said: `changelog.0.mfs:204: operation (…`, or `version mismatch`.
pub fn refused_number(said: &str) -> Option<u64> {
    said.match_indices(".mfs:").find_map(|(at, sign)| {
        let (number, what) = said.get(at + sign.len()..)?.split_once(": ")?;
        ["operation (", "version mismatch"].iter().any(|begin| what.starts_with(begin)).then(|| number.parse().ok())?
    })
}

const LOCKS: [&str; 3] = ["FLOCK", "POSIXLOCK", "SESDEL"];

/// The edits for a changelog at whose line `refused` a start has failed. A changelog that mfsmaster can read is never corrected.
pub fn corrections(path: &Path, version_output: &str, refused: &str) -> io::Result<Vec<Edit>> {
    edits(path, release(version_output), refused)
}

/// What stands in place of the changes that an mfsmaster is known not to read, by what it says of its version.
pub fn known_edits(path: &Path, said: &str) -> io::Result<Vec<Edit>> {
    edits(path, release(said), "")
}

/// Whether a changelog has such changes; also where that cannot be told.
pub fn needed(log: &Path, said: &str) -> bool {
    !known_edits(log, said).is_ok_and(|edits| edits.is_empty())
}

/// The last number of a version 3.0; of another one, none of its faults are known.
fn release(said: &str) -> u32 {
    let version = said.split("version: ").nth(1).unwrap_or_default();
    match version.strip_prefix("3.0.") {
        Some(number) => number.split(|sign: char| !sign.is_ascii_digit()).next().and_then(|number| number.parse().ok()).unwrap_or(9999),
        // It has what the first of 3.0 have.
        None if version.starts_with("2.") => 0,
        None => 9999,
    }
}

fn edits(path: &Path, release: u32, refused: &str) -> io::Result<Vec<Edit>> {
    let mut lines = Lines::new(InterruptibleFile::open(path)?, u64::MAX);
    let mut history = History { release, ..History::default() };
    let mut at = 0;
    while let Some(taken) = lines.take()? {
        history.line += 1;
        if let Some(change) = Line::read(&lines.line).filter(|_| taken.ended) {
            let text = String::from_utf8_lossy(&lines.line).into_owned();
            let begin = text.find('|').map_or(0, |bar| bar + 1);
            history.places.insert(history.line, Spot { at, length: taken.bytes, id: change.id, time: change.time });
            let is_refused = text == refused;
            if is_refused {
                history.refused = Some(history.line);
            }
            if !history.hear(change.operation, text.get(begin..).unwrap_or_default()) && !is_refused {
                history.places.remove(&history.line);
            }
        }
        at += taken.bytes;
    }
    Ok(history.end())
}

/// Where a line stands.
#[derive(Debug, Clone, Copy)]
struct Spot {
    at: u64,
    length: u64,
    id: u64,
    time: u64,
}

#[derive(Default)]
struct History {
    release: u32,
    line: u64,
    /// Of the lines that are, or may become, others.
    places: BTreeMap<u64, Spot>,
    refused: Option<u64>,
    /// Time and change in place of a line's.
    new: BTreeMap<u64, (u64, String)>,
    /// Changes of locks that follow each other directly: as they were, and in the order in which they can be read.
    row: Vec<(u64, String)>,
    order: Vec<String>,
    ended: bool,
    /// Who has a writer's flock, by the file, and the line that says so.
    writers: BTreeMap<String, (String, u64, String)>,
    repaired: bool,
    stays: BTreeSet<String>,
}

impl History {
    /// Whether the line may be another one in the end.
    fn hear(&mut self, operation: &str, change: &str) -> bool {
        if LOCKS.contains(&operation) {
            self.row.push((self.line, change.to_owned()));
            self.ended |= operation == "SESDEL";
            let before = self.order.iter().rev().take_while(|other| goes_first(change, other)).count();
            self.order.insert(self.order.len() - before, change.to_owned());
            return true;
        }
        self.settle();
        let within = |releases: std::ops::RangeInclusive<u32>| releases.contains(&self.release);
        let words = parts(change);
        let word = |at: usize| words.get(at).copied().unwrap_or_default();
        let time = self.places.get(&self.line).map_or(0, |spot| spot.time);
        let new = match operation {
            // It is counted as two changes (chunk_mr_set_version). With an ACCESS in its place the chunk is missing again, and can be repaired again.
            "REPAIR" if within(114..=118) && word(4).starts_with(|sign: char| matches!(sign, '1'..='9')) => {
                self.repaired = true;
                Some((time, format!("ACCESS({})", word(1))))
            }
            // The end of a repaired chunk would name the other version, and no change tells which chunk it is: all that end later stay, until the
            // master sees that nobody needs them.
            "CHUNKDEL" if self.repaired => {
                self.stays.insert(word(1).to_owned());
                Some((time, NOTHING.to_owned()))
            }
            "CHUNKADD" if self.stays.contains(word(1)) => Some((time, NOTHING.to_owned())),
            // A damaged chunk that the master did not know is locked until 0, which is over (chunk_mr_chunkadd).
            "CHUNKADD" if within(0..=103) && (word(2), word(3)) == ("0", "0") => {
                Some((time - 1, format!("CHUNKADD({},0,{})", word(1), time - 1)))
            }
            // Each group is read without its first digit (GETARRAYU32), and then what the user may copy is not the same.
            "SNAPSHOT" if within(98..=118) => with_zeros(change).map(|new| (time, new)),
            // It does not count (fs_mr_set_file_chunk): REPAIR to version 0 does the same.
            "SETFILECHUNK" if within(0..=105) && word(3) == "0" => Some((time, format!("REPAIR({},{}):0", word(1), word(2)))),
            // Missing chunks of a file are not archived with the others, but are when it is read again (chunk_fileloop_task).
            "ARCHCHG"
                if within(0..=118) && (word(2), word(3)) == ("0", "1") && word(6).starts_with(|sign: char| matches!(sign, '1'..='9')) =>
            {
                Some((time, NOTHING.to_owned()))
            }
            _ => None,
        };
        let is_other = new.is_some();
        self.new.extend(new.map(|new| (self.line, new)));
        is_other
    }

    fn tell(&mut self, line: u64, change: String) {
        if let Some(spot) = self.places.get(&line) {
            self.new.insert(line, (spot.time, change));
        }
    }

    /// The locks of a client that is gone end with its session, SESDEL. Those of flock have changes of their own, which before 3.0.116 come after
    /// that; from then on what another client gets of the others, POSIXLOCK, comes before it (sessions_check).
    fn settle(&mut self) {
        let (row, order, ended) = (std::mem::take(&mut self.row), std::mem::take(&mut self.order), std::mem::take(&mut self.ended));
        for ((line, was), sorted) in row.into_iter().zip(order) {
            let change = if ended { sorted } else { was.clone() };
            if change != was {
                self.tell(line, change.clone());
            }
            if change.starts_with("FLOCK(") {
                self.flock(line, change);
            } else {
                self.is_final(line);
            }
        }
    }

    /// Nothing that follows changes that line: an hour may have millions of locks.
    fn is_final(&mut self, line: u64) {
        if !self.new.contains_key(&line) && self.refused != Some(line) {
            self.places.remove(&line);
        }
    }

    /// A writer's flock that becomes a reader's without waiting is not written (flock_locks_cmd), only that others read then: it was a reader's.
    fn flock(&mut self, line: u64, change: String) {
        let words = parts(&change);
        let word = |at: usize| words.get(at).copied().unwrap_or_default().to_owned();
        let (file, owner, kind) = (word(1), format!("{} {}", word(2), word(3)), word(4));
        if let Some((writer, line, lock)) = self.writers.remove(&file) {
            if kind == "R" && writer != owner {
                let readers = lock.strip_suffix("W)").map_or_else(|| lock.clone(), |lock| format!("{lock}R)"));
                self.tell(line, readers);
            }
            self.is_final(line);
        }
        if kind == "W" {
            self.writers.insert(file, (owner, line, change));
        } else {
            self.is_final(line);
        }
    }

    /// Where nothing is known to be wrong, the line that was refused is left out.
    fn end(mut self) -> Vec<Edit> {
        self.settle();
        if self.new.is_empty()
            && let Some(line) = self.refused
        {
            self.tell(line, NOTHING.to_owned());
        }
        let edit = |(line, (time, change)): (u64, (u64, String))| {
            let spot = self.places.get(&line)?;
            Some(Edit { at: spot.at, length: spot.length, text: format!("{}: {time}|{change}\n", spot.id).into_bytes() })
        };
        self.new.into_iter().filter_map(edit).collect()
    }
}

/// The operation, its arguments, and what follows them.
fn parts(change: &str) -> Vec<&str> {
    change.split(['(', ',', ')', ':']).collect()
}

fn goes_first(change: &str, other: &str) -> bool {
    let (a, b) = (parts(change), parts(other));
    match (a.first(), b.first()) {
        (Some(&"FLOCK"), Some(other)) => *other != "FLOCK",
        (Some(&"SESDEL"), Some(&"POSIXLOCK")) => b.get(2) != a.get(1) && b.get(4) != Some(&"U"),
        _ => false,
    }
}

/// `…,[10,0,7],2)` with a zero before each group that has none.
fn with_zeros(change: &str) -> Option<String> {
    let end = change.rfind("],")?;
    let begin = change.get(..end)?.rfind(",[")? + 2;
    let groups = change.get(begin..end)?;
    if !groups.bytes().all(|byte| byte.is_ascii_digit() || byte == b',') {
        return None;
    }
    let zeros =
        |group: &str| if group.starts_with(|sign: char| matches!(sign, '1'..='9')) { format!("0{group}") } else { group.to_owned() };
    let new: Vec<String> = groups.split(',').map(zeros).collect();
    let new = format!("{}{}{}", change.get(..begin)?, new.join(","), change.get(end..)?);
    (new != change).then_some(new)
}

/// Whether two lines of one number are of one history: the same, or one is what stands in place of the other since a start or a restore that
/// corrected it or left it out. Metaloggers have what the master wrote.
pub fn same_change(one: &[u8], other: &[u8]) -> bool {
    if one == other {
        return true;
    }
    let (one, other) = (String::from_utf8_lossy(one), String::from_utf8_lossy(other));
    let (one, other) = (one.trim_end_matches('\n'), other.trim_end_matches('\n'));
    replaces(one, other) || replaces(other, one)
}

fn replaces(now: &str, was: &str) -> bool {
    let (Some((now_head, now)), Some((was_head, was))) = (now.split_once('|'), was.split_once('|')) else { return false };
    let (new, old) = (parts(now), parts(was));
    let word = |words: &[&str], at: usize| words.get(at).copied().unwrap_or_default().to_owned();
    let (now_is, was_is) = (word(&new, 0), word(&old, 0));
    // This one gets an earlier time.
    if was_is == "CHUNKADD"
        && now_is == "CHUNKADD"
        && word(&old, 2) == "0"
        && word(&old, 3) == "0"
        && word(&new, 2) == "0"
        && word(&new, 3) != "0"
    {
        return word(&new, 1) == word(&old, 1);
    }
    if now_head != was_head {
        return false;
    }
    let locks = |operation: &str| LOCKS.contains(&operation);
    match was_is.as_str() {
        "REPAIR" => now_is == "ACCESS",
        "SETFILECHUNK" => now_is == "REPAIR",
        "SNAPSHOT" => with_zeros(now).as_deref().unwrap_or(now) == with_zeros(was).as_deref().unwrap_or(was),
        _ if now == NOTHING => DISPENSABLE.contains(&was_is.as_str()),
        _ => locks(&now_is) && locks(&was_is),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The changes of a changelog that are others after that release has refused one.
    fn corrected(release: u32, changes: &[&str], refused: Option<usize>) -> Vec<(usize, String)> {
        let lines: Vec<String> = changes.iter().enumerate().map(|(at, change)| format!("{}: 1700|{change}", at + 5)).collect();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("changelog.0.mfs");
        std::fs::write(&path, lines.join("\n") + "\n").unwrap();
        let refused = refused.map_or("", |at| &lines[at]);
        let edits = edits(&path, release, refused).unwrap();
        let edited = dir.path().join("edited");
        crate::metadata::edit::write(&path, edits.into_iter().map(Ok), &edited).unwrap();
        let new = std::fs::read_to_string(&edited).unwrap();
        assert_eq!(new.lines().count(), changes.len());
        let other = new.lines().zip(&lines).enumerate().filter(|(_, (new, old))| new != old);
        other.map(|(at, (new, _))| (at, new.split_once(": ").unwrap().1.to_owned())).collect()
    }

    fn one(release: u32, change: &str) -> Option<String> {
        corrected(release, &["CREATE(1,a):2", change, "UNLINK(1,a):2"], None).pop().map(|(at, new)| (at == 1).then_some(new).unwrap())
    }

    #[test]
    fn each_release_has_its_own() {
        assert_eq!(one(117, "REPAIR(5,0):3").as_deref(), Some("1700|ACCESS(5)"));
        assert_eq!(one(113, "REPAIR(5,0):3"), None);
        assert_eq!(one(117, "SNAPSHOT(1,2,x,0,0,0,[10,0,7],2):1,2").as_deref(), Some("1700|SNAPSHOT(1,2,x,0,0,0,[010,0,07],2):1,2"));
        assert_eq!(one(105, "SETFILECHUNK(4,1,0)").as_deref(), Some("1700|REPAIR(4,1):0"));
        assert_eq!(one(103, "CHUNKADD(77,0,0)").as_deref(), Some("1699|CHUNKADD(77,0,1699)"));
        assert_eq!(one(118, "ARCHCHG(9,0,1):5,3,0").as_deref(), Some("1700|ACCESS(1)"));
        assert_eq!(one(9999, "ARCHCHG(9,0,1):5,3,0"), None);
    }

    #[test]
    fn locks_end_with_their_session_in_an_order_that_can_be_read() {
        let new = corrected(115, &["SESDEL(4)", "FLOCK(9,4,1,U)"], None);
        assert_eq!(new, [(0, "1700|FLOCK(9,4,1,U)".to_owned()), (1, "1700|SESDEL(4)".to_owned())]);
        // Only where a session ends.
        assert_eq!(corrected(115, &["POSIXLOCK(9,4,1,R,0,1)", "FLOCK(9,4,1,W)"], None), []);
        let new = corrected(115, &["FLOCK(9,4,1,W)", "CREATE(1,a):2", "FLOCK(9,5,1,R)"], None);
        assert_eq!(new, [(0, "1700|FLOCK(9,4,1,R)".to_owned())]);
    }

    #[test]
    fn what_is_not_known_is_left_out_by_its_line() {
        assert_eq!(corrected(9999, &["CREATE(1,a):2", "UNLOCK(7)"], Some(1)), [(1, "1700|ACCESS(1)".to_owned())]);
        assert_eq!(corrected(9999, &["CREATE(1,a):2", "UNLOCK(7)"], None), []);
        assert_eq!(["mfsmaster version: 3.0.117-1", "version: 4.57.5", "version: 2.0.88", ""].map(release), [117, 9999, 0, 9999]);
    }

    #[test]
    fn copies_of_one_history_may_differ_by_a_correction() {
        let same = |one: &str, other: &str| same_change(format!("7: 9|{one}\n").as_bytes(), format!("7: 9|{other}\n").as_bytes());
        assert!(same("UNLOCK(7)", "ACCESS(1)") && same("ACCESS(5)", "REPAIR(5,0):3") && same("SESDEL(4)", "FLOCK(9,4,1,U)"));
        assert!(!same("CREATE(1,a):2", "ACCESS(1)") && !same("CREATE(1,a):2", "CREATE(1,b):2"));
        assert!(!same_change(b"7: 9|UNLOCK(7)\n", b"7: 8|ACCESS(1)\n"));
        assert!(same_change(b"7: 9|CHUNKADD(7,0,0)\n", b"7: 8|CHUNKADD(7,0,8)\n"));
    }
}
