//! The last resort: a node that cannot step down, or has no right to go on, must not stand in the peer's way.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::process::Command;
use std::thread;
use std::time::Duration;

use takeover::{Input, News, RebootCause};

use super::Service;
use crate::program::in_thread;
use crate::{alert, log, program};

impl Service {
    pub(super) fn reboot(&mut self, cause: RebootCause) {
        let failed = self.told.step_error_message();
        let why = match cause {
            RebootCause::PeerHoldsVotes | RebootCause::QuorumTimeout => {
                "primary without its peer and without a majority of the witnesses".to_owned()
            }
            RebootCause::DemotionFailed if self.files.fault_kind().is_from_promotion() => {
                format!("cannot release the volume after a failed promotion: {failed}")
            }
            RebootCause::DemotionFailed => format!("cannot release the volume: {failed}"),
        };
        // Neither the journal nor a disk that is stuck must hold it up.
        let (words, file) = (format!("SELF-FENCE: {why}"), self.settings.var.join("self-fence.log"));
        let _ = in_thread(move || log(&words));
        let _ = in_thread(move || {
            if let Ok(mut file) = OpenOptions::new().append(true).create(true).open(file) {
                let _ = writeln!(file, "{} {why}", jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S"));
                let _ = file.sync_all();
            }
            alert::last_words(&format!("fenced itself and reboots: {why}"));
        });
        thread::sleep(Duration::from_millis(500));
        if self.settings.self_fence {
            let _ = fs::write(self.settings.proc.join("sys/kernel/sysrq"), "1\n");
            let _ = fs::write(self.settings.proc.join("sysrq-trigger"), "b\n");
            // A kernel without that key is still here.
            for _ in 0..5 {
                self.requests.beat();
                thread::sleep(Duration::from_secs(1));
            }
            let _ = program::run(Duration::from_secs(30), Command::new("reboot").args(["-f", "-f"]));
        } else {
            log("SELF-FENCE: switched off by the settings");
        }
        if cause == RebootCause::DemotionFailed {
            self.next.push_back(Input::Learnt(News::NoReboot));
            self.requests.give_up_role();
        }
    }
}
