//! What a directory holds, in the lines that mfsctl reads. That mfsctl reads them as it reads a directory itself is in its `tests/metadata.rs`.

use std::fs;
use std::os::unix::fs::FileExt;

use crate::sandbox::Node;

const LOG: &str = "data/changelog.0.mfs";

fn crashed() -> Node {
    let node = Node::new();
    node.with("metadata-dirs/m1.crash2", "data");
    node
}

fn gather(node: &Node) -> String {
    node.ran(&["gather", &node.text("data")]).unwrap()
}

/// The line that ends what is told of the changelog.
fn log(told: &str) -> &str {
    told.lines().rev().nth(1).unwrap()
}

#[test]
fn a_real_directory_and_none() {
    let node = crashed();
    fs::write(node.path("data/metadata with spaces|and\nmore"), b"x").unwrap();
    fs::create_dir(node.path("data/changelog.7.mfs")).unwrap();
    let told = gather(&node);
    let without_time = |line: &str| if line.starts_with("file|") { line.rsplit_once('|').unwrap().0 } else { line }.to_owned();
    assert_eq!(
        told.lines().map(without_time).collect::<Vec<_>>(),
        [
            "dir|present",
            "file|metadata.mfs.back|5807",
            "head|4d46534d20322e30000000000000007d6b02c020d883eb1c|sealed",
            "file|metadata.mfs.back.1|8",
            "head|4d46534d204e4557|open",
            "file|changelog.0.mfs|8495",
            "836489b10cb17a8d4de18c68f39c113efb248304384d40e3381eeaf3a56d25b5  -",
            "block|1|202|202",
            "log|whole|1|1795342368|202|1795342932|202|0|0|0|8495|clean|7710936759315720988",
            "end"
        ]
    );
    assert_eq!(node.ran(&["gather", "@VIEW"]).unwrap(), told);
    assert_eq!(node.ran(&["gather", &node.text("none")]).unwrap(), "dir|absent\nend\n");
}

#[test]
fn gaps_and_tails() {
    let node = crashed();
    node.lines(LOG, |n, l| (!(150..=160).contains(&n)).then(|| l.to_owned()));
    let whole = fs::metadata(node.path(LOG)).unwrap().len();
    for (more, tail) in [(&b""[..], "clean"), (b"203: 17953424", "torn"), (b"\0\0", "nul")] {
        node.edit(LOG, |b| [&b[..], more].concat());
        let told = gather(&node);
        assert!(told.contains("\ngap|150|160\n") && log(&told).contains(&format!("|191|0|0|1|{whole}|{tail}|")), "{told}");
    }
}

/// Here it does so behind a whole line.
#[test]
fn a_changelog_whose_disk_fails_is_incomplete() {
    let node = Node::new();
    // So many bytes are read at once.
    let line = |id: u64, length: usize| format!("{id}: 1|WRITE({})\n", "x".repeat(length - 13));
    fs::write(node.path(LOG), line(1, 100_000) + &line(2, moosefs::metadata::LINE_LIMIT + 1 - 100_000) + &line(3, 20)).unwrap();
    assert!(log(&gather(&node)).starts_with("log|whole|1|1|3|1|3|"));
    let told = node.ran_with_bad_block(LOG, 2, &["gather", &node.text("data")]).unwrap();
    assert_eq!(log(&told), "log|whole|1|1|2|1|2|0|0|0|200017|nul|-");
}

#[test]
fn a_sparse_file_is_not_read_but_a_compressed_one_is() {
    let node = crashed();
    let file = fs::OpenOptions::new().write(true).open(node.path(LOG)).unwrap();
    let whole = file.metadata().unwrap().len();
    for (size, why) in [(9 << 30, "unread|larger than 8589934592 bytes"), (1 << 30, "unread|sparse: most of it is not on the disk")] {
        file.set_len(size).unwrap();
        assert_eq!(log(&gather(&node)), why);
    }
    // ZFS tells fewer blocks than a changelog has bytes. Holes do the same here.
    file.set_len(whole).unwrap();
    for hole in 1..=1200 {
        file.write_all_at(b"\n", whole + hole * 65_536).unwrap();
    }
    assert!(log(&gather(&node)).contains(&format!("|202|0|0|0|{whole}|nul|")));
}

#[test]
fn of_a_changelog_long_before_the_newest_metadata_only_the_ends_are_read() {
    let node = crashed();
    let lines: String = (203..=20_000).map(|id| format!("{id}: 1795342932|WRITE(1,0,1,{id},0):{id}\n")).collect();
    fs::write(node.path(LOG), lines + "20001: 17").unwrap();
    for (version, begin) in [(21_000_u64, "log|whole|203|"), (21_001, "log|ends|203|20000")] {
        node.edit("data/metadata.mfs.back", |b| [&b[..8], &version.to_be_bytes(), &b[16..]].concat());
        assert!(log(&gather(&node)).starts_with(begin), "{version}");
    }
}

#[test]
fn copies_and_emergency_metadata_are_offered_also_what_a_takeover_set_aside() {
    let node = crashed();
    node.keep("data", "volume").unwrap();
    let (file, aside) = (node.text("emergency/metadata.mfs.emergency"), node.text("emergency/metadata.mfs.emergency.aside-17"));
    for to in [&file, &aside] {
        fs::copy(node.path("data/metadata.mfs.back"), to).unwrap();
    }
    let told = node.ran(&["kept", &node.text("work/volume"), &node.text("data"), &node.text("home/*/volume*")]).unwrap();
    let copies: Vec<&str> = told.lines().filter_map(|line| line.strip_prefix("copy|")).collect();
    assert_eq!(copies, [&node.text("work/volume"), &file, &aside]);
    assert!(told.ends_with("\nhead|4d46534d20322e30000000000000007d6b02c020d883eb1c|sealed\nend\ncopies|end\n"), "{told}");
}

#[test]
fn what_cannot_be_listed_or_examined_is_not_reported_as_absent() {
    let node = crashed();
    let report = node.ran_with_unlistable("data", &["gather", &node.text("data")]).unwrap();
    assert!(report.starts_with("unlisted|") && report.contains("cannot be listed"), "{report}");
    let report = node.ran_with(&["-P", &node.text(LOG), "-e", "inject=%%stat:error=EIO"], &["gather", &node.text("data")]).unwrap();
    assert!(report.contains("file|changelog.0.mfs|0|0\nunread|"), "{report}");
}
