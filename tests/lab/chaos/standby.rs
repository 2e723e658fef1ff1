//! Faults that make a standby look healthy although it cannot serve. Each of them once passed the
//! health checks and then broke a failover.

use super::runner::{ChaosRunner, RolesBeforeFault, WITNESSES};
use super::scenarios::{InjectionResult, active_power_cut, power_off, power_on};

/// Sets `$a` to the node's own address with its prefix, and `$i` to its interface.
const SET_ADDRESS_VARS: &str = "set -- $(ip -o -4 addr show | sed -n 's/^[0-9]*: \\([a-z0-9]*\\) \
                                *inet \\(172.16.2.4[12].[0-9]*\\) .*/\\1 \\2/p' | head -n 1); i=$1 \
                                a=$2";

/// Prints the cursor of the last journal entry. A timestamp would not do, because an earlier fault
/// may have changed the clock.
pub const PRINT_JOURNAL_CURSOR: &str =
    "journalctl -n 1 -o cat --show-cursor --no-pager | sed -n 's/^-- cursor: //p'";

/// Simulates a failure of the active master's disk. mfsmaster is killed first and kept from
/// restarting, because without a disk it would acknowledge changes that it cannot persist.
pub const FAIL_ACTIVE_DISK: &str = "read -r up _ </proc/uptime; echo ${up%.*} \
                                    >/run/mfs-ha/restarted; pkill -KILL -x mfsmaster; drbdadm \
                                    detach --force mfs";
/// A shell condition that holds once the node has demoted itself after that failure and holds the
/// votes.
pub const HAS_STEPPED_DOWN: &str = "test -s /var/lib/mfs-ha/holding && ! drbd | grep -q ro:Primary";

/// Waits until the standby is in sync and reports that it could take over, and keepalived is in the
/// backup state.
fn wait_until_standby_ready(runner: &ChaosRunner, node: &str, seconds: u64) -> InjectionResult {
    let condition = "mfs-ha check && mfs-ha prove && [ $(cat /run/mfs-ha/wish) = backup ] && drbd \
                     | grep -q 'cs:Connected .* ds:UpToDate/UpToDate'";
    runner.wait_until(&format!("{node} could take over"), seconds, || {
        runner.sh(node, condition).is_ok()
    })
}

/// Starts keepalived on the standby before its address exists, then forces a failover. keepalived
/// binds to the address only once and stays in FAULT if it appears later. DRBD gives up for good
/// when the address disappears.
pub fn late_address(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let cursor = runner.sh(&roles.standby, PRINT_JOURNAL_CURSOR)?;
    let drop_in = "/run/systemd/system/keepalived.service.d/zz.conf";
    let line = format!(
        "mkdir -p ${{f%/*}}; printf '[Service]\\nExecStartPre=\\n' >$f; systemctl daemon-reload; \
         {SET_ADDRESS_VARS}; systemctl stop keepalived; ip addr del $a dev $i; systemctl start \
         keepalived; sleep 4; ip addr add $a dev $i; rm $f; systemctl daemon-reload"
    );
    runner.sh(
        &roles.standby,
        &format!(
            "f={drop_in}; export f; setsid sh -c '{}' >/root/late 2>&1 </dev/null &",
            line.replace('\'', "'\\''")
        ),
    )?;
    runner.sleep_secs(6);
    runner.wait_until("the address is back", 30, || {
        runner
            .sh(&roles.standby, "! test -e /run/systemd/system/keepalived.service.d/zz.conf")
            .is_ok()
    })?;
    wait_until_standby_ready(runner, &roles.standby, 180)?;

    // Both problems must have occurred and been repaired by the HA agent.
    for repair_message in ["restarting keepalived", "is StandAlone: trying again"] {
        runner.sh(
            &roles.standby,
            &format!(
                "journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep '{repair_message}'",
                cursor.trim()
            ),
        )?;
    }
    active_power_cut(runner, roles)
}

/// Changes the uid of mfsmaster's account on the standby, then forces a failover. Packages assign
/// the next free uid, which differs between machines.
pub fn different_uid(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let renumber = "systemctl stop moosefs-metalogger; old=$(id -u mfs); new=$((old == 4711 ? 4712 \
                    : 4711)); sed -i \"s/^mfs:\\([^:]*\\):$old:/mfs:\\1:$new:/\" /etc/passwd; find \
                    /var/lib/mfs /etc/mfs -xdev -user $old -exec chown -h mfs {} +; systemctl \
                    start moosefs-metalogger; [ $(id -u mfs) = $new ]";
    runner.sh(&roles.standby, renumber)?;
    active_power_cut(runner, roles)
}

/// Leaves an emergency metadata file of an abandoned history on the standby, then forces a
/// failover. The file belongs to the same file system and has a higher version than will ever be
/// reached.
pub fn stale_emergency_file(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let leave = "cp /var/lib/mfs/metadata_ml.mfs.back /tmp/metadata.mfs.emergency && printf \
                 '\\000\\000\\000\\000\\177\\000\\000\\000' | dd of=/tmp/metadata.mfs.emergency \
                 bs=1 seek=8 conv=notrunc 2>/dev/null && chown mfs /tmp/metadata.mfs.emergency";
    runner.sh(&roles.standby, leave)?;
    active_power_cut(runner, roles)?;
    runner
        .sh(
            &roles.standby,
            "ls /tmp/metadata.mfs.emergency.aside-* && rm /tmp/metadata.mfs.emergency.aside-*",
        )
        .map(drop)
}

/// Provisions another VRRP router id and then the original one, and checks that the service never
/// moves. With a new router id, keepalived forgets which master it had elected.
pub fn keepalived_changed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let cursor = runner.sh(&roles.active, PRINT_JOURNAL_CURSOR)?;
    let vip_line = "vip: 172.16.2.47\n";
    let steps = ["provision", "--only", "takeover,serving,standby", "--yes"];
    let other_id = format!("{vip_line}keepalived: {{router_id: 77}}\n");

    // If only the standby were changed, it would hear no peer and elect itself.
    let one_master_run = runner.world.mfsctl_with_inventory_edit(
        vip_line,
        &other_id,
        &[&steps[..], &["--limit", &roles.standby]].concat(),
        300,
    );
    if one_master_run.code != Some(3)
        || !one_master_run.stderr.contains("could no longer communicate")
    {
        return Err(format!(
            "provision of one master: {:?}: {}",
            one_master_run.code, one_master_run.stderr
        ));
    }

    let changed_run = runner.world.mfsctl_with_inventory_edit(vip_line, &other_id, &steps, 300);
    let reverted_run = runner.world.mfsctl(&steps, 300);
    if (changed_run.code, reverted_run.code) != (Some(0), Some(0)) {
        return Err(format!(
            "provision: {:?} {:?}: {}{}{}{}",
            changed_run.code,
            reverted_run.code,
            changed_run.stdout,
            changed_run.stderr,
            reverted_run.stdout,
            reverted_run.stderr
        ));
    }

    check_not_demoted(runner, &roles.active, &cursor)?;
    wait_until_standby_ready(runner, &roles.standby, 90)
}

/// Fails if the node began a demotion after the journal position `cursor`.
fn check_not_demoted(runner: &ChaosRunner, node: &str, cursor: &str) -> InjectionResult {
    runner
        .sh(
            node,
            &format!(
                "! journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep 'demote: begin'",
                cursor.trim()
            ),
        )
        .map(drop)
}

/// Delivers keepalived's `backup` notification after a later `master`, and checks that it is
/// ignored. Each notification is a process, so the one started first may arrive last.
pub fn notifications_reordered(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let cursor = runner.sh(&roles.active, PRINT_JOURNAL_CURSOR)?;
    let script = "setsid sh -c 'sleep 4; exec /usr/local/sbin/mfs-ha notify backup' </dev/null \
                  >/dev/null 2>&1 & sleep 1; /usr/local/sbin/mfs-ha notify master; sleep 8; grep \
                  -q master /run/mfs-ha/wish";
    runner.sh(&roles.active, script)?;
    runner.sh(
        &roles.active,
        &format!(
            "journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep 'notify backup: older'",
            cursor.trim()
        ),
    )?;
    check_not_demoted(runner, &roles.active, &cursor)
}

/// Makes the standby's volume look like that of another cluster. DRBD refuses it permanently, and
/// one `split-brain resolve` must repair it.
pub fn foreign_data(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let exchange = "d=$(drbdadm sh-ll-dev mfs) && drbdadm down mfs && drbdmeta --force 0 v08 $d \
                    internal set-gi 1234567890ABCDEE:0:0:0:1:1:0:0:0:0:0 && drbdadm up mfs";
    runner.sh(&roles.standby, exchange)?;
    runner.wait_until("DRBD refuses it", 60, || {
        runner.sh(&roles.standby, "drbd | grep -q cs:StandAlone").is_ok()
    })?;

    let resolve_run = runner.world.mfsctl(
        &["split-brain", "resolve", "--keep", &roles.active, "--discard", &roles.standby, "--yes"],
        400,
    );
    if resolve_run.code != Some(0) {
        return Err(format!(
            "split-brain resolve: exit {:?}: {} {}",
            resolve_run.code, resolve_run.stdout, resolve_run.stderr
        ));
    }
    wait_until_standby_ready(runner, &roles.standby, 90)
}

/// Drops the packets from the active master to the standby for 20 s, but not those in the other
/// direction.
pub fn one_way_partition(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let standby_address = if roles.standby == "m1" { "172.16.2.41" } else { "172.16.2.42" };
    runner.sh(&roles.active, &format!("ip route add blackhole {standby_address}/32"))?;
    runner.sleep_secs(20);
    runner.sh(&roles.active, &format!("ip route del blackhole {standby_address}/32")).map(drop)
}

/// Erases one witness's recorded vote while the standby has stale data. The other witnesses must
/// still keep that standby from serving.
pub fn witness_loses_vote(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    power_off(runner, &roles.standby)?;
    let has_vote = format!("grep -q '^{} ' /var/lib/mfs-witness/mfs", roles.active);
    runner.wait_until("the active node has the witness's word", 60, || {
        runner.sh("cs1", &has_vote).is_ok()
    })?;

    // Let the client write data that only the active master has.
    runner.sleep_secs(5);
    // The witness stays stopped until the active master is off, which would otherwise renew the
    // vote.
    runner.sh("cs1", "systemctl stop mfs-witness.socket && rm -rf /var/lib/mfs-witness/*")?;
    power_off(runner, &roles.active)?;
    runner.sh("cs1", "systemctl start mfs-witness.socket")?;
    power_on(runner, &roles.standby)?;
    runner.sleep_secs(40);

    let is_primary = runner.sh(&roles.standby, "drbd | grep -q ro:Primary").is_ok();
    power_on(runner, &roles.active)?;
    if is_primary { Err(format!("{} is Primary with old data", roles.standby)) } else { Ok(()) }
}

/// Simulates a day of downtime of the standby, then forces a failover. More blocks change than
/// DRBD's activity log covers, and the master's changelogs no longer connect to those of the
/// standby's metalogger.
pub fn off_for_a_day(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    power_off(runner, &roles.standby)?;
    runner.sh(
        &roles.active,
        "dd if=/dev/urandom of=/data/drbd/day bs=1M count=80 conv=fsync 2>/dev/null; rm \
         /data/drbd/day",
    )?;
    runner.sleep_secs(20);
    power_on(runner, &roles.standby)?;
    runner.wait_until("it answers again", 120, || runner.sh(&roles.standby, "true").is_ok())?;
    runner.sh(
        &roles.standby,
        "systemctl stop moosefs-metalogger; rm -f /var/lib/mfs/changelog_ml.*; systemctl start \
         moosefs-metalogger",
    )?;
    wait_until_standby_ready(runner, &roles.standby, 180)?;
    active_power_cut(runner, roles)
}

/// Fails the only disk with the newest data while the standby is down.
///
/// Next to a diskless peer, DRBD takes the standby's stale data for the newest. A master may serve
/// again only when the disk is back, as `mfsctl status` advises, and nothing may be lost.
pub fn newest_disk_fails(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    runner.sh(&roles.standby, "drbdadm down mfs")?;
    runner.wait_until("the active node knows that it was shut down", 20, || {
        runner.sh(&roles.active, "drbd | grep -q ds:UpToDate/Outdated").is_ok()
    })?;

    // Let the client write data that only the active master has.
    runner.sleep_secs(10);
    runner.sh(&roles.active, FAIL_ACTIVE_DISK)?;
    let stepped_down = runner.wait_until("it steps down, and has the votes", 60, || {
        runner.sh(&roles.active, HAS_STEPPED_DOWN).is_ok()
    });
    runner.sh(&roles.standby, "drbdadm up mfs")?;

    // The standby is either in a fault state because the witnesses name its peer, or unfit because
    // the peer has let go of it.
    let refusal = "mfs-ha status | grep -E '^why=.*(no disk now|newer data)'";
    let refused = runner
        .wait_until("the old data are refused", 60, || runner.sh(&roles.standby, refusal).is_ok());
    let status = runner.world.mfsctl(&["status", "--format", "json"], 120).stdout;
    let is_primary = runner.sh(&roles.standby, "drbd | grep -q ro:Primary").is_ok();

    // The disk is intact, and a reboot attaches it.
    let rebooted = runner.world.lab().reboot(&roles.active).map_err(|e| e.to_string());
    if is_primary {
        return Err(format!("{} is Primary with old data", roles.standby));
    }

    stepped_down.and(refused).and(rebooted)?;
    if status.contains("reattach the missing disk") {
        Ok(())
    } else {
        Err(format!("no advice to bring the disk back: {status}"))
    }
}

/// Like [`newest_disk_fails`], but only DRBD's metadata show that the standby is outdated. No
/// witness has a vote, the diskless master's HA agent is stopped, and that of the standby starts
/// after DRBD has connected.
pub fn outdated_unobserved(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let on_witnesses = |command: &str| {
        WITNESSES.iter().try_for_each(|witness| runner.sh(witness, command).map(drop))
    };
    let wait_for_drbd = |node: &str, state: &str| {
        runner.sh(node, &format!("until drbd | grep -q {state}; do sleep 0.5; done"))
    };
    on_witnesses("systemctl stop mfs-witness.socket")?;
    runner.sh(&roles.standby, "systemctl stop mfs-ha && drbdadm down mfs")?;

    // Let the client write data that only the active master has.
    runner.sleep_secs(3);
    runner.sh(&roles.active, FAIL_ACTIVE_DISK)?;
    wait_for_drbd(&roles.active, "ro:Secondary/")?;
    runner.sh(&roles.active, "systemctl stop mfs-ha && test ! -e /var/lib/mfs-ha/holding")?;
    on_witnesses("systemctl start mfs-witness.socket")?;
    runner.sh(&roles.standby, "test ! -e /var/lib/mfs-ha/older && mfs-ha bring-up")?;
    wait_for_drbd(&roles.standby, "/Diskless")?;

    let refused = runner.sh(
        &roles.standby,
        "systemctl start mfs-ha && sleep 15 && ! drbd | grep ro:Primary && test ! -e \
         /var/lib/mfs-ha/holding",
    );

    // The disk is intact, and a reboot attaches it.
    runner.world.lab().reboot(&roles.active).map_err(|e| e.to_string())?;
    refused.map(drop)
}

/// Lets the witnesses record the active master's claim but drops their replies until the masters
/// are reconnected, then forces a failover. If those votes stayed, they would keep the standby from
/// taking over.
pub fn witness_replies_lost(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let cursor = runner.sh(&roles.active, PRINT_JOURNAL_CURSOR)?;
    // Only the first line, the nonce, gets through.
    let lose = "cp -p /usr/local/sbin/mfs-witness /root/witness; sed -i 's/^exec .*/& | sed -n -u \
                1p/' /usr/local/sbin/mfs-witness";
    WITNESSES.iter().try_for_each(|witness| runner.sh(witness, lose).map(drop))?;

    let lab = runner.world.lab();
    lab.disconnect(&roles.active, &[&roles.standby]).map_err(|e| e.to_string())?;
    let written = format!("grep '^{} ' /var/lib/mfs-witness/mfs", roles.active);
    let claimed = runner.wait_until("the witnesses name the active node", 9, || {
        WITNESSES.iter().all(|witness| runner.sh(witness, &written).is_ok())
    });
    lab.reconnect(Some(&roles.active)).map_err(|e| e.to_string())?;

    let back = format!(
        "journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep 'the peer is back'",
        cursor.trim()
    );
    let unheard = runner.wait_until("it hears its peer, not the witnesses", 20, || {
        runner.sh(&roles.active, &back).is_ok()
    });
    WITNESSES.iter().try_for_each(|witness| {
        runner.sh(witness, "cp -p /root/witness /usr/local/sbin/mfs-witness").map(drop)
    })?;
    claimed.and(unheard)?;

    let active = runner.wait_until_stable(120)?;
    let standby = ChaosRunner::peer_of(&active).to_owned();
    wait_until_standby_ready(runner, &standby, 60)?;
    active_power_cut(runner, &RolesBeforeFault { active, standby })
}

/// Fails the active master's disk while no witness answers, so that the standby has to wait for
/// them.
///
/// Then both masters lose power, the witnesses lose their votes, and the failed disk works again.
/// Only the old master's own persistent state shows that its data is stale.
pub fn failed_disk_is_back(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    WITNESSES.iter().try_for_each(|witness| {
        runner.sh(witness, "systemctl stop mfs-witness.socket").map(drop)
    })?;
    runner.sh(&roles.active, FAIL_ACTIVE_DISK)?;
    runner.sleep_secs(15);

    let waited = runner.sh(&roles.standby, "! drbd | grep ro:Primary");
    WITNESSES.iter().try_for_each(|witness| {
        runner.sh(witness, "systemctl start mfs-witness.socket").map(drop)
    })?;

    let moved = waited.and_then(|_| runner.wait_until_serving(&roles.standby, 120));
    // Let the client write data that only the new active master has.
    runner.sleep_secs(10);
    power_off(runner, &roles.standby)?;
    power_off(runner, &roles.active)?;
    WITNESSES
        .iter()
        .try_for_each(|witness| runner.sh(witness, "rm -f /var/lib/mfs-witness/mfs").map(drop))?;
    power_on(runner, &roles.active)?;
    runner.sleep_secs(40);

    let is_primary = runner.sh(&roles.active, "drbd | grep -q ro:Primary").is_ok();
    let status = runner.world.mfsctl(&["status", "--format", "json"], 120).stdout;
    power_on(runner, &roles.standby)?;
    moved?;
    match is_primary {
        true => Err(format!("{} is Primary with old data", roles.active)),
        false if status.contains("bring back the other master with its disk") => Ok(()),
        false => Err(format!("no advice to bring back {}: {status}", roles.standby)),
    }
}
