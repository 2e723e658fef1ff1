//! The reports of a master for operators and mfsctl: [`render_status`], [`render_report`] and
//! [`render_votes`].

use std::fmt::{Display, Write};
use std::process::Command;
use std::time::Duration;

use agent_status::{LEASE_EXPIRED_MESSAGE, VoteHolder};
use node_files::{StateFile, ha};

use super::local_state::LocalServiceState;
use crate::agent::monitors::vote_counts::query_vote_holders;
use crate::host::machine::{LocalMachine, uptime_ms};
use crate::host::subprocess::run_with_timeout;
use crate::quorum::witness_client::VoteStatus;
use crate::settings::HaSettings;
use crate::state::state_files::StateFiles;
use crate::state::state_files::codes::read_codes;
use crate::supervision::lease::HealthLease;

/// The timeout is long because systemd answers late on a machine under load, and while it reloads
/// its units.
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(20);

/// A text that consists of `key=value` lines.
#[derive(Default)]
pub struct KeyValueReport(pub String);

impl KeyValueReport {
    /// Appends the line `key=value`.
    pub fn add(&mut self, key: &str, value: impl Display) {
        let _ = writeln!(self.0, "{key}={value}");
    }
}

pub fn format_yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

/// Returns `value`, or `fallback` if `value` is empty.
pub fn non_empty_or<'a>(value: &'a str, fallback: &'a str) -> &'a str {
    if value.is_empty() { fallback } else { value }
}

/// Runs systemctl and returns its output, including warnings, whether or not it succeeds.
fn systemctl_output(args: &[&str]) -> String {
    run_with_timeout(SYSTEMCTL_TIMEOUT, Command::new("systemctl").args(args))
        .unwrap_or_else(|output| output)
}

/// Returns the state of a systemd unit as `systemctl is-active` prints it, or `unknown`.
pub fn query_unit_state(name: &str) -> String {
    systemctl_output(&["is-active", name])
        .lines()
        .find(|line| !line.is_empty() && !line.contains(' '))
        .unwrap_or("unknown")
        .to_owned()
}

/// Returns the output of `mfs-ha status`: this node's requested role, DRBD state, health, fault and
/// pause as `key=value` lines.
pub fn render_status(settings: &HaSettings) -> String {
    let files = StateFiles::new(settings);
    let now = uptime_ms() / 1000;
    let volume = LocalMachine::new(&settings.proc).read_drbd_state(settings);
    let local_state = LocalServiceState::read(settings);
    let first_line_of = |file: StateFile| files.read_value(file).unwrap_or_default();
    let reason =
        |file: StateFile| files.active_timer(file, now).map(|(_, why)| why).unwrap_or_default();
    let master = systemctl_output(&["show", "-p", "ActiveState", &settings.master_unit]);
    let mut report = KeyValueReport::default();
    report.add("node", &settings.node);
    report.add("wish", &local_state.requested_role);
    report.add("role", volume.role.name_or("unknown"));
    report.add("peer_role", volume.peer_role_name());
    report.add("connection", volume.connection.name_or("unknown"));
    report.add("disk", volume.disk.name_or("unknown"));
    report.add("peer_disk", volume.peer_disk_name());
    report.add("mounted", format_yes_no(local_state.mounted));
    report.add(
        "master",
        master.lines().find_map(|line| line.strip_prefix("ActiveState=")).unwrap_or_default(),
    );
    report.add("listening", format_yes_no(local_state.listening));
    report.add("vip", format_yes_no(local_state.has_vip));
    if HealthLease::read(settings)
        .is_some_and(|lease| lease.has_expired() && lease.is_of_installed_version(settings))
    {
        report.add("health", "1");
        report.add("why", LEASE_EXPIRED_MESSAGE);
    } else {
        report.add("health", non_empty_or(&first_line_of(ha::HEALTH), "unknown"));
        report.add("why", first_line_of(ha::HEALTH_REASON));
    }

    report.add("fault", reason(ha::FAULT));
    report.add("hold", files.active_pause(now).map(|(_, why)| why).unwrap_or_default());
    report.add("yield", reason(ha::YIELD));
    report.add("switchover", first_line_of(ha::SWITCHOVER));
    report.add("space", first_line_of(ha::SPACE));
    report.add("holding", format_yes_no(files.held_votes().is_some()));
    report.add("witnesses", crate::quorum::witness_client::configured_witnesses(settings).1.len());
    if let Some(error) = files.unreadable_state_error() {
        report.add("state_error", error);
    }
    report.0
}

/// Returns the output of `mfs-ha report`: the status, followed by the remaining times of pauses and
/// faults, the states of the units, the standby's readiness, and the vote of each witness.
pub fn render_report(settings: &HaSettings) -> String {
    let files = StateFiles::new(settings);
    let now = uptime_ms() / 1000;
    let mut report = KeyValueReport(render_status(settings));
    let left = |file: StateFile| {
        files.active_timer(file, now).map(|(left, _)| left.to_string()).unwrap_or_default()
    };
    let text =
        |file: StateFile| std::fs::read_to_string(settings.path_of(file)).unwrap_or_default();
    let since = |file: StateFile| {
        let at =
            files.read_value(file).and_then(|line| line.split(' ').next()?.parse::<u64>().ok());
        at.map(|at| now.saturating_sub(at).to_string()).unwrap_or_default()
    };
    report.add("fault_left", left(ha::FAULT));
    report.add("hold_left", left(ha::HOLD));
    let hold = if left(ha::HOLD).is_empty() { String::new() } else { text(ha::HOLD) };
    report.add("hold_by", hold.lines().nth(1).unwrap_or_default());
    report.add("restarting_left", left(ha::RESTARTING));
    report.add("busy", format_yes_no(settings.path_of(ha::BUSY).exists()));
    report.add("keepalived", query_unit_state("keepalived"));
    report.add("worker", query_unit_state("mfs-ha"));
    report.add("agent", query_unit_state("mfs-ha-agent"));
    report.add("lost_since", since(ha::PEER_LOST));
    report.add("ready_age", since(ha::READINESS));
    text(ha::READINESS).lines().skip(1).for_each(|lack| report.add("lacks", lack));
    [ha::HEALTH_CODES, ha::READINESS_CODES]
        .iter()
        .flat_map(|file| read_codes(settings, *file))
        .for_each(|line| report.add("code", line));

    let lists = |list: &[String]| if list.is_empty() { "none".to_owned() } else { list.join(" ") };
    report.add("witnesses_change", format_yes_no(settings.earlier_witnesses.is_some()));
    report.add(
        "witness_lists",
        match &settings.earlier_witnesses {
            None => settings.witnesses.join(" "),
            Some(earlier) => format!("{};{}", lists(&settings.witnesses), lists(earlier)),
        },
    );

    let rolled_back = match () {
        () if files.rolled_back_offset().is_some() => "disk",
        () if files.rollback_check().system_rolled_back => "system",
        () => "no",
    };
    report.add("rolled_back", rolled_back);
    report.add("witness_list_outdated", format_yes_no(files.exists(ha::WITNESS_LIST_OUTDATED)));
    report.add("checkpoint_failure", files.read_value(ha::CHECKPOINT_FAILURE).unwrap_or_default());
    for (witness, holder) in query_vote_holders(settings, Duration::from_secs(3)) {
        let holder = match &holder {
            VoteStatus::Silent | VoteStatus::Abstains => "?",
            VoteStatus::Free => "-",
            VoteStatus::HeldBy(holder) => holder,
        };
        report.add("vote", format!("{} {holder}", witness.ip()));
    }
    report.0
}

/// Queries all witnesses and returns the output of `mfs-ha votes`: one line per witness with the
/// holder of its vote, which is `?` if it abstains.
pub fn render_votes(settings: &HaSettings) -> String {
    let line = |(witness, holder): (std::net::SocketAddr, VoteStatus)| {
        let holder = match &holder {
            VoteStatus::Free => VoteHolder::Nobody,
            VoteStatus::HeldBy(holder) => VoteHolder::Master(holder),
            VoteStatus::Abstains => VoteHolder::Master("?"),
            VoteStatus::Silent => VoteHolder::Unknown,
        };
        format!("{}: {holder}\n", witness.ip())
    };
    query_vote_holders(settings, Duration::from_secs(settings.witness_timeout))
        .into_iter()
        .map(line)
        .collect()
}
