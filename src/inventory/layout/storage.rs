//! The paths of host name and repository files, and the packages, devices and mount points of a
//! node. Start with [`surveyed_packages`] and [`surveyed_devices`].

pub use node_files::operations::FORMATTING_DIR;
pub use node_files::system::*;

pub use super::super::model::MIN_VOLUME_BYTES;
use super::super::model::{Cluster, DiskLayout, MooseFsSource, Node, NodeRole, PackageMirror};
use super::relative_path;

/// The templates from which cloud-init writes `/etc/hosts`, one for each distribution family.
pub const HOSTS_TEMPLATES: [&str; 3] = [
    "/etc/cloud/templates/hosts.debian.tmpl",
    "/etc/cloud/templates/hosts.redhat.tmpl",
    "/etc/cloud/templates/hosts.suse.tmpl",
];

/// Returns the packages that the survey queries on a node. They cover all distribution families and
/// version lines, because it is not yet known which apply.
pub fn surveyed_packages(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut names = Vec::new();
    if node.has_role(NodeRole::Master) {
        names.extend([
            "moosefs-master",
            "moosefs-cli",
            "moosefs-cgi",
            "moosefs-cgiserv",
            "moosefs-gui",
            "moosefs-metalogger",
        ]);
        names.extend([
            "drbd-utils",
            "drbd84-utils",
            "kmod-drbd84",
            "drbd90-utils",
            "kmod-drbd90",
            "drbd9x-utils",
            "kmod-drbd9x",
        ]);
        names.extend(["kmod-drbd", "elrepo-release", "multipath-tools", "device-mapper-multipath"]);
        names.extend([
            "keepalived",
            "lvm2",
            "xfsprogs",
            "fdisk",
            "parted",
            "kmod",
            "psmisc",
            "iputils-arping",
            "iputils",
        ]);
    }

    if node.has_role(NodeRole::Metalogger) {
        names.push("moosefs-metalogger");
    }
    if node.has_role(NodeRole::Chunkserver) {
        names.extend(["moosefs-chunkserver", "lvm2", "xfsprogs", "e2fsprogs"]);
    }
    if cluster.needs_client_package(node) {
        names.extend(["moosefs-client", "fuse", "fuse3"]);
    }
    if node.has_role(NodeRole::Master)
        || matches!(cluster.repositories.moosefs, MooseFsSource::Official)
    {
        names.extend(["curl", "curl-minimal", "ca-certificates"]);
    }

    names.extend(["yum-plugin-fastestmirror", "needrestart", "unattended-upgrades"]);
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(str::to_owned).collect()
}

/// Returns the block devices that the survey probes on a node.
pub fn surveyed_devices(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut devices = Vec::new();
    if let Some(storage) = &node.storage {
        if storage.layout != DiskLayout::ExistingVg {
            devices.push(storage.disk.clone());
        }
        devices.push(storage.lv_path());
        devices.push(cluster.drbd.device.clone());
    }
    for disk in &node.disks {
        devices.extend(disk.device.clone());
        devices.extend(disk.lvm.as_ref().map(|(vg, lv)| format!("/dev/{vg}/{lv}")));
    }
    devices
}

/// Returns whether the node uses LVM, for the metadata volume or for a chunk disk.
pub fn uses_lvm(node: &Node) -> bool {
    node.storage.is_some() || node.disks.iter().any(|d| d.lvm.is_some())
}

/// Returns the directories of a node on which block devices are to be mounted.
pub fn device_mount_points(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut dirs = Vec::new();
    if node.has_role(NodeRole::Master) {
        dirs.push(cluster.mount_point.clone());
    }
    dirs.extend(node.disks.iter().filter(|d| d.device.is_some()).map(|d| d.path.clone()));
    dirs
}

/// Returns a directory of a master that conflicts with the mount point `volume` of the metadata
/// volume: a chunk directory at or below it, or a client mount at, below or above it.
pub fn find_volume_collision<'a>(
    volume: &str,
    mut disks: impl Iterator<Item = &'a str>,
    mut mounts: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let within = |path: &str, above: &str| relative_path(path, above).is_some();
    disks
        .find(|disk| within(disk, volume))
        .or_else(|| mounts.find(|mount| within(mount, volume) || within(volume, mount)))
}

/// Returns the mirror for MooseFS packages, if one is configured.
pub fn moosefs_mirror(cluster: &Cluster) -> Option<&PackageMirror> {
    match &cluster.repositories.moosefs {
        MooseFsSource::Mirror(mirror) => Some(mirror),
        MooseFsSource::Official | MooseFsSource::Distribution => None,
    }
}
