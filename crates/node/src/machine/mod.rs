//! What this machine shows at a look, from the kernel's own files: no process is started for it, a look a second for years.

mod bell;
pub mod config;
pub mod drbd;
mod ports;
pub mod pulse;
mod table;
mod work;

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use takeover::{Ms, Role, Seen};

use self::bell::Bell;
use self::drbd::Volume;
use self::ports::Socket;
pub use self::ports::{address, listeners, listens};
use self::table::Table;
pub use self::work::Work;
use crate::settings::Settings;
use crate::{files, program};

/// mfsmaster's unit, by which its process is found.
pub const UNIT: &str = "moosefs-master.service";

/// The kernel drops an event for which it has no memory, and a listener may be stopped: DRBD 9 is asked again after this time whatever the bell says.
const TRUSTED: Ms = 60_000;
/// A state that is not known counts as a resource that is not up: a machine short of time gets this for its answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Where the kernel's files are.
pub struct Machine {
    proc: PathBuf,
    /// mfsmaster's process at the last look.
    master: Option<u32>,
    /// What the kernel's file of DRBD showed at the last look: nothing of version 9.
    glance: Volume,
    bell: Option<Arc<Bell>>,
    /// What DRBD 9 answered last, and when.
    known: Option<(Ms, Volume)>,
    /// Where systemd keeps the groups of its services; none where it is not found.
    slice: Option<PathBuf>,
    socket: Socket,
    mounts: RefCell<Table>,
    routes: RefCell<Table>,
}

/// Uptime: it never jumps.
pub fn uptime() -> Ms {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    u64::try_from(now.tv_sec).unwrap_or(0) * 1000 + u64::try_from(now.tv_nsec).unwrap_or(0) / 1_000_000
}

/// Settings of the kernel that nobody chose. A large mfsmaster has to fork to store its metadata, or it answers nobody meanwhile. Where the network
/// loses large packets only, the kernel has to try smaller ones, or each write waits.
pub fn tune(settings: &Settings) {
    for name in ["sys/vm/overcommit_memory", "sys/net/ipv4/tcp_mtu_probing"] {
        let setting = settings.proc.join(name);
        if files::first_line(&setting).as_deref() == Some("0") {
            let _ = fs::write(setting, "1\n");
        }
    }
}

impl Machine {
    pub fn new(proc: impl Into<PathBuf>) -> Self {
        Self {
            proc: proc.into(),
            master: None,
            glance: Volume::default(),
            bell: None,
            known: None,
            slice: None,
            socket: Socket::default(),
            mounts: RefCell::default(),
            routes: RefCell::default(),
        }
    }

    /// With room for all of it at once: the kernel makes such a file anew for each piece.
    fn read(&self, name: &str) -> String {
        let mut bytes = Vec::with_capacity(8192);
        let _ = File::open(self.proc.join(name)).and_then(|file| file.take(u64::MAX).read_to_end(&mut bytes));
        String::from_utf8(bytes).unwrap_or_else(|other| String::from_utf8_lossy(other.as_bytes()).into_owned())
    }

    /// For the service: `wake` is called when DRBD's state may have changed.
    pub fn watch(&mut self, settings: &Settings, wake: impl Fn() + Send + 'static) {
        self.bell = Some(Bell::start(self.proc.join("drbd"), settings.resource.clone(), wake));
        self.mounts = Table::of_mounts(&self.proc.join("mounts"), uptime()).into();
        self.routes = Table::of_routes(&self.proc.join("net/fib_trie"), uptime()).into();
    }

    /// Mounts and addresses are read anew, whatever the kernel has told.
    pub fn forget_tables(&mut self) {
        self.mounts.get_mut().forget();
        self.routes.get_mut().forget();
    }

    /// Whether it would be called now.
    pub fn hears(&self) -> bool {
        self.bell.as_ref().is_some_and(|bell| bell.hears())
    }

    fn rang(&self) -> bool {
        self.bell.as_ref().is_some_and(|bell| bell.rang())
    }

    /// Whether DRBD's state may be another than at the last look.
    pub fn changed(&self, settings: &Settings) -> bool {
        self.rang() || drbd::of_eight(&self.read("drbd"), &settings.minor) != self.glance
    }

    /// As the kernel has it now.
    pub fn volume(&mut self, settings: &Settings) -> Volume {
        self.volume_within(0, settings)
    }

    /// The same without a process while nothing changes. A change of the last milliseconds may be missing.
    pub fn known_volume(&mut self, settings: &Settings) -> Volume {
        self.volume_within(TRUSTED, settings)
    }

    fn volume_within(&mut self, age: Ms, settings: &Settings) -> Volume {
        // In this order: a listener that begins rings before it hears.
        let (hears, rang) = (self.hears(), self.rang());
        if let Some(bell) = self.bell.as_ref().filter(|_| rang) {
            bell.reset();
        }
        let (now, text) = (uptime(), self.read("drbd"));
        self.glance = drbd::of_eight(&text, &settings.minor);
        self.known = self.known.take().filter(|(at, _)| hears && !rang && now < at + age);
        if !drbd::is_nine(&text) {
            return self.glance.clone();
        }
        if self.known.is_none() {
            // `drbdsetup status` would wait for any other command of DRBD that hangs.
            let events = program::run(PATIENCE, Command::new("drbdsetup").args(["events2", "--now", &settings.resource]));
            self.known = events.ok().map(|events| (now, drbd::of_nine(&events, &settings.peer)));
        }
        self.known.as_ref().map(|(_, volume)| volume.clone()).unwrap_or_default()
    }

    pub fn has_address(&self, address: &str) -> bool {
        addresses(self.routes.borrow_mut().text(uptime(), || self.read("net/fib_trie"))).any(|own| own == address)
    }

    pub fn mounts(&self) -> String {
        self.read("mounts")
    }

    /// All but what mfsmaster's pulse tells.
    pub fn look(&mut self, settings: &Settings, volume: &Volume) -> Seen {
        let point = &settings.mount_point;
        // On a standby whatever is mounted there is in the way of the next takeover, and has to go.
        let counts = |source: &str| source == settings.device || volume.role() != Role::Primary;
        let mounted = mounted(self.mounts.borrow_mut().text(uptime(), || self.read("mounts")), point).is_some_and(counts);
        if self.slice.is_none() {
            self.slice = slice(&settings.sys);
        }
        // A standby whose unit of mfsmaster has no process is spared the walk through all processes and connections.
        let rests = volume.role() == Role::Secondary && !mounted && self.master.is_none();
        let rests = rests && self.slice.as_ref().is_some_and(|slice| members(slice, UNIT).is_empty());
        Seen {
            role: volume.role(),
            peer_role: volume.peer_role(),
            link: volume.link(),
            disk: volume.disk(),
            peer_disk: volume.peer_disk(),
            address: self.has_address(&settings.vip),
            mounted,
            // XFS that shut itself down is still mounted, but nothing on it can be looked at. Asked of memory alone: it waits for no disk.
            writable: mounted && Path::new(point).join(".").exists(),
            runs: !rests && self.master().is_some(),
            listens: !rests && self.socket.listens(&self.proc, settings.master_port, self.master),
            silent: 0,
            sleeps: false,
        }
    }

    /// mfsmaster's process. One that tries its configuration beside it belongs to another unit; one that it forked to store its metadata is not it.
    pub fn master(&mut self) -> Option<u32> {
        let named = |process: &u32| self.read(&format!("{process}/comm")) == "mfsmaster\n";
        let first = |processes: Vec<u32>| {
            let ours: Vec<u32> =
                processes.into_iter().filter(|one| named(one) && self.read(&format!("{one}/cgroup")).contains(UNIT)).collect();
            let parent =
                |one: &u32| self.read(&format!("{one}/status")).lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok());
            ours.iter().copied().find(|one| parent(one).is_none_or(|parent| !ours.contains(&parent)))
        };
        let of_unit = || first(members(self.slice.as_ref()?, UNIT));
        self.master = self.master.filter(named).or_else(of_unit).or_else(|| first(processes(&self.proc)));
        self.master
    }

    /// What mfsmaster does from that moment on.
    pub fn work(&self, since: Ms) -> Work {
        Work::since(since, &self.proc, "mfsmaster", None)
    }

    /// The state of a process, and how often it was scheduled: the same twice means that it did nothing.
    pub fn life_signs(&self, process: u32) -> Option<(char, u64)> {
        let status = self.read(&format!("{process}/status"));
        let value = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let switches = ["voluntary_ctxt_switches:", "nonvoluntary_ctxt_switches:"].map(|name| value(name)?.parse::<u64>().ok());
        Some((value("State:")?.chars().next()?, switches[0]? + switches[1]?))
    }
}

pub fn processes(proc: &Path) -> Vec<u32> {
    let entries = fs::read_dir(proc).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// With control groups of version 2, or of version 1 (Enterprise Linux 7 and 8).
fn slice(sys: &Path) -> Option<PathBuf> {
    ["fs/cgroup/system.slice", "fs/cgroup/systemd/system.slice"].into_iter().map(|place| sys.join(place)).find(|slice| slice.is_dir())
}

fn members(slice: &Path, unit: &str) -> Vec<u32> {
    let list = fs::read_to_string(slice.join(unit).join("cgroup.procs")).unwrap_or_default();
    list.lines().filter_map(|number| number.parse().ok()).collect()
}

/// Whether that unit is seen to have a process, without a question to systemd.
pub fn has_processes(settings: &Settings, unit: &str) -> bool {
    slice(&settings.sys).is_some_and(|slice| !members(&slice, unit).is_empty())
}

/// What is mounted there: the last one covers those before it.
pub fn mounted<'a>(mounts: &'a str, point: &str) -> Option<&'a str> {
    let mut fields = mounts.lines().filter_map(|line| line.split_once(' '));
    fields.rfind(|(_, rest)| rest.split(' ').next() == Some(point)).map(|(source, _)| source)
}

/// This machine's own addresses, by the kernel's table of routes: `|-- 10.0.0.9`, then `/32 host LOCAL`.
fn addresses(fib_trie: &str) -> impl Iterator<Item = &str> {
    let mut place = "";
    fib_trie.lines().filter_map(move |line| {
        let line = line.trim_start();
        if let Some(address) = line.strip_prefix("|-- ") {
            place = address;
        }
        (line == "/32 host LOCAL").then_some(place)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_and_addresses() {
        let mounts =
            "/dev/sda1 / ext4 rw 0 0\n/dev/sdb /data/drbd xfs rw 0 0\n/dev/drbd0 /data/drbd xfs rw 0 0\n/dev/sdc /data/drbd2 xfs rw 0 0\n";
        assert_eq!((mounted(mounts, "/data/drbd"), mounted(mounts, "/data")), (Some("/dev/drbd0"), None));
        let trie = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 10.0.0.0\n        /24 link UNICAST\n     |-- 10.0.0.9\n        /32 host LOCAL\n     |-- 10.0.0.255\n        /32 link BROADCAST\n";
        assert_eq!(addresses(trie).collect::<Vec<_>>(), ["10.0.0.9"]);
    }

    #[test]
    fn the_master_is_the_one_of_its_unit() {
        let dir = tempfile::tempdir().unwrap();
        let process = |number: u32, name: &str, unit: &str| {
            let dir = dir.path().join(number.to_string());
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join("comm"), format!("{name}\n")).unwrap();
            fs::write(dir.join("cgroup"), format!("0::/system.slice/{unit}\n")).unwrap();
            fs::write(dir.join("status"), "Name:\tx\nState:\tS (sleeping)\nvoluntary_ctxt_switches:\t40\nnonvoluntary_ctxt_switches:\t2\n")
                .unwrap();
        };
        let mut machine = Machine::new(dir.path());
        process(10, "mfsmaster", "mfs-ha.service");
        process(11, "sh", UNIT);
        assert_eq!(machine.master(), None);
        process(12, "mfsmaster", UNIT);
        assert_eq!((machine.master(), machine.life_signs(12)), (Some(12), Some(('S', 42))));
        fs::remove_dir_all(dir.path().join("12")).unwrap();
        assert_eq!((machine.master(), machine.life_signs(12)), (None, None));
        process(13, "mfsmaster", UNIT);
        process(14, "mfsmaster", UNIT);
        for (forked, parent) in [(13, 14), (14, 13)] {
            fs::write(dir.path().join(format!("{forked}/status")), format!("PPid:\t{parent}\n")).unwrap();
            fs::write(dir.path().join(format!("{parent}/status")), "PPid:\t1\n").unwrap();
            assert_eq!(Machine::new(dir.path()).master(), Some(parent));
        }
    }

    #[test]
    fn only_a_standby_trusts_the_group_of_the_unit() {
        for place in ["fs/cgroup/system.slice", "fs/cgroup/systemd/system.slice"] {
            let dir = tempfile::tempdir().unwrap();
            let settings = Settings::parse(&format!("NODE=m1 PEER=m2 VIP=127.0.0.9 SYS={}", dir.path().display())).unwrap();
            let (group, process) = (dir.path().join(place).join(UNIT), dir.path().join("12"));
            [&group, &process].iter().for_each(|made| fs::create_dir_all(made).unwrap());
            fs::write(process.join("comm"), "mfsmaster\n").unwrap();
            fs::write(process.join("cgroup"), format!("0::/other.slice/{UNIT}\n")).unwrap();
            let runs = |role: &str| Machine::new(dir.path()).look(&settings, &Volume { role: role.to_owned(), ..Volume::default() }).runs;
            assert_eq!([runs("Secondary"), runs("Primary")], [false, true]);
            fs::write(group.join("cgroup.procs"), "12\n").unwrap();
            assert!(runs("Secondary") && has_processes(&settings, UNIT));
        }
    }
}
