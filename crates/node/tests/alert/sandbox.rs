//! A master's world for the sender of alerts, in a directory.

use std::ffi::OsStr;
use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use crate::built;
use crate::server::Hook;

/// A sandboxed master with the sender installed.
pub struct Node {
    pub dir: tempfile::TempDir,
}

impl Node {
    /// Settings as the node's file has them, shell assignments; short pauses are set already.
    pub fn new(settings: &str) -> Self {
        // Before any test measures a time.
        built::program();
        let node = Self { dir: tempfile::tempdir().unwrap() };
        let dir = node.dir.path().display().to_string();
        fs::create_dir(node.path("bin")).unwrap();
        node.program("bin/hostname", "#!/bin/sh\necho m1.example.com\n");
        node.program("bin/logger", &format!("#!/bin/sh\nshift 3\necho \"$*\" >>{dir}/log\n"));
        node.program("bin/systemctl", "#!/bin/sh\necho active\n");
        let path = quote(&format!("{dir}/bin:{}", std::env::var("PATH").unwrap()));
        node.set("# Written by mfsctl.\nNODE=m1\nCLUSTER=test\nHOOK_SECRET=''\nTOKEN_SECRET=''\nHEADERS=0\nCA=''");
        node.set(&format!("RUN={dir}/run VAR={dir}/var PATH={path} FIRST_PAUSE=1 LAST_PAUSE=2 CONNECT=20 DEADLINE=20 NAP=0.1\n{settings}"));
        // What the path unit makes.
        for sub in ["run/in", "var/in"] {
            fs::create_dir_all(node.path(sub)).unwrap();
        }
        node
    }

    pub fn path(&self, sub: &str) -> PathBuf {
        self.dir.path().join(sub)
    }

    pub fn read(&self, sub: &str) -> String {
        fs::read_to_string(self.path(sub)).unwrap_or_default()
    }

    pub fn program(&self, sub: &str, text: &str) {
        fs::write(self.path(sub), text).unwrap();
        fs::set_permissions(self.path(sub), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Adds to the settings.
    pub fn set(&self, more: &str) {
        fs::write(self.path("conf"), self.read("conf") + more + "\n").unwrap();
    }

    /// Something that runs with this node's settings, and without the machine's proxy.
    fn here(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for proxy in ["http_proxy", "https_proxy", "all_proxy", "no_proxy"] {
            command.env_remove(proxy).env_remove(proxy.to_uppercase());
        }
        command.env("MFS_ALERT_CONF", self.path("conf")).stdin(Stdio::null());
        command
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.here(built::program());
        command.arg("alert").args(args);
        command
    }

    /// What `mfs-alert test` tells.
    #[track_caller]
    pub fn test(&self) -> Vec<Tried> {
        results(self.says(&["test"]).as_bytes())
    }

    /// Runs `mfs-alert ARGS` to its end.
    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// What `mfs-alert ARGS` prints; it must succeed.
    #[track_caller]
    pub fn says(&self, args: &[&str]) -> String {
        let out = self.run(args);
        assert!(out.status.success(), "{args:?}: {out:?}");
        String::from_utf8(out.stdout).unwrap()
    }

    /// The worker in the background.
    pub fn worker(&self) -> Running {
        Running(self.command(&["work"]).process_group(0).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    /// Runs the worker until nothing is waiting.
    #[track_caller]
    pub fn work(&self) {
        let end = Instant::now() + Duration::from_secs(120);
        let mut worker = self.worker();
        while worker.0.try_wait().unwrap().is_none() {
            assert!(Instant::now() < end, "it does not end; log:\n{}\n{}", self.read("log"), self.says(&["queue"]));
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Runs a script where mounts are its own; `$D` is the node's directory, `$P` the program. Needs root.
    #[track_caller]
    pub fn in_a_mount_namespace(&self, script: &str) -> Output {
        let mut unshare = self.here("unshare");
        unshare.args(["-m", "--propagation", "private", "sh", "-c", script]);
        let out = unshare.env("D", self.dir.path()).env("P", built::program()).output().unwrap();
        assert!(out.status.success(), "{out:?}: {}", self.read("log"));
        out
    }

    /// Drops one alert as the takeover does.
    pub fn alert(&self, severity: &str, kind: &str, text: impl AsRef<[u8]>) {
        self.drop_in("run/in", severity, kind, text.as_ref());
    }

    /// Notices `alert N`.
    pub fn alerts(&self, numbers: RangeInclusive<usize>) {
        numbers.for_each(|n| self.alert("notice", "test", format!("alert {n}")));
    }

    /// What a node says that is about to reboot.
    pub fn last_words(&self, text: &str) {
        self.drop_in("var/in", "critical", "self-fence", text.as_bytes());
    }

    fn drop_in(&self, sub: &str, severity: &str, kind: &str, text: &[u8]) {
        static NUMBER: AtomicU32 = AtomicU32::new(100_000);
        let name = format!("4711.7.{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        fs::write(self.path(sub).join(name), [format!("{severity}\n{kind}\n").as_bytes(), text, b"\n.\n"].concat()).unwrap();
    }

    #[track_caller]
    pub fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = Instant::now() + Duration::from_secs(60);
        while !holds(self) {
            assert!(Instant::now() < end, "{what} did not happen; log:\n{}", self.read("log"));
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// So many files lie in a directory.
    pub fn count(&self, sub: &str) -> usize {
        fs::read_dir(self.path(sub)).map_or(0, Iterator::count)
    }
}

/// A process of a test, ended with it.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Settings of a mail account.
pub fn account(number: usize, port: u16, security: &str) -> String {
    format!(
        "ACCOUNTS={number}\nA{number}_HOST=127.0.0.1\nA{number}_PORT={port}\nA{number}_SECURITY={security}\n\
         A{number}_FROM=mfs@example.com\nA{number}_LOGIN=''\nA{number}_PASSWORD=''\n"
    )
}

/// Settings of a webhook.
pub fn hook(hook: &Hook) -> String {
    format!("HOOK_SECRET=http://{}/T0/path-secret\n", hook.address)
}

/// A webhook that takes nothing.
pub fn hook_away() -> Hook {
    Hook::start(&["503 Service Unavailable\r\n\r\nback soon"])
}

/// As mfsctl quotes a value.
pub fn quote(value: &str) -> String {
    format!("'{}'", value.replace('\'', r"'\''"))
}

/// A line of `mfs-alert test`, with the fields that mfsctl needs.
#[derive(Debug)]
pub struct Tried {
    pub way: String,
    pub account: String,
    pub to: String,
    pub ok: bool,
    pub curl: i64,
    pub words: String,
    pub seconds: f64,
}

pub fn results(printed: &[u8]) -> Vec<Tried> {
    let row = |line: &str| {
        let json: serde_json::Value = serde_json::from_str(line).unwrap();
        let [way, account, to, words] = ["way", "account", "to", "words"].map(|name| json[name].as_str().unwrap().to_owned());
        let (ok, curl, seconds) = (json["ok"].as_bool().unwrap(), json["curl"].as_i64().unwrap(), json["seconds"].as_f64().unwrap());
        Tried { way, account, to, ok, curl, words, seconds }
    };
    std::str::from_utf8(printed).unwrap().lines().map(row).collect()
}
