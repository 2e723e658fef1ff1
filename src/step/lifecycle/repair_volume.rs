//! The steps that repair the file system on the metadata volume. They run as the first part of a restore.

use super::restore::{Restoring, SLOW, on_target, work};
use crate::fact::program;
use crate::step::{Action, Outcome, StepDef, View};

pub const STEPS: &[StepDef] = &[
    StepDef {
        name: "volume-salvage",
        about: "The metadata on the damaged volume is saved, as a block image if its files cannot be read",
        plan: |view| on_target(view, salvage),
    },
    StepDef {
        name: "volume-repair",
        about: "xfs_repair makes the file system on the volume sound: the point of no return",
        plan: |view| on_target(view, repair),
    },
    StepDef { name: "corruption-forgotten", about: "The master no longer reports the corruption that was repaired", plan: forget },
];

fn salvage(_: &View, restoring: &Restoring) -> Vec<Action> {
    let command = program::call(["salvage-volume", &work(&restoring.run), &restoring.served_version.unwrap_or(0).to_string()]);
    vec![Action::run("save the content of the volume under /var/lib/mfs-ha/split-brain", command).within(SLOW)]
}

fn repair(view: &View, _: &Restoring) -> Vec<Action> {
    let title = format!("run xfs_repair on {}, and check the result", view.cluster.drbd.device);
    vec![Action::run(title, program::call(["repair-volume"])).within(SLOW)]
}

fn forget(_: &View) -> Outcome {
    Outcome::Do(vec![Action::run("remove the record of the corruption", program::call(["forget-corruption"]))])
}
