//! `mfs-alert work`: sends until nothing is waiting.

use std::sync::mpsc::{Receiver, TryRecvError};
use std::thread::{self, Scope};

use super::conf::{Conf, WEBHOOK};
use super::curl::Tried;
use super::disk::{self, Job, Outcome};
use super::message::Message;
use super::queue::{self, Lock};
use super::upkeep;
use super::way::Way;
use super::{Failure, inbox, mail, uptime, webhook};

pub fn work(conf: &Conf) -> Result<(), Failure> {
    upkeep::prepare(conf)?;
    disk::run(Job::LastWords, &[]);
    // Once a boot: copies that cannot be removed later must not come again and again.
    if !conf.run.join("loaded").exists() {
        disk::run(Job::Load, &[]);
    }
    // A start is a reason to try at once.
    Way::all(conf).for_each(|way| way.end_pause());
    let mut tidying = Tidying::default();
    loop {
        thread::scope(|tries| {
            loop {
                let _ = inbox::take_in(conf);
                Way::all(conf).for_each(|way| start(tries, way));
                if upkeep::sweep(conf) && tidying.is_done() {
                    break;
                }
                thread::sleep(conf.nap);
            }
        });
        // systemd before 246 may start nobody for what came while the last tries were ending.
        if upkeep::sweep(conf) {
            return Ok(());
        }
    }
}

/// While the disk holds what was sent already, systemd would start the worker again and again. So it stays, and tries to remove that once
/// a minute.
#[derive(Default)]
struct Tidying {
    slow: Option<Receiver<bool>>,
    next: i64,
}

impl Tidying {
    fn is_done(&mut self) -> bool {
        match self.slow.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return false,
            Some(Ok(true)) => self.next = 0,
            _ => {}
        }
        self.slow = None;
        if uptime() < self.next {
            return false;
        }
        match disk::run(Job::Tidy, &[]) {
            Outcome::Done => return true,
            Outcome::Failed => {}
            Outcome::Slow(end) => self.slow = Some(end),
        }
        self.next = uptime() + 60;
        false
    }
}

/// One try where it is due; never two at once on a way.
fn start<'scope>(tries: &'scope Scope<'scope, '_>, way: Way<'scope>) {
    let Some(lock) = Lock::try_take(&way.file("lock")) else { return };
    let waiting = way.pending();
    if way.is_due(&waiting) {
        // Without memory for a thread it is due again in the next round.
        let _ = thread::Builder::new().spawn_scoped(tries, move || {
            attempt(way, &waiting);
            drop(lock);
        });
    }
}

fn attempt(way: Way, waiting: &[String]) {
    let conf = way.conf;
    let names = if way.error().is_some_and(|error| webhook::was_refused(&error)) { fewer(waiting, way.fails()) } else { waiting };
    let Some(message) = Message::of(conf, names, way.lost()) else {
        conf.log(&format!("{}: {} alerts cannot be read, and are left out", way.name, names.len()));
        return way.done_with(names);
    };
    if let Err(said) = deliver(way, &message) {
        way.note_failure(&said);
        return give_up(way, &said);
    }
    way.done_with(names);
    if Way::all(conf).count() > 1 {
        disk::run(Job::Mark, &[&[way.name.to_owned()], names].concat());
    }
    way.works();
    way.count_as_told(message.lost);
    way.note_message(message.severity);
    conf.log(&format!("{}: {} sent: {}", way.name, names.len(), message.text));
}

/// The newest, half as many after each failure: chat services refuse what is too long for them, and what waits only grows.
fn fewer(names: &[String], fails: i64) -> &[String] {
    let keep = (names.len() >> fails.clamp(0, 30)).max(1);
    names.get(names.len().saturating_sub(keep)..).unwrap_or(names)
}

/// Mail goes by the accounts in turn.
fn deliver(way: Way, message: &Message) -> Result<(), String> {
    let (conf, scratch) = (way.conf, way.file("try"));
    if let Some(hook) = conf.hook.as_ref().filter(|_| way.name == WEBHOOK) {
        let Tried { ok, said, .. } = webhook::send(conf, hook, message, &scratch);
        return if ok { Ok(()) } else { Err(said) };
    }
    let mut failures = Vec::new();
    for account in &conf.accounts {
        let tried = mail::send(conf, account, way.name, message, &scratch);
        if tried.ok {
            if !failures.is_empty() {
                conf.log(&format!("{}: sent by {}; failed before: {}", way.name, account.address(), failures.join("; ")));
            }
            return Ok(());
        }
        failures.push(format!("{}: {}", account.address(), tried.said));
    }
    Err(failures.join("; "))
}

/// Five days since an alert failed first are enough, as with mail servers. By the uptime, so that a clock that jumps ends nothing early.
fn give_up(way: Way, said: &str) {
    let (conf, now) = (way.conf, uptime());
    let mut old = Vec::new();
    for name in way.pending() {
        let tried = conf.run.join("tried").join(&name);
        match queue::number(&tried) {
            Some(first) if now - first >= conf.longest => old.push(name),
            Some(_) => {}
            None => drop(std::fs::write(tried, format!("{now}\n"))),
        }
    }
    if !old.is_empty() {
        way.done_with(&old);
        conf.log(&format!("{}: {} alerts are given up after {} s: {said}", way.name, old.len(), conf.longest));
        // The next message says so, as of those that were dropped.
        way.count_as_told(-queue::count(&old));
    }
}
