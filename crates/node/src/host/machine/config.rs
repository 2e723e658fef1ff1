//! Reads MooseFS's own configuration files. The entry point is [`read_config_value`].

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use moosefs::config::read_setting;

use crate::host::subprocess::run_with_timeout;

/// Returns the last value of `key` in a MooseFS configuration file, or `None` if it is unset or
/// empty or the file cannot be read.
pub fn read_config_value(file: &Path, key: &str) -> Option<String> {
    let text = String::from_utf8_lossy(&fs::read(file).ok()?).into_owned();
    read_setting(&text, key).filter(|value| !value.is_empty()).map(str::to_owned)
}

/// Returns the uid, the gid and the home directory of the account as which mfsmaster runs according
/// to the configuration file `cfg`.
///
/// # Errors
/// The account or the group does not exist on this machine, or `passwd` cannot be read.
pub fn resolve_master_account(
    cfg: &Path,
    passwd: &Path,
) -> Result<(u32, u32, Option<String>), String> {
    let name = |key: &str| read_config_value(cfg, key).unwrap_or_else(|| "mfs".to_owned());
    let user = name("WORKING_USER");
    let group = name("WORKING_GROUP");

    // Without the account's home, emergency metadata in it would go unexamined.
    crate::host::files::read_optional(passwd)
        .map_err(|e| format!("cannot read {}: {e}", passwd.display()))?;
    let account = find_account_entry(passwd, "passwd", &user);
    let group_entry = find_account_entry(Path::new("/etc/group"), "group", &group);
    let number = |kind: &str, name: &str, entry: Option<&str>| {
        let number = name
            .strip_prefix('#')
            .or_else(|| entry?.split(':').nth(2))
            .and_then(|number| number.parse().ok());
        number.ok_or_else(|| format!("mfsmaster cannot run: there is no {kind} {name} here"))
    };

    let home = account.as_deref().and_then(|account| account.split(':').nth(5)).map(str::to_owned);
    Ok((
        number("account", &user, account.as_deref())?,
        number("group", &group, group_entry.as_deref())?,
        home,
    ))
}

/// Returns the line of a passwd or group file for a name or for `#NUMBER`. A name that is not in
/// the file is looked up with `getent`: it may be in a directory service, which a static program
/// cannot query itself.
fn find_account_entry(file: &Path, database: &str, name: &str) -> Option<String> {
    let (field, key) = name.strip_prefix('#').map_or((0, name), |number| (2, number));
    let find = |text: String| {
        text.lines().find(|line| line.split(':').nth(field) == Some(key)).map(str::to_owned)
    };
    let query_getent = || {
        find(
            run_with_timeout(Duration::from_secs(10), Command::new("getent").args([database, key]))
                .ok()?,
        )
    };
    find(String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned())
        .or_else(|| (field == 0).then(query_getent)?)
}

/// Returns whether two paths are equal, or lead to the same file or directory.
pub fn is_same_file(first: &Path, second: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).map(|meta| (meta.dev(), meta.ino())).ok();
    first == second || (identity(first).is_some() && identity(first) == identity(second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_last_value_of_a_key_and_resolves_the_account() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("cfg");
        fs::write(
            &file,
            "# DATA_PATH = /no\n\
             DATA_PATH = /one\n\
             DATA_PATHS=/x\n \tDATA_PATH\t=\t/two\r\n\
             EMPTY =\n",
        )
        .unwrap();
        assert_eq!(
            [
                read_config_value(&file, "DATA_PATH").as_deref(),
                read_config_value(&file, "EMPTY").as_deref(),
                read_config_value(&file, "NONE").as_deref()
            ],
            [Some("/two"), None, None]
        );

        fs::write(&file, "WORKING_USER = #12\nWORKING_GROUP = #13\n").unwrap();
        let passwd = dir.path().join("passwd");
        fs::write(&passwd, "root:x:0:0:root:/root:/bin/sh\nmfs:x:12:13::/var/lib/mfs:/bin/false\n")
            .unwrap();
        assert_eq!(
            resolve_master_account(&file, &passwd),
            Ok((12, 13, Some("/var/lib/mfs".to_owned())))
        );
        assert!(is_same_file(
            dir.path(),
            &dir.path().join("../").join(dir.path().file_name().unwrap())
        ));
    }
}
