use std::net::Ipv4Addr;

use super::local::Local;
use super::testing::{chunkserver, disk, drbd, healthy, saved};
use super::*;
use crate::fact::drbd::Backing;
use crate::fact::ha_report::{Lack, Pause, Space, SpaceState};
use crate::fact::identity::Identity;
use crate::fact::moosefs;
use crate::fact::mount::Mounted;
use crate::fact::takeover::CorruptionRecord;
use crate::inventory::layout::alerts::PATH_UNIT;
use crate::inventory::layout::moosefs::{CHUNKSERVER_CFG, EXPORTS_CFG, HDD_CFG, MASTER_CFG, RESTORE_UNDER_WAY};
use crate::inventory::layout::takeover::{HA_CONF, WITNESS_SOCKET};
use crate::protocol::{ChunkLoop, Chunkserver, Disk, DiskError, Load, Maintenance, MasterReport, Reads, Version};

/// States of DRBD that several cases have.
const ALONE: &str = "cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----";
const ALONE_STANDBY: &str = "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----";
const DISKLESS: &str = "cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----";
const RESTING: &str = "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----";

/// What is not ok, one line each: severity, subject, rule.
fn faults(report: &ClusterReport) -> Vec<String> {
    judge(report).iter().filter(|f| f.severity > Severity::Ok).map(|f| format!("{} {} {}", f.severity.word(), f.subject, f.rule)).collect()
}

#[test]
fn the_reference_cluster_is_healthy_by_every_rule() {
    let report = healthy();
    let findings = judge(&report);
    assert_eq!(faults(&report), Vec::<String>::new());
    assert!(is_healthy(&findings));
    for (rule, _) in RULES.iter().filter(|(rule, _)| *rule != "chunkserver-maintenance") {
        assert!(findings.iter().any(|f| f.rule == *rule), "{rule} says nothing");
    }
    assert!(RULES.iter().all(|(rule, _)| RULES.iter().filter(|(other, _)| other == rule).count() == 1), "a name stands twice");
}

/// A fault, what the rules must say of it, and the cluster that has it.
type Case = (&'static str, Vec<&'static str>, ClusterReport);

fn case<R>(name: &'static str, expected: &[&'static str], change: impl FnOnce(&mut ClusterReport) -> R) -> Case {
    let mut report = healthy();
    change(&mut report);
    (name, expected.to_vec(), report)
}

fn pair_cases() -> Vec<Case> {
    vec![
        case("a chunkserver's node is gone", &["warning node4 node-reachable"], |r| r.lose("node4")),
        case(
            "the standby is gone",
            &["critical node2 node-reachable", "warning node1 drbd-connection", "warning node2 metalogger-connected"],
            |r| {
                r.lose("node2");
                r.master_report_mut().metaloggers.remove(1);
                r.drbd_is("node1", "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----");
            },
        ),
        case(
            "the active cannot be asked",
            &["critical node1 node-reachable", "warning cluster drbd-primary", "warning cluster vip-holder"],
            |r| r.lose("node1"),
        ),
        case("only the standby remembers corruption of the volume", &["critical cluster volume-corruption"], |r| {
            let record = CorruptionRecord::parse("1795342933 node2 XFS (drbd0): Unmount and run xfs_repair");
            r.facts_mut("node2").takeover.corruption = Some(record);
        }),
        case("the active master cannot read a state file", &["critical node1 takeover-agent"], |r| {
            r.facts_mut("node1").takeover.state_error = Some("cannot read /var/lib/mfs-ha/older".to_owned());
        }),
        case("hostname", &["critical node2 hostname"], |r| r.node_mut("node2").uname = Some("localhost".to_owned())),
        case("clock", &["warning node7 clock"], |r| r.node_mut("node7").clock_offset_ms = Some(-2500)),
        case("the operator's clock is wrong, the nodes agree", &[], |r| {
            for node in &mut r.nodes {
                node.clock_offset_ms = node.clock_offset_ms.map(|o| o + 3_600_000);
            }
        }),
        case(
            "nobody holds the address",
            &["critical cluster vip-holder", "critical node1 master-and-vip", "warning node1 metalogger-connected"],
            |r| r.node_mut("node1").vip_present = Some(false),
        ),
        case(
            "both hold the address",
            &["critical cluster vip-holder", "critical node2 vip-on-primary", "critical node2 master-and-vip"],
            |r| r.node_mut("node2").vip_present = Some(true),
        ),
        case(
            "split brain",
            &[
                "critical cluster drbd-primary",
                "critical node1 drbd-connection",
                "critical node2 drbd-connection",
                "critical node2 volume-mounted",
                "critical node2 master-running",
            ],
            |r| both(r, ALONE),
        ),
        case(
            "neither is primary",
            &[
                "critical cluster drbd-primary",
                "critical node1 volume-mounted",
                "critical node1 vip-on-primary",
                "critical node1 master-running",
            ],
            |r| both(r, RESTING),
        ),
        case("a resync runs", &["warning node1 drbd-connection", "warning node2 drbd-connection", "warning node2 drbd-disk"], |r| {
            r.drbd_is("node1", "cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----");
            r.drbd_is("node2", "cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----");
        }),
        case("the active lost its disk", &["critical node1 drbd-disk"], |r| r.drbd_is("node1", DISKLESS)),
        case("verification found a difference", &["warning node1 drbd-disk"], |r| {
            r.node_mut("node1").drbd.as_mut().unwrap().out_of_sync_kib = 8;
        }),
        case("a verification that still runs", &[], |r| {
            let mut running = drbd("cs:VerifyS ro:Primary/Secondary ds:UpToDate/UpToDate C r-----");
            running.out_of_sync_kib = 8;
            r.node_mut("node1").drbd = Some(running);
        }),
        case("no resource", &["critical node2 drbd-connection"], |r| r.node_mut("node2").drbd = None),
        // What else would be advised ends the service: to demote the node, or to unmount the volume.
        case("DRBD does not answer on the active master", &["warning node1 drbd-connection"], |r| r.node_mut("node1").drbd = None),
        case("frozen", &["critical node1 drbd-io"], |r| {
            r.drbd_is("node1", "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C s-----")
        }),
        case("no quorum", &["critical node1 drbd-io"], |r| r.node_mut("node1").drbd.as_mut().unwrap().quorum = Some(false)),
        case("something is mounted on the standby", &["critical node2 volume-mounted"], |r| {
            r.node_mut("node2").volume_mounted = Some(true)
        }),
        case("the volume is not mounted", &["critical node1 volume-mounted"], |r| r.node_mut("node1").volume_mounted = Some(false)),
        case("a master runs on the standby", &["critical node2 master-running"], |r| r.node_mut("node2").master_running = Some(true)),
        case("the master starts at boot", &["warning node2 master-at-boot"], |r| r.node_mut("node2").master_enabled = Some(true)),
        case("an agent's fault", &["warning node2 takeover-agent"], |r| r.agent_mut("node2").healthy = false),
        case("a planned switchover has begun", &["notice node1 takeover-agent"], |r| {
            says(r.agent_mut("node1"), "NOT healthy: planned switchover to node2 (mfsctl), requested role fault")
        }),
        case("a volume nearly full", &["warning node1 volume-space"], |r| space_is(r, SpaceState::Low)),
        case("a full volume", &["critical node1 volume-space"], |r| space_is(r, SpaceState::Full)),
        case("a volume without room for the next metadata", &["critical node1 volume-space"], next_metadata_finds_no_room),
        case("two witnesses", &["warning cluster witnesses"], |r| r.witnesses = 2),
    ]
}

/// Has DRBD in the same state on both masters.
fn both(report: &mut ClusterReport, words: &str) {
    ["node1", "node2"].iter().for_each(|node| report.drbd_is(node, words));
}

/// Has an agent say this of its master.
fn says(agent: &mut AgentView, note: &str) {
    (agent.healthy, agent.note) = (note.starts_with("healthy"), note.to_owned());
    agent.unhealthy_reason = note.strip_prefix("NOT healthy: ").map(|why| agent_status::MessageCodes::default().classify(why));
    agent.holds_votes = note.ends_with(", holds the votes");
}

/// Has a package installed on a node.
fn has(report: &mut ClusterReport, node: &str, package: &str, version: &str) {
    own(report, node).installed.insert(format!("moosefs-{package}"), version.to_owned());
}

/// Packages of the active master and of the standby.
fn masters_have(report: &mut ClusterReport, active: &str, standby: &str) {
    has(report, "node1", "master", active);
    has(report, "node2", "master", standby);
}

fn space_is(report: &mut ClusterReport, state: SpaceState) {
    let space = Space { state, free_mib: 12, total_mib: 505, reserve_mib: 0, needed_mib: None };
    report.agent_mut("node1").space = Some(space);
}

fn next_metadata_finds_no_room(report: &mut ClusterReport) {
    space_is(report, SpaceState::Low);
    report.agent_mut("node1").space.as_mut().unwrap().needed_mib = Some(20);
}

fn own<'a>(report: &'a mut ClusterReport, node: &str) -> &'a mut Local {
    report.node_mut(node).local.as_mut().unwrap()
}

/// Has a chunkserver look for the master by its name, with that /etc/hosts.
fn hosts(report: &mut ClusterReport, node: &str, text: &str) {
    report.file(node, CHUNKSERVER_CFG, "MASTER_HOST = mfsmaster\n");
    report.file(node, "/etc/hosts", text);
}

/// Has the same file on the active master and on the standby.
fn on_masters(report: &mut ClusterReport, path: &str, active: &str, standby: &str) {
    report.file("node1", path, active);
    report.file("node2", path, standby);
}

fn local_cases() -> Vec<Case> {
    let words = |list: &[&str]| list.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>();
    vec![
        case("stale metadata", &["critical node2 under-the-volume"], |r| {
            let local = own(r, "node2");
            (local.stale_metadata, local.under_mount_point) = (words(&["metadata.mfs"]), words(&["mfs"]));
        }),
        case("something under the mount point", &["warning node2 under-the-volume"], |r| own(r, "node2").under_mount_point = words(&["x"])),
        case("the packages' template", &["warning node1 under-the-volume"], |r| own(r, "node1").template = true),
        case("metadata elsewhere", &["notice node1 under-the-volume"], |r| {
            own(r, "node1").elsewhere = words(&["/var/lib/mfs/metadata.mfs"])
        }),
        case("sizes", &["warning cluster volume-sizes"], |r| own(r, "node2").volume_bytes = Some(4 << 30)),
        case("another secret", &["critical node2 settings"], |r| own(r, "node2").drbd_secret_matches = Some(false)),
        case("changes are not synced", &["critical node1 settings"], |r| own(r, "node1").changelog_mode = Some("0".to_owned())),
        case("changes that the version cannot sync", &["notice node1 settings"], |r| {
            own(r, "node1").unsynced = Some("MooseFS 3.0.97 cannot flush".to_owned());
        }),
        case("changelogs that grow without end", &["warning node1 settings"], |r| {
            own(r, "node1").never_rotates = Some("4.57.0".to_owned());
        }),
        case("a standby with other exports", &["warning node2 settings"], |r| on_masters(r, EXPORTS_CFG, "* / rw\n", "* / ro\n")),
        case("a standby with other settings", &["warning node2 settings"], |r| on_masters(r, MASTER_CFG, "AUTH_CODE = x", "AUTH_CODE = y")),
        case("a standby that would bring an earlier virtual address", &["warning node2 settings"], |r| {
            on_masters(r, HA_CONF, "VIP=172.16.0.47\n", "VIP=172.16.0.46\n");
        }),
        case("one that would bring both: the change was cut off", &[], |r| {
            r.file("node2", HA_CONF, "VIP=172.16.0.46\nNEXT_VIP=172.16.0.47/24")
        }),
        case("an inventory with an earlier virtual address", &[], |r| on_masters(r, HA_CONF, "VIP=172.16.0.48\n", "VIP=172.16.0.48\n")),
        case("a standby that nobody could reach", &["warning node2 settings"], |r| r.shut_out_clients("node2")),
        case("firewalls with rules made by hand", &[], |r| ["node1", "node2"].map(|node| r.shut_out_clients(node))),
        case("a standby too small", &["warning node2 settings"], |r| r.facts_mut("node2").system.memory = 100 << 20),
        case("a standby's metalogger of another cluster", &["warning node2 settings"], |r| {
            mounted(r, "node1", "/dev/drbd0", "/data/drbd", "xfs");
            r.facts_mut("node1").moosefs.data.headers.insert("metadata.mfs.back".into(), saved(7));
            r.facts_mut("node2").moosefs.metalogger.headers.insert("metadata_ml.mfs.back".into(), saved(8));
        }),
        case("no exports", &["critical node1 settings"], |r| own(r, "node1").exports_missing = true),
        case("another AUTH_CODE, refused", &["critical node4 settings", "critical node4 chunkserver-connected"], |r| {
            own(r, "node4").auth_matches = Some(false);
            r.master_report_mut().chunkservers[1].connected = false;
            r.master_report_mut().chunkservers[1].version = None;
        }),
        case("a change of the AUTH_CODE was interrupted", &["warning node2 settings"], |r| {
            r.file("node2", MASTER_CFG, "# AUTH_CODE = x\n")
        }),
        case("another AUTH_CODE, not read yet", &["warning node4 settings"], |r| own(r, "node4").auth_matches = Some(false)),
        case("another master", &["warning node4 settings"], |r| {
            own(r, "node4").master_hosts.insert("/etc/mfs/mfschunkserver.cfg".to_owned(), "node1".to_owned());
        }),
        case("no directory named", &["critical node3 chunk-disks"], |r| own(r, "node3").directories = Some(0)),
        case("a disk is not mounted", &["critical node3 chunk-disks"], |r| own(r, "node3").unmounted_disks = words(&["/mnt/mfs1"])),
        case("a full system disk", &["critical node6 node-space"], |r| own(r, "node6").free.insert("/".to_owned(), 0)),
        case("a system disk nearly full", &["warning node6 node-space"], |r| own(r, "node6").free.insert("/var".to_owned(), 100 << 20)),
        case("a full /run", &["critical node1 node-space"], |r| own(r, "node1").free.insert("/run".to_owned(), 0)),
        case("a /run nearly full", &["warning node2 node-space"], |r| own(r, "node2").free.insert("/run".to_owned(), 2 << 20)),
        case("a /run as small as it is", &[], |r| own(r, "node1").free.insert("/run".to_owned(), 40 << 20)),
        case("a system disk that became read-only", &["critical node1 node-space"], |r| own(r, "node1").read_only = words(&["/"])),
        case("a master whose memory is nearly used up", &["warning node1 node-space"], |r| r.facts_mut("node1").system.memory = 220 << 20),
        case("a client with as little", &[], |r| r.facts_mut("node6").system.memory = 220 << 20),
        case("a readable secret", &["warning node1 secret-files"], |r| own(r, "node1").readable_secrets = words(&["/etc/mfs-ha.conf"])),
        case("a password in fstab", &["warning node6 secret-files"], |r| own(r, "node6").fstab_passwords = vec![7]),
        case("not at boot", &["warning node1 boot"], |r| own(r, "node1").not_at_boot = words(&["keepalived.service"])),
        case("/etc/hosts was rewritten", &["critical node3 settings", "notice node4 settings"], |r| {
            hosts(r, "node3", "10.0.0.1 a MFSmaster # old\n");
            hosts(r, "node4", "127.0.0.1 localhost\n#172.16.0.47 mfsmaster\n");
        }),
        case("/etc/hosts names the master, or need not", &[], |r| {
            hosts(r, "node3", "127.0.0.1 localhost\n172.16.0.47 mfsmaster\n");
            hosts(r, "node4", "127.0.0.1 localhost\n");
            r.file("node4", CHUNKSERVER_CFG, "MASTER_HOST = 172.16.0.47\n");
        }),
        case("the worker was stopped", &["warning node1 takeover-agent"], |r| own(r, "node1").stopped_units = words(&["mfs-ha.service"])),
        case("a witness without its vote service; node5 has none yet, node6 is no witness", &["warning node3 witnesses"], |r| {
            [("node3", "failed"), ("node4", "active"), ("node6", "inactive")].map(|(node, active)| r.unit(node, WITNESS_SOCKET, active))
        }),
        case("a restore that is not finished", &["warning node2 metalogger-connected"], restores),
        case("a kernel without DRBD", &["warning node2 boot"], |r| _ = new_kernel(r)),
        case("DRBD 9 beside a running 8.4", &["warning node2 boot"], |r| {
            let drbd = &mut r.facts_mut("node2").drbd;
            (drbd.status.version, drbd.available) = (Some("8.4.11".to_owned()), Some("9.2.16".to_owned()));
        }),
        case("units not read", &["notice node1 boot"], |r| own(r, "node1").stale_units = words(&["keepalived.service"])),
        case("work begun", &["notice node1 boot"], |r| own(r, "node1").pending.extend(words(&["drbd:adjust"]))),
        case("a temporary file", &["notice node1 boot"], |r| own(r, "node1").leftovers.extend(words(&["/etc/mfs/.mfsctl.aB3xYz"]))),
        case("old scripts", &["warning node3 scripts"], |r| own(r, "node3").old_scripts = words(&["/usr/local/sbin/mfs-witness"])),
        case("scripts of a newer mfsctl", &["warning node3 scripts"], |r| {
            own(r, "node3").newer_scripts = words(&["/usr/local/sbin/mfs-witness"]);
        }),
        case("masters of two versions", &["warning cluster packages"], |r| masters_have(r, "3.0.117-1", "3.0.116-1")),
        case("the same version as two systems have it", &[], |r| {
            masters_have(r, "3.0.117-1", "3.0.117-1build2");
            own(r, "node2").drbd_version = Some("8.4.11-1".to_owned());
        }),
        case("two modules", &["warning cluster packages"], |r| own(r, "node2").drbd_version = Some("9.2.16".to_owned())),
        case("an old process", &["warning node3 packages"], |r| has(r, "node3", "chunkserver", "3.0.118-1")),
    ]
}

fn mounted(report: &mut ClusterReport, node: &str, source: &str, target: &str, fs: &str) {
    let mounted = Mounted { source: source.into(), target: target.into(), fs: fs.into(), options: Vec::new() };
    report.facts_mut(node).mounts.mounted.push(mounted);
}

fn restores(report: &mut ClusterReport) {
    report.file("node2", RESTORE_UNDER_WAY, "20261222T061200\n");
}

/// The standby's next kernel has no module of DRBD; gives its facts.
fn new_kernel(report: &mut ClusterReport) -> &mut crate::fact::HostFacts {
    let facts = report.facts_mut("node2");
    (facts.system.os.id, facts.drbd.next_without) = ("debian".to_owned(), Some("6.1.0-40-amd64".to_owned()));
    facts
}

/// What is told under that id.
fn finding(report: &ClusterReport, id: &str) -> Finding {
    judge(report).into_iter().find(|f| f.id == Some(id)).unwrap()
}

/// What keeps a chunkserver away then is something else.
#[test]
fn findings_name_the_ports_of_the_inventory() {
    let mut report = healthy();
    for (key, port) in [("MATOCL_LISTEN_PORT", "9521"), ("MATOML_LISTEN_PORT", "9519")] {
        report.inventory.moosefs.master.insert(key.to_owned(), port.to_owned());
    }
    report.inventory.nodes.iter_mut().flat_map(|node| &mut node.mounts).for_each(|mount| mount.port = 9621);
    report.master_report_mut().metaloggers.pop();
    report.master_report_mut().sessions.remove(0);
    let findings = format!("{:?}", judge(&report));
    for expected in ["an answer on port 9521", "on port 9519; if it hangs", "on port 9621, run"] {
        assert!(findings.contains(expected), "{expected}: {findings}");
    }
}

#[test]
fn a_master_that_asks_for_no_auth_code_refuses_none() {
    let mut report = healthy();
    own(&mut report, "node4").auth_matches = Some(false);
    report.master_report_mut().chunkservers[1].connected = false;
    assert_eq!(finding(&report, "auth-code-differs").subject, "node4");
    report.master_report_mut().version = Version::new(3, 0, 64);
    assert!(finding(&report, "auth-code-unread").message.contains("from MooseFS 3.0.65 on"));
    assert!(!judge(&report).iter().any(|f| f.id == Some("auth-code-differs")));
}

/// The first disk of a chunkserver's node.
fn disk_of<'a>(report: &'a mut ClusterReport, node: &str) -> &'a mut Disk {
    &mut report.node_mut(node).disks.as_mut().unwrap()[0]
}

type Harm = fn(&mut ClusterReport);

/// What to do depends on what else is so: an id, what its fix says, and what it does not say.
#[test]
fn advice_fits_the_circumstances() {
    fn under_goal(report: &mut ClusterReport) -> &mut MasterReport {
        let told = report.master_report_mut();
        told.chunks.all.undergoal = 9;
        told.chunks.table[3][2] = 9;
        told
    }
    fn made(copied: u64, report: &mut ClusterReport) {
        let work = ChunkLoop { started: Some(1), ended: Some(2), copied, moved: 0, deleted: 0, left_undone: None };
        under_goal(report).further.chunk_loop = Some(work);
    }
    fn unused_disk(report: &mut ClusterReport) {
        report.node_mut("node3").disks_wanted.push("/mnt/mfs2".to_owned());
        report.file("node3", HDD_CFG, "/mnt/mfs1\n/mnt/mfs2\n");
    }
    fn moves(report: &mut ClusterReport) {
        let earlier = Ipv4Addr::new(172, 16, 0, 46);
        report.node_mut("node1").vip_present = Some(false);
        own(report, "node1").earlier_addresses = vec![earlier];
        hosts(report, "node3", "172.16.0.46 mfsmaster\n");
    }
    /// The active master is gone, and nobody serves; gives the agent of the other one.
    fn alone(report: &mut ClusterReport) -> &mut AgentView {
        report.lose("node1");
        report.master = MasterAnswer::silent("no route to host");
        report.agent_mut("node2")
    }
    /// The active master was restarted while the takeover is paused.
    fn nobody_active(report: &mut ClusterReport) {
        let node = report.node_mut("node1");
        (node.vip_present, node.volume_mounted, node.master_running) = (Some(false), Some(false), Some(false));
        both(report, RESTING);
        report.agent_mut("node2").hold = paused("new switch");
    }
    /// The master that served alone lost its disk, and the other one has older data.
    fn without_newest(report: &mut ClusterReport) {
        let node = report.node_mut("node1");
        node.drbd = Some(drbd("cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----"));
        node.agent.as_mut().unwrap().holds_votes = true;
        let note = "NOT healthy: fault: promotion failed: the witnesses name node1, which has no disk now: the data here may be older";
        says(report.agent_mut("node2"), note);
    }
    /// It booted without that disk.
    fn booted_without_newest(report: &mut ClusterReport) {
        let node = report.node_mut("node1");
        (node.drbd, node.volume_mounted, node.master_running) = (Some(drbd("cs:Unconfigured")), Some(false), Some(false));
        report.facts_mut("node1").takeover.newest = true;
    }
    fn paused(why: &str) -> Option<Pause> {
        Some(Pause { left: 3000, why: why.to_owned(), by: "ann@desk".to_owned() })
    }
    let cases: &[(&str, &str, &str, Harm)] = &[
        ("master-silent", "`mfsctl failover --force --dry-run`", "release", |r| _ = alone(r)),
        ("master-silent", "paused on node2, so nobody takes over: `mfsctl ha release`", "--force", |r| {
            alone(r).hold = paused("new switch")
        }),
        ("vip-nowhere", "paused on node2, so nobody takes over: `mfsctl ha release`", "logs", nobody_active),
        ("drbd-no-primary", "paused on node2, so nobody takes over: `mfsctl ha release`", "logs", nobody_active),
        ("master-silent", "run `mfsctl restore-meta` again", "release", |r| alone(r).hold = paused("restore-meta")),
        ("master-silent", "bring node1 back, or see what `mfsctl failover --force", "resolve", |r| alone(r).hold = paused("two-masters")),
        ("master-silent", "run `mfsctl start node2`", "--force", |r| says(alone(r), "NOT healthy: stopped on purpose since 2026")),
        ("drbd-no-primary", "run `mfsctl start node2`", "logs", |r| {
            nobody_active(r);
            let agent = r.agent_mut("node2");
            agent.hold = None;
            says(agent, "NOT healthy: stopped on purpose since 2026");
        }),
        ("master-silent", "it loads the metadata", "release", |r| {
            r.master = MasterAnswer::silent("refused");
            r.agent_mut("node1").hold = paused("new switch");
        }),
        ("drbd-secret-differs", "--only drbd`", "new ones", |r| own(r, "node2").drbd_secret_matches = Some(false)),
        // The advice would bring old secrets back.
        ("drbd-secret-differs", "get the inventory with the new ones", "NODE", |r| {
            ["node1", "node2"].iter().for_each(|node| own(r, node).drbd_secret_matches = Some(false));
        }),
        // The standby's system may have brought it another line than the inventory's, in which an upgrade without a version stays.
        ("master-packages-differ", "`mfsctl upgrade masters --to 4.57.6`", "3.0", |r| masters_have(r, "3.0.117-1", "4.57.6-1")),
        ("agent-unfit", "protocol 112", "NODE", |r| {
            says(r.agent_mut("node2"), "NOT healthy: fault: promotion failed: the peer stays primary")
        }),
        ("agent-unfit", "`mfsctl restore-meta --list`", "the reason", without_newest),
        // Its disk failed while the other one's went on, and that master is off.
        ("master-silent", "bring back the other master with its disk", "by itself", |r| {
            says(alone(r), "NOT healthy: the disk of node1 has newer data than this one")
        }),
        ("drbd-diskless", "even if the other master cannot take over", "is ready", |r| r.drbd_is("node1", DISKLESS)),
        // What is newest would be overwritten by the older data, also while the other master is about to be refused again.
        ("drbd-diskless", "`mfsctl restore-meta --list`", "provision", |r| {
            without_newest(r);
            says(r.agent_mut("node2"), "healthy");
        }),
        ("drbd-unconfigured", "`mfsctl restore-meta --list`", "provision", booted_without_newest),
        ("drbd-diskless", "`mfsctl restore-meta --list`", "provision", booted_without_newest),
        ("drbd-diskless", "`mfsctl restore-meta --list`", "provision", |r| {
            booted_without_newest(r);
            let takeover = &mut r.facts_mut("node1").takeover;
            (takeover.newest, takeover.holding) = (false, true);
        }),
        // Its disk is there.
        ("drbd-diskless", "`mfsctl provision --limit node1", "restore-meta", |r| {
            booted_without_newest(r);
            r.facts_mut("node1").drbd.backing = Backing::Drbd;
        }),
        ("drbd-next-boot", "before the master boots", "apt-get", |r| _ = new_kernel(r)),
        ("drbd-next-boot", "linux-modules-extra-6.1.0-40-amd64", "dkms", |r| new_kernel(r).system.os.id = "ubuntu".to_owned()),
        ("drbd-next-boot", "`apt-get install linux-headers-6.1.0-40-amd64 && dkms ", "extra", |r| {
            let facts = new_kernel(r);
            (facts.system.os.id, facts.drbd.status.version) = ("ubuntu".to_owned(), Some("9.2.8".to_owned()));
        }),
        ("drbd-down", "`mfsctl restore-meta --list`", "provision", |r| {
            booted_without_newest(r);
            r.node_mut("node1").drbd = None;
        }),
        // Its disk failed, and can still be read.
        ("drbd-down", "`mfsctl restore-meta --list`", "provision", |r| {
            without_newest(r);
            let node = r.node_mut("node1");
            (node.drbd, node.volume_mounted, node.master_running) = (None, Some(false), Some(false));
        }),
        ("drbd-down", "`mfsctl provision --limit node2 --only storage,drbd`", "restore-meta", |r| r.node_mut("node2").drbd = None),
        // The metadata were restored on the other one. Until both are in sync the votes of before are noted here.
        ("drbd-diskless", "`mfsctl provision --limit node1 --only storage,drbd`", "restore-meta", |r| {
            without_newest(r);
            says(r.agent_mut("node2"), "healthy, requested role master, holds the votes");
        }),
        ("agent-unfit", "`mfsctl provision --only witnesses`", "the reason", |r| {
            says(alone(r), "NOT healthy: neither the peer nor a majority of the witnesses can be reached")
        }),
        ("standby-unready", "`mfsctl provision --only witnesses`", "fix that", |r| {
            let why = "1 of 3 witnesses answer, no majority: without its peer it could not continue".to_owned();
            r.agent_mut("node2").lacks = vec![Lack::new("votes", why)];
        }),
        ("volume-full", "`mfsctl grow --size all`", "in sync", |r| space_is(r, SpaceState::Full)),
        ("volume-full", "do not stop or kill mfsmaster", "in sync", next_metadata_finds_no_room),
        ("volume-full", "delete old directories", "`mfsctl grow", |r| {
            space_is(r, SpaceState::Full);
            r.drbd_is("node1", "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----");
        }),
        ("disk-damaged", "replace the disk", "does not start", |r| disk_of(r, "node3").damaged = true),
        ("disk-damaged", "does not start", "its size", |r| {
            disk_of(r, "node3").damaged = true;
            r.inventory.nodes[2].disks.extend_from_within(..);
            r.facts_mut("node3").packages.installed.insert("moosefs-chunkserver".to_owned(), "3.0.97-1".to_owned());
        }),
        ("disk-damaged", "only its size changed: run `systemctl restart moosefs-chunkserver` there", "replace", |r| {
            let disk = disk_of(r, "node3");
            disk.damaged = true;
            let (path, size) = (disk.path.trim_end_matches('/').to_owned(), disk.total * 2);
            r.facts_mut("node3").moosefs.disks.entry(path).or_default().space = Some(moosefs::Space { total: size, available: 0 });
        }),
        ("disk-error", "clears the error", "endangered", |r| disk_of(r, "node3").last_error = Some(DiskError { chunk: 5, time: 1 })),
        // Another chunkserver is dead: the last copies would go, too.
        ("disk-error", "not while chunks are endangered", "NODE", |r| {
            r.master_report_mut().chunks.all.endangered = 4;
            disk_of(r, "node3").last_error = Some(DiskError { chunk: 5, time: 1 });
        }),
        ("old-process", "`mfsctl failover`", "upgrade", |r| masters_have(r, "3.0.118-1", "3.0.118-1")),
        // The standby would start with the old one, or there would be no way back and no backup.
        ("old-process", "`mfsctl upgrade masters --to 3.0.118`", "failover", |r| masters_have(r, "3.0.118-1", "3.0.117-1")),
        ("old-process", "`mfsctl upgrade masters --to 4.57.6`", "failover", |r| masters_have(r, "4.57.6-1", "4.57.6-1")),
        // Nothing keeps a takeover from doing the same.
        ("old-process", "after a crash 4.57.6 starts without that backup", "failover", |r| masters_have(r, "4.57.6-1", "4.57.6-1")),
        ("old-process", "`mfsctl upgrade all --to 3.0.118`", "restart", |r| has(r, "node3", "chunkserver", "3.0.118-1")),
        ("old-process", "`mfsctl upgrade chunkservers --to 4.57.6`", "first", |r| {
            r.master_report_mut().version = Version::new(4, 57, 6);
            has(r, "node3", "chunkserver", "4.57.6-1");
        }),
        ("old-process", "not while chunks are endangered", "NODE", |r| {
            r.master_report_mut().version = Version::new(3, 0, 118);
            r.master_report_mut().chunks.all.endangered = 4;
            has(r, "node3", "chunkserver", "3.0.118-1");
        }),
        ("disk-busy", "`mfsctl node remove node3` finishes", "mfsctl disk", |r| disk_of(r, "node3").marked_for_removal = true),
        ("disk-busy", "`mfsctl disk remove node3 /mnt/mfs1` finishes", "mfsctl node", |r| {
            disk_of(r, "node3").marked_for_removal = true;
            r.node_mut("node3").disks.as_mut().unwrap().push(disk("/mnt/mfs2/"));
        }),
        ("disk-unused", "`systemctl reload moosefs-chunkserver`", "delete", unused_disk),
        ("disk-unused", "restart the chunkserver: a reload may delete", "`systemctl reload", |r| {
            unused_disk(r);
            disk_of(r, "node3").damaged = true;
        }),
        ("hostname-differs", "`hostnamectl set-hostname node1`", "exchange", |r| r.node_mut("node1").uname = Some("node2".to_owned())),
        ("hostname-differs", "exchange the names of node1 and node2 in the inventory", "hostnamectl", |r| {
            r.node_mut("node1").uname = Some("node2".to_owned());
            r.node_mut("node2").uname = Some("node1".to_owned());
        }),
        ("volume-sizes-differ", "run `mfsctl grow --size 8GiB`", "docs", |r| own(r, "node2").volume_bytes = Some(4 << 30)),
        ("volume-sizes-differ", "see `mfsctl docs volumes differ`", "--size", |r| {
            own(r, "node2").volume_bytes = Some(4 << 30);
            r.drbd_is("node2", ALONE_STANDBY);
        }),
        ("metalogger-away", "run `mfsctl restore-meta` again", "provision", |r| {
            r.master_report_mut().metaloggers.pop();
            r.node_mut("node2").metalogger_running = Some(false);
            restores(r);
        }),
        // No command reaches a machine that is off.
        ("metalogger-away", "bring the node back", "provision", |r| {
            r.master_report_mut().metaloggers.pop();
            r.lose("node2");
        }),
        ("metalogger-behind", "run `mfsctl restore-meta` again", "systemctl", restores),
        ("takeover-hold", "run `mfsctl restore-meta` again", "ha release", |r| {
            r.agent_mut("node1").hold = paused("restore-meta");
        }),
        // It would serve beside the other one again.
        ("takeover-hold", "`mfsctl split-brain resolve --keep MASTER`", "ha release", |r| {
            r.agent_mut("node2").hold = paused("two-masters");
        }),
        // `vip` was changed in the inventory, and nobody has provisioned yet, or somebody with another copy of it has.
        ("vip-nowhere", "172.16.0.46 is still in use: if `vip` was changed in the inventory, run `mfsctl provision`", "logs", moves),
        ("vip-nowhere", "run `mfsctl provision` when node2 is back", "logs", |r| {
            moves(r);
            r.lose("node2");
        }),
        ("master-without-vip", "run `mfsctl provision`", "logs", moves),
        ("vip-name-wrong", "get the inventory with the new one", "--only names", moves),
        // Cut off between the masters and the other nodes.
        ("vip-name-wrong", "`mfsctl provision` finishes the change", "--only names", |r| {
            moves(r);
            r.node_mut("node1").vip_present = Some(true);
        }),
        ("witness-silent", "`mfsctl provision --limit node3 --only witnesses`", "firewalls", |r| r.unit("node3", WITNESS_SOCKET, "failed")),
        ("scripts-old", "`mfsctl provision --limit node3 --only witnesses,", "NODE", |r| {
            own(r, "node3").old_scripts = vec!["/usr/local/sbin/mfs-witness".to_owned()];
        }),
        // Whether it is mounted there is not known.
        ("mount-no-session", "check that the node is up", "umount", |r| {
            r.master_report_mut().sessions.remove(0);
            r.node_mut("node6").mounts[0].mounted = None;
        }),
        ("chunks-missing", "all chunkservers are connected", "bring", |r| r.master_report_mut().chunks.all.missing = 3),
        ("chunks-missing", "not all of their chunks are counted yet", "version", |r| {
            r.master_report_mut().chunks.all.missing = 3;
            r.master_report_mut().chunks.progress.connecting = true;
        }),
        ("chunks-missing", "not all of their chunks are counted yet", "version", |r| {
            r.master_report_mut().chunks.all.missing = 3;
            disk_of(r, "node3").scanning = true;
        }),
        ("chunks-missing", "bring the missing chunkservers back", "version", |r| {
            r.master_report_mut().chunks.all.missing = 3;
            r.master_report_mut().chunkservers[0].connected = false;
        }),
        ("chunks-undergoal", "`mfsctl maintenance off node3`", "bring", |r| under_goal(r).chunkservers[0].maintenance = Maintenance::On),
        // `mfsctl maintenance off` would not start it.
        ("chunks-endangered", "`mfsctl start node3`", "maintenance", |r| {
            let told = r.master_report_mut();
            told.chunks.all.endangered = 3;
            (told.chunkservers[0].connected, told.chunkservers[0].maintenance) = (false, Maintenance::Temporary(Some(1792)));
        }),
        // Another one that is away without maintenance has mfsmaster copy in spite of it; nearly full ones still take copies.
        ("chunks-undergoal", "copies are made on the connected chunkservers; bring node3, node4 back", "maintenance", |r| {
            let told = under_goal(r);
            told.chunkservers.push(chunkserver(Ipv4Addr::new(172, 16, 0, 99), 4));
            told.chunkservers.iter_mut().for_each(|server| server.used = server.total / 100 * 97);
            told.chunkservers[..2].iter_mut().for_each(|server| server.connected = false);
            told.chunkservers[0].maintenance = Maintenance::On;
        }),
        ("chunks-undergoal", "made no copy", "want", |r| made(0, r)),
        ("chunks-undergoal", "makes the copies, 9 in", "want", |r| made(9, r)),
        // Wanted, and there.
        ("chunks-undergoal", "all chunkservers are connected", "want", |r| under_goal(r).chunks.table[4][4] = 1),
        ("chunks-undergoal", "want 4 copies, each on another chunkserver, and there are 3", "regular", |r| {
            under_goal(r).chunks.table[4][3] = 9
        }),
    ];
    for (id, words, lacks, harm) in cases {
        let mut report = healthy();
        harm(&mut report);
        let fix = finding(&report, id).fix;
        assert!(fix.contains(words) && !fix.contains(lacks), "{id}: {words:?}, not {lacks:?}: {fix}");
    }
}

/// The ids told of a report.
fn ids(report: &ClusterReport) -> Vec<&'static str> {
    judge(report).iter().filter_map(|f| f.id).collect()
}

#[test]
fn each_contradiction_and_each_reason_has_its_name() {
    fn refused(report: &mut ClusterReport, log: &str) {
        report.drbd_is("node1", ALONE);
        report.node_mut("node1").drbd_log = Some(log.to_owned());
    }
    let cases: &[(&[&str], Harm)] = &[
        (&["vip-nowhere", "master-without-vip"], |r| r.node_mut("node1").vip_present = Some(false)),
        (&["vip-without-master", "master-not-running"], |r| r.node_mut("node1").master_running = Some(false)),
        (&["vip-two", "vip-not-on-primary"], |r| r.node_mut("node2").vip_present = Some(true)),
        (&["vip-not-on-primary", "master-without-vip"], |r| {
            r.node_mut("node1").vip_present = Some(false);
            r.node_mut("node2").vip_present = Some(true);
        }),
        (&["drbd-diskless"], |r| r.drbd_is("node1", DISKLESS)),
        (&["drbd-standalone"], |r| r.drbd_is("node1", ALONE)),
        (&["drbd-secret-differs"], |r| refused(r, "drbd mfs: Authentication of peer failed")),
        (&["drbd-peer-too-small"], |r| refused(r, "block drbd0: The peer's disk size is too small!")),
        (&["drbd-versions-refuse"], |r| {
            refused(r, "drbd mfs node2: incompatible DRBD 9 dialects: I support 118-124, peer supports 86-117")
        }),
        (&["split-brain"], |r| refused(r, "block drbd0: Split-Brain detected but unresolved, dropping connection!")),
        // Beside 8.4.11.
        (&["drbd-versions-refuse"], |r| own(r, "node2").drbd_version = Some("9.1.7".to_owned())),
        (&["drbd-versions-differ"], |r| own(r, "node2").drbd_version = Some("9.3.3".to_owned())),
    ];
    for (wanted, harm) in cases {
        let mut report = healthy();
        harm(&mut report);
        assert!(wanted.iter().all(|id| ids(&report).contains(id)), "{wanted:?}: {:?}", ids(&report));
    }
}

/// Clients find the master at the other one.
#[test]
fn a_virtual_address_that_is_to_be_moved_is_no_outage() {
    let mut report = healthy();
    report.node_mut("node1").vip_present = Some(false);
    own(&mut report, "node1").earlier_addresses = vec![Ipv4Addr::new(172, 16, 0, 46)];
    let told = judge(&report);
    assert!(told.iter().any(|f| f.id == Some("vip-nowhere")) && told.iter().all(|f| f.severity < Severity::Critical), "{told:#?}");
}

#[test]
fn a_chunkserver_that_was_removed_is_not_missed() {
    let mut report = healthy();
    report.node_mut("node5").left = true;
    report.master_report_mut().chunkservers[2].connected = false;
    let cut_off = finding(&report, "chunkserver-strange").fix;
    assert!(cut_off.starts_with("`mfsctl node remove node5`"), "{cut_off}");
    report.master_report_mut().chunkservers.remove(2);
    let told = ids(&report);
    assert!(!told.iter().any(|id| id.starts_with("chunkserver-")), "{told:?}");
}

/// An elected master that is only stopped is started again within seconds.
#[test]
fn of_two_primaries_one_is_paused_before_it_steps_down() {
    let mut report = healthy();
    both(&mut report, ALONE);
    let one = finding(&report, "drbd-two-primaries").fix;
    assert!(one.contains("the one without") && one.find("mfs-ha hold").unwrap() < one.find("mfs-ha demote").unwrap(), "{one}");
    // `split-brain resolve` ends a pause with this reason.
    let advised = format!("`mfs-ha hold 3600 {}`", crate::step::takeover::split_brain::ADVISED);
    // The address names nobody: the sides are compared first.
    report.node_mut("node2").vip_present = Some(true);
    let both = finding(&report, "drbd-two-primaries").fix;
    assert!(both.find("split-brain show").unwrap() < both.find("mfs-ha hold").unwrap(), "{both}");
    assert!(one.contains(&advised) && both.contains(&advised));
}

/// DRBD 9 leaves one side waiting after a split brain: no firewall is in the way.
#[test]
fn who_waits_for_a_master_that_refuses_is_sent_there() {
    let mut report = healthy();
    report.drbd_is("node1", ALONE);
    report.drbd_is("node2", "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----");
    assert_eq!(finding(&report, "drbd-waiting").fix, "see the finding about node1");
}

#[test]
fn a_module_that_would_be_refused_is_told_before_the_boot_that_loads_it() {
    let mut report = healthy();
    for node in ["node1", "node2"] {
        own(&mut report, node).drbd_version = Some("9.2.2".to_owned());
    }
    report.facts_mut("node2").drbd.available = Some("9.2.16".to_owned());
    assert_eq!(faults(&report), [] as [&str; 0]);
    report.facts_mut("node2").drbd.available = Some("9.3.3".to_owned());
    assert_eq!(faults(&report), ["warning cluster packages"]);
    assert!(finding(&report, "drbd-versions-refuse").message.starts_with("DRBD 9.2.2 on node1 and 9.3.3 on node2 do not"));
}

/// A password that changed is noticed before the alert that would matter.
#[test]
fn a_master_that_cannot_send_alerts_is_told() {
    let mut report = healthy();
    report.facts_mut("node2").takeover.unsent = ["gone@example.com", "ops@example.com", "webhook"].map(str::to_owned).to_vec();
    report.unit("node1", PATH_UNIT, "active");
    report.unit("node2", PATH_UNIT, "failed");
    assert_eq!(faults(&report), [] as [&str; 0], "nobody is to be told");
    report.inventory.notify.to = vec!["ops@example.com".into()];
    let fixes: Vec<String> = judge(&report).into_iter().filter(|f| f.id == Some("alerts-unsent")).map(|f| f.fix).collect();
    assert!(fixes.len() == 1 && fixes[0].starts_with("`systemctl start mfs-alert.path` there"), "{fixes:?}");
    report.unit("node2", PATH_UNIT, "active");
    let finding = finding(&report, "alerts-unsent");
    assert!(finding.message == "it cannot send alerts to ops@example.com" && finding.fix.contains("`mfsctl notify test`"), "{finding:?}");
}

/// Without a split brain: DRBD gives up where it cannot bind to its address.
#[test]
fn masters_with_other_addresses_are_to_be_told_them() {
    let mut report = healthy();
    for (node, last) in [("node1", 41), ("node2", 42)] {
        report.drbd_is(node, ALONE_STANDBY);
        report.file(node, HA_CONF, &format!("ADDRESS=10.9.0.{last}\n"));
    }
    let findings: Vec<Finding> = judge(&report).into_iter().filter(|f| f.rule == "drbd-connection").collect();
    assert!(findings.len() == 2 && findings.iter().all(|f| f.id == Some("drbd-standalone")), "{findings:?}");
    assert!(findings.iter().all(|f| f.message.contains("10.9.0.4") && f.fix.starts_with("run `mfsctl provision`")), "{findings:?}");
    report.drbd_is("node2", "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----");
    assert!(!judge(&report).iter().any(|f| f.subject == "node2" && f.id == Some("drbd-standalone")), "that one listens");
}

/// Nobody would notice before the peer is lost, and then it is too late.
#[test]
fn an_active_master_without_a_majority_of_the_witnesses_is_told() {
    for (node, answering, told) in [("node1", 1, true), ("node1", 2, false), ("node2", 1, false)] {
        let mut report = healthy();
        report.facts_mut(node).takeover.witnesses = Some((answering, 3));
        assert_eq!(ids(&report).contains(&"witness-majority-lost"), told, "{node} {answering}");
        // One answer that is late is no loss.
        report.facts_mut(node).takeover.majority_in_doubt = true;
        let ids = ids(&report);
        assert!(!ids.contains(&"witness-majority-lost") && ids.contains(&"witness-silent") == told, "{node} {answering}");
    }
}

#[test]
fn a_master_that_sshd_lets_nobody_ask_is_not_called_dead() {
    let mut report = healthy();
    let reason = "172.16.0.47:9421: node1: ssh settings: its sshd forbids forwarding (AllowTcpForwarding in sshd_config), and bash there \
                  cannot connect: failed to run command 'bash'"
        .to_owned();
    report.master = MasterAnswer::Silent { reason: super::MasterQueryError::ForwardingForbidden(reason.clone()) };
    assert_eq!(serde_json::json!(report.master), serde_json::json!({ "answer": "silent", "reason": reason }));
    let silent = finding(&report, "master-silent");
    assert!(silent.message.starts_with("mfsctl cannot ask") && silent.fix.starts_with("install `bash`"), "{silent:?}");
    // Where nobody serves, that comes first.
    report.lose("node1");
    assert!(finding(&report, "master-silent").fix.contains("`mfsctl failover --force --dry-run`"));
}

#[test]
fn a_deleted_folder_comes_back_before_it_is_mounted_again() {
    let mut report = healthy();
    let mount = &mut report.node_mut("node6").mounts[0];
    (mount.answers, mount.folder) = (Some(false), "/business1".to_owned());
    assert!(!finding(&report, "mount-hangs").fix.contains("trash"));
    report.master_report_mut().sessions[0].folder = "(not found)".to_owned();
    let fix = finding(&report, "mount-hangs").fix;
    assert!(fix.contains("run `mfsctl trash restore /business1`; then `mfsctl client mount node6`"), "{fix}");
}

fn moosefs_cases() -> Vec<Case> {
    vec![
        case("silent master", &["critical cluster master-answers"], |r| r.master = MasterAnswer::silent("refused")),
        case("not serving", &["critical cluster master-answers"], |r| r.master_report_mut().info.serving = false),
        case("another release line", &["warning cluster master-version"], |r| {
            let told = r.master_report_mut();
            told.version = Version::new(4, 59, 2);
            for server in &mut told.chunkservers {
                server.version = Some(told.version);
            }
        }),
        case("a chunkserver is away", &["critical node4 chunkserver-connected"], |r| {
            let server = &mut r.master_report_mut().chunkservers[1];
            (server.connected, server.version) = (false, None);
        }),
        case("a chunkserver stopped cleanly", &["warning node4 chunkserver-connected", "notice node4 chunkserver-maintenance"], |r| {
            let server = &mut r.master_report_mut().chunkservers[1];
            (server.connected, server.version, server.maintenance) = (false, None, Maintenance::Temporary(Some(1792)));
        }),
        case("a chunkserver was never seen", &["critical node5 chunkserver-connected"], |r| r.master_report_mut().chunkservers.pop()),
        case("an unknown chunkserver", &["notice 172.16.0.99 chunkserver-connected"], |r| {
            let mut server = r.master_report_mut().chunkservers[0].clone();
            server.address = Ipv4Addr::new(172, 16, 0, 99);
            r.master_report_mut().chunkservers.push(server);
        }),
        case("an old chunkserver", &["warning node3 chunkserver-version"], |r| {
            r.master_report_mut().chunkservers[0].version = Some(Version::new(3, 0, 116));
        }),
        case("a new chunkserver", &["warning node3 chunkserver-version"], |r| {
            r.master_report_mut().chunkservers[0].version = Some(Version::new(4, 59, 2));
        }),
        case("overloaded", &["warning node3 chunkserver-load"], |r| r.master_report_mut().chunkservers[0].load = Load::Overloaded),
        case("in grace", &["notice node3 chunkserver-load"], |r| r.master_report_mut().chunkservers[0].load = Load::Grace(30)),
        case("in maintenance", &["notice node3 chunkserver-maintenance"], |r| {
            r.master_report_mut().chunkservers[0].maintenance = Maintenance::On
        }),
        case("a damaged disk", &["critical node3 disks"], |r| disk_of(r, "node3").damaged = true),
        case("cloned, and of another cluster", &["critical node3 chunkserver-connected", "critical node4 chunkserver-connected"], |r| {
            for (name, server, metadata) in [("node3", 2, 7), ("node4", 1, 8), ("node5", 2, 7)] {
                let identity = Identity { server: Some(server), metadata: Some(metadata), ..Identity::default() };
                r.facts_mut(name).identity = identity;
            }
            for server in &mut r.master_report_mut().chunkservers[..2] {
                server.connected = false;
            }
        }),
        case("an I/O error", &["warning node3 disks"], |r| {
            disk_of(r, "node3").last_error = Some(DiskError { chunk: 5, time: 1_700_000_000 });
        }),
        case("a disk is not used", &["critical node3 disks"], |r| r.node_mut("node3").disks_wanted.push("/mnt/mfs2".to_owned())),
        case("state of its disks is not known", &["warning node3 disks"], |r| {
            let node = r.node_mut("node3");
            (node.disks, node.disks_reason) = (None, Some("refused".to_owned()));
        }),
        case("nearly full", &["warning cluster space"], |r| r.master_report_mut().info.free_space = Some(150_000_000)),
        case("full", &["critical cluster space"], |r| r.master_report_mut().info.free_space = Some(1_000_000)),
        case("one chunkserver is full", &["warning node4 space"], |r| {
            let server = &mut r.master_report_mut().chunkservers[1];
            server.used = server.total / 1000 * 995;
        }),
        case("all chunkservers are full", &["critical cluster space"], |r| {
            r.master_report_mut().info.free_space = Some(1_000_000);
            for server in &mut r.master_report_mut().chunkservers {
                server.used = server.total;
            }
        }),
        case("missing and endangered", &["critical cluster chunks", "warning cluster chunks"], |r| {
            let sum = &mut r.master_report_mut().chunks.all;
            (sum.missing, sum.endangered) = (3, 4);
        }),
        case("under goal", &["warning cluster chunks"], |r| r.master_report_mut().chunks.all.undergoal = 1),
        case("goal 1", &["notice cluster chunks"], |r| r.master_report_mut().chunks.all.single_copy = 1),
        case("counters move", &["notice cluster chunks"], |r| r.master_report_mut().chunks.progress.connecting = true),
        case("a metalogger is away", &["warning node2 metalogger-connected"], |r| {
            r.master_report_mut().metaloggers.remove(1);
            r.node_mut("node2").metalogger_running = Some(false);
        }),
        case("a change after a quiet time, made while everybody is asked", &[], |r| lags(r, 3, 700)),
        case("a metalogger that receives no changes", &["warning node2 metalogger-copy"], |r| lags(r, 413, 70)),
        case("one that has received a few too little for long", &["warning node2 metalogger-copy"], |r| lags(r, 3, 3700)),
        case("one that gets every change, and no full copy any more", &["warning node2 metalogger-copy"], |r| full_copy_is_old(r, 50)),
        case("one that has no newer full copy yet after a stop of three days", &[], |r| full_copy_is_old(r, 5 * 24)),
        case("not mounted", &["warning node6 client-mounts"], |r| r.node_mut("node6").mounts[0].mounted = Some(false)),
        case("a mount hangs", &["critical node6 client-mounts"], |r| r.node_mut("node6").mounts[0].answers = Some(false)),
        case("mounted, no session", &["warning node6 client-mounts"], |r| r.master_report_mut().sessions.remove(0)),
        case("mounted and served, seen at another address", &[], |r| {
            r.master_report_mut().sessions.remove(0);
            r.node_mut("node6").mounts[0].served = true;
        }),
        case("mounted and served, by a master that was cut off", &["warning node6 client-mounts"], |r| {
            r.master_report_mut().sessions[0].connections = 0;
            r.node_mut("node6").mounts[0].served = true;
        }),
        case("mounted as soon as somebody looks", &[], |r| {
            r.master_report_mut().sessions.remove(0);
            r.node_mut("node6").mounts[0].answers = None;
            mounted(r, "node6", "systemd-1", "/mnt/mfs", "autofs");
        }),
        case("mounted, its client hangs", &["warning node6 client-mounts"], |r| r.master_report_mut().sessions[0].connections = 0),
        case("the client cannot be asked, its session lives", &["warning node6 node-reachable"], |r| r.lose("node6")),
    ]
}

fn lags(report: &mut ClusterReport, changes: u64, seconds: i64) {
    let version = report.master_report_mut().info.metadata_version;
    let copy = report.node_mut("node2").metalogger_copy.as_mut().unwrap();
    (copy.next_change, copy.change_age) = (Some(version - changes), Some(seconds));
}

/// Downloaded three days ago; `hours` since the last change in the oldest changelog.
fn full_copy_is_old(report: &mut ClusterReport, hours: i64) {
    let copy = report.node_mut("node2").metalogger_copy.as_mut().unwrap();
    (copy.saved_age, copy.oldest_age) = (Some(75 * 3600), Some(hours * 3600));
}

#[test]
fn faults_are_found_and_nothing_else_and_each_tells_what_to_do() {
    for (name, mut expected, report) in [pair_cases(), moosefs_cases(), local_cases()].into_iter().flatten() {
        let mut found = faults(&report);
        found.sort();
        expected.sort_unstable();
        assert_eq!(found, expected, "{name}");
        for f in judge(&report) {
            assert_eq!(f.fix.is_empty(), f.severity == Severity::Ok, "{f:?}");
            assert!(!["NODE", "UNIT", "FILE", "PACKAGE"].iter().any(|word| f.fix.contains(word)), "the rule knows it: {f:?}");
            assert!(!f.message.is_empty() && !f.wanted.is_empty(), "{f:?}");
            let entry = f.id.map(|id| catalogue::find(id).unwrap());
            assert!(entry.map_or(f.severity == Severity::Ok, |e| f.severity > Severity::Ok && f.severity <= e.severity), "{f:?}");
        }
    }
}

#[test]
fn a_disk_far_slower_than_all_others_is_told_and_no_good_one() {
    // How many reads each disk had in an hour, and their average in milliseconds; then that of the last minute.
    let told = |hour: [(u32, u64); 3], minute: u64| {
        let mut report = healthy();
        for (name, (count, average)) in ["node3", "node4", "node5"].into_iter().zip(hour) {
            let disk = disk_of(&mut report, name);
            disk.hour_before = Reads { count, micros: u64::from(count) * average * 1000 };
            disk.last_minute = Reads { count: 20, micros: 20 * minute * 1000 };
        }
        judge(&report).into_iter().find(|f| f.id == Some("disk-slow"))
    };
    let finding = told([(5000, 12), (4000, 2300), (6000, 15)], 2000).unwrap();
    assert!(finding.subject == "node4" && finding.message.contains("2300 ms") && finding.message.contains("15 ms"), "{finding:?}");
    assert!(finding.fix.contains("`mfsctl disk remove node4 /mnt/mfs1`"), "{finding:?}");
    assert!(told([(5000, 12), (4000, 2300), (6000, 15)], 400).is_some(), "a better minute is no end");
    for (what, hour, minute) in [
        ("nobody reads", [(0, 0), (9, 9000), (0, 0)], 9000),
        ("it was asleep", [(5000, 12), (900, 2300), (6000, 15)], 2300),
        ("all are busy", [(5000, 1200), (5000, 2300), (5000, 900)], 2300),
        ("two of another kind", [(5000, 1), (5000, 1500), (5000, 1400)], 1500),
        ("a hard disk beside flash", [(5000, 0), (5000, 90), (5000, 0)], 90),
        ("everybody reads from it", [(5000, 12), (90_000, 2300), (5000, 15)], 2300),
        ("it stood still an hour ago", [(5000, 12), (4000, 2300), (6000, 15)], 12),
        ("it stood still just now", [(5000, 12), (4000, 12), (6000, 15)], 9000),
    ] {
        assert_eq!(told(hour, minute), None, "{what}");
    }
}

#[test]
fn a_resync_is_told_with_its_progress() {
    let mut report = healthy();
    let text = include_str!("../../tests/fixtures/drbd/proc/connected-secondary-primary.node2.txt");
    report.node_mut("node2").drbd = Some(crate::fact::drbd_status::parse(text, "").unwrap().resources.remove(0));
    let finding = judge(&report).into_iter().find(|f| f.rule == "drbd-connection" && f.subject == "node2").unwrap();
    assert!(finding.message.starts_with("DRBD is SyncSource, 46.9 % done, 0:47 left: "), "{}", finding.message);
    assert!(finding.message.ends_with("; 282124 KiB differ"), "{}", finding.message);
}

#[test]
fn a_standby_gets_what_it_lacks() {
    let fix =
        |kind: &str, why: &str| rules::takeover::made_ready("m2", &[Lack::read(&format!("{kind} {why}"), &Default::default()).unwrap()]);
    // `provision` refuses a mount point that is in use.
    assert!(fix("volume", "tmpfs is mounted at /data/drbd").starts_with("run `mfs-ha demote` on m2"));
    assert!(fix("volume", "Diskless").starts_with("run `mfsctl provision --limit m2 --only drbd,filesystem`"));
    let disk = fix("volume", "no file system can be read on /dev/vgdrbr/mfs, the disk under DRBD");
    assert!(disk.starts_with("if `dmesg` on m2 shows errors of its disk, replace that") && !disk.contains("provision"), "{disk}");
    // As after a boot that renamed the interfaces of both. A standby may be the preferred master.
    assert!(fix("keepalived", "keepalived would not elect this node").contains(" --limit m2 --only election,serving,standby,takeover`"));
}

#[test]
fn a_standby_that_looks_no_more_because_its_agent_was_stopped_is_told_so() {
    let mut report = healthy();
    own(&mut report, "node2").stopped_units = vec!["mfs-ha-agent.service".to_owned()];
    let look = Lack::new("look", "it has not checked for 7 min whether it could take over".into());
    report.agent_mut("node2").lacks = vec![look];
    let findings: Vec<Finding> = judge(&report).into_iter().filter(|f| f.rule == "takeover-agent" && f.id.is_some()).collect();
    assert_eq!(findings.iter().filter_map(|f| f.id).collect::<Vec<_>>(), ["takeover-unit-down", "standby-unready"]);
    assert!(findings.iter().all(|f| f.fix.contains("mfs-ha-agent") && !f.fix.contains("prove")), "{findings:?}");
}

#[test]
fn a_master_without_keepalived_serves_until_the_pause_ends() {
    let mut report = healthy();
    own(&mut report, "node1").stopped_units = vec!["keepalived.service".to_owned()];
    let message = finding(&report, "takeover-unit-down").message;
    assert!(message.ends_with("unless the takeover is paused, this node neither serves nor takes over"), "{message}");
}

#[test]
fn a_chunkserver_beside_the_active_master_has_the_name_of_its_node() {
    let mut report = healthy();
    let vip = report.vip;
    report.master_report_mut().chunkservers[0].address = vip;
    report.master_report_mut().chunkservers[0].maintenance = Maintenance::On;
    let finding = finding(&report, "chunkserver-maintenance");
    assert!(finding.subject == "node1" && finding.fix.contains("`mfsctl maintenance off node1`"), "{finding:?}");
    report.node_mut("node1").vip_present = Some(false);
    assert_eq!(report.name_of(vip), "172.16.0.47");
}

/// `mfsctl maintenance off` takes only nodes.
#[test]
fn the_maintenance_of_a_chunkserver_that_the_inventory_does_not_have_can_be_ended() {
    let mut report = healthy();
    let stranger = Chunkserver { maintenance: Maintenance::On, connected: false, ..chunkserver(Ipv4Addr::new(172, 16, 0, 99), 4) };
    report.master_report_mut().chunkservers.push(stranger);
    report.master_report_mut().chunks.all.undergoal = 1;
    let advised: Vec<Finding> = judge(&report).into_iter().filter(|f| f.fix.contains("-CM0/")).collect();
    assert_eq!(advised.iter().filter_map(|f| f.id).collect::<Vec<_>>(), ["chunks-undergoal", "chunkserver-maintenance"]);
    assert!(advised.iter().all(|f| f.fix.contains("`mfscli -H 172.16.0.47 -CM0/172.16.0.99/9422` on a master")), "{advised:?}");
}
