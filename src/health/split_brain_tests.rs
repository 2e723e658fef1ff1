//! Tests the diagnosis of a split brain, mostly with two sides that were recorded during a real one.

use super::*;
use crate::fact::volume_side::parse_volume_side;

const M1: &str = include_str!("../../tests/fixtures/ha/side-split-m1.txt");
const M2: &str = include_str!("../../tests/fixtures/ha/side-split-m2.txt");

fn recorded_sides() -> (VolumeSide, VolumeSide) {
    (parse_volume_side(M1).unwrap(), parse_volume_side(M2).unwrap())
}

fn parse_generation(text: &str) -> GenerationIds {
    GenerationIds::parse(text).unwrap()
}

#[test]
fn generations_compare_as_drbd_does_at_a_handshake() {
    let relation = |a: &str, b: &str| compare_generations(Some(&parse_generation(a)), Some(&parse_generation(b)));
    // The lowest bit of the current one only says who is Primary.
    assert_eq!(relation("A1:0:B0:0", "A0:0:B0:0"), GenerationRelation::Same);
    assert_eq!(relation("C0:A0:B0:0", "A0:0:B0:0"), GenerationRelation::FirstNewer);
    assert_eq!(relation("A0:0:B0:0", "C0:A0:B0:0"), GenerationRelation::SecondNewer);
    assert_eq!(relation("D0:C0:A0:0", "A0:0:B0:0"), GenerationRelation::FirstNewer);
    assert_eq!(relation("C0:A0:B0:0", "D0:A0:B0:0"), GenerationRelation::Diverged);
    assert_eq!(relation("C0:A0:0:0", "D0:E0:A0:0"), GenerationRelation::Diverged);
    assert_eq!(relation("C0:A0:0:0", "D0:E0:F0:0"), GenerationRelation::Unrelated);
    assert_eq!(compare_generations(None, Some(&parse_generation("A0:0:0:0"))), GenerationRelation::Unknown);
}

#[test]
fn recorded_split_brain_is_detected_and_gets_a_recommendation() {
    let (m1, m2) = recorded_sides();
    let diagnosis = diagnose_split_brain(&m1, &m2);
    assert_eq!((diagnosis.state, diagnosis.relation), (ReplicationDiagnosis::SplitBrain, GenerationRelation::Diverged));
    assert!(diagnosis.evidence.iter().any(|b| b.contains("Split-Brain detected")), "{:?}", diagnosis.evidence);
    // Five files were made while both were together: 25 changes after the first four, and one more.
    assert_eq!(diagnosis.common_version, Some(31));
    let [Some(one), Some(two)] = &diagnosis.exclusive_changes else { panic!("both were read") };
    assert_eq!((one.ids, one.operations["CREATE"], two.operations["CREATE"]), (Some((31, 234)), 40, 3));
    assert_eq!(two.ids, Some((31, 85)));
    assert!(one.file_changes > two.file_changes && two.file_changes > 0);
    assert_eq!(diagnosis.keep.as_deref(), Some("m1"));
    assert!(diagnosis.reason.contains("serves clients now"), "{}", diagnosis.reason);
    // The order in which they are named changes nothing.
    let other = diagnose_split_brain(&m2, &m1);
    assert_eq!((other.keep, other.common_version, other.state), (diagnosis.keep, diagnosis.common_version, diagnosis.state));
}

#[test]
fn no_recommendation_if_one_side_is_unreadable() {
    let (m1, mut m2) = recorded_sides();
    m2.read_error = Some("no loop device".into());
    let diagnosis = diagnose_split_brain(&m1, &m2);
    assert_eq!((diagnosis.state, diagnosis.common_version, diagnosis.keep), (ReplicationDiagnosis::SplitBrain, None, None));
    assert!(diagnosis.exclusive_changes[1].is_none() && diagnosis.reason.contains("m2"));
}

#[test]
fn no_recommendation_where_the_signs_disagree() {
    let (mut m1, mut m2) = recorded_sides();
    (m1.vip, m2.vip, m2.listening) = (false, true, true);
    let diagnosis = diagnose_split_brain(&m1, &m2);
    assert_eq!(diagnosis.keep, None);
    assert!(diagnosis.reason.contains("but m2 serves clients now"), "{}", diagnosis.reason);
    let (m1, mut m2) = recorded_sides();
    m2.metadata[0].id = Some("0000000000000001".into());
    let diagnosis = diagnose_split_brain(&m1, &m2);
    assert_eq!((diagnosis.keep, diagnosis.common_version), (None, None));
    assert!(diagnosis.reason.contains("different file systems"));
}

#[test]
fn side_without_exclusive_file_changes_is_discarded() {
    let (mut m1, m2) = recorded_sides();
    m1.changes = m1.changes.range(..30).map(|(id, c)| (*id, c.clone())).collect();
    m1.listening = false;
    let diagnosis = diagnose_split_brain(&m1, &m2);
    assert_eq!(diagnosis.keep.as_deref(), Some("m2"));
    assert!(diagnosis.reason.contains("loses no change"), "{}", diagnosis.reason);
}

#[test]
fn other_causes_are_distinguished_from_split_brain() {
    let with = |change: &dyn Fn(&mut VolumeSide, &mut VolumeSide)| {
        let (mut m1, mut m2) = recorded_sides();
        m1.generation = Some(parse_generation("C0:A0:B0:0"));
        m2.generation = Some(parse_generation("A0:0:B0:0"));
        m1.kernel_log.clear();
        m2.kernel_log.clear();
        change(&mut m1, &mut m2);
        diagnose_split_brain(&m1, &m2).state
    };
    let cut = |side: &mut VolumeSide| side.connection = "WFConnection".into();
    assert_eq!(with(&|a, b| (cut(a), cut(b)).1), ReplicationDiagnosis::Disconnected);
    // Disconnected by hand, without a kernel message.
    assert_eq!(with(&|_, _| ()), ReplicationDiagnosis::Disconnected);
    assert_eq!(with(&|a, _| a.kernel_log.push("drbd mfs: Authentication of peer failed".into())), ReplicationDiagnosis::WrongSecret);
    assert_eq!(
        with(&|a, _| a.kernel_log.push("block drbd0: The peer's disk size is too small!".into())),
        ReplicationDiagnosis::SizesDiffer
    );
    // `provision` refuses volumes that differ, and `grow` masters that are not connected.
    assert!(ReplicationDiagnosis::SizesDiffer.description_and_fix().1.starts_with("`mfsctl docs volumes differ`"));
    assert_eq!(with(&|a, b| (a.generation, b.generation) = (None, None)), ReplicationDiagnosis::Unknown);
    assert_eq!(with(&|a, _| a.generation = Some(parse_generation("1110:2220:3330:0"))), ReplicationDiagnosis::Unrelated);
    let connected = |a: &mut VolumeSide, b: &mut VolumeSide, state: &str| {
        for side in [a, b] {
            (side.connection, side.disk, side.peer_disk) = (state.into(), "UpToDate".into(), "UpToDate".into());
        }
    };
    assert_eq!(with(&|a, b| connected(a, b, "Connected")), ReplicationDiagnosis::InSync);
    assert_eq!(with(&|a, b| connected(a, b, "SyncSource")), ReplicationDiagnosis::Resyncing);
    assert_eq!(with(&|a, b| (connected(a, b, "Connected"), b.disk = "Diskless".into()).1), ReplicationDiagnosis::NoDisk);
    // An old split brain in the kernel's log is no present one.
    assert_eq!(with(&|a, b| (a.kernel_log.push("Split-Brain detected".into()), cut(a), cut(b)).1), ReplicationDiagnosis::Disconnected);
}

/// Only the newest changes are collected. If all changes of one side come after the other side's last one, the two cannot be compared.
#[test]
fn nothing_is_recommended_where_the_changelogs_do_not_reach_back() {
    let (mut m1, m2) = recorded_sides();
    m1.changes = m1.changes.range(200..).map(|(id, c)| (*id, c.clone())).collect();
    for (first, second) in [(&m1, &m2), (&m2, &m1)] {
        let diagnosis = diagnose_split_brain(first, second);
        assert_eq!((diagnosis.state, diagnosis.common_version, diagnosis.keep), (ReplicationDiagnosis::SplitBrain, None, None));
        assert!(diagnosis.reason.contains("do not reach back"), "{}", diagnosis.reason);
    }
}

/// Both sides are probed at the same time, but may notice a lost link seconds apart.
#[test]
fn link_loss_noticed_by_one_side_counts_as_disconnected() {
    let (mut m1, mut m2) = recorded_sides();
    (m1.connection, m2.connection) = ("WFConnection".into(), "Connected".into());
    for (first, second) in [(&m1, &m2), (&m2, &m1)] {
        assert_eq!(diagnose_split_brain(first, second).state, ReplicationDiagnosis::Disconnected);
    }
}
