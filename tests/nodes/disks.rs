//! Disks with a past, on loop devices.

use std::fs::File;
use std::process::Command;

use tempfile::TempDir;

use crate::node::{Cluster, both, tool};

/// A disk of this machine; gone when dropped.
struct Loop {
    device: String,
    _file: TempDir,
}

impl Loop {
    fn new(fill: impl FnOnce(&str)) -> Self {
        let dir = TempDir::new().unwrap();
        let image = dir.path().join("disk").display().to_string();
        File::create(&image).unwrap().set_len(64 << 20).unwrap();
        fill(&image);
        Self { device: tool(&["losetup", "--find", "--show", &image]).trim().to_owned(), _file: dir }
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        let _ = Command::new("losetup").args(["-d", &self.device]).status();
    }
}

fn plan(disk: &str) -> String {
    let cluster = Cluster::boot(&[("", ""); 3], disk);
    both(&cluster.mfsctl(&["provision", "--only", "storage", "--dry-run"]))
}

#[test]
fn a_file_system_buried_under_a_wiped_table_is_seen_before_anything_is_made() {
    let buried = Loop::new(|image| {
        tool(&["mkfs.ext4", "-q", "-E", "offset=1048576", image, "60M"]);
    });
    let text = plan(&buried.device);
    assert!(text.contains("a file system (ext4) 1 MiB after its beginning"), "{text}");
    let empty = Loop::new(|_| {});
    let text = plan(&empty.device);
    assert!(text.contains("make one partition of type Linux LVM over all of"), "{text}");
}

/// The kernel would name the mount otherwise, and the next run would take the metadata for files that lie under it.
#[test]
fn a_mount_point_behind_a_link_is_refused_before_anything_is_made() {
    let disk = Loop::new(|_| {});
    let cluster = Cluster::boot(&[("ln -sT /srv /data", ""), ("", ""), ("", "")], &disk.device);
    let text = both(&cluster.mfsctl(&["provision", "--only", "filesystem", "--dry-run"]));
    assert!(text.contains("/data on node1 is a symbolic link") && !text.contains("on node2 is a symbolic link"), "{text}");
}

#[test]
fn a_directory_that_the_chunkserver_could_not_reach_is_named() {
    let closed = "id mfs || useradd -r mfs; chmod 700 /mnt";
    let cluster = Cluster::boot(&[("", ""), ("", ""), (closed, "")], "/dev/sdb");
    let give = ["provision", "--only", "chunkservers", "--limit", "node3", "--yes"];
    let text = both(&cluster.mfsctl(&give));
    assert!(text.contains("the user mfs cannot reach /mnt/mfs1"), "{text}");
    cluster.on(2, "chmod o+x /mnt");
    assert!(!both(&cluster.mfsctl(&give)).contains("cannot reach"));
    assert_eq!(cluster.on(2, "stat -c %U /mnt/mfs1"), "mfs\n");
}
