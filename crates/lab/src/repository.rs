//! The nodes' only source of packages: a signed apt repository made from Debian's own packages.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cache::Cache;
use super::debian::{self, Suite};
use super::error::{LabError, Result};
use super::image::Image;
use super::packages::Packages;
use super::progress::{Progress, step};
use super::tool::{Output, Tool};

/// Rises when the way the repository is made changes.
const VERSION: &str = "2";
pub const COMPONENT: &str = "main";
/// Component with a second release of MooseFS, for rehearsing upgrades: the same programs in packages of a higher version
/// (3.0.118 beside Debian's 3.0.117). No node uses it unless it is added to its sources.
const NEXT: &str = "next";
/// Component with the packages of `--packages`. No node uses it unless it is added to its sources.
const EXTRA: &str = "extra";
/// Components, each with the directory its packages are in.
const COMPONENTS: [(&str, &str); 2] = [(COMPONENT, "pool"), (NEXT, NEXT)];
/// Sets installed together on some node. Each is resolved on its own, so that packages which
/// exclude each other (fuse and fuse3) are both brought. WEB stands for the packages of the web interface.
const SETS: &[&str] = &[
    "moosefs-master moosefs-cli WEB moosefs-metalogger drbd-utils keepalived xfsprogs lvm2 gdisk parted psmisc curl",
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

/// The directory of a cache's entry that the server shows: `debian/dists/…`, `debian/pool/…`, and the key.
const PUBLIC: &str = "public";
pub const KEY: &str = "key.asc";

/// The cached repository for an image of a release, made when there is none.
pub fn ensure(cache: &Cache, suite: Suite, image: &Image, progress: Progress<'_>) -> Result<PathBuf> {
    let sets = SETS.join("\n").replace("WEB", suite.web_interface());
    let installed = fs::read_to_string(&image.status).map_err(LabError::io(&image.status))?;
    let dir = cache.entry("packages", &[VERSION, &installed, &sets], progress, |dir| build(dir, suite, &sets, image, progress))?;
    Ok(dir.join(PUBLIC))
}

/// The cached repository that has a directory's packages as well, in a component of their own.
pub fn extend(cache: &Cache, suite: Suite, base: &Path, more: &Packages, progress: Progress<'_>) -> Result<PathBuf> {
    let definition = [VERSION, &base.to_string_lossy(), &more.digest];
    let dir = cache.entry("more-packages", &definition, progress, |dir| {
        step(progress, "packages: further ones", || {
            let root = dir.join(PUBLIC).join("debian");
            fs::create_dir_all(&root).map_err(LabError::io(&root))?;
            for (_, pool) in COMPONENTS {
                // As links: both are in the cache.
                Tool::new("cp").arg("-al").arg(base.join("debian").join(pool)).arg(&root).run()?;
            }
            more.copy_to(&root.join(EXTRA))?;
            publish(dir, &root, suite, &[COMPONENTS.as_slice(), &[(EXTRA, EXTRA)]].concat())
        })
    })?;
    Ok(dir.join(PUBLIC))
}

fn build(dir: &Path, suite: Suite, sets: &str, image: &Image, progress: Progress<'_>) -> Result<()> {
    let (work, debian_root) = (dir.join("work"), dir.join(PUBLIC).join("debian"));
    let pool = debian_root.join("pool");
    fs::create_dir_all(&pool).map_err(LabError::io(&pool))?;
    let config = debian::private_apt(&work, &image.status, suite)?;
    let apt =
        |args: &[&str], seconds| Tool::new("apt-get").env("APT_CONFIG", &config).args(args).within(Duration::from_secs(seconds)).run();
    step(progress, "packages: lists", || apt(&["-qq", "update"], 300))?;
    step(progress, "packages: download", || {
        sets.lines().try_for_each(|set| {
            let mut args = vec!["-qq", "-y", "--download-only", "--reinstall", "install"];
            args.extend(set.split_whitespace());
            apt(&args, 900).map(drop)
        })
    })?;
    step(progress, "packages: signed index", || {
        collect(&work.join("cache/archives"), &pool)?;
        step(progress, "packages: a second release of MooseFS", || repack(&work, &pool, &debian_root.join("next")))?;
        publish(dir, &debian_root, suite, &COMPONENTS)
    })?;
    fs::remove_dir_all(&work).map_err(LabError::io(&work))
}

fn publish(dir: &Path, root: &Path, suite: Suite, components: &[(&str, &str)]) -> Result<()> {
    let dist = root.join("dists").join(suite.name());
    index(root, &dist, suite, components)?;
    sign(dir, &dist)
}

fn collect(archives: &Path, pool: &Path) -> Result<()> {
    for entry in fs::read_dir(archives).map_err(LabError::io(archives))?.flatten() {
        let from = entry.path();
        if from.extension().is_some_and(|e| e == "deb") {
            // Version epochs come as %3a; a plain name needs no quoting in an URL.
            let to = pool.join(entry.file_name().to_string_lossy().replace("%3a", "."));
            fs::rename(&from, &to).map_err(LabError::io(&to))?;
        }
    }
    Ok(())
}

fn repack(work: &Path, pool: &Path, next: &Path) -> Result<()> {
    fs::create_dir_all(next).map_err(LabError::io(next))?;
    for entry in fs::read_dir(pool).map_err(LabError::io(pool))?.flatten() {
        let (name, from) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        if !name.starts_with("moosefs-") {
            continue;
        }
        let tree = work.join("repack");
        Tool::new("dpkg-deb").arg("-R").arg(&from).arg(&tree).within(Duration::from_secs(120)).run()?;
        let control = tree.join("DEBIAN/control");
        let text = fs::read_to_string(&control).map_err(LabError::io(&control))?;
        let (text, version) = next_control(&text);
        fs::write(&control, text).map_err(LabError::io(&control))?;
        let mut parts = name.splitn(3, '_');
        let (package, arch) = (parts.next().unwrap_or_default(), parts.nth(1).unwrap_or_default());
        let to = next.join(format!("{package}_{version}_{arch}"));
        Tool::new("dpkg-deb")
            .args(["--root-owner-group", "-Zgzip", "-z1", "-b"])
            .arg(&tree)
            .arg(&to)
            .within(Duration::from_secs(300))
            .run()?;
        fs::remove_dir_all(&tree).map_err(LabError::io(&tree))?;
    }
    Ok(())
}

/// A package's control file with the next version, of itself and of those it depends on in its own; and that version.
fn next_control(text: &str) -> (String, String) {
    let version = text.lines().find_map(|l| l.strip_prefix("Version: ")).unwrap_or_default();
    // Packages for all architectures are not rebuilt with the others: their version lacks `+b1`.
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

/// The version after `3.0.117-1`: `3.0.118-1`.
fn next_version(version: &str) -> String {
    let upstream = version.split('-').next().unwrap_or_default();
    let (line, last) = upstream.rsplit_once('.').unwrap_or(("0", upstream));
    format!("{line}.{}-1", last.parse::<u32>().unwrap_or_default() + 1)
}

fn index(root: &Path, dist: &Path, suite: Suite, components: &[(&str, &str)]) -> Result<()> {
    for (component, pool) in components {
        let binary = dist.join(component).join("binary-amd64");
        fs::create_dir_all(&binary).map_err(LabError::io(&binary))?;
        let packages = Tool::new("apt-ftparchive").args(["packages", *pool]).dir(root).within(Duration::from_secs(120)).run()?;
        let list = binary.join("Packages");
        fs::write(&list, &packages.stdout).map_err(LabError::io(&list))?;
        Tool::new("gzip").args(["-9", "-n", "-k"]).arg(&list).run()?;
    }
    let names: Vec<&str> = components.iter().map(|(component, _)| *component).collect();
    let mut release = Tool::new("apt-ftparchive");
    for (field, value) in [
        ("Origin", "mfsctl lab"),
        ("Label", "mfsctl lab"),
        ("Suite", suite.name()),
        ("Codename", suite.name()),
        ("Architectures", "amd64"),
        ("Components", &names.join(" ")),
        ("Description", "packages for a virtual cluster without a way out"),
    ] {
        release = release.arg("-o").arg(format!("APT::FTPArchive::Release::{field}={value}"));
    }
    let release = release.args(["release", "."]).dir(dist).within(Duration::from_secs(120)).run()?;
    fs::write(dist.join("Release"), &release.stdout).map_err(LabError::io(dist))
}

fn sign(dir: &Path, dist: &Path) -> Result<()> {
    let exported = with_key(&dir.join("gnupg"), dist, |gpg| {
        gpg(&["--armor", "--detach-sign", "--output", "Release.gpg", "Release"])?;
        gpg(&["--clear-sign", "--output", "InRelease", "Release"])?;
        gpg(&["--armor", "--export"])
    })?;
    let key = dir.join(PUBLIC).join(KEY);
    fs::write(&key, exported.stdout).map_err(LabError::io(&key))
}

pub(super) const SIGNER: &str = "mfsctl lab <lab@localhost>";

pub(super) type Gpg<'a> = &'a dyn Fn(&[&str]) -> Result<Output>;

/// Signs in a directory with a key that is made for it and thrown away with its keyring `home`: nothing secret is kept.
pub(super) fn with_key<T>(home: &Path, dir: &Path, sign: impl FnOnce(Gpg) -> Result<T>) -> Result<T> {
    DirBuilder::new().mode(0o700).create(home).map_err(LabError::io(home))?;
    let gpg =
        |args: &[&str]| Tool::new("gpg").env("GNUPGHOME", home).args(["--batch", "--yes", "--quiet", "--no-tty"]).args(args).dir(dir).run();
    let signed = gpg(&["--passphrase", "", "--quick-generate-key", SIGNER, "rsa2048", "sign", "never"]).and_then(|_| sign(&gpg));
    // The agent outlives gpg unless told.
    let _ = Tool::new("gpgconf").arg("--homedir").arg(home).args(["--kill", "all"]).output();
    fs::remove_dir_all(home).map_err(LabError::io(home))?;
    signed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_release_depends_on_its_own() {
        let text = "Package: moosefs-master\nVersion: 3.0.117-1\nDepends: libc6 (>= 2.34), moosefs-common (= 3.0.117-1)\n";
        let next = "Package: moosefs-master\nVersion: 3.0.118-1\nDepends: libc6 (>= 2.34), moosefs-common (= 3.0.118-1)\n";
        assert_eq!(next_control(text), (next.to_owned(), "3.0.118-1".to_owned()));
        let rebuilt = "Version: 4.59.2-1+b1\nDepends: moosefs-common (= 4.59.2-1), moosefs-client (= 4.59.2-1+b1)\n";
        assert_eq!(next_control(rebuilt).0, "Version: 4.59.3-1\nDepends: moosefs-common (= 4.59.3-1), moosefs-client (= 4.59.3-1)\n");
    }
}
