//! Metadata on the backing volume, and the resource brought up on it.

use std::time::Duration;

use super::{MAKE_EQUAL, take_down, unequal, with_state};
use crate::fact::HostFacts;
use crate::fact::drbd::{Backing, IS_NINE};
use crate::fact::drbd_status::{Connection, Disk, DrbdRole};
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Cluster, MasterStorage, Node};
use crate::step::storage::disk::{self, FormatCheck, format_command};
use crate::step::storage::lvm::NEW_VOLUME;
use crate::step::{Action, Outcome, Refusal, View, is_primary};

/// What to do where the disk with the newest metadata is gone: on a new one the other master's older data would be copied, and served.
pub const FIND_DISK: &str = "bring back the disk that is missing, then reboot its machine: that disk has the newest metadata; if it is \
                             lost, `mfsctl restore-meta --list` shows who has a copy: restore that before you use a new disk";

/// Longest time two peers may take to find each other: both bring up LVM and DRBD on slow machines.
const CONNECT_WITHIN: Duration = Duration::from_secs(45);

/// 0 when nothing at all lies on the volume `$1`; `blkid` gives 2 then, and also when it cannot read. After [`IS_NINE`].
pub(super) const BLANK: &str =
    r#"test -b "$1" && test -r "$1" || exit 1; blkid -p "$1" >/dev/null; test $? -eq 2 || exit 1; is_nine "$1"; test $? -eq 1"#;
/// 0 when the volume holds nothing or DRBD's own metadata; else says what. DRBD itself wants the first 68 KiB to be zero: a new volume
/// of ours has in them what an earlier one left there, and nobody's data; so it is with metadata of DRBD 9 that `lvcreate` did not know.
/// After [`IS_NINE`].
const NOTHING_FOREIGN: &str = r#"
test -b "$1" || { echo "$1: no such block device" >&2; exit 1; }
found=$(blkid -p -o value -s TYPE -s PTTYPE "$1"); status=$?
if [ "$found" != drbd ] && is_nine "$1"; then
  [ "$status" -eq 2 ] && lvs --noheadings -o lv_tags "$1" | grep -qw "$2" || exit 0
  dd if=/dev/zero of="$1" bs=4096 seek=$((sectors / 8 - 1)) count=1 conv=notrunc,fsync 2>/dev/null || exit
fi
case $found in
drbd) exit 0 ;;
'')
  [ "$status" -ne 2 ] || ! cmp -s -n 69632 "$1" /dev/zero || exit 0
  if [ "$status" -eq 2 ] && lvs --noheadings -o lv_tags "$1" | grep -qw "$2"; then
    dd if=/dev/zero of="$1" bs=69632 count=1 conv=notrunc,fsync 2>/dev/null
    exit
  fi
  found='data of an unknown kind'
  ;;
esac
echo "$1 holds $found: nothing is written over it" >&2
exit 1"#;
/// Makes the metadata; from then on the volume is no new one.
const MAKE: &str = r#"drbdadm create-md "$1" </dev/null || exit
! lvs --noheadings -o lv_tags "$2" | grep -qw "$3" || lvchange -q --deltag "$3" "$2""#;

pub fn metadata(view: &View) -> Outcome {
    let Some(storage) = &view.node.storage else { return Outcome::refused("no storage in the inventory", "give the master a disk") };
    let (lv, resource) = (storage.lv_path(), &view.cluster.drbd.resource);
    match &view.facts.drbd.backing {
        Backing::Drbd => return Outcome::Unchanged(format!("{lv} has DRBD metadata")),
        // A volume that was extended and not yet resized by DRBD has the metadata where it ended before, and looks like its content.
        Backing::Other(_) | Backing::Unreadable if attached(view.cluster, view.facts) => {
            return Outcome::Unchanged(format!("DRBD uses {lv}"));
        }
        Backing::Unreadable => {
            return Outcome::refused(format!("the disk of {lv} does not answer"), "run this again; if it stays so, replace the disk");
        }
        Backing::Other(what) => {
            // So does a volume look that was extended, and whose own metadata DRBD does not find since.
            let look = match what.as_str() {
                "xfs" => "check what it is: after an interrupted `mfsctl grow` it is the cluster's metadata (`mfsctl docs grow`)",
                _ => "check what it is",
            };
            return Outcome::refused(
                format!("{lv} has {what}, which does not belong to DRBD"),
                format!("{look}; if you do not need it, run `wipefs -a {lv}` there, then `mfsctl provision` again"),
            );
        }
        Backing::Absent | Backing::Blank => {}
    }
    if has_lost_newest(view) {
        let (name, peer) = (&view.node.name, &view.cluster.peer(view.node).name);
        return Outcome::refused(format!("{name} served alone until it lost its disk: the data of {peer} may be older"), FIND_DISK);
    }
    if let Some(refusal) = super::sync::unseen_peer(view).or_else(|| unequal(view)) {
        return Outcome::Refused(refusal);
    }
    let (foreign, blank) = (format!("{IS_NINE}{NOTHING_FOREIGN}"), format!("{IS_NINE}{BLANK}"));
    let make = format_command(&lv, FormatCheck::UsersAndData, ["sh", "-c", MAKE, "mfsctl", resource, &lv, NEW_VOLUME]);
    let actions = [
        activate(storage),
        Action::run(format!("check that {lv} has no other data"), ["sh", "-c", &foreign, "mfsctl", &lv, NEW_VOLUME]),
        Action::run(format!("make DRBD metadata on {lv}"), make).only_if(format!("{lv} is empty"), ["sh", "-c", &blank, "mfsctl", &lv]),
    ];
    give_up_content(view, &lv).map_or_else(Outcome::Refused, |first| Outcome::Do(first.into_iter().chain(actions).collect()))
}

/// Refuses a volume that somebody else made and that is in use or has data. With `--overwrite`, the action tags it as a new volume, whose
/// content is nobody's.
fn give_up_content(view: &View, lv: &str) -> Result<Option<Action>, Refusal> {
    let probe = view.facts.blocks.probes.get(lv).filter(|probe| !probe.users.is_empty() || probe.foreign_data.is_some());
    let Some(probe) = probe else { return Ok(None) };
    disk::make_way(view, lv, probe)?;
    let title = format!("ERASE {lv}, which has {}", disk::contents(view, probe).join("; "));
    let tag = Action::run(title, ["lvchange", "-q", "--addtag", NEW_VOLUME, lv]);
    Ok(Some(tag.require(format!("{lv} is not in use"), disk::idle_guard(lv))))
}

fn activate(storage: &MasterStorage) -> Action {
    let (lv, vg_lv) = (storage.lv_path(), format!("{}/{}", storage.vg, storage.lv));
    Action::run(format!("activate {vg_lv}"), ["lvchange", "-ay", &vg_lv]).only_if("it is inactive", ["test", "!", "-b", &lv])
}

/// Whether a master's volume is there, and only not active yet.
fn is_inactive(master: &Node, facts: &HostFacts) -> bool {
    let lv = master.storage.as_ref().and_then(|storage| facts.blocks.lv(&storage.vg, &storage.lv));
    facts.drbd.backing == Backing::Absent && lv.is_some()
}

/// Whether a master's volume was in use before.
pub fn has_data(master: &Node, facts: &HostFacts) -> bool {
    !facts.drbd.is_fresh() || is_inactive(master, facts)
}

/// Whether the newest data were on a disk of a master that is gone: it still holds the votes, or its note says so, after a power cut.
pub fn lacks_newest(master: &Node, facts: &HostFacts) -> bool {
    let is_gone = matches!(facts.drbd.backing, Backing::Absent | Backing::Blank) && !is_inactive(master, facts);
    is_gone && (facts.takeover.holding || facts.takeover.newest)
}

/// The same, as long as these data count. That is over where a person let the other one's count, which has the votes or serves then, and
/// where that one has none either.
fn has_lost_newest(view: &View) -> bool {
    let peer = view.cluster.peer(view.node);
    let serves = |facts: &HostFacts| is_primary(view.cluster, view.state, &peer.name) && facts.moosefs.runs("mfsmaster");
    let is_over = view.peer_facts().is_some_and(|facts| facts.takeover.holding || serves(facts) || !has_data(peer, facts));
    lacks_newest(view.node, view.facts) && !is_over
}

/// Whether the kernel has the volume attached: then its metadata was found.
pub(super) fn attached(cluster: &Cluster, facts: &HostFacts) -> bool {
    let resource = facts.drbd.resource(cluster);
    resource.is_some_and(|r| !matches!(r.disk, Disk::Diskless | Disk::DUnknown | Disk::Failed | Disk::Attaching | Disk::Detaching))
}

/// 0 when connected; says why not otherwise.
const CONNECTED: &str = r#"
line=$(state "$1" "$2")
case $line in
cs:Connected*|cs:Sync*|cs:Verify*|cs:PausedSync*|cs:WFBitMap*|cs:WFSyncUUID*|cs:StartingSync*|cs:Ahead*|cs:Behind*) exit 0 ;;
cs:StandAlone*) dmesg 2>/dev/null | grep drbd | grep -E 'Authentication of peer failed|disk size is too small|Split-Brain detected' | tail -n 1 >&2 ;;
esac
echo "not connected: ${line:-the resource is not up}" >&2
exit 1"#;

pub fn up(view: &View) -> Outcome {
    if let Some(refusal) = unequal(view) {
        return Outcome::Refused(refusal);
    }
    let adjust = view.pending.contains(at::MARK_ADJUST);
    let name = &view.cluster.drbd.resource;
    let resource = view.facts.drbd.resource(view.cluster);
    let mut actions = Vec::new();
    if let Some(resource) = resource {
        let alone = !resource.connection.is_connected();
        if resource.disk == Disk::Diskless && resource.role == DrbdRole::Primary {
            return Outcome::refused(
                format!("resource {name} is Primary without a disk: the disk was detached after an I/O error"),
                "it steps down by itself unless the takeover is paused, even if the other master cannot take over (`mfsctl ha status`); \
                 then replace the disk (`mfsctl docs replace master disk`)",
            );
        }
        if !alone && !adjust && resource.disk != Disk::Diskless {
            return Outcome::Unchanged(format!("{}, {}/{}", resource.connection, resource.disk, resource.peer_disk));
        }
        if resource.connection == Connection::StandAlone
            && !adjust
            && let Some(outcome) = refused_by_kernel(view)
        {
            return outcome;
        }
        // An attempt without metadata leaves it configured but empty, and `adjust` alone does not fix that.
        if alone && resource.disk == Disk::Diskless {
            actions.push(take_down(view.cluster, "drbdadm"));
        }
    }
    actions.extend(view.node.storage.as_ref().filter(|_| view.facts.drbd.backing == Backing::Absent).map(activate));
    actions.push(Action::run(format!("bring up resource {name}"), ["drbdadm", "adjust", name]).clears(at::MARK_ADJUST));
    Outcome::Do(actions)
}

/// Plans `drbd-connected`, for when both sides are up.
pub fn connected(view: &View) -> Outcome {
    let name = &view.cluster.drbd.resource;
    if let Some(resource) = view.facts.drbd.resource(view.cluster).filter(|r| r.connection.is_connected()) {
        return Outcome::Unchanged(resource.connection.to_string());
    }
    if view.peer_facts().is_none() {
        return Outcome::Unchanged("the state of the other master is not known: not waiting for it".to_owned());
    }
    let wait = with_state(view.cluster, CONNECTED);
    Outcome::Do(vec![Action::wait(format!("wait until resource {name} is connected"), wait, Duration::from_secs(1), CONNECT_WITHIN)])
}

/// What the kernel's log says of a connection it gave up. Different secrets are no reason: both sides get the same one in this run.
fn refused_by_kernel(view: &View) -> Option<Outcome> {
    let last = view.facts.drbd.kernel_log.last()?;
    let peer = view.peer_facts();
    // A volume that is new since, or has new metadata, is never refused: DRBD gives it everything from the other side. If a volume with data
    // only looks new, because it is not active yet, DRBD itself refuses it again.
    if view.facts.drbd.is_fresh() || peer.is_some_and(|facts| facts.drbd.is_fresh()) {
        return None;
    }
    let (what, fix) = if ["Authentication of peer failed", "cram-hmac", "AuthChallenge"].iter().any(|words| last.contains(words)) {
        // The kernel does not try again by itself.
        if peer.is_some() {
            return None;
        }
        (
            "the peers have different shared secrets",
            "make the other master reachable: `mfsctl provision` writes the same drbd.secret on both",
        )
    } else if last.contains("disk size is too small") {
        ("the peer's volume is smaller", MAKE_EQUAL)
    } else if last.contains("Split-Brain") {
        (
            "SPLIT BRAIN: both sides have changes that the other lacks",
            "mfsctl does not overwrite anything here: compare both sides with `mfsctl split-brain show`",
        )
    } else if last.to_lowercase().contains("unrelated data") {
        (
            "the peers have unrelated data: one side belongs to another cluster or was recreated",
            "find out which one has this cluster's metadata (`mfsctl split-brain show`), then keep that one with `mfsctl split-brain \
             resolve --keep NODE`",
        )
    } else {
        return None;
    };
    Some(Outcome::refused(format!("replication is StandAlone: {what} (kernel: {})", last.trim()), fix))
}
