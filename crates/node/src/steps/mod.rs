//! The steps of a promotion and a demotion. Each ends within its own time, and says why it failed. When and whether is the core's matter, or a
//! person's. Clients wait meanwhile, and each process takes its time: what the kernel's files tell is not asked of a program.

mod address;
mod by_hand;
mod deadline;
mod error;
mod holders;
mod job;
mod load;
mod lock;
mod repair;
mod replication;
mod stop;
mod stop_monitor;
mod unit;
mod unstored;
mod volume;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use takeover::{Ms, Step};

pub use by_hand::command;
pub use error::StepError;
pub use lock::by_hand;

use crate::alert::{Severity, alert};
use crate::machine::uptime;
use crate::settings::Settings;
use crate::{log, program};
use job::Job;
use lock::Lock;

/// How many stops the service has begun. A start that began before the last one is not wanted any more.
static STOPS: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, PartialEq, Eq)]
enum To {
    Active,
    Passive,
}

impl To {
    fn of(step: Step) -> Option<Self> {
        match step {
            Step::Primary | Step::Address | Step::Mount | Step::Start => Some(Self::Active),
            Step::Stop | Step::DropAddress | Step::Unmount | Step::Secondary => Some(Self::Passive),
            Step::Up | Step::Down | Step::Kill | Step::Reconnect | Step::Elect | Step::Renew => None,
        }
    }
}

/// The way to another role: its times are for people, and for mfsctl, which shows them after a switchover.
#[derive(Default)]
pub struct Way {
    began: Option<(Ms, To)>,
}

impl Way {
    /// Gives what does the step. What is repaired in place, a restart of mfsmaster or a lost address, is no way to anywhere.
    pub fn begins(&mut self, step: Step, in_place: bool, settings: &Arc<Settings>) -> impl FnOnce() -> Result<(), StepError> + use<> {
        if step == Step::Stop {
            STOPS.fetch_add(1, Ordering::Relaxed);
        }
        let to = To::of(step).filter(|_| !in_place);
        let mut job = Job::new(Arc::clone(settings), self.since(to));
        job.in_place = in_place;
        // The address also goes by itself.
        if let Some(to) = to.filter(|_| job.began.is_none() && step != Step::DropAddress) {
            let now = uptime();
            self.began = Some((now, to));
            job.begin(now, to);
            if step == Step::Address {
                job.log_promotion("primary");
            }
        }
        move || run_step(step, &job, locked)
    }

    pub fn ended(&mut self, step: Step, ok: bool, _: &Settings) {
        // To become Primary is tried again for a while. A start that was given up ends when the demotion has begun.
        let last = matches!(step, Step::Start | Step::Secondary) || (!ok && step != Step::Primary);
        if last && self.since(To::of(step)).is_some() {
            self.began = None;
        }
    }

    /// A promotion is over between two steps.
    pub fn give_up(&mut self) {
        self.began.take_if(|(_, to)| *to == To::Active);
    }

    fn since(&self, to: Option<To>) -> Option<Ms> {
        self.began.filter(|(_, way)| Some(*way) == to).map(|(began, _)| began)
    }
}

/// One step, outside of the service's way.
pub fn take(step: Step, settings: &Settings, began: Option<Ms>) -> Result<(), String> {
    run_step(step, &Job::new(Arc::new(settings.clone()), began), locked).map_err(|error| error.to_string())
}

/// At the start of the service: what an earlier one, or an earlier version, left undone.
pub fn resume(settings: &Arc<Settings>) {
    let job = Job::new(Arc::clone(settings), None);
    load::usual_pages(settings);
    if job.has_address(&settings.vip) {
        address::note(&job);
    }
    if job.mounted() && job.listening() {
        program::background(move || load::note_earlier_start(&job));
    }
}

/// Runs a step with `run`, under the deadline of a demotion if it belongs to one.
fn run_step(step: Step, job: &Job, run: fn(Step, &Job) -> Result<(), StepError>) -> Result<(), StepError> {
    if To::of(step) != Some(To::Passive) {
        return run(step, job);
    }
    let supervised = job.clone();
    deadline::supervise(&job.settings, &job.deadline, move || run(step, &supervised))
}

fn locked(step: Step, job: &Job) -> Result<(), StepError> {
    let lock = match step {
        // A restart of keepalived has this node step down, which takes the lock.
        Step::Kill | Step::DropAddress | Step::Elect => None,
        // Replication must not wait for a master that loads for minutes, nor a takeover for a drbdadm that hangs.
        Step::Up | Step::Reconnect => Some(Lock::wait(&job.settings, "up.lock")),
        _ => Some(Lock::wait(&job.settings, lock::ROLE)),
    };
    if job.deadline.has_expired() {
        return Err(StepError::Failed("the lock was released after the deadline".to_owned()));
    }
    // A person may have made it step down meanwhile.
    if lock.as_ref().is_some_and(Lock::waited) && matches!(step, Step::Address | Step::Mount | Step::Start) && !job.primary() {
        return Err(StepError::Failed("this node is not Primary any more".to_owned()));
    }
    perform(step, job)
}

fn perform(step: Step, job: &Job) -> Result<(), StepError> {
    let result = match step {
        Step::Primary => return replication::primary(job).map(|()| job.log_promotion("primary")),
        Step::Address if job.in_place => address::restore(job),
        Step::Address => stop::end_others_without_volume(job).and_then(|()| address::take(job)),
        // The active master passes this step when it restarts mfsmaster.
        Step::Mount if job.mounted() => volume::mount(job),
        Step::Mount => replication::require_readable_state(job).and_then(|()| volume::mount(job)),
        Step::Start if job.in_place => load::start(job),
        Step::Start => load::start(job).map(|()| {
            for note in ["silence", "mute", "hung"] {
                job.forget(note);
            }
            address::announce(job, 5);
        }),
        Step::Stop => stop::stop(job).map(|()| stop::note_stored(job)),
        Step::DropAddress => {
            address::give_up(job);
            Ok(())
        }
        Step::Unmount => volume::unmount(job),
        Step::Secondary => replication::secondary(job).map(|()| job.log_demotion("done")),
        Step::Up | Step::Reconnect => replication::up(job),
        Step::Down => job.drbdadm(30, "down"),
        Step::Renew => replication::adjust(job).and_then(|()| job.drbdadm(30, "invalidate")),
        Step::Kill => stop::kill_hung(job),
        Step::Elect => revive_keepalived(job),
    };
    result.map_err(StepError::Failed)
}

fn revive_keepalived(job: &Job) -> Result<(), String> {
    // One that was stopped was stopped by somebody; one that ended is started by systemd.
    if job::call(10, "systemctl", &["is-active", "keepalived"]).as_deref() != Ok("active") {
        return Ok(());
    }
    let wish = job.files().said("wish").unwrap_or_else(|| "none".to_owned());
    let words = format!("keepalived would not elect this node although it is healthy (its last message: {wish}): restarting keepalived");
    log(&words);
    alert(Severity::Warning, "keepalived-restarted", &words);
    let restarted = job::call(job.settings.stop_wait + 100, "systemctl", &["restart", "keepalived"]);
    restarted.map(drop).map_err(|said| format!("systemctl restart keepalived: {said}"))
}
