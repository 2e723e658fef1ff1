//! The files under `/run/mfs-ha` and `/var/lib/mfs-ha`: what the core knows over its own end, and what people and other programs read and write
//! there. They are the truth: whoever changes one is heard at the next look.

use std::path::PathBuf;

use takeover::{Core, Data, Memory, Ms, Notes, Reason, Token, Wish};

use crate::alert::{Severity, alert};
use crate::settings::Settings;
use crate::witness::Tokens;
use crate::{files, log};

/// What this node's disk had at the last look.
const DATA: [(Data, &str); 3] = [(Data::InSync, "in-sync"), (Data::Alone, "alone"), (Data::Missing, "missing")];

pub struct Files {
    run: PathBuf,
    var: PathBuf,
    /// The fault that the core set last, as it stands in its file.
    fault: Option<(String, Reason)>,
    votes: Option<Token>,
}

impl Files {
    pub fn new(settings: &Settings) -> Self {
        Self { run: settings.run.clone(), var: settings.var.clone(), fault: None, votes: None }
    }

    /// A note is under `run` where the disk takes none. `no` is one that could not be removed.
    fn noted(&self, name: &str) -> Option<String> {
        let found = files::first_line(&self.run.join(name)).or_else(|| files::first_line(&self.var.join(name)));
        found.filter(|note| note != "no")
    }

    /// The votes that this node has, as the witnesses know them. Those that a disk keeps, because it can only be read by now, do not count when they
    /// were released.
    pub fn votes(&self) -> Option<String> {
        let released = self.said("released");
        self.said("holding").or_else(|| files::first_line(&self.var.join("holding")).filter(|votes| released.as_ref() != Some(votes)))
    }

    fn keep_votes(&self, votes: Option<&str>) {
        let (run, var) = (self.run.join("holding"), self.var.join("holding"));
        let Some(votes) = votes else {
            let noted = files::first_line(&var);
            let _ = files::remove(&run);
            if files::remove(&var).is_err() {
                self.put("released", &noted.unwrap_or_default());
            }
            return;
        };
        let _ = match files::put_durable(&var, votes) {
            Ok(()) => files::remove(&run),
            Err(_) => files::put(&run, votes),
        };
    }

    fn note(&self, name: &str, text: Option<&str>) {
        let (run, var) = (self.run.join(name), self.var.join(name));
        let kept = match text {
            Some(text) => files::put_durable(&var, text),
            None => files::remove(&var),
        };
        let _ = match kept {
            Ok(()) => files::remove(&run),
            Err(_) => files::put(&run, text.unwrap_or("no")),
        };
    }

    /// What holds until an uptime: `SECONDS WHY`.
    fn until(&self, name: &str) -> (Ms, String) {
        let line = files::first_line(&self.run.join(name)).unwrap_or_default();
        let (seconds, why) = line.split_once(' ').unwrap_or((&line, ""));
        (seconds.parse::<Ms>().map_or(0, |seconds| seconds * 1000), why.to_owned())
    }

    /// What holds at that uptime in seconds: for how many more, and why.
    pub fn in_force(&self, name: &str, now: u64) -> Option<(u64, String)> {
        let (until, why) = self.until(name);
        (until / 1000).checked_sub(now).filter(|left| *left > 0).map(|left| (left, why))
    }

    /// A person's pause, or a restart of mfsmaster: nobody moves meanwhile.
    pub fn paused(&self, now: u64) -> Option<(u64, String)> {
        self.in_force("hold", now).or_else(|| self.in_force("restarting", now))
    }

    pub fn said(&self, name: &str) -> Option<String> {
        files::first_line(&self.run.join(name))
    }

    /// What has ended by itself. A person's pause is told.
    pub fn expire(&self, now: u64) {
        for name in ["hold", "restarting", "fault", "yield", "serve-on", "stopping"] {
            let (until, why) = self.until(name);
            if until == 0 || until / 1000 > now {
                continue;
            }
            self.forget(name);
            if name != "stopping" {
                log(&format!("{name} is over ({why})"));
            }
            if name == "hold" {
                let words = format!("the pause of the takeover has ended, this node acts by itself again ({why})");
                alert(Severity::Warning, "hold-expired", &words);
            }
        }
    }

    /// What an earlier run of this program, or of the scripts, left since the boot.
    pub fn remember(&self, memory: &mut Memory) {
        memory.healthy = self.said("health").as_deref() == Some("0");
        memory.serving = self.said("serving").as_deref() == Some("1");
        let data = self.said("data");
        memory.data = DATA.into_iter().find(|(_, word)| data.as_deref() == Some(word)).map_or(Data::Unknown, |(data, _)| data);
        memory.lost = Some(self.until("lost").0).filter(|at| *at > 0);
    }

    pub fn read(&mut self, core: &mut Core, tokens: &Tokens) {
        core.notes.votes = self.votes().map(|word| tokens.number(&word));
        self.votes = core.notes.votes;
        core.notes.older = self.noted("older").is_some();
        core.notes.unsure = self.noted("unsure").is_some();
        core.notes.down = self.var.join("down").exists();
        core.notes.rolled_back = self.noted("rolled-back").is_some();
        core.notes.age = self.noted("age").and_then(|age| age.parse().ok()).unwrap_or(core.notes.age);
        core.memory.was_up = self.run.join("was-up").exists();
        core.memory.hold_until = self.until("hold").0;
        core.memory.restarting_until = self.until("restarting").0;
        core.memory.yield_until = self.until("yield").0;
        core.memory.serve_on_until = self.until("serve-on").0;
        core.memory.restarted = Some(self.until("restarted").0).filter(|at| *at > 0);
        let (until, why) = self.until("fault");
        let ours = self.fault.as_ref().filter(|(known, _)| *known == why).map(|(_, reason)| *reason);
        core.memory.fault = (until > 0).then_some((until, ours.unwrap_or(Reason::Other)));
    }

    pub fn keep(&mut self, notes: &Notes, tokens: &Tokens) {
        if notes.votes != self.votes {
            self.votes = notes.votes;
            self.keep_votes(notes.votes.map(|token| tokens.word(token)).as_deref());
        }
        for (name, holds) in [("older", notes.older), ("unsure", notes.unsure), ("rolled-back", notes.rolled_back)] {
            if holds != self.noted(name).is_some() {
                self.note(name, holds.then_some("yes"));
            }
        }
        let age = notes.age.to_string();
        if self.noted("age").as_ref() != Some(&age) {
            self.note("age", Some(&age));
        }
    }

    /// What the core has changed of its own memory, for those who read it. Gives the end of a new fault.
    pub fn publish(&mut self, core: &Core, told: &str) -> Option<Ms> {
        let fault = core.memory.fault.map(|(until, reason)| (until / 1000, reason));
        let (known, why) = self.until("fault");
        let mut new = None;
        match fault {
            Some((until, reason)) if until * 1000 != known => {
                self.fault = Some((told.to_owned(), reason));
                self.put("fault", &format!("{until} {told}"));
                new = Some(until * 1000);
            }
            None if known > 0 && self.fault.as_ref().is_some_and(|(ours, _)| *ours == why) => self.forget("fault"),
            _ => {}
        }
        if let Some((_, data)) = DATA.into_iter().find(|(data, _)| *data == core.memory.data)
            && self.said("data").as_deref() != Some(data)
        {
            self.put("data", data);
        }
        if core.memory.was_up != self.run.join("was-up").exists() {
            if core.memory.was_up { self.put("was-up", "") } else { self.forget("was-up") }
        }
        let restarted = core.memory.restarted.unwrap_or(0) / 1000;
        if restarted * 1000 != self.until("restarted").0 {
            self.put("restarted", &restarted.to_string());
        }
        if core.memory.yield_until == 0 && self.until("yield").0 > 0 {
            self.forget("yield");
        }
        let lost = core.memory.lost.map(|at| format!("{} {}", at / 1000, at / 10));
        if lost != files::first_line(&self.run.join("lost")) {
            match lost {
                Some(lost) => self.put("lost", &lost),
                None => self.forget("lost"),
            }
        }
        new
    }

    pub fn put(&self, name: &str, text: &str) {
        let _ = files::put(&self.run.join(name), text);
    }

    pub fn forget(&self, name: &str) {
        let _ = files::remove(&self.run.join(name));
    }

    /// What keepalived wants, as its messages left it.
    pub fn wish(&self) -> Wish {
        match self.said("wish").as_deref() {
            Some("master") => Wish::Master,
            Some("backup") => Wish::Backup,
            Some("fault") => Wish::Fault,
            Some("stop") => Wish::Stop,
            Some("undecided") => Wish::Undecided,
            _ => Wish::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_people_write_there_counts_and_what_the_core_knows_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("NODE=m1\nPEER=m2\nVIP=10.0.0.9\nRUN={0}/run\nVAR={0}/var\n", dir.path().display());
        let settings = Settings::parse(&text).unwrap();
        std::fs::create_dir_all(&settings.run).unwrap();
        std::fs::create_dir_all(&settings.var).unwrap();
        let (mut files, tokens, mut core) = (Files::new(&settings), Tokens::default(), Core::default());
        let write = |name: &str, line: &str| std::fs::write(dir.path().join(name), format!("{line}\n")).unwrap();
        write("var/holding", "4a3f5b0e-5f5c");
        write("run/hold", "900 work on the standby");
        write("run/wish", "undecided");
        files.read(&mut core, &tokens);
        assert_eq!((core.memory.hold_until, files.wish()), (900_000, Wish::Undecided));
        assert_eq!(core.notes.votes.map(|votes| tokens.word(votes)).as_deref(), Some("4a3f5b0e-5f5c"));
        (core.notes.votes, core.notes.older, core.notes.age) = (Some(9), true, 17);
        files.keep(&core.notes, &tokens);
        let mut later = Core::default();
        Files::new(&settings).read(&mut later, &tokens);
        assert_eq!((later.notes.votes, later.notes.older, later.notes.age), (Some(9), true, 17));
        // One that ended learns what its disk had, and so whether it failed meanwhile.
        core.memory.data = Data::InSync;
        files.publish(&core, "");
        let mut memory = Memory::default();
        files.remember(&mut memory);
        assert_eq!(memory.data, Data::InSync);
        // What has ended by itself goes.
        files.expire(899);
        assert_eq!(files.in_force("hold", 899), Some((1, "work on the standby".to_owned())));
        files.expire(900);
        assert_eq!((files.in_force("hold", 899), files.said("hold")), (None, None));
        // A person ends a fault by removing its file.
        core.memory.fault = Some((60_000, Reason::PeerLost));
        files.publish(&core, "the peer is lost");
        files.read(&mut core, &tokens);
        assert_eq!(core.memory.fault, Some((60_000, Reason::PeerLost)));
        files.forget("fault");
        files.read(&mut core, &tokens);
        assert_eq!(core.memory.fault, None);
    }
}
