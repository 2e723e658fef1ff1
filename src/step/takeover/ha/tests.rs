//! The takeover's files for the reference cluster, and the order in which it is set going.

use std::io::Write;
use std::process::Stdio;

use super::*;
use crate::fact::file::FileFact;
use crate::fact::network::Address;
use crate::fact::system::Os;
use crate::fact::unit::Unit;
use crate::inventory::layout::moosefs::LEAVING_FILE;
use crate::inventory::model::Keepalived;
use crate::inventory::secret::Secret;
use crate::step::testing::{World, actions, argv, in_order, refused, run, show, step, titles};

/// Both have the same data, or this one is alone.
const IN_SYNC: &str = include_str!("../../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt");
const ALONE: &str = include_str!("../../../../tests/fixtures/drbd/proc/peer-disconnected.node1.txt");

const MASTERS: [&str; 2] = ["node1", "node2"];
const WITNESSES: [&str; 3] = ["node3", "node4", "node5"];

fn act(world: &mut World, node: &str, name: &str) -> String {
    show(&world.act(node, step(name)))
}

/// A cluster whose node1 has the takeover.
fn finished() -> World {
    let mut world = World::new();
    finish(&mut world, "node1");
    world
}

fn finish(world: &mut World, node: &str) {
    for name in ["ha-files", "keepalived-config"] {
        world.act(node, step(name));
    }
    let drbd = [at::drbd_target(&world.cluster), at::drbd_lvchange(&world.cluster)];
    for name in [at::HA_UNIT, at::HA_AGENT_UNIT, at::KEEPALIVED_UNIT, &drbd[0], &drbd[1]] {
        world.unit(node, name, "active", "enabled");
    }
    world.facts(node).takeover.wish = Some(if node == "node1" { "master" } else { "backup" }.to_owned());
}

#[test]
fn files_of_the_reference_cluster() {
    let mut world = World::new();
    world.facts("node1").program.version = Some(program::VERSION.to_owned());
    let text = show(&world.plan("node1", step("ha-files")));
    let shown = |script: &str| script.lines().map(|l| format!("    | {l}\n")).collect::<String>();
    insta::assert_snapshot!(text.replace(&shown(SCRIPT), "    | <the script>\n").replace(&shown(VRRP), "    | <the script>\n"));
}

/// On this machine, and where it does not run.
#[test]
fn the_program_comes_before_the_script_that_calls_it() {
    let mut world = World::new();
    let outcome = world.act("node1", step("ha-files"));
    in_order(&titles(&outcome), &[at::HA_PROGRAM, at::HA_SCRIPT]);
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("lib/program").display().to_string();
    let install = |version: &str| {
        let words = argv(&actions(&outcome)[0]).iter().map(|word| match word.as_str() {
            at::HA_PROGRAM => place.clone(),
            program::VERSION => version.to_owned(),
            word => word.replace("root:root", "$(id -u):$(id -g)"),
        });
        let words: Vec<String> = words.collect();
        let mut install =
            std::process::Command::new(&words[0]).args(&words[1..]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let _ = install.stdin.take().unwrap().write_all(program::of(std::env::consts::ARCH).unwrap());
        String::from_utf8(install.wait_with_output().unwrap().stderr).unwrap()
    };
    assert!(install("another").contains("it does not run here"));
    assert_eq!(std::fs::read_dir(dir.path().join("lib")).unwrap().count(), 0);
    assert_eq!(install(program::VERSION), "");
    assert_eq!(run(&[place, "version".to_owned()]).stdout, format!("{}\n", program::VERSION).into_bytes());
    assert!(!titles(&world.plan("node1", step("ha-files"))).iter().any(|title| title.ends_with(at::HA_PROGRAM)));
    in_order(&titles(&world.plan("node3", step("witness"))), &[at::HA_PROGRAM, at::WITNESS_SCRIPT]);
    for (node, name) in [("node2", "ha-files"), ("node3", "witness")] {
        world.facts(node).program.machine = "riscv64".to_owned();
        let outcome = world.plan(node, step(name));
        assert!(refused(&outcome).found.contains(&format!("{node} is a machine of the type riscv64")), "{}", show(&outcome));
    }
}

#[test]
fn the_plan_says_where_an_older_script_comes_back() {
    let mut world = World::new();
    let newer = "#!/bin/sh\n# Generation of these scripts: 999\n";
    for (node, name, path) in [("node1", "ha-files", at::HA_SCRIPT), ("node3", "witness", at::WITNESS_SCRIPT)] {
        let says = |world: &World| show(&world.plan(node, step(name))).contains(&format!("change {path}, back to an OLDER version"));
        world.file(node, path, "#!/bin/sh\n# of the first release\n", 0o755);
        assert!(!says(&world));
        world.file(node, path, newer, 0o755);
        assert!(says(&world));
    }
}

#[test]
fn waits_below_a_second_do_not_become_none() {
    let mut world = World::new();
    world.cluster.ha.stop_wait = std::time::Duration::from_millis(500);
    world.cluster.ha.fence_wait = std::time::Duration::from_millis(1500);
    let text = show(&world.plan("node1", step("ha-files")));
    assert!(text.contains("| STOP_WAIT=1\n") && text.contains("| FENCE_WAIT=2\n"), "{text}");
}

/// From a network of its own the kernel would ask the witnesses, who do not know it.
#[test]
fn the_virtual_address_is_in_the_network_of_the_nodes_own() {
    let mut world = World::new();
    let has = |world: &World, prefix: &str| {
        let text = show(&world.plan("node1", step("ha-files")));
        assert!(text.contains(&format!("| VIP_PREFIX={prefix}\n")), "{text}");
    };
    has(&world, "24");
    world.facts("node1").network.addresses[0].prefix = 16;
    has(&world, "16");
    world.cluster.vip.interface = Some("vec1".into());
    has(&world, "24");
    (world.cluster.vip.interface, world.cluster.vip.prefix) = (None, 32);
    has(&world, "32");
    // As some clouds have it.
    world.facts("node1").network.addresses[0].prefix = 32;
    for (has_prefix, prefix) in [(false, "32"), (true, "24")] {
        (world.cluster.vip.prefix, world.cluster.vip.has_prefix) = (24, has_prefix);
        has(&world, prefix);
    }
}

#[test]
fn an_old_virtual_address_is_recorded_before_the_settings_forget_it() {
    let mut world = finished();
    let old = world.cluster.vip.address;
    world.has_vip("node1");
    assert!(!show(&world.plan("node1", step("ha-files"))).contains("old virtual address"));
    world.cluster.vip.address = std::net::Ipv4Addr::new(172, 16, 0, 48);
    let outcome = world.plan("node1", step("ha-files"));
    assert!(actions(&outcome)[0].title.starts_with(&format!("record the old virtual address {old}/24")), "{}", show(&outcome));
    world.facts("node1").network.addresses.pop();
    assert!(!show(&world.plan("node1", step("ha-files"))).contains("old virtual address"));
}

/// Where a run is cut off, nodes still look for the service at the earlier one, or some of them do.
#[test]
fn a_standby_takes_over_the_virtual_addresses_that_nodes_know() {
    let mut world = World::new();
    ["node1", "node2"].iter().for_each(|node| finish(&mut world, node));
    world.has_vip("node1");
    (world.cluster.vip.address, world.cluster.vip.interface) = (std::net::Ipv4Addr::new(172, 16, 0, 48), Some("vec1".into()));
    let settings = |world: &World, node: &str| show(&world.plan(node, step("ha-files")));
    assert!(settings(&world, "node1").contains("| VIP=172.16.0.48\n"));
    let told = show(&world.act("node2", step("ha-files")));
    assert!(told.contains("| VIP=172.16.0.47\n") && told.contains("| NEXT_VIP=172.16.0.48/24\n"), "{told}");
    assert!(settings(&world, "node2").starts_with("unchanged"), "{}", settings(&world, "node2"));
    // It was away at the change before this one, or is new.
    for content in ["VIP=172.16.0.46\n", ""] {
        world.file("node2", at::HA_CONF, content, 0o600);
        let told = settings(&world, "node2");
        assert!(told.contains("| VIP=172.16.0.47\n") && told.contains("| NEXT_VIP=172.16.0.48/24\n"), "{told}");
    }
    world.has_vip("node1");
    let told = settings(&world, "node2");
    assert!(told.contains("| VIP=172.16.0.48\n") && told.contains("| INTERFACE=vec1\n") && !told.contains("NEXT_VIP"), "{told}");
}

#[test]
fn more_witnesses_than_the_masters_can_count_are_refused() {
    let mut world = World::new();
    let own = world.cluster.ha.witnesses.len();
    let with = |world: &mut World, more: usize| {
        let earlier: Vec<String> = (0..more).map(|n| format!("10.9.0.{n}")).collect();
        finish(world, "node1");
        let conf = world.facts("node1").files.content(at::HA_CONF).unwrap().to_owned();
        let lines = conf.lines().filter(|line| !line.starts_with("EARLIER=")).collect::<Vec<_>>().join("\n");
        world.file("node1", at::HA_CONF, &format!("{lines}\nEARLIER='{}'\n", earlier.join(" ")), 0o600);
        world.plan("node1", step("ha-files"))
    };
    assert!(matches!(with(&mut world, 128 - own), Outcome::Do(_)));
    assert!(refused(&with(&mut world, 129 - own)).found.contains("would ask 129 witnesses"));
}

/// Who holds the votes of the present ones need not be known to a majority of others.
#[test]
fn other_witnesses_are_asked_only_in_sync_and_without_votes() {
    let planned = |proc: &str, holding: bool, others: bool| {
        let mut world = finished();
        if others {
            world.cluster.ha.witnesses.pop();
        }
        world.replicates("node1", proc);
        world.facts("node1").takeover.holding = holding;
        world.plan("node1", step("ha-files"))
    };
    assert!(matches!(planned(IN_SYNC, false, true), Outcome::Do(_)));
    for (proc, holding) in [(IN_SYNC, true), (ALONE, false), (ALONE, true)] {
        let outcome = planned(proc, holding, true);
        assert!(refused(&outcome).found.contains("could get the votes of the new ones"), "{}", show(&outcome));
        let same = planned(proc, holding, false);
        assert!(!matches!(same, Outcome::Refused(_)), "the same witnesses: {}", show(&same));
    }
    // Where nobody was asked before there is nothing to win.
    let mut fresh = World::new();
    fresh.facts("node1").takeover.holding = true;
    assert!(!matches!(fresh.plan("node1", step("ha-files")), Outcome::Refused(_)));
}

/// Both masters have the takeover, and this in /proc/drbd.
fn finish_both(world: &mut World, proc: &str) {
    for node in MASTERS {
        finish(world, node);
        world.replicates(node, proc);
    }
}

/// What a master's settings say of whom it asks.
fn asks(world: &mut World, node: &str) -> (String, String) {
    let conf = world.facts(node).files.content(at::HA_CONF).unwrap();
    ["WITNESSES=", "EARLIER="].map(|key| file::assigned(conf, key).unwrap().to_owned()).into()
}

/// Two masters with different lists of witnesses could each win their own, however short the time, or if mfsctl is killed then.
#[test]
fn witnesses_change_by_way_of_both_majorities() {
    let (old, new) = ("172.16.0.43 172.16.0.44 172.16.0.45".to_owned(), "172.16.0.43 172.16.0.11 172.16.0.12".to_owned());
    let mut world = World::new();
    for node in MASTERS {
        finish(&mut world, node);
        world.replicates(node, IN_SYNC);
        assert_eq!(asks(&mut world, node), (old.clone(), String::new()));
    }
    world.cluster.ha.witnesses = ["node3", "node6", "node7"].map(str::to_owned).to_vec();
    let first = act(&mut world, "node1", "ha-files");
    assert!(first.contains("mfs-ha.conf, with the old witnesses too, until both masters use the new ones"), "{first}");
    assert_eq!(asks(&mut world, "node1"), (new.clone(), old.clone()));
    // As long as the other one asks those of before, also when its agent does not know yet, or cannot be seen.
    let stays = |world: &mut World| {
        let told = act(world, "node1", "ha-files");
        assert!(told.contains("a majority of the old witnesses is needed too"), "{told}");
        assert_eq!(asks(world, "node1"), (new.clone(), old.clone()));
    };
    stays(&mut world);
    act(&mut world, "node2", "ha-files");
    assert_eq!(asks(&mut world, "node2"), (new.clone(), old.clone()));
    world.facts("node2").pending.insert(at::MARK_HA.to_owned());
    stays(&mut world);
    world.facts("node2").pending.clear();
    // Nor is it done while this master may need the votes.
    world.replicates("node1", ALONE);
    stays(&mut world);
    world.replicates("node1", IN_SYNC);
    for node in MASTERS {
        assert!(!act(&mut world, node, "ha-files").contains("until both masters use the new ones"));
        assert_eq!(asks(&mut world, node), (new.clone(), String::new()));
        assert!(!act(&mut world, node, "ha-files").contains("of before"));
    }
    // Another change before the first came to its end adds to it, and back is a change like others.
    world.cluster.ha.witnesses.clear();
    act(&mut world, "node1", "ha-files");
    world.cluster.ha.witnesses = vec!["node3".to_owned()];
    act(&mut world, "node1", "ha-files");
    assert_eq!(asks(&mut world, "node1"), ("172.16.0.43".to_owned(), "none; 172.16.0.11 172.16.0.12 172.16.0.43".to_owned()));
    world.cluster.ha.witnesses = ["node7", "node6", "node3"].map(str::to_owned).to_vec();
    act(&mut world, "node1", "ha-files");
    assert_eq!(asks(&mut world, "node1").1, "none; 172.16.0.43");
    act(&mut world, "node1", "ha-files");
    assert_eq!(asks(&mut world, "node1"), ("172.16.0.12 172.16.0.11 172.16.0.43".to_owned(), String::new()));
}

/// A majority of the earlier witnesses is needed until both masters know the new ones: its vote service goes last.
#[test]
fn a_removed_node_loses_the_secret_when_no_master_needs_its_vote() {
    let mut world = World::new();
    world.act("node5", step("witness"));
    finish_both(&mut world, IN_SYNC);
    world.file("node5", LEAVING_FILE, "left node\n", 0o644);
    let witness = |world: &World| show(&world.plan("node5", step("witness")));
    for node in ["node1", "node2", "node1", "node2"] {
        assert!(witness(&world).contains("the masters still need its vote"), "{}", witness(&world));
        world.act(node, step("ha-files"));
    }
    assert_eq!(asks(&mut world, "node1"), ("172.16.0.43 172.16.0.44".to_owned(), String::new()));
    world.replicates("node2", ALONE);
    assert!(witness(&world).contains("still need its vote"));
    world.replicates("node2", IN_SYNC);
    assert!(witness(&world).contains("delete the vote service"), "{}", witness(&world));
    // A run that was cut off after the secret.
    world.facts("node5").files.insert(at::WITNESS_CONF, FileFact::Missing);
    assert!(witness(&world).contains("delete the vote service"));
    for path in [at::WITNESS_SCRIPT, at::WITNESS_SERVICE_FILE, at::WITNESS_SOCKET_FILE] {
        world.facts("node5").files.insert(path, FileFact::Missing);
    }
    assert!(matches!(world.plan("node5", step("witness")), Outcome::Unchanged(_)));
}

/// As at a new site, where the masters do not find each other before `provision` has told them their addresses.
#[test]
fn witnesses_with_other_addresses_are_no_others() {
    let mut world = World::new();
    for node in WITNESSES {
        world.act(node, step("witness"));
        world.dir(node, at::WITNESS_DIR, 0o700);
    }
    finish_both(&mut world, ALONE);
    world.facts("node1").takeover.holding = true;
    for (node, last) in WITNESSES.into_iter().zip(53..) {
        world.node(node).address = std::net::Ipv4Addr::new(10, 1, 0, last);
    }
    let forgets = |world: &World| show(&world.plan("node3", step("witness"))).contains("delete the vote it gave");
    assert!(!forgets(&world), "node1 asks it at its earlier address");
    let ours = world.plan("node1", step("ha-files"));
    // A run that was cut off after the witnesses.
    world.act("node3", step("witness"));
    assert!(!forgets(&world), "node1 holds the votes");
    world.apply_writes("node1", &ours);
    assert_eq!(asks(&mut world, "node1"), ("10.1.0.53 10.1.0.54 10.1.0.55".to_owned(), String::new()));
    world.cluster.ha.witnesses = ["node4", "node5", "node6"].map(str::to_owned).to_vec();
    assert!(matches!(world.plan("node2", step("ha-files")), Outcome::Refused(_)), "node6 is another machine");
}

#[test]
fn keepalived_of_both_masters() {
    let mut world = World::new();
    let first = show(&world.plan("node1", step("keepalived-config")));
    insta::assert_snapshot!("keepalived-node1", first);
    world.cluster.keepalived.password = None;
    world.cluster.keepalived.unicast = false;
    world.cluster.keepalived.advert_interval = 0.5;
    world.installed("node2", "keepalived", "1.3.5-16.el7");
    let other = show(&world.plan("node2", step("keepalived-config")));
    assert!(!other.contains("auth") && !other.contains("unicast") && !other.contains("track_file"), "{other}");
    let special: Vec<&str> = other.lines().filter(|line| !first.lines().any(|l| l == *line)).map(str::trim).collect();
    insta::assert_snapshot!("keepalived-node2-multicast-old", special.join("\n"));
}

/// With ours in its place, it would release their addresses.
#[test]
fn a_keepalived_that_runs_for_others_is_left_alone() {
    let mut world = World::new();
    let planned = |world: &World| world.plan("node1", step("keepalived-config"));
    for (address, said) in [("10.9.9.9/24", "runs for something else (vrrp_instance VI_1)"), ("172.16.0.47", "has 172.16.0.47 in")] {
        let text = format!("vrrp_instance VI_1 {{\n    virtual_router_id 51\n    virtual_ipaddress {{\n        {address}\n    }}\n}}\n");
        world.file("node1", at::KEEPALIVED_CONF, &text, 0o644);
        world.unit("node1", at::KEEPALIVED_UNIT, "active", "enabled");
        assert!(refused(&planned(&world)).found.contains(said), "{}", show(&planned(&world)));
        world.options.adopting = true;
        assert!(matches!(planned(&world), Outcome::Do(_)), "an adoption ends it in its own way");
        world.options.adopting = false;
        world.unit("node1", at::KEEPALIVED_UNIT, "inactive", "enabled");
        assert!(matches!(planned(&world), Outcome::Do(_)), "it holds nothing");
    }
    world.unit("node1", at::KEEPALIVED_UNIT, "active", "enabled");
    world.file("node1", at::HA_CONF, "NODE=node1\n", 0o600);
    assert!(matches!(planned(&world), Outcome::Do(_)), "somebody wrote over a file of mfsctl");
}

#[test]
fn an_interface_that_cannot_be_found_is_named() {
    let mut world = World::new();
    world.cluster.vip.interface = Some("eth7".into());
    let outcome = world.plan("node1", step("keepalived-config"));
    assert_eq!(refused(&outcome).found, "there is no interface eth7 with an IPv4 address on node1 (it has vec0 172.16.0.41)");
    world.cluster.vip.interface = None;
    world.facts("node1").network.addresses.clear();
    let outcome = world.plan("node1", step("keepalived-config"));
    assert_eq!(refused(&outcome).found, "no interface of node1 has its address 172.16.0.41 (it has none)");
}

/// The inventory knows no netmask: of a /24, half may be behind a router.
#[test]
fn a_virtual_address_that_no_neighbour_finds_is_refused() {
    let mut world = World::new();
    let planned = |world: &World| world.plan("node1", step("keepalived-config"));
    world.facts("node1").network.addresses[0].prefix = 25;
    assert!(matches!(planned(&world), Outcome::Do(_)));
    world.cluster.vip.address = [172, 16, 0, 200].into();
    let told = "the virtual address 172.16.0.200 is not in the network of vec0 on node1, 172.16.0.0/25: nobody would reach it there";
    assert_eq!(refused(&planned(&world)).found, told);
    world.facts("node1").network.addresses.push(Address { interface: "vec1".into(), address: [172, 16, 0, 199].into(), prefix: 25 });
    assert!(refused(&planned(&world)).fix.ends_with("if it belongs on vec1, set vip.interface"));
    world.cluster.vip.interface = Some("vec1".into());
    assert!(matches!(planned(&world), Outcome::Do(_)));
    world.cluster.vip.interface = None;
    for (serving, is_refused) in [("172.16.0.47", true), ("172.16.0.200", false), ("172.16.0.201", false)] {
        world.file("node2", at::HA_CONF, &format!("NODE=node2\nVIP={serving}\n"), 0o600);
        assert_eq!(matches!(planned(&world), Outcome::Refused(_)), is_refused, "the cluster serves at {serving}");
    }
    // As some clouds have it.
    let mut world = World::new();
    world.facts("node1").network.addresses[0].prefix = 32;
    world.facts("node1").network.addresses.push(Address { interface: "vec0".into(), address: [127, 0, 0, 1].into(), prefix: 8 });
    assert!(matches!(planned(&world), Outcome::Do(_)));
}

#[test]
fn a_secret_reaches_the_shell_as_it_is() {
    let mut world = World::new();
    world.cluster.ha.witness_secret = Secret::new("it's $HOME \"x\" `id`");
    for (node, name, key, path) in [("node1", "ha-files", "WITNESS_SECRET", at::HA_CONF), ("node3", "witness", "SECRET", at::WITNESS_CONF)]
    {
        world.act(node, step(name));
        let content = world.facts(node).files.content(path).unwrap().to_owned();
        let out = std::process::Command::new("sh").arg("-c").arg(format!("{content}\nprintf %s \"${key}\"")).output().unwrap();
        assert_eq!(String::from_utf8(out.stdout).unwrap(), "it's $HOME \"x\" `id`");
    }
}

#[test]
fn the_active_one_starts_first_and_the_other_waits_for_it() {
    let world = World::new();
    let (active, standby) = (world.plan("node1", step("ha-units")), world.plan("node2", step("ha-units")));
    let (boot, begin) =
        ("start DRBD, mfs-ha-agent.service, mfs-ha.service, keepalived.service at boot", "start the takeover's agent and worker");
    let healthy = "wait until the agent reports this node as healthy";
    assert_eq!(titles(&active), [boot, begin, healthy, "start keepalived"]);
    assert_eq!(titles(&standby), [boot, begin, "wait until the active master serves", healthy, "start keepalived"]);
    let units = ["drbd@mfs.target", "drbd-lvchange@mfs.service", at::HA_AGENT_UNIT, at::HA_UNIT, at::KEEPALIVED_UNIT];
    assert_eq!(argv(&actions(&active)[0])[4..], units);
}

/// What the agent has written, and whether the standby's keepalived may start then.
#[test]
fn a_standby_is_set_up_while_it_still_receives_and_ready_when_it_has_all() {
    let world = World::new();
    let waits = |node: &str, name: &str| {
        let outcome = world.plan(node, step(name));
        argv(actions(&outcome).iter().find(|a| a.title.starts_with("wait until the agent")).unwrap()).to_vec()
    };
    let dir = tempfile::tempdir().unwrap();
    let lets = |argv: &[String], health: &str, why: &str| {
        std::fs::write(dir.path().join("health"), health).unwrap();
        std::fs::write(dir.path().join("why"), why).unwrap();
        let health = dir.path().join("health").display().to_string();
        let out = run(&[&argv[..4], &[health], &argv[5..]].concat());
        assert!(out.status.success() || String::from_utf8_lossy(&out.stderr).trim() == why.trim(), "{out:?}");
        out.status.success()
    };
    let (receives, fault) = ("the disk is Inconsistent\n", "fault: no\n");
    for (argv, set_up) in
        [(waits("node1", "ha-units"), false), (waits("node2", "ha-units"), true), (waits("node2", "standby-ready"), false)]
    {
        assert!(lets(&argv, "0\n", "\n") && !lets(&argv, "1\n", fault));
        assert_eq!(lets(&argv, "1\n", receives), set_up, "{argv:?}");
    }
}

#[test]
fn a_finished_pair_has_nothing_to_do() {
    let mut world = World::new();
    for node in MASTERS {
        finish(&mut world, node);
        for name in ["ha-files", "keepalived-config", "ha-units"] {
            let outcome = world.plan(node, step(name));
            assert!(matches!(outcome, Outcome::Unchanged(_)), "{node} {name}: {}", show(&outcome));
        }
    }
}

#[test]
fn a_changed_setting_restarts_only_what_reads_it() {
    let mut world = finished();
    world.cluster.keepalived.password = Some(Secret::new("newpass"));
    let outcome = world.plan("node1", step("keepalived-config"));
    assert!(show(&outcome).contains("marks [\"keepalived:reload\"]"));
    assert!(matches!(world.plan("node1", step("keepalived-reload")), Outcome::Unchanged(_)));
    world.pending.insert(at::MARK_KEEPALIVED.to_owned());
    assert_eq!(actions(&world.plan("node1", step("keepalived-reload")))[0].clears, [at::MARK_KEEPALIVED]);
    let text = show(&world.plan("node1", step("ha-units")));
    assert!(text.contains("mfs-ha reload-keepalived") && !text.contains("restart"), "{text}");
    world.cluster.keepalived.advert_interval = 40.0;
    assert!(show(&world.plan("node1", step("ha-units"))).contains("run (224 s): /usr/local/sbin/mfs-ha reload-keepalived"));
    world.pending.clear();
    let mount_point = std::mem::replace(&mut world.cluster.mount_point, "/data/other".to_owned());
    assert!(show(&world.plan("node1", step("ha-files"))).contains("systemctl daemon-reload"));
    world.cluster.mount_point = mount_point;
    world.pending.insert(at::MARK_HA.to_owned());
    let outcome = world.plan("node1", step("ha-units"));
    let text = show(&outcome);
    assert!(text.contains("restart mfs-ha-agent.service mfs-ha.service") && !text.contains("keepalived"));
    assert_eq!(actions(&outcome).last().unwrap().clears, [at::MARK_HA]);
    world.pending.insert(at::MARK_KEEPALIVED.to_owned());
    world.unit("node1", at::KEEPALIVED_UNIT, "inactive", "enabled");
    assert!(matches!(world.plan("node1", step("keepalived-reload")), Outcome::Unchanged(_)), "it reads it when it starts");
}

/// The master of node1 runs, with the virtual address.
fn serves(world: &mut World) {
    world.has_vip("node1");
    world.unit("node1", at::MASTER_UNIT, "active", "disabled");
}

#[test]
fn a_master_takes_its_new_settings_without_a_takeover() {
    let mut world = finished();
    let outcome = world.plan("node1", step("master-serving"));
    assert!(actions(&outcome)[0].title.starts_with("wait until a master serves"));
    serves(&mut world);
    world.listens("node1", 9421);
    assert!(matches!(world.plan("node1", step("master-serving")), Outcome::Unchanged(_)));
    world.pending.insert(at::MARK_MASTER_RELOAD.to_owned());
    let reload = |world: &World| show(&world.plan("node1", step("master-serving")));
    assert!(reload(&world).contains("mfs-ha reload-master") && !reload(&world).contains("mfsexports.cfg"));
    world.installed("node1", "moosefs-master", "3.0.97-1.rhsystemd");
    assert!(reload(&world).contains("/etc/mfs/mfsexports.cfg /usr/local/sbin/mfs-ha reload-master"));
    world.pending.insert(at::MARK_MASTER_RESTART.to_owned());
    let outcome = world.plan("node1", step("master-serving"));
    assert_eq!(actions(&outcome).len(), 1, "a restart reads everything");
    assert_eq!(actions(&outcome)[0].clears.len(), 2);
}

/// The connection was lost to a restart, and the next pass comes while the metadata are being loaded.
#[test]
fn a_restart_that_still_goes_on_is_not_done_again() {
    let mut world = finished();
    serves(&mut world);
    world.pending.insert(at::MARK_MASTER_RESTART.to_owned());
    let outcome = world.plan("node1", step("master-serving"));
    let guard = actions(&outcome).last().unwrap().guards.first().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().display().to_string();
    let here = |text: &str| text.replace("/run/mfs-ha", &place).replace("/var/lib/mfsctl/pending", &place);
    let (restarting, mark) = (dir.path().join("restarting"), here(guard.argv.last().unwrap()));
    // Its end comes while it is waited for.
    let script = format!("sleep() {{ rm '{}' '{mark}'; }}\n{}", restarting.display(), here(&guard.argv[2]));
    let restarts = || std::process::Command::new("sh").args(["-c", &script, "mfsctl", &mark]).status().unwrap().success();
    std::fs::write(&mark, "").unwrap();
    assert!(restarts());
    std::fs::write(&restarting, "1 one that was killed\n").unwrap();
    assert!(restarts());
    std::fs::write(&restarting, "99999999999 restart of mfsmaster\n").unwrap();
    assert!(!restarts());
}

/// Until then it does not answer where it is waited for.
#[test]
fn a_new_port_for_clients_is_read_before_anybody_waits_for_it() {
    let mut world = finished();
    serves(&mut world);
    world.pending.insert(at::MARK_MASTER_RELOAD.to_owned());
    let first = |world: &World| actions(&world.plan("node1", step("master-serving")))[0].title.clone();
    assert!(first(&world).starts_with("wait until"), "it loads its metadata");
    world.listens("node1", 9420);
    assert_eq!(first(&world), "make mfsmaster read its settings again");
    world.pending.insert(at::MARK_MASTER_RESTART.to_owned());
    in_order(&titles(&world.plan("node1", step("master-serving"))), &["open its new port", "wait until", "restart mfsmaster"]);
}

#[test]
fn a_master_started_by_hand_becomes_its_units() {
    let mut world = finished();
    assert_eq!(actions(&world.plan("node1", step("master-serving"))).len(), 1, "the takeover starts it");
    world.runs("node1", "mfsmaster");
    world.unit("node1", at::MASTER_UNIT, "inactive", "disabled");
    let outcome = world.plan("node1", step("master-serving"));
    let [_, restart] = actions(&outcome) else { panic!("{}", show(&outcome)) };
    assert!(restart.is_guarded() && show(&outcome).contains("mfs-ha restart-master"), "{}", show(&outcome));
    assert!(restart.title.contains("process 77") && restart.title.contains("clients wait about 5 s"), "{}", restart.title);
}

/// Whoever serves steps down when its keepalived ends; on the standby nothing depends on it.
#[test]
fn a_keepalived_started_by_hand_is_replaced_where_nothing_moves() {
    let mut world = World::new();
    for node in MASTERS {
        finish(&mut world, node);
        world.runs(node, "keepalived");
        world.unit(node, at::KEEPALIVED_UNIT, "inactive", "enabled");
    }
    world.replicates("node1", IN_SYNC);
    world.runs("node1", "mfsmaster");
    let outcome = world.plan("node1", step("ha-units"));
    assert!(refused(&outcome).found.contains("process 77") && refused(&outcome).fix.contains("mfsctl failover"), "{outcome:?}");
    let outcome = world.plan("node2", step("ha-units"));
    in_order(&titles(&outcome), &["stop keepalived (process 77)", "start keepalived"]);
    world.facts("node2").units.0.get_mut(at::KEEPALIVED_UNIT).unwrap().load = "masked".into();
    assert!(refused(&world.plan("node2", step("ha-units"))).fix.contains("`systemctl unmask keepalived`"), "nothing could start it");
}

#[test]
fn the_witness_of_the_reference_cluster() {
    let mut world = World::new();
    world.facts("node3").program.version = Some(program::VERSION.to_owned());
    let outcome = world.act("node3", step("witness"));
    let script = WITNESS_SCRIPT.lines().map(|l| format!("    | {l}\n")).collect::<String>();
    insta::assert_snapshot!(show(&outcome).replace(&script, "    | <the script>\n"));
    world.unit("node3", at::WITNESS_SOCKET, "active", "enabled");
    assert!(matches!(world.plan("node3", step("witness")), Outcome::Unchanged(_)));
    world.cluster.ha.witness_secret = Secret::new("another");
    let text = show(&world.plan("node3", step("witness")));
    assert!(text.contains("write 0600") && !text.contains("systemctl"), "settings are read with every question: {text}");
}

/// It may name a master that is long dead, and a majority of such votes would stop the one that serves.
#[test]
fn a_witness_begins_anew_when_no_master_asks_it_yet() {
    let mut world = World::new();
    let forgets = |world: &World| show(&world.plan("node3", step("witness"))).contains("delete the vote it gave");
    world.dir("node3", at::WITNESS_DIR, 0o700);
    assert!(!forgets(&world), "no master has settings");
    let witnesses = std::mem::replace(&mut world.cluster.ha.witnesses, vec!["node4".to_owned()]);
    finish_both(&mut world, IN_SYNC);
    world.cluster.ha.witnesses = witnesses;
    assert!(forgets(&world));
    world.facts("node2").pending.insert(at::MARK_HA.to_owned());
    assert!(!forgets(&world), "what runs on node2 may still ask it");
    world.facts("node2").pending.clear();
    let seen = world.state.insert("node2".into(), Err("no route".into())).unwrap();
    assert!(!forgets(&world), "node2 may ask it");
    world.state.insert("node2".into(), seen);
    world.act("node1", step("ha-files"));
    assert!(!forgets(&world), "node1 asks it");
}

/// Each state is what a run that is cut off leaves behind: whatever a master uses is heard by every witness.
#[test]
fn the_secret_of_the_witnesses_changes_without_a_question_unheard() {
    let mut world = World::new();
    MASTERS.iter().for_each(|node| drop(act(&mut world, node, "ha-files")));
    WITNESSES.iter().for_each(|node| drop(act(&mut world, node, "witness")));
    let value = |world: &World, node: &str, path: &str, key: &str| {
        let text = world.state[node].as_ref().unwrap().files.content(path).unwrap().to_owned();
        text.lines().find_map(|l| l.strip_prefix(key).map(str::to_owned)).unwrap_or_default()
    };
    let heard = |world: &World| {
        for (master, witness) in MASTERS.iter().flat_map(|m| WITNESSES.iter().map(move |w| (m, w))) {
            let used = value(world, master, at::HA_CONF, "WITNESS_SECRET=");
            let taken = ["SECRET=", "EARLIER_SECRETS="].map(|key| value(world, witness, at::WITNESS_CONF, key)).join(" ");
            assert!(taken.replace('\'', "").split(' ').any(|secret| secret == used), "{master} uses {used}, {witness} takes {taken}");
        }
    };
    world.cluster.ha.witness_secret = Secret::new("second-secret");
    for node in WITNESSES {
        assert!(act(&mut world, "node1", "ha-files").contains("the old secret of the witnesses until they know the new one"));
        assert!(act(&mut world, node, "witness").contains("with the old secret too, until both masters use the new one"));
        heard(&world);
    }
    assert!(act(&mut world, "node1", "ha-files").contains("WITNESS_SECRET=second-secret"));
    heard(&world);
    // Changed once more before the first change came to its end.
    world.cluster.ha.witness_secret = Secret::new("third-secret");
    for node in WITNESSES {
        assert!(act(&mut world, node, "witness").contains("EARLIER_SECRETS='second-secret witness-secret'"));
        heard(&world);
    }
    MASTERS.iter().for_each(|node| drop(act(&mut world, node, "ha-files")));
    heard(&world);
    world.facts("node2").pending.insert(at::MARK_HA.to_owned());
    assert!(!act(&mut world, "node3", "witness").contains("write"), "what runs on node2 does not know the new one");
    world.facts("node2").pending.clear();
    assert!(!act(&mut world, "node3", "witness").contains("EARLIER_SECRETS"));
    heard(&world);
    // One that is gone answers later; too many would leave the masters without a majority.
    world.cluster.ha.witness_secret = Secret::new("fourth-secret");
    act(&mut world, "node3", "witness");
    world.state.insert("node4".into(), Err("no route".into()));
    world.state.insert("node5".into(), Err("no route".into()));
    assert!(!act(&mut world, "node1", "ha-files").contains("fourth-secret"));
}

/// Else a master that is lost while, or after, only some nodes were provisioned takes the service with it.
#[test]
fn the_port_of_the_witnesses_changes_without_a_question_unheard() {
    let mut world = World::new();
    MASTERS.iter().for_each(|node| drop(act(&mut world, node, "ha-files")));
    for node in WITNESSES {
        act(&mut world, node, "witness");
        world.unit(node, at::WITNESS_SOCKET, "active", "enabled");
    }
    // Another program has the port there.
    world.unit("node5", at::WITNESS_SOCKET, "failed", "enabled");
    world.cluster.ha.witness_port = 7800;
    for node in WITNESSES {
        assert!(act(&mut world, "node1", "ha-files").contains("the old port of the witnesses until they listen at the new one"));
        let text = act(&mut world, node, "witness");
        assert!(text.contains(":7800\n") && text.contains(":7799\n") == (node != "node5"), "{text}");
    }
    world.facts("node4").pending.insert(at::MARK_WITNESS.to_owned());
    assert!(!act(&mut world, "node1", "ha-files").contains("write"), "the socket there is still the old one");
    world.facts("node4").pending.clear();
    assert!(act(&mut world, "node1", "ha-files").contains("WITNESS_PORT=7800"));
    assert!(!act(&mut world, "node3", "witness").contains("write"), "node2 asks at the old one");
    act(&mut world, "node2", "ha-files");
    let text = act(&mut world, "node3", "witness");
    assert!(text.contains(":7800\n") && !text.contains(":7799"), "{text}");
    // Those that are not part of the run may listen at the old one alone.
    world.cluster.ha.witness_port = 7801;
    WITNESSES.iter().for_each(|node| drop(world.state.remove(*node)));
    assert!(!act(&mut world, "node1", "ha-files").contains("7801"));
}

/// Witnesses and port may change in one run, and that may be cut off.
#[test]
fn a_new_witness_hears_masters_that_ask_at_the_old_port() {
    let mut world = World::new();
    for node in MASTERS {
        world.act(node, step("ha-files"));
    }
    world.cluster.ha.witness_port = 7800;
    let both = |world: &mut World| {
        let text = show(&world.act("node3", step("witness")));
        text.contains(":7799\n") && text.contains(":7800\n")
    };
    assert!(both(&mut world));
    assert!(!both(&mut world), "its socket did not start: another program has the old one");
}

/// As on Enterprise Linux 7: `provision` would never come to rest.
#[test]
fn a_unit_that_does_not_exist_is_not_read_again() {
    let mut world = finished();
    let instance = at::drbd_instance(&world.cluster);
    for (load, read) in [("not-found", false), ("loaded", true)] {
        let unit = Unit { load: load.into(), needs_reload: true, ..Unit::default() };
        world.facts("node1").units.0.insert(instance.clone(), unit);
        let planned = show(&world.plan("node1", step("ha-files")));
        assert_eq!(planned.contains("make systemd read its unit files again"), read, "{planned}");
    }
}

#[test]
fn the_target_above_drbds_own_is_enabled_too() {
    let mut world = finished();
    let planned = |world: &World| show(&world.plan("node1", step("ha-units"))).contains("start DRBD at boot");
    assert!(!planned(&world));
    for (enabled, wanted) in [("disabled", true), ("enabled", false)] {
        world.unit("node1", at::DRBD_CONFIGURED, "inactive", enabled);
        assert_eq!(planned(&world), wanted);
    }
}

#[test]
fn keepalived_of_enterprise_linux() {
    let mut world = World::new();
    world.cluster.keepalived.password = None;
    world.cluster.keepalived.advert_interval = 0.5;
    let mut written = |system: &str, version: &str, of_the_peer: &str| {
        world.centos(system);
        world.installed("node1", "keepalived", version);
        world.installed("node2", "keepalived", of_the_peer);
        show(&world.plan("node1", step("keepalived-config"))) + &show(&world.plan("node1", step("ha-files")))
    };
    let (first, second) = ("1.2.13-8.el7", "1.3.5-16.el7");
    // mfsmaster's unit has it always.
    let mixed = |text: &str| text.matches("KillMode=mixed").count();
    let old = written("7", first, first);
    assert!(old.contains("advert_int 1\n") && old.contains("/32 dev vec0") && mixed(&old) == 2, "{old}");
    // 1.2.13 speaks VRRP 2 whatever the file says, and 1.3.5 only what it says.
    for (own, peer, version, interval) in
        [(first, first, 2, "1"), (first, second, 2, "1"), (second, first, 2, "1"), (second, second, 3, "0.5")]
    {
        let text = written("7", own, peer);
        assert!(text.contains(&format!(" version {version}\n    |     advert_int {interval}\n")), "{own} beside {peer}: {text}");
    }
    assert_eq!(mixed(&written("7", second, second)), 1);
    assert!(written("7", second, second).contains("Nice=-20\n"), "SELinux refuses vrrp_priority");
    for (own, peer) in [("2.2.4-6.el9", "2.2.8-3.el9"), ("2.2.8-3.el9", "2.2.4-6.el9")] {
        let text = written("9", own, peer);
        assert!(text.contains(" version 2\n    |     advert_int 1\n"), "{own} beside {peer}: {text}");
    }
    let new = written("9", "2.2.8-3.el9", "2.2.8-3.el9");
    assert!(!new.contains("track_file") && new.contains("advert_int 0.5") && new.contains("/32 dev lo"), "{new}");
    assert!(!new.contains("Nice=-20"), "keepalived 2 would try to set it for each script: {new}");
}

/// Another way of the adverts would be refused, and with it all of a provision while one master is dead.
#[test]
fn a_master_alone_goes_on_as_both_did() {
    let mut world = World::new();
    (world.cluster.keepalived.password, world.cluster.keepalived.advert_interval) = (None, 0.5);
    finish(&mut world, "node1");
    world.facts("node1").system.os = Os { id: "ubuntu".into(), version: "22.04".into(), ..Os::default() };
    world.installed("node1", "keepalived", "1:2.2.4-0.2build1");
    assert!(show(&world.plan("node1", step("keepalived-config"))).contains(" version 2\n"));
    world.state.insert("node2".into(), Err("no route".into()));
    assert!(matches!(world.plan("node1", step("keepalived-config")), Outcome::Unchanged(_)));
}

#[test]
fn masters_hear_each_other_by_what_both_must_have() {
    type Change = fn(&mut Keepalived);
    let own = |node: &str, change: Change| {
        let mut world = World::new();
        change(&mut world.cluster.keepalived);
        finish(&mut world, node);
        world.facts(node).files.content(at::KEEPALIVED_CONF).unwrap().to_owned()
    };
    let (one, two) = (own("node1", |_| {}), own("node2", |_| {}));
    assert!(one != two && !keepalived::are_apart(&one, &two));
    let changes: [Change; 4] = [|k| k.router_id += 1, |k| k.unicast = !k.unicast, |k| k.password = None, |k| k.advert_interval += 1.0];
    for (at, change) in changes.into_iter().enumerate() {
        assert!(keepalived::are_apart(&own("node1", change), &two), "change {at}");
    }
    let slow = own("node1", |k| (k.password, k.advert_interval) = (None, 1.0));
    let quick = own("node2", |k| (k.password, k.advert_interval) = (None, 0.5));
    assert!(!keepalived::are_apart(&slow, &quick), "VRRP 3 takes the interval of the one that serves");
}
