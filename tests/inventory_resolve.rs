//! Tests how an inventory is resolved: the precedence of defaults, groups and nodes, overlays, and
//! loading from real files. Start with [`resolve_cluster`].

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use mfsctl::inventory::model::{Cluster, MooseFsSource, MountForm};
use mfsctl::inventory::{self, LoadEnvironment, LoadOptions, SourceText};

fn named_source(name: &str, text: &str) -> SourceText {
    SourceText { name: name.to_owned(), text: text.to_owned() }
}

/// Resolves an inventory and its overlays, as if they were in `/conf`. The error holds all
/// diagnostics as text.
fn resolve_cluster(texts: &[SourceText]) -> Result<Cluster, String> {
    let around = LoadEnvironment {
        base: Path::new("/conf"),
        home: Some(Path::new("/home/op")),
        secret_resolver: None,
        readable_file: None,
    };
    inventory::parse_inventory(texts, &around)
        .map(|l| l.cluster)
        .map_err(|e| e.iter().map(|d| format!("{d}\n")).collect())
}

/// An inventory with settings at every level: cluster, role, group and node.
const LAYERED_INVENTORY: &str = r"
name: mfs
vip: 172.16.0.47
ssh: {user: root, identity: ~/.ssh/cluster, port: 2200}
masters: {disk: /dev/sdb, size: 20GiB}
drbd: {secret: a-secret}
moosefs:
  auth: a-secret
  chunkserver: {WORKERS_MAX: 1, HDD_TEST_FREQ: 1, BIND_HOST: 1, LABELS: 1}
  metalogger: {BACK_LOGS: 1}
ha: {witness_secret: a-secret}
chunkservers:
  disks: [/mnt/mfs1]
  settings: {HDD_TEST_FREQ: 2}
clients: {mounts: [/mnt/mfs]}
groups:
  rack1: {nodes: [node3, node4], chunkserver: {BIND_HOST: 3}, disks: [/mnt/rack1], ssh: {jump: gw}}
  fast: {nodes: [node4], chunkserver: {LABELS: 4}, ssh: {user: admin, identities: [keys/fast]}}
tenants:
  - {name: t1, clients: [node6], password: p1, form: nfs}
  - {name: t2, clients: [node6, node7], folder: /x/t2, mount: /srv/t2, mode: 0750, owner: 'www:www', options: ro}
nodes:
  node1: {address: 172.16.0.41, roles: [master, metalogger]}
  node2: {address: 172.16.0.42, roles: [master, metalogger], storage: {disk: /dev/vdb}, metalogger: {BACK_LOGS: 2}}
  node3: {address: 172.16.0.43, roles: [chunkserver]}
  node4: {address: 172.16.0.44, roles: [chunkserver], chunkserver: {LABELS: 5}, disks: [{path: /mnt/own, limit: 0.9, mark: '*', device: /dev/sdb, lvm: vg/lv, fs: ext4}], ssh: {port: 22}}
  node5: {address: 172.16.0.45, roles: [chunkserver]}
  node6: {address: 172.16.0.11, roles: [client]}
  node7: {address: 172.16.0.12, roles: [client], mounts: []}
";

/// Formats daemon settings as `KEY=value` pairs, each followed by a space.
fn format_settings(settings: &inventory::model::DaemonSettings) -> String {
    settings.iter().map(|(k, v)| format!("{k}={v} ")).collect()
}

/// The masters have such addresses too, because in some clouds they are in different networks.
#[test]
fn a_virtual_address_may_have_the_prefix_32() {
    let vip = |written: &str| {
        resolve_cluster(&[named_source(
            "a.yaml",
            &LAYERED_INVENTORY.replace("vip: 172.16.0.47", written),
        )])
        .map(|c| (c.vip.prefix, c.vip.has_prefix))
    };
    assert_eq!(vip("vip: 172.16.0.47"), Ok((24, false)));
    assert_eq!(vip("vip: {address: 172.16.9.47, prefix: 32}"), Ok((32, true)));
    assert!(
        vip("vip: {address: 172.16.9.47, prefix: 24}").unwrap_err().contains("outside the network")
    );
}

#[test]
fn nodes_override_groups_which_override_cluster_defaults() {
    let cluster = resolve_cluster(&[named_source("a.yaml", LAYERED_INVENTORY)]).unwrap();
    let node = |name: &str| cluster.node(name).unwrap();
    assert_eq!(
        format_settings(&node("node5").chunkserver),
        "WORKERS_MAX=1 HDD_TEST_FREQ=2 BIND_HOST=1 LABELS=1 "
    );
    assert_eq!(
        format_settings(&node("node3").chunkserver),
        "WORKERS_MAX=1 HDD_TEST_FREQ=2 BIND_HOST=3 LABELS=1 "
    );
    assert_eq!(
        format_settings(&node("node4").chunkserver),
        "WORKERS_MAX=1 HDD_TEST_FREQ=2 BIND_HOST=3 LABELS=5 "
    );
    assert_eq!(
        ["node1", "node2"].map(|name| format_settings(&node(name).metalogger)),
        ["BACK_LOGS=1 ", "BACK_LOGS=2 "]
    );
    assert!(
        node("node1").chunkserver.is_empty() && node("node3").metalogger.is_empty(),
        "settings of roles a node does not have"
    );

    let disks =
        |name: &str| node(name).disks.iter().map(|d| d.path.clone()).collect::<Vec<_>>().join(" ");
    assert_eq!(
        ["node5", "node3", "node4", "node1"].map(disks),
        ["/mnt/mfs1", "/mnt/rack1", "/mnt/own", ""]
    );

    let own = &node("node4").disks[0];
    assert_eq!(own.config_line().to_string(), "*/mnt/own 0.9");
    assert_eq!(own.fs, "ext4");
    assert_eq!(own.lvm, Some(("vg".to_owned(), "lv".to_owned())));
    let ssh = &node("node4").ssh;
    assert_eq!(
        (ssh.user.as_deref(), ssh.port, ssh.jump.as_deref()),
        (Some("admin"), Some(22), Some("gw"))
    );
    assert_eq!(ssh.identities, [PathBuf::from("/conf/keys/fast")]);
    assert_eq!(node("node5").ssh.identities, [PathBuf::from("/home/op/.ssh/cluster")]);

    let storage = |name: &str| node(name).storage.clone().unwrap();
    assert_eq!(
        (storage("node1").disk, storage("node2").disk, storage("node2").size),
        ("/dev/sdb".into(), "/dev/vdb".into(), Some(20 << 30))
    );
    assert_eq!(
        (node("node1").priority, node("node2").priority, node("node3").priority),
        (Some(150), Some(100), None)
    );
    assert_eq!(cluster.ha.witnesses, ["node3", "node4", "node5"]);
    assert_eq!(cluster.keepalived.advert_interval, 0.5);
}

#[test]
fn tenants_become_exports_and_mounts() {
    let cluster = resolve_cluster(&[named_source("a.yaml", LAYERED_INVENTORY)]).unwrap();
    let lines: Vec<String> = cluster
        .exports
        .iter()
        .map(|e| {
            format!("{} {} {} {}", e.network, e.path, e.options.join(","), e.password.is_some())
        })
        .collect();

    // The general lines come first, because the master prefers a later line with a password or a
    // longer path.
    assert_eq!(
        lines,
        [
            "172.16.0.11 / rw,alldirs,maproot=0,disable=seteattr false",
            "172.16.0.41-172.16.0.45 / rw,alldirs,maproot=0,disable=seteattr false",
            "172.16.0.47 / rw,alldirs,maproot=0,disable=seteattr false",
            "172.16.0.41-172.16.0.45 . rw false",
            "172.16.0.47 . rw false",
            "172.16.0.11 /t1 rw,alldirs,maproot=0,disable=seteattr true",
            "172.16.0.11-172.16.0.12 /x/t2 ro false"
        ]
    );

    let mounts = |name: &str| -> Vec<String> {
        let list = &cluster.node(name).unwrap().mounts;
        list.iter()
            .map(|m| format!("{} {} {}", m.path, m.folder, m.form == MountForm::Nfs))
            .collect()
    };
    assert_eq!(mounts("node6"), ["/mnt/mfs / false", "/mnt/t1 /t1 true", "/srv/t2 /x/t2 false"]);
    assert_eq!(mounts("node7"), ["/srv/t2 /x/t2 false"]);
    assert_eq!(
        (cluster.tenants[0].mode, cluster.tenants[1].mode, cluster.tenants[1].owner.as_deref()),
        (0o770, 0o750, Some("www:www"))
    );
    assert_eq!((cluster.tenants[0].keeps_mode, cluster.tenants[1].keeps_mode), (true, false));
}

#[test]
fn mounts_use_the_port_at_which_the_master_serves_clients() {
    let moved = LAYERED_INVENTORY
        .replace("  auth: a-secret\n", "  auth: a-secret\n  master: {MATOCL_LISTEN_PORT: 9521}\n")
        .replace("mounts: []", "mounts: [{path: /mnt/x, port: 9600}]");
    let ports = |text_of: &str, name: &str| {
        let cluster = resolve_cluster(&[named_source("a.yaml", text_of)]).unwrap();
        cluster.node(name).unwrap().mounts.iter().map(|m| m.port).collect::<Vec<_>>()
    };
    assert_eq!(
        (ports(LAYERED_INVENTORY, "node6"), ports(&moved, "node6")),
        (vec![9421; 3], vec![9521; 3])
    );
    assert_eq!(ports(&moved, "node7"), [9600, 9521]);
}

#[test]
fn the_default_mount_is_for_clients_without_a_tenant() {
    let bare = LAYERED_INVENTORY
        .replace("clients: {mounts: [/mnt/mfs]}\n", "")
        .replace("clients: [node6, node7]", "clients: [node6]")
        .replace(", mounts: []", "");
    let cluster = resolve_cluster(&[named_source("a.yaml", &bare)]).unwrap();
    let paths = |name: &str| {
        cluster
            .node(name)
            .unwrap()
            .mounts
            .iter()
            .map(|m| m.path.as_str())
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!((paths("node6").as_str(), paths("node7").as_str()), ("/mnt/t1 /srv/t2", "/mnt/mfs"));
}

#[test]
fn a_keepalived_password_sets_the_advert_interval_to_one_second() {
    let locked =
        format!("{LAYERED_INVENTORY}keepalived: {{password: 12345678, mode: multicast}}\n");
    let keepalived = resolve_cluster(&[named_source("a.yaml", &locked)]).unwrap().keepalived;
    assert_eq!((keepalived.advert_interval, keepalived.unicast), (1.0, false));
}

/// Resolves [`LAYERED_INVENTORY`] with one overlay.
fn resolve_with_overlay(overlay: &str) -> Result<Cluster, String> {
    resolve_cluster(&[named_source("a.yaml", LAYERED_INVENTORY), named_source("b.yaml", overlay)])
}

#[test]
fn the_tolerated_silence_is_limited_to_what_drbd_accepts() {
    let resolve = |value| resolve_with_overlay(&format!("ha: {{tolerated_silence: {value}}}"));
    assert!(resolve("1s").unwrap().ha.extra_tolerance().is_zero());
    assert_eq!(resolve("30s").unwrap().ha.tolerated_silence.as_secs(), 30);

    for value in ["999ms", "30s1ms"] {
        let error = resolve(value).unwrap_err();
        assert!(error.contains(&format!("tolerated_silence {value} is out of range")), "{error}");
    }
}

#[test]
fn an_explicit_advert_interval_must_allow_an_explicit_tolerated_silence() {
    let resolve = |interval: u32| {
        resolve_with_overlay(&format!(
            "ha: {{tolerated_silence: 10s}}\nkeepalived: {{advert_interval: {interval}}}"
        ))
    };
    let error = resolve(4).unwrap_err();
    assert!(error.contains("contradicts advert_interval 4, which tolerates only 8s"), "{error}");

    resolve(5).unwrap();
    resolve_with_overlay("keepalived: {advert_interval: 0.1}").unwrap();
}

#[test]
fn only_an_explicit_fence_wait_limits_the_wait_for_quorum() {
    let default = resolve_cluster(&[named_source("a.yaml", LAYERED_INVENTORY)]).unwrap().ha;
    assert!(default.wait_for_quorum);
    assert_eq!(default.fence_timeout().as_secs(), 10);

    assert!(!resolve_with_overlay("ha: {fence_wait: 10s}").unwrap().ha.wait_for_quorum);
}

#[test]
fn anchors_and_aliases_work() {
    let shared = LAYERED_INVENTORY
        .replace("mounts: [/mnt/mfs]", "mounts: &m [/mnt/mfs]")
        .replace("mounts: []", "mounts: *m");
    assert_eq!(
        resolve_cluster(&[named_source("a.yaml", &shared)])
            .unwrap()
            .node("node7")
            .unwrap()
            .mounts
            .len(),
        2
    );
}

#[test]
fn an_overlay_replaces_ssh_and_repositories_and_merges_the_rest() {
    let base = format!(
        "{LAYERED_INVENTORY}repositories: {{moosefs: {{mirror: {{url: http://10.0.0.1/x, suite: \
         bookworm, key: !file k}}}}, elrepo: false}}\n"
    );
    let over = "ssh: {user: lab, identity: id, netns: /run/netns/lab}\n\
                repositories: {moosefs: {mirror: {url: 'http://172.16.0.1:8080/', key: !file \
                lab.asc, exclusive: true}}}\n\
                vip: {address: 172.16.0.48, prefix: 25}\n\
                masters: {size: all}\n";
    let cluster =
        resolve_cluster(&[named_source("a.yaml", &base), named_source("lab.yaml", over)]).unwrap();
    let ssh = &cluster.node("node4").unwrap().ssh;
    assert_eq!(
        (ssh.user.as_deref(), ssh.port, &ssh.jump, ssh.netns.as_deref()),
        (Some("lab"), None, &None, Some(Path::new("/run/netns/lab")))
    );

    let MooseFsSource::Mirror(mirror) = &cluster.repositories.moosefs else {
        panic!("{:?}", cluster.repositories)
    };
    assert_eq!(
        (mirror.url.as_str(), mirror.suite.as_str(), mirror.components.len(), mirror.exclusive),
        ("http://172.16.0.1:8080", "./", 0, true)
    );
    assert!(cluster.repositories.elrepo, "the inventory's own repositories do not shine through");
    assert_eq!((cluster.vip.address.to_string().as_str(), cluster.vip.prefix), ("172.16.0.48", 25));

    let storage = cluster.node("node2").unwrap().storage.clone().unwrap();
    assert_eq!((storage.disk.as_str(), storage.size), ("/dev/vdb", None));
}

#[test]
fn errors_of_an_overlay_name_the_overlay() {
    let errors = resolve_cluster(&[
        named_source("a.yaml", LAYERED_INVENTORY),
        named_source("lab.yaml", "ssh:\n  usr: root\n"),
    ])
    .unwrap_err();
    assert!(
        errors.ends_with(
            "\nlab.yaml:2:3: unknown key \"usr\" in ssh\n  hint: did you mean \"user\"?\n"
        ),
        "{errors}"
    );

    let errors = resolve_cluster(&[
        named_source("a.yaml", LAYERED_INVENTORY),
        named_source("lab.yaml", "ssh: [\n"),
    ])
    .unwrap_err();
    assert!(errors.starts_with("lab.yaml:"), "{errors}");
}

#[test]
#[expect(deprecated, reason = "age-keygen creates X25519 keys by default")]
fn secrets_come_from_files_commands_and_age() {
    let directory = tempfile::tempdir().unwrap();
    let inventory_file = directory.path().join("inventory.yaml");
    let identity = age::x25519::Identity::generate();
    let armoured = age::encrypt_and_armor(&identity.to_public(), b"from-age\n").unwrap();
    let indented: String = armoured.lines().map(|l| format!("    {l}\n")).collect();
    let key = directory.path().join("identity.txt");
    std::fs::write(&key, age::secrecy::ExposeSecret::expose_secret(&identity.to_string())).unwrap();
    std::fs::write(directory.path().join("auth"), "from-file\n").unwrap();

    let load = |auth: &str, identities: &[PathBuf]| {
        std::fs::write(
            &inventory_file,
            LAYERED_INVENTORY.replace("  auth: a-secret", &format!("  auth: {auth}")),
        )
        .unwrap();
        let options = LoadOptions { age_identities: identities.to_vec(), ..LoadOptions::default() };
        let format_errors = |e: Vec<inventory::Diagnostic>| {
            e.iter().filter(|d| !d.warning).map(|d| format!("{d}\n")).collect::<String>()
        };
        inventory::load_inventory(&inventory_file, &options)
            .map(|l| l.cluster.moosefs.auth.expose().to_owned())
            .map_err(format_errors)
    };

    assert_eq!(load("!file auth", &[]).unwrap(), "from-file");
    assert_eq!(load("!command \"cat auth\"", &[]).unwrap(), "from-file");
    let encrypted = format!("!age |\n{indented}");
    assert_eq!(load(&encrypted, std::slice::from_ref(&key)).unwrap(), "from-age");
    assert!(load(&encrypted, &[]).unwrap_err().contains(
        "moosefs auth: no age identity to decrypt it with\n  hint: give --age-identity FILE"
    ));

    let saved = format!(
        "\u{feff}{} \r\n",
        age::secrecy::ExposeSecret::expose_secret(&identity.to_string())
    );
    std::fs::write(&key, saved).unwrap();
    assert_eq!(
        load(&encrypted, std::slice::from_ref(&key)).unwrap(),
        "from-age",
        "as an editor saves it"
    );

    let other = directory.path().join("other.txt");
    std::fs::write(
        &other,
        age::secrecy::ExposeSecret::expose_secret(&age::x25519::Identity::generate().to_string()),
    )
    .unwrap();
    assert!(
        load(&encrypted, &[other])
            .unwrap_err()
            .contains("none of the age identities can decrypt it")
    );
    assert!(
        load("!age |\n    nonsense\n", &[key]).unwrap_err().contains("not an age-encrypted text")
    );

    let errors =
        load("!command \"sh -c 'echo from-file; echo locked >&2; exit 1'\"", &[]).unwrap_err();
    assert!(
        errors.contains("sh failed (exit status: 1)\n  hint: it printed: locked")
            && !errors.contains("from-file"),
        "{errors}"
    );
    assert!(
        load("!env MFSCTL_TEST_UNSET", &[])
            .unwrap_err()
            .contains("environment variable MFSCTL_TEST_UNSET is not set")
    );
    assert!(load("!file none", &[]).unwrap_err().contains("No such file"));
}

#[test]
fn unreadable_and_malformed_files_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    let load = || {
        inventory::load_inventory(&file, &LoadOptions::default())
            .unwrap_err()
            .iter()
            .map(ToString::to_string)
            .collect::<String>()
    };
    assert!(load().contains("i.yaml: cannot read the inventory: No such file"));
    std::fs::write(&file, b"name: mfs\nvip: \xff\n").unwrap();
    assert!(load().contains("i.yaml:2:6: not UTF-8 text"));
    std::fs::write(&file, "\u{feff}name: 1\n").unwrap();
    assert!(load().contains("missing key \"vip\""));
    assert!(inventory::load_inventory(directory.path(), &LoadOptions::default()).is_err());
}

#[test]
fn plain_secrets_cause_a_warning_only_in_a_readable_file_that_is_no_draft() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    std::fs::write(&file, LAYERED_INVENTORY).unwrap();
    for (mode, warned) in
        [(0o600, false), (0o640, true), (0o604, true), (0o644, true), (0o700, false)]
    {
        std::fs::set_permissions(&file, PermissionsExt::from_mode(mode)).unwrap();
        for draft in [false, true] {
            let warnings =
                inventory::load_inventory(&file, &LoadOptions { draft, ..LoadOptions::default() })
                    .unwrap()
                    .warnings;
            assert_eq!(
                warnings.iter().any(|w| w.message.contains("in plain text")),
                warned && !draft,
                "{mode:o}"
            );
        }
    }

    std::fs::copy(concat!(env!("CARGO_MANIFEST_DIR"), "/inventory/lab.yaml"), &file).unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o644)).unwrap();
    let warnings = |draft| {
        inventory::load_inventory(&file, &LoadOptions { draft, ..LoadOptions::default() })
            .unwrap()
            .warnings
            .len()
    };
    assert_eq!((warnings(false), warnings(true)), (1, 0));
}
