//! Chunks that mfsmaster had written down and no chunkserver heard of: taken back before the start, when that is certain. `replay` proves
//! which are the first at their place.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use sha2::{Digest, Sha256};

use super::metadata::{change, check, filled};
use crate::sandbox::{Node, epoch, text};
use crate::witnesses::Witnesses;

/// A file made and written to, and the writer's next look at it; `NOW` stands for a moment ago.
const BEGUN: &str = "CREATE(1,f|x,1,438,18,0,0,0):40\nACQUIRE(1,40)\nWRITE(40,0,1,0):4011\nAMTIME(40,NOW,NOW,NOW)\n";
const CHUNK: &str = "0000000000000FAB";
const BACK: &str = "ROLLBACK(40,0,0,4011)";

/// Two chunkservers of two disks each, which are witnesses too, and a witness beside them.
struct World {
    witnesses: Witnesses,
    node: Node,
}

/// mfschunkserver.cfg as provision writes it.
fn provisioned() -> String {
    let steps =
        include_str!("../../../../../src/step/moosefs/snapshots/mfsctl__step__moosefs__chunkserver__tests__the_files_then_nothing.snap");
    let lines = steps.lines().skip_while(|l| *l != "- write /etc/mfs/mfschunkserver.cfg").skip(2);
    let text: String = lines.map_while(|l| l.strip_prefix("    | ")).map(|l| format!("{l}\n")).collect();
    assert!(text.contains("\nHDD_CONF_FILENAME = /etc/mfs/mfshdd.cfg\n"), "{text}");
    text
}

impl World {
    fn new(changes: &str) -> Self {
        let witnesses = Witnesses::new(3);
        for server in 1..=2 {
            for disk in ["hdd1", "hdd2"] {
                let path = witnesses.path(&format!("cs{server}/{disk}"));
                for folder in 0..256 {
                    fs::create_dir_all(path.join(format!("{folder:02X}"))).unwrap();
                }
                fs::write(path.join(".metaid"), "id").unwrap();
            }
            // Marks, a limit, an empty line, a comment, no newline at the end.
            let disks = witnesses.path(&format!("cs{server}")).display().to_string();
            let list = witnesses.path(&format!("mfshdd{server}.cfg"));
            fs::write(&list, format!("# disks\n\n*~{disks}/hdd1/ -5GiB\n{disks}/hdd2")).unwrap();
            fs::write(witnesses.path(&format!("uptime{server}")), "180.00 1.00\n").unwrap();
            let own = provisioned().replace("/etc/mfs/mfshdd.cfg", &list.display().to_string());
            fs::write(witnesses.path(&format!("mfschunkserver{server}.cfg")), own).unwrap();
        }
        let world = Self { node: filled(witnesses.node("node1"), "m1.crash2"), witnesses };
        world.chunkservers(&[1, 2]);
        // No others came later.
        let log = world.node.read("data/mfs/changelog.0.mfs");
        let kept = |l: &str| l.split_once("|CSDBOP(").map_or(l.to_owned(), |(head, _)| format!("{head}|IDLE()"));
        world.node.write("data/mfs/changelog.0.mfs", &log.lines().map(|l| kept(l) + "\n").collect::<String>());
        world.append(changes, 5);
        world
    }

    /// Those that the metadata names: 127.0.0.N each.
    fn chunkservers(&self, numbers: &[u8]) {
        change(&self.node, "metadata.mfs.back", |all| {
            let at = all.windows(8).position(|w| w == b"CSDB 1.3").unwrap() + 8;
            let length = usize::try_from(u64::from_be_bytes(all[at..at + 8].try_into().unwrap())).unwrap();
            let count = u8::try_from(numbers.len()).unwrap();
            let mut section = vec![0, 0, 0, count];
            for (id, number) in numbers.iter().enumerate() {
                section.extend([127, 0, 0, *number, 0x24, 0xCE, 0, u8::try_from(id).unwrap() + 1, 0, 0, 0, 0, 0]);
            }
            [&all[..at], &(section.len() as u64).to_be_bytes(), &section, &all[at + 8 + length..]].concat()
        });
    }

    /// Changes that were written so many seconds ago.
    fn append(&self, changes: &str, ago: i64) {
        let at = epoch().checked_add_signed(-ago).unwrap().to_string();
        let mut log = self.node.read("data/mfs/changelog.0.mfs");
        let next: u64 = log.lines().last().unwrap().split(':').next().unwrap().parse::<u64>().unwrap() + 1;
        for (number, change) in (next..).zip(changes.lines()) {
            log += &format!("{number}: {at}|{}\n", change.replace("NOW", &at));
        }
        self.node.write("data/mfs/changelog.0.mfs", &log);
    }

    fn give(&self, place: &str, chunk: &str) {
        fs::write(self.witnesses.path(place).join(format!("chunk_{chunk}_00000001.mfs")), "MFSC 1.0").unwrap();
    }

    /// What the check appended, sorted, and what it said.
    fn checked(&self) -> (Vec<String>, String) {
        let before = self.node.read("data/mfs/changelog.0.mfs");
        let out = self.node.ha(&["before-master"]);
        assert!(out.status.success(), "{}", text(&out.stderr));
        let after = self.node.read("data/mfs/changelog.0.mfs");
        let mut added: Vec<String> =
            after.strip_prefix(&before).unwrap().lines().map(|l| l.split_once('|').unwrap().1.to_owned()).collect();
        added.sort();
        (added, text(&out.stderr))
    }
}

#[test]
fn a_new_chunk_that_is_nowhere_is_taken_back_once() {
    let world = World::new(BEGUN);
    let (added, said) = world.checked();
    assert_eq!(added, [BACK], "{said}");
    assert!(said.contains("1 of them had created a chunk that no chunkserver has: rolled back"), "{said}");
    assert_eq!(world.checked().0, Vec::<String>::new());
    assert!(!world.witnesses.path("w1").exists(), "a witness keeps nothing of it");
}

/// Ubuntu 26.04 has the coreutils written in Rust.
#[test]
fn a_stat_that_adds_the_number_of_an_error_raises_no_doubt() {
    let world = World::new(BEGUN);
    let stat = world.witnesses.path("bin/stat");
    fs::create_dir(world.witnesses.path("bin")).unwrap();
    fs::write(&stat, "#!/bin/bash\n(exec -a stat /usr/bin/stat \"$@\") 2>&1 | sed 's/: No such file or directory$/& (os error 2)/'\n")
        .unwrap();
    fs::set_permissions(&stat, fs::Permissions::from_mode(0o755)).unwrap();
    for server in 1..=2 {
        let conf = world.witnesses.path(&format!("conf{server}"));
        let settings = fs::read_to_string(&conf).unwrap();
        fs::write(&conf, format!("{settings}PATH={}:$PATH\n", world.witnesses.path("bin").display())).unwrap();
    }
    let (added, said) = world.checked();
    assert_eq!(added, [BACK], "{said}");
}

#[test]
fn a_chunk_that_a_disk_has_stays_and_each_is_judged_by_itself() {
    let more = "CREATE(1,g,1,438,18,0,0,0):41\nWRITE(41,0,1,0):4012\nCREATE(1,h,1,438,18,0,0,0):42\nWRITE(42,3,1,0):4013\n";
    let world = World::new(&format!("{BEGUN}{more}"));
    world.give("cs2/hdd2/FF", CHUNK);
    world.give("cs1/hdd1/00", "0000000000000FAC");
    let (added, said) = world.checked();
    assert_eq!(added, ["ROLLBACK(42,3,0,4013)", "UNLOCK(4011)", "UNLOCK(4012)"], "{said}");
}

#[test]
fn more_than_a_question_holds_are_left() {
    let many: String = (0..20).map(|n| format!("CREATE(1,g{n},1,438,18,0,0,0):{0}\nWRITE({0},0,1,0):{1}\n", 50 + n, 5000 + n)).collect();
    let world = World::new(&many);
    let (added, said) = world.checked();
    let back = added.iter().filter(|change| change.starts_with("ROLLBACK")).count();
    assert_eq!((added.len(), back), (20, 16), "{said}");
}

/// Then nobody is asked either, which could cost a takeover its time.
#[test]
fn a_doubt_in_the_log_leaves_a_chunk_as_it_is() {
    let cases = [
        ("an older file", "WRITE(5,0,1,0):4011\n".to_owned(), 5),
        ("its length was told", format!("{BEGUN}LENGTH(40,6,0)\n"), 5),
        ("removed", format!("{BEGUN}UNLINK(1,f|x):40\n"), 5),
        ("replaced", format!("{BEGUN}MOVE(1,a,1,f|x):39\n"), 5),
        ("replaced, as MooseFS 4 writes it", format!("{BEGUN}MOVE(1,a,1,f|x,0):39\n"), 5),
        ("renamed", format!("{BEGUN}MOVE(1,f|x,1,b):40\n"), 5),
        ("something unknown since", format!("{BEGUN}BREAKTHROUGH(1)\n"), 5),
        ("something unknown before", BEGUN.replace("ACQUIRE", "APPEND"), 5),
        ("written before", format!("{BEGUN}UNLOCK(4011)\nWRITE(40,0,1,0):4011\n"), 5),
        ("long ago", BEGUN.to_owned(), 160),
        ("a wrong clock", BEGUN.to_owned(), -60),
    ];
    for (what, changes, ago) in cases {
        let world = World::new("");
        world.append(&changes, ago);
        world.witnesses.deafen_all(true);
        let (added, said) = world.checked();
        assert_eq!(added, ["UNLOCK(4011)"], "{what}: {said}");
        assert!(!said.contains("not certain"), "{what}: {said}");
    }
    // Changes that are missing between the two.
    for (missing, first) in [("nothing", 1), ("ACQUIRE", 0)] {
        let world = World::new(BEGUN);
        let log = world.node.read("data/mfs/changelog.0.mfs");
        let kept: String = log.lines().filter(|line| !line.contains(missing)).map(|line| format!("{line}\n")).collect();
        world.node.write("data/mfs/changelog.0.mfs", &kept);
        let next = log.lines().last().unwrap().split(':').next().unwrap().parse::<u64>().unwrap() + 1;
        let (_, found) = node::metadata::locks::find(&world.node.path("data/mfs"), next).unwrap();
        assert_eq!(found.len(), first, "{missing}");
    }
}

/// A chunkserver tells only of chunks that were never written to: this one would be taken back with its data.
#[test]
fn a_chunk_stays_that_was_written_between_the_full_hour_and_the_last_changes() {
    let busy = "ACCESS(5)\n".repeat(100_000);
    let world = World::new(&format!("{BEGUN}UNLOCK(4011)\n{busy}WRITE(40,0,1,0):4011\n"));
    let log = world.node.read("data/mfs/changelog.0.mfs");
    let hour = log.find("ACQUIRE(1,40)\n").unwrap() + "ACQUIRE(1,40)\n".len();
    world.node.write("data/mfs/changelog.1.mfs", &log[..hour]);
    world.node.write("data/mfs/changelog.0.mfs", &log[hour..]);
    let (added, said) = world.checked();
    assert_eq!(added, ["UNLOCK(4011)"], "{said}");
}

#[test]
fn a_lock_is_found_behind_all_changes_of_two_minutes() {
    let world = World::new("");
    for (chunk, ago) in [(1, 300), (2, 200), (3, 110), (4, 50), (5, 0)] {
        world.append(&format!("WRITE({chunk},0,0,0):{chunk}\n{}", "ACCESS(5)\n".repeat(50_000)), ago);
    }
    let (added, said) = world.checked();
    assert_eq!(added, ["UNLOCK(3)", "UNLOCK(4)", "UNLOCK(5)"], "{said}");
}

#[test]
fn a_doubt_about_any_chunkserver_leaves_a_chunk_as_it_is() {
    type Spoil = fn(&World);
    let cases: [(&str, Spoil); 13] = [
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| w.witnesses.deafen(2, true)),
        ("chunkserver 127.0.0.9 is not a witness", |w| w.chunkservers(&[1, 2, 9])),
        ("there are two chunkservers at 127.0.0.2", |w| {
            w.append("CSDBOP(0,2130706434,9522,7)\n", 5);
            w.append(&BEGUN.replace("40", "41").replace("f|x", "g"), 5);
        }),
        // It came after the metadata was written, and is a witness, but has no disks to look at.
        ("chunkserver 127.0.0.3 does not report its new chunks", |w| {
            w.append("CSDBOP(0,2130706435,9422,7)\n", 5);
            w.append(&BEGUN.replace("40", "41").replace("f|x", "g"), 5);
        }),
        ("no chunkserver is known", |w| w.chunkservers(&[])),
        ("the chunkservers in metadata.mfs.back cannot be read", |w| {
            change(&w.node, "metadata.mfs.back", |all| {
                let at = all.windows(8).position(|b| b == b"CSDB 1.3").unwrap();
                [&all[..at], b"CSDB 1.4", &all[at + 8..]].concat()
            });
        }),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| fs::write(w.witnesses.path("mfshdd1.cfg"), "# none\n").unwrap()),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| fs::remove_dir_all(w.witnesses.path("cs1/hdd2")).unwrap()),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| fs::remove_file(w.witnesses.path("cs1/hdd1/.metaid")).unwrap()),
        ("chunkserver 127.0.0.1 does not report its new chunks", |w| fs::remove_dir(w.witnesses.path("cs1/hdd2/7F")).unwrap()),
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| {
            fs::write(w.witnesses.path("mfschunkserver2.cfg"), "HDD_CONF_FILENAME=/elsewhere").unwrap();
        }),
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| fs::write(w.witnesses.path("uptime2"), "179.99 300.00\n").unwrap()),
        // A folder that cannot be looked into, as on a broken disk: not the same as a file that is not there.
        ("chunkserver 127.0.0.2 does not report its new chunks", |w| {
            fs::remove_dir(w.witnesses.path("cs2/hdd2/7F")).unwrap();
            fs::write(w.witnesses.path("cs2/hdd2/7F"), "").unwrap();
        }),
    ];
    for (why, spoil) in cases {
        let world = World::new(BEGUN);
        spoil(&world);
        let (added, said) = world.checked();
        assert!(!added.is_empty() && added.iter().all(|change| change.starts_with("UNLOCK(")), "{why}: {added:?}");
        assert!(said.contains(why) && said.contains("not certain"), "{why}: {said}");
        assert_eq!(check(&world.node), Ok("-a".to_owned()));
    }
}

#[test]
fn a_witness_answers_only_what_is_well_asked() {
    let world = World::new("");
    world.give("cs1/hdd2/33", CHUNK);
    let ask_as = |secret: &str, token: &str| {
        let answer = world.witnesses.raw(|nonce| {
            let sealed = Sha256::digest(format!("{secret}|{nonce}|chunks|mfs|node1|{token}|{secret}\n"));
            format!("chunks mfs node1 {token} {}\n", sealed.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
        });
        answer.trim().rsplit_once(' ').map_or("silent", |(words, _)| words).to_owned()
    };
    let ask = |token: &str| ask_as("s3cret $x", token);
    assert_eq!(ask("0000000000000FAA"), "yes - -");
    assert_eq!(ask("0000000000000FAA.0000000000000FAB"), "yes - 0000000000000FAB");
    for bad in ["FAB", "00000000000000FAB", "0000000000000fab", "0000000000000FAB-", &format!("{CHUNK}.").repeat(16)] {
        assert_eq!(ask(bad), "no - -", "{bad}");
    }
    assert_eq!(ask_as("x", CHUNK), "silent");
}
