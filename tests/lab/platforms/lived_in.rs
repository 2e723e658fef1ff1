//! Tests a cluster on machines with the quirks of long-used servers. `crates/lab/src/lived_in.rs`
//! lists the quirks of each machine.

use std::fs;
use std::time::Duration;

use lab::overlay_path;

use crate::LabScenario;
use crate::harness::{LabWorld, replace_in_file, wait_for_exit};
use crate::monitoring::doctor::wait_until_only_findings;
use crate::monitoring::remedies::apply_remedy;

const PROVISION: &[&str] = &["provision", "--yes"];
const NODES: [&str; 6] = ["m1", "m2", "cs1", "cs2", "cl1", "cl2"];
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1200;
const VERIFY_CHECKSUM: &str =
    "echo 1 >/proc/sys/vm/drop_caches && cd /mnt/mfs && sha256sum -c /root/sum";

pub const SCENARIOS: &[LabScenario] = &[
    ("machines_have_their_quirks", |w| {
        w.boot_lab_with(&["--lived-in"]);
        for (node, line) in [
            ("m1", "sudo -iu admin true | grep -q Welcome; [ \"$(hostname)\" = m1 ]"),
            ("m2", "getent passwd root | grep -q fish$"),
            (
                "cs1",
                "getent passwd root | grep -q tcsh$ && [ \"$(hostname)\" = cs1.storage.example ]",
            ),
            ("cs2", "lsblk -nro TYPE /dev/mapper/mpatha | grep -qx mpath"),
            ("cl1", "[ \"$(hostname)\" = cl1.storage.example ]"),
            (
                "cl2",
                "systemctl -q is-active keepalived && ls /nowhere 2>&1 | grep -q 'Datei oder \
                 Verzeichnis'",
            ),
        ] {
            w.sh(node, line);
        }
    }),
    ("provision_makes_the_cluster_and_then_finds_nothing_to_do", |w| {
        // Leftover data is protected until the operator allows overwriting it. Only the refusal of
        // a master stops the other nodes.
        w.mfsctl(PROVISION, 400).assert_exit(3).assert_output(&[
            "m1:/dev/ubdb",
            "m2:/dev/ubdb",
            "--overwrite",
            "nothing was changed",
        ]);

        let ran = w
            .mfsctl(
                &[PROVISION, &["--overwrite", "m1:/dev/ubdb", "--overwrite", "m2:/dev/ubdb"]]
                    .concat(),
                TIMEOUT_SECS,
            )
            .assert_exit(4)
            .assert_output(&["not finished on cs1\n", "--overwrite cs1:/dev/ubdb"]);
        println!("  provisioned all nodes except cs1 in {:.0} s", ran.elapsed.as_secs_f64());
        w.mfsctl(&[PROVISION, &["--overwrite", "cs1:/dev/ubdb"]].concat(), TIMEOUT_SECS)
            .assert_exit(0);
        w.mfsctl(PROVISION, 400).assert_exit(0).assert_nothing_to_do();
        w.sh(
            "cl1",
            "head -c 4M /dev/urandom >/mnt/mfs/data && sync /mnt/mfs/data && cd /mnt/mfs && \
             sha256sum data >/root/sum",
        );
        w.sh("cl1", "echo seen >/mnt/mfs/word && sync /mnt/mfs/word");
        w.wait_until("cl2", "grep -q seen /mnt/mfs/word", 60);

        // The rest of these files must be preserved byte for byte.
        for node in NODES {
            w.sh(
                node,
                "LC_ALL=C grep -qaP '^# GBK \\xb4\\xe6\\xb4\\xa2' /etc/fstab && grep -q \
                 'mfsmaster' /etc/hosts",
            );
        }
    }),
    ("a_command_runs_on_every_login", |w| {
        // Despite root's shell and greeting and the admin's sudo, the output and the exit status
        // are those of the command.
        let said = w.mfsctl(&["exec", "--", "sh", "-c", "id -u; exit 0"], 120).assert_exit(0);
        let answers: Vec<&str> =
            said.stdout.lines().filter(|l| l.trim_end().ends_with('0')).collect();
        assert_eq!(answers.len(), NODES.len(), "{}", said.stdout);
        w.mfsctl(&["exec", "m1,m2", "--", "sh", "-c", "exit 7"], 120).assert_exit(7);
        w.mfsctl(&["ssh", "m2", "--", "cat", "/proc/sys/kernel/hostname"], 60)
            .assert_exit(0)
            .assert_output(&["m2"]);
    }),
    ("an_inventory_is_made_from_addresses_alone", |w| {
        let home = w.state_dir().parent().unwrap().to_owned();
        let file = home.join("new.yaml").display().to_string();
        let machines = ["admin@172.16.7.41", "172.16.7.42", "172.16.7.43", "172.16.7.44"];

        // Run inside the lab's network like an operator, with only the addresses and ssh's own
        // settings. No disk is empty any more, so the masters' disk is named.
        let init =
            [&["inventory", "init", "--vip", "172.16.7.47", "--disk", "/dev/ubdb"], &machines[..]]
                .concat();
        wait_for_exit(
            w.spawn_mfsctl_in_lab_network(&home, "", &file, &init),
            Duration::from_secs(120),
            &init,
        )
        .assert_exit(0);
        w.mfsctl_with_inventory(&file, &["inventory", "check"], 30).assert_exit(0);

        let made = fs::read_to_string(file).unwrap();
        assert!(machines[1..].iter().all(|m| made.contains(m)), "{made}");
    }),
    ("cloned_chunkserver_gets_its_own_id", |w| {
        const FILE: &str = "/var/lib/mfs/chunkserverid.mfs";
        let number = |w: &LabWorld, node| w.sh(node, &format!("od -An -tx1 {FILE}"));
        let copy = w.sh("cs1", &format!("base64 -w 0 {FILE}"));

        // This version of mfsmaster gives a clone that it has seen before its own id back. Other
        // versions reject the clone.
        w.sh(
            "cs2",
            &format!(
                "systemctl stop moosefs-chunkserver; echo {copy} | base64 -d | tee /root/copy \
                 >{FILE}"
            ),
        );
        apply_remedy(w, "chunkserver-cloned");
        w.wait_until("cs2", &format!("! cmp -s /root/copy {FILE}"), 120);
        assert_ne!(number(w, "cs1"), number(w, "cs2"));
        w.wait_until("cl1", VERIFY_CHECKSUM, 120);
    }),
    ("switchover_succeeds", |w| {
        let before = master_with_vip(w);
        w.mfsctl(&["failover", "--yes"], 600).assert_exit(0);
        assert_ne!(master_with_vip(w), before);
        w.sh("cl1", VERIFY_CHECKSUM);
    }),
    ("a_power_cut_is_survived_and_healed", |w| {
        let (down, other) = if master_with_vip(w) == "m1" { ("m1", "m2") } else { ("m2", "m1") };
        w.lab().cut_power(down).unwrap();
        w.wait_until(other, "ip -o -4 addr | grep -q 172.16.7.47", 120);
        w.wait_until("cl1", VERIFY_CHECKSUM, 120);
        w.lab().boot(down).unwrap();
        w.wait_until(other, "drbdadm dstate all | grep -qx UpToDate/UpToDate", 300);
        wait_until_only_findings(w, &["witnesses-few", "security-fixes-missing"]);
    }),
    ("reboot_leaves_nothing_to_provision", |w| {
        // At boot, cloud-init rewrites the host names and device mapper recreates its disk.
        w.lab().reboot("cs2").unwrap();
        w.wait_until("cs2", "grep -q ' /mnt/mfs1 ' /proc/mounts && pgrep -x mfschunkserver", 120);
        w.mfsctl(PROVISION, 600).assert_exit(0).assert_nothing_to_do();
        w.wait_until("cl1", VERIFY_CHECKSUM, 60);
    }),
    ("the_next_release_is_installed", |w| {
        replace_in_file(&overlay_path(&w.name), "components: [main]", "components: [main, next]");
        w.mfsctl(PROVISION, 600).assert_exit(0);
        w.mfsctl(&["upgrade", "all", "--yes"], 2 * TIMEOUT_SECS).assert_exit(0);
        for node in NODES {
            assert_eq!(
                w.sh(node, "dpkg-query -W -f '${Version}\\n' 'moosefs-*' | sort -u").trim(),
                "3.0.118-1",
                "{node}"
            );
        }
        w.wait_until("cl1", VERIFY_CHECKSUM, 60);
        w.mfsctl(PROVISION, 600).assert_exit(0).assert_nothing_to_do();
    }),
];

/// Returns the master that has the virtual IP.
fn master_with_vip(w: &LabWorld) -> &'static str {
    let has_vip = |node: &&str| w.try_sh(node, "ip -o -4 addr | grep -q 172.16.7.47", 30).0 == 0;
    ["m1", "m2"].into_iter().find(has_vip).expect("a master has the virtual address")
}
