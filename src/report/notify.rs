//! Renders the results of testing the alert channels. See [`render_alert_tests`] and
//! [`alert_tests_json`].

use indexmap::IndexSet;
use serde::Serialize;
use serde_json::{Value, json};

use super::format::{sanitize_line, wrap_paragraph};
use super::table::{CellTone, TableCell, plain_cell, render_table_within};
use crate::fact::alert::AlertTestResult;

/// The results of testing the alert channels of one master.
#[derive(Debug, Clone)]
pub struct NodeAlertTests {
    pub node: String,
    /// One result for each delivery, or the reason why the master could not run the test.
    pub tests: Result<Vec<AlertTestResult>, String>,
}

/// One delivery attempt in the JSON document.
#[derive(Serialize)]
struct AlertTestJsonRow<'a> {
    node: &'a str,
    #[serde(flatten)]
    test: &'a AlertTestResult,
    hint: Option<&'static str>,
}

/// Builds the JSON document of an alert test, which is described in docs/reference.md.
pub fn alert_tests_json(results: &[NodeAlertTests]) -> Value {
    let rows: Vec<AlertTestJsonRow> = flatten_tests(results)
        .map(|(node, test)| AlertTestJsonRow { node, test, hint: test.hint() })
        .collect();
    let reason =
        |r: &NodeAlertTests| Some(json!({ "node": r.node, "reason": r.tests.as_ref().err()? }));
    let unknown: Vec<Value> = results.iter().filter_map(reason).collect();
    let works = unknown.is_empty() && rows.iter().all(|r| r.test.ok);
    json!({ "format": 1, "works": works, "results": rows, "unknown": unknown })
}

/// Iterates over all delivery attempts with their node. Nodes that could not run the test are
/// skipped.
fn flatten_tests(results: &[NodeAlertTests]) -> impl Iterator<Item = (&str, &AlertTestResult)> {
    results.iter().flat_map(|r| r.tests.iter().flatten().map(|t| (r.node.as_str(), t)))
}

/// Renders a table of all delivery attempts, followed by the distinct hints for the failed ones.
pub fn render_alert_tests(results: &[NodeAlertTests], color: bool, width: Option<u16>) -> String {
    let mut cells: Vec<Vec<TableCell>> = Vec::new();
    for result in results {
        match &result.tests {
            Ok(test) => cells.extend(test.iter().map(|t| alert_test_cells(&result.node, t))),
            Err(reason) => {
                let mut row = vec![
                    plain_cell(&result.node),
                    plain_cell("-"),
                    plain_cell("-"),
                    plain_cell("-"),
                ];
                row.extend([(format!("not known: {reason}"), CellTone::Warn), plain_cell("-")]);
                cells.push(row);
            }
        }
    }

    let mut out = render_table_within(
        "Alerts",
        &["node", "way", "account", "to", "result", "s"],
        &cells,
        color,
        width,
    );
    let hint = |(_, test): (&str, &AlertTestResult)| {
        Some(format!("{} {}: {}", test.channel, sanitize_line(&test.account), test.hint()?))
    };
    let hints: IndexSet<String> = flatten_tests(results)
        .filter_map(hint)
        .map(|hint| wrap_paragraph("hint: ", &hint, usize::from(width.unwrap_or(100))))
        .collect();
    out.extend(hints);
    out
}

/// Returns the table cells of one delivery attempt.
fn alert_test_cells(node: &str, test: &AlertTestResult) -> Vec<TableCell> {
    let (status, tone) =
        if test.ok { ("works", CellTone::Good) } else { ("FAILED", CellTone::Bad) };
    let result = if test.response.is_empty() {
        status.to_owned()
    } else {
        format!("{status}: {}", test.response)
    };
    let to = if test.to.is_empty() { "-" } else { &test.to };
    vec![
        plain_cell(node),
        plain_cell(&test.channel),
        plain_cell(&test.account),
        plain_cell(to),
        (result, tone),
        plain_cell(format!("{:.1}", test.seconds)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_results() -> Vec<NodeAlertTests> {
        let test = |way: &str, to: &str, ok, curl, words: &str| AlertTestResult {
            channel: way.into(),
            account: if way == "mail" {
                "smtp://mail.example.com:587, starttls, as mfs".into()
            } else {
                String::new()
            },
            to: to.into(),
            ok,
            curl_status: curl,
            response: words.into(),
            seconds: 1.25,
        };

        vec![
            NodeAlertTests {
                node: "node1".into(),
                tests: Ok(vec![
                    test("mail", "ops@example.com", true, 0, "250 2.0.0 queued"),
                    test(
                        "mail",
                        "night@example.com",
                        false,
                        67,
                        "535 5.7.8 authentication \u{1b}[2Jfailed",
                    ),
                ]),
            },
            NodeAlertTests { node: "node2".into(), tests: Err("unreachable: no route".into()) },
        ]
    }

    #[test]
    fn results_render_as_table_with_hints() {
        insta::assert_snapshot!(render_alert_tests(&sample_results(), false, Some(110)));
    }

    #[test]
    fn json_lists_results_and_unknown_nodes() {
        let json = alert_tests_json(&sample_results());
        assert_eq!(
            (json["works"].as_bool(), json["unknown"][0]["node"].as_str()),
            (Some(false), Some("node2"))
        );
        assert_eq!(
            (json["results"][1]["node"].as_str(), json["results"][1]["ok"].as_bool()),
            (Some("node1"), Some(false))
        );
        assert!(json["results"][1]["hint"].as_str().unwrap().contains("password"));
    }
}
