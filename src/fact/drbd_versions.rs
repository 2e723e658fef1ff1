//! Which releases of DRBD's kernel module can replicate with each other, according to what each
//! accepts in the handshake (`drbd_do_features`). The entry point is [`can_replicate`].

use super::release::{compare_versions, upstream_version};

/// An inclusive range of DRBD releases, as its first and last version.
pub type DrbdReleaseRange = [&'static str; 2];

/// Pairs of ranges in which no release of one range can connect to a release of the other.
const INCOMPATIBLE_RANGES: &[(DrbdReleaseRange, DrbdReleaseRange)] = &[
    (["8", "8.99"], ["9.1.0", "9.1.7"]),
    (["9.0.0", "9.0.25"], ["9.1.23", "9.1.99"]),
    (["9.0.0", "9.0.25"], ["9.2.12", "99"]),
    (["9.2.0", "9.2.2"], ["9.2.17", "9.2.99"]),
    (["9.2.0", "9.2.2"], ["9.3.1", "99"]),
];

/// Advice to the operator whose masters have incompatible releases.
pub const INCOMPATIBILITY_REMEDY: &str = "install a release that replicates with the older one, \
                                          and boot it, the standby first: 9.1.8 or later after \
                                          8.4, 9.0.32 after an earlier 9.0, 9.2.16 after 9.2.0 to \
                                          9.2.2";

/// Returns whether the upstream part of `version` lies between `first` and `last`, inclusive.
fn is_in_release_range(version: &str, [first, last]: DrbdReleaseRange) -> bool {
    compare_versions(first, upstream_version(version)).is_le()
        && compare_versions(upstream_version(version), last).is_le()
}

/// Returns the ranges of DRBD releases that cannot replicate with `version`.
pub fn incompatible_releases(version: &str) -> impl Iterator<Item = DrbdReleaseRange> {
    INCOMPATIBLE_RANGES
        .iter()
        .flat_map(|&(a, b)| [(a, b), (b, a)])
        .filter(|(own, _)| is_in_release_range(version, *own))
        .map(|(_, others)| others)
}

/// Returns whether two DRBD module versions can replicate with each other.
pub fn can_replicate(left: &str, right: &str) -> bool {
    !incompatible_releases(left).any(|releases| is_in_release_range(right, releases))
}

/// Returns a message about the first two modules on different masters that cannot replicate, or
/// `None` if all are compatible. Each master is given as its name and the versions that it runs or
/// would load.
pub fn describe_incompatibility<'a>(
    masters: impl IntoIterator<Item = (&'a str, [Option<&'a str>; 2])>,
) -> Option<String> {
    let all: Vec<_> = masters
        .into_iter()
        .flat_map(|(name, modules)| modules.into_iter().flatten().map(move |m| (name, m)))
        .collect();
    let mut pairs = all.iter().flat_map(|one| all.iter().map(move |other| (one, other)));
    let ((here, one), (there, other)) =
        pairs.find(|(one, other)| one.0 != other.0 && !can_replicate(one.1, other.1))?;
    Some(format!("DRBD {one} on {here} and {other} on {there} do not replicate with each other"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_that_refuse_each_other() {
        for (one, other, compatible) in [
            ("8.4.11", "8.4.7", true),
            ("8.4.11", "9.0.32-1", true),
            ("9.1.7", "8.4.11", false),
            ("8.4.11", "9.1.8", true),
            ("8.4.11", "9.3.3", true),
            ("9.0.25-1", "9.1.22", true),
            ("9.1.23", "9.0.25-1", false),
            ("9.0.26-1", "9.1.23", true),
            ("9.0.25", "9.2.11", true),
            ("9.0.25", "9.2.12", false),
            ("9.0.25", "9.3.0", false),
            ("9.2.16", "9.3.3", true),
            ("9.2.2", "9.2.16", true),
            ("9.2.2", "9.2.17", false),
            ("9.2.0", "9.3.0", true),
            ("9.2.0", "9.3.1", false),
            ("9.2.3", "9.3.3", true),
            ("9.1.23", "9.3.3", true),
        ] {
            assert_eq!(
                (can_replicate(one, other), can_replicate(other, one)),
                (compatible, compatible),
                "{one} and {other}"
            );
        }
    }
}
