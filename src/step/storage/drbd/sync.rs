//! The first synchronisation. A side is overwritten only when neither side ever held data.
//!
//! The source is written to while it sends: only the standby has to wait for the end.

use std::time::Duration;

use super::{unequal, with_state};
use crate::fact::drbd_status::{Disk, DrbdRole};
use crate::fact::takeover;
use crate::inventory::model::Cluster;
use crate::step::{Action, Outcome, Refusal, View};

/// 0 when both sides are empty, connected, and this side's metadata was just made.
pub(super) const BOTH_EMPTY: &str = r#"
case $(state "$1" "$2") in "cs:Connected ro:Secondary/Secondary ds:Inconsistent/Inconsistent "*) ;; *) exit 1 ;; esac
case $(drbdadm get-gi "$2") in 0000000000000004:0000000000000000:*) exit 0 ;; esac
exit 1"#;
/// States, as patterns of `case`, in which both sides are equal, or no side has data yet and nothing can happen.
pub(super) const IN_SYNC: &str = r"*ds:UpToDate/UpToDate*|cs:Connected\ ro:Secondary/Secondary\ ds:Inconsistent/Inconsistent*";
/// Those in which this side has the newest data, or no side has data yet.
pub(super) const HAS_DATA: &str = r"*ds:UpToDate/*|cs:Connected\ ro:Secondary/Secondary\ ds:Inconsistent/Inconsistent*";
/// Those in which this side, which receives, has all.
pub(super) const RECEIVED: &str = "*ds:UpToDate/UpToDate*";
/// Prints what tells the progress; 0 in one of the states wanted, 3 when the other master is gone for half a minute.
const UNTIL: &str = r#"
tries=0
while line=$(state "$1" "$2"); do
  case $line in
  WANTED) exit 0 ;;
  *ds:*/DUnknown*|cs:\ *|cs:Unconfigured*|'') ;;
  *) break ;;
  esac
  tries=$((tries + 1))
  if [ "$tries" -ge 30 ]; then
    echo "the other master is not connected (${line:-the resource is not up}): nothing is synchronised, see mfsctl status" >&2
    exit 3
  fi
  sleep 1
done
cat /proc/drbd
grep -q '^version: 8' /proc/drbd || drbdsetup status "$2" --json
exit 1"#;
/// 0 when nobody is primary, this side is newest, and the takeover does not [decide](takeover::decides). Asked for two units at once,
/// systemd 219 wants both to be active. Only 3 (inactive) and 4 (no such unit) are answers; 1 means that systemd could not be asked.
pub(super) const NOBODY_PRIMARY: &str = r#"
for unit in keepalived.service mfs-ha.service; do systemctl -q is-active $unit; case $? in 3 | 4) ;; *) exit 1 ;; esac; done
case $(state "$1" "$2") in *ro:Secondary/Secondary\ ds:UpToDate/*) exit 0 ;; esac
exit 1"#;

/// A peer whose state is not known may have data: DRBD copies them to a new volume as soon as it is back, and they would be served, though
/// newer ones may exist.
pub(super) fn unseen_peer(view: &View) -> Option<Refusal> {
    let peer = &view.cluster.peer(view.node).name;
    view.peer_facts().is_none().then(|| Refusal {
        found: format!("the state of {peer} is not known: it may have data"),
        fix: format!("make {peer} reachable, then run again; until then `mfsctl provision --limit NODE` sets up a node that is no master"),
    })
}

/// Plans `drbd-first-sync` on the active master.
pub fn first(view: &View) -> Outcome {
    if let Some(refusal) = unequal(view) {
        return Outcome::Refused(refusal);
    }
    let resource = view.facts.drbd.resource(view.cluster);
    // Whoever has the newest data is written to while the other one still receives them.
    if resource.is_some_and(|r| r.connection.is_connected() && r.disk == Disk::UpToDate) {
        return primary(view);
    }
    if let Some(refusal) = unseen_peer(view) {
        return Outcome::Refused(refusal);
    }
    if view.facts.drbd.is_fresh() && view.peer_facts().is_some_and(|facts| facts.drbd.is_fresh()) {
        let title = format!("make {} the source of the first synchronisation", view.node.name);
        let force = Action::run(title, ["drbdadm", "primary", "--force", &view.cluster.drbd.resource]);
        let force = force.only_if("both sides are connected and never had data", with_state(view.cluster, BOTH_EMPTY));
        return Outcome::Do(vec![force, promote(view)]);
    }
    if resource.is_some_and(|r| r.connection.is_connected() && r.disk == Disk::Inconsistent && r.peer_disk == Disk::Inconsistent) {
        return Outcome::refused(
            "both sides are Inconsistent, although one of them had data: a resync was interrupted and its source is gone",
            "mfsctl does not overwrite anything here: bring the newer side back; if it is lost, `mfsctl docs lost disk` has the steps",
        );
    }
    Outcome::Do(vec![wait(view.cluster, "wait until this side has the newest data", HAS_DATA), promote(view)])
}

/// Waits, with its progress, until both sides hold the same.
pub fn wait_in_sync(cluster: &Cluster, title: &str) -> Action {
    wait(cluster, title, IN_SYNC)
}

/// Even a terabyte at 50 MB/s is there within six hours.
fn wait(cluster: &Cluster, title: &str, wanted: &str) -> Action {
    let argv = with_state(cluster, &until(wanted));
    Action::wait(title, argv, Duration::from_secs(1), Duration::from_secs(12 * 3600)).shows_resync().hopeless(3)
}

/// The script that looks for one of these states.
pub(super) fn until(wanted: &str) -> String {
    UNTIL.replace("WANTED", wanted)
}

/// Waits on the standby until it has what the active master has; none where it has that.
pub fn received(view: &View) -> Option<Action> {
    let has_all = view.facts.drbd.resource(view.cluster).is_some_and(|r| r.in_sync());
    (!has_all).then(|| wait(view.cluster, "wait until this standby has all data: before that it cannot take over", RECEIVED))
}

/// Plans `drbd-primary`: somebody must be able to make the file system before the takeover runs.
pub fn primary(view: &View) -> Outcome {
    let Some(resource) = view.facts.drbd.resource(view.cluster) else { return Outcome::Do(vec![promote(view)]) };
    let equal = format!("{}, {}/{}", resource.connection, resource.disk, resource.peer_disk);
    match (&resource.role, &resource.peer_role) {
        (DrbdRole::Primary, _) => Outcome::Unchanged(format!("{equal}, this side is primary")),
        (_, DrbdRole::Primary) => Outcome::Unchanged(format!("{equal}, the other side is primary")),
        _ if takeover::decides(view.facts) => Outcome::Unchanged(format!("{equal}; the takeover decides who is primary")),
        _ => Outcome::Do(vec![promote(view)]),
    }
}

fn promote(view: &View) -> Action {
    Action::run("make this side primary", ["drbdadm", "primary", &view.cluster.drbd.resource])
        .only_if("no side is primary, and the takeover does not run", with_state(view.cluster, NOBODY_PRIMARY))
}
