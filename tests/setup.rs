//! Tests `scripts/setup`, the first step of `make install`, on a computer without Rust. The
//! installers are stubs that only record their calls.

use std::fs;
use std::process::Command;

/// apt translates its output, which the script parses.
#[test]
fn rust_is_installed_whatever_the_language() {
    let dir = tempfile::tempdir().unwrap();
    let policy = r#"if [ "${LC_ALL-}" = C ]; then echo "  Candidate: 1.27"; else echo "  Installationskandidat: 1.27"; fi"#;
    let note = r#"echo "${0##*/} $*" >>"${0%/*}/done""#;
    let programs = [
        ("dpkg-query", "printf installed"),
        ("rustc", "exit 1"),
        ("sudo", r#""$@""#),
        ("apt-cache", policy),
        ("apt-get", note),
        ("rustup", note),
    ];

    for (name, body) in programs {
        let path = dir.path().join(name);
        fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
        test_executable::make_executable(&path);
    }

    let path = format!("{}:/usr/bin:/bin", dir.path().display());
    let output = Command::new("sh")
        .args(["scripts/setup", "build"])
        .env("PATH", path)
        .env("LC_ALL", "de_DE.UTF-8")
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let done = fs::read_to_string(dir.path().join("done")).unwrap();
    assert_eq!(done, "apt-get -q -y install rustup\nrustup default stable\n");
}

/// sudo-rs keeps only the variables that `--preserve-env=` names.
#[test]
fn a_script_keeps_its_environment_under_sudo_rs() {
    let dir = tempfile::tempdir().unwrap();
    let sudo = dir.path().join("sudo");
    let script = r#"#!/bin/sh
case $1 in --preserve-env=*,LAB,* | --preserve-env=LAB,* | --preserve-env=*,LAB) kept=$LAB ;; esac
shift
exec env -i "LAB=${kept-}" HOME=/root "$@"
"#;
    fs::write(&sudo, script).unwrap();
    test_executable::make_executable(&sudo);

    let output = Command::new("scripts/as-root")
        .args(["sh", "-c", "echo \"$LAB $HOME\""])
        .env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()))
        .envs([("LAB", "a,b"), ("HOME", "/home/user")])
        .output()
        .unwrap();

    assert_eq!(String::from_utf8_lossy(&output.stdout), "a,b /home/user\n");
}
