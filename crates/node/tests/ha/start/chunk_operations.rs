//! Tests which chunk operations a start undoes, on metadata that the real mfsmaster has saved. The
//! chunkservers are fakes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::PathBuf;

use node::metadata::chunk_operations::{Replica, ReplicaFinder, ReplicaSearch};
use node::metadata::{base, changes, locks};

use super::metadata::{master_with_fixture, run_start_check, set_known_chunkservers};
use crate::ha::real_mfsmaster::RealMfsmaster;

const TIME: u64 = 1_900_000_000;

/// The changes in the saved metadata. After a link, a device and a directory, they create these
/// files:
///
/// | inode | name | chunks |
/// |---|---|---|
/// | 5 | `old` | 1 in version 3, a hole, and 2 in version 1 |
/// | 6 | `a,b` | 3 in version 2 |
/// | 7 | `shared` | 4 in version 2 |
/// | 8 | `copy`, a snapshot of `shared` | the same |
/// | 9 | `other` | none |
const SAVED_CHANGES: &str = "SETMETAID(123456789012)
    CSDBOP(0,2130706433,9422,1)
    CSDBOP(0,2130706433,9522,2)
    SYMLINK(1,link,target,0,0):2
    CREATE(1,device,5,438,18,0,0,77):3
    CREATE(1,directory,2,493,18,0,0,0):4
    CREATE(1,old,1,438,18,0,0,0):5
    WRITE(5,0,1,0):1 WRITE(5,0,1,0):1 TRUNC(5,0):1 UNLOCK(1)
    WRITE(5,2,1,0):2 LENGTH(5,134217800,0) UNLOCK(2)
    CREATE(1,a%2Cb,1,438,18,0,0,0):6
    WRITE(6,0,1,0):3 SETVERSION(3,2) LENGTH(6,100,0) UNLOCK(3)
    CREATE(1,shared,1,438,18,0,0,0):7
    WRITE(7,0,1,0):4 WRITE(7,0,1,0):4 LENGTH(7,100,0) UNLOCK(4)
    SNAPSHOT(7,1,copy,0,0,0,[0],18):0,0,0,0,0,0
    CREATE(1,other,1,438,18,0,0,0):9";
const SAVED_REPLICAS: [Replica; 4] = [(1, 3), (2, 1), (3, 2), (4, 2)];

/// Returns `changes`, which are separated by white space, as a changelog from `first_id` on.
fn number_changes(first_id: u64, changes: &str) -> String {
    let lines = (first_id..).zip(changes.split_whitespace());
    lines.map(|(id, change)| format!("{id}: {TIME}|{change}\n")).collect()
}

/// Chunkservers that all have the library.
#[derive(Default)]
struct FakeChunkservers {
    replicas: BTreeSet<Replica>,
    is_one_silent: bool,
    has_booted: bool,
    /// The chunkservers of each query, and whether it was to wait for their boot.
    queries: RefCell<Vec<(Vec<String>, bool)>>,
}

impl FakeChunkservers {
    /// Creates chunkservers with the replicas of the saved metadata, except those of the chunks in
    /// `replicas`, which take their place.
    fn with(replicas: &[Replica]) -> Self {
        let is_kept = |saved: &Replica| replicas.iter().all(|(chunk, _)| *chunk != saved.0);
        let all = SAVED_REPLICAS.into_iter().filter(is_kept).chain(replicas.iter().copied());
        Self { replicas: all.collect(), ..Self::default() }
    }
}

impl ReplicaFinder for FakeChunkservers {
    fn has_booted_since(&self, _: u64) -> bool {
        self.has_booted
    }

    fn find_replicas(
        &self,
        servers: &BTreeSet<SocketAddrV4>,
        wanted: &[Replica],
        waits_for_boot: bool,
    ) -> ReplicaSearch {
        let servers = servers.iter().map(ToString::to_string).collect();
        self.queries.borrow_mut().push((servers, waits_for_boot));
        ReplicaSearch {
            found: wanted.iter().filter(|one| self.replicas.contains(one)).copied().collect(),
            without_library: Vec::new(),
            failure: self.is_one_silent.then(|| "one is silent".to_owned()),
        }
    }

    fn find_absent_through_witnesses(
        &self,
        _: &[SocketAddrV4],
        _: &[u64],
    ) -> Result<Vec<u64>, String> {
        panic!("chunkservers with the library need no witness")
    }
}

/// A data directory with saved metadata and a changelog.
pub struct Volume(tempfile::TempDir);

impl Volume {
    pub fn new(metadata: &[u8], changelog: &str) -> Self {
        let volume = Self(tempfile::tempdir().unwrap());
        fs::write(volume.path("metadata.mfs.back"), metadata).unwrap();
        fs::write(volume.path("changelog.0.mfs"), changelog).unwrap();
        volume
    }

    /// Creates a volume on which `changes` follow `metadata`.
    fn with_changes(metadata: &[u8], changes: &str) -> Self {
        let volume = Self::new(metadata, "");
        volume.log(changes);
        volume
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn changelog(&self) -> String {
        fs::read_to_string(self.path("changelog.0.mfs")).unwrap()
    }

    fn log(&self, changes: &str) {
        let next_id = node::metadata::reachable_version(self.0.path()).unwrap();
        let text = self.changelog() + &number_changes(next_id, changes);
        fs::write(self.path("changelog.0.mfs"), text).unwrap();
    }

    /// Saves the metadata and rotates the changelog, as `master` does at the full hour.
    fn save(&self, master: &RealMfsmaster) {
        let metadata = fs::read(self.path("metadata.mfs.back")).unwrap();
        fs::write(
            self.path("metadata.mfs.back"),
            master.save(&metadata, &self.changelog()).unwrap(),
        )
        .unwrap();
        fs::rename(self.path("changelog.0.mfs"), self.path("changelog.1.mfs")).unwrap();
        fs::write(self.path("changelog.0.mfs"), "").unwrap();
    }

    /// Does what a start does about the writes in progress, and returns the appended changes.
    pub fn start(&self, finder: &dyn ReplicaFinder) -> Vec<String> {
        let data = self.0.path();
        let before = self.changelog();
        let base = base::read_base(data, "metadata.mfs.back").unwrap();
        let mut changes = changes::read_change_sequence(data, base.version).unwrap();

        locks::release_write_locks(data, &base, &self.path("postponed"), finder, &mut changes)
            .unwrap();

        let after = self.changelog();
        let added = after.strip_prefix(&before).unwrap().lines();
        added.map(|line| line.split_once('|').unwrap().1.to_owned()).collect()
    }
}

/// Calls `test` with each real mfsmaster, and the metadata that it saves after [`SAVED_CHANGES`].
fn with_saved_metadata(test: impl Fn(&RealMfsmaster, &[u8])) {
    for master in RealMfsmaster::find_all() {
        test(&master, &master.save(b"MFSM NEW", &number_changes(1, SAVED_CHANGES)).unwrap());
    }
}

/// Returns the chunks of each file and the versions of the saved chunks, after `changelog`.
fn chunks_after(master: &RealMfsmaster, metadata: &[u8], changelog: &str) -> Vec<String> {
    let dump = master.dump(&master.save(metadata, changelog).unwrap());
    let files = dump.values().filter_map(|line| Some(line.split_once("|c:(")?.1.to_owned()));
    let versions = SAVED_REPLICAS.map(|(chunk, _)| super::replay::dumped_version(&dump, chunk));
    files.chain([format!("{versions:?}")]).collect()
}

#[test]
fn files_are_as_before_the_operations_that_no_chunkserver_has_performed() {
    let operations = "WRITE(5,1,1,0):5 WRITE(5,3,1,0):6 WRITE(7,0,1,0):7 \
                      WRITE(5,0,1,0):1 TRUNC(6,0):3";
    with_saved_metadata(|master, metadata| {
        let volume = Volume::with_changes(metadata, operations);

        let added = volume.start(&FakeChunkservers::with(&[]));

        assert_eq!(
            added.join(" "),
            "SETVERSION(1,3) SETVERSION(3,2) ROLLBACK(5,1,0,5) ROLLBACK(5,3,0,6) \
             ROLLBACK(7,0,4,7) UNLOCK(1) UNLOCK(3)"
        );
        let idle = Volume::with_changes(metadata, "ACCESS(1)").changelog();
        assert_eq!(
            chunks_after(master, metadata, &volume.changelog()),
            chunks_after(master, metadata, &idle)
        );
        assert_eq!(volume.start(&FakeChunkservers::with(&[])), [""; 0]);
    });
}

#[test]
fn an_operation_is_undone_only_if_that_certainly_loses_nothing() {
    // The changes, the replicas that differ from the saved ones, and the undoing change.
    let cases: &[(&str, &[Replica], &str)] = &[
        // Some chunkserver has the result, or a later version.
        ("WRITE(5,1,1,0):5", &[(5, 1)], ""),
        ("WRITE(5,1,1,0):5", &[(5, 2)], ""),
        ("WRITE(5,0,1,0):1", &[(1, 3), (1, 4)], ""),
        ("WRITE(5,0,1,0):1", &[(1, 3), (1, 5)], ""),
        // No chunkserver has the predecessor.
        ("WRITE(5,0,1,0):1", &[(1, 2)], ""),
        ("WRITE(7,0,1,0):5", &[(4, 1)], ""),
        // It has ended, or is not the last.
        ("WRITE(5,1,1,0):5 UNLOCK(5)", &[], ""),
        ("WRITE(5,1,1,0):5 WRITE(5,1,0,0):5", &[], ""),
        ("WRITE(5,0,0,0):1", &[(1, 2)], ""),
        ("WRITE(5,1,1,0):5 UNLOCK(5) WRITE(5,1,1,0):5", &[], ""),
        ("WRITE(5,1,1,0):5 UNLOCK(5) WRITE(5,1,1,0):5", &[(5, 1)], "SETVERSION(5,1)"),
        // mfsmaster raises the version again after a replica has failed, and lowers it after all have.
        ("WRITE(5,0,1,0):1 SETVERSION(1,5)", &[(1, 4)], "SETVERSION(1,4)"),
        ("WRITE(5,0,1,0):1 SETVERSION(1,3)", &[(1, 2)], ""),
        // A copy on write.
        ("TRUNC(7,0):5", &[], "ROLLBACK(7,0,4,5)"),
        ("WRITE(8,0,1,0):5", &[], "ROLLBACK(8,0,4,5)"),
        ("WRITE(7,0,1,0):5 WRITE(8,0,0,0):4 UNLOCK(4)", &[], ""),
        ("WRITE(7,0,1,0):5 LENGTH(8,0,1) CHUNKDEL(4,2)", &[], ""),
        (
            "WRITE(6,0,1,0):3 UNLOCK(3) SNAPSHOT(6,1,x,0,0,0,[0],18):0,0,0,0,0,0 WRITE(6,0,1,0):5",
            &[(3, 3)],
            "ROLLBACK(6,0,3,5)",
        ),
        ("LENGTH(7,0,1) WRITE(7,0,1,0):5", &[], "ROLLBACK(7,0,0,5)"),
        // No change says which chunks a file has got from another one.
        ("SNAPSHOT(6,1,x,0,0,0,[0],18):0,0,0,0,0,0 WRITE(10,0,1,0):5", &[], ""),
        ("APPEND(9,6,0,0) WRITE(9,0,1,0):5", &[], ""),
        ("REPAIR(6,0):7 WRITE(5,0,1,0):1", &[], ""),
        ("BREAKTHROUGH(1) WRITE(5,1,1,0):5", &[], ""),
        // The file has lost the chunk, or may be gone.
        ("WRITE(5,1,1,0):5 LENGTH(5,0,1)", &[], ""),
        ("WRITE(6,1,1,0):5 UNLINK(1,a%2Cb):6", &[], ""),
        ("WRITE(6,1,1,0):5 MOVE(1,other,1,a%2Cb):9", &[], ""),
        ("WRITE(6,1,1,0):5 MOVE(1,other,1,old):9", &[], "ROLLBACK(6,1,0,5)"),
        ("UNLINK(1,a%2Cb):6 WRITE(6,1,1,0):5 EMPTYTRASH(6):1,0,0", &[], ""),
        ("WRITE(6,1,1,0):5 EMPTYTRASH(6):1,0,0", &[], "ROLLBACK(6,1,0,5)"),
        ("WRITE(8,0,1,0):5 SNAPSHOT(0,1,copy,128,0,0,[0],18):0,0,0,0,0,0", &[], ""),
    ];

    with_saved_metadata(|_, metadata| {
        for (changes, replicas, undoing) in cases {
            let mut added =
                Volume::with_changes(metadata, changes).start(&FakeChunkservers::with(replicas));
            added.retain(|change| !change.starts_with("UNLOCK"));
            assert_eq!(added.join(" "), *undoing, "{changes} with {replicas:?}");
        }
    });
}

#[test]
fn a_later_start_undoes_what_a_silent_chunkserver_has_left_undecided() {
    with_saved_metadata(|master, metadata| {
        let operations = "WRITE(5,1,1,0):5 WRITE(7,0,1,0):6 TRUNC(6,0):3 \
                          WRITE(5,3,1,0):7 WRITE(9,0,1,0):8 WRITE(5,4,1,0):9";
        let volume = Volume::with_changes(metadata, operations);
        let one_silent = FakeChunkservers { is_one_silent: true, ..FakeChunkservers::with(&[]) };

        let added = volume.start(&one_silent);
        assert_eq!(added, [3, 5, 6, 7, 8, 9].map(|chunk| format!("UNLOCK({chunk})")));
        assert_eq!(volume.start(&one_silent), [""; 0]);

        // A surviving client ends its write, a file is emptied, and the silent one has chunk 9.
        volume.log("UNLOCK(7) LENGTH(9,0,1)");
        volume.save(master);
        volume.log("ACCESS(1)");
        let all = FakeChunkservers { has_booted: true, ..FakeChunkservers::with(&[(9, 1)]) };

        assert_eq!(
            volume.start(&all),
            ["SETVERSION(3,2)", "ROLLBACK(5,1,0,5)", "ROLLBACK(7,0,4,6)"]
        );
        assert!(all.queries.take().iter().all(|(_, waits_for_boot)| !waits_for_boot));
        assert!(!volume.path("postponed").exists());
        let saved = fs::read(volume.path("metadata.mfs.back")).unwrap();
        master.save(&saved, &volume.changelog()).unwrap();
    });
}

#[test]
fn a_postponed_operation_is_given_up_without_all_later_changes() {
    with_saved_metadata(|master, metadata| {
        let volume = Volume::with_changes(metadata, "WRITE(5,1,1,0):5");
        volume.start(&FakeChunkservers { is_one_silent: true, ..FakeChunkservers::with(&[]) });
        assert!(volume.path("postponed").exists());

        volume.save(master);
        fs::remove_file(volume.path("changelog.1.mfs")).unwrap();
        volume.log("ACCESS(1)");

        assert_eq!(volume.start(&FakeChunkservers::with(&[])), [""; 0]);
        assert!(!volume.path("postponed").exists());
    });
}

#[test]
fn the_current_chunkservers_are_asked_and_awaited_only_after_a_boot() {
    // One is added, the first gets another port, and the second is removed.
    let changes = "CSDBOP(0,2130706434,9422,3) CSDBOP(2,2130706433,9622,1) \
                   CSDBOP(1,2130706433,9522,0) WRITE(5,1,1,0):5";
    with_saved_metadata(|_, metadata| {
        for has_booted in [false, true] {
            let servers = FakeChunkservers { has_booted, ..FakeChunkservers::with(&[(5, 1)]) };

            Volume::with_changes(metadata, changes).start(&servers);

            let current = ["127.0.0.1:9622", "127.0.0.2:9422"].map(String::from).to_vec();
            assert_eq!(servers.queries.take(), [(current, has_booted)]);
        }
    });
}

/// Listens like a chunkserver whose library finds `replicas`, and returns its address.
fn start_chunkserver(replicas: &'static [Replica]) -> SocketAddrV4 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let mut greeting = [0; 64];
            let length = connection.read(&mut greeting).unwrap();
            connection.write_all(&greeting[..length]).unwrap();

            let Some(Ok(request)) = BufReader::new(&connection).lines().next() else { continue };
            let names = replicas.iter().map(|(chunk, version)| format!("[{chunk},{version}]"));
            let found = Vec::from_iter(names.filter(|name| request.contains(name)));
            writeln!(connection, r#"{{"Ok":[{}]}}"#, found.join(",")).unwrap();
        }
    });
    address
}

#[test]
fn a_start_asks_the_library_of_each_chunkserver_however_old_the_operations_are() {
    let node = master_with_fixture("m1.crash2");
    let servers = [start_chunkserver(&[(4011, 1)]), start_chunkserver(&[(4012, 1)])];
    set_known_chunkservers(&node, &servers);
    let changes = "CREATE(1,f,1,438,18,0,0,0):40 WRITE(40,0,1,0):4011 UNLOCK(4011) \
                   TRUNC(40,0):4011 WRITE(40,1,1,0):4012 WRITE(40,2,1,0):4013";
    let changes = number_changes(203, changes).replace(&TIME.to_string(), "1795343000");
    let before = node.read("data/mfs/changelog.0.mfs") + &changes;
    node.write("data/mfs/changelog.0.mfs", &before);

    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));

    let after = node.read("data/mfs/changelog.0.mfs");
    let added = after.strip_prefix(&before).unwrap().lines();
    assert_eq!(
        Vec::from_iter(added.map(|line| line.split_once('|').unwrap().1)),
        ["SETVERSION(4011,1)", "ROLLBACK(40,2,0,4013)", "UNLOCK(4011)", "UNLOCK(4012)"]
    );
}
