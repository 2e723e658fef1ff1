//! Tests machines that return to an earlier state: a standby that is restored from a snapshot, a
//! witness that forgets its vote, and a standby with an outdated list of witnesses.
//!
//! Each scenario needs only a healthy cluster, and checks what the clients and the disks show
//! before it checks any message.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::failover::disk_snapshot::{DATA_DISK, DiskSnapshot, SYSTEM_DISK};
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;
use crate::monitoring::remedies::{DRBD_CONNECTED_AND_IN_SYNC, apply_remedy};
use crate::recovery::restore::{list_restore_sources, restore_chosen_source};

/// The client that writes. It is also the witness that only the active master reaches in a
/// partition.
const WRITER: &str = "c1";
/// The client that reads. It is also the witness that only the standby reaches in a partition.
const READER: &str = "cl";
/// The witness that both masters reach when it forgets its vote.
const SHARED_WITNESS: &str = "cs";
/// The inventory's list of witnesses.
const ALL_WITNESSES: &str = "witnesses: [c1, cs, cl]";
/// A list whose majority has no witness in common with the majority that the active master reaches
/// in a partition.
const ONE_WITNESS: &str = "witnesses: [cl]";
const VOTE_FILE: &str = "/var/lib/mfs-witness/mfs";
/// How long the client writes after a snapshot. Each master saves at least one checkpoint in this
/// time.
const SNAPSHOT_AGE_SECS: u64 = 50;
/// Half the size of the metadata volume. Only a full resync writes more.
const FULL_RESYNC_THRESHOLD_KIB: u64 = 256 * 1024;
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 300;

pub const SETUP: &[LabScenario] = &[("a_cluster_with_three_witnesses_serves", |w| {
    w.start_cluster();
    MasterPair::observe(w).wait_until_settled(w);
    w.wait_until_healthy(TIMEOUT_SECS);
})];

/// The cases that need no operator.
pub const SCENARIOS: &[LabScenario] = &[
    ("standby_restored_from_a_snapshot_is_resynchronised", |w| {
        let pair = MasterPair::observe(w);
        roll_back_standby_and_assert_repair(w, &pair, &[SYSTEM_DISK, DATA_DISK]);
        w.mfsctl(&["failover", "--yes"], TIMEOUT_SECS).assert_exit(0);
        assert_eq!(active_master(w), pair.standby, "the restored master does not serve");
        assert_acknowledged_files_exist(w);
        w.wait_until_healthy(TIMEOUT_SECS);
    }),
    ("standby_with_only_its_drbd_disk_restored_is_resynchronised", |w| {
        roll_back_standby_and_assert_repair(w, &MasterPair::observe(w), &[DATA_DISK]);
    }),
    ("snapshot_from_just_before_a_shutdown_is_resynchronised", |w| {
        let pair = MasterPair::observe(w);
        let snapshot = snapshot_between_checkpoints(w, &pair.standby);
        w.power_off(&[&pair.standby]);

        snapshot.restore(w);

        pair.wait_until_settled(w);
        assert_recovered_to_snapshot(w);
        assert!(
            agent_journal(w, &pair.standby)
                .contains("the system disk of this node was rolled back")
        );
    }),
    ("difference_that_no_checkpoint_reveals_is_repaired_after_a_crash", |w| {
        let pair = MasterPair::observe(w);
        write_files(w, 0);
        // A revert would leave it to chance whether the peer's checkpoint reveals it first.
        w.sh(
            &pair.standby,
            "dd if=/dev/urandom of=$(drbdadm sh-ll-dev mfs) bs=4096 seek=25000 count=1 \
             oflag=direct conv=fsync",
        );

        w.lab().cut_power(&pair.standby).unwrap();
        w.lab().boot(&pair.standby).unwrap();

        w.wait_until(
            &pair.standby,
            "journalctl -b -t mfs-ha | grep 'the rolled-back disk was discarded'",
            TIMEOUT_SECS,
        );
        pair.wait_until_settled(w);
        assert_recovered_to_snapshot(w);
        assert!(agent_journal(w, &pair.standby).contains("at least 4 KiB differ"));
    }),
    ("power_cut_and_reboot_of_the_standby_need_no_full_resync", |w| {
        let pair = MasterPair::observe(w);
        write_files(w, 3);
        w.lab().cut_power(&pair.standby).unwrap();
        write_files(w, 0);
        w.lab().boot(&pair.standby).unwrap();
        assert_no_full_resync(w, &pair);
        w.lab().reboot(&pair.standby).unwrap();
        assert_no_full_resync(w, &pair);
        w.wait_until_healthy(TIMEOUT_SECS);
    }),
    ("witness_that_forgets_its_vote_gives_the_standby_no_majority", |w| {
        let pair = MasterPair::observe(w);
        w.wait_until(
            SHARED_WITNESS,
            &format!("test -d /var/lib/mfs-witness && ! grep -qs '^m[12] ' {VOTE_FILE}"),
            120,
        );
        run_with_witness_stopped(
            w,
            "rm -rf /root/witness-backup && cp -a /var/lib/mfs-witness /root/witness-backup",
        );

        let partition = Partition::begin(w, &pair);
        // The standby reaches the shared witness only now, so that it cannot win the race for the
        // votes.
        w.lab().reconnect(Some(SHARED_WITNESS)).unwrap();
        assert_witness_recovers(w, &partition, "rm -r /var/lib/mfs-witness");
        assert_witness_recovers(
            w,
            &partition,
            "rm -r /var/lib/mfs-witness && cp -a /root/witness-backup /var/lib/mfs-witness",
        );

        partition.heal(w);
        w.wait_until_healthy(TIMEOUT_SECS);
        assert_acknowledged_files_exist(w);
    }),
    ("standby_with_an_outdated_witness_list_does_not_take_over", |w| {
        let pair = MasterPair::observe(w);
        change_witnesses(w, &pair, ALL_WITNESSES, ONE_WITNESS);
        w.sh(&pair.standby, "cp -p /etc/mfs-ha.conf /root/mfs-ha.conf.old");
        change_witnesses(w, &pair, ONE_WITNESS, ALL_WITNESSES);
        assert_eq!(
            w.sh(&pair.active, "mfs-ha votes").matches(": nobody").count(),
            3,
            "provision waits until the new witnesses vote"
        );

        w.wait_until_healthy(TIMEOUT_SECS);
        w.sh(
            &pair.standby,
            "cp -p /root/mfs-ha.conf.old /etc/mfs-ha.conf && systemctl restart mfs-ha",
        );

        // This succeeds once the HA agent accepts commands again.
        w.wait_until(&pair.standby, "mfs-ha clear-fault", 60);
        let partition = Partition::begin(w, &pair);
        partition.assert_only_active_master_serves(w, 35);

        let report = w.sh(&pair.standby, "mfs-ha report");
        assert!(report.lines().any(|line| line == "witness_list_outdated=yes"), "{report}");
        partition.heal(w);
        apply_remedy(w, "witness-list-outdated");
        w.wait_until_healthy(TIMEOUT_SECS);
        assert_acknowledged_files_exist(w);
    }),
    ("masters_that_cannot_exchange_checkpoints_are_reported", |w| {
        let pair = MasterPair::observe(w);
        // The lab's kernel has no packet filter. No machine has this address.
        w.sh(
            &pair.standby,
            "sed -i 's/^PEER_ADDRESS=.*/PEER_ADDRESS=172.16.23.99/' /etc/mfs-ha.conf && systemctl \
             restart mfs-ha",
        );
        w.wait_until(
            &pair.standby,
            "mfs-ha report | grep -qx checkpoint_failure=peer-silent",
            TIMEOUT_SECS,
        );
        apply_remedy(w, "checkpoints-failing");
        w.wait_until_healthy(TIMEOUT_SECS);
    }),
];

/// The cases in which the newest data are gone, so that an operator has to decide.
pub const OPERATOR_SCENARIOS: &[LabScenario] = &[
    ("operator_keeps_one_disk_after_both_drbd_disks_were_restored", |w| {
        let pair = MasterPair::observe(w);
        write_files(w, 3);
        let kept = DiskSnapshot::take(w, &pair.active, &[DATA_DISK]);

        // The other snapshot has changes that the kept one lacks, so it must not be overwritten
        // automatically.
        write_files_to_be_lost(w, 3);
        w.sh(&pair.active, "sync");

        let snapshots = [kept, DiskSnapshot::take(w, &pair.standby, &[DATA_DISK])];
        write_files_to_be_lost(w, SNAPSHOT_AGE_SECS);
        DiskSnapshot::restore_together(w, &snapshots);
        for master in [&pair.active, &pair.standby] {
            w.wait_until(master, "test -e /var/lib/mfs-ha/rolled-back", 120);
        }

        thread::sleep(Duration::from_secs(15));
        for master in [&pair.active, &pair.standby] {
            w.sh(
                master,
                "test -e /var/lib/mfs-ha/rolled-back && ! drbd | grep ' ro:[A-Z]' && ! pgrep -x \
                 mfsmaster",
            );
        }

        w.sh(&pair.active, "mfs-ha rollback keep I-ACCEPT-THE-LOSS");
        w.wait_until(&pair.active, "mfs-ha await serving 5", TIMEOUT_SECS);
        apply_remedy(w, "master-rolled-back");
        pair.wait_until_settled(w);
        assert_recovered_to_snapshot(w);
    }),
    ("changes_after_the_snapshots_of_both_disks_come_back_from_a_metalogger", |w| {
        let pair = MasterPair::observe(w);
        w.wait_until(&pair.standby, "systemctl is-active -q moosefs-metalogger", 60);
        // The standby's snapshot is the older one, so that it is overwritten automatically.
        let snapshots =
            [&pair.standby, &pair.active].map(|master| DiskSnapshot::take(w, master, &[DATA_DISK]));
        write_files(w, SNAPSHOT_AGE_SECS);

        // A metalogger learns of a change slightly after the client.
        w.sh(&pair.standby, "sleep 3 && sync");
        DiskSnapshot::restore_together(w, &snapshots);
        for master in [&pair.active, &pair.standby] {
            w.wait_until(master, "test -e /var/lib/mfs-ha/rolled-back", 120);
        }

        // The manual procedure, which keeps the volume.
        w.mfsctl(&["exec", "masters", "--", "mfs-ha", "hold", "3600", "restore-meta"], 120)
            .assert_exit(0);
        w.sh(&pair.active, "mfs-ha rollback keep I-ACCEPT-THE-LOSS");
        w.wait_until(&pair.active, "drbd | grep ds:UpToDate/Outdated", 60);
        restore_chosen_source(w, &list_restore_sources(w), &[]);
        pair.wait_until_settled(w);
        assert_recovered_to_snapshot(w);
    }),
    ("forced_failover_replaces_the_only_current_master_after_its_rollback", |w| {
        let pair = MasterPair::observe(w);
        write_files(w, 3);
        let snapshot = DiskSnapshot::take(w, &pair.active, &[SYSTEM_DISK, DATA_DISK]);
        w.lab().cut_power(&pair.standby).unwrap();
        roll_back_lone_active_master(w, &pair, snapshot);

        // The command must also work while the standby attempts a promotion that the witnesses
        // refuse.
        w.wait_until(&pair.standby, "mfs-ha clear-fault && test -e /run/mfs-ha/busy", 60);
        w.mfsctl(
            &["failover", "--force", "--to", &pair.standby, "--dead", &pair.active],
            TIMEOUT_SECS,
        )
        .assert_exit(0);
        pair.wait_until_settled(w);
        assert_eq!(active_master(w), pair.standby);
        assert_recovered_to_snapshot(w);
    }),
    ("operator_discards_a_rolled_back_disk_that_is_not_provably_older", |w| {
        let pair = MasterPair::observe(w);
        write_files(w, 3);
        w.lab().cut_power(&pair.standby).unwrap();

        // The snapshot has changes that the standby lacks, so it must not be overwritten
        // automatically.
        write_files_to_be_lost(w, 3);
        w.sh(&pair.active, "sync");

        let snapshot = DiskSnapshot::take(w, &pair.active, &[SYSTEM_DISK, DATA_DISK]);
        roll_back_lone_active_master(w, &pair, snapshot);
        w.mfsctl(
            &["failover", "--force", "--to", &pair.standby, "--dead", &pair.active],
            TIMEOUT_SECS,
        )
        .assert_exit(0);
        w.sh(&pair.active, "mfs-ha rollback discard I-ACCEPT-THE-LOSS");
        pair.wait_until_settled(w);
        assert_eq!(active_master(w), pair.standby);
        assert_recovered_to_snapshot(w);
    }),
    ("kept_disk_replaces_that_of_a_peer_that_was_not_rolled_back", |w| {
        let pair = MasterPair::observe(w);
        w.lab().cut_power(&pair.standby).unwrap();
        write_files(w, 3);
        roll_back_lone_active_master(w, &pair, DiskSnapshot::take(w, &pair.active, &[DATA_DISK]));
        w.sh(&pair.active, "mfs-ha rollback keep I-ACCEPT-THE-LOSS");
        w.wait_until(&pair.active, "mfs-ha await serving 5", 120);

        let journal = agent_journal(w, &pair.active);
        assert!(
            !journal.contains("StandAlone, UpToDate/DUnknown"),
            "the kept disk was promotable only while reconnecting:\n{journal}"
        );

        w.wait_until(&pair.standby, "drbd | grep cs:StandAlone", 60);
        w.mfsctl(&["status", "--format", "json"], 120)
            .assert_output(&["drbd-unrelated", "mfsctl split-brain resolve --keep"]);
        w.mfsctl(
            &[
                "split-brain",
                "resolve",
                "--keep",
                &pair.active,
                "--discard",
                &pair.standby,
                "--yes",
            ],
            600,
        )
        .assert_exit(0);
        pair.wait_until_settled(w);
        assert_recovered_to_snapshot(w);
    }),
];

/// The names of the masters, by their roles at the start of a scenario.
struct MasterPair {
    active: String,
    standby: String,
}

impl MasterPair {
    /// Waits until a master serves, and returns the roles.
    fn observe(w: &LabWorld) -> Self {
        let active = active_master(w);
        let standby = if active == "m1" { "m2" } else { "m1" }.to_owned();
        Self { active, standby }
    }

    /// Waits until DRBD is in sync and neither master holds the votes.
    #[track_caller]
    fn wait_until_settled(&self, w: &LabWorld) {
        for master in [&self.standby, &self.active] {
            w.wait_until(
                master,
                &format!("{DRBD_CONNECTED_AND_IN_SYNC} && mfs-ha status | grep -qx holding=no"),
                TIMEOUT_SECS,
            );
        }
    }
}

/// A network partition between the masters, in which the active master holds the votes.
struct Partition<'a> {
    pair: &'a MasterPair,
    /// The process id of mfsmaster before the partition.
    master_pid: String,
}

impl<'a> Partition<'a> {
    /// Cuts the masters apart, and waits until the active one holds the votes. It reaches
    /// [`WRITER`] and [`SHARED_WITNESS`], and the standby reaches only [`READER`].
    fn begin(w: &LabWorld, pair: &'a MasterPair) -> Self {
        let partition = Self { pair, master_pid: w.sh(&pair.active, "pgrep -xo mfsmaster") };
        // From now on, any promotion in the kernel log is a failure.
        w.sh(&pair.standby, "dmesg -C");
        w.lab().disconnect(&pair.active, &[READER]).unwrap();
        w.lab().disconnect(&pair.standby, &[&pair.active, WRITER, SHARED_WITNESS]).unwrap();
        w.wait_until(&pair.active, "mfs-ha status | grep -qx holding=yes", 60);
        partition
    }

    /// Asserts for `seconds` that the standby has never been Primary, and that the same mfsmaster
    /// acknowledges writes. The standby's back-off is ended again and again, so that it keeps
    /// trying to take over.
    #[track_caller]
    fn assert_only_active_master_serves(&self, w: &LabWorld, seconds: u64) {
        let begin = Instant::now();
        while begin.elapsed() < Duration::from_secs(seconds) {
            self.assert_standby_was_never_primary(w);
            w.sh(&self.pair.standby, "mfs-ha clear-fault");
            write_files(w, 0);
            thread::sleep(Duration::from_secs(2));
        }
        self.assert_standby_was_never_primary(w);
        assert_eq!(
            w.sh(&self.pair.active, "pgrep -xo mfsmaster"),
            self.master_pid,
            "mfsmaster was restarted"
        );
    }

    /// Asserts that the standby is Secondary, and that its kernel has logged no promotion since the
    /// partition began.
    #[track_caller]
    fn assert_standby_was_never_primary(&self, w: &LabWorld) {
        let standby = &self.pair.standby;
        let state = w.sh(standby, "drbd");
        let kernel_log = w.sh(standby, "dmesg");
        let was_promoted =
            state.contains("ro:Primary/") || kernel_log.contains("role( Secondary -> Primary )");
        assert!(
            !was_promoted,
            "{standby} became Primary beside the active master:\n{state}{kernel_log}"
        );
        assert!(state.contains("ro:Secondary/"), "{standby}: {state}");
    }

    /// Reconnects all machines, and waits until the masters are in sync with their roles unchanged.
    #[track_caller]
    fn heal(self, w: &LabWorld) {
        w.lab().reconnect(None).unwrap();
        self.pair.wait_until_settled(w);
        self.assert_standby_was_never_primary(w);
    }
}

/// Restores `disks` of the standby from a snapshot that lacks [`SNAPSHOT_AGE_SECS`] of writes.
/// Asserts that the cluster becomes healthy by itself, with equal copies of the metadata volume.
fn roll_back_standby_and_assert_repair(w: &LabWorld, pair: &MasterPair, disks: &[&str]) {
    write_files(w, 3);
    let snapshot = DiskSnapshot::take(w, &pair.standby, disks);
    write_files(w, SNAPSHOT_AGE_SECS);
    snapshot.restore(w);
    pair.wait_until_settled(w);
    assert_copies_are_equal(w);
    let journal = agent_journal(w, &pair.standby);
    assert!(journal.contains("was rolled back"), "the rollback is not reported:\n{journal}");
    w.wait_until_healthy(TIMEOUT_SECS);
}

/// Takes a snapshot of a master and writes files, so that none of its periodic checkpoints is later
/// than the snapshot.
fn snapshot_between_checkpoints(w: &LabWorld, master: &str) -> DiskSnapshot {
    let read_checkpoint = || w.sh(master, "cat /var/lib/mfs-ha/checkpoint");
    write_files(w, 0);
    w.wait_until(
        master,
        &format!("! grep -x '{}' /var/lib/mfs-ha/checkpoint", read_checkpoint().trim()),
        60,
    );
    let checkpoint = read_checkpoint();

    let snapshot = DiskSnapshot::take(w, master, &[SYSTEM_DISK, DATA_DISK]);
    write_files(w, 2);

    assert_eq!(read_checkpoint(), checkpoint, "the snapshot took too long");
    snapshot
}

/// Lets the active master acknowledge writes while the standby is off, restores it from `snapshot`,
/// and boots the standby. Asserts that neither master serves, because both lack those writes.
fn roll_back_lone_active_master(w: &LabWorld, pair: &MasterPair, snapshot: DiskSnapshot) {
    write_files_to_be_lost(w, SNAPSHOT_AGE_SECS);
    snapshot.restore(w);
    w.lab().boot(&pair.standby).unwrap();
    w.wait_until(&pair.active, "test -e /var/lib/mfs-ha/rolled-back", 120);
    w.wait_until(&pair.standby, "drbd | grep cs:WFConnection", 120);
    thread::sleep(Duration::from_secs(20));
    for master in [&pair.active, &pair.standby] {
        w.sh(master, "! dmesg | grep 'role( Secondary -> Primary )' && ! pgrep -x mfsmaster");
    }
}

/// Writes files for `seconds` that are not recorded as acknowledged, because an operator will
/// accept their loss.
fn write_files_to_be_lost(w: &LabWorld, seconds: u64) {
    w.sh(WRITER, "cp /root/acknowledged /root/acknowledged-before");
    write_files(w, seconds);
    w.sh(WRITER, "mv /root/acknowledged-before /root/acknowledged");
}

/// Asserts that both copies are equal, that the client can write, that the files from before the
/// snapshot exist, and that the cluster becomes healthy.
#[track_caller]
fn assert_recovered_to_snapshot(w: &LabWorld) {
    assert_copies_are_equal(w);
    write_files(w, 0);
    assert_acknowledged_files_exist(w);
    w.wait_until_healthy(TIMEOUT_SECS);
}

/// Compares the masters' backing disks with DRBD's online verification, and asserts that no block
/// differs.
#[track_caller]
fn assert_copies_are_equal(w: &LabWorld) {
    let pair = MasterPair::observe(w);

    // The end of one of the standby's own slices would be taken for the end of this verification.
    w.wait_until(&pair.standby, "! test -e /var/lib/mfs-ha/unverified", TIMEOUT_SECS);
    w.sh(&pair.active, "dmesg -C && drbdadm -- --start=0s verify mfs");
    w.wait_until(
        &pair.active,
        &format!("dmesg | grep -q 'Online verify *done' && {DRBD_CONNECTED_AND_IN_SYNC}"),
        TIMEOUT_SECS,
    );
    assert_eq!(
        drbd_counter_kib(w, &pair.active, "oos"),
        0,
        "the copies of the metadata volume differ by this many KiB"
    );
}

/// Waits until a standby that has just booted is in sync, and asserts that it was not taken for a
/// rolled-back one.
#[track_caller]
fn assert_no_full_resync(w: &LabWorld, pair: &MasterPair) {
    pair.wait_until_settled(w);
    let written = drbd_counter_kib(w, &pair.standby, "dw");
    assert!(written < FULL_RESYNC_THRESHOLD_KIB, "the resync wrote {written} KiB");
    let journal = agent_journal(w, &pair.standby);
    assert!(!journal.contains("rolled back"), "{journal}");
}

/// Returns DRBD's counter `dw` (written to the disk) or `oos` (out of sync).
#[track_caller]
fn drbd_counter_kib(w: &LabWorld, master: &str, name: &str) -> u64 {
    let status = w.sh(master, "grep ' dw:' /proc/drbd || drbd");
    let value = status
        .split_whitespace()
        .find_map(|word| word.strip_prefix(name)?.strip_prefix(':')?.parse().ok());
    value.unwrap_or_else(|| panic!("{master} has no counter {name}:\n{status}"))
}

/// Returns what a master's HA agent has logged since the boot.
#[track_caller]
fn agent_journal(w: &LabWorld, master: &str) -> String {
    w.sh(master, "journalctl -b -q --no-pager -o cat -t mfs-ha")
}

/// Makes the shared witness forget its vote with the shell command `forget`. Asserts that the
/// standby does not take over, and that the witness votes for the active master again within a
/// minute.
fn assert_witness_recovers(w: &LabWorld, partition: &Partition, forget: &str) {
    // The standby is refused in this time, and so learns of the vote.
    partition.assert_only_active_master_serves(w, 10);
    // The active master repeats its claim every 30 seconds. Right after that, the standby has the
    // most time to claim the vote first.
    let wait_for_claim = format!(
        "before=$(stat -c %y {VOTE_FILE}); for _ in $(seq 30); do [ \"$(stat -c %y {VOTE_FILE})\" \
         = \"$before\" ] || break; sleep 1; done"
    );
    assert_eq!(w.try_sh(SHARED_WITNESS, &wait_for_claim, 120).0, 0);

    run_with_witness_stopped(w, forget);
    let forgotten_at = Instant::now();
    partition.assert_only_active_master_serves(w, 30);
    let names_active_master = format!("head -n 1 {VOTE_FILE} | grep '^{} '", partition.pair.active);
    w.wait_until(
        SHARED_WITNESS,
        &names_active_master,
        60_u64.saturating_sub(forgotten_at.elapsed().as_secs()),
    );
}

/// Runs a shell command on the shared witness while no request can change its files.
#[track_caller]
fn run_with_witness_stopped(w: &LabWorld, command: &str) {
    let stop = "systemctl stop mfs-witness.socket && systemctl stop 'mfs-witness@*.service'";
    w.sh(SHARED_WITNESS, &format!("{stop} && {command} && systemctl start mfs-witness.socket"));
}

/// Replaces the inventory's list of witnesses and runs `provision`. Asserts that both masters then
/// use only the new list.
#[track_caller]
fn change_witnesses(w: &LabWorld, pair: &MasterPair, from: &str, to: &str) {
    pair.wait_until_settled(w);
    w.edit_inventory(from, to);
    w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
    for master in [&pair.active, &pair.standby] {
        w.sh(master, "mfs-ha report | grep -qx witnesses_change=no");
    }
}

/// Writes files for `seconds`, and at least one. Each contains its own name, which the writer
/// records once `fsync` has returned.
#[track_caller]
fn write_files(w: &LabWorld, seconds: u64) {
    let script = format!(
        "mountpoint -q /mnt/mfs && mkdir -p /mnt/mfs/files && cd /mnt/mfs/files || exit
        end=$(($(date +%s) + {seconds}))
        while :; do
            name=$(date +%s%N)
            echo $name >$name && sync $name && echo $name >>/root/acknowledged || exit
            [ $(date +%s) -lt $end ] || break
            sleep 0.5
        done"
    );
    let (code, text) = w.try_sh(WRITER, &script, seconds + 60);
    assert!(code == 0, "{WRITER} cannot write: exit {code}: {text}");
}

/// Asserts that another client can read every file whose write was acknowledged.
#[track_caller]
fn assert_acknowledged_files_exist(w: &LabWorld) {
    let names = w.sh(WRITER, "cat /root/acknowledged");
    w.drop_page_cache(READER);
    let script = "cd /mnt/mfs/files || exit
        while read -r name; do
            read -r content <$name && [ \"$content\" = $name ] || echo $name
        done";
    let (code, lost) = w.try_sh_with_input(READER, script, names.as_bytes(), TIMEOUT_SECS);
    assert_eq!((code, lost.as_str()), (0, ""), "acknowledged files are lost or damaged");
}
