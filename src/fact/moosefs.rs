//! MooseFS on a host: processes, connections, metadata directories, chunk directories, answers of mounts.
//!
//! One question of about a dozen processes. Nothing in it touches a MooseFS mount
//! without a time limit: a mount without its master hangs whoever looks at it.

mod ask;
mod outside;
mod parse;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

pub use ask::ask;
pub use outside::{DAEMONS, Outside};
pub use parse::parse;

use crate::fact::FactError;
pub use crate::metadata::Header;

const NAME: &str = "moosefs";

/// Everything found; the default is a host without MooseFS.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MooseFs {
    /// Running processes of MooseFS, and keepalived.
    pub processes: Vec<Process>,
    /// Those of them that run outside their units, by process id.
    pub outside: BTreeMap<u32, Outside>,
    /// Whether the chunkserver runs another program than the one installed, as after an upgrade by hand: the package's version tells
    /// nothing of it then.
    pub replaced: bool,
    /// Other nodes than masters: whether the virtual address is here.
    pub has_vip: bool,
    /// Other nodes than masters: the masters that daemons and mounts here are connected to, of whichever cluster, by the master's port.
    pub masters: BTreeMap<u16, BTreeSet<Ipv4Addr>>,
    /// Addresses connected to the master's ports for metaloggers and chunkservers, by local port.
    pub peers: BTreeMap<u16, BTreeSet<Ipv4Addr>>,
    /// Masters: what lies in DATA_PATH, whether or not the volume is mounted over it.
    pub data: Directory,
    /// Masters: headers of metadata in the packages' own directory, which a single master would use.
    pub elsewhere: BTreeMap<String, Header>,
    /// Masters: names directly under the mount point of the metadata volume. A volume that ever served has `.mfs-ha` at least.
    pub under_mount_point: Vec<String>,
    /// What lies in the metalogger's directory.
    pub metalogger: Directory,
    /// Directories of metadata or chunks that exist, but could not be read completely. What the other fields say of them proves no absence.
    pub unreadable: BTreeSet<String>,
    /// Id of the last change the metalogger received.
    pub metalogger_last: Option<u64>,
    /// Chunkservers: data directories, by path; missing ones are absent.
    pub disks: BTreeMap<String, DiskDir>,
    /// Chunkservers: the real paths of the data directories that lie behind a symbolic link.
    pub resolved: BTreeMap<String, String>,
    /// Space of mounted MooseFS mounts by mount point; `None` for one that did not answer within the time limit.
    pub answers: BTreeMap<String, Option<Space>>,
    /// Directories of tenants as seen through a mount of `/`, by folder; `None` when no such mount answered.
    pub tenants: Option<BTreeMap<String, TenantDir>>,
    /// CGI programs and their permission bits.
    pub cgi: BTreeMap<String, u32>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Process {
    pub pid: u32,
    /// Its name: `mfsmaster`, `mfschunkserver`…
    pub name: String,
    /// Seconds since it started.
    pub age: f64,
}

/// A metadata directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Directory {
    /// Plain files by name.
    pub files: BTreeMap<String, MetaFile>,
    /// Headers of `metadata.mfs`, `metadata.mfs.back` and `metadata_ml.mfs.back`, where they exist.
    pub headers: BTreeMap<String, Header>,
}

/// One file of a metadata directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetaFile {
    /// Bytes.
    pub size: u64,
    /// Modification time, seconds since the epoch.
    pub modified: i64,
}

/// A data directory of a chunkserver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskDir {
    /// Permission bits.
    pub mode: u32,
    /// Owner's name.
    pub owner: String,
    /// Whether a chunkserver has used it (it holds `.metaid` or `.lock`).
    pub used: bool,
    /// A few names in it that are not a chunkserver's.
    pub foreign: Vec<String>,
    /// Space of the file system it lies on.
    pub space: Option<Space>,
}

/// Space of a file system, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// Size.
    pub total: u64,
    /// Free for unprivileged users.
    pub available: u64,
}

/// A tenant's directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TenantDir {
    /// Permission bits.
    pub mode: u32,
    /// `uid:gid`, numeric.
    pub ids: String,
    /// `user:group` by name.
    pub names: String,
    /// Storage class, where settings were asked for. Goals are storage classes as well.
    pub class: Option<String>,
    /// Trash time in seconds, where settings were asked for.
    pub trashtime: Option<u32>,
    /// Hard limit of the size in bytes, where settings were asked for; 0: there is none.
    pub quota: Option<u64>,
}

impl TenantDir {
    /// The goal, where the storage class is one of those that stand for a number of copies: `2` in file systems that came from 3.0,
    /// `2CP` in those that 4.57 and later made.
    pub fn goal(&self) -> Option<u8> {
        let class = self.class.as_deref()?;
        class.strip_suffix("CP").unwrap_or(class).parse().ok().filter(|goal| (1..=9).contains(goal))
    }
}

impl MooseFs {
    pub fn runs(&self, name: &str) -> bool {
        self.processes.iter().any(|p| p.name == name)
    }

    /// Whether the metadata lie in the mount point itself, not in a directory of their own.
    pub fn in_mount_point(&self) -> bool {
        self.under_mount_point.iter().any(|name| name.starts_with("metadata.mfs"))
    }
}

impl Directory {
    /// Names of files that are, or belong to, a master's metadata; `metadata.mfs.empty` of the packages is none.
    pub fn metadata(&self) -> impl Iterator<Item = &str> {
        self.names(&["metadata.mfs", "changelog."])
    }

    /// Names of files that are a metalogger's copy.
    pub fn copies(&self) -> impl Iterator<Item = &str> {
        self.names(&["metadata_ml.", "changelog_ml"])
    }

    /// Id of the file system whose saved metadata is among the headers.
    pub fn id(&self) -> Option<u64> {
        self.headers.values().find_map(Header::id)
    }

    fn names<'a>(&'a self, starts: &'a [&str]) -> impl Iterator<Item = &'a str> {
        let matching = |n: &&String| n.as_str() != "metadata.mfs.empty" && starts.iter().any(|s| n.starts_with(s));
        self.files.keys().filter(matching).map(String::as_str)
    }
}

fn error(what: &str, found: &str) -> FactError {
    FactError::new(NAME, what, found)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::fact::testing::{Folder, printed};
    use crate::inventory::model::{Cluster, Node, Role};
    use crate::inventory::{LoadOptions, load};

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/moosefs");

    /// The reference cluster, with its volume and its chunks in a folder.
    fn cluster() -> (Folder, Cluster) {
        let root = Folder::with(&[]);
        let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
        let mut cluster = load(Path::new("inventory/reference.yaml"), &options).unwrap().cluster;
        cluster.mount_point = root.to_string();
        for node in &mut cluster.nodes {
            node.metalogger.insert("DATA_PATH".into(), format!("{FIXTURES}/metalogger"));
            for disk in &mut node.disks {
                disk.path = root.at("disk");
            }
        }
        (root, cluster)
    }

    fn observe(cluster: &Cluster, role: Role) -> MooseFs {
        let node = cluster.with_role(role).next().unwrap();
        answer(cluster, node, &ask(cluster, node).script)
    }

    fn answer(cluster: &Cluster, node: &Node, script: &str) -> MooseFs {
        let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
        assert!(out.stderr.is_empty(), "{}", String::from_utf8_lossy(&out.stderr));
        parse(cluster, node, &String::from_utf8(out.stdout).unwrap()).unwrap()
    }

    fn copy(from: &str, to: &str) {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(format!("{FIXTURES}/{from}")).unwrap() {
            let entry = entry.unwrap();
            std::fs::copy(entry.path(), Path::new(to).join(entry.file_name())).unwrap();
        }
    }

    #[test]
    fn a_directory_that_cannot_be_read_is_told_from_one_that_is_absent() {
        let (root, mut cluster) = cluster();
        for node in &mut cluster.nodes {
            node.metalogger.insert("DATA_PATH".into(), root.at("logger"));
        }
        let unreadable = |role| Vec::from_iter(observe(&cluster, role).unreadable);
        assert!(unreadable(Role::Master).is_empty() && unreadable(Role::Chunkserver).is_empty());
        // A link to itself fails when it is examined, as a damaged inode does.
        root.link("logger/metadata_ml.mfs.back", "metadata_ml.mfs.back");
        root.link("disk", "disk");
        assert_eq!((unreadable(Role::Metalogger), unreadable(Role::Chunkserver)), (vec![root.at("logger")], vec![root.at("disk")]));
        std::fs::remove_file(root.at("logger/metadata_ml.mfs.back")).unwrap();
        assert!(unreadable(Role::Metalogger).is_empty());
        let node = cluster.with_role(Role::Metalogger).next().unwrap();
        let unlistable = answer(&cluster, node, &format!("ls() {{ return 2; }}\n{}", ask(&cluster, node).script));
        assert!(unlistable.unreadable.contains(&root.at("logger")));
    }

    #[test]
    fn a_master_after_a_clean_stop_and_its_metalogger() {
        let (root, mut cluster) = cluster();
        copy("clean", &cluster.data_path());
        let facts = observe(&cluster, Role::Master);
        let saved = Header::Saved { format: "MFSM 2.0".into(), version: 125, id: 7_710_936_759_315_720_988 };
        assert_eq!(facts.data.headers, BTreeMap::from([("metadata.mfs".to_owned(), saved.clone())]));
        assert_eq!(facts.data.files["changelog.0.mfs"].size, 5253);
        assert_eq!(facts.metalogger.headers, BTreeMap::from([("metadata_ml.mfs.back".to_owned(), saved)]));
        assert!(facts.metalogger.copies().any(|n| n == "changelog_ml.0.mfs"));
        let text = std::fs::read_to_string(format!("{FIXTURES}/metalogger/changelog_ml.0.mfs")).unwrap();
        let last = text.lines().last().unwrap().split_once(": ").unwrap().0.parse().unwrap();
        assert_eq!(facts.metalogger_last, Some(last));
        assert!(facts.data.id().is_some() && facts.elsewhere.is_empty());
        // Two changes were made before it came back to the master: it has them as a part of what it downloaded.
        copy("metalogger", &root.at("logger"));
        for node in &mut cluster.nodes {
            node.metalogger.insert("DATA_PATH".into(), root.at("logger"));
        }
        let downloaded = format!("{}: 1700000000|SESDISCONNECTED(1)\n{}: 1700000000|SESDISCONNECTED(2)\n", last + 1, last + 2);
        root.put("logger/changelog_ml_back.0.mfs", downloaded);
        assert_eq!(observe(&cluster, Role::Master).metalogger_last, Some(last + 2));
        // Its disk was full in the middle of a line, then it was restarted and downloaded all: the incomplete last line hides nothing.
        root.put("logger/changelog_ml.0.mfs", "97: 1700000000|CREATE(2,30,1");
        assert_eq!(observe(&cluster, Role::Master).metalogger_last, Some(last + 2));
    }

    #[test]
    fn a_crashed_master_a_fresh_one_and_none() {
        let (_root, cluster) = cluster();
        let none = observe(&cluster, Role::Master);
        assert_eq!((none.data, none.under_mount_point), (Directory::default(), Vec::new()));
        let data = cluster.data_path();
        copy("crash", &data);
        let facts = observe(&cluster, Role::Master);
        assert!(facts.data.id().is_some());
        assert_eq!(facts.data.metadata().collect::<Vec<_>>(), ["changelog.0.mfs", "metadata.mfs.back", "metadata.mfs.back.1"]);
        std::fs::write(format!("{data}/metadata.mfs.back"), "MFSM NEW").unwrap();
        std::fs::write(format!("{data}/metadata.mfs"), "").unwrap();
        std::fs::write(format!("{data}/.mfsctl-first-metadata"), "").unwrap();
        let facts = observe(&cluster, Role::Master);
        assert_eq!(facts.data.headers["metadata.mfs.back"], Header::Fresh);
        assert_eq!(facts.data.headers["metadata.mfs"], Header::Foreign(String::new()));
        assert!(facts.data.files.contains_key(".mfsctl-first-metadata"));
        assert_eq!(facts.under_mount_point, std::slice::from_ref(&cluster.moosefs.data_dir));
    }

    #[test]
    fn a_chunkserver_whose_program_was_replaced_is_told() {
        let (root, cluster) = cluster();
        for (exe, program) in [("7/exe", "installed"), ("8/exe", "before")] {
            root.put(program, "");
            root.link(exe, &root.at(program));
        }
        let question = super::ask::REPLACED.replace("/usr/sbin/mfschunkserver", &root.at("installed")).replace("/proc/", &root.at(""));
        for (kernel, told) in [("7 (mfschunkserver) S 1", ""), ("8 (mfschunkserver) S 1", "8\n"), ("8 (mfsmaster) S 1", "")] {
            let script = format!("section() {{ :; }}\nkernel='{kernel}'\n{question}");
            assert_eq!(printed(&script), told, "{kernel}");
        }
        let read = |text: &str| parse(&cluster, &cluster.nodes[0], text).unwrap().replaced;
        assert!(read("== replaced\n8\n") && !read("== replaced\n"));
    }

    #[test]
    fn disks_used_foreign_empty_and_missing() {
        let (root, cluster) = cluster();
        let disk = || observe(&cluster, Role::Chunkserver).disks.remove(&root.at("disk")).unwrap();
        assert!(observe(&cluster, Role::Chunkserver).disks.is_empty());
        std::fs::create_dir(root.at("disk")).unwrap();
        let empty = disk();
        assert!(!empty.used && empty.foreign.is_empty() && empty.space.unwrap().total > 0);
        for name in ["00", "FF", "lost+found", "a file", "b", "c", "d"] {
            std::fs::create_dir(format!("{root}/disk/{name}")).unwrap();
        }
        assert_eq!(disk().foreign, ["a file", "b", "c"]);
        root.put("disk/.metaid", "12345678");
        let taken = disk();
        assert!(taken.used && taken.foreign.is_empty());
    }

    #[test]
    fn a_name_with_a_line_feed_is_one_name() {
        let (root, cluster) = cluster();
        root.put("a\nb\\new", "");
        root.put("disk/a\nb\\new", "");
        let master = observe(&cluster, Role::Master);
        assert_eq!(master.under_mount_point, ["a?b\\new", "disk"]);
        let server = observe(&cluster, Role::Chunkserver);
        assert_eq!(server.disks[&root.at("disk")].foreign, ["a?b\\new"]);
    }

    #[test]
    fn a_node_that_is_no_master_tells_whether_it_has_the_virtual_address() {
        let (_root, mut cluster) = cluster();
        assert!(!observe(&cluster, Role::Client).has_vip);
        cluster.vip.address = Ipv4Addr::LOCALHOST;
        assert!(observe(&cluster, Role::Client).has_vip);
    }

    #[test]
    fn a_node_that_is_no_master_tells_which_masters_it_uses() {
        let (root, cluster) = cluster();
        let client = cluster.with_role(Role::Client).next().unwrap();
        let script = ask(&cluster, client).script.replace("/proc/net/tcp", &root.at("tcp"));
        let line = |at: u8, remote: &str, state: &str| format!("   {at}: 0B0010AC:C3F2 {remote} {state} 0:0 0:0 0 0 0 1 1\n");
        let (used, ended, other) = (line(0, "0900000A:24CD", "01"), line(1, "0800000A:24CD", "06"), line(2, "0700000A:0016", "01"));
        root.put("tcp", format!("  sl  local_address rem_address   st\n{used}{ended}{other}"));
        let masters = answer(&cluster, client, &script).masters;
        assert_eq!(masters, BTreeMap::from([(9421, BTreeSet::from([Ipv4Addr::new(10, 0, 0, 9)]))]));
    }

    #[test]
    fn a_client_without_a_mount_is_quick_and_says_nothing() {
        let (_root, mut cluster) = cluster();
        cluster.tenants.push(crate::inventory::model::Tenant { name: "t".into(), folder: "/t".into(), mode: 0o770, ..Default::default() });
        let facts = observe(&cluster, Role::Client);
        assert!(facts.answers.is_empty() && facts.tenants.is_none());
    }

    #[test]
    fn a_mount_is_asked_however_its_source_is_written() {
        let (root, mut cluster) = cluster();
        let path = root.to_string();
        let client = cluster.nodes.iter().position(|n| n.is(Role::Client)).unwrap();
        cluster.nodes[client].mounts.truncate(1);
        cluster.nodes[client].mounts[0].path.clone_from(&path);
        let node = &cluster.nodes[client];
        let script = ask(&cluster, node).script.replace("/proc/mounts", &root.at("mounts"));
        for (line, asked) in [
            (r"mfs#mfsmaster:9421 PATH fuse rw 0 0", true),
            (r"mfs\043mfsmaster:9421 PATH fuse rw 0 0", true),
            (r"mfsmaster:9421 PATH fuse.mfs rw 0 0", true),
            (r"other PATH fuse rw 0 0", false),
        ] {
            root.put("mounts", line.replace("PATH", &path) + "\n");
            assert_eq!(answer(&cluster, node, &script).answers.contains_key(&path), asked, "{line}");
        }
    }

    #[test]
    fn processes_peers_mounts_and_tenants_are_read() {
        let (_root, mut cluster) = cluster();
        let text = "== uptime\n1000.50\n== kernel\n\
            321 (mfsmaster) S 1 321 321 0 -1 4194624 1 0 0 0 5 3 0 0 20 0 1 0 90050 1 2 3\n\
               3: 2F0010AC:24CC 2B0010AC:C3F2 01 00000000:00000000 00:00000000 00000000   420        0 1 1\n   \
            4: 0000000000000000FFFF00002F0010AC:24CB 0000000000000000FFFF00002A0010AC:C3F2 01 0:0 0:0 0 420 0 1 1\n\
            == answers\n4096|100|50|/mnt/mfs\nno answer|/mnt/b c\n\
            == tenants\n/mnt/mfs\n770|1000:1000|u:g|/mnt/mfs/business1\nstatus 1\n\
            == classes\n/mnt/mfs/business1: 2\n== trashtimes\n/mnt/mfs/business1: 129600\n/mnt/mfs/none: 1\n== quotas\n\
            /mnt/mfs/business1: (current values | soft quota | hard quota) ; soft quota grace period: default\n \
            inodes   |                    9 |                    - |                    - |\n \
            size     |             69279744 |            104857600 |                 1000 |\n";
        let client = cluster.nodes.iter().position(|n| n.is(Role::Client)).unwrap();
        cluster.nodes[client].mounts.truncate(1);
        let read = |text: String| parse(&cluster, &cluster.nodes[client], &text).unwrap();
        let facts = read(text.to_owned());
        assert_eq!(facts.processes, [Process { pid: 321, name: "mfsmaster".into(), age: 100.0 }]);
        assert_eq!(facts.peers[&9420], BTreeSet::from([Ipv4Addr::new(172, 16, 0, 43)]));
        assert_eq!(facts.peers[&9419], BTreeSet::from([Ipv4Addr::new(172, 16, 0, 42)]));
        assert_eq!(facts.answers["/mnt/mfs"], Some(Space { total: 409_600, available: 204_800 }));
        assert_eq!(facts.answers["/mnt/b c"], None);
        let dir = &facts.tenants.unwrap()["/business1"];
        assert_eq!((dir.mode, dir.goal(), dir.trashtime, dir.quota), (0o770, Some(2), Some(129_600), Some(1000)));
        let without = read(text.replace("1000 |\n", "   - |\n")).tenants.unwrap();
        assert_eq!(without["/business1"].quota, Some(0), "known: there is no limit");
        let named = read(text.replace("business1: 2\n", "business1: 'two rooms'\n")).tenants.unwrap();
        assert_eq!(named["/business1"].class.as_deref(), Some("two rooms"), "as 3.0 writes it");
    }

    #[test]
    fn goals_are_storage_classes() {
        let goal = |class: &str| TenantDir { class: Some(class.into()), ..TenantDir::default() }.goal();
        assert_eq!(
            ["2", "2CP", "9CP", "EC4+1", "10CP", "0", "CP", "fast"].map(goal),
            [Some(2), Some(2), Some(9), None, None, None, None, None]
        );
    }

    #[test]
    fn nonsense_is_an_error() {
        let (_root, cluster) = cluster();
        for text in ["loose line\n", "== kernel\nx\n", "== kernel\n1 (mfsmaster\n", "== stat\na|b\n", "== headers\n00\n"] {
            assert!(parse(&cluster, &cluster.nodes[0], text).is_err(), "{text}");
        }
    }
}
