//! What must not lose an alert, and what an alert must not do to a takeover: full and read-only disks, kills, reboots.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use crate::sandbox::{Node, account, hook, hook_away};
use crate::server::{MailServer, Manners};

fn node(server: &MailServer) -> Node {
    Node::new(&format!("TO='ops@example.com'\n{}", account(1, server.port, "none")))
}

#[test]
fn a_full_or_read_only_var_costs_only_the_copy() {
    for options in ["size=4k", "ro"] {
        let server = MailServer::start(Manners::default());
        let node = node(&server);
        let script = format!(
            "mount -t tmpfs -o {options} none $D/var; head -c 100000 /dev/zero >$D/var/filler 2>/dev/null;
             $P alert send warning active became active || exit 1
             timeout 60 $P alert work"
        );
        node.in_a_mount_namespace(&script);
        let mails = server.mails();
        assert_eq!(mails.len(), 1, "{options}: {}", node.read("log"));
        assert!(mails[0].text().contains("became active"));
    }
}

#[test]
fn with_a_full_run_an_alert_waits_for_room() {
    let server = MailServer::start(Manners::default());
    let node = node(&server);
    let script = "mount -t tmpfs -o size=64k none $D/run; $P alert send warning active became active || exit
        head -c 100000 /dev/zero >$D/run/filler 2>/dev/null
        $P alert send notice test lost 2>/dev/null; echo $?
        timeout 60 $P alert work &
        sleep 1; rm $D/run/filler; wait $!";
    assert_eq!(node.in_a_mount_namespace(script).stdout, b"1\n");
    let mails = server.mails();
    assert_eq!((mails.len(), mails[0].header("Subject").as_str()), (1, "[test] m1: became active"));
}

#[test]
fn a_killed_worker_loses_nothing_and_repeats_at_most_what_it_was_sending() {
    let server = MailServer::start(Manners { slow: Duration::from_millis(700), ..Manners::default() });
    let node = node(&server);
    for round in 0..4 {
        node.alert("notice", "test", format!("alert {round}"));
        let mut worker = node.worker();
        std::thread::sleep(Duration::from_millis(150 + 200 * round));
        // With its curl, as systemd ends a unit: one that is left, and slow to start, would send the next worker's mail.
        rustix::process::kill_process_group(rustix::process::Pid::from_child(&worker.0), rustix::process::Signal::KILL).unwrap();
        worker.0.wait().unwrap();
    }
    node.work();
    let mails = server.mails();
    for round in 0..4 {
        let with: Vec<_> = mails.iter().filter(|m| m.text().contains(&format!("alert {round}"))).collect();
        // Each kill since then may have come between a mail and the note of it.
        assert!((1..=5 - round).contains(&with.len()), "alert {round}: {} mails", with.len());
    }
    assert_eq!(node.count("run/queue") + node.count("run/in"), 0);
}

#[test]
fn what_was_not_sent_survives_a_reboot_and_last_words_come_after_it() {
    let server = MailServer::start(Manners { greeting: Some("421 not yet"), ..Manners::default() });
    let node = node(&server);
    node.alert("critical", "fault", "before the reboot");
    let worker = node.worker();
    node.until("it is on the disk", |n| n.count("var/queue") == 1 && n.read("log").contains("421"));
    drop(worker);
    // Dropped in the last moment, and saved at shutdown.
    node.alert("notice", "passive", "stepped down");
    assert!(node.run(&["save"]).status.success());
    node.last_words("fenced itself and reboots: cannot release the volume");
    fs::remove_dir_all(node.path("run")).unwrap();
    fs::create_dir_all(node.path("run/in")).unwrap();
    let good = MailServer::start(Manners::default());
    node.set(&account(1, good.port, "none"));
    node.work();
    let text = good.mails()[0].text();
    let at = |what: &str| text.find(what).unwrap_or_else(|| panic!("{what}: {text}"));
    assert!(at("before the reboot") < at("stepped down") && at("stepped down") < at("fenced itself"));
    assert_eq!(node.count("var/queue") + node.count("var/in"), 0);
    node.work();
    assert_eq!(good.mails().len(), 1, "not again");
}

#[test]
fn half_a_file_and_rubbish_are_no_alerts() {
    let server = MailServer::start(Manners::default());
    let node = node(&server);
    let old = std::time::SystemTime::now() - Duration::from_secs(60);
    for (name, text) in [("100.7.1", "notice\ntest\nhalf of i"), ("101.7.2", ""), ("rubbish", "x\n"), ("a.b.c", "notice\nx\ny\n.\n")] {
        fs::write(node.path("run/in").join(name), text).unwrap();
        File::open(node.path("run/in").join(name)).unwrap().set_modified(old).unwrap();
    }
    fs::write(node.path("run/in/102.7.3"), format!("odd\nKIND/../x\n{}\n.\n", "y".repeat(9000))).unwrap();
    node.work();
    let mails = server.mails();
    assert_eq!(mails.len(), 1);
    assert!(mails[0].text().contains(&"y".repeat(800)) && mails[0].data.lines().all(|l| l.len() < 998));
    assert_eq!(node.count("run/in"), 0);
}

/// The path unit of systemd before 246 may start nobody for an alert that came while the worker was ending.
#[test]
fn what_comes_while_the_worker_ends_is_sent() {
    let server = MailServer::start(Manners::default());
    let node = node(&server);
    node.alert("notice", "test", "first");
    // The line in the journal is the last thing that a try does, and the worker waits for it with an empty queue.
    let logger = r#"#!/bin/sh
case $4 in *'sent: first') ;; *) exit ;; esac
for _ in $(seq 300); do [ -z "$(ls DIR/run/queue)" ] || sleep 0.1; done
sleep 2
printf '%s\n' notice test second . >DIR/run/in/1.2.3
"#;
    node.program("bin/logger", &logger.replace("DIR", &node.dir.path().display().to_string()));
    node.work();
    let mails = server.mails();
    assert_eq!((mails.len(), node.count("run/in")), (2, 0), "{}", node.read("log"));
    assert!(mails[1].text().contains("second"));
}

/// A copy that cannot be removed is no reason to end and be started again, and holds up nothing that comes.
#[test]
fn copies_that_cannot_be_removed_neither_spin_nor_come_again() {
    let server = MailServer::start(Manners::default());
    let node = node(&server);
    node.last_words("fenced itself and reboots: cannot release the volume");
    fs::create_dir_all(node.path("var/queue")).unwrap();
    fs::write(node.path("var/queue/17000000000.9.000001"), "1700000000\tnotice\ttest\tfrom before the boot\n").unwrap();
    let script = "mount --bind $D/var $D/var; mount -o remount,bind,ro $D/var
         sent() {
             n=0
             until [ $(cat $D/log 2>/dev/null | grep -c ' sent: ') -ge $1 ] || [ $n -ge 600 ]; do sleep 0.1; n=$((n + 1)); done
         }
         $P alert work &
         sent 1
         $P alert send notice test one more
         sent 2
         sleep 2
         kill $!; wait $!; ended=$?
         timeout 4 $P alert work; echo $ended $?";
    let out = node.in_a_mount_namespace(script);
    assert_eq!(String::from_utf8_lossy(&out.stdout), "143 124\n", "it stays until it is ended: {}", node.read("log"));
    let mails = server.mails();
    assert_eq!(mails.len(), 2, "{}", node.read("log"));
    assert!(mails[0].text().contains("fenced itself") && mails[0].text().contains("from before the boot"), "{}", mails[0].text());
    assert!(mails[1].text().contains("one more"));
    // Repaired.
    node.work();
    assert_eq!(node.count("var/queue") + node.count("var/in"), 0);
    assert_eq!(server.mails().len(), 2);
}

/// What one way has told already is not told again there after a reboot, only because another way is still to be tried.
#[test]
fn a_reboot_repeats_nothing_that_was_told() {
    let good = MailServer::start(Manners::default());
    let away = hook_away();
    let node = Node::new(&format!("TO='ops@example.com'\n{}{}", account(1, good.port, "none"), hook(&away)));
    node.alert("critical", "fault", "told before the reboot");
    let worker = node.worker();
    good.wait(1, 30);
    node.until("that is on the disk", |n| n.count("var/done/ops@example.com") == 1);
    drop(worker);
    fs::remove_dir_all(node.path("run")).unwrap();
    fs::create_dir_all(node.path("run/in")).unwrap();
    let worker = node.worker();
    node.until("the webhook is tried again", |n| n.read("run/way/webhook/fails").trim().parse().unwrap_or(0) >= 2);
    assert_eq!((good.mails().len(), node.count("run/queue")), (1, 1), "{}", node.read("log"));
    drop(worker);
}

/// A disk that is stuck keeps no lock: neither a mark nor a copy that hangs there holds up the next alert.
#[test]
fn a_disk_that_is_stuck_holds_up_nothing() {
    for stuck in ["var/done/a@example.com/170000000000.7.000001", "var/new.170000000000.7.000001"] {
        let server = MailServer::start(Manners::default());
        // One receiver keeps the copy on the disk.
        let away = hook_away();
        let node = Node::new(&format!("TO='a@example.com b@example.com'\n{}{}", account(1, server.port, "none"), hook(&away)));
        // Who opens a pipe to write waits for a reader.
        fs::create_dir_all(node.path(stuck).parent().unwrap()).unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, node.path("pipe"), rustix::fs::Mode::RWXU).unwrap();
        let _freed = Freed(node.path("pipe"));
        fs::hard_link(node.path("pipe"), node.path(stuck)).unwrap();
        fs::write(node.path("run/in/1.7.1"), "notice\ntest\nfirst\n.\n").unwrap();
        File::open(node.path("run/in/1.7.1")).unwrap().set_modified(std::time::UNIX_EPOCH + Duration::from_secs(1_700_000_000)).unwrap();
        let begin = Instant::now();
        let worker = node.worker();
        server.wait(2, 50);
        node.alert("notice", "test", "second");
        server.wait(4, 50);
        assert!(begin.elapsed() < Duration::from_secs(50), "{stuck}: {:?}", begin.elapsed());
        drop(worker);
    }
}

/// Lets go who waits at this pipe.
struct Freed(std::path::PathBuf);

impl Drop for Freed {
    fn drop(&mut self) {
        let _ = File::options().read(true).write(true).open(&self.0);
    }
}
