//! What a server asks by keyboard-interactive (RFC 4256): for the password, and in its own words for what else it wants.

use std::time::{Duration, Instant};

use ssh2::KeyboardInteractivePrompt;

use super::prompt::{Asker, Search};

/// Answers to a server, through all its attempts.
pub(super) struct Dialog<'a> {
    asker: &'a Asker,
    node: &'a str,
    pub password: Search<'a>,
    /// The password was given in this attempt.
    pub told: bool,
    /// A person answered something else in this attempt.
    pub typed: bool,
    /// A person was waited for.
    pub waited: bool,
    /// A question that nobody answered.
    pub open: Option<String>,
}

impl<'a> Dialog<'a> {
    pub fn new(asker: &'a Asker, node: &'a str, password: Search<'a>) -> Self {
        Self { asker, node, password, told: false, typed: false, waited: false, open: None }
    }

    /// After a refusal: whether another attempt may do.
    pub fn goes_on(&mut self) -> bool {
        (self.told && self.password.another()) || self.typed
    }

    fn answer(&mut self, instructions: &str, question: &ssh2::Prompt) -> String {
        if !question.echo && !self.told && !wants_code(&question.text) {
            self.told = true;
            return self.password.secret().unwrap_or_default();
        }
        let words = format!("{instructions}\n{}", question.text);
        let words = words.trim().trim_end_matches(':').chars().map(|c| if c.is_control() && c != '\n' { '?' } else { c });
        let words: String = words.collect();
        let answer = self.asker.question(&format!("{} asks: {words}", self.node));
        match &answer {
            Some(_) => self.typed = true,
            None => self.open = Some(words),
        }
        answer.unwrap_or_default()
    }
}

impl KeyboardInteractivePrompt for Dialog<'_> {
    fn prompt<'b>(&mut self, _user: &str, instructions: &str, prompts: &[ssh2::Prompt<'b>]) -> Vec<String> {
        let begun = Instant::now();
        let answers = prompts.iter().map(|question| self.answer(instructions, question)).collect();
        self.waited |= begun.elapsed() >= Duration::from_secs(1);
        answers
    }
}

/// Whether a question is for something that is right only once. sshd puts other messages before it, in lines of their own.
fn wants_code(question: &str) -> bool {
    let last = question.trim().lines().last().unwrap_or_default().to_ascii_lowercase();
    let names_one = |word: &str| word.ends_with("code") || ["token", "otp", "pin", "yubikey", "response"].contains(&word);
    // In Chinese: verification code, "dynamic" password or code, one-time password, token.
    ["one-time", "second factor", "验证码", "动态", "一次性", "令牌"].iter().any(|words| last.contains(words))
        || last.split(|c: char| !c.is_ascii_alphanumeric()).any(names_one)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::asker;

    fn question(text: &'static str) -> ssh2::Prompt<'static> {
        ssh2::Prompt { text: text.into(), echo: false }
    }

    #[test]
    fn the_password_is_kept_and_a_code_is_asked_for_each_time() {
        let (asker, prompts) = asker(&["1", "2", "3", "4"]);
        let slot = asker.slot("password");
        for (node, code) in [("n1", "1"), ("n2", "3"), ("n2", "4")] {
            let mut dialog = Dialog::new(&asker, node, asker.search(&slot, "password", node, None));
            assert_eq!(dialog.prompt("root", "", &[question("\u{1b}Verification code: ")]), [code]);
            assert_eq!(dialog.prompt("root", "", &[question("Welcome, your code is needed\nPassword: ")]), ["2"]);
            dialog.password.right();
        }
        let asked = crate::lock(&prompts.1).clone();
        assert_eq!(asked, ["n1 asks: ?Verification code", "password", "n2 asks: ?Verification code", "n2 asks: ?Verification code"]);
    }

    #[test]
    fn codes_are_told_from_passwords() {
        for code in
            ["Verification code: ", "Enter PASSCODE:", "One-time password (OATH) for `root': ", "Your OTP:", "Second Factor (optional): "]
        {
            assert!(wants_code(code), "{code}");
        }
        for code in ["请输入验证码：", "动态口令: ", "动态密码:", "一次性密码：", "请输入令牌上的数字:"] {
            assert!(wants_code(code), "{code}");
        }
        for password in ["Password: ", "root@codehost's password: ", "First Factor: ", "(current) UNIX password: ", "口令:", ""] {
            assert!(!wants_code(password), "{password}");
        }
    }
}
