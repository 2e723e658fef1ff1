//! Probes the id files that show which MooseFS file system a chunkserver and its disks belong to.
//! The entry points are [`identity_probe`] and [`parse_identity`].

use std::collections::BTreeMap;

use remote::shell;

use super::{FactError, ShellProbe};

const NAME: &str = "identity";

/// The ids that a chunkserver and its disks have stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkserverIdentity {
    /// The id that the master assigned to this chunkserver (`chunkserverid.mfs`).
    pub server_id: Option<u16>,
    /// Id of the metadata that the chunkserver last served.
    pub metadata_id: Option<u64>,
    /// The same id on each disk that has one, by data directory (`.metaid`).
    pub disks: BTreeMap<String, u64>,
    /// Whether a disk has a `.metaid` that could not be read. `disks` is incomplete then.
    pub has_unread_disk: bool,
}

/// Builds the probe that reads a chunkserver's `id_file` (`chunkserverid.mfs`) and the `.metaid` in
/// each of its data directories.
pub fn identity_probe(id_file: &str, disks: &[&str]) -> ShellProbe {
    let script = format!(
        "set --; for d in {}; do [ ! -s \"$d/.metaid\" ] || set -- \"$@\" \"$d\"; done\n\
         for d do echo \"$d\"; done; echo ---\n\
         for d do shift; set -- \"$@\" \"$d/.metaid\"; done\n\
         [ $# -eq 0 ] || od -An -v -tx1 -w8 -- \"$@\" 2>/dev/null\n\
         echo ---; [ ! -s {file} ] || od -An -v -tx1 -w10 -N10 {file}\n",
        shell::shell_join(disks),
        file = shell::shell_quote(id_file),
    );
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`identity_probe`]. Ids that are zero, or of a length that MooseFS does not
/// write, are omitted.
pub fn parse_identity(output: &str) -> Result<ChunkserverIdentity, FactError> {
    let [disks, ids, server_ids] = super::split_parts(NAME, output)?;
    let number = |line: &str, digits: usize| {
        let hex: String = line.split_whitespace().collect();
        if hex.len() == digits { u128::from_str_radix(&hex, 16).ok() } else { None }
    };
    let ids: Vec<Option<u128>> = ids.lines().map(|line| number(line, 16)).collect();
    let has_unread_disk = ids.iter().flatten().count() != disks.lines().count();
    let mut identity = ChunkserverIdentity { has_unread_disk, ..ChunkserverIdentity::default() };
    if ids.len() == disks.lines().count() {
        let known = disks
            .lines()
            .zip(ids)
            .filter_map(|(disk, id)| Some((disk.to_owned(), u64::try_from(id?).ok()?)));
        identity.disks = known.filter(|(_, id)| *id != 0).collect();
    }

    if let Some(server_ids) = number(server_ids.trim(), 20) {
        identity.server_id = u16::try_from(server_ids >> 64).ok().filter(|id| *id != 0);
        identity.metadata_id =
            u64::try_from(server_ids & u128::from(u64::MAX)).ok().filter(|id| *id != 0);
    }
    Ok(identity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn ids_are_read_from_real_files() {
        let dir = FakeNodeDir::with_files(&[("new/other", "")]);
        dir.write("a b/.metaid", 7_u64.to_be_bytes());
        dir.write("c/.metaid", u64::MAX.to_be_bytes());
        let read = || {
            parse_identity(&run_shell(
                &identity_probe(
                    &dir.path_of("id"),
                    &[&dir.path_of("a b"), &dir.path_of("new"), &dir.path_of("c")],
                )
                .script,
            ))
            .unwrap()
        };

        let disks = BTreeMap::from([(dir.path_of("a b"), 7), (dir.path_of("c"), u64::MAX)]);
        assert_eq!(
            read(),
            ChunkserverIdentity {
                server_id: None,
                metadata_id: None,
                disks: disks.clone(),
                has_unread_disk: false
            }
        );

        dir.write("id", [&[0, 3][..], &9_u64.to_be_bytes()].concat());
        assert_eq!(
            read(),
            ChunkserverIdentity {
                server_id: Some(3),
                metadata_id: Some(9),
                disks,
                has_unread_disk: false
            }
        );

        dir.write("c/.metaid", "torn");
        assert_eq!((read().server_id, read().has_unread_disk), (Some(3), true));
    }
}
