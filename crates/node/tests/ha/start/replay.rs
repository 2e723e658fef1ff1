//! New chunks that are taken back before a start, judged by mfsmaster itself: it replays thousands of histories, each with what the start
//! appends to it. What comes out must be what would be there had the write never begun. `HISTORIES=20000` makes more of them.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::histories::{Change, History, World};
use crate::sandbox::{epoch, text};

/// In one log: a start of mfsmaster takes a second however little it reads.
const TOGETHER: usize = 1000;

/// Where mfsctl keeps the packages of its labs.
fn lab_cache() -> PathBuf {
    let path = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    path("MFSCTL_LAB_CACHE").or_else(|| Some(path("XDG_CACHE_HOME")?.join("mfsctl"))).unwrap_or_else(|| "/var/cache/mfsctl".into())
}

/// mfsmaster of one version, unpacked from the lab's packages, or by `scripts/setup`.
struct Master {
    version: String,
    tree: PathBuf,
    /// Removes what was unpacked here.
    _unpacked: Option<tempfile::TempDir>,
    /// The C library that it needs, where this machine's is too old: the one of the lab's kernel.
    library: Option<PathBuf>,
}

impl Master {
    /// The newest that the lab would install of MooseFS 3 and of MooseFS 4, as far as its cache has them.
    fn all() -> Vec<Self> {
        let below = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.path()).collect::<Vec<_>>();
        let cache = below(&lab_cache());
        let pools = cache.iter().flat_map(|entry| below(&entry.join("public/debian/pool")));
        let mut newest = BTreeMap::new();
        for package in pools {
            let name = package.file_name().unwrap().to_string_lossy().into_owned();
            let Some(version) = name.strip_prefix("moosefs-master_").and_then(|n| n.split('-').next()) else { continue };
            let key: Vec<u32> = version.split('.').map(|n| n.parse().unwrap()).collect();
            let known = newest.entry(key[0]).or_insert((key.clone(), package.clone()));
            *known = known.clone().max((key, package));
        }
        let library = cache.into_iter().find(|entry| entry.join("ld-linux-x86-64.so.2").exists());
        let found: Vec<Self> = newest.into_values().filter_map(|(key, package)| Self::unpacked(&key, &package, library.clone())).collect();
        if found.is_empty() { Self::of_this_system().into_iter().collect() } else { found }
    }

    /// Where no lab has run yet.
    fn of_this_system() -> Option<Self> {
        let tree = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/moosefs");
        let master = Self { version: "of this system".to_owned(), tree, _unpacked: None, library: None };
        Some(master).filter(Self::runs)
    }

    fn runs(&self) -> bool {
        self.program("mfsmaster").arg("-v").output().is_ok_and(|out| out.status.success())
    }

    fn unpacked(version: &[u32], package: &Path, library: Option<PathBuf>) -> Option<Self> {
        let version = version.iter().map(u32::to_string).collect::<Vec<_>>().join(".");
        let tree = tempfile::tempdir().unwrap();
        assert!(Command::new("dpkg-deb").arg("-x").arg(package).arg(tree.path()).status().unwrap().success());
        let master = Self { version, tree: tree.path().to_owned(), _unpacked: Some(tree), library: None };
        if master.runs() {
            return Some(master);
        }
        Some(Self { library, ..master }).filter(Self::runs)
    }

    fn program(&self, name: &str) -> Command {
        let program = self.tree.join("usr/sbin").join(name);
        let Some(library) = &self.library else { return Command::new(program) };
        let mut command = Command::new(library.join("ld-linux-x86-64.so.2"));
        command.arg("--library-path").arg(format!("{}:/lib/x86_64-linux-gnu", library.display())).arg(program);
        command
    }

    /// The metadata that mfsmaster makes of a log, without its network: each line by what it is about.
    fn replay(&self, log: &str) -> Result<BTreeMap<String, String>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        std::fs::create_dir(path("data")).unwrap();
        std::fs::write(path("data/metadata.mfs"), "MFSM NEW").unwrap();
        std::fs::write(path("data/changelog.0.mfs"), log).unwrap();
        let (user, group) = (rustix::process::getuid().as_raw(), rustix::process::getgid().as_raw());
        let settings = format!("DATA_PATH = {}\nWORKING_USER = #{user}\nWORKING_GROUP = #{group}\n", path("data").display());
        std::fs::write(path("cfg"), settings).unwrap();
        let out = self.program("mfsmaster").arg("-c").arg(path("cfg")).arg("restore").output().unwrap();
        if !out.status.success() {
            let said = text(&out.stderr) + &text(&out.stdout);
            return Err(said.lines().find(|l| l.contains("operation (")).unwrap_or(&said).to_owned());
        }
        let dump = text(&self.program("mfsmetadump").arg(path("data/metadata.mfs")).output().unwrap().stdout);
        assert!(dump.contains("MFS END OF FILE MARKER"), "{dump}");
        // Directories have no chunks, and the first has the time of this start.
        let about = |line: &str| !line.starts_with('#') && !line.starts_with("NODE|k:D");
        let key = |line: &str| line.split('|').find(|f| f.starts_with("i:")).map(|id| format!("{}{id}", &line[..4]));
        Ok(dump.lines().filter(|l| about(l)).map(|l| (key(l).unwrap_or_else(|| l.to_owned()), l.to_owned())).collect())
    }
}

/// What a start finds at the end of a history: locked chunks, and of them those to be taken back with their places.
struct Found {
    locked: Vec<u64>,
    first: BTreeMap<u64, (u64, u64)>,
}

/// Each history ended five seconds ago.
fn found(history: &History) -> Found {
    let dir = tempfile::tempdir().unwrap();
    let History { changes, seen } = history;
    let time = |change: &Change| epoch() - 5 + u64::from(change.time) - u64::from(changes.last().unwrap().time);
    let lines = changes.iter().enumerate().skip(*seen).map(|(n, c)| format!("{}: {}|{}\n", 1000 + n, time(c), c.text));
    std::fs::write(dir.path().join("changelog.0.mfs"), lines.collect::<String>()).unwrap();
    let (under, first) = node::metadata::locks::find(dir.path(), 1000 + changes.len() as u64).unwrap();
    Found { locked: under.locked.into_keys().collect(), first: first.into_iter().map(|new| (new.chunk, (new.inode, new.index))).collect() }
}

/// What is done about the new chunks of writes that a crash cut off.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Only their locks are given back.
    Left,
    /// They are taken back.
    Back,
    /// There never was such a write; the chunk's number is used, and the file as long as the write made it.
    Never,
}

fn log(way: Way, beginning: &[Change], histories: &[History], found: &[Found]) -> String {
    let (mut log, mut number) = (String::new(), 0);
    let mut add = |time: u32, change: &str| {
        number += 1;
        writeln!(log, "{number}: {time}|{change}").unwrap();
    };
    beginning.iter().for_each(|c| add(c.time, &c.text));
    for (history, Found { locked, first }) in histories.iter().zip(found) {
        for Change { time, text, grown } in &history.changes {
            let chunk = text.strip_prefix("WRITE(").and_then(|t| t.rsplit(':').next()?.parse().ok());
            let Some((chunk, (inode, _))) = chunk.and_then(|c: u64| first.get_key_value(&c)).filter(|_| way == Way::Never) else {
                add(*time, text);
                continue;
            };
            if let Some(length) = grown {
                add(*time, &format!("LENGTH({inode},{length},0)"));
            }
            add(*time, &format!("CHUNKADD({chunk},1,0)"));
        }
        let time = history.changes.last().unwrap().time;
        for chunk in locked {
            match first.get(chunk).filter(|_| way == Way::Back) {
                Some((inode, index)) => add(time, &format!("ROLLBACK({inode},{index},0,{chunk})")),
                None => add(time, &format!("UNLOCK({chunk})")),
            }
        }
    }
    log
}

/// A file's line with that chunk's place empty.
fn without(line: &str, chunk: u64) -> String {
    let (head, chunks) = line.rsplit_once("|c:(").unwrap();
    let mut chunks: Vec<&str> = chunks.trim_end_matches(')').split(',').collect();
    let name = format!("{chunk:016X}");
    chunks.iter_mut().filter(|c| **c == name).for_each(|c| *c = "N");
    let kept = chunks.iter().rposition(|c| *c != "N").map_or(0, |last| last + 1);
    format!("{head}|c:({})", chunks[..kept].join(","))
}

/// How many chunks were taken back, each rightly; or what is wrong.
fn judge(master: &Master, beginning: &[Change], histories: &[History], found: &[Found]) -> Result<usize, String> {
    let replay = |way| master.replay(&log(way, beginning, histories, found));
    let left = replay(Way::Left).unwrap_or_else(|why| panic!("mfsmaster {} does not write such histories: {why}", master.version));
    let (back, never) = (replay(Way::Back)?, replay(Way::Never)?);
    if let Some((key, line)) = back.iter().find(|(key, line)| never.get(*key) != Some(line)) {
        return Err(format!("not as if the write had never begun:\n{line}\n{:?}", never.get(key)));
    }
    let mut expected = left;
    let mut count = 0;
    for (chunk, (inode, _)) in found.iter().flat_map(|f| &f.first) {
        let file = expected.get_mut(&format!("NODEi:{inode:>10}")).ok_or(format!("no file {inode}"))?;
        let empty = without(file, *chunk);
        if *file == empty {
            return Err(format!("chunk {chunk:X} is not there: {file}"));
        }
        *file = empty;
        // MooseFS 4 tells how many files have a chunk.
        let key = format!("CHUNi:0x{chunk:016X}");
        expected.insert(key.clone(), back.get(&key).ok_or("no chunk")?.clone());
        count += 1;
    }
    match expected.iter().find(|(key, line)| back.get(*key) != Some(line)) {
        Some((key, line)) => Err(format!("more than the place differs:\n{line}\n{:?}", back.get(key))),
        None if expected.len() != back.len() => Err("there is more than before".into()),
        None => Ok(count),
    }
}

fn histories(seed: u64, four: bool, count: usize) -> (Vec<Change>, Vec<History>) {
    let mut world = World::new(seed, 1_900_000_000, four);
    (world.beginning(), (0..count).map(|_| world.history()).collect())
}

// What was judged, and by which mfsmaster, or that there is none.
#[allow(clippy::print_stdout)]
#[test]
fn what_is_taken_back_is_as_if_it_had_never_begun() {
    let wanted = std::env::var("HISTORIES").ok().map_or(200, |n| n.parse::<usize>().unwrap());
    let masters = Master::all();
    if masters.is_empty() {
        println!("left out: there is no mfsmaster that runs here; `scripts/setup` gets one");
    }
    for master in masters {
        let (mut seed, mut judged, mut writes, mut back) = (0, 0, 0, 0);
        while judged < wanted {
            let (beginning, histories) = histories(seed, master.version.starts_with('4'), TOGETHER.min(wanted - judged));
            let found: Vec<Found> = histories.iter().map(found).collect();
            back += judge(&master, &beginning, &histories, &found).unwrap_or_else(|why| panic!("{}, seed {seed}: {why}", master.version));
            writes += found.iter().map(|f| f.locked.len()).sum::<usize>();
            judged += histories.len();
            seed += 1;
        }
        println!(
            "mfsmaster {}: {judged} histories, {writes} writes in progress, {back} new chunks taken back, none wrongly",
            master.version
        );
        assert!(back * 10 > judged, "too few to prove anything: {back}");
    }
}
