//! Moves the names of a single master to the virtual IP. The entry point is [`point_names_to_vip`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::fact::hosts::resolve_in_hosts_file;
use crate::inventory::model::VirtualIp;

/// Returns the hosts file `text` in which `names` resolve to the virtual IP, whether they came from
/// this file or from DNS. A changed line stays as a comment. The virtual IP's own name is only
/// removed from other addresses, because mfsctl's block has it.
pub fn point_names_to_vip(text: &str, vip: &VirtualIp, names: &BTreeSet<&str>) -> String {
    let is_moved = |name: &&str| {
        let mut moved = names.iter().copied().chain([vip.name.as_str()]);
        moved.any(|moved| moved.eq_ignore_ascii_case(name))
    };

    let mut edited = String::new();
    for line in text.split_inclusive('\n') {
        let mut fields = line.split('#').next().unwrap_or_default().split_whitespace();
        let address = fields.next().and_then(|address| address.parse::<Ipv4Addr>().ok());
        let (moved, others): (Vec<&str>, Vec<&str>) = fields.partition(is_moved);

        match address.filter(|address| *address != vip.address && !moved.is_empty()) {
            None => edited += line,
            Some(address) => {
                edited += &format!("# before mfsctl: {}\n", line.trim_end());
                if !others.is_empty() {
                    edited += &format!("{address} {}\n", others.join(" "));
                }
            }
        }
    }

    for name in names.iter().filter(|name| !name.eq_ignore_ascii_case(&vip.name)) {
        if resolve_in_hosts_file(&edited, name).is_empty() {
            let separator = if edited.is_empty() || edited.ends_with('\n') { "" } else { "\n" };
            edited += &format!("{separator}{} {name}\n", vip.address);
        }
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::reference_cluster;

    #[test]
    fn names_from_the_file_and_from_dns_move_and_other_names_stay() {
        let vip = reference_cluster().vip;
        let names = BTreeSet::from(["files", "mfs.example.com"]);
        let text = "127.0.0.1 localhost\n10.0.0.1\tnas1 MFSmaster files # old\n::1 files";

        let edited = point_names_to_vip(text, &vip, &names);
        assert_eq!(
            edited,
            "127.0.0.1 localhost\n\
             # before mfsctl: 10.0.0.1\tnas1 MFSmaster files # old\n\
             10.0.0.1 nas1\n\
             ::1 files\n\
             172.16.0.47 files\n\
             172.16.0.47 mfs.example.com\n"
        );
        assert_eq!(point_names_to_vip(&edited, &vip, &names), edited);
    }
}
