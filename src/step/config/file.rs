//! Files that a step manages. Each is compared with the surveyed file and written only if it
//! differs. The entry point is [`ensure_file`].

use node_files::PACKAGED_SUFFIX;

use crate::fact::HostFacts;
use crate::fact::file::FileFact;
use crate::inventory::layout::{RETIRED_SECRETS, SIGNATURE};
use crate::inventory::password::digest_digits;
use crate::inventory::retired_secrets::find_retired_secret;
use crate::inventory::secret::Secret;
use crate::step::{ActionKind, HostAction, StepRefusal, StepView, facts_of};

/// The desired content, mode and owner of a file on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct ManagedFile {
    /// Absolute path. It must be one of the surveyed paths (`survey::files`). Missing parent
    /// directories are created with mode 0755.
    pub path: String,
    pub content: String,
    /// The content that the write replaces, for the diff. `None` if there is no file.
    pub previous_content: Option<String>,
    pub mode: u32,
    pub owner: String,
    pub group: String,
    /// Secrets to mask wherever the content is shown.
    pub secrets: Vec<Secret>,
    /// Markers that are set on the node before the file changes, such as `moosefs-master:reload`.
    pub markers: Vec<String>,
}

impl ManagedFile {
    /// Describes a file owned by `root:root`, with mode 0644 and without secrets or markers.
    pub fn new(path: impl Into<String>, content: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            content: content.into(),
            previous_content: None,
            mode: 0o644,
            owner: "root".to_owned(),
            group: "root".to_owned(),
            secrets: Vec::new(),
            markers: Vec::new(),
        }
    }

    /// Sets the permission bits.
    pub fn with_mode(mut self, mode: u32) -> Self {
        self.mode = mode;
        self
    }

    /// Sets the owning user and group.
    pub fn with_owner(mut self, owner: &str, group: &str) -> Self {
        owner.clone_into(&mut self.owner);
        group.clone_into(&mut self.group);
        self
    }

    /// Adds a secret to mask wherever the content is shown.
    pub fn with_secret(mut self, secret: &Secret) -> Self {
        self.secrets.push(secret.clone());
        self.secrets.extend(digest_digits(secret));
        self
    }

    /// Adds a marker to set on the node before the file changes, so that an interrupted run does
    /// not lose the reload or restart that must follow.
    pub fn with_marker(mut self, marker: impl Into<String>) -> Self {
        self.markers.push(marker.into());
        self
    }

    /// Returns whether the write changes nothing but `#` comment lines in a configuration file
    /// that mfsctl wrote.
    ///
    /// Every line of a script counts, because its comments name the version of the program that it
    /// runs. So does every line of a file with a multi-line secret, in which `#` may be data.
    fn changes_only_comments(&self) -> bool {
        let Some(previous) = &self.previous_content else { return false };
        let is_script = self.content.starts_with("#!");
        let has_multiline_secret = self.secrets.iter().any(|secret| secret.expose().contains('\n'));
        if is_script || has_multiline_secret || !previous.contains(SIGNATURE) {
            return false;
        }

        lines_without_comments(previous).eq(lines_without_comments(&self.content))
    }
}

/// Returns the lines of a configuration file that are not `#` comments.
pub fn lines_without_comments(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with('#'))
}

/// Returns the action that writes `file`, or `None` if the node already has it with the same
/// content, mode and owner.
///
/// A change of comments alone sets no marker that reloads or restarts a service.
///
/// # Errors
/// Refuses if the path was not surveyed, is not a regular file, is on a read-only file system or is
/// itself a mount point. Also refuses to write secrets from an inventory that a rotation has outdated.
pub fn ensure_file(
    view: &StepView,
    mut file: ManagedFile,
) -> Result<Option<HostAction>, StepRefusal> {
    let fact = view.facts.files.get(&file.path).ok_or_else(|| StepRefusal {
        found: format!("{} was not part of the survey", file.path),
        fix: "this is a bug in mfsctl: please report it".to_owned(),
    })?;
    let has_same_attributes = matches!(fact, FileFact::Regular { meta, .. }
        if meta.mode == file.mode && meta.owner == file.owner && meta.group == file.group);
    let existing_content = match fact {
        FileFact::Missing => None,
        FileFact::Regular { content, .. } => {
            if *content == file.content && has_same_attributes {
                return Ok(None);
            }
            Some(content)
        }
        FileFact::Directory(_) => return Err(not_a_file_refusal(&file.path, "a directory")),
        FileFact::Other(kind) => return Err(not_a_file_refusal(&file.path, kind)),
    };

    if !file.secrets.is_empty() {
        ensure_no_retired_secret(view)?;
    }

    if let Some(mount) =
        view.facts.mounts.containing_mount(&file.path).filter(|mount| mount.is_read_only())
    {
        let mount_point = &mount.target;
        return Err(StepRefusal {
            found: format!(
                "{mount_point} on {} is read-only, and mfsctl must write {}",
                view.node.name, file.path
            ),
            fix: format!(
                "run `mount -o remount,rw {mount_point}` on the node, then run this command again; \
                 after a disk error (`dmesg`), reboot instead"
            ),
        });
    }

    if view.facts.mounts.mounted_at(&file.path).is_some() {
        let path = &file.path;
        return Err(StepRefusal {
            found: format!(
                "{path} on {} is a bind mount (common in containers) and cannot be replaced",
                view.node.name
            ),
            fix: format!(
                "edit the source file of the mount (see `findmnt {path}`) as `--dry-run --diff` \
                 shows, or run `umount {path}`"
            ),
        });
    }

    let title = match existing_content {
        None => format!("write {}", file.path),
        Some(text) if *text == file.content => {
            format!("set mode {:04o} {}:{} on {}", file.mode, file.owner, file.group, file.path)
        }
        Some(_) => format!("change {}", file.path),
    };

    // If an earlier action of this plan writes the file, the diff starts from that content instead
    // of the surveyed one.
    file.previous_content = file.previous_content.or_else(|| existing_content.cloned());

    if has_same_attributes && file.changes_only_comments() {
        // systemd reports any rewritten unit file as stale, and rereading it interrupts nothing.
        file.markers.retain(|marker| marker.ends_with(":daemon-reload"));
    }

    Ok(Some(HostAction {
        title,
        kind: ActionKind::Write(file),
        guards: Vec::new(),
        cleared_markers: Vec::new(),
    }))
}

/// Refuses if a master has recorded that a secret of the inventory was replaced. It may have leaked.
fn ensure_no_retired_secret(view: &StepView) -> Result<(), StepRefusal> {
    let records =
        view.cluster.masters().into_iter().filter_map(|master| {
            facts_of(view.state, &master.name)?.files.content(RETIRED_SECRETS)
        });
    let mut retired = records.filter_map(|record| find_retired_secret(view.cluster, record));

    retired.next().map_or(Ok(()), |purpose| {
        Err(StepRefusal {
            found: format!("this inventory is outdated: its {purpose} was replaced by a rotation"),
            fix:
                "get the inventory and the secret files from whoever rotated the secrets; if they \
                  are lost, replace the outdated ones with `mfsctl rotate-secrets`, and name \
                  exports and tenants if their passwords are among them"
                    .to_owned(),
        })
    })
}

/// Returns a guarded action that renames `path` to `<path>.packaged`, in case a package installed
/// earlier in this run has created it. Returns `None` unless the survey found the path missing: the
/// replacement of an existing file is shown in the diff.
pub fn move_packaged_file_aside(view: &StepView, path: &str) -> Option<HostAction> {
    if view.facts.files.get(path) != Some(&FileFact::Missing) {
        return None;
    }
    let action = HostAction::run(
        format!("rename the package's own {path}"),
        ["mv", "-f", path, &format!("{path}{PACKAGED_SUFFIX}")],
    );
    Some(action.only_if(format!("{path} came with the package"), ["test", "-e", path]))
}

/// Returns whether the survey found anything at `path`. A path that was not surveyed counts as
/// missing.
pub fn path_exists(facts: &HostFacts, path: &str) -> bool {
    !matches!(facts.files.get(path), None | Some(FileFact::Missing))
}

/// Returns the value of the first line that starts with `key` in one of mfsctl's settings files,
/// without its single quotes. `key` includes the equals sign, as in `NODE=`.
pub fn assigned_value<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)).map(|value| value.trim_matches('\''))
}

/// Returns the write actions for those of `files` that differ from what the node has. See
/// [`ensure_file`].
pub fn ensure_files(
    view: &StepView,
    files: Vec<ManagedFile>,
) -> Result<Vec<HostAction>, StepRefusal> {
    files.into_iter().filter_map(|f| ensure_file(view, f).transpose()).collect()
}

/// Builds the refusal for a path that holds something other than a regular file. `kind` describes
/// it, as in `a directory`.
fn not_a_file_refusal(path: &str, kind: &str) -> StepRefusal {
    StepRefusal {
        found: format!("{path} is {kind}"),
        fix: format!("move it away: mfsctl must write the file {path}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::mount::MountEntry;
    use crate::inventory::layout::high_availability::{HA_CONF, HA_SCRIPT};
    use crate::inventory::model::Cluster;
    use crate::inventory::retired_secrets::record_retired_secrets;
    use crate::step::testing::{StepFixture, expect_refusal, step_planner};

    const OLD_CONFIG: &str = "# Written by mfsctl.\n  # Old.\nA=1\n";
    const NEW_CONFIG: &str = "# Written by mfsctl.\nA=1\n# New.\n";
    const MARKERS: [&str; 2] = ["unit:daemon-reload", "unit:restart"];

    /// Returns which of [`MARKERS`] are set when `file` replaces `previous`.
    fn markers_of_write(previous: &str, file: ManagedFile) -> Vec<String> {
        let mut world = StepFixture::new();
        world.set_file("node1", &file.path, previous, 0o644);
        let file = MARKERS.into_iter().fold(file, ManagedFile::with_marker);
        let write = ensure_file(&world.view("node1"), file).unwrap().expect("a write");
        write.file().unwrap().markers.clone()
    }

    #[test]
    fn changed_comments_are_written_without_a_restart() {
        let file = ManagedFile::new(HA_CONF, NEW_CONFIG);
        assert_eq!(markers_of_write(OLD_CONFIG, file), ["unit:daemon-reload"]);
    }

    #[test]
    fn changed_settings_and_attributes_keep_all_markers() {
        let file = || ManagedFile::new(HA_CONF, NEW_CONFIG);
        for setting in ["A=2", "#A=1", "A=1#2", "A=1\r"] {
            assert_eq!(markers_of_write(&OLD_CONFIG.replace("A=1", setting), file()), MARKERS);
        }
        assert_eq!(markers_of_write("# By hand.\nA=1\n", file()), MARKERS);
        assert_eq!(markers_of_write(OLD_CONFIG, file().with_mode(0o600)), MARKERS);
        assert_eq!(markers_of_write(OLD_CONFIG, file().with_owner("root", "mfs")), MARKERS);
    }

    #[test]
    fn no_secret_is_written_from_an_inventory_that_a_rotation_has_outdated() {
        type Rotation = fn(&mut Cluster, Secret);
        let rotations: [(&str, &str, &str, Rotation); 5] = [
            ("node3", "chunkserver-config", "moosefs.auth", |c, new| c.moosefs.auth = new),
            ("node1", "master-config", "moosefs.auth", |c, new| c.moosefs.auth = new),
            ("node1", "drbd-config", "drbd.secret", |c, new| c.drbd.secret = new),
            ("node3", "witness", "ha.witness_secret", |c, new| c.ha.witness_secret = new),
            ("node1", "exports", "tenant", |c, new| {
                c.exports.iter_mut().rfind(|e| e.password.is_some()).unwrap().password = Some(new)
            }),
        ];

        for (node, step, purpose, rotate) in rotations {
            let mut world = StepFixture::new();
            // One value may serve several purposes.
            world.cluster.drbd.secret = world.cluster.moosefs.auth.clone();
            let outdated = world.cluster.clone();
            rotate(&mut world.cluster, Secret::new("a-new-random-secret"));
            let record = record_retired_secrets(&outdated, &world.cluster, "salt").join("\n");
            world.set_file("node2", RETIRED_SECRETS, &record, 0o600);
            assert!(!record.contains(outdated.moosefs.auth.expose()));
            assert!(!world.plan(node, step_planner(step)).actions().is_empty(), "{step}");

            world.cluster = outdated;
            let outcome = world.plan(node, step_planner(step));
            assert!(expect_refusal(&outcome).found.contains(purpose), "{step}: {outcome:?}");
        }
    }

    #[test]
    fn new_program_version_in_a_script_keeps_all_markers() {
        let script = |version| format!("#!/bin/sh\n# Written by mfsctl.\n# Program: {version}\n");
        assert_eq!(markers_of_write(&script(1), ManagedFile::new(HA_SCRIPT, script(2))), MARKERS);
    }

    #[test]
    fn line_of_a_secret_is_no_comment() {
        let config = |secret| format!("# Written by mfsctl.\nA='{secret}'\n");
        let secret = Secret::new("a\n#new\nb".to_owned());
        let file = ManagedFile::new(HA_CONF, config(secret.expose())).with_secret(&secret);
        assert_eq!(markers_of_write(&config("a\n#old\nb"), file), MARKERS);
    }

    #[test]
    fn bind_mounted_file_is_refused_at_planning_time() {
        let mut world = StepFixture::new();
        let hosts = MountEntry {
            source: "/dev/sda2".into(),
            target: "/etc/hosts".into(),
            fs: "ext4".into(),
            options: vec!["rw".into()],
        };
        world.facts_mut("node3").mounts.mounted.push(hosts);

        let text = world.view("node3").facts.files.content("/etc/hosts").unwrap().to_owned();
        let refusal =
            ensure_file(&world.view("node3"), ManagedFile::new("/etc/hosts", "x\n")).unwrap_err();
        assert!(
            refusal.found.contains("bind mount") && refusal.fix.contains("umount /etc/hosts"),
            "{refusal:?}"
        );
        assert!(
            ensure_file(&world.view("node3"), ManagedFile::new("/etc/hosts", text))
                .unwrap()
                .is_none(),
            "what is there needs no writing"
        );
    }

    #[test]
    fn read_only_file_system_is_refused_at_planning_time() {
        let mut world = StepFixture::new();
        let script = || ManagedFile::new(HA_SCRIPT, "x\n");
        let usr = MountEntry {
            source: "/dev/sda2".into(),
            target: "/usr".into(),
            fs: "ext4".into(),
            options: vec!["ro".into()],
        };
        world.facts_mut("node1").mounts.mounted.push(usr);

        let refusal = ensure_file(&world.view("node1"), script()).unwrap_err();
        assert!(
            refusal.found.starts_with("/usr on node1 is read-only")
                && refusal.fix.contains("remount,rw /usr"),
            "{refusal:?}"
        );
        assert!(ensure_file(&world.view("node2"), script()).unwrap().is_some());

        world.set_file("node1", HA_SCRIPT, "x\n", 0o644);
        assert!(
            ensure_file(&world.view("node1"), script()).unwrap().is_none(),
            "what is there needs no writing"
        );
    }
}
