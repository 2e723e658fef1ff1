//! Mounts on machines that were set up by hand: by files, and by command lines.

use std::net::Ipv4Addr;

use super::Machine;
use super::config::{self, Found};
use super::remark::{Remarks, Weight};
use crate::inventory::layout::moosefs::MOUNT_CFG;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{Export, Mount};
use crate::inventory::secret::Secret;
use crate::inventory::{export, mount_option, rule};

/// Mounts of this cluster: those of fstab, then those of rc.local, then what else is mounted. The exports tell which of them the master
/// refuses to the machine's address.
pub fn of(
    machine: &Machine,
    vip: Ipv4Addr,
    masters: [&Machine; 2],
    (own, exports): (Ipv4Addr, &[Export]),
    remarks: &mut Remarks,
) -> Vec<Mount> {
    let mut all: Vec<Found> = Vec::new();
    for (source, mut found) in written(machine).into_iter().chain(running(machine)) {
        if all.iter().any(|other| other.mount.path == found.mount.path) {
            continue;
        }
        let named = machine.running.names.get(&found.master).copied().or_else(|| found.master.parse().ok());
        if named.is_some_and(|address| address != vip && !masters.iter().any(|master| master.network.has(address))) {
            let what = format!("{source} mounts {} from {}", found.mount.path, found.master);
            remarks.on(Weight::Change, machine, what, "it is left as it is: neither master has that address");
            continue;
        }
        if let Err(rule) = rule::client_path(&found.mount.path).and_then(|()| rule::path(&found.mount.folder)) {
            remarks.on(Weight::Change, machine, format!("{source} mounts {}", found.mount.path), format!("it is left as it is: {rule}"));
            continue;
        }
        let mounted = machine.mounts.at(&found.mount.path).is_some_and(|m| m.is_moosefs());
        let mut passwords: Vec<Option<&Secret>> =
            exports.iter().filter(|e| export::offers(e, own, &found.mount.folder)).map(|e| e.password.as_ref()).collect();
        // One that gives a password has what that export allows (`exports_check` in mfsmaster/exports.c), not what everybody may.
        let hidden = |option: &String| option.starts_with("mfsmd5pass=") || option.starts_with("mfspassfile=");
        if found.mount.password.is_some() {
            found.mount.options.retain(|option| !hidden(option));
        }
        if mounted && found.mount.options.iter().any(hidden) && passwords.iter().any(Option::is_some) {
            passwords.retain(Option::is_some);
        }
        let allowed = passwords.iter().any(|password| password.is_none() || *password == found.mount.password.as_ref());
        // What is mounted has its password from somewhere else. Of the others `mfsctl provision` would fail each time.
        if !allowed && !mounted {
            let what = format!("{source} has {}, which the master refuses and which is not mounted", found.mount.path);
            let then = "it is left as it is: mfsexports.cfg has another password for it, or does not offer the folder";
            remarks.on(Weight::Change, machine, what, then);
            continue;
        }
        // Without it the new line in fstab would fail at the next boot.
        match passwords.as_slice() {
            [Some(one), others @ ..] if !allowed && others.iter().all(|other| *other == Some(*one)) => {
                found.mount.password = Some((*one).clone());
                found.mount.options.retain(|option| !hidden(option));
            }
            [_, ..] if !allowed => {
                let what = format!("{source} mounts {} with a password that mfsctl cannot read", found.mount.path);
                remarks.on(Weight::Stops, machine, what, "write it with mfspassword= into /etc/fstab: the next boot needs that");
            }
            _ => {}
        }
        if named.is_some_and(|address| address != vip) {
            let what = format!("{source} mounts {} from {}, not from the virtual address", found.mount.path, found.master);
            remarks.on(Weight::Stops, machine, what, "mount it from the virtual address: it would hang as soon as the service moves");
        } else if found.master.parse::<Ipv4Addr>().is_ok() {
            let what = format!("{source} mounts {} by address", found.mount.path);
            remarks.on(Weight::Change, machine, what, "it stays mounted; its line in /etc/fstab gets the name");
        }
        if source != FSTAB {
            let what = format!("{} is mounted by {source}", found.mount.path);
            remarks.on(Weight::Change, machine, what, "it gets a line in /etc/fstab for the next boot; take it out of other scripts");
        }
        let form = found.mount.form;
        found.mount.options.retain(|option| match mount_option::check(option, form) {
            Ok(()) => true,
            Err(fault) => {
                remarks.on(Weight::Change, machine, format!("{}: {}", found.mount.path, fault.found), "the option is left out");
                false
            }
        });
        all.push(found);
    }
    all.into_iter().map(|found| found.mount).collect()
}

/// Mounts that files make at boot, with the file.
pub fn written(machine: &Machine) -> Vec<(&'static str, Found)> {
    let fstab = config::fstab(machine.text(FSTAB)).into_iter().map(|found| (FSTAB, found));
    let own = ["/etc/rc.local", "/etc/rc.d/rc.local"].into_iter();
    let all = fstab.chain(own.flat_map(|path| config::rc_local(machine.text(path)).into_iter().map(move |found| (path, found))));
    all.map(|(path, found)| (path, complete(machine, found))).collect()
}

/// A mount with the options that stand in a file. One with a password gets a file of its own, and mfsmount reads no other then.
fn complete(machine: &Machine, mut found: Found) -> Found {
    let named = |option: &String| option.strip_prefix("mfscfgfile=").map(str::to_owned);
    let path = found.mount.options.iter().find_map(named);
    let text = machine.text(path.as_deref().unwrap_or(MOUNT_CFG));
    if !text.is_empty() {
        found.mount.options.retain(|option| named(option).is_none());
        config::add_file(&mut found, text, !machine.packages.mounts_by_own_options());
    }
    found
}

/// Mounts by the command lines of those that serve them.
fn running(machine: &Machine) -> Vec<(&'static str, Found)> {
    let mounts = machine.running.daemons.iter().filter(|d| d.name == "mfsmount");
    let found = mounts.filter_map(|d| config::command(&d.arguments.iter().skip(1).map(String::as_str).collect::<Vec<_>>()));
    let mounted = |mut found: Found| {
        let at = machine.mounts.at(&found.mount.path).filter(|m| m.is_moosefs())?;
        let read_only = "ro".to_owned();
        if at.options.contains(&read_only) && !found.mount.options.contains(&read_only) {
            found.mount.options.push(read_only);
        }
        Some(("hand", complete(machine, found)))
    };
    found.filter_map(mounted).collect()
}
