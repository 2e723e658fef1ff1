//! Limits how many threads do something at the same time. See [`Semaphore`].

use std::convert::Infallible;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::lock_ignoring_poison;

/// How often a waiting thread gets to keep its connection alive. The operator lock is lost after
/// half a minute without a heartbeat.
const WAIT_CALLBACK_INTERVAL: Duration = Duration::from_secs(1);

/// A counting semaphore that admits a fixed number of threads at a time.
pub struct Semaphore {
    free: Mutex<usize>,
    freed: Condvar,
}

/// One slot of a [`Semaphore`], which is released on drop.
pub struct SemaphorePermit<'a>(&'a Semaphore);

impl Drop for SemaphorePermit<'_> {
    fn drop(&mut self) {
        *lock_ignoring_poison(&self.0.free) += 1;
        self.0.freed.notify_one();
    }
}

impl SemaphorePermit<'_> {
    /// Consumes the permit without releasing it, which permanently reduces the semaphore's capacity
    /// by one.
    pub fn forget(self) {
        std::mem::forget(self);
    }
}

impl Semaphore {
    /// Creates a semaphore with this many permits.
    pub fn new(permits: usize) -> Self {
        Self { free: Mutex::new(permits), freed: Condvar::new() }
    }

    /// Waits for a permit, and runs `work` while holding it.
    pub fn with_permit<T>(&self, work: impl FnOnce() -> T) -> T {
        let Ok(_permit) = self.acquire(|| Ok::<(), Infallible>(()));
        work()
    }

    /// Waits for a permit, and calls `while_waiting` every second until one is free. An error from
    /// that callback aborts the wait.
    pub fn acquire<E>(
        &self,
        mut while_waiting: impl FnMut() -> Result<(), E>,
    ) -> Result<SemaphorePermit<'_>, E> {
        let mut free = lock_ignoring_poison(&self.free);
        // A wakeup whose permit another thread has taken must not postpone the call.
        let mut next_call = Instant::now() + WAIT_CALLBACK_INTERVAL;
        while *free == 0 {
            let remaining = next_call.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                drop(free);
                while_waiting()?;
                next_call = Instant::now() + WAIT_CALLBACK_INTERVAL;
                free = lock_ignoring_poison(&self.free);
            } else {
                free = self
                    .freed
                    .wait_timeout(free, remaining)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0;
            }
        }

        *free -= 1;
        Ok(SemaphorePermit(self))
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_waiter_that_is_often_woken_still_calls_its_keep_alive() {
        let semaphore = Semaphore::new(0);
        thread::scope(|scope| {
            let waiter = scope.spawn(|| semaphore.acquire(|| Err(())).is_err());
            let deadline = Instant::now() + 20 * WAIT_CALLBACK_INTERVAL;
            while !waiter.is_finished() && Instant::now() < deadline {
                semaphore.freed.notify_all();
                thread::sleep(WAIT_CALLBACK_INTERVAL / 50);
            }
            assert!(waiter.is_finished() && waiter.join().unwrap());
        });
    }
}
