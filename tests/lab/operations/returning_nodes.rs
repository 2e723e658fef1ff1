//! Tests machines and disks that leave and return: a whole cluster, a machine that is both
//! chunkserver and client, and a data directory that gets another disk. Every file has only one
//! copy, so that any loss is noticed.

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::harness::cluster::ClusterOptions;
use crate::monitoring::remedies::DRBD_CONNECTED_AND_IN_SYNC;
use crate::operations::chunkservers::wait_until_fully_replicated;

/// The inventory line of the second machine.
const SECOND_MACHINE: &str = "  c2: {address: 172.16.19.44, roles: [chunkserver, client]}\n";
/// The inventory line of the first machine's disk.
const FIRST_DISK: &str = "      - {path: /mnt/mfs1, device: /dev/ubdb}\n";
/// The inventory line of the disk that the first machine gets later.
const SECOND_DISK: &str = "      - {path: /mnt/mfs2, device: /dev/ubdc}\n";
const REMOVE_SECOND_MACHINE: &[&str] = &["node", "remove", "c2", "--accept", "witnesses", "--yes"];

pub const SCENARIOS: &[LabScenario] = &[
    ("two_machines_serve_and_use_files", |w| {
        let lab_args: &[&str] = &["--spare", "c1:/dev/ubdc", "--spare", "c1:/dev/ubdd"];
        w.start_cluster_with(&ClusterOptions { lab_args, ..ClusterOptions::default() });
        w.wait_until("m1", DRBD_CONNECTED_AND_IN_SYNC, 180);
        w.sh("c1", "mkdir /mnt/mfs/kept && mfssetgoal 1 /mnt/mfs/kept");
        write_checksummed_files(w);
    }),
    ("removed_cluster_is_not_reprovisioned_on_an_empty_disk", |w| {
        w.mfsctl(&["remove-cluster", "--yes"], 600)
            .assert_exit(0)
            .assert_output(&["data that is kept:", "c1: chunks on /dev/ubdb"]);
        // Without `--limit`, the masters would wait in vain for this chunkserver.
        let words = ["provision", "--limit", "c1", "--yes"];
        let ran = w
            .mfsctl_with_inventory_edit(
                FIRST_DISK,
                &FIRST_DISK.replace("ubdb", "ubdc"),
                &words,
                300,
            )
            .assert_exit(4);
        ran.assert_output(&["/dev/ubdb has these chunks: correct the device in the inventory"]);
        assert_eq!(w.sh("c1", "wipefs /dev/ubdc"), "", "the empty disk was used");
    }),
    ("cluster_returns_with_its_files_on_the_right_disk", |w| {
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        verify_checksums(w, "c1");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("abandoned_node_removal_leaves_nothing_behind", |w| {
        wait_until_fully_replicated(w);
        w.sh("c2", "systemd-run -q --unit=busy -p WorkingDirectory=/mnt/mfs sleep 1800");
        w.mfsctl(REMOVE_SECOND_MACHINE, 300)
            .assert_exit(4)
            .assert_output(&["/mnt/mfs is in use by"]);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        let marks = w.sh(
            "c2",
            "cat /var/lib/mfsctl/leaving 2>/dev/null; grep '^\\*' /etc/mfs/mfshdd.cfg || :",
        );
        assert_eq!(marks, "", "it is still being removed");
        w.sh("c2", "systemctl is-active busy && grep ' /mnt/mfs fuse' /proc/mounts");
    }),
    ("a_machine_leaves_and_its_secrets_are_deleted", |w| {
        w.sh("c2", "systemctl stop busy");
        let ran = w
            .mfsctl(REMOVE_SECOND_MACHINE, 1500)
            .assert_exit(0)
            .assert_output(&["c2 has left the cluster", "delete c2 from the inventory"]);
        println!("  it left in {:.0} s", ran.elapsed.as_secs_f64());
        w.edit_inventory(SECOND_MACHINE, "");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
        let secrets =
            w.sh("c2", "grep -rsE 'returned-(auth-code|witness-secret)' /etc /var/lib/mfsctl || :");
        assert_eq!(secrets, "", "secrets stay");
        // From now on, the chunks on its disk are stale.
        write_checksummed_files(w);
    }),
    ("removed_machine_rejoins_with_its_old_disk", |w| {
        w.edit_inventory("  c1:\n", &format!("{SECOND_MACHINE}  c1:\n"));
        w.mfsctl(&["node", "add", "c2", "--yes"], 600)
            .assert_exit(0)
            .assert_output(&["done: c2 is part of the cluster, and seen by the master"]);
        let votes = w.sh("m1", "mfs-ha votes");
        assert_eq!(votes.matches(": nobody").count(), 2, "{votes}");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        verify_checksums(w, "c2");
    }),
    ("repeated_node_add_waits_for_a_witness_that_still_abstains", |w| {
        w.sh("c2", r"printf -- '- -\n1000 abstains\n' >/var/lib/mfs-witness/mfs");
        w.mfsctl(&["node", "add", "c2", "--yes"], 300).assert_exit(0);
        let votes = w.sh("m1", "mfs-ha votes");
        assert_eq!(votes.matches(": nobody").count(), 2, "{votes}");
        w.mfsctl(&["node", "add", "c2", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_directory_gets_another_disk_while_the_old_one_is_attached", |w| {
        let add = ["disk", "add", "c1", "/mnt/mfs2", "--yes"];
        w.edit_inventory(FIRST_DISK, &format!("{FIRST_DISK}{SECOND_DISK}"));
        w.mfsctl(&add, 300).assert_exit(0).assert_output(&["done: c1 uses /mnt/mfs2"]);
        wait_until_fully_replicated(w);
        w.mfsctl(&["disk", "remove", "c1", "/mnt/mfs2", "--yes"], 1500)
            .assert_exit(0)
            .assert_output(&["done: c1:/mnt/mfs2 has left"]);
        w.edit_inventory("/dev/ubdc", "/dev/ubdd");

        let refused =
            w.mfsctl(&add, 300).assert_exit(4).assert_output(&["/dev/ubdc has these chunks"]);
        let way_out = refused.stderr.split('`').find(|part| part.starts_with("wipefs "));
        let way_out =
            way_out.unwrap_or_else(|| panic!("no command is advised:\n{}", refused.stderr));
        println!("  c1: {way_out}");
        w.sh("c1", way_out);
        w.mfsctl(&add, 300).assert_exit(0).assert_output(&["done: c1 uses /mnt/mfs2"]);

        // The kernel may mistake the superblock for a partition table: see
        // `BlockDeviceFacts::is_same_device`.
        assert_eq!(
            w.sh("c1", "findmnt -no SOURCE /mnt/mfs2").trim().trim_end_matches(char::is_numeric),
            "/dev/ubdd"
        );

        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        verify_checksums(w, "c1");
    }),
];

/// Writes twenty files and keeps their checksums on the machine's own disk.
#[track_caller]
fn write_checksummed_files(w: &LabWorld) {
    let line = "mkdir -p /root/files && cd /root/files && for n in $(seq 20); do head -c 300000 \
                /dev/urandom >$n || exit; done && sha256sum * >/root/sums && cp * /mnt/mfs/kept && \
                sync /mnt/mfs/kept/*";
    w.sh("c1", line);
}

/// Reads every file on a node, from the cluster rather than from the page cache, and asserts that
/// the checksums match.
#[track_caller]
fn verify_checksums(w: &LabWorld, node: &str) {
    let sums = w.sh("c1", "cat /root/sums");
    w.drop_page_cache(node);
    let line = "cd /mnt/mfs/kept && sha256sum -c --quiet";
    let (code, text) = w.try_sh_with_input(node, line, sums.as_bytes(), 120);
    assert!(code == 0, "{node}: exit {code}: {text}");
}
