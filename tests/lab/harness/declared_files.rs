//! Compares the files on the machines with the catalogue in `crates/node-files`. The entry point is
//! [`LabWorld::assert_files_are_declared`].

use node_files::moosefs::{CHUNKSERVER_CFG, HDD_CFG};
use node_files::{NodeFile, Removal};

use super::LabWorld;

/// Prints `OWNER GROUP MODE PATH` for everything with a name or a signature of ours. It leaves out
/// MooseFS mounts, and the links and records that systemd, udev and apt keep.
const LIST_OWN_FILES: &str = r#"format='%u %g %m %p\n'
volumes=$(findmnt -rn -t xfs,ext4 -o TARGET | grep -vx /)
find /etc /usr/local /usr/libexec /var /run /run/lock /dev/shm $volumes -xdev \
  '(' -name '*.wants' -o -path /run/systemd -o -path /run/udev \
  -o -path /var/lib/systemd -o -path /var/lib/apt ')' -prune -o \
  '(' -path '*/mfs-*' -o -path '*/.mfs-*' -o -path '*mfsctl*' ')' -printf "$format" 2>/dev/null
grep -rlZs 'ritten by mfsctl' /etc /usr/local | xargs -0r stat -c '%U %G %a %n'"#;
/// Prints the default chunkserver's group, if it has its own.
const PRINT_CHUNKSERVER_GROUP: &str =
    "sed -n 's/^WORKING_GROUP = //p' /etc/mfs/mfschunkserver.cfg 2>/dev/null; :";

impl LabWorld {
    /// Asserts that every file of ours on the machines is declared, with its owner and mode.
    pub fn assert_files_are_declared(&self) {
        assert!(self.check_own_files(&[]) > 50, "the listing misses files");
    }

    /// Asserts the same, and that the `removals` have left nothing that they are to remove.
    pub fn assert_files_are_removed(&self, removals: &[Removal]) {
        self.check_own_files(removals);
    }

    /// Returns the number of files that were checked.
    fn check_own_files(&self, removals: &[Removal]) -> usize {
        let mut problems = Vec::new();
        let mut count = 0;
        for node in &self.lab().spec().nodes {
            let group = self.sh(&node.name, PRINT_CHUNKSERVER_GROUP);
            let group = Some(group.trim()).filter(|group| !group.is_empty());
            for line in self.sh(&node.name, LIST_OWN_FILES).lines() {
                count += 1;
                let problem = find_problem(line, removals, group);
                problems.extend(problem.map(|problem| format!("{}: {line}: {problem}", node.name)));
            }
        }

        assert!(problems.is_empty(), "see crates/node-files:\n{}", problems.join("\n"));
        count
    }
}

fn find_problem(
    line: &str,
    removals: &[Removal],
    chunkserver_group: Option<&str>,
) -> Option<&'static str> {
    let [owner, group, mode, path] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
        return Some("it cannot be parsed");
    };
    let Some(declared) = node_files::find_declaration(path) else {
        return Some("it is not declared");
    };
    if removals.contains(&declared.removal) {
        return Some("it was not removed");
    }

    let access = node_files::find_exact(path).and_then(NodeFile::access)?;
    let own_group = chunkserver_group.filter(|_| [CHUNKSERVER_CFG, HDD_CFG].contains(&path));
    if (owner, group) != (access.owner, own_group.unwrap_or(access.group)) {
        return Some("it has another owner");
    }
    (u32::from_str_radix(mode, 8).unwrap() & !access.mode != 0).then_some("its mode is too wide")
}
