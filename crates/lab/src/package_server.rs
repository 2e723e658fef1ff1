//! Manages the process that serves packages to the nodes. It belongs to one lab and is stopped with
//! it. The entry point is [`ensure_package_server`].

use std::fs::OpenOptions;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::error::{LabError, Result};
use super::process::ProcessFilter;
use super::{Lab, http, namespace, process};

/// The port of the package repository on the bridge address.
pub const PACKAGE_SERVER_PORT: u16 = 8080;

/// Returns the first arguments of the package server of the lab in `dir`, which identify it.
fn identifying_arguments(dir: &Path) -> [String; 3] {
    ["lab".into(), "serve".into(), format!("--lab={}", dir.display())]
}

/// Returns the filter that finds the package server of the lab in `dir`. The program can have any
/// name, because users rename it. The arguments must match in full, because one lab's name can be a
/// prefix of another's.
pub(super) fn package_server_filter(dir: &Path) -> ProcessFilter {
    ProcessFilter {
        program_prefix: String::new(),
        argument_prefix: identifying_arguments(dir).join("\0") + "\0",
        leader: None,
    }
}

/// Serves `root` over HTTP on `address`, and returns only on failure. The calling process must
/// already be in the lab's namespace.
pub fn serve_packages(address: Ipv4Addr, root: &Path) -> Result<()> {
    let listener = TcpListener::bind((address, PACKAGE_SERVER_PORT))
        .map_err(LabError::io_context(format!("listen on {address}:{PACKAGE_SERVER_PORT}")))?;
    http::serve_directory(&listener, root).map_err(LabError::io(root))
}

/// Starts `program` as the lab's package server unless one already accepts connections, and waits
/// up to 10 s until it does.
pub(super) fn ensure_package_server(lab: &Lab, program: &Path) -> Result<()> {
    let filter = package_server_filter(&lab.dir);
    let address = lab.record.spec.gateway;
    if !process::find_processes(&filter).is_empty() && accepts_connections(lab, address) {
        return Ok(());
    }

    process::kill_processes("package server", &filter)?;
    let path = lab.dir.join("server.log");
    let log =
        OpenOptions::new().create(true).append(true).open(&path).map_err(LabError::io(&path))?;
    let stderr = log.try_clone().map_err(LabError::io(&path))?;
    let mut child = namespace::run_in_namespace(&lab.namespace_path(), || {
        let mut command = Command::new("setsid");
        command
            .arg(program)
            .args(identifying_arguments(&lab.dir))
            .arg("--root")
            .arg(&lab.record.repository);
        command.arg("--address").arg(address.to_string()).current_dir("/");
        command.stdin(Stdio::null()).stdout(log).stderr(stderr);
        command.spawn().map_err(LabError::io_context("start the package server"))
    })?;

    let deadline = Instant::now() + Duration::from_secs(10);
    while !accepts_connections(lab, address) {
        let exit_status = child.try_wait().map_err(LabError::io_context("package server"))?;
        if exit_status.is_some() || Instant::now() > deadline {
            let detail = std::fs::read_to_string(&path).unwrap_or_default();
            return Err(LabError::Timeout { what: "package server".into(), seconds: 10, detail });
        }
        std::thread::sleep(Duration::from_millis(20));
    }

    std::thread::spawn(move || child.wait());
    Ok(())
}

/// Returns whether the package server's port in the lab accepts a TCP connection within 2 s.
fn accepts_connections(lab: &Lab, address: Ipv4Addr) -> bool {
    let connect = || {
        TcpStream::connect_timeout(
            &SocketAddr::from((address, PACKAGE_SERVER_PORT)),
            Duration::from_secs(2),
        )
        .map(drop)
        .map_err(LabError::io_context("package server"))
    };
    namespace::run_in_namespace(&lab.namespace_path(), connect).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_finds_the_server_of_one_lab_under_any_program_name() {
        let labs = tempfile::tempdir().unwrap();
        let (lab, lab2) = (labs.path().join("lab"), labs.path().join("lab2"));
        // Each shell prints a line once it runs, and then blocks until its input is closed.
        let spawn = |arguments: &[String]| {
            let mut child = Command::new("sh")
                .args(["-c", "echo; read -r _"])
                .args(arguments)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut [0]).unwrap();
            child
        };

        let mut server = spawn(&identifying_arguments(&lab));
        let mut other_server = spawn(&identifying_arguments(&lab2));
        let mut search = spawn(&[format!("--lab={}", lab.display())]);
        let found = process::find_processes(&package_server_filter(&lab));
        for child in [&mut server, &mut other_server, &mut search] {
            child.wait().unwrap();
        }

        assert_eq!(found.iter().map(|process| process.pid).collect::<Vec<_>>(), [server.id()]);
    }
}
