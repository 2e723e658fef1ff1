//! Paths of host names, repositories, packages, disks and the volume's mount.

pub use super::super::model::SMALLEST_VOLUME;
use super::super::model::{Cluster, Layout, Mirror, MooseFsSource, Node, Role};
use super::below;

pub const HOSTS: &str = "/etc/hosts";
/// What cloud-init writes /etc/hosts from, by family of distributions.
pub const HOSTS_TEMPLATES: [&str; 3] =
    ["/etc/cloud/templates/hosts.debian.tmpl", "/etc/cloud/templates/hosts.redhat.tmpl", "/etc/cloud/templates/hosts.suse.tmpl"];
pub const FSTAB: &str = "/etc/fstab";
/// Has a file for each device whose formatting was begun and not finished; see `block-device.sh`.
pub const FORMATTING_DIR: &str = "/var/lib/mfsctl/formatting";
pub const APT_LIST: &str = "/etc/apt/sources.list.d/mfsctl-moosefs.list";
pub const APT_KEY: &str = "/etc/apt/keyrings/mfsctl-moosefs.asc";
/// Which daemons needrestart leaves alone.
pub const NEEDRESTART_CONF: &str = "/etc/needrestart/conf.d/mfsctl.conf";
/// yum and dnf: the MooseFS repository, written by mfsctl.
pub const YUM_REPO: &str = "/etc/yum.repos.d/mfsctl-moosefs.repo";
/// The system's own repositories, on CentOS 7.
pub const YUM_BASE: &str = "/etc/yum.repos.d/CentOS-Base.repo";
/// yum and dnf: the official repository's own file, fetched by the node.
pub const YUM_OFFICIAL: &str = "/etc/yum.repos.d/MooseFS.repo";
/// rpm: the key that signs MooseFS packages.
pub const YUM_KEY: &str = "/etc/pki/rpm-gpg/RPM-GPG-KEY-MooseFS";
/// yum and dnf: an ELRepo mirror, written by mfsctl.
pub const ELREPO_REPO: &str = "/etc/yum.repos.d/mfsctl-elrepo.repo";
/// rpm: the key that signs ELRepo's packages.
pub const ELREPO_KEY: &str = "/etc/pki/rpm-gpg/RPM-GPG-KEY-elrepo.org";

/// Packages looked at on this node: of all families and version lines, because the survey asks before it knows which apply.
pub fn packages(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut names = Vec::new();
    if node.is(Role::Master) {
        names.extend(["moosefs-master", "moosefs-cli", "moosefs-cgi", "moosefs-cgiserv", "moosefs-gui", "moosefs-metalogger"]);
        names.extend(["drbd-utils", "drbd84-utils", "kmod-drbd84", "drbd90-utils", "kmod-drbd90", "drbd9x-utils", "kmod-drbd9x"]);
        names.extend(["kmod-drbd", "elrepo-release", "multipath-tools", "device-mapper-multipath"]);
        names.extend(["keepalived", "lvm2", "xfsprogs", "fdisk", "parted", "kmod", "psmisc", "iputils-arping", "iputils"]);
    }
    if node.is(Role::Metalogger) {
        names.push("moosefs-metalogger");
    }
    if node.is(Role::Chunkserver) {
        names.extend(["moosefs-chunkserver", "lvm2", "xfsprogs", "e2fsprogs"]);
    }
    if node.is(Role::Client) {
        names.extend(["moosefs-client", "fuse", "fuse3"]);
    }
    if node.is(Role::Master) || matches!(cluster.repositories.moosefs, MooseFsSource::Official) {
        names.extend(["curl", "curl-minimal", "ca-certificates"]);
    }
    names.extend(["yum-plugin-fastestmirror", "needrestart"]);
    names.sort_unstable();
    names.dedup();
    names.into_iter().map(str::to_owned).collect()
}

/// Block devices probed on this node.
pub fn devices(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut devices = Vec::new();
    if let Some(storage) = &node.storage {
        if storage.layout != Layout::ExistingVg {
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

/// Whether LVM is used on this node.
pub fn uses_lvm(node: &Node) -> bool {
    node.storage.is_some() || node.disks.iter().any(|d| d.lvm.is_some())
}

/// Directories that are to be mount points of block devices on this node.
pub fn mount_points(cluster: &Cluster, node: &Node) -> Vec<String> {
    let mut dirs = Vec::new();
    if node.is(Role::Master) {
        dirs.push(cluster.mount_point.clone());
    }
    dirs.extend(node.disks.iter().filter(|d| d.device.is_some()).map(|d| d.path.clone()));
    dirs
}

/// A directory of a master that does not go with its metadata volume: one for chunks on that, or a client's mount on, in or over it.
pub fn collides<'a>(volume: &str, mut disks: impl Iterator<Item = &'a str>, mut mounts: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let within = |path: &str, above: &str| below(path, above).is_some();
    disks.find(|disk| within(disk, volume)).or_else(|| mounts.find(|mount| within(mount, volume) || within(volume, mount)))
}

/// The mirror MooseFS packages come from, when they come from one.
pub fn moosefs_mirror(cluster: &Cluster) -> Option<&Mirror> {
    match &cluster.repositories.moosefs {
        MooseFsSource::Mirror(mirror) => Some(mirror),
        MooseFsSource::Official | MooseFsSource::Distribution => None,
    }
}
