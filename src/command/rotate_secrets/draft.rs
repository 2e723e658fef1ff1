//! New secrets, composed into the inventory's files and checked by loading them before anything is written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::Which;
use crate::context::{Context, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::kept::{self, Kept, SecretKind};
use crate::inventory::model::Cluster;
use crate::inventory::secret::Secret;
use crate::inventory::source::Reference;
use crate::inventory::workstation::Workstation;
use crate::inventory::{self, LoadOptions, Loaded, starter};
use crate::report;
use crate::workflow::inventory_file as entry;
use crate::workflow::operation::Operation;

/// Characters that keepalived uses of a password.
const VRRP_LENGTH: usize = 8;

/// New secrets that are not written yet.
pub struct Draft {
    /// The cluster with them.
    pub cluster: Cluster,
    /// The cluster as it is until then.
    pub old: Cluster,
    path: PathBuf,
    /// The inventory's text as it was read.
    before: String,
    /// Whole texts by path, the inventory's last: each is replaced at once, and old and new ones go together.
    files: Vec<(PathBuf, String)>,
    /// What changes where, without the secrets.
    changes: Vec<String>,
    pub count: usize,
}

impl Which {
    /// Returns whether the secret at `place` is of this group. `tenants` holds the tenants' passwords, which mounts may repeat.
    fn is(self, place: &Kept, tenants: &BTreeSet<&str>) -> bool {
        let password = matches!(place.kind, Some(SecretKind::ExportPassword | SecretKind::TenantPassword));
        match self {
            Self::Auth => place.kind == Some(SecretKind::AuthCode),
            Self::Drbd => place.kind == Some(SecretKind::Drbd),
            Self::Keepalived => place.kind == Some(SecretKind::Keepalived),
            Self::Witnesses => place.kind == Some(SecretKind::Witness),
            Self::Exports => password && !tenants.contains(place.value.expose()),
            Self::Tenants => password && tenants.contains(place.value.expose()),
        }
    }

    fn word(self) -> String {
        clap::ValueEnum::to_possible_value(&self).map(|v| v.get_name().to_owned()).unwrap_or_default()
    }

    /// A fresh one, as strong as the program that reads it allows. Letters and digits need no quotes anywhere.
    fn fresh(self) -> String {
        let mut secret = starter::secret();
        if self == Self::Keepalived {
            secret.truncate(VRRP_LENGTH);
        }
        secret
    }
}

impl Draft {
    /// Composes new secrets of these kinds; `named`: each must be there.
    ///
    /// # Errors
    /// When one is not there, is kept where mfsctl cannot write, or its change would change more than it.
    pub fn new(context: &Context, chosen: &BTreeSet<Which>, named: bool) -> Result<Self> {
        let old = context.load(false)?;
        let (_, text) = entry::read(context)?;
        let (path, overlays) = context.inventory()?;
        let tenants: BTreeSet<&str> =
            old.secrets.iter().filter(|p| p.kind == Some(SecretKind::TenantPassword)).map(|p| p.value.expose()).collect();
        let mut new: BTreeMap<usize, Secret> = BTreeMap::new();
        for which in chosen {
            // A password stands at an export and at the mounts that use it.
            let mut made: BTreeMap<&str, Secret> = BTreeMap::new();
            let places = old.secrets.iter().enumerate().filter(|(_, place)| which.is(place, &tenants));
            new.extend(
                places.map(|(at, place)| (at, made.entry(place.value.expose()).or_insert_with(|| Secret::new(which.fresh())).clone())),
            );
            if named && made.is_empty() {
                return Err(Error::input(format!("{}: the inventory has no such secret", which.word())).hint("leave it out"));
            }
        }
        if new.is_empty() {
            return Err(Error::input("the inventory has no such secret"));
        }
        let before = text.clone();
        let mut composed = Composed { base: path.parent().unwrap_or(Path::new("")), text, files: BTreeMap::new(), identities: context };
        // From the end on, so that places before stay what they are.
        let mut order: Vec<(&Kept, &Secret)> = new.iter().map(|(at, secret)| (&old.secrets[*at], secret)).collect();
        order.sort_by_key(|(place, _)| std::cmp::Reverse(place.at));
        order.dedup_by_key(|(place, _)| place.at);
        let mut changes: Vec<String> = order.iter().map(|(place, _)| composed.described(place, &path)).collect();
        changes.reverse();
        for (place, secret) in order {
            composed.put(place, secret)?;
        }
        let Composed { text, files, .. } = composed;
        let age_identities = context.global.age_identity.clone();
        let options = LoadOptions { overlays, age_identities, draft: true, unwritten: files.clone(), ..LoadOptions::default() };
        let loaded = inventory::load_text(&path, text.clone(), &options).map_err(|all| inventory_error(&all))?;
        check(&old, &loaded, &new)?;
        let count = new.values().map(Secret::expose).collect::<BTreeSet<_>>().len();
        let mut whole: Vec<(PathBuf, String)> = files.into_iter().map(|(file, secret)| (file, format!("{}\n", secret.expose()))).collect();
        whole.push((path.clone(), text));
        Ok(Self { cluster: loaded.cluster, old: old.cluster, path, before, files: whole, changes, count })
    }

    /// The run that brings them to the nodes.
    pub fn operation<'a>(&'a self, context: &'a Context) -> Result<Operation<'a>> {
        Operation::replacing(context, &self.cluster, self.old.secrets())
    }

    pub fn words(&self) -> String {
        format!("new secrets:\n  {}\n", self.changes.join("\n  "))
    }

    /// Writes the files. Whatever is written when it is cut off, the inventory is a good one: each secret in it is the old or the new
    /// one. When one cannot be written the others are put back.
    pub fn write(&self) -> Result<()> {
        entry::refuse_edited(&self.path, &self.before)?;
        let mut done: Vec<(PathBuf, String)> = Vec::new();
        for (path, text) in &self.files {
            // What is replaced is the file, never a link to it.
            let path = &fs::canonicalize(path).unwrap_or_else(|_| path.clone());
            let told = |e: std::io::Error| Error::input(format!("{}: {e}; the inventory is as it was", path.display()));
            let result = fs::read_to_string(path).map_err(told).and_then(|before| {
                if before != *text {
                    entry::replace_quietly(path, text)?;
                    done.push((path.clone(), before));
                }
                Ok(())
            });
            if let Err(error) = result {
                for (path, before) in done.into_iter().rev() {
                    entry::replace_quietly(&path, &before)?;
                }
                return Err(error);
            }
        }
        let path = self.path.display();
        report::say(&format!("the new secrets are in {path}: `mfsctl provision` with an older copy of it brings the old ones back"));
        Ok(())
    }
}

/// The texts while new secrets are put into them.
struct Composed<'a> {
    base: &'a Path,
    text: String,
    files: BTreeMap<PathBuf, Secret>,
    identities: &'a Context,
}

impl Composed<'_> {
    fn described(&self, place: &Kept, path: &Path) -> String {
        match place.reference {
            Reference::File => format!("{} in {}", place.what, self.base.join(&place.text).display()),
            _ => format!("{} in {}, line {}", place.what, path.display(), place.at.line),
        }
    }

    fn put(&mut self, place: &Kept, secret: &Secret) -> Result<()> {
        let unable = |why: &str| {
            Error::input(format!("{}: {why}", place.what)).nothing_changed().hint(
                "write a new one there yourself, then run `mfsctl provision`; or name the other secrets: `mfsctl rotate-secrets --help`",
            )
        };
        if place.at.file > 0 && place.reference != Reference::File {
            return Err(unable("it stands in a text that is laid over the inventory"));
        }
        let replaced = match place.reference {
            Reference::File => {
                self.files.insert(self.base.join(&place.text), secret.clone());
                return Ok(());
            }
            Reference::Env => return Err(unable("it comes from the environment (!env)")),
            Reference::Command => return Err(unable("it comes from a program (!command)")),
            Reference::Plain => kept::replace(&self.text, place, secret.expose()),
            Reference::Age => {
                let workstation = Workstation { age_identities: self.identities.global.age_identity.clone(), ..Workstation::default() };
                let armoured = workstation
                    .encrypt_like(&place.text, secret.expose())
                    .map_err(|fault| Error::input(format!("{}: {}", place.what, fault.found)).nothing_changed().hint(fault.fix))?;
                kept::replace_armoured(&self.text, place, &armoured)
            }
        };
        self.text = replaced.ok_or_else(|| unable(&format!("line {} has a form that mfsctl leaves alone", place.at.line)))?;
        Ok(())
    }
}

/// Every secret that is to change has changed, and nothing else: two may share a file or an alias.
fn check(old: &Loaded, new: &Loaded, wanted: &BTreeMap<usize, Secret>) -> Result<()> {
    let pairs = || old.secrets.iter().zip(&new.secrets).enumerate();
    let wrong = pairs().find(|(at, (before, after))| *wanted.get(at).unwrap_or(&before.value) != after.value);
    if let Some((_, (place, _))) = wrong {
        return Err(Error::input(format!("{} is kept in the same place as another secret", place.what))
            .nothing_changed()
            .hint("give each its own place"));
    }
    if old.secrets.len() == new.secrets.len() && entry::same(&old.cluster, &new.cluster) {
        return Ok(());
    }
    Err(Error::input("more than secrets would change in the inventory")
        .nothing_changed()
        .hint("write new ones there yourself, then run `mfsctl provision`"))
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret;
    use clap::Parser;

    use super::*;
    use crate::command::Cli;

    /// A directory with the inventory, a secret in a file, and an identity.
    struct Files(tempfile::TempDir);

    const TEXT: &str = r#"# mine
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

    impl Files {
        fn new() -> Self {
            let files = Self(tempfile::tempdir().unwrap());
            fs::create_dir(files.0.path().join("secrets")).unwrap();
            fs::write(files.0.path().join("secrets/drbd"), "old-drbd\n").unwrap();
            let identity = age::x25519::Identity::generate();
            fs::write(files.0.path().join("identity"), identity.to_string().expose_secret()).unwrap();
            let armoured = age::encrypt_and_armor(&identity.to_public(), b"old-shop").unwrap();
            let block: String = armoured.lines().map(|line| format!("      {line}\n")).collect();
            let tenant = format!("  - name: shop\n    clients: [cl]\n    password: !age |\n{block}");
            files.write(&TEXT.replace("  - {name: shop, password: !age \"\", clients: [cl]}\n", &tenant));
            files
        }

        fn write(&self, text: &str) {
            fs::write(self.0.path().join("i.yaml"), text).unwrap();
        }

        fn read(&self, name: &str) -> String {
            fs::read_to_string(self.0.path().join(name)).unwrap()
        }

        fn context(&self) -> Context {
            let path = |name: &str| self.0.path().join(name).display().to_string();
            let words = ["mfsctl", "-i", &path("i.yaml"), "--age-identity", &path("identity"), "rotate-secrets"].map(str::to_owned);
            Context::new(Cli::parse_from(words).global)
        }

        fn draft(&self, chosen: &[Which]) -> Result<Draft> {
            Draft::new(&self.context(), &chosen.iter().copied().collect(), true)
        }
    }

    #[test]
    fn each_secret_changes_where_it_is_kept_and_nothing_else() {
        let files = Files::new();
        let before = files.read("i.yaml");
        let draft = files.draft(&Which::INNER).unwrap();
        assert_eq!((draft.count, files.read("i.yaml") == before), (4, true), "nothing is written yet");
        let words = draft.words();
        assert!(words.contains("drbd secret in ") && words.contains("secrets/drbd") && words.contains("i.yaml, line 8"), "{words}");
        draft.write().unwrap();
        let (cluster, after) = (&draft.cluster, files.read("i.yaml"));
        assert_eq!(files.read("secrets/drbd"), format!("{}\n", cluster.drbd.secret.expose()));
        assert_eq!(cluster.keepalived.password.as_ref().unwrap().expose().len(), 8);
        let new = [
            ("old-auth-code", cluster.moosefs.auth.expose()),
            ("oldvrrp", cluster.keepalived.password.as_ref().unwrap().expose()),
            ("old-witness-secret", cluster.ha.witness_secret.expose()),
        ];
        assert_eq!(after, new.iter().fold(before, |text, (old, new)| text.replace(old, new)));
        assert!(new.iter().all(|(_, new)| !words.contains(new)));
    }

    #[test]
    fn a_node_that_quotes_an_old_secret_does_not_reveal_it() {
        let files = Files::new();
        let (context, draft) = (files.context(), files.draft(&Which::INNER).unwrap());
        let quoted = format!("--shared-secret=old-drbd, then {}", draft.cluster.drbd.secret.expose());
        let operation = draft.operation(&context).unwrap();
        assert_eq!(operation.masker.mask(&quoted), "--shared-secret=********, then ********");
    }

    #[test]
    fn what_somebody_wrote_meanwhile_stays() {
        let files = Files::new();
        let draft = files.draft(&Which::INNER).unwrap();
        let edited = files.read("i.yaml") + "# a colleague's\n";
        files.write(&edited);
        let refused = draft.write().unwrap_err().to_string();
        assert!(refused.contains("was edited in the meantime"), "{refused}");
        assert_eq!((files.read("i.yaml"), files.read("secrets/drbd").as_str()), (edited, "old-drbd\n"));
    }

    #[test]
    fn a_password_changes_at_its_export_and_its_mounts() {
        let files = Files::new();
        let draft = files.draft(&[Which::Exports, Which::Tenants]).unwrap();
        draft.write().unwrap();
        let exports: Vec<&str> = draft.cluster.exports.iter().filter_map(|e| Some(e.password.as_ref()?.expose())).collect();
        assert_eq!((exports.len(), draft.count), (2, 2));
        let mounts = &draft.cluster.node("cl").unwrap().mounts;
        assert!(mounts.iter().all(|mount| exports.contains(&mount.password.as_ref().unwrap().expose())));
        let text = files.read("i.yaml");
        assert!(text.matches(exports[0]).count() == 2 || text.matches(exports[1]).count() == 2, "{text}");
        assert!(!text.contains("old-export") && text.contains("      -----BEGIN AGE"), "{text}");
        // What was written is what was checked.
        let again = files.draft(&[Which::Tenants]).unwrap();
        assert!(entry::same(&again.cluster, &draft.cluster));
    }

    #[test]
    fn what_mfsctl_cannot_write_is_left_to_its_owner() {
        let files = Files::new();
        let text = files.read("i.yaml");
        let refused = |from: &str, to: &str, which: Which| {
            files.write(&text.replace(from, to));
            files.draft(&[which]).err().unwrap().to_string()
        };
        assert!(refused("\"old-auth-code\"", "!command \"echo x\"", Which::Auth).contains("it comes from a program"));
        assert!(
            refused("\"old-auth-code\"", "!file secrets/drbd", Which::Auth).contains("drbd secret is kept in the same place as another")
        );
        assert!(refused("\"old-auth-code\"", "\"old\\x2dcode\"", Which::Auth).contains("has a form that mfsctl leaves alone"));
        assert!(refused("password: oldvrrp, ", "", Which::Keepalived).contains("has no such secret"));
        fs::write(files.0.path().join("other"), age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
        let both = format!("{}\n{}\n", files.read("identity"), files.read("other"));
        fs::write(files.0.path().join("identity"), both).unwrap();
        files.write(&text);
        assert!(files.draft(&[Which::Tenants]).is_ok(), "a key for other texts does no harm");
    }
}
