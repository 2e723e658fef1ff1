//! A master with a load of 100.

use super::arena::{Arena, Roles};
use super::scenarios::{Done, boot, crash};

/// Starts the processes. They end by themselves, for a login takes minutes meanwhile: when `over` holds, or after so many seconds.
fn overload(a: &Arena, node: &str, over: &str, seconds: u64) -> Done {
    let script = format!(
        "for i in $(seq 100); do nice -n 20 sh -c 'kill -STOP $$; while :; do :; done' & done; sleep 5; : >/run/loaded; kill -CONT 0; \
         for i in $(seq {seconds}); do sleep 1; ! {over} || break; done; kill 0"
    );
    let start = "cat >/run/load; rm -f /run/loaded; nice -n -20 setsid sh /run/load >/dev/null 2>&1 </dev/null & \
        exec nice -n -20 sh -c 'until [ -e /run/loaded ]; do sleep 0.2; done'";
    match a.world.try_sh_with(node, start, script.as_bytes(), 120) {
        (0, _) => Ok(()),
        (code, said) => Err(format!("{node}: exit {code}: {said}")),
    }
}

/// The kernel's mean of the last minute follows slowly.
fn was_overloaded(a: &Arena, node: &str) -> Done {
    a.sh(node, "cat /proc/loadavg; [ $(cut -d. -f1 /proc/loadavg) -ge 15 ]").map(drop)
}

pub fn on_active(a: &Arena, r: &Roles) -> Done {
    overload(a, &r.active, "false", 40)?;
    a.pause(40);
    was_overloaded(a, &r.active)
}

pub fn on_standby(a: &Arena, r: &Roles) -> Done {
    overload(a, &r.standby, "grep -q ':24CD 00000000:0000 0A' /proc/net/tcp", 240)?;
    crash(a, &r.active)?;
    let took_over = a.serves(&r.standby, 200).and_then(|()| was_overloaded(a, &r.standby));
    boot(a, &r.active)?;
    took_over
}
