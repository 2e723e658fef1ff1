//! The diagnosis of `mfsctl doctor`. The entry point is [`evaluate_doctor_rules`].
//!
//! It merges the findings of `status` and of the HA agents without duplicates, and adds rules for
//! what only `doctor` probes: names, ports, MTU, the effective unit settings, and what `provision`
//! would still change.

mod extra_rules;
mod growth;
mod security;

use std::collections::BTreeMap;

use super::catalogue::{ha_agent, node, pair};
use super::ha_agent::NamedAgentReport;
use super::ports::PortProbe;
use super::vip_conflict::VipUsage;
use super::{ClusterReport, Finding, Findings, Severity};
use crate::fact::checkup::CheckupFacts;
use crate::inventory::model::Cluster;
use crate::step::{ClusterState, StepRefusal};

const DOCTOR_RULE: &str = "doctor";

/// How a node differs from the inventory: what `mfsctl provision` would still do there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InventoryDrift {
    pub node: String,
    /// The stages that have work to do, each with the descriptions of its actions.
    pub stages: Vec<(String, Vec<String>)>,
    /// Why `provision` would refuse the node.
    pub refusal: Option<StepRefusal>,
}

/// Everything that `mfsctl doctor` has observed.
pub struct DoctorContext<'a> {
    pub cluster: &'a Cluster,
    /// The snapshot that `mfsctl status` uses too.
    pub report: &'a ClusterReport,
    /// The survey's facts.
    pub state: &'a ClusterState,
    /// The reports of the HA agents on both masters.
    pub agent_reports: &'a [NamedAgentReport],
    /// The facts that only `doctor` collects, by node, or the reason why they could not be
    /// collected.
    pub checkups: &'a BTreeMap<String, Result<CheckupFacts, String>>,
    pub port_probes: &'a [PortProbe],
    /// What `provision` would still do on each node.
    pub drift: &'a [InventoryDrift],
    /// Bytes by which mfsmaster's memory grows a day.
    pub memory_growth: Option<u64>,
    /// The result of the ARP probes for the virtual IP.
    pub vip_usage: &'a VipUsage,
}

/// Applies all rules of `mfsctl doctor` and returns the findings without duplicates, the most
/// severe first.
pub fn evaluate_doctor_rules(context: &DoctorContext) -> Vec<Finding> {
    let mut findings = super::evaluate_health(context.report);
    let agent_findings = super::ha_agent::evaluate_agent_reports(context.agent_reports);
    let additional: Vec<Finding> = agent_findings
        .into_iter()
        .filter(|f| !findings.iter().any(|known| is_duplicate_finding(known, f)))
        .collect();
    findings.extend(additional);

    // A node with a checkup has resolved the virtual IP's name itself, and that result replaces the
    // survey's.
    findings.retain(|f| {
        f.id != Some(node::VIP_NAME_WRONG.id)
            || !matches!(context.checkups.get(&f.subject), Some(Ok(_)))
    });
    findings.extend(super::ports::evaluate_port_probes(context.report, context.port_probes));
    findings.extend(evaluate_extra_rules(context));
    findings.sort_by_key(|f| std::cmp::Reverse(f.severity));
    findings
}

/// Returns whether a finding from an HA agent's report repeats one from the survey: the same id for
/// the same subject, or another finding about the same DRBD connection or full volume.
fn is_duplicate_finding(survey_finding: &Finding, agent_finding: &Finding) -> bool {
    let connection =
        survey_finding.rule == "drbd-connection" && survey_finding.severity > Severity::Ok;
    let of_drbd = agent_finding.id.is_some_and(|id| id.starts_with("drbd-"));
    // Only the survey knows how much space the next metadata save needs.
    let space = survey_finding.id == Some(ha_agent::VOLUME_FULL.id)
        && agent_finding.id == Some(ha_agent::VOLUME_LOW.id);
    survey_finding.subject == agent_finding.subject
        && (survey_finding.id == agent_finding.id || (connection && of_drbd) || space)
}

/// Returns whether `mfsctl doctor --fix` repairs this finding. The steps of the playbook
/// `doctor-fix` act on the survey's facts, so findings that come from a checkup do not qualify.
pub fn is_auto_fixable(finding: &Finding) -> bool {
    let ids = [
        pair::MASTER_AT_BOOT,
        node::NOT_AT_BOOT,
        node::UNITS_STALE,
        node::SECRET_READABLE,
        node::LEFTOVERS,
    ]
    .map(|e| e.id);
    finding.rule != DOCTOR_RULE && finding.id.is_some_and(|id| ids.contains(&id))
}

/// Applies the rules that only `doctor` has, except those for ports.
fn evaluate_extra_rules(context: &DoctorContext) -> Vec<Finding> {
    let mut findings = Findings { rule: DOCTOR_RULE, items: Vec::new() };
    for (name, result) in context.checkups {
        match result {
            Ok(checkup) => {
                let Some(node) = context.cluster.node(name) else { continue };
                extra_rules::check_node(context, node, checkup, &mut findings);
                security::check_firewall_and_selinux(context, node, checkup, &mut findings);
            }
            Err(reason) => {
                findings.add(
                    &node::NOT_EXAMINED,
                    name,
                    format!("could not be examined: {reason}"),
                    "an answer",
                );
            }
        }
    }

    extra_rules::check_mtu(context, &mut findings);
    context.vip_usage.add_finding(context.cluster.vip.address, &mut findings);
    security::check_unfiltered_ports(context, &mut findings);
    extra_rules::check_inventory_drift(context, &mut findings);
    growth::check_capacity_forecast(context, &mut findings);
    findings.items
}

#[cfg(test)]
mod tests {
    //! Tests the findings of `mfsctl doctor`.

    use super::security::seems_to_block_vrrp;
    use super::*;
    use crate::fact::ha_report::{MetadataVolumeSpace, SpaceState};
    use crate::health::testing::{healthy_agent_reports, healthy_report};
    use crate::inventory::layout::high_availability::{MASTER_DROP_IN, MASTER_UNIT};
    use crate::step::testing::StepFixture;

    /// The observations of `doctor` on a healthy cluster, which each test modifies.
    struct DoctorFixture {
        world: StepFixture,
        report: ClusterReport,
        agent_reports: Vec<NamedAgentReport>,
        checkups: BTreeMap<String, Result<CheckupFacts, String>>,
        drift: Vec<InventoryDrift>,
        growth: Option<u64>,
    }

    impl DoctorFixture {
        fn new() -> Self {
            let mut world = StepFixture::new();
            let report = healthy_report();
            for master in ["node1", "node2"] {
                world.set_unit(master, MASTER_UNIT, "", "");
                world.set_file(
                    master,
                    MASTER_DROP_IN,
                    "[Unit]\nAssertPathIsMountPoint=/data/drbd\n",
                    0o644,
                );
            }

            let checkup = |master: bool| {
                let unit = [
                    ("Type", "simple"),
                    ("PIDFile", ""),
                    ("TimeoutStartUSec", "infinity"),
                    ("TimeoutStopUSec", "infinity"),
                    ("Restart", "no"),
                ];
                CheckupFacts {
                    mtu: Some(("vec0".into(), 1500)),
                    pings: master.then_some((true, true)),
                    resolved_vip: Some(world.cluster.vip.address),
                    master_unit: if master {
                        unit.map(|(k, v)| (k.to_owned(), v.to_owned())).into()
                    } else {
                        BTreeMap::new()
                    },
                    ..CheckupFacts::default()
                }
            };

            let examined = world
                .cluster
                .nodes
                .iter()
                .map(|n| (n.name.clone(), Ok(checkup(n.storage.is_some()))))
                .collect();
            let drift = world
                .cluster
                .nodes
                .iter()
                .map(|n| InventoryDrift { node: n.name.clone(), stages: Vec::new(), refusal: None })
                .collect();
            let (active, standby) = healthy_agent_reports("node1", "node2");
            let layers = vec![("node1".to_owned(), Ok(active)), ("node2".to_owned(), Ok(standby))];
            Self { world, report, agent_reports: layers, checkups: examined, drift, growth: None }
        }

        fn checkup(&mut self, node: &str) -> &mut CheckupFacts {
            self.checkups.get_mut(node).unwrap().as_mut().unwrap()
        }

        fn agent_report(&mut self, index: usize) -> &mut crate::fact::ha_report::HaReport {
            self.agent_reports[index].1.as_mut().unwrap()
        }

        fn evaluate(&self) -> Vec<Finding> {
            evaluate_doctor_rules(&DoctorContext {
                cluster: &self.world.cluster,
                report: &self.report,
                state: &self.world.state,
                agent_reports: &self.agent_reports,
                checkups: &self.checkups,
                port_probes: &[],
                drift: &self.drift,
                memory_growth: self.growth,
                vip_usage: &VipUsage::NoConflict,
            })
        }

        /// Returns each problem as `ID SUBJECT`, without the notices that the fixture always has.
        fn problem_labels(&self) -> Vec<String> {
            let findings = self.evaluate();
            findings
                .iter()
                .filter_map(|f| f.id.map(|id| format!("{id} {}", f.subject)))
                .filter(|t| t != "security-fixes-missing cluster")
                .collect()
        }
    }

    /// Applies `change` to a healthy cluster and returns the resulting problems as `ID SUBJECT`.
    fn problems_after(change: impl FnOnce(&mut DoctorFixture)) -> Vec<String> {
        let mut fixture = DoctorFixture::new();
        change(&mut fixture);
        fixture.problem_labels()
    }

    /// The masters have 2 GiB of memory, of which mfsmaster uses 800 MiB, and a third of the volume
    /// is used.
    #[test]
    fn capacity_shortage_is_reported_in_advance() {
        let soon = |growth_mib: u64, free_mib: u64| {
            problems_after(|fixture| {
                fixture.growth = Some(growth_mib << 20);
                fixture.report.master_report_mut().info.memory = 800 << 20;
                for name in ["node1", "node2"] {
                    fixture.report.facts_mut(name).system.memory = 2048 << 20;
                }
                let space = MetadataVolumeSpace {
                    state: SpaceState::Ok,
                    free_mib,
                    total_mib: 3000,
                    reserve_mib: 0,
                    needed_mib: None,
                };
                fixture.report.agent_mut("node1").space = Some(space);
            })
        };
        assert_eq!(soon(5, 2000), [] as [&str; 0]);
        assert_eq!(soon(20, 2000), ["memory-low node1", "volume-low node1", "memory-low node2"]);
        assert_eq!(soon(5, 100), ["volume-low node1"]);
    }

    #[test]
    fn a_healthy_cluster_has_no_problem() {
        let fixture = DoctorFixture::new();
        assert_eq!(fixture.problem_labels(), Vec::<String>::new());
        assert!(crate::health::is_healthy(&fixture.evaluate()));
    }

    #[test]
    fn no_finding_is_reported_twice() {
        let two = problems_after(|c| {
            c.report.node_mut("node2").vip_present = Some(true);
            c.agent_report(1).vip = true;
        });
        assert_eq!(two.iter().filter(|t| *t == "vip-two cluster").count(), 1, "{two:?}");
        assert_eq!(two.iter().filter(|t| *t == "vip-not-on-primary node2").count(), 1, "{two:?}");

        let alone = problems_after(|c| {
            c.report.set_drbd_state(
                "node1",
                "cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----",
            );
            c.report.node_mut("node1").drbd_log =
                Some("Split-Brain detected but unresolved".into());
            c.agent_report(0).connection = "StandAlone".into();
        });

        let about = alone.iter().filter(|t| t.ends_with(" node1")).collect::<Vec<_>>();
        assert_eq!(about, ["split-brain node1"], "{alone:?}");
        let lost = problems_after(|c| {
            c.report.make_unreachable("node2");
            c.agent_reports[1].1 = Err(crate::fact::ha_report::AgentQueryError::Unreachable(
                "no route to host".into(),
            ));
        });
        assert_eq!(
            lost.iter()
                .filter(|t| t.ends_with("node2") && !t.starts_with("metalogger"))
                .collect::<Vec<_>>(),
            ["master-unreachable node2"]
        );

        let tight = problems_after(|c| {
            let space = MetadataVolumeSpace::parse("low 800 2000 100");
            c.agent_report(0).space = space.clone();
            let agent = c.report.agent_mut("node1");
            agent.space = space.map(|space| MetadataVolumeSpace { needed_mib: Some(900), ..space });
        });
        assert_eq!(tight, ["volume-full node1"]);

        let script = problems_after(|c| {
            c.agent_reports[1].1 = Err(crate::fact::ha_report::AgentQueryError::AgentMissing)
        });
        assert_eq!(script, ["takeover-unasked node2"]);

        let wishes = problems_after(|c| c.agent_report(1).requested_role = "master".into());
        assert!(wishes.contains(&"vrrp-two-masters cluster".to_owned()), "{wishes:?}");
    }

    #[test]
    fn each_checkup_fault_has_its_finding() {
        type InjectFault = fn(&mut DoctorFixture);
        let cases: &[(&str, InjectFault)] = &[
            ("vip-name-wrong node6", |c| {
                c.checkup("node6").resolved_vip = Some([10, 0, 0, 1].into())
            }),
            ("vip-name-wrong node3", |c| c.checkup("node3").resolved_vip = None),
            ("mtu-differs cluster", |c| c.checkup("node3").mtu = Some(("eth0".into(), 9000))),
            ("mtu-path node1", |c| c.checkup("node1").pings = Some((true, false))),
            ("secret-readable node1", |c| {
                c.checkup("node1")
                    .world_readable_secrets
                    .push("/etc/mfs-ha.conf.mfsctl-previous".into())
            }),
            ("changelog-torn node1", |c| {
                c.checkup("node1").torn_changelogs.push("/data/drbd/mfs/changelog.3.mfs".into())
            }),
            ("metalogger-behind node2", |c| {
                // The full copy has what is missing on node1.
                c.checkup("node1").gaps.push((10_120, "changelog_ml.1.mfs".into()));
                c.checkup("node2").gaps.push((10_121, "changelog_ml.1.mfs".into()));
            }),
            ("master-at-boot-otherwise node2", |c| {
                c.checkup("node2").other_starters.push("rc /etc/rc3.d/S20mfsmaster".into())
            }),
            ("master-at-boot-otherwise node2", |c| {
                c.checkup("node2").other_starters.push("line /etc/rc.local".into())
            }),
            ("unit-packaged node1", |c| {
                _ = c.checkup("node1").master_unit.insert("Type".into(), "forking".into())
            }),
            ("unit-timeouts node1", |c| {
                _ = c.checkup("node1").master_unit.insert("TimeoutStopUSec".into(), "30min".into())
            }),
            ("master-unguarded node1", |c| {
                c.world
                    .facts_mut("node1")
                    .files
                    .insert(MASTER_DROP_IN, crate::fact::file::FileFact::Missing);
            }),
            ("vrrp-filtered node1", |c| {
                c.checkup("node1").firewall =
                    vec!["-P INPUT DROP".into(), "-A INPUT -i lo -j ACCEPT".into()]
            }),
            ("firewall-closed node3", |c| {
                c.world.facts_mut("node3").firewall.backend =
                    crate::fact::firewall::FirewallBackend::Ufw
            }),
            ("selinux-denies node2", |c| {
                c.checkup("node2").selinux_denials =
                    vec!["{ read } for comm=\"keepalived\" name=\"health\"".into()]
            }),
            ("not-examined node4", |c| {
                _ = c.checkups.insert("node4".into(), Err("timed out".into()))
            }),
            ("drift node3", |c| {
                c.drift[2]
                    .stages
                    .push(("chunkservers".into(), vec!["change /etc/mfs/mfshdd.cfg".into()]))
            }),
            ("provision-refuses node1", |c| {
                c.drift[0].refusal =
                    Some(StepRefusal { found: "/dev/sdb holds xfs".into(), fix: "look".into() })
            }),
            ("protocol-open cluster", |c| c.world.cluster.firewall = false),
            ("protocol-open cluster", |c| c.world.cluster.exports[0].network = "*".into()),
        ];
        for (expected, inject_fault) in cases {
            assert_eq!(problems_after(inject_fault), [*expected]);
        }
    }

    #[test]
    fn the_web_monitor_of_moosefs_4_is_reported_only_if_it_is_public() {
        let problems = |is_unfiltered| {
            problems_after(|fixture| {
                fixture.world.cluster.moosefs.version = crate::inventory::model::VersionLine::V4;
                fixture.world.cluster.moosefs.cgi_unfiltered = is_unfiltered;
            })
        };
        assert_eq!(problems(false), [""; 0]);
        assert_eq!(problems(true), ["protocol-open cluster", "gui-open cluster"]);
    }

    #[test]
    fn advice_names_the_specific_node_and_stages() {
        let mut fixture = DoctorFixture::new();
        fixture.drift[2].stages = ["firewall", "chunkservers"]
            .map(|stage| (stage.to_owned(), vec!["change a file".to_owned()]))
            .into();
        fixture.world.facts_mut("node3").firewall.backend =
            crate::fact::firewall::FirewallBackend::Ufw;

        let fix = |fixture: &DoctorFixture, id: &str| {
            fixture.evaluate().into_iter().find(|f| f.id == Some(id)).unwrap().fix
        };
        let drift = fix(&fixture, "drift");
        assert!(
            drift.ends_with(
                "`mfsctl provision --limit node3 --only firewall,chunkservers` corrects them"
            ),
            "{drift}"
        );

        for (ours, says) in [
            (true, "run `mfsctl provision --limit node3 --only firewall`"),
            (false, "open the ports on the node"),
        ] {
            fixture.world.cluster.firewall = ours;
            assert!(fix(&fixture, "firewall-closed").starts_with(says), "{says}");
        }
    }

    #[test]
    fn different_mtu_on_a_client_is_only_a_notice() {
        let mut fixture = DoctorFixture::new();
        fixture.checkup("node6").mtu = Some(("wg0".into(), 1420));
        assert!(
            fixture.problem_labels() == ["mtu-differs cluster"]
                && crate::health::is_healthy(&fixture.evaluate())
        );
        fixture.checkup("node1").mtu = Some(("eth0".into(), 9000));
        assert!(!crate::health::is_healthy(&fixture.evaluate()));
    }

    #[test]
    fn harmless_or_unknown_results_are_not_reported() {
        // systemd ignores a SysV link if a native unit has the same name.
        assert_eq!(
            problems_after(|c| c
                .checkup("node2")
                .other_starters
                .push("rc /etc/rc3.d/S20moosefs-master".into())),
            Vec::<String>::new()
        );
        // Without ping nothing is known.
        assert_eq!(problems_after(|c| c.checkup("node1").pings = None), Vec::<String>::new());
    }

    #[test]
    fn firewall_rules_that_accept_the_peer_do_not_block_vrrp() {
        let peer = [172, 16, 0, 42].into();
        let filters = |rules: &[&str]| {
            seems_to_block_vrrp(&rules.iter().map(|r| (*r).to_owned()).collect::<Vec<_>>(), peer)
        };
        assert!(!filters(&[]));
        assert!(!filters(&["-P INPUT ACCEPT"]));
        assert!(filters(&["-P INPUT DROP", "-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT"]));
        assert!(!filters(&["-P INPUT DROP", "-A INPUT -p vrrp -j ACCEPT"]));
        assert!(!filters(&["-P INPUT DROP", "-A INPUT -s 172.16.0.0/24 -j ACCEPT"]));
        assert!(filters(&["-P INPUT DROP", "-A INPUT -s 10.0.0.0/8 -j ACCEPT"]));
        assert!(filters(&[
            "\t\ttype filter hook input priority filter; policy drop;",
            "\t\ttcp dport 22 accept"
        ]));
        assert!(!filters(&[
            "\t\ttype filter hook input priority filter; policy drop;",
            "\t\tip protocol 112 accept"
        ]));
        assert!(!filters(&[
            "\t\ttype filter hook input priority filter; policy drop;",
            "\t\tip saddr 172.16.0.42 accept"
        ]));
    }

    #[test]
    fn only_what_needs_no_decision_is_fixable() {
        let mut fixture = DoctorFixture::new();
        fixture.report.node_mut("node2").master_enabled = Some(true);
        fixture
            .checkup("node1")
            .world_readable_secrets
            .push("/etc/mfs-ha.conf.mfsctl-previous".into());
        fixture.report.node_mut("node2").vip_present = Some(true);
        let fixable: Vec<_> =
            fixture.evaluate().iter().filter(|f| is_auto_fixable(f)).filter_map(|f| f.id).collect();
        assert_eq!(fixable, ["master-at-boot"]);
    }
}
