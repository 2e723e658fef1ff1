//! The queue as a whole, for all ways: it is made, kept short, and emptied.

use std::fs;
use std::path::PathBuf;

use super::Failure;
use super::conf::Conf;
use super::disk::{self, Job};
use super::queue::{Alert, add, count, entries, entries_below, file, name_of, names};
use super::way::Way;

/// Makes the directories.
pub fn prepare(conf: &Conf) -> Result<(), Failure> {
    let common = ["in", "queue", "done", "way", "tried", "heard"].map(|dir| conf.run.join(dir));
    let of_ways = Way::all(conf).flat_map(|way| ["way", "done"].map(|dir| conf.run.join(dir).join(way.name)));
    let make = |dir: PathBuf| fs::create_dir_all(&dir).map_err(|error| Failure::Other(format!("{}: {error}", dir.display())));
    common.into_iter().chain(of_ways).try_for_each(make)
}

/// The copy goes first: one that is left alone would come again after the next boot.
fn forget(conf: &Conf, gone: &[String]) {
    if !gone.is_empty() {
        disk::run(Job::Forget, gone);
    }
    for name in gone {
        let _ = fs::remove_file(file(conf, name));
    }
}

/// Drops some when too many wait, and keeps count of them. First those that a way has sent, for one receiver who refuses everything must
/// not cost the others what is new; of these and of the rest the least grave first, then the oldest.
pub fn bound(conf: &Conf) {
    let overflow = conf.run.join("overflow");
    let before = fs::read(&overflow).map_or(0, |lines| count(&lines));
    let _ = fs::remove_file(overflow);
    let mut gone = names(conf);
    let too_many = gone.len().saturating_sub(conf.most);
    if too_many > 0 {
        gone.sort_by_cached_key(|name| (!Way::all(conf).any(|way| way.is_done(name)), Alert::read(conf, name).map(|alert| alert.severity)));
    }
    gone.truncate(too_many);
    let dropped = before + count(&gone);
    if dropped == 0 {
        return;
    }
    // Ways that had sent them lost nothing.
    let had: Vec<(Way, Vec<&String>)> = Way::all(conf).map(|way| (way, gone.iter().filter(|name| way.is_done(name)).collect())).collect();
    forget(conf, &gone);
    add(&conf.run.join("dropped"), dropped);
    had.iter().for_each(|(way, names)| way.count_as_told(count(names)));
    conf.log(&format!("{dropped} alerts dropped, the least grave and oldest ones: more than {} were waiting", conf.most));
}

/// Removes what every way is done with. True where nothing is left.
pub fn sweep(conf: &Conf) -> bool {
    let (gone, left): (Vec<String>, Vec<String>) = names(conf).into_iter().partition(|name| Way::all(conf).all(|way| way.is_done(name)));
    forget(conf, &gone);
    for mark in [entries_below(&conf.run.join("done")), entries(&conf.run.join("tried"))].concat() {
        if !file(conf, &name_of(&mark)).exists() {
            let _ = fs::remove_file(mark);
        }
    }
    left.is_empty() && !entries(&conf.run.join("in")).iter().any(|path| path.is_file())
}
