//! Runs work on one thread per host, and keeps all connections alive until the last host is done.
//! The entry point is [`run_workers`].

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;

use remote::threads;

use crate::engine::slot::{ConnectionSlot, KEEP_ALIVE_INTERVAL};
use crate::inventory::model::Node;

/// Runs `work` for all `hosts` in parallel, and returns the results by host name. `idle` has the
/// connections of the other hosts.
pub(super) fn run_workers<T: Send>(
    hosts: &mut [(&Node, ConnectionSlot)],
    idle: &mut BTreeMap<String, ConnectionSlot>,
    work: &(impl Fn(&Node, &mut ConnectionSlot) -> T + Sync),
) -> BTreeMap<String, T> {
    let active = &ActiveWorkers { count: Mutex::new(hosts.len()), done: Condvar::new() };
    let barrier = &StartBarrier::default();

    thread::scope(|scope| {
        let closed_barrier = barrier.0.lock();
        let mut workers = Vec::new();
        for (node, slot) in hosts {
            workers.push(threads::spawn_scoped(scope, move || {
                barrier.wait();
                let result = active.run_then_keep_alive(slot, |slot| work(node, slot));
                (node.name.clone(), result)
            }));
        }

        let has_idle_connections = idle.values_mut().any(|slot| slot.transport().is_some());
        if has_idle_connections {
            threads::spawn_scoped(scope, move || active.keep_alive(idle.values_mut()));
        }
        drop(closed_barrier);

        workers
            .into_iter()
            .map(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// A barrier that is locked while the worker threads are spawned. Hosts wait for each other, so no
/// worker may start before all of them exist.
///
/// If the system grants too few threads (`ulimit -u`, a container's limit), spawning unwinds and
/// poisons the mutex, which ends the waiting workers.
#[derive(Default)]
struct StartBarrier(Mutex<()>);

impl StartBarrier {
    /// Blocks until all workers are spawned, and unwinds if spawning failed.
    fn wait(&self) {
        if self.0.lock().is_err() {
            std::panic::resume_unwind(Box::new("not all threads could be started"));
        }
    }
}

/// Counts the hosts that are still being worked on.
struct ActiveWorkers {
    count: Mutex<usize>,
    done: Condvar,
}

/// Decrements [`ActiveWorkers`] when dropped, even if the host's work panics.
struct ActiveWorkerGuard<'a>(&'a ActiveWorkers);

impl Drop for ActiveWorkerGuard<'_> {
    fn drop(&mut self) {
        let mut count = self.0.count.lock().unwrap_or_else(PoisonError::into_inner);
        *count -= 1;
        // Finished hosts wait for the last one. Waking them for every host would take time
        // quadratic in the number of hosts.
        if *count == 0 {
            self.0.done.notify_all();
        }
    }
}

impl ActiveWorkers {
    /// Runs one host's work, then keeps its connection alive until all other hosts are done too.
    fn run_then_keep_alive<T>(
        &self,
        slot: &mut ConnectionSlot,
        work: impl FnOnce(&mut ConnectionSlot) -> T,
    ) -> T {
        let guard = ActiveWorkerGuard(self);
        let result = work(slot);
        drop(guard);
        self.keep_alive([slot]);
        result
    }

    /// Sends a keep-alive on the given connections every second until no host is being worked on.
    fn keep_alive<'s>(&self, slots: impl IntoIterator<Item = &'s mut ConnectionSlot>) {
        let mut slots: Vec<&mut ConnectionSlot> = slots.into_iter().collect();
        let mut count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        while *count > 0 {
            let waited = self.done.wait_timeout(count, KEEP_ALIVE_INTERVAL);
            // The mutex must not be held while the connections are used.
            drop(waited);

            for slot in &mut slots {
                // The next user of a dead connection notices the failure.
                let _ = slot.transport().map(|transport| transport.keep_alive());
            }
            count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn no_worker_starts_if_a_thread_cannot_be_spawned() {
        let start = StartBarrier::default();
        let begun = AtomicBool::new(false);
        let made = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            thread::scope(|scope| {
                let _held = start.0.lock();
                scope.spawn(|| {
                    start.wait();
                    begun.store(true, Ordering::SeqCst);
                });
                if !begun.load(Ordering::SeqCst) {
                    std::panic::resume_unwind(Box::new("no more threads"));
                }
            });
        }));
        assert!(made.is_err() && !begun.into_inner());
    }
}
