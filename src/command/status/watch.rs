//! `mfsctl status --watch`: the live dashboard and its event loop. The entry point is
//! [`run_status_watch`].
//!
//! The nodes are polled on separate threads ([`pollers`]). The main thread only draws and reads
//! keys, and never waits for a node.

mod pollers;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use pollers::PollerPool;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::Event;

use super::records;
use crate::context::CommandContext;
use crate::error::Result;
use crate::plural::format_count;
use crate::report::{self, watch};
use crate::workflow::observe::unix_time_now;
use crate::workflow::screen::{self, ClosablePrompt, REDRAW_INTERVAL};

/// How long to wait for the first responses before switching to full screen. Connections that need
/// a passphrase prompt for it during this time.
const INITIAL_POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two reloads of the backup and switchover records.
const RECORDS_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Runs `mfsctl status --watch`: polls every node at the given interval and shows a full-screen
/// dashboard until the operator quits.
pub fn run_status_watch(context: &CommandContext, interval_seconds: u16) -> Result<()> {
    screen::require_fullscreen_terminal(context, "--watch", "mfsctl status")?;
    let cluster = Arc::new(context.load_cluster()?);
    let (connector, prompt) = screen::connector_with_closable_prompt(context);
    let mut model =
        watch::DashboardModel::new(Arc::clone(&cluster), interval_seconds, unix_time_now());
    let (sender, messages) = mpsc::channel();
    report::print_message(&format!("asking {}", format_count(cluster.nodes.len(), "node")));

    let pollers = PollerPool::start(
        &cluster,
        Arc::new(connector),
        usize::from(context.global.jobs),
        interval_seconds,
        &sender,
    );
    wait_for_first_responses(&mut model, &messages, &prompt);
    screen::run_fullscreen(|terminal, stop| {
        let result =
            run_dashboard_loop(&mut model, &messages, &pollers, terminal, context.color, stop);
        pollers.shut_down();
        result
    })
}

/// Feeds the first responses into `model` while the terminal is still in normal mode, for at most
/// [`INITIAL_POLL_TIMEOUT`], and then disables prompts. A prompt that is already open is waited
/// for.
fn wait_for_first_responses(
    model: &mut watch::DashboardModel,
    messages: &mpsc::Receiver<watch::DashboardMessage>,
    prompt: &ClosablePrompt,
) {
    let deadline = Instant::now() + INITIAL_POLL_TIMEOUT;
    while !model.evaluated || prompt.is_prompting() {
        if Instant::now() >= deadline && prompt.try_close() {
            return;
        }
        if let Ok(message) = messages.recv_timeout(REDRAW_INTERVAL) {
            watch::update_dashboard(model, message);
        }
        watch::update_dashboard(model, watch::DashboardMessage::Clock(unix_time_now()));
    }
    prompt.try_close();
}

/// Applies poller messages and key presses to `model` and redraws the dashboard, until the operator
/// quits or `stop` is set.
fn run_dashboard_loop(
    model: &mut watch::DashboardModel,
    messages: &mpsc::Receiver<watch::DashboardMessage>,
    pollers: &PollerPool,
    terminal: &mut DefaultTerminal,
    color: bool,
    stop: &AtomicBool,
) -> std::io::Result<()> {
    let mut records_loaded_at: Option<Instant> = None;
    let mut needs_redraw = true;
    let mut drawn_second = 0;
    let size = terminal.size()?;
    watch::update_dashboard(model, watch::DashboardMessage::Resized(size.width, size.height));

    while !stop.load(Ordering::Relaxed) {
        let are_records_stale =
            records_loaded_at.is_none_or(|at| at.elapsed() > RECORDS_REFRESH_INTERVAL);
        if are_records_stale {
            let records = records::load_recent_records(&model.displayed);
            watch::update_dashboard(model, watch::DashboardMessage::Records(Box::new(records)));
            records_loaded_at = Some(Instant::now());
        }

        for message in messages.try_iter() {
            watch::update_dashboard(model, message);
            needs_redraw = true;
        }

        watch::update_dashboard(model, watch::DashboardMessage::Clock(unix_time_now()));
        // Redraw every second, because the clock and the displayed ages advance.
        let second = model.now as i64;
        if needs_redraw || second != drawn_second {
            drawn_second = second;
            terminal.draw(|frame| watch::draw_dashboard(frame, model, color))?;
            needs_redraw = false;
        }

        let Some(event) = screen::poll_terminal_event()? else { continue };
        needs_redraw = true;
        let message = match event {
            Event::Key(pressed) => watch::map_key_event(pressed).map(watch::DashboardMessage::Key),
            Event::Resize(columns, rows) => Some(watch::DashboardMessage::Resized(columns, rows)),
            _ => None,
        };

        let effect = message.map(|message| watch::update_dashboard(model, message));
        match effect {
            Some(watch::DashboardEffect::Quit) => return Ok(()),
            Some(watch::DashboardEffect::Refresh) => pollers.refresh(),
            Some(watch::DashboardEffect::Pause(paused)) => pollers.set_paused(paused),
            Some(watch::DashboardEffect::None) | None => {}
        }
    }
    Ok(())
}
