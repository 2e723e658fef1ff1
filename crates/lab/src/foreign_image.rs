//! Provides the lab's packages to machines that boot another Debian image than the lab's. The entry
//! point is [`ensure_repository_for_image`].

use std::path::{Path, PathBuf};

use super::LabDirs;
use super::cache::BuildCache;
use super::debian::DebianSuite;
use super::error::Result;
use super::image::DiskImage;
use super::progress::ignore_progress;
use super::repository::ensure_repository;

/// Returns the directory of a cached repository with everything that provisioning installs on the
/// image `disk`. `dpkg_status` is a copy of the image's dpkg status file.
pub fn ensure_repository_for_image(
    dirs: &LabDirs,
    suite: DebianSuite,
    disk: &Path,
    dpkg_status: &Path,
) -> Result<PathBuf> {
    let image = DiskImage { disk: disk.to_owned(), dpkg_status: dpkg_status.to_owned() };
    ensure_repository(&BuildCache::new(dirs.cache.clone()), suite, &image, &ignore_progress)
}
