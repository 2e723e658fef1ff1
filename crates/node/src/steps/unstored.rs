//! A planned move that ends mfsmaster without the store of its metadata. The last store and the changes since are enough for the next start, as
//! after a power cut: where each change was flushed before its answer, all are there, and mfsmaster can read them.

use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use moosefs::protocol::{Master, Version};
use moosefs::release::version_of_package;
use rustix::process::{Signal, setpriority_process};

use super::job::{Clock, Job};
use super::volume::{HALF, read_header_version};
use super::{holders, unit};
use crate::machine::config;
use crate::metadata::{base, changes, correct};
use crate::start::release;
use crate::{program, space};

/// Smaller metadata are stored sooner than looked at.
const LEAST_MIB: u64 = 64;
/// The first release that can flush each change.
const FLUSHES: Version = Version::new(3, 0, 104);
/// The peer waits a minute for this node.
const MOST_CHANGES: u64 = 3_000_000;
const LOOK: Duration = Duration::from_secs(20);
const PATIENCE: Duration = Duration::from_secs(5);

/// What was on the volume while mfsmaster still served.
struct Enough {
    process: u32,
    base: String,
    /// The version of that store.
    stored: u64,
}

/// While it is there, mfsmaster is ended as soon as it begins to store.
pub struct Watch {
    wanted: Option<Arc<()>>,
    ended: Receiver<()>,
}

impl Drop for Watch {
    /// What it has to tell comes before the next step.
    fn drop(&mut self) {
        self.wanted = None;
        let _ = self.ended.recv_timeout(Duration::from_secs(1));
    }
}

/// None where it is to store all: whatever is not certain, or costs the next start more.
pub fn watch(job: &Job) -> Option<Watch> {
    // With `store` the peer has another release, which need not read the changes of this one.
    let planned = job.files().said("switchover").is_some_and(|note| !note.ends_with(" store"));
    if !planned || job.noted("was-full") || job.settings.var.join("down").exists() {
        return None;
    }
    let (looks, job) = (job.clone(), job.clone());
    let enough = program::aside(LOOK, move || look(&looks))??;
    let (wanted, (ends, ended)) = (Arc::new(()), channel());
    let watched = Arc::downgrade(&wanted);
    program::background(move || {
        // Of this thread. mfsmaster runs at -19: beside it on one processor nothing else would get a turn until all is stored.
        let _ = setpriority_process(None, -20);
        end_before_store(&job, &enough, || watched.strong_count() > 0);
        drop(ends);
    });
    Some(Watch { wanted: Some(wanted), ended })
}

fn look(job: &Job) -> Option<Enough> {
    let (settings, data) = (&job.settings, &job.settings.data_path);
    let mib = space::metadata_mib(data);
    if data.join(HALF).exists() || mib < LEAST_MIB || config::value(&settings.master_cfg, "CHANGELOG_SAVE_MODE")? != "2" {
        return None;
    }
    let process = unit::master(job)?;
    let said = release::said(&settings.proc.join(process.to_string()).join("exe").to_string_lossy());
    version_of_package(&release::version(&said)?).filter(|release| *release >= FLUSHES)?;
    let mut stream = TcpStream::connect_timeout(&job.master_address()?, PATIENCE).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    let info = Master::info(&mut stream).ok().filter(|info| info.metadata_version > 0)?;
    let best = base::best(data, None).0.filter(|best| info.metadata_version.saturating_sub(best.version) <= MOST_CHANGES)?;
    let clock = Clock::start();
    let changes = changes::read(data, best.version).ok().filter(|changes| changes.next >= info.metadata_version)?;
    // Milliseconds. The end and the next start look at the changes as this did, and mfsmaster replays a million in a second.
    let replay = 2 * clock.ms() + (changes.next - best.version) / 1000 + 500;
    // Without a store since its start: 64 MiB a second.
    let store = Some(u64::from(info.last_store_duration_ms)).filter(|took| *took > 0).unwrap_or(mib * 1000 / 64);
    let unreadable = |number: &u32| correct::needed(&data.join(format!("changelog.{number}.mfs")), &said);
    (store > replay && !changes.with_changes.iter().any(unreadable)).then_some(Enough { process, base: best.name, stored: best.version })
}

/// mfsmaster has answered everybody, and written its charts, when it begins to store. The store names the version that it has: if the last change on
/// the volume leads to that, mfsmaster has nothing else.
fn end_before_store(job: &Job, enough: &Enough, wanted: impl Fn() -> bool) {
    let half = job.settings.data_path.join(HALF);
    let version = loop {
        match read_header_version(&half) {
            Ok(version) => break version,
            Err(_) if wanted() => thread::sleep(Duration::from_millis(10)),
            Err(_) => return,
        }
    };
    if reached(&job.settings.data_path, enough.stored) != Some(version) {
        return job.log(&format!("metadata: the changes on the volume do not lead to version {version}: all metadata are stored"));
    }
    // A store that is complete has another name.
    if wanted() && holders::signal(enough.process, Signal::KILL) && half.exists() {
        let base = &enough.base;
        job.log(&format!("metadata: mfsmaster ended without a store: {base} and the changes up to version {version} are on the volume"));
    }
}

/// The version that the next start would reach. mfsmaster has renamed its changelogs by now, and deleted those beyond `BACK_LOGS`.
fn reached(data: &Path, stored: u64) -> Option<u64> {
    let is_whole = |log: &changes::Log| changes::last_line(&log.path).is_ok_and(|(_, line)| line.ends_with(b"\n"));
    let next = changes::read(data, stored).ok()?.next;
    changes::logs(data).first().is_none_or(is_whole).then_some(next)
}
