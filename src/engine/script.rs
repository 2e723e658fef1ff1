//! Turns an action into one remote command that contains its guard, its change and the handling of
//! its markers. The entry point is [`build_request`].

use std::fmt::Write as _;
use std::time::Duration;

use moosefs::metadata::sha256_hex;
use remote::{CommandRequest, LogDetail, shell};

use super::compression::compress_stdin;
use crate::fact::{self, node_program};
use crate::inventory::layout::PENDING_DIR;
use crate::step::config::file::ManagedFile;
use crate::step::{ActionKind, HostAction};

/// The line on standard error that distinguishes a failed guard from a failure of the command
/// itself.
pub const GUARD_FAILED: &str = "mfsctl: the guard says no";
/// The line on standard error which reports that a file has changed since the plan was made.
pub const FILE_CHANGED: &str = "mfsctl: the file changed since it was read";

/// The prefix of the line on standard error which reports how many files a failed command had
/// already written.
const FILES_WRITTEN_PREFIX: &str = "mfsctl: files in place before that: ";

/// The timeout of a command that writes files, and what each file adds to it.
const WRITE_BASE_TIMEOUT: Duration = Duration::from_secs(50);
const WRITE_TIMEOUT_PER_FILE: Duration = Duration::from_secs(10);

/// The script that installs files, one after the other.
///
/// The first argument is the directory of pending markers. For each file follow its path, mode,
/// owner and group, the length and sha256 of the new content, the sha256 of the old content (`-`
/// for none), the number of markers to set, and those markers. Standard input holds the
/// concatenated contents.
///
/// MooseFS packages copy the sample file to a missing `.cfg`, so a copy of the sample that appeared
/// since planning may be replaced. Hand-written files are often world-readable and their secrets
/// stay in use, so the backup of a file with secrets is closed to everyone but its owner and the
/// group of the new file.
const WRITE_FILES_SCRIPT: &str = concat!(
    "set -eu\n",
    include_str!("../../playbooks/files/replace.sh"),
    include_str!("script/write_files.sh")
);

/// Builds the remote request that executes an action, including its guard and the removal of its
/// markers.
pub fn build_request(action: &HostAction) -> CommandRequest {
    let mut request = match &action.kind {
        // An action prints messages, which the operator also sees when it fails.
        ActionKind::Run(run) => {
            let argv = node_program::resolve_command(&run.argv);
            let request = CommandRequest {
                argv,
                stdin: run.stdin.clone(),
                timeout: run.timeout,
                log_detail: LogDetail::Full,
            };
            if run.compresses_stdin { compress_stdin(request) } else { request }
        }
        ActionKind::Write(write) => build_write_request([write]),
    };

    if action.is_guarded() || !action.cleared_markers.is_empty() {
        let script = wrap_with_guard_and_markers(action, &shell::shell_join(&request.argv));
        request.argv = vec!["sh".to_owned(), "-c".to_owned(), script];
    }
    request
}

/// Returns the exit statuses that count as success for an action.
pub fn success_codes(action: &HostAction) -> &[i32] {
    match &action.kind {
        ActionKind::Run(run) => &run.success_codes,
        ActionKind::Write(_) => &[0],
    }
}

/// Returns the file of an action that only writes a file, without a guard or markers to clear.
/// Several such actions can share one command.
pub fn as_plain_write(action: &HostAction) -> Option<&ManagedFile> {
    match &action.kind {
        ActionKind::Write(write) if !action.is_guarded() && action.cleared_markers.is_empty() => {
            Some(write)
        }
        _ => None,
    }
}

/// Builds the request that writes the given files in order. If it fails, [`take_written_count`]
/// returns how many were written.
pub fn build_write_request<'a>(files: impl IntoIterator<Item = &'a ManagedFile>) -> CommandRequest {
    let script = WRITE_FILES_SCRIPT
        .replace("$CHANGED", FILE_CHANGED)
        .replace("$IN_PLACE", FILES_WRITTEN_PREFIX);
    let mut argv = vec![
        "sh".to_owned(),
        "-c".to_owned(),
        script,
        "mfsctl-write".to_owned(),
        PENDING_DIR.to_owned(),
    ];

    let mut stdin = Vec::new();
    let mut timeout = WRITE_BASE_TIMEOUT;
    for file in files {
        let content = fact::unescape_bytes(&file.content);
        argv.extend(write_arguments(file, &content));
        stdin.extend(content);
        timeout += WRITE_TIMEOUT_PER_FILE;
    }
    CommandRequest { argv, stdin, timeout, log_detail: LogDetail::Full }
}

/// Returns the arguments of [`WRITE_FILES_SCRIPT`] for one file with its unescaped `content`.
fn write_arguments(file: &ManagedFile, content: &[u8]) -> Vec<String> {
    let previous_checksum = match &file.previous_content {
        Some(text) => sha256_hex(&fact::unescape_bytes(text)),
        None => "-".to_owned(),
    };

    let mut arguments = vec![
        file.path.clone(),
        format!("{:04o}", file.mode),
        file.owner.clone(),
        file.group.clone(),
        content.len().to_string(),
        sha256_hex(content),
        previous_checksum,
        file.markers.len().to_string(),
    ];
    arguments.extend(file.markers.iter().cloned());
    arguments
}

/// Removes the line with the number of written files from a failed command's standard error, and
/// returns that number, or 0 if there is no such line.
pub fn take_written_count(stderr: &mut Vec<u8>) -> usize {
    let text = String::from_utf8_lossy(stderr).into_owned();
    let count = text.lines().find_map(|line| line.strip_prefix(FILES_WRITTEN_PREFIX)?.parse().ok());
    if count.is_some() {
        let rest = text.lines().filter(|line| !line.starts_with(FILES_WRITTEN_PREFIX));
        *stderr = rest.fold(String::new(), |rest, line| rest + line + "\n").into_bytes();
    }
    count.unwrap_or_default()
}

/// Returns the line on standard error that reports the failure of the guard at this index of
/// [`HostAction::guards`].
pub fn guard_failure_marker(index: usize) -> String {
    if index == 0 { GUARD_FAILED.to_owned() } else { format!("{GUARD_FAILED} ({index})") }
}

/// Returns a script that runs `command` only if all of the action's guards succeed, and removes the
/// action's markers after a successful exit.
fn wrap_with_guard_and_markers(action: &HostAction, command: &str) -> String {
    let mut script = String::new();
    for (index, guard) in action.guards.iter().enumerate() {
        let marker = guard_failure_marker(index);
        let condition = shell::shell_join(&node_program::resolve_command(&guard.argv));
        let _ =
            writeln!(script, "{condition} </dev/null >&2 || {{ echo '{marker}' >&2; exit 1; }}");
    }

    let _ = writeln!(script, "{command}\nstatus=$?");
    if !action.cleared_markers.is_empty() {
        let markers: Vec<String> =
            action.cleared_markers.iter().map(|mark| format!("{PENDING_DIR}/{mark}")).collect();
        let codes: Vec<String> = success_codes(action).iter().map(ToString::to_string).collect();
        let _ = writeln!(
            script,
            "case $status in {}) rm -f -- {} ;; esac",
            codes.join("|"),
            shell::shell_join(&markers)
        );
    }

    script.push_str("exit $status\n");
    script
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use remote::local::LocalTransport;
    use remote::{CommandOutput, Transport};

    use super::*;

    #[test]
    fn copy_of_a_package_sample_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mfsmaster.cfg");
        for name in ["mfsmaster.cfg", "mfsmaster.cfg.sample"] {
            std::fs::write(dir.path().join(name), "# BACK_LOGS = 50\n").unwrap();
        }
        assert!(run_locally(&write_action(&path, "ours\n", None)).success());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "ours\n");
        std::fs::write(&path, "somebody's\n").unwrap();
        assert!(!run_locally(&write_action(&path, "ours\n", None)).success());
    }

    /// Returns an action that writes `content` to `path` and expects the old content `before`.
    fn write_action(path: &std::path::Path, content: &str, before: Option<&str>) -> HostAction {
        let mut write = ManagedFile::new(path.display().to_string(), content).with_mode(0o640);
        write.previous_content = before.map(str::to_owned);
        HostAction {
            title: "write".to_owned(),
            kind: ActionKind::Write(write),
            guards: Vec::new(),
            cleared_markers: Vec::new(),
        }
    }

    fn run_locally(action: &HostAction) -> CommandOutput {
        LocalTransport::new("here").run(&build_request(action)).unwrap()
    }

    #[test]
    fn file_is_written_with_its_mode_and_a_backup() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sub dir/it's.conf");
        assert!(run_locally(&write_action(&path, "one\n", None)).success());
        assert!(run_locally(&write_action(&path, "two\n", Some("one\n"))).success());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "two\n");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o640);
        assert_eq!(
            std::fs::read_to_string(dir.path().join("sub dir/it's.conf.mfsctl-previous")).unwrap(),
            "one\n"
        );
        assert_eq!(
            std::fs::read_dir(dir.path().join("sub dir")).unwrap().count(),
            2,
            "no temporary file stays"
        );
    }

    #[test]
    fn write_preserves_symlinks_xattrs_and_unnamed_owners() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("etc/hosts");
        let real = dir.path().join("data/hosts");
        for file in [&path, &real] {
            std::fs::create_dir(file.parent().unwrap()).unwrap();
        }

        std::fs::write(&real, "old\n").unwrap();
        // An extended attribute, as SELinux or an administrator may set it.
        let label = |words: &[&str]| {
            std::process::Command::new("setfattr")
                .args(words)
                .arg(&real)
                .status()
                .is_ok_and(|ended| ended.success())
        };

        let is_labelled = label(&["-n", "user.note", "-v", "keep"]);
        symlink("../data/hosts", &path).unwrap();
        assert!(run_locally(&write_action(&path, "new\n", Some("old\n"))).success());
        assert_eq!(std::fs::read_link(&path).unwrap(), std::path::Path::new("../data/hosts"));
        assert_eq!(std::fs::read_to_string(&real).unwrap(), "new\n");
        assert_eq!(std::fs::metadata(&real).unwrap().permissions().mode() & 0o7777, 0o640);
        assert!(!is_labelled || label(&["-x", "user.note"]), "the label is gone");
        assert_eq!(
            std::fs::read_to_string(dir.path().join("etc/hosts.mfsctl-previous")).unwrap(),
            "old\n"
        );
        assert_eq!(std::fs::read_dir(real.parent().unwrap()).unwrap().count(), 1);

        // An owner without a name, as on files that came from another machine.
        if std::fs::metadata(&real).unwrap().uid() == 0 {
            std::os::unix::fs::chown(&real, Some(54321), Some(54321)).unwrap();
            let mut file = write_action(&path, "newer\n", Some("new\n"));
            let ActionKind::Write(wanted) = &mut file.kind else { unreachable!() };
            *wanted = wanted.clone().with_owner("UNKNOWN", "UNKNOWN");
            assert!(run_locally(&file).success());
            assert_eq!(std::fs::metadata(&real).unwrap().uid(), 54321);
        }

        std::fs::remove_file(&path).unwrap();
        symlink("/dev/null", &path).unwrap();
        let output = run_locally(&write_action(&path, "x", None));
        assert!(
            !output.success() && output.stderr_text().contains("is no file"),
            "{}",
            output.stderr_text()
        );
    }

    #[test]
    fn immutable_file_is_refused_with_a_hint() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fstab");
        std::fs::write(&path, "old\n").unwrap();
        let chattr = |change: &str| {
            std::process::Command::new("chattr")
                .arg(change)
                .arg(&path)
                .status()
                .is_ok_and(|ended| ended.success())
        };

        // Not every file system supports this attribute, and not every container may set it.
        if chattr("+i") {
            let output = run_locally(&write_action(&path, "new\n", Some("old\n")));
            assert!(chattr("-i") && !output.success());
            assert!(
                output
                    .stderr_text()
                    .contains(&format!("`chattr -ia {}` allows them", path.display())),
                "{}",
                output.stderr_text()
            );
            assert_eq!(
                std::fs::read_dir(dir.path()).unwrap().count(),
                2,
                "the file and its earlier version"
            );
        }
    }

    #[test]
    fn backup_with_a_secret_is_not_world_readable() {
        let dir = tempfile::tempdir().unwrap();
        let backup_mode = |name: &str, old_content: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, old_content).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
            assert!(run_locally(&write_action(&path, "new\n", Some(old_content))).success());
            std::fs::metadata(dir.path().join(format!("{name}.mfsctl-previous")))
                .unwrap()
                .permissions()
                .mode()
                & 0o7777
        };

        assert_eq!(
            backup_mode("fstab", "mfsmount /data fuse mfsmaster=m,mfspassword=x 0 0\n"),
            0o640
        );
        assert_eq!(
            backup_mode("global_common.conf", "common {\n  net { shared-secret \"x\"; }\n}\n"),
            0o640
        );
        assert_eq!(backup_mode("a.list", "deb http://me:x@10.0.0.1/debian ./\n"), 0o640);
        assert_eq!(backup_mode("hosts", "# no secret\n127.0.0.1 localhost\n"), 0o644);
    }

    #[test]
    fn non_utf8_bytes_are_preserved() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("hosts");
        let old_content = b"# \xd6\xf7\xbb\xfa\n127.0.0.1 localhost\n";
        std::fs::write(&path, old_content).unwrap();
        let before = fact::escape_bytes(old_content);
        let output =
            run_locally(&write_action(&path, &format!("{before}10.0.0.1 node1\n"), Some(&before)));
        assert!(output.success(), "{}", output.stderr_text());
        assert_eq!(std::fs::read(&path).unwrap(), [&old_content[..], b"10.0.0.1 node1\n"].concat());
    }

    #[test]
    fn temporary_files_of_a_killed_run_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(".mfsctl.aB3xYz"), "half").unwrap();
        std::fs::write(dir.path().join(".mfsctl-site"), "not ours").unwrap();
        assert!(run_locally(&write_action(&dir.path().join("f"), "whole\n", None)).success());
        assert!(
            !dir.path().join(".mfsctl.aB3xYz").exists() && dir.path().join(".mfsctl-site").exists()
        );
    }

    #[test]
    fn a_file_that_changed_meanwhile_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, "somebody else's\n").unwrap();
        let output = run_locally(&write_action(&path, "mine\n", Some("what was read\n")));
        assert!(!output.success() && output.stderr_text().contains(FILE_CHANGED));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "somebody else's\n");
        assert!(
            !run_locally(&write_action(&path, "mine\n", None)).success(),
            "a file that appeared meanwhile too"
        );
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn failed_batch_reports_how_many_files_were_written() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let files = |before: Option<&str>| {
            let binary = write_action(&at("one"), &fact::escape_bytes(b"\xd6\0\n"), None);
            [
                binary,
                write_action(&at("sub/two"), "no newline", before),
                write_action(&at("three"), "", None),
            ]
        };

        let put = |actions: &[HostAction]| {
            LocalTransport::new("here")
                .run(&build_write_request(actions.iter().filter_map(as_plain_write)))
                .unwrap()
        };
        let mut output = put(&files(Some("what was read")));
        assert!(!output.success());
        assert_eq!(take_written_count(&mut output.stderr), 1);
        assert_eq!(output.stderr_text(), format!("{FILE_CHANGED}\n"));
        assert_eq!(
            (std::fs::read(at("one")).unwrap(), at("sub/two").exists(), at("three").exists()),
            (vec![0xd6, 0, b'\n'], false, false)
        );

        let output = put(&files(None));
        assert!(
            output.success() && output.stdout.is_empty() && output.stderr.is_empty(),
            "{}",
            output.stderr_text()
        );
        assert_eq!(
            (std::fs::read(at("sub/two")).unwrap(), std::fs::read(at("three")).unwrap()),
            (b"no newline".to_vec(), Vec::new())
        );

        let guarded = write_action(&at("four"), "x", None).only_if("always", ["true"]);
        assert!(
            as_plain_write(&guarded).is_none()
                && run_locally(&guarded).success()
                && at("four").exists()
        );
    }

    #[test]
    fn failed_guard_prevents_the_command() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("made").display().to_string();
        let guarded = HostAction::run("make", ["touch", &file])
            .only_if("never", ["sh", "-c", "echo found this; exit 2"]);
        let output = run_locally(&guarded);
        assert!(
            output.stderr_text().contains(GUARD_FAILED)
                && output.stderr_text().contains("found this")
        );
        assert!(!std::path::Path::new(&file).exists());
        assert!(
            run_locally(&HostAction::run("make", ["touch", &file]).only_if("always", ["true"]))
                .success()
        );
        assert!(std::path::Path::new(&file).exists());
    }

    #[test]
    fn input_reaches_the_command_and_not_the_guard() {
        let action = HostAction::run("cat", ["cat"]).with_stdin("secret").only_if("x", ["cat"]);
        assert_eq!(run_locally(&action).stdout_text(), "secret");
    }
}
