//! What was connected to a master that lost its power.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{setsockopt, sockopt::TcpRepair};

use super::{LISTENS, calls, does, logs, remove};
use crate::sandbox::Node;

const LIST: &str = "data/.mfs-ha/connections";

/// In a network of this thread's own.
#[test]
fn the_next_master_resets_what_the_last_one_had_open_and_nothing_that_lives() {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
    let master = TcpListener::bind("127.0.0.9:0").unwrap();
    let connect = || (TcpStream::connect(master.local_addr().unwrap()).unwrap(), master.accept().unwrap().0);
    let ((mut waits, lost), (mut lives, mut served)) = (connect(), connect());

    let (last, next) = (Node::active(), Node::alone("node2"));
    [&last, &next].iter().for_each(|node| fs::create_dir(node.path("data/.mfs-ha")).unwrap());
    last.write("proc/net/tcp", &(LISTENS.to_owned() + &fs::read_to_string("/proc/thread-self/net/tcp").unwrap()));
    last.notify("master");
    let service = last.service();
    last.until("both are noted", |node| node.read(LIST).lines().count() == 2);
    drop(service);
    // It ends without a word to the other end.
    setsockopt(&lost, TcpRepair, &1).unwrap();
    drop(lost);

    next.write(LIST, &format!("no connection\n10.9.9.9:9421 127.0.0.1:1\n{}", last.read(LIST)));
    does(&next, "promote");
    waits.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    assert_eq!(waits.read(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
    lives.write_all(b"x").unwrap();
    served.read_exact(&mut [0]).unwrap();
}

#[test]
fn after_a_power_cut_nobody_hears_of_the_address_before_mfsmaster_listens() {
    for lost in [true, false] {
        let node = Node::alone("node2");
        if lost {
            node.lost("Secondary");
        }
        node.write("mount-waits", "");
        let mut promotion = node.spawn(&["promote"]);
        node.until("it mounts", |node| calls(node, "mount") > 0);
        assert_eq!(calls(&node, "arping -q -A"), usize::from(!lost), "{}", node.read("calls"));
        remove(&node, "mount-waits");
        logs(&node, "promote: mfsmaster listens");
        assert!(promotion.0.wait().unwrap().success());
        assert_eq!(calls(&node, "arping -q -A"), usize::from(!lost) + 1, "{}", node.read("calls"));
    }
}
