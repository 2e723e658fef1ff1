//! Probes whether systemd units are loaded, active and enabled, with a single `systemctl show`. The
//! entry points are [`unit_probe`] and [`parse_units`].

use std::collections::BTreeMap;

use remote::shell;

use super::{FactError, ShellProbe};

const NAME: &str = "units";

/// The state of one systemd unit, as `systemctl show` reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnitFacts {
    /// `loaded`, `not-found`, `masked`…
    pub load: String,
    /// `active`, `inactive`, `failed`, `activating`…
    pub active: String,
    /// `running`, `dead`, `exited`…
    pub sub: String,
    /// `enabled`, `disabled`, `static`, `masked`, or empty.
    pub enabled: String,
    /// systemd knows that unit files on disk changed and wants a daemon-reload.
    pub needs_reload: bool,
    /// The main process of a service that runs.
    pub main_pid: Option<u32>,
}

impl UnitFacts {
    pub fn is_active(&self) -> bool {
        self.active == "active"
    }

    /// Returns whether the unit starts at boot.
    pub fn is_enabled(&self) -> bool {
        self.enabled == "enabled"
    }

    /// Returns whether systemd knows the unit. A unit that was not probed does not exist.
    pub fn exists(&self) -> bool {
        self.load != "not-found" && !self.load.is_empty()
    }
}

/// The states of all probed units, by full name (`keepalived.service`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnitFactsByName(pub BTreeMap<String, UnitFacts>);

impl UnitFactsByName {
    /// Returns the state of the unit with this full name. All fields are empty for a unit that was
    /// not reported.
    pub fn get(&self, name: &str) -> UnitFacts {
        self.0.get(name).cloned().unwrap_or_default()
    }
}

/// Builds the probe for the state of the units with these full names.
pub fn unit_probe(names: &[String]) -> ShellProbe {
    let show = "systemctl show -p \
                Id,LoadState,ActiveState,SubState,MainPID,UnitFileState,NeedDaemonReload --";
    // Without a name systemctl would show the manager itself.
    let mut script = if names.is_empty() {
        ":\n".to_owned()
    } else {
        format!("{show} {}\n", shell::shell_join(names))
    };

    // An instance is enabled by its own link. systemd 219 (Enterprise Linux 7) reports it as
    // enabled if any instance of its template is.
    let instances: Vec<&str> =
        names.iter().map(String::as_str).filter(|name| name.contains('@')).collect();
    if !instances.is_empty() {
        let check_link = "do set -- /etc/systemd/system/*/\"$u\"; [ -L \"$1\" ] || echo \
                          \"Off=$u\"; done; echo";
        script = format!("for u in {}; {check_link}\n{script}", shell::shell_join(&instances));
    }
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`unit_probe`]. A template instance without its own link counts as
/// disabled.
pub fn parse_units(output: &str) -> Result<UnitFactsByName, FactError> {
    let mut units: BTreeMap<String, UnitFacts> = BTreeMap::new();
    let mut unlinked_instances = Vec::new();
    for block in output.split("\n\n").filter(|b| !b.trim().is_empty()) {
        let mut unit = UnitFacts::default();
        let mut id = String::new();
        for line in block.lines().filter(|l| !l.is_empty()) {
            let (key, value) =
                line.split_once('=').ok_or_else(|| FactError::new(NAME, "KEY=VALUE", line))?;
            let value = value.to_owned();
            match key {
                "Id" => id = value,
                "LoadState" => unit.load = value,
                "ActiveState" => unit.active = value,
                "SubState" => unit.sub = value,
                "UnitFileState" => unit.enabled = value,
                "NeedDaemonReload" => unit.needs_reload = value == "yes",
                "MainPID" => unit.main_pid = value.parse().ok().filter(|pid| *pid != 0),
                "Off" => unlinked_instances.push(value),
                _ => {}
            }
        }

        if !id.is_empty() {
            units.insert(id, unit);
        }
    }

    for (_, unit) in units
        .iter_mut()
        .filter(|(name, unit)| unit.is_enabled() && unlinked_instances.contains(name))
    {
        "disabled".clone_into(&mut unit.enabled);
    }
    Ok(UnitFactsByName(units))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn parses_one_unit_per_block() {
        let text = "Id=a.service\n\
                    LoadState=loaded\n\
                    ActiveState=active\n\
                    SubState=running\n\
                    UnitFileState=enabled\n\
                    NeedDaemonReload=no\n\n\
                    Id=b.service\n\
                    LoadState=not-found\n\
                    ActiveState=inactive\n\
                    SubState=dead\n\
                    UnitFileState=\n\
                    NeedDaemonReload=no\n";
        let units = parse_units(text).unwrap();
        assert!(units.get("a.service").is_active() && units.get("a.service").is_enabled());
        assert!(!units.get("b.service").exists());
        assert!(!units.get("never-asked.service").exists());
    }

    /// The fake answers like systemd 219 when only `drbd@other.target` is enabled.
    #[test]
    fn an_instance_is_enabled_by_its_own_link() {
        let names = ["drbd@mfs.target", "drbd@other.target", "a.service"].map(str::to_owned);
        let dir = FakeNodeDir::with_files(&[]);
        dir.symlink(
            "multi-user.target.wants/drbd@other.target",
            "/usr/lib/systemd/system/drbd@.target",
        );

        let fake_systemctl = r#"systemctl() { for u do case $u in *.*) printf 'Id=%s\nLoadState=loaded\nUnitFileState=enabled\n\n' "$u" ;; esac; done; }"#;
        let script = unit_probe(&names).script.replace("/etc/systemd/system", &dir.to_string());
        let units = parse_units(&run_shell(&format!("{fake_systemctl}\n{script}"))).unwrap();
        let enabled: Vec<&str> = units
            .0
            .iter()
            .filter(|(_, unit)| unit.is_enabled())
            .map(|(name, _)| name.as_str())
            .collect();
        assert_eq!((units.0.len(), enabled), (3, vec!["a.service", "drbd@other.target"]));
    }
}
