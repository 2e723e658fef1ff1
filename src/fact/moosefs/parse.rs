//! Parses the output of the MooseFS probe. The entry point is [`parse_moosefs_facts`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{
    DaemonProcess, FilesystemSpace, MetadataFileStat, MetadataHeader, MooseFsFacts, parse_error,
    stray,
};
use crate::fact::{FactError, split_sections};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};

/// Clock ticks a second in `/proc/PID/stat`: USER_HZ, 100 on every Linux architecture supported.
const TICKS_PER_SECOND: f64 = 100.0;

/// Parses the output of [`super::moosefs_probe`] for the same cluster and node.
pub fn parse_moosefs_facts(
    cluster: &Cluster,
    node: &Node,
    output: &str,
) -> Result<MooseFsFacts, FactError> {
    let sections = split_sections(output);
    if let Some(loose) = sections.get("") {
        return Err(parse_error("a section", loose[0]));
    }

    let lines = |name: &str| sections.get(name).map(Vec::as_slice).unwrap_or_default();
    let mut facts = MooseFsFacts::default();
    let uptime = match lines("uptime").first() {
        Some(line) => line.parse().map_err(|_| parse_error("an uptime", line))?,
        None => 0.0,
    };

    // One grep finds both processes and connections. Only a process has a name in parentheses.
    for line in lines("kernel") {
        if line.contains('(') {
            facts.processes.push(parse_process_stat(line, uptime)?);
        } else {
            let [(_, port), (address, _)] = parse_tcp_endpoints(line)?;
            if !facts.peers.entry(port).or_default().insert(address) {
                facts.further_connections.push((port, address));
            }
        }
    }

    for line in lines("masters") {
        let [_, (address, port)] = parse_tcp_endpoints(line)?;
        facts.masters.entry(port).or_default().insert(address);
    }

    facts.processes.retain(|process| !stray::works_on_a_copy(lines("outside"), process.pid));
    facts.stray_daemons = stray::parse_stray_daemons(cluster, lines("outside"), &facts.processes)?;
    stray::assign_chunkserver_units(node, lines("outside"), &mut facts);
    facts.unreadable = lines("unreadable").iter().map(|path| (*path).to_owned()).collect();
    facts.chunkserver_binary_replaced = !lines("replaced").is_empty();
    facts.dismissed_disk_errors = lines("dismissed").iter().map(|id| (*id).to_owned()).collect();
    facts.protected_directories =
        lines("protected").iter().map(|path| (*path).to_owned()).collect();
    facts.has_vip = !lines("vip").is_empty();

    let headers = parse_metadata_headers(lines("headers"))?;
    add_stat_lines(cluster, node, lines("stat"), &mut facts)?;
    add_metadata_headers(cluster, headers, &mut facts)?;

    facts.metalogger_last_change = lines("last")
        .iter()
        .filter_map(|l| l.split_once(": "))
        .filter_map(|(id, _)| id.parse().ok())
        .max();
    for line in lines("space") {
        let (path, space) = parse_space_line(line)?;
        facts.disks.entry(path).or_default().space = Some(space);
    }
    add_disk_contents(lines("contents"), &mut facts)?;
    add_mount_space(lines("answers"), &mut facts)?;

    facts.disks.retain(|_, disk| !disk.owner.is_empty());
    Ok(facts)
}

/// Adds each header to the facts of the directory that holds its file.
fn add_metadata_headers(
    cluster: &Cluster,
    headers: Vec<(String, MetadataHeader)>,
    facts: &mut MooseFsFacts,
) -> Result<(), FactError> {
    for (path, header) in headers {
        let (dir, name) = path.rsplit_once('/').ok_or_else(|| parse_error("a path", &path))?;
        if name.contains("_ml") {
            facts.metalogger.headers.insert(name.to_owned(), header);
        } else if dir == cluster.data_path() {
            facts.data.headers.insert(name.to_owned(), header);
        } else {
            facts.default_dir_headers.insert(path.clone(), header);
        }
    }
    Ok(())
}

/// Adds the section `contents`, which describes what the chunk directories hold.
fn add_disk_contents(lines: &[&str], facts: &mut MooseFsFacts) -> Result<(), FactError> {
    for line in lines {
        match line.splitn(3, '|').collect::<Vec<_>>()[..] {
            ["used", path] => facts.disks.entry(path.to_owned()).or_default().used = true,
            ["sync", path] => {
                facts.disks.entry(path.to_owned()).or_default().has_sync_attribute = true
            }
            ["intents", path] => {
                facts.disks.entry(path.to_owned()).or_default().has_write_intents = true
            }
            ["resolved", path, real] => facts.resolved.extend([(path.to_owned(), real.to_owned())]),
            ["foreign", path, name] => {
                facts.disks.entry(path.to_owned()).or_default().foreign.push(name.to_owned())
            }
            _ => return Err(parse_error("the contents of a directory", line)),
        }
    }
    Ok(())
}

/// Adds the section `answers`: the space of each client mount, or `None` if it does not respond.
fn add_mount_space(lines: &[&str], facts: &mut MooseFsFacts) -> Result<(), FactError> {
    for line in lines {
        if let Some(path) = line.strip_prefix("no answer|") {
            facts.mount_space.insert(path.to_owned(), None);
        } else {
            let (path, space) = parse_space_line(line)?;
            facts.mount_space.insert(path, Some(space));
        }
    }
    Ok(())
}

/// Parses a line of `/proc/PID/stat`. The process's age is computed from `uptime` and field 22, its
/// start in ticks since boot (proc(5)).
fn parse_process_stat(line: &str, uptime: f64) -> Result<DaemonProcess, FactError> {
    let malformed = || parse_error("a line of /proc/PID/stat", line);
    let (pid, rest) = line.split_once(" (").ok_or_else(malformed)?;
    let (name, rest) = rest.split_once(") ").ok_or_else(malformed)?;
    let started: f64 =
        rest.split(' ').nth(19).and_then(|t| t.parse().ok()).ok_or_else(malformed)?;
    Ok(DaemonProcess {
        pid: pid.parse().map_err(|_| malformed())?,
        name: name.to_owned(),
        age: uptime - started / TICKS_PER_SECOND,
    })
}

/// Parses a line of `/proc/net/tcp` (`sl local remote state …`) into the local and the remote
/// endpoint. Addresses are in host byte order, which is little-endian on every supported platform,
/// and ports are in hex.
fn parse_tcp_endpoints(line: &str) -> Result<[(Ipv4Addr, u16); 2], FactError> {
    let end = |word: &str| {
        let (address, port) = word.split_once(':')?;
        // An IPv4-mapped IPv6 address has the IPv4 address in its last 32 bits.
        let bits = u32::from_str_radix(address.get(address.len().saturating_sub(8)..)?, 16).ok()?;
        Some((Ipv4Addr::from(bits.swap_bytes()), u16::from_str_radix(port, 16).ok()?))
    };
    let mut words = line.split_whitespace().skip(1).map_while(end);
    let both = words.next().zip(words.next());
    both.map(|(local, remote)| [local, remote])
        .ok_or_else(|| parse_error("a line of /proc/net/tcp", line))
}

/// Adds each `stat` line to the part of `facts` that its path belongs to: a chunk directory, a CGI
/// program, the mount point, or a metadata directory.
fn add_stat_lines(
    cluster: &Cluster,
    node: &Node,
    lines: &[&str],
    facts: &mut MooseFsFacts,
) -> Result<(), FactError> {
    let data = cluster.data_path();
    let disks: BTreeSet<&str> = node.disks.iter().map(|d| d.path.as_str()).collect();
    for line in lines {
        let fields: Vec<&str> = line.splitn(6, '|').collect();
        let [kind, mode, owner, size, modified, path] = fields[..] else {
            return Err(parse_error("a stat line", line));
        };

        let mode = u32::from_str_radix(mode, 8).map_err(|_| parse_error("an octal mode", line))?;
        let (dir, name) = path.rsplit_once('/').ok_or_else(|| parse_error("a path", line))?;
        if disks.contains(path) {
            if kind == "directory" {
                let disk = facts.disks.entry(path.to_owned()).or_default();
                disk.mode = mode;
                owner.clone_into(&mut disk.owner);
            }
            continue;
        }

        if name.ends_with(".cgi") {
            facts.cgi_modes.insert(path.to_owned(), mode);
            continue;
        }
        if node.has_role(NodeRole::Master) && dir == cluster.mount_point {
            facts.under_mount_point.push(name.to_owned());
        }
        if kind == "directory" {
            continue;
        }

        let file = MetadataFileStat {
            size: size.parse().map_err(|_| parse_error("a size", line))?,
            modified: modified.parse().map_err(|_| parse_error("a time", line))?,
        };
        if name.contains("_ml") && dir == moosefs_layout::metalogger_dir(node) {
            facts.metalogger.files.insert(name.to_owned(), file);
        } else if dir == data {
            if name == "metadata.mfs.back" {
                facts.metadata_owner = Some(owner.to_owned());
            }
            facts.data.files.insert(name.to_owned(), file);
        }
    }
    Ok(())
}

/// Parses the headers of metadata files. Each is given as a path, followed by up to 24 bytes in
/// lines of `od -tx1`.
fn parse_metadata_headers(lines: &[&str]) -> Result<Vec<(String, MetadataHeader)>, FactError> {
    let mut files: Vec<(String, Vec<u8>)> = Vec::new();
    for line in lines {
        if line.starts_with('/') {
            files.push(((*line).to_owned(), Vec::new()));
            continue;
        }
        let (_, bytes) =
            files.last_mut().ok_or_else(|| parse_error("a path before bytes", line))?;
        for word in line.split_whitespace() {
            bytes
                .push(u8::from_str_radix(word, 16).map_err(|_| parse_error("bytes in hex", line))?);
        }
    }
    Ok(files.into_iter().map(|(path, bytes)| (path, MetadataHeader::parse(&bytes))).collect())
}

/// Parses `block size|blocks|available blocks|path` into the path and its file system's space.
fn parse_space_line(line: &str) -> Result<(String, FilesystemSpace), FactError> {
    let fields: Vec<&str> = line.splitn(4, '|').collect();
    let [block_size, blocks, available, path] = fields[..] else {
        return Err(parse_error("a line of space", line));
    };
    let number =
        |text: &str| text.parse::<u64>().map_err(|_| parse_error("a number of blocks", line));
    let block_size = number(block_size)?;
    let space = FilesystemSpace {
        total: block_size.saturating_mul(number(blocks)?),
        available: block_size.saturating_mul(number(available)?),
    };
    Ok((path.to_owned(), space))
}
