//! The findings in `mfsctl status` of an unhealthy cluster. The entry point is [`render_problems`].

use super::render_finding_message;
use crate::health::{Finding, Severity};
use crate::report::format::{sanitize_line, wrap_paragraph};

const MORE_DETAILS: &str =
    "`mfsctl status -v` shows all details; `mfsctl doctor` looks for causes.";

/// Renders the findings that are not ok. Those with the same remedy stand together, above it.
///
/// With `max_lines`, it renders as many of the first remedies as fit, then the other warnings
/// without theirs, and only the ids of what remains. The first remedy is always rendered.
pub fn render_problems(
    findings: &[Finding],
    color: bool,
    width: usize,
    max_lines: Option<usize>,
) -> String {
    let problems = findings.iter().filter(|finding| finding.severity > Severity::Ok);
    let groups = group_by(problems, |finding| finding.fix.as_str());

    let render = |with_fix: usize, with_message: usize| {
        let mut out = "\nFindings\n".to_owned();
        for (index, group) in groups[..with_message].iter().enumerate() {
            out += &render_messages(group, color, width);
            out.extend((index < with_fix).then(|| render_fix(group, width)));
        }
        let omitted = describe_omitted(groups[with_message..].iter().flatten().copied());
        out.extend(omitted.map(|text| wrap_paragraph("  ", &text, width)));
        out + &wrap_paragraph("  ", MORE_DETAILS, width)
    };
    let Some(max_lines) = max_lines else { return render(groups.len(), groups.len()) };

    // Each group takes at least one line.
    let warnings = groups.iter().filter(|group| group[0].severity > Severity::Notice).count();
    let warnings = warnings.min(max_lines);
    let fewer_fixes = (1..=warnings).rev().map(|count| render(count, warnings));
    let fewer_messages = (1..warnings).rev().map(|count| render(1, count));

    let mut candidates = fewer_fixes.chain(fewer_messages);
    let fitting = candidates.find(|text| text.lines().count() <= max_lines);
    fitting.unwrap_or_else(|| render(1, groups.len().min(1)))
}

/// Renders the messages of findings. Subjects with the same message share a line.
fn render_messages(group: &[&Finding], color: bool, width: usize) -> String {
    let mut out = String::new();
    for same in group_by(group.iter().copied(), |finding| finding.message.as_str()) {
        let subject =
            Vec::from_iter(same.iter().map(|finding| finding.subject.as_str())).join(", ");
        out += &render_finding_message(&Finding { subject, ..same[0].clone() }, color, width);
    }
    out
}

fn render_fix(group: &[&Finding], width: usize) -> String {
    let label = if group.len() == 1 { "    fix: " } else { "    fix for these: " };
    wrap_paragraph(label, &sanitize_line(&group[0].fix), width)
}

/// Lists the ids of `findings`, or returns `None` if there are none.
fn describe_omitted<'a>(findings: impl Iterator<Item = &'a Finding>) -> Option<String> {
    let id_of = |finding: &'a Finding| finding.id.unwrap_or(finding.rule);
    let describe = |same: Vec<&'a Finding>| match same[..] {
        [one] => id_of(one).to_owned(),
        _ => format!("{} ({})", id_of(same[0]), same.len()),
    };

    let ids = Vec::from_iter(group_by(findings, id_of).into_iter().map(describe));
    (!ids.is_empty()).then(|| format!("Also: {}.", ids.join(", ")))
}

/// Groups findings by `key`, in the order in which the keys first occur.
fn group_by<'a>(
    findings: impl Iterator<Item = &'a Finding>,
    key: impl Fn(&'a Finding) -> &'a str,
) -> Vec<Vec<&'a Finding>> {
    let mut groups: Vec<Vec<&Finding>> = Vec::new();
    for finding in findings {
        match groups.iter_mut().find(|group| key(group[0]) == key(finding)) {
            Some(group) => group.push(finding),
            None => groups.push(vec![finding]),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(id: &'static str, subject: &str, fix: &str) -> Finding {
        Finding {
            id: Some(id),
            severity: Severity::Critical,
            subject: subject.to_owned(),
            rule: "rule",
            message: format!("it is {id}"),
            expected: String::new(),
            fix: fix.to_owned(),
        }
    }

    #[test]
    fn each_message_and_each_remedy_is_said_once() {
        let findings = [
            finding("away", "node3", "start them"),
            finding("full", "node5", "add a disk"),
            finding("away", "node4", "start them"),
            finding("silent", "node3", "start them"),
        ];

        assert_eq!(
            Vec::from_iter(render_problems(&findings, false, 80, None).lines().skip(2).take(5)),
            [
                "  CRITICAL node3, node4: it is away [away]",
                "  CRITICAL node3: it is silent [silent]",
                "    fix for these: start them",
                "  CRITICAL node5: it is full [full]",
                "    fix: add a disk",
            ]
        );
    }

    #[test]
    fn the_first_findings_fit_the_screen_and_the_others_are_named() {
        let mut findings = vec![finding("worst", "cluster", "act now")];
        findings
            .extend((0..200).map(|n| finding("away", &format!("n{n}"), &format!("start n{n}"))));

        let text = render_problems(&findings, false, 80, Some(20));

        assert_eq!(text.lines().count(), 20, "{text}");
        assert!(text.contains("fix: act now") && text.contains("Also: away (186)."), "{text}");
        assert!(text.contains("`mfsctl doctor`"));
    }
}
