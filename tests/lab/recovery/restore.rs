//! Tests `restore-meta` by damaging or destroying the metadata of a real cluster while a client
//! keeps writing. The helpers here are shared with other groups.

pub mod damage;
mod interruptions;
pub mod lost_disk;
pub mod manual;
pub mod one_command;
pub mod rebuilt;
pub mod sources;

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::LabScenario;
use crate::chaos::client::{self, RecorderReport, RecorderRun};
use crate::harness::{LabWorld, MfsctlRun};
use crate::monitoring::doctor::active_master;

const RESTORE: &[&str] = &["restore-meta", "--yes"];
const METADATA_DIR: &str = "/data/drbd/mfs";
const METALOGGER_DIR: &str = "/var/lib/mfs";
/// The time that a restore may take on a busy host.
pub const RESTORE_TIMEOUT_SECS: u64 = 1200;

/// The backup test that takes only seconds. It needs a provisioned cluster.
pub const QUICK_BACKUP_SCENARIOS: &[LabScenario] =
    &[("a_backup_with_a_flipped_byte_is_refused_before_anything_is_copied", |w| {
        write_files(w, "kept");
        let path = create_backup(w);
        let log = find_changelog(&path);
        let whole = std::fs::read(&log).unwrap();
        let mut flipped = whole.clone();
        let middle = flipped.len() / 2;
        flipped[middle] ^= 1;
        std::fs::write(&log, flipped).unwrap();
        let words = ["has changed since", "do not restore from it"];
        w.mfsctl(&["backup-meta", "--verify", path.to_str().unwrap()], RESTORE_TIMEOUT_SECS)
            .assert_exit(3)
            .assert_output(&words);
        std::fs::write(&log, whole).unwrap();
    })];

/// The most significant restore test, which several groups share. It needs a provisioned cluster.
pub const CORE_RESTORE_SCENARIOS: &[LabScenario] =
    &[("the_metadata_of_both_masters_is_destroyed_and_comes_back_from_a_metalogger", |w| {
        write_files(w, "told");
        let active = crash_service_under_hold(w);
        run_on_mounted_volume(w, &active, &format!("rm -rf {METADATA_DIR}"));
        let done = restore_chosen_source(w, &list_restore_sources(w), &[]);
        println!("  restored in {:.1} s", done.elapsed.as_secs_f64());
        verify_files(w, "told");
    })];

/// Starts a cluster, and writes the set of files `a`.
pub const SETUP: &[LabScenario] = &[("a_cluster_with_checksummed_files", |w| {
    w.start_cluster();
    write_files(w, "a");
})];

pub const REHEARSAL_SCENARIOS: &[LabScenario] = &[
    ("a_healthy_cluster_needs_no_restore", |w| {
        w.mfsctl(&["restore-meta", "--list"], 300).assert_exit(0).assert_output(&[
            "volume on",
            "metalogger of m1",
            "Lost: nothing",
        ]);
        w.mfsctl(RESTORE, 300).assert_exit(0).assert_output(&["nothing to do: mfsmaster serves"]);
    }),
    ("rehearsal_matches_the_live_master_without_disturbing_clients", |w| {
        let client = start_recorder(w, "rehearsed");
        // First measure the client without a rehearsal, as a baseline for this host.
        let quiet = now_ms();
        std::thread::sleep(Duration::from_secs(40));

        let begun = now_ms();
        // The active master has too little memory for a second mfsmaster here.
        let standby = peer_of(&active_master(w));
        for (on, from) in [(&["--on", standby][..], None), (&[], None), (&[], Some("m1"))] {
            let from_words = from.map_or_else(Vec::new, |node| vec!["--from", node]);
            let args =
                [&["restore-meta", "--rehearse", "--format", "json"], on, &from_words].concat();
            let rehearsal = w.mfsctl(&args, 600).assert_exit(0).json();
            assert_eq!(rehearsal["on"], standby, "{rehearsal:#}");
            match from {
                // A metalogger's copy may be a second behind.
                Some(node) => assert_eq!(rehearsal["choice"]["from"], node, "{rehearsal:#}"),
                None => assert_eq!(rehearsal["as_live"], true, "{rehearsal:#}"),
            }
            let figures = ["version", "live_before", "live_after", "copy_seconds", "build_seconds"]
                .map(|key| format!("{key} {}", rehearsal[key]));
            println!("  {}", figures.join(", "));
        }

        let ended = now_ms();
        let report = client.finish();
        let before = report.longest_span_secs("long", quiet, begun);
        let during = report.longest_span_secs("long", begun, ended);
        println!(
            "  the longest client operation: {before:.1} s in {} s before, {during:.1} s in {} s \
             of rehearsals",
            (begun - quiet) / 1000,
            (ended - begun) / 1000
        );
        assert_eq!((report.lost_count(), report.text("errors")), (0, ""), "{report:?}");

        // The client must not stall. Moving or killing the master would stall it for at least 5 s.
        assert!(during <= 4.0 + before, "{report:?}");
        for node in ["m1", "m2"] {
            w.sh(node, "[ -z \"$(ls /var/lib/mfsctl-restore 2>/dev/null)\" ]");
        }

        w.mfsctl(&["restore-meta", "--rehearse", "--on", "cs"], 300)
            .assert_exit(3)
            .assert_output(&["mfsmaster is not installed on that node"]);
        verify_files(w, "a");
    }),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("a_power_cut_loses_nothing", |w| {
        let client = start_recorder(w, "cut");
        let active = active_master(w);
        w.lab().cut_power(&active).unwrap();
        w.wait_until(peer_of(&active), "mfs-ha wait-serving 5", 300);
        assert_writes_resume(&client);
        assert_nothing_lost(&client.finish());
        w.lab().boot(&active).unwrap();
        wait_until_in_sync(w, 300);
        w.mfsctl(RESTORE, 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("torn_changelog_tail_rolls_back_plain_mfsmaster_but_not_restore", |w| {
        let client = start_recorder(w, "torn");
        let newest = format!("f=$(ls {METADATA_DIR}/changelog.*.mfs | sort -t. -k2n | head -n 1)");
        for (name, tear) in [
            ("half a line", "truncate -s -9 $f".to_owned()),
            (
                "NUL bytes",
                "n=$(stat -c %s $f) && truncate -s -9 $f && truncate -s $((n + 4096)) $f"
                    .to_owned(),
            ),
        ] {
            let active = crash_service_under_hold(w);
            run_on_mounted_volume(w, &active, &format!("{newest}; {tear}"));
            let last = last_change_id(w, &active);
            let rolled_back = version_after_plain_start(w, &active);
            println!(
                "  {name}: the last whole change is {last}, the naive start comes to version \
                 {rolled_back}"
            );
            assert!(
                rolled_back < last,
                "{name}: the naive start does not roll back: {rolled_back}, {last}"
            );
            assert_torn_without_loss(&list_restore_sources(w));

            // No loss is in doubt, so none has to be accepted.
            w.mfsctl(RESTORE, RESTORE_TIMEOUT_SECS)
                .assert_exit(0)
                .assert_output(&["done: the metadata is restored"]);
            assert!(live_metadata_version(w) > last);
            assert_writes_resume(&client);
        }
        assert_nothing_lost(&client.finish());
    }),
    ("changelog_gap_is_filled_from_the_other_metalogger", |w| {
        let client = start_recorder(w, "gap");
        let active = crash_service_under_hold(w);
        // Remove about twenty changes from the middle of the volume's newest changelog and add an
        // incomplete last line. The metalogger on the same node loses its changelogs too.
        run_on_mounted_volume(
            w,
            &active,
            &format!(
                "f=$(ls -t {METADATA_DIR}/changelog.*.mfs | head -n 1); n=$(wc -l <$f); awk -v \
                 a=$((n / 2)) 'NR < a || NR > a + 20' $f >/tmp/holed && cat /tmp/holed >$f; printf \
                 '999999: 17' >>$f"
            ),
        );
        w.sh(
            &active,
            &format!(
                "systemctl stop moosefs-metalogger; for f in {METALOGGER_DIR}/changelog_ml*.mfs; \
                 do : >$f; done"
            ),
        );
        assert_torn_without_loss(&list_restore_sources(w));

        w.mfsctl(RESTORE, RESTORE_TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["done: the metadata is restored"]);
        assert_writes_resume(&client);
        assert_nothing_lost(&client.finish());
        w.wait_until(&active, "systemctl is-active -q moosefs-metalogger", 60);
    }),
    ("restore_interrupted_at_ten_points_resumes", |w| {
        write_files(w, "d");
        let active = crash_service_under_hold(w);
        run_on_mounted_volume(w, &active, &format!("rm -rf {METADATA_DIR}"));

        // One metalogger lags behind because it has lost its newest changelog.
        w.sh(
            "m1",
            &format!(
                "systemctl stop moosefs-metalogger; rm -f {METALOGGER_DIR}/changelog_ml.0.mfs"
            ),
        );

        let listed = list_restore_sources(w);
        assert_eq!(listed["choice"]["from"], "m2", "{listed:#}");
        interruptions::interrupt_at_every_point(
            w,
            listed["choice"]["restores_to"].as_u64().unwrap(),
        );
        verify_files(w, "d");
        for node in ["m1", "m2"] {
            w.sh(
                node,
                "ls -d /var/lib/mfsctl-restore/*/metalogger && ! test -e \
                 /var/lib/mfsctl-restore/under-way && mfs-ha status | grep -qx hold=",
            );
            w.wait_until(node, "systemctl is-active -q moosefs-metalogger", 60);
        }
        wait_until_in_sync(w, 300);
    }),
    ("older_copy_is_restored_only_with_accept_loss", |w| {
        write_files(w, "e");
        w.sh("m1", "systemctl stop moosefs-metalogger");
        write_files(w, "f");
        w.mfsctl(&["restore-meta", "--from", "m1", "--yes"], 300).assert_exit(3).assert_output(&[
            "--accept-rollback-to",
            "Lost:",
            "changes",
        ]);
        verify_files(w, "f");
        w.sh("m1", "systemctl start moosefs-metalogger");
    }),
];

/// Returns the JSON document of `restore-meta --list`, retrying for up to five minutes until every
/// node has answered.
pub fn list_restore_sources(w: &LabWorld) -> Value {
    let deadline = Instant::now() + Duration::from_secs(300);
    loop {
        let run = w.mfsctl(&["restore-meta", "--list", "--format", "json"], 300).assert_exit(0);
        let report = run.json();
        if report["not_asked"] == serde_json::json!([]) {
            return report;
        }
        // This happens when the host is too busy.
        println!(
            "  not all could be asked after {:.0} s: {}",
            run.elapsed.as_secs_f64(),
            report["not_asked"]
        );
        assert!(Instant::now() < deadline, "{report:#}");
    }
}

/// Returns the entry of the named source in the output of `restore-meta --list`.
fn find_source<'a>(listing: &'a Value, name: &str) -> &'a Value {
    listing["sources"]
        .as_array()
        .unwrap()
        .iter()
        .find(|s| s["name"] == name)
        .unwrap_or_else(|| panic!("no {name}: {listing:#}"))
}

/// Asserts that the volume's changelog is reported as torn, and that the chosen restore has neither
/// a known nor a possible loss.
fn assert_torn_without_loss(listing: &Value) {
    let volume = find_source(listing, "volume");
    assert!(
        volume["torn"] == true
            && volume["reason"].as_str().unwrap().contains("removed from a working copy"),
        "{volume:#}"
    );
    let loss = &listing["choice"]["loss"];
    assert!(loss["changes"].is_null() && loss["unknown"].is_null(), "{listing:#}");
}

/// Restores what a list or a dry run chose. Asserts that it has no known loss, and accepts a loss
/// that cannot be determined.
pub fn restore_chosen_source(w: &LabWorld, plan: &Value, extra_args: &[&str]) -> MfsctlRun {
    assert_eq!(plan["choice"]["loss"]["changes"], Value::Null, "{plan:#}");
    let to = plan["choice"]["restores_to"].to_string();
    w.mfsctl(&[RESTORE, extra_args, &["--accept-rollback-to", &to]].concat(), RESTORE_TIMEOUT_SECS)
        .assert_exit(0)
        .assert_output(&["done: the metadata is restored"])
}

/// Returns the name of the other master.
pub fn peer_of(node: &str) -> &'static str {
    if node == "m1" { "m2" } else { "m1" }
}

/// Waits until DRBD is connected and both disks are UpToDate.
pub fn wait_until_in_sync(w: &LabWorld, seconds: u64) {
    w.wait_until("m1", "drbd | grep -q 'cs:Connected ro:.* ds:UpToDate/UpToDate'", seconds);
}

/// Kills mfsmaster and demotes its node, so that nobody serves and the volume has the files of a
/// running mfsmaster. Returns the formerly active master.
///
/// Both masters are put on the hold that an interrupted restore would leave. Without it, the HA
/// agent would repair what it can by itself.
pub fn crash_service_under_hold(w: &LabWorld) -> String {
    wait_until_in_sync(w, 300);
    let active = active_master(w);
    hold_both_masters(w);
    // A metalogger learns of a change slightly after the client, and what is destroyed next must
    // exist somewhere. So the client is suspended briefly.
    w.sh("cl", "systemctl kill -s STOP 'recorder-*' 2>/dev/null; sleep 2");
    w.sh(&active, "pkill -9 -x mfsmaster; sleep 2; mfs-ha demote");
    w.sh("cl", "systemctl kill -s CONT 'recorder-*' 2>/dev/null || :");
    active
}

/// Puts both masters on a `restore-meta` hold, so that neither acts by itself.
fn hold_both_masters(w: &LabWorld) {
    for node in ["m1", "m2"] {
        w.sh(node, "mfs-ha hold 3600 restore-meta test");
    }
}

/// Mounts the metadata volume on a node, runs a shell command, and demotes the node again. Asserts
/// that all of this succeeds.
pub fn run_on_mounted_volume(w: &LabWorld, node: &str, command: &str) {
    // Do not retry: applying the damage twice would give a different damage.
    let (code, text) =
        w.try_sh(node, &format!("mfs-ha open-volume && {{ {command}; }} && mfs-ha demote"), 300);
    assert!(code == 0, "{node}: {command}: exit {code}: {text}");
}

/// Returns the id of the last complete changelog line on the volume, while nobody serves.
fn last_change_id(w: &LabWorld, node: &str) -> u64 {
    let command = format!(
        "cat $(ls {METADATA_DIR}/changelog.*.mfs | sort -t. -k2nr) | tr '\\0' '?' | grep -aE \
         '^[0-9]+: [0-9]+\\|.*\\)' | tail -n 1 | cut -d: -f1"
    );
    first_number_line(
        &w.sh(
            node,
            &format!("mfs-ha open-volume >/dev/null && {command}; mfs-ha demote >/dev/null"),
        ),
    )
}

/// Runs `mfsmaster -a start` on a copy of the volume and returns the metadata version that it
/// reaches.
fn version_after_plain_start(w: &LabWorld, node: &str) -> u64 {
    let script = format!(
        "set -e; d=/var/tmp/naive; rm -rf $d; mkdir $d; mfs-ha open-volume >&2; cp -a \
         {METADATA_DIR} $d/data; mfs-ha demote >&2; echo '* / rw,maproot=0' >$d/exports; chmod 755 \
         $d; printf \
         'DATA_PATH=%s\\nWORKING_USER=mfs\\nWORKING_GROUP=mfs\\nLOCK_MEMORY=0\\nEXPORTS_FILENAME=%s\\nMATOML_LISTEN_PORT=29419\\nMATOCS_LISTEN_PORT=29420\\nMATOCL_LISTEN_PORT=29421\\n' \
         $d/data $d/exports >$d/cfg; mfsmaster -c $d/cfg -a start >&2; mfsmaster -c $d/cfg stop \
         >&2; printf '%d\\n' 0x$(od -An -v -tx1 -j8 -N8 $d/data/metadata.mfs | tr -d ' ')"
    );
    let (code, text) = w.try_sh(node, &script, 300);
    assert!(code == 0, "{node}: {text}");
    first_number_line(&text)
}

/// Returns the value of the first line that is only a number, ignoring other output.
fn first_number_line(text: &str) -> u64 {
    text.lines()
        .find_map(|line| line.trim().parse().ok())
        .unwrap_or_else(|| panic!("no number: {text}"))
}

/// Returns the metadata version that the serving master reports.
pub fn live_metadata_version(w: &LabWorld) -> u64 {
    let report = w
        .mfsctl(&["status", "--format", "json", "--exit-zero"], RESTORE_TIMEOUT_SECS)
        .assert_exit(0)
        .json();
    report["report"]["master"]["report"]["info"]["metadata_version"]
        .as_u64()
        .unwrap_or_else(|| panic!("{report:#}"))
}

/// Starts the recorder on the client, installing it first if necessary. It writes checksummed
/// records and files, and logs which were acknowledged.
pub fn start_recorder<'a>(w: &'a LabWorld, name: &str) -> RecorderRun<'a> {
    if w.try_sh("cl", "test -x /usr/local/bin/recorder", 60).0 != 0 {
        client::install_recorder(w, &["cl"], "", &[]);
    }
    RecorderRun::start(w, "cl", "cl", name.to_owned())
}

/// Asserts that the recorder makes progress within five minutes.
pub fn assert_writes_resume(client: &RecorderRun) {
    assert!(client.wait_for_progress(Duration::from_secs(300)), "the client does not go on");
}

/// Returns the milliseconds since 1970.
fn now_ms() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

/// Writes 30 random files into the directory `set` of the mount, and keeps their checksums on the
/// client's own disk.
pub fn write_files(w: &LabWorld, set: &str) {
    let write = format!(
        "cd /mnt/mfs && mkdir -p {set} && cd {set} && for i in $(seq 30); do head -c $((i * 1000)) \
         /dev/urandom >f$i; done && sha256sum f* >/root/sums.{set} && sync"
    );
    w.wait_until("cl", &format!("timeout 60 sh -c '{write}'"), 300);
}

/// Waits until the files that [`write_files`] wrote for `set` can be read with the right checksums.
pub fn verify_files(w: &LabWorld, set: &str) {
    w.drop_page_cache("cl");
    w.wait_until(
        "cl",
        &format!("timeout 60 sh -c 'cd /mnt/mfs/{set} && sha256sum -c --quiet /root/sums.{set}'"),
        300,
    );
}

/// Runs `backup-meta` and returns the directory of the new backup.
pub fn create_backup(w: &LabWorld) -> PathBuf {
    let to = w.state_dir().join("backups-made").display().to_string();
    let report = w
        .mfsctl(&["backup-meta", "--to", &to, "--format", "json"], RESTORE_TIMEOUT_SECS)
        .assert_exit(0)
        .json();
    report["backup"].as_str().unwrap().into()
}

/// Returns the path of a changelog in a backup.
fn find_changelog(backup: &std::path::Path) -> PathBuf {
    let files = std::fs::read_dir(backup).unwrap().flatten().map(|f| f.path());
    files
        .into_iter()
        .find(|p| p.file_name().unwrap().to_string_lossy().starts_with("changelog"))
        .unwrap()
}

/// Prints a summary of the recorder's report and asserts that no acknowledged write was lost.
pub fn assert_nothing_lost(report: &RecorderReport) {
    println!(
        "  {} records and {} files acknowledged; the longest operation {:.1} s; errors {:?}",
        report.number("records"),
        report.number("files"),
        report.longest_span_secs("long", 0, u64::MAX),
        report.text("errors")
    );
    assert_eq!(report.lost_count(), 0, "{report:?}");
}
