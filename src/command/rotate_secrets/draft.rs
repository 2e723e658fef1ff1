//! Prepares the inventory's files with new secrets, and validates them by loading them before
//! anything is written. The entry point is [`SecretRotationDraft::new`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::SecretGroup;
use crate::context::{CommandContext, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::model::Cluster;
use crate::inventory::password::password_digest;
use crate::inventory::secret::Secret;
use crate::inventory::source::SecretSource;
use crate::inventory::stored_secret::{self, SecretKind, StoredSecret};
use crate::inventory::workstation::SecretResolver;
use crate::inventory::{self, LoadOptions, LoadedInventory, starter};
use crate::report;
use crate::workflow::inventory_file;
use crate::workflow::operation::Operation;

/// Number of characters of a password that keepalived uses.
const VRRP_PASSWORD_LENGTH: usize = 8;

/// The inventory and its secret files with new secrets, validated but not yet written.
pub struct SecretRotationDraft {
    /// The cluster with the new secrets.
    pub cluster: Cluster,
    /// The cluster with the current secrets.
    pub old_cluster: Cluster,
    path: PathBuf,
    /// The inventory's text as it was read.
    original_text: String,
    /// The path and complete new text of each file, with the inventory last. Each file is replaced
    /// atomically, and any mix of old and new files is valid.
    files: Vec<(PathBuf, String)>,
    /// One description of each changed location, without the secret.
    changes: Vec<String>,
    /// Number of distinct new secrets.
    pub secret_count: usize,
}

impl SecretGroup {
    /// Returns whether the secret at `location` belongs to this group. `tenant_passwords` holds the
    /// digests of the passwords of tenants, which mounts may repeat.
    fn includes(self, location: &StoredSecret, tenant_passwords: &BTreeSet<[u8; 16]>) -> bool {
        let password =
            matches!(location.kind, Some(SecretKind::ExportPassword | SecretKind::TenantPassword));
        let is_of_tenant = tenant_passwords.contains(&password_digest(&location.value));
        match self {
            Self::Auth => location.kind == Some(SecretKind::AuthCode),
            Self::Drbd => location.kind == Some(SecretKind::Drbd),
            Self::Keepalived => location.kind == Some(SecretKind::Keepalived),
            Self::Witnesses => location.kind == Some(SecretKind::Witness),
            Self::Exports => password && !is_of_tenant,
            Self::Tenants => password && is_of_tenant,
        }
    }

    /// Returns the name of this group on the command line.
    fn cli_name(self) -> String {
        clap::ValueEnum::to_possible_value(&self)
            .map(|v| v.get_name().to_owned())
            .unwrap_or_default()
    }

    /// Generates a random secret that is as long as the program that reads it allows. It consists
    /// of letters and digits, which need no quoting anywhere.
    fn generate_secret(self) -> String {
        let mut secret = starter::generate_secret();
        if self == Self::Keepalived {
            secret.truncate(VRRP_PASSWORD_LENGTH);
        }
        secret
    }
}

impl SecretRotationDraft {
    /// Generates new secrets for `groups` and prepares the changed files. With `are_required`, the
    /// inventory must have a secret of each group.
    ///
    /// # Errors
    /// Fails if a secret is missing, is stored where mfsctl cannot write, or cannot be changed
    /// without changing something else.
    pub fn new(
        context: &CommandContext,
        groups: &BTreeSet<SecretGroup>,
        are_required: bool,
    ) -> Result<Self> {
        let old = context.load_inventory(false)?;
        let (_, text) = inventory_file::read_inventory_for_edit(context)?;
        let (path, overlays) = context.resolve_inventory()?;
        let new = generate_replacements(&old, groups, are_required)?;

        let before = text.clone();
        let mut editor = SecretEditor {
            inventory_dir: path.parent().unwrap_or(Path::new("")),
            text,
            files: BTreeMap::new(),
            context,
        };

        // Replace from the end of the text backwards, so that earlier positions stay valid.
        let mut order: Vec<(&StoredSecret, &Secret)> =
            new.iter().map(|(index, secret)| (&old.secrets[*index], secret)).collect();
        order.sort_by_key(|(location, _)| std::cmp::Reverse(location.at));
        order.dedup_by_key(|(location, _)| location.at);

        let mut changes: Vec<String> =
            order.iter().map(|(location, _)| editor.describe_location(location, &path)).collect();
        changes.reverse();
        for (location, secret) in order {
            editor.replace_secret(location, secret)?;
        }

        let SecretEditor { text, files, .. } = editor;
        let age_identities = context.global.age_identity.clone();
        let options = LoadOptions {
            overlays,
            age_identities,
            draft: true,
            pending_secret_files: files.clone(),
            ..LoadOptions::default()
        };

        let loaded = inventory::load_inventory_text(&path, text.clone(), &options)
            .map_err(|all| inventory_error(&all))?;
        verify_only_selected_secrets_changed(&old, &loaded, &new)?;

        let count = new.values().map(Secret::expose).collect::<BTreeSet<_>>().len();
        let mut file_texts: Vec<(PathBuf, String)> = files
            .into_iter()
            .map(|(file, secret)| (file, format!("{}\n", secret.expose())))
            .collect();
        file_texts.push((path.clone(), text));
        Ok(Self {
            cluster: loaded.cluster,
            old_cluster: old.cluster,
            path,
            original_text: before,
            files: file_texts,
            changes,
            secret_count: count,
        })
    }

    /// Creates the operation that deploys the new secrets. It masks the old secrets too.
    pub fn new_operation<'a>(&'a self, context: &'a CommandContext) -> Result<Operation<'a>> {
        Operation::with_old_secrets(context, &self.cluster, self.old_cluster.secrets())
    }

    /// Formats the list of locations that get new secrets, without the secrets.
    pub fn format_changes(&self) -> String {
        format!("new secrets:\n  {}\n", self.changes.join("\n  "))
    }

    /// Writes the secret files and then the inventory. If one cannot be written, the earlier ones
    /// are restored.
    ///
    /// The inventory stays valid wherever this is interrupted, because each secret in it is either
    /// the old or the new one. Fails if the inventory was edited since it was read.
    pub fn write_files(&self) -> Result<()> {
        inventory_file::ensure_not_edited(&self.path, &self.original_text)?;
        let mut written: Vec<(PathBuf, String)> = Vec::new();
        for (path, text) in &self.files {
            // Replace the file itself, never a symbolic link to it.
            let path = &fs::canonicalize(path).unwrap_or_else(|_| path.clone());
            let input_error = |e: std::io::Error| {
                Error::input(format!("{}: {e}; the inventory is unchanged", path.display()))
            };
            let result = fs::read_to_string(path).map_err(input_error).and_then(|before| {
                if before != *text {
                    inventory_file::replace_inventory_quietly(path, text)?;
                    written.push((path.clone(), before));
                }
                Ok(())
            });

            if let Err(error) = result {
                for (path, before) in written.into_iter().rev() {
                    inventory_file::replace_inventory_quietly(&path, &before)?;
                }
                return Err(error);
            }
        }

        let path = self.path.display();
        report::print_message(&format!(
            "the new secrets are in {path}: give them to everyone who runs mfsctl, because \
             older copies are refused"
        ));
        Ok(())
    }
}

/// Generates a new value for each secret in `groups`, keyed by its index in `old.secrets`. Fails if
/// there is no such secret or, with `are_required`, if any group has none.
fn generate_replacements(
    old: &LoadedInventory,
    groups: &BTreeSet<SecretGroup>,
    are_required: bool,
) -> Result<BTreeMap<usize, Secret>> {
    let tenant_passwords: BTreeSet<[u8; 16]> = old
        .secrets
        .iter()
        .filter(|p| p.kind == Some(SecretKind::TenantPassword))
        .map(|p| password_digest(&p.value))
        .collect();

    let mut new: BTreeMap<usize, Secret> = BTreeMap::new();
    for group in groups {
        // A password appears at an export and at the mounts that use it, as a text or as a digest,
        // and all of them get the same replacement.
        let mut replacements: BTreeMap<[u8; 16], Secret> = BTreeMap::new();
        let places = old
            .secrets
            .iter()
            .enumerate()
            .filter(|(_, location)| group.includes(location, &tenant_passwords));
        for (index, location) in places {
            let replacement = replacements
                .entry(password_digest(&location.value))
                .or_insert_with(|| Secret::new(group.generate_secret()));
            new.insert(index, replacement.clone());
        }

        if are_required && replacements.is_empty() {
            return Err(Error::input(format!(
                "{}: the inventory has no such secret",
                group.cli_name()
            ))
            .hint("omit it from the command"));
        }
    }

    if new.is_empty() {
        return Err(Error::input("the inventory has no such secret"));
    }
    Ok(new)
}

/// The inventory's text and its secret files while new secrets are substituted in memory.
struct SecretEditor<'a> {
    inventory_dir: &'a Path,
    text: String,
    files: BTreeMap<PathBuf, Secret>,
    context: &'a CommandContext,
}

impl SecretEditor<'_> {
    /// Describes a secret by its kind and the file that stores it, with the line if that is the
    /// inventory.
    fn describe_location(&self, location: &StoredSecret, inventory_path: &Path) -> String {
        match location.source {
            SecretSource::File => format!(
                "{} in {}",
                location.label,
                self.inventory_dir.join(&location.text).display()
            ),
            _ => format!(
                "{} in {}, line {}",
                location.label,
                inventory_path.display(),
                location.at.line
            ),
        }
    }

    /// Substitutes `secret` at `location`: in the inventory's text, encrypted for `!age`, or as the
    /// new content of a `!file`.
    ///
    /// Fails for secrets from `!env`, `!command` or an overlay, and for YAML that cannot be edited
    /// safely.
    fn replace_secret(&mut self, location: &StoredSecret, secret: &Secret) -> Result<()> {
        let unwritable_error = |reason: &str| {
            Error::input(format!("{}: {reason}", location.label)).nothing_changed().hint(
                "replace this secret manually, then run `mfsctl provision`; or name only the other \
                 secrets: `mfsctl rotate-secrets --help`",
            )
        };
        if location.at.file > 0 && location.source != SecretSource::File {
            return Err(unwritable_error("it is defined in an inventory overlay"));
        }

        let replaced = match location.source {
            SecretSource::File => {
                self.files.insert(self.inventory_dir.join(&location.text), secret.clone());
                return Ok(());
            }
            SecretSource::Env => {
                return Err(unwritable_error("it comes from the environment (!env)"));
            }
            SecretSource::Command => {
                return Err(unwritable_error("it comes from a program (!command)"));
            }
            SecretSource::Plain => {
                stored_secret::replace_inline_secret(&self.text, location, secret.expose())
            }
            SecretSource::Age => {
                let workstation = SecretResolver {
                    age_identities: self.context.global.age_identity.clone(),
                    ..SecretResolver::default()
                };
                let armoured = workstation
                    .encrypt_for_same_recipients(&location.text, secret.expose())
                    .map_err(|fault| {
                        Error::input(format!("{}: {}", location.label, fault.message))
                            .nothing_changed()
                            .hint(fault.fix)
                    })?;
                stored_secret::replace_age_secret(&self.text, location, &armoured)
            }
        };

        self.text = replaced.ok_or_else(|| {
            unwritable_error(&format!(
                "line {} uses syntax that mfsctl cannot edit",
                location.at.line
            ))
        })?;
        Ok(())
    }
}

/// Verifies that `new` differs from `old` in exactly the `expected` secrets, which are keyed by
/// their index. Two secrets may share a file or a YAML alias, in which case one would change the
/// other.
fn verify_only_selected_secrets_changed(
    old: &LoadedInventory,
    new: &LoadedInventory,
    expected: &BTreeMap<usize, Secret>,
) -> Result<()> {
    let pairs = || old.secrets.iter().zip(&new.secrets).enumerate();
    let mismatch = pairs().find(|(index, (before, after))| {
        *expected.get(index).unwrap_or(&before.value) != after.value
    });
    if let Some((_, (location, _))) = mismatch {
        return Err(Error::input(format!(
            "{} is kept in the same place as another secret",
            location.label
        ))
        .nothing_changed()
        .hint("store each secret separately"));
    }

    if old.secrets.len() == new.secrets.len()
        && inventory_file::clusters_are_equal(&old.cluster, &new.cluster)
    {
        return Ok(());
    }

    Err(Error::input("the edit would change more than the secrets in the inventory")
        .nothing_changed()
        .hint("replace the secrets manually, then run `mfsctl provision`"))
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret;
    use clap::Parser;

    use super::*;
    use crate::command::Cli;

    /// A temporary directory with an inventory, a secret file and an age identity.
    struct InventoryFixture(tempfile::TempDir);

    const INVENTORY_TEXT: &str = r#"# mine
name: small
vip: 172.16.1.47
masters: {disk: /dev/sdb}
drbd:
  secret: !file secrets/drbd   # kept elsewhere
moosefs:
  auth: "old-auth-code"        # quoted
keepalived: {password: oldvrrp, router_id: 7}
ha: {witness_secret: old-witness-secret}
exports:
  - {network: "*", path: /, options: [rw, alldirs], password: old-export}
tenants:
  - {name: shop, password: !age "", clients: [cl]}
chunkservers: {disks: [/mnt/mfs1]}
clients:
  mounts: [{path: /mnt/mfs, password: old-export}]
nodes:
  m1: {address: 172.16.1.41, roles: [master, metalogger]}
  m2: {address: 172.16.1.42, roles: [master, metalogger]}
  cs: {address: 172.16.1.43, roles: [chunkserver]}
  cl: {address: 172.16.1.11, roles: [client]}
"#;

    impl InventoryFixture {
        #[expect(deprecated, reason = "age-keygen creates X25519 keys by default")]
        fn new() -> Self {
            let files = Self(tempfile::tempdir().unwrap());
            fs::create_dir(files.0.path().join("secrets")).unwrap();
            fs::write(files.0.path().join("secrets/drbd"), "old-drbd\n").unwrap();
            let identity = age::x25519::Identity::generate();
            fs::write(files.0.path().join("identity"), identity.to_string().expose_secret())
                .unwrap();
            let armoured = age::encrypt_and_armor(&identity.to_public(), b"old-shop").unwrap();
            let block: String = armoured.lines().map(|line| format!("      {line}\n")).collect();
            let tenant =
                format!("  - name: shop\n    clients: [cl]\n    password: !age |\n{block}");
            files.write(
                &INVENTORY_TEXT
                    .replace("  - {name: shop, password: !age \"\", clients: [cl]}\n", &tenant),
            );
            files
        }

        fn write(&self, text: &str) {
            fs::write(self.0.path().join("i.yaml"), text).unwrap();
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.0.path().join(name)).unwrap()
        }

        fn context(&self) -> CommandContext {
            let path = |name: &str| self.0.path().join(name).display().to_string();
            let argv = [
                "mfsctl",
                "-i",
                &path("i.yaml"),
                "--age-identity",
                &path("identity"),
                "rotate-secrets",
            ]
            .map(str::to_owned);
            CommandContext::new(Cli::parse_from(argv).global)
        }

        fn draft(&self, groups: &[SecretGroup]) -> Result<SecretRotationDraft> {
            SecretRotationDraft::new(&self.context(), &groups.iter().copied().collect(), true)
        }
    }

    #[test]
    fn each_secret_is_replaced_in_place_and_nothing_else_changes() {
        let files = InventoryFixture::new();
        let before = files.read("i.yaml");
        let draft = files.draft(&SecretGroup::SERVER_ONLY).unwrap();
        assert_eq!(
            (draft.secret_count, files.read("i.yaml") == before),
            (4, true),
            "nothing is written yet"
        );

        let summary = draft.format_changes();
        assert!(
            summary.contains("drbd secret in ")
                && summary.contains("secrets/drbd")
                && summary.contains("i.yaml, line 8"),
            "{summary}"
        );

        draft.write_files().unwrap();
        let cluster = &draft.cluster;
        let after = files.read("i.yaml");
        assert_eq!(files.read("secrets/drbd"), format!("{}\n", cluster.drbd.secret.expose()));
        assert_eq!(cluster.keepalived.password.as_ref().unwrap().expose().len(), 8);

        let new = [
            ("old-auth-code", cluster.moosefs.auth.expose()),
            ("oldvrrp", cluster.keepalived.password.as_ref().unwrap().expose()),
            ("old-witness-secret", cluster.ha.witness_secret.expose()),
        ];
        assert_eq!(after, new.iter().fold(before, |text, (old, new)| text.replace(old, new)));
        assert!(new.iter().all(|(_, new)| !summary.contains(new)));
    }

    #[test]
    fn a_node_that_quotes_an_old_secret_does_not_reveal_it() {
        let files = InventoryFixture::new();
        let context = files.context();
        let draft = files.draft(&SecretGroup::SERVER_ONLY).unwrap();
        let quoted =
            format!("--shared-secret=old-drbd, then {}", draft.cluster.drbd.secret.expose());
        let operation = draft.new_operation(&context).unwrap();
        assert_eq!(operation.masker.mask(&quoted), "--shared-secret=********, then ********");
    }

    #[test]
    fn concurrent_inventory_edit_is_not_overwritten() {
        let files = InventoryFixture::new();
        let draft = files.draft(&SecretGroup::SERVER_ONLY).unwrap();
        let edited = files.read("i.yaml") + "# a colleague's\n";
        files.write(&edited);
        let refused = draft.write_files().unwrap_err().to_string();
        assert!(refused.contains("was edited in the meantime"), "{refused}");
        assert_eq!(
            (files.read("i.yaml"), files.read("secrets/drbd").as_str()),
            (edited, "old-drbd\n")
        );
    }

    #[test]
    fn a_digest_changes_together_with_its_password() {
        let files = InventoryFixture::new();
        let digest = moosefs::password::ExportPassword::Text("old-export").to_digest_notation();
        files.write(&files.read("i.yaml").replacen("old-export", &digest, 1));

        let draft = files.draft(&[SecretGroup::Exports]).unwrap();

        let mount = &draft.cluster.node("cl").unwrap().mounts[0];
        assert_eq!(draft.secret_count, 1);
        assert!(mount.password == draft.cluster.exports[0].password);
    }

    #[test]
    fn a_password_changes_at_its_export_and_its_mounts() {
        let files = InventoryFixture::new();
        let draft = files.draft(&[SecretGroup::Exports, SecretGroup::Tenants]).unwrap();
        draft.write_files().unwrap();
        let exports: Vec<&str> = draft
            .cluster
            .exports
            .iter()
            .filter_map(|e| Some(e.password.as_ref()?.expose()))
            .collect();

        assert_eq!((exports.len(), draft.secret_count), (2, 2));
        let mounts = &draft.cluster.node("cl").unwrap().mounts;
        assert!(
            mounts.iter().all(|mount| exports.contains(&mount.password.as_ref().unwrap().expose()))
        );

        let text = files.read("i.yaml");
        assert!(
            text.matches(exports[0]).count() == 2 || text.matches(exports[1]).count() == 2,
            "{text}"
        );
        assert!(!text.contains("old-export") && text.contains("      -----BEGIN AGE"), "{text}");

        // The written inventory equals the validated one.
        let again = files.draft(&[SecretGroup::Tenants]).unwrap();
        assert!(inventory_file::clusters_are_equal(&again.cluster, &draft.cluster));
    }

    #[test]
    #[expect(deprecated, reason = "age-keygen creates X25519 keys by default")]
    fn secrets_that_cannot_be_rewritten_are_refused() {
        let files = InventoryFixture::new();
        let text = files.read("i.yaml");
        let refused = |from: &str, to: &str, group: SecretGroup| {
            files.write(&text.replace(from, to));
            files.draft(&[group]).err().unwrap().to_string()
        };
        assert!(
            refused("\"old-auth-code\"", "!command \"echo x\"", SecretGroup::Auth)
                .contains("it comes from a program")
        );
        assert!(
            refused("\"old-auth-code\"", "!file secrets/drbd", SecretGroup::Auth)
                .contains("drbd secret is kept in the same place as another")
        );
        assert!(
            refused("\"old-auth-code\"", "\"old\\x2dcode\"", SecretGroup::Auth)
                .contains("uses syntax that mfsctl cannot edit")
        );
        assert!(
            refused("password: oldvrrp, ", "", SecretGroup::Keepalived)
                .contains("has no such secret")
        );

        fs::write(
            files.0.path().join("other"),
            age::x25519::Identity::generate().to_string().expose_secret(),
        )
        .unwrap();

        let both = format!("{}\n{}\n", files.read("identity"), files.read("other"));
        fs::write(files.0.path().join("identity"), both).unwrap();
        files.write(&text);
        assert!(files.draft(&[SecretGroup::Tenants]).is_ok(), "a key for other texts does no harm");
    }
}
