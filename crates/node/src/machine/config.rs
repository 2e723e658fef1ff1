//! MooseFS's own configuration files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::program::run;

/// The last value of a key; none without one. Indented, or with the line ends of Windows, too: MooseFS reads them.
pub fn value(file: &Path, key: &str) -> Option<String> {
    let text = String::from_utf8_lossy(&fs::read(file).ok()?).into_owned();
    let values = text.lines().filter_map(|line| line.trim_start().strip_prefix(key)?.trim_start_matches([' ', '\t']).strip_prefix('='));
    let last = values.map(|value| value.split_whitespace().next().unwrap_or_default().to_owned()).next_back();
    last.filter(|value| !value.is_empty())
}

/// The numbers of the account and the group as which mfsmaster runs, and its home.
///
/// # Errors
/// The name of one that does not exist here.
pub fn account(cfg: &Path, passwd: &Path) -> Result<(u32, u32, Option<String>), String> {
    let name = |key: &str| value(cfg, key).unwrap_or_else(|| "mfs".to_owned());
    let (user, group) = (name("WORKING_USER"), name("WORKING_GROUP"));
    // Without the account's home, emergency metadata in it would go unexamined.
    crate::files::read_optional(passwd).map_err(|e| format!("cannot read {}: {e}", passwd.display()))?;
    let (account, members) = (entry(passwd, "passwd", &user), entry(Path::new("/etc/group"), "group", &group));
    let number = |kind: &str, name: &str, entry: Option<&str>| {
        let number = name.strip_prefix('#').or_else(|| entry?.split(':').nth(2)).and_then(|number| number.parse().ok());
        number.ok_or_else(|| format!("mfsmaster cannot run: there is no {kind} {name} here"))
    };
    let home = account.as_deref().and_then(|account| account.split(':').nth(5)).map(str::to_owned);
    Ok((number("account", &user, account.as_deref())?, number("group", &group, members.as_deref())?, home))
}

/// The line for a name, or for `#NUMBER`. A name that is not in the file may be in a directory of the company, which a static program cannot ask itself.
fn entry(file: &Path, database: &str, name: &str) -> Option<String> {
    let (field, word) = name.strip_prefix('#').map_or((0, name), |number| (2, number));
    let find = |text: String| text.lines().find(|line| line.split(':').nth(field) == Some(word)).map(str::to_owned);
    let asked = || find(run(Duration::from_secs(10), Command::new("getent").args([database, word])).ok()?);
    find(String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()).or_else(|| (field == 0).then(asked)?)
}

/// Whether both lead to one place, however it is written.
pub fn same_place(one: &Path, other: &Path) -> bool {
    let place = |path: &Path| fs::metadata(path).map(|meta| (meta.dev(), meta.ino())).ok();
    one == other || (place(one).is_some() && place(one) == place(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_counts() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cfg");
        fs::write(&file, "# DATA_PATH = /no\nDATA_PATH = /one\nDATA_PATHS=/x\n \tDATA_PATH\t=\t/two\r\nEMPTY =\n").unwrap();
        assert_eq!(
            [value(&file, "DATA_PATH").as_deref(), value(&file, "EMPTY").as_deref(), value(&file, "NONE").as_deref()],
            [Some("/two"), None, None]
        );
        fs::write(&file, "WORKING_USER = #12\nWORKING_GROUP = #13\n").unwrap();
        let passwd = dir.path().join("passwd");
        fs::write(&passwd, "root:x:0:0:root:/root:/bin/sh\nmfs:x:12:13::/var/lib/mfs:/bin/false\n").unwrap();
        assert_eq!(account(&file, &passwd), Ok((12, 13, Some("/var/lib/mfs".to_owned()))));
        assert!(same_place(dir.path(), &dir.path().join("../").join(dir.path().file_name().unwrap())));
    }
}
