//! One action on one host, with its repeats and deadline.

use std::time::{Duration, Instant};

use super::error::ActError;
use super::interrupt::Interrupt;
use super::program;
use super::script::{self, FILE_CHANGED};
use crate::remote::{Exit, Output, RemoteError, Request, Transport};
use crate::step::{Action, ActionKind, Otherwise, Progress, Run};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    Changed,
    /// Its guard said that it is not needed.
    Skipped(String),
}

pub fn act(action: &Action, transport: &mut dyn Transport, interrupt: &Interrupt, progress: &dyn Fn(Progress)) -> Result<Done, ActError> {
    match &action.kind {
        ActionKind::Run(run @ Run { every: Some(every), .. }) => wait(action, run, *every, transport, interrupt, progress),
        _ => judge(action, &once(action, transport)?),
    }
}

/// Carries out actions in order, files that follow each other in one command. Gives how those that ended well did, and why the
/// next one did not.
pub fn act_all(
    actions: &[Action],
    transport: &mut dyn Transport,
    interrupt: &Interrupt,
    progress: &dyn Fn(Progress),
) -> (Vec<Done>, Option<ActError>) {
    if let [action] = actions {
        return match act(action, transport, interrupt, progress) {
            Ok(done) => (vec![done], None),
            Err(error) => (Vec::new(), Some(error)),
        };
    }
    let mut output = match transport.run(&script::write_files(actions.iter().filter_map(script::only_file))) {
        Ok(output) => output,
        Err(error) => return (Vec::new(), Some(error.into())),
    };
    let count = if output.success() { actions.len() } else { script::take_in_place(&mut output.stderr) };
    let error = actions.get(count).and_then(|action| judge(action, &output).err());
    (vec![Done::Changed; count], error)
}

/// How many of these actions, from the first on, one command does.
pub fn together(actions: &[Action]) -> usize {
    actions.iter().take_while(|action| script::only_file(action).is_some()).count().max(1).min(actions.len())
}

/// Carries out an action and gives what it printed on standard output; nothing for what was waited for.
pub fn heard(action: &Action, transport: &mut dyn Transport, interrupt: &Interrupt) -> Result<String, ActError> {
    if matches!(&action.kind, ActionKind::Run(run) if run.every.is_some()) {
        return act(action, transport, interrupt, &|_| {}).map(|_| String::new());
    }
    let output = once(action, transport)?;
    judge(action, &output).map(|_| output.text())
}

/// The action's command, which the node can run from now on.
fn prepare(action: &Action, transport: &mut dyn Transport) -> Result<Request, ActError> {
    if action.calls_program() {
        program::provide(transport)?;
    }
    Ok(script::request(action))
}

fn once(action: &Action, transport: &mut dyn Transport) -> Result<Output, ActError> {
    let request = prepare(action, transport)?;
    Ok(transport.run(&request)?)
}

fn judge(action: &Action, output: &Output) -> Result<Done, ActError> {
    if let Exit::Code(code) = output.exit
        && script::good_ends(action).contains(&code)
    {
        return Ok(Done::Changed);
    }
    let stderr = output.error_text();
    let mut markers = action.guards.iter().enumerate().map(|(index, guard)| (guard, script::guard_failure_marker(index)));
    if let Some((guard, marker)) = markers.find(|(_, marker)| stderr.lines().any(|line| line == marker)) {
        return match guard.otherwise {
            Otherwise::Skip => Ok(Done::Skipped(guard.because.clone())),
            Otherwise::Stop => Err(ActError::NotAsPlanned { because: guard.because.clone(), found: stderr.replace(&marker, "") }),
        };
    }
    if stderr.lines().any(|line| line == FILE_CHANGED) {
        let because = "the file is unchanged since the plan was made".to_owned();
        return Err(ActError::NotAsPlanned { because, found: String::new() });
    }
    Err(ActError::Command { status: status_words(&output.exit), output: last_words(output) })
}

fn wait(
    action: &Action,
    run: &Run,
    every: Duration,
    transport: &mut dyn Transport,
    interrupt: &Interrupt,
    progress: &dyn Fn(Progress),
) -> Result<Done, ActError> {
    let mut request = prepare(action, transport)?;
    let end = Instant::now() + run.deadline;
    let (mut told, mut in_vain, mut since) = (String::new(), Duration::ZERO, Instant::now());
    loop {
        let left = end.saturating_duration_since(Instant::now());
        request.deadline = left.clamp(Duration::from_secs(1), Duration::from_secs(60));
        let output = match transport.run(&request) {
            Err(RemoteError::Timeout { .. }) => None,
            other => Some(other?),
        };
        if let Some(output) = &output {
            if run.shows_resync
                && let Some(now) = Progress::of_resync(&output.text())
            {
                progress(now);
            }
            if run.tells && !output.success() {
                let now = output.text().lines().next().unwrap_or_default().to_owned();
                if now != told {
                    told.clone_from(&now);
                    progress(Progress { fraction: None, note: now });
                }
            }
            let patience = match &output.exit {
                Exit::Code(code) => run.hopeless.get(code),
                Exit::Signal(_) => None,
            };
            if patience.is_some() {
                in_vain += since.elapsed();
            }
            match judge(action, output) {
                Err(ActError::Command { .. }) if patience.is_none_or(|patience| in_vain < *patience) => {}
                end => return end,
            }
        }
        since = Instant::now();
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            let output = output.map(|o| last_words(&o)).unwrap_or_default();
            return Err(ActError::Waited { deadline: run.deadline, output });
        }
        if interrupt.requested() {
            return Err(ActError::Interrupted);
        }
        std::thread::sleep(every.min(left));
        transport.keep_alive()?;
    }
}

fn status_words(exit: &Exit) -> String {
    match exit {
        Exit::Code(code) => format!("exit status {code}"),
        Exit::Signal(signal) => format!("killed by SIG{signal}"),
    }
}

fn last_words(output: &Output) -> String {
    let stderr = output.error_text();
    let text = if stderr.trim().is_empty() { output.text() } else { stderr };
    let lines: Vec<&str> = text.lines().filter(|l| !l.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(12)..].join("\n")
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::playbook;
    use crate::playbook::plan::{self, Scope};
    use crate::remote::fake::{FakeConnector, Reply, output};
    use crate::remote::{Connect, Target};
    use crate::step::Outcome;
    use crate::step::testing::World;

    fn on(reply: Reply, action: &Action) -> Result<Done, ActError> {
        let fake = FakeConnector::new();
        fake.host("n").otherwise(reply);
        let mut transport = fake.connect(&Target { name: "n".to_owned(), ..Target::default() }).unwrap();
        act(action, transport.as_mut(), &Interrupt::default(), &|_| {})
    }

    #[test]
    fn a_failure_tells_how_the_command_ended_and_what_it_said() {
        let failure = |reply| on(reply, &Action::run("x", ["x"])).unwrap_err();
        assert_eq!(failure(Reply::signal("KILL")).to_string(), "killed by SIGKILL");
        assert_eq!(failure(Reply::exit(5, "mkfs.xfs: cannot open\n")).to_string(), "exit status 5\n    mkfs.xfs: cannot open");
        assert!(matches!(failure(Reply::lose()), ActError::Remote(RemoteError::Lost { .. })), "that is no failure of the command");
    }

    #[test]
    fn a_guard_skips_or_stops() {
        let no = || Reply::exit(1, format!("ext4 found\n{}\n", script::GUARD_SAYS_NO));
        assert_eq!(on(no(), &Action::run("x", ["x"]).only_if("it is empty", ["y"])).unwrap(), Done::Skipped("it is empty".to_owned()));
        let error = on(no(), &Action::run("x", ["x"]).require("it is empty", ["y"])).unwrap_err().to_string();
        assert!(error.contains("it is empty") && error.contains("ext4 found"), "{error}");
        let failed = on(Reply::exit(1, "cannot open\n"), &Action::run("x", ["x"]).only_if("it is empty", ["y"]));
        assert!(matches!(failed, Err(ActError::Command { .. })), "the command itself failed: {failed:?}");
        let edited = on(Reply::exit(1, format!("{FILE_CHANGED}\n")), &Action::run("x", ["x"]));
        assert!(matches!(edited, Err(ActError::NotAsPlanned { .. })), "{edited:?}");
    }

    #[test]
    fn a_second_guard_keeps_the_first_in_force() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("made");
        let run = |safe: &str, needed: &str| {
            let action =
                Action::run("make", ["touch", file.to_str().unwrap()]).require("it is safe", [safe]).only_if("it is needed", [needed]);
            act(&action, &mut crate::remote::local::LocalTransport::new("here"), &Interrupt::default(), &|_| {})
        };
        for safe in ["true", "false"] {
            assert_eq!(run(safe, "false").unwrap(), Done::Skipped("it is needed".to_owned()));
        }
        let error = run("false", "true").unwrap_err();
        assert!(
            matches!(&error, ActError::NotAsPlanned { because, found } if because == "it is safe" && found.trim().is_empty()),
            "{error:?}"
        );
        assert!(!file.exists());
        assert_eq!(run("true", "true").unwrap(), Done::Changed);
        assert!(file.exists());
    }

    #[test]
    fn waiting_ends_with_the_deadline_and_the_last_words() {
        let action = Action::wait("w", ["x"], Duration::from_millis(5), Duration::from_millis(40));
        let error = on(Reply::exit(1, "not yet\n"), &action).unwrap_err().to_string();
        assert!(error.contains("not yet"), "{error}");
    }

    /// Masters that fail in turn: between two attempts none is on its way.
    #[test]
    fn what_is_hopeless_for_long_enough_ends_the_waiting() {
        let patience = Duration::from_millis(60);
        let waited = |in_vain: [i32; 2]| {
            let asked = AtomicUsize::new(0);
            let answer = move |_: &Request| {
                let code = in_vain[asked.fetch_add(1, Ordering::Relaxed) % 2];
                output(Exit::Code(code), b"nobody\n".to_vec(), Vec::new())
            };
            let action = Action::wait("w", ["x"], Duration::from_millis(10), Duration::from_secs(1)).hopeless_after(4, patience);
            let began = Instant::now();
            (on(Reply::from_fn(answer), &action).unwrap_err().to_string(), began.elapsed())
        };
        let (error, took) = waited([1, 4]);
        assert!(error == "exit status 4\n    nobody" && took >= patience, "{error} {took:?}");
        assert!(waited([1, 1]).0.starts_with("not within 1 s"));
    }

    #[test]
    fn what_is_waited_for_is_told_when_it_changes() {
        let fake = FakeConnector::new();
        let asked = AtomicUsize::new(0);
        fake.host("n").otherwise(Reply::from_fn(move |_| {
            let at = asked.fetch_add(1, Ordering::Relaxed);
            let said = ["it checks\nmore\n", "it checks\n", "it loads\n"].get(at).copied();
            output(Exit::Code(i32::from(said.is_some())), said.unwrap_or_default().into(), Vec::new())
        }));
        let mut transport = fake.connect(&Target { name: "n".to_owned(), ..Target::default() }).unwrap();
        let told = RefCell::new(Vec::new());
        let action = Action::wait("w", ["x"], Duration::from_millis(1), Duration::from_secs(10)).tells();
        act(&action, transport.as_mut(), &Interrupt::default(), &|now| told.borrow_mut().push(now.note)).unwrap();
        assert_eq!(told.into_inner(), ["it checks", "it loads"]);
    }

    /// What a first provision costs, told by what does not depend on the machine: commands sent to a host, one after the other, and how
    /// often its systemd reads all its units again, which takes a second or more.
    #[test]
    fn a_first_provision_sends_few_commands() {
        let world = World::new();
        let playbook = playbook::embedded("provision").unwrap();
        let plan = plan::plan(&playbook, &world.cluster, &world.state, &Scope::default(), &world.options).unwrap();
        let cost = |name: &str| {
            let (mut commands, mut reloads) = (0, 0);
            let host = plan.host(name).unwrap();
            assert!(host.refusal().is_none(), "{:?}", host.refusal());
            for step in host.stages.iter().flat_map(|s| &s.steps) {
                let Outcome::Do(actions) = &step.outcome else { continue };
                let mut left = actions.as_slice();
                while !left.is_empty() {
                    commands += 1;
                    left = &left[together(left)..];
                }
                let reads_units =
                    |word: &String| ["enable", "disable", "daemon-reload"].iter().any(|verb| word.split(' ').any(|w| w == *verb));
                let runs = actions.iter().filter_map(|a| if let ActionKind::Run(run) = &a.kind { Some(run) } else { None });
                reloads += runs.filter(|run| run.argv.iter().any(reads_units)).count();
            }
            format!("{name}: {} actions in {commands} commands, units read {reloads} times", host.actions().count())
        };
        insta::assert_snapshot!(["node1", "node2", "node3", "node6"].map(cost).join("\n"));
    }
}
