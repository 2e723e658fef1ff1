//! The paths and units with which the masters track how long chunkservers are in maintenance. Start
//! with [`SCRIPT`].

pub const SCRIPT: &str = "/usr/local/sbin/mfs-maintenance";
/// The copy of the node program that the script calls. The HA agent's copy may be of another
/// version, and only `provision` may replace that one.
pub const PROGRAM: &str = "/usr/local/lib/mfs-ha/maintenance";
/// The service that ends the maintenance of chunkservers whose time has expired.
pub const SERVICE_UNIT: &str = "mfs-maintenance.service";
/// The timer that starts [`SERVICE_UNIT`] periodically.
pub const TIMER_UNIT: &str = "mfs-maintenance.timer";
pub const SERVICE_UNIT_FILE: &str = "/etc/systemd/system/mfs-maintenance.service";
pub const TIMER_UNIT_FILE: &str = "/etc/systemd/system/mfs-maintenance.timer";
/// The directory with one file per chunkserver, named `IP:PORT`.
pub const DIR: &str = "/var/lib/mfsctl/maintenance";
