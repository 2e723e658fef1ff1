//! Finds the shell scripts in Rust source and renders them without running that source. The entry
//! point is [`find_scripts`].
//!
//! A string counts as shell if it is a `.sh` file, has shell syntax, or follows `"sh", "-c"` or
//! `"bash", "-c"`. Nothing has to be registered, and a script is found however rarely a plan needs
//! it. Rendering follows constants, variables, simple functions, `format!`, `concat!` and
//! `include_str!`. Everything that a function appends to a variable is joined in source order, as
//! if every branch were taken. A value that is known only at run time becomes [`PLACEHOLDER`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use proc_macro2::{TokenStream, TokenTree};
use regex::Regex;
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Expr, Item, Lit, LitStr, Macro, Pat, Stmt, Token};

/// Stands for a value that is known only at run time. It is valid as a word, a path, a number and a
/// command.
const PLACEHOLDER: &str = "42";

/// The longest chain of constants and functions that is followed.
const MAXIMUM_DEPTH: usize = 4;

/// Expansions, redirections, operators and keywords that prose does not have.
static SHELL_SYNTAX: LazyLock<Regex> = LazyLock::new(|| {
    let keywords = r"[;\n]\s*(?:fi|done|esac)\s*(?:$|[;\n])|(?:^|\n|; )(?:set -|echo |printf |exec |export [A-Z]|! [a-z(])";
    Regex::new(&format!(r"\$[({{\w@#?*!]|[\s\d]>>?[/&]|\s</|&& |\|\| |\w \| [a-z]|{keywords}"))
        .unwrap()
});
/// A command that a message quotes for the operator.
static QUOTED_COMMAND: LazyLock<Regex> = LazyLock::new(|| Regex::new("`[^`]*`").unwrap());
/// The escapes and arguments of a format string. The group is the argument's name or index.
static FORMAT_ARGUMENT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\{\{|\}\}|\{(\w*)(?::[^}]*)?\}").unwrap());

/// An included `.sh` file, or a string literal that has shell syntax or is passed to a shell.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShellLiteral {
    pub file: PathBuf,
    pub line: usize,
    column: usize,
    /// The number of lines in its value.
    pub line_count: usize,
}

/// The rendered value of a string expression.
#[derive(Debug, Clone, Default)]
pub struct RenderedScript {
    pub text: String,
    /// The literals with shell that it was made of. If there are none, it is not a script.
    pub literals: BTreeSet<ShellLiteral>,
    /// The shell that the source passes it to, if it stands directly after `-c`.
    pub shell: Option<String>,
}

impl RenderedScript {
    fn from_text(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    fn append(&mut self, other: Self) {
        self.text += &other.text;
        self.literals.extend(other.literals);
    }
}

/// Returns the scripts in the crates with these root files, without their test code. A fragment is
/// returned only inside its scripts.
pub fn find_scripts(crate_roots: &[PathBuf]) -> Vec<RenderedScript> {
    let mut files = Vec::new();
    crate_roots.iter().for_each(|root| parse_module_tree(root, &mut files));
    let mut definitions = Definitions::default();
    for (path, file) in &files {
        DefinitionCollector { file: path, definitions: &mut definitions }.visit_file(file);
    }

    let mut found = Vec::new();
    for (path, file) in &files {
        let mut finder =
            ScriptFinder { renderer: Renderer::new(path, &definitions), found: &mut found };
        finder.visit_file(file);
    }

    found.retain(|script: &RenderedScript| !script.literals.is_empty());
    // The first of equal texts stays, so those whose shell is known go first.
    found.sort_by_key(|script| script.shell.is_none());
    let is_fragment = |script: &RenderedScript| {
        let contains_it = |other: &RenderedScript| {
            other.text.len() > script.text.len() && other.literals.is_superset(&script.literals)
        };
        script.shell.is_none() && found.iter().any(contains_it)
    };

    let mut texts = BTreeSet::new();
    found
        .iter()
        .filter(|script| !is_fragment(script) && texts.insert(&script.text))
        .cloned()
        .collect()
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute
            .meta
            .require_list()
            .is_ok_and(|list| list.path.is_ident("cfg") && list.tokens.to_string() == "test")
    })
}

/// Parses a file and, recursively, the files of the modules that it declares.
fn parse_module_tree(path: &Path, files: &mut Vec<(PathBuf, syn::File)>) {
    let source =
        fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let mut file =
        syn::parse_file(&source).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    file.items.retain(|item| !matches!(item, Item::Mod(module) if is_test_only(&module.attrs)));

    let owns_directory = ["lib.rs", "main.rs", "mod.rs"].iter().any(|name| path.ends_with(name));
    let directory =
        if owns_directory { path.parent().unwrap().to_owned() } else { path.with_extension("") };
    for item in &file.items {
        if let Item::Mod(module @ syn::ItemMod { content: None, .. }) = item {
            let child = directory.join(module.ident.to_string());
            let beside = child.with_extension("rs");
            parse_module_tree(&if beside.exists() { beside } else { child.join("mod.rs") }, files);
        }
    }
    files.push((path.to_owned(), file));
}

/// All constants, and all free functions that return a `String`: by name, each with its file.
#[derive(Default)]
struct Definitions<'a> {
    constants: BTreeMap<String, Vec<(&'a Path, &'a Expr)>>,
    functions: BTreeMap<String, Vec<(&'a Path, &'a syn::Block)>>,
}

/// Adds the definitions of one file.
struct DefinitionCollector<'a, 'all> {
    file: &'a Path,
    definitions: &'all mut Definitions<'a>,
}

impl<'a> Visit<'a> for DefinitionCollector<'a, '_> {
    fn visit_item_const(&mut self, constant: &'a syn::ItemConst) {
        self.definitions
            .constants
            .entry(constant.ident.to_string())
            .or_default()
            .push((self.file, &constant.expr));
    }

    fn visit_item_fn(&mut self, function: &'a syn::ItemFn) {
        if let syn::ReturnType::Type(_, result) = &function.sig.output
            && matches!(&**result, syn::Type::Path(result) if result.path.is_ident("String"))
        {
            self.definitions
                .functions
                .entry(function.sig.ident.to_string())
                .or_default()
                .push((self.file, &function.block));
        }
        visit::visit_item_fn(self, function);
    }
}

/// Evaluates string expressions in one file.
#[derive(Clone)]
struct Renderer<'a> {
    file: &'a Path,
    definitions: &'a Definitions<'a>,
    /// How many definitions were followed to get here.
    depth: usize,
    /// The string variables of the current function.
    variables: BTreeMap<String, RenderedScript>,
    /// Whether every literal counts as shell, because the expression is passed to a shell.
    is_shell_argument: bool,
}

impl<'a> Renderer<'a> {
    fn new(file: &'a Path, definitions: &'a Definitions<'a>) -> Self {
        Self { file, definitions, depth: 0, variables: BTreeMap::new(), is_shell_argument: false }
    }

    /// Returns the renderer for a definition in `file`, or `None` in a recursion.
    fn enter_definition(&self, file: &'a Path) -> Option<Self> {
        (self.depth < MAXIMUM_DEPTH).then(|| Self {
            file,
            depth: self.depth + 1,
            variables: BTreeMap::new(),
            ..*self
        })
    }

    /// Records the value of the variable that a `let` statement defines.
    fn bind_variable(&mut self, local: &syn::Local) {
        let pattern = if let Pat::Type(typed) = &local.pat { &typed.pat } else { &local.pat };
        if let Pat::Ident(name) = pattern {
            let value = local.init.as_ref().and_then(|init| self.render(&init.expr));
            // A variable that is appended to may start with a value that cannot be known.
            match value.or_else(|| name.mutability.map(|_| RenderedScript::default())) {
                Some(value) => self.variables.insert(name.ident.to_string(), value),
                None => self.variables.remove(&name.ident.to_string()),
            };
        }
    }

    /// Returns the value of an expression, or `None` if it is not a string or cannot be known.
    fn render(&self, expression: &Expr) -> Option<RenderedScript> {
        match expression {
            Expr::Lit(syn::ExprLit { lit: Lit::Str(literal), .. }) => {
                Some(self.render_literal(literal, literal.value()))
            }
            Expr::Lit(syn::ExprLit { lit: Lit::Char(literal), .. }) => {
                Some(RenderedScript::from_text(literal.value()))
            }
            Expr::Path(path) => self.look_up(&path.path.segments.last()?.ident.to_string()),
            Expr::Macro(call) => self.render_macro(&call.mac),
            Expr::Reference(reference) => self.render(&reference.expr),
            Expr::Block(block) => self.render_block(&block.block),
            Expr::Closure(closure) => self.render(&closure.body),
            Expr::Call(call) => match &*call.func {
                Expr::Path(function) if function.path.segments[0].ident == "String" => call
                    .args
                    .first()
                    .map_or_else(|| Some(RenderedScript::default()), |text| self.render(text)),
                Expr::Path(function) => self.render_call(&function.path),
                _ => None,
            },
            Expr::If(choice) => longest_script([
                self.render_block(&choice.then_branch),
                choice.else_branch.as_ref().and_then(|(_, other)| self.render(other)),
            ]),
            Expr::MethodCall(call)
                if ["as_str", "clone", "into", "to_owned", "to_string"]
                    .iter()
                    .any(|name| call.method == name) =>
            {
                self.render(&call.receiver)
            }
            // Such as `SCRIPT.replace(…)`, or `paths.iter().map(|path| format!(…)).collect()`.
            Expr::MethodCall(call) => {
                let closures =
                    call.args.iter().filter(|argument| matches!(argument, Expr::Closure(_)));
                longest_script(closures.chain([&*call.receiver]).map(|part| self.render(part)))
            }
            _ => None,
        }
    }

    /// Renders a block that consists of `let` statements and a value.
    fn render_block(&self, block: &syn::Block) -> Option<RenderedScript> {
        let [statements @ .., Stmt::Expr(value, None)] = block.stmts.as_slice() else {
            return None;
        };
        let mut inner = self.clone();
        for statement in statements {
            let Stmt::Local(local) = statement else { return None };
            inner.bind_variable(local);
        }
        inner.render(value)
    }

    /// Returns the shell that a call of `function` or `module::function` yields. Its parameters
    /// become placeholders.
    fn render_call(&self, function: &syn::Path) -> Option<RenderedScript> {
        let mut segments = function.segments.iter().rev().map(|segment| segment.ident.to_string());
        let name = segments.next()?;
        let module = segments.next();
        let is_meant = |file: &Path| {
            module
                .as_ref()
                .map_or(file == self.file, |module| file.with_extension("").ends_with(module))
        };
        let (file, body) =
            self.definitions.functions.get(&name)?.iter().find(|(file, _)| is_meant(file))?;
        longest_script([Renderer { is_shell_argument: false, ..self.enter_definition(file)? }
            .render_block(body)])
    }

    /// Makes a script of `text`, which is the value of `literal` with its format arguments filled
    /// in.
    fn render_literal(&self, literal: &LitStr, text: String) -> RenderedScript {
        let value = literal.value();
        let start = literal.span().start();
        // A single word, such as `$schema`, is no script.
        let has_syntax = || {
            value.contains(char::is_whitespace)
                && SHELL_SYNTAX.is_match(&QUOTED_COMMAND.replace_all(&value, ""))
        };
        let is_shell = self.is_shell_argument || has_syntax();
        let origin = ShellLiteral {
            file: self.file.to_owned(),
            line: start.line,
            column: start.column,
            line_count: value.lines().count(),
        };

        RenderedScript {
            text,
            literals: is_shell.then_some(origin).into_iter().collect(),
            shell: None,
        }
    }

    /// Returns the value of a variable, of a constant of this file, or of a constant whose name is
    /// unique.
    fn look_up(&self, name: &str) -> Option<RenderedScript> {
        if let Some(variable) = self.variables.get(name) {
            return Some(variable.clone());
        }
        let definitions = self.definitions.constants.get(name)?;
        let (file, value) =
            definitions.iter().find(|(file, _)| *file == self.file || definitions.len() == 1)?;
        self.enter_definition(file)?.render(value)
    }

    fn render_macro(&self, call: &Macro) -> Option<RenderedScript> {
        let arguments = parse_macro_arguments(call)?;
        match call.path.get_ident()?.to_string().as_str() {
            "format" => self.render_format(&arguments),
            "write" => self.render_format(arguments.get(1..)?),
            "writeln" => self
                .render_format(arguments.get(1..)?)
                .map(|script| RenderedScript { text: script.text + "\n", ..script }),
            "concat" => arguments.iter().try_fold(RenderedScript::default(), |mut script, part| {
                script.append(self.render(part)?);
                Some(script)
            }),
            "include_str" => {
                let path = self.file.parent()?.join(self.render(arguments.first()?)?.text);
                render_included_file(path)
            }
            _ => None,
        }
    }

    /// Renders the arguments of `format!`.
    fn render_format(&self, arguments: &[Expr]) -> Option<RenderedScript> {
        let [Expr::Lit(syn::ExprLit { lit: Lit::Str(literal), .. }), values @ ..] = arguments
        else {
            return None;
        };

        let template = literal.value();
        let mut script = self.render_literal(literal, String::new());
        let mut copied = 0;
        let mut positional = values.iter();
        for found in FORMAT_ARGUMENT.captures_iter(&template) {
            let range = found.get(0)?.range();
            script.text += &template[copied..range.start];
            copied = range.end;
            let value = match found.get(1).map(|name| name.as_str()) {
                None => Some(RenderedScript::from_text(&found[0][..1])),
                Some("") => positional.next().and_then(|value| self.render(value)),
                Some(name) => {
                    let named = values.iter().find_map(|value| match value {
                        Expr::Assign(named)
                            if variable_name(&named.left).is_some_and(|left| left == name) =>
                        {
                            Some(&*named.right)
                        }
                        _ => None,
                    });
                    let given = named.or_else(|| values.get(name.parse::<usize>().ok()?));
                    given.map_or_else(|| self.look_up(name), |value| self.render(value))
                }
            };

            // A list of words is what a loop gets at run time. With one word shellcheck would
            // report that it runs only once.
            let starts_loop = script.text.ends_with(" in ") && template[copied..].starts_with(';');
            let placeholder = || {
                RenderedScript::from_text(if starts_loop {
                    format!("{PLACEHOLDER} {PLACEHOLDER}")
                } else {
                    PLACEHOLDER.to_owned()
                })
            };

            // A message does not become a script by quoting one. That script is checked by itself.
            let is_quoted = template[..range.start].matches('`').count() % 2 == 1;
            script.append(
                value
                    .filter(|value| !value.text.is_empty() && !is_quoted)
                    .unwrap_or_else(placeholder),
            );
        }

        script.text += &template[copied..];
        Some(script)
    }
}

/// Renders the value of `include_str!`. A `.sh` file counts as shell, except in `playbooks/`, whose
/// scripts have a test of their own.
fn render_included_file(file: PathBuf) -> Option<RenderedScript> {
    let mut script = RenderedScript::from_text(fs::read_to_string(&file).ok()?);
    if is_shell_file(&file) && !file.iter().any(|component| component == "playbooks") {
        let line_count = script.text.lines().count();
        script.literals.insert(ShellLiteral { file, line: 1, column: 0, line_count });
    }
    Some(script)
}

pub fn is_shell_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sh")
}

/// Of the values that an expression may have, returns the longest one that is shell.
fn longest_script(
    candidates: impl IntoIterator<Item = Option<RenderedScript>>,
) -> Option<RenderedScript> {
    candidates
        .into_iter()
        .flatten()
        .filter(|script| !script.literals.is_empty())
        .max_by_key(|script| script.text.len())
}

fn parse_macro_arguments(call: &Macro) -> Option<Vec<Expr>> {
    call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated).ok().map(Vec::from_iter)
}

fn variable_name(expression: &Expr) -> Option<String> {
    if let Expr::Path(path) = expression {
        path.path.get_ident().map(ToString::to_string)
    } else {
        None
    }
}

/// Walks one file and collects the value of every string expression.
struct ScriptFinder<'a, 'found> {
    renderer: Renderer<'a>,
    found: &'found mut Vec<RenderedScript>,
}

impl ScriptFinder<'_, '_> {
    fn append_to_variable(&mut self, target: &Expr, value: Option<RenderedScript>) {
        if let Some((variable, value)) =
            variable_name(target).and_then(|name| self.renderer.variables.get_mut(&name)).zip(value)
        {
            variable.append(value);
            self.found.push(variable.clone());
        }
    }

    /// Collects the script in `"sh", "-c", script`.
    fn collect_shell_argument<'e>(&mut self, words: impl IntoIterator<Item = &'e Expr>) {
        for words in Vec::from_iter(words).windows(3) {
            let word = |at: usize| self.renderer.render(words[at]).map(|word| word.text);
            if let Some(shell) = word(0).filter(|shell| {
                ["sh", "bash"].contains(&shell.as_str()) && word(1).as_deref() == Some("-c")
            }) {
                self.renderer.is_shell_argument = true;
                self.found.extend(
                    self.renderer
                        .render(words[2])
                        .map(|script| RenderedScript { shell: Some(shell), ..script }),
                );
                self.renderer.is_shell_argument = false;
            }
        }
    }

    /// Collects the literals of a macro whose arguments are not expressions.
    fn collect_tokens(&mut self, tokens: TokenStream) {
        for token in tokens {
            match token {
                TokenTree::Group(group) => self.collect_tokens(group.stream()),
                TokenTree::Literal(literal) => {
                    if let Lit::Str(literal) = Lit::new(literal) {
                        self.found.push(self.renderer.render_literal(&literal, literal.value()));
                    }
                }
                _ => {}
            }
        }
    }
}

impl<'ast> Visit<'ast> for ScriptFinder<'_, '_> {
    /// Doc comments are attributes, and not scripts.
    fn visit_attribute(&mut self, _: &'ast Attribute) {}

    fn visit_signature(&mut self, _: &'ast syn::Signature) {
        self.renderer.variables.clear();
    }

    fn visit_local(&mut self, local: &'ast syn::Local) {
        visit::visit_local(self, local);
        self.renderer.bind_variable(local);
    }

    fn visit_expr(&mut self, expression: &'ast Expr) {
        match expression {
            Expr::Lit(_) => self.found.extend(self.renderer.render(expression)),
            Expr::Array(array) => self.collect_shell_argument(&array.elems),
            Expr::Binary(sum) if matches!(sum.op, BinOp::AddAssign(_)) => {
                self.append_to_variable(&sum.left, self.renderer.render(&sum.right))
            }
            Expr::MethodCall(call)
                if (call.method == "push_str" || call.method == "push") && call.args.len() == 1 =>
            {
                self.append_to_variable(&call.receiver, self.renderer.render(&call.args[0]))
            }
            _ => {}
        }
        visit::visit_expr(self, expression);
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        let Some(arguments) = parse_macro_arguments(call) else {
            return self.collect_tokens(call.tokens.clone());
        };
        let value = self.renderer.render_macro(call);

        // The format string is the first literal. Its value is collected instead of its raw text.
        let is_format = value.is_some() && !call.path.is_ident("concat");
        let template =
            arguments.iter().position(|argument| is_format && matches!(argument, Expr::Lit(_)));
        self.found.extend(value.clone());
        if call.path.is_ident("write") || call.path.is_ident("writeln") {
            self.append_to_variable(&arguments[0], value);
        }

        self.collect_shell_argument(&arguments);
        for (_, argument) in arguments.iter().enumerate().filter(|(at, _)| Some(*at) != template) {
            self.visit_expr(argument);
        }
    }
}
