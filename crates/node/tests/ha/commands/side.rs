//! Tests `side`, `save-side` and `saved-side`, which read and save the metadata of one side of a
//! split brain.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::volume_view::fake_snapshot_tools;
use super::{value_of_key, values_of_key};
use crate::ha::sandbox::MasterSandbox;

/// Gives `node` a `dmesg` that prints nothing.
fn with_empty_kernel_log(node: MasterSandbox) -> MasterSandbox {
    node.fake_program("dmesg", ":");
    node
}

/// Returns the part of the output of `mfs-ha side` that follows `@changes`.
fn reported_changes(node: &MasterSandbox) -> String {
    node.ha_stdout(&["side"]).split_once("@changes\n").unwrap().1.to_owned()
}

#[test]
fn mounted_side_is_read_in_place() {
    let node = MasterSandbox::active_master();
    fake_snapshot_tools(&node, ":");
    let refused = "drbd mfs: Authentication of peer failed";
    node.fake_program(
        "dmesg",
        &format!("echo '{refused}, trying again'; echo '{refused}'; echo 'sshd: unrelated data'"),
    );
    fs::write(
        node.path("data/mfs/metadata.mfs.back"),
        b"MFSM 2.0\0\0\0\0\0\0\0\x13\x0b\x03\x1f\xca\xfe\x27\xe6\x3d[MFS EOF MARKER]",
    )
    .unwrap();
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    node.write("data/mfs/metadata.mfs.back.1", "MFSM 2.0 without its end");
    node.write("data/mfs/changelog.1.mfs", "17: 1700000000|CREATE(1,a)\n");
    node.write("data/mfs/changelog.0.mfs", "18: 1700000001|CREATE(1,b)\n19: 17000");

    let side = node.ha_stdout(&["side"]);
    let keys: Vec<&str> = side.lines().map_while(|line| Some(line.split_once('=')?.0)).collect();
    let expected = "node time role connection disk peer_role peer_disk mounted listening vip hold \
                    holding generation kernel read mount_token room";
    assert_eq!(keys.join(" "), format!("{expected} metadata metadata metadata"));
    assert_eq!(
        values_of_key(&side, "metadata"),
        ["metadata.mfs 1 -", "metadata.mfs.back 19 0b031fcafe27e63d", "metadata.mfs.back.1 - -"]
    );
    assert_eq!(
        value_of_key(&side, "generation"),
        "8E7B13C2A0F6AF8A:0D0A4B3E5C6F7A80:0000000000000004:0000000000000000"
    );
    assert_eq!(
        (value_of_key(&side, "kernel").as_str(), value_of_key(&side, "read").as_str()),
        (refused, "the mounted volume")
    );
    assert_eq!(
        reported_changes(&node),
        "17: 1700000000|CREATE(1,a)\n18: 1700000001|CREATE(1,b)\n19: 17000"
    );
    node.assert_refuses(&["save-side"], "demote this node first");
}

#[test]
fn the_newest_twenty_thousand_changes_are_shown_oldest_first() {
    let node = with_empty_kernel_log(MasterSandbox::active_master());
    let lines = |ids: std::ops::Range<u32>| {
        ids.map(|id| format!("{id}: 1700000000|CREATE(1,a)\n")).collect::<String>()
    };
    for (number, ids) in
        [(11, 0..9), (10, 9..15_000), (2, 15_000..29_999), (1, 0..0), (0, 29_999..30_000)]
    {
        node.write(&format!("data/mfs/changelog.{number}.mfs"), &lines(ids));
    }
    assert!(reported_changes(&node) == lines(10_000..30_000));
    node.write("data/mfs/changelog.0.mfs", &lines(29_999..49_999));
    assert!(reported_changes(&node) == lines(29_999..49_999));
}

/// DRBD connects while the snapshot is being created. What was printed must then be marked as
/// invalid, even after a torn last line.
#[test]
fn side_that_changes_while_it_is_read_is_reported_as_unread_and_not_saved() {
    let node = with_empty_kernel_log(MasterSandbox::without_witnesses("node1"));
    fake_snapshot_tools(&node, ":");
    node.write("data/mfs/changelog.0.mfs", "18: 1700000001|CREATE(1,b)\n19: 17000");
    node.fake_program("modprobe", "sed -i 's|cs:StandAlone|cs:SyncTarget|' \"$PROC/drbd\"");
    node.set_drbd_state("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    assert!(
        reported_changes(&node)
            .ends_with("19: 17000\nunread=it became SyncTarget while it was read\n")
    );
    node.set_drbd_state("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    node.assert_refuses(&["save-side"], "it became SyncTarget while it was read");
    node.assert_refuses(
        &["saved-side"],
        "there is no complete copy of this side's generation 8E7B13C2A0F6AF8A",
    );
}

/// Returns a Primary whose volume is mounted and holds metadata and a changelog, and whose
/// mfsmaster does not listen.
fn stopped_side() -> MasterSandbox {
    let node = MasterSandbox::active_master();
    fake_snapshot_tools(&node, ":");
    fs::remove_file(node.path("bin/mount")).unwrap();
    node.write("proc/net/tcp", "  sl\n");
    node.write("data/mfs/metadata.mfs", "x");
    node.write("data/mfs/changelog.0.mfs", "1: 2|A()\n");
    node.write("data/mfs/stats.mfs", "not wanted");
    node
}

#[test]
fn saved_copy_is_complete_named_by_its_content_and_found_again() {
    let node = stopped_side();
    let save = || node.ha_stdout(&["save-side"]);
    let first = save();
    let dir = value_of_key(&first, "saved");
    assert!(first.contains(" 1 metadata.mfs\n"), "{first}");
    assert!(!first.contains("stats"), "{first}");

    // Operators verify the copy with sha256sum, from whose output its name is derived.
    let sums = "sha256sum -c --quiet SHA256SUMS && sha256sum metadata* changelog* | sha256sum | \
                cut -c 1-12";
    let content = Command::new("sh").args(["-c", sums]).current_dir(&dir).output().unwrap().stdout;
    assert_eq!(
        dir,
        format!(
            "{}/mfs-8E7B13C2A0F6AF8A-{}",
            node.path("var/split-brain").display(),
            String::from_utf8_lossy(&content).trim()
        )
    );

    let mode = |path: &str| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&dir), mode(&format!("{dir}/metadata.mfs"))), (0o700, 0o600));
    assert_eq!(save(), first, "the same again is the same copy");
    assert_eq!(node.ha_stdout(&["saved-side"]), first);

    // Different content gives a different copy, and a damaged copy does not count.
    node.write("data/mfs/metadata.mfs", "y");
    let second = save();
    assert_ne!(second, first);
    assert_eq!(node.ha_stdout(&["saved-side"]), second);

    node.write("data/mfs/metadata.mfs", "x");
    assert_eq!((save(), node.ha_stdout(&["saved-side"])), (first.clone(), first));
    fs::write(format!("{dir}/metadata.mfs"), "damaged").unwrap();
    assert_eq!(node.ha_stdout(&["saved-side"]), second);
    node.assert_refuses(&["save-side"], "damaged");
}

#[test]
fn nothing_is_saved_without_free_space_metadata_or_a_generation() {
    let node = stopped_side();
    let output = node.run_with_full_dir("var", 64, "$HA save-side 2>&1; ls \"$S/var/split-brain\"");
    assert!(output.ends_with("has 0 MiB free, 64 MiB are needed\n"), "{output}");
    for file in ["metadata.mfs", "changelog.0.mfs"] {
        fs::remove_file(node.path("data/mfs").join(file)).unwrap();
    }
    node.assert_refuses(&["save-side"], "there is no metadata in");
    node.fake_program("drbdadm", "exit 1");
    node.assert_refuses(&["save-side"], "the generation of this side cannot be read");
}

#[test]
fn a_secondary_whose_peer_writes_is_not_read() {
    let node = with_empty_kernel_log(MasterSandbox::without_witnesses("node1"));
    node.set_in_sync("Secondary/Primary");
    assert!(
        value_of_key(&node.ha_stdout(&["side"]), "unread").contains("receives the peer's writes")
    );
    // Neither is a Secondary whose backing device is unknown.
    node.set_drbd_state("cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----");
    node.fake_program("drbdadm", ":");
    node.fake_program("dmsetup", "exit 1");
    assert!(value_of_key(&node.ha_stdout(&["side"]), "unread").contains("no backing device"));
    assert!(!node.exists("run/view"));
    assert!(!node.exists("var/view.cow"));
}

#[test]
fn a_directory_that_cannot_be_listed_completely_is_not_saved_as_files() {
    let node = with_empty_kernel_log(stopped_side());
    // Following this link fails with an error other than "not found".
    std::os::unix::fs::symlink("changelog.1.mfs", node.path("data/mfs/changelog.1.mfs")).unwrap();
    assert!(
        value_of_key(&node.ha_stdout(&["side"]), "unread")
            .contains("changelog.1.mfs cannot be read")
    );
    node.assert_refuses(&["save-side"], "changelog.1.mfs cannot be read");
}
