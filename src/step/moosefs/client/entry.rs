//! A mount's line in /etc/fstab, and the file with its password.

use super::mark;
use crate::fact::capability;
use crate::fact::system::{Family, Init, Os};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Mount, MountForm};
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::fstab::Entry;
use crate::step::{Action, Refusal, View};

/// Without a wait for the network nothing else orders a mount at boot after the loading of FUSE; mount(8) does not hand `x-` options on.
const AFTER_FUSE: &str = "x-systemd.after=systemd-modules-load.service";
/// libfuse before 3.14.1 refuses the mount with these. Nothing is lost without them: of FUSE no kernel notes times of access.
const NEWER_OPTIONS: [&str; 2] = ["nodiratime", "nostrictatime"];

pub(in crate::step) fn entries(view: &View) -> Vec<Entry> {
    view.node.mounts.iter().filter(|m| m.present).map(|m| entry(view, m, form(view, m))).collect()
}

/// The form of a mount's line. `mount.moosefs` hands `_netdev` on, and a line without that and `nofail` ends a boot in emergency mode when
/// its mount fails, as it does on a directory with files.
fn form(view: &View, mount: &Mount) -> MountForm {
    if view.facts.can(&capability::NETDEV_OPTION) { mount.form } else { MountForm::Classic }
}

pub(super) fn entry(view: &View, mount: &Mount, form: MountForm) -> Entry {
    let has = |word: &str| mount.options.iter().any(|o| o == word);
    let master = &view.cluster.vip.name;
    let mut options: Vec<String> = Vec::new();
    if !has("ro") && !has("rw") {
        options.push("rw".to_owned());
    }
    if form == MountForm::Classic {
        options.push(format!("mfsmaster={master}"));
        if mount.port != layout::CLIENT_PORT {
            options.push(format!("mfsport={}", mount.port));
        }
        if mount.folder != "/" {
            options.push(format!("mfssubfolder={}", mount.folder));
        }
    }
    if mount.password.is_some() {
        options.push(format!("mfscfgfile={}", layout::mount_cfg(mount)));
    }
    let nofail = (form == MountForm::Classic && view.facts.can(&capability::NOFAIL_OPTION)).then_some("nofail");
    // Without systemd mfsmount would get it, which does not know it.
    let after = (view.facts.system.init == Init::Systemd).then_some(AFTER_FUSE);
    let own = ["mfsdelayedinit", "_netdev"].into_iter().chain(after).chain(nofail);
    options.extend(own.filter(|o| !has(o)).map(str::to_owned));
    options.extend(mount.options.iter().filter(|option| takes(&view.facts.system.os, option)).cloned());
    let (source, fs) = match form {
        MountForm::Classic => ("mfsmount".to_owned(), "fuse"),
        MountForm::Nfs => (nfs_source(master, mount), "moosefs"),
    };
    Entry { source, target: mount.path.clone(), fs: fs.to_owned(), options: options.join(",") }
}

/// Whether the libfuse of a system takes an option.
fn takes(os: &Os, option: &str) -> bool {
    let since = match os.family() {
        Some(Family::Apt) if os.id == "ubuntu" => 25,
        Some(Family::Apt) => 13,
        Some(Family::Yum | Family::Dnf) | None => 10,
    };
    os.major() >= since || !NEWER_OPTIONS.contains(&option)
}

/// `HOST[:PORT]:[FOLDER]` (man mfsmount).
fn nfs_source(master: &str, mount: &Mount) -> String {
    let folder = if mount.folder == "/" { "" } else { mount.folder.as_str() };
    if mount.port == layout::CLIENT_PORT { format!("{master}:{folder}") } else { format!("{master}:{}:{folder}", mount.port) }
}

pub(in crate::step) fn options_files(view: &View) -> Result<Vec<Action>, Refusal> {
    view.node.mounts.iter().filter_map(|m| options_file(view, m).transpose()).collect()
}

fn options_file(view: &View, mount: &Mount) -> Result<Option<Action>, Refusal> {
    let path = layout::mount_cfg(mount);
    match &mount.password {
        Some(password) if mount.present => {
            let file = ManagedFile::new(path, options(mount, password));
            file::ensure(view, file.mode(0o600).secret(password).marks(mark(&mount.path)))
        }
        _ => {
            let there = file::stands(view.facts, &path);
            Ok(there.then(|| Action::run(format!("remove {path}"), ["rm", "-f", "--", &path, &format!("{path}.mfsctl-previous")])))
        }
    }
}

pub(super) fn options(mount: &Mount, password: &Secret) -> String {
    let why = "written by mfsctl. They stand here because others may read /etc/fstab.";
    format!("# Options of {}, {why}\nmfspassword={}\n", mount.path, password.expose())
}

#[cfg(test)]
mod tests {
    use super::super::tests::{client_mounts, world};
    use super::*;
    use crate::step::testing::show;

    #[test]
    fn older_programs_get_no_option_they_do_not_know() {
        let mut world = world();
        let mut other = world.node("node6").mounts[0].clone();
        (other.path, other.form) = ("/mnt/b".into(), MountForm::Nfs);
        world.node("node6").mounts.push(other);
        world.resurvey();
        for (name, version) in [("moosefs-client", "3.0.97-1.rhsystemd"), ("fuse", "2.9.2-11.el7")] {
            world.installed("node6", name, version);
        }
        let shown = show(&world.plan("node6", client_mounts));
        let nfs = shown.lines().find(|l| l.contains("mfsmount /mnt/b fuse ")).unwrap();
        assert!(nfs.contains("_netdev") && !shown.contains("nofail"), "{shown}");
    }

    #[test]
    fn an_option_that_only_newer_systems_take_is_left_out_on_others() {
        let mut world = world();
        world.node("node6").mounts[0].options = vec!["nodiratime".into()];
        let mut written = |version: &str| {
            world.facts("node6").system.os.version = version.into();
            show(&world.plan("node6", client_mounts)).contains("nodiratime")
        };
        assert!(!written("12") && written("13"));
    }
}
