//! Runs code inside a lab's network namespace, on a separate thread so that the rest of the process
//! stays outside. The entry point is [`run_in_namespace`].

use std::fs::File;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::error::{LabError, Result};

/// Returns the name of a lab's network namespace, as `ip netns` knows it.
pub fn namespace_name(lab: &str) -> String {
    format!("mfslab-{lab}")
}

/// Returns the path of a lab's network namespace under `/run/netns`.
pub fn namespace_path(lab: &str) -> PathBuf {
    PathBuf::from("/run/netns").join(namespace_name(lab))
}

/// Runs `work` on a thread that has entered the network namespace, and waits for its result.
/// Sockets that it opens and processes that it starts belong to that namespace.
pub fn run_in_namespace<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    let file = File::open(namespace).map_err(LabError::io(namespace))?;
    std::thread::scope(|scope| {
        let thread = scope.spawn(move || {
            move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).map_err(
                |e| LabError::Io {
                    what: format!("enter {}", namespace.display()),
                    source: e.into(),
                },
            )?;
            work()
        });
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
