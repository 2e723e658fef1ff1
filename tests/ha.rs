//! The program that this mfsctl carries and the scripts around it, in the sandbox of `crates/node`, which has the tests of the program itself.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "ha/answers.rs"]
mod answers;
#[path = "ha/built.rs"]
mod built;
#[allow(dead_code)]
#[path = "../crates/node/tests/ha/sandbox.rs"]
mod sandbox;
#[path = "ha/serving.rs"]
mod serving;
#[path = "ha/shipped.rs"]
mod shipped;
