//! `mfs-maintenance`: ends the maintenance of chunkservers when its time is over, also when whoever began it is gone.
//!
//! The master keeps the maintenance itself, in its metadata: for ever. Its end is kept here, on both masters, in one file a chunkserver,
//! `IP:PORT`, that a reboot leaves: `END MASTER PORT BY|NOTE`. A timer calls `expire`; whichever master comes first ends it, over the virtual
//! address, and the other finds nothing to do.
//!
//! A master that was off has missed what was changed meanwhile. A second line, the boot id, says that both masters have the file: after
//! another boot the end is left to the master that serves.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use moosefs::protocol::{Master, ProtocolError, ServerAnswer, ServerOrder};
use rustix::fs::Mode;

use crate::chunks::daemon::Daemon;
use crate::program::aside;
use crate::{files, neighbours};

const DIR: &str = "/var/lib/mfsctl/maintenance";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const USAGE: &str = "usage: mfs-maintenance limit IP:PORT SECONDS MASTER PORT BY NOTE | both IP:PORT | clear IP:PORT | list | expire";
/// Seconds after its end for which a file is of use to a master that left it to the other, which tries every 20 seconds.
const OF_USE: i64 = 300;

pub fn main(args: &[String]) -> ExitCode {
    rustix::process::umask(Mode::from_raw_mode(0o022));
    let dir = PathBuf::from(crate::conf(DIR, "MFS_MAINTENANCE_DIR"));
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match words[..] {
        ["limit", server, seconds, master, port, by, note] => {
            let Some(end) = seconds.parse().ok().and_then(|seconds| now().checked_add(seconds)) else { return fail(USAGE, 64) };
            let line = format!("{end} {master} {port} {}|{}\n", by.replace(['|', '\n'], ""), note.replace('\n', ""));
            put(&dir.join(server), line.as_bytes(), 0o644)
        }
        ["both", server] => both(&dir.join(server)),
        ["clear", server] => files::remove(&dir.join(server)),
        ["list", ..] => limits(&dir).try_for_each(|limit| writeln!(io::stdout(), "{} {} {}", limit.server, limit.end - now(), limit.about)),
        ["expire", ..] => return expire(&dir),
        // For mfsctl: the copy of this program that the timer runs.
        ["install", path] => File::open("/proc/self/exe").and_then(|own| put(Path::new(path), own, 0o755)),
        _ => return fail(USAGE, 64),
    };
    done.map_or_else(|error| fail(&format!("mfs-maintenance {}: {error}", words[0]), 1), |()| ExitCode::SUCCESS)
}

fn fail(why: &str, status: u8) -> ExitCode {
    let _ = writeln!(io::stderr(), "{why}");
    ExitCode::from(status)
}

fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs().cast_signed())
}

/// It survives a power cut. mfsctl reads every file with a colon in its name, so the draft has none.
fn put(path: &Path, mut content: impl Read, mode: u32) -> io::Result<()> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    fs::create_dir_all(dir)?;
    let draft = dir.join(format!(".new.{}", std::process::id()));
    let written = File::create(&draft).and_then(|mut file| {
        io::copy(&mut content, &mut file)?;
        file.set_permissions(PermissionsExt::from_mode(mode))?;
        file.sync_all()
    });
    written.and_then(|()| fs::rename(&draft, path)).inspect_err(|_| drop(fs::remove_file(&draft)))?;
    File::open(dir)?.sync_all()
}

fn both(file: &Path) -> io::Result<()> {
    if file.is_file() { File::options().append(true).open(file)?.write_all(&fs::read(BOOT_ID)?) } else { Ok(()) }
}

/// What a file says.
struct Limit {
    file: PathBuf,
    server: SocketAddrV4,
    end: i64,
    master: Daemon,
    /// `BY|NOTE`
    about: String,
    boot: Option<String>,
}

/// Each is read when its turn comes.
fn limits(dir: &Path) -> impl Iterator<Item = Limit> {
    let mut all: Vec<PathBuf> = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    all.sort();
    all.into_iter().filter_map(|file| Limit::read(&file))
}

fn expire(dir: &Path) -> ExitCode {
    let mut status = ExitCode::SUCCESS;
    for limit in limits(dir).filter(|limit| now() >= limit.end) {
        let server = limit.server;
        if limit.is_left_to_other() {
            if now() - limit.end >= OF_USE {
                limit.forget();
            }
            continue;
        }
        let why = match limit.ask(move |master| Master::order(master, ServerOrder::MaintenanceOff, *server.ip(), server.port())) {
            Ok(ServerAnswer::Done | ServerAnswer::NotFound) => {
                limit.forget();
                let _ = writeln!(io::stdout(), "the maintenance of {server} has ended: its time is over");
                continue;
            }
            Ok(answer) => answer.words(),
            Err(why) => format!("{}: {why}", limit.master),
        };
        status = fail(&format!("the time of {server}'s maintenance is over, but it could not be ended (will try again): {why}"), 1);
    }
    status
}

impl Limit {
    fn read(file: &Path) -> Option<Self> {
        let server = file.file_name()?.to_str()?.parse().ok()?;
        let text = String::from_utf8_lossy(&fs::read(file).ok()?).into_owned();
        let mut lines = text.lines();
        let mut words = lines.next()?.splitn(4, ' ');
        Some(Self {
            file: file.to_owned(),
            server,
            end: words.next()?.parse().ok().filter(|end| *end >= 0)?,
            master: Daemon { host: words.next()?.to_owned(), port: words.next()?.parse().ok()? },
            about: words.next().unwrap_or_default().trim().to_owned(),
            boot: lines.next().map(str::to_owned),
        })
    }

    /// A master that is busy may say for long that it is alive, and nothing else.
    fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut TcpStream) -> Result<T, ProtocolError> + Send + 'static,
    ) -> Result<T, String> {
        let master = self.master.clone();
        aside(Duration::from_secs(30), move || master.ask(question)).unwrap_or_else(|| Err("no answer within 30 s".to_owned()))
    }

    /// Whether this master was off meanwhile, and the other serves and knows the chunkserver.
    fn is_left_to_other(&self) -> bool {
        let was_off = self.boot.as_ref().zip(files::first_line(Path::new(BOOT_ID))).is_some_and(|(then, now)| *then != now);
        let serves = || neighbours::places().iter().any(|place| place.address == self.master.host);
        let (address, port) = (*self.server.ip(), self.server.port());
        let is_known = || {
            self.ask(Master::chunkservers).iter().flatten().any(|one| one.port == port && [one.registered, one.address].contains(&address))
        };
        was_off && !serves() && is_known()
    }

    /// Unless a longer time was given meanwhile.
    fn forget(&self) {
        if Self::read(&self.file).is_some_and(|again| again.end == self.end) {
            let _ = fs::remove_file(&self.file);
        }
    }
}
