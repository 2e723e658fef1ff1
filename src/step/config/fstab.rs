//! Lines of /etc/fstab: two blocks of ours, one for chunkservers' disks and one for clients' mounts.

use crate::fact::mount::unescape;
use crate::fact::system::Init;
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::below;
use crate::step::config::managed;
use crate::step::{Action, Refusal, View};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Block {
    /// File systems of a chunkserver's data directories.
    ChunkDisks,
    /// Mounts of MooseFS itself.
    Mounts,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// First field: device, `LABEL=…`, `mfsmount`, `mfsmaster:/folder`.
    pub source: String,
    pub target: String,
    pub fs: String,
    /// Options, comma separated.
    pub options: String,
}

impl Block {
    /// Name in the markers.
    pub fn name(self) -> &'static str {
        match self {
            Self::ChunkDisks => "chunk-disks",
            Self::Mounts => "mounts",
        }
    }

    /// Mark set before the block changes, cleared by [`settle`].
    pub fn mark(self) -> String {
        format!("fstab:{}", self.name())
    }

    /// The text of /etc/fstab with exactly these entries in the block; without the block where there are none.
    pub fn put(self, text: &str, entries: &[Entry]) -> Result<String, Refusal> {
        let lines: Vec<String> = entries.iter().map(Entry::line).collect();
        managed::with_block(FSTAB, text, self.name(), &lines)
    }
}

impl Entry {
    /// The line itself, without its newline; nothing of ours is dumped or checked at boot.
    pub fn line(&self) -> String {
        format!("{} {} {} {} 0 0", escape(&self.source), escape(&self.target), escape(&self.fs), escape(&self.options))
    }
}

/// Lines outside our blocks: number from 1, source, mount point.
pub fn foreign(text: &str) -> Vec<(usize, String, String)> {
    managed::foreign_lines(text).filter_map(fields).collect()
}

/// Whether a line outside our blocks mounts something there at each boot.
pub fn is_mounted_at_boot(text: &str, path: &str) -> bool {
    let is_manual = |line: &str| line.split_whitespace().nth(3).is_some_and(|options| options.split(',').any(|option| option == "noauto"));
    let mut lines = managed::foreign_lines(text).filter(|(_, line)| !is_manual(line)).filter_map(fields);
    lines.any(|(_, _, target)| same_path(&target, path))
}

/// The line in one of our blocks that mounts something there.
pub fn ours(text: &str, path: &str) -> Option<Entry> {
    let foreign: Vec<usize> = managed::foreign_lines(text).map(|(at, _)| at).collect();
    let lines = (1..).zip(text.lines()).filter(|(at, line)| !foreign.contains(at) && !line.trim_start().starts_with('#'));
    let entry = |line: &str| {
        let mut fields = line.split_whitespace().map(unescape);
        Some(Entry { source: fields.next()?, target: fields.next()?, fs: fields.next()?, options: fields.next()? })
    };
    lines.filter_map(|(_, line)| entry(line)).find(|entry| same_path(&entry.target, path))
}

fn fields((at, line): (usize, &str)) -> Option<(usize, String, String)> {
    let mut fields = line.split_whitespace();
    let (source, target) = (fields.next()?, fields.next()?);
    (!source.starts_with('#')).then(|| (at, unescape(source), unescape(target)))
}

/// The action that makes a block hold exactly these lines, or none when it does.
///
/// Steps of one plan see the same facts: when the chunk disks' block is written earlier in this plan
/// (its mark is pending), the mounts' block is planned on top of it: `chunk_disks` are its lines.
pub fn ensure(view: &View, block: Block, entries: &[Entry], chunk_disks: &[Entry]) -> Result<Option<Action>, Refusal> {
    let mut text = view.facts.files.content(FSTAB).unwrap_or_default().to_owned();
    if block == Block::Mounts && view.pending.contains(&Block::ChunkDisks.mark()) {
        text = Block::ChunkDisks.put(&text, chunk_disks)?;
    }
    for (line, source, target) in foreign(&text) {
        if entries.iter().any(|e| same_path(&e.target, &target)) {
            let found = format!("{FSTAB}: line {line} mounts {source} on {target} already");
            return Err(Refusal { found, fix: format!("remove that line from {FSTAB}, or {target} from the inventory") });
        }
    }
    let edited = block.put(&text, entries)?;
    managed::edit(view, FSTAB, &text, edited, Some(&block.mark()))
}

/// Makes systemd read /etc/fstab again when it changed, and clears the marks; call it last in a step.
pub fn settle(view: &View, changed: bool) -> Option<Action> {
    let marks = [Block::ChunkDisks.mark(), Block::Mounts.mark()];
    if !changed && !marks.iter().any(|m| view.pending.contains(m)) {
        return None;
    }
    let argv: &[&str] = if view.facts.system.init == Init::Systemd { &["systemctl", "daemon-reload"] } else { &["true"] };
    let mut action = Action::run("make systemd read the new /etc/fstab", argv.iter().copied());
    action.clears.extend(marks);
    Some(action)
}

/// Refuses a mount point behind a symbolic link. The kernel and systemd know a mount by its real path: it would never count as mounted.
pub fn without_link(view: &View, path: &str) -> Result<(), Refusal> {
    let Some(link) = view.facts.mounts.links.iter().find(|link| below(path, link).is_some()) else { return Ok(()) };
    Err(Refusal {
        found: format!("{link} on {} is a symbolic link, and the mount point {path} must have none in its path", view.node.name),
        fix: format!("write in the inventory what `readlink -m {path}` prints there"),
    })
}

/// Whether two spellings are of one mount point.
pub fn same_path(a: &str, b: &str) -> bool {
    a.trim_end_matches('/') == b.trim_end_matches('/')
}

/// fstab(5): blanks within a field are written in octal.
fn escape(field: &str) -> String {
    field.replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011").replace('#', "\\043")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::Outcome;
    use crate::step::storage::filesystem;
    use crate::step::testing::{World, actions, show};

    const ROOT: &str = "# made by the installer\nUUID=1f4c\t/  ext4 errors=remount-ro 0 1\n";

    fn entry(target: &str) -> Entry {
        Entry { source: "mfsmount".into(), target: target.into(), fs: "fuse".into(), options: "rw,_netdev".into() }
    }

    fn world(fstab: &str) -> World {
        let mut world = World::new();
        world.resurvey();
        world.file("node6", FSTAB, fstab, 0o664);
        world
    }

    #[test]
    fn foreign_lines_and_the_mode_are_kept() {
        let mut world = world(ROOT);
        let action = ensure(&world.view("node6"), Block::Mounts, &[entry("/mnt/my files")], &[]).unwrap().unwrap();
        let outcome = Outcome::Do(vec![action]);
        insta::assert_snapshot!(show(&outcome));
        world.apply_writes("node6", &outcome);
        assert_eq!(ensure(&world.view("node6"), Block::Mounts, &[entry("/mnt/my files")], &[]).unwrap(), None);
        let gone = ensure(&world.view("node6"), Block::Mounts, &[], &[]).unwrap().unwrap();
        assert_eq!(gone.file().unwrap().content, ROOT);
    }

    #[test]
    fn a_foreign_line_for_the_same_place_is_refused() {
        let world = world(&format!("{ROOT}/dev/sdz1 /mnt/mfs/ xfs defaults 0 0\n#/dev/sdy1 /mnt/other xfs defaults 0 0\n"));
        let refusal = ensure(&world.view("node6"), Block::Mounts, &[entry("/mnt/mfs")], &[]).unwrap_err();
        assert_eq!(refusal.found, "/etc/fstab: line 3 mounts /dev/sdz1 on /mnt/mfs/ already");
        assert!(ensure(&world.view("node6"), Block::Mounts, &[entry("/mnt/other")], &[]).is_ok());
    }

    #[test]
    fn both_blocks_can_be_written_in_one_plan() {
        let mut world = world(ROOT);
        world.node("node6").disks = world.cluster.node("node3").unwrap().disks.clone();
        let entries = filesystem::chunk_entries(&world.view("node6"));
        let first = Outcome::Do(vec![ensure(&world.view("node6"), Block::ChunkDisks, &entries, &[]).unwrap().unwrap()]);
        world.pending.insert(Block::ChunkDisks.mark());
        let second = Outcome::Do(vec![ensure(&world.view("node6"), Block::Mounts, &[entry("/mnt/mfs")], &entries).unwrap().unwrap()]);
        let (one, two) = (actions(&first)[0].file().unwrap(), actions(&second)[0].file().unwrap());
        assert_eq!(two.before.as_ref(), Some(&one.content));
        assert!(two.content.starts_with(&one.content) && two.content.contains("/mnt/mfs fuse"));
        assert_eq!(settle(&world.view("node6"), false).unwrap().clears.len(), 2);
    }

    #[test]
    fn a_broken_block_is_refused() {
        let world = world("# mfsctl begin mounts\n");
        assert!(ensure(&world.view("node6"), Block::Mounts, &[entry("/mnt/mfs")], &[]).unwrap_err().found.contains("line 1"));
    }

    #[test]
    fn no_mount_point_lies_behind_a_link() {
        let mut world = World::new();
        for (node, link, name) in
            [("node1", "/data", "mount-point"), ("node3", "/mnt/mfs1", "chunk-disks"), ("node6", "/mnt", "client-files")]
        {
            let mut told = |link: &str| {
                world.facts(node).mounts.links = [link.to_owned()].into();
                show(&world.plan(node, crate::step::testing::step(name)))
            };
            assert!(told(link).starts_with(&format!("refused: {link} on {node} is a symbolic link")), "{}", told(link));
            assert!(!told("/mn").contains("symbolic link"));
        }
    }
}
