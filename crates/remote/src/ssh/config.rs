//! Parses the part of ssh_config(5) that decides where and how to connect. The entry point is
//! [`read_host_config`].
//!
//! `ssh -G` is consulted only where this parser may interpret a file differently from ssh, because
//! a process for each host would be most of the local cost of a login. Unused keywords are ignored.
//! So are `Match` blocks other than `Match all`, because their conditions may run commands.

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The depth at which a chain of `Include` directives is treated as a loop. It is ssh's own limit.
const MAX_INCLUDE_DEPTH: usize = 16;

/// The keywords that this parser cannot evaluate reliably, because they change the meaning of
/// others or their value is not a list of words.
const UNSUPPORTED_KEYWORDS: [&str; 2] = ["canonicalizehostname", "proxycommand"];

/// The ssh_config settings that apply to one host.
#[derive(Debug, Default)]
pub(super) struct HostConfig {
    /// The values by lowercase keyword.
    pub values: HashMap<String, Vec<String>>,
    /// The locations (`file:line`) of blocks that were not understood.
    pub skipped: Vec<String>,
    /// Whether ssh may interpret the configuration differently.
    pub may_differ_from_ssh: bool,
}

/// Reads the settings for the host `alias` from `~/.ssh/config` and then from `ssh_config` in
/// `system_dir`. Missing files are ignored. An invalid value is an error of the form
/// `file:line: message`.
pub(super) fn read_host_config(
    alias: &str,
    home: &Path,
    system_dir: &Path,
) -> Result<HostConfig, String> {
    let mut reader = SshConfigParser { alias, home, config: HostConfig::default() };
    reader.parse_file(&home.join(".ssh/config"), &home.join(".ssh"), 0)?;
    let system_file = system_dir.join("ssh_config");
    reader.parse_file(&system_file, system_dir, 0)?;
    // Some systems have theirs in /usr/etc.
    reader.config.may_differ_from_ssh |= !system_file.exists();
    Ok(reader.config)
}

impl HostConfig {
    /// Records the values of a keyword. Its first occurrence wins, except that identity and
    /// certificate files accumulate. Fails for an invalid port.
    pub fn set(&mut self, keyword: &str, values: &[String]) -> Result<(), String> {
        let port = values.first().filter(|_| keyword == "port");
        if let Some(invalid) = port.filter(|port| !port.parse().is_ok_and(|port: u16| port > 0)) {
            return Err(format!("{invalid} is not a port"));
        }
        let known = self.values.entry(keyword.to_owned()).or_default();
        match keyword {
            "identityfile" | "certificatefile" => known.extend(values.first().cloned()),
            _ if known.is_empty() => *known = values.to_vec(),
            _ => {}
        }
        Ok(())
    }

    /// Returns all values of a keyword, which are none if it is not set.
    pub fn get_all(&self, keyword: &str) -> &[String] {
        self.values.get(keyword).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the first value of a keyword, or `None` if it is not set.
    pub fn get_first(&self, keyword: &str) -> Option<String> {
        self.get_all(keyword).first().cloned()
    }

    /// Returns whether the first value of a keyword is one of `candidates`, ignoring case.
    pub fn is_one_of(&self, keyword: &str, candidates: &[&str]) -> bool {
        self.get_first(keyword)
            .is_some_and(|value| candidates.iter().any(|word| value.eq_ignore_ascii_case(word)))
    }
}

/// Collects the settings for one host from ssh_config files.
struct SshConfigParser<'a> {
    alias: &'a str,
    home: &'a Path,
    config: HostConfig,
}

impl SshConfigParser<'_> {
    /// Parses one file and those that it includes, and records the settings that apply to the host.
    /// Relative includes are resolved against `include_dir`.
    fn parse_file(&mut self, path: &Path, include_dir: &Path, depth: usize) -> Result<(), String> {
        let text = match fs::read(path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            // A directory among the included files is skipped, as in ssh.
            Err(e)
                if matches!(
                    e.kind(),
                    ErrorKind::NotFound | ErrorKind::IsADirectory | ErrorKind::NotADirectory
                ) =>
            {
                return Ok(());
            }
            Err(e) => return Err(format!("cannot read {}: {e}", path.display())),
        };

        let mut active = true;
        for (index, line) in text.lines().enumerate() {
            let location = format!("{}:{}", path.display(), index + 1);
            let words =
                split_config_line(line).map_err(|message| format!("{location}: {message}"))?;
            let Some((keyword, values)) = words.split_first() else { continue };
            let keyword = keyword.to_ascii_lowercase();

            // Newer versions of ssh also treat single quotes and backslashes as quoting.
            self.config.may_differ_from_ssh |=
                UNSUPPORTED_KEYWORDS.contains(&keyword.as_str()) || line.contains(['\'', '\\']);
            if values.is_empty() {
                return Err(format!("{location}: {keyword} needs a value"));
            }
            match keyword.as_str() {
                "host" => {
                    active = matches_host_patterns(self.alias, values.iter().map(String::as_str))
                }
                "match" => {
                    let all = values.len() == 1
                        && values.first().is_some_and(|v| v.eq_ignore_ascii_case("all"));
                    if !all {
                        self.config.skipped.push(location);
                        self.config.may_differ_from_ssh = true;
                    }
                    active = all;
                }
                "include" if active => {
                    // Character classes, tokens, variables and other users' home directories are
                    // not expanded here.
                    let is_unsupported = |v: &String| {
                        v.contains(['[', '%', '$']) || (v.starts_with('~') && !v.starts_with("~/"))
                    };
                    self.config.may_differ_from_ssh |= values.iter().any(is_unsupported);
                    if depth >= MAX_INCLUDE_DEPTH {
                        return Err(format!("{location}: Include forms a loop"));
                    }
                    for included in values
                        .iter()
                        .flat_map(|v| expand_glob(&include_dir.join(expand_tilde(v, self.home))))
                    {
                        self.parse_file(&included, include_dir, depth + 1)?;
                    }
                }
                _ if active => self
                    .config
                    .set(&keyword, values)
                    .map_err(|message| format!("{location}: {message}"))?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// Splits a line into its keyword and values. Whitespace or one `=` follows the keyword, double
/// quotes enclose a value, and `#` starts a comment. Fails on an unclosed quote.
fn split_config_line(line: &str) -> Result<Vec<String>, String> {
    let line = line.trim();
    if line.is_empty() || line.starts_with('#') {
        return Ok(Vec::new());
    }

    let end = line.find(|c: char| c.is_whitespace() || c == '=').unwrap_or(line.len());
    let (keyword, rest) = line.split_at(end);
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest);
    let mut words = vec![keyword.to_owned()];
    let mut word: Option<String> = None;
    let mut quoted = false;
    for c in rest.chars() {
        match c {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            '#' if !quoted && word.is_none() => break,
            c if c.is_whitespace() && !quoted => words.extend(word.take()),
            c => word.get_or_insert_default().push(c),
        }
    }

    words.extend(word);
    if quoted { Err("a quote is not closed".to_owned()) } else { Ok(words) }
}

/// Returns whether a host name matches a pattern list (ssh_config(5), PATTERNS): at least one
/// pattern matches, and none that is negated with `!`.
pub(super) fn matches_host_patterns<'a>(
    name: &str,
    patterns: impl Iterator<Item = &'a str>,
) -> bool {
    let (negated, positive): (Vec<&str>, Vec<&str>) =
        patterns.partition(|pattern| pattern.starts_with('!'));
    positive.iter().any(|pattern| matches_wildcard(pattern, name))
        && !negated.iter().any(|pattern| matches_wildcard(&pattern[1..], name))
}

/// Returns whether a pattern with the wildcards `*` and `?` matches the whole text.
pub fn matches_wildcard(pattern: &str, text: &str) -> bool {
    // This is the fast path, because most names in a long known_hosts file have no wildcards.
    if !pattern.contains(['*', '?']) {
        return pattern == text;
    }
    let pattern = regex::escape(pattern).replace(r"\*", ".*").replace(r"\?", ".");
    regex::Regex::new(&format!("(?s)^{pattern}$")).is_ok_and(|pattern| pattern.is_match(text))
}

/// Replaces the tilde of `~` or `~/…` with the home directory. Other paths are returned unchanged.
pub(super) fn expand_tilde(path: &str, home: &Path) -> PathBuf {
    match path.strip_prefix('~') {
        Some("") => home.to_owned(),
        Some(rest) if rest.starts_with('/') => home.join(rest.trim_start_matches('/')),
        _ => PathBuf::from(path),
    }
}

/// Expands `*` and `?` in the components of `path`, and returns the matching paths in sorted order.
fn expand_glob(path: &Path) -> Vec<PathBuf> {
    let mut paths = vec![PathBuf::new()];
    for part in path.components() {
        let name = part.as_os_str().to_string_lossy().into_owned();
        if !name.contains(['*', '?']) {
            paths.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        let matching = |entry: &fs::DirEntry| {
            let file = entry.file_name().to_string_lossy().into_owned();
            matches_wildcard(&name, &file) && (!file.starts_with('.') || name.starts_with('.'))
        };
        let entries = paths.iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
        paths = entries.filter(matching).map(|entry| entry.path()).collect();
        paths.sort();
    }
    paths
}

/// The values of the `%` tokens (ssh_config(5), TOKENS).
pub(super) struct SshConfigTokens<'a> {
    pub home: &'a Path,
    pub host: &'a str,
    pub alias: &'a str,
    pub port: u16,
    pub user: &'a str,
    pub local_user: &'a str,
    pub key_name: &'a str,
}

impl SshConfigTokens<'_> {
    /// Substitutes `%h %n %p %r %u %d %k %%` and the environment variables `${NAME}` in `text`.
    /// Other tokens are left unchanged.
    pub fn expand(&self, text: &str) -> String {
        let mut out = String::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            if c == '$'
                && let Some((name, rest)) =
                    chars.as_str().strip_prefix('{').and_then(|rest| rest.split_once('}'))
                && let Ok(value) = std::env::var(name)
            {
                out.push_str(&value);
                chars = rest.chars();
                continue;
            }

            if c != '%' {
                out.push(c);
                continue;
            }
            match chars.next() {
                Some('h') => out.push_str(self.host),
                Some('n') => out.push_str(self.alias),
                Some('p') => out.push_str(&self.port.to_string()),
                Some('r') => out.push_str(self.user),
                Some('u') => out.push_str(self.local_user),
                Some('d') => out.push_str(&self.home.to_string_lossy()),
                Some('k') => out.push_str(self.key_name),
                Some('%') => out.push('%'),
                Some(other) => out.extend(['%', other]),
                None => out.push('%'),
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::temp_home;

    fn read_config_from_files(files: &[(&str, &str)], alias: &str) -> Result<HostConfig, String> {
        let (home, _) = temp_home(files);
        read_host_config(alias, home.path(), home.path())
    }

    #[test]
    fn the_first_value_wins_and_identities_add_up() {
        let text = "Host node1\n  User admin\n  IdentityFile ~/.ssh/a\n\
                    Host *\n  User root\n  Port=2222\n  IdentityFile \"~/.ssh/b c\" # mine\n";
        let found = read_config_from_files(
            &[(".ssh/config", text), ("ssh_config", "Port 1\nProxyJump gate\n")],
            "node1",
        )
        .unwrap();
        assert_eq!(
            ["user", "port", "proxyjump"].map(|keyword| found.get_first(keyword).unwrap()),
            ["admin", "2222", "gate"]
        );
        assert_eq!(found.get_all("identityfile"), ["~/.ssh/a", "~/.ssh/b c"]);
    }

    #[test]
    fn negated_patterns_and_match_blocks_exclude() {
        let text = "Host node* !node2\nUser a\nMatch exec true\nUser b\nPort 9\nMatch all\n\
                    UnknownThing yes\nUser c\n";
        assert_eq!(
            read_config_from_files(&[(".ssh/config", text)], "node1").unwrap().get_all("user"),
            ["a"]
        );
        let second = read_config_from_files(&[(".ssh/config", text)], "node2").unwrap();
        assert_eq!(
            (second.get_all("user").concat().as_str(), second.get_first("port")),
            ("c", None)
        );
    }

    #[test]
    fn includes_follow_wildcards_and_stay_inside_their_block() {
        let main = "Host other\n\
                    Include config.d/*.conf\n\
                    Host *\n\
                    Include config.d config.d/2.conf missing\n\
                    Include */1.conf\n";
        let files = [
            (".ssh/config", main),
            (".ssh/config.d/1.conf", "User one\n"),
            (".ssh/config.d/2.conf", "Host n*\nUser two\n"),
        ];
        assert_eq!(read_config_from_files(&files, "node1").unwrap().get_all("user"), ["two"]);
        assert_eq!(read_config_from_files(&files, "other").unwrap().get_all("user"), ["one"]);
    }

    #[test]
    fn invalid_lines_are_reported_with_their_location() {
        let place = |text: &str| read_config_from_files(&[(".ssh/config", text)], "x").unwrap_err();
        assert!(place("\nPort many\n").ends_with("config:2: many is not a port"));
        assert!(place("User \"a\n").ends_with("config:1: a quote is not closed"));
        assert!(place("Host *\nInclude config\n").contains("loop"));
        assert!(place("User\n").ends_with("user needs a value"));
    }

    #[test]
    fn tokens_expand() {
        let tokens = SshConfigTokens {
            home: Path::new("/h"),
            host: "10.0.0.1",
            alias: "n",
            port: 22,
            user: "root",
            local_user: "me",
            key_name: "k",
        };
        assert_eq!(tokens.expand("%d/%r@%h:%p-%n-%u%%%Z%k%"), "/h/root@10.0.0.1:22-n-me%%Zk%");
        assert_eq!(
            tokens.expand("${PATH}${NO_SUCH_NAME}$x"),
            format!("{}${{NO_SUCH_NAME}}$x", std::env::var("PATH").unwrap())
        );
    }

    proptest::proptest! {
        #[test]
        fn a_text_matches_itself_and_stars(text in "[a-c.]{0,8}", prefix in "[a-c.]{0,4}") {
            proptest::prop_assert!(matches_wildcard(&text, &text));
            let longer = format!("{prefix}{text}");
            let starred = format!("*{text}");
            let one_more = format!("{text}?");
            proptest::prop_assert!(matches_wildcard(&starred, &longer));
            proptest::prop_assert!(!matches_wildcard(&one_more, &text));
        }
    }
}
