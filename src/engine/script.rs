//! An action as one remote command: guard, change and bookkeeping.

use std::fmt::Write as _;
use std::time::Duration;

use crate::fact::{self, program};
use crate::inventory::layout::PENDING_DIR;
use crate::metadata::checksum;
use crate::remote::{LogDetail, Request, shell};
use crate::step::config::file::ManagedFile;
use crate::step::{Action, ActionKind};

/// Line on standard error that tells a guard's "no" from the command's own failure.
pub const GUARD_SAYS_NO: &str = "mfsctl: the guard says no";
/// Line on standard error that tells that a file is not as planned for.
pub const FILE_CHANGED: &str = "mfsctl: the file changed since it was read";

/// Line on standard error that tells how many files a command that failed had put in place.
const IN_PLACE: &str = "mfsctl: files in place before that: ";

/// Puts files in place, one after the other. Arguments are the directory of pending marks, then for each file path, mode, owner, group,
/// length and sha256 of the new content, sha256 of the old (`-`: none), the number of marks to set, and these. The contents
/// are standard input, one behind the other.
/// Packages of MooseFS copy the sample beside a missing .cfg to it: one that appeared since the plan was made is nobody's.
/// What people wrote is mostly readable for everybody, and its secrets stay in use: the copy that is kept of it is closed, but for the
/// group that reads the new file.
const WRITE: &str = concat!(
    "set -eu\n",
    include_str!("../../playbooks/files/replace.sh"),
    r#"sum_of() { sha256sum | cut -d' ' -f1; }
pending=$1 kept='' written=0
shift
trap 'rm -f -- "$draft" "$kept"; [ "$written" = 0 ] || echo "$IN_PLACE$written" >&2' EXIT
trap 'exit 1' HUP INT TERM
while [ $# -gt 0 ]; do
  path=$1 mode=$2 owner=$3 group=$4 length=$5 sum=$6 before=$7 marks=$8
  shift 8
  umask 022
  mkdir -p -- "${path%/*}/"
  umask 077
  prepare "$path"
  head -c "$length" >"$draft"
  [ "$(sum_of <"$draft")" = "$sum" ] || { echo "content arrived damaged" >&2; exit 1; }
  if [ -e "$path" ]; then now=$(sum_of <"$path"); else now=-; fi
  for sample in "$path.sample" "$path.dist"; do
    [ "$before" != - ] || [ ! -f "$sample" ] || [ "$now" != "$(sum_of <"$sample")" ] || now=-
  done
  if [ "$now" != "$before" ] && [ "$now" != "$sum" ]; then echo "$CHANGED" >&2; exit 1; fi
  while [ "$marks" -gt 0 ]; do
    [ -d "$pending" ] || mkdir -p -- "$pending"
    : >"$pending/$1"
    shift
    marks=$((marks - 1))
  done
  if [ "$now" != - ] && [ "$now" != "$sum" ]; then
    kept=$(mktemp -- "${path%/*}/.mfsctl.XXXXXX")
    cp -p -- "$path" "$kept"
    if grep -qiE '^[^#!]*(auth_code|auth_pass|secret|passw|md5pass)' "$kept"; then
      chgrp -- "$group" "$kept"
      chmod -- o-rwx "$kept"
    fi
    mv -f -- "$kept" "$path.mfsctl-previous"
  fi
  replace "$mode" "$owner:$group"
  written=$((written + 1))
done
trap - EXIT
"#
);

pub fn request(action: &Action) -> Request {
    let mut request = match &action.kind {
        // An action prints messages, which the operator also sees when it fails.
        ActionKind::Run(run) => {
            Request { argv: program::on_node(&run.argv), stdin: run.stdin.clone(), deadline: run.deadline, log_detail: LogDetail::Full }
        }
        ActionKind::Write(write) => write_files([write]),
    };
    if action.is_guarded() || !action.clears.is_empty() {
        request.argv = vec!["sh".to_owned(), "-c".to_owned(), with_bookkeeping(action, &shell::join(&request.argv))];
    }
    request
}

/// Exit statuses with which an action's command ends well.
pub fn good_ends(action: &Action) -> &[i32] {
    match &action.kind {
        ActionKind::Run(run) => &run.ok,
        ActionKind::Write(_) => &[0],
    }
}

/// The file of an action that does nothing else: several such are put in place by one command.
pub fn only_file(action: &Action) -> Option<&ManagedFile> {
    match &action.kind {
        ActionKind::Write(write) if !action.is_guarded() && action.clears.is_empty() => Some(write),
        _ => None,
    }
}

/// The command that puts files in place, in order. Where it fails, [`take_in_place`] tells how many are.
pub fn write_files<'a>(files: impl IntoIterator<Item = &'a ManagedFile>) -> Request {
    let script = WRITE.replace("$CHANGED", FILE_CHANGED).replace("$IN_PLACE", IN_PLACE);
    let mut argv = vec!["sh".to_owned(), "-c".to_owned(), script, "mfsctl-write".to_owned(), PENDING_DIR.to_owned()];
    let (mut stdin, mut deadline) = (Vec::new(), Duration::from_secs(50));
    for write in files {
        let content = fact::raw(&write.content);
        argv.extend([write.path.clone(), format!("{:04o}", write.mode), write.owner.clone(), write.group.clone()]);
        argv.extend([content.len().to_string(), checksum(&content)]);
        argv.push(write.before.as_deref().map_or_else(|| "-".to_owned(), |text| checksum(&fact::raw(text))));
        argv.push(write.marks.len().to_string());
        argv.extend(write.marks.iter().cloned());
        stdin.extend(content);
        deadline += Duration::from_secs(10);
    }
    Request { argv, stdin, deadline, log_detail: LogDetail::Full }
}

/// Takes out of a failed command's standard error how many files it had put in place.
pub fn take_in_place(stderr: &mut Vec<u8>) -> usize {
    let text = String::from_utf8_lossy(stderr).into_owned();
    let count = text.lines().find_map(|line| line.strip_prefix(IN_PLACE)?.parse().ok());
    if count.is_some() {
        let rest = text.lines().filter(|line| !line.starts_with(IN_PLACE));
        *stderr = rest.fold(String::new(), |rest, line| rest + line + "\n").into_bytes();
    }
    count.unwrap_or_default()
}

/// Returns the line on standard error that reports the failure of the guard at this index of [`Action::guards`].
pub fn guard_failure_marker(index: usize) -> String {
    if index == 0 { GUARD_SAYS_NO.to_owned() } else { format!("{GUARD_SAYS_NO} ({index})") }
}

/// `command` behind the action's guards, its marks removed after a good end.
fn with_bookkeeping(action: &Action, command: &str) -> String {
    let mut script = String::new();
    for (index, guard) in action.guards.iter().enumerate() {
        let marker = guard_failure_marker(index);
        let condition = shell::join(&program::on_node(&guard.argv));
        let _ = writeln!(script, "{condition} </dev/null >&2 || {{ echo '{marker}' >&2; exit 1; }}");
    }
    let _ = writeln!(script, "{command}\nstatus=$?");
    if !action.clears.is_empty() {
        let marks: Vec<String> = action.clears.iter().map(|mark| format!("{PENDING_DIR}/{mark}")).collect();
        let codes: Vec<String> = good_ends(action).iter().map(ToString::to_string).collect();
        let _ = writeln!(script, "case $status in {}) rm -f -- {} ;; esac", codes.join("|"), shell::join(&marks));
    }
    script.push_str("exit $status\n");
    script
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use super::*;
    use crate::remote::local::LocalTransport;
    use crate::remote::{Output, Transport};

    #[test]
    fn what_a_package_made_of_its_sample_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mfsmaster.cfg");
        for name in ["mfsmaster.cfg", "mfsmaster.cfg.sample"] {
            std::fs::write(dir.path().join(name), "# BACK_LOGS = 50\n").unwrap();
        }
        assert!(act(&write(&path, "ours\n", None)).success());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "ours\n");
        std::fs::write(&path, "somebody's\n").unwrap();
        assert!(!act(&write(&path, "ours\n", None)).success());
    }

    fn write(path: &std::path::Path, content: &str, before: Option<&str>) -> Action {
        let mut write = ManagedFile::new(path.display().to_string(), content).mode(0o640);
        write.before = before.map(str::to_owned);
        Action { title: "write".to_owned(), kind: ActionKind::Write(write), guards: Vec::new(), clears: Vec::new() }
    }

    fn act(action: &Action) -> Output {
        LocalTransport::new("here").run(&request(action)).unwrap()
    }

    #[test]
    fn a_file_arrives_whole_with_mode_and_the_old_one_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sub dir/it's.conf");
        assert!(act(&write(&path, "one\n", None)).success());
        assert!(act(&write(&path, "two\n", Some("one\n"))).success());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "two\n");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o640);
        assert_eq!(std::fs::read_to_string(dir.path().join("sub dir/it's.conf.mfsctl-previous")).unwrap(), "one\n");
        assert_eq!(std::fs::read_dir(dir.path().join("sub dir")).unwrap().count(), 2, "no temporary file stays");
    }

    #[test]
    fn a_link_stays_one_and_what_nobody_told_stays_too() {
        let dir = tempfile::tempdir().unwrap();
        let (path, real) = (dir.path().join("etc/hosts"), dir.path().join("data/hosts"));
        for file in [&path, &real] {
            std::fs::create_dir(file.parent().unwrap()).unwrap();
        }
        std::fs::write(&real, "old\n").unwrap();
        // A label, as SELinux and people set them.
        let label =
            |words: &[&str]| std::process::Command::new("setfattr").args(words).arg(&real).status().is_ok_and(|ended| ended.success());
        let is_labelled = label(&["-n", "user.note", "-v", "keep"]);
        symlink("../data/hosts", &path).unwrap();
        assert!(act(&write(&path, "new\n", Some("old\n"))).success());
        assert_eq!(std::fs::read_link(&path).unwrap(), std::path::Path::new("../data/hosts"));
        assert_eq!(std::fs::read_to_string(&real).unwrap(), "new\n");
        assert_eq!(std::fs::metadata(&real).unwrap().permissions().mode() & 0o7777, 0o640);
        assert!(!is_labelled || label(&["-x", "user.note"]), "the label is gone");
        assert_eq!(std::fs::read_to_string(dir.path().join("etc/hosts.mfsctl-previous")).unwrap(), "old\n");
        assert_eq!(std::fs::read_dir(real.parent().unwrap()).unwrap().count(), 1);
        // An owner without a name, as on files that came from another machine.
        if std::fs::metadata(&real).unwrap().uid() == 0 {
            std::os::unix::fs::chown(&real, Some(54321), Some(54321)).unwrap();
            let mut file = write(&path, "newer\n", Some("new\n"));
            let ActionKind::Write(wanted) = &mut file.kind else { unreachable!() };
            *wanted = wanted.clone().owned("UNKNOWN", "UNKNOWN");
            assert!(act(&file).success());
            assert_eq!(std::fs::metadata(&real).unwrap().uid(), 54321);
        }
        std::fs::remove_file(&path).unwrap();
        symlink("/dev/null", &path).unwrap();
        let output = act(&write(&path, "x", None));
        assert!(!output.success() && output.error_text().contains("is no file"), "{}", output.error_text());
    }

    #[test]
    fn who_protected_a_file_is_asked_first() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fstab");
        std::fs::write(&path, "old\n").unwrap();
        let chattr = |change: &str| std::process::Command::new("chattr").arg(change).arg(&path).status().is_ok_and(|ended| ended.success());
        // Not all file systems know this, and not every container may do it.
        if chattr("+i") {
            let output = act(&write(&path, "new\n", Some("old\n")));
            assert!(chattr("-i") && !output.success());
            assert!(output.error_text().contains(&format!("`chattr -ia {}` allows them", path.display())), "{}", output.error_text());
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2, "the file and its earlier version");
        }
    }

    #[test]
    fn a_copy_with_a_secret_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let kept = |name: &str, found: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, found).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
            assert!(act(&write(&path, "new\n", Some(found))).success());
            std::fs::metadata(dir.path().join(format!("{name}.mfsctl-previous"))).unwrap().permissions().mode() & 0o7777
        };
        assert_eq!(kept("fstab", "mfsmount /data fuse mfsmaster=m,mfspassword=x 0 0\n"), 0o640);
        assert_eq!(kept("global_common.conf", "common {\n  net { shared-secret \"x\"; }\n}\n"), 0o640);
        assert_eq!(kept("hosts", "# no secret\n127.0.0.1 localhost\n"), 0o644);
    }

    #[test]
    fn bytes_that_are_no_utf8_stay() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("hosts");
        let found = b"# \xd6\xf7\xbb\xfa\n127.0.0.1 localhost\n";
        std::fs::write(&path, found).unwrap();
        let before = fact::text(found);
        let output = act(&write(&path, &format!("{before}10.0.0.1 node1\n"), Some(&before)));
        assert!(output.success(), "{}", output.error_text());
        assert_eq!(std::fs::read(&path).unwrap(), [&found[..], b"10.0.0.1 node1\n"].concat());
    }

    #[test]
    fn what_a_killed_run_left_half_written_is_swept_away() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(".mfsctl.aB3xYz"), "half").unwrap();
        std::fs::write(dir.path().join(".mfsctl-site"), "not ours").unwrap();
        assert!(act(&write(&dir.path().join("f"), "whole\n", None)).success());
        assert!(!dir.path().join(".mfsctl.aB3xYz").exists() && dir.path().join(".mfsctl-site").exists());
    }

    #[test]
    fn a_file_that_changed_meanwhile_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        std::fs::write(&path, "somebody else's\n").unwrap();
        let output = act(&write(&path, "mine\n", Some("what was read\n")));
        assert!(!output.success() && output.error_text().contains(FILE_CHANGED));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "somebody else's\n");
        assert!(!act(&write(&path, "mine\n", None)).success(), "a file that appeared meanwhile too");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn several_files_are_one_command_and_a_failure_tells_how_many_are_in_place() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let files = |before: Option<&str>| {
            let binary = write(&at("one"), &fact::text(b"\xd6\0\n"), None);
            [binary, write(&at("sub/two"), "no newline", before), write(&at("three"), "", None)]
        };
        let put = |actions: &[Action]| LocalTransport::new("here").run(&write_files(actions.iter().filter_map(only_file))).unwrap();
        let mut output = put(&files(Some("what was read")));
        assert!(!output.success());
        assert_eq!(take_in_place(&mut output.stderr), 1);
        assert_eq!(output.error_text(), format!("{FILE_CHANGED}\n"));
        assert_eq!((std::fs::read(at("one")).unwrap(), at("sub/two").exists(), at("three").exists()), (vec![0xd6, 0, b'\n'], false, false));
        let output = put(&files(None));
        assert!(output.success() && output.stdout.is_empty() && output.stderr.is_empty(), "{}", output.error_text());
        assert_eq!((std::fs::read(at("sub/two")).unwrap(), std::fs::read(at("three")).unwrap()), (b"no newline".to_vec(), Vec::new()));
        let guarded = write(&at("four"), "x", None).only_if("always", ["true"]);
        assert!(only_file(&guarded).is_none() && act(&guarded).success() && at("four").exists());
    }

    #[test]
    fn a_guard_that_says_no_keeps_the_command_from_running() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("made").display().to_string();
        let guarded = Action::run("make", ["touch", &file]).only_if("never", ["sh", "-c", "echo found this; exit 2"]);
        let output = act(&guarded);
        assert!(output.error_text().contains(GUARD_SAYS_NO) && output.error_text().contains("found this"));
        assert!(!std::path::Path::new(&file).exists());
        assert!(act(&Action::run("make", ["touch", &file]).only_if("always", ["true"])).success());
        assert!(std::path::Path::new(&file).exists());
    }

    #[test]
    fn input_reaches_the_command_and_not_the_guard() {
        let action = Action::run("cat", ["cat"]).input("secret").only_if("x", ["cat"]);
        assert_eq!(act(&action).text(), "secret");
    }
}
