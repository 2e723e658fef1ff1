//! Parses YAML into a tree that records the position of every value. The entry point is
//! [`parse_yaml`].
//!
//! Errors need a line and a column, even for duplicate keys, so the tree is built directly from the
//! parser's events.

use std::collections::HashMap;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Tag};

use super::confusables;
use super::diagnostic::{DiagnosticCollector, Located, SourcePosition};

/// The maximum nesting depth. It is more than any inventory needs, and bounds the recursion over
/// the tree.
const MAX_DEPTH: usize = 32;
/// The maximum number of values. It is more than any inventory needs, and stops aliases that expand
/// exponentially.
const MAX_NODES: usize = 500_000;
/// The maximum size of the copies that anchors and aliases make.
const MAX_COPIED_MIB: usize = 40;
/// What a copied value counts in addition to its text.
const BYTES_PER_VALUE: usize = 64;

/// A YAML value with its position and tag.
#[derive(Debug, Clone)]
pub struct YamlNode {
    pub at: SourcePosition,
    /// A local tag without its `!`, e.g. `env`.
    pub tag: Option<String>,
    pub kind: YamlValue,
}

/// The content of a [`YamlNode`].
#[derive(Debug, Clone)]
pub enum YamlValue {
    /// A scalar as written; `plain` when it was not quoted.
    Scalar {
        text: String,
        /// Written without quotes and not as a block.
        plain: bool,
    },
    List(Vec<YamlNode>),
    /// A mapping in the order written, each key once.
    Map(Vec<(YamlKey, YamlNode)>),
}

/// The key of a mapping entry, with its position.
pub type YamlKey = Located<String>;

impl YamlNode {
    /// Returns whether the value is an untagged YAML null: empty, `~` or `null` without quotes.
    pub fn is_null(&self) -> bool {
        self.tag.is_none()
            && matches!(&self.kind, YamlValue::Scalar { text, plain: true }
                if matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL"))
    }

    /// Returns the text of a scalar that has no tag.
    pub fn untagged_text(&self) -> Option<&str> {
        if let (YamlValue::Scalar { text, .. }, None) = (&self.kind, &self.tag) {
            Some(text)
        } else {
            None
        }
    }

    /// Returns the value of `key` if this is a mapping that contains it.
    pub fn get(&self, key: &str) -> Option<&YamlNode> {
        let YamlValue::Map(entries) = &self.kind else { return None };
        entries.iter().find(|(k, _)| k.value == key).map(|(_, tree)| tree)
    }

    /// Merges `over` into this tree. Mappings are merged key by key, and everything else is
    /// replaced.
    pub fn overlay(&mut self, over: YamlNode) {
        match (&mut self.kind, over) {
            (YamlValue::Map(base), YamlNode { kind: YamlValue::Map(entries), tag: None, .. })
                if self.tag.is_none() =>
            {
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

    /// Returns the number of values and keys in this tree.
    fn node_count(&self) -> usize {
        1 + match &self.kind {
            YamlValue::Scalar { .. } => 0,
            YamlValue::List(items) => items.iter().map(YamlNode::node_count).sum(),
            YamlValue::Map(entries) => entries.iter().map(|(_, v)| v.node_count() + 1).sum(),
        }
    }

    /// Returns the size of the texts, keys and tags in this tree.
    fn text_bytes(&self) -> usize {
        self.tag.as_ref().map_or(0, String::len)
            + match &self.kind {
                YamlValue::Scalar { text, .. } => text.len(),
                YamlValue::List(items) => items.iter().map(YamlNode::text_bytes).sum(),
                YamlValue::Map(entries) => {
                    entries.iter().map(|(key, value)| key.value.len() + value.text_bytes()).sum()
                }
            }
    }

    /// Returns the nesting depth, which is 1 for a scalar.
    fn depth(&self) -> usize {
        1 + match &self.kind {
            YamlValue::Scalar { .. } => 0,
            YamlValue::List(items) => items.iter().map(YamlNode::depth).max().unwrap_or(0),
            YamlValue::Map(entries) => entries.iter().map(|(_, v)| v.depth()).max().unwrap_or(0),
        }
    }
}

/// A list or mapping whose end has not been parsed yet.
struct OpenCollection {
    at: SourcePosition,
    tag: Option<String>,
    anchor: usize,
    items: Vec<YamlNode>,
    map: Option<OpenMapping>,
}

/// The entries of a mapping that is being parsed.
#[derive(Default)]
struct OpenMapping {
    entries: Vec<(YamlKey, YamlNode)>,
    /// Where each key was first written.
    key_positions: HashMap<String, SourcePosition>,
    /// The key whose value comes next.
    pending_key: Option<YamlKey>,
    /// Whether the pending key is `<<`, which merges the keys of other mappings into this one.
    is_merge_key: bool,
    merged: Vec<(YamlKey, YamlNode)>,
}

impl OpenMapping {
    /// Returns the mapping's own entries followed by the merged ones. Its own keys override merged
    /// keys, and earlier merged keys override later ones.
    fn into_entries(mut self) -> Vec<(YamlKey, YamlNode)> {
        for (key, tree) in self.merged {
            if self.key_positions.insert(key.value.clone(), key.at).is_none() {
                self.entries.push((key, tree));
            }
        }
        self.entries
    }
}

/// Parses one YAML document, whose positions refer to the text with the index `file`. Returns
/// `None` if it cannot be parsed at all; the errors are then in `diagnostics`.
pub fn parse_yaml(
    text: &str,
    file: usize,
    diagnostics: &mut DiagnosticCollector,
) -> Option<YamlNode> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut builder = YamlTreeBuilder {
        diagnostics,
        open: Vec::new(),
        anchors: HashMap::new(),
        root: None,
        nodes: 0,
        copied_bytes: 0,
    };

    // The parser buffers a whole `[…]` or `{…}` before its first event, so counting events alone
    // would come too late.
    if has_too_many_separators(text) {
        builder.abort(
            SourcePosition { file, line: 1, column: 1 },
            "more than 500,000 values",
            "this is not an inventory",
        )?;
    }

    for event in Parser::new_from_str(text) {
        let (event, span) = match event {
            Ok(pair) => pair,
            Err(error) => {
                report_syntax_error(text, file, *error.marker(), error.info(), builder.diagnostics);
                return None;
            }
        };
        builder.handle_event(event, marker_position(file, span.start))?;
    }

    if builder.root.is_none() {
        builder.diagnostics.error(
            SourcePosition { file, line: 1, column: 1 },
            "the inventory is empty",
            "write one with `mfsctl inventory init`",
        );
    }
    builder.root
}

/// Returns whether the commas, colons and dashes outside comment lines indicate more than
/// [`MAX_NODES`] values.
fn has_too_many_separators(text: &str) -> bool {
    let mut items = 0;
    let mut keys = 0;
    text.len() > MAX_NODES
        && text.lines().map(str::trim).filter(|line| !line.starts_with('#')).any(|line| {
            let count = |separator: &str| line.matches(separator).take(MAX_NODES + 1).count();
            items +=
                line.matches(',').take(MAX_NODES + 1).count() + usize::from(line.starts_with("- "));
            if items <= MAX_NODES && line.contains(':') {
                keys += count(": ").max(count("\":")) + usize::from(line.ends_with(':'));
            }
            items.max(keys) + keys > MAX_NODES
        })
}

/// Converts a marker of the parser to a position whose line and column count from 1.
fn marker_position(file: usize, marker: Marker) -> SourcePosition {
    SourcePosition { file, line: marker.line().max(1), column: marker.col() + 1 }
}

/// Records a YAML syntax error, with a position and a hint that point to its most likely cause.
fn report_syntax_error(
    text: &str,
    file: usize,
    marker: Marker,
    info: &str,
    diagnostics: &mut DiagnosticCollector,
) {
    let at = marker_position(file, marker);
    // The parser takes git's conflict markers for a part of what follows, and often fails several
    // lines later.
    let is_conflict =
        |line: &str| ["<<<<<<<", "=======", ">>>>>>>"].iter().any(|mark| line.starts_with(mark));
    if let Some(index) = text.lines().position(is_conflict) {
        let hint = "keep one of the two versions, and delete the lines with `<<<<<<<`, `=======` \
                    and `>>>>>>>`";
        return diagnostics.error(
            SourcePosition { file, line: index + 1, column: 1 },
            "merge conflict marker",
            hint,
        );
    }

    // The text after a confusable character is misparsed, and the parser often fails several lines
    // later.
    if let Some(confusable) = confusables::find_confusables(text)
        .into_iter()
        .rfind(|s| s.line <= at.line && at.line - s.line <= 5)
    {
        diagnostics.report_confusable(file, &confusable);
    }

    let line = text.lines().nth(at.line.saturating_sub(1)).unwrap_or("");
    let indent: String = line.chars().take_while(|c| c.is_whitespace()).collect();
    let rest = line
        .char_indices()
        .nth(at.column.saturating_sub(1))
        .map_or("", |(start, _)| &line[start..]);
    let before = &line[..line.len() - rest.len()];
    let is_content = |line: &str| !line.trim().is_empty() && !line.trim().starts_with('#');
    let above = text.lines().enumerate().take(at.line - 1).filter(|(_, l)| is_content(l)).last();

    // An error at the first colon of a line may be caused by the line above: it is either a scalar
    // that continues, or its value is already complete.
    let is_first_colon =
        info.starts_with("mapping values are not allowed") && !before.contains(": ");
    let lacks_key = info.starts_with("simple key expect")
        || (is_first_colon && above.is_some_and(|(_, l)| !looks_like_yaml_entry(l)));
    if let Some((index, above)) = above.filter(|_| lacks_key) {
        let column = above.chars().take_while(|c| c.is_whitespace()).count() + 1;
        let hint = "write a colon and a space between key and value; a comment begins with `#`";
        return diagnostics.syntax_error(
            SourcePosition { file, line: index + 1, column },
            "this line is not `key: value`",
            hint,
        );
    }

    let is_shifted = match above {
        Some((_, above)) if is_first_colon => indent.len() > above.len() - above.trim_start().len(),
        _ => info.starts_with("while parsing a block") && before.trim().is_empty(),
    };
    let hint = if indent.contains('\t') || (info.contains("tab") && !info.contains("printable")) {
        "indent with spaces; YAML allows no tabs there"
    } else if ["{{", "{%", "{#"].iter().any(|mark| line.contains(mark)) {
        TEMPLATE_HINT
    } else if info.starts_with("while parsing a quoted scalar") {
        "inside double quotes write `\\\\` for a backslash, or use single quotes"
    } else if is_shifted {
        "align this line with the other entries of its list or mapping"
    } else if line.starts_with("```") {
        "delete this line: it is a code block marker, not part of the inventory"
    } else if rest.trim_end() == "," {
        "delete the comma at the end of the line"
    } else if rest.starts_with(['*', '&', '%', '@', '`', '|', '>']) {
        "put quotes around a value that begins with `*`, `@`, `%` or another special character"
    } else if line.contains(['{', '[']) {
        "close each bracket, also in the line above; inside `{…}` quote a value that contains `: \
         `, a comma or a bracket"
    } else if line.matches(": ").count() > 1 {
        "put quotes around a value that contains `: `"
    } else {
        "check this line and the one above it: indentation, quotes, brackets"
    };
    diagnostics.syntax_error(at, info, hint);
}

const TEMPLATE_HINT: &str = "this is a template: render it and pass the result to mfsctl";

/// Returns whether a line is `key: value` or `key:`, or starts with a dash, a bracket or a quote.
fn looks_like_yaml_entry(line: &str) -> bool {
    line.contains(": ")
        || line.trim_end().ends_with(':')
        || line.trim_start().starts_with(['-', '{', '}', '[', ']', '"', '\''])
}

/// Builds a [`YamlNode`] from the events of the parser.
struct YamlTreeBuilder<'f> {
    diagnostics: &'f mut DiagnosticCollector,
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, YamlNode>,
    root: Option<YamlNode>,
    nodes: usize,
    copied_bytes: usize,
}

impl YamlTreeBuilder<'_> {
    /// Processes one parser event. `None` means that a fatal error was recorded and parsing must
    /// stop.
    fn handle_event(&mut self, event: Event<'_>, at: SourcePosition) -> Option<()> {
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let tag = self.read_tag(tag.as_deref(), at);
                let tree = YamlNode {
                    at,
                    tag,
                    kind: YamlValue::Scalar {
                        text: text.into_owned(),
                        plain: style == ScalarStyle::Plain,
                    },
                };
                self.insert_value(tree, anchor)
            }
            Event::SequenceStart(anchor, tag) => {
                self.open_collection(at, tag.as_deref(), anchor, None)
            }
            Event::MappingStart(anchor, tag) => {
                self.open_collection(at, tag.as_deref(), anchor, Some(OpenMapping::default()))
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let open = self.open.pop()?;
                let kind = match open.map {
                    Some(pairs) => YamlValue::Map(pairs.into_entries()),
                    None => YamlValue::List(open.items),
                };
                self.insert_value(YamlNode { at: open.at, tag: open.tag, kind }, open.anchor)
            }
            Event::Alias(id) => {
                let Some(tree) = self.anchors.get(&id).cloned() else {
                    return self.abort(
                        at,
                        "this alias refers to the value that contains it",
                        "write the value itself",
                    );
                };

                self.nodes += tree.node_count();
                self.count_copy(&tree, at)?;
                if self.open.len() + tree.depth() > MAX_DEPTH {
                    return self.abort(
                        at,
                        "nested too deeply",
                        "an inventory needs only a few levels",
                    );
                }
                self.insert_value(tree, 0)
            }
            // Every document has a value, even if it is empty, so an existing root means that this
            // is a second document.
            Event::DocumentStart(_) if self.root.is_some() => self.abort(
                at,
                "a second document starts here",
                "an inventory is one document: remove this `---`",
            ),
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart(_)
            | Event::DocumentEnd => Some(()),
        }
    }

    /// Returns the name of a local tag such as `!env`. Standard YAML tags are ignored, and any
    /// other tag is recorded as an error.
    fn read_tag(&mut self, tag: Option<&Tag>, at: SourcePosition) -> Option<String> {
        let tag = tag?;
        if tag.handle == "!" && !tag.suffix.is_empty() {
            return Some(tag.suffix.clone());
        }
        // `!!str` and similar tags only repeat the type that the inventory's key already implies.
        let plain = tag.is_yaml_core_schema() || (tag.handle.is_empty() && tag.suffix == "!");
        if !plain {
            self.diagnostics.error(
                at,
                "unknown tag",
                "known tags: !env, !file, !command, !age; quote a text that starts with `!`",
            );
        }
        None
    }

    /// Begins a mapping if `map` is given, and otherwise a list. Returns `None` after a fatal
    /// error.
    fn open_collection(
        &mut self,
        at: SourcePosition,
        tag: Option<&Tag>,
        anchor: usize,
        map: Option<OpenMapping>,
    ) -> Option<()> {
        if self.open.len() >= MAX_DEPTH {
            return self.abort(at, "nested too deeply", "an inventory needs only a few levels");
        }
        if let Some(OpenCollection {
            map: Some(OpenMapping { pending_key: None, .. }),
            at: outer,
            ..
        }) = self.open.last()
        {
            let is_template =
                map.is_some() && (outer.line, outer.column + 1) == (at.line, at.column);
            return self.abort(
                at,
                "a key must be one word",
                if is_template { TEMPLATE_HINT } else { "write `key: value`" },
            );
        }

        let tag = self.read_tag(tag, at);
        self.open.push(OpenCollection { at, tag, anchor, items: Vec::new(), map });
        Some(())
    }

    /// Inserts a finished value as the root, a list item, a mapping key or a mapping value. Returns
    /// `None` after a fatal error.
    fn insert_value(&mut self, tree: YamlNode, anchor: usize) -> Option<()> {
        self.nodes += 1;
        if self.nodes > MAX_NODES {
            return self.abort(
                tree.at,
                "more than 500,000 values",
                "this is not an inventory; if aliases (`*name`) multiply, write the values \
                 themselves",
            );
        }

        if anchor > 0 {
            self.count_copy(&tree, tree.at)?;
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
        let Some(key) = pairs.pending_key.take() else {
            if tree.tag.is_some() || anchor > 0 {
                return self.abort(
                    tree.at,
                    "a key cannot have a tag or an anchor",
                    "write `key: value`; quote a key that starts with `!` or `&`",
                );
            }
            return match tree.kind {
                YamlValue::Scalar { text, plain } => {
                    pairs.is_merge_key = plain && text == "<<";
                    pairs.pending_key = Some(YamlKey::new(text, tree.at));
                    Some(())
                }
                _ => self.abort(tree.at, "a key must be one word", "write `key: value`"),
            };
        };

        if std::mem::take(&mut pairs.is_merge_key) {
            let all = if let YamlValue::List(items) = tree.kind { items } else { vec![tree] };
            for tree in all {
                let YamlValue::Map(entries) = tree.kind else {
                    return self.abort(
                        tree.at,
                        "the value of the merge key `<<` is not a mapping",
                        "write `<<: *name`, or a list of aliases",
                    );
                };
                pairs.merged.extend(entries);
            }
            return Some(());
        }

        match pairs.key_positions.get(&key.value) {
            Some(first) => {
                let message = format!(
                    "duplicate key {:?}, first written in line {} column {}",
                    key.value, first.line, first.column
                );
                self.diagnostics.error(key.at, message, "keep one of the two");
            }
            None => {
                pairs.key_positions.insert(key.value.clone(), key.at);
                pairs.entries.push((key, tree));
            }
        }
        Some(())
    }

    /// Counts a copy of `tree` against the limit. Returns `None` if that is exceeded.
    fn count_copy(&mut self, tree: &YamlNode, at: SourcePosition) -> Option<()> {
        self.copied_bytes += tree.text_bytes() + BYTES_PER_VALUE * tree.node_count();
        // The limit on the number of values has its own message.
        if self.copied_bytes > MAX_COPIED_MIB << 20 && self.nodes <= MAX_NODES {
            let message = format!("anchors and aliases expand to more than {MAX_COPIED_MIB} MiB");
            return self.abort(
                at,
                &message,
                "if aliases (`*name`) multiply, write the values themselves",
            );
        }
        Some(())
    }

    /// Records a fatal error and returns `None`, which stops the parsing.
    fn abort(&mut self, at: SourcePosition, message: &str, hint: &str) -> Option<()> {
        self.diagnostics.error(at, message, hint);
        None
    }
}
