//! Classifies the files of a metadata directory by their names. The entry point is
//! [`MetadataFileKind::from_name`].
//!
//! The names come from mfsmaster(8), mfsmetalogger(8), and the directories of masters 3.0.117 and
//! 4.59.2.

/// The role of a file in a metadata directory, according to its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MetadataFileKind {
    /// `metadata.mfs`: written by a master that stopped cleanly.
    Current,
    /// `metadata.mfs.back` (0) and `metadata.mfs.back.N`: the latest and earlier saves of a running
    /// master.
    Back(u32),
    /// `metadata_ml.mfs.back` (0) and `metadata_ml.mfs.back.N`: a metalogger's downloads.
    MetaloggerBack(u32),
    /// `metadata.mfs.emergency`: saved elsewhere because the directory was not writable.
    Emergency,
    /// `metadata.mfs.empty` from the packages: an empty file system that mfsmaster accepts as
    /// metadata.
    Empty,
    /// Any other `metadata*` file, such as a download in progress. mfsmaster examines these too.
    Stray,
    /// `metadata.crc`: checksums beside the metadata, not needed to read it.
    Checksums,
    /// `changelog.N.mfs`: a master's changes. Number 0 is being written, and becomes number 1 at
    /// each full hour.
    Changelog(u32),
    /// `changelog_ml.N.mfs`: the changes that a metalogger received.
    MetaloggerChangelog(u32),
    /// `changelog_ml_back.N.mfs`: the master's own changelogs as they were when the metadata was
    /// downloaded.
    MetaloggerChangelogBack(u32),
    Other,
}

impl MetadataFileKind {
    /// Classifies a file by its name, which must not include a directory.
    pub fn from_name(name: &str) -> Self {
        let number = |text: &str| {
            text.parse::<u32>().ok().filter(|_| text.bytes().all(|b| b.is_ascii_digit()))
        };
        let log = |prefix: &str| name.strip_prefix(prefix)?.strip_suffix(".mfs").and_then(number);
        let back = |prefix: &str| match name.strip_prefix(prefix)? {
            "" => Some(0),
            rest => number(rest.strip_prefix('.')?),
        };
        let numbered = [
            log("changelog.").map(Self::Changelog),
            log("changelog_ml.").map(Self::MetaloggerChangelog),
            log("changelog_ml_back.").map(Self::MetaloggerChangelogBack),
            back("metadata.mfs.back").map(Self::Back),
            back("metadata_ml.mfs.back").map(Self::MetaloggerBack),
        ];

        if let Some(kind) = numbered.into_iter().flatten().next() {
            return kind;
        }
        match name {
            "metadata.mfs" => Self::Current,
            "metadata.mfs.emergency" => Self::Emergency,
            _ if name.starts_with("metadata.mfs.emergency.aside-") => Self::Emergency,
            "metadata.mfs.empty" => Self::Empty,
            "metadata.crc" => Self::Checksums,
            _ if name.starts_with("metadata") => Self::Stray,
            _ => Self::Other,
        }
    }

    /// Returns whether this is a metadata file that a restore may start from.
    pub fn is_restore_base(self) -> bool {
        matches!(self, Self::Current | Self::Back(_) | Self::MetaloggerBack(_) | Self::Emergency)
    }

    /// Returns whether this is a changelog of a master or of a metalogger.
    pub fn is_changelog(self) -> bool {
        matches!(
            self,
            Self::Changelog(_) | Self::MetaloggerChangelog(_) | Self::MetaloggerChangelogBack(_)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_file_names_are_classified() {
        for (name, kind) in [
            ("metadata.mfs", MetadataFileKind::Current),
            ("metadata.mfs.back", MetadataFileKind::Back(0)),
            ("metadata.mfs.back.1", MetadataFileKind::Back(1)),
            ("metadata.mfs.back.tmp", MetadataFileKind::Stray),
            ("metadata.mfs.empty", MetadataFileKind::Empty),
            ("metadata.mfs.emergency", MetadataFileKind::Emergency),
            ("metadata.mfs.emergency.aside-20260101T000000", MetadataFileKind::Emergency),
            ("metadata_ml.mfs.back.3", MetadataFileKind::MetaloggerBack(3)),
            ("metadata_ml.tmp", MetadataFileKind::Stray),
            ("metadata.crc", MetadataFileKind::Checksums),
            ("changelog.0.mfs", MetadataFileKind::Changelog(0)),
            ("changelog.49.mfs", MetadataFileKind::Changelog(49)),
            ("changelog_ml.1.mfs", MetadataFileKind::MetaloggerChangelog(1)),
            ("changelog_ml_back.0.mfs", MetadataFileKind::MetaloggerChangelogBack(0)),
            ("changelog.+1.mfs", MetadataFileKind::Other),
            ("changelog..mfs", MetadataFileKind::Other),
            ("changelog.0.mfs.bak", MetadataFileKind::Other),
            ("sessions.mfs", MetadataFileKind::Other),
            ("stats.mfs", MetadataFileKind::Other),
        ] {
            assert_eq!(MetadataFileKind::from_name(name), kind, "{name}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_name_has_a_kind(name in "(metadata|changelog)?.{0,20}") {
            let kind = MetadataFileKind::from_name(&name);
            proptest::prop_assert!(!(kind.is_restore_base() && kind.is_changelog()));
        }
    }
}
