//! Runs `make test-hosts` against a lab's bare machines, which it reaches only by SSH.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use mfsctl::inventory::{LoadOptions, load_inventory};

use crate::LabScenario;
use crate::harness::{LabWorld, MfsctlRun};

const VIP: &str = "10.0.1.10";
const THREE_MACHINES: &str = "10.0.1.11 10.0.1.12 10.0.1.13";
const FOUR_MACHINES_WITH_SUDO: &str =
    "admin@10.0.1.11 admin@10.0.1.12 admin@10.0.1.13 admin@10.0.1.14";
const TIMEOUT_SECS: u64 = 2400;
/// Prints a digest of the machine's boot, its files and the beginning of its spare disks.
const PRINT_STATE: &str = "{ cat /proc/sys/kernel/random/boot_id; head -qc 1M /dev/ubd[b-z]
find /etc /root /srv /usr/local /var/lib -xdev -type f -printf '%p %s %T@\\n' | sort; } | sha256sum";

/// The group's variant is the Debian release.
pub const SETUP: &[LabScenario] = &[("bare_machines_boot", |w| {
    w.boot_lab_with(&["--suite", w.variant]);
    w.use_distribution_repository();
})];

pub const REFUSAL_SCENARIOS: &[LabScenario] = &[
    ("two_machines_are_too_few", |w| {
        run_test_hosts(w, "too-few", "10.0.1.11 10.0.1.12", VIP)
            .assert_output(&["at least 3 machines are needed, not 2", "Error 2"]);
    }),
    ("machines_that_hold_data_are_refused_and_not_changed", |w| {
        w.sh("alpha", "mkdir /var/lib/mfs && echo precious >/var/lib/mfs/metadata.mfs.back");
        w.sh("bravo", "echo precious >/srv/file");
        w.sh("charlie", "mkfs.ext4 -q /dev/ubdb");
        let read_states = || ["alpha", "bravo", "charlie"].map(|node| w.sh(node, PRINT_STATE));
        let states_before = read_states();

        let run = run_test_hosts(w, "refused", THREE_MACHINES, VIP).assert_output(&[
            "make test-hosts: refused, nothing was changed",
            "m1: /var/lib/mfs has files",
            "m2: /srv has files",
            "cs: /dev/ubdb is not an empty disk: ext4",
            "| inventory init | not run |",
            "Error 3",
        ]);

        assert_eq!(read_states(), states_before);
        assert_report_is_anonymous(w, "refused", &run);
        w.sh("alpha", "rm -r /var/lib/mfs");
        w.sh("bravo", "rm /srv/file");
        w.sh("charlie", "blkdiscard -fz /dev/ubdb");
    }),
    ("a_machine_that_cannot_be_inspected_is_refused", |w| {
        let run = run_test_hosts(w, "unreachable", "10.0.1.11 10.0.1.12 10.0.1.99", VIP)
            .assert_output(&["cs cannot be inspected", "| inventory init | not run |", "Error 3"]);

        assert_report_is_anonymous(w, "unreachable", &run);
    }),
    ("a_failed_step_ends_with_a_report", |w| {
        let address_of_delta = "10.0.1.14";
        let run = run_test_hosts(w, "failed", THREE_MACHINES, address_of_delta).assert_output(&[
            "make test-hosts: FAILED",
            "| inventory init | FAILED |",
            "| provision | not run |",
            "Error 1",
        ]);

        let report = assert_report_is_anonymous(w, "failed", &run);
        assert!(report.contains("virtual-ip"), "the cause is missing:\n{report}");
    }),
];

pub const THREE_MACHINE_SCENARIOS: &[LabScenario] =
    &[("three_machines_pass", |w| assert_test_hosts_passes(w, THREE_MACHINES))];

pub const FOUR_MACHINE_SCENARIOS: &[LabScenario] =
    &[("four_machines_pass_with_sudo", |w| assert_test_hosts_passes(w, FOUR_MACHINES_WITH_SUDO))];

#[track_caller]
fn assert_test_hosts_passes(w: &LabWorld, hosts: &str) {
    let run = run_test_hosts(w, "passed", hosts, VIP)
        .assert_exit(0)
        .assert_output(&["make test-hosts: passed", "| remove-cluster | passed |"]);
    let report = assert_report_is_anonymous(w, "passed", &run);
    println!("{report}");

    let inventory = output_dir(w, "passed").join("inventory.yaml");
    let secrets = load_inventory(&inventory, &LoadOptions::default()).unwrap().cluster.secrets();
    assert!(!secrets.is_empty());
    for secret in secrets {
        assert!(!run.stdout.contains(secret.expose()), "the output has a secret");
    }
    for node in ["alpha", "bravo", "charlie"] {
        w.sh(node, "command -v mfschunkserver");
        assert_eq!(w.sh(node, "wipefs /dev/ubd[b-z]"), "", "{node}");
    }
}

/// Runs `make test-hosts` like a user in the lab's network. It uses this test program, and so
/// builds nothing.
fn run_test_hosts(w: &LabWorld, run_name: &str, hosts: &str, vip: &str) -> MfsctlRun {
    let variables = [
        format!("HOSTS={hosts}"),
        format!("VIP={vip}"),
        format!("OUT={}", output_dir(w, run_name).display()),
        format!("MFSCTL_TEST_RUNNER=/proc/{}/exe", std::process::id()),
        format!("RUSTC={}", rustc_path()),
    ];
    let mut argv = vec!["env", "LC_ALL=C", "make", "--no-print-directory", "test-hosts"];
    argv.extend(variables.iter().map(String::as_str));

    w.run_in_lab_network(&w.state_dir().join("home"), &argv, TIMEOUT_SECS)
}

/// Returns the compiler for the recorder. rustup would not find it under the test's home directory.
fn rustc_path() -> String {
    let sysroot = Command::new("rustc").args(["--print", "sysroot"]).output().unwrap().stdout;
    format!("{}/bin/rustc", String::from_utf8(sysroot).unwrap().trim())
}

fn output_dir(w: &LabWorld, run_name: &str) -> PathBuf {
    w.state_dir().join(run_name)
}

/// Asserts that the output ends with the saved report, and that this names no machine. Returns the
/// report.
#[track_caller]
fn assert_report_is_anonymous(w: &LabWorld, run_name: &str, run: &MfsctlRun) -> String {
    let report = fs::read_to_string(output_dir(w, run_name).join("report.md")).unwrap();
    assert!(run.stdout.trim_end().ends_with(report.trim_end()), "{}", run.stdout);

    for private in ["10.0.1.", "alpha", "bravo", "charlie", "admin@"] {
        assert!(!report.contains(private), "the report has {private}:\n{report}");
    }
    report
}
