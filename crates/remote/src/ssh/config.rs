//! The part of ssh_config(5) that decides where and how to connect.
//!
//! `ssh -G` is asked where this may read a file otherwise than ssh does: a process for each host is the greater part of what
//! a login costs this computer. Keywords that nobody asks for are ignored, as are `Match` blocks other than `Match all`:
//! their conditions may run commands.

use std::collections::HashMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Depth at which a chain of `Include` is taken for a loop (ssh's own limit).
const INCLUDE_DEPTH: usize = 16;

/// Keywords that change what others say, or whose value is no list of words.
const BEYOND: [&str; 2] = ["canonicalizehostname", "proxycommand"];

#[derive(Debug, Default)]
pub(super) struct HostConfig {
    /// By keyword, in small letters.
    pub values: HashMap<String, Vec<String>>,
    /// Places of blocks that were not understood.
    pub skipped: Vec<String>,
    /// ssh may understand it otherwise.
    pub doubtful: bool,
}

/// Reads `~/.ssh/config`, then `SYSTEM/ssh_config`. Missing files are no error; wrong values are, as `file:line: what`.
pub(super) fn read(alias: &str, home: &Path, system: &Path) -> Result<HostConfig, String> {
    let mut reader = Reader { alias, home, found: HostConfig::default() };
    reader.file(&home.join(".ssh/config"), &home.join(".ssh"), 0)?;
    let own = system.join("ssh_config");
    reader.file(&own, system, 0)?;
    // Some systems have theirs in /usr/etc.
    reader.found.doubtful |= !own.exists();
    Ok(reader.found)
}

impl HostConfig {
    /// Takes a keyword and its values: the first line of it counts, files of keys add up.
    pub fn set(&mut self, keyword: &str, values: &[String]) -> Result<(), String> {
        let port = values.first().filter(|_| keyword == "port");
        if let Some(wrong) = port.filter(|port| !port.parse().is_ok_and(|port: u16| port > 0)) {
            return Err(format!("{wrong} is not a port"));
        }
        let known = self.values.entry(keyword.to_owned()).or_default();
        match keyword {
            "identityfile" | "certificatefile" => known.extend(values.first().cloned()),
            _ if known.is_empty() => *known = values.to_vec(),
            _ => {}
        }
        Ok(())
    }

    pub fn all(&self, keyword: &str) -> &[String] {
        self.values.get(keyword).map(Vec::as_slice).unwrap_or_default()
    }

    /// The first one.
    pub fn one(&self, keyword: &str) -> Option<String> {
        self.all(keyword).first().cloned()
    }

    /// Whether the first one is among these.
    pub fn is(&self, keyword: &str, words: &[&str]) -> bool {
        self.one(keyword).is_some_and(|value| words.iter().any(|word| value.eq_ignore_ascii_case(word)))
    }
}

struct Reader<'a> {
    alias: &'a str,
    home: &'a Path,
    found: HostConfig,
}

impl Reader<'_> {
    fn file(&mut self, path: &Path, base: &Path, depth: usize) -> Result<(), String> {
        let text = match fs::read(path) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            // A folder among included files is passed over, as ssh does.
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory | ErrorKind::NotADirectory) => return Ok(()),
            Err(e) => return Err(format!("cannot read {}: {e}", path.display())),
        };
        let mut active = true;
        for (index, line) in text.lines().enumerate() {
            let place = format!("{}:{}", path.display(), index + 1);
            let words = split(line).map_err(|what| format!("{place}: {what}"))?;
            let Some((keyword, values)) = words.split_first() else { continue };
            let keyword = keyword.to_ascii_lowercase();
            // In newer versions of ssh these quote as well.
            self.found.doubtful |= BEYOND.contains(&keyword.as_str()) || line.contains(['\'', '\\']);
            if values.is_empty() {
                return Err(format!("{place}: {keyword} needs a value"));
            }
            match keyword.as_str() {
                "host" => active = listed(self.alias, values.iter().map(String::as_str)),
                "match" => {
                    let all = values.len() == 1 && values.first().is_some_and(|v| v.eq_ignore_ascii_case("all"));
                    if !all {
                        self.found.skipped.push(place);
                        self.found.doubtful = true;
                    }
                    active = all;
                }
                "include" if active => {
                    // Classes of characters, tokens, variables, and homes of other accounts.
                    let beyond = |v: &String| v.contains(['[', '%', '$']) || (v.starts_with('~') && !v.starts_with("~/"));
                    self.found.doubtful |= values.iter().any(beyond);
                    if depth >= INCLUDE_DEPTH {
                        return Err(format!("{place}: Include forms a loop"));
                    }
                    for included in values.iter().flat_map(|v| expand_glob(&base.join(tilde(v, self.home)))) {
                        self.file(&included, base, depth + 1)?;
                    }
                }
                _ if active => self.found.set(&keyword, values).map_err(|what| format!("{place}: {what}"))?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// Splits a line into keyword and values: blanks or one `=` after the keyword, double quotes around a value, `#` comments.
fn split(line: &str) -> Result<Vec<String>, String> {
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

/// Whether patterns name a host (ssh_config(5), PATTERNS): one must match, and none behind a `!`.
pub(super) fn listed<'a>(name: &str, patterns: impl Iterator<Item = &'a str>) -> bool {
    let (not, these): (Vec<&str>, Vec<&str>) = patterns.partition(|pattern| pattern.starts_with('!'));
    these.iter().any(|pattern| wildcard(pattern, name)) && !not.iter().any(|pattern| wildcard(&pattern[1..], name))
}

/// Whether a pattern of `*` and `?` matches the whole text.
pub fn wildcard(pattern: &str, text: &str) -> bool {
    // As most names of a long known_hosts file are.
    if !pattern.contains(['*', '?']) {
        return pattern == text;
    }
    let pattern = regex::escape(pattern).replace(r"\*", ".*").replace(r"\?", ".");
    regex::Regex::new(&format!("(?s)^{pattern}$")).is_ok_and(|pattern| pattern.is_match(text))
}

/// `~` and `~/…` with the home directory in place of the tilde.
pub(super) fn tilde(path: &str, home: &Path) -> PathBuf {
    match path.strip_prefix('~') {
        Some("") => home.to_owned(),
        Some(rest) if rest.starts_with('/') => home.join(rest.trim_start_matches('/')),
        _ => PathBuf::from(path),
    }
}

/// A path whose parts may hold wildcards, as the files that match, sorted.
fn expand_glob(path: &Path) -> Vec<PathBuf> {
    let mut found = vec![PathBuf::new()];
    for part in path.components() {
        let name = part.as_os_str().to_string_lossy().into_owned();
        if !name.contains(['*', '?']) {
            found.iter_mut().for_each(|path| path.push(part));
            continue;
        }
        let matching = |entry: &fs::DirEntry| {
            let file = entry.file_name().to_string_lossy().into_owned();
            wildcard(&name, &file) && (!file.starts_with('.') || name.starts_with('.'))
        };
        let entries = found.iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
        found = entries.filter(matching).map(|entry| entry.path()).collect();
        found.sort();
    }
    found
}

/// What `%` tokens stand for (ssh_config(5), TOKENS).
pub(super) struct Tokens<'a> {
    pub home: &'a Path,
    pub host: &'a str,
    pub alias: &'a str,
    pub port: u16,
    pub user: &'a str,
    pub local_user: &'a str,
    pub key_name: &'a str,
}

impl Tokens<'_> {
    /// Puts values in place of `%h %n %p %r %u %d %k %%` and of `${NAME}`; other tokens stay as they are.
    pub fn expand(&self, text: &str) -> String {
        let mut out = String::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            if c == '$'
                && let Some((name, rest)) = chars.as_str().strip_prefix('{').and_then(|rest| rest.split_once('}'))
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
    use crate::ssh::testing::home;

    fn config(files: &[(&str, &str)], alias: &str) -> Result<HostConfig, String> {
        let (home, _) = home(files);
        read(alias, home.path(), home.path())
    }

    #[test]
    fn the_first_value_wins_and_identities_add_up() {
        let text =
            "Host node1\n  User admin\n  IdentityFile ~/.ssh/a\nHost *\n  User root\n  Port=2222\n  IdentityFile \"~/.ssh/b c\" # mine\n";
        let found = config(&[(".ssh/config", text), ("ssh_config", "Port 1\nProxyJump gate\n")], "node1").unwrap();
        assert_eq!(["user", "port", "proxyjump"].map(|keyword| found.one(keyword).unwrap()), ["admin", "2222", "gate"]);
        assert_eq!(found.all("identityfile"), ["~/.ssh/a", "~/.ssh/b c"]);
    }

    #[test]
    fn negated_patterns_and_match_blocks_exclude() {
        let text = "Host node* !node2\nUser a\nMatch exec true\nUser b\nPort 9\nMatch all\nUnknownThing yes\nUser c\n";
        assert_eq!(config(&[(".ssh/config", text)], "node1").unwrap().all("user"), ["a"]);
        let second = config(&[(".ssh/config", text)], "node2").unwrap();
        assert_eq!((second.all("user").concat().as_str(), second.one("port")), ("c", None));
    }

    #[test]
    fn includes_follow_wildcards_and_stay_inside_their_block() {
        let main = "Host other\nInclude config.d/*.conf\nHost *\nInclude config.d config.d/2.conf missing\nInclude */1.conf\n";
        let files = [(".ssh/config", main), (".ssh/config.d/1.conf", "User one\n"), (".ssh/config.d/2.conf", "Host n*\nUser two\n")];
        assert_eq!(config(&files, "node1").unwrap().all("user"), ["two"]);
        assert_eq!(config(&files, "other").unwrap().all("user"), ["one"]);
    }

    #[test]
    fn wrong_lines_are_named() {
        let place = |text: &str| config(&[(".ssh/config", text)], "x").unwrap_err();
        assert!(place("\nPort many\n").ends_with("config:2: many is not a port"));
        assert!(place("User \"a\n").ends_with("config:1: a quote is not closed"));
        assert!(place("Host *\nInclude config\n").contains("loop"));
        assert!(place("User\n").ends_with("user needs a value"));
    }

    #[test]
    fn tokens_expand() {
        let tokens =
            Tokens { home: Path::new("/h"), host: "10.0.0.1", alias: "n", port: 22, user: "root", local_user: "me", key_name: "k" };
        assert_eq!(tokens.expand("%d/%r@%h:%p-%n-%u%%%Z%k%"), "/h/root@10.0.0.1:22-n-me%%Zk%");
        assert_eq!(tokens.expand("${PATH}${NO_SUCH_NAME}$x"), format!("{}${{NO_SUCH_NAME}}$x", std::env::var("PATH").unwrap()));
    }

    proptest::proptest! {
        #[test]
        fn a_text_matches_itself_and_stars(text in "[a-c.]{0,8}", prefix in "[a-c.]{0,4}") {
            proptest::prop_assert!(wildcard(&text, &text));
            let longer = format!("{prefix}{text}");
            let (starred, one_more) = (format!("*{text}"), format!("{text}?"));
            proptest::prop_assert!(wildcard(&starred, &longer));
            proptest::prop_assert!(!wildcard(&one_more, &text));
        }
    }
}
