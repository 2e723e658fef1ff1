//! Records whether a command has reached any node. See [`ReachabilityTracker`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use remote::{ConnectionTarget, Connector, RemoteError, Transport};

type ConnectResult = Result<Box<dyn Transport>, RemoteError>;

/// A connector that remembers the outcomes of the connections that it opens.
pub struct ReachabilityTracker {
    inner: Arc<dyn Connector>,
    has_tried: AtomicBool,
    has_connected: AtomicBool,
}

impl ReachabilityTracker {
    pub fn new(inner: Arc<dyn Connector>) -> Self {
        Self { inner, has_tried: AtomicBool::new(false), has_connected: AtomicBool::new(false) }
    }

    /// Returns whether there were attempts to connect, and all of them have failed. No node can
    /// have been changed then.
    pub fn have_all_attempts_failed(&self) -> bool {
        self.has_tried.load(Ordering::Relaxed) && !self.has_connected.load(Ordering::Relaxed)
    }

    fn record(&self, result: ConnectResult) -> ConnectResult {
        self.has_tried.store(true, Ordering::Relaxed);
        self.has_connected.fetch_or(result.is_ok(), Ordering::Relaxed);
        result
    }
}

impl Connector for ReachabilityTracker {
    fn connect(&self, target: &ConnectionTarget) -> ConnectResult {
        self.record(self.inner.connect(target))
    }

    fn connect_for_terminal(&self, target: &ConnectionTarget) -> ConnectResult {
        self.record(self.inner.connect_for_terminal(target))
    }
}
