//! Creates millions of files within seconds, by taking snapshots of ten thousand. See
//! [`grow_to_file_count`].

use super::runner::{MASTERS, WRITER_NODE};
use crate::harness::LabWorld;

/// The number of files in the directory that is copied by snapshots.
const FILES_PER_SNAPSHOT: u64 = 10_000;

/// Boots and provisions a lab whose masters can hold twice as many files as `files`. Half of each
/// master's disk stays unallocated.
pub fn provision_for_file_count(world: &mut LabWorld, files: u64) {
    // The sizes are in MiB. For each file, mfsmaster needs 200 bytes of memory, and 100 bytes on
    // the volume for each copy of its metadata.
    let memory = 1024 + files / 2_000;
    let volume = 512 + files / 1_250;
    let disk = format!("size: {}MiB", 2 * volume);
    let volume = format!("size: {volume}MiB");
    world.edit_inventory("size: 512MiB", &disk);
    world.boot_lab_with(&["--master-memory", &memory.to_string()]);
    world.edit_inventory(&disk, &volume);
    // The measurements begin with a master that was started cold, and with journals that show no
    // promotion.
    world.mfsctl(&["provision", "--yes", "--no-failover-test"], 1800).assert_exit(0);
}

/// Adds files until `/many` holds `files` of them, then restarts mfsmaster so that it saves its
/// metadata.
pub fn grow_to_file_count(world: &LabWorld, files: u64) {
    add_files(world, WRITER_NODE, files);

    world.wait_until_healthy(600);
    world.mfsctl(&["restart", "masters", "--yes"], 1200).assert_exit(0);
    // Without the sync, mfsmaster's next change would wait until the saved metadata is on disk,
    // which would delay the first measurement.
    for master in MASTERS {
        assert_eq!(world.try_sh(master, "sync", 600).0, 0);
    }
}

/// Adds files until `/mnt/mfs/many` on `client` holds `files` of them.
pub fn add_files(world: &LabWorld, client: &str, files: u64) {
    let seed = "mkdir -p 1/0/0 && (cd 1/0/0 && touch $(seq 100)) && for i in $(seq 9); do \
                mfsmakesnapshot 1/0/0 1/0/$i; done && for i in $(seq 9); do mfsmakesnapshot 1/0 \
                1/$i; done";
    let more = format!(
        "for i in $(seq {}); do [ -d $i ] || mfsmakesnapshot 1 $i || exit; done",
        files / FILES_PER_SNAPSHOT
    );
    let line = format!(
        "mkdir -p /mnt/mfs/many && cd /mnt/mfs/many && {{ [ -d 1 ] || {{ {seed}; }}; }} && {more}"
    );
    let (code, output) = world.try_sh(client, &line, 1200);
    assert!(code == 0, "{output}");
}
