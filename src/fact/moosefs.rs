//! Probes MooseFS on a host: processes, connections, metadata directories, chunk directories and
//! the responsiveness of mounts. The entry points are [`moosefs_probe`] and
//! [`parse_moosefs_facts`].
//!
//! The probe starts about a dozen processes. It never touches a MooseFS mount without a timeout,
//! because a mount without its master blocks every access.

mod parse;
mod probe;
mod stray;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

pub use moosefs::metadata::MetadataHeader;
pub use parse::parse_moosefs_facts;
pub use probe::moosefs_probe;
pub use stray::{ChunkserverProcess, DAEMON_UNITS, StrayDaemon};

use crate::fact::FactError;

const NAME: &str = "moosefs";

/// The facts about MooseFS on one host. The default describes a host without MooseFS.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MooseFsFacts {
    /// Running processes of MooseFS and of failover managers. A warm mfsmaster is listed only after
    /// its promotion, and that of a restore never.
    pub processes: Vec<DaemonProcess>,
    /// The processes that run outside their systemd units, by process id.
    pub stray_daemons: BTreeMap<u32, StrayDaemon>,
    /// Those of them that are chunkservers of the inventory, including its instances.
    pub chunkserver_processes: BTreeMap<u32, ChunkserverProcess>,
    /// Whether the running chunkserver's executable is not the installed one, as after a manual
    /// upgrade. The package's version is then not that of the process.
    pub chunkserver_binary_replaced: bool,
    /// Nodes other than masters: whether this node has the virtual IP.
    pub has_vip: bool,
    /// Nodes other than masters: the masters of any cluster that local daemons and mounts are
    /// connected to, by the master's port.
    pub masters: BTreeMap<u16, BTreeSet<Ipv4Addr>>,
    /// Addresses connected to the master's ports for metaloggers and chunkservers, by local port.
    /// The client port has only those that are connected to the master's own address.
    pub peers: BTreeMap<u16, BTreeSet<Ipv4Addr>>,
    /// The local port and the peer of each connection but the first from that peer.
    pub further_connections: Vec<(u16, Ipv4Addr)>,
    /// Masters: the content of DATA_PATH, whether or not the volume is mounted over it.
    pub data: MetadataDirListing,
    /// Masters: the user who owns the metadata in DATA_PATH.
    pub metadata_owner: Option<String>,
    /// Masters: the headers of metadata files in the packages' default directory, which a
    /// standalone master would use.
    pub default_dir_headers: BTreeMap<String, MetadataHeader>,
    /// Masters: names directly under the mount point of the metadata volume. A volume that ever
    /// served has `.mfs-ha` at least.
    pub under_mount_point: Vec<String>,
    /// The active master: the `.snapshots` whose existing snapshots `provision` has protected.
    pub protected_directories: BTreeSet<String>,
    /// The content of the metalogger's directory.
    pub metalogger: MetadataDirListing,
    /// Metadata or chunk directories that exist but could not be read completely. For these, the
    /// other fields do not prove that anything is absent.
    pub unreadable: BTreeSet<String>,
    /// Id of the last change the metalogger received.
    pub metalogger_last_change: Option<u64>,
    /// Chunkservers: data directories, by path; missing ones are absent.
    pub disks: BTreeMap<String, ChunkDirFacts>,
    /// Chunkservers: the ids of the disk errors that `file repair --all` has dismissed.
    pub dismissed_disk_errors: Vec<String>,
    /// Chunkservers: the real paths of the data directories that are reached through a symbolic
    /// link.
    pub resolved: BTreeMap<String, String>,
    /// The space of each active MooseFS mount by mount point; `None` for a mount that did not
    /// answer before the timeout.
    pub mount_space: BTreeMap<String, Option<FilesystemSpace>>,
    /// CGI programs and their permission bits.
    pub cgi_modes: BTreeMap<String, u32>,
}

/// A running process of MooseFS or of a failover manager.
#[derive(Debug, Clone, PartialEq)]
pub struct DaemonProcess {
    pub pid: u32,
    /// Its name: `mfsmaster`, `mfschunkserver`…
    pub name: String,
    /// Seconds since it started.
    pub age: f64,
}

/// The files in a metadata directory and the headers of its metadata files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataDirListing {
    /// Plain files by name.
    pub files: BTreeMap<String, MetadataFileStat>,
    /// Headers of `metadata.mfs`, `metadata.mfs.back` and `metadata_ml.mfs.back`, where they exist.
    pub headers: BTreeMap<String, MetadataHeader>,
}

/// The size and modification time of a file in a metadata directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataFileStat {
    /// Bytes.
    pub size: u64,
    /// Modification time, seconds since the epoch.
    pub modified: i64,
}

/// A data directory of a chunkserver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkDirFacts {
    /// Permission bits.
    pub mode: u32,
    /// Owner's name.
    pub owner: String,
    /// Whether a chunkserver has used it (it holds `.metaid` or `.lock`).
    pub used: bool,
    /// Up to three entries in it that a chunkserver did not create.
    pub foreign: Vec<String>,
    /// Space of the file system it lies on.
    pub space: Option<FilesystemSpace>,
    /// Whether it has the marker of an earlier release, which gave its chunks the attribute `S`.
    pub has_sync_attribute: bool,
    /// Whether it has the directory in which chunk commit marks the chunks that are being written.
    pub has_write_intents: bool,
}

/// Space of a file system, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FilesystemSpace {
    /// Size.
    pub total: u64,
    /// Free for unprivileged users.
    pub available: u64,
}

impl MooseFsFacts {
    /// Returns whether a process called `name` is running.
    pub fn is_running(&self, name: &str) -> bool {
        self.processes.iter().any(|p| p.name == name)
    }

    /// Returns the number of connections from `addresses` to the master's `port`.
    pub fn connection_count(&self, port: u16, addresses: impl Iterator<Item = Ipv4Addr>) -> usize {
        let connected = addresses
            .filter(|address| self.peers.get(&port).is_some_and(|peers| peers.contains(address)));
        let further = |address| {
            self.further_connections.iter().filter(|other| **other == (port, address)).count()
        };
        connected.map(|address| 1 + further(address)).sum()
    }

    /// Returns whether metadata files are directly in the volume's mount point rather than in a
    /// subdirectory.
    pub fn has_metadata_in_mount_point(&self) -> bool {
        self.under_mount_point.iter().any(|name| name.starts_with("metadata.mfs"))
    }
}

impl MetadataDirListing {
    /// Returns the names of a master's metadata files and changelogs. The packages'
    /// `metadata.mfs.empty` is not one of them.
    pub fn master_file_names(&self) -> impl Iterator<Item = &str> {
        self.names_with_prefix(&["metadata.mfs", "changelog."])
    }

    /// Returns the names of the files that make up a metalogger's copy.
    pub fn metalogger_file_names(&self) -> impl Iterator<Item = &str> {
        self.names_with_prefix(&["metadata_ml.", "changelog_ml"])
    }

    /// Returns the file system id from the first header of saved metadata, if there is one.
    pub fn filesystem_id(&self) -> Option<u64> {
        self.headers.values().find_map(MetadataHeader::file_system_id)
    }

    /// Returns the file names that start with one of `prefixes`, except `metadata.mfs.empty`.
    fn names_with_prefix<'a>(&'a self, prefixes: &'a [&str]) -> impl Iterator<Item = &'a str> {
        let matching = |n: &&String| {
            n.as_str() != "metadata.mfs.empty" && prefixes.iter().any(|s| n.starts_with(s))
        };
        self.files.keys().filter(matching).map(String::as_str)
    }
}

/// Creates the error for output of the MooseFS probe in which `found` appeared instead of
/// `expected`.
fn parse_error(expected: &str, found: &str) -> FactError {
    FactError::new(NAME, expected, found)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};
    use crate::inventory::layout::moosefs::DATA_DIR;
    use crate::inventory::model::{Cluster, Node, NodeRole};
    use crate::inventory::{LoadOptions, load_inventory};

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/moosefs");

    /// Returns the reference cluster with its volume and its chunk directories in a temporary
    /// directory.
    fn cluster_in_temp_dir() -> (FakeNodeDir, Cluster) {
        let root = FakeNodeDir::with_files(&[]);
        let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
        let mut cluster =
            load_inventory(Path::new("inventory/reference.yaml"), &options).unwrap().cluster;
        cluster.mount_point = root.to_string();
        for node in &mut cluster.nodes {
            node.metalogger.insert("DATA_PATH".into(), format!("{FIXTURES}/metalogger"));
            for disk in &mut node.disks {
                disk.path = root.path_of("disk");
            }
        }
        (root, cluster)
    }

    /// Runs the probe on this machine for the first node with `role`.
    fn probe_role(cluster: &Cluster, role: NodeRole) -> MooseFsFacts {
        let node = cluster.nodes_with_role(role).next().unwrap();
        // This machine may have the metadata of its own MooseFS in the default directory.
        let script = moosefs_probe(cluster, node).script.replace(DATA_DIR, "/nonexistent/mfs");
        run_and_parse(cluster, node, &script)
    }

    /// Runs `script`, asserts that it prints no errors, and parses its output as that of `node`.
    fn run_and_parse(cluster: &Cluster, node: &Node, script: &str) -> MooseFsFacts {
        let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
        assert!(out.stderr.is_empty(), "{}", String::from_utf8_lossy(&out.stderr));
        parse_moosefs_facts(cluster, node, &String::from_utf8(out.stdout).unwrap()).unwrap()
    }

    fn copy_fixture_dir(from: &str, to: &str) {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(format!("{FIXTURES}/{from}")).unwrap() {
            let entry = entry.unwrap();
            std::fs::copy(entry.path(), Path::new(to).join(entry.file_name())).unwrap();
        }
    }

    #[test]
    fn unreadable_directory_is_distinguished_from_an_absent_one() {
        let (root, mut cluster) = cluster_in_temp_dir();
        for node in &mut cluster.nodes {
            node.metalogger.insert("DATA_PATH".into(), root.path_of("logger"));
        }

        let unreadable = |role| Vec::from_iter(probe_role(&cluster, role).unreadable);
        assert!(
            unreadable(NodeRole::Master).is_empty() && unreadable(NodeRole::Chunkserver).is_empty()
        );

        // A link to itself fails when it is examined, as a damaged inode does.
        root.symlink("logger/metadata_ml.mfs.back", "metadata_ml.mfs.back");
        root.symlink("disk", "disk");
        assert_eq!(
            (unreadable(NodeRole::Metalogger), unreadable(NodeRole::Chunkserver)),
            (vec![root.path_of("logger")], vec![root.path_of("disk")])
        );

        std::fs::remove_file(root.path_of("logger/metadata_ml.mfs.back")).unwrap();
        assert!(unreadable(NodeRole::Metalogger).is_empty());
        let node = cluster.nodes_with_role(NodeRole::Metalogger).next().unwrap();
        let unlistable = run_and_parse(
            &cluster,
            node,
            &format!("ls() {{ return 2; }}\n{}", moosefs_probe(&cluster, node).script),
        );
        assert!(unlistable.unreadable.contains(&root.path_of("logger")));
    }

    #[test]
    fn reads_metadata_of_a_cleanly_stopped_master_and_its_metalogger() {
        let (root, mut cluster) = cluster_in_temp_dir();
        copy_fixture_dir("clean", &cluster.data_path());
        let facts = probe_role(&cluster, NodeRole::Master);
        let saved = MetadataHeader::Saved {
            format: "MFSM 2.0".into(),
            version: 125,
            id: 7_710_936_759_315_720_988,
        };
        assert_eq!(
            facts.data.headers,
            BTreeMap::from([("metadata.mfs".to_owned(), saved.clone())])
        );
        assert_eq!(facts.data.files["changelog.0.mfs"].size, 5253);
        assert_eq!(
            facts.metalogger.headers,
            BTreeMap::from([("metadata_ml.mfs.back".to_owned(), saved)])
        );
        assert!(facts.metalogger.metalogger_file_names().any(|n| n == "changelog_ml.0.mfs"));

        let text =
            std::fs::read_to_string(format!("{FIXTURES}/metalogger/changelog_ml.0.mfs")).unwrap();
        let last = text.lines().last().unwrap().split_once(": ").unwrap().0.parse().unwrap();
        assert_eq!(facts.metalogger_last_change, Some(last));
        assert!(facts.data.filesystem_id().is_some() && facts.default_dir_headers.is_empty());

        // Two changes were made before the metalogger reconnected, so it has them only in the
        // downloaded changelog.
        copy_fixture_dir("metalogger", &root.path_of("logger"));
        for node in &mut cluster.nodes {
            node.metalogger.insert("DATA_PATH".into(), root.path_of("logger"));
        }

        let downloaded = format!(
            "{}: 1700000000|SESDISCONNECTED(1)\n{}: 1700000000|SESDISCONNECTED(2)\n",
            last + 1,
            last + 2
        );
        root.write("logger/changelog_ml_back.0.mfs", downloaded);
        assert_eq!(probe_role(&cluster, NodeRole::Master).metalogger_last_change, Some(last + 2));

        // Its disk was full in the middle of a line, then it was restarted and downloaded all: the
        // incomplete last line hides nothing.
        root.write("logger/changelog_ml.0.mfs", "97: 1700000000|CREATE(2,30,1");
        assert_eq!(probe_role(&cluster, NodeRole::Master).metalogger_last_change, Some(last + 2));
    }

    #[test]
    fn distinguishes_crashed_fresh_and_absent_metadata() {
        let (_root, cluster) = cluster_in_temp_dir();
        let none = probe_role(&cluster, NodeRole::Master);
        assert_eq!(
            (none.data, none.under_mount_point),
            (MetadataDirListing::default(), Vec::new())
        );

        let data = cluster.data_path();
        copy_fixture_dir("crash", &data);
        let facts = probe_role(&cluster, NodeRole::Master);
        assert!(facts.data.filesystem_id().is_some());
        assert_eq!(
            facts.data.master_file_names().collect::<Vec<_>>(),
            ["changelog.0.mfs", "metadata.mfs.back", "metadata.mfs.back.1"]
        );

        std::fs::write(format!("{data}/metadata.mfs.back"), "MFSM NEW").unwrap();
        std::fs::write(format!("{data}/metadata.mfs"), "").unwrap();
        std::fs::write(format!("{data}/.mfsctl-first-metadata"), "").unwrap();
        let facts = probe_role(&cluster, NodeRole::Master);
        assert_eq!(facts.data.headers["metadata.mfs.back"], MetadataHeader::Fresh);
        assert_eq!(facts.data.headers["metadata.mfs"], MetadataHeader::Foreign(String::new()));
        assert!(facts.data.files.contains_key(".mfsctl-first-metadata"));
        assert_eq!(facts.under_mount_point, std::slice::from_ref(&cluster.moosefs.data_dir));
    }

    #[test]
    fn replaced_chunkserver_binary_is_detected() {
        let (root, cluster) = cluster_in_temp_dir();
        for (exe, program) in [("7/exe", "installed"), ("8/exe", "before")] {
            root.write(program, "");
            root.symlink(exe, &root.path_of(program));
        }

        let probe = super::probe::REPLACED_BINARY_SCRIPT
            .replace("/usr/sbin/mfschunkserver", &root.path_of("installed"))
            .replace("/proc/", &root.path_of(""));
        for (kernel, expected) in [
            ("7 (mfschunkserver) S 1", ""),
            ("8 (mfschunkserver) S 1", "8\n"),
            ("8 (mfsmaster) S 1", ""),
        ] {
            let script = format!("section() {{ :; }}\nkernel='{kernel}'\n{probe}");
            assert_eq!(run_shell(&script), expected, "{kernel}");
        }

        let read = |text: &str| {
            parse_moosefs_facts(&cluster, &cluster.nodes[0], text)
                .unwrap()
                .chunkserver_binary_replaced
        };
        assert!(read("== replaced\n8\n") && !read("== replaced\n"));
    }

    #[test]
    fn distinguishes_used_foreign_empty_and_missing_chunk_directories() {
        let (root, cluster) = cluster_in_temp_dir();
        let disk = || {
            probe_role(&cluster, NodeRole::Chunkserver).disks.remove(&root.path_of("disk")).unwrap()
        };
        assert!(probe_role(&cluster, NodeRole::Chunkserver).disks.is_empty());
        std::fs::create_dir(root.path_of("disk")).unwrap();
        let empty = disk();
        assert!(!empty.used && empty.foreign.is_empty() && empty.space.unwrap().total > 0);
        for name in ["00", "FF", "lost+found", "a file", "b", "c", "d"] {
            std::fs::create_dir(format!("{root}/disk/{name}")).unwrap();
        }
        assert_eq!(disk().foreign, ["a file", "b", "c"]);
        root.write("disk/.metaid", "12345678");
        let taken = disk();
        assert!(taken.used && taken.foreign.is_empty());
    }

    #[test]
    fn a_name_with_a_line_feed_is_one_name() {
        let (root, cluster) = cluster_in_temp_dir();
        root.write("a\nb\\new", "");
        root.write("disk/a\nb\\new", "");
        let master = probe_role(&cluster, NodeRole::Master);
        assert_eq!(master.under_mount_point, ["a?b\\new", "disk"]);
        let server = probe_role(&cluster, NodeRole::Chunkserver);
        assert_eq!(server.disks[&root.path_of("disk")].foreign, ["a?b\\new"]);
    }

    #[test]
    fn non_master_reports_whether_it_has_the_vip() {
        let (_root, mut cluster) = cluster_in_temp_dir();
        assert!(!probe_role(&cluster, NodeRole::Client).has_vip);
        cluster.vip.address = Ipv4Addr::LOCALHOST;
        assert!(probe_role(&cluster, NodeRole::Client).has_vip);
    }

    #[test]
    fn non_master_reports_the_masters_it_is_connected_to() {
        let (root, cluster) = cluster_in_temp_dir();
        let client = cluster.nodes_with_role(NodeRole::Client).next().unwrap();
        let script =
            moosefs_probe(&cluster, client).script.replace("/proc/net/tcp", &root.path_of("tcp"));
        let line = |at: u8, remote: &str, state: &str| {
            format!("   {at}: 0B0010AC:C3F2 {remote} {state} 0:0 0:0 0 0 0 1 1\n")
        };
        let used = line(0, "0900000A:24CD", "01");
        let ended = line(1, "0800000A:24CD", "06");
        let other = line(2, "0700000A:0016", "01");
        root.write("tcp", format!("  sl  local_address rem_address   st\n{used}{ended}{other}"));
        let masters = run_and_parse(&cluster, client, &script).masters;
        assert_eq!(masters, BTreeMap::from([(9421, BTreeSet::from([Ipv4Addr::new(10, 0, 0, 9)]))]));
    }

    #[test]
    fn client_without_a_mount_reports_no_space() {
        let (_root, cluster) = cluster_in_temp_dir();
        assert!(probe_role(&cluster, NodeRole::Client).mount_space.is_empty());
    }

    #[test]
    fn mount_is_probed_for_every_source_format() {
        let (root, mut cluster) = cluster_in_temp_dir();
        let path = root.to_string();
        let client = cluster.nodes.iter().position(|n| n.has_role(NodeRole::Client)).unwrap();
        cluster.nodes[client].mounts.truncate(1);
        cluster.nodes[client].mounts[0].path.clone_from(&path);

        let node = &cluster.nodes[client];
        let script =
            moosefs_probe(&cluster, node).script.replace("/proc/mounts", &root.path_of("mounts"));
        for (line, is_probed) in [
            (r"mfs#mfsmaster:9421 PATH fuse rw 0 0", true),
            (r"mfs\043mfsmaster:9421 PATH fuse rw 0 0", true),
            (r"mfsmaster:9421 PATH fuse.mfs rw 0 0", true),
            (r"mfsmeta\043mfsmaster:9421 PATH fuse rw 0 0", true),
            (r"mfsmaster:9421 PATH fuse.mfsmeta rw 0 0", true),
            (r"other PATH fuse rw 0 0", false),
        ] {
            root.write("mounts", line.replace("PATH", &path) + "\n");
            assert_eq!(
                run_and_parse(&cluster, node, &script).mount_space.contains_key(&path),
                is_probed,
                "{line}"
            );
        }
    }

    #[test]
    fn processes_peers_and_mounts_are_read() {
        let (_root, mut cluster) = cluster_in_temp_dir();
        let text = "== uptime\n\
                    1000.50\n\
                    == kernel\n\
                    321 (mfsmaster) S 1 321 321 0 -1 4194624 1 0 0 0 5 3 0 0 20 0 1 0 90050 1 2 3\n\
                    3: 2F0010AC:24CC 2B0010AC:C3F2 01 00000000:00000000 00:00000000 00000000   \
                    420        0 1 1\n   4: 0000000000000000FFFF00002F0010AC:24CB \
                    0000000000000000FFFF00002A0010AC:C3F2 01 0:0 0:0 0 420 0 1 1\n\
                    == answers\n\
                    4096|100|50|/mnt/mfs\n\
                    no answer|/mnt/b c\n";

        let client = cluster.nodes.iter().position(|n| n.has_role(NodeRole::Client)).unwrap();
        cluster.nodes[client].mounts.truncate(1);
        let read =
            |text: String| parse_moosefs_facts(&cluster, &cluster.nodes[client], &text).unwrap();
        let facts = read(text.to_owned());
        assert_eq!(
            facts.processes,
            [DaemonProcess { pid: 321, name: "mfsmaster".into(), age: 100.0 }]
        );
        assert_eq!(facts.peers[&9420], BTreeSet::from([Ipv4Addr::new(172, 16, 0, 43)]));
        assert_eq!(facts.peers[&9419], BTreeSet::from([Ipv4Addr::new(172, 16, 0, 42)]));
        assert_eq!(
            facts.mount_space["/mnt/mfs"],
            Some(FilesystemSpace { total: 409_600, available: 204_800 })
        );
        assert_eq!(facts.mount_space["/mnt/b c"], None);
    }

    #[test]
    fn malformed_output_is_an_error() {
        let (_root, cluster) = cluster_in_temp_dir();
        for text in [
            "loose line\n",
            "== kernel\nx\n",
            "== kernel\n1 (mfsmaster\n",
            "== stat\na|b\n",
            "== headers\n00\n",
        ] {
            assert!(parse_moosefs_facts(&cluster, &cluster.nodes[0], text).is_err(), "{text}");
        }
    }
}
