//! Pure logic for the commands that work on files in MooseFS. Start with [`path`], which parses and
//! displays paths; [`trash`] selects deleted files.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod path;
pub mod trash;
