//! The end of a maintenance: kept, told, and brought about.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use crate::built::program;
use crate::sandbox::{HERE, Node, captured, serve};

const SERVER: &str = "10.45.0.3:9422";
/// CSSERV_COMMAND
const ORDER: u32 = 524;
const OFF: [u8; 7] = [3, 10, 45, 0, 3, 0x24, 0xCE];

/// One that answers orders with that status. Gives its port, and the orders.
fn master(address: &str, status: u8) -> (u16, Arc<Mutex<Vec<u8>>>) {
    let orders = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&orders);
    let port = serve(address, move |command, payload| {
        if command != ORDER {
            return captured("3.0.117", command, payload);
        }
        heard.lock().unwrap().extend(payload);
        Some(vec![status])
    });
    (port, orders)
}

fn run(node: &Node, words: &[&str]) -> (Option<i32>, String) {
    let output = node.run("maintenance", words);
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn the_time_of_a_maintenance_is_kept_told_and_ended() {
    let node = Node::new();
    let limit = |seconds: &str, port: u16| run(&node, &["limit", SERVER, seconds, HERE, &port.to_string(), "ann|@desk", "disk\n swap"]).0;
    let files = || fs::read_dir(node.path("limits")).unwrap().count();
    let (port, orders) = master(HERE, 0);
    assert_eq!(limit("100", port), Some(0));
    let listed = run(&node, &["list"]).1;
    let (left, rest) = listed.strip_prefix("10.45.0.3:9422 ").unwrap().split_once(' ').unwrap();
    assert!((40..=100).contains(&left.parse::<u64>().unwrap()) && rest == "ann@desk|disk swap\n", "{listed}");
    assert_eq!(run(&node, &["expire"]).0, Some(0));
    assert!(orders.lock().unwrap().is_empty(), "it is not time");
    // Over, but the master does not do it: kept, and tried again.
    for (port, why) in [(node.closed(), "refused"), (master(HERE, 1).0, "status 1")] {
        limit("0", port);
        let (code, errors) = run(&node, &["expire"]);
        assert!(code == Some(1) && errors.contains("will try again") && errors.contains(why) && files() == 1, "{errors}");
    }
    // The second does not know the chunkserver any more.
    for port in [port, master(HERE, 41).0] {
        limit("0", port);
        assert_eq!(run(&node, &["expire"]), (Some(0), format!("the maintenance of {SERVER} has ended: its time is over\n")));
        assert_eq!(files(), 0);
    }
    assert_eq!(*orders.lock().unwrap(), OFF);
    assert_eq!(run(&node, &["clear", SERVER]).0, Some(0), "nothing there is fine");
    assert_eq!((run(&node, &["both", SERVER]).0, files()), (Some(0), 0));
    assert_eq!(run(&node, &["limit", SERVER]).0, Some(64));
}

#[test]
fn a_longer_time_that_was_given_meanwhile_stays() {
    let node = Node::new();
    let file = node.path("limits").join(SERVER);
    let port = serve(HERE, move |_, _| fs::write(&file, "9999999999 127.0.0.1 9421 ann|\n").ok().map(|()| vec![0]));
    run(&node, &["limit", SERVER, "0", HERE, &port.to_string(), "ann", ""]);
    assert_eq!(run(&node, &["expire"]).0, Some(0));
    assert!(run(&node, &["list"]).1.ends_with(" ann|\n"));
}

#[test]
fn a_master_that_was_off_leaves_the_end_of_a_maintenance_to_the_other() {
    let node = Node::new();
    let file = node.path("limits").join(SERVER);
    // Kept before an earlier boot, so many seconds over; gives whether it ended the maintenance.
    let ends = |address: &str, over: u64, boot: Option<&str>| {
        let (port, orders) = master(address, 0);
        run(&node, &["limit", SERVER, "0", address, &port.to_string(), "ann", "disk swap"]);
        run(&node, &["both", SERVER]);
        let text = fs::read_to_string(&file).unwrap();
        let (first, own_boot) = text.split_once('\n').unwrap();
        let (end, rest) = first.split_once(' ').unwrap();
        assert_eq!(rest, format!("{address} {port} ann|disk swap"), "as older versions write and read it");
        let end = end.parse::<u64>().unwrap() - over;
        fs::write(&file, format!("{end} {rest}\n{}\n", boot.unwrap_or(own_boot.trim()))).unwrap();
        assert_eq!(run(&node, &["expire"]).0, Some(0));
        *orders.lock().unwrap() == OFF
    };
    // No interface has this address.
    let other = "127.0.0.2";
    assert!(ends(other, 0, None), "it was on all the time");
    assert!(!ends(other, 0, Some("an-earlier-boot")) && file.exists(), "the other may have to be helped yet");
    assert!(!ends(other, 400, Some("an-earlier-boot")) && !file.exists());
    assert!(ends(HERE, 400, Some("an-earlier-boot")), "this one serves");
}

#[test]
fn the_timer_gets_a_copy_of_the_program() {
    let node = Node::new();
    let copy = node.text("lib/maintenance");
    assert_eq!(run(&node, &["install", &copy]), (Some(0), String::new()));
    assert!(fs::read(&copy).unwrap() == fs::read(program()).unwrap());
    assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o755);
    assert_eq!(run(&node, &["install", &node.text("lib")]).0, Some(1));
    assert!(!fs::read_dir(node.path("")).unwrap().any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with(".new")));
}
