//! Standbys that look well and are not: each of these was green once, and then could not serve.

use super::arena::{Arena, Roles, WITNESSES};
use super::scenarios::{Done, active_power_cut, boot, crash};

/// The node's own address with its prefix in `$a`, its interface in `$i`.
const OWN: &str = "set -- $(ip -o -4 addr show | sed -n 's/^[0-9]*: \\([a-z0-9]*\\) *inet \\(172.16.2.4[12].[0-9]*\\) .*/\\1 \\2/p' | head -n 1); i=$1 a=$2";

/// The journal's last entry. A time would not do: an earlier fault may have set the clock.
const CURSOR: &str = "journalctl -n 1 -o cat --show-cursor --no-pager | sed -n 's/^-- cursor: //p'";

/// The active node's disk fails. mfsmaster ends first, and is not started again: without a disk it would acknowledge what it cannot keep.
pub const DISK_FAILS: &str =
    "read -r up _ </proc/uptime; echo ${up%.*} >/run/mfs-ha/restarted; pkill -KILL -x mfsmaster; drbdadm detach --force mfs";
/// 0 when it has stepped down after that, and has the votes.
pub const STEPPED_DOWN: &str = "test -s /var/lib/mfs-ha/holding && ! grep -q ro:Primary /proc/drbd";

/// Waits until the standby says that it could take over, and keepalived agrees.
fn ready(a: &Arena, node: &str, seconds: u64) -> Done {
    let all =
        "mfs-ha check && mfs-ha prove && [ $(cat /run/mfs-ha/wish) = backup ] && grep -q 'cs:Connected .* ds:UpToDate/UpToDate' /proc/drbd";
    a.until(&format!("{node} could take over"), seconds, || a.sh(node, all).is_ok())
}

/// keepalived binds to the address once, and stays in FAULT where it came later; DRBD gives up for good where it went away.
pub fn late_address(a: &Arena, r: &Roles) -> Done {
    let begin = a.sh(&r.standby, CURSOR)?;
    let waits_for_none = "/run/systemd/system/keepalived.service.d/zz.conf";
    let line = format!(
        "mkdir -p ${{f%/*}}; printf '[Service]\\nExecStartPre=\\n' >$f; systemctl daemon-reload; {OWN}; systemctl stop keepalived; \
         ip addr del $a dev $i; systemctl start keepalived; sleep 4; ip addr add $a dev $i; rm $f; systemctl daemon-reload"
    );
    a.sh(
        &r.standby,
        &format!("f={waits_for_none}; export f; setsid sh -c '{}' >/root/late 2>&1 </dev/null &", line.replace('\'', "'\\''")),
    )?;
    a.pause(6);
    a.until("the address is back", 30, || a.sh(&r.standby, "! test -e /run/systemd/system/keepalived.service.d/zz.conf").is_ok())?;
    ready(a, &r.standby, 180)?;
    // Both were so, and neither ended by itself.
    for mended in ["restarting keepalived", "is StandAlone: trying again"] {
        a.sh(&r.standby, &format!("journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep '{mended}'", begin.trim()))?;
    }
    active_power_cut(a, r)
}

/// Packages give mfsmaster's account the next free number, which differs from machine to machine.
pub fn other_account(a: &Arena, r: &Roles) -> Done {
    let renumber = "systemctl stop moosefs-metalogger; old=$(id -u mfs); new=$((old == 4711 ? 4712 : 4711)); \
        sed -i \"s/^mfs:\\([^:]*\\):$old:/mfs:\\1:$new:/\" /etc/passwd; find /var/lib/mfs /etc/mfs -xdev -user $old -exec chown -h mfs {} +; \
        systemctl start moosefs-metalogger; [ $(id -u mfs) = $new ]";
    a.sh(&r.standby, renumber)?;
    active_power_cut(a, r)
}

/// What an abandoned history left: the same file system, and a version above all that will be reached.
pub fn emergency_left(a: &Arena, r: &Roles) -> Done {
    let leave = "cp /var/lib/mfs/metadata_ml.mfs.back /tmp/metadata.mfs.emergency && \
        printf '\\000\\000\\000\\000\\177\\000\\000\\000' | dd of=/tmp/metadata.mfs.emergency bs=1 seek=8 conv=notrunc 2>/dev/null && \
        chown mfs /tmp/metadata.mfs.emergency";
    a.sh(&r.standby, leave)?;
    active_power_cut(a, r)?;
    a.sh(&r.standby, "ls /tmp/metadata.mfs.emergency.aside-* && rm /tmp/metadata.mfs.emergency.aside-*").map(drop)
}

/// With another router id keepalived forgets whom it had elected.
pub fn keepalived_changed(a: &Arena, r: &Roles) -> Done {
    let begin = a.sh(&r.active, CURSOR)?;
    let own = "vip: 172.16.2.47\n";
    let steps = ["provision", "--only", "takeover,serving,standby", "--yes"];
    let other_id = format!("{own}keepalived: {{router_id: 77}}\n");
    // Alone the standby would hear nobody, and elect itself.
    let half = a.world.with(own, &other_id, &[&steps[..], &["--limit", &r.standby]].concat(), 300);
    if half.code != Some(3) || !half.err.contains("would not hear each other") {
        return Err(format!("provision of one master: {:?}: {}", half.code, half.err));
    }
    let other = a.world.with(own, &other_id, &steps, 300);
    let back = a.world.mfsctl(&steps, 300);
    if (other.code, back.code) != (Some(0), Some(0)) {
        return Err(format!("provision: {:?} {:?}: {}{}{}{}", other.code, back.code, other.out, other.err, back.out, back.err));
    }
    served_on(a, &r.active, &begin)?;
    ready(a, &r.standby, 90)
}

/// Fails where that node let go of the service since then.
fn served_on(a: &Arena, node: &str, since: &str) -> Done {
    a.sh(node, &format!("! journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep 'demote: begin'", since.trim())).map(drop)
}

/// keepalived's words are processes: the one made first may come last.
pub fn word_overtaken(a: &Arena, r: &Roles) -> Done {
    let begin = a.sh(&r.active, CURSOR)?;
    let words = "setsid sh -c 'sleep 4; exec /usr/local/sbin/mfs-ha notify backup' </dev/null >/dev/null 2>&1 & \
        sleep 1; /usr/local/sbin/mfs-ha notify master; sleep 8; grep -q master /run/mfs-ha/wish";
    a.sh(&r.active, words)?;
    a.sh(&r.active, &format!("journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep 'notify backup: older'", begin.trim()))?;
    served_on(a, &r.active, &begin)
}

/// Data of another cluster: DRBD refuses them for ever, and one command heals it.
pub fn foreign_data(a: &Arena, r: &Roles) -> Done {
    let exchange = "d=$(drbdadm sh-ll-dev mfs) && drbdadm down mfs && \
        drbdmeta --force 0 v08 $d internal set-gi 1234567890ABCDEE:0:0:0:1:1:0:0:0:0:0 && drbdadm up mfs";
    a.sh(&r.standby, exchange)?;
    a.until("DRBD refuses it", 60, || a.sh(&r.standby, "grep -q cs:StandAlone /proc/drbd").is_ok())?;
    let healed = a.world.mfsctl(&["split-brain", "resolve", "--keep", &r.active, "--discard", &r.standby, "--yes"], 400);
    if healed.code != Some(0) {
        return Err(format!("split-brain resolve: exit {:?}: {} {}", healed.code, healed.out, healed.err));
    }
    ready(a, &r.standby, 90)
}

/// The active node hears the standby, which hears nothing of it.
pub fn cut_one_way(a: &Arena, r: &Roles) -> Done {
    let other = if r.standby == "m1" { "172.16.2.41" } else { "172.16.2.42" };
    a.sh(&r.active, &format!("ip route add blackhole {other}/32"))?;
    a.pause(20);
    a.sh(&r.active, &format!("ip route del blackhole {other}/32")).map(drop)
}

/// A witness that lost its disk does not know who has its word: the others still keep old data from serving.
pub fn witness_forgets(a: &Arena, r: &Roles) -> Done {
    crash(a, &r.standby)?;
    let given = format!("grep -q '^{} ' /var/lib/mfs-witness/mfs", r.active);
    a.until("the active node has the witness's word", 60, || a.sh("cs1", &given).is_ok())?;
    // What only the active node has.
    a.pause(5);
    // The active node would tell it again.
    a.sh("cs1", "systemctl stop mfs-witness.socket && rm -rf /var/lib/mfs-witness/*")?;
    crash(a, &r.active)?;
    a.sh("cs1", "systemctl start mfs-witness.socket")?;
    boot(a, &r.standby)?;
    a.pause(40);
    let serves = a.sh(&r.standby, "grep -q ro:Primary /proc/drbd").is_ok();
    boot(a, &r.active)?;
    if serves { Err(format!("{} is Primary with old data", r.standby)) } else { Ok(()) }
}

/// What a day without it makes: more changed blocks than DRBD's activity log names, and changelogs that do not meet its metalogger's.
pub fn off_for_a_day(a: &Arena, r: &Roles) -> Done {
    crash(a, &r.standby)?;
    a.sh(&r.active, "dd if=/dev/urandom of=/data/drbd/day bs=1M count=80 conv=fsync 2>/dev/null; rm /data/drbd/day")?;
    a.pause(20);
    boot(a, &r.standby)?;
    a.until("it answers again", 120, || a.sh(&r.standby, "true").is_ok())?;
    a.sh(&r.standby, "systemctl stop moosefs-metalogger; rm -f /var/lib/mfs/changelog_ml.*; systemctl start moosefs-metalogger")?;
    ready(a, &r.standby, 180)?;
    active_power_cut(a, r)
}

/// What is acknowledged while the standby is down is on one disk, and that fails. Beside a master without a disk DRBD takes the standby's old
/// data for the newest. Only when the disk is back, as `mfsctl status` advises, does one of them serve again, and nothing is lost.
pub fn newest_disk_fails(a: &Arena, r: &Roles) -> Done {
    a.sh(&r.standby, "drbdadm down mfs")?;
    a.until("the active node knows that it was shut down", 20, || a.sh(&r.active, "grep -q ds:UpToDate/Outdated /proc/drbd").is_ok())?;
    // What only the active node has.
    a.pause(10);
    a.sh(&r.active, DISK_FAILS)?;
    let gave_up = a.until("it steps down, and has the votes", 60, || a.sh(&r.active, STEPPED_DOWN).is_ok());
    a.sh(&r.standby, "drbdadm up mfs")?;
    // In a fault because the witnesses name the other one; or unfit, where that one has let go of it.
    let refusal = "mfs-ha status | grep -E '^why=.*(no disk now|newer data)'";
    let refused = a.until("the old data are refused", 60, || a.sh(&r.standby, refusal).is_ok());
    let advice = a.world.mfsctl(&["status", "--format", "json"], 120).out;
    let serves = a.sh(&r.standby, "grep -q ro:Primary /proc/drbd").is_ok();
    // The disk is good, and a boot attaches it.
    let back = a.world.lab().reboot(&r.active).map_err(|e| e.to_string());
    if serves {
        return Err(format!("{} is Primary with old data", r.standby));
    }
    gave_up.and(refused).and(back)?;
    if advice.contains("bring back the disk that is missing") { Ok(()) } else { Err(format!("no advice to bring the disk back: {advice}")) }
}

/// The witnesses write the active node's claim down, and their answers are lost until the masters hear each other again. Left there, these votes
/// would keep the standby from taking over.
pub fn answers_lost(a: &Arena, r: &Roles) -> Done {
    let begin = a.sh(&r.active, CURSOR)?;
    // Only the first line, the nonce, gets through.
    let lose = "cp -p /usr/local/sbin/mfs-witness /root/witness; sed -i 's/^exec .*/& | sed -n -u 1p/' /usr/local/sbin/mfs-witness";
    WITNESSES.iter().try_for_each(|witness| a.sh(witness, lose).map(drop))?;
    let lab = a.world.lab();
    lab.cut(&r.active, &[&r.standby]).map_err(|e| e.to_string())?;
    let written = format!("grep '^{} ' /var/lib/mfs-witness/mfs", r.active);
    let claimed = a.until("the witnesses name the active node", 9, || WITNESSES.iter().all(|witness| a.sh(witness, &written).is_ok()));
    lab.heal(Some(&r.active)).map_err(|e| e.to_string())?;
    let back = format!("journalctl -t mfs-ha --after-cursor='{}' --no-pager | grep 'the peer is back'", begin.trim());
    let unheard = a.until("it hears its peer, not the witnesses", 20, || a.sh(&r.active, &back).is_ok());
    WITNESSES.iter().try_for_each(|witness| a.sh(witness, "cp -p /root/witness /usr/local/sbin/mfs-witness").map(drop))?;
    claimed.and(unheard)?;
    let active = a.settle(120)?;
    let standby = Arena::other(&active).to_owned();
    ready(a, &standby, 60)?;
    active_power_cut(a, &Roles { active, standby })
}

/// The active node's disk fails while no witness answers: its heir waits for them. Then both lose power, the witnesses lose their votes, and the
/// failed disk works again: only its own note tells that its data are older.
pub fn failed_disk_is_back(a: &Arena, r: &Roles) -> Done {
    WITNESSES.iter().try_for_each(|witness| a.sh(witness, "systemctl stop mfs-witness.socket").map(drop))?;
    a.sh(&r.active, DISK_FAILS)?;
    a.pause(15);
    let waited = a.sh(&r.standby, "! grep ro:Primary /proc/drbd");
    WITNESSES.iter().try_for_each(|witness| a.sh(witness, "systemctl start mfs-witness.socket").map(drop))?;
    let moved = waited.and_then(|_| a.serves(&r.standby, 120));
    // What only that one has.
    a.pause(10);
    crash(a, &r.standby)?;
    crash(a, &r.active)?;
    WITNESSES.iter().try_for_each(|witness| a.sh(witness, "rm -f /var/lib/mfs-witness/mfs").map(drop))?;
    boot(a, &r.active)?;
    a.pause(40);
    let serves = a.sh(&r.active, "grep -q ro:Primary /proc/drbd").is_ok();
    let advice = a.world.mfsctl(&["status", "--format", "json"], 120).out;
    boot(a, &r.standby)?;
    moved?;
    match serves {
        true => Err(format!("{} is Primary with old data", r.active)),
        false if advice.contains("bring back the other master with its disk") => Ok(()),
        false => Err(format!("no advice to bring back {}: {advice}", r.standby)),
    }
}
