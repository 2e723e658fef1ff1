//! Feeds the timeline over SSH, for masters whose consoles cannot be read. The entry point is
//! [`follow_remote_masters`].

use std::fs::File;
use std::io::Write;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::timeline::PairTimeline;
use crate::harness::remote_hosts::RemoteHosts;

/// Runs `recorder watch` on each master, and copies its samples to a file in `dir` that takes the
/// place of the console log. Returns the timeline, and the threads that end when it is stopped.
pub fn follow_remote_masters(
    hosts: &Arc<RemoteHosts>,
    masters: [&'static str; 2],
    vip: &str,
    dir: &Path,
) -> (Arc<PairTimeline>, Vec<JoinHandle<()>>) {
    let log_path = |master: &str| -> PathBuf { dir.join(format!("{master}-states.log")) };
    let logs = masters.map(|master| (master.to_owned(), log_path(master)));
    let (timeline, mut threads) = PairTimeline::follow_consoles(logs.into());

    for master in masters {
        let mut log = File::options().create(true).append(true).open(log_path(master)).unwrap();
        let watch = format!("exec nice -n -10 recorder watch {vip} -");
        let hosts = Arc::clone(hosts);
        let timeline = Arc::clone(&timeline);
        let copy_samples = move |samples: &[u8]| {
            log.write_all(samples).unwrap();
            if timeline.is_stopped() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        threads.push(thread::spawn(move || hosts.follow(master, &watch, copy_samples)));
    }
    (timeline, threads)
}
