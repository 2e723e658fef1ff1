//! What clients see: exports and topology.

use super::*;
use crate::inventory::kept::SecretKind;

/// One line of mfsexports.cfg.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Export {
    /// `*`, address, `a.b.c.d/len`, or `from-to`.
    pub network: String,
    /// `/`, `/sub/folder`, or `.` for the meta file system.
    pub path: String,
    /// Options but `password`, in order: `rw`, `alldirs`, `maproot=0`…
    pub options: Vec<String>,
    pub password: Option<Secret>,
}

/// One line of mfstopology.cfg.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Topology {
    /// Network in the same forms as in exports.
    pub network: String,
    pub switch: u32,
}

impl Export {
    pub fn read(f: &mut Fields<'_, '_>) -> Option<Placed<Self>> {
        let network = network(f, "*, an address, a.b.c.d/len or from-to; default *");
        let path = f.must("path", "/, /sub/folder, or . for the trash and meta file system");
        let path = path.text(|path| if path == "." { Ok(()) } else { rule::path(path) });
        let options = f.key("options", "mfsexports options; default: none, which means read-only").by(Shape::texts(), options);
        let password = f
            .key("password", "password a client must give")
            .open("clients need none")
            .cluster_secret(SecretKind::ExportPassword, rule::export_password);
        Some(Placed::new(Self { network, path: path?, options: options.unwrap_or_default(), password }, f.at))
    }
}

impl Topology {
    pub fn read(f: &mut Fields<'_, '_>) -> Option<Self> {
        let network = f.must("network", "*, an address, a.b.c.d/len or from-to").text(is_network);
        let switch = f.must("switch", "number of the switch (rack)").int(0, 4_294_967_295);
        Some(Self { network: network?, switch: switch? })
    }
}

/// Who may mount; everybody where nothing is written.
pub fn network(f: &mut Fields<'_, '_>, about: &'static str) -> String {
    f.key("network", about).open("it is every address").text(is_network).unwrap_or_else(|| "*".to_owned())
}

fn is_network(text: &str) -> rule::Verdict {
    rule::network(text).map(drop).ok_or("write *, an address, a.b.c.d/len, a.b.c.d/mask or from-to")
}

/// Options of mfsexports.cfg, from the 3.0 and 4.x manuals; `=` marks those with a value.
const OPTIONS: &str = "rw ro readwrite readonly alldirs dynamicip ignoregid admin canchangequota maproot= mapall= minversion= mingoal= \
    maxgoal= mintrashtime= maxtrashtime= mintrashretention= maxtrashretention= sclassgroups= disable= umask=";

pub fn options(r: &mut Reader<'_>, tree: &Tree, _: &str) -> Option<Vec<String>> {
    let known: Vec<&str> = OPTIONS.split_whitespace().collect();
    let mut options = Vec::new();
    for option in r.texts(tree, "export options", true) {
        let (name, value) = option.value.split_once('=').map_or((option.value.as_str(), None), |(n, v)| (n, Some(v)));
        let full = if value.is_some() { format!("{name}=") } else { name.to_owned() };
        if matches!(name, "password" | "md5pass") {
            r.error(option.at, format!("export option {name} cannot be set here"), "write `password:` beside `options:`");
        } else if let Err(rule) = rule::export_option(&option.value) {
            r.error(option.at, format!("unsafe export option {name:?}"), rule);
        } else if matches!(name, "mingoal" | "maxgoal") && !value.is_some_and(|v| v.len() == 1 && ("1"..="9").contains(&v)) {
            r.error(option.at, format!("{name} must be a goal"), "a goal is a number from 1 to 9");
        } else {
            if !known.contains(&full.as_str()) {
                let hint =
                    closest(&full, &known).map_or_else(|| format!("known: {}", known.join(", ")), |o| format!("did you mean {o:?}?"));
                r.findings.warn(option.at, format!("unknown export option {full:?}: the master ignores it or the whole line"), hint);
            }
            options.push(option.value);
        }
    }
    Some(options)
}
