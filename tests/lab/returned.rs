//! Machines and disks that leave and come back: a whole cluster, a machine that is chunkserver and client, and a data directory that gets
//! another disk. Every file has one copy only, so that whatever is lost on the way is missed.

use crate::Scenario;
use crate::advice::SYNCED;
use crate::harness::World;
use crate::scale::whole;

/// The second machine, as it stands in the inventory.
const C2: &str = "  c2: {address: 172.16.19.44, roles: [chunkserver, client]}\n";
/// The disk of the first one, and the disk that it gets beside that.
const FIRST: &str = "      - {path: /mnt/mfs1, device: /dev/ubdb}\n";
const SECOND: &str = "      - {path: /mnt/mfs2, device: /dev/ubdc}\n";
const REMOVE: &[&str] = &["node", "remove", "c2", "--accept", "witnesses", "--yes"];

pub const SCENARIOS: &[Scenario] = &[
    ("two_machines_serve_and_use_files", |w| {
        w.up_with(&["--spare", "c1:/dev/ubdc", "--spare", "c1:/dev/ubdd"]);
        w.mfsctl(&["provision", "--yes"], 900).ends(0);
        w.wait("m1", SYNCED, 180);
        w.sh("c1", "mkdir /mnt/mfs/kept && mfssetgoal 1 /mnt/mfs/kept");
        write(w);
    }),
    ("a_removed_cluster_does_not_begin_again_on_an_empty_disk", |w| {
        w.mfsctl(&["remove-cluster", "--yes"], 600).ends(0).says(&["data that stay:", "c1: chunks on /dev/ubdb"]);
        // Without the limit the masters would wait for this chunkserver, in vain.
        let words = ["provision", "--limit", "c1", "--yes"];
        let ran = w.with(FIRST, &FIRST.replace("ubdb", "ubdc"), &words, 300).ends(4);
        ran.says(&["/dev/ubdb has them: correct the device in the inventory"]);
        assert_eq!(w.sh("c1", "wipefs /dev/ubdc"), "", "the empty disk was used");
    }),
    ("it_is_back_with_its_files_on_the_right_disk", |w| {
        w.mfsctl(&["provision", "--yes"], 900).ends(0);
        read_back(w, "c1");
        w.mfsctl(&["provision", "--yes"], 300).ends(0).says(&["nothing to do"]);
    }),
    ("a_removal_that_was_given_up_leaves_nothing_behind", |w| {
        whole(w);
        w.sh("c2", "systemd-run -q --unit=busy -p WorkingDirectory=/mnt/mfs sleep 1800");
        w.mfsctl(REMOVE, 300).ends(4).says(&["/mnt/mfs is in use by"]);
        w.mfsctl(&["provision", "--yes"], 300).ends(0).says(&["nothing to do"]);
        let marks = w.sh("c2", "cat /var/lib/mfsctl/leaving 2>/dev/null; grep '^\\*' /etc/mfs/mfshdd.cfg || :");
        assert_eq!(marks, "", "it is still being removed");
        w.sh("c2", "systemctl is-active busy && grep ' /mnt/mfs fuse' /proc/mounts");
    }),
    ("a_machine_leaves_and_its_secrets_are_deleted", |w| {
        w.sh("c2", "systemctl stop busy");
        let ran = w.mfsctl(REMOVE, 1500).ends(0).says(&["c2 has left the cluster", "delete c2 from the inventory"]);
        println!("  it left in {:.0} s", ran.elapsed.as_secs_f64());
        w.edit(C2, "");
        w.mfsctl(&["provision", "--yes"], 600).ends(0);
        let secrets = w.sh("c2", "grep -rsE 'returned-(auth-code|witness-secret)' /etc /var/lib/mfsctl || :");
        assert_eq!(secrets, "", "secrets stay");
        // What its disk has is old from now on.
        write(w);
    }),
    ("it_is_taken_back_with_its_old_disk", |w| {
        w.edit("  c1:\n", &format!("{C2}  c1:\n"));
        w.mfsctl(&["node", "add", "c2", "--yes"], 600).ends(0).says(&["done: c2 is part of the cluster, and seen by the master"]);
        w.mfsctl(&["provision", "--yes"], 300).ends(0).says(&["nothing to do"]);
        read_back(w, "c2");
    }),
    ("a_directory_gets_another_disk_while_the_old_one_is_attached", |w| {
        let add = ["disk", "add", "c1", "/mnt/mfs2", "--yes"];
        w.edit(FIRST, &format!("{FIRST}{SECOND}"));
        w.mfsctl(&add, 300).ends(0).says(&["done: c1 uses /mnt/mfs2"]);
        whole(w);
        w.mfsctl(&["disk", "remove", "c1", "/mnt/mfs2", "--yes"], 1500).ends(0).says(&["done: c1:/mnt/mfs2 has left"]);
        w.edit("/dev/ubdc", "/dev/ubdd");
        let refused = w.mfsctl(&add, 300).ends(4).says(&["/dev/ubdc has them"]);
        let way_out = refused.err.split('`').find(|part| part.starts_with("wipefs "));
        let way_out = way_out.unwrap_or_else(|| panic!("no command is advised:\n{}", refused.err));
        println!("  c1: {way_out}");
        w.sh("c1", way_out);
        w.mfsctl(&add, 300).ends(0).says(&["done: c1 uses /mnt/mfs2"]);
        // The kernel may take its superblock for a partition table: see `Blocks::same`.
        assert_eq!(w.sh("c1", "findmnt -no SOURCE /mnt/mfs2").trim().trim_end_matches(char::is_numeric), "/dev/ubdd");
        w.mfsctl(&["provision", "--yes"], 300).ends(0).says(&["nothing to do"]);
        read_back(w, "c1");
    }),
];

/// Writes twenty files, with their checksums on the machine's own disk.
#[track_caller]
fn write(w: &World) {
    let line = "mkdir -p /root/files && cd /root/files && for n in $(seq 20); do head -c 300000 /dev/urandom >$n || exit; done && \
                sha256sum * >/root/sums && cp * /mnt/mfs/kept && sync /mnt/mfs/kept/*";
    w.sh("c1", line);
}

/// Reads every file on a machine, from the cluster and not from memory, and compares the checksums.
#[track_caller]
fn read_back(w: &World, node: &str) {
    let sums = w.sh("c1", "cat /root/sums");
    let line = "echo 3 >/proc/sys/vm/drop_caches; cd /mnt/mfs/kept && sha256sum -c --quiet";
    let (code, text) = w.try_sh_with(node, line, sums.as_bytes(), 120);
    assert!(code == 0, "{node}: exit {code}: {text}");
}
