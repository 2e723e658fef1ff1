//! Generates random changelogs as mfsmaster writes them. The entry point is
//! [`HistoryGenerator::next_history`].
//!
//! Short histories follow each other on one file system. Each uses its own directories and ends at
//! an arbitrary line, as in a crash. The effect of each change was taken from mfsmaster's source,
//! and mfsmaster refuses the changelog where the model is wrong.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::rng::SeededRng;

/// The size of a full chunk.
const CHUNK_BYTES: u64 = 1 << 26;
/// How long a write locks its chunk.
const LOCK_SECONDS: u32 = 120;
/// File names as they appear in changelogs: escaped, except for `|`, `:` and spaces.
const FILE_NAMES: [&str; 5] = ["f", "g|1", "h: 2", "i%2C3", "j%284%29"];

/// A line of a changelog, without its number.
pub struct GeneratedChange {
    pub time: u32,
    pub text: String,
    /// The new length of the file, if this is a write beyond its end.
    pub grown_length: Option<u64>,
}

/// The changes up to a simulated crash.
pub struct CrashHistory {
    pub changes: Vec<GeneratedChange>,
    /// The index of the first change that the start check gets to see.
    pub first_visible: usize,
    /// The IDs of the chunks that it allocates.
    pub chunk_ids: std::ops::Range<u64>,
}

/// The inode of a directory and a name in it.
type DirectoryEntry = (u32, &'static str);

/// A file in the model. A chunk ID of 0 is a hole.
#[derive(Default)]
struct ModelFile {
    names: BTreeSet<DirectoryEntry>,
    chunks: Vec<u64>,
    length: u64,
    open_sessions: BTreeSet<u32>,
    trash_hours: u32,
}

/// A chunk in the model.
struct ModelChunk {
    reference_count: u32,
    version: u32,
    locked_until: u32,
}

/// A client's write or truncation that has not ended yet.
struct PendingWrite {
    inode: u32,
    index: usize,
    chunk: u64,
    before: u64,
    end: u64,
    /// Whether the file gets the length `end` even if that makes it shorter.
    truncates: bool,
    length_logged: bool,
}

/// A model of a MooseFS file system, as far as chunks depend on it, that logs random operations as
/// changes.
pub struct HistoryGenerator {
    rng: SeededRng,
    /// Whether to write changes in the forms that only MooseFS 4 uses.
    is_moosefs_4: bool,
    now: u32,
    changes: Vec<GeneratedChange>,
    files: BTreeMap<u32, ModelFile>,
    names: BTreeMap<DirectoryEntry, u32>,
    trash: BTreeMap<u32, u32>,
    sustained: BTreeSet<u32>,
    chunks: BTreeMap<u64, ModelChunk>,
    next_chunk: u64,
    next_inode: u32,
    freed: VecDeque<(u32, u32)>,
    reusable: BTreeSet<u32>,
    /// The chunks of the purged files.
    pub purged_chunks: BTreeSet<u64>,
    /// The files of the current history. This field and the following ones are reset for each
    /// history.
    history_inodes: Vec<u32>,
    directories: Vec<(u32, u32)>,
    writes: Vec<PendingWrite>,
    first_chunk: u64,
}

impl HistoryGenerator {
    /// Creates an empty file system whose clock starts at `now`, in seconds since 1970.
    pub fn new(seed: u64, now: u32, is_moosefs_4: bool) -> Self {
        Self {
            rng: SeededRng(seed),
            is_moosefs_4,
            now,
            changes: Vec::new(),
            files: BTreeMap::new(),
            names: BTreeMap::new(),
            trash: BTreeMap::new(),
            sustained: BTreeSet::new(),
            chunks: BTreeMap::new(),
            next_chunk: 1,
            next_inode: 2,
            freed: VecDeque::new(),
            reusable: BTreeSet::new(),
            purged_chunks: BTreeSet::new(),
            history_inodes: Vec::new(),
            directories: Vec::new(),
            writes: Vec::new(),
            first_chunk: 1,
        }
    }

    /// Returns the changes that precede the first history. They set the file system's ID and open
    /// two sessions.
    pub fn initial_changes(&mut self) -> Vec<GeneratedChange> {
        self.log_change("SETMETAID(123456789012)".into());
        for session in 1..=2 {
            self.log_change(format!("SESADD(#1,1,0,0022,0,0,0,0,1,9,0,4294967295,0x00000000,2130706433,%2Fmnt):{session}"));
        }
        std::mem::take(&mut self.changes)
    }

    /// Generates the next history, in three new directories with different trash times.
    pub fn next_history(&mut self) -> CrashHistory {
        self.first_chunk = self.next_chunk;
        self.now += 1;
        (self.history_inodes, self.directories, self.writes) = Default::default();
        for hours in [24, 1, 0] {
            let inode = self.allocate_inode();
            let number = self.next_chunk;
            self.log_change(format!("CREATE(1,{inode}.{number},2,493,18,0,0,0):{inode}"));
            if hours != 24 {
                self.log_change(format!("SETTRASHTIME({inode},0,{},0):1,0,0", hours * 3600));
            }
            self.directories.push((inode, hours));
        }

        // This many of a thousand operations are of kinds that the start check does not track.
        let unusual_per_mille = [0, 0, 5, 30, 100][self.rng.random_range(0..5)];
        let before = self.rng.random_range(0..50);
        self.generate_changes(before, unusual_per_mille, 3);
        if self.chance(500) {
            while !self.writes.is_empty() {
                self.advance_write();
            }
        }
        if self.chance(300) {
            self.now += 100_000;
        }

        let old = self.changes.len();
        let after = self.rng.random_range(3..60);
        self.generate_changes(after, unusual_per_mille, 1);
        let first_visible = if self.chance(500) { 0 } else { self.rng.random_range(0..=old) };
        let chunk_ids = self.first_chunk..self.next_chunk;
        CrashHistory { changes: std::mem::take(&mut self.changes), first_visible, chunk_ids }
    }

    /// Performs random operations until `count` more changes are logged. The clock advances by at
    /// most `max_pause` seconds before each.
    fn generate_changes(&mut self, count: usize, unusual_per_mille: u32, max_pause: u32) {
        let end = self.changes.len() + count;
        while self.changes.len() < end {
            self.now += if self.chance(300) { self.rng.random_range(0..=max_pause) } else { 0 };
            if self.chance(unusual_per_mille) {
                self.perform_unusual_operation()
            } else {
                self.perform_common_operation()
            }
        }
    }

    /// Performs one random everyday operation. It logs nothing if the operation is impossible.
    fn perform_common_operation(&mut self) {
        match self.rng.random_range(0..100) {
            0..20 => self.create_file(),
            20..45 => self.begin_write(),
            45..68 => self.advance_write(),
            68..73 => self.resize_file(),
            73..79 => self.unlink_file(),
            79..86 => self.rename_file(),
            86..94 => self.open_or_close_file(),
            94..96 => self.empty_trash(),
            96..98 => self.empty_sustained(),
            _ => self.log_neutral_change(),
        }
    }

    /// Performs one random operation of a kind that the start check does not track.
    fn perform_unusual_operation(&mut self) {
        match self.rng.random_range(0..6) {
            0 => self.link_file(),
            1 => self.append_file(),
            2 => self.snapshot_file(),
            3 => self.truncate_chunk(),
            4 => self.delete_chunk(),
            _ => self.reuse_inodes(),
        }
    }

    /// Returns true with a probability of `per_mille` in a thousand.
    fn chance(&mut self, per_mille: u32) -> bool {
        self.rng.random_range(0..1000) < per_mille
    }

    /// Appends a change with the current time.
    fn log_change(&mut self, text: String) {
        self.changes.push(GeneratedChange { time: self.now, text, grown_length: None });
    }

    /// Returns the lowest reusable inode, or else a new one.
    fn allocate_inode(&mut self) -> u32 {
        self.reusable.pop_first().unwrap_or_else(|| {
            self.next_inode += 1;
            self.next_inode - 1
        })
    }

    /// Picks a file of the current history, usually one of the three newest. Returns `None` if
    /// there is none, or if the chosen one was purged.
    fn pick_file(&mut self) -> Option<u32> {
        let newest = if self.chance(700) { 3 } else { self.history_inodes.len() };
        let back = self.rng.random_range(1..=newest.clamp(1, self.history_inodes.len().max(1)));
        self.history_inodes
            .len()
            .checked_sub(back)
            .map(|at| self.history_inodes[at])
            .filter(|inode| self.files.contains_key(inode))
    }

    /// Picks a file and returns its inode and its first name, or `None` if it has no name.
    fn pick_linked_file(&mut self) -> Option<(u32, DirectoryEntry)> {
        let inode = self.pick_file()?;
        self.files[&inode].names.first().map(|name| (inode, *name))
    }

    /// Picks a random name in one of the current history's directories. It may be in use.
    fn pick_entry(&mut self) -> DirectoryEntry {
        let directory = self.rng.random_range(0..self.directories.len());
        let name = self.rng.random_range(0..FILE_NAMES.len());
        (self.directories[directory].0, FILE_NAMES[name])
    }

    /// Adds `file` to the model under `name`, and returns its new inode.
    fn insert_file(&mut self, name: DirectoryEntry, file: ModelFile) -> u32 {
        let inode = self.allocate_inode();
        self.names.insert(name, inode);
        self.files.insert(inode, ModelFile { names: [name].into(), ..file });
        self.history_inodes.push(inode);
        inode
    }

    /// Creates an empty file under a random name, unless that name is in use.
    fn create_file(&mut self) {
        let name = self.pick_entry();
        if !self.names.contains_key(&name) {
            let trash_hours = self.directories.iter().find(|d| d.0 == name.0).unwrap().1;
            let inode = self.insert_file(name, ModelFile { trash_hours, ..ModelFile::default() });
            self.log_change(format!("CREATE({},{},1,438,18,0,0,0):{inode}", name.0, name.1));
        }
    }

    /// Adds a chunk with one reference and returns its ID.
    fn allocate_chunk(&mut self) -> u64 {
        self.chunks.insert(
            self.next_chunk,
            ModelChunk { reference_count: 1, version: 1, locked_until: 0 },
        );
        self.next_chunk += 1;
        self.next_chunk - 1
    }

    /// Decrements the reference count of each chunk, skipping holes.
    fn drop_chunk_references(&mut self, chunks: impl IntoIterator<Item = u64>) {
        for chunk in chunks.into_iter().filter(|c| *c != 0) {
            self.chunks.get_mut(&chunk).unwrap().reference_count -= 1;
        }
    }

    /// Locks and returns the chunk that a change of `chunk` goes to: a new one if `chunk` is a hole
    /// or shared, or else `chunk` itself, whose version `bump_version` increments.
    fn lock_chunk_for_change(&mut self, chunk: u64, bump_version: bool) -> u64 {
        let shared = chunk != 0 && self.chunks[&chunk].reference_count > 1;
        let target = if shared || chunk == 0 { self.allocate_chunk() } else { chunk };
        if shared {
            self.drop_chunk_references([chunk]);
        }
        let entry = self.chunks.get_mut(&target).unwrap();
        entry.version += u32::from(bump_version && target == chunk);
        entry.locked_until = self.now + LOCK_SECONDS;
        target
    }

    /// Logs the beginning of a write to a random chunk of a random file.
    fn begin_write(&mut self) {
        let Some(inode) = self.pick_file() else { return };
        let index = if self.chance(600) { 0 } else { self.rng.random_range(0..4) };
        let file = &self.files[&inode];
        let before = file.chunks.get(index).copied().unwrap_or(0);
        let usable = !file.names.is_empty() || !file.open_sessions.is_empty();
        let length = file.length;
        let locked = before != 0 && self.chunks[&before].locked_until >= self.now;

        // Only the client that holds the lock may write again.
        if !usable || (locked && !self.chance(200)) {
            return;
        }

        let bump_version = self.chance(500);
        let chunk = self.lock_chunk_for_change(before, bump_version);
        let begin = index as u64 * CHUNK_BYTES;
        let grown_length = (begin > length).then_some(begin);
        let file = self.files.get_mut(&inode).unwrap();
        file.chunks.resize(file.chunks.len().max(index + 1), 0);
        file.chunks[index] = chunk;
        file.length = length.max(begin);

        let flag = u8::from(bump_version || chunk != before);
        let text = format!("WRITE({inode},{index},{flag},0):{chunk}");
        self.changes.push(GeneratedChange { time: self.now, text, grown_length });
        let end = begin + self.rng.random_range(1..=CHUNK_BYTES);
        self.writes.push(PendingWrite {
            inode,
            index,
            chunk,
            before,
            end,
            truncates: false,
            length_logged: false,
        });
    }

    /// Advances a random pending write by one step: it is rolled back, logs the file's new length,
    /// or unlocks its chunk.
    fn advance_write(&mut self) {
        if self.writes.is_empty() {
            return;
        }
        let at = self.rng.random_range(0..self.writes.len());
        let fails = self.chance(70);
        let write = &mut self.writes[at];
        let Some(file) = self.files.get_mut(&write.inode) else {
            self.writes.remove(at);
            return;
        };

        if fails && !write.length_logged && file.chunks.get(write.index) == Some(&write.chunk) {
            let PendingWrite { inode, index, chunk, before, .. } = self.writes.remove(at);
            if before != chunk {
                file.chunks[index] = before;
                if let Some(before) = self.chunks.get_mut(&before) {
                    before.reference_count += 1;
                }
                self.drop_chunk_references([chunk]);
            }
            self.chunks.get_mut(&chunk).unwrap().locked_until = 0;
            self.log_change(format!("ROLLBACK({inode},{index},{before},{chunk})"));
            return;
        }

        if !std::mem::replace(&mut write.length_logged, true)
            && (write.truncates || write.end > file.length)
        {
            let inode = write.inode;
            let end = write.end;
            self.set_length(inode, end);
            self.log_change(format!("LENGTH({inode},{end},0)"));
            return;
        }

        let chunk = self.writes.remove(at).chunk;
        self.chunks.get_mut(&chunk).unwrap().locked_until = 0;
        self.log_change(format!("UNLOCK({chunk})"));
    }

    /// Sets a file's length and drops the chunks beyond it, without logging a change.
    fn set_length(&mut self, inode: u32, length: u64) {
        let file = self.files.get_mut(&inode).unwrap();
        file.length = length;
        let kept = usize::try_from(length.div_ceil(CHUNK_BYTES)).unwrap().min(file.chunks.len());
        let cut = file.chunks.split_off(kept);
        self.drop_chunk_references(cut);
    }

    /// Sets the length of a random file to a multiple of the chunk size.
    fn resize_file(&mut self) {
        let Some((inode, _)) = self.pick_linked_file() else { return };
        let length = if self.chance(600) { 0 } else { self.rng.random_range(0..4) * CHUNK_BYTES };
        self.set_length(inode, length);
        self.log_change(format!("LENGTH({inode},{length},1)"));
    }

    /// Removes a name without logging a change. A file that loses its last name goes to the trash,
    /// is sustained while it is open, or is purged.
    fn remove_entry(&mut self, name: DirectoryEntry) {
        let Some(inode) = self.names.remove(&name) else { return };
        let file = self.files.get_mut(&inode).unwrap();
        file.names.remove(&name);
        if !file.names.is_empty() {
            return;
        }
        if file.trash_hours > 0
            && (!self.is_moosefs_4 || file.length > 0 || !file.open_sessions.is_empty())
        {
            // MooseFS 4 keeps no empty file in the trash.
            self.trash.insert(inode, self.now);
        } else if file.open_sessions.is_empty() {
            self.purge_file(inode);
        } else {
            self.sustained.insert(inode);
        }
    }

    /// Removes a file from the model, drops its chunks and frees its inode.
    fn purge_file(&mut self, inode: u32) {
        let file = self.files.remove(&inode).unwrap();
        self.purged_chunks.extend(&file.chunks);
        self.drop_chunk_references(file.chunks);
        self.freed.push_back((inode, self.now));
    }

    fn unlink_file(&mut self) {
        let Some((inode, name)) = self.pick_linked_file() else { return };
        self.remove_entry(name);
        self.log_change(format!("UNLINK({},{}):{inode}", name.0, name.1));
    }

    /// Moves a random file to a random name, replacing any file there. MooseFS 4 sometimes
    /// exchanges the two instead.
    fn rename_file(&mut self) {
        let Some((inode, from)) = self.pick_linked_file() else { return };
        let to = self.pick_entry();
        let replaced = self.names.get(&to).copied();
        if replaced == Some(inode) {
            return;
        }

        let exchanged = replaced.filter(|_| self.is_moosefs_4 && self.rng.random_range(0..5) == 0);
        if let Some(other) = exchanged {
            self.names.insert(from, other);
            let names = &mut self.files.get_mut(&other).unwrap().names;
            names.remove(&to);
            names.insert(from);
        } else {
            self.remove_entry(to);
            self.names.remove(&from);
        }

        self.names.insert(to, inode);
        let names = &mut self.files.get_mut(&inode).unwrap().names;
        names.remove(&from);
        names.insert(to);

        let how = if self.is_moosefs_4 {
            format!(",{}", u8::from(exchanged.is_some()))
        } else {
            String::new()
        };
        let logged_inode = if exchanged.is_some() { 0 } else { inode };
        self.log_change(format!(
            "MOVE({},{},{},{}{how}):{logged_inode}",
            from.0, from.1, to.0, to.1
        ));
    }

    fn open_or_close_file(&mut self) {
        let Some(inode) = self.pick_file() else { return };
        let session = self.rng.random_range(1..=2);
        let file = self.files.get_mut(&inode).unwrap();
        if file.open_sessions.remove(&session) {
            self.log_change(format!("RELEASE({session},{inode})"));
        } else if !file.names.is_empty() {
            file.open_sessions.insert(session);
            self.log_change(format!("ACQUIRE({session},{inode})"));
        }
    }

    /// Purges the files whose trash time is over. Those that are still open become sustained.
    fn empty_trash(&mut self) {
        let over = |(inode, since): (&u32, &u32)| {
            (since + self.files[inode].trash_hours * 3600 < self.now).then_some(*inode)
        };
        let over: Vec<u32> = self.trash.iter().filter_map(over).collect();
        let (open, gone): (Vec<u32>, Vec<u32>) =
            over.into_iter().partition(|inode| !self.files[inode].open_sessions.is_empty());
        for inode in open.iter().chain(&gone) {
            self.trash.remove(inode);
        }
        gone.iter().for_each(|inode| self.purge_file(*inode));
        self.sustained.extend(&open);
        if gone.len() + open.len() > 0 {
            self.log_change(format!("EMPTYTRASH():{},{},0", gone.len(), open.len()));
        }
    }

    /// Purges the sustained files that no session has open any more.
    fn empty_sustained(&mut self) {
        let gone: Vec<u32> = self
            .sustained
            .iter()
            .filter(|inode| self.files[inode].open_sessions.is_empty())
            .copied()
            .collect();
        for inode in &gone {
            self.sustained.remove(inode);
            self.purge_file(*inode);
        }
        if !gone.is_empty() {
            self.log_change(format!("EMPTYSUSTAINED():{},0", gone.len()));
        }
    }

    /// Logs a change that affects no chunk, such as an access or a file lock.
    fn log_neutral_change(&mut self) {
        let Some((inode, _)) = self.pick_linked_file() else { return };
        let now = self.now;
        // The locks belong to a session that never closes a file, because closing a file would end
        // them.
        let kinds = [
            format!("ACCESS({inode})"),
            format!("AMTIME({inode},{now},{now},{now})"),
            format!("ATTR({inode},420,0,0,{now},{now},0,0)"),
            format!("FLOCK({inode},9,7,R)"),
            format!("POSIXLOCK({inode},9,7,W,0,100,42)"),
            "SESDISCONNECTED(1)".into(),
            "IDLE()".into(),
        ];
        let kind = self.rng.random_range(0..kinds.len());
        self.log_change(kinds[kind].clone());
    }

    fn link_file(&mut self) {
        let (Some((inode, _)), name) = (self.pick_linked_file(), self.pick_entry()) else { return };
        if let Entry::Vacant(free) = self.names.entry(name) {
            free.insert(inode);
            self.files.get_mut(&inode).unwrap().names.insert(name);
            self.log_change(format!("LINK({inode},{},{})", name.0, name.1));
        }
    }

    /// Appends the chunks of one random file to another, so that both share them.
    fn append_file(&mut self) {
        let (Some((from, _)), Some((to, _))) = (self.pick_linked_file(), self.pick_linked_file())
        else {
            return;
        };

        let length = self.files[&from].length;
        let chunks = self.files[&from].chunks.clone();
        if from == to || length == 0 {
            return;
        }

        let count = usize::try_from(length.div_ceil(CHUNK_BYTES)).unwrap();
        let file = self.files.get_mut(&to).unwrap();
        let begin = usize::try_from(file.length.div_ceil(CHUNK_BYTES)).unwrap();
        file.chunks.resize(file.chunks.len().max(begin + count), 0);

        let cut: Vec<u64> = file.chunks[begin..].iter_mut().map(std::mem::take).collect();
        for (index, chunk) in chunks.iter().take(count).enumerate() {
            file.chunks[begin + index] = *chunk;
        }

        file.length = begin as u64 * CHUNK_BYTES + length;
        self.drop_chunk_references(cut);
        for chunk in chunks.iter().take(count).filter(|c| **c != 0) {
            self.chunks.get_mut(chunk).unwrap().reference_count += 1;
        }
        self.log_change(format!("APPEND({to},{from},0,{})", count - 1));
    }

    /// Copies a random file to a random name as a snapshot, which shares its chunks.
    fn snapshot_file(&mut self) {
        let (Some((from, _)), name) = (self.pick_linked_file(), self.pick_entry()) else { return };
        let ModelFile { chunks, length, trash_hours, .. } = &self.files[&from];
        let chunks = chunks.clone();
        let length = *length;
        let trash_hours = *trash_hours;
        if let Some(there) = self.names.get(&name) {
            // mfsmaster keeps the existing file if nothing differs.
            if *there == from
                || (self.files[there].length == length && self.files[there].chunks == chunks)
            {
                return;
            }
            self.remove_entry(name);
        }

        for chunk in chunks.iter().filter(|c| **c != 0) {
            self.chunks.get_mut(chunk).unwrap().reference_count += 1;
        }
        self.insert_file(name, ModelFile { chunks, length, trash_hours, ..ModelFile::default() });
        self.log_change(format!("SNAPSHOT({from},{},{},1,0,0,[0],18):0,0,0,0,0,0", name.0, name.1));
    }

    /// Logs the beginning of a truncation within the first chunk of a random file, unless that
    /// chunk is locked.
    fn truncate_chunk(&mut self) {
        let Some((inode, _)) = self.pick_linked_file() else { return };
        let Some(index) = self.files[&inode].chunks.iter().position(|c| *c != 0) else { return };
        let before = self.files[&inode].chunks[index];
        if self.chunks[&before].locked_until >= self.now {
            return;
        }

        let chunk = self.lock_chunk_for_change(before, true);
        self.files.get_mut(&inode).unwrap().chunks[index] = chunk;
        self.log_change(format!("TRUNC({inode},{index}):{chunk}"));
        let end = index as u64 * CHUNK_BYTES + self.rng.random_range(1..CHUNK_BYTES);
        self.writes.push(PendingWrite {
            inode,
            index,
            chunk,
            before,
            end,
            truncates: true,
            length_logged: false,
        });
    }

    /// Deletes a chunk that is neither referenced, locked nor part of a pending write. Those of
    /// earlier histories stay, because the model lacks what the start check has done to them.
    fn delete_chunk(&mut self) {
        let is_in_use = |id: u64| self.writes.iter().any(|w| w.chunk == id || w.before == id);
        let gone = self.chunks.range(self.first_chunk..).rev().find(|(id, c)| {
            c.reference_count == 0 && c.locked_until < self.now && !is_in_use(**id)
        });
        if let Some((id, version)) = gone.map(|(id, c)| (*id, c.version)) {
            self.chunks.remove(&id);
            self.log_change(format!("CHUNKDEL({id},{version})"));
        }
    }

    /// Makes the inodes reusable that were freed more than a second ago.
    fn reuse_inodes(&mut self) {
        let mut count = 0;
        while self.freed.front().is_some_and(|(_, since)| *since + 1 < self.now) {
            self.reusable.extend(self.freed.pop_front().map(|(inode, _)| inode));
            count += 1;
        }
        if count > 0 {
            self.log_change(format!("FREEINODES(1):{count},0,0"));
        }
    }
}
