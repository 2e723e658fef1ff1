//! What DRBD shows of the replicated volume: the kernel's file of version 8, or the events of version 9.

use takeover::{Disk, Link, Role};

/// In DRBD's own words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    pub connection: String,
    pub role: String,
    pub peer_role: String,
    pub disk: String,
    pub peer_disk: String,
}

impl Default for Volume {
    /// One that is not up.
    fn default() -> Self {
        let none = String::new;
        Self { connection: none(), role: none(), peer_role: "Unknown".to_owned(), disk: none(), peer_disk: "DUnknown".to_owned() }
    }
}

impl Volume {
    pub fn role(&self) -> Role {
        role(&self.role)
    }

    pub fn peer_role(&self) -> Role {
        role(&self.peer_role)
    }

    pub fn link(&self) -> Link {
        match self.connection.as_str() {
            // Also on the way there: who is disconnected by a person has not waited for the peer.
            "StandAlone" | "Disconnecting" => Link::StandAlone,
            "Connected" => Link::Connected,
            "" | "Unconnected" | "Timeout" | "BrokenPipe" | "NetworkFailure" | "ProtocolError" | "TearDown" | "WFConnection"
            | "WFReportParams" | "Connecting" | "Unconfigured" => Link::Connecting,
            _ => Link::Syncing,
        }
    }

    pub fn connected(&self) -> bool {
        matches!(self.link(), Link::Connected | Link::Syncing)
    }

    pub fn disk(&self) -> Disk {
        disk(&self.disk)
    }

    pub fn peer_disk(&self) -> Disk {
        disk(&self.peer_disk)
    }
}

fn role(word: &str) -> Role {
    match word {
        "Primary" => Role::Primary,
        "Secondary" => Role::Secondary,
        _ => Role::Unknown,
    }
}

fn disk(word: &str) -> Disk {
    match word {
        "Diskless" | "Failed" | "Detaching" => Disk::Missing,
        "Inconsistent" => Disk::Inconsistent,
        "Outdated" => Disk::Outdated,
        "Consistent" => Disk::Consistent,
        "UpToDate" => Disk::UpToDate,
        _ => Disk::Unknown,
    }
}

/// Whether that file is of version 9, which shows no volume there.
pub fn is_nine(proc_drbd: &str) -> bool {
    proc_drbd.lines().find_map(|line| line.strip_prefix("version: ")).is_some_and(|version| !version.starts_with("8."))
}

/// The volume of that number in `/proc/drbd`: ` 0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----`.
pub fn of_eight(proc_drbd: &str, minor: &str) -> Volume {
    let mut volume = Volume::default();
    let line = proc_drbd.lines().find_map(|line| line.trim_start().strip_prefix(minor)?.strip_prefix(':'));
    for word in line.unwrap_or_default().split_whitespace() {
        let both =
            |of: &str| of.split_once('/').map_or((of.to_owned(), String::new()), |(here, there)| (here.to_owned(), there.to_owned()));
        match word.split_once(':') {
            Some(("cs", connection)) => connection.clone_into(&mut volume.connection),
            Some(("ro", roles)) => (volume.role, volume.peer_role) = both(roles),
            Some(("ds", disks)) => (volume.disk, volume.peer_disk) = both(disks),
            _ => {}
        }
    }
    volume
}

/// The volume in what `drbdsetup events2 --now RESOURCE` says, beside that peer. A peer that gets another name has the old one for a while.
pub fn of_nine(events: &str, peer: &str) -> Volume {
    let renamed = !events.contains(&format!(" conn-name:{peer} "));
    let mut volume = Volume::default();
    let mut replication = "Off";
    for line in events.lines() {
        let mut words = line.split_whitespace();
        let (Some("exists"), Some(kind)) = (words.next(), words.next()) else { continue };
        let values: Vec<(&str, &str)> = words.filter_map(|word| word.split_once(':')).collect();
        let get = |name: &str| values.iter().find(|(key, _)| *key == name).map(|(_, value)| *value);
        let ours = renamed || get("conn-name") == Some(peer);
        let set = |to: &mut String, name: &str| get(name).into_iter().for_each(|value| value.clone_into(to));
        match kind {
            "resource" => set(&mut volume.role, "role"),
            "device" => set(&mut volume.disk, "disk"),
            "connection" if ours => {
                set(&mut volume.connection, "connection");
                set(&mut volume.peer_role, "role");
            }
            "peer-device" if ours => {
                replication = get("replication").unwrap_or(replication);
                set(&mut volume.peer_disk, "peer-disk");
            }
            _ => {}
        }
    }
    // On its way up it has neither disk nor connection, which version 8 calls Unconfigured: no disk has failed.
    if volume.role == "Secondary" && matches!((volume.disk.as_str(), volume.connection.as_str()), ("" | "Diskless", "" | "StandAlone")) {
        return Volume::default();
    }
    // People and mfsctl read the words of version 8.
    match (volume.connection.as_str(), replication) {
        ("Connected", "Established" | "Off") => {}
        ("Connected", _) => replication.clone_into(&mut volume.connection),
        ("Connecting", _) => "WFConnection".clone_into(&mut volume.connection),
        _ => {}
    }
    volume
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_8() {
        let text = "version: 8.4.11 (api:1/proto:86-101)\nsrcversion: DA6B55A41DED5E58CDBAB30\n 0: cs:Connected ro:Primary/Secondary ds:UpToDate/Outdated C r-----\n    ns:0 nr:0\n";
        assert!(!is_nine(text));
        let volume = of_eight(text, "0");
        assert_eq!((volume.role(), volume.peer_role(), volume.link()), (Role::Primary, Role::Secondary, Link::Connected));
        assert_eq!((volume.disk(), volume.peer_disk()), (Disk::UpToDate, Disk::Outdated));
        assert_eq!(of_eight(text, "1"), Volume::default());
        assert_eq!(of_eight("version: 8.4.11\n 0: cs:Unconfigured\n", "0").role(), Role::Unknown);
    }

    #[test]
    fn version_9() {
        let text = "exists resource name:mfs role:Secondary suspended:no\n\
                    exists connection name:mfs peer-node-id:1 conn-name:m2 connection:Connected role:Primary\n\
                    exists device name:mfs volume:0 minor:0 disk:Inconsistent client:no quorum:yes\n\
                    exists peer-device name:mfs peer-node-id:1 conn-name:m2 volume:0 replication:SyncTarget peer-disk:UpToDate\n\
                    exists -\n";
        assert!(is_nine("version: 9.2.8 (api:2/proto:86-122)\n"));
        let volume = of_nine(text, "m2");
        assert_eq!((volume.role(), volume.peer_role(), volume.link()), (Role::Secondary, Role::Primary, Link::Syncing));
        assert_eq!((volume.disk(), volume.peer_disk()), (Disk::Inconsistent, Disk::UpToDate));
        assert_eq!(of_nine(text, "another"), volume);
        assert_eq!(of_nine(&text.replace("connection:Connected", "connection:Connecting"), "m2").connection, "WFConnection");
    }

    #[test]
    fn version_9_is_not_up_until_it_has_a_disk_or_a_connection() {
        let resource = "exists resource name:mfs role:Secondary suspended:no\n";
        let shown = |disk: &str, connection: &str| {
            let peer = format!("exists connection name:mfs peer-node-id:1 conn-name:m2 connection:{connection} role:Unknown\n");
            of_nine(&format!("{resource}{peer}exists device name:mfs volume:0 minor:0 disk:{disk}\n"), "m2")
        };
        assert_eq!([of_nine(resource, "m2"), shown("Diskless", "StandAlone")], [Volume::default(), Volume::default()]);
        for up in [shown("UpToDate", "StandAlone"), shown("Diskless", "Connecting")] {
            assert_eq!([up.role, up.peer_role, up.peer_disk], ["Secondary", "Unknown", "DUnknown"]);
        }
    }
}
