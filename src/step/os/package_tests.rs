use super::*;
use crate::inventory::model::MooseFsSource;
use crate::step::testing::{World, actions, show};

fn names(world: &World, node: &str) -> String {
    let view = world.view(node);
    wanted(&view, family(&view).unwrap()).join(" ")
}

fn install(world: &mut World, node: &str, version: &str) {
    let view = world.view(node);
    let all = wanted(&view, family(&view).unwrap());
    world.facts(node).packages.installed = all.into_iter().map(|name| (name, version.to_owned())).collect();
}

#[test]
fn daemons_need_systemd_and_clients_do_not() {
    let mut world = World::new();
    for node in ["node3", "node6"] {
        world.facts(node).system.init = Init::Sysv;
    }
    assert!(show(&world.plan("node3", step)).contains("node3 has no systemd, which a chunkserver needs here"));
    assert!(matches!(world.plan("node6", step), Outcome::Do(_)));
}

#[test]
fn what_each_role_needs_by_family() {
    let mut world = World::new();
    let mut list = Vec::new();
    for system in ["debian", "7", "9"] {
        if system != "debian" {
            world.centos(system);
        }
        list.extend(["node1", "node3", "node6"].map(|node| format!("{system} {node}: {}", names(&world, node))));
    }
    world.cluster.moosefs.version = VersionLine::V4;
    list.push(format!("9 node1, 4: {}", names(&world, "node1")));
    insta::assert_snapshot!(list.join("\n"));
}

/// Names as ELRepo has them: drbd90-utils and kmod-drbd90 for EL7 and EL8, drbd9x-utils and kmod-drbd9x from EL9 on.
#[test]
fn drbd_has_its_name_by_release_and_an_installed_generation_stays() {
    let mut world = World::new();
    let drbd = |world: &World| -> String {
        let all = names(world, "node1");
        all.split(' ').filter(|name| name.contains("drbd")).collect::<Vec<_>>().join(" ")
    };
    for (system, wanted) in [("7", "drbd84-utils kmod-drbd84"), ("8.10", "drbd90-utils kmod-drbd90"), ("9.4", "drbd9x-utils kmod-drbd9x")] {
        world.centos(system);
        assert_eq!(drbd(&world), wanted, "{system}");
    }
    for (system, there, wanted) in [
        ("7", "kmod-drbd90", "drbd90-utils kmod-drbd90"),
        ("9.4", "drbd84-utils", "drbd84-utils kmod-drbd84"),
        ("9.4", "kmod-drbd", "drbd-utils kmod-drbd"),
    ] {
        world.centos(system);
        world.facts("node1").packages.installed = [(there.to_owned(), "9.1".to_owned())].into();
        assert_eq!(drbd(&world), wanted, "{system} with {there}");
    }
    world.facts("node1").packages.installed = [("kmod-drbd9x".to_owned(), "9.1".to_owned())].into();
    world.cluster.repositories.elrepo = false;
    assert_eq!(drbd(&world), "drbd9x-utils kmod-drbd9x", "copied there by hand");
}

/// No repository of Enterprise Linux 9 has these names, and no kernel there a module of theirs.
#[test]
fn drbd_of_the_earlier_release_of_the_system_makes_room_first() {
    let mut world = World::new();
    world.centos("8.10");
    world.installed("node1", "drbd90-utils", "9.31.0-1.el8.elrepo");
    assert!(matches!(world.plan("node1", step), Outcome::Do(_)));
    world.centos("9.6");
    assert!(show(&world.plan("node1", step)).contains("`dnf remove drbd90-utils` there"));
    assert!(show(&world.plan("node1", crate::step::testing::step("drbd-module"))).contains("`dnf remove drbd90-utils` there"));
    world.facts("node1").drbd.status.version = Some("9.2.13".into());
    assert!(matches!(world.plan("node1", step), Outcome::Do(_)), "it runs");
}

#[test]
fn nothing_is_installed_beside_a_module_that_the_other_master_refuses() {
    let mut world = World::new();
    world.facts("node1").drbd.available = Some("8.4.11".into());
    world.facts("node2").drbd.status.version = Some("9.1.7".into());
    assert!(show(&world.plan("node1", step)).starts_with("refused: DRBD 8.4.11 on node1 and 9.1.7 on node2 do not replicate"));
    assert!(matches!(world.plan("node3", step), Outcome::Do(_)));
}

#[test]
fn a_module_that_is_offered_is_held_against_the_other_masters_first() {
    let said = |theirs: &str, listed: &str| {
        let mut world = World::new();
        world.centos("9.6");
        world.facts("node2").drbd.status.version = Some(theirs.into());
        let planned = world.plan("node1", step);
        let [check, install] = actions(&planned) else { panic!("{}", show(&planned)) };
        assert!(install.title.starts_with("install "));
        let script = format!("dnf() {{ printf 'Available Packages\\n{listed}  elrepo\\n'; }}\n{REPLICATES}");
        let out = std::process::Command::new("sh").args(["-c", &script]).args(&crate::step::testing::argv(check)[2..]).output().unwrap();
        assert_eq!(out.status.success(), out.stderr.is_empty());
        String::from_utf8(out.stderr).unwrap()
    };
    let refused = said("9.2.2", "kmod-drbd9x.x86_64  9.3.3-1.el9_8.elrepo");
    assert!(refused.starts_with("kmod-drbd9x 9.3.3 is offered, which does not replicate with DRBD 9.2.2 on node2"), "{refused}");
    for (theirs, listed, well) in [
        ("9.2.2", "kmod-drbd9x.x86_64  9.2.16-1.el9_6.elrepo", true),
        ("9.2.2", "kmod-drbd9x.x86_64\\n    1:9.2.17_5.14.0_570-1", false),
        ("8.4.11", "kmod-drbd9x.x86_64  9.1.7-1.el9", false),
        ("8.4.11", "kmod-drbd9x.x86_64  9.1.10-1.el9", true),
        ("9.1.22", "kmod-drbd9x.x86_64  9.3.3-1.el9", true),
        ("9.2.2", "", true),
    ] {
        assert_eq!(said(theirs, listed).is_empty(), well, "{theirs} and {listed}");
    }
}

#[test]
fn every_package_wanted_is_asked_for() {
    let mut world = World::new();
    world.cluster.repositories.fastestmirror = true;
    world.node("node3").disks[0].lvm = Some(("a".into(), "b".into()));
    for (system, elrepo) in [("debian", true), ("7", true), ("8.10", true), ("9", true), ("9", false)] {
        if system != "debian" {
            world.centos(system);
        }
        world.cluster.repositories.elrepo = elrepo;
        for node in &world.cluster.nodes {
            let asked = crate::inventory::layout::storage::packages(&world.cluster, node);
            for name in names(&world, &node.name).split([' ', '|']) {
                assert!(asked.iter().any(|a| a == name), "{name} on {}", node.name);
            }
        }
    }
}

#[test]
fn only_what_is_missing_is_installed_in_one_go() {
    let mut world = World::new();
    install(&mut world, "node1", "3.0.117-1");
    assert_eq!(world.plan("node1", step), Outcome::Unchanged("all packages are installed".into()));
    let installed = &mut world.facts("node1").packages.installed;
    installed.remove("moosefs-master");
    installed.remove("keepalived");
    let plan = show(&world.plan("node1", step));
    assert!(
        plan.starts_with("- install keepalived, moosefs-master\n    run (1800 s): sh -s -- 3. - keepalived moosefs-master\n"),
        "{plan}"
    );
    world.centos("9");
    assert!(show(&world.plan("node3", step)).contains("sh -s -- 3. dnf moosefs-chunkserver"));
}

#[test]
fn a_new_machine_gets_the_release_that_a_master_has() {
    let mut world = World::new();
    install(&mut world, "node2", "3.0.117-1+b1");
    for node in ["node1", "node3", "node6"] {
        let plan = show(&world.plan(node, step));
        assert!(plan.contains("(MooseFS 3.0.117 as on node2, or the newest") && plan.contains(" 3. - --like 3.0.117 "), "{plan}");
    }
    world.facts("node2").packages.installed.remove("keepalived");
    assert!(!show(&world.plan("node2", step)).contains("--like"), "it is not about MooseFS");
    install(&mut world, "node2", "4.59.2-1");
    assert!(!show(&world.plan("node3", step)).contains("--like"), "the inventory says 3");
}

#[test]
fn clients_get_the_helper_that_mounts_by_fstab_wherever_moosefs_comes_from() {
    let mut world = World::new();
    world.cluster.repositories.moosefs = MooseFsSource::Official;
    assert_eq!(names(&world, "node6"), "fuse3|fuse moosefs-client");
    world.installed("node6", "fuse", "2.9.9-6");
    assert_eq!(names(&world, "node6"), "moosefs-client");
}

/// As on Ubuntu 24.04.
#[test]
fn needrestart_leaves_masters_and_chunkservers_alone() {
    let mut world = World::new();
    for (node, unit) in [("node1", "moosefs-master"), ("node3", "moosefs-chunkserver"), ("node6", "")] {
        install(&mut world, node, "3.0.117-1");
        assert!(matches!(world.plan(node, step), Outcome::Unchanged(_)), "without needrestart");
        world.installed(node, "needrestart", "3.6-7ubuntu4");
        let outcome = world.settle(node, step);
        let line = format!("    | $nrconf{{override_rc}}{{qr(^{unit}\\.service$)}} = 0;\n");
        assert_eq!(show(&outcome).contains(&line), !unit.is_empty(), "{}", show(&outcome));
    }
}

#[test]
fn an_exclusive_mirror_is_the_only_source() {
    let mut world = World::new();
    world.cluster.repositories.moosefs = MooseFsSource::Mirror(crate::inventory::model::Mirror {
        url: "http://172.16.0.1/debian".into(),
        suite: "./".into(),
        components: Vec::new(),
        key: None,
        exclusive: true,
    });
    let outcome = world.plan("node6", step);
    assert!(show(&outcome).contains(&format!("sh -s -- 3. {APT_LIST} 'fuse3|fuse' moosefs-client")));
    assert_eq!(actions(&outcome).len(), 1);
}

#[test]
fn too_little_room_is_refused_only_when_something_is_to_be_installed() {
    let mut world = World::new();
    world.facts("node1").system.free_var = 100 << 20;
    let told = "refused: /var on node1 has 100.0 MiB free; installing packages needs 200.0 MiB\n\
                fix: free space under /var\n";
    assert_eq!(show(&world.plan("node1", step)), told);
    install(&mut world, "node1", "3.0.117-1");
    assert!(matches!(world.plan("node1", step), Outcome::Unchanged(_)));
}

#[test]
fn another_version_line_installed_is_refused() {
    let mut world = World::new();
    install(&mut world, "node3", "4.57.7-1");
    let told = "refused: moosefs-chunkserver 4.57.7-1 is installed on node3, the inventory says MooseFS 3\n\
                fix: set moosefs.version to the installed version; `mfsctl provision` does not upgrade or downgrade\n";
    assert_eq!(show(&world.plan("node3", step)), told);
    install(&mut world, "node3", "3.0.117-1");
    world.cluster.moosefs.version = VersionLine::V4;
    assert!(show(&world.plan("node3", step)).contains("mfsctl upgrade all --to 4"), "the inventory is ahead");
}

#[test]
fn a_client_may_stay_on_an_older_line_than_the_masters() {
    let mut world = World::new();
    world.cluster.moosefs.version = VersionLine::V4;
    install(&mut world, "node6", "3.0.117-1");
    assert!(show(&world.plan("node6", step)).contains("mfsctl upgrade all --to 4"), "the masters are to be first");
    for master in ["node1", "node2"] {
        install(&mut world, master, "4.59.2-1");
    }
    assert!(matches!(world.plan("node6", step), Outcome::Unchanged(_)));
}

#[test]
fn held_packages_and_remains_are_told() {
    let mut world = World::new();
    world.facts("node6").packages.held.push("moosefs-client".into());
    assert!(show(&world.plan("node6", step)).contains("apt-mark unhold moosefs-client"));
    install(&mut world, "node6", "3.0.117-1");
    world.facts("node6").packages.policy = Policy::Stale;
    assert!(show(&world.plan("node6", step)).contains("rm -f -- /usr/sbin/policy-rc.d"));
    world.facts("node6").packages.policy = Policy::Foreign;
    assert!(matches!(world.plan("node6", step), Outcome::Unchanged(_)));
}

#[test]
fn the_script_and_the_fact_agree_on_the_mark() {
    assert!(APT.contains(&format!("mark='{}'", crate::fact::package::POLICY_MARK)));
}
