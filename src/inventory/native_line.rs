//! Recognises lines from MooseFS's configuration files or fstab that were written in place of an
//! inventory mapping. The entry point is [`convert_native_line`].

use super::rule;

/// Converts a line of mfshdd.cfg, mfsexports.cfg, mfstopology.cfg or fstab to the equivalent
/// mapping of the inventory `section`. Returns the name of that file and the mapping in YAML, or
/// `None` if the text is not such a line.
pub fn convert_native_line(section: &str, line: &str) -> Option<(&'static str, String)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let list = |options: &str| format!("[{}]", options.split(',').collect::<Vec<_>>().join(", "));
    let keys = |keys: &[(&str, &str)]| {
        // `*` would be an alias, and `>` begins a block.
        let quoted = |value: &str| {
            if value.starts_with(['*', '<', '>']) {
                format!("\"{value}\"")
            } else {
                value.to_owned()
            }
        };
        let keys: Vec<String> = keys
            .iter()
            .filter(|(_, v)| !v.is_empty())
            .map(|(key, value)| format!("{key}: {}", quoted(value)))
            .collect();
        format!("{{{}}}", keys.join(", "))
    };

    Some(match (section, words.as_slice()) {
        ("chunk-disk", [path, limit @ ..])
            if limit.len() <= 1
                && limit.iter().all(|limit| rule::validate_disk_limit(limit).is_ok()) =>
        {
            let (mark, path) = path.split_at(path.find('/')?);
            if mark.is_empty() && limit.is_empty() {
                return None;
            }
            (
                "mfshdd.cfg",
                keys(&[("path", path), ("limit", limit.first().unwrap_or(&"")), ("mark", mark)]),
            )
        }
        ("export", [network, path, options @ ..]) if options.len() <= 1 => {
            let options = options.first().map(|options| list(options)).unwrap_or_default();
            ("mfsexports.cfg", keys(&[("network", network), ("path", path), ("options", &options)]))
        }
        ("topology", [network, switch]) => {
            ("mfstopology.cfg", keys(&[("network", network), ("switch", switch)]))
        }
        ("mount", [source, path, "fuse" | "moosefs", ..]) => {
            let folder = source.split_once(':').map_or("", |(_, folder)| folder);
            ("/etc/fstab", keys(&[("path", path), ("folder", folder)]))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::convert_native_line;

    #[test]
    fn native_lines_are_converted_to_mappings() {
        for (section, line, expected) in [
            ("chunk-disk", "/mnt/mfs1", None),
            ("chunk-disk", "/mnt/mfs1 200GiB", Some("{path: /mnt/mfs1, limit: 200GiB}")),
            ("chunk-disk", "*/mnt/mfs1", Some("{path: /mnt/mfs1, mark: \"*\"}")),
            ("chunk-disk", "/mnt/my disk", None),
            (
                "export",
                "* / rw,alldirs,maproot=0",
                Some("{network: \"*\", path: /, options: [rw, alldirs, maproot=0]}"),
            ),
            ("export", "10.0.0.0/24 .", Some("{network: 10.0.0.0/24, path: .}")),
            ("topology", "10.0.1.0/24 1", Some("{network: 10.0.1.0/24, switch: 1}")),
            ("mount", "/mnt/mfs", None),
            ("mount", "mfsmount /mnt/mfs fuse rw,_netdev 0 0", Some("{path: /mnt/mfs}")),
            (
                "mount",
                "mfsmaster:/shop /mnt/shop moosefs defaults 0 0",
                Some("{path: /mnt/shop, folder: /shop}"),
            ),
            ("ssh", "root a", None),
        ] {
            assert_eq!(
                convert_native_line(section, line).map(|(_, mapping)| mapping).as_deref(),
                expected,
                "{line}"
            );
        }
    }
}
