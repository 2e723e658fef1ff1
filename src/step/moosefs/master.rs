//! The master's configuration, the same on both masters. Only the takeover may start the master, so it is off at boot.

use serde_json::json;

use crate::fact::takeover::master_port;
use crate::inventory::layout::moosefs as layout;
use crate::inventory::layout::takeover::{HA_CONF, MARK_MASTER_RELOAD, MASTER_UNIT};
use crate::inventory::model::{Cluster, Node, Role};
use crate::inventory::rule;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::auth_code;
use crate::step::moosefs::exports::forget_marks;
use crate::step::moosefs::mfs_keys::{self, Daemon};
use crate::step::{Action, ClusterState, Outcome, Refusal, StepDef, View, facts_of};

const TOPOLOGY: &str = include_str!("../../../playbooks/files/mfstopology.cfg.j2");

pub const STEPS: &[StepDef] = &[
    StepDef { name: "master-unit", about: "The master never starts at boot by itself", plan: unit },
    StepDef { name: "master-config", about: "mfsmaster.cfg and mfstopology.cfg", plan: |view| config(view).into() },
];

/// Packages enable what they install: the takeover starts the master, and nothing else may.
fn unit(view: &View) -> Outcome {
    let unit = view.facts.units.get(MASTER_UNIT);
    if unit.load == "masked" {
        return Outcome::refused(
            format!("moosefs-master is masked on {}: the takeover cannot start it either", view.node.name),
            "run `systemctl unmask moosefs-master` there, then this command again, which keeps it from starting at boot",
        );
    }
    if unit.exists() && !unit.is_enabled() {
        return Outcome::Unchanged("moosefs-master does not start at boot by itself".to_owned());
    }
    let disable = Action::run("keep moosefs-master from starting at boot", ["systemctl", "disable", MASTER_UNIT]);
    // Our installation of the packages has done it already.
    Outcome::Do(vec![disable.only_if("it does", ["systemctl", "--quiet", "is-enabled", MASTER_UNIT])])
}

fn master_cfg(view: &View) -> Result<ManagedFile, Refusal> {
    let moosefs = &view.cluster.moosefs;
    let data_path = view.cluster.data_path();
    // Mode 2 syncs every change before it is acknowledged: with the default, a power cut loses what clients were told is done.
    let mut typed = vec![
        ("DATA_PATH", data_path.as_str()),
        ("EXPORTS_FILENAME", layout::EXPORTS_CFG),
        ("TOPOLOGY_FILENAME", layout::TOPOLOGY_CFG),
        ("CHANGELOG_SAVE_MODE", "2"),
        ("BACK_LOGS", "50"),
    ];
    if let Some(auth) = auth_code::asked(view)? {
        typed.insert(3, ("AUTH_CODE", auth));
    }
    Ok(mfs_keys::file(view, Daemon::Master, &typed, &moosefs.master)?.secret(&moosefs.auth))
}

fn topology_cfg(view: &View) -> Result<ManagedFile, Refusal> {
    let context = json!({ "cluster": view.cluster.name, "lines": view.cluster.topology });
    let content = template::render("mfstopology.cfg.j2", TOPOLOGY, context)?;
    Ok(ManagedFile::new(layout::TOPOLOGY_CFG, content).marks(MARK_MASTER_RELOAD))
}

/// The master whose mfsmaster keeps its metadata in another directory than the inventory says, and that directory. One that does not run
/// counts when it was told a directory on the metadata volume: that of packages is none.
fn elsewhere<'a>(cluster: &'a Cluster, state: &'a ClusterState) -> Option<(&'a Node, &'a str)> {
    let (wanted, volume) = (cluster.data_path(), format!("{}/", cluster.mount_point));
    cluster.with_role(Role::Master).find_map(|node| {
        let facts = facts_of(state, &node.name)?;
        let found = mfs_keys::setting(facts.files.content(layout::MASTER_CFG)?, "DATA_PATH").unwrap_or(layout::DATA_DIR);
        let found = found.trim_end_matches('/');
        let serves = facts.moosefs.runs("mfsmaster") || format!("{found}/").starts_with(&volume);
        (serves && found != wanted).then_some((node, found))
    })
}

/// The mount point, when the metadata lie in it and not in a directory of their own: no inventory can say that.
pub fn in_mount_point<'a>(cluster: &'a Cluster, state: &'a ClusterState) -> Option<&'a str> {
    elsewhere(cluster, state).map(|(_, found)| found).filter(|found| *found == cluster.mount_point)
}

/// With the inventory's directory in its file, mfsmaster would find no metadata at its next start, here or on the other master: so
/// neither gets it. Only an adoption does that, which moves them before that start.
fn keeps_its_metadata(view: &View) -> Result<(), Refusal> {
    let moves = view.options.adopting && in_mount_point(view.cluster, view.state).is_some();
    let Some((node, found)) = elsewhere(view.cluster, view.state).filter(|_| !moves) else { return Ok(()) };
    Err(Refusal {
        found: format!("mfsmaster on {} keeps its metadata in {found}, the inventory says {}", node.name, view.cluster.data_path()),
        fix: match found.strip_prefix(&format!("{}/", view.cluster.mount_point)) {
            Some(name) if rule::directory_name(name).is_ok() => format!("set moosefs.data_dir to {name} in the inventory"),
            _ => "correct masters.mount_point and moosefs.data_dir in the inventory: mfsctl does not point a master at another directory"
                .to_owned(),
        },
    })
}

/// Neither master gets a setting with which mfsmaster does not start: the one that runs would go on, and no takeover would work.
fn starts_again(view: &View) -> Result<(), Refusal> {
    let moosefs = &view.cluster.moosefs;
    let wrong = |(key, value): (&String, &String)| {
        let fix = Daemon::keeps_from_starting(moosefs.version, key, value)?;
        Some(Refusal { found: format!("mfsmaster does not start with {key} = {value}"), fix: format!("{fix}, in the inventory") })
    };
    moosefs.master.iter().find_map(wrong).map_or(Ok(()), Err)
}

/// Another program on a port of mfsmaster's, which would not start. Whose a port is, the survey tells only where DRBD does not run yet.
/// A master that has the takeover is not refused: a run may have to repair its replication.
fn ports_are_free(view: &View) -> Result<(), Refusal> {
    if view.facts.files.content(HA_CONF).is_some() {
        return Ok(());
    }
    let (cluster, name) = (view.cluster, &view.node.name);
    let ports = [
        ("MATOML_LISTEN_PORT", layout::port_for_metaloggers(cluster)),
        ("MATOCS_LISTEN_PORT", layout::port_for_chunkservers(cluster)),
        ("MATOCL_LISTEN_PORT", master_port(cluster)),
    ];
    let taken = view.facts.network.listeners.iter().find_map(|listener| {
        let process = listener.process.as_deref().filter(|process| !process.starts_with("mfsmaster"))?;
        let (key, port) = ports.iter().find(|(_, port)| *port == listener.port)?;
        // mfsmaster knows IPv4 only, and may have one address: then it can run beside a program at another.
        let beside = listener.address.is_ipv6() || cluster.moosefs.master.contains_key(&key.replace("_PORT", "_HOST"));
        (listener.address.is_unspecified() || !beside).then(|| Refusal {
            found: format!("port {port} of {name} is used by {process}, and mfsmaster needs it"),
            fix: format!("stop that program there, or set another {key} under moosefs.master in the inventory"),
        })
    });
    taken.map_or(Ok(()), Err)
}

pub(in crate::step) fn config(view: &View) -> Result<Outcome, Refusal> {
    keeps_its_metadata(view)?;
    starts_again(view)?;
    ports_are_free(view)?;
    let mut actions = file::actions(view, vec![master_cfg(view)?, topology_cfg(view)?])?;
    let open = auth_code::asked(view)?.is_none();
    if let Some(action) = actions.first_mut().filter(|action| open && action.writes_file(layout::MASTER_CFG)) {
        action.title.push_str(", without an AUTH_CODE until every chunkserver has the new one");
    }
    forget_marks(view, &mut actions);
    let unchanged =
        if open { "no AUTH_CODE until every chunkserver has the new one" } else { "mfsmaster.cfg and mfstopology.cfg are correct" };
    Ok(Outcome::from_actions(actions, unchanged))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::network::Listener;
    use crate::inventory::model::Topology;
    use crate::step::testing::{World, actions, refused, show};

    #[test]
    fn a_masked_master_is_told_before_the_takeover_tries_to_start_it() {
        let mut world = World::new();
        world.unit("node1", MASTER_UNIT, "inactive", "masked");
        assert!(show(&world.plan("node1", unit)).contains("`systemctl unmask moosefs-master`"));
        assert!(matches!(world.plan("node2", unit), Outcome::Do(_)));
    }

    #[test]
    fn both_masters_get_the_same_files_and_then_nothing() {
        let mut world = World::new();
        world.cluster.moosefs.master.insert("ATIME_MODE".into(), "2".into());
        world.cluster.topology.push(Topology { network: "172.16.0.43".into(), switch: 2 });
        let (two, one) = (world.plan("node2", config), world.settle("node1", config));
        assert_eq!(one, two);
        insta::assert_snapshot!(show(&one));
    }

    #[test]
    fn a_running_master_is_told_what_changed() {
        let mut world = World::new();
        world.act("node1", config);
        world.runs("node1", "mfsmaster");
        world.cluster.moosefs.master.insert("BACK_LOGS".into(), "60".into());
        let outcome = world.plan("node1", config);
        let [action] = actions(&outcome) else { unreachable!("{outcome:?}") };
        assert!(show(&outcome).contains("marks [\"moosefs-master:reload\"]") && show(&outcome).contains("BACK_LOGS = 60"));
        assert_eq!(action.title, "change /etc/mfs/mfsmaster.cfg");
        world.cluster.moosefs.master.insert("NICE_LEVEL".into(), "-5".into());
        assert!(show(&world.plan("node1", config)).contains("marks [\"moosefs-master:restart\"]"));
    }

    /// At a reload it keeps the value that it had, so the next takeover would be the first to fail.
    #[test]
    fn no_master_gets_a_setting_with_which_it_does_not_start() {
        let mut world = World::new();
        world.act("node1", config);
        world.runs("node1", "mfsmaster");
        world.cluster.moosefs.master.insert("CHUNKS_SOFT_DEL_LIMIT".into(), "0".into());
        for node in ["node1", "node2"] {
            let outcome = world.plan(node, config);
            assert_eq!(refused(&outcome).found, "mfsmaster does not start with CHUNKS_SOFT_DEL_LIMIT = 0");
        }
        world.cluster.moosefs.master.insert("CHUNKS_SOFT_DEL_LIMIT".into(), "1".into());
        assert!(matches!(world.plan("node1", config), Outcome::Do(_)));
    }

    #[test]
    fn a_port_that_another_program_has_is_told_before_anything_is_done() {
        let mut world = World::new();
        let any = std::net::Ipv4Addr::UNSPECIFIED.into();
        let listener = |process: &str, port| Listener { address: any, port, process: Some(process.into()), pid: Some(7) };
        world.facts("node2").network.listeners = vec![listener("sshd", 22), listener("mfsmaster", 9421), listener("rabbitmq_export", 9419)];
        let outcome = world.plan("node2", config);
        assert_eq!(refused(&outcome).found, "port 9419 of node2 is used by rabbitmq_export, and mfsmaster needs it");
        world.cluster.moosefs.master.insert("MATOML_LISTEN_PORT".into(), "9519".into());
        assert!(matches!(world.plan("node2", config), Outcome::Do(_)));
        world.cluster.moosefs.master.clear();
        world.file("node2", HA_CONF, "NODE=node2\n", 0o600);
        assert!(matches!(world.plan("node2", config), Outcome::Do(_)), "it has the takeover");
    }

    #[test]
    fn mfsmaster_runs_beside_a_program_at_another_address() {
        let mut world = World::new();
        let mut refuses = |address: &str, host: Option<&str>| {
            let address = address.parse().unwrap();
            world.facts("node2").network.listeners = vec![Listener { address, port: 9419, process: Some("exporter".into()), pid: Some(7) }];
            world.cluster.moosefs.master = host.map(|host| ("MATOML_LISTEN_HOST".to_owned(), host.to_owned())).into_iter().collect();
            matches!(world.plan("node2", config), Outcome::Refused(_))
        };
        assert!(refuses("127.0.0.1", None) && refuses("::", None) && refuses("0.0.0.0", Some("172.16.0.42")));
        assert!(!refuses("::1", None) && !refuses("127.0.0.1", Some("172.16.0.42")));
    }

    /// It would find no metadata there at its next start.
    #[test]
    fn a_master_is_never_pointed_at_another_directory() {
        let refusal = |world: &World| refused(&world.plan("node2", config)).clone();
        let mut world = World::new();
        world.file("node1", layout::MASTER_CFG, "DATA_PATH = /data/drbd/\n", 0o640);
        assert_eq!(refusal(&world).found, "mfsmaster on node1 keeps its metadata in /data/drbd, the inventory says /data/drbd/mfs");
        world.file("node1", layout::MASTER_CFG, "DATA_PATH = /data/drbd/meta\n", 0o640);
        assert_eq!(refusal(&world).fix, "set moosefs.data_dir to meta in the inventory");
        // What a package brings is no master's word until one runs by it.
        world.file("node1", layout::MASTER_CFG, "# DATA_PATH = /var/lib/mfs\n", 0o640);
        assert!(matches!(world.plan("node2", config), Outcome::Do(_)));
        world.runs("node1", "mfsmaster");
        assert!(refusal(&world).found.contains("in /var/lib/mfs"));
        world.file("node1", layout::MASTER_CFG, "DATA_PATH = /data/drbd/mfs\n", 0o640);
        assert!(matches!(world.plan("node2", config), Outcome::Do(_)));
    }
}
