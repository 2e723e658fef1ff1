//! Which facts a command needs, gathered in one round trip a host.

pub mod discover;
pub mod frame;
pub mod handmade;

use crate::fact::holder::{self, Holders};
use crate::fact::{
    Answers, FactError, HostFacts, Question, block, drbd, file, firewall, identity, journal, maintenance, moosefs, mount, network, package,
    program, system, takeover, unit,
};
use crate::inventory::layout;
use crate::inventory::model::{Cluster, Node, Role};
use crate::remote::{RemoteError, Request, Transport, shell};
use std::time::Duration;

/// Longest time a survey of one host may take; a healthy host answers in well under a second.
const DEADLINE: Duration = Duration::from_secs(60);
/// Longest time a live view waits for a host.
const GLANCE: Duration = Duration::from_secs(20);
/// Answers that are files, byte for byte.
const RAW: &[&str] = &["files"];
/// What only plans look at.
const FOR_PLANS: &[&str] = &["block", firewall::NAME];
/// Questions a live view does without.
const HEAVY: &[&str] = &["files", "packages", "block", "pending", "program", firewall::NAME];

/// The probes whose output the debug log may show. The others read configuration files, mount options or repository addresses.
const LOGGED_PROBES: &[&str] = &["block", "identity", "maintenance", "network", "pending", "program", "system", "units"];

/// Everything asked of a node.
pub fn questions(cluster: &Cluster, node: &Node) -> Vec<Question> {
    let paths: Vec<String> = node.disks.iter().map(|d| &d.path).chain(node.mounts.iter().map(|m| &m.path)).cloned().collect();
    let mut questions = vec![
        file::ask(&layout::files(cluster, node)),
        unit::ask(&layout::units(cluster, node)),
        moosefs::ask(cluster, node),
        system::ask(&if node.is(Role::Master) { vec![cluster.mount_point.clone()] } else { Vec::new() }),
        package::ask(&layout::storage::packages(cluster, node)),
        block::ask(&layout::storage::devices(cluster, node), layout::storage::uses_lvm(node)),
        mount::ask(&layout::storage::mount_points(cluster, node), &paths),
        firewall::ask(node.address),
        Question { name: "pending".to_owned(), script: unfinished(cluster, node) },
    ];
    if node.is(Role::Chunkserver) {
        let disks: Vec<&str> = node.disks.iter().map(|disk| disk.path.as_str()).collect();
        questions.push(identity::ask(layout::moosefs::CHUNKSERVER_ID, &disks));
    }
    if node.is(Role::Master) {
        questions.extend(drbd::ask(cluster, node));
        questions.extend([network::ask(), takeover::ask(), maintenance::ask(), journal::ask()]);
    }
    if [Role::Master, Role::Metalogger, Role::Chunkserver].into_iter().any(|role| node.is(role))
        || layout::takeover::is_witness(cluster, node)
    {
        questions.push(program::ask());
    }
    questions
}

/// The questions without some of them. Of the files one is always asked for: whether the node was removed.
fn all_but(cluster: &Cluster, node: &Node, without: &[&str]) -> Vec<Question> {
    let mut questions = questions(cluster, node);
    questions.retain(|q| !without.contains(&q.name.as_str()));
    if without.contains(&"files") {
        questions.push(file::ask(&[layout::moosefs::LEAVING_FILE.to_owned()]));
    }
    questions
}

/// Names of pending marks, and paths of temporary files that interrupted runs left (see `engine::script`); no process is started.
fn unfinished(cluster: &Cluster, node: &Node) -> String {
    let globs: Vec<String> = layout::written_dirs(cluster, node).iter().map(|d| format!("{}/.mfsctl.??????", shell::quote(d))).collect();
    format!(
        "for f in {}/*; do [ ! -e \"$f\" ] || echo \"${{f##*/}}\"; done\nfor f in {}; do [ ! -e \"$f\" ] || echo \"$f\"; done",
        layout::PENDING_DIR,
        globs.join(" ")
    )
}

pub fn facts(cluster: &Cluster, node: &Node, answers: &Answers) -> Result<HostFacts, FactError> {
    let answer = |name: &str| answers.get(name).map(|a| a.text.as_str()).ok_or_else(|| FactError::new(name, "an answer", ""));
    let (leftovers, pending) = answer("pending")?.lines().map(str::to_owned).partition(|line: &String| line.starts_with('/'));
    let mut facts = HostFacts {
        files: file::parse(&layout::files(cluster, node), answer("files")?)?,
        units: unit::parse(answer("units")?)?,
        moosefs: moosefs::parse(cluster, node, answer("moosefs")?)?,
        system: system::parse(answer("system")?)?,
        packages: package::parse(answer("packages")?)?,
        blocks: block::parse(answer("block")?)?,
        mounts: mount::parse(answer("mounts")?)?,
        firewall: firewall::parse(answer(firewall::NAME)?)?,
        program: program::parse(text(answers, "program")),
        pending,
        leftovers,
        ..HostFacts::default()
    };
    // Otherwise every unit would count as stopped, and steps would promote or mount beside a running takeover.
    if let Some(units) = answers.get("units").filter(|units| units.status != 0 && facts.units.0.is_empty())
        && facts.system.init == system::Init::Systemd
    {
        return Err(FactError::new("units", "their states from systemd", &format!("systemctl show ended with {}", units.status)));
    }
    if let Some(ids) = answers.get("identity") {
        facts.identity = identity::parse(&ids.text)?;
    }
    if node.is(Role::Master) {
        facts.network = network::parse(answer("network")?)?;
        facts.drbd = drbd::parse(answer("drbd")?)?;
        facts.takeover = takeover::parse(answer("takeover")?)?;
        facts.maintenance = maintenance::parse(answer("maintenance")?)?;
        facts.switchover = journal::parse(answer("journal")?);
        facts.drill = journal::parse_drill(answer("journal")?);
        facts.applied = journal::parse_applied(answer("journal")?);
    }
    Ok(facts)
}

/// The text of an answer; empty where there is none.
fn text<'a>(answers: &'a Answers, question: &str) -> &'a str {
    answers.get(question).map(|answer| answer.text.as_str()).unwrap_or_default()
}

/// Asks a node some questions, in one command.
pub fn ask(node: &Node, transport: &mut dyn Transport, questions: &[Question], within: Duration) -> Result<Answers, String> {
    let nonce = frame::nonce();
    answers(node, transport, &nonce, &Request::script(&frame::script(questions, &nonce)).within(within))
}

fn answers(node: &Node, transport: &mut dyn Transport, nonce: &str, request: &Request) -> Result<Answers, String> {
    let output = transport.run(request).map_err(|error| match &error {
        RemoteError::Timeout { printed, deadline, .. } => frame::unanswered(&printed.0, nonce)
            .map_or_else(|| error.to_string(), |question| format!("{}: {} within {} s", node.name, silent(&question), deadline.as_secs())),
        _ => error.to_string(),
    })?;
    frame::split(&output.stdout, nonce, RAW).inspect(|answers| log_probe_results(&node.name, answers)).map_err(|reason| {
        let stderr = output.error_text();
        let tail = stderr.lines().last().unwrap_or_default();
        format!("{}: the answer of the survey is damaged: {reason}; {tail}", node.name)
    })
}

/// Writes the exit status of each probe to the debug log, with its output if that cannot hold a secret.
fn log_probe_results(node: &str, results: &Answers) {
    for (probe, result) in results {
        let stdout = LOGGED_PROBES.contains(&probe.as_str()).then_some(result.text.as_str());
        tracing::trace!(target: "command", node, probe, exit = result.status, stdout_bytes = result.text.len(), stdout, "probe finished");
    }
}

/// What did not answer, for people, by the question that it kept from an answer.
fn silent(question: &str) -> String {
    match question {
        "units" => "systemd does not answer `systemctl`".to_owned(),
        "packages" => "the package database (`rpm -q`, `dpkg-query`) does not answer".to_owned(),
        "drbd" => "DRBD, or the disk below it, does not answer".to_owned(),
        "files" | "pending" | "system" | "moosefs" | "mounts" | "identity" => "a disk or a mount does not answer".to_owned(),
        firewall::NAME => "the firewall (`firewall-cmd`, `ufw`, `nft`) does not answer".to_owned(),
        other => format!("no answer about {other}"),
    }
}

/// Asks a node who holds these mount points, in one command; a mount that hangs is not touched.
pub fn holders(node: &Node, transport: &mut dyn Transport, paths: &[String]) -> Result<Holders, String> {
    let question = holder::ask(paths);
    let answers = ask(node, transport, std::slice::from_ref(&question), DEADLINE)?;
    holder::parse(paths, text(&answers, &question.name)).map_err(|e| format!("{}: {e}", node.name))
}

/// Asks a node what a live view needs again and again, in one command: not the files, packages and disks. The other facts stay empty.
pub fn glance(cluster: &Cluster, node: &Node, transport: &mut dyn Transport) -> Result<HostFacts, String> {
    observe_but(cluster, node, transport, HEAVY, GLANCE)
}

/// Asks a node what a report on the cluster needs, in one command: not what only plans look at, a quarter of the time.
pub fn judged(cluster: &Cluster, node: &Node, transport: &mut dyn Transport) -> Result<HostFacts, String> {
    // A standby's firewall decides whether it can serve.
    observe_but(cluster, node, transport, if node.is(Role::Master) { &["block"] } else { FOR_PLANS }, DEADLINE)
}

/// Asks a node everything, in one command.
pub fn observe(cluster: &Cluster, node: &Node, transport: &mut dyn Transport) -> Result<HostFacts, String> {
    observe_but(cluster, node, transport, &[], DEADLINE)
}

/// A survey that is under way while its connection is used for something else.
pub struct PendingSurvey {
    nonce: String,
    request: Request,
}

/// Asks a node everything without waiting for the answer.
pub fn begin(cluster: &Cluster, node: &Node, transport: &mut dyn Transport) -> Result<PendingSurvey, String> {
    let nonce = frame::nonce();
    let request = Request::script(&frame::script(&questions(cluster, node), &nonce)).within(DEADLINE);
    transport.begin(&request).map_err(|e| e.to_string())?;
    Ok(PendingSurvey { nonce, request })
}

impl PendingSurvey {
    /// Waits for the answer.
    pub fn end(self, cluster: &Cluster, node: &Node, transport: &mut dyn Transport) -> Result<HostFacts, String> {
        let answers = answers(node, transport, &self.nonce, &self.request)?;
        facts(cluster, node, &answers).map_err(|e| format!("{}: {e}", node.name))
    }
}

fn observe_but(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
    without: &[&str],
    within: Duration,
) -> Result<HostFacts, String> {
    let mut answers = ask(node, transport, &all_but(cluster, node, without), within)?;
    for name in without {
        answers.entry((*name).to_owned()).or_insert_with(|| crate::fact::Answer { text: String::new(), status: 0 });
    }
    facts(cluster, node, &answers).map_err(|e| format!("{}: {e}", node.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::local::LocalTransport;

    /// An operator who only reads `sh -s` looks in the wrong place.
    #[test]
    fn what_hangs_is_named() {
        let cluster = crate::step::testing::cluster();
        let (node, mut here) = (cluster.node("node3").unwrap(), LocalTransport::new("node3"));
        let asked = |name: &str, script: &str| Question { name: name.to_owned(), script: script.to_owned() };
        let script = frame::script(&[asked("files", "echo well"), asked("units", "echo half; sleep 60")], "n");
        let late = answers(node, &mut here, "n", &Request::script(&script).within(Duration::from_secs(5))).unwrap_err();
        assert_eq!(late, "node3: systemd does not answer `systemctl` within 5 s");
    }

    #[test]
    fn units_do_not_count_as_stopped_when_systemctl_fails() {
        let cluster = crate::step::testing::cluster();
        let node = cluster.node("node3").unwrap();
        let mut answers = ask(node, &mut LocalTransport::new("node3"), &questions(&cluster, node), DEADLINE).unwrap();
        answers.insert("units".to_owned(), crate::fact::Answer { text: String::new(), status: 1 });
        let mut observe_with = |init: &str| {
            let system = answers.get_mut("system").unwrap();
            system.text = system.text.lines().enumerate().flat_map(|(at, line)| [if at == 2 { init } else { line }, "\n"]).collect();
            facts(&cluster, node, &answers)
        };
        assert!(observe_with("systemd").unwrap_err().to_string().contains("systemctl show ended with 1"));
        observe_with("sysv").expect("a machine without systemd has no units");
    }

    /// On this machine, which has nothing of a cluster: every question is asked and every answer makes sense.
    #[test]
    fn a_glance_is_answered_and_lighter_than_a_report_and_that_than_a_survey() {
        let cluster = crate::step::testing::cluster();
        for name in ["node1", "node3", "node6"] {
            let node = cluster.node(name).unwrap();
            for without in [HEAVY, FOR_PLANS] {
                let asked = all_but(&cluster, node, without);
                let removed = asked.iter().filter(|q| q.name == "files" && q.script.contains(layout::moosefs::LEAVING_FILE)).count();
                assert_eq!(removed, 1, "{name}");
                let all = questions(&cluster, node);
                let left_out = all.iter().filter(|q| q.name != "files" && without.contains(&q.name.as_str())).count();
                assert_eq!(all.len() - asked.len(), left_out, "{name}");
            }
            let facts = glance(&cluster, node, &mut LocalTransport::new(name)).unwrap();
            assert!(!facts.system.hostname.is_empty() && facts.packages == Default::default(), "{name}");
            let facts = judged(&cluster, node, &mut LocalTransport::new(name)).unwrap();
            assert!(facts.packages != Default::default() && facts.blocks == Default::default(), "{name}");
        }
    }
}
