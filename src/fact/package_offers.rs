//! The versions of MooseFS's packages that a host can install. The entry point is
//! [`parse_package_offers`].

use std::collections::BTreeMap;

use super::FactError;
use super::release::{compare_versions, upstream_version};

const NAME: &str = "offers";

/// What a package source offers to one host, by package name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PackageOffers {
    offered: BTreeMap<String, Vec<String>>,
    /// The version that apt would choose among all of the host's sources. yum and dnf are told
    /// which version line to install, so they have none.
    preferred: BTreeMap<String, String>,
}

impl PackageOffers {
    /// Returns the versions of `package` that the source has.
    pub fn versions(&self, package: &str) -> &[String] {
        self.offered.get(package).map_or(&[], Vec::as_slice)
    }

    /// Returns the MooseFS releases from which an installation of `package` chooses.
    pub fn eligible_releases(&self, package: &str) -> Vec<&str> {
        match self.preferred.get(package) {
            Some(version) => vec![upstream_version(version)],
            None => self.versions(package).iter().map(|v| upstream_version(v)).collect(),
        }
    }

    /// Returns the release of `package` that would be installed for the version line `prefix`, such
    /// as `3.`, or `None` if the installation would fail.
    pub fn release_to_install(&self, package: &str, prefix: &str) -> Option<&str> {
        let of_line = self.eligible_releases(package).into_iter().filter(|r| r.starts_with(prefix));
        of_line.max_by(|left, right| compare_versions(left, right))
    }
}

/// Parses the output of `offered-versions.sh`.
pub fn parse_package_offers(output: &str) -> Result<PackageOffers, FactError> {
    let mut offers = PackageOffers::default();
    for line in output.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["offered", name, version] => {
                offers.offered.entry(name.to_owned()).or_default().push(version.to_owned());
            }
            ["preferred", name, version] => {
                offers.preferred.insert(name.to_owned(), version.to_owned());
            }
            _ => return Err(FactError::new(NAME, "a package and its version", line)),
        }
    }
    Ok(offers)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH_LINES: &str = "offered moosefs-master 3.0.118-1\n\
                              offered moosefs-master 3.0.99-1\n\
                              offered moosefs-master 4.57.5-1\n";

    #[test]
    fn rpm_installs_the_newest_release_of_the_line() {
        let offers = parse_package_offers(BOTH_LINES).unwrap();

        assert_eq!(offers.release_to_install("moosefs-master", "3."), Some("3.0.118"));
        assert_eq!(offers.release_to_install("moosefs-master", "2."), None);
        assert_eq!(offers.release_to_install("moosefs-client", "3."), None);
    }

    #[test]
    fn apt_installs_only_the_version_that_it_prefers() {
        let output = format!("{BOTH_LINES}preferred moosefs-master 4.57.5-1\n");
        let offers = parse_package_offers(&output).unwrap();

        assert_eq!(offers.release_to_install("moosefs-master", "4."), Some("4.57.5"));
        assert_eq!(offers.release_to_install("moosefs-master", "3."), None);
    }

    #[test]
    fn other_output_is_an_error() {
        assert!(parse_package_offers("E: Unable to parse package file").is_err());
    }
}
