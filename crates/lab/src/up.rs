//! `lab up`: from nothing, from a half-dead lab or from a running one to a running one.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use rustix::fs::FlockOperation;

use super::cache::Cache;
use super::error::{LabError, Result};
use super::machine::{BOOT_DEADLINE, write_atomic, write_json};
use super::packages::Packages;
use super::progress::{Event, Progress, step};
use super::spec::{LabSpec, NodeSpec};
use super::{Dirs, Lab, RECORD, Record, Source, Suite, host, image, inventory, kernel, lived_in, lock, network, repository, server, ssh};

pub struct UpOptions<'a> {
    pub spec: LabSpec,
    /// Debian release of the machines; `None`: Debian 12, or what the lab has already.
    pub suite: Option<Suite>,
    /// Directory of further packages for the repository.
    pub packages: Option<PathBuf>,
    /// Directory of another kernel.
    pub kernel: Option<PathBuf>,
    /// Machines as people have them instead of bare ones.
    pub lived_in: bool,
    pub inventory: Source,
    /// The mfsctl program, which also serves the packages.
    pub program: PathBuf,
    pub progress: Progress<'a>,
}

#[derive(Debug)]
pub struct Up {
    pub lab: Lab,
    /// Nodes that were booted; none when all ran already.
    pub booted: Vec<String>,
}

/// Brings a lab up. Nodes that run stay untouched, dead ones are booted with their disks.
pub fn up(dirs: &Dirs, options: UpOptions<'_>) -> Result<Up> {
    options.spec.check()?;
    host::check()?;
    let packages = options.packages.as_deref().map(Packages::read).transpose()?;
    let (progress, name) = (options.progress, options.spec.name.clone());
    let _lock = lock(dirs, &name, FlockOperation::LockExclusive, progress)?;
    if let Some(note) = host::allow_mappings() {
        progress(Event::Note(&note));
    }
    let mut lab = match Lab::open_in(dirs, &name) {
        Err(LabError::NoLab { .. }) => make(dirs, &options, packages.as_ref())?,
        there => there?,
    };
    let other_system = || other_system(&lab.record, &options, packages.as_ref());
    if let Some(difference) = difference(&lab.record.spec, &options.spec).or_else(other_system) {
        return Err(LabError::Differs { name, difference });
    }
    lab.record.spec = options.spec;
    write_json(&lab.dir.join(RECORD), &lab.record)?;
    if !lab.record.spec.nodes.iter().all(|n| lab.machine(n).running().is_some()) || !network::exists(&name) {
        step(progress, "network", || network::create(&lab.record.spec).and_then(|()| network::apply(&lab.record.spec, &lab.cuts())))?;
    }
    server::ensure(&lab, &options.program)?;
    let booted = boot(&lab, progress)?;
    if !booted.is_empty() || !lab.known_hosts().exists() {
        write_known_hosts(&lab)?;
        step(progress, "ssh answers", || {
            booted.iter().filter(|n| !lab.cuts().nodes.contains(*n)).try_for_each(|n| lab.wait_ssh(n, Duration::from_secs(60)))
        })?;
    }
    if lab.record.lived_in {
        step(progress, "settle in", || lived_in::settle(&lab))?;
    }
    inventory::write(&lab, &options.inventory)?;
    Ok(Up { lab, booted })
}

fn make(dirs: &Dirs, options: &UpOptions<'_>, packages: Option<&Packages>) -> Result<Lab> {
    let (suite, lived_in, progress) = (options.suite.unwrap_or_default(), options.lived_in, options.progress);
    let spec = options.spec.clone();
    lived_in::check(&spec, lived_in)?;
    if let Some(note) = host::short_of_memory(&spec) {
        progress(Event::Note(&note));
    }
    let cache = Cache::new(dirs.cache.clone());
    let kernel = kernel::ensure(&cache, options.kernel.as_deref(), progress)?;
    let image = image::ensure(&cache, suite, lived_in, &kernel, progress)?;
    let mut repository = repository::ensure(&cache, suite, &image, progress)?;
    if let Some(more) = packages {
        repository = repository::extend(&cache, suite, &repository, more, progress)?;
    }
    let dir = dirs.lab(&spec.name);
    // A directory without a record is what a killed `up` or `down` left.
    super::down::sweep(&spec.name, &dir)?;
    for path in [dir.join("uml"), dir.join("empty"), dir.join("nodes")] {
        DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(LabError::io(&path))?;
    }
    let key = dir.join(inventory::KEY);
    fs::copy(repository.join(repository::KEY), &key).map_err(LabError::io(&key))?;
    let packages = packages.map(|p| p.digest.clone());
    let record = Record { spec, image: image.disk, kernel: kernel.program, repository, suite, packages, lived_in };
    Ok(Lab { dirs: dirs.clone(), dir, record })
}

/// The first thing in which an existing lab does not serve the one wanted; further nodes are no difference.
fn difference(have: &LabSpec, want: &LabSpec) -> Option<String> {
    if (have.prefix, have.gateway) != (want.prefix, want.gateway) {
        return Some(format!("its bridge is {}/{}, not {}/{}", have.gateway, have.prefix, want.gateway, want.prefix));
    }
    have.nodes.iter().find_map(|node| match want.node(&node.name) {
        None => Some(format!("it has a node {}", node.name)),
        Some(wanted) if wanted != node => Some(format!("{} has another address, memory or disks", node.name)),
        Some(_) => None,
    })
}

/// What was asked for beside its machines and cannot be had, because a lab keeps its system and its packages.
fn other_system(have: &Record, want: &UpOptions<'_>, packages: Option<&Packages>) -> Option<String> {
    if want.lived_in && !have.lived_in {
        return Some("its machines were made without --lived-in".into());
    }
    if let Some(suite) = want.suite.filter(|suite| *suite != have.suite) {
        return Some(format!("its machines run {}, not {suite}", have.suite));
    }
    if let Some(dir) = want.kernel.as_ref().filter(|dir| !have.kernel.starts_with(dir)) {
        return Some(format!("its machines do not run the kernel in {}", dir.display()));
    }
    packages.filter(|p| have.packages.as_ref() != Some(&p.digest)).map(|_| "its repository was made without these packages".into())
}

fn boot(lab: &Lab, progress: Progress<'_>) -> Result<Vec<String>> {
    let off = |n: &&NodeSpec| lab.machine(n).running().is_none() || lab.machine(n).host_key().is_none();
    let dead: Vec<&NodeSpec> = lab.record.spec.nodes.iter().filter(off).collect();
    if dead.is_empty() {
        return Ok(Vec::new());
    }
    let title = if dead.len() == 1 { format!("boot {}", dead[0].name) } else { format!("boot {} nodes", dead.len()) };
    step(progress, &title, || {
        let key = lab.ensure_key()?;
        dead.iter().try_for_each(|node| lab.machine(node).start(&lab.record.kernel, &lab.record.image, &key))?;
        let deadline = Instant::now() + BOOT_DEADLINE;
        for (done, node) in dead.iter().enumerate() {
            progress(Event::Count { step: &title, done, of: dead.len() });
            lab.machine(node).wait_ready(1, deadline)?;
        }
        Ok(())
    })?;
    Ok(dead.iter().map(|n| n.name.clone()).collect())
}

fn write_known_hosts(lab: &Lab) -> Result<()> {
    let nodes = lab.record.spec.nodes.iter();
    let keys = nodes.filter_map(|n| Some((n.name.as_str(), n.address, lab.machine(n).host_key()?)));
    write_atomic(&lab.known_hosts(), ssh::known_hosts(keys).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_nodes_are_no_difference_and_changed_ones_are() {
        let mut want = LabSpec::reference("lab");
        let have = want.clone();
        want.nodes.push(NodeSpec { name: "node9".into(), address: [172, 16, 0, 49].into(), memory_mb: 320, disks: Vec::new() });
        assert_eq!(difference(&have, &want), None);
        assert_eq!(difference(&want, &have).as_deref(), Some("it has a node node9"));
        want.nodes[0].memory_mb = 2048;
        assert!(difference(&have, &want).is_some_and(|d| d.contains("node1")));
        want.prefix = 16;
        assert!(difference(&have, &want).is_some_and(|d| d.contains("bridge")));
    }
}
