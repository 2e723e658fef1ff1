//! Predicts which files would get fewer copies after a change of a storage class, of labels or of the set of chunkservers. All such
//! commands share this rule. Start with [`CopyLoss`].

use std::fmt;

use moosefs::protocol::{ChunkserverInfo, PlacementFit, StorageClass, StoragePhase};

/// A predicted loss for the files of one storage class: fewer copies than now, or fewer on chunkservers with the class's labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyLoss {
    class: String,
    part: StoragePhase,
    files: u64,
    before: PlacementFit,
    after: PlacementFit,
    /// Labels for which a chunkserver is missing.
    missing_labels: Vec<String>,
}

impl CopyLoss {
    /// Returns whether the number of copies drops, as opposed to copies only being stored on chunkservers without the right labels.
    pub fn reduces_copy_count(&self) -> bool {
        self.after.placed < self.before.placed
    }

    /// Returns whether the number of copies drops to zero, so that nothing can be written any more.
    pub fn leaves_no_copies(&self) -> bool {
        self.reduces_copy_count() && self.after.placed == 0
    }
}

impl fmt::Display for CopyLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.part {
            StoragePhase::Keep => "",
            StoragePhase::Create => "new files of ",
            StoragePhase::Archive => "old files of ",
            StoragePhase::Trash => "deleted files of ",
        })?;
        let (before, after, qualifier) = match self.reduces_copy_count() {
            true => (self.before.placed, self.after.placed, ""),
            false => (self.before.matching, self.after.matching, " on chunkservers with its labels"),
        };
        write!(f, "{}: {after} instead of {before} copies{qualifier}", self.class.replace(char::is_control, "?"))?;
        if !self.missing_labels.is_empty() {
            write!(f, ", missing: {}", self.missing_labels.join(", "))?;
        }
        if self.files > 0 { write!(f, " ({} files)", self.files) } else { Ok(()) }
    }
}

/// Returns the losses of the storage classes in use if the chunkservers `before` are replaced by `after`.
pub fn losses_from_chunkserver_change(classes: &[StorageClass], before: &[ChunkserverInfo], after: &[ChunkserverInfo]) -> Vec<CopyLoss> {
    let used = classes.iter().filter(|class| class.is_used());
    used.filter_map(|class| first_loss(class, &class.fit_by_phase(before), after)).collect()
}

/// Returns the loss that a class's own labels cause, compared with the same number of copies on arbitrary chunkservers.
pub fn loss_from_class_labels(class: &StorageClass, servers: &[ChunkserverInfo]) -> Option<CopyLoss> {
    let available = u8::try_from(servers.iter().filter(|s| s.accepts_copies()).count()).unwrap_or(u8::MAX);
    let anywhere = |(part, fit): (StoragePhase, PlacementFit)| {
        (part, PlacementFit { matching: fit.required.min(available), placed: fit.required.min(available), ..fit })
    };
    let unconstrained: Vec<(StoragePhase, PlacementFit)> = class.fit_by_phase(servers).into_iter().map(anywhere).collect();
    first_loss(class, &unconstrained, servers)
}

/// Returns the losses of the files in the classes `from` if they are given the class `to`. The `files` field of each old class is the
/// number of affected files.
pub fn losses_from_class_change(from: &[StorageClass], to: &StorageClass, servers: &[ChunkserverInfo]) -> Vec<CopyLoss> {
    // Count a chunkserver that is temporarily disconnected, because its copies are deleted when it returns.
    let servers = &servers.iter().map(ChunkserverInfo::as_connected_and_empty).collect::<Vec<_>>();
    // Files that are never modified keep the copies of the archive state permanently.
    let least = |class: &StorageClass| {
        let lasting = class
            .fit_by_phase(servers)
            .into_iter()
            .filter(|(part, _)| matches!(part, StoragePhase::Keep | StoragePhase::Archive))
            .map(|(_, fit)| fit);
        let least = |a: PlacementFit, b: PlacementFit| PlacementFit {
            required: a.required.min(b.required),
            matching: a.matching.min(b.matching),
            placed: a.placed.min(b.placed),
        };
        lasting.reduce(least).unwrap_or_default()
    };
    let (after, missing_labels) = (least(to), to.keep_on.unsatisfied_labels(servers));
    let lost =
        from.iter().filter(|class| class.files > 0).map(|class| (class, least(class))).filter(|(_, before)| after.is_worse_than(*before));
    let loss = |(class, before): (&StorageClass, PlacementFit)| CopyLoss {
        class: class.name.clone(),
        part: StoragePhase::Keep,
        files: u64::from(class.files),
        before,
        after,
        missing_labels: missing_labels.clone(),
    };
    lost.map(loss).collect()
}

/// Returns the loss of the first state of the class (such as create or keep) that has fewer copies on `servers` than it had `before`.
fn first_loss(class: &StorageClass, before: &[(StoragePhase, PlacementFit)], servers: &[ChunkserverInfo]) -> Option<CopyLoss> {
    let after = class.fit_by_phase(servers);
    let ((part, before), (_, after)) = before.iter().zip(&after).find(|((_, before), (_, after))| after.is_worse_than(*before))?;
    let places = class.phases().find(|(other, ..)| other == part).map(|(_, places, _)| places);
    let missing_labels = places.map(|places| places.unsatisfied_labels(servers)).unwrap_or_default();
    Some(CopyLoss { class: class.name.clone(), part: *part, files: u64::from(class.files), before: *before, after: *after, missing_labels })
}

/// Returns advice on how to avoid these losses.
pub fn remedy_for_losses(losses: &[CopyLoss]) -> &'static str {
    match losses.iter().any(|loss| !loss.missing_labels.is_empty()) {
        true => {
            "give a chunkserver these labels (LABELS under its `chunkserver` in the inventory, then `mfsctl provision`), or the files another \
             class (`mfsctl class set`)"
        }
        false => "add a chunkserver, or choose a class with as many copies",
    }
}

#[cfg(test)]
#[path = "copies_tests.rs"]
mod tests;
