//! Renders the sources from which metadata can be restored, the chosen one, and what would be lost.
//! The entry point is [`render_restore_sources`].

use serde_json::{Value, json};

use super::format::{format_local_time, format_number, sanitize_line, wrap_paragraph};
use super::table::{
    CellTone, TableCell, plain_cell, render_table_with_wide_column, render_table_within,
};
use crate::health::restore::{
    RatedSource, RestoreAssessment, RestoreChoice, RestoreLoss, SourceRating,
};
use crate::inventory::model::Cluster;
use crate::plural::format_count;

/// Width that the other columns need next to the column of source names.
const OTHER_COLUMNS_WIDTH: u16 = 90;

/// Renders a table of the restore sources, best first and at most `width` columns wide, followed by
/// the recommended choice.
pub fn render_restore_sources(
    cluster: &Cluster,
    assessment: &RestoreAssessment,
    color: bool,
    width: Option<u16>,
) -> String {
    let rows: Vec<Vec<TableCell>> = assessment.sources.iter().map(restore_source_cells).collect();
    let headers =
        ["from", "where", "version", "reaches", "last change", "behind", "verdict", "why"];
    let title = format!(
        "Metadata of {}: {}",
        sanitize_line(&cluster.name),
        describe_file_system_id(assessment)
    );

    // Keep each name on one line, so that it can be copied into `--from`.
    let longest = assessment
        .sources
        .iter()
        .map(|source| source.name.chars().count() + 2)
        .max()
        .and_then(|n| u16::try_from(n).ok());
    let mut out = match width
        .zip(longest)
        .filter(|(width, min_width)| min_width.saturating_add(OTHER_COLUMNS_WIDTH) <= *width)
    {
        Some((width, min_width)) => format!(
            "{title}\n{}",
            render_table_with_wide_column(0, min_width, &headers, &rows, color, width)
        ),
        None => render_table_within(&title, &headers, &rows, color, width),
    };

    let wrap_width = usize::from(width.unwrap_or(100).max(60));
    out += &match &assessment.choice {
        Some(choice) => {
            wrap_paragraph("Best: ", &describe_restore_choice(assessment, choice), wrap_width)
        }
        None if assessment.id.is_none()
            && assessment.sources.iter().any(|source| source.reach.is_some()) =>
        {
            wrap_paragraph(
                "Best: ",
                "not known: it depends on which file system is yours",
                wrap_width,
            )
        }
        None => wrap_paragraph("Best: ", "none: there is nothing to restore from", wrap_width),
    };
    out
}

/// Builds the JSON document of the restore sources. `unreachable` lists the nodes that could not be
/// probed, with the reasons: a source on such a node is unknown, not absent.
pub fn restore_sources_json(
    cluster: &Cluster,
    assessment: &RestoreAssessment,
    unreachable: &[(String, String)],
) -> Value {
    let unreachable: Vec<Value> = unreachable
        .iter()
        .map(|(node, reason)| json!({ "node": node, "reason": reason }))
        .collect();
    json!({
        "format": 1,
        "cluster": cluster.name,
        "id": assessment.id.map(format_file_system_id),
        "id_from": assessment.id_origin,
        "sources": assessment.sources,
        "not_asked": unreachable,
        "choice": assessment.choice.as_ref().map(|choice| restore_choice_json(assessment, choice)),
    })
}

/// Builds the JSON object for the chosen source: its files, the version that it restores to, and
/// the loss.
pub fn restore_choice_json(assessment: &RestoreAssessment, choice: &RestoreChoice) -> Value {
    let name = |n: usize| assessment.sources.iter().find(|j| j.index == n).map(|j| j.name.clone());
    json!({
        "from": name(choice.base),
        "with": choice.extension.and_then(name),
        "metadata": choice.metadata,
        "id": choice.id.map(format_file_system_id),
        "version": choice.version,
        "restores_to": choice.next,
        "last_change": choice.last.map(|l| l.time),
        "loss": choice.loss,
    })
}

/// Describes in a sentence which sources a restore uses, which version it reaches, and what is
/// lost.
pub fn describe_restore_choice(assessment: &RestoreAssessment, choice: &RestoreChoice) -> String {
    let place = |n: usize| {
        assessment.sources.iter().find(|j| j.index == n).map_or("?", |j| j.location.as_str())
    };
    let with = choice
        .extension
        .map(|n| format!(" with changes from the {}", place(n)))
        .unwrap_or_default();
    let last = choice
        .last
        .map(|l| format!(", last change {}", format_local_time(l.time)))
        .unwrap_or_default();
    format!(
        "{} ({}){with}, to version {}{last}. Lost: {}",
        place(choice.base),
        choice.metadata.first().map_or("?", String::as_str),
        format_number(choice.next),
        describe_restore_loss(&choice.loss)
    )
}

/// Describes which changes a restore loses and when they were made, or returns `nothing`.
pub fn describe_restore_loss(loss: &RestoreLoss) -> String {
    let moment = |t: Option<u64>| t.map_or_else(|| "an unknown time".to_owned(), format_local_time);
    let times = format!("made from {} to {}", moment(loss.times.0), moment(loss.times.1));
    match (loss.changes, &loss.unknown_loss) {
        (None, None) => "nothing".to_owned(),
        (Some(range), None) => {
            format!(
                "{}, {} to {}, {times}",
                format_count(format_number(range.to - range.from + 1), "change"),
                range.from,
                range.to
            )
        }
        (None, Some(unknown)) => {
            format!("{unknown}; the last remaining change was made at {}", moment(loss.times.0))
        }
        (Some(range), Some(unknown)) => {
            format!("at least changes {} to {}, {times}; {unknown}", range.from, range.to)
        }
    }
}

/// Names the id of the cluster's file system and how it was determined, or states that it is not
/// known.
fn describe_file_system_id(assessment: &RestoreAssessment) -> String {
    match assessment.id {
        Some(id) => format!("file system {} ({})", format_file_system_id(id), assessment.id_origin),
        None => format!("it is not known which file system is yours ({})", assessment.id_origin),
    }
}

/// Formats a file system id as 16 hex digits.
fn format_file_system_id(id: u64) -> String {
    format!("{id:016x}")
}

/// Returns a source's location without the path, which its name already contains. The table has no
/// room for both.
fn location_without_path(source: &RatedSource) -> &str {
    let path = source.name.find('/').and_then(|at| source.name.get(at..)).unwrap_or_default();
    source.location.strip_suffix(path).unwrap_or(&source.location).trim_end_matches([':', ' '])
}

/// Returns the table cells of one restore source.
fn restore_source_cells(source: &RatedSource) -> Vec<TableCell> {
    let (rating, tone) = match source.rating {
        SourceRating::Best => ("best", CellTone::Good),
        SourceRating::Usable => ("usable", CellTone::Plain),
        SourceRating::Unusable => ("no", CellTone::Dim),
    };
    let reach = source.reach.as_ref();
    let dash = || "-".to_owned();
    let behind = match (source.changes_behind, source.seconds_behind) {
        (None | Some(0), _) => dash(),
        (Some(n), None) => format_count(format_number(n), "change"),
        (Some(n), Some(s)) => format!("{}, {s} s", format_count(format_number(n), "change")),
    };
    vec![
        plain_cell(&source.name),
        plain_cell(location_without_path(source)),
        plain_cell(reach.map_or_else(dash, |c| format_number(c.version))),
        plain_cell(reach.map_or_else(dash, |c| format_number(c.next_version))),
        plain_cell(reach.and_then(|c| c.last).map_or_else(dash, |l| format_local_time(l.time))),
        plain_cell(behind),
        (rating.to_owned(), tone),
        plain_cell(&source.reason),
    ]
}

#[cfg(test)]
mod tests {
    use moosefs::metadata::{ChangeRange, ChangeStamp, RestoreCandidate};

    use super::*;
    use crate::health::restore::{
        RestoreEvidence, RestoreSource, RestoreSourceKind, assess_restore_sources,
    };

    /// Builds a rated source that reaches version `next`, or has no metadata if `next` is 0.
    fn rated_source(place: &str, verdict: SourceRating, next: u64, reason: &str) -> RatedSource {
        let reach = (next > 0).then(|| RestoreCandidate {
            base: "metadata.mfs.back".into(),
            id: Some(7),
            version: 100,
            next_version: next,
            contiguous: true,
            missing: None,
            changelogs: vec!["changelog.0.mfs".into()],
            torn: Vec::new(),
            doubtful: Vec::new(),
            last: None,
        });

        let behind = (next > 0).then(|| 10_200 - next);
        let name = place.split(' ').next_back().unwrap().to_owned();
        let place = place.to_owned();
        RatedSource {
            index: 0,
            name,
            location: place,
            reach,
            changes_behind: behind,
            seconds_behind: None,
            torn: false,
            rating: verdict,
            reason: reason.into(),
        }
    }

    #[test]
    fn table_shows_sources_and_the_best_choice() {
        let cluster = crate::step::testing::reference_cluster();
        let loss = RestoreLoss {
            changes: Some(ChangeRange { from: 200, to: 10_199 }),
            times: (Some(1_700_000_000), None),
            unknown_loss: None,
        };
        let choice = RestoreChoice {
            base: 0,
            extension: None,
            metadata: vec!["metadata_ml.mfs.back".into()],
            versions: vec![100],
            id: Some(7),
            version: 100,
            next: 200,
            last: Some(ChangeStamp { id: 199, time: 1_700_000_000 }),
            loss,
        };

        let assessment = RestoreAssessment {
            id: Some(7),
            id_origin: "3 chunkserver disks belong to it".into(),
            sources: vec![
                rated_source(
                    "metalogger of node2",
                    SourceRating::Best,
                    200,
                    "it has the newest changes",
                ),
                rated_source("volume on node1", SourceRating::Unusable, 0, "it has no metadata"),
                rated_source("backup /b/prod-1", SourceRating::Usable, 150, "older"),
            ],
            choice: Some(choice),
        };

        let text = render_restore_sources(&cluster, &assessment, false, Some(140));
        for part in [
            "0000000000000007",
            "10,000 changes",
            "it has no metadata",
            "Lost: 10,000 changes, 200 to 10199",
            "an unknown time",
        ] {
            assert!(text.contains(part), "{part}:\n{text}");
        }

        assert!(text.contains(" backup ") && text.matches("/b/prod-1").count() == 1, "{text}");
        let path = "/var/backups/mfs/prod-20261123T221500Z";
        let sources = vec![rated_source(
            &format!("backup {path}"),
            SourceRating::Usable,
            150,
            "it has fewer changes than another",
        )];
        let long = render_restore_sources(
            &cluster,
            &RestoreAssessment { sources, choice: None, ..assessment.clone() },
            false,
            Some(140),
        );

        assert!(long.contains(path), "{long}");
        let open = render_restore_sources(
            &cluster,
            &RestoreAssessment { id: None, choice: None, ..assessment.clone() },
            false,
            Some(140),
        );
        assert!(
            open.contains("Best: not known") && !open.contains("nothing to restore from"),
            "{open}"
        );

        let document = restore_sources_json(
            &cluster,
            &assessment,
            &[("node1".to_owned(), "no route".to_owned())],
        );
        assert_eq!(document["not_asked"][0]["node"], "node1");
        assert_eq!(
            (&document["choice"]["from"], &document["choice"]["restores_to"]),
            (&json!("node2"), &json!(200))
        );
        assert_eq!(document["sources"][1]["verdict"], "unusable");
    }

    #[test]
    fn no_usable_source_is_reported() {
        let cluster = crate::step::testing::reference_cluster();
        let found = Err("no route\u{1b}[31m".to_owned());
        let source = RestoreSource {
            kind: RestoreSourceKind::Volume,
            node: Some("m1".into()),
            path: "/d".into(),
            current: true,
            backup_time: None,
            contents: found,
        };

        let assessment = assess_restore_sources(
            std::slice::from_ref(&source),
            &RestoreEvidence::default(),
            None,
        );
        let text = render_restore_sources(&cluster, &assessment, false, Some(100));
        assert!(
            text.contains("none: there is nothing") && text.contains("no route?[31m"),
            "{text}"
        );
        assert_eq!(super::describe_restore_loss(&RestoreLoss::default()), "nothing");
    }
}
