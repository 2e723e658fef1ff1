//! Tests that power cuts under 16 writers lose nothing, and need no repair. The group's variant is
//! the Debian release. Start with [`cut_power_and_judge`].

mod contents;
pub mod damage;
mod fault;
mod judge;
mod ledger;
mod placement;
mod writers;

use fault::{Moment, PowerCut, Scope};
use judge::Problem;
use ledger::Ledger;
use writers::Writers;

use crate::LabScenario;
use crate::chaos::client::install_recorder;
use crate::harness::LabWorld;
use crate::harness::cluster::ClusterOptions;

const CLIENT: &str = "cl";
const CHUNKSERVERS: [&str; 3] = ["cs1", "cs2", "cs3"];
/// The chunkserver that loses power in every cut.
const VICTIM: &str = "cs1";
const DISK: &str = "/mnt/mfs1";
/// A storage class with one replica on the victim, and one on another chunkserver.
const PINNED_CLASS: &str = "pinned";
/// A storage class whose only replica is created on another chunkserver, and then moves to the
/// victim. MooseFS deletes the source as soon as the victim has reported its copy.
const MOVING_CLASS: &str = "moving";
const TIMEOUT_SECS: u64 = 600;

pub const SETUP: &[LabScenario] = &[("a_cluster_with_the_default_settings_starts", |w| {
    let is_moosefs_4 = w.variant == "trixie";
    if is_moosefs_4 {
        w.edit_inventory("moosefs:\n", "moosefs:\n  version: 4\n");
    }
    let lab_args = ["--suite", w.variant];
    w.start_cluster_with(&ClusterOptions { lab_args: &lab_args, ..ClusterOptions::default() });
    install_recorder(w, &[&CHUNKSERVERS[..], &[CLIENT]].concat(), "", &[]);

    let create = if is_moosefs_4 { "mfscreatesclass" } else { "mfsscadmin create" };
    w.sh(CLIENT, &format!("cd /mnt/mfs && {create} -K A,B {PINNED_CLASS}"));
    w.sh(CLIENT, &format!("cd /mnt/mfs && {create} -C A -K B {MOVING_CLASS}"));
})];

pub const CHUNKSERVER_SCENARIOS: &[LabScenario] =
    &[("five_power_cuts_of_a_chunkserver_lose_nothing", |w| {
        let cuts = [
            (Scope::Chunkserver, Moment::Replication),
            (Scope::ChunkserverAndClient, Moment::JournaledTruncation),
            (Scope::Chunkserver, Moment::Truncation),
            (Scope::ChunkserverAndClient, Moment::Replication),
            (Scope::Chunkserver, Moment::JournaledTruncation),
        ];
        assert_cuts_do_no_harm(w, cuts.map(|(scope, moment)| PowerCut { scope, moment }));
    })];

pub const SITE_SCENARIOS: &[LabScenario] =
    &[("five_power_cuts_of_all_machines_lose_nothing", |w| {
        let moments = [
            Moment::Truncation,
            Moment::Replication,
            Moment::JournaledTruncation,
            Moment::Replication,
            Moment::Truncation,
        ];
        assert_cuts_do_no_harm(w, moments.map(|moment| PowerCut { scope: Scope::Site, moment }));
    })];

/// Asserts that the judge finds no problem after any cut. All cuts affect the same files.
fn assert_cuts_do_no_harm(w: &LabWorld, cuts: [PowerCut; 5]) {
    let mut ledger = writers::create_old_files(w);

    for cut in cuts {
        assert_no_problems(&cut_power_and_judge(w, &mut ledger, cut));
    }
}

#[track_caller]
fn assert_no_problems(problems: &[Problem]) {
    let lines: Vec<String> = problems.iter().map(Problem::to_string).collect();
    assert!(lines.is_empty(), "{} problems:\n{}", lines.len(), lines.join("\n"));
}

/// Cuts the power while the writers work, boots the machines again, and returns all problems.
fn cut_power_and_judge(w: &LabWorld, ledger: &mut Ledger, cut: PowerCut) -> Vec<Problem> {
    writers::take_snapshot(w, ledger);
    let trap = cut.prepare(w, ledger);
    let root = ledger.root.clone();

    let longest_stall = Writers::run(w, ledger, |writers| {
        writers.wait_for_progress();
        trap.cut_power(writers);

        // A client that has survived keeps writing while the chunkserver recovers.
        cut.restore_power(w);
        if !cut.scope.includes_client() {
            placement::wait_until_victim_serves(w, &root);
            writers.finish();
        }
    });
    println!("  {cut:?}: {}; the longest took {longest_stall:.1?}", ledger.summary());

    judge::judge_cluster(w, ledger)
}
