//! Renders the copy of an inventory that is kept on the nodes, without its secrets. The entry point
//! is [`InventorySource::render_without_secrets`].

use std::collections::HashMap;
use std::fmt::{self, Write};
use std::sync::Arc;

use super::diagnostic::{SourcePosition, find_password_value};
use super::secret::MASK;
use super::source::SecretSource;
use super::stored_secret::StoredSecret;
use super::tree::{YamlNode, YamlValue};

/// The comment that follows each removed secret in the copy, before the secret's name.
pub const REMOVED_SECRET_COMMENT: &str = " # enter again: ";

/// An inventory as it was written. It contains secrets.
#[derive(Clone, Default)]
pub struct InventorySource(Option<Arc<(YamlNode, Vec<StoredSecret>)>>);

impl fmt::Debug for InventorySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InventorySource")
    }
}

impl InventorySource {
    pub fn new(tree: YamlNode, secrets: Vec<StoredSecret>) -> Self {
        Self(Some(Arc::new((tree, secrets))))
    }

    /// Returns the inventory as YAML. Each inline secret, and each command that prints one, becomes
    /// a reference to an environment variable. Comments are left out, because they may hold secrets.
    pub fn render_without_secrets(&self) -> Option<String> {
        let (tree, secrets) = self.0.as_deref()?;
        let mut variables = HashMap::new();
        let mut inline_secrets = HashMap::new();
        let is_removed = |secret: &&StoredSecret| {
            matches!(secret.source, SecretSource::Plain | SecretSource::Command)
        };
        for secret in secrets.iter().filter(is_removed) {
            // An export and its mounts share a password, so they share the variable.
            let next = variables.len() + 1;
            let variable = *variables.entry(secret.value.expose()).or_insert(next);
            inline_secrets.insert(secret.at, (variable, secret.label.as_str()));
        }

        let mut writer = CopyWriter { text: String::new(), inline_secrets };
        writer.write_value(tree, 0);
        Some(writer.text.trim_start().to_owned())
    }
}

struct CopyWriter<'a> {
    text: String,
    /// The number of the variable and the name of each inline secret, by its position.
    inline_secrets: HashMap<SourcePosition, (usize, &'a str)>,
}

impl CopyWriter<'_> {
    /// Writes a value after its key or its dash, and ends the line.
    fn write_value(&mut self, node: &YamlNode, indent: usize) {
        match &node.kind {
            YamlValue::Scalar { text, plain } => self.write_scalar(node, text, *plain),
            YamlValue::List(items) if items.is_empty() => self.text += " []\n",
            YamlValue::Map(entries) if entries.is_empty() => self.text += " {}\n",
            YamlValue::List(items) => {
                self.text.push('\n');
                for item in items {
                    let _ = write!(self.text, "{:indent$}-", "");
                    self.write_value(item, indent + 2);
                }
            }
            YamlValue::Map(entries) => {
                self.text.push('\n');
                for (key, value) in entries {
                    let is_word = key.value.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
                    let _ = write!(self.text, "{:indent$}{}:", "", quote(&key.value, is_word));
                    self.write_value(value, indent + 2);
                }
            }
        }
    }

    fn write_scalar(&mut self, node: &YamlNode, text: &str, is_plain: bool) {
        let _ = if let Some((variable, label)) = self.inline_secrets.get(&node.at) {
            let label = label.escape_debug();
            writeln!(self.text, " !env MFS_SECRET_{variable}{REMOVED_SECRET_COMMENT}{label}")
        } else if let Some(masked) = mask_embedded_password(text) {
            let masked = quote(&masked, false);
            writeln!(
                self.text,
                " !enter-again {masked}{REMOVED_SECRET_COMMENT}the password in this value"
            )
        } else {
            let tag = node.tag.as_ref().map(|tag| format!(" !{tag}")).unwrap_or_default();
            writeln!(self.text, "{tag} {}", quote(text, is_plain && !text.contains('\n')))
        };
    }
}

/// Returns `text` in double quotes, unless it `is_plain`.
fn quote(text: &str, is_plain: bool) -> String {
    if is_plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

/// Masks the password in a URL or in a line of options. Returns `None` if `text` has none.
fn mask_embedded_password(text: &str) -> Option<String> {
    if let Some(start) = find_password_value(text) {
        let (before, value) = text.split_at(start);
        let rest = value.find([',', '\n']).map_or("", |end| &value[end..]);
        let rest = mask_embedded_password(rest).unwrap_or_else(|| rest.to_owned());
        return Some(format!("{before}{MASK}{rest}"));
    }

    let (scheme, rest) = text.split_once("://")?;
    let (login, _) = rest.split('/').next()?.rsplit_once('@')?;
    Some(format!("{scheme}://{MASK}{}", &rest[login.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::parse_inventory_text;

    const INVENTORY: &str = r#"
name: prod # the old password was comment-secret
vip:
  address: 10.0.0.10
  command: |
    move-address --token command-secret
masters: {disk: /dev/sdb}
drbd: {secret: !command 'vault --token token-secret-1'}
moosefs: {auth: "auth-secret-1", master: {BACK_LOGS: 10}}
ha: {witness_secret: !file secrets/witness, warm_standby: no}
jobs: {backup: {nodes: [c]}}
exports:
  - {network: 10.0.0.0/24, path: /ab, password: &shared export-secret}
chunkservers: {disks: [/mnt/a]}
nodes:
  a: {address: 10.0.0.1, roles: [master]}
  b: {address: 10.0.0.2, roles: [master]}
  c: {address: 10.0.0.3, roles: [chunkserver, client], mounts: [{path: /mnt/x, folder: /ab, password: *shared}]}
"#;

    #[test]
    fn the_copy_describes_the_same_cluster_without_its_secrets() {
        let original = parse_inventory_text("a.yaml", INVENTORY).unwrap().cluster;
        let copy = original.source.render_without_secrets().unwrap();
        for secret in ["comment-secret", "command-secret", "-secret-1", "export-secret"] {
            assert!(!copy.contains(secret), "{secret} is in\n{copy}");
        }
        assert!(copy.contains("witness_secret: !file secrets/witness\n"), "{copy}");
        assert_eq!(copy.matches(REMOVED_SECRET_COMMENT).count(), 5, "{copy}");

        // Secrets are serialized as masks.
        let recovered = parse_inventory_text("b.yaml", &copy).unwrap().cluster;
        assert_eq!(serde_json::json!(recovered), serde_json::json!(original));
    }

    #[test]
    fn passwords_inside_other_values_are_masked() {
        for (text, masked) in [
            ("https://me:p@ss@mirror/a@b", Some("https://********@mirror/a@b")),
            (
                "* / rw,password=a b,md5pass=00,admin",
                Some("* / rw,password=********,md5pass=********,admin"),
            ),
            ("https://mirror/a@b", None),
        ] {
            assert_eq!(mask_embedded_password(text).as_deref(), masked);
        }
    }
}
