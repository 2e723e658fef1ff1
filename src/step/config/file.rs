//! Files a step manages: compared with what stands there, written only when they differ.

use crate::fact::HostFacts;
use crate::fact::file::FileFact;
use crate::inventory::secret::Secret;
use crate::step::{Action, ActionKind, Refusal, View};

/// A file as it should be.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct ManagedFile {
    /// Absolute path, among the paths surveyed (`survey::files`); parent directories are made (0755) when missing.
    pub path: String,
    pub content: String,
    /// What stands there now, for the diff; `None` when there is no file.
    pub before: Option<String>,
    pub mode: u32,
    pub owner: String,
    pub group: String,
    /// Texts masked where the file is shown.
    pub secrets: Vec<Secret>,
    /// Marks set before it changes (`moosefs-master:reload`).
    pub marks: Vec<String>,
}

impl ManagedFile {
    /// A file of root's, mode 0644, without secrets.
    pub fn new(path: impl Into<String>, content: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            content: content.into(),
            before: None,
            mode: 0o644,
            owner: "root".to_owned(),
            group: "root".to_owned(),
            secrets: Vec::new(),
            marks: Vec::new(),
        }
    }

    pub fn mode(mut self, mode: u32) -> Self {
        self.mode = mode;
        self
    }

    pub fn owned(mut self, owner: &str, group: &str) -> Self {
        owner.clone_into(&mut self.owner);
        group.clone_into(&mut self.group);
        self
    }

    pub fn secret(mut self, secret: &Secret) -> Self {
        self.secrets.push(secret.clone());
        self
    }

    pub fn marks(mut self, mark: impl Into<String>) -> Self {
        self.marks.push(mark.into());
        self
    }
}

/// The action that makes a file so, or none when it is so.
///
/// # Errors
/// When something else than a regular file stands there, it cannot be written, or nobody asked for that path.
pub fn ensure(view: &View, mut file: ManagedFile) -> Result<Option<Action>, Refusal> {
    let fact = view.facts.files.get(&file.path).ok_or_else(|| Refusal {
        found: format!("{} was not part of the survey", file.path),
        fix: "this is a fault of mfsctl: please report it".to_owned(),
    })?;
    let found = match fact {
        FileFact::Missing => None,
        FileFact::Regular { content, meta } => {
            if *content == file.content && meta.mode == file.mode && meta.owner == file.owner && meta.group == file.group {
                return Ok(None);
            }
            Some(content)
        }
        FileFact::Directory(_) => return Err(in_the_way(&file.path, "a directory")),
        FileFact::Other(kind) => return Err(in_the_way(&file.path, kind)),
    };
    if let Some(mount) = view.facts.mounts.above(&file.path).filter(|mount| mount.is_read_only()) {
        let at = &mount.target;
        return Err(Refusal {
            found: format!("{at} on {} is read-only, and mfsctl must write {}", view.node.name, file.path),
            fix: format!(
                "run `mount -o remount,rw {at}` there, then this command again; after an error of its disk (`dmesg`), reboot instead"
            ),
        });
    }
    if view.facts.mounts.at(&file.path).is_some() {
        let path = &file.path;
        return Err(Refusal {
            found: format!("{path} on {} is mounted by itself (a bind mount, as containers have): it cannot be replaced", view.node.name),
            fix: format!(
                "change the file that it comes from as `--dry-run --diff` shows it (`findmnt {path}` names that), or run `umount {path}`"
            ),
        });
    }
    let title = match found {
        None => format!("write {}", file.path),
        Some(text) if *text == file.content => format!("set mode {:04o} {}:{} on {}", file.mode, file.owner, file.group, file.path),
        Some(_) => format!("change {}", file.path),
    };
    // What an earlier action of the same plan leaves there comes before what was found.
    file.before = file.before.or_else(|| found.cloned());
    Ok(Some(Action { title, kind: ActionKind::Write(file), guards: Vec::new(), clears: Vec::new() }))
}

/// Moves away what a package, installed in this very run, may have put where a managed file comes; none when
/// something stood there at the survey already, since that is shown in the diff.
pub fn set_packaged_aside(view: &View, path: &str) -> Option<Action> {
    if view.facts.files.get(path) != Some(&FileFact::Missing) {
        return None;
    }
    let action = Action::run(format!("rename the package's own {path}"), ["mv", "-f", path, &format!("{path}.packaged")]);
    Some(action.only_if(format!("{path} came with the package"), ["test", "-e", path]))
}

/// Whether anything stands at a path.
pub fn stands(facts: &HostFacts, path: &str) -> bool {
    !matches!(facts.files.get(path), None | Some(FileFact::Missing))
}

/// What the first line that begins with `key` (`NODE=`) assigns in one of our settings files, without its quotes.
pub fn assigned<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)).map(|value| value.trim_matches('\''))
}

/// Actions that make several files so.
pub fn actions(view: &View, files: Vec<ManagedFile>) -> Result<Vec<Action>, Refusal> {
    files.into_iter().filter_map(|f| ensure(view, f).transpose()).collect()
}

fn in_the_way(path: &str, kind: &str) -> Refusal {
    Refusal { found: format!("{path} is {kind}"), fix: format!("move it away: mfsctl must write the file {path}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::mount::Mounted;
    use crate::inventory::layout::takeover::HA_SCRIPT;
    use crate::step::testing::World;

    #[test]
    fn a_file_that_is_mounted_by_itself_is_told_before_anything_is_done() {
        let mut world = World::new();
        let hosts = Mounted { source: "/dev/sda2".into(), target: "/etc/hosts".into(), fs: "ext4".into(), options: vec!["rw".into()] };
        world.facts("node3").mounts.mounted.push(hosts);
        let text = world.view("node3").facts.files.content("/etc/hosts").unwrap().to_owned();
        let refusal = ensure(&world.view("node3"), ManagedFile::new("/etc/hosts", "x\n")).unwrap_err();
        assert!(refusal.found.contains("bind mount") && refusal.fix.contains("umount /etc/hosts"), "{refusal:?}");
        assert!(ensure(&world.view("node3"), ManagedFile::new("/etc/hosts", text)).unwrap().is_none(), "what is there needs no writing");
    }

    #[test]
    fn a_read_only_file_system_is_told_before_anything_is_done() {
        let mut world = World::new();
        let script = || ManagedFile::new(HA_SCRIPT, "x\n");
        let usr = Mounted { source: "/dev/sda2".into(), target: "/usr".into(), fs: "ext4".into(), options: vec!["ro".into()] };
        world.facts("node1").mounts.mounted.push(usr);
        let refusal = ensure(&world.view("node1"), script()).unwrap_err();
        assert!(refusal.found.starts_with("/usr on node1 is read-only") && refusal.fix.contains("remount,rw /usr"), "{refusal:?}");
        assert!(ensure(&world.view("node2"), script()).unwrap().is_some());
        world.file("node1", HA_SCRIPT, "x\n", 0o644);
        assert!(ensure(&world.view("node1"), script()).unwrap().is_none(), "what is there needs no writing");
    }
}
