//! Whole commands against nodes in memory: how they end, what they print, and what they send to which node.
//! `INSTA_UPDATE=always cargo test --test commands` writes the snapshots again.

#![allow(clippy::unwrap_used)]

#[path = "commands/cluster.rs"]
mod cluster;

use std::process::Command;
use std::sync::Arc;

use mfsctl::context::Context;

const WORDS: &str = "MFSCTL_TEST_WORDS";
/// Before a command: another operator provisioned the cluster with a newer mfsctl. [`cluster::like`] knows more situations.
const NEWER: &str = "newer: ";

/// The process of one command: what it prints is what people see.
fn process(words: &str) -> ! {
    let (situation, words) = words.split_once(": ").unwrap_or(("", words));
    let fake = cluster::like(situation);
    let words = std::iter::once("mfsctl").chain(words.split(' ')).map(Into::into).collect();
    mfsctl::report::data("@@");
    let status = mfsctl::command::start(words, |global| Context::with(global, Arc::new(fake.clone())));
    std::fs::write("sent", cluster::sent(&fake)).unwrap();
    std::process::exit(i32::from(status));
}

/// Runs a command and shows all there is to see of it, without times and names that differ from run to run.
fn run(words: &str) -> String {
    run_on(cluster::INVENTORY, words)
}

fn run_on(inventory: &str, words: &str) -> String {
    // Started again by itself, for a process and an output of its own.
    if let Ok(words) = std::env::var(WORDS) {
        process(&words);
    }
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("inventory.yaml"), inventory).unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "clients", "--nocapture"]).env_clear().current_dir(home.path());
    command.env("HOME", home.path()).env("USER", "tester").env("COLUMNS", "120").env(WORDS, words);
    let output = command.stdin(std::process::Stdio::null()).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (printed, said) = (text(&output.stdout), text(&output.stderr));
    let printed = printed.split_once("@@\n").unwrap().1;
    // Nodes work at the same time: their progress comes in any order.
    let progress = regex::Regex::new(r"(?m)^ +\d+\.\ds .*\n").unwrap();
    let said = progress.replace_all(&said, "");
    let sent = std::fs::read_to_string(home.path().join("sent")).unwrap_or_default();
    let all = format!("exit {}\n\n{printed}\n--- said\n{said}\n--- sent\n{sent}", output.status.code().unwrap_or(-1));
    let varies = [
        (r"\d{8}T\d{6}-[0-9a-f]{4}", "RUN"),
        (r"tester@[\w.-]+", "tester@here"),
        (r"since [\d-]+ [\d:]+ \w+, pid \d+", "since TIME"),
        (r#""(seconds|total_ms|gap_ms|at_ms)": \d+"#, "\"$1\": 0"),
        (r"\b\d+(\.\d+)? (s|ms)\b", "N $2"),
    ];
    varies.iter().fold(all, |all, (find, put)| regex::Regex::new(find).unwrap().replace_all(&all, *put).into_owned())
}

#[test]
fn provision() {
    insta::assert_snapshot!("provision-dry-run", run("provision --only names --dry-run --diff"));
    insta::assert_snapshot!("provision", run("provision --only names --yes"));
    insta::assert_snapshot!("provision-json", run("provision --only names --yes --format json"));
    insta::assert_snapshot!("provision-unconfirmed", run("provision --only names"));
}

/// It would bring older files back, in a nightly job without anybody to see it.
#[test]
fn an_mfsctl_that_is_older_than_the_last_one_is_refused() {
    let changes = |all: &str| all.contains("mfsctl-write");
    for words in ["provision --only names --yes", "provision --only names --dry-run", "node add k1 --yes", "rotate-secrets --yes"] {
        let refused = run(&format!("{NEWER}{words}"));
        assert!(refused.starts_with("exit 3\n") && refused.contains("older than the one that provisioned m1, m2"), "{words}: {refused}");
        assert!(!changes(&refused) && refused.contains("`mfsctl provision --accept-older`"), "{words}: {refused}");
    }
    let accepted = run(&format!("{NEWER}provision --only names --yes --accept-older"));
    assert!(accepted.starts_with("exit 0\n") && changes(&accepted), "{accepted}");
    let last = "ben@desk was the last to change this cluster, on 2026-11-20 14:03 UTC with `mfsctl tenant add b2`";
    assert!(accepted.contains(last), "{accepted}");
}

#[test]
fn a_label_that_files_need_is_taken_away_only_when_that_is_accepted() {
    let lost = "2: 0 instead of 2 copies on chunkservers with its labels, missing: A (7 files)";
    for words in ["provision --only chunkservers --yes", "provision --only chunkservers --dry-run"] {
        let refused = run(&format!("labelled: {words}"));
        assert!(
            refused.starts_with("exit 3\n") && refused.contains(&format!("refused, nothing was changed: {lost}")),
            "{words}: {refused}"
        );
        assert!(!refused.contains("mfsctl-write") && refused.contains("--accept storage-classes"), "{words}: {refused}");
    }
    let accepted = run("labelled: provision --only chunkservers --dry-run --accept storage-classes");
    assert!(accepted.contains(&format!("warning: {lost}")), "{accepted}");
    let other = run("provision --dry-run --accept witnesses");
    assert!(other.starts_with("exit 2\n") && other.contains("cannot be skipped"), "{other}");
}

/// On the first day these are all of them: unknown host keys, or a login that is refused.
#[test]
fn nodes_that_cannot_be_reached_come_with_advice() {
    let inventory = format!("{}{}", cluster::INVENTORY, cluster::DEAD);
    for words in ["provision --only names --dry-run", "provision --only names --yes"] {
        let all = run_on(&inventory, words);
        assert!(all.starts_with("exit 4\n") && all.contains("hint: check the address in the inventory"), "{all}");
    }
}

#[test]
fn failover() {
    insta::assert_snapshot!("failover-dry-run", run("failover --dry-run"));
    insta::assert_snapshot!("failover", run("failover --yes"));
    insta::assert_snapshot!("failover-json", run("failover --yes --format json"));
    insta::assert_snapshot!("failback", run("failback --yes"));
}

#[test]
fn the_debug_log_records_decisions_and_changes_nothing_else() {
    let log_line = regex::Regex::new(r"(?m)^\S+Z (DEBUG|TRACE) .*\n").unwrap();
    let logged = run("failover --yes --format json -vvv");
    assert_eq!(log_line.replace_all(&logged, ""), run("failover --yes --format json -v"));
    let logged = [logged, run("slow: failover --yes -vv"), run("provision --only names --yes -vv")].concat();
    for expected in [
        "lock: requested the operator lock node=m1 again=false answer=held",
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
    assert!(!run("failover --yes -v").contains(" DEBUG "));
}

#[test]
fn a_target_that_takes_over_during_the_undo_is_reported_as_the_result() {
    let all = run("slow: failover --yes");
    assert!(all.starts_with("exit 0\n") && all.contains("mfs-ha decline"), "{all}");
    assert!(!all.contains("m2 is Primary\n"), "the failure of the undo is shown: {all}");
    assert!(all.contains("m2 took over after all: the switchover was not undone"), "{all}");
}

/// With the record left on the old master, the next `failover` would report success and move nothing.
#[test]
fn a_switchover_that_the_nodes_complete_by_themselves_is_marked_as_finished() {
    let all = run("overtaken: failover --yes");
    assert!(all.starts_with("exit 0\n") && all.contains("mfs-ha unyield"), "{all}");
}

/// Each command leads on to one that works.
#[test]
fn where_both_masters_are_up_and_neither_serves_one_is_made_to() {
    let refused = run("idle: failover --yes");
    assert!(refused.starts_with("exit 3\n") && refused.contains("`mfsctl failover --force` makes one serve"), "{refused}");
    let asked = run("idle: failover --force --dry-run");
    assert!(asked.starts_with("exit 0\n") && asked.contains("m1 takes over without m2") && asked.contains("leave it on"), "{asked}");
    let done = run("idle: failover --force --yes");
    assert!(done.starts_with("exit 0\n") && done.contains("done: m1 serves"), "{done}");
    let lives = run("failover --force --yes");
    assert!(lives.starts_with("exit 3\n") && lives.contains("both masters can be reached"), "{lives}");
}

/// The new machine has no notes of what the lost one served: the other one's DRBD and the witnesses have.
#[test]
fn older_metadata_do_not_count_again_beside_a_new_machine() {
    let provision = |situation: &str, more: &str| run(&format!("replaced {situation}: provision --only drbd --yes{more}"));
    let copies = |all: &str| all.contains("make DRBD metadata");
    for older in ["Outdated nobody", "UpToDate m1", "Consistent m0"] {
        let refused = provision(older, " --accept-loss m2");
        assert!(refused.starts_with("exit 3\n") && refused.contains("m1 may have had newer metadata than m2"), "{older}: {refused}");
        assert!(refused.contains("`mfsctl restore-meta --list`") && !copies(&refused), "{older}: {refused}");
    }
    let asked = provision("UpToDate no-answer", "");
    assert!(asked.starts_with("exit 3\n") && asked.contains("add --accept-loss m2") && !copies(&asked), "{asked}");
    assert!(copies(&provision("UpToDate no-answer", " --accept-loss m2")));
    for newest in ["UpToDate nobody", "Consistent m2"] {
        assert!(copies(&provision(newest, "")), "{newest}: nobody is asked");
    }
}

#[test]
fn a_side_that_cannot_be_mounted_is_never_discarded_without_an_image() {
    let plan = run("unmountable 4096: split-brain resolve --keep m1 --dry-run");
    let position = |title: &str| plan.find(title).unwrap_or_else(|| unreachable!("no {title}: {plan}"));
    assert!(plan.starts_with("exit 0\n") && position("save a block image") < position("create new DRBD metadata"), "{plan}");
    for (words, reason) in [
        ("unmountable 1024: split-brain resolve --keep m1 --discard m2 --yes", "the image of its volume needs 2"),
        ("unmountable 4096: split-brain resolve --keep m2 --discard m1 --yes", "m2 cannot be kept"),
    ] {
        let refused = run(words);
        assert!(refused.starts_with("exit 3\n") && refused.contains(reason) && !refused.contains("mfs-ha hold"), "{refused}");
    }
}

/// It must not hold the service on a master that fails; what concerns the standby stays refused.
#[test]
fn a_dead_chunkserver_holds_a_move_up_only_until_the_operator_accepts_it() {
    let inventory = format!("{}{}", cluster::INVENTORY, cluster::DEAD);
    let refused = run_on(&inventory, "failover --yes");
    assert!(refused.starts_with("exit 3\n") && refused.contains("add `--accept chunkservers-connected`"), "{refused}");
    let moved = run_on(&inventory, "failover --yes --accept chunkservers-connected");
    assert!(moved.starts_with("exit 0\n") && moved.contains("3 connected"), "{moved}");
    assert_eq!(moved.matches("dead: connect").count(), 1, "nobody waits for it once more: {moved}");
    let other = run_on(&inventory, "failover --yes --accept replication-in-sync");
    assert!(other.starts_with("exit 2\n") && other.contains("cannot be skipped"), "{other}");
}

#[test]
fn stop() {
    insta::assert_snapshot!("stop-dry-run", run("stop --dry-run"));
    insta::assert_snapshot!("stop", run("stop --yes"));
    insta::assert_snapshot!("stop-json", run("stop --yes --format json"));
    insta::assert_snapshot!("stop-refused", run("stop m1 --yes"));
}

/// With hundreds of millions of files all clients hang for most of an hour.
#[test]
fn whoever_restarts_the_master_knows_that_clients_wait() {
    let all = run("restart masters --yes");
    assert!(all.starts_with("exit 0\n") && all.contains("m1: mfsmaster restarts; clients wait"), "{all}");
    let before = run("restart masters --dry-run");
    assert!(before.starts_with("exit 0\n") && before.contains("m1: master (clients wait"), "{before}");
}

#[test]
fn grow() {
    insta::assert_snapshot!("grow-dry-run", run("grow --size 1GiB --dry-run"));
    insta::assert_snapshot!("grow", run("grow --size 1GiB --yes"));
    insta::assert_snapshot!("grow-json", run("grow --size 1GiB --yes --format json"));
}

/// Also where nothing is to do, or to be shown.
#[test]
fn who_asks_for_json_gets_one_document() {
    for words in ["ha release", "restart c1 --dry-run", "node remove 10.45.0.99 --dry-run"] {
        let all = run(&format!("{words} --format json"));
        let printed = all.split_once("\n\n").and_then(|(_, rest)| rest.split_once("\n--- said\n")).unwrap().0;
        serde_json::from_str::<serde_json::Value>(printed).unwrap_or_else(|e| panic!("{words}: {e}: {all}"));
    }
}

/// Many large ones take minutes, in which nobody would keep the operator lock.
#[test]
fn backups_here_are_read_before_a_node_is_asked() {
    let all = run("restore-meta --backups . --yes");
    assert!(all.starts_with("exit 2\n") && all.contains("no metadata in it") && all.ends_with("--- sent\n"), "{all}");
}

#[test]
fn clients() {
    insta::assert_snapshot!("client-umount", run("client umount k1 --yes"));
}

/// Its masters serve without the takeover that mfsctl installs.
#[test]
fn a_cluster_that_mfsctl_did_not_make_is_not_removed() {
    for words in ["remove-cluster --yes --unsafe fake", "remove-cluster --delete-data fake --yes --unsafe fake"] {
        let all = run(words);
        assert!(all.starts_with("exit 3\n") && all.contains("mfsctl did not start it"), "{all}");
        assert!(!all.contains(": run "), "something was changed: {all}");
    }
}
