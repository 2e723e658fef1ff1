//! Records what works in a cluster before its adoption, and finds what no longer works afterwards.
//! Start with [`ClusterBaseline::observe`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use moosefs::protocol::{ChunkserverDisk, ExportEntry, MasterReport};
use serde::{Deserialize, Serialize};

use crate::fact::unmanaged::draft::{exports_in_effect, is_loaded_as};
use crate::inventory::model::Cluster;
use crate::step::lifecycle::adoption_baseline::AdoptedDaemon;

/// The name under which additional missing chunks are accepted.
const MISSING_CHUNKS: &str = "chunks:missing";

/// What the daemons of a cluster report as working. It is stored on the masters during an adoption.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterBaseline {
    /// The connected chunkservers, metaloggers and mounts, the usable disks, and the exports in
    /// effect. The keys are the names of `--accept`, and the values must not change.
    working: BTreeMap<String, String>,
    /// The number of chunks on each usable disk.
    disk_chunks: BTreeMap<String, u32>,
    missing_chunks: u64,
    chunks_below_goal: u64,
}

/// Something that worked before the adoption, and does not now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptionLoss {
    /// The name under which it can be accepted, such as `disk:node3:/mnt/a`.
    pub name: String,
    pub description: String,
    /// Whether it is gone, and not only changed.
    pub is_absence: bool,
}

impl AdoptionLoss {
    /// Returns the daemon that is missing, or that lacks a disk.
    pub fn failed_daemon<'a>(&self, cluster: &'a Cluster) -> Option<AdoptedDaemon<'a>> {
        let mut parts = self.name.splitn(3, ':');
        let (kind, node) = (parts.next()?, cluster.node(parts.next()?)?);
        let detail = parts.next().unwrap_or_default();

        let server = match kind {
            "metalogger" => return Some(AdoptedDaemon::Metalogger(node)),
            "chunkserver" => node.chunkservers().find(|server| server.port().to_string() == detail),
            "disk" => node.chunkserver_of_disk(detail),
            _ => return None,
        };
        server.or_else(|| node.chunkservers().next()).map(AdoptedDaemon::Chunkserver)
    }
}

impl ClusterBaseline {
    /// Collects the baseline from the `report` of the master that runs on the node `serving`, and
    /// from the `disks` of each chunkserver node.
    pub fn observe<'a>(
        cluster: &Cluster,
        serving: &str,
        report: &MasterReport,
        disks: impl Iterator<Item = (&'a str, &'a [ChunkserverDisk])>,
    ) -> Self {
        let names = BTreeMap::from_iter(
            cluster
                .nodes
                .iter()
                .flat_map(|node| node.addresses().map(|address| (address, &node.name))),
        );
        let machine_at = |address: Ipv4Addr| match names.get(&address) {
            Some(name) => (*name).clone(),
            None if address == cluster.vip.address || address.is_loopback() => serving.to_owned(),
            None => address.to_string(),
        };
        let mut baseline = Self {
            missing_chunks: report.chunks.all.missing,
            chunks_below_goal: report.chunks.all.below_goal(),
            ..Self::default()
        };

        let working = &mut baseline.working;
        for server in report.chunkservers.iter().filter(|server| server.connected) {
            let machine = machine_at(server.registered_address);
            let has_instances =
                cluster.node(&machine).is_some_and(|node| !node.instances.is_empty());
            let port = if has_instances { format!(":{}", server.port) } else { String::new() };
            working.insert(format!("chunkserver:{machine}{port}"), String::new());
        }
        for metalogger in &report.metaloggers {
            working.insert(format!("metalogger:{}", machine_at(metalogger.address)), String::new());
        }
        for session in report.sessions.iter().filter(|session| session.connections > 0) {
            let name = format!("mount:{}:{}", machine_at(session.address), session.mount_point);
            let mode = if session.options.read_only { "ro" } else { "rw" };
            working.insert(name, format!("{mode} {}", session.directory));
        }
        let own = cluster.own_exports();
        let is_own = |entry: &&ExportEntry| own.iter().any(|rule| is_loaded_as(rule, entry));
        for export in exports_in_effect(report).into_iter().flatten().filter(|e| !is_own(e)) {
            let export = export.without_ineffective_options();
            let entry = serde_json::json!([export, export.restrictions]).to_string();
            working.entry(format!("export:{}", export.path)).or_default().push_str(&entry);
        }

        for (node, disks) in disks {
            for disk in disks.iter().filter(|disk| !disk.damaged && !disk.invalid) {
                let name = format!("disk:{node}:{}", disk.path.trim_end_matches('/'));
                working.insert(name.clone(), String::new());
                baseline.disk_chunks.insert(name, disk.chunks);
            }
        }
        baseline
    }

    /// Returns what works in this baseline and not in `now`, except for the `accepted` names.
    pub fn find_losses(&self, now: &Self, accepted: &[String]) -> Vec<AdoptionLoss> {
        let mut losses = Vec::new();
        let mut add = |name: &str, description: String| {
            if !accepted.iter().any(|other| other == name) {
                let is_absence = self.working.contains_key(name) && !now.working.contains_key(name);
                losses.push(AdoptionLoss { name: name.to_owned(), description, is_absence });
            }
        };

        for (name, before) in &self.working {
            match now.working.get(name) {
                None => add(name, format!("{name} is missing")),
                Some(after) if after != before => add(name, format!("{name} has changed")),
                Some(_) => {}
            }
        }

        // Files come and go meanwhile, so a disk with fewer chunks counts only if copies are lacking.
        if now.chunks_below_goal > self.chunks_below_goal {
            for (name, before) in &self.disk_chunks {
                if let Some(after) = now.disk_chunks.get(name).filter(|after| **after < before / 2)
                {
                    add(
                        name,
                        format!("the number of chunks on {name} fell from {before} to {after}"),
                    );
                }
            }
        }
        if now.missing_chunks > self.missing_chunks {
            let (before, after) = (self.missing_chunks, now.missing_chunks);
            add(
                MISSING_CHUNKS,
                format!("the number of missing chunks rose from {before} to {after}"),
            );
        }
        losses
    }

    /// Adds the daemons and disks of the baseline of an `earlier` attempt, which may have lost them.
    /// Mounts and exports are not added, because the operator may have changed them since.
    pub fn include_daemons_of(&mut self, earlier: Self) {
        for (name, value) in earlier.working {
            if !name.starts_with("mount:") && !name.starts_with("export:") {
                self.working.entry(name).or_insert(value);
            }
        }
        self.missing_chunks = self.missing_chunks.min(earlier.missing_chunks);
    }

    /// Removes the items whose change the operator has accepted.
    pub fn exclude(&mut self, accepted: &[String]) {
        for name in accepted {
            self.working.remove(name);
            self.disk_chunks.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{healthy_disk, healthy_master_report};
    use crate::step::testing::reference_cluster;

    fn observe(
        serving: &str,
        change: impl Fn(&mut MasterReport, &mut ChunkserverDisk),
    ) -> ClusterBaseline {
        let mut report = healthy_master_report();
        let mut disks = [ChunkserverDisk { chunks: 100, ..healthy_disk("/mnt/a/") }];
        change(&mut report, &mut disks[0]);

        let disks = [("node3", disks.as_slice())].into_iter();
        ClusterBaseline::observe(&reference_cluster(), serving, &report, disks)
    }

    fn lost_names(now: &ClusterBaseline, accepted: &[String]) -> Vec<String> {
        let losses = observe("node1", |_, _| {}).find_losses(now, accepted);
        losses.into_iter().map(|loss| loss.name).collect()
    }

    #[test]
    fn a_daemon_on_the_active_master_may_connect_from_the_virtual_ip() {
        let now =
            observe("node2", |report, _| report.metaloggers[1].address = [172, 16, 0, 41].into());

        assert_eq!(lost_names(&now, &[]), [""; 0]);
    }

    #[test]
    fn everything_that_is_gone_is_a_loss_until_it_is_accepted() {
        let now = observe("node1", |report, disk| {
            report.chunkservers[1].connected = false;
            report.sessions[0].options.read_only = true;
            report.chunks.all.missing = 2;
            disk.invalid = true;
        });

        let names = lost_names(&now, &[]);
        assert_eq!(
            names,
            ["chunkserver:node4", "disk:node3:/mnt/a", "mount:node6:/mnt/mfs", "chunks:missing"]
        );
        assert_eq!(lost_names(&now, &names), [""; 0]);
    }

    #[test]
    fn a_disk_with_fewer_chunks_is_a_loss_only_if_copies_are_lacking() {
        let with_endangered = |count| {
            observe("node1", |report, disk| {
                (disk.chunks, report.chunks.all.endangered) = (3, count)
            })
        };

        assert_eq!(lost_names(&with_endangered(0), &[]), [""; 0]);
        assert_eq!(lost_names(&with_endangered(97), &[]), ["disk:node3:/mnt/a"]);
    }

    #[test]
    fn a_resumed_adoption_remembers_a_disk_but_not_a_mount() {
        let now =
            observe("node1", |report, disk| (disk.invalid, report.sessions) = (true, Vec::new()));
        let mut resumed = now.clone();

        resumed.include_daemons_of(observe("node1", |_, _| {}));

        let losses = resumed.find_losses(&now, &[]);
        assert_eq!(Vec::from_iter(losses.iter().map(|loss| &loss.name)), ["disk:node3:/mnt/a"]);
    }

    #[test]
    fn format_version_1_is_read() {
        let stored = r#"{"working":{"chunkserver:node9":""},"disk_chunks":{"disk:node3:/mnt/a":100},
                         "missing_chunks":0,"chunks_below_goal":0}"#;

        let baseline: ClusterBaseline = serde_json::from_str(stored).unwrap();

        let losses = baseline.find_losses(&observe("node1", |_, _| {}), &[]);
        assert_eq!(losses[0].description, "chunkserver:node9 is missing");
    }
}
