//! The virtual address, and the next one while it changes.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use takeover::Wish;

use super::job::{Job, call, within};
use crate::neighbours::{self, Place};
use crate::{connections, files, program};

/// `addresses` in the run directory: those that this node has taken. When the settings name another one, what is connected to the old one stays so
/// until this node steps down.
const NOTE: &str = "addresses";

fn bare(address: &str) -> &str {
    address.split('/').next().unwrap_or(address)
}

/// With their prefixes.
fn current(job: &Job) -> Vec<String> {
    let settings = &job.settings;
    std::iter::once(format!("{}/{}", settings.vip, settings.vip_prefix)).chain(settings.next_vip.clone()).collect()
}

fn noted(job: &Job) -> Vec<String> {
    job.files().said(NOTE).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

pub fn note(job: &Job) {
    let mut all = noted(job);
    let new: Vec<String> = current(job).into_iter().filter(|address| !all.contains(address)).collect();
    if !new.is_empty() {
        all.extend(new);
        let _ = files::put(&job.settings.run.join(NOTE), &all.join(" "));
    }
}

/// Where these addresses are. `ip` is asked only where the kernel's list lacks one that its routes have.
fn places(job: &Job, addresses: &[&str]) -> Vec<Place> {
    let mut places = neighbours::places();
    if addresses.iter().any(|address| !places.iter().any(|place| place.address == *address) && job.has_address(address)) {
        places = call(5, "ip", &["-o", "-4", "addr", "show"]).unwrap_or_default().lines().filter_map(place).collect();
    }
    places.retain(|place| addresses.contains(&place.address.as_str()));
    places
}

/// `2: eth0    inet 10.0.0.1/24 brd …`
fn place(line: &str) -> Option<Place> {
    let [_, interface, "inet", address, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let (address, prefix) = address.split_once('/').unwrap_or((address, "32"));
    Some(Place { interface: interface.to_owned(), address: address.to_owned(), prefix: prefix.parse().ok()? })
}

/// Looked for each time: it may have another name by now, or be a part of a bond. Only beside the node's own address: added before that, the virtual
/// one would take it along when it goes.
fn interface(job: &Job) -> Option<String> {
    job.settings.interface.clone().or_else(|| places(job, &[&job.settings.address]).pop().map(|place| place.interface))
}

/// The clients of a peer that is lost still wait for its answers. Told before mfsmaster listens they would be refused, and try again in pauses of
/// seconds.
pub fn take(job: &Job) -> Result<(), String> {
    add_when_possible(job)?;
    if job.volume().connected() {
        announce(job, 2);
    }
    Ok(())
}

/// A restarted network or a DHCP client takes the node's own address away for a moment. The peer does not wait for the end of this: without that
/// address it neither hears this node nor is connected to it.
fn add_when_possible(job: &Job) -> Result<(), String> {
    if add(job).is_ok() {
        return Ok(());
    }
    let unwanted = || !job.by_hand && job.files().wish() != Wish::Master;
    within(5, || unwanted() || job.has_address(&job.settings.address));
    // That is no fault: the core looks at the wish before the next step.
    if unwanted() { Ok(()) } else { add(job) }
}

pub fn restore(job: &Job) -> Result<(), String> {
    if job.has_address(&job.settings.vip) {
        return Ok(());
    }
    job.log(&format!("the address {} is missing on this active node: adding it", job.settings.vip));
    add(job).map(|()| announce(job, 2))
}

fn add(job: &Job) -> Result<(), String> {
    let settings = &job.settings;
    let refused = |place: &str| format!("the address {} cannot be added to {place}", settings.vip);
    let interface = interface(job).ok_or_else(|| refused(&format!("an interface: none has {}", settings.address)))?;
    let adds = |address: &str| call(5, "ip", &["addr", "add", address, "dev", &interface]).is_ok();
    // One that is there already is refused.
    if !adds(&format!("{}/{}", settings.vip, settings.vip_prefix)) && !job.has_address(&settings.vip) {
        return Err(refused(&interface));
    }
    if let Some(next) = &settings.next_vip {
        adds(next);
    }
    note(job);
    job.log_promotion(&format!("{} on {interface}", settings.vip));
    Ok(())
}

/// Tells the neighbours where the addresses are now, then those who were connected to the last master: in the background, and again each second.
pub fn announce(job: &Job, times: u32) {
    let (by_hand, job) = (job.by_hand, job.clone());
    let tell = move |times| {
        let (Some(interface), settings) = (interface(&job), Arc::clone(&job.settings)) else { return };
        let earlier = program::aside(Duration::from_secs(1), move || connections::noted(&settings)).unwrap_or_default();
        for time in 0..times {
            if time > 0 {
                thread::sleep(Duration::from_secs(1));
            }
            current(&job).iter().for_each(|address| neighbours::announce(&job.settings, &interface, bare(address)));
            connections::end(&earlier);
        }
    };
    if by_hand { tell(1) } else { program::background(move || tell(times)) }
}

/// An address that stays must not keep the volume here.
pub fn give_up(job: &Job) {
    let vip = &job.settings.vip;
    let alone = job.began.is_none();
    if alone && !job.has_address(vip) {
        return;
    }
    let cut_off = alone && job.mounted();
    if alone && !cut_off {
        job.log(&format!("the address {vip} is on this standby: removing it"));
    }
    if !cut_off {
        drop_earlier(job);
    }
    // With it goes the next one: the peer may bring that, too.
    let current = current(job);
    let places = places(job, &current.iter().map(|address| bare(address)).collect::<Vec<_>>());
    let refusals: Vec<String> = places.iter().filter_map(|place| remove(job, place).err()).collect();
    match refusals.first() {
        Some(said) => job.log_demotion(&format!("{vip} could not be removed: {said}")),
        None if places.is_empty() => {}
        None if cut_off => job.log(&format!("fence: {vip} removed until this node has the votes")),
        None => job.log_demotion(&format!("{vip} removed")),
    }
}

/// Where they are now: the settings may name another interface too. What could not be removed is tried again.
fn drop_earlier(job: &Job) {
    let (noted, settings) = (noted(job), &job.settings);
    if noted.is_empty() {
        return;
    }
    let earlier: Vec<&str> = noted.iter().map(|one| bare(one)).filter(|one| *one != settings.vip && *one != settings.address).collect();
    let mut kept = Vec::new();
    for place in places(job, &earlier) {
        let address = format!("{}/{}", place.address, place.prefix);
        match remove(job, &place) {
            Ok(()) => job.log_demotion(&format!("{address} removed, an earlier virtual address")),
            Err(said) => {
                job.log_demotion(&format!("{address}, an earlier virtual address, could not be removed: {said}"));
                kept.push(address);
            }
        }
    }
    let _ = files::put(&settings.run.join(NOTE), &kept.join(" "));
}

/// With the prefix that it has there: the kernel removes only the very same, and a person may have added it. It may have gone with another one.
fn remove(job: &Job, place: &Place) -> Result<(), String> {
    match call(5, "ip", &["addr", "del", &format!("{}/{}", place.address, place.prefix), "dev", &place.interface]) {
        Err(said) if job.has_address(&place.address) => Err(said),
        _ => Ok(()),
    }
}
