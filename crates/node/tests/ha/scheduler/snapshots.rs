//! Tests scheduled snapshots with the real mfsmaster and a real client.

use jobs::{JobTask, Retention};

use super::{assert_jobs_command, configure_jobs};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::warm::pair::WarmPair;

#[test]
fn only_expired_and_unchanged_snapshots_of_the_job_are_removed() {
    let versions = RealMfsmaster::find_all();
    for mfsmaster in versions {
        let pair = WarmPair::new(&mfsmaster);
        let task = JobTask::Snapshot { path: "/项 目".to_owned(), keep: Retention { daily: 2, ..Retention::default() } };
        configure_jobs(&pair.node, &[("snapshot", task)], |_| {});
        let run_job = |status, message| assert_jobs_command(&pair.node, pair.command("env"), "run snapshot", status, message);
        run_job(1, "/项 目");
        pair.sh("mkdir 'mnt/项 目' && touch 'mnt/项 目/file'");
        run_job(0, "/.snapshots/项 目-auto-20");
        let current = pair.sh("ls mnt/.snapshots");
        pair.sh(r#"for day in 2001-01-01 auto-2001-01-01 auto-2001-01-03 auto-2001-01-05; do
                bin/mfsmakesnapshot 'mnt/项 目' "mnt/.snapshots/项 目-$day-120000"
            done
            touch 'mnt/.snapshots/项 目-auto-2001-01-01-120000/added'; sleep 1"#);
        run_job(1, "auto-2001-01-01-120000: this expired snapshot cannot be removed");
        let expected = ["2001-01-01", "auto-2001-01-01", "auto-2001-01-05"].map(|day| format!("项 目-{day}-120000\n")).concat() + &current;
        assert_eq!(pair.sh("ls mnt/.snapshots/*/file | cut -d/ -f3"), expected);
    }
}
