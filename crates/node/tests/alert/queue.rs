//! The queue: order, floods, limits, giving up.

use std::time::{Duration, Instant};

use crate::sandbox::{Node, account};
use crate::server::{Mail, MailServer, Manners};

fn node(server: &MailServer, more: &str) -> Node {
    Node::new(&format!("TO='ops@example.com'\n{}{more}", account(1, server.port, "none")))
}

/// The alerts of a mail, one a line.
fn lines(mail: &Mail) -> Vec<String> {
    let text = mail.text();
    let body = text.split("\n-- \n").next().unwrap().to_owned();
    body.lines()
        .map(|l| l.split_once("  notice  m1: ").map_or(l.to_owned(), |(_, text)| text.to_owned()))
        .filter(|l| !l.is_empty())
        .collect()
}

#[test]
fn a_flood_is_a_few_mails_in_order_with_nothing_lost() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "MOST=500");
    let worker = node.worker();
    node.alerts(1..=55);
    // As the path unit would if that one had ended before the first came.
    let again = node.worker();
    node.until("all is sent", |n| n.count("run/in") == 0 && n.count("run/queue") == 0);
    drop((worker, again));
    node.work();
    let mails = server.mails();
    assert!(mails.len() <= 4, "{} mails", mails.len());
    let all: Vec<String> = mails.iter().flat_map(lines).collect();
    let wanted: Vec<String> = (1..=55).map(|n| format!("alert {n}")).collect();
    assert_eq!(all, wanted);
    let more: usize =
        mails.iter().map(|m| m.header("Subject")).filter_map(|s| s.split_once("(+")?.1.trim_end_matches(')').parse::<usize>().ok()).sum();
    assert_eq!(more + mails.len(), 55, "the subjects say how many");
}

#[test]
fn a_hundred_at_once_are_shown_as_the_first_and_the_last() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "");
    node.alerts(1..=100);
    node.work();
    let mails = server.mails();
    assert_eq!(mails.len(), 1);
    let shown = lines(&mails[0]);
    assert_eq!(shown.len(), 61);
    assert_eq!((shown[9].as_str(), shown[10].as_str(), shown[11].as_str()), ("alert 10", "... 40 more ...", "alert 51"));
}

#[test]
fn the_same_words_are_told_once_with_their_count() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "");
    for _ in 0..37 {
        node.alert("notice", "unhealthy", "flapping");
        node.alert("notice", "healthy", "again");
    }
    node.alert("critical", "fault", "bad");
    node.work();
    let mails = server.mails();
    assert_eq!(mails.len(), 1);
    assert_eq!(mails[0].header("Subject"), "[test] m1: bad (+2)", "the gravest gives the subject");
    let text = mails[0].text();
    assert_eq!(text.matches("37 times since").count(), 2, "{text}");
}

#[test]
fn after_some_mails_they_come_less_often_and_say_how_many() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "BURST=2 WINDOW=600 SLOW=6");
    let begin = Instant::now();
    let mut workers = Vec::new();
    for n in 1..=2 {
        node.alert("notice", "test", format!("alert {n}"));
        workers.push(node.worker());
        server.wait(n, 30);
    }
    workers.push(node.worker());
    for n in 3..=6 {
        node.alerts(n..=n);
        std::thread::sleep(Duration::from_millis(100));
    }
    workers.push(node.worker());
    let mails = server.wait(3, 60);
    assert!(begin.elapsed() > Duration::from_secs(5), "{:?}", begin.elapsed());
    assert_eq!(lines(&mails[2]), ["alert 3", "alert 4", "alert 5", "alert 6"]);
    drop(workers);
}

#[test]
fn too_many_lose_the_oldest_which_is_told() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "MOST=5");
    node.alerts(1..=12);
    node.work();
    let mail = &server.mails()[0];
    assert!(lines(mail).starts_with(&["alert 8".to_owned(), "alert 9".to_owned()]), "{}", mail.text());
    assert!(mail.text().contains("7 older alerts were dropped"), "{}", mail.text());
    assert!(node.read("log").contains("7 alerts dropped"), "{}", node.read("log"));
    node.alert("notice", "test", "next");
    node.work();
    assert!(!server.mails()[1].text().contains("dropped"), "told once");
}

#[test]
fn what_is_grave_is_dropped_last() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "MOST=5");
    node.alert("critical", "fault", "unfit");
    node.alerts(1..=12);
    node.work();
    let text = server.mails()[0].text();
    assert!(text.contains("unfit") && text.contains("alert 9") && text.contains("8 older alerts were dropped"), "{text}");
}

/// One who has left the company refuses everything: the others are told of no loss.
#[test]
fn who_had_them_is_not_told_that_they_were_dropped() {
    let server = MailServer::start(Manners { refused: vec![("gone@example.com", "550 gone")], ..Manners::default() });
    let node = Node::new(&format!("TO='ops@example.com gone@example.com'\n{}MOST=2", account(1, server.port, "none")));
    node.alert("notice", "test", "alert 1");
    let worker = node.worker();
    for n in 2..=5 {
        server.wait(n - 1, 30);
        node.until("it is noted", |node| node.count("run/done/ops@example.com") == (n - 1).min(2));
        node.alert("notice", "test", format!("alert {n}"));
    }
    let mails = server.wait(5, 30);
    assert!(node.read("log").contains("1 alerts dropped") && !mails.iter().any(|m| m.text().contains("dropped")), "{}", node.read("log"));
    drop(worker);
}

/// One who has left the company refuses everything, and all that was sent to the others waits for days.
#[test]
fn what_nobody_has_got_is_dropped_last() {
    let server = MailServer::start(Manners { refused: vec![("gone@example.com", "550 gone")], ..Manners::default() });
    let node = Node::new(&format!("TO='ops@example.com gone@example.com'\n{}MOST=2", account(1, server.port, "none")));
    let mut workers = Vec::new();
    for (n, severity) in ["critical", "critical", "notice"].into_iter().enumerate() {
        node.alert(severity, "test", format!("alert {n}"));
        workers.push(node.worker());
        assert!(server.wait(n + 1, 30)[n].text().contains(&format!("alert {n}")));
        node.until("it is noted", |node| node.count("run/done/ops@example.com") >= (n + 1).min(2));
    }
    drop(workers);
}

#[test]
fn a_critical_alert_does_not_wait_for_the_next_message_of_a_flood() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "BURST=1 WINDOW=600 SLOW=600");
    for (severity, text) in [("notice", "flapping"), ("critical", "nobody serves")] {
        node.alert(severity, "test", text);
        node.work();
    }
    assert!(server.mails()[1].text().contains("nobody serves"));
    node.alert("critical", "test", "nobody serves still");
    let worker = node.worker();
    node.until("it waits", |n| n.count("run/queue") == 1);
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(server.mails().len(), 2, "it is a flood, too");
    drop(worker);
}

#[test]
fn what_the_takeover_dropped_without_a_worker_is_counted() {
    let server = MailServer::start(Manners::default());
    let node = node(&server, "");
    node.alerts(31..=50);
    std::fs::write(node.path("run/overflow"), "\n".repeat(30)).unwrap();
    node.work();
    let mail = &server.mails()[0];
    assert_eq!(lines(mail)[..20], (31..=50).map(|n| format!("alert {n}")).collect::<Vec<_>>());
    assert!(mail.text().contains("30 older alerts were dropped"), "{}", mail.text());
}

#[test]
fn after_some_days_it_gives_up_and_says_so_when_it_can() {
    let server = MailServer::start(Manners { greeting: Some("421 4.3.2 closed"), ..Manners::default() });
    let node = node(&server, "LONGEST=3 LAST_PAUSE=1");
    let begin = Instant::now();
    node.alert("notice", "test", "x");
    node.work();
    // The sender counts whole seconds: three of them can be little more than two.
    assert!(begin.elapsed() > Duration::from_secs(2), "{:?}", begin.elapsed());
    assert!(
        node.read("log").contains("1 alerts are given up after 3 s") && node.read("log").contains("421 4.3.2 closed"),
        "{}",
        node.read("log")
    );
    assert_eq!(node.count("run/queue") + node.count("var/queue"), 0);
    let repaired = MailServer::start(Manners::default());
    node.set(&account(1, repaired.port, "none"));
    for text in ["next", "and then"] {
        node.alert("notice", "test", text);
        node.work();
    }
    let told: Vec<bool> = repaired.mails().iter().map(|m| m.text().contains("1 older alerts were dropped")).collect();
    assert_eq!(told, [true, false]);
}

/// The clock may be years behind at the boot, and be set right then.
#[test]
fn a_clock_that_jumps_gives_nothing_up() {
    let server = MailServer::start(Manners { greeting: Some("421 4.3.2 closed"), ..Manners::default() });
    let node = node(&server, "LAST_PAUSE=1");
    node.alert("critical", "fault", "from the boot");
    let dropped = std::fs::read_dir(node.path("run/in")).unwrap().next().unwrap().unwrap().path();
    let years_ago = std::time::SystemTime::now() - Duration::from_secs(3 * 365 * 86400);
    std::fs::File::open(&dropped).unwrap().set_modified(years_ago).unwrap();
    let worker = node.worker();
    node.until("it failed four times", |n| n.read("run/way/ops@example.com/fails").trim().parse().unwrap_or(0) >= 4);
    assert_eq!(node.count("run/queue"), 1, "{}", node.read("log"));
    drop(worker);
}

#[test]
fn a_changed_receiver_list_leaves_nothing_behind() {
    let server = MailServer::start(Manners { refused: vec![("old@example.com", "550 gone")], ..Manners::default() });
    let node = Node::new(&format!("TO='old@example.com'\n{}", account(1, server.port, "none")));
    node.alert("notice", "test", "x");
    let worker = node.worker();
    node.until("it fails", |n| n.read("log").contains("550 gone"));
    drop(worker);
    node.set("TO=new@example.com");
    node.work();
    assert_eq!(server.mails()[0].to, ["new@example.com"], "who is told now is told of what waits");
    assert_eq!(node.count("run/queue"), 0);
}
