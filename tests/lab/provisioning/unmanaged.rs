//! Helpers for tests that build a cluster without mfsctl, and then run mfsctl as its operator.

use std::process::Child;
use std::thread;
use std::time::Duration;

use crate::harness::{LabWorld, MfsctlRun, wait_for_exit};
use crate::versions::old_moosefs::OLD_PACKAGES_VARIANT;

const RUNBOOK_SCRIPT: &str = include_str!("../naive/runbook.sh");

/// Touches most of a machine's free memory. Memory that the host has yet to allocate is slow, and
/// doubles the load time of mfsmaster's first start on that machine, which has nothing to do with
/// the adoption.
pub const PREFAULT_MEMORY: &str = "mkdir -p /run/used && mount -t tmpfs -o size=90% used /run/used && \
                               free=$(awk '/^MemAvailable/ { print int($2 / 1280) }' \
                               /proc/meminfo) && head -c ${free}M /dev/zero >/run/used/all && \
                               umount /run/used && rmdir /run/used";

/// Appends one number at a time to `$1/numbers`, and counts it as written only after syncing it.
/// Also records the longest write, in hundredths of a second.
const WRITER_SCRIPT: &str = "n=0; while [ ! -e /root/stop ]; do n=$((n + 1)); [ -e /root/longest ] \
                             || longest=0; read -r a _ </proc/uptime; if echo $n \
                             >>$1/numbers && sync $1/numbers; then echo $n \
                             >/root/written; else echo $n >>/root/errors; fi; read -r b _ \
                             </proc/uptime; took=$((${b%.*}${b#*.} - ${a%.*}${a#*.})); [ $took -le \
                             $longest ] || { longest=$took; echo $longest >/root/longest; }; [ \
                             $took -le 200 ] || echo \"$(date +%s) after $took\" >>/root/stalls; \
                             sleep 0.2; done";

/// Starts [`WRITER_SCRIPT`] in a `directory` of a client, and waits for its first write.
pub fn start_writer(w: &LabWorld, client: &str, directory: &str) {
    w.sh(client, &format!("cd /root && rm -f stop written errors longest {directory}/numbers"));
    let start = format!("setsid sh -c '{WRITER_SCRIPT}' writer {directory}");
    w.sh(client, &format!("{start} >/dev/null 2>&1 </dev/null &"));
    w.wait_until(client, "[ -s /root/written ]", 60);
}

/// Calls `work` for each node on its own thread and waits for all of them.
pub fn on_nodes_in_parallel(nodes: &[&str], work: impl Fn(&str) + Sync) {
    let work = &work;
    thread::scope(|scope| {
        let threads: Vec<_> = nodes.iter().map(|node| scope.spawn(move || work(node))).collect();
        threads.into_iter().for_each(|handle| {
            handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
    });
}

/// Asserts that the default chunkserver of `node` has loaded the library for durable writes.
pub fn assert_has_durable_writes(w: &LabWorld, node: &str) {
    let status = "/usr/local/lib/mfs-ha/program chunk-commit status moosefs-chunkserver";
    w.sh(node, &format!("{status} | grep -x state=active"));
}

/// Configures the lab's repository on a node, and installs `packages` from it.
pub fn install_packages(w: &LabWorld, node: &str, packages: &str) {
    let lab = w.lab();
    let key = std::fs::read(lab.dir().join("repository.asc")).unwrap();
    let (code, output) = w.try_sh_with_input(
        node,
        "mkdir -p /etc/apt/keyrings && cat >/etc/apt/keyrings/moosefs.asc",
        &key,
        30,
    );
    assert_eq!(code, 0, "{node}: {output}");

    let components = if w.variant == OLD_PACKAGES_VARIANT { "main extra" } else { "main" };
    let list = format!(
        "deb [signed-by=/etc/apt/keyrings/moosefs.asc] http://{}:{}/debian {} {components}",
        lab.spec().gateway,
        lab::PACKAGE_SERVER_PORT,
        lab.suite()
    );
    w.sh(node, &format!("echo '{list}' >/etc/apt/sources.list.d/moosefs.list"));

    run_runbook_part(w, node, &format!("packages {packages}"), 900);
}

/// Runs one part of the runbook script on a node and asserts that it succeeds.
#[track_caller]
pub fn run_runbook_part(w: &LabWorld, node: &str, part: &str, seconds: u64) {
    let (code, output) =
        w.try_sh_with_input(node, &format!("bash -s {part}"), RUNBOOK_SCRIPT.as_bytes(), seconds);
    assert_eq!(code, 0, "{node}: {part}: {output}");
}

/// Returns the path of the inventory that `mfsctl adopt` writes.
pub fn adopted_inventory_path(w: &LabWorld) -> String {
    w.operator_home().join("adopted.yaml").display().to_string()
}

/// Runs mfsctl on the adopted inventory from inside the lab's network, with a timeout in seconds.
pub fn run_as_operator(w: &LabWorld, args: &[&str], seconds: u64) -> MfsctlRun {
    wait_for_exit(spawn_as_operator(w, args), Duration::from_secs(seconds), args)
}

/// Starts mfsctl on the adopted inventory from inside the lab's network.
pub fn spawn_as_operator(w: &LabWorld, args: &[&str]) -> Child {
    w.spawn_mfsctl_in_lab_network(
        &w.operator_home(),
        "  User root\n",
        &adopted_inventory_path(w),
        args,
    )
}
