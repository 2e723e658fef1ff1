//! The command line as a person meets it: help, wrong flags, wrong inventories. Nothing here contacts a host.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::ffi::{OsStr, OsString};
use std::fs::Permissions;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use assert_cmd::Command;
use mfsctl::command;
use mfsctl::context::Context;
use mfsctl::remote::fake::FakeConnector;

/// An inventory without a fault.
const LAB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/inventory/lab.yaml");

fn mfsctl(home: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mfsctl"));
    command.env_clear().env("HOME", home).env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("COLUMNS", "100").current_dir(home);
    command
}

fn run(args: &[&str]) -> (i32, String, String) {
    let home = tempfile::tempdir().unwrap();
    let output = mfsctl(home.path()).args(args).timeout(std::time::Duration::from_secs(60)).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// How a command line ends that contacts nobody: its exit status, and what is said. `''` is an empty word.
fn ends(inventory: &str, words: &str) -> (i32, String) {
    let words = ["mfsctl", "-i", inventory].into_iter().chain(words.split(' ').map(|word| word.trim_matches('\'')));
    let cli = match command::parse(words.map(OsString::from)) {
        Ok(cli) => cli,
        // Help is none, and ends there too.
        Err(wrong) => return (wrong.exit_code(), wrong.to_string()),
    };
    match command::run(&Context::with(cli.global, Arc::new(FakeConnector::new())), cli.command) {
        Ok(()) => (0, String::new()),
        Err(error) => (error.exit_code().into(), error.to_string()),
    }
}

/// The help of a command, on one line.
fn help(words: &str) -> String {
    let (code, text) = ends(LAB, &format!("{words} --help"));
    assert_eq!(code, 0, "{words}: {text}");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn every_command_has_help_with_its_own_examples() {
    let program = <mfsctl::command::Cli as clap::CommandFactory>::command();
    let (_, all, _) = run(&["--help"]);
    let commands: Vec<&str> = program.get_subcommands().filter(|c| !c.is_hide_set()).map(clap::Command::get_name).collect();
    commands.iter().for_each(|command| assert!(all.contains(command), "{command} is missing:\n{all}"));
    for command in commands.into_iter().chain(["node add", "node remove", "disk add", "disk remove"]) {
        let text = help(command);
        assert!(text.contains("Usage: mfsctl") && text.contains("Examples:"), "{command} --help shows no examples:\n{text}");
    }
    assert!(help("provision").contains("Exit status"));
}

/// Where a command costs data or keeps clients waiting, its help says so.
#[test]
fn help_names_the_dangers() {
    for (command, words) in [
        ("client umount", "Detach mounts that are in use: their programs keep open files"),
        ("exec", "without a question, and on all nodes if you name none"),
        ("ha hold", "If the active master fails meanwhile, clients wait"),
        ("maintenance on", "no chunk gets a new copy"),
        ("provision", "a disk that --overwrite names is ERASED at once"),
        ("remove-cluster", "Leave out nodes that cannot be reached (masters only with --unsafe)"),
        ("restart", "all clients wait until it has loaded its metadata"),
        ("rotate-secrets", "Mounts that the inventory does not have get input/output errors"),
        ("trash empty", "This cannot be undone"),
        ("trash purge", "before this time: 1d (more than a day ago)"),
        ("upgrade", "All clients wait once"),
    ] {
        assert!(help(command).contains(words), "{command}: {}", help(command));
    }
}

/// Without an export that lets mfsctl in, commands on files end before they contact anybody.
#[test]
fn help_of_commands_on_files_names_the_status_of_a_missing_export() {
    let home = tempfile::tempdir().unwrap();
    let lab = std::fs::read_to_string(LAB).unwrap();
    let without = lab.replace("path: /, options", "path: /a, options").replace("path: ., options", "path: /b, options");
    let inventory = home.path().join("i.yaml");
    std::fs::write(&inventory, without).unwrap();
    for words in [
        "append-chunks /x /y",
        "class list",
        "class set 2 /x",
        "dir info /x",
        "eattr get /x",
        "eattr set noowner /x",
        "file check",
        "file info /x",
        "goal get /x",
        "quota get",
        "snapshot create /x",
        "snapshot list",
        "sustained list",
        "trashtime get /x",
        "trashtime set 1d /x",
    ] {
        let (code, err) = ends(inventory.to_str().unwrap(), words);
        assert_eq!(code, 3, "{words}: {err}");
        let help = help(words);
        let told = help.split("Exit status: ").nth(1).unwrap_or_else(|| panic!("{words}: {help}"));
        assert!(told.starts_with("as for ") || told.split("Examples:").next().unwrap().contains(", 3 "), "{words}: {told}");
    }
}

#[test]
fn findings_are_explained_without_an_inventory() {
    let (code, out, err) = run(&["doctor", "--explain", "stale-metadata"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(out.contains("stale-metadata (critical)") && out.contains("why: ") && out.contains("fix: "), "{out}");
    let (code, out, _) = run(&["doctor", "--explain", "vip-two", "--format", "json"]);
    let entry: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, entry["id"].as_str(), entry["severity"].as_str()), (0, Some("vip-two"), Some("critical")));
    let (code, out, err) = run(&["doctor", "--explain", "stale-metdata"]);
    assert_eq!((code, out.as_str()), (2, ""));
    assert!(err.contains("did you mean") && err.contains("stale-metadata"), "{err}");
    let (code, out, _) = run(&["doctor", "--list"]);
    assert!(code == 0 && out.contains("drbd-diskless") && out.contains("port-blocked"), "{out}");
    let all: serde_json::Value = serde_json::from_str(&run(&["doctor", "--list", "--format", "json"]).1).unwrap();
    assert!(all.as_array().unwrap().len() > 90 && all[0]["fix"].is_string());
    for args in
        [&["doctor", "--dry-run"][..], &["doctor", "--yes"], &["doctor", "--list", "--fix"], &["doctor", "--list", "--explain", "x"]]
    {
        assert_eq!(run(args).0, 2, "{args:?}");
    }
    let (code, _, err) = run(&["-i", "nowhere.yaml", "doctor"]);
    assert!(code == 2 && err.contains("nowhere.yaml"), "{err}");
}

#[test]
fn a_check_says_one_line_also_when_it_is_used_wrongly() {
    for format in ["json", "prometheus"] {
        let (code, out, err) = run(&["status", "--check", "--format", format]);
        assert_eq!((code, out.lines().count(), err.as_str()), (3, 1, ""), "{out}");
        assert!(out.starts_with("MFS UNKNOWN - --check has its own output"), "{out}");
    }
    assert_eq!(run(&["status", "--check", "--exit-zero"]).0, 2);
}

#[test]
fn words_are_checked_before_anything_is_contacted() {
    let home = tempfile::tempdir().unwrap();
    let (here, backups) = (home.path().to_str().unwrap(), home.path().join("backups"));
    for (words, parts) in [
        ("provison", "error:|'provision'"),
        ("provision --dryrun", "--dryrun"),
        ("-inventory prod.yaml status", "write --inventory"),
        ("--jobs 0 status", "--jobs"),
        ("--format xml status", "--format"),
        ("failover --force --dead node9", "--dead node9: no master of that name"),
        ("failover --force --to node1 --dead node1", "a node that is dead cannot take over"),
        ("upgrade all --to abc", "a version looks like"),
        ("upgrade all --to ''", "--to"),
        ("restore-meta --accept-loss abc", "--accept-loss"),
        ("stop node3 --unsafe node4", "write --unsafe node3"),
        ("restart node3 --unsafe node4", "write --unsafe node3"),
        ("remove-cluster --delete-data prod --yes", "--delete-data prod: the cluster of this inventory is"),
        ("remove-cluster --unsafe prod", "--unsafe prod: the cluster of this inventory is"),
        ("trash empty --older-than 7 --yes", "--older-than 7: the time has no unit\nhint: write 7d for days"),
        ("trash purge *.iso —until 1d --yes", "—until begins with a long dash"),
        ("maintenance on nope", "\"nope\" is no"),
        ("provision --only ''", "there is no stage \"\" in provision"),
        ("provision --overwrite node1:/dev/sda", "node1:/dev/sda"),
        ("provision --limit node99", "\"node99\" is not a node, role, group or pattern of this cluster\nhint: "),
        ("history --from nope", "the masters are node1 and node2"),
        ("notify test", "has no receivers|hint:|notify:"),
        ("backup-meta --to HERE/backups --from nowhere", "there is no node nowhere"),
        ("backup-meta --to HERE/backups --keep 0", "--keep"),
        ("backup-meta --verify /no/such/backup", "/no/such/backup"),
        ("backup-meta --verify HERE", "takes the directory of one backup"),
        ("backup-meta --verify HERE/backups --to HERE/backups", "cannot be used with"),
        ("backup-meta --to HERE/backups --local", "--local"),
        ("backup-meta --to HERE/backups --on node1", "--on"),
        ("backup-meta", "--to"),
        ("grow --size lots", "--size lots|40GiB"),
        ("grow --disk sdc", "--disk sdc|node1:/dev/sdc"),
        ("grow --disk node1:/dev/sdc", "none for node2"),
        ("grow --disk /dev/sdc --disk /dev/sdd", "a second disk for node1"),
        ("node remove node1", "node1 is a master"),
        ("node add node99", "no node node99|node3"),
        ("node remove node3 --accept chunks-whole", "cannot be skipped"),
        ("node remove 192.0.2.99 --accept no-such-check", "--accept no-such-check|only storage-classes"),
        ("disk remove node3 /mnt/other", "/mnt/other|it has /mnt/mfs1"),
        ("logs node99", "node99"),
        ("logs --since whenever", "10m"),
        ("logs --unit apache", "keepalived"),
        ("logs --grep (", "--grep"),
        ("logs --follow --until now", "cannot be used with"),
        ("logs --lines 0", "--lines"),
        ("support-bundle --to /nonexistent/x", "no such directory|hint: name a file in an existing directory"),
        ("support-bundle --to /etc/hostname", "already"),
        ("support-bundle --since whenever", "--since"),
        ("exporter --listen nowhere", "--listen"),
        ("exporter --interval 1", "--interval"),
    ] {
        let (code, err) = ends(LAB, &words.replace("HERE", here));
        assert_eq!(code, 2, "{words}: {err}");
        parts.split('|').for_each(|part| assert!(err.contains(part), "{words}: {err}"));
    }
    assert!(!backups.exists());
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (code, err) = ends(LAB, &format!("exporter --listen {}", taken.local_addr().unwrap()));
    assert!(code == 1 && err.contains("--listen names another"), "{err}");
}

/// As system services have it.
#[test]
fn a_job_without_home_has_the_one_of_its_user() {
    let home = tempfile::tempdir().unwrap();
    let output = mfsctl(home.path()).env_remove("HOME").args(["history", "-n", "0"]).output().unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_missing_inventory_is_named() {
    for command in ["provision", "status"] {
        let (code, out, err) = run(&["-i", "nowhere.yaml", command]);
        assert_eq!((code, out.as_str()), (2, ""));
        assert!(err.contains("nowhere.yaml") && err.contains("hint:"), "{err}");
    }
}

#[test]
fn a_lab_that_does_not_run_is_named() {
    let (code, err) = ends("lab:nosuchlab", "status");
    assert_eq!(code, 2);
    assert!(err.contains("nosuchlab") && err.contains("lab up --name nosuchlab"), "{err}");
    for name in ["lab:", "lab:a b", "lab:../../x"] {
        let (code, err) = ends(name, "status");
        assert!(code == 2 && err.contains("is not a lab's name"), "{name}: {err}");
    }
}

/// Who made a lab with sudo and forgets it afterwards is not told that there is none.
#[test]
fn a_lab_of_root_is_there_for_others_too() {
    let home = tempfile::tempdir().unwrap();
    let state = home.path().join("state");
    let lab = state.join("lab");
    std::fs::create_dir_all(&lab).unwrap();
    std::fs::write(state.join(".lab.lock"), "").unwrap();
    std::fs::write(lab.join("lab.json"), "").unwrap();
    // With a strict umask the folder of all labs is closed, too.
    for closed in [&lab, &state] {
        std::fs::set_permissions(closed, Permissions::from_mode(0o000)).unwrap();
        for words in [&["lab", "list"][..], &["lab", "ssh", "node1"], &["-i", "lab", "status"]] {
            // Root reads everything unless that is taken from it.
            let mut command = if rustix::process::geteuid().is_root() {
                let mut command = Command::new("setpriv");
                command.args(["--bounding-set=-dac_override,-dac_read_search", env!("CARGO_BIN_EXE_mfsctl")]);
                command
            } else {
                Command::new(env!("CARGO_BIN_EXE_mfsctl"))
            };
            let output = command.env("MFSCTL_LAB_STATE", &state).current_dir("/").args(words).output().unwrap();
            let err = String::from_utf8(output.stderr).unwrap();
            assert!(output.status.code() == Some(2) && err.contains("run it with sudo"), "{words:?}: {err}");
        }
        std::fs::set_permissions(closed, Permissions::from_mode(0o700)).unwrap();
    }
}

#[test]
fn alerts_that_nobody_is_to_get_are_an_input_error() {
    let home = tempfile::tempdir().unwrap();
    let text = std::fs::read_to_string(LAB).unwrap();
    let inventory = home.path().join("i.yaml");
    std::fs::write(&inventory, format!("{text}\nnotify: {{webhook: \"http://127.0.0.1:1/\"}}\n")).unwrap();
    let (code, err) = ends(inventory.to_str().unwrap(), "notify test --limit clients");
    assert!(code == 2 && err.contains("matches no master"), "{err}");
}

#[test]
fn history_starts_empty() {
    let (code, out, _) = run(&["history"]);
    assert_eq!(code, 0);
    assert!(out.contains("(none)") && out.contains("`mfsctl history --from NODE`"), "not that nobody did anything: {out}");
    let (code, out, _) = run(&["history", "--format", "json"]);
    assert_eq!((code, out.trim()), (0, "[]"));
    let (code, _, err) = run(&["history", "20200101T000000-abcd"]);
    assert_eq!(code, 2);
    assert!(err.contains("there is no run"), "{err}");
}

#[test]
fn playbooks_are_shown_and_checked() {
    let (code, out, _) = run(&["playbook", "show", "provision"]);
    assert_eq!(code, 0);
    assert!(out.contains("drbd-first-sync") && out.contains("client-mounts"), "{out}");
    let (code, _, err) = run(&["playbook", "show", "nothing"]);
    assert_eq!(code, 2);
    assert!(err.contains("provision"), "{err}");
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("p.yaml"), "name: p\nabout: a\nstages:\n  - {id: x, title: X, on: all, steps: [nonsense]}\n").unwrap();
    let output = mfsctl(home.path()).args(["playbook", "check", "p.yaml"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("there is no step nonsense"));
    let (code, _, err) = run(&["playbook", "check", "/dev/zero"]);
    assert!(code == 2 && err.contains("larger than 1 MiB"), "{err}");
}

#[test]
fn the_manuals_stage_fits_into_the_playbook_that_is_shown() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/upgrade.md")).unwrap();
    let stage = page.lines().find(|line| line.starts_with("    {id: ")).unwrap();
    let shown = run(&["playbook", "show", "upgrade", "--format", "json"]).1;
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("upgrade.yaml"), shown.replacen("    {\n", &format!("{stage}\n    {{\n"), 1)).unwrap();
    let output = mfsctl(home.path()).args(["playbook", "check", "upgrade.yaml"]).output().unwrap();
    assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stderr).as_ref()), (Some(0), ""));
    assert!(String::from_utf8_lossy(&output.stdout).contains("8 stages"), "{output:?}");
}

/// What `upgrade --playbooks` refuses, the check refuses, and nothing else.
#[test]
fn a_sites_playbook_is_checked_as_the_upgrade_reads_it() {
    let home = tempfile::tempdir().unwrap();
    let ours = include_str!("../playbooks/upgrade.yaml");
    let marked = format!("\u{feff}{ours}");
    let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (shorter, _) = ours.rsplit_once("  - id: ").unwrap();
    for (bytes, code, said) in [
        (marked.as_bytes(), 0, "ok: upgrade"),
        (wide.as_slice(), 0, "ok: upgrade"),
        (shorter.as_bytes(), 2, "it lacks stage client; compare it with `mfsctl playbook show upgrade --format json`"),
        (b"# f\xfcr uns\n".as_slice(), 2, "upgrade.yaml:1:4: not UTF-8 text, probably WINDOWS-1252; save it as UTF-8"),
    ] {
        std::fs::write(home.path().join("upgrade.yaml"), bytes).unwrap();
        let output = mfsctl(home.path()).args(["playbook", "check", "upgrade.yaml"]).output().unwrap();
        let told = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{told}");
        assert!(told.contains(said), "{told}");
    }
}

#[test]
fn completions_for_every_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let (code, out, _) = run(&["completions", shell]);
        assert_eq!(code, 0);
        assert!(out.contains("MFSCTL_COMPLETE") && out.lines().count() < 100, "{shell}: {out}");
    }
}

/// What a shell is offered for the last of these words.
fn offered<W: AsRef<OsStr>>(words: &[W]) -> Vec<String> {
    let home = tempfile::tempdir().unwrap();
    let lab = std::fs::read_to_string(LAB).unwrap();
    std::fs::write(home.path().join("i.yaml"), format!("{lab}\ngroups: {{rack2: {{nodes: [node4]}}}}\n")).unwrap();
    let mut command = mfsctl(home.path());
    command.env("MFSCTL_COMPLETE", "bash").env("_CLAP_IFS", "\n").env("_CLAP_COMPLETE_INDEX", words.len().to_string());
    let output = command.args(["--", "mfsctl"]).args(words).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn names_of_the_inventory_stages_and_findings_are_offered() {
    assert_eq!(offered(&["-i", "i.yaml", "provision", "--limit", "node1,!ra"]), ["node1,!rack2"]);
    // A word typed before in another encoding.
    let gbk = OsStr::from_bytes(b"\xb4\xe6");
    let words = [OsStr::new("-i"), OsStr::new("i.yaml"), OsStr::new("provision"), OsStr::new("--only"), gbk];
    assert_eq!(offered(&[&words[..], &[OsStr::new("--limit"), OsStr::new("node1,!ra")]].concat()), ["node1,!rack2"]);
    assert_eq!(offered(&["-i", "i.yaml", "provision", "--limit", "ma"]), ["masters"]);
    assert_eq!(offered(&["-i", "i.yaml", "ssh", "node7"]), ["node7"]);
    assert_eq!(offered(&["--inventory=i.yaml", "exec", "chunk"]), ["chunkservers"]);
    assert_eq!(offered(&["-i", "i.yaml", "stop", "node3", "chunk"]), ["chunkservers"]);
    assert_eq!(offered(&["provision", "--only", "tenants,clie"]), ["tenants,clients"]);
    assert!(offered(&["doctor", "--explain", "drbd-disk"]).contains(&"drbd-diskless".to_owned()));
    assert!(offered(&["provision", "--limit", "ma"]).is_empty(), "there is no inventory");
}

#[test]
fn errors_are_json_where_json_is_asked_for() {
    let error = |args: &[&str]| {
        let (code, out, err) = run(args);
        let told: serde_json::Value = serde_json::from_str(&out).unwrap_or_else(|e| panic!("{args:?}: {e}: {out}"));
        assert!(err.starts_with("error: "), "people read it too: {err}");
        let error = &told["error"];
        assert!(error["hints"].is_array() && error["node"].is_null() && error["message"].is_string(), "{out}");
        (code, error["kind"].as_str().unwrap().to_owned(), error["message"].as_str().unwrap().to_owned())
    };
    let (code, kind, message) = error(&["--format", "json", "-i", "nowhere.yaml", "status"]);
    assert!((code, kind.as_str()) == (2, "input") && message.contains("nowhere.yaml"), "{message}");
    assert_eq!(error(&["history", "20200101T000000-abcd", "--format=json"]).1, "input");
    assert_eq!(error(&["provision", "--dryrun", "--format", "json"]).2, "unexpected argument '--dryrun' found");
    // Where the command has a document of its own the error is a key of it.
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("inventory.yaml"), "name: x\n").unwrap();
    let output = mfsctl(home.path()).args(["inventory", "check", "--format", "json"]).output().unwrap();
    let told: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&told["ok"], &told["error"]["kind"]), (&false.into(), &"input".into()));
    // `logs` gives an object for each line of a log, and nothing else.
    let (code, out, err) = run(&["-i", LAB, "--format", "json", "logs", "--grep", "("]);
    assert!((code, out.as_str()) == (2, "") && err.contains("--grep"), "{out}{err}");
}

#[test]
fn a_full_disk_is_an_error_and_a_closed_pipe_is_none() {
    let home = tempfile::tempdir().unwrap();
    for words in
        [&["inventory", "show"][..], &["inventory", "schema"], &["completions", "bash"], &["history"], &["history", "--format", "json"]]
    {
        let shell = |to: &str| {
            let script = format!("set -o pipefail; \"$0\" \"$@\" {to}");
            let mut command = Command::new("bash");
            command.env_clear().env("HOME", home.path()).env("PATH", std::env::var_os("PATH").unwrap_or_default());
            let output = command.args(["-c", &script, env!("CARGO_BIN_EXE_mfsctl"), "-i", LAB]).args(words).output().unwrap();
            (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
        };
        let (code, err) = shell(">/dev/full");
        assert!(code == 1 && err.contains("standard output could not be written: No space left"), "{words:?}: {code} {err}");
        let (code, err) = shell("| true");
        assert!(code == 0 && !err.contains("error"), "{words:?}: {code} {err}");
    }
}

#[test]
fn the_inventory_is_found_where_it_is() {
    let home = tempfile::tempdir().unwrap();
    let lab = std::fs::read_to_string(LAB).unwrap();
    let check = |words: &[&str], variable: Option<&str>, input: &str| {
        let mut command = mfsctl(home.path());
        variable.map(|value| command.env("MFSCTL_INVENTORY", value));
        let output = command.args(words).args(["inventory", "check"]).write_stdin(input).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(check(&["-i", "-"], None, &lab).0, 0);
    let (code, err) = check(&["-i", "-"], None, "name: a b\n");
    assert!(code == 2 && err.contains("\n-:1:7: unsafe name"), "{err}");
    let changed = mfsctl(home.path()).args(["-i", "-", "tenant", "add", "t"]).write_stdin(lab.as_str()).output().unwrap();
    assert!(String::from_utf8_lossy(&changed.stderr).contains("standard input, so it cannot be changed"), "{changed:?}");
    std::fs::write(home.path().join("inventory.yml"), &lab).unwrap();
    assert_eq!(check(&[], None, "").0, 0);
    assert_eq!(check(&[], Some(""), "").0, 0, "an empty variable is none");
    let (code, err) = check(&["-i", ""], None, "");
    assert!(code == 2 && err.contains("names no file"), "{err}");
}

/// Without an inventory `lab up` has one of its own: a drill there would tell of a cluster that nobody asked about.
#[test]
fn a_drill_on_a_twin_needs_the_inventory_it_is_a_twin_of() {
    let home = tempfile::tempdir().unwrap();
    let drill = || {
        let output = mfsctl(home.path()).args(["drill", "--lab", "--dry-run"]).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, err) = drill();
    assert!(code == 2 && err.contains("inventory.yaml: there is no such file"), "{err}");
    std::fs::write(home.path().join("inventory.yml"), "").unwrap();
    let (code, err) = drill();
    assert!(code == 0 && err.contains("a twin of inventory.yml"), "{err}");
}

/// Examples can be copied, and no paragraph is broken in the middle of its lines; the last line of a paragraph may wrap.
#[test]
fn help_fits_into_eighty_columns() {
    fn walk(command: &clap::Command, long: &mut Vec<String>) {
        let text = command.get_long_about().map(ToString::to_string).unwrap_or_default();
        let followed = text.lines().zip(text.lines().skip(1).chain([""]));
        let broken = followed.filter(|(line, next)| line.chars().count() > 80 && (line.starts_with("  ") || !next.is_empty()));
        long.extend(broken.map(|(line, _)| line.to_owned()));
        command.get_subcommands().for_each(|c| walk(c, long));
    }
    let mut long = Vec::new();
    walk(&<mfsctl::command::Cli as clap::CommandFactory>::command(), &mut long);
    assert!(long.is_empty(), "a terminal of 80 columns would break them:\n{}", long.join("\n"));
}

#[test]
fn options_of_a_command_stand_before_the_common_ones() {
    for command in ["provision", "lab up", "trash restore"] {
        let (_, out) = ends(LAB, &format!("{command} --help"));
        let headings: Vec<&str> = out.lines().filter(|l| l.ends_with("ptions:")).collect();
        let wanted: &[&str] =
            if command == "lab up" { &["Options:", "Lab options:", "Common options:"] } else { &["Options:", "Common options:"] };
        assert_eq!(headings, wanted, "{out}");
    }
}
