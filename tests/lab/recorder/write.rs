//! Implements `recorder write`, which writes numbered records and files until a stop file appears.
//! The entry point is [`run_write`].

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::record;

/// The time after which an operation is logged as stalled.
const STALL_THRESHOLD_MS: u64 = 4000;
/// The time that the threads get to finish. An operation on a mount fails after about 130 s.
const SHUTDOWN_TIMEOUT_MS: u64 = 170_000;

/// The factor by which the pause between two files exceeds that between two records. Ten times a
/// second, mfschunkserver visits each chunk that changed in the last 100 s, which took more CPU
/// time on a lab machine than everything else.
const FILE_PAUSE_FACTOR: u32 = 4;
/// The pause between two files of a load writer.
const LOAD_PAUSE: Duration = Duration::from_millis(20);

/// The log on the client's own disk.
struct WriteLog(Mutex<File>);

impl WriteLog {
    /// Appends a line and syncs it. Exits the process if that fails.
    fn append_line(&self, line: &str) {
        self.append(line, true);
    }

    fn append(&self, line: &str, should_sync: bool) {
        if let Ok(mut file) = self.0.lock() {
            let result = file
                .write_all(format!("{line}\n").as_bytes())
                .and_then(|()| if should_sync { file.sync_data() } else { Ok(()) });
            if let Err(error) = result {
                // Without its log the run proves nothing.
                eprintln!("recorder: the log: {error}");
                std::process::exit(3);
            }
        }
    }
}

/// The state that all writer threads share.
struct SharedWriterState {
    dir: PathBuf,
    log: WriteLog,
    begin: Instant,
    stop: AtomicBool,
    pause: Duration,
}

impl SharedWriterState {
    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.begin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// One thread that writes records or files.
struct WriterThread {
    number: usize,
    /// The start of the current operation, or 0 while the thread is idle. The main thread uses it
    /// to detect stalls.
    operation_started_ms: Arc<AtomicU64>,
    shared: Arc<SharedWriterState>,
}

impl WriterThread {
    /// Retries an operation until it succeeds or the run is stopped, and logs each failure and the
    /// success. Returns whether it succeeded.
    fn retry_until_acknowledged(
        &self,
        kind: &str,
        id: u64,
        mut operation: impl FnMut() -> io::Result<()>,
    ) -> bool {
        let first = self.shared.elapsed_ms();
        loop {
            let begin = self.shared.elapsed_ms();
            self.operation_started_ms.store(begin.max(1), Ordering::Relaxed);
            let result = operation();
            self.operation_started_ms.store(0, Ordering::Relaxed);

            let end = self.shared.elapsed_ms();
            match result {
                Ok(()) => {
                    // Load writers would wait for each other's syncs. The next record syncs their
                    // lines too.
                    self.shared.log.append(
                        &format!("A {kind} {} {id} {end} {}", self.number, end - first),
                        !self.is_load_writer(),
                    );
                    return true;
                }
                Err(error) => {
                    let code = error.raw_os_error().unwrap_or(0);
                    self.shared.log.append_line(&format!(
                        "E {kind} {} {id} {end} {} {code}",
                        self.number,
                        end - begin
                    ));
                }
            }

            if self.shared.stop.load(Ordering::Relaxed) {
                return false;
            }
            thread::sleep(Duration::from_millis(200));
        }
    }

    fn is_load_writer(&self) -> bool {
        self.number >= record::FIRST_LOAD_WRITER
    }

    fn should_stop(&self) -> bool {
        self.shared.stop.load(Ordering::Relaxed)
    }

    /// Writes and syncs records until the run is stopped. Each record has a fixed offset, so a
    /// retry cannot duplicate it.
    fn write_records(&self) {
        let mut open: Option<(PathBuf, File)> = None;
        for id in 0.. {
            let (path, at) = record::record_location(&self.shared.dir, self.number, id);
            let line = record::encode_record(self.number, id, record::now_ms());
            let done = self.retry_until_acknowledged("r", id, || {
                let file = match &mut open {
                    Some((name, file)) if *name == path => file,
                    other => {
                        &mut other
                            .insert((
                                path.clone(),
                                OpenOptions::new()
                                    .create(true)
                                    .append(false)
                                    .write(true)
                                    .truncate(false)
                                    .open(&path)?,
                            ))
                            .1
                    }
                };

                let written = file.write_all_at(&line, at).and_then(|()| file.sync_all());
                if written.is_err() {
                    // A file handle that has failed once keeps failing.
                    open = None;
                }
                written
            });
            if !done || self.should_stop() {
                return;
            }
            thread::sleep(self.shared.pause);
        }
    }

    /// Creates, renames and deletes files until the run is stopped. After a failover, an operation
    /// may already have been applied although its reply was lost.
    fn churn_files(&self) {
        for id in 0.. {
            let (new, renamed_path) =
                record::paths_before_and_after_rename(&self.shared.dir, self.number, id);
            let line = record::encode_record(self.number, id, record::now_ms());
            let created = self.retry_until_acknowledged("c", id, || {
                let open = || OpenOptions::new().create(true).truncate(true).write(true).open(&new);
                let file = match open() {
                    Err(e) if e.kind() == ErrorKind::AlreadyExists => open(),
                    other => other,
                }?;
                if !record::has_record(self.number, id) {
                    return Ok(());
                }
                file.write_all_at(&line, 0)?;
                file.sync_all()
            });

            let renamed = created
                && self.retry_until_acknowledged("m", id, || {
                    match fs::rename(&new, &renamed_path) {
                        Err(e)
                            if e.kind() == ErrorKind::NotFound && renamed_path.try_exists()? =>
                        {
                            Ok(())
                        }
                        other => other,
                    }
                });

            let done = renamed
                && (!record::is_deleted_after_rename(id)
                    || self.retry_until_acknowledged("u", id, || {
                        match fs::remove_file(&renamed_path) {
                            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
                            other => other,
                        }
                    }));
            if !done || self.should_stop() {
                return;
            }

            thread::sleep(if self.is_load_writer() {
                LOAD_PAUSE
            } else {
                self.shared.pause * FILE_PAUSE_FACTOR
            });
        }
    }
}

/// Runs `threads` threads that write records, one that works on files, and `load_writers` more of
/// those, until `LOG.stop` exists. `dir` must not exist yet. Exits with code 4 if threads still
/// hang after the shutdown timeout.
pub fn run_write(
    dir: &Path,
    log: &Path,
    threads: usize,
    pause_ms: u64,
    load_writers: usize,
) -> io::Result<()> {
    let load_numbers = record::FIRST_LOAD_WRITER..record::FIRST_LOAD_WRITER + load_writers;
    fs::create_dir(dir)?;
    load_numbers
        .clone()
        .try_for_each(|number| fs::create_dir(record::load_directory(dir, number)))?;
    fs::create_dir(dir.join("new"))?;
    (0..8).try_for_each(|n| fs::create_dir_all(dir.join(format!("kept/{n}"))))?;

    let file = OpenOptions::new().create_new(true).append(true).open(log)?;
    let stop = PathBuf::from(format!("{}.stop", log.display()));
    let shared = Arc::new(SharedWriterState {
        dir: dir.to_owned(),
        log: WriteLog(Mutex::new(file)),
        begin: Instant::now(),
        stop: AtomicBool::new(false),
        pause: Duration::from_millis(pause_ms),
    });

    shared.log.append_line(&format!("T {}", record::now_ms()));
    let mut running = Vec::new();
    for number in (0..=threads).chain(load_numbers) {
        let worker = WriterThread {
            number,
            operation_started_ms: Arc::new(AtomicU64::new(0)),
            shared: Arc::clone(&shared),
        };
        let since = Arc::clone(&worker.operation_started_ms);
        let handle = thread::spawn(move || {
            if worker.number >= threads { worker.churn_files() } else { worker.write_records() }
        });
        running.push((number, since, handle, 0));
    }

    let mut deadline = None;
    loop {
        thread::sleep(Duration::from_millis(250));
        let now = shared.elapsed_ms();
        for (number, since, _, logged_stall) in &mut running {
            let began = since.load(Ordering::Relaxed);
            if began != 0
                && began != *logged_stall
                && now.saturating_sub(began) > STALL_THRESHOLD_MS
            {
                shared.log.append_line(&format!("S {number} {began}"));
                *logged_stall = began;
            }
        }

        if deadline.is_none() && stop.exists() {
            shared.stop.store(true, Ordering::Relaxed);
            deadline = Some(now + SHUTDOWN_TIMEOUT_MS);
        }
        if running.iter().all(|(_, _, handle, _)| handle.is_finished()) {
            shared.log.append_line("end");
            return Ok(());
        }
        if deadline.is_some_and(|deadline| now > deadline) {
            let hanging = running.iter().filter(|(_, _, handle, _)| !handle.is_finished()).count();
            shared.log.append_line(&format!("hanging {hanging}"));
            std::process::exit(4);
        }
    }
}
