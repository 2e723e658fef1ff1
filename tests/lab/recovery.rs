//! Tests of backups, restores and repairs of the metadata.

pub mod backup;
pub mod losses;
pub mod lost_site;
pub mod only_copy;
pub mod power_cut;
pub mod restore;
pub mod volume;
