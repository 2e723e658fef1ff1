//! Probes the requirements of a node that the survey does not cover. The entry points are
//! [`requirements_probe`] and [`parse_requirements`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::{FactError, ShellProbe, split_sections};

pub const NAME: &str = "requirements";

/// The arguments are the addresses to which the node's routes are wanted.
const SCRIPT: &str = include_str!("requirements/probe.sh");

/// Software on a node that would disturb the cluster as it is configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Interference {
    /// fapolicyd runs without a rule for the node program.
    Fapolicyd,
    /// Automatic updates reboot the machine.
    AutomaticReboot,
    /// dnf-automatic installs updates of the cluster's packages.
    DnfAutomatic,
}

/// How a node sends packets to one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub source: Ipv4Addr,
    pub has_gateway: bool,
}

/// The result of [`requirements_probe`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RequirementFacts {
    /// The node's clock, in whole seconds since 1970.
    pub clock: f64,
    pub missing_programs: Vec<String>,
    /// The kind of container, such as `lxc`, if the node is one and needs kernel modules.
    pub container: Option<String>,
    pub has_module_support: bool,
    pub has_drbd: bool,
    pub has_fuse_device: bool,
    pub has_watchdog_device: bool,
    /// The node's addresses, and whether each has a limited lifetime, as one from DHCP does.
    pub is_dynamic_by_address: BTreeMap<Ipv4Addr, bool>,
    /// The routes by destination. An unreachable destination has none.
    pub routes: BTreeMap<Ipv4Addr, Route>,
    pub interference: Vec<Interference>,
}

/// Builds the probe, including the routes to `destinations`. The slow detection of containers runs
/// only if the node `needs_modules`.
pub fn requirements_probe(
    destinations: impl Iterator<Item = Ipv4Addr>,
    needs_modules: bool,
) -> ShellProbe {
    let arguments: Vec<String> = destinations.map(|address| address.to_string()).collect();
    ShellProbe {
        name: NAME.to_owned(),
        script: format!("needs_modules={needs_modules}\nset -- {}\n{SCRIPT}", arguments.join(" ")),
    }
}

/// Parses the output of [`requirements_probe`].
pub fn parse_requirements(output: &str) -> Result<RequirementFacts, FactError> {
    let sections = split_sections(output);
    let lines = |name: &str| sections.get(name).into_iter().flatten().copied();
    let address_after = |line: &str, key: &str| -> Option<Ipv4Addr> {
        line.split_once(key)?.1.split(['/', ' ']).next()?.parse().ok()
    };
    let route = |line: &str| {
        Some((
            address_after(line, "")?,
            Route { source: address_after(line, " src ")?, has_gateway: line.contains(" via ") },
        ))
    };

    let clock = lines("clock")
        .find_map(|line| line.parse().ok())
        .filter(|_| sections.contains_key("interference"));
    let exists = |path: &str| lines("kernel").any(|line| line == path);
    Ok(RequirementFacts {
        clock: clock.ok_or_else(|| FactError::new(NAME, "the clock and all sections", output))?,
        missing_programs: lines("missing").map(str::to_owned).collect(),
        container: lines("container").next().map(str::to_owned),
        has_module_support: exists("/proc/modules"),
        has_drbd: exists("/proc/drbd"),
        has_fuse_device: exists("/dev/fuse"),
        has_watchdog_device: exists("/dev/watchdog"),
        is_dynamic_by_address: lines("addresses")
            .filter_map(|line| Some((address_after(line, " inet ")?, line.contains(" dynamic "))))
            .collect(),
        routes: lines("routes").filter_map(route).collect(),
        interference: lines("interference").filter_map(super::parse_enum_variant).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn the_probe_reads_leases_routes_containers_and_automatic_updates() {
        let ip = r#"if [ "$3" = addr ]; then echo '2: eth0    inet 10.0.0.5/24 brd 10.0.0.255 scope global dynamic noprefixroute eth0'
            else echo "$5 via 10.0.0.1 dev eth0 src 10.0.0.5 uid 0"; fi"#;
        let node = FakeNodeDir::with_programs(&[
            ("ip", ip),
            ("systemd-detect-virt", "echo lxc"),
            ("apt-config", ":"),
        ]);
        node.symlink("systemd/system/timers.target.wants/dnf-automatic.timer", "/dev/null");

        let own = Ipv4Addr::new(10, 0, 0, 5);
        let other = Ipv4Addr::new(10, 1, 0, 9);
        let script = requirements_probe([other].into_iter(), true)
            .script
            .replace("/etc/", &format!("{node}/"));
        let probe = |dnf_settings: &str| {
            node.write("dnf/automatic.conf", dnf_settings);
            parse_requirements(&run_shell(&format!("PATH={node}:$PATH\n{script}"))).unwrap()
        };
        let facts = probe("apply_updates = yes\nreboot = when-needed\n");
        assert_eq!(
            (facts.container.as_deref(), facts.is_dynamic_by_address[&own]),
            (Some("lxc"), true)
        );
        assert_eq!(facts.routes[&other], Route { source: own, has_gateway: true });
        assert_eq!(facts.interference, [Interference::DnfAutomatic, Interference::AutomaticReboot]);
        assert_eq!(
            probe("apply_updates = yes\nexcludepkgs = keepalived moosefs-*\n").interference,
            []
        );
        assert!(parse_requirements("== clock\n5\n").is_err(), "truncated output must not pass");
    }
}
