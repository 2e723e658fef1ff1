//! systemd units: loaded, active, enabled; all in one `systemctl show`.

use std::collections::BTreeMap;

use super::{FactError, Question};
use crate::remote::shell;

const NAME: &str = "units";

/// One unit, in systemd's own words (`man systemctl`, properties of units).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unit {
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
}

impl Unit {
    pub fn is_active(&self) -> bool {
        self.active == "active"
    }

    /// Whether it starts at boot.
    pub fn is_enabled(&self) -> bool {
        self.enabled == "enabled"
    }

    pub fn exists(&self) -> bool {
        self.load != "not-found" && !self.load.is_empty()
    }
}

/// Facts of all units asked for, by full name (`keepalived.service`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Units(pub BTreeMap<String, Unit>);

impl Units {
    /// A unit by full name; one that was not found or not asked for is all empty.
    pub fn get(&self, name: &str) -> Unit {
        self.0.get(name).cloned().unwrap_or_default()
    }
}

/// Asks for units by their full names.
pub fn ask(names: &[String]) -> Question {
    let show = "systemctl show -p Id,LoadState,ActiveState,SubState,UnitFileState,NeedDaemonReload --";
    // Without a name systemctl would show the manager itself.
    let mut script = if names.is_empty() { ":\n".to_owned() } else { format!("{show} {}\n", shell::join(names)) };
    // An instance is enabled by a link of its own. To systemd 219 (Enterprise Linux 7) it is so when any instance of its template is.
    let instances: Vec<&str> = names.iter().map(String::as_str).filter(|name| name.contains('@')).collect();
    if !instances.is_empty() {
        let look = "do set -- /etc/systemd/system/*/\"$u\"; [ -L \"$1\" ] || echo \"Off=$u\"; done; echo";
        script = format!("for u in {}; {look}\n{script}", shell::join(&instances));
    }
    Question { name: NAME.to_owned(), script }
}

pub fn parse(answer: &str) -> Result<Units, FactError> {
    let mut units: BTreeMap<String, Unit> = BTreeMap::new();
    let mut off = Vec::new();
    for block in answer.split("\n\n").filter(|b| !b.trim().is_empty()) {
        let mut unit = Unit::default();
        let mut id = String::new();
        for line in block.lines().filter(|l| !l.is_empty()) {
            let (key, value) = line.split_once('=').ok_or_else(|| FactError::new(NAME, "KEY=VALUE", line))?;
            let value = value.to_owned();
            match key {
                "Id" => id = value,
                "LoadState" => unit.load = value,
                "ActiveState" => unit.active = value,
                "SubState" => unit.sub = value,
                "UnitFileState" => unit.enabled = value,
                "NeedDaemonReload" => unit.needs_reload = value == "yes",
                "Off" => off.push(value),
                _ => {}
            }
        }
        if !id.is_empty() {
            units.insert(id, unit);
        }
    }
    for (_, unit) in units.iter_mut().filter(|(name, unit)| unit.is_enabled() && off.contains(name)) {
        "disabled".clone_into(&mut unit.enabled);
    }
    Ok(Units(units))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    #[test]
    fn blocks_become_units() {
        let text = "Id=a.service\nLoadState=loaded\nActiveState=active\nSubState=running\nUnitFileState=enabled\nNeedDaemonReload=no\n\n\
                    Id=b.service\nLoadState=not-found\nActiveState=inactive\nSubState=dead\nUnitFileState=\nNeedDaemonReload=no\n";
        let units = parse(text).unwrap();
        assert!(units.get("a.service").is_active() && units.get("a.service").is_enabled());
        assert!(!units.get("b.service").exists());
        assert!(!units.get("never-asked.service").exists());
    }

    /// As systemd 219 tells it where only `drbd@other.target` is enabled.
    #[test]
    fn an_instance_is_enabled_by_its_own_link() {
        let names = ["drbd@mfs.target", "drbd@other.target", "a.service"].map(str::to_owned);
        let dir = Folder::with(&[]);
        dir.link("multi-user.target.wants/drbd@other.target", "/usr/lib/systemd/system/drbd@.target");
        let tell =
            r#"systemctl() { for u do case $u in *.*) printf 'Id=%s\nLoadState=loaded\nUnitFileState=enabled\n\n' "$u" ;; esac; done; }"#;
        let script = ask(&names).script.replace("/etc/systemd/system", &dir.to_string());
        let units = parse(&printed(&format!("{tell}\n{script}"))).unwrap();
        let enabled: Vec<&str> = units.0.iter().filter(|(_, unit)| unit.is_enabled()).map(|(name, _)| name.as_str()).collect();
        assert_eq!((units.0.len(), enabled), (3, vec!["a.service", "drbd@other.target"]));
    }
}
