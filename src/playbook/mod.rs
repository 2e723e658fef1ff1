//! Runbooks as data: YAML → typed playbook; playbook + cluster + facts → [`plan::Plan`].
//!
//! The fields are a closed set: no conditions, loops or variables. What needs an `if` is a step.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod plan;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, word};
use crate::health::gate::{Check, Gate};
use crate::inventory::encoding;
use crate::inventory::model::{Cluster, Node, Role};
use crate::step::{self, ClusterState};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Playbook {
    /// Name, as in `mfsctl playbook show NAME`.
    pub name: String,
    pub about: String,
    /// Pre-checks, all evaluated before anything is changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<Gate>,
    pub stages: Vec<Stage>,
    /// Checks that must pass afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verify: Vec<Check>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Stage {
    /// Name used by `--only`, `--skip` and `after`.
    pub id: String,
    pub title: String,
    pub on: Selector,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// A command of the site's own, run after the steps: program and arguments, as they are, without a shell.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub run: Vec<String>,
    /// Earlier stages that must have succeeded on all their nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// Earlier stages that must have ended on all their nodes and succeeded on one at least.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after_any: Vec<String>,
    /// One host after the other, in the inventory's order; none after one that failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_by_one: bool,
    /// One of its steps: those before it need none of these stages, and are done while it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_before: Option<String>,
    /// It needs no other host, and nothing of the stages that do: it is done while an earlier one waits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub aside: bool,
    /// One of its steps: once that is done there is no way back, only forward.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Steps that undo this stage when the run fails before the point of no return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undo: Vec<String>,
}

/// Groups of nodes a stage can name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Selector {
    #[default]
    All,
    Masters,
    Active,
    Standby,
    Metaloggers,
    Chunkservers,
    Clients,
    FirstClient,
    Witnesses,
}

impl Selector {
    pub fn matches(self, cluster: &Cluster, state: &ClusterState, node: &Node) -> bool {
        let active = || step::active_master(cluster, state).name == node.name;
        match self {
            Self::All => true,
            Self::Masters => node.is(Role::Master),
            Self::Active => active(),
            Self::Standby => node.is(Role::Master) && !active(),
            Self::Metaloggers => node.is(Role::Metalogger),
            Self::Chunkservers => node.is(Role::Chunkserver),
            Self::Clients => node.is(Role::Client),
            Self::FirstClient => cluster.with_role(Role::Client).next().is_some_and(|first| first.name == node.name),
            Self::Witnesses => cluster.ha.witnesses.contains(&node.name),
        }
    }
}

pub const EMBEDDED: &[(&str, &str)] = &[
    ("provision", include_str!("../../playbooks/provision.yaml")),
    ("adopt", include_str!("../../playbooks/adopt.yaml")),
    ("failover", include_str!("../../playbooks/failover.yaml")),
    ("split-brain", include_str!("../../playbooks/split-brain.yaml")),
    ("restore-meta", include_str!("../../playbooks/restore-meta.yaml")),
    ("repair-volume", include_str!("../../playbooks/repair-volume.yaml")),
    ("stop", include_str!("../../playbooks/stop.yaml")),
    ("start", include_str!("../../playbooks/start.yaml")),
    ("maintenance", include_str!("../../playbooks/maintenance.yaml")),
    ("grow", include_str!("../../playbooks/grow.yaml")),
    ("leave", include_str!("../../playbooks/leave.yaml")),
    ("remove-cluster", include_str!("../../playbooks/remove-cluster.yaml")),
    ("client-mount", include_str!("../../playbooks/client-mount.yaml")),
    ("client-umount", include_str!("../../playbooks/client-umount.yaml")),
    ("tenant-remove", include_str!("../../playbooks/tenant-remove.yaml")),
    ("upgrade", include_str!("../../playbooks/upgrade.yaml")),
    ("upgrade-drbd", include_str!("../../playbooks/upgrade-drbd.yaml")),
    ("doctor-fix", include_str!("../../playbooks/doctor-fix.yaml")),
];

/// Reads a site's own playbook as editors save it.
pub fn read(file: &str, bytes: Vec<u8>) -> Result<Playbook> {
    let told = |broken: encoding::Broken| Error::input(format!("{file}:{}:{}: {broken}; save it as UTF-8", broken.line, broken.column));
    parse(file, &encoding::decode(bytes).map_err(told)?)
}

pub fn parse(name: &str, text: &str) -> Result<Playbook> {
    let wrong = |reason: String| Error::input(format!("{name}: {reason}"));
    let playbook: Playbook = serde_yaml::from_str(text).map_err(|e| wrong(e.to_string()))?;
    let mut seen: Vec<&str> = Vec::new();
    for stage in &playbook.stages {
        if seen.contains(&stage.id.as_str()) {
            return Err(wrong(format!("stage {} is there twice", stage.id)));
        }
        if let Some(unknown) = stage.steps.iter().chain(&stage.undo).find(|s| step::find(s).is_none()) {
            return Err(wrong(format!("stage {}: there is no step {}", stage.id, word(unknown))));
        }
        if stage.run.first().is_some_and(|program| !program.starts_with('/')) {
            return Err(wrong(format!("stage {}: run needs the absolute path of the program", stage.id)));
        }
        if let Some(later) = stage.after.iter().chain(&stage.after_any).find(|a| !seen.contains(&a.as_str())) {
            return Err(wrong(format!("stage {}: waits for {later}, which is not an earlier stage", stage.id)));
        }
        if let Some(commit) = stage.commit.as_ref().filter(|c| !stage.steps.contains(c)) {
            return Err(wrong(format!("stage {}: commits at {commit}, which is not one of its steps", stage.id)));
        }
        if let Some(step) = stage.wait_before.as_ref().filter(|step| !stage.steps.contains(step)) {
            return Err(wrong(format!("stage {}: waits before {step}, which is not one of its steps", stage.id)));
        }
        if stage.aside && !(stage.after.is_empty() && stage.after_any.is_empty()) {
            return Err(wrong(format!("stage {}: it is done aside, so it cannot wait for others", stage.id)));
        }
        seen.push(&stage.id);
    }
    if playbook.stages.iter().filter(|s| s.commit.is_some()).count() > 1 {
        return Err(wrong("it has two points of no return".to_owned()));
    }
    if let Some(empty) = playbook.stages.iter().find(|s| s.steps.is_empty() && s.run.is_empty()) {
        return Err(wrong(format!("stage {} has neither steps nor run", empty.id)));
    }
    if seen.is_empty() { Err(wrong("it has no stages".to_owned())) } else { Ok(playbook) }
}

/// Checks that a site's own copy of a playbook only adds to it: every stage is there, in its order, as it is, and what
/// was added are commands (`run`).
pub fn extends(site: &Playbook, ours: &Playbook) -> Result<()> {
    let compare = format!("compare it with `mfsctl playbook show {} --format json`", ours.name);
    let wrong = |reason: String| Error::input(format!("{}: {reason}; {compare}", site.name));
    let mut left = ours.stages.iter();
    for stage in &site.stages {
        if !ours.stages.iter().any(|s| s.id == stage.id) {
            if stage.steps.is_empty() {
                continue;
            }
            return Err(wrong(format!("stage {} is added: it may only run commands (run), not steps", stage.id)));
        }
        match left.next() {
            Some(expected) if expected.id != stage.id => {
                return Err(wrong(format!("it lacks stage {} before {}", expected.id, stage.id)));
            }
            Some(expected) if expected != stage => return Err(wrong(format!("stage {} differs from mfsctl's own", stage.id))),
            _ => {}
        }
    }
    match left.next() {
        None => Ok(()),
        Some(missing) => Err(wrong(format!("it lacks stage {}", missing.id))),
    }
}

pub fn embedded(name: &str) -> Result<Playbook> {
    let (name, text) = EMBEDDED.iter().find(|(n, _)| *n == name).ok_or_else(|| {
        let known: Vec<&str> = EMBEDDED.iter().map(|(n, _)| *n).collect();
        Error::input(format!("there is no playbook {name}; known are: {}", known.join(", ")))
    })?;
    parse(name, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_named() {
        let wrong = |text: &str| parse("p", text).unwrap_err().to_string();
        let stage = "name: p\nabout: x\nstages:\n";
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [no-such]}}\n")).contains("there is no step no-such"));
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], after: [b]}}\n")).contains("waits for b"));
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], when: x}}\n")).contains("when"));
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: moon, steps: []}}\n")).contains("moon"));
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], undo: [no-such]}}\n")).contains("there is no step no-such")
        );
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], commit: hostname}}\n")).contains("not one of its steps"));
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], wait-before: hostname}}\n")).contains("not one of its steps")
        );
        let aside =
            "{id: a, title: A, on: all, steps: [hostname]}\n  - {id: b, title: B, on: all, steps: [hostname], after: [a], aside: true}";
        assert!(wrong(&format!("{stage}  - {aside}\n")).contains("cannot wait for others"));
        assert!(wrong(&format!("gates: [moon]\n{stage}  - {{id: a, title: A, on: all, steps: []}}\n")).contains("no pre-check moon"));
        assert!(wrong(&format!("verify: [moon]\n{stage}  - {{id: a, title: A, on: all, steps: []}}\n")).contains("no check moon"));
        assert!(wrong("name: p\nabout: x\nstages: []\n").contains("no stages"));
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: all}}\n")).contains("neither steps nor run"));
        assert!(wrong(&format!("{stage}  - {{id: a, title: A, on: all, run: [hook]}}\n")).contains("absolute path"));
    }

    #[test]
    fn a_site_adds_commands_and_takes_nothing_away() {
        let ours = embedded("upgrade").unwrap();
        let mut site = ours.clone();
        let hook = "{id: told, title: Tell, on: chunkservers, run: [/usr/local/bin/told, \"a b\"]}";
        site.stages.insert(2, serde_yaml::from_str(hook).unwrap());
        assert!(extends(&site, &ours).is_ok());
        site.stages.remove(0);
        assert!(extends(&site, &ours).unwrap_err().to_string().contains("lacks stage"));
        let mut changed = ours.clone();
        changed.stages[0].steps.clear();
        assert!(extends(&changed, &ours).unwrap_err().to_string().contains("differs"));
        let mut more = ours.clone();
        more.stages[0].id = "own".to_owned();
        assert!(extends(&more, &ours).is_err());
    }

    #[test]
    fn an_unknown_name_lists_the_known() {
        assert!(embedded("x").unwrap_err().to_string().contains("provision"));
    }
}
