//! The harness of the lab tests: it boots a lab and runs mfsctl and shell commands against it, each
//! with a timeout. The entry point is [`LabWorld`].

pub mod cluster;
mod declared_files;
mod lab_cache;
mod machines;
pub mod remote_hosts;
mod stock_servers;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use lab::{Lab, LabDirs};
use remote_hosts::RemoteHosts;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// Separates a login greeting from the output of the command.
const OUTPUT_MARKER: &str = "answer:";
/// The environment variable that names a directory with a custom kernel and its modules.
pub const KERNEL_ENV_VAR: &str = "MFSCTL_LAB_KERNEL";
/// The environment variable that names a file, to which the arguments of each effective run of
/// mfsctl are appended.
pub const COMMAND_LOG_ENV_VAR: &str = "MFSCTL_TEST_COMMAND_LOG";
/// Defines the shell function `drbd`, which prints the state of the resource. DRBD 9 has only its
/// version in `/proc/drbd`, so its state is translated into the format of 8.4.
const DRBD_SHELL_FUNCTION: &str = r#"drbd() {
  grep -s ' cs:' /proc/drbd || drbdsetup status mfs --verbose --statistics 2>&1 | awk -v RS='[ \n]+' -F: '
    $1 == "role" { role[n++] = $2 } $1 != "role" { is[$1] = $2 }
    END {
      state = is["connection"]
      if (state == "Connected" && is["replication"] != "Established") state = is["replication"]
      if (state == "Connecting") state = "WFConnection"
      if (state == "") state = "Unconfigured"
      printf " 0: cs:%s ro:%s/%s ds:%s/%s C dw:%s oos:%s\n",
        state, role[0], role[1], is["disk"], is["peer-disk"], is["written"], is["out-of-sync"]
    }'
}
"#;
/// A shell condition that holds if nobody holds the operator lock.
pub const OPERATOR_LOCK_IS_FREE: &str = "[ ! -e /run/lock/mfsctl-operator.lock ] || flock -n \
                                         /run/lock/mfsctl-operator.lock true";

/// How long a node polls a condition by itself. A login for each attempt would take most of the CPU
/// time from the work that the test waits for.
const POLL_SECS_PER_LOGIN: u64 = 10;

/// Returns a script that repeats `condition` for up to `seconds`. If it never holds, the script has
/// the output and the exit status of the last attempt.
fn polling_script(condition: &str, seconds: u64) -> String {
    format!(
        r#"IFS=. read -r poll_began _ </proc/uptime
until poll_output=$(exec 2>&1; {condition}
); do
  poll_status=$?
  IFS=. read -r poll_now _ </proc/uptime
  if [ $((poll_now - poll_began)) -ge {seconds} ]; then
    printf '%s\n' "$poll_output"
    exit $poll_status
  fi
  sleep 0.7
done"#
    )
}

/// Returns the path in `MFSCTL_TEST_PROGRAM`, or else the mfsctl of this build. The variable can
/// name an installed mfsctl, or a copy that the next build will not overwrite.
fn mfsctl_under_test() -> PathBuf {
    std::env::var_os("MFSCTL_TEST_PROGRAM")
        .map_or_else(|| env!("CARGO_BIN_EXE_mfsctl").into(), PathBuf::from)
}

/// The context of a scenario: a lab, its inventory and the operator's files. Dropping it destroys
/// the lab, unless the lab was attached or `MFSCTL_TEST_KEEP` is set.
pub struct LabWorld {
    pub name: String,
    /// The variant of the test's group, or an empty string.
    pub variant: &'static str,
    pub lab: Option<Lab>,
    /// The machines of `make test-hosts`, which take the place of the lab.
    pub remote_hosts: Option<Arc<RemoteHosts>>,
    dirs: LabDirs,
    dir: PathBuf,
    inventory_file: String,
    /// The mfsctl under test.
    pub program: PathBuf,
    /// Whether the lab existed before this test run and must be left running.
    is_attached: bool,
    /// Whether a scenario has failed on this lab.
    pub has_failed: bool,
    /// The host's wall clock and monotonic clock when the machines were last known to agree with
    /// the host.
    last_clock_sync: Mutex<(SystemTime, Instant)>,
}

/// The exit code, output and duration of a finished run of mfsctl.
pub struct MfsctlRun {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    pub elapsed: Duration,
}

impl MfsctlRun {
    /// Asserts that the run exited with `code`, and shows all its output otherwise.
    #[track_caller]
    pub fn assert_exit(self, code: i32) -> Self {
        assert!(
            self.code == Some(code),
            "exit {:?} instead of {code} after {:?}\n{}\n{}",
            self.code,
            self.elapsed,
            self.stdout,
            self.stderr
        );
        self
    }

    /// Asserts that each of `parts` appears in stdout or stderr.
    #[track_caller]
    pub fn assert_output(self, parts: &[&str]) -> Self {
        for part in parts {
            assert!(
                self.stdout.contains(part) || self.stderr.contains(part),
                "nothing says {part:?}:\n{}\n{}",
                self.stdout,
                self.stderr
            );
        }
        self
    }

    /// Asserts that the command had nothing to do on any host. The words alone also appear for each
    /// idle host of a run with changes.
    #[track_caller]
    pub fn assert_nothing_to_do(self) -> Self {
        assert!(
            !self.has_line_starting_with("done: "),
            "the command changed something:\n{}\n{}",
            self.stdout,
            self.stderr
        );
        self.assert_output(&["nothing to do"])
    }

    /// Returns whether the command had nothing to do on any host.
    pub fn had_nothing_to_do(&self) -> bool {
        self.has_line_starting_with("nothing to do") && !self.has_line_starting_with("done: ")
    }

    fn has_line_starting_with(&self, prefix: &str) -> bool {
        self.stdout.lines().chain(self.stderr.lines()).any(|line| line.starts_with(prefix))
    }

    /// Logs the duration of the run, and adds it to the command log if it succeeded and had
    /// something to do.
    fn log(&self, args: &[&str]) {
        let Some(command_log) = std::env::var_os(COMMAND_LOG_ENV_VAR) else { return };
        let line = args.join(" ");
        println!("{:7.1} s  mfsctl {line}", self.elapsed.as_secs_f64());

        if self.code == Some(0) && !self.has_line_starting_with("nothing to do") {
            writeln!(fs::OpenOptions::new().append(true).open(command_log).unwrap(), "{line}")
                .unwrap();
        }
    }

    /// Parses stdout as JSON, and panics if it is invalid.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout)
            .unwrap_or_else(|e| panic!("{e}:\n{}\n{}", self.stdout, self.stderr))
    }
}

impl LabWorld {
    /// Prepares the lab `test-GROUP` for the inventory text without booting it. Any existing lab of
    /// that name is destroyed.
    pub fn new(group: &str, inventory: &str) -> Self {
        let name = format!("test-{group}");
        let dir = std::env::temp_dir().join(format!("mfsctl-{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let source = dir.join("source.yaml");
        fs::write(&source, inventory).unwrap();

        let mut world = Self {
            name,
            variant: "",
            lab: None,
            remote_hosts: None,
            dirs: LabDirs::from_env(),
            dir,
            inventory_file: source.display().to_string(),
            program: mfsctl_under_test(),
            is_attached: false,
            has_failed: false,
            last_clock_sync: Mutex::new((SystemTime::now(), Instant::now())),
        };
        world.destroy_lab();
        world
    }

    /// Attaches to a running lab, which is left running afterwards.
    pub fn attach(name: &str) -> Self {
        let dirs = LabDirs::from_env();
        let lab = Lab::open(&dirs, name).unwrap();
        let dir = std::env::temp_dir().join(format!("mfsctl-{name}-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();

        let source = lab.inventory_file().display().to_string();
        let clock = Mutex::new((SystemTime::now(), Instant::now()));
        Self {
            name: name.to_owned(),
            variant: "",
            lab: Some(lab),
            remote_hosts: None,
            dirs,
            dir,
            inventory_file: source,
            program: mfsctl_under_test(),
            is_attached: true,
            has_failed: false,
            last_clock_sync: clock,
        }
    }

    /// Boots the lab with `mfsctl lab up` and asserts that this succeeds.
    pub fn boot_lab(&mut self) -> MfsctlRun {
        self.boot_lab_with(&[])
    }

    /// Boots the lab with extra arguments for `lab up`.
    pub fn boot_lab_with(&mut self, extra_args: &[&str]) -> MfsctlRun {
        self.run_lab_up(Command::new(&self.program), extra_args)
    }

    /// Boots the lab with the default kernel, even if the environment names a custom one.
    pub fn boot_lab_with_default_kernel(&mut self) -> MfsctlRun {
        let mut program = Command::new(&self.program);
        program.env_remove(KERNEL_ENV_VAR);
        self.run_lab_up(program, &[])
    }

    /// Runs `lab up` with `program`, asserts that it succeeds, and opens the lab.
    fn run_lab_up(&mut self, mut program: Command, extra_args: &[&str]) -> MfsctlRun {
        let args =
            [&["-i", &self.inventory_file, "lab", "--name", &self.name, "up"], extra_args].concat();
        let run = wait_for_exit(
            spawn_with_home(program.args(&args), &self.dir),
            Duration::from_secs(900),
            &args,
        )
        .assert_exit(0);
        self.lab = Some(Lab::open(&self.dirs, &self.name).unwrap());
        run
    }

    /// Returns the lab. Panics if it has not been booted.
    pub fn lab(&self) -> &Lab {
        self.lab.as_ref().expect("the lab runs")
    }

    /// Opens a TCP port at the address of the lab's bridge, for a server that the test provides.
    pub fn listen_at_gateway(&self, port: u16) -> TcpListener {
        let namespace = fs::File::open(self.lab().namespace_path()).unwrap();
        let gateway = self.lab().spec().gateway;
        let open = move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            TcpListener::bind((gateway, port)).unwrap()
        };
        thread::spawn(open).join().unwrap()
    }

    /// Returns the value for `-i` that selects this cluster.
    pub fn inventory_arg(&self) -> String {
        match self.remote_hosts {
            Some(_) => self.inventory_file.clone(),
            None => format!("lab:{}", self.name),
        }
    }

    /// Returns the operator's home directory, which lasts as long as the lab.
    pub fn operator_home(&self) -> PathBuf {
        std::env::temp_dir().join(format!("mfsctl-{}-home", self.name))
    }

    /// Returns the inventory file from which the lab was created.
    pub fn inventory_path(&self) -> PathBuf {
        PathBuf::from(&self.inventory_file)
    }

    /// Returns the `XDG_STATE_HOME` of the tested mfsctl, where it keeps its history and copies.
    pub fn state_dir(&self) -> PathBuf {
        self.dir.join("state")
    }

    /// Permanently replaces `from` with `to` in the inventory. Panics if `from` does not occur.
    pub fn edit_inventory(&self, from: &str, to: &str) {
        replace_in_file(Path::new(&self.inventory_file), from, to);
    }

    /// Permanently removes the inventory's text from the first `from` up to, but not including, the
    /// first `to`.
    pub fn remove_from_inventory(&self, from: &str, to: &str) {
        let text = fs::read_to_string(&self.inventory_file).unwrap();
        let begin = text.find(from).unwrap();
        let end = text.find(to).unwrap();
        fs::write(&self.inventory_file, format!("{}{}", &text[..begin], &text[end..])).unwrap();
    }

    /// Runs mfsctl with `from` replaced by `to` in the inventory, and restores the inventory
    /// afterwards.
    pub fn mfsctl_with_inventory_edit(
        &self,
        from: &str,
        to: &str,
        args: &[&str],
        timeout_secs: u64,
    ) -> MfsctlRun {
        self.mfsctl_with_file_edit(
            &PathBuf::from(&self.inventory_file),
            from,
            to,
            args,
            timeout_secs,
        )
    }

    /// Runs mfsctl with `from` replaced by `to` in the file at `path`, and restores the file
    /// afterwards.
    pub fn mfsctl_with_file_edit(
        &self,
        path: &Path,
        from: &str,
        to: &str,
        args: &[&str],
        timeout_secs: u64,
    ) -> MfsctlRun {
        let text = fs::read_to_string(path).unwrap();
        replace_in_file(path, from, to);
        let run = self.mfsctl(args, timeout_secs);
        fs::write(path, text).unwrap();
        run
    }

    /// Sets the nodes' clocks if the host's clock has jumped by more than half a second, as a time
    /// service would. A machine reads the host's time only at boot, so a rebooted node would
    /// disagree with the others.
    fn sync_node_clocks(&self) {
        let mut clock = self.last_clock_sync.lock().unwrap_or_else(PoisonError::into_inner);
        let expected = clock.0 + clock.1.elapsed();
        let step =
            SystemTime::now().duration_since(expected).unwrap_or_else(|early| early.duration());
        let Some(lab) = self.lab.as_ref().filter(|_| step > Duration::from_millis(500)) else {
            return;
        };
        for node in &lab.spec().nodes {
            let now =
                SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs_f64();
            let (code, output) = self.try_sh(&node.name, &format!("date -s @{now:.2}"), 20);
            eprintln!(
                "this computer's clock was set by {:.1} s; {}: exit {code}: {}",
                step.as_secs_f64(),
                node.name,
                output.trim()
            );
        }
        *clock = (SystemTime::now(), Instant::now());
    }

    /// Runs mfsctl on the lab's inventory and waits for it to exit. Panics after the timeout.
    pub fn mfsctl(&self, args: &[&str], timeout_secs: u64) -> MfsctlRun {
        self.sync_node_clocks();
        self.mfsctl_with_inventory(&self.inventory_arg(), args, timeout_secs)
    }

    /// Runs mfsctl on the given inventory and waits for it to exit. Panics after the timeout.
    pub fn mfsctl_with_inventory(
        &self,
        inventory: &str,
        args: &[&str],
        timeout_secs: u64,
    ) -> MfsctlRun {
        let child = self.spawn_mfsctl(inventory, args);
        let run = wait_for_exit(child, Duration::from_secs(timeout_secs), args);
        if self.remote_hosts.is_some() {
            self.save_output(args, &run);
        }
        run
    }

    /// Starts mfsctl without waiting, for tests that interfere with it while it runs.
    pub fn spawn_mfsctl(&self, inventory: &str, args: &[&str]) -> Child {
        let mut command = Command::new(&self.program);
        command.args(["-i", inventory]).args(args);
        match self.remote_hosts {
            // The login needs the user's own SSH settings and agent.
            Some(_) => spawn_piped(command.env("XDG_STATE_HOME", self.state_dir())),
            None => spawn_with_home(&mut command, &self.dir),
        }
    }

    /// Starts mfsctl like an operator inside the cluster's network, whose `~/.ssh/config` has the
    /// lab's key and the lines in `ssh_config`.
    pub fn spawn_mfsctl_in_lab_network(
        &self,
        home: &Path,
        ssh_config: &str,
        inventory: &str,
        args: &[&str],
    ) -> Child {
        spawn_with_home(
            self.lab_network_command(home, ssh_config)
                .arg(&self.program)
                .args(["-i", inventory])
                .args(args),
            home,
        )
    }

    /// Runs any program like an operator inside the cluster's network, whose `~/.ssh/config` has
    /// the lab's key. Panics after the timeout.
    pub fn run_in_lab_network(&self, home: &Path, argv: &[&str], timeout_secs: u64) -> MfsctlRun {
        let child = spawn_with_home(self.lab_network_command(home, "").args(argv), home);
        wait_for_exit(child, Duration::from_secs(timeout_secs), argv)
    }

    /// Runs a shell command on a pseudo-terminal inside the lab's network, and types `answers` (a
    /// `printf` format) at its prompts.
    #[track_caller]
    pub fn run_in_terminal(
        &self,
        home: &Path,
        line: &str,
        answers: &str,
        timeout_secs: u64,
    ) -> MfsctlRun {
        let path = format!(
            "{}:{}",
            self.program.parent().unwrap().display(),
            std::env::var("PATH").unwrap()
        );
        let argv = [
            "bash",
            "-c",
            r#"printf "$1" | SHELL=/bin/bash script -qec "$2" /dev/null"#,
            "type",
            answers,
            line,
        ];

        let mut command =
            self.lab_network_command(home, "  UserKnownHostsFile ~/.ssh/known_hosts\n");
        wait_for_exit(
            spawn_with_home(command.args(argv).current_dir(home).env("PATH", path), home),
            Duration::from_secs(timeout_secs),
            &[line],
        )
    }

    /// Writes an SSH configuration for the lab into `home`, and returns an `nsenter` command that
    /// runs its arguments in the lab's network namespace.
    fn lab_network_command(&self, home: &Path, ssh_config: &str) -> Command {
        let lab = self.lab();
        let key = lab.ssh_key_path();
        let known = lab.known_hosts_path();
        let config = format!(
            "Host *\n{ssh_config}  IdentityFile {}\n  UserKnownHostsFile {}\n",
            key.display(),
            known.display()
        );
        fs::create_dir_all(home.join(".ssh")).unwrap();
        fs::write(home.join(".ssh/config"), config).unwrap();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", lab.namespace_path().display()));
        command
    }

    /// Runs a shell command on a node and returns its output. Panics if it fails or takes longer
    /// than 60 s.
    #[track_caller]
    pub fn sh(&self, node: &str, line: &str) -> String {
        let (code, text) = self.try_sh(node, line, 60);
        assert!(code == 0, "{node}: {line}: exit {code}: {text}");
        text
    }

    /// Makes a client's next reads come from the chunkservers. Otherwise it keeps the contents of
    /// unchanged files for as long as the same mfsmaster runs.
    #[track_caller]
    pub fn drop_page_cache(&self, client: &str) {
        self.sh(client, "echo 3 >/proc/sys/vm/drop_caches");
    }

    /// Runs a shell command as root on a node, and returns its exit code and its stdout followed by
    /// its stderr. The code is -1 on a timeout. The command may call the function of
    /// [`DRBD_SHELL_FUNCTION`].
    pub fn try_sh(&self, node: &str, line: &str, timeout_secs: u64) -> (i32, String) {
        self.try_sh_with_input(node, line, b"", timeout_secs)
    }

    /// Works like [`Self::try_sh`], with `input` on stdin. A login that times out on a busy host is
    /// retried, which is safe because nothing has run yet.
    pub fn try_sh_with_input(
        &self,
        node: &str,
        line: &str,
        input: &[u8],
        timeout_secs: u64,
    ) -> (i32, String) {
        let begin = Instant::now();
        let line = &format!("{DRBD_SHELL_FUNCTION}{line}");
        if let Some(hosts) = &self.remote_hosts {
            return hosts.run(node, line, input, timeout_secs);
        }

        loop {
            let marked = format!("echo {OUTPUT_MARKER}; {line}");
            // On lived-in machines, root may have another shell and every login prints a greeting.
            let (user, argv) = if self.lab().is_lived_in() {
                ("admin", vec!["sudo", "sh", "-c", &marked])
            } else {
                ("root", vec!["sh", "-c", line])
            };
            let (code, text) = match self.lab().exec_as(
                user,
                node,
                &argv,
                input,
                Duration::from_secs(timeout_secs),
            ) {
                Ok(output) => {
                    let stdout = output.stdout_text();
                    let stdout = stdout
                        .split_once(&format!("{OUTPUT_MARKER}\n"))
                        .map_or(stdout.as_str(), |(_, answer)| answer);
                    (output.code.unwrap_or(-1), format!("{stdout}{}", output.stderr_text()))
                }
                Err(error) => (-1, error.to_string()),
            };
            let login_timed_out = code == 255 && text.contains("timed out during banner exchange");
            if !login_timed_out || begin.elapsed() > Duration::from_secs(timeout_secs.max(60)) {
                return (code, text);
            }
        }
    }

    /// Waits until `mfsctl status` reports a healthy cluster. Panics after the timeout.
    #[track_caller]
    pub fn wait_until_healthy(&self, timeout_secs: u64) {
        let begin = Instant::now();
        loop {
            let run = self.mfsctl(&["status"], 120);
            if run.code == Some(0) {
                return;
            }
            assert!(
                begin.elapsed() < Duration::from_secs(timeout_secs),
                "not healthy within {timeout_secs} s:\n{}\n{}",
                run.stdout,
                run.stderr
            );
            thread::sleep(Duration::from_secs(2));
        }
    }

    /// Repeats a shell command on a node until it succeeds, and returns the time that this took.
    /// Panics after the timeout.
    #[track_caller]
    pub fn wait_until(&self, node: &str, condition: &str, timeout_secs: u64) -> Duration {
        let begin = Instant::now();
        loop {
            let remaining_secs = timeout_secs.saturating_sub(begin.elapsed().as_secs() + 1);
            let poll_secs = remaining_secs.min(POLL_SECS_PER_LOGIN);
            let (code, text) =
                self.try_sh(node, &polling_script(condition, poll_secs), poll_secs + 20);
            if code == 0 {
                return begin.elapsed();
            }
            assert!(
                begin.elapsed() < Duration::from_secs(timeout_secs),
                "{node}: not within {timeout_secs} s: {condition}: exit {code}: {text}"
            );
            thread::sleep(Duration::from_millis(500));
        }
    }

    /// Waits until the operator lock is free on both masters. A killed run keeps it until the nodes
    /// notice, which takes at most half a minute.
    #[track_caller]
    pub fn wait_until_unlocked(&self, masters: [&str; 2]) {
        for master in masters {
            self.wait_until(master, OPERATOR_LOCK_IS_FREE, 120);
        }
    }

    /// Waits until a master has tested its configuration after its boot. Until then, `provision` has
    /// that to do.
    #[track_caller]
    pub fn wait_for_config_trial(&self, master: &str) {
        self.wait_until(master, "grep -w starts /run/mfs-ha/tried", 300);
    }

    /// Prints each node's state and recent journal, to explain a failure. For a node that does not
    /// answer, it prints the end of the console log.
    pub fn print_node_diagnostics(&self) {
        for node in self.nodes() {
            let (code, text) = self.try_sh(node, include_str!("diagnostics.sh"), 30);
            eprintln!("---- {node} ({code})\n{text}");

            if code != 0
                && let Some(lab) = &self.lab
            {
                let console = lab.console_log_path(node).unwrap();
                let _ = Command::new("tail").args(["-n", "60"]).arg(console).status();
            }
        }
    }

    /// Runs `mfsctl lab down`, ignoring its exit code. Also deletes the operator's home directory,
    /// whose host keys and history would not match the next lab of this name.
    fn destroy_lab(&mut self) {
        self.lab = None;
        let _ = fs::remove_dir_all(self.operator_home());
        let _ = self.mfsctl_with_inventory(
            &self.inventory_file.clone(),
            &["lab", "--name", &self.name.clone(), "down"],
            120,
        );
    }
}

impl Drop for LabWorld {
    fn drop(&mut self) {
        let keeps_lab = std::env::var_os("MFSCTL_TEST_KEEP")
            .is_some_and(|which| which != "failed" || self.has_failed);
        if !keeps_lab && self.remote_hosts.is_none() {
            if !self.is_attached {
                self.destroy_lab();
            }
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

/// Starts a program with its own home and state directories, without an SSH agent, and with its
/// output piped.
fn spawn_with_home(command: &mut Command, home: &Path) -> Child {
    command.env("HOME", home).env("XDG_STATE_HOME", home.join("state")).env_remove("SSH_AUTH_SOCK");
    spawn_piped(command)
}

/// Starts a program without input, and with its output piped.
fn spawn_piped(command: &mut Command) -> Child {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Reads `output` on a background thread and returns a channel that delivers its lines as they
/// arrive.
pub fn stream_lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = channel();
    thread::spawn(move || {
        BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    lines
}

/// Replaces every `from` with `to` in a file. Panics if `from` does not occur.
pub fn replace_in_file(path: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(from), "{} has no {from:?}:\n{text}", path.display());
    fs::write(path, text.replace(from, to)).unwrap();
}

/// Waits for a child and collects its output. After the timeout, kills the child and panics with a
/// message that names `args`.
pub fn wait_for_exit(mut child: Child, timeout: Duration, args: &[&str]) -> MfsctlRun {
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

    let stdout = reader(child.stdout.take().map(|s| Box::new(s) as Box<dyn Read + Send>));
    let stderr = reader(child.stderr.take().map(|s| Box::new(s) as Box<dyn Read + Send>));
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break Some(status);
        }
        if begin.elapsed() > timeout {
            let _ = child.kill();
            let _ = child.wait();
            break None;
        }
        thread::sleep(Duration::from_millis(50));
    };

    let run = MfsctlRun {
        code: status.and_then(|s| s.code()),
        stdout: stdout.join().unwrap(),
        stderr: stderr.join().unwrap(),
        elapsed: begin.elapsed(),
    };
    assert!(
        status.is_some(),
        "mfsctl {args:?} did not end within {timeout:?}:\n{}\n{}",
        run.stdout,
        run.stderr
    );

    run.log(args);
    run
}
