//! Reads Ansible's `group_vars` and `host_vars` beside an inventory. The main type is
//! [`VariableFiles`].

use std::fs;
use std::path::{Path, PathBuf};

use crate::context::inventory_error;
use crate::error::{Error, Result};
use crate::inventory::foreign::ImportError;
use crate::inventory::foreign::ansible::{AnsibleVariables, VariableOwner, parse_variables_file};
use crate::inventory::workstation::read_inventory_file;
use crate::report::print_message;

/// The endings of files with variables, in the order in which Ansible looks for them.
const EXTENSIONS: [&str; 4] = ["", ".yml", ".yaml", ".json"];
const DIRECTORIES: [&str; 2] = ["group_vars", "host_vars"];
const MAX_TOTAL_MIB: usize = 16;

/// Converts the error of an imported file.
pub fn import_error(file: &Path, error: ImportError) -> Error {
    let line = if error.line > 0 { format!(":{}", error.line) } else { String::new() };
    Error::input(format!("{}{line}: {}", file.display(), error.message)).hint(error.hint)
}

/// Returns whether Ansible would find variables beside `inventory_file`.
pub fn has_variable_files(inventory_file: &Path) -> bool {
    DIRECTORIES.iter().any(|name| inventory_file.with_file_name(name).is_dir())
}

/// Names the places outside the inventory from which a playbook may take its logins.
pub fn print_unread_ansible_settings(inventory_file: &Path) {
    let is_elsewhere = |name: &&str| {
        fs::canonicalize(name).is_ok_and(|here| {
            fs::canonicalize(inventory_file.with_file_name(name)).ok() != Some(here)
        })
    };
    for name in DIRECTORIES.into_iter().filter(is_elsewhere) {
        print_message(&format!("left out: ./{name}, which is not beside the inventory"));
    }
    if let Some(path) = [PathBuf::from("ansible.cfg"), inventory_file.with_file_name("ansible.cfg")]
        .into_iter()
        .find(|path| path.exists())
    {
        print_message(&format!(
            "left out: login settings in {}, such as remote_user",
            path.display()
        ));
    }
}

/// The variable files of one inventory.
#[derive(Default)]
pub struct VariableFiles {
    inventory_file: PathBuf,
    total_bytes: usize,
    encrypted: Vec<PathBuf>,
    pub exceeds_limit: bool,
}

impl VariableFiles {
    pub fn beside(inventory_file: &Path) -> Self {
        Self { inventory_file: inventory_file.to_owned(), ..Self::default() }
    }

    /// Reads the variables of a group or a host.
    pub fn read(&mut self, owner: VariableOwner, name: &str) -> Result<AnsibleVariables> {
        let directory = self.inventory_file.with_file_name(match owner {
            VariableOwner::Group => DIRECTORIES[0],
            VariableOwner::Host => DIRECTORIES[1],
        });
        let mut variables = AnsibleVariables::new();
        if directory.is_dir() && !name.contains('/') {
            // A path that cannot be examined is read, so that the error is reported.
            let found = EXTENSIONS
                .map(|extension| directory.join(format!("{name}{extension}")))
                .into_iter()
                .find(|path| path.try_exists().unwrap_or(true));
            found.map_or(Ok(()), |path| self.add_variables(&path, &mut variables))?;
        }
        Ok(variables)
    }

    /// Returns whether a file could not be read because it is encrypted.
    pub fn has_skipped(&self) -> bool {
        !self.encrypted.is_empty()
    }

    pub fn print_skipped(&self) {
        self.encrypted.iter().for_each(|path| {
            print_message(&format!("left out: {}, which is encrypted", path.display()))
        });
    }

    /// Adds the variables of a file, or of all files below a directory in the order of their names.
    fn add_variables(&mut self, path: &Path, variables: &mut AnsibleVariables) -> Result<()> {
        if path.is_dir() {
            let names = list_variable_files(path)
                .map_err(|error| Error::input(format!("{}: {error}", path.display())))?;
            return names
                .iter()
                .try_for_each(|name| self.add_variables(&path.join(name), variables));
        }

        let text =
            read_inventory_file(path).map_err(|diagnostic| inventory_error(&[*diagnostic]))?;
        self.total_bytes += text.len();
        let parsed = if self.total_bytes > MAX_TOTAL_MIB << 20 {
            Err(ImportError::past_limit(
                0,
                &format!("{MAX_TOTAL_MIB} MiB for all files with variables"),
            ))
        } else if text.starts_with("$ANSIBLE_VAULT") {
            self.encrypted.push(path.to_owned());
            return Ok(());
        } else {
            parse_variables_file(&text)
        };
        self.exceeds_limit |= parsed.as_ref().is_err_and(|error| error.exceeds_limit);
        variables.extend(parsed.map_err(|error| import_error(path, error))?);
        Ok(())
    }
}

/// Returns the sorted names in a directory that Ansible reads.
fn list_variable_files(directory: &Path) -> std::io::Result<Vec<String>> {
    let names =
        fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<std::io::Result<Vec<String>>>()?;
    names.retain(|name| {
        !name.starts_with('.')
            && !name.ends_with('~')
            && EXTENSIONS.contains(&name.rfind('.').map_or("", |dot| &name[dot..]))
    });
    names.sort();
    Ok(names)
}
