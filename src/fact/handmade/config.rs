//! Files of MooseFS and of mounts as people write them: comments anywhere, empty values, lines that are none.

use crate::inventory::model::{Export, Mount, MountForm, Topology};
use crate::inventory::mount_option;
use crate::inventory::secret::Secret;

/// A line that does not say what lines of that file say; the daemons pass over it or complain.
pub type Strange = String;

/// The line without its comment.
fn bare(line: &str) -> &str {
    line.split('#').next().unwrap_or_default().trim()
}

/// What `read` makes of lines, and those that it makes nothing of.
fn understood<'a, T>(lines: impl Iterator<Item = &'a str>, read: impl Fn(&str) -> Option<T>) -> (Vec<T>, Vec<Strange>) {
    let (mut found, mut strange) = (Vec::new(), Vec::new());
    for line in lines.filter(|line| !line.is_empty()) {
        match read(line) {
            Some(one) => found.push(one),
            None => strange.push(line.to_owned()),
        }
    }
    (found, strange)
}

fn without_final_slash(path: &str) -> String {
    if path.len() > 1 { path.trim_end_matches('/') } else { path }.to_owned()
}

/// `KEY = value` of a daemon's `.cfg`, in order, the last one of a key winning; and lines that are none. Without a value a key is not set.
/// For the daemon a value has the rest of the line (`cfg_reload` in cfg.c): numbers end before a comment, a secret has it.
pub fn settings(text: &str) -> (Vec<(String, String)>, Vec<Strange>) {
    let (mut found, mut strange): (Vec<(String, String)>, Vec<Strange>) = (Vec::new(), Vec::new());
    for (line, whole) in text.lines().map(|line| (bare(line), line)).filter(|(line, _)| !line.is_empty()) {
        let Some((key, value)) = line.split_once('=').map(|(key, value)| (key.trim(), value.trim())) else {
            strange.push(line.to_owned());
            continue;
        };
        let value = if key == "AUTH_CODE" { whole.split_once('=').map_or(value, |(_, rest)| rest.trim()) } else { value };
        found.retain(|(other, _)| other != key);
        if !value.is_empty() {
            found.push((key.to_owned(), value.to_owned()));
        }
    }
    (found, strange)
}

pub fn value<'a>(settings: &'a [(String, String)], key: &str) -> Option<&'a str> {
    settings.iter().find(|(k, _)| k == key).map(|(_, value)| value.as_str())
}

/// How a line of mfshdd.cfg may mark its directory, the one that matters most first.
pub const MARKS: [char; 4] = ['*', '<', '>', '~'];

/// A line of mfshdd.cfg: `[mark]PATH [limit]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory {
    /// `*`, `<`, `>` or `~`.
    pub mark: Option<char>,
    /// Its path, without a final `/`.
    pub path: String,
    /// How much of it is used.
    pub limit: Option<String>,
}

/// The data directories of a chunkserver.
pub fn directories(text: &str) -> (Vec<Directory>, Vec<Strange>) {
    understood(text.lines().map(bare), |line| {
        // Several marks may stand there (`hdd_parseline` in hddspacemgr.c).
        let rest = line.trim_start_matches(MARKS);
        let mark = MARKS.into_iter().find(|mark| line[..line.len() - rest.len()].contains(*mark));
        let mut words = rest.split_whitespace();
        // Any other word belongs to the path.
        let is_limit = |word: &str| word.starts_with(|c: char| c.is_ascii_digit() || ".-=".contains(c));
        let (path, limit) = (words.next()?, words.next());
        let whole = path.starts_with('/') && limit.is_none_or(is_limit) && words.next().is_none();
        whole.then(|| Directory { mark, path: without_final_slash(path), limit: limit.map(str::to_owned) })
    })
}

/// Lines of mfsexports.cfg: `NETWORK PATH options`. Those with a digest of a password are strange: nobody can write its password. A comment
/// has a line of its own (`exports_parseline` in exports.c): behind options it would belong to the last of them, as `#` does in a password.
pub fn exports(text: &str) -> (Vec<Export>, Vec<Strange>) {
    understood(text.lines().map(str::trim).filter(|line| !line.starts_with('#')), |line| {
        let mut words = line.split_whitespace();
        let (network, path, options) = (words.next()?, words.next()?, words.next().unwrap_or_default());
        if words.next().is_some() || options.contains("md5pass=") || !(path == "." || path.starts_with('/')) {
            return None;
        }
        let password = options.split(',').find_map(|o| o.strip_prefix("password=")).filter(|p| !p.is_empty()).map(Secret::new);
        let options = options.split(',').filter(|o| !o.is_empty() && !o.starts_with("password=")).map(str::to_owned).collect();
        Some(Export { network: network.to_owned(), path: without_final_slash(path), options, password })
    })
}

/// Lines of mfstopology.cfg.
pub fn topology(text: &str) -> (Vec<Topology>, Vec<Strange>) {
    understood(text.lines().map(bare), |line| {
        let (network, switch) = line.split_once(char::is_whitespace)?;
        Some(Topology { network: network.to_owned(), switch: switch.trim().parse().ok()? })
    })
}

/// A mount, and the host that it names as the master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// As an inventory has it.
    pub mount: Mount,
    /// `mfsmaster`, an address…; the built-in name where none is written.
    pub master: String,
}

/// The name that mfsmount takes when none is given.
pub const USUAL_MASTER: &str = "mfsmaster";

fn plain(path: &str) -> Found {
    Found { mount: Mount::plain(without_final_slash(path)), master: USUAL_MASTER.to_owned() }
}

/// Takes options of mfsmount over; those that mfsctl writes itself are not listed.
fn options(found: &mut Found, text: &str) {
    for option in text.split(',').filter(|o| !o.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        match name {
            "mfsmaster" if !value.is_empty() => found.master = value.to_owned(),
            "mfsport" => found.mount.port = value.parse().unwrap_or(found.mount.port),
            "mfssubfolder" if !value.is_empty() => folder(found, value),
            "mfspassword" if !value.is_empty() => found.mount.password = Some(Secret::new(value)),
            "mfsmaster" | "mfssubfolder" | "mfspassword" => {}
            name if mount_option::is_usual(name) => {}
            _ => found.mount.options.push(option.to_owned()),
        }
    }
}

/// Adds the options of a file that mfsmount reads beside its command line. Up to MooseFS 3 the file `wins` over that (mfsmount.c, `main`).
pub fn add_file(found: &mut Found, text: &str, wins: bool) {
    let lines = text.lines().filter(|line| !line.starts_with(['#', ';'])).map(str::trim);
    // A mount point for those who name none, or flags.
    let lines: Vec<&str> = lines.filter(|line| !line.starts_with(['/', '-'])).collect();
    let usual = plain(&found.mount.path);
    let mut file = usual.clone();
    options(&mut file, &lines.join(","));
    take(&mut found.master, file.master, &usual.master, wins);
    take(&mut found.mount.port, file.mount.port, &usual.mount.port, wins);
    take(&mut found.mount.folder, file.mount.folder, &usual.mount.folder, wins);
    take(&mut found.mount.password, file.mount.password, &usual.mount.password, wins);
    // The last one of a name counts.
    let mut own = std::mem::take(&mut found.mount.options);
    own.retain(|option| !file.mount.options.contains(option));
    found.mount.options = if wins { [own, file.mount.options].concat() } else { [file.mount.options, own].concat() };
}

fn take<T: PartialEq>(own: &mut T, file: T, usual: &T, wins: bool) {
    if file != *usual && (wins || *own == *usual) {
        *own = file;
    }
}

fn folder(found: &mut Found, path: &str) {
    let path = path.trim_matches('/');
    found.mount.folder = format!("/{path}");
}

/// MooseFS in /etc/fstab, both forms.
pub fn fstab(text: &str) -> Vec<Found> {
    let line = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let &[source, target, kind, ..] = fields.as_slice() else { return None };
        if source.starts_with('#') {
            return None;
        }
        let mut found = plain(target);
        match kind {
            "fuse" | "fuse.mfs" | "fuse.mfsmount" if source.starts_with("mfsmount") => {}
            "moosefs" => {
                found.mount.form = MountForm::Nfs;
                // HOST[:PORT]:[FOLDER]
                let (server, path) = source.rsplit_once(':')?;
                let (host, port) = server.split_once(':').unwrap_or((server, ""));
                found.master = host.to_owned();
                found.mount.port = port.parse().unwrap_or(found.mount.port);
                folder(&mut found, path);
            }
            _ => return None,
        }
        options(&mut found, fields.get(3).copied().unwrap_or_default());
        Some(found)
    };
    text.lines().filter_map(line).collect()
}

/// The mount that a command line of mfsmount makes; `None` for one of the trash (`-m`), or without a mount point.
pub fn command(words: &[&str]) -> Option<Found> {
    let mut found = plain("");
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let (flag, glued) = match word.strip_prefix('-') {
            Some(flag) if word.len() > 2 && !word.starts_with("--") && flag.is_char_boundary(1) => (&word[..2], Some(&flag[1..])),
            _ => (word, None),
        };
        match flag {
            "-m" | "--meta" => return None,
            "-H" | "-P" | "-S" | "-o" | "-c" => {
                let value = glued.or_else(|| words.next())?;
                match flag {
                    "-H" => found.master = value.to_owned(),
                    "-P" => found.mount.port = value.parse().unwrap_or(found.mount.port),
                    "-S" => folder(&mut found, value),
                    "-c" => found.mount.options.push(format!("mfscfgfile={value}")),
                    _ if value.split(',').any(|o| o == "mfsmeta") => return None,
                    _ => options(&mut found, value),
                }
            }
            _ if word.starts_with('/') && found.mount.path.is_empty() => found.mount.path = without_final_slash(word),
            _ => {}
        }
    }
    (!found.mount.path.is_empty()).then_some(found)
}

/// Mounts that /etc/rc.local makes. Quotes and lines that go on are the shell's, and other commands may stand beside the mount.
pub fn rc_local(text: &str) -> Vec<Found> {
    let mount = |call: &str| {
        let words: Vec<&str> = call.split_whitespace().collect();
        let program = words.iter().position(|w| *w == "mfsmount" || w.ends_with("/mfsmount"))?;
        command(&words[program + 1..])
    };
    let whole = text.replace("\\\n", "").replace(['"', '\''], "");
    whole.lines().flat_map(|line| bare(line).split([';', '&', '|', '(', ')'])).filter_map(mount).collect()
}
