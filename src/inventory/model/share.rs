//! The `exports` and `topology` sections of the inventory. Start with [`ExportRule`].

use std::fmt;

use super::*;
use crate::inventory::export_option::KNOWN_EXPORT_OPTIONS;
use crate::inventory::stored_secret::SecretKind;

/// The option that keeps snapshots read-only. MooseFS demands `admin` only to set `immutable` or to
/// clear it by name, so an owner could otherwise replace all attributes with `mfscopyeattr`.
pub const KEEP_ATTRIBUTES_OPTION: &str = "disable=seteattr";

/// One line of mfsexports.cfg.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ExportRule {
    /// `*`, address, `a.b.c.d/len`, or `from-to`.
    pub network: String,
    /// Whether the inventory omits the network. In a [`Cluster`], such an export has become one
    /// line for each range of the inventory's machines that it admits.
    #[serde(skip)]
    pub is_implicit: bool,
    /// `/`, `/sub/folder`, or `.` for the meta file system.
    pub path: String,
    /// All options except `password`, in order, such as `rw`, `alldirs` and `maproot=0`.
    pub options: Vec<String>,
    pub password: Option<Secret>,
}

/// One line of mfstopology.cfg.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TopologyEntry {
    /// Network in the same forms as in exports.
    pub network: String,
    pub switch: Rack,
}

/// The place of a network in the topology.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Rack {
    Number(u32),
    /// A name, in which `|` separates the levels of a hierarchy, as in `hall1|rack2`.
    Name(String),
}

impl Rack {
    /// Parses the second word of a line of mfstopology.cfg. Returns `None` if an inventory would
    /// not accept it.
    pub fn parse(text: &str) -> Option<Self> {
        match text.parse::<i64>() {
            Ok(number) => number.try_into().ok().map(Self::Number),
            Err(_) => rule::validate_rack_name(text).ok().map(|()| Self::Name(text.to_owned())),
        }
    }

    pub fn is_name(&self) -> bool {
        matches!(self, Self::Name(_))
    }
}

impl fmt::Display for Rack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Name(name) => f.write_str(name),
        }
    }
}

impl ExportRule {
    /// Reads one entry of `exports`. Returns `None` if the path is missing or invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Located<Self>> {
        let network = read_network(
            f,
            "clients that may mount the export: *, an address, a.b.c.d/len or from-to; default: \
             the machines of the inventory, and of the tenants' clients only those that need it",
        );
        let path = f.required_key(
            "path",
            "exported directory: /, /sub/directory, or . for the trash and meta file system",
        );
        let path = path
            .text(|path| if path == META_PATH { Ok(()) } else { rule::validate_export_path(path) });
        let options = f
            .key("options", "mfsexports options; default: none, which means read-only")
            .read_with(ValueShape::text_or_list(), read_export_options);
        let password = f
            .key("password", "password a client must give, or `md5 DIGEST`")
            .warn_if_empty("clients need no password")
            .cluster_secret(SecretKind::ExportPassword, rule::validate_export_password);
        Some(Located::new(Self::new(network, path?, options.unwrap_or_default(), password), f.at))
    }

    /// Creates an export, which is implicit if it has no `network`.
    pub fn new(
        network: Option<String>,
        path: String,
        options: Vec<String>,
        password: Option<Secret>,
    ) -> Self {
        let is_implicit = network.is_none();
        Self { network: network.unwrap_or_default(), is_implicit, path, options, password }
    }

    /// Returns a copy of the export for another network.
    pub fn for_network(&self, network: &str) -> Self {
        Self { network: network.to_owned(), ..self.clone() }
    }
}

/// Returns the options of a default export, a tenant's, or one that `export add` writes.
pub fn default_export_options(path: &str) -> Vec<String> {
    let options: &[&str] = if path == META_PATH {
        &["rw"]
    } else {
        &["rw", "alldirs", "maproot=0", KEEP_ATTRIBUTES_OPTION]
    };
    options.iter().map(|option| (*option).to_owned()).collect()
}

impl TopologyEntry {
    /// Reads one entry of `topology`. Returns `None` if a key is missing or invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Located<Self>> {
        let network = f
            .required_key("network", "*, an address, a.b.c.d/len or from-to")
            .read_with(ValueShape::Text, read_network_text);
        let switch = f
            .required_key(
                "switch",
                "number or name of the rack; a name may have levels, separated by vertical bars",
            )
            .read_with(ValueShape::Text, read_rack);
        Some(Located::new(Self { network: network?, switch: switch? }, f.at))
    }
}

/// Reads the number or the name of a rack.
fn read_rack(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<Rack> {
    if tree.untagged_text().is_some_and(|text| text.parse::<i64>().is_ok()) {
        return reader.read_int(tree, label, 0, u32::MAX.into()).map(Rack::Number);
    }
    reader.read_valid_text(tree, label, rule::validate_rack_name).map(|name| Rack::Name(name.value))
}

/// Reads the `network` key, which says who may mount.
pub fn read_network(f: &mut FieldReader<'_, '_>, about: &'static str) -> Option<String> {
    f.key("network", about)
        .warn_if_empty("only machines of the inventory are admitted")
        .read_with(ValueShape::Text, read_network_text)
}

/// Reads a network. Warns about the prefix length 0, which mfsmaster takes for a single address,
/// because it shifts the mask by its whole width.
fn read_network_text(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<String> {
    let network = reader.read_valid_text(tree, label, validate_network)?;
    if let Some(address) = network.value.strip_suffix("/0") {
        let message =
            format!("mfsmaster may read {} as the single address {address}", network.value);
        reader.diagnostics.warn(network.at, message, "write \"*\" for every address");
    }
    Some(network.value)
}

/// Validates a network in the notation of mfsexports.cfg.
fn validate_network(text: &str) -> rule::ValidationResult {
    rule::parse_network_range(text)
        .map(drop)
        .ok_or("write *, an address, a.b.c.d/len, a.b.c.d/mask or from-to")
}

/// Reads the options of an export. Unsafe options, passwords and invalid goals are errors, and
/// unknown options cause a warning.
pub fn read_export_options(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    _: &str,
) -> Option<Vec<String>> {
    let known: Vec<&str> = KNOWN_EXPORT_OPTIONS.split_whitespace().collect();
    let mut options = Vec::new();
    for option in reader.read_texts(tree, "export options", true) {
        let (name, value) = option
            .value
            .split_once('=')
            .map_or((option.value.as_str(), None), |(n, v)| (n, Some(v)));
        let full = if value.is_some() { format!("{name}=") } else { name.to_owned() };
        if matches!(name, "password" | "md5pass") {
            let hint = if name == "password" {
                "write `password:` beside `options:`"
            } else {
                "write `password: md5 DIGEST` beside `options:`"
            };
            reader.error(option.at, format!("export option {name} cannot be set here"), hint);
        } else if let Err(rule) = rule::validate_export_option(&option.value) {
            reader.error(option.at, format!("unsafe export option {name:?}"), rule);
        } else if matches!(name, "mingoal" | "maxgoal")
            && !value.is_some_and(|v| v.len() == 1 && ("1"..="9").contains(&v))
        {
            reader.error(
                option.at,
                format!("{name} must be a goal"),
                "a goal is a number from 1 to 9",
            );
        } else {
            if !known.contains(&full.as_str()) {
                let hint = closest_match(&full, &known).map_or_else(
                    || format!("known: {}", known.join(", ")),
                    |o| format!("did you mean {o:?}?"),
                );
                reader.diagnostics.warn(
                    option.at,
                    format!(
                        "unknown export option {full:?}: the master ignores it or the whole line"
                    ),
                    hint,
                );
            }
            options.push(option.value);
        }
    }
    Some(options)
}
