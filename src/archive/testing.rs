//! Helpers for tests of backups and support bundles, such as [`unpack_bundle`].

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

pub use backup::testing::*;

/// Returns the contents of a support bundle's files, by path.
pub fn unpack_bundle(path: &Path) -> BTreeMap<String, String> {
    let mut archive =
        tar::Archive::new(flate2::read::GzDecoder::new(fs::File::open(path).unwrap()));
    let entries = archive.entries().unwrap().map(Result::unwrap);
    entries
        .map(|mut entry| {
            (
                entry.path().unwrap().display().to_string(),
                std::io::read_to_string(&mut entry).unwrap(),
            )
        })
        .collect()
}
