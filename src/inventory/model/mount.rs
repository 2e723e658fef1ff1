//! Mounts of clients.

use super::*;
use crate::inventory::kept::SecretKind;

pub use mount_option::MountForm;

/// Where mfsmaster listens for clients, and mfsmount looks for it, unless they are told otherwise (man mfsmaster.cfg).
pub const CLIENT_PORT: u16 = 9421;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mount {
    pub path: String,
    pub folder: String,
    pub port: u16,
    pub options: Vec<String>,
    pub password: Option<Secret>,
    pub form: MountForm,
    /// `false`: make sure it is not mounted and not in fstab.
    pub present: bool,
}

impl Mount {
    /// One of the whole file system without anything special.
    pub fn plain(path: String) -> Self {
        Self {
            path,
            folder: "/".to_owned(),
            port: CLIENT_PORT,
            options: Vec::new(),
            password: None,
            form: MountForm::Classic,
            present: true,
        }
    }

    pub fn read(f: &mut Fields<'_, '_>) -> Option<Placed<Self>> {
        let path = f.must("path", "mount point, e.g. /mnt/mfs").placed(rule::client_path);
        let folder = f.key("folder", "folder of the file system; default /").text(rule::path).unwrap_or("/".into());
        let port = f.key("port", "the master's client port; default: its MATOCL_LISTEN_PORT, 9421").port().unwrap_or(CLIENT_PORT);
        let written = f.key("options", "further mfsmount options").by(Shape::texts(), |r, tree, what| Some(r.texts(tree, what, true)));
        let password = f.key("password", "password of the export; never written into fstab").lost("the mount sends none");
        let password = password.cluster_secret(SecretKind::ExportPassword, rule::export_password);
        let form = MountForm::read(f);
        let present = f.key("present", "false: make sure it is not mounted; default true").bool().unwrap_or(true);
        let mut options = Vec::new();
        for option in written.unwrap_or_default() {
            match mount_option::check(&option.value, form) {
                Ok(()) => options.push(option.value),
                Err(fault) => f.r.error(option.at, fault.found, fault.fix),
            }
        }
        let Placed { value: path, at } = path?;
        Some(Placed::new(Self { path, folder, port, options, password, form, present }, at))
    }
}

impl MountForm {
    pub fn read(f: &mut Fields<'_, '_>) -> Self {
        match f.key("form", "form of the fstab line; default classic").word(&["classic", "nfs"]) {
            Some("nfs") => Self::Nfs,
            _ => Self::Classic,
        }
    }
}
