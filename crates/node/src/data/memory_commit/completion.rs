//! Adds the tail of an open session to a volume on which no mfsmaster runs, so that whoever reads or
//! copies that volume gets every acknowledged change. The entry point is [`complete_changelog`].

use std::fs::{self, File};
use std::io;
use std::path::Path;

use node_files::ha;

use super::recovery;
use crate::data::metadata::changes::{self, ChangelogFile};
use crate::data::metadata::{self, base, edit, memory_tail};
use crate::host::{files, no_follow};
use crate::quorum::peer_channel::tail::SessionId;
use crate::settings::HaSettings;

/// Returns the session that the volume at `root` names, unless a clean stop has followed it.
pub fn find_open_session(root: &Path, data: &Path) -> io::Result<Option<SessionId>> {
    let marker = ha::MEMORY_SESSION.path.trim_start_matches("**/");
    let text = files::read_optional(&root.join(marker))?;

    let is_open = text.is_some() && base::find_newest_base(data, None).1.is_none();
    let parse = |text: String| SessionId::parse(text.trim()).unwrap_or(SessionId::UNKNOWN);
    Ok(text.filter(|_| is_open).map(parse))
}

/// Appends the changes of the session `id` that the changelog in `data` lacks. Returns false if no
/// master has a tail that continues it. The session stays open, so a start checks it again.
pub fn complete_changelog(settings: &HaSettings, data: &Path, id: SessionId) -> io::Result<bool> {
    let Some(tail) = recovery::search_both_masters(settings, id).flatten() else {
        return Ok(false);
    };
    let (Some(base), Ok(next_id)) =
        (base::find_newest_base(data, None).0, metadata::reachable_version(data))
    else {
        return Ok(false);
    };
    let Some(missing) = memory_tail::find_missing_lines(data, &tail, next_id)? else {
        return Ok(false);
    };
    if missing.is_empty() {
        return Ok(true);
    }

    // A restore recognises its copy of a file by the size and the modification time.
    let path = ChangelogFile::current(data).path;
    let modified = fs::metadata(&path).and_then(|meta| meta.modified()).ok();
    if modified.is_some() {
        cut_incomplete_line(&path)?;
    }
    edit::append_all_or_nothing(&path, &data.join(base.name), &missing.concat())?;
    modified.map_or(Ok(()), |time| File::open(&path)?.set_modified(time))?;
    Ok(true)
}

fn cut_incomplete_line(path: &Path) -> io::Result<()> {
    let (offset, last) = changes::read_last_line(path)?;
    if last.ends_with(b"\n") {
        return Ok(());
    }
    no_follow::options().write(true).open(path)?.set_len(offset)
}
