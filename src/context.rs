//! The resolved global settings and the handles that a command needs. Start with
//! [`CommandContext`].

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lab;
use remote::Connector;
use remote::ssh::{SshConnector, SshOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::cli::{ColorMode, DEFAULT_INVENTORY, GlobalOptions, OutputFormat};
use crate::engine::fleet::Fleet;
use crate::error::{Error, ErrorKind, Result};
use crate::inventory::diagnostic::MAX_DIAGNOSTICS;
use crate::inventory::model::Cluster;
use crate::inventory::{self, Diagnostic, LoadOptions, LoadedInventory, SourceText};
use crate::plural::format_count;
use crate::report;

/// The limit on open files that mfsctl asks for. It is lower than the system's maximum, because
/// some child programs close every descriptor up to the limit.
const OPEN_FILES_LIMIT: u64 = 8192;

/// Raises the soft limit on open files, so that hundreds of nodes can be connected. A connection
/// behind two jump hosts takes five descriptors, and a login session usually has 1024.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let desired = limit.maximum.map_or(OPEN_FILES_LIMIT, |most| most.min(OPEN_FILES_LIMIT));
    if limit.current.is_some_and(|now| now < desired) {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(desired), ..limit });
    }
}

/// Returns whether standard output should be coloured, given the `--color` option and the
/// environment.
pub fn can_color(mode: ColorMode) -> bool {
    match mode {
        ColorMode::Always => true,
        ColorMode::Never => false,
        ColorMode::Auto => {
            std::io::stdout().is_terminal()
                && supports_escape_sequences()
                && std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty())
        }
    }
}

/// The global options, terminal capabilities and connector that are passed to every command.
#[derive(Clone)]
pub struct CommandContext {
    /// The options that all commands share.
    pub global: GlobalOptions,
    /// Whether standard output is coloured.
    pub color: bool,
    /// Whether standard error is a terminal on which progress bars can be drawn.
    pub interactive: bool,
    /// Opens connections to nodes.
    pub connector: Arc<dyn Connector>,
    has_nothing_to_do: Arc<AtomicBool>,
}

/// Returns whether the terminal understands escape sequences. A terminal with `TERM=dumb`, as in
/// some editors, prints them literally.
pub fn supports_escape_sequences() -> bool {
    std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

impl CommandContext {
    /// Creates a context that reaches nodes over SSH, and raises the limit on open files.
    pub fn new(global: GlobalOptions) -> Self {
        raise_open_files_limit();
        let options = SshOptions {
            accept_new_host_keys: global.accept_new_host_keys,
            ..SshOptions::default()
        };
        Self::with_connector(global, Arc::new(SshConnector::new(options)))
    }

    /// Creates a context that reaches nodes through `connector`.
    pub fn with_connector(global: GlobalOptions, connector: Arc<dyn Connector>) -> Self {
        let color = can_color(global.color);
        Self {
            global,
            color,
            interactive: std::io::stderr().is_terminal() && supports_escape_sequences(),
            connector,
            has_nothing_to_do: Arc::default(),
        }
    }

    /// Records that the command has found nothing to change. A dry run that does not call this
    /// counts as having found changes, so that `--detailed-exitcode` never overlooks any.
    pub fn record_nothing_to_do(&self) {
        self.has_nothing_to_do.store(true, Ordering::Relaxed);
    }

    /// Returns whether the command has called [`Self::record_nothing_to_do`].
    pub fn has_nothing_to_do(&self) -> bool {
        self.has_nothing_to_do.load(Ordering::Relaxed)
    }

    /// Returns whether results are printed as JSON.
    pub fn is_json(&self) -> bool {
        self.global.format == OutputFormat::Json
    }

    /// Returns whether `-v` was given.
    pub fn is_verbose(&self) -> bool {
        self.global.verbose > 0
    }

    /// Loads the inventory with its secrets, prints its warnings and returns the cluster.
    pub fn load_cluster(&self) -> Result<Cluster> {
        self.load_inventory(false).map(|loaded| loaded.cluster)
    }

    /// Loads the inventory and prints its warnings. With `without_secrets`, secrets that are stored
    /// outside the file are replaced by placeholders.
    pub fn load_inventory(&self, without_secrets: bool) -> Result<LoadedInventory> {
        let (path, overlays) = self.resolve_inventory()?;
        let options = LoadOptions {
            overlays,
            age_identities: self.global.age_identity.clone(),
            without_secrets,
            ..LoadOptions::default()
        };
        let loaded = inventory::load_inventory(&path, &options)
            .map_err(|diagnostics| inventory_error(&diagnostics))?;
        report::debug_log::register_secrets(&loaded.cluster.secrets());
        tracing::debug!(
            target: "mfsctl",
            path = %path.display(),
            cluster = loaded.cluster.name,
            nodes = loaded.cluster.nodes.len(),
            "loaded the inventory"
        );
        for warning in &loaded.warnings {
            report::print_message(&warning.to_string());
        }
        Ok(loaded)
    }

    /// Returns the path of the inventory file and the overlays to apply to it. `-i lab` selects the
    /// running lab and `-i lab:NAME` one of several; only labs have an overlay.
    pub fn resolve_inventory(&self) -> Result<(PathBuf, Vec<SourceText>)> {
        let named = self.inventory_argument();
        let lab = named
            .to_str()
            .and_then(|word| if word == "lab" { Some(word) } else { word.strip_prefix("lab:") });
        let Some(name) = lab else { return Ok((named, Vec::new())) };
        lab::validate_lab_name(name).map_err(|fault| {
            Error::input(format!("-i lab:{name}: {fault}"))
                .hint("`mfsctl lab list` shows the existing labs")
        })?;

        let path = lab::overlay_path(name);
        let text = std::fs::read_to_string(&path).map_err(|e| {
            let error = Error::input(format!("lab {name}: {}: {e}", path.display()));
            match e.kind() {
                std::io::ErrorKind::PermissionDenied => {
                    error.hint("this command needs root to use a lab: run it with sudo")
                }
                _ => error.hint(format!(
                    "`{}` creates the lab; if the lab uses a custom --state, set MFSCTL_LAB_STATE",
                    lab::lab_up_command(name)
                )),
            }
        })?;
        Ok((lab::inventory_path(name), vec![SourceText { name: path.display().to_string(), text }]))
    }

    /// Returns the value of `--inventory`, which names a file or a lab. The default falls back to
    /// `inventory.yml` if only that file exists.
    pub fn inventory_argument(&self) -> PathBuf {
        let named = &self.global.inventory;
        if named.as_path() == Path::new(DEFAULT_INVENTORY) {
            default_inventory_path()
        } else {
            named.clone()
        }
    }

    /// Returns the connector that opens connections to nodes.
    pub fn connector(&self) -> &dyn Connector {
        &*self.connector
    }

    /// Creates a [`Fleet`] for the nodes of `cluster`. Connections are opened on first use.
    pub fn fleet<'a>(&'a self, cluster: &'a Cluster) -> Fleet<'a> {
        Fleet::new(cluster, &*self.connector, usize::from(self.global.jobs))
    }
}

/// Returns `inventory.yaml`, or `inventory.yml` if only that file exists.
fn default_inventory_path() -> PathBuf {
    let default = PathBuf::from(DEFAULT_INVENTORY);
    let other = PathBuf::from(DEFAULT_INVENTORY).with_extension("yml");
    if !default.exists() && other.exists() { other } else { default }
}

/// Combines the diagnostics of an invalid inventory into one input error.
pub fn inventory_error(diagnostics: &[Diagnostic]) -> Error {
    let list: Vec<String> = diagnostics.iter().map(ToString::to_string).collect();
    Error::new(
        ErrorKind::Input,
        format!("{}\n{}", format_error_count(diagnostics), list.join("\n")),
    )
}

/// Formats the number of errors among the diagnostics, such as `3 errors in the inventory`.
pub fn format_error_count(diagnostics: &[Diagnostic]) -> String {
    match diagnostics.iter().filter(|d| !d.warning).count() {
        n if n > MAX_DIAGNOSTICS => format!("more than {MAX_DIAGNOSTICS} errors in the inventory"),
        n => format!("{} in the inventory", format_count(n, "error")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_limit_is_raised() {
        raise_open_files_limit();
        let limit = getrlimit(Resource::Nofile);
        assert!(
            limit.current.is_none_or(|now| now
                >= limit.maximum.map_or(OPEN_FILES_LIMIT, |most| most.min(OPEN_FILES_LIMIT))),
            "{limit:?}"
        );
    }
}
