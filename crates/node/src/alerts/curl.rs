//! One run of curl. It reads its settings from its standard input: no secret is on a command line.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::conf::Conf;
use super::queue::LONGEST_TEXT;
use super::text::clean;

const BUNDLES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];
/// An answer is cut off at so many bytes.
const ANSWER: u64 = 32 << 10;
/// curl is killed when it overruns its own deadline by so much, as it does while it waits for a name to resolve.
const GRACE: Duration = Duration::from_secs(10);

/// How a try ended.
pub struct Tried {
    pub ok: bool,
    /// curl's exit status, or what timeout(1) would give for it; -1 where it was not run.
    pub curl: i32,
    /// Why it failed, or what the server said to it.
    pub said: String,
}

impl Tried {
    pub fn no_room() -> Self {
        Self { ok: false, curl: -1, said: "the message cannot be written: is /run full?".to_owned() }
    }
}

/// Of what is said on the line only the server's words are kept: ours hold the password.
#[derive(Default)]
pub struct Heard {
    pub status: i32,
    /// The server's last words, and curl's own.
    pub reply: String,
    pub failure: String,
    pub answer: Vec<u8>,
}

/// Its files go with it.
pub struct Curl<'a> {
    conf: &'a Conf,
    /// The name of its files, without their endings.
    scratch: &'a Path,
    files: Vec<PathBuf>,
    settings: String,
}

impl<'a> Curl<'a> {
    pub fn new(conf: &'a Conf, scratch: &'a Path) -> Self {
        Self { conf, scratch, files: Vec::new(), settings: String::new() }
    }

    /// No value can end its quotes or its line.
    pub fn set(&mut self, name: &str, value: &str) {
        let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('\r', r"\r");
        self.settings += &format!("{name} = \"{value}\"\n");
    }

    pub fn switch_on(&mut self, name: &str) {
        self.settings += &format!("{name}\n");
    }

    /// Writes a file for curl, and gives its name.
    pub fn file(&mut self, ending: &str, content: &[u8]) -> io::Result<String> {
        let path = self.scratch.with_extension(ending);
        self.files.push(path.clone());
        // A new one: the curl of a worker that was killed may be reading the old one still.
        let _ = fs::remove_file(&path);
        fs::write(&path, content).map(|()| path.display().to_string())
    }

    /// The inventory's certificates besides the system's: curl takes one file.
    pub fn trust(&mut self) -> io::Result<()> {
        let Some(own) = &self.conf.ca else { return Ok(()) };
        let path = self.file("ca", &[])?;
        let mut all = File::create(&path)?;
        for mut part in BUNDLES.iter().map(Path::new).chain([own.as_path()]).flat_map(File::open) {
            io::copy(&mut part, &mut all)?;
        }
        self.set("cacert", &path);
        Ok(())
    }

    pub fn run(self) -> Heard {
        self.listen().unwrap_or_else(|error| {
            let status = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
            Heard { status, failure: format!("curl cannot be run: {error}"), ..Heard::default() }
        })
    }

    fn listen(&self) -> io::Result<Heard> {
        let (connect, deadline) = (self.conf.connect, self.conf.deadline);
        let mut curl = self.conf.command("curl");
        curl.args(["-q", "-s", "-S", "-v", "-K", "-", "--connect-timeout", &connect.to_string(), "--max-time", &deadline.to_string()]);
        let mut child = curl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let (input, output, errors) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        thread::scope(|scope| {
            let answer = thread::Builder::new().spawn_scoped(scope, || {
                let mut answer = Vec::new();
                let _ = output.map(|output| output.take(ANSWER).read_to_end(&mut answer));
                answer
            });
            let heard = thread::Builder::new().spawn_scoped(scope, || errors.map(|errors| hear(BufReader::new(errors))));
            // Without its settings it sends nothing: what is sent has to be heard of.
            let _ = input.filter(|_| answer.is_ok() && heard.is_ok()).map(|mut input| input.write_all(self.settings.as_bytes()));
            let status = wait(&mut child, Duration::from_secs(deadline.into()) + GRACE)?;
            Ok(Heard { status, answer: answer?.join().unwrap_or_default(), ..heard?.join().ok().flatten().unwrap_or_default() })
        })
    }
}

impl Drop for Curl<'_> {
    fn drop(&mut self) {
        for file in &self.files {
            let _ = fs::remove_file(file);
        }
    }
}

fn wait(child: &mut Child, limit: Duration) -> io::Result<i32> {
    let begin = Instant::now();
    while begin.elapsed() < limit {
        if let Some(status) = child.try_wait()? {
            return Ok(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)));
        }
        thread::sleep(Duration::from_millis(20));
    }
    child.kill()?;
    child.wait().map(|_| 124)
}

/// Reads what `curl -v` tells.
fn hear(lines: impl BufRead) -> Heard {
    let mut heard = Heard::default();
    for line in lines.split(b'\n').map_while(Result::ok) {
        let line = clean(line.strip_suffix(b"\r").unwrap_or(&line), LONGEST_TEXT);
        match line.split_once(' ') {
            Some(("<", reply)) if is_reply(reply) => reply.clone_into(&mut heard.reply),
            // So far it was the proxy that answered.
            Some(("*", note)) if is_through_proxy(note) => heard.reply.clear(),
            Some(("curl:", failure)) if failure.starts_with('(') => failure.clone_into(&mut heard.failure),
            _ => {}
        }
    }
    heard
}

/// A status of HTTP or SMTP, but not the mail server's goodbye.
fn is_reply(line: &str) -> bool {
    let of_mail = matches!(line.as_bytes(), [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b' ' | b'-', ..]);
    line.starts_with("HTTP/") || (of_mail && !line.starts_with("221"))
}

/// As the versions of curl since 7.29 say it.
fn is_through_proxy(note: &str) -> bool {
    ["CONNECT tunnel established", "CONNECT phase completed", "Proxy replied 200 to CONNECT", "Proxy replied OK to CONNECT"]
        .iter()
        .any(|words| note.contains(words))
}
