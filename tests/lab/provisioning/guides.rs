//! Builds clusters with a single master from public guides, and adopts them while a client writes.
//! See [`SCENARIOS`].
//!
//! The group's variant selects the guide in `guides/build.sh`:
//!
//! - `readme`: the minimal setup in the README of github.com/moosefs/moosefs, with MooseFS 4. All
//!   daemons and the mount are started by hand.
//! - `manual`: sample files and units, as docs.moosefs.com installs a chunkserver, with a master and
//!   a metalogger that are set up in the same way.
//! - `debian`: README.Debian of Debian's packages, with a mount by address.
//! - `formula`: the example in the README of github.com/saltstack-formulas/moosefs-formula, with a
//!   setting of MooseFS 1.6, a topology, and mfshdd.cfg in another directory.
//! - `keepalived`: github.com/Mayse-55/MooseFS-High-Availability-Cluster-Keepalived, with two
//!   masters instead of three, and a metalogger instead of its rsync loop.
//! - `ucarp`: UCARP as its README.Debian configures it, but with a stand-in for the daemon.

mod cluster;
pub mod source;
pub mod storage;
pub mod variations;

use self::cluster::{
    adopt, assert_nothing_is_lost, assert_refused_without_changes, build_cluster, discover,
    follow_advice,
};
use super::speed_notes::{assert_speed_is_forecast, assert_speed_is_measured};
use crate::LabScenario;

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_built_from_the_guide", |w| build_cluster(w, w.variant)),
    ("only_a_shared_address_is_refused_and_the_remedy_keeps_it", |w| {
        let blockers = discover(w);
        if !["keepalived", "ucarp"].contains(&w.variant) {
            return assert_eq!(blockers, []);
        }

        assert_refused_without_changes(w, "moves the master's address 172.16.7.47");
        for node in ["m2", "m1"] {
            follow_advice(w, blockers.iter().find(|blocker| blocker.node == node).unwrap());
            if w.variant == "ucarp" {
                w.sh(node, "sed -i -e '/:ucarp/,$d' -e '/ucarp-/d' /etc/network/interfaces");
            }
        }
        assert_eq!(discover(w), []);
    }),
    ("cluster_is_adopted_while_the_client_writes", |w| {
        assert_speed_is_forecast(&adopt(w, &["--dry-run"]).assert_exit(0), "m1");

        assert_speed_is_measured(&adopt(w, &[]).assert_exit(0));
        assert_nothing_is_lost(w);
    }),
];
