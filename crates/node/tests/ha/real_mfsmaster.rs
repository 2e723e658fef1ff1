//! Finds the real mfsmaster of each major version that runs on this machine. The main type is
//! [`RealMfsmaster`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the directory in which mfsctl caches the packages of its labs.
fn lab_cache() -> PathBuf {
    let path =
        |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    path("MFSCTL_LAB_CACHE")
        .or_else(|| Some(path("XDG_CACHE_HOME")?.join("mfsctl")))
        .unwrap_or_else(|| "/var/cache/mfsctl".into())
}

/// Returns the path of the mfsmaster 3.0 that `scripts/setup` provides. Panics if it is missing or
/// does not run.
pub fn mfsmaster_3_path() -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/moosefs-3/mfsmaster");
    let output = Command::new(&path).arg("-v").output();
    let is_version_3 = output
        .as_ref()
        .is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("version: 3.0."));
    assert!(
        is_version_3,
        "mfsmaster 3.0 is missing: run scripts/setup ({}: {output:?})",
        path.display()
    );
    path
}

/// One version of the real mfsmaster, unpacked from the lab's packages or by `scripts/setup`.
pub struct RealMfsmaster {
    pub version: String,
    tree: PathBuf,
    /// Removes the unpacked files on drop.
    _unpacked: Option<tempfile::TempDir>,
    /// The directory of the C library of the lab's kernel, if this machine's library is too old.
    library: Option<PathBuf>,
}

impl RealMfsmaster {
    /// Returns the newest cached package of each major version of MooseFS that runs here, or else
    /// the mfsmaster of `scripts/setup`. Panics if there is none.
    pub fn find_all() -> Vec<Self> {
        let below = |dir: &Path| {
            std::fs::read_dir(dir)
                .into_iter()
                .flatten()
                .flatten()
                .map(|e| e.path())
                .collect::<Vec<_>>()
        };
        let cache = below(&lab_cache());
        let pools = cache.iter().flat_map(|entry| below(&entry.join("public/debian/pool")));
        let mut newest = BTreeMap::new();

        for package in pools {
            let name = package.file_name().unwrap().to_string_lossy().into_owned();
            let Some(version) =
                name.strip_prefix("moosefs-master_").and_then(|n| n.split('-').next())
            else {
                continue;
            };
            let key: Vec<u32> = version.split('.').map(|n| n.parse().unwrap()).collect();
            let known = newest.entry(key[0]).or_insert((key.clone(), package.clone()));
            *known = known.clone().max((key, package));
        }

        let library = cache.into_iter().find(|entry| entry.join("ld-linux-x86-64.so.2").exists());
        let masters: Vec<Self> = newest
            .into_values()
            .filter_map(|(key, package)| Self::unpack(&key, &package, library.clone()))
            .collect();
        if masters.is_empty() { vec![Self::from_setup_script()] } else { masters }
    }

    /// Returns the mfsmaster that `scripts/setup` unpacked. It is the fallback where no lab has run
    /// yet.
    fn from_setup_script() -> Self {
        let tree = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/moosefs");
        let master =
            Self { version: "of this system".to_owned(), tree, _unpacked: None, library: None };
        assert!(master.can_run(), "mfsmaster is missing: run scripts/setup");
        master
    }

    /// Returns whether `mfsmaster -v` succeeds on this machine.
    fn can_run(&self) -> bool {
        self.command("mfsmaster").arg("-v").output().is_ok_and(|out| out.status.success())
    }

    /// Unpacks a Debian package into a temporary directory, together with the chunkserver and the
    /// client from the same pool. Returns `None` if its mfsmaster runs neither with this machine's C library nor with
    /// `library`.
    fn unpack(version: &[u32], package: &Path, library: Option<PathBuf>) -> Option<Self> {
        let version = version.iter().map(u32::to_string).collect::<Vec<_>>().join(".");
        let tree = tempfile::tempdir().unwrap();
        let prefixes = [
            format!("moosefs-master_{version}-"),
            format!("moosefs-chunkserver_{version}-"),
            format!("moosefs-client_{version}-"),
            "libfuse3-".to_owned(),
        ];
        for entry in std::fs::read_dir(package.parent()?).unwrap().flatten() {
            if prefixes.iter().any(|prefix| entry.file_name().to_string_lossy().starts_with(prefix))
            {
                assert!(
                    Command::new("dpkg-deb")
                        .arg("-x")
                        .arg(entry.path())
                        .arg(tree.path())
                        .status()
                        .unwrap()
                        .success()
                );
            }
        }

        let master =
            Self { version, tree: tree.path().to_owned(), _unpacked: Some(tree), library: None };
        if master.can_run() {
            return Some(master);
        }
        Some(Self { library, ..master }).filter(Self::can_run)
    }

    /// Copies mfsmaster into the new `directory`, and returns the path of the copy, which runs
    /// without a wrapper.
    pub fn copy_executable(&self, directory: &Path) -> PathBuf {
        self.copy_daemon("mfsmaster", directory)
    }

    /// Works like [`Self::copy_executable`], for the daemon `name` of the same release.
    pub fn copy_daemon(&self, name: &str, directory: &Path) -> PathBuf {
        let copy = directory.join(name);
        assert!(
            Command::new("install")
                .arg("-D")
                .arg(self.tree.join("usr/sbin").join(name))
                .arg(&copy)
                .status()
                .unwrap()
                .success()
        );

        if let Some(library) = &self.library {
            let mut patchelf = Command::new("patchelf");
            patchelf
                .arg("--set-interpreter")
                .arg(library.join("ld-linux-x86-64.so.2"))
                .args(["--force-rpath", "--set-rpath"])
                .arg(library);
            assert!(patchelf.arg(&copy).status().unwrap().success());
        }
        copy
    }

    /// Returns a command for the package's program `name`, through the lab's dynamic loader if
    /// necessary.
    pub fn command(&self, name: &str) -> Command {
        let daemon = self.tree.join("usr/sbin").join(name);
        let program = if daemon.exists() { daemon } else { self.tree.join("usr/bin").join(name) };
        let Some(library) = &self.library else { return Command::new(program) };
        let mut command = Command::new(library.join("ld-linux-x86-64.so.2"));
        let search_path = format!(
            "{}:{}/usr/lib/x86_64-linux-gnu:/lib/x86_64-linux-gnu",
            library.display(),
            self.tree.display()
        );
        command.arg("--library-path").arg(search_path).arg(program);
        command
    }
}
