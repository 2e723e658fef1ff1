//! Helpers that the tests of the SSH modules share. Start with [`temp_home`].

use std::fs;
use std::sync::{Arc, Mutex};

use tempfile::TempDir;

use super::SshOptions;
use super::prompt::{SecretCache, SecretPrompt};
use crate::lock_ignoring_poison;

/// Creates a temporary home directory with these files, and options that use it as the system's ssh
/// directory too.
pub fn temp_home(files: &[(&str, &str)]) -> (TempDir, SshOptions) {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir_all(home.path().join(".ssh/config.d")).unwrap();
    for (name, text) in files {
        fs::write(home.path().join(name), text).unwrap();
    }
    let options = SshOptions {
        home: Some(home.path().into()),
        system_dir: home.path().into(),
        ..SshOptions::default()
    };
    (home, options)
}

/// Builds a public key blob of this type, whose body is 32 times `fill_byte`.
pub fn fake_public_key(key_type: &str, fill_byte: u8) -> Vec<u8> {
    [
        &u32::try_from(key_type.len()).unwrap().to_be_bytes()[..],
        key_type.as_bytes(),
        &[fill_byte; 32],
    ]
    .concat()
}

/// A prompt with prepared answers. It holds the remaining answers in reverse order, and the
/// questions so far.
pub struct ScriptedPrompt(Mutex<Vec<&'static str>>, pub Mutex<Vec<String>>);

impl SecretPrompt for ScriptedPrompt {
    fn read_secret(&self, question: &str) -> Option<String> {
        lock_ignoring_poison(&self.1).push(question.to_owned());
        lock_ignoring_poison(&self.0).pop().map(str::to_owned)
    }
}

/// Creates a secret cache whose operator gives these answers in order, and returns it with its
/// prompt.
pub fn scripted_secret_cache(answers: &[&'static str]) -> (SecretCache, Arc<ScriptedPrompt>) {
    let prompt = Arc::new(ScriptedPrompt(
        Mutex::new(answers.iter().rev().copied().collect()),
        Mutex::default(),
    ));
    (SecretCache::new(Arc::clone(&prompt) as Arc<dyn SecretPrompt>), prompt)
}
