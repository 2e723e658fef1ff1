//! DRBD's resource: its role, and its way up.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use takeover::{Disk, Reply, Role, Verb, Witnesses};

use super::job::{Clock, Job, call, no_secret, pause};
use super::{StepError, holders, volume};
use crate::machine::{pulse, uptime};
use crate::witness::{self, Question, Tokens};
use crate::{files, program, view};

/// One try. Without its peer DRBD asks its fence handler, and so the witnesses.
pub fn primary(job: &Job) -> Result<(), StepError> {
    require_readable_state(job)?;
    let tried = job.drbdadm(job.settings.fence_wait + 25, "primary");
    tried.map_err(|why| if job.volume().connected() { StepError::Failed(why) } else { StepError::PeerLost(why) })
}

/// Refuses a promotion while a state file cannot be read: it may say that the data here are older, or that this node must stay down.
pub fn require_readable_state(job: &Job) -> Result<(), String> {
    job.files().unreadable_state().map_or(Ok(()), Err)
}

/// For a person, where no core judges. Whoever restores the metadata needs the volume also where its data are the older ones.
pub fn primary_by_hand(job: &Job) -> Result<(), String> {
    require_readable_state(job)?;
    let (settings, clock) = (&job.settings, Clock::start());
    let (mut patience, mut arrived) = ((settings.promote_wait + settings.stop_wait) * 1000, None);
    loop {
        let volume = job.volume();
        match volume.role() {
            Role::Unknown => return Err(format!("resource {} is not up", settings.resource)),
            Role::Primary => break,
            Role::Secondary => {}
        }
        if volume.connected() && volume.peer_role() == Role::Primary {
            // The peer steps down: it gets the time it may need for that, and more while it has stopped serving and stores its metadata.
            let before = arrived.get_or_insert_with(|| view::received(settings));
            if clock.ms() >= patience {
                let now = view::received(settings);
                if now == *before || job.master_address().is_some_and(pulse::answers) {
                    return Err("the peer stays primary".to_owned());
                }
                (*before, patience) = (now, clock.ms() + 10_000);
            }
            clock.nap();
            continue;
        }
        if !volume.connected() && volume.peer_disk() == Disk::Outdated && peer_has_votes(job) {
            return Err(format!("the witnesses name {}, which may serve already", settings.peer));
        }
        match primary(job) {
            Ok(()) => break,
            Err(error) if clock.past(settings.promote_wait) => return Err(error.to_string()),
            Err(_) => pause(),
        }
    }
    job.log_promotion("primary");
    Ok(())
}

/// DRBD asks for no votes where it holds the peer's data for older. A person may have let that peer take over since, and where the masters do not
/// hear each other nobody else would tell. Without an answer it goes on: a standby that was shut down needs no witnesses. Nor does a person who has
/// just said that the peer is dead.
fn peer_has_votes(job: &Job) -> bool {
    let (settings, notes) = (&job.settings, job.files());
    let (lists, witnesses) = witness::witnesses(settings);
    if witnesses.is_empty() || (notes.votes().is_some() && notes.in_force("alone", uptime() / 1000).is_some()) {
        return false;
    }
    let (tokens, (told, answers)) = (Arc::new(Tokens::default()), channel());
    let word = tokens.word(CLAIM);
    for (bit, witness) in (0..Witnesses::BITS).map(|number| -> Witnesses { 1 << number }).zip(witnesses) {
        let (job, tokens, told) = (job.clone(), Arc::clone(&tokens), told.clone());
        program::background(move || {
            let _ = told.send((bit, claim(&job, witness, &tokens)));
        });
    }
    drop(told);
    let (mut agreed, mut refused) = (0, 0);
    for (bit, reply) in answers {
        match reply {
            Reply::Says { yes: true, .. } => agreed |= bit,
            Reply::Says { .. } => refused |= bit,
            Reply::Silent => {}
        }
        let verdict = lists.judge(agreed, refused, false);
        if verdict.refused {
            return true;
        }
        if verdict.agreed {
            // A disk that is full, or can only be read, takes nothing away from the votes.
            let (on_disk, in_memory) = (settings.var.join("holding"), settings.run.join("holding"));
            let _ = files::put_durable(&on_disk, &word).map_or_else(|_| files::put(&in_memory, &word), |()| files::remove(&in_memory));
            break;
        }
    }
    false
}

/// The number of the only claim that a command makes at a time.
const CLAIM: u64 = 1;

fn claim(job: &Job, witness: SocketAddr, tokens: &Tokens) -> Reply {
    let settings = &job.settings;
    let question =
        Question { resource: &settings.resource, node: &settings.node, secret: &settings.witness_secret, verb: Verb::Claim, token: CLAIM };
    witness::ask(witness, Duration::from_secs(settings.witness_wait), &question, tokens)
}

pub fn secondary(job: &Job) -> Result<(), String> {
    let clock = Clock::start();
    while job.primary() {
        let Err(why) = job.drbdadm(10, "secondary") else { break };
        if clock.past(15) {
            return job.cannot_demote(why);
        }
        // A mount that was given up may have ended since.
        volume::release_mount_point(job)?;
        holders::kill_private_mounts(job);
        pause();
    }
    job.log_demotion("secondary");
    Ok(())
}

/// Makes the resource what its configuration says. What it has done until it fails stays done.
pub fn adjust(job: &Job) -> Result<(), String> {
    let clock = Clock::start();
    let ran = program::run_while(Command::new("drbdadm").args(["adjust", &job.settings.resource]), || !clock.past(60));
    // The statuses are those that a shell gives.
    let (status, said) = match ran {
        Ok(ran) => (ran.status.map_or(124, |status| status.code().unwrap_or(128)), ran.said),
        Err(error) => (127, error.to_string()),
    };
    let words = format!("drbdadm adjust: exit {status}: {}", no_secret(&said).replace('\n', " "));
    if status != 0 {
        return Err(words);
    }
    if !said.is_empty() {
        job.log(&words);
    }
    Ok(())
}

/// A slow machine exceeds the 5 s that drbdadm gives each command. Left before it connects, the resource would pass for one that a person has
/// disconnected.
pub fn bring_up(job: &Job) -> Result<(), String> {
    for _ in 0..2 {
        let Err(why) = adjust(job) else { return Ok(()) };
        job.log(&why);
        std::thread::sleep(Duration::from_secs(2));
    }
    adjust(job)
}

pub fn up(job: &Job) -> Result<(), String> {
    bring_up(job)?;
    job.forget("gave-up");
    // With a unit that stays failed, it would come up again after a person has taken it down.
    let _ = call(10, "systemctl", &["reset-failed", &format!("drbd@{}.service", job.settings.resource), "drbd.service"]);
    Ok(())
}
