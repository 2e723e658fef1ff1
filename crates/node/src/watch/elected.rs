//! keepalived starts a process for each of its messages, and on a machine short of time the later one may be lost: it has elected this node, and what
//! it last wanted here says otherwise for good. Seen twice, with the same wish, keepalived's own address decides.

use std::process::Command;
use std::time::Duration;

use takeover::Wish;

use crate::log;
use crate::look::{Look, Task};
use crate::program::run;

const EVERY: u64 = 5;

#[derive(Default)]
pub struct Elected {
    at: u64,
    doubted: Option<Wish>,
    task: Task,
}

impl Elected {
    /// `here` tells whether this machine has an address.
    pub fn look(&mut self, at: &Look, paused: bool, here: impl Fn(&str) -> bool) {
        if at.now < self.at {
            return;
        }
        self.at = at.now + EVERY;
        let elected = &at.settings.elected;
        let waits = at.busy || paused || at.files.in_force("serve-on", at.now).is_some();
        if !matches!(at.wish, Wish::Backup | Wish::Fault) || elected.is_empty() || waits || !here(elected) {
            self.doubted = None;
        } else if self.doubted.replace(at.wish) != Some(at.wish) {
            // One look may fall between.
        } else if at.seen.connected() && at.volume.peer_role == "Primary" {
            // keepalived 1 leaves its address behind when it is killed. Nobody was elected here while the peer serves.
            self.doubted = None;
            let (place, elected) = (format!("{elected}/32"), elected.clone());
            self.task.run(move || {
                let _ = run(Duration::from_secs(5), Command::new("ip").args(["addr", "flush", "to", &place]));
                log(&format!("{elected} removed: a keepalived that was killed had left it here"));
            });
        } else {
            self.doubted = None;
            let before = if at.wish == Wish::Backup { "backup" } else { "fault" };
            at.files.put("wish", "master");
            log(&format!("keepalived has elected this node, but its message was lost: requested role {before} -> master"));
        }
    }
}
