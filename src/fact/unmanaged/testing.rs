//! Builds the machines of unmanaged clusters for tests. Start with [`runbook_cluster`].

use std::net::Ipv4Addr;

use super::draft::{InventoryDraft, draft_inventory};
use super::remark::{AdoptionRemarks, RemarkSeverity};
use super::{RunningDaemon, UnmanagedMachine, render};
use crate::fact::adoption::FailoverManager;
use crate::fact::block::{BlockDevice, PhysicalVolume};
use crate::fact::disk::DiscoveredDisk;
use crate::fact::file::{FileAttributes, FileFact};
use crate::fact::mount::MountEntry;
use crate::fact::network::InterfaceAddress;
use crate::fact::unit::UnitFacts;
use crate::inventory::model::Cluster;
use crate::inventory::parse_inventory_text;

macro_rules! runbook {
    ($name:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/naive/runbook/", $name))
    };
}
pub(crate) use runbook;

/// Returns a machine at `172.16.0.<last_octet>` without MooseFS. Number 41 also has the virtual
/// IP.
pub fn bare_machine(name: &str, last_octet: u8) -> UnmanagedMachine {
    let mut machine = UnmanagedMachine {
        ssh_target: format!("172.16.0.{last_octet}"),
        ssh: vec![format!("host: 172.16.0.{last_octet}")],
        ..UnmanagedMachine::default()
    };
    name.clone_into(&mut machine.system.hostname);

    let address = |last_octet, prefix| InterfaceAddress {
        interface: "ens160".into(),
        address: Ipv4Addr::new(172, 16, 0, last_octet),
        prefix,
    };
    machine.network.addresses.push(address(last_octet, 24));
    if last_octet == 41 {
        machine.network.addresses.push(address(47, 32));
    }

    machine.discovery.names.insert("mfsmaster".into(), Ipv4Addr::new(172, 16, 0, 47));
    put_file(&mut machine, "/etc/hosts", runbook!("hosts"));
    machine
}

pub fn put_file(machine: &mut UnmanagedMachine, path: &str, content: &str) {
    let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
    machine.files.insert(path, FileFact::Regular { content: content.to_owned(), meta });
}

pub fn add_daemon(
    machine: &mut UnmanagedMachine,
    name: &str,
    unit: Option<&str>,
    directory: &str,
    command_line: &str,
) {
    let arguments = command_line.split_whitespace().map(str::to_owned).collect();
    let daemon = RunningDaemon {
        pid: 7,
        name: name.into(),
        unit: unit.map(str::to_owned),
        directory: directory.into(),
        arguments,
        ..RunningDaemon::default()
    };
    machine.discovery.daemons.push(daemon);
}

fn install_packages(machine: &mut UnmanagedMachine, names: &[&str]) {
    machine
        .packages
        .installed
        .extend(names.iter().map(|name| ((*name).to_owned(), "3.0.97-1.rhsystemd".to_owned())));
}

/// Returns a machine with the packages, configuration, metalogger and disk that both of the
/// runbook's masters have.
fn master_machine(name: &str, last_octet: u8) -> UnmanagedMachine {
    let mut machine = bare_machine(name, last_octet);
    install_packages(&mut machine, &["moosefs-master", "moosefs-metalogger"]);
    for (path, text) in [
        ("/etc/mfs/mfsmaster.cfg", runbook!("mfsmaster.cfg")),
        ("/etc/mfs/mfsmetalogger.cfg", runbook!("mfsmetalogger.cfg")),
        ("/etc/mfs/mfsexports.cfg", runbook!("mfsexports.cfg")),
        ("/etc/drbd.conf", "include \"drbd.d/global_common.conf\";\ninclude \"drbd.d/*.res\";\n"),
        ("/etc/drbd.d/global_common.conf", runbook!("global_common.conf")),
        ("/etc/drbd.d/mfs.res", runbook!("mfs.res")),
        // What was there before somebody renamed the host.
        (
            "/etc/drbd.d/mfs.res.bak",
            "resource mfs { device /dev/drbd1; on mfs-n1 { disk /dev/sdb1; } }",
        ),
        (
            "/etc/yum.repos.d/MooseFS.repo",
            "[MooseFS]\nbaseurl=http://ppa.moosefs.com/moosefs-3/yum/el7\n",
        ),
    ] {
        put_file(&mut machine, path, text);
    }

    add_daemon(
        &mut machine,
        "mfsmetalogger",
        Some("moosefs-metalogger.service"),
        "/var/lib/mfs",
        "/usr/sbin/mfsmetalogger start",
    );

    let keepalived =
        UnitFacts { load: "loaded".into(), active: "active".into(), ..UnitFacts::default() };
    machine.units.0.insert("keepalived.service".into(), keepalived);
    machine.disks.push(DiscoveredDisk {
        path: "/dev/vdb".into(),
        id: None,
        size: 60 << 30,
        model: String::new(),
        origin: Default::default(),
    });

    let device = |kname: &str, parent: &str, kind: &str| BlockDevice {
        kname: kname.into(),
        name: kname.into(),
        parent: parent.into(),
        kind: kind.into(),
        ..BlockDevice::default()
    };
    machine.blocks.devices.extend([device("vdb", "", "disk"), device("vdb1", "vdb", "part")]);
    machine.blocks.pvs.push(PhysicalVolume { path: "/dev/vdb1".into(), vg: "vgdrbr".into() });
    machine
}

/// Returns the runbook's six machines in this order: the client, the standby, three
/// chunkservers and the active master.
pub fn runbook_cluster() -> Vec<UnmanagedMachine> {
    let mut node1 = master_machine("node1", 41);
    put_file(&mut node1, "/etc/keepalived/keepalived.conf", runbook!("keepalived.node1.conf"));
    put_file(&mut node1, "/etc/keepalived/script/check_drbd.sh", runbook!("check_drbd.sh"));
    put_file(&mut node1, "/etc/keepalived/script/master.sh", runbook!("master.node1.sh"));
    add_daemon(&mut node1, "mfsmaster", None, "/data/drbd/mfs", "mfsmaster start");
    node1.mounts.mounted.push(MountEntry {
        source: "/dev/drbd0".into(),
        target: "/data/drbd".into(),
        fs: "xfs".into(),
        options: vec![],
    });

    let mut node2 = master_machine("node2", 42);
    put_file(&mut node2, "/etc/keepalived/keepalived.conf", runbook!("keepalived.node2.conf"));
    put_file(&mut node2, "/etc/keepalived/script/master.sh", runbook!("master.node2.sh"));
    put_file(&mut node2, "/etc/keepalived/script/backup.sh", runbook!("backup.node2.sh"));

    let chunkserver = |(name, last): (&str, u8)| {
        let mut machine = bare_machine(name, last);
        install_packages(&mut machine, &["moosefs-chunkserver"]);
        put_file(&mut machine, "/etc/mfs/mfschunkserver.cfg", runbook!("mfschunkserver.cfg"));
        put_file(&mut machine, "/etc/mfs/mfshdd.cfg", runbook!("mfshdd.cfg"));
        add_daemon(
            &mut machine,
            "mfschunkserver",
            Some("moosefs-chunkserver.service"),
            "/var/lib/mfs",
            "/usr/sbin/mfschunkserver start",
        );
        machine
    };

    let mut node6 = bare_machine("node6", 11);
    install_packages(&mut node6, &["moosefs-client"]);
    put_file(&mut node6, "/etc/fstab", runbook!("fstab"));
    put_file(&mut node6, "/etc/rc.local", runbook!("rc.local"));

    let servers = [("node3", 43), ("node4", 44), ("node5", 45)].map(chunkserver);
    // The operator may name them in any order.
    [node6, node2].into_iter().chain(servers).chain([node1]).collect()
}

/// Returns the runbook's machines, whose masters run `manager` with `command_line` instead of
/// keepalived.
pub fn cluster_with_manager(manager: FailoverManager, command_line: &str) -> Vec<UnmanagedMachine> {
    let mut machines = runbook_cluster();
    for master in [1, 5] {
        machines[master].units.0.remove("keepalived.service");
        add_daemon(
            &mut machines[master],
            manager.process(),
            Some(&manager.unit()),
            "/",
            command_line,
        );
    }
    machines
}

/// Returns the runbook's machines, with one file added or replaced on the machine at `index`.
pub fn runbook_cluster_with_file(index: usize, path: &str, content: &str) -> Vec<UnmanagedMachine> {
    let mut machines = runbook_cluster();
    put_file(&mut machines[index], path, content);
    machines
}

/// Drafts, checks, renders and loads the inventory of `machines`. Returns the draft, the loaded
/// cluster and the remarks.
pub fn draft_and_load(machines: &[UnmanagedMachine]) -> (InventoryDraft, Cluster, AdoptionRemarks) {
    let mut remarks = AdoptionRemarks::default();
    let draft = draft_inventory(machines, "mfs", &mut remarks).unwrap();
    crate::health::unmanaged::assess_unmanaged_cluster(&draft, machines, &mut remarks);
    let text = render::render_inventory(&draft, ["fresh-drbd-secret", "fresh-witness-secret"]);
    let loaded =
        parse_inventory_text("adopted.yaml", &text).unwrap_or_else(|e| panic!("{e:#?}\n{text}"));
    (draft, loaded.cluster, remarks)
}

/// Returns the remarks of one severity as `node: observation`.
pub fn remarks_of_severity(remarks: &AdoptionRemarks, severity: RemarkSeverity) -> Vec<String> {
    remarks
        .0
        .iter()
        .filter(|r| r.severity == severity)
        .map(|r| format!("{}: {}", r.node.as_deref().unwrap_or("-"), r.observation))
        .collect()
}

/// Returns the names of the differences that need the operator's consent, without repetitions.
pub fn difference_names(remarks: &AdoptionRemarks) -> Vec<&str> {
    let names = remarks.0.iter().filter_map(|remark| remark.difference.as_deref());
    std::collections::BTreeSet::from_iter(names).into_iter().collect()
}

/// Returns the advice of the blocker whose observation contains `text`.
#[track_caller]
pub fn blocker_advice<'a>(remarks: &'a AdoptionRemarks, text: &str) -> &'a str {
    let mut blockers = remarks.0.iter().filter(|remark| remark.severity == RemarkSeverity::Blocker);
    let blocker = blockers.find(|remark| remark.observation.contains(text));
    &blocker.unwrap_or_else(|| panic!("no blocker has {text:?}: {remarks:#?}")).advice
}
