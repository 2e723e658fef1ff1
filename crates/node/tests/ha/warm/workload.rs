//! A random workload with locks, ACLs, quotas, snapshots and trash. The main type is [`Workload`].
//!
//! It runs as a shell script. If this process had a file of the mount open, every program that any
//! test starts would have to close it, and would hang while the master is down.

use super::pair::WarmPair;

/// The changelog operations that a run of the workload must produce.
pub const EXPECTED_OPERATIONS: [&str; 10] = [
    "CREATE",
    "MOVE",
    "LINK",
    "UNLINK",
    "SETXATTR",
    "SETACL",
    "FLOCK",
    "POSIXLOCK",
    "QUOTA",
    "SNAPSHOT",
];

/// Tries to take a POSIX write lock on the file in its argument, and then sleeps. No shell tool can
/// take one.
const HOLD_POSIX_LOCK: &str = r#"perl -MFcntl -e 'open(F, "+<", $ARGV[0]); fcntl(F, F_SETLK, $lock = pack("s s x4 q q l x4", F_WRLCK, 0, 0, 0, 0)); sleep 600'"#;

/// A seeded sequence of operations on a client's mount.
pub struct Workload {
    state: u64,
    steps: u64,
    /// The quoted paths of the files that exist.
    files: Vec<String>,
}

impl Workload {
    pub fn new(pair: &WarmPair, seed: u64) -> Self {
        pair.sh("mkdir mnt/d0 mnt/d1 mnt/d2");
        Self { state: seed, steps: 0, files: Vec::new() }
    }

    fn random_below(&mut self, limit: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % limit
    }

    /// Performs `count` random operations. Some leave a process behind that holds a lock.
    pub fn run(&mut self, pair: &WarmPair, count: usize) {
        let commands: Vec<String> = (0..count).map(|_| self.next_command()).collect();
        pair.sh(&format!("exec >/dev/null\n{}", commands.join("\n")));
    }

    fn next_command(&mut self) -> String {
        self.steps += 1;
        let step = self.steps;
        let directory = format!("mnt/d{}", self.random_below(3));
        let operation = self.random_below(14);
        let new = format!("'{directory}/f{step} (ä,%)'");
        if self.files.is_empty() || operation > 10 {
            self.files.push(new.clone());
            return format!("touch {new}");
        }

        let index = self.random_below(self.files.len());
        let file = self.files[index].clone();
        match operation {
            0 => format!("mv {} {new}", std::mem::replace(&mut self.files[index], new.clone())),
            1 => {
                self.files.push(new.clone());
                format!("ln {file} {new}")
            }
            // The file goes to the trash.
            2 => format!("rm {}", self.files.swap_remove(index)),
            3 => format!("setfattr -n user.step -v {step} {file}"),
            4 => format!("setfacl -m user:{}:r {file}", 1000 + step),
            5 => format!("sh -c 'flock -n 3; exec sleep 600' 3<{file} 2>/dev/null & holder=$!"),
            6 => format!("{HOLD_POSIX_LOCK} {file} 2>/dev/null & holder=$!"),
            7 => "[ -z \"${holder-}\" ] || kill $holder 2>/dev/null || :; holder=".to_owned(),
            8 => format!("bin/mfssetquota -i {} {directory}", 100_000 + step),
            9 => format!("bin/mfsmakesnapshot {directory} mnt/snapshot{step}"),
            _ => format!("bin/mfssettrashtime -r {} {directory}", 3600 * (1 + step % 5)),
        }
    }
}
