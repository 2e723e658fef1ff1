//! Determines which releases of `mfsmaster` can read the metadata and changelogs that another
//! release wrote. The entry point is [`can_take_over_from`].

use crate::protocol::ReleaseVersion;

/// Extracts the upstream version from a package version: `3.0.97` from `1:3.0.97-1.rhsystemd`, and
/// `219.0.0` from `219-78.el7`. Returns `None` if it is not numeric.
pub fn parse_package_version(package: &str) -> Option<ReleaseVersion> {
    let upstream = package.split_once(':').map_or(package, |(_, rest)| rest);
    let upstream = upstream.split(['-', '+', '~']).next().unwrap_or_default();
    let mut numbers = upstream.split('.');
    let major = numbers.next()?.parse().ok()?;
    let mut next = || numbers.next().map_or(Ok(0), str::parse).ok();
    Some(ReleaseVersion::new(major, next()?, next()?))
}

/// The releases since which mfsmaster saves metadata that no earlier release can read, because a
/// section got a higher version (`…_store(NULL)` in its sources). No sources of version 4 before
/// 4.56.5 are available.
const METADATA_FORMAT_CHANGES: &[(u16, u8, u8)] = &[
    (3, 0, 0),
    (3, 0, 32),
    (3, 0, 72),
    (3, 0, 75),
    (3, 0, 90),
    (3, 0, 98),
    (3, 0, 112),
    (4, 0, 0),
    (4, 57, 0),
];
/// The further releases since which mfsmaster writes changes that no earlier release can read
/// (mfsmaster/restore.c): LENGTH, EMPTYTRASH, EMPTYSUSTAINED and, twice, ATTR with one more number,
/// SETVERSION, and FREEINODES with a delay.
const CHANGELOG_FORMAT_CHANGES: &[(u16, u8, u8)] =
    &[(2, 0, 89), (3, 0, 63), (3, 0, 88), (3, 0, 92), (3, 0, 94), (3, 0, 114), (3, 0, 116)];

/// Returns whether none of `releases` is newer than `reader` and at most as new as `writer`.
fn has_no_release_between(
    releases: &[(u16, u8, u8)],
    reader: ReleaseVersion,
    writer: ReleaseVersion,
) -> bool {
    releases
        .iter()
        .map(|(major, minor, patch)| ReleaseVersion::new(*major, *minor, *patch))
        .all(|since| reader >= since || writer < since)
}

/// Returns whether a master of version `reader` can read metadata that a master of version `writer`
/// saved.
pub fn can_read_metadata_of(reader: ReleaseVersion, writer: ReleaseVersion) -> bool {
    has_no_release_between(METADATA_FORMAT_CHANGES, reader, writer)
}

/// Returns whether a master of version `successor` can take over after a master of version
/// `crashed` has crashed. That requires reading both its metadata and its changelogs.
pub fn can_take_over_from(successor: ReleaseVersion, crashed: ReleaseVersion) -> bool {
    can_read_metadata_of(successor, crashed)
        && has_no_release_between(CHANGELOG_FORMAT_CHANGES, successor, crashed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upstream_version_is_extracted_from_package_version() {
        for (package, version) in [
            ("1:2.2.7-1+b2", (2, 2, 7)),
            ("2.2.8-3.el9", (2, 2, 8)),
            ("219-78.el7", (219, 0, 0)),
            ("2.1~rc1", (2, 1, 0)),
        ] {
            assert_eq!(
                parse_package_version(package),
                Some(ReleaseVersion::new(version.0, version.1, version.2)),
                "{package}"
            );
        }
        assert_eq!(parse_package_version("nonsense"), None);
        assert_eq!(parse_package_version(""), None);
    }

    #[test]
    fn format_changes_make_older_masters_incompatible() {
        for (own, later, reads, follows) in [
            ("2.0.88-1", "2.0.91-1", true, false),
            ("2.0.89-1", "2.0.91-1", true, true),
            ("3.0.91-1", "3.0.97-1.rhsystemd", true, false),
            ("3.0.92-1", "3.0.97-1", true, false),
            ("3.0.94-1", "3.0.97-1", true, true),
            ("3.0.97-1", "3.0.118-1", false, false),
            ("3.0.98-1", "3.0.111-1", true, true),
            ("3.0.115-1", "3.0.118-1", true, false),
            ("3.0.116-1", "3.0.118-1", true, true),
            ("3.0.118-1", "4.56.5-1", false, false),
            ("4.56.6-1", "4.57.0-1", false, false),
            ("4.57.0-1", "4.59.2-1", true, true),
            ("4.59.2-1", "4.56.5-1", true, true),
        ] {
            let old = parse_package_version(own).unwrap();
            let new = parse_package_version(later).unwrap();
            assert_eq!(
                (can_read_metadata_of(old, new), can_take_over_from(old, new)),
                (reads, follows),
                "{own} {later}"
            );
        }
    }
}
