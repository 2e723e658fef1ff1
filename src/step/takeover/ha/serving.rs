//! The active master serves at the virtual address, with the settings that are on its disk.

use crate::fact::{capability, takeover};
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::moosefs::{EXPORTS_CFG, port_for_chunkservers};
use crate::inventory::layout::takeover as at;
use crate::metadata::restart_seconds;
use crate::step::moosefs::daemon::script;
use crate::step::takeover::{RESTARTED_WITHIN, same_release, wait_serving};
use crate::step::{Action, Outcome, Refusal, View};

const RELOAD_EXPORTS: &str =
    concat!(include_str!("../../../../playbooks/files/replace.sh"), include_str!("../../../../playbooks/files/mfs-reload-exports.sh"));
/// 0 while the mark `$1` is there. A restart goes on when the connection is lost, for as long as the metadata take to load, and removes its
/// mark at the end: until then nobody knows whether another one is needed.
const MARKED: &str = r#"
while read -r until _ 2>/dev/null </run/mfs-ha/restarting && read -r now _ </proc/uptime && [ "${now%.*}" -lt "$until" ]; do sleep 2; done
[ -e "$1" ]"#;

pub fn plan(view: &View) -> Result<Outcome, Refusal> {
    let (facts, vip) = (view.facts, view.cluster.vip.address);
    if let Some((_, why)) = &facts.takeover.down {
        let fix = if why == at::BEING_REMOVED {
            "finish the removal with `mfsctl remove-cluster`, then provision again; to keep the cluster, run `mfsctl start`"
        } else {
            "run `mfsctl start` first: until then no master serves"
        };
        return Err(Refusal { found: format!("this master is stopped on purpose: {why}"), fix: fix.to_owned() });
    }
    let here = facts.network.has(vip);
    let running = facts.units.get(at::MASTER_UNIT).is_active();
    let serves = here
        && running
        && facts.network.listener(vip, takeover::master_port(view.cluster)).is_some()
        && facts.takeover.wish.as_deref() == Some("master");
    let restart = view.pending.contains(at::MARK_MASTER_RESTART);
    let reload = view.pending.contains(at::MARK_MASTER_RELOAD);
    let mut actions = Vec::new();
    if !serves {
        let wait = wait_serving(view.cluster);
        // Not running at the survey, it is started in this run, after its settings were written.
        if !running {
            let wait = wait.clears(at::MARK_MASTER_RESTART).clears(at::MARK_MASTER_RELOAD);
            return Ok(Outcome::Do(std::iter::once(wait).chain(into_its_unit(view)).collect()));
        }
        actions.push(wait);
    }
    if restart {
        same_release(view, |new| format!("`mfsctl upgrade masters --to {new}` backs up the metadata and goes on"))?;
        let title = format!("restart mfsmaster in place: clients wait about {} s", gap(view));
        let action = Action::run(title, [at::HA_SCRIPT, "restart-master"]).within(RESTARTED_WITHIN);
        let marked = script(MARKED, &[format!("{PENDING_DIR}/{}", at::MARK_MASTER_RESTART)]);
        let action = action.only_if("no earlier run has restarted it meanwhile", marked);
        actions.push(action.clears(at::MARK_MASTER_RESTART).clears(at::MARK_MASTER_RELOAD));
    } else if reload {
        let reload = if facts.can(&capability::CHANGED_EXPORTS) {
            vec![at::HA_SCRIPT.to_owned(), "reload-master".to_owned()]
        } else {
            script(RELOAD_EXPORTS, &[EXPORTS_CFG, at::HA_SCRIPT, "reload-master"])
        };
        actions.push(Action::run("make mfsmaster read its settings again", reload).clears(at::MARK_MASTER_RELOAD));
    }
    // One that listens for chunkservers has loaded its metadata. Where it does not for clients, their port is a new one: it opens that
    // only when it reads its settings.
    let listens = |port| facts.network.listener(vip, port).is_some();
    if running && listens(port_for_chunkservers(view.cluster)) && !listens(takeover::master_port(view.cluster)) {
        if restart {
            // The takeover waits for that port as for a start, and allows no restart meanwhile.
            actions.insert(0, Action::run("make mfsmaster open its new port", [at::HA_SCRIPT, "reload-master"]));
        } else {
            actions.rotate_left(1);
        }
    }
    Ok(Outcome::from_actions(actions, format!("serves at {vip}")))
}

/// Seconds that clients wait for a restart, by the size of the metadata: they have about a hundred bytes for each inode.
fn gap(view: &View) -> u64 {
    restart_seconds(view.facts.moosefs.data.files.values().map(|file| file.size).max().unwrap_or_default() / 100)
}

/// Restarts a mfsmaster that was started by hand on the active master as its unit: until then nobody restarts it when it ends.
pub fn into_its_unit(view: &View) -> Option<Action> {
    let process = view.facts.moosefs.in_the_way(at::MASTER_UNIT, &view.facts.units.get(at::MASTER_UNIT))?;
    let title = format!(
        "restart mfsmaster (process {}), which was started by hand, as moosefs-master: clients wait about {} s",
        process.pid,
        gap(view)
    );
    let idle = ["sh", "-c", r#"! systemctl -q is-active "$1""#, "mfsctl", at::MASTER_UNIT];
    let action = Action::run(title, [at::HA_SCRIPT, "restart-master"]).within(RESTARTED_WITHIN);
    Some(action.only_if("moosefs-master does not run", idle))
}
