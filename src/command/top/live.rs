//! The full-screen mode of `mfsctl top`. A background thread polls the nodes, while the main thread
//! draws and reads keys. The entry point is [`run_top_live`].

use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use ratatui::crossterm::event::Event;

use super::{TopArgs, TopGrouping};
use crate::context::CommandContext;
use crate::engine::fleet::Fleet;
use crate::error::{Error, Result};
use crate::health::usage::ClusterUsage;
use crate::plural::format_count;
use crate::report;
use crate::report::top::TopScreen;
use crate::report::watch::{self, DashboardEffect};
use crate::workflow::screen::{self, POLL_THREAD_PREFIX};
use crate::workflow::usage::UsageSampler;

/// Shows the cluster's load on the full screen and updates it at every interval, until the operator
/// quits.
pub fn run_top_live(context: &CommandContext, args: &TopArgs) -> Result<()> {
    screen::require_fullscreen_terminal(context, "`mfsctl top`", "mfsctl top --once")?;
    let cluster = context.load_cluster()?;
    let jobs = usize::from(context.global.jobs);
    let interval = Duration::from_secs(u64::from(args.interval));
    let (connector, prompt) = screen::connector_with_closable_prompt(context);
    let name = cluster.name.clone();
    report::print_message(&format!(
        "sampling {} for {} s",
        format_count(cluster.nodes.len(), "node"),
        args.interval
    ));

    let (usage_sender, usage_receiver) = mpsc::channel::<ClusterUsage>();
    let (effect_sender, effect_receiver) = mpsc::channel();
    // Quitting does not wait for this thread, because a node may hang.
    let poll_loop = move || {
        let mut watcher = UsageSampler::new(&cluster, Fleet::new(&cluster, &connector, jobs));
        let mut paused = false;
        loop {
            if let Some(mut usage) = watcher.next_usage() {
                watcher.add_client_programs(&mut usage, Duration::ZERO);
                if usage_sender.send(usage).is_err() {
                    return;
                }
            }
            loop {
                match effect_receiver.recv_timeout(interval) {
                    Ok(DashboardEffect::Pause(pause)) => paused = pause,
                    Err(RecvTimeoutError::Timeout) if paused => {}
                    Ok(_) | Err(RecvTimeoutError::Timeout) => break,
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        }
    };

    let poller =
        thread::Builder::new().name(format!("{POLL_THREAD_PREFIX}top")).spawn(poll_loop).map_err(
            |e| Error::failed(format!("cannot start the thread that queries the nodes: {e}")),
        )?;
    let poller = std::cell::Cell::new(Some(poller));
    let poller_ended_error = || match poller.take().map(remote::threads::join) {
        Some(Err(error)) => Error::from(error),
        _ => Error::failed("the thread that queries the nodes has exited")
            .hint("this is a bug in mfsctl: please report it"),
    };
    let mut view = TopScreen::new(
        &name,
        usage_receiver.recv().map_err(|_| poller_ended_error())?,
        args.by == Some(TopGrouping::Tenant),
    );
    prompt.try_close();
    screen::run_fullscreen(|terminal, stop| {
        while !stop.load(Ordering::Relaxed) {
            if let Some(usage) = usage_receiver.try_iter().last() {
                view.usage = usage;
            }
            terminal.draw(|frame| view.draw(frame))?;
            let Some(Event::Key(pressed)) = screen::poll_terminal_event()? else { continue };
            match watch::map_key_event(pressed).map(|key| view.handle_key(key)) {
                Some(DashboardEffect::Quit) => return Ok(()),
                Some(effect @ (DashboardEffect::Refresh | DashboardEffect::Pause(_))) => {
                    _ = effect_sender.send(effect)
                }
                Some(DashboardEffect::None) | None => {}
            }
        }
        Ok(())
    })
}
