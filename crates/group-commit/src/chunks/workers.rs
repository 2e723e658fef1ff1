//! The threads that wait for flushes, so that those of mfschunkserver keep receiving. The entry point
//! is [`submit`].

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use core::ffi::c_void;

use crate::system::thread::{self, Mutex, Semaphore};

/// Twice the default limit of mfschunkserver's own workers. More jobs wait for a free thread.
const MAX_THREADS: usize = 500;

struct Pool {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    /// The number of jobs that wait or run.
    unfinished: usize,
    threads: usize,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { jobs: VecDeque::new(), unfinished: 0, threads: 0 });
static WAITING_JOBS: Semaphore = Semaphore::new();

/// Runs `job` in another thread. Each job gets its own, so that a slow disk delays no other disk.
pub fn submit(job: impl FnOnce() + Send + 'static) {
    let mut pool = POOL.lock();
    pool.jobs.push_back(Box::new(job));
    pool.unfinished += 1;
    if pool.threads < pool.unfinished.min(MAX_THREADS) && thread::spawn(work) {
        pool.threads += 1;
    }

    drop(pool);
    WAITING_JOBS.increase();
}

extern "C" fn work(_: *mut c_void) -> ! {
    loop {
        WAITING_JOBS.decrease();
        let job = POOL.lock().jobs.pop_front();
        if let Some(job) = job {
            job();
            POOL.lock().unfinished -= 1;
        }
    }
}
