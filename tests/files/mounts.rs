//! Mounts MooseFS from the lines that mfsctl writes to fstab, and checks that mfsctl recognises the
//! mounts. Start with [`mount_from_inventory`].

use std::fs;

use mfsctl::fact::unmanaged::config::parse_mfsmount_args;
use mfsctl::fact::unmanaged::{discovery_probe, parse_discovery};
use mfsctl::inventory::layout::moosefs::{FSTAB, MOUNTS_DIR};
use mfsctl::inventory::parse_inventory_text;
use remote::shell::shell_quote;
use serde_json::{Value, json};

use super::harness::{MooseFsSandbox, holds_eventually};
use super::rendering::render_planned_files;

/// The MD5 digest of `sesame`.
const DIGEST: &str = "c8dae1c50e092f3d877192fc555b1dcf";
/// The client's address, and the priority that a container permits.
const COMMON_OPTIONS: &str = "mfsbind=172.31.0.11, mfsnice=0";

/// Gives the client the `mounts`, whose paths are below `DIR`, and mounts them with mount(8).
fn mount_from_inventory(sandbox: &MooseFsSandbox, mounts: &[String]) {
    let dir = sandbox.dir().display().to_string();
    let inventory = sandbox.dir().join("inventory.yaml");
    let mounts = format!("[{}]", mounts.join(", ").replace("DIR", &dir));
    let text = fs::read_to_string(&inventory).unwrap().replace("[/mnt/mfs]", &mounts);
    fs::write(&inventory, &text).unwrap();

    let mut cluster = parse_inventory_text("inventory.yaml", &text).unwrap().cluster;
    cluster.vip.name = cluster.vip.address.to_string();
    for (path, content) in render_planned_files(&cluster, "node6", &["client-files"]) {
        assert!(path != FSTAB || !content.contains(DIGEST), "{content}");
        let name = path.rsplit('/').next().unwrap();
        fs::write(sandbox.dir().join(name), content.replace(MOUNTS_DIR, &dir)).unwrap();
    }

    // mount(8) gives its helpers no PATH.
    sandbox.run_shell(
        "mount -t tmpfs tmpfs /usr/local/sbin; ln -s $(type -p mfsmount) /usr/local/sbin",
    );
    for mount in &cluster.node("node6").unwrap().mounts {
        let path = shell_quote(&mount.path);
        sandbox.run_shell(&format!("mkdir {path}; mount -T {dir}/fstab {path} >&2"));
    }
}

#[test]
fn every_form_of_a_mount_works_and_is_reported_as_healthy() {
    let exports = format!(
        "* / rw,maproot=0:0\n\
         172.31.0.11 /données rw,alldirs,maproot=0:0,password=sesame\n\
         * . rw,md5pass={DIGEST}\n"
    );
    let sandbox = MooseFsSandbox::with_exports(&exports);
    let folder = "/données/R&D's #1;(a:b)";
    sandbox.run_shell(&format!("mkdir -p .{0}; touch .{0}/file", shell_quote(folder)));

    mount_from_inventory(
        &sandbox,
        &[
            format!(
                "{{path: DIR/数据 1, folder: \"{folder}\", password: md5 {DIGEST}, form: nfs, \
                 options: [nostdopts, 'mfspreflabels=(A+B);[C]', {COMMON_OPTIONS}]}}"
            ),
            format!(
                "{{path: DIR/trash, folder: ., password: sesame, options: [{COMMON_OPTIONS}]}}"
            ),
        ],
    );

    let is_usable =
        || sandbox.try_run_shell("ls '../数据 1/file' ../trash/trash/000").status.success();
    assert!(holds_eventually(is_usable));
    sandbox.run_shell("grep -Fx 'mfspreflabels: (A+B);[C]' '../数据 1/.params'");
    assert!(!sandbox.run_shell("grep 数据 /proc/mounts").contains("allow_other"));

    let (_, listing, errors) = sandbox.run_mfsctl(&["--format", "json", "client", "list"]);
    assert!(!listing.contains(DIGEST) && !errors.contains(DIGEST), "{listing}{errors}");

    let listing: Value = serde_json::from_str(&listing).unwrap();
    let expected =
        listing["clients"].as_array().unwrap().iter().filter(|row| row["wanted"] == true);
    let describe = |row: &Value| json!([row["folder"], row["answers"], row["state"]]);
    assert_eq!(
        Vec::from_iter(expected.map(describe)),
        [json!([folder, true, "well"]), json!([".", true, "well"])],
        "{listing:#}"
    );
}

#[test]
fn a_mount_of_the_trash_that_was_made_by_hand_is_discovered() {
    let sandbox = MooseFsSandbox::start();
    let dir = sandbox.dir().display();
    sandbox.run_shell(
        "cd ..; mkdir nested flat; mfsmount -m nested -H 172.31.0.47 -o mfsnice=0 >&2
         mfsmount flat -H 172.31.0.47 -o mfsnice=0,mfsmeta,mfsflattrash >&2",
    );

    let output = sandbox.run_shell(&format!("sh -c {}", shell_quote(&discovery_probe().script)));
    let processes = parse_discovery(&output).unwrap().daemons;
    let mounts = processes.iter().filter_map(|process| {
        parse_mfsmount_args(&Vec::from_iter(process.arguments[1..].iter().map(String::as_str)))
    });

    let of_trash = mounts.map(|found| found.mount).filter(|mount| mount.is_meta());
    assert_eq!(
        Vec::from_iter(of_trash.map(|mount| format!("{} {}", mount.path, mount.options.concat()))),
        [format!("{dir}/nested "), format!("{dir}/flat mfsflattrash")]
    );
}

/// An adoption's comparison of the exports relies on this.
#[test]
fn restrictions_that_the_trash_inherits_from_defaults_have_no_effect() {
    let exports = "* / rw,maproot=0:0\n\
                   DEFAULTS rw,alldirs,mapall=5:5,disable=unlink:rename:move:readdir\n\
                   * /shared\n\
                   * .\n";
    let sandbox = MooseFsSandbox::with_exports(exports);
    sandbox.run_shell(
        "mkdir -m 700 private; mkdir -m 777 shared; echo text | tee private/{kept,purged} shared/file
         rm private/*; cd ..; mkdir restricted meta
         mfsmount restricted -H 172.31.0.47 -S /shared -o mfsnice=0 >&2
         mfsmount meta -H 172.31.0.47 -o mfsnice=0,mfsmeta,mfsflattrash >&2",
    );
    assert!(!sandbox.try_run_shell("rm -f ../restricted/file").status.success());

    sandbox.run_shell("cd ../meta/trash; mv ./*kept undel/; rm ./*purged; [ \"$(ls)\" = undel ]");

    assert!(holds_eventually(|| sandbox
        .try_run_shell("grep -x text private/kept")
        .status
        .success()));
}
