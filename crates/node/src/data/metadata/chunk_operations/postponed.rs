//! Keeps the operations that a start could not decide on the volume, for a later start. The entry
//! points are [`read_postponed`] and [`store_postponed`].
//!
//! That start has released their locks, so in the changelog they look as if they had ended.

use std::io;
use std::path::Path;

use moosefs::metadata::ChangeStamp;

use super::{ChunkOperation, Position};
use crate::data::metadata::changes::{first_change_id, try_list_changelogs};
use crate::host::files;

/// Returns the operations in `file` after which the changelogs in `data` still have every change.
pub fn read_postponed(file: &Path, data: &Path) -> io::Result<Vec<ChunkOperation>> {
    let Some(text) = files::read_optional(file)? else { return Ok(Vec::new()) };
    let logs = try_list_changelogs(data)?;
    let oldest_id = logs.iter().rev().find_map(|log| first_change_id(&log.path));

    let is_covered =
        |operation: &ChunkOperation| oldest_id.is_some_and(|id| id <= operation.change.id);
    Ok(text.lines().filter_map(parse_line).filter(is_covered).collect())
}

/// Replaces the content of `file` with `operations`, or removes it if there are none.
pub fn store_postponed(file: &Path, operations: &[ChunkOperation]) -> io::Result<()> {
    if operations.is_empty() {
        return files::remove_if_exists(file);
    }

    file.parent().map(files::create_private_directory).transpose()?;
    files::write_durably(file, &Vec::from_iter(operations.iter().map(format_line)).join("\n"))
}

fn format_line(operation: &ChunkOperation) -> String {
    let ChunkOperation { change: ChangeStamp { id, time }, result: (chunk, version), .. } =
        operation;
    let (previous, previous_version) = operation.predecessor.unwrap_or_default();
    let Position { inode, index } = operation.position.unwrap_or(Position { inode: 0, index: 0 });
    format!("{id} {time} {chunk} {version} {previous} {previous_version} {inode} {index}")
}

fn parse_line(line: &str) -> Option<ChunkOperation> {
    let numbers: Vec<u64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [id, time, chunk, version, previous, previous_version, inode, index] = numbers[..] else {
        return None;
    };

    Some(ChunkOperation {
        change: ChangeStamp { id, time },
        result: (chunk, version.try_into().ok()?),
        predecessor: (previous != 0).then_some((previous, previous_version.try_into().ok()?)),
        position: (inode != 0).then_some(Position { inode, index }),
    })
}
