//! Releases the chunk locks that a wait for a quorum has orphaned. The entry point is
//! [`release_orphaned_locks`].
//!
//! Every client has lost its connection during the wait, and with it any reply that granted a lock.
//! Its write would hang until that lock expires after two minutes. This does for a running
//! mfsmaster what [`crate::metadata::locks`] does before a start.

use std::error::Error;
use std::fs;
use std::net::TcpStream;
use std::time::Duration;

use moosefs::protocol::files::{FileSystemSession, FilesError, SessionKind};

use super::context::StepContext;
use crate::machine::unix_time;
use crate::metadata::locks::list_chunks_locked_at;
use crate::settings::ADMIN_SESSION_NAME;

/// How long mfsmaster may take to answer. Locks that expire sooner are left alone, because their
/// chunks could be deleted meanwhile.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Releases all write locks. The caller holds clients back, so that none gets a new one meanwhile.
/// A failure is only logged.
pub fn release_orphaned_locks(context: &StepContext) {
    match try_release(context) {
        Ok(0) => {}
        Ok(count) => {
            context.log(&format!("{count} writes were in progress: their locks are released"))
        }
        Err(error) => context.log(&format!(
            "the locks of interrupted writes cannot be released, and expire within two minutes: \
             {error}"
        )),
    }
}

fn try_release(context: &StepContext) -> Result<usize, Box<dyn Error>> {
    let mut session = open_writable_session(context)?;

    let at = unix_time().cast_unsigned() + TIMEOUT.as_secs();
    let result = list_chunks_locked_at(&context.settings.data_path, at).and_then(|chunks| {
        session.unlock_chunks(&chunks).map(|()| chunks.len()).map_err(|error| error.to_string())
    });

    session.close();
    Ok(result?)
}

/// Opens a session through any export of `/` that lets this node write.
fn open_writable_session(
    context: &StepContext,
) -> Result<FileSystemSession<'static>, Box<dyn Error>> {
    let address = context.master_address().ok_or("invalid virtual IP")?;
    let exports = fs::read_to_string(context.settings.master_cfg.with_file_name("mfsexports.cfg"))?;

    for password in list_root_passwords(&exports) {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;

        match FileSystemSession::open(stream, SessionKind::Root, ADMIN_SESSION_NAME, password) {
            Ok(session) if session.rights().write => return Ok(session),
            Ok(session) => session.close(),
            Err(FilesError::Status(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err("no export of / lets this master write".into())
}

/// Returns the password, if any, of each export of `/` in the text of `mfsexports.cfg`.
fn list_root_passwords(exports: &str) -> impl Iterator<Item = Option<&str>> {
    exports.lines().filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        [network, "/", options, ..] if !network.starts_with('#') => {
            Some(options.split(',').find_map(|option| option.strip_prefix("password=")))
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::list_root_passwords;

    #[test]
    fn only_exports_of_the_root_are_tried() {
        let exports = "#* / rw,password=old\n\
                       *\t/\tro\n\
                       * /tenant rw,password=theirs\n\
                       10.0.0.0/24\t/\trw,password=ours,maproot=0\n";

        assert_eq!(Vec::from_iter(list_root_passwords(exports)), [None, Some("ours")]);
    }
}
