//! One replica on one disk: its write intent, its unflushed changes, and the replies that wait for
//! them. The main type is [`Replica`].
//!
//! Three rules make a replica survive a power cut:
//!
//! 1. Its intent is on the disk before it changes.
//! 2. A reply leaves only after a flush that began after all earlier changes.
//! 3. Its intent is removed only after mfschunkserver has closed it, and its checksums are flushed.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ffi::CStr;

use super::connection::HeldReply;
use super::disk::{Disk, count_flush};
use super::format::{CHECKSUMS_BYTES, ReplicaName, WriteIntent, header_bytes_for};
use super::workers;
use crate::system::file::{self, EIO, File, O_RDONLY};
use crate::system::thread::Mutex;
use crate::system::{Errno, process};

/// The version under which mfschunkserver replicates a chunk or creates its parts. The master
/// deletes such a leftover, so it needs no intent.
const INCOMPLETE_VERSION: u32 = 0;

/// A replica that is open or has an intent. Its locks are taken in the order of their fields.
pub struct Replica {
    pub disk: &'static Disk,
    /// Held during a flush. The kernel reports an error to only one of two concurrent flushes.
    flushing: Mutex<()>,
    /// Held while an intent is written.
    state: Mutex<FileState>,
    /// Never held during a disk access, because mfschunkserver's main loop needs it.
    progress: Mutex<FlushProgress>,
}

struct FileState {
    name: ReplicaName,
    /// mfschunkserver's descriptor. A running flush keeps it open.
    file: Option<Arc<File>>,
    /// The intent that this process has stored.
    intent: Option<WriteIntent>,
    /// The earlier names that still have an intent.
    former_names: Vec<ReplicaName>,
    /// Whether the name has changed since the last flush.
    has_new_name: bool,
    /// Whether it was renamed while it was closed, so that its header is still to be written.
    awaits_open: bool,
    /// Whether the last writer has not said that all its writes were acknowledged.
    is_unsettled: bool,
    is_deleted: bool,
}

/// The changes of a replica are numbered, and these fields are such numbers.
#[derive(Default)]
struct FlushProgress {
    changed: u64,
    requested: u64,
    flushed: u64,
    /// The held replies in their order, each with the change that it waits for.
    replies: VecDeque<(u64, Arc<HeldReply>)>,
    has_worker: bool,
    /// After a failed flush the kernel considers the pages clean, so no later flush proves anything.
    has_failed: bool,
}

impl Replica {
    pub fn new(disk: &'static Disk, name: ReplicaName) -> Self {
        let state = FileState {
            name,
            file: None,
            intent: None,
            former_names: Vec::new(),
            has_new_name: false,
            awaits_open: false,
            is_unsettled: false,
            is_deleted: false,
        };
        Self {
            disk,
            flushing: Mutex::new(()),
            state: Mutex::new(state),
            progress: Mutex::new(FlushProgress::default()),
        }
    }

    /// Fails if a flush has failed. The error makes mfschunkserver report the replica as damaged.
    pub fn check_intact(&self) -> Result<(), Errno> {
        if self.progress.lock().has_failed { Err(EIO) } else { Ok(()) }
    }

    pub fn has_name(&self, name: ReplicaName) -> bool {
        self.state.lock().name == name
    }

    /// Stores the intent for a file that mfschunkserver is about to create.
    pub fn prepare_creation(&self, name: ReplicaName) -> Result<(), Errno> {
        // A recovery would delete an existing file, which mfschunkserver will refuse to replace.
        if name.version == INCOMPLETE_VERSION || file::exists(&self.disk.join(&name.path()))? {
            return Ok(());
        }

        let mut state = self.state.lock();
        state.use_name(name);
        self.disk.store_intent_in_order(name, WriteIntent::Creating)?;
        state.intent = Some(WriteIntent::Creating);
        Ok(())
    }

    /// Takes over the descriptor with which mfschunkserver has opened the replica.
    pub fn attach(&self, name: ReplicaName, file: File) {
        let mut state = self.state.lock();
        state.use_name(name);
        state.file = Some(Arc::new(file));
        state.awaits_open = false;
    }

    /// Closes mfschunkserver's descriptor.
    pub fn detach(self: &Arc<Self>) -> Result<(), Errno> {
        let mut state = self.state.lock();
        state.file = None;

        // Its status was dropped with the connection, but the next registration will list it.
        if state.intent == Some(WriteIntent::Creating) {
            self.request_flush(None);
        }
        self.check_intact()
    }

    /// Calls `change`, which modifies the file, after the intent is on the disk.
    pub fn change<T>(&self, change: impl FnOnce() -> Result<T, Errno>) -> Result<T, Errno> {
        tolerate_full_disk(self.ensure_intent(&mut self.state.lock()))?;

        let result = change();
        self.progress.lock().changed += 1;
        result
    }

    /// Stores the intent before a writer sends data. The replica stays unsettled until [`Self::settle`].
    pub fn begin_writing(&self) -> Result<(), Errno> {
        let is_being_created = self.state.lock().intent == Some(WriteIntent::Creating);
        if is_being_created {
            self.flush()?;
        }

        let mut state = self.state.lock();
        self.ensure_intent(&mut state)?;
        state.is_unsettled = true;
        Ok(())
    }

    /// Records whether this replica is known to equal the others.
    pub fn settle(&self, is_settled: bool) {
        self.state.lock().is_unsettled = !is_settled;
    }

    fn ensure_intent(&self, state: &mut FileState) -> Result<(), Errno> {
        self.check_intact()?;
        if state.intent.is_some() || state.name.version == INCOMPLETE_VERSION || state.is_deleted {
            return Ok(());
        }

        let intent = writing_intent(self.file_length(state.name)?);
        self.disk.store_intent(state.name, intent).inspect_err(|errno| {
            // A full disk has not damaged the replica.
            if !file::means_full(*errno) {
                self.record_failure(state.name, *errno);
            }
        })?;
        state.intent = Some(intent);
        Ok(())
    }

    /// Renames the file at `from`, which is this replica or a copy that becomes it.
    pub fn rename(&self, from: &CStr, to: ReplicaName) -> Result<(), Errno> {
        let intent = writing_intent(File::open(from, O_RDONLY)?.length()?);

        let mut state = self.state.lock();
        let is_stored = tolerate_full_disk(self.disk.store_intent_in_order(to, intent))?;
        file::rename(from, &self.disk.join(&to.path()))?;

        state.use_name(to);
        state.intent = is_stored.then_some(intent);
        state.has_new_name = true;
        state.awaits_open = state.file.is_none();
        state.is_unsettled = false;
        self.progress.lock().changed += 1;
        Ok(())
    }

    /// Makes sure that a recovery finds the replica complete under either of two names.
    pub fn prepare_rename(&self, from: ReplicaName) -> Result<(), Errno> {
        let mut state = self.state.lock();
        state.use_name(from);
        if from.version != INCOMPLETE_VERSION && state.intent != Some(WriteIntent::Creating) {
            state.awaits_open = state.file.is_none();
            return tolerate_full_disk(self.ensure_intent(&mut state)).map(drop);
        }

        drop(state);
        self.flush()
    }

    /// Removes the intents of a file that no longer exists.
    pub fn forget(&self) {
        let mut state = self.state.lock();
        state.is_deleted = true;
        self.remove_intents(&mut state);
    }

    /// Has a worker flush all changes so far, and keeps `reply` until then.
    pub fn request_flush(self: &Arc<Self>, reply: Option<&Arc<HeldReply>>) {
        let mut progress = self.progress.lock();
        if progress.has_failed {
            reply.inspect(|reply| reply.fail());
            return;
        }
        if progress.flushed == progress.changed {
            return;
        }

        let change = progress.changed;
        progress.requested = change;
        progress.replies.extend(reply.map(|reply| (change, Arc::clone(reply))));
        if !core::mem::replace(&mut progress.has_worker, true) {
            let replica = Arc::clone(self);
            workers::submit(move || replica.flush_while_requested());
        }
    }

    fn flush_while_requested(&self) {
        loop {
            let _ = self.flush();

            let mut progress = self.progress.lock();
            if progress.has_failed || progress.flushed >= progress.requested {
                progress.has_worker = false;
                return;
            }
        }
    }

    /// Flushes all changes so far, and releases their replies. It must not be called while
    /// mfschunkserver is still creating the file.
    pub fn flush(&self) -> Result<(), Errno> {
        let _flushing = self.flushing.lock();
        self.check_intact()?;

        let change = self.progress.lock().changed;
        self.flush_file()
            .inspect_err(|errno| self.record_failure(self.state.lock().name, *errno))?;

        let mut progress = self.progress.lock();
        progress.flushed = change;
        while progress.replies.pop_front_if(|(awaited, _)| *awaited <= change).is_some() {}
        Ok(())
    }

    fn flush_file(&self) -> Result<(), Errno> {
        let mut state = self.state.lock();
        if state.is_deleted {
            return Ok(());
        }
        let file = match &state.file {
            Some(file) => Arc::clone(file),
            None => Arc::new(File::open(&self.disk.join(&state.name.path()), O_RDONLY)?),
        };

        if state.intent == Some(WriteIntent::Creating) {
            state.intent = Some(self.complete_creation(&file, state.name)?);
            Ok(())
        } else if core::mem::take(&mut state.has_new_name) {
            self.flush_with_name(&file, state.name)
        } else {
            drop(state);
            count_flush(|| file.flush_data())
        }
    }

    /// Makes a new file durable, and then replaces the intent that would delete it.
    fn complete_creation(&self, file: &File, name: ReplicaName) -> Result<WriteIntent, Errno> {
        let length = self.file_length(name)?;

        // A recovery writes the header of an empty replica again, so only its name must be durable.
        let is_empty = length <= header_bytes_for(length) + CHECKSUMS_BYTES;
        if !(is_empty && self.disk.is_ordered()) {
            self.flush_with_name(file, name)?;
        }

        let intent = writing_intent(length);
        self.disk.store_intent(name, intent).map(|()| intent)
    }

    fn flush_with_name(&self, file: &File, name: ReplicaName) -> Result<(), Errno> {
        count_flush(|| file.flush())?;
        if self.disk.is_ordered() { Ok(()) } else { self.disk.flush_parent_of(name) }
    }

    /// Opens the file anew, because mfschunkserver relies on the position of its own descriptor.
    fn file_length(&self, name: ReplicaName) -> Result<u64, Errno> {
        File::open(&self.disk.join(&name.path()), O_RDONLY)?.length()
    }

    fn record_failure(&self, name: ReplicaName, errno: Errno) {
        process::log_error(c"cannot flush", &self.disk.join(&name.path()), errno);

        let mut progress = self.progress.lock();
        progress.has_failed = true;
        progress.replies.drain(..).for_each(|(_, reply)| reply.fail());
    }

    /// Returns whether [`Self::retire`] has yet to be called. After a failed flush, the intent is left
    /// to the next recovery.
    pub fn needs_retirement(&self) -> bool {
        let state = self.state.lock();
        let has_intent = state.intent.is_some() || !state.former_names.is_empty();
        (has_intent || state.has_new_name) && self.check_intact().is_ok()
    }

    /// Returns the number of the last change, if mfschunkserver has finished with the file.
    pub fn final_change(&self) -> Option<u64> {
        self.final_change_in(&self.state.lock())
    }

    fn final_change_in(&self, state: &FileState) -> Option<u64> {
        let progress = self.progress.lock();
        let is_in_use = state.file.is_some() || state.awaits_open || progress.has_worker;
        (!is_in_use && !progress.has_failed).then_some(progress.changed)
    }

    /// Removes the intents if `flushed_change` is still the final one. An unsettled replica keeps
    /// one that says so.
    pub fn retire(&self, flushed_change: u64) {
        let mut state = self.state.lock();
        if self.final_change_in(&state) != Some(flushed_change) || state.is_deleted {
            return;
        }

        if state.is_unsettled && state.intent.take().is_some() {
            let _ = self.disk.write_intent(state.name, WriteIntent::Unsettled);
        }
        self.remove_intents(&mut state);
        state.has_new_name = false;
    }

    fn remove_intents(&self, state: &mut FileState) {
        let current_name = state.intent.take().map(|_| state.name);
        for name in state.former_names.drain(..).chain(current_name) {
            self.disk.remove_intent(name);
        }
    }
}

impl FileState {
    /// Follows the file to `name`. The intent under the previous name does not cover it.
    fn use_name(&mut self, name: ReplicaName) {
        let previous = core::mem::replace(&mut self.name, name);
        if previous != name && self.intent.take().is_some() {
            self.former_names.push(previous);
        }
        self.former_names.retain(|former| *former != name);
    }
}

fn writing_intent(file_length: u64) -> WriteIntent {
    WriteIntent::Writing { header_bytes: header_bytes_for(file_length) }
}

/// Lets an operation of the master continue without an intent if the disk is full, and returns
/// whether the intent was stored. mfschunkserver would take any error for damage. The worst that a
/// crash can then leave is a replica that it recognises as damaged.
fn tolerate_full_disk(stored: Result<(), Errno>) -> Result<bool, Errno> {
    match stored {
        Err(errno) if file::means_full(errno) => Ok(false),
        stored => stored.map(|()| true),
    }
}
