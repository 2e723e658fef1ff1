//! Tests the provisioning of disks that hold data or are in use, on loop devices ([`LoopDevice`]).

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::process::Command;

use mfsctl::step::storage::disk::empty_device_guard;
use tempfile::TempDir;

use crate::nodes::node::{NamespaceCluster, combined_output, run_tool};

/// A loop device of 64 MiB on this machine. It is detached on drop.
struct LoopDevice {
    device: String,
    _file: TempDir,
}

impl LoopDevice {
    /// Creates an image file, passes its path to `fill`, and attaches it.
    fn new(fill: impl FnOnce(&str)) -> Self {
        let dir = TempDir::new().unwrap();
        let image = dir.path().join("disk").display().to_string();
        File::create(&image).unwrap().set_len(64 << 20).unwrap();
        fill(&image);
        Self {
            device: run_tool(&["losetup", "--find", "--show", &image]).trim().to_owned(),
            _file: dir,
        }
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        let _ = Command::new("losetup").args(["-d", &self.device]).status();
    }
}

/// Boots a cluster whose masters use `disk`, and returns the output of a dry run of the stage
/// `storage`.
fn plan_storage_on(disk: &str) -> String {
    let cluster = NamespaceCluster::boot(&[("", ""); 3], disk);
    combined_output(&cluster.run_mfsctl(&["provision", "--only", "storage", "--dry-run"]))
}

#[test]
fn a_file_system_behind_a_wiped_partition_table_is_detected_while_planning() {
    let buried = LoopDevice::new(|image| {
        run_tool(&["mkfs.ext4", "-q", "-E", "offset=1048576", image, "60M"]);
    });
    let text = plan_storage_on(&buried.device);
    assert!(text.contains("a file system (ext4) 1 MiB after its beginning"), "{text}");
    let empty = LoopDevice::new(|_| {});
    let text = plan_storage_on(&empty.device);
    assert!(text.contains("create one partition of type Linux LVM over all of"), "{text}");
}

/// The kernel would list the mount under another path, and the next run would mistake the metadata
/// for files beneath the mount point.
#[test]
fn a_mount_point_behind_a_symlink_is_refused_while_planning() {
    let disk = LoopDevice::new(|_| {});
    let cluster =
        NamespaceCluster::boot(&[("ln -sT /srv /data", ""), ("", ""), ("", "")], &disk.device);
    let text =
        combined_output(&cluster.run_mfsctl(&["provision", "--only", "filesystem", "--dry-run"]));
    assert!(
        text.contains("/data on node1 is a symbolic link")
            && !text.contains("on node2 is a symbolic link"),
        "{text}"
    );
}

#[test]
fn a_directory_that_the_chunkserver_could_not_reach_is_named() {
    let closed = "id mfs || useradd -r mfs; chmod 700 /mnt";
    let cluster = NamespaceCluster::boot(&[("", ""), ("", ""), (closed, "")], "/dev/sdb");
    let provision_args = ["provision", "--only", "chunkservers", "--limit", "node3", "--yes"];
    let text = combined_output(&cluster.run_mfsctl(&provision_args));
    assert!(text.contains("the user mfs cannot reach /mnt/mfs1"), "{text}");
    cluster.run_on_node(2, "chmod o+x /mnt");
    assert!(!combined_output(&cluster.run_mfsctl(&provision_args)).contains("cannot reach"));
    assert_eq!(cluster.run_on_node(2, "stat -c %U /mnt/mfs1"), "mfs\n");
}

const MIB: u64 = 1 << 20;
const O_EXCL: i32 = 0o200;

/// Creates a disk with data at `offset` and without a signature.
fn disk_with_raw_data(offset: u64) -> LoopDevice {
    LoopDevice::new(|image| {
        File::options()
            .write(true)
            .open(image)
            .unwrap()
            .write_all_at(b"rows of a database", offset)
            .unwrap()
    })
}

/// Boots a cluster whose chunkserver has the YAML list `disks`, and a stub of systemctl that fails
/// to start it.
fn boot_chunkserver(disks: &str) -> NamespaceCluster {
    let prepare = r#"id mfs || useradd -r mfs
printf '#!/bin/sh\n[ "$1" != start ]\n' >/usr/local/sbin/systemctl; chmod +x /usr/local/sbin/systemctl"#;
    let cluster = NamespaceCluster::boot(&[("", ""), ("", ""), (prepare, "")], "/dev/sdb");
    let inventory = cluster.home.path().join("inventory.yaml");

    // The node has no mfschunkserver, with which the library for durable writes could be tested.
    let settings = format!("{disks}, sync_writes: no");
    let text = fs::read_to_string(&inventory).unwrap().replace("[/mnt/mfs1]", &settings);
    fs::write(&inventory, text).unwrap();
    cluster
}

/// Boots a cluster whose chunkserver is to format `disk` with ext4.
fn boot_chunkserver_on(disk: &LoopDevice) -> NamespaceCluster {
    boot_chunkserver(&format!("[{{path: /mnt/mfs1, device: {}, fs: ext4}}]", disk.device))
}

/// Provisions the chunkserver with the extra `flags`, and returns the output, whether or not that
/// succeeds.
fn provision_chunkserver(cluster: &NamespaceCluster, flags: &[&str]) -> String {
    combined_output(&cluster.run_mfsctl(
        &[&["provision", "--only", "chunkservers", "--limit", "node3", "--yes"], flags].concat(),
    ))
}

fn is_formatted(disk: &LoopDevice) -> bool {
    Command::new("blkid").args(["-p", &disk.device]).output().unwrap().status.success()
}

/// Runs the guard that precedes formatting, and returns why it refuses.
fn guard_refusal(disk: &LoopDevice) -> Option<String> {
    let argv = empty_device_guard(&disk.device);
    let output = Command::new(&argv[0]).args(&argv[1..]).output().unwrap();
    (!output.status.success()).then(|| combined_output(&output))
}

#[test]
fn a_disk_that_a_process_has_open_is_refused_even_with_overwrite() {
    let disk = LoopDevice::new(|_| {});
    let cluster = boot_chunkserver_on(&disk);
    let pid =
        cluster.run_on_node(2, &format!("sleep 600 <{} >/dev/null 2>&1 & echo $!", disk.device));
    let text = provision_chunkserver(&cluster, &["--overwrite", &format!("node3:{}", disk.device)]);
    assert!(
        text.contains(&format!("is in use: sleep (pid {}) has it open", pid.trim()))
            && !is_formatted(&disk),
        "{text}"
    );
}

#[test]
fn data_without_a_signature_need_overwrite() {
    let disk = disk_with_raw_data(32 * MIB);
    let text = plan_storage_on(&disk.device);
    assert!(
        text.contains("data without a known signature") && text.contains("--overwrite node1:"),
        "{text}"
    );
    let cluster = boot_chunkserver_on(&disk);
    let text = provision_chunkserver(&cluster, &[]);
    assert!(text.contains("18 bytes in its middle") && !is_formatted(&disk), "{text}");
    let text = provision_chunkserver(&cluster, &["--overwrite", &format!("node3:{}", disk.device)]);
    assert!(is_formatted(&disk), "{text}");
}

#[test]
fn the_guard_refuses_a_disk_that_got_users_or_data_after_the_plan() {
    let disk = LoopDevice::new(|_| {});
    assert_eq!(guard_refusal(&disk), None);
    let open = File::open(&disk.device).unwrap();
    assert!(
        guard_refusal(&disk)
            .unwrap()
            .contains(&format!("(pid {}) has it open", std::process::id()))
    );

    drop(open);
    let claimed = File::options().read(true).custom_flags(O_EXCL).open(&disk.device).unwrap();
    assert!(guard_refusal(&disk).unwrap().contains("has it open exclusively"));
    drop(claimed);
    for (offset, place) in
        [(0, "at its start"), (32 * MIB, "in its middle"), (64 * MIB - 18, "at its end")]
    {
        assert!(
            guard_refusal(&disk_with_raw_data(offset))
                .unwrap()
                .contains(&format!("18 bytes {place}"))
        );
    }
}

#[test]
fn data_that_mfsctl_left_on_a_disk_need_no_overwrite() {
    let disk = LoopDevice::new(|_| {});
    let cluster = boot_chunkserver_on(&disk);
    // mkfs is killed before it has written the superblock.
    let killed =
        r#"for disk; do :; done; echo inodes | dd of="$disk" bs=1M seek=1 conv=fsync; kill -9 $$"#;
    cluster.run_on_node(
        2,
        &format!(
            "cd /usr/local/sbin; printf '#!/bin/sh\\n%s\\n' '{killed}' >mkfs.ext4; chmod +x \
             mkfs.ext4"
        ),
    );
    provision_chunkserver(&cluster, &[]);
    assert!(
        !is_formatted(&disk) && guard_refusal(&disk).is_some(),
        "only that node knows the data"
    );

    cluster.run_on_node(2, "rm /usr/local/sbin/mkfs.ext4");
    let text = provision_chunkserver(&cluster, &[]);
    assert!(is_formatted(&disk), "{text}");
    assert_eq!(cluster.run_on_node(2, "ls /var/lib/mfsctl/formatting"), "");

    // Erases the disk as `remove-cluster --delete-data` does.
    cluster.run_on_node(2, &format!("umount /mnt/mfs1; wipefs -qa {}", disk.device));
    assert!(!is_formatted(&disk));
    let text = provision_chunkserver(&cluster, &[]);
    assert!(is_formatted(&disk), "{text}");
}

/// Runs the chunkserver unit's `ExecStartPre` commands, and returns the directories in which the
/// chunkserver could then create its lock file.
fn usable_after_boot(cluster: &NamespaceCluster, directories: &str) -> String {
    let script = format!(
        "sed -n 's/^ExecStartPre=//p' /etc/systemd/system/moosefs-chunkserver.service.d/mfsctl.conf | sh -e || exit
         for d in {directories}; do chroot --userspec=mfs:mfs / touch $d/.lock 2>/dev/null && echo $d; done"
    );
    cluster.run_on_node(2, &script)
}

#[test]
fn the_mount_point_of_an_unmounted_disk_is_never_filled_with_chunks() {
    let cluster = boot_chunkserver("[/mnt/mfs1, /mnt/mfs2, /srv/plain]");
    let mount = "mount -t tmpfs -o mode=755 tank";
    // The second mount point itself belongs to mfs, so only a check at boot can protect it.
    cluster.run_on_node(
        2,
        &format!(
            "mkdir /mnt/mfs1; install -d -o mfs /mnt/mfs2; {mount} /mnt/mfs1; {mount} /mnt/mfs2"
        ),
    );

    let text = provision_chunkserver(&cluster, &[]);
    let all = "/mnt/mfs1 /mnt/mfs2 /srv/plain";
    assert_eq!(usable_after_boot(&cluster, all), "/mnt/mfs1\n/mnt/mfs2\n/srv/plain\n", "{text}");
    cluster.run_on_node(2, "umount /mnt/mfs1 /mnt/mfs2");

    let text = provision_chunkserver(&cluster, &[]);
    assert_eq!(cluster.run_on_node(2, "stat -c %U /mnt/mfs1"), "root\n", "{text}");
    assert!(
        text.contains("/mnt/mfs1 on node3 held chunks, but /mnt/mfs1 is not mounted"),
        "{text}"
    );
    assert_eq!(usable_after_boot(&cluster, all), "/srv/plain\n");

    // One disk is replaced, the other is given up.
    cluster.run_on_node(2, &format!("{mount} /mnt/mfs1"));
    let text = provision_chunkserver(&cluster, &["--overwrite", "node3:/mnt/mfs2"]);
    assert_eq!(usable_after_boot(&cluster, all), "/mnt/mfs1\n/mnt/mfs2\n/srv/plain\n", "{text}");
}
