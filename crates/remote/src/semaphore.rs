//! How many threads do something at a time.

use std::convert::Infallible;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::lock;

/// How often a connection is seen to while its host waits for room: the operator lock is lost after half a minute without a sign of life.
const MEANWHILE: Duration = Duration::from_secs(1);

/// Lets a number of threads through at a time.
pub struct Semaphore {
    free: Mutex<usize>,
    freed: Condvar,
}

/// Room for one; dropped, it is free again.
pub struct Permit<'a>(&'a Semaphore);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.free) += 1;
        self.0.freed.notify_one();
    }
}

impl Permit<'_> {
    /// Never gives the room back: from now on there is less.
    pub fn remove(self) {
        std::mem::forget(self);
    }
}

impl Semaphore {
    pub fn new(free: usize) -> Self {
        Self { free: Mutex::new(free), freed: Condvar::new() }
    }

    /// Runs `work` once there is room.
    pub fn pass<T>(&self, work: impl FnOnce() -> T) -> T {
        let Ok(_place) = self.enter(|| Ok::<(), Infallible>(()));
        work()
    }

    /// Waits for room, and calls `meanwhile` every second until there is some; gives up with its error.
    pub fn enter<E>(&self, mut meanwhile: impl FnMut() -> Result<(), E>) -> Result<Permit<'_>, E> {
        let mut free = lock(&self.free);
        // A wakeup whose permit another thread has taken must not postpone the call.
        let mut next_call = Instant::now() + MEANWHILE;
        while *free == 0 {
            let remaining = next_call.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                drop(free);
                meanwhile()?;
                next_call = Instant::now() + MEANWHILE;
                free = lock(&self.free);
            } else {
                free = self.freed.wait_timeout(free, remaining).unwrap_or_else(PoisonError::into_inner).0;
            }
        }
        *free -= 1;
        Ok(Permit(self))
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
            let waiter = scope.spawn(|| semaphore.enter(|| Err(())).is_err());
            let deadline = Instant::now() + 20 * MEANWHILE;
            while !waiter.is_finished() && Instant::now() < deadline {
                semaphore.freed.notify_all();
                thread::sleep(MEANWHILE / 50);
            }
            assert!(waiter.is_finished() && waiter.join().unwrap());
        });
    }
}
