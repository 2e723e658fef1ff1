//! Each gate and check, passed and not.

use super::*;
use crate::fact::ha_report::{Lack, Pause, Space, Tried};
use crate::fact::moosefs::MetaFile;
use crate::health::testing::{self, saved};
use crate::inventory::layout::takeover as at;
use crate::protocol::StoreStatus;
use crate::step::testing::World;

const ID: u64 = 0x5B0E_11D0_0000_0001;

/// What was seen of the reference cluster in good health, node1 active, to change.
struct Fixture {
    world: World,
    report: ClusterReport,
}

impl Fixture {
    fn healthy() -> Self {
        let mut world = World::new();
        for node in ["node1", "node2"] {
            for unit in [at::KEEPALIVED_UNIT, at::HA_AGENT_UNIT, at::HA_UNIT] {
                world.unit(node, unit, "active", "");
            }
            world.facts(node).moosefs.metalogger.headers.insert("metadata_ml.mfs.back".to_owned(), saved(ID));
            world.file(node, "/etc/mfs/mfsmaster.cfg", "AUTH_CODE = x\n", 0o640);
        }
        let active = world.facts("node1");
        active.moosefs.data.headers.insert("metadata.mfs.back".to_owned(), saved(ID));
        active.moosefs.data.files.insert("metadata.mfs.back".to_owned(), MetaFile { size: 100 << 20, ..MetaFile::default() });
        active.system.free.insert("/data/drbd".to_owned(), 300 << 20);
        Self { world, report: testing::healthy() }
    }

    /// The same after a switchover to node2.
    fn moved() -> Self {
        let mut seen = Self::healthy();
        let [one, two, ..] = &mut seen.report.nodes[..] else { panic!("two masters") };
        std::mem::swap(one, two);
        std::mem::swap(&mut one.name, &mut two.name);
        std::mem::swap(&mut one.address, &mut two.address);
        let data = std::mem::take(&mut seen.world.facts("node1").moosefs.data);
        seen.world.facts("node2").moosefs.data = data;
        seen
    }

    fn context(&self) -> GateContext<'_> {
        let node = |name: &str| self.world.cluster.node(name).unwrap();
        GateContext { cluster: &self.world.cluster, report: &self.report, state: &self.world.state, from: node("node1"), to: node("node2") }
    }

    fn gate(&self, name: &str) -> Answer {
        ask(&[name.to_owned().try_into().unwrap()], &self.context()).remove(0)
    }

    /// A check, where the cluster was healthy before.
    fn check(&self, name: &str) -> Answer {
        verify(&[name.to_owned().try_into().unwrap()], &Fixture::healthy().context(), &self.context()).remove(0)
    }

    /// Names of the gates that do not pass, and all they said.
    fn closed(&self) -> (Vec<&'static str>, String) {
        let names = crate::playbook::embedded("failover").unwrap().gates;
        closed(ask(&names, &self.context()))
    }

    /// The same of the checks after a switchover from a healthy cluster.
    fn failed(&self) -> (Vec<&'static str>, String) {
        let names = crate::playbook::embedded("failover").unwrap().verify;
        closed(verify(&names, &Fixture::healthy().context(), &self.context()))
    }
}

fn closed(answers: Vec<Answer>) -> (Vec<&'static str>, String) {
    let closed: Vec<Answer> = answers.into_iter().filter(|a| !a.passed).collect();
    assert!(closed.iter().all(|a| !a.fix.is_empty() && !a.wanted.is_empty() && !a.measured.is_empty()));
    (closed.iter().map(|a| a.name.as_str()).collect(), closed.iter().map(|a| format!("{}\n", a.measured)).collect())
}

/// What does not pass, a part of what it says, and what was changed for that.
type Case = (&'static [&'static str], &'static str, fn(&mut Fixture));

fn try_all(cases: &[Case], start: fn() -> Fixture, asked: fn(&Fixture) -> (Vec<&'static str>, String)) {
    for (names, words, harm) in cases {
        let mut seen = start();
        harm(&mut seen);
        let (closed, said) = asked(&seen);
        assert!(closed == *names && said.contains(words), "{names:?}, {words:?}: {closed:?}, {said}");
    }
}

#[test]
fn each_gate_closes_for_its_own_reason() {
    let cases: &[Case] = &[
        (&[], "", |_| {}),
        (&["replication-in-sync"], "SyncSource", |s| {
            s.report.drbd_is("node1", "cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----")
        }),
        (&["one-active"], "address: node1 and node2", |s| s.report.node_mut("node2").vip_present = Some(true)),
        (&["one-active"], "Primary: nobody", |s| {
            s.report.drbd_is("node1", "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----")
        }),
        (&["standby-ready"], "neither the peer", |s| {
            let agent = s.report.agent_mut("node2");
            (agent.healthy, agent.note) = (false, "neither the peer nor a majority of the witnesses can be reached".to_owned());
            agent.unhealthy_reason = Some(agent_status::UnhealthyReason::NoQuorum);
        }),
        (&["standby-ready"], "node2 could not take over: there is no user mfs", |s| {
            s.report.agent_mut("node2").lacks.extend(Lack::read("account there is no user mfs", &Default::default()));
        }),
        (&["standby-ready"], "its firewall blocks 9421/tcp, that of node1 does not", |s| s.report.shut_out_clients("node2")),
        (&["takeover-runs"], "keepalived.service on node2", |s| {
            s.world.facts("node2").units.0.remove(at::KEEPALIVED_UNIT);
        }),
        (&["takeover-runs"], "the takeover on node1 is paused for another 90 s (patching)", |s| {
            s.world.facts("node1").takeover.hold = Some(Pause { left: 90, why: "patching".to_owned(), by: String::new() });
        }),
        (&["standby-clean"], "metadata.mfs", |s| {
            s.world.facts("node2").mounts.listed.insert("/data/drbd".to_owned(), vec!["metadata.mfs".to_owned()]);
        }),
        (&["same-configuration"], "/etc/mfs/mfsmaster.cfg", |s| s.world.file("node2", "/etc/mfs/mfsmaster.cfg", "AUTH_CODE = y\n", 0o640)),
        // The standby was away when `vip` changed.
        (&["same-configuration"], "/etc/mfs-ha.conf", |s| {
            s.world.file("node1", at::HA_CONF, "VIP=172.16.0.47\n", 0o600);
            s.world.file("node2", at::HA_CONF, "VIP=172.16.0.46\n", 0o600);
        }),
        (&["configuration-tried"], "node2: mfsmaster would not start: no exports defined !!!", |s| {
            let refused = vec!["mfsmaster would not start: no exports defined !!!".to_owned()];
            s.world.facts("node2").takeover.tried = Some(Tried { untried: None, refused });
        }),
        (&["volume-space"], "199.0 MiB free", |s| {
            s.world.facts("node1").system.free.insert("/data/drbd".to_owned(), 199 << 20);
        }),
        (&["volume-space"], "the volume is full: 20 of 505 MiB free, no reserve", |s| {
            s.world.facts("node1").takeover.space = Space::parse("full 20 505 0");
        }),
        (&["volume-space"], "not known", |s| {
            s.world.facts("node1").system.free.clear();
        }),
        (&["metadata-stored"], "storing failed", |s| s.report.master_report_mut().info.last_store_status = StoreStatus::Checksum),
        (&["chunkservers-connected"], "node4", |s| s.report.master_report_mut().chunkservers[1].connected = false),
        (&["metaloggers-current"], "node2 is not connected", |s| {
            s.report.master_report_mut().metaloggers.pop();
        }),
        (&["metaloggers-current"], "another file system", |s| {
            s.world.facts("node2").moosefs.metalogger.headers.insert("metadata_ml.mfs.back".to_owned(), saved(7));
        }),
        (&["metaloggers-current"], "no full copy", |s| s.world.facts("node1").moosefs.metalogger.headers.clear()),
    ];
    try_all(cases, Fixture::healthy, Fixture::closed);
}

/// That takes a quarter of each hour with hundreds of millions of files.
#[test]
fn metadata_that_is_being_stored_does_not_hinder_a_move() {
    let mut seen = Fixture::healthy();
    let facts = seen.world.facts("node1");
    facts.system.free.insert("/data/drbd".to_owned(), 150 << 20);
    facts.moosefs.data.files.insert("metadata.mfs.back.tmp".to_owned(), MetaFile { size: 60 << 20, ..MetaFile::default() });
    assert_eq!(seen.closed(), (Vec::new(), String::new()));
    seen.world.facts("node1").moosefs.data.files.remove("metadata.mfs.back.tmp");
    let answer = seen.gate("volume-space");
    assert!(!answer.passed && answer.fix.contains("/data/drbd/.mfsctl-restore/RUN and /data/drbd/.mfs-ha/TIME"), "{}", answer.fix);
}

/// An update of the system goes from the standby to the other master by a move.
#[test]
fn masters_may_differ_as_long_as_each_can_take_over() {
    let seen = |one: [&str; 2], two: [&str; 2]| {
        let mut seen = Fixture::healthy();
        for (node, [moosefs, keepalived]) in [("node1", one), ("node2", two)] {
            seen.world.installed(node, "moosefs-master", moosefs);
            seen.world.installed(node, "keepalived", keepalived);
        }
        seen
    };
    let (old, patched, four) = (["3.0.117-1", "1:2.2.7-1"], ["3.0.118-1", "1:2.2.7-1+b2"], ["4.57.6-1", "1:2.3.3-1"]);
    assert_eq!(seen(old, patched).closed().0, Vec::<&str>::new());
    assert_eq!(seen(patched, old).closed().0, Vec::<&str>::new());
    assert_eq!(seen(old, four).closed().0, ["same-versions"], "there is no way back: only where a person accepts that");
    assert_eq!(seen(four, old).closed().0, ["same-versions"]);
    assert!(can_take_over(&seen(old, four).context()) && !can_take_over(&seen(four, old).context()), "nobody can accept that");
    assert!(!can_take_over(&Fixture::healthy().context()), "without a version nothing is known");
    let fix = seen(old, four).gate("same-versions").fix;
    assert!(fix.starts_with("`mfsctl upgrade masters --to 4.57.6` moves") && fix.contains("node1 too: it cannot read what node2"), "{fix}");
    let fix = seen(four, old).gate("same-versions").fix;
    assert!(fix.starts_with("`mfsctl upgrade masters --to 4.57.6` upgrades node2 first"), "{fix}");
}

/// An update of the night has replaced both packages, and the old mfsmaster runs on.
#[test]
fn a_move_to_a_release_without_a_way_back_is_for_a_person_to_accept() {
    let mut seen = Fixture::healthy();
    let mut installed = |one: &str, two: &str| {
        seen.world.installed("node1", "moosefs-master", one);
        seen.world.installed("node2", "moosefs-master", two);
        seen.closed().0
    };
    assert_eq!(installed("3.0.118-1", "3.0.118-1"), Vec::<&str>::new());
    assert_eq!(installed("4.57.6-1", "4.59.2-1"), ["same-versions"]);
    assert_eq!(installed("4.57.6-1", "4.57.6-1"), ["same-versions"]);
    assert!(can_take_over(&seen.context()));
    let restart = no_way_back(&seen.context(), seen.context().from);
    assert!(restart.is_some_and(|answer| answer.measured == "MooseFS 3.0.117 runs, node1 would start 4.57.6"));
    // Masters that were built by hand may have run so for years, and could not be upgraded before they are adopted.
    let adoption = crate::playbook::embedded("adopt").unwrap().gates;
    assert_eq!(closed(ask(&adoption, &seen.context())).0, Vec::<&str>::new());
    let fix = seen.gate("same-versions").fix;
    assert!(fix.starts_with("`mfsctl upgrade masters --to 4.57.6` backs up") && fix.contains("MooseFS 3.0.117 cannot read"), "{fix}");
    seen.report.master_report_mut().version = crate::protocol::Version::new(4, 57, 6);
    assert_eq!(seen.closed().0, Vec::<&str>::new(), "it runs already");
}

#[test]
fn a_master_that_is_a_chunkserver_too_has_disks_of_its_own() {
    let mut seen = Fixture::healthy();
    seen.world.node("node2").roles.insert(crate::inventory::model::Role::Chunkserver);
    for node in ["node1", "node2"] {
        seen.world.file(node, "/etc/mfs/mfshdd.cfg", &format!("# mfshdd.cfg of {node}\n/mnt/mfs1\n"), 0o640);
    }
    assert_eq!(seen.closed(), (Vec::new(), String::new()));
}

#[test]
fn a_secret_that_other_resources_have_on_one_master_is_no_difference() {
    let mut seen = Fixture::healthy();
    let common = |more: &str| format!("common {{\n    net {{\n        protocol C;\n{more}    }}\n}}\n");
    seen.world.file("node1", at::DRBD_COMMON, &common("        # For others.\n        shared-secret \"theirs\";\n"), 0o600);
    seen.world.file("node2", at::DRBD_COMMON, &common(""), 0o644);
    assert_eq!(seen.closed(), (Vec::new(), String::new()));
    seen.world.file("node2", at::DRBD_COMMON, &common("        timeout 30;\n"), 0o644);
    assert_eq!(seen.closed().0, ["same-configuration"]);
}

/// `provision` renews one master after the other; the one that is renewed may be needed before its end.
#[test]
fn the_takeovers_script_may_be_of_another_version_but_not_changed() {
    let mut seen = Fixture::healthy();
    let present = "#!/bin/sh\n# Generation of these scripts: 7\n";
    seen.world.file("node1", at::HA_SCRIPT, "#!/bin/sh\n", 0o755);
    seen.world.file("node2", at::HA_SCRIPT, present, 0o755);
    assert_eq!(seen.closed(), (Vec::new(), String::new()));
    seen.world.file("node1", at::HA_SCRIPT, &format!("{present}exit\n"), 0o755);
    assert_eq!(seen.closed().0, ["same-configuration"]);
}

/// On the way from DRBD 8.4 to 9 the service moves once between them.
#[test]
fn the_resource_has_another_file_for_another_drbd() {
    let mut seen = Fixture::healthy();
    let path = at::drbd_resource(&seen.world.cluster);
    seen.world.file("node1", &path, "resource mfs {\n}\n", 0o600);
    seen.world.file("node2", &path, "resource mfs {\n    options {\n        auto-promote no;\n    }\n}\n", 0o600);
    for (version, closed) in [("8.4.11", vec!["same-configuration"]), ("9.2.8", vec![])] {
        seen.world.facts("node1").drbd.status.version = Some("8.4.11".to_owned());
        seen.world.facts("node2").drbd.status.version = Some(version.to_owned());
        assert_eq!(seen.closed().0, closed, "{version}");
    }
}

#[test]
fn a_changed_virtual_address_is_told_with_its_cure() {
    let mut seen = Fixture::healthy();
    let active = seen.report.node_mut("node1");
    active.vip_present = Some(false);
    active.local.as_mut().unwrap().earlier_addresses = vec![std::net::Ipv4Addr::new(172, 16, 0, 46)];
    let fix = seen.gate("one-active").fix;
    assert!(fix.starts_with("172.16.0.46 is still in use") && fix.contains("run `mfsctl provision`"), "{fix}");
}

#[test]
fn what_is_not_known_closes_gates_instead_of_passing() {
    let mut seen = Fixture::healthy();
    seen.report.master = MasterAnswer::silent("connection refused");
    let (closed, said) = seen.closed();
    assert_eq!(closed, ["master-answers", "metadata-stored", "chunkservers-connected", "metaloggers-current"], "{said}");
    let mut seen = Fixture::healthy();
    seen.report.lose("node2");
    seen.world.state.insert("node2".to_owned(), Err("no route to host".to_owned()));
    let (closed, said) = seen.closed();
    for gate in
        ["one-active", "standby-ready", "replication-in-sync", "takeover-runs", "standby-clean", "same-versions", "same-configuration"]
    {
        assert!(closed.contains(&gate), "{gate}: {said}");
    }
}

#[test]
fn each_check_fails_for_its_own_reason() {
    let cases: &[Case] = &[
        (&[], "", |_| {}),
        (&["target-is-active", "old-master-inactive", "metadata-id-same"], "", |s| *s = Fixture::healthy()),
        (&["old-master-inactive"], "still: mounted", |s| s.report.node_mut("node1").volume_mounted = Some(true)),
        (&["target-is-active"], "not: address", |s| s.report.node_mut("node2").vip_present = Some(false)),
        (&["metadata-id-same"], "0000000000000007", |s| {
            s.world.facts("node2").moosefs.data.headers.insert("metadata.mfs.back".to_owned(), saved(7));
        }),
        (&["metadata-version-not-lower"], "10412", |s| s.report.master_report_mut().info.metadata_version = 10_412),
        (&["chunkservers-back"], "node3", |s| s.report.master_report_mut().chunkservers[0].connected = false),
        (&["sessions-back"], "/mnt/mfs on node7", |s| s.report.master_report_mut().sessions[1].connections = 0),
        (&["chunks-not-worse"], "5 missing", |s| s.report.master_report_mut().chunks.all.missing = 5),
        (&["replication-in-sync-again"], "WFConnection", |s| {
            s.report.drbd_is("node2", "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----")
        }),
    ];
    try_all(cases, Fixture::moved, Fixture::failed);
}

/// "Another file system" is what makes people stop everything: it is said only when it was seen.
#[test]
fn an_id_that_could_not_be_read_is_no_other_file_system() {
    let mut now = Fixture::moved();
    now.world.facts("node2").moosefs.data.headers.clear();
    assert!(!now.check("metadata-id-same").fix.contains("another file system"));
    now.world.facts("node2").moosefs.data.headers.insert("metadata.mfs.back".to_owned(), saved(7));
    assert!(now.check("metadata-id-same").fix.starts_with("STOP: this is another file system"));
}

#[test]
fn older_metadata_is_advised_only_when_every_chunkserver_is_there() {
    let mut now = Fixture::healthy();
    now.report.master_report_mut().chunks.all.missing = 5;
    let fix = |now: &Fixture| now.check("no-chunk-missing").fix;
    assert!(fix(&now).contains("an older copy of the metadata"));
    now.report.master_report_mut().chunkservers[0].connected = false;
    assert!(fix(&now).starts_with("bring node3 back"), "{}", fix(&now));
}

#[test]
fn a_stopped_master_must_have_stored_all_it_told() {
    let said = |stored: Option<&str>| {
        let mut now = Fixture::healthy();
        now.world.facts("node1").takeover.stored = stored.map(str::to_owned);
        closed(vec![now.check("metadata-stored-whole")]).1
    };
    let whole = format!("whole 10413 {ID:016x}");
    assert_eq!(said(Some(&whole)), "");
    assert_eq!(said(Some(&whole.replace("10413", "10500"))), "", "a later version is what the last changes made");
    assert!(said(Some(&whole.replace("10413", "10412"))).contains("10412"));
    assert!(said(Some(&whole.replace("5b0e", "6b0e"))).contains("6B0E"), "another file system");
    assert!(said(Some("torn metadata.mfs is missing or incomplete")).contains("metadata.mfs is missing or incomplete"));
    assert!(said(None).contains("not known"));
}
