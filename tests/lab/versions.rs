//! Tests of other versions of MooseFS, DRBD and mfsctl, and of the upgrades between them.

pub mod drbd9;
pub mod moosefs_4;
pub mod old_moosefs;
pub mod released;
pub mod rolling_upgrade;
pub mod system_upgrade;
