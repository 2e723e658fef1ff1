//! Tests `ha.watchdog` with the kernel's software watchdog.

use std::time::Duration;

use crate::LabScenario;

pub const SCENARIOS: &[LabScenario] =
    &[("a_short_timeout_is_raised_so_that_a_stalled_agent_causes_no_reboot", |w| {
        w.edit_inventory("ha: {", "ha: {watchdog: true, ");
        // The lab's kernel has a built-in watchdog, which does not work without a helper on the
        // host.
        w.sh("m1", "modprobe softdog soft_margin=10 && ln -sf watchdog1 /dev/watchdog");
        w.sh("m2", "rm /dev/watchdog");
        w.mfsctl(&["provision", "--yes"], 600)
            .assert_exit(0)
            .assert_output(&["/dev/watchdog is missing"]);
        w.wait_until("m1", "journalctl -t mfs-ha | grep 'is armed; its timeout is 60 s'", 60);

        w.sh("m1", "touch /run/same-boot && systemctl kill --kill-who=main -s STOP mfs-ha");
        std::thread::sleep(Duration::from_secs(20));
        w.wait_until("m1", "test -e /run/same-boot && mfs-ha await serving 5", 60);
    })];
