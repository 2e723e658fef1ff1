//! Asking the operator for secrets: once for the whole process, one question at a time.

use std::collections::HashMap;
use std::io::{ErrorKind, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::{RemoteError, lock};

/// How often a person is asked for one secret of one node.
const ATTEMPTS: usize = 3;
/// How many answers that are right on other nodes are tried on one: a few wrong ones lock an account in some places.
const BORROWED: usize = 2;

/// Where secrets are asked for.
pub trait Prompt: Send + Sync {
    /// Shows `question` and reads an answer without showing it; `None` when nobody can answer.
    fn secret(&self, question: &str) -> Option<String>;

    /// Whether anybody may answer.
    fn listens(&self) -> bool {
        true
    }
}

/// Whether a question was answered with Ctrl-C. A second one ends the process at once, and would leave the terminal as a question
/// has it: without echo.
static BROKEN_OFF: AtomicBool = AtomicBool::new(false);

/// Asks on the terminal, if standard input and standard error are one; after Ctrl-C never again.
#[derive(Debug, Clone, Copy, Default)]
pub struct TerminalPrompt;

impl Prompt for TerminalPrompt {
    fn secret(&self, question: &str) -> Option<String> {
        if !self.listens() {
            return None;
        }
        let answer = rpassword::prompt_password(format!("{question}: "));
        if answer.as_ref().is_err_and(|e| e.kind() == ErrorKind::Interrupted) {
            BROKEN_OFF.store(true, Ordering::Relaxed);
        }
        answer.ok()
    }

    fn listens(&self) -> bool {
        !BROKEN_OFF.load(Ordering::Relaxed) && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub struct NoPrompt;

impl Prompt for NoPrompt {
    fn secret(&self, _question: &str) -> Option<String> {
        None
    }

    fn listens(&self) -> bool {
        false
    }
}

/// What asking led to.
pub(super) enum Asked<T> {
    /// A right secret was found.
    Right(T),
    /// Secrets were given, none was right.
    Wrong,
    Nobody,
}

/// What is known of one secret; nodes may differ in it.
#[derive(Default)]
pub(super) struct Slot {
    /// Held by whoever asks a person, until the answer is tried.
    turn: Mutex<()>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// Right answers, the newest last.
    right: Vec<String>,
    nodes: HashMap<String, Node>,
    asked: bool,
    /// A question got no answer: there is nobody, or nobody who wants to.
    silent: bool,
    /// An answer that no server has heard yet.
    untried: Option<String>,
}

#[derive(Default)]
struct Node {
    right: Option<String>,
    wrong: Vec<String>,
    questions: usize,
}

impl Known {
    /// What to try on a node without a question: its own answer, else the newest one of the others.
    fn answer(&self, node: &str) -> Option<String> {
        let Some(here) = self.nodes.get(node) else { return self.right.last().cloned() };
        let elsewhere = || self.right.iter().rev().find(|secret| !here.wrong.contains(secret)).filter(|_| here.wrong.len() < BORROWED);
        here.right.as_ref().or_else(elsewhere).cloned()
    }
}

/// Secrets asked for, by what they are for; shared by all threads.
pub(super) struct Asker {
    prompt: Arc<dyn Prompt>,
    slots: Mutex<HashMap<String, Arc<Slot>>>,
    terminal: Mutex<()>,
}

impl Asker {
    pub fn new(prompt: Arc<dyn Prompt>) -> Self {
        Self { prompt, slots: Mutex::default(), terminal: Mutex::default() }
    }

    /// Finds the secret `what` (which is also the question) by trying it: one known from before, else the operator's answers.
    /// Threads in need of the same secret wait for the first one to find it right. Where that one is wrong, a question names
    /// the node; `node` is empty for a secret that has nothing to do with one. `attempt` gives nothing for a wrong one.
    pub fn ask<T>(
        &self,
        what: &str,
        node: &str,
        mut attempt: impl FnMut(&str) -> Result<Option<T>, RemoteError>,
    ) -> Result<Asked<T>, RemoteError> {
        let slot = self.slot(what);
        let mut search = self.search(&slot, what, node, None);
        while let Some(secret) = search.secret() {
            if let Some(value) = attempt(&secret)? {
                search.right();
                return Ok(Asked::Right(value));
            }
            search.wrong();
        }
        let failed = lock(&slot.known).nodes.get(node).is_some_and(|here| !here.wrong.is_empty());
        Ok(if failed { Asked::Wrong } else { Asked::Nobody })
    }

    /// What is known of the secret `what`.
    pub fn slot(&self, what: &str) -> Arc<Slot> {
        Arc::clone(lock(&self.slots).entry(what.to_owned()).or_default())
    }

    /// [`Asker::ask`] step by step, for whoever learns only later whether the secret is wanted. A `given` one is the only one.
    pub fn search<'a>(&'a self, slot: &'a Slot, what: &'a str, node: &'a str, given: Option<String>) -> Search<'a> {
        Search { asker: self, slot, what, node, given, turn: None, secret: None, late: false }
    }

    /// Asks a person, whose answer is kept nowhere.
    pub fn question(&self, question: &str) -> Option<String> {
        let _one_at_a_time = lock(&self.terminal);
        self.prompt.secret(question).filter(|answer| !answer.contains(['\0', '\n']))
    }

    /// Whether a secret is known already, so that trying it asks nobody.
    pub fn knows(&self, what: &str) -> bool {
        let slot = lock(&self.slots).get(what).cloned();
        slot.is_some_and(|slot| !lock(&slot.known).right.is_empty())
    }
}

/// The search for one secret of one node.
pub(super) struct Search<'a> {
    asker: &'a Asker,
    slot: &'a Slot,
    what: &'a str,
    node: &'a str,
    given: Option<String>,
    turn: Option<MutexGuard<'a, ()>>,
    secret: Option<String>,
    /// The secret was typed for an earlier connection.
    late: bool,
}

impl Search<'_> {
    /// What to try now: the same until it is called right or wrong.
    pub fn secret(&mut self) -> Option<String> {
        if self.given.is_some() {
            return self.given.clone();
        }
        while self.secret.is_none() {
            let known = lock(&self.slot.known).answer(self.node);
            if known.is_some() {
                self.turn = None;
                self.secret = known;
            } else if self.turn.is_none() {
                // Whoever has it now may find an answer for this node too.
                self.turn = Some(lock(&self.slot.turn));
            } else {
                let untried = lock(&self.slot.known).untried.take();
                self.late = untried.is_some();
                self.secret = Some(untried.or_else(|| self.question())?);
            }
        }
        self.secret.clone()
    }

    /// Asks a person; only the very first question names no node.
    fn question(&self) -> Option<String> {
        let mut known = lock(&self.slot.known);
        if known.silent {
            return None;
        }
        let first = !std::mem::replace(&mut known.asked, true);
        let here = known.nodes.entry(self.node.to_owned()).or_default();
        if here.questions == ATTEMPTS {
            return None;
        }
        here.questions += 1;
        let again = if here.questions > 1 && !here.wrong.is_empty() { "wrong, try again: " } else { "" };
        drop(known);
        let place = if first || self.node.is_empty() { String::new() } else { format!(" on {}", self.node) };
        let answer = self.asker.question(&format!("{again}{}{place}", self.what));
        lock(&self.slot.known).silent = answer.is_none();
        answer
    }

    /// Whether there is something to try, or somebody to ask.
    pub fn may_find(&self) -> bool {
        let known = lock(&self.slot.known);
        self.given.is_some() || self.secret.is_some() || known.answer(self.node).is_some() || self.may_ask(&known)
    }

    /// Whether nobody will be asked for another one if this is wrong.
    pub fn is_last(&self) -> bool {
        self.given.is_some() || !self.may_ask(&lock(&self.slot.known))
    }

    fn may_ask(&self, known: &Known) -> bool {
        let asked_enough = known.nodes.get(self.node).is_some_and(|here| here.questions >= ATTEMPTS);
        !known.silent && !asked_enough && self.asker.prompt.listens()
    }

    /// Whether nobody typed for this connection what is tried now, and this node has not taken it before.
    pub fn is_borrowed(&self) -> bool {
        let own = || lock(&self.slot.known).nodes.get(self.node).is_some_and(|here| here.right.is_some());
        self.secret.is_some() && (self.turn.is_none() || self.late) && !own()
    }

    /// After a wrong one: whether there is another.
    pub fn another(&mut self) -> bool {
        self.wrong();
        self.given.is_none() && self.secret().is_some()
    }

    /// Keeps what a person typed for the next connection: this one ended before it was heard.
    pub fn keep(&mut self) {
        if self.turn.is_some() {
            lock(&self.slot.known).untried = self.secret.take();
        }
    }

    pub fn right(&mut self) {
        if let Some(secret) = self.secret.take() {
            let mut known = lock(&self.slot.known);
            if !known.right.contains(&secret) {
                known.right.push(secret.clone());
            }
            known.nodes.entry(self.node.to_owned()).or_default().right = Some(secret);
        }
        self.turn = None;
    }

    pub fn wrong(&mut self) {
        if let Some(secret) = self.secret.take() {
            let mut known = lock(&self.slot.known);
            let here = known.nodes.entry(self.node.to_owned()).or_default();
            here.right = None;
            here.wrong.push(secret);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::asker;

    fn attempt(secret: &str) -> Result<Option<()>, RemoteError> {
        Ok((secret == "right").then_some(()))
    }

    #[test]
    fn threads_share_one_question() {
        let (asker, prompt) = asker(&["wrong", "right"]);
        std::thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| assert!(matches!(asker.ask("key", "", attempt), Ok(Asked::Right(())))));
            }
        });
        assert_eq!(lock(&prompt.1).len(), 2);
        assert!(asker.knows("key") && !asker.knows("other"));
    }

    #[test]
    fn a_person_is_not_asked_for_ever() {
        let (wrong, prompt) = asker(&["a", "b", "c", "right"]);
        assert!(matches!(wrong.ask("key", "", attempt), Ok(Asked::Wrong)));
        assert!(matches!(wrong.ask("key", "", attempt), Ok(Asked::Wrong)));
        assert_eq!(lock(&prompt.1).len(), 3);
        let (nobody, prompt) = asker(&[]);
        assert!(matches!(nobody.ask("key", "", attempt), Ok(Asked::Nobody)));
        assert!(matches!(nobody.ask("key", "", attempt), Ok(Asked::Nobody)));
        assert_eq!(lock(&prompt.1).len(), 1);
    }

    #[test]
    fn an_answer_that_came_too_late_is_not_asked_for_again() {
        let (asker, prompt) = asker(&["right"]);
        let slot = asker.slot("password");
        for (node, late) in [("n1", false), ("n2", true)] {
            let mut search = asker.search(&slot, "password", node, None);
            assert_eq!(search.secret().as_deref(), Some("right"));
            assert_eq!(search.is_borrowed(), late, "where the server hangs up on it, somebody is asked again");
            search.keep();
        }
        assert!(matches!(asker.ask("password", "n1", attempt), Ok(Asked::Right(()))));
        assert_eq!(lock(&prompt.1).len(), 1);
    }

    #[test]
    fn a_question_names_the_node_where_the_answer_of_the_others_is_wrong() {
        let (asker, prompt) = asker(&["one", "typo", "two", "three"]);
        let login = |node: &str, right: &str| {
            let mut tries = Vec::new();
            let asked = asker.ask("password", node, |secret| {
                tries.push(secret.to_owned());
                Ok((secret == right).then_some(()))
            });
            assert!(matches!(asked, Ok(Asked::Right(()))), "{node}: {tries:?}");
            tries
        };
        assert_eq!((login("n1", "one"), login("n2", "one")), (vec!["one".to_owned()], vec!["one".to_owned()]));
        assert_eq!(login("n3", "two"), ["one", "typo", "two"]);
        // Who shares the second password is not asked; each node keeps its own.
        assert_eq!((login("n4", "two"), login("n1", "one")), (vec!["two".to_owned()], vec!["one".to_owned()]));
        assert_eq!(login("n5", "three"), ["two", "one", "three"]);
        let questions = ["password", "password on n3", "wrong, try again: password on n3", "password on n5"];
        assert_eq!(*lock(&prompt.1), questions);
    }
}
