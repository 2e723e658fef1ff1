//! Compares the rules of any kind of firewall with what a node needs. The entry point is
//! [`RuleChanges::new`].

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use ipnet::Ipv4Net;

use super::opening::{FirewallNeeds, FirewallOpening};
use crate::inventory::rule::parse_network_range;

/// The first and the last address of a range.
pub(super) type AddressRange = (u32, u32);

pub(super) const EVERYBODY: AddressRange = (0, u32::MAX);

/// The traffic that a rule accepts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AcceptedTraffic {
    All,
    Tcp(RangeInclusive<u16>),
    Vrrp,
}

/// A rule that accepts traffic from a range of addresses.
#[derive(Debug, Clone)]
pub(super) struct AllowRule {
    pub traffic: AcceptedTraffic,
    pub source: AddressRange,
    /// The opening for which mfsctl has added the rule. `None` for the administrator's rules.
    pub opening: Option<FirewallOpening>,
}

impl AllowRule {
    /// Returns mfsctl's rule for `opening`.
    pub fn own(opening: FirewallOpening) -> Self {
        Self {
            traffic: opening
                .port
                .map_or(AcceptedTraffic::Vrrp, |port| AcceptedTraffic::Tcp(port..=port)),
            source: opening.source.map_or(EVERYBODY, address_range),
            opening: Some(opening),
        }
    }

    /// Returns the administrator's rule, unless `source` is neither an address nor a network.
    pub fn foreign(traffic: AcceptedTraffic, source: &str) -> Option<Self> {
        Some(Self { traffic, source: parse_network_range(source)?, opening: None })
    }

    /// Returns whether it accepts the TCP `port`, or VRRP for `None`.
    fn accepts(&self, port: Option<u16>) -> bool {
        match &self.traffic {
            AcceptedTraffic::All => true,
            AcceptedTraffic::Tcp(ports) => port.is_some_and(|port| ports.contains(&port)),
            AcceptedTraffic::Vrrp => port.is_none(),
        }
    }
}

/// How a list of rules differs from what a node needs.
#[derive(Default)]
pub(super) struct RuleChanges {
    /// The openings that no rule allows, once the outdated ones are gone.
    pub missing: Vec<FirewallOpening>,
    /// mfsctl's rules that admit a source which does not need the port, or that a rule for everybody
    /// replaces.
    pub outdated: Vec<FirewallOpening>,
}

impl RuleChanges {
    /// Compares `rules` with `openings`, which are those of `needs` that arrive at these rules.
    pub fn new(
        needs: &FirewallNeeds,
        openings: &[FirewallOpening],
        rules: &[AllowRule],
        withdraws: bool,
    ) -> Self {
        let is_outdated = |opening: &FirewallOpening| {
            withdraws && !needs.required.iter().any(|required| required.includes(opening))
        };
        let (outdated, kept): (Vec<&AllowRule>, Vec<&AllowRule>) =
            rules.iter().partition(|rule| rule.opening.as_ref().is_some_and(is_outdated));

        let missing: Vec<FirewallOpening> =
            openings.iter().filter(|opening| !is_allowed(needs, &kept, opening)).copied().collect();

        // Once a port is open to everybody, nothing records its narrower rules any more.
        let is_superseded = |opening: &FirewallOpening| {
            let for_everybody = FirewallOpening { source: None, ..*opening };
            withdraws && missing.contains(&for_everybody)
        };
        let superseded = kept.iter().filter_map(|rule| rule.opening).filter(is_superseded);

        let outdated = outdated.iter().filter_map(|rule| rule.opening).chain(superseded).collect();
        Self { missing, outdated }
    }
}

/// Returns whether `rules` admit every sender that `opening` needs.
///
/// For a port that is exported to everybody, it is enough that the administrator's rules admit all
/// other nodes: whoever restricts the port to them has decided who may connect.
fn is_allowed(needs: &FirewallNeeds, rules: &[&AllowRule], opening: &FirewallOpening) -> bool {
    let accepting = || rules.iter().filter(|rule| rule.accepts(opening.port));
    if let Some(network) = opening.source {
        let own = needs.own_addresses.iter().copied().map(host_range);
        return is_covered(address_range(network), accepting().map(|rule| rule.source).chain(own));
    }

    let foreign = || accepting().filter(|rule| rule.opening.is_none()).map(|rule| rule.source);
    accepting().any(|rule| rule.source == EVERYBODY)
        || needs.other_nodes.iter().all(|node| is_covered(host_range(*node), foreign()))
}

/// Returns whether every address of `range` lies in one of the `parts`.
pub(super) fn is_covered(range: AddressRange, parts: impl Iterator<Item = AddressRange>) -> bool {
    let mut parts = Vec::from_iter(parts);
    parts.sort_unstable();

    let mut next = u64::from(range.0);
    for (first, last) in parts {
        if u64::from(first) <= next {
            next = next.max(u64::from(last) + 1);
        }
    }
    next > u64::from(range.1)
}

pub(super) fn address_range(network: Ipv4Net) -> AddressRange {
    (network.network().into(), network.broadcast().into())
}

pub(super) fn host_range(address: Ipv4Addr) -> AddressRange {
    address_range(address.into())
}

/// Parses a range such as `9420-9421`, or a single port.
pub(super) fn parse_port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (from, to) = text.split_once(['-', ':']).unwrap_or((text, text));
    Some(from.parse().ok()?..=to.parse().ok()?)
}

/// Parses a list of TCP ports and ranges, such as `9419-9421, 9425` or ufw's `9419:9421,9425`.
pub(super) fn parse_port_list(list: &str) -> Vec<AcceptedTraffic> {
    list.split(',')
        .filter_map(|part| parse_port_range(part.trim()))
        .map(AcceptedTraffic::Tcp)
        .collect()
}
