//! The node-side scripts of MooseFS, run for real in a directory of their own, with stand-ins for the daemons.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

const SAVED: &str = "MFSM 2.0 some metadata [MFS EOF MARKER]";

/// A master that keeps its files as the real one does, and cuts the script off where `DIE` says.
const MFSMASTER: &str = r#"#!/bin/sh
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

struct Node {
    root: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let node = Self { root: tempfile::tempdir().unwrap() };
        fs::create_dir_all(node.path("bin")).unwrap();
        fs::create_dir_all(node.path("mount")).unwrap();
        node.program("mfsmaster", MFSMASTER);
        node.program("mountpoint", "#!/bin/sh\n[ ! -e \"$STATE/unmounted\" ]\n");
        node.program("install", "#!/bin/sh\nfor d; do :; done; mkdir -p \"$d\"\n");
        node.program("grep", "#!/bin/sh\n[ -e \"$STATE/listening\" ]\n");
        for name in ["chown", "sync", "sleep"] {
            node.program(name, "#!/bin/sh\n");
        }
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn data(&self, name: &str) -> PathBuf {
        self.path("mount/mfs").join(name)
    }

    fn program(&self, name: &str, text: &str) {
        let path = self.path("bin").join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// A program that finds the stand-ins first.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap())).env("STATE", self.root.path());
        command
    }

    fn first_metadata(&self, die: &str) -> Output {
        let script = fs::read_to_string("playbooks/files/mfs-first-metadata.sh").unwrap();
        let arguments = [self.path("mount"), self.path("mount/mfs"), PathBuf::from("/etc/mfs/mfsmaster.cfg"), PathBuf::from("24CD")];
        self.command("sh")
            .args(["-c", &script, "mfsctl"])
            .args(arguments)
            .env("DATA", self.path("mount/mfs"))
            .env("SAVED", SAVED)
            .env("DIE", die)
            .output()
            .unwrap()
    }

    fn is_done(&self, output: &Output) {
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(fs::read_to_string(self.data("metadata.mfs")).unwrap(), SAVED);
        assert!(!self.data(".mfsctl-first-metadata").exists() && !self.data("metadata.mfs.empty").exists());
        assert!(!self.path("listening").exists());
    }
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[test]
fn the_first_metadata_is_started_once_and_saved() {
    let node = Node::new();
    write(&node.data("metadata.mfs.empty"), "MFSM NEW");
    node.is_done(&node.first_metadata(""));
    assert_eq!(fs::read_to_string(node.path("log")).unwrap(), "start\nstop\n");
}

#[test]
fn cut_off_anywhere_it_comes_to_the_same_end() {
    for die in ["before-start", "after-start", "before-stop", "after-stop"] {
        let node = Node::new();
        assert!(!node.first_metadata(die).status.success(), "{die}");
        assert!(node.data(".mfsctl-first-metadata").exists(), "{die}");
        node.is_done(&node.first_metadata(""));
    }
}

#[test]
fn a_power_cut_while_the_master_ran_is_recovered() {
    let node = Node::new();
    assert!(!node.first_metadata("after-start").status.success());
    fs::remove_file(node.path("listening")).unwrap();
    node.is_done(&node.first_metadata(""));
    assert_eq!(fs::read_to_string(node.path("log")).unwrap(), "start\nstart 1\nstop\n");
}

#[test]
fn metadata_that_is_there_is_never_touched() {
    for name in ["metadata.mfs", "metadata.mfs.back", "changelog.0.mfs"] {
        let node = Node::new();
        write(&node.data(name), "precious");
        let output = node.first_metadata("");
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("this is not a new cluster"), "{name}");
        assert_eq!(fs::read_to_string(node.data(name)).unwrap(), "precious");
        assert!(!node.path("log").exists());
    }
}

#[test]
fn no_first_metadata_is_made_in_a_directory_that_cannot_be_read() {
    let node = Node::new();
    fs::create_dir(node.data("")).unwrap();
    // A link to itself fails when it is examined, as a damaged inode does.
    std::os::unix::fs::symlink("metadata.mfs", node.data("metadata.mfs")).unwrap();
    assert!(!node.first_metadata("").status.success() && node.data("metadata.mfs").is_symlink());
    let node = Node::new();
    node.program("find", "#!/bin/sh\nexit 1\n");
    assert!(!node.first_metadata("").status.success() && !node.data("metadata.mfs").exists());
}

#[test]
fn nothing_is_made_where_the_volume_is_not_mounted_or_a_master_serves() {
    let node = Node::new();
    write(&node.path("unmounted"), "");
    assert!(!node.first_metadata("").status.success());
    assert!(!node.path("mount/mfs").exists());
    let node = Node::new();
    node.program("mfsmaster", "#!/bin/sh\n");
    write(&node.path("listening"), "");
    let output = node.first_metadata("");
    assert!(String::from_utf8_lossy(&output.stderr).contains("another master listens"));
    assert!(!node.data("metadata.mfs").exists());
}

/// No signal ends a process that waits for an answer of mfsmount: whoever waits for it stands still as long.
#[test]
fn a_mount_whose_master_is_gone_is_detached() {
    let node = Node::new();
    node.program("timeout", "#!/bin/sh\nshift 3\nexec /usr/bin/timeout -k 1 0.2 \"$@\"\n");
    node.program("stat", "#!/bin/sh\nkill -STOP $PPID\n/bin/sleep 5\nkill -CONT $PPID\n");
    node.program("umount", "#!/bin/sh\n[ \"$1\" = -l ] && rm \"$STATE/listening\"\n");
    write(&node.path("listening"), "");
    let script = ["mounted", "unmount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
    let output = node.command("/usr/bin/timeout").args(["20", "sh", "-c", &script, "mfsctl", "/mnt/mfs"]).output().unwrap();
    assert!(output.status.success(), "{:?} {}", output.status, String::from_utf8_lossy(&output.stderr));
    assert!(!node.path("listening").exists());
}

/// The kernel's NFS server keeps it in use, and no process has anything open there.
#[test]
fn a_mount_that_nfs_exports_is_told() {
    let node = Node::new();
    write(&node.path("listening"), "");
    node.program("umount", "#!/bin/sh\nexit 1\n");
    write(&node.path("exports"), "# Version 1.1\n/mnt/mfs\t*(rw)\n/mnt/mfs\t10.0.0.7(rw)\n/mnt/mfs/a\\040b\t*(ro)\n/mnt/mfs2\t*(ro)\n");
    node.program("timeout", "#!/bin/sh\n");
    let script = ["mounted", "unmount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
    let script = script.replace("/proc/fs/nfs/exports", &node.path("exports").display().to_string());
    let output = node.command("sh").args(["-c", &script, "mfsctl", "/mnt/mfs"]).output().unwrap();
    assert!(!output.status.success());
    let exports = |path: &str| format!("NFS exports {path}, until you run: systemctl stop nfs-server\n");
    let wanted = ["/mnt/mfs is in use by:\n".to_owned(), exports("/mnt/mfs"), exports("/mnt/mfs/a b")].concat();
    assert_eq!(String::from_utf8(output.stderr).unwrap(), wanted);
    // Whoever it was has ended meanwhile.
    write(&node.path("exports"), "");
    let output = node.command("sh").args(["-c", &script, "mfsctl", "/mnt/mfs"]).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.starts_with("/mnt/mfs is in use by:\nnobody who can be seen;"), "{said}");
}

#[test]
fn a_mount_point_with_a_blank_in_its_name_is_unmounted() {
    let node = Node::new();
    fs::remove_file(node.path("bin/grep")).unwrap();
    node.program("timeout", "#!/bin/sh\n");
    node.program("umount", "#!/bin/sh\n[ \"$1\" = '/mnt/my files' ] && : >\"$STATE/mounts\"\n");
    write(&node.path("mounts"), "mfs#mfsmaster:9421 /mnt/my\\040files fuse rw 0 0\n");
    let script = ["mounted", "unmount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
    let script = script.replace("/proc/mounts", &node.path("mounts").display().to_string());
    let output = node.command("sh").args(["-c", &script, "mfsctl", "/mnt/my files"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(fs::read_to_string(node.path("mounts")).unwrap(), "");
}

/// systemd 248 to 251 may take a mount that was just removed for mounted still, and then starts nothing and exits 0.
#[test]
fn a_mount_that_systemd_takes_for_mounted_is_started_again() {
    let node = Node::new();
    node.program("modprobe", "#!/bin/sh\n");
    node.program("systemctl", "#!/bin/sh\n[ ! -e \"$STATE/asked\" ] || : >\"$STATE/listening\"\n: >\"$STATE/asked\"\n");
    let script = ["mounted", "mount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
    let script = script.replace("[ ! -d /run/systemd/system ]", "false");
    let output = node.command("sh").args(["-c", &script, "mfsctl"]).arg(node.path("mount")).args(["mnt-mfs.mount", "20"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(node.path("listening").exists());
}

/// File systems that MooseFS 4.57 and later made take no client of 3.0, and it only hears that something is not permitted.
#[test]
fn a_client_that_is_too_old_is_told_from_one_without_an_export() {
    let said = |reason: &str, failing: &str| {
        let node = Node::new();
        node.program("modprobe", "#!/bin/sh\n");
        node.program("systemctl", "#!/bin/sh\n: >\"$STATE/listening\"\n");
        node.program(failing, "#!/bin/sh\nexit 1\n");
        node.program("grep", "#!/bin/sh\n[ \"$1\" = -qsF ] || exec env PATH=/usr/bin:/bin grep \"$@\"\n[ -e \"$STATE/listening\" ]\n");
        let log = format!("#!/bin/sh\necho 'cl mfsmount[7]: mfsmaster register error: {reason}'\n");
        node.program("journalctl", &(log + &"echo \"cl mfsmount[7]: can't stat my mountpoint (/mnt/mfs): EIO\"\n".repeat(3)));
        let script = ["mounted", "mount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
        let script = script.replace("[ ! -d /run/systemd/system ]", "false");
        let output =
            node.command("sh").args(["-c", &script, "mfsctl"]).arg(node.path("mount")).args(["mnt-mfs.mount", "0"]).output().unwrap();
        assert!(!output.status.success(), "{reason}");
        String::from_utf8(output.stderr).unwrap()
    };
    let old = said("Operation not permitted", "stat");
    assert!(old.contains("refuses clients older than MooseFS 4.26") && !old.contains("does an export"), "{old}");
    assert!(old.contains("mfsmount[7]: mfsmaster register error"), "{old}");
    // Without an export mfsmount tells a size, and gives an error for all that is in there.
    for failing in ["stat", "df"] {
        let refused = said("Permission denied", failing);
        assert!(refused.contains("does an export allow this client?") && refused.contains("register error"), "{failing}: {refused}");
    }
}

/// By its mark the next run of an upgrade knows that no person unmounted it.
#[test]
fn a_mount_that_was_taken_away_and_is_not_back_leaves_a_mark() {
    let node = Node::new();
    node.program("modprobe", "#!/bin/sh\n");
    node.program("systemctl", "#!/bin/sh\nexit 1\n");
    let script = ["mounted", "mount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
    let script = script.replace("[ ! -d /run/systemd/system ]", "false");
    let mark = node.path("pending/mark");
    let is_marked = |umount: &str| {
        node.program("umount", &format!("#!/bin/sh\n{umount}\n"));
        let mut command = node.command("sh");
        command.args(["-c", &script, "mfsctl"]).arg(node.path("point")).args(["mnt-mfs.mount", "1"]).arg(&mark);
        assert!(!command.output().unwrap().status.success());
        mark.exists()
    };
    assert!(!is_marked("exit 1"), "it was not mounted");
    write(&node.path("listening"), "");
    assert!(!is_marked("exit 1"), "it is in use");
    assert!(is_marked("rm \"$STATE/listening\""));
    assert!(is_marked("exit 1"), "nor is it after another attempt");
}

/// A bind mount and a container go on with the mount that they were given, and its old password. What a unit with a namespace of its own
/// has at the same place goes with it.
#[test]
fn a_mount_that_would_live_on_elsewhere_is_in_use() {
    let node = Node::new();
    node.program("modprobe", "#!/bin/sh\n");
    node.program("systemctl", "#!/bin/sh\nexit 1\n");
    node.program("umount", "#!/bin/sh\nrm \"$STATE/listening\"\n");
    let point = node.path("mount").display().to_string();
    let has = |process: &str, lines: &[&str]| {
        let text: String = lines.iter().map(|line| [line, " - x x rw\n"].concat()).collect();
        write(&node.path(&format!("proc/{process}/mountinfo")), &text);
        fs::create_dir_all(node.path(&format!("proc/{process}/ns"))).unwrap();
        std::os::unix::fs::symlink(format!("mnt:[{process}]"), node.path(&format!("proc/{process}/ns/mnt"))).unwrap();
    };
    let script = ["mounted", "mount"].map(|name| fs::read_to_string(format!("playbooks/files/mfs-{name}.sh")).unwrap()).concat();
    let script = script.replace("/proc/", &format!("{}/", node.path("proc").display())).replace("[ ! -d /run/systemd/system ]", "false");
    let remount = || {
        write(&node.path("listening"), "");
        let output = node.command("sh").args(["-c", &script, "mfsctl", &point, "mnt-mfs.mount", "1"]).output().unwrap();
        (node.path("listening").exists(), String::from_utf8(output.stderr).unwrap())
    };
    let own = format!("30 20 0:45 / {point} rw");
    has("self", &["20 1 8:1 / / rw", &own, "31 20 0:45 /www /var/www rw"]);
    has("50", &["120 101 8:1 / / rw", &format!("130 120 0:45 / {point} rw")]);
    has("60", &["220 201 0:99 / / rw", "230 220 0:45 /www /data rw"]);
    let (stays, said) = remount();
    assert!(stays && said.contains("bind mount /var/www\n") && said.contains("/proc/60: /data\n") && !said.contains("/proc/50"), "{said}");
    write(&node.path("proc/self/mountinfo"), &format!("20 1 8:1 / / rw - x x rw\n{own} - x x rw\n"));
    write(&node.path("proc/60/mountinfo"), "220 201 0:99 / / rw - x x rw\n");
    let (stays, said) = remount();
    assert!(!stays, "{said}");
}

/// ELRepo's newest module is for a newer kernel than CentOS 7.3 runs, which its package brings along.
#[test]
fn a_module_for_another_kernel_asks_for_a_reboot() {
    let node = Node::new();
    node.program("uname", "#!/bin/sh\necho 3.10.0-514.el7\n");
    node.program("modprobe", "#!/bin/sh\necho 'FATAL: Module drbd not found.' >&2\nexit 1\n");
    let load = || {
        let output = node.command("sh").arg("playbooks/files/drbd-load.sh").arg(node.path("modules")).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(load(), (false, "FATAL: Module drbd not found.\n".to_owned()), "no module at all");
    write(&node.path("modules/3.10.0-1160.el7/extra/drbd84/drbd.ko"), "");
    write(&node.path("modules/3.10.0-1160.el7/modules.builtin"), "");
    let (done, said) = load();
    assert!(!done && said.contains("for the kernel 3.10.0-1160.el7, but 3.10.0-514.el7 runs: reboot this node"), "{said}");
    write(&node.path("modules/3.10.0-514.el7/kernel/drivers/block/drbd/drbd.ko.xz"), "");
    assert_eq!(load().1.lines().count(), 1, "the running kernel has one: a reboot changes nothing");
    node.program("modprobe", "#!/bin/sh\n");
    assert_eq!(load(), (true, String::new()));
}

/// Hardened systems set kernel.modules_disabled at the end of the boot.
#[test]
fn a_kernel_that_loads_no_more_modules_asks_for_a_reboot() {
    let node = Node::new();
    node.program("modprobe", "#!/bin/sh\necho \"modprobe: ERROR: could not insert 'drbd': Operation not permitted\" >&2\nexit 1\n");
    let output = node.command("sh").arg("playbooks/files/drbd-load.sh").arg(node.path("modules")).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("kernel.modules_disabled") && said.contains("reboot this node"), "{said}");
    assert!(said.contains("If it says 0, Secure Boot refuses the module"), "its lockdown has the same words: {said}");
}

/// After an update of the system a reboot starts the same kernel again.
#[test]
fn a_module_for_older_kernels_only_asks_for_no_reboot() {
    let node = Node::new();
    node.program("uname", "#!/bin/sh\necho 6.1.0-40-amd64\n");
    node.program("modprobe", "#!/bin/sh\nexit 1\n");
    node.program("dkms", "#!/bin/sh\n");
    let said = || {
        let output = node.command("sh").arg("playbooks/files/drbd-load.sh").arg(node.path("modules")).output().unwrap();
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    write(&node.path("modules/6.1.0-9-amd64/updates/dkms/drbd.ko.xz"), "");
    write(&node.path("modules/6.1.0-9-amd64/modules.builtin"), "");
    let older = said();
    assert!(older.contains("older kernel 6.1.0-9-amd64") && older.contains("`dkms autoinstall`"), "{older}");
    assert!(!older.contains("reboot this node"), "{older}");
    write(&node.path("modules/6.1.0-41-amd64/updates/dkms/drbd.ko.xz"), "");
    write(&node.path("modules/6.1.0-41-amd64/modules.builtin"), "");
    assert!(said().contains("for the kernel 6.1.0-41-amd64, but 6.1.0-40-amd64 runs: reboot this node"));
}

/// ELRepo's is built for the first kernel of a minor release, and linked to those that it fits.
#[test]
fn no_kernel_that_is_not_installed_is_to_be_booted() {
    let node = Node::new();
    node.program("uname", "#!/bin/sh\necho 5.14.0-700.1.1.el9_9.x86_64\n");
    node.program("modprobe", "#!/bin/sh\nexit 1\n");
    node.program("grubby", "#!/bin/sh\n");
    let said = || {
        let output = node.command("sh").arg("playbooks/files/drbd-load.sh").arg(node.path("modules")).output().unwrap();
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap()
    };
    write(&node.path("modules/5.14.0-687.5.3.el9_8.x86_64/extra/drbd9x/drbd.ko"), "");
    let gone = said();
    assert!(gone.contains("5.14.0-687.5.3.el9_8.x86_64, which is not installed") && !gone.contains("grubby"), "{gone}");
    write(&node.path("modules/5.14.0-687.10.1.el9_8.x86_64/weak-updates/drbd9x/drbd.ko"), "");
    write(&node.path("modules/5.14.0-687.10.1.el9_8.x86_64/modules.builtin"), "");
    let older = said();
    assert!(older.contains("`grubby --set-default /boot/vmlinuz-5.14.0-687.10.1.el9_8.x86_64`"), "{older}");
}

/// Ubuntu's cloud kernels: a reboot does not bring the module.
#[test]
fn a_module_in_another_package_is_named() {
    let node = Node::new();
    node.program("modprobe", "#!/bin/sh\nexit 1\n");
    write(&node.path("modules/5.15.0-89-generic/kernel/drivers/block/drbd/drbd.ko"), "");
    for (kernel, installed, later) in [
        ("5.15.0-91-generic", "linux-image-virtual\t5.15.0.91.88", "linux-image-extra-virtual"),
        ("6.8.0-40-generic", "linux-image-virtual\t\nlinux-image-virtual-hwe-22.04\t6.8.0-40.40", "linux-image-extra-virtual-hwe-22.04"),
        ("6.8.0-1021-aws", "", "linux-modules-extra-aws"),
    ] {
        node.program("uname", &format!("#!/bin/sh\n[ \"$1\" != -r ] || exec echo {kernel}\necho '#101-Ubuntu SMP'\n"));
        node.program("dpkg-query", &format!("#!/bin/sh\ncat <<'END'\n{installed}\nEND\n"));
        let output = node.command("sh").arg("playbooks/files/drbd-load.sh").arg(node.path("modules")).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && said.contains(&format!("install linux-modules-extra-{kernel} {later}`, then")), "{said}");
    }
    // That of images for KVM and of minimal ones is built without it.
    node.program("uname", "#!/bin/sh\n[ \"$1\" != -r ] || exec echo 5.15.0-1050-kvm\necho '#55-Ubuntu SMP'\n");
    let output = node.command("sh").arg("playbooks/files/drbd-load.sh").arg(node.path("modules")).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("`apt-get install linux-image-extra-virtual`"), "{said}");
    assert!(!said.contains("linux-modules-extra"), "there is no such package: {said}");
}

/// Before coreutils 8.24 `sync FILE` waits for every file system, also one whose I/O is frozen.
#[test]
fn no_script_but_those_of_apt_syncs_a_single_file_with_sync() {
    let call = regex::Regex::new(r#"(^|[^\w-])sync +(-|"|/|\$)"#).unwrap();
    let mut left = vec![PathBuf::from("playbooks/files")];
    let mut read = 0;
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let found = text.lines().find(|line| !line.trim_start().starts_with('#') && call.is_match(line));
        assert!(found.is_none() || path.to_str().unwrap().contains("apt"), "{}: {found:?}", path.display());
        read += usize::from(text.starts_with("#!"));
    }
    assert!(read > 10, "the scripts are elsewhere");
}

/// At each moment one of both places has all metadata, and what was cut off is finished by the next run.
#[test]
fn metadata_of_a_hand_built_cluster_get_a_directory_of_their_own() {
    let node = Node::new();
    fs::remove_file(node.path("bin/grep")).unwrap();
    let (from, to) = (node.path("volume"), node.path("volume/mfs"));
    fs::create_dir_all(&to).unwrap();
    let names = ["metadata.mfs", "metadata.mfs.back.1", "changelog.0.mfs", "stats.mfs"];
    let move_them = || node.command("sh").arg("playbooks/files/mfs-adopt-move.sh").args([&from, &to]).arg("/").output().unwrap();
    assert!(!move_them().status.success(), "there are no metadata anywhere");
    // A copy that lies in the new place already is not what mfsmaster worked with.
    fs::write(to.join("metadata.mfs"), "an old copy").unwrap();
    names.iter().for_each(|name| fs::write(from.join(name), name).unwrap());
    // A link to itself cannot be examined, like a file on a failing disk.
    std::os::unix::fs::symlink("changelog.1.mfs", from.join("changelog.1.mfs")).unwrap();
    assert!(!move_them().status.success() && from.join("metadata.mfs").exists(), "a changelog would stay behind");
    fs::remove_file(from.join("changelog.1.mfs")).unwrap();
    for _ in 0..2 {
        let ran = move_them();
        assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        for name in names {
            assert_eq!(fs::read_to_string(to.join(name)).unwrap(), name);
            assert!(!from.join(name).exists(), "{name} is there twice");
        }
        // Cut off before the last of the old names was gone.
        fs::hard_link(to.join("metadata.mfs"), from.join("metadata.mfs")).unwrap();
    }
}

/// A script that writes files of others, as nodes get it.
fn behind_replace(name: &str) -> String {
    ["replace.sh", name].map(|name| fs::read_to_string(format!("playbooks/files/{name}")).unwrap()).concat()
}

/// `mfs-adopt.sh` on a node: whether it succeeded, and what it complained of.
fn adopting(node: &Node) -> impl Fn(&[&str]) -> (bool, String) {
    let root = node.root.path().display().to_string();
    let places = [
        ("/etc/", "etc"),
        ("/var/lib/", "var"),
        ("/usr/local/sbin/", "sbin"),
        ("/run/mfs-ha", "run"),
        ("/proc/", "proc"),
        ("/sys/fs/cgroup", "sys"),
    ];
    let script = behind_replace("mfs-adopt.sh").replace("PATH=/usr/sbin", &format!("PATH={root}/bin:/usr/sbin"));
    let script = places.iter().fold(script, |text, (from, to)| text.replace(from, &format!("{root}/{to}/")));
    move |words| {
        let output = Command::new("sh").args(["-c", &script, "mfsctl"]).args(words).env("STATE", &root).output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// With cgroup v1 a process that leaves the unit of who started it stays in the unit's groups of the controllers.
#[test]
fn a_master_that_keepalived_started_outlives_it() {
    let node = Node::new();
    node.program("systemctl", "#!/bin/sh\n");
    node.program("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ] && echo 7\n");
    node.program("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");
    // The kernel moves whom it finds in cgroup.procs.
    let kernel = "[ ! -s \"$STATE/sys/systemd/cgroup.procs\" ] || sed -i 's,systemd:.*,systemd:/,' \"$STATE/proc/7/cgroup\"";
    node.program("grep", &format!("#!/bin/sh\n{kernel}\nexec /bin/grep \"$@\"\n"));
    let unit = "/system.slice/keepalived.service";
    for (name, text) in [("proc/7/cgroup", format!("9:pids:{unit}\n1:name=systemd:{unit}\n")), ("sys/systemd/cgroup.procs", String::new())]
    {
        write(&node.path(name), &text);
    }
    let adopt = adopting(&node);
    assert_eq!(adopt(&["keep", "active"]), (true, String::new()));
    assert_eq!(adopt(&["release", "172.16.0.47", "32"]), (true, String::new()));
    assert_eq!(fs::read_to_string(node.path("sys/systemd/cgroup.procs")).unwrap(), "7\n");
}

/// What an adoption changed on a master is as it was after its undoing, also when the undoing was cut off and is run again.
#[test]
fn a_takeover_that_was_built_by_hand_comes_back() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    node.program("systemctl", "#!/bin/sh\n[ \"$*\" != 'is-active keepalived' ] || echo active\necho \"$*\" >>\"$STATE/calls\"\n");
    node.program("drbdadm", "#!/bin/sh\n[ ! -e \"$STATE/torn\" ]\n");
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.program("pidof", "#!/bin/sh\nexit 1\n");
    fs::write(node.path("unmounted"), "").unwrap();
    let adopt = adopting(&node);
    let put = |name: &str, text: &str| write(&node.path(name), text);
    let files = || {
        let list = "find etc volume -type f | sort | xargs tail -n +1";
        let output = Command::new("sh").args(["-c", list]).current_dir(node.root.path()).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    put("etc/keepalived/keepalived.conf", "by hand\n");
    put("etc/keepalived/script/master.sh", "drbdadm primary mfs\n");
    put("etc/drbd.d/r0.res", "resource mfs {\n");
    put("etc/mfs/mfsmaster.cfg", "DATA_PATH = /data/drbd\n");
    put("volume/mfs/stray", "written while nothing was mounted\n");
    let before = files();
    let [keepalived, drbd, master, conf, volume] =
        ["etc/keepalived", "etc/drbd.d", "etc/mfs/mfsmaster.cfg", "etc/mfs-ha.conf", "volume"].map(|name| format!("{root}/{name}"));
    let done = (true, String::new());
    assert_eq!(adopt(&["keep", "standby", &keepalived, &drbd, &master, &conf]), done);
    assert_eq!((adopt(&["empty", &volume]), adopt(&["single", "mfs"])), (done.clone(), done.clone()));
    assert!(fs::read_dir(&volume).unwrap().next().is_none(), "something lies under the mount point");
    for name in ["etc/keepalived/keepalived.conf", "etc/drbd.d/mfs.res", "etc/mfs/mfsmaster.cfg", "etc/mfs-ha.conf"] {
        put(name, "# Written by mfsctl.\n");
        put(&format!("{name}.mfsctl-previous"), "the one before\n");
    }
    put("torn", "");
    assert!(!adopt(&["undo", "mfs", &volume, &volume]).0, "DRBD did not take its configuration");
    fs::remove_file(node.path("torn")).unwrap();
    assert_eq!(adopt(&["undo", "mfs", &volume, &volume]), done);
    assert_eq!(files(), before);
    assert!(fs::read_to_string(node.path("calls")).unwrap().contains("start keepalived\n") && !node.path("var/mfsctl/adopted").exists());
}

/// A power cut right after it takes nothing of what came back, and one before its end leaves no half of the copies to the next undoing.
#[test]
fn copies_of_an_old_takeover_go_when_it_is_back_for_good() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    for (name, text) in [("systemctl", "#!/bin/sh\n"), ("drbdadm", "#!/bin/sh\n"), ("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n")] {
        node.program(name, text);
    }
    node.program("sync", "#!/bin/sh\ncat \"$STATE/etc/mfs/mfsmaster.cfg\" >\"$STATE/disk\"\n");
    fs::write(node.path("unmounted"), "").unwrap();
    let (adopt, cfg, volume) = (adopting(&node), node.path("etc/mfs/mfsmaster.cfg"), format!("{root}/volume"));
    write(&cfg, "by hand\n");
    assert!(adopt(&["keep", "standby", &format!("{root}/etc/mfs/mfsmaster.cfg")]).0);
    for path in [&cfg, &node.path("disk")] {
        fs::write(path, "# Written by mfsctl.\n").unwrap();
    }
    let cut = r#"for last; do :; done; case $last in */adopted) /bin/rm -r "$last/files"; kill -9 $PPID ;; *) exec /bin/rm "$@" ;; esac"#;
    node.program("rm", &format!("#!/bin/sh\n{cut}\n"));
    let undo = || adopt(&["undo", "mfs", &volume, &volume]);
    assert!(!undo().0, "it was cut off");
    assert_eq!(fs::read_to_string(node.path("disk")).unwrap(), "by hand\n");
    fs::remove_file(node.path("bin/rm")).unwrap();
    assert_eq!(undo(), (true, String::new()));
}

/// A move that was rolled back has left the metadata in a directory of their own: an old configuration would point at an empty place.
#[test]
fn the_old_configuration_finds_metadata_that_were_moved() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    for (name, text) in [("systemctl", "#!/bin/sh\n"), ("drbdadm", "#!/bin/sh\n"), ("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n")] {
        node.program(name, text);
    }
    fs::write(node.path("unmounted"), "").unwrap();
    let (adopt, cfg) = (adopting(&node), node.path("etc/mfs/mfsmaster.cfg"));
    for (before, after) in
        [("/data/drbd", "/data/drbd/mfs"), ("/data/drbd/ # here", "/data/drbd/mfs # here"), ("/data/drbd2", "/data/drbd2")]
    {
        write(&cfg, &format!("#DATA_PATH = /data/drbd\nDATA_PATH = {before}\n"));
        assert!(adopt(&["keep", "standby", &format!("{root}/etc/mfs/mfsmaster.cfg")]).0);
        assert_eq!(adopt(&["undo", "mfs", "/data/drbd", "/data/drbd/mfs"]), (true, String::new()));
        assert_eq!(fs::read_to_string(&cfg).unwrap(), format!("#DATA_PATH = /data/drbd\nDATA_PATH = {after}\n"));
    }
}

/// The old keepalived begins as BACKUP, and its script for that would stop the mfsmaster that serves.
#[test]
fn who_serves_goes_on_while_the_old_takeover_comes_back() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    let begins = "\"$STATE/own/backup.sh\"; [ ! -e \"$STATE/cut\" ] || kill -9 $PPID";
    node.program(
        "systemctl",
        &format!("#!/bin/sh\ncase $* in 'is-active keepalived') echo active ;; 'start keepalived') {begins} ;; esac\n"),
    );
    node.program("drbdadm", "#!/bin/sh\n");
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.program("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ] && [ -e \"$STATE/runs\" ]\n");
    node.program("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");
    let (script, demotes) = (node.path("own/backup.sh"), "#!/bin/sh\n: >\"$STATE/demoted\"\n");
    write(&script, demotes);
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let conf = format!("vrrp_instance mfs {{\n    notify_backup \"/bin/bash {}\" # old\n}}\n", script.display());
    write(&node.path("etc/keepalived/keepalived.conf"), &conf);
    let adopt = adopting(&node);
    let mount = format!("{root}/mount");
    let undo = || adopt(&["undo", "mfs", &mount, &mount, "172.16.0.47"]);
    assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
    let (done, said) = undo();
    assert!(!done && said.contains("nobody is served"), "{said}");
    fs::write(node.path("runs"), "").unwrap();
    fs::write(node.path("cut"), "").unwrap();
    assert!(!undo().0 && fs::read_to_string(&script).unwrap() != demotes, "it was cut off before its script was back");
    fs::remove_file(node.path("cut")).unwrap();
    assert_eq!(undo(), (true, String::new()));
    assert_eq!(fs::read_to_string(&script).unwrap(), demotes);
    assert!(!node.path("demoted").exists(), "the serving mfsmaster was stopped");
}

/// What the old keepalived calls when it is elected may restart mfsmaster, and clients would notice. Where none runs, that must start it.
#[test]
fn the_old_takeover_starts_only_a_master_that_does_not_run() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    let elects = "\"$STATE/own/master.sh\"";
    node.program(
        "systemctl",
        &format!("#!/bin/sh\ncase $* in 'is-active keepalived') echo active ;; 'start keepalived') {elects} ;; esac\n"),
    );
    node.program("drbdadm", "#!/bin/sh\n");
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.program("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ] && [ -e \"$STATE/runs\" ]\n");
    node.program("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");
    let script = node.path("own/master.sh");
    write(&script, "#!/bin/sh\n: >\"$STATE/runs\"\n: >\"$STATE/started\"\n");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    write(&node.path("etc/keepalived/keepalived.conf"), &format!("vrrp_instance mfs {{\n    notify_master {}\n}}\n", script.display()));
    let (adopt, mount) = (adopting(&node), format!("{root}/mount"));
    for runs in [true, false] {
        let set = if runs { fs::write(node.path("runs"), "") } else { fs::remove_file(node.path("runs")) };
        set.unwrap();
        assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
        assert_eq!(adopt(&["undo", "mfs", &mount, &mount, "172.16.0.47"]), (true, String::new()));
        assert_eq!(node.path("started").exists(), !runs);
    }
}

/// Called by habit, they would take the volume and the address past mfsctl's takeover.
#[test]
fn old_scripts_go_wherever_keepalived_had_them() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    node.program("systemctl", "#!/bin/sh\n");
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.program("pidof", "#!/bin/sh\nexit 1\n");
    let scripts = ["etc/keepalived/master.sh", "etc/keepalived/script/backup.sh"];
    scripts.iter().for_each(|name| write(&node.path(name), "drbdadm primary mfs\n"));
    write(&node.path("etc/keepalived/keepalived.conf"), "# Written by mfsctl.\n");
    let adopt = adopting(&node);
    assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
    assert!(adopt(&["left"]).0 && adopt(&["clear"]).0 && !adopt(&["left"]).0);
    assert!(scripts.iter().all(|name| !node.path(name).exists()) && node.path("etc/keepalived/keepalived.conf").exists());
}

/// Passwords stay in use after an adoption, and everybody may read what was left of the files that had them.
#[test]
fn no_password_stays_readable_beside_the_new_files() {
    let node = Node::new();
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    let adopt = adopting(&node);
    let (boot, resource) = (node.path("etc/rc.local"), node.path("etc/drbd.d/r0.res"));
    let lines = "mfsmount -H m -o mfspassword=old-secret,ro /data\nmfsmount /other -o mfspassword=other\n";
    write(&boot, lines);
    fs::set_permissions(&boot, fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(adopt(&["boot", "/data"]), (true, String::new()));
    assert_eq!(fs::metadata(&boot).unwrap().permissions().mode() & 0o777, 0o750);
    write(&resource, "resource mfs {\n  net { shared-secret \"old\"; }\n");
    fs::set_permissions(&resource, fs::Permissions::from_mode(0o644)).unwrap();
    assert_eq!(adopt(&["single", "mfs"]), (true, String::new()));
    let aside = fs::metadata(node.path("etc/drbd.d/r0.res.before-mfsctl")).unwrap();
    assert_eq!(aside.permissions().mode() & 0o777, 0o640);
    node.program("sed", "#!/bin/sh\nexit 4\n");
    assert!(!adopt(&["boot", "/data"]).0, "the file cannot be changed");
}

/// A comment in place of a line would leave an `if` empty, and what stands behind the mount would not be started.
#[test]
fn what_follows_a_mount_at_boot_still_waits_for_it_and_starts() {
    let node = Node::new();
    node.program("systemctl", "#!/bin/sh\necho \"$*\" >>\"$STATE/calls\"\n");
    node.program("mfsmount", "#!/bin/sh\necho \"mfsmount $*\" >>\"$STATE/calls\"\n");
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    let (adopt, boot) = (adopting(&node), node.path("etc/rc.local"));
    for (lines, calls) in [
        ("if :; then\n\tmfsmount /data -H m\nfi\nsystemctl start web\n", "start /data\nstart web\n"),
        ("case a in\na) mfsmount /data/ -H m ;;\nesac\n", "start /data\n"),
        ("mfsmount -H m /data >/dev/null 2>&1 && systemctl start web\n", "start /data\nstart web\n"),
        ("(sleep 1; mfsmount -H m /data)\nmfsmount /data2 -H m # not /data\n", "start /data\nmfsmount /data2 -H m\n"),
        ("mfsmount -o 'mfspassword=a,ro' \\\n  /data\nsystemctl start web\n", "start /data\nstart web\n"),
        ("mfsmount /b -H m; mfsmount \"/data\" -o \"mfspassword=a\"\n", "mfsmount /b -H m\nstart /data\n"),
        ("# mfsmount /data \\\nsystemctl start web\n", "start web\n"),
    ] {
        write(&boot, lines);
        for _ in 0..2 {
            assert_eq!(adopt(&["boot", "/data"]), (true, String::new()));
        }
        fs::write(node.path("calls"), "").unwrap();
        let ran = node.command("sh").arg("-e").arg(&boot).output().unwrap();
        let text = fs::read_to_string(&boot).unwrap();
        assert!(ran.status.success(), "{text}{}", String::from_utf8_lossy(&ran.stderr));
        assert_eq!(fs::read_to_string(node.path("calls")).unwrap(), calls, "{text}");
    }
}

/// What keepalived calls as BACKUP need not be a script: a program of the system cannot be replaced for a moment.
#[test]
fn a_program_of_the_system_is_held_back_too() {
    let node = Node::new();
    let root = node.root.path().display().to_string();
    // keepalived begins as BACKUP.
    let begins = r#"sh -c "$(sed -n 's/.*notify_backup "\([^"]*\)".*/\1/p' "$STATE/etc/keepalived/keepalived.conf")""#;
    let words = format!("'is-active keepalived') echo active ;; 'start keepalived') {begins} ;;");
    node.program("systemctl", &format!("#!/bin/sh\ncase $* in {words} esac\n"));
    node.program("drbdadm", "#!/bin/sh\n");
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.program("pidof", "#!/bin/sh\n[ \"$1\" = mfsmaster ]\n");
    node.program("ip", "#!/bin/sh\necho '2: eth0    inet 172.16.0.47/32 scope global eth0'\n");
    let (conf, demoted) = (node.path("etc/keepalived/keepalived.conf"), node.path("demoted"));
    write(&conf, &format!("vrrp_instance mfs {{\n    notify_backup \"/usr/bin/touch {}\" # old\n}}\n", demoted.display()));
    let adopt = adopting(&node);
    assert!(adopt(&["keep", "active", &format!("{root}/etc/keepalived")]).0);
    let mount = format!("{root}/mount");
    assert_eq!(adopt(&["undo", "mfs", &mount, &mount, "172.16.0.47"]), (true, String::new()));
    assert!(!demoted.exists(), "the serving mfsmaster was stopped");
    let script = node.path("etc/keepalived/keepalived-notify-2.sh");
    assert!(fs::read_to_string(conf).unwrap().contains(&format!("notify_backup \"/bin/sh {}\" # old\n", script.display())));
    assert!(Command::new("sh").arg(script).status().unwrap().success() && demoted.exists(), "from now on it does what it did");
}

/// A chunkserver that is not configured by mfsctl yet is made to try every second, and the rest of its file stays as people wrote it, also
/// after a power cut: all chunkservers are changed at the same time.
#[test]
fn a_chunkserver_tries_every_second_until_that_is_undone() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("mfschunkserver.cfg");
    // No process of this machine is signalled.
    let adopt = |word: &str| {
        let script = behind_replace("mfs-adopt.sh").replace("$(pidof mfschunkserver)", "");
        let script = format!("dd() {{ cp \"${{2#of=}}\" \"${{2#of=}}.disk\"; }}\n{script}");
        let ran = Command::new("sh").args(["-c", &script, "mfsctl", word]).arg(&path).output().unwrap();
        assert!(ran.status.success() && ran.stderr.is_empty(), "{}", String::from_utf8_lossy(&ran.stderr));
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(fs::read_to_string(path.with_extension("cfg.disk")).unwrap(), text);
        text
    };
    let tries = |text: &str| {
        let lines = text.lines().filter_map(|line| line.trim().strip_prefix("MASTER_RECONNECTION_DELAY"));
        lines.map(|rest| rest.trim_matches([' ', '=']).to_owned()).collect::<Vec<_>>()
    };
    let rest = "# MASTER_RECONNECTION_DELAY = 5\nAUTH_CODE = a/b&c\n";
    for before in [rest.to_owned(), format!("  MASTER_RECONNECTION_DELAY=7\n{rest}"), format!("{rest}MASTER_RECONNECTION_DELAY = 5\r\n")] {
        fs::write(&path, &before).unwrap();
        for _ in 0..2 {
            let text = adopt("retry");
            assert_eq!(tries(&text), ["1"], "{text}");
            assert!(text.contains(rest));
        }
        for _ in 0..2 {
            assert_eq!(adopt("retry_undo"), before);
        }
    }
}

/// The first time without the trash, whoever may see it; in the end the file is as it was.
#[test]
fn an_old_master_reads_changed_exports_twice() {
    let node = Node::new();
    node.program("grep", "#!/bin/sh\nexec /bin/grep \"$@\"\n");
    node.program("reloads", "#!/bin/sh\n{ cat \"$STATE/mfsexports.cfg\"; echo; } >>\"$STATE/read\"\nexit \"$ENDS\"\n");
    let (exports, all) = (node.path("mfsexports.cfg"), "# ours\n*\t/\trw,alldirs\n*\t.\trw\n10.0.0.1\t/a.b\tro\n");
    fs::write(&exports, all).unwrap();
    let script = behind_replace("mfs-reload-exports.sh");
    let script = format!("dd() {{ cp \"${{2#of=}}\" \"$STATE/disk\"; }}\n{script}");
    let reload = |ends: &str| {
        let _ = fs::remove_file(node.path("read"));
        let mut command = node.command("sh");
        command.args(["-c", &script, "mfsctl"]).arg(&exports).arg("reloads").env("ENDS", ends);
        let done = command.status().unwrap().success();
        assert_eq!(fs::read_to_string(&exports).unwrap(), all);
        assert_eq!(fs::read_to_string(node.path("disk")).unwrap(), all, "a power cut would empty it");
        (done, fs::read_to_string(node.path("read")).unwrap())
    };
    let first = all.replace("*\t.\trw\n", "");
    assert_eq!(reload("0"), (true, format!("{first}{all}\n")));
    assert_eq!(reload("1"), (false, first));
}

/// A master before 3.0.112 hangs up on new clients when it has just started. What else it says is final.
#[test]
fn tenants_wait_until_a_new_master_takes_clients() {
    let node = Node::new();
    node.program("grep", "#!/bin/sh\ncase $* in *'error receiving'*) exec /bin/grep \"$@\" ;; esac\n[ -e \"$STATE/mounted\" ]\n");
    node.program("umount", "#!/bin/sh\nrm \"$STATE/mounted\"\n");
    let mfsmount =
        "#!/bin/sh\necho >>\"$STATE/tries\"\n[ ! -e \"$STATE/says\" ] || { cat \"$STATE/says\" >&2; rm \"$STATE/says\"; exit 1; }\n";
    node.program("mfsmount", &format!("{mfsmount}: >\"$STATE/mounted\"\n"));
    let private = node.path("private").display().to_string();
    let script = fs::read_to_string("playbooks/files/mfs-tenants.sh").unwrap().replace("/run/mfsctl-admin", &private);
    let make = |says: &str| {
        fs::write(node.path("says"), says).unwrap();
        fs::write(node.path("tries"), "").unwrap();
        let output = node.command("sh").args(["-c", &script, "mfsctl", "mfsmaster", "9421"]).stdin(Stdio::null()).output().unwrap();
        assert!(!node.path("private").exists());
        (output.status.success(), fs::read(node.path("tries")).unwrap().len(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(make("error receiving data from mfsmaster: Success\n"), (true, 2, String::new()));
    let refused = "mfsmaster register error: Access denied\n";
    assert_eq!(make(refused), (false, 1, refused.to_owned()));
}

/// Programs may work in it, and not as root.
#[test]
fn a_folder_that_was_there_before_its_tenant_keeps_its_permissions() {
    let node = Node::new();
    node.program("grep", "#!/bin/sh\n[ -e \"$STATE/mounted\" ]\n");
    node.program("umount", "#!/bin/sh\nrm \"$STATE/mounted\"\n");
    node.program("mfsmount", "#!/bin/sh\n: >\"$STATE/mounted\"\n");
    let script = fs::read_to_string("playbooks/files/mfs-tenants.sh").unwrap();
    let script = script.replace("/run/mfsctl-admin", &node.path("private").display().to_string());
    let folder = |name: &str| node.path("private/mnt").join(name);
    for name in ["old", "given"] {
        fs::create_dir_all(folder(name)).unwrap();
        fs::set_permissions(folder(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let tenants = [["/old", ""], ["/given", "0750"], ["/a/new", ""]].map(|[folder, mode]| [folder, mode, "", "", "", ""]);
    let mut command = node.command("sh");
    command.args(["-c", &script, "mfsctl", "mfsmaster", "9421"]).args(tenants.concat()).stdin(Stdio::null());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mode = |name: &str| fs::metadata(folder(name)).unwrap().permissions().mode() & 0o7777;
    assert_eq!(["old", "given", "a/new"].map(mode), [0o755, 0o750, 0o770]);
}

#[test]
fn a_storage_class_that_this_version_does_not_make_is_named() {
    let node = Node::new();
    node.program("grep", "#!/bin/sh\n[ -e \"$STATE/mounted\" ]\n");
    node.program("umount", "#!/bin/sh\nrm \"$STATE/mounted\"\n");
    node.program("mfsmount", "#!/bin/sh\n: >\"$STATE/mounted\"\n");
    node.program("mfssetsclass", "#!/bin/sh\necho \"$2: No such class\"\nexit 1\n");
    node.program("mfsgetsclass", "#!/bin/sh\necho \"$1: 2\"\n");
    let private = node.path("private").display().to_string();
    let script = fs::read_to_string("playbooks/files/mfs-tenants.sh").unwrap().replace("/run/mfsctl-admin", &private);
    // This machine may have the tools of MooseFS 4.
    let script = script.replace("mfscreatesclass", "mfscreatesclass-of-4");
    let tenant = ["mfsctl", "mfsmaster", "9421", "/x", "0770", "", "class 2CP", "", ""];
    let output = node.command("sh").args(["-c", &script]).args(tenant).stdin(Stdio::null()).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("2CP: ") && said.contains("No such class"), "{said}");
    assert!(said.contains("set a goal") && !said.contains("admin"), "{said}");
}
