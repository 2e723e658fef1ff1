//! Tests the node program that is embedded in this mfsctl, and the scripts around it. It uses the
//! [`sandbox`] of `crates/node`, which has the tests of the program itself.

mod answers;
mod embedded_shell;
#[allow(dead_code)]
#[path = "../crates/node/tests/ha/sandbox.rs"]
mod sandbox;
mod scripts;
mod serving;
