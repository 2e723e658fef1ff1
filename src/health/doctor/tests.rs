use super::guards::filters_vrrp;
use super::*;
use crate::fact::ha_report::{Space, SpaceState};
use crate::health::testing::{healthy, reports};
use crate::inventory::layout::takeover::{MASTER_DROP_IN, MASTER_UNIT};
use crate::step::testing::World;

/// A cluster in good health, examined.
struct Case {
    world: World,
    report: ClusterReport,
    layers: Vec<Layers>,
    examined: BTreeMap<String, Result<Checkup, String>>,
    drift: Vec<Drift>,
    growth: Option<u64>,
}

impl Case {
    fn new() -> Self {
        let mut world = World::new();
        let report = healthy();
        for master in ["node1", "node2"] {
            world.unit(master, MASTER_UNIT, "", "");
            world.file(master, MASTER_DROP_IN, "[Unit]\nAssertPathIsMountPoint=/data/drbd\n", 0o644);
        }
        let checkup = |master: bool| {
            let unit =
                [("Type", "simple"), ("PIDFile", ""), ("TimeoutStartUSec", "infinity"), ("TimeoutStopUSec", "infinity"), ("Restart", "no")];
            Checkup {
                mtu: Some(("vec0".into(), 1500)),
                pings: master.then_some((true, true)),
                vip_name: Some(world.cluster.vip.address),
                master_unit: if master { unit.map(|(k, v)| (k.to_owned(), v.to_owned())).into() } else { BTreeMap::new() },
                ..Checkup::default()
            }
        };
        let examined = world.cluster.nodes.iter().map(|n| (n.name.clone(), Ok(checkup(n.storage.is_some())))).collect();
        let drift = world.cluster.nodes.iter().map(|n| Drift { node: n.name.clone(), stages: Vec::new(), refused: None }).collect();
        let (active, standby) = reports("node1", "node2");
        let layers = vec![("node1".to_owned(), Ok(active)), ("node2".to_owned(), Ok(standby))];
        Self { world, report, layers, examined, drift, growth: None }
    }

    fn checkup(&mut self, node: &str) -> &mut Checkup {
        self.examined.get_mut(node).unwrap().as_mut().unwrap()
    }

    fn layer(&mut self, at: usize) -> &mut crate::fact::ha_report::HaReport {
        self.layers[at].1.as_mut().unwrap()
    }

    fn judge(&self) -> Vec<Finding> {
        judge(&DoctorContext {
            cluster: &self.world.cluster,
            report: &self.report,
            state: &self.world.state,
            layers: &self.layers,
            examined: &self.examined,
            attempts: &[],
            drift: &self.drift,
            memory_growth: self.growth,
            vip_usage: &VipUsage::NoConflict,
        })
    }

    fn told(&self) -> Vec<String> {
        let told = self.judge();
        told.iter().filter_map(|f| f.id.map(|id| format!("{id} {}", f.subject))).filter(|t| t != "protocol-open cluster").collect()
    }
}

fn told(change: impl FnOnce(&mut Case)) -> Vec<String> {
    let mut case = Case::new();
    change(&mut case);
    case.told()
}

/// From 2 GiB, of which mfsmaster uses 800 MiB, and a volume of which a third is used.
#[test]
fn masters_that_will_be_too_small_are_told_in_time() {
    let soon = |growth_mib: u64, free_mib: u64| {
        told(|case| {
            case.growth = Some(growth_mib << 20);
            case.report.master_report_mut().info.memory = 800 << 20;
            for name in ["node1", "node2"] {
                case.report.facts_mut(name).system.memory = 2048 << 20;
            }
            let space = Space { state: SpaceState::Ok, free_mib, total_mib: 3000, reserve_mib: 0, needed_mib: None };
            case.report.agent_mut("node1").space = Some(space);
        })
    };
    assert_eq!(soon(5, 2000), [] as [&str; 0]);
    assert_eq!(soon(20, 2000), ["memory-low node1", "volume-low node1", "memory-low node2"]);
    assert_eq!(soon(5, 100), ["volume-low node1"]);
}

#[test]
fn a_healthy_cluster_has_one_notice() {
    let case = Case::new();
    assert_eq!(case.told(), Vec::<String>::new());
    assert_eq!(case.judge().iter().filter(|f| f.id == Some("protocol-open")).count(), 1);
    assert!(crate::health::is_healthy(&case.judge()));
}

#[test]
fn nothing_is_told_twice() {
    let two = told(|c| {
        c.report.node_mut("node2").vip_present = Some(true);
        c.layer(1).vip = true;
    });
    assert_eq!(two.iter().filter(|t| *t == "vip-two cluster").count(), 1, "{two:?}");
    assert_eq!(two.iter().filter(|t| *t == "vip-not-on-primary node2").count(), 1, "{two:?}");
    let alone = told(|c| {
        c.report.drbd_is("node1", "cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----");
        c.report.node_mut("node1").drbd_log = Some("Split-Brain detected but unresolved".into());
        c.layer(0).connection = "StandAlone".into();
    });
    let about = alone.iter().filter(|t| t.ends_with(" node1")).collect::<Vec<_>>();
    assert_eq!(about, ["split-brain node1"], "{alone:?}");
    let lost = told(|c| {
        c.report.lose("node2");
        c.layers[1].1 = Err(crate::fact::ha_report::AgentQueryError::Failed("no route to host".into()));
    });
    assert_eq!(
        lost.iter().filter(|t| t.ends_with("node2") && !t.starts_with("metalogger")).collect::<Vec<_>>(),
        ["master-unreachable node2"]
    );
    let tight = told(|c| {
        let space = Space::parse("low 800 2000 100");
        c.layer(0).space = space.clone();
        let agent = c.report.agent_mut("node1");
        agent.space = space.map(|space| Space { needed_mib: Some(900), ..space });
    });
    assert_eq!(tight, ["volume-full node1"]);
    let script = told(|c| c.layers[1].1 = Err(crate::fact::ha_report::AgentQueryError::AgentMissing));
    assert_eq!(script, ["takeover-unasked node2"]);
    let wishes = told(|c| c.layer(1).wish = "master".into());
    assert!(wishes.contains(&"vrrp-two-masters cluster".to_owned()), "{wishes:?}");
}

#[test]
fn each_thing_examined_has_its_finding() {
    type Harm = fn(&mut Case);
    let cases: &[(&str, Harm)] = &[
        ("vip-name-wrong node6", |c| c.checkup("node6").vip_name = Some([10, 0, 0, 1].into())),
        ("vip-name-wrong node3", |c| c.checkup("node3").vip_name = None),
        ("mtu-differs cluster", |c| c.checkup("node3").mtu = Some(("eth0".into(), 9000))),
        ("mtu-path node1", |c| c.checkup("node1").pings = Some((true, false))),
        ("secret-readable node1", |c| c.checkup("node1").readable.push("/etc/mfs-ha.conf.mfsctl-previous".into())),
        ("changelog-torn node1", |c| c.checkup("node1").torn.push("/data/drbd/mfs/changelog.3.mfs".into())),
        ("metalogger-behind node2", |c| {
            // The full copy has what is missing on node1.
            c.checkup("node1").gaps.push((10_120, "changelog_ml.1.mfs".into()));
            c.checkup("node2").gaps.push((10_121, "changelog_ml.1.mfs".into()));
        }),
        ("master-at-boot-otherwise node2", |c| c.checkup("node2").starters.push("rc /etc/rc3.d/S20mfsmaster".into())),
        ("master-at-boot-otherwise node2", |c| c.checkup("node2").starters.push("line /etc/rc.local".into())),
        ("unit-packaged node1", |c| _ = c.checkup("node1").master_unit.insert("Type".into(), "forking".into())),
        ("unit-timeouts node1", |c| _ = c.checkup("node1").master_unit.insert("TimeoutStopUSec".into(), "30min".into())),
        ("master-unguarded node1", |c| {
            c.world.facts("node1").files.insert(MASTER_DROP_IN, crate::fact::file::FileFact::Missing);
        }),
        ("vrrp-filtered node1", |c| c.checkup("node1").firewall = vec!["-P INPUT DROP".into(), "-A INPUT -i lo -j ACCEPT".into()]),
        ("firewall-closed node3", |c| c.world.facts("node3").firewall.keeper = crate::fact::firewall::Keeper::Ufw),
        ("selinux-denies node2", |c| c.checkup("node2").denials = vec!["{ read } for comm=\"keepalived\" name=\"health\"".into()]),
        ("not-examined node4", |c| _ = c.examined.insert("node4".into(), Err("timed out".into()))),
        ("drift node3", |c| c.drift[2].stages.push(("chunkservers".into(), vec!["change /etc/mfs/mfshdd.cfg".into()]))),
        ("provision-refuses node1", |c| c.drift[0].refused = Some(Refusal { found: "/dev/sdb holds xfs".into(), fix: "look".into() })),
        ("gui-open cluster", |c| c.world.cluster.moosefs.version = crate::inventory::model::VersionLine::V4),
        ("meta-export-open cluster", |c| {
            let meta =
                crate::inventory::model::Export { network: "*".into(), path: ".".into(), options: vec!["rw".into()], password: None };
            c.world.cluster.exports.push(meta);
        }),
    ];
    for (expected, harm) in cases {
        assert_eq!(told(harm), [*expected]);
    }
}

#[test]
fn advice_names_what_the_rule_knows() {
    let mut case = Case::new();
    case.drift[2].stages = ["firewall", "chunkservers"].map(|stage| (stage.to_owned(), vec!["change a file".to_owned()])).into();
    case.world.facts("node3").firewall.keeper = crate::fact::firewall::Keeper::Ufw;
    let fix = |case: &Case, id: &str| case.judge().into_iter().find(|f| f.id == Some(id)).unwrap().fix;
    let drift = fix(&case, "drift");
    assert!(drift.ends_with("`mfsctl provision --limit node3 --only firewall,chunkservers` corrects them"), "{drift}");
    assert!(fix(&case, "protocol-open").contains("port 9421"));
    for (ours, says) in [(true, "run `mfsctl provision --limit node3 --only firewall`"), (false, "open them there")] {
        case.world.cluster.firewall = ours;
        assert!(fix(&case, "firewall-closed").starts_with(says), "{says}");
    }
}

#[test]
fn a_client_with_another_mtu_makes_no_cluster_ill() {
    let mut case = Case::new();
    case.checkup("node6").mtu = Some(("wg0".into(), 1420));
    assert!(case.told() == ["mtu-differs cluster"] && crate::health::is_healthy(&case.judge()));
    case.checkup("node1").mtu = Some(("eth0".into(), 9000));
    assert!(!crate::health::is_healthy(&case.judge()));
}

#[test]
fn what_explains_itself_is_no_finding() {
    // A link whose name a unit has.
    assert_eq!(told(|c| c.checkup("node2").starters.push("rc /etc/rc3.d/S20moosefs-master".into())), Vec::<String>::new());
    // Without ping nothing is known.
    assert_eq!(told(|c| c.checkup("node1").pings = None), Vec::<String>::new());
}

#[test]
fn rules_that_let_the_peer_in() {
    let peer = [172, 16, 0, 42].into();
    let filters = |rules: &[&str]| filters_vrrp(&rules.iter().map(|r| (*r).to_owned()).collect::<Vec<_>>(), peer);
    assert!(!filters(&[]));
    assert!(!filters(&["-P INPUT ACCEPT"]));
    assert!(filters(&["-P INPUT DROP", "-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT"]));
    assert!(!filters(&["-P INPUT DROP", "-A INPUT -p vrrp -j ACCEPT"]));
    assert!(!filters(&["-P INPUT DROP", "-A INPUT -s 172.16.0.0/24 -j ACCEPT"]));
    assert!(filters(&["-P INPUT DROP", "-A INPUT -s 10.0.0.0/8 -j ACCEPT"]));
    assert!(filters(&["\t\ttype filter hook input priority filter; policy drop;", "\t\ttcp dport 22 accept"]));
    assert!(!filters(&["\t\ttype filter hook input priority filter; policy drop;", "\t\tip protocol 112 accept"]));
    assert!(!filters(&["\t\ttype filter hook input priority filter; policy drop;", "\t\tip saddr 172.16.0.42 accept"]));
}

#[test]
fn only_what_needs_no_decision_is_fixable() {
    let mut case = Case::new();
    case.report.node_mut("node2").master_enabled = Some(true);
    case.checkup("node1").readable.push("/etc/mfs-ha.conf.mfsctl-previous".into());
    case.report.node_mut("node2").vip_present = Some(true);
    let fixable: Vec<_> = case.judge().iter().filter(|f| fixable(f)).filter_map(|f| f.id).collect();
    assert_eq!(fixable, ["master-at-boot"]);
}
