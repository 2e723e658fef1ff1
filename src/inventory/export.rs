//! Evaluates which exports admit a client, and with which rights. Start with [`allows_mount`].

use std::net::Ipv4Addr;

use moosefs::protocol::SessionRights;

use super::model::{ExportRule, META_PATH, relative_path};
use super::password::is_same_password;
use super::rule::parse_network_range;
use super::secret::Secret;

impl ExportRule {
    /// Returns the value of the last option that begins with `prefix`, such as `maproot=`.
    pub fn option_value(&self, prefix: &str) -> Option<&str> {
        self.options.iter().rev().find_map(|option| option.strip_prefix(prefix))
    }

    /// Returns whether `directory` can be mounted through the export. Only an export of the meta
    /// file system admits a mount of it.
    pub fn offers(&self, directory: &str) -> bool {
        let is_below = self.path == "/" || relative_path(directory, &self.path).is_some();
        self.path == directory
            || (is_below && directory != META_PATH && self.offers_subdirectories())
    }

    fn offers_subdirectories(&self) -> bool {
        self.path != META_PATH && self.options.iter().any(|option| option == "alldirs")
    }

    /// Returns whether `others` together offer the same directories to every address of the export.
    pub fn is_covered_by(&self, others: &[ExportRule]) -> bool {
        let Some((first, last)) = parse_network_range(&self.network) else { return true };
        let offers_same = |other: &&ExportRule| {
            other.offers(&self.path)
                && (other.offers_subdirectories() || !self.offers_subdirectories())
        };
        let networks = others.iter().filter(offers_same).map(|other| &other.network);
        let mut ranges = Vec::from_iter(networks.filter_map(|text| parse_network_range(text)));
        ranges.sort_unstable();

        let mut uncovered = u64::from(first);
        for (from, to) in ranges {
            if u64::from(from) <= uncovered {
                uncovered = uncovered.max(u64::from(to) + 1);
            }
        }
        uncovered > u64::from(last)
    }

    /// Returns whether the export admits a client that gives `password`.
    pub fn accepts_password(&self, password: Option<&Secret>) -> bool {
        self.password.is_none() || is_same_password(self.password.as_ref(), password)
    }

    /// Returns the rights that the export's options grant. Of contradictory options, the last one
    /// counts.
    pub fn rights(&self) -> SessionRights {
        let option = |words: &[&str]| self.options.iter().any(|o| words.contains(&o.as_str()));
        let is_writable = self.options.iter().rev().find_map(|option| match option.as_str() {
            "rw" | "readwrite" => Some(true),
            "ro" | "readonly" => Some(false),
            _ => None,
        });

        SessionRights {
            write: is_writable.unwrap_or(false),
            root: self.option_value("maproot=").is_some_and(maps_to_root),
            admin: option(&["admin", "canchangequota"]),
        }
    }
}

/// Returns whether the master interprets a `USER[:GROUP]` value as root. An empty user also counts
/// as uid 0 (`exports_parseuidgid` in exports.c).
fn maps_to_root(maproot: &str) -> bool {
    let user = maproot.split(':').next().unwrap_or_default();
    user == "root" || user.bytes().all(|digit| digit == b'0')
}

/// Returns whether an export lets `client` mount `directory`, disregarding its password.
pub fn allows_mount(export: &ExportRule, client: Ipv4Addr, directory: &str) -> bool {
    // The network is checked last, because it is parsed from text and this runs for every pair of
    // mount and export.
    export.offers(directory) && network_contains(&export.network, client)
}

/// Returns whether a client that has mounted `directory` keeps its access when the exports change
/// from `current` to `new`.
///
/// It is unknown which export admitted the client, so every export that could have done so needs a
/// replacement that admits it with at least the same rights (`exports_check` in
/// mfsmaster/exports.c).
pub fn keeps_access(
    current: &[ExportRule],
    new: &[ExportRule],
    client: Ipv4Addr,
    directory: &str,
) -> bool {
    let offered = |e: &&ExportRule| allows_mount(e, client, directory);
    let replaces = |e: &ExportRule, old: &ExportRule| {
        let new_rights = e.rights();
        let old_rights = old.rights();
        e.accepts_password(old.password.as_ref())
            && (new_rights.write || !old_rights.write)
            && (new_rights.root || !old_rights.root)
    };
    let mut present = current.iter().filter(offered).peekable();
    present.peek().is_some()
        && present.all(|old| new.iter().filter(offered).any(|e| replaces(e, old)))
}

/// Returns whether a network in the notation of mfsexports.cfg contains `address`.
pub fn network_contains(net: &str, address: Ipv4Addr) -> bool {
    parse_network_range(net).is_some_and(|(from, to)| (from..=to).contains(&u32::from(address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(path: &str, options: &str) -> ExportRule {
        let options = options.split(',').map(str::to_owned).collect();
        ExportRule::new(Some("*".into()), path.into(), options, None)
    }

    #[test]
    fn an_export_is_covered_only_if_every_address_keeps_every_directory() {
        let old = export("/a", "alldirs").for_network("10.0.0.0/24");
        let is_covered = |path, options, networks: &[&str]| {
            let new = networks.iter().map(|network| export(path, options).for_network(network));
            old.is_covered_by(&Vec::from_iter(new))
        };

        assert!(is_covered("/", "alldirs", &["*"]));
        assert!(is_covered("/a", "alldirs", &["10.0.0.128/25", "10.0.0.0-10.0.0.127"]));
        assert!(!is_covered("/a", "alldirs", &["10.0.0.128/25", "10.0.0.0-10.0.0.126"]));
        assert!(!is_covered("/a", "alldirs", &["10.0.0.0-10.0.0.254"]));
        assert!(!is_covered("/a", "rw", &["*"]));
        assert!(!is_covered("/a/b", "alldirs", &["*"]));
    }

    #[test]
    fn all_spellings_of_maproot_root_are_recognised() {
        let is_root = |option| export("/", option).rights().root;

        assert!(
            ["maproot=0", "maproot=:", "maproot=0:100", "maproot=root:wheel"]
                .into_iter()
                .all(is_root)
        );
        assert!(!["maproot=100", "maproot=nobody:0", "mapall=0"].into_iter().any(is_root));
    }

    #[test]
    fn rights_follow_the_last_option() {
        for (options, write, root) in
            [("rw,ro,maproot=0", false, true), ("ro,rw,maproot=0,maproot=7:7", true, false)]
        {
            let rights = export("/", options).rights();

            assert_eq!((rights.write, rights.root), (write, root), "{options}");
        }
    }

    #[test]
    fn the_meta_file_system_needs_its_own_export() {
        let allows = |path, directory| {
            allows_mount(&export(path, "alldirs"), Ipv4Addr::LOCALHOST, directory)
        };

        assert!(allows(".", "."));
        assert!(!allows("/", "."));
        assert!(!allows(".", "/"));
    }
}
