//! Reaches the nodes from the host, by running the system's ssh client inside the lab's namespace.
//! Start with [`Lab::exec`].

use std::fs;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::error::{LabError, Result};
use super::host_command::{HostCommand, HostCommandOutput};
use super::{Lab, namespace};

const PRIVATE_KEY_FILE: &str = "key";
const KNOWN_HOSTS_FILE: &str = "known_hosts";

impl Lab {
    /// Returns the private key that logs in as root, `admin` and `operator` on every node. For
    /// `operator`, sudo asks for the password `operator`.
    pub fn ssh_key_path(&self) -> PathBuf {
        self.dir.join(PRIVATE_KEY_FILE)
    }

    /// Returns the file with the nodes' SSH host keys.
    pub fn known_hosts_path(&self) -> PathBuf {
        self.dir.join(KNOWN_HOSTS_FILE)
    }

    /// Generates the lab's SSH key pair if it does not exist, and returns the public key.
    pub(super) fn ensure_ssh_key(&self) -> Result<String> {
        let public = self.ssh_key_path().with_extension("pub");
        if !public.exists() {
            let _ = fs::remove_file(self.ssh_key_path());
            HostCommand::new("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-C", "mfsctl-lab", "-f"])
                .arg(self.ssh_key_path())
                .run()?;
        }
        fs::read_to_string(&public).map_err(LabError::io(&public))
    }

    /// Runs a command as root on a node and collects its output. A failed login yields exit
    /// code 255.
    pub fn exec(&self, node: &str, argv: &[&str], timeout: Duration) -> Result<HostCommandOutput> {
        self.exec_as("root", node, argv, b"", timeout)
    }

    /// Runs a command as `user` on a node, with `input` on stdin, and collects its output.
    pub fn exec_as(
        &self,
        user: &str,
        node: &str,
        argv: &[&str],
        input: &[u8],
        timeout: Duration,
    ) -> Result<HostCommandOutput> {
        let command = HostCommand::new("ssh")
            .args(ssh_arguments(&self.dir, user, self.node_spec(node)?.address))
            .arg("--")
            .arg(quote_command(argv));
        namespace::run_in_namespace(&self.namespace_path(), || {
            command.stdin(input).timeout(timeout).output()
        })
    }

    /// Runs ssh on the caller's terminal, with a login shell if `argv` is empty. Returns the exit
    /// code, or 124 after the timeout.
    pub fn ssh_interactive(
        &self,
        user: &str,
        node: &str,
        argv: &[&str],
        timeout: Option<Duration>,
    ) -> Result<i32> {
        let mut command = Command::new("ssh");
        command.args(ssh_arguments(&self.dir, user, self.node_spec(node)?.address));
        if !argv.is_empty() {
            command.arg("--").arg(quote_command(argv));
        }

        let mut child = namespace::run_in_namespace(&self.namespace_path(), || {
            command.spawn().map_err(LabError::io_context("start ssh"))
        })?;
        let started = Instant::now();
        loop {
            if let Some(status) = child.try_wait().map_err(LabError::io_context("wait for ssh"))? {
                return Ok(status.code().unwrap_or(255));
            }
            if timeout.is_some_and(|d| started.elapsed() > d) {
                let _ = child.kill();
                let _ = child.wait();
                return Ok(124);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until the node's SSH server sends its banner.
    pub fn wait_for_ssh(&self, node: &str, timeout: Duration) -> Result<()> {
        let address = self.node_spec(node)?.address;
        let started = Instant::now();
        namespace::run_in_namespace(&self.namespace_path(), || {
            loop {
                let Err(reason) = probe_ssh_banner(address, Duration::from_secs(5)) else {
                    return Ok(());
                };
                if started.elapsed() > timeout {
                    let what = format!("{node}: ssh at {address}");
                    return Err(LabError::Timeout {
                        what,
                        seconds: timeout.as_secs(),
                        detail: reason.to_string(),
                    });
                }
                std::thread::sleep(Duration::from_millis(200));
            }
        })
    }
}

/// Returns the ssh arguments for logging in to a node of the lab in `dir`.
fn ssh_arguments(dir: &Path, user: &str, address: Ipv4Addr) -> Vec<String> {
    let options = [
        "BatchMode=yes",
        "IdentitiesOnly=yes",
        "StrictHostKeyChecking=yes",
        &format!("UserKnownHostsFile={}", dir.join(KNOWN_HOSTS_FILE).display()),
        "GlobalKnownHostsFile=/dev/null",
        "HostKeyAlgorithms=ssh-ed25519",
        // The default, a post-quantum key exchange, costs several times as much CPU time.
        "KexAlgorithms=curve25519-sha256",
        "ConnectTimeout=10",
        "ServerAliveInterval=5",
        "ServerAliveCountMax=3",
        "LogLevel=ERROR",
    ];

    let mut argv: Vec<String> = ["-F", "none", "-i"].map(str::to_owned).into();
    argv.push(dir.join(PRIVATE_KEY_FILE).display().to_string());
    argv.extend(options.into_iter().flat_map(|option| ["-o", option]).map(str::to_owned));
    argv.push(format!("{user}@{address}"));
    argv
}

/// Connects to port 22 and checks that the server sends an SSH banner.
fn probe_ssh_banner(address: Ipv4Addr, timeout: Duration) -> std::io::Result<()> {
    let mut stream =
        TcpStream::connect_timeout(&SocketAddr::new(IpAddr::V4(address), 22), timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    let mut banner = [0; 4];
    stream.read_exact(&mut banner)?;
    if &banner == b"SSH-" { Ok(()) } else { Err(std::io::Error::other("no ssh greeting")) }
}

/// Joins `argv` into the single line that ssh passes to the remote shell, quoting each argument so
/// that it arrives unchanged.
fn quote_command(argv: &[&str]) -> String {
    argv.iter().map(|w| format!("'{}'", w.replace('\'', r"'\''"))).collect::<Vec<_>>().join(" ")
}

/// Renders a `known_hosts` file from each node's name, address and host key. A node is listed by
/// both address and name.
pub fn render_known_hosts<'a>(nodes: impl Iterator<Item = (&'a str, Ipv4Addr, String)>) -> String {
    nodes
        .map(|(name, address, key)| {
            let key: Vec<&str> = key.split_whitespace().take(2).collect();
            format!("{address},{name} {}\n", key.join(" "))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_arguments_reach_the_shell_unchanged() {
        let argv = ["printf", "%s|", "a b", "it's", "$HOME", ""];
        let out = HostCommand::new("sh").args(["-c", &quote_command(&argv)]).run().unwrap();
        assert_eq!(out.stdout_text(), "a b|it's|$HOME||");
    }

    #[test]
    fn known_hosts_have_no_comment() {
        let text = render_known_hosts(
            [("node1", Ipv4Addr::new(10, 0, 0, 1), "ssh-ed25519 AAAA node1".to_owned())]
                .into_iter(),
        );
        assert_eq!(text, "10.0.0.1,node1 ssh-ed25519 AAAA\n");
    }

    #[test]
    fn host_keys_are_always_checked() {
        let argv = ssh_arguments(Path::new("/s"), "root", Ipv4Addr::new(10, 0, 0, 1));
        assert!(
            argv.contains(&"StrictHostKeyChecking=yes".to_owned())
                && argv.contains(&"UserKnownHostsFile=/s/known_hosts".to_owned())
        );
        assert_eq!(argv.last().unwrap(), "root@10.0.0.1");
    }
}
