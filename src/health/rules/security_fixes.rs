//! The health rule for MooseFS releases that lack known security fixes. The entry point is
//! [`check_security_fixes`].

use ::moosefs::protocol::ReleaseVersion;

use super::super::catalogue::moosefs;
use super::super::{CLUSTER, ClusterReport, Findings};

/// The releases whose entries in MooseFS's `NEWS` have security fixes, oldest first. Those of
/// MooseFS 4 were not released for 3.0, from which its code derives.
const SECURITY_RELEASES: [ReleaseVersion; 5] = [
    // JavaScript injection in the web monitor.
    ReleaseVersion::new(3, 0, 118),
    // The daemons kept root's supplementary groups.
    ReleaseVersion::new(4, 58, 3),
    // Several issues in all programs, which the entry does not describe.
    ReleaseVersion::new(4, 59, 0),
    // An out-of-bounds read in the chunkserver.
    ReleaseVersion::new(4, 59, 1),
    // An overflow in the master, which needs no login.
    ReleaseVersion::new(4, 59, 3),
];

/// Reports if the master or a chunkserver runs a release that lacks known security fixes.
pub fn check_security_fixes(report: &ClusterReport, findings: &mut Findings) {
    let Some(master) = report.master_report() else { return };
    let of_chunkservers = master.chunkservers.iter().filter_map(|server| server.version);
    let oldest = of_chunkservers.fold(master.version, Ord::min);

    let expected = "a release with all known security fixes";
    let newer = SECURITY_RELEASES.iter().filter(|release| **release > oldest);
    let lacking = Vec::from_iter(newer.map(ToString::to_string));
    if lacking.is_empty() {
        findings.add_ok(
            CLUSTER,
            format!("MooseFS {oldest} has all known security fixes"),
            expected,
        );
    } else {
        let message =
            format!("MooseFS {oldest} lacks the security fixes of {}", lacking.join(", "));
        findings.add(&moosefs::SECURITY_FIXES_MISSING, CLUSTER, message, expected);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::MasterQueryResult;
    use crate::health::testing::healthy_report;

    /// Returns the notice for a cluster with these releases of the master and of one chunkserver.
    fn notice(master: ReleaseVersion, chunkserver: ReleaseVersion) -> Option<String> {
        let mut cluster = healthy_report();
        let MasterQueryResult::Answered { report, .. } = &mut cluster.master else { panic!() };
        report.version = master;
        report.chunkservers.iter_mut().for_each(|server| server.version = Some(master));
        report.chunkservers[0].version = Some(chunkserver);

        let mut findings = Findings { rule: "security-fixes", items: Vec::new() };
        check_security_fixes(&cluster, &mut findings);
        findings.items.pop().filter(|finding| finding.id.is_some()).map(|finding| finding.message)
    }

    #[test]
    fn the_oldest_daemon_decides_which_fixes_are_missing() {
        let [debian_13, almost, fixed] =
            [(57, 5), (59, 2), (59, 3)].map(|(minor, patch)| ReleaseVersion::new(4, minor, patch));

        assert_eq!(
            notice(debian_13, debian_13).unwrap(),
            "MooseFS 4.57.5 lacks the security fixes of 4.58.3, 4.59.0, 4.59.1, 4.59.3"
        );
        assert_eq!(
            notice(fixed, almost).unwrap(),
            "MooseFS 4.59.2 lacks the security fixes of 4.59.3"
        );
        assert_eq!(notice(fixed, fixed), None);
    }
}
