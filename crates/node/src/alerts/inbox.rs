//! Takes what was dropped into the queue.
//!
//! A dropped file is named `ANYTHING.PID.NUMBER` and holds severity, kind, text, and a line with a dot when it is whole. The alert's time is
//! the file's.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::conf::Conf;
use super::disk::{self, Job};
use super::queue::{self, Alert, LONGEST_TEXT, Lock};
use super::text::clean;
use super::upkeep;
use super::way::Way;
use super::{Failure, epoch};
use crate::alert::Severity;

/// How long another process is waited for that takes alerts in.
const PATIENCE: Duration = Duration::from_secs(20);
/// Bytes that are read of a file. One that is longer is taken without a look at its end.
const READ: usize = 4000;
/// Seconds in which half a file may still become whole.
const ON_ITS_WAY: i64 = 5;

enum Taken {
    /// By this name in the queue.
    As(String),
    Never,
    Later,
}

pub fn take_in(conf: &Conf) -> Result<(), Failure> {
    let dropped = queue::entries(&conf.run.join("in"));
    if dropped.is_empty() {
        return Ok(());
    }
    let _lock = lock(conf)?;
    let mut new = Vec::new();
    for file in dropped.iter().filter(|file| file.is_file()) {
        match admit(conf, file) {
            Taken::As(name) => new.push(name),
            Taken::Never => {}
            Taken::Later => continue,
        }
        let _ = fs::remove_file(file);
    }
    if !new.is_empty() {
        disk::run(Job::Keep, &new);
    }
    upkeep::bound(conf);
    Ok(())
}

fn lock(conf: &Conf) -> Result<Lock, Failure> {
    let begin = Instant::now();
    while begin.elapsed() < PATIENCE {
        if let Some(lock) = Lock::try_take(&conf.run.join("lock")) {
            return Ok(lock);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Err(Failure::Busy)
}

fn admit(conf: &Conf, file: &Path) -> Taken {
    let name = queue::name_of(file);
    let mut numbers = name.rsplit('.').map(|part| (!part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit())).then_some(part));
    let (Some(Some(number)), Some(Some(pid))) = (numbers.next(), numbers.next()) else {
        conf.log(&format!("not an alert: {name}"));
        return Taken::Never;
    };
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|file| (&file).take(READ as u64).read_to_end(&mut bytes).and_then(|_| file.metadata()));
    let Ok(written) = read else { return Taken::Later };
    let Some(alert) = parse(&bytes, written.mtime()) else {
        if written.mtime() >= epoch() - ON_ITS_WAY {
            return Taken::Later;
        }
        conf.log(&format!("incomplete alert dropped: {name}"));
        return Taken::Never;
    };
    // Hundredths of a second, and numbers of one length: names sort by time.
    let number = number.get(number.len().saturating_sub(6)..).unwrap_or(number);
    let name = format!("{}{:02}.{pid}.{number:0>6}", alert.time, written.mtime_nsec() / 10_000_000);
    let draft = conf.run.join(format!("new.{}", std::process::id()));
    if fs::write(&draft, alert.line()).and_then(|()| fs::rename(&draft, queue::file(conf, &name))).is_err() {
        let _ = fs::remove_file(draft);
        return Taken::Later;
    }
    // After hours without a mail server the pause is a quarter of an hour, and the server may be back.
    if alert.severity == Severity::Critical {
        Way::all(conf).for_each(|way| way.end_pause());
    }
    Taken::As(name)
}

/// `None` where it is not whole.
fn parse(bytes: &[u8], time: i64) -> Option<Alert> {
    let whole = bytes.strip_suffix(b"\n.\n").or((bytes.len() >= READ).then_some(bytes))?;
    let mut lines = whole.splitn(3, |byte| *byte == b'\n').map(|line| clean(line, LONGEST_TEXT));
    let severity = Severity::parse(lines.next()?.trim()).unwrap_or(Severity::Warning);
    let kind = lines.next()?;
    let kind = Some(kind.trim()).filter(|kind| !kind.is_empty() && kind.chars().all(|sign| sign.is_ascii_lowercase() || sign == '-'));
    Some(Alert { time, severity, kind: kind.unwrap_or("other").to_owned(), text: lines.next().unwrap_or_default() })
}
