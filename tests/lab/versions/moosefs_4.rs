//! Tests MooseFS 4 on the Debian release that ships it: provisioning, operation, and the upgrade
//! from MooseFS 3 while a client writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use lab::overlay_path;

use crate::LabScenario;
use crate::chaos::client::{self, RecorderRun};
use crate::failover::group_commit::assert_group_commit_active;
use crate::harness::{replace_in_file, wait_for_exit};

/// Selects the Debian release that ships MooseFS 4.57.5.
const TRIXIE_ARGS: [&str; 2] = ["--suite", "trixie"];
const VIP: &str = "172.16.4.47";
const NODES: [&str; 6] = ["m1", "m2", "cs1", "cs2", "cs3", "cl"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1500;

/// Provisions the cluster and checks that it runs MooseFS 4. The group's variant is the Debian
/// release.
pub const PROVISION_SCENARIOS: &[LabScenario] = &[("provision_succeeds_and_is_idempotent", |w| {
    w.boot_lab_with(&["--suite", w.variant]);
    w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
    w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
    let status = w.mfsctl(&["status", "--format", "json"], 120).assert_exit(0).json();
    assert!(status.to_string().contains("\"version\":\"4."), "{status}");
    w.sh("m1", &format!("curl -fsS http://{VIP}:9425/ -o /dev/null"));
    assert_group_commit_active(w, "cl");
})];

/// Operations that a cluster must support with any version.
pub const SCENARIOS: &[LabScenario] = &[
    ("tenants_have_classes_quotas_and_trash_times", |w| {
        let add = [
            "tenant",
            "add",
            "t1",
            "--client",
            "cl",
            "--goal",
            "2",
            "--trashtime",
            "1h",
            "--quota",
            "80MiB",
            "--yes",
        ];

        w.mfsctl(&add, 400).assert_exit(0);
        w.mfsctl(&["tenant", "add", "t2", "--client", "cl", "--class", "EC4+1", "--yes"], 400)
            .assert_exit(0);

        // A new file system has classes only for two and three copies, so this class is created.
        w.mfsctl(&["tenant", "add", "t3", "--client", "cl", "--goal", "1", "--yes"], 400)
            .assert_exit(0);
        let classes = w.sh("cl", "mfsgetsclass /mnt/mfs/t1 /mnt/mfs/t2 /mnt/mfs/t3");
        assert_eq!(classes.trim(), "/mnt/mfs/t1: 2CP\n/mnt/mfs/t2: EC4+1\n/mnt/mfs/t3: 1CP");

        w.sh(
            "cl",
            "echo mine >/mnt/t1/file && grep -q mine /mnt/mfs/t1/file && grep -q 9421/t1 \
             /proc/mounts",
        );
        w.mfsctl(&["tenant", "list"], 120).assert_exit(0).assert_output(&["EC4+1", "80 MiB"]);
        w.mfsctl(&["status", "-v"], 120).assert_exit(0).assert_output(&["/t1", "2, archived"]);
        w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["tenant", "remove", "t3", "--delete-data", "t3", "--yes"], 400).assert_exit(0);
    }),
    ("switchover_backup_rehearsal_maintenance_stop_and_start", |w| {
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        let backup_dir = w.state_dir().join("try");
        let backup_dir = backup_dir.to_str().unwrap();
        w.mfsctl(&["backup-meta", "--to", backup_dir], 300).assert_exit(0);
        w.mfsctl(&["restore-meta", "--rehearse"], 400).assert_exit(0);
        w.mfsctl(&["maintenance", "on", "cs1", "--for", "5m"], 200).assert_exit(0);
        w.mfsctl(&["maintenance", "off", "cs1"], 200).assert_exit(0);
        w.mfsctl(&["stop", "--yes"], 600).assert_exit(0);
        w.mfsctl(&["start", "--yes"], 900).assert_exit(0);
        assert_eq!(w.sh("cl", "cat /mnt/t1/file").trim(), "mine");
    }),
    ("a_power_cut_restarts_and_removals", |w| {
        let cut = if w.try_sh("m1", "mountpoint -q /data/drbd", 30).0 == 0 { "m1" } else { "m2" };
        w.lab().cut_power(cut).unwrap();
        w.wait_until("cl", "timeout 20 grep -q mine /mnt/t1/file", 300);
        w.lab().boot(cut).unwrap();
        w.wait_until("m1", "drbd | grep -q 'cs:Connected ro:.* ds:UpToDate/UpToDate'", 300);
        w.mfsctl(&["restart", "chunkservers", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["restart", "masters", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["disk", "remove", "cs1", "/mnt/mfs2", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["node", "remove", "cs3", "--accept", "witnesses", "--yes"], TIMEOUT_SECS)
            .assert_exit(0);
        assert_eq!(w.sh("cl", "cat /mnt/t1/file").trim(), "mine");
    }),
];

/// Makes apt choose version 3, as a careful site would.
const PIN_VERSION_3: &str = "printf 'Package: moosefs-*\\nPin: version 3.*\\nPin-Priority: \
                             1001\\n' >/etc/apt/preferences.d/three";

/// The upgrade from 3.0.117 to 4, with the packages of both releases in one repository.
pub const UPGRADE_SCENARIOS: &[LabScenario] = &[
    ("a_cluster_of_version_3_where_4_is_offered", |w| {
        let packages = download_moosefs_3_packages(&w.state_dir());
        w.edit_inventory("version: 4", "version: 3.0");
        w.boot_lab_with(&[&TRIXIE_ARGS[..], &["--packages", packages.to_str().unwrap()]].concat());

        // Both releases are offered.
        replace_in_file(&overlay_path(&w.name), "components: [main]", "components: [main, extra]");
        for node in NODES {
            w.sh(node, PIN_VERSION_3);
        }

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        let add = [
            "tenant",
            "add",
            "t1",
            "--client",
            "cl",
            "--goal",
            "2",
            "--trashtime",
            "1h",
            "--quota",
            "80MiB",
            "--yes",
        ];
        w.mfsctl(&add, 400).assert_exit(0);
        client::install_recorder(w, &["cl"], VIP, &["m1", "m2"]);
    }),
    ("unplanned_version_4_starts_after_a_power_cut_and_can_be_rolled_back", |w| {
        w.mfsctl(&["failback", "--yes"], 400).assert_exit(0);
        w.sh("cl", "echo before >/mnt/t1/before && sync /mnt/t1/before");
        // Simulate a system update on the standby.
        w.sh(
            "m2",
            "rm /etc/apt/preferences.d/three && DEBIAN_FRONTEND=noninteractive apt-get -qq install \
             -y moosefs-master",
        );
        w.wait_until("m2", "dpkg-query -W -f '${Version}' moosefs-master | grep ^4", 10);
        w.mfsctl(&["failover", "--yes"], 400)
            .assert_exit(3)
            .assert_output(&["same-versions", "mfsctl upgrade masters --to-version 4."]);
        w.lab().cut_power("m1").unwrap();
        w.wait_until("cl", "timeout 20 grep before /mnt/t1/before", 300);
        w.sh("cl", "echo after >/mnt/t1/after && sync /mnt/t1/after");
        w.wait_until(
            "m2",
            "journalctl -t mfsmaster | grep 'are kept in /var/lib/mfs-ha/before-3.0.117'",
            10,
        );

        // Follow docs/upgrade.md.
        w.sh(
            "m2",
            &format!(
                "{PIN_VERSION_3}; DEBIAN_FRONTEND=noninteractive apt-get -qq install -y \
                 --allow-downgrades moosefs-master"
            ),
        );
        w.lab().boot("m1").unwrap();

        let restore = ["restore-meta", "--from", "m2:/var/lib/mfs-ha/before-3.0.117", "--yes"];
        let refused = w.mfsctl(&restore, 300).assert_exit(3);
        let change = refused.stderr.rsplit("add --accept-rollback-to ").next().unwrap().trim();
        w.mfsctl(&[&restore[..], &["--accept-rollback-to", change]].concat(), TIMEOUT_SECS)
            .assert_exit(0);
        assert_eq!(w.sh("cl", "cat /mnt/t1/before").trim(), "before");

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["failback", "--yes"], 400).assert_exit(0);
    }),
    ("interrupted_upgrade_to_4_resumes_without_loss", |w| {
        let client = RecorderRun::start(w, "cl", "cl", "to-4".to_owned());
        let upgrade = ["upgrade", "all", "--to", "4", "--yes"];
        for (node, point) in KILL_POINTS {
            let begin = Instant::now();
            let mut child = w.spawn_mfsctl(&w.inventory_arg(), &upgrade);
            while w.try_sh(node, point, 30).0 != 0 {
                assert!(
                    begin.elapsed() < Duration::from_secs(TIMEOUT_SECS),
                    "{node}: {point}: never came"
                );
                if child.try_wait().unwrap().is_some() {
                    // The upgrade was refused because the service was still moving. An operator
                    // would run it again.
                    let run = wait_for_exit(child, Duration::from_secs(10), &upgrade);
                    assert!(matches!(run.code, Some(3 | 4)), "{:?}: {}", run.code, run.stderr);
                    println!("  refused: {}", run.stderr.trim().replace('\n', " | "));
                    thread::sleep(Duration::from_secs(10));
                    child = w.spawn_mfsctl(&w.inventory_arg(), &upgrade);
                }
                thread::sleep(Duration::from_millis(500));
            }

            let _ = child.kill();
            let _ = child.wait();
            println!("  killed when {node}: {point}");
            w.wait_until_unlocked(["m1", "m2"]);
        }

        w.mfsctl(&["provision", "--yes"], 300).assert_exit(3).assert_output(&[
            "an upgrade from MooseFS 3 to 4.",
            "mfsctl upgrade all --to-version 4.",
        ]);
        let run = w.mfsctl(&upgrade, 2 * TIMEOUT_SECS);
        println!("  the last run: {:.0} s", run.elapsed.as_secs_f64());
        client.finish_and_assert_no_loss("the upgrade");

        // The mount that the client wrote to was in use.
        if run.code != Some(0) {
            w.mfsctl(&upgrade, TIMEOUT_SECS).assert_exit(0);
        }

        assert!(
            fs::read_to_string(w.inventory_path()).unwrap().contains("version: 4"),
            "the inventory follows"
        );

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        assert_eq!(w.sh("cl", "mfsgetsclass /mnt/mfs/t1").trim(), "/mnt/mfs/t1: 2");
        w.mfsctl(&["upgrade", "all", "--to", "3.0.117", "--yes"], 400)
            .assert_exit(3)
            .assert_output(&["there is no way back"]);
        assert!(
            fs::read_dir(w.state_dir().join("mfsctl/before-moosefs-4")).unwrap().next().is_some(),
            "the way back is kept"
        );
    }),
];

/// The moments at which mfsctl is killed, as node and shell condition: a master has the new
/// packages, the new mfsmaster runs, and a chunkserver is being upgraded.
const KILL_POINTS: [(&str, &str); 3] = [
    ("m2", "dpkg-query -W -f '${Version}' moosefs-master | grep -q ^4"),
    ("m2", "pgrep -x mfsmaster >/dev/null"),
    ("cs1", "dpkg-query -W -f '${Version}' moosefs-chunkserver | grep -q ^4"),
];

/// Downloads MooseFS 3.0.117 from the host's mirror, with the libraries that only its Debian
/// release has. Returns the directory.
fn download_moosefs_3_packages(state_dir: &Path) -> PathBuf {
    let dir = state_dir.join("three");
    fs::create_dir_all(&dir).unwrap();
    let names =
        ["master", "metalogger", "chunkserver", "client", "cli", "cgi", "cgiserv", "common"]
            .map(|n| format!("moosefs-{n}"));
    let mut command = Command::new("apt-get");
    command.arg("download").args(names).args(["libmfsio1", "libfuse3-3"]).current_dir(&dir);
    let mut tries = 0;
    while !command.status().unwrap().success() {
        tries += 1;
        assert!(tries < 3, "the packages cannot be had");
        thread::sleep(Duration::from_secs(5));
    }
    dir
}
