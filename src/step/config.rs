//! Helpers for steps that write configuration: whole files ([`file::ensure_file`], read this
//! first), marked blocks in files that belong to the administrator, `/etc/fstab`, and templates.

pub mod file;
pub mod fstab;
pub mod managed_block;
pub mod template;
