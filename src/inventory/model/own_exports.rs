//! The exports through which mfsctl itself reaches the files. Start with [`Cluster::own_exports`].
//!
//! Their passwords are derived from two secrets that only the masters have both of. No other client
//! knows them, so these exports never apply to it.

use ::moosefs::metadata::sha256_hex;

use super::*;

impl Cluster {
    /// Returns the lines that follow the inventory's exports: everything for the masters, and
    /// read access for the nodes that copy snapshots.
    pub fn own_exports(&self) -> Vec<ExportRule> {
        let masters = self.masters().into_iter().flat_map(|master| self.source_addresses(master));
        let masters = rule::format_ranges(masters);
        let copiers = self.nodes.iter().filter(|node| self.copies_snapshots(node));
        let copiers = rule::format_ranges(copiers.flat_map(Node::addresses));

        let lines = |networks: &[String], path: &str, options: &str, password: Secret| {
            let options = Vec::from_iter(options.split(',').map(str::to_owned));
            let line = ExportRule::new(None, path.to_owned(), options, Some(password));
            Vec::from_iter(networks.iter().map(|network| line.for_network(network)))
        };
        [
            lines(&masters, "/", "rw,admin,maproot=0:0", self.admin_password()),
            lines(&masters, META_PATH, "rw", self.admin_password()),
            lines(&copiers, "/", "ro,maproot=0:0", self.copy_password()),
        ]
        .concat()
    }

    /// Returns the password of the file commands, the snapshot jobs and the tenants' directories.
    pub fn admin_password(&self) -> Secret {
        self.derive_password("admin")
    }

    /// Returns the password with which a copy job reads the snapshots.
    pub fn copy_password(&self) -> Secret {
        self.derive_password("copy")
    }

    fn derive_password(&self, purpose: &str) -> Secret {
        let parts = [purpose, self.drbd.secret.expose(), self.ha.witness_secret.expose()];
        Secret::new(&sha256_hex(parts.join("\0").as_bytes())[..32])
    }
}

#[cfg(test)]
mod tests {
    use crate::inventory::secret::Secret;
    use crate::step::testing::{reference_cluster, reference_cluster_with_jobs};

    #[test]
    fn only_the_masters_may_write_and_a_copy_node_has_another_password() {
        let jobs = "{snapshots: [{path: /a, schedule: daily, keep: 1, after: upload}]}";
        let cluster = reference_cluster_with_jobs(jobs);
        let exports = cluster.own_exports();

        let lines = exports.iter().map(|e| format!("{} {} {}", e.network, e.path, e.options[0]));
        assert_eq!(
            Vec::from_iter(lines),
            [
                "172.16.0.41-172.16.0.42 / rw",
                "172.16.0.47 / rw",
                "172.16.0.41-172.16.0.42 . rw",
                "172.16.0.47 . rw",
                "172.16.0.43 / ro"
            ]
        );
        assert!(exports.iter().all(|export| export.password.is_some()));
        assert_ne!(exports[0].password, exports[4].password);
    }

    #[test]
    fn the_password_depends_on_both_secrets_and_is_masked() {
        let cluster = reference_cluster();
        assert!(cluster.secrets().contains(&cluster.admin_password()));

        let mut other = cluster.clone();
        other.drbd.secret = Secret::new("rotated");
        assert_ne!(other.admin_password(), cluster.admin_password());

        other = cluster.clone();
        other.ha.witness_secret = Secret::new("rotated");
        assert_ne!(other.admin_password(), cluster.admin_password());
    }
}
