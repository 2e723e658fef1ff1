//! Changelogs as mfsmaster writes them. Small histories follow each other on one file system, each in directories of its own and cut off
//! at some line, as by a crash. What a change does was read in mfsmaster's source; mfsmaster refuses the log where that is wrong.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::dice::Dice;

/// Bytes of a whole chunk.
const WHOLE: u64 = 1 << 26;
/// Seconds for which a write locks its chunk.
const LOCK: u32 = 120;
/// As changelogs have them: escaped, but for "|", ":" and blanks.
const NAMES: [&str; 5] = ["f", "g|1", "h: 2", "i%2C3", "j%284%29"];

/// A line of a changelog, without its number.
pub struct Change {
    pub time: u32,
    pub text: String,
    /// The length that a write behind the end of the file gave it.
    pub grown: Option<u64>,
}

/// The changes up to a crash; the start sees those from `seen` on.
pub struct History {
    pub changes: Vec<Change>,
    pub seen: usize,
}

type Name = (u32, &'static str);

#[derive(Default)]
struct File {
    names: BTreeSet<Name>,
    chunks: Vec<u64>,
    length: u64,
    opened: BTreeSet<u32>,
    trash_hours: u32,
}

struct Chunk {
    files: u32,
    version: u32,
    locked: u32,
}

/// A client's write that has not ended.
struct Write {
    inode: u32,
    index: usize,
    chunk: u64,
    before: u64,
    end: u64,
    /// It makes the file as long, even if that is shorter.
    truncates: bool,
    length_told: bool,
}

/// A file system, as far as chunks depend on it.
pub struct World {
    dice: Dice,
    /// Writes changes as only MooseFS 4 does.
    four: bool,
    now: u32,
    changes: Vec<Change>,
    files: BTreeMap<u32, File>,
    names: BTreeMap<Name, u32>,
    trash: BTreeMap<u32, u32>,
    sustained: BTreeSet<u32>,
    chunks: BTreeMap<u64, Chunk>,
    next_chunk: u64,
    next_inode: u32,
    freed: VecDeque<(u32, u32)>,
    reusable: BTreeSet<u32>,
    /// Of the history that is being made.
    own: Vec<u32>,
    directories: Vec<(u32, u32)>,
    writes: Vec<Write>,
}

impl World {
    pub fn new(seed: u64, now: u32, four: bool) -> Self {
        Self {
            dice: Dice(seed),
            four,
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
            own: Vec::new(),
            directories: Vec::new(),
            writes: Vec::new(),
        }
    }

    /// What comes before the first history.
    pub fn beginning(&mut self) -> Vec<Change> {
        self.say("SETMETAID(123456789012)".into());
        for session in 1..=2 {
            self.say(format!("SESADD(#1,1,0,0022,0,0,0,0,1,9,0,4294967295,0x00000000,2130706433,%2Fmnt):{session}"));
        }
        std::mem::take(&mut self.changes)
    }

    pub fn history(&mut self) -> History {
        self.now += 1;
        (self.own, self.directories, self.writes) = Default::default();
        for hours in [24, 1, 0] {
            let (inode, number) = (self.inode(), self.next_chunk);
            self.say(format!("CREATE(1,{inode}.{number},2,493,18,0,0,0):{inode}"));
            if hours != 24 {
                self.say(format!("SETTRASHTIME({inode},0,{},0):1,0,0", hours * 3600));
            }
            self.directories.push((inode, hours));
        }
        // How many of a thousand changes are of kinds that the script does not know.
        let odd = [0, 0, 5, 30, 100][self.dice.random_range(0..5)];
        let before = self.dice.random_range(0..50);
        self.steps(before, odd, 3);
        if self.chance(500) {
            while !self.writes.is_empty() {
                self.go_on();
            }
        }
        if self.chance(300) {
            self.now += 100_000;
        }
        let old = self.changes.len();
        let after = self.dice.random_range(3..60);
        self.steps(after, odd, 1);
        let seen = if self.chance(500) { 0 } else { self.dice.random_range(0..=old) };
        History { changes: std::mem::take(&mut self.changes), seen }
    }

    fn steps(&mut self, count: usize, odd: u32, pause: u32) {
        let end = self.changes.len() + count;
        while self.changes.len() < end {
            self.now += if self.chance(300) { self.dice.random_range(0..=pause) } else { 0 };
            if self.chance(odd) { self.odd_step() } else { self.step() }
        }
    }

    fn step(&mut self) {
        match self.dice.random_range(0..100) {
            0..20 => self.create(),
            20..45 => self.write(),
            45..68 => self.go_on(),
            68..73 => self.resize(),
            73..79 => self.remove(),
            79..86 => self.rename(),
            86..94 => self.open_or_close(),
            94..96 => self.empty_trash(),
            96..98 => self.empty_sustained(),
            _ => self.touch(),
        }
    }

    fn odd_step(&mut self) {
        match self.dice.random_range(0..6) {
            0 => self.link(),
            1 => self.append(),
            2 => self.snapshot(),
            3 => self.truncate_chunk(),
            4 => self.delete_chunk(),
            _ => self.reuse_inodes(),
        }
    }

    fn chance(&mut self, of_thousand: u32) -> bool {
        self.dice.random_range(0..1000) < of_thousand
    }

    fn say(&mut self, text: String) {
        self.changes.push(Change { time: self.now, text, grown: None });
    }

    fn inode(&mut self) -> u32 {
        self.reusable.pop_first().unwrap_or_else(|| {
            self.next_inode += 1;
            self.next_inode - 1
        })
    }

    /// A file of this history, mostly one of the newest.
    fn any(&mut self) -> Option<u32> {
        let newest = if self.chance(700) { 3 } else { self.own.len() };
        let back = self.dice.random_range(1..=newest.clamp(1, self.own.len().max(1)));
        self.own.len().checked_sub(back).map(|at| self.own[at]).filter(|inode| self.files.contains_key(inode))
    }

    /// One that still has a name.
    fn named(&mut self) -> Option<(u32, Name)> {
        let inode = self.any()?;
        self.files[&inode].names.first().map(|name| (inode, *name))
    }

    fn a_name(&mut self) -> Name {
        let (directory, name) = (self.dice.random_range(0..self.directories.len()), self.dice.random_range(0..NAMES.len()));
        (self.directories[directory].0, NAMES[name])
    }

    fn new_file(&mut self, name: Name, file: File) -> u32 {
        let inode = self.inode();
        self.names.insert(name, inode);
        self.files.insert(inode, File { names: [name].into(), ..file });
        self.own.push(inode);
        inode
    }

    fn create(&mut self) {
        let name = self.a_name();
        if !self.names.contains_key(&name) {
            let trash_hours = self.directories.iter().find(|d| d.0 == name.0).unwrap().1;
            let inode = self.new_file(name, File { trash_hours, ..File::default() });
            self.say(format!("CREATE({},{},1,438,18,0,0,0):{inode}", name.0, name.1));
        }
    }

    fn new_chunk(&mut self) -> u64 {
        self.chunks.insert(self.next_chunk, Chunk { files: 1, version: 1, locked: 0 });
        self.next_chunk += 1;
        self.next_chunk - 1
    }

    fn unreferred(&mut self, chunks: impl IntoIterator<Item = u64>) {
        for chunk in chunks.into_iter().filter(|c| *c != 0) {
            self.chunks.get_mut(&chunk).unwrap().files -= 1;
        }
    }

    /// The chunk that a change of this one goes to, and whether it has another version then.
    fn changed(&mut self, chunk: u64, newer: bool) -> u64 {
        let shared = chunk != 0 && self.chunks[&chunk].files > 1;
        let now = if shared || chunk == 0 { self.new_chunk() } else { chunk };
        if shared {
            self.unreferred([chunk]);
        }
        let found = self.chunks.get_mut(&now).unwrap();
        found.version += u32::from(newer && now == chunk);
        found.locked = self.now + LOCK;
        now
    }

    fn write(&mut self) {
        let Some(inode) = self.any() else { return };
        let index = if self.chance(600) { 0 } else { self.dice.random_range(0..4) };
        let file = &self.files[&inode];
        let before = file.chunks.get(index).copied().unwrap_or(0);
        let (usable, length) = (!file.names.is_empty() || !file.opened.is_empty(), file.length);
        let locked = before != 0 && self.chunks[&before].locked >= self.now;
        // Only who has the lock may go on.
        if !usable || (locked && !self.chance(200)) {
            return;
        }
        let newer = self.chance(500);
        let chunk = self.changed(before, newer);
        let begin = index as u64 * WHOLE;
        let grown = (begin > length).then_some(begin);
        let file = self.files.get_mut(&inode).unwrap();
        file.chunks.resize(file.chunks.len().max(index + 1), 0);
        file.chunks[index] = chunk;
        file.length = length.max(begin);
        let flag = u8::from(newer || chunk != before);
        let text = format!("WRITE({inode},{index},{flag},0):{chunk}");
        self.changes.push(Change { time: self.now, text, grown });
        let end = begin + self.dice.random_range(1..=WHOLE);
        self.writes.push(Write { inode, index, chunk, before, end, truncates: false, length_told: false });
    }

    /// A write comes a step nearer to its end.
    fn go_on(&mut self) {
        if self.writes.is_empty() {
            return;
        }
        let at = self.dice.random_range(0..self.writes.len());
        let fails = self.chance(70);
        let write = &mut self.writes[at];
        let Some(file) = self.files.get_mut(&write.inode) else {
            self.writes.remove(at);
            return;
        };
        if fails && !write.length_told && file.chunks.get(write.index) == Some(&write.chunk) {
            let Write { inode, index, chunk, before, .. } = self.writes.remove(at);
            if before != chunk {
                file.chunks[index] = before;
                if let Some(before) = self.chunks.get_mut(&before) {
                    before.files += 1;
                }
                self.unreferred([chunk]);
            }
            self.chunks.get_mut(&chunk).unwrap().locked = 0;
            self.say(format!("ROLLBACK({inode},{index},{before},{chunk})"));
            return;
        }
        if !std::mem::replace(&mut write.length_told, true) && (write.truncates || write.end > file.length) {
            let (inode, end) = (write.inode, write.end);
            self.set_length(inode, end);
            self.say(format!("LENGTH({inode},{end},0)"));
            return;
        }
        let chunk = self.writes.remove(at).chunk;
        self.chunks.get_mut(&chunk).unwrap().locked = 0;
        self.say(format!("UNLOCK({chunk})"));
    }

    fn set_length(&mut self, inode: u32, length: u64) {
        let file = self.files.get_mut(&inode).unwrap();
        file.length = length;
        let kept = usize::try_from(length.div_ceil(WHOLE)).unwrap().min(file.chunks.len());
        let cut = file.chunks.split_off(kept);
        self.unreferred(cut);
    }

    fn resize(&mut self) {
        let Some((inode, _)) = self.named() else { return };
        let length = if self.chance(600) { 0 } else { self.dice.random_range(0..4) * WHOLE };
        self.set_length(inode, length);
        self.say(format!("LENGTH({inode},{length},1)"));
    }

    fn unnamed(&mut self, name: Name) {
        let Some(inode) = self.names.remove(&name) else { return };
        let file = self.files.get_mut(&inode).unwrap();
        file.names.remove(&name);
        if !file.names.is_empty() {
            return;
        }
        if file.trash_hours > 0 && (!self.four || file.length > 0 || !file.opened.is_empty()) {
            // MooseFS 4 keeps no empty file in the trash.
            self.trash.insert(inode, self.now);
        } else if file.opened.is_empty() {
            self.purge(inode);
        } else {
            self.sustained.insert(inode);
        }
    }

    fn purge(&mut self, inode: u32) {
        let file = self.files.remove(&inode).unwrap();
        self.unreferred(file.chunks);
        self.freed.push_back((inode, self.now));
    }

    fn remove(&mut self) {
        let Some((inode, name)) = self.named() else { return };
        self.unnamed(name);
        self.say(format!("UNLINK({},{}):{inode}", name.0, name.1));
    }

    fn rename(&mut self) {
        let Some((inode, from)) = self.named() else { return };
        let to = self.a_name();
        let replaced = self.names.get(&to).copied();
        if replaced == Some(inode) {
            return;
        }
        let exchanged = replaced.filter(|_| self.four && self.dice.random_range(0..5) == 0);
        if let Some(other) = exchanged {
            self.names.insert(from, other);
            let names = &mut self.files.get_mut(&other).unwrap().names;
            names.remove(&to);
            names.insert(from);
        } else {
            self.unnamed(to);
            self.names.remove(&from);
        }
        self.names.insert(to, inode);
        let names = &mut self.files.get_mut(&inode).unwrap().names;
        names.remove(&from);
        names.insert(to);
        let how = if self.four { format!(",{}", u8::from(exchanged.is_some())) } else { String::new() };
        let told = if exchanged.is_some() { 0 } else { inode };
        self.say(format!("MOVE({},{},{},{}{how}):{told}", from.0, from.1, to.0, to.1));
    }

    fn open_or_close(&mut self) {
        let Some(inode) = self.any() else { return };
        let session = self.dice.random_range(1..=2);
        let file = self.files.get_mut(&inode).unwrap();
        if file.opened.remove(&session) {
            self.say(format!("RELEASE({session},{inode})"));
        } else if !file.names.is_empty() {
            file.opened.insert(session);
            self.say(format!("ACQUIRE({session},{inode})"));
        }
    }

    fn empty_trash(&mut self) {
        let over = |(inode, since): (&u32, &u32)| (since + self.files[inode].trash_hours * 3600 < self.now).then_some(*inode);
        let over: Vec<u32> = self.trash.iter().filter_map(over).collect();
        let (open, gone): (Vec<u32>, Vec<u32>) = over.into_iter().partition(|inode| !self.files[inode].opened.is_empty());
        for inode in open.iter().chain(&gone) {
            self.trash.remove(inode);
        }
        gone.iter().for_each(|inode| self.purge(*inode));
        self.sustained.extend(&open);
        if gone.len() + open.len() > 0 {
            self.say(format!("EMPTYTRASH():{},{},0", gone.len(), open.len()));
        }
    }

    fn empty_sustained(&mut self) {
        let gone: Vec<u32> = self.sustained.iter().filter(|inode| self.files[inode].opened.is_empty()).copied().collect();
        for inode in &gone {
            self.sustained.remove(inode);
            self.purge(*inode);
        }
        if !gone.is_empty() {
            self.say(format!("EMPTYSUSTAINED():{},0", gone.len()));
        }
    }

    fn touch(&mut self) {
        let Some((inode, _)) = self.named() else { return };
        let now = self.now;
        // Locks of a session that closes nothing: with a file its locks end.
        let kinds = [
            format!("ACCESS({inode})"),
            format!("AMTIME({inode},{now},{now},{now})"),
            format!("ATTR({inode},420,0,0,{now},{now},0,0)"),
            format!("FLOCK({inode},9,7,R)"),
            format!("POSIXLOCK({inode},9,7,W,0,100,42)"),
            "SESDISCONNECTED(1)".into(),
            "IDLE()".into(),
        ];
        let kind = self.dice.random_range(0..kinds.len());
        self.say(kinds[kind].clone());
    }

    fn link(&mut self) {
        let (Some((inode, _)), name) = (self.named(), self.a_name()) else { return };
        if let Entry::Vacant(free) = self.names.entry(name) {
            free.insert(inode);
            self.files.get_mut(&inode).unwrap().names.insert(name);
            self.say(format!("LINK({inode},{},{})", name.0, name.1));
        }
    }

    /// One file's chunks are also those of another, behind its end.
    fn append(&mut self) {
        let (Some((from, _)), Some((to, _))) = (self.named(), self.named()) else { return };
        let (length, chunks) = (self.files[&from].length, self.files[&from].chunks.clone());
        if from == to || length == 0 {
            return;
        }
        let (count, file) = (usize::try_from(length.div_ceil(WHOLE)).unwrap(), self.files.get_mut(&to).unwrap());
        let begin = usize::try_from(file.length.div_ceil(WHOLE)).unwrap();
        file.chunks.resize(file.chunks.len().max(begin + count), 0);
        let cut: Vec<u64> = file.chunks[begin..].iter_mut().map(std::mem::take).collect();
        for (index, chunk) in chunks.iter().take(count).enumerate() {
            file.chunks[begin + index] = *chunk;
        }
        file.length = begin as u64 * WHOLE + length;
        self.unreferred(cut);
        for chunk in chunks.iter().take(count).filter(|c| **c != 0) {
            self.chunks.get_mut(chunk).unwrap().files += 1;
        }
        self.say(format!("APPEND({to},{from},0,{})", count - 1));
    }

    fn snapshot(&mut self) {
        let (Some((from, _)), name) = (self.named(), self.a_name()) else { return };
        let File { chunks, length, trash_hours, .. } = &self.files[&from];
        let (chunks, length, trash_hours) = (chunks.clone(), *length, *trash_hours);
        if let Some(there) = self.names.get(&name) {
            // Where nothing differs mfsmaster keeps the file.
            if *there == from || (self.files[there].length == length && self.files[there].chunks == chunks) {
                return;
            }
            self.unnamed(name);
        }
        for chunk in chunks.iter().filter(|c| **c != 0) {
            self.chunks.get_mut(chunk).unwrap().files += 1;
        }
        self.new_file(name, File { chunks, length, trash_hours, ..File::default() });
        self.say(format!("SNAPSHOT({from},{},{},1,0,0,[0],18):0,0,0,0,0,0", name.0, name.1));
    }

    fn truncate_chunk(&mut self) {
        let Some((inode, _)) = self.named() else { return };
        let Some(index) = self.files[&inode].chunks.iter().position(|c| *c != 0) else { return };
        let before = self.files[&inode].chunks[index];
        if self.chunks[&before].locked >= self.now {
            return;
        }
        let chunk = self.changed(before, true);
        self.files.get_mut(&inode).unwrap().chunks[index] = chunk;
        self.say(format!("TRUNC({inode},{index}):{chunk}"));
        let end = index as u64 * WHOLE + self.dice.random_range(1..WHOLE);
        self.writes.push(Write { inode, index, chunk, before, end, truncates: true, length_told: false });
    }

    fn delete_chunk(&mut self) {
        let wanted = |id: u64| self.writes.iter().any(|w| w.chunk == id || w.before == id);
        let gone = self.chunks.iter().rev().take(50).find(|(id, c)| c.files == 0 && c.locked < self.now && !wanted(**id));
        if let Some((id, version)) = gone.map(|(id, c)| (*id, c.version)) {
            self.chunks.remove(&id);
            self.say(format!("CHUNKDEL({id},{version})"));
        }
    }

    fn reuse_inodes(&mut self) {
        let mut count = 0;
        while self.freed.front().is_some_and(|(_, since)| *since + 1 < self.now) {
            self.reusable.extend(self.freed.pop_front().map(|(inode, _)| inode));
            count += 1;
        }
        if count > 0 {
            self.say(format!("FREEINODES(1):{count},0,0"));
        }
    }
}
