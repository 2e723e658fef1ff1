//! Tests unmounting busy mounts, and adding, isolating and removing tenants.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};

/// Returns a path relative to the inventory's directory, where the passwords of new tenants are
/// stored.
fn path_next_to_inventory(w: &LabWorld, name: &str) -> PathBuf {
    w.inventory_path().parent().unwrap().join(name)
}

/// Returns `NODE PATH STATE` for each mount that `mfsctl client list` shows.
fn mount_states(w: &LabWorld) -> Vec<String> {
    let run = w.mfsctl(&["client", "list", "--format", "json"], 120);
    let list = run.json();
    let text = |v: &serde_json::Value| v.as_str().unwrap_or("-").to_owned();
    let rows = list["clients"].as_array().unwrap();
    rows.iter()
        .map(|r| format!("{} {} {}", text(&r["node"]), text(&r["path"]), text(&r["state"])))
        .collect()
}

/// Runs each command for mounts and tenants once, on the cluster of `small.yaml`.
pub const COMMAND_SCENARIOS: &[LabScenario] = &[
    ("the_client_unmounts_and_mounts", |w| {
        w.sh("cl", "echo kept >/mnt/mfs/kept");

        w.mfsctl(&["client", "umount", "--yes"], 120).assert_exit(0);
        w.sh("cl", "! grep ' /mnt/mfs fuse' /proc/mounts");

        w.mfsctl(&["client", "mount", "--yes"], 180).assert_exit(0);
        w.sh("cl", "grep -x kept /mnt/mfs/kept");
    }),
    ("a_missing_folder_is_named_at_once", |w| {
        let with_site = "mounts: [/mnt/mfs, {path: /mnt/site, folder: /web}]";
        w.edit_inventory("mounts: [/mnt/mfs]", with_site);
        let run = w.mfsctl(&["provision", "--yes"], 300).assert_exit(4);
        println!("  refused after {:.0} s", run.elapsed.as_secs_f64());
        run.assert_output(&["its folder /web does not exist"]);
        w.sh("cl", "! grep /mnt/site /proc/mounts");

        w.sh("cl", "mkdir /mnt/mfs/web && echo found >/mnt/mfs/web/index");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        w.sh("cl", "grep -x found /mnt/site/index");
    }),
    ("a_tenant_is_added_and_removed", |w| {
        w.mfsctl(&["tenant", "add", "t1", "--client", "cl", "--yes"], 300).assert_exit(0);
        w.sh("cl", "echo mine >/mnt/t1/file && grep -x mine /mnt/mfs/t1/file");

        w.mfsctl(&["tenant", "remove", "t1", "--yes"], 300).assert_exit(0);
        w.sh("cl", "! grep /mnt/t1 /etc/fstab /proc/mounts && grep -x mine /mnt/mfs/t1/file");
    }),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("the_cluster_comes_up", |w| {
        w.start_cluster();
        w.sh("c1", "echo kept >/mnt/mfs/kept");
        assert_eq!(mount_states(w), ["c1 /mnt/mfs well"]);
    }),
    ("busy_mount_is_refused_with_its_users_then_unmounted_and_remounted", |w| {
        w.sh(
            "c1",
            "useradd -M joe 2>/dev/null; chmod 0755 /mnt/mfs; chmod 0644 /mnt/mfs/kept; cp \
             /bin/sleep /usr/local/bin/holder",
        );
        w.sh(
            "c1",
            "setsid su joe -s /bin/sh -c 'cd /mnt/mfs; exec holder 600 </mnt/mfs/kept' >/dev/null \
             2>&1 &",
        );
        w.wait_until("c1", "ls -l /proc/[0-9]*/fd 2>/dev/null | grep -q /mnt/mfs/kept", 30);

        let refused = [
            "holder (pid ",
            ", joe) has its working directory in /mnt/mfs",
            ", joe) has /mnt/mfs/kept open",
            "nothing was changed",
        ];
        w.mfsctl(&["client", "umount", "--yes"], 120).assert_exit(3).assert_output(&refused);
        assert_eq!(mount_states(w), ["c1 /mnt/mfs well"], "a refusal changes nothing");

        w.sh(
            "c1",
            "killall holder 2>/dev/null || kill $(grep -lsx holder /proc/[0-9]*/comm | sed \
             's|/proc/||; s|/comm||')",
        );
        w.mfsctl(&["client", "umount", "c1", "--path", "/mnt/mfs", "--yes"], 120).assert_exit(0);
        assert_eq!(mount_states(w), ["c1 /mnt/mfs not-mounted"]);

        w.sh("c1", "! df /mnt/mfs | grep -q mfs#; grep -q '/mnt/mfs' /etc/fstab");
        w.mfsctl(&["client", "umount", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["client", "mount", "--yes"], 180).assert_exit(0);
        assert_eq!(w.sh("c1", "cat /mnt/mfs/kept").trim(), "kept");

        w.mfsctl(&["client", "mount", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["client", "umount", "--path", "/mnt/none", "--yes"], 120)
            .assert_exit(2)
            .assert_output(&["MooseFS is not mounted there on any of these clients"]);
    }),
    ("busy_mount_is_detached_only_with_lazy", |w| {
        w.sh("c1", "setsid sh -c 'exec sleep 600 </mnt/mfs/kept' >/dev/null 2>&1 & sleep 1");
        w.mfsctl(&["client", "umount", "--lazy", "--yes"], 120)
            .assert_exit(0)
            .assert_output(&["still in use: c1: sleep (pid "]);
        w.sh(
            "c1",
            "! grep -q ' /mnt/mfs fuse' /proc/mounts; kill $(ls -l /proc/[0-9]*/fd/0 2>/dev/null | \
             sed -n 's|.*/proc/\\([0-9]*\\)/.*kept.*|\\1|p')",
        );
        w.mfsctl(&["client", "mount", "--yes"], 180).assert_exit(0);
        assert_eq!(mount_states(w).first().map(String::as_str), Some("c1 /mnt/mfs well"));
    }),
    ("tenant_is_added_with_one_command", |w| {
        let before = fs::read_to_string(w.inventory_path()).unwrap();
        let add = [
            "tenant",
            "add",
            "t1",
            "--client",
            "c2",
            "--goal",
            "2",
            "--trashtime",
            "1h",
            "--quota",
            "80MiB",
            "--owner",
            "1000:1000",
        ];

        w.mfsctl(&[&add[..], &["--dry-run"]].concat(), 120)
            .assert_exit(0)
            .assert_output(&["name: t1", "write /etc/mfs/mounts/mnt-t1.cfg"]);
        assert_eq!(
            fs::read_to_string(w.inventory_path()).unwrap(),
            before,
            "a dry run changes nothing"
        );

        let ran = w.mfsctl(&[&add[..], &["--yes"]].concat(), 300).assert_exit(0);
        let password = fs::read_to_string(path_next_to_inventory(w, "secrets/tenant-t1"))
            .unwrap()
            .trim()
            .to_owned();
        assert!(
            password.len() == 32
                && !ran.stdout.contains(&password)
                && !ran.stderr.contains(&password)
        );

        let text = fs::read_to_string(w.inventory_path()).unwrap();
        assert!(
            text.starts_with(&before)
                && text.contains("# nothing of its own")
                && !text.contains(&password),
            "{text}"
        );
        assert_eq!(mount_states(w), ["c1 /mnt/mfs well", "c2 /mnt/t1 well"]);

        w.sh("c2", "echo mine >/mnt/t1/file");
        assert_eq!(w.sh("c1", "cat /mnt/mfs/t1/file").trim(), "mine");
        assert_eq!(
            w.sh("c1", "mfsgetgoal /mnt/mfs/t1; mfsgettrashtime /mnt/mfs/t1").trim(),
            "/mnt/mfs/t1: 2\n/mnt/mfs/t1: 3600"
        );
        assert!(w.sh("c1", "mfsgetquota -n /mnt/mfs/t1").contains("83886080"));

        w.sh(
            "c2",
            "[ \"$(stat -c %a /etc/mfs/mounts/mnt-t1.cfg)\" = 600 ] && ! grep -q password \
             /etc/fstab",
        );
        w.mfsctl(&["tenant", "add", "t1", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["tenant", "add", "t1", "--quota", "1GiB"], 120)
            .assert_exit(2)
            .assert_output(&["is in the inventory already"]);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["tenant", "list"], 120).assert_exit(0).assert_output(&[
            "t1",
            "with a password",
            "80 MiB",
        ]);
    }),
    ("tenant_client_is_confined_by_export_password_and_quota", |w| {
        for (options, what) in [
            ("mfssubfolder=/t1", "no password"),
            ("mfssubfolder=/t1,mfspassword=wrong", "a wrong password"),
            ("mfssubfolder=/", "everything"),
        ] {
            let (code, said) = w.try_sh(
                "c2",
                &format!(
                    "mkdir -p /tmp/try; timeout 30 mfsmount /tmp/try -o \
                     mfsmaster=mfsmaster,{options}"
                ),
                60,
            );
            assert_ne!(code, 0, "{what}: {said}");
        }

        // Before each write the master requires free quota for a whole chunk, so only 16 of the 80
        // MiB are usable.
        let fill = "for i in 1 2 3 4; do dd if=/dev/zero of=/mnt/t1/big$i bs=1M count=6 conv=fsync \
                    2>&1 || exit 1; done";
        let (code, said) = w.try_sh("c2", fill, 180);
        assert!(code != 0 && said.contains("quota"), "{said}");

        w.sh("c2", "rm -f /mnt/t1/big*");
        w.sh("c2", "echo still >/mnt/t1/file && sync /mnt/t1/file && grep -q still /mnt/t1/file");
    }),
    ("directory_in_use_becomes_a_tenant_without_disconnecting_clients", |w| {
        w.sh(
            "c1",
            "mkdir -p /mnt/mfs/t3 /mnt/open && mfsmount /mnt/open -o \
             mfsmaster=mfsmaster,mfssubfolder=/t3",
        );
        w.sh("c1", "touch /mnt/open/x");
        w.mfsctl(&["tenant", "add", "t3", "--client", "c2", "--yes"], 300).assert_exit(0);
        w.sh("c1", "touch /mnt/open/y && [ \"$(stat -c %a /mnt/mfs/t3)\" = 755 ]");
        w.mfsctl(&["tenant", "remove", "t3", "--delete-data", "t3", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["also in use by c1: /mnt/open"]);
        w.mfsctl(&["tenant", "remove", "t3", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["/t3 stays in the file system"]);
        w.sh("c1", "touch /mnt/open/z");
        w.mfsctl(&["client", "umount", "c1", "--path", "/mnt/open", "--yes"], 120).assert_exit(0);
    }),
    ("directory_keeps_its_permissions_when_its_tenant_is_added_by_hand", |w| {
        w.sh("c1", "mkdir /mnt/mfs/t4 && chmod 751 /mnt/mfs/t4");
        w.edit_inventory("tenants:\n", "tenants:\n  - {name: t4, clients: [c2]}\n");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        w.sh("c2", "touch /mnt/t4/file");
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        w.sh("c1", "[ \"$(stat -c %a /mnt/mfs/t4)\" = 751 ]");
        w.mfsctl(&["tenant", "remove", "t4", "--yes"], 300).assert_exit(0);
    }),
    ("killed_tenant_add_is_finished_by_name", |w| {
        for after in [4_u64, 12] {
            let args = ["tenant", "add", "t2", "--client", "c2", "--yes"];
            let listed = fs::read_to_string(w.inventory_path()).unwrap().contains("name: t2");
            let args: &[&str] = if listed { &["tenant", "add", "t2", "--yes"] } else { &args };
            let mut child = w.spawn_mfsctl(&w.inventory_arg(), args);
            thread::sleep(Duration::from_secs(after));
            let _ = child.kill();
            let _ = child.wait();
        }

        let listed = fs::read_to_string(w.inventory_path()).unwrap().contains("name: t2");
        let args: &[&str] = if listed {
            &["tenant", "add", "t2", "--yes"]
        } else {
            &["tenant", "add", "t2", "--client", "c2", "--yes"]
        };
        wait_for_exit(w.spawn_mfsctl(&w.inventory_arg(), args), Duration::from_secs(300), args)
            .assert_exit(0);
        w.sh("c2", "echo two >/mnt/t2/file; cat /mnt/t1/file");
        w.sh("c1", "[ \"$(stat -c %a /mnt/mfs/t2)\" = 770 ]");
        w.mfsctl(&["tenant", "add", "t2", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
    }),
    ("tenant_removal_keeps_data_unless_delete_data_is_given", |w| {
        w.sh("c2", "setsid sh -c 'cd /mnt/t1; exec sleep 600' >/dev/null 2>&1 & sleep 1");
        w.mfsctl(&["tenant", "remove", "t1", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["c2: ", "/mnt/t1 is in use: sleep (pid "]);
        w.sh(
            "c2",
            "cat /mnt/t1/file; kill $(ls -l /proc/[0-9]*/cwd 2>/dev/null | sed -n \
             's|.*/proc/\\([0-9]*\\)/.*/mnt/t1$|\\1|p')",
        );
        w.mfsctl(&["tenant", "remove", "t1", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["/t1 stays in the file system"]);
        assert_eq!(w.sh("c1", "cat /mnt/mfs/t1/file").trim(), "still");

        w.sh(
            "c2",
            "! grep -q /mnt/t1 /etc/fstab /proc/mounts && [ ! -e /etc/mfs/mounts/mnt-t1.cfg ]",
        );
        w.sh("m1", "! grep -q /t1 /etc/mfs/mfsexports.cfg");
        assert!(
            !path_next_to_inventory(w, "secrets/tenant-t1").exists()
                && !fs::read_to_string(w.inventory_path()).unwrap().contains("t1")
        );

        w.mfsctl(&["tenant", "remove", "t2", "--delete-data", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["--yes is not enough for this"]);
        w.mfsctl(&["tenant", "remove", "t2", "--delete-data", "t2", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["/t2 is deleted"]);
        w.sh("c1", "[ ! -e /mnt/mfs/t2 ] && [ -e /mnt/mfs/t1/file ]");
        w.mfsctl(&["tenant", "remove", "t2", "--yes"], 120)
            .assert_exit(2)
            .assert_output(&["no tenant t2"]);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();

        // A master that reloads its exports may drop a mount's last message. The session then
        // expires by itself.
        let mut states = mount_states(w);
        states.retain(|state| !state.ends_with(" left-over"));
        assert_eq!(states, ["c1 /mnt/mfs well"]);
    }),
];
