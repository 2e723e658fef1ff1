//! Steps that convert the volume from DRBD 8.4 to 9. DRBD 9 reads the metadata of 8.4 wrongly or
//! not at all, so each master, while it is the standby, discards its copy and receives a new one.
//! The entry point is [`plan_discard_drbd8_copy`].

use std::time::Duration;

use super::take_down_action;
use super::volume::is_disk_attached;
use crate::fact::HostFacts;
use crate::fact::drbd::{BackingContent, IS_DRBD9_FUNCTION};
use crate::fact::drbd_status::{DrbdConnectionState, DrbdDataState, DrbdResourceRole};
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::Cluster;
use crate::step::{ActionImpact, HostAction, StepOutcome, StepView};

/// Creates the marker file `$1` and flushes it to disk, so that it survives a power cut.
const SET_MARKER_SCRIPT: &str = r#"mkdir -p "${1%/*}" && : >"$1" && sync"#;
/// Shell check that succeeds if the volume `$1` exists, is readable and has no metadata of DRBD 9.
/// It must follow [`IS_DRBD9_FUNCTION`].
pub(super) const LACKS_DRBD9_METADATA_CHECK: &str =
    r#"test -b "$1" || exit 1; is_nine "$1"; test $? -eq 1"#;
/// Polls the online verification of resource `$1`. Exits with 0 if it has ended without
/// differences, 1 while it runs, and 3 if it found differences or was interrupted.
const VERIFY_RESULT_SCRIPT: &str = include_str!("convert/verify-result.sh").trim_ascii_end();

/// Returns whether a master has DRBD 9 installed but has not finished the conversion: 8.4 is still
/// loaded or has left its metadata on the volume, or the new copy has not been verified yet.
pub fn is_conversion_due(cluster: &Cluster, facts: &HostFacts) -> bool {
    has_drbd8_remains(cluster, facts) || facts.pending.contains(ha_layout::DRBD_COMPARE_MARKER)
}

/// Returns whether DRBD 9 is installed while 8.4 is still loaded, or while the volume has DRBD
/// metadata that DRBD 9 cannot read.
fn has_drbd8_remains(cluster: &Cluster, facts: &HostFacts) -> bool {
    let drbd = &facts.drbd;
    let has_unreadable_metadata = || {
        drbd.backing == BackingContent::Drbd
            && drbd.generation.is_none()
            && !is_disk_attached(cluster, facts)
    };
    drbd.installed_version().is_some_and(|version| version.starts_with("9."))
        && (drbd.is_drbd9() == Some(false) || has_unreadable_metadata())
}

/// Plans the step `drbd-release` on the standby, which takes the resource down, removes the logical
/// volume of DRBD 8.4 and unloads that module. Refuses unless the peer is Primary and UpToDate and
/// no other resource uses the module.
pub fn plan_discard_drbd8_copy(view: &StepView) -> StepOutcome {
    let cluster = view.cluster;
    let facts = view.facts;
    let name = &view.node.name;
    let Some(storage) = view.node.storage.as_ref().filter(|_| has_drbd8_remains(cluster, facts))
    else {
        return StepOutcome::Unchanged(
            "the volume matches the installed module, or does not exist yet".to_owned(),
        );
    };

    let peer = &cluster.peer(view.node).name;
    let peer_resource = view.peer_facts().and_then(|facts| facts.drbd.resource(cluster));
    if !peer_resource
        .is_some_and(|r| r.role == DrbdResourceRole::Primary && r.disk == DrbdDataState::UpToDate)
    {
        return StepOutcome::refused(
            format!("{peer} is not Primary with the newest data: the data on {name} may be needed"),
            "see `mfsctl status`",
        );
    }

    let mut others =
        facts.drbd.status.resources.iter().filter(|r| r.minor != Some(cluster.drbd.minor()));
    if others.any(|r| r.connection != DrbdConnectionState::Unconfigured) {
        return StepOutcome::refused(
            format!("{name} has other DRBD resources, which use the same module"),
            "take them down there first",
        );
    }

    let lv = storage.lv_path();
    let vg_lv = format!("{}/{}", storage.vg, storage.lv);
    let marker_path = format!("{PENDING_DIR}/{}", ha_layout::DRBD_COMPARE_MARKER);
    let remove = HostAction::run(
        format!("remove {vg_lv}: DRBD 9 gets a new copy from {peer}"),
        ["lvremove", "-q", "-f", &vg_lv],
    )
    .with_impact(ActionImpact::ErasesData);
    let mut actions = vec![HostAction::run(
        "record that the new copy must be compared",
        ["sh", "-c", SET_MARKER_SCRIPT, "mfsctl", &marker_path],
    )];

    // drbdadm of DRBD 9 refuses the configuration of 8.4.
    actions.extend(facts.drbd.resource(cluster).map(|_| take_down_action(cluster, "drbdsetup")));
    actions.push(remove.only_if(
        "the volume has no DRBD 9 metadata",
        ["sh", "-c", &format!("{IS_DRBD9_FUNCTION}{LACKS_DRBD9_METADATA_CHECK}"), "mfsctl", &lv],
    ));
    if let Some(version) =
        facts.drbd.status.version.as_deref().filter(|_| facts.drbd.is_drbd9() == Some(false))
    {
        actions.push(HostAction::run(format!("unload DRBD {version}"), ["rmmod", "drbd"]));
    }
    StepOutcome::Actions(actions)
}

/// Plans the step `drbd-compared` on the standby, which compares its new copy with the peer's using
/// `drbdadm verify`. It acts only if the conversion left its marker and the resync has finished.
pub fn plan_verify_new_copy(view: &StepView) -> StepOutcome {
    if !view.pending_markers.contains(ha_layout::DRBD_COMPARE_MARKER) {
        return StepOutcome::Unchanged("no comparison is pending".to_owned());
    }
    if !view.facts.drbd.resource(view.cluster).is_some_and(|r| r.is_in_sync()) {
        return StepOutcome::Unchanged(
            "both copies are compared when this one has all data".to_owned(),
        );
    }

    let resource = &view.cluster.drbd.resource;
    let not_verifying =
        r#"case $(drbdsetup status "$1" --verbose) in *replication:Verify*) exit 1 ;; esac"#;
    let begin = HostAction::run("compare both copies", ["drbdadm", "verify", resource]);
    let poll_command = ["sh", "-c", VERIFY_RESULT_SCRIPT, "mfsctl", resource];
    let wait = HostAction::poll(
        "wait until both copies are compared",
        poll_command,
        Duration::from_secs(1),
        Duration::from_secs(12 * 3600),
    );
    StepOutcome::Actions(vec![
        begin.only_if("no comparison is running", ["sh", "-c", not_verifying, "mfsctl", resource]),
        wait.with_resync_progress().give_up_on(3).clears_marker(ha_layout::DRBD_COMPARE_MARKER),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::drbd_status;
    use crate::step::testing::{
        StepFixture, action_titles, expect_refusal, render_outcome, run_locally,
    };

    const PRIMARY_STATE: &str = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----";
    const SECONDARY_STATE: &str = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----";

    /// Returns a master pair that runs DRBD 8.4. `installed` is the version of the module on disk.
    fn pair_running_drbd8(installed: &str) -> StepFixture {
        let mut world = StepFixture::new();
        for (node, state) in [("node1", PRIMARY_STATE), ("node2", SECONDARY_STATE)] {
            world.set_proc_drbd(
                node,
                &format!("version: 8.4.11 (api:1/proto:86-101)\n 0: {state}\n"),
            );
            let drbd = &mut world.facts_mut(node).drbd;
            drbd.module_on_disk = Some(installed.to_owned());
            drbd.backing = BackingContent::Drbd;
        }
        world
    }

    #[test]
    fn copy_is_discarded_only_with_drbd9_installed_and_a_primary_peer() {
        assert!(matches!(
            pair_running_drbd8("8.4.11").plan("node2", plan_discard_drbd8_copy),
            StepOutcome::Unchanged(_)
        ));

        let mut world = pair_running_drbd8("9.3.3");
        let planned = world.plan("node2", plan_discard_drbd8_copy);
        let expected =
            ["record that", "take resource mfs down", "remove vgdrbr/mfs", "unload DRBD 8.4.11"];
        assert!(
            action_titles(&planned)
                .iter()
                .zip(expected)
                .all(|(title, expected)| title.starts_with(expected)),
            "{}",
            render_outcome(&planned)
        );

        world
            .facts_mut("node2")
            .drbd
            .status
            .resources
            .push(drbd_status::DrbdResource { minor: Some(7), ..Default::default() });
        assert_eq!(
            action_titles(&world.plan("node2", plan_discard_drbd8_copy)).len(),
            4,
            "a device that nobody uses"
        );

        world.facts_mut("node2").drbd.status.resources[1].connection =
            DrbdConnectionState::Connected;
        assert!(
            expect_refusal(&world.plan("node2", plan_discard_drbd8_copy))
                .found
                .contains("other DRBD resources")
        );

        let mut world = pair_running_drbd8("9.3.3");
        world.facts_mut("node1").drbd.status.resources[0].disk = DrbdDataState::Outdated;
        assert!(
            expect_refusal(&world.plan("node2", plan_discard_drbd8_copy))
                .found
                .contains("node1 is not Primary with the newest data")
        );
    }

    /// A master that was rebooted in the meantime has loaded the new module, which finds no
    /// metadata that it can read.
    #[test]
    fn drbd8_volume_under_drbd9_is_removed_but_a_drbd9_copy_is_kept() {
        let mut world = pair_running_drbd8("9.3.3");
        let drbd = &mut world.facts_mut("node2").drbd;
        drbd.status = drbd_status::parse_drbd_status("version: 9.3.3 (api:2)\n", "").unwrap();
        drbd.module_on_disk = None;
        assert!(is_conversion_due(&world.cluster, &world.state["node2"].clone().unwrap()));
        assert_eq!(
            action_titles(&world.plan("node2", plan_discard_drbd8_copy)).len(),
            2,
            "nothing is up, nothing is to be unloaded"
        );
        world.facts_mut("node2").drbd.generation =
            Some("BC672B50FFEC2C0F:0000000000000000:".to_owned());
        assert!(matches!(world.plan("node2", plan_discard_drbd8_copy), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn the_new_copy_is_compared_once_it_has_all_data() {
        let mut world = pair_running_drbd8("9.3.3");
        assert!(matches!(world.plan("node2", plan_verify_new_copy), StepOutcome::Unchanged(_)));
        world.pending_markers.insert(ha_layout::DRBD_COMPARE_MARKER.to_owned());
        let planned = world.plan("node2", plan_verify_new_copy);
        assert!(
            render_outcome(&planned).contains("clears [\"drbd:compare\"]"),
            "{}",
            render_outcome(&planned)
        );
        world.facts_mut("node2").drbd.status.resources[0].connection =
            DrbdConnectionState::SyncTarget;
        assert!(matches!(world.plan("node2", plan_verify_new_copy), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn verification_succeeds_only_when_finished_without_differences() {
        let poll = |state: &str| {
            let script = format!(
                "drbdsetup() {{ [ \"$3\" = --json ] || echo 'mfs role:Secondary {state}'; }}\n\
                 {VERIFY_RESULT_SCRIPT}"
            );
            let out = run_locally(
                &["sh", "-c", &script.replace("/proc/drbd", "/dev/null"), "sh", "mfs"]
                    .map(str::to_owned),
            );
            (out.status.code(), String::from_utf8(out.stderr).unwrap())
        };

        assert_eq!(poll("replication:VerifyS peer-disk:UpToDate out-of-sync:4").0, Some(1));
        assert_eq!(poll("replication:Established peer-disk:UpToDate out-of-sync:0").0, Some(0));
        let (code, stderr) = poll("replication:Established peer-disk:UpToDate out-of-sync:12");
        assert!(code == Some(3) && stderr.starts_with("12 KiB differ"), "{stderr}");
        assert_eq!(poll("connection:Connecting").0, Some(3));
    }
}
