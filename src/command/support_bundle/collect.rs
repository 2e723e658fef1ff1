//! Asking every node twice over one connection: the survey, then what else is wanted, its log among it.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::engine::fleet::Fleet;
use crate::fact::log::{self, HostLog};
use crate::fact::{Answers, HostFacts, support};
use crate::health::ClusterReport;
use crate::inventory::layout::logs::sources;
use crate::inventory::model::{Cluster, Node};
use crate::remote::Transport;
use crate::survey;
use crate::workflow::observe;

/// Longest time for the second question: a journal of gigabytes is read through.
const DEADLINE: Duration = Duration::from_secs(150);
const SURVEY: Duration = Duration::from_secs(60);

/// What one node gave.
#[derive(Default)]
pub struct Given {
    /// Answers as they came; the facts in them, when they make sense.
    pub survey: Answers,
    pub facts: Option<HostFacts>,
    pub more: Answers,
    pub log: Option<HostLog>,
    /// What is not there: what, and why.
    pub missing: Vec<(String, String)>,
}

pub struct Collected {
    pub report: ClusterReport,
    /// By node; one that could not be reached gave nothing.
    pub nodes: BTreeMap<String, Given>,
}

/// Asks everybody at once; for the last `lines` of each node's log since that time, in seconds since 1970.
pub fn collect(cluster: &Cluster, mut fleet: Fleet, since: i64, lines: usize) -> Collected {
    let nodes = Mutex::new(BTreeMap::new());
    let observe = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        let (given, facts) = ask(cluster, node, transport, since, lines);
        nodes.lock().unwrap_or_else(PoisonError::into_inner).insert(node.name.clone(), given);
        facts
    };
    let (report, _) = observe::observe_cluster(cluster, &mut fleet, &observe, None, &|_| {});
    Collected { report, nodes: nodes.into_inner().unwrap_or_else(PoisonError::into_inner) }
}

fn ask(cluster: &Cluster, node: &Node, transport: &mut dyn Transport, since: i64, lines: usize) -> (Given, Result<HostFacts, String>) {
    let mut given = Given::default();
    let surveyed = survey::ask(node, transport, &survey::questions(cluster, node), SURVEY);
    let facts = surveyed.and_then(|answers| {
        let facts = survey::facts(cluster, node, &answers).map_err(|e| e.to_string());
        given.survey = answers;
        facts
    });
    match &facts {
        Ok(facts) => given.facts = Some(facts.clone()),
        Err(reason) => given.missing.push(("facts".to_owned(), reason.clone())),
    }
    let own = sources(cluster, node);
    let wanted = log::Wanted { sources: &own, since: Some(since), until: None, lines };
    let question = log::ask(&wanted);
    let mut questions = support::ask(cluster, node);
    questions.push(question.clone());
    match survey::ask(node, transport, &questions, DEADLINE) {
        Err(reason) => given.missing.push(("configuration and logs".to_owned(), reason)),
        Ok(mut answers) => {
            let answer = answers.remove(&question.name).unwrap_or_default();
            match log::parse(&wanted, &answer.text) {
                Ok(log) => {
                    if log.cut {
                        given.missing.push(("older log lines".to_owned(), format!("only the last {lines} are taken")));
                    }
                    given.log = Some(log);
                }
                Err(error) => given.missing.push(("logs".to_owned(), error.to_string())),
            }
            given.more = answers;
        }
    }
    (given, facts)
}
