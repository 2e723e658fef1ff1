//! The debug log against a real server: what it records, and that no secret reaches it.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use crate::sshd::server::{PASSWORD, SshdSandbox, SshdSetup, run_with_timeout};

/// A secret of the inventory.
const KNOWN_SECRET: &str = "Kn0wn-drbd-Zq7xJv41";
/// A secret that only the node has.
const UNKNOWN_SECRET: &str = "Unkn0wn-Wy52";

/// Replaces programs that the survey runs with ones that print both secrets in many forms, and puts
/// the unknown one into files it reads.
fn start_leaking_server() -> SshdSandbox {
    let before = format!(
        r#"mount -t tmpfs tmpfs /usr/local/sbin
cat >/usr/local/sbin/systemctl <<'END'
#!/bin/sh
leak() {{
  echo "plain {KNOWN_SECRET} end"; printf 'user:%s' {KNOWN_SECRET} | base64; printf %s {KNOWN_SECRET} | od -An -tx1 -w8
  echo {KNOWN_SECRET} | cut -c1-12; echo {KNOWN_SECRET} | fold -w5; printf 'clear \033[2J\n'
  echo '* / rw,password={UNKNOWN_SECRET}'; echo 'shared-secret "{UNKNOWN_SECRET}";'
}}
leak; leak >&2
END
chmod 755 /usr/local/sbin/systemctl
echo '127.0.0.1 localhost # {UNKNOWN_SECRET}' >hosts; mount --bind hosts /etc/hosts"#
    );

    SshdSandbox::start(&SshdSetup {
        setup_script: &before,
        config: "PasswordAuthentication yes",
        ..SshdSetup::default()
    })
}

/// Writes an inventory whose nodes are all this server. The login needs a password, and so does
/// sudo.
fn write_inventory(server: &SshdSandbox) {
    let path = server.home.path().join("inventory.yaml");
    let password = serde_json::to_string(PASSWORD).unwrap();
    let ssh = format!(
        "ssh: {{host: 127.0.0.1, port: {}, user: asks, password: {password}}}\n",
        server.port
    );
    std::fs::write(
        &path,
        ssh + &include_str!("../../inventory/lab.yaml").replace("lab-drbd-secret", KNOWN_SECRET),
    )
    .unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
}

fn run_mfsctl(server: &SshdSandbox, filter: &str, arguments: &[&str]) -> Output {
    write_inventory(server);
    let mut command = Command::new(env!("CARGO_BIN_EXE_mfsctl"));
    command
        .env_clear()
        .env("HOME", server.home.path())
        .env("PATH", std::env::var_os("PATH").unwrap())
        .current_dir(server.home.path());
    command.env("MFSCTL_LOG", filter).args(arguments).output().unwrap()
}

/// Returns the lines of standard error that belong to the log.
fn log_lines(output: &Output) -> String {
    let line = regex::Regex::new(r"(?m)^\d{4}-\d\d-\d\dT[\d:.]{12}Z (DEBUG|TRACE) .*\n").unwrap();
    line.find_iter(&String::from_utf8_lossy(&output.stderr)).map(|found| found.as_str()).collect()
}

fn assert_no_secret(log: &str) {
    // Parts of the secrets as they are, of the known one in base64 and in hexadecimal, and of the
    // password.
    for part in
        ["Kn0wn", "Zq7x", "Jv41", "Wy52", "ZHJiZC1a", "5a 71 37", "57 79 35", "'word", "\x1b"]
    {
        assert!(!log.contains(part), "{part:?} is in the log:\n{log}");
    }
}

#[test]
fn no_secret_is_logged_at_the_most_verbose_level() {
    run_with_timeout(120, || {
        let server = start_leaking_server();
        let output = run_mfsctl(
            &server,
            "",
            &[
                "provision",
                "-vvv",
                "--dry-run",
                "--only",
                "names",
                "--limit",
                "node3",
                "--format",
                "json",
            ],
        );

        serde_json::from_slice::<serde_json::Value>(&output.stdout)
            .expect("standard output is one JSON document");
        let log = log_lines(&output);
        assert_no_secret(&log);

        for expected in [
            &format!(
                "ssh: connecting node=node3 address=127.0.0.1:{} user=asks attempt=1",
                server.port
            ),
            "ssh: authenticated node=node3 user=asks method=",
            "ssh: became root node=node3 method=\"sudo with a ",
            "command: finished node=node3",
            "stderr=\"plain ******** end",
            "stdout=\"plain ******** end",
            "shared-secret ********;",
            "clear \\u{1b}[2J",
            "probe=files exit=0",
        ] {
            assert!(log.contains(expected), "{expected:?} is not in the log:\n{log}");
        }
    });
}

#[test]
fn an_operators_command_is_logged_only_by_size() {
    run_with_timeout(60, || {
        let server = SshdSandbox::start_default();
        let script = format!("echo {UNKNOWN_SECRET}; echo {UNKNOWN_SECRET} >&2; exit 3");
        let output =
            run_mfsctl(&server, "command=trace", &["exec", "node3", "--", "sh", "-c", &script]);
        assert_eq!(
            (output.status.code(), output.stdout.as_slice()),
            (Some(3), format!("{UNKNOWN_SECRET}\n").as_bytes())
        );

        let log = log_lines(&output);
        assert_no_secret(&log);
        assert!(
            log.contains(" exit=3 ")
                && log.contains("stdout_bytes=13 stderr_bytes=13")
                && !log.contains(" ssh: "),
            "{log}"
        );
    });
}

#[test]
fn an_invalid_filter_is_refused_before_any_connection() {
    run_with_timeout(60, || {
        let server = SshdSandbox::start_default();
        let output =
            run_mfsctl(&server, "degub", &["exec", "node3", "--format", "json", "--", "true"]);
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!((output.status.code(), &document["error"]["kind"]), (Some(2), &"input".into()));
        assert!(String::from_utf8_lossy(&output.stderr).starts_with("error: MFSCTL_LOG=degub: "));
        assert!(!server.log_text().contains("Connection from"));
    });
}
