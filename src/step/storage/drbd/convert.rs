//! From DRBD 8.4 to 9. What 8.4 has noted of a volume, 9 reads wrongly or not at all: each standby gives up its copy and gets a new one.

use std::time::Duration;

use super::take_down;
use super::volume::attached;
use crate::fact::HostFacts;
use crate::fact::drbd::{Backing, IS_NINE};
use crate::fact::drbd_status::{Connection, Disk, DrbdRole};
use crate::inventory::layout::PENDING_DIR;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::Cluster;
use crate::step::{Action, Outcome, View};

/// Sets the mark `$1`, also for whoever looks after a power cut.
const NOTE: &str = r#"mkdir -p "${1%/*}" && : >"$1" && sync"#;
/// 0 where the volume `$1` exists, can be read, and has no metadata of DRBD 9. After [`IS_NINE`].
pub(super) const IS_OLD: &str = r#"test -b "$1" || exit 1; is_nine "$1"; test $? -eq 1"#;
/// 0 when the comparison that was begun has ended and found nothing; 3 when it found something, or was cut off.
const COMPARED: &str = r#"
said=$(drbdsetup status "$1" --verbose --statistics) || exit 3
case $said in
*replication:Verify*) cat /proc/drbd; drbdsetup status "$1" --json; exit 1 ;;
*replication:Established*) ;;
*) echo 'the masters lost each other while their copies were compared: run this again' >&2; exit 3 ;;
esac
differ=$(printf '%s\n' "$said" | sed -n 's/.*out-of-sync:\([1-9][0-9]*\).*/\1/p')
[ -n "$differ" ] || exit 0
echo "$differ KiB differ: \`drbdadm disconnect $1 && drbdadm connect $1\` copies them again; check the disks, then run this again" >&2
exit 3"#;

/// Whether a master has DRBD 9 installed and not yet in use: 8.4 runs, or has left its metadata there, or the new copy is not compared yet.
pub fn is_due(cluster: &Cluster, facts: &HostFacts) -> bool {
    is_old(cluster, facts) || facts.pending.contains(at::MARK_COMPARE)
}

fn is_old(cluster: &Cluster, facts: &HostFacts) -> bool {
    let drbd = &facts.drbd;
    let is_unread = || drbd.backing == Backing::Drbd && drbd.generation.is_none() && !attached(cluster, facts);
    drbd.installed().is_some_and(|version| version.starts_with("9.")) && (drbd.is_nine() == Some(false) || is_unread())
}

/// Plans `drbd-release` on the standby.
pub fn release(view: &View) -> Outcome {
    let (cluster, facts, name) = (view.cluster, view.facts, &view.node.name);
    let Some(storage) = view.node.storage.as_ref().filter(|_| is_old(cluster, facts)) else {
        return Outcome::Unchanged("the module that is installed has a volume of its own, or none yet".to_owned());
    };
    let peer = &cluster.peer(view.node).name;
    let theirs = view.peer_facts().and_then(|facts| facts.drbd.resource(cluster));
    if !theirs.is_some_and(|r| r.role == DrbdRole::Primary && r.disk == Disk::UpToDate) {
        return Outcome::refused(
            format!("{peer} is not Primary with the newest data: those of {name} may be needed"),
            "see `mfsctl status`",
        );
    }
    let mut others = facts.drbd.status.resources.iter().filter(|r| r.minor != Some(cluster.drbd.minor()));
    if others.any(|r| r.connection != Connection::Unconfigured) {
        return Outcome::refused(format!("{name} has other DRBD resources, which use the same module"), "take them down there first");
    }
    let (lv, vg_lv) = (storage.lv_path(), format!("{}/{}", storage.vg, storage.lv));
    let mark = format!("{PENDING_DIR}/{}", at::MARK_COMPARE);
    let remove = Action::run(format!("remove {vg_lv}: DRBD 9 gets a new copy from {peer}"), ["lvremove", "-q", "-f", &vg_lv]);
    let mut actions = vec![Action::run("note that the new copy is to be compared", ["sh", "-c", NOTE, "mfsctl", &mark])];
    // drbdadm of DRBD 9 refuses the configuration of 8.4.
    actions.extend(facts.drbd.resource(cluster).map(|_| take_down(cluster, "drbdsetup")));
    actions.push(remove.only_if("DRBD 9 did not make its metadata", ["sh", "-c", &format!("{IS_NINE}{IS_OLD}"), "mfsctl", &lv]));
    if let Some(version) = facts.drbd.status.version.as_deref().filter(|_| facts.drbd.is_nine() == Some(false)) {
        actions.push(Action::run(format!("unload DRBD {version}"), ["rmmod", "drbd"]));
    }
    Outcome::Do(actions)
}

/// Plans `drbd-compared` on the standby, once it has all data.
pub fn compared(view: &View) -> Outcome {
    if !view.pending.contains(at::MARK_COMPARE) {
        return Outcome::Unchanged("nothing is to be compared".to_owned());
    }
    if !view.facts.drbd.resource(view.cluster).is_some_and(|r| r.in_sync()) {
        return Outcome::Unchanged("both copies are compared when this one has all data".to_owned());
    }
    let resource = &view.cluster.drbd.resource;
    let idle = r#"case $(drbdsetup status "$1" --verbose) in *replication:Verify*) exit 1 ;; esac"#;
    let begin = Action::run("compare both copies", ["drbdadm", "verify", resource]);
    let ask = ["sh", "-c", COMPARED, "mfsctl", resource];
    let wait = Action::wait("wait until both copies are compared", ask, Duration::from_secs(1), Duration::from_secs(12 * 3600));
    Outcome::Do(vec![
        begin.only_if("that is not under way", ["sh", "-c", idle, "mfsctl", resource]),
        wait.shows_resync().hopeless(3).clears(at::MARK_COMPARE),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::drbd_status;
    use crate::step::testing::{World, refused, run, show, titles};

    const SERVES: &str = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----";
    const FOLLOWS: &str = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----";

    /// A pair with 8.4; `installed` is the module on disk.
    fn pair(installed: &str) -> World {
        let mut world = World::new();
        for (node, state) in [("node1", SERVES), ("node2", FOLLOWS)] {
            world.replicates(node, &format!("version: 8.4.11 (api:1/proto:86-101)\n 0: {state}\n"));
            let drbd = &mut world.facts(node).drbd;
            (drbd.available, drbd.backing) = (Some(installed.to_owned()), Backing::Drbd);
        }
        world
    }

    #[test]
    fn the_copy_goes_only_where_nine_is_installed_and_the_other_one_serves() {
        assert!(matches!(pair("8.4.11").plan("node2", release), Outcome::Unchanged(_)));
        let mut world = pair("9.3.3");
        let planned = world.plan("node2", release);
        let wanted = ["note that", "take resource mfs down", "remove vgdrbr/mfs", "unload DRBD 8.4.11"];
        assert!(titles(&planned).iter().zip(wanted).all(|(title, wanted)| title.starts_with(wanted)), "{}", show(&planned));
        world.facts("node2").drbd.status.resources.push(drbd_status::DrbdResource { minor: Some(7), ..Default::default() });
        assert_eq!(titles(&world.plan("node2", release)).len(), 4, "a device that nobody uses");
        world.facts("node2").drbd.status.resources[1].connection = Connection::Connected;
        assert!(refused(&world.plan("node2", release)).found.contains("other DRBD resources"));
        let mut world = pair("9.3.3");
        world.facts("node1").drbd.status.resources[0].disk = Disk::Outdated;
        assert!(refused(&world.plan("node2", release)).found.contains("node1 is not Primary with the newest data"));
    }

    /// A master that was rebooted meanwhile has the new module, which finds nothing that it can read.
    #[test]
    fn what_eight_left_below_nine_is_removed_and_a_copy_of_nine_is_not() {
        let mut world = pair("9.3.3");
        let drbd = &mut world.facts("node2").drbd;
        (drbd.status, drbd.available) = (drbd_status::parse("version: 9.3.3 (api:2)\n", "").unwrap(), None);
        assert!(is_due(&world.cluster, &world.state["node2"].clone().unwrap()));
        assert_eq!(titles(&world.plan("node2", release)).len(), 2, "nothing is up, nothing is to be unloaded");
        world.facts("node2").drbd.generation = Some("BC672B50FFEC2C0F:0000000000000000:".to_owned());
        assert!(matches!(world.plan("node2", release), Outcome::Unchanged(_)));
    }

    #[test]
    fn the_new_copy_is_compared_once_it_has_all_data() {
        let mut world = pair("9.3.3");
        assert!(matches!(world.plan("node2", compared), Outcome::Unchanged(_)));
        world.pending.insert(at::MARK_COMPARE.to_owned());
        let planned = world.plan("node2", compared);
        assert!(show(&planned).contains("clears [\"drbd:compare\"]"), "{}", show(&planned));
        world.facts("node2").drbd.status.resources[0].connection = Connection::SyncTarget;
        assert!(matches!(world.plan("node2", compared), Outcome::Unchanged(_)));
    }

    #[test]
    fn only_an_ended_comparison_without_a_difference_counts() {
        let judged = |state: &str| {
            let told = format!("drbdsetup() {{ [ \"$3\" = --json ] || echo 'mfs role:Secondary {state}'; }}\n{COMPARED}");
            let out = run(&["sh", "-c", &told.replace("/proc/drbd", "/dev/null"), "sh", "mfs"].map(str::to_owned));
            (out.status.code(), String::from_utf8(out.stderr).unwrap())
        };
        assert_eq!(judged("replication:VerifyS peer-disk:UpToDate out-of-sync:4").0, Some(1));
        assert_eq!(judged("replication:Established peer-disk:UpToDate out-of-sync:0").0, Some(0));
        let (code, said) = judged("replication:Established peer-disk:UpToDate out-of-sync:12");
        assert!(code == Some(3) && said.starts_with("12 KiB differ"), "{said}");
        assert_eq!(judged("connection:Connecting").0, Some(3));
    }
}
