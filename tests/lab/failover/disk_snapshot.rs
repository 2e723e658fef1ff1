//! Takes snapshots of a running machine's disks, as a hypervisor does. The entry point is
//! [`DiskSnapshot::take`].

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use crate::harness::LabWorld;

/// The image of a machine's system disk, in its directory of the lab.
pub const SYSTEM_DISK: &str = "root.cow";
/// The image of a machine's first data disk, which a master uses for DRBD.
pub const DATA_DISK: &str = "disk1.img";

/// Copies of some disk images of one machine, all from the same moment.
pub struct DiskSnapshot {
    node: String,
    images: Vec<PathBuf>,
}

impl DiskSnapshot {
    /// Copies the named disks of a running machine, which must be almost idle.
    ///
    /// The machine is not paused, because DRBD would lose its peer and begin a new data generation,
    /// by which it would recognise the snapshot. Instead, an image is copied again until none has
    /// changed since its copy began.
    pub fn take(w: &LabWorld, node: &str, disks: &[&str]) -> Self {
        w.sh(node, "sync");
        let images: Vec<PathBuf> =
            disks.iter().map(|disk| w.lab().dir().join("nodes").join(node).join(disk)).collect();
        let mut copied_versions: Vec<Option<SystemTime>> = vec![None; images.len()];
        let begin = Instant::now();
        loop {
            let mut is_current = true;
            for (image, copied_version) in images.iter().zip(&mut copied_versions) {
                let version = Some(fs::metadata(image).unwrap().modified().unwrap());
                if *copied_version != version {
                    let status = Command::new("cp")
                        .arg("--sparse=always")
                        .arg(image)
                        .arg(copy_path(image))
                        .status()
                        .unwrap();
                    assert!(status.success(), "{} cannot be copied", image.display());
                    *copied_version = version;
                    is_current = false;
                }
            }

            if is_current {
                return Self { node: node.to_owned(), images };
            }
            assert!(
                begin.elapsed() < Duration::from_secs(180),
                "{node} writes to its disks too often for a snapshot"
            );
        }
    }

    /// Cuts the machine's power, replaces its disks with the copies, and boots it.
    pub fn restore(self, w: &LabWorld) {
        Self::restore_together(w, &[self]);
    }

    /// Restores several machines, none of which boots before all are off.
    pub fn restore_together(w: &LabWorld, snapshots: &[Self]) {
        for snapshot in snapshots {
            w.lab().cut_power(&snapshot.node).unwrap();
        }
        for image in snapshots.iter().flat_map(|snapshot| &snapshot.images) {
            fs::rename(copy_path(image), image).unwrap();
        }
        for snapshot in snapshots {
            w.lab().boot(&snapshot.node).unwrap();
        }
    }
}

/// Returns the path of an image's copy. It is beside the image, so it is deleted with the lab.
fn copy_path(image: &Path) -> PathBuf {
    image.with_extension("snapshot")
}
