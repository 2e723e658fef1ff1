//! The paths, units and markers of the alert sender on the masters. [`FILES`] lists its files.

/// The script that queues and sends alerts.
pub const SCRIPT: &str = "/usr/local/sbin/mfs-alert";
/// The settings of the script. They contain passwords, so the mode is 0600.
pub const CONF: &str = "/etc/mfs-alert.conf";
/// Certificates trusted besides the system's own.
pub const CA: &str = "/etc/mfs-alert.pem";
/// The unit that starts the sender when an alert is queued.
pub const PATH_UNIT: &str = "mfs-alert.path";
pub const SERVICE_UNIT: &str = "mfs-alert.service";
pub const PATH_UNIT_FILE: &str = "/etc/systemd/system/mfs-alert.path";
pub const SERVICE_UNIT_FILE: &str = "/etc/systemd/system/mfs-alert.service";
/// The directory in which alerts are queued.
pub const RUN_DIR: &str = "/run/mfs-alert";
/// The directory with copies of queued alerts that survive a reboot.
pub const VAR_DIR: &str = "/var/lib/mfs-alert";

/// Set while a running sender still uses the old script or settings, or the path unit its old unit
/// file.
pub const RESTART_MARKER: &str = "mfs-alert:restart";

/// The alert files on the masters. They are surveyed even without any recipient, so that files of
/// an earlier configuration are removed.
pub const FILES: [&str; 5] = [SCRIPT, CONF, CA, PATH_UNIT_FILE, SERVICE_UNIT_FILE];
