//! Tests scheduled snapshots with the real mfsmaster and a real client.

use std::fs;
use std::path::Path;

use jobs::{JobTask, Retention};

use super::{as_operator, assert_jobs_command, configure_jobs, saved_state, while_paused};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::warm::pair::WarmPair;

#[test]
fn only_expired_and_unchanged_snapshots_of_the_job_are_removed() {
    let versions = RealMfsmaster::find_all();
    for mfsmaster in versions {
        let pair = WarmPair::new(&mfsmaster);
        let task = JobTask::Snapshot {
            path: "/项 目".to_owned(),
            keep: Retention { daily: 2, ..Retention::default() },
        };
        configure_jobs(&pair.node, &[("snapshot", task)], |_| {});

        let run_job = |status, message| {
            assert_jobs_command(&pair.node, pair.command("env"), "run snapshot", status, message)
        };
        run_job(1, "/项 目");
        pair.sh("mkdir 'mnt/项 目' && touch 'mnt/项 目/file'");
        run_job(0, "/.snapshots/项 目-auto-20");

        let current = pair.sh("ls mnt/.snapshots");
        pair.sh("! touch mnt/.snapshots/*/file && bin/mfsdeleattr -f immutable mnt/.snapshots");
        pair.sh(r#"for day in 2001-01-01 auto-2001-01-01 auto-2001-01-03 auto-2001-01-05; do
                bin/mfsmakesnapshot 'mnt/项 目' "mnt/.snapshots/项 目-$day-120000"
            done
            touch 'mnt/.snapshots/项 目-auto-2001-01-01-120000/added'; sleep 1"#);
        run_job(1, "auto-2001-01-01-120000: this expired snapshot cannot be removed");

        let expected = ["2001-01-01", "auto-2001-01-01", "auto-2001-01-05"]
            .map(|day| format!("项 目-{day}-120000\n"))
            .concat()
            + &current;
        assert_eq!(pair.sh("ls mnt/.snapshots/*/file | cut -d/ -f3"), expected);
        pair.sh("for file in mnt/.snapshots/*/file; do ! touch \"$file\" || exit; done");
    }
}

#[test]
fn the_newest_snapshots_survive_another_time_zone_a_manual_run_and_a_pause() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let pair = WarmPair::new(&mfsmaster);
    let task = JobTask::Snapshot {
        path: "/data".to_owned(),
        keep: Retention { hourly: 3, ..Retention::default() },
    };
    configure_jobs(&pair.node, &[("snapshot", task)], |_| {});
    let count_after_run = || {
        let mut env = pair.command("env");
        env.arg("TZ=UTC");
        assert_jobs_command(&pair.node, env, "run snapshot", 0, "Z\n");
        pair.sh("sleep 1; ls mnt/.snapshots").lines().count()
    };
    // An earlier release in Shanghai has made these, the last one long ago.
    pair.sh(r#"mkdir mnt/data mnt/.snapshots && for hours in 1 2 3 4 5 6 7 8 9 10 100; do
            bin/mfsmakesnapshot mnt/data mnt/.snapshots/data-auto-$(TZ=CST-8 date -d "$hours hours ago" +%F-%H%M%S)
        done"#);

    as_operator(&pair.node, || assert_eq!(count_after_run(), 12));
    while_paused(&pair.node, || assert_eq!(count_after_run(), 13));
    assert_eq!(saved_state(&pair.node).records["snapshot"].future_copies, 7);

    let before = pair.sh("ls mnt/.snapshots");
    assert_eq!(count_after_run(), 12);
    assert_eq!(pair.sh("ls mnt/.snapshots"), before.split_once('\n').unwrap().1);
}

/// The retention removes only the snapshots whose names it can read.
#[test]
fn the_snapshots_of_a_released_version_expire() {
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/released/stored");
    let names = ["9266a11f", "4152c970", "b4481836"]
        .map(|release| fs::read_to_string(stored.join(release).join("snapshots.txt")).unwrap())
        .concat();
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let pair = WarmPair::new(&mfsmaster);
    let keep = Retention { last: 1, ..Retention::default() };
    let task = JobTask::Snapshot { path: "/data".to_owned(), keep };
    configure_jobs(&pair.node, &[("snapshot", task)], |_| {});

    pair.sh("mkdir mnt/data mnt/.snapshots");
    for name in names.lines() {
        pair.sh(&format!("bin/mfsmakesnapshot mnt/data mnt/.snapshots/{name}"));
    }

    let mut env = pair.command("env");
    let faketime = pair.sh("ls /usr/lib/*/faketime/libfaketime.so.1");
    env.arg(format!("LD_PRELOAD={}", faketime.trim()));
    env.args(["TZ=UTC", "FAKETIME=@2030-01-01 12:00:00", "FAKETIME_DONT_FAKE_MONOTONIC=1"]);
    assert_jobs_command(&pair.node, env, "run snapshot", 0, "Z\n");

    assert_eq!(pair.sh("sleep 1; ls mnt/.snapshots | cut -d - -f 1-3").trim(), "data-auto-2030");
}

#[test]
fn existing_snapshots_are_protected_and_the_root_becomes_sticky_once() {
    let versions = RealMfsmaster::find_all();
    for (flag, mfsmaster) in ["", "--keep-root-mode"].into_iter().zip(versions.iter().cycle()) {
        let pair = WarmPair::new(mfsmaster);
        pair.sh(
            "mkdir -p data/.mfs-ha && cd mnt && mkdir -p data own/.snapshots/daily .snapshots && \
             touch data/file && ../bin/mfsmakesnapshot data .snapshots/plain && \
             ../bin/mfsmakesnapshot data .snapshots/changed && touch .snapshots/changed/added",
        );
        let protect = |arguments: &str| {
            let mut command = pair.command("./mfs-ha");
            let output =
                command.arg("protect").args(arguments.split_whitespace()).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            pair.sh("stat -c %a mnt").trim().to_owned()
        };

        let mode = protect(&format!("{flag} /.snapshots /own/.snapshots /missing/.snapshots"));

        assert_eq!(mode, if flag.is_empty() { "1777" } else { "777" });
        pair.sh("cd mnt/.snapshots && for f in plain/file changed/added new; do ! touch $f || exit; done");
        pair.sh("rm -r mnt/own && chmod 0777 mnt && chmod -t mnt");
        assert_eq!(protect("/later/.snapshots"), "777");
        assert_eq!(pair.sh("cat data/.mfs-ha/protected").lines().count(), 4);
    }
}
