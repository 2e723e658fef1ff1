//! Tests forced failovers to a master that lacks the tail of memory commit.

use super::{cluster, run_command, run_command_on};

const FORCE: &str = "failover --force --promote m1 --yes";
const LOSS: &str = "the last changes that were acknowledged from memory";
const GIVE_UP: &str = "give up the last changes";

/// Returns the requests that were sent to the nodes.
fn sent_requests(transcript: &str) -> &str {
    transcript.split_once("--- sent\n").unwrap().1
}

#[test]
fn an_awaited_tail_is_given_up_only_with_the_flag() {
    for scenario in ["alone awaiting", "alone starting"] {
        let refused = run_command(&format!("{scenario}: {FORCE}"));
        assert!(refused.starts_with("exit 3\n"), "{refused}");
        assert!(refused.contains("nothing was changed"), "{refused}");
        assert!(refused.contains(&format!("what would be lost: {LOSS}")), "{refused}");
        assert!(refused.contains("add --use-outdated-data"), "{refused}");
        let mut commands = sent_requests(&refused).lines().filter(|line| line.contains(": run "));
        assert!(commands.all(|line| line.ends_with("mfs-ha votes")), "{refused}");

        let done = run_command(&format!("{scenario}: {FORCE} --use-outdated-data"));
        assert!(done.starts_with("exit 0\n"), "{done}");
        assert!(done.contains("done: m1 serves"), "{done}");
        assert!(!done.contains("trying again"), "{done}");
    }
}

#[test]
fn a_wait_that_the_promotion_reveals_ends_only_with_the_flag() {
    let failed = run_command(&format!("alone unaware: {FORCE}"));
    assert!(failed.starts_with("exit 6\n"), "{failed}");
    assert!(failed.contains(&format!("m1 lacks {LOSS}")), "{failed}");
    assert!(failed.contains("add --use-outdated-data"), "{failed}");
    assert!(!failed.contains(GIVE_UP), "{failed}");

    let inventory = cluster::INVENTORY.replace("ha: {", "ha: {durability: memory, ");
    let done = run_command_on(&inventory, &format!("alone unaware: {FORCE} --use-outdated-data"));
    assert!(done.starts_with("exit 0\n"), "{done}");
    assert!(done.contains(&format!("may be lost: {LOSS}")), "{done}");
    assert!(done.contains("trying again without them"), "{done}");
    assert!(done.contains("done: m1 serves"), "{done}");
}

#[test]
fn a_master_that_needs_no_tail_needs_no_flag() {
    let done = run_command(&format!("alone complete: {FORCE}"));
    assert!(done.starts_with("exit 0\n"), "{done}");
    assert!(!done.contains(LOSS), "{done}");
}

#[test]
fn the_remedy_of_the_finding_leads_to_the_flag() {
    let status = run_command("alone awaiting: status --format json");
    let remedy = status.split('`').find(|text| text.contains("--force --promote m1"));
    let command_line = remedy.unwrap_or_else(|| panic!("{status}")).trim_start_matches("mfsctl ");

    let preview = run_command(&format!("alone awaiting: {command_line}"));
    assert!(preview.starts_with("exit 0\n"), "{preview}");
    assert!(preview.contains("mfsmaster does not start on m1: the last changes"), "{preview}");
    assert!(preview.contains("to accept this loss, add --use-outdated-data"), "{preview}");
    assert!(preview.contains(GIVE_UP), "{preview}");
}
