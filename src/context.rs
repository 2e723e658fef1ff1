//! Settings resolved once, and the handles a command needs.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::cli::{DEFAULT_INVENTORY, Format, Global, When};
use crate::engine::fleet::Fleet;
use crate::error::{Error, Kind, Result};
use crate::inventory::diagnostic::MOST;
use crate::inventory::model::Cluster;
use crate::inventory::{self, Diagnostic, LoadOptions, Loaded, Text};
use crate::lab;
use crate::remote::Connect;
use crate::remote::ssh::{SshConnector, SshOptions};
use crate::report;

/// Files that may be open at once. Not as many as the system allows: some programs that are started here close every number up to that.
const FILES: u64 = 8192;

/// Makes room for connections to hundreds of nodes: behind two jump hosts each takes five files, and a login has 1024.
fn open_many_files() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(FILES, |most| most.min(FILES));
    if limit.current.is_some_and(|now| now < wanted) {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), ..limit });
    }
}

/// Whether standard output may carry colour.
pub fn can_color(when: When) -> bool {
    match when {
        When::Always => true,
        When::Never => false,
        When::Auto => std::io::stdout().is_terminal() && can_draw() && std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty()),
    }
}

/// What every command gets.
#[derive(Clone)]
pub struct Context {
    /// Flags common to all commands.
    pub global: Global,
    /// Whether standard output may carry colour.
    pub color: bool,
    /// Whether standard error is a terminal that bars can be drawn on.
    pub interactive: bool,
    /// What connects to nodes.
    pub connector: Arc<dyn Connect>,
}

/// Whether a terminal understands control sequences: a dumb one, as editors have it, shows them as letters.
pub fn can_draw() -> bool {
    std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

impl Context {
    /// Resolves flags against the environment; nodes are reached over SSH.
    pub fn new(global: Global) -> Self {
        open_many_files();
        let options = SshOptions { accept_new_host_keys: global.accept_new_host_keys, ..SshOptions::default() };
        Self::with(global, Arc::new(SshConnector::new(options)))
    }

    /// The same with nodes that are reached in another way.
    pub fn with(global: Global, connector: Arc<dyn Connect>) -> Self {
        let color = can_color(global.color);
        Self { global, color, interactive: std::io::stderr().is_terminal() && can_draw(), connector }
    }

    /// Whether results go out as JSON.
    pub fn json(&self) -> bool {
        self.global.format == Format::Json
    }

    /// The cluster of the inventory; its warnings are said.
    pub fn cluster(&self) -> Result<Cluster> {
        self.load(false).map(|loaded| loaded.cluster)
    }

    /// Loads the inventory, with stand-ins for secrets where those are not needed; its warnings are said.
    pub fn load(&self, without_secrets: bool) -> Result<Loaded> {
        let (path, overlays) = self.inventory()?;
        let options = LoadOptions { overlays, age_identities: self.global.age_identity.clone(), without_secrets, ..LoadOptions::default() };
        let loaded = inventory::load(&path, &options).map_err(|diagnostics| inventory_error(&diagnostics))?;
        report::debug_log::register_secrets(&loaded.cluster.secrets());
        tracing::debug!(target: "mfsctl", path = %path.display(), cluster = loaded.cluster.name, nodes = loaded.cluster.nodes.len(), "loaded the inventory");
        for warning in &loaded.warnings {
            report::say(&warning.to_string());
        }
        Ok(loaded)
    }

    /// The inventory's file and what is laid over it: `lab` means the running lab, `lab:NAME` one of several.
    pub fn inventory(&self) -> Result<(PathBuf, Vec<Text>)> {
        let named = self.named_inventory();
        let lab = named.to_str().and_then(|word| if word == "lab" { Some(word) } else { word.strip_prefix("lab:") });
        let Some(name) = lab else { return Ok((named, Vec::new())) };
        lab::check_name(name)
            .map_err(|fault| Error::input(format!("-i lab:{name}: {fault}")).hint("`mfsctl lab list` shows those that exist"))?;
        let path = lab::overlay_path(name);
        let text = std::fs::read_to_string(&path).map_err(|e| {
            let error = Error::input(format!("lab {name}: {}: {e}", path.display()));
            match e.kind() {
                std::io::ErrorKind::PermissionDenied => error.hint("labs are root's: run it with sudo"),
                _ => error.hint(format!("`{}` makes it; where it has a --state of its own, set MFSCTL_LAB_STATE", lab::up_command(name))),
            }
        })?;
        Ok((lab::inventory_path(name), vec![Text { name: path.display().to_string(), text }]))
    }

    /// What `--inventory` names: a file, with the ending it has, or a lab.
    pub fn named_inventory(&self) -> PathBuf {
        let named = &self.global.inventory;
        if named.as_path() == Path::new(DEFAULT_INVENTORY) { usual() } else { named.clone() }
    }

    /// What connects to nodes.
    pub fn connector(&self) -> &dyn Connect {
        &*self.connector
    }

    /// Connections to the nodes of a cluster, made when they are needed.
    pub fn fleet<'a>(&'a self, cluster: &'a Cluster) -> Fleet<'a> {
        Fleet::new(cluster, &*self.connector, usize::from(self.global.jobs))
    }
}

/// `inventory.yaml`, or the same with the other ending where only that is there.
fn usual() -> PathBuf {
    let (usual, other) = (PathBuf::from(DEFAULT_INVENTORY), PathBuf::from(DEFAULT_INVENTORY).with_extension("yml"));
    if !usual.exists() && other.exists() { other } else { usual }
}

/// All that is wrong with an inventory, as one error.
pub fn inventory_error(diagnostics: &[Diagnostic]) -> Error {
    let list: Vec<String> = diagnostics.iter().map(ToString::to_string).collect();
    Error::new(Kind::Input, format!("{}\n{}", error_count(diagnostics), list.join("\n")))
}

/// `3 errors in the inventory`.
pub fn error_count(diagnostics: &[Diagnostic]) -> String {
    match diagnostics.iter().filter(|d| !d.warning).count() {
        1 => "1 error in the inventory".to_owned(),
        n if n > MOST => format!("more than {MOST} errors in the inventory"),
        n => format!("{n} errors in the inventory"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hundreds_of_connections_may_be_open() {
        open_many_files();
        let limit = getrlimit(Resource::Nofile);
        assert!(limit.current.is_none_or(|now| now >= limit.maximum.map_or(FILES, |most| most.min(FILES))), "{limit:?}");
    }
}
