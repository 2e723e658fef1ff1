//! A master with a load of 100, or with no memory left.

use super::arena::{Arena, LISTENS, Roles};
use super::scenarios::{Done, boot, crash};

/// What burdens a node, as shell.
struct Load {
    /// Begins it in the background, and makes /run/loaded just before it is felt.
    begin: &'static str,
    /// Holds once it has been as heavy as it should be, and for a while after it.
    proof: &'static str,
}

const PROCESSES: Load = Load {
    begin: "for i in $(seq 100); do nice -n 20 sh -c 'kill -STOP $$; while :; do :; done' & done; sleep 5; : >/run/loaded; kill -CONT 0",
    // The kernel's mean of the last minute follows slowly.
    proof: "cat /proc/loadavg; [ $(cut -d. -f1 /proc/loadavg) -ge 15 ]",
};

/// `tail` keeps a line that never ends, until the kernel kills it; as a child of sshd it would be spared. That happens every few seconds: of the
/// machine's 1 GiB a deleted file takes most of what mfsmaster leaves.
const MEMORY: Load = Load {
    begin: "exec 9>/dev/shm/load; rm /dev/shm/load; fallocate -l 300M /proc/self/fd/9; : >/run/loaded; sleep 2; \
        (echo 0 >/proc/self/oom_score_adj; while :; do nice -n 20 tail /dev/zero; echo $? >>/run/loaded; done) & :",
    proof: "cat /run/loaded; [ $(grep -c 137 /run/loaded) -ge 2 ]",
};

/// It ends by itself, for a login takes minutes meanwhile: when `over` holds, or after so many seconds.
fn burden(a: &Arena, node: &str, load: &Load, over: &str, seconds: u64) -> Done {
    let script = format!(
        "{}; now() {{ read -r now _ </proc/uptime; now=${{now%.*}}; }}; now; end=$((now + {seconds})); \
         until [ $now -ge $end ] || {{ {over}; }}; do sleep 1; now; done; kill 0",
        load.begin
    );
    let start = "cat >/run/load; rm -f /run/loaded; nice -n -20 setsid sh /run/load >/dev/null 2>&1 </dev/null & \
        exec nice -n -20 sh -c 'until [ -e /run/loaded ]; do sleep 0.2; done'";
    match a.world.try_sh_with(node, start, script.as_bytes(), 120) {
        (0, _) => Ok(()),
        (code, said) => Err(format!("{node}: exit {code}: {said}")),
    }
}

/// A login may fail in its last seconds.
fn proven(a: &Arena, node: &str, load: &Load) -> Done {
    a.until(load.proof, 90, || a.sh(node, load.proof).is_ok())
}

fn active_bears(a: &Arena, r: &Roles, load: &Load) -> Done {
    burden(a, &r.active, load, "false", 40)?;
    a.pause(40);
    proven(a, &r.active, load)
}

fn standby_takes_over(a: &Arena, r: &Roles, load: &Load) -> Done {
    burden(a, &r.standby, load, &format!("{LISTENS} && {{ {}; }}", load.proof), 240)?;
    crash(a, &r.active)?;
    let took_over = a.serves(&r.standby, 200).and_then(|()| proven(a, &r.standby, load));
    boot(a, &r.active)?;
    took_over
}

pub fn on_active(a: &Arena, r: &Roles) -> Done {
    active_bears(a, r, &PROCESSES)
}

pub fn on_standby(a: &Arena, r: &Roles) -> Done {
    standby_takes_over(a, r, &PROCESSES)
}

pub fn no_memory_on_active(a: &Arena, r: &Roles) -> Done {
    active_bears(a, r, &MEMORY)
}

pub fn no_memory_on_standby(a: &Arena, r: &Roles) -> Done {
    standby_takes_over(a, r, &MEMORY)
}
