//! The reload of a chunkserver that is connected.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::sandbox::{DISKS, HERE, MATRIX, Node, answering, coming, one_disk};

/// A disk that is being read, with so many chunks by now.
fn being_read(chunks: u8) -> Vec<u8> {
    one_disk("/", 4, chunks)
}

/// The ports are the master's for clients and for chunkservers, and its own.
fn rejoined(node: &Node, [port, servers, own]: [u16; 3], seconds: u16, condition: &str) -> Result<(), String> {
    let [servers, own, seconds] = [servers, own, seconds].map(|number| number.to_string());
    fs::write(node.path("mark"), "").unwrap();
    node.chunks("rejoin", port, &[&servers, &seconds, "a.service", "reload", HERE, &own, condition, &node.text("mark")])
}

/// Reloads a chunkserver that comes back on another connection, while the master and its own port answer like this.
fn comes_back(node: &Node, port: u16, own: u16, seconds: u16) -> Result<(), String> {
    let servers = TcpListener::bind((HERE, 0)).unwrap();
    let master = servers.local_addr().unwrap();
    let (line, reloaded) = (TcpStream::connect(master).unwrap(), node.path("reloaded"));
    let daemon = std::thread::spawn(move || {
        while !reloaded.exists() {
            std::thread::sleep(Duration::from_millis(20));
        }
        drop(line);
        std::thread::sleep(Duration::from_millis(400));
        TcpStream::connect(master).unwrap()
    });
    let ended = rejoined(node, [port, master.port(), own], seconds, "");
    assert!(node.path("reloaded").exists(), "{ended:?}");
    drop((daemon.join().unwrap(), servers));
    ended
}

/// Its file alone was wrong: somebody changed it, and the daemon has not read it.
#[test]
fn a_chunkserver_that_had_the_code_stays_connected() {
    let (node, servers) = (Node::new(), TcpListener::bind((HERE, 0)).unwrap());
    let _line = TcpStream::connect(servers.local_addr().unwrap()).unwrap();
    assert_eq!(rejoined(&node, [node.closed(), servers.local_addr().unwrap().port(), node.closed()], 60, ""), Ok(()));
    assert!(node.path("reloaded").exists());
}

#[test]
fn a_chunkserver_is_waited_for_until_the_master_has_its_chunks_again() {
    let node = Node::new();
    // Another one comes first.
    let (port, asked) = answering(MATRIX, |before| coming([0, 2].contains(&before)));
    assert_eq!(comes_back(&node, port, node.closed(), 60), Ok(()));
    assert_eq!(fs::read_to_string(node.path("reloaded")).unwrap(), "reload a.service\n");
    assert_eq!(asked.load(Ordering::SeqCst), 4);
}

#[test]
fn a_chunkserver_is_waited_for_as_long_as_it_reads_its_disks() {
    let node = Node::new();
    let (own, told) = answering(DISKS, |before| being_read(u8::try_from(before).unwrap()));
    let (port, _) = answering(MATRIX, move |before| coming(before > 0 && told.load(Ordering::SeqCst) < 3));
    assert_eq!(comes_back(&node, port, own, 2), Ok(()));
}

#[test]
fn a_chunkserver_that_gets_no_further_is_not_restarted_once_more() {
    let node = Node::new();
    let (own, told) = answering(DISKS, |_| being_read(7));
    let (port, _) = answering(MATRIX, |before| coming(before > 0));
    assert!(comes_back(&node, port, own, 2).unwrap_err().contains("not back at the master with all its chunks"));
    assert_eq!(told.load(Ordering::SeqCst), 2);
    assert!(!node.path("mark").exists(), "it is connected with its new settings");
    fs::remove_file(node.path("reloaded")).unwrap();
    assert!(rejoined(&node, [port, node.closed(), own], 2, "").unwrap_err().contains("does not have all chunks of another chunkserver"));
    assert!(!node.path("reloaded").exists() && node.path("mark").exists(), "two would be away");
}

/// While it waits for another one, a disk may go out of use.
#[test]
fn what_a_reload_would_delete_is_looked_for_after_the_wait() {
    let node = Node::new();
    let (port, asked) = answering(MATRIX, |before| coming(before < 2));
    let disk = node.text("");
    let (own, told) = answering(DISKS, move |_| one_disk(&disk, if asked.load(Ordering::SeqCst) == 3 { 2 } else { 0 }, 7));
    assert!(rejoined(&node, [port, node.closed(), own], 5, "spared").unwrap_err().contains("is out of use"));
    assert!(told.load(Ordering::SeqCst) == 1 && !node.path("reloaded").exists() && node.path("mark").exists());
}
