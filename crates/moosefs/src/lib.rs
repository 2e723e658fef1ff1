//! MooseFS's network protocol and on-disk formats.
//!
//! Start with [`protocol::MasterClient`] for queries to a running master,
//! [`metadata::MetadataDirectory`] for metadata files and changelogs, and
//! [`release::can_take_over_from`] for the compatibility between releases.

pub mod config;
pub mod metadata;
pub mod password;
pub mod protocol;
pub mod release;
