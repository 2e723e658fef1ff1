//! The takeover set going, in the order that moves nothing: who serves already is confirmed, not demoted.

use std::time::Duration;

use agent_status::legacy::INITIAL_SYNC_MESSAGE;

use super::settings::settle;
use crate::fact::{HostFacts, adoption};
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Cluster;
use crate::step::moosefs::daemon;
use crate::step::storage::drbd;
use crate::step::{Action, Outcome, Refusal, View, is_primary};

/// One command for all units, because each makes systemd read all its files again. drbd-utils 9 brings `drbd@RESOURCE.target`;
/// older ones only `drbd.service`. Told apart on the node, which may get the package in this very run. `$1` is the target, `$2` the
/// unit that activates the volume, the others follow. `drbd.service` had started every resource: those of others get their targets, too.
/// From 9.31 on the target belongs to another one, which packages of Enterprise Linux leave disabled.
/// Only what is active is stopped at a shutdown: DRBD then takes leave of its peer, which needs no votes to go on. `drbd.service` brings up
/// all resources at once: where there are others that is left to the next boot.
/// The links of SysV scripts take Debian longer than all the rest, and mean nothing to systemd where there are units.
const AT_BOOT: &str = r#"
target=$1 volume=$2
shift 2
SYSTEMCTL_SKIP_SYSV=1
export SYSTEMCTL_SKIP_SYSV
units=/usr/lib/systemd/system
[ -e "$units/drbd@.target" ] || units=/lib/systemd/system
if [ -e "$units/drbd@.target" ]; then
  [ ! -e "$units/drbd-configured.target" ] || set -- drbd-configured.target "$@"
  old=$(systemctl is-enabled drbd.service 2>/dev/null)
  [ "$old" != enabled ] || for other in $(drbdadm sh-resources 2>/dev/null); do
    [ "drbd@$other.target" = "$target" ] || set -- "$@" "drbd@$other.target" "drbd-lvchange@$other.service"
  done
  systemctl enable "$target" "$volume" "$@" || exit
  [ "$old" != enabled ] || systemctl --quiet --no-reload disable drbd.service
  systemctl start "$volume" "$target"
else
  systemctl enable drbd.service "$@" || exit
  own=${target#drbd@}
  [ "$(drbdadm sh-resources)" != "${own%.target}" ] || systemctl start drbd.service
fi"#;
/// 0 when the agent calls this node healthy; else says why not. `$2` is a reason that is passed over.
const HEALTHY: &str = r#"read -r health <"$1" && [ "$health" = 0 ] && exit 0
why=$(cat "${1%health}why")
[ -n "$2" ] && [ "$why" = "$2" ] && exit 0
echo "$why" >&2
exit 1"#;
/// The stage before this one saw it serve; this is the look of the standby itself.
const SERVES_WITHIN: Duration = Duration::from_secs(60);

pub fn plan(view: &View) -> Result<Outcome, Refusal> {
    let (facts, cluster) = (view.facts, view.cluster);
    daemon::masked(view, at::KEEPALIVED_UNIT).map_or(Ok(()), Err)?;
    // An earlier step of an adoption ends a keepalived of before, whoever started it.
    let ended = view.options.adopting && adoption::is_by_hand(view.facts);
    let stray = if ended { None } else { stray_keepalived(view)? };
    let mut actions: Vec<Action> = stray_master(view).into_iter().collect();
    actions.extend(at_boot(cluster, facts));
    let stale = |unit: &&str| !facts.units.get(unit).is_active() || view.pending.contains(at::MARK_HA);
    let start: Vec<&str> = [at::HA_AGENT_UNIT, at::HA_UNIT].into_iter().filter(stale).collect();
    // A new port for clients is told here before mfsmaster opens it: until then the worker waits as for a start, which the agent counts as
    // healthy. After that, the agent of before would miss the earlier port, and the service would move.
    if !start.is_empty() {
        let what: Vec<&str> = start.iter().map(|unit| if *unit == at::HA_UNIT { "worker" } else { "agent" }).collect();
        let argv = ["systemctl", "restart"].into_iter().chain(start);
        actions.push(Action::run(format!("start the takeover's {}", what.join(" and ")), argv));
    }
    if view.pending.contains(at::MARK_HA)
        && let Some(last) = actions.last_mut()
    {
        last.clears.push(at::MARK_HA.to_owned());
    }
    keepalived(view, ended, stray, &mut actions);
    let why = facts.takeover.wish.as_deref().unwrap_or("none yet");
    Ok(Outcome::from_actions(actions, format!("all running and enabled at boot; requested role: {why}")))
}

/// Plans `keepalived-reload`, which both masters begin together: with another password or interval they do not hear each other, and
/// the standby elects itself after three adverts. Its own stage makes that moment the same.
pub fn reload(view: &View) -> Outcome {
    if view.facts.units.get(at::KEEPALIVED_UNIT).is_active() && view.pending.contains(at::MARK_KEEPALIVED) {
        return Outcome::Do(vec![reload_keepalived(view)]);
    }
    Outcome::Unchanged("keepalived has read its configuration".to_owned())
}

fn reload_keepalived(view: &View) -> Action {
    let held = if view.is_active() { ", and keep serving meanwhile" } else { "" };
    let reload = Action::run(format!("make keepalived read its configuration again{held}"), [at::HA_SCRIPT, "reload-keepalived"]);
    // The one that serves waits for its election.
    reload.within(Duration::from_secs((settle(view.cluster) + 60).max(120))).clears(at::MARK_KEEPALIVED)
}

fn at_boot(cluster: &Cluster, facts: &HostFacts) -> Option<Action> {
    let off = |unit: &&str| !facts.units.get(unit).is_enabled();
    let units: Vec<&str> = [at::HA_AGENT_UNIT, at::HA_UNIT, at::KEEPALIVED_UNIT].into_iter().filter(off).collect();
    if drbd_at_boot(cluster, facts) {
        let enable =
            || Action::run(format!("start {} at boot", units.join(", ")), ["systemctl", "enable"].into_iter().chain(units.clone()));
        return (!units.is_empty()).then(enable);
    }
    let drbd = [at::drbd_target(cluster), at::drbd_lvchange(cluster)];
    let argv = ["sh", "-c", AT_BOOT, "mfsctl"].into_iter().chain(drbd.iter().map(String::as_str)).chain(units.iter().copied());
    let title = ["DRBD"].into_iter().chain(units.iter().copied()).collect::<Vec<_>>().join(", ");
    Some(Action::run(format!("start {title} at boot"), argv).within(Duration::from_secs(180)))
}

fn drbd_at_boot(cluster: &Cluster, facts: &HostFacts) -> bool {
    let (target, lvchange) = (facts.units.get(&at::drbd_target(cluster)), facts.units.get(&at::drbd_lvchange(cluster)));
    let old = facts.units.get(at::DRBD_UNIT);
    let above = facts.units.get(at::DRBD_CONFIGURED);
    let pulled = !above.exists() || above.is_enabled();
    if target.exists() { target.is_enabled() && pulled && lvchange.is_enabled() && !old.is_enabled() } else { old.is_enabled() }
}

/// On a standby a mfsmaster that was started by hand has the ports that a promotion needs, and no volume.
fn stray_master(view: &View) -> Option<Action> {
    if is_primary(view.cluster, view.state, &view.node.name) {
        return None;
    }
    let idle = ["sh", "-c", r#"! mountpoint -q "$1""#, "mfsctl", &view.cluster.mount_point];
    daemon::end_stray(view, at::MASTER_UNIT).map(|action| action.only_if("the metadata volume is not mounted here", idle))
}

/// Ends a keepalived that was started by hand. Whoever serves steps down when its keepalived ends: there it waits for a planned move.
pub fn stray_keepalived(view: &View) -> Result<Option<Action>, Refusal> {
    let Some(process) = view.facts.moosefs.in_the_way(at::KEEPALIVED_UNIT, &view.facts.units.get(at::KEEPALIVED_UNIT)) else {
        return Ok(None);
    };
    if is_primary(view.cluster, view.state, &view.node.name) && view.facts.moosefs.runs("mfsmaster") {
        return Err(Refusal {
            found: format!(
                "keepalived on {} was started by hand (process {}), outside its unit: when it ends, the service moves to the other master",
                view.node.name, process.pid
            ),
            fix: "run `mfsctl failover` first: then nothing depends on it, and it can be replaced".to_owned(),
        });
    }
    Ok(daemon::end_stray(view, at::KEEPALIVED_UNIT))
}

fn keepalived(view: &View, ended: bool, stray: Option<Action>, actions: &mut Vec<Action>) {
    let unit = view.facts.units.get(at::KEEPALIVED_UNIT);
    let changed = view.pending.contains(at::MARK_KEEPALIVED);
    if ended || !unit.is_active() || stray.is_some() {
        actions.extend(stray);
        // keepalived begins as backup wherever it begins. The one whose volume is mounted goes first, and becomes
        // master for want of another; the other joins when the service answers.
        if !view.is_active() {
            let serving = [at::HA_SCRIPT, "wait-serving", "5"];
            actions.push(Action::wait("wait until the active master serves", serving, Duration::from_millis(100), SERVES_WITHIN));
        }
        actions.push(wait_healthy(if view.is_active() { "" } else { INITIAL_SYNC_MESSAGE }));
        actions.push(Action::run("start keepalived", ["systemctl", "start", at::KEEPALIVED_UNIT]).clears(at::MARK_KEEPALIVED));
    } else if changed {
        actions.push(reload_keepalived(view));
    }
}

/// Unhealthy, keepalived would begin in fault, and fault means: step down. A standby has nothing to release, and one that still receives its data
/// leaves the fault by itself when it has them, whether or not anybody waits for it then.
fn wait_healthy(but: &str) -> Action {
    let question = ["sh", "-c", HEALTHY, "mfsctl", at::HA_HEALTH, but];
    Action::wait("wait until the agent reports this node as healthy", question, Duration::from_secs(1), Duration::from_secs(120))
}

pub fn ready(view: &View) -> Outcome {
    let waits = drbd::received(view).map(|received| vec![received, wait_healthy("")]);
    Outcome::from_actions(waits.unwrap_or_default(), "it has all data")
}
