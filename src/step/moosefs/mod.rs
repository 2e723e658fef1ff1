//! MooseFS's daemons, their configuration and what belongs to them: disks, exports, mounts, tenants.

pub mod auth_code;
pub mod cgi;
pub mod chunk_disk;
pub mod chunk_mounts;
pub mod chunkserver;
pub mod client;
pub mod daemon;
pub mod exports;
pub mod identity;
pub mod lacking;
pub mod leaving;
pub mod master;
pub mod metadata;
pub mod metalogger;
pub mod mfs_keys;
pub mod tenant;
pub mod unmount;
