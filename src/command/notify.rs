//! `mfsctl notify test`: sends a test alert from each master to every recipient. The entry point is
//! [`run_notify`].

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use remote::{CommandExit, CommandRequest, Transport};

use crate::context::CommandContext;
use crate::engine::fleet::strip_node_prefix;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::alert;
use crate::inventory::layout::alerts as alert_layout;
use crate::inventory::model::{Cluster, Node, NodeRole, NotifyConfig};
use crate::report::mask::SecretMasker;
use crate::report::notify::{NodeAlertTests, alert_tests_json, render_alert_tests};
use crate::report::{self, table};
use crate::workflow::nodes;

/// Maximum duration of the test on one master. All channels are tested in parallel, each for at
/// most 40 s.
const ALERT_TEST_TIMEOUT: Duration = Duration::from_secs(90);

/// Test whether alerts reach their recipients
///
/// The masters report every failover, fault and loss of replication by mail and
/// webhook. The recipients are in the inventory under `notify` (see
/// `mfsctl docs alerts`).
///
/// Examples:
///   mfsctl notify test
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct NotifyArgs {
    #[command(subcommand)]
    command: NotifyCommand,
}

#[derive(Debug, Subcommand)]
enum NotifyCommand {
    Test(NotifyTestArgs),
}

/// Send a test alert from each master to every recipient
///
/// Tests the webhook, and every mail account with every recipient, including
/// fallback accounts that are normally used only when the first one fails. Prints
/// the servers' responses.
///
/// Exit status: 0 every alert route works, 1 some do not, 2 wrong inventory or
/// flags, 4 a master could not be reached.
///
/// Examples:
///   mfsctl notify test
///   mfsctl notify test --limit node1
///   mfsctl notify test --format json | jq '.results[] | select(.ok | not)'
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
struct NotifyTestArgs {
    /// Only from these masters
    #[arg(long, value_name = "HOSTS")]
    limit: Option<String>,
}

/// Runs `mfsctl notify test`: sends test alerts from the selected masters and prints the result of
/// each channel. Fails unless every channel of the inventory works.
pub fn run_notify(context: &CommandContext, args: &NotifyArgs) -> Result<()> {
    let NotifyCommand::Test(args) = &args.command;
    let cluster = context.load_cluster()?;
    if cluster.notify.is_empty() {
        let hint = "add `notify:` with `smtp` and `to`, or `webhook`, and run `mfsctl provision`; \
                    see `mfsctl docs alerts`";
        return Err(Error::input("the inventory has no alert recipients").hint(hint));
    }

    let masters = select_masters(&cluster, args.limit.as_deref())?;
    let connector = context.connector();
    let mut fleet = context.fleet(&cluster);
    report::print_message(&format!(
        "sending test alerts from {} …",
        masters.iter().cloned().collect::<Vec<_>>().join(" and ")
    ));

    let mut results_by_node = fleet.for_each_host(&masters, |node, slot, semaphore| {
        semaphore.with_permit(|| match slot.connect(connector, node) {
            Ok(transport) => send_test_alerts(node, transport),
            Err(error) => Err(strip_node_prefix(node, &error.to_string())),
        })
    });
    let masker = SecretMasker::new(&cluster);
    let results: Vec<NodeAlertTests> = cluster
        .nodes
        .iter()
        .filter_map(|n| {
            results_by_node.remove(&n.name).map(|tried| mask_test_results(&masker, &n.name, tried))
        })
        .collect();

    if context.is_json() {
        report::print_json(&alert_tests_json(&results));
    } else {
        report::print_data(&render_alert_tests(&results, context.color, table::terminal_width()));
    }
    check_test_results(&cluster.notify, &results)
}

/// Returns the names of the masters that `--limit` selects, or of both without it. Fails if it
/// selects no master.
fn select_masters(cluster: &Cluster, limit: Option<&str>) -> Result<BTreeSet<String>> {
    let chosen = limit.map(|limit| nodes::select_nodes_by_limit(cluster, limit)).transpose()?;
    let mut masters = cluster.names_with_role(NodeRole::Master);
    masters.retain(|name| chosen.as_ref().is_none_or(|chosen| chosen.contains(name)));
    if masters.is_empty() {
        return Err(
            Error::input("--limit matches no master").hint("alerts are sent from the masters only")
        );
    }
    Ok(masters)
}

/// Runs `mfs-alert test` on a master, and returns the result of each channel or the reason why the
/// test could not run.
fn send_test_alerts(
    node: &Node,
    transport: &mut dyn Transport,
) -> std::result::Result<Vec<alert::AlertTestResult>, String> {
    let output = transport
        .run(&CommandRequest::new([alert_layout::SCRIPT, "test"]).with_timeout(ALERT_TEST_TIMEOUT))
        .map_err(|e| strip_node_prefix(node, &e.to_string()))?;
    match output.exit {
        CommandExit::Code(0) => {
            alert::parse_alert_test(&output.stdout_text()).map_err(|e| e.to_string())
        }
        // env(1) and sh(1) exit with 126 or 127 if they cannot run the program. mfs-alert exits
        // with 78 if it has no settings.
        CommandExit::Code(78 | 126 | 127) => {
            Err("alerts are not installed on this node: run `mfsctl provision`".to_owned())
        }
        ref exit => {
            let stderr = output.stderr_text();
            Err(format!(
                "mfs-alert ended with {exit:?}: {}",
                stderr.lines().last().unwrap_or("no message")
            ))
        }
    }
}

/// Masks secrets in the test results of one node, because a server's reply may quote the
/// credentials that it received.
fn mask_test_results(
    masker: &SecretMasker,
    node: &str,
    results: std::result::Result<Vec<alert::AlertTestResult>, String>,
) -> NodeAlertTests {
    let results = results
        .map(|all| {
            all.into_iter()
                .map(|t| alert::AlertTestResult {
                    response: masker.mask(&t.response),
                    account: masker.mask(&t.account),
                    ..t
                })
                .collect()
        })
        .map_err(|reason| masker.mask(&reason));
    NodeAlertTests { node: node.to_owned(), tests: results }
}

/// Returns the inventory's alert channels that are missing from a node's test results. Either the
/// node has other settings, or it had no disk space to record the result.
fn find_untested_channels(
    notify: &NotifyConfig,
    results: &[alert::AlertTestResult],
) -> Vec<String> {
    let mail = notify.smtp.iter().flat_map(|account| notify.to.iter().map(move |to| (account, to)));
    let unreported = mail.filter(|(account, to)| {
        let host = if account.host.contains(':') {
            format!("[{}]", account.host)
        } else {
            account.host.clone()
        };
        let endpoint = format!("://{host}:{}, ", account.port);
        !results.iter().any(|t| {
            t.channel == "mail"
                && t.to == **to
                && (t.account.contains(&endpoint) || t.curl_status == -1)
        })
    });

    let mut unreported: Vec<String> = unreported
        .map(|(account, to)| format!("{to} via {}:{}", account.host, account.port))
        .collect();
    if notify.webhook.is_some() && !results.iter().any(|t| t.channel == "webhook") {
        unreported.push("the webhook".to_owned());
    }
    unreported
}

/// Returns an error if a master could not run the test, a channel of the inventory was not tested,
/// or a channel failed.
fn check_test_results(notify: &NotifyConfig, results: &[NodeAlertTests]) -> Result<()> {
    let unknown: Vec<&str> =
        results.iter().filter(|r| r.tests.is_err()).map(|r| r.node.as_str()).collect();
    if !unknown.is_empty() {
        return Err(Error::new(
            ErrorKind::Incomplete,
            format!("no test result from: {}", unknown.join(", ")),
        ));
    }

    let missing = |r: &NodeAlertTests| {
        let unreported = find_untested_channels(notify, r.tests.as_deref().unwrap_or_default());
        (!unreported.is_empty()).then(|| format!("{}: {}", r.node, unreported.join(", ")))
    };
    let missing: Vec<String> = results.iter().filter_map(missing).collect();
    if !missing.is_empty() {
        return Err(Error::failed(format!(
            "not tested, because missing from the node's settings: {}",
            missing.join("; ")
        ))
        .hint("run `mfsctl provision`: the node's settings differ from the inventory"));
    }

    let all: Vec<bool> =
        results.iter().flat_map(|r| r.tests.iter().flatten()).map(|t| t.ok).collect();
    match all.iter().filter(|ok| !**ok).count() {
        0 => Ok(()),
        n => Err(Error::failed(format!("{n} of {} alert routes do not work", all.len()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::SmtpAccount;

    #[test]
    fn untested_inventory_channel_fails_the_test() {
        let line = |way: &str, account: &str, to: &str, curl: i32| {
            format!(
                r#"{{"way":"{way}","account":"{account}","to":"{to}","ok":true,"curl":{curl},"words":"250 ok","seconds":0.1}}"#
            )
        };
        let worker = line("worker", "", "", 0);
        let mail = line("mail", "smtp://mail.example.com:25, none, as mfs", "ops@example.com", 0);
        let account = SmtpAccount {
            host: "mail.example.com".to_owned(),
            port: 25,
            security: "none".to_owned(),
            user: None,
            password: None,
            from: "mfs@example.com".to_owned(),
        };

        let results = |lines: &[&String]| {
            let text: Vec<&str> = lines.iter().map(|l| l.as_str()).collect();
            [NodeAlertTests {
                node: "m1".to_owned(),
                tests: Ok(alert::parse_alert_test(&text.join("\n")).unwrap()),
            }]
        };
        let mut notify = NotifyConfig {
            to: vec!["ops@example.com".to_owned()],
            smtp: vec![account],
            ..NotifyConfig::default()
        };
        assert!(check_test_results(&notify, &results(&[&worker, &mail])).is_ok());

        let error = check_test_results(&notify, &results(&[&worker])).unwrap_err();
        assert!(
            error.to_string().contains("m1: ops@example.com via mail.example.com:25"),
            "{error}"
        );

        notify.to.push("new@example.com".to_owned());
        assert!(
            check_test_results(&notify, &results(&[&worker, &mail]))
                .unwrap_err()
                .to_string()
                .contains("new@example.com")
        );
    }
}
