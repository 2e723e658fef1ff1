//! Decides whether the chunkservers can keep the replicas that a storage class asks for, and if
//! not, why. The entry point is [`find_shortfall`].

use moosefs::protocol::{
    ChunkPlacement, ChunkserverInfo, LabelMode, PlacementFit, StorageClass, StoragePhase,
};

use crate::plural::format_count;

/// The labels assumed for a disconnected chunkserver. The master only reports the labels of
/// connected ones.
pub const ALL_LABELS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// Returns the name by which the operator knows a chunkserver.
pub type NameChunkserver<'a> = &'a dyn Fn(&ChunkserverInfo) -> String;

/// A phase of a storage class that the chunkservers cannot satisfy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    class: String,
    phase: StoragePhase,
    placement: ChunkPlacement,
    pub fit: PlacementFit,
    pub cause: ShortfallCause,
}

/// Why the chunkservers cannot satisfy a phase of a storage class.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShortfallCause {
    /// The cluster has only this many chunkservers.
    TooFewChunkservers(usize),
    /// There are enough chunkservers, but not with the right labels.
    Labels,
    /// These chunkservers would help, but take no replicas now.
    Unavailable(Vec<ChunkserverInfo>),
}

/// Why a chunkserver takes no replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unavailability {
    Offline,
    NoDisk,
    Full,
}

impl Unavailability {
    const ALL: [Self; 3] = [Self::Offline, Self::NoDisk, Self::Full];

    /// Returns the reason for a chunkserver that takes no replicas.
    pub fn of(server: &ChunkserverInfo) -> Self {
        match (server.connected, server.total) {
            (false, _) => Self::Offline,
            (true, 0) => Self::NoDisk,
            (true, _) => Self::Full,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::NoDisk => "without a usable disk",
            Self::Full => "full",
        }
    }

    fn remedy(self, names: &str) -> String {
        match self {
            Self::Offline => format!("bring {names} back"),
            Self::NoDisk => format!("give {names} a working disk"),
            Self::Full => format!("free up space on {names}, or add a disk"),
        }
    }
}

/// Returns the phase of `class` that `servers` cannot satisfy, preferably one that gets too few
/// replicas. Returns `None` if they satisfy every phase.
pub fn find_shortfall(class: &StorageClass, servers: &[ChunkserverInfo]) -> Option<Shortfall> {
    let shortfalls = class.phases().filter_map(|(phase, placement, mode)| {
        let fit = placement.fit(mode, servers);
        (fit.matching < fit.required).then(|| Shortfall {
            class: class.name.replace(char::is_control, "?"),
            phase,
            placement: placement.clone(),
            fit,
            cause: find_cause(placement, mode, servers),
        })
    });
    shortfalls.min_by_key(|shortfall| !shortfall.lacks_replicas())
}

fn find_cause(
    placement: &ChunkPlacement,
    mode: LabelMode,
    servers: &[ChunkserverInfo],
) -> ShortfallCause {
    let is_being_removed =
        |server: &&ChunkserverInfo| server.total == 0 && server.removal_total > 0;
    let staying =
        Vec::from_iter(servers.iter().filter(|server| !is_being_removed(server)).cloned());
    let at_best = Vec::from_iter(staying.iter().map(in_best_state));

    // Missing replicas matter more than misplaced ones.
    let current = placement.fit(mode, &staying);
    let count_on = |servers: &[ChunkserverInfo]| {
        let fit = placement.fit(mode, servers);
        if current.placed < current.required { fit.placed } else { fit.matching }
    };
    if at_best.len() < placement.required_chunkservers() {
        return ShortfallCause::TooFewChunkservers(at_best.len());
    }
    if count_on(&at_best) < current.required {
        return ShortfallCause::Labels;
    }

    let unavailable = || (0..staying.len()).filter(|index| !staying[*index].accepts_copies());
    let helps_alone = |index: &usize| {
        let mut candidate = staying.clone();
        candidate[*index] = at_best[*index].clone();
        count_on(&candidate) > count_on(&staying)
    };
    let helpful = Vec::from_iter(unavailable().filter(helps_alone));
    let needed = if helpful.is_empty() { unavailable().collect() } else { helpful };
    ShortfallCause::Unavailable(needed.into_iter().map(|index| staying[index].clone()).collect())
}

fn in_best_state(server: &ChunkserverInfo) -> ChunkserverInfo {
    let are_labels_unknown = !server.connected && server.labels.is_empty();
    let labels = if are_labels_unknown { ALL_LABELS } else { &server.labels };
    ChunkserverInfo { labels: labels.to_owned(), ..server.as_connected_and_empty() }
}

impl Shortfall {
    /// Returns whether chunks get too few replicas. Otherwise they get them on other chunkservers,
    /// or keep their full replicas instead of being erasure-coded.
    pub fn lacks_replicas(&self) -> bool {
        !self.is_erasure_coding() && self.fit.placed < self.fit.required
    }

    pub fn is_erasure_coding(&self) -> bool {
        self.placement.erasure_code.is_some()
    }

    /// Returns the cause in a few words, for a table.
    pub fn summary(&self) -> String {
        let cause = match &self.cause {
            ShortfallCause::TooFewChunkservers(_) => "too few".to_owned(),
            ShortfallCause::Labels => "labels missing".to_owned(),
            ShortfallCause::Unavailable(_) => {
                let groups = self.unavailable_by_reason().into_iter();
                let counts =
                    groups.map(|(why, servers)| format!("{} {}", servers.len(), why.label()));
                counts.collect::<Vec<_>>().join(", ")
            }
        };
        match self.phase {
            StoragePhase::Keep => cause,
            _ => format!("{cause} for {}", self.placement),
        }
    }

    /// Describes what the class needs, and what prevents that.
    pub fn describe(&self, name: NameChunkserver) -> String {
        let files = match self.phase {
            StoragePhase::Keep => "files",
            StoragePhase::Create => "new files",
            StoragePhase::Archive => "archived files",
            StoragePhase::Trash => "deleted files",
        };
        let need = if self.is_erasure_coding() {
            format!(
                "{} for {}",
                format_count(self.placement.required_chunkservers(), "chunkserver"),
                self.placement
            )
        } else {
            format!(
                "{}, each on a different chunkserver",
                format_count(self.fit.required, "replica")
            )
        };

        let obstacle = match &self.cause {
            ShortfallCause::TooFewChunkservers(count) => format!("the cluster has {count}"),
            ShortfallCause::Labels => format!("too few have the labels {}", self.placement),
            ShortfallCause::Unavailable(_) => {
                let describe = |(why, servers): (Unavailability, Vec<&ChunkserverInfo>)| {
                    let verb = if servers.len() == 1 { "is" } else { "are" };
                    format!("{} {verb} {}", join_names(&servers, name), why.label())
                };
                Vec::from_iter(self.unavailable_by_reason().into_iter().map(describe)).join(" and ")
            }
        };
        format!("{files} of class {} need {need}, but {obstacle}", self.class)
    }

    /// Returns the description, followed by the remedy.
    pub fn explain(&self, name: NameChunkserver) -> String {
        format!("{}: {}", self.describe(name), self.remedy(name))
    }

    /// Returns what the operator can do about it.
    pub fn remedy(&self, name: NameChunkserver) -> String {
        match &self.cause {
            ShortfallCause::TooFewChunkservers(_) if self.is_erasure_coding() => {
                "add chunkservers; until then, these files keep their full replicas".to_owned()
            }
            ShortfallCause::TooFewChunkservers(0) => "add a chunkserver".to_owned(),
            ShortfallCause::TooFewChunkservers(count) => format!(
                "add a chunkserver, or lower the goal (`mfsctl goal set {count} PATH --recursive`)"
            ),
            ShortfallCause::Labels => LABELS_REMEDY.to_owned(),
            ShortfallCause::Unavailable(_) => {
                let groups = self.unavailable_by_reason().into_iter();
                let remedies = groups.map(|(why, servers)| why.remedy(&join_names(&servers, name)));
                remedies.collect::<Vec<_>>().join("; ")
            }
        }
    }

    fn unavailable_by_reason(&self) -> Vec<(Unavailability, Vec<&ChunkserverInfo>)> {
        let ShortfallCause::Unavailable(servers) = &self.cause else { return Vec::new() };
        let groups = Unavailability::ALL.map(|reason| {
            (reason, Vec::from_iter(servers.iter().filter(|s| Unavailability::of(s) == reason)))
        });
        groups.into_iter().filter(|(_, servers)| !servers.is_empty()).collect()
    }
}

/// The remedy for a class whose labels too few chunkservers have.
pub const LABELS_REMEDY: &str = "give a chunkserver these labels (LABELS under its `chunkserver` \
                                 in the inventory, then `mfsctl provision`), or the files another \
                                 class (`mfsctl class set`)";

fn join_names(servers: &[&ChunkserverInfo], name: NameChunkserver) -> String {
    Vec::from_iter(servers.iter().map(|server| name(server))).join(", ")
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::ArchiveRule;

    use super::*;
    use crate::health::testing::healthy_master_report;

    fn class(placement: &str) -> StorageClass {
        StorageClass::new("c", ChunkPlacement::parse(placement).unwrap())
    }

    /// Returns the summary, the description and the remedy on three chunkservers after `change`.
    fn explain(class: &StorageClass, change: fn(&mut [ChunkserverInfo])) -> Option<[String; 3]> {
        let mut servers = healthy_master_report().chunkservers;
        change(&mut servers);

        let name = |server: &ChunkserverInfo| format!("cs{}", server.id);
        let shortfall = find_shortfall(class, &servers)?;
        Some([shortfall.summary(), shortfall.describe(&name), shortfall.remedy(&name)])
    }

    #[test]
    fn a_chunkserver_without_a_disk_matters_only_if_the_class_needs_it() {
        assert_eq!(explain(&class("2"), |servers| servers[2].total = 0), None);

        let [summary, text, remedy] = explain(&class("3"), |servers| servers[2].total = 0).unwrap();
        assert_eq!(summary, "1 without a usable disk");
        assert!(text.ends_with("but cs3 is without a usable disk"), "{text}");
        assert!(remedy.starts_with("give cs3 a working disk"), "{remedy}");
    }

    #[test]
    fn a_full_cluster_does_not_have_too_few_chunkservers() {
        let [_, text, remedy] = explain(&class("2"), |servers| {
            servers.iter_mut().for_each(|server| server.used = server.total);
            servers[0].connected = false;
        })
        .unwrap();

        assert!(text.ends_with("but cs1 is offline and cs2, cs3 are full"), "{text}");
        assert_eq!(remedy, "bring cs1 back; free up space on cs2, cs3, or add a disk");
    }

    #[test]
    fn erasure_coding_in_the_archive_needs_its_own_chunkservers() {
        let placement = ChunkPlacement::parse("EC4+1").unwrap();
        let archive = Some(ArchiveRule { placement, after_hours: 0 });

        let [summary, text, _] = explain(&StorageClass { archive, ..class("2") }, |_| {}).unwrap();

        assert_eq!(summary, "too few for EC4+1");
        assert_eq!(
            text,
            "archived files of class c need 6 chunkservers for EC4+1, but the cluster has 3"
        );
    }

    #[test]
    fn a_chunkserver_that_is_being_removed_does_not_count() {
        let [summary, ..] = explain(&class("3"), |servers| {
            (servers[0].total, servers[0].removal_total) = (0, 100);
        })
        .unwrap();

        assert_eq!(summary, "too few");
    }

    #[test]
    fn missing_labels_are_a_cause_of_their_own() {
        assert_eq!(explain(&class("Q,*"), |_| {}).unwrap()[0], "labels missing");
    }
}
