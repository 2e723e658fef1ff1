//! What people, mfsctl and keepalived ask of a master. A command writes the files that the service reads, and wakes it: so it also counts where the
//! service does not run yet.

mod down;
mod drbd_event;
mod explain;
mod image;
mod keepalived;
mod pause;
mod report;
mod salvage;
mod saved;
mod side;
mod signs;
mod switchover;
mod wait;

use std::io::Write;
use std::process::ExitCode;

use crate::files::one_line;
use crate::keep::prepare;
use crate::settings::Settings;
use crate::start::trial;
use crate::watch::ready;
use crate::{die, files, say, view};

pub const USAGE: &str = include_str!("usage.txt");

/// Why a command does not do it, and its exit status.
struct Refusal(String, u8);

type Done = Result<(), Refusal>;

fn refuse<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal(why.into(), 1))
}

fn misuse<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal(why.into(), 64))
}

/// What follows a command's name.
#[derive(Clone, Copy)]
struct Arguments<'a>(&'a [String]);

impl<'a> Arguments<'a> {
    /// An empty one counts as none.
    fn or(self, index: usize, usual: &'a str) -> &'a str {
        report::or(self.0.get(index).map_or("", String::as_str), usual)
    }

    /// Digits only, without a sign.
    fn number(self, index: usize) -> Option<u64> {
        let word = self.0.get(index).filter(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit()))?;
        Some(word.parse().unwrap_or(u64::MAX))
    }

    /// The first one: how long something is to last.
    fn seconds(self, command: &str, most: u64) -> Result<u64, Refusal> {
        match self.number(0) {
            None => misuse(format!("{command}: give a number of seconds")),
            Some(seconds) if seconds > most => misuse(format!("{command}: at most {most} seconds")),
            Some(seconds) => Ok(seconds),
        }
    }

    /// Why a person wants it, and who: the second and the third, each as one line.
    fn why_and_who(self, settings: &Settings) -> (String, String) {
        (one_line(self.or(1, "by hand")), one_line(self.or(2, &format!("root@{}", settings.node))))
    }
}

/// Uptime in seconds.
fn now() -> u64 {
    crate::machine::uptime() / 1000
}

/// Writes a file under /run without which the command would have no effect.
fn put(settings: &Settings, command: &str, name: &str, text: &str) -> Done {
    let full = |_| refuse(format!("{command}: refused: {} cannot be written: is it full?", settings.run.display()));
    files::put(&settings.run.join(name), text).or_else(full)
}

/// Nobody may listen any more.
fn print(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

fn prepared(settings: &Settings) -> Done {
    let missing = [&settings.run, &settings.var].into_iter().find(|dir| !dir.is_dir());
    missing.map_or(Ok(()), |dir| refuse(format!("prepare: {} cannot be made", dir.display())))
}

/// None for another command.
pub fn command(settings: &Settings, words: &[String]) -> Option<ExitCode> {
    let (name, arguments) = words.split_first()?;
    let arguments = Arguments(arguments);
    let told = |text: String| {
        print(&text);
        Ok(())
    };
    // mfsctl runs these with its own program, also next to an installed release whose files must stay as they are.
    if !matches!(name.as_str(), "image-space" | "save-image" | "saved-image") {
        prepare(settings);
    }
    let done = match name.as_str() {
        "prepare" => prepared(settings),
        "explain" => told(explain::explain(settings)),
        "status" => told(report::status(settings)),
        "report" => told(report::report(settings)),
        "votes" => told(report::votes(settings)),
        "timeline" => told(switchover::timeline(settings)),
        "hold" => pause::hold(settings, arguments),
        "unhold" => pause::unhold(settings),
        "stand" => pause::stand(settings),
        "yield" => switchover::begin(settings, arguments),
        "let-go" => switchover::let_go(settings),
        "unyield" => switchover::end(settings),
        "stay-down" => down::stay_down(settings, arguments),
        "come-back" => down::come_back(settings),
        "notify" => keepalived::notify(settings, arguments.or(0, "(none)")),
        "before-keepalived" => keepalived::before(settings),
        "reload-keepalived" => keepalived::reload(settings),
        "drbd-event" => drbd_event::tell(settings, arguments.or(0, "(none)")),
        "side" => side::show(settings),
        "save-side" => saved::save(settings).and_then(told),
        "saved-side" => saved::find(settings).and_then(told),
        "salvage-volume" => salvage::salvage(settings, arguments.or(0, ""), arguments.number(1)).and_then(told),
        "image-space" => image::report_space(settings).and_then(told),
        "save-image" => image::save(settings).and_then(told),
        "saved-image" => image::find(settings).and_then(told),
        "await" => return Some(wait::until(settings, arguments).unwrap_or_else(|Refusal(why, status)| die(&why, status))),
        "prove" => return Some(say(ready::command(settings))),
        "trial" => return Some(say(trial::command(settings))),
        "view" => return Some(view::command(settings, std::env::args_os().skip(2))),
        _ => return None,
    };
    Some(done.map_or_else(|Refusal(why, status)| die(&why, status), |()| ExitCode::SUCCESS))
}
