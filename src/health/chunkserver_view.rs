//! Pairs each chunkserver of the inventory with its entry in the master's list. Start with
//! [`ClusterReport::chunkservers_of`].

use moosefs::protocol::{ChunkserverDisk, ChunkserverInfo};

use super::{ClusterReport, NodeView};
use crate::fact::chunk_commit::ChunkCommitState;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::moosefs::CHUNKSERVER_UNIT;
use crate::inventory::model::NodeRole;

/// A chunkserver of the inventory, with what its node and the master say about it.
#[derive(Clone, Copy)]
pub struct ChunkserverView<'a> {
    pub definition: Chunkserver<'a>,
    pub node: &'a NodeView,
    /// `None` if the master does not list it, or did not answer.
    pub entry: Option<&'a ChunkserverInfo>,
}

impl<'a> ChunkserverView<'a> {
    pub fn is_connected(self) -> bool {
        self.entry.is_some_and(|entry| entry.connected)
    }

    /// Returns whether its daemon runs, or `None` if its node was not surveyed.
    pub fn is_running(self) -> Option<bool> {
        let is_alone = self.definition.node.instances.is_empty();
        let any_runs = self.node.chunkserver_running?;
        Some(any_runs && (is_alone || self.node.facts.is_chunkserver_running(self.definition)))
    }

    /// Returns the data directories that it should use.
    pub fn expected_disks(self) -> impl Iterator<Item = &'a String> {
        self.node.expected_disks.iter().filter(move |path| self.owns(path))
    }

    /// Returns the disks that it reports, or `None` if they are unknown.
    pub fn disks(self) -> Option<Vec<&'a ChunkserverDisk>> {
        let disks = self.node.disks.as_ref().filter(|_| self.is_running() != Some(false))?;
        Some(disks.iter().filter(|disk| self.owns(&disk.path)).collect())
    }

    /// Returns whether the directory belongs to it. One that the inventory lacks counts for the first
    /// chunkserver.
    fn owns(self, path: &str) -> bool {
        let node = self.definition.node;
        let owner = node.chunkserver_of_disk(path).or_else(|| node.chunkservers().next());
        owner.is_some_and(|owner| owner.files() == self.definition.files())
    }
}

impl ClusterReport {
    /// Returns the chunkservers of a node, except one of several whose last disk was removed.
    pub fn chunkservers_of<'a>(
        &'a self,
        node: &'a NodeView,
    ) -> impl Iterator<Item = ChunkserverView<'a>> {
        let definitions =
            self.inventory_node(node).into_iter().flat_map(|node| node.chunkservers());
        definitions
            .map(move |definition| ChunkserverView {
                definition,
                node,
                entry: definition.select_entry(self.entries_at(node)),
            })
            .filter(|server| {
                server.definition.node.instances.is_empty()
                    || server.expected_disks().next().is_some()
            })
    }

    /// Returns the chunkservers of all nodes that were not removed.
    pub fn chunkservers(&self) -> impl Iterator<Item = ChunkserverView<'_>> {
        self.with_role(NodeRole::Chunkserver).flat_map(|node| self.chunkservers_of(node))
    }

    /// Returns whether the inventory asks for durable writes.
    pub fn wants_sync_writes(&self) -> bool {
        self.inventory.sync_writes
    }

    /// Returns each chunkserver that is known to run, with its state of durable writes.
    pub fn chunk_commit_states(
        &self,
    ) -> impl Iterator<Item = (ChunkserverView<'_>, &ChunkCommitState)> {
        self.chunkservers()
            .filter(|server| server.is_running() == Some(true))
            .map(|server| (server, server.node.facts.chunk_commit_state(server.definition)))
    }

    /// Returns all entries of the master's list that have an address of `node`.
    pub fn entries_at<'a>(
        &'a self,
        node: &'a NodeView,
    ) -> impl Iterator<Item = &'a ChunkserverInfo> {
        let all = self.master_report().into_iter().flat_map(|master| &master.chunkservers);
        all.filter(move |entry| self.is_source_address(node, entry.address))
    }

    /// Returns whether the node has chunkservers, and all of them are connected to the master.
    pub fn is_chunkserver_connected(&self, node: &NodeView) -> bool {
        let mut servers = self.chunkservers_of(node).peekable();
        servers.peek().is_some() && servers.all(ChunkserverView::is_connected)
    }

    /// Returns the nodes with a chunkserver that the master does not report as connected.
    pub fn disconnected_chunkservers(&self) -> impl Iterator<Item = &NodeView> {
        self.with_role(NodeRole::Chunkserver).filter(|node| !self.is_chunkserver_connected(node))
    }

    /// Returns the chunkserver of the inventory that has this entry in the master's list.
    pub fn chunkserver_with_entry(&self, entry: &ChunkserverInfo) -> Option<ChunkserverView<'_>> {
        let has_entry = |server: &ChunkserverView| {
            server.entry.is_some_and(|own| (own.address, own.port) == (entry.address, entry.port))
        };
        let nodes = self
            .with_role(NodeRole::Chunkserver)
            .filter(|node| self.is_source_address(node, entry.address));
        nodes.flat_map(|node| self.chunkservers_of(node)).find(has_entry)
    }

    /// Returns the chunkservers that the master knows but the inventory does not.
    pub fn unknown_chunkservers(&self) -> impl Iterator<Item = &ChunkserverInfo> {
        let all = self.master_report().into_iter().flat_map(|master| &master.chunkservers);
        all.filter(|entry| self.chunkserver_with_entry(entry).is_none())
    }

    /// Returns the name of a listed chunkserver: that of its node, followed by `@` and the name of
    /// an instance.
    pub fn chunkserver_name(&self, entry: &ChunkserverInfo) -> String {
        let instance = self
            .chunkserver_with_entry(entry)
            .and_then(|server| server.definition.files().instance);
        let node = self.name_of(entry.address);
        instance.map_or_else(|| node.clone(), |instance| format!("{node}@{instance}"))
    }

    /// Adapts `advice` about the default chunkserver's unit to the chunkserver that uses the
    /// directory `path` of `node`.
    pub fn advice_for_disk(&self, node: &NodeView, path: &str, advice: &str) -> String {
        let server = self.inventory_node(node).and_then(|node| node.chunkserver_of_disk(path));
        let default = CHUNKSERVER_UNIT.trim_end_matches(".service");
        server.map_or_else(
            || advice.to_owned(),
            |server| advice.replace(default, &server.files().unit_name()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::report_with_instance;
    use crate::health::{Severity, evaluate_health};

    fn problems(report: &ClusterReport) -> Vec<String> {
        let findings = evaluate_health(report).into_iter();
        let problems = findings.filter(|finding| finding.severity >= Severity::Warning);
        problems.map(|finding| finding.message).collect()
    }

    #[test]
    fn each_chunkserver_of_a_machine_has_its_own_entry_and_disks() {
        let report = report_with_instance();

        let servers = report
            .chunkservers()
            .take(2)
            .map(|server| (server.entry.unwrap().id, server.disks().unwrap()[0].path.as_str()));
        assert_eq!(Vec::from_iter(servers), [(1, "/mnt/mfs1/"), (4, "/mnt/ssd/")]);
        assert_eq!(problems(&report), [""; 0]);
    }

    #[test]
    fn a_connected_chunkserver_does_not_hide_the_other_one() {
        let mut report = report_with_instance();
        report.master_report_mut().chunkservers[3].connected = false;

        assert!(!report.is_chunkserver_connected(report.node("node3").unwrap()));
        let problems = problems(&report);
        assert!(problems.iter().any(|message| message.starts_with("ssd: ")), "{problems:?}");
    }

    #[test]
    fn an_entry_with_another_port_is_unknown() {
        let mut report = report_with_instance();
        report.master_report_mut().chunkservers[3].port = 9622;

        assert_eq!(Vec::from_iter(report.unknown_chunkservers().map(|entry| entry.port)), [9622]);
    }
}
