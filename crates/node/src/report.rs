//! What this master tells people and mfsctl of itself: `status`, `report` and `votes`.

use std::fmt::{Display, Write};
use std::process::Command;
use std::time::Duration;

use crate::ballots::holders;
use crate::keep::Files;
use crate::machine::{Machine, uptime};
use crate::program::run;
use crate::settings::Settings;

const PATIENCE: Duration = Duration::from_secs(5);

struct Report(String);

impl Report {
    fn say(&mut self, key: &str, value: impl Display) {
        let _ = writeln!(self.0, "{key}={value}");
    }
}

fn yes_no(yes: bool) -> &'static str {
    if yes { "yes" } else { "no" }
}

/// The state of systemd's unit.
fn unit(name: &str) -> String {
    let said = run(PATIENCE, Command::new("systemctl").args(["is-active", name])).unwrap_or_else(|said| said);
    if said.is_empty() || said.contains(' ') { "unknown".to_owned() } else { said }
}

pub fn status(settings: &Settings) -> String {
    let (files, mut machine, now) = (Files::new(settings), Machine::new(&settings.proc), uptime() / 1000);
    let volume = machine.volume(settings);
    let seen = machine.look(settings, &volume);
    let or = |word: &str, other: &str| if word.is_empty() { other.to_owned() } else { word.to_owned() };
    let said = |name: &str| files.said(name).unwrap_or_default();
    let reason = |name: &str| files.in_force(name, now).map(|(_, why)| why).unwrap_or_default();
    let master = run(PATIENCE, Command::new("systemctl").args(["show", "-p", "ActiveState", "moosefs-master"])).unwrap_or_default();
    let paused = ["hold", "restarting"].map(reason).into_iter().find(|why| !why.is_empty()).unwrap_or_default();
    let mut report = Report(String::new());
    for (key, value) in [
        ("node", settings.node.clone()),
        ("wish", or(&said("wish"), "none")),
        ("role", or(&volume.role, "unknown")),
        ("peer_role", or(&volume.peer_role, "Unknown")),
        ("connection", or(&volume.connection, "unknown")),
        ("disk", or(&volume.disk, "unknown")),
        ("peer_disk", or(&volume.peer_disk, "DUnknown")),
        ("mounted", yes_no(seen.mounted).to_owned()),
        ("master", master.trim_start_matches("ActiveState=").to_owned()),
        ("listening", yes_no(seen.listens).to_owned()),
        ("vip", yes_no(seen.address).to_owned()),
        ("health", or(&said("health"), "unknown")),
        ("why", said("why")),
        ("fault", reason("fault")),
        ("hold", paused),
        ("yield", reason("yield")),
        ("switchover", said("switchover")),
        ("space", said("space")),
        ("holding", yes_no(files.votes().is_some()).to_owned()),
        ("witnesses", crate::service::witnesses(settings).1.len().to_string()),
    ] {
        report.say(key, value);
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
    report.say("hold_by", text("hold").lines().nth(1).unwrap_or_default());
    report.say("restarting_left", left("restarting"));
    report.say("busy", yes_no(settings.run.join("busy").exists()));
    for (key, name) in [("keepalived", "keepalived"), ("worker", "mfs-ha"), ("agent", "mfs-ha-agent")] {
        report.say(key, unit(name));
    }
    report.say("lost_since", since("lost"));
    report.say("ready_age", since("ready"));
    text("ready").lines().skip(1).for_each(|lack| report.say("lacks", lack));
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
            Some("-") => "nobody",
            Some(holder) => holder,
            None => "no answer",
        };
        format!("{}: {holder}\n", witness.ip())
    };
    holders(settings, Duration::from_secs(8)).into_iter().map(line).collect()
}
