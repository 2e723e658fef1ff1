//! Tests the findings that are derived from the reports of the HA agents.

use super::*;
use crate::fact::ha_report::{MetadataVolumeSpace, TimedSuspension};
use crate::health::is_healthy;
use crate::health::testing::healthy_agent_reports;

/// Sets up a change from one witness to three, of which the one named `silent` does not answer.
fn set_witness_change(report: &mut HaReport, silent: &str) {
    let address = |n: &str| format!("10.0.0.{n}").parse().unwrap();
    let vote = |n: &str| (address(n), if n == silent { WitnessVoteState::Silent } else { WitnessVoteState::Free });
    report.votes = Some(["1", "2", "3"].map(vote).into());
    report.witness_lists = vec![["1", "2", "3"].map(address).into(), vec![address("1")]];
}

/// Returns the reports of a healthy pair with m1 active, after `change` has modified them.
fn agent_reports_with(change: impl Fn(&mut HaReport, &mut HaReport)) -> [NamedAgentReport; 2] {
    let (mut active, mut standby) = healthy_agent_reports("m1", "m2");
    change(&mut active, &mut standby);
    [("m1".to_owned(), Ok(active)), ("m2".to_owned(), Ok(standby))]
}

fn describe_findings(change: impl Fn(&mut HaReport, &mut HaReport)) -> String {
    evaluate_agent_reports(&agent_reports_with(change))
        .iter()
        .map(|f| format!("{} {}: {}\n", f.severity.as_str(), f.subject, f.message))
        .collect()
}

#[test]
fn every_contradiction_is_named() {
    type InjectFault = fn(&mut HaReport, &mut HaReport);
    fn sample_pause() -> Option<TimedSuspension> {
        Some(TimedSuspension { seconds_left: 90, reason: "new switch".into(), set_by: "ann@desk".into() })
    }
    let cases: &[(&str, InjectFault)] = &[
        ("critical cluster: m1 and m2 are both Primary", |_, b| b.role = "Primary".into()),
        ("critical m2: it has the virtual address, but it is not Primary", |_, b| b.vip = true),
        ("neither master is Primary", |a, _| a.role = "Secondary".into()),
        ("critical m1: it is Primary, but the volume is not mounted", |a, _| a.mounted = false),
        ("critical m1: it is Primary, but mfsmaster does not listen", |a, _| a.listening = false),
        ("critical m2: mfsmaster listens, but it is not Primary", |_, b| b.listening = true),
        ("critical cluster: keepalived has elected m1 and m2 at the same time", |_, b| b.requested_role = "master".into()),
        ("warning m1: the node does not have the requested role: m1 stops mfsmaster", |a, _| a.requested_role = "backup".into()),
        ("warning cluster: the takeover is paused on m1 only", |a, _| a.hold = sample_pause()),
        ("warning m2: paused for another 90 s, by ann@desk: new switch", |a, b| (a.hold, b.hold) = (sample_pause(), sample_pause())),
        ("warning m1: when the pause ends: m1 stops mfsmaster", |a, _| (a.hold, a.requested_role) = (sample_pause(), "stop".into())),
        ("warning m1: keepalived is failed", |a, _| a.keepalived = "failed".into()),
        ("warning m2: mfs-ha-agent is inactive", |_, b| b.agent = "inactive".into()),
        ("warning m2: replication is StandAlone", |_, b| b.connection = "StandAlone".into()),
        ("critical m1: it thinks that it holds the votes, but the witnesses name m2", |a, _| {
            a.holds_votes = true;
            a.votes = Some([("10.0.0.1".parse().unwrap(), WitnessVoteState::Held("m2".into()))].into());
        }),
        ("without a majority it cannot continue alone", |a, _| {
            a.votes = Some([("10.0.0.1".parse().unwrap(), WitnessVoteState::Silent)].into())
        }),
        ("without a majority it cannot continue alone", |_, b| set_witness_change(b, "1")),
        ("1 of 3 witnesses do not answer: 10.0.0.2", |_, b| set_witness_change(b, "2")),
        ("warning m2: after a crash it could not find out which new chunks exist: chunkserver 10.0.0.12 cannot tell", |_, b| {
            b.new_chunks_unknown_reason = Some("chunkserver 10.0.0.12 cannot tell: see its journal".into())
        }),
        ("warning m2: a majority of the old witnesses is needed too", |_, b| b.witness_change_pending = true),
        ("warning m1: it sees m2 as Primary, but that node reports Secondary", |a, _| a.peer_role = "Primary".into()),
        ("warning m1: the metadata volume is nearly full: 20 of 505 MiB free, 25 MiB in reserve", |a, _| {
            a.space = MetadataVolumeSpace::parse("low 20 505 25")
        }),
        ("critical m1: the metadata volume is FULL: 3 of 505 MiB free, no reserve", |a, _| {
            a.space = MetadataVolumeSpace::parse("full 3 505 0")
        }),
        ("warning m2: not healthy: the disk is Diskless", |_, b| {
            (b.healthy, b.unhealthy_reason) = (Some(false), "the disk is Diskless".into())
        }),
    ];
    for (expected, inject_fault) in cases {
        let text = describe_findings(inject_fault);
        assert!(text.contains(expected), "{expected:?} is not in:\n{text}");
    }
    let lost = evaluate_agent_reports(&[
        ("m1".into(), Ok(healthy_agent_reports("m1", "m2").0)),
        ("m2".into(), Err(AgentQueryError::Failed("unreachable".into()))),
    ]);
    assert!(lost[0].message.contains("could not be reached: unreachable") && !is_healthy(&lost));
    assert!(lost[0].fix.contains("at its console") && !lost[0].fix.contains("provision"), "{}", lost[0].fix);
    let old = evaluate_agent_reports(&[
        ("m1".into(), Ok(healthy_agent_reports("m1", "m2").0)),
        ("m2".into(), Err(AgentQueryError::AgentMissing)),
    ]);
    assert_eq!(old[0].fix, "run `mfsctl provision --limit m2 --only takeover,serving,standby`");
    assert!(!describe_findings(|_, b| set_witness_change(b, "2")).contains("without a majority"));
}

#[test]
fn two_primaries_advice_depends_on_vip_holders() {
    let fix = |vip: bool| {
        let findings = evaluate_agent_reports(&agent_reports_with(|_, b| (b.role, b.vip) = ("Primary".into(), vip)));
        findings.into_iter().find(|f| f.id == Some("drbd-two-primaries")).unwrap().fix
    };
    assert_eq!([fix(false), fix(true)], [1, 2].map(crate::health::rules::pair::two_primaries_fix));
}

/// That pause belongs on one master only.
#[test]
fn pause_after_two_primaries_is_not_to_be_released() {
    let advice = |why: &str| {
        let findings = evaluate_agent_reports(&agent_reports_with(|_, b| {
            b.hold = Some(TimedSuspension { seconds_left: 90, reason: why.into(), set_by: "root@m2".into() })
        }));
        findings.into_iter().map(|f| f.fix).collect::<Vec<_>>().join("; ")
    };
    assert!(advice("new switch").contains("`mfsctl ha release`"));
    assert!(!advice("two-masters").contains("ha release"), "{}", advice("two-masters"));
}

#[test]
fn healthy_pair_verification_and_running_transition_are_not_faults() {
    assert_eq!(describe_findings(|_, _| ()), "");
    assert_eq!(describe_findings(|a, b| (a.connection, b.connection) = ("VerifyS".into(), "VerifyT".into())), "");
    let text = describe_findings(|a, _| (a.busy, a.mounted, a.listening) = (true, false, false));
    assert_eq!(text, "notice m1: a promotion or demotion is in progress\n");
    let text = describe_findings(|a, _| {
        (a.healthy, a.unhealthy_reason, a.requested_role) = (Some(false), "planned switchover to m2 (mfsctl)".into(), "fault".into())
    });
    assert_eq!(text, "notice m1: a planned switchover is in progress\n");
}

#[test]
fn transitions_after_release_are_described() {
    assert!(describe_moves_after_release(&agent_reports_with(|_, _| ())).is_empty());
    let transitions = describe_moves_after_release(&agent_reports_with(|a, b| {
        (a.requested_role, b.requested_role) = ("undecided".into(), "master".into())
    }));
    assert!(transitions[0].contains("keepalived was restarted") && transitions[1].contains("m2 becomes active"), "{transitions:?}");
    let transitions = describe_moves_after_release(&agent_reports_with(|a, _| a.disk = "Diskless".into()));
    assert!(
        transitions.len() == 1 && transitions[0].contains("m1 stops mfsmaster and releases the volume: it has no disk"),
        "{transitions:?}"
    );
}
