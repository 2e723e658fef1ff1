//! Prompts the operator for passwords and passphrases, one prompt at a time, and caches them for
//! the whole process. The entry point is [`SecretCache::find_secret`].

use std::collections::HashMap;
use std::io::{ErrorKind, IsTerminal};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::{RemoteError, lock_ignoring_poison};

/// How often the operator is prompted for one secret of one node.
const MAX_PROMPTS_PER_NODE: usize = 3;
/// How many secrets that are valid on other nodes are tried on one node. At some sites, a few wrong
/// ones lock the account.
const MAX_BORROWED_SECRETS: usize = 2;

/// A way to prompt the operator for secrets.
pub trait SecretPrompt: Send + Sync {
    /// Shows `question` and reads an answer without echo. Returns `None` if no answer can be
    /// obtained.
    fn read_secret(&self, question: &str) -> Option<String>;

    /// Returns whether an operator can be prompted.
    fn is_available(&self) -> bool {
        true
    }
}

/// Whether a prompt was interrupted with Ctrl-C. A second Ctrl-C ends the process immediately, and
/// during another prompt it would leave the terminal without echo.
static PROMPT_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Prompts on the terminal, if standard input and standard error are terminals. After Ctrl-C it
/// never prompts again.
#[derive(Debug, Clone, Copy, Default)]
pub struct TerminalPrompt;

impl SecretPrompt for TerminalPrompt {
    fn read_secret(&self, question: &str) -> Option<String> {
        if !self.is_available() {
            return None;
        }
        let answer = rpassword::prompt_password(format!("{question}: "));
        if answer.as_ref().is_err_and(|e| e.kind() == ErrorKind::Interrupted) {
            PROMPT_INTERRUPTED.store(true, Ordering::Relaxed);
        }
        answer.ok()
    }

    fn is_available(&self) -> bool {
        !PROMPT_INTERRUPTED.load(Ordering::Relaxed)
            && std::io::stdin().is_terminal()
            && std::io::stderr().is_terminal()
    }
}

/// A prompt for non-interactive use, which never returns an answer.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPrompt;

impl SecretPrompt for NoPrompt {
    fn read_secret(&self, _question: &str) -> Option<String> {
        None
    }

    fn is_available(&self) -> bool {
        false
    }
}

/// The result of searching for a secret.
pub(super) enum SecretOutcome<T> {
    /// A secret was accepted. Holds the result of that attempt.
    Accepted(T),
    /// Secrets were tried, and all were rejected.
    Rejected,
    /// No secret was known, and the operator supplied none.
    Unavailable,
}

/// The shared state of one named secret, whose value may differ between nodes.
#[derive(Default)]
pub(super) struct SecretSlot {
    /// Held by the thread that prompts the operator, until the answer has been tried.
    prompt_lock: Mutex<()>,
    history: Mutex<SecretHistory>,
}

/// The values that were entered for one secret, and where they were accepted or rejected.
#[derive(Default)]
struct SecretHistory {
    /// The values that were accepted somewhere, the newest last.
    accepted: Vec<String>,
    nodes: HashMap<String, NodeSecretHistory>,
    has_prompted: bool,
    /// Whether a prompt got no answer, because there is no operator or the operator declined.
    prompt_unanswered: bool,
    /// An answer that has not reached any server yet.
    untried: Option<String>,
}

/// The attempts with one secret on one node.
#[derive(Default)]
struct NodeSecretHistory {
    accepted: Option<String>,
    rejected: Vec<String>,
    prompt_count: usize,
}

impl SecretHistory {
    /// Returns the value to try on `node` without prompting: the one that the node accepted before,
    /// or else the newest one from other nodes that it has not rejected. After
    /// [`MAX_BORROWED_SECRETS`] rejections, no more values are borrowed.
    fn cached_secret_for(&self, node: &str) -> Option<String> {
        let Some(node_history) = self.nodes.get(node) else { return self.accepted.last().cloned() };
        let elsewhere = || {
            self.accepted
                .iter()
                .rev()
                .find(|secret| !node_history.rejected.contains(secret))
                .filter(|_| node_history.rejected.len() < MAX_BORROWED_SECRETS)
        };
        node_history.accepted.as_ref().or_else(elsewhere).cloned()
    }
}

/// The secrets that the operator entered, by name. All threads share one cache.
pub(super) struct SecretCache {
    prompt: Arc<dyn SecretPrompt>,
    slots: Mutex<HashMap<String, Arc<SecretSlot>>>,
    terminal: Mutex<()>,
}

impl SecretCache {
    pub fn new(prompt: Arc<dyn SecretPrompt>) -> Self {
        Self { prompt, slots: Mutex::default(), terminal: Mutex::default() }
    }

    /// Finds a valid secret by calling `attempt` with cached values and then with the operator's
    /// answers. `attempt` returns `None` for a wrong value.
    ///
    /// `secret_name` is also the text of the prompt. Threads that need the same secret wait until
    /// the first has found a valid value. If that value is wrong on a node, the next prompt names
    /// the node. `node` is empty for a secret that does not depend on a node.
    pub fn find_secret<T>(
        &self,
        secret_name: &str,
        node: &str,
        mut attempt: impl FnMut(&str) -> Result<Option<T>, RemoteError>,
    ) -> Result<SecretOutcome<T>, RemoteError> {
        let slot = self.slot(secret_name);
        let mut search = self.start_search(&slot, secret_name, node, None);
        while let Some(secret) = search.current_secret() {
            if let Some(value) = attempt(&secret)? {
                search.mark_accepted();
                return Ok(SecretOutcome::Accepted(value));
            }
            search.mark_rejected();
        }
        let failed = lock_ignoring_poison(&slot.history)
            .nodes
            .get(node)
            .is_some_and(|node_history| !node_history.rejected.is_empty());
        Ok(if failed { SecretOutcome::Rejected } else { SecretOutcome::Unavailable })
    }

    /// Returns the shared state of the secret with this name, and creates it if necessary.
    pub fn slot(&self, secret_name: &str) -> Arc<SecretSlot> {
        Arc::clone(lock_ignoring_poison(&self.slots).entry(secret_name.to_owned()).or_default())
    }

    /// Starts the stepwise form of [`SecretCache::find_secret`], for callers that learn only later
    /// whether the secret is needed. A `configured` value is the only one that is tried.
    pub fn start_search<'a>(
        &'a self,
        slot: &'a SecretSlot,
        secret_name: &'a str,
        node: &'a str,
        configured: Option<String>,
    ) -> SecretSearch<'a> {
        SecretSearch {
            cache: self,
            slot,
            secret_name,
            node,
            configured,
            prompt_guard: None,
            candidate: None,
            is_carried_over: false,
        }
    }

    /// Prompts the operator and does not cache the answer. Returns `None` without an answer, or if
    /// it contains a NUL or a newline.
    pub fn prompt_uncached(&self, question: &str) -> Option<String> {
        let _one_at_a_time = lock_ignoring_poison(&self.terminal);
        self.prompt.read_secret(question).filter(|answer| !answer.contains(['\0', '\n']))
    }

    /// Returns whether a value of this secret has been accepted before, so that it can be tried
    /// without a prompt.
    pub fn has_accepted_secret(&self, secret_name: &str) -> bool {
        let slot = lock_ignoring_poison(&self.slots).get(secret_name).cloned();
        slot.is_some_and(|slot| !lock_ignoring_poison(&slot.history).accepted.is_empty())
    }
}

/// The stepwise search for one secret of one node.
pub(super) struct SecretSearch<'a> {
    cache: &'a SecretCache,
    slot: &'a SecretSlot,
    secret_name: &'a str,
    node: &'a str,
    configured: Option<String>,
    prompt_guard: Option<MutexGuard<'a, ()>>,
    candidate: Option<String>,
    /// Whether the candidate was entered for an earlier connection.
    is_carried_over: bool,
}

impl SecretSearch<'_> {
    /// Returns the value to try now, and prompts the operator if none is cached. The value stays
    /// the same until it is marked as accepted or rejected. Returns `None` if there is nothing left
    /// to try.
    pub fn current_secret(&mut self) -> Option<String> {
        if self.configured.is_some() {
            return self.configured.clone();
        }
        while self.candidate.is_none() {
            let cached = lock_ignoring_poison(&self.slot.history).cached_secret_for(self.node);
            if cached.is_some() {
                self.prompt_guard = None;
                self.candidate = cached;
            } else if self.prompt_guard.is_none() {
                // The thread that holds the lock now may find a value for this node too.
                self.prompt_guard = Some(lock_ignoring_poison(&self.slot.prompt_lock));
            } else {
                let untried = lock_ignoring_poison(&self.slot.history).untried.take();
                self.is_carried_over = untried.is_some();
                self.candidate = Some(untried.or_else(|| self.prompt_operator())?);
            }
        }
        self.candidate.clone()
    }

    /// Prompts the operator, unless an earlier prompt went unanswered or this node's prompts are
    /// used up. Every prompt but the very first names the node.
    fn prompt_operator(&self) -> Option<String> {
        let mut history = lock_ignoring_poison(&self.slot.history);
        if history.prompt_unanswered {
            return None;
        }

        let first = !std::mem::replace(&mut history.has_prompted, true);
        let node_history = history.nodes.entry(self.node.to_owned()).or_default();
        if node_history.prompt_count == MAX_PROMPTS_PER_NODE {
            return None;
        }

        node_history.prompt_count += 1;
        let again = if node_history.prompt_count > 1 && !node_history.rejected.is_empty() {
            "wrong, try again: "
        } else {
            ""
        };
        drop(history);

        let place = if first || self.node.is_empty() {
            String::new()
        } else {
            format!(" on {}", self.node)
        };
        let answer = self.cache.prompt_uncached(&format!("{again}{}{place}", self.secret_name));
        lock_ignoring_poison(&self.slot.history).prompt_unanswered = answer.is_none();
        answer
    }

    /// Returns whether there is a value to try, or the operator can be prompted for one.
    pub fn has_candidates(&self) -> bool {
        let history = lock_ignoring_poison(&self.slot.history);
        self.configured.is_some()
            || self.candidate.is_some()
            || history.cached_secret_for(self.node).is_some()
            || self.can_prompt(&history)
    }

    /// Returns whether the operator will not be prompted for another value if the current one is
    /// rejected.
    pub fn is_last_candidate(&self) -> bool {
        self.configured.is_some() || !self.can_prompt(&lock_ignoring_poison(&self.slot.history))
    }

    /// Returns whether the operator is available, has not declined a prompt, and has prompts left
    /// for this node.
    fn can_prompt(&self, history: &SecretHistory) -> bool {
        let asked_enough = history
            .nodes
            .get(self.node)
            .is_some_and(|node_history| node_history.prompt_count >= MAX_PROMPTS_PER_NODE);
        !history.prompt_unanswered && !asked_enough && self.cache.prompt.is_available()
    }

    /// Returns whether the current value was not entered for this connection, and this node has not
    /// accepted a value before.
    pub fn is_borrowed(&self) -> bool {
        let has_own_secret = || {
            lock_ignoring_poison(&self.slot.history)
                .nodes
                .get(self.node)
                .is_some_and(|node_history| node_history.accepted.is_some())
        };
        self.candidate.is_some()
            && (self.prompt_guard.is_none() || self.is_carried_over)
            && !has_own_secret()
    }

    /// Marks the current value as rejected and obtains the next one, by prompting if necessary.
    /// Returns whether there is one.
    pub fn reject_and_advance(&mut self) -> bool {
        self.mark_rejected();
        self.configured.is_none() && self.current_secret().is_some()
    }

    /// Saves the value that the operator entered for the next connection, because this one ended
    /// before the server checked it.
    pub fn save_for_next_connection(&mut self) {
        if self.prompt_guard.is_some() {
            lock_ignoring_poison(&self.slot.history).untried = self.candidate.take();
        }
    }

    /// Records that the node accepted the current value, and lets the waiting threads continue.
    pub fn mark_accepted(&mut self) {
        if let Some(secret) = self.candidate.take() {
            let mut history = lock_ignoring_poison(&self.slot.history);
            if !history.accepted.contains(&secret) {
                history.accepted.push(secret.clone());
            }
            history.nodes.entry(self.node.to_owned()).or_default().accepted = Some(secret);
        }
        self.prompt_guard = None;
    }

    /// Records that the node rejected the current value.
    pub fn mark_rejected(&mut self) {
        if let Some(secret) = self.candidate.take() {
            let mut history = lock_ignoring_poison(&self.slot.history);
            let node_history = history.nodes.entry(self.node.to_owned()).or_default();
            node_history.accepted = None;
            node_history.rejected.push(secret);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::scripted_secret_cache;

    fn accept_only_right(secret: &str) -> Result<Option<()>, RemoteError> {
        Ok((secret == "right").then_some(()))
    }

    #[test]
    fn threads_share_one_prompt() {
        let (cache, prompt) = scripted_secret_cache(&["wrong", "right"]);
        std::thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| {
                    assert!(matches!(
                        cache.find_secret("key", "", accept_only_right),
                        Ok(SecretOutcome::Accepted(()))
                    ))
                });
            }
        });
        assert_eq!(lock_ignoring_poison(&prompt.1).len(), 2);
        assert!(cache.has_accepted_secret("key") && !cache.has_accepted_secret("other"));
    }

    #[test]
    fn prompts_are_limited() {
        let (wrong, prompt) = scripted_secret_cache(&["a", "b", "c", "right"]);
        assert!(matches!(
            wrong.find_secret("key", "", accept_only_right),
            Ok(SecretOutcome::Rejected)
        ));
        assert!(matches!(
            wrong.find_secret("key", "", accept_only_right),
            Ok(SecretOutcome::Rejected)
        ));
        assert_eq!(lock_ignoring_poison(&prompt.1).len(), 3);

        let (nobody, prompt) = scripted_secret_cache(&[]);
        assert!(matches!(
            nobody.find_secret("key", "", accept_only_right),
            Ok(SecretOutcome::Unavailable)
        ));
        assert!(matches!(
            nobody.find_secret("key", "", accept_only_right),
            Ok(SecretOutcome::Unavailable)
        ));
        assert_eq!(lock_ignoring_poison(&prompt.1).len(), 1);
    }

    #[test]
    fn answer_entered_too_late_is_reused_for_the_next_connection() {
        let (cache, prompt) = scripted_secret_cache(&["right"]);
        let slot = cache.slot("password");
        for (node, late) in [("n1", false), ("n2", true)] {
            let mut search = cache.start_search(&slot, "password", node, None);
            assert_eq!(search.current_secret().as_deref(), Some("right"));
            assert_eq!(
                search.is_borrowed(),
                late,
                "where the server hangs up on it, somebody is asked again"
            );
            search.save_for_next_connection();
        }

        assert!(matches!(
            cache.find_secret("password", "n1", accept_only_right),
            Ok(SecretOutcome::Accepted(()))
        ));
        assert_eq!(lock_ignoring_poison(&prompt.1).len(), 1);
    }

    #[test]
    fn prompt_names_the_node_that_rejects_the_shared_secret() {
        let (cache, prompt) = scripted_secret_cache(&["one", "typo", "two", "three"]);
        let login = |node: &str, right: &str| {
            let mut tries = Vec::new();
            let outcome = cache.find_secret("password", node, |secret| {
                tries.push(secret.to_owned());
                Ok((secret == right).then_some(()))
            });
            assert!(matches!(outcome, Ok(SecretOutcome::Accepted(()))), "{node}: {tries:?}");
            tries
        };

        assert_eq!(
            (login("n1", "one"), login("n2", "one")),
            (vec!["one".to_owned()], vec!["one".to_owned()])
        );
        assert_eq!(login("n3", "two"), ["one", "typo", "two"]);

        // A node that shares the second password causes no prompt, and each node keeps its own
        // password.
        assert_eq!(
            (login("n4", "two"), login("n1", "one")),
            (vec!["two".to_owned()], vec!["one".to_owned()])
        );
        assert_eq!(login("n5", "three"), ["two", "one", "three"]);

        let questions =
            ["password", "password on n3", "wrong, try again: password on n3", "password on n5"];
        assert_eq!(*lock_ignoring_poison(&prompt.1), questions);
    }
}
