//! The step that unmounts MooseFS temporarily. The lines in `/etc/fstab` stay, so the next boot,
//! `client mount` or `provision` mounts it again. The entry point is [`plan_unmount`].
//!
//! A busy mount is refused, with a list of the processes that hold it. It is detached (`umount -l`)
//! only on request, which hides it at once but keeps the client's session until those processes let
//! go.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use crate::fact::holder;
use crate::fact::mount::MountEntry;
use crate::step::moosefs::daemon::script_command;
use crate::step::{ActionImpact, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

const UNMOUNT: &str = concat!(
    include_str!("../../../playbooks/files/mfs-mounted.sh"),
    include_str!("../../../playbooks/files/mfs-unmount.sh")
);
/// How many holders of a mount a refusal names. The rest are only counted.
const MAX_NAMED_HOLDERS: usize = 8;

/// Selects the MooseFS mounts to unmount, and whether busy ones are detached.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnmountRequest {
    /// The mount points to unmount. If this is empty, all MooseFS mounts are selected.
    pub paths: BTreeSet<String>,
    /// The nodes to unmount on. If this is empty, all nodes are selected.
    pub nodes: BTreeSet<String>,
    /// Whether mounts that are in use are detached.
    pub lazy: bool,
}

impl UnmountRequest {
    /// Returns whether the request selects the mount point `path` on `node`.
    pub fn covers(&self, node: &str, path: &str) -> bool {
        (self.paths.is_empty() || self.paths.contains(path))
            && (self.nodes.is_empty() || self.nodes.contains(node))
    }
}

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "client-unmounted",
    description: "MooseFS is temporarily unmounted",
    plan: plan_unmount,
}];

/// Plans `client-unmounted`: unmounts the selected mounts. Refuses if one is in use, unless the
/// request is lazy.
fn plan_unmount(view: &StepView) -> StepOutcome {
    let request = &view.options.unmount;
    let points = selected_mount_points(view);
    if points.is_empty() {
        let paths = request.paths.iter().cloned().collect::<Vec<_>>().join(", ");
        return StepOutcome::Unchanged(if paths.is_empty() {
            "MooseFS is not mounted".to_owned()
        } else {
            format!("nothing is mounted at {paths}")
        });
    }

    if let (Some(refusal), false) = (refusal_if_busy(view, &points), request.lazy) {
        return StepOutcome::Refused(refusal);
    }
    StepOutcome::Actions(
        points.into_iter().map(|point| unmount_action(point, request.lazy)).collect(),
    )
}

/// Returns the MooseFS mount points that this run unmounts on the node. The deepest come first,
/// because mounts may be nested.
fn selected_mount_points<'a>(view: &StepView<'a>) -> Vec<&'a str> {
    let request = &view.options.unmount;
    let mut points: Vec<&str> = view.facts.mounts.moosefs_mount_points();
    points.retain(|p| {
        request.covers(&view.node.name, p)
            && (view.options.removal.is_none() || belongs_to_cluster(view, p))
    });
    points.sort_by_key(|p| std::cmp::Reverse(p.len()));
    points
}

/// Returns whether the mount at `point` is in the inventory or comes from one of this cluster's
/// hosts. A client may also have mounts of other clusters.
fn belongs_to_cluster(view: &StepView, point: &str) -> bool {
    let master_host = view.facts.client_mount(point).and_then(MountEntry::master_host);
    let vip = &view.cluster.vip;
    let is_cluster_host = |host: &str| {
        let is = |name: &str, address: Ipv4Addr| host == name || host == address.to_string();
        is(&vip.name, vip.address)
            || view.cluster.nodes.iter().any(|node| is(&node.name, node.address))
    };
    view.node.mounts.iter().any(|m| m.path == point) || master_host.is_some_and(is_cluster_host)
}

/// Returns a refusal that names what is holding the mount points, or `None` if they are idle. A
/// nested mount that is unmounted too does not count.
fn refusal_if_busy(view: &StepView, points: &[&str]) -> Option<StepRefusal> {
    let mut messages = Vec::new();
    for point in points {
        let all = view.facts.holders.get(*point).map(Vec::as_slice).unwrap_or_default();
        let holders: Vec<_> = holder::holders_after_unmount(all, points).cloned().collect();
        if !holders.is_empty() {
            messages.push(format!(
                "{point} is in use: {}",
                holder::summarize_holders(&holders, MAX_NAMED_HOLDERS)
            ));
        }
    }

    let command = if view.options.removal.is_some() { "remove-cluster" } else { "client umount" };
    (!messages.is_empty()).then(|| StepRefusal {
        found: messages.join("; "),
        fix: format!(
            "stop these processes, or use `mfsctl {command} --lazy`: it detaches the mount, and \
             the processes keep their open files"
        ),
    })
}

/// Returns the action that unmounts `point`. If the mount is in use, the action fails and names its
/// holders, or detaches it if `lazy` is set.
pub fn unmount_action(point: &str, lazy: bool) -> HostAction {
    let (mode, title_suffix) =
        if lazy { ("lazy", ", detaching it if it is in use") } else { ("", "") };
    HostAction::run(
        format!("unmount {point}{title_suffix}"),
        script_command(UNMOUNT, &[point, mode]),
    )
    .with_timeout(Duration::from_secs(60))
    .with_impact(ActionImpact::Interrupts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::holder::{MountHolder, MountUse};
    use crate::step::testing::{StepFixture, action_titles};

    fn client_with_mounts(points: &[&str]) -> StepFixture {
        let mut world = StepFixture::new();
        for point in points {
            world.add_mount("node6", "mfs#mfsmaster:9421", point, "fuse");
        }
        world
    }

    fn add_holder(world: &mut StepFixture, point: &str, how: MountUse, path: &str) {
        let holder = MountHolder {
            pid: 7,
            process: "tail".into(),
            user: "joe".into(),
            kind: how,
            path: path.into(),
        };
        world.facts_mut("node6").holders.entry(point.into()).or_default().push(holder);
    }

    #[test]
    fn nested_mounts_are_unmounted_deepest_first() {
        let mut world = client_with_mounts(&["/mnt/mfs", "/mnt/mfs/below"]);
        add_holder(&mut world, "/mnt/mfs", MountUse::Mount, "/mnt/mfs/below");
        assert_eq!(
            action_titles(&world.plan("node6", plan_unmount)),
            ["unmount /mnt/mfs/below", "unmount /mnt/mfs"]
        );

        world.options.unmount.paths.insert("/mnt/mfs/below".into());
        assert_eq!(action_titles(&world.plan("node6", plan_unmount)), ["unmount /mnt/mfs/below"]);
        add_holder(&mut world, "/mnt/mfs/below", MountUse::Mount, "/mnt/mfs/below/other");
        assert!(
            matches!(world.plan("node6", plan_unmount), StepOutcome::Refused(_)),
            "that one stays"
        );

        world.facts_mut("node6").mounts.mounted.clear();
        let StepOutcome::Unchanged(reason) = world.plan("node6", plan_unmount) else {
            unreachable!()
        };
        assert_eq!(reason, "nothing is mounted at /mnt/mfs/below");
    }

    #[test]
    fn a_removal_leaves_the_mounts_of_other_clusters() {
        let mut world = client_with_mounts(&["/mnt/mfs", "/srv/by-hand"]);
        world.add_mount("node6", "mfs#archive:9421", "/mnt/archive", "fuse");
        assert_eq!(action_titles(&world.plan("node6", plan_unmount)).len(), 3);
        world.options.removal =
            Some(crate::step::lifecycle::removal::ClusterRemovalOptions { delete_data: false });
        assert_eq!(
            action_titles(&world.plan("node6", plan_unmount)),
            ["unmount /srv/by-hand", "unmount /mnt/mfs"]
        );
    }

    #[test]
    fn busy_mount_is_refused_with_its_holders_unless_lazy() {
        let mut world = client_with_mounts(&["/mnt/mfs", "/mnt/idle"]);
        add_holder(&mut world, "/mnt/mfs", MountUse::Open, "/mnt/mfs/log");
        let StepOutcome::Refused(refusal) = world.plan("node6", plan_unmount) else {
            unreachable!()
        };

        assert_eq!(refusal.found, "/mnt/mfs is in use: tail (pid 7, joe) has /mnt/mfs/log open");
        world.options.unmount.lazy = true;
        assert!(
            action_titles(&world.plan("node6", plan_unmount))[0]
                .contains("detaching it if it is in use")
        );

        world.options.unmount = UnmountRequest {
            paths: BTreeSet::from(["/mnt/idle".to_owned()]),
            ..UnmountRequest::default()
        };
        world.options.unmount.nodes.insert("node7".into());
        assert!(matches!(world.plan("node6", plan_unmount), StepOutcome::Unchanged(_)));

        world.options.unmount.nodes.insert("node6".into());
        assert_eq!(action_titles(&world.plan("node6", plan_unmount)), ["unmount /mnt/idle"]);
    }
}
