//! What this master tells people and mfsctl of itself: `status`, `report` and `votes`.

use std::fmt::{Display, Write};
use std::process::Command;
use std::time::Duration;

use agent_status::VoteHolder;

use super::signs::Signs;
use crate::keep::Files;
use crate::keep::codes::{HEALTH_CODES, READINESS_CODES, read_codes};
use crate::machine::{Machine, uptime};
use crate::program::run;
use crate::settings::Settings;
use crate::watch::ballots::holders;

/// systemd answers late on a machine under load, and while it reads its units again.
const PATIENCE: Duration = Duration::from_secs(20);

/// Lines of `key=value`.
#[derive(Default)]
pub struct Report(pub String);

impl Report {
    pub fn say(&mut self, key: &str, value: impl Display) {
        let _ = writeln!(self.0, "{key}={value}");
    }
}

pub fn yes_no(yes: bool) -> &'static str {
    if yes { "yes" } else { "no" }
}

/// That word, or the other one where it is empty.
pub fn or<'a>(word: &'a str, other: &'a str) -> &'a str {
    if word.is_empty() { other } else { word }
}

/// What systemctl says, its warnings included.
fn systemctl(words: &[&str]) -> String {
    run(PATIENCE, Command::new("systemctl").args(words)).unwrap_or_else(|said| said)
}

/// The state of systemd's unit.
pub fn unit(name: &str) -> String {
    systemctl(&["is-active", name]).lines().find(|line| !line.is_empty() && !line.contains(' ')).unwrap_or("unknown").to_owned()
}

pub fn status(settings: &Settings) -> String {
    let (files, now) = (Files::new(settings), uptime() / 1000);
    let (volume, signs) = (Machine::new(&settings.proc).volume(settings), Signs::read(settings));
    let said = |name: &str| files.said(name).unwrap_or_default();
    let reason = |name: &str| files.in_force(name, now).map(|(_, why)| why).unwrap_or_default();
    let master = systemctl(&["show", "-p", "ActiveState", &settings.master_unit]);
    let mut report = Report::default();
    report.say("node", &settings.node);
    report.say("wish", &signs.wish);
    report.say("role", or(&volume.role, "unknown"));
    report.say("peer_role", or(&volume.peer_role, "Unknown"));
    report.say("connection", or(&volume.connection, "unknown"));
    report.say("disk", or(&volume.disk, "unknown"));
    report.say("peer_disk", or(&volume.peer_disk, "DUnknown"));
    report.say("mounted", yes_no(signs.mounted));
    report.say("master", master.lines().find_map(|line| line.strip_prefix("ActiveState=")).unwrap_or_default());
    report.say("listening", yes_no(signs.listens));
    report.say("vip", yes_no(signs.address));
    report.say("health", or(&said("health"), "unknown"));
    report.say("why", said("why"));
    report.say("fault", reason("fault"));
    report.say("hold", files.paused(now).map(|(_, why)| why).unwrap_or_default());
    report.say("yield", reason("yield"));
    report.say("switchover", said("switchover"));
    report.say("space", said("space"));
    report.say("holding", yes_no(files.votes().is_some()));
    report.say("witnesses", crate::witness::witnesses(settings).1.len());
    if let Some(error) = files.unreadable_state() {
        report.say("state_error", error);
    }
    report.0
}

pub fn report(settings: &Settings) -> String {
    let (files, now) = (Files::new(settings), uptime() / 1000);
    let mut report = Report(status(settings));
    let left = |name: &str| files.in_force(name, now).map(|(left, _)| left.to_string()).unwrap_or_default();
    let text = |name: &str| std::fs::read_to_string(settings.run.join(name)).unwrap_or_default();
    let since = |name: &str| {
        let at = files.said(name).and_then(|line| line.split(' ').next()?.parse::<u64>().ok());
        at.map(|at| now.saturating_sub(at).to_string()).unwrap_or_default()
    };
    report.say("fault_left", left("fault"));
    report.say("hold_left", left("hold"));
    report.say("hold_by", text("hold").lines().nth(1).filter(|_| !left("hold").is_empty()).unwrap_or_default());
    report.say("restarting_left", left("restarting"));
    report.say("busy", yes_no(settings.run.join("busy").exists()));
    report.say("keepalived", unit("keepalived"));
    // One unit does the work of both, and every version of mfsctl asks for both.
    let service = unit("mfs-ha");
    report.say("worker", &service);
    report.say("agent", &service);
    report.say("lost_since", since("lost"));
    report.say("ready_age", since("ready"));
    text("ready").lines().skip(1).for_each(|lack| report.say("lacks", lack));
    [HEALTH_CODES, READINESS_CODES].iter().flat_map(|name| read_codes(settings, name)).for_each(|line| report.say("code", line));
    let lists = |list: &[String]| if list.is_empty() { "none".to_owned() } else { list.join(" ") };
    report.say("witnesses_change", yes_no(settings.earlier.is_some()));
    report.say(
        "witness_lists",
        match &settings.earlier {
            None => settings.witnesses.join(" "),
            Some(earlier) => format!("{};{}", lists(&settings.witnesses), lists(earlier)),
        },
    );
    for (witness, holder) in holders(settings, Duration::from_secs(3)) {
        report.say("vote", format!("{} {}", witness.ip(), holder.as_deref().unwrap_or("?")));
    }
    report.0
}

/// Who has the vote of each witness, for people.
pub fn votes(settings: &Settings) -> String {
    let line = |(witness, holder): (std::net::SocketAddr, Option<String>)| {
        let holder = match holder.as_deref() {
            Some("-") => VoteHolder::Nobody,
            Some(holder) => VoteHolder::Master(holder),
            None => VoteHolder::Unknown,
        };
        format!("{}: {holder}\n", witness.ip())
    };
    holders(settings, Duration::from_secs(settings.witness_wait)).into_iter().map(line).collect()
}
