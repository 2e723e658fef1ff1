//! Lists the chunkservers of an unmanaged machine. The entry point is
//! [`UnmanagedMachine::chunkservers`].

use moosefs::protocol::{ChunkserverInfo, MasterReport};

use super::{RunningDaemon, UnmanagedMachine, config};
use crate::inventory::layout::chunkserver::ChunkserverFiles;
use crate::inventory::layout::moosefs::{INSTANCE_CFG, TEMPLATE_INSTANCE_CFG};
use crate::inventory::rule::validate_instance_name;

const PROGRAM: &str = "mfschunkserver";

/// A chunkserver that runs on an unmanaged machine, or the default one if none does.
pub struct UnmanagedChunkserver<'a> {
    pub process: Option<&'a RunningDaemon>,
    pub config_path: String,
    pub settings: Vec<(String, String)>,
    /// The name that it gets as an instance, or `None` if it becomes the default chunkserver.
    pub instance: Option<String>,
}

impl UnmanagedMachine {
    /// Returns the machine's chunkservers, the default one first.
    pub fn chunkservers(&self) -> Vec<UnmanagedChunkserver<'_>> {
        // Processes with the same working directory, which holds the lock, are one daemon.
        let mut processes: Vec<&RunningDaemon> = Vec::new();
        for process in self.discovery.daemons.iter().filter(|daemon| daemon.name == PROGRAM) {
            if processes.iter().all(|other| other.directory != process.directory) {
                processes.push(process);
            }
        }

        if processes.is_empty() {
            return vec![self.describe_chunkserver(None, false)];
        }
        let mut all = Vec::from_iter(
            processes
                .iter()
                .map(|process| self.describe_chunkserver(Some(process), processes.len() > 1)),
        );
        all.sort_by_key(|server| (server.instance.is_some(), server.port()));
        all
    }

    fn describe_chunkserver<'a>(
        &'a self,
        process: Option<&'a RunningDaemon>,
        has_others: bool,
    ) -> UnmanagedChunkserver<'a> {
        let default_path = self.built_in_config_path(PROGRAM, process);
        let config_path =
            process.and_then(RunningDaemon::config_path).unwrap_or(&default_path).to_owned();
        let settings = config::parse_daemon_settings(self.file_text(&config_path)).0;

        let unit = process.and_then(|process| ChunkserverFiles::of_unit(process.unit.as_deref()?));
        let is_default =
            unit.map_or(!has_others || config_path == default_path, |unit| unit.instance.is_none());
        let instance = (!is_default).then(|| {
            let name = unit
                .and_then(|unit| unit.instance)
                .filter(|name| is_usual_instance(name, &config_path));
            name.map_or_else(
                || format!("port{}", config::chunkserver_port(&settings)),
                str::to_owned,
            )
        });
        UnmanagedChunkserver { process, config_path, settings, instance }
    }
}

/// Returns whether a package's template starts the instance `name`. If it reads another file, the
/// operator has changed its command, which would also override the unit that mfsctl writes.
fn is_usual_instance(name: &str, config_path: &str) -> bool {
    let usual = [INSTANCE_CFG, TEMPLATE_INSTANCE_CFG].map(|pattern| pattern.replace('*', name));
    validate_instance_name(name).is_ok() && usual.iter().any(|path| path == config_path)
}

impl UnmanagedChunkserver<'_> {
    pub fn port(&self) -> u16 {
        config::chunkserver_port(&self.settings)
    }

    /// Returns the names of the unit and the files that mfsctl gives it.
    pub fn files(&self) -> ChunkserverFiles<'_> {
        ChunkserverFiles { instance: self.instance.as_deref() }
    }

    /// Returns its entry in the master's list, if it is connected.
    pub fn find_entry<'r>(
        &self,
        machine: &UnmanagedMachine,
        report: &'r MasterReport,
    ) -> Option<&'r ChunkserverInfo> {
        report.chunkservers.iter().find(|server| {
            server.connected
                && server.port == self.port()
                && machine.network.has_address(server.registered_address)
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::fact::network::InterfaceAddress;
    use crate::fact::unmanaged::remark::RemarkSeverity;
    use crate::fact::unmanaged::testing::*;

    use super::*;

    const SETTINGS: &str = "CSSERV_LISTEN_PORT = 9522\nLABELS = S\nHDD_CONF_FILENAME = /etc/mfs/ssd.hdd\nAUTH_CODE = mfspassword\n";

    /// Returns the runbook's cluster with a second chunkserver on node3, which reads `config`.
    fn cluster_with_second_chunkserver(unit: Option<&str>, config: &str) -> Vec<UnmanagedMachine> {
        let mut machines = runbook_cluster_with_file(2, config, SETTINGS);
        put_file(&mut machines[2], "/etc/mfs/ssd.hdd", "/mnt/ssd\n");
        add_daemon(
            &mut machines[2],
            PROGRAM,
            unit,
            "/var/lib/ssd",
            &format!("{PROGRAM} -c {config}"),
        );

        let mut report = crate::health::testing::healthy_master_report();
        report.chunkservers.iter_mut().for_each(|server| server.labels.clear());
        let second =
            ChunkserverInfo { port: 9522, labels: "S".into(), ..report.chunkservers[0].clone() };
        report.chunkservers.push(second);
        machines[5].master_report = Some(Ok(Box::new(report)));
        machines
    }

    #[test]
    fn a_second_chunkserver_becomes_an_instance_with_its_port_labels_disks_and_data() {
        for (unit, config, name) in [
            (
                Some("moosefs-chunkserver@ssd.service"),
                "/etc/mfs/ssd/mfschunkserver.cfg",
                "node3@ssd",
            ),
            (None, "/etc/mfs/second.cfg", "node3@port9522"),
        ] {
            let (_, cluster, remarks) =
                draft_and_load(&cluster_with_second_chunkserver(unit, config));

            let server = cluster.chunkservers().nth(1).unwrap();
            assert_eq!((server.name().as_str(), server.port()), (name, 9522));
            assert_eq!(
                (server.setting("LABELS"), server.data_dir()),
                (Some("S"), "/var/lib/ssd".into())
            );
            assert!(server.has_disk("/mnt/ssd"));
            assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
        }
    }

    #[test]
    fn a_script_that_would_start_it_with_its_old_file_blocks() {
        let mut machines = cluster_with_second_chunkserver(None, "/etc/mfs/second.cfg");
        put_file(
            &mut machines[2],
            "/etc/rc.local",
            "mfschunkserver -c /etc/mfs/second.cfg start\n",
        );

        let remarks = draft_and_load(&machines).2;

        assert!(blocker_advice(&remarks, "/etc/rc.local starts").starts_with("remove that line"));
    }

    #[test]
    fn the_address_under_which_the_master_lists_them_becomes_the_storage_address() {
        let mut machines = cluster_with_second_chunkserver(None, "/etc/mfs/second.cfg");
        let address = [10, 1, 0, 43].into();
        let added = InterfaceAddress { interface: "ens192".into(), address, prefix: 24 };
        machines[2].network.addresses.push(added);
        let Some(Ok(report)) = &mut machines[5].master_report else { unreachable!() };
        for index in [0, 3] {
            let entry = &mut report.chunkservers[index];
            (entry.address, entry.registered_address) = (address, address);
        }

        let (_, cluster, remarks) = draft_and_load(&machines);

        assert_eq!(cluster.node_at(address).unwrap().address.to_string(), "172.16.0.43");
        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
    }
}
