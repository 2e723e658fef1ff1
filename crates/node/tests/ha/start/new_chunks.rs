//! Tests that a new chunk which mfsmaster logged but no chunkserver created is rolled back before
//! the start, if the witnesses of chunkservers without chunk commit make that certain.
//!
//! The module `replay` verifies that the chunks chosen are the first at their position in the file.

use std::fs;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::time::{Duration, Instant};

use sha2::{Digest, Sha256};

use super::metadata::{
    edit_data_file, run_start_check, set_known_chunkservers, with_metadata_fixture,
};
use crate::ha::sandbox::{MasterSandbox, lossy_text, unix_seconds};
use crate::ha::witnesses::WitnessSandbox;

/// The changes by which a client creates a file, begins to write to it and accesses it again. `NOW`
/// stands for their timestamp.
const INTERRUPTED_FIRST_WRITE: &str = "CREATE(1,f|x,1,438,18,0,0,0):40\n\
                                       ACQUIRE(1,40)\n\
                                       WRITE(40,0,1,0):4011\n\
                                       AMTIME(40,NOW,NOW,NOW)\n";
const NEW_CHUNK_HEX: &str = "0000000000000FAB";
const ROLLBACK_CHANGE: &str = "ROLLBACK(40,0,0,4011)";

/// A crashed master and three witnesses, of which the first two are also chunkservers with two
/// disks each.
struct ChunkCluster {
    witnesses: WitnessSandbox,
    node: MasterSandbox,
}

/// Listens on `127.0.0.NUMBER`, at `port` or else at a free one, like a chunkserver without chunk
/// commit: it closes the connection at a request that it does not know. Returns its address.
fn start_chunkserver(number: u8, port: u16) -> SocketAddrV4 {
    let ip = Ipv4Addr::new(127, 0, 0, number);
    let listener = TcpListener::bind((ip, port)).unwrap();
    let address = SocketAddrV4::new(ip, listener.local_addr().unwrap().port());
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let _ = connection.read(&mut [0; 4096]);
        }
    });
    address
}

/// Returns an address on `127.0.0.NUMBER` at which nothing listens.
fn unused_address(number: u8) -> SocketAddrV4 {
    let ip = Ipv4Addr::new(127, 0, 0, number);
    SocketAddrV4::new(ip, TcpListener::bind((ip, 0)).unwrap().local_addr().unwrap().port())
}

/// Returns `mfschunkserver.cfg` as `provision` writes it, taken from the snapshot of that step.
fn provisioned_chunkserver_cfg() -> String {
    let steps = include_str!(
        "../../../../../src/step/moosefs/snapshots/mfsctl__step__moosefs__chunkserver__tests__config_files_are_written_once.snap"
    );
    let lines = steps.lines().skip_while(|l| *l != "- write /etc/mfs/mfschunkserver.cfg").skip(2);
    let text: String =
        lines.map_while(|l| l.strip_prefix("    | ")).map(|l| format!("{l}\n")).collect();
    assert!(text.contains("\nHDD_CONF_FILENAME = /etc/mfs/mfshdd.cfg\n"), "{text}");
    text
}

impl ChunkCluster {
    /// Creates the cluster, with `changes` appended to the master's changelog as of five seconds
    /// ago.
    fn new(changes: &str) -> Self {
        let witnesses = WitnessSandbox::new(3);
        for server in 1..=2 {
            for disk in ["hdd1", "hdd2"] {
                let path = witnesses.path(&format!("cs{server}/{disk}"));
                for folder in 0..256 {
                    fs::create_dir_all(path.join(format!("{folder:02X}"))).unwrap();
                }
                fs::write(path.join(".metaid"), "id").unwrap();
            }
            // The list has markers, a size limit, an empty line, a comment, and no final newline.
            let disks = witnesses.path(&format!("cs{server}")).display().to_string();
            let list = witnesses.path(&format!("mfshdd{server}.cfg"));
            fs::write(&list, format!("# disks\n\n*~{disks}/hdd1/ -5GiB\n{disks}/hdd2")).unwrap();
            fs::write(witnesses.path(&format!("uptime{server}")), "180.00 1.00\n").unwrap();
            let config = provisioned_chunkserver_cfg()
                .replace("/etc/mfs/mfshdd.cfg", &list.display().to_string());
            fs::write(witnesses.path(&format!("mfschunkserver{server}.cfg")), config).unwrap();
        }

        let cluster = Self {
            node: with_metadata_fixture(witnesses.create_master("node1"), "m1.crash2"),
            witnesses,
        };
        cluster.set_known_chunkservers(&[1, 2]);
        cluster.append_changes(changes, 5);
        cluster
    }

    /// Starts a chunkserver at `127.0.0.N` for each of `numbers`, and makes them the known ones.
    fn set_known_chunkservers(&self, numbers: &[u8]) {
        let servers = Vec::from_iter(numbers.iter().map(|number| start_chunkserver(*number, 0)));
        set_known_chunkservers(&self.node, &servers);
    }

    /// Starts a chunkserver at `127.0.0.NUMBER`, and logs that it has joined.
    fn add_chunkserver(&self, number: u8) {
        let server = start_chunkserver(number, 0);
        self.append_changes(&format!("CSDBOP(0,{},{},7)", server.ip().to_bits(), server.port()), 5);
    }

    /// Appends `changes`, one per line, to the changelog with a timestamp of `seconds_ago`.
    fn append_changes(&self, changes: &str, seconds_ago: i64) {
        let at = unix_seconds().checked_add_signed(-seconds_ago).unwrap().to_string();
        let mut log = self.node.read("data/mfs/changelog.0.mfs");
        let next: u64 =
            log.lines().last().unwrap().split(':').next().unwrap().parse::<u64>().unwrap() + 1;
        for (number, change) in (next..).zip(changes.lines()) {
            log += &format!("{number}: {at}|{}\n", change.replace("NOW", &at));
        }
        self.node.write("data/mfs/changelog.0.mfs", &log);
    }

    /// Creates the file of `chunk` in a directory of a chunkserver's disk, such as `cs1/hdd1/00`.
    fn create_chunk_file(&self, directory: &str, chunk: &str) {
        fs::write(
            self.witnesses.path(directory).join(format!("chunk_{chunk}_00000001.mfs")),
            "MFSC 1.0",
        )
        .unwrap();
    }

    /// Runs `mfs-ha before-master`, which must succeed. Returns the changes that it appended,
    /// sorted, and its standard error.
    fn run_check(&self) -> (Vec<String>, String) {
        let before = self.node.read("data/mfs/changelog.0.mfs");
        let out = self.node.run_ha(&["before-master"]);
        assert!(out.status.success(), "{}", lossy_text(&out.stderr));
        let after = self.node.read("data/mfs/changelog.0.mfs");
        let mut added: Vec<String> = after
            .strip_prefix(&before)
            .unwrap()
            .lines()
            .map(|l| l.split_once('|').unwrap().1.to_owned())
            .collect();
        added.sort();
        (added, lossy_text(&out.stderr))
    }
}

#[test]
fn new_chunk_that_no_chunkserver_has_is_rolled_back_once() {
    let cluster = ChunkCluster::new(INTERRUPTED_FIRST_WRITE);
    let (added, stderr) = cluster.run_check();
    assert_eq!(added, [ROLLBACK_CHANGE], "{stderr}");
    assert!(stderr.contains("1 chunk operations had reached no chunkserver: undone"), "{stderr}");
    assert_eq!(cluster.run_check().0, Vec::<String>::new());
    assert_eq!(
        std::fs::read_dir(cluster.witnesses.path("w1")).unwrap().count(),
        1,
        "only the unused vote"
    );
    assert_eq!(
        std::fs::read_to_string(cluster.witnesses.path("w1/mfs")).unwrap(),
        "- -\n",
        "a witness keeps nothing of it"
    );
}

/// Ubuntu 26.04 has the coreutils that are written in Rust, whose messages differ.
#[test]
fn chunk_is_rolled_back_although_stat_appends_an_error_number() {
    let cluster = ChunkCluster::new(INTERRUPTED_FIRST_WRITE);
    let stat = cluster.witnesses.path("bin/stat");
    fs::create_dir(cluster.witnesses.path("bin")).unwrap();
    fs::write(
        &stat,
        "#!/bin/bash\n\
         (exec -a stat /usr/bin/stat \"$@\") 2>&1 | sed 's/: No such file or directory$/& (os \
         error 2)/'\n",
    )
    .unwrap();
    test_executable::make_executable(&stat);
    for server in 1..=2 {
        let conf = cluster.witnesses.path(&format!("conf{server}"));
        let settings = fs::read_to_string(&conf).unwrap();
        fs::write(
            &conf,
            format!("{settings}PATH={}:$PATH\n", cluster.witnesses.path("bin").display()),
        )
        .unwrap();
    }

    let (added, stderr) = cluster.run_check();
    assert_eq!(added, [ROLLBACK_CHANGE], "{stderr}");
}

#[test]
fn each_chunk_is_rolled_back_only_if_no_disk_has_it() {
    let more = "CREATE(1,g,1,438,18,0,0,0):41\n\
                WRITE(41,0,1,0):4012\n\
                CREATE(1,h,1,438,18,0,0,0):42\n\
                WRITE(42,3,1,0):4013\n";
    let cluster = ChunkCluster::new(&format!("{INTERRUPTED_FIRST_WRITE}{more}"));
    cluster.create_chunk_file("cs2/hdd2/FF", NEW_CHUNK_HEX);
    cluster.create_chunk_file("cs1/hdd1/00", "0000000000000FAC");
    let (added, stderr) = cluster.run_check();
    assert_eq!(added, ["ROLLBACK(42,3,0,4013)", "UNLOCK(4011)", "UNLOCK(4012)"], "{stderr}");
}

#[test]
fn at_most_sixteen_chunks_are_rolled_back() {
    let many: String = (0..20)
        .map(|n| {
            format!("CREATE(1,g{n},1,438,18,0,0,0):{0}\nWRITE({0},0,1,0):{1}\n", 50 + n, 5000 + n)
        })
        .collect();
    let cluster = ChunkCluster::new(&many);
    let (added, stderr) = cluster.run_check();
    let rolled_back = added.iter().filter(|change| change.starts_with("ROLLBACK")).count();
    assert_eq!((added.len(), rolled_back), (20, 16), "{stderr}");
}

/// The witnesses are not queried in that case, which could delay a failover.
#[test]
fn chunk_is_not_rolled_back_if_the_changelog_is_inconclusive() {
    let cases = [
        ("an older file", "WRITE(5,0,1,0):4011\n".to_owned(), 5),
        ("its length was told", format!("{INTERRUPTED_FIRST_WRITE}LENGTH(40,6,0)\n"), 5),
        ("removed", format!("{INTERRUPTED_FIRST_WRITE}UNLINK(1,f|x):40\n"), 5),
        ("replaced", format!("{INTERRUPTED_FIRST_WRITE}MOVE(1,a,1,f|x):39\n"), 5),
        (
            "replaced, as MooseFS 4 writes it",
            format!("{INTERRUPTED_FIRST_WRITE}MOVE(1,a,1,f|x,0):39\n"),
            5,
        ),
        ("renamed", format!("{INTERRUPTED_FIRST_WRITE}MOVE(1,f|x,1,b):40\n"), 5),
        ("something unknown since", format!("{INTERRUPTED_FIRST_WRITE}BREAKTHROUGH(1)\n"), 5),
        ("something unknown before", INTERRUPTED_FIRST_WRITE.replace("ACQUIRE", "BREAKTHROUGH"), 5),
        (
            "written before",
            format!("{INTERRUPTED_FIRST_WRITE}UNLOCK(4011)\nWRITE(40,0,1,0):4011\n"),
            5,
        ),
        ("long ago", INTERRUPTED_FIRST_WRITE.to_owned(), 160),
        ("a wrong clock", INTERRUPTED_FIRST_WRITE.to_owned(), -60),
    ];

    for (description, changes, ago) in cases {
        let cluster = ChunkCluster::new("");
        cluster.append_changes(&changes, ago);
        cluster.witnesses.set_all_unreachable(true);
        let (added, stderr) = cluster.run_check();
        assert_eq!(added, ["UNLOCK(4011)"], "{description}: {stderr}");
        assert!(!stderr.contains("not certain"), "{description}: {stderr}");
    }

    // Changes are missing between the creation and the write, and the metadata were saved after it.
    for (missing, expected) in [("nothing", ROLLBACK_CHANGE), ("ACQUIRE", "UNLOCK(4011)")] {
        let cluster = ChunkCluster::new(INTERRUPTED_FIRST_WRITE);
        let log = cluster.node.read("data/mfs/changelog.0.mfs");
        let kept: String = log
            .lines()
            .filter(|line| !line.contains(missing))
            .map(|line| format!("{line}\n"))
            .collect();
        cluster.node.write("data/mfs/changelog.0.mfs", &kept);
        let last: u64 = log.lines().last().unwrap().split(':').next().unwrap().parse().unwrap();
        edit_data_file(&cluster.node, "metadata.mfs.back", |all| {
            [&all[..8], &last.to_be_bytes(), &all[16..]].concat()
        });

        let (added, stderr) = cluster.run_check();
        assert_eq!(added, [expected], "{missing}: {stderr}");
    }
}

/// A chunkserver reports only chunks that were never written to, so this one would be rolled back
/// together with its data.
#[test]
fn chunk_written_between_the_rotation_and_the_last_changes_is_not_rolled_back() {
    let busy = "ACCESS(5)\n".repeat(100_000);
    let cluster = ChunkCluster::new(&format!(
        "{INTERRUPTED_FIRST_WRITE}UNLOCK(4011)\n{busy}WRITE(40,0,1,0):4011\n"
    ));
    let log = cluster.node.read("data/mfs/changelog.0.mfs");
    let hour = log.find("ACQUIRE(1,40)\n").unwrap() + "ACQUIRE(1,40)\n".len();
    cluster.node.write("data/mfs/changelog.1.mfs", &log[..hour]);
    cluster.node.write("data/mfs/changelog.0.mfs", &log[hour..]);
    let (added, stderr) = cluster.run_check();
    assert_eq!(added, ["UNLOCK(4011)"], "{stderr}");
}

#[test]
fn locks_are_found_among_all_changes_of_the_last_two_minutes() {
    let cluster = ChunkCluster::new("");
    for (chunk, ago) in [(1, 300), (2, 200), (3, 110), (4, 50), (5, 0)] {
        cluster.append_changes(
            &format!("WRITE({chunk},0,0,0):{chunk}\n{}", "ACCESS(5)\n".repeat(50_000)),
            ago,
        );
    }
    let (added, stderr) = cluster.run_check();
    assert_eq!(added, ["UNLOCK(3)", "UNLOCK(4)", "UNLOCK(5)"], "{stderr}");
}

#[test]
fn chunk_is_not_rolled_back_if_any_chunkserver_is_in_doubt() {
    type BreakCluster = fn(&ChunkCluster);
    let cases: [(&str, BreakCluster); 13] = [
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| {
            w.witnesses.set_unreachable(2, true)
        }),
        ("chunkserver 127.0.0.9 is not a witness", |w| w.set_known_chunkservers(&[1, 2, 9])),
        ("there are two chunkservers at 127.0.0.2", |w| {
            w.add_chunkserver(2);
            w.append_changes(&INTERRUPTED_FIRST_WRITE.replace("40", "41").replace("f|x", "g"), 5);
        }),
        // This chunkserver joined after the metadata were saved. It is a witness, but has no disks
        // to search.
        ("chunkserver 127.0.0.3 does not report its new chunks", |w| {
            w.add_chunkserver(3);
            w.append_changes(&INTERRUPTED_FIRST_WRITE.replace("40", "41").replace("f|x", "g"), 5);
        }),
        ("no chunkserver is known", |w| w.set_known_chunkservers(&[])),
        ("the chunkservers in metadata.mfs.back cannot be read", |w| {
            edit_data_file(&w.node, "metadata.mfs.back", |all| {
                let at = all.windows(8).position(|b| b == b"CSDB 1.3").unwrap();
                [&all[..at], b"CSDB 1.4", &all[at + 8..]].concat()
            });
        }),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| {
            fs::write(w.witnesses.path("mfshdd1.cfg"), "# none\n").unwrap()
        }),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| {
            fs::remove_dir_all(w.witnesses.path("cs1/hdd2")).unwrap()
        }),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| {
            fs::remove_file(w.witnesses.path("cs1/hdd1/.metaid")).unwrap()
        }),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| {
            fs::remove_dir(w.witnesses.path("cs1/hdd2/7F")).unwrap()
        }),
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| {
            fs::write(w.witnesses.path("mfschunkserver2.cfg"), "HDD_CONF_FILENAME=/elsewhere")
                .unwrap();
        }),
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| {
            fs::write(w.witnesses.path("uptime2"), "179.99 300.00\n").unwrap()
        }),
        // A directory that cannot be searched, as on a broken disk, is not the same as a missing
        // file.
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| {
            fs::remove_dir(w.witnesses.path("cs2/hdd2/7F")).unwrap();
            fs::write(w.witnesses.path("cs2/hdd2/7F"), "").unwrap();
        }),
    ];

    for (reason, spoil) in cases {
        let cluster = ChunkCluster::new(INTERRUPTED_FIRST_WRITE);
        spoil(&cluster);
        let (added, stderr) = cluster.run_check();
        assert!(!added.is_empty(), "{reason}: {added:?}");
        assert!(added.iter().all(|change| change.starts_with("UNLOCK(")), "{reason}: {added:?}");
        assert!(stderr.contains(reason), "{reason}: {stderr}");
        assert!(stderr.contains("not certain"), "{reason}: {stderr}");
        assert_eq!(run_start_check(&cluster.node), Ok("-a".to_owned()));
    }
}

/// The last change is five seconds old. A master that was up before it is taking over.
#[test]
fn a_chunkserver_that_is_down_is_awaited_only_by_a_master_that_has_just_booted() {
    for (uptime, expected) in [("1.00 1.00", ROLLBACK_CHANGE), ("100.00 1.00", "UNLOCK(4011)")] {
        let cluster = ChunkCluster::new(INTERRUPTED_FIRST_WRITE);
        let late = unused_address(2);
        set_known_chunkservers(&cluster.node, &[late]);
        cluster.node.write("proc/uptime", uptime);

        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_secs(4));
            (expected == ROLLBACK_CHANGE).then(|| start_chunkserver(2, late.port()))
        });
        let began = Instant::now();
        let (added, stderr) = cluster.run_check();

        assert_eq!(added, [expected], "{stderr}");
        let is_postponed = cluster.node.exists("data/.mfs-ha/postponed-operations");
        assert_eq!(is_postponed, expected != ROLLBACK_CHANGE, "{stderr}");
        assert_eq!(began.elapsed() < Duration::from_secs(3), is_postponed, "{stderr}");
    }
}

#[test]
fn witness_answers_only_well_formed_authenticated_chunk_queries() {
    let cluster = ChunkCluster::new("");
    cluster.create_chunk_file("cs1/hdd2/33", NEW_CHUNK_HEX);
    let ask_as = |secret: &str, token: &str| {
        let answer = cluster.witnesses.exchange_raw(|nonce| {
            let sealed =
                Sha256::digest(format!("{secret}|{nonce}|chunks|mfs|node1|{token}|{secret}\n"));
            format!(
                "chunks mfs node1 {token} {}\n",
                sealed.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
            )
        });
        answer.trim().rsplit_once(' ').map_or("silent", |(words, _)| words).to_owned()
    };

    let ask = |token: &str| ask_as("s3cret $x", token);
    assert_eq!(ask("0000000000000FAA"), "yes - -");
    assert_eq!(ask("0000000000000FAA.0000000000000FAB"), "yes - 0000000000000FAB");
    for bad in [
        "FAB",
        "00000000000000FAB",
        "0000000000000fab",
        "0000000000000FAB-",
        &format!("{NEW_CHUNK_HEX}.").repeat(16),
    ] {
        assert_eq!(ask(bad), "no - -", "{bad}");
    }
    assert_eq!(ask_as("x", NEW_CHUNK_HEX), "silent");
}
