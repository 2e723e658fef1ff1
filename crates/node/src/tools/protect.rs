//! `mfs-ha protect`: keeps the users of an existing file system apart. The entry point is
//! [`run_protect_command`].

use std::collections::BTreeSet;
use std::error::Error;
use std::process::ExitCode;

use moosefs::protocol::files::{FileSystemSession, FilesError, InodeAttributes};
use node_files::ha;

use crate::data::own_access::with_session;
use crate::host::files;
use crate::settings::HaSettings;

const STICKY_BIT: u16 = 0o1000;

/// Protects the snapshots in the directories that `args` name, and records that on the volume.
///
/// The first run also makes a root directory of mode 0777 sticky, unless `args` begin with
/// `--keep-root-mode`. Later runs leave the mode to the operator.
pub fn run_protect_command(settings: &HaSettings, args: &[String]) -> ExitCode {
    let (keeps_root_mode, directories) = match args {
        [flag, rest @ ..] if flag == "--keep-root-mode" => (true, rest),
        _ => (false, args),
    };
    if directories.is_empty() || !directories.iter().all(|path| path.starts_with('/')) {
        return crate::log_failure("usage: mfs-ha protect [--keep-root-mode] DIRECTORY...", 64);
    }

    let result = protect(settings, keeps_root_mode, directories);
    crate::exit_code_for(result.map_err(|error| error.to_string()), "protect")
}

fn protect(
    settings: &HaSettings,
    keeps_root_mode: bool,
    directories: &[String],
) -> Result<(), Box<dyn Error>> {
    let record_path = settings.path_of(ha::PROTECTED);
    let in_record = |error| format!("{}: {error}", record_path.display());
    let record = files::read_optional(&record_path).map_err(in_record)?;
    let makes_root_sticky = record.is_none() && !keeps_root_mode;

    match with_session(settings, |session| {
        protect_in_session(session, makes_root_sticky, directories)
    }) {
        Ok(result) => result?,
        // Such a master has no snapshots of mfsctl either.
        Err(error) if matches!(error.downcast_ref(), Some(FilesError::TooOld(_))) => {
            crate::print_output(&format!("nothing is protected: {error}"));
        }
        Err(error) => return Err(format!("the master: {error}").into()),
    }

    let recorded = record.iter().flat_map(|text| text.lines());
    let all = BTreeSet::from_iter(recorded.chain(directories.iter().map(String::as_str)));
    let text = Vec::from_iter(all).join("\n");
    Ok(files::write_durably(&record_path, &text).map_err(in_record)?)
}

fn protect_in_session(
    session: &mut FileSystemSession,
    makes_root_sticky: bool,
    directories: &[String],
) -> Result<(), Box<dyn Error>> {
    let root = session.lookup_path(b"/")?;
    if makes_root_sticky && root.attr.mode == 0o777 {
        let sticky = InodeAttributes { mode: root.attr.mode | STICKY_BIT, ..root.attr };
        session.set_ownership(root.inode, &sticky).map_err(|error| format!("/: {error}"))?;
    }

    for path in directories {
        let protected = session.protect_existing_snapshots(path.as_bytes());
        protected.map_err(|error| format!("{path}: {error}"))?;
    }
    Ok(())
}
