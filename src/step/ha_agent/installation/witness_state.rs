//! Gives a witness its first vote file, where it is certain that the witness has not forgotten a
//! vote. The entry point is [`initialize_witness_state`].
//!
//! A witness without that file abstains until a master brings it up to date. That is what a
//! reinstalled witness must do, so it gets no file from mfsctl.

use super::{WITNESS_WRAPPER_SCRIPT, script_generation, settings};
use crate::fact::HostFacts;
use crate::fact::file::FileFact;
use crate::fact::witness::{FREE_VOTE, StoredVote};
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::NodeRole;
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepView, facts_of};

/// The last generation of the scripts whose witness had no vote file until its first vote.
const LAST_GENERATION_WITHOUT_VOTE_FILE: u32 = 46;

/// Creates the file `$1` durably with the line `$2`, in a directory that only root can enter. An
/// existing file is kept, even if it appears meanwhile, because `ln` never replaces one.
///
/// `dd` flushes its standard output, which may be a directory. Without `notrunc`, the `dd` of the
/// Rust coreutils would try to truncate it. `sync FILE` would wait for every file system before
/// coreutils 8.24.
const CREATE_VOTE_SCRIPT: &str = r#"umask 077
directory=${1%/*} draft=$1.mfsctl-new
flush() { dd if=/dev/null conv=notrunc,fsync 1<"$1" 2>/dev/null || { echo "$1 cannot be written to the disk" >&2; return 1; }; }
mkdir -p -- "$directory" && chmod 0700 -- "$directory" && rm -f -- "$draft" || exit
printf '%s\n' "$2" >"$draft" && flush "$draft" || exit
ln -T -- "$draft" "$1" || [ -e "$1" ] || exit
rm -f -- "$draft" && flush "$directory" && flush "${directory%/*}""#;

/// Returns the actions that give this witness a free vote, if it needs one and that is safe. They
/// must run before the node program is replaced, so that an interrupted upgrade leaves no witness
/// that abstains.
pub fn initialize_witness_state(view: &StepView) -> Vec<HostAction> {
    let state = &view.facts.witness;
    let create = || create_vote_action(&ha_layout::witness_vote_file(view.cluster));
    if settings::is_witness_unused(view) {
        // A vote from the node's earlier time as a witness may name a master that is long dead, and
        // a majority of such votes stops the active master. Masters that start to use this witness
        // meanwhile also need a majority of the old witnesses.
        if state.vote == StoredVote::Other || state.has_checkpoints {
            let delete = HostAction::run(
                "delete the vote left from this node's earlier time as a witness",
                ["rm", "-rf", ha_layout::WITNESS_DIR],
            );
            return vec![delete, create()];
        }
    } else if !is_new_cluster(view) && !is_upgrade_from_optional_vote_file(view.facts) {
        return Vec::new();
    }
    (state.vote == StoredVote::Missing).then(create).into_iter().collect()
}

/// Returns the action that creates a free vote at `path`. It is skipped if the file exists.
fn create_vote_action(path: &str) -> HostAction {
    HostAction::run(
        "record that no master holds its vote",
        script_command(CREATE_VOTE_SCRIPT, &[path, FREE_VOTE]),
    )
    .only_if("the witness has no vote file", ["test", "!", "-e", path])
}

/// Returns whether both masters were surveyed and neither has the HA agent's settings.
fn is_new_cluster(view: &StepView) -> bool {
    let has_no_settings =
        |facts: &HostFacts| facts.files.get(ha_layout::HA_CONF) == Some(&FileFact::Missing);
    view.cluster
        .nodes_with_role(NodeRole::Master)
        .all(|master| facts_of(view.state, &master.name).is_some_and(has_no_settings))
}

/// Returns whether this run replaces a witness for which a missing vote file means a free vote. A
/// damaged script proves no generation.
fn is_upgrade_from_optional_vote_file(witness: &HostFacts) -> bool {
    let replaced = witness
        .files
        .content(ha_layout::WITNESS_SCRIPT)
        .filter(|script| *script != WITNESS_WRAPPER_SCRIPT);
    replaced.is_some_and(|script| {
        script.starts_with("#!") && script_generation(script) <= LAST_GENERATION_WITHOUT_VOTE_FILE
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::step::testing::{
        StepFixture, action_argv, action_titles, assert_in_order, run_locally, step_planner,
    };

    const IN_SYNC: &str =
        include_str!("../../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt");

    /// Returns a cluster whose masters are in sync and use these witnesses. The inventory still
    /// names node3, node4 and node5.
    fn masters_using(witnesses: &[&str]) -> StepFixture {
        let mut world = StepFixture::new();
        let named = std::mem::replace(
            &mut world.cluster.ha.witnesses,
            witnesses.iter().map(|name| (*name).to_owned()).collect(),
        );
        for master in ["node1", "node2"] {
            world.plan_and_apply(master, step_planner("ha-files"));
            world.set_proc_drbd(master, IN_SYNC);
        }
        world.cluster.ha.witnesses = named;
        world
    }

    /// Returns the first word of each action that is planned for node3.
    fn planned(world: &StepFixture) -> Vec<String> {
        initialize_witness_state(&world.view("node3"))
            .iter()
            .map(|action| action.title.split(' ').next().unwrap().to_owned())
            .collect()
    }

    #[test]
    fn a_new_cluster_gets_free_votes_but_keeps_existing_ones() {
        let mut world = StepFixture::new();
        assert_eq!(planned(&world), ["record"]);
        world.facts_mut("node3").witness.vote = StoredVote::Other;
        assert!(planned(&world).is_empty());
        world.facts_mut("node3").witness.vote = StoredVote::Missing;
        world.state.insert("node2".into(), Err("no route".into()));
        assert!(planned(&world).is_empty(), "node2 may have settings");
    }

    #[test]
    fn an_unused_witness_is_reset_once() {
        let mut world = masters_using(&["node4"]);
        world.facts_mut("node3").witness.vote = StoredVote::Other;
        assert_eq!(planned(&world), ["delete", "record"]);
        world.facts_mut("node3").witness.vote = StoredVote::Missing;
        assert_eq!(
            planned(&world),
            ["record"],
            "it is new, or the run was interrupted after the deletion"
        );
        world.facts_mut("node3").witness.vote = StoredVote::Free;
        assert!(planned(&world).is_empty());
        world.facts_mut("node3").witness.has_checkpoints = true;
        assert_eq!(planned(&world), ["delete", "record"]);
    }

    #[test]
    fn a_used_witness_gets_a_vote_file_only_in_an_upgrade() {
        let mut world = masters_using(&["node3"]);
        assert!(planned(&world).is_empty(), "it was reinstalled");
        let script =
            |generation: u32| format!("#!/bin/sh\n# Generation of these scripts: {generation}\n");
        for later in [script(47), WITNESS_WRAPPER_SCRIPT.to_owned(), String::new()] {
            world.set_file("node3", ha_layout::WITNESS_SCRIPT, &later, 0o755);
            assert!(planned(&world).is_empty(), "{later}");
        }
        for earlier in [script(46), "#!/bin/bash\n".to_owned()] {
            world.set_file("node3", ha_layout::WITNESS_SCRIPT, &earlier, 0o755);
            let outcome = world.plan("node3", step_planner("witness"));
            assert_in_order(
                &action_titles(&outcome),
                &["no master holds its vote", ha_layout::HA_PROGRAM, ha_layout::WITNESS_SCRIPT],
            );
        }

        world.facts_mut("node3").witness.vote = StoredVote::Other;
        assert!(planned(&world).is_empty());
    }

    #[test]
    fn the_script_never_overwrites_a_vote() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("state");
        let file = root.path().join("state/mfs");
        let create = || {
            let output = run_locally(action_argv(&create_vote_action(file.to_str().unwrap())));
            assert!(output.status.success(), "{output:?}");
            assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
            fs::read_to_string(&file).unwrap()
        };
        assert_eq!(create(), "- -\n");
        assert_eq!(fs::metadata(&directory).unwrap().permissions().mode() & 0o777, 0o700);
        fs::write(&file, "m1 token\n").unwrap();
        // An interrupted run has left its draft as a second link to the vote.
        fs::hard_link(&file, directory.join("mfs.mfsctl-new")).unwrap();
        assert_eq!(create(), "m1 token\n");
    }
}
