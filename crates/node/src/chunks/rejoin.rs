//! Makes the chunkserver of this node read its settings again, and waits until the master has it with all its chunks: it leaves the master for
//! a new AUTH_CODE (mfschunkserver/masterconn.c, `masterconn_reload`), and the next one may do so only then.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use moosefs::protocol::{Disks, Master};

use super::{Daemon, Result, SECOND, journal, spared};

/// It leaves at once, or not at all: then it had that code already, and only its file was wrong.
const LEAVES_WITHIN: Duration = Duration::from_secs(10);

pub struct Rejoin<'a> {
    pub master: Daemon,
    pub port_for_chunkservers: u16,
    /// Counts only while no more of its disks is read.
    pub limit: Duration,
    pub unit: &'a str,
    /// `reload` or `restart`.
    pub how: &'a str,
    pub own: Daemon,
    /// Whether it is of a version that may delete chunks by that.
    pub may_delete: bool,
    /// Files that go once it is connected with the new settings.
    pub marks: &'a [&'a str],
}

impl Rejoin<'_> {
    pub fn run(&self) -> Result<()> {
        // Another one may still be on its way since an earlier run.
        let began = Instant::now();
        while self.one_is_coming() == Ok(true) {
            if began.elapsed() >= self.limit {
                return Err("not done: the master does not have all chunks of another chunkserver yet, which has just started".to_owned());
            }
            sleep(SECOND);
        }
        // Not before that wait, in which a disk may go out of use.
        if self.may_delete {
            spared::check(&self.own)?;
        }
        let before = self.connections();
        match Command::new("systemctl").args([self.how, self.unit]).status() {
            Ok(status) if status.success() => self.comes_back(&before),
            Ok(status) => Err(format!("systemctl {} {}: {status}", self.how, self.unit)),
            Err(error) => Err(format!("systemctl: {error}")),
        }
    }

    fn comes_back(&self, before: &BTreeSet<String>) -> Result<()> {
        let began = Instant::now();
        let (mut since, mut seen) = (began, Vec::new());
        loop {
            let now = self.connections();
            if !now.is_empty() && now == *before && began.elapsed() >= LEAVES_WITHIN {
                return Ok(());
            }
            if !now.is_empty() && now != *before {
                // It says who it is first.
                sleep(SECOND / 2);
                if self.connections() == now {
                    self.marks.iter().for_each(|mark| drop(fs::remove_file(mark)));
                    if self.one_is_coming() == Ok(false) {
                        return Ok(());
                    }
                }
            }
            if since.elapsed() >= self.limit {
                let more = self.reading();
                if more == seen {
                    break;
                }
                (since, seen) = (Instant::now(), more);
            }
            sleep(SECOND / 5);
        }
        let mut lines = vec![format!("not back at the master with all its chunks after {} s", began.elapsed().as_secs())];
        lines.extend(journal(&["-u", self.unit, "--since=-2min"], ""));
        Err(lines.join("\n"))
    }

    /// Whether a chunkserver is about to tell the master its chunks, also one whose disks are still being read.
    fn one_is_coming(&self) -> Result<bool> {
        self.master.ask(Master::chunks).map(|chunks| chunks.progress.connecting)
    }

    /// How far the disks are that it still reads: percent and chunks of each.
    fn reading(&self) -> Vec<(u8, u32)> {
        self.own.ask(Disks::ask).iter().flatten().filter_map(|disk| Some((disk.scanned_percent?, disk.chunks))).collect()
    }

    /// The local ends of the established connections to the master.
    fn connections(&self) -> BTreeSet<String> {
        let remote = format!(":{:04X}", self.port_for_chunkservers);
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(File::open);
        let local = |line: String| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, local, to, "01", ..] if to.ends_with(&remote) => Some(local.to_owned()),
            _ => None,
        };
        tables.flat_map(|table| BufReader::new(table).lines().map_while(std::io::Result::ok)).filter_map(local).collect()
    }
}
