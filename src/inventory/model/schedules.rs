//! The `jobs` section of the inventory: scheduled backups, checks and snapshots. See
//! [`JobSchedules`].

use jobs::{Retention, Schedule};
use node_files::scheduler::BACKUP_DIR;

use super::*;
use crate::inventory::keys::SectionSchema;
use crate::inventory::value::schedule::parse_schedule;
use crate::inventory::value::{ParsedValue, ValueError, ValueErrorKind, ValueResult};

const DEFAULT_JOBS_PORT: u16 = 9480;
const MAX_KEPT_COPIES: u16 = 1000;
/// Leaves room for the suffix of a snapshot's name within MooseFS's limit of 255 bytes.
const MAX_SNAPSHOT_NAME_BYTES: usize = 230;
const DEFAULT_BACKUP_RETENTION: Retention =
    Retention { last: 0, hourly: 24, daily: 7, weekly: 4, monthly: 0, yearly: 0 };
const RETENTION_EXAMPLE: &str = "write for example `keep: {hourly: 24, daily: 7, weekly: 4}`";

/// The jobs that the nodes run by themselves.
#[derive(Debug, Clone, Serialize)]
pub struct JobSchedules {
    pub backup: Option<BackupSchedule>,
    /// Whether the operator makes backups in another way.
    pub external_backups: bool,
    pub verify: Option<VerifySchedule>,
    pub snapshots: Vec<SnapshotSchedule>,
    pub port: u16,
}

/// Where and when the metadata are backed up.
#[derive(Debug, Clone, Serialize)]
pub struct BackupSchedule {
    /// Empty until the inventory is resolved.
    pub nodes: Vec<String>,
    #[serde(skip)]
    pub written_nodes: Option<Vec<Located<String>>>,
    pub directory: String,
    #[serde(skip)]
    pub directory_at: SourcePosition,
    pub schedule: Schedule,
    #[serde(serialize_with = "serialize_retention")]
    pub keep: Retention,
    /// A shell command, which may contain credentials.
    pub after: Option<Secret>,
    #[serde(serialize_with = "serialize_optional_schedule")]
    pub test_restore: Option<Schedule>,
}

/// When DRBD compares both copies of the metadata volume.
#[derive(Debug, Clone, Serialize)]
pub struct VerifySchedule {
    pub schedule: Schedule,
    pub rate: TransferRate,
}

/// When snapshots of a directory are made.
#[derive(Debug, Clone, Serialize)]
pub struct SnapshotSchedule {
    #[serde(skip)]
    pub at: SourcePosition,
    /// The directory, also if the inventory names a tenant.
    pub path: String,
    pub schedule: Schedule,
    #[serde(serialize_with = "serialize_retention")]
    pub keep: Retention,
    /// A shell command that copies each new snapshot. It may contain credentials.
    pub after: Option<Secret>,
    /// The node that runs `after`. `None` without that command, and until the inventory is resolved.
    pub after_node: Option<String>,
    #[serde(skip)]
    pub written_after_node: Option<Located<String>>,
}

impl JobSchedules {
    /// Reads the `jobs` section. `saves_hourly` says whether mfsmaster saves its metadata as often as
    /// scheduled backups need.
    pub fn read(f: &mut FieldReader<'_, '_>, tenants: &[RawTenant], saves_hourly: bool) -> Self {
        let backup = f
            .key(
                "backup",
                "metadata backups on the nodes: a schedule, or a mapping; default hourly",
            )
            .section_or_shorthand(("backup", Some("schedule")), BackupSchedule::read);
        let verify = f
            .key(
                "verify",
                "DRBD's online verification of the metadata volume: a schedule, or a mapping; \
                 default monthly",
            )
            .section_or_shorthand(("verify", Some("schedule")), VerifySchedule::read);

        let snapshots = f.key("snapshots", "snapshots of directories or tenants").list(
            ("snapshot", None),
            "a snapshot",
            |f| SnapshotSchedule::read(f, tenants),
        );
        let external_backups = f
            .key(
                "external_backups",
                "you back up the metadata in another way, so an omitted `backup` is off; default false",
            )
            .bool()
            .unwrap_or(false);
        let has_backups = f.get("backup").is_some() || (saves_hourly && !external_backups);

        Self {
            backup: if has_backups { backup } else { None },
            external_backups,
            verify,
            snapshots: snapshots.unwrap_or_default(),
            port: f
                .key("port", "port on which the masters read the results of jobs; default 9480")
                .port()
                .unwrap_or(DEFAULT_JOBS_PORT),
        }
    }
}

impl BackupSchedule {
    /// Returns `None` if the backups are turned off.
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let schedule = f
            .key("schedule", "when backups are made, in the node's local time; default hourly")
            .schedule_or_never(Schedule::HOURLY);
        let written_nodes = f
            .key(
                "nodes",
                "nodes that each create and store backups; default: both masters and the first two \
                 other servers",
            )
            .text_list();

        if written_nodes.as_ref().is_some_and(Vec::is_empty) {
            f.reader.error(
                f.position_of("nodes"),
                "no node stores the backups",
                "write `nodes: [NODE, NODE]`, or remove the key",
            );
        }

        let directory = f
            .key("directory", "backup directory on each backup node; default /var/backups/mfs")
            .text(rule::validate_backup_path);
        let keep = f
            .key("keep", "which backups each node keeps; default 24 hourly, 7 daily and 4 weekly")
            .retention(schedule.unwrap_or(Schedule::HOURLY));

        let after = f
            .key(
                "after",
                "shell command that runs after each backup, with the backup's directory in the \
                 variable MFS_BACKUP",
            )
            .shell_command();
        let test_restore = f
            .key(
                "test_restore",
                "when a backup is restored as a test, and all checksums are verified; default \
                 weekly",
            )
            .schedule_or_never(Schedule::WEEKLY);

        Some(Self {
            nodes: Vec::new(),
            written_nodes,
            directory: directory.unwrap_or_else(|| BACKUP_DIR.to_owned()),
            directory_at: f.position_of("directory"),
            schedule: schedule?,
            keep: keep.unwrap_or(DEFAULT_BACKUP_RETENTION),
            after,
            test_restore,
        })
    }
}

impl VerifySchedule {
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let schedule = f
            .key("schedule", "when the volume is verified; default monthly")
            .schedule_or_never(Schedule::MONTHLY);
        let rate = f
            .key("rate", "maximum average rate of a verification; default 10MiB per second")
            .read_with(ValueShape::Rate, |reader, tree, label| {
                Some(reader.read_value(tree, label, TransferRate::parse)?.value)
            });
        Some(Self { schedule: schedule?, rate: rate.unwrap_or_else(|| TransferRate::from_mib(10)) })
    }
}

impl SnapshotSchedule {
    fn read(f: &mut FieldReader<'_, '_>, tenants: &[RawTenant]) -> Option<Self> {
        let path = f.key("path", "directory in the file system").text(validate_snapshot_path);
        let tenant_directory = f.key("tenant", "name of a tenant, instead of a path").read_with(
            ValueShape::Text,
            |reader, tree, label| {
                let name = reader.read_text(tree, label)?.value;
                let found = tenants.iter().find(|raw| raw.tenant.name == name);
                if found.is_none() {
                    reader.error(
                        tree.at,
                        format!("there is no tenant {name:?}"),
                        "name one from `tenants`, or a directory as in `path: /projects`",
                    );
                }
                found.map(|raw| raw.tenant.folder.clone())
            },
        );

        if f.get("path").is_some() == f.get("tenant").is_some() {
            let example = "write for example `{path: /projects, schedule: daily, keep: {daily: \
                           7}}`";
            f.reader.error(f.at, "a snapshot needs either `path` or `tenant`", example);
        }

        let schedule = f
            .required_key("schedule", "when snapshots are made, e.g. hourly")
            .read_with(ValueShape::Schedule, read_schedule);
        let keep = f
            .required_key("keep", "which snapshots are kept, e.g. {daily: 7}")
            .retention(schedule.unwrap_or(Schedule::WEEKLY));

        let after = f
            .key(
                "after",
                "shell command that copies each new snapshot, which it sees read-only in the \
                 directory MFS_SNAPSHOT",
            )
            .shell_command();
        let written_after_node = f
            .key(
                "after_node",
                "node that runs `after`; default: the first server that is no master",
            )
            .located_text(rule::validate_node_name);
        if written_after_node.is_some() && f.get("after").is_none() {
            f.reader.error(
                f.position_of("after_node"),
                "`after_node` has no command to run",
                "add `after: COMMAND`, or remove the key",
            );
        }

        Some(Self {
            at: f.at,
            path: path.or(tenant_directory)?,
            schedule: schedule?,
            keep: keep?,
            after,
            after_node: None,
            written_after_node,
        })
    }
}

/// Accepts any characters but control characters, because the path appears in no command and no
/// configuration file of MooseFS.
fn validate_snapshot_path(text: &str) -> rule::ValidationResult {
    let is_valid_name = |name: &str| {
        !matches!(name, "" | "." | ".." | ".snapshots") && name.len() <= MAX_SNAPSHOT_NAME_BYTES
    };
    let is_valid = text.len() <= 1000
        && !text.contains(char::is_control)
        && text.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_valid_name));
    if is_valid {
        Ok(())
    } else {
        Err("use an absolute path below /, such as /projects, without `..`, `.snapshots`, `//` or \
             a final `/`")
    }
}

impl KeyReader<'_, '_, '_> {
    /// Reads a schedule. Returns `None` for `never` or no, and `default` for yes or a missing key.
    fn schedule_or_never(self, default: Schedule) -> Option<Schedule> {
        let shapes = vec![ValueShape::Schedule, ValueShape::OneOf(&["never"]), ValueShape::Bool];
        let written = self.read_with(ValueShape::AnyOf(shapes), |reader, tree, label| {
            match as_yes_or_no(tree) {
                Some(is_wanted) => Some(is_wanted.then_some(default)),
                None if tree.untagged_text() == Some("never") => Some(None),
                None => read_schedule(reader, tree, label).map(Some),
            }
        });
        written.unwrap_or(Some(default))
    }

    /// Reads which copies of a job with this schedule are kept.
    fn retention(self, schedule: Schedule) -> Option<Retention> {
        let shape = |section: SectionSchema| {
            let count = ValueShape::Int(1, MAX_KEPT_COPIES.into());
            ValueShape::AnyOf(vec![count, ValueShape::Duration, ValueShape::Section(section)])
        };
        self.section_with_shape(("keep", Some("last")), shape, |f| read_retention(f, schedule))
    }
}

fn read_schedule(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<Schedule> {
    Some(reader.read_value(tree, label, parse_schedule)?.value)
}

fn serialize_optional_schedule<S: serde::Serializer>(
    schedule: &Option<Schedule>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&schedule.map_or_else(|| "never".to_owned(), String::from))
}

/// Writes every count, including those that the nodes' files omit while they are zero.
fn serialize_retention<S: serde::Serializer>(
    keep: &Retention,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let Retention { last, hourly, daily, weekly, monthly, yearly } = *keep;
    let names = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];
    serializer.collect_map(names.into_iter().zip([last, hourly, daily, weekly, monthly, yearly]))
}

/// Reads a `keep` mapping. Returns `None` if it is absent or invalid.
fn read_retention(f: &mut FieldReader<'_, '_>, schedule: Schedule) -> Option<Retention> {
    let errors_before = f.reader.diagnostics.error_count();
    let count_shape = || ValueShape::Int(0, MAX_KEPT_COPIES.into());
    let last = f
        .key("last", "number of most recent backups or snapshots to keep, or the time they cover")
        .read_with(
            ValueShape::AnyOf(vec![count_shape(), ValueShape::Duration]),
            |reader, tree, label| reader.read_value(tree, label, |text| parse_last(text, schedule)),
        );

    let mut read = |key, about| f.key(key, about).read_with(count_shape(), read_count).unwrap_or(0);
    let retention = Retention {
        last: last.map_or(0, |last| last.value),
        hourly: read(
            "hourly",
            "number of hourly backups or snapshots to keep (the last of each hour)",
        ),
        daily: read("daily", "number of daily backups or snapshots to keep (the last of each day)"),
        weekly: read(
            "weekly",
            "number of weekly backups or snapshots to keep (the last of each week)",
        ),
        monthly: read(
            "monthly",
            "number of monthly backups or snapshots to keep (the last of each month)",
        ),
        yearly: read(
            "yearly",
            "number of yearly backups or snapshots to keep (the last of each year)",
        ),
    };

    if retention != Retention::default() {
        return Some(retention);
    }
    if f.reader.diagnostics.error_count() == errors_before {
        f.reader.error(f.at, "`keep` keeps nothing", RETENTION_EXAMPLE);
    }
    None
}

/// Parses a number of copies, or a duration, for which it returns as many copies as `schedule`
/// makes in that time. An outage therefore expires nothing.
fn parse_last(text: &str, schedule: Schedule) -> ValueResult<usize> {
    let count = match text.parse::<i64>() {
        Ok(count) => usize::try_from(count).ok(),
        Err(_) => {
            let seconds = parse_retention_time(text)?.as_secs().try_into().unwrap_or(i64::MAX);
            schedule.most_runs_within(seconds, MAX_KEPT_COPIES.into())
        }
    };

    count
        .filter(|count| *count <= usize::from(MAX_KEPT_COPIES))
        .map(ParsedValue::without_warning)
        .ok_or_else(|| {
            let hint = format!("the limit is {MAX_KEPT_COPIES} copies: {RETENTION_EXAMPLE}");
            ValueError::new(ValueErrorKind::OutOfRange, hint)
        })
}

/// Parses the time that the kept copies cover. `6m` is refused, because it is six months in restic.
fn parse_retention_time(text: &str) -> Result<Duration, ValueError> {
    if let Some(count) = text
        .strip_suffix(['m', 'M'])
        .and_then(|count| count.parse::<u8>().ok())
        .filter(|count| *count > 0)
    {
        let hint =
            format!("write `keep: {{monthly: {count}}}` for months, or {count}min for minutes");
        return Err(ValueError::new(ValueErrorKind::Ambiguous, hint));
    }
    duration::parse_duration(text).ok_or_else(|| {
        ValueError::new(ValueErrorKind::Malformed("a number or a duration"), RETENTION_EXAMPLE)
    })
}

fn read_count(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<usize> {
    let count = tree
        .untagged_text()
        .and_then(|text| text.parse::<u16>().ok())
        .filter(|count| *count <= MAX_KEPT_COPIES);
    if count.is_none() {
        reader.error(
            tree.at,
            format!("{label} must be a number from 0 to {MAX_KEPT_COPIES}"),
            RETENTION_EXAMPLE,
        );
    }
    count.map(usize::from)
}
