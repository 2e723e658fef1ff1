//! Parses `/proc/drbd` of DRBD 8.4, following the module's `drbd_proc.c` and captures of every
//! state. The entry point is [`parse_proc_drbd`].

use drbd_state::ProcField;

use super::{
    DrbdDataState, DrbdResource, DrbdStatus, FactError, ResyncPauseReason, SyncKind, SyncProgress,
};

/// Parses the content of `/proc/drbd`. Lines before the first device are ignored, except for
/// `version:`.
pub(super) fn parse_proc_drbd(text: &str) -> Result<DrbdStatus, FactError> {
    let mut status = DrbdStatus::default();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("version:") {
            status.version = rest.split_whitespace().next().map(str::to_owned);
        } else if let Some((minor, rest)) = split_device_line(line) {
            status.resources.push(parse_device_states(minor, rest)?);
        } else if let Some(resource) = status.resources.last_mut() {
            add_detail_line(resource, line);
        }
    }
    Ok(status)
}

/// Splits a line such as ` 0: cs:…` into the minor number and the rest. Returns `None` for any
/// other line.
fn split_device_line(line: &str) -> Option<(u32, &str)> {
    let (minor, rest) = line.trim_start().split_once(':')?;
    let rest = rest.trim_start();
    rest.starts_with("cs:").then_some(())?;
    Some((minor.parse().ok()?, rest))
}

/// Parses the first line of a device after its minor: `cs:Connected ro:Primary/Secondary
/// ds:UpToDate/UpToDate C r-----`. The protocol is blank in the state StandAlone.
fn parse_device_states(minor: u32, text: &str) -> Result<DrbdResource, FactError> {
    let error = |what: &str| FactError::new("drbd", what, text);
    let mut resource = DrbdResource {
        minor: Some(minor),
        disk: DrbdDataState::Diskless,
        ..DrbdResource::default()
    };
    for token in text.split_whitespace() {
        if let Some(field) = ProcField::parse(token) {
            match field {
                ProcField::Connection(connection) => resource.connection = connection,
                ProcField::Roles { own, peer } => {
                    resource.role = own;
                    resource.peer_role = peer.ok_or_else(|| error("roles as OWN/PEER"))?;
                }
                ProcField::Disks { own, peer } => {
                    resource.disk = own;
                    resource.peer_disk = peer.ok_or_else(|| error("disks as OWN/PEER"))?;
                }
            }
        } else if let ("A" | "B" | "C", Some(letter)) = (token, token.chars().next()) {
            resource.protocol = Some(letter);
        } else if token.starts_with(['r', 's']) {
            resource.suspended = token.starts_with('s');
            let pauses = [
                (3, "u", ResyncPauseReason::User),
                (1, "a", ResyncPauseReason::Dependency),
                (2, "p", ResyncPauseReason::Peer),
            ];
            resource.paused_by = pauses
                .into_iter()
                .find(|&(at, flag, _)| token.get(at..=at) == Some(flag))
                .map(|(.., pause)| pause);
            token.clone_into(&mut resource.flags);
        }
    }
    Ok(resource)
}

/// Updates `resource` from one of its indented lines, which hold counters and the progress of a
/// resync or verification.
fn add_detail_line(resource: &mut DrbdResource, line: &str) {
    if let Some(oos) = token_after(line, "oos:") {
        resource.out_of_sync_kib = oos.parse().unwrap_or(0);
    }
    for (label, kind) in [("sync'ed:", SyncKind::Resync), ("verified:", SyncKind::Verify)] {
        if let Some(percent) =
            token_after(line, label).and_then(|w| w.trim_end_matches('%').parse().ok())
        {
            let (left, total) = parse_sync_amounts(line).unzip();
            resource.sync = Some(SyncProgress {
                kind,
                percent,
                left_kib: left,
                total_kib: total,
                finish_seconds: None,
                speed_kib_s: None,
            });
        }
    }

    if let Some(sync) = &mut resource.sync {
        sync.finish_seconds =
            token_after(line, "finish:").and_then(parse_hms_seconds).or(sync.finish_seconds);
        sync.speed_kib_s = token_after(line, "speed:")
            .and_then(|w| w.replace(',', "").parse().ok())
            .or(sync.speed_kib_s);
    }
}

/// Returns the whitespace-delimited token that follows `label` in `line`.
fn token_after<'a>(line: &'a str, label: &str) -> Option<&'a str> {
    line.split_once(label)?.1.split_whitespace().next()
}

/// Parses `(282124/524236)K` into the remaining and the total KiB. Large volumes are shown in `M`.
fn parse_sync_amounts(line: &str) -> Option<(u64, u64)> {
    let (inside, unit) = line.split_once('(')?.1.split_once(')')?;
    let (left, total) = inside.split_once('/')?;
    let scale = if unit.starts_with('M') { 1024 } else { 1 };
    let kib = |n: &str| n.trim().replace(',', "").parse::<u64>().ok()?.checked_mul(scale);
    Some((kib(left)?, kib(total)?))
}

/// Parses `H:MM:SS` into seconds.
fn parse_hms_seconds(text: &str) -> Option<u64> {
    text.split(':')
        .try_fold(0_u64, |sum, part| sum.checked_mul(60)?.checked_add(part.parse().ok()?))
}
