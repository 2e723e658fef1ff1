//! Tests what happens to the clients' connections after the active master has lost power.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{setsockopt, sockopt::TcpRepair};

use super::{LISTENING_TCP_TABLE, assert_succeeds, count_calls, remove_sandbox_file, wait_for_log};
use crate::ha::sandbox::MasterSandbox;

const CONNECTION_LIST: &str = "data/.mfs-ha/connections";

/// This runs in a network namespace that is private to the test's thread.
#[test]
fn new_master_resets_the_dead_masters_connections_but_no_live_ones() {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
    let master = TcpListener::bind("127.0.0.9:0").unwrap();
    let connect =
        || (TcpStream::connect(master.local_addr().unwrap()).unwrap(), master.accept().unwrap().0);
    let (mut waiting_client, dead_server_end) = connect();
    let (mut live_client, mut live_server_end) = connect();

    let old_master = MasterSandbox::active_master();
    let new_master = MasterSandbox::without_witnesses("node2");
    [&old_master, &new_master]
        .iter()
        .for_each(|node| fs::create_dir(node.path("data/.mfs-ha")).unwrap());
    old_master.write(
        "proc/net/tcp",
        &(LISTENING_TCP_TABLE.to_owned()
            + &fs::read_to_string("/proc/thread-self/net/tcp").unwrap()),
    );
    old_master.notify("master");
    let service = old_master.spawn_agent();
    old_master.wait_until("both are noted", |node| node.read(CONNECTION_LIST).lines().count() == 2);
    drop(service);
    // In repair mode, the socket closes without sending anything to the other end.
    setsockopt(&dead_server_end, TcpRepair, &1).unwrap();
    drop(dead_server_end);

    new_master.write(
        CONNECTION_LIST,
        &format!("no connection\n10.9.9.9:9421 127.0.0.1:1\n{}", old_master.read(CONNECTION_LIST)),
    );
    assert_succeeds(&new_master, "promote");
    waiting_client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    assert_eq!(
        waiting_client.read(&mut [0]).map_err(|error| error.kind()),
        Err(ErrorKind::ConnectionReset)
    );
    live_client.write_all(b"x").unwrap();
    live_server_end.read_exact(&mut [0]).unwrap();
}

#[test]
fn vip_is_announced_only_after_mfsmaster_listens_if_the_peer_was_lost() {
    for lost in [true, false] {
        let node = MasterSandbox::without_witnesses("node2");
        if lost {
            node.set_peer_lost("Secondary");
        }

        node.write("mount-waits", "");
        let mut promotion = node.spawn_ha(&["promote"]);
        node.wait_until("it mounts", |node| count_calls(node, "mount") > 0);
        assert_eq!(
            count_calls(&node, "arping -q -A"),
            usize::from(!lost),
            "{}",
            node.read("calls")
        );

        remove_sandbox_file(&node, "mount-waits");
        wait_for_log(&node, "promote: mfsmaster listens");
        assert!(promotion.0.wait().unwrap().success());
        assert_eq!(
            count_calls(&node, "arping -q -A"),
            usize::from(!lost) + 1,
            "{}",
            node.read("calls")
        );
    }
}
