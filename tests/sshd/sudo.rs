//! Tests how the transport becomes root through a real sudo.

use std::time::Duration;

use remote::{CommandExit, CommandRequest, ConnectionTarget, Connector, RemoteError, Transport};

use crate::sshd::server::{
    OTHER_PASSWORD, OTHER_PASSWORD_HASH, PASSWORD, SshdSandbox, SshdSetup, expect_connect_error,
    run_with_timeout,
};

/// Returns the reason of a sudo error, and asserts that it has a hint. Panics on any other error.
fn sudo_failure_reason(error: RemoteError) -> String {
    let hint = error.hint().unwrap();
    assert!(hint.contains("visudo") || hint.starts_with("install sudo"), "{hint}");
    match error {
        RemoteError::Sudo { reason, .. } => reason.to_string(),
        other => panic!("{other}"),
    }
}

/// Asserts that commands run as root, and that everything they rely on survives sudo: arguments,
/// input, outputs, exit statuses, deadlines and held commands.
fn assert_root_commands_work(mut node: Box<dyn Transport>) {
    assert_eq!(node.run(&CommandRequest::new(["id", "-u"])).unwrap().stdout_text(), "0\n");
    let output = node.run(&CommandRequest::script("echo out; echo err >&2; exit 7")).unwrap();
    assert_eq!(
        (output.stdout_text().as_str(), output.stderr_text().as_str(), output.exit),
        ("out\n", "err\n", CommandExit::Code(7))
    );

    let odd =
        node.run(&CommandRequest::new(["printf", "%s|", "a b", "", "'", "$x", "a\nb"])).unwrap();
    assert_eq!(odd.stdout_text(), "a b||'|$x|a\nb|");
    let input: Vec<u8> = (0..2_000_000_u32).map(|n| n.to_le_bytes()[0]).collect();
    let echoed =
        node.run(&CommandRequest { stdin: input.clone(), ..CommandRequest::new(["cat"]) }).unwrap();
    assert!(echoed.stdout == input, "{} of {} bytes", echoed.stdout.len(), input.len());

    // The command is longer than an SSH packet. Its arguments still arrive unchanged, and the input
    // after them.
    for length in [31_000, 34_700, 100_000] {
        let long = format!("'ä$x\n{}", "y".repeat(length));
        let request = CommandRequest {
            stdin: b"input".to_vec(),
            ..CommandRequest::new(["sh", "-c", "printf %s \"$1\"; cat", "sh", &long])
        };
        assert!(node.run(&request).unwrap().stdout_text() == format!("{long}input"), "{length}");
    }

    let empty = node.run(&CommandRequest::new(["wc", "-c"])).unwrap();
    assert_eq!(empty.stdout_text().trim(), "0", "nothing but the command's own input may arrive");
    let killed =
        node.run(&CommandRequest::new(["sh", "-c", "ulimit -c 0; kill -SEGV $$"])).unwrap();
    assert_ne!(killed.exit, CommandExit::Code(0));

    let late = CommandRequest::new(["sleep", "65"]).with_timeout(Duration::from_secs(1));
    assert!(matches!(node.run(&late), Err(RemoteError::Timeout { .. })));
    let long = format!("id -u; cat >/dev/null # {}", "y".repeat(50_000));
    assert_eq!(node.start_held_command(&CommandRequest::new(["sh", "-c", &long])).unwrap(), "0");

    node.send_line("hello").unwrap();
    assert!(node.run(&CommandRequest::new(["true"])).unwrap().success());
}

#[test]
fn a_login_as_root_works() {
    run_with_timeout(30, || assert_root_commands_work(SshdSandbox::start_default().connect()));
}

#[test]
fn sudo_without_password_works() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        assert_root_commands_work(server.connector().connect(&server.target_as("free")).unwrap());
    });
}

#[test]
fn sudo_works_with_a_configured_or_prompted_password() {
    run_with_timeout(40, || {
        let server = SshdSandbox::start_default();
        let given =
            ConnectionTarget { sudo_password: Some(PASSWORD.into()), ..server.target_as("asks") };
        assert_root_commands_work(server.connector().connect(&given).unwrap());

        let (connector, prompts) = server.connector_with_answers(&["wrong", PASSWORD]);
        for _ in 0..2 {
            let mut node = connector.connect(&server.target_as("asks")).unwrap();
            assert_eq!(node.run(&CommandRequest::new(["id", "-u"])).unwrap().stdout_text(), "0\n");
        }

        assert_eq!(prompts.prompt_count(), 2);
        assert_eq!(prompts.questions.lock().unwrap()[0], "sudo password of asks");
        // The login password is tried for sudo, and need not be the right one.
        let login = |password: &str| ConnectionTarget {
            password: Some(password.into()),
            ..server.target_as("asks")
        };
        server.connector().connect(&login(PASSWORD)).unwrap();

        let (connector, prompts) = server.connector_with_answers(&[PASSWORD]);
        connector.connect(&login("wrong")).unwrap();
        assert_eq!(prompts.prompt_count(), 1);
    });
}

/// Otherwise a command that polls the nodes would keep the account locked.
#[test]
fn a_wrong_sudo_password_is_not_tried_again_at_once() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let connector = server.connector();
        let given = ConnectionTarget {
            sudo_password: Some(OTHER_PASSWORD.into()),
            ..server.target_as("asks")
        };
        assert_eq!(
            sudo_failure_reason(expect_connect_error(&connector, &given)),
            "wrong sudo password"
        );

        let change = format!(
            "sed 's,^asks:[^:]*,asks:{OTHER_PASSWORD_HASH},' /etc/shadow >/run/changed; cat \
             /run/changed >/etc/shadow"
        );
        assert!(
            server.connect().run(&CommandRequest::new(["sh", "-c", &change])).unwrap().success()
        );
        assert_eq!(
            sudo_failure_reason(expect_connect_error(&connector, &given)),
            "wrong sudo password",
            "now it would be right"
        );
        server.connector().connect(&given).unwrap();
    });
}

#[test]
fn the_sudo_password_is_invisible_to_processes_and_never_becomes_input() {
    run_with_timeout(30, || {
        // If the user suddenly needs no password, sudo leaves the password in stdin.
        let server = SshdSandbox::start(&SshdSetup {
            setup_script: "echo 'asks ALL=(ALL) NOPASSWD: /usr/bin/true' >>sudoers",
            ..SshdSetup::default()
        });
        let given =
            ConnectionTarget { sudo_password: Some(PASSWORD.into()), ..server.target_as("asks") };
        let mut node = server.connector().connect(&given).unwrap();
        let all = node
            .run(&CommandRequest::new([
                "sh",
                "-c",
                "cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ | tr '\\0' '\\n'",
            ]))
            .unwrap();

        assert!(all.stdout_text().contains("sudo") && !all.stdout_text().contains(PASSWORD));
        let sudoers = "printf 'root ALL=(ALL) ALL\\nasks ALL=(ALL) NOPASSWD: ALL\\n' >/etc/sudoers";
        assert!(node.run(&CommandRequest::new(["sh", "-c", sudoers])).unwrap().success());
        let output = node
            .run(&CommandRequest { stdin: b"own".to_vec(), ..CommandRequest::new(["cat"]) })
            .unwrap();
        assert_eq!(output.stdout_text(), "own");
    });
}

/// sudo's cached credentials would expire in the middle of a run.
#[test]
fn the_password_is_required_even_if_sudo_has_cached_credentials() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start(&SshdSetup {
            setup_script: "echo 'Defaults timestamp_type=global' >>sudoers",
            ..SshdSetup::default()
        });
        let gives = CommandRequest::new(["su", "asks", "-c", "sudo -S true; sudo -n true"]);
        let output = server
            .connect()
            .run(&CommandRequest { stdin: format!("{PASSWORD}\n").into_bytes(), ..gives })
            .unwrap();
        assert!(output.success(), "{}", output.stderr_text());
        assert!(
            sudo_failure_reason(expect_connect_error(
                &server.connector(),
                &server.target_as("asks")
            ))
            .contains("no terminal to ask on")
        );
    });
}

#[test]
fn sudo_rights_revoked_during_a_session_are_reported_as_a_sudo_error() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let mut node = server.connector().connect(&server.target_as("free")).unwrap();
        let sudoers = "printf 'root ALL=(ALL) ALL\\nfree ALL=(ALL) ALL\\n' >/etc/sudoers";
        assert!(node.run(&CommandRequest::new(["sh", "-c", sudoers])).unwrap().success());
        assert!(
            sudo_failure_reason(node.run(&CommandRequest::new(["true"])).unwrap_err())
                .contains("required")
        );
    });
}

#[test]
fn each_sudo_refusal_has_its_own_message() {
    run_with_timeout(40, || {
        let server = SshdSandbox::start_default();
        let with = |user: &str, password: &str| ConnectionTarget {
            sudo_password: Some(password.into()),
            ..server.target_as(user)
        };
        let connector = server.connector();
        assert_eq!(
            sudo_failure_reason(expect_connect_error(&connector, &with("asks", "wrong"))),
            "wrong sudo password"
        );
        assert!(
            sudo_failure_reason(expect_connect_error(&connector, &with("denied", PASSWORD)))
                .contains("not in the sudoers file")
        );
        assert!(
            sudo_failure_reason(expect_connect_error(&connector, &server.target_as("asks")))
                .contains("no terminal to ask on")
        );
        assert!(
            sudo_failure_reason(expect_connect_error(&connector, &server.target_as("tty")))
                .contains("requiretty")
        );

        let noexec = SshdSandbox::start(&SshdSetup {
            setup_script: "echo 'Defaults noexec' >>sudoers",
            ..SshdSetup::default()
        });
        for target in [noexec.target_as("free"), with("asks", PASSWORD)] {
            let target = ConnectionTarget { port: Some(noexec.port), ..target };
            assert!(
                sudo_failure_reason(expect_connect_error(&noexec.connector(), &target))
                    .contains("noexec")
            );
        }

        let without = SshdSandbox::start(&SshdSetup {
            setup_script: "mount --bind /dev/null /usr/bin/sudo",
            ..SshdSetup::default()
        });
        assert_eq!(
            sudo_failure_reason(expect_connect_error(
                &without.connector(),
                &without.target_as("free")
            )),
            "sudo is not installed"
        );

        let no_shell = SshdSandbox::start(&SshdSetup {
            setup_script: "sed '/^free:/s,/bin/sh,/bin/false,' passwd >changed; cat changed \
                           >passwd",
            ..SshdSetup::default()
        });
        assert!(matches!(
            expect_connect_error(&no_shell.connector(), &no_shell.target_as("free")),
            RemoteError::Shell { .. }
        ));
    });
}
