//! A new inventory: machines that none describes yet are looked at, and the file is written whole or not at all.

use std::io::Write;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::context::Context;
use crate::engine::fleet::target;
use crate::error::{Error, Result};
use crate::inventory::model::{Node, Ssh};
use crate::inventory::rule;
use crate::remote::Transport;
use crate::remote::semaphore::Semaphore;
use crate::survey::discover::bare_node;

/// Logs in to machines that no inventory describes, all at once, and looks at each.
pub fn each<T: Send>(
    context: &Context,
    machines: &[String],
    look: impl Fn(&str, &Ssh, &Node, &mut dyn Transport) -> std::result::Result<T, String> + Sync,
) -> Result<Vec<T>> {
    let connector = context.connector();
    let gate = Semaphore::new(usize::from(context.global.jobs));
    let targets = machines.iter().map(|text| Ok((text, reach(text)?))).collect::<Result<Vec<_>>>()?;
    let look_at = |text: &String, ssh: &Ssh| -> Result<T> {
        let node = bare_node(text, ssh.clone());
        let mut transport = connector.connect(&target(&node))?;
        look(text, ssh, &node, transport.as_mut()).map_err(|e| Error::failed(e).node(text))
    };
    let (gate, look_at) = (&gate, &look_at);
    let found: Vec<Result<T>> = std::thread::scope(|scope| {
        let workers: Vec<_> = targets.iter().map(|(text, ssh)| scope.spawn(move || gate.pass(|| look_at(text, ssh)))).collect();
        workers.into_iter().map(|w| w.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    });
    let (mut good, mut faults) = (Vec::new(), Vec::new());
    for result in found {
        match result {
            Ok(found) => good.push(found),
            Err(fault) => faults.push(fault),
        }
    }
    match faults.len() {
        0 => Ok(good),
        1 => Err(faults.remove(0)),
        n => {
            let lines: Vec<String> = faults.iter().map(Error::message).collect();
            let mut hints: Vec<String> = faults.into_iter().flat_map(|e| e.hints).collect();
            hints.dedup();
            let message = format!("{n} machines could not be examined; nothing was written\n{}", lines.join("\n"));
            Err(Error::failed(message).with_hints(hints))
        }
    }
}

/// Keys of `ssh` in an inventory, for a machine that is reached so and has that address.
pub fn ways(ssh: &Ssh, address: Option<Ipv4Addr>) -> Vec<String> {
    let far = ssh.host.as_ref().filter(|h| address.is_none_or(|a| **h != a.to_string())).map(|h| format!("host: {h}"));
    [far, ssh.port.map(|p| format!("port: {p}")), ssh.user.as_ref().map(|u| format!("user: {u}"))].into_iter().flatten().collect()
}

/// `[user@]host[:port]`; all else is what ~/.ssh/config says.
pub fn reach(text: &str) -> Result<Ssh> {
    let to = rule::destination(text).map_err(|rule| Error::input(format!("{text:?} is not a machine")).hint(rule))?;
    Ok(Ssh { host: Some(to.host), port: to.port, user: to.user, ..Ssh::default() })
}

/// The refusal to write over a file.
pub fn exists(path: &Path) -> Error {
    Error::input(format!("{} exists already and was not changed", path.display()))
        .hint("name another file: mfsctl -i other.yaml inventory init")
}

/// Writes a whole file or none: a disk that is full leaves nothing behind.
pub fn write_new(path: &Path, text: &str) -> Result<()> {
    let show = path.display();
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(|e| match e.kind() {
        std::io::ErrorKind::AlreadyExists => exists(path),
        _ => {
            Error::failed(format!("cannot write {show}: {e}")).hint("its directory must exist and be writable; -i FILE names another place")
        }
    })?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|e| {
        let _ = std::fs::remove_file(path);
        Error::failed(format!("cannot write {show}: {e}"))
    })
}
