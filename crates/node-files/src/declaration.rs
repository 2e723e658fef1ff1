//! What the catalogue says about a file, and the macros that declare one. See [`NodeFile`].

/// A file or directory that mfsctl or the node program keeps on a node.
#[derive(Debug, Clone, Copy)]
pub struct NodeFile {
    /// `*` stands for a part of one name, and a leading `**` for a directory that the inventory
    /// chooses, such as the mount point of the metadata volume.
    pub path: &'static str,
    pub nodes: Nodes,
    pub kind: FileKind,
    pub removal: Removal,
    /// The doc comment of the declaration.
    pub(crate) comment: &'static str,
}

impl NodeFile {
    /// Returns the purpose and the format.
    pub fn description(&self) -> &'static str {
        self.comment.trim()
    }

    pub fn survives_reboot(&self) -> bool {
        !self.path.starts_with("/run/") && !self.path.starts_with("/dev/shm/")
    }

    /// Returns the owner and the mode, or `None` if they stay as they were found.
    pub fn access(&self) -> Option<Access> {
        let (group, mode) = match self.kind {
            FileKind::Text => ("root", 0o644),
            FileKind::Secret => ("root", 0o600),
            FileKind::DaemonConfig => ("mfs", 0o640),
            FileKind::Program | FileKind::Directory | FileKind::Tree => ("root", 0o755),
            FileKind::PrivateDirectory => ("root", 0o700),
            FileKind::DaemonTree => {
                return Some(Access { owner: "mfs", group: "mfs", mode: 0o700 });
            }
            FileKind::Shared | FileKind::Special => return None,
        };
        Some(Access { owner: "root", group, mode })
    }

    /// Returns whether [`Self::path`] stands for `path`.
    pub fn matches(&self, path: &str) -> bool {
        let mut names = path.rsplit('/');
        for pattern in self.path.rsplit('/') {
            if pattern == "**" {
                return true;
            }
            if !names.next().is_some_and(|name| name_matches(pattern, name)) {
                return false;
            }
        }
        names.next().is_none()
    }
}

fn name_matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == name,
    }
}

/// The owner of a file, and the widest mode that it may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Access {
    pub owner: &'static str,
    pub group: &'static str,
    pub mode: u32,
}

/// The kind of a file, which determines its [`Access`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// A file that everybody may read.
    Text,
    /// A file that only root may read.
    Secret,
    /// A file that only root and MooseFS's daemons may read.
    DaemonConfig,
    Program,
    /// A file of the system or of its operator, which keeps its owner and mode.
    Shared,
    /// A pipe, a socket, a link, a lock, or memory that is shared with mfsmaster.
    Special,
    /// A directory whose entries are declared one by one.
    Directory,
    /// The same, but only root may enter it.
    PrivateDirectory,
    /// A directory that belongs to one module, and whose description covers its content.
    Tree,
    /// The same, but MooseFS's user owns it.
    DaemonTree,
}

/// The nodes that can have a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Nodes {
    All,
    Masters,
    Metaloggers,
    Chunkservers,
    Clients,
    Witnesses,
    /// Masters with jobs or alerts, and the nodes that store backups or copy snapshots.
    WithJobs,
}

/// Who removes a file at the latest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    /// `remove-ha` and `remove-cluster`.
    WithHa,
    /// `remove-cluster`.
    WithCluster,
    /// `remove-cluster --delete-data`, because the file holds data.
    WithData,
    /// The file stays, and `remove-cluster` removes only mfsctl's lines.
    OwnLines,
    /// The command that has created it, when its work is finished.
    ByCommand,
    /// The next reboot.
    Reboot,
    /// Only the operator.
    Operator,
}

/// A file in one of the HA agent's directories. The agent's settings say where those are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateFile {
    pub name: &'static str,
    /// Its path with the default settings.
    pub path: &'static str,
    pub place: Place,
}

/// The directory of a [`StateFile`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// `/run/mfs-ha`, which a reboot empties.
    Runtime,
    /// `/var/lib/mfs-ha`, on the system disk.
    Persistent,
    /// Like [`Self::Persistent`]. While that disk refuses a write, a file of the same name in
    /// `/run/mfs-ha` takes precedence.
    PersistentWithFallback,
    /// `.mfs-ha` on the metadata volume, where both masters see it.
    Volume,
}

/// Defines a constant with the path of each file, and the list `DECLARED` of their declarations.
macro_rules! declare_files {
    ($($(#[doc = $doc:literal])+ $name:ident = $path:literal, $nodes:ident, $kind:ident, $removal:ident;)+) => {
        $($(#[doc = $doc])+ pub const $name: &str = $path;)+

        pub(crate) const DECLARED: &[$crate::NodeFile] = &[$($crate::NodeFile {
            path: $path,
            nodes: $crate::Nodes::$nodes,
            kind: $crate::FileKind::$kind,
            removal: $crate::Removal::$removal,
            comment: concat!($($doc),+),
        }),+];
    };
}

/// Defines a [`StateFile`] for each file of one directory, and a list of their declarations.
macro_rules! declare_state_files {
    (
        $list:ident in $directory:literal as $place:ident:
        $($(#[doc = $doc:literal])+ $name:ident = $file:literal, $kind:ident, $removal:ident;)+
    ) => {
        $($(#[doc = $doc])+ pub const $name: $crate::StateFile = $crate::StateFile {
            name: $file,
            path: concat!($directory, "/", $file),
            place: $crate::Place::$place,
        };)+

        pub(super) const $list: &[$crate::NodeFile] = &[$($crate::NodeFile {
            path: concat!($directory, "/", $file),
            nodes: $crate::Nodes::Masters,
            kind: $crate::FileKind::$kind,
            removal: $crate::Removal::$removal,
            comment: concat!($($doc),+),
        }),+];
    };
}
