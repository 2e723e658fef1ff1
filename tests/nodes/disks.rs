//! Disks with a past, on loop devices.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::process::Command;

use mfsctl::step::storage::disk::empty_guard;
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

const MIB: u64 = 1 << 20;
const O_EXCL: i32 = 0o200;

/// A disk with data at this offset, and no signature.
fn disk_with_raw_data(offset: u64) -> Loop {
    Loop::new(|image| File::options().write(true).open(image).unwrap().write_all_at(b"rows of a database", offset).unwrap())
}

/// A cluster whose chunkserver has these disks, and a stand-in for systemd that fails to start it.
fn boot_chunkserver(disks: &str) -> Cluster {
    let prepare = r#"id mfs || useradd -r mfs
printf '#!/bin/sh\n[ "$1" != start ]\n' >/usr/local/sbin/systemctl; chmod +x /usr/local/sbin/systemctl"#;
    let cluster = Cluster::boot(&[("", ""), ("", ""), (prepare, "")], "/dev/sdb");
    let inventory = cluster.home.path().join("inventory.yaml");
    fs::write(&inventory, fs::read_to_string(&inventory).unwrap().replace("[/mnt/mfs1]", disks)).unwrap();
    cluster
}

fn boot_chunkserver_on(disk: &Loop) -> Cluster {
    boot_chunkserver(&format!("[{{path: /mnt/mfs1, device: {}, fs: ext4}}]", disk.device))
}

fn provision_chunkserver(cluster: &Cluster, flags: &[&str]) -> String {
    both(&cluster.mfsctl(&[&["provision", "--only", "chunkservers", "--limit", "node3", "--yes"], flags].concat()))
}

fn is_formatted(disk: &Loop) -> bool {
    Command::new("blkid").args(["-p", &disk.device]).output().unwrap().status.success()
}

/// Runs the guard that precedes formatting, and returns why it refuses.
fn guard_refusal(disk: &Loop) -> Option<String> {
    let argv = empty_guard(&disk.device);
    let output = Command::new(&argv[0]).args(&argv[1..]).output().unwrap();
    (!output.status.success()).then(|| both(&output))
}

#[test]
fn a_disk_that_a_process_has_open_is_refused_even_with_overwrite() {
    let disk = Loop::new(|_| {});
    let cluster = boot_chunkserver_on(&disk);
    let pid = cluster.on(2, &format!("sleep 600 <{} >/dev/null 2>&1 & echo $!", disk.device));
    let text = provision_chunkserver(&cluster, &["--overwrite", &format!("node3:{}", disk.device)]);
    assert!(text.contains(&format!("is in use: sleep (pid {}) has it open", pid.trim())) && !is_formatted(&disk), "{text}");
}

#[test]
fn data_without_a_signature_need_overwrite() {
    let disk = disk_with_raw_data(32 * MIB);
    let text = plan(&disk.device);
    assert!(text.contains("data without a known signature") && text.contains("--overwrite node1:"), "{text}");
    let cluster = boot_chunkserver_on(&disk);
    let text = provision_chunkserver(&cluster, &[]);
    assert!(text.contains("18 bytes in its middle") && !is_formatted(&disk), "{text}");
    let text = provision_chunkserver(&cluster, &["--overwrite", &format!("node3:{}", disk.device)]);
    assert!(is_formatted(&disk), "{text}");
}

#[test]
fn the_guard_refuses_a_disk_that_got_users_or_data_after_the_plan() {
    let disk = Loop::new(|_| {});
    assert_eq!(guard_refusal(&disk), None);
    let open = File::open(&disk.device).unwrap();
    assert!(guard_refusal(&disk).unwrap().contains(&format!("(pid {}) has it open", std::process::id())));
    drop(open);
    let claimed = File::options().read(true).custom_flags(O_EXCL).open(&disk.device).unwrap();
    assert!(guard_refusal(&disk).unwrap().contains("has it open exclusively"));
    drop(claimed);
    for (offset, place) in [(0, "at its start"), (32 * MIB, "in its middle"), (64 * MIB - 18, "at its end")] {
        assert!(guard_refusal(&disk_with_raw_data(offset)).unwrap().contains(&format!("18 bytes {place}")));
    }
}

#[test]
fn what_mfsctl_left_on_a_disk_needs_no_overwrite() {
    let disk = Loop::new(|_| {});
    let cluster = boot_chunkserver_on(&disk);
    // Killed before it has written its superblock.
    let killed = r#"for disk; do :; done; echo inodes | dd of="$disk" bs=1M seek=1 conv=fsync; kill -9 $$"#;
    cluster.on(2, &format!("cd /usr/local/sbin; printf '#!/bin/sh\\n%s\\n' '{killed}' >mkfs.ext4; chmod +x mkfs.ext4"));
    provision_chunkserver(&cluster, &[]);
    assert!(!is_formatted(&disk) && guard_refusal(&disk).is_some(), "only that node knows the data");
    cluster.on(2, "rm /usr/local/sbin/mkfs.ext4");
    let text = provision_chunkserver(&cluster, &[]);
    assert!(is_formatted(&disk), "{text}");
    assert_eq!(cluster.on(2, "ls /var/lib/mfsctl/formatting"), "");
    // As `remove-cluster --delete-data` erases it.
    cluster.on(2, &format!("umount /mnt/mfs1; wipefs -qa {}", disk.device));
    assert!(!is_formatted(&disk));
    let text = provision_chunkserver(&cluster, &[]);
    assert!(is_formatted(&disk), "{text}");
}

/// Runs what systemd runs before the chunkserver, and returns the directories in which that could then create its lock file.
fn usable_after_boot(cluster: &Cluster, directories: &str) -> String {
    let script = format!(
        "sed -n 's/^ExecStartPre=//p' /etc/systemd/system/moosefs-chunkserver.service.d/mfsctl.conf | sh -e || exit
         for d in {directories}; do chroot --userspec=mfs:mfs / touch $d/.lock 2>/dev/null && echo $d; done"
    );
    cluster.on(2, &script)
}

#[test]
fn an_empty_mount_point_is_not_filled_whatever_mounts_it() {
    let cluster = boot_chunkserver("[/mnt/mfs1, /mnt/mfs2, /srv/plain]");
    let mount = "mount -t tmpfs -o mode=755 tank";
    // The second mount point itself belongs to mfs, so only a check at boot can protect it.
    cluster.on(2, &format!("mkdir /mnt/mfs1; install -d -o mfs /mnt/mfs2; {mount} /mnt/mfs1; {mount} /mnt/mfs2"));
    let text = provision_chunkserver(&cluster, &[]);
    let all = "/mnt/mfs1 /mnt/mfs2 /srv/plain";
    assert_eq!(usable_after_boot(&cluster, all), "/mnt/mfs1\n/mnt/mfs2\n/srv/plain\n", "{text}");
    cluster.on(2, "umount /mnt/mfs1 /mnt/mfs2");
    let text = provision_chunkserver(&cluster, &[]);
    assert_eq!(cluster.on(2, "stat -c %U /mnt/mfs1"), "root\n", "{text}");
    assert!(text.contains("/mnt/mfs1 on node3 held chunks, but /mnt/mfs1 is not mounted"), "{text}");
    assert_eq!(usable_after_boot(&cluster, all), "/srv/plain\n");
    // One disk is replaced, the other is given up.
    cluster.on(2, &format!("{mount} /mnt/mfs1"));
    let text = provision_chunkserver(&cluster, &["--overwrite", "node3:/mnt/mfs2"]);
    assert_eq!(usable_after_boot(&cluster, all), "/mnt/mfs1\n/mnt/mfs2\n/srv/plain\n", "{text}");
}
