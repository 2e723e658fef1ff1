//! Tests that the local users of a client are kept apart, and cannot change snapshots.

use crate::LabScenario;
use crate::harness::LabWorld;

const OWNER: u32 = 1501;
const STRANGER: u32 = 1502;
const RECORD: &str = "/data/drbd/.mfs-ha/protected";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_user_cannot_rename_the_directory_of_another", |w| {
        assert_eq!(w.sh("cl", "stat -c %a /mnt/mfs").trim(), "1777");
        assert!(succeeds_as(w, OWNER, "mkdir -p -m 700 own own/sub && echo old >own/sub/file"));

        assert!(!succeeds_as(w, STRANGER, "mv own taken"));
    }),
    ("mounts_ignore_set_id_bits_and_devices", |w| {
        w.sh("cl", "cd /mnt/mfs && install -m 4755 /usr/bin/id as-root && mknod -m 666 null c 1 3");

        assert!(succeeds_as(w, STRANGER, &format!("[ $(./as-root -u) = {STRANGER} ]")));
        assert!(!succeeds_as(w, STRANGER, "cat null"));
        w.sh("cl", "cd /mnt/mfs && rm as-root null");
    }),
    ("provision_protects_the_file_system_of_an_earlier_release", |w| {
        w.sh(
            "cl",
            "cd /mnt/mfs && chmod -t . && mkdir -m 777 .snapshots && mfsmakesnapshot own \
             .snapshots/earlier",
        );
        for master in ["m1", "m2"] {
            w.sh(master, &format!("rm -f {RECORD}"));
        }

        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);

        w.wait_until("cl", "[ $(stat -c %a /mnt/mfs) = 1777 ]", 10);
        assert_read_only(w, "earlier");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_new_snapshot_is_read_only_and_its_copy_is_writable", |w| {
        let created =
            w.mfsctl(&["snapshot", "create", "/own", "--json"], 120).assert_exit(0).json();
        let path = created["snapshot"].as_str().unwrap();
        assert_read_only(w, path.strip_prefix("/.snapshots/").unwrap());

        w.mfsctl(&["snapshot", "rename", path, "kept"], 120).assert_exit(0);
        assert_read_only(w, "kept");

        w.mfsctl(&["snapshot", "create", "/.snapshots/kept", "--to", "/good"], 120).assert_exit(0);
        assert!(succeeds_as(w, OWNER, "echo new >good/sub/file && rm -r good"));

        w.mfsctl(&["snapshot", "remove", "/.snapshots/kept", "/.snapshots/earlier", "--yes"], 120)
            .assert_exit(0);
        w.wait_until("cl", "rmdir /mnt/mfs/.snapshots", 10);
    }),
    ("a_restored_directory_is_private", |w| {
        assert!(succeeds_as(w, OWNER, "rm -r own"));

        w.mfsctl(&["trash", "restore", "/own", "--yes"], 120).assert_exit(0);

        w.wait_until("cl", "test -e /mnt/mfs/own/sub/file", 10);
        assert!(succeeds_as(w, OWNER, "grep -x old own/sub/file"));
        assert!(!succeeds_as(w, STRANGER, "cat own/sub/file"));
    }),
];

/// Runs `script` as the user `uid` in the client's mount, and returns whether it succeeds.
fn succeeds_as(w: &LabWorld, uid: u32, script: &str) -> bool {
    let as_user = format!("setpriv --reuid {uid} --regid {uid} --clear-groups");
    w.try_sh("cl", &format!("cd /mnt/mfs && {as_user} sh -c '{script}'"), 60).0 == 0
}

/// Asserts that the owner can read the snapshot `name` of `/own`, and that no user can change it.
#[track_caller]
fn assert_read_only(w: &LabWorld, name: &str) {
    let snapshot = format!(".snapshots/{name}");
    w.wait_until("cl", &format!("test -d /mnt/mfs/{snapshot}"), 10);

    for change in [
        format!("echo new >{snapshot}/sub/file"),
        format!("mfscopyeattr own/sub/file {snapshot}/sub/file; echo new >{snapshot}/sub/file"),
        format!("rm {snapshot}/sub/file"),
        format!("touch {snapshot}/added"),
        format!("mv {snapshot} .snapshots/renamed"),
        "mv .snapshots moved".to_owned(),
    ] {
        assert!(!succeeds_as(w, OWNER, &change), "{change}");
    }
    assert!(succeeds_as(w, OWNER, &format!("grep -x old {snapshot}/sub/file")));
    assert!(!succeeds_as(w, STRANGER, &format!("cat {snapshot}/sub/file")));
}
