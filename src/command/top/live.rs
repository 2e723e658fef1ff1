//! `mfsctl top` on the whole screen: a thread asks, this one draws and reads keys.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use ratatui::crossterm::event::Event;

use super::{Args, By};
use crate::context::Context;
use crate::engine::fleet::Fleet;
use crate::error::{Error, Result};
use crate::health::usage::Usage;
use crate::report;
use crate::report::top::Screen;
use crate::report::watch::{self, Effect};
use crate::workflow::screen::{self, ASKS};
use crate::workflow::usage::Watcher;

pub fn run(context: &Context, args: &Args) -> Result<()> {
    screen::check(context, "`mfsctl top`", "mfsctl top --once")?;
    let (cluster, jobs, interval) = (context.cluster()?, usize::from(context.global.jobs), Duration::from_secs(u64::from(args.interval)));
    let (connector, prompt) = screen::connector(context);
    let name = cluster.name.clone();
    report::say(&format!("looking at {} nodes for {} s", cluster.nodes.len(), args.interval));
    let (told, usages) = mpsc::channel::<Usage>();
    let (orders, heard) = mpsc::channel();
    // It is not waited for at the end: a node that hangs must not hold the operator up.
    let asks = move || {
        let mut watcher = Watcher::new(&cluster, Fleet::new(&cluster, &connector, jobs));
        let mut paused = false;
        loop {
            if let Some(mut usage) = watcher.look() {
                watcher.look_at_programs(&mut usage, Duration::ZERO);
                if told.send(usage).is_err() {
                    return;
                }
            }
            loop {
                match heard.recv_timeout(interval) {
                    Ok(Effect::Pause(now)) => paused = now,
                    Err(RecvTimeoutError::Timeout) if paused => {}
                    Ok(_) | Err(RecvTimeoutError::Timeout) => break,
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        }
    };
    thread::Builder::new().name(format!("{ASKS}top")).spawn(asks).map_err(|e| Error::failed(format!("no thread to ask the nodes: {e}")))?;
    let ended = || Error::failed("the thread that asks the nodes ended").hint("this is a fault of mfsctl: please report it");
    let mut shown = Screen::new(&name, usages.recv().map_err(|_| ended())?, args.by == Some(By::Tenant));
    prompt.close();
    screen::on_it(|terminal, stop| {
        while !stop.load(Ordering::Relaxed) {
            if let Some(usage) = usages.try_iter().last() {
                shown.usage = usage;
            }
            terminal.draw(|frame| shown.draw(frame))?;
            let Some(Event::Key(pressed)) = screen::heard()? else { continue };
            match watch::key(pressed).map(|key| shown.press(key)) {
                Some(Effect::Quit) => return Ok(()),
                Some(order @ (Effect::Refresh | Effect::Pause(_))) => _ = orders.send(order),
                Some(Effect::None) | None => {}
            }
        }
        Ok(())
    })
}
