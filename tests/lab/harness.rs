//! A lab and the mfsctl under test, every call with a deadline.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use mfsctl::lab::{Dirs, Lab};

/// Stands between a login's greeting and the answer.
const BEGINS: &str = "answer:";
/// Names a directory with another kernel for labs, and its modules.
pub const KERNEL: &str = "MFSCTL_LAB_KERNEL";
/// Shell function `drbd`: how the resource is. DRBD 9 has only its version in /proc/drbd, and is told in the words of 8.4.
const DRBD: &str = r#"drbd() {
  grep -s ' cs:' /proc/drbd || drbdsetup status mfs --verbose --statistics 2>&1 | awk -v RS='[ \n]+' -F: '
    $1 == "role" { role[n++] = $2 } $1 != "role" { is[$1] = $2 }
    END {
      state = is["connection"]
      if (state == "Connected" && is["replication"] != "Established") state = is["replication"]
      if (state == "Connecting") state = "WFConnection"
      if (state == "") state = "Unconfigured"
      printf " 0: cs:%s ro:%s/%s ds:%s/%s C oos:%d\n", state, role[0], role[1], is["disk"], is["peer-disk"], is["out-of-sync"]
    }'
}
"#;
/// Succeeds where nobody holds the operator lock.
pub const UNLOCKED: &str = "[ ! -e /run/lock/mfsctl-operator.lock ] || flock -n /run/lock/mfsctl-operator.lock true";

/// The mfsctl of this build, or `MFSCTL_TEST_PROGRAM`: an installed one, or a copy that the next build leaves alone.
fn program() -> PathBuf {
    std::env::var_os("MFSCTL_TEST_PROGRAM").map_or_else(|| env!("CARGO_BIN_EXE_mfsctl").into(), PathBuf::from)
}

/// One lab, its inventory and the operator's files.
pub struct World {
    pub name: String,
    pub lab: Option<Lab>,
    dirs: Dirs,
    dir: PathBuf,
    source: String,
    /// The mfsctl under test.
    pub program: PathBuf,
    /// Somebody else's lab: it stays.
    foreign: bool,
    /// This computer's clock, and a steady one, when the machines were last known to agree with it.
    clock: Mutex<(SystemTime, Instant)>,
}

/// How a run of mfsctl ended.
pub struct Ran {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
    pub elapsed: Duration,
}

impl Ran {
    /// Fails the test unless it ended with `code`; everything it said is shown then.
    #[track_caller]
    pub fn ends(self, code: i32) -> Self {
        assert!(self.code == Some(code), "exit {:?} instead of {code} after {:?}\n{}\n{}", self.code, self.elapsed, self.out, self.err);
        self
    }

    /// Fails the test unless it said all of these.
    #[track_caller]
    pub fn says(self, parts: &[&str]) -> Self {
        for part in parts {
            assert!(self.out.contains(part) || self.err.contains(part), "nothing says {part:?}:\n{}\n{}", self.out, self.err);
        }
        self
    }

    /// Standard output as JSON.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.out).unwrap_or_else(|e| panic!("{e}:\n{}\n{}", self.out, self.err))
    }
}

impl World {
    /// A lab that does not run yet.
    pub fn new(group: &str, inventory: &str) -> Self {
        let name = format!("test-{group}");
        let dir = std::env::temp_dir().join(format!("mfsctl-{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let source = dir.join("source.yaml");
        fs::write(&source, inventory).unwrap();
        let mut world = Self {
            name,
            lab: None,
            dirs: Dirs::from_env(),
            dir,
            source: source.display().to_string(),
            program: program(),
            foreign: false,
            clock: Mutex::new((SystemTime::now(), Instant::now())),
        };
        world.down();
        world
    }

    /// A lab that runs already and stays.
    pub fn attach(name: &str) -> Self {
        let dirs = Dirs::from_env();
        let lab = Lab::open_in(&dirs, name).unwrap();
        let dir = std::env::temp_dir().join(format!("mfsctl-{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let source = lab.inventory().display().to_string();
        let clock = Mutex::new((SystemTime::now(), Instant::now()));
        Self { name: name.to_owned(), lab: Some(lab), dirs, dir, source, program: program(), foreign: true, clock }
    }

    /// Boots it.
    pub fn up(&mut self) -> Ran {
        self.up_with(&[])
    }

    /// Boots it with more words for `lab up`.
    pub fn up_with(&mut self, more: &[&str]) -> Ran {
        self.boot(Command::new(&self.program), more)
    }

    /// Boots it with the usual kernel, although another one is named for labs.
    pub fn up_as_usual(&mut self) -> Ran {
        let mut program = Command::new(&self.program);
        program.env_remove(KERNEL);
        self.boot(program, &[])
    }

    fn boot(&mut self, mut program: Command, more: &[&str]) -> Ran {
        let words = [&["-i", &self.source, "lab", "--name", &self.name, "up"], more].concat();
        let ran = finish(spawn(program.args(&words), &self.dir), Duration::from_secs(900), &words).ends(0);
        self.lab = Some(Lab::open_in(&self.dirs, &self.name).unwrap());
        ran
    }

    pub fn lab(&self) -> &Lab {
        self.lab.as_ref().expect("the lab runs")
    }

    /// How mfsctl is told of the lab's inventory.
    pub fn inventory(&self) -> String {
        format!("lab:{}", self.name)
    }

    /// The inventory the lab is a twin of.
    pub fn source(&self) -> PathBuf {
        PathBuf::from(&self.source)
    }

    /// Where mfsctl keeps its journal and copies.
    pub fn state(&self) -> PathBuf {
        self.dir.join("state")
    }

    /// Changes the inventory for good.
    pub fn edit(&self, from: &str, to: &str) {
        edit_file(Path::new(&self.source), from, to);
    }

    /// Takes everything from one text up to another out of the inventory, for good.
    pub fn cut_out(&self, from: &str, to: &str) {
        let text = fs::read_to_string(&self.source).unwrap();
        let (begin, end) = (text.find(from).unwrap(), text.find(to).unwrap());
        fs::write(&self.source, format!("{}{}", &text[..begin], &text[end..])).unwrap();
    }

    /// Runs mfsctl on the lab's inventory with a text replaced, only for this run.
    pub fn with(&self, from: &str, to: &str, args: &[&str], seconds: u64) -> Ran {
        self.with_file(&PathBuf::from(&self.source), from, to, args, seconds)
    }

    /// Runs mfsctl while a text in one of the lab's files is replaced.
    pub fn with_file(&self, path: &Path, from: &str, to: &str, args: &[&str], seconds: u64) -> Ran {
        let text = fs::read_to_string(path).unwrap();
        edit_file(path, from, to);
        let ran = self.mfsctl(args, seconds);
        fs::write(path, text).unwrap();
        ran
    }

    /// Does what a time service does after this computer's clock was set: a machine takes it only when it boots, and the others go on
    /// with the old one.
    fn agree_on_time(&self) {
        let mut clock = self.clock.lock().unwrap_or_else(PoisonError::into_inner);
        let steady = clock.0 + clock.1.elapsed();
        let step = SystemTime::now().duration_since(steady).unwrap_or_else(|early| early.duration());
        let Some(lab) = self.lab.as_ref().filter(|_| step > Duration::from_millis(500)) else { return };
        for node in &lab.spec().nodes {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs_f64();
            let (code, said) = self.try_sh(&node.name, &format!("date -s @{now:.2}"), 20);
            eprintln!("this computer's clock was set by {:.1} s; {}: exit {code}: {}", step.as_secs_f64(), node.name, said.trim());
        }
        *clock = (SystemTime::now(), Instant::now());
    }

    /// Runs mfsctl on the lab's inventory.
    pub fn mfsctl(&self, args: &[&str], seconds: u64) -> Ran {
        self.agree_on_time();
        self.mfsctl_on(&self.inventory(), args, seconds)
    }

    /// Runs mfsctl on another inventory.
    pub fn mfsctl_on(&self, inventory: &str, args: &[&str], seconds: u64) -> Ran {
        finish(self.start(inventory, args), Duration::from_secs(seconds), args)
    }

    /// Starts mfsctl, for tests that do something to it meanwhile.
    pub fn start(&self, inventory: &str, args: &[&str]) -> Child {
        spawn(Command::new(&self.program).args(["-i", inventory]).args(args), &self.dir)
    }

    /// Starts mfsctl as a person in the cluster's own network does, who has the lab's key, and `more`, in ~/.ssh/config.
    pub fn start_inside(&self, home: &Path, more: &str, inventory: &str, args: &[&str]) -> Child {
        spawn(self.inside(home, more).arg(&self.program).args(["-i", inventory]).args(args), home)
    }

    /// Types a line in a terminal in that network, with answers to what it asks.
    #[track_caller]
    pub fn type_inside(&self, home: &Path, line: &str, answers: &str, seconds: u64) -> Ran {
        let path = format!("{}:{}", self.program.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let typed = ["bash", "-c", r#"printf "$1" | SHELL=/bin/bash script -qec "$2" /dev/null"#, "type", answers, line];
        let mut command = self.inside(home, "  UserKnownHostsFile ~/.ssh/known_hosts\n");
        finish(spawn(command.args(typed).current_dir(home).env("PATH", path), home), Duration::from_secs(seconds), &[line])
    }

    fn inside(&self, home: &Path, more: &str) -> Command {
        let lab = self.lab();
        let (key, known) = (lab.key(), lab.known_hosts());
        let config = format!("Host *\n{more}  IdentityFile {}\n  UserKnownHostsFile {}\n", key.display(), known.display());
        fs::create_dir_all(home.join(".ssh")).unwrap();
        fs::write(home.join(".ssh/config"), config).unwrap();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", lab.namespace().display()));
        command
    }

    /// Runs a shell line on a node and gives what it printed; fails the test when it fails.
    #[track_caller]
    pub fn sh(&self, node: &str, line: &str) -> String {
        let (code, text) = self.try_sh(node, line, 60);
        assert!(code == 0, "{node}: {line}: exit {code}: {text}");
        text
    }

    /// Runs a shell line on a node, which may ask [`DRBD`]; gives its exit status and all it printed.
    pub fn try_sh(&self, node: &str, line: &str, seconds: u64) -> (i32, String) {
        self.try_sh_with(node, line, b"", seconds)
    }

    /// The same with an input. A login that did not come about on a busy host is tried again: nothing has run yet.
    pub fn try_sh_with(&self, node: &str, line: &str, input: &[u8], seconds: u64) -> (i32, String) {
        let begin = Instant::now();
        let line = &format!("{DRBD}{line}");
        loop {
            let marked = format!("echo {BEGINS}; {line}");
            // A lived-in root may have a shell of its own, and whatever logs in is greeted.
            let (user, argv) =
                if self.lab().lived_in() { ("admin", vec!["sudo", "sh", "-c", &marked]) } else { ("root", vec!["sh", "-c", line]) };
            let (code, text) = match self.lab().exec_as(user, node, &argv, input, Duration::from_secs(seconds)) {
                Ok(output) => {
                    let said = output.text();
                    let said = said.split_once(&format!("{BEGINS}\n")).map_or(said.as_str(), |(_, answer)| answer);
                    (output.code.unwrap_or(-1), format!("{said}{}", output.error_text()))
                }
                Err(error) => (-1, error.to_string()),
            };
            let no_login = code == 255 && text.contains("timed out during banner exchange");
            if !no_login || begin.elapsed() > Duration::from_secs(seconds.max(60)) {
                return (code, text);
            }
        }
    }

    /// Waits until `status` calls the cluster healthy.
    #[track_caller]
    pub fn healthy(&self, seconds: u64) {
        let begin = Instant::now();
        loop {
            let ran = self.mfsctl(&["status"], 120);
            if ran.code == Some(0) {
                return;
            }
            assert!(begin.elapsed() < Duration::from_secs(seconds), "not healthy within {seconds} s:\n{}\n{}", ran.out, ran.err);
            thread::sleep(Duration::from_secs(2));
        }
    }

    /// Waits until a shell line succeeds on a node.
    #[track_caller]
    pub fn wait(&self, node: &str, line: &str, seconds: u64) -> Duration {
        let begin = Instant::now();
        loop {
            let (code, text) = self.try_sh(node, line, 20);
            if code == 0 {
                return begin.elapsed();
            }
            assert!(begin.elapsed() < Duration::from_secs(seconds), "{node}: not within {seconds} s: {line}: exit {code}: {text}");
            thread::sleep(Duration::from_millis(500));
        }
    }

    /// Waits until nobody holds the operator lock: a run that was killed has it until the nodes notice, half a minute at most.
    #[track_caller]
    pub fn unlocked(&self, masters: [&str; 2]) {
        for master in masters {
            self.wait(master, UNLOCKED, 120);
        }
    }

    /// Shows what the nodes know about a failure.
    pub fn tell_all(&self) {
        let Some(lab) = &self.lab else { return };
        for node in lab.spec().nodes.iter().map(|n| n.name.clone()) {
            // Each command of the test is a login, whose lines would push all others out.
            let ask = "drbd; ip -o -4 addr; systemctl --failed --no-legend --plain; journalctl -b -n 2000 | grep -v ' sshd' | tail -n 40";
            let (code, text) = self.try_sh(&node, ask, 30);
            eprintln!("---- {node} ({code})\n{text}");
        }
    }

    fn down(&mut self) {
        self.lab = None;
        let _ = self.mfsctl_on(&self.source.clone(), &["lab", "--name", &self.name.clone(), "down"], 120);
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::env::var_os("MFSCTL_TEST_KEEP").is_none() {
            if !self.foreign {
                self.down();
            }
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

/// Starts a program with a home of its own, and keeps what it says.
fn spawn(command: &mut Command, home: &Path) -> Child {
    command.env("HOME", home).env("XDG_STATE_HOME", home.join("state")).env_remove("SSH_AUTH_SOCK");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// The lines of an output, as they come.
pub fn lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = channel();
    thread::spawn(move || BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    lines
}

/// Replaces a text that must be there.
pub fn edit_file(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(from), "{} has no {from:?}:\n{text}", path.display());
    fs::write(path, text.replace(from, to)).unwrap();
}

/// Waits for a child and collects what it says; kills it at the deadline.
pub fn finish(mut child: Child, limit: Duration, args: &[&str]) -> Ran {
    let begin = Instant::now();
    let reader = |stream: Option<Box<dyn Read + Send>>| {
        thread::spawn(move || {
            let mut text = Vec::new();
            if let Some(mut stream) = stream {
                let _ = stream.read_to_end(&mut text);
            }
            String::from_utf8_lossy(&text).into_owned()
        })
    };
    let out = reader(child.stdout.take().map(|s| Box::new(s) as Box<dyn Read + Send>));
    let err = reader(child.stderr.take().map(|s| Box::new(s) as Box<dyn Read + Send>));
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break Some(status);
        }
        if begin.elapsed() > limit {
            let _ = child.kill();
            let _ = child.wait();
            break None;
        }
        thread::sleep(Duration::from_millis(50));
    };
    let ran = Ran { code: status.and_then(|s| s.code()), out: out.join().unwrap(), err: err.join().unwrap(), elapsed: begin.elapsed() };
    assert!(status.is_some(), "mfsctl {args:?} did not end within {limit:?}:\n{}\n{}", ran.out, ran.err);
    ran
}
