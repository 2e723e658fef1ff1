//! `mfs-alert test` and `queue`.

use std::time::Instant;

use crate::sandbox::{Node, account, hook, hook_away, results};
use crate::server::{Hook, MailServer, Manners};

#[test]
fn a_test_goes_every_way_and_tells_each_result() {
    let good = MailServer::start(Manners { refused: vec![("gone@example.com", "550 5.1.1 no such user")], ..Manners::default() });
    let strict = MailServer::start(Manners { login: Some(("mfs", "right")), ..Manners::default() });
    let silent = MailServer::start(Manners { silent: true, ..Manners::default() });
    let hook = Hook::start(&["403 Forbidden\r\n\r\ninvalid_token"]);
    let accounts = [account(1, good.port, "none"), account(2, strict.port, "none"), account(3, silent.port, "none")].concat();
    let node = Node::new(&format!("TO='ops@example.com gone@example.com'\n{accounts}"));
    node.set(&format!(
        "A2_LOGIN=mfs A2_PASSWORD=wrong-password HOOK_SECRET=http://{}/T0/path-secret TOKEN_SECRET=token-secret",
        hook.address
    ));
    node.set("CONNECT=8 DEADLINE=10");
    let begin = Instant::now();
    let text = node.says(&["test"]);
    let took = begin.elapsed().as_secs_f64();
    for secret in ["wrong-password", "path-secret", "token-secret"] {
        assert!(!text.contains(secret), "{secret}: {text}");
    }
    let rows = results(text.as_bytes());
    let together: f64 = rows.iter().map(|r| r.seconds).sum();
    assert!(took < together, "all at once: {took} s for {together} s");
    let shown: Vec<(String, &str, bool)> = rows.iter().map(|r| (r.way.clone(), r.to.as_str(), r.ok)).collect();
    let row = |way: &str, to, ok| (way.to_owned(), to, ok);
    let wanted = vec![
        row("worker", "", true),
        row("mail", "ops@example.com", true),
        row("mail", "gone@example.com", false),
        row("mail", "ops@example.com", false),
        row("mail", "gone@example.com", false),
        row("mail", "ops@example.com", false),
        row("mail", "gone@example.com", false),
        row("webhook", "", false),
    ];
    assert_eq!(shown, wanted);
    assert!(rows[1].words.contains("250 2.0.0 queued as 4711"), "{:?}", rows[1]);
    assert!(rows[2].words.contains("550 5.1.1 no such user"), "{:?}", rows[2]);
    assert_eq!(rows[3].words, "535 5.7.8 authentication failed");
    assert!(rows[3].account.ends_with("none, as mfs"), "{:?}", rows[3]);
    assert!(rows[5].seconds >= 3.0 && rows[5].curl == 28, "{:?}", rows[5]);
    assert!(rows[7].words.contains("403 Forbidden: invalid_token"), "{:?}", rows[7]);
    assert_eq!(rows[7].account, format!("http://{}", hook.address));
    assert_eq!(good.mails().len(), 1);
    assert!(good.mails()[0].header("Subject").contains("test alert"));
    assert_eq!(node.count("run/queue"), 0, "a test does not wait in the queue");
    assert_eq!(node.count("run"), 6, "nothing of it is left");
}

/// Of two messages with one id many mail servers deliver only the first: the second account would seem not to work.
#[test]
fn each_account_sends_a_test_of_its_own() {
    let server = MailServer::start(Manners::default());
    let accounts = [account(1, server.port, "none"), account(2, server.port, "none")].concat();
    Node::new(&format!("TO='ops@example.com'\n{accounts}")).says(&["test"]);
    let ids: Vec<String> = server.mails().iter().map(|mail| mail.header("Message-ID")).collect();
    assert!(ids.len() == 2 && ids[0] != ids[1], "{ids:?}");
}

/// `mfsctl status` tells of a way that fails until something has arrived there.
#[test]
fn a_test_that_arrives_ends_the_failures() {
    let good = MailServer::start(Manners::default());
    let away = hook_away();
    let node = Node::new(&format!("TO='ops@example.com'\n{}{}", account(1, good.port, "none"), hook(&away)));
    let fails = ["ops@example.com", "webhook"].map(|way| format!("run/way/{way}/fails"));
    for file in &fails {
        std::fs::create_dir_all(node.path(file).parent().unwrap()).unwrap();
        std::fs::write(node.path(file), "9\n").unwrap();
    }
    node.says(&["test"]);
    assert_eq!(fails.map(|file| node.read(&file)), ["", "9\n"]);
}

/// A way is never left out: without room for its result it says that.
#[test]
fn a_test_without_room_says_so_for_every_way() {
    let server = MailServer::start(Manners::default());
    let away = hook_away();
    let node = Node::new(&format!("TO='ops@example.com'\n{}{}", account(1, server.port, "none"), hook(&away)));
    let script = "mount -t tmpfs -o size=4k none $D/run; mkdir $D/run/in; head -c 100000 /dev/zero >$D/run/filler 2>/dev/null
        $P alert test 2>/dev/null";
    let out = node.in_a_mount_namespace(script);
    let rows = results(&out.stdout);
    let shown: Vec<(&str, &str, bool, i64)> = rows.iter().map(|r| (r.way.as_str(), r.to.as_str(), r.ok, r.curl)).collect();
    assert_eq!(shown, [("worker", "", true, 0), ("mail", "ops@example.com", false, -1), ("webhook", "", false, -1)]);
}

#[test]
fn the_queue_says_what_waits_and_why() {
    let server = MailServer::start(Manners { greeting: Some("421 4.3.2 closed"), ..Manners::default() });
    let node = Node::new(&format!("TO='ops@example.com'\n{}LAST_PAUSE=600 FIRST_PAUSE=600", account(1, server.port, "none")));
    assert_eq!(node.says(&["queue"]), "nothing is waiting\n");
    assert!(node.run(&["send", "warning", "by-hand", "look", "here"]).status.success());
    let worker = node.worker();
    node.until("it fails", |n| n.read("log").contains("421 4.3.2 closed"));
    let text = node.says(&["queue"]);
    assert!(
        text.starts_with("ops@example.com: 1 since 20") && text.contains("1 failures, next try in ") && text.contains("421 4.3.2"),
        "{text}"
    );
    drop(worker);
    for wrong in [&["send"][..], &["send", "loud", "x", "y"], &["send", "notice", "x"], &["frobnicate"], &[]] {
        assert_eq!(node.run(wrong).status.code(), Some(64), "{wrong:?}");
    }
}

/// `mfsctl notify test` knows by these what is missing.
#[test]
fn without_settings_or_without_curl_it_says_so() {
    let away = hook_away();
    let node = Node::new(&hook(&away));
    node.set(&format!("PATH={}", node.path("bin").display()));
    assert_eq!(node.test()[1].curl, 127);
    std::fs::remove_file(node.path("conf")).unwrap();
    let out = node.run(&["test"]);
    assert!(out.status.code() == Some(78) && out.stderr.starts_with(b"mfs-alert: cannot read "), "{out:?}");
}

/// An update may come while alerts wait, and so may the way back.
#[test]
fn the_files_are_those_of_other_versions() {
    use std::os::unix::fs::PermissionsExt;
    let node = Node::new("TO='a@example.com b@example.com'");
    std::fs::write(node.path("run/in/99.7.12"), "critical\nfault\nnobody\nserves\n.\n").unwrap();
    let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(1_700_000_000_050);
    std::fs::File::open(node.path("run/in/99.7.12")).unwrap().set_modified(time).unwrap();
    node.says(&["save"]);
    for place in ["run", "var"] {
        let file = format!("{place}/queue/170000000005.7.000012");
        assert_eq!(node.read(&file), "1700000000\tcritical\tfault\tnobody serves\n");
        assert_eq!(node.path(&file).metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    for (file, text) in [
        ("run/done/a@example.com/170000000005.7.000012", ""),
        ("run/way/b@example.com/fails", "3\n"),
        ("run/way/b@example.com/error", "550 gone\n"),
        ("run/dropped", "2\n"),
    ] {
        std::fs::write(node.path(file), text).unwrap();
    }
    let out = node.command(&["queue"]).env("TZ", "CET-1").output().unwrap();
    let wanted = "2 alerts were dropped since the boot: too many were waiting\n\
                  b@example.com: 1 since 2023-11-14 23:13:20 CET, 3 failures: 550 gone\n";
    assert_eq!(String::from_utf8_lossy(&out.stdout), wanted);
}
