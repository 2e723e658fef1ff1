//! What is shipped: shellcheck, and no surprises in other shells.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use mfsctl::step::takeover::ha;
use sha2::{Digest, Sha256};

fn lint(name: &str, script: &str) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, script).unwrap();
    let out = Command::new("shellcheck").args(["-s", "sh"]).arg(&path).output().expect("shellcheck: install the package shellcheck");
    assert!(out.status.success(), "{name}:\n{}", String::from_utf8_lossy(&out.stdout));
    for shell in ["dash", "bash"] {
        let status = Command::new(shell).arg("-n").arg(&path).stderr(Stdio::inherit()).status().unwrap();
        assert!(status.success(), "{shell} -n {name}");
    }
}

#[test]
fn scripts_are_clean() {
    lint("mfs-ha", ha::SCRIPT);
    lint("mfs-witness", ha::WITNESS_SCRIPT);
    let read = |name: &str| std::fs::read_to_string(format!("playbooks/files/{name}")).unwrap();
    for name in ["mfs-ha-vrrp", "mfs-maintenance"] {
        lint(name, &read(name));
    }
    let (apt, mounted, replace) = (read("apt-lists.sh"), read("mfs-mounted.sh"), read("replace.sh"));
    for file in std::fs::read_dir("playbooks/files").unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        match name.as_str() {
            "install-apt.sh" => lint(&name, &[replace.as_str(), &apt, &read(&name)].concat()),
            "mfs-releases.sh" => lint(&name, &[apt.as_str(), &read(&name)].concat()),
            "fetch.sh" | "install-rpm.sh" | "mfs-adopt.sh" | "mfs-reload-exports.sh" => {
                lint(&name, &[replace.as_str(), &read(&name)].concat())
            }
            "mfs-mount.sh" | "mfs-unmount.sh" => lint(&name, &[mounted.as_str(), &read(&name)].concat()),
            "apt-lists.sh" | "mfs-mounted.sh" | "replace.sh" => {}
            _ if name.ends_with(".sh") => lint(&name, &read(&name)),
            _ => {}
        }
    }
}

/// By the number an older mfsctl knows that a newer one wrote the scripts on a node. UPDATE_DOCS raises it, also where two branches that did
/// so are in conflict.
#[test]
fn scripts_that_changed_are_a_new_generation() {
    let noted = "tests/fixtures/generation.txt";
    let scripts = [ha::SCRIPT, ha::WITNESS_SCRIPT].map(|script| script.strip_suffix(ha::GENERATION).unwrap()).concat();
    let sum: String = Sha256::digest(scripts.as_bytes()).iter().map(|byte| format!("{byte:02x}")).collect();
    let own = ha::GENERATION.lines().map(ha::generation).max().unwrap();
    let before = std::fs::read_to_string(noted).unwrap();
    let now = format!("{own} {sum}\n");
    if before != now && std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write("playbooks/files/generation.sh", format!("# Generation of these scripts: {}\n", own + 1)).unwrap();
        std::fs::write(noted, format!("{} {sum}\n", own + 1)).unwrap();
        return;
    }
    assert_eq!(before, now, "the program or its scripts have changed: run `UPDATE_DOCS=1 cargo test --test shipped generation`");
}

#[test]
fn no_arguments_and_unknown_ones_explain_themselves() {
    let node = crate::sandbox::Node::alone("node1");
    assert_eq!(node.status(&[]), 64);
    assert_eq!(node.status(&["frobnicate"]), 64);
    assert_eq!(node.status(&["notify", "sideways"]), 64);
    assert_eq!(node.status(&["hold", "tomorrow"]), 64);
    assert!(node.tells(&["help"]).contains("restart-master"));
}

#[test]
fn keepalived_hears_of_a_change_at_once_and_else_seldom() {
    let node = crate::sandbox::Node::alone("node1");
    node.fake("sleep", r#"[ ! -e "$S/changes" ] || [ "$(grep -c sleep "$S/calls")" -lt 3 ] || echo 1 >"$S/run/serving""#);
    node.write("run/serving", "0\n");
    let path = format!("{}:{}", node.path("bin").display(), std::env::var("PATH").unwrap());
    let asked = || {
        node.write("calls", "");
        let mut vrrp = Command::new("sh");
        vrrp.args(["playbooks/files/mfs-ha-vrrp", "serving"]).env("PATH", &path).env("S", node.dir.path());
        let status = vrrp.env("MFS_HA_VRRP_RUN", node.path("run")).status().unwrap();
        (status.code(), node.read("calls").lines().count())
    };
    assert_eq!((asked(), asked()), ((Some(1), 0), (Some(1), 17)));
    node.write("changes", "");
    assert_eq!(asked(), (Some(0), 3));
    // Whichever shell is the system's, it waits without a process.
    assert_eq!(node.status(&["prepare"]), 0);
    node.write("calls", "");
    let mut vrrp = Command::new("dash");
    vrrp.args(["playbooks/files/mfs-ha-vrrp", "serving"]).env("PATH", &path).env("S", node.dir.path());
    let mut vrrp = crate::sandbox::Running(vrrp.env("MFS_HA_VRRP_RUN", node.path("run")).spawn().unwrap());
    std::thread::sleep(Duration::from_millis(1500));
    assert!(vrrp.0.try_wait().unwrap().is_none(), "nothing has changed");
    node.write("run/serving", "0\n");
    let begin = Instant::now();
    assert_eq!(vrrp.0.wait().unwrap().code(), Some(1));
    // Without a change it ends after 17 seconds.
    assert!(begin.elapsed() < Duration::from_secs(8) && node.read("calls").is_empty(), "{:?}", begin.elapsed());
}
