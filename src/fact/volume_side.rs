//! Parses the output of `mfs-ha side`, which describes one master's copy of the replicated volume
//! without changing it. The entry point is [`parse_volume_side`].

use std::collections::BTreeMap;

use serde::Serialize;

use super::FactError;

const NAME: &str = "mfs-ha side";

/// One master's side of the replicated volume: its DRBD state and the metadata on it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeSide {
    pub node: String,
    pub role: String,
    /// DRBD's connection state.
    pub connection: String,
    /// This side's disk state.
    pub disk: String,
    /// The peer's disk state as this side knows it.
    pub peer_disk: String,
    pub mounted: bool,
    /// Whether mfsmaster listens.
    pub listening: bool,
    /// Whether the virtual address is here.
    pub vip: bool,
    /// Reason of a hold in force; empty when there is none.
    pub hold: String,
    /// Whether this node holds the witnesses' votes.
    pub holds_votes: bool,
    /// The generation identifiers, if DRBD reports them.
    pub generation: Option<GenerationIds>,
    /// The kernel's messages about refused connections, oldest first.
    pub kernel_log: Vec<String>,
    /// How the data was read, as text for the operator.
    pub read_method: String,
    /// The token that this side's mounts present, or `-` before its first rewind. `None` if it is
    /// not known.
    pub mount_token: Option<String>,
    /// Why the data could not be read.
    pub read_error: Option<String>,
    /// The KiB needed to save this side's metadata on the node, and the KiB that are free for it.
    pub save_space_kib: Option<(u64, u64)>,
    /// Metadata files, the first the one in use.
    pub metadata: Vec<MetadataFileSummary>,
    /// The newest changes of its changelogs, by id.
    pub changes: BTreeMap<u64, ChangelogEntry>,
}

/// DRBD's generation identifiers (8.4 and 9: `drbdadm get-gi`; DRBD user's guide, "Generation
/// identifiers").
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GenerationIds {
    /// The data's current generation, which is renewed when a Primary continues without its peer.
    pub current: u64,
    /// The generation at which the peer was lost; 0 when none is missing.
    pub bitmap: u64,
    /// Older ones.
    pub history: Vec<u64>,
}

/// The name of a metadata file, with the version and file system id from its header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct MetadataFileSummary {
    pub name: String,
    /// The id of the next change; `None` if the file is incomplete.
    pub version: Option<u64>,
    /// The file system's id; `None` if the file is new or incomplete.
    pub id: Option<String>,
}

/// One line of a changelog: `ID: EPOCH|OPERATION(…)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangelogEntry {
    /// When, seconds since 1970.
    pub time: u64,
    /// The operation's name.
    pub operation: String,
    /// The whole rest of the line, to compare.
    pub line: String,
}

impl GenerationIds {
    /// Parses `A:B:C:D` as DRBD prints it, or returns `None` if it is malformed. The lowest bit of
    /// each identifier is cleared, because it records whether the node is Primary and is not part
    /// of the generation (`drbd_int.h`).
    pub fn parse(text: &str) -> Option<Self> {
        let mut all =
            text.split(':').take(4).map(|hex| u64::from_str_radix(hex, 16).map(|id| id & !1));
        let current = all.next()?.ok()?;
        let bitmap = all.next()?.ok()?;
        let history = all.collect::<Result<Vec<u64>, _>>().ok()?;
        Some(Self { current, bitmap, history: history.into_iter().filter(|id| *id != 0).collect() })
    }

    /// Returns whether DRBD's metadata was just created, and so says nothing about the data.
    pub fn is_just_created(&self) -> bool {
        const UUID_JUST_CREATED: u64 = 4;
        self.current == UUID_JUST_CREATED
    }
}

impl ChangelogEntry {
    /// Parses a changelog line into its id and entry. Returns `None` for a torn line.
    pub fn parse(line: &str) -> Option<(u64, Self)> {
        let (id, rest) = line.split_once(": ")?;
        let (time, operation) = rest.split_once('|')?;
        let name = operation.split_once('(')?.0;
        Some((
            id.parse().ok()?,
            Self { time: time.parse().ok()?, operation: name.to_owned(), line: rest.to_owned() },
        ))
    }
}

impl VolumeSide {
    /// Returns a side about which nothing is known, for the given `reason`.
    pub fn unread(node: &str, reason: String) -> Self {
        let unknown = || "unknown".to_owned();
        Self {
            node: node.to_owned(),
            role: unknown(),
            connection: unknown(),
            disk: unknown(),
            read_error: Some(reason),
            ..Self::default()
        }
    }

    /// Returns whether both sides have the change `id`, and it is the same. The last line of a
    /// changelog may be incomplete.
    pub fn shares_change(&self, other: &Self, id: u64) -> bool {
        let (Some(own), Some(others)) = (self.changes.get(&id), other.changes.get(&id)) else {
            return false;
        };
        let is_torn_copy = |side: &Self, torn: &ChangelogEntry, whole: &ChangelogEntry| {
            side.changes.keys().next_back() == Some(&id)
                && whole.line.starts_with(torn.line.trim_end_matches('\0'))
        };
        own.line == others.line
            || is_torn_copy(self, own, others)
            || is_torn_copy(other, others, own)
    }

    /// Returns the id of the next change according to the metadata files and changelogs together,
    /// or `None` if there are neither.
    pub fn version(&self) -> Option<u64> {
        let saved = self.metadata.iter().filter_map(|m| m.version).max();
        let logged = self.changes.keys().next_back().map(|id| id + 1);
        saved.max(logged)
    }

    /// Returns whether the data could be read and includes a complete metadata file.
    pub fn has_complete_metadata(&self) -> bool {
        self.read_error.is_none() && self.metadata.iter().any(|m| m.version.is_some())
    }

    /// Returns the file system's id from the first metadata file that has one.
    pub fn filesystem_id(&self) -> Option<&str> {
        self.metadata.iter().find_map(|m| m.id.as_deref())
    }
}

/// Parses the output of `mfs-ha side`. Fails if a required key is missing.
pub fn parse_volume_side(output: &str) -> Result<VolumeSide, FactError> {
    let (head, changes) = output.split_once("@changes\n").unwrap_or((output, ""));
    let mut keys: BTreeMap<&str, &str> = BTreeMap::new();
    let mut side = VolumeSide {
        read_error: Some("the node did not report its data".to_owned()),
        ..VolumeSide::default()
    };
    for line in head.lines().filter(|l| !l.is_empty()) {
        let (key, value) =
            line.split_once('=').ok_or_else(|| FactError::new(NAME, "key=value", line))?;
        match key {
            "kernel" => side.kernel_log.push(value.to_owned()),
            "metadata" => side.metadata.push(
                parse_metadata_summary(value)
                    .ok_or_else(|| FactError::new(NAME, "name, version and id", line))?,
            ),
            "mount_token" => side.mount_token = Some(value.to_owned()),
            "room" => {
                side.save_space_kib = Some(
                    parse_needed_and_free(value)
                        .ok_or_else(|| FactError::new(NAME, "KiB needed and KiB free", line))?,
                )
            }
            "read" => {
                side.read_method = value.to_owned();
                side.read_error = None;
            }
            _ => {
                keys.insert(key, value);
            }
        }
    }

    let mut changes: Vec<&str> = changes.lines().collect();
    // If reading failed at the end, the reason follows the changes.
    if let Some(reason) = changes.last().and_then(|l| l.strip_prefix("unread=")) {
        side.read_error = Some(reason.to_owned());
        changes.pop();
    }
    if let Some(reason) = keys.get("unread") {
        side.read_error = Some((*reason).to_owned());
    }

    side.changes = changes.into_iter().filter_map(ChangelogEntry::parse).collect();
    let required = |key: &str| {
        keys.get(key)
            .map(|v| (*v).to_owned())
            .ok_or_else(|| FactError::new(NAME, &format!("the key {key}"), head))
    };
    let is_yes = |key: &str| required(key).map(|v| v == "yes");
    side.node = required("node")?;
    side.role = required("role")?;
    side.connection = required("connection")?;
    side.disk = required("disk")?;
    side.peer_disk = required("peer_disk")?;
    (side.mounted, side.listening, side.vip) =
        (is_yes("mounted")?, is_yes("listening")?, is_yes("vip")?);
    side.hold = required("hold")?;
    side.holds_votes = is_yes("holding")?;
    side.generation = GenerationIds::parse(&required("generation")?);
    Ok(side)
}

/// Parses the output of `mfs-ha image-space` into the KiB needed and the KiB free.
pub fn parse_image_space(output: &str) -> Result<(u64, u64), FactError> {
    output
        .trim_end()
        .strip_prefix("room=")
        .and_then(parse_needed_and_free)
        .ok_or_else(|| FactError::new("mfs-ha image-space", "KiB needed and KiB free", output))
}

/// Parses `NEEDED FREE`, two amounts in KiB.
fn parse_needed_and_free(value: &str) -> Option<(u64, u64)> {
    let (need, free) = value.split_once(' ')?;
    Some((need.parse().ok()?, free.parse().ok()?))
}

/// Parses `NAME VERSION ID`, where `-` stands for an unknown version or id.
fn parse_metadata_summary(value: &str) -> Option<MetadataFileSummary> {
    let mut fields = value.split(' ');
    let name = fields.next()?;
    let version = fields.next()?;
    let id = fields.next()?;
    let version = if version == "-" { None } else { Some(version.parse().ok()?) };
    Some(MetadataFileSummary {
        name: name.to_owned(),
        version,
        id: (id != "-").then(|| id.to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "node=m2\n\
                        time=1700000000\n\
                        role=Secondary\n\
                        connection=StandAlone\n\
                        disk=UpToDate\n\
                        peer_role=Unknown\n\
                        peer_disk=DUnknown\n\
                        mounted=no\n\
                        listening=no\n\
                        vip=no\n\
                        hold=\n\
                        holding=yes\n\
                        generation=8E7B13C2A0F6AF8B:0D0A4B3E5C6F7A80:0000000000000004:0000000000000000\n\
                        kernel=[ 12.3] block drbd0: Split-Brain detected but unresolved, dropping \
                        connection!\n";

    #[test]
    fn parses_a_side_with_its_changes() {
        let side = parse_volume_side(&format!(
            "{HEAD}read=a snapshot of the volume\n\
             room=70000 3000000\n\
             metadata=metadata.mfs 19 00000000672f\n\
             metadata=metadata.mfs.back - -\n\
             @changes\n\
             17: 1699999990|CREATE(1,a,f)\n\
             18: 1699999991|AMTIME(1,2)\n\
             19: 16999"
        ))
        .unwrap();

        assert_eq!(
            (side.read_method.as_str(), &side.read_error),
            ("a snapshot of the volume", &None)
        );
        assert_eq!(
            (side.version(), side.filesystem_id(), side.changes.len()),
            (Some(19), Some("00000000672f"), 2)
        );
        assert_eq!(
            (side.changes[&17].operation.as_str(), side.save_space_kib),
            ("CREATE", Some((70_000, 3_000_000)))
        );

        let generation = side.generation.unwrap();
        assert_eq!((generation.current, generation.history.len()), (0x8E7B_13C2_A0F6_AF8A, 1));
        assert_eq!(side.kernel_log.len(), 1);
    }

    #[test]
    fn read_error_is_reported() {
        assert_eq!(
            parse_volume_side(&format!("{HEAD}unread=no room\n")).unwrap().read_error.as_deref(),
            Some("no room")
        );
        let late = parse_volume_side(&format!(
            "{HEAD}read=x\n\
             @changes\n\
             17: 1|A()\n\
             unread=it became Connected while it was read\n"
        ))
        .unwrap();
        assert_eq!(late.read_error.as_deref(), Some("it became Connected while it was read"));
        assert!(parse_volume_side("node=m2\n").unwrap_err().to_string().contains("the key role"));
    }

    #[test]
    fn no_generation_without_metadata() {
        assert_eq!(GenerationIds::parse(""), None);
        assert_eq!(GenerationIds::parse("zz:0:0:0"), None);
    }
}
