//! Where Debian comes from: the host's own mirror and proxy, without touching the host's apt.

use std::path::Path;
use std::{fmt, fs};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::error::{LabError, Result};
use super::tool::Tool;

/// A Debian release the nodes can run, with its own MooseFS, keepalived, systemd and OpenSSH.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Suite {
    /// Debian 12, with MooseFS 3.0
    #[default]
    Bookworm,
    /// Debian 13, with MooseFS 4.57
    Trixie,
    /// Debian's next release, with a MooseFS from 4.59 on
    Forky,
}

impl Suite {
    /// Its code name, as in sources and `VERSION_CODENAME`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
            Self::Forky => "forky",
        }
    }

    pub(super) fn web_interface(self) -> &'static str {
        match self {
            Self::Bookworm | Self::Trixie => "moosefs-cgi moosefs-cgiserv",
            Self::Forky => "moosefs-gui",
        }
    }
}

impl fmt::Display for Suite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

pub const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// A mirror that is kept as it was on some day has an old list; it is signed nevertheless.
pub const SIGNED_LONG_AGO: &str = "Acquire::Check-Valid-Until \"false\";";
const DEFAULT_MIRROR: &str = "http://deb.debian.org/debian";

/// The mirror in use on this host for any of the releases, since a mirror has them all; Debian's default one when it uses none.
pub fn mirror() -> String {
    let files = Tool::new("apt-get").args(["--print-uris", "update"]).run().map(|output| output.text()).unwrap_or_default();
    mirror_in(&files).unwrap_or_else(|| DEFAULT_MIRROR.to_owned())
}

/// The first source that has component main of one of the releases, by the files an update would fetch.
fn mirror_in(files: &str) -> Option<String> {
    files.lines().find_map(|line| {
        let (mirror, file) = line.strip_prefix('\'')?.split_once("/dists/")?;
        let (suite, file) = file.split_once('/')?;
        (mirror.starts_with("http") && Suite::from_str(suite, false).is_ok() && file.starts_with("main/")).then(|| mirror.to_owned())
    })
}

/// The host's proxy settings as apt.conf lines; nothing else of the host's apt is used.
pub fn proxy_settings() -> Result<Vec<String>> {
    let dump = Tool::new("apt-config").arg("dump").run()?.text();
    let wanted = |l: &&str| ["Acquire::http", "Acquire::https"].iter().any(|p| l.starts_with(p)) && l.to_lowercase().contains("proxy");
    Ok(dump.lines().filter(wanted).map(str::to_owned).collect())
}

/// Writes apt settings and sources below a directory for use with `APT_CONFIG`: nothing of the host's apt is read or written.
pub fn private_apt(dir: &Path, status: &Path, suite: Suite) -> Result<std::path::PathBuf> {
    for sub in ["state/lists/partial", "cache/archives/partial", "log", "etc"] {
        let path = dir.join(sub);
        fs::create_dir_all(&path).map_err(LabError::io(&path))?;
    }
    let sources = format!("deb [signed-by={KEYRING}] {} {suite} main\n", mirror());
    let list = dir.join("etc/sources.list");
    fs::write(&list, sources).map_err(LabError::io(&list))?;
    let shown = dir.display();
    let mut lines = vec![
        format!("Dir::State \"{shown}/state\";"),
        format!("Dir::State::status \"{}\";", status.display()),
        format!("Dir::Cache \"{shown}/cache\";"),
        format!("Dir::Log \"{shown}/log\";"),
        format!("Dir::Etc::sourcelist \"{shown}/etc/sources.list\";"),
        "Dir::Etc::sourceparts \"/dev/null\";".into(),
        "Dir::Etc::main \"/dev/null\";".into(),
        "Dir::Etc::parts \"/dev/null\";".into(),
        "Dir::Etc::preferences \"/dev/null\";".into(),
        "Dir::Etc::preferencesparts \"/dev/null\";".into(),
        "APT::Install-Recommends \"false\";".into(),
        "APT::Sandbox::User \"root\";".into(),
        "APT::Architecture \"amd64\";".into(),
        "APT::Architectures { \"amd64\"; };".into(),
        "Acquire::Languages \"none\";".into(),
        "Acquire::Retries \"3\";".into(),
        SIGNED_LONG_AGO.into(),
    ];
    lines.extend(proxy_settings()?);
    let config = dir.join("apt.conf");
    fs::write(&config, lines.join("\n") + "\n").map_err(LabError::io(&config))?;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mirror_is_one_of_debian_s_own_packages() {
        let foreign = "'file:/srv/dists/bookworm/main/binary-amd64/Packages.xz' srv_Packages 0 \n\
                       'https://p.example.com/apt/dists/cloud-sdk-bookworm/main/binary-amd64/Packages' p_Packages 0 \n\
                       'https://d.example.com/linux/debian/dists/bookworm/stable/binary-amd64/Packages.xz' d_Packages 0 \n";
        assert_eq!(mirror_in(foreign), None);
        let own = "'http://m.example.org/debian/dists/trixie/InRelease' m_InRelease 0 \n\
                   'http://m.example.org/debian/dists/trixie/main/binary-amd64/Packages.xz' m_Packages 0 \n";
        assert_eq!(mirror_in(&format!("{foreign}{own}")).as_deref(), Some("http://m.example.org/debian"));
    }
}
