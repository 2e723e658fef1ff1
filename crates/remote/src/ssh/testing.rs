//! What tests of logins share.

use std::fs;
use std::sync::{Arc, Mutex};

use tempfile::TempDir;

use super::SshOptions;
use super::prompt::{Asker, Prompt};
use crate::lock;

/// A home with these files, and options by which it is the system's directory too.
pub fn home(files: &[(&str, &str)]) -> (TempDir, SshOptions) {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir_all(home.path().join(".ssh/config.d")).unwrap();
    for (name, text) in files {
        fs::write(home.path().join(name), text).unwrap();
    }
    let options = SshOptions { home: Some(home.path().into()), system_dir: home.path().into(), ..SshOptions::default() };
    (home, options)
}

/// A public key of that type.
pub fn blob(kind: &str, body: u8) -> Vec<u8> {
    [&u32::try_from(kind.len()).unwrap().to_be_bytes()[..], kind.as_bytes(), &[body; 32]].concat()
}

/// The answers left, the last one first, and the questions so far.
pub struct Scripted(Mutex<Vec<&'static str>>, pub Mutex<Vec<String>>);

impl Prompt for Scripted {
    fn secret(&self, question: &str) -> Option<String> {
        lock(&self.1).push(question.to_owned());
        lock(&self.0).pop().map(str::to_owned)
    }
}

pub fn asker(answers: &[&'static str]) -> (Asker, Arc<Scripted>) {
    let prompt = Arc::new(Scripted(Mutex::new(answers.iter().rev().copied().collect()), Mutex::default()));
    (Asker::new(Arc::clone(&prompt) as Arc<dyn Prompt>), prompt)
}
