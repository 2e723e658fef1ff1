//! The webhook's document and its failures.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

use crate::sandbox::{Node, Tried, account, hook, results};
use crate::server::{Hook, MailServer, Manners, Post};

#[test]
fn the_document_its_token_and_its_headers() {
    let server = Hook::start(&["200 OK\r\nContent-Length: 2\r\n\r\nok"]);
    let node = Node::new(&hook(&server));
    node.set("TOKEN_SECRET='to\"ken\\x' HEADERS=2 HEADER1_SECRET='X-Api-Key: a b\"c' HEADER2_SECRET='X-Two: 2'");
    node.alert("critical", "fault", "promotion failed: mount: wrong fs type");
    node.work();
    let posts = server.posts();
    assert_eq!(posts.len(), 1);
    assert!(posts[0].head.starts_with("POST /T0/path-secret HTTP/1.1"), "{}", posts[0].head);
    for header in ["Authorization: Bearer to\"ken\\x", "X-Api-Key: a b\"c", "X-Two: 2", "Content-Type: application/json"] {
        assert!(posts[0].head.contains(header), "{header}: {}", posts[0].head);
    }
    let json = posts[0].json();
    assert_eq!(json["format"], 1);
    assert_eq!((json["cluster"].as_str(), json["node"].as_str()), (Some("test"), Some("m1")));
    assert_eq!((json["severity"].as_str(), json["kind"].as_str()), (Some("critical"), Some("fault")));
    assert_eq!(json["subject"], "[test] m1: promotion failed: mount: wrong fs type");
    assert!(json["text"].as_str().unwrap().contains("promotion failed"));
    assert_eq!(json["alerts"][0]["count"], 1);
    let first = json["alerts"][0]["first"].as_str().unwrap();
    let age = jiff::Timestamp::now().as_second() - first.parse::<jiff::Timestamp>().unwrap().as_second();
    assert!((0..120).contains(&age), "{first}");
    assert!(!node.read("log").contains("path-secret"));
}

/// Its 200 is for the way to the webhook, which was never reached.
#[test]
fn a_proxy_that_answers_is_not_the_webhook() {
    let proxy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = proxy.local_addr().unwrap();
    let asked = std::thread::spawn(move || {
        let (mut stream, _) = proxy.accept().unwrap();
        let mut question = [0; 2048];
        let length = stream.read(&mut question).unwrap();
        stream.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").unwrap();
        String::from_utf8_lossy(&question[..length]).into_owned()
    });
    let node = Node::new("HOOK_SECRET=https://hook.example/T0/path-secret\n");
    let told = node.command(&["test"]).env("https_proxy", format!("http://{address}")).output().unwrap();
    let rows = results(&told.stdout);
    let row = rows.iter().find(|row| row.way == "webhook").unwrap();
    assert!(!row.ok && !row.words.contains("200"), "{row:?}");
    assert!(asked.join().unwrap().starts_with("CONNECT hook.example:443"));
}

/// CentOS 7's curl 7.29 says it in other words.
#[test]
fn a_proxy_that_answers_an_old_curl_is_not_the_webhook() {
    let node = Node::new("HOOK_SECRET=https://hook.example/T0/path-secret\n");
    let said = "< HTTP/1.1 200 Connection established\r\n< \r\n* Proxy replied OK to CONNECT request\ncurl: (60) unknown issuer\n";
    std::fs::write(node.path("said"), said).unwrap();
    instead_of_curl(&node, "cat >/dev/null; cat DIR/said >&2; exit 60");
    let rows = node.test();
    let row = rows.iter().find(|row| row.way == "webhook").unwrap();
    assert!(!row.ok && row.words.contains("unknown issuer"), "{row:?}");
}

#[test]
fn no_text_can_break_out_of_the_document() {
    let server = Hook::start(&["204 No Content\r\n\r\n"]);
    let node = Node::new(&hook(&server));
    let attempts = [
        "\",\"severity\":\"notice",
        "\\\",\"x\":\"",
        "\\",
        "tab\tnewline\nreturn\rbell\u{7}escape\u{1b}delete\u{7f}",
        "}]}",
        "${IFS}$(touch /tmp/x)`id`%s%n\\u0041",
        "größe — 漢字 🦌",
        "{{ 7*7 }}",
        "a | b & c ; d > e",
    ];
    for attempt in attempts {
        node.alert("notice", "odd", attempt);
    }
    node.alert("notice", "odd", b"bad \xff\xc3 bytes");
    node.work();
    let mut texts: Vec<String> = Vec::new();
    for post in server.posts() {
        let json = post.json();
        assert_eq!(json.as_object().unwrap().len(), 10, "{json}");
        for alert in json["alerts"].as_array().unwrap() {
            assert_eq!(alert.as_object().unwrap().len(), 6, "{alert}");
            assert_eq!(alert["severity"], "notice");
            texts.push(alert["text"].as_str().unwrap().to_owned());
        }
    }
    let clean = |text: &str| text.chars().map(|c| if c.is_ascii_control() { ' ' } else { c }).collect::<String>();
    let mut wanted: Vec<String> = attempts.iter().map(|a| clean(a)).collect();
    wanted.push("bad  bytes".to_owned());
    assert_eq!(texts, wanted);
}

#[test]
fn only_success_counts_and_the_servers_words_are_kept() {
    let server = Hook::start(&[
        "503 Service Unavailable\r\n\r\nmaintenance \u{1b}[2J until noon",
        "302 Found\r\nLocation: /elsewhere\r\n\r\n",
        "200 OK\r\n\r\nok",
    ]);
    let node = Node::new(&hook(&server));
    node.alert("notice", "passive", "x");
    node.work();
    assert_eq!(server.posts().len(), 3, "redirections are not followed");
    let log = node.read("log");
    assert!(log.contains("503 Service Unavailable: maintenance  [2J until noon") && log.contains("302 Found"), "{log}");
    assert!(log.contains("webhook: 1 sent"), "{log}");
}

/// Microsoft Teams takes 28 KB, and what came together while it was away may be more.
#[test]
fn a_message_that_is_too_long_is_sent_in_parts_the_newest_first() {
    let too_long = "413 Payload Too Large\r\n\r\ntoo long";
    let server = Hook::start(&[too_long, too_long, "200 OK\r\n\r\nok"]);
    let node = Node::new(&hook(&server));
    node.alerts(1..=4);
    node.work();
    let told = |post: &Post| {
        let json = post.json();
        json["alerts"].as_array().unwrap().iter().map(|alert| alert["text"].as_str().unwrap()[6..].to_owned()).collect::<String>()
    };
    assert_eq!(server.posts().iter().map(told).collect::<Vec<_>>(), ["1234", "34", "4", "123"]);
}

/// Only what refuses a message gets less, and numbers in its words say nothing.
#[test]
fn a_webhook_that_was_away_gets_everything_at_once() {
    let server = Hook::start(&["503 Service Unavailable\r\n\r\nback in 240 seconds", "200 OK\r\n\r\nok"]);
    let node = Node::new(&hook(&server));
    node.alerts(1..=2);
    node.work();
    let told: Vec<usize> = server.posts().iter().map(|post| post.json()["alerts"].as_array().unwrap().len()).collect();
    assert_eq!(told, [2, 2]);
}

/// After hours of failures it pauses for a quarter of an hour.
#[test]
fn a_critical_alert_does_not_wait_for_the_next_try() {
    let server = Hook::start(&["503 Service Unavailable\r\n\r\nback soon", "200 OK\r\n\r\nok"]);
    let node = Node::new(&format!("{}FIRST_PAUSE=600 LAST_PAUSE=600", hook(&server)));
    node.alert("notice", "test", "one");
    let worker = node.worker();
    node.until("it pauses", |node| !node.read("run/way/webhook/next").is_empty());
    node.alert("critical", "fault", "nobody serves");
    let posts = server.wait(2, 30);
    assert_eq!(posts[1].json()["alerts"].as_array().unwrap().len(), 2);
    drop(worker);
}

/// Many come at once when the network is away. It may be back soon, and `mfsctl status` shows ten minutes of failures only.
#[test]
fn critical_alerts_make_no_pause_longer() {
    let server = Hook::start(&["503 Service Unavailable\r\n\r\nback soon"]);
    let node = Node::new(&format!("{}FIRST_PAUSE=600 LAST_PAUSE=600", hook(&server)));
    node.alert("critical", "fault", "nobody serves");
    let _worker = node.worker();
    for tries in 1..=3 {
        server.wait(tries, 30);
        node.until("it pauses", |node| !node.read("run/way/webhook/next").is_empty());
        assert_eq!(node.read("run/way/webhook/fails"), "1\n", "{tries} tries");
        node.alert("critical", "fault", "nobody serves");
    }
}

#[test]
fn an_endless_answer_is_cut_off() {
    let body: &'static str = Box::leak(format!("200 OK\r\n\r\n{}", "x".repeat(4 << 20)).into_boxed_str());
    let server = Hook::start(&[body]);
    let node = Node::new(&hook(&server));
    node.alert("notice", "passive", "x");
    node.work();
    assert_eq!(server.posts().len(), 1);
}

#[test]
fn a_hanging_mail_server_does_not_hold_up_the_webhook() {
    let silent = MailServer::start(Manners { silent: true, ..Manners::default() });
    let server = Hook::start(&["200 OK\r\n\r\nok"]);
    let node = Node::new(&format!("{}TO=ops@example.com CONNECT=60 DEADLINE=60\n{}", hook(&server), account(1, silent.port, "none")));
    node.alert("notice", "passive", "x");
    let begin = Instant::now();
    let worker = node.worker();
    server.wait(1, 30);
    // And not the next one either.
    node.alert("notice", "passive", "y");
    server.wait(2, 30);
    assert!(begin.elapsed() < Duration::from_secs(30), "half of the mail's deadline: {:?}", begin.elapsed());
    drop(worker);
}

/// Many servers name the path in a 404; what stands behind the host of a webhook is its secret.
#[test]
fn an_answer_that_repeats_the_path_is_not_told() {
    for (answer, told) in [
        ("404 Not Found\r\n\r\nCannot POST /T0/path-secret", ""),
        ("404 Not Found\r\n\r\nwebhook path-secret is not registered", ""),
        ("404 Not Found\r\n\r\nno key long-enough-key", ""),
        ("404 Not Found\r\n\r\nno token token-secret", ""),
        ("404 Not Found\r\n\r\nno key header-secret", ""),
        ("404 Not Found\r\n\r\ninvalid_token", ": invalid_token"),
    ] {
        let server = Hook::start(&[answer]);
        let node = Node::new(&format!("HOOK_SECRET='http://{}/T0/path-secret?key=long-enough-key&x=1#y'\n", server.address));
        node.set("TOKEN_SECRET=token-secret HEADERS=1 HEADER1_SECRET='X-Key: header-secret'");
        let row = &node.test()[1];
        assert_eq!(row.words, format!("HTTP/1.1 404 Not Found{told}"));
    }
}

/// The real one cannot be found then. `DIR` is the node's directory.
fn instead_of_curl(node: &Node, lines: &str) {
    let dir = node.dir.path().display().to_string();
    node.program("bin/curl", &format!("#!/bin/sh\nPATH=/usr/bin:/bin\n{}\n", lines.replace("DIR", &dir)));
    node.set(&format!("PATH={dir}/bin"));
}

/// Runs a test with something in curl's place: nothing is sent. What would be is kept, and answered with status 200 and these words.
fn answered(address: &str, answer: &str) -> (Tried, serde_json::Value) {
    let node = Node::new(&format!("HOOK_SECRET='{address}'\n"));
    std::fs::write(node.path("answer"), answer).unwrap();
    let lines = r#"cat "$(sed -n 's/^data-binary = "@\(.*\)"$/\1/p')" >DIR/sent; cat DIR/answer; echo '< HTTP/1.1 200 OK' >&2"#;
    instead_of_curl(&node, lines);
    let mut rows = node.test();
    (rows.remove(1), serde_json::from_str(&node.read("sent")).unwrap())
}

#[test]
fn chat_services_get_the_document_they_show() {
    for (address, shown) in [
        ("https://hooks.slack.com/services/T0/x", "/text"),
        ("https://oapi.dingtalk.com/robot/send?access_token=x", "/text/content"),
        ("https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=x", "/text/content"),
        ("https://open.feishu.cn/open-apis/bot/v2/hook/x", "/content/text"),
        ("https://discord.com/api/webhooks/1/x", "/content"),
        ("https://ptb.discord.com/api/webhooks/1/x", "/content"),
        ("https://prod-1.westus.logic.azure.com:443/workflows/x", "/attachments/0/content/body/0/text"),
        ("https://1.2.environment.api.powerplatform.com:443/powerautomate/x", "/text"),
    ] {
        let (row, document) = answered(address, "");
        let text = document.pointer(shown).and_then(|text| text.as_str());
        assert!(row.ok && text.is_some_and(|t| t.starts_with("[test] m1: test alert")), "{address}: {row:?} {document}");
    }
}

/// It refuses fields that it does not know.
#[test]
fn google_chat_gets_the_text_alone() {
    let (row, document) = answered("https://chat.googleapis.com/v1/spaces/x/messages?key=x", "");
    let fields = document.as_object().unwrap();
    assert!(row.ok && fields.len() == 1 && fields.contains_key("text"), "{row:?} {document}");
}

#[test]
fn what_only_looks_like_a_chat_service_gets_the_whole_document() {
    for address in [
        "https://discord.com.example.com/api/webhooks/1/x",
        "https://relay.example.com/oapi.dingtalk.com/robot/send",
        "https://relay.example.com/?to=x.logic.azure.com=1",
        // Its own way to take the document of Slack.
        "https://discord.com/api/webhooks/1/x/slack?wait=true",
        // An old robot, and a flow that somebody made.
        "https://open.feishu.cn/open-apis/bot/hook/x",
        "https://open.feishu.cn/anycross/trigger/callback/x",
    ] {
        let (row, document) = answered(address, r#"{"code":1,"errcode":1}"#);
        assert!(row.ok && document["format"] == 1 && document.as_object().unwrap().len() == 10, "{address}: {row:?} {document}");
    }
}

/// They answer with status 200 whatever they do.
#[test]
fn a_robot_that_refuses_has_not_taken_the_alert() {
    let (ding, feishu) = ("https://oapi.dingtalk.com/robot/send?access_token=x", "https://open.feishu.cn/open-apis/bot/v2/hook/x");
    for (address, answer, taken) in [
        (ding, r#"{"errcode":0,"errmsg":"ok"}"#, true),
        (ding, r#"{"errcode":310000,"errmsg":"keywords not in content"}"#, false),
        (feishu, r#"{"StatusCode":0,"StatusMessage":"success","code":0,"data":{},"msg":"success"}"#, true),
        (feishu, r#"{"code": 19021, "msg": "sign match fail"}"#, false),
        // What others mean by such words is not known.
        ("https://relay.example.com/alerts", r#"{"code":200,"errcode":1}"#, true),
    ] {
        let (row, _) = answered(address, answer);
        assert_eq!((row.ok, row.words), (taken, format!("HTTP/1.1 200 OK: {answer}")), "{address}");
    }
}

#[test]
fn a_token_of_several_lines_is_one_header() {
    let server = Hook::start(&["200 OK\r\n\r\nok"]);
    Node::new(&format!("{}TOKEN_SECRET='one\r\nX-Two: 2'", hook(&server))).test();
    assert!(server.posts()[0].head.contains("Authorization: Bearer one  X-Two: 2"), "{}", server.posts()[0].head);
}

#[test]
fn a_curl_that_overruns_its_deadline_is_ended() {
    let node = Node::new("HOOK_SECRET=https://hook.example/T0/path-secret DEADLINE=1");
    instead_of_curl(&node, "exec sleep 50");
    let row = &node.test()[1];
    assert_eq!((row.ok, row.curl, row.words.as_str()), (false, 124, "no answer"));
}
