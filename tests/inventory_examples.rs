//! Tests that the example inventories load, and resolve to the expected clusters.

use std::path::Path;

use mfsctl::inventory::{self, LoadOptions, LoadedInventory, model::NodeRole};

/// Loads an inventory from the repository's `inventory` directory, without its secrets.
fn load_example(name: &str) -> LoadedInventory {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("inventory").join(name);
    let options = LoadOptions { without_secrets: true, ..LoadOptions::default() };
    inventory::load_inventory(&path, &options).unwrap_or_else(|errors| {
        panic!("{}", errors.iter().map(|e| format!("{e}\n")).collect::<String>())
    })
}

#[test]
fn every_example_loads() {
    for (name, clients) in [("minimal.yaml", 1), ("reference.yaml", 3), ("lab.yaml", 3)] {
        let loaded = load_example(name);
        assert_eq!(
            NodeRole::ALL.map(|role| loaded.cluster.nodes_with_role(role).count()),
            [2, 2, 3, clients],
            "{name}"
        );
        let warnings: Vec<String> = loaded
            .warnings
            .iter()
            .map(ToString::to_string)
            .filter(|w| !w.contains("in plain text"))
            .collect();
        assert_eq!(warnings, Vec::<String>::new(), "{name}");
    }
}

#[test]
fn the_reference_cluster_resolves() {
    let cluster = load_example("reference.yaml").cluster;
    insta::assert_snapshot!(serde_yaml::to_string(&cluster).unwrap());
}
