//! The commands that need a decision. They ask the service, so that one decides; where none answers they do so themselves, with the same core.

use std::process::{Command, ExitCode};
use std::thread;
use std::time::Duration;

use takeover::Wish;

use super::life;
use super::line::{self, Answer, Request, Unheard};
use crate::keep::{Files, born, wake};
use crate::machine::{Machine, uptime};
use crate::settings::Settings;
use crate::watch::transitions;
use crate::{die, files, log, program, say};

/// Seconds that `reconcile` waits beside the times of the settings: large metadata take minutes to load.
const RECONCILES: u64 = 900;

/// None for another command.
pub fn command(settings: &Settings, words: &[String]) -> Option<ExitCode> {
    let word = |at: usize| words.get(at).map_or("", String::as_str);
    let ask = |request| decided(settings, request);
    Some(match (word(0), word(1)) {
        ("worker", _) => life::serve(settings),
        // Units of earlier versions still start it.
        ("agent", _) => loop {
            thread::park();
        },
        ("fence", _) => ask(Request::Fence).0.into(),
        // What mfsmaster writes waits for the end of this, and a witness that is off takes seconds.
        ("unfence", _) => {
            wake(settings);
            ExitCode::SUCCESS
        }
        ("seize", "THE-PEER-IS-DEAD") => end(ask(if word(2) == "WITHOUT-WITNESSES" { Request::Alone } else { Request::Seize })),
        ("seize", _) => die("seize: add THE-PEER-IS-DEAD, and be sure: two primaries destroy data", 64),
        ("force-primary", "I-ACCEPT-THE-LOSS") => crate::end(force_primary(settings), "force-primary"),
        ("force-primary", _) => die("force-primary: add I-ACCEPT-THE-LOSS: changes that only the peer has are lost", 64),
        ("release", _) => end(ask(Request::Release)),
        ("clear-fault", "restored") => end(ask(Request::Restored)),
        ("clear-fault", _) => end(ask(Request::ClearFault)),
        ("decline", why) => end(ask(Request::Decline(if why.is_empty() { "by hand" } else { why }.to_owned()))),
        ("check", _) => match ask(Request::Check) {
            (0, _) => ExitCode::SUCCESS,
            (status, why) => say((format!("not healthy: {why}"), status)),
        },
        ("reconcile", _) => end(ask(Request::Reconcile)),
        ("stop-all", _) => stop_all(settings),
        ("master-exited", _) => master_exited(settings),
        _ => return None,
    })
}

fn end((status, words): Answer) -> ExitCode {
    match status {
        _ if words.is_empty() => status.into(),
        0 => say((words, 0)),
        _ => die(&words, status),
    }
}

/// The service's answer. One that ends meanwhile is asked again when it is back. DRBD's question does not wait for that: the peer asks for the votes
/// half a second later.
fn decided(settings: &Settings, request: Request) -> Answer {
    let (silence, tries) = if request == Request::Fence { (4, 10) } else { (30, 250) };
    let most = if request == Request::Reconcile { settings.promote_wait + settings.stop_wait + RECONCILES } else { u64::MAX };
    let mut lock = None;
    for _ in 0..tries {
        match line::ask(settings, &request, silence, most) {
            Ok(answer) => return answer,
            Err(Unheard::Late) => return (1, format!("reconcile: not done within {most} s: the service goes on with it")),
            Err(Unheard::Silent) => break,
            Err(Unheard::Nobody) => {}
        }
        if let Ok(own) = life::lock(settings) {
            lock = own;
            break;
        }
        // Who has the lock is just beginning, or takes no questions.
        thread::sleep(Duration::from_millis(20));
    }
    let answer = life::stand_in(settings, request);
    drop(lock);
    answer
}

/// Data that are not up to date become the only data there are.
fn force_primary(settings: &Settings) -> Result<(), String> {
    let mut machine = Machine::new(&settings.proc);
    let volume = machine.volume(settings);
    let refusal = match (volume.role.as_str(), volume.disk.as_str()) {
        ("", _) => format!("resource {} is not up", settings.resource),
        ("Primary", _) => return Ok(()),
        _ if machine.look(settings, &volume).connected() => "refused: the peer is connected".to_owned(),
        _ if Files::new(settings).votes().is_none() => "refused: this node does not hold the votes (seize)".to_owned(),
        (_, disk @ ("Diskless" | "Failed" | "Detaching" | "Attaching")) => format!("refused: the disk is {disk}"),
        (_, disk) => {
            log(&format!("force-primary: by hand, with the disk {disk}"));
            program::run(Duration::from_secs(40), Command::new("drbdadm").args(["primary", "--force", &settings.resource]))?;
            if machine.volume(settings).role == "Primary" {
                decided(settings, Request::AcceptLoss);
                return Ok(());
            }
            "still not Primary".to_owned()
        }
    };
    Err(refusal)
}

/// When keepalived has ended: returns as soon as this node is passive. Storing the metadata takes as long as it takes.
fn stop_all(settings: &Settings) -> ExitCode {
    let files = Files::new(settings);
    if let Some((_, why)) = files.paused(uptime() / 1000) {
        log(&format!("stop-all: the takeover is paused ({why}): nothing is stopped"));
        return ExitCode::SUCCESS;
    }
    let lock = files::lock(&settings.run.join("wish.lock"), Duration::from_secs(5));
    files.put("wish", "stop");
    // What keepalived said before may come later.
    files.put("wish-born", &born());
    drop(lock);
    decided(settings, Request::StopAll);
    // At a shutdown /run goes away: what is not sent yet goes to the disk.
    if settings.alerts.is_dir() {
        let _ = program::run(Duration::from_secs(5), Command::new(&settings.program).args(["alert", "save"]));
    }
    ExitCode::SUCCESS
}

/// systemd runs it after each end of mfsmaster, and starts no other before it returns. A service that does not run finds mfsmaster missing at its start.
fn master_exited(settings: &Settings) -> ExitCode {
    let how = transitions::note_end(settings);
    let (files, now) = (Files::new(settings), uptime() / 1000);
    if files.wish() != Wish::Master || files.exists("busy") || files.in_force("stopping", now).is_some() {
        return ExitCode::SUCCESS;
    }
    // At a shutdown keepalived's end makes this node step down.
    let (Ok(system) | Err(system)) = program::run(Duration::from_secs(5), Command::new("systemctl").arg("is-system-running"));
    if system == "stopping" {
        files.put("stopping", &format!("{} shutdown", now + settings.stop_wait + 30));
    }
    let _ = line::ask(settings, &Request::Exited(how), 5, 5);
    ExitCode::SUCCESS
}
