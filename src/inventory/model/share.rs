//! The `exports` and `topology` sections of the inventory. Start with [`ExportRule`].

use super::*;
use crate::inventory::stored_secret::SecretKind;

/// One line of mfsexports.cfg.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ExportRule {
    /// `*`, address, `a.b.c.d/len`, or `from-to`.
    pub network: String,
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
    pub switch: u32,
}

impl ExportRule {
    /// Reads one entry of `exports`. Returns `None` if the path is missing or invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Located<Self>> {
        let network = read_network(
            f,
            "clients that may mount the export: *, an address, a.b.c.d/len or from-to; default *",
        );
        let path = f.required_key(
            "path",
            "exported directory: /, /sub/directory, or . for the trash and meta file system",
        );
        let path = path.text(|path| if path == "." { Ok(()) } else { rule::validate_path(path) });
        let options = f
            .key("options", "mfsexports options; default: none, which means read-only")
            .read_with(ValueShape::text_or_list(), read_export_options);
        let password = f
            .key("password", "password a client must give")
            .warn_if_empty("clients need no password")
            .cluster_secret(SecretKind::ExportPassword, rule::validate_export_password);
        Some(Located::new(
            Self { network, path: path?, options: options.unwrap_or_default(), password },
            f.at,
        ))
    }
}

impl TopologyEntry {
    /// Reads one entry of `topology`. Returns `None` if a key is missing or invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let network = f
            .required_key("network", "*, an address, a.b.c.d/len or from-to")
            .text(validate_network);
        let switch = f.required_key("switch", "number of the switch (rack)").int(0, 4_294_967_295);
        Some(Self { network: network?, switch: switch? })
    }
}

/// Reads the `network` key, which limits who may mount. It defaults to `*`, which admits everybody.
pub fn read_network(f: &mut FieldReader<'_, '_>, about: &'static str) -> String {
    f.key("network", about)
        .warn_if_empty("every address is allowed")
        .text(validate_network)
        .unwrap_or_else(|| "*".to_owned())
}

/// Validates a network in the notation of mfsexports.cfg.
fn validate_network(text: &str) -> rule::ValidationResult {
    rule::parse_network_range(text)
        .map(drop)
        .ok_or("write *, an address, a.b.c.d/len, a.b.c.d/mask or from-to")
}

/// Options of mfsexports.cfg, from the 3.0 and 4.x manuals; `=` marks those with a value.
const KNOWN_EXPORT_OPTIONS: &str = "rw ro readwrite readonly alldirs dynamicip ignoregid admin \
                                    canchangequota maproot= mapall= minversion= mingoal= maxgoal= \
                                    mintrashtime= maxtrashtime= mintrashretention= \
                                    maxtrashretention= sclassgroups= disable= umask=";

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
            reader.error(
                option.at,
                format!("export option {name} cannot be set here"),
                "write `password:` beside `options:`",
            );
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
