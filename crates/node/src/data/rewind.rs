//! Keeps the mounts of a history that was given up away from the one that continues. Start with
//! [`publish_mount_token`], and see `docs/develop/mounts.md`.
//!
//! Whatever gives up changes leaves a marker. The next start then expires all sessions, skips the
//! chunk IDs, and replaces the mount token. mfsmaster's library refuses every other token.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use group_commit::control::{MOUNT_TOKEN_FILE, STALE_MOUNTS_DIRECTORY};
use node_files::{StateFile, ha};

use crate::host::files;
use crate::log_message;
use crate::settings::HaSettings;

/// The markers on the node. The second one is used if the system disk cannot be written.
const NODE_MARKERS: [StateFile; 2] = [ha::REWOUND, ha::RUNTIME_REWOUND];

/// Records that this node's next start gives up changes.
pub fn mark_node(settings: &HaSettings) -> Result<(), String> {
    let [persistent, runtime] = NODE_MARKERS.map(|marker| settings.path_of(marker));
    files::write_durably(&persistent, "")
        .or_else(|_| fs::write(&runtime, ""))
        .map_err(|error| format!("cannot write {}: {error}", persistent.display()))
}

/// Returns whether this node's next start gives up changes.
pub fn is_node_marked(settings: &HaSettings) -> bool {
    NODE_MARKERS.iter().any(|marker| files::may_exist(&settings.path_of(*marker)))
}

/// Withdraws [`mark_node`]. A marker that stays costs one more remount, and no data.
pub fn unmark_node(settings: &HaSettings) {
    for marker in NODE_MARKERS {
        let _ = files::remove_if_exists(&settings.path_of(marker));
    }
}

/// Records on the mounted volume that the next start on either master gives up changes.
pub fn mark_volume(settings: &HaSettings) -> Result<(), String> {
    write_to_volume(&settings.path_of(ha::VOLUME_REWOUND), "")
}

/// Passes this node's marker on to the mounted volume, where it also reaches the peer.
pub fn move_marker_to_volume(settings: &HaSettings) -> Result<(), String> {
    if is_node_marked(settings) {
        mark_volume(settings)?;
        unmark_node(settings);
    }
    Ok(())
}

/// Returns whether the mounted volume has the marker.
pub fn is_pending(settings: &HaSettings) -> bool {
    files::may_exist(&settings.path_of(ha::VOLUME_REWOUND))
}

/// Returns whether the mounted volume was ever rewound, so that mfsmaster needs the library.
pub fn has_mount_token(settings: &HaSettings) -> bool {
    files::may_exist(&settings.path_of(ha::MOUNT_TOKEN))
}

fn write_to_volume(path: &Path, text: &str) -> Result<(), String> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| files::write_durably(path, text))
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Completes a pending rewind, and tells the library which mounts to admit. `user` is mfsmaster's.
///
/// # Errors
/// The token cannot be read or written, so mfsmaster would admit stale mounts.
pub fn publish_mount_token(
    settings: &HaSettings,
    metadata_id: u64,
    user: u32,
) -> Result<(), String> {
    let path = settings.path_of(ha::MOUNT_TOKEN);
    if is_pending(settings) {
        let token = files::random_number().map_err(|error| format!("no random number: {error}"))?;
        write_to_volume(&path, &format!("{token:016x}"))?;

        let marker = settings.path_of(ha::VOLUME_REWOUND);
        files::remove_if_exists(&marker)
            .and_then(|()| files::sync_parent_directory(&marker))
            .map_err(|error| format!("cannot remove {}: {error}", marker.display()))?;
        log_message("metadata: changes were given up, so every client must mount again");
    }

    let stored = files::read_optional(&path).map_err(|error| error.to_string());
    let parse = |text: String| u64::from_str_radix(text.trim(), 16).map_err(|e| e.to_string());
    let token = stored.and_then(|text| text.map(parse).transpose()).map_err(|reason| {
        format!(
            "cannot read {}: {reason}: create {} to replace it, after which every client must \
             mount again",
            path.display(),
            settings.path_of(ha::VOLUME_REWOUND).display()
        )
    })?;

    // Before the first rewind, a full /run is no reason to refuse the start.
    match write_library_files(settings, metadata_id, token.unwrap_or(metadata_id), user) {
        Err(error) if token.is_some() => {
            Err(format!("cannot write to {}: {error}", settings.run_dir.display()))
        }
        _ => Ok(()),
    }
}

/// Creates the directory that the library opens at mfsmaster's start, and returns it.
pub fn create_library_directory(settings: &HaSettings) -> io::Result<PathBuf> {
    let directory = settings.path_of(ha::MOUNTS_DIRECTORY);
    fs::create_dir_all(directory.join(STALE_MOUNTS_DIRECTORY))?;
    fs::set_permissions(&directory, Permissions::from_mode(0o755))?;
    Ok(directory)
}

fn write_library_files(
    settings: &HaSettings,
    metadata_id: u64,
    token: u64,
    user: u32,
) -> io::Result<()> {
    let directory = create_library_directory(settings)?;
    let path = directory.join(MOUNT_TOKEN_FILE.to_string_lossy().as_ref());
    let content = [metadata_id, token].map(u64::to_be_bytes).concat();

    // An unchanged file is kept, because /run may be full.
    if fs::read(&path).ok().as_ref() != Some(&content) {
        files::remove_if_exists(&path)?;
        if metadata_id != 0 {
            files::write_bytes_durably(&path, &content)?;
            fs::set_permissions(&path, Permissions::from_mode(0o644))?;
        }
    }
    lchown(directory.join(STALE_MOUNTS_DIRECTORY), Some(user), None)
}
