//! Tests of building, adopting, changing and removing a cluster.

pub mod adopt;
pub mod adopt_drbd;
pub mod adopt_managers;
pub mod adopt_plain;
pub mod adopt_variants;
pub mod bad_environment;
pub mod cluster_removal;
pub mod config_trial;
pub mod convert;
pub mod guides;
pub mod interrupted;
pub mod inventory_changes;
pub mod readme;
pub mod reference;
pub mod renamed_nodes;
pub mod source_build;
pub mod speed_notes;
pub mod unmanaged;
