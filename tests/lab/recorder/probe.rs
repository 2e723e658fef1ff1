//! Implements `recorder probe`, which measures the longest wait of a client that reads and writes.
//! The entry point is [`run_probe`].

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

/// `O_DIRECT` on x86-64, with which a read is not answered from the page cache.
const O_DIRECT: i32 = 0o40000;
const PAUSE: Duration = Duration::from_millis(100);
const BLOCK: [u8; 4096] = [b'x'; 4096];

/// Reads one file and writes another in `dir`, each in a thread of its own, until `stop` exists.
/// Then prints the longest read and the longest write in seconds. Any error ends the probe.
pub fn run_probe(dir: &Path, stop: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join("read"), BLOCK)?;
    let written =
        OpenOptions::new().create(true).write(true).truncate(true).open(dir.join("written"))?;
    let read = || {
        OpenOptions::new()
            .read(true)
            .custom_flags(O_DIRECT)
            .open(dir.join("read"))?
            .read_exact_at(&mut [0; BLOCK.len()], 0)
    };

    let write = || written.write_all_at(&BLOCK, 0).and_then(|()| written.sync_all());
    let (longest_read, longest_write) = thread::scope(|scope| {
        let reader = scope.spawn(|| longest_duration(read, stop));
        let longest_write = longest_duration(write, stop);
        (reader.join(), longest_write)
    });
    let longest_read = longest_read.map_err(|_| io::Error::other("the reader has panicked"))?;
    println!("{:.3} {:.3}", longest_read?.as_secs_f64(), longest_write?.as_secs_f64());
    Ok(())
}

/// Repeats `operation` until `stop` exists, and returns the longest time that it took.
fn longest_duration(operation: impl Fn() -> io::Result<()>, stop: &Path) -> io::Result<Duration> {
    let mut longest = Duration::ZERO;
    while !stop.exists() {
        let begin = Instant::now();
        operation()?;
        longest = longest.max(begin.elapsed());
        thread::sleep(PAUSE);
    }
    Ok(longest)
}
