//! Whether mfsmaster works, or hangs. Storing gigabytes, loading them and computing for every inode take as long as they take, so no wait for it counts
//! seconds alone. It touches no disk.

use std::fs;
use std::path::{Path, PathBuf};

use takeover::Ms;

use super::{processes, uptime};
use crate::settings::Settings;

const MIB: u64 = 1 << 20;

/// What its processes have done so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Done {
    /// Hundredths of a second of processor time.
    time: u64,
    /// MiB that they read, wrote, or got from memory and swap.
    moved: u64,
    /// For a stop or an answer it may take a second of processor time for each 64 MiB of its memory: several times what storing or copying all
    /// inodes takes.
    allowed: u64,
}

pub struct Work {
    proc: PathBuf,
    name: String,
    session: Option<u32>,
    /// When it did something last, and what it had done by then.
    at: Ms,
    done: Option<Done>,
    /// Processor time that it took since the beginning, and that it may take.
    spent: u64,
    allowed: u64,
}

impl Work {
    /// Loading names the session of the check before it. It replays changes too, and has no limit of processor time.
    pub fn begin(settings: &Settings, session: Option<u32>) -> Self {
        Self::since(uptime(), &settings.proc, &settings.master_bin, session)
    }

    pub(super) fn since(at: Ms, proc: &Path, program: &str, session: Option<u32>) -> Self {
        let name = program.rsplit('/').next().unwrap_or_default().to_owned();
        let mut work = Self { proc: proc.to_owned(), name, session, at, done: None, spent: 0, allowed: 0 };
        work.judge(at, 0, work.read());
        work
    }

    /// Whether it did something within that time: it computed for a fiftieth of it, or moved a MiB.
    pub fn goes_on(&mut self, seconds: u64) -> bool {
        let now = uptime();
        now.saturating_sub(self.last(now, seconds)) < seconds * 1000
    }

    /// Grants the whole allowance of processor time again, for another attempt to save.
    pub fn renew_allowance(&mut self) {
        self.spent = 0;
    }

    /// When it did so much last.
    pub fn last(&mut self, now: Ms, seconds: u64) -> Ms {
        self.judge(now, seconds, self.read())
    }

    fn judge(&mut self, now: Ms, seconds: u64, done: Option<Done>) -> Ms {
        match (self.done, done) {
            (None, Some(first)) => (self.done, self.allowed) = (done, first.allowed),
            // Where a process that it forked has ended, there is less than before.
            (Some(before), Some(new)) if new.time >= before.time + seconds * 2 || new.time < before.time || new.moved != before.moved => {
                self.spent += new.time.saturating_sub(before.time);
                if self.spent <= self.allowed || self.session.is_some() {
                    self.at = now;
                }
                self.done = done;
            }
            _ => {}
        }
        self.at
    }

    /// Of all processes of mfsmaster, and those of the session; nothing without one.
    fn read(&self) -> Option<Done> {
        let (mut found, mut time, mut bytes, mut memory) = (false, 0, 0, 0);
        for process in processes(&self.proc) {
            let text = |name: &str| fs::read(self.proc.join(format!("{process}/{name}"))).unwrap_or_default();
            let stat = String::from_utf8_lossy(&text("stat")).into_owned();
            // The name may hold anything.
            let Some((name, rest)) = stat.split_once(" (").and_then(|(_, rest)| rest.rsplit_once(") ")) else { continue };
            // Numbered as in proc(5).
            let field = |number: usize| rest.split(' ').nth(number - 3).and_then(|word| word.parse::<u64>().ok()).unwrap_or(0);
            if !name.starts_with(&self.name) && self.session.is_none_or(|session| session == 0 || u64::from(session) != field(6)) {
                continue;
            }
            let io = String::from_utf8_lossy(&text("io")).into_owned();
            let counts = io.lines().filter_map(|line| line.strip_prefix("rchar: ").or_else(|| line.strip_prefix("wchar: ")));
            found = true;
            time += field(14) + field(15);
            bytes += (field(10) + field(12)) * 4096 + counts.filter_map(|count| count.parse::<u64>().ok()).sum::<u64>();
            memory = memory.max(field(23));
        }
        found.then_some(Done { time, moved: bytes / MIB, allowed: memory / (64 * MIB) * 100 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_is_waited_for_as_long_as_it_works() {
        // Each second: hundredths of processor time, and tenths of a MiB.
        for (time, moved, session, given_up, why) in [
            (0, 0, None, 45, "it hangs"),
            (1, 1, None, 2000, "it stores on a slow disk"),
            (1, 0, None, 45, "it only looks at its clock"),
            (100, 0, None, 105, "it computes for ever"),
            (100, 0, Some(0), 2000, "it replays changes"),
        ] {
            let mut work = Work::since(0, Path::new("/no/proc"), "mfsmaster", session);
            let mut idle =
                |at: u64| at - work.judge(at * 1000, 45, Some(Done { time: at * time, moved: at * moved / 10, allowed: 6000 })) / 1000;
            assert_eq!((0..2000).find(|at| idle(*at) >= 45).unwrap_or(2000), given_up, "{why}");
        }
    }

    #[test]
    fn each_attempt_to_save_has_its_own_processor_time() {
        let mut work = Work::since(0, Path::new("/no/proc"), "mfsmaster", None);
        for second in 0..600 {
            if second % 50 == 0 {
                work.renew_allowance();
            }
            let done = Done { time: second * 100, moved: second, allowed: 6000 };
            assert_eq!(work.judge(second * 1000, 45, Some(done)), second * 1000);
        }
    }

    #[test]
    fn its_work_is_read_without_a_look_at_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let done =
            |session| Work::since(0, dir.path(), "/usr/sbin/mfsmaster", session).done.map(|done| (done.time, done.moved, done.allowed));
        assert_eq!(done(None), None);
        for (number, name, session) in [(7, "mfsmaster", 7), (8, "mfsmaster (meta", 7), (9, "awk", 5), (10, "other (mfsmaster", 6)] {
            let process = dir.path().join(number.to_string());
            fs::create_dir(&process).unwrap();
            let stat = format!("{number} ({name}) S 1 {session} {session} 0 -1 4194560 256 9 256 9 150 50 9 9 20 0 1 0 5 6710886400 9\n");
            fs::write(process.join("stat"), stat).unwrap();
            fs::write(process.join("io"), "rchar: 1048576\nwchar: 2097152\nsyscr: 9\nread_bytes: 99999999\n").unwrap();
        }
        assert_eq!([done(None), done(Some(5))], [Some((400, 10, 10_000)), Some((600, 15, 10_000))]);
    }
}
