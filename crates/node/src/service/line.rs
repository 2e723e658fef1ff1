//! How commands reach the service. At its socket a line asks; the service sends an empty line each second while it works on it, and `STATUS WORDS`
//! at the end. A line to its pipe only has it look at the files.

use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc::Sender;
use std::thread::{self, Builder, JoinHandle};
use std::time::Duration;

use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType};

use super::Event;
use crate::files::one_line;
use crate::settings::Settings;

/// The exit status, and words for who asked.
pub type Answer = (u8, String);

/// By this status DRBD goes on without its peer. By any other its writes stay frozen, or the node does not become Primary.
pub const GO_ON: u8 = 4;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    Fence,
    Seize,
    Alone,
    AcceptLoss,
    Release,
    ClearFault,
    Restored,
    Check,
    Reconcile,
    StopAll,
    Decline(String),
    /// mfsmaster has ended, in these words.
    Exited(String),
}

const PLAIN: [(&str, Request); 10] = [
    ("fence", Request::Fence),
    ("seize", Request::Seize),
    ("alone", Request::Alone),
    ("accept-loss", Request::AcceptLoss),
    ("release", Request::Release),
    ("clear-fault", Request::ClearFault),
    ("restored", Request::Restored),
    ("check", Request::Check),
    ("reconcile", Request::Reconcile),
    ("stop-all", Request::StopAll),
];

impl Request {
    fn line(&self) -> String {
        match self {
            Self::Decline(why) => format!("decline {}\n", one_line(why)),
            Self::Exited(how) => format!("exited {}\n", one_line(how)),
            plain => format!("{}\n", PLAIN.iter().find(|(_, known)| known == plain).map_or("", |(word, _)| word)),
        }
    }

    fn read(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("decline", why)) => Some(Self::Decline(why.to_owned())),
            Some(("exited", how)) => Some(Self::Exited(how.to_owned())),
            _ => PLAIN.into_iter().find(|(word, _)| *word == line).map(|(_, request)| request),
        }
    }
}

/// Why there is no answer.
#[derive(PartialEq, Eq)]
pub enum Unheard {
    /// No service listens, or it has ended meanwhile.
    Nobody,
    /// It hangs.
    Silent,
    Late,
}

/// Waits through so many seconds of silence, and for so many beats. They are counted: a machine that stood still gave the service no time either.
pub fn ask(settings: &Settings, request: &Request, silence: u32, most: u64) -> Result<Answer, Unheard> {
    let mut line = connect(settings).map_err(|_| Unheard::Nobody)?;
    line.write_all(request.line().as_bytes()).map_err(|_| Unheard::Nobody)?;
    let (mut reader, mut said, mut silent, mut beats) = (BufReader::new(line), String::new(), 0, 0);
    while beats <= most {
        match reader.read_line(&mut said) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => silent += 1,
            Ok(_) if said == "\n" => (said, silent, beats) = (String::new(), 0, beats + 1),
            _ => {
                let (status, words) = said.strip_suffix('\n').and_then(|said| said.split_once(' ')).ok_or(Unheard::Nobody)?;
                return Ok((status.parse().map_err(|_| Unheard::Nobody)?, words.to_owned()));
            }
        }
        if silent >= silence {
            return Err(Unheard::Silent);
        }
    }
    Err(Unheard::Late)
}

/// It does not wait for a place in the queue of one that hangs.
fn connect(settings: &Settings) -> std::io::Result<UnixStream> {
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?;
    rustix::net::connect(&socket, &SocketAddrUnix::new(settings.run.join("socket"))?)?;
    let line = UnixStream::from(socket);
    line.set_nonblocking(false)?;
    line.set_read_timeout(Some(Duration::from_secs(1)))?;
    Ok(line)
}

pub(super) fn listen(settings: &Settings, events: Sender<Event>) -> Option<JoinHandle<()>> {
    let socket = settings.run.join("socket");
    let _ = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket).ok()?;
    let _ = fs::set_permissions(&socket, PermissionsExt::from_mode(0o600));
    let takes = move || {
        for line in listener.incoming() {
            match line {
                Ok(line) => drop(hear(&line).map(|request| events.send(Event::Asked(request, line)))),
                // As without a free descriptor.
                Err(_) => thread::sleep(Duration::from_millis(100)),
            }
        }
    };
    Builder::new().spawn(takes).ok()
}

/// Only the service's own account is heard. Who is too slow asks again.
fn hear(line: &UnixStream) -> Option<Request> {
    rustix::net::sockopt::socket_peercred(line).ok().filter(|who| who.uid == rustix::process::geteuid())?;
    line.set_read_timeout(Some(Duration::from_millis(500))).ok()?;
    let mut said = String::new();
    BufReader::new(line.take(1 << 18)).read_line(&mut said).ok()?;
    // One that does not read must not hold the service up.
    line.set_nonblocking(true).ok()?;
    Request::read(said.strip_suffix('\n')?)
}

/// Whether somebody is still there.
pub fn tell(mut line: &UnixStream, text: &str) -> bool {
    line.write_all(text.as_bytes()).err().is_none_or(|error| error.kind() == ErrorKind::WouldBlock)
}

pub(super) fn listen_at_pipe(settings: &Settings, events: Sender<Event>) -> Option<JoinHandle<()>> {
    // Opened for writing too: it never ends.
    let mut pipe = OpenOptions::new().read(true).write(true).open(settings.run.join("wake")).ok()?;
    pipe.metadata().ok().filter(|pipe| pipe.file_type().is_fifo())?;
    Builder::new().spawn(move || while matches!(pipe.read(&mut [0; 512]), Ok(1..)) && events.send(Event::Wake).is_ok() {}).ok()
}
