use std::collections::BTreeSet;
use std::path::Path;

use super::*;
use crate::fact::block::{Lv, Pv, Vg};
use crate::fact::file::FileFact;
use crate::fact::firewall::{Firewall, Keeper};
use crate::inventory::model::{Mirror, MooseFsSource, Smtp, Tenant, VersionLine};
use crate::inventory::secret::Secret;
use crate::step::testing::{World, actions, argv, run, show, step, titles};
use crate::step::{ALL, Outcome};

/// What is left of a removal step's actions: texts are written, and the script's files are gone.
fn apply(world: &mut World, node: &str, outcome: &Outcome) {
    world.apply_writes(node, outcome);
    for action in actions(outcome) {
        let Some(run) = action.command().filter(|run| run.argv.get(2).is_some_and(|script| script == files::REMOVE)) else { continue };
        let groups: Vec<&[String]> = run.argv[4..].split(|word| word == "--").collect();
        assert_eq!(groups.len(), 4);
        let facts = world.facts(node);
        for path in groups[0].iter().chain(groups[2]).filter(|path| facts.files.get(path).is_some()).cloned().collect::<Vec<_>>() {
            facts.files.insert(path, FileFact::Missing);
        }
    }
}

/// A cluster with everything that makes steps write files.
fn rich(version: VersionLine, id: &str, mirror: bool) -> World {
    let mut cluster = crate::step::testing::cluster();
    cluster.moosefs.version = version;
    let key = include_str!("../../../../tests/fixtures/package/key.asc").to_owned();
    if mirror {
        let mirror = Mirror { url: "http://mirror/x".into(), suite: "./".into(), components: Vec::new(), key: Some(key), exclusive: false };
        cluster.repositories.elrepo_mirror = Some(mirror.clone());
        cluster.repositories.moosefs = MooseFsSource::Mirror(mirror);
    }
    cluster.tenants.push(Tenant { name: "t".into(), folder: "/t".into(), mode: 0o770, ..Tenant::default() });
    cluster.notify.to.push("a@example.com".into());
    let smtp = Smtp { host: "mail".into(), port: 25, security: "none".into(), from: "b@example.com".into(), user: None, password: None };
    cluster.notify.smtp.push(smtp);
    cluster.notify.ca = Some(Secret::new("-----BEGIN CERTIFICATE-----"));
    let mut world = World::of(cluster);
    for node in world.cluster.nodes.clone() {
        let facts = world.facts(&node.name);
        id.clone_into(&mut facts.system.os.id);
        if id != "debian" {
            facts.system.os.version = "9".into();
        }
        let name = if version == VersionLine::V4 { "moosefs-gui" } else { "moosefs-cgiserv" };
        if facts.files.get("/etc/fstab").is_some() {
            world.file(&node.name, "/etc/fstab", "LABEL=root / ext4 defaults 0 1\n", 0o644);
        }
        world.installed(&node.name, name, "4");
    }
    world
}

/// Whoever adds a step that writes a file has it taken away by this: when the file says that mfsctl wrote it, or is named after it.
#[test]
fn no_file_that_a_step_writes_is_left_behind() {
    let mut written = BTreeSet::new();
    for (version, id, mirror) in [(VersionLine::V3, "debian", true), (VersionLine::V4, "debian", false), (VersionLine::V4, "rocky", true)] {
        let mut world = rich(version, id, mirror);
        world.options.removal = Some(Removal { delete_data: false });
        for node in world.cluster.nodes.clone() {
            let name = &node.name;
            let before = world.facts(name).clone();
            for definition in ALL.iter().flat_map(|group| group.iter()).filter(|s| !s.name.starts_with("removal-")) {
                world.act(name, definition.plan);
            }
            let changed = |world: &World| -> Vec<String> {
                let facts = world.state[name].as_ref().unwrap();
                facts.files.iter().filter(|(path, fact)| before.files.get(path) != Some(fact)).map(|(path, _)| path.clone()).collect()
            };
            assert!(!changed(&world).is_empty(), "{name}: nothing was written");
            written.extend(changed(&world));
            for definition in STEPS {
                let outcome = world.plan(name, definition.plan);
                assert!(!matches!(outcome, Outcome::Refused(_)), "{name} {}: {}", definition.name, show(&outcome));
                apply(&mut world, name, &outcome);
            }
            assert_eq!(changed(&world), Vec::<String>::new(), "{name}: these files stay: let their content say that mfsctl wrote them");
            assert!(matches!(world.plan(name, files::plan), Outcome::Unchanged(_)));
        }
    }
    // Every kind of file is among them.
    for path in [at::HA_SCRIPT, at::WITNESS_CONF, "/etc/fstab", "/etc/hosts", "/etc/mfs-alert.pem", "/usr/local/sbin/mfs-maintenance"] {
        assert!(written.contains(path), "{path} was not written: {written:#?}");
    }
}

#[test]
fn the_list_of_modules_goes_whichever_drbd_there_is() {
    for version in ["8.4.11", "9.3.3"] {
        let mut world = World::new();
        world.facts("node1").drbd.status.version = Some(version.to_owned());
        world.act("node1", step("drbd-module"));
        let outcome = world.plan("node1", files::plan);
        apply(&mut world, "node1", &outcome);
        assert_eq!(world.facts("node1").files.get(at::DRBD_MODULES_LOAD), Some(&FileFact::Missing), "{version}");
    }
}

#[test]
fn machines_of_a_cluster_with_another_name_are_told() {
    let mut world = World::new();
    for (node, name) in [("node1", "master-config"), ("node3", "chunkserver-config")] {
        world.act(node, step(name));
    }
    world.file("node4", mfs::CHUNKSERVER_CFG, "# The package's own.\n", 0o644);
    assert!(of_others(&world.cluster, &world.state).is_empty());
    world.cluster.name = "staging".to_owned();
    let named = ["node1", "node3"].map(|node| (node.to_owned(), "reference".to_owned()));
    assert_eq!(of_others(&world.cluster, &world.state), named);
}

/// Moves every word of a script that is an absolute path below `root`, so that a test does not delete the files of this machine.
fn relocate_paths(script: &str, root: &Path) -> String {
    let relocate = |word: &str| match word.strip_prefix('/') {
        Some(path) if path.starts_with(char::is_alphabetic) => format!("'{}'{word}", root.display()),
        _ => word.to_owned(),
    };
    script.split_inclusive(char::is_whitespace).map(relocate).collect()
}

#[test]
fn what_others_wrote_stays_and_comes_back() {
    let mut world = World::new();
    world.file("node1", at::KEEPALIVED_CONF, "vrrp_instance own {}\n", 0o644);
    world.file("node1", "/etc/drbd.conf", "# Written by mfsctl.\n", 0o644);
    let outcome = world.plan("node1", files::plan);
    assert_eq!(argv(&actions(&outcome)[0])[4..6], ["/etc/drbd.conf", "--"]);
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let put = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
    for name in ["packaged", "older", "ours"] {
        put(name, "# Written by mfsctl.\n");
    }
    put("packaged.packaged", "the package's");
    put("older.mfsctl-previous", "somebody's");
    put("ours.mfsctl-previous", "# Written by mfsctl, once.\n");
    put("hosts.mfsctl-previous", "127.0.0.1 localhost\n");
    let root = dir.path().join("root");
    let programs = ["usr/local/lib/mfsctl", "dev/shm/mfsctl-program-0", "var/tmp/mfsctl-program-0"].map(|path| root.join(path));
    for program in &programs {
        std::fs::create_dir_all(program).unwrap();
    }
    let state = root.join("var/lib");
    for made in ["mfsctl/pending", "mfsctl/lab/nodes", "mfs-ha/split-brain", "mfs-ha/told"] {
        std::fs::create_dir_all(state.join(made)).unwrap();
    }
    let script = relocate_paths(files::REMOVE, &root);
    let words = [path("packaged"), path("older"), path("ours"), "--".into(), path("ours"), path("hosts"), "--".into(), "--".into()];
    assert!(run(&daemon::script(&script, &words)).status.success());
    let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).ok();
    assert_eq!((read("packaged").as_deref(), read("older").as_deref(), read("ours")), (Some("the package's"), Some("somebody's"), None));
    let left = |dir: &Path| -> BTreeSet<String> {
        std::fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().to_string_lossy().into_owned()).collect()
    };
    assert_eq!(left(dir.path()), ["older", "packaged", "root"].map(str::to_owned).into());
    assert!(programs.iter().all(|program| !program.exists()));
    assert_eq!(left(&state.join("mfsctl")), ["lab".to_owned()].into(), "a lab on this machine stays");
    assert_eq!(left(&state.join("mfs-ha")), ["split-brain".to_owned()].into(), "metadata kept aside are data");
}

#[test]
fn a_key_leaves_rpm_once_and_by_its_packages_name() {
    let mut world = World::new();
    world.cluster.repositories.moosefs = MooseFsSource::Official;
    let key = include_str!("../../../../tests/fixtures/package/key.asc");
    for path in ["/etc/pki/rpm-gpg/RPM-GPG-KEY-MooseFS", "/etc/pki/rpm-gpg/RPM-GPG-KEY-elrepo.org"] {
        world.file("node1", path, key, 0o644);
    }
    world.facts("node1").packages.rpm_keys = vec!["f4a80eb5-53a7ff4b".into(), "edb065bf-6553f100".into()];
    let outcome = world.plan("node1", files::plan);
    let [first, _] = actions(&outcome) else { unreachable!("{outcome:?}") };
    assert_eq!(argv(first), ["rpm", "-e", "--allmatches", "gpg-pubkey-edb065bf-6553f100"]);
}

#[test]
fn the_key_of_elrepo_goes_where_no_package_has_it() {
    for (system, goes) in [("9.8", false), ("10.2", true)] {
        let mut world = World::new();
        world.centos(system);
        world.file("node1", "/etc/pki/rpm-gpg/RPM-GPG-KEY-elrepo.org", "key", 0o644);
        assert_eq!(matches!(world.plan("node1", files::plan), Outcome::Do(_)), goes, "{system}");
    }
}

#[test]
fn data_are_deleted_only_by_word() {
    let mut world = World::new();
    world.facts("node1").blocks.vgs.push(Vg { name: "vgdrbr".into(), ..Vg::default() });
    world.facts("node1").blocks.pvs.push(Pv { path: "/dev/ubdb1".into(), vg: "vgdrbr".into() });
    world.volume("node1", 1, "-wi-a-----");
    world.holds("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &filesystem::label("node3", "/mnt/mfs1"))]);
    world.mounted("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
    let found = data(&world.cluster, &world.state);
    let found: Vec<String> = found.iter().map(|d| format!("{} {} {}", d.node, d.what, d.place)).collect();
    assert_eq!(found, ["node1 metadata /dev/vgdrbr/mfs", "node3 chunks /dev/ubdb (for /mnt/mfs1)"]);
    for delete_data in [false, true] {
        world.options.removal = Some(Removal { delete_data });
        let (master, server) = (world.plan("node1", erase::volume), world.plan("node3", erase::disks));
        assert_eq!(matches!(master, Outcome::Unchanged(_)), !delete_data);
        let all = format!("{}{}", show(&master), show(&server));
        assert_eq!(all.contains("wipefs") || all.contains("lvremove"), delete_data, "{all}");
        assert!(titles(&server).contains(&"unmount /mnt/mfs1"));
    }
    let planned = show(&world.plan("node1", erase::volume)) + &show(&world.plan("node3", erase::disks));
    insta::assert_snapshot!(planned.replace(&erase::DELETE_VOLUME.replace('\'', r"'\''"), "<the script>"));
    // Somebody else's volume in the group keeps it.
    let other = Lv { name: "own".into(), vg: "vgdrbr".into(), size: 1, attributes: String::new() };
    world.facts("node1").blocks.lvs.push(other);
    assert_eq!(titles(&world.plan("node1", erase::volume)), ["DELETE volume vgdrbr/mfs with everything on it"]);
    world.facts("node1").blocks.lvs.remove(0);
    assert!(matches!(world.plan("node1", erase::volume), Outcome::Unchanged(_)));
}

#[test]
fn a_volume_is_deleted_only_with_what_the_cluster_put_on_it() {
    let deleted = |blkid: &str| {
        let tools = "lvs() { :; }; lvchange() { :; }; wipefs() { :; }; lvremove() { echo deleted; }; is_nine() { return 1; }";
        let script = format!("{tools}; blkid() {{ {blkid}; }}\n{}", erase::DELETE_VOLUME);
        let out = run(&daemon::script(&script, &["vg", "mfs", "drbd", "no", "/dev/none"]));
        assert_eq!(out.status.success(), !out.stdout.is_empty(), "{}", String::from_utf8_lossy(&out.stderr));
        out.status.success()
    };
    assert!(deleted("echo drbd") && deleted("return 2"));
    assert!(!deleted("echo xfs"));
    assert!(deleted("echo xfs; }; is_nine() { :"), "a blkid that does not know DRBD 9 sees what is replicated");
    // The disk of a virtual machine has a partition table, and no type.
    assert!(!deleted("case $* in *PTTYPE*) echo dos ;; esac"));
    assert!(!deleted("echo ambivalent >&2; return 8"));
}

/// As on Enterprise Linux 7, blkid says nothing of the partition, which is empty by then.
#[test]
fn the_disk_of_a_deleted_volume_loses_the_partition_that_was_made_for_it() {
    let wiped = |name: &str, blkid: &str| {
        let dir = tempfile::tempdir().unwrap();
        let (part, class) = (dir.path().join("devices/sdz/sdz1"), dir.path().join("class/block"));
        std::fs::create_dir_all(&part).unwrap();
        std::fs::create_dir_all(&class).unwrap();
        std::fs::write(part.join("uevent"), format!("DEVTYPE=partition\nPARTN=1\nPARTNAME={name}\n")).unwrap();
        std::os::unix::fs::symlink(&part, class.join("sdz1")).unwrap();
        let gone =
            format!("lvs() {{ return 5; }}; vgs() {{ return 5; }}; pvs() {{ return 5; }}; blkid() {{ {blkid}; }}; blockdev() {{ :; }}");
        let script = erase::DELETE_VOLUME.replace("/sys/", &format!("{}/", dir.path().display())).replace("[ -b ", "[ -n ");
        let script = format!("{gone}; wipefs() {{ echo \"$*\"; }}\n{script}");
        let out = run(&daemon::script(&script, &["vg", "mfs", "drbd", "yes", "/dev/sdz1"]));
        (out.status.success(), String::from_utf8(out.stdout).unwrap())
    };
    assert_eq!(wiped("mfsctl", "return 2"), (true, "-q -a /dev/sdz\n".to_owned()));
    assert_eq!(wiped("primary", "return 2"), (true, String::new()));
    assert_eq!(wiped("mfsctl", "echo LVM2_member"), (false, String::new()), "LVM's commands fail, but the group is not gone");
}

#[test]
fn a_file_system_that_was_there_before_keeps_all_but_the_chunks() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["00", "FF", "photos"] {
        std::fs::create_dir(dir.path().join(name)).unwrap();
    }
    for name in [".metaid", ".lock"] {
        std::fs::write(dir.path().join(name), "12345678").unwrap();
    }
    let deletes = || run(&daemon::script(erase::DELETE_CHUNKS, &[dir.path().to_str().unwrap()])).status.success();
    assert!(deletes());
    let left: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(left, ["photos"]);
    assert!(!deletes(), "without the chunkserver's mark nothing is touched");
}

#[test]
fn a_master_steps_down_with_or_without_its_worker() {
    let mut world = World::new();
    assert!(matches!(world.plan("node1", down), Outcome::Unchanged(_)));
    world.runs("node1", "mfsmaster");
    assert!(matches!(world.plan("node1", down), Outcome::Refused(_)), "mfsctl did not start it");
    world.file("node1", at::HA_SCRIPT, "", 0o755);
    world.file("node1", at::HA_CONF, "", 0o600);
    for (active, demotes) in [("active", false), ("inactive", true)] {
        world.unit("node1", at::HA_UNIT, active, "enabled");
        assert_eq!(titles(&world.plan("node1", down)).contains(&"step down"), demotes);
    }
}

/// firewalld joins neighbouring ports to one range.
#[test]
fn only_openings_of_ours_are_closed() {
    let mut world = World::new();
    let zone = ["public (active)", "  ports: 22/tcp 9420-9421/tcp", "  rich rules: "].map(str::to_owned).to_vec();
    world.facts("node1").firewall = Firewall { keeper: Keeper::Firewalld("public".into()), now: zone.clone(), kept: zone };
    let outcome = world.plan("node1", step("removal-firewall"));
    let commands: Vec<String> = actions(&outcome).iter().map(|action| argv(action).join(" ")).collect();
    let ports = "--zone=public --remove-port=9420/tcp --remove-port=9421/tcp";
    assert_eq!(commands, [format!("firewall-cmd {ports}"), format!("firewall-cmd --permanent {ports}")]);
    let now = ["9420/tcp ALLOW Anywhere", "9421/tcp ALLOW 10.0.0.0/8", "Anywhere ALLOW 172.16.0.42"].map(str::to_owned).to_vec();
    world.facts("node1").firewall = Firewall { keeper: Keeper::Ufw, now, kept: Vec::new() };
    let outcome = world.plan("node1", step("removal-firewall"));
    assert_eq!(actions(&outcome).iter().map(|action| argv(action).join(" ")).collect::<Vec<_>>(), ["ufw delete allow 9420/tcp"]);
    world.cluster.firewall = false;
    assert!(matches!(world.plan("node1", step("removal-firewall")), Outcome::Unchanged(_)), "then somebody else opened it");
    world.cluster.firewall = true;
    let now = vec!["ip saddr 172.16.0.0/24 accept".to_owned()];
    world.facts("node1").firewall = Firewall { keeper: Keeper::Nftables("inet filter input".into()), now, kept: Vec::new() };
    assert!(matches!(world.plan("node1", step("removal-firewall")), Outcome::Unchanged(_)));
}

#[test]
fn units_stop_and_do_not_come_back_at_boot() {
    let mut world = World::new();
    assert!(matches!(world.plan("node1", step("removal-units")), Outcome::Unchanged(_)));
    for (name, active, enabled) in [
        (at::KEEPALIVED_UNIT, "active", "enabled"),
        (at::HA_UNIT, "inactive", "enabled"),
        (at::MASTER_UNIT, "inactive", "disabled"),
        ("drbd@mfs.target", "active", "enabled"),
    ] {
        world.unit("node1", name, active, enabled);
    }
    assert_eq!(titles(&world.plan("node1", step("removal-units"))), ["stop keepalived.service, mfs-ha.service, also at boot"]);
    assert_eq!(titles(&world.plan("node1", step("removal-replication"))), ["do not bring DRBD up at boot"]);
}
