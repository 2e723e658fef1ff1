//! Tests which packages each role needs, and the planning of the `packages` step.

use super::*;
use crate::inventory::model::MooseFsSource;
use crate::step::testing::{StepFixture, planned_actions, render_outcome};

/// Returns the packages that `node` needs, separated by spaces.
fn required_package_names(world: &StepFixture, node: &str) -> String {
    let view = world.view(node);
    required_packages(&view, package_family(&view).unwrap()).join(" ")
}

/// Records every package that `node` needs as installed in `version`.
fn install_all_required(world: &mut StepFixture, node: &str, version: &str) {
    let view = world.view(node);
    let all = required_packages(&view, package_family(&view).unwrap());
    world.facts_mut(node).packages.installed = all.into_iter().map(|name| (name, version.to_owned())).collect();
}

#[test]
fn daemons_need_systemd_and_clients_do_not() {
    let mut world = StepFixture::new();
    for node in ["node3", "node6"] {
        world.facts_mut(node).system.init = InitSystem::Sysv;
    }
    assert!(render_outcome(&world.plan("node3", plan_packages)).contains("node3 has no systemd, which a chunkserver needs here"));
    assert!(matches!(world.plan("node6", plan_packages), StepOutcome::Actions(_)));
}

#[test]
fn required_packages_by_role_and_family() {
    let mut world = StepFixture::new();
    let mut list = Vec::new();
    for system in ["debian", "7", "9"] {
        if system != "debian" {
            world.use_centos(system);
        }
        list.extend(["node1", "node3", "node6"].map(|node| format!("{system} {node}: {}", required_package_names(&world, node))));
    }
    world.cluster.moosefs.version = VersionLine::V4;
    list.push(format!("9 node1, 4: {}", required_package_names(&world, "node1")));
    insta::assert_snapshot!(list.join("\n"));
}

/// ELRepo's names are drbd90-utils and kmod-drbd90 for EL7 and EL8, and drbd9x-utils and kmod-drbd9x from EL9 on.
#[test]
fn drbd_packages_follow_the_os_release_unless_already_installed() {
    let mut world = StepFixture::new();
    let drbd = |world: &StepFixture| -> String {
        let all = required_package_names(world, "node1");
        all.split(' ').filter(|name| name.contains("drbd")).collect::<Vec<_>>().join(" ")
    };
    for (system, expected) in [("7", "drbd84-utils kmod-drbd84"), ("8.10", "drbd90-utils kmod-drbd90"), ("9.4", "drbd9x-utils kmod-drbd9x")]
    {
        world.use_centos(system);
        assert_eq!(drbd(&world), expected, "{system}");
    }
    for (system, installed, expected) in [
        ("7", "kmod-drbd90", "drbd90-utils kmod-drbd90"),
        ("9.4", "drbd84-utils", "drbd84-utils kmod-drbd84"),
        ("9.4", "kmod-drbd", "drbd-utils kmod-drbd"),
    ] {
        world.use_centos(system);
        world.facts_mut("node1").packages.installed = [(installed.to_owned(), "9.1".to_owned())].into();
        assert_eq!(drbd(&world), expected, "{system} with {installed}");
    }
    world.facts_mut("node1").packages.installed = [("kmod-drbd9x".to_owned(), "9.1".to_owned())].into();
    world.cluster.repositories.elrepo = false;
    assert_eq!(drbd(&world), "drbd9x-utils kmod-drbd9x", "copied there by hand");
}

/// No repository of Enterprise Linux 9 has these packages, and they have no module for its kernels.
#[test]
fn drbd_packages_of_the_previous_os_release_must_be_removed_first() {
    let mut world = StepFixture::new();
    world.use_centos("8.10");
    world.install_package("node1", "drbd90-utils", "9.31.0-1.el8.elrepo");
    assert!(matches!(world.plan("node1", plan_packages), StepOutcome::Actions(_)));
    world.use_centos("9.6");
    assert!(render_outcome(&world.plan("node1", plan_packages)).contains("`dnf remove drbd90-utils` there"));
    assert!(
        render_outcome(&world.plan("node1", crate::step::testing::step_planner("drbd-module"))).contains("`dnf remove drbd90-utils` there")
    );
    world.facts_mut("node1").drbd.status.version = Some("9.2.13".into());
    assert!(matches!(world.plan("node1", plan_packages), StepOutcome::Actions(_)), "it runs");
}

#[test]
fn incompatible_drbd_modules_block_the_installation() {
    let mut world = StepFixture::new();
    world.facts_mut("node1").drbd.module_on_disk = Some("8.4.11".into());
    world.facts_mut("node2").drbd.status.version = Some("9.1.7".into());
    assert!(
        render_outcome(&world.plan("node1", plan_packages))
            .starts_with("refused: DRBD 8.4.11 on node1 and 9.1.7 on node2 do not replicate")
    );
    assert!(matches!(world.plan("node3", plan_packages), StepOutcome::Actions(_)));
}

#[test]
fn offered_drbd_module_is_checked_against_the_peer_before_installing() {
    let stderr_of_check = |peer_version: &str, listed: &str| {
        let mut world = StepFixture::new();
        world.use_centos("9.6");
        world.facts_mut("node2").drbd.status.version = Some(peer_version.into());
        let planned = world.plan("node1", plan_packages);
        let [check, install] = planned_actions(&planned) else { panic!("{}", render_outcome(&planned)) };
        assert!(install.title.starts_with("install "));
        let script = format!("dnf() {{ printf 'Available Packages\\n{listed}  elrepo\\n'; }}\n{CHECK_OFFERED_DRBD_SCRIPT}");
        let out =
            std::process::Command::new("sh").args(["-c", &script]).args(&crate::step::testing::action_argv(check)[2..]).output().unwrap();
        assert_eq!(out.status.success(), out.stderr.is_empty());
        String::from_utf8(out.stderr).unwrap()
    };
    let refused = stderr_of_check("9.2.2", "kmod-drbd9x.x86_64  9.3.3-1.el9_8.elrepo");
    assert!(refused.starts_with("kmod-drbd9x 9.3.3 is offered, which does not replicate with DRBD 9.2.2 on node2"), "{refused}");
    for (peer_version, listed, is_compatible) in [
        ("9.2.2", "kmod-drbd9x.x86_64  9.2.16-1.el9_6.elrepo", true),
        ("9.2.2", "kmod-drbd9x.x86_64\\n    1:9.2.17_5.14.0_570-1", false),
        ("8.4.11", "kmod-drbd9x.x86_64  9.1.7-1.el9", false),
        ("8.4.11", "kmod-drbd9x.x86_64  9.1.10-1.el9", true),
        ("9.1.22", "kmod-drbd9x.x86_64  9.3.3-1.el9", true),
        ("9.2.2", "", true),
    ] {
        assert_eq!(stderr_of_check(peer_version, listed).is_empty(), is_compatible, "{peer_version} and {listed}");
    }
}

#[test]
fn every_required_package_is_surveyed() {
    let mut world = StepFixture::new();
    world.cluster.repositories.fastestmirror = true;
    world.node_mut("node3").disks[0].lvm = Some(("a".into(), "b".into()));
    for (system, elrepo) in [("debian", true), ("7", true), ("8.10", true), ("9", true), ("9", false)] {
        if system != "debian" {
            world.use_centos(system);
        }
        world.cluster.repositories.elrepo = elrepo;
        for node in &world.cluster.nodes {
            let surveyed = crate::inventory::layout::storage::surveyed_packages(&world.cluster, node);
            for name in required_package_names(&world, &node.name).split([' ', '|']) {
                assert!(surveyed.iter().any(|a| a == name), "{name} on {}", node.name);
            }
        }
    }
}

#[test]
fn only_what_is_missing_is_installed_in_one_go() {
    let mut world = StepFixture::new();
    install_all_required(&mut world, "node1", "3.0.117-1");
    assert_eq!(world.plan("node1", plan_packages), StepOutcome::Unchanged("all packages are installed".into()));
    let installed = &mut world.facts_mut("node1").packages.installed;
    installed.remove("moosefs-master");
    installed.remove("keepalived");
    let plan = render_outcome(&world.plan("node1", plan_packages));
    assert!(
        plan.starts_with("- install keepalived, moosefs-master\n    run (1800 s): sh -s -- 3. - keepalived moosefs-master\n"),
        "{plan}"
    );
    world.use_centos("9");
    assert!(render_outcome(&world.plan("node3", plan_packages)).contains("sh -s -- 3. dnf moosefs-chunkserver"));
}

#[test]
fn a_new_machine_gets_the_release_that_a_master_has() {
    let mut world = StepFixture::new();
    install_all_required(&mut world, "node2", "3.0.117-1+b1");
    for node in ["node1", "node3", "node6"] {
        let plan = render_outcome(&world.plan(node, plan_packages));
        assert!(plan.contains("(MooseFS 3.0.117 as on node2, or the newest") && plan.contains(" 3. - --like 3.0.117 "), "{plan}");
    }
    world.facts_mut("node2").packages.installed.remove("keepalived");
    assert!(!render_outcome(&world.plan("node2", plan_packages)).contains("--like"), "it is not about MooseFS");
    install_all_required(&mut world, "node2", "4.59.2-1");
    assert!(!render_outcome(&world.plan("node3", plan_packages)).contains("--like"), "the inventory says 3");
}

#[test]
fn clients_get_the_fuse_mount_helper_with_the_official_repository() {
    let mut world = StepFixture::new();
    world.cluster.repositories.moosefs = MooseFsSource::Official;
    assert_eq!(required_package_names(&world, "node6"), "fuse3|fuse moosefs-client");
    world.install_package("node6", "fuse", "2.9.9-6");
    assert_eq!(required_package_names(&world, "node6"), "moosefs-client");
}

/// As on Ubuntu 24.04.
#[test]
fn needrestart_leaves_masters_and_chunkservers_alone() {
    let mut world = StepFixture::new();
    for (node, unit) in [("node1", "moosefs-master"), ("node3", "moosefs-chunkserver"), ("node6", "")] {
        install_all_required(&mut world, node, "3.0.117-1");
        assert!(matches!(world.plan(node, plan_packages), StepOutcome::Unchanged(_)), "without needrestart");
        world.install_package(node, "needrestart", "3.6-7ubuntu4");
        let outcome = world.apply_and_assert_converged(node, plan_packages);
        let line = format!("    | $nrconf{{override_rc}}{{qr(^{unit}\\.service$)}} = 0;\n");
        assert_eq!(render_outcome(&outcome).contains(&line), !unit.is_empty(), "{}", render_outcome(&outcome));
    }
}

#[test]
fn an_exclusive_mirror_is_the_only_source() {
    let mut world = StepFixture::new();
    world.cluster.repositories.moosefs = MooseFsSource::Mirror(crate::inventory::model::PackageMirror {
        url: "http://172.16.0.1/debian".into(),
        suite: "./".into(),
        components: Vec::new(),
        key: None,
        exclusive: true,
    });
    let outcome = world.plan("node6", plan_packages);
    assert!(render_outcome(&outcome).contains(&format!("sh -s -- 3. {APT_LIST} 'fuse3|fuse' moosefs-client")));
    assert_eq!(planned_actions(&outcome).len(), 1);
}

#[test]
fn low_disk_space_is_refused_only_if_packages_are_missing() {
    let mut world = StepFixture::new();
    world.facts_mut("node1").system.free_var = 100 << 20;
    let expected = "refused: /var on node1 has 100.0 MiB free; installing packages needs 200.0 MiB\n\
                fix: free space under /var\n";
    assert_eq!(render_outcome(&world.plan("node1", plan_packages)), expected);
    install_all_required(&mut world, "node1", "3.0.117-1");
    assert!(matches!(world.plan("node1", plan_packages), StepOutcome::Unchanged(_)));
}

#[test]
fn another_version_line_installed_is_refused() {
    let mut world = StepFixture::new();
    install_all_required(&mut world, "node3", "4.57.7-1");
    let expected = "refused: moosefs-chunkserver 4.57.7-1 is installed on node3, the inventory says MooseFS 3\n\
                fix: set moosefs.version to the installed version; `mfsctl provision` does not upgrade or downgrade\n";
    assert_eq!(render_outcome(&world.plan("node3", plan_packages)), expected);
    install_all_required(&mut world, "node3", "3.0.117-1");
    world.cluster.moosefs.version = VersionLine::V4;
    assert!(render_outcome(&world.plan("node3", plan_packages)).contains("mfsctl upgrade all --to 4"), "the inventory is ahead");
}

#[test]
fn a_client_may_stay_on_an_older_line_than_the_masters() {
    let mut world = StepFixture::new();
    world.cluster.moosefs.version = VersionLine::V4;
    install_all_required(&mut world, "node6", "3.0.117-1");
    assert!(render_outcome(&world.plan("node6", plan_packages)).contains("mfsctl upgrade all --to 4"), "the masters are to be first");
    for master in ["node1", "node2"] {
        install_all_required(&mut world, master, "4.59.2-1");
    }
    assert!(matches!(world.plan("node6", plan_packages), StepOutcome::Unchanged(_)));
}

#[test]
fn held_package_is_refused_and_stale_policy_file_is_removed() {
    let mut world = StepFixture::new();
    world.facts_mut("node6").packages.held.push("moosefs-client".into());
    assert!(render_outcome(&world.plan("node6", plan_packages)).contains("apt-mark unhold moosefs-client"));
    install_all_required(&mut world, "node6", "3.0.117-1");
    world.facts_mut("node6").packages.policy = PolicyRcState::Stale;
    assert!(render_outcome(&world.plan("node6", plan_packages)).contains("rm -f -- /usr/sbin/policy-rc.d"));
    world.facts_mut("node6").packages.policy = PolicyRcState::Foreign;
    assert!(matches!(world.plan("node6", plan_packages), StepOutcome::Unchanged(_)));
}

#[test]
fn install_script_and_probe_use_the_same_policy_marker() {
    assert!(APT_INSTALL_SCRIPT.contains(&format!("mark='{}'", crate::fact::package::POLICY_MARKER)));
}
