//! A tenant's entry in the inventory, composed, checked by loading it, and written without touching anything else.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

use crate::context::{Context, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::edit::{self, EditError};
use crate::inventory::model::Cluster;
use crate::inventory::{Diagnostic, Loaded, starter};
use crate::report;
use crate::workflow::inventory_file::{load, loaded, put, read, refuse_edited, replace, same};

/// The inventory with a new tenant, not written yet.
pub struct Draft {
    path: PathBuf,
    /// The inventory's text as it was read, and as it will be.
    before: String,
    text: String,
    /// What it resolves to.
    pub cluster: Cluster,
    /// The lines that were put in, as they will stand there.
    pub lines: Vec<String>,
    secret: Option<(PathBuf, String)>,
}

/// Where a new tenant's password lies, from the inventory's directory.
fn secret_name(tenant: &str) -> String {
    format!("secrets/tenant-{tenant}")
}

/// The flag that a diagnostic of a draft is about, with its value: the entry's lines stand in no file yet.
fn flag(diagnostic: &Diagnostic, path: &Path, draft: &str, entry: &[String]) -> Option<String> {
    let lines: Vec<&str> = draft.lines().map(|l| l.trim_start().trim_start_matches("- ")).collect();
    let first = lines.windows(entry.len()).position(|window| window == entry)?;
    let line = entry.get(diagnostic.line.checked_sub(first + 1)?).filter(|_| diagnostic.file == path.display().to_string())?;
    match line.split_once(": ")? {
        ("name", name) => Some(format!("tenant {name}")),
        ("password", _) => None,
        ("clients", all) => Some(format!("--client {}", all.trim_matches(['[', ']']))),
        (key, value) => Some(format!("--{key} {value}")),
    }
}

/// What is wrong with a draft: flags by name, all else by its place.
fn draft_error(diagnostics: &[Diagnostic], flag: impl Fn(&Diagnostic) -> Option<String>) -> Error {
    let errors = diagnostics.iter().filter(|d| !d.warning);
    let (ours, others): (Vec<_>, Vec<_>) = errors.map(|d| (flag(d), d)).partition(|(flag, _)| flag.is_some());
    if ours.is_empty() {
        return inventory_error(diagnostics);
    }
    let told = ours.iter().map(|(flag, d)| format!("{}: {}", flag.as_deref().unwrap_or_default(), d.message));
    let lines: Vec<String> = told.chain(others.iter().map(|(_, d)| d.to_string())).collect();
    let hints = ours.iter().filter_map(|(_, d)| d.hint.clone());
    hints.fold(Error::input(lines.join("\n")).nothing_changed_as_hint(), Error::hint)
}

/// Composes the inventory with a new tenant. `fields` are its lines but for the password; `open` leaves that out.
pub fn with(context: &Context, old: &Cluster, name: &str, fields: &[String], open: bool) -> Result<Draft> {
    let (path, text) = read(context)?;
    let base = path.parent().unwrap_or(Path::new(""));
    let reference = secret_name(name);
    let file = base.join(&reference);
    let mut lines = fields.to_vec();
    let mut checked = lines.clone();
    let secret = (!open).then(|| {
        // One that lies there already is of a run that was cut off before the inventory was written.
        let password = fs::read_to_string(&file).map_or_else(|_| starter::secret(), |text| text.trim_end_matches('\n').to_owned());
        lines.push(format!("password: !file {reference}"));
        checked.push(format!("password: {}", quoted(&password)));
        (file, password)
    });
    let unable = |e: EditError| by_hand(&path, &e, &lines);
    let draft = edit::add_tenant(&text, &checked).map_err(unable)?;
    let flag = |d: &Diagnostic| flag(d, &path, &draft, &checked);
    let Loaded { cluster, warnings, .. } = loaded(context, &path, draft.clone())?.map_err(|all| draft_error(&all, flag))?;
    let known: Vec<String> = load(context, &path, text.clone())?.warnings.into_iter().map(|w| w.message).collect();
    let before = text;
    let text = edit::add_tenant(&before, &lines).map_err(unable)?;
    let own = cluster.tenant(name).ok_or_else(|| by_hand(&path, &EditError, &lines))?;
    if !same(&cluster.without(own, false), old) {
        return Err(Error::input(format!("{}: adding {name} would change more than the tenant", path.display())).nothing_changed().hint(
            "a client without `mounts` has /mnt/mfs only while no tenant is mounted there: write `clients: {mounts: [/mnt/mfs]}` first",
        ));
    }
    // The old inventory's own warnings were said when it was loaded.
    warnings.iter().filter(|w| !known.contains(&w.message)).for_each(|w| match flag(w) {
        Some(flag) => {
            let hint = w.hint.as_ref().map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
            report::say(&format!("warning: {flag}: {}{hint}", w.message));
        }
        None => report::say(&w.to_string()),
    });
    Ok(Draft { path, before, text, cluster, lines, secret })
}

/// Whether the inventory, which is `old`, has the very tenant that these fields make.
pub fn is_there(context: &Context, old: &Cluster, name: &str, fields: &[String], open: bool) -> Result<bool> {
    let (path, text) = read(context)?;
    let mut lines = fields.to_vec();
    lines.extend((!open).then(|| format!("password: !file {}", secret_name(name))));
    let again = edit::remove_tenant(&text, name).and_then(|text| edit::add_tenant(&text, &lines));
    let Ok(text) = again else { return Ok(false) };
    Ok(loaded(context, &path, text)?.is_ok_and(|loaded| same(&loaded.cluster, old)))
}

/// Composes the inventory without a tenant: its file, and the new text.
pub fn without(context: &Context, old: &Cluster, name: &str) -> Result<(PathBuf, String)> {
    let (path, text) = read(context)?;
    let unable = |e: EditError| {
        Error::input(format!("{}: {e}", path.display()))
            .nothing_changed()
            .hint(format!("write tenants as a list with one `- …` item a line, or delete {name} yourself and run `mfsctl provision`"))
    };
    let text = edit::remove_tenant(&text, name).map_err(unable)?;
    let cluster = load(context, &path, text.clone())?.cluster;
    let expected = old.tenant(name).map(|t| old.without(t, false));
    if !expected.is_some_and(|e| same(&e, &cluster)) {
        return Err(Error::input(format!("{}: removing {name} would change more than the tenant", path.display())).nothing_changed().hint(
            "a client without `mounts` gets /mnt/mfs when no tenant is mounted there: write its `mounts` (`mounts: []` for none) first",
        ));
    }
    Ok((path, text))
}

/// Writes the inventory as it is now without a tenant, then removes the password's file that was made for it.
pub fn forget(context: &Context, name: &str) -> Result<()> {
    let (path, text) = read(context)?;
    let now = load(context, &path, text)?.cluster;
    if now.tenant(name).is_none() {
        return Ok(());
    }
    let (path, text) = without(context, &now, name)?;
    replace(&path, &text)?;
    if let Some(file) = path.parent().map(|base| base.join(secret_name(name))).filter(|file| file.exists()) {
        match fs::remove_file(&file) {
            Ok(()) => report::say(&format!("removed {}", file.display())),
            Err(e) => report::say(&format!("warning: {}: {e}: remove it by hand", file.display())),
        }
    }
    Ok(())
}

/// The line with a folder's permissions.
pub fn mode_line(mode: u32) -> String {
    format!("mode: \"{mode:04o}\"")
}

impl Draft {
    /// Gives the new tenant's folder these permissions, and writes them into its entry unless they are the usual ones.
    pub fn set_mode(&mut self, name: &str, mode: u32) -> Result<()> {
        for tenant in self.cluster.tenants.iter_mut().filter(|tenant| tenant.name == name) {
            tenant.keeps_mode = false;
            if tenant.mode != mode {
                tenant.mode = mode;
                self.lines.push(mode_line(mode));
            }
        }
        self.text = edit::add_tenant(&self.before, &self.lines).map_err(|e| by_hand(&self.path, &e, &self.lines))?;
        Ok(())
    }

    /// Writes the password's file, then the inventory.
    ///
    /// # Errors
    /// When one cannot be written; the inventory is as it was then.
    pub fn write(&self) -> Result<()> {
        refuse_edited(&self.path, &self.before)?;
        if let Some((file, password)) = self.secret.as_ref().filter(|(file, _)| !file.exists()) {
            let told = |e: std::io::Error| Error::input(format!("{}: {e}", file.display()));
            let dir = file.parent().unwrap_or(Path::new(""));
            let made = [(!dir.exists()).then_some(dir), Some(file.as_path())];
            DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(told)?;
            put(file, &format!("{password}\n"), 0o600).map_err(told)?;
            // Whoever reads the inventory needs it too. Only root may give it away.
            if let Ok(inventory) = fs::metadata(&self.path) {
                for path in made.into_iter().flatten() {
                    let _ = chown(path, Some(inventory.uid()), Some(inventory.gid()));
                }
            }
            report::say(&format!("wrote {} (0600)", file.display()));
        }
        replace(&self.path, &self.text)
    }
}

fn by_hand(path: &Path, error: &EditError, lines: &[String]) -> Error {
    Error::input(format!("{}: {error}", path.display())).nothing_changed().hint(format!(
        "write this under tenants yourself, with a password, then run the command with the name only:\n  - {}",
        lines.join("\n    ")
    ))
}

/// A YAML scalar: plain where that is safe, else in double quotes.
pub fn quoted(text: &str) -> String {
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
        && !["true", "false", "yes", "no", "on", "off", "null", "y", "n"].contains(&text.to_ascii_lowercase().as_str());
    if plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::command::Cli;

    /// A small cluster's inventory in a directory.
    fn inventory(dir: &Path) -> Context {
        let path = dir.join("i.yaml");
        let text = "name: small\nvip: 172.16.1.47\nmasters: {disk: /dev/sdb}\ndrbd: {secret: some-drbd}\nmoosefs: {auth: some-auth}\n\
                    ha: {witness_secret: some-witness}\n\
                    exports: [{network: \"*\", path: /, options: [rw, alldirs, maproot=0], password: some-export}]\n\
                    chunkservers: {disks: [/mnt/mfs1]}\nclients: {mounts: [{path: /mnt/mfs, password: some-export}]}\n\
                    nodes:\n  m1: {address: 172.16.1.41, roles: [master, metalogger]}\n\
                    \x20 m2: {address: 172.16.1.42, roles: [master, metalogger]}\n\
                    \x20 cs: {address: 172.16.1.43, roles: [chunkserver]}\n  cl: {address: 172.16.1.11, roles: [client]}\n";
        fs::write(&path, text).unwrap();
        let words = ["mfsctl", "-i", &path.display().to_string(), "tenant", "list"].map(str::to_owned);
        Context::new(Cli::parse_from(words).global)
    }

    /// What an interrupted run advises is to run the same command again.
    #[test]
    fn the_same_flags_find_the_tenant_that_they_made() {
        let dir = tempfile::tempdir().unwrap();
        let context = inventory(dir.path());
        let fields = |goal: &str| ["name: shop", "clients: [cl]", goal].map(str::to_owned).to_vec();
        let old = context.cluster().unwrap();
        with(&context, &old, "shop", &fields("goal: 2"), false).unwrap().write().unwrap();
        let now = context.cluster().unwrap();
        let found = |goal: &str, open: bool| is_there(&context, &now, "shop", &fields(goal), open).unwrap();
        assert_eq!([found("goal: 2", false), found("goal: 3", false), found("goal: 2", true)], [true, false, false]);
    }

    /// With 0770 programs of others than root could not work in it any more.
    #[test]
    fn a_folder_that_was_there_before_its_tenant_keeps_its_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let context = inventory(dir.path());
        let old = context.cluster().unwrap();
        let fields = ["name: shop", "clients: [cl]"].map(str::to_owned);
        let mut draft = with(&context, &old, "shop", &fields, false).unwrap();
        draft.set_mode("shop", 0o770).unwrap();
        assert!(!draft.lines.iter().any(|line| line.starts_with("mode")), "it is the usual one");
        draft.set_mode("shop", 0o755).unwrap();
        draft.write().unwrap();
        let now = context.cluster().unwrap();
        assert_eq!(now.tenant("shop").map(|tenant| tenant.mode), Some(0o755));
        assert!(same(&now, &draft.cluster), "what was planned is what is written");
        let again = [&fields[..], &[mode_line(0o755)]].concat();
        assert!(is_there(&context, &now, "shop", &again, false).unwrap());
    }

    #[test]
    fn scalars_are_quoted_where_yaml_would_read_something_else() {
        assert_eq!(
            ["a-b", "/t/x", "no", "0770", "*", "1:2", "a b"].map(quoted),
            ["a-b", "/t/x", "\"no\"", "\"0770\"", "\"*\"", "\"1:2\"", "\"a b\""]
        );
    }

    #[test]
    fn a_new_tenants_password_belongs_to_whom_the_inventory_belongs() {
        let dir = tempfile::tempdir().unwrap();
        let (path, file) = (dir.path().join("i.yaml"), dir.path().join("secrets/tenant-a"));
        fs::write(&path, "old").unwrap();
        // Only root may do that.
        let is_root = chown(&path, Some(1), Some(2)).is_ok();
        let (cluster, secret) = (crate::step::testing::cluster(), Some((file.clone(), "secret".to_owned())));
        let draft = Draft { path, before: "old".to_owned(), text: "new".to_owned(), cluster, lines: Vec::new(), secret };
        fs::write(&draft.path, "a colleague's").unwrap();
        assert!(draft.write().is_err() && !file.exists() && fs::read_to_string(&draft.path).unwrap() == "a colleague's");
        fs::write(&draft.path, "old").unwrap();
        draft.write().unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "secret\n");
        for made in [file.parent().unwrap(), file.as_path()] {
            let owner = fs::metadata(made).unwrap();
            assert!(!is_root || (owner.uid(), owner.gid()) == (1, 2), "{}", made.display());
        }
    }
}
