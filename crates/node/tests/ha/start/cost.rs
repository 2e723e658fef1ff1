//! What the look at the metadata costs before a start: clients wait for it.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::time::Instant;

use super::metadata::node_with;
use crate::bench;
use crate::sandbox::text;

/// The first change that `m1.crash2` lacks.
const NEXT: u64 = 203;

/// Seconds before a start after a crash, with so many writes of three changes each in an hour. The last of them is under way.
fn seconds_with(writes: u64) -> f64 {
    let node = node_with("m1.crash2");
    let mut log = BufWriter::new(File::options().append(true).open(node.path("data/mfs/changelog.0.mfs")).unwrap());
    let write = |n: u64| [format!("WRITE({n},0,0,1):{n}"), format!("LENGTH({n},65536,1)"), format!("UNLOCK({n})")];
    let changes = (1000..1000 + writes).flat_map(write).chain(["WRITE(37,0,0,1):7".to_owned()]);
    (NEXT..).zip(changes).for_each(|(id, change)| writeln!(log, "{id}: {}|{change}", 1_795_342_940 + id * 1200 / writes).unwrap());
    // What a start finds is on the disk.
    log.into_inner().unwrap().sync_all().unwrap();
    let began = Instant::now();
    let said = text(&node.ha(&["before-master"]).stderr);
    let seconds = began.elapsed().as_secs_f64();
    let end = format!("changelogs up to version {}; start option: -a", NEXT + 3 * writes + 2);
    assert!(said.contains("1 writes were in progress") && said.contains(&end), "{said}");
    seconds
}

#[test]
fn the_last_write_is_found_behind_many_changes() {
    let few = seconds_with(10_000);
    if bench::seconds().is_some() {
        let a_million = (seconds_with(1_000_000) - few) / 3.0;
        let rows = [("own work before a start", few, 0.3), ("for a million changes", a_million, 0.1)];
        assert_eq!(rows.map(|(what, seconds, limit)| bench::row(what, seconds, "s", limit)), [true, true], "over the limit");
    }
}
