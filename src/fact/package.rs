//! Probes the installed packages that matter to mfsctl, the imported rpm keys, and what an
//! interrupted installation left behind. The entry points are [`package_probe`] and
//! [`parse_packages`].

use std::collections::BTreeMap;

use remote::shell;

use super::{FactError, ShellProbe, release};

const NAME: &str = "packages";
/// First comment of the policy-rc.d that keeps daemons from starting while packages are installed.
pub const POLICY_MARKER: &str = "# mfsctl: no daemon starts while packages are installed";
/// Shell that prints the host's apt sources in both formats of sources.list(5), without mfsctl's
/// own list.
const APT_SOURCES_SCRIPT: &str = include_str!("package/apt_sources.sh");
const POLICY_SCRIPT: &str = include_str!("package/policy.sh");

/// Whether /usr/sbin/policy-rc.d exists, and who created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PolicyRcState {
    /// Nothing.
    #[default]
    None,
    /// Left behind by an interrupted installation by mfsctl.
    Stale,
    /// Not created by mfsctl.
    Foreign,
}

/// A host's installed packages and the state of its package manager.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PackageFacts {
    /// The versions of those probed packages that are fully installed: `3.0.117-1`, or
    /// `VERSION-RELEASE` on rpm systems.
    pub installed: BTreeMap<String, String>,
    /// Packages that the administrator holds back (`apt-mark hold`) and that are not installed.
    pub held: Vec<String>,
    /// Keys imported into rpm, as `KEYID-TIME`, both hexadecimal (`rpm -q gpg-pubkey`).
    pub rpm_keys: Vec<String>,
    /// policy-rc.d.
    pub policy: PolicyRcState,
    /// The words in the host's own lists of apt sources, by file; URLs are without logins.
    pub sources: BTreeMap<String, Vec<String>>,
}

impl PackageFacts {
    /// Returns the installed version of the package `name`.
    pub fn version(&self, name: &str) -> Option<&str> {
        self.installed.get(name).map(String::as_str)
    }

    /// Returns whether a mount's own options take precedence over mfsmount.cfg, as they do with a
    /// MooseFS 4 client. Up to MooseFS 3 the file wins (mfsmount.c, `main`).
    pub fn mount_options_override_config(&self) -> bool {
        self.version("moosefs-client")
            .is_some_and(|version| release::upstream_version(version).starts_with("4."))
    }

    pub fn is_installed(&self, name: &str) -> bool {
        self.installed.contains_key(name)
    }
}

/// Builds the probe for the packages with these names, the apt sources or rpm keys, and
/// policy-rc.d. It starts two processes.
pub fn package_probe(names: &[String]) -> ShellProbe {
    let names = if names.is_empty() { "mfsctl-none".to_owned() } else { shell::shell_join(names) };
    let script = format!(
        "if command -v dpkg-query >/dev/null 2>&1 && [ -e /var/lib/dpkg/status ] && [ ! -e \
         /etc/redhat-release ]; then\n\
         dpkg-query -W -f '${{Package}}|${{Version}}|${{Status}}\\n' {names} 2>/dev/null\n\
         {APT_SOURCES_SCRIPT}\n\
         else\n\
         rpm -q --qf '%{{NAME}}|%{{VERSION}}-%{{RELEASE}}|rpm\\n' gpg-pubkey {names} 2>/dev/null\n\
         fi\n\
         policy_marker='{POLICY_MARKER}'\n\
         {POLICY_SCRIPT}"
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`package_probe`].
pub fn parse_packages(output: &str) -> Result<PackageFacts, FactError> {
    let mut packages = PackageFacts::default();
    for line in output.lines() {
        let fields: Vec<&str> = line.split('|').collect();
        match fields[..] {
            ["policy", "stale"] => packages.policy = PolicyRcState::Stale,
            ["policy", _] => packages.policy = PolicyRcState::Foreign,
            ["source", file, words] => packages
                .sources
                .entry(file.to_owned())
                .or_default()
                .extend(words.split_whitespace().map(str::to_owned)),
            ["gpg-pubkey", key, "rpm"] => packages.rpm_keys.push(key.to_owned()),
            [name, version, "rpm"] => {
                packages.installed.insert(name.to_owned(), version.to_owned());
            }
            // dpkg's status is three words (dpkg-query(1)): wanted, error flag, state.
            [name, version, status] => match status.split(' ').collect::<Vec<_>>()[..] {
                [_, "ok", "installed" | "triggers-pending" | "triggers-awaited"] => {
                    packages.installed.insert(name.to_owned(), version.to_owned());
                }
                ["hold", _, "not-installed" | "config-files"] => {
                    packages.held.push(name.to_owned())
                }
                [_, _, _] => {}
                _ => return Err(FactError::new(NAME, "three words of status", status)),
            },
            // "package xyz is not installed", in whatever language.
            [_] => {}
            _ => return Err(FactError::new(NAME, "NAME|VERSION|STATUS", line)),
        }
    }
    Ok(packages)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    fn parse_ok(text: &str) -> PackageFacts {
        parse_packages(text).unwrap()
    }

    #[test]
    fn parses_dpkg_output() {
        let packages = parse_ok(
            "drbd-utils|9.22.0-1|install ok installed\n\
             keepalived|1:2.2.7-1+b2|hold ok installed\n\
             moosefs-cli||unknown ok not-installed\n\
             moosefs-cgi|3.0.117-1|deinstall ok config-files\n\
             moosefs-master|3.0.117-1|install ok half-configured\n\
             lvm2||hold ok not-installed\n\
             policy|stale\n",
        );

        assert_eq!(packages.version("drbd-utils"), Some("9.22.0-1"));
        assert_eq!(packages.version("keepalived"), Some("1:2.2.7-1+b2"));
        assert_eq!(packages.version("moosefs-cgi"), None);
        assert_eq!(packages.version("moosefs-master"), None);
        assert_eq!(
            (packages.held, packages.policy),
            (vec!["lvm2".to_owned()], PolicyRcState::Stale)
        );
    }

    #[test]
    fn parses_rpm_output() {
        let packages = parse_ok(
            "gpg-pubkey|f4a80eb5-53a7ff4b|rpm\n\
             package moosefs-cli is not installed\n\
             moosefs-master|3.0.97-1.rhsystemd|rpm\n",
        );
        assert_eq!(packages.version("moosefs-master"), Some("3.0.97-1.rhsystemd"));
        assert_eq!(
            (packages.rpm_keys, packages.policy),
            (vec!["f4a80eb5-53a7ff4b".to_owned()], PolicyRcState::None)
        );
    }

    #[test]
    fn a_malformed_line_is_an_error() {
        assert!(parse_packages("a|b|c|d\n").is_err());
        assert!(parse_packages("a|b|one two\n").is_err());
    }

    #[test]
    fn probe_runs_on_this_machine() {
        let names = vec!["dpkg".to_owned(), "no-such-package".to_owned()];
        let packages = parse_ok(&run_shell(&package_probe(&names).script));
        assert!(
            packages.version("dpkg").is_some() && packages.version("no-such-package").is_none()
        );
    }

    #[test]
    fn foreign_apt_sources_are_reported_without_credentials() {
        let dir = FakeNodeDir::with_files(&[
            (
                "sources.list.d/a.list",
                "# deb http://old/ x main\n\
                 deb [arch=amd64] https://me:secret@mirror/debian bookworm main # ours\n",
            ),
            ("sources.list.d/b.sources", "Types: deb\nSuites: trixie\nURIs: http://other/\n"),
            ("sources.list.d/b.list.save", "deb http://old/ x main\n"),
            ("sources.list.d/mfsctl-moosefs.list", "deb http://ours/ x main\n"),
        ]);

        let packages =
            parse_ok(&run_shell(&APT_SOURCES_SCRIPT.replace("/etc/apt", &dir.to_string())));
        let sources: Vec<String> = packages.sources.values().map(|words| words.join(" ")).collect();
        assert_eq!(
            sources,
            [
                "deb [arch=amd64] https://mirror/debian bookworm main",
                "Suites: trixie URIs: http://other/"
            ]
        );
    }
}
