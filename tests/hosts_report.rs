//! Tests that the report of `make test-hosts` is short and safe to publish.

#[path = "lab/hosts/report.rs"]
mod report;

use mfsctl::inventory::secret::Secret;
use mfsctl::report::mask::SecretMasker;
use report::{HostsReport, ReportRedactor, StepOutcome, StepResult};

const SECRET: &str = "Zq7RkX2mWv9TbN4cHs8LpD3fGj6YtA5e";

fn redactor() -> ReportRedactor {
    let mut redactor = ReportRedactor::default();
    redactor.secrets = SecretMasker::from_secrets(vec![Secret::new(SECRET.to_owned())]);
    redactor.hide("a", "m1");
    redactor.hide("ann@a.example.com", "m1");
    redactor.hide("m1", "m2");
    redactor.hide("10.0.0.1", "VIP");
    redactor.hide("/home/ann/out", "OUT");
    redactor
}

fn render_outcomes(outcomes: Vec<StepOutcome>) -> String {
    let mut report = HostsReport::new("mfsctl 1.0.0".to_owned());
    let to_step = |outcome| StepResult { name: "step", outcome, seconds: 7 };
    report.steps = outcomes.into_iter().map(to_step).collect();
    report.render(&redactor())
}

/// Returns what the report quotes of a failure's message.
fn quote_failure(message: &str) -> String {
    let report = render_outcomes(vec![StepOutcome::Failed(message.to_owned())]);
    report.split("```").nth(1).unwrap().trim().to_owned()
}

#[test]
fn the_verdict_is_passed_only_if_every_step_has_passed() {
    let passed = || StepOutcome::Passed(String::new());
    let verdict = |outcomes| render_outcomes(outcomes).lines().next().unwrap().to_owned();

    assert_eq!(verdict(vec![passed(), passed()]), "### make test-hosts: passed");
    assert_eq!(verdict(vec![passed(), StepOutcome::NotRun]), "### make test-hosts: FAILED");
    assert_eq!(
        verdict(vec![passed(), StepOutcome::Failed(String::new())]),
        "### make test-hosts: FAILED"
    );
    assert_eq!(
        verdict(vec![StepOutcome::Refused(String::new()), StepOutcome::NotRun]),
        "### make test-hosts: refused, nothing was changed"
    );
}

#[test]
fn secrets_are_masked() {
    for (message, secret) in [
        (format!("cannot parse {SECRET}"), SECRET),
        ("mount -o mfspassword=hunter22".to_owned(), "hunter22"),
        ("cannot fetch http://ann:hunter22@proxy/debian".to_owned(), "hunter22"),
    ] {
        let quoted = quote_failure(&message);
        assert!(!quoted.contains(secret), "{quoted}");
        assert_eq!(quoted[..6], message[..6]);
    }
}

#[test]
fn a_secret_at_the_end_of_a_long_line_is_not_cut_in_half() {
    let quoted = quote_failure(&format!("{} {SECRET}", "x".repeat(280)));

    assert!(!quoted.contains(&SECRET[..4]), "{quoted}");
}

#[test]
fn names_and_addresses_are_replaced_as_whole_words() {
    assert_eq!(quote_failure("a has failed; m1 is Primary"), "m1 has failed; m2 is Primary");
    assert_eq!(quote_failure("ssh ann@a.example.com"), "ssh m1");
    assert_eq!(quote_failure("10.0.0.1:9421 from 10.0.0.12"), "VIP:9421 from ADDRESS");
    assert_eq!(quote_failure("see /home/ann/out/log"), "see OUT/log");
}

#[test]
fn a_long_message_keeps_its_beginning_and_its_end() {
    let message: String = (1..=1000).map(|number| format!("line {number}\n")).collect();

    let quoted = quote_failure(&message);

    assert_eq!(quoted.lines().count(), 26);
    assert_eq!(quoted.lines().next(), Some("line 1"));
    assert_eq!(quoted.lines().last(), Some("line 1000"));
}

/// MooseFS's own packages create this file, unlike Debian's.
#[test]
fn an_empty_metadata_file_does_not_make_a_machine_used() {
    let has_data = |content: &str| {
        let script = "mount -t tmpfs tmpfs /var/lib && mkdir /var/lib/mfs && \
                      printf \"$0\" >/var/lib/mfs/metadata.mfs && sh tests/lab/hosts/inspect.sh";
        let mut unshare = std::process::Command::new("unshare");
        let output = unshare.args(["-m", "sh", "-c", script, content]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).contains("data /var/lib/mfs has files")
    };

    assert!(!has_data("MFSM NEW"));
    assert!(has_data("MFSM 2.0"));
}
