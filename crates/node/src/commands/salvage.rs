//! `salvage-volume WORK`: saves what is on a damaged volume before `xfs_repair` changes it. The entry point is [`salvage`].

use std::os::unix::fs::symlink;
use std::path::Path;
use std::{fs, io};

use super::image::{self, Replication};
use super::{Refusal, misuse, refuse, saved};
use crate::settings::Settings;
use crate::{files, log};

/// Saves the metadata files, or a block image if that fails for any reason, and prints the copy as `save-side` does. A copy of the files is
/// linked into the restore's directory `work`. That makes it a source of the restore, in case the repair removes files.
pub(super) fn salvage(settings: &Settings, work: &str) -> Result<String, Refusal> {
    if !Path::new(work).is_dir() {
        return misuse("salvage-volume: give the directory of a restore");
    }
    match saved::save_files(settings) {
        Ok((copy, report)) => match link_copy(&copy, Path::new(work)) {
            Ok(()) => Ok(report),
            Err(error) => refuse(format!("salvage-volume: {work} cannot be written: {error}")),
        },
        Err(why) => {
            log(&format!("salvage-volume: the files cannot be saved ({why}): saving a block image"));
            let image = image::save_image(settings, Replication::MayBeConnected);
            image.or_else(|image| refuse(format!("salvage-volume: neither the files ({why}) nor a block image ({image}) can be saved")))
        }
    }
}

/// The link is named after the copy's content, so a run that is repeated after the repair adds a link and replaces none.
fn link_copy(copy: &Path, work: &Path) -> io::Result<()> {
    let link = work.join(format!("volume-{}", copy.file_name().unwrap_or_default().to_string_lossy()));
    if fs::read_link(&link).ok().as_deref() != Some(copy) {
        symlink(copy, &link)?;
    }
    files::sync_name(&link)
}
