use super::*;
use crate::fact::ha_report::{Pause, Space};
use crate::health::is_healthy;
use crate::health::testing::reports;

/// From one witness to three, of which one is silent.
fn change_of_witnesses(report: &mut HaReport, silent: &str) {
    let address = |n: &str| format!("10.0.0.{n}").parse().unwrap();
    let vote = |n: &str| (address(n), if n == silent { Vote::Silent } else { Vote::Free });
    report.votes = Some(["1", "2", "3"].map(vote).into());
    report.witness_lists = vec![["1", "2", "3"].map(address).into(), vec![address("1")]];
}

/// A healthy pair, m1 active, with a change.
fn layers(change: impl Fn(&mut HaReport, &mut HaReport)) -> [Layers; 2] {
    let (mut active, mut standby) = reports("m1", "m2");
    change(&mut active, &mut standby);
    [("m1".to_owned(), Ok(active)), ("m2".to_owned(), Ok(standby))]
}

fn told(change: impl Fn(&mut HaReport, &mut HaReport)) -> String {
    judge(&layers(change)).iter().map(|f| format!("{} {}: {}\n", f.severity.word(), f.subject, f.message)).collect()
}

#[test]
fn every_contradiction_is_named() {
    type Harm = fn(&mut HaReport, &mut HaReport);
    fn hold() -> Option<Pause> {
        Some(Pause { left: 90, why: "new switch".into(), by: "ann@desk".into() })
    }
    let cases: &[(&str, Harm)] = &[
        ("critical cluster: m1 and m2 are both Primary", |_, b| b.role = "Primary".into()),
        ("critical m2: it has the virtual address, but it is not Primary", |_, b| b.vip = true),
        ("neither master is Primary", |a, _| a.role = "Secondary".into()),
        ("critical m1: it is Primary, but the volume is not mounted", |a, _| a.mounted = false),
        ("critical m1: it is Primary, but mfsmaster does not listen", |a, _| a.listening = false),
        ("critical m2: mfsmaster listens, but it is not Primary", |_, b| b.listening = true),
        ("critical cluster: keepalived has elected m1 and m2 at the same time", |_, b| b.wish = "master".into()),
        ("warning m1: the node does not have the requested role: m1 stops mfsmaster", |a, _| a.wish = "backup".into()),
        ("warning cluster: the takeover is paused on m1 only", |a, _| a.hold = hold()),
        ("warning m2: paused for another 90 s, by ann@desk: new switch", |a, b| (a.hold, b.hold) = (hold(), hold())),
        ("warning m1: when the pause ends: m1 stops mfsmaster", |a, _| (a.hold, a.wish) = (hold(), "stop".into())),
        ("warning m1: keepalived is failed", |a, _| a.keepalived = "failed".into()),
        ("warning m2: mfs-ha-agent is inactive", |_, b| b.agent = "inactive".into()),
        ("warning m2: replication is StandAlone", |_, b| b.connection = "StandAlone".into()),
        ("critical m1: it thinks that it holds the votes, but the witnesses name m2", |a, _| {
            a.holding = true;
            a.votes = Some([("10.0.0.1".parse().unwrap(), Vote::Held("m2".into()))].into());
        }),
        ("without a majority it cannot continue alone", |a, _| a.votes = Some([("10.0.0.1".parse().unwrap(), Vote::Silent)].into())),
        ("without a majority it cannot continue alone", |_, b| change_of_witnesses(b, "1")),
        ("1 of 3 witnesses do not answer: 10.0.0.2", |_, b| change_of_witnesses(b, "2")),
        ("warning m2: after a crash it could not find out which new chunks exist: chunkserver 10.0.0.12 cannot tell", |_, b| {
            b.new_chunks_untold = Some("chunkserver 10.0.0.12 cannot tell: see its journal".into())
        }),
        ("warning m2: a majority of the old witnesses is needed too", |_, b| b.witnesses_change = true),
        ("warning m1: it sees m2 as Primary, but that node reports Secondary", |a, _| a.peer_role = "Primary".into()),
        ("warning m1: the metadata volume is nearly full: 20 of 505 MiB free, 25 MiB in reserve", |a, _| {
            a.space = Space::parse("low 20 505 25")
        }),
        ("critical m1: the metadata volume is FULL: 3 of 505 MiB free, no reserve", |a, _| a.space = Space::parse("full 3 505 0")),
        ("warning m2: not healthy: the disk is Diskless", |_, b| (b.healthy, b.why) = (Some(false), "the disk is Diskless".into())),
    ];
    for (expected, harm) in cases {
        let text = told(harm);
        assert!(text.contains(expected), "{expected:?} is not in:\n{text}");
    }
    let lost = judge(&[("m1".into(), Ok(reports("m1", "m2").0)), ("m2".into(), Err(AgentQueryError::Failed("unreachable".into())))]);
    assert!(lost[0].message.contains("could not be reached: unreachable") && !is_healthy(&lost));
    assert!(lost[0].fix.contains("at its console") && !lost[0].fix.contains("provision"), "{}", lost[0].fix);
    let old = judge(&[("m1".into(), Ok(reports("m1", "m2").0)), ("m2".into(), Err(AgentQueryError::AgentMissing))]);
    assert_eq!(old[0].fix, "run `mfsctl provision --limit m2 --only takeover,serving,standby`");
    assert!(!told(|_, b| change_of_witnesses(b, "2")).contains("without a majority"));
}

#[test]
fn of_two_primaries_one_steps_down_first() {
    let fix = |vip: bool| {
        let findings = judge(&layers(|_, b| (b.role, b.vip) = ("Primary".into(), vip)));
        findings.into_iter().find(|f| f.id == Some("drbd-two-primaries")).unwrap().fix
    };
    assert_eq!([fix(false), fix(true)], [1, 2].map(crate::health::rules::pair::step_down));
}

/// That pause belongs on one master only.
#[test]
fn the_second_of_two_masters_stays_paused() {
    let advice = |why: &str| {
        let findings = judge(&layers(|_, b| b.hold = Some(Pause { left: 90, why: why.into(), by: "root@m2".into() })));
        findings.into_iter().map(|f| f.fix).collect::<Vec<_>>().join("; ")
    };
    assert!(advice("new switch").contains("`mfsctl ha release`"));
    assert!(!advice("two-masters").contains("ha release"), "{}", advice("two-masters"));
}

#[test]
fn a_healthy_pair_a_verification_and_a_change_under_way_are_no_faults() {
    assert_eq!(told(|_, _| ()), "");
    assert_eq!(told(|a, b| (a.connection, b.connection) = ("VerifyS".into(), "VerifyT".into())), "");
    let text = told(|a, _| (a.busy, a.mounted, a.listening) = (true, false, false));
    assert_eq!(text, "notice m1: a promotion or demotion is in progress\n");
    let text = told(|a, _| (a.healthy, a.why, a.wish) = (Some(false), "planned switchover to m2 (mfsctl)".into(), "fault".into()));
    assert_eq!(text, "notice m1: a planned switchover is in progress\n");
}

#[test]
fn what_a_release_sets_off() {
    assert!(after_release(&layers(|_, _| ())).is_empty());
    let words = after_release(&layers(|a, b| (a.wish, b.wish) = ("undecided".into(), "master".into())));
    assert!(words[0].contains("keepalived was restarted") && words[1].contains("m2 becomes active"), "{words:?}");
    let words = after_release(&layers(|a, _| a.disk = "Diskless".into()));
    assert!(words.len() == 1 && words[0].contains("m1 stops mfsmaster and releases the volume: it has no disk"), "{words:?}");
}
