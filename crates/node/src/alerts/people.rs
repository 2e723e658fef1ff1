//! `mfs-alert send`, `queue` and `test`.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::Instant;

use super::conf::{Account, Conf, Hook, WEBHOOK};
use super::curl::Tried;
use super::message::Message;
use super::queue::{self, Alert};
use super::text::{self, clock, json};
use super::upkeep;
use super::way::Way;
use super::{Failure, epoch, inbox, mail, webhook};
use crate::alert::Severity;
use crate::files::one_line;

fn print(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

pub fn send(conf: &Conf, words: &[String]) -> Result<(), Failure> {
    let [severity, kind, text @ ..] = words else { return Err(Failure::Usage) };
    if text.is_empty() || Severity::parse(severity).is_none() {
        return Err(Failure::Usage);
    }
    upkeep::prepare(conf)?;
    let file = conf.run.join(format!("in/{}.{}.1", crate::machine::uptime() / 10, std::process::id()));
    let lines = format!("{severity}\n{}\n{}\n.\n", one_line(kind), one_line(&text.join(" ")));
    fs::write(&file, lines).map_err(|error| Failure::Other(format!("{}: {error}", file.display())))
}

pub fn queue(conf: &Conf) -> Result<(), Failure> {
    upkeep::prepare(conf)?;
    let _ = inbox::take_in(conf);
    if let Some(dropped) = queue::number(&conf.run.join("dropped")) {
        print(&format!("{dropped} alerts were dropped since the boot: too many were waiting"));
    }
    let lines: Vec<String> = Way::all(conf).filter_map(waiting).collect();
    print(&if lines.is_empty() { "nothing is waiting".to_owned() } else { lines.join("\n") });
    Ok(())
}

fn waiting(way: Way) -> Option<String> {
    let names = way.pending();
    let hundredths: i64 = names.first()?.split('.').next()?.parse().unwrap_or(0);
    let next = way.pause().map(|left| format!(", next try in {left} s")).unwrap_or_default();
    let error = way.error().map(|error| format!(": {error}")).unwrap_or_default();
    Some(format!("{}: {} since {}, {} failures{next}{error}", way.name, names.len(), clock(hundredths / 100, &text::zone()), way.fails()))
}

/// What a test tries.
#[derive(Clone, Copy)]
enum Route<'a> {
    /// An account with its number, and a receiver.
    Mail(usize, &'a Account, &'a str),
    Hook(&'a Hook),
}

/// Everything at once: the slowest way bounds the time.
pub fn test(conf: &Conf) -> Result<(), Failure> {
    upkeep::prepare(conf)?;
    let scratch = conf.run.join(format!("test.{}", std::process::id()));
    fs::create_dir_all(&scratch).map_err(|error| Failure::Other(format!("{}: {error}", scratch.display())))?;
    print(&result("worker", "started when something happens", "", || worker(conf)));
    let mails = (1..).zip(&conf.accounts).flat_map(|(number, account)| conf.to.iter().map(move |to| Route::Mail(number, account, to)));
    let routes: Vec<Route> = mails.chain(conf.hook.iter().map(Route::Hook)).collect();
    let time = epoch();
    thread::scope(|scope| {
        let tries = routes.iter().enumerate().map(|(number, route)| {
            let scratch = scratch.join(number.to_string());
            let run = move || try_route(conf, *route, time, &scratch);
            (thread::Builder::new().spawn_scoped(scope, run.clone()), run)
        });
        for (started, run) in tries.collect::<Vec<_>>() {
            // A way is never left out, not even without memory for a thread.
            print(&started.ok().and_then(|thread| thread.join().ok()).unwrap_or_else(run));
        }
    });
    let _ = fs::remove_dir_all(scratch);
    Ok(())
}

fn worker(conf: &Conf) -> Tried {
    let asked = conf.command("systemctl").args(["is-active", "mfs-alert.path"]).output();
    let state = asked.map(|said| String::from_utf8_lossy(&said.stdout).trim().to_owned()).unwrap_or_default();
    Tried { ok: state == "active", curl: 0, said: format!("mfs-alert.path is {state}") }
}

fn try_route(conf: &Conf, route: Route, time: i64, scratch: &Path) -> String {
    let attempt = |name: &str, ending: &str, send: &dyn Fn(&Message) -> Tried| {
        let alert = Alert { time, severity: Severity::Notice, kind: "test".to_owned(), text: "test alert: this way works".to_owned() };
        let message = Message::new(format!("test-{time}-{}{ending}", std::process::id()), [alert], 0);
        let tried = message.as_ref().map_or_else(Tried::no_room, send);
        if tried.ok {
            Way { conf, name }.works();
        }
        tried
    };
    match route {
        Route::Mail(number, account, to) => {
            let login = if account.login.is_empty() { String::new() } else { format!(", as {}", account.login) };
            let shown = format!("{}, {}{login}", account.address(), account.security);
            // Each account with an id of its own: mail servers deliver only one of several messages with the same.
            result("mail", &shown, to, || attempt(to, &format!("-{number}"), &|message| mail::send(conf, account, to, message, scratch)))
        }
        Route::Hook(hook) => {
            result(WEBHOOK, &hook.shown(), "", || attempt(WEBHOOK, "", &|message| webhook::send(conf, hook, message, scratch)))
        }
    }
}

/// Tries, and gives the line that `mfsctl notify test` reads.
fn result(way: &str, account: &str, to: &str, attempt: impl FnOnce() -> Tried) -> String {
    let begin = Instant::now();
    let Tried { ok, curl, said } = attempt();
    let (account, to, words, seconds) = (json(account), json(to), json(&said), begin.elapsed().as_secs_f64());
    format!(r#"{{"way":"{way}","account":{account},"to":{to},"ok":{ok},"curl":{curl},"words":{words},"seconds":{seconds:.2}}}"#)
}
