//! The takeover: program, settings and units on the masters, keepalived, the witnesses, the serving master.

pub mod address;
mod keepalived;
mod port;
pub mod program;
mod seal;
mod serving;
mod settings;
#[cfg(test)]
mod tests;
mod tried;
mod units;
mod voters;
pub mod witness;

use serde_json::json;

use crate::fact::system::Family;
use crate::fact::{HostFacts, capability};
use crate::inventory::layout::takeover as at;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::moosefs::daemon;
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "witness", about: "The vote service of a witness", plan: |view| witness::plan(view).into() },
    StepDef { name: "ha-files", about: "Script, settings and units of the takeover", plan: |view| ha_files(view).into() },
    StepDef { name: "keepalived-config", about: "keepalived elects the active master", plan: |view| keepalived::plan(view).into() },
    StepDef { name: "keepalived-reload", about: "Both masters read what they must have in common at the same moment", plan: units::reload },
    StepDef { name: "ha-units", about: "The takeover runs, now and at boot", plan: |view| units::plan(view).into() },
    StepDef { name: "configuration-tried", about: "mfsmaster would start with its configuration", plan: |view| tried::plan(view).into() },
    StepDef { name: "standby-ready", about: "The standby has all data and could take over", plan: units::ready },
    StepDef { name: "master-serving", about: "The active master serves at the virtual address", plan: |view| serving::plan(view).into() },
    StepDef { name: "old-address", about: "No earlier virtual address is left", plan: address::plan },
];

const UNIT: &str = include_str!("../../../playbooks/files/mfs-ha.service");
const AGENT_UNIT: &str = include_str!("../../../playbooks/files/mfs-ha-agent.service");
const VRRP: &str = include_str!("../../../playbooks/files/mfs-ha-vrrp");
const MASTER_DROP_IN: &str = include_str!("../../../playbooks/files/moosefs-master-mfs-ha.conf");
const DRBD_DROP_IN: &str = include_str!("../../../playbooks/files/drbd-mfs-ha.conf");
const DRBD_INSTANCE_DROP_IN: &str = include_str!("../../../playbooks/files/drbd-instance-mfs-ha.conf");
const KEEPALIVED_DROP_IN: &str = include_str!("../../../playbooks/files/keepalived-mfs-ha.conf");

/// A script that calls the program. It changes with the program, so that whoever runs that one is restarted, and an older mfsctl sees a newer one.
macro_rules! calling {
    ($text:expr) => {
        concat!(
            $text,
            "# Program: ",
            env!("MFSCTL_PROGRAM_VERSION"),
            "\n",
            include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/playbooks/files/generation.sh"))
        )
    };
}

pub const SCRIPT: &str = calling!(include_str!("../../../playbooks/files/mfs-ha"));
pub const WITNESS_SCRIPT: &str = calling!(include_str!("../../../playbooks/files/mfs-witness"));

/// The line at the end of every script that tells which generation it is. A test has it raised whenever the program changes.
pub const GENERATION: &str = include_str!("../../../playbooks/files/generation.sh");

/// Which generation of the scripts a text is; those of the first release have none.
pub fn generation(script: &str) -> u32 {
    let number = |line: &str| line.strip_prefix("# Generation of these scripts: ")?.parse::<u32>().ok();
    script.lines().rev().find_map(number).unwrap_or_default()
}

/// Whether a newer mfsctl than this one wrote the scripts on a node.
pub fn is_newer(facts: &HostFacts) -> bool {
    let found = [at::HA_SCRIPT, at::WITNESS_SCRIPT].into_iter().filter_map(|path| facts.files.content(path));
    found.map(generation).any(|found| found > generation(GENERATION))
}

pub use keepalived::are_apart;
pub(in crate::step) use serving::into_its_unit;
pub(super) use settings::settle;
pub(in crate::step) use settings::vip_prefix;
pub(in crate::step) use units::stray_keepalived;

fn ha_files(view: &View) -> Result<Outcome, Refusal> {
    let (cluster, resource) = (view.cluster, &view.cluster.drbd.resource);
    let leaves_processes = !view.facts.can(&capability::ENDS_WHOLE);
    // Later versions of keepalived, where SELinux refuses vrrp_priority, would try to set this one again for each script, one a second.
    let nice = view.facts.system.os.family() == Some(Family::Yum);
    let drop_in = json!({ "resource": resource, "leaves_processes": leaves_processes, "nice": nice });
    let master = json!({ "mount_point": cluster.mount_point });
    let files = vec![
        ManagedFile::new(at::HA_SCRIPT, SCRIPT).mode(0o755).marks(at::MARK_HA),
        ManagedFile::new(at::HA_VRRP, VRRP).mode(0o755),
        settings::file(view)?,
        ManagedFile::new(at::MASTER_DROP_IN, template::render("moosefs-master drop-in", MASTER_DROP_IN, master)?),
        ManagedFile::new(at::HA_UNIT_FILE, template::render("mfs-ha.service", UNIT, json!({ "resource": resource }))?).marks(at::MARK_HA),
        ManagedFile::new(at::HA_AGENT_UNIT_FILE, AGENT_UNIT).marks(at::MARK_HA),
        ManagedFile::new(at::DRBD_DROP_IN, DRBD_DROP_IN),
        ManagedFile::new(at::drbd_instance_drop_in(cluster), DRBD_INSTANCE_DROP_IN),
        ManagedFile::new(at::KEEPALIVED_DROP_IN, template::render("keepalived drop-in", KEEPALIVED_DROP_IN, drop_in)?),
    ];
    // The script calls it: it comes first.
    let mut actions: Vec<Action> = program::plan(view)?.into_iter().collect();
    actions.extend(file::actions(view, files)?);
    warn_of_older(&mut actions);
    // What a dry run cannot show is said.
    for action in &mut actions {
        if action.file().is_some_and(|file| file.path == at::HA_CONF && settings::names_earlier(&file.content)) {
            action.title.push_str(", with the old witnesses too, until both masters use the new ones");
        }
    }
    // An mfs-ha that recorded no addresses may have added it: its successor would leave it there for good.
    if let Some(old) = settings::earlier_address(view) {
        let record = ["sh", "-c", r#"[ -s "$1" ] || { mkdir -p "${1%/*}" && echo "$2" >"$1"; }"#, "mfsctl", at::HA_ADDRESSES, &old];
        let later = "it is removed at the end of this run, and its connections move to the new one within about 15 s";
        actions.insert(0, Action::run(format!("record the old virtual address {old}: {later}"), record));
    }
    let (instance, units) = (at::drbd_instance(cluster), &view.facts.units);
    let all = [at::HA_UNIT, at::HA_AGENT_UNIT, at::KEEPALIVED_UNIT, at::MASTER_UNIT, at::DRBD_UNIT, &instance];
    // `ha-units` comes next, and enabling units makes systemd read them all.
    let comes_anyway = all[..2].iter().any(|unit| !units.get(unit).is_enabled());
    actions.extend(daemon::read_again(view, &all, &actions).filter(|_| !comes_anyway));
    Ok(Outcome::from_actions(actions, settings::words(view)))
}

/// Says in the plan where a newer mfsctl's script makes way for this one's.
fn warn_of_older(actions: &mut [Action]) {
    for action in actions {
        let Some(file) = action.file() else { continue };
        if file.before.as_deref().is_some_and(|before| generation(before) > generation(&file.content)) {
            action.title.push_str(", back to an OLDER version: a newer mfsctl wrote the present one");
        }
    }
}
