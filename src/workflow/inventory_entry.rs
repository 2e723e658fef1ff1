//! Prepares an inventory with a new entry, such as a tenant or an export, and the file with its
//! generated password. The entry point is [`EntryDraft::new`].

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

use crate::context::{CommandContext, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::edit::{self, ListEditError, format_yaml_scalar};
use crate::inventory::model::Cluster;
use crate::inventory::{Diagnostic, LoadedInventory, starter};
use crate::report;
use crate::workflow::inventory_file::{
    ensure_not_edited, load_draft, load_draft_or_diagnostics, read_inventory_for_edit,
    replace_inventory, write_file_atomically,
};

/// An entry that a command adds to a list of the inventory.
pub struct NewEntry {
    /// The key of the list.
    pub list: &'static str,
    /// The entries that an omitted list stands for, each on one line.
    pub defaults: Vec<String>,
    /// The entry's lines without the password. The first one comes from the command's argument, and
    /// each other from the flag with the name of its key.
    pub lines: Vec<String>,
    /// The file for a generated password, relative to the inventory's directory.
    pub password_file: Option<String>,
}

/// The inventory with a new entry, validated but not yet written.
pub struct EntryDraft {
    pub path: PathBuf,
    /// The inventory's text as it was read.
    original_text: String,
    entry: NewEntry,
    password: String,
    /// The cluster that the new inventory describes.
    pub cluster: Cluster,
}

impl NewEntry {
    /// Returns the lines as they are written, with the reference to the password file.
    pub fn written_lines(&self) -> Vec<String> {
        let password = self.password_file.iter().map(|file| format!("password: !file {file}"));
        self.lines.iter().cloned().chain(password).collect()
    }

    /// Returns `text`, that of the inventory at `path`, with `lines` as the list's last entry.
    fn append(&self, path: &Path, text: &str, lines: &[String]) -> Result<String> {
        let has_list = text.lines().any(|line| line.starts_with(&format!("{}:", self.list)));
        let defaults = self.defaults.iter().filter(|_| !has_list).map(std::slice::from_ref);

        let mut items = defaults.chain([lines]);
        let edited =
            items.try_fold(text.to_owned(), |text, item| edit::add_item(&text, self.list, item));
        edited.map_err(|error| self.manual_edit_error(path, &error))
    }

    /// Builds the error for an inventory that cannot be edited automatically.
    fn manual_edit_error(&self, path: &Path, error: &ListEditError) -> Error {
        Error::input(format!("{}: {error}", path.display())).nothing_changed().hint(format!(
            "write this under {} yourself, with a password, then run the command without flags:\n  - \
             {}",
            self.list,
            self.lines.join("\n    ")
        ))
    }
}

impl EntryDraft {
    /// Prepares the inventory with `entry` without writing it, and prints any new warnings. Fails if
    /// the result is invalid.
    pub fn new(context: &CommandContext, entry: NewEntry) -> Result<Self> {
        let (path, original_text) = read_inventory_for_edit(context)?;

        // An existing password file is from a run that was interrupted before it wrote the inventory.
        let file = entry.password_file.as_ref().map(|file| path.with_file_name(file));
        let password = file
            .and_then(|file| backup::read_record(&file).ok())
            .map_or_else(starter::generate_secret, |bytes| {
                String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned()
            });
        let mut lines = entry.lines.clone();
        if entry.password_file.is_some() {
            lines.push(format!("password: {}", format_yaml_scalar(&password)));
        }

        let text = entry.append(&path, &original_text, &lines)?;
        let flag_for = |d: &Diagnostic| flag_for_diagnostic(d, &path, &text, &lines);
        let LoadedInventory { cluster, warnings, .. } =
            load_draft_or_diagnostics(context, &path, text.clone())?
                .map_err(|all| draft_error(&all, flag_for))?;

        // The warnings of the old inventory were printed when it was loaded.
        let old_warnings = load_draft(context, &path, original_text.clone())?.warnings;
        for warning in
            warnings.iter().filter(|w| old_warnings.iter().all(|o| o.message != w.message))
        {
            report::print_message(&match flag_for(warning) {
                Some(flag) => {
                    let hint = warning.hint.as_ref().map(|hint| format!("\n  hint: {hint}"));
                    format!("warning: {flag}: {}{}", warning.message, hint.unwrap_or_default())
                }
                None => warning.to_string(),
            });
        }
        Ok(Self { path, original_text, entry, password, cluster })
    }

    /// Adds a line to the entry. The caller changes [`Self::cluster`] to match.
    pub fn push_line(&mut self, line: String) {
        self.entry.lines.push(line);
    }

    /// Prints the entry, for the operator to confirm.
    pub fn print_entry(&self) {
        report::print_message(&format!(
            "add to the inventory, under {}:\n  - {}\n",
            self.entry.list,
            self.entry.written_lines().join("\n    ")
        ));
    }

    /// Writes the password file, unless it exists, and then the inventory.
    ///
    /// # Errors
    /// Fails if a file cannot be written or the inventory was edited since it was read. The
    /// inventory is then unchanged.
    pub fn write_files(&self) -> Result<()> {
        let lines = self.entry.written_lines();
        let text = self.entry.append(&self.path, &self.original_text, &lines)?;
        ensure_not_edited(&self.path, &self.original_text)?;

        let file = self.entry.password_file.as_ref().map(|file| self.path.with_file_name(file));
        if let Some(file) = file.filter(|file| !file.exists()) {
            self.write_password(&file)
                .map_err(|error| Error::input(format!("{}: {error}", file.display())))?;
            report::print_message(&format!("wrote {} (0600)", file.display()));
        }
        replace_inventory(&self.path, &text)
    }

    fn write_password(&self, file: &Path) -> std::io::Result<()> {
        let dir = file.parent().unwrap_or(Path::new(""));
        let created_paths = [(!dir.exists()).then_some(dir), Some(file)];
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        write_file_atomically(file, &format!("{}\n", self.password), 0o600)?;

        // Every reader of the inventory needs the password too, so it gets the same owner. Only root
        // may change the owner, so a failure is ignored.
        let inventory = fs::metadata(&self.path)?;
        for path in created_paths.into_iter().flatten() {
            let _ = chown(path, Some(inventory.uid()), Some(inventory.gid()));
        }
        Ok(())
    }
}

/// Deletes the generated password file `name` of the inventory at `path`, unless the inventory's
/// `text` still refers to it.
pub fn remove_password_file(path: &Path, text: &str, name: &str) {
    let file = path.with_file_name(name);
    let is_used = text.split(|c: char| c.is_whitespace() || ",}\"'".contains(c)).any(|w| w == name);
    if is_used || !file.exists() {
        return;
    }

    report::print_message(&match fs::remove_file(&file) {
        Ok(()) => format!("removed {}", file.display()),
        Err(error) => format!("warning: {}: {error}: remove it by hand", file.display()),
    });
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
    let position = diagnostic.line.checked_sub(first + 1)?;
    let line = entry.get(position).filter(|_| diagnostic.file == path.display().to_string())?;

    match line.split_once(": ")? {
        ("name", name) => Some(format!("tenant {name}")),
        (key, value) if position == 0 => Some(format!("{key} {value}")),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_file_gets_the_owner_of_the_inventory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("i.yaml");
        let file = dir.path().join("secrets/tenant-a");
        fs::write(&path, "old").unwrap();
        chown(&path, Some(1), Some(2))
            .expect("this test needs root, to change the owner of a file");

        let draft = EntryDraft {
            path,
            original_text: "old".to_owned(),
            entry: NewEntry {
                list: "tenants",
                defaults: Vec::new(),
                lines: vec!["name: a".to_owned()],
                password_file: Some("secrets/tenant-a".to_owned()),
            },
            password: "secret".to_owned(),
            cluster: crate::step::testing::reference_cluster(),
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
