//! Approximates nodes of an older release. The entry point is [`Simulation::during_upgrade`].
//!
//! An older master sends the witnesses no context, has no disk position, and neither asks nor
//! answers its peer. The releases before the node program also lack part of the core's state.

use crate::Simulation;

impl Simulation {
    /// Creates the cluster and the schedule of `seed` in the middle of an upgrade. The seed also
    /// decides which witnesses and which master still run the older release. If that release
    /// consists of shell scripts, one master always does.
    pub fn during_upgrade(seed: u64, is_shell: bool) -> Simulation {
        let mut simulation = Simulation::without_memory_commit(seed);
        let choices = if is_shell { 2 } else { 3 };
        simulation.is_legacy_master = [0, 1].map(|node| node == seed % choices);
        simulation.is_legacy_shell = is_shell;
        for (number, witness) in simulation.witnesses.iter_mut().enumerate() {
            witness.is_legacy = (seed / choices) >> number & 1 == 1;
        }
        simulation
    }
    /// Creates the cluster and the schedule of `seed` with the previous release on all nodes, as
    /// the baseline for a mixed cluster.
    pub fn before_upgrade(seed: u64) -> Simulation {
        let mut simulation = Simulation::without_memory_commit(seed);
        simulation.is_legacy_master.fill(true);
        simulation.witnesses.iter_mut().for_each(|witness| witness.is_legacy = true);
        simulation
    }
    pub fn has_legacy_master(&self) -> bool {
        self.is_legacy_master.contains(&true)
    }
}
