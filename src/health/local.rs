//! A node's own files, units and packages, compared with the inventory, as
//! `mfsctl status --format json` shows them. The entry point is [`NodeLocalState::from_facts`]. The
//! result contains no secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use moosefs::config::read_setting;
use serde::Serialize;

use crate::fact::HostFacts;
use crate::fact::capability;
use crate::fact::file::FileFact;
use crate::fact::moosefs::{DAEMON_UNITS, MetadataHeader};
use crate::fact::mount::MountEntry;
use crate::inventory::layout;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::ha_agent::installation::{
    GENERATION_LINE, HA_WRAPPER_SCRIPT, WITNESS_WRAPPER_SCRIPT, old_vip, script_generation,
};
use crate::step::lifecycle::doctor::{
    running_but_disabled_units, units_needing_daemon_reload, world_readable_secret_files,
};
use crate::step::moosefs::chunk_disk::{parse_hdd_line_path, unmounted_disks};
use crate::step::node_program;

/// The state of a node's own files, units and packages. Lists are empty and options are `None` if
/// the node does not have the role that they belong to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct NodeLocalState {
    /// Masters: metadata found in the DATA_PATH while the volume is not mounted over it.
    pub stale_metadata: Vec<String>,
    /// Masters: the entries directly under the mount point while the volume is not mounted.
    pub under_mount_point: Vec<String>,
    /// Masters: `metadata.mfs.empty` is in the DATA_PATH.
    #[serde(rename = "template")]
    pub has_metadata_template: bool,
    /// Masters: files with saved metadata in the package's own directory.
    #[serde(rename = "elsewhere")]
    pub metadata_in_package_dir: Vec<String>,
    /// Masters: size of the logical volume, bytes.
    pub volume_bytes: Option<u64>,
    /// Masters: version of the DRBD module loaded.
    pub drbd_version: Option<String>,
    /// Masters: whether the DRBD secret in the resource's file is the inventory's.
    pub drbd_secret_matches: Option<bool>,
    /// Masters: CHANGELOG_SAVE_MODE as written; empty when the file has none.
    pub changelog_mode: Option<String>,
    /// Masters: a sentence about the installed version, if that cannot flush changes to disk before
    /// it acknowledges them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "unsynced")]
    pub unsynced_changes_reason: Option<String>,
    /// Masters: the installed version, if that never rotates its changelogs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "never_rotates")]
    pub non_rotating_version: Option<String>,
    /// Masters: mfsmaster.cfg is there and mfsexports.cfg is not.
    pub exports_missing: bool,
    /// Masters: which of the HA agent, its worker and keepalived are not running.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stopped_units: Vec<String>,
    /// Masters: previous virtual IPs that are still on an interface.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "earlier_addresses")]
    pub previous_vips: Vec<Ipv4Addr>,
    /// Chunkservers: whether the AUTH_CODE in its file is the inventory's.
    pub auth_matches: Option<bool>,
    /// Chunkservers: how many directories mfshdd.cfg names.
    #[serde(rename = "directories")]
    pub directory_count: Option<usize>,
    /// Chunkservers: directories with a device of their own that are not mounted.
    pub unmounted_disks: Vec<String>,
    /// The `MASTER_HOST` of daemons that are configured with another master than the inventory's,
    /// by configuration file.
    #[serde(rename = "master_hosts")]
    pub wrong_master_hosts: BTreeMap<String, String>,
    /// Bytes free of `/`, `/var`, and of `/run` where that is a file system of its own.
    #[serde(rename = "free")]
    pub free_bytes: BTreeMap<String, u64>,
    /// Which of `/` and `/var` are mounted read-only.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub read_only: Vec<String>,
    /// Files with secrets that everybody may read.
    pub readable_secrets: Vec<String>,
    /// The numbers of the fstab lines that contain an export's password, counted from 1.
    pub fstab_passwords: Vec<usize>,
    /// Scripts that are not this version's: older ones, or changed by hand.
    pub old_scripts: Vec<String>,
    /// Scripts that a newer mfsctl wrote.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub newer_scripts: Vec<String>,
    /// Units that run and would not start at boot.
    pub not_at_boot: Vec<String>,
    /// Daemons that run outside their units.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "strays")]
    pub stray_daemons: Vec<StrayDaemonView>,
    /// Units whose changed files systemd has not read.
    pub stale_units: Vec<String>,
    /// The markers of work that was begun but not finished.
    #[serde(rename = "pending")]
    pub pending_markers: BTreeSet<String>,
    /// Temporary files that interrupted runs left.
    pub leftovers: BTreeSet<String>,
    /// Versions of MooseFS packages, by package.
    pub installed: BTreeMap<String, String>,
}

/// A daemon that was started by hand, outside its systemd unit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StrayDaemonView {
    /// Its name: `mfsmaster`, `keepalived`…
    pub process: String,
    pub pid: u32,
    /// The unit that should have started it.
    pub unit: String,
}

impl NodeLocalState {
    /// Derives the state from a node's facts and the inventory.
    pub fn from_facts(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Self {
        let (old_scripts, newer_scripts) = find_mismatched_scripts(facts);
        let mut local = Self {
            free_bytes: free_bytes_by_path(facts),
            read_only: read_only_system_mounts(facts),
            readable_secrets: world_readable_secret_files(cluster, node, facts),
            fstab_passwords: find_fstab_password_lines(
                facts.files.content(moosefs_layout::FSTAB).unwrap_or_default(),
            ),
            old_scripts,
            newer_scripts,
            not_at_boot: running_but_disabled_units(cluster, node, facts),
            stray_daemons: find_stray_daemons(cluster, node, facts),
            stale_units: units_needing_daemon_reload(facts),
            pending_markers: facts
                .pending
                .iter()
                .filter(|marker| {
                    ![
                        ha_layout::DRBD_COMPARE_MARKER,
                        layout::REBOOT_MARKER,
                        layout::FAILOVER_TEST_MARKER,
                    ]
                    .contains(&marker.as_str())
                })
                .cloned()
                .collect(),
            leftovers: facts.leftovers.clone(),
            installed: moosefs_package_versions(facts),
            wrong_master_hosts: find_wrong_master_hosts(cluster, node, facts),
            ..Self::default()
        };

        if node.has_role(NodeRole::Master) {
            local.fill_master_fields(cluster, node, facts);
        }
        if node.has_role(NodeRole::Chunkserver) {
            local.fill_chunkserver_fields(cluster, node, facts);
        }
        local
    }

    /// Fills in the fields that apply to masters.
    fn fill_master_fields(&mut self, cluster: &Cluster, node: &Node, facts: &HostFacts) {
        let data = &facts.moosefs.data;
        if facts.mounts.mounted_at(&cluster.mount_point).is_none() {
            self.stale_metadata = data.master_file_names().map(str::to_owned).collect();
            let listed = facts
                .mounts
                .dir_entries
                .get(&cluster.mount_point)
                .map(Vec::as_slice)
                .unwrap_or_default();
            let names: BTreeSet<&String> =
                facts.moosefs.under_mount_point.iter().chain(listed).collect();
            self.under_mount_point = names.into_iter().cloned().collect();
        }

        // Until the HA agent is installed, keepalived has its package's default configuration and
        // must not be started.
        let is_set_up = facts.units.get(ha_layout::HA_UNIT).exists();
        let stopped = |unit: &&str| {
            let fact = facts.units.get(unit);
            // A daemon that was started by hand works, and it gets a finding of its own.
            is_set_up
                && fact.exists()
                && !fact.is_active()
                && facts.moosefs.process_blocking_unit(unit, &fact).is_none()
        };

        self.stopped_units =
            [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT]
                .into_iter()
                .filter(stopped)
                .map(str::to_owned)
                .collect();
        self.previous_vips = old_vip::leftover_vips(cluster, node, facts);
        self.has_metadata_template = data.files.contains_key("metadata.mfs.empty");

        let saved = |(path, header): (&String, &MetadataHeader)| {
            matches!(header, MetadataHeader::Saved { .. }).then(|| path.clone())
        };
        self.metadata_in_package_dir =
            facts.moosefs.default_dir_headers.iter().filter_map(saved).collect();
        self.volume_bytes = facts.drbd.bytes;
        self.drbd_version = facts.drbd.status.version.clone();

        let resource = facts.files.content(&ha_layout::drbd_resource_file(cluster));
        self.drbd_secret_matches = resource
            .and_then(parse_shared_secret)
            .map(|secret| secret == cluster.drbd.secret.expose());

        let config = facts.files.content(moosefs_layout::MASTER_CFG);
        self.changelog_mode = config
            .map(|text| read_setting(text, "CHANGELOG_SAVE_MODE").unwrap_or_default().to_owned());
        let lack = facts
            .missing_capability(&capability::SYNCED_CHANGES)
            .filter(|_| !facts.ha_agent.has_proven_flushes());
        self.unsynced_changes_reason =
            lack.map(|lack| format!("{lack}: {}", lack.capability.without));

        let version = facts.version_of(capability::ExternalProgram::Master);
        self.non_rotating_version = version
            .filter(|version| capability::master_never_rotates_changelogs(*version))
            .map(|version| version.to_string());
        self.exports_missing = config.is_some()
            && facts.files.get(moosefs_layout::EXPORTS_CFG) == Some(&FileFact::Missing);
    }

    /// Fills in the fields that apply to chunkservers.
    fn fill_chunkserver_fields(&mut self, cluster: &Cluster, node: &Node, facts: &HostFacts) {
        let servers = || node.chunkservers().map(Chunkserver::files);
        let code = cluster.moosefs.required_auth_code();
        let configs = servers().filter_map(|files| facts.files.content(&files.config()).zip(code));
        self.auth_matches =
            configs.map(|(text, code)| read_setting(text, "AUTH_CODE") == Some(code)).min();

        let lists = servers().filter_map(|files| facts.files.content(&files.disk_list()));
        self.directory_count =
            lists.map(|text| hdd_cfg_entries(text).count()).reduce(|sum, count| sum + count);
        if self.directory_count.is_some() {
            self.unmounted_disks = unmounted_disks(node, facts);
        }
    }
}

/// Returns the lines of mfshdd.cfg that are neither empty nor comments.
fn hdd_cfg_entries(hdd_cfg: &str) -> impl Iterator<Item = &str> {
    hdd_cfg.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Returns the directories that a chunkserver's mfshdd.cfg lists.
pub fn configured_disk_paths<'a>(
    facts: &'a HostFacts,
    server: Chunkserver,
) -> impl Iterator<Item = &'a str> + use<'a> {
    hdd_cfg_entries(facts.files.content(&server.files().disk_list()).unwrap_or_default())
        .filter_map(parse_hdd_line_path)
}

/// Extracts the value of `shared-secret` from a DRBD resource file.
fn parse_shared_secret(text: &str) -> Option<&str> {
    let line = text.lines().map(str::trim).find_map(|l| l.strip_prefix("shared-secret"))?;
    Some(line.trim().trim_end_matches(';').trim().trim_matches('"'))
}

/// Returns the numbers, counted from 1, of the MooseFS lines in fstab that have a password option
/// (`mfspassword` or `mfsmd5pass`, see man mfsmount).
fn find_fstab_password_lines(fstab: &str) -> Vec<usize> {
    let has_password = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_moosefs = fields.first().is_some_and(|f| f.contains("mfs"))
            || fields.get(2).is_some_and(|f| *f == "moosefs");
        let secret =
            |option: &str| ["mfspassword=", "mfsmd5pass="].iter().any(|s| option.starts_with(s));
        is_moosefs && fields.iter().any(|field| field.split(',').any(secret))
    };
    fstab
        .lines()
        .enumerate()
        .filter(|(_, l)| !l.trim_start().starts_with('#') && has_password(l))
        .map(|(index, _)| index + 1)
        .collect()
}

/// Returns the free bytes of `/`, `/var` and, if it was measured, `/run`.
fn free_bytes_by_path(facts: &HostFacts) -> BTreeMap<String, u64> {
    let disks =
        [("/".to_owned(), facts.system.free_root), ("/var".to_owned(), facts.system.free_var)];
    let run = facts.system.free.get("/run").map(|free| ("/run".to_owned(), *free));
    disks.into_iter().chain(run).collect()
}

/// Returns which of `/` and `/var` are mounted read-only.
fn read_only_system_mounts(facts: &HostFacts) -> Vec<String> {
    let is_read_only =
        |path: &&str| facts.mounts.mounted_at(path).is_some_and(MountEntry::is_read_only);
    ["/", "/var"].into_iter().filter(is_read_only).map(str::to_owned).collect()
}

/// Returns the daemons of the node's roles that run outside their systemd units.
fn find_stray_daemons(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<StrayDaemonView> {
    let stray = |unit: String| {
        let process = facts.moosefs.process_blocking_unit(&unit, &facts.units.get(&unit))?;
        Some(StrayDaemonView { process: process.name.clone(), pid: process.pid, unit })
    };
    let mut strays =
        Vec::from_iter(layout::managed_units(cluster, node).into_iter().filter_map(stray));
    strays.sort_by_key(|stray| {
        DAEMON_UNITS.iter().position(|(process, _)| *process == stray.process)
    });
    strays
}

/// Returns the paths of the HA and witness scripts that differ from this version's: first those
/// that are older or edited, then those of a newer mfsctl. The first list includes the node program
/// if a current script calls another version of it.
fn find_mismatched_scripts(facts: &HostFacts) -> (Vec<String>, Vec<String>) {
    let mut old = Vec::new();
    let mut newer = Vec::new();
    let scripts = [
        (ha_layout::HA_SCRIPT, HA_WRAPPER_SCRIPT),
        (ha_layout::WITNESS_SCRIPT, WITNESS_WRAPPER_SCRIPT),
    ];
    for (path, expected) in scripts {
        let Some(actual) = facts.files.content(path).filter(|actual| *actual != expected) else {
            continue;
        };
        let list = if script_generation(actual) > script_generation(GENERATION_LINE) {
            &mut newer
        } else {
            &mut old
        };
        list.push(path.to_owned());
    }

    let has_current_script =
        scripts.into_iter().any(|(path, expected)| facts.files.content(path) == Some(expected));
    if has_current_script && facts.node_program.version.as_deref() != Some(node_program::VERSION) {
        old.push(ha_layout::HA_PROGRAM.to_owned());
    }
    (old, newer)
}

/// Returns the versions of the installed MooseFS packages, by package name.
fn moosefs_package_versions(facts: &HostFacts) -> BTreeMap<String, String> {
    let packages = facts.packages.installed.iter().filter(|(name, _)| name.starts_with("moosefs-"));
    packages.map(|(name, version)| (name.clone(), version.clone())).collect()
}

/// Returns, by configuration file, each `MASTER_HOST` that is neither the virtual IP, its name, nor
/// the inventory's explicit setting.
fn find_wrong_master_hosts(
    cluster: &Cluster,
    node: &Node,
    facts: &HostFacts,
) -> BTreeMap<String, String> {
    let is_expected = |host: &str, settings: &crate::inventory::model::DaemonSettings| {
        host == cluster.vip.name
            || host == cluster.vip.address.to_string()
            || settings.get("MASTER_HOST").is_some_and(|configured| configured == host)
    };
    let metalogger = (moosefs_layout::METALOGGER_CFG.to_owned(), &node.metalogger);
    let chunkservers =
        node.chunkservers().map(|server| (server.files().config(), server.settings()));
    let mut wrong = BTreeMap::new();

    for (path, settings) in
        chunkservers.chain(node.has_role(NodeRole::Metalogger).then_some(metalogger))
    {
        let Some(text) = facts.files.content(&path) else { continue };
        // The daemons' own default (man mfschunkserver.cfg).
        let host = read_setting(text, "MASTER_HOST").unwrap_or("mfsmaster");
        if !is_expected(host, settings) {
            wrong.insert(path, host.to_owned());
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    //! Tests how a node's local state is derived from its facts.

    use super::*;
    use crate::fact::moosefs::MetadataFileStat;
    use crate::health::NodeView;
    use crate::step::testing::StepFixture;

    fn local_state_of(world: &StepFixture, name: &str) -> NodeLocalState {
        let node = world.cluster.node(name).unwrap();
        NodeLocalState::from_facts(&world.cluster, node, world.state[name].as_ref().unwrap())
    }

    #[test]
    fn bare_node_has_no_local_problems() {
        let world = StepFixture::new();
        for name in ["node1", "node3", "node6"] {
            let NodeLocalState { free_bytes: free, .. } = local_state_of(&world, name);
            assert_eq!(
                local_state_of(&world, name),
                NodeLocalState { free_bytes: free, ..NodeLocalState::default() },
                "{name}"
            );
        }
    }

    #[test]
    fn stale_metadata_counts_while_the_volume_is_not_mounted() {
        let mut world = StepFixture::new();
        let facts = world.facts_mut("node2");
        for name in ["metadata.mfs", "changelog.0.mfs", "metadata.mfs.empty", "stats.mfs"] {
            facts.moosefs.data.files.insert(name.into(), MetadataFileStat::default());
        }

        facts.moosefs.under_mount_point.push("mfs".into());
        facts.mounts.dir_entries.insert("/data/drbd".into(), vec!["mfs".into(), ".hidden".into()]);
        let local = local_state_of(&world, "node2");
        assert_eq!(local.stale_metadata, ["changelog.0.mfs", "metadata.mfs"]);
        assert_eq!(local.under_mount_point, [".hidden", "mfs"]);
        assert!(local.has_metadata_template);

        world.add_mount("node2", "/dev/drbd0", "/data/drbd", "xfs");
        let local = local_state_of(&world, "node2");
        assert!(
            local.stale_metadata.is_empty()
                && local.under_mount_point.is_empty()
                && local.has_metadata_template
        );
    }

    #[test]
    fn read_only_root_and_free_space_of_run_are_reported() {
        let mut world = StepFixture::new();
        let mounted = |options: &str| {
            let options = options.split(',').map(str::to_owned).collect();
            MountEntry {
                source: "/dev/sda1".into(),
                target: "/".into(),
                fs: "ext4".into(),
                options,
            }
        };

        for (options, expected) in [
            ("rw,errors=remount-ro", false),
            ("ro,errors=remount-ro", true),
            ("rw,emergency_ro", true),
        ] {
            world.facts_mut("node1").mounts.mounted = vec![mounted(options)];
            assert_eq!(local_state_of(&world, "node1").read_only == ["/"], expected, "{options}");
        }

        world.facts_mut("node1").system.free.insert("/run".into(), 4096);
        assert_eq!(local_state_of(&world, "node1").free_bytes["/run"], 4096);
    }

    #[test]
    fn settings_are_compared_with_inventory_without_exposing_secrets() {
        let mut world = StepFixture::new();
        world.set_file(
            "node1",
            "/etc/drbd.d/mfs.res",
            "net {\n  shared-secret \"drbd-secret\";\n}\n",
            0o600,
        );
        world.set_file(
            "node2",
            "/etc/drbd.d/mfs.res",
            "net {\n  shared-secret \"other-secret\";\n}\n",
            0o644,
        );
        world.set_file(
            "node1",
            moosefs_layout::MASTER_CFG,
            "# CHANGELOG_SAVE_MODE = 2\nCHANGELOG_SAVE_MODE = 1\nCHANGELOG_SAVE_MODE = 2\n",
            0o640,
        );
        world.set_file(
            "node3",
            moosefs_layout::CHUNKSERVER_CFG,
            "MASTER_HOST = node1\nAUTH_CODE = wrong-code\n",
            0o640,
        );
        world.set_file(
            "node4",
            moosefs_layout::CHUNKSERVER_CFG,
            "MASTER_HOST = mfsmaster\nAUTH_CODE = auth-code\n",
            0o640,
        );
        world.set_file("node4", moosefs_layout::HDD_CFG, "# only a comment\n\n", 0o640);

        let one = local_state_of(&world, "node1");
        let two = local_state_of(&world, "node2");
        let three = local_state_of(&world, "node3");
        let four = local_state_of(&world, "node4");
        assert_eq!((one.drbd_secret_matches, two.drbd_secret_matches), (Some(true), Some(false)));
        assert_eq!((one.changelog_mode.as_deref(), one.exports_missing), (Some("2"), true));
        assert_eq!(two.readable_secrets, ["/etc/drbd.d/mfs.res"]);
        assert_eq!((three.auth_matches, four.auth_matches), (Some(false), Some(true)));
        assert_eq!(three.wrong_master_hosts[moosefs_layout::CHUNKSERVER_CFG], "node1");
        assert_eq!(
            (four.directory_count, four.unmounted_disks),
            (Some(0), vec!["/mnt/mfs1".to_owned()])
        );

        for name in ["node1", "node2", "node3"] {
            let view = NodeView::from_facts(
                &world.cluster,
                world.cluster.node(name).unwrap(),
                world.state[name].as_ref().unwrap(),
                0.0,
                0.0,
            );
            let text = serde_json::to_string(&view).unwrap();
            assert!(!text.contains("-secret\"") && !text.contains("wrong-code"), "{text}");
        }
    }

    /// While failover is paused, the active master keeps serving without keepalived until the pause
    /// ends.
    #[test]
    fn a_keepalived_that_does_not_run_is_among_the_stopped_units() {
        let mut world = StepFixture::new();
        world.set_unit("node2", ha_layout::KEEPALIVED_UNIT, "inactive", "disabled");
        assert!(
            local_state_of(&world, "node2").stopped_units.is_empty(),
            "`provision` has only installed it"
        );
        for unit in [ha_layout::HA_AGENT_UNIT, ha_layout::HA_UNIT, ha_layout::KEEPALIVED_UNIT] {
            world.set_unit("node1", unit, "active", "enabled");
        }
        assert!(local_state_of(&world, "node1").stopped_units.is_empty());
        world.set_unit("node1", ha_layout::KEEPALIVED_UNIT, "inactive", "enabled");
        assert_eq!(local_state_of(&world, "node1").stopped_units, [ha_layout::KEEPALIVED_UNIT]);
        // Somebody started it by hand, which has a finding of its own.
        world.add_process("node1", "keepalived");
        assert!(local_state_of(&world, "node1").stopped_units.is_empty());
    }

    #[test]
    fn passwords_in_fstab_are_found_on_lines_of_moosefs_only() {
        let text = "/dev/sda1 / ext4 defaults 0 0\n\
                    mfsmount /mnt/a fuse rw,mfsmaster=m,mfspassword=x 0 0\n\
                    # mfsmount /b fuse mfspassword=x 0 0\n\
                    m:/sub /mnt/c moosefs mfsmd5pass=00ff,_netdev 0 0\n\
                    //nas/x /mnt/d cifs password=y 0 0\n\
                    mfsmount /mnt/e fuse mfsmaster=m 0 0\n";
        assert_eq!(find_fstab_password_lines(text), [2, 4]);
    }

    #[test]
    fn moosefs_packages_and_mismatched_scripts_are_listed() {
        let mut world = StepFixture::new();
        world.install_package("node3", "moosefs-chunkserver", "3.0.117-1");
        world.install_package("node3", "lvm2", "2.03");
        world.set_file("node3", ha_layout::WITNESS_SCRIPT, "#!/bin/sh\n# of old\n", 0o755);
        world.set_file("node1", ha_layout::HA_SCRIPT, HA_WRAPPER_SCRIPT, 0o755);
        assert_eq!(local_state_of(&world, "node1").old_scripts, [ha_layout::HA_PROGRAM]);

        world.facts_mut("node1").node_program.version = Some(node_program::VERSION.to_owned());
        let local = local_state_of(&world, "node3");
        assert_eq!(local.installed.keys().collect::<Vec<_>>(), ["moosefs-chunkserver"]);
        assert_eq!(
            (local.old_scripts, local_state_of(&world, "node1").old_scripts),
            (vec![ha_layout::WITNESS_SCRIPT.to_owned()], Vec::new())
        );

        // A script that was edited by hand does not count as newer.
        for (text, newer) in [
            (format!("{HA_WRAPPER_SCRIPT}# mine\n"), false),
            ("#!/bin/sh\n# Generation of these scripts: 999\n# mine\n".to_owned(), true),
        ] {
            world.set_file("node1", ha_layout::HA_SCRIPT, &text, 0o755);
            let local = local_state_of(&world, "node1");
            assert_eq!(
                (local.old_scripts.len(), local.newer_scripts.len()),
                (usize::from(!newer), usize::from(newer)),
                "{text}"
            );
        }
    }
}
