//! Warns if a backup does not go to the disk for which it is meant. The entry point is
//! [`BackupDestination::inspect`].

use std::path::{Path, PathBuf};

use crate::archive::{self, ArchiveError, BackupLocation};
use crate::fact::mount::{self, MountEntry, MountFacts};
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::Cluster;
use crate::step::config::fstab::is_mounted_at_boot;

/// The file systems of the control node.
pub struct LocalMounts {
    /// `None` if the mount table cannot be read.
    mounts: Option<MountFacts>,
    fstab: String,
}

impl LocalMounts {
    pub fn read() -> Self {
        let table = std::fs::read("/proc/mounts").ok();
        let fstab = std::fs::read(FSTAB).unwrap_or_default();
        Self {
            mounts: table.and_then(|table| parse_mount_table(&String::from_utf8_lossy(&table))),
            fstab: String::from_utf8_lossy(&fstab).into_owned(),
        }
    }

    /// Returns whether `path` is on a mount of this cluster's own MooseFS.
    pub fn is_on_cluster_file_system(&self, cluster: &Cluster, path: &Path) -> bool {
        let host = self.containing_mount(path).and_then(MountEntry::master_host);
        host.is_some_and(|host| host == cluster.vip.name || host == cluster.vip.address.to_string())
    }

    fn containing_mount(&self, path: &Path) -> Option<&MountEntry> {
        self.mounts.as_ref()?.containing_mount(&path.to_string_lossy())
    }

    /// Returns whether it is known that nothing is mounted at `path`. The root always counts as
    /// mounted, although a chroot does not list it.
    fn is_unmounted(&self, path: &Path) -> bool {
        let lacks_path = |mounts: &MountFacts| mounts.mounted_at(&path.to_string_lossy()).is_none();
        path.parent().is_some() && self.mounts.as_ref().is_some_and(lacks_path)
    }

    /// Returns the mount point at or above `path` that fstab mounts at boot but that is not mounted
    /// now.
    fn find_unmounted_ancestor<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors()
            .take_while(|ancestor| self.is_unmounted(ancestor))
            .find(|ancestor| is_mounted_at_boot(&self.fstab, &ancestor.to_string_lossy()))
    }
}

fn parse_mount_table(table: &str) -> Option<MountFacts> {
    mount::parse_mounts(&format!("{table}---\n---\n")).ok()
}

/// A sign that the disk of the backups is missing. They would then fill the disk underneath it, and
/// would be hidden once it is mounted again.
#[derive(Debug, PartialEq, Eq)]
enum MissingDisk {
    /// fstab has this mount point, but nothing is mounted there.
    InFstab(PathBuf),
    /// The earlier backups were on the file system at this mount point.
    OfEarlierBackups(PathBuf),
    /// The directory has lost all earlier backups, for an unknown reason.
    Suspected,
}

/// The directory to which a backup is about to be written.
pub struct BackupDestination {
    /// The absolute path as the operator gave it. Its links may lead elsewhere without the disk.
    directory: PathBuf,
    mount_point: Option<PathBuf>,
    missing_disk: Option<MissingDisk>,
}

impl BackupDestination {
    /// Compares the existing `directory` with fstab, and with the record in `state_dir` of the last
    /// backup that the cluster has there.
    pub fn inspect(
        local: &LocalMounts,
        state_dir: Option<&Path>,
        cluster: &str,
        directory: &Path,
    ) -> Self {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        let resolved = directory.canonicalize().unwrap_or_else(|_| directory.clone());
        let mount_point = local.containing_mount(&resolved).map(|mount| (&mount.target).into());

        let in_fstab = local.find_unmounted_ancestor(&resolved);
        let missing_disk = in_fstab.map(|path| MissingDisk::InFstab(path.into())).or_else(|| {
            let earlier = archive::read_backup_location(state_dir?, cluster, &directory)?;
            find_missing_disk(local, cluster, &directory, earlier)
        });
        Self { directory, mount_point, missing_disk }
    }

    /// Describes why the disk seems to be missing, or returns `None` if it seems to be there.
    pub fn describe_missing_disk(&self) -> Option<String> {
        let directory = self.directory.display();
        Some(match self.missing_disk.as_ref()? {
            MissingDisk::InFstab(path) => format!(
                "{} is in {FSTAB}, but not mounted: this backup goes to the parent file system",
                path.display()
            ),
            MissingDisk::OfEarlierBackups(path) => format!(
                "the earlier backups in {directory} are on {}, which is not mounted: this backup \
                 goes to the parent file system; mount it, or choose another directory",
                path.display()
            ),
            MissingDisk::Suspected => format!(
                "the earlier backups are no longer in {directory}: unless somebody has removed \
                 them, check that their disk is mounted"
            ),
        })
    }

    /// Records that `backup` is the newest one here. While a disk is known to be missing, the old
    /// record stays, so that every backup repeats the warning.
    pub fn record_backup(
        &self,
        state_dir: &Path,
        cluster: &str,
        backup: &Path,
    ) -> Result<(), ArchiveError> {
        if matches!(
            self.missing_disk,
            Some(MissingDisk::InFstab(_) | MissingDisk::OfEarlierBackups(_))
        ) {
            return Ok(());
        }

        let newest = self.directory.join(backup.file_name().unwrap_or_default());
        let location = BackupLocation { newest, mount_point: self.mount_point.clone() };
        archive::record_backup_location(state_dir, cluster, location)
    }
}

/// Explains why the newest of the `earlier` backups is not in `directory`. Returns `None` if it is
/// there, or if others are, as when two disks take turns.
fn find_missing_disk(
    local: &LocalMounts,
    cluster: &str,
    directory: &Path,
    earlier: BackupLocation,
) -> Option<MissingDisk> {
    if earlier.newest.exists() {
        return None;
    }
    if let Some(path) = earlier.mount_point.filter(|path| local.is_unmounted(path)) {
        return Some(MissingDisk::OfEarlierBackups(path));
    }

    let has_backups = backup::list_backups(directory, cluster).is_ok_and(|all| !all.is_empty());
    (!has_backups).then_some(MissingDisk::Suspected)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const ROOT: &str = "/dev/sda1 / ext4 rw 0 0\n";

    fn local_mounts(table: &str, fstab: &str) -> LocalMounts {
        LocalMounts { mounts: parse_mount_table(table), fstab: fstab.to_owned() }
    }

    #[test]
    fn unmounted_backup_disk_is_detected() {
        let fstab = "/dev/sda1 / ext4 defaults 0 1\nnas:/b /backup/ nfs nofail 0 0\n\
                     /dev/sdb1 /srv xfs nofail 0 0\n/dev/sdc1 /usb ext4 noauto 0 0\n";
        let missing = |mounted: &str, path: &str| {
            let missing = local_mounts(mounted, fstab).find_unmounted_ancestor(Path::new(path));
            missing.map(|missing| missing.display().to_string())
        };
        let all = &format!("{ROOT}nas:/b /backup nfs4 rw 0 0\n/dev/sdd1 /srv/own xfs rw 0 0\n");

        for path in ["/backup", "/backup/mfs"] {
            assert_eq!(missing(ROOT, path).as_deref(), Some("/backup"), "{path}");
            assert_eq!(missing(all, path), None, "{path}");
        }

        for path in ["/var/backup/mfs", "/srv/own/mfs", "/usb/mfs"] {
            assert_eq!(missing(all, path), None, "{path}");
        }
        assert_eq!(missing("", "/var/backup"), None, "in a chroot");
    }

    #[test]
    fn every_backup_warns_until_a_disk_that_a_script_mounts_is_back() {
        let state = tempfile::tempdir().unwrap();
        let disk = state.path().canonicalize().unwrap().join("usb");
        let directory = disk.join("mfs");
        let with_disk =
            local_mounts(&format!("{ROOT}/dev/sdb1 {} ext4 rw 0 0\n", disk.display()), "");
        let without_disk = local_mounts(ROOT, "");
        let back_up = |local: &LocalMounts, directory: &Path, name: &str| {
            fs::create_dir_all(directory).unwrap();
            let destination = BackupDestination::inspect(local, Some(state.path()), "c", directory);
            fs::create_dir(directory.join(name)).unwrap();
            destination.record_backup(state.path(), "c", &directory.join(name)).unwrap();
            destination.missing_disk
        };

        assert_eq!(back_up(&with_disk, &directory, "c-1"), None);
        assert_eq!(back_up(&with_disk, &directory, "c-2"), None);
        assert_eq!(back_up(&with_disk, &state.path().join("other"), "c-3"), None);

        let unplugged = state.path().join("unplugged");
        fs::rename(&disk, &unplugged).unwrap();
        let missing = Some(MissingDisk::OfEarlierBackups(disk.clone()));
        assert_eq!(back_up(&without_disk, &directory, "c-4"), missing);
        assert_eq!(back_up(&without_disk, &directory, "c-5"), missing);

        fs::remove_dir_all(&disk).unwrap();
        fs::rename(&unplugged, &disk).unwrap();
        assert_eq!(back_up(&with_disk, &directory, "c-6"), None);

        fs::remove_dir_all(&directory).unwrap();
        assert_eq!(back_up(&with_disk, &directory, "c-7"), Some(MissingDisk::Suspected));
        assert_eq!(back_up(&with_disk, &directory, "c-8"), None);
    }

    #[test]
    fn backup_on_the_cluster_itself_is_detected() {
        let cluster = crate::step::testing::reference_cluster();
        let name = &cluster.vip.name;
        let address = cluster.vip.address;
        let table = format!(
            "{ROOT}\
             mfs\\043{name}:9421 /mnt/mfs fuse rw 0 0\n\
             {address}:9421 /mnt/b fuse.mfs rw 0 0\n\
             mfs\\043other:9421 /mnt/other fuse rw 0 0\n\
             nas:/x /mnt/mfs/nas nfs4 rw 0 0\n"
        );

        let local = local_mounts(&table, "");
        for (path, is_inside) in [
            ("/mnt/mfs/backup/prod-1", true),
            ("/mnt/b/prod-1", true),
            ("/backup/prod-1", false),
            ("/mnt/other/prod-1", false),
            ("/mnt/mfs/nas/prod-1", false),
        ] {
            assert_eq!(
                local.is_on_cluster_file_system(&cluster, Path::new(path)),
                is_inside,
                "{path}"
            );
        }
    }
}
