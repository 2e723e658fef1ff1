//! Ways into a node from the host: the system's ssh client inside the lab's namespace.

use std::fs;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::error::{LabError, Result};
use super::tool::{Output, Tool};
use super::{Lab, namespace};

const KEY: &str = "key";
const KNOWN_HOSTS: &str = "known_hosts";

impl Lab {
    /// Private key for root, `admin` and `operator` (whose sudo asks for the password `operator`) on every node.
    pub fn key(&self) -> PathBuf {
        self.dir.join(KEY)
    }

    pub fn known_hosts(&self) -> PathBuf {
        self.dir.join(KNOWN_HOSTS)
    }

    /// Makes the key pair when there is none; gives the public key.
    pub(super) fn ensure_key(&self) -> Result<String> {
        let public = self.key().with_extension("pub");
        if !public.exists() {
            let _ = fs::remove_file(self.key());
            Tool::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-C", "mfsctl-lab", "-f"]).arg(self.key()).run()?;
        }
        fs::read_to_string(&public).map_err(LabError::io(&public))
    }

    /// Runs a command as root on a node and collects its output; that of a failed login has code 255.
    pub fn exec(&self, node: &str, argv: &[&str], deadline: Duration) -> Result<Output> {
        self.exec_as("root", node, argv, b"", deadline)
    }

    /// Runs a command on a node as another user, with input.
    pub fn exec_as(&self, user: &str, node: &str, argv: &[&str], input: &[u8], deadline: Duration) -> Result<Output> {
        let tool = Tool::new("ssh").args(arguments(&self.dir, user, self.node(node)?.address)).arg("--").arg(line(argv));
        namespace::within(&self.namespace(), || tool.input(input).within(deadline).output())
    }

    /// Runs ssh on the caller's own terminal; without a command it is a login. Gives the exit code, 124 past the deadline.
    pub fn attach(&self, user: &str, node: &str, argv: &[&str], deadline: Option<Duration>) -> Result<i32> {
        let mut command = Command::new("ssh");
        command.args(arguments(&self.dir, user, self.node(node)?.address));
        if !argv.is_empty() {
            command.arg("--").arg(line(argv));
        }
        let mut child = namespace::within(&self.namespace(), || command.spawn().map_err(LabError::act("start ssh")))?;
        let begun = Instant::now();
        loop {
            if let Some(status) = child.try_wait().map_err(LabError::act("wait for ssh"))? {
                return Ok(status.code().unwrap_or(255));
            }
            if deadline.is_some_and(|d| begun.elapsed() > d) {
                let _ = child.kill();
                let _ = child.wait();
                return Ok(124);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    pub fn wait_ssh(&self, node: &str, limit: Duration) -> Result<()> {
        let (address, begun) = (self.node(node)?.address, Instant::now());
        namespace::within(&self.namespace(), || {
            loop {
                let Err(reason) = greeting(address, Duration::from_secs(5)) else { return Ok(()) };
                if begun.elapsed() > limit {
                    let what = format!("{node}: ssh at {address}");
                    return Err(LabError::Timeout { what, seconds: limit.as_secs(), detail: reason.to_string() });
                }
                std::thread::sleep(Duration::from_millis(200));
            }
        })
    }
}

/// ssh's words for a login to a node of the lab in `dir`.
fn arguments(dir: &Path, user: &str, address: Ipv4Addr) -> Vec<String> {
    let options = [
        "BatchMode=yes",
        "IdentitiesOnly=yes",
        "StrictHostKeyChecking=yes",
        &format!("UserKnownHostsFile={}", dir.join(KNOWN_HOSTS).display()),
        "GlobalKnownHostsFile=/dev/null",
        "HostKeyAlgorithms=ssh-ed25519",
        "ConnectTimeout=10",
        "ServerAliveInterval=5",
        "ServerAliveCountMax=3",
        "LogLevel=ERROR",
    ];
    let mut words: Vec<String> = ["-F", "none", "-i"].map(str::to_owned).into();
    words.push(dir.join(KEY).display().to_string());
    words.extend(options.into_iter().flat_map(|option| ["-o", option]).map(str::to_owned));
    words.push(format!("{user}@{address}"));
    words
}

fn greeting(address: Ipv4Addr, limit: Duration) -> std::io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::new(IpAddr::V4(address), 22), limit)?;
    stream.set_read_timeout(Some(limit))?;
    let mut banner = [0; 4];
    stream.read_exact(&mut banner)?;
    if &banner == b"SSH-" { Ok(()) } else { Err(std::io::Error::other("no ssh greeting")) }
}

/// ssh hands the node's shell one line: every word is quoted, so that it arrives as it is.
fn line(argv: &[&str]) -> String {
    argv.iter().map(|w| format!("'{}'", w.replace('\'', r"'\''"))).collect::<Vec<_>>().join(" ")
}

/// The content of known_hosts for nodes and their keys, by address and by name.
pub fn known_hosts<'a>(nodes: impl Iterator<Item = (&'a str, Ipv4Addr, String)>) -> String {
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
    fn words_reach_the_shell_as_they_are() {
        let words = ["printf", "%s|", "a b", "it's", "$HOME", ""];
        let out = Tool::new("sh").args(["-c", &line(&words)]).run().unwrap();
        assert_eq!(out.text(), "a b|it's|$HOME||");
    }

    #[test]
    fn known_hosts_have_no_comment() {
        let text = known_hosts([("node1", Ipv4Addr::new(10, 0, 0, 1), "ssh-ed25519 AAAA node1".to_owned())].into_iter());
        assert_eq!(text, "10.0.0.1,node1 ssh-ed25519 AAAA\n");
    }

    #[test]
    fn host_keys_are_always_checked() {
        let words = arguments(Path::new("/s"), "root", Ipv4Addr::new(10, 0, 0, 1));
        assert!(words.contains(&"StrictHostKeyChecking=yes".to_owned()) && words.contains(&"UserKnownHostsFile=/s/known_hosts".to_owned()));
        assert_eq!(words.last().unwrap(), "root@10.0.0.1");
    }
}
