//! Whatever touches the disk. It may be stuck there, so a process of its own does it, with no lock of ours: a thread that is stuck would
//! keep the whole program from ending, and its locks from being freed.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use super::Failure;
use super::conf::Conf;
use super::queue::{self, entries, entries_below, name_of};
use super::way::Way;

/// `mfs-alert on-disk JOB NAME...`, which only the program itself calls.
pub const COMMAND: &str = "on-disk";
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
pub enum Job {
    /// Copies these alerts.
    Keep,
    /// Notes that a way, the first name, is done with these while another is not.
    Mark,
    /// Removes the copies of these.
    Forget,
    /// Takes what a node said before it rebooted.
    LastWords,
    /// Takes the copies into the queue.
    Load,
    /// Removes what was sent already, and fails where something is left.
    Tidy,
}

impl Job {
    const ALL: [Self; 6] = [Self::Keep, Self::Mark, Self::Forget, Self::LastWords, Self::Load, Self::Tidy];

    fn word(self) -> &'static str {
        match self {
            Self::Keep => "keep",
            Self::Mark => "mark",
            Self::Forget => "forget",
            Self::LastWords => "last-words",
            Self::Load => "load",
            Self::Tidy => "tidy",
        }
    }
}

pub enum Outcome {
    Done,
    Failed,
    /// It goes on. This tells whether it succeeded, once it ends.
    Slow(Receiver<bool>),
}

/// Waits three seconds at most.
pub fn run(job: Job, names: &[String]) -> Outcome {
    // By this name it is found also after `provision` has replaced it.
    let mut program = Command::new("/proc/self/exe");
    program.arg0("mfs-alert").args(["alert", COMMAND, job.word()]).args(names);
    program.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let (tell, told) = mpsc::channel();
    let _ = std::thread::Builder::new().spawn(move || tell.send(program.status().is_ok_and(|status| status.success())));
    match told.recv_timeout(PATIENCE) {
        Ok(true) => Outcome::Done,
        Ok(false) | Err(RecvTimeoutError::Disconnected) => Outcome::Failed,
        Err(RecvTimeoutError::Timeout) => Outcome::Slow(told),
    }
}

pub fn command(conf: &Conf, words: &[String]) -> Result<(), Failure> {
    let (word, names) = words.split_first().filter(|(_, names)| !names.iter().any(|name| name.starts_with('/'))).ok_or(Failure::Usage)?;
    let done = match Job::ALL.into_iter().find(|job| job.word() == word).ok_or(Failure::Usage)? {
        Job::Keep => each(names, |name| keep(conf, name)),
        Job::Mark => names.split_first().map_or(Ok(()), |(way, names)| mark(conf, way, names)),
        Job::Forget => each(names, |name| forget(conf, name)),
        Job::LastWords => each(entries(&conf.var.join("in")), |file| hear(conf, &file)),
        Job::Load => load(conf),
        Job::Tidy => tidy(conf),
    };
    done.map_err(|error| Failure::Other(error.to_string()))
}

/// One that fails does not stop the others.
fn each<T>(all: impl IntoIterator<Item = T>, work: impl Fn(T) -> io::Result<()>) -> io::Result<()> {
    let results: Vec<io::Result<()>> = all.into_iter().map(work).collect();
    results.into_iter().collect()
}

fn keep(conf: &Conf, name: &str) -> io::Result<()> {
    let (line, copies) = (fs::read(queue::file(conf, name))?, conf.var.join("queue"));
    fs::create_dir_all(&copies)?;
    // Each has a draft of its own: an earlier one may be stuck still.
    let draft = conf.var.join(format!("new.{name}"));
    let mut file = File::create(&draft)?;
    file.write_all(&line)?;
    file.sync_all()?;
    fs::rename(draft, copies.join(name))?;
    File::open(copies)?.sync_all()
}

fn mark(conf: &Conf, way: &str, names: &[String]) -> io::Result<()> {
    let marks = conf.var.join("done").join(way);
    fs::create_dir_all(&marks)?;
    each(names.iter().filter(|name| conf.var.join("queue").join(name).exists()), |name| fs::write(marks.join(name), ""))
}

fn forget(conf: &Conf, name: &str) -> io::Result<()> {
    let marks = entries(&conf.var.join("done")).into_iter().map(|way| way.join(name));
    let copies = [conf.var.join("queue").join(name), conf.var.join(format!("new.{name}"))];
    each(copies.into_iter().chain(marks), |file| crate::files::remove(&file))
}

fn hear(conf: &Conf, file: &Path) -> io::Result<()> {
    let name = file.file_name().unwrap_or_default();
    let heard = conf.run.join("heard").join(name);
    if !file.is_file() || heard.exists() {
        return Ok(());
    }
    copy(conf, file, &conf.run.join("in").join(name))?;
    fs::write(heard, "")?;
    fs::remove_file(file)
}

/// Into `RUN`: whole or not at all, and with its time.
fn copy(conf: &Conf, from: &Path, to: &Path) -> io::Result<()> {
    let draft = conf.run.join(format!("load.{}", std::process::id()));
    let write = || {
        let (mut old, mut new) = (File::open(from)?, File::create(&draft)?);
        io::copy(&mut old, &mut new)?;
        new.set_modified(old.metadata()?.modified()?)?;
        fs::rename(&draft, to)
    };
    write().inspect_err(|_| drop(fs::remove_file(&draft)))
}

fn load(conf: &Conf) -> io::Result<()> {
    let in_queue = |file: &Path| queue::file(conf, &name_of(file));
    let missing = entries(&conf.var.join("queue")).into_iter().filter(|file| file.is_file() && !in_queue(file).exists());
    let copied = each(missing, |file| copy(conf, &file, &in_queue(&file)));
    for way in Way::all(conf) {
        let marks = entries(&conf.var.join("done").join(way.name));
        way.done_with(&marks.iter().filter(|mark| in_queue(mark).exists()).map(|mark| name_of(mark)).collect::<Vec<_>>());
    }
    copied.and_then(|()| fs::write(conf.run.join("loaded"), ""))
}

fn tidy(conf: &Conf) -> io::Result<()> {
    // Before all copies are loaded none is known to be too many.
    fs::metadata(conf.run.join("loaded"))?;
    let (copies, last_words) = (conf.var.join("queue"), conf.var.join("in"));
    let drafts = entries(&conf.var).into_iter().filter(|file| name_of(file).starts_with("new."));
    let kept = entries(&copies).into_iter().chain(entries_below(&conf.var.join("done"))).chain(drafts);
    let sent = kept.filter(|file| !queue::file(conf, name_of(file).trim_start_matches("new.")).exists());
    let heard = entries(&last_words).into_iter().filter(|file| conf.run.join("heard").join(file.file_name().unwrap_or_default()).exists());
    let _ = each(sent.chain(heard), fs::remove_file);
    if entries(&copies).is_empty() && entries(&last_words).is_empty() { Ok(()) } else { Err(io::ErrorKind::DirectoryNotEmpty.into()) }
}
