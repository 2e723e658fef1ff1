//! Asks every node for what it can give to a restore, and the master for its version, all at once; reads local backups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::archive;
use crate::engine::event::Sink;
use crate::engine::fleet::Fleet;
use crate::engine::lock::Locks;
use crate::engine::program;
use crate::error::{Error, Result, word};
use crate::fact::drbd_status::Disk;
use crate::fact::restore::{self, Site};
use crate::health::ClusterReport;
use crate::health::restore::{Judgement, Known, Place, Source, judge};
use crate::inventory::model::{Cluster, Node, Role};
use crate::metadata::{Directory, Kind};
use crate::remote::Transport;
use crate::step::lifecycle::restore::takes_part;
use crate::step::{ClusterState, facts_of, why_unknown};
use crate::survey;
use crate::workflow::observe;

/// Longest time a node may take: it reads its changelogs to their ends, gigabytes for each hour and copy, and what is not read is not used.
const DEADLINE: Duration = Duration::from_secs(1800);

/// How long a restore that was cut off is continued by the next one; s. Later the metadata is another, and what was wanted then may not be
/// wanted now.
const CONTINUED_WITHIN: u64 = 24 * 3600;

/// A restore that was begun and not finished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfinished {
    /// Name of its directory on every node.
    pub run: String,
    /// Whether its metadata was put in place.
    pub installed: bool,
    /// Whether it was begun long ago, or has ended, but for nodes that were away then.
    pub is_old: bool,
}

pub struct RestoreSnapshot {
    pub report: ClusterReport,
    pub state: ClusterState,
    pub sites: BTreeMap<String, Site>,
    /// Every place with metadata, or that should have some.
    pub sources: Vec<Source>,
    /// Nodes that could not be asked, with the reason.
    pub unreachable: Vec<(String, String)>,
    chunks: BTreeMap<u64, usize>,
    /// See [`Known::unread_side`].
    unread_side: Option<String>,
}

impl RestoreSnapshot {
    /// Judges the sources; `from` names one of them.
    pub fn judge(&self, from: Option<&str>) -> Result<Judgement> {
        let index = from.map(|from| self.find(from)).transpose()?;
        Ok(judge(&self.sources, &Known { chunks: self.chunks.clone(), live: self.live(), unread_side: self.unread_side.clone() }, index))
    }

    /// The version a serving master tells.
    pub fn live(&self) -> Option<u64> {
        self.report.master_report().map(|told| told.info.metadata_version)
    }

    fn find(&self, from: &str) -> Result<usize> {
        self.sources.iter().position(|s| s.is(from) || is_here(s, from)).ok_or_else(|| {
            let names: BTreeSet<String> = self.sources.iter().map(Source::name).collect();
            Error::input(format!("--from {}: there is no such source", word(from)))
                .hint(format!("there are {}", names.into_iter().collect::<Vec<_>>().join(", ")))
                .hint("a backup on this machine is named by its directory")
        })
    }
}

/// Whether a path names that backup here, which is known by its real one: `./prod-1`, or one through a link.
fn is_here(source: &Source, from: &str) -> bool {
    let real = || std::fs::canonicalize(from).is_ok_and(|real| real == Path::new(&source.path));
    source.node.is_none() && from.contains('/') && real()
}

/// The restore that was begun last and not finished. A node that was away when one ended still has its mark: only the last one counts, and
/// continued it would find its own metadata in place, and install no other.
pub fn unfinished(sites: &BTreeMap<String, Site>) -> Option<Unfinished> {
    let (age, run) = sites.values().filter_map(|site| Some((site.state.age, site.state.run.as_deref()?))).min()?;
    let mut told = sites.values().map(|site| &site.state).filter(|told| told.run.as_deref() == Some(run));
    let is_old = age >= CONTINUED_WITHIN || has_ended(sites, run);
    Some(Unfinished { run: run.to_owned(), installed: told.any(|t| t.installed), is_old })
}

/// Whether the metadata of that restore was put in place, and served.
fn has_ended(sites: &BTreeMap<String, Site>, run: &str) -> bool {
    sites.values().any(|site| site.state.restored.contains(run))
}

/// Whether a metalogger was away when a restore ended: what it has was given up, and what it heard since may stand behind that, under the
/// same numbers.
fn has_missed_the_end(sites: &BTreeMap<String, Site>, site: &Site) -> bool {
    let under_way = site.state.run.iter().filter(|_| !site.state.afresh);
    under_way.chain(&site.state.missed).any(|run| has_ended(sites, run))
}

/// `backups` are those on this machine, see [`of_backups`].
pub fn look(cluster: &Cluster, fleet: &mut Fleet, backups: Vec<Source>, locks: Option<&Locks>, sink: Sink) -> Result<RestoreSnapshot> {
    let (report, state) = observe::observe_cluster(cluster, fleet, &observe::survey, locks, sink);
    let concerned = cluster.nodes.iter().filter(|n| n.roles.iter().any(|role| *role != Role::Client));
    let answers = fleet.each(&concerned.map(|n| n.name.clone()).collect(), |node, slot, gate| {
        facts_of(&state, &node.name).ok_or_else(|| why_unknown(&state, &node.name))?;
        gate.pass(|| site(cluster, node, slot.open().ok_or("the connection is lost")?))
    });
    let (mut sites, mut unreachable) = (BTreeMap::new(), Vec::new());
    for (node, answer) in answers {
        match answer {
            Ok(site) => {
                sites.insert(node, site);
            }
            Err(reason) => unreachable.push((node, reason)),
        }
    }
    let mut sources = of_nodes(cluster, &state, &sites);
    sources.extend(backups);
    if sources.is_empty() && !unreachable.is_empty() {
        let lines: Vec<String> = unreachable.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
        return Err(Error::failed(format!("no node could be reached\n{}", lines.join("\n"))));
    }
    let mut chunks: BTreeMap<u64, usize> = BTreeMap::new();
    for id in sites.values().flat_map(|site| &site.ids) {
        *chunks.entry(*id).or_default() += 1;
    }
    let unread_side = find_unread_side(cluster, &state, &sources);
    Ok(RestoreSnapshot { report, state, sites, sources, unreachable, chunks, unread_side })
}

/// The master whose volume could not be read, although DRBD does not know it to be older than the other side.
fn find_unread_side(cluster: &Cluster, state: &ClusterState, sources: &[Source]) -> Option<String> {
    let may_be_newest = |node: &String| {
        let resource = facts_of(state, node).and_then(|facts| facts.drbd.resource(cluster));
        resource.is_some_and(|resource| matches!(resource.disk, Disk::UpToDate | Disk::Consistent))
    };
    let unread = sources.iter().filter(|source| source.place == Place::Volume && source.found.is_err());
    unread.filter_map(|source| source.node.clone()).find(may_be_newest)
}

fn site(cluster: &Cluster, node: &Node, transport: &mut dyn Transport) -> std::result::Result<Site, String> {
    if takes_part(node) {
        program::provide(transport).map_err(|e| e.to_string())?;
    }
    let answers = survey::ask(node, transport, &restore::ask(node), DEADLINE)?;
    restore::parse(cluster, node, &answers).map_err(|e| e.to_string())
}

/// A metalogger deletes its copy when it meets an older master. One that runs where nothing could be read would not be stopped before that.
pub fn refuse_unread(state: &ClusterState, unreachable: &[(String, String)]) -> Result<()> {
    let runs = |name: &str| facts_of(state, name).is_some_and(|facts| facts.moosefs.runs("mfsmetalogger"));
    let Some((name, why)) = unreachable.iter().find(|(name, _)| runs(name)) else { return Ok(()) };
    Err(Error::refused(format!("{name}: its metalogger runs, and its copy cannot be read: {why}"))
        .hint(format!("to restore without that copy, run `systemctl stop moosefs-metalogger` on {name}, and save its directory")))
}

/// The sources on nodes. Of a volume whose sides are connected one side is enough: the one that could be read.
fn of_nodes(cluster: &Cluster, state: &ClusterState, sites: &BTreeMap<String, Site>) -> Vec<Source> {
    let mut sources = Vec::new();
    let resource = |name: &str| facts_of(state, name).and_then(|f| f.drbd.resource(cluster));
    let connected = |name: &str| resource(name).is_some_and(|r| r.connection.is_connected());
    let sides = cluster.masters().into_iter().filter_map(|n| Some((n, sites.get(&n.name)?.volume.as_ref()?)));
    let mut sides: Vec<(&Node, &std::result::Result<_, String>)> = sides.collect();
    sides.sort_by_key(|(_, side)| side.is_err());
    for (at, (node, side)) in sides.iter().enumerate() {
        if at > 0 && connected(&node.name) && sides[0].1.is_ok() {
            continue;
        }
        let path = cluster.data_path();
        let (node, found) = (Some(node.name.clone()), (*side).clone());
        sources.push(Source { place: Place::Volume, node, path, current: true, made: None, found });
    }
    let continued = unfinished(sites).filter(|unfinished| !unfinished.is_old);
    for node in &cluster.nodes {
        let Some(site) = sites.get(&node.name) else { continue };
        let run = site.state.run.as_ref().filter(|run| continued.as_ref().is_some_and(|c| c.run == **run));
        let given_up = has_missed_the_end(sites, site);
        let of_metalogger = |path: &str| path.rsplit('/').next().is_some_and(|name| name.starts_with("metalogger"));
        let source = |place, found: &Directory| Source {
            place,
            node: Some(node.name.clone()),
            current: match place {
                Place::Metalogger => !given_up,
                _ => run.is_some_and(|run| found.path.contains(&format!("/{run}/"))) && !(given_up && of_metalogger(&found.path)),
            },
            path: found.path.clone(),
            made: None,
            found: Ok(found.clone()),
        };
        sources.extend(site.metalogger.iter().map(|found| source(Place::Metalogger, found)));
        sources.extend(site.kept.iter().map(|found| source(Place::Kept, found)));
    }
    sources
}

/// What an earlier restore kept still counts as it did when the choice was agreed to, though another restore is under way since: with
/// `--start-over` it may be all that is left of the last changes.
pub fn keep_current(now: &mut [Source], before: &[Source]) {
    for source in now.iter_mut().filter(|source| source.place == Place::Kept) {
        source.current |= before.iter().any(|old| old.current && old.node == source.node && old.path == source.path);
    }
}

/// What these directories on this machine hold. All of their changelogs are read to their ends.
pub fn of_backups(dirs: &[PathBuf]) -> Result<Vec<Source>> {
    let mut sources = Vec::new();
    for dir in dirs {
        sources.extend(local(dir)?);
    }
    Ok(sources)
}

/// A directory on this machine, or the directories in it, that hold metadata.
fn local(dir: &Path) -> Result<Vec<Source>> {
    let wrong = |e: std::io::Error| Error::input(format!("{}: {e}", dir.display()));
    let mut places = vec![dir.to_path_buf()];
    for entry in std::fs::read_dir(dir).map_err(wrong)? {
        let path = entry.map_err(wrong)?.path();
        if path.is_dir() && !path.file_name().is_some_and(|n| n.to_string_lossy().starts_with('.')) {
            places.push(path);
        }
    }
    places.sort();
    let sources: Vec<Source> = places.iter().filter(|p| may_hold_metadata(p)).map(|p| backup(p)).collect();
    if sources.is_empty() {
        return Err(Error::input(format!("{}: no metadata in it, nor in a directory in it", dir.display()))
            .hint("only MooseFS's own names count, as metadata.mfs.back and changelog.0.mfs; decrypt and unpack backups first"));
    }
    Ok(sources)
}

/// One that this user may not read counts, too: it is then shown with the reason. Backups are private to who made them.
fn may_hold_metadata(dir: &Path) -> bool {
    let holds = |mut entries: std::fs::ReadDir| entries.any(|e| e.is_ok_and(|e| Kind::of(&e.file_name().to_string_lossy()).is_base()));
    std::fs::read_dir(dir).map_or(true, holds)
}

fn backup(dir: &Path) -> Source {
    let path = std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_path_buf()).display().to_string();
    let found = archive::read_directory(dir).map_err(|e| e.to_string());
    Source { place: Place::Backup, node: None, path, current: false, made: made(dir), found }
}

/// When that backup had all that the master had, seconds since 1970. One of a metalogger may be behind.
fn made(dir: &Path) -> Option<u64> {
    let manifest = archive::Manifest::read(dir).ok()?;
    manifest.master_version.filter(|told| manifest.version >= *told)?;
    u64::try_from(manifest.time.parse::<jiff::Timestamp>().ok()?.as_second()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::restore::RestoreState;

    fn site(run: &str, age: u64, installed: bool) -> Site {
        Site { state: RestoreState { run: Some(run.to_owned()), age, installed, ..RestoreState::default() }, ..Site::default() }
    }

    #[test]
    fn a_metalogger_that_cannot_be_read_must_not_run() {
        let mut world = crate::step::testing::World::new();
        let unreachable = [("node2".to_owned(), "no program for that type".to_owned())];
        assert!(refuse_unread(&world.state, &unreachable).is_ok());
        world.runs("node2", "mfsmetalogger");
        assert!(refuse_unread(&world.state, &[]).is_ok());
        assert_eq!(refuse_unread(&world.state, &unreachable).unwrap_err().exit_code(), 3);
    }

    #[test]
    fn a_backup_that_cannot_be_read_is_not_passed_over() {
        let dir = tempfile::tempdir().unwrap();
        assert!(!may_hold_metadata(dir.path()));
        assert!(may_hold_metadata(&dir.path().join("unreadable")));
        let source = backup(Path::new("/dev/null"));
        assert!(source.found.is_err(), "{source:?}");
    }

    #[test]
    fn only_a_backup_that_was_up_to_date_has_its_time() {
        let dir = tempfile::tempdir().unwrap();
        let told = |master: Option<u64>| {
            let manifest = serde_json::json!({
                "format": 1, "cluster": "prod", "node": "node1", "role": "metalogger", "path": "/d", "version": 203,
                "base": "metadata_ml.mfs.back", "base_version": 203, "master_version": master, "degraded": [],
                "time": "2026-01-01T00:00:00Z", "mfsctl": "0",
            });
            std::fs::write(dir.path().join(archive::MANIFEST), manifest.to_string()).unwrap();
            backup(dir.path()).made
        };
        assert_eq!([Some(203), Some(204), None].map(told), [Some(1_767_225_600), None, None]);
    }

    #[test]
    fn a_backup_is_found_by_any_path_to_it() {
        let dir = tempfile::tempdir().unwrap();
        let (there, link) = (dir.path().join("there"), dir.path().join("link"));
        std::fs::create_dir_all(there.join("prod-1")).unwrap();
        std::os::unix::fs::symlink(&there, &link).unwrap();
        let source = backup(&link.join("prod-1"));
        for (path, same) in [("link/prod-1", true), ("there/../link/prod-1/", true), ("there", false), ("none", false)] {
            assert_eq!(is_here(&source, dir.path().join(path).to_str().unwrap()), same, "{path}");
        }
    }

    #[test]
    fn the_mark_of_a_node_that_was_away_does_not_count() {
        let mut sites = BTreeMap::from([("node1".to_owned(), site("before", 600_000, true))]);
        let found = unfinished(&sites).unwrap();
        assert!(found.run == "before" && found.installed && found.is_old);
        sites.insert("node2".to_owned(), site("now", 60, false));
        let found = unfinished(&sites).unwrap();
        assert!(found.run == "now" && !found.installed && !found.is_old);
        assert_eq!(unfinished(&BTreeMap::from([("node1".to_owned(), Site::default())])), None);
    }

    #[test]
    fn what_a_restore_that_was_cut_off_kept_counts_when_one_starts_over() {
        let cluster = crate::step::testing::cluster();
        let mut node = site("first", 60, true);
        node.kept = vec![Directory { path: "/var/lib/mfsctl-restore/first/volume".into(), present: true, files: Vec::new() }];
        let look = |node: &Site| of_nodes(&cluster, &ClusterState::new(), &BTreeMap::from([("node1".to_owned(), node.clone())]));
        let before = look(&node);
        // The new one has begun.
        node.state.run = Some("second".to_owned());
        let mut now = look(&node);
        assert_eq!((before[0].current, now[0].current), (true, false));
        keep_current(&mut now, &before);
        assert!(now[0].current);
    }

    #[test]
    fn a_restore_that_has_ended_without_a_node_is_not_continued_there() {
        let cluster = crate::step::testing::cluster();
        let directory = |path: &str| Directory { path: path.to_owned(), present: true, files: Vec::new() };
        let mut away = site("now", 60, false);
        away.metalogger = Some(directory("/var/lib/mfs"));
        away.kept = vec![directory("/var/lib/mfsctl-restore/now/metalogger")];
        let mut sites = BTreeMap::from([("node1".to_owned(), Site::default()), ("node2".to_owned(), away)]);
        let current = |sites: &BTreeMap<String, Site>| -> Vec<bool> {
            of_nodes(&cluster, &ClusterState::new(), sites).iter().map(|source| source.current).collect()
        };
        assert!(!unfinished(&sites).unwrap().is_old);
        assert_eq!(current(&sites), [true, true]);
        sites.get_mut("node1").unwrap().state.restored.insert("now".to_owned());
        assert!(unfinished(&sites).unwrap().is_old);
        assert_eq!(current(&sites), [false, false], "its changes were given up");
        sites.get_mut("node2").unwrap().state.afresh = true;
        assert_eq!(current(&sites), [true, false]);
        // The next restore has begun and saved its copy, and looks again.
        let away = sites.get_mut("node2").unwrap();
        away.state = RestoreState { run: Some("next".to_owned()), missed: BTreeSet::from(["now".to_owned()]), ..RestoreState::default() };
        away.kept = ["metalogger", "volume"].map(|name| directory(&format!("/var/lib/mfsctl-restore/next/{name}"))).into();
        assert_eq!(current(&sites), [false, false, true]);
    }
}
