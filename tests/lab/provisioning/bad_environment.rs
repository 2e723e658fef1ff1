//! Tests `provision` on bare servers with something wrong in their environment. Each problem must
//! produce a precise message, and nothing may be changed.

use std::fs;

use crate::LabScenario;
use crate::harness::{LabWorld, MfsctlRun};

const DRY_RUN: &[&str] = &["provision", "--dry-run"];
const PROVISION: &[&str] = &["provision", "--yes"];

pub const SCENARIOS: &[LabScenario] = &[
    ("the_lab_comes_up", |w| {
        w.boot_lab();
    }),
    ("a_host_name_other_than_the_inventorys", |w| {
        w.sh("m2", "hostname other");
        let ran = w.mfsctl(PROVISION, 120).assert_exit(3).assert_output(&[
            "m2",
            "uname -n",
            "other",
            "hostnamectl set-hostname m2",
            "nothing was changed",
        ]);
        assert_masters_unchanged(w, &ran);
        w.sh("m2", "hostname m2");
    }),
    ("a_disk_that_is_not_there", |w| {
        let ran = w
            .mfsctl_with_inventory_edit(
                "disk: /dev/ubdb, size",
                "disk: /dev/ubdz, size",
                PROVISION,
                120,
            )
            .assert_exit(3);
        assert_masters_unchanged(
            w,
            &ran.assert_output(&["/dev/ubdz", "/dev/ubdb", "nothing was changed"]),
        );
    }),
    ("a_disk_that_holds_a_file_system", |w| {
        w.sh("m1", "mkfs.ext4 -q -L precious /dev/ubdb");
        let ran = w.mfsctl(PROVISION, 120).assert_exit(3).assert_output(&[
            "m1",
            "/dev/ubdb",
            "ext4",
            "--overwrite m1:/dev/ubdb",
        ]);
        assert_masters_unchanged(w, &ran);

        // Neither `--yes` nor the name of another disk permits overwriting this one.
        w.mfsctl(&["provision", "--yes", "--overwrite", "m2:/dev/ubdb"], 120)
            .assert_exit(3)
            .assert_output(&["ext4"]);
        w.mfsctl(&["provision", "--yes", "--overwrite", "m1:/dev/sda"], 120)
            .assert_exit(2)
            .assert_output(&["the inventory has no such disk"]);
        assert!(w.sh("m1", "blkid -p -o value -s LABEL /dev/ubdb").contains("precious"));

        w.mfsctl(&["provision", "--dry-run", "--overwrite", "m1:/dev/ubdb"], 120)
            .assert_exit(0)
            .assert_output(&[
                "Plan by stage",
                "DESTRUCTIVE",
                "m1: ERASE all signatures on /dev/ubdb",
            ]);
        w.sh("m1", "wipefs -qa /dev/ubdb");
    }),
    ("a_disk_with_data_but_no_signature_and_one_that_is_open", |w| {
        let ran = w.mfsctl(PROVISION, 120).assert_exit(3).assert_output(&[
            "m1",
            "data without a known signature",
            "--overwrite m1:/dev/ubdb",
        ]);
        assert_masters_unchanged(w, &ran);

        w.sh(
            "m1",
            "blkdiscard -z /dev/ubdb && systemd-run -q --unit=guest sh -c 'exec sleep 600 \
             </dev/ubdb'",
        );

        let ran = w
            .mfsctl(&["provision", "--yes", "--overwrite", "m1:/dev/ubdb"], 120)
            .assert_exit(3)
            .assert_output(&["is in use: sleep (pid "]);
        assert_masters_unchanged(w, &ran);
        w.sh("m1", "systemctl stop guest");
    }),
    ("a_disk_with_a_partition_table", |w| {
        w.sh("m1", "printf 'label: gpt\\n,100M\\n,100M\\n' | sfdisk -q /dev/ubdb");
        let ran =
            w.mfsctl(PROVISION, 120).assert_exit(3).assert_output(&["m1", "/dev/ubdb", "gpt"]);
        assert_masters_unchanged(w, &ran);
        w.sh("m1", "sfdisk -q --delete /dev/ubdb && blkdiscard -fz /dev/ubdb && udevadm settle");
    }),
    ("masters_volumes_of_different_size", |w| {
        let ran = w.mfsctl_with_inventory_edit("size: 512MiB}}", "size: 640MiB}}", PROVISION, 120);
        assert_ne!(ran.code, Some(0));
        ran.assert_output(&["size"]);
    }),
    ("the_replication_port_is_taken", |w| {
        w.sh("m1", "systemd-run -q --unit=thief systemd-socket-activate --accept -l 7788 cat");
        w.wait_until("m1", "ss -ltn | grep -q :7788", 20);
        let ran = w.mfsctl(PROVISION, 120).assert_exit(3).assert_output(&[
            "m1",
            "7788",
            "systemd-socket-",
        ]);
        assert_masters_unchanged(w, &ran);
        w.sh("m1", "systemctl stop thief");
    }),
    ("a_virtual_ip_that_another_host_uses", |w| {
        // mfsctl does not log in to the client here, so it can detect the address only over the
        // network.
        let interface =
            w.sh("cl", "ip -o -4 addr show to 172.16.1.11 | awk '{print $2}'").trim().to_owned();
        let mac = w.sh("cl", &format!("cat /sys/class/net/{interface}/address")).trim().to_owned();
        w.sh("cl", &format!("ip addr add 172.16.1.47/32 dev {interface}"));
        let ran = w.mfsctl(&["provision", "--yes", "--limit", "m1,m2"], 120);
        let accepted = w
            .mfsctl(&["provision", "--dry-run", "--limit", "m1,m2", "--accept", "virtual-ip"], 120);
        w.sh("cl", &format!("ip addr del 172.16.1.47/32 dev {interface}"));
        assert_masters_unchanged(
            w,
            &ran.assert_exit(3).assert_output(&["172.16.1.47", &mac, "--accept virtual-ip"]),
        );
        accepted.assert_exit(0).assert_output(&["warning", &mac]);
    }),
    ("a_key_that_is_refused", |w| {
        let key = w.lab().dir().join("foreign");
        if !key.exists() {
            let made = std::process::Command::new("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-f"])
                .arg(&key)
                .status()
                .unwrap();
            assert!(made.success());
        }
        let overlay = w.lab().dir().join("overlay.yaml");
        let own = w.lab().ssh_key_path().display().to_string();
        w.mfsctl_with_file_edit(&overlay, &own, &key.display().to_string(), DRY_RUN, 120)
            .assert_exit(3)
            .assert_output(&["m1: login as root refused", "foreign"]);
    }),
    ("a_changed_host_key", |w| {
        let known = w.lab().known_hosts_path();
        let text = fs::read_to_string(&known).unwrap();
        let m1 = host_key_of(&text, "172.16.1.41");
        let m2 = host_key_of(&text, "172.16.1.42");
        // The other master is not given a new volume while its peer cannot be inspected.
        w.mfsctl_with_file_edit(&known, &m1, &m2, DRY_RUN, 120)
            .assert_exit(3)
            .assert_output(&["m1: HOST KEY CHANGED"]);
        // A changed key is refused even if new keys are accepted.
        let cs = host_key_of(&text, "172.16.1.43");
        let welcome = ["provision", "--dry-run", "--accept-new-host-keys"];
        w.mfsctl_with_file_edit(&known, &cs, &m2, &welcome, 120)
            .assert_exit(4)
            .assert_output(&["cs: HOST KEY CHANGED"]);
    }),
    ("a_host_key_never_seen", |w| {
        let known = w.lab().known_hosts_path();
        let text = fs::read_to_string(&known).unwrap();
        let line = text.lines().find(|l| l.contains("172.16.1.43")).unwrap().to_owned();
        w.mfsctl_with_file_edit(&known, &line, "", DRY_RUN, 120)
            .assert_exit(4)
            .assert_output(&["cs: host key of 172.16.1.43", "SHA256:"]);
    }),
    ("a_node_that_cannot_be_reached", |w| {
        w.lab().disconnect("cs", &[]).unwrap();
        w.mfsctl(DRY_RUN, 120).assert_exit(4).assert_output(&["cs: unreachable"]);
        w.lab().reconnect(None).unwrap();
        w.lab().wait_for_ssh("cs", std::time::Duration::from_secs(60)).unwrap();
    }),
    ("an_interface_that_does_not_exist", |w| {
        let ran = w
            .mfsctl_with_inventory_edit(
                "vip: 172.16.1.47",
                "vip: {address: 172.16.1.47, interface: eth9}",
                PROVISION,
                120,
            )
            .assert_exit(3);
        assert_masters_unchanged(w, &ran.assert_output(&["eth9"]));
    }),
    ("a_user_who_may_not_become_root", |w| {
        w.sh(
            "cl",
            "id plain 2>/dev/null || { useradd -m plain && cp -r /root/.ssh /home/plain/ && chown \
             -R plain: /home/plain/.ssh; }",
        );

        let overlay = w.lab().dir().join("overlay.yaml");
        w.mfsctl_with_file_edit(
            &overlay,
            "user: root",
            "user: plain",
            &["provision", "--dry-run", "--limit", "cl"],
            120,
        )
        .assert_exit(3)
        .assert_output(&["cl: plain may not become root"]);
        w.mfsctl_with_file_edit(
            &overlay,
            "user: root",
            "user: admin",
            &["provision", "--dry-run", "--limit", "cl"],
            120,
        )
        .assert_exit(0);

        let password = "user: operator\n  sudo_password: operator";
        w.mfsctl_with_file_edit(
            &overlay,
            "user: root",
            password,
            &["provision", "--dry-run", "--limit", "cl"],
            120,
        )
        .assert_exit(0);

        let password = "user: operator\n  sudo_password: mistaken";
        let ran = w
            .mfsctl_with_file_edit(
                &overlay,
                "user: root",
                password,
                &["provision", "--dry-run", "--limit", "cl"],
                120,
            )
            .assert_exit(3);

        assert!(
            !format!("{}{}", ran.stdout, ran.stderr).contains("mistaken"),
            "a password is shown"
        );
        ran.assert_output(&["operator may not become root"]);
    }),
    ("an_unknown_moosefs_version", |w| {
        w.mfsctl_with_inventory_edit(
            "moosefs: {auth",
            "moosefs: {version: \"9\", auth",
            PROVISION,
            20,
        )
        .assert_exit(2)
        .assert_output(&["version", "9", "3.0"]);

        let ran = w.mfsctl_with_inventory_edit(
            "moosefs: {auth",
            "moosefs: {version: \"4\", auth",
            &["provision", "--yes", "--limit", "cl", "--only", "names,repositories,packages"],
            300,
        );
        assert_ne!(ran.code, Some(0));
        ran.assert_output(&["3.0.117", "4"]);
    }),
    ("a_repository_that_does_not_answer", |w| {
        let overlay = w.lab().dir().join("overlay.yaml");
        let ran = w.mfsctl_with_file_edit(
            &overlay,
            ":8080/debian",
            ":8081/debian",
            &["provision", "--yes", "--limit", "cl", "--only", "repositories,packages"],
            300,
        );
        ran.assert_exit(4).assert_output(&["cl", ":8081", "repositor"]);
    }),
    ("a_full_disk", |w| {
        w.lab().fill_file_system("cl", "/", false).unwrap();
        let ran = w.mfsctl(
            &["provision", "--yes", "--limit", "cl", "--only", "names,repositories,packages"],
            300,
        );
        w.lab().fill_file_system("cl", "/", true).unwrap();
        assert!(
            ran.code == Some(3) || ran.code == Some(4),
            "{:?}\n{}\n{}",
            ran.code,
            ran.stdout,
            ran.stderr
        );
        ran.assert_output(&["cl", "free"]);
    }),
    ("no_terminal_for_the_confirmation", |w| {
        w.mfsctl(&["provision"], 120)
            .assert_exit(3)
            .assert_output(&["no terminal to ask on, nothing was changed", "--yes"]);
    }),
];

/// Asserts that the masters have none of the files that mfsctl or its packages create. The output
/// of `run` is shown on failure.
fn assert_masters_unchanged(w: &LabWorld, run: &MfsctlRun) {
    for node in ["m1", "m2"] {
        let (code, text) = w.try_sh(
            node,
            "grep -q mfsctl /etc/hosts || ls -d /var/lib/mfsctl /etc/drbd.d /etc/mfs /dev/vgdrbr",
            30,
        );
        assert!(
            code != 0 && !text.starts_with('/'),
            "{node} was changed: {text}\n{}\n{}",
            run.stdout,
            run.stderr
        );
    }
}

/// Returns the host key for `address` from the text of a `known_hosts` file.
fn host_key_of(known_hosts: &str, address: &str) -> String {
    let line = known_hosts.lines().find(|l| l.contains(address)).unwrap();
    line.split_whitespace().nth(2).unwrap().to_owned()
}
