//! Paths and units of the MooseFS daemons and clients.

pub use super::super::model::CLIENT_PORT;
use super::super::model::{Cluster, Mount, Node, Role, VersionLine};
pub use super::storage::FSTAB;

pub const MASTER_CFG: &str = "/etc/mfs/mfsmaster.cfg";
/// What mfsmount reads for every mount without `mfscfgfile=`.
pub const MOUNT_CFG: &str = "/etc/mfs/mfsmount.cfg";
/// Who may mount what.
pub const EXPORTS_CFG: &str = "/etc/mfs/mfsexports.cfg";
/// Which address belongs to which rack.
pub const TOPOLOGY_CFG: &str = "/etc/mfs/mfstopology.cfg";
pub const METALOGGER_CFG: &str = "/etc/mfs/mfsmetalogger.cfg";
pub const CHUNKSERVER_CFG: &str = "/etc/mfs/mfschunkserver.cfg";
/// Data directories of the chunkserver.
pub const HDD_CFG: &str = "/etc/mfs/mfshdd.cfg";
/// The mount point that each data directory belongs on.
pub const CHUNK_MOUNTS: &str = "/etc/mfs/chunk-mounts";
/// Keeps the chunkserver out of data directories whose file system is not mounted.
pub const PROTECT_SCRIPT: &str = "/usr/local/sbin/mfs-protect-mount-points";
/// Settings of the CGI server's successor.
pub const GUI_CFG: &str = "/etc/mfs/mfsgui.cfg";
/// Options of single mounts, passwords among them; 0600.
pub const MOUNTS_DIR: &str = "/etc/mfs/mounts";
/// Has the kernel's FUSE loaded before mounts at boot: not every system makes `/dev/fuse` by itself in time.
pub const FUSE_MODULE: &str = "/etc/modules-load.d/mfsctl-fuse.conf";
/// DATA_PATH of metaloggers and chunkservers when nothing else is set.
pub const DATA_DIR: &str = "/var/lib/mfs";
/// Directory on the metadata volume that the takeover service makes at its first start there.
pub const VOLUME_NOTES: &str = ".mfs-ha";
/// Directory on the metadata volume with what each restore has replaced; nobody but people deletes it.
pub const VOLUME_REPLACED: &str = ".mfsctl-restore";
/// Where a chunkserver keeps its number and the id of the metadata it serves.
pub const CHUNKSERVER_ID: &str = "/var/lib/mfs/chunkserverid.mfs";
/// Where `mfs-tenants.sh` mounts the whole file system for a moment.
pub const ADMIN_MOUNT: &str = "/run/mfsctl-admin/mnt";
/// Which tenants' directories were made, written after they were; see the `tenants` step.
pub const TENANTS_STAMP: &str = "/var/lib/mfsctl/tenants";
/// What leaves the cluster, or has left it, noted on the node itself.
pub const LEAVING_FILE: &str = "/var/lib/mfsctl/leaving";
/// Where restores work and keep copies, a directory each. Not under `/var/lib/mfsctl`, which only root may enter: mfsmaster works here.
pub const RESTORE_DIR: &str = "/var/lib/mfsctl-restore";
/// Names the restore that was begun on a node and not finished.
pub const RESTORE_UNDER_WAY: &str = "/var/lib/mfsctl-restore/under-way";
pub const CGI_DROP_IN: &str = "/etc/systemd/system/moosefs-cgiserv.service.d/mfsctl.conf";
pub const CHUNKSERVER_DROP_IN: &str = "/etc/systemd/system/moosefs-chunkserver.service.d/mfsctl.conf";
pub const METALOGGER_DROP_IN: &str = "/etc/systemd/system/moosefs-metalogger.service.d/mfsctl.conf";

pub const MASTER_UNIT: &str = "moosefs-master.service";
pub const METALOGGER_UNIT: &str = "moosefs-metalogger.service";
pub const CHUNKSERVER_UNIT: &str = "moosefs-chunkserver.service";

/// The web monitor up to 4.57.6: a CGI server.
pub const CGI_UNIT: &str = "moosefs-cgiserv.service";
/// The web monitor's successor.
pub const GUI_UNIT: &str = "moosefs-gui.service";

/// Units a cluster's web monitor may have: in 4.x the packages installed decide.
pub fn monitor_units(version: VersionLine) -> &'static [&'static str] {
    match version {
        VersionLine::V2 | VersionLine::V3 => &[CGI_UNIT],
        VersionLine::V4 => &[GUI_UNIT, CGI_UNIT],
    }
}

/// The options file of a mount, one a mount point: `/etc/mfs/mounts/mnt-mfs.cfg` for `/mnt/mfs`.
pub fn mount_cfg(mount: &Mount) -> String {
    format!("{MOUNTS_DIR}/{}.cfg", mount_name(&mount.path))
}

/// A word for a mount point, different for different ones: `/` becomes `-`, anything but letters, digits, `.` and `_` its hex code.
pub fn mount_name(path: &str) -> String {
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

/// A listening port of the master: as set in the free settings, else the built-in one (man mfsmaster.cfg).
pub fn master_port(cluster: &Cluster, key: &str, default: u16) -> u16 {
    cluster.moosefs.master.get(key).and_then(|p| p.trim().parse().ok()).unwrap_or(default)
}

/// The port on which the master listens for chunkservers.
pub fn port_for_chunkservers(cluster: &Cluster) -> u16 {
    master_port(cluster, "MATOCS_LISTEN_PORT", 9420)
}

/// The port on which the master listens for metaloggers.
pub fn port_for_metaloggers(cluster: &Cluster) -> u16 {
    master_port(cluster, "MATOML_LISTEN_PORT", 9419)
}

/// The port this node's chunkserver listens on (man mfschunkserver.cfg).
pub fn chunkserver_port(node: &Node) -> u16 {
    node.chunkserver.get("CSSERV_LISTEN_PORT").and_then(|p| p.trim().parse().ok()).unwrap_or(9422)
}

/// DATA_PATH of this node's metalogger.
pub fn metalogger_dir(node: &Node) -> &str {
    node.metalogger.get("DATA_PATH").map_or(DATA_DIR, String::as_str)
}

/// Whether this node makes the tenants' directories.
pub fn makes_tenants(cluster: &Cluster, node: &Node) -> bool {
    cluster.with_role(Role::Client).next().is_some_and(|first| first.name == node.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_get_words_of_their_own() {
        assert_eq!(mount_name("/mnt/mfs"), "mnt-mfs");
        assert_ne!(mount_name("/mnt/a-b"), mount_name("/mnt/a/b"));
        assert_eq!(mount_name("/mnt/a b"), "mnt-a%20b");
    }
}
