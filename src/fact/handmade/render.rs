//! The text of the inventory.

use std::fmt::Write;

use super::draft::{Draft, Part};
use crate::inventory::layout::moosefs::CLIENT_PORT;
use crate::inventory::model::{ChunkDisk, Export, Mount, MountForm, Role, Settings};
use crate::inventory::secret::Secret;

/// A value that YAML reads as this very text.
fn word(text: &str) -> String {
    let plain = text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '/')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+=@".contains(c));
    // What looks like a number, or like a word of YAML's own, would be one.
    let other =
        text.parse::<f64>().is_ok() || ["true", "false", "yes", "no", "on", "off", "null"].contains(&text.to_ascii_lowercase().as_str());
    if plain && !other { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}

fn secret(secret: &Secret) -> String {
    word(secret.expose())
}

fn list(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

fn map(items: &[String]) -> String {
    format!("{{{}}}", items.join(", "))
}

/// Settings of a daemon, a line each.
fn settings(indent: &str, key: &str, settings: &Settings) -> String {
    if settings.is_empty() {
        return String::new();
    }
    // A number is read as it is written.
    let value = |value: &String| if value.parse::<i64>().is_ok_and(|n| n.to_string() == *value) { value.clone() } else { word(value) };
    let lines: String = settings.iter().map(|(key, text)| format!("{indent}  {key}: {}\n", value(text))).collect();
    format!("{indent}{key}:\n{lines}")
}

fn export(export: &Export) -> String {
    let options: Vec<String> = export.options.iter().map(|o| word(o)).collect();
    let mut keys = vec![
        format!("network: {}", word(&export.network)),
        format!("path: {}", word(&export.path)),
        format!("options: {}", list(&options)),
    ];
    keys.extend(export.password.as_ref().map(|p| format!("password: {}", secret(p))));
    map(&keys)
}

fn disk(disk: &ChunkDisk) -> String {
    let limit = disk.limit.as_ref().map(|limit| format!("limit: {}", word(limit)));
    let mark = disk.mark.map(|mark| format!("mark: {}", word(&mark.to_string())));
    let more: Vec<String> = limit.into_iter().chain(mark).collect();
    if more.is_empty() { word(&disk.path) } else { map(&[vec![format!("path: {}", word(&disk.path))], more].concat()) }
}

fn mount(mount: &Mount) -> String {
    let mut keys = vec![format!("path: {}", word(&mount.path))];
    if mount.folder != "/" {
        keys.push(format!("folder: {}", word(&mount.folder)));
    }
    if mount.port != CLIENT_PORT {
        keys.push(format!("port: {}", mount.port));
    }
    if !mount.options.is_empty() {
        keys.push(format!("options: {}", list(&mount.options.iter().map(|o| word(o)).collect::<Vec<_>>())));
    }
    keys.extend(mount.password.as_ref().map(|p| format!("password: {}", secret(p))));
    if mount.form == MountForm::Nfs {
        keys.push("form: nfs".to_owned());
    }
    if keys.len() == 1 { word(&mount.path) } else { map(&keys) }
}

fn node(part: &Part, shared: [&Settings; 2]) -> String {
    let roles: Vec<String> = part.roles.iter().map(|r| r.word().to_owned()).collect();
    let mut text = format!("  {}:\n    address: {}\n    roles: {}\n", part.name, part.address, list(&roles));
    let mut line = |key: &str, value: Option<String>| {
        if let Some(value) = value {
            let _ = writeln!(text, "    {key}: {value}");
        }
    };
    let some = |items: &[String], show: fn(&[String]) -> String| (!items.is_empty()).then(|| show(items));
    line("ssh", some(&part.ssh, map));
    line("storage", some(&part.storage, map));
    line("disks", some(&part.disks.iter().map(disk).collect::<Vec<_>>(), list));
    let mounts: Vec<String> = part.mounts.iter().map(mount).collect();
    // Without the key there would be the usual mount.
    line("mounts", part.roles.contains(&Role::Client).then(|| list(&mounts)));
    for ((key, own), shared) in [("chunkserver", &part.chunkserver), ("metalogger", &part.metalogger)].into_iter().zip(shared) {
        if own != shared {
            text.push_str(&settings("    ", key, own));
        }
    }
    text
}

/// What all of a role have in common: everything, or nothing.
fn common<'a>(nodes: &'a [Part], role: Role, of: fn(&'a Part) -> &'a Settings, none: &'a Settings) -> &'a Settings {
    let mut all = nodes.iter().filter(|n| n.roles.contains(&role)).map(of);
    let first = all.next().unwrap_or(none);
    if all.all(|other| other == first) { first } else { none }
}

/// The text of the inventory; the secrets are fresh ones, for DRBD where it has none yet and for the witnesses.
pub fn inventory(draft: &Draft, [drbd, witness]: [&str; 2]) -> String {
    let Draft { name, vip, volume, mount_point, data_dir, resource, .. } = draft;
    let port = resource.hosts.iter().find_map(|h| h.address).map_or(7788, |(_, port)| port);
    let none = Settings::new();
    let chunkserver = common(&draft.nodes, Role::Chunkserver, |n| &n.chunkserver, &none);
    let metalogger = common(&draft.nodes, Role::Metalogger, |n| &n.metalogger, &none);
    let mut text = format!(
        "# A MooseFS cluster that was built by hand, as `mfsctl adopt` found it.\n\
         # This file has secrets: keep its mode 0600, or keep them elsewhere with !env, !file, !command or !age.\n\
         name: {}\nvip: {{address: {}, prefix: {}, name: {}}}\n\n\
         masters:\n  vg: {}\n  lv: {}\n  mount_point: {mount_point}\n\n\
         drbd:\n  resource: {}\n  device: {}\n  port: {port}\n  protocol: {}\n  cram_hmac_alg: {}\n  secret: {}\n{}\n\
         moosefs:\n  version: \"{}\"\n  auth: {}\n  data_dir: {}\n",
        word(name),
        vip.0,
        vip.1,
        vip.2,
        volume.0,
        volume.1,
        resource.name,
        resource.device.as_deref().unwrap_or_default(),
        resource.protocol.unwrap_or('C'),
        resource.algorithm.as_deref().unwrap_or("sha1"),
        resource.secret.as_ref().map_or_else(|| word(drbd), secret),
        resource.rate.as_ref().map_or_else(String::new, |rate| format!("  resync_rate: {}\n", word(rate))),
        draft.version.word(),
        secret(&draft.auth),
        word(data_dir),
    );
    if let Some(port) = draft.cgi_port {
        let _ = writeln!(text, "  cgi_port: {port}");
    }
    text.push_str(&settings("  ", "master", &draft.master));
    text.push_str(&settings("  ", "metalogger", metalogger));
    text.push_str(&settings("  ", "chunkserver", chunkserver));
    if let Some(router) = draft.router.filter(|r| *r > 0) {
        let _ = write!(text, "\nkeepalived:\n  router_id: {router}\n");
    }
    let _ = write!(
        text,
        "\n# Chunkservers vote which master may serve when the masters lose each other.\nha:\n  witness_secret: {}\n",
        word(witness)
    );
    let _ = write!(text, "\nrepositories:\n  moosefs: {}\n\nexports:\n", draft.packages);
    draft.exports.iter().for_each(|e| text.push_str(&format!("  - {}\n", export(e))));
    if !draft.topology.is_empty() {
        text.push_str("\ntopology:\n");
        for line in &draft.topology {
            let _ = writeln!(text, "  - {{network: {}, switch: {}}}", word(&line.network), line.switch);
        }
    }
    text.push_str("\nnodes:\n");
    draft.nodes.iter().for_each(|part| text.push_str(&node(part, [chunkserver, metalogger])));
    text
}
