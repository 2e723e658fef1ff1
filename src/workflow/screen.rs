//! Full-screen terminal mode for commands with a live view. The terminal is always restored
//! afterwards. The entry point is [`run_fullscreen`].

mod prompt;

use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;
use std::{io, panic, thread};

pub use prompt::ClosablePrompt;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use remote::ssh::{SshConnector, SshOptions};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::cli::OutputFormat;
use crate::context::{CommandContext, supports_escape_sequences};
use crate::error::{Error, ErrorKind, Result};
use crate::workflow::operation::spawn_detached;

/// Longest time between two redraws, and the interval at which messages from worker threads are
/// processed.
pub const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Name prefix of the threads that poll nodes. A panic in one is reported as a failure of its node,
/// and must not disturb the screen.
pub const POLL_THREAD_PREFIX: &str = "watch-";

/// Fails unless a full-screen view is possible: there is no other `--format`, and standard input
/// and output are a terminal that can draw.
///
/// The error names `feature`, the command or option that needs the screen, and suggests
/// `one_shot_command`, which prints the same data once.
pub fn require_fullscreen_terminal(
    context: &CommandContext,
    feature: &str,
    one_shot_command: &str,
) -> Result<()> {
    if context.global.format != OutputFormat::Table {
        return Err(Error::input(format!("{feature} has its own output: remove --format"))
            .hint(format!("`{one_shot_command} --format json` prints the same data once")));
    }
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        return Err(Error::input(format!(
            "{feature} needs a terminal on standard input and output, and there is none"
        ))
        .hint(format!(
            "run it in a terminal (`ssh -t` gives one), or print a single report: \
             `{one_shot_command}`, `{one_shot_command} --format json`"
        )));
    }

    if !supports_escape_sequences() {
        return Err(Error::input(format!(
            "{feature} needs a full-screen terminal, which this terminal (TERM=dumb) is not"
        ))
        .hint(format!("use another terminal, or print a single report: `{one_shot_command}`")));
    }
    Ok(())
}

/// Creates an SSH connector together with its passphrase prompt, which must be closed before
/// full-screen mode begins.
pub fn connector_with_closable_prompt(
    context: &CommandContext,
) -> (SshConnector, Arc<ClosablePrompt>) {
    let prompt = Arc::new(ClosablePrompt::default());
    let accept_new_host_keys = context.global.accept_new_host_keys;
    let options = SshOptions {
        accept_new_host_keys,
        prompts: Arc::<ClosablePrompt>::clone(&prompt),
        ..SshOptions::default()
    };
    (SshConnector::new(options), prompt)
}

/// Runs `work` in full-screen mode, and restores the terminal afterwards. SIGINT, SIGTERM and
/// SIGHUP set the flag that `work` gets, and make the result an "interrupted" error.
pub fn run_fullscreen(
    work: impl FnOnce(&mut DefaultTerminal, &AtomicBool) -> io::Result<()>,
) -> Result<()> {
    crate::report::debug_log::pause_on_terminal(|| run_full_screen(work))
}

/// Takes the screen, runs `work` on it, and restores the terminal.
fn run_full_screen(
    work: impl FnOnce(&mut DefaultTerminal, &AtomicBool) -> io::Result<()>,
) -> Result<()> {
    // Up to this point a signal ends the process, even while it waits for a passphrase.
    let stop = register_stop_signals().map_err(|e| Error::failed(format!("signals: {e}")))?;
    let mut screen = enter_fullscreen()
        .map_err(|e| Error::failed(format!("the terminal cannot be used: {e}")))?;
    let ended = work(&mut screen, &stop);

    // A terminal that is gone is not an error, since nobody could read it. Dropping `screen` would
    // try to report it there and panic.
    let _ = ratatui::try_restore();
    if screen.show_cursor().is_err() {
        std::mem::forget(screen);
    }

    ended.map_err(|e| Error::failed(format!("the terminal failed: {e}")))?;
    if stop.load(Ordering::Relaxed) {
        return Err(Error::new(ErrorKind::Interrupted, "stopped by a signal"));
    }
    Ok(())
}

/// Switches the terminal to full-screen mode. A panic restores the terminal and is printed on it,
/// unless it occurs in a polling thread.
fn enter_fullscreen() -> io::Result<DefaultTerminal> {
    let terminal = ratatui::try_init();
    let restoring_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if !thread::current().name().is_some_and(|name| name.starts_with(POLL_THREAD_PREFIX)) {
            restoring_hook(info);
        }
    }));
    if terminal.is_err() {
        let _ = ratatui::try_restore();
    }
    terminal
}

/// Returns a flag that SIGINT, SIGTERM and SIGHUP set instead of ending the process, so that the
/// terminal is always restored.
fn register_stop_signals() -> io::Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in
        [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM, signal_hook::consts::SIGHUP]
    {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    crate::engine::interrupt::keep_result_after_interrupt();
    Ok(stop)
}

/// Waits up to [`REDRAW_INTERVAL`] for a terminal event, such as a key press or a resize. Fails if
/// the terminal is gone.
///
/// If the terminal closes during a call of crossterm, that call never returns. It therefore runs on
/// a thread that can be left behind.
pub fn poll_terminal_event() -> io::Result<Option<Event>> {
    let read_event = || event::poll(REDRAW_INTERVAL)?.then(event::read).transpose();
    let receiver = spawn_detached(read_event);

    while !is_terminal_closed() {
        match receiver.recv_timeout(REDRAW_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => {}
            result => return result.map_err(io::Error::other)?,
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

fn is_terminal_closed() -> bool {
    let terminal = io::stdin();
    let mut fds = [PollFd::new(&terminal, PollFlags::IN)];

    poll(&mut fds, Some(&Timespec::default())).is_ok()
        && fds[0].revents().intersects(PollFlags::HUP | PollFlags::ERR)
}
