//! Runs the manual's recipes for restic and rclone as they are printed, destroys the cluster, and
//! follows the manual's procedure for a lost site.

use std::collections::BTreeSet;
use std::fs;

use super::restore::lost_disk::replace_machine;
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::operations::copy_jobs::{copy_job_name, wait_for_copy};

const JOBS_PAGE: &str = "docs/jobs.md";
const DISASTERS_PAGE: &str = "docs/disasters.md";
const TREE_SCRIPT: &str = "tests/lab/recovery/lost_site.sh";
const VAULT: &str = "  vault: {address: 172.16.30.99, roles: [client]}\n";
const SITE: [&str; 5] = ["m1", "m2", "cl", "ml", "cs"];
const BACKUP_NODES: [&str; 4] = ["m1", "m2", "ml", "cs"];
const PROVISION: &[&str] = &["provision", "--yes", "--no-failover-test"];
const RESTIC_PASSWORD: &str = "a-long-repository-password";
const RESTIC: &str = "restic -r sftp:backup@example.com:projects -p /root/restic-password";

/// Makes the manual's backup server mean `vault`. The remote `offsite` is a local directory.
const CONFIGURE_PROGRAMS: &str = r#"umask 077
mkdir -p /root/.ssh /root/.config/rclone /srv/offsite
cat >/root/.ssh/vault
printf 'Host example.com\n HostName 172.16.30.99\n IdentityFile ~/.ssh/vault\n StrictHostKeyChecking accept-new\n' >/root/.ssh/config
printf '[offsite]\ntype = alias\nremote = /srv/offsite\n' >/root/.config/rclone/rclone.conf
touch /root/outside"#;
const CREATE_ACCOUNT: &str = "mkdir -p /var/backups/.ssh && ssh-keygen -qt ed25519 -N '' -f /root/key \
    && cp /root/key.pub /var/backups/.ssh/authorized_keys && chown -R backup: /var/backups \
    && usermod -s /bin/sh -p '*' backup && sync";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_cluster_and_a_backup_server_are_installed", |w| {
        w.boot_lab_with(&["--install", "restic,rclone,acl,attr,openssh-client"]);
        w.edit_inventory(VAULT, "");
        w.mfsctl(PROVISION, 1200).assert_exit(0);

        w.sh("vault", CREATE_ACCOUNT);
        SITE.into_iter().for_each(|node| configure_programs(w, node));
        prepare_file_system(w);
    }),
    ("the_recipes_copy_the_files", |w| {
        for directory in ["projects", "archive"] {
            run_tree_script(w, "create", directory);
            let listing = run_tree_script(w, "list", directory);
            store_on_vault(w, directory, &listing);
        }
        run_slowly(w, "ml", &printed(JOBS_PAGE, "restic init -r"));

        let [restic, rclone] = ["path: /projects\n", "path: /archive\n"].map(printed_jobs);
        let further_schedule = rclone.strip_prefix("jobs:\n  snapshots:\n").unwrap();
        w.edit_inventory("nodes:", &format!("{restic}{further_schedule}nodes:"));
        w.mfsctl(PROVISION, 600).assert_exit(0);

        for directory in ["/projects", "/archive"] {
            wait_for_copy(w, "ml", directory, "-auto-", 300);
        }
        w.mfsctl(PROVISION, 300).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["status"], 120).assert_exit(0).assert_output(&["file copy "]);
        w.sh("ml", "[ $(stat -c %a /root/outside) = 600 ]");
        w.assert_files_are_declared();
    }),
    ("a_change_that_keeps_the_size_and_the_time_reaches_both_copies", |w| {
        let overwrite = "touch -r random /run/time && printf changed | dd of=random conv=notrunc \
                         status=none && touch -r /run/time random";
        for directory in ["/projects", "/archive"] {
            w.sh("cl", &format!("cd /mnt/mfs{directory} && {overwrite}"));
            let snapshot = take_scheduled_snapshot(w, directory);
            wait_for_copy(w, "ml", directory, &snapshot, 180);
        }

        assert_eq!(w.sh("ml", "head -c 7 /srv/offsite/files/archive/current/random"), "changed");
        let dump = format!("{RESTIC} dump latest --tag files /projects/random | head -c 7");
        assert_eq!(w.sh("ml", &dump), "changed");

        let log = w.sh("ml", &format!("cat /var/lib/mfs-jobs/{}.log", copy_job_name("/projects")));
        assert!(log.contains("keep 30 daily, 12 monthly"), "{log}");
    }),
    ("changes_reach_both_copies", |w| {
        for directory in ["projects", "archive"] {
            w.sh("cl", &format!("cd /mnt/mfs/{directory} && echo new >>random && rm docs/*/*3"));
            store_on_vault(w, directory, &run_tree_script(w, "list", directory));

            let path = format!("/{directory}");
            w.mfsctl(&["jobs", "run", &path], 120).assert_exit(0);
            wait_for_copy(w, "ml", &path, "-kept-", 180);
        }
        w.sh("ml", "ls /srv/offsite/files/archive/old/archive-kept-*/docs/*/*3");

        w.mfsctl(&["jobs", "run", &copy_job_name("/projects")], 300)
            .assert_exit(0)
            .assert_output(&["ml: done in", "/.snapshots/projects-kept-"]);
        run_slowly(w, "ml", &format!("{RESTIC} check"));
    }),
    ("a_lost_site_is_restored_from_restic_without_a_difference", |w| {
        w.sh("ml", "tar -C /srv -c --xattrs offsite | ssh backup@example.com 'cat >offsite.tar'");
        replace_site(w);

        let provision = printed(DISASTERS_PAGE, "mfsctl provision --skip jobs");
        let args = provision.split_whitespace().skip(1).chain(PROVISION[1..].iter().copied());
        w.mfsctl(&Vec::from_iter(args), 1200).assert_exit(0);
        prepare_file_system(w);
        assert_eq!(w.sh("cl", "ls -A /mnt/mfs"), "");

        configure_programs(w, "cl");
        run_slowly(w, "cl", &printed(DISASTERS_PAGE, "restic restore latest"));
        assert_eq!(differences(w, "projects"), [""; 0]);
    }),
    ("the_copy_of_rclone_lacks_only_what_the_manual_says", |w| {
        fetch_offsite_directory(w, "cl");
        // The procedure says that the commands can be repeated.
        for _ in 0..2 {
            run_slowly(w, "cl", &printed(DISASTERS_PAGE, "rclone copy offsite:files/archive"));
        }

        let relink = "hardlink /mnt/mfs/archive";
        assert!(fs::read_to_string(DISASTERS_PAGE).unwrap().contains(&format!("`{relink}`")));
        let path_of = |line: &String| line.split(' ').nth(1).unwrap().to_owned();
        let differing: BTreeSet<String> = differences(w, "archive").iter().map(path_of).collect();
        assert_eq!(Vec::from_iter(differing), ["./docs/hard-link", "./random"]);

        // Linking changes the time of a directory.
        w.sh("cl", "cd /mnt/mfs/archive && touch -r . /root/top && touch -r docs /root/docs");
        w.sh("cl", relink);
        w.sh("cl", "cd /mnt/mfs/archive && touch -r /root/top . && touch -r /root/docs docs");
        assert_eq!(differences(w, "archive"), [""; 0]);
        w.sh("cl", "[ $(stat -c %a /root/outside) = 600 ]");
    }),
    ("the_new_cluster_continues_the_copies", |w| {
        BACKUP_NODES.into_iter().for_each(|node| configure_programs(w, node));
        fetch_offsite_directory(w, "ml");
        w.mfsctl(PROVISION, 600).assert_exit(0);

        for directory in ["/projects", "/archive"] {
            wait_for_copy(w, "ml", directory, "-auto-", 300);
        }
        w.wait_until_healthy(180);
    }),
    ("the_metadata_are_restored_from_the_copy_of_rclone", |w| {
        w.edit_inventory("\njobs:\n", &format!("\n{}", printed_jobs("after: rclone copy")));
        w.mfsctl(PROVISION, 600).assert_exit(0);
        w.mfsctl(&["jobs", "run", "backup"], 600).assert_exit(0);
        wait_for_backups(w);

        for node in BACKUP_NODES {
            run_slowly(w, node, &format!("rclone copy offsite:mfs/{node} /root/fetched"));
            w.sh(node, "cd $(ls -d /root/fetched/site-* | tail -n 1) && sha256sum -c SHA256SUMS");
        }
        assert_restorable(w, "m1", w.sh("m1", "ls -d /root/fetched/site-* | tail -n 1").trim());
    }),
    ("the_metadata_are_restored_from_the_copy_of_restic", |w| {
        let restic = RESTIC.replace(":projects", ":mfs");
        run_slowly(w, "m1", &format!("{restic} init"));
        let [rclone_jobs, restic_jobs] = ["after: rclone copy", "backup --quiet"].map(printed_jobs);
        w.edit_inventory(&rclone_jobs, &restic_jobs);
        w.mfsctl(PROVISION, 600).assert_exit(0);

        w.mfsctl(&["jobs", "run", "backup"], 600).assert_exit(0);
        let snapshots = run_slowly(w, "m1", &format!("{restic} snapshots --json"));
        for node in BACKUP_NODES {
            assert!(snapshots.contains(&format!(r#""hostname":"{node}""#)), "{snapshots}");
        }

        w.mfsctl(&["jobs", "run", "backup"], 600).assert_exit(0);
        let count = || run_slowly(w, "m1", &format!("{restic} list snapshots -q")).lines().count();
        let before = count();
        run_slowly(
            w,
            "m1",
            &printed_jobs("--group-by host --keep-daily 30").replace("restic", &restic),
        );
        assert!(count() < before);

        run_slowly(w, "m1", &format!("{restic} restore latest --host cs --target /root/restic"));
        assert_restorable(w, "m1", w.sh("m1", "ls -d /root/restic/var/backups/mfs/site-*").trim());
    }),
];

/// Returns the only code block of `page` that contains `part`, without its indentation.
#[track_caller]
fn printed(page: &str, part: &str) -> String {
    let page = fs::read_to_string(page).unwrap();
    let paragraphs = page.split("\n\n").filter(|paragraph| paragraph.starts_with("    "));
    let blocks = Vec::from_iter(paragraphs.filter(|block| block.contains(part)));
    let [block] = blocks[..] else { panic!("{} blocks have {part:?}", blocks.len()) };

    let indentation = block.len() - block.trim_start().len();
    block.lines().map(|line| format!("{}\n", &line[indentation..])).collect()
}

fn printed_jobs(part: &str) -> String {
    printed(JOBS_PAGE, part)
}

/// Runs shell commands that may take minutes, asserts that all succeed, and returns their output.
#[track_caller]
fn run_slowly(w: &LabWorld, node: &str, script: &str) -> String {
    let (code, output) = w.try_sh(node, &format!("set -e\n{script}"), 300);
    assert_eq!(code, 0, "{node}: {script}: {output}");
    output
}

fn configure_programs(w: &LabWorld, node: &str) {
    let key = w.sh("vault", "cat /root/key");
    let script = format!("{CONFIGURE_PROGRAMS}\necho {RESTIC_PASSWORD} >/root/restic-password");
    let (code, output) = w.try_sh_with_input(node, &script, key.as_bytes(), 60);
    assert_eq!(code, 0, "{node}: {output}");
}

/// Waits until directories can be created, and asks for no more replicas than there are chunkservers.
fn prepare_file_system(w: &LabWorld) {
    w.wait_until("cl", "mkdir -p /mnt/mfs/first && rmdir /mnt/mfs/first", 180);
    w.sh("cl", "mfssetgoal 1 /mnt/mfs");
}

fn fetch_offsite_directory(w: &LabWorld, node: &str) {
    w.sh(node, "ssh backup@example.com cat offsite.tar | tar -C /srv -x --xattrs");
}

fn run_tree_script(w: &LabWorld, action: &str, directory: &str) -> String {
    let command = format!("sh -s {action} /mnt/mfs/{directory}");
    let (code, output) = w.try_sh_with_input("cl", &command, &fs::read(TREE_SCRIPT).unwrap(), 180);
    assert_eq!(code, 0, "{output}");
    output
}

/// Saves the listing of a directory where it survives the site.
fn store_on_vault(w: &LabWorld, directory: &str, listing: &str) {
    for expected in ["links=2", "user.colour", "default:group:1006:r-x", "-rwsr-xr-x"] {
        assert!(listing.contains(expected), "no {expected}:\n{listing}");
    }
    let command = format!("cat >/root/{directory}");
    assert_eq!(w.try_sh_with_input("vault", &command, listing.as_bytes(), 60).0, 0);
}

/// Returns the lines that only the saved or only the current listing of `directory` has.
fn differences(w: &LabWorld, directory: &str) -> Vec<String> {
    w.drop_page_cache("cl");
    let listings =
        [w.sh("vault", &format!("cat /root/{directory}")), run_tree_script(w, "list", directory)];
    let [saved, current] = listings.each_ref().map(|text| BTreeSet::from_iter(text.lines()));
    saved.symmetric_difference(&current).map(ToString::to_string).collect()
}

/// Makes the daily job take another snapshot today, and returns its name.
fn take_scheduled_snapshot(w: &LabWorld, directory: &str) -> String {
    let pattern = format!("/mnt/mfs/.snapshots{directory}-auto-*");
    let current = w.sh("cl", &format!("basename {pattern}"));
    let current = format!("/.snapshots/{}", current.trim());
    let new_name = format!("{}-earlier", &directory[1..]);
    w.mfsctl(&["snapshot", "rename", &current, &new_name], 120).assert_exit(0);
    w.wait_until("cl", &format!("! ls -d {pattern}"), 30);

    let job = copy_job_name(directory).replace("copy", "snapshot");
    w.sh("m1", &format!("systemctl start --wait mfs-job@{job}"));
    w.wait_until("cl", &format!("ls -d {pattern}"), 30);
    w.sh("cl", &format!("basename {pattern}")).trim().to_owned()
}

/// Replaces all machines of the cluster with new ones. The control node forgets the old cluster.
fn replace_site(w: &LabWorld) {
    SITE.into_iter().for_each(|node| replace_machine(w, node));
    fs::remove_dir_all(w.state_dir()).unwrap();
}

fn wait_for_backups(w: &LabWorld) {
    for node in BACKUP_NODES {
        w.wait_until(node, "ls /srv/offsite/mfs/*/* && ! systemctl is-active mfs-job@backup", 240);
    }
}

#[track_caller]
fn assert_restorable(w: &LabWorld, node: &str, backup: &str) {
    w.mfsctl(&["restore-meta", "--rehearse", "--from", &format!("{node}:{backup}")], 300)
        .assert_exit(0)
        .assert_output(&["can be restored"]);
}
