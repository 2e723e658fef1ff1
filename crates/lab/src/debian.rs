//! Fetches Debian packages through the host's mirror and proxy, without changing the host's apt
//! state. The entry point is [`write_private_apt_config`].

use std::path::Path;
use std::{fmt, fs};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::error::{LabError, Result};
use super::host_command::HostCommand;

/// A Debian release the nodes can run, with its own MooseFS, keepalived, systemd and OpenSSH.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum DebianSuite {
    /// Debian 11, with MooseFS 3.0.115
    Bullseye,
    /// Debian 12, with MooseFS 3.0
    #[default]
    Bookworm,
    /// Debian 13, with MooseFS 4.57
    Trixie,
    /// Debian's next release, with MooseFS 4.59 or later
    Forky,
}

impl DebianSuite {
    /// Returns the code name, as used in apt sources and in `VERSION_CODENAME`.
    pub fn codename(self) -> &'static str {
        match self {
            Self::Bullseye => "bullseye",
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
            Self::Forky => "forky",
        }
    }

    /// Returns the packages of MooseFS's web interface in this release, separated by spaces.
    pub(super) fn web_interface_packages(self) -> &'static str {
        match self {
            Self::Bullseye | Self::Bookworm | Self::Trixie => "moosefs-cgi moosefs-cgiserv",
            Self::Forky => "moosefs-gui",
        }
    }
}

impl fmt::Display for DebianSuite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.codename())
    }
}

pub const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// The apt setting that accepts an expired `Release` file. A snapshot mirror serves an old index,
/// whose signature is still checked.
pub const ACCEPT_EXPIRED_RELEASE: &str = "Acquire::Check-Valid-Until \"false\";";
const DEFAULT_MIRROR: &str = "http://deb.debian.org/debian";

/// Returns the URL of the Debian mirror that this host uses, or of Debian's default mirror if it
/// uses none. The mirror of any supported release will do, because a mirror carries all of them.
pub fn host_mirror_url() -> String {
    let files = HostCommand::new("apt-get")
        .args(["--print-uris", "update"])
        .run()
        .map(|output| output.stdout_text())
        .unwrap_or_default();
    parse_mirror_url(&files).unwrap_or_else(|| DEFAULT_MIRROR.to_owned())
}

/// Returns the first HTTP source in the output of `apt-get --print-uris update` that has the
/// component `main` of a supported release.
fn parse_mirror_url(uris: &str) -> Option<String> {
    uris.lines().find_map(|line| {
        let (mirror, file) = line.strip_prefix('\'')?.split_once("/dists/")?;
        let (suite, file) = file.split_once('/')?;
        (mirror.starts_with("http")
            && DebianSuite::from_str(suite, false).is_ok()
            && file.starts_with("main/"))
        .then(|| mirror.to_owned())
    })
}

/// Returns the host's apt proxy settings as lines for `apt.conf`. No other setting of the host's
/// apt is used.
pub fn host_proxy_settings() -> Result<Vec<String>> {
    let dump = HostCommand::new("apt-config").arg("dump").run()?.stdout_text();
    let is_proxy_setting = |l: &&str| {
        ["Acquire::http", "Acquire::https"].iter().any(|p| l.starts_with(p))
            && l.to_lowercase().contains("proxy")
    };
    Ok(dump.lines().filter(is_proxy_setting).map(str::to_owned).collect())
}

/// Writes a self-contained apt configuration below `dir` and returns its path, for use as
/// `APT_CONFIG`.
///
/// `status` is the dpkg status file that lists the packages to treat as installed. With this
/// configuration, apt neither reads nor writes the host's own apt files.
pub fn write_private_apt_config(
    dir: &Path,
    status: &Path,
    suite: DebianSuite,
) -> Result<std::path::PathBuf> {
    for sub in ["state/lists/partial", "cache/archives/partial", "log", "etc"] {
        let path = dir.join(sub);
        fs::create_dir_all(&path).map_err(LabError::io(&path))?;
    }

    let sources = format!("deb [signed-by={KEYRING}] {} {suite} main\n", host_mirror_url());
    let list = dir.join("etc/sources.list");
    fs::write(&list, sources).map_err(LabError::io(&list))?;
    let dir_text = dir.display();
    let mut lines = vec![
        format!("Dir::State \"{dir_text}/state\";"),
        format!("Dir::State::status \"{}\";", status.display()),
        format!("Dir::Cache \"{dir_text}/cache\";"),
        format!("Dir::Log \"{dir_text}/log\";"),
        format!("Dir::Etc::sourcelist \"{dir_text}/etc/sources.list\";"),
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
        ACCEPT_EXPIRED_RELEASE.into(),
    ];
    lines.extend(host_proxy_settings()?);

    let config = dir.join("apt.conf");
    fs::write(&config, lines.join("\n") + "\n").map_err(LabError::io(&config))?;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirror_detection_skips_third_party_sources() {
        let foreign = "'file:/srv/dists/bookworm/main/binary-amd64/Packages.xz' srv_Packages 0 \n\
                       'https://p.example.com/apt/dists/cloud-sdk-bookworm/main/binary-amd64/Packages' \
                       p_Packages 0 \n\
                       'https://d.example.com/linux/debian/dists/bookworm/stable/binary-amd64/Packages.xz' \
                       d_Packages 0 \n";
        assert_eq!(parse_mirror_url(foreign), None);
        let own = "'http://m.example.org/debian/dists/trixie/InRelease' m_InRelease 0 \n\
                   'http://m.example.org/debian/dists/trixie/main/binary-amd64/Packages.xz' \
                   m_Packages 0 \n";
        assert_eq!(
            parse_mirror_url(&format!("{foreign}{own}")).as_deref(),
            Some("http://m.example.org/debian")
        );
    }
}
