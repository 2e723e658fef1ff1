//! `mfsctl status --watch`: the terminal, the threads that ask, and the loop between them.
//!
//! The nodes are asked on threads of their own ([`pollers`]); this one draws, reads keys and never waits for a node.

mod pollers;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::Event;

use super::records;
use crate::context::Context;
use crate::error::Result;
use crate::report::{self, watch};
use crate::workflow::observe::now;
use crate::workflow::screen::{self, ClosablePrompt, TICK};
use pollers::PollerPool;

/// How long the first answers are waited for before the screen is taken: whoever needs a passphrase asks for it in this time.
const FIRST: Duration = Duration::from_secs(2);
/// How often backups and switchovers are looked up again.
const RECORDS: Duration = Duration::from_secs(30);

pub fn run(context: &Context, seconds: u16) -> Result<()> {
    screen::check(context, "--watch", "mfsctl status")?;
    let cluster = Arc::new(context.cluster()?);
    let (connector, prompt) = screen::connector(context);
    let mut model = watch::Model::new(Arc::clone(&cluster), seconds, now());
    let (sender, messages) = mpsc::channel();
    report::say(&format!("asking {} nodes", cluster.nodes.len()));
    let pollers = PollerPool::start(&cluster, Arc::new(connector), usize::from(context.global.jobs), seconds, &sender);
    first_answers(&mut model, &messages, &prompt);
    screen::on_it(|terminal, stop| {
        let ended = watching(&mut model, &messages, &pollers, terminal, context.color, stop);
        pollers.dismiss();
        ended
    })
}

/// Takes the first answers while the terminal is still everybody's; a question under way is waited for.
fn first_answers(model: &mut watch::Model, messages: &mpsc::Receiver<watch::Message>, prompt: &ClosablePrompt) {
    let end = Instant::now() + FIRST;
    while !model.judged || prompt.is_asking() {
        if Instant::now() >= end && prompt.close() {
            return;
        }
        if let Ok(message) = messages.recv_timeout(TICK) {
            watch::update(model, message);
        }
        watch::update(model, watch::Message::Clock(now()));
    }
    prompt.close();
}

fn watching(
    model: &mut watch::Model,
    messages: &mpsc::Receiver<watch::Message>,
    pollers: &PollerPool,
    terminal: &mut DefaultTerminal,
    color: bool,
    stop: &AtomicBool,
) -> std::io::Result<()> {
    let mut looked_up: Option<Instant> = None;
    let mut stale = true;
    let mut second = 0;
    let size = terminal.size()?;
    watch::update(model, watch::Message::Size(size.width, size.height));
    while !stop.load(Ordering::Relaxed) {
        if looked_up.is_none_or(|at| at.elapsed() > RECORDS) {
            watch::update(model, watch::Message::Records(Box::new(records::look(&model.shown))));
            looked_up = Some(Instant::now());
        }
        for message in messages.try_iter() {
            watch::update(model, message);
            stale = true;
        }
        watch::update(model, watch::Message::Clock(now()));
        // The clock and the ages go on by the second.
        if stale || model.now as i64 != second {
            second = model.now as i64;
            terminal.draw(|frame| watch::draw(frame, model, color))?;
            stale = false;
        }
        let Some(event) = screen::heard()? else { continue };
        stale = true;
        let message = match event {
            Event::Key(pressed) => watch::key(pressed).map(watch::Message::Key),
            Event::Resize(columns, rows) => Some(watch::Message::Size(columns, rows)),
            _ => None,
        };
        match message.map(|m| watch::update(model, m)) {
            Some(watch::Effect::Quit) => return Ok(()),
            Some(watch::Effect::Refresh) => pollers.refresh(),
            Some(watch::Effect::Pause(paused)) => pollers.pause(paused),
            Some(watch::Effect::None) | None => {}
        }
    }
    Ok(())
}
