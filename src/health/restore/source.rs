//! The input of a restore: the locations that may hold metadata ([`RestoreSource`]), and what else
//! is known about the file system ([`RestoreEvidence`]).

use std::collections::BTreeMap;

use moosefs::metadata::{ChangeStamp, MetadataDirectory, MetadataFileKind, RestoreCandidate};

/// The kind of location that holds a copy of the metadata, in order of preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreSourceKind {
    /// The replicated volume, on a master.
    Volume,
    /// A metalogger's directory.
    Metalogger,
    /// A copy that an earlier restore or split-brain resolution saved on a node.
    SavedCopy,
    /// A directory on the operator's machine, or a scheduled backup on a node.
    Backup,
}

/// A location that may hold metadata and changelogs, and what was found there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreSource {
    pub kind: RestoreSourceKind,
    /// The node it is on; `None` for the operator's machine.
    pub node: Option<String>,
    /// The directory on that machine.
    pub path: String,
    /// Whether the source belongs to the current history: the volume, a metalogger, or a copy that
    /// the running restore saved.
    ///
    /// Other copies are older and may belong to a history that has been abandoned since. They are
    /// only used if the operator names them, or if `select_relevant_sources` selects them.
    pub current: bool,
    /// For a backup, the time at which it had all of the master's changes, according to the backup
    /// itself. In seconds since 1970.
    pub backup_time: Option<u64>,
    /// The files in the directory, or the reason why they could not be read.
    pub contents: Result<MetadataDirectory, String>,
}

impl RestoreSource {
    /// Returns the name that `--from` takes for this source: `volume`, a metalogger's node,
    /// `NODE:PATH` or a local path.
    pub fn name(&self) -> String {
        match (self.kind, &self.node) {
            (RestoreSourceKind::Volume, _) => "volume".to_owned(),
            (RestoreSourceKind::Metalogger, Some(node)) => node.clone(),
            (_, Some(node)) => format!("{node}:{}", self.path),
            (_, None) => self.path.clone(),
        }
    }

    /// Describes the source's location for the operator.
    pub fn describe_location(&self) -> String {
        let node = self.node.as_deref().unwrap_or("here");
        match self.kind {
            RestoreSourceKind::Volume => format!("volume on {node}"),
            RestoreSourceKind::Metalogger => format!("metalogger of {node}"),
            RestoreSourceKind::SavedCopy => format!("copy kept on {node}: {}", self.path),
            RestoreSourceKind::Backup => format!("backup {}", self.name()),
        }
    }

    /// Returns whether this is the volume, or a copy of it that a restore saved.
    pub fn is_volume_or_its_copy(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.kind == RestoreSourceKind::Volume
            || (self.kind == RestoreSourceKind::SavedCopy && name.starts_with("volume"))
    }

    /// Returns whether this is emergency metadata, which mfsmaster saves outside its directory, for
    /// example if the volume is full.
    fn is_emergency(&self) -> bool {
        self.kind == RestoreSourceKind::SavedCopy
            && self.path.rsplit('/').next().is_some_and(|name| {
                MetadataFileKind::from_name(name) == MetadataFileKind::Emergency
            })
    }

    /// Returns when the file with this name was written, in seconds since 1970.
    pub(super) fn modified_time(&self, name: &str) -> Option<u64> {
        u64::try_from(self.contents.as_ref().ok()?.file(name)?.modified).ok()
    }

    /// Returns the id and time of the last change in a backup or in emergency metadata. Returns
    /// `None` for other sources, or if the time is unknown.
    pub(super) fn last_change_of_snapshot(
        &self,
        candidate: &RestoreCandidate,
    ) -> Option<ChangeStamp> {
        let time = match self.kind {
            // The file times of a backup are unreliable, because it may have been copied.
            RestoreSourceKind::Backup => candidate.last.map(|last| last.time).or(self.backup_time),
            _ => self.modified_time(&candidate.base).filter(|_| self.is_emergency()),
        };
        Some(ChangeStamp { id: candidate.next_version - 1, time: time? })
    }

    /// Returns whether the value of `--from` refers to this source.
    pub fn matches_name(&self, from: &str) -> bool {
        if from == self.name() {
            return true;
        }

        let directory = from.trim_end_matches('/');
        let Some(node) = &self.node else { return directory == self.path.trim_end_matches('/') };
        let names_volume =
            self.kind == RestoreSourceKind::Volume && from == format!("{node}:volume");
        names_volume || directory == format!("{node}:{}", self.path)
    }
}

/// What is known about the file system apart from the restore sources.
#[derive(Debug, Clone, Default)]
pub struct RestoreEvidence {
    /// The file system ids found on the chunkservers, each with the number of disks that have it.
    pub disks_by_id: BTreeMap<u64, usize>,
    /// The metadata version that a running master reported.
    pub live_version: Option<u64>,
    /// A master whose side of the volume has current data according to DRBD, but could not be read.
    pub unread_side: Option<String>,
}
