//! Millions of files within seconds: snapshots of ten thousand.

use super::arena::{MASTERS, WRITER};
use crate::harness::World;

/// Files in one snapshot.
const SEED: u64 = 10_000;

/// Boots a lab whose masters hold twice so many files, and provisions it. Half of their disks stays free.
pub fn provision_for(world: &mut World, files: u64) {
    // MiB: mfsmaster needs 200 bytes for a file, and 100 on the volume for each copy of its metadata.
    let (memory, volume) = (1024 + files / 2_000, 512 + files / 1_250);
    let (disk, volume) = (format!("size: {}MiB", 2 * volume), format!("size: {volume}MiB"));
    world.edit("size: 512MiB", &disk);
    world.up_with(&["--master-memory", &memory.to_string()]);
    world.edit(&disk, &volume);
    world.mfsctl(&["provision", "--yes"], 1800).ends(0);
}

/// Adds files until /many has that number, and has mfsmaster store them.
pub fn grow_to(world: &World, files: u64) {
    let seed = "mkdir -p 1/0/0 && (cd 1/0/0 && touch $(seq 100)) && \
        for i in $(seq 9); do mfsmakesnapshot 1/0/0 1/0/$i; done && for i in $(seq 9); do mfsmakesnapshot 1/0 1/$i; done";
    let more = format!("for i in $(seq {}); do [ -d $i ] || mfsmakesnapshot 1 $i || exit; done", files / SEED);
    let line = format!("mkdir -p /mnt/mfs/many && cd /mnt/mfs/many && {{ [ -d 1 ] || {{ {seed}; }}; }} && {more}");
    let (code, said) = world.try_sh(WRITER, &line, 1200);
    assert!(code == 0, "{said}");
    world.healthy(600);
    world.mfsctl(&["restart", "masters", "--yes"], 1200).ends(0);
    // Else mfsmaster's next change waits until that store is on the disks, and whatever is measured first waits with it.
    for master in MASTERS {
        assert_eq!(world.try_sh(master, "sync", 600).0, 0);
    }
}
