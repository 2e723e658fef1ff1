//! The sources from which a secret can be read. See [`SecretSource`].

/// The source of a secret, as selected by its YAML tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretSource {
    /// The secret is written inline.
    Plain,
    /// `!env NAME`
    Env,
    /// `!file PATH`
    File,
    /// `!command "argv words"`
    Command,
    /// `!age |`, followed by armoured ciphertext
    Age,
}
