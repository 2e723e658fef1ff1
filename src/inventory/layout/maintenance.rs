//! Where the time of chunkservers in maintenance is kept, on the masters.

pub const SCRIPT: &str = "/usr/local/sbin/mfs-maintenance";
/// The copy of the program that it calls. The takeover's may be of another version, and only `provision` may replace that.
pub const PROGRAM: &str = "/usr/local/lib/mfs-ha/maintenance";
/// Runs when it is time.
pub const SERVICE_UNIT: &str = "mfs-maintenance.service";
/// Looks whether it is.
pub const TIMER_UNIT: &str = "mfs-maintenance.timer";
pub const SERVICE_UNIT_FILE: &str = "/etc/systemd/system/mfs-maintenance.service";
pub const TIMER_UNIT_FILE: &str = "/etc/systemd/system/mfs-maintenance.timer";
/// One file a chunkserver, `IP:PORT`.
pub const DIR: &str = "/var/lib/mfsctl/maintenance";
