//! Tests the commands on files and on the trash against a real MooseFS: a master, chunkservers, a
//! mount and an sshd in their own namespaces. The fixture is [`harness::MooseFsSandbox`].
//!
//! Needs root, `/dev/fuse`, and what `scripts/setup` puts under `target/moosefs`.

mod adoption;
mod comparison;
mod cost;
mod harness;
mod mounts;
mod protection;
mod recovery;
mod refusals;
mod rendering;
mod settings;
mod snapshots;
mod statements;
mod tenants;
mod trash;

/// Returns file names that a careless tool misreads: with blanks, quotes, line breaks, `|`, `%`,
/// UTF-8, GBK, dashes and glob patterns.
pub fn awkward_file_names() -> Vec<Vec<u8>> {
    let mut names: Vec<Vec<u8>> = [
        &b"plain"[..],
        b"a b  c ",
        b"it's \"quoted\"",
        b"two\nlines",
        b"a|b|c",
        b"100%d %s",
        "gr\u{fc}n-\u{6587}\u{4ef6}".as_bytes(),
        b"\xCE\xC4\xBC\xFE",
        b"-rf",
        b"$HOME `id` \\x",
        b"*?[a-z]{b}",
        b".hidden",
        b"(deleted)",
        b"\x01\x1b[2J\t",
    ]
    .iter()
    .map(|n| n.to_vec())
    .collect();
    names.push(vec![b'n'; 255]);
    names
}

/// A line for each command that does nothing but work on files.
pub const FILE_COMMANDS: [&str; 16] = [
    "append-chunks /x /y",
    "class list",
    "class set 2 /x",
    "dir info /x",
    "eattr get /x",
    "eattr set noowner /x",
    "file check",
    "file info /x",
    "goal get /x",
    "quota get",
    "snapshot create /x",
    "snapshot list",
    "sustained list",
    "trash list",
    "trashtime get /x",
    "trashtime set 1d /x",
];
