//! Runs the node-side shell scripts for MooseFS, DRBD's module and adoption in a temporary
//! directory, with stubs for the daemons. The fixture is [`NodeScriptSandbox`].

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const MOUNT_SCRIPTS: &[&str] = &["mfs-mounted.sh", "mfs-reconnects.sh", "mfs-mount.sh"];
const SAVED_METADATA: &str = "MFSM 2.0 some metadata [MFS EOF MARKER]";

/// A stub of mfsmaster that handles its files like the real one, and kills the calling script at
/// the point that `DIE` names.
const MFSMASTER_STUB: &str = r#"#!/bin/sh
shift 2
all=; [ "$1" != -a ] || { all=1; shift; }
[ "$DIE" != "before-$1" ] || kill -9 $PPID
case $1 in
start)
    [ ! -e "$STATE/listening" ] || exit 1
    if [ -e "$DATA/metadata.mfs" ]; then mv "$DATA/metadata.mfs" "$DATA/metadata.mfs.back"
    elif [ -z "$all" ] || [ ! -e "$DATA/metadata.mfs.back" ]; then echo "can't find metadata.mfs" >&2; exit 1; fi
    echo "1: 1|SETMETAID(1)" >"$DATA/changelog.0.mfs"
    echo start $all >>"$STATE/log"
    : >"$STATE/listening" ;;
stop)
    [ -e "$STATE/listening" ] || exit 0
    rm "$STATE/listening"
    mv "$DATA/metadata.mfs.back" "$DATA/metadata.mfs.back.1"
    printf '%s' "$SAVED" >"$DATA/metadata.mfs"
    echo stop >>"$STATE/log" ;;
esac
[ "$DIE" != "after-$1" ] || kill -9 $PPID
"#;

/// A temporary directory that stands for a node, with stubs of system programs in its `bin`. The
/// stubs keep their state in files under `$STATE`.
struct NodeScriptSandbox {
    root: tempfile::TempDir,
}

impl NodeScriptSandbox {
    /// Creates the sandbox with its default stubs. The stub of `grep` succeeds while the file
    /// `listening` exists.
    fn new() -> Self {
        let node = Self { root: tempfile::tempdir().unwrap() };
        fs::create_dir_all(node.path("bin")).unwrap();
        fs::create_dir_all(node.path("mount")).unwrap();
        node.write_stub("mfsmaster", MFSMASTER_STUB);
        node.write_stub("mountpoint", "#!/bin/sh\n[ ! -e \"$STATE/unmounted\" ]\n");
        node.write_stub("install", "#!/bin/sh\nfor d; do :; done; mkdir -p \"$d\"\n");
        node.write_stub("grep", "#!/bin/sh\n[ -e \"$STATE/listening\" ]\n");
        for name in ["chown", "sync", "sleep"] {
            node.write_stub(name, "#!/bin/sh\n");
        }
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns the path of a file in the master's data directory.
    fn data_path(&self, name: &str) -> PathBuf {
        self.path("mount/mfs").join(name)
    }

    /// Writes an executable that the scripts find first in their `PATH`.
    fn write_stub(&self, name: &str, text: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, text).unwrap();
        test_executable::make_executable(&path);
    }

    /// Builds a command that finds the stubs first in its `PATH`.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command
            .env(
                "PATH",
                format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap()),
            )
            .env("STATE", self.root.path());
        command
    }

    /// Runs `mfs-first-metadata.sh`. It is killed at `kill_point`, such as `after-start`, unless
    /// that is empty.
    fn run_first_metadata_script(&self, kill_point: &str) -> Output {
        let script = fs::read_to_string("playbooks/files/mfs-first-metadata.sh").unwrap();
        let arguments = [
            self.path("mount"),
            self.path("mount/mfs"),
            PathBuf::from("/etc/mfs/mfsmaster.cfg"),
            PathBuf::from("24CD"),
        ];
        self.command("sh")
            .args(["-c", &script, "mfsctl"])
            .args(arguments)
            .env("DATA", self.path("mount/mfs"))
            .env("SAVED", SAVED_METADATA)
            .env("DIE", kill_point)
            .output()
            .unwrap()
    }

    /// Asserts that the script succeeded, saved the metadata, removed its marker and the template,
    /// and stopped the master.
    fn assert_first_metadata_created(&self, output: &Output) {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(fs::read_to_string(self.data_path("metadata.mfs")).unwrap(), SAVED_METADATA);
        assert!(
            !self.data_path(".mfsctl-first-metadata").exists()
                && !self.data_path("metadata.mfs.empty").exists()
        );
        assert!(!self.path("listening").exists());
    }
}

/// Writes a file, and creates its parent directories first.
fn write_with_parents(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn the_first_metadata_is_started_once_and_saved() {
    let node = NodeScriptSandbox::new();
    write_with_parents(&node.data_path("metadata.mfs.empty"), "MFSM NEW");
    node.assert_first_metadata_created(&node.run_first_metadata_script(""));
    assert_eq!(fs::read_to_string(node.path("log")).unwrap(), "start\nstop\n");
}

#[test]
fn creating_the_first_metadata_resumes_after_any_interruption() {
    for kill_point in ["before-start", "after-start", "before-stop", "after-stop"] {
        let node = NodeScriptSandbox::new();
        assert!(!node.run_first_metadata_script(kill_point).status.success(), "{kill_point}");
        assert!(node.data_path(".mfsctl-first-metadata").exists(), "{kill_point}");
        node.assert_first_metadata_created(&node.run_first_metadata_script(""));
    }
}

#[test]
fn a_power_cut_while_the_master_ran_is_recovered() {
    let node = NodeScriptSandbox::new();
    assert!(!node.run_first_metadata_script("after-start").status.success());
    fs::remove_file(node.path("listening")).unwrap();
    node.assert_first_metadata_created(&node.run_first_metadata_script(""));
    assert_eq!(fs::read_to_string(node.path("log")).unwrap(), "start\nstart 1\nstop\n");
}

#[test]
fn existing_metadata_are_never_touched() {
    for name in ["metadata.mfs", "metadata.mfs.back", "changelog.0.mfs"] {
        let node = NodeScriptSandbox::new();
        write_with_parents(&node.data_path(name), "precious");
        let output = node.run_first_metadata_script("");
        assert!(
            !output.status.success()
                && String::from_utf8_lossy(&output.stderr).contains("this is not a new cluster"),
            "{name}"
        );
        assert_eq!(fs::read_to_string(node.data_path(name)).unwrap(), "precious");
        assert!(!node.path("log").exists());
    }
}

#[test]
fn no_first_metadata_is_made_in_a_directory_that_cannot_be_read() {
    let node = NodeScriptSandbox::new();
    fs::create_dir(node.data_path("")).unwrap();
    // `stat` fails on a symbolic link to itself, as it does on a damaged inode.
    std::os::unix::fs::symlink("metadata.mfs", node.data_path("metadata.mfs")).unwrap();
    assert!(
        !node.run_first_metadata_script("").status.success()
            && node.data_path("metadata.mfs").is_symlink()
    );
    let node = NodeScriptSandbox::new();
    node.write_stub("find", "#!/bin/sh\nexit 1\n");
    assert!(
        !node.run_first_metadata_script("").status.success()
            && !node.data_path("metadata.mfs").exists()
    );
}

#[test]
fn nothing_is_made_where_the_volume_is_not_mounted_or_a_master_serves() {
    let node = NodeScriptSandbox::new();
    write_with_parents(&node.path("unmounted"), "");
    assert!(!node.run_first_metadata_script("").status.success());
    assert!(!node.path("mount/mfs").exists());
    let node = NodeScriptSandbox::new();
    node.write_stub("mfsmaster", "#!/bin/sh\n");
    write_with_parents(&node.path("listening"), "");
    let output = node.run_first_metadata_script("");
    assert!(String::from_utf8_lossy(&output.stderr).contains("another master listens"));
    assert!(!node.data_path("metadata.mfs").exists());
}

/// No signal ends a process that waits for mfsmount, so a script that waits for that process hangs
/// just as long.
#[test]
fn a_mount_whose_master_is_gone_is_detached() {
    let node = NodeScriptSandbox::new();
    node.write_stub("timeout", "#!/bin/sh\nshift 3\nexec /usr/bin/timeout -k 1 0.2 \"$@\"\n");
    node.write_stub("stat", "#!/bin/sh\nkill -STOP $PPID\n/bin/sleep 5\nkill -CONT $PPID\n");
    node.write_stub("umount", "#!/bin/sh\n[ \"$1\" = -l ] && rm \"$STATE/listening\"\n");
    write_with_parents(&node.path("listening"), "");

    let script = ["mounted", "unmount"]
        .map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap())
        .concat();
    let output = node
        .command("/usr/bin/timeout")
        .args(["20", "sh", "-c", &script, "mfsctl", "/mnt/mfs"])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{:?} {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(!node.path("listening").exists());
}

/// The kernel's NFS server keeps the mount busy, although no process has a file open there.
#[test]
fn a_mount_kept_busy_by_an_nfs_export_is_reported() {
    let node = NodeScriptSandbox::new();
    write_with_parents(&node.path("listening"), "");
    node.write_stub("umount", "#!/bin/sh\nexit 1\n");
    write_with_parents(
        &node.path("exports"),
        "# Version 1.1\n\
         /mnt/mfs\t*(rw)\n\
         /mnt/mfs\t10.0.0.7(rw)\n\
         /mnt/mfs/a\\040b\t*(ro)\n\
         /mnt/mfs2\t*(ro)\n",
    );
    node.write_stub("timeout", "#!/bin/sh\n");

    let script = ["mounted", "unmount"]
        .map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap())
        .concat();
    let script =
        script.replace("/proc/fs/nfs/exports", &node.path("exports").display().to_string());
    let output = node.command("sh").args(["-c", &script, "mfsctl", "/mnt/mfs"]).output().unwrap();
    assert!(!output.status.success());

    let exports =
        |path: &str| format!("NFS exports {path}, until you run: systemctl stop nfs-server\n");
    let expected =
        ["/mnt/mfs is in use by:\n".to_owned(), exports("/mnt/mfs"), exports("/mnt/mfs/a b")]
            .concat();
    assert_eq!(String::from_utf8(output.stderr).unwrap(), expected);

    // The process that used the mount has ended meanwhile.
    write_with_parents(&node.path("exports"), "");
    let output = node.command("sh").args(["-c", &script, "mfsctl", "/mnt/mfs"]).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.starts_with("/mnt/mfs is in use by:\nnobody who can be seen;"), "{stderr}");
}

#[test]
fn a_mount_point_with_a_blank_in_its_name_is_unmounted() {
    let node = NodeScriptSandbox::new();
    fs::remove_file(node.path("bin/grep")).unwrap();
    node.write_stub("timeout", "#!/bin/sh\n");
    node.write_stub("umount", "#!/bin/sh\n[ \"$1\" = '/mnt/my files' ] && : >\"$STATE/mounts\"\n");
    write_with_parents(&node.path("mounts"), "mfs#mfsmaster:9421 /mnt/my\\040files fuse rw 0 0\n");
    let script = ["mounted", "unmount"]
        .map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap())
        .concat();
    let script = script.replace("/proc/mounts", &node.path("mounts").display().to_string());
    let output =
        node.command("sh").args(["-c", &script, "mfsctl", "/mnt/my files"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(fs::read_to_string(node.path("mounts")).unwrap(), "");
}

/// systemd 248 to 251 may still consider a mount that was just removed as mounted. It then starts
/// nothing and exits with 0.
#[test]
fn a_mount_that_systemd_wrongly_considers_mounted_is_started_again() {
    let node = NodeScriptSandbox::new();
    node.write_stub("modprobe", "#!/bin/sh\n");
    node.write_stub(
        "systemctl",
        "#!/bin/sh\n\
         [ ! -e \"$STATE/asked\" ] || : >\"$STATE/listening\"\n\
         : >\"$STATE/asked\"\n",
    );

    let script = join_scripts(MOUNT_SCRIPTS);
    let script = script.replace("[ ! -d /run/systemd/system ]", "false");
    let output = node
        .command("sh")
        .args(["-c", &script, "mfsctl"])
        .arg(node.path("mount"))
        .args(["mnt-mfs.mount", "20"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(node.path("listening").exists());
}

/// File systems created by MooseFS 4.57 or later refuse clients of 3.0, which only see "Operation
/// not permitted".
#[test]
fn a_client_that_is_too_old_is_distinguished_from_one_without_an_export() {
    let mount_stderr = |reason: &str, failing: &str| {
        let node = NodeScriptSandbox::new();
        node.write_stub("modprobe", "#!/bin/sh\n");
        node.write_stub("systemctl", "#!/bin/sh\n: >\"$STATE/listening\"\n");
        node.write_stub(failing, "#!/bin/sh\nexit 1\n");
        node.write_stub(
            "grep",
            "#!/bin/sh\n\
             [ \"$1\" = -qsF ] || exec env PATH=/usr/bin:/bin grep \"$@\"\n\
             [ -e \"$STATE/listening\" ]\n",
        );

        let log = format!("#!/bin/sh\necho 'cl mfsmount[7]: mfsmaster register error: {reason}'\n");
        node.write_stub(
            "journalctl",
            &(log
                + &"echo \"cl mfsmount[7]: can't stat my mountpoint (/mnt/mfs): EIO\"\n".repeat(3)),
        );

        let script = ["mounted", "mount"]
            .map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap())
            .concat();
        let script = script.replace("[ ! -d /run/systemd/system ]", "false");
        let output = node
            .command("sh")
            .args(["-c", &script, "mfsctl"])
            .arg(node.path("mount"))
            .args(["mnt-mfs.mount", "0"])
            .output()
            .unwrap();
        assert!(!output.status.success(), "{reason}");
        String::from_utf8(output.stderr).unwrap()
    };

    let old = mount_stderr("Operation not permitted", "stat");
    assert!(
        old.contains("refuses clients older than MooseFS 4.26") && !old.contains("does an export"),
        "{old}"
    );
    assert!(old.contains("mfsmount[7]: mfsmaster register error"), "{old}");

    // Without an export, mfsmount reports a size but fails every access inside the mount.
    for failing in ["stat", "df"] {
        let refused = mount_stderr("Permission denied", failing);
        assert!(
            refused.contains("does an export allow this client?")
                && refused.contains("register error"),
            "{failing}: {refused}"
        );
    }
}

#[test]
fn a_refused_mount_names_the_setting_at_once_and_is_removed() {
    let classic = "mfsmount PATH fuse rw,mfssubfolder=/my\\040web,_netdev 0 0\n";
    let like_nfs = "m:9521:/web PATH moosefs rw 0 0\n";
    for (fstab_line, reason, expected) in [
        (classic, "No such file or directory", "its folder /my web does not exist in MooseFS"),
        (like_nfs, "Not a directory", "its folder /web does not exist in MooseFS"),
        (classic, "Incorrect password", "Compare 'password' of this mount"),
        (classic, "Password is needed", "Compare 'password' of this mount"),
        (classic, "Permission denied", "Under 'exports' in the inventory"),
    ] {
        let node = NodeScriptSandbox::new();
        fs::remove_file(node.path("bin/grep")).unwrap();
        node.write_stub("modprobe", "#!/bin/sh\n");
        node.write_stub("stat", "#!/bin/sh\nexit 1\n");
        node.write_stub("umount", "#!/bin/sh\n: >\"$STATE/mounts\"\n");
        node.write_stub(
            "systemctl",
            "#!/bin/sh\necho \"mfs#m:9421 $STATE/mount fuse rw\" >\"$STATE/mounts\"\n",
        );
        let mount_point = node.path("mount").display().to_string();
        fs::write(node.path("fstab"), fstab_line.replace("PATH", &mount_point)).unwrap();
        let log_line = format!("echo 'cl mfsmount[7]: mfsmaster register error: {reason}'\n");
        node.write_stub("journalctl", &format!("#!/bin/sh\n{log_line}{log_line}"));

        let script = join_scripts(MOUNT_SCRIPTS)
            .replace("[ ! -d /run/systemd/system ]", "false")
            .replace("/etc/fstab", "\"$STATE/fstab\"")
            .replace("/proc/mounts", "\"$STATE/mounts\"");
        let mut mount = node.command("timeout");
        mount.args(["60", "sh", "-c", &script, "mfsctl"]).arg(node.path("mount"));
        let output = mount.args(["mnt-mfs.mount", "3600"]).output().unwrap();

        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(1) && stderr.contains(expected), "{stderr}");
        assert_eq!(fs::read_to_string(node.path("mounts")).unwrap(), "");
    }
}

/// Otherwise mfsmaster may give the new mount the session of one that has just registered again.
#[test]
fn a_new_mount_waits_until_the_other_mounts_have_registered() {
    let calls_with = |mounts: &str| {
        let node = NodeScriptSandbox::new();
        for name in ["stat", "sleep", "systemctl"] {
            let stub = format!("#!/bin/sh\necho \"{name} $1 $2\" >>\"$STATE/log\"\nexit 1\n");
            node.write_stub(name, &stub);
        }
        node.write_stub("modprobe", "#!/bin/sh\n");
        fs::write(node.path("mounts"), mounts).unwrap();

        let script = join_scripts(MOUNT_SCRIPTS)
            .replace("[ ! -d /run/systemd/system ]", "false")
            .replace("/proc/mounts", "\"$STATE/mounts\"");
        let mut mount = node.command("sh");
        mount.args(["-c", &script, "mfsctl"]).arg(node.path("mount"));
        mount.args(["new.mount", "1"]).output().unwrap();
        fs::read_to_string(node.path("log")).unwrap()
    };

    let calls = calls_with("mfs#m:9421 /mnt/team\\0401 fuse.mfs rw 0 0\n");
    assert!(calls.starts_with("stat -f /mnt/team 1\nsleep 2 \nsystemctl start new"), "{calls}");

    let calls = calls_with("host:/ /mnt/ssh fuse.sshfs rw 0 0\n");
    assert!(calls.starts_with("systemctl start new"), "{calls}");
}

#[test]
fn a_file_system_for_which_mountpoint_fails_is_still_mounted() {
    let node = NodeScriptSandbox::new();
    fs::remove_file(node.path("bin/grep")).unwrap();
    node.write_stub("mountpoint", "#!/bin/sh\nexit 1\n");

    let script = join_scripts(&["examine.sh"]) + "is_mounted \"$1\" && echo yes || echo no";
    let examine = |path: &str| {
        let output = node.command("sh").args(["-c", &script, "mfsctl", path]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert_eq!(["/proc", "/proc/self", "/proc/none"].map(examine), ["yes\n", "no\n", "no\n"]);
}

#[test]
fn a_missing_path_is_recognised_in_any_wording_of_stat() {
    let node = NodeScriptSandbox::new();
    let script = join_scripts(&["examine.sh"]) + "path_is -e \"$1\" || echo missing";
    let examine = |path: &str| {
        let output =
            node.command("sh").args(["-c", &script, "mfsctl"]).arg(node.path(path)).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    std::os::unix::fs::symlink("loop", node.path("loop")).unwrap();

    let reworded = "#!/bin/sh\nsaid=$(/usr/bin/stat \"$@\" 2>&1) || { echo \"$said (os error)\" >&2; exit 1; }\n";
    node.write_stub("stat", reworded);
    assert_eq!(["none", "bin/stat/none", "loop"].map(examine), ["missing\n", "missing\n", ""]);

    node.write_stub("stat", "#!/bin/sh\necho 'stat: Cannot allocate memory' >&2; exit 1\n");
    assert_eq!(examine("none"), "");
}

/// The marker tells the next run of an upgrade that no operator unmounted the file system.
#[test]
fn a_failed_remount_leaves_a_marker() {
    let node = NodeScriptSandbox::new();
    node.write_stub("modprobe", "#!/bin/sh\n");
    node.write_stub("systemctl", "#!/bin/sh\nexit 1\n");
    let script = ["mounted", "mount"]
        .map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap())
        .concat();
    let script = script.replace("[ ! -d /run/systemd/system ]", "false");
    let marker = node.path("pending/mark");
    let is_marked = |umount: &str| {
        node.write_stub("umount", &format!("#!/bin/sh\n{umount}\n"));
        let mut command = node.command("sh");
        command
            .args(["-c", &script, "mfsctl"])
            .arg(node.path("point"))
            .args(["mnt-mfs.mount", "1"])
            .arg(&marker);
        assert!(!command.output().unwrap().status.success());
        marker.exists()
    };

    assert!(!is_marked("exit 1"), "it was not mounted");
    write_with_parents(&node.path("listening"), "");
    assert!(!is_marked("exit 1"), "it is in use");
    assert!(is_marked("rm \"$STATE/listening\""));
    assert!(is_marked("exit 1"), "nor is it after another attempt");
}

/// A bind mount and a container keep the mount that they were given, with its old password. A unit
/// with its own mount namespace does not count if it has the mount at the same path, because that
/// copy is unmounted too.
#[test]
fn a_mount_with_bind_mounts_or_containers_counts_as_in_use() {
    let node = NodeScriptSandbox::new();
    node.write_stub("modprobe", "#!/bin/sh\n");
    node.write_stub("systemctl", "#!/bin/sh\nexit 1\n");
    node.write_stub("umount", "#!/bin/sh\nrm \"$STATE/listening\"\n");

    let point = node.path("mount").display().to_string();
    let write_mountinfo = |process: &str, lines: &[&str]| {
        let text: String = lines.iter().map(|line| [line, " - x x rw\n"].concat()).collect();
        write_with_parents(&node.path(&format!("proc/{process}/mountinfo")), &text);
        fs::create_dir_all(node.path(&format!("proc/{process}/ns"))).unwrap();
        std::os::unix::fs::symlink(
            format!("mnt:[{process}]"),
            node.path(&format!("proc/{process}/ns/mnt")),
        )
        .unwrap();
    };

    let script = ["mounted", "mount"]
        .map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap())
        .concat();
    let script = script
        .replace("/proc/", &format!("{}/", node.path("proc").display()))
        .replace("[ ! -d /run/systemd/system ]", "false");
    let remount = || {
        write_with_parents(&node.path("listening"), "");
        let output = node
            .command("sh")
            .args(["-c", &script, "mfsctl", &point, "mnt-mfs.mount", "1"])
            .output()
            .unwrap();
        (node.path("listening").exists(), String::from_utf8(output.stderr).unwrap())
    };

    let original_mount = format!("30 20 0:45 / {point} rw");
    write_mountinfo("self", &["20 1 8:1 / / rw", &original_mount, "31 20 0:45 /www /var/www rw"]);
    write_mountinfo("50", &["120 101 8:1 / / rw", &format!("130 120 0:45 / {point} rw")]);
    write_mountinfo("60", &["220 201 0:99 / / rw", "230 220 0:45 /www /data rw"]);

    let (stays, stderr) = remount();
    assert!(
        stays
            && stderr.contains("bind mount /var/www\n")
            && stderr.contains("/proc/60: /data\n")
            && !stderr.contains("/proc/50"),
        "{stderr}"
    );

    write_with_parents(
        &node.path("proc/self/mountinfo"),
        &format!("20 1 8:1 / / rw - x x rw\n{original_mount} - x x rw\n"),
    );
    write_with_parents(&node.path("proc/60/mountinfo"), "220 201 0:99 / / rw - x x rw\n");

    let (stays, stderr) = remount();
    assert!(!stays, "{stderr}");
}

/// ELRepo's newest module is built for a newer kernel than CentOS 7.3 runs, and its package pulls
/// that kernel in.
#[test]
fn a_module_for_another_kernel_asks_for_a_reboot() {
    let node = NodeScriptSandbox::new();
    node.write_stub("uname", "#!/bin/sh\necho 3.10.0-514.el7\n");
    node.write_stub("modprobe", "#!/bin/sh\necho 'FATAL: Module drbd not found.' >&2\nexit 1\n");
    let load = || {
        let output = node
            .command("sh")
            .arg("playbooks/files/drbd-load.sh")
            .arg(node.path("modules"))
            .output()
            .unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };

    assert_eq!(load(), (false, "FATAL: Module drbd not found.\n".to_owned()), "no module at all");
    write_with_parents(&node.path("modules/3.10.0-1160.el7/extra/drbd84/drbd.ko"), "");
    write_with_parents(&node.path("modules/3.10.0-1160.el7/modules.builtin"), "");
    let (done, stderr) = load();
    assert!(
        !done
            && stderr.contains(
                "for the kernel 3.10.0-1160.el7, but 3.10.0-514.el7 runs: reboot this node"
            ),
        "{stderr}"
    );

    write_with_parents(
        &node.path("modules/3.10.0-514.el7/kernel/drivers/block/drbd/drbd.ko.xz"),
        "",
    );
    assert_eq!(load().1.lines().count(), 1, "the running kernel has one: a reboot changes nothing");

    node.write_stub("modprobe", "#!/bin/sh\n");
    assert_eq!(load(), (true, String::new()));
}

/// Hardened systems set kernel.modules_disabled at the end of the boot.
#[test]
fn a_kernel_that_loads_no_more_modules_asks_for_a_reboot() {
    let node = NodeScriptSandbox::new();
    node.write_stub(
        "modprobe",
        "#!/bin/sh\n\
         echo \"modprobe: ERROR: could not insert 'drbd': Operation not permitted\" >&2\n\
         exit 1\n",
    );

    let output = node
        .command("sh")
        .arg("playbooks/files/drbd-load.sh")
        .arg(node.path("modules"))
        .output()
        .unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        !output.status.success()
            && stderr.contains("kernel.modules_disabled")
            && stderr.contains("reboot this node"),
        "{stderr}"
    );
    assert!(
        stderr.contains("If it says 0, Secure Boot refuses the module"),
        "its lockdown has the same words: {stderr}"
    );
}

/// After a system update, a reboot would only start the same kernel again.
#[test]
fn a_module_for_older_kernels_only_asks_for_no_reboot() {
    let node = NodeScriptSandbox::new();
    node.write_stub("uname", "#!/bin/sh\necho 6.1.0-40-amd64\n");
    node.write_stub("modprobe", "#!/bin/sh\nexit 1\n");
    node.write_stub("dkms", "#!/bin/sh\n");

    let load_stderr = || {
        let output = node
            .command("sh")
            .arg("playbooks/files/drbd-load.sh")
            .arg(node.path("modules"))
            .output()
            .unwrap();
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };

    write_with_parents(&node.path("modules/6.1.0-9-amd64/updates/dkms/drbd.ko.xz"), "");
    write_with_parents(&node.path("modules/6.1.0-9-amd64/modules.builtin"), "");
    let older = load_stderr();
    assert!(
        older.contains("older kernel 6.1.0-9-amd64") && older.contains("`dkms autoinstall`"),
        "{older}"
    );
    assert!(!older.contains("reboot this node"), "{older}");

    write_with_parents(&node.path("modules/6.1.0-41-amd64/updates/dkms/drbd.ko.xz"), "");
    write_with_parents(&node.path("modules/6.1.0-41-amd64/modules.builtin"), "");
    assert!(
        load_stderr()
            .contains("for the kernel 6.1.0-41-amd64, but 6.1.0-40-amd64 runs: reboot this node")
    );
}

/// ELRepo's module is built for the first kernel of a minor release, and is linked into the kernels
/// with which it is compatible.
#[test]
fn booting_a_kernel_that_is_not_installed_is_never_advised() {
    let node = NodeScriptSandbox::new();
    node.write_stub("uname", "#!/bin/sh\necho 5.14.0-700.1.1.el9_9.x86_64\n");
    node.write_stub("modprobe", "#!/bin/sh\nexit 1\n");
    node.write_stub("grubby", "#!/bin/sh\n");

    let load_stderr = || {
        let output = node
            .command("sh")
            .arg("playbooks/files/drbd-load.sh")
            .arg(node.path("modules"))
            .output()
            .unwrap();
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };

    write_with_parents(&node.path("modules/5.14.0-687.5.3.el9_8.x86_64/extra/drbd9x/drbd.ko"), "");
    let gone = load_stderr();
    assert!(
        gone.contains("5.14.0-687.5.3.el9_8.x86_64, which is not installed")
            && !gone.contains("grubby"),
        "{gone}"
    );

    write_with_parents(
        &node.path("modules/5.14.0-687.10.1.el9_8.x86_64/weak-updates/drbd9x/drbd.ko"),
        "",
    );
    write_with_parents(&node.path("modules/5.14.0-687.10.1.el9_8.x86_64/modules.builtin"), "");

    let older = load_stderr();
    assert!(
        older.contains("`grubby --set-default /boot/vmlinuz-5.14.0-687.10.1.el9_8.x86_64`"),
        "{older}"
    );
}

/// Ubuntu's cloud kernels have the module in an extra package, so a reboot does not help.
#[test]
fn a_module_in_another_package_is_named() {
    let node = NodeScriptSandbox::new();
    node.write_stub("modprobe", "#!/bin/sh\nexit 1\n");
    write_with_parents(
        &node.path("modules/5.15.0-89-generic/kernel/drivers/block/drbd/drbd.ko"),
        "",
    );
    for (kernel, installed, later) in [
        ("5.15.0-91-generic", "linux-image-virtual\t5.15.0.91.88", "linux-image-extra-virtual"),
        (
            "6.8.0-40-generic",
            "linux-image-virtual\t\nlinux-image-virtual-hwe-22.04\t6.8.0-40.40",
            "linux-image-extra-virtual-hwe-22.04",
        ),
        ("6.8.0-1021-aws", "", "linux-modules-extra-aws"),
    ] {
        node.write_stub(
            "uname",
            &format!(
                "#!/bin/sh\n\
                 [ \"$1\" != -r ] || exec echo {kernel}\n\
                 echo '#101-Ubuntu SMP'\n"
            ),
        );
        node.write_stub("dpkg-query", &format!("#!/bin/sh\ncat <<'END'\n{installed}\nEND\n"));

        let output = node
            .command("sh")
            .arg("playbooks/files/drbd-load.sh")
            .arg(node.path("modules"))
            .output()
            .unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success()
                && stderr.contains(&format!("install linux-modules-extra-{kernel} {later}`, then")),
            "{stderr}"
        );
    }

    for (release, package) in [("24.04", "extra-6.8"), ("25.10", "6.8"), ("26.04", "6.8")] {
        fs::write(node.path("os-release"), format!("VERSION_ID=\"{release}\"\n")).unwrap();
        let mut script = node.command("sh");
        script.arg("playbooks/files/drbd-load.sh");
        script.args([node.path("modules"), node.path("os-release")]);

        let stderr = String::from_utf8(script.output().unwrap().stderr).unwrap();
        assert!(stderr.contains(&format!(" linux-modules-{package}")), "{release}: {stderr}");
    }

    // The kernel of KVM images and minimal images is built without DRBD.
    node.write_stub(
        "uname",
        "#!/bin/sh\n\
         [ \"$1\" != -r ] || exec echo 5.15.0-1050-kvm\n\
         echo '#55-Ubuntu SMP'\n",
    );

    let output = node
        .command("sh")
        .arg("playbooks/files/drbd-load.sh")
        .arg(node.path("modules"))
        .output()
        .unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        !output.status.success() && stderr.contains("`apt-get install linux-image-extra-virtual`"),
        "{stderr}"
    );
    assert!(!stderr.contains("linux-modules-extra"), "there is no such package: {stderr}");
}

/// Before coreutils 8.24 `sync FILE` waits for every file system, also one whose I/O is frozen.
#[test]
fn only_the_apt_scripts_call_sync_with_arguments() {
    let call = regex::Regex::new(r#"(^|[^\w-])sync +(-|"|/|\$)"#).unwrap();
    let mut pending = vec![PathBuf::from("playbooks/files")];
    let mut script_count = 0;
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let sync_call =
            text.lines().find(|line| !line.trim_start().starts_with('#') && call.is_match(line));
        assert!(
            sync_call.is_none() || path.to_str().unwrap().contains("apt"),
            "{}: {sync_call:?}",
            path.display()
        );
        script_count += usize::from(text.starts_with("#!"));
    }
    assert!(script_count > 10, "the scripts are elsewhere");
}

/// At every moment one of the two directories has all metadata, and the next run finishes an
/// interrupted move.
#[test]
fn adoption_moves_the_metadata_into_their_own_directory() {
    let node = NodeScriptSandbox::new();
    fs::remove_file(node.path("bin/grep")).unwrap();
    let from = node.path("volume");
    let to = node.path("volume/mfs");
    fs::create_dir_all(&to).unwrap();

    let names = ["metadata.mfs", "metadata.mfs.back.1", "changelog.0.mfs", "stats.mfs"];
    let script = join_scripts(&["examine.sh", "mfs-adopt-move.sh"]);
    let move_them = || {
        node.command("sh")
            .args(["-c", &script, "move"])
            .args([&from, &to])
            .arg("/")
            .output()
            .unwrap()
    };

    assert!(!move_them().status.success(), "there are no metadata anywhere");
    // A copy that is already in the new directory is not the one that mfsmaster worked with.
    fs::write(to.join("metadata.mfs"), "an old copy").unwrap();
    names.iter().for_each(|name| fs::write(from.join(name), name).unwrap());

    // `stat` fails on a symbolic link to itself, as it does on a file on a failing disk.
    std::os::unix::fs::symlink("changelog.1.mfs", from.join("changelog.1.mfs")).unwrap();
    assert!(
        !move_them().status.success() && from.join("metadata.mfs").exists(),
        "a changelog would stay behind"
    );

    fs::remove_file(from.join("changelog.1.mfs")).unwrap();
    std::os::unix::fs::symlink("sessions.mfs", from.join("sessions.mfs")).unwrap();
    assert!(
        !move_them().status.success() && from.join("metadata.mfs").exists(),
        "the sessions would stay behind"
    );

    fs::remove_file(from.join("sessions.mfs")).unwrap();
    for _ in 0..2 {
        let output = move_them();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        for name in names {
            assert_eq!(fs::read_to_string(to.join(name)).unwrap(), name);
            assert!(!from.join(name).exists(), "{name} is there twice");
        }
        // Simulates an interruption before the last of the old names was removed.
        fs::hard_link(to.join("metadata.mfs"), from.join("metadata.mfs")).unwrap();
    }
}

/// Returns the script `name` with `replace.sh` prepended, as nodes receive the scripts that edit
/// files that mfsctl does not own.
fn script_with_replace_helper(name: &str) -> String {
    join_scripts(&["replace.sh", name])
}

/// Returns the concatenation of these files of `playbooks/files`.
fn join_scripts(names: &[&str]) -> String {
    names
        .iter()
        .map(|name| fs::read_to_string(format!("playbooks/files/{name}")).unwrap())
        .collect()
}

/// Returns `mfs-adopt.sh` with its helpers, as nodes receive it.
fn adopt_script() -> String {
    join_scripts(&[
        "examine.sh",
        "replace.sh",
        "first-checkpoint.sh",
        "failover-manager.sh",
        "mfs-adopt.sh",
    ])
}

/// Returns a closure that runs `mfs-adopt.sh` with its paths redirected into the sandbox. The
/// closure returns whether the script succeeded, and its stderr.
fn adopt_script_runner(node: &NodeScriptSandbox) -> impl Fn(&[&str]) -> (bool, String) {
    let root = node.root.path().display().to_string();
    let places = [
        ("/etc/", "etc"),
        ("/var/lib/", "var"),
        ("/usr/local/sbin/", "sbin"),
        ("/run/mfs-ha", "run"),
        ("/proc/", "proc"),
        ("/sys/fs/cgroup", "sys"),
    ];

    let script = adopt_script().replace("PATH=/usr/sbin", &format!("PATH={root}/bin:/usr/sbin"));
    let script =
        places.iter().fold(script, |text, (from, to)| text.replace(from, &format!("{root}/{to}/")));
    move |args| {
        let output = Command::new("sh")
            .args(["-c", &script, "mfsctl"])
            .args(args)
            .env("STATE", &root)
            .output()
            .unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Otherwise the witnesses' copies of earlier checkpoints would make the HA agent report a
/// rollback.
#[test]
fn an_adoption_after_an_undo_starts_with_a_later_checkpoint() {
    let node = NodeScriptSandbox::new();
    node.write_stub("systemctl", "#!/bin/sh\n");
    node.write_stub("drbdadm", "#!/bin/sh\n");
    node.write_stub("pidof", "#!/bin/sh\nexit 1\n");
    fs::write(node.path("unmounted"), "").unwrap();

    let adopt = adopt_script_runner(&node);
    let root = node.root.path().display().to_string();
    let checkpoint_when_adopted_at = |unix_time: u64| {
        node.write_stub("date", &format!("#!/bin/sh\necho {unix_time}\n"));
        assert_eq!(adopt(&["keep", "standby"]), (true, String::new()));
        fs::read_to_string(node.path("var/mfs-ha/checkpoint")).unwrap()
    };
    assert_eq!(checkpoint_when_adopted_at(100), "100000 0 0 0\n");
    assert_eq!(
        checkpoint_when_adopted_at(150),
        "100000 0 0 0\n",
        "a resumed adoption keeps its checkpoint"
    );
    assert_eq!(adopt(&["undo", "mfs", &root, &root]), (true, String::new()));
    assert_eq!(checkpoint_when_adopted_at(200), "200000 0 0 0\n");
}

/// `stat` fails on a symbolic link to itself, as it does on a file on a failing disk.
#[test]
fn an_adoption_never_takes_a_path_that_it_cannot_examine_for_absent() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    node.write_stub("systemctl", "#!/bin/sh\n");
    node.write_stub("pidof", "#!/bin/sh\nexit 1\n");
    fs::remove_file(node.path("bin/grep")).unwrap();
    fs::write(node.path("unmounted"), "").unwrap();

    let adopt = adopt_script_runner(&node);
    let assert_fails_at = |broken: &str, args: &[&str]| {
        let path = node.path(broken);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let _ = fs::remove_file(&path);
        std::os::unix::fs::symlink(&path, &path).unwrap();
        let (succeeded, stderr) = adopt(args);
        assert!(
            !succeeded && stderr.contains("cannot be examined (Too many levels of symbolic links)"),
            "{broken}, {args:?}: {stderr}"
        );
    };

    // An undo would delete a file that was recorded as absent.
    let config = format!("{root}/etc/mfs/mfsmaster.cfg");
    assert_fails_at("etc/mfs/mfsmaster.cfg", &["keep", "active", &config]);
    assert!(!node.path("var/mfsctl/adopted/state").exists());

    fs::remove_file(&config).unwrap();
    fs::write(&config, "by hand\n").unwrap();
    assert_eq!(adopt(&["keep", "active", &config]), (true, String::new()));
    assert_fails_at("volume", &["empty", &format!("{root}/volume")]);
    assert_fails_at("volume", &["release", "172.16.0.47", "24", &format!("{root}/volume")]);
    assert_fails_at("etc/drbd.d/r0.res", &["single", "mfs"]);
    assert_fails_at("etc/rc.local", &["boot", "/data"]);
    assert_fails_at(
        "etc/mfs/mfschunkserver.cfg",
        &["retry_undo", &format!("{root}/etc/mfs/mfschunkserver.cfg")],
    );

    // This test runs in a pipeline, and must end the whole script all the same.
    assert_fails_at("etc/keepalived/master.sh", &["clear"]);
    assert!(adopt(&["left"]).0, "the removal would be skipped");

    // A second `keep` would replace the saved files, and an undo would report success without
    // restoring them.
    assert_fails_at("var/mfsctl/adopted/state", &["keep", "active"]);
    assert_fails_at("var/mfsctl/adopted/state", &["undo", "mfs", &root, &root]);
    assert_eq!(
        fs::read_to_string(format!("{root}/var/mfsctl/adopted/files{config}")).unwrap(),
        "by hand\n"
    );
}

/// With cgroup v1, a process that leaves the unit of its parent stays in that unit's groups of the
/// other controllers.
#[test]
fn a_master_that_keepalived_started_outlives_it() {
    let node = NodeScriptSandbox::new();
    node.write_stub("systemctl", "#!/bin/sh\n");
    node.write_stub("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ] && echo 7\n");
    node.write_stub("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");

    // Simulates the kernel, which moves the processes that are written to `cgroup.procs`.
    let kernel = "[ ! -s \"$STATE/sys/systemd/cgroup.procs\" ] || sed -i 's,systemd:.*,systemd:/,' \
                  \"$STATE/proc/7/cgroup\"";
    node.write_stub("grep", &format!("#!/bin/sh\n{kernel}\nexec /bin/grep \"$@\"\n"));

    let unit = "/system.slice/keepalived.service";
    for (name, text) in [
        ("proc/7/cgroup", format!("9:pids:{unit}\n1:name=systemd:{unit}\n")),
        ("sys/systemd/cgroup.procs", String::new()),
    ] {
        write_with_parents(&node.path(name), &text);
    }

    let adopt = adopt_script_runner(&node);
    assert_eq!(adopt(&["keep", "active"]), (true, String::new()));
    assert_eq!(adopt(&["release", "172.16.0.47", "32", "/data/drbd"]), (true, String::new()));
    assert_eq!(fs::read_to_string(node.path("sys/systemd/cgroup.procs")).unwrap(), "7\n");
}

#[test]
fn an_adoption_does_not_preserve_a_misplaced_virtual_ip() {
    let node = NodeScriptSandbox::new();
    node.write_stub("systemctl", "#!/bin/sh\n[ \"$1\" != stop ] || touch \"$STATE/stopped\"\n");
    node.write_stub("pidof", "#!/bin/sh\nexit 1\n");
    node.write_stub("sleep", "#!/bin/sh\n");
    node.write_stub("ip", "#!/bin/sh\n[ \"$2\" != del ] || : >\"$STATE/ip\"\ncat \"$STATE/ip\"\n");
    let adopt = adopt_script_runner(&node);
    let release = || adopt(&["release", "172.16.0.47", "24", "/data/drbd"]);

    // On the active master, only keepalived can bring the address back.
    fs::write(node.path("ip"), "").unwrap();
    let (succeeded, stderr) = release();
    assert!(!succeeded && stderr.contains("has removed 172.16.0.47"), "{stderr}");
    assert!(!node.path("stopped").exists());

    fs::write(node.path("unmounted"), "").unwrap();
    fs::write(node.path("ip"), "2: eth0    inet 172.16.0.47/32 scope global eth0\n").unwrap();
    assert_eq!(release(), (true, String::new()));
    assert!(node.path("stopped").exists());
    assert_eq!(fs::read_to_string(node.path("ip")).unwrap(), "");
}

/// The undo restores everything that an adoption changed on a master, even if it is interrupted and
/// run again.
#[test]
fn undoing_an_adoption_restores_the_unmanaged_failover_setup() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    node.write_stub(
        "systemctl",
        "#!/bin/sh\n\
         [ \"$*\" != 'is-active keepalived' ] || echo active\n\
         echo \"$*\" >>\"$STATE/calls\"\n",
    );
    node.write_stub("drbdadm", "#!/bin/sh\n[ ! -e \"$STATE/torn\" ]\n");
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.write_stub("pidof", "#!/bin/sh\nexit 1\n");
    fs::write(node.path("unmounted"), "").unwrap();

    let adopt = adopt_script_runner(&node);
    let put = |name: &str, text: &str| write_with_parents(&node.path(name), text);
    let files = || {
        let list = "find etc volume -type f | sort | xargs tail -n +1";
        let output =
            Command::new("sh").args(["-c", list]).current_dir(node.root.path()).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    put("etc/keepalived/keepalived.conf", "by hand\n");
    put("etc/keepalived/script/master.sh", "drbdadm primary mfs\n");
    put("etc/drbd.d/r0.res", "resource mfs {\n");
    put("etc/mfs/mfsmaster.cfg", "DATA_PATH = /data/drbd\n");
    put("volume/mfs/stray", "written while nothing was mounted\n");

    let before = files();
    let [keepalived, drbd, master, conf, volume] =
        ["etc/keepalived", "etc/drbd.d", "etc/mfs/mfsmaster.cfg", "etc/mfs-ha.conf", "volume"]
            .map(|name| format!("{root}/{name}"));
    let done = (true, String::new());
    assert_eq!(adopt(&["keep", "standby", &keepalived, &drbd, &master, &conf]), done);
    assert_eq!(
        (adopt(&["empty", &volume]), adopt(&["single", "mfs"])),
        (done.clone(), done.clone())
    );
    assert!(
        fs::read_dir(&volume).unwrap().next().is_none(),
        "something lies under the mount point"
    );

    for name in [
        "etc/keepalived/keepalived.conf",
        "etc/drbd.d/mfs.res",
        "etc/mfs/mfsmaster.cfg",
        "etc/mfs-ha.conf",
    ] {
        put(name, "# Written by mfsctl.\n");
        put(&format!("{name}.mfsctl-previous"), "the one before\n");
    }

    put("torn", "");
    assert!(!adopt(&["undo", "mfs", &volume, &volume]).0, "DRBD did not take its configuration");
    fs::remove_file(node.path("torn")).unwrap();
    assert_eq!(adopt(&["undo", "mfs", &volume, &volume]), done);
    assert_eq!(files(), before);
    assert!(
        fs::read_to_string(node.path("calls")).unwrap().contains("start keepalived\n")
            && !node.path("var/mfsctl/adopted").exists()
    );
}

/// A power cut right after the undo loses none of the restored files. A power cut before its end
/// does not leave half of the saved copies to the next undo.
#[test]
fn saved_copies_are_deleted_only_after_the_undo_is_durable() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    for (name, text) in [
        ("systemctl", "#!/bin/sh\n"),
        ("drbdadm", "#!/bin/sh\n"),
        ("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n"),
    ] {
        node.write_stub(name, text);
    }

    node.write_stub("sync", "#!/bin/sh\ncat \"$STATE/etc/mfs/mfsmaster.cfg\" >\"$STATE/disk\"\n");
    fs::write(node.path("unmounted"), "").unwrap();
    let adopt = adopt_script_runner(&node);
    let cfg = node.path("etc/mfs/mfsmaster.cfg");
    let volume = format!("{root}/volume");
    write_with_parents(&cfg, "by hand\n");
    assert!(adopt(&["keep", "standby", &format!("{root}/etc/mfs/mfsmaster.cfg")]).0);

    for path in [&cfg, &node.path("disk")] {
        fs::write(path, "# Written by mfsctl.\n").unwrap();
    }
    let cut = r#"for last; do :; done; case $last in */adopted) /bin/rm -r "$last/files"; kill -9 $PPID ;; *) exec /bin/rm "$@" ;; esac"#;
    node.write_stub("rm", &format!("#!/bin/sh\n{cut}\n"));

    let undo = || adopt(&["undo", "mfs", &volume, &volume]);
    assert!(!undo().0, "it was cut off");
    assert_eq!(fs::read_to_string(node.path("disk")).unwrap(), "by hand\n");
    fs::remove_file(node.path("bin/rm")).unwrap();
    assert_eq!(undo(), (true, String::new()));
}

/// After a rolled-back adoption the metadata stay in their own directory, so the unchanged old
/// configuration would point at an empty one.
#[test]
fn the_old_configuration_finds_metadata_that_were_moved() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    for (name, text) in [
        ("systemctl", "#!/bin/sh\n"),
        ("drbdadm", "#!/bin/sh\n"),
        ("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n"),
    ] {
        node.write_stub(name, text);
    }

    fs::write(node.path("unmounted"), "").unwrap();
    let adopt = adopt_script_runner(&node);
    let cfg = node.path("etc/mfs/mfsmaster.cfg");
    for (before, after) in [
        ("/data/drbd", "/data/drbd/mfs"),
        ("/data/drbd/ # here", "/data/drbd/mfs # here"),
        ("/data/drbd2", "/data/drbd2"),
    ] {
        write_with_parents(&cfg, &format!("#DATA_PATH = /data/drbd\nDATA_PATH = {before}\n"));
        assert!(adopt(&["keep", "standby", &format!("{root}/etc/mfs/mfsmaster.cfg")]).0);
        assert_eq!(adopt(&["undo", "mfs", "/data/drbd", "/data/drbd/mfs"]), (true, String::new()));
        assert_eq!(
            fs::read_to_string(&cfg).unwrap(),
            format!("#DATA_PATH = /data/drbd\nDATA_PATH = {after}\n")
        );
    }
}

/// The old keepalived starts in the BACKUP state, and its script for that state would stop the
/// serving mfsmaster.
#[test]
fn the_active_master_keeps_serving_while_an_adoption_is_undone() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    let begins = "\"$STATE/own/backup.sh\"; [ ! -e \"$STATE/cut\" ] || kill -9 $PPID";
    node.write_stub(
        "systemctl",
        &format!(
            "#!/bin/sh\n\
             case $* in 'is-active keepalived') echo active ;; 'start keepalived') {begins} ;; \
             esac\n"
        ),
    );
    node.write_stub("drbdadm", "#!/bin/sh\n");
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.write_stub("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ] && [ -e \"$STATE/runs\" ]\n");
    node.write_stub("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");

    let script = node.path("own/backup.sh");
    let demotes = "#!/bin/sh\n: >\"$STATE/demoted\"\n";
    write_with_parents(&script, demotes);
    test_executable::make_executable(&script);

    let conf = format!(
        "vrrp_instance mfs {{\n    notify_backup \"/bin/bash {}\" # old\n}}\n",
        script.display()
    );
    write_with_parents(&node.path("etc/keepalived/keepalived.conf"), &conf);

    let adopt = adopt_script_runner(&node);
    let mount = format!("{root}/mount");
    let undo = || adopt(&["undo", "mfs", &mount, &mount, "172.16.0.47"]);
    assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);

    let (done, stderr) = undo();
    assert!(!done && stderr.contains("nobody is served"), "{stderr}");
    fs::write(node.path("runs"), "").unwrap();
    fs::write(node.path("cut"), "").unwrap();
    assert!(
        !undo().0 && fs::read_to_string(&script).unwrap() != demotes,
        "it was cut off before its script was back"
    );

    fs::remove_file(node.path("cut")).unwrap();
    assert_eq!(undo(), (true, String::new()));
    assert_eq!(fs::read_to_string(&script).unwrap(), demotes);
    assert!(!node.path("demoted").exists(), "the serving mfsmaster was stopped");
}

/// The old `notify_master` script may restart mfsmaster, which clients would notice. If no
/// mfsmaster runs, that script must start it.
#[test]
fn the_old_notify_script_runs_only_if_mfsmaster_is_down() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    let elects = "\"$STATE/own/master.sh\"";
    node.write_stub(
        "systemctl",
        &format!(
            "#!/bin/sh\n\
             case $* in 'is-active keepalived') echo active ;; 'start keepalived') {elects} ;; \
             esac\n"
        ),
    );
    node.write_stub("drbdadm", "#!/bin/sh\n");
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.write_stub("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ] && [ -e \"$STATE/runs\" ]\n");
    node.write_stub("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");

    let script = node.path("own/master.sh");
    write_with_parents(&script, "#!/bin/sh\n: >\"$STATE/runs\"\n: >\"$STATE/started\"\n");
    test_executable::make_executable(&script);
    write_with_parents(
        &node.path("etc/keepalived/keepalived.conf"),
        &format!("vrrp_instance mfs {{\n    notify_master {}\n}}\n", script.display()),
    );

    let adopt = adopt_script_runner(&node);
    let mount = format!("{root}/mount");
    for runs in [true, false] {
        let set = if runs {
            fs::write(node.path("runs"), "")
        } else {
            fs::remove_file(node.path("runs"))
        };
        set.unwrap();
        assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
        assert_eq!(adopt(&["undo", "mfs", &mount, &mount, "172.16.0.47"]), (true, String::new()));
        assert_eq!(node.path("started").exists(), !runs);
    }
}

/// If they were run out of habit, they would take the volume and the virtual IP without the HA
/// agent knowing.
#[test]
fn old_keepalived_scripts_are_removed_wherever_they_are() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    node.write_stub("systemctl", "#!/bin/sh\n");
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.write_stub("pidof", "#!/bin/sh\nexit 1\n");
    let scripts = ["etc/keepalived/master.sh", "etc/keepalived/script/backup.sh"];
    scripts.iter().for_each(|name| write_with_parents(&node.path(name), "drbdadm primary mfs\n"));
    write_with_parents(&node.path("etc/keepalived/keepalived.conf"), "# Written by mfsctl.\n");
    let adopt = adopt_script_runner(&node);
    assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
    assert!(adopt(&["left"]).0 && adopt(&["clear"]).0 && !adopt(&["left"]).0);
    assert!(
        scripts.iter().all(|name| !node.path(name).exists())
            && node.path("etc/keepalived/keepalived.conf").exists()
    );
}

/// Passwords stay in use after an adoption, and the old files that contain them may be
/// world-readable.
#[test]
fn no_password_stays_readable_beside_the_new_files() {
    let node = NodeScriptSandbox::new();
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    let adopt = adopt_script_runner(&node);
    let boot = node.path("etc/rc.local");
    let resource = node.path("etc/drbd.d/r0.res");
    let lines = "mfsmount -H m -o mfspassword=old-secret,ro /data\n\
                 mfsmount /other -o mfspassword=other\n";
    write_with_parents(&boot, lines);
    fs::set_permissions(&boot, fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(adopt(&["boot", "/data"]), (true, String::new()));
    assert_eq!(fs::metadata(&boot).unwrap().permissions().mode() & 0o777, 0o750);

    write_with_parents(&resource, "resource mfs {\n  net { shared-secret \"old\"; }\n");
    fs::set_permissions(&resource, fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(adopt(&["single", "mfs"]), (true, String::new()));
    let renamed = fs::metadata(node.path("etc/drbd.d/r0.res.before-mfsctl")).unwrap();
    assert_eq!(renamed.permissions().mode() & 0o777, 0o640);

    node.write_stub("sed", "#!/bin/sh\nexit 4\n");
    assert!(!adopt(&["boot", "/data"]).0, "the file cannot be changed");
}

/// Commenting out the mount line would leave an `if` empty, and the commands after the mount would
/// not start.
#[test]
fn commands_after_a_mount_in_rc_local_still_wait_for_it_and_run() {
    let node = NodeScriptSandbox::new();
    node.write_stub("systemctl", "#!/bin/sh\necho \"$*\" >>\"$STATE/calls\"\n");
    node.write_stub("mfsmount", "#!/bin/sh\necho \"mfsmount $*\" >>\"$STATE/calls\"\n");
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");

    let adopt = adopt_script_runner(&node);
    let boot = node.path("etc/rc.local");
    for (lines, calls) in [
        (
            "if :; then\n\tmfsmount /data -H m\nfi\nsystemctl start web\n",
            "start /data\nstart web\n",
        ),
        ("case a in\na) mfsmount /data/ -H m ;;\nesac\n", "start /data\n"),
        (
            "mfsmount -H m /data >/dev/null 2>&1 && systemctl start web\n",
            "start /data\nstart web\n",
        ),
        (
            "(sleep 1; mfsmount -H m /data)\nmfsmount /data2 -H m # not /data\n",
            "start /data\nmfsmount /data2 -H m\n",
        ),
        (
            "mfsmount -o 'mfspassword=a,ro' \\\n  /data\nsystemctl start web\n",
            "start /data\nstart web\n",
        ),
        (
            "mfsmount /b -H m; mfsmount \"/data\" -o \"mfspassword=a\"\n",
            "mfsmount /b -H m\nstart /data\n",
        ),
        ("mfsmount '/mes données' -H m\n", "start /mes données\n"),
        ("# mfsmount /data \\\nsystemctl start web\n", "start web\n"),
    ] {
        write_with_parents(&boot, lines);
        for _ in 0..2 {
            assert_eq!(adopt(&["boot", "/data", "/mes données"]), (true, String::new()));
        }
        fs::write(node.path("calls"), "").unwrap();
        let output = node.command("sh").arg("-e").arg(&boot).output().unwrap();
        let text = fs::read_to_string(&boot).unwrap();
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(fs::read_to_string(node.path("calls")).unwrap(), calls, "{text}");
    }
}

/// keepalived's `notify_backup` need not be a script, and a system program cannot be replaced
/// temporarily.
#[test]
fn a_system_program_as_notify_backup_is_suppressed_too() {
    let node = NodeScriptSandbox::new();
    let root = node.root.path().display().to_string();
    // keepalived starts in the BACKUP state.
    let begins = r#"sh -c "$(sed -n 's/.*notify_backup "\([^"]*\)".*/\1/p' "$STATE/etc/keepalived/keepalived.conf")""#;
    let words = format!("'is-active keepalived') echo active ;; 'start keepalived') {begins} ;;");
    node.write_stub("systemctl", &format!("#!/bin/sh\ncase $* in {words} esac\n"));
    node.write_stub("drbdadm", "#!/bin/sh\n");
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.write_stub("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ]\n");
    node.write_stub("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");

    let conf = node.path("etc/keepalived/keepalived.conf");
    let demoted = node.path("demoted");
    write_with_parents(
        &conf,
        &format!(
            "vrrp_instance mfs {{\n    notify_backup \"/usr/bin/touch {}\" # old\n}}\n",
            demoted.display()
        ),
    );

    let adopt = adopt_script_runner(&node);
    assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
    let mount = format!("{root}/mount");
    assert_eq!(adopt(&["undo", "mfs", &mount, &mount, "172.16.0.47"]), (true, String::new()));
    assert!(!demoted.exists(), "the serving mfsmaster was stopped");

    let script = node.path("etc/keepalived/keepalived-notify-2.sh");
    assert!(
        fs::read_to_string(conf)
            .unwrap()
            .contains(&format!("notify_backup \"/bin/sh {}\" # old\n", script.display()))
    );
    assert!(
        Command::new("sh").arg(script).status().unwrap().success() && demoted.exists(),
        "from now on it does what it did"
    );
}

/// A chunkserver that mfsctl does not manage yet is set to reconnect every second. The rest of its
/// file stays as it was written, even after a power cut, because all chunkservers are changed at
/// the same time.
#[test]
fn a_chunkserver_reconnects_every_second_until_that_is_undone() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("mfschunkserver.cfg");
    // No process of this machine is signalled.
    let adopt = |subcommand: &str| {
        let script = adopt_script().replace("$(pidof mfschunkserver)", "");
        let script = format!("dd() {{ cp \"${{2#of=}}\" \"${{2#of=}}.disk\"; }}\n{script}");
        let output = Command::new("sh")
            .args(["-c", &script, "mfsctl", subcommand])
            .arg(&path)
            .output()
            .unwrap();
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(fs::read_to_string(path.with_extension("cfg.disk")).unwrap(), text);
        text
    };

    let reconnection_delays = |text: &str| {
        let lines =
            text.lines().filter_map(|line| line.trim().strip_prefix("MASTER_RECONNECTION_DELAY"));
        lines.map(|rest| rest.trim_matches([' ', '=']).to_owned()).collect::<Vec<_>>()
    };
    let rest = "# MASTER_RECONNECTION_DELAY = 5\nAUTH_CODE = a/b&c\n";
    for before in [
        rest.to_owned(),
        format!("  MASTER_RECONNECTION_DELAY=7\n{rest}"),
        format!("{rest}MASTER_RECONNECTION_DELAY = 5\r\n"),
    ] {
        fs::write(&path, &before).unwrap();
        for _ in 0..2 {
            let text = adopt("retry");
            assert_eq!(reconnection_delays(&text), ["1"], "{text}");
            assert!(text.contains(rest));
        }
        for _ in 0..2 {
            assert_eq!(adopt("retry_undo"), before);
        }
    }
}

/// The first reload omits all exports of the trash. In the end the file is as it was.
#[test]
fn an_old_master_reads_changed_exports_twice() {
    let node = NodeScriptSandbox::new();
    node.write_stub("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.write_stub(
        "reloads",
        "#!/bin/sh\n\
         { cat \"$STATE/mfsexports.cfg\"; echo; } >>\"$STATE/read\"\n\
         exit \"$ENDS\"\n",
    );

    let exports = node.path("mfsexports.cfg");
    let all = "# ours\n*\t/\trw,alldirs\n*\t.\trw\n10.0.0.1\t/a.b\tro\n";
    fs::write(&exports, all).unwrap();
    let script = script_with_replace_helper("mfs-reload-exports.sh");
    let script = format!("dd() {{ cp \"${{2#of=}}\" \"$STATE/disk\"; }}\n{script}");
    let reload = |exit_status: &str| {
        let _ = fs::remove_file(node.path("read"));
        let mut command = node.command("sh");
        command
            .args(["-c", &script, "mfsctl"])
            .arg(&exports)
            .arg("reloads")
            .env("ENDS", exit_status);
        let done = command.status().unwrap().success();
        assert_eq!(fs::read_to_string(&exports).unwrap(), all);
        assert_eq!(
            fs::read_to_string(node.path("disk")).unwrap(),
            all,
            "a power cut would empty it"
        );
        (done, fs::read_to_string(node.path("read")).unwrap())
    };
    let first = all.replace("*\t.\trw\n", "");
    assert_eq!(reload("0"), (true, format!("{first}{all}\n")));
    assert_eq!(reload("1"), (false, first));
}
