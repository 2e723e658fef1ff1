//! Tests the upgrade from a release without the chunkservers' library, and the downgrade. See
//! [`SCENARIOS`].

use std::collections::BTreeSet;

use node_files::moosefs::CHUNK_COMMIT_LIBRARY;

use super::{CLOSE_EXPORTS, TIMEOUT_SECS, build_earlier_release, list_chunkservers};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::operations::access;

/// Lists the attributes of a disk's directories and chunks.
const LIST_ATTRIBUTES: &str = "lsattr -d /mnt/mfs1 /mnt/mfs1/?? /mnt/mfs1/??/chunk_*";

/// The scenarios of every release, with the checks of the library between them. The first upgrade
/// begins with the default settings, and the second with `sync_writes: yes`.
pub const SCENARIOS: &[LabScenario] = {
    let &[provision, commands, upgrade, downgrade, second_upgrade, stored_data, mixed_masters] =
        super::SCENARIOS
    else {
        panic!("this list lacks a scenario of the other releases")
    };
    &[
        provision,
        commands,
        ("status_warns_about_each_chunkserver_without_the_library", assert_status_warns),
        ("an_outside_client_is_admitted_before_the_exports_close", admit_outside_client),
        upgrade,
        ("the_outside_client_has_had_no_error", |w| {
            access::finish_writing(w);
            access::remove_outsider(w);
        }),
        ("the_chunkservers_have_loaded_the_library_one_at_a_time", assert_rolling_restart),
        downgrade,
        ("earlier_release_sets_the_attribute_for_synchronous_writes", set_attribute),
        second_upgrade,
        ("the_attribute_was_cleared_after_the_restart", assert_attribute_outlived_the_restart),
        stored_data,
        mixed_masters,
    ]
};

fn assert_status_warns(w: &mut LabWorld) {
    let report = w.mfsctl(&["status", "--json"], 120).assert_exit(1).json();
    let findings = report["findings"].as_array().unwrap();

    let mut nodes = BTreeSet::new();
    for finding in findings.iter().filter(|finding| finding["id"] == "sync-writes-off") {
        assert_eq!(finding["severity"], "warning");
        assert!(finding["fix"].as_str().unwrap().contains("`mfsctl provision`"), "{finding}");
        nodes.insert(finding["subject"].as_str().unwrap().to_owned());
    }
    assert_eq!(Vec::from_iter(nodes), list_chunkservers(w), "{findings:#?}");
}

/// Lets a machine outside the inventory write, and follows the advice of `provision` to admit it.
pub(super) fn admit_outside_client(w: &mut LabWorld) {
    access::create_outsider(w);
    assert!(access::can_mount(w));
    access::start_writing(w);

    let refusal = w.mfsctl(&[&["provision", "--yes"], CLOSE_EXPORTS].concat(), 400).assert_exit(3);
    let advice = refusal.stderr.split('`').find_map(|part| part.strip_prefix("mfsctl export add "));
    let arguments = format!("export add {} --yes", advice.unwrap());
    w.mfsctl(&Vec::from_iter(arguments.split(' ')), 400).assert_exit(0);

    w.mfsctl(&["provision", "--yes"], 400).assert_exit(3).assert_output(&["narrower-exports"]);
}

/// Asserts that every chunkserver runs with the library, and that their last restarts did not
/// overlap.
fn assert_rolling_restart(w: &mut LabWorld) {
    let mut downtimes = Vec::new();
    for node in list_chunkservers(w) {
        assert!(has_loaded_library(w, &node), "{node}");
        downtimes.push((unit_time(w, &node, "ActiveExit"), unit_time(w, &node, "ActiveEnter")));
    }

    downtimes.sort_unstable();
    let are_disjoint = downtimes.array_windows().all(|[first, second]| first.1 < second.0);
    assert!(are_disjoint, "{downtimes:?}");
    w.wait_until_healthy(120);
}

/// Restarts the chunkservers of the downgraded cluster, and turns on that release's `sync_writes`.
fn set_attribute(w: &mut LabWorld) {
    let earlier = build_earlier_release(w);
    let current = std::mem::replace(&mut w.program, earlier);
    w.mfsctl(&["restart", "chunkservers", "--yes"], TIMEOUT_SECS).assert_exit(0);
    w.edit_inventory("chunkservers:\n", "chunkservers:\n  sync_writes: yes\n");
    w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
    w.program = current;

    w.sh("cl", "for number in $(seq 9); do echo kept >/mnt/mfs/synchronous-$number; done");
    for node in list_chunkservers(w) {
        assert!(!has_loaded_library(w, &node), "{node}");
        w.sh(
            &node,
            &format!("{LIST_ATTRIBUTES} >/root/attributes && ! grep -v S /root/attributes"),
        );
    }
    assert_status_warns(w);
}

/// Clearing the attribute sets a file's change time. The chunks that nobody has written since thus
/// show when that happened.
fn assert_attribute_outlived_the_restart(w: &mut LabWorld) {
    assert_rolling_restart(w);

    for node in list_chunkservers(w) {
        w.sh(&node, &format!("{LIST_ATTRIBUTES} >/root/attributes && ! grep S /root/attributes"));

        let print_oldest = "stat -c %.3Z /mnt/mfs1/?? /mnt/mfs1/??/chunk_* | sort -n | head -n 1";
        let first_change: u64 = w.sh(&node, print_oldest).trim().replace('.', "").parse().unwrap();
        let restart = unit_time(w, &node, "ActiveEnter");
        assert!(first_change > restart, "{node}: cleared at {first_change}, before {restart}");
    }
    w.drop_page_cache("cl");
    assert_eq!(w.sh("cl", "cat /mnt/mfs/synchronous-*"), "kept\n".repeat(9));
}

fn has_loaded_library(w: &LabWorld, node: &str) -> bool {
    w.sh(node, "cat /proc/$(pgrep -x mfschunkserver)/maps").contains(CHUNK_COMMIT_LIBRARY)
}

/// Returns when the chunkserver's unit last had this transition, in milliseconds since 1970.
fn unit_time(w: &LabWorld, node: &str, transition: &str) -> u64 {
    let show = format!("systemctl show --timestamp=us+utc -P {transition}Timestamp");
    let print = format!("time=$({show} moosefs-chunkserver) && date -d \"${{time:?}}\" +%s%3N");
    w.sh(node, &print).trim().parse().unwrap()
}
