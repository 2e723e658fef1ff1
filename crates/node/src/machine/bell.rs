//! One `drbdsetup events2` for the life of the service. It only tells that something changed: what is true is then asked anew, so no state is ever
//! pieced together from events, of which the kernel may lose some.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Before one that ended is started again; it doubles for one that ends at once, as with a DRBD before 8.4.6.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(600);

#[derive(Default)]
pub struct Bell {
    hears: AtomicBool,
    rang: AtomicBool,
}

impl Bell {
    /// `wake` is called once for all that happens until the next [`Bell::reset`].
    pub fn start(proc_drbd: PathBuf, resource: String, wake: impl Fn() + Send + 'static) -> Arc<Self> {
        let bell = Arc::new(Self::default());
        let own = Arc::clone(&bell);
        // Without a thread it never hears.
        let _ = thread::Builder::new().spawn(move || {
            let mut pause = SHORTEST_PAUSE;
            loop {
                // drbdsetup would load the module, which somebody may just have unloaded.
                while !proc_drbd.exists() {
                    thread::sleep(SHORTEST_PAUSE);
                }
                let began = Instant::now();
                own.listen(&resource, &wake);
                pause = if began.elapsed() > Duration::from_secs(60) { SHORTEST_PAUSE } else { pause };
                thread::sleep(pause);
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
        });
        bell
    }

    fn listen(&self, resource: &str, wake: &impl Fn()) {
        let mut events = Command::new("drbdsetup");
        events.args(["events2", resource]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let Ok(mut child) = events.spawn() else { return };
        let lines = child.stdout.take().into_iter().flat_map(|said| BufReader::new(said).lines());
        for line in lines.map_while(Result::ok) {
            // The end of what was there before it: from here on each change is told.
            if line.starts_with("exists -") {
                self.ring(wake);
                self.hears.store(true, Ordering::SeqCst);
            } else if self.hears() {
                self.ring(wake);
            }
        }
        if self.hears.swap(false, Ordering::SeqCst) {
            self.ring(wake);
        }
        let _ = child.kill();
        let _ = child.wait();
    }

    fn ring(&self, wake: &impl Fn()) {
        if !self.rang.swap(true, Ordering::SeqCst) {
            wake();
        }
    }

    /// Whether it would ring for a change now.
    pub fn hears(&self) -> bool {
        self.hears.load(Ordering::SeqCst)
    }

    pub fn rang(&self) -> bool {
        self.rang.load(Ordering::SeqCst)
    }

    /// Before the state is read: what changes meanwhile rings again.
    pub fn reset(&self) {
        self.rang.store(false, Ordering::SeqCst);
    }
}
