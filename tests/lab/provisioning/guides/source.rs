//! Adopts a cluster with a single master whose MooseFS was built from source. See [`SCENARIOS`].

use super::cluster::{
    adopt, assert_nothing_is_lost, assert_refused_without_changes, assert_survives_power_cut,
    discover, wait_for_chunkservers, write_archive,
};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::provisioning::source_build::{
    RUNTIME_PACKAGES, assert_daemons_are_packaged, expected_release_note, install_source_build,
};
use crate::provisioning::unmanaged::{
    adopted_inventory_path, install_packages, on_nodes_in_parallel, start_writer,
};

const SERVERS: [&str; 4] = ["m1", "m2", "cs1", "cs2"];
const BROKEN_UNIT: &str = "/etc/systemd/system/moosefs-master.service.d/broken.conf";
/// Prints the user and the directory of the chunkserver.
const PRINT_CHUNKSERVER: &str =
    "pid=$(pidof -s mfschunkserver) && ps -o user= $pid && readlink /proc/$pid/cwd";

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_built_from_source", |w| {
        w.boot_lab();
        on_nodes_in_parallel(&[&SERVERS[..], &["cl1"]].concat(), |node| {
            install_packages(w, node, RUNTIME_PACKAGES);
            install_source_build(w, node);
        });

        SERVERS.iter().for_each(|node| start(w, node));
        wait_for_chunkservers(w, 2);
        start(w, "cl1");
        write_archive(w, "archive");
        start_writer(w, "cl1", "/mnt/mfs");
    }),
    ("inventory_has_what_the_builds_files_say", |w| {
        assert_eq!(discover(w), []);

        let inventory = std::fs::read_to_string(adopted_inventory_path(w)).unwrap();
        for text in ["172.16.7.0/24", "topology:", "/mfs-chunks", "mfsioretries=77"] {
            assert!(inventory.contains(text), "{text} is missing:\n{inventory}");
        }
    }),
    ("node_without_a_fitting_package_is_refused", |w| {
        w.sh("cs2", "mv /etc/apt/sources.list.d/moosefs.list /root/");
        assert_refused_without_changes(w, "cs2 is offered no MooseFS");
        w.sh("cs2", "mv /root/moosefs.list /etc/apt/sources.list.d/");
    }),
    ("dry_run_names_the_change_of_version", |w| {
        adopt(w, &["--dry-run"]).assert_exit(0).assert_output(&[&expected_release_note(w, "m1")]);
        w.sh("m1", "! dpkg -s moosefs-master");
    }),
    ("old_program_serves_again_if_the_packaged_master_fails", |w| {
        let settings = r"'[Service]\nExecStart=\nExecStart=/bin/false\n'";
        w.sh(
            "m1",
            &format!("mkdir -p $(dirname {BROKEN_UNIT}) && printf {settings} >{BROKEN_UNIT}"),
        );

        let run = adopt(w, &[]).assert_output(&["the old program serves again"]);

        assert_ne!(run.code, Some(0));
        w.sh("m1", &format!("rm {BROKEN_UNIT} && systemctl daemon-reload"));
        wait_for_chunkservers(w, 2);
        write_archive(w, "after-fallback");
    }),
    ("cluster_is_adopted_while_the_client_writes", |w| {
        let chunkservers = || ["cs1", "cs2"].map(|node| w.sh(node, PRINT_CHUNKSERVER));
        let before = chunkservers();

        adopt(w, &[]).assert_exit(0);

        assert_daemons_are_packaged(w, &SERVERS);
        assert_eq!(chunkservers(), before);
        w.sh("m2", "! systemctl -q is-enabled metalogger");
    }),
    ("cluster_survives_a_power_cut_of_the_active_master", |w| {
        assert_survives_power_cut(w);
        assert_nothing_is_lost(w);
    }),
    ("chunkserver_and_client_return_after_a_reboot", |w| {
        for node in ["cs1", "cl1"] {
            w.sh(node, "sync");
            w.lab().cut_power(node).unwrap();
            w.lab().boot(node).unwrap();
        }

        w.wait_until("cs1", "systemctl -q is-active moosefs-chunkserver", 60);
        assert_daemons_are_packaged(w, &["cs1"]);
        w.wait_until("cl1", "sha256sum -c --quiet /root/archive.sha256", 120);
        w.sh("cl1", "[ /proc/$(pidof -s mfsmount)/exe -ef /usr/bin/mfsmount ]");
    }),
];

fn start(w: &LabWorld, node: &str) {
    let (code, output) =
        w.try_sh_with_input(node, &format!("sh -s {node}"), include_bytes!("source.sh"), 120);
    assert_eq!(code, 0, "{node}: {output}");
}
