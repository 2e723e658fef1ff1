//! Manages mfsctl's two blocks in `/etc/fstab`: one for the disks of chunkservers and one for the
//! mounts of clients. The entry point is [`ensure_block`].

use crate::fact::mount::unescape_octal;
use crate::fact::system::InitSystem;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::relative_path;
use crate::step::config::managed_block;
use crate::step::{HostAction, StepRefusal, StepView};

/// One of the two blocks of lines that mfsctl manages in `/etc/fstab`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FstabBlock {
    /// File systems of a chunkserver's data directories.
    ChunkDisks,
    /// Mounts of MooseFS itself.
    ClientMounts,
}

/// One line of `/etc/fstab`, with its fields unescaped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FstabEntry {
    /// First field: device, `LABEL=…`, `mfsmount`, `mfsmaster:/folder`.
    pub source: String,
    pub target: String,
    pub fs: String,
    /// Options, comma separated.
    pub options: String,
}

impl FstabBlock {
    /// Returns the name that appears in the block's begin and end lines.
    pub fn name(self) -> &'static str {
        match self {
            Self::ChunkDisks => "chunk-disks",
            Self::ClientMounts => "mounts",
        }
    }

    /// Returns the marker that is set before the block changes. The action from
    /// [`reload_systemd_if_changed`] clears it.
    pub fn marker(self) -> String {
        format!("fstab:{}", self.name())
    }

    /// Returns `text`, the content of `/etc/fstab`, with exactly `entries` in this block. The block
    /// is removed if `entries` is empty.
    pub fn replace_in(self, text: &str, entries: &[FstabEntry]) -> Result<String, StepRefusal> {
        let lines: Vec<String> = entries.iter().map(FstabEntry::to_line).collect();
        managed_block::replace_block(FSTAB, text, self.name(), &lines)
    }
}

impl FstabEntry {
    /// Formats the entry as an fstab line without a newline. The last two fields are 0, so the file
    /// system is neither dumped nor checked at boot.
    pub fn to_line(&self) -> String {
        format!(
            "{} {} {} {} 0 0",
            escape_field(&self.source),
            escape_field(&self.target),
            escape_field(&self.fs),
            escape_field(&self.options)
        )
    }
}

/// Returns the fstab entries outside mfsctl's blocks, each as line number (from 1), source and
/// mount point.
pub fn foreign_entries(text: &str) -> Vec<(usize, String, String)> {
    managed_block::foreign_lines(text).filter_map(parse_source_and_target).collect()
}

/// Returns whether an fstab line outside mfsctl's blocks mounts something at `path` at every boot,
/// that is, without `noauto`.
pub fn is_mounted_at_boot(text: &str, path: &str) -> bool {
    let is_manual = |line: &str| {
        line.split_whitespace()
            .nth(3)
            .is_some_and(|options| options.split(',').any(|option| option == "noauto"))
    };
    let mut lines = managed_block::foreign_lines(text)
        .filter(|(_, line)| !is_manual(line))
        .filter_map(parse_source_and_target);
    lines.any(|(_, _, target)| is_same_mount_point(&target, path))
}

/// Returns the entry in one of mfsctl's fstab blocks whose mount point is `path`.
pub fn find_managed_entry(text: &str, path: &str) -> Option<FstabEntry> {
    let foreign_line_numbers: Vec<usize> =
        managed_block::foreign_lines(text).map(|(at, _)| at).collect();
    let lines = (1..).zip(text.lines()).filter(|(at, line)| {
        !foreign_line_numbers.contains(at) && !line.trim_start().starts_with('#')
    });
    let entry = |line: &str| {
        let mut fields = line.split_whitespace().map(unescape_octal);
        Some(FstabEntry {
            source: fields.next()?,
            target: fields.next()?,
            fs: fields.next()?,
            options: fields.next()?,
        })
    };
    lines.filter_map(|(_, line)| entry(line)).find(|entry| is_same_mount_point(&entry.target, path))
}

/// Parses a numbered fstab line into line number, source and mount point. Returns `None` for a
/// comment or a line with fewer than two fields.
fn parse_source_and_target((line_number, line): (usize, &str)) -> Option<(usize, String, String)> {
    let mut fields = line.split_whitespace();
    let source = fields.next()?;
    let target = fields.next()?;
    (!source.starts_with('#'))
        .then(|| (line_number, unescape_octal(source), unescape_octal(target)))
}

/// Returns the action that makes `block` of `/etc/fstab` hold exactly `entries`, or `None` if it
/// already does. Refuses if a line outside mfsctl's blocks has one of the same mount points.
pub fn ensure_block(
    view: &StepView,
    block: FstabBlock,
    entries: &[FstabEntry],
) -> Result<Option<HostAction>, StepRefusal> {
    let text = view.planned_fstab.or(view.facts.files.content(FSTAB)).unwrap_or_default();
    for (line, source, target) in foreign_entries(text) {
        if entries.iter().any(|e| is_same_mount_point(&e.target, &target)) {
            let found = format!("{FSTAB}: line {line} mounts {source} on {target} already");
            return Err(StepRefusal {
                found,
                fix: format!("remove that line from {FSTAB}, or {target} from the inventory"),
            });
        }
    }
    let edited = block.replace_in(text, entries)?;
    managed_block::ensure_edited_file(view, FSTAB, text, edited, Some(&block.marker()))
}

/// Returns the action that makes systemd reread `/etc/fstab` and clears the markers of both blocks.
/// Returns `None` unless `changed` is set or one of these markers is pending. Call it last in a
/// step.
pub fn reload_systemd_if_changed(view: &StepView, changed: bool) -> Option<HostAction> {
    let markers = [FstabBlock::ChunkDisks.marker(), FstabBlock::ClientMounts.marker()];
    if !changed && !markers.iter().any(|m| view.pending_markers.contains(m)) {
        return None;
    }
    let argv: &[&str] = if view.facts.system.init == InitSystem::Systemd {
        &["systemctl", "daemon-reload"]
    } else {
        &["true"]
    };
    let mut action = HostAction::run("reload systemd for the new /etc/fstab", argv.iter().copied());
    action.cleared_markers.extend(markers);
    Some(action)
}

/// Refuses a mount point that has a symbolic link in its path. The kernel and systemd identify a
/// mount by its real path, so it would never count as mounted.
pub fn refuse_symlinked_mount_point(view: &StepView, path: &str) -> Result<(), StepRefusal> {
    let Some(link) =
        view.facts.mounts.links.iter().find(|link| relative_path(path, link).is_some())
    else {
        return Ok(());
    };
    Err(StepRefusal {
        found: format!(
            "{link} on {} is a symbolic link, and the mount point {path} must have none in its \
             path",
            view.node.name
        ),
        fix: format!("run `readlink -m {path}` on the node, and use the result in the inventory"),
    })
}

/// Returns whether two paths are equal apart from trailing slashes.
pub fn is_same_mount_point(a: &str, b: &str) -> bool {
    a.trim_end_matches('/') == b.trim_end_matches('/')
}

/// Escapes backslashes, spaces, tabs and `#` in a field as octal sequences, as fstab(5) requires.
fn escape_field(field: &str) -> String {
    field.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011").replace('#', "\\043")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playbook::plan::PlanScope;
    use crate::step::StepOutcome;
    use crate::step::testing::{StepFixture, render_outcome};

    const ROOT_ONLY_FSTAB: &str =
        "# made by the installer\nUUID=1f4c\t/  ext4 errors=remount-ro 0 1\n";

    fn client_entry(target: &str) -> FstabEntry {
        FstabEntry {
            source: "mfsmount".into(),
            target: target.into(),
            fs: "fuse".into(),
            options: "rw,_netdev".into(),
        }
    }

    fn fixture_with_fstab(fstab: &str) -> StepFixture {
        let mut world = StepFixture::new();
        world.resurvey();
        world.set_file("node6", FSTAB, fstab, 0o664);
        world
    }

    #[test]
    fn foreign_lines_and_the_mode_are_kept() {
        let mut world = fixture_with_fstab(ROOT_ONLY_FSTAB);
        let action = ensure_block(
            &world.view("node6"),
            FstabBlock::ClientMounts,
            &[client_entry("/mnt/my files")],
        )
        .unwrap()
        .unwrap();
        let outcome = StepOutcome::Actions(vec![action]);
        insta::assert_snapshot!(render_outcome(&outcome));
        world.apply_writes("node6", &outcome);
        assert_eq!(
            ensure_block(
                &world.view("node6"),
                FstabBlock::ClientMounts,
                &[client_entry("/mnt/my files")]
            )
            .unwrap(),
            None
        );

        let gone =
            ensure_block(&world.view("node6"), FstabBlock::ClientMounts, &[]).unwrap().unwrap();
        assert_eq!(gone.file().unwrap().content, ROOT_ONLY_FSTAB);
    }

    #[test]
    fn foreign_line_with_the_same_mount_point_is_refused() {
        let world = fixture_with_fstab(&format!(
            "{ROOT_ONLY_FSTAB}/dev/sdz1 /mnt/mfs/ xfs defaults 0 0\n\
             #/dev/sdy1 /mnt/other xfs defaults 0 0\n"
        ));
        let refusal = ensure_block(
            &world.view("node6"),
            FstabBlock::ClientMounts,
            &[client_entry("/mnt/mfs")],
        )
        .unwrap_err();

        assert_eq!(refusal.found, "/etc/fstab: line 3 mounts /dev/sdz1 on /mnt/mfs/ already");
        assert!(
            ensure_block(
                &world.view("node6"),
                FstabBlock::ClientMounts,
                &[client_entry("/mnt/other")]
            )
            .is_ok()
        );
    }

    #[test]
    fn a_chunkserver_with_client_mounts_gets_both_blocks_and_a_reload_after_each() {
        let mut world = StepFixture::new();
        let client = world.cluster.node("node6").unwrap().clone();
        world.node_mut("node3").roles.extend(client.roles);
        world.node_mut("node3").mounts = client.mounts;
        world.resurvey();
        world.set_file("node3", FSTAB, ROOT_ONLY_FSTAB, 0o644);
        for stages in [&["chunkservers"][..], &["chunkservers", "clients"]] {
            let plan = world.plan_playbook("provision", &PlanScope::for_stages(stages));
            let host = plan.host("node3").unwrap();
            let writes: Vec<_> =
                host.files_to_write().filter(|write| write.path == FSTAB).collect();
            let reloads = host
                .actions()
                .filter(|action| action.cleared_markers.contains(&FstabBlock::ChunkDisks.marker()));
            assert_eq!(
                (writes.len(), reloads.count()),
                (stages.len(), stages.len()),
                "{:?}",
                host.first_refusal()
            );

            if let [disks, mounts] = writes[..] {
                assert_eq!(mounts.previous_content.as_ref(), Some(&disks.content));
                assert!(
                    mounts.content.starts_with(&disks.content)
                        && mounts.content.contains("/mnt/mfs fuse")
                );
            }
        }

        world.pending_markers.insert(FstabBlock::ChunkDisks.marker());
        assert_eq!(
            reload_systemd_if_changed(&world.view("node3"), false).unwrap().cleared_markers.len(),
            2
        );
    }

    #[test]
    fn a_broken_block_is_refused() {
        let world = fixture_with_fstab("# mfsctl begin mounts\n");
        assert!(
            ensure_block(
                &world.view("node6"),
                FstabBlock::ClientMounts,
                &[client_entry("/mnt/mfs")]
            )
            .unwrap_err()
            .found
            .contains("line 1")
        );
    }

    #[test]
    fn mount_point_behind_a_symlink_is_refused() {
        let mut world = StepFixture::new();
        for (node, link, name) in [
            ("node1", "/data", "mount-point"),
            ("node3", "/mnt/mfs1", "chunk-disks"),
            ("node6", "/mnt", "client-files"),
        ] {
            let mut plan_with_link = |link: &str| {
                world.facts_mut(node).mounts.links = [link.to_owned()].into();
                render_outcome(&world.plan(node, crate::step::testing::step_planner(name)))
            };
            assert!(
                plan_with_link(link)
                    .starts_with(&format!("refused: {link} on {node} is a symbolic link")),
                "{}",
                plan_with_link(link)
            );
            assert!(!plan_with_link("/mn").contains("symbolic link"));
        }
    }
}
