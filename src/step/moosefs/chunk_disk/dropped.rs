//! Keeps a run from giving up a disk that the inventory no longer lists while its chunks are needed.
//! The entry point is [`dropped_disk_guards`].

use crate::fact::ha_agent::master_client_port;
use crate::fact::node_program;
use crate::inventory::disk_line::DiskLine;
use crate::inventory::layout::chunkserver::ChunkserverFiles;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::step::config::fstab::is_same_mount_point;
use crate::step::moosefs::daemon::script_command;
use crate::step::moosefs::{auth_code, departure, instances};
use crate::step::{ActionImpact, HostAction, StepView};

/// Fails if one of the directories holds chunks or cannot be searched. A directory that does not
/// exist passes. Arguments: the node's name, then the directories.
const CHECK_NO_CHUNKS: &str = include_str!("check-no-chunks.sh").trim_ascii_end();

/// Returns guard-only actions that stop the run if a directory that is in `mfshdd.cfg` but no
/// longer in the inventory still holds needed chunks.
///
/// Without its line, all its chunks would disappear at the next reload
/// (mfschunkserver/hddspacemgr.c, `hdd_folders_reinit`). A directory that is marked `*` for removal
/// keeps surplus copies. The master can confirm that they are surplus only while the chunkserver is
/// connected and has read that mark.
pub fn dropped_disk_guards(view: &StepView) -> Vec<HostAction> {
    let mut used = Vec::<&str>::new();
    let mut marked = Vec::<&str>::new();
    for server in view.node.chunkservers() {
        let is_listed =
            |path: &str| server.disks().any(|disk| is_same_mount_point(&disk.path, path));
        let text = view.facts.files.content(&server.files().disk_list()).unwrap_or_default();
        let master_knows_state = auth_code::count_connected_chunkservers(view, view.node)
            >= view.node.chunkservers().count()
            && !auth_code::unread_config_markers(server)
                .iter()
                .any(|marker| view.pending_markers.contains(marker));

        for line in text.lines().filter_map(DiskLine::parse).filter(|line| !is_listed(line.path)) {
            let is_emptied = master_knows_state && line.marks.is_for_removal;
            let paths = if is_emptied { &mut marked } else { &mut used };
            paths.push(line.path);
        }
    }
    used.extend(disks_of_dropped_chunkservers(view));

    let node = view.node.name.as_str();
    let master = view.cluster.vip.name.as_str();
    let port = master_client_port(view.cluster).to_string();
    let no_chunks = script_command(CHECK_NO_CHUNKS, &[&[node][..], &used].concat());
    let emptied = node_program::node_program_call(
        ["chunks", "emptied", master, &port, node].into_iter().chain(marked.iter().copied()),
    );
    let guard_action = |(paths, condition, argv): (Vec<&str>, &str, Vec<String>)| {
        let all = paths.join(", ");
        let action = HostAction::run(
            format!("stop using {all}, which the inventory does not list"),
            ["true"],
        )
        .with_impact(ActionImpact::Interrupts);
        (!paths.is_empty()).then(|| action.require(format!("{all} {condition}"), argv))
    };
    [(used, "has no chunks", no_chunks), (marked, "is not needed any more", emptied)]
        .into_iter()
        .filter_map(guard_action)
        .collect()
}

/// Returns the directories of the chunkservers that the node has but the inventory does not list,
/// except those that `disk remove` has emptied.
fn disks_of_dropped_chunkservers<'a>(view: &StepView<'a>) -> Vec<&'a str> {
    let facts = view.facts;
    let dropped = instances::unwanted_chunkservers(facts, view.node);
    let mut paths = Vec::new();

    if dropped.contains(&ChunkserverFiles::DEFAULT) {
        let text = facts.files.content(moosefs_layout::HDD_CFG).unwrap_or_default();
        paths.extend(text.lines().filter_map(DiskLine::parse).map(|line| line.path));
    }
    for (_, disks) in
        instances::recorded_instances(facts).filter(|(files, _)| dropped.contains(files))
    {
        paths.extend(disks);
    }

    let departures = departure::recorded_departures(facts);
    paths.retain(|path| departures.stage(Some(path)) != Some(departure::DepartureStage::Left));
    paths
}
