//! Tests whole commands against in-memory nodes: their exit status, their output, and what they
//! send to each node. Start with [`run_command`].
//!
//! `INSTA_UPDATE=always cargo test --test integration commands::` rewrites the snapshots.

mod awaited_tail;
mod cluster;
mod commit_speed;
mod contract;
mod reboot;
mod screen;
mod scripting;
mod sync_writes;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use mfsctl::context::CommandContext;

/// The environment variable that passes the command line to the child process.
const COMMAND_LINE_VAR: &str = "MFSCTL_TEST_WORDS";
/// The prefix of a command line for the scenario in which another operator provisioned the cluster
/// with a newer mfsctl. [`cluster::fake_cluster`] lists all scenarios.
const NEWER_SCENARIO: &str = "newer: ";

/// Runs `[SCENARIO: ]COMMAND` against the fake cluster, writes the requests to the file `sent`, and
/// exits with the command's status. This process prints exactly what an operator would see.
fn run_as_child_process(command_line: &str) -> ! {
    let (scenario, command_line) = command_line.split_once(": ").unwrap_or(("", command_line));
    let fake = cluster::fake_cluster(if scenario.ends_with("sigint") { "" } else { scenario });
    let command_line =
        std::iter::once("mfsctl").chain(command_line.split(' ')).map(Into::into).collect();
    mfsctl::report::print_data("@@");

    let status = mfsctl::command::run_cli(command_line, |global| match scenario {
        "sigint" | "slow-sigint" => {
            // With a listener, the command runs to its end, as when it outruns the signal's thread.
            if scenario == "slow-sigint" {
                mfsctl::engine::interrupt::InterruptFlag::listen().unwrap();
            }
            let connector = scripting::InterruptingConnector(Arc::new(fake.clone()));
            CommandContext::with_connector(global, Arc::new(connector))
        }
        "early-sigint" => {
            scripting::interrupt_this_process();
            std::thread::sleep(std::time::Duration::from_secs(30));
            panic!("the signal has not ended the command");
        }
        _ => CommandContext::with_connector(global, Arc::new(fake.clone())),
    });
    std::fs::write("sent", cluster::format_sent_requests(&fake)).unwrap();
    std::process::exit(i32::from(status));
}

/// Runs a command on the default inventory, and returns its transcript as [`run_command_on`] does.
fn run_command(command_line: &str) -> String {
    run_command_on(cluster::INVENTORY, command_line)
}

/// Runs a command in a child process, and returns a transcript of its exit status, stdout, stderr
/// and requests to the nodes. Times and names that differ between runs are masked.
fn run_command_on(inventory: &str, command_line: &str) -> String {
    // The test program starts itself again, so that each command has its own process and output.
    if let Ok(command_line) = std::env::var(COMMAND_LINE_VAR) {
        run_as_child_process(&command_line);
    }

    run_command_in(tempfile::tempdir().unwrap().path(), inventory, command_line)
}

/// Runs a command like [`run_command_on`], with `home` as its home and working directory.
fn run_command_in(home: &Path, inventory: &str, command_line: &str) -> String {
    std::fs::write(home.join("inventory.yaml"), inventory).unwrap();
    let mut command = Command::new("/usr/bin/env");

    // Tests that run as a background job inherit an ignored SIGINT.
    command.arg("--default-signal=INT").arg(std::env::current_exe().unwrap());
    command.args(["--exact", "commands::clients", "--nocapture"]).env_clear().current_dir(home);
    command
        .env("HOME", home)
        .env("USER", "tester")
        .env("COLUMNS", "120")
        .env(COMMAND_LINE_VAR, command_line);

    let output = command.stdin(std::process::Stdio::null()).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let stdout = text(&output.stdout);
    let stderr = text(&output.stderr);
    let stdout = stdout.split_once("@@\n").unwrap().1;

    // Nodes work concurrently, so their progress lines come in any order.
    let progress = regex::Regex::new(r"(?m)^ +\d+\.\ds .*\n").unwrap();
    let stderr = progress.replace_all(&stderr, "");
    let sent = std::fs::read_to_string(home.join("sent")).unwrap_or_default();
    let transcript = format!(
        "exit {}\n\n{stdout}\n--- said\n{stderr}\n--- sent\n{sent}",
        output.status.code().unwrap_or(-1)
    );
    let volatile_patterns = [
        (r"\d{8}T\d{6}-[0-9a-f]{4}", "RUN"),
        (r"tester@[\w.-]+", "tester@here"),
        (r"since [\d-]+ [\d:]+ \w+, pid \d+", "since TIME"),
        (r#""(seconds|total_ms|gap_ms|at_ms)": \d+"#, "\"$1\": 0"),
        (r"\b\d+(\.\d+)? (s|ms)\b", "N $2"),
    ];
    volatile_patterns.iter().fold(transcript, |transcript, (pattern, replacement)| {
        regex::Regex::new(pattern).unwrap().replace_all(&transcript, *replacement).into_owned()
    })
}

#[test]
fn provision_matches_its_snapshots() {
    insta::assert_snapshot!(
        "provision-dry-run",
        run_command("provision --only names --dry-run --diff")
    );
    insta::assert_snapshot!("provision", run_command("provision --only names --yes"));
    insta::assert_snapshot!(
        "provision-json",
        run_command("provision --only names --yes --format json")
    );
    insta::assert_snapshot!("provision-unconfirmed", run_command("provision --only names"));
}

/// An older mfsctl would reinstall older files, possibly in a nightly job that nobody watches.
#[test]
fn an_mfsctl_older_than_the_last_provisioning_is_refused() {
    let writes_files = |transcript: &str| transcript.contains("mfsctl-write");
    for command_line in [
        "provision --only names --yes",
        "provision --only names --dry-run",
        "node add k1 --yes",
        "rotate-secrets --yes",
    ] {
        let refused = run_command(&format!("{NEWER_SCENARIO}{command_line}"));
        assert!(
            refused.starts_with("exit 3\n")
                && refused.contains("older than the one that provisioned m1, m2"),
            "{command_line}: {refused}"
        );
        assert!(
            !writes_files(&refused) && refused.contains("`mfsctl provision --accept-older`"),
            "{command_line}: {refused}"
        );
    }

    let accepted =
        run_command(&format!("{NEWER_SCENARIO}provision --only names --yes --accept-older"));
    assert!(accepted.starts_with("exit 0\n") && writes_files(&accepted), "{accepted}");
    let last = "ben@desk was the last to change this cluster, on 2026-11-20 14:03 UTC with `mfsctl \
                tenant add b2`";
    assert!(accepted.contains(last), "{accepted}");
}

#[test]
fn removing_a_label_that_files_need_requires_accept() {
    let lost = "2: 0 instead of 2 replicas on chunkservers with its labels, missing: A (7 files)";
    for command_line in
        ["provision --only chunkservers --yes", "provision --only chunkservers --dry-run"]
    {
        let refused = run_command(&format!("labelled: {command_line}"));
        assert!(
            refused.starts_with("exit 3\n")
                && refused.contains(&format!("refused, nothing was changed: {lost}")),
            "{command_line}: {refused}"
        );
        assert!(
            !refused.contains("mfsctl-write") && refused.contains("--accept storage-classes"),
            "{command_line}: {refused}"
        );
    }

    let accepted =
        run_command("labelled: provision --only chunkservers --dry-run --accept storage-classes");
    assert!(accepted.contains(&format!("warning: {lost}")), "{accepted}");
    let other = run_command("provision --dry-run --accept witnesses");
    assert!(other.starts_with("exit 2\n") && other.contains("cannot be skipped"), "{other}");
}

/// On the first day this affects all nodes, because of unknown host keys or refused logins.
#[test]
fn unreachable_nodes_are_reported_with_a_hint() {
    let inventory = format!("{}{}", cluster::INVENTORY, cluster::DEAD_CHUNKSERVER);
    for command_line in ["provision --only names --dry-run", "provision --only names --yes"] {
        let transcript = run_command_on(&inventory, command_line);
        assert!(
            transcript.starts_with("exit 4\n")
                && transcript.contains("hint: check the address in the inventory"),
            "{transcript}"
        );
    }
}

#[test]
fn failover_and_failback_match_their_snapshots() {
    insta::assert_snapshot!("failover-dry-run", run_command("failover --dry-run"));
    insta::assert_snapshot!("failover", run_command("failover --yes"));
    insta::assert_snapshot!("failover-json", run_command("failover --yes --format json"));
    insta::assert_snapshot!("failback", run_command("failback --yes"));
}

#[test]
fn a_switchover_announces_and_records_a_warm_standby() {
    let preview = run_command("warm: failover --dry-run --format json");
    for expected in
        ["; m2 is warm\"", "\"warm_standby\": {", "\"warm\": true", "\"load_ms\": 13000"]
    {
        assert!(
            preview.starts_with("exit 0\n") && preview.contains(expected),
            "{expected}: {preview}"
        );
    }
    let result = run_command("warm: failover --yes --format json");
    assert!(result.starts_with("exit 0\n") && result.contains("\"warm\": true"), "{result}");
}

#[test]
fn the_debug_log_records_decisions_and_changes_nothing_else() {
    let log_line = regex::Regex::new(r"(?m)^\S+Z (DEBUG|TRACE) .*\n").unwrap();
    let logged = run_command("failover --yes --format json -vvv");
    assert_eq!(log_line.replace_all(&logged, ""), run_command("failover --yes --format json -v"));
    let logged = [
        logged,
        run_command("slow: failover --yes -vv"),
        run_command("provision --only names --yes -vv"),
    ]
    .concat();

    for expected in [
        "lock: requested the operator lock node=m1 is_reacquire=false answer=held",
        "lock: releasing the operator lock node=m2 changed=true",
        "protocol: request node=m1 name=INFO code=510 bytes=0",
        "protocol: response node=m1 name=INFO code=511",
        "check: evaluated name=replication-in-sync passed=true",
        "check: evaluated name=target-is-active passed=true",
        "check: verified the result by planning again pass=1 actions_left=0",
        "plan: planned node=m1 stage=",
        "command: finished node=m1",
        "stage: started node=m1",
        "stage: failed node=",
        "stage: rolling back",
    ] {
        assert!(logged.contains(expected), "{expected:?} is not in the log:\n{logged}");
    }
    assert!(!run_command("failover --yes -v").contains(" DEBUG "));
}

#[test]
fn a_target_that_takes_over_during_the_undo_is_reported_as_the_result() {
    let transcript = run_command("slow: failover --yes");
    assert!(
        transcript.starts_with("exit 0\n") && transcript.contains("mfs-ha decline"),
        "{transcript}"
    );
    assert!(
        !transcript.contains("m2 is Primary\n"),
        "the failure of the undo is shown: {transcript}"
    );
    assert!(
        transcript.contains("m2 took over after all: the switchover was not rolled back"),
        "{transcript}"
    );
}

/// With the record left on the old master, the next `failover` would report success and move
/// nothing.
#[test]
fn a_switchover_that_the_nodes_complete_by_themselves_is_marked_as_finished() {
    let transcript = run_command("overtaken: failover --yes");
    assert!(
        transcript.starts_with("exit 0\n") && transcript.contains("mfs-ha unyield"),
        "{transcript}"
    );
}

/// Each refusal names a command that works.
#[test]
fn forced_failover_promotes_a_master_if_both_are_up_and_neither_serves() {
    let refused = run_command("idle: failover --yes");
    assert!(
        refused.starts_with("exit 3\n")
            && refused.contains("`mfsctl failover --force` forces a promotion"),
        "{refused}"
    );

    let dry_run = run_command("idle: failover --force --dry-run");
    assert!(
        dry_run.starts_with("exit 0\n")
            && dry_run.contains("m1 takes over without m2")
            && dry_run.contains("leave it on"),
        "{dry_run}"
    );

    let done = run_command("idle: failover --force --yes");
    assert!(done.starts_with("exit 0\n") && done.contains("done: m1 serves"), "{done}");
    let on_healthy_pair = run_command("failover --force --yes");
    assert!(
        on_healthy_pair.starts_with("exit 3\n")
            && on_healthy_pair.contains("both masters can be reached"),
        "{on_healthy_pair}"
    );
}

/// The replacement machine has no record of what the lost master served. The peer's DRBD and the
/// witnesses do.
#[test]
fn stale_metadata_are_not_replicated_to_a_replacement_master() {
    let provision = |scenario: &str, extra_args: &str| {
        run_command(&format!("replaced {scenario}: provision --only drbd --yes{extra_args}"))
    };
    let creates_drbd_metadata = |transcript: &str| transcript.contains("create DRBD metadata");
    for older in ["Outdated nobody", "UpToDate m1", "Consistent m0"] {
        let refused = provision(older, " --use-metadata-of m2");
        assert!(
            refused.starts_with("exit 3\n")
                && refused.contains("m1 may have had newer metadata than m2"),
            "{older}: {refused}"
        );
        assert!(
            refused.contains("`mfsctl restore-meta --list`") && !creates_drbd_metadata(&refused),
            "{older}: {refused}"
        );
    }

    let unconfirmed = provision("UpToDate no-answer", "");
    assert!(
        unconfirmed.starts_with("exit 3\n")
            && unconfirmed.contains("add --use-metadata-of m2")
            && !creates_drbd_metadata(&unconfirmed),
        "{unconfirmed}"
    );
    assert!(creates_drbd_metadata(&provision("UpToDate no-answer", " --accept-loss m2")));

    for newest in ["UpToDate nobody", "Consistent m2"] {
        assert!(creates_drbd_metadata(&provision(newest, "")), "{newest}: nobody is asked");
    }
}

#[test]
fn a_side_that_cannot_be_mounted_is_never_discarded_without_an_image() {
    let plan = run_command("unmountable 4096: split-brain resolve --keep m1 --dry-run");
    let position =
        |title: &str| plan.find(title).unwrap_or_else(|| unreachable!("no {title}: {plan}"));
    assert!(
        plan.starts_with("exit 0\n")
            && position("save a block image") < position("create new DRBD metadata"),
        "{plan}"
    );

    for (command_line, reason) in [
        (
            "unmountable 1024: split-brain resolve --keep m1 --discard m2 --yes",
            "the image of its volume needs 2",
        ),
        ("unmountable 4096: split-brain resolve --keep m2 --discard m1 --yes", "m2 cannot be kept"),
    ] {
        let refused = run_command(command_line);
        assert!(
            refused.starts_with("exit 3\n")
                && refused.contains(reason)
                && !refused.contains("mfs-ha hold"),
            "{refused}"
        );
    }
}

/// A dead chunkserver must not tie the service to a failing master. Checks that concern the standby
/// still cannot be skipped.
#[test]
fn a_dead_chunkserver_blocks_a_switchover_only_until_it_is_accepted() {
    let inventory = format!("{}{}", cluster::INVENTORY, cluster::DEAD_CHUNKSERVER);
    let refused = run_command_on(&inventory, "failover --yes");
    assert!(
        refused.starts_with("exit 3\n")
            && refused.contains("add `--accept chunkservers-connected`"),
        "{refused}"
    );
    let moved = run_command_on(&inventory, "failover --yes --accept chunkservers-connected -v");
    assert!(moved.starts_with("exit 0\n") && moved.contains("3 connected"), "{moved}");
    assert_eq!(moved.matches("dead: connect").count(), 1, "nobody waits for it once more: {moved}");
    let other = run_command_on(&inventory, "failover --yes --accept replication-in-sync");
    assert!(other.starts_with("exit 2\n") && other.contains("cannot be skipped"), "{other}");
}

#[test]
fn stop_matches_its_snapshots() {
    insta::assert_snapshot!("stop-dry-run", run_command("stop --dry-run"));
    insta::assert_snapshot!("stop", run_command("stop --yes"));
    insta::assert_snapshot!("stop-json", run_command("stop --yes --format json"));
    insta::assert_snapshot!("stop-refused", run_command("stop m1 --yes"));
}

/// With hundreds of millions of files, all clients hang for most of an hour.
#[test]
fn restarting_the_master_warns_that_clients_wait() {
    let transcript = run_command("restart masters --yes");
    assert!(
        transcript.starts_with("exit 0\n")
            && transcript.contains("m1: mfsmaster restarts; clients wait"),
        "{transcript}"
    );
    let before = run_command("restart masters --dry-run");
    assert!(
        before.starts_with("exit 0\n") && before.contains("m1: master (clients wait"),
        "{before}"
    );
}

#[test]
fn grow_matches_its_snapshots() {
    insta::assert_snapshot!("grow-dry-run", run_command("grow --size 1GiB --dry-run"));
    insta::assert_snapshot!("grow", run_command("grow --size 1GiB --yes"));
    insta::assert_snapshot!("grow-json", run_command("grow --size 1GiB --yes --format json"));
}

/// This also holds if there is nothing to do or to show.
#[test]
fn format_json_prints_exactly_one_document() {
    for command_line in ["ha release", "restart c1 --dry-run", "node remove 10.45.0.99 --dry-run"] {
        let transcript = run_command(&format!("{command_line} --format json"));
        let printed = transcript
            .split_once("\n\n")
            .and_then(|(_, rest)| rest.split_once("\n--- said\n"))
            .unwrap()
            .0;
        serde_json::from_str::<serde_json::Value>(printed)
            .unwrap_or_else(|e| panic!("{command_line}: {e}: {transcript}"));
    }
}

/// Reading many large backups takes minutes, during which nothing would keep the operator lock
/// alive.
#[test]
fn local_backups_are_read_before_a_node_is_contacted() {
    let transcript = run_command("restore-meta --backups . --yes");
    assert!(
        transcript.starts_with("exit 2\n")
            && transcript.contains("no metadata in this directory")
            && transcript.ends_with("--- sent\n"),
        "{transcript}"
    );
}

/// [`run_command_on`] also starts this test, by its name, as the child process of every command.
#[test]
fn clients() {
    insta::assert_snapshot!("client-umount", run_command("client umount k1 --yes"));
}

/// The masters of the fake cluster serve without the HA agent that mfsctl installs.
#[test]
fn an_unmanaged_cluster_is_not_removed() {
    for command_line in [
        "remove-cluster --yes --unsafe fake",
        "remove-cluster --delete-data fake --yes --unsafe fake",
    ] {
        let transcript = run_command(command_line);
        assert!(
            transcript.starts_with("exit 3\n") && transcript.contains("mfsctl did not start it"),
            "{transcript}"
        );
        assert!(!transcript.contains(": run "), "something was changed: {transcript}");
    }
}

#[test]
fn released_names_do_the_same_as_the_current_ones() {
    for (released, current) in [
        ("failover --dry-run", "switchover --dry-run"),
        ("ha hold", "ha pause"),
        ("ha release", "ha resume"),
    ] {
        let output = |line| run_command(line).split("--- sent").next().unwrap().to_owned();
        assert_eq!(output(released), output(current));
    }
}

#[test]
fn passed_preflight_checks_are_listed_only_with_verbose() {
    let short = run_command("switchover --dry-run");
    let verbose = run_command("switchover --dry-run -v");
    assert!(!short.contains("one-active") && verbose.contains("one-active"), "{short}\n{verbose}");
    assert!(
        short.contains("switchover m1 → m2") && short.contains("dry run: nothing was changed"),
        "{short}"
    );
}

#[test]
fn status_shows_one_node() {
    let status = run_command("status c1 --json");
    assert!(status.contains(r#""name": "c1""#) && !status.contains(r#""name": "m1""#), "{status}");
    assert!(run_command("status c9").starts_with("exit 2\n"));
    assert!(run_command("node list --json").contains(r#""active": true"#));
}
