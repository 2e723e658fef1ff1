//! Tests that snapshots in `.snapshots` are read-only, and that mfsctl's commands still work on them.

use mfsctl::inventory::model::default_export_options;

use super::harness::{MooseFsSandbox, holds_eventually};

const SNAPSHOT: &str = "/home/.snapshots/first";
/// What the owner of the files, and of the directory above `.snapshots`, must be unable to do.
const CHANGES: [&str; 9] = [
    "echo new >first/sub/file",
    "truncate -s 0 first/sub/file",
    "chmod 666 first/sub/file",
    "rm first/sub/file",
    "touch first/added",
    "mv first renamed",
    "mkdir planted",
    "mv ../.snapshots ../moved",
    "chmod 777 .",
];

/// Returns a cluster with [`SNAPSHOT`] of `/home/data`. The user 1000 owns `/home` and all in it.
fn cluster_with_snapshot() -> MooseFsSandbox {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mkdir -p home/data/sub; echo old >home/data/sub/file; chmod 770 home; chown -R 1000:1000 home",
    );
    run(&cluster, &format!("snapshot create /home/data --to {SNAPSHOT}"));
    cluster
}

fn run(cluster: &MooseFsSandbox, line: &str) -> String {
    cluster.run_ok(&Vec::from_iter(line.split(' ')))
}

fn exit_code(cluster: &MooseFsSandbox, line: &str) -> i32 {
    cluster.run_mfsctl(&Vec::from_iter(line.split(' '))).0
}

fn succeeds_as_owner(cluster: &MooseFsSandbox, directory: &str, script: &str) -> bool {
    let as_owner = "setpriv --reuid 1000 --regid 1000 --clear-groups";
    cluster.try_run_shell(&format!("cd {directory}; {as_owner} sh -ec '{script}'")).status.success()
}

/// Asserts that `/home/.snapshots` has exactly these entries, and that all in it is immutable.
#[track_caller]
fn assert_protected(cluster: &MooseFsSandbox, names: &str) {
    let list = || cluster.run_shell("echo $(ls -A home/.snapshots)");
    assert!(holds_eventually(|| list().trim() == names), "{}", list());

    let (_, document) = cluster.run_json(&["eattr", "get", "/home/.snapshots", "--recursive"]);
    for setting in document["paths"][0]["settings"].as_array().unwrap() {
        assert!(setting["eattr"].as_array().unwrap().contains(&"immutable".into()), "{document}");
    }
}

#[test]
fn the_owner_can_read_a_snapshot_and_cannot_change_it() {
    let cluster = cluster_with_snapshot();

    assert!(succeeds_as_owner(&cluster, "home/.snapshots", "grep -x old first/sub/file"));
    for change in CHANGES {
        assert!(!succeeds_as_owner(&cluster, "home/.snapshots", change), "{change}");
    }
    assert!(succeeds_as_owner(&cluster, "home", "echo new >data/sub/file"));

    assert_eq!(exit_code(&cluster, &format!("snapshot create {SNAPSHOT}/sub")), 3);
    assert_eq!(exit_code(&cluster, &format!("snapshot create /home/data --to {SNAPSHOT}")), 3);
    run(&cluster, &format!("snapshot rename {SNAPSHOT} kept"));
    assert_eq!(exit_code(&cluster, "snapshot rename /home/.snapshots/kept kept"), 3);
    assert_eq!(exit_code(&cluster, "snapshot rename /home/.snapshots/kept ../out"), 2);
    assert_eq!(exit_code(&cluster, "snapshot rename /home/.snapshots/kept/sub other"), 1);
    assert_eq!(exit_code(&cluster, "snapshot rename /home/data other"), 3);
    assert_protected(&cluster, "kept");

    run(&cluster, "snapshot remove /home/.snapshots/kept --yes");
    assert!(holds_eventually(|| succeeds_as_owner(&cluster, "home", "rmdir .snapshots")));
}

#[test]
fn copies_of_snapshots_are_writable() {
    let cluster = cluster_with_snapshot();

    run(&cluster, &format!("snapshot create {SNAPSHOT} --to /home/good"));
    run(&cluster, &format!("append-chunks /home/joined {SNAPSHOT}/sub/file /home/data/sub/file"));
    run(&cluster, "snapshot create /home --to /whole");

    assert!(succeeds_as_owner(&cluster, "home", "echo new | tee joined good/sub/file; rm -r good"));
    assert!(succeeds_as_owner(&cluster, "whole", "rm -r .snapshots"));
    assert_protected(&cluster, "first");
}

#[test]
fn settings_reach_into_snapshots_and_leave_them_protected() {
    let cluster = cluster_with_snapshot();
    let file = &format!("{}/sub/file", &SNAPSHOT[1..]);

    let (status, document) = cluster.run_json(&["trashtime", "set", "48h", "/", "--recursive"]);
    assert_eq!((status, &document["paths"][0]["changed"]), (0, &9.into()), "{document}");
    cluster.run_shell(&format!("mfsgettrashtime {file} | grep ': 172800$'"));

    run(&cluster, "class create single 1");
    run(&cluster, &format!("class set single /{file} --yes --accept storage-classes"));
    cluster.run_shell(&format!("mfsgetsclass {file} | grep -w single"));
    assert_protected(&cluster, "first");

    run(&cluster, "eattr set immutable /home/data/sub/file");
    assert_eq!(exit_code(&cluster, "trashtime set 72h / --recursive"), 4);
}

#[test]
fn a_repair_reaches_into_snapshots_and_leaves_them_protected() {
    let cluster = cluster_with_snapshot();
    run(&cluster, "goal set 1 /home/data --yes");
    cluster.run_shell("for n in {1..20}; do echo content >home/data/$n; done");
    run(&cluster, "snapshot create /home/data --to /home/.snapshots/damaged");
    cluster.run_shell(&format!("kill -KILL $(cat {}/chunkserver44.pid)", cluster.dir().display()));
    assert!(holds_eventually(|| exit_code(&cluster, "file check /home/.snapshots") == 1));

    run(&cluster, "file repair --all --without node4 --yes");

    run(&cluster, "file check /home/.snapshots");
    assert_protected(&cluster, "damaged first");
}

#[test]
fn a_refused_removal_leaves_the_protection_and_a_full_quota_prevents_none() {
    let cluster = cluster_with_snapshot();
    run(&cluster, "eattr set undeletable /home/data/sub/file");
    run(&cluster, "snapshot create /home/data --to /home/.snapshots/second");

    assert_eq!(exit_code(&cluster, "snapshot remove /home/.snapshots/second --yes"), 3);
    run(&cluster, "quota set /home --inodes 1");
    assert_eq!(exit_code(&cluster, "snapshot create /home/data"), 1);
    assert_protected(&cluster, "first second");

    run(&cluster, &format!("snapshot remove {SNAPSHOT} --yes"));
    assert_protected(&cluster, "second");
}

#[test]
fn the_next_command_finishes_what_an_interruption_has_left() {
    let cluster = cluster_with_snapshot();
    let leave_staged = |name: &str| {
        cluster.run_shell(&format!(
            "cd home; mfsdeleattr -f immutable .snapshots; sleep 1.1; mkdir -m 700 .snapshots/.mfsctl-staging
             mfsmakesnapshot data .snapshots/.mfsctl-staging/{name}"
        ))
    };

    leave_staged("created");
    cluster.run_shell("mfsdeleattr -r -f immutable home/.snapshots/first");
    run(&cluster, "snapshot create /home/data --to /home/.snapshots/next");
    assert_protected(&cluster, "created first next");

    leave_staged("half-removed");
    run(&cluster, "snapshot remove /home/.snapshots/half-removed --yes");
    assert_protected(&cluster, "created first next");
}

#[test]
fn commands_may_use_one_directory_at_the_same_time() {
    let cluster = cluster_with_snapshot();

    std::thread::scope(|scope| {
        for name in ["a", "b", "c"] {
            let cluster = &cluster;
            let create = format!("snapshot create /home/data --to /home/.snapshots/{name}");
            scope.spawn(move || {
                run(cluster, &create);
                run(cluster, &format!("snapshot remove /home/.snapshots/{name} --yes"));
                run(cluster, &create);
            });
        }
    });

    assert_protected(&cluster, "a b c first");
}

#[test]
fn a_tree_that_needs_several_requests_is_protected_and_removed() {
    let cluster = cluster_with_snapshot();
    cluster.run_shell(
        "cd home/data/sub; mkdir 0; touch 0/{1..62}
         for n in {1..14}; do mkdir ../next; mfsmakesnapshot * ../next/; mv ../next copy$n; done",
    );
    let inodes = cluster.run_shell("mfsdirinfo -n -i home/data | tr -dc 0-9");
    assert!(inodes.parse::<u32>().unwrap() > 1_000_000, "{inodes}");

    run(&cluster, "snapshot create /home/data --to /home/.snapshots/large");
    assert_protected(&cluster, "first large");

    run(&cluster, "snapshot remove /home/.snapshots/large --yes");
    assert_protected(&cluster, "first");
}

#[test]
fn the_default_options_keep_an_owner_from_clearing_the_attribute() {
    let can_unprotect = |options: &str| {
        let cluster = MooseFsSandbox::with_exports(&format!("* / {options}\n"));
        cluster.run_shell("mkdir -p home/data; echo old >home/data/file; chown -R 1000 home");
        run(&cluster, &format!("snapshot create /home/data --to {SNAPSHOT}"));

        let script = "mfscopyeattr ../data/file first/file || :; sleep 1.1; echo new >first/file";
        succeeds_as_owner(&cluster, "home/.snapshots", script)
    };

    assert!(can_unprotect("rw,alldirs,maproot=0"));
    assert!(!can_unprotect(&default_export_options("/").join(",")));
}
