//! The whole screen of a terminal, for commands that show something live: taken, watched, and always given back.

mod prompt;

use std::io::{ErrorKind, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, panic, thread};

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::cli::Format;
use crate::context::{Context, can_draw};
use crate::error::{Error, Kind, Result};
use crate::remote::ssh::{SshConnector, SshOptions};

pub use prompt::ClosablePrompt;

/// Longest time without drawing, and the pace at which what threads say is taken.
pub const TICK: Duration = Duration::from_millis(100);
/// How the names of threads begin that ask nodes. A panic of one is told as that node's failure, and must not touch the screen.
pub const ASKS: &str = "watch-";

/// Makes sure that there is a screen. `what` is the command or option that needs it, `once` the command that prints the same once.
pub fn check(context: &Context, what: &str, once: &str) -> Result<()> {
    if context.global.format != Format::Table {
        return Err(Error::input(format!("{what} has its own output: remove --format"))
            .hint(format!("`{once} --format json` prints the same data once")));
    }
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        return Err(Error::input(format!("{what} needs a terminal on standard input and output, and there is none"))
            .hint(format!("run it in a terminal (`ssh -t` gives one), or ask once: `{once}`, `{once} --format json`")));
    }
    if !can_draw() {
        return Err(Error::input(format!("{what} draws on the whole screen, and this terminal (TERM=dumb) only shows lines"))
            .hint(format!("use another terminal, or ask once: `{once}`")));
    }
    Ok(())
}

/// What connects to nodes, and its questions for passphrases, which are to be closed before the screen is taken.
pub fn connector(context: &Context) -> (SshConnector, Arc<ClosablePrompt>) {
    let (prompt, accept_new_host_keys) = (Arc::new(ClosablePrompt::default()), context.global.accept_new_host_keys);
    let options = SshOptions { accept_new_host_keys, prompts: Arc::<ClosablePrompt>::clone(&prompt), ..SshOptions::default() };
    (SshConnector::new(options), prompt)
}

/// Takes the screen until `work` ends, or a signal comes: SIGINT, SIGTERM and SIGHUP raise the flag that `work` gets.
pub fn on_it(work: impl FnOnce(&mut DefaultTerminal, &AtomicBool) -> io::Result<()>) -> Result<()> {
    crate::report::debug_log::pause_on_terminal(|| run_full_screen(work))
}

/// Takes the screen, runs `work` on it, and restores the terminal.
fn run_full_screen(work: impl FnOnce(&mut DefaultTerminal, &AtomicBool) -> io::Result<()>) -> Result<()> {
    // Until here a signal ends the process, also while it waits for a passphrase.
    let stop = signals().map_err(|e| Error::failed(format!("signals: {e}")))?;
    let mut screen = take().map_err(|e| Error::failed(format!("the terminal cannot be used: {e}")))?;
    let ended = work(&mut screen, &stop);
    // A terminal that is gone is no error: there is nobody left to tell. When it is dropped, the screen would tell it there, and panic.
    let _ = ratatui::try_restore();
    if screen.show_cursor().is_err() {
        std::mem::forget(screen);
    }
    ended.map_err(|e| Error::failed(format!("the terminal failed: {e}")))?;
    if stop.load(Ordering::Relaxed) {
        return Err(Error::new(Kind::Interrupted, "stopped by a signal"));
    }
    Ok(())
}

/// A panic puts the terminal back and is told on it.
fn take() -> io::Result<DefaultTerminal> {
    let taken = ratatui::try_init();
    let put_back = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if !thread::current().name().is_some_and(|name| name.starts_with(ASKS)) {
            put_back(info);
        }
    }));
    if taken.is_err() {
        let _ = ratatui::try_restore();
    }
    taken
}

/// None of the signals ends the process by itself, so that the terminal is always put back.
fn signals() -> io::Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM, signal_hook::consts::SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    Ok(stop)
}

/// What was pressed, or the new size; waits for that until the next tick. crossterm's own waiting never ends once the terminal is gone, and
/// takes a whole processor, so it is asked only while there is one.
pub fn heard() -> io::Result<Option<Event>> {
    let terminal = io::stdin();
    for wait in [Duration::ZERO, TICK] {
        let mut fds = [PollFd::new(&terminal, PollFlags::IN)];
        // Cut short by a signal: perhaps that of a new size.
        let _ = poll(&mut fds, Timespec::try_from(wait).ok().as_ref());
        if fds.iter().any(|fd| fd.revents().intersects(PollFlags::HUP | PollFlags::ERR)) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if event::poll(Duration::ZERO)? {
            return event::read().map(Some);
        }
    }
    Ok(None)
}
