//! YAML as a tree that remembers where everything was written.
//!
//! Errors are wanted with line and column, also for duplicated keys, so the
//! tree is built from the parser's events and nothing is thrown away early.

use std::collections::HashMap;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Tag};

use super::diagnostic::{Findings, Placed, Pos};
use super::sign;

/// Deeper nesting than any inventory needs; keeps recursion over the tree bounded.
const MAX_DEPTH: usize = 32;
/// More values than any inventory needs; stops aliases that multiply.
const MAX_NODES: usize = 500_000;

#[derive(Debug, Clone)]
pub struct Tree {
    pub at: Pos,
    /// A local tag without its `!`, e.g. `env`.
    pub tag: Option<String>,
    pub kind: Kind,
}

#[derive(Debug, Clone)]
pub enum Kind {
    /// A scalar as written; `plain` when it was not quoted.
    Scalar {
        text: String,
        /// Written without quotes and not as a block.
        plain: bool,
    },
    List(Vec<Tree>),
    /// A mapping in the order written, each key once.
    Map(Vec<(Key, Tree)>),
}

pub type Key = Placed<String>;

impl Tree {
    /// Whether it is an unquoted nothing: empty, `~` or `null`.
    pub fn is_null(&self) -> bool {
        self.tag.is_none()
            && matches!(&self.kind, Kind::Scalar { text, plain: true } if matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL"))
    }

    /// A text without a tag.
    pub fn plain_text(&self) -> Option<&str> {
        if let (Kind::Scalar { text, .. }, None) = (&self.kind, &self.tag) { Some(text) } else { None }
    }

    /// What a mapping has for a key.
    pub fn get(&self, key: &str) -> Option<&Tree> {
        let Kind::Map(entries) = &self.kind else { return None };
        entries.iter().find(|(k, _)| k.value == key).map(|(_, tree)| tree)
    }

    /// Lays another tree over this one: mappings are merged key by key, anything else is replaced.
    pub fn overlay(&mut self, over: Tree) {
        match (&mut self.kind, over) {
            (Kind::Map(base), Tree { kind: Kind::Map(entries), tag: None, .. }) if self.tag.is_none() => {
                for (key, value) in entries {
                    match base.iter_mut().find(|(k, _)| k.value == key.value) {
                        Some((_, old)) => old.overlay(value),
                        None => base.push((key, value)),
                    }
                }
            }
            (_, over) => *self = over,
        }
    }

    fn count(&self) -> usize {
        1 + match &self.kind {
            Kind::Scalar { .. } => 0,
            Kind::List(items) => items.iter().map(Tree::count).sum(),
            Kind::Map(entries) => entries.iter().map(|(_, v)| v.count() + 1).sum(),
        }
    }

    fn depth(&self) -> usize {
        1 + match &self.kind {
            Kind::Scalar { .. } => 0,
            Kind::List(items) => items.iter().map(Tree::depth).max().unwrap_or(0),
            Kind::Map(entries) => entries.iter().map(|(_, v)| v.depth()).max().unwrap_or(0),
        }
    }
}

/// A collection whose end has not been seen yet.
struct Open {
    at: Pos,
    tag: Option<String>,
    anchor: usize,
    items: Vec<Tree>,
    map: Option<Pairs>,
}

#[derive(Default)]
struct Pairs {
    entries: Vec<(Key, Tree)>,
    /// Where each key was first written.
    known: HashMap<String, Pos>,
    key: Option<Key>,
    /// Whether the key is `<<`, which takes the keys of other mappings over.
    merges: bool,
    merged: Vec<(Key, Tree)>,
}

impl Pairs {
    /// All keys: those taken over stand back behind its own, and later ones behind earlier ones.
    fn all(mut self) -> Vec<(Key, Tree)> {
        for (key, tree) in self.merged {
            if self.known.insert(key.value.clone(), key.at).is_none() {
                self.entries.push((key, tree));
            }
        }
        self.entries
    }
}

/// Reads one document. `None` when it cannot be understood at all; errors are in `findings` then.
pub fn parse(text: &str, file: usize, findings: &mut Findings) -> Option<Tree> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut builder = Builder { findings, open: Vec::new(), anchors: HashMap::new(), root: None, nodes: 0 };
    for event in Parser::new_from_str(text) {
        let (event, span) = match event {
            Ok(pair) => pair,
            Err(error) => {
                syntax_error(text, file, *error.marker(), error.info(), builder.findings);
                return None;
            }
        };
        builder.event(event, pos(file, span.start))?;
    }
    if builder.root.is_none() {
        builder.findings.error(Pos { file, line: 1, column: 1 }, "the inventory is empty", "write one with `mfsctl inventory init`");
    }
    builder.root
}

/// Column and line both counted from 1.
fn pos(file: usize, marker: Marker) -> Pos {
    Pos { file, line: marker.line().max(1), column: marker.col() + 1 }
}

fn syntax_error(text: &str, file: usize, marker: Marker, info: &str, findings: &mut Findings) {
    let at = pos(file, marker);
    // The marks of git are misread as a part of what follows, often lines further on.
    let is_conflict = |line: &str| ["<<<<<<<", "=======", ">>>>>>>"].iter().any(|mark| line.starts_with(mark));
    if let Some(index) = text.lines().position(is_conflict) {
        let hint = "keep one of the two versions, and delete the lines with `<<<<<<<`, `=======` and `>>>>>>>`";
        return findings.error(Pos { file, line: index + 1, column: 1 }, "a mark of a merge conflict", hint);
    }
    // What follows a sign that is not what it looks like is misread, often lines further on.
    if let Some(sign) = sign::find(text).into_iter().rfind(|s| s.line <= at.line && at.line - s.line <= 5) {
        findings.misread(file, &sign);
    }
    let line = text.lines().nth(at.line.saturating_sub(1)).unwrap_or("");
    let indent: String = line.chars().take_while(|c| c.is_whitespace()).collect();
    let rest = line.char_indices().nth(at.column.saturating_sub(1)).map_or("", |(start, _)| &line[start..]);
    let before = &line[..line.len() - rest.len()];
    let is_content = |line: &str| !line.trim().is_empty() && !line.trim().starts_with('#');
    let above = text.lines().enumerate().take(at.line - 1).filter(|(_, l)| is_content(l)).last();
    // At the first colon of a line, the one above is to blame: it is a text that goes on, or its value is complete.
    let is_first_colon = info.starts_with("mapping values are not allowed") && !before.contains(": ");
    let lacks_key = info.starts_with("simple key expect") || (is_first_colon && above.is_some_and(|(_, l)| !has_key(l)));
    if let Some((index, above)) = above.filter(|_| lacks_key) {
        let column = above.chars().take_while(|c| c.is_whitespace()).count() + 1;
        let hint = "write a colon and a space between key and value; a comment begins with `#`";
        return findings.syntax_error(Pos { file, line: index + 1, column }, "this line is not `key: value`", hint);
    }
    let is_shifted = match above {
        Some((_, above)) if is_first_colon => indent.len() > above.len() - above.trim_start().len(),
        _ => info.starts_with("while parsing a block") && before.trim().is_empty(),
    };
    let hint = if indent.contains('\t') || (info.contains("tab") && !info.contains("printable")) {
        "indent with spaces; YAML allows no tabs there"
    } else if ["{{", "{%", "{#"].iter().any(|mark| line.contains(mark)) {
        TEMPLATE
    } else if info.starts_with("while parsing a quoted scalar") {
        "inside double quotes write `\\\\` for a backslash, or use single quotes"
    } else if is_shifted {
        "begin this line in the same column as the others of its list or mapping"
    } else if line.starts_with("```") {
        "delete this line: it marks a copied text, and is no part of it"
    } else if rest.trim_end() == "," {
        "delete the comma at the end of the line"
    } else if rest.starts_with(['*', '&', '%', '@', '`', '|', '>']) {
        "put quotes around a value that begins with `*`, `@`, `%` or another such sign"
    } else if line.contains(['{', '[']) {
        "close each bracket, also in the line above; inside `{…}` quote a value that contains `: `, a comma or a bracket"
    } else if line.matches(": ").count() > 1 {
        "put quotes around a value that contains `: `"
    } else {
        "look at this line and the one above it: indentation, quotes, brackets"
    };
    findings.syntax_error(at, info, hint);
}

const TEMPLATE: &str = "this is a template: give mfsctl the file that is made from it";

/// Whether a line is `key: value`, `key:`, or a part of something in brackets or quotes.
fn has_key(line: &str) -> bool {
    line.contains(": ") || line.trim_end().ends_with(':') || line.trim_start().starts_with(['-', '{', '}', '[', ']', '"', '\''])
}

struct Builder<'f> {
    findings: &'f mut Findings,
    open: Vec<Open>,
    anchors: HashMap<usize, Tree>,
    root: Option<Tree>,
    nodes: usize,
}

impl Builder<'_> {
    /// Takes one event; `None` stops the reading (the error is recorded).
    fn event(&mut self, event: Event<'_>, at: Pos) -> Option<()> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let tag = self.tag(tag.as_deref(), at);
                let tree = Tree { at, tag, kind: Kind::Scalar { text: text.into_owned(), plain: style == ScalarStyle::Plain } };
                self.close(tree, anchor)
            }
            Event::SequenceStart(anchor, tag) => self.start(at, tag.as_deref(), anchor, None),
            Event::MappingStart(anchor, tag) => self.start(at, tag.as_deref(), anchor, Some(Pairs::default())),
            Event::SequenceEnd | Event::MappingEnd => {
                let open = self.open.pop()?;
                let kind = match open.map {
                    Some(pairs) => Kind::Map(pairs.all()),
                    None => Kind::List(open.items),
                };
                self.close(Tree { at: open.at, tag: open.tag, kind }, open.anchor)
            }
            Event::Alias(id) => {
                let Some(tree) = self.anchors.get(&id).cloned() else {
                    return self.stop(at, "this alias refers to the value that contains it", "write the value itself");
                };
                self.nodes += tree.count();
                if self.open.len() + tree.depth() > MAX_DEPTH {
                    return self.stop(at, "nested too deeply", "an inventory needs only a few levels");
                }
                self.close(tree, 0)
            }
            // Every document has a value, if only an empty one.
            Event::DocumentStart(_) if self.root.is_some() => {
                self.stop(at, "a second document starts here", "an inventory is one document: remove this `---`")
            }
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentStart(_) | Event::DocumentEnd => Some(()),
        }
    }

    fn tag(&mut self, tag: Option<&Tag>, at: Pos) -> Option<String> {
        let tag = tag?;
        if tag.handle == "!" && !tag.suffix.is_empty() {
            return Some(tag.suffix.clone());
        }
        // `!!str` and its kin only repeat what an inventory's keys say already.
        let plain = tag.is_yaml_core_schema() || (tag.handle.is_empty() && tag.suffix == "!");
        if !plain {
            self.findings.error(at, "unknown tag", "known tags: !env, !file, !command, !age; quote a text that starts with `!`");
        }
        None
    }

    fn start(&mut self, at: Pos, tag: Option<&Tag>, anchor: usize, map: Option<Pairs>) -> Option<()> {
        if self.open.len() >= MAX_DEPTH {
            return self.stop(at, "nested too deeply", "an inventory needs only a few levels");
        }
        if let Some(Open { map: Some(Pairs { key: None, .. }), at: outer, .. }) = self.open.last() {
            let is_template = map.is_some() && (outer.line, outer.column + 1) == (at.line, at.column);
            return self.stop(at, "a key must be one word", if is_template { TEMPLATE } else { "write `key: value`" });
        }
        let tag = self.tag(tag, at);
        self.open.push(Open { at, tag, anchor, items: Vec::new(), map });
        Some(())
    }

    /// Puts a finished value where it belongs.
    fn close(&mut self, tree: Tree, anchor: usize) -> Option<()> {
        self.nodes += 1;
        if self.nodes > MAX_NODES {
            return self.stop(
                tree.at,
                "more than 500,000 values",
                "this is not an inventory; if aliases (`*name`) multiply, write the values themselves",
            );
        }
        if anchor > 0 {
            self.anchors.insert(anchor, tree.clone());
        }
        let Some(open) = self.open.last_mut() else {
            self.root = Some(tree);
            return Some(());
        };
        let Some(pairs) = &mut open.map else {
            open.items.push(tree);
            return Some(());
        };
        let Some(key) = pairs.key.take() else {
            if tree.tag.is_some() || anchor > 0 {
                return self.stop(
                    tree.at,
                    "a key cannot have a tag or an anchor",
                    "write `key: value`; quote a key that starts with `!` or `&`",
                );
            }
            return match tree.kind {
                Kind::Scalar { text, plain } => {
                    pairs.merges = plain && text == "<<";
                    pairs.key = Some(Key::new(text, tree.at));
                    Some(())
                }
                _ => self.stop(tree.at, "a key must be one word", "write `key: value`"),
            };
        };
        if std::mem::take(&mut pairs.merges) {
            let all = if let Kind::List(items) = tree.kind { items } else { vec![tree] };
            for tree in all {
                let Kind::Map(entries) = tree.kind else {
                    return self.stop(
                        tree.at,
                        "`<<` takes the keys of a mapping over, and this is none",
                        "write `<<: *name`, or a list of such",
                    );
                };
                pairs.merged.extend(entries);
            }
            return Some(());
        }
        match pairs.known.get(&key.value) {
            Some(first) => {
                let message = format!("duplicate key {:?}, first written in line {} column {}", key.value, first.line, first.column);
                self.findings.error(key.at, message, "keep one of the two");
            }
            None => {
                pairs.known.insert(key.value.clone(), key.at);
                pairs.entries.push((key, tree));
            }
        }
        Some(())
    }

    fn stop(&mut self, at: Pos, message: &str, hint: &str) -> Option<()> {
        self.findings.error(at, message, hint);
        None
    }
}
