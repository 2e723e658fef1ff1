//! Tests the command line as an operator meets it: help, invalid flags and invalid inventories. No
//! test here contacts a host. Start with [`run_mfsctl`] and [`run_in_process`].

pub mod flags;

use std::ffi::{OsStr, OsString};
use std::fs::Permissions;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use assert_cmd::Command;
use mfsctl::command;
use mfsctl::context::CommandContext;
use remote::fake::FakeConnector;

/// The path of a valid inventory.
const LAB_INVENTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/inventory/lab.yaml");

/// Builds an mfsctl command with a clean environment, and with `home` as its home and working
/// directory.
fn mfsctl_command(home: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mfsctl"));
    command
        .env_clear()
        .env("HOME", home)
        .env("PATH", std::env::var_os("PATH").unwrap_or_default())
        .env("COLUMNS", "100")
        .current_dir(home);
    command
}

/// Runs mfsctl in an empty home directory, and returns its exit status, stdout and stderr.
fn run_mfsctl(args: &[&str]) -> (i32, String, String) {
    let home = tempfile::tempdir().unwrap();
    let output = mfsctl_command(home.path())
        .args(args)
        .timeout(std::time::Duration::from_secs(60))
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs a command line in this process with a fake connector, and returns the exit status and the
/// error message or help text. `''` stands for an empty argument.
fn run_in_process(inventory: &str, command_line: &str) -> (i32, String) {
    let command_line = ["mfsctl", "-i", inventory]
        .into_iter()
        .chain(command_line.split(' ').map(|word| word.trim_matches('\'')));
    let cli = match command::parse_command_line(command_line.map(OsString::from)) {
        Ok(cli) => cli,
        // `--help` is no error, but clap returns it as one.
        Err(parse_error) => return (parse_error.exit_code(), parse_error.to_string()),
    };
    match command::run_command(
        &CommandContext::with_connector(cli.global, Arc::new(FakeConnector::new())),
        cli.command,
    ) {
        Ok(()) => (0, String::new()),
        Err(error) => (error.exit_code().into(), error.to_string()),
    }
}

/// Returns the `--help` output of a command, joined into one line.
fn help_text(command: &str) -> String {
    let (code, text) = run_in_process(LAB_INVENTORY, &format!("{command} --help"));
    assert_eq!(code, 0, "{command}: {text}");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn every_command_has_help_with_its_own_examples() {
    let program = <mfsctl::command::Cli as clap::CommandFactory>::command();
    let (_, all, _) = run_mfsctl(&["--help"]);
    let commands: Vec<&str> = program
        .get_subcommands()
        .filter(|c| !c.is_hide_set())
        .map(clap::Command::get_name)
        .collect();
    commands
        .iter()
        .for_each(|command| assert!(all.contains(command), "{command} is missing:\n{all}"));
    for command in
        commands.into_iter().chain(["node add", "node remove", "disk add", "disk remove"])
    {
        let text = help_text(command);
        assert!(
            text.contains("Usage: mfsctl") && text.contains("Examples:"),
            "{command} --help shows no examples:\n{text}"
        );
    }
    assert!(help_text("provision").contains("Exit status"));
}

/// The help of a command must say so if the command can lose data or keep clients waiting.
#[test]
fn help_names_the_dangers() {
    for (command, words) in [
        ("client umount", "Detach mounts that are in use: processes keep their open files"),
        ("exec", "without confirmation, and on all nodes if you name none"),
        ("ha hold", "If the active master fails meanwhile, clients wait"),
        ("maintenance on", "no chunk gets a new replica"),
        ("provision", "a disk that --overwrite names is ERASED at once"),
        ("remove-cluster", "Skip unreachable nodes (masters only with --unsafe)"),
        ("restart", "all clients wait until it has loaded its metadata"),
        ("rotate-secrets", "Mounts that are not in the inventory get input/output errors"),
        ("trash empty", "This cannot be undone"),
        ("trash purge", "before this time: 1d (more than a day ago)"),
        ("upgrade", "All clients wait once"),
    ] {
        assert!(help_text(command).contains(words), "{command}: {}", help_text(command));
    }
}

/// Without an export that admits mfsctl, the commands on files fail before they contact a node.
#[test]
fn help_of_file_commands_names_the_exit_status_for_missing_access() {
    for words in crate::files::FILE_COMMANDS {
        let help = help_text(words);
        let exit_statuses =
            help.split("Exit status: ").nth(1).unwrap_or_else(|| panic!("{words}: {help}"));
        assert!(
            exit_statuses.starts_with("as for ")
                || exit_statuses.split("Examples:").next().unwrap().contains(", 3 "),
            "{words}: {exit_statuses}"
        );
    }
}

#[test]
fn findings_are_explained_without_an_inventory() {
    let (code, out, err) = run_mfsctl(&["doctor", "--explain", "stale-metadata"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(
        out.contains("stale-metadata (critical)") && out.contains("why: ") && out.contains("fix: "),
        "{out}"
    );

    let (code, out, _) = run_mfsctl(&["doctor", "--explain", "vip-two", "--format", "json"]);
    let definition: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(
        (code, definition["id"].as_str(), definition["severity"].as_str()),
        (0, Some("vip-two"), Some("critical"))
    );

    let (code, out, err) = run_mfsctl(&["doctor", "--explain", "stale-metdata"]);
    assert_eq!((code, out.as_str()), (2, ""));
    assert!(err.contains("did you mean") && err.contains("stale-metadata"), "{err}");
    let (code, out, _) = run_mfsctl(&["doctor", "--list"]);
    assert!(code == 0 && out.contains("drbd-diskless") && out.contains("port-blocked"), "{out}");

    let all: serde_json::Value =
        serde_json::from_str(&run_mfsctl(&["doctor", "--list", "--format", "json"]).1).unwrap();
    assert!(all.as_array().unwrap().len() > 90 && all[0]["fix"].is_string());
    for args in [
        &["doctor", "--dry-run"][..],
        &["doctor", "--yes"],
        &["doctor", "--list", "--fix"],
        &["doctor", "--list", "--explain", "x"],
    ] {
        assert_eq!(run_mfsctl(args).0, 2, "{args:?}");
    }

    let (code, _, err) = run_mfsctl(&["-i", "nowhere.yaml", "doctor"]);
    assert!(code == 2 && err.contains("nowhere.yaml"), "{err}");
}

#[test]
fn status_check_prints_one_line_even_for_invalid_flags() {
    for format in ["json", "prometheus"] {
        let (code, out, err) = run_mfsctl(&["status", "--check", "--format", format]);
        assert_eq!((code, out.lines().count(), err.as_str()), (3, 1, ""), "{out}");
        assert!(out.starts_with("MFS UNKNOWN - --check has its own output"), "{out}");
    }
    assert_eq!(run_mfsctl(&["status", "--check", "--exit-zero"]).0, 2);
}

#[test]
fn arguments_are_validated_before_any_node_is_contacted() {
    let home = tempfile::tempdir().unwrap();
    let here = home.path().to_str().unwrap();
    let backups = home.path().join("backups");
    for (command_line, expected_parts) in [
        ("provison", "error:|'provision'"),
        ("provision --dryrun", "--dryrun"),
        ("-inventory prod.yaml status", "write --inventory"),
        ("--jobs 0 status", "--jobs"),
        ("--format xml status", "--format"),
        ("failover --force --dead node9", "--dead node9: no master of that name"),
        ("failover --force --promote node1 --dead node1", "a node that is dead cannot take over"),
        ("upgrade all --to-version abc", "a version looks like"),
        ("upgrade all --to-version ''", "--to-version"),
        ("restore-meta --accept-loss abc", "--accept-rollback-to"),
        ("stop node3 --unsafe node4", "write --unsafe node3"),
        ("restart node3 --unsafe node4", "write --unsafe node3"),
        (
            "remove-cluster --delete-data prod --yes",
            "--delete-data prod: the cluster of this inventory is",
        ),
        ("remove-cluster --unsafe prod", "--unsafe prod: the cluster of this inventory is"),
        (
            "trash empty --older-than 7 --yes",
            "--older-than 7: the number has no unit\nhint: write 7d for days",
        ),
        ("trash purge *.iso —until 1d --yes", "—until begins with a long dash"),
        ("maintenance on nope", "\"nope\" is no"),
        ("provision --only ''", "there is no stage \"\" in provision"),
        ("provision --overwrite node1:/dev/sda", "node1:/dev/sda"),
        (
            "provision --limit node99",
            "\"node99\" is not a node, role, group or pattern of this cluster\nhint: ",
        ),
        ("history --from nope", "the masters are node1 and node2"),
        ("notify test", "has no alert recipients|hint:|notify:"),
        ("backup-meta --to HERE/backups --from nowhere", "there is no node nowhere"),
        ("backup-meta --to HERE/backups --keep-last 0", "--keep-last"),
        ("backup-meta --verify /no/such/backup", "/no/such/backup"),
        ("backup-meta --verify HERE", "takes the directory of one backup"),
        ("backup-meta --verify HERE/backups --to HERE/backups", "cannot be used with"),
        ("backup-meta --to HERE/backups --local", "--local"),
        ("backup-meta --to HERE/backups --on node1", "--on"),
        ("backup-meta", "--to"),
        ("grow --size lots", "--size lots|20GiB"),
        ("grow --disk sdc", "--disk sdc|node1:/dev/sdc"),
        ("grow --disk node1:/dev/sdc", "no disk given for node2"),
        ("grow --disk /dev/sdc --disk /dev/sdd", "a second disk for node1"),
        ("node remove node1", "node1 is a master"),
        ("node add node99", "no node node99|node3"),
        ("node remove node3 --accept chunks-whole", "cannot be skipped"),
        (
            "node remove 192.0.2.99 --accept no-such-check",
            "--accept no-such-check|only storage-classes",
        ),
        ("disk remove node3 /mnt/other", "/mnt/other|it has /mnt/mfs1"),
        ("logs node99", "node99"),
        ("logs --since whenever", "10m"),
        ("logs --unit apache", "keepalived"),
        ("logs --grep (", "--grep"),
        ("logs --follow --until now", "cannot be used with"),
        ("logs --lines 0", "--lines"),
        (
            "support-bundle --output /nonexistent/x",
            "no such directory|hint: name a file in an existing directory",
        ),
        ("support-bundle --output /etc/hostname", "already"),
        ("support-bundle --since whenever", "--since"),
        ("exporter --listen nowhere", "--listen"),
        ("exporter --interval 1", "--interval"),
    ] {
        let (code, err) = run_in_process(LAB_INVENTORY, &command_line.replace("HERE", here));
        assert_eq!(code, 2, "{command_line}: {err}");
        expected_parts
            .split('|')
            .for_each(|part| assert!(err.contains(part), "{command_line}: {err}"));
    }

    assert!(!backups.exists());
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (code, err) = run_in_process(
        LAB_INVENTORY,
        &format!("exporter --listen {}", taken.local_addr().unwrap()),
    );
    assert!(code == 1 && err.contains("choose another with --listen"), "{err}");
}

/// System services run without `HOME`.
#[test]
fn an_unset_home_falls_back_to_the_users_home_directory() {
    let home = tempfile::tempdir().unwrap();
    let output = mfsctl_command(home.path())
        .env_remove("HOME")
        .args(["history", "-n", "0"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_missing_inventory_is_named() {
    for command in ["provision", "status"] {
        let (code, out, err) = run_mfsctl(&["-i", "nowhere.yaml", command]);
        assert_eq!((code, out.as_str()), (2, ""));
        assert!(err.contains("nowhere.yaml") && err.contains("hint:"), "{err}");
    }
}

#[test]
fn a_lab_that_is_not_running_is_reported() {
    let (code, err) = run_in_process("lab:nosuchlab", "status");
    assert_eq!(code, 2);
    assert!(err.contains("nosuchlab") && err.contains("lab up --name nosuchlab"), "{err}");
    for name in ["lab:", "lab:a b", "lab:../../x"] {
        let (code, err) = run_in_process(name, "status");
        assert!(code == 2 && err.contains("is not a valid lab name"), "{name}: {err}");
    }
}

/// An operator who created a lab with sudo and later omits sudo must not be told that there is no
/// lab.
#[test]
fn a_lab_owned_by_root_tells_other_users_to_use_sudo() {
    let home = tempfile::tempdir().unwrap();
    let state = home.path().join("state");
    let lab = state.join("lab");
    std::fs::create_dir_all(&lab).unwrap();
    std::fs::write(state.join(".lab.lock"), "").unwrap();
    std::fs::write(lab.join("lab.json"), "").unwrap();

    // With a strict umask the directory of all labs is unreadable, too.
    for closed in [&lab, &state] {
        std::fs::set_permissions(closed, Permissions::from_mode(0o000)).unwrap();
        for words in [&["lab", "list"][..], &["lab", "ssh", "node1"], &["-i", "lab", "status"]] {
            // Root can read everything unless these capabilities are dropped.
            let mut command = if rustix::process::geteuid().is_root() {
                let mut command = Command::new("setpriv");
                command.args([
                    "--bounding-set=-dac_override,-dac_read_search",
                    env!("CARGO_BIN_EXE_mfsctl"),
                ]);
                command
            } else {
                Command::new(env!("CARGO_BIN_EXE_mfsctl"))
            };

            let output = command
                .env("MFSCTL_LAB_STATE", &state)
                .current_dir("/")
                .args(words)
                .output()
                .unwrap();
            let err = String::from_utf8(output.stderr).unwrap();
            assert!(
                output.status.code() == Some(2) && err.contains("run it with sudo"),
                "{words:?}: {err}"
            );
        }
        std::fs::set_permissions(closed, Permissions::from_mode(0o700)).unwrap();
    }
}

#[test]
fn a_test_alert_without_a_matching_master_is_an_input_error() {
    let home = tempfile::tempdir().unwrap();
    let text = std::fs::read_to_string(LAB_INVENTORY).unwrap();
    let inventory = home.path().join("i.yaml");
    std::fs::write(&inventory, format!("{text}\nnotify: {{webhook: \"http://127.0.0.1:1/\"}}\n"))
        .unwrap();
    let (code, err) = run_in_process(inventory.to_str().unwrap(), "notify test --limit clients");
    assert!(code == 2 && err.contains("matches no master"), "{err}");
}

#[test]
fn history_starts_empty() {
    let (code, out, _) = run_mfsctl(&["history"]);
    assert_eq!(code, 0);
    assert!(
        out.contains("(none)") && out.contains("`mfsctl history --from NODE`"),
        "not that nobody did anything: {out}"
    );
    let (code, out, _) = run_mfsctl(&["history", "--format", "json"]);
    assert_eq!((code, out.trim()), (0, "[]"));
    let (code, _, err) = run_mfsctl(&["history", "20200101T000000-abcd"]);
    assert_eq!(code, 2);
    assert!(err.contains("there is no run"), "{err}");
}

#[test]
fn playbooks_are_shown_and_checked() {
    let (code, out, _) = run_mfsctl(&["playbook", "show", "provision"]);
    assert_eq!(code, 0);
    assert!(out.contains("drbd-first-sync") && out.contains("client-mounts"), "{out}");
    let (code, _, err) = run_mfsctl(&["playbook", "show", "nothing"]);
    assert_eq!(code, 2);
    assert!(err.contains("provision"), "{err}");

    let home = tempfile::tempdir().unwrap();
    std::fs::write(
        home.path().join("p.yaml"),
        "name: p\n\
         about: a\n\
         stages:\n  - {id: x, title: X, on: all, steps: [nonsense]}\n",
    )
    .unwrap();

    let output =
        mfsctl_command(home.path()).args(["playbook", "check", "p.yaml"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("there is no step nonsense"));

    let (code, _, err) = run_mfsctl(&["playbook", "check", "/dev/zero"]);
    assert!(code == 2 && err.contains("larger than 1 MiB"), "{err}");
}

#[test]
fn the_manuals_example_stage_is_valid_in_the_upgrade_playbook() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/upgrade.md")).unwrap();
    let stage = page.lines().find(|line| line.starts_with("    {id: ")).unwrap();
    let shown = run_mfsctl(&["playbook", "show", "upgrade", "--format", "json"]).1;
    let home = tempfile::tempdir().unwrap();
    std::fs::write(
        home.path().join("upgrade.yaml"),
        shown.replacen("    {\n", &format!("{stage}\n    {{\n"), 1),
    )
    .unwrap();

    let output =
        mfsctl_command(home.path()).args(["playbook", "check", "upgrade.yaml"]).output().unwrap();
    assert_eq!(
        (output.status.code(), String::from_utf8_lossy(&output.stderr).as_ref()),
        (Some(0), "")
    );
    assert!(String::from_utf8_lossy(&output.stdout).contains("8 stages"), "{output:?}");
}

/// `playbook check` refuses exactly what `upgrade --playbooks` refuses.
#[test]
fn a_custom_playbook_is_checked_as_the_upgrade_reads_it() {
    let home = tempfile::tempdir().unwrap();
    let embedded = include_str!("../playbooks/upgrade.yaml");
    let with_bom = format!("\u{feff}{embedded}");
    let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (shorter, _) = embedded.rsplit_once("  - id: ").unwrap();
    for (bytes, code, expected) in [
        (with_bom.as_bytes(), 0, "ok: upgrade"),
        (utf16.as_slice(), 0, "ok: upgrade"),
        (
            shorter.as_bytes(),
            2,
            "stage client is missing; compare it with `mfsctl playbook show upgrade --format json`",
        ),
        (
            b"# f\xfcr uns\n".as_slice(),
            2,
            "upgrade.yaml:1:4: not UTF-8 text, probably WINDOWS-1252; save it as UTF-8",
        ),
    ] {
        std::fs::write(home.path().join("upgrade.yaml"), bytes).unwrap();
        let output = mfsctl_command(home.path())
            .args(["playbook", "check", "upgrade.yaml"])
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout).into_owned()
            + &String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{printed}");
        assert!(printed.contains(expected), "{printed}");
    }
}

#[test]
fn completions_for_every_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let (code, out, _) = run_mfsctl(&["completions", shell]);
        assert_eq!(code, 0);
        assert!(out.contains("MFSCTL_COMPLETE") && out.lines().count() < 100, "{shell}: {out}");
    }
}

/// Returns the completions that bash is offered for the last of `args`.
fn completions_for<W: AsRef<OsStr>>(args: &[W]) -> Vec<String> {
    let home = tempfile::tempdir().unwrap();
    let lab = std::fs::read_to_string(LAB_INVENTORY).unwrap();
    std::fs::write(
        home.path().join("i.yaml"),
        format!("{lab}\ngroups: {{rack2: {{nodes: [node4]}}}}\n"),
    )
    .unwrap();
    let mut command = mfsctl_command(home.path());
    command
        .env("MFSCTL_COMPLETE", "bash")
        .env("_CLAP_IFS", "\n")
        .env("_CLAP_COMPLETE_INDEX", args.len().to_string());
    let output = command.args(["--", "mfsctl"]).args(args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn inventory_names_stages_and_finding_ids_are_completed() {
    assert_eq!(
        completions_for(&["-i", "i.yaml", "provision", "--limit", "node1,!ra"]),
        ["node1,!rack2"]
    );

    // An earlier argument was typed in another encoding.
    let gbk = OsStr::from_bytes(b"\xb4\xe6");
    let words = [
        OsStr::new("-i"),
        OsStr::new("i.yaml"),
        OsStr::new("provision"),
        OsStr::new("--only"),
        gbk,
    ];

    assert_eq!(
        completions_for(&[&words[..], &[OsStr::new("--limit"), OsStr::new("node1,!ra")]].concat()),
        ["node1,!rack2"]
    );
    assert_eq!(completions_for(&["-i", "i.yaml", "provision", "--limit", "ma"]), ["masters"]);
    assert_eq!(completions_for(&["-i", "i.yaml", "ssh", "node7"]), ["node7"]);
    assert_eq!(completions_for(&["--inventory=i.yaml", "exec", "chunk"]), ["chunkservers"]);
    assert_eq!(completions_for(&["-i", "i.yaml", "stop", "node3", "chunk"]), ["chunkservers"]);
    assert_eq!(completions_for(&["provision", "--only", "tenants,clie"]), ["tenants,clients"]);
    assert!(
        completions_for(&["doctor", "--explain", "drbd-disk"])
            .contains(&"drbd-diskless".to_owned())
    );
    assert!(completions_for(&["provision", "--limit", "ma"]).is_empty(), "there is no inventory");
}

#[test]
fn errors_are_json_with_format_json() {
    let error = |args: &[&str]| {
        let (code, out, err) = run_mfsctl(args);
        let document: serde_json::Value =
            serde_json::from_str(&out).unwrap_or_else(|e| panic!("{args:?}: {e}: {out}"));
        assert!(err.starts_with("error: "), "people read it too: {err}");
        let error = &document["error"];
        assert!(
            error["hints"].is_array() && error["node"].is_null() && error["message"].is_string(),
            "{out}"
        );
        (
            code,
            error["kind"].as_str().unwrap().to_owned(),
            error["message"].as_str().unwrap().to_owned(),
        )
    };

    let (code, kind, message) = error(&["--format", "json", "-i", "nowhere.yaml", "status"]);
    assert!((code, kind.as_str()) == (2, "input") && message.contains("nowhere.yaml"), "{message}");
    assert_eq!(error(&["history", "20200101T000000-abcd", "--format=json"]).1, "input");
    assert_eq!(
        error(&["provision", "--dryrun", "--format", "json"]).2,
        "unexpected argument '--dryrun' found"
    );

    // A command with a JSON document of its own reports the error as a key of that document.
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("inventory.yaml"), "name: x\n").unwrap();
    let output = mfsctl_command(home.path())
        .args(["inventory", "check", "--format", "json"])
        .output()
        .unwrap();
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&document["ok"], &document["error"]["kind"]), (&false.into(), &"input".into()));

    // `logs` prints one object for each log line, and nothing else.
    let (code, out, err) =
        run_mfsctl(&["-i", LAB_INVENTORY, "--format", "json", "logs", "--grep", "("]);
    assert!((code, out.as_str()) == (2, "") && err.contains("--grep"), "{out}{err}");
}

#[test]
fn a_full_disk_is_an_error_but_a_closed_pipe_is_not() {
    let home = tempfile::tempdir().unwrap();
    for words in [
        &["inventory", "show"][..],
        &["inventory", "schema"],
        &["completions", "bash"],
        &["history"],
        &["history", "--format", "json"],
    ] {
        let shell = |to: &str| {
            let script = format!("set -o pipefail; \"$0\" \"$@\" {to}");
            let mut command = Command::new("bash");
            command
                .env_clear()
                .env("HOME", home.path())
                .env("PATH", std::env::var_os("PATH").unwrap_or_default());
            let output = command
                .args(["-c", &script, env!("CARGO_BIN_EXE_mfsctl"), "-i", LAB_INVENTORY])
                .args(words)
                .output()
                .unwrap();
            (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
        };

        let (code, err) = shell(">/dev/full");
        assert!(
            code == 1 && err.contains("standard output could not be written: No space left"),
            "{words:?}: {code} {err}"
        );

        let (code, err) = shell("| true");
        assert!(code == 0 && !err.contains("error"), "{words:?}: {code} {err}");
    }
}

#[test]
fn the_inventory_is_read_from_stdin_or_its_default_path() {
    let home = tempfile::tempdir().unwrap();
    let lab = std::fs::read_to_string(LAB_INVENTORY).unwrap();
    let check = |words: &[&str], variable: Option<&str>, input: &str| {
        let mut command = mfsctl_command(home.path());
        variable.map(|value| command.env("MFSCTL_INVENTORY", value));
        let output =
            command.args(words).args(["inventory", "check"]).write_stdin(input).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };

    assert_eq!(check(&["-i", "-"], None, &lab).0, 0);
    let (code, err) = check(&["-i", "-"], None, "name: a b\n");
    assert!(code == 2 && err.contains("\n-:1:7: unsafe name"), "{err}");
    let changed = mfsctl_command(home.path())
        .args(["-i", "-", "tenant", "add", "t"])
        .write_stdin(lab.as_str())
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&changed.stderr)
            .contains("standard input, so it cannot be changed"),
        "{changed:?}"
    );

    std::fs::write(home.path().join("inventory.yml"), &lab).unwrap();
    assert_eq!(check(&[], None, "").0, 0);
    assert_eq!(check(&[], Some(""), "").0, 0, "an empty variable is none");
    let (code, err) = check(&["-i", ""], None, "");
    assert!(code == 2 && err.contains("names no file"), "{err}");
}

/// Without an inventory `lab up` uses its built-in one, so the drill would report on a cluster that
/// the operator did not mean.
#[test]
fn a_lab_drill_requires_an_inventory() {
    let home = tempfile::tempdir().unwrap();
    let drill = || {
        let output =
            mfsctl_command(home.path()).args(["drill", "--lab", "--dry-run"]).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, err) = drill();
    assert!(code == 2 && err.contains("inventory.yaml: no such file"), "{err}");
    std::fs::write(home.path().join("inventory.yml"), "").unwrap();
    let (code, err) = drill();
    assert!(code == 0 && err.contains("a twin of inventory.yml"), "{err}");
}

/// Examples must be copyable, and no paragraph may wrap in the middle. Only the last line of a
/// paragraph may wrap.
#[test]
fn help_fits_into_eighty_columns() {
    fn collect_overlong_lines(command: &clap::Command, overlong: &mut Vec<String>) {
        let text = command.get_long_about().map(ToString::to_string).unwrap_or_default();
        let followed = text.lines().zip(text.lines().skip(1).chain([""]));
        let broken = followed.filter(|(line, next)| {
            line.chars().count() > 80 && (line.starts_with("  ") || !next.is_empty())
        });
        overlong.extend(broken.map(|(line, _)| line.to_owned()));
        command.get_subcommands().for_each(|c| collect_overlong_lines(c, overlong));
    }

    let mut overlong = Vec::new();
    collect_overlong_lines(
        &<mfsctl::command::Cli as clap::CommandFactory>::command(),
        &mut overlong,
    );
    assert!(
        overlong.is_empty(),
        "a terminal of 80 columns would break them:\n{}",
        overlong.join("\n")
    );
}

#[test]
fn help_lists_a_commands_options_before_the_common_ones() {
    for command in ["provision", "lab up", "trash restore"] {
        let (_, out) = run_in_process(LAB_INVENTORY, &format!("{command} --help"));
        let headings: Vec<&str> = out.lines().filter(|l| l.ends_with("ptions:")).collect();
        let expected: &[&str] = if command == "lab up" {
            &["Options:", "Lab options:", "Common options:"]
        } else {
            &["Options:", "Common options:"]
        };
        assert_eq!(headings, expected, "{out}");
    }
}

#[test]
fn names_of_checks_rules_stages_and_steps_are_explained() {
    for (name, kind) in [
        ("one-active", "check"),
        ("node-reachable", "rule"),
        ("first-sync", "stage"),
        ("hosts-file", "step"),
    ] {
        let (code, out, _) = run_mfsctl(&["doctor", "--explain", name]);
        assert!(code == 0 && out.starts_with(&format!("{name} ({kind})\n  ")), "{out}");
    }
    let (_, out, _) = run_mfsctl(&["doctor", "--explain", "witnesses"]);
    assert!(["(check)", "(rule)", "(stage)"].iter().all(|kind| out.contains(kind)), "{out}");
}

#[test]
fn json_is_short_for_format_json() {
    let document =
        |args: &[&str]| serde_json::from_str::<serde_json::Value>(&run_mfsctl(args).1).unwrap();
    assert_eq!(document(&["version", "--json"])["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(document(&["--json", "version"]), document(&["version", "--format", "json"]));
    for args in [&["--json", "version", "--format", "table"][..], &["nonsense", "--json"]] {
        assert_eq!(document(args)["error"]["kind"], "input", "{args:?}");
    }
}
