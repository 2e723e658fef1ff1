//! Businesses with a directory, an export and mounts of their own.

use super::*;
use crate::inventory::kept::SecretKind;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Tenant {
    pub name: String,
    pub folder: String,
    pub owner: Option<String>,
    #[serde(serialize_with = "octal")]
    pub mode: u32,
    /// Whether the inventory has no mode: the usual one is for a new directory then, and one that was there before keeps its own.
    #[serde(skip)]
    pub keeps_mode: bool,
    pub goal: Option<u8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// Seconds.
    pub trashtime: Option<u32>,
    /// Bytes.
    pub quota: Option<u64>,
    pub clients: Vec<String>,
    pub mount: String,
}

/// A tenant as it is written.
#[derive(Debug)]
pub struct TenantPart {
    pub at: Pos,
    pub tenant: Tenant,
    /// Its line of mfsexports.cfg.
    pub export: Export,
    pub clients: Vec<Placed<String>>,
    /// What each of them gets.
    pub mount: Placed<Mount>,
}

/// What mfsmaster wants free below a hard limit of the size before it lets a chunk be written, in bytes (3.0.117, measured: a write of
/// five bytes is refused under 8 MiB, and a file of one block counts 65,536 bytes and a header of 8,192).
const CHUNK_WITH_HEADER: u64 = 67_117_056;

impl TenantPart {
    pub fn read(f: &mut Fields<'_, '_>) -> Option<Self> {
        let name = f.must("name", "name of the tenant").text(rule::plain_name);
        let folder = f.key("folder", "folder in the file system; default /NAME").placed(rule::path);
        if let Some(folder) = folder.as_ref().filter(|f| f.value == "/") {
            f.r.error(folder.at, "the folder of a tenant cannot be the whole file system", "give it a folder of its own, e.g. /business1");
        }
        let owner = f.key("owner", "owner of the folder, `user:group` or `uid:gid`").text(rule::owner);
        let mode = f
            .key("mode", "permissions of the folder, octal; default 0770, or those of a folder that exists")
            .by(Shape::Either(vec![Shape::Text, Shape::Int(0, 7777)]), mode);
        let network = share::network(f, "who may mount it; default *");
        let password = f
            .key("password", "password of its export")
            .open("clients need none")
            .cluster_secret(SecretKind::TenantPassword, rule::export_password);
        let options = f.key("options", "options of its export; default rw,alldirs,maproot=0").by(Shape::texts(), share::options);
        let goal = f.key("goal", "copies of each chunk of new files in it; default: as the folder above").int(1, 9);
        let class = f
            .key("class", "storage class of new files in it, instead of a goal: EC4+1, say; default: as the folder above")
            .placed(rule::storage_class);
        if let Some(class) = class.as_ref().filter(|_| goal.is_some()) {
            f.r.error(class.at, "a tenant has either a goal or a storage class", "remove one of them: goal 2 is the storage class 2CP");
        }
        let trashtime = f
            .key("trashtime", "how long deleted files stay in the trash: seconds, or 36h, 7d; default: as the folder above")
            .by(Shape::Either(vec![Shape::Text, Shape::Int(0, 4_294_967_295)]), trashtime);
        let quota = f
            .key("quota", "hard limit of its size, e.g. 500GiB, of which 64 MiB cannot be used; the export of / needs the option `admin`")
            .open("the tenant can fill the cluster")
            .by(Shape::Size, Reader::size);
        if let Some(small) = quota.as_ref().filter(|q| q.value < CHUNK_WITH_HEADER) {
            f.r.error(
                small.at,
                "with this quota nothing could be written",
                "before each write MooseFS needs free space for a whole chunk (64 MiB and its header): set the quota 64 MiB higher than the \
                 data",
            );
        }
        let clients = f.key("clients", "client nodes that mount it").texts().unwrap_or_default();
        let mount = f.key("mount", "mount point on them; default /mnt/NAME").placed(rule::mount_path);
        let form = MountForm::read(f);
        let name = name?;
        let folder = folder.map_or_else(|| format!("/{name}"), |f| f.value);
        let point = mount.unwrap_or_else(|| Placed::new(format!("/mnt/{name}"), f.place("name")));
        let mount = Mount { folder: folder.clone(), password: password.clone(), form, ..Mount::plain(point.value.clone()) };
        let options = options.unwrap_or_else(|| ["rw", "alldirs", "maproot=0"].map(str::to_owned).to_vec());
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
        let export = Export { network, path: folder, options, password };
        Some(Self { at: f.at, export, clients, mount: Placed::new(mount, point.at), tenant })
    }
}

impl Tenant {
    /// Whether anything but the directory itself is set.
    pub fn has_settings(&self) -> bool {
        self.goal.is_some() || self.class.is_some() || self.trashtime.is_some() || self.quota.is_some()
    }

    /// Whether a folder of the file system is the tenant's, or lies in it.
    pub fn covers(&self, folder: &str) -> bool {
        below(folder, &self.folder).is_some()
    }
}

/// The master keeps whole hours, and rounds up. Earlier inventories may have a longer time than it can keep, and their clusters serve.
fn trashtime(r: &mut Reader<'_>, tree: &Tree, _: &str) -> Option<u32> {
    let text = r.text(tree, "trash time")?;
    let Some(seconds) = unit::trashtime(&text.value) else {
        r.error(text.at, format!("trash time {:?} is not a time", text.value), "write seconds, 36h, 7d or 2w, at most 2730d");
        return None;
    };
    if seconds > unit::LONGEST_TRASHTIME {
        r.findings.warn(text.at, format!("trash time {:?} is longer than MooseFS can keep: 2730d counts", text.value), "write 2730d");
    }
    if unit::lacks_unit(&text.value) {
        let message = format!("trash time {seconds} has no unit: it is {seconds} seconds, and MooseFS keeps deleted files for an hour");
        r.findings.warn(text.at, message, format!("write {seconds}d for days, {seconds}h for hours, or 1h"));
    }
    Some(seconds.min(unit::LONGEST_TRASHTIME).div_ceil(3600) * 3600)
}

fn mode(r: &mut Reader<'_>, tree: &Tree, _: &str) -> Option<u32> {
    let text = r.text(tree, "mode")?;
    let digits = text.value.strip_prefix("0o").unwrap_or(&text.value);
    let mode = u32::from_str_radix(digits, 8).ok().filter(|m| *m <= 0o7777 && digits.len() >= 3 && !digits.starts_with('+'));
    // Programs that read 0770 as an octal number write 504.
    let is_number = matches!(tree.kind, Kind::Scalar { plain: true, .. }) && !text.value.starts_with('0');
    let meant = text.value.parse().ok().filter(|meant: &u32| is_number && *meant <= 0o7777 && meant & 0o700 == 0o700);
    let hint = match meant {
        Some(meant) => format!("{} is {meant:04o} as a decimal number: write {meant:04o}", text.value),
        None => "write 0770".to_owned(),
    };
    match mode {
        None => r.error(text.at, format!("mode {:?} is not octal permissions", text.value), hint),
        Some(mode) if mode & 0o700 != 0o700 && meant.is_some() => {
            let message = format!("mode {mode:o} does not give the owner all rights in the folder");
            r.findings.warn(text.at, message, format!("{hint}; or {mode:04o}, if you mean that"));
        }
        Some(_) => {}
    }
    mode
}

/// Writes permissions as inventories do.
fn octal<S: serde::Serializer>(mode: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format!("{mode:04o}"))
}
