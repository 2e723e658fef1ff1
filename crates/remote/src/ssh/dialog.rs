//! Answers a server's keyboard-interactive prompts (RFC 4256). The password is supplied from the
//! cache, and all other prompts are shown to the operator. See [`KeyboardDialog`].

use std::time::{Duration, Instant};

use ssh2::KeyboardInteractivePrompt;

use super::prompt::{SecretCache, SecretSearch};

/// The state of the password and keyboard-interactive attempts of one login.
pub(super) struct KeyboardDialog<'a> {
    secrets: &'a SecretCache,
    node: &'a str,
    pub password: SecretSearch<'a>,
    /// Whether the password was sent in this attempt.
    pub password_sent: bool,
    /// Whether the operator answered another prompt in this attempt.
    pub operator_answered: bool,
    /// Whether answering took so long that it must have waited for the operator.
    pub waited_for_operator: bool,
    /// A prompt that the operator did not answer.
    pub unanswered_prompt: Option<String>,
}

impl<'a> KeyboardDialog<'a> {
    pub fn new(secrets: &'a SecretCache, node: &'a str, password: SecretSearch<'a>) -> Self {
        Self {
            secrets,
            node,
            password,
            password_sent: false,
            operator_answered: false,
            waited_for_operator: false,
            unanswered_prompt: None,
        }
    }

    /// Handles a refused attempt and returns whether another one may succeed. If the password was
    /// sent, it is marked as wrong and the next one is obtained.
    pub fn prepare_retry(&mut self) -> bool {
        (self.password_sent && self.password.reject_and_advance()) || self.operator_answered
    }

    /// Answers one prompt of the server. The first hidden prompt that does not ask for a one-time
    /// code gets the password. Any other is shown to the operator, and gets an empty string if
    /// there is no answer.
    fn answer_prompt(&mut self, instructions: &str, question: &ssh2::Prompt) -> String {
        if !question.echo && !self.password_sent && !is_one_time_code_prompt(&question.text) {
            self.password_sent = true;
            return self.password.current_secret().unwrap_or_default();
        }

        let text = format!("{instructions}\n{}", question.text);
        let text = text
            .trim()
            .trim_end_matches(':')
            .chars()
            .map(|c| if crate::shell::is_display_control(c) && c != '\n' { '?' } else { c });
        let text: String = text.collect();
        let answer = self.secrets.prompt_uncached(&format!("{} asks: {text}", self.node));
        match &answer {
            Some(_) => self.operator_answered = true,
            None => self.unanswered_prompt = Some(text),
        }
        answer.unwrap_or_default()
    }
}

impl KeyboardInteractivePrompt for KeyboardDialog<'_> {
    fn prompt<'b>(
        &mut self,
        _user: &str,
        instructions: &str,
        prompts: &[ssh2::Prompt<'b>],
    ) -> Vec<String> {
        let started = Instant::now();
        let answers =
            prompts.iter().map(|question| self.answer_prompt(instructions, question)).collect();
        self.waited_for_operator |= started.elapsed() >= Duration::from_secs(1);
        answers
    }
}

/// Returns whether a prompt asks for a one-time code. Only its last line counts, because sshd puts
/// other messages before it on lines of their own.
fn is_one_time_code_prompt(question: &str) -> bool {
    let last = question.trim().lines().last().unwrap_or_default().to_ascii_lowercase();
    let is_code_keyword = |word: &str| {
        word.ends_with("code") || ["token", "otp", "pin", "yubikey", "response"].contains(&word)
    };
    // In Chinese: verification code, "dynamic" password or code, one-time password, token.
    ["one-time", "second factor", "验证码", "动态", "一次性", "令牌"]
        .iter()
        .any(|words| last.contains(words))
        || last.split(|c: char| !c.is_ascii_alphanumeric()).any(is_code_keyword)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::scripted_secret_cache;

    fn hidden_prompt(text: &'static str) -> ssh2::Prompt<'static> {
        ssh2::Prompt { text: text.into(), echo: false }
    }

    #[test]
    fn the_password_is_kept_and_a_code_is_asked_for_each_time() {
        let (secrets, prompts) = scripted_secret_cache(&["1", "2", "3", "4"]);
        let slot = secrets.slot("password");
        for (node, code) in [("n1", "1"), ("n2", "3"), ("n2", "4")] {
            let mut dialog = KeyboardDialog::new(
                &secrets,
                node,
                secrets.start_search(&slot, "password", node, None),
            );
            assert_eq!(
                dialog.prompt("root", "", &[hidden_prompt("\u{1b}Verification code: ")]),
                [code]
            );
            assert_eq!(
                dialog.prompt(
                    "root",
                    "",
                    &[hidden_prompt("Welcome, your code is needed\nPassword: ")]
                ),
                ["2"]
            );
            dialog.password.mark_accepted();
        }

        let asked = crate::lock_ignoring_poison(&prompts.1).clone();
        assert_eq!(
            asked,
            [
                "n1 asks: ?Verification code",
                "password",
                "n2 asks: ?Verification code",
                "n2 asks: ?Verification code"
            ]
        );
    }

    #[test]
    fn code_prompts_are_distinguished_from_password_prompts() {
        for code in [
            "Verification code: ",
            "Enter PASSCODE:",
            "One-time password (OATH) for `root': ",
            "Your OTP:",
            "Second Factor (optional): ",
        ] {
            assert!(is_one_time_code_prompt(code), "{code}");
        }

        for code in
            ["请输入验证码：", "动态口令: ", "动态密码:", "一次性密码：", "请输入令牌上的数字:"]
        {
            assert!(is_one_time_code_prompt(code), "{code}");
        }
        for password in [
            "Password: ",
            "root@codehost's password: ",
            "First Factor: ",
            "(current) UNIX password: ",
            "口令:",
            "",
        ] {
            assert!(!is_one_time_code_prompt(password), "{password}");
        }
    }
}
