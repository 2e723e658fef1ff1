//! Evaluates which exports admit a client, and with which rights. Start with [`allows_mount`].

use std::net::Ipv4Addr;

use moosefs::protocol::SessionRights;

use super::model::{ExportRule, META_PATH};
use super::password::is_same_password;
use super::rule::parse_network_range;
use super::secret::Secret;

impl ExportRule {
    /// Returns the value of the last option that begins with `prefix`, such as `maproot=`.
    pub fn option_value(&self, prefix: &str) -> Option<&str> {
        self.options.iter().rev().find_map(|option| option.strip_prefix(prefix))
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
            delete: !disabled_operations(self)
                .any(|operation| ["unlink", "rmdir"].contains(&operation)),
        }
    }
}

/// Returns whether the master interprets a `USER[:GROUP]` value as root. An empty user also counts
/// as uid 0 (`exports_parseuidgid` in exports.c).
fn maps_to_root(maproot: &str) -> bool {
    let user = maproot.split(':').next().unwrap_or_default();
    user == "root" || user.bytes().all(|digit| digit == b'0')
}

/// Returns the operations that an export disables, as in `disable=unlink:rmdir`.
fn disabled_operations(export: &ExportRule) -> impl Iterator<Item = &str> {
    export
        .options
        .iter()
        .filter_map(|option| option.strip_prefix("disable="))
        .flat_map(|operations| operations.split(':'))
}

/// Returns an export through which `client` can mount `/` as root to create tenant directories, and
/// with `needs_quota` also set quotas. An export without a password is preferred.
pub fn find_tenant_admin_export(
    exports: &[ExportRule],
    client: Ipv4Addr,
    needs_quota: bool,
) -> Option<&ExportRule> {
    let fits = |e: &&ExportRule| {
        let rights = e.rights();
        rights.write
            && rights.root
            && (rights.admin || !needs_quota)
            && e.path == "/"
            && network_contains(&e.network, client)
    };
    exports.iter().filter(fits).min_by_key(|e| e.password.is_some())
}

/// Describes, for messages, the options that [`find_tenant_admin_export`] requires.
pub fn tenant_admin_options(needs_quota: bool) -> &'static str {
    if needs_quota { "rw, maproot=0 and admin" } else { "rw and maproot=0" }
}

/// Returns whether an export lets `client` mount `directory`, disregarding its password. Only an
/// export of the meta file system admits a mount of it.
pub fn allows_mount(export: &ExportRule, client: Ipv4Addr, directory: &str) -> bool {
    let below = export.path == "/"
        || directory.strip_prefix(export.path.as_str()).is_some_and(|rest| rest.starts_with('/'));
    let under = below && directory != META_PATH && export.options.iter().any(|o| o == "alldirs");
    // The network is checked last, because it is parsed from text and this runs for every pair of
    // mount and export.
    (export.path == directory || under) && network_contains(&export.network, client)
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

/// Returns the exports through which a master can make and remove snapshots, one for each of the
/// `addresses` from which it may connect: its own and the virtual IP. One export for both is
/// preferred, and then one without a password.
pub fn find_snapshot_exports(
    exports: &[ExportRule],
    addresses: [Ipv4Addr; 2],
) -> Option<[&ExportRule; 2]> {
    let find_for = |sources: &[Ipv4Addr]| {
        let is_suitable = |export: &&ExportRule| {
            let SessionRights { write, root, delete, .. } = export.rights();
            let admits_all =
                sources.iter().all(|source| network_contains(&export.network, *source));
            export.path == "/" && write && root && delete && admits_all
        };
        exports.iter().filter(is_suitable).min_by_key(|export| export.password.is_some())
    };

    match find_for(&addresses) {
        Some(export) => Some([export; 2]),
        None => Some([find_for(&addresses[..1])?, find_for(&addresses[1..])?]),
    }
}

/// Returns an export through which the node at `address` can read every snapshot. One without a
/// password is preferred.
pub fn find_copy_export(exports: &[ExportRule], address: Ipv4Addr) -> Option<&ExportRule> {
    let is_suitable = |export: &&ExportRule| {
        export.path == "/" && export.rights().root && network_contains(&export.network, address)
    };
    exports.iter().filter(is_suitable).min_by_key(|export| export.password.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(path: &str, options: &str) -> ExportRule {
        let options = options.split(',').map(str::to_owned).collect();
        ExportRule { network: "*".into(), path: path.into(), options, password: None }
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
