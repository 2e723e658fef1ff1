//! The paths and the unit of the port filter. Start with [`FILES`].

pub use node_files::port_filter::*;

pub const UNIT: &str = "mfs-ports.service";
pub const FILES: [&str; 3] = [SCRIPT, UNIT_FILE, CONFIG_FILE];
