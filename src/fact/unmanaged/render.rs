//! Renders an inventory draft as YAML. The entry point is [`render_inventory`].

use std::collections::BTreeSet;
use std::fmt::Write;

use super::draft::{DraftNode, InventoryDraft, WebMonitorReach};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::moosefs::CLIENT_PORT;
use crate::inventory::model::{
    CHUNKSERVER_PORT_KEY, ChunkDisk, ChunkserverInstance, ClientMount, DaemonSettings, ExportRule,
    IpMapSection, MountForm, NodeRole, Rack,
};
use crate::inventory::secret::Secret;
use crate::inventory::starter::{generate_secret, render_witnesses};

/// Formats `text` as a YAML scalar, quoted if YAML would otherwise read it differently.
fn yaml_string(text: &str) -> String {
    let plain = text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+=@".contains(c));
    // Unquoted, a number or a YAML keyword would not be read as a string.
    let is_other_type = text.parse::<f64>().is_ok()
        || ["true", "false", "yes", "no", "on", "off", "null"]
            .contains(&text.to_ascii_lowercase().as_str());
    if plain && !is_other_type {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}

/// Formats a secret in clear text as a YAML scalar.
fn yaml_secret(secret: &Secret) -> String {
    yaml_string(secret.expose())
}

/// Joins formatted items into a YAML flow sequence.
fn yaml_list(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

/// Joins formatted `key: value` items into a YAML flow mapping.
fn yaml_map(items: &[String]) -> String {
    format!("{{{}}}", items.join(", "))
}

/// Renders a daemon's settings as a YAML block under `key`, one per line. Returns an empty string
/// if there are none.
fn render_settings(indent: &str, key: &str, settings: &DaemonSettings) -> String {
    if settings.is_empty() {
        return String::new();
    }
    // An integer needs no quotes, because it is read back exactly as written.
    let value = |value: &String| {
        if value.parse::<i64>().is_ok_and(|n| n.to_string() == *value) {
            value.clone()
        } else {
            yaml_string(value)
        }
    };
    let lines: String =
        settings.iter().map(|(key, text)| format!("{indent}  {key}: {}\n", value(text))).collect();
    format!("{indent}{key}:\n{lines}")
}

/// Renders an export as a YAML flow mapping, including its password.
fn render_export(export: &ExportRule) -> String {
    let options: Vec<String> = export.options.iter().map(|o| yaml_string(o)).collect();
    let mut keys = vec![
        format!("network: {}", yaml_string(&export.network)),
        format!("path: {}", yaml_string(&export.path)),
        format!("options: {}", yaml_list(&options)),
    ];
    keys.extend(export.password.as_ref().map(|p| format!("password: {}", yaml_secret(p))));
    yaml_map(&keys)
}

/// Renders a chunkserver's data directory as its path, or as a YAML flow mapping if it has a limit
/// or a mark.
fn render_chunk_disk(disk: &ChunkDisk) -> String {
    let limit = disk.limit.as_ref().map(|limit| format!("limit: {}", yaml_string(limit)));
    let mark =
        (!disk.mark.is_empty()).then(|| format!("mark: {}", yaml_string(&disk.mark.to_string())));
    let more: Vec<String> = limit.into_iter().chain(mark).collect();
    if more.is_empty() {
        yaml_string(&disk.path)
    } else {
        yaml_map(&[vec![format!("path: {}", yaml_string(&disk.path))], more].concat())
    }
}

/// Renders a mount as its path, or as a YAML flow mapping if anything else differs from the
/// defaults.
fn render_mount(mount: &ClientMount) -> String {
    let mut keys = vec![format!("path: {}", yaml_string(&mount.path))];
    if mount.folder != "/" {
        keys.push(format!("folder: {}", yaml_string(&mount.folder)));
    }
    if mount.port != CLIENT_PORT {
        keys.push(format!("port: {}", mount.port));
    }
    if !mount.options.is_empty() {
        keys.push(format!(
            "options: {}",
            yaml_list(&mount.options.iter().map(|o| yaml_string(o)).collect::<Vec<_>>())
        ));
    }

    keys.extend(mount.password.as_ref().map(|p| format!("password: {}", yaml_secret(p))));
    if mount.form == MountForm::Nfs {
        keys.push("form: nfs".to_owned());
    }
    if keys.len() == 1 { yaml_string(&mount.path) } else { yaml_map(&keys) }
}

/// Renders a node's entry under `nodes:`. Its chunkserver and metalogger settings are included only
/// if they differ from the cluster-wide ones in `shared`.
fn render_node(node: &DraftNode, shared: [&DaemonSettings; 2]) -> String {
    let roles: Vec<String> = node.roles.iter().map(|r| r.as_str().to_owned()).collect();
    let mut text = format!(
        "  {}:\n    address: {}\n    roles: {}\n",
        node.name,
        node.address,
        yaml_list(&roles)
    );
    let mut line = |key: &str, value: Option<String>| {
        if let Some(value) = value {
            let _ = writeln!(text, "    {key}: {value}");
        }
    };
    let unless_empty = |items: &[String], render: fn(&[String]) -> String| {
        (!items.is_empty()).then(|| render(items))
    };
    line("storage_address", node.storage_address.map(|address| address.to_string()));
    line("ssh", unless_empty(&node.ssh, yaml_map));
    line("storage", unless_empty(&node.storage, yaml_map));
    line("disks", unless_empty(&render_disks(node, None), yaml_list));

    let mounts: Vec<String> = node.mounts.iter().map(render_mount).collect();
    // Without this key, a client would get the default mount.
    line("mounts", node.roles.contains(&NodeRole::Client).then(|| yaml_list(&mounts)));
    for ((key, node_settings), shared) in
        [("chunkserver", &node.chunkserver), ("metalogger", &node.metalogger)]
            .into_iter()
            .zip(shared)
    {
        if node_settings != shared {
            text.push_str(&render_settings("    ", key, node_settings));
        }
    }
    text + &render_instances(node)
}

/// Renders the data directories of one `instance` of a node, or those of its default chunkserver.
fn render_disks(node: &DraftNode, instance: Option<&ChunkserverInstance>) -> Vec<String> {
    let owner =
        |disk: &ChunkDisk| node.instances.iter().find(|other| other.disks.contains(&disk.path));
    node.disks.iter().filter(|disk| owner(disk) == instance).map(render_chunk_disk).collect()
}

/// Renders the key `instances` of a node, or nothing if it has none.
fn render_instances(node: &DraftNode) -> String {
    let mut text = if node.instances.is_empty() { "" } else { "    instances:\n" }.to_owned();
    for instance in &node.instances {
        let mut settings = instance.settings.clone();
        let port = settings.shift_remove(CHUNKSERVER_PORT_KEY).unwrap_or_default();
        let disks = yaml_list(&render_disks(node, Some(instance)));

        let _ = writeln!(
            text,
            "      {}:\n        port: {port}\n        disks: {disks}",
            yaml_string(&instance.name)
        );
        text.push_str(&render_settings("        ", "settings", &settings));
    }
    text
}

/// Renders the section `ipmap`, or nothing if it is empty.
fn render_ip_map(sections: &[IpMapSection]) -> String {
    let mut text = if sections.is_empty() { "" } else { "\nipmap:\n" }.to_owned();
    for section in sections {
        let clients = Vec::from_iter(section.clients.iter().map(|network| yaml_string(network)));
        let _ = writeln!(text, "  - clients: {}\n    addresses:", yaml_list(&clients));
        for (from, to) in &section.addresses {
            let _ = writeln!(text, "      {from}: {to}");
        }
    }
    text
}

/// Returns the settings of the nodes with `role` if they are identical on all of them, or else
/// `empty`.
fn shared_settings<'a>(
    nodes: &'a [DraftNode],
    role: NodeRole,
    settings_of: fn(&'a DraftNode) -> &'a DaemonSettings,
    empty: &'a DaemonSettings,
) -> &'a DaemonSettings {
    let mut all = nodes.iter().filter(|n| n.roles.contains(&role)).map(settings_of);
    let first = all.next().unwrap_or(empty);
    if all.all(|other| other == first) { first } else { empty }
}

/// Returns the keys of the draft's settings that an inventory accepts only if it lists them, as YAML
/// scalars.
fn unknown_setting_keys(draft: &InventoryDraft) -> Vec<String> {
    let of_nodes = draft.nodes.iter().flat_map(|node| {
        let of_instances = node.instances.iter().map(|instance| &instance.settings);
        let chunkservers = of_instances
            .chain([&node.chunkserver])
            .map(|settings| (MooseFsDaemon::Chunkserver, settings));
        chunkservers.chain([(MooseFsDaemon::Metalogger, &node.metalogger)])
    });
    let unknown =
        of_nodes.chain([(MooseFsDaemon::Master, &draft.master)]).flat_map(|(daemon, settings)| {
            settings.keys().filter(move |key| daemon.check_setting_key(draft.version, key).is_err())
        });
    BTreeSet::from_iter(unknown).into_iter().map(|key| yaml_string(key)).collect()
}

/// Renders the draft as the YAML text of an inventory. The two secrets are newly generated; the one
/// for DRBD is used only if the resource has none yet.
pub fn render_inventory(
    draft: &InventoryDraft,
    [drbd_secret, witness_secret]: [&str; 2],
) -> String {
    let InventoryDraft { name, vip, volume, mount_point, data_dir, resource, .. } = draft;
    let port = resource.hosts.iter().find_map(|h| h.address).map_or(7788, |(_, port)| port);
    let empty = DaemonSettings::new();
    // Instances would inherit the shared settings.
    let chunkserver = if draft.nodes.iter().all(|node| node.instances.is_empty()) {
        shared_settings(&draft.nodes, NodeRole::Chunkserver, |n| &n.chunkserver, &empty)
    } else {
        &empty
    };
    let metalogger = shared_settings(&draft.nodes, NodeRole::Metalogger, |n| &n.metalogger, &empty);
    let mut text = format!(
        "# A MooseFS cluster that was built by hand, as `mfsctl adopt` found it.\n\
         # This file has secrets: keep its mode 0600, or keep them elsewhere with !env, !file, \
         !command or !age.\n\
         name: {}\n\
         vip: {{address: {}, prefix: {}, name: {}}}\n\n\
         masters:\n  vg: {}\n  lv: {}\n  mount_point: {mount_point}\n\n\
         drbd:\n  resource: {}\n  device: {}\n  port: {port}\n  protocol: C\n  cram_hmac_alg: \
         {}\n  secret: {}\n\
         {}\n\
         moosefs:\n  version: \"{}\"\n  auth: {}\n  data_dir: {}\n",
        yaml_string(name),
        vip.0,
        vip.1,
        vip.2,
        volume.0,
        volume.1,
        resource.name,
        resource.device.as_deref().unwrap_or_default(),
        resource.algorithm.as_deref().unwrap_or("sha1"),
        resource.secret.as_ref().map_or_else(|| yaml_string(drbd_secret), yaml_secret),
        resource
            .rate
            .as_ref()
            .map_or_else(String::new, |rate| format!("  resync_rate: {}\n", yaml_string(rate))),
        draft.version.as_str(),
        draft.auth.as_ref().map_or_else(|| yaml_string(&generate_secret()), yaml_secret),
        yaml_string(data_dir),
    );

    if draft.auth.is_none() {
        text.push_str(
            "  # The cluster has no AUTH_CODE. Without this line, `mfsctl provision` introduces `auth`.\n",
        );
        text.push_str("  require_auth: no\n");
    }
    let extra_keys = unknown_setting_keys(draft);
    if !extra_keys.is_empty() {
        let _ = writeln!(text, "  extra_keys: {}", yaml_list(&extra_keys));
    }
    if let Some(port) = draft.web_monitor.port {
        let _ = writeln!(text, "  cgi_port: {port}");
    }
    if draft.web_monitor.reach == WebMonitorReach::AllAddresses {
        text.push_str(
            "  # Without this line, MooseFS's web monitor is reached only through SSH.\n",
        );
        text.push_str("  cgi_public: yes\n");
    } else {
        text.push_str("  # Without this line, MooseFS's web monitor listens on all addresses.\n");
        text.push_str("  cgi_public: no\n");
    }
    text.push_str(&render_settings("  ", "master", &draft.master));
    text.push_str(&render_settings("  ", "metalogger", metalogger));
    text.push_str(&render_settings("  ", "chunkserver", chunkserver));
    if let Some(router) = draft.router_id.filter(|r| *r > 0) {
        let _ = write!(text, "\nkeepalived:\n  router_id: {router}\n");
    }

    let witnesses = draft.nodes.iter().filter(|node| {
        let has_role = |role| node.roles.contains(&role);
        !has_role(NodeRole::Master)
            && (has_role(NodeRole::Chunkserver) || has_role(NodeRole::Metalogger))
    });
    let _ = write!(
        text,
        "\n\
         # Chunkservers vote which master may serve when the masters lose each other.\n\
         ha:\n  witness_secret: {}\n{}",
        yaml_string(witness_secret),
        render_witnesses(witnesses.map(|node| node.name.as_str()))
    );
    let _ = write!(text, "\nrepositories:\n  moosefs: {}\n\nexports:\n", draft.package_source);
    draft.exports.iter().for_each(|e| text.push_str(&format!("  - {}\n", render_export(e))));
    if !draft.topology.is_empty() {
        text.push_str("\ntopology:\n");
        for line in &draft.topology {
            let rack = match &line.switch {
                Rack::Number(number) => number.to_string(),
                Rack::Name(name) => yaml_string(name),
            };
            let _ =
                writeln!(text, "  - {{network: {}, switch: {rack}}}", yaml_string(&line.network));
        }
    }

    text.push_str(&render_ip_map(&draft.ipmap));

    text.push_str("\nnodes:\n");
    draft
        .nodes
        .iter()
        .for_each(|draft_node| text.push_str(&render_node(draft_node, [chunkserver, metalogger])));
    text
}
