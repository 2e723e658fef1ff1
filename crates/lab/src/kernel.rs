//! Provides the machines' kernel: User-Mode Linux from Debian's next release, or else from the
//! stable one. The entry point is [`ensure_kernel`].
//!
//! Since 6.16 it can confine guest processes with seccomp instead of ptrace. On the same host a
//! process then costs half of what it does with bookworm's 6.1, and a third in a busy lab. The
//! kernel is linked against a newer C library than an older host has, so that library is stored
//! next to it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::cache::BuildCache;
use super::debian::{self, DebianSuite};
use super::error::{LabError, Result};
use super::host_command::HostCommand;
use super::progress::{LabEvent, ProgressCallback, run_with_progress};

/// Part of the cache key. Increase it when the way the kernel is fetched changes.
const BUILD_VERSION: &str = "1";
/// The release with the fastest kernel. It is still in development, so its kernel may change or
/// disappear at any time.
const PREFERRED_SUITE: DebianSuite = DebianSuite::Forky;
/// The stable release, whose kernel is slower and gets only fixes.
const FALLBACK_SUITE: DebianSuite = DebianSuite::Trixie;
const CACHE_KIND: &str = "kernel";
const PACKAGES: [&str; 2] = ["user-mode-linux", "libc6"];
/// The DRBD version that the machines must have. It is that of Debian 12, with which mfsctl is
/// tested.
const EXPECTED_DRBD_VERSION: &str = "8.4";
const KERNEL_FILE: &str = "linux.uml";
const LOADER_FILE: &str = "ld-linux-x86-64.so.2";
const LIBC_FILE: &str = "libc.so.6";
/// The library that `power.sh` preloads if it is beside the kernel. Adding it with patchelf would
/// break the executable.
const XSAVE_PADDING_FILE: &str = "libxsave-padding.so";

/// A User-Mode Linux executable with its modules.
#[derive(Debug, Clone)]
pub struct UmlKernel {
    pub program: PathBuf,
    /// The directory that becomes `lib/modules/VERSION` on a machine.
    pub modules: PathBuf,
    /// The kernel version, which is also the name of the modules directory.
    pub version: String,
    /// Distinguishes this kernel from others in the cache key of an image, which contains its
    /// modules.
    pub id: String,
}

/// Returns the kernel in `custom_dir` if one is given, otherwise the cached kernel, which is
/// downloaded if necessary. A custom directory holds `linux.uml` and `modules/VERSION`.
pub fn ensure_kernel(
    cache: &BuildCache,
    custom_dir: Option<&Path>,
    progress: ProgressCallback<'_>,
) -> Result<UmlKernel> {
    if let Some(dir) = custom_dir {
        let files = HostCommand::new("find")
            .arg(dir.join("modules"))
            .args(["-type", "f", "-printf", "%P %s %T@\\n"])
            .run()?
            .stdout_text();
        let mut files: Vec<&str> = files.lines().collect();
        files.sort_unstable();
        return inspect_kernel(dir, Some(&files.join("\n")));
    }

    ensure_debian_kernel(cache, progress, |suite, dir, final_dir| {
        download_kernel(suite, dir, final_dir, progress)
    })
}

/// Returns the kernel of the preferred release, or that of the stable one if the former is
/// unavailable or unsuitable. `download` has the parameters of [`download_kernel`].
///
/// A cached fallback stays in use. Otherwise each new lab would repeat the failed download, and
/// another kernel would need new images.
fn ensure_debian_kernel(
    cache: &BuildCache,
    progress: ProgressCallback<'_>,
    download: impl Fn(DebianSuite, &Path, &Path) -> Result<()>,
) -> Result<UmlKernel> {
    let packages = PACKAGES.join(" ");
    let definition_of = |suite: DebianSuite| [BUILD_VERSION, suite.codename(), &packages];
    let kernel_of = |suite: DebianSuite| {
        let definition = definition_of(suite);
        // The executable refers to its loader by an absolute path, so the build must know the final
        // directory.
        let final_dir = cache.entry_path(CACHE_KIND, &definition);
        let dir = cache.get_or_build(CACHE_KIND, &definition, progress, |dir| {
            download(suite, dir, &final_dir)
        })?;
        inspect_kernel(&dir, None)
    };

    let fallback = definition_of(FALLBACK_SUITE);
    if cache.contains(CACHE_KIND, &fallback)
        && !cache.contains(CACHE_KIND, &definition_of(PREFERRED_SUITE))
    {
        progress(LabEvent::Note(&format!(
            "using the slower kernel of Debian {FALLBACK_SUITE}; to try that of {PREFERRED_SUITE} \
             again, delete {} while no lab exists",
            cache.entry_path(CACHE_KIND, &fallback).display()
        )));
        return kernel_of(FALLBACK_SUITE);
    }

    kernel_of(PREFERRED_SUITE).or_else(|error| {
        progress(LabEvent::Note(&format!(
            "cannot use the kernel of Debian {PREFERRED_SUITE}, falling back to the slower one of \
             {FALLBACK_SUITE}: {error}"
        )));
        kernel_of(FALLBACK_SUITE)
    })
}

/// Queries the version of the kernel in `dir` and checks that its modules exist. `module_listing`
/// becomes part of the id of a custom kernel.
fn inspect_kernel(dir: &Path, module_listing: Option<&str>) -> Result<UmlKernel> {
    let program = dir.join(KERNEL_FILE);
    let version = HostCommand::new(&program.to_string_lossy())
        .arg("--version")
        .run()?
        .stdout_text()
        .trim()
        .to_owned();
    let modules = dir.join("modules").join(&version);
    if !modules.is_dir() {
        return Err(LabError::BadFile {
            path: modules,
            reason: "the modules of that kernel are missing".into(),
        });
    }

    let id = module_listing
        .map_or_else(|| version.clone(), |module_listing| format!("{version} {module_listing}"));
    Ok(UmlKernel { program, modules, version, id })
}

/// Downloads the kernel, its modules and its C library into `dir`, and patches the executable to
/// use that library once the directory has been renamed to `final_dir`.
fn download_kernel(
    suite: DebianSuite,
    dir: &Path,
    final_dir: &Path,
    progress: ProgressCallback<'_>,
) -> Result<()> {
    let work = dir.join("work");
    let tree = dir.join("work/tree");
    fs::create_dir_all(&tree).map_err(LabError::io(&tree))?;
    let status = work.join("status");
    fs::write(&status, "").map_err(LabError::io(&status))?;
    let config = debian::write_private_apt_config(&work, &status, suite)?;
    let apt = |args: &[&str]| {
        HostCommand::new("apt-get")
            .env("APT_CONFIG", &config)
            .args(args)
            .current_dir(&work)
            .timeout(Duration::from_secs(300))
            .run()
            .map(drop)
    };
    run_with_progress(progress, "kernel: lists", || apt(&["-qq", "update"]))?;
    run_with_progress(progress, "kernel: download", || {
        apt(&["-qq", "download", PACKAGES[0], PACKAGES[1]])?;
        for entry in fs::read_dir(&work).map_err(LabError::io(&work))?.flatten() {
            if entry.path().extension().is_some_and(|e| e == "deb") {
                HostCommand::new("dpkg-deb")
                    .arg("-x")
                    .arg(entry.path())
                    .arg(&tree)
                    .timeout(Duration::from_secs(120))
                    .run()?;
            }
        }

        let libraries = tree.join("usr/lib/x86_64-linux-gnu");
        for (from, name) in [
            (tree.join("usr/bin").join(KERNEL_FILE), KERNEL_FILE),
            (libraries.join(LOADER_FILE), LOADER_FILE),
            (libraries.join(LIBC_FILE), LIBC_FILE),
        ] {
            let to = dir.join(name);
            fs::copy(&from, &to).map(drop).map_err(LabError::io(&from))?;
        }

        let modules = tree.join("usr/lib/uml/modules");
        fs::rename(&modules, dir.join("modules")).map_err(LabError::io(&modules))
    })?;
    check_drbd_version(suite, &dir.join("modules"))?;

    HostCommand::new("patchelf")
        .arg("--set-interpreter")
        .arg(final_dir.join(LOADER_FILE))
        .args(["--set-rpath", "$ORIGIN"])
        .arg(dir.join(KERNEL_FILE))
        .run()?;
    if suite == FALLBACK_SUITE {
        compile_xsave_padding(dir)?;
    }

    fs::remove_dir_all(&work).map_err(LabError::io(&work))
}

/// Compiles `xsave_padding.c` into `dir`. Without that library, the stable release's kernel cannot
/// start any process on a processor with AMX.
fn compile_xsave_padding(dir: &Path) -> Result<()> {
    if which::which("gcc").is_err() {
        return Err(LabError::MissingPrerequisites {
            missing: vec!["gcc".into()],
            packages: vec!["gcc".into(), "libc6-dev".into()],
        });
    }

    // Symbols are bound at the start, because lazy binding needs much of a kernel stack.
    HostCommand::new("gcc")
        .args(["-O2", "-shared", "-fPIC", "-Wl,-z,now", "-x", "c", "-", "-o"])
        .arg(dir.join(XSAVE_PADDING_FILE))
        .stdin(include_str!("xsave_padding.c"))
        .run()
        .map(drop)
}

/// Checks that the kernel's DRBD module has the version that Debian 12 has.
fn check_drbd_version(suite: DebianSuite, modules: &Path) -> Result<()> {
    let broken = |reason: String| LabError::BadFile { path: modules.to_owned(), reason };
    let version = fs::read_dir(modules)
        .map_err(LabError::io(modules))?
        .flatten()
        .next()
        .ok_or_else(|| broken("no modules".into()))?;
    let module = version.path().join("kernel/drivers/block/drbd/drbd.ko");
    let drbd_version =
        HostCommand::new("modinfo").args(["-F", "version"]).arg(&module).run()?.stdout_text();

    if drbd_version.starts_with(EXPECTED_DRBD_VERSION) {
        Ok(())
    } else {
        Err(broken(format!(
            "DRBD {} in Debian's {suite}, but {EXPECTED_DRBD_VERSION} is required",
            drbd_version.trim()
        )))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// The state of one release's kernel package on a fake mirror.
    #[derive(Clone, Copy, Debug)]
    enum FakeKernelPackage {
        Working,
        Missing,
        WithoutDrbd,
        FailsToRun,
    }

    /// Fills `dir` as a download of `package` would. The kernel is a script, whose version is the
    /// name of its release.
    fn download_fake_kernel(
        package: FakeKernelPackage,
        suite: DebianSuite,
        dir: &Path,
    ) -> Result<()> {
        let modules = dir.join("modules");
        fs::create_dir_all(modules.join(suite.codename())).unwrap();

        let script = match package {
            FakeKernelPackage::Working => format!("#!/bin/sh\necho {suite}\n"),
            FakeKernelPackage::FailsToRun => "#!/bin/sh\nexit 127\n".to_owned(),
            FakeKernelPackage::WithoutDrbd => return check_drbd_version(suite, &modules),
            FakeKernelPackage::Missing => {
                return Err(LabError::BadFile {
                    path: dir.to_owned(),
                    reason: format!("no package in {suite}"),
                });
            }
        };

        // A program that this process had open for writing could not be run while another test
        // forks.
        let source = dir.join("script");
        fs::write(&source, script).unwrap();
        HostCommand::new("install").arg(&source).arg(dir.join(KERNEL_FILE)).run().map(drop)
    }

    /// The result of one request for a kernel, and the notes that the user has seen.
    struct KernelWithNotes {
        kernel: Result<UmlKernel>,
        notes: String,
    }

    fn select_kernel(
        cache_dir: &Path,
        preferred: FakeKernelPackage,
        fallback: FakeKernelPackage,
    ) -> KernelWithNotes {
        let notes = Mutex::new(String::new());
        let collect_note = |event: LabEvent<'_>| {
            if let LabEvent::Note(note) = event {
                notes.lock().unwrap().push_str(note);
            }
        };

        let kernel = ensure_debian_kernel(
            &BuildCache::new(cache_dir.to_owned()),
            &collect_note,
            |suite, dir, _| {
                download_fake_kernel(
                    if suite == PREFERRED_SUITE { preferred } else { fallback },
                    suite,
                    dir,
                )
            },
        );
        KernelWithNotes { kernel, notes: notes.into_inner().unwrap() }
    }

    #[test]
    fn a_working_kernel_of_the_next_release_is_preferred_and_cached() {
        let cache = tempfile::tempdir().unwrap();
        for package in [FakeKernelPackage::Working, FakeKernelPackage::Missing] {
            let selected = select_kernel(cache.path(), package, FakeKernelPackage::Working);
            assert_eq!(selected.kernel.unwrap().version, "forky");
            assert_eq!(selected.notes, "");
        }
    }

    #[test]
    fn the_stable_kernel_replaces_an_unusable_one_and_stays_in_use() {
        for package in [
            FakeKernelPackage::Missing,
            FakeKernelPackage::WithoutDrbd,
            FakeKernelPackage::FailsToRun,
        ] {
            let cache = tempfile::tempdir().unwrap();

            let first = select_kernel(cache.path(), package, FakeKernelPackage::Working);
            assert_eq!(first.kernel.unwrap().version, "trixie", "{package:?}");
            assert!(
                first.notes.contains("cannot use the kernel of Debian forky"),
                "{}",
                first.notes
            );

            let second =
                select_kernel(cache.path(), FakeKernelPackage::Working, FakeKernelPackage::Missing);
            assert_eq!(second.kernel.unwrap().version, "trixie", "{package:?}");
            assert!(second.notes.contains("slower"), "{}", second.notes);
        }
    }

    #[test]
    fn a_failure_of_both_releases_shows_both_causes_and_is_not_cached() {
        let cache = tempfile::tempdir().unwrap();

        let selected =
            select_kernel(cache.path(), FakeKernelPackage::Missing, FakeKernelPackage::Missing);
        assert!(selected.notes.contains("no package in forky"), "{}", selected.notes);
        assert!(selected.kernel.unwrap_err().to_string().contains("no package in trixie"));

        assert_eq!(
            select_kernel(cache.path(), FakeKernelPackage::Working, FakeKernelPackage::Working)
                .kernel
                .unwrap()
                .version,
            "forky"
        );
    }
}
