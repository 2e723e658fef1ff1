//! Tests as a property that an adoption keeps the meaning of a configuration: real daemons must load
//! the same from generated files as from those that mfsctl renders from its draft of them.

mod daemons;
mod generate;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use mfsctl::fact::file::{FileAttributes, FileFact};
use mfsctl::fact::network::InterfaceAddress;
use mfsctl::fact::unmanaged::config::parse_mfsmount_args;
use mfsctl::fact::unmanaged::draft::{NewPair, draft_conversion, exports_in_effect};
use mfsctl::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use mfsctl::fact::unmanaged::render::render_inventory;
use mfsctl::fact::unmanaged::{RunningDaemon, UnmanagedMachine, discovery_probe, parse_discovery};
use mfsctl::inventory::model::Cluster;
use mfsctl::inventory::parse_inventory_text;
use moosefs::protocol::ExportEntry;
use node_files::moosefs::split_exports;
use rand::SeedableRng;
use rand::rngs::StdRng;
use remote::shell::shell_quote;

use self::daemons::{LoadedConfig, load_with_daemons};
use self::generate::{ConfigFiles, generate_config, generate_mount_options, sample_defaults};
use super::harness::MooseFsSandbox;
use super::rendering::render_planned_files;

const CONFIG_SEEDS: u64 = 16;
const MOUNT_SEEDS: u64 = 8;

#[test]
fn daemons_load_the_same_from_the_drafted_inventory() {
    let sandbox = MooseFsSandbox::start();
    let defaults = sample_defaults();
    let is_moosefs_4 = sandbox.is_moosefs_4();
    let mut adopted = 0;

    for seed in 0..CONFIG_SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let generated = generate_config(&mut rng, &defaults, sandbox.dir(), is_moosefs_4);
        let context = format!("seed {seed}: {:#?}", generated.files);
        let before = load_with_daemons(&sandbox, &generated.files, &defaults);
        let (inventory, remarks) = draft_inventory_text(&generated.files, &before);

        let mut obstacles = remarks.0.iter();
        if let Some(obstacle) =
            obstacles.find(|r| r.severity == RemarkSeverity::Blocker || r.difference.is_some())
        {
            assert!(generated.may_be_refused, "{obstacle:#?}\n{context}");
            continue;
        }

        let loaded = parse_inventory_text("adopted.yaml", &inventory);
        let cluster = loaded.unwrap_or_else(|errors| panic!("{errors:#?}\n{context}")).cluster;
        let after = load_with_daemons(&sandbox, &render_files(&cluster), &defaults);
        assert_eq!(effective_exports(&after), effective_exports(&before), "{context}");
        // Only the checksum covers the passwords, but it counts a `DEFAULTS` line as an export.
        if !generated.files["mfsexports.cfg"].contains("DEFAULTS") {
            let [after, before] =
                [&after, &before].map(|loaded| loaded.report.info.exports_checksum);
            assert_eq!(after, before, "{context}");
        }
        assert_eq!(after.disk_summaries(), before.disk_summaries(), "{context}");

        for (setting, value) in &before.settings {
            let is_announced =
                remarks.0.iter().any(|r| r.observation.starts_with(setting.as_str()));
            let now = after.settings[setting];
            assert!(now == *value || is_announced, "{setting}: {value}, then {now}\n{context}");
        }
        adopted += 1;
    }
    assert!(adopted >= CONFIG_SEEDS / 2, "only {adopted} configurations were adopted");
}

#[test]
fn mount_with_the_discovered_options_has_the_same_parameters() {
    let sandbox = MooseFsSandbox::start();
    let mount = |path: &str, options: &str| {
        sandbox.run_shell(&format!(
            "mkdir {path}; mfsmount {path} -H 172.31.0.47 -o '{options}' >&2; grep -E \
             '^(mfs|no_std)' {path}/.params"
        ))
    };

    for seed in 0..MOUNT_SEEDS {
        let options = generate_mount_options(&mut StdRng::seed_from_u64(seed));
        let path = format!("{}/by-hand-{seed}", sandbox.dir().display());
        let before = mount(&path, &options.join(","));

        let output =
            sandbox.run_shell(&format!("sh -c {}", shell_quote(&discovery_probe().script)));
        let processes = parse_discovery(&output).unwrap().daemons;
        let mut mounts = processes.iter().filter_map(|process| {
            parse_mfsmount_args(&Vec::from_iter(process.arguments[1..].iter().map(String::as_str)))
        });
        let found = mounts.find(|found| found.mount.path == path).unwrap().mount.options;

        assert_eq!(mount(&format!("{path}-again"), &found.join(",")), before, "{options:?}");
        assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(options), "a default is kept");
    }
}

fn effective_exports(loaded: &LoadedConfig) -> Option<Vec<ExportEntry>> {
    let exports = exports_in_effect(&loaded.report)?;
    Some(exports.into_iter().map(ExportEntry::without_ineffective_options).collect())
}

/// Drafts the conversion of a machine that runs a master and a chunkserver with `files`.
fn draft_inventory_text(files: &ConfigFiles, loaded: &LoadedConfig) -> (String, AdoptionRemarks) {
    let mut machines = [("old", 41), ("new", 42)].map(|(name, last_octet)| {
        let mut machine = UnmanagedMachine::default();
        name.clone_into(&mut machine.system.hostname);
        let address = Ipv4Addr::new(172, 31, 0, last_octet);
        let interface = InterfaceAddress { interface: "eth0".into(), address, prefix: 24 };
        machine.network.addresses.push(interface);
        machine
    });

    let old = &mut machines[0];
    old.packages.installed.insert("moosefs-master".into(), loaded.report.version.to_string());
    old.master_report = Some(Ok(Box::new(loaded.report.clone())));
    old.chunkserver_disks.insert(9422, Ok(loaded.disks.clone()));
    for name in ["mfsmaster", "mfschunkserver"] {
        old.discovery.daemons.push(RunningDaemon { name: name.into(), ..RunningDaemon::default() });
    }
    for (name, content) in files {
        let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
        let file = FileFact::Regular { content: content.clone(), meta };
        old.files.insert(format!("/etc/mfs/{name}"), file);
    }

    let pair = NewPair {
        old: &machines[0],
        masters: [&machines[0], &machines[1]],
        storage: [(); 2].map(|()| vec!["disk: /dev/vdb".to_owned()]),
        vip: Ipv4Addr::new(172, 31, 0, 47),
    };
    let mut remarks = AdoptionRemarks::default();
    let draft = draft_conversion(&machines, "mfs", &pair, &mut remarks).unwrap();
    (render_inventory(&draft, ["some-drbd-secret", "some-witness-secret"]), remarks)
}

/// Returns the files that `provision` writes to `/etc/mfs` on the old master, without mfsctl's own
/// exports.
fn render_files(cluster: &Cluster) -> ConfigFiles {
    let files =
        render_planned_files(cluster, "old", &["master-config", "exports", "chunkserver-config"]);
    let by_name = |(path, content): (String, String)| {
        Some((path.strip_prefix("/etc/mfs/")?.to_owned(), split_exports(&content).0.to_owned()))
    };
    files.into_iter().filter_map(by_name).collect()
}
