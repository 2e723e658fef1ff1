//! Reads files and secrets from the operator's machine: the only part of this module that touches it.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use super::diagnostic::Diagnostic;
use super::encoding;
use super::rule::Fault;
use super::secret::Secret;
use super::source::Reference;
use crate::remote::local;
use crate::remote::shell::quote;

/// Longest time a `!command` may take.
const COMMAND_DEADLINE: Duration = Duration::from_secs(30);
/// Longest secret or message read from anywhere.
const MAX_BYTES: u64 = 1 << 20;
/// Largest inventory read.
const MAX_FILE: u64 = 16 << 20;

/// Reads secrets from environment, files, commands and age.
#[derive(Debug, Default)]
pub struct Workstation {
    pub age_identities: Vec<PathBuf>,
    /// Files that are not written yet, with the secrets that they will hold.
    pub unwritten: BTreeMap<PathBuf, Secret>,
}

impl Workstation {
    /// Gives a secret's text. Relative paths start at `base`; the fault is safe to show.
    pub fn read(&self, reference: Reference, text: &str, base: &Path) -> Result<String, Fault> {
        match reference {
            Reference::Plain => Ok(text.to_owned()),
            Reference::Env => env(text),
            Reference::File => match self.unwritten.get(&base.join(text)) {
                Some(secret) => Ok(secret.expose().to_owned()),
                None => file(text, base),
            },
            Reference::Command => command(text, base, COMMAND_DEADLINE),
            Reference::Age => self.age(text),
        }
    }

    /// Whether a secret could be read from there.
    pub fn has_file(&self, path: &Path) -> bool {
        self.unwritten.contains_key(path) || path.is_file()
    }

    fn age(&self, armoured: &str) -> Result<String, Fault> {
        if self.age_identities.is_empty() {
            return Err(Fault::new("no age identity to decrypt it with", "give --age-identity FILE, or set MFSCTL_AGE_IDENTITY"));
        }
        let mut identities: Vec<Box<dyn age::Identity>> = Vec::new();
        for path in &self.age_identities {
            let show = path.display();
            let file = identities_in(path)
                .and_then(|text| age::IdentityFile::from_buffer(text.as_bytes()))
                .map_err(|e| Fault::new(format!("cannot read age identity {show}: {e}"), "it is a file made by age-keygen"))?;
            let found =
                file.into_identities().map_err(|e| Fault::new(format!("age identity {show}: {e}"), "it is a file made by age-keygen"))?;
            identities.extend(found.into_iter().map(|i| i as Box<dyn age::Identity>));
        }
        let wrong = |e: age::DecryptError| match e {
            age::DecryptError::NoMatchingKeys => {
                Fault::new("none of the age identities can decrypt it", "encrypt it again for one of them: age -a -r RECIPIENT")
            }
            other => Fault::new(format!("not an age-encrypted text: {other}"), "paste the output of age -a under `!age |`"),
        };
        let decryptor = age::Decryptor::new_buffered(age::armor::ArmoredReader::new(armoured.trim().as_bytes())).map_err(wrong)?;
        let reader = decryptor.decrypt(identities.iter().map(AsRef::as_ref)).map_err(wrong)?;
        secret_text(reader, "the age-encrypted text")
    }

    /// Encrypts a secret for the same people as an armoured text: they are known only where each of their identities is given.
    pub fn encrypt_like(&self, armoured: &str, secret: &str) -> Result<String, Fault> {
        let unable = |why: String| {
            let fix = "encrypt a new secret yourself: `age -a -r RECIPIENT`, with one -r for each key, and write it into the inventory";
            Fault::new(why, fix)
        };
        let mut header = Vec::new();
        let read = age::armor::ArmoredReader::new(armoured.trim().as_bytes()).take(MAX_BYTES).read_to_end(&mut header);
        read.map_err(|e| unable(format!("not an age-encrypted text: {e}")))?;
        let lines = header.split(|byte| *byte == b'\n').take_while(|line| !line.starts_with(b"---"));
        // age adds a line for nobody.
        let readers = lines.filter(|line| line.starts_with(b"-> ") && !String::from_utf8_lossy(line).contains("-grease")).count();
        let mut recipients: Vec<age::x25519::Recipient> = Vec::new();
        for path in &self.age_identities {
            let text = identities_in(path).map_err(|e| unable(e.to_string()))?;
            // An earlier key, or one for other texts, may stand beside those that count; and one key in two files.
            for identity in text.lines().filter_map(|line| line.parse::<age::x25519::Identity>().ok()) {
                let recipient = identity.to_public();
                if can_read(&identity, armoured) && !recipients.contains(&recipient) {
                    recipients.push(recipient);
                }
            }
        }
        if readers != recipients.len() {
            let given = recipients.len();
            return Err(unable(format!("{readers} keys can read the old text, and the identities given have {given} of them")));
        }
        encrypted(&recipients, secret).map_err(unable)
    }
}

fn can_read(identity: &dyn age::Identity, armoured: &str) -> bool {
    let decryptor = age::Decryptor::new_buffered(age::armor::ArmoredReader::new(armoured.trim().as_bytes()));
    decryptor.is_ok_and(|decryptor| decryptor.decrypt(std::iter::once(identity)).is_ok())
}

/// A secret as an armoured text that these can read.
fn encrypted(recipients: &[age::x25519::Recipient], secret: &str) -> Result<String, String> {
    let encryptor = age::Encryptor::with_recipients(recipients.iter().map(|r| r as &dyn age::Recipient)).map_err(|e| e.to_string())?;
    let armour = age::armor::ArmoredWriter::wrap_output(Vec::new(), age::armor::Format::AsciiArmor).map_err(|e| e.to_string())?;
    let mut writer = encryptor.wrap_output(armour).map_err(|e| e.to_string())?;
    writer.write_all(secret.as_bytes()).map_err(|e| e.to_string())?;
    let bytes = writer.finish().and_then(age::armor::ArmoredWriter::finish).map_err(|e| e.to_string())?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The text of a file with age identities, without what editors add: age refuses a byte-order mark, and a blank at the end of a line.
fn identities_in(path: &Path) -> std::io::Result<String> {
    let text = encoding::decode(std::fs::read(path)?).map_err(|e| std::io::Error::other(e.to_string()))?;
    Ok(text.lines().map(|line| format!("{}\n", line.trim())).collect())
}

fn env(name: &str) -> Result<String, Fault> {
    let fine = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !fine {
        return Err(Fault::new("!env needs the name of an environment variable", "write !env MFS_AUTH"));
    }
    let text = std::env::var_os(name).ok_or_else(|| {
        let fix = format!("run `read -rs {name}; export {name}` and type it: so it does not stay in the shell's history");
        Fault::new(format!("environment variable {name} is not set"), fix)
    })?;
    text.into_string().map_err(|_| Fault::new(format!("environment variable {name} is not UTF-8"), "export it again as UTF-8"))
}

fn file(path: &str, base: &Path) -> Result<String, Fault> {
    if path.is_empty() {
        return Err(Fault::new("!file needs a path", "write !file secrets/auth"));
    }
    let path = base.join(path);
    let show = path.display();
    let open = open(&path)
        .map_err(|e| Fault::new(format!("cannot read {show}: {e}"), "name a file; the path starts at the inventory's directory"))?;
    secret_text(open, &show.to_string())
}

/// Opens what can be read to its end. A named pipe would keep its reader waiting for ever; one that the shell has opened
/// already (`<(…)`, /dev/stdin) does not.
fn open(path: &Path) -> std::io::Result<std::fs::File> {
    let given = ["/dev", "/proc/self/fd"].iter().any(|dir| path.starts_with(dir));
    let kind = std::fs::metadata(path)?.file_type();
    match given || kind.is_file() {
        true => std::fs::File::open(path),
        false => Err(std::io::Error::other(if kind.is_dir() { "it is a directory" } else { "it is not a regular file" })),
    }
}

/// Reads a secret to its end and takes one line break off.
fn secret_text(from: impl Read, place: &str) -> Result<String, Fault> {
    let mut bytes = Vec::new();
    from.take(MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| Fault::new(format!("cannot read {place}: {e}"), "check that it can be read to its end"))?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(Fault::new(
            format!("{place} is larger than a secret can be"),
            "name a file, or a command, that gives the secret alone",
        ));
    }
    text_of(bytes, place)
}

fn text_of(bytes: Vec<u8>, place: &str) -> Result<String, Fault> {
    let text = encoding::decode(bytes).map_err(|_| Fault::new(format!("{place} is not UTF-8 text"), "a secret is one line of text"))?;
    Ok(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(&text).to_owned())
}

/// Parts a line into words at blanks; quotes keep blanks, nothing else is special.
pub fn words(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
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

/// Runs a command without a shell, in the inventory's directory. Its stderr may be shown, its stdout never is.
fn command(line: &str, base: &Path, deadline: Duration) -> Result<String, Fault> {
    let wrong = || Fault::new("!command needs words with quotes that close", "write !command \"pass show mfs/auth\"");
    let argv = words(line).ok_or_else(wrong)?;
    let (program, arguments) = argv.split_first().ok_or_else(wrong)?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    if !base.as_os_str().is_empty() {
        command.current_dir(base);
    }
    let mut child = command
        .spawn()
        .map_err(|e| Fault::new(format!("cannot run {program}: {e}"), "the words are run without a shell: no pipes, no variables"))?;
    let ended = Arc::new(AtomicBool::new(false));
    let stdout = child.stdout.take().map(|pipe| drain(pipe, &ended));
    let stderr = child.stderr.take().map(|pipe| drain(pipe, &ended));
    let end = Instant::now() + deadline;
    let status = local::ended(&mut child, end);
    if status.is_none() {
        let _ = child.kill();
        let _ = child.wait();
    }
    ended.store(true, Ordering::Release);
    // What it started may go on writing: never wait for that past the deadline.
    let collect = |pipe: Option<Receiver<Vec<u8>>>| {
        let left = end.saturating_duration_since(Instant::now()).max(Duration::from_secs(1));
        pipe.and_then(|p| p.recv_timeout(left).ok())
    };
    let said = String::from_utf8_lossy(&collect(stderr).unwrap_or_default()).trim().chars().take(500).collect::<String>();
    let said = if said.is_empty() { "it printed nothing on stderr".to_owned() } else { format!("it printed: {said}") };
    match (status, collect(stdout)) {
        (None, _) => Err(Fault::new(format!("{program} did not end within {} s", deadline.as_secs()), said)),
        // Too much output closes the pipe, which may be why the command has failed.
        (Some(status), Some(bytes)) if status.success() || bytes.len() as u64 > MAX_BYTES => {
            secret_text(bytes.as_slice(), &format!("the output of {program}"))
        }
        (Some(status), _) if !status.success() => Err(Fault::new(format!("{program} failed ({status})"), said)),
        (Some(_), _) => Err(Fault::new(format!("{program} ended, but what it started goes on writing"), said)),
    }
}

/// Reads a pipe to its end, or until it is empty once the command itself has `ended`: what that started may hold the pipe open for ever.
fn drain(mut pipe: impl Read + AsFd + Send + 'static, ended: &Arc<AtomicBool>) -> Receiver<Vec<u8>> {
    const LOOK: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };
    let (sender, receiver) = channel();
    let ended = Arc::clone(ended);
    std::thread::spawn(move || {
        let (mut bytes, mut buffer) = (Vec::new(), [0; 4096]);
        while bytes.len() as u64 <= MAX_BYTES {
            // Asked before the look: all that the command wrote is in the pipe by then.
            let is_last = ended.load(Ordering::Acquire);
            match poll(&mut [PollFd::new(&pipe, PollFlags::IN)], Some(&LOOK)) {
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

/// Reads an inventory file as text.
///
/// # Errors
/// When it cannot be read or is no text (with the place of the first wrong byte).
pub fn read_text(path: &Path) -> Result<String, Box<Diagnostic>> {
    let name = path.display().to_string();
    if path == Path::new(STDIN) {
        return standard_input().and_then(|bytes| text(&name, bytes));
    }
    let file = open(path).map_err(|e| {
        let hint = match e.kind() {
            std::io::ErrorKind::NotFound => "name it with -i FILE, or write one with `mfsctl inventory init`",
            std::io::ErrorKind::Other => "name a file with -i FILE",
            _ => "check its owner and permissions",
        };
        whole(&name, format!("cannot read the inventory: {e}"), hint)
    })?;
    text(&name, bytes(&name, file, "check that it is a file")?)
}

/// The name of standard input where a file is named.
pub const STDIN: &str = "-";

/// Standard input to its end. It can be read once; whoever loads the inventory again gets the same.
fn standard_input() -> Result<Vec<u8>, Box<Diagnostic>> {
    static READ: Mutex<Option<Vec<u8>>> = Mutex::new(None);
    let mut read = READ.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = &*read {
        return Ok(bytes.clone());
    }
    let fed = bytes(STDIN, std::io::stdin().lock(), "redirect a file into it: mfsctl -i - … < inventory.yaml")?;
    Ok(read.insert(fed).clone())
}

/// All of an inventory, unless it is too large to be one.
fn bytes(name: &str, from: impl Read, hint: &str) -> Result<Vec<u8>, Box<Diagnostic>> {
    let mut bytes = Vec::new();
    from.take(MAX_FILE + 1).read_to_end(&mut bytes).map_err(|e| whole(name, format!("cannot read the inventory: {e}"), hint))?;
    if bytes.len() as u64 > MAX_FILE {
        return Err(whole(name, "larger than 16 MiB".to_owned(), "this is not an inventory"));
    }
    Ok(bytes)
}

/// What is wrong with a file as a whole.
fn whole(name: &str, message: String, hint: &str) -> Box<Diagnostic> {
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

fn text(name: &str, bytes: Vec<u8>) -> Result<String, Box<Diagnostic>> {
    encoding::decode(bytes).map_err(|broken| {
        let hint = match broken.probably {
            Some(encoding) => {
                let convert = format!("iconv -f {encoding} -t UTF-8 {} > inventory-utf8.yaml", quote(name));
                format!("save the file as UTF-8, or convert it: {convert}")
            }
            None => "save it as plain text: documents of Word or Excel and archives cannot be read".to_owned(),
        };
        Box::new(Diagnostic { line: broken.line, column: broken.column, ..*whole(name, broken.to_string(), &hint) })
    })
}

/// Whether group or others may read a file.
pub fn others_can_read(path: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    std::fs::metadata(path).is_ok_and(|m| m.permissions().mode() & 0o044 != 0)
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret;

    use super::*;

    #[test]
    fn a_text_is_encrypted_again_for_all_who_could_read_it_or_not_at_all() {
        let dir = tempfile::tempdir().unwrap();
        let [mine, colleague, _] = ["mine", "colleague", "earlier"].map(|name| {
            let identity = age::x25519::Identity::generate();
            std::fs::write(dir.path().join(name), identity.to_string().expose_secret()).unwrap();
            identity.to_public()
        });
        let given = |names: &[&str]| {
            let age_identities = names.iter().map(|name| dir.path().join(name)).collect();
            Workstation { age_identities, ..Workstation::default() }
        };
        let old = encrypted(&[mine, colleague], "old").unwrap();
        for names in [["mine", "earlier"], ["mine", "mine"]] {
            let refused = given(&names).encrypt_like(&old, "new").unwrap_err();
            assert_eq!(refused.found, "2 keys can read the old text, and the identities given have 1 of them");
        }
        let new = given(&["earlier", "mine", "colleague"]).encrypt_like(&old, "new").unwrap();
        for (name, reads) in [("mine", true), ("colleague", true), ("earlier", false)] {
            let read = given(&[name]).read(Reference::Age, &new, Path::new(""));
            assert_eq!(read.is_ok_and(|secret| secret == "new"), reads, "{name}");
        }
    }

    #[test]
    fn words_keep_what_quotes_hold() {
        assert_eq!(words("pass show 'a b' \"\"").unwrap(), ["pass", "show", "a b", ""]);
        assert_eq!(words("  "), None);
        assert_eq!(words("a 'b"), None);
    }

    #[test]
    fn commands() {
        let run = |line: &str, ms| command(line, Path::new(""), Duration::from_millis(ms));
        assert_eq!(run("printf 's3cret\\n'", 30_000).unwrap(), "s3cret");
        let failed = run("sh -c 'echo s3cret; echo locked >&2; exit 3'", 30_000).unwrap_err();
        assert!(failed.fix.contains("locked") && !format!("{failed:?}").contains("s3cret"), "{failed:?}");
        let started = Instant::now();
        assert!(run("sh -c 'echo s3cret; sleep 20 & sleep 20'", 300).unwrap_err().found.contains("did not end within"));
        assert!(started.elapsed() < Duration::from_secs(10));
        let started = Instant::now();
        assert_eq!(run("sh -c 'sleep 20 & echo s3cret'", 30_000).unwrap(), "s3cret", "what it started holds its output open");
        assert!(started.elapsed() < Duration::from_secs(10));
        assert!(run("/no/such/program", 300).unwrap_err().found.contains("cannot run"));
        assert_eq!(run("echo $HOME", 30_000).unwrap(), "$HOME");
    }

    #[test]
    fn oversized_output_of_a_command_is_an_error() {
        let print = |bytes: u64| {
            command(&format!("sh -c 'yes abc | head -c {bytes}'"), Path::new(""), COMMAND_DEADLINE).map(|text| text.len() as u64)
        };
        assert_eq!(print(MAX_BYTES).unwrap(), MAX_BYTES - 1, "without its last line break");
        for bytes in [MAX_BYTES + 1, 4 * MAX_BYTES] {
            assert_eq!(print(bytes).unwrap_err().found, "the output of sh is larger than a secret can be");
        }
    }

    #[test]
    fn what_has_no_end_is_not_opened() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        std::os::unix::fs::symlink(&pipe, dir.path().join("link")).unwrap();
        assert!(read_text(&pipe).unwrap_err().to_string().ends_with("not a regular file\n  hint: name a file with -i FILE"));
        for (name, said) in [("pipe", "not a regular file"), ("link", "not a regular file"), (".", "is a directory")] {
            let failed = file(name, dir.path()).unwrap_err();
            assert!(failed.found.contains(said) && failed.fix.contains("name a file"), "{failed:?}");
        }
    }

    #[test]
    fn files_lose_one_line_break() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("auth"), "s3cret \r\n").unwrap();
        std::fs::write(dir.path().join("binary"), [0xff, 0x41]).unwrap();
        assert_eq!(file("auth", dir.path()).unwrap(), "s3cret ");
        assert!(file("none", dir.path()).unwrap_err().found.contains("cannot read"));
        assert!(file("binary", dir.path()).unwrap_err().found.contains("UTF-8"));
        assert!(file("", dir.path()).is_err());
    }

    #[test]
    fn environment() {
        assert!(env("MFSCTL_NO_SUCH_VARIABLE").unwrap_err().found.contains("is not set"));
        assert!(env("A B").is_err());
        assert!(env("PATH").is_ok());
    }
}
