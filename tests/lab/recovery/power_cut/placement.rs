//! Asks MooseFS's own tool where the replicas of files are. Start with [`locate_chunks`].

use std::collections::BTreeMap;

use super::writers::IDLE;
use super::{CLIENT, TIMEOUT_SECS, VICTIM};
use crate::harness::LabWorld;

/// A file's only chunk, as the master knows it.
#[derive(Debug)]
pub struct Chunk {
    /// `ID_VERSION`, as in the names of its files.
    pub name: String,
    /// The chunkservers with a valid replica.
    pub nodes: Vec<String>,
}

impl Chunk {
    pub fn id(&self) -> &str {
        self.name.split_once('_').unwrap().0
    }
}

/// Returns the chunk of each file at or below a path. Files without a chunk are left out.
pub fn locate_chunks(w: &LabWorld, path: &str) -> BTreeMap<String, Chunk> {
    let list = format!("find {path} -type f -exec mfsfileinfo {{}} +");
    let (code, listing) = w.try_sh(CLIENT, &list, TIMEOUT_SECS);
    assert_eq!(code, 0, "{listing}");

    let mut chunks = BTreeMap::new();
    let mut file = "";
    for line in listing.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [heading] if heading.starts_with('/') => file = heading.trim_end_matches(':'),
            ["chunk", "0:", name, "/", ..] => {
                chunks.insert(file.to_owned(), Chunk { name: name.to_owned(), nodes: Vec::new() });
            }
            ["copy", _, address, ..] if line.contains("status:VALID") => {
                chunks.get_mut(file).unwrap().nodes.push(node_at(w, address));
            }
            _ => {}
        }
    }
    chunks
}

/// Waits until the victim has registered its chunks with the master again.
pub fn wait_until_victim_serves(w: &LabWorld, root: &str) {
    let victim = w.lab().spec().nodes.iter().find(|node| node.name == VICTIM).unwrap().address;
    let has_replica = format!("mfsfileinfo {root}/{IDLE}/* | grep '{victim}:.*status:VALID'");
    w.wait_until(CLIENT, &has_replica, TIMEOUT_SECS);
}

/// Returns the name of the node at `IP:PORT`.
fn node_at(w: &LabWorld, address: &str) -> String {
    let mut nodes = w.lab().spec().nodes.iter();
    nodes.find(|node| address.starts_with(&format!("{}:", node.address))).unwrap().name.clone()
}
