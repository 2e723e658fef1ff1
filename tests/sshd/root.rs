//! Becoming root through a real sudo.

use std::time::Duration;

use mfsctl::remote::{Connect, Exit, RemoteError, Request, Target, Transport};

use crate::server::{OTHER, OTHER_HASH, PASSWORD, Plan, Server, guard, refused};

fn reason(error: RemoteError) -> String {
    let hint = error.hint().unwrap();
    assert!(hint.contains("visudo") || hint.starts_with("install sudo"), "{hint}");
    match error {
        RemoteError::Sudo { reason, .. } => reason.to_string(),
        other => panic!("{other}"),
    }
}

/// Everything a command relies on has to survive sudo.
fn works(mut node: Box<dyn Transport>) {
    assert_eq!(node.run(&Request::new(["id", "-u"])).unwrap().text(), "0\n");
    let output = node.run(&Request::script("echo out; echo err >&2; exit 7")).unwrap();
    assert_eq!((output.text().as_str(), output.error_text().as_str(), output.exit), ("out\n", "err\n", Exit::Code(7)));
    let odd = node.run(&Request::new(["printf", "%s|", "a b", "", "'", "$x", "a\nb"])).unwrap();
    assert_eq!(odd.text(), "a b||'|$x|a\nb|");
    let input: Vec<u8> = (0..2_000_000_u32).map(|n| n.to_le_bytes()[0]).collect();
    let echoed = node.run(&Request { stdin: input.clone(), ..Request::new(["cat"]) }).unwrap();
    assert!(echoed.stdout == input, "{} of {} bytes", echoed.stdout.len(), input.len());
    // Longer than a packet: the words still arrive as they are, and the input after them.
    for length in [31_000, 34_700, 100_000] {
        let long = format!("'ä$x\n{}", "y".repeat(length));
        let request = Request { stdin: b"input".to_vec(), ..Request::new(["sh", "-c", "printf %s \"$1\"; cat", "sh", &long]) };
        assert!(node.run(&request).unwrap().text() == format!("{long}input"), "{length}");
    }
    let empty = node.run(&Request::new(["wc", "-c"])).unwrap();
    assert_eq!(empty.text().trim(), "0", "nothing but the command's own input may arrive");
    let killed = node.run(&Request::new(["sh", "-c", "ulimit -c 0; kill -SEGV $$"])).unwrap();
    assert_ne!(killed.exit, Exit::Code(0));
    let late = Request::new(["sleep", "65"]).within(Duration::from_secs(1));
    assert!(matches!(node.run(&late), Err(RemoteError::Timeout { .. })));
    let long = format!("id -u; cat >/dev/null # {}", "y".repeat(50_000));
    assert_eq!(node.hold(&Request::new(["sh", "-c", &long])).unwrap(), "0");
    node.send_line("hello").unwrap();
    assert!(node.run(&Request::new(["true"])).unwrap().success());
}

#[test]
fn a_login_as_root_works() {
    guard(30, || works(Server::plain().connect()));
}

#[test]
fn sudo_without_password_works() {
    guard(30, || {
        let server = Server::plain();
        works(server.connector().connect(&server.target_as("free")).unwrap());
    });
}

#[test]
fn sudo_with_password_works_given_or_asked() {
    guard(40, || {
        let server = Server::plain();
        let given = Target { sudo_password: Some(PASSWORD.into()), ..server.target_as("asks") };
        works(server.connector().connect(&given).unwrap());
        let (connector, prompts) = server.asking(&["wrong", PASSWORD]);
        for _ in 0..2 {
            let mut node = connector.connect(&server.target_as("asks")).unwrap();
            assert_eq!(node.run(&Request::new(["id", "-u"])).unwrap().text(), "0\n");
        }
        assert_eq!(prompts.asked(), 2);
        assert_eq!(prompts.questions.lock().unwrap()[0], "sudo password of asks");
        // The password of the login is tried, and need not be the right one.
        let login = |password: &str| Target { password: Some(password.into()), ..server.target_as("asks") };
        server.connector().connect(&login(PASSWORD)).unwrap();
        let (connector, prompts) = server.asking(&[PASSWORD]);
        connector.connect(&login("wrong")).unwrap();
        assert_eq!(prompts.asked(), 1);
    });
}

/// Whatever looks at the nodes again and again would keep the account locked.
#[test]
fn a_wrong_sudo_password_is_not_tried_again_at_once() {
    guard(20, || {
        let server = Server::plain();
        let connector = server.connector();
        let given = Target { sudo_password: Some(OTHER.into()), ..server.target_as("asks") };
        assert_eq!(reason(refused(&connector, &given)), "wrong sudo password");
        let change = format!("sed 's,^asks:[^:]*,asks:{OTHER_HASH},' /etc/shadow >/run/changed; cat /run/changed >/etc/shadow");
        assert!(server.connect().run(&Request::new(["sh", "-c", &change])).unwrap().success());
        assert_eq!(reason(refused(&connector, &given)), "wrong sudo password", "now it would be right");
        server.connector().connect(&given).unwrap();
    });
}

#[test]
fn the_password_is_seen_by_nobody_and_never_becomes_input() {
    guard(30, || {
        // The same user suddenly needs no password: sudo then leaves it in the input.
        let server = Server::start(&Plan { before: "echo 'asks ALL=(ALL) NOPASSWD: /usr/bin/true' >>sudoers", ..Plan::default() });
        let given = Target { sudo_password: Some(PASSWORD.into()), ..server.target_as("asks") };
        let mut node = server.connector().connect(&given).unwrap();
        let all = node.run(&Request::new(["sh", "-c", "cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ | tr '\\0' '\\n'"])).unwrap();
        assert!(all.text().contains("sudo") && !all.text().contains(PASSWORD));
        let sudoers = "printf 'root ALL=(ALL) ALL\\nasks ALL=(ALL) NOPASSWD: ALL\\n' >/etc/sudoers";
        assert!(node.run(&Request::new(["sh", "-c", sudoers])).unwrap().success());
        let output = node.run(&Request { stdin: b"own".to_vec(), ..Request::new(["cat"]) }).unwrap();
        assert_eq!(output.text(), "own");
    });
}

/// It would be over in the middle of a run.
#[test]
fn a_password_that_sudo_still_remembers_is_asked_for() {
    guard(30, || {
        let server = Server::start(&Plan { before: "echo 'Defaults timestamp_type=global' >>sudoers", ..Plan::default() });
        let gives = Request::new(["su", "asks", "-c", "sudo -S true; sudo -n true"]);
        let output = server.connect().run(&Request { stdin: format!("{PASSWORD}\n").into_bytes(), ..gives }).unwrap();
        assert!(output.success(), "{}", output.error_text());
        assert!(reason(refused(&server.connector(), &server.target_as("asks"))).contains("no terminal to ask on"));
    });
}

#[test]
fn a_right_that_ends_in_the_middle_is_no_fault_of_the_shell() {
    guard(30, || {
        let server = Server::plain();
        let mut node = server.connector().connect(&server.target_as("free")).unwrap();
        let sudoers = "printf 'root ALL=(ALL) ALL\\nfree ALL=(ALL) ALL\\n' >/etc/sudoers";
        assert!(node.run(&Request::new(["sh", "-c", sudoers])).unwrap().success());
        assert!(reason(node.run(&Request::new(["true"])).unwrap_err()).contains("required"));
    });
}

#[test]
fn each_refusal_has_its_words() {
    guard(40, || {
        let server = Server::plain();
        let with = |user: &str, password: &str| Target { sudo_password: Some(password.into()), ..server.target_as(user) };
        let connector = server.connector();
        assert_eq!(reason(refused(&connector, &with("asks", "wrong"))), "wrong sudo password");
        assert!(reason(refused(&connector, &with("denied", PASSWORD))).contains("not in the sudoers file"));
        assert!(reason(refused(&connector, &server.target_as("asks"))).contains("no terminal to ask on"));
        assert!(reason(refused(&connector, &server.target_as("tty"))).contains("requiretty"));
        let noexec = Server::start(&Plan { before: "echo 'Defaults noexec' >>sudoers", ..Plan::default() });
        for target in [noexec.target_as("free"), with("asks", PASSWORD)] {
            let target = Target { port: Some(noexec.port), ..target };
            assert!(reason(refused(&noexec.connector(), &target)).contains("noexec"));
        }
        let without = Server::start(&Plan { before: "mount --bind /dev/null /usr/bin/sudo", ..Plan::default() });
        assert_eq!(reason(refused(&without.connector(), &without.target_as("free"))), "sudo is not installed there");
        let no_shell =
            Server::start(&Plan { before: "sed '/^free:/s,/bin/sh,/bin/false,' passwd >changed; cat changed >passwd", ..Plan::default() });
        assert!(matches!(refused(&no_shell.connector(), &no_shell.target_as("free")), RemoteError::Shell { .. }));
    });
}
