//! What happens to a whole cluster besides its set-up: adoption, stops, maintenance, upgrades, repairs, a restore, its end.

pub mod adopt;
pub mod doctor;
pub mod maintenance;
pub mod removal;
pub mod repair_volume;
pub mod restore;
pub mod start_stop;
pub mod upgrade;
