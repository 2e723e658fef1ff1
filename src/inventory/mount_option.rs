//! The options of client mounts: which ones an inventory may use, and which ones mfsctl writes
//! itself. The entry point is [`check_mount_option`].

use serde::Serialize;

use super::rule::{self, InputProblem};

/// The option with which mfsmount mounts the meta file system.
pub const META_OPTION: &str = "mfsmeta";

/// The options with which a mount waits for its master for ever, and still gets an error from a full
/// cluster or a lost chunk.
pub const HARD_OPTIONS: [&str; 3] =
    ["mfsioretries=1000000000", "mfserroronnospace", "mfserroronlostchunk"];
/// The option for an mfsmount without those errors. It waits for about a quarter of an hour.
pub const LONG_WAIT_OPTION: &str = "mfsioretries=100";

/// The options that keep one client's root from granting privileges on the others, each with its
/// opposites.
pub const RESTRICTIONS: [(&str, [&str; 2]); 2] =
    [("nosuid", ["suid", "mfssuid"]), ("nodev", ["dev", "mfsdev"])];

/// The form of a mount's line in fstab.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum MountForm {
    /// `mfsmount PATH fuse options,_netdev 0 0`.
    Classic,
    /// `mfsmaster:/folder PATH moosefs options,_netdev 0 0`.
    Nfs,
}

/// A property of a mount option that matters to mfsctl.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MountOptionProperty {
    /// mfsctl manages the option, so it is not allowed in `options:`. Holds what to write instead.
    Managed(&'static str),
    /// The option gives the export's password, or a file that may hold it.
    Password,
    /// mfsctl writes the option anyway, or it is the default, so the inventory need not list it.
    Implied,
    /// The option only matters at boot, so changing it does not justify unmounting a mount that is
    /// in use.
    BootOnly,
    /// mount(8) passes the option on and FUSE does not know it, so the mount fails.
    RejectedByFuse,
    /// mount.fuse removes the option, but mount.moosefs passes it on, so it fails in the nfs form.
    RejectedInNfsForm,
    /// The option stands for this flag of mfsmount, which fstab cannot express. The flag is written
    /// to the mount's options file instead.
    Flag(&'static str),
}
use MountOptionProperty::{
    BootOnly, Flag, Implied, Managed, Password, RejectedByFuse, RejectedInNfsForm,
};

/// The options that mfsctl does not simply pass on to mfsmount.
const SPECIAL_OPTIONS: &[(&str, &[MountOptionProperty])] = &[
    ("mfspassword", &[Managed("write `password:`, which keeps it out of fstab"), Password]),
    (
        "mfsmd5pass",
        &[Managed("write `password: md5 DIGEST`, which keeps it out of fstab"), Password],
    ),
    (
        "mfspassfile",
        &[
            Managed("write `password:`; some versions drop the last character of that file"),
            Password,
        ],
    ),
    (
        "mfscfgfile",
        &[Managed("write `password:`; mfsctl then creates the password file"), Password],
    ),
    ("mfsmaster", &[Managed("mounts always use the vip's name")]),
    ("mfsport", &[Managed("write `port:`")]),
    ("mfssubfolder", &[Managed("write `folder:`")]),
    ("_netdev", &[Managed("mfsctl always sets it"), Implied, BootOnly]),
    ("nofail", &[Implied, BootOnly, RejectedInNfsForm]),
    ("mfsdelayedinit", &[Implied]),
    ("defaults", &[Implied]),
    ("rw", &[Implied]),
    ("auto", &[Implied]),
    ("nostdopts", &[Flag("--nostdopts")]),
    ("user", &[RejectedInNfsForm]),
    ("users", &[RejectedInNfsForm]),
    ("relatime", &[RejectedByFuse]),
    ("norelatime", &[RejectedByFuse]),
    ("strictatime", &[RejectedByFuse]),
    ("diratime", &[RejectedByFuse]),
    ("lazytime", &[RejectedByFuse]),
    ("nolazytime", &[RejectedByFuse]),
    ("group", &[RejectedByFuse]),
    ("owner", &[RejectedByFuse]),
];

/// Returns the properties of a mount option, which are empty for an ordinary one.
fn option_properties(name: &str) -> &'static [MountOptionProperty] {
    SPECIAL_OPTIONS
        .iter()
        .find(|(known, _)| *known == name)
        .map_or(&[], |(_, properties)| properties)
}

/// Returns whether a mount option is implied, so that the inventory need not list it for an
/// unmanaged mount.
pub fn is_implied_option(name: &str) -> bool {
    option_properties(name).contains(&Implied)
}

/// Returns whether mfsctl adds this option to a mount that does not set it.
pub fn is_default_option(option: &str) -> bool {
    let is_restriction = RESTRICTIONS.iter().any(|(restriction, _)| *restriction == option);
    is_restriction || HARD_OPTIONS.contains(&option) || option == LONG_WAIT_OPTION
}

/// Returns an option without its value.
pub fn option_name(option: &str) -> &str {
    option.split_once('=').map_or(option, |(name, _)| name)
}

/// Returns whether a mount option gives a password.
pub fn gives_password(name: &str) -> bool {
    option_properties(name).contains(&Password)
}

/// Returns the flag of mfsmount that an option stands for, if it does not belong in fstab.
pub fn flag_for_option(name: &str) -> Option<&'static str> {
    option_properties(name).iter().find_map(|property| match property {
        Flag(flag) => Some(*flag),
        _ => None,
    })
}

/// Removes the options from an fstab line that do not justify unmounting a mount which is in use: those
/// that only matter at boot, and those that mfsctl adds by default.
pub fn strip_deferred_options(line: &str) -> String {
    let is_deferred =
        |option: &str| is_default_option(option) || option_properties(option).contains(&BootOnly);
    let strip =
        |field: &str| Vec::from_iter(field.split(',').filter(|o| !is_deferred(o))).join(",");
    Vec::from_iter(line.split(' ').map(strip)).join(" ")
}

/// Rejects an option that mfsctl manages itself, that fstab cannot represent, or that would make a
/// mount of this form fail.
///
/// # Errors
/// The error names the option but never its value, which may be a secret.
pub fn check_mount_option(option: &str, form: MountForm) -> Result<(), InputProblem> {
    let name = option_name(option);
    let fault = |message: String, fix: &str| Err(InputProblem::new(message, fix));
    if let Some(Managed(instead)) = option_properties(name).first() {
        return fault(format!("mount option {name} cannot be set here"), instead);
    }
    if let Err(rule) = rule::validate_mount_option(option) {
        return fault(format!("unsafe mount option {name:?}"), rule);
    }
    if option_properties(name).contains(&RejectedByFuse) {
        return fault(
            format!("a MooseFS mount does not support the option {name}"),
            "remove the option; noatime can be set",
        );
    }

    if form == MountForm::Nfs && option_properties(name).contains(&RejectedInNfsForm) {
        return fault(
            format!("the nfs form does not support the option {name}"),
            "use `form: classic` for this mount",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_restrictions_wait_for_the_next_mount_and_their_opposites_do_not() {
        let effective =
            |options| strip_deferred_options(&format!("mfsmount /m fuse {options} 0 0"));

        assert_eq!(effective("rw,nosuid,nodev"), effective("rw"));
        assert_ne!(effective("rw,nodev,suid"), effective("rw,nosuid,nodev"));
    }

    #[test]
    fn options_that_end_in_a_failed_mount_are_refused() {
        for form in [MountForm::Classic, MountForm::Nfs] {
            assert!(
                check_mount_option("relatime", form).is_err()
                    && check_mount_option("owner", form).is_err()
            );
            assert!(
                check_mount_option("noatime", form).is_ok()
                    && check_mount_option("ro", form).is_ok()
                    && check_mount_option("nodiratime", form).is_ok()
            );
        }
        assert!(
            check_mount_option("nofail", MountForm::Classic).is_ok()
                && check_mount_option("nofail", MountForm::Nfs).is_err()
        );
    }
}
