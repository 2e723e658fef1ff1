//! Pre-checks of an upgrade, asked before anything is touched: each says what it measured, what is wanted, and what to do.

use std::cmp::Ordering;

use super::{Look, Part, goes_back, installed, is_newer, known, missing};
use crate::fact::release::{self, Releases};
use crate::fact::system::Os;
use crate::health::gate::{Answer, CheckName};
use crate::health::repair::way_to_whole;
use crate::inventory::model::{Node, Role};
use crate::protocol::{ChunkMatrix, Chunkserver, Maintenance, MasterReport};
use crate::step;

/// Bytes that must be free where packages are unpacked.
const NEEDED: u64 = 100 << 20;

/// Asks every gate of the part.
pub fn gates(look: &Look) -> Vec<Answer> {
    let mut answers = vec![reachable(look), master_answers(look), not_older(look), offered(look), not_held(look), space(look), order(look)];
    if look.part == Part::Chunkservers {
        answers.extend([connected(look), no_maintenance(look), chunks_safe(look), no_single(look), no_removal(look)]);
    }
    answers
}

fn answer(name: CheckName, wrong: Vec<String>, fine: impl Into<String>, wanted: impl Into<String>, fix: impl Into<String>) -> Answer {
    Answer::faultless(&wrong, fine, wanted, fix).named(name)
}

impl<'a> Look<'a> {
    fn nodes(&self) -> impl Iterator<Item = &'a Node> {
        self.cluster.with_role(self.part.role())
    }

    fn known(&self) -> impl Iterator<Item = (&'a Node, &'a Releases)> {
        known(self.cluster, self.part, self.releases)
    }

    fn master_report(&self) -> Option<&'a MasterReport> {
        self.report.master_report()
    }

    fn servers(&self) -> impl Iterator<Item = (String, &'a Chunkserver)> {
        self.master_report().into_iter().flat_map(|told| &told.chunkservers).map(|s| (self.report.name_of(s.address), s))
    }

    fn is_under_way(&self, name: &str) -> bool {
        self.under_way == Some(name)
    }

    /// Whether the one under way is down: bringing it back is what makes the chunks safe.
    fn is_one_down(&self) -> bool {
        self.servers().any(|(name, s)| self.is_under_way(&name) && !s.connected)
    }
}

fn reachable(look: &Look) -> Answer {
    // Of many clients one is always switched off: the run goes on with the others, and names it at its end.
    let all = look.part != Part::Clients;
    let asked = |n: &&Node| (all && n.is(look.part.role())) || n.is(Role::Master);
    let lost = look.cluster.nodes.iter().filter(asked).filter_map(|n| match look.releases.get(&n.name) {
        Some(Ok(_)) => None,
        Some(Err(reason)) => Some(format!("{}: {reason}", n.name)),
        None => Some(format!("{} was not asked", n.name)),
    });
    let wanted = if all { "masters and all that are upgraded" } else { "masters" };
    answer(CheckName::NodesReachable, lost.collect(), "all", wanted, "see `mfsctl status`; make them reachable first")
}

fn master_answers(look: &Look) -> Answer {
    let wrong = if look.master_report().is_some() { Vec::new() } else { vec!["no answer".to_owned()] };
    answer(CheckName::MasterAnswers, wrong, "it does", "an answer of the active master", "see `mfsctl status`")
}

fn not_older(look: &Look) -> Answer {
    let package = look.part.package();
    let newer = |(n, releases): (&Node, &Releases)| {
        let installed = releases.installed.get(package)?;
        (release::order(look.part.spelled(releases, look.version), installed) == Ordering::Less)
            .then(|| format!("{} has {installed}", n.name))
    };
    let wrong: Vec<String> = look.known().filter_map(newer).collect();
    let four = look.master_report().is_some_and(|t| t.version.major >= 4) && is_newer("4", look.version);
    let fix = if look.part == Part::Masters && four {
        "there is no way back: MooseFS 3 cannot read metadata that MooseFS 4 has stored. Do not restore the backup from before the upgrade \
         while MooseFS 4 is installed: everything since then would be lost, and it would still be MooseFS 4"
    } else {
        "mfsctl never downgrades: choose a version with --to that is not older; to finish an interrupted upgrade, choose the version it \
         was going to. How to go back by hand without a loss: `mfsctl docs downgrade`"
    };
    answer(CheckName::NotOlder, wrong, "nothing newer is installed", format!("{} or older installed", look.version), fix)
}

fn offered(look: &Look) -> Answer {
    let lacks = |(n, releases): (&Node, &Releases)| {
        if !releases.installed.contains_key(look.part.package()) {
            return Some(format!("{}: {} is not installed", n.name, look.part.package()));
        }
        let version = look.part.spelled(releases, look.version);
        let package = missing(n, releases, look.part, version).into_iter().find(|p| !releases.reaches(p, version))?;
        let offers = releases.offers.get(&package).map(|o| o.iter().map(String::as_str).collect::<Vec<_>>().join(", "));
        let trouble = releases.trouble.first().map(|t| format!(" ({t})")).unwrap_or_default();
        Some(format!("{}: {package} is offered in {}{trouble}", n.name, offers.unwrap_or_else(|| "no version".to_owned())))
    };
    let wrong: Vec<String> = look.known().filter_map(lacks).collect();
    let line = release::upstream(look.version).split('.').next().unwrap_or_default();
    let mut fix = format!(
        "set up a repository with that version on every node (repositories in the inventory, then `mfsctl provision`); where they have a \
         newer one instead, `mfsctl upgrade all --to {line}` goes on to that"
    );
    if let Some(name) = earlier_system(look) {
        fix = format!(
            "`mfsctl docs new release of the system` says how {name} gets the newer release of the system that the other master has; or {fix}"
        );
    }
    answer(CheckName::PackagesOffered, wrong, "on all", format!("{} installed or offered", look.version), fix)
}

/// The master whose system is still to be upgraded: a MooseFS that came with the next release is in no repository of this one.
fn earlier_system<'a>(look: &Look<'a>) -> Option<&'a str> {
    let system = |node: &'a Node| Some((node, &step::facts_of(look.state, &node.name)?.system.os));
    let masters: Vec<(&Node, &Os)> = look.nodes().filter(|_| look.part == Part::Masters).filter_map(system).collect();
    let is_earlier = |own: &Os| masters.iter().any(|(_, other)| own.id == other.id && own.major() < other.major());
    masters.iter().find(|(_, own)| is_earlier(own)).map(|(node, _)| node.name.as_str())
}

fn not_held(look: &Look) -> Answer {
    let held = |(n, releases): (&Node, &Releases)| {
        let held: Vec<String> = missing(n, releases, look.part, look.version).into_iter().filter(|p| releases.held.contains(p)).collect();
        (!held.is_empty()).then(|| format!("{}: {}", n.name, held.join(", ")))
    };
    let fix = "release them: `apt-mark unhold PACKAGE`, or `dnf versionlock delete PACKAGE` (`yum` on Enterprise Linux 7); or take them \
               out of `exclude` in /etc/dnf/dnf.conf (/etc/yum.conf there)";
    answer(CheckName::PackagesNotHeld, look.known().filter_map(held).collect(), "none is held back", "none held back", fix)
}

fn space(look: &Look) -> Answer {
    let full = |(n, releases): (&Node, &Releases)| {
        let system = &step::facts_of(look.state, &n.name)?.system;
        let free = system.free_root.min(system.free_var);
        let needs = !missing(n, releases, look.part, look.version).is_empty();
        (needs && free < NEEDED).then(|| format!("{} has {} MiB", n.name, free >> 20))
    };
    let wrong = look.known().filter_map(full).collect();
    answer(CheckName::DiskSpace, wrong, "enough", format!("{} MiB free under / and /var", NEEDED >> 20), "free space there")
}

/// Masters, then metaloggers, then chunkservers, then clients: a newer one of a later kind may not work with an older one before it.
fn order(look: &Look) -> Answer {
    let mut wrong = Vec::new();
    for part in Part::ALL.into_iter().filter(|p| *p < look.part && !look.in_order) {
        for (node, releases) in known(look.cluster, part, look.releases) {
            let installed = releases.installed.get(part.package()).map_or("none", String::as_str);
            if is_newer(look.version, installed) {
                wrong.push(format!("{} has {} {installed}", node.name, part.package()));
            } else if releases.current(part.program()) == Some(false) {
                wrong.push(format!("{} on {} still runs the old version", part.program(), node.name));
            }
        }
    }
    let mut fix = "upgrade in this order: masters, metaloggers, chunkservers, clients (`mfsctl upgrade all`): an older master may not \
                   understand a newer chunkserver or client"
        .to_owned();
    if let Some(version) = theirs(look) {
        fix += &format!("; or go to the version that those have: `mfsctl upgrade {} --to {version}`", look.part.word());
    }
    answer(
        CheckName::Order,
        wrong,
        "all nodes that come first are done",
        format!("{} or newer on all nodes that come first", look.version),
        fix,
    )
}

/// The release of the parts before, where it is an earlier one that this part still lacks: another came out meanwhile.
fn theirs<'a>(look: &Look<'a>) -> Option<&'a str> {
    let before = Part::ALL.into_iter().filter(|part| *part < look.part).flat_map(|part| installed(look.cluster, part, look.releases));
    let version = before.min_by(|l, r| release::order(l, r))?;
    let reaches = |(_, releases): (&Node, &Releases)| releases.reaches(look.part.package(), look.part.spelled(releases, version));
    let is_between = is_newer(look.version, version) && installed(look.cluster, look.part, look.releases).any(|own| is_newer(version, own));
    let is_open = is_between && !goes_back(look.cluster, look.part, look.releases, version);
    (is_open && look.known().all(reaches)).then(|| release::upstream(version))
}

fn connected(look: &Look) -> Answer {
    let mut wrong: Vec<String> =
        look.servers().filter(|(name, s)| !s.connected && !look.is_under_way(name)).map(|(n, _)| format!("{n} is away")).collect();
    let known = |n: &&Node| look.servers().any(|(name, _)| name == n.name);
    let unknown = look.nodes().filter(|n| !known(n) && !look.is_under_way(&n.name));
    wrong.extend(unknown.map(|n| format!("the master does not know {}", n.name)));
    let fix = "start it (`mfsctl start NODE`), or remove one that is gone for good (`mfsctl node remove`): during the upgrade only the \
               chunkserver that is being upgraded may be away";
    answer(CheckName::ChunkserversConnected, wrong, "all", "all connected, none away", fix)
}

fn no_maintenance(look: &Look) -> Answer {
    let on = |(name, s): &(String, &Chunkserver)| s.maintenance == Maintenance::On && !look.is_under_way(name);
    let wrong = look.servers().filter(on).map(|(_, s)| look.report.kept(s)).collect();
    let fix = "wait until that work is done, then `mfsctl maintenance off NODE`";
    answer(CheckName::NoMaintenance, wrong, "none", "no other chunkserver in maintenance", fix)
}

/// Whether no chunk lacks a copy, twice in a row, with counters that are settled; else what is wrong.
pub fn unsafe_chunks(earlier: Option<&ChunkMatrix>, now: &ChunkMatrix) -> Vec<String> {
    let mut wrong = Vec::new();
    for (when, chunks) in [(" some seconds ago", earlier), ("", Some(now))] {
        let Some(chunks) = chunks else { continue };
        let sums = chunks.all;
        for (what, count) in [("missing", sums.missing), ("endangered", sums.endangered), ("under goal", sums.undergoal)] {
            if count > 0 {
                wrong.push(format!("{count} {what}{when}"));
            }
        }
        if !chunks.progress.is_settled() {
            wrong.push(format!("still being counted{when}"));
        }
    }
    wrong
}

fn chunks_safe(look: &Look) -> Answer {
    let down = look.is_one_down();
    let wrong = match look.master_report() {
        Some(told) if !down => unsafe_chunks(look.earlier, &told.chunks),
        Some(_) => Vec::new(),
        None => vec!["not known".to_owned()],
    };
    let fine =
        if down { "checked when the chunkserver that is being upgraded is back" } else { "0 missing, 0 endangered, 0 under goal, twice" };
    answer(
        CheckName::ChunksSafe,
        wrong,
        fine,
        "0 missing, 0 endangered, 0 under goal, counted twice",
        look.master_report().map_or("see `mfsctl status`", |told| way_to_whole(&told.chunks)),
    )
}

fn no_single(look: &Look) -> Answer {
    let count = look.master_report().map_or(0, |t| t.chunks.all.single_copy);
    let wrong = if count > 0 && !look.accept_single { vec![format!("{count} chunks")] } else { Vec::new() };
    let fine = if count > 0 { format!("{count} chunks, accepted") } else { "none".to_owned() };
    let fix = "files with goal 1 cannot be read or written while their chunkserver restarts: raise their goal (`mfsctl goal set 2 PATH \
               --recursive`), or accept it with --accept-goal-1; files in the trash, and deleted files that are still open, count too";
    answer(CheckName::NoGoal1, wrong, fine, "no chunk with goal 1", fix)
}

fn no_removal(look: &Look) -> Answer {
    let told = look.master_report().filter(|_| !look.is_one_down());
    let busy = |(_, s): &(String, &Chunkserver)| told.is_some_and(|told| told.is_being_emptied(s));
    let words = |s: &Chunkserver| format!("{} chunks on disks marked for removal, not all of them copied yet", s.removal_chunks);
    let wrong = look.servers().filter(busy).map(|(n, s)| format!("{n}: {}", words(s)));
    answer(CheckName::NoRemoval, wrong.collect(), "none", "no disk being emptied", "wait until that has ended: `mfsctl status`")
}
