//! Playbooks, which describe runbooks as data. Start with [`Playbook`]; [`plan::build_plan`]
//! combines one with the cluster and its facts into a plan.
//!
//! The fields are a closed set without conditions, loops or variables. Anything that needs an `if`
//! belongs in a step.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod plan;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result, quote_if_needed};
use crate::fact::conversion::is_old_master;
use crate::health::preflight::{PostChangeCheck, PreflightCheck};
use crate::inventory::encoding;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::{self, ClusterState};

/// A runbook: preflight checks, an ordered list of stages, and checks that must pass afterwards.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Playbook {
    /// The version of the JSON format, which a file from `mfsctl playbook show --json` has.
    #[serde(default, skip_serializing)]
    pub format: Option<u32>,
    /// Name, as in `mfsctl playbook show NAME`.
    pub name: String,
    pub about: String,
    /// The preflight checks, which are all evaluated before anything is changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<PreflightCheck>,
    pub stages: Vec<PlaybookStage>,
    /// Checks that must pass afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verify: Vec<PostChangeCheck>,
}

/// A list of steps that runs on a set of nodes, with its dependencies on earlier stages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct PlaybookStage {
    /// Name used by `--only`, `--skip` and `after`.
    pub id: String,
    pub title: String,
    pub on: StageSelector,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// A site-specific command that runs after the steps, given as program and arguments and
    /// executed without a shell.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub run: Vec<String>,
    /// Earlier stages that must have succeeded on all their nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// Earlier stages that must have ended on all their nodes and succeeded on at least one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after_any: Vec<String>,
    /// Whether the hosts run this stage one after the other in inventory order, stopping after the
    /// first failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_by_one: bool,
    /// The step before which the stage waits for its dependencies. The steps before it do not need
    /// them and run first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_before: Option<String>,
    /// Whether the stage may run early while a preceding stage waits, once its own dependencies
    /// are met. It must name every stage that it needs and that may have to wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub aside: bool,
    /// The step whose completion is the point of no return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Steps that undo this stage when the run fails before the point of no return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undo: Vec<String>,
}

/// The set of nodes on which a stage runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StageSelector {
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
    /// The single master that a conversion replaces.
    OldMaster,
    /// The masters other than that one.
    NewMasters,
}

impl StageSelector {
    /// Returns whether `node` belongs to this set. `state` determines which master is active.
    pub fn matches(self, cluster: &Cluster, state: &ClusterState, node: &Node) -> bool {
        let active = || step::active_master(cluster, state).name == node.name;
        match self {
            Self::All => true,
            Self::Masters => node.has_role(NodeRole::Master),
            Self::Active => active(),
            Self::Standby => node.has_role(NodeRole::Master) && !active(),
            Self::Metaloggers => node.has_role(NodeRole::Metalogger),
            Self::Chunkservers => node.has_role(NodeRole::Chunkserver),
            Self::Clients => node.has_role(NodeRole::Client),
            Self::FirstClient => cluster
                .nodes_with_role(NodeRole::Client)
                .next()
                .is_some_and(|first| first.name == node.name),
            Self::Witnesses => cluster.ha.witnesses.contains(&node.name),
            Self::OldMaster => is_old_master(state, node),
            Self::NewMasters => node.has_role(NodeRole::Master) && !is_old_master(state, node),
        }
    }
}

/// The name and the YAML source of each playbook that is built into mfsctl.
pub const EMBEDDED_PLAYBOOKS: &[(&str, &str)] = &[
    ("provision", include_str!("../playbooks/provision.yaml")),
    ("admit", include_str!("../playbooks/admit.yaml")),
    ("adopt", include_str!("../playbooks/adopt.yaml")),
    ("convert", include_str!("../playbooks/convert.yaml")),
    ("source-builds", include_str!("../playbooks/source-builds.yaml")),
    ("rebuild-volume", include_str!("../playbooks/rebuild-volume.yaml")),
    ("remove-ha", include_str!("../playbooks/remove-ha.yaml")),
    ("failover", include_str!("../playbooks/failover.yaml")),
    ("split-brain", include_str!("../playbooks/split-brain.yaml")),
    ("restore-meta", include_str!("../playbooks/restore-meta.yaml")),
    ("rewind", include_str!("../playbooks/rewind.yaml")),
    ("repair-volume", include_str!("../playbooks/repair-volume.yaml")),
    ("stop", include_str!("../playbooks/stop.yaml")),
    ("start", include_str!("../playbooks/start.yaml")),
    ("maintenance", include_str!("../playbooks/maintenance.yaml")),
    ("grow", include_str!("../playbooks/grow.yaml")),
    ("leave", include_str!("../playbooks/leave.yaml")),
    ("remove-cluster", include_str!("../playbooks/remove-cluster.yaml")),
    ("client-mount", include_str!("../playbooks/client-mount.yaml")),
    ("client-umount", include_str!("../playbooks/client-umount.yaml")),
    ("tenant-remove", include_str!("../playbooks/tenant-remove.yaml")),
    ("upgrade", include_str!("../playbooks/upgrade.yaml")),
    ("upgrade-drbd", include_str!("../playbooks/upgrade-drbd.yaml")),
    ("doctor-fix", include_str!("../playbooks/doctor-fix.yaml")),
];

/// Decodes the content of a site's playbook file, which may be UTF-8 or UTF-16, and parses it.
/// `file` names it in errors.
pub fn parse_playbook_file(file: &str, bytes: Vec<u8>) -> Result<Playbook> {
    let to_error = |error: encoding::DecodeError| {
        Error::input(format!("{file}:{}:{}: {error}; save it as UTF-8", error.line, error.column))
    };
    parse_playbook(file, &encoding::decode_text(bytes).map_err(to_error)?)
}

/// Parses a playbook from YAML and validates its stages, step names and dependencies. `name`
/// identifies it in errors.
pub fn parse_playbook(name: &str, text: &str) -> Result<Playbook> {
    let invalid = |reason: String| Error::input(format!("{name}: {reason}"));
    let playbook: Playbook = serde_yaml::from_str(text).map_err(|e| invalid(e.to_string()))?;
    let mut earlier_stages: Vec<&str> = Vec::new();
    for stage in &playbook.stages {
        if earlier_stages.contains(&stage.id.as_str()) {
            return Err(invalid(format!("stage {} is defined twice", stage.id)));
        }
        if let Some(unknown) =
            stage.steps.iter().chain(&stage.undo).find(|s| step::find_step(s).is_none())
        {
            return Err(invalid(format!(
                "stage {}: there is no step {}",
                stage.id,
                quote_if_needed(unknown)
            )));
        }

        if stage.run.first().is_some_and(|program| !program.starts_with('/')) {
            return Err(invalid(format!(
                "stage {}: run needs the absolute path of the program",
                stage.id
            )));
        }

        if let Some(later) = stage
            .after
            .iter()
            .chain(&stage.after_any)
            .find(|a| !earlier_stages.contains(&a.as_str()))
        {
            return Err(invalid(format!(
                "stage {}: waits for {later}, which is not an earlier stage",
                stage.id
            )));
        }

        if let Some(commit) = stage.commit.as_ref().filter(|c| !stage.steps.contains(c)) {
            return Err(invalid(format!(
                "stage {}: commits at {commit}, which is not one of its steps",
                stage.id
            )));
        }

        if let Some(step) = stage.wait_before.as_ref().filter(|step| !stage.steps.contains(step)) {
            return Err(invalid(format!(
                "stage {}: waits before {step}, which is not one of its steps",
                stage.id
            )));
        }
        earlier_stages.push(&stage.id);
    }

    if playbook.stages.iter().filter(|s| s.commit.is_some()).count() > 1 {
        return Err(invalid("it has two points of no return".to_owned()));
    }
    if let Some(empty) = playbook.stages.iter().find(|s| s.steps.is_empty() && s.run.is_empty()) {
        return Err(invalid(format!("stage {} has neither steps nor run", empty.id)));
    }
    if earlier_stages.is_empty() {
        Err(invalid("it has no stages".to_owned()))
    } else {
        Ok(playbook)
    }
}

/// Checks that a site's copy of a playbook only adds to the built-in one. Every built-in stage must
/// be present, unchanged and in order, and added stages may only run commands (`run`).
pub fn check_site_playbook(site: &Playbook, builtin: &Playbook) -> Result<()> {
    let compare = format!("compare it with `mfsctl playbook show {} --format json`", builtin.name);
    let invalid = |reason: String| Error::input(format!("{}: {reason}; {compare}", site.name));
    let mut remaining = builtin.stages.iter();
    for stage in &site.stages {
        if !builtin.stages.iter().any(|s| s.id == stage.id) {
            if stage.steps.is_empty() {
                continue;
            }
            return Err(invalid(format!(
                "stage {} is added: it may only run commands (run), not steps",
                stage.id
            )));
        }

        match remaining.next() {
            Some(expected) if expected.id != stage.id => {
                return Err(invalid(format!(
                    "stage {} is missing before {}",
                    expected.id, stage.id
                )));
            }
            Some(expected) if expected != stage => {
                return Err(invalid(format!("stage {} differs from the built-in stage", stage.id)));
            }
            _ => {}
        }
    }

    match remaining.next() {
        None => Ok(()),
        Some(missing) => Err(invalid(format!("stage {} is missing", missing.id))),
    }
}

/// Parses the built-in playbook with this name. The error for an unknown name lists the known ones.
pub fn load_embedded_playbook(name: &str) -> Result<Playbook> {
    let (name, text) = EMBEDDED_PLAYBOOKS.iter().find(|(n, _)| *n == name).ok_or_else(|| {
        let known: Vec<&str> = EMBEDDED_PLAYBOOKS.iter().map(|(n, _)| *n).collect();
        Error::input(format!(
            "there is no playbook {name}; available playbooks: {}",
            known.join(", ")
        ))
    })?;
    parse_playbook(name, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_playbooks_are_rejected_with_the_reason() {
        let wrong = |text: &str| parse_playbook("p", text).unwrap_err().to_string();
        let stage = "name: p\nabout: x\nstages:\n";
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [no-such]}}\n"))
                .contains("there is no step no-such")
        );
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], after: [b]}}\n"))
                .contains("waits for b")
        );
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all, steps: [], when: x}}\n"))
                .contains("when")
        );
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: moon, steps: []}}\n"))
                .contains("moon")
        );
        assert!(
            wrong(&format!(
                "{stage}  - {{id: a, title: A, on: all, steps: [], undo: [no-such]}}\n"
            ))
            .contains("there is no step no-such")
        );
        assert!(
            wrong(&format!(
                "{stage}  - {{id: a, title: A, on: all, steps: [], commit: hostname}}\n"
            ))
            .contains("not one of its steps")
        );
        assert!(
            wrong(&format!(
                "{stage}  - {{id: a, title: A, on: all, steps: [], wait-before: hostname}}\n"
            ))
            .contains("not one of its steps")
        );
        assert!(
            wrong(&format!("gates: [moon]\n{stage}  - {{id: a, title: A, on: all, steps: []}}\n"))
                .contains("no preflight check moon")
        );
        assert!(
            wrong(&format!("verify: [moon]\n{stage}  - {{id: a, title: A, on: all, steps: []}}\n"))
                .contains("no check moon")
        );
        assert!(wrong("name: p\nabout: x\nstages: []\n").contains("no stages"));
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all}}\n"))
                .contains("neither steps nor run")
        );
        assert!(
            wrong(&format!("{stage}  - {{id: a, title: A, on: all, run: [hook]}}\n"))
                .contains("absolute path")
        );
    }

    #[test]
    fn site_playbook_may_only_add_commands() {
        let ours = load_embedded_playbook("upgrade").unwrap();
        let mut site = ours.clone();
        let hook = "{id: told, title: Tell, on: chunkservers, run: [/usr/local/bin/told, \"a b\"]}";
        site.stages.insert(2, serde_yaml::from_str(hook).unwrap());
        assert!(check_site_playbook(&site, &ours).is_ok());
        site.stages.remove(0);
        assert!(check_site_playbook(&site, &ours).unwrap_err().to_string().contains(" is missing"));
        let mut changed = ours.clone();
        changed.stages[0].steps.clear();
        assert!(check_site_playbook(&changed, &ours).unwrap_err().to_string().contains("differs"));
        let mut more = ours.clone();
        more.stages[0].id = "own".to_owned();
        assert!(check_site_playbook(&more, &ours).is_err());
    }

    #[test]
    fn unknown_playbook_name_lists_the_known_ones() {
        assert!(load_embedded_playbook("x").unwrap_err().to_string().contains("provision"));
    }
}
