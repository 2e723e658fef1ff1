//! Builds a mount's line in `/etc/fstab` and the options file that holds its password and flags.
//! The entry points are [`mount_fstab_entries`] and [`options_file_actions`].

use node_files::PREVIOUS_SUFFIX;

use super::remount_marker;
use crate::fact::capability;
use crate::fact::system::{InitSystem, OsRelease};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{ClientMount, MountForm};
use crate::inventory::mount_option::{
    HARD_OPTIONS, LONG_WAIT_OPTION, META_OPTION, RESTRICTIONS, flag_for_option, option_name,
};
use crate::inventory::password::format_mount_option;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::fstab::FstabEntry;
use crate::step::{HostAction, StepRefusal, StepView};

/// Orders the mount at boot after the FUSE module is loaded, which nothing else does if there is no
/// wait for the network. mount(8) does not pass `x-` options on.
const AFTER_FUSE_OPTION: &str = "x-systemd.after=systemd-modules-load.service";
/// The options with which libfuse before 3.14.1 refuses to mount. Omitting them loses nothing,
/// because no kernel records access times for FUSE.
const NEW_LIBFUSE_OPTIONS: [&str; 2] = ["nodiratime", "nostrictatime"];

/// Returns the `/etc/fstab` entries for the node's mounts that the inventory marks as present.
pub(in crate::step) fn mount_fstab_entries(view: &StepView) -> Vec<FstabEntry> {
    view.node
        .mounts
        .iter()
        .filter(|m| m.present)
        .map(|m| mount_fstab_entry(view, m, supported_mount_form(view, m)))
        .collect()
}

/// Returns the inventory's form for a mount's fstab line, or the classic form if the client does
/// not support `_netdev` in the other, or if a colon in the folder would be taken for a port's.
///
/// `mount.moosefs` passes `_netdev` on. A line with neither that option nor `nofail` sends the boot
/// into emergency mode if the mount fails, as it does on a directory that holds files.
fn supported_mount_form(view: &StepView, mount: &ClientMount) -> MountForm {
    if view.facts.has_capability(&capability::NETDEV_OPTION) && !mount.folder.contains(':') {
        mount.form
    } else {
        MountForm::Classic
    }
}

/// Builds the `/etc/fstab` entry for `mount` in the given form, with only the options that the
/// node's software supports.
pub(super) fn mount_fstab_entry(
    view: &StepView,
    mount: &ClientMount,
    form: MountForm,
) -> FstabEntry {
    let has_option = |name: &str| mount.options.iter().any(|o| o == name);
    let master = &view.cluster.vip.name;
    let mut options: Vec<String> = Vec::new();
    if !has_option("ro") && !has_option("rw") {
        options.push("rw".to_owned());
    }
    if form == MountForm::Classic {
        options.push(format!("mfsmaster={master}"));
        if mount.port != moosefs_layout::CLIENT_PORT {
            options.push(format!("mfsport={}", mount.port));
        }
        options.extend(subfolder(mount).map(|folder| format!("mfssubfolder={folder}")));
    }
    if mount.is_meta() && !has_option(META_OPTION) {
        options.push(META_OPTION.to_owned());
    }

    if has_options_file(mount) {
        options.push(format!("mfscfgfile={}", moosefs_layout::mount_options_path(mount)));
    }
    let nofail = (form == MountForm::Classic
        && view.facts.has_capability(&capability::NOFAIL_OPTION))
    .then_some("nofail");

    // Without systemd the option would reach mfsmount, which does not know it.
    let after = (view.facts.system.init == InitSystem::Systemd).then_some(AFTER_FUSE_OPTION);
    let default_options = ["mfsdelayedinit", "_netdev"].into_iter().chain(after).chain(nofail);
    options.extend(default_options.filter(|o| !has_option(o)).map(str::to_owned));

    let can_wait_for_ever = view.facts.has_capability(&capability::IMMEDIATE_ERRORS);
    let waits: &[&str] = if can_wait_for_ever { &HARD_OPTIONS } else { &[LONG_WAIT_OPTION] };
    let is_set = |wait: &str| mount.options.iter().any(|o| option_name(o) == option_name(wait));
    options.extend(waits.iter().filter(|wait| !is_set(wait)).map(|wait| (*wait).to_owned()));

    // mount.fuse would otherwise add `suid` and `dev`.
    for (restriction, opposites) in RESTRICTIONS {
        if !has_option(restriction) && !opposites.into_iter().any(has_option) {
            options.push(restriction.to_owned());
        }
    }

    options.extend(
        mount
            .options
            .iter()
            .filter(|option| flag_for_option(option).is_none())
            .filter(|option| libfuse_supports_option(&view.facts.system.os, option))
            .cloned(),
    );

    let (source, fs) = match form {
        MountForm::Classic => ("mfsmount".to_owned(), "fuse"),
        MountForm::Nfs => (nfs_source(master, mount), "moosefs"),
    };
    FstabEntry { source, target: mount.path.clone(), fs: fs.to_owned(), options: options.join(",") }
}

/// Returns whether the libfuse of the operating system `os` accepts a mount option.
fn libfuse_supports_option(os: &OsRelease, option: &str) -> bool {
    os.distribution().has_new_libfuse || !NEW_LIBFUSE_OPTIONS.contains(&option)
}

/// Returns the directory that mfsmount must be given, or `None` for the root and the meta file
/// system.
fn subfolder(mount: &ClientMount) -> Option<&str> {
    (mount.folder != "/" && !mount.is_meta()).then_some(&mount.folder)
}

/// Formats the source of a mount in the NFS-like form `HOST[:PORT]:[FOLDER]` (man mfsmount).
fn nfs_source(master: &str, mount: &ClientMount) -> String {
    let folder = subfolder(mount).unwrap_or_default();
    if mount.port == moosefs_layout::CLIENT_PORT {
        format!("{master}:{folder}")
    } else {
        format!("{master}:{}:{folder}", mount.port)
    }
}

/// Returns the actions that write or remove the options files of all the node's mounts.
pub(in crate::step) fn options_file_actions(
    view: &StepView,
) -> Result<Vec<HostAction>, StepRefusal> {
    view.node.mounts.iter().filter_map(|m| options_file_action(view, m).transpose()).collect()
}

/// Returns the action that writes the options file of a present mount that needs one, or that
/// removes the file otherwise. Returns `None` if nothing has to change.
fn options_file_action(
    view: &StepView,
    mount: &ClientMount,
) -> Result<Option<HostAction>, StepRefusal> {
    let path = moosefs_layout::mount_options_path(mount);
    match render_options_file(mount) {
        Some(content) if mount.present => {
            let file = ManagedFile::new(path, content)
                .with_mode(0o600)
                .with_marker(remount_marker(&mount.path));
            file::ensure_file(view, mount.password.iter().fold(file, ManagedFile::with_secret))
        }
        _ => Ok(file::path_exists(view.facts, &path).then(|| remove_options_file(&path))),
    }
}

/// Returns the action that removes the options file at `path`, with its previous version.
pub(super) fn remove_options_file(path: &str) -> HostAction {
    let previous = format!("{path}{PREVIOUS_SUFFIX}");
    HostAction::run(format!("remove {path}"), ["rm", "-f", "--", path, &previous])
}

/// Returns whether a mount has an options file. mfsmount then does not read mfsmount.cfg.
pub(super) fn has_options_file(mount: &ClientMount) -> bool {
    render_options_file(mount).is_some()
}

/// Renders the content of a mount's options file, which holds its password and the flags that fstab
/// cannot express. Returns `None` if it has neither.
pub(super) fn render_options_file(mount: &ClientMount) -> Option<String> {
    let flags = mount.options.iter().filter_map(|option| flag_for_option(option));
    let password = mount.password.as_ref().map(format_mount_option);
    let lines: String =
        password.into_iter().chain(flags.map(str::to_owned)).map(|line| line + "\n").collect();

    let reason = if mount.password.is_some() {
        "others may read /etc/fstab"
    } else {
        "/etc/fstab cannot express them"
    };
    let header = format!(
        "# Options of {}, written by mfsctl. They stand here because {reason}.",
        mount.path
    );
    (!lines.is_empty()).then(|| format!("{header}\n{lines}"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{plan_both_client_steps, unconfigured_client};
    use super::*;
    use crate::step::testing::render_outcome;

    #[test]
    fn old_clients_get_no_unsupported_options() {
        let mut world = unconfigured_client();
        let mut other = world.node_mut("node6").mounts[0].clone();
        other.path = "/mnt/b".into();
        other.form = MountForm::Nfs;
        world.node_mut("node6").mounts.push(other);
        world.resurvey();
        for (name, version) in [("moosefs-client", "3.0.97-1.rhsystemd"), ("fuse", "2.9.2-11.el7")]
        {
            world.install_package("node6", name, version);
        }
        let shown = render_outcome(&world.plan("node6", plan_both_client_steps));
        let nfs = shown.lines().find(|l| l.contains("mfsmount /mnt/b fuse ")).unwrap();
        assert!(nfs.contains("_netdev") && !shown.contains("nofail"), "{shown}");
    }

    #[test]
    fn set_id_bits_and_devices_need_an_option() {
        let mut world = unconfigured_client();
        let mut flags_with = |options: &[&str]| {
            world.node_mut("node6").mounts[0].options =
                options.iter().map(|option| (*option).to_owned()).collect();
            let written = mount_fstab_entries(&world.view("node6")).remove(0).options;
            let is_flag = |option: &&str| option.ends_with("suid") || option.ends_with("dev");
            let flags = written.split(',').filter(is_flag).filter(|option| *option != "_netdev");
            Vec::from_iter(flags).join(",")
        };

        assert_eq!(flags_with(&[]), "nosuid,nodev");
        assert_eq!(flags_with(&["suid"]), "nodev,suid");
        assert_eq!(flags_with(&["dev", "mfssuid"]), "dev,mfssuid");
        assert_eq!(flags_with(&["nodev"]), "nosuid,nodev");
    }

    #[test]
    fn an_option_that_only_newer_systems_take_is_left_out_on_others() {
        let mut world = unconfigured_client();
        world.node_mut("node6").mounts[0].options = vec!["nodiratime".into()];
        let mut written = |version: &str| {
            world.facts_mut("node6").system.os.version = version.into();
            render_outcome(&world.plan("node6", plan_both_client_steps)).contains("nodiratime")
        };
        assert!(!written("12") && written("13"));
    }
}
