//! Steps for everything that happens to a cluster after provisioning: adoption, stop and start,
//! maintenance, upgrades, repairs, restores and removal. Each module lists its steps in `STEPS`,
//! for example [`start_stop::STEPS`].

pub mod adopt;
pub mod adoption_baseline;
pub mod conversion;
pub mod doctor;
pub mod maintenance;
pub mod reboot;
pub mod rebuild;
pub mod removal;
pub mod repair_volume;
pub mod restore;
pub mod scheduler;
pub mod source_build;
pub mod start_stop;
pub mod upgrade;
