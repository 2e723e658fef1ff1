//! Builds the disk image that all nodes boot from: a minimal Debian server with the modules of
//! User-Mode Linux. The entry point is [`ensure_image`].

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cache::BuildCache;
use super::debian::{self, DebianSuite};
use super::error::{LabError, Result};
use super::host_command::{HostCommand, run_in_chroot};
use super::kernel::UmlKernel;
use super::lived_in;
use super::progress::{ProgressCallback, run_with_progress};
use super::selinux::{self, SelinuxPolicy};

/// Part of the cache key. Increase it when the way the image is built changes.
const BUILD_VERSION: &str = "1";
/// The size of a node's root file system. The image file is sparse.
const ROOT_FS_SIZE: &str = "4G";
/// The packages of a plain Debian server or cloud image. Provisioning has to install everything
/// else.
const BASE_PACKAGES: &str = "systemd-sysv,udev,dbus,openssh-server,iproute2,iputils-ping,lvm2,kmod,procps,fdisk,ca-certificates,sudo,less,netbase,logrotate,cron,e2fsprogs,python3,curl";

/// The files that are written into the image, as path, mode and content.
const GUEST_FILES: &[(&str, u32, &str)] = &[
    ("usr/local/lib/lab-node", 0o755, include_str!("guest/lab-node")),
    ("etc/systemd/system/lab-node.service", 0o644, include_str!("guest/lab-node.service")),
    ("etc/systemd/system/ssh.service.d/lab.conf", 0o644, include_str!("guest/lab-ready.conf")),
    (
        "etc/systemd/system/systemd-udev-trigger.service.d/lab.conf",
        0o644,
        include_str!("guest/udev-trigger.conf"),
    ),
    ("etc/systemd/journald.conf.d/lab.conf", 0o644, include_str!("guest/journald.conf")),
    ("etc/systemd/system.conf.d/lab.conf", 0o644, include_str!("guest/system.conf")),
    ("etc/ssh/sshd_config.d/lab.conf", 0o644, include_str!("guest/sshd.conf")),
    ("etc/sudoers.d/lab", 0o440, include_str!("guest/sudoers")),
    ("etc/fstab", 0o644, "/dev/ubda / ext4 noatime,errors=remount-ro 0 1\n"),
    ("etc/apt/sources.list", 0o644, ""),
    ("etc/machine-id", 0o444, ""),
];

/// The systemd units that are masked because they only cost time here. A boot consists mostly of
/// forks, which are expensive under User-Mode Linux.
const MASKED_UNITS: &str = "getty@tty1.service getty.target systemd-networkd-wait-online.service \
                            systemd-timesyncd.service apt-daily.timer apt-daily-upgrade.timer \
                            e2scrub_all.timer e2scrub_reap.service fstrim.timer \
                            dpkg-db-backup.timer logrotate.timer systemd-random-seed.service \
                            systemd-update-utmp.service systemd-update-utmp-runlevel.service \
                            systemd-journal-flush.service lvm2-monitor.service \
                            systemd-pstore.service modprobe@configfs.service \
                            modprobe@dm_mod.service modprobe@fuse.service modprobe@loop.service \
                            modprobe@drm.service modprobe@efi_pstore.service dev-mqueue.mount \
                            dev-hugepages.mount sys-kernel-debug.mount sys-kernel-tracing.mount \
                            sys-kernel-config.mount sys-fs-fuse-connections.mount \
                            proc-sys-fs-binfmt_misc.automount systemd-sysusers.service \
                            systemd-remount-fs.service systemd-firstboot.service \
                            systemd-repart.service systemd-binfmt.service \
                            systemd-ask-password-console.path systemd-ask-password-wall.path \
                            systemd-machine-id-commit.service systemd-pcrphase.service \
                            systemd-pcrphase-sysinit.service";
/// The systemd generators that are masked for the same reason.
const MASKED_GENERATORS: &str = "cryptsetup debug getty gpt-auto hibernate-resume integritysetup \
                                 rc-local run system-update veritysetup";

/// How the machines differ from a plain Debian server.
#[derive(Debug, Clone)]
pub struct ImageVariant {
    /// Whether they imitate long-used servers instead of freshly installed ones.
    pub lived_in: bool,
    /// Further Debian packages that are installed.
    pub preinstalled: Vec<String>,
    /// The policy that they enforce, or `None` if SELinux is disabled.
    pub selinux: Option<SelinuxPolicy>,
}

impl ImageVariant {
    /// Returns all packages of the image, separated by commas.
    fn packages(&self) -> String {
        let mut packages = vec![BASE_PACKAGES];
        packages.extend(self.lived_in.then_some(lived_in::EXTRA_PACKAGES));
        packages.extend(self.selinux.as_ref().map(SelinuxPolicy::packages));
        packages.extend(self.preinstalled.iter().map(String::as_str));
        packages.join(",")
    }
}

/// A cached root file system for the nodes.
#[derive(Debug, Clone)]
pub struct DiskImage {
    pub disk: PathBuf,
    /// A copy of the image's dpkg status file. The repository need not provide the packages listed
    /// there.
    pub dpkg_status: PathBuf,
}

/// Returns the cached image for a Debian release and kernel, building it first if necessary.
pub fn ensure_image(
    cache: &BuildCache,
    suite: DebianSuite,
    variant: &ImageVariant,
    kernel: &UmlKernel,
    progress: ProgressCallback<'_>,
) -> Result<DiskImage> {
    let packages = variant.packages();
    let files: String = GUEST_FILES
        .iter()
        .map(|(path, mode, content)| format!("{path} {mode:o}\n{content}\n"))
        .collect();
    let mut definition = vec![
        BUILD_VERSION,
        suite.codename(),
        &packages,
        MASKED_UNITS,
        MASKED_GENERATORS,
        ROOT_FS_SIZE,
        &kernel.id,
        &files,
    ];

    definition
        .extend(variant.selinux.iter().flat_map(|policy| [policy.id(), selinux::LABEL_SCRIPT]));
    let dir = cache.get_or_build("image", &definition, progress, |dir| {
        build_image(dir, suite, variant, kernel, progress)
    })?;
    Ok(DiskImage { disk: dir.join("disk.img"), dpkg_status: dir.join("status") })
}

/// Builds `disk.img` and a copy of its dpkg status file in `dir`.
fn build_image(
    dir: &Path,
    suite: DebianSuite,
    variant: &ImageVariant,
    kernel: &UmlKernel,
    progress: ProgressCallback<'_>,
) -> Result<()> {
    let root = dir.join("root");
    run_with_progress(progress, "image: Debian base system", || {
        bootstrap_debian(suite, variant, &root)
    })?;
    run_with_progress(progress, "image: kernel modules and settings", || {
        install_kernel_modules(&root, kernel)?;
        configure_guest(&root)?;
        if variant.lived_in {
            lived_in::prepare_image(&root)?;
        }
        if let Some(policy) = &variant.selinux {
            policy.apply_to_image(&root)?;
        }
        fs::copy(root.join("var/lib/dpkg/status"), dir.join("status"))
            .map(drop)
            .map_err(LabError::io(dir))
    })?;
    run_with_progress(progress, "image: file system", || {
        let disk = dir.join("disk.img");
        HostCommand::new("mkfs.ext4")
            .args([
                "-q",
                "-F",
                "-m",
                "0",
                "-N",
                "131072",
                "-J",
                "size=32",
                "-E",
                "lazy_itable_init=0,lazy_journal_init=0",
                "-d",
            ])
            .arg(&root)
            .arg(&disk)
            .arg(ROOT_FS_SIZE)
            .timeout(Duration::from_secs(300))
            .run()?;
        fs::set_permissions(&disk, Permissions::from_mode(0o400)).map_err(LabError::io(&disk))?;
        fs::remove_dir_all(&root).map_err(LabError::io(&root))
    })
}

/// Installs Debian with the packages of `variant` into `root`, using mmdebstrap.
///
/// mmdebstrap runs in mount and PID namespaces that end with this process, so a killed build leaves
/// neither mounts nor processes behind.
fn bootstrap_debian(suite: DebianSuite, variant: &ImageVariant, root: &Path) -> Result<()> {
    let mut command = HostCommand::new("setpriv").args(["--pdeathsig", "KILL"]);
    command =
        command.args(["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command = command.args(["mmdebstrap", "--quiet", "--mode=root", "--variant=minbase"]);
    command = command.args([
        "--format=directory",
        "--aptopt=Acquire::Languages \"none\"",
        &format!("--aptopt={}", debian::ACCEPT_EXPIRED_RELEASE),
        "--dpkgopt=force-unsafe-io",
    ]);
    command = command.args(debian::host_proxy_settings()?.iter().map(|l| format!("--aptopt={l}")));
    for path in ["doc", "man", "locale", "info"] {
        command = command.arg(format!("--dpkgopt=path-exclude=/usr/share/{path}/*"));
    }
    if variant.lived_in {
        command = command.arg(format!("--dpkgopt=path-include={}", lived_in::TRANSLATION_FILES));
    }

    command
        .arg(format!("--keyring={}", debian::KEYRING))
        .arg(format!("--include={}", variant.packages()))
        .arg(suite.codename())
        .arg(root)
        .arg(debian::host_mirror_url())
        .timeout(Duration::from_secs(900))
        .run()
        .map(drop)
}

/// Copies the kernel's modules into the image tree and runs `depmod` there.
fn install_kernel_modules(root: &Path, kernel: &UmlKernel) -> Result<()> {
    let target = root.join("lib/modules");
    fs::create_dir_all(&target).map_err(LabError::io(&target))?;
    HostCommand::new("cp").arg("-r").arg(&kernel.modules).arg(&target).run()?;
    run_in_chroot(root, &["depmod", &kernel.version])
}

/// Configures the image tree for the lab: adds the users and the lab's files, masks unneeded units,
/// and removes the host name, the D-Bus machine id and the SSH host keys.
fn configure_guest(root: &Path) -> Result<()> {
    run_in_chroot(root, &["useradd", "--create-home", "--shell", "/bin/bash", "admin"])?;
    run_in_chroot(
        root,
        &["useradd", "--create-home", "--shell", "/bin/bash", "--gid", "users", "operator"],
    )?;
    HostCommand::new("chroot").arg(root).arg("chpasswd").stdin("operator:operator\n").run()?;
    for (path, mode, content) in GUEST_FILES {
        let path = root.join(path);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).map_err(LabError::io(parent))?;
        }
        fs::write(&path, content).map_err(LabError::io(&path))?;
        fs::set_permissions(&path, Permissions::from_mode(*mode)).map_err(LabError::io(&path))?;
    }

    let units = root.join("etc/systemd/system");
    MASKED_UNITS
        .split_whitespace()
        .try_for_each(|unit| replace_with_symlink("/dev/null", &units.join(unit)))?;

    let generators = root.join("etc/systemd/system-generators");
    fs::create_dir_all(&generators).map_err(LabError::io(&generators))?;
    MASKED_GENERATORS.split_whitespace().try_for_each(|name| {
        replace_with_symlink("/dev/null", &generators.join(format!("systemd-{name}-generator")))
    })?;
    replace_with_symlink("/lib/systemd/system/multi-user.target", &units.join("default.target"))?;
    run_in_chroot(root, &["systemctl", "enable", "--quiet", "lab-node.service"])?;

    // dbus and logind start on demand. Each node gets its own name and host key.
    let wants = "lib/systemd/system/multi-user.target.wants";
    for path in [
        &format!("{wants}/dbus.service"),
        &format!("{wants}/systemd-logind.service"),
        "var/lib/dbus/machine-id",
        "etc/hostname",
    ] {
        remove_file_if_exists(&root.join(path))?;
    }

    let ssh = root.join("etc/ssh");
    for entry in fs::read_dir(&ssh).map_err(LabError::io(&ssh))?.flatten() {
        if entry.file_name().to_string_lossy().starts_with("ssh_host_") {
            remove_file_if_exists(&entry.path())?;
        }
    }
    Ok(())
}

/// Creates a symbolic link to `target` at `path`, replacing any file there.
fn replace_with_symlink(target: &str, path: &Path) -> Result<()> {
    remove_file_if_exists(path)?;
    symlink(target, path).map_err(LabError::io(path))
}

/// Removes a file. A file that does not exist is not an error.
fn remove_file_if_exists(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(LabError::io(path)(e)),
        _ => Ok(()),
    }
}
