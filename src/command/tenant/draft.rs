//! Adds a tenant's entry to the inventory's text or removes it, and verifies by loading the result
//! that nothing else changes. The entry points are [`draft_with_tenant`] and
//! [`remove_tenant_from_inventory`].

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

use crate::context::{CommandContext, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::edit::{self, TenantEditError};
use crate::inventory::model::Cluster;
use crate::inventory::value::yes_no::parse_yes_or_no;
use crate::inventory::{Diagnostic, LoadedInventory, starter};
use crate::report;
use crate::workflow::inventory_file::{
    clusters_are_equal, ensure_not_edited, load_draft, load_draft_or_diagnostics,
    read_inventory_for_edit, replace_inventory, write_file_atomically,
};

/// The inventory with a new tenant, validated but not yet written.
pub struct TenantDraft {
    path: PathBuf,
    /// The inventory's text as it was read.
    original_text: String,
    new_text: String,
    /// The cluster that the new inventory describes.
    pub cluster: Cluster,
    /// The lines of the tenant's entry, as they will be written.
    pub lines: Vec<String>,
    /// The path and content of the password file, unless the tenant has no password.
    password_file: Option<(PathBuf, String)>,
}

/// Returns the path of a new tenant's password file, relative to the inventory's directory.
fn password_file_name(tenant_name: &str) -> String {
    format!("secrets/tenant-{tenant_name}")
}

/// Returns the command-line flag, with its value, that produced the line that `diagnostic` refers
/// to. Returns `None` for the password and for lines outside the new `entry`.
///
/// The entry is not in any file yet, so a line number would not help the operator.
fn flag_for_diagnostic(
    diagnostic: &Diagnostic,
    path: &Path,
    draft_text: &str,
    entry: &[String],
) -> Option<String> {
    let lines: Vec<&str> =
        draft_text.lines().map(|l| l.trim_start().trim_start_matches("- ")).collect();
    let first = lines.windows(entry.len()).position(|window| window == entry)?;
    let line = entry
        .get(diagnostic.line.checked_sub(first + 1)?)
        .filter(|_| diagnostic.file == path.display().to_string())?;
    match line.split_once(": ")? {
        ("name", name) => Some(format!("tenant {name}")),
        ("password", _) => None,
        ("clients", all) => Some(format!("--client {}", all.trim_matches(['[', ']']))),
        (key, value) => Some(format!("--{key} {value}")),
    }
}

/// Builds the error for an invalid draft. Problems in the new entry are reported by flag, and all
/// others by their position in the file.
fn draft_error(
    diagnostics: &[Diagnostic],
    flag_for: impl Fn(&Diagnostic) -> Option<String>,
) -> Error {
    let errors = diagnostics.iter().filter(|d| !d.warning);
    let (from_flags, others): (Vec<_>, Vec<_>) =
        errors.map(|d| (flag_for(d), d)).partition(|(flag_for, _)| flag_for.is_some());
    if from_flags.is_empty() {
        return inventory_error(diagnostics);
    }
    let flag_messages = from_flags
        .iter()
        .map(|(flag_for, d)| format!("{}: {}", flag_for.as_deref().unwrap_or_default(), d.message));
    let lines: Vec<String> =
        flag_messages.chain(others.iter().map(|(_, d)| d.to_string())).collect();
    let hints = from_flags.iter().filter_map(|(_, d)| d.hint.clone());
    hints.fold(Error::input(lines.join("\n")).nothing_changed_as_hint(), Error::hint)
}

/// Prepares the inventory with a new tenant without writing it, and prints any new warnings.
/// `fields` are the entry's lines without the password, which is generated unless `no_password` is
/// set.
///
/// Fails if the result is invalid or would change more than that tenant.
pub fn draft_with_tenant(
    context: &CommandContext,
    old: &Cluster,
    name: &str,
    fields: &[String],
    no_password: bool,
) -> Result<TenantDraft> {
    let (path, text) = read_inventory_for_edit(context)?;
    let base = path.parent().unwrap_or(Path::new(""));
    let reference = password_file_name(name);
    let file = base.join(&reference);
    let mut lines = fields.to_vec();
    let mut lines_to_validate = lines.clone();
    let secret = (!no_password).then(|| {
        // An existing password file is reused. It is from a run that was interrupted before it
        // wrote the inventory.
        let password = backup::read_record(&file).map_or_else(
            |_| starter::generate_secret(),
            |bytes| String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned(),
        );
        lines.push(format!("password: !file {reference}"));
        lines_to_validate.push(format!("password: {}", format_yaml_scalar(&password)));
        (file, password)
    });

    let edit_error = |e: TenantEditError| manual_edit_error(&path, &e, &lines);
    let draft = edit::add_tenant(&text, &lines_to_validate).map_err(edit_error)?;
    let flag = |d: &Diagnostic| flag_for_diagnostic(d, &path, &draft, &lines_to_validate);
    let LoadedInventory { cluster, warnings, .. } =
        load_draft_or_diagnostics(context, &path, draft.clone())?
            .map_err(|all| draft_error(&all, flag))?;
    let old_warnings: Vec<String> =
        load_draft(context, &path, text.clone())?.warnings.into_iter().map(|w| w.message).collect();
    let before = text;
    let text = edit::add_tenant(&before, &lines).map_err(edit_error)?;
    let tenant =
        cluster.tenant(name).ok_or_else(|| manual_edit_error(&path, &TenantEditError, &lines))?;

    if !clusters_are_equal(&cluster.without_tenant(tenant, false), old) {
        return Err(Error::input(format!(
            "{}: adding {name} would change more than the tenant",
            path.display()
        ))
        .nothing_changed()
        .hint(
            "a client without `mounts` has /mnt/mfs only while no tenant is mounted there: write \
             `clients: {mounts: [/mnt/mfs]}` first",
        ));
    }

    // The warnings of the old inventory were already printed when it was loaded.
    warnings.iter().filter(|w| !old_warnings.contains(&w.message)).for_each(|w| match flag(w) {
        Some(flag) => {
            let hint = w.hint.as_ref().map(|hint| format!("\n  hint: {hint}")).unwrap_or_default();
            report::print_message(&format!("warning: {flag}: {}{hint}", w.message));
        }
        None => report::print_message(&w.to_string()),
    });
    Ok(TenantDraft {
        path,
        original_text: before,
        new_text: text,
        cluster,
        lines,
        password_file: secret,
    })
}

/// Returns whether the current inventory, which describes the cluster `old`, already has exactly
/// the tenant that `fields` would create.
pub fn has_identical_tenant(
    context: &CommandContext,
    old: &Cluster,
    name: &str,
    fields: &[String],
    no_password: bool,
) -> Result<bool> {
    let (path, text) = read_inventory_for_edit(context)?;
    let mut lines = fields.to_vec();
    lines.extend((!no_password).then(|| format!("password: !file {}", password_file_name(name))));
    let rewritten =
        edit::remove_tenant(&text, name).and_then(|text| edit::add_tenant(&text, &lines));
    let Ok(text) = rewritten else { return Ok(false) };
    Ok(load_draft_or_diagnostics(context, &path, text)?
        .is_ok_and(|loaded| clusters_are_equal(&loaded.cluster, old)))
}

/// Returns the inventory's path and its text without the tenant `name`, without writing it. Fails
/// if that would change more than the tenant.
pub fn inventory_without_tenant(
    context: &CommandContext,
    old: &Cluster,
    name: &str,
) -> Result<(PathBuf, String)> {
    let (path, text) = read_inventory_for_edit(context)?;
    let edit_error = |e: TenantEditError| {
        Error::input(format!("{}: {e}", path.display())).nothing_changed().hint(format!(
            "write tenants as a list with one `- …` item per line, or delete {name} yourself and \
             run `mfsctl provision`"
        ))
    };
    let text = edit::remove_tenant(&text, name).map_err(edit_error)?;
    let cluster = load_draft(context, &path, text.clone())?.cluster;
    let expected = old.tenant(name).map(|t| old.without_tenant(t, false));

    if !expected.is_some_and(|e| clusters_are_equal(&e, &cluster)) {
        return Err(Error::input(format!(
            "{}: removing {name} would change more than the tenant",
            path.display()
        ))
        .nothing_changed()
        .hint(
            "a client without `mounts` gets /mnt/mfs when no tenant is mounted there: write its \
             `mounts` (`mounts: []` for none) first",
        ));
    }
    Ok((path, text))
}

/// Rereads the inventory and writes it without the tenant `name`, and then deletes the tenant's
/// generated password file. Does nothing if there is no such tenant.
pub fn remove_tenant_from_inventory(context: &CommandContext, name: &str) -> Result<()> {
    let (path, text) = read_inventory_for_edit(context)?;
    let current = load_draft(context, &path, text)?.cluster;
    if current.tenant(name).is_none() {
        return Ok(());
    }

    let (path, text) = inventory_without_tenant(context, &current, name)?;
    replace_inventory(&path, &text)?;
    if let Some(file) =
        path.parent().map(|base| base.join(password_file_name(name))).filter(|file| file.exists())
    {
        match fs::remove_file(&file) {
            Ok(()) => report::print_message(&format!("removed {}", file.display())),
            Err(e) => report::print_message(&format!(
                "warning: {}: {e}: remove it by hand",
                file.display()
            )),
        }
    }
    Ok(())
}

/// Formats a directory's permissions as the `mode` line of a tenant's entry.
pub fn format_mode_line(mode: u32) -> String {
    format!("mode: \"{mode:04o}\"")
}

impl TenantDraft {
    /// Sets the permissions of the new tenant's directory, and adds them to its entry unless they
    /// are the default.
    pub fn set_mode(&mut self, name: &str, mode: u32) -> Result<()> {
        for tenant in self.cluster.tenants.iter_mut().filter(|tenant| tenant.name == name) {
            tenant.keeps_mode = false;
            if tenant.mode != mode {
                tenant.mode = mode;
                self.lines.push(format_mode_line(mode));
            }
        }
        self.new_text = edit::add_tenant(&self.original_text, &self.lines)
            .map_err(|e| manual_edit_error(&self.path, &e, &self.lines))?;
        Ok(())
    }

    /// Writes the password file, unless it exists, and then the inventory.
    ///
    /// # Errors
    /// Fails if a file cannot be written or the inventory was edited since it was read. The
    /// inventory is then unchanged.
    pub fn write_files(&self) -> Result<()> {
        ensure_not_edited(&self.path, &self.original_text)?;
        if let Some((file, password)) =
            self.password_file.as_ref().filter(|(file, _)| !file.exists())
        {
            let input_error = |e: std::io::Error| Error::input(format!("{}: {e}", file.display()));
            let dir = file.parent().unwrap_or(Path::new(""));
            let created_paths = [(!dir.exists()).then_some(dir), Some(file.as_path())];
            DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(input_error)?;
            write_file_atomically(file, &format!("{password}\n"), 0o600).map_err(input_error)?;
            // Every reader of the inventory needs the password too, so it gets the same owner. Only
            // root may change the owner, so a failure is ignored.
            if let Ok(inventory) = fs::metadata(&self.path) {
                for path in created_paths.into_iter().flatten() {
                    let _ = chown(path, Some(inventory.uid()), Some(inventory.gid()));
                }
            }
            report::print_message(&format!("wrote {} (0600)", file.display()));
        }
        replace_inventory(&self.path, &self.new_text)
    }
}

/// Builds the error for an inventory that cannot be edited automatically, with the lines to add by
/// hand as its hint.
fn manual_edit_error(path: &Path, error: &TenantEditError, lines: &[String]) -> Error {
    Error::input(format!("{}: {error}", path.display())).nothing_changed().hint(format!(
        "write this under tenants yourself, with a password, then run the command with the name \
         only:\n  - {}",
        lines.join("\n    ")
    ))
}

/// Formats `text` as a YAML scalar: plain if that is unambiguous, otherwise in double quotes.
pub fn format_yaml_scalar(text: &str) -> String {
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
        && parse_yes_or_no(text).is_none()
        && !text.eq_ignore_ascii_case("null");
    if plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::command::Cli;

    /// Writes a small cluster's inventory to `dir`, and returns a context that uses it.
    fn write_test_inventory(dir: &Path) -> CommandContext {
        let path = dir.join("i.yaml");
        let text = "name: small\n\
                    vip: 172.16.1.47\n\
                    masters: {disk: /dev/sdb}\n\
                    drbd: {secret: some-drbd}\n\
                    moosefs: {auth: some-auth}\n\
                    ha: {witness_secret: some-witness}\n\
                    exports: [{network: \"*\", path: /, options: [rw, alldirs, maproot=0], \
                    password: some-export}]\n\
                    chunkservers: {disks: [/mnt/mfs1]}\n\
                    clients: {mounts: [{path: /mnt/mfs, password: some-export}]}\n\
                    nodes:\n  m1: {address: 172.16.1.41, roles: [master, metalogger]}\n\x20 m2: \
                    {address: 172.16.1.42, roles: [master, metalogger]}\n\x20 cs: {address: \
                    172.16.1.43, roles: [chunkserver]}\n  cl: {address: 172.16.1.11, roles: \
                    [client]}\n";
        fs::write(&path, text).unwrap();

        let argv =
            ["mfsctl", "-i", &path.display().to_string(), "tenant", "list"].map(str::to_owned);
        CommandContext::new(Cli::parse_from(argv).global)
    }

    /// An interrupted run advises the operator to run the same command again.
    #[test]
    fn repeated_flags_match_the_tenant_that_they_created() {
        let dir = tempfile::tempdir().unwrap();
        let context = write_test_inventory(dir.path());
        let fields = |goal: &str| ["name: shop", "clients: [cl]", goal].map(str::to_owned).to_vec();
        let old = context.load_cluster().unwrap();
        draft_with_tenant(&context, &old, "shop", &fields("goal: 2"), false)
            .unwrap()
            .write_files()
            .unwrap();

        let now = context.load_cluster().unwrap();
        let found = |goal: &str, no_password: bool| {
            has_identical_tenant(&context, &now, "shop", &fields(goal), no_password).unwrap()
        };
        assert_eq!(
            [found("goal: 2", false), found("goal: 3", false), found("goal: 2", true)],
            [true, false, false]
        );
    }

    /// With the default 0770, programs of users other than root could no longer use it.
    #[test]
    fn existing_directory_keeps_its_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let context = write_test_inventory(dir.path());
        let old = context.load_cluster().unwrap();
        let fields = ["name: shop", "clients: [cl]"].map(str::to_owned);
        let mut draft = draft_with_tenant(&context, &old, "shop", &fields, false).unwrap();
        draft.set_mode("shop", 0o770).unwrap();
        assert!(!draft.lines.iter().any(|line| line.starts_with("mode")), "it is the usual one");
        draft.set_mode("shop", 0o755).unwrap();
        draft.write_files().unwrap();
        let now = context.load_cluster().unwrap();
        assert_eq!(now.tenant("shop").map(|tenant| tenant.mode), Some(0o755));
        assert!(clusters_are_equal(&now, &draft.cluster), "what was planned is what is written");
        let again = [&fields[..], &[format_mode_line(0o755)]].concat();
        assert!(has_identical_tenant(&context, &now, "shop", &again, false).unwrap());
    }

    #[test]
    fn scalars_are_quoted_where_yaml_would_read_something_else() {
        assert_eq!(
            ["a-b", "/t/x", "no", "0770", "*", "1:2", "a b"].map(format_yaml_scalar),
            ["a-b", "/t/x", "\"no\"", "\"0770\"", "\"*\"", "\"1:2\"", "\"a b\""]
        );
    }

    #[test]
    fn password_file_gets_the_owner_of_the_inventory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("i.yaml");
        let file = dir.path().join("secrets/tenant-a");
        fs::write(&path, "old").unwrap();
        chown(&path, Some(1), Some(2))
            .expect("this test needs root, to change the owner of a file");

        let cluster = crate::step::testing::reference_cluster();
        let secret = Some((file.clone(), "secret".to_owned()));
        let draft = TenantDraft {
            path,
            original_text: "old".to_owned(),
            new_text: "new".to_owned(),
            cluster,
            lines: Vec::new(),
            password_file: secret,
        };

        fs::write(&draft.path, "a colleague's").unwrap();
        assert!(
            draft.write_files().is_err()
                && !file.exists()
                && fs::read_to_string(&draft.path).unwrap() == "a colleague's"
        );

        fs::write(&draft.path, "old").unwrap();
        draft.write_files().unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "secret\n");
        for made in [file.parent().unwrap(), file.as_path()] {
            let owner = fs::metadata(made).unwrap();
            assert_eq!((owner.uid(), owner.gid()), (1, 2), "{}", made.display());
        }
    }
}
