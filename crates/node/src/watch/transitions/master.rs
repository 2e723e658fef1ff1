//! What people are told of mfsmaster.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use takeover::{Ms, Wish};

use crate::alert::{Severity, alert};
use crate::look::{Look, Task};
use crate::machine::{UNIT, uptime};
use crate::program::run;
use crate::settings::Settings;
use crate::{files, log};

const MUTE: Ms = 45_000;

/// mfsmaster, ended or silent.
#[derive(Default)]
pub struct Master {
    ran: bool,
    answers: bool,
    restarted: Option<Ms>,
    task: Task,
}

impl Master {
    /// `restarted` is when the core last had it started again, `silent` for how long it has not answered.
    pub fn look(&mut self, at: &Look, restarted: Option<Ms>, silent: Ms) {
        let ended = std::mem::replace(&mut self.ran, at.seen.runs) && !at.seen.runs;
        let again = std::mem::replace(&mut self.restarted, restarted) != restarted;
        let asked = || {
            at.down || at.wish != Wish::Master || ["stopping", "restarting"].iter().any(|name| at.files.in_force(name, at.now).is_some())
        };
        if ended && (again || at.held().is_some()) && !asked() {
            let (held, settings, now) = (at.held(), Arc::clone(at.settings), at.now);
            self.task.run(move || {
                let how = how_it_ended(&settings, now);
                let what = format!("mfsmaster stopped unexpectedly ({how})");
                match held {
                    // People pause the takeover to stop mfsmaster by hand.
                    Some(_) if matches!(how.split(' ').next(), Some("success" | "timeout" | "unknown")) => {}
                    Some(held) => unserved("master-ended", &what, &held),
                    None => alert(Severity::Warning, "master-ended", &format!("{what}: starting it again on this node")),
                }
            });
        }
        if silent < 2_000 {
            if !std::mem::replace(&mut self.answers, true) {
                at.files.forget("mute");
            }
            return;
        }
        self.answers = false;
        if let Some(held) = at.held()
            && silent >= MUTE
            && !at.settings.run.join("mute").exists()
        {
            at.files.put("mute", &at.now.to_string());
            unserved("master-hangs", &format!("mfsmaster has not answered for {} s", silent / 1000), &held);
        }
    }
}

/// For the command that systemd runs after mfsmaster: notes how that ended, and gives it. Its unit forgets it when it is started again.
pub fn note_end(settings: &Settings) -> String {
    let word = |name: &str| std::env::var(name).unwrap_or_default();
    let how = match word("SERVICE_RESULT") {
        // systemd before 232 (EL7) tells nothing by itself.
        result if result.is_empty() => result_of_unit(),
        result => format!("{result} {}/{}", word("EXIT_CODE"), word("EXIT_STATUS")).trim_end_matches([' ', '/']).to_owned(),
    };
    let _ = files::put(&settings.run.join("ended"), &format!("{} {how}", uptime() / 1000));
    how
}

/// That command may come a moment after the look.
fn how_it_ended(settings: &Settings, seen_at: u64) -> String {
    let note = settings.run.join("ended");
    for _ in 0..50 {
        if let Some((at, how)) = files::first_line(&note).as_deref().and_then(|line| line.split_once(' '))
            && at.parse().is_ok_and(|at: u64| seen_at <= at + 5)
        {
            let _ = files::remove(&note);
            return how.to_owned();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    result_of_unit()
}

fn result_of_unit() -> String {
    let said = run(Duration::from_secs(5), Command::new("systemctl").args(["show", "-p", "Result", UNIT])).unwrap_or_default();
    said.lines().find_map(|line| line.strip_prefix("Result=")).unwrap_or("unknown").to_owned()
}

/// For what nothing mends before a person's pause is over: the seconds left of it, and its reason.
fn unserved(kind: &str, what: &str, (left, reason): &(u64, String)) {
    log(&format!("{what}: the takeover is paused ({reason})"));
    let words = format!("{what}: nobody serves, and the takeover is paused for another {left} s ({reason}); mfsctl ha release ends that");
    alert(Severity::Critical, kind, &words);
}
