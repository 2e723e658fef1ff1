//! The paths, units and ports of the MooseFS daemons and clients, beginning with [`MASTER_CFG`].

pub use node_files::moosefs::*;
pub use node_files::operations::{
    CONVERSION_CHANGES_FILE, CONVERSION_DIR, CONVERSION_PHASE_FILE, LEAVING_FILE, RESTORE_DIR,
    RESTORE_IN_PROGRESS_FILE,
};

pub use super::super::model::CLIENT_PORT;
use super::super::model::{ClientMount, Cluster, Node, VersionLine};
pub use super::storage::FSTAB;

/// The options that mfsmount reads for every mount without `mfscfgfile=`.
pub const MOUNT_CFG: &str = "/etc/mfs/mfsmount.cfg";
/// Where every package installs mfschunkserver.
pub const CHUNKSERVER_PROGRAM: &str = "/usr/sbin/mfschunkserver";
/// DATA_PATH of metaloggers and chunkservers when nothing else is set.
pub const DATA_DIR: &str = "/var/lib/mfs";
/// The directory on the metadata volume that the HA agent creates when it first starts there.
pub const VOLUME_STATE_DIR: &str = node_files::ha::VOLUME_DIRECTORY_NAME;
/// The directory on the metadata volume with the files that each restore has replaced. Only an
/// operator deletes it.
pub const VOLUME_REPLACED_DIR: &str = ".mfsctl-restore";

pub const MASTER_UNIT: &str = "moosefs-master.service";
pub const METALOGGER_UNIT: &str = "moosefs-metalogger.service";
pub const CHUNKSERVER_UNIT: &str = "moosefs-chunkserver.service";
pub const MOUNT_GUARD_UNIT: &str = "mfs-mount-guard.service";

/// The web monitor up to 4.57.6: a CGI server.
pub const CGI_UNIT: &str = "moosefs-cgiserv.service";
/// The web monitor's successor.
pub const GUI_UNIT: &str = "moosefs-gui.service";

/// Returns the units that the web monitor may have in a version line. In 4.x this depends on the
/// installed packages.
pub fn monitor_units(version: VersionLine) -> &'static [&'static str] {
    match version {
        VersionLine::V2 | VersionLine::V3 => &[CGI_UNIT],
        VersionLine::V4 => &[GUI_UNIT, CGI_UNIT],
    }
}

/// Returns the path of a mount's options file, such as `/etc/mfs/mounts/mnt-mfs.cfg` for
/// `/mnt/mfs`.
pub fn mount_options_path(mount: &ClientMount) -> String {
    MOUNT_OPTIONS.replace('*', &escape_mount_point(&mount.path))
}

/// Encodes a mount point as a unique file name. `/` becomes `-`, and every byte other than letters,
/// digits, `.` and `_` becomes `%` with its hex code.
pub fn escape_mount_point(path: &str) -> String {
    let mut name = String::new();
    for byte in path.trim_matches('/').bytes() {
        match byte {
            b'/' => name.push('-'),
            b'.' | b'_' => name.push(char::from(byte)),
            _ if byte.is_ascii_alphanumeric() => name.push(char::from(byte)),
            _ => name.push_str(&format!("%{byte:02x}")),
        }
    }
    name
}

/// Returns the port that the master setting `key` configures, or `default` if it is not set (see
/// `man mfsmaster.cfg`).
pub fn master_port(cluster: &Cluster, key: &str, default: u16) -> u16 {
    cluster.moosefs.master.get(key).and_then(|p| p.trim().parse().ok()).unwrap_or(default)
}

/// Returns the port on which the master listens for chunkservers.
pub fn port_for_chunkservers(cluster: &Cluster) -> u16 {
    master_port(cluster, "MATOCS_LISTEN_PORT", 9420)
}

/// Returns the port on which the master listens for metaloggers.
pub fn port_for_metaloggers(cluster: &Cluster) -> u16 {
    master_port(cluster, "MATOML_LISTEN_PORT", 9419)
}

/// Returns the `DATA_PATH` of a node's metalogger.
pub fn metalogger_dir(node: &Node) -> &str {
    node.metalogger.get("DATA_PATH").map_or(DATA_DIR, String::as_str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_escaped_uniquely() {
        assert_eq!(escape_mount_point("/mnt/mfs"), "mnt-mfs");
        assert_ne!(escape_mount_point("/mnt/a-b"), escape_mount_point("/mnt/a/b"));
        assert_eq!(escape_mount_point("/mnt/a b"), "mnt-a%20b");
    }
}
