//! Tests that `mfsctl inventory show` has a value for every key of an inventory.

use mfsctl::inventory::keys::{SectionSchema, ValueShape};
use mfsctl::inventory::{inventory_keys, parse_inventory_text};
use serde_json::Value;

/// Has one entry in every list, and leaves the other keys to their defaults.
const INVENTORY: &str = "
name: a
vip: {address: 10.0.0.10, command: move}
masters: {disk: /dev/sdb}
drbd: {secret: some-drbd-secret}
moosefs: {auth: some-auth-code, version: 4}
ha: {witness_secret: some-witness-secret}
repositories:
  moosefs: {mirror: {url: 'http://10.0.0.9/a'}}
  elrepo_mirror: {url: 'http://10.0.0.9/b'}
exports: [{network: 10.0.0.0/24, path: /}]
topology: [{network: 10.0.0.3, switch: 1}]
ipmap: [{clients: 10.0.1.0/24, addresses: {10.0.0.3: 10.0.1.3}}]
tenants: [{name: t, network: 10.0.0.4, password: some-password}]
jobs: {snapshots: [{path: /a, schedule: daily, keep: 1}]}
notify: {smtp: [{host: mail, from: a@example.com}], to: b@example.com, webhook: 'https://10.0.0.9/'}
groups: {g: {nodes: [cl]}}
nodes:
  m1: {address: 10.0.0.1, roles: [master, metalogger]}
  m2: {address: 10.0.0.2, roles: [master, metalogger]}
  cs: {address: 10.0.0.3, roles: [chunkserver], disks: [/a], instances: {i: {port: 9522, disks: [/b]}}}
  cl: {address: 10.0.0.4, roles: [client]}
";

/// Where the keys are shown that have another name or place there. Those below them follow.
const MOVED: &[(&str, &str)] = &[
    ("/vip/command_timeout", "/vip/command/timeout_seconds"),
    ("/ssh", "/nodes/0/ssh"),
    ("/masters", "/nodes/0/storage"),
    ("/nodes/0/storage/mount_point", "/mount_point"),
    ("/nodes/0/storage/preferred", "/nodes/0/priority"),
    ("/moosefs/metalogger", "/nodes/0/metalogger"),
    ("/moosefs/chunkserver", "/nodes/2/chunkserver"),
    ("/keepalived/mode", "/keepalived/unicast"),
    ("/ha/reserve", "/ha/reserve_mib"),
    ("/chunkservers", "/nodes/2"),
    ("/nodes/2/settings", "/nodes/2/chunkserver"),
    ("/nodes/2/sync_writes", "/sync_writes"),
    ("/clients", "/nodes/3"),
    ("/tenants/0/network", "/exports/1/network"),
    ("/tenants/0/password", "/exports/1/password"),
    ("/tenants/0/options", "/exports/1/options"),
    ("/tenants/0/form", "/nodes/3/mounts/0/form"),
    ("/jobs/snapshots/0/tenant", "/jobs/snapshots/0/path"),
    ("/groups/0", "/nodes/0"),
    ("/nodes/0/nodes", "/groups/g"),
    ("/nodes/0/storage_address", "/nodes/0/storage_addresses"),
    ("/nodes/0/ssh/identity", "/nodes/0/ssh/identities"),
    ("/nodes/0/disks", "/nodes/2/disks"),
    ("/nodes/0/instances", "/nodes/2/instances"),
    ("/nodes/2/instances/0/port", "/nodes/2/instances/0/settings/CSSERV_LISTEN_PORT"),
    ("/nodes/2/instances/0/disks", "/nodes/2/disks"),
    ("/nodes/0/mounts", "/nodes/3/mounts"),
];

fn shown(text: &str) -> Value {
    serde_json::to_value(parse_inventory_text("a.yaml", text).unwrap().cluster).unwrap()
}

fn moved(pointer: String) -> String {
    MOVED.iter().find(|(from, _)| *from == pointer).map_or(pointer, |(_, to)| (*to).to_owned())
}

/// Returns where the values of all keys of `section` must be, as JSON pointers below `pointer`.
fn section_pointers(section: &SectionSchema, pointer: &str) -> Vec<String> {
    let fields = section.fields.iter();
    fields.flat_map(|f| value_pointers(&f.shape, moved(format!("{pointer}/{}", f.key)))).collect()
}

fn value_pointers(shape: &ValueShape, pointer: String) -> Vec<String> {
    let first = moved(format!("{pointer}/0"));
    let mut pointers = match shape {
        ValueShape::Section(section) => section_pointers(section, &pointer),
        ValueShape::NamedSections(section) => section_pointers(section, &first),
        ValueShape::List(item) => {
            value_pointers(item, first.clone()).into_iter().filter(|p| *p != first).collect()
        }
        ValueShape::AnyOf(shapes) => {
            shapes.iter().flat_map(|shape| value_pointers(shape, pointer.clone())).collect()
        }
        _ => Vec::new(),
    };
    pointers.push(pointer);
    pointers
}

#[test]
fn every_key_is_shown_also_with_its_default() {
    let document = shown(INVENTORY);

    let mut missing = section_pointers(&inventory_keys(), "");
    missing.retain(|pointer| document.pointer(pointer).is_none());

    assert_eq!(missing, Vec::<String>::new(), "show these, or add their places to MOVED");
    assert!(shown(&INVENTORY.replace(", command: move", "")).pointer("/vip/command").is_some());
}

#[test]
fn the_wait_for_a_quorum_is_shown_as_unlimited_unless_it_is_set() {
    let limited = INVENTORY.replace("ha: {", "ha: {fence_wait: 10s, ");

    assert_eq!(shown(INVENTORY)["ha"]["fence_wait"], "unlimited");
    assert_eq!(shown(&limited)["ha"]["fence_wait"], "10s");
}
