//! Steps for MooseFS's daemons and their configuration, disks, exports, mounts and tenants. Modules
//! that define steps list them in `STEPS`, for example [`master::STEPS`]. [`daemon`] has the
//! helpers that they share.

pub mod auth_code;
pub mod cgi;
pub mod chunk_commit;
pub mod chunk_disk;
pub mod chunk_mounts;
pub mod chunkserver;
pub mod client;
pub mod daemon;
pub mod daemon_config;
pub mod departure;
pub mod exports;
pub mod first_metadata;
pub mod identity;
pub mod instances;
pub mod master;
pub mod metalogger;
pub mod protection;
pub mod tenant;
pub mod unmount;
pub mod version_limits;
