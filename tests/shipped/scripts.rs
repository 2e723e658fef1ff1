//! Tests the shell scripts that nodes receive: they pass shellcheck, parse in dash and bash, and
//! carry the right generation number.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use mfsctl::step::ha_agent::installation;
use sha2::{Digest, Sha256};

/// Asserts that `script` passes shellcheck as POSIX shell, and parses in dash and bash.
fn assert_script_is_clean(name: &str, script: &str) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, script).unwrap();
    let out = Command::new("shellcheck")
        .args(["-s", "sh"])
        .arg(&path)
        .output()
        .expect("shellcheck: install the package shellcheck");
    assert!(out.status.success(), "{name}:\n{}", String::from_utf8_lossy(&out.stdout));
    for shell in ["dash", "bash"] {
        let status =
            Command::new(shell).arg("-n").arg(&path).stderr(Stdio::inherit()).status().unwrap();
        assert!(status.success(), "{shell} -n {name}");
    }
}

#[test]
fn all_scripts_pass_shellcheck() {
    assert_script_is_clean("mfs-ha", installation::HA_WRAPPER_SCRIPT);
    assert_script_is_clean("mfs-witness", installation::WITNESS_WRAPPER_SCRIPT);
    let read = |name: &str| std::fs::read_to_string(format!("playbooks/files/{name}")).unwrap();
    for name in ["mfs-ha-vrrp", "mfs-maintenance"] {
        assert_script_is_clean(name, &read(name));
    }

    let apt = read("apt-lists.sh");
    let mounted = read("mfs-mounted.sh");
    let replace = read("replace.sh");
    for file in std::fs::read_dir("playbooks/files").unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        match name.as_str() {
            "install-apt.sh" => {
                assert_script_is_clean(&name, &[replace.as_str(), &apt, &read(&name)].concat())
            }
            "mfs-releases.sh" => {
                assert_script_is_clean(&name, &[apt.as_str(), &read(&name)].concat())
            }
            "mfs-adopt.sh" => {
                let parts = ["examine.sh", "replace.sh", "failover-manager.sh", &name];
                assert_script_is_clean(&name, &parts.map(read).concat())
            }
            "mfs-adopt-baseline.sh" => assert_script_is_clean(
                &name,
                &[read("examine.sh"), replace.clone(), read(&name)].concat(),
            ),
            "mfs-old-master.sh"
            | "mfs-new-master.sh"
            | "mfs-remove-ha.sh"
            | "mfs-reformat.sh"
            | "mfs-source-build.sh" => {
                let parts =
                    ["examine.sh", "replace.sh", "master-pids.sh", "single-master.sh", &name];
                assert_script_is_clean(&name, &parts.map(read).concat())
            }
            "mfs-adopt-move.sh" => {
                assert_script_is_clean(&name, &[read("examine.sh"), read(&name)].concat())
            }
            "fetch.sh" | "install-rpm.sh" | "mfs-reload-exports.sh" => {
                assert_script_is_clean(&name, &[replace.as_str(), &read(&name)].concat())
            }
            "mfs-mount.sh" => {
                let parts = ["mfs-mounted.sh", "mfs-reconnects.sh", &name];
                assert_script_is_clean(&name, &parts.map(read).concat())
            }
            "mfs-unmount.sh" => {
                assert_script_is_clean(&name, &[mounted.as_str(), &read(&name)].concat())
            }
            "apt-lists.sh"
            | "examine.sh"
            | "failover-manager.sh"
            | "mfs-mounted.sh"
            | "mfs-reconnects.sh"
            | "replace.sh"
            | "single-master.sh" => {}
            _ if name.ends_with(".sh") => assert_script_is_clean(&name, &read(&name)),
            _ => {}
        }
    }
}

/// The generation number tells an older mfsctl that a newer one wrote the scripts on a node.
/// `UPDATE_DOCS` raises it, and also resolves a conflict between two branches that both did so.
#[test]
fn scripts_that_changed_are_a_new_generation() {
    let record_path = "tests/fixtures/generation.txt";
    let scripts = [installation::HA_WRAPPER_SCRIPT, installation::WITNESS_WRAPPER_SCRIPT]
        .map(|script| script.strip_suffix(installation::GENERATION_LINE).unwrap())
        .concat();
    let sum: String =
        Sha256::digest(scripts.as_bytes()).iter().map(|byte| format!("{byte:02x}")).collect();
    let generation =
        installation::GENERATION_LINE.lines().map(installation::script_generation).max().unwrap();
    let recorded = std::fs::read_to_string(record_path).unwrap();
    let current = format!("{generation} {sum}\n");

    if recorded != current && std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(
            "playbooks/files/generation.sh",
            format!("# Generation of these scripts: {}\n", generation + 1),
        )
        .unwrap();
        std::fs::write(record_path, format!("{} {sum}\n", generation + 1)).unwrap();
        return;
    }

    assert_eq!(
        recorded, current,
        "the program or its scripts have changed: run `UPDATE_DOCS=1 cargo test --test integration \
         new_generation`"
    );
}

#[test]
fn missing_and_unknown_arguments_are_usage_errors() {
    let node = crate::shipped::sandbox::MasterSandbox::without_witnesses("node1");
    assert_eq!(node.ha_exit_status(&[]), 64);
    assert_eq!(node.ha_exit_status(&["frobnicate"]), 64);
    assert_eq!(node.ha_exit_status(&["notify", "sideways"]), 64);
    assert_eq!(node.ha_exit_status(&["hold", "tomorrow"]), 64);
    assert!(node.ha_stdout(&["help"]).contains("restart-master"));
}

#[test]
fn the_keepalived_check_returns_at_once_on_a_change_and_otherwise_rarely() {
    let node = crate::shipped::sandbox::MasterSandbox::without_witnesses("node1");
    node.fake_program("sleep", r#"[ ! -e "$S/changes" ] || [ "$(grep -c sleep "$S/calls")" -lt 3 ] || echo 1 >"$S/run/serving""#);
    node.write("run/serving", "0\n");
    let path = format!("{}:{}", node.path("bin").display(), std::env::var("PATH").unwrap());
    let run_check = || {
        node.write("calls", "");
        let mut vrrp = Command::new("sh");
        vrrp.args(["playbooks/files/mfs-ha-vrrp", "serving"])
            .env("PATH", &path)
            .env("S", node.dir.path());
        let status = vrrp.env("MFS_HA_VRRP_RUN", node.path("run")).status().unwrap();
        (status.code(), node.read("calls").lines().count())
    };

    assert_eq!((run_check(), run_check()), ((Some(1), 0), (Some(1), 17)));
    node.write("changes", "");
    assert_eq!(run_check(), (Some(0), 3));

    // The script waits without starting a process, whichever shell the system uses.
    assert_eq!(node.ha_exit_status(&["prepare"]), 0);
    node.write("calls", "");
    let mut vrrp = Command::new("dash");
    vrrp.args(["playbooks/files/mfs-ha-vrrp", "serving"])
        .env("PATH", &path)
        .env("S", node.dir.path());

    let mut vrrp = crate::shipped::sandbox::ChildGuard(
        vrrp.env("MFS_HA_VRRP_RUN", node.path("run")).spawn().unwrap(),
    );
    std::thread::sleep(Duration::from_millis(1500));
    assert!(vrrp.0.try_wait().unwrap().is_none(), "nothing has changed");

    node.write("run/serving", "0\n");
    let begin = Instant::now();
    assert_eq!(vrrp.0.wait().unwrap().code(), Some(1));

    // Without a change it ends after 17 seconds.
    assert!(
        begin.elapsed() < Duration::from_secs(8) && node.read("calls").is_empty(),
        "{:?}",
        begin.elapsed()
    );
}
