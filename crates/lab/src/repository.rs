//! Builds the nodes' only package source: a signed apt repository of Debian's own packages. The
//! entry point is [`ensure_repository`].

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::LabDirs;
use super::cache::BuildCache;
use super::debian::{self, DebianSuite};
use super::error::{LabError, Result};
use super::host_command::{HostCommand, HostCommandOutput};
use super::image::DiskImage;
use super::packages::ExtraPackages;
use super::progress::{ProgressCallback, run_with_progress};

/// Part of the cache key. Increase it when the way the repository is built changes.
const BUILD_VERSION: &str = "2";
pub const MAIN_COMPONENT: &str = "main";
/// The component with a second release of MooseFS for rehearsing upgrades: the same programs in
/// packages of a higher version (3.0.118 next to Debian's 3.0.117). A node uses it only if it is
/// added to its sources.
const NEXT_COMPONENT: &str = "next";
/// The component with the packages of `--packages`. A node uses it only if it is added to its
/// sources.
const EXTRA_COMPONENT: &str = "extra";
/// The standard components, each with the directory that holds its packages.
const COMPONENTS: [(&str, &str); 2] = [(MAIN_COMPONENT, "pool"), (NEXT_COMPONENT, NEXT_COMPONENT)];
/// The sets of packages that are installed together on some node. Each set is resolved separately,
/// so that conflicting packages (fuse and fuse3) are both downloaded. `WEB` stands for the packages
/// of the web interface.
const PACKAGE_SETS: &[&str] = &[
    "moosefs-master moosefs-cli WEB moosefs-metalogger drbd-utils keepalived xfsprogs lvm2 gdisk \
     parted psmisc curl",
    "moosefs-chunkserver moosefs-metalogger xfsprogs lvm2 gdisk parted psmisc curl",
    "moosefs-client fuse3",
    "fuse",
    "iputils-arping",
    "arping",
    "socat netcat-openbsd",
    "msmtp msmtp-mta openssl",
    "gnupg gpg gpgv",
    "python3",
];
/// The set for pairs that are built by hand in order to adopt them. Only the default release has it.
const FAILOVER_MANAGERS: &str = "pacemaker pacemaker-cli-utils corosync heartbeat resource-agents";
/// The set for servers with a firewall. Only the default release has it.
const FIREWALLS: &str = "ufw firewalld nftables";

/// The directory of a cache entry that the package server serves. It holds `debian/dists/…`,
/// `debian/pool/…` and the public key.
const PUBLIC_DIR: &str = "public";
pub const PUBLIC_KEY_FILE: &str = "key.asc";

/// Returns the served directory of the cached repository for an image, building the repository
/// first if necessary.
pub fn ensure_repository(
    cache: &BuildCache,
    suite: DebianSuite,
    image: &DiskImage,
    progress: ProgressCallback<'_>,
) -> Result<PathBuf> {
    let mut sets = PACKAGE_SETS.join("\n").replace("WEB", suite.web_interface_packages());
    if suite == DebianSuite::Bookworm {
        sets = format!("{sets}\n{FAILOVER_MANAGERS}\n{FIREWALLS}");
    }

    let installed =
        fs::read_to_string(&image.dpkg_status).map_err(LabError::io(&image.dpkg_status))?;
    let dir =
        cache.get_or_build("packages", &[BUILD_VERSION, &installed, &sets], progress, |dir| {
            build_repository(dir, suite, &sets, image, progress)
        })?;
    Ok(dir.join(PUBLIC_DIR))
}

/// Returns the served directory of a cached repository that has the packages of `base` plus
/// `extra_packages` in a separate component. Builds it first if necessary.
pub fn ensure_extended_repository(
    cache: &BuildCache,
    suite: DebianSuite,
    base: &Path,
    extra_packages: &ExtraPackages,
    progress: ProgressCallback<'_>,
) -> Result<PathBuf> {
    let definition = [BUILD_VERSION, &base.to_string_lossy(), &extra_packages.digest];
    let dir = cache.get_or_build("more-packages", &definition, progress, |dir| {
        run_with_progress(progress, "packages: extra packages", || {
            let root = dir.join(PUBLIC_DIR).join("debian");
            fs::create_dir_all(&root).map_err(LabError::io(&root))?;
            for (_, pool) in COMPONENTS {
                // Hard links work because both directories are in the cache.
                HostCommand::new("cp")
                    .arg("-al")
                    .arg(base.join("debian").join(pool))
                    .arg(&root)
                    .run()?;
            }

            extra_packages.copy_to(&root.join(EXTRA_COMPONENT))?;
            index_and_sign(
                dir,
                &root,
                suite,
                &[COMPONENTS.as_slice(), &[(EXTRA_COMPONENT, EXTRA_COMPONENT)]].concat(),
            )
        })
    })?;
    Ok(dir.join(PUBLIC_DIR))
}

/// Returns the served directory of a cached repository from which machines upgrade their system to
/// `suite`. Each of `dpkg_statuses` is the content of one machine's dpkg status file.
pub fn ensure_upgrade_repository(
    dirs: &LabDirs,
    suite: DebianSuite,
    dpkg_statuses: &[&str],
    progress: ProgressCallback<'_>,
) -> Result<PathBuf> {
    let cache = BuildCache::new(dirs.cache.clone());
    let definition = [&[BUILD_VERSION, suite.codename()], dpkg_statuses].concat();
    let dir = cache.get_or_build("upgrade-packages", &definition, progress, |dir| {
        run_with_progress(progress, "packages: the next system", || {
            build_upgrade_repository(dir, suite, dpkg_statuses)
        })
    })?;
    Ok(dir.join(PUBLIC_DIR))
}

/// Downloads what a full upgrade installs on each machine, and indexes and signs it in `dir`.
fn build_upgrade_repository(dir: &Path, suite: DebianSuite, dpkg_statuses: &[&str]) -> Result<()> {
    let work = dir.join("work");
    let debian_root = dir.join(PUBLIC_DIR).join("debian");
    let pool = debian_root.join("pool");
    fs::create_dir_all(&pool).map_err(LabError::io(&pool))?;

    let status_file = work.join("status");
    let config = debian::write_private_apt_config(&work, &status_file, suite)?;
    fs::write(&status_file, "").map_err(LabError::io(&status_file))?;
    run_apt(&config, &["-qq", "update"], 300)?;
    for status in dpkg_statuses {
        fs::write(&status_file, status).map_err(LabError::io(&status_file))?;
        run_apt(&config, &["-qq", "-y", "--download-only", "full-upgrade"], 900)?;
    }

    move_packages_to_pool(&work.join("cache/archives"), &pool)?;
    index_and_sign(dir, &debian_root, suite, &[(MAIN_COMPONENT, "pool")])?;
    fs::remove_dir_all(&work).map_err(LabError::io(&work))
}

/// Runs apt-get with the private configuration `config`.
fn run_apt(config: &Path, args: &[&str], timeout_secs: u64) -> Result<HostCommandOutput> {
    HostCommand::new("apt-get")
        .env("APT_CONFIG", config)
        .args(args)
        .timeout(Duration::from_secs(timeout_secs))
        .run()
}

/// Downloads the package sets with the dependencies that the image lacks, adds the second MooseFS
/// release, and indexes and signs the result in `dir`.
fn build_repository(
    dir: &Path,
    suite: DebianSuite,
    sets: &str,
    image: &DiskImage,
    progress: ProgressCallback<'_>,
) -> Result<()> {
    let work = dir.join("work");
    let debian_root = dir.join(PUBLIC_DIR).join("debian");
    let pool = debian_root.join("pool");
    fs::create_dir_all(&pool).map_err(LabError::io(&pool))?;

    let config = debian::write_private_apt_config(&work, &image.dpkg_status, suite)?;
    run_with_progress(progress, "packages: lists", || run_apt(&config, &["-qq", "update"], 300))?;
    run_with_progress(progress, "packages: download", || {
        sets.lines().try_for_each(|set| {
            let mut args = vec!["-qq", "-y", "--download-only", "--reinstall", "install"];
            args.extend(set.split_whitespace());
            run_apt(&config, &args, 900).map(drop)
        })
    })?;
    run_with_progress(progress, "packages: signed index", || {
        move_packages_to_pool(&work.join("cache/archives"), &pool)?;
        run_with_progress(progress, "packages: a second release of MooseFS", || {
            repack_as_next_release(&work, &pool, &debian_root.join("next"))
        })?;
        index_and_sign(dir, &debian_root, suite, &COMPONENTS)
    })?;
    fs::remove_dir_all(&work).map_err(LabError::io(&work))
}

/// Writes the indexes for `components` below `root` and signs the `Release` file.
fn index_and_sign(
    dir: &Path,
    root: &Path,
    suite: DebianSuite,
    components: &[(&str, &str)],
) -> Result<()> {
    let dist = root.join("dists").join(suite.codename());
    write_indexes(root, &dist, suite, components)?;
    sign_release(dir, &dist)
}

/// Moves the downloaded `.deb` files from apt's archive directory into the pool.
fn move_packages_to_pool(archives: &Path, pool: &Path) -> Result<()> {
    for entry in fs::read_dir(archives).map_err(LabError::io(archives))?.flatten() {
        let from = entry.path();
        if from.extension().is_some_and(|e| e == "deb") {
            // apt writes the colon of a version epoch as %3a. It is replaced so that the name needs
            // no escaping in a URL.
            let to = pool.join(entry.file_name().to_string_lossy().replace("%3a", "."));
            fs::rename(&from, &to).map_err(LabError::io(&to))?;
        }
    }
    Ok(())
}

/// Repacks the MooseFS packages of `pool` into `next` with a higher version and the same contents.
fn repack_as_next_release(work: &Path, pool: &Path, next: &Path) -> Result<()> {
    fs::create_dir_all(next).map_err(LabError::io(next))?;
    for entry in fs::read_dir(pool).map_err(LabError::io(pool))?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let from = entry.path();
        if !name.starts_with("moosefs-") {
            continue;
        }

        let tree = work.join("repack");
        HostCommand::new("dpkg-deb")
            .arg("-R")
            .arg(&from)
            .arg(&tree)
            .timeout(Duration::from_secs(120))
            .run()?;

        let control = tree.join("DEBIAN/control");
        let text = fs::read_to_string(&control).map_err(LabError::io(&control))?;
        let (text, version) = bump_control_version(&text);
        fs::write(&control, text).map_err(LabError::io(&control))?;

        let mut parts = name.splitn(3, '_');
        let package = parts.next().unwrap_or_default();
        let arch = parts.nth(1).unwrap_or_default();
        let to = next.join(format!("{package}_{version}_{arch}"));
        HostCommand::new("dpkg-deb")
            .args(["--root-owner-group", "-Zgzip", "-z1", "-b"])
            .arg(&tree)
            .arg(&to)
            .timeout(Duration::from_secs(300))
            .run()?;
        fs::remove_dir_all(&tree).map_err(LabError::io(&tree))?;
    }
    Ok(())
}

/// Raises the version in a package's control file, including the versions of its dependencies on
/// other MooseFS packages. Returns the new text and the new version.
fn bump_control_version(text: &str) -> (String, String) {
    let version = text.lines().find_map(|l| l.strip_prefix("Version: ")).unwrap_or_default();
    // Architecture-independent packages are not rebuilt with the others, so their version lacks
    // `+b1`.
    let source = version.split_once("+b").map_or(version, |(source, _)| source);
    let next = next_version(source);
    let line = |line: &str| match line {
        l if l.starts_with("Version: ") => format!("Version: {next}\n"),
        l if !version.is_empty() && l.contains("moosefs-") => {
            let l = l.replace(&format!("= {version})"), &format!("= {next})"));
            format!("{}\n", l.replace(&format!("= {source})"), &format!("= {next})")))
        }
        l => format!("{l}\n"),
    };
    (text.lines().map(line).collect(), next)
}

/// Returns the next patch version, for example `3.0.118-1` for `3.0.117-1`.
fn next_version(version: &str) -> String {
    let upstream = version.split('-').next().unwrap_or_default();
    let (line, last) = upstream.rsplit_once('.').unwrap_or(("0", upstream));
    format!("{line}.{}-1", last.parse::<u32>().unwrap_or_default() + 1)
}

/// Writes the `Packages` index of each component and the `Release` file into `dist`.
fn write_indexes(
    root: &Path,
    dist: &Path,
    suite: DebianSuite,
    components: &[(&str, &str)],
) -> Result<()> {
    for (component, pool) in components {
        let binary = dist.join(component).join("binary-amd64");
        fs::create_dir_all(&binary).map_err(LabError::io(&binary))?;
        let packages = HostCommand::new("apt-ftparchive")
            .args(["packages", *pool])
            .current_dir(root)
            .timeout(Duration::from_secs(120))
            .run()?;
        let list = binary.join("Packages");
        fs::write(&list, &packages.stdout).map_err(LabError::io(&list))?;
        HostCommand::new("gzip").args(["-9", "-n", "-k"]).arg(&list).run()?;
    }

    let names: Vec<&str> = components.iter().map(|(component, _)| *component).collect();
    let mut release = HostCommand::new("apt-ftparchive");
    for (field, value) in [
        ("Origin", "mfsctl lab"),
        ("Label", "mfsctl lab"),
        ("Suite", suite.codename()),
        ("Codename", suite.codename()),
        ("Architectures", "amd64"),
        ("Components", &names.join(" ")),
        ("Description", "packages for a virtual cluster without a way out"),
    ] {
        release = release.arg("-o").arg(format!("APT::FTPArchive::Release::{field}={value}"));
    }

    let release =
        release.args(["release", "."]).current_dir(dist).timeout(Duration::from_secs(120)).run()?;
    fs::write(dist.join("Release"), &release.stdout).map_err(LabError::io(dist))
}

/// Signs the `Release` file in `dist` with a temporary key, and exports the public key into the
/// served directory.
fn sign_release(dir: &Path, dist: &Path) -> Result<()> {
    let exported = with_temporary_key(&dir.join("gnupg"), dist, |gpg| {
        gpg(&["--armor", "--detach-sign", "--output", "Release.gpg", "Release"])?;
        gpg(&["--clear-sign", "--output", "InRelease", "Release"])?;
        gpg(&["--armor", "--export"])
    })?;
    let key = dir.join(PUBLIC_DIR).join(PUBLIC_KEY_FILE);
    fs::write(&key, exported.stdout).map_err(LabError::io(&key))
}

pub(super) const SIGNER: &str = "mfsctl lab <lab@localhost>";

/// A function that runs gpg with the given arguments.
pub(super) type GpgRunner<'a> = &'a dyn Fn(&[&str]) -> Result<HostCommandOutput>;

/// Generates a signing key in the new keyring `gpg_home` and calls `sign` with a function that runs
/// gpg in `dir`. The keyring is deleted afterwards, so no secret is kept.
pub(super) fn with_temporary_key<T>(
    gpg_home: &Path,
    dir: &Path,
    sign: impl FnOnce(GpgRunner) -> Result<T>,
) -> Result<T> {
    DirBuilder::new().mode(0o700).create(gpg_home).map_err(LabError::io(gpg_home))?;
    let gpg = |args: &[&str]| {
        HostCommand::new("gpg")
            .env("GNUPGHOME", gpg_home)
            .args(["--batch", "--yes", "--quiet", "--no-tty"])
            .args(args)
            .current_dir(dir)
            .run()
    };

    let signed =
        gpg(&["--passphrase", "", "--quick-generate-key", SIGNER, "rsa2048", "sign", "never"])
            .and_then(|_| sign(&gpg));

    // gpg-agent keeps running unless it is killed.
    let _ =
        HostCommand::new("gpgconf").arg("--homedir").arg(gpg_home).args(["--kill", "all"]).output();
    fs::remove_dir_all(gpg_home).map_err(LabError::io(gpg_home))?;
    signed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_release_depends_on_packages_of_the_next_release() {
        let text = "Package: moosefs-master\n\
                    Version: 3.0.117-1\n\
                    Depends: libc6 (>= 2.34), moosefs-common (= 3.0.117-1)\n";
        let next = "Package: moosefs-master\n\
                    Version: 3.0.118-1\n\
                    Depends: libc6 (>= 2.34), moosefs-common (= 3.0.118-1)\n";
        assert_eq!(bump_control_version(text), (next.to_owned(), "3.0.118-1".to_owned()));
        let rebuilt = "Version: 4.59.2-1+b1\n\
                       Depends: moosefs-common (= 4.59.2-1), moosefs-client (= 4.59.2-1+b1)\n";
        assert_eq!(
            bump_control_version(rebuilt).0,
            "Version: 4.59.3-1\nDepends: moosefs-common (= 4.59.3-1), moosefs-client (= 4.59.3-1)\n"
        );
    }
}
