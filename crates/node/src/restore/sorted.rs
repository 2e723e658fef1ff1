//! The whole lines of many changelogs by their numbers, in little memory and without a file in between.
//!
//! A changelog is mostly one row of numbers that follow each other. Each row is found first, and is open only while its numbers have their turn.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use moosefs::metadata::{Kind, Line, Lines};

use super::disk;
use crate::metadata::changes::reaches;

/// Which copy a line is of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The one with the metadata.
    Base,
    /// A metalogger's, which adds what the other lacks.
    Extension,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub id: u64,
    pub time: u64,
    pub side: Side,
    /// The whole line, without its newline.
    pub text: Vec<u8>,
}

/// Those of a directory that may have that change or a later one. What a metalogger downloaded comes after what it heard.
pub fn changelogs_of(dir: &Path, from: u64) -> super::Result<Vec<PathBuf>> {
    let logs = disk::plain_files(dir)?.into_iter().filter(|name| Kind::of(name).is_changelog()).map(|name| dir.join(name));
    Ok(logs.filter(|log| disk::size(log) > 0 && reaches(log, from)).collect())
}

/// Bytes of a file in which each whole line has the number of the one before, or the next.
struct Row {
    log: usize,
    first: u64,
    last: u64,
    begin: u64,
    end: u64,
}

pub struct Sorted {
    logs: Vec<(Side, PathBuf)>,
    rows: Vec<Row>,
}

impl Sorted {
    /// The changes from that number on. Of one number they come in the order of the logs, and of their lines.
    pub fn of(logs: Vec<(Side, PathBuf)>, from: u64) -> io::Result<Self> {
        let mut rows = Vec::new();
        for (log, (_, path)) in logs.iter().enumerate() {
            let mut lines = Lines::new(File::open(path)?, u64::MAX);
            let (mut end, mut open) = (0, None::<Row>);
            while let Some(taken) = lines.take()? {
                let begin = end;
                end += taken.bytes;
                let Some(id) = Line::read(&lines.line).filter(|_| taken.ended).map(|line| line.id) else { continue };
                match &mut open {
                    Some(row) if id == row.last || id == row.last + 1 => (row.last, row.end) = (id, end),
                    _ => rows.extend(std::mem::replace(&mut open, (id >= from).then_some(Row { log, first: id, last: id, begin, end }))),
                }
            }
            rows.extend(open);
        }
        Ok(Self { logs, rows })
    }

    pub fn changes(&self) -> Changes<'_> {
        let turns = self.rows.iter().enumerate().map(|(at, row)| Reverse((row.first, at))).collect();
        Changes { sorted: self, turns, open: self.rows.iter().map(|_| None).collect() }
    }
}

/// A row that is being read, with its next change.
struct Open {
    lines: Lines<File>,
    next: Change,
}

pub struct Changes<'a> {
    sorted: &'a Sorted,
    /// The number of each row's next change.
    turns: BinaryHeap<Reverse<(u64, usize)>>,
    open: Vec<Option<Box<Open>>>,
}

impl Changes<'_> {
    pub fn take(&mut self) -> io::Result<Option<Change>> {
        let Some(Reverse((_, at))) = self.turns.pop() else { return Ok(None) };
        let (row, slot) = (&self.sorted.rows[at], &mut self.open[at]);
        let (side, path) = &self.sorted.logs[row.log];
        let mut open = match slot.take() {
            Some(open) => open,
            None => {
                let mut file = File::open(path)?;
                file.seek(SeekFrom::Start(row.begin))?;
                let mut lines = Lines::new(file, row.end - row.begin);
                let next = read(&mut lines, *side)?.ok_or_else(|| io::Error::other("each read gives other data"))?;
                Box::new(Open { lines, next })
            }
        };
        let Some(after) = read(&mut open.lines, *side)? else { return Ok(Some(open.next)) };
        self.turns.push(Reverse((after.id, at)));
        let change = std::mem::replace(&mut open.next, after);
        *slot = Some(open);
        Ok(Some(change))
    }
}

fn read(lines: &mut Lines<File>, side: Side) -> io::Result<Option<Change>> {
    let Some((id, time)) = lines.change()?.map(|line| (line.id, line.time)) else { return Ok(None) };
    Ok(Some(Change { id, time, side, text: lines.line.clone() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_order_of_lines_comes_out_as_a_stable_sort_gives_it() {
        let dir = tempfile::tempdir().unwrap();
        let mut seed = 7_u64;
        let mut random = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        };
        for _ in 0..100 {
            let (mut logs, mut all, from) = (Vec::new(), Vec::new(), random(12));
            for (log, side) in [Side::Base, Side::Base, Side::Extension].into_iter().enumerate() {
                let (mut text, mut id) = (String::new(), random(20));
                for time in 0..random(30) {
                    id = if random(5) == 0 { random(40) } else { id + random(2) };
                    let line = format!("{id}: {time}|ACCESS({log})");
                    text += &format!("{}{line}\n", if random(9) == 0 { "9: 1|TOR\n" } else { "" });
                    all.extend((id >= from).then(|| Change { id, time, side, text: line.into_bytes() }));
                }
                let path = dir.path().join(log.to_string());
                std::fs::write(&path, text + "41: 1|ACCESS(1)").unwrap();
                logs.push((side, path));
            }
            all.sort_by_key(|change| change.id);
            let sorted = Sorted::of(logs, from).unwrap();
            let mut changes = sorted.changes();
            assert_eq!(std::iter::from_fn(|| changes.take().unwrap()).collect::<Vec<_>>(), all);
        }
    }
}
