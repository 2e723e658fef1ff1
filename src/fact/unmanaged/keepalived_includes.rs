//! Expands the `include` lines of keepalived's configuration. The entry point is
//! [`read_keepalived_config`].

use std::path::Path;

use globset::GlobBuilder;

use crate::fact::file::FileFacts;

/// The patterns of the files that are read in case keepalived includes them.
pub const INCLUDABLE_FILES: &str = "/etc/keepalived/* /etc/keepalived/*/*";
/// The spellings of `include`, which differ only in what counts as an error (lib/parser.c).
const KEYWORDS: [&str; 6] = ["include", "includer", "includem", "includew", "includeb", "includea"];

/// Returns the content of the configuration file at `path`, with the files that it includes.
///
/// An `include` stays in the text unless it names only `.conf` files among [`INCLUDABLE_FILES`].
/// Other files have not been read, and an adoption could not disable their notify scripts.
pub fn read_keepalived_config(files: &FileFacts, path: &str) -> Option<String> {
    expand_file(files, path, &[])
}

/// Returns the patterns of the `include` lines that [`read_keepalived_config`] has left in `text`.
pub fn unread_includes(text: &str) -> Vec<&str> {
    text.lines().filter_map(parse_include).collect()
}

/// Expands the file at `path`, which the files in `including` lead to.
fn expand_file(files: &FileFacts, path: &str, including: &[&str]) -> Option<String> {
    if including.contains(&path) {
        return None;
    }

    let including = [including, &[path]].concat();
    let directory = Path::new(path).parent()?;
    let expand_line = |line: &str| {
        let Some(pattern) = parse_include(line) else { return format!("{line}\n") };
        expand_pattern(files, &directory.join(pattern), &including)
            .unwrap_or_else(|| format!("include {pattern}\n"))
    };
    Some(files.content(path)?.lines().map(expand_line).collect())
}

fn expand_pattern(files: &FileFacts, pattern: &Path, including: &[&str]) -> Option<String> {
    let relative = pattern.strip_prefix("/etc/keepalived").ok()?;
    let relative = Vec::from_iter(relative.iter().filter_map(|part| part.to_str()));
    if relative.len() > 2 || relative.iter().any(|part| part.starts_with('.') || part.contains('$'))
    {
        return None;
    }

    let pattern = format!("/etc/keepalived/{}", relative.join("/"));
    let glob = GlobBuilder::new(&pattern).literal_separator(true).build().ok()?.compile_matcher();
    let paths = files.iter().map(|(path, _)| path);
    paths
        .filter(|path| glob.is_match(path) && files.content(path).is_some())
        .map(|path| path.ends_with(".conf").then(|| expand_file(files, path, including))?)
        .collect()
}

/// Returns the file name or pattern of an `include` line.
fn parse_include(line: &str) -> Option<&str> {
    let (keyword, rest) = line.trim().split_once([' ', '\t'])?;
    let pattern = rest.split(['#', '!']).next()?.trim().trim_matches('"');
    KEYWORDS.contains(&keyword).then_some(pattern)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::UnmanagedMachine;
    use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
    use crate::fact::unmanaged::testing::{
        draft_and_load, put_file, remarks_of_severity, runbook_cluster,
    };

    const MAIN: &str = "/etc/keepalived/keepalived.conf";

    /// Returns the runbook's machines, whose keepalived.conf only includes `pattern`.
    fn cluster_including(pattern: &str) -> Vec<UnmanagedMachine> {
        let mut machines = runbook_cluster();
        for master in [1, 5] {
            let text = machines[master].file_text(MAIN).to_owned();
            put_file(&mut machines[master], "/etc/keepalived/conf.d/mfs.conf", &text);
            put_file(&mut machines[master], MAIN, &format!("include {pattern}\n"));
        }
        machines
    }

    #[test]
    fn a_virtual_ip_in_an_included_file_is_adopted() {
        for pattern in ["/etc/keepalived/conf.d/*.conf", "./conf.d/{mfs,web}.conf # ours"] {
            let (draft, _, remarks) = draft_and_load(&cluster_including(pattern));

            assert_eq!(draft.vip.0.to_string(), "172.16.0.47");
            assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
        }
    }

    #[test]
    fn an_include_that_was_not_read_is_named() {
        let machines = cluster_including("/opt/ha/*.conf");
        let mut remarks = AdoptionRemarks::default();

        let draft = crate::fact::unmanaged::draft::draft_inventory(&machines, "mfs", &mut remarks);

        let error = draft.err().unwrap();
        assert!(error.contains("/opt/ha/*.conf"), "{error}");
    }

    #[test]
    fn a_file_that_includes_itself_is_not_expanded() {
        let machines = cluster_including("*.conf");

        let text = read_keepalived_config(&machines[5].files, MAIN).unwrap();

        assert_eq!(unread_includes(&text), ["*.conf"]);
    }
}
