//! Explains why a restore source is used, could be used or is unusable. The entry point is
//! [`explain_source_rating`].

use moosefs::metadata::{
    FileSummary, MetadataDirectory, MetadataFileKind, MetadataHeader, MetadataSummary,
    RestoreCandidate,
};

use super::history::NewestKnownChange;
use super::source::RestoreSource;

/// Explains why a source is used, could be used or is unusable. `is_extension` is `None` if the
/// restore does not use the source, and otherwise tells whether it only adds changelogs to the
/// chosen one.
pub(super) fn explain_source_rating(
    source: &RestoreSource,
    reach: Option<&RestoreCandidate>,
    id: Option<u64>,
    newest: NewestKnownChange,
    is_extension: Option<bool>,
) -> String {
    let directory = match &source.contents {
        Err(reason) => return reason.clone(),
        Ok(directory) => directory,
    };
    let extension_remark = "its changelogs add changes that the best copy lacks";
    let Some(reach) = reach else {
        let reason = explain_missing_metadata(directory, id);
        return if is_extension == Some(true) {
            format!("{reason}; {extension_remark}")
        } else {
            reason
        };
    };

    let mut remarks = Vec::new();
    match is_extension {
        Some(true) => remarks.push(extension_remark.to_owned()),
        Some(false) => remarks.push("it has the newest changes".to_owned()),
        None => {}
    }
    if reach.next_version > newest.next {
        remarks.push(
            "it has later changes than the current copies: they were discarded earlier, or older \
             metadata was restored"
                .to_owned(),
        );
    } else if !source.current && is_extension.is_none() {
        remarks.push(
            if reach.next_version == newest.next {
                "it has the same version as the newest copy"
            } else {
                "older"
            }
            .to_owned(),
        );
    }

    if !reach.torn.is_empty() {
        remarks.push(format!(
            "{} ends with an incomplete line, which is removed from a working copy",
            reach.torn.join(", ")
        ));
    }

    if let Some(gap) = reach.missing {
        remarks.push(format!("it lacks changes {gap}, so later changes cannot be used"));
    }
    let mixed_history = |name: &&String| {
        let content = directory.file(name).map(|file| &file.content);
        matches!(content, Some(FileSummary::Changelog(log)) if log.disordered > 0)
    };
    let (mixed_history, damaged): (Vec<&String>, Vec<&String>) =
        reach.doubtful.iter().partition(mixed_history);
    for name in mixed_history {
        remarks.push(format!(
            "the change numbers in {name} go backwards: it mixes two histories and cannot be used \
             from there on"
        ));
    }

    for name in damaged {
        remarks.push(format!("{name} is damaged inside or could not be read"));
    }
    if let Some(stray) = describe_foreign_metadata(directory, id) {
        remarks.push(stray);
    }
    if remarks.is_empty() { "complete".to_owned() } else { remarks.join("; ") }
}

/// Explains why a directory has no usable metadata of file system `id`.
fn explain_missing_metadata(directory: &MetadataDirectory, id: Option<u64>) -> String {
    if !directory.present {
        return "there is no such directory".to_owned();
    }
    if let Some(foreign) = describe_foreign_metadata(directory, id) {
        return foreign;
    }

    let mut broken = directory.files.iter().filter(|f| f.kind.is_restore_base()).map(|f| match &f
        .content
    {
        FileSummary::Unread(reason) => format!("{}: {reason}", f.name),
        FileSummary::Metadata(m) if m.header == MetadataHeader::Fresh => {
            format!("{} is an EMPTY file system", f.name)
        }
        FileSummary::Metadata(m) if !m.has_end_marker => {
            format!("{} is truncated, or is not metadata", f.name)
        }
        FileSummary::Metadata(MetadataSummary {
            header: MetadataHeader::Foreign(begin), ..
        }) => {
            format!("the header of {} is damaged: it begins with {begin:?}", f.name)
        }
        _ => format!("{} cannot be used", f.name),
    });

    if let Some(broken) = broken.next() {
        return broken;
    }
    if directory.files.iter().any(|f| f.kind == MetadataFileKind::Empty) {
        return "only metadata.mfs.empty, which is an EMPTY file system".to_owned();
    }
    if directory.scanned_changelogs().next().is_some() {
        return "changelogs without metadata".to_owned();
    }
    "it has no metadata".to_owned()
}

/// Describes a metadata file in `directory` that belongs to another file system than `id`, if there
/// is one.
fn describe_foreign_metadata(directory: &MetadataDirectory, id: Option<u64>) -> Option<String> {
    let id = id?;
    let other = directory
        .restore_candidates()
        .into_iter()
        .find_map(|c| Some((c.base, c.id.filter(|other| *other != id)?)));
    other.map(|(base, other)| format!("{base} belongs to another file system ({other:016x})"))
}
