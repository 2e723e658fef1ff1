//! Probes the expiry times that a master keeps for chunkservers in maintenance mode, in case no
//! operator ends it. The entry points are [`maintenance_probe`] and [`parse_maintenance_expiries`].

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use serde::Serialize;

use super::{FactError, ShellProbe};
use crate::inventory::layout::maintenance as maintenance_layout;

const NAME: &str = "maintenance";

/// When a chunkserver's maintenance mode expires, and who started it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MaintenanceExpiry {
    /// Seconds left; negative when it should have ended.
    #[serde(rename = "left")]
    pub seconds_left: i64,
    /// Who began it, `user@host`.
    #[serde(rename = "by")]
    pub started_by: String,
    /// The reason that the operator gave.
    pub note: String,
}

impl MaintenanceExpiry {
    /// Formats the time until expiry as `now`, `in 59 s` or `in 24 min`.
    pub fn format_remaining(&self) -> String {
        match self.seconds_left {
            ..=0 => "now".to_owned(),
            seconds @ ..120 => format!("in {seconds} s"),
            seconds => format!("in {} min", (seconds + 59) / 60),
        }
    }
}

/// Maintenance expiries by the chunkserver's address and port.
pub type MaintenanceExpiries = BTreeMap<SocketAddrV4, MaintenanceExpiry>;

/// Builds the probe that lists the maintenance expiries stored on a master. It starts no process if
/// there are none.
pub fn maintenance_probe() -> ShellProbe {
    let script = format!(
        "now=; for f in {}/*:*; do [ -f \"$f\" ] || continue; read -r end _ _ rest <\"$f\"\n\
         [ -n \"$now\" ] || now=$(date +%s); echo \"${{f##*/}} $((end - now)) $rest\"; done",
        maintenance_layout::DIR
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`maintenance_probe`], whose lines are `IP:PORT LEFT BY|NOTE`.
pub fn parse_maintenance_expiries(output: &str) -> Result<MaintenanceExpiries, FactError> {
    let error = |line: &str| FactError::new(NAME, "IP:PORT LEFT BY|NOTE", line);
    let parse_line = |line: &str| -> Option<(SocketAddrV4, MaintenanceExpiry)> {
        let mut fields = line.splitn(3, ' ');
        let server = fields.next()?.parse().ok()?;
        let seconds_left = fields.next()?.parse().ok()?;
        let (by, note) = fields.next()?.split_once('|')?;
        Some((
            server,
            MaintenanceExpiry { seconds_left, started_by: by.to_owned(), note: note.to_owned() },
        ))
    };
    output.lines().map(|line| parse_line(line).ok_or_else(|| error(line))).collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn parses_expiry_times() {
        let limits = parse_maintenance_expiries(
            "172.16.0.43:9422 1700 ann@desk|new disk\n172.16.0.44:9422 -5 |\n",
        )
        .unwrap();
        let of = |last, port| &limits[&SocketAddrV4::new(Ipv4Addr::new(172, 16, 0, last), port)];
        assert_eq!(
            of(43, 9422),
            &MaintenanceExpiry {
                seconds_left: 1700,
                started_by: "ann@desk".into(),
                note: "new disk".into()
            }
        );
        assert_eq!(
            (of(43, 9422).format_remaining(), of(44, 9422).format_remaining()),
            ("in 29 min".to_owned(), "now".to_owned())
        );
        assert!(parse_maintenance_expiries("x\n").is_err());
        assert!(parse_maintenance_expiries("").unwrap().is_empty());
    }
}
