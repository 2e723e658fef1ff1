//! Reads Ansible inventories without Ansible. Start with [`parse_ini`] and [`read_yaml`].
//!
//! Only the variables whose names begin with `ansible_` are kept. `tests/inventory_import.rs`
//! compares the result with `ansible-inventory`.

mod ini;
mod model;
mod pattern;
mod yaml;

pub use ini::parse_ini;
pub use model::{AnsibleHost, AnsibleInventory, AnsibleVariables, VARIABLE_PREFIX, VariableOwner};
pub use yaml::{is_yaml_inventory, parse_variables_file, read_yaml};
