//! Starts threads without panicking if the system grants no more. Start with [`spawn`].
//!
//! Like a lack of memory, this failure can occur below almost any function, and no caller can work
//! around it. It therefore unwinds the stack, which releases locks and restores the terminal, until
//! [`catch_start_failure`] turns it into an error.

use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::thread::{Builder, JoinHandle, Scope, ScopedJoinHandle};

/// The system has refused to start a thread.
#[derive(Debug, thiserror::Error)]
#[error("cannot start a thread: {0}")]
pub struct ThreadStartError(#[source] io::Error);

/// Like [`std::thread::spawn`], but unwinds with a [`ThreadStartError`] instead of panicking.
pub fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    Builder::new().spawn(work).unwrap_or_else(|error| unwind_with(error))
}

/// Like [`Scope::spawn`], but unwinds with a [`ThreadStartError`] instead of panicking.
pub fn spawn_scoped<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> ScopedJoinHandle<'scope, T> {
    Builder::new().spawn_scoped(scope, work).unwrap_or_else(|error| unwind_with(error))
}

fn unwind_with(error: io::Error) -> ! {
    panic::resume_unwind(Box::new(ThreadStartError(error)))
}

/// Runs `work`, and returns an error if it could not start a thread. A panic is passed on.
pub fn catch_start_failure<T>(work: impl FnOnce() -> T) -> Result<T, ThreadStartError> {
    panic::catch_unwind(AssertUnwindSafe(work)).map_err(|payload| match payload.downcast() {
        Ok(error) => *error,
        Err(other) => panic::resume_unwind(other),
    })
}

/// Waits for a thread, and returns an error if it ended because it could not start another one. A
/// panic is ignored, because it has already been printed.
pub fn join(thread: JoinHandle<()>) -> Result<(), ThreadStartError> {
    match thread.join().map_err(|payload| payload.downcast()) {
        Err(Ok(error)) => Err(*error),
        Ok(()) | Err(Err(_)) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_failure_becomes_an_error_and_a_panic_stays_one() {
        let refused = catch_start_failure(|| {
            std::thread::scope(|scope| {
                spawn_scoped(scope, || ());
                unwind_with(io::Error::other("no more"));
            });
        });
        assert_eq!(refused.unwrap_err().to_string(), "cannot start a thread: no more");

        let panicked = panic::catch_unwind(|| catch_start_failure::<()>(|| panic!("a bug")));
        assert!(panicked.is_err());
    }
}
