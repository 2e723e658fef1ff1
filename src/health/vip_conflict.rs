//! Decides from the masters' ARP probes whether another host uses the virtual IP. The entry point
//! is [`VipUsage::from_probes`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::catalogue::pair;
use super::preflight::{CheckName, CheckResult};
use super::{CLUSTER, Findings, Severity};
use crate::fact::arp::ArpProbeResult;

const EXPECTED: &str = "only the masters answer ARP for the virtual IP";

/// Each master's probe by node name, or why it could not run.
pub type ArpProbes = BTreeMap<String, Result<ArpProbeResult, String>>;

/// Who uses the virtual IP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VipUsage {
    /// Nobody answers for it, or only one of our masters.
    NoConflict,
    /// Other hosts answer, with these hardware addresses. `proxy_arp`: all of them answer for a
    /// master's own address too.
    Conflict { owners: BTreeSet<String>, proxy_arp: bool },
    /// No master could probe, for these reasons.
    Unknown(String),
}

impl VipUsage {
    /// Evaluates the probes. Both masters are on one network, so a single successful probe is
    /// enough.
    pub fn from_probes(probes: &ArpProbes) -> Self {
        let results: Vec<&ArpProbeResult> = probes.values().flatten().collect();
        if results.is_empty() {
            let reasons: Vec<&str> = probes
                .values()
                .filter_map(|probe| probe.as_ref().err())
                .map(String::as_str)
                .collect();
            return Self::Unknown(if reasons.is_empty() {
                "no master can be reached".to_owned()
            } else {
                reasons.join("; ")
            });
        }

        let union = |field: fn(&ArpProbeResult) -> &BTreeSet<String>| -> BTreeSet<String> {
            results.iter().flat_map(|result| field(result)).cloned().collect()
        };
        let mut ours = union(|result| &result.own);
        let peer_owners = union(|result| &result.peer_owners);
        if results.len() == 1 {
            // The other master did not list its interfaces, so identify it by the hardware
            // addresses that answer for its IP address.
            ours.extend(peer_owners.iter().cloned());
        }

        let owners = &union(|result| &result.vip_owners) - &ours;
        if owners.is_empty() {
            Self::NoConflict
        } else {
            Self::Conflict { proxy_arp: owners.is_subset(&peer_owners), owners }
        }
    }

    /// Returns the result of the preflight check for the virtual IP. `accept_command` is the mfsctl
    /// command that takes `--accept` for it.
    pub fn to_check_result(&self, vip: Ipv4Addr, accept_command: &str) -> CheckResult {
        let accept = format!("`mfsctl {accept_command}` with --accept {}", CheckName::VirtualIp);
        let measured = self.describe(vip);
        let result = match self {
            Self::NoConflict => CheckResult::new(true, measured, EXPECTED, ""),
            Self::Conflict { .. } => {
                let fix = format!(
                    "choose a virtual IP that no host uses; if this is a router with proxy ARP and \
                     {vip} is free, run {accept}"
                );
                CheckResult::new(false, measured, EXPECTED, fix)
            }
            Self::Unknown(_) => CheckResult::inconclusive(
                measured,
                EXPECTED,
                format!("fix that, or make sure that no host uses {vip} and run {accept}"),
            ),
        };
        result.with_name(CheckName::VirtualIp)
    }

    /// Adds the finding about the virtual IP that `mfsctl doctor` reports.
    pub(super) fn add_finding(&self, vip: Ipv4Addr, findings: &mut Findings) {
        match self {
            Self::NoConflict => findings.add_ok(CLUSTER, self.describe(vip), EXPECTED),
            Self::Conflict { proxy_arp, .. } => {
                findings.add(&pair::VIP_CONFLICT, CLUSTER, self.describe(vip), EXPECTED);
                if *proxy_arp {
                    findings.cap_last_severity(Severity::Notice);
                }
            }
            Self::Unknown(_) => {
                findings.add(&pair::VIP_NOT_PROBED, CLUSTER, self.describe(vip), EXPECTED)
            }
        }
    }

    /// Describes the result of the probes for the operator.
    fn describe(&self, vip: Ipv4Addr) -> String {
        match self {
            Self::NoConflict => format!("no other host answers ARP for the virtual IP {vip}"),
            Self::Conflict { owners, proxy_arp } => {
                let owners: Vec<&str> = owners.iter().map(String::as_str).collect();
                let proxy = if *proxy_arp {
                    "; it also answers for a master's own address, as with proxy ARP"
                } else {
                    ""
                };
                format!(
                    "another host answers ARP for the virtual IP {vip}, with the hardware address \
                     {}{proxy}",
                    owners.join(", ")
                )
            }
            Self::Unknown(reasons) => {
                format!("cannot check whether another host uses the virtual IP {vip}: {reasons}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arp_result(
        own: &str,
        vip_owners: &str,
        peer_owners: &str,
    ) -> Result<ArpProbeResult, String> {
        let set = |macs: &str| macs.split_whitespace().map(str::to_owned).collect();
        Ok(ArpProbeResult {
            own: set(own),
            vip_owners: set(vip_owners),
            peer_owners: set(peer_owners),
        })
    }

    fn usage_from(
        first: Result<ArpProbeResult, String>,
        second: Result<ArpProbeResult, String>,
    ) -> VipUsage {
        VipUsage::from_probes(&[("m1".to_owned(), first), ("m2".to_owned(), second)].into())
    }

    fn conflict_with(owner: &str, proxy_arp: bool) -> VipUsage {
        VipUsage::Conflict { owners: [owner.to_owned()].into(), proxy_arp }
    }

    #[test]
    fn only_answers_of_the_masters_pass() {
        assert_eq!(
            usage_from(arp_result("a", "", "b"), arp_result("b", "", "a")),
            VipUsage::NoConflict
        );
        assert_eq!(
            usage_from(arp_result("a a2", "", "b"), arp_result("b", "a a2", "a")),
            VipUsage::NoConflict,
            "m1 has two interfaces in the network"
        );
        assert_eq!(
            usage_from(arp_result("a", "", "b"), arp_result("b", "a x", "a")),
            conflict_with("x", false)
        );
        assert_eq!(
            usage_from(arp_result("a", "x", "b x"), arp_result("b", "x", "a x")),
            conflict_with("x", true)
        );
    }

    #[test]
    fn an_unreachable_master_is_recognized_by_its_own_address() {
        let unreachable = || Err("m2: no route".to_owned());
        assert_eq!(usage_from(arp_result("a", "b", "b"), unreachable()), VipUsage::NoConflict);
        assert_eq!(usage_from(arp_result("a", "x", "b"), unreachable()), conflict_with("x", false));
    }

    #[test]
    fn a_probe_that_could_not_run_does_not_pass() {
        for usage in [
            usage_from(Err("m1: down".to_owned()), Err("m2: down".to_owned())),
            VipUsage::from_probes(&ArpProbes::new()),
        ] {
            let answer = usage.to_check_result([10, 0, 0, 10].into(), "provision");
            assert!(!answer.passed && answer.inconclusive, "{answer}");
        }
    }
}
