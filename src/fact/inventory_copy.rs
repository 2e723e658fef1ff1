//! Probes the checksum of the inventory's copy on a node. The entry points are
//! [`inventory_copy_probe`] and [`parse_inventory_copy_checksum`].

use remote::shell::shell_quote;

use super::{ShellProbe, parse_sha256sum_line};

pub const NAME: &str = "inventory-copy";

/// Builds the probe that prints the SHA-256 checksum of the copy at `path`.
pub fn inventory_copy_probe(path: &str) -> ShellProbe {
    let script = format!("file={}\nsha256sum 2>/dev/null <\"$file\"", shell_quote(path));
    ShellProbe { name: NAME.to_owned(), script }
}

/// Parses the output of [`inventory_copy_probe`]. Returns `None` if the copy is missing or
/// unreadable; either way it has to be stored again.
pub fn parse_inventory_copy_checksum(output: &str) -> Option<String> {
    parse_sha256sum_line(output.trim_end())
}

#[cfg(test)]
mod tests {
    use moosefs::metadata::sha256_hex;

    use super::*;
    use crate::fact::testing::FakeNodeDir;

    #[test]
    fn only_a_readable_copy_has_a_checksum() {
        let dir = FakeNodeDir::with_files(&[("a copy", "name: a\n"), ("directory/file", "")]);
        let checksum_of = |name: &str| {
            let script = inventory_copy_probe(&dir.path_of(name)).script;
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            parse_inventory_copy_checksum(&String::from_utf8(output.stdout).unwrap())
        };

        assert_eq!(checksum_of("a copy"), Some(sha256_hex(b"name: a\n")));
        assert_eq!([checksum_of("missing"), checksum_of("directory")], [None, None]);
    }
}
