//! Tests that input past a limit is refused quickly and with little memory, and that the message
//! names the limit. Also tests mfsctl under the limits of the system.

use std::fs;
use std::process::Command;

/// The kernel ends mfsctl after one second of CPU time, and gives it no more than 100 MB.
const RESOURCE_LIMITS: [&str; 2] = ["--cpu=1", "--data=100000000"];
/// Makes the directory `b` a backup with a correct list of checksums.
const BACKUP: &str = "mkdir b; cd b; echo {} >manifest.json; sha256sum manifest.json >SHA256SUMS";

#[test]
fn input_past_a_limit_is_refused_within_a_second_and_100_mb() {
    let level = |name: char, inner: char| {
        format!("x-{name}: &{name} [{}]\n", format!("*{inner}, ").repeat(30))
    };
    let aliases = format!(
        "vip: &a {}\n{}{}{}",
        "x".repeat(100_000),
        level('b', 'a'),
        level('c', 'b'),
        level('d', 'c')
    );

    let variables = format!("[a]\nh[1:9000]\n[a:vars]\nansible_user={}\n", "x".repeat(100_000));
    let reason = "x".repeat(100_000);
    let cases: [(&str, &str, &str, &str); 14] = [
        (
            &format!("{{vip: [{}]}}", "1,".repeat(600_000)),
            "",
            "-i input inventory check",
            "500,000 values",
        ),
        (&aliases, "", "-i input inventory check", "more than 40 MiB"),
        ("", "truncate -s 5G input", "-i input inventory check", "16 MiB"),
        (
            "[a]\n10.[0:255].[0:255].[1:254]\n",
            "",
            "-i - inventory init --from input",
            "10000 machines",
        ),
        ("[a]\na[1:9000]\nb[1:9000]\n", "", "-i - inventory init --from input", "10000 machines"),
        (&variables, "", "-i - inventory init --from input", "32 MiB"),
        (
            "",
            "mkdir mfsctl; truncate -s 5G mfsctl/history.jsonl",
            "history",
            "line 1 exceeds the limit of 128 MiB",
        ),
        ("", "mkdir mfsctl; mkfifo mfsctl/history.jsonl", "history", "not a regular file"),
        (
            "",
            &format!("{BACKUP}; truncate -s 50G manifest.json"),
            "backup-meta --verify b --local",
            "8 MiB",
        ),
        (
            "",
            &format!("{BACKUP}; truncate -s 50G SHA256SUMS"),
            "backup-meta --verify b --local",
            "8 MiB",
        ),
        (
            "",
            &format!("{BACKUP}; rm manifest.json; mkfifo manifest.json"),
            "backup-meta --verify b --local",
            "not a regular file",
        ),
        ("", "", &format!("ha hold --reason {reason}"), "1000 characters"),
        ("", "", &format!("stop --reason {reason}"), "1000 characters"),
        ("", "", &format!("maintenance on node3 --reason {reason}"), "1000 characters"),
    ];

    for (input, setup, command_line, limit) in cases {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join("inventory.yaml"), include_str!("lab/inventories/small.yaml"))
            .unwrap();
        fs::write(home.path().join("input"), input).unwrap();
        assert!(
            Command::new("sh").args(["-ec", setup]).current_dir(&home).status().unwrap().success()
        );

        let mut command = Command::new("/usr/bin/timeout");
        command
            .args(["60", "prlimit"])
            .args(RESOURCE_LIMITS)
            .arg(assert_cmd::cargo::cargo_bin!("mfsctl"))
            .args(command_line.split(' '));

        let output = command
            .current_dir(&home)
            .env_clear()
            .envs([("HOME", home.path()), ("XDG_STATE_HOME", home.path())])
            .output()
            .unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        let is_refused = matches!(output.status.code(), Some(1..=3))
            && message.contains(limit)
            && message.len() < 1000;
        assert!(is_refused, "{setup}; {command_line:.60}: {}\n{message:.1000}", output.status);
    }
}

/// Runs mfsctl with 1 GiB of address space for a cluster of 60 nodes, and returns its exit status
/// and output. It has a network namespace of its own, so every node is unreachable.
fn run_on_sixty_nodes(arguments: &[&str], environment: &[(&str, &str)]) -> (Option<i32>, String) {
    let home = tempfile::tempdir().unwrap();
    let mut inventory = include_str!("lab/inventories/small.yaml").to_owned();
    for number in 100..156 {
        inventory += &format!("  k{number}: {{address: 172.16.1.{number}, roles: [client]}}\n");
    }
    fs::write(home.path().join("inventory.yaml"), inventory).unwrap();

    let output = Command::new("/usr/bin/timeout")
        .args(["120", "unshare", "--map-root-user", "--net", "prlimit", "--as=1073741824"])
        .arg(assert_cmd::cargo::cargo_bin!("mfsctl"))
        .args(arguments)
        .current_dir(&home)
        .env_clear()
        .env("HOME", home.path())
        .envs(environment.iter().copied())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code(), text)
}

#[test]
fn sixty_nodes_are_queried_within_a_gib_of_address_space() {
    let (code, output) = run_on_sixty_nodes(&["status", "--json", "--exit-zero"], &[]);

    assert_eq!(code, Some(0), "{output:.2000}");
    assert!(output.contains("k155") && !output.contains("thread"), "{output:.2000}");
}

#[test]
fn a_lack_of_threads_is_an_ordinary_error() {
    // Only a few stacks of this size fit into the address space.
    let large_stacks = [("RUST_MIN_STACK", "200000000")];
    for (arguments, expected_code, expected_text) in [
        (&["status"][..], 1, "hint: mfsctl needs a thread for each node"),
        (&["status", "--json"], 1, "\"kind\": \"failed\""),
        (&["status", "--check"], 3, "UNKNOWN"),
        (&["exec", "all", "--", "true"], 1, "`ulimit -v`"),
        (&["exporter", "--listen", "0.0.0.0:0"], 1, "`ulimit -v`"),
    ] {
        let (code, output) = run_on_sixty_nodes(arguments, &large_stacks);

        assert_eq!(code, Some(expected_code), "{arguments:?}: {output:.2000}");
        assert!(
            output.contains("cannot start a thread") && output.contains(expected_text),
            "{output}"
        );
        assert!(!output.contains("panicked"), "{output}");
    }
}
