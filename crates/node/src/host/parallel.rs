//! Queries many nodes or files at once, so that their waits do not add up. The entry point is
//! [`map_in_parallel`].

use std::thread;

const MAX_THREADS: usize = 128;

/// Applies `query` to all items, and returns the results in their order. Items whose thread cannot
/// start are handled by the caller's thread.
pub fn map_in_parallel<T: Sync, R: Send>(items: &[T], query: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let run = &|batch: &[T]| batch.iter().map(&query).collect::<Vec<R>>();
    thread::scope(|scope| {
        let batches = items.chunks(items.len().div_ceil(MAX_THREADS).max(1));
        let threads: Vec<_> = batches
            .map(|batch| {
                (batch, thread::Builder::new().spawn_scoped(scope, move || run(batch)).ok())
            })
            .collect();
        threads
            .into_iter()
            .flat_map(|(batch, thread)| {
                thread.and_then(|thread| thread.join().ok()).unwrap_or_else(|| run(batch))
            })
            .collect()
    })
}
