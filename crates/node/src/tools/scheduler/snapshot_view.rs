//! Mounts a snapshot read-only, at a path that is the same for all snapshots of its directory. The
//! main type is [`SnapshotView`].
//!
//! The mounts are in a mount namespace of the job. They therefore end with its processes, and a
//! hung one blocks no other program of the node.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use moosefs::password::ExportPassword;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use node_files::scheduler::{COPY_MOUNT, COPY_ROOT};

use super::context::{JobContext, JobError, failed_at};
use crate::host::files;
use crate::host::subprocess::{run_in_thread_with_timeout, run_with_timeout};
use crate::system_path;

const MOUNT_TIMEOUT: Duration = Duration::from_secs(120);
const NONE: Option<&str> = None;

/// A mounted snapshot, which this thread and the programs that it starts can see.
pub struct SnapshotView {
    /// The directory that stands for the root of the file system.
    pub root: PathBuf,
    /// The snapshot, which has the place of its original below [`Self::root`].
    pub path: PathBuf,
    /// Whether the snapshot has no entries.
    pub is_empty: bool,
    /// Where the whole file system is mounted.
    mount_point: PathBuf,
}

/// The result of an access to a mounted snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ViewHealth {
    Answers,
    /// The access has hung or failed.
    Silent,
    Removed,
}

impl SnapshotView {
    /// Mounts `snapshot` in place of the directory `source`. Both are paths in the file system.
    pub fn mount(context: &JobContext, snapshot: &Path, source: &Path) -> Result<Self, JobError> {
        let root = system_path(COPY_ROOT);
        let mut view = Self {
            path: join_absolute(&root, source),
            root,
            is_empty: false,
            mount_point: system_path(COPY_MOUNT),
        };
        view.enter_namespace().map_err(failed_at(&view.root))?;
        view.mount_file_system(context)?;

        let [mount_point, root] = [&view.mount_point, &view.root].map(PathBuf::clone);
        let [snapshot_path, source_path] = [snapshot, source].map(Path::to_owned);
        let bound = run_in_thread_with_timeout(MOUNT_TIMEOUT, move || {
            bind_snapshot(&mount_point, &snapshot_path, &root, &source_path)
        });

        view.is_empty = match bound {
            Some(Err(error)) if files::means_absent(&error) => Err(failed_at(snapshot)(
                "the newest snapshot was removed or renamed: `mfsctl jobs run` makes another",
            )),
            Some(result) => result.map_err(failed_at(snapshot)),
            None => Err(failed_at(snapshot)("the mount does not answer")),
        }?;
        Ok(view)
    }

    /// Accesses the snapshot, and waits for at most `timeout`.
    pub fn check(&self, timeout: Duration) -> ViewHealth {
        let path = self.path.clone();
        let read_first_entry = move || fs::read_dir(path)?.next().transpose();

        match run_in_thread_with_timeout(timeout, read_first_entry) {
            Some(Ok(Some(_))) => ViewHealth::Answers,
            Some(Ok(None)) => ViewHealth::Removed,
            Some(Err(error)) if files::means_absent(&error) => ViewHealth::Removed,
            Some(Err(_)) | None => ViewHealth::Silent,
        }
    }

    /// Enters a new mount namespace, in which [`Self::root`] is an empty file system in memory.
    fn enter_namespace(&self) -> io::Result<()> {
        fs::create_dir_all(&self.root)?;
        fs::create_dir_all(&self.mount_point)?;
        unshare(CloneFlags::CLONE_NEWNS)?;

        // Unmounts on the node must reach this namespace, because a failover has to be able to
        // release the metadata volume.
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
        Ok(mount(Some("tmpfs"), &self.root, Some("tmpfs"), MsFlags::empty(), Some("mode=700"))?)
    }

    /// Mounts the whole file system. The snapshot alone would need an export with `alldirs`, and
    /// mfsmount's own files, such as `.stats`, would hide those of the users.
    fn mount_file_system(&self, context: &JobContext) -> Result<(), JobError> {
        if !Path::new("/dev/fuse").exists() {
            let _ = run_with_timeout(MOUNT_TIMEOUT, Command::new("modprobe").arg("fuse"));
        }

        // The file also keeps mfsmount from reading the node's own `mfsmount.cfg`.
        let options_file = self.root.join("options");
        fs::write(&options_file, mount_options(context)).map_err(failed_at(&options_file))?;

        let mut mfsmount = Command::new("mfsmount");
        mfsmount.arg(&self.mount_point).arg("-c").arg(&options_file);
        let mounted = run_with_timeout(MOUNT_TIMEOUT, &mut mfsmount);
        fs::remove_file(&options_file).map_err(failed_at(&options_file))?;

        mounted
            .map(drop)
            .map_err(|output| JobError::Failed(format!("MooseFS cannot be mounted: {output}")))
    }
}

impl Drop for SnapshotView {
    /// Unmounts by force, which ends mfsmount and releases the processes that wait for it.
    fn drop(&mut self) {
        let _ = umount2(&self.mount_point, MntFlags::MNT_FORCE | MntFlags::MNT_DETACH);
        let _ = umount2(&self.root, MntFlags::MNT_DETACH);
    }
}

/// Returns the options of mfsmount, one on each line.
fn mount_options(context: &JobContext) -> String {
    let config = &context.config;
    let mut options =
        format!("ro\nmfsnice=0\nmfsmaster={}\nmfsport={}\n", config.vip, config.client_port);

    // The active master would connect from the virtual IP, which it loses in a switchover.
    if let Some(master) = config.members.iter().find(|m| m.is_master && m.name == config.node) {
        options += &format!("mfsbind={}\n", master.address);
    }
    if let Some(password) = &config.copy_export_password {
        let digits = ExportPassword::parse(password).digest().map(|byte| format!("{byte:02x}"));
        options += &format!("mfsmd5pass={}\n", digits.concat());
    }
    options
}

/// Shows `snapshot` of the file system at `mount_point` as `source` below `root`. Returns whether it
/// is empty.
fn bind_snapshot(
    mount_point: &Path,
    snapshot: &Path,
    root: &Path,
    source: &Path,
) -> io::Result<bool> {
    // Users may write to the parent directory, and a link would lead to the node's own files.
    let mounted = join_absolute(&fs::canonicalize(mount_point)?, snapshot);
    if fs::canonicalize(&mounted)? != mounted {
        return Err(io::Error::other("it is behind a symbolic link"));
    }
    if !fs::metadata(&mounted)?.is_dir() {
        return Err(io::Error::other("only a directory can be copied"));
    }

    // A backup program stores the parents too, and a restore applies their owners and modes.
    let target = join_absolute(root, source);
    fs::create_dir_all(&target)?;
    for parent in source.ancestors().skip(1) {
        let original = fs::metadata(join_absolute(mount_point, parent))?;
        let stand_in = join_absolute(root, parent);
        chown(&stand_in, Some(original.uid()), Some(original.gid()))?;
        fs::set_permissions(&stand_in, original.permissions())?;
    }

    mount(Some(&mounted), &target, NONE, MsFlags::MS_BIND, NONE)?;
    mount(NONE, root, NONE, MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY, NONE)?;
    Ok(fs::read_dir(&target)?.next().transpose()?.is_none())
}

/// Appends an absolute `path` to `base`.
fn join_absolute(base: &Path, path: &Path) -> PathBuf {
    base.join(path.strip_prefix("/").unwrap_or(path))
}
