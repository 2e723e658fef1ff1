//! Tests `mfsctl jobs` with a retention of one backup, so that every scheduled run would remove the
//! previous one.

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::remedies::apply_remedy;

const JOBS: &str = "jobs:
  backup: {schedule: monthly, keep: 1, test_restore: never}
  snapshots: [{path: /data, schedule: monthly, keep: 1}]
";
const CALENDAR_JOB: &str =
    "{path: /archive, schedule: '*:0/2', keep: {last: 2, monthly: 3, yearly: 3}}";
const EXPORTS: &str = "exports:
  - {network: 172.16.1.11, path: /, options: [rw, alldirs, maproot=0]}
";
const BACKUP_NODES: [&str; 3] = ["m1", "m2", "cs"];

/// Adds the jobs to a running cluster.
pub const SETUP: &[LabScenario] = &[("jobs_are_listed_and_run", |w| {
    w.sh("cl", "mkdir /mnt/mfs/data");
    w.edit_inventory("clients:", &format!("{JOBS}clients:"));
    w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
    for node in BACKUP_NODES {
        w.wait_until(
            node,
            "ls -d /var/backups/mfs/small-* && ! systemctl is-active mfs-job@backup",
            120,
        );
        // A master would keep a backup that the default schedule has already tested.
        w.sh(node, "rm -f /var/backups/mfs/*/restored.json");
    }
    w.wait_until("cl", "ls -d /mnt/mfs/.snapshots/data-auto-*Z", 120);

    w.mfsctl(&["jobs", "run", "backup"], 300)
        .assert_exit(0)
        .assert_output(&["cs: done in", "/var/backups/mfs/small-2"]);
    w.mfsctl(&["jobs", "run", "/data"], 300)
        .assert_exit(0)
        .assert_output(&["/.snapshots/data-kept-2"]);
    w.mfsctl(&["jobs", "run", "bakup"], 60).assert_exit(2);
    w.mfsctl(&["jobs", "list"], 60).assert_exit(0).assert_output(&["snapshot of /data"]);
    assert_eq!(count_backups_after_scheduled_run(w), [2; 3]);
})];

pub const PAUSE_SCENARIOS: &[LabScenario] = &[
    ("a_pause_survives_a_failover_and_reaches_a_node_that_was_cut_off", |w| {
        w.lab().disconnect("cs", &[]).unwrap();
        w.mfsctl(&["jobs", "pause", "--reason", "it's ransomware"], 180)
            .assert_exit(4)
            .assert_output(&["m1, m2: no backup or snapshot"]);
        w.lab().reconnect(None).unwrap();

        w.lab().cut_power("m1").unwrap();
        w.wait_until("m2", "mfs-ha await serving 5", 120);
        w.lab().boot("m1").unwrap();
        assert_eq!(count_backups_after_scheduled_run(w), [3; 3]);
        w.mfsctl(&["jobs", "pause"], 60).assert_exit(0);
        w.mfsctl(&["status"], 120).assert_output(&["expiry-paused", "ransomware"]);
    }),
    ("backup_meta_prunes_nothing_during_the_pause", |w| {
        let directory = w.state_dir().join("backups");
        for _ in 0..2 {
            w.mfsctl(
                &["backup-meta", "--to", directory.to_str().unwrap(), "--keep-last", "1"],
                300,
            )
            .assert_output(&["--keep-last is ignored"]);
        }
        assert_eq!(backup::list_backups(&directory, "small").unwrap().len(), 2);
    }),
    ("expiry_resumes_after_confirmation", |w| {
        w.mfsctl(&["jobs", "resume"], 60).assert_exit(3);
        apply_remedy(w, "expiry-paused");
        w.mfsctl(&["jobs", "resume"], 60).assert_exit(0);
        assert_eq!(count_backups_after_scheduled_run(w), [2; 3]);
    }),
];

pub const SETTINGS_SCENARIOS: &[LabScenario] = &[
    ("a_calendar_schedule_keeps_monthly_and_yearly_snapshots", |w| {
        let days = "2022-05-01 2022-11-01 2023-03-01 2023-09-10 2023-09-20 2023-10-05 2023-10-25";
        w.mfsctl(&["eattr", "delete", "immutable", "/.snapshots"], 120).assert_exit(0);
        w.sh(
            "cl",
            &format!(
                "cd /mnt/mfs && mkdir archive && for day in {days}; do \
                 mfsmakesnapshot archive .snapshots/archive-auto-$day-120000Z || exit; done"
            ),
        );
        w.edit_inventory("snapshots: [", &format!("snapshots: [{CALENDAR_JOB}, "));
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);

        // A new job runs at once, so only its second snapshot shows the schedule.
        let list = "ls /mnt/mfs/.snapshots | sed -n 's/^archive-auto-//p'";
        w.wait_until("cl", &format!("[ $({list} | grep -vc '^202[23]') = 2 ]"), 300);
        let listing = w.sh("cl", list);
        let times: Vec<&str> = listing.lines().collect();

        assert_eq!(times[..3], ["2022-11-01-120000Z", "2023-09-20-120000Z", "2023-10-25-120000Z"]);
        let minute: u8 = times[4]["YYYY-MM-DD-hh".len()..][..2].parse().unwrap();
        assert!(minute.is_multiple_of(2), "{times:?}");
    }),
    ("snapshots_need_no_export_from_either_source_address", |w| {
        w.edit_inventory("clients:", &format!("{EXPORTS}clients:"));
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);

        for source in ["172.16.1.47", "172.16.1.41"] {
            let route = "$(ip route show table local 172.16.1.47 | sed 's/ src .*//')";
            w.sh("m1", &format!("ip route change {route} table local src {source}"));
            w.sh("m1", &format!("ip route get 172.16.1.47 | grep -F 'src {source}'"));
            w.mfsctl(&["jobs", "run", "/data"], 300).assert_exit(0);
        }
    }),
    ("an_edit_that_changes_no_node_reaches_the_copy_of_the_inventory", |w| {
        w.edit_inventory("storage: {size: 512MiB}", "storage: {size: 0.5GiB}");
        w.mfsctl(&["provision", "--yes"], 600).assert_nothing_to_do();
        for node in BACKUP_NODES {
            w.sh(node, "grep -F 0.5GiB /var/lib/mfsctl/inventory.yaml");
        }
    }),
];

fn count_backups_after_scheduled_run(w: &LabWorld) -> [usize; 3] {
    BACKUP_NODES.map(|node| {
        w.sh(node, "systemctl start --wait mfs-job@backup && ls /var/backups/mfs").lines().count()
    })
}
