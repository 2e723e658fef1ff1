//! Tests growing the metadata volume online while a client writes. It covers refusals, an
//! interruption between the two masters' volumes, power cuts of the standby before and right after
//! DRBD's resize, a new disk and enlarged disks.

use std::fs::OpenOptions;
use std::time::Duration;
use std::{thread, time::Instant};

use crate::LabScenario;
use crate::harness::cluster::ClusterOptions;
use crate::harness::{LabWorld, wait_for_exit};
use crate::monitoring::remedies::apply_remedy;

/// The inventory line of the chunkserver that joins later.
pub const FOURTH_CHUNKSERVER: &str =
    "  cs4: {address: 172.16.6.46, roles: [chunkserver, metalogger]}\n";
/// Writes files and keeps their checksums on the client's own disk. Failed writes are recorded too.
const WRITER_SCRIPT: &str = r#"n=$(cat /root/sums /root/errors 2>/dev/null | wc -l); while [ ! -e /root/stop ]; do n=$((n + 1)); head -c 200000 /dev/urandom >/root/next
s=$(sha256sum </root/next); if cp /root/next /mnt/mfs/f$n && sync -f /mnt/mfs/f$n; then echo "${s%% *} f$n" >>/root/sums; else echo "f$n" >>/root/errors; fi
sleep 0.7; done"#;
/// Shadows `lvextend` with a script that only sleeps.
const INSTALL_SLOW_LVEXTEND: &str = "printf '#!/bin/sh\\nsleep 300\\n' >/usr/local/sbin/lvextend \
                                     && chmod 755 /usr/local/sbin/lvextend";

pub const SCENARIOS: &[LabScenario] = &[
    ("three_chunkservers_serve_a_writer", |w| {
        w.start_cluster_with(&ClusterOptions {
            lab_args: &["--spare", "m1:/dev/ubdc", "--spare", "m2:/dev/ubdc"],
            unprovisioned_node: Some(FOURTH_CHUNKSERVER),
        });
        w.mfsctl(&["grow", "--dry-run"], 120).assert_exit(0).assert_nothing_to_do();
        ensure_writer_runs(w);
    }),
    ("grow_is_refused_out_of_sync_for_a_smaller_size_or_without_space", |w| {
        let (_, standby) = active_and_standby(w);
        w.mfsctl(&["grow", "--size", "400MiB", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["XFS cannot shrink"]);
        w.mfsctl(&["grow", "--size", "4GiB", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["has space for", "--disk"]);
        w.sh(standby, "drbdadm disconnect mfs");
        w.mfsctl(&["grow", "--size", "640MiB", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["replication-in-sync", "nothing was changed"]);
        w.sh(standby, "drbdadm adjust mfs");
        wait_until_both_up_to_date(w);
        assert_eq!(volume_and_device_sizes(w, "m1"), volume_and_device_sizes(w, "m2"));
    }),
    ("killed_between_the_volumes_and_the_standby_loses_its_power", |w| {
        let (active, standby) = active_and_standby(w);
        w.sh(active, INSTALL_SLOW_LVEXTEND);
        let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["grow", "--size", "640MiB", "--yes"]);
        w.wait_until(
            standby,
            "[ $(blockdev --getsize64 /dev/vgdrbr/mfs) -eq $((640 << 20)) ]",
            180,
        );
        child.kill().unwrap();
        child.wait().unwrap();
        w.sh(active, "rm -f /usr/local/sbin/lvextend; pkill -x sleep || :");
        assert_eq!(volume_and_device_sizes(w, active).0, 512 << 20, "one volume only");

        w.mfsctl(&["provision", "--yes"], 300).assert_exit(3).assert_output(&["mfsctl grow"]);
        // DRBD's metadata is still at the old end of the volume and must be found there.
        w.lab().cut_power(standby).unwrap();
        w.lab().boot(standby).unwrap();
        wait_until_both_up_to_date(w);
        apply_remedy(w, "volume-sizes-differ");
        assert_volume_size(w, 640);

        w.mfsctl(&["provision", "--dry-run"], 300)
            .assert_exit(3)
            .assert_output(&["masters.size is 512.0 MiB"]);
        w.edit_inventory("size: 512MiB", "size: 640MiB");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["grow", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("the_standby_loses_its_power_right_after_the_resize", |w| {
        let (active, standby) = active_and_standby(w);
        w.edit_inventory("size: 640MiB", "size: 832MiB");
        let before = volume_and_device_sizes(w, active).1;
        let args = ["grow", "--yes"];
        let child = w.spawn_mfsctl(&w.inventory_arg(), &args);
        w.wait_until(
            active,
            &format!("read n </sys/class/block/drbd0/size && [ $((n * 512)) -gt {before} ]"),
            180,
        );
        w.lab().cut_power(standby).unwrap();
        println!("  the standby's power was cut, {}", w.sh(active, "drbd"));
        w.lab().boot(standby).unwrap();

        let run = wait_for_exit(child, Duration::from_secs(900), &args);
        println!(
            "  grow ended with {:?}; {} after its boot",
            run.code,
            w.try_sh(standby, "dmesg | grep -i -c 'drbd.*error' || :", 20).1.trim()
        );
        wait_until_both_up_to_date(w);
        w.mfsctl(&args, 600).assert_exit(0);
        assert_volume_size(w, 832);

        w.sh(active, "drbdadm verify mfs");
        w.wait_until(active, "! drbd | grep -q cs:Verify", 600);
        let wrong = w.sh(active, "{ drbd; cat /proc/drbd; } | grep -o -m 1 'oos:[0-9]*'");
        assert_eq!(wrong.trim(), "oos:0", "the two sides differ after the power cut");
    }),
    ("non_empty_disk_is_refused_and_empty_disk_is_added", |w| {
        let (active, _) = active_and_standby(w);
        w.sh("m2", "mkfs.ext4 -q /dev/ubdc");
        w.mfsctl(&["grow", "--disk", "/dev/ubdc", "--yes"], 120).assert_exit(3).assert_output(&[
            "m2",
            "not empty",
            "ext4",
        ]);
        w.sh("m2", "wipefs -qa /dev/ubdc");

        let add = ["grow", "--disk", "/dev/ubdc", "--size", "1200MiB", "--yes"];
        w.mfsctl(&add, 120)
            .assert_exit(3)
            .assert_output(&["data without a known signature", "--overwrite m2:/dev/ubdc"]);
        w.mfsctl(&[&add[..], &["--overwrite", "m2:/dev/ubdc"]].concat(), 600)
            .assert_exit(0)
            .assert_output(&["size: 1200MiB"]);
        assert_volume_size(w, 1200);

        w.edit_inventory("size: 832MiB", "size: 1200MiB");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
        assert!(
            w.sh(active, "df -B1 --output=size /data/drbd | tail -n 1")
                .trim()
                .parse::<u64>()
                .unwrap()
                > 1100 << 20
        );
    }),
    ("enlarged_disks_are_used_once_both_masters_have_them", |w| {
        let (active, standby) = active_and_standby(w);
        enlarge_first_disk(w, standby);
        w.mfsctl(&["grow", "--size", "1600MiB", "--yes"], 120).assert_exit(3).assert_output(&[
            active,
            "has space for",
            "enlarge the disks",
        ]);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        wait_until_both_up_to_date(w);
        enlarge_first_disk(w, active);

        // Simulate an interruption after the partition table was written but before the kernel was
        // informed.
        w.sh(active, "echo size=4190208 | sfdisk -q --no-reread --no-tell-kernel -N 1 /dev/ubdb");
        let run = w.mfsctl(&["grow", "--size", "1600MiB", "--yes"], 600).assert_exit(0);
        run.assert_output(&[
            "enlarge partition /dev/ubdb1 from 1022.0 MiB to 2.0 GiB",
            "size: 1600MiB",
        ]);
        assert_volume_size(w, 1600);

        for node in ["m1", "m2"] {
            let table = w.sh(node, "sfdisk -d /dev/ubdb");
            assert!(
                table.contains("last-lba: 4194270") && table.contains("4190208"),
                "{node}: {table}"
            );
        }

        w.edit_inventory("size: 1200MiB", "size: 1600MiB");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["grow", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("all_written_files_are_intact", |w| {
        println!("  {} files as they were written", verify_written_files(w));
    }),
];

/// Starts the writer unless it is running, and waits until it has written at least five files.
pub fn ensure_writer_runs(w: &LabWorld) {
    w.sh("cl", "rm -f /root/stop");
    let (code, text) = w.try_sh_with_input("cl", "cat >/root/writer", WRITER_SCRIPT.as_bytes(), 30);
    assert!(code == 0, "{text}");
    w.sh(
        "cl",
        "systemctl is-active -q writer || systemd-run -q --collect --unit=writer sh /root/writer",
    );
    w.wait_until("cl", "[ $(wc -l </root/sums) -ge 5 ]", 120);
}

/// Stops the writer, asserts that it saw no error and that every file matches its checksum, and
/// restarts it. Returns the number of files.
pub fn verify_written_files(w: &LabWorld) -> u64 {
    w.sh("cl", "touch /root/stop");
    w.wait_until("cl", "! systemctl is-active -q writer", 120);
    w.drop_page_cache("cl");

    let check = "cat /root/errors 2>/dev/null
        cd /mnt/mfs && sed 's/ / */' /root/sums | sha256sum -c --quiet && wc -l </root/sums";
    let (code, text) = w.try_sh("cl", check, 300);
    assert!(code == 0, "{text}");
    let number = text.trim().parse().unwrap_or_else(|_| panic!("the client saw errors: {text}"));
    ensure_writer_runs(w);
    number
}

/// Returns the names of the active master and the standby.
fn active_and_standby(w: &LabWorld) -> (&'static str, &'static str) {
    let is_primary = |node: &str| w.sh(node, "drbd").contains("ro:Primary/");
    if is_primary("m1") { ("m1", "m2") } else { ("m2", "m1") }
}

/// Enlarges the standby's first disk to 2 GiB and waits until it is healthy again. The node is
/// power-cycled, because a machine reads the size only at boot.
fn enlarge_first_disk(w: &LabWorld, standby: &str) {
    w.lab().cut_power(standby).unwrap();
    let disk = w.lab().dir().join("nodes").join(standby).join("disk1.img");
    OpenOptions::new().write(true).open(disk).unwrap().set_len(2 << 30).unwrap();
    w.lab().boot(standby).unwrap();
    wait_until_both_up_to_date(w);
    w.wait_until(standby, "[ \"$(cat /run/mfs-ha/health)\" = 0 ]", 120);
}

/// Waits until DRBD on both masters reports both disks as UpToDate.
fn wait_until_both_up_to_date(w: &LabWorld) {
    let begin = Instant::now();
    let is_up_to_date = |node: &str| w.try_sh(node, "drbd", 20).1.contains("ds:UpToDate/UpToDate");
    while !(is_up_to_date("m1") && is_up_to_date("m2")) {
        assert!(
            begin.elapsed() < Duration::from_secs(300),
            "{}\n{}",
            w.try_sh("m1", "drbd", 20).1,
            w.try_sh("m2", "drbd; dmesg | grep drbd | tail -20", 20).1
        );
        thread::sleep(Duration::from_secs(1));
    }
}

/// Returns the sizes of a node's logical volume and of its DRBD device, in bytes.
fn volume_and_device_sizes(w: &LabWorld, node: &str) -> (u64, u64) {
    let text = w.sh(
        node,
        "blockdev --getsize64 /dev/vgdrbr/mfs; read n </sys/class/block/drbd0/size; echo $((n * \
         512))",
    );
    let mut numbers = text.split_whitespace().map(|n| n.parse().unwrap());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

/// Asserts that the logical volume has `mib` MiB on both masters and that the DRBD device uses all
/// of it.
#[track_caller]
fn assert_volume_size(w: &LabWorld, mib: u64) {
    let on_m1 = volume_and_device_sizes(w, "m1");
    let on_m2 = volume_and_device_sizes(w, "m2");
    assert_eq!(on_m1, on_m2);
    assert_eq!(on_m1.0, mib << 20);
    assert!(on_m1.1 + (1 << 20) > on_m1.0, "the device uses all of the volume: {on_m1:?}");
}
