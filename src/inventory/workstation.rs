//! Reads inventory files and secrets on the operator's machine. It is the only part of `inventory`
//! that does I/O. Start with [`SecretResolver`] and [`read_inventory_file`].

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use remote::local;
use remote::shell::shell_quote;
use remote::threads;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use super::diagnostic::Diagnostic;
use super::encoding;
use super::rule::InputProblem;
use super::secret::Secret;
use super::source::SecretSource;
use crate::plural::format_count;

/// Longest time a `!command` may take.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a secret or of a command's output.
const MAX_SECRET_BYTES: u64 = 1 << 20;
/// The maximum size of an inventory file.
const MAX_INVENTORY_BYTES: u64 = 16 << 20;

/// Reads secrets from environment variables, files, commands and age ciphertext.
#[derive(Debug, Default)]
pub struct SecretResolver {
    pub age_identities: Vec<PathBuf>,
    /// Secret files that have not been written yet, with the secrets that they will hold.
    pub pending_secret_files: BTreeMap<PathBuf, Secret>,
}

impl SecretResolver {
    /// Returns the secret that `text` refers to in the given `source`. Relative paths start at
    /// `base`. The error is safe to display.
    pub fn resolve(
        &self,
        source: SecretSource,
        text: &str,
        base: &Path,
    ) -> Result<String, InputProblem> {
        match source {
            SecretSource::Plain => Ok(text.to_owned()),
            SecretSource::Env => read_env_secret(text),
            SecretSource::File => match self.pending_secret_files.get(&base.join(text)) {
                Some(secret) => Ok(secret.expose().to_owned()),
                None => read_file_secret(text, base),
            },
            SecretSource::Command => read_command_secret(text, base, COMMAND_TIMEOUT),
            SecretSource::Age => self.decrypt_age(text),
        }
    }

    /// Returns whether `path` is a regular file or a pending secret file.
    pub fn has_file(&self, path: &Path) -> bool {
        self.pending_secret_files.contains_key(path) || path.is_file()
    }

    /// Decrypts armoured age ciphertext with the configured identities.
    fn decrypt_age(&self, armoured: &str) -> Result<String, InputProblem> {
        if self.age_identities.is_empty() {
            return Err(InputProblem::new(
                "no age identity to decrypt it with",
                "give --age-identity FILE, or set MFSCTL_AGE_IDENTITY",
            ));
        }

        let mut identities: Vec<Box<dyn age::Identity>> = Vec::new();
        for path in &self.age_identities {
            let displayed = path.display();
            let file = read_identity_file(path)
                .and_then(|text| age::IdentityFile::from_buffer(text.as_bytes()))
                .map_err(|e| {
                    InputProblem::new(
                        format!("cannot read age identity {displayed}: {e}"),
                        "use an identity file created by age-keygen",
                    )
                })?;

            let file_identities = file.into_identities().map_err(|e| {
                InputProblem::new(
                    format!("age identity {displayed}: {e}"),
                    "use an identity file created by age-keygen",
                )
            })?;
            identities.extend(file_identities.into_iter().map(|i| i as Box<dyn age::Identity>));
        }

        let to_problem = |e: age::DecryptError| match e {
            age::DecryptError::NoMatchingKeys => InputProblem::new(
                "none of the age identities can decrypt it",
                "encrypt it again for one of them: age -a -r RECIPIENT",
            ),
            other => InputProblem::new(
                format!("not an age-encrypted text: {other}"),
                "paste the output of age -a under `!age |`",
            ),
        };

        let decryptor = age::Decryptor::new_buffered(age::armor::ArmoredReader::new(
            armoured.trim().as_bytes(),
        ))
        .map_err(to_problem)?;
        let reader = decryptor.decrypt(identities.iter().map(AsRef::as_ref)).map_err(to_problem)?;
        read_secret_stream(reader, "the age-encrypted text")
    }

    /// Encrypts `secret` for the same recipients as the ciphertext `armoured`. The recipients can
    /// only be derived from their identities, so this fails unless all of those are configured.
    pub fn encrypt_for_same_recipients(
        &self,
        armoured: &str,
        secret: &str,
    ) -> Result<String, InputProblem> {
        let unable = |reason: String| {
            let fix = "encrypt a new secret yourself: `age -a -r RECIPIENT`, with one -r for each \
                       key, and write it into the inventory";
            InputProblem::new(reason, fix)
        };
        let mut header = Vec::new();
        let read = age::armor::ArmoredReader::new(armoured.trim().as_bytes())
            .take(MAX_SECRET_BYTES)
            .read_to_end(&mut header);
        read.map_err(|e| unable(format!("not an age-encrypted text: {e}")))?;

        let lines =
            header.split(|byte| *byte == b'\n').take_while(|line| !line.starts_with(b"---"));
        // age adds a "grease" stanza that belongs to no recipient.
        let readers = lines
            .filter(|line| {
                line.starts_with(b"-> ") && !String::from_utf8_lossy(line).contains("-grease")
            })
            .count();

        // The files may also contain old or unrelated keys, and one key may be in two files.
        let mut keys = BTreeSet::new();
        for path in &self.age_identities {
            let text = read_identity_file(path).map_err(|e| unable(e.to_string()))?;
            keys.extend(text.lines().map(str::to_owned));
        }
        let recipients: Vec<AgeRecipient> =
            keys.iter().filter_map(|key| recipient_if_reader(key, armoured)).collect();

        if readers != recipients.len() {
            let given = recipients.len();
            return Err(unable(format!(
                "the old secret is encrypted for {}, but the given identities include \
                 {given} of them",
                format_count(readers, "key")
            )));
        }
        encrypt_armoured(&recipients, secret).map_err(unable)
    }
}

/// The public key of an age identity, of any type.
type AgeRecipient = Box<dyn age::Recipient + Send>;

/// Returns the public key for a line of an identity file, if that line is a key that can decrypt
/// the armoured ciphertext.
fn recipient_if_reader(line: &str, armoured: &str) -> Option<AgeRecipient> {
    let file = age::IdentityFile::from_buffer(line.as_bytes()).ok()?;
    let recipient = file.to_recipients().ok()?.pop()?;
    let identity = file.into_identities().ok()?.pop()?;

    can_decrypt(identity.as_ref(), armoured).then_some(recipient)
}

/// Returns whether `identity` can decrypt the armoured ciphertext.
fn can_decrypt(identity: &dyn age::Identity, armoured: &str) -> bool {
    let decryptor =
        age::Decryptor::new_buffered(age::armor::ArmoredReader::new(armoured.trim().as_bytes()));
    decryptor.is_ok_and(|decryptor| decryptor.decrypt(std::iter::once(identity)).is_ok())
}

/// Encrypts a secret for the given recipients as armoured age ciphertext.
fn encrypt_armoured(recipients: &[AgeRecipient], secret: &str) -> Result<String, String> {
    let encryptor = age::Encryptor::with_recipients(
        recipients.iter().map(|r| r.as_ref() as &dyn age::Recipient),
    )
    .map_err(|e| e.to_string())?;
    let armour = age::armor::ArmoredWriter::wrap_output(Vec::new(), age::armor::Format::AsciiArmor)
        .map_err(|e| e.to_string())?;
    let mut writer = encryptor.wrap_output(armour).map_err(|e| e.to_string())?;
    writer.write_all(secret.as_bytes()).map_err(|e| e.to_string())?;
    let bytes =
        writer.finish().and_then(age::armor::ArmoredWriter::finish).map_err(|e| e.to_string())?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads a file of age identities and removes what editors add, because age rejects a byte-order
/// mark and trailing whitespace.
fn read_identity_file(path: &Path) -> std::io::Result<String> {
    let text = read_secret_stream(std::fs::File::open(path)?, "the file")
        .map_err(|problem| std::io::Error::other(problem.message))?;
    Ok(text.lines().map(|line| format!("{}\n", line.trim())).collect())
}

/// Reads a secret from the environment variable `name`.
fn read_env_secret(name: &str) -> Result<String, InputProblem> {
    let is_valid_name =
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_valid_name {
        return Err(InputProblem::new(
            "!env needs the name of an environment variable",
            "write !env MFS_AUTH",
        ));
    }

    let text = std::env::var_os(name).ok_or_else(|| {
        let fix = format!(
            "run `read -rs {name}; export {name}` and type the value, which keeps it out of the \
             shell's history"
        );
        InputProblem::new(format!("environment variable {name} is not set"), fix)
    })?;
    text.into_string().map_err(|_| {
        InputProblem::new(
            format!("environment variable {name} is not UTF-8"),
            "export it again as UTF-8",
        )
    })
}

/// Reads a secret from the file at `path`, relative to `base`, and removes one trailing line break.
fn read_file_secret(path: &str, base: &Path) -> Result<String, InputProblem> {
    if path.is_empty() {
        return Err(InputProblem::new("!file needs a path", "write !file secrets/auth"));
    }
    let path = base.join(path);
    let displayed = path.display();
    let file = open_regular_file(&path).map_err(|e| {
        InputProblem::new(
            format!("cannot read {displayed}: {e}"),
            "name a file; the path is relative to the inventory's directory",
        )
    })?;
    read_secret_stream(file, &displayed.to_string())
}

/// Opens a regular file, or a descriptor that the shell has already opened (`<(…)`, `/dev/stdin`).
/// Other special files are rejected, because a named pipe would block its reader forever.
fn open_regular_file(path: &Path) -> std::io::Result<std::fs::File> {
    let is_descriptor = ["/dev", "/proc/self/fd"].iter().any(|dir| path.starts_with(dir));
    let kind = std::fs::metadata(path)?.file_type();
    match is_descriptor || kind.is_file() {
        true => std::fs::File::open(path),
        false => Err(std::io::Error::other(if kind.is_dir() {
            "it is a directory"
        } else {
            "it is not a regular file"
        })),
    }
}

/// Reads a secret of limited size from `input` and removes one trailing line break. `origin` names
/// the source in errors.
fn read_secret_stream(input: impl Read, origin: &str) -> Result<String, InputProblem> {
    let mut bytes = Vec::new();
    input.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes).map_err(|e| {
        InputProblem::new(
            format!("cannot read {origin}: {e}"),
            "check that it can be read to its end",
        )
    })?;
    if bytes.len() as u64 > MAX_SECRET_BYTES {
        return Err(InputProblem::new(
            format!("{origin} is too large for a secret"),
            "name a file, or a command, that gives the secret alone",
        ));
    }
    decode_secret(bytes, origin)
}

/// Decodes a secret and removes one trailing line break. `origin` names the source in errors.
fn decode_secret(bytes: Vec<u8>, origin: &str) -> Result<String, InputProblem> {
    let text = encoding::decode_text(bytes).map_err(|_| {
        InputProblem::new(format!("{origin} is not UTF-8 text"), "a secret is one line of text")
    })?;
    Ok(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(&text).to_owned())
}

/// Splits a line into words at whitespace. Quotes protect whitespace, and no other character is
/// special. Returns `None` for an unclosed quote or an empty line.
pub fn split_command_line(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    for c in line.chars() {
        match quote {
            Some(q) if c == q => quote = None,
            None if c == '"' || c == '\'' => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            None if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }

    words.extend(word);
    (quote.is_none() && !words.is_empty()).then_some(words)
}

/// Runs a command line without a shell in the directory `base`, and returns its standard output as
/// the secret. Errors may include its standard error, but never its standard output.
fn read_command_secret(line: &str, base: &Path, timeout: Duration) -> Result<String, InputProblem> {
    let syntax_problem = || {
        InputProblem::new(
            "!command needs a command line with balanced quotes",
            "write !command \"pass show mfs/auth\"",
        )
    };
    let argv = split_command_line(line).ok_or_else(syntax_problem)?;
    let (program, arguments) = argv.split_first().ok_or_else(syntax_problem)?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    if !base.as_os_str().is_empty() {
        command.current_dir(base);
    }

    let mut child = command.spawn().map_err(|e| {
        InputProblem::new(
            format!("cannot run {program}: {e}"),
            "the command runs without a shell: no pipes, no variables",
        )
    })?;
    let ended = Arc::new(AtomicBool::new(false));
    let stdout = child.stdout.take().map(|pipe| drain_pipe(pipe, &ended));
    let stderr = child.stderr.take().map(|pipe| drain_pipe(pipe, &ended));
    let end = Instant::now() + timeout;
    let status = local::wait_for_exit(&mut child, end);

    if status.is_none() {
        let _ = child.kill();
        let _ = child.wait();
    }

    ended.store(true, Ordering::Release);
    // A child of the command may keep writing, so never wait for that beyond the deadline.
    let collect = |pipe: Option<Receiver<Vec<u8>>>| {
        let left = end.saturating_duration_since(Instant::now()).max(Duration::from_secs(1));
        pipe.and_then(|p| p.recv_timeout(left).ok())
    };
    let stderr_note = String::from_utf8_lossy(&collect(stderr).unwrap_or_default())
        .trim()
        .chars()
        .take(500)
        .collect::<String>();
    let stderr_note = if stderr_note.is_empty() {
        "it printed nothing on stderr".to_owned()
    } else {
        format!("it printed: {stderr_note}")
    };

    match (status, collect(stdout)) {
        (None, _) => Err(InputProblem::new(
            format!("{program} timed out after {} s", timeout.as_secs()),
            stderr_note,
        )),
        // Too much output closes the pipe, which may be why the command has failed.
        (Some(status), Some(bytes))
            if status.success() || bytes.len() as u64 > MAX_SECRET_BYTES =>
        {
            read_secret_stream(bytes.as_slice(), &format!("the output of {program}"))
        }
        (Some(status), _) if !status.success() => {
            Err(InputProblem::new(format!("{program} failed ({status})"), stderr_note))
        }
        (Some(_), _) => Err(InputProblem::new(
            format!("{program} exited, but a process that it started is still writing"),
            stderr_note,
        )),
    }
}

/// Reads a pipe on a new thread and delivers its content through the returned channel. Reading
/// stops at the end of the pipe, or when it is empty after the command has `ended`, because a child
/// of the command may hold it open forever.
fn drain_pipe(
    mut pipe: impl Read + AsFd + Send + 'static,
    ended: &Arc<AtomicBool>,
) -> Receiver<Vec<u8>> {
    const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };
    let (sender, receiver) = channel();
    let ended = Arc::clone(ended);
    threads::spawn(move || {
        let mut bytes = Vec::new();
        let mut buffer = [0; 4096];
        while bytes.len() as u64 <= MAX_SECRET_BYTES {
            // The flag is read before polling, because everything that the command wrote is in the
            // pipe by then.
            let is_last = ended.load(Ordering::Acquire);
            match poll(&mut [PollFd::new(&pipe, PollFlags::IN)], Some(&POLL_INTERVAL)) {
                Ok(0) if is_last => break,
                Ok(0) | Err(Errno::INTR) => continue,
                Ok(_) => {}
                Err(_) => break,
            }
            match pipe.read(&mut buffer) {
                Ok(0) | Err(_) => break,
                Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            }
        }
        let _ = sender.send(bytes);
    });
    receiver
}

/// Reads an inventory file as text. The path `-` stands for standard input.
///
/// # Errors
/// The file cannot be read, is too large or is not text. In the last case, the diagnostic has the
/// position of the first invalid byte.
pub fn read_inventory_file(path: &Path) -> Result<String, Box<Diagnostic>> {
    let name = path.display().to_string();
    if path == Path::new(STDIN) {
        return read_stdin_once().and_then(|bytes| decode_inventory(&name, bytes));
    }
    let file = open_regular_file(path).map_err(|e| {
        let hint = match e.kind() {
            std::io::ErrorKind::NotFound => {
                "name it with -i FILE, or write one with `mfsctl inventory init`"
            }
            std::io::ErrorKind::Other => "name a file with -i FILE",
            _ => "check its owner and permissions",
        };
        file_diagnostic(&name, format!("cannot read the inventory: {e}"), hint)
    })?;
    decode_inventory(&name, read_inventory_bytes(&name, file, "check that it is a file")?)
}

/// The file name that stands for standard input.
pub const STDIN: &str = "-";

/// Reads standard input to its end. The content is cached, so that loading the inventory again
/// gives the same result.
fn read_stdin_once() -> Result<Vec<u8>, Box<Diagnostic>> {
    static CACHED_STDIN: Mutex<Option<Vec<u8>>> = Mutex::new(None);
    let mut cached = CACHED_STDIN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = &*cached {
        return Ok(bytes.clone());
    }
    let content = read_inventory_bytes(
        STDIN,
        std::io::stdin().lock(),
        "redirect a file into it: mfsctl -i - … < inventory.yaml",
    )?;
    Ok(cached.insert(content).clone())
}

/// Reads all of `input`, and fails if it is too large to be an inventory. `hint` accompanies a read
/// error.
fn read_inventory_bytes(
    name: &str,
    input: impl Read,
    hint: &str,
) -> Result<Vec<u8>, Box<Diagnostic>> {
    let mut bytes = Vec::new();
    input
        .take(MAX_INVENTORY_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| file_diagnostic(name, format!("cannot read the inventory: {e}"), hint))?;
    if bytes.len() as u64 > MAX_INVENTORY_BYTES {
        return Err(file_diagnostic(
            name,
            "larger than 16 MiB".to_owned(),
            "this is not an inventory",
        ));
    }
    Ok(bytes)
}

/// Builds an error that concerns a whole file rather than a position in it.
fn file_diagnostic(name: &str, message: String, hint: &str) -> Box<Diagnostic> {
    Box::new(Diagnostic {
        file: name.to_owned(),
        line: 0,
        column: 0,
        message,
        hint: Some(hint.to_owned()),
        warning: false,
        is_syntax_error: false,
    })
}

/// Decodes the bytes of an inventory. If that fails, the diagnostic explains how to convert the
/// file.
fn decode_inventory(name: &str, bytes: Vec<u8>) -> Result<String, Box<Diagnostic>> {
    encoding::decode_text(bytes).map_err(|error| {
        let hint = match error.likely_encoding {
            Some(encoding) => {
                let convert = format!(
                    "iconv -f {encoding} -t UTF-8 {} > inventory-utf8.yaml",
                    shell_quote(name)
                );
                format!("save the file as UTF-8, or convert it: {convert}")
            }
            None => "save it as plain text: Word documents, Excel files and archives cannot be \
                     read"
                .to_owned(),
        };

        Box::new(Diagnostic {
            line: error.line,
            column: error.column,
            ..*file_diagnostic(name, error.to_string(), &hint)
        })
    })
}

/// Returns whether the file's group or other users may read it.
pub fn is_readable_by_others(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    std::fs::metadata(path).is_ok_and(|m| m.permissions().mode() & 0o044 != 0)
}

#[cfg(test)]
mod tests {
    use age::secrecy::{ExposeSecret, SecretString};

    use super::*;

    #[test]
    #[expect(deprecated, reason = "age-keygen creates X25519 keys by default")]
    fn reencryption_covers_all_x25519_recipients_or_fails() {
        assert_reencryption_covers_all_recipients_or_fails(|| {
            let identity = age::x25519::Identity::generate();
            (identity.to_string(), Box::new(identity.to_public()))
        });
    }

    #[test]
    fn reencryption_covers_all_post_quantum_recipients_or_fails() {
        assert_reencryption_covers_all_recipients_or_fails(|| {
            let identity = age::pq::Identity::generate();
            (identity.to_string(), Box::new(identity.to_public()))
        });
    }

    fn assert_reencryption_covers_all_recipients_or_fails(
        generate_key_pair: fn() -> (SecretString, AgeRecipient),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let [mine, colleague, _] = ["mine", "colleague", "earlier"].map(|name| {
            let (identity, recipient) = generate_key_pair();
            std::fs::write(dir.path().join(name), identity.expose_secret()).unwrap();
            recipient
        });
        let given = |names: &[&str]| {
            let age_identities = names.iter().map(|name| dir.path().join(name)).collect();
            SecretResolver { age_identities, ..SecretResolver::default() }
        };
        let old = encrypt_armoured(&[mine, colleague], "old").unwrap();

        for names in [["mine", "earlier"], ["mine", "mine"]] {
            let refused = given(&names).encrypt_for_same_recipients(&old, "new").unwrap_err();
            assert_eq!(
                refused.message,
                "the old secret is encrypted for 2 keys, but the given identities include 1 of them"
            );
        }

        let new = given(&["earlier", "mine", "colleague"])
            .encrypt_for_same_recipients(&old, "new")
            .unwrap();
        for (name, reads) in [("mine", true), ("colleague", true), ("earlier", false)] {
            let read = given(&[name]).resolve(SecretSource::Age, &new, Path::new(""));
            assert_eq!(read.is_ok_and(|secret| secret == "new"), reads, "{name}");
        }
    }

    #[test]
    fn quotes_protect_whitespace_in_command_lines() {
        assert_eq!(
            split_command_line("pass show 'a b' \"\"").unwrap(),
            ["pass", "show", "a b", ""]
        );
        assert_eq!(split_command_line("  "), None);
        assert_eq!(split_command_line("a 'b"), None);
    }

    #[test]
    fn command_secrets_handle_failures_and_timeouts() {
        let run =
            |line: &str, ms| read_command_secret(line, Path::new(""), Duration::from_millis(ms));
        assert_eq!(run("printf 's3cret\\n'", 30_000).unwrap(), "s3cret");
        let failed = run("sh -c 'echo s3cret; echo locked >&2; exit 3'", 30_000).unwrap_err();
        assert!(
            failed.fix.contains("locked") && !format!("{failed:?}").contains("s3cret"),
            "{failed:?}"
        );

        let started = Instant::now();
        assert!(
            run("sh -c 'echo s3cret; sleep 20 & sleep 20'", 300)
                .unwrap_err()
                .message
                .contains("timed out after")
        );
        assert!(started.elapsed() < Duration::from_secs(10));

        let started = Instant::now();
        assert_eq!(
            run("sh -c 'sleep 20 & echo s3cret'", 30_000).unwrap(),
            "s3cret",
            "what it started holds its output open"
        );
        assert!(started.elapsed() < Duration::from_secs(10));
        assert!(run("/no/such/program", 300).unwrap_err().message.contains("cannot run"));
        assert_eq!(run("echo $HOME", 30_000).unwrap(), "$HOME");
    }

    #[test]
    fn oversized_output_of_a_command_is_an_error() {
        let print = |bytes: u64| {
            read_command_secret(
                &format!("sh -c 'yes abc | head -c {bytes}'"),
                Path::new(""),
                COMMAND_TIMEOUT,
            )
            .map(|text| text.len() as u64)
        };
        assert_eq!(
            print(MAX_SECRET_BYTES).unwrap(),
            MAX_SECRET_BYTES - 1,
            "without its last line break"
        );

        for bytes in [MAX_SECRET_BYTES + 1, 4 * MAX_SECRET_BYTES] {
            assert_eq!(
                print(bytes).unwrap_err().message,
                "the output of sh is too large for a secret"
            );
        }
    }

    #[test]
    fn named_pipes_and_directories_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        std::os::unix::fs::symlink(&pipe, dir.path().join("link")).unwrap();
        assert!(
            read_inventory_file(&pipe)
                .unwrap_err()
                .to_string()
                .ends_with("not a regular file\n  hint: name a file with -i FILE")
        );

        for (name, expected) in [
            ("pipe", "not a regular file"),
            ("link", "not a regular file"),
            (".", "is a directory"),
        ] {
            let failed = read_file_secret(name, dir.path()).unwrap_err();
            assert!(
                failed.message.contains(expected) && failed.fix.contains("name a file"),
                "{failed:?}"
            );
        }
    }

    #[test]
    fn files_lose_one_line_break() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("auth"), "s3cret \r\n").unwrap();
        std::fs::write(dir.path().join("binary"), [0xff, 0x41]).unwrap();
        assert_eq!(read_file_secret("auth", dir.path()).unwrap(), "s3cret ");
        assert!(read_file_secret("none", dir.path()).unwrap_err().message.contains("cannot read"));
        assert!(read_file_secret("binary", dir.path()).unwrap_err().message.contains("UTF-8"));
        assert!(read_file_secret("", dir.path()).is_err());
    }

    #[test]
    fn env_secrets_need_a_valid_and_set_variable() {
        assert!(
            read_env_secret("MFSCTL_NO_SUCH_VARIABLE").unwrap_err().message.contains("is not set")
        );
        assert!(read_env_secret("A B").is_err());
        assert!(read_env_secret("PATH").is_ok());
    }
}
