//! Installed packages among those mfsctl cares about, imported rpm keys, and what an interrupted install left.

use std::collections::BTreeMap;

use super::{FactError, Question, release};
use crate::remote::shell;

const NAME: &str = "packages";
/// First comment of the policy-rc.d that keeps daemons from starting while packages are installed.
pub const POLICY_MARK: &str = "# mfsctl: no daemon starts while packages are installed";
/// Both forms of sources.list(5), without mfsctl's own list.
const SOURCES: &str = r#"set --
for f in /etc/apt/sources.list /etc/apt/sources.list.d/*.list /etc/apt/sources.list.d/*.sources; do
  [ ! -f "$f" ] || [ "${f##*/}" = mfsctl-moosefs.list ] || set -- "$@" "$f"
done
awk '$1 ~ /^(deb|URIs:|Suites:|Components:|Enabled:)$/ { gsub("//[^/ ]*@", "//"); sub("[#|].*", ""); print "source|" FILENAME "|" $0 }' "$@" </dev/null"#;

/// What stands at /usr/sbin/policy-rc.d.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Policy {
    /// Nothing.
    #[default]
    None,
    /// Left behind by an interrupted install of ours.
    Stale,
    /// Somebody else's.
    Foreign,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Packages {
    /// Versions of the fully installed packages, of those asked for: `3.0.117-1`; on rpm systems `VERSION-RELEASE`.
    pub installed: BTreeMap<String, String>,
    /// Packages that the administrator holds back (`apt-mark hold`) and that are not installed.
    pub held: Vec<String>,
    /// Keys imported into rpm, as `KEYID-TIME`, both hexadecimal (`rpm -q gpg-pubkey`).
    pub rpm_keys: Vec<String>,
    /// policy-rc.d.
    pub policy: Policy,
    /// The words in the host's own lists of apt sources, by file; URLs are without logins.
    pub sources: BTreeMap<String, Vec<String>>,
}

impl Packages {
    pub fn version(&self, name: &str) -> Option<&str> {
        self.installed.get(name).map(String::as_str)
    }

    /// Whether a mount's own options count before those of mfsmount.cfg: up to MooseFS 3 that file beats them (mfsmount.c, `main`).
    pub fn mounts_by_own_options(&self) -> bool {
        self.version("moosefs-client").is_some_and(|version| release::upstream(version).starts_with("4."))
    }

    pub fn has(&self, name: &str) -> bool {
        self.installed.contains_key(name)
    }
}

/// Asks for packages by name; two processes.
pub fn ask(names: &[String]) -> Question {
    let names = if names.is_empty() { "mfsctl-none".to_owned() } else { shell::join(names) };
    let script = format!(
        "if command -v dpkg-query >/dev/null 2>&1 && [ -e /var/lib/dpkg/status ] && [ ! -e /etc/redhat-release ]; then\n\
         dpkg-query -W -f '${{Package}}|${{Version}}|${{Status}}\\n' {names} 2>/dev/null\n\
         {SOURCES}\n\
         else\n\
         rpm -q --qf '%{{NAME}}|%{{VERSION}}-%{{RELEASE}}|rpm\\n' gpg-pubkey {names} 2>/dev/null\n\
         fi\n\
         if [ -e /usr/sbin/policy-rc.d ]; then\n\
         {{ read -r _; read -r line; }} </usr/sbin/policy-rc.d\n\
         [ \"$line\" = '{POLICY_MARK}' ] && echo 'policy|stale' || echo 'policy|foreign'\n\
         fi\n\
         :\n"
    );
    Question { name: NAME.to_owned(), script }
}

pub fn parse(answer: &str) -> Result<Packages, FactError> {
    let mut packages = Packages::default();
    for line in answer.lines() {
        let fields: Vec<&str> = line.split('|').collect();
        match fields[..] {
            ["policy", "stale"] => packages.policy = Policy::Stale,
            ["policy", _] => packages.policy = Policy::Foreign,
            ["source", file, words] => {
                packages.sources.entry(file.to_owned()).or_default().extend(words.split_whitespace().map(str::to_owned))
            }
            ["gpg-pubkey", key, "rpm"] => packages.rpm_keys.push(key.to_owned()),
            [name, version, "rpm"] => {
                packages.installed.insert(name.to_owned(), version.to_owned());
            }
            // dpkg's status is three words (dpkg-query(1)): wanted, error flag, state.
            [name, version, status] => match status.split(' ').collect::<Vec<_>>()[..] {
                [_, "ok", "installed" | "triggers-pending" | "triggers-awaited"] => {
                    packages.installed.insert(name.to_owned(), version.to_owned());
                }
                ["hold", _, "not-installed" | "config-files"] => packages.held.push(name.to_owned()),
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
    use crate::fact::testing::{Folder, printed};

    fn of(text: &str) -> Packages {
        parse(text).unwrap()
    }

    #[test]
    fn dpkg() {
        let packages = of("drbd-utils|9.22.0-1|install ok installed\nkeepalived|1:2.2.7-1+b2|hold ok installed\n\
                           moosefs-cli||unknown ok not-installed\nmoosefs-cgi|3.0.117-1|deinstall ok config-files\n\
                           moosefs-master|3.0.117-1|install ok half-configured\nlvm2||hold ok not-installed\npolicy|stale\n");
        assert_eq!(packages.version("drbd-utils"), Some("9.22.0-1"));
        assert_eq!(packages.version("keepalived"), Some("1:2.2.7-1+b2"));
        assert_eq!(packages.version("moosefs-cgi"), None);
        assert_eq!(packages.version("moosefs-master"), None);
        assert_eq!((packages.held, packages.policy), (vec!["lvm2".to_owned()], Policy::Stale));
    }

    #[test]
    fn rpm() {
        let packages =
            of("gpg-pubkey|f4a80eb5-53a7ff4b|rpm\npackage moosefs-cli is not installed\nmoosefs-master|3.0.97-1.rhsystemd|rpm\n");
        assert_eq!(packages.version("moosefs-master"), Some("3.0.97-1.rhsystemd"));
        assert_eq!((packages.rpm_keys, packages.policy), (vec!["f4a80eb5-53a7ff4b".to_owned()], Policy::None));
    }

    #[test]
    fn a_malformed_line_is_an_error() {
        assert!(parse("a|b|c|d\n").is_err());
        assert!(parse("a|b|one two\n").is_err());
    }

    #[test]
    fn the_question_works_here() {
        let names = vec!["dpkg".to_owned(), "no-such-package".to_owned()];
        let packages = of(&printed(&ask(&names).script));
        assert!(packages.version("dpkg").is_some() && packages.version("no-such-package").is_none());
    }

    #[test]
    fn the_sources_of_others_are_told_without_their_logins() {
        let dir = Folder::with(&[
            ("sources.list.d/a.list", "# deb http://old/ x main\ndeb [arch=amd64] https://me:secret@mirror/debian bookworm main # ours\n"),
            ("sources.list.d/b.sources", "Types: deb\nSuites: trixie\nURIs: http://other/\n"),
            ("sources.list.d/b.list.save", "deb http://old/ x main\n"),
            ("sources.list.d/mfsctl-moosefs.list", "deb http://ours/ x main\n"),
        ]);
        let packages = of(&printed(&SOURCES.replace("/etc/apt", &dir.to_string())));
        let told: Vec<String> = packages.sources.values().map(|words| words.join(" ")).collect();
        assert_eq!(told, ["deb [arch=amd64] https://mirror/debian bookworm main", "Suites: trixie URIs: http://other/"]);
    }
}
