//! The environment of `mfs-alert` on a master, in a temporary directory. The entry point is
//! [`AlertSandbox`].

use std::ffi::OsStr;
use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use crate::alert::server::WebhookServer;
use crate::node_binary::program_path;

/// A temporary directory with the settings and the queue of `mfs-alert`, and with fakes of
/// `hostname`, `logger` and `systemctl`. The fake `logger` appends to the file `log`.
pub struct AlertSandbox {
    pub dir: tempfile::TempDir,
}

impl AlertSandbox {
    /// Creates a sandbox with short retry delays. `settings` are further shell assignments, as in
    /// the node's settings file.
    pub fn new(settings: &str) -> Self {
        // Build the program now, before any test measures a duration.
        program_path();
        let node = Self { dir: tempfile::tempdir().unwrap() };
        let dir = node.dir.path().display().to_string();
        fs::create_dir(node.path("bin")).unwrap();
        node.write_executable("bin/hostname", "#!/bin/sh\necho m1.example.com\n");
        node.write_executable(
            "bin/logger",
            &format!("#!/bin/sh\nshift 3\necho \"$*\" >>{dir}/log\n"),
        );
        node.write_executable("bin/systemctl", "#!/bin/sh\necho active\n");

        let path = shell_quote(&format!("{dir}/bin:{}", std::env::var("PATH").unwrap()));
        node.add_settings(
            "# Written by mfsctl.\n\
             NODE=m1\n\
             CLUSTER=test\n\
             HOOK_SECRET=''\n\
             TOKEN_SECRET=''\n\
             HEADERS=0\n\
             CA=''",
        );
        node.add_settings(&format!(
            "RUN={dir}/run VAR={dir}/var PATH={path} FIRST_PAUSE=1 LAST_PAUSE=2 CONNECT=20 \
             DEADLINE=20 NAP=0.1\n\
             {settings}"
        ));

        // On a real node, the path unit creates these directories.
        for relative_path in ["run/in", "var/in"] {
            fs::create_dir_all(node.path(relative_path)).unwrap();
        }
        node
    }

    /// Returns the absolute path of a file in the sandbox.
    pub fn path(&self, relative_path: &str) -> PathBuf {
        self.dir.path().join(relative_path)
    }

    /// Returns the content of a file in the sandbox, or an empty string if it cannot be read.
    pub fn read(&self, relative_path: &str) -> String {
        fs::read_to_string(self.path(relative_path)).unwrap_or_default()
    }

    /// Writes an executable file into the sandbox.
    pub fn write_executable(&self, relative_path: &str, text: &str) {
        fs::write(self.path(relative_path), text).unwrap();
        test_executable::make_executable(self.path(relative_path));
    }

    /// Appends shell assignments to the settings file. The last assignment of a variable wins.
    pub fn add_settings(&self, settings: &str) {
        fs::write(self.path("conf"), self.read("conf") + settings + "\n").unwrap();
    }

    /// Returns a command for `program` that uses this sandbox's settings and ignores the machine's
    /// proxy variables.
    fn sandboxed_command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for proxy in ["http_proxy", "https_proxy", "all_proxy", "no_proxy"] {
            command.env_remove(proxy).env_remove(proxy.to_uppercase());
        }
        command.env("MFS_ALERT_CONF", self.path("conf")).stdin(Stdio::null());
        command
    }

    /// Returns the command `mfs-alert ARGS` for this sandbox, without starting it.
    pub fn alert_command(&self, args: &[&str]) -> Command {
        let mut command = self.sandboxed_command(program_path());
        command.arg("alert").args(args);
        command
    }

    /// Runs `mfs-alert test`, which must succeed, and returns its parsed result lines.
    #[track_caller]
    pub fn run_delivery_test(&self) -> Vec<DeliveryTestRow> {
        parse_delivery_test(self.alert_stdout(&["test"]).as_bytes())
    }

    /// Runs `mfs-alert ARGS` and waits for it to exit.
    pub fn run_alert(&self, args: &[&str]) -> Output {
        self.alert_command(args).output().unwrap()
    }

    /// Runs `mfs-alert ARGS`, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub fn alert_stdout(&self, args: &[&str]) -> String {
        let out = self.run_alert(args);
        assert!(out.status.success(), "{args:?}: {out:?}");
        String::from_utf8(out.stdout).unwrap()
    }

    /// Starts `mfs-alert work` in the background, in a process group of its own.
    pub fn spawn_worker(&self) -> WorkerProcess {
        WorkerProcess(
            self.alert_command(&["work"])
                .process_group(0)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        )
    }

    /// Runs the worker until it exits, which it does when no alert is pending. Panics after two
    /// minutes.
    #[track_caller]
    pub fn drain_queue(&self) {
        let end = Instant::now() + Duration::from_secs(120);
        let mut worker = self.spawn_worker();
        while worker.0.try_wait().unwrap().is_none() {
            assert!(
                Instant::now() < end,
                "it does not end; log:\n{}\n{}",
                self.read("log"),
                self.alert_stdout(&["queue"])
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Runs a shell script in a private mount namespace and asserts that it succeeds. `$D` is the
    /// sandbox's directory and `$P` the node program. Needs root.
    #[track_caller]
    pub fn run_in_mount_namespace(&self, script: &str) -> Output {
        let mut unshare = self.sandboxed_command("unshare");
        unshare.args(["-m", "--propagation", "private", "sh", "-c", script]);
        let out = unshare.env("D", self.dir.path()).env("P", program_path()).output().unwrap();
        assert!(out.status.success(), "{out:?}: {}", self.read("log"));
        out
    }

    /// Writes one alert to the inbox, as the HA agent does.
    pub fn raise_alert(&self, severity: &str, kind: &str, text: impl AsRef<[u8]>) {
        self.write_inbox_file("run/in", severity, kind, text.as_ref());
    }

    /// Raises one notice with the text `alert N` for each number.
    pub fn raise_numbered_alerts(&self, numbers: RangeInclusive<usize>) {
        numbers.for_each(|n| self.raise_alert("notice", "test", format!("alert {n}")));
    }

    /// Writes a critical `self-fence` alert to the inbox on disk, as a node does that is about to
    /// reboot.
    pub fn raise_self_fence_alert(&self, text: &str) {
        self.write_inbox_file("var/in", "critical", "self-fence", text.as_bytes());
    }

    /// Writes a complete alert file with a unique name to the directory `inbox`.
    fn write_inbox_file(&self, inbox: &str, severity: &str, kind: &str, text: &[u8]) {
        static NUMBER: AtomicU32 = AtomicU32::new(100_000);
        let name = format!("4711.7.{}", NUMBER.fetch_add(1, Ordering::Relaxed));
        fs::write(
            self.path(inbox).join(name),
            [format!("{severity}\n{kind}\n").as_bytes(), text, b"\n.\n"].concat(),
        )
        .unwrap();
    }

    /// Polls until `condition` is true. Panics with `description` and the log after one minute.
    #[track_caller]
    pub fn wait_until(&self, description: &str, condition: impl Fn(&Self) -> bool) {
        let end = Instant::now() + Duration::from_secs(60);
        while !condition(self) {
            assert!(
                Instant::now() < end,
                "{description} did not happen; log:\n{}",
                self.read("log")
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the number of entries in a directory of the sandbox, or 0 if it does not exist.
    pub fn count_entries(&self, relative_path: &str) -> usize {
        fs::read_dir(self.path(relative_path)).map_or(0, Iterator::count)
    }
}

/// A running `mfs-alert work`, which is killed on drop.
pub struct WorkerProcess(pub Child);

impl Drop for WorkerProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the settings of mail account `number` for a server at a loopback port. They also set the
/// count of accounts to `number`.
pub fn account_settings(number: usize, port: u16, security: &str) -> String {
    format!(
        "ACCOUNTS={number}\n\
         A{number}_HOST=127.0.0.1\n\
         A{number}_PORT={port}\n\
         A{number}_SECURITY={security}\n\
         A{number}_FROM=mfs@example.com\n\
         A{number}_LOGIN=''\n\
         A{number}_PASSWORD=''\n"
    )
}

/// Returns the setting that makes `server` the webhook, with a secret path in its URL.
pub fn webhook_settings(server: &WebhookServer) -> String {
    format!("HOOK_SECRET=http://{}/T0/path-secret\n", server.address)
}

/// Starts a webhook server that answers every request with status 503.
pub fn start_unavailable_webhook() -> WebhookServer {
    WebhookServer::start(&["503 Service Unavailable\r\n\r\nback soon"])
}

/// Quotes a value for the settings file, as mfsctl does.
pub fn shell_quote(value: &str) -> String {
    format!("'{}'", value.replace('\'', r"'\''"))
}

/// One result line of `mfs-alert test`, with the fields that mfsctl needs.
#[derive(Debug)]
pub struct DeliveryTestRow {
    /// `worker`, `mail` or `webhook`.
    pub channel: String,
    pub account: String,
    pub to: String,
    pub ok: bool,
    pub curl_status: i64,
    /// The server's response, or the reason for the failure.
    pub message: String,
    pub seconds: f64,
}

/// Parses the output of `mfs-alert test`, which has one JSON object per line.
pub fn parse_delivery_test(stdout: &[u8]) -> Vec<DeliveryTestRow> {
    let row = |line: &str| {
        let json: serde_json::Value = serde_json::from_str(line).unwrap();
        let [channel, account, to, message] =
            ["way", "account", "to", "words"].map(|name| json[name].as_str().unwrap().to_owned());
        let ok = json["ok"].as_bool().unwrap();
        let curl_status = json["curl"].as_i64().unwrap();
        let seconds = json["seconds"].as_f64().unwrap();
        DeliveryTestRow { channel, account, to, ok, curl_status, message, seconds }
    };
    std::str::from_utf8(stdout).unwrap().lines().map(row).collect()
}
