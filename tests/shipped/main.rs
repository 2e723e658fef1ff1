//! The program that this mfsctl carries and the scripts around it, in the sandbox of `crates/node`, which has the tests of the program itself.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod answers;
mod built;
mod embedded_shell;
#[allow(dead_code)]
#[path = "../../crates/node/tests/ha/sandbox.rs"]
mod sandbox;
mod scripts;
mod serving;
