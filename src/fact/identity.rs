//! Which MooseFS a chunkserver and its disks belong to: the ids they keep in files.

use std::collections::BTreeMap;

use super::{FactError, Question};
use crate::remote::shell;

const NAME: &str = "identity";

/// The ids found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// What the master numbered this chunkserver with (`chunkserverid.mfs`).
    pub server: Option<u16>,
    /// Id of the metadata that the chunkserver last served.
    pub metadata: Option<u64>,
    /// The same id on each disk that has one, by data directory (`.metaid`).
    pub disks: BTreeMap<String, u64>,
    /// Whether a disk has a `.metaid` that could not be read. `disks` is incomplete then.
    pub has_unread_disk: bool,
}

/// Asks a chunkserver for them; `file` is its `chunkserverid.mfs`.
pub fn ask(file: &str, disks: &[&str]) -> Question {
    let script = format!(
        "set --; for d in {}; do [ ! -s \"$d/.metaid\" ] || set -- \"$@\" \"$d\"; done\n\
         for d do echo \"$d\"; done; echo ---\n\
         for d do shift; set -- \"$@\" \"$d/.metaid\"; done\n\
         [ $# -eq 0 ] || od -An -v -tx1 -w8 -- \"$@\" 2>/dev/null\n\
         echo ---; [ ! -s {file} ] || od -An -v -tx1 -w10 -N10 {file}\n",
        shell::join(disks),
        file = shell::quote(file),
    );
    Question { name: NAME.to_owned(), script }
}

/// Reads the answer. Ids of a length that MooseFS does not write are left out.
pub fn parse(answer: &str) -> Result<Identity, FactError> {
    let [disks, ids, own] = super::parts(NAME, answer)?;
    let number = |line: &str, digits: usize| {
        let hex: String = line.split_whitespace().collect();
        if hex.len() == digits { u128::from_str_radix(&hex, 16).ok() } else { None }
    };
    let ids: Vec<Option<u128>> = ids.lines().map(|line| number(line, 16)).collect();
    let has_unread_disk = ids.iter().flatten().count() != disks.lines().count();
    let mut found = Identity { has_unread_disk, ..Identity::default() };
    if ids.len() == disks.lines().count() {
        let known = disks.lines().zip(ids).filter_map(|(disk, id)| Some((disk.to_owned(), u64::try_from(id?).ok()?)));
        found.disks = known.filter(|(_, id)| *id != 0).collect();
    }
    if let Some(own) = number(own.trim(), 20) {
        found.server = u16::try_from(own >> 64).ok().filter(|id| *id != 0);
        found.metadata = u64::try_from(own & u128::from(u64::MAX)).ok().filter(|id| *id != 0);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed};

    #[test]
    fn ids_are_read_from_real_files() {
        let dir = Folder::with(&[("new/other", "")]);
        dir.put("a b/.metaid", 7_u64.to_be_bytes());
        dir.put("c/.metaid", u64::MAX.to_be_bytes());
        let read = || parse(&printed(&ask(&dir.at("id"), &[&dir.at("a b"), &dir.at("new"), &dir.at("c")]).script)).unwrap();
        let disks = BTreeMap::from([(dir.at("a b"), 7), (dir.at("c"), u64::MAX)]);
        assert_eq!(read(), Identity { server: None, metadata: None, disks: disks.clone(), has_unread_disk: false });
        dir.put("id", [&[0, 3][..], &9_u64.to_be_bytes()].concat());
        assert_eq!(read(), Identity { server: Some(3), metadata: Some(9), disks, has_unread_disk: false });
        dir.put("c/.metaid", "torn");
        assert_eq!((read().server, read().has_unread_disk), (Some(3), true));
    }
}
