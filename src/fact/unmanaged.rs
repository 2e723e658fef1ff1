//! Discovers an unmanaged (hand-built) cluster and drafts an inventory that describes it. Start
//! with [`UnmanagedMachine`] and [`draft::draft_inventory`].
//!
//! Nothing is known in advance, so discovery takes two rounds. The first finds which daemons run,
//! where and under which unit, and which configuration files exist. The second reads those files.
//! Then the daemons are asked what they have loaded, because a file may have changed since.

mod chunkservers;
pub mod config;
mod discovery;
pub mod draft;
pub mod ha_config;
pub mod keepalived_includes;
pub mod manager;
mod mount_params;
pub mod mounts;
pub mod remark;
pub mod render;
pub mod roles;
pub mod source_build;
#[cfg(test)]
pub mod testing;

use std::collections::BTreeMap;

pub use chunkservers::UnmanagedChunkserver;
pub use discovery::{MachineDiscovery, RunningDaemon, discovery_probe, parse_discovery};
use moosefs::protocol::{ChunkserverDisk, MasterReport};

use super::block::BlockDeviceFacts;
use super::disk::DiscoveredDisk;
use super::drbd_status::{self, DrbdStatus};
use super::file::FileFacts;
use super::mount::{BOUNDED_FUNCTION, MountFacts};
use super::network::NetworkFacts;
use super::network_location::NetworkLocation;
use super::package::PackageFacts;
use super::system::SystemFacts;
use super::unit::UnitFactsByName;
use super::{FactError, ShellProbe};
use crate::inventory::layout::SIGNATURE;

pub const REPLICATION_PROBE_NAME: &str = "replication";
pub const DRBD_DUMP_PROBE_NAME: &str = "drbd-dump";

/// The units that show how the daemons are started.
pub const UNITS: [&str; 6] = [
    "moosefs-master.service",
    "moosefs-metalogger.service",
    "moosefs-chunkserver.service",
    "moosefs-cgiserv.service",
    "keepalived.service",
    "drbd.service",
];
/// The units and processes of programs that start and move services. Corosync alone does not, and is
/// normal on Proxmox.
pub const RESOURCE_MANAGERS: [(&str, &str); 2] =
    [("pacemaker.service", "pacemakerd"), ("heartbeat.service", "heartbeat")];
/// The unit and the process of UCARP, which moves an address as keepalived does.
pub const UCARP: (&str, &str) = ("ucarp.service", "ucarp");
/// The units of programs that restore configuration files.
pub const CONFIGURATION_MANAGERS: [&str; 3] =
    ["salt-minion.service", "puppet.service", "chef-client.service"];
/// The packages whose versions are collected.
pub const PACKAGES: [&str; 5] =
    ["moosefs-master", "moosefs-metalogger", "moosefs-chunkserver", "moosefs-client", "keepalived"];

/// All facts collected on one machine of an unmanaged cluster.
#[derive(Debug, Clone, Default)]
pub struct UnmanagedMachine {
    /// The machine as the operator named it: `[user@]host[:port]`.
    pub ssh_target: String,
    /// The entries under `ssh` that the inventory needs to reach it, such as `host: a.example`.
    pub ssh: Vec<String>,
    /// Name, distribution.
    pub system: SystemFacts,
    pub network: NetworkFacts,
    pub location: NetworkLocation,
    pub mounts: MountFacts,
    pub units: UnitFactsByName,
    pub packages: PackageFacts,
    /// Whole disks.
    pub disks: Vec<DiscoveredDisk>,
    /// Volume groups.
    pub blocks: BlockDeviceFacts,
    /// DRBD's status.
    pub drbd: DrbdStatus,
    /// Running daemons, configuration paths and resolved host names.
    pub discovery: MachineDiscovery,
    /// Configuration files, fstab and scripts.
    pub files: FileFacts,
    /// DRBD's effective configuration; empty if `drbdadm` is missing or rejects its files.
    pub drbd_dump: String,
    /// What Pacemaker or Heartbeat reports, if one of them runs.
    pub manager_report: manager::ManagerReport,
    /// The running programs that were built from source.
    pub source_builds: Vec<source_build::SourceBuiltProgram>,
    /// The answer of the machine's mfsmaster, if one runs.
    pub master_report: Option<Result<Box<MasterReport>, String>>,
    /// The answer of each mfschunkserver that runs, by its port.
    pub chunkserver_disks: BTreeMap<u16, Result<Vec<ChunkserverDisk>, String>>,
}

impl UnmanagedMachine {
    /// Returns the machine's own host name.
    pub fn name(&self) -> &str {
        &self.system.hostname
    }

    /// Returns the host part of the SSH target by which the operator named the machine.
    pub fn ssh_host(&self) -> &str {
        let host =
            self.ssh_target.rsplit_once('@').map_or(self.ssh_target.as_str(), |(_, host)| host);
        host.split(':').next().unwrap_or_default()
    }

    /// Returns the content of the file at `path`, or an empty string if there is none.
    pub fn file_text(&self, path: &str) -> &str {
        self.files.content(path).unwrap_or_default()
    }

    /// Returns the contents of all files whose path satisfies `is_selected`, joined by newlines.
    pub fn concat_files(&self, is_selected: impl Fn(&str) -> bool) -> String {
        let texts: Vec<&str> = self
            .files
            .iter()
            .filter(|(path, _)| is_selected(path))
            .map(|(path, _)| self.file_text(path))
            .collect();
        texts.join("\n")
    }

    /// Returns the configuration file of `daemon`: the one that it was given with `-c`, or else the
    /// first of its two default locations that exists (`main` in mfscommon/main.c).
    pub fn config_path(&self, daemon: &str) -> String {
        let process = self.daemon(daemon);
        let given = process.and_then(RunningDaemon::config_path);
        given.map_or_else(|| self.built_in_config_path(daemon, process), str::to_owned)
    }

    /// Returns where `process` looks for the file `NAME.cfg` by default.
    fn built_in_config_path(&self, name: &str, process: Option<&RunningDaemon>) -> String {
        let etc = process.and_then(|process| process.built_in_etc.as_deref()).unwrap_or("/etc");
        let [default, legacy] = [format!("{etc}/mfs/{name}.cfg"), format!("{etc}/{name}.cfg")];
        let exists = |path: &str| self.files.content(path).is_some();
        if !exists(&default) && exists(&legacy) { legacy } else { default }
    }

    /// Returns the settings in the configuration file of `daemon`.
    pub fn daemon_settings(&self, daemon: &str) -> Vec<(String, String)> {
        config::parse_daemon_settings(self.file_text(&self.config_path(daemon))).0
    }

    /// Returns the port in the setting `key` of `daemon`, or else `default`.
    pub fn configured_port(&self, daemon: &str, key: &str, default: u16) -> u16 {
        config::port_setting(&self.daemon_settings(daemon), key, default)
    }

    /// Returns whether mfsctl has written the file at `path`.
    pub fn is_managed_file(&self, path: &str) -> bool {
        self.file_text(path).contains(SIGNATURE)
    }

    /// Returns the report of the machine's mfsmaster, if one runs and has answered.
    pub fn answered_master_report(&self) -> Option<&MasterReport> {
        self.master_report.as_ref()?.as_deref().ok()
    }

    /// Returns the files that the daemons' settings name, and that have not been read yet.
    pub fn unread_referenced_files(&self) -> Vec<String> {
        let of_chunkservers = self.chunkservers().into_iter().flat_map(|server| server.settings);
        let settings = self.daemon_settings("mfsmaster").into_iter().chain(of_chunkservers);
        let files = settings.filter(|(key, _)| key.ends_with("_FILENAME"));
        let paths = files.map(|(_, path)| path);
        paths.filter(|path| path.starts_with('/') && self.files.get(path).is_none()).collect()
    }

    /// Returns the running daemon called `name`. Of several instances, it prefers one with the
    /// default configuration, and then the lowest process id.
    pub fn daemon(&self, name: &str) -> Option<&RunningDaemon> {
        let default_config = default_config_path(name);
        let all = self.discovery.daemons.iter().filter(|d| d.name == name);
        all.min_by_key(|d| d.config_path().is_some_and(|path| path != default_config))
    }
}

/// Returns the configuration file that the packages' units and mfsctl use for `daemon`.
pub fn default_config_path(daemon: &str) -> String {
    format!("/etc/mfs/{daemon}.cfg")
}

/// Builds the probe for the status of all DRBD resources. It calls `drbdsetup` for DRBD 9, which
/// has only its version in `/proc/drbd`.
pub fn replication_probe() -> ShellProbe {
    let script = "[ -r /proc/drbd ] || { echo ---; return; }\n\
                  cat /proc/drbd\n\
                  echo ---\n\
                  grep -q '^version: 8' /proc/drbd || ! said=$(bounded 5 drbdsetup status --json) \
                  || printf '%s\\n' \"$said\"\n\
                  :\n";
    ShellProbe {
        name: REPLICATION_PROBE_NAME.to_owned(),
        script: format!("{BOUNDED_FUNCTION}{script}"),
    }
}

/// Builds the probe for DRBD's effective configuration, with all included files.
pub fn drbd_dump_probe() -> ShellProbe {
    let script = "! said=$(bounded 10 drbdadm dump 2>/dev/null) || printf '%s\\n' \"$said\"\n";
    ShellProbe {
        name: DRBD_DUMP_PROBE_NAME.to_owned(),
        script: format!("{BOUNDED_FUNCTION}{script}"),
    }
}

/// Parses the output of [`replication_probe`].
pub fn parse_replication(output: &str) -> Result<DrbdStatus, FactError> {
    let [proc, setup] = super::split_parts(REPLICATION_PROBE_NAME, output)?;
    drbd_status::parse_drbd_status(proc, setup)
}

#[cfg(test)]
mod tests {
    //! Tests the discovery of an unmanaged cluster and the inventory drafted from it, mostly with
    //! the files of the lab's hand-built runbook.

    use std::net::Ipv4Addr;

    use super::config::{self, setting_value};
    use super::discovery::SCRIPT;
    use super::draft::draft_inventory;
    use super::remark::{AdoptionRemarks, RemarkSeverity};
    use super::testing::*;
    use super::*;
    use crate::fact::mount::MountEntry;
    use crate::fact::testing::{FakeNodeDir, run_shell};
    use crate::inventory::layout::moosefs::MASTER_CFG;
    use crate::inventory::model::{MountForm, NodeRole};
    use crate::inventory::secret::Secret;

    #[test]
    fn the_web_monitor_keeps_its_port() {
        let port = |name: &str, line: &str, settings: &str| {
            let mut machines = runbook_cluster();
            let node2 = machines.iter_mut().find(|m| m.name() == "node2").unwrap();
            add_daemon(node2, name, None, "/", line);
            put_file(node2, "/etc/mfs/mfsgui.cfg", settings);
            draft_and_load(&machines).1.moosefs.cgi_port
        };
        assert_eq!(
            port("mfscgiserv", "/usr/bin/python3 /usr/sbin/mfscgiserv -P 9500 start", ""),
            9500
        );
        assert_eq!(port("mfscgiserv", "/usr/bin/python3 /usr/sbin/mfscgiserv -P9501", ""), 9501);
        assert_eq!(port("mfscgiserv", "/usr/bin/python3 /usr/sbin/mfscgiserv start", ""), 9425);
        assert_eq!(port("mfsgui", "mfsgui start", "GUISERV_LISTEN_PORT = 9502\n"), 9502);
    }

    #[test]
    fn the_runbooks_cluster_becomes_an_inventory() {
        let (draft, cluster, remarks) = draft_and_load(&runbook_cluster());
        insta::assert_snapshot!(render::render_inventory(
            &draft,
            ["fresh-drbd-secret", "fresh-witness-secret"]
        ));
        assert_eq!(
            cluster.masters().iter().map(|m| m.name.as_str()).collect::<Vec<_>>(),
            ["node1", "node2"]
        );
        assert_eq!(cluster.data_path(), "/data/drbd/mfs");
        assert_eq!(cluster.drbd.secret.expose(), "bqrPnf9");
        assert_eq!(cluster.moosefs.auth.expose(), "mfspassword");
        assert_eq!(
            (cluster.vip.prefix, cluster.vip.name.as_str(), cluster.keepalived.router_id),
            (24, "mfsmaster", 51)
        );
        assert_eq!(cluster.moosefs.master["NICE_LEVEL"], "-19");
        assert_eq!(cluster.exports[0].password.as_ref().unwrap().expose(), "9WpV9odJ");

        let mounts = &cluster.node("node6").unwrap().mounts;
        assert_eq!(
            mounts.iter().map(|m| (m.path.as_str(), m.folder.as_str())).collect::<Vec<_>>(),
            [("/data/upload", "/pro1"), ("/mnt2", "/app/image")]
        );
        assert!(mounts.iter().all(|m| m.password.is_some()));
        assert_eq!(
            cluster
                .nodes_with_role(NodeRole::Chunkserver)
                .map(|n| n.disks[0].path.as_str())
                .collect::<Vec<_>>(),
            ["/data/mfs"; 3]
        );
        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
    }

    #[test]
    fn what_is_at_risk_is_named() {
        let (_, _, remarks) = draft_and_load(&runbook_cluster());
        insta::assert_snapshot!(crate::report::adopt::render_remarks(&remarks.0));
    }

    #[test]
    fn dangerous_setups_block_the_adoption() {
        let blockers = |change: fn(&mut Vec<UnmanagedMachine>)| {
            let mut machines = runbook_cluster();
            change(&mut machines);
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker).join("; ")
        };
        let vip_on_standby = |m: &mut Vec<UnmanagedMachine>| {
            let address = m[5].network.addresses.pop().unwrap();
            m[1].network.addresses.push(address);
        };
        assert!(blockers(vip_on_standby).contains("node2 has the virtual IP"));
        assert!(
            blockers(|m| drop(m[5].network.addresses.pop()))
                .contains("no master has the virtual IP")
        );
        assert_eq!(
            blockers(|m| m[5].mounts.mounted[0].fs = "btrfs".into()),
            "node1: the file system at /data/drbd is btrfs; mfsctl needs XFS"
        );

        let disconnected = |m: &mut Vec<UnmanagedMachine>| {
            let proc = "version: 8.4.11 (api:1/proto:86-101)\n 0: cs:StandAlone ro:Primary/Unknown \
                        ds:UpToDate/DUnknown   r-----\n";
            m[5].drbd = parse_replication(&format!("{proc}---\n")).unwrap();
        };
        assert_eq!(
            blockers(disconnected),
            "node1: the masters are not in sync: StandAlone, UpToDate/DUnknown"
        );

        let third = |m: &mut Vec<UnmanagedMachine>| {
            put_file(
                &mut m[3],
                "/etc/keepalived/keepalived.conf",
                runbook!("keepalived.node2.conf"),
            )
        };
        assert_eq!(
            blockers(third),
            "node4: keepalived is also configured with 172.16.0.47 on this node, which is not a \
             master"
        );

        let other_auth = |m: &mut Vec<UnmanagedMachine>| {
            put_file(&mut m[2], "/etc/mfs/mfschunkserver.cfg", "AUTH_CODE = “mfspassword”\n")
        };
        assert_eq!(blockers(other_auth), "node3: its AUTH_CODE differs from the master's");

        let from_source = |m: &mut Vec<UnmanagedMachine>| {
            for at in [1, 5] {
                m[at].packages.installed.remove("moosefs-metalogger");
            }
        };
        assert!(
            blockers(from_source)
                .contains("node1: the package moosefs-metalogger is not installed")
        );

        let rc_local = |m: &mut Vec<UnmanagedMachine>| {
            put_file(
                &mut m[5],
                "/etc/rc.local",
                "#drbdadm primary mfs\n/usr/sbin/mfsmaster start\n",
            )
        };
        assert_eq!(
            blockers(rc_local),
            "node1: /etc/rc.local starts mfsmaster, or makes the volume Primary"
        );

        let cron = |m: &mut Vec<UnmanagedMachine>| {
            put_file(
                &mut m[5],
                "/etc/cron.d/mfs",
                "* * * * * root sh -c 'service moosefs-master restart'\n",
            )
        };
        assert_eq!(
            blockers(cron),
            "node1: /etc/cron.d/mfs starts mfsmaster, or makes the volume Primary"
        );

        let hourly = |m: &mut Vec<UnmanagedMachine>| {
            let text = "#!/bin/sh\n\
                        pidof mfsmaster || su -c 'mfsmaster -c /etc/mfs/mfsmaster.cfg start'\n";
            put_file(&mut m[5], "/etc/cron.hourly/mfs", text);
        };
        assert_eq!(
            blockers(hourly),
            "node1: /etc/cron.hourly/mfs starts mfsmaster, or makes the volume Primary"
        );

        let check = |m: &mut Vec<UnmanagedMachine>| {
            put_file(
                &mut m[1],
                "/var/spool/cron/root",
                "#* * * * * /opt/start.sh\n\
                 * * * * * /bin/sh /opt/check.sh >/dev/null\n",
            );
            put_file(
                &mut m[1],
                "/opt/check.sh",
                runbook!("check_drbd.sh").trim_start_matches("#!/bin/bash"),
            );
            put_file(&mut m[1], "/opt/start.sh", "#!/bin/sh\nmfsmaster start\n");
        };

        assert_eq!(
            blockers(check),
            "node2: /var/spool/cron/root calls /opt/check.sh, which stops keepalived, or releases \
             the volume"
        );

        let harmless = |m: &mut Vec<UnmanagedMachine>| {
            put_file(
                &mut m[5],
                "/etc/rc.local",
                "# mfsmaster start\n\
                 ping -c 1 mfsmaster\n\
                 mfsmaster -c /etc/mfs/mfsmaster.cfg test\n",
            );
            put_file(
                &mut m[5],
                "/etc/cron.d/watch",
                "* * * * * root systemctl -q is-active moosefs-master || logger no master\n",
            );
            put_file(&mut m[5], "/etc/fstab", "/dev/drbd0 /data/drbd xfs noauto 0 0\n");
        };

        assert_eq!(blockers(harmless), "");
        let at_boot = |m: &mut Vec<UnmanagedMachine>| {
            put_file(&mut m[1], "/etc/fstab", "/dev/drbd0 /data/drbd xfs defaults 0 0\n")
        };
        assert_eq!(blockers(at_boot), "node2: /etc/fstab mounts /data/drbd at boot");

        let old_hosts = |m: &mut Vec<UnmanagedMachine>| {
            m[2].discovery.names.insert("mfsmaster".into(), Ipv4Addr::new(172, 16, 0, 41));
        };
        assert_eq!(
            blockers(old_hosts),
            "node3: its master mfsmaster is 172.16.0.41, not the virtual IP 172.16.0.47"
        );
        assert!(
            blockers(|m| put_file(
                &mut m[5],
                "/etc/mfs/mfsexports.cfg",
                "* / rw,md5pass=0123\n* . rw\n"
            ))
            .contains("cannot reproduce")
        );
        assert!(
            blockers(|m| put_file(
                &mut m[5],
                "/etc/mfs/mfsmaster.cfg",
                "AUTH_CODE = mfspassword\nDATA_PATH = /var/lib/mfs\n"
            ))
            .contains("mfsmaster uses /data/drbd/mfs")
        );

        // /var/lib/mfs may be a link to the volume.
        let no_data_path = |m: &mut Vec<UnmanagedMachine>| {
            put_file(&mut m[5], "/etc/mfs/mfsmaster.cfg", "AUTH_CODE = mfspassword\n")
        };
        assert_eq!(
            blockers(no_data_path),
            "node1: mfsmaster uses /data/drbd/mfs, but mfsmaster.cfg says /var/lib/mfs"
        );
    }

    /// The cluster's inventory was lost, and is recreated from the machines.
    #[test]
    fn a_cluster_of_mfsctl_becomes_an_inventory_again() {
        let mut machines = runbook_cluster();
        let elects = "vrrp_instance mfs {\n virtual_router_id 52\n virtual_ipaddress {\n \
                      127.77.0.52/32 dev lo\n }\n\
                      }\n";
        for at in [1, 5] {
            put_file(
                &mut machines[at],
                "/etc/keepalived/keepalived.conf",
                &format!("# Written by mfsctl.\n{elects}"),
            );
            put_file(
                &mut machines[at],
                "/etc/mfs-ha.conf",
                "NODE=node1\nVIP=172.16.0.47\nVIP_PREFIX=24\nELECTED=127.77.0.52\n",
            );
        }

        let (_, cluster, remarks) = draft_and_load(&machines);
        assert_eq!(
            (cluster.vip.address, cluster.keepalived.router_id),
            (Ipv4Addr::new(172, 16, 0, 47), 52)
        );
        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
    }

    #[test]
    fn keepalived_sample_files_are_ignored() {
        let mut machines = runbook_cluster();
        let sample = "vrrp_instance VI_1 {\n virtual_ipaddress {\n 192.168.200.16\n }\n}\n";
        for (at, text) in
            [(5, runbook!("keepalived.node1.conf")), (1, runbook!("keepalived.node2.conf"))]
        {
            put_file(&mut machines[at], "/etc/keepalived/keepalived.conf", "");
            put_file(&mut machines[at], "/etc/keepalived/mfs.conf", text);
            put_file(&mut machines[at], "/etc/keepalived/keepalived.conf.sample", sample);
        }
        assert_eq!(
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker),
            [""; 0]
        );
    }

    /// keepalived would ignore mfsctl's file, and with the old one it would start as BACKUP on the
    /// node where mfsmaster runs.
    #[test]
    fn a_keepalived_that_reads_another_file_is_refused() {
        let sample = "vrrp_instance VI_1 {\n virtual_ipaddress {\n 192.168.200.16\n }\n}\n";
        let blockers = |name: &str| {
            let mut machines = runbook_cluster();
            for at in [1, 5] {
                let text = machines[at].file_text("/etc/keepalived/keepalived.conf").to_owned();
                put_file(&mut machines[at], "/etc/keepalived/keepalived.conf", sample);
                put_file(&mut machines[at], name, &text);
                let options =
                    format!("# Options, -f for a file\nKEEPALIVED_OPTIONS=\"-D -f {name}\"\n");
                put_file(&mut machines[at], "/etc/sysconfig/keepalived", &options);
            }
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker)
        };

        assert_eq!(blockers("/etc/keepalived/keepalived.conf"), [""; 0]);
        let other = "keepalived reads /etc/keepalived/mfs.conf";
        assert_eq!(
            blockers("/etc/keepalived/mfs.conf"),
            [format!("node2: {other}"), format!("node1: {other}")]
        );
    }

    #[test]
    fn the_virtual_address_is_the_one_that_the_machines_use() {
        let web = "vrrp_instance VI_WEB {\n virtual_router_id 9\n virtual_ipaddress {\n \
                   172.16.0.50\n }\n\
                   }\n";
        let mut machines = runbook_cluster();
        for (at, text) in
            [(5, runbook!("keepalived.node1.conf")), (1, runbook!("keepalived.node2.conf"))]
        {
            put_file(&mut machines[at], "/etc/keepalived/keepalived.conf", &format!("{web}{text}"));
            machines[at].discovery.names.clear();
        }

        let (_, cluster, remarks) = draft_and_load(&machines);
        assert_eq!(
            (cluster.vip.address, cluster.keepalived.router_id),
            (Ipv4Addr::new(172, 16, 0, 47), 51)
        );

        let more = "keepalived does more than hold 172.16.0.47: vrrp_instance VI_WEB";
        assert_eq!(
            remarks_of_severity(&remarks, RemarkSeverity::Blocker),
            [format!("node2: {more}"), format!("node1: {more}")]
        );
    }

    #[test]
    fn mounts_of_other_clusters_are_left_alone() {
        let mut machines = runbook_cluster();
        let fstab = format!(
            "{}mfsmount /mnt/b fuse mfsmaster=mfs-b,mfspassword=9WpV9odJ 0 0\n",
            runbook!("fstab")
        );
        put_file(&mut machines[0], "/etc/fstab", &fstab);
        for (last, mounts) in [(99, 2), (42, 3)] {
            machines[0].discovery.names.insert("mfs-b".into(), Ipv4Addr::new(172, 16, 0, last));
            let (_, cluster, remarks) = draft_and_load(&machines);
            assert_eq!(cluster.node("node6").unwrap().mounts.len(), mounts);
            let other = "node6: /etc/fstab mounts /mnt/b from mfs-b".to_owned();
            assert_eq!(
                remarks_of_severity(&remarks, RemarkSeverity::Change).contains(&other),
                mounts == 2
            );
        }
    }

    #[test]
    fn a_mount_that_the_master_refuses_is_left_alone() {
        let mut machines = runbook_cluster_with_file(
            0,
            "/etc/rc.local",
            "/usr/bin/mfsmount /mnt1 -H mfsmaster -S /backup/db\n",
        );
        let mounts = |machines: &[UnmanagedMachine]| {
            draft_and_load(machines).1.node("node6").unwrap().mounts.len()
        };
        assert_eq!(mounts(&machines), 1);
        assert!(
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Change)
                .iter()
                .any(|r| r.contains("/etc/rc.local has /mnt1, which the master refuses"))
        );

        let mounted = MountEntry {
            source: "mfsmaster:9421".into(),
            target: "/mnt1".into(),
            fs: "fuse.mfs".into(),
            options: vec![],
        };
        machines[0].mounts.mounted.push(mounted);
        assert_eq!(mounts(&machines), 2, "somebody typed its password");

        let node6 = draft_and_load(&machines).1.node("node6").unwrap().clone();
        assert!(node6.mounts.iter().all(|m| m.password.is_some()), "the next boot needs it");
        put_file(
            &mut machines[5],
            "/etc/mfs/mfsexports.cfg",
            "* / rw,alldirs,password=a\n\
             172.16.0.0/24 / rw,alldirs,password=b\n\
             * . rw\n",
        );

        let unknown = "node6: /etc/rc.local mounts /mnt1 with a password that mfsctl cannot read";
        assert_eq!(
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker),
            [unknown]
        );
    }

    #[test]
    fn a_mount_with_a_hidden_password_keeps_the_rights_that_it_gives() {
        let mut machines = runbook_cluster_with_file(
            0,
            "/etc/rc.local",
            "/usr/bin/mfsmount /mnt1 -H mfsmaster -o mfsmd5pass=00ff\n",
        );
        let mounted = MountEntry {
            source: "mfsmaster:9421".into(),
            target: "/mnt1".into(),
            fs: "fuse.mfs".into(),
            options: vec![],
        };

        machines[0].mounts.mounted.push(mounted);
        put_file(
            &mut machines[5],
            "/etc/mfs/mfsexports.cfg",
            "* / ro,alldirs\n172.16.0.0/24 / rw,alldirs,password=9WpV9odJ\n* . rw\n",
        );

        let node6 = draft_and_load(&machines).1.node("node6").unwrap().clone();
        let mount = node6.mounts.iter().find(|m| m.path == "/mnt1").unwrap();
        assert_eq!(mount.password.as_ref().map(Secret::expose), Some("9WpV9odJ"));
    }

    #[test]
    fn a_mount_at_boot_has_the_options_of_its_own_command() {
        let text = "(sleep 9; mfsmount /a -H m -S /x)&\n\
                    mfsmount /b -H m \\\n-o \"mfssubfolder=/y,mfspassword=p\" && mfsmount /c -S /z \
                    >/dev/null 2>&1\n";
        let found = config::parse_rc_local_mounts(text);
        let shown: Vec<String> = found
            .iter()
            .map(|f| format!("{} {} {}", f.mount.path, f.master, f.mount.folder))
            .collect();
        assert_eq!(shown, ["/a m /x", "/b m /y", "/c mfsmaster /z"]);
        assert_eq!(found[1].mount.password.as_ref().map(Secret::expose), Some("p"));
    }

    #[test]
    fn options_from_a_config_file_belong_to_the_mount() {
        let mut machines = runbook_cluster();
        let fstab = "mfsmount /data/upload fuse defaults 0 0\n\
                     mfsmount /mnt/b fuse mfscfgfile=/etc/mfs/b.cfg 0 0\n";
        for (path, text) in [
            ("/etc/fstab", fstab),
            ("/etc/rc.local", ""),
            (
                "/etc/mfs/mfsmount.cfg",
                "# mfsport=1\n\
                 /mnt/mfs\n\
                 nosuid,mfspassword=9WpV9odJ\n mfssubfolder=/pro1 \n",
            ),
            ("/etc/mfs/b.cfg", "mfspassword=9WpV9odJ\n"),
        ] {
            put_file(&mut machines[0], path, text);
        }

        let node6 = draft_and_load(&machines).1.node("node6").unwrap().clone();
        let shown: Vec<String> = node6
            .mounts
            .iter()
            .map(|m| format!("{} {} {} {:?}", m.path, m.folder, m.port, m.options))
            .collect();
        assert_eq!(shown, [r#"/data/upload /pro1 9421 ["nosuid"]"#, "/mnt/b / 9421 []"]);
        assert!(node6.mounts.iter().all(|m| m.password.is_some()));

        for (file_wins, folder) in [(true, "/b"), (false, "/a")] {
            let mut mount =
                config::parse_fstab_mounts("mfsmount /m fuse mfssubfolder=/a,ro 0 0\n").remove(0);
            config::merge_mount_config(&mut mount, "mfssubfolder=/b\nro,nodev\n", file_wins);
            assert_eq!(
                (mount.mount.folder.as_str(), mount.mount.options),
                (folder, vec!["ro".to_owned(), "nodev".to_owned()])
            );
        }

        assert_eq!(
            config::parse_mfsmount_args(&["-c", "/etc/mfs/b.cfg", "/m"]).unwrap().mount.options,
            ["mfscfgfile=/etc/mfs/b.cfg"]
        );
    }

    #[test]
    fn dropped_replication_link_and_mail_scripts_are_reported() {
        let apart = runbook!("mfs.res").replace("172.16.0.4", "10.0.0.4");
        for (path, text, expected) in [
            ("/etc/drbd.d/mfs.res", apart.as_str(), "node1: DRBD replicates over 10.0.0.41"),
            (
                "/etc/keepalived/script/mail_notify.py",
                "import smtplib\n",
                "node1: /etc/keepalived/script/mail_notify.py sends mail",
            ),
        ] {
            let changes = remarks_of_severity(
                &draft_and_load(&runbook_cluster_with_file(5, path, text)).2,
                RemarkSeverity::Change,
            );
            assert!(changes.contains(&expected.to_owned()), "{changes:?}");
        }
    }

    #[test]
    fn a_machine_behind_a_router_has_the_address_that_it_was_named_by() {
        let mut machines = runbook_cluster();
        machines[0].network.addresses[0].address = Ipv4Addr::new(10, 9, 0, 11);
        assert!(
            draft_inventory(&machines, "mfs", &mut AdoptionRemarks::default())
                .unwrap_err()
                .contains("specify the machine by its address")
        );

        machines[0].ssh_target = "root@10.9.0.11:22".into();
        assert_eq!(
            draft_and_load(&machines).1.node("node6").unwrap().address,
            Ipv4Addr::new(10, 9, 0, 11)
        );

        machines[0].ssh_target = "web1".into();
        machines[0].location.ssh_address = Some(Ipv4Addr::new(10, 9, 0, 11));
        assert_eq!(
            draft_and_load(&machines).1.node("node6").unwrap().address,
            Ipv4Addr::new(10, 9, 0, 11),
            "or was reached at"
        );
    }

    #[test]
    fn master_with_an_invalid_host_name_blocks_the_adoption() {
        let mut machines = runbook_cluster();
        machines[1].system.hostname = "mfs-n2-".into();
        for at in [1, 5] {
            put_file(
                &mut machines[at],
                "/etc/drbd.d/mfs.res",
                &runbook!("mfs.res").replace("node2", "mfs-n2-"),
            );
        }

        assert!(
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker)
                .join("")
                .starts_with("mfs-n2-: the host name is not valid")
        );

        machines[0].system.hostname = "localhost.localdomain".into();
        assert!(draft_and_load(&machines).1.node("node-172-16-0-11").is_some());
    }

    #[test]
    fn the_rate_of_synchronisation_is_kept() {
        let text = runbook!("global_common.conf")
            .replace("on-io-error detach;", "on-io-error detach;\n resync-rate 40M;");
        let (_, cluster, remarks) =
            draft_and_load(&runbook_cluster_with_file(5, "/etc/drbd.d/global_common.conf", &text));
        assert_eq!(cluster.drbd.resync_rate.to_string(), "40M");
        assert!(
            !remarks_of_severity(&remarks, RemarkSeverity::Change)
                .iter()
                .any(|found| found.contains("resync-rate"))
        );
    }

    #[test]
    fn unsupported_clusters_fail_with_a_reason() {
        let error_after = |change: fn(&mut Vec<UnmanagedMachine>)| {
            let mut machines = runbook_cluster();
            change(&mut machines);
            draft_inventory(&machines, "mfs", &mut AdoptionRemarks::default()).unwrap_err()
        };
        assert!(error_after(|m| m[5].discovery.daemons.clear()).contains("runs on none"));
        assert!(error_after(|m| drop(m.remove(1))).contains("\"node2\""));
        assert!(
            error_after(|m| add_daemon(&mut m[1], "mfsmaster", None, "/x", ""))
                .contains("node2 and node1")
        );
        assert!(error_after(|m| m[5].mounts.mounted.clear()).contains("not replicated"));
        assert!(error_after(|m| m[5].packages.installed.clear()).contains("package"));

        let over_the_copies = |m: &mut Vec<UnmanagedMachine>| {
            m[5].mounts.mounted[0].target = "/var/lib/mfs".into();
            m[5].discovery.daemons.iter_mut().for_each(|d| d.directory = "/var/lib/mfs".into());
        };
        assert!(
            error_after(over_the_copies).contains("set DATA_PATH = /data/drbd on both masters")
        );

        for (text, replacement, expected) in [
            ("/dev/vgdrbr/mfs", "/dev/vdb1", "logical volume"),
            (
                "on node1{",
                "on node9 { address 172.16.0.49:7788; }\n on node1{",
                "has 3 machines (node9, node1, node2)",
            ),
            ("meta-disk internal", "meta-disk /dev/vdc1[0]", "metadata on /dev/vdc1[0]"),
        ] {
            let machines = runbook_cluster_with_file(
                5,
                "/etc/drbd.d/mfs.res",
                &runbook!("mfs.res").replace(text, replacement),
            );
            assert!(
                draft_inventory(&machines, "mfs", &mut AdoptionRemarks::default())
                    .unwrap_err()
                    .contains(expected),
                "{expected}"
            );
        }
    }

    #[test]
    fn metadata_elsewhere_on_the_volume_stays_or_is_moved() {
        let at = |directory: &str| {
            let mut machines = runbook_cluster();
            machines[5]
                .discovery
                .daemons
                .iter_mut()
                .filter(|d| d.name == "mfsmaster")
                .for_each(|d| directory.clone_into(&mut d.directory));
            put_file(
                &mut machines[5],
                "/etc/mfs/mfsmaster.cfg",
                &runbook!("mfsmaster.cfg").replace("/data/drbd/mfs", directory),
            );
            let (_, cluster, remarks) = draft_and_load(&machines);
            (cluster.data_path(), crate::report::adopt::render_remarks(&remarks.0))
        };

        let (path, changes) = at("/data/drbd/moosefs/master");
        assert_eq!(path, "/data/drbd/moosefs/master");
        assert!(!changes.contains("the metadata is in"), "{changes}");
        let (path, changes) = at("/data/drbd");
        assert_eq!(path, "/data/drbd/mfs");
        assert!(changes.contains("the metadata is in /data/drbd itself"), "{changes}");
        assert!(changes.contains("your backups must read it there"), "{changes}");
    }

    #[test]
    fn parses_untidy_configuration_files() {
        let (parsed, unparsed) = config::parse_daemon_settings(
            "# a\n\
             LOCK_MEMORY =\n\
             BACK_LOGS = 5 # once 3\n\
             BACK_LOGS=7\n\
             认证\n\
             NICE_LEVEL = -\n",
        );
        assert_eq!(
            (
                setting_value(&parsed, "BACK_LOGS"),
                setting_value(&parsed, "LOCK_MEMORY"),
                setting_value(&parsed, "NICE_LEVEL")
            ),
            (Some("7"), None, Some("-"))
        );
        assert_eq!(unparsed, ["认证"]);
        assert_eq!(
            setting_value(&config::parse_daemon_settings("AUTH_CODE = a#b=c \r\n").0, "AUTH_CODE"),
            Some("a#b=c")
        );

        let (parsed, unparsed) =
            config::parse_exports_config("# all\n* / rw,password=a#b\n* . rw # the trash\n");
        assert_eq!(
            (parsed[0].password.as_ref().unwrap().expose(), parsed.len(), unparsed.len()),
            ("md5 6457c7988b74a5dd2057c7bf0905389e", 1, 1)
        );

        let (parsed, unparsed) = config::parse_hdd_config(
            "mfschunk保存数据的路径，建议使用单独的LVM 逻辑卷\n*/data/mfs/ 10GiB\n/mnt/a\n",
        );
        assert_eq!(
            (parsed[0].marks.is_for_removal, parsed[0].path.as_str(), parsed[0].limit.as_deref()),
            (true, "/data/mfs", Some("10GiB"))
        );
        assert_eq!((parsed.len(), unparsed.len()), (2, 1));
    }

    #[test]
    fn the_draft_keeps_digests_rack_names_and_the_limits_of_moosefs_4() {
        let digest = "c8dae1c50e092f3d877192fc555b1dcf";
        let exports = format!("* / rw,alldirs,password=9WpV9odJ\n* /données md5pass={digest}\n");
        let mut machines = runbook_cluster_with_file(5, "/etc/mfs/mfsexports.cfg", &exports);
        put_file(&mut machines[5], "/etc/mfs/mfstopology.cfg", "* hall1|rack2\n10.0.0.1 1.5\n");
        put_file(&mut machines[2], "/etc/mfs/mfshdd.cfg", "~>/data/数据 =-10%\n");
        for master in [1, 5] {
            machines[master].packages.installed.insert("moosefs-master".into(), "4.59.2-1".into());
        }

        let (_, cluster, remarks) = draft_and_load(&machines);

        assert_eq!(cluster.exports[1].path, "/données");
        assert!(cluster.secrets().contains(&Secret::new(digest)));
        let racks = Vec::from_iter(cluster.topology.iter().map(|entry| entry.switch.to_string()));
        assert_eq!(racks, ["hall1|rack2", "1.5"]);
        let disk = &cluster.node("node3").unwrap().disks[0];
        assert_eq!(disk.config_line().to_string(), ">~/data/数据 =-10%");
        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
        assert_eq!(difference_names(&remarks), [""; 0]);
    }

    /// A directory that is missing from the inventory would be removed from mfshdd.cfg, and its
    /// chunks would be lost to the cluster.
    #[test]
    fn no_directory_with_chunks_is_forgotten() {
        let machines = runbook_cluster_with_file(
            2,
            "/etc/mfs/mfshdd.cfg",
            "~*/data/a 90%\n\
             ~/data/b\r\n\
             </data/c\t-5GiB\n\
             /data/d e\n\
             */data/f 1 TiB\n",
        );

        let (_, cluster, remarks) = draft_and_load(&machines);
        let disks = cluster.node("node3").unwrap().disks.iter();
        assert_eq!(
            Vec::from_iter(disks.map(|disk| disk.config_line().to_string())),
            ["*~/data/a", "~/data/b", "</data/c -5GiB", "/data/d e"]
        );

        let remark_for = |path: &str| format!("node3: chunks are stored in {path}");
        assert_eq!(
            remarks_of_severity(&remarks, RemarkSeverity::Blocker),
            [remark_for("/data/f 1 TiB")]
        );
        assert_eq!(
            difference_names(&remarks),
            ["disk-options:node3:/data/a"],
            "3.0 has no percent"
        );
    }

    /// The other one may have the lower process id: its directories would replace those of the
    /// first one.
    #[test]
    fn of_two_chunkservers_the_one_with_the_default_config_is_adopted() {
        let mut machines = runbook_cluster();
        let second = "/usr/sbin/mfschunkserver -c /etc/mfs/second.cfg start";
        add_daemon(&mut machines[2], "mfschunkserver", None, "/var/lib/mfs2", second);
        machines[2].discovery.daemons.reverse();
        put_file(
            &mut machines[2],
            "/etc/mfs/second.cfg",
            "AUTH_CODE = mfspassword\nHDD_CONF_FILENAME = /etc/mfs/second.hdd\n",
        );
        put_file(&mut machines[2], "/etc/mfs/second.hdd", "/data/second\n");

        let (_, cluster, remarks) = draft_and_load(&machines);
        let disks: Vec<&str> =
            cluster.node("node3").unwrap().disks.iter().map(|d| d.path.as_str()).collect();
        assert_eq!(disks, ["/data/mfs"]);

        let changes = remarks_of_severity(&remarks, RemarkSeverity::Change);
        assert!(
            changes.contains(
                &"node3: another mfschunkserver is running, with /etc/mfs/second.cfg".to_owned()
            ),
            "{changes:?}"
        );
    }

    #[test]
    fn parses_mounts_of_every_form() {
        let text = "mfsmount /mnt fuse mfsmaster=10.0.0.1,mfsport=,_netdev\n\
                    mfsmaster: /mnt/mfs moosefs defaults 0 0\n\
                    h:9500:/a /b moosefs ro,noatime 0 0\n\
                    #mfsmount /c fuse x 0 0\n\
                    /dev/sda1 /d ext4 defaults 0 0\n";
        let all = config::parse_fstab_mounts(text);
        let show = |f: &config::DiscoveredMount| {
            format!(
                "{} {} {} {} {:?}",
                f.master, f.mount.port, f.mount.folder, f.mount.path, f.mount.options
            )
        };

        let shown: Vec<String> = all.iter().map(show).collect();
        assert_eq!(
            shown,
            [
                "10.0.0.1 9421 / /mnt []",
                "mfsmaster 9421 / /mnt/mfs []",
                "h 9500 /a /b [\"ro\", \"noatime\"]"
            ]
        );
        assert_eq!(all[1].mount.form, MountForm::Nfs);

        let command = |line: &str| {
            config::parse_mfsmount_args(&line.split(' ').collect::<Vec<_>>()).map(|f| show(&f))
        };
        assert_eq!(
            command("/mnt1 -H h -P9500 -S /backup/db").unwrap(),
            "h 9500 /backup/db /mnt1 []"
        );
        assert_eq!(command("-H h -o mfspassword=x,ro /m/").unwrap(), "h 9421 / /m [\"ro\"]");
        assert_eq!(command("-m /meta -H h").unwrap(), "h 9421 . /meta []");
    }

    #[test]
    fn parses_discovery_output() {
        let text = "@77|mfsmaster|keepalived.service|/data/drbd/mfs\n mfsmaster\n -c\n /opt/a \
                    b.cfg\n start\n\
                    @9|mfsmount||/\n mfsmount\n\
                    ---\n\
                    /etc/fstab\n\
                    ---\n\
                    mfsmaster 172.16.0.47\n\
                    x \n";
        let running = parse_discovery(text).unwrap();
        assert_eq!(running.daemons[1].unit.as_deref(), Some("keepalived.service"));
        assert_eq!(running.paths, ["/etc/fstab", "/opt/a b.cfg"]);
        assert_eq!(running.names.len(), 1);
        assert!(parse_discovery("x\n---\n---\n").is_err());
    }

    #[test]
    fn files_that_a_configuration_names_are_read_too() {
        let dir = FakeNodeDir::with_files(&[("exports", "")]);
        dir.write(
            "mfsmaster.cfg",
            format!(
                "# TOPOLOGY_FILENAME = {dir}/exportsx\n EXPORTS_FILENAME={dir}/exports # ours\n"
            ),
        );

        let text = run_shell(
            &SCRIPT.split("echo ---\n").nth(1).unwrap().replace("/etc/mfs/", &dir.path_of("")),
        );
        assert!(
            [dir.path_of("exports"), dir.path_of("mfsmaster.cfg")]
                .iter()
                .all(|path| text.lines().any(|line| line == path)),
            "{text}"
        );

        let settings = "AUTH_CODE = mfspassword\n\
                        DATA_PATH = /data/drbd/mfs\n\
                        EXPORTS_FILENAME = /data/drbd/exports\n";
        let mut machines = runbook_cluster_with_file(5, "/etc/mfs/mfsmaster.cfg", settings);
        assert_eq!(
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker),
            ["node1: /data/drbd/exports could not be read, so the exports are not known"]
        );

        put_file(&mut machines[5], "/data/drbd/exports", "* / ro,password=x\n");
        assert_eq!(draft_and_load(&machines).0.exports.len(), 1);
    }

    /// They are found in any directory, whatever the encoding of the comments next to them.
    #[test]
    fn scripts_that_keepalived_and_cron_call_are_read_too() {
        let dir = FakeNodeDir::with_files(&[
            ("default/keepalived", ""),
            ("plain.sh", "date\n"),
            ("program", "\x7fELF"),
        ]);
        for name in ["check", "cron.hourly/mfs", "notify", "old"] {
            dir.write(name, "#!/bin/sh\n");
        }

        dir.write(
            "crontab",
            format!(
                "*/5 * * * * root sh {dir}/check >/dev/null\n\
                 # {dir}/old\n\
                 * * * * * {dir}/program; sh {dir}/plain.sh\n"
            ),
        );

        let conf = [
            &b"! \xd6\xd0\xce\xc4\n\xce\xc4 notify_master \""[..],
            dir.path_of("notify").as_bytes(),
            b" MASTER\"\r\n",
        ]
        .concat();
        dir.write("keepalived/keepalived.conf", conf);

        let paths = SCRIPT.split("echo ---\n").nth(1).unwrap().replace("/etc/", &dir.path_of(""));
        let text = run_shell(&format!("{BOUNDED_FUNCTION}{paths}"));
        let names = ["default/keepalived", "mfs", "check", "notify", "old", "plain.sh", "program"];
        let found: Vec<&str> =
            text.lines().filter(|line| names.iter().any(|name| line.ends_with(name))).collect();
        assert_eq!(
            found,
            ["default/keepalived", "cron.hourly/mfs", "check", "notify", "plain.sh"]
                .map(|name| dir.path_of(name)),
            "{text}"
        );
    }

    #[test]
    fn master_of_a_mount_is_resolved_for_every_source_format() {
        let dir = tempfile::tempdir().unwrap();
        let table = dir.path().join("table");
        let names = SCRIPT
            .rsplit("echo ---\n")
            .next()
            .unwrap()
            .replace("/proc/mounts", table.to_str().unwrap());
        for source in ["mfs#localhost:9421", r"mfs\043localhost:9421", "localhost:9421"] {
            std::fs::write(&table, format!("{source} /mnt/mfs fuse rw 0 0\n")).unwrap();
            let text = format!("---\n---\n{}", run_shell(&names));
            let running = parse_discovery(&text).unwrap();
            assert_eq!(running.names.get("localhost"), Some(&Ipv4Addr::LOCALHOST), "{source}");
        }
    }

    #[test]
    fn hidden_mfsmount_arguments_are_read_from_the_params_file() {
        let mount = FakeNodeDir::with_files(&[]);
        let point = mount.to_string();
        let proc = FakeNodeDir::with_files(&[
            ("5/comm", "mfsmount\n"),
            ("5/cmdline", &format!("mfsmount (mounted on: {point})\0\0\0")),
        ]);
        let processes =
            SCRIPT.split("echo ---").next().unwrap().replace("/proc/", &proc.path_of(""));
        let discover = || {
            let text =
                format!("{}---\n---\n", run_shell(&format!("{BOUNDED_FUNCTION}{processes}")));
            let running = parse_discovery(&text).unwrap();
            config::parse_mfsmount_args(
                &running.daemons[0]
                    .arguments
                    .iter()
                    .skip(1)
                    .map(String::as_str)
                    .collect::<Vec<_>>(),
            )
        };

        assert_eq!(discover(), None, "it does not answer");
        let params = "mfsmaster: 10.0.0.1\n\
                      mfsport: 9500\n\
                      mfsbind: (not defined)\n\
                      mfssubfolder: /a\n\
                      mfspassword: \n\
                      mfsioretries: 30\n\
                      mfsdebug: (defined)\n\
                      mfsdelayedinit: (defined)\n\
                      mfsnoxattrs: (defined)\n\
                      mfscachemode: NEVER\n\
                      master_sesflags: 0\n";

        mount.write(".params", params);
        mount.write("sustained/file", "A directory of this name does not make it the trash.");
        proc.write("5/exe", "\0mfsmaster: %s\n\0");
        assert_eq!(discover(), None, "reading the file can crash 3.0.104 to 3.0.113");

        proc.write("5/exe", "\0mfsmaster: %s\n\0moosefs_mount_version: %s\n\0");
        let found = discover().unwrap();
        assert_eq!(
            (found.master.as_str(), found.mount.port, found.mount.folder.as_str()),
            ("10.0.0.1", 9500, "/a")
        );
        assert_eq!(
            (found.mount.path, found.mount.options.join(",").as_str()),
            (point, "mfsmd5pass=,mfsnoxattrs,mfscachemode=NEVER")
        );
    }

    #[test]
    fn a_daemon_belongs_to_its_systemd_unit_and_a_warm_standby_is_left_out() {
        let proc = FakeNodeDir::with_files(&[]);
        for (pid, cgroup) in [
            ("5", "0::/system.slice/moosefs-master.service\n"),
            ("6", "0::/system.slice/mfs-warm.service\n"),
            ("7", "9:pids:/system.slice/keepalived.service\n1:name=systemd:/\n"),
            ("8", "9:pids:/\n1:name=systemd:/system.slice/keepalived.service\n"),
        ] {
            for (name, text) in
                [("comm", "mfsmaster\n"), ("cgroup", cgroup), ("cmdline", "mfsmaster\0")]
            {
                proc.write(&format!("{pid}/{name}"), text);
            }
        }

        let processes =
            SCRIPT.split("echo ---").next().unwrap().replace("/proc/", &proc.path_of(""));
        let text = run_shell(&processes);
        let units: Vec<&str> = text
            .lines()
            .filter(|line| line.starts_with('@'))
            .map(|line| line.split('|').nth(2).unwrap())
            .collect();
        assert_eq!(units, ["moosefs-master.service", "", "keepalived.service"], "{text}");
    }

    #[test]
    fn a_promoted_warm_master_uses_the_real_configuration() {
        let started_with = |path: &str| RunningDaemon {
            arguments: ["mfsmaster", "-c", path].map(str::to_owned).into(),
            ..Default::default()
        };
        assert_eq!(
            started_with(node_files::ha::WARM_MASTER_CFG.path).config_path(),
            Some(MASTER_CFG)
        );
        assert_eq!(started_with("/srv/other.cfg").config_path(), Some("/srv/other.cfg"));
    }
}
