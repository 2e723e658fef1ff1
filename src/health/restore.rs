//! What the metadata can be restored from: which source reaches furthest, what is lost with it, and why others are not used.

mod loss;
mod why;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::metadata::{Candidate, Directory, Kind, Range, Stamp};
pub use loss::Loss;
use loss::{find_unread_changes, given_up, loss, unsure};

/// Where a copy lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The replicated volume, on a master.
    Volume,
    /// A metalogger's directory.
    Metalogger,
    /// A copy kept on a node by an earlier restore or a healed split brain.
    Kept,
    /// A directory on the operator's machine.
    Backup,
}

/// One place and what was found there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub place: Place,
    /// The node it is on; `None` for the operator's machine.
    pub node: Option<String>,
    /// Directory there.
    pub path: String,
    /// Whether it is of now: the volume, a metalogger, or what the restore under way kept. Other copies are of some earlier
    /// time, perhaps of a history that was given up since, and are taken when named, or when `counted` says so.
    pub current: bool,
    /// When a backup had all that the master had, as it says itself; seconds since 1970.
    pub made: Option<u64>,
    /// What is there, or why that is not known.
    pub found: Result<Directory, String>,
}

impl Source {
    /// What `--from` calls it: `volume`, a metalogger's node, `NODE:PATH` or a local path.
    pub fn name(&self) -> String {
        match (self.place, &self.node) {
            (Place::Volume, _) => "volume".to_owned(),
            (Place::Metalogger, Some(node)) => node.clone(),
            (_, Some(node)) => format!("{node}:{}", self.path),
            (_, None) => self.path.clone(),
        }
    }

    /// Where it is, for people.
    pub fn place(&self) -> String {
        let node = self.node.as_deref().unwrap_or("here");
        match self.place {
            Place::Volume => format!("volume on {node}"),
            Place::Metalogger => format!("metalogger of {node}"),
            Place::Kept => format!("kept on {node}: {}", self.path),
            Place::Backup => format!("backup {}", self.path),
        }
    }

    /// Whether it is the volume, or a copy of it that a restore kept.
    pub fn of_the_volume(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.place == Place::Volume || (self.place == Place::Kept && name.starts_with("volume"))
    }

    /// Whether it is what mfsmaster stored outside its directory, as on a full volume.
    fn is_emergency(&self) -> bool {
        self.place == Place::Kept && self.path.rsplit('/').next().is_some_and(|name| Kind::of(name) == Kind::Emergency)
    }

    /// When that metadata file was written, seconds since 1970.
    fn stored(&self, name: &str) -> Option<u64> {
        u64::try_from(self.found.as_ref().ok()?.file(name)?.modified).ok()
    }

    /// The last change of a backup or of emergency metadata, where its time is known.
    fn ends(&self, reach: &Candidate) -> Option<Stamp> {
        let time = match self.place {
            // A copied backup may have any time as a file.
            Place::Backup => reach.last.map(|last| last.time).or(self.made),
            _ => self.stored(&reach.base).filter(|_| self.is_emergency()),
        };
        Some(Stamp { id: reach.next - 1, time: time? })
    }

    /// Whether `--from` names it.
    pub fn is(&self, from: &str) -> bool {
        let on_node = self.node.as_ref().map(|node| (format!("{node}:{}", self.path), format!("{node}:volume")));
        from == self.name()
            || on_node.is_some_and(|(path, volume)| from == path || (self.place == Place::Volume && from == volume))
            || (self.node.is_none() && from.trim_end_matches('/') == self.path.trim_end_matches('/'))
    }
}

/// Of how much use a source is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// A restore takes this one.
    Best,
    /// A restore could take it.
    Usable,
    /// Nothing can be restored from it.
    Unusable,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Judged {
    /// Its index among the sources.
    #[serde(skip)]
    pub source: usize,
    /// Its name, as `--from` takes it.
    pub name: String,
    pub place: String,
    /// What it reaches; `None` when there is no whole metadata of this file system in it.
    pub reach: Option<Candidate>,
    /// Changes behind the newest known; `None` when it has no metadata.
    pub behind: Option<u64>,
    /// Seconds between its last change and the newest known, where both have a time.
    pub behind_seconds: Option<u64>,
    /// Whether a changelog ends in the middle of a line, or in NUL bytes.
    pub torn: bool,
    pub verdict: Verdict,
    pub reason: String,
}

/// What to restore from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// Index of the source whose metadata is used.
    pub base: usize,
    /// Index of a source whose changelogs add to it.
    pub extension: Option<usize>,
    /// Names of metadata files that reach the same, the newest first.
    pub metadata: Vec<String>,
    /// Their versions.
    pub versions: Vec<u64>,
    /// The file system's id; `None` when it is new.
    pub id: Option<u64>,
    /// Version of the first of the metadata files.
    pub version: u64,
    /// The version it is restored to: the last change and one.
    pub next: u64,
    /// Its last change, when a changelog has it.
    pub last: Option<Stamp>,
    pub loss: Loss,
}

impl Choice {
    /// Bytes that the restore writes beside the volume on the master that does it: a copy of the volume, one of the source, and twice the metadata
    /// while mfsmaster builds them.
    pub fn room(&self, sources: &[Source], target: &str) -> u64 {
        let is_copied =
            |(at, source): &(usize, &Source)| *at == self.base || (source.place == Place::Volume && source.node.as_deref() == Some(target));
        let copied = sources.iter().enumerate().filter(is_copied).flat_map(|(_, source)| &source.found);
        let base = sources[self.base].found.as_ref().ok().and_then(|found| found.file(self.metadata.first()?));
        copied.flat_map(|found| &found.files).map(|file| file.size).sum::<u64>() + 2 * base.map_or(0, |file| file.size)
    }

    /// The same without that change and all later ones. Metadata that has the change already is left out, too.
    ///
    /// # Errors
    /// When that change is not among those that follow any of the metadata.
    pub fn until(mut self, change: u64) -> Result<Self, String> {
        let newer = self.versions.iter().take_while(|version| **version > change).count();
        let (metadata, versions) = (self.metadata.split_off(newer), self.versions.split_off(newer));
        let Some(version) = versions.first().copied().filter(|_| change < self.next) else {
            let oldest = versions.last().or(self.versions.last()).copied().unwrap_or(self.version);
            return Err(format!("the metadata has version {oldest}, and its changes reach version {}", self.next));
        };
        let to = self.loss.changes.map_or(self.next - 1, |lost| lost.to);
        let loss = Loss { changes: Some(Range { from: change, to }), times: (None, self.loss.times.1), ..self.loss };
        Ok(Self { metadata, versions, version, next: change, last: None, loss, ..self })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement {
    /// The file system meant.
    pub id: Option<u64>,
    /// Who says so.
    pub id_from: String,
    /// Sources, the best first.
    pub sources: Vec<Judged>,
    /// The best choice; `None` when nothing can be restored.
    pub choice: Option<Choice>,
}

/// What is known beside the sources.
#[derive(Debug, Clone, Default)]
pub struct Known {
    /// Ids of file systems on the chunkservers, with how many of them say so.
    pub chunks: BTreeMap<u64, usize>,
    /// The version a running master told.
    pub live: Option<u64>,
    /// A master whose side of the volume has current data according to DRBD, but could not be read.
    pub unread_side: Option<String>,
}

/// Judges all sources. `from` restricts the choice to one of them.
pub fn judge(sources: &[Source], known: &Known, from: Option<usize>) -> Judgement {
    let (id, id_from) = file_system(sources, known, from);
    let reach: Vec<Option<Candidate>> = sources.iter().map(|s| furthest(s.found.as_ref().ok()?, id)).collect();
    let counted = counted(sources, &reach);
    let eligible = |n: usize| from.map_or(counted[n], |from| from == n);
    let newest = newest(sources, &reach, known, &counted);
    let ids: BTreeSet<u64> = reach.iter().flatten().filter_map(|c| c.id).collect();
    // Of several file systems none is taken unless somebody tells which.
    let mut choice = if id.is_none() && ids.len() > 1 {
        None
    } else {
        let wanted = Wanted { named: from.is_some(), live: known.live.is_some(), eligible: &eligible, counted: &counted };
        choose(sources, &reach, newest, &wanted)
    };
    if let Some(choice) = choice.as_mut().filter(|choice| known.live.is_none() && choice.loss.unknown.is_none()) {
        let describe =
            |part| format!("{part} could not be read: changes after version {} may be missing; how many is not known", choice.next);
        choice.loss.unknown = find_unread_changes(sources, known).map(describe);
    }
    let mut judged: Vec<Judged> = sources
        .iter()
        .enumerate()
        .map(|(n, source)| {
            let reach = reach[n].as_ref();
            // Of what is taken, whether it only extends the other.
            let used = choice.as_ref().filter(|c| c.base == n || c.extension == Some(n)).map(|c| c.base != n);
            Judged {
                source: n,
                name: source.name(),
                place: source.place(),
                reach: reach.cloned(),
                behind: reach.and_then(|c| newest.next.checked_sub(c.next)),
                behind_seconds: reach.and_then(|c| Some(newest.time?.saturating_sub(c.last?.time))),
                torn: reach.is_some_and(|c| !c.torn.is_empty()),
                verdict: match (reach, used) {
                    (None, _) => Verdict::Unusable,
                    (Some(_), Some(_)) => Verdict::Best,
                    (Some(_), None) => Verdict::Usable,
                },
                reason: why::reason(source, reach, id, newest, used),
            }
        })
        .collect();
    let base = choice.as_ref().map(|c| c.base);
    judged.sort_by_key(|j| {
        let reach = j.reach.as_ref().map(|c| (c.next, c.torn.is_empty(), c.version));
        (j.verdict == Verdict::Unusable, Some(j.source) != base, !counted[j.source], Reverse(reach), sources[j.source].place)
    });
    Judgement { id, id_from, sources: judged, choice }
}

/// The file system meant: what most chunks belong to decides, since chunkservers stop when another one is served.
fn file_system(sources: &[Source], known: &Known, from: Option<usize>) -> (Option<u64>, String) {
    match leading(&known.chunks) {
        Some((id, 1)) => return (Some(id), "1 chunkserver disk belongs to it".to_owned()),
        Some((id, count)) => return (Some(id), format!("{count} chunkserver disks belong to it")),
        None => {}
    }
    let id_of = |source: &Source| furthest_any(source.found.as_ref().ok()?)?.id;
    let named = from.map(|n| &sources[n]).into_iter();
    let mut decisive = named.chain(sources.iter().filter(|s| s.place == Place::Volume));
    if let Some((source, id)) = decisive.find_map(|s| Some((s, id_of(s)?))) {
        return (Some(id), format!("that of the {}", source.place()));
    }
    // How many backups there are of each tells nothing: another cluster's may lie beside yours.
    let (backups, others): (Vec<&Source>, Vec<&Source>) = sources.iter().partition(|s| s.place == Place::Backup);
    let backed_up: BTreeSet<u64> = backups.into_iter().filter_map(id_of).collect();
    let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
    for id in others.into_iter().filter_map(id_of).chain(backed_up) {
        *votes.entry(id).or_default() += 1;
    }
    match leading(&votes) {
        Some((id, count)) => (Some(id), format!("that of {count} of the sources")),
        None if votes.is_empty() => (None, "not known".to_owned()),
        None => (
            None,
            "the sources belong to different file systems, and no chunkserver shows which one is yours: choose with --from".to_owned(),
        ),
    }
}

/// The file system that most speak for, and how many; `None` where others have as many.
fn leading(votes: &BTreeMap<u64, usize>) -> Option<(u64, usize)> {
    let most = votes.values().max()?;
    let mut leading = votes.iter().filter(|(_, count)| *count == most);
    match (leading.next(), leading.next()) {
        (Some((id, count)), None) => Some((*id, *count)),
        _ => None,
    }
}

fn furthest_any(directory: &Directory) -> Option<Candidate> {
    directory.candidates().into_iter().max_by_key(|c| (c.next, c.version))
}

/// The candidate of a directory that reaches furthest. A torn end is cut off in the copy, so it counts for nothing here.
fn furthest(directory: &Directory, id: Option<u64>) -> Option<Candidate> {
    // Empty metadata without a change after it would be an EMPTY file system.
    let fits = |c: &Candidate| c.next > 1 && (id.is_none() || c.id.is_none() || c.id == id);
    directory.candidates().into_iter().filter(fits).max_by_key(|c| (c.next, c.version))
}

/// Which sources count without being named: those of now, or all where nothing can be restored from these; and backups and emergency
/// metadata that are later than what all of these reach: a metalogger may have stopped weeks before the last backup.
fn counted(sources: &[Source], reach: &[Option<Candidate>]) -> Vec<bool> {
    let now: Vec<bool> = sources.iter().map(|source| source.current).collect();
    let times = sources.iter().zip(reach).filter(|(source, _)| source.current).filter_map(|(source, reach)| {
        let reach = reach.as_ref()?;
        Some(reach.last.map(|last| last.time).max(source.stored(&reach.base)))
    });
    let Some(newest) = times.max() else { return vec![true; sources.len()] };
    let later = |n: usize| {
        let last = reach[n].as_ref().and_then(|reach| sources[n].ends(reach));
        // Changelogs without metadata may show that others went on without it.
        last.is_some_and(|last| Some(last.time) > newest && given_up(sources, reach, &now, last, n).is_none())
    };
    (0..sources.len()).map(|n| now[n] || later(n)).collect()
}

/// The newest change anybody knows of.
#[derive(Debug, Clone, Copy, Default)]
struct Newest {
    next: u64,
    time: Option<u64>,
}

fn newest(sources: &[Source], reach: &[Option<Candidate>], known: &Known, counted: &[bool]) -> Newest {
    let mut newest = Newest { next: known.live.unwrap_or(0), time: None };
    for ((source, reach), _) in sources.iter().zip(reach).zip(counted).filter(|(_, counted)| **counted) {
        let Ok(directory) = &source.found else { continue };
        if !tells(directory, reach.as_ref()) {
            continue;
        }
        let last = last(directory);
        let next = end(directory, reach.as_ref());
        if next > newest.next || (next == newest.next && newest.time.is_none()) {
            newest = Newest { next, time: last.map(|l| l.time) };
        }
    }
    newest
}

/// The last change in the changelogs of a directory.
fn last(directory: &Directory) -> Option<Stamp> {
    directory.changelogs().filter_map(|(_, log)| log.last).max()
}

/// The version after the last change that a directory has, also behind a gap.
fn end(directory: &Directory, reach: Option<&Candidate>) -> u64 {
    reach.map_or(0, |r| r.next).max(last(directory).map_or(0, |l| l.id + 1))
}

/// Whether a directory tells how far this file system went: with whole metadata of it, or with changelogs, though nothing can be
/// restored from these alone, unless metadata of another one lies beside them.
fn tells(directory: &Directory, reach: Option<&Candidate>) -> bool {
    reach.is_some() || (directory.candidates().is_empty() && directory.changelogs().any(|(_, log)| log.last.is_some()))
}

/// What may be chosen.
struct Wanted<'a> {
    /// The operator named one.
    named: bool,
    /// A master serves: its own volume is the truth, and whoever was read a moment later only seems to be ahead.
    live: bool,
    /// Whether a source may be the base.
    eligible: &'a dyn Fn(usize) -> bool,
    /// Which sources tell of the history of now.
    counted: &'a [bool],
}

/// What to take: the furthest reach, without another source's help where that adds nothing.
fn choose(sources: &[Source], reach: &[Option<Candidate>], newest: Newest, wanted: &Wanted) -> Option<Choice> {
    let mut best = None;
    for base in (0..sources.len()).filter(|n| (wanted.eligible)(*n)) {
        let (Ok(directory), Some(alone)) = (&sources[base].found, &reach[base]) else { continue };
        // The operator's word for one place means that place alone.
        let lives = wanted.live && sources[base].place == Place::Volume;
        let others = (0..sources.len()).filter(|n| !wanted.named && !lives && *n != base && may_add(&sources[*n], &sources[base], alone));
        let extended = others.filter_map(|n| extended(directory, alone, sources, n).map(|c| (n, c))).max_by_key(|(_, c)| c.next);
        let (extension, candidate) = match extended {
            Some((n, longer)) if longer.next > alone.next => (Some(n), longer),
            _ => (None, alone.clone()),
        };
        let key =
            (lives, candidate.next, extension.is_none(), candidate.doubtful.is_empty(), Reverse(sources[base].place), candidate.version);
        let newest = if lives { Newest { next: candidate.next, time: None } } else { newest };
        let mut loss = loss(sources, &candidate, base, extension, newest);
        if !lives && loss.unknown.is_none() {
            loss.unknown = candidate.last.and_then(|last| given_up(sources, reach, wanted.counted, last, base));
        }
        if !wanted.live && loss.unknown.is_none() {
            loss.unknown = unsure(sources, reach, wanted.counted, &candidate, base);
        }
        if best.as_ref().is_none_or(|(_, known)| key > *known) {
            let (metadata, versions) = files(directory, &candidate, sources, extension);
            let choice = Choice {
                base,
                extension,
                metadata,
                versions,
                id: candidate.id,
                version: candidate.version,
                next: candidate.next,
                last: candidate.last,
                loss,
            };
            best = Some((choice, key));
        }
    }
    best.map(|(choice, _)| choice)
}

/// Whether another source's changelogs may follow this metadata. A backup is of some earlier time, and a later history may have the same
/// numbers: there both must have the last change that it reaches, which is compared when the metadata is built.
fn may_add(other: &Source, base: &Source, alone: &Candidate) -> bool {
    let last = alone.next - 1;
    let has_last = |source: &Source| {
        let mut logs = source.found.iter().flat_map(Directory::changelogs);
        logs.any(|(_, log)| log.runs().iter().any(|run| (run.from..=run.to).contains(&last)))
    };
    other.current && (base.current || (base.place == Place::Backup && has_last(base) && has_last(other)))
}

/// What the metadata reaches with the changelogs of another source too, if both tell the same history.
fn extended(directory: &Directory, alone: &Candidate, sources: &[Source], other: usize) -> Option<Candidate> {
    let other = sources.get(other)?.found.as_ref().ok()?;
    if directory.contradicts(other, alone.version.saturating_sub(1000)) {
        return None;
    }
    // Another file system's changes would only be noticed where numbers meet.
    let theirs: BTreeSet<Option<u64>> = other.candidates().iter().map(|c| c.id).collect();
    if alone.id.is_some() && !theirs.is_empty() && !theirs.contains(&alone.id) {
        return None;
    }
    union(directory, other).candidates().into_iter().find(|c| c.base == alone.base)
}

fn union(directory: &Directory, other: &Directory) -> Directory {
    let mut both = directory.clone();
    both.files.extend(other.files.iter().filter(|f| f.kind.is_changelog()).cloned());
    both
}

/// The metadata files that reach as far as the best, with their versions: another is tried when mfsmaster cannot read the first.
fn files(directory: &Directory, best: &Candidate, sources: &[Source], extension: Option<usize>) -> (Vec<String>, Vec<u64>) {
    let other = extension.and_then(|n| sources[n].found.as_ref().ok());
    let all = other.map_or_else(|| directory.candidates(), |other| union(directory, other).candidates());
    let mut alike: Vec<&Candidate> = all.iter().filter(|c| c.next == best.next && c.id == best.id).collect();
    alike.sort_by_key(|c| Reverse(c.version));
    alike.into_iter().map(|c| (c.base.clone(), c.version)).unzip()
}

#[cfg(test)]
#[path = "restore/tests.rs"]
mod tests;
