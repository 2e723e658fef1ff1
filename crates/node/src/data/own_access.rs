//! Opens a session with the active master through mfsctl's own export. Start with
//! [`with_session`].

use std::error::Error;
use std::fs;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use moosefs::protocol::files::{FileSystemSession, SessionKind};
use node_files::moosefs::{ADMIN_MOUNT, split_exports};

use crate::settings::HaSettings;

/// How long the master may be silent. During a long request it sends a keep-alive every second.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `work` in a session of the whole file system. Fails only if the session cannot be opened.
pub fn with_session<T>(
    settings: &HaSettings,
    work: impl FnOnce(&mut FileSystemSession) -> T,
) -> Result<T, Box<dyn Error>> {
    let mut session = open_session(settings, SILENCE_TIMEOUT)?;
    let result = work(&mut session);
    session.close();
    Ok(result)
}

/// Opens a session of the whole file system, with the password from this master's exports.
/// `timeout` limits the connection, and each read.
pub fn open_session(
    settings: &HaSettings,
    timeout: Duration,
) -> Result<FileSystemSession<'static>, Box<dyn Error>> {
    let exports = fs::read_to_string(settings.master_cfg.with_file_name("mfsexports.cfg"))?;

    let address = SocketAddr::new(settings.vip.parse::<IpAddr>()?, settings.master_port);
    let stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;

    Ok(FileSystemSession::open(stream, SessionKind::Root, ADMIN_MOUNT, find_password(&exports))?)
}

/// Returns the password of the first of mfsctl's own exports, which is that of the masters.
fn find_password(exports: &str) -> Option<&str> {
    let (_, own) = split_exports(exports);
    own.lines().next()?.rsplit_once(",password=").map(|(_, password)| password)
}

#[cfg(test)]
mod tests {
    use node_files::moosefs::OWN_EXPORTS_HEADING;

    use super::*;

    #[test]
    fn the_password_of_a_users_export_is_never_used() {
        let theirs = "10.0.0.0/24\t/\trw,admin,maproot=0,password=theirs\n";
        let ours = "10.0.0.1\t/\trw,admin,password=ours\n10.0.0.3\t/\tro,password=copy\n";

        assert_eq!(find_password(theirs), None);
        assert_eq!(find_password(&[theirs, OWN_EXPORTS_HEADING, ours].concat()), Some("ours"));
    }
}
