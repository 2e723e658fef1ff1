//! A node's own files, units and packages, held against the inventory, as `mfsctl status --format json` shows them.
//! No secret is in it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::Serialize;

use crate::fact::HostFacts;
use crate::fact::capability;
use crate::fact::file::FileFact;
use crate::fact::moosefs::{DAEMONS, Header};
use crate::fact::mount::Mounted;
use crate::inventory::layout;
use crate::inventory::layout::moosefs as mfs;
use crate::inventory::layout::takeover as ha;
use crate::inventory::model::{Cluster, Node, Role};
use crate::step::lifecycle::doctor::{not_at_boot, readable_secrets, stale_units};
use crate::step::moosefs::chunk_disk::{named_disk, unmounted_disks};
use crate::step::moosefs::mfs_keys::setting;
use crate::step::takeover::ha::{GENERATION, SCRIPT, WITNESS_SCRIPT, address, generation, program};

/// A node's own state. Lists are empty, and options `None`, where the node has no such role.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Local {
    /// Masters: metadata found in the DATA_PATH while the volume is not mounted over it.
    pub stale_metadata: Vec<String>,
    /// Masters: what else lies directly under the mount point then.
    pub under_mount_point: Vec<String>,
    /// Masters: `metadata.mfs.empty` is in the DATA_PATH.
    pub template: bool,
    /// Masters: files with saved metadata in the package's own directory.
    pub elsewhere: Vec<String>,
    /// Masters: size of the logical volume, bytes.
    pub volume_bytes: Option<u64>,
    /// Masters: version of the DRBD module loaded.
    pub drbd_version: Option<String>,
    /// Masters: whether the DRBD secret in the resource's file is the inventory's.
    pub drbd_secret_matches: Option<bool>,
    /// Masters: CHANGELOG_SAVE_MODE as written; empty when the file has none.
    pub changelog_mode: Option<String>,
    /// Masters: the version that cannot flush changes before it answers, in a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsynced: Option<String>,
    /// Masters: the version with which changelogs grow without end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub never_rotates: Option<String>,
    /// Masters: mfsmaster.cfg is there and mfsexports.cfg is not.
    pub exports_missing: bool,
    /// Masters: agent and worker of the takeover, and keepalived, where they do not run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stopped_units: Vec<String>,
    /// Masters: earlier virtual addresses that are still there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier_addresses: Vec<Ipv4Addr>,
    /// Chunkservers: whether the AUTH_CODE in its file is the inventory's.
    pub auth_matches: Option<bool>,
    /// Chunkservers: how many directories mfshdd.cfg names.
    pub directories: Option<usize>,
    /// Chunkservers: directories with a device of their own that are not mounted.
    pub unmounted_disks: Vec<String>,
    /// Daemons told another master than the inventory's, by file.
    pub master_hosts: BTreeMap<String, String>,
    /// Bytes free of `/`, `/var`, and of `/run` where that is a file system of its own.
    pub free: BTreeMap<String, u64>,
    /// Those of `/` and `/var` that take no writes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub read_only: Vec<String>,
    /// Files with secrets that everybody may read.
    pub readable_secrets: Vec<String>,
    /// Lines of fstab, from 1, with an export's password.
    pub fstab_passwords: Vec<usize>,
    /// Scripts that are not this version's: older ones, or changed by hand.
    pub old_scripts: Vec<String>,
    /// Scripts that a newer mfsctl wrote.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub newer_scripts: Vec<String>,
    /// Units that run and would not start at boot.
    pub not_at_boot: Vec<String>,
    /// Daemons that run outside their units.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strays: Vec<Stray>,
    /// Units whose changed files systemd has not read.
    pub stale_units: Vec<String>,
    /// Marks of work begun and not finished.
    pub pending: BTreeSet<String>,
    /// Temporary files that interrupted runs left.
    pub leftovers: BTreeSet<String>,
    /// Versions of MooseFS packages, by package.
    pub installed: BTreeMap<String, String>,
}

/// A daemon that somebody started by hand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Stray {
    /// Its name: `mfsmaster`, `keepalived`…
    pub process: String,
    pub pid: u32,
    /// The unit that should have started it.
    pub unit: &'static str,
}

impl Local {
    /// A node as its facts show it.
    pub fn of(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Self {
        let (old_scripts, newer_scripts) = other_scripts(facts);
        let mut local = Self {
            free: free(facts),
            read_only: read_only(facts),
            readable_secrets: readable_secrets(cluster, node, facts),
            fstab_passwords: fstab_passwords(facts.files.content(mfs::FSTAB).unwrap_or_default()),
            old_scripts,
            newer_scripts,
            not_at_boot: not_at_boot(cluster, node, facts),
            strays: strays(cluster, node, facts),
            stale_units: stale_units(facts),
            pending: facts.pending.iter().filter(|mark| *mark != ha::MARK_COMPARE).cloned().collect(),
            leftovers: facts.leftovers.clone(),
            installed: installed(facts),
            master_hosts: master_hosts(cluster, node, facts),
            ..Self::default()
        };
        if node.is(Role::Master) {
            local.master(cluster, node, facts);
        }
        if node.is(Role::Chunkserver) {
            local.chunkserver(cluster, node, facts);
        }
        local
    }

    fn master(&mut self, cluster: &Cluster, node: &Node, facts: &HostFacts) {
        let data = &facts.moosefs.data;
        if facts.mounts.at(&cluster.mount_point).is_none() {
            self.stale_metadata = data.metadata().map(str::to_owned).collect();
            let listed = facts.mounts.listed.get(&cluster.mount_point).map(Vec::as_slice).unwrap_or_default();
            let names: BTreeSet<&String> = facts.moosefs.under_mount_point.iter().chain(listed).collect();
            self.under_mount_point = names.into_iter().cloned().collect();
        }
        // Before that keepalived has its package's own configuration, and must not be started.
        let is_set_up = facts.units.get(ha::HA_UNIT).exists();
        let stopped = |unit: &&str| {
            let fact = facts.units.get(unit);
            // One that was started by hand works, and is told as such.
            is_set_up && fact.exists() && !fact.is_active() && facts.moosefs.in_the_way(unit, &fact).is_none()
        };
        self.stopped_units = [ha::HA_AGENT_UNIT, ha::HA_UNIT, ha::KEEPALIVED_UNIT].into_iter().filter(stopped).map(str::to_owned).collect();
        self.earlier_addresses = address::left_over(cluster, node, facts);
        self.template = data.files.contains_key("metadata.mfs.empty");
        let saved = |(path, header): (&String, &Header)| matches!(header, Header::Saved { .. }).then(|| path.clone());
        self.elsewhere = facts.moosefs.elsewhere.iter().filter_map(saved).collect();
        self.volume_bytes = facts.drbd.bytes;
        self.drbd_version = facts.drbd.status.version.clone();
        let resource = facts.files.content(&ha::drbd_resource(cluster));
        self.drbd_secret_matches = resource.and_then(shared_secret).map(|found| found == cluster.drbd.secret.expose());
        let config = facts.files.content(mfs::MASTER_CFG);
        self.changelog_mode = config.map(|text| setting(text, "CHANGELOG_SAVE_MODE").unwrap_or_default().to_owned());
        let lack = facts.lack(&capability::SYNCED_CHANGES);
        self.unsynced = lack.map(|lack| format!("{lack}: {}", lack.capability.without));
        let version = facts.version_of(capability::Program::Master);
        self.never_rotates = version.filter(|version| capability::never_rotates(*version)).map(|version| version.to_string());
        self.exports_missing = config.is_some() && facts.files.get(mfs::EXPORTS_CFG) == Some(&FileFact::Missing);
    }

    fn chunkserver(&mut self, cluster: &Cluster, node: &Node, facts: &HostFacts) {
        let config = facts.files.content(mfs::CHUNKSERVER_CFG);
        self.auth_matches = config.map(|text| setting(text, "AUTH_CODE") == Some(cluster.moosefs.auth.expose()));
        self.directories = facts.files.content(mfs::HDD_CFG).map(|text| entries(text).count());
        if self.directories.is_some() {
            self.unmounted_disks = unmounted_disks(node, facts);
        }
    }
}

/// Lines of mfshdd.cfg that count.
fn entries(hdd: &str) -> impl Iterator<Item = &str> {
    hdd.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The directories that a chunkserver's mfshdd.cfg names.
pub fn named_disks(facts: &HostFacts) -> impl Iterator<Item = &str> {
    entries(facts.files.content(mfs::HDD_CFG).unwrap_or_default()).filter_map(named_disk)
}

/// The secret in a DRBD resource's file.
fn shared_secret(text: &str) -> Option<&str> {
    let line = text.lines().map(str::trim).find_map(|l| l.strip_prefix("shared-secret"))?;
    Some(line.trim().trim_end_matches(';').trim().trim_matches('"'))
}

/// Mount options with a password (man mfsmount: `mfspassword`, `mfsmd5pass`), on lines of MooseFS.
fn fstab_passwords(fstab: &str) -> Vec<usize> {
    let has = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let ours = fields.first().is_some_and(|f| f.contains("mfs")) || fields.get(2).is_some_and(|f| *f == "moosefs");
        let secret = |option: &str| ["mfspassword=", "mfsmd5pass="].iter().any(|s| option.starts_with(s));
        ours && fields.iter().any(|field| field.split(',').any(secret))
    };
    fstab.lines().enumerate().filter(|(_, l)| !l.trim_start().starts_with('#') && has(l)).map(|(at, _)| at + 1).collect()
}

fn free(facts: &HostFacts) -> BTreeMap<String, u64> {
    let disks = [("/".to_owned(), facts.system.free_root), ("/var".to_owned(), facts.system.free_var)];
    let run = facts.system.free.get("/run").map(|free| ("/run".to_owned(), *free));
    disks.into_iter().chain(run).collect()
}

fn read_only(facts: &HostFacts) -> Vec<String> {
    let refuses = |path: &&str| facts.mounts.at(path).is_some_and(Mounted::is_read_only);
    ["/", "/var"].into_iter().filter(refuses).map(str::to_owned).collect()
}

fn strays(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<Stray> {
    let units = layout::units(cluster, node);
    let ours = DAEMONS.into_iter().filter(|(_, unit)| units.iter().any(|own| own == unit));
    let stray = |(_, unit): (&str, &'static str)| {
        let found = facts.moosefs.in_the_way(unit, &facts.units.get(unit))?;
        Some(Stray { process: found.name.clone(), pid: found.pid, unit })
    };
    ours.filter_map(stray).collect()
}

/// Scripts that are not this version's: those that are older or changed, and those of a newer one.
fn other_scripts(facts: &HostFacts) -> (Vec<String>, Vec<String>) {
    let (mut old, mut newer) = (Vec::new(), Vec::new());
    let scripts = [(ha::HA_SCRIPT, SCRIPT), (ha::WITNESS_SCRIPT, WITNESS_SCRIPT)];
    for (path, wanted) in scripts {
        let Some(found) = facts.files.content(path).filter(|found| *found != wanted) else { continue };
        let list = if generation(found) > generation(GENERATION) { &mut newer } else { &mut old };
        list.push(path.to_owned());
    }
    let calls_it = scripts.into_iter().any(|(path, wanted)| facts.files.content(path) == Some(wanted));
    if calls_it && facts.program.version.as_deref() != Some(program::VERSION) {
        old.push(ha::HA_PROGRAM.to_owned());
    }
    (old, newer)
}

fn installed(facts: &HostFacts) -> BTreeMap<String, String> {
    let ours = facts.packages.installed.iter().filter(|(name, _)| name.starts_with("moosefs-"));
    ours.map(|(name, version)| (name.clone(), version.clone())).collect()
}

fn master_hosts(cluster: &Cluster, node: &Node, facts: &HostFacts) -> BTreeMap<String, String> {
    let right = |host: &str, settings: &crate::inventory::model::Settings| {
        host == cluster.vip.name || host == cluster.vip.address.to_string() || settings.get("MASTER_HOST").is_some_and(|own| own == host)
    };
    let files = [(Role::Metalogger, mfs::METALOGGER_CFG, &node.metalogger), (Role::Chunkserver, mfs::CHUNKSERVER_CFG, &node.chunkserver)];
    let mut wrong = BTreeMap::new();
    for (_, path, settings) in files.into_iter().filter(|(role, ..)| node.is(*role)) {
        let Some(text) = facts.files.content(path) else { continue };
        // The daemons' own default (man mfschunkserver.cfg).
        let host = setting(text, "MASTER_HOST").unwrap_or("mfsmaster");
        if !right(host, settings) {
            wrong.insert(path.to_owned(), host.to_owned());
        }
    }
    wrong
}

#[cfg(test)]
#[path = "local_tests.rs"]
mod tests;
