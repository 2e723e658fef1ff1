//! Tests the search for holders of a mount, with sample output and with real processes on this machine.

use std::process::{Command, Stdio};

use super::*;
use crate::fact::testing::run_shell;

const TEXT: &str = "== links
/proc/812/cwd|/mnt/mfs/a|b
/proc/812/fd/3|/mnt/mfs/log (deleted)
/proc/812/fd/4|/mnt/mfs/log (deleted)
/proc/9/root|/mnt/mfs
/proc/9/exe|/mnt/mfs/bin/x y
a line of a file's name
/proc/9/fd/5|/mnt/mfs2/other
/proc/812/maps:7f00-7f01 r--s 00000000 00:2b 123                        /mnt/mfs/with blank/x
/proc/812/maps:7f01-7f02 r--s 00001000 00:2b 123                        /mnt/mfs/with blank/x
== processes
/proc/812/status:Name:\ttail
/proc/812/status:Uid:\t1000\t0\t0\t0
/proc/9/status:Name:\tx y
/proc/9/status:Uid:\t4711\t4711\t4711\t4711
== users
joe:x:1000:1000::/home/joe:/bin/sh
== loops
/sys/block/loop0/loop/backing_file:/mnt/mfs/disk.img
/sys/block/loop1/loop/backing_file:/srv/disk.img
== swaps
/mnt/mfs/swap                           file\t\t524284\t0\t-2
/dev/sda2                               partition\t1\t0\t-3
== exports
/mnt/mfs\t*(rw,no_root_squash,sync,wdelay,fsid=7)
/mnt/mfs\t10.0.0.0/8(rw,root_squash,sync,wdelay,fsid=7)
/mnt/mfs2\t*(ro)
== mounts
mfs\\043mfsmaster:9421 /mnt/mfs fuse rw 0 0
tmpfs /mnt/mfs/my\\040tmp tmpfs rw 0 0
tmpfs /mnt/mfs2/tmp tmpfs rw 0 0
";

fn owned_paths(paths: &[&str]) -> Vec<String> {
    paths.iter().map(|p| (*p).to_owned()).collect()
}

#[test]
fn every_kind_of_holder_is_reported() {
    let paths = owned_paths(&["/mnt/mfs", "/mnt/idle"]);
    let holders = parse_holders(&paths, TEXT).unwrap();
    let descriptions: Vec<String> = holders["/mnt/mfs"].iter().map(ToString::to_string).collect();
    assert_eq!(
        descriptions,
        [
            "/dev/loop0 of the kernel uses /mnt/mfs/disk.img",
            "the NFS server exports /mnt/mfs, until you run `systemctl stop nfs-server` there",
            "the kernel swaps to /mnt/mfs/swap",
            "a file system (tmpfs) is mounted on /mnt/mfs/my tmp",
            "x y (pid 9, 4711) has its root at /mnt/mfs",
            "x y (pid 9, 4711) runs the program /mnt/mfs/bin/x y",
            "tail (pid 812, joe) works in /mnt/mfs/a|b",
            "tail (pid 812, joe) has /mnt/mfs/log (deleted) open",
            "tail (pid 812, joe) has mapped /mnt/mfs/with blank/x",
        ]
    );
    assert!(holders["/mnt/idle"].is_empty());
    assert_eq!(super::summarize_holders(&holders["/mnt/mfs"][4..], 1), "x y (pid 9, 4711) has its root at /mnt/mfs; and 4 more");
}

#[test]
fn truncated_output_is_an_error_and_no_mounts_have_no_holders() {
    let cut = TEXT.split("== swaps").next().unwrap();
    assert!(parse_holders(&owned_paths(&["/mnt/mfs"]), cut).is_err());
    assert!(parse_holders(&[], "").unwrap().is_empty());
    assert_eq!(holder_probe(&[]).script, ":");
}

#[test]
fn probe_finds_real_processes() {
    let dir = tempfile::tempdir().unwrap();
    let base = dir.path().canonicalize().unwrap();
    let (held, idle, twin) = (base.join("held [1]*"), base.join("idle"), base.join("held [1]*x"));
    for dir in [&held, &idle, &twin] {
        std::fs::create_dir(dir).unwrap();
    }
    let file = held.join("a file");
    std::fs::write(&file, "x").unwrap();
    let sleep = |at: &std::path::Path, open: &std::path::Path| {
        let input = Stdio::from(std::fs::File::open(open).unwrap());
        Command::new("sleep").arg("60").current_dir(at).stdin(input).spawn().unwrap()
    };
    let (mut one, mut other) = (sleep(&held, &file), sleep(&twin, std::path::Path::new("/dev/null")));
    let mount_points: Vec<String> = [&held, &idle].iter().map(|p| p.display().to_string()).collect();
    let text = run_shell(&holder_probe(&mount_points).script);
    for child in [&mut one, &mut other] {
        child.kill().unwrap();
        child.wait().unwrap();
    }
    let holders = parse_holders(&mount_points, &text).unwrap();
    let uses: Vec<(u32, MountUse)> = holders[&mount_points[0]].iter().map(|h| (h.pid, h.kind)).collect();
    assert_eq!(uses, [(one.id(), MountUse::Directory), (one.id(), MountUse::Open)], "{text}");
    assert!(holders[&mount_points[0]].iter().all(|h| h.process == "sleep" && !h.user.is_empty() && h.user != "?"), "{holders:?}");
    assert!(holders[&mount_points[1]].is_empty(), "{holders:?}");
}

proptest::proptest! {
    #[test]
    fn parser_never_panics(text in "(== (links|processes|users|loops|swaps|mounts)\n|[ -~\t]{0,40}\n|/proc/[0-9]{1,12}/(maps:|fd/1[|]|status:)[ -~]{0,20}\n){0,12}") {
        let _ = parse_holders(&owned_paths(&["/mnt/mfs", "/"]), &text);
    }
}
