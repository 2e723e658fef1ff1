//! Tests who may mount: the default exports, `mfsctl export`, and the refusal to lock anybody out.
//! See [`SCENARIOS`].

use std::fs;

use crate::LabScenario;
use crate::harness::LabWorld;

/// An address outside the inventory. The client gets it as a second one.
pub const OUTSIDER: &str = "172.16.1.99";
const VIP: &str = "172.16.1.47";
const TIMEOUT_SECS: u64 = 600;
/// Runs a command with the outsider's mounts and `/etc/fstab`.
const AS_OUTSIDER: &str = "nsenter -t $(cat /run/outsider.pid) -m";

pub const SCENARIOS: &[LabScenario] = &[
    ("an_outside_machine_cannot_mount_and_no_mount_has_admin", |w| {
        create_outsider(w);

        assert!(!can_mount(w));
        w.sh("cl", "mkdir /mnt/mfs/limited");
        w.mfsctl(&["quota", "set", "/limited", "--size", "1GiB"], 120).assert_exit(0);
        w.sh(
            "cl",
            "mfsdelquota -all /mnt/mfs/limited; mfsgetquota -n /mnt/mfs/limited | grep 1073741824",
        );
    }),
    ("it_mounts_with_the_lines_that_export_add_prints", |w| {
        mount_after_export_add(w);
    }),
    ("an_outdated_inventory_locks_nobody_out", |w| {
        let provision = ["provision", "--yes", "--accept", "narrower-exports"];
        let named = ["provision", "--yes", "--disconnect", OUTSIDER];
        let entry = format!("network: \"{OUTSIDER}\"");

        for (arguments, reason) in [(provision, "has / mounted at"), (named, "narrower-exports")] {
            w.mfsctl_with_inventory_edit(&entry, "network: 172.16.1.98", &arguments, TIMEOUT_SECS)
                .assert_exit(3)
                .assert_output(&[reason, "nothing was changed"]);
        }
        w.sh("cl", &format!("{AS_OUTSIDER} touch /mnt/outside/still"));
    }),
    ("export_remove_cuts_the_machine_off", |w| {
        w.mfsctl(&["export", "remove", OUTSIDER, "--yes"], TIMEOUT_SECS).assert_exit(0);

        w.sh("cl", &format!("! {AS_OUTSIDER} timeout -s KILL 5 sh -c 'mkdir /mnt/outside/late & wait' >/dev/null 2>&1"));
        w.sh("cl", &format!("! timeout 3 perl -MIO::Socket::INET -e 'IO::Socket::INET->new(PeerAddr => \"{VIP}:9421\", LocalAddr => \"{OUTSIDER}\") or die'"));
        remove_outsider(w);

        w.sh(
            "cl",
            "! test -e /mnt/mfs/late && rm -r /mnt/mfs/hello /mnt/mfs/still /mnt/mfs/limited",
        );
        assert!(!fs::read_to_string(w.inventory_path()).unwrap().contains(OUTSIDER));
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
    ("the_file_commands_work_after_a_rotation_of_the_secrets", |w| {
        w.mfsctl(&["rotate-secrets", "drbd", "--yes"], TIMEOUT_SECS).assert_exit(0);

        w.mfsctl(&["trash", "list"], 120).assert_exit(0);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
];

/// Admits the outsider, mounts with the lines that `export add` prints, and writes a file.
pub fn mount_after_export_add(w: &LabWorld) {
    let add = ["export", "add", OUTSIDER, "--mount", "/mnt/outside", "--yes"];
    let run = w.mfsctl(&add, TIMEOUT_SECS).assert_exit(0);
    let file = w.inventory_path().with_file_name(format!("secrets/export-{OUTSIDER}"));
    let password = fs::read_to_string(file).unwrap();
    assert!(!run.stdout.contains(password.trim()) && !run.stderr.contains(password.trim()));
    assert!(!can_mount(w), "without the password");

    let script = &run.stdout[run.stdout.find("(\n").unwrap()..];
    let bound = script.replace("mfsmaster=", &format!("mfsbind={OUTSIDER},mfsmaster="));
    let command = format!(
        "{AS_OUTSIDER} setsid -w bash -s >/root/outsider.log 2>&1 || cat /root/outsider.log"
    );
    let input = format!("{bound}{password}");
    assert_eq!(w.try_sh_with_input("cl", &command, input.as_bytes(), 120), (0, String::new()));

    w.sh("cl", &format!("{AS_OUTSIDER} dd if=/etc/hostname of=/mnt/outside/hello conv=fsync"));
    w.sh("cl", "cmp /etc/hostname /mnt/mfs/hello");
    w.mfsctl(&["export", "list"], 120)
        .assert_exit(0)
        .assert_output(&[&format!("{OUTSIDER}: /mnt/outside"), "cl: /mnt/mfs"]);

    w.mfsctl(&add, TIMEOUT_SECS).assert_exit(0).assert_output(&["nothing to do"]);
    w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
}

/// Gives the client the address [`OUTSIDER`], and a mount namespace that mfsctl does not see.
pub fn create_outsider(w: &LabWorld) {
    w.sh(
        "cl",
        &format!(
            "ip address add {OUTSIDER}/32 dev lo && mkdir -p /mnt/outside
             setsid -f unshare -m sh -c 'cp /etc/fstab /run/fstab && mount --bind /run/fstab \
             /etc/fstab && umount -l /mnt/mfs && echo $$ >/run/outsider.pid && exec sleep 7200' \
             >/dev/null 2>&1 </dev/null"
        ),
    );
    w.wait_until("cl", "test -s /run/outsider.pid", 30);
}

/// Ends the outsider's mount and namespace.
pub fn remove_outsider(w: &LabWorld) {
    w.sh(
        "cl",
        &format!(
            "{AS_OUTSIDER} umount -f -l -c /mnt/outside; pkill -KILL -f '[m]fsmount.*/mnt/outside[ ,)]'
             kill $(cat /run/outsider.pid) && rm /run/outsider.pid && ip address del {OUTSIDER}/32 dev lo"
        ),
    );
}

/// Mounts the whole file system as the outsider, and returns whether that succeeds.
pub fn can_mount(w: &LabWorld) -> bool {
    let mount = format!("mfsmount /mnt/outside -H {VIP} -B {OUTSIDER}");
    w.try_sh("cl", &format!("{AS_OUTSIDER} setsid -w timeout 15 {mount} >/dev/null 2>&1"), 60).0
        == 0
}

/// Starts a process of the outsider that writes until [`finish_writing`].
pub fn start_writing(w: &LabWorld) {
    let write = "dd if=/etc/hostname of=/mnt/outside/outside-$((n += 1)) conv=fsync status=none";
    let script = format!("until [ -e /run/stop ]; do {write}; sleep 1; done; echo $n >/run/count");
    w.sh("cl", &format!("{AS_OUTSIDER} setsid -f sh -c '{script}' >/run/errors 2>&1 </dev/null"));
}

/// Stops that process, and asserts that it has had no error, and that all its files are complete.
pub fn finish_writing(w: &LabWorld) {
    w.sh("cl", "touch /run/stop");
    w.wait_until("cl", "test -s /run/count", 60);

    assert_eq!(w.sh("cl", "cat /run/errors"), "");
    w.sh(
        "cl",
        "for n in $(seq $(cat /run/count)); do cmp /etc/hostname /mnt/mfs/outside-$n || exit; done",
    );
}
