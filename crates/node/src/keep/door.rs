//! What commands and the service both need to reach each other through the files.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;

use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::files;
use crate::settings::Settings;

/// What keepalived needs before it starts. Until the service has looked, the node is unhealthy and does not serve.
pub fn prepare(settings: &Settings) {
    // Nobody writes to `beat`: keepalived's check waits there without starting a process.
    for pipe in ["wake", "beat"] {
        let _ = mknodat(CWD, settings.run.join(pipe), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0);
    }
    for (name, first) in [("health", "1"), ("serving", "0")] {
        let file = settings.run.join(name);
        if !files::may_exist(&file) {
            let _ = files::put(&file, first);
        }
    }
}

/// Has the service look at what was written; whether it runs. It never waits.
pub fn wake(settings: &Settings) -> bool {
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let pipe = OpenOptions::new().write(true).custom_flags(nonblocking).open(settings.run.join("wake"));
    pipe.is_ok_and(|mut pipe| pipe.write_all(b"1\n").is_ok())
}

/// When this process was made, in the kernel's ticks since the boot, and its number: the text of `wish-born`.
pub fn born() -> String {
    let stat = std::fs::read("/proc/self/stat").unwrap_or_default();
    let stat = String::from_utf8_lossy(&stat);
    // The name in it may hold anything.
    let tick = stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(19));
    format!("{} {}", tick.unwrap_or("0"), std::process::id())
}

/// `master`, `backup`, `fault`, `stop`, `undecided`; `none` before keepalived said anything.
pub fn requested_role(settings: &Settings) -> String {
    files::first_line(&settings.run.join("wish")).unwrap_or_else(|| "none".to_owned())
}
