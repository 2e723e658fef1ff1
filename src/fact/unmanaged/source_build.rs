//! Recognises MooseFS programs that were built from source, and the defaults that were built into
//! them. The entry point is [`UnmanagedMachine::identify_source_builds`].

use moosefs::protocol::{MasterReport, ReleaseVersion};

use super::config::{parse_daemon_settings, setting_value};
use super::{RunningDaemon, UnmanagedMachine};
use crate::fact::file::{FileAttributes, FileFact};
use crate::inventory::secret::Secret;

/// Each program that an adoption moves to a package, with that package.
pub const PROGRAM_PACKAGES: [(&str, &str); 4] = [
    ("mfsmaster", "moosefs-master"),
    ("mfsmetalogger", "moosefs-metalogger"),
    ("mfschunkserver", "moosefs-chunkserver"),
    ("mfsmount", "moosefs-client"),
];
/// The program, the setting and the default name of each file that a daemon reads.
const REFERENCED_FILES: [(&str, &str, &str); 4] = [
    ("mfsmaster", "EXPORTS_FILENAME", "mfsexports"),
    ("mfsmaster", "TOPOLOGY_FILENAME", "mfstopology"),
    ("mfsmaster", "MULTILAN_IPMAP_FILENAME", "mfsipmap"),
    ("mfschunkserver", "HDD_CONF_FILENAME", "mfshdd"),
];
/// The subdirectory in which an adoption keeps the programs that it replaces.
const KEPT_PROGRAMS_DIR: &str = "/before-mfsctl";

/// A running MooseFS program that no package has installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceBuiltProgram {
    pub process: RunningDaemon,
    /// Where the program was installed.
    pub path: String,
    pub config_path: String,
    /// The content of that file, with the implicit settings.
    pub config: Secret,
    /// Whether it is a further chunkserver of its machine.
    pub is_instance: bool,
    /// The built-in defaults on which its configuration file relies, as lines for that file.
    pub implicit_settings: Vec<String>,
}

impl UnmanagedMachine {
    /// Fills in [`Self::source_builds`]. It also adds their implicit settings to the content of
    /// their files, which then means the same to every reader as it would to a packaged program.
    pub fn identify_source_builds(&mut self) {
        let of_one_process =
            ["mfsmaster", "mfsmetalogger", "mfsmount"].into_iter().filter_map(|name| {
                self.describe_build(self.daemon(name)?, self.config_path(name), false)
            });
        let chunkservers = self.chunkservers().into_iter().filter_map(|server| {
            self.describe_build(server.process?, server.config_path, server.instance.is_some())
        });
        let mut builds = Vec::from_iter(of_one_process.chain(chunkservers));

        for build in &mut builds {
            if !build.implicit_settings.is_empty() {
                self.append_to_file(&build.config_path, &build.implicit_settings.join("\n"));
            }
            build.config = Secret::new(self.file_text(&build.config_path));
        }
        self.source_builds = builds;
    }

    /// Returns the first running `program` that was built from source.
    pub fn source_build(&self, program: &str) -> Option<&SourceBuiltProgram> {
        self.source_builds.iter().find(|build| build.process.name == program)
    }

    /// Returns the newest release among the machine's source builds, according to the master.
    pub fn newest_source_release(&self, report: &MasterReport) -> Option<ReleaseVersion> {
        let is_master = self.daemon("mfsmaster").is_some();
        let is_here = |address: std::net::Ipv4Addr| {
            self.network.has_address(address) || (is_master && address.is_loopback())
        };

        let metaloggers = report.metaloggers.iter().filter(|entry| is_here(entry.address));
        let chunkservers = report.chunkservers.iter().filter(|e| is_here(e.registered_address));
        let mounts = report.sessions.iter().filter(|s| s.connections > 0 && is_here(s.address));
        let newest = [
            ("mfsmaster", Some(report.version)),
            ("mfsmetalogger", metaloggers.map(|entry| entry.version).max()),
            ("mfschunkserver", chunkservers.filter_map(|entry| entry.version).max()),
            ("mfsmount", mounts.map(|session| session.version).max()),
        ];

        let built = newest.into_iter().filter(|(name, _)| self.source_build(name).is_some());
        built.filter_map(|(_, release)| release).max()
    }

    /// Describes `process`, or returns `None` if it runs a packaged program.
    fn describe_build(
        &self,
        process: &RunningDaemon,
        config_path: String,
        is_instance: bool,
    ) -> Option<SourceBuiltProgram> {
        let (directory, file) = process.program.as_deref()?.rsplit_once('/')?;
        let (_, package) = PROGRAM_PACKAGES.iter().find(|(name, _)| *name == process.name)?;
        let is_packaged = ["/usr/sbin", "/usr/bin"].contains(&directory)
            && self.packages.is_installed(package)
            && !process.is_replaced;

        (!is_packaged).then(|| SourceBuiltProgram {
            process: process.clone(),
            path: format!("{}/{file}", directory.trim_end_matches(KEPT_PROGRAMS_DIR)),
            implicit_settings: self.find_implicit_settings(process, &config_path),
            config_path,
            config: Secret::new(""),
            is_instance,
        })
    }

    fn find_implicit_settings(&self, process: &RunningDaemon, config_path: &str) -> Vec<String> {
        if process.name == "mfsmount" {
            return Vec::new();
        }

        let of_process = [
            ("WORKING_USER", process.user.clone()),
            ("WORKING_GROUP", process.group.clone()),
            ("DATA_PATH", Some(process.directory.clone())),
        ];
        let files = REFERENCED_FILES.iter().filter(|(program, ..)| *program == process.name);
        let files = files.map(|(_, key, name)| {
            let path = self.built_in_config_path(name, Some(process));
            (*key, self.files.content(&path).is_some().then_some(path))
        });

        let (configured, _) = parse_daemon_settings(self.file_text(config_path));
        let unset = of_process.into_iter().chain(files);
        let unset = unset.filter(|(key, _)| setting_value(&configured, key).is_none());
        unset.filter_map(|(key, value)| Some(format!("{key} = {}", value?))).collect()
    }

    fn append_to_file(&mut self, path: &str, lines: &str) {
        let meta = match self.files.get(path) {
            Some(FileFact::Regular { meta, .. }) => meta.clone(),
            _ => FileAttributes { mode: 0o644, owner: "root".to_owned(), group: "root".to_owned() },
        };
        let content = format!("{}\n{lines}\n", self.file_text(path));
        self.files.insert(path, FileFact::Regular { content, meta });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::testing::{add_daemon, put_file};

    /// Returns a machine whose chunkserver runs `program`, as `nobody` in `/opt/mfs/var/mfs`.
    fn machine_running(program: &str, etc: Option<&str>) -> UnmanagedMachine {
        let mut machine = UnmanagedMachine::default();
        add_daemon(
            &mut machine,
            "mfschunkserver",
            None,
            "/opt/mfs/var/mfs",
            "mfschunkserver start",
        );
        let process = &mut machine.discovery.daemons[0];
        process.program = Some(program.to_owned());
        process.built_in_etc = etc.map(str::to_owned);
        (process.user, process.group) = (Some("nobody".to_owned()), Some("nogroup".to_owned()));
        machine
    }

    #[test]
    fn built_in_defaults_become_settings() {
        let mut machine = machine_running("/opt/mfs/sbin/mfschunkserver", Some("/opt/mfs/etc"));
        put_file(&mut machine, "/etc/mfs/mfschunkserver.cfg", "LABELS = X\n");
        put_file(&mut machine, "/opt/mfs/etc/mfs/mfschunkserver.cfg", "WORKING_USER = nobody");
        put_file(&mut machine, "/opt/mfs/etc/mfshdd.cfg", "/mnt/a\n");

        machine.identify_source_builds();

        let settings = machine.daemon_settings("mfschunkserver");
        assert_eq!(
            Vec::from_iter(settings.iter().map(|(key, value)| format!("{key}={value}"))),
            [
                "WORKING_USER=nobody",
                "WORKING_GROUP=nogroup",
                "DATA_PATH=/opt/mfs/var/mfs",
                "HDD_CONF_FILENAME=/opt/mfs/etc/mfshdd.cfg"
            ]
        );
    }

    #[test]
    fn a_program_is_packaged_only_if_the_process_runs_the_packages_file() {
        let source_path = |program: &str, is_installed: bool, is_replaced: bool| {
            let mut machine = machine_running(program, None);
            machine.discovery.daemons[0].is_replaced = is_replaced;
            if is_installed {
                machine.packages.installed.insert("moosefs-chunkserver".into(), "3.0.117-1".into());
            }
            machine.identify_source_builds();
            machine.source_build("mfschunkserver").map(|build| build.path.clone())
        };
        let (system, local) = ("/usr/sbin/mfschunkserver", "/usr/local/sbin/mfschunkserver");

        assert_eq!(source_path(system, true, false), None);
        assert_eq!(source_path(system, false, false).unwrap(), system);
        assert_eq!(source_path(system, true, true).unwrap(), system);
        assert_eq!(source_path(local, true, false).unwrap(), local);
        assert_eq!(
            source_path("/usr/sbin/before-mfsctl/mfschunkserver", true, false).unwrap(),
            system
        );
    }
}
