//! Allows passphrase prompts only before full-screen mode begins, because they would be invisible
//! afterwards. See [`ClosablePrompt`].

use std::sync::{Mutex, PoisonError};

use remote::ssh::{SecretPrompt, TerminalPrompt};

/// A passphrase prompt that uses the terminal until it is closed, and declines all requests
/// afterwards.
#[derive(Default)]
pub struct ClosablePrompt {
    state: Mutex<PromptState>,
}

/// The number of prompts that are waiting for input, and whether new ones are declined.
#[derive(Default)]
struct PromptState {
    open_prompts: usize,
    closed: bool,
}

impl ClosablePrompt {
    /// Returns whether a prompt is currently waiting for input.
    pub fn is_prompting(&self) -> bool {
        self.with_state(|state| state.open_prompts > 0)
    }

    /// Disables all further prompts and returns `true`. While a prompt is waiting for input,
    /// returns `false` and changes nothing.
    pub fn try_close(&self) -> bool {
        self.with_state(|state| {
            state.closed = state.closed || state.open_prompts == 0;
            state.closed
        })
    }

    /// Runs `work` on the locked state.
    fn with_state<T>(&self, work: impl FnOnce(&mut PromptState) -> T) -> T {
        work(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl SecretPrompt for ClosablePrompt {
    fn read_secret(&self, question: &str) -> Option<String> {
        let allowed = self.with_state(|state| {
            state.open_prompts += usize::from(!state.closed);
            !state.closed
        });
        if !allowed {
            return None;
        }
        let answer = TerminalPrompt.read_secret(question);
        self.with_state(|state| state.open_prompts -= 1);
        answer
    }

    fn is_available(&self) -> bool {
        !self.with_state(|state| state.closed) && TerminalPrompt.is_available()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cannot_be_closed_while_prompting() {
        let prompt = ClosablePrompt::default();
        prompt.with_state(|state| state.open_prompts = 1);
        assert!(prompt.is_prompting() && !prompt.try_close());
        prompt.with_state(|state| state.open_prompts = 0);
        assert!(!prompt.is_prompting() && prompt.try_close());
        assert_eq!(prompt.read_secret("passphrase"), None);
        assert!(!prompt.is_prompting());
    }
}
