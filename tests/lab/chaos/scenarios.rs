//! The catalogue of chaos scenarios, [`ALL_FAULTS`], and the functions that inject most of the
//! faults.

use super::operators::{
    master_killed_during_hold, mfsctl_killed, planned_switchover, switchover_during_resync,
    two_operators,
};
use super::runner::{
    ChaosRunner, FailoverExpectation, FaultScenario, OVERLAP_TOLERANCE_SECS, READER_NODE,
    RolesBeforeFault, VIP, WITNESSES, WRITER_NODE,
};
use super::{network, overload, standby, warm};

/// The result of injecting a fault. The error describes what did not go as planned.
pub type InjectionResult = Result<(), String>;

pub const ALL_FAULTS: &[FaultScenario] = &[
    fault_scenario(
        "planned-switchover",
        "mfsctl switchover --yes",
        FailoverExpectation::Required,
        120,
        planned_switchover,
    ),
    fault_scenario(
        "master-killed",
        "mfsmaster of the active node gets SIGKILL: started again there",
        FailoverExpectation::Forbidden,
        120,
        master_killed,
    ),
    fault_scenario(
        "master-killed-twice",
        "it gets SIGKILL again as soon as it serves: the other takes over",
        FailoverExpectation::Required,
        150,
        master_killed_twice,
    ),
    fault_scenario(
        "change-unreadable",
        "mfsmaster gets SIGKILL after it wrote a change that it cannot read again: started there \
         with a corrected changelog",
        FailoverExpectation::Forbidden,
        150,
        change_unreadable,
    ),
    fault_scenario(
        "master-hangs",
        "mfsmaster of the active node gets SIGSTOP: killed, started again there",
        FailoverExpectation::Forbidden,
        150,
        master_hangs,
    ),
    fault_scenario(
        "master-oom",
        "the kernel's out-of-memory killer takes mfsmaster: started again there",
        FailoverExpectation::Forbidden,
        120,
        master_oom,
    ),
    fault_scenario(
        "active-power-cut",
        "the active node loses power, and gets it back when the other serves",
        FailoverExpectation::Required,
        150,
        active_power_cut,
    ),
    fault_scenario(
        "active-rebooted",
        "the active node is rebooted the clean way",
        FailoverExpectation::Required,
        120,
        active_rebooted,
    ),
    fault_scenario(
        "active-cut-off",
        "the active node is off the network for 40 s",
        FailoverExpectation::Required,
        150,
        active_cut_off,
    ),
    fault_scenario(
        "chunkservers-go-first",
        "the active node loses the chunkservers, a second later everything, for 40 s: chunks were \
         made that no chunkserver heard of",
        FailoverExpectation::Required,
        150,
        chunkservers_go_first,
    ),
    fault_scenario(
        "masters-cut",
        "the masters do not hear each other for 20 s",
        FailoverExpectation::Forbidden,
        120,
        masters_partitioned,
    ),
    fault_scenario(
        "standby-cut-off",
        "the standby is off the network for 20 s",
        FailoverExpectation::Forbidden,
        120,
        standby_cut_off,
    ),
    fault_scenario(
        "standby-power-cut",
        "the standby loses power and gets it back",
        FailoverExpectation::Forbidden,
        150,
        standby_power_cut,
    ),
    fault_scenario(
        "standby-rebooted",
        "the standby is rebooted the clean way",
        FailoverExpectation::Forbidden,
        120,
        standby_rebooted,
    ),
    fault_scenario(
        "both-power-cut",
        "both masters lose power at once and get it back",
        FailoverExpectation::Allowed,
        180,
        both_power_cut,
    ),
    fault_scenario(
        "keepalived-killed",
        "keepalived of the active node gets SIGKILL",
        FailoverExpectation::Allowed,
        120,
        keepalived_killed,
    ),
    fault_scenario(
        "agent-killed",
        "mfs-ha.service of the active node gets SIGKILL",
        FailoverExpectation::Forbidden,
        60,
        agent_killed,
    ),
    fault_scenario(
        "workers-killed",
        "both workers get SIGKILL, then mfsmaster does",
        FailoverExpectation::Allowed,
        120,
        workers_killed,
    ),
    fault_scenario(
        "disk-detached",
        "the active node's disk is detached from DRBD; later attached again",
        FailoverExpectation::Required,
        150,
        disk_detached,
    ),
    fault_scenario(
        "disk-fails",
        "the active node's disk answers every request with an error",
        FailoverExpectation::Required,
        150,
        disk_fails,
    ),
    fault_scenario(
        "disk-hangs",
        "the active node's disk does not answer any more, without an error",
        FailoverExpectation::Required,
        200,
        disk_hangs,
    ),
    // The witness is also a chunkserver. Disconnecting only it, without any fault of a master,
    // stalled writes for 9.7, 10.0 and 9.9 s.
    FaultScenario {
        extra_slack_secs: 10.0,
        ..fault_scenario(
            "witness-off",
            "one witness is off the network while the active node loses power",
            FailoverExpectation::Required,
            150,
            witness_off,
        )
    },
    fault_scenario(
        "witnesses-off",
        "no witness answers for 20 s",
        FailoverExpectation::Forbidden,
        60,
        witnesses_off,
    ),
    FaultScenario {
        max_duplicate_vip_secs: 8.0,
        ..fault_scenario(
            "vip-doubled",
            "somebody adds the virtual address on the standby",
            FailoverExpectation::Forbidden,
            60,
            vip_doubled,
        )
    },
    fault_scenario(
        "vip-removed",
        "somebody removes the virtual address from the active node",
        FailoverExpectation::Allowed,
        120,
        vip_removed,
    ),
    fault_scenario(
        "volume-full",
        "the metadata volume is full for 20 s",
        FailoverExpectation::Allowed,
        150,
        volume_full,
    ),
    fault_scenario(
        "clock-jumps",
        "the active node's clock is 10 minutes ahead, the standby's behind, then mfsmaster is \
         killed twice",
        FailoverExpectation::Required,
        120,
        clock_jumps,
    ),
    fault_scenario(
        "short-cut",
        "the active node is off the network for 6 s, and returns during the failover",
        FailoverExpectation::Allowed,
        150,
        short_isolation,
    ),
    fault_scenario(
        "overlap-healed",
        "the active node is off the network for 9 to 11 s: healed while it, frozen, and its heir \
         may both be Primary",
        FailoverExpectation::Allowed,
        150,
        reconnected_during_primary_overlap,
    ),
    fault_scenario(
        "volume-shut-down",
        "the file system of the active node's volume shuts itself down",
        FailoverExpectation::Required,
        150,
        volume_shut_down,
    ),
    fault_scenario(
        "stale-standby",
        "the standby loses its disk, then both lose power, and it is back alone, with old data, \
         for 40 s",
        FailoverExpectation::Forbidden,
        180,
        stale_standby,
    ),
    fault_scenario(
        "stale-active",
        "on hold, the active node loses its disk and goes on; both lose power, and it is back \
         alone, with old data, for 40 s",
        FailoverExpectation::Required,
        150,
        stale_active,
    ),
    fault_scenario(
        "two-operators",
        "mfsctl switchover twice at once: the second is refused and told of the first",
        FailoverExpectation::Required,
        120,
        two_operators,
    ),
    fault_scenario(
        "mfsctl-killed",
        "mfsctl gets SIGKILL at the next of ten points of a switchover, then runs again",
        FailoverExpectation::Required,
        150,
        mfsctl_killed,
    ),
    fault_scenario(
        "while-resyncing",
        "mfsctl switchover while the standby resynchronises: refused",
        FailoverExpectation::Forbidden,
        120,
        switchover_during_resync,
    ),
    fault_scenario(
        "on-hold",
        "mfsmaster gets SIGKILL on hold: nothing moves; started again by the release",
        FailoverExpectation::Forbidden,
        120,
        master_killed_during_hold,
    ),
    fault_scenario(
        "standby-late-address",
        "keepalived of the standby starts before its address is there; a minute later the active \
         node loses power",
        FailoverExpectation::Required,
        150,
        standby::late_address,
    ),
    fault_scenario(
        "standby-other-account",
        "mfsmaster's account has another number on the standby; the active node loses power",
        FailoverExpectation::Required,
        150,
        standby::different_uid,
    ),
    fault_scenario(
        "standby-emergency-left",
        "metadata of an abandoned history lie on the standby, where mfsmaster looks; the active \
         node loses power",
        FailoverExpectation::Required,
        150,
        standby::stale_emergency_file,
    ),
    fault_scenario(
        "keepalived-changed",
        "provision with another router id, and back",
        FailoverExpectation::Forbidden,
        60,
        standby::keepalived_changed,
    ),
    fault_scenario(
        "word-overtaken",
        "keepalived's message `backup` comes after the later `master`",
        FailoverExpectation::Forbidden,
        60,
        standby::notifications_reordered,
    ),
    fault_scenario(
        "standby-foreign-data",
        "the standby's volume is another cluster's: refused, then made anew by split-brain resolve",
        FailoverExpectation::Forbidden,
        120,
        standby::foreign_data,
    ),
    fault_scenario(
        "cut-one-way",
        "the standby hears nothing of the active node for 20 s, which hears it",
        FailoverExpectation::Forbidden,
        120,
        standby::one_way_partition,
    ),
    fault_scenario(
        "witness-forgets",
        "a witness lost its disk, with the word it gave; both masters are off, and the one with \
         old data is back alone for 40 s",
        // With both masters off, either may serve once it has the new data.
        FailoverExpectation::Allowed,
        180,
        standby::witness_loses_vote,
    ),
    fault_scenario(
        "standby-off-for-a-day",
        "the standby was off while much changed; as soon as it is ready, the active node loses \
         power",
        FailoverExpectation::Required,
        150,
        standby::off_for_a_day,
    ),
    fault_scenario(
        "newest-disk-fails",
        "the standby is shut down, then the active node loses its disk; with old data the standby \
         may not serve until that disk is back",
        // Once all data is back, either master may serve.
        FailoverExpectation::Allowed,
        180,
        standby::newest_disk_fails,
    ),
    fault_scenario(
        "outdated-unobserved",
        "an outdated standby connects to the failed disk with the newest data while both HA agents \
         are stopped; it must not serve",
        FailoverExpectation::Allowed,
        180,
        standby::outdated_unobserved,
    ),
    fault_scenario(
        "answers-lost",
        "the masters do not hear each other for a moment, and the witnesses' answers are lost; a \
         little later the active node loses power",
        FailoverExpectation::Allowed,
        150,
        standby::witness_replies_lost,
    ),
    fault_scenario(
        "failed-disk-is-back",
        "the active node's disk fails while no witness answers; both lose power, and it is back \
         alone, with old data, for 40 s",
        // Once all data is back, either master may serve.
        FailoverExpectation::Allowed,
        180,
        standby::failed_disk_is_back,
    ),
    // Under this load each reply of mfsmaster takes seconds, and an operation needs several.
    FaultScenario {
        extra_slack_secs: 40.0,
        ..fault_scenario(
            "active-overloaded",
            "a hundred processes compute on the active node for 40 s",
            FailoverExpectation::Forbidden,
            120,
            overload::active_overloaded,
        )
    },
    fault_scenario(
        "standby-overloaded",
        "a hundred processes compute on the standby; the active node loses power",
        FailoverExpectation::Required,
        150,
        overload::standby_overloaded,
    ),
    // Without free memory, the kernel keeps rereading every program from disk, including mfsmaster.
    FaultScenario {
        extra_slack_secs: 40.0,
        ..fault_scenario(
            "active-out-of-memory",
            "a process takes all memory of the active node, again and again for 40 s",
            FailoverExpectation::Forbidden,
            120,
            overload::active_out_of_memory,
        )
    },
    fault_scenario(
        "standby-out-of-memory",
        "a process takes all memory of the standby, again and again; the active node loses power",
        FailoverExpectation::Required,
        150,
        overload::standby_out_of_memory,
    ),
];

/// Builds a scenario with the default tolerances.
pub const fn fault_scenario(
    name: &'static str,
    description: &'static str,
    failover: FailoverExpectation,
    settle_timeout_secs: u64,
    inject: super::runner::FaultInjector,
) -> FaultScenario {
    FaultScenario {
        name,
        description,
        failover,
        settle_timeout_secs,
        max_duplicate_vip_secs: OVERLAP_TOLERANCE_SECS,
        extra_slack_secs: 0.0,
        silences_chunkserver: |_| false,
        compares_replicas: false,
        inject,
    }
}

/// Returns the faults that can be injected into a cluster with or without a warm standby.
pub fn catalogue(has_warm_standby: bool) -> Vec<FaultScenario> {
    let warm_faults = if has_warm_standby { warm::WARM_FAULTS } else { &[] };
    [ALL_FAULTS, network::NETWORK_FAULTS, warm_faults].concat()
}

/// Returns the scenario with this name. Panics if there is none.
pub fn find_fault(name: &str) -> FaultScenario {
    *catalogue(true).iter().find(|s| s.name == name).unwrap_or_else(|| panic!("no scenario {name}"))
}

fn master_killed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    clear_restart_marker(runner, &roles.active)?;
    runner.sh(&roles.active, "pkill -KILL -x mfsmaster")?;
    runner.wait_for_restart(&roles.active, 90)
}

/// Removes the marker of a recent restart, so that each fault starts afresh. With the marker, the
/// HA agent would not restart mfsmaster on that node again.
pub fn clear_restart_marker(runner: &ChaosRunner, node: &str) -> InjectionResult {
    runner.sh(node, "rm -f /run/mfs-ha/restarted").map(drop)
}

fn master_killed_twice(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    master_killed(runner, roles)?;
    runner.sh(&roles.active, "pkill -KILL -x mfsmaster")?;
    runner.wait_until_serving(&roles.standby, 90)
}

/// Kills mfsmaster after it logged a change that it cannot replay. When an exclusive flock is
/// downgraded without blocking, the changelog omits the downgrade but records the other client's
/// shared lock.
fn change_unreadable(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    clear_restart_marker(runner, &roles.active)?;
    let hold = |how: &str| {
        let until = "for i in $(seq 300); do [ ! -e /run/holds ] || exit 0; sleep 0.1; done; exit \
                     1";
        format!(
            "rm -f /run/holds; setsid sh -c 'exec 9>>/mnt/mfs/locked; {how} && >/run/holds; sleep \
             40' >/dev/null 2>&1 & {until}"
        )
    };

    runner.sh(WRITER_NODE, &hold("flock -x 9 && flock -s -n 9"))?;
    runner.sh(READER_NODE, &hold("flock -s -n 9"))?;
    runner.sh(&roles.active, "pkill -KILL -x mfsmaster")?;
    runner.wait_for_restart(&roles.active, 120)?;
    runner
        .sh(&roles.active, "journalctl -t mfs-ha --since -3min --no-pager | grep 'one more start'")
        .map(drop)
}

fn master_hangs(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    clear_restart_marker(runner, &roles.active)?;
    runner.sh(&roles.active, "pkill -STOP -x mfsmaster")?;
    runner.wait_for_restart(&roles.active, 120)
}

/// Triggers the OOM killer against mfsmaster, after undoing the protection that mfsmaster requests
/// (`DISABLE_OOM_KILLER`).
fn master_oom(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    clear_restart_marker(runner, &roles.active)?;
    runner.sh(
        &roles.active,
        "for p in $(pgrep -x mfsmaster); do echo 1000 >/proc/$p/oom_score_adj; done; echo f \
         >/proc/sysrq-trigger",
    )?;
    runner.wait_for_restart(&roles.active, 90)
}

/// Cuts a node's power and marks it as unreachable in the timeline.
pub fn power_off(runner: &ChaosRunner, node: &str) -> InjectionResult {
    runner.world.crash(node)?;
    runner.timeline.set_unreachable(node, true);
    Ok(())
}

/// Marks a node as reachable in the timeline and boots it.
pub fn power_on(runner: &ChaosRunner, node: &str) -> InjectionResult {
    runner.timeline.set_unreachable(node, false);
    runner.world.boot_after_crash(node)
}

/// Cuts the active master's power, waits until the standby serves, and boots the old master again.
pub fn active_power_cut(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    power_off(runner, &roles.active)?;
    let took_over = runner.wait_until_serving(&roles.standby, 90);
    power_on(runner, &roles.active)?;
    took_over
}

fn active_rebooted(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.world.lab().reboot(&roles.active).map_err(|e| e.to_string())?;
    runner.wait_until_serving(&roles.standby, 60)
}

/// Disconnects a node and runs `while_isolated`. Reconnects the node after at least `seconds`,
/// whatever the result.
fn isolate_node(
    runner: &ChaosRunner,
    node: &str,
    seconds: u64,
    while_isolated: impl FnOnce() -> InjectionResult,
) -> InjectionResult {
    runner.timeline.set_unreachable(node, true);
    runner.world.lab().disconnect(node, &[]).map_err(|e| e.to_string())?;
    let begin = std::time::Instant::now();
    let result = while_isolated();
    runner.sleep_secs(seconds.saturating_sub(begin.elapsed().as_secs()));
    let reconnected = runner.world.lab().reconnect(Some(node)).map_err(|e| e.to_string());
    runner.timeline.set_unreachable(node, false);
    result.and(reconnected)
}

fn active_cut_off(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    isolate_node(runner, &roles.active, 40, || runner.wait_until_serving(&roles.standby, 90))
}

/// Disconnects the active master first from the chunkservers and then from everything. A write that
/// the client begins in between exists only in the changelog, and must be rolled back before
/// mfsmaster starts.
fn chunkservers_go_first(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    // Chunkservers that started more recently do not give a definite answer.
    for chunkserver in WITNESSES {
        runner.wait_until("chunkservers are up for three minutes", 200, || {
            runner.sh(chunkserver, "[ $(cut -d. -f1 /proc/uptime) -ge 185 ]").is_ok()
        })?;
    }

    runner.world.lab().disconnect(&roles.active, &WITNESSES).map_err(|e| e.to_string())?;
    // Make sure that one file is created in that interval.
    let name = format!("cut-{}", runner.sh(&roles.active, "date +%s")?.trim());
    runner.sh(
        READER_NODE,
        &format!(
            "setsid sh -c 'echo new >/mnt/mfs/{name}; rm /mnt/mfs/{name}' </dev/null >/dev/null \
             2>&1 &"
        ),
    )?;

    let begun = format!(
        "l=/data/drbd/mfs/changelog.0.mfs; i=$(sed -n 's/.*|CREATE(1,{name},.*)://p' $l) && grep \
         -q \"|WRITE($i,0,1,\" $l"
    );
    runner.wait_until("a file was begun that no chunkserver knows", 10, || {
        runner.sh(&roles.active, &begun).is_ok()
    })?;
    active_cut_off(runner, roles)?;

    let back = "journalctl -u moosefs-master --since -3min --no-pager | grep 'a chunk that no \
                chunkserver has'";
    runner.sh(&roles.standby, back).map(drop)
}

fn masters_partitioned(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.world.lab().disconnect(&roles.active, &[&roles.standby]).map_err(|e| e.to_string())?;
    runner.sleep_secs(20);
    runner.world.lab().reconnect(Some(&roles.active)).map_err(|e| e.to_string())
}

fn standby_cut_off(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    isolate_node(runner, &roles.standby, 20, || Ok(()))
}

fn standby_power_cut(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    power_off(runner, &roles.standby)?;
    runner.sleep_secs(10);
    power_on(runner, &roles.standby)
}

fn standby_rebooted(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.world.lab().reboot(&roles.standby).map_err(|e| e.to_string())
}

fn both_power_cut(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    [power_off, power_on].into_iter().try_for_each(|switch| {
        std::thread::scope(|scope| {
            let standby = scope.spawn(|| switch(runner, &roles.standby));
            let active = switch(runner, &roles.active);
            active.and(
                standby
                    .join()
                    .unwrap_or_else(|_| Err("the standby's power switch has panicked".into())),
            )
        })
    })
}

fn keepalived_killed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(&roles.active, "pkill -KILL -x keepalived")?;
    runner.sleep_secs(15);
    Ok(())
}

fn agent_killed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(&roles.active, "systemctl kill -s KILL mfs-ha")?;
    runner.sleep_secs(10);
    Ok(())
}

fn workers_killed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    for node in [&roles.active, &roles.standby] {
        runner.sh(node, "systemctl kill -s KILL mfs-ha")?;
    }
    clear_restart_marker(runner, &roles.active)?;
    runner.sh(&roles.active, "pkill -KILL -x mfsmaster").map(drop)
}

fn disk_detached(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(&roles.active, "drbdadm detach --force mfs")?;
    let moved = runner.wait_until_serving(&roles.standby, 90);
    runner.sleep_secs(3);
    // In real life an operator would replace the disk.
    runner.sh(&roles.active, "drbdadm attach mfs").map(drop).and(moved)
}

/// Replaces the device-mapper table under DRBD with one that returns errors, and restores it after
/// the failover.
fn disk_fails(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let break_disk = "dm=$(dmsetup ls | cut -f1 | grep -v '^No' | head -n 1) && dmsetup table $dm \
                      >/root/table && dmsetup reload $dm --table \"0 $(cut -d' ' -f2 /root/table) \
                      error\" && dmsetup suspend --noflush --nolockfs $dm && dmsetup resume $dm";
    runner.sh(&roles.active, break_disk)?;
    let moved = runner.wait_until_serving(&roles.standby, 90);
    runner.sleep_secs(3);
    let repair_disk = "dm=$(dmsetup ls | cut -f1 | head -n 1) && dmsetup reload $dm /root/table && \
                       dmsetup suspend --noflush --nolockfs $dm && dmsetup resume $dm && drbdadm \
                       attach mfs";
    runner.sh(&roles.active, repair_disk).map(drop).and(moved)
}

/// Suspends the active master's disk. Nothing that waits for it can be killed or unmounted, so the
/// node must reboot itself, after which the disk works again.
fn disk_hangs(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(
        &roles.active,
        "dmsetup suspend --noflush --nolockfs $(dmsetup ls | cut -f1 | head -n 1)",
    )?;
    runner.wait_until_serving(&roles.standby, 120)
}

fn witness_off(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let lab = runner.world.lab();
    lab.disconnect(WITNESSES[0], &[]).map_err(|e| e.to_string())?;
    let result = active_power_cut(runner, roles);
    lab.reconnect(Some(WITNESSES[0])).map_err(|e| e.to_string()).and(result)
}

/// Stops only the witness services for 20 s. The chunkservers keep running, so that the client
/// would notice any harm.
fn witnesses_off(runner: &ChaosRunner, _: &RolesBeforeFault) -> InjectionResult {
    for witness in WITNESSES {
        runner.sh(witness, "systemctl stop mfs-witness.socket")?;
    }
    runner.sleep_secs(20);
    WITNESSES
        .iter()
        .try_for_each(|witness| runner.sh(witness, "systemctl start mfs-witness.socket").map(drop))
}

/// Sets `$i` to the network interface that has the node's own address.
const SET_INTERFACE_VAR: &str = "i=$(ip -o -4 addr show | sed -n 's/^[0-9]*: \\([a-z0-9]*\\) *inet \
                                 172.16.2.4[12].*/\\1/p' | head -n 1)";

fn vip_doubled(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(
        &roles.standby,
        &format!(
            "{SET_INTERFACE_VAR}; ip addr add {VIP}/24 dev $i && (arping -q -A -c 2 -w 2 -I $i \
             {VIP} || :)"
        ),
    )?;
    runner.sleep_secs(5);
    Ok(())
}

fn vip_removed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(
        &roles.active,
        &format!(
            "ip addr del $(ip -o -4 addr show | grep -o '{VIP}/[0-9]*') dev $(ip -o -4 addr show | \
             grep '{VIP}/' | cut -d' ' -f2)"
        ),
    )?;
    runner.sleep_secs(5);
    Ok(())
}

fn volume_full(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner
        .world
        .lab()
        .fill_file_system(&roles.active, "/data/drbd", false)
        .map_err(|e| e.to_string())?;
    runner.sleep_secs(20);
    let holder = runner.timeline.serving_node().unwrap_or_else(|| roles.active.clone());
    runner.world.lab().fill_file_system(&holder, "/data/drbd", true).map_err(|e| e.to_string())
}

fn clock_jumps(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let lab = runner.world.lab();
    lab.shift_clock(&roles.active, 600)
        .and_then(|()| lab.shift_clock(&roles.standby, -600))
        .map_err(|e| e.to_string())?;
    runner.sleep_secs(5);
    let result = master_killed_twice(runner, roles);
    lab.shift_clock(&roles.active, -600)
        .and_then(|()| lab.shift_clock(&roles.standby, 600))
        .map_err(|e| e.to_string())
        .and(result)
}

fn short_isolation(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    isolate_node(runner, &roles.active, 6, || Ok(()))
}

fn reconnected_during_primary_overlap(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
) -> InjectionResult {
    isolate_node(runner, &roles.active, 9 + super::runner::unix_time_ms() % 3, || Ok(()))
}

/// Shuts down the XFS on the volume, as corruption or a log error would. Everything that mfsmaster
/// writes afterwards is lost without it noticing.
fn volume_shut_down(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(&roles.active, "xfs_io -x -c shutdown /data/drbd")?;
    runner.wait_until_serving(&roles.standby, 90)
}

fn stale_standby(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    boot_stale_master_alone(runner, &roles.standby, &roles.active)
}

fn stale_active(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    for node in [&roles.active, &roles.standby] {
        runner.sh(node, "mfs-ha hold 600 chaos")?;
    }
    boot_stale_master_alone(runner, &roles.active, &roles.standby)
}

/// Detaches the disk of `stale`, cuts the power of both masters, and boots `stale` 40 s before
/// `newest`, which alone has the newest data. Fails if `stale` became Primary.
fn boot_stale_master_alone(runner: &ChaosRunner, stale: &str, newest: &str) -> InjectionResult {
    runner.sh(stale, "drbdadm detach --force mfs")?;
    runner.wait_until("the one with the data has the votes", 30, || {
        runner.sh(newest, "test -s /var/lib/mfs-ha/holding").is_ok()
    })?;
    runner.sleep_secs(5);
    power_off(runner, newest)?;
    power_off(runner, stale)?;
    power_on(runner, stale)?;
    runner.sleep_secs(40);
    let is_primary = runner.sh(stale, "drbd | grep -q ro:Primary").is_ok();
    power_on(runner, newest)?;
    if is_primary { Err(format!("{stale} is Primary with old data")) } else { Ok(()) }
}
