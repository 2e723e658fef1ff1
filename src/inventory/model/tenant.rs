//! The `tenants` section of the inventory. See [`Tenant`].

use super::*;
use crate::inventory::model::share::default_export_options;
use crate::inventory::stored_secret::SecretKind;

/// A business or team with its own directory, export and mounts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Tenant {
    pub name: String,
    pub folder: String,
    pub owner: Option<String>,
    #[serde(serialize_with = "serialize_octal")]
    pub mode: u32,
    /// Whether the inventory gives no mode. The default then applies only to a new directory, and
    /// an existing one keeps its mode.
    #[serde(skip)]
    pub keeps_mode: bool,
    pub goal: Option<u8>,
    pub class: Option<String>,
    /// Seconds.
    pub trashtime: Option<u32>,
    /// Bytes.
    pub quota: Option<u64>,
    pub clients: Vec<String>,
    pub mount: String,
}

/// A tenant as it is written, with the export and the mount that are derived from it.
#[derive(Debug)]
pub struct RawTenant {
    pub at: SourcePosition,
    pub tenant: Tenant,
    /// Its line of mfsexports.cfg.
    pub export: ExportRule,
    pub clients: Vec<Located<String>>,
    /// The mount that each of the clients gets.
    pub mount: Located<ClientMount>,
}

/// The space that mfsmaster requires below a hard size quota before it allows a chunk to be
/// written. Measured on 3.0.117: a write of five bytes is refused under a quota of 8 MiB, and a
/// file of one block counts as 65,536 bytes plus a header of 8,192.
const CHUNK_WITH_HEADER_BYTES: u64 = 67_117_056;

impl RawTenant {
    /// Reads one entry of `tenants` and derives its export and mount. Returns `None` if the name is
    /// missing or invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let name = f.required_key("name", "name of the tenant").text(rule::validate_plain_name);
        let folder = Self::read_folder(f);
        let owner = f
            .key("owner", "owner of the directory, `user:group` or `uid:gid`")
            .text(rule::validate_owner);
        let mode = f
            .key(
                "mode",
                "permissions of the directory, in octal; default 0770, or the current permissions \
                 if the directory exists",
            )
            .read_with(
                ValueShape::AnyOf(vec![ValueShape::Text, ValueShape::Int(0, 7777)]),
                read_permissions,
            );

        let network = share::read_network(
            f,
            "addresses that may mount the directory; default: the nodes that mount it, or else all \
             machines of the inventory",
        );
        let password = f
            .key("password", "password of the tenant's export, or `md5 DIGEST`")
            .warn_if_empty("clients need no password")
            .cluster_secret(SecretKind::TenantPassword, rule::validate_export_password);
        let options = f
            .key(
                "options",
                "options of the tenant's export; default rw,alldirs,maproot=0,disable=seteattr",
            )
            .read_with(ValueShape::text_or_list(), share::read_export_options);
        let goal = f
            .key(
                "goal",
                "number of replicas of each chunk of new files; default: inherited from the parent \
                 directory",
            )
            .int(1, 9);
        let class = Self::read_class(f, goal.is_some());

        let trashtime = f
            .key(
                "trashtime",
                "how long deleted files stay in the trash, e.g. 7d; default: inherited from the \
                 parent directory",
            )
            .read_with(ValueShape::duration(duration::LONG_TERM), read_trashtime);
        let quota = Self::read_quota(f);

        let clients = f
            .key("clients", "client nodes that mount the directory")
            .text_list()
            .unwrap_or_default();
        let mount = f
            .key("mount", "mount point on the tenant's clients; default /mnt/NAME")
            .located_text(rule::validate_tenant_mount_path);
        let form = MountForm::read(f);

        let name = name?;
        let folder = folder.map_or_else(|| format!("/{name}"), |f| f.value);
        let point =
            mount.unwrap_or_else(|| Located::new(format!("/mnt/{name}"), f.position_of("name")));
        let mount = ClientMount {
            folder: folder.clone(),
            password: password.clone(),
            form,
            ..ClientMount::with_defaults(point.value.clone())
        };

        let options = options.unwrap_or_else(|| default_export_options(&folder));
        let tenant = Tenant {
            name,
            folder: folder.clone(),
            owner,
            mode: mode.unwrap_or(0o770),
            keeps_mode: mode.is_none(),
            goal,
            class: class.map(|c| c.value),
            trashtime,
            quota: quota.map(|q| q.value),
            clients: clients.iter().map(|c| c.value.clone()).collect(),
            mount: point.value,
        };
        let export = ExportRule::new(network, folder, options, password);
        Some(Self { at: f.at, export, clients, mount: Located::new(mount, point.at), tenant })
    }

    /// Reads the key `folder`, which must not be the root.
    fn read_folder(f: &mut FieldReader<'_, '_>) -> Option<Located<String>> {
        let folder = f
            .key("folder", "the tenant's directory in MooseFS; default /NAME")
            .located_text(rule::validate_tenant_folder);
        if let Some(folder) = folder.as_ref().filter(|f| f.value == "/") {
            f.reader.error(
                folder.at,
                "the directory of a tenant cannot be the whole file system",
                "give the tenant its own directory, e.g. /business1",
            );
        }
        folder
    }

    /// Reads the key `class`, which conflicts with a goal.
    fn read_class(f: &mut FieldReader<'_, '_>, has_goal: bool) -> Option<Located<String>> {
        let class = f
            .key(
                "class",
                "storage class of new files, e.g. EC4+1, instead of a goal; default: inherited \
                 from the parent directory",
            )
            .located_text(rule::validate_storage_class);
        if let Some(class) = class.as_ref().filter(|_| has_goal) {
            f.reader.error(
                class.at,
                "a tenant has either a goal or a storage class",
                "remove one of them: goal 2 is the storage class 2CP",
            );
        }
        class
    }

    /// Reads the key `quota`, which must leave room for one chunk.
    fn read_quota(f: &mut FieldReader<'_, '_>) -> Option<Located<u64>> {
        let about = "hard limit on the directory's size, e.g. 500GiB, of which 64 MiB cannot be \
                     used";
        f.key("quota", about)
            .warn_if_empty("the tenant can fill the cluster")
            .read_with(ValueShape::Size, read_quota)
    }
}

impl Tenant {
    /// Returns whether `directory` is the tenant's directory or lies inside it.
    pub fn contains_directory(&self, directory: &str) -> bool {
        relative_path(directory, &self.folder).is_some()
    }
}

/// Reads a quota, and explains why it cannot be smaller than a chunk.
fn read_quota(reader: &mut ValueReader<'_>, tree: &YamlNode, label: &str) -> Option<Located<u64>> {
    let size = tree.untagged_text().and_then(|text| SizeRule::POSITIVE.parse(text).ok());
    if size.is_some_and(|size| size.value < CHUNK_WITH_HEADER_BYTES) {
        reader.error(
            tree.at,
            "with this quota nothing could be written",
            "before each write MooseFS needs free space for a whole chunk (64 MiB and its \
             header): set the quota 64 MiB higher than the data",
        );
        return None;
    }
    reader.read_size(
        tree,
        label,
        SizeRule { smallest: CHUNK_WITH_HEADER_BYTES, ..SizeRule::POSITIVE },
    )
}

/// Reads a trash time in seconds, rounded up to whole hours as the master does. A time longer than
/// the master can store is capped with a warning, because existing inventories may have one and
/// their clusters work.
fn read_trashtime(reader: &mut ValueReader<'_>, tree: &YamlNode, _: &str) -> Option<u32> {
    let time = reader.read_duration(tree, "trash time", duration::LONG_TERM)?.value;
    if time > duration::MAX_TRASHTIME {
        let text = tree.untagged_text().unwrap_or_default();
        reader.diagnostics.warn(
            tree.at,
            format!("trash time {text:?} exceeds the MooseFS maximum: 2730d is used"),
            "write 2730d",
        );
    }
    time.min(duration::MAX_TRASHTIME).as_secs().next_multiple_of(3600).try_into().ok()
}

/// Reads octal permissions, and points out a value that appears to have been converted to decimal.
fn read_permissions(reader: &mut ValueReader<'_>, tree: &YamlNode, _: &str) -> Option<u32> {
    let text = reader.read_text(tree, "mode")?;
    let digits = text.value.strip_prefix("0o").unwrap_or(&text.value);
    let mode = u32::from_str_radix(digits, 8)
        .ok()
        .filter(|m| *m <= 0o7777 && digits.len() >= 3 && !digits.starts_with('+'));

    // A program that reads 0770 as an octal number writes it back as 504.
    let is_number =
        matches!(tree.kind, YamlValue::Scalar { plain: true, .. }) && !text.value.starts_with('0');
    let as_decimal = text.value.parse().ok().filter(|as_decimal: &u32| {
        is_number && *as_decimal <= 0o7777 && as_decimal & 0o700 == 0o700
    });
    let hint = match as_decimal {
        Some(as_decimal) => format!(
            "{} is {as_decimal:04o} as a decimal number: write {as_decimal:04o}",
            text.value
        ),
        None => "write 0770".to_owned(),
    };

    match mode {
        None => {
            reader.error(text.at, format!("mode {:?} is not octal permissions", text.value), hint)
        }
        Some(mode) if mode & 0o700 != 0o700 && as_decimal.is_some() => {
            let message =
                format!("mode {mode:o} does not give the owner full access to the directory");
            reader.diagnostics.warn(
                text.at,
                message,
                format!("{hint}; or {mode:04o}, if you mean that"),
            );
        }
        Some(_) => {}
    }
    mode
}

/// Serializes permissions in inventory notation, such as `0770`.
fn serialize_octal<S: serde::Serializer>(mode: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format!("{mode:04o}"))
}
