//! What differs between the supported distributions. The entry point is
//! [`OsRelease::distribution`].
//!
//! Each release is a row that names only its differences from the next newer one. apt and rpm each
//! have their own code for repositories and installations, which [`PackageFamily`] selects.

use moosefs::protocol::ReleaseVersion;

use super::system::{OsRelease, PackageFamily};

pub const ELREPO_DRBD_84: &[&str] = &["drbd84-utils", "kmod-drbd84"];
pub const ELREPO_DRBD_90: &[&str] = &["drbd90-utils", "kmod-drbd90"];
pub const ELREPO_DRBD_9X: &[&str] = &["drbd9x-utils", "kmod-drbd9x"];

/// The properties of one release of a distribution.
#[derive(Debug, Clone, Copy)]
pub struct Distribution {
    pub arping_package: &'static str,
    /// The package with the program that creates partitions, unless every system has it.
    pub partitioning_package: Option<&'static str>,
    /// Whether that program is parted, because sfdisk is too old.
    pub partitions_with_parted: bool,
    /// The package with the mount helper of FUSE. `a|b` stands for the first that is offered.
    pub fuse_package: &'static str,
    /// The packages of which one is enough for that, if it is installed.
    pub sufficient_fuse_packages: &'static [&'static str],
    /// The version of that helper, if it lacks a capability.
    pub old_mount_fuse: Option<ReleaseVersion>,
    /// Whether libfuse knows the mount options of its recent versions.
    pub has_new_libfuse: bool,
    pub fastest_mirror_package: Option<&'static str>,
    pub drbd_packages: &'static [&'static str],
    pub drbd_module: DrbdModuleSource,
    pub has_drbd9: bool,
    /// The version of keepalived, if it lacks a capability.
    pub old_keepalived: Option<ReleaseVersion>,
    /// Whether keepalived is built with GCC's `-flto`.
    pub builds_keepalived_with_lto: bool,
    /// Whether the SELinux policy (keepalived.te) lets keepalived read none of mfsctl's files, and
    /// call only scripts in its own directory.
    pub confines_keepalived: bool,
    /// Whether keepalived's unit sets its nice value. Where SELinux denies `vrrp_priority`, later
    /// versions would try to set that value again for each script, once a second.
    pub sets_keepalived_nice: bool,
    /// Whether LVM uses only the devices that its devices file lists.
    pub has_lvm_devices_file: bool,
    /// Whether the distribution has its own MooseFS packages.
    pub has_own_moosefs: bool,
    /// Whether systemd runs a command with the prefix `+` as root and outside the unit's sandbox,
    /// as it does since version 231.
    pub has_privileged_exec_prefix: bool,
}

/// Where the kernel module of DRBD comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrbdModuleSource {
    Kernel,
    /// The package whose name is this one, followed by the kernel's version.
    ModulesPackage(&'static str),
    /// A kmod package of ELRepo or LINBIT.
    Kmod,
}

const DEBIAN_13: Distribution = Distribution {
    arping_package: "iputils-arping",
    partitioning_package: Some("fdisk"),
    partitions_with_parted: false,
    // Ubuntu 18.04 has only FUSE 2.
    fuse_package: "fuse3|fuse",
    sufficient_fuse_packages: &["fuse", "fuse3"],
    old_mount_fuse: None,
    has_new_libfuse: true,
    fastest_mirror_package: None,
    drbd_packages: &["drbd-utils"],
    drbd_module: DrbdModuleSource::Kernel,
    has_drbd9: false,
    old_keepalived: None,
    builds_keepalived_with_lto: false,
    confines_keepalived: false,
    sets_keepalived_nice: false,
    has_lvm_devices_file: false,
    has_own_moosefs: true,
    has_privileged_exec_prefix: true,
};
const DEBIAN_12: Distribution = Distribution { has_new_libfuse: false, ..DEBIAN_13 };
const DEBIAN_11: Distribution = Distribution {
    fuse_package: "fuse",
    old_mount_fuse: Some(ReleaseVersion::new(2, 9, 2)),
    old_keepalived: Some(ReleaseVersion::new(2, 1, 5)),
    ..DEBIAN_12
};
const DEBIAN_10: Distribution =
    Distribution { old_keepalived: Some(ReleaseVersion::new(2, 0, 10)), ..DEBIAN_11 };

const UBUNTU_25_10: Distribution = Distribution {
    drbd_module: DrbdModuleSource::ModulesPackage("linux-modules"),
    builds_keepalived_with_lto: true,
    ..DEBIAN_13
};
const UBUNTU_25_04: Distribution = Distribution {
    drbd_module: DrbdModuleSource::ModulesPackage("linux-modules-extra"),
    ..UBUNTU_25_10
};
const UBUNTU_24: Distribution = Distribution { has_new_libfuse: false, ..UBUNTU_25_04 };
const UBUNTU_22: Distribution =
    Distribution { old_keepalived: Some(ReleaseVersion::new(2, 2, 4)), ..UBUNTU_24 };
const UBUNTU_20: Distribution =
    Distribution { old_keepalived: Some(ReleaseVersion::new(2, 0, 19)), ..UBUNTU_22 };
const UBUNTU_18: Distribution =
    Distribution { old_keepalived: Some(ReleaseVersion::new(1, 3, 9)), ..UBUNTU_20 };

const ENTERPRISE_LINUX_10: Distribution = Distribution {
    arping_package: "iputils",
    partitioning_package: None,
    partitions_with_parted: false,
    fuse_package: "fuse",
    sufficient_fuse_packages: &[],
    old_mount_fuse: Some(ReleaseVersion::new(2, 9, 2)),
    has_new_libfuse: true,
    fastest_mirror_package: None,
    drbd_packages: ELREPO_DRBD_9X,
    drbd_module: DrbdModuleSource::Kmod,
    has_drbd9: true,
    old_keepalived: None,
    builds_keepalived_with_lto: true,
    confines_keepalived: true,
    sets_keepalived_nice: false,
    has_lvm_devices_file: true,
    has_own_moosefs: false,
    has_privileged_exec_prefix: true,
};
const ENTERPRISE_LINUX_9: Distribution =
    Distribution { has_new_libfuse: false, ..ENTERPRISE_LINUX_10 };
const ENTERPRISE_LINUX_8: Distribution = Distribution {
    drbd_packages: ELREPO_DRBD_90,
    old_keepalived: Some(ReleaseVersion::new(2, 1, 5)),
    has_lvm_devices_file: false,
    ..ENTERPRISE_LINUX_9
};
const ENTERPRISE_LINUX_7: Distribution = Distribution {
    partitioning_package: Some("parted"),
    partitions_with_parted: true,
    fastest_mirror_package: Some("yum-plugin-fastestmirror"),
    drbd_packages: ELREPO_DRBD_84,
    has_drbd9: false,
    old_keepalived: Some(ReleaseVersion::new(1, 3, 5)),
    sets_keepalived_nice: true,
    has_privileged_exec_prefix: false,
    ..ENTERPRISE_LINUX_8
};

impl OsRelease {
    /// Returns the properties of this release. mfsctl refuses to install on a system without a
    /// [family](Self::family), so any row does for that.
    pub fn distribution(&self) -> Distribution {
        let derivative =
            |base| Distribution { old_keepalived: None, builds_keepalived_with_lto: true, ..base };

        match (self.family(), self.id.as_str()) {
            (Some(PackageFamily::Apt), "debian") => debian(self.major()),
            (Some(PackageFamily::Apt), "ubuntu") => match self.major() {
                ..=18 => UBUNTU_18,
                19..=20 => UBUNTU_20,
                21..=22 => UBUNTU_22,
                23..=24 => UBUNTU_24,
                _ if self.version.as_str() < "25.10" => UBUNTU_25_04,
                _ => UBUNTU_25_10,
            },
            (Some(PackageFamily::Apt), _) => derivative(debian(self.major())),
            (Some(PackageFamily::Yum | PackageFamily::Dnf), _) => match self.major() {
                ..=7 => ENTERPRISE_LINUX_7,
                8 => ENTERPRISE_LINUX_8,
                9 => ENTERPRISE_LINUX_9,
                _ => ENTERPRISE_LINUX_10,
            },
            (None, _) => derivative(DEBIAN_12),
        }
    }
}

fn debian(major: u32) -> Distribution {
    match major {
        ..=10 => DEBIAN_10,
        11 => DEBIAN_11,
        12 => DEBIAN_12,
        _ => DEBIAN_13,
    }
}
