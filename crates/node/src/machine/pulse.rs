//! Whether mfsmaster answers: asked for its version once a second while it should serve. What asks may hang with it, and nobody waits for that.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use takeover::Ms;

use crate::machine::{Machine, Work, uptime};

/// The master's own protocol (MFSCommunication.h): command 10 asks, 11 answers.
const QUESTION: [u8; 8] = [0, 0, 0, 10, 0, 0, 0, 0];
const ANSWER: [u8; 4] = [0, 0, 0, 11];
const PATIENCE: Duration = Duration::from_secs(5);
/// Two looks so far apart at a process that was not scheduled in between: it hangs. Closer together nobody could be.
const APART: Ms = 500;
/// Seconds, of which it has to compute for a fiftieth.
const WORKS_WITHIN: u64 = 45;

#[derive(Default)]
struct Times {
    asked: AtomicU64,
    answered: AtomicU64,
    over: AtomicBool,
}

#[derive(Default)]
pub struct Pulse {
    times: Option<Arc<Times>>,
    /// The last answer, and the last moment since then in which it worked.
    since: Ms,
    worked: Ms,
    work: Option<Work>,
    looked: Ms,
    signs: Option<(Ms, (char, u64))>,
    sleeps: bool,
}

impl Pulse {
    /// For how long it has neither answered nor worked, and whether it did not even run when it was asked.
    pub fn take(&mut self, machine: &mut Machine, address: SocketAddr, serves: bool) -> (Ms, bool) {
        let now = uptime();
        if !serves {
            if let Some(times) = std::mem::take(self).times {
                times.over.store(true, Ordering::Relaxed);
            }
            return (0, false);
        }
        if self.times.is_none() {
            let times = Arc::new(Times::default());
            let own = Arc::clone(&times);
            // Without a thread nobody asks, and nobody is silent.
            if thread::Builder::new().spawn(move || keep_asking(&own, address)).is_err() {
                return (0, false);
            }
            *self = Self { times: Some(times), since: now, looked: now, ..Self::default() };
        }
        self.judge(now, machine)
    }

    /// For how long it had not answered at the last look, whatever it did meanwhile.
    pub fn silent(&self) -> Ms {
        self.looked.saturating_sub(self.since)
    }

    fn judge(&mut self, now: Ms, machine: &mut Machine) -> (Ms, bool) {
        let Some(times) = &self.times else { return (0, false) };
        let (asked, answered) = (times.asked.load(Ordering::Relaxed), times.answered.load(Ordering::Relaxed));
        // Time in which the whole machine stood still does not count: nobody could answer.
        let still = if now > self.looked + 5_000 { now - self.looked - 1_000 } else { 0 };
        (self.looked, self.since) = (now, answered.max(self.since + still));
        self.worked = self.since.max(self.worked + still);
        // Only a question that was put can go unanswered.
        if self.silent() < 2_000 || asked <= answered {
            (self.signs, self.sleeps, self.work) = (None, false, None);
            return (now.saturating_sub(self.worked), false);
        }
        // A snapshot of millions of files is one long computation.
        let work = self.work.get_or_insert_with(|| machine.work(self.since));
        self.worked = self.worked.max(work.last(now, WORKS_WITHIN));
        let idle = now.saturating_sub(self.worked);
        let signs = machine.master().and_then(|process| machine.life_signs(process));
        let (Some(signs), before) = (signs, self.signs) else { return (idle, false) };
        match before {
            Some((at, same)) if same == signs && now < at + APART => {}
            _ => {
                self.signs = Some((now, signs));
                self.sleeps = before.is_some_and(|(_, same)| same == signs) && matches!(signs.0, 'S' | 'T' | 't');
            }
        }
        (idle, self.sleeps)
    }
}

fn keep_asking(times: &Times, address: SocketAddr) {
    while !times.over.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_secs(1));
        if ask(address, || times.asked.store(uptime(), Ordering::Relaxed)) {
            times.answered.store(uptime(), Ordering::Relaxed);
        }
    }
}

/// Whether mfsmaster answers there.
pub fn answers(address: SocketAddr) -> bool {
    ask(address, || {})
}

fn ask(address: SocketAddr, asked: impl FnOnce()) -> bool {
    let Ok(mut stream) = TcpStream::connect_timeout(&address, PATIENCE) else { return false };
    let _ = stream.set_read_timeout(Some(PATIENCE));
    let mut said = [0; 4];
    if stream.write_all(&QUESTION).is_err() {
        return false;
    }
    asked();
    stream.read_exact(&mut said).is_ok() && said == ANSWER
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A mfsmaster that answered last at second 100, and was asked again at 101.
    struct Silent {
        proc: tempfile::TempDir,
        pulse: Pulse,
        machine: Machine,
    }

    impl Silent {
        fn new(state: char) -> Self {
            let proc = tempfile::tempdir().unwrap();
            let process = proc.path().join("7");
            fs::create_dir(&process).unwrap();
            fs::write(process.join("comm"), "mfsmaster\n").unwrap();
            fs::write(process.join("cgroup"), "0::/system.slice/moosefs-master.service\n").unwrap();
            fs::write(process.join("status"), format!("State:\t{state}\nvoluntary_ctxt_switches:\t4\nnonvoluntary_ctxt_switches:\t2\n"))
                .unwrap();
            let times = Times { asked: 101_000.into(), answered: 100_000.into(), over: false.into() };
            let pulse = Pulse { times: Some(Arc::new(times)), since: 100_000, looked: 100_000, ..Pulse::default() };
            Self { machine: Machine::new(proc.path()), proc, pulse }
        }

        fn at(&mut self, now: Ms) -> (Ms, bool) {
            self.pulse.judge(now, &mut self.machine)
        }

        fn times(&self) -> &Times {
            self.pulse.times.as_ref().unwrap()
        }
    }

    #[test]
    fn two_looks_at_the_same_moment_show_no_hanging_master() {
        let mut master = Silent::new('S');
        assert_eq!([103_000, 103_020, 104_000].map(|now| master.at(now).1), [false, false, true]);
    }

    /// On a machine short of time the question may be put late.
    #[test]
    fn a_master_that_was_not_asked_yet_does_not_hang() {
        let mut master = Silent::new('S');
        master.times().asked.store(0, Ordering::Relaxed);
        assert!((101..120).all(|second| !master.at(second * 1000).1));
    }

    /// Suspended by its hypervisor, a machine has another time when it goes on.
    #[test]
    fn a_master_that_answers_after_its_machine_stood_still_is_not_mute() {
        let mut master = Silent::new('D');
        assert_eq!([101_000, 200_000].map(|now| master.at(now).0), [1_000, 2_000]);
        assert_eq!((201..=250).map(|second| master.at(second * 1000)).max(), Some((52_000, false)));
        master.times().answered.store(250_000, Ordering::Relaxed);
        assert_eq!(master.at(251_000), (1_000, false));
    }

    #[test]
    fn a_silent_master_that_computes_is_not_taken_for_one_that_hangs() {
        for (share, patience) in [(0, 45), (100, 107)] {
            let mut master = Silent::new('R');
            let mute = (1..400).find(|second| {
                // Its memory allows a minute.
                let stat = format!("7 (mfsmaster) R 1 7 7 0 -1 0 0 0 0 0 {} 0 0 0 20 0 1 0 5 {} 9\n", second * share, 60_u64 << 26);
                fs::write(master.proc.path().join("7/stat"), stat).unwrap();
                master.at(100_000 + second * 1000).0 >= 45_000
            });
            assert_eq!((mute, master.pulse.silent()), (Some(patience), patience * 1000));
        }
    }
}
