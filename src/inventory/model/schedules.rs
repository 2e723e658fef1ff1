//! The `jobs` section of the inventory: scheduled backups, checks and snapshots. See
//! [`JobSchedules`].

use jobs::{Retention, Schedule};

use super::*;

pub const DEFAULT_JOBS_PORT: u16 = 9480;
const MAX_KEPT_COPIES: i64 = 1000;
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
    /// In DRBD's notation.
    pub rate: String,
}

/// When snapshots of a directory are made.
#[derive(Debug, Clone, Serialize)]
pub struct SnapshotSchedule {
    #[serde(skip)]
    pub at: SourcePosition,
    /// The directory, also if the inventory names a tenant.
    pub path: String,
    pub schedule: Schedule,
    pub keep: Retention,
}

impl JobSchedules {
    /// Reads the `jobs` section.
    pub fn read(f: &mut FieldReader<'_, '_>, tenants: &[RawTenant]) -> Self {
        let backup = f
            .key("backup", "metadata backups on the nodes: a schedule, or a mapping")
            .warn_if_empty("no backup is created")
            .section_or_shorthand(("backup", Some("schedule")), BackupSchedule::read);
        let verify = f
            .key(
                "verify",
                "DRBD's online verification of the metadata volume: a schedule, or a mapping",
            )
            .warn_if_empty("the volume is not verified")
            .section_or_shorthand(("verify", Some("schedule")), VerifySchedule::read);

        let snapshots = f.key("snapshots", "snapshots of directories or tenants").list(
            ("snapshot", None),
            "a snapshot",
            |f| SnapshotSchedule::read(f, tenants),
        );
        Self {
            backup: f.get("backup").map(|_| backup),
            external_backups: f
                .key("external_backups", "you back up the metadata in another way; default false")
                .bool()
                .unwrap_or(false),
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
    fn read(f: &mut FieldReader<'_, '_>) -> Self {
        let schedule = f
            .key(
                "schedule",
                "backup schedule, in the node's local time: hourly (default), `every 6h`, `daily \
                 02:30`, `weekly sun 02:30`",
            )
            .read_with(ValueShape::Text, read_schedule);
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
                "write for example `nodes: [node1, node3]`, or remove the key",
            );
        }

        let directory = f
            .key("directory", "backup directory on each backup node; default /var/backups/mfs")
            .text(rule::validate_mount_path);
        let keep = f
            .key(
                "keep",
                "how many backups each node keeps; default 24 hourly, 7 daily and 4 weekly",
            )
            .section_or_shorthand(("keep", Some("last")), read_retention);

        let after = f
            .key(
                "after",
                "shell command that runs after each backup, with the backup's directory in the \
                 variable MFS_BACKUP",
            )
            .secret(rule::validate_shell_command);
        let test_restore = f
            .key(
                "test_restore",
                "schedule for a test restore and a verification of all checksums, or never; \
                 default weekly",
            )
            .read_with(ValueShape::Text, |reader, tree, label| {
                Some(if tree.untagged_text() == Some("never") {
                    None
                } else {
                    read_schedule(reader, tree, label)
                })
            });

        Self {
            nodes: Vec::new(),
            written_nodes,
            directory: directory.unwrap_or_else(|| "/var/backups/mfs".to_owned()),
            directory_at: f.position_of("directory"),
            schedule: schedule.unwrap_or(Schedule::HOURLY),
            keep: keep.unwrap_or(DEFAULT_BACKUP_RETENTION),
            after,
            test_restore: test_restore.unwrap_or(Some(Schedule::WEEKLY)),
        }
    }
}

impl VerifySchedule {
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let schedule = f
            .required_key("schedule", "verification schedule, e.g. monthly or `monthly 15 02:30`")
            .read_with(ValueShape::Text, read_schedule);
        let rate = f
            .key("rate", "maximum average verification rate, in bytes per second; default 10M")
            .text(rule::validate_drbd_rate);
        Some(Self { schedule: schedule?, rate: rate.unwrap_or_else(|| "10M".to_owned()) })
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
            .required_key("schedule", "snapshot schedule, e.g. hourly or `daily 02:30`")
            .read_with(ValueShape::Text, read_schedule);
        let keep = f
            .required_key("keep", "how many snapshots are kept, e.g. {daily: 7}")
            .section_or_shorthand(("keep", Some("last")), read_retention);
        Some(Self { at: f.at, path: path.or(tenant_directory)?, schedule: schedule?, keep: keep? })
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

fn read_schedule(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<Schedule> {
    let text = reader.read_text(tree, label)?;
    text.value
        .parse()
        .map_err(|advice: &str| {
            reader.error(text.at, format!("{:?} is not a schedule", text.value), advice)
        })
        .ok()
}

fn serialize_optional_schedule<S: serde::Serializer>(
    schedule: &Option<Schedule>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&schedule.map_or_else(|| "never".to_owned(), String::from))
}

/// Reads a `keep` mapping. Returns `None` if it is absent or invalid.
fn read_retention(f: &mut FieldReader<'_, '_>) -> Option<Retention> {
    let errors_before = f.reader.diagnostics.error_count();
    let mut read = |key, about| {
        f.key(key, about).read_with(ValueShape::Int(0, MAX_KEPT_COPIES), read_count).unwrap_or(0)
    };
    let retention = Retention {
        last: read("last", "number of most recent backups or snapshots to keep"),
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

fn read_count(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<usize> {
    let count = tree
        .untagged_text()
        .and_then(|text| text.parse::<u16>().ok())
        .filter(|count| i64::from(*count) <= MAX_KEPT_COPIES);
    if count.is_none() {
        reader.error(
            tree.at,
            format!("{label} must be a number from 0 to {MAX_KEPT_COPIES}"),
            RETENTION_EXAMPLE,
        );
    }
    count.map(usize::from)
}
