//! Reaches machines that are not a lab, with the same SSH logins as mfsctl. See [`RemoteHosts`].

use std::ops::ControlFlow;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use mfsctl::engine::fleet::ssh_target;
use mfsctl::inventory::model::Node;
use mfsctl::survey::discover::{DiscoveredMachine, bare_node, discover_machine};
use mfsctl::workflow::new_inventory::parse_ssh_destination;
use remote::ssh::{SshConnector, SshOptions};
use remote::{CommandExit, CommandRequest, Connector, RemoteError, Transport};

/// Two masters and a witness.
const MIN_MACHINES: usize = 3;
/// The time that a machine may take to boot. The firmware of a server alone needs minutes.
const BOOT_TIMEOUT: Duration = Duration::from_secs(900);
const RECONNECT_INTERVAL: Duration = Duration::from_secs(2);
const STREAM_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
/// Reboots a machine without syncing or stopping anything. The delay of one second lets the command
/// return first.
const RESET_SCRIPT: &str = "[ -w /proc/sysrq-trigger ] || exit 1
setsid sh -c 'sleep 1; echo b >/proc/sysrq-trigger' </dev/null >/dev/null 2>&1 &";
pub const PRINT_BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";

/// Machines that are reached only by SSH, and the virtual IP of their cluster.
///
/// Scenarios address them by the node names of a lab. `m1` and `m2` are the first two machines, and
/// `cs` is the third. `cs2`, `cs3` and so on are the next ones, and `cl` is the last. With three
/// machines, `cs` and `cl` are therefore the same.
pub struct RemoteHosts {
    pub vip: String,
    machines: Vec<RemoteMachine>,
    connector: SshConnector,
}

struct RemoteMachine {
    /// The machine as the user gave it: `[user@]host[:port]`.
    destination: String,
    /// The name by which scenarios and the report know it.
    alias: String,
    login: Node,
    /// A connection for the next command. A login costs more CPU time than most commands.
    idle_connection: Mutex<Option<Box<dyn Transport>>>,
    /// The boot id before the last reset.
    reset_boot_id: Mutex<Option<String>>,
}

impl RemoteHosts {
    /// Checks the number and the syntax of the machines, without connecting to them.
    pub fn new(destinations: &[String], vip: &str) -> Result<Self, String> {
        let count = destinations.len();
        if count < MIN_MACHINES {
            return Err(format!("at least {MIN_MACHINES} machines are needed, not {count}"));
        }

        let to_machine = |(index, destination): (usize, &String)| {
            let ssh = parse_ssh_destination(destination).map_err(|error| error.message())?;
            let alias = match index {
                0 | 1 => format!("m{}", index + 1),
                2 => "cs".to_owned(),
                _ if index + 1 == count => "cl".to_owned(),
                _ => format!("cs{}", index - 1),
            };
            Ok(RemoteMachine {
                destination: destination.clone(),
                login: bare_node(&alias, ssh),
                alias,
                idle_connection: Mutex::default(),
                reset_boot_id: Mutex::default(),
            })
        };
        let options = SshOptions { accept_new_host_keys: true, ..SshOptions::default() };
        Ok(Self {
            vip: vip.to_owned(),
            machines: destinations
                .iter()
                .enumerate()
                .map(to_machine)
                .collect::<Result<_, String>>()?,
            connector: SshConnector::new(options),
        })
    }

    /// Returns one node name for each machine, in the user's order.
    pub fn nodes(&self) -> Vec<&str> {
        self.machines.iter().map(|machine| machine.alias.as_str()).collect()
    }

    /// Returns whether `cl` is a machine of its own.
    pub fn has_separate_client(&self) -> bool {
        self.machines.len() > MIN_MACHINES
    }

    /// Returns the position of a node in the user's list.
    pub fn position(&self, node: &str) -> usize {
        if node == "cl" {
            return self.machines.len() - 1;
        }
        let position = self.machines.iter().position(|machine| machine.alias == node);
        position.unwrap_or_else(|| panic!("there is no machine {node}"))
    }

    /// Returns a node as the user gave it.
    pub fn destination(&self, node: &str) -> &str {
        &self.machine(node).destination
    }

    /// Returns the host name or the address to which SSH connects.
    pub fn ssh_host(&self, node: &str) -> String {
        ssh_target(&self.machine(node).login).host
    }

    fn machine(&self, node: &str) -> &RemoteMachine {
        &self.machines[self.position(node)]
    }

    /// Runs a shell command as root, and returns its exit code and its stdout followed by its
    /// stderr. The code is -1 if the command did not run to its end.
    pub fn run(&self, node: &str, line: &str, input: &[u8], timeout_secs: u64) -> (i32, String) {
        let request = CommandRequest { stdin: input.to_vec(), ..shell_request(line) }
            .with_timeout(Duration::from_secs(timeout_secs));

        match self.with_connection(node, |connection| connection.run(&request)).and_then(|run| run)
        {
            Ok(output) => {
                let code = if let CommandExit::Code(code) = output.exit { code } else { -1 };
                (code, output.stdout_text() + &output.stderr_text())
            }
            Err(error) => (-1, error.to_string()),
        }
    }

    /// Returns what `inventory init` would find on a machine.
    pub fn discover(&self, node: &str) -> Result<DiscoveredMachine, String> {
        let login = &self.machine(node).login;
        self.with_connection(node, |connection| discover_machine(login, connection))
            .map_err(|error| error.to_string())?
    }

    /// Runs a shell command that prints forever, and passes its output to `sink` until that returns
    /// `Break`. The command is started again after a lost connection or a reboot.
    pub fn follow(&self, node: &str, line: &str, mut sink: impl FnMut(&[u8]) -> ControlFlow<()>) {
        let request = shell_request(line).with_timeout(STREAM_TIMEOUT);
        while sink(&[]).is_continue() {
            // An error is expected while the machine is down. The caller notices missing output.
            let _ = self.connect(node).and_then(|mut link| link.stream(&request, &mut sink));
            thread::sleep(RECONNECT_INTERVAL);
        }
    }

    /// Resets a machine, as its reset button would. It boots again by itself.
    pub fn reset(&self, node: &str) -> Result<(), String> {
        let machine = self.machine(node);
        let (code, output) = self.run(node, &format!("{PRINT_BOOT_ID}; {RESET_SCRIPT}"), b"", 60);
        if code != 0 {
            return Err(format!("{node} cannot be reset through sysrq: exit {code}: {output}"));
        }

        *machine.reset_boot_id.lock().unwrap() = output.lines().next().map(str::to_owned);
        *machine.idle_connection.lock().unwrap() = None;
        thread::sleep(Duration::from_secs(1));
        Ok(())
    }

    /// Waits until a machine that was [reset](Self::reset) has booted and accepts logins.
    pub fn wait_for_boot(&self, node: &str) -> Result<(), String> {
        let old_boot_id = self.machine(node).reset_boot_id.lock().unwrap().take();
        let old_boot_id = old_boot_id.ok_or_else(|| format!("{node} was not reset"))?;

        let begin = Instant::now();
        loop {
            let (code, output) = self.run(node, PRINT_BOOT_ID, b"", 60);
            if code == 0 && !output.contains(&old_boot_id) {
                return Ok(());
            }
            if begin.elapsed() > BOOT_TIMEOUT {
                return Err(format!("{node} has not booted within {BOOT_TIMEOUT:?}: {output}"));
            }
            thread::sleep(RECONNECT_INTERVAL);
        }
    }

    /// Calls `work` with the idle connection if that has survived, and otherwise with a new one.
    fn with_connection<T>(
        &self,
        node: &str,
        work: impl FnOnce(&mut dyn Transport) -> T,
    ) -> Result<T, RemoteError> {
        let idle_connection = &self.machine(node).idle_connection;
        let mut idle = idle_connection.lock().unwrap_or_else(PoisonError::into_inner);
        let has_survived =
            idle.as_mut().is_some_and(|link| link.run(&CommandRequest::new(["true"])).is_ok());
        if !has_survived {
            *idle = None;
        }

        let mut connection = idle.take().map_or_else(|| self.connect(node), Ok)?;
        let result = work(connection.as_mut());
        *idle = Some(connection);
        Ok(result)
    }

    fn connect(&self, node: &str) -> Result<Box<dyn Transport>, RemoteError> {
        self.connector.connect(&ssh_target(&self.machine(node).login))
    }
}

fn shell_request(line: &str) -> CommandRequest {
    CommandRequest::new(["sh", "-c", line])
}
