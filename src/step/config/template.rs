//! Renders configuration files from minijinja templates with [`render_template`]. An undefined
//! variable is an error, never an empty string.

use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Serde, Value};
use minijinja::{Environment, UndefinedBehavior};
use serde::Serialize;

use crate::step::StepRefusal;

/// Renders the template `source` with `context`. `name` identifies the template in the refusal that
/// is returned on an error.
///
/// A [`crate::inventory::secret::Secret`] in the context is rendered masked, so expose it
/// explicitly where the real value is needed.
pub fn render_template(
    name: &str,
    source: &str,
    context: impl Serialize,
) -> Result<String, StepRefusal> {
    let to_refusal = |e: minijinja::Error| StepRefusal {
        found: format!("template {name}: {e:#}"),
        fix: "correct the template".to_owned(),
    };
    let syntax = SyntaxConfig::builder()
        .trim_blocks(true)
        .lstrip_blocks(true)
        .keep_trailing_newline(true)
        .build()
        .map_err(to_refusal)?;
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_syntax(syntax);
    environment.render_named_str(name, source, Value::from(Serde(context))).map_err(to_refusal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undefined_name_is_an_error() {
        let context = std::collections::BTreeMap::from([("a", "1")]);
        assert_eq!(
            render_template("t", "a={{ a }}\n{% if a %}\nx\n{% endif %}\n", &context).unwrap(),
            "a=1\nx\n"
        );
        assert!(
            render_template("t", "{{ b }}", &context).unwrap_err().found.contains("template t")
        );
    }
}
