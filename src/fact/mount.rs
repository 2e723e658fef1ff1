//! What is mounted where, swap, and what lies in directories that are to be mount points.

use std::collections::{BTreeMap, BTreeSet};

use super::{FactError, Question};
use crate::inventory::model::below;
use crate::remote::shell;

const NAME: &str = "mounts";

/// A shell function, `bounded SECONDS PROGRAM…`: the output of a program that is killed after so long.
///
/// It goes by a file. A process that waits for a FUSE mount whose master is gone is not ended by SIGKILL (the kernel waits for an
/// answer to a request that mfsmount has taken: fs/fuse/dev.c, `request_wait_answer`); it would hold the pipe of the whole
/// answer open until its master is back. The file has no name while the program runs: a look that is broken off leaves nothing.
pub const BOUNDED: &str = "bounded() { out=$(mktemp /dev/shm/.mfsctl.XXXXXX 2>/dev/null || mktemp) || return 1; \
     { rm -f \"$out\"; timeout -k 1 \"$@\" </dev/null >&3 2>/dev/null; ended=$?; cat <&4; return $ended; } 3>\"$out\" 4<\"$out\"; }\n";

/// One line of /proc/mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mounted {
    /// Device or source: `/dev/drbd0`, `mfs#mfsmaster:9421`, `mfsmaster:9421`.
    pub source: String,
    /// Where.
    pub target: String,
    /// Type: `xfs`, `fuse`, `fuse.mfs`…
    pub fs: String,
    /// Options, as the kernel names them.
    pub options: Vec<String>,
}

impl Mounted {
    /// The `HOST:PORT` that a mount of MooseFS is of; `None` for other mounts.
    ///
    /// How mfsmount was built decides the form: type `fuse.mfs` and source `HOST:PORT`, or type `fuse` and source `mfs#HOST:PORT`
    /// (mfsmount, `make_fsname`). The folder mounted may follow.
    pub fn moosefs_master(&self) -> Option<&str> {
        let source = match self.fs.as_str() {
            "fuse.mfs" => self.source.strip_prefix("mfs#").unwrap_or(&self.source),
            "fuse" => self.source.strip_prefix("mfs#")?,
            _ => return None,
        };
        Some(source.split_once('/').map_or(source, |(master, _)| master))
    }

    /// The name or address by which that master was given.
    pub fn master_host(&self) -> Option<&str> {
        Some(self.moosefs_master()?.rsplit_once(':')?.0)
    }

    /// The folder of the file system that a mount of MooseFS names behind its master; versions before 4 name none.
    pub fn moosefs_folder(&self) -> Option<String> {
        self.moosefs_master()?;
        self.source.split_once('/').map(|(_, folder)| format!("/{}", folder.trim_start_matches('/')))
    }

    /// Whether it takes no writes. After an error ext4 becomes `ro`; from Linux 6.15 on it stays `rw`, and says `emergency_ro` too.
    pub fn is_read_only(&self) -> bool {
        self.options.iter().any(|option| option == "ro" || option == "emergency_ro")
    }

    /// Whether it is a mount of MooseFS.
    pub fn is_moosefs(&self) -> bool {
        self.moosefs_master().is_some()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mounts {
    /// All mounts, in the kernel's order: a later one covers an earlier one of the same target.
    pub mounted: Vec<Mounted>,
    /// Swap devices and files.
    pub swaps: Vec<String>,
    /// Names found in the directories asked for (the first ten); absent when there is no such directory.
    pub listed: BTreeMap<String, Vec<String>>,
    /// Those of the directories asked for that are exported by NFS, with the file that says so.
    pub exported: BTreeMap<String, String>,
    /// Symbolic links on the way to the paths asked for.
    pub links: BTreeSet<String>,
}

impl Mounts {
    /// What is mounted at a path: the topmost one.
    pub fn at(&self, target: &str) -> Option<&Mounted> {
        self.mounted.iter().rev().find(|m| m.target == target)
    }

    /// The mount that a path lies on: of those above it the nearest one, and the topmost there.
    pub fn above(&self, path: &str) -> Option<&Mounted> {
        let holds = |m: &&Mounted| m.target == "/" || below(path, &m.target).is_some();
        self.mounted.iter().filter(holds).max_by_key(|m| m.target.len())
    }

    /// Whether systemd mounts there as soon as somebody looks (`x-systemd.automount`).
    pub fn waits_at(&self, target: &str) -> bool {
        self.at(target).is_some_and(|m| m.fs == "autofs")
    }

    /// Mount points of MooseFS that nothing else covers, each once.
    pub fn of_moosefs(&self) -> Vec<&str> {
        let on_top = self.mounted.iter().map(|m| m.target.as_str()).filter(|t| self.at(t).is_some_and(Mounted::is_moosefs));
        let points: BTreeSet<&str> = on_top.collect();
        points.into_iter().collect()
    }

    /// Where a device is mounted.
    pub fn of<'a>(&'a self, source: &'a str) -> impl Iterator<Item = &'a Mounted> {
        self.mounted.iter().filter(move |m| m.source == source)
    }
}

/// Asks for mounts, swaps, the entries of `dirs`, and links on the way to these and to `paths`; one process. A way is followed up to its
/// first mount, which may hang, or a name that the kernel's table has in another spelling.
pub fn ask(dirs: &[String], paths: &[String]) -> Question {
    let script = format!(
        "table=$(cat /proc/mounts); printf '%s\\n' \"$table\"\n\
         echo ---\n\
         while read -r line; do printf '%s\\n' \"$line\"; done </proc/swaps\n\
         echo ---\n\
         for d in {}; do\n\
         p='' rest=${{d#/}}/\n\
         while p=$p/${{rest%%/*}} && [ -n \"$rest\" ]; do\n\
         rest=${{rest#*/}}\n\
         case $p in *[!-_./[:alnum:]]*) break ;; esac\n\
         case $table in *\" $p \"*) break ;; esac\n\
         if [ -L \"$p\" ]; then echo \">$p\"; break; fi\n\
         done\n\
         done\n\
         for d in {}; do\n\
         for e in /etc/exports /etc/exports.d/*.exports; do\n\
         [ -r \"$e\" ] || continue\n\
         while read -r path _; do case $path in \"$d\" | \"$d/\" | \"\\\"$d\\\"\") echo \"=$e $d\" ;; esac; done <\"$e\"\n\
         done\n\
         [ -d \"$d\" ] || continue\n\
         printf '@%s\\n' \"$d\"\n\
         n=0\n\
         for f in \"$d\"/* \"$d\"/.[!.]* \"$d\"/..?*; do\n\
         if [ -e \"$f\" ] || [ -L \"$f\" ]; then printf ' %s\\n' \"${{f##*/}}\"; n=$((n + 1)); fi\n\
         [ $n -lt 10 ] || break\n\
         done\n\
         done\n",
        shell::join(&[dirs, paths].concat()),
        shell::join(dirs)
    );
    Question { name: NAME.to_owned(), script }
}

pub fn parse(answer: &str) -> Result<Mounts, FactError> {
    let error = |what: &str, found: &str| FactError::new(NAME, what, found);
    let [mounts, swaps, lists] = super::parts(NAME, answer)?;
    let mut mounted = Vec::new();
    for line in mounts.lines() {
        let [source, target, fs, options] = line.split(' ').take(4).collect::<Vec<_>>()[..] else {
            return Err(error("a line of /proc/mounts", line));
        };
        let options = options.split(',').map(unescape).collect();
        mounted.push(Mounted { source: unescape(source), target: unescape(target), fs: unescape(fs), options });
    }
    let swaps = swaps.lines().filter(|l| l.starts_with('/')).filter_map(|l| l.split_whitespace().next()).map(unescape).collect();
    let mut listed: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut exported = BTreeMap::new();
    let links = lists.lines().filter_map(|line| line.strip_prefix('>')).map(str::to_owned).collect();
    let mut dir = None;
    for line in lists.lines() {
        if let Some((file, path)) = line.strip_prefix('=').and_then(|pair| pair.split_once(' ')) {
            exported.insert(path.to_owned(), file.to_owned());
        } else if let Some(path) = line.strip_prefix('@') {
            listed.insert(path.to_owned(), Vec::new());
            dir = Some(path.to_owned());
        } else if let Some(names) = dir.as_ref().and_then(|d| listed.get_mut(d)) {
            names.push(line.strip_prefix(' ').unwrap_or(line).to_owned());
        }
    }
    Ok(Mounts { mounted, swaps, listed, exported, links })
}

/// Undoes the kernel's octal escapes (`\040` for a space, `\043` for `#`; proc(5), fstab(5)).
pub fn unescape(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut i = 0;
    while i < bytes.len() {
        let digits = bytes.get(i + 1..i + 4).and_then(|d| std::str::from_utf8(d).ok());
        match digits.filter(|_| bytes[i] == b'\\').and_then(|d| u8::from_str_radix(d, 8).ok()) {
            Some(byte) => {
                out.push(byte);
                i += 4;
            }
            None => {
                out.push(bytes[i]);
                i += 1;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{Folder, printed, printed_soon};

    #[test]
    fn what_cannot_be_killed_holds_no_answer_up() {
        // A child outside the killed group keeps the output, as a process in the kernel does.
        let script = format!("{BOUNDED}bounded 3 sh -c 'setsid sleep 60 & echo said; sleep 60'; echo $?; bounded 30 echo well; echo $?");
        assert_eq!(printed_soon(&script), "said\n124\nwell\n0\n");
    }

    #[test]
    fn mounts_swaps_and_lists() {
        let text = "/dev/ubda / ext4 rw,relatime 0 0\n/dev/drbd0 /data/drbd xfs rw,noatime 0 0\n\
                    mfs\\043mfsmaster:9421 /mnt/my\\040files fuse rw,user_id=0 0 0\n\
                    mfsmaster:9521 /mnt/old fuse.mfs rw,user_id=0 0 0\nmfs\\043mfsmaster:9421/business1 /mnt/t fuse rw 0 0\nnas:/x /mnt/x fuse.sshfs rw 0 0\n---\n\
                    Filename\tType\tSize\tUsed\tPriority\n/dev/ubdc partition 1 0 -2\n---\n@/data/drbd\n mfs\n .hidden\n@/empty\n";
        let mounts = parse(text).unwrap();
        assert_eq!(mounts.at("/data/drbd").unwrap().source, "/dev/drbd0");
        assert_eq!(mounts.at("/mnt/my files").unwrap().source, "mfs#mfsmaster:9421");
        assert_eq!(mounts.of("/dev/ubda").next().unwrap().target, "/");
        assert_eq!(mounts.of_moosefs(), ["/mnt/my files", "/mnt/old", "/mnt/t"]);
        let folder = |path: &str| mounts.at(path).unwrap().moosefs_folder();
        assert_eq!((folder("/mnt/t").as_deref(), folder("/mnt/old")), (Some("/business1"), None));
        let master = |path: &str| mounts.at(path).unwrap().moosefs_master();
        assert_eq!((master("/mnt/my files"), master("/mnt/old")), (Some("mfsmaster:9421"), Some("mfsmaster:9521")));
        assert_eq!(master("/mnt/t"), Some("mfsmaster:9421"));
        assert_eq!(mounts.swaps, ["/dev/ubdc"]);
        assert_eq!(mounts.listed["/data/drbd"], ["mfs", ".hidden"]);
        assert!(mounts.listed["/empty"].is_empty() && !mounts.listed.contains_key("/none"));
    }

    #[test]
    fn the_nearest_mount_above_a_path_decides_whether_it_can_be_written() {
        let text = "rootfs / rootfs ro 0 0\n/dev/sda1 / ext4 rw,relatime,errors=remount-ro 0 0\n/dev/sda2 /usr ext4 ro,nodev 0 0\n\
                    /dev/sda3 /usr/local ext4 rw,emergency_ro 0 0\n---\n---\n";
        let mounts = parse(text).unwrap();
        let at = |path: &str| mounts.above(path).map(|m| (m.target.as_str(), m.is_read_only()));
        assert_eq!([at("/etc/hosts"), at("/usrlocal/x")], [Some(("/", false)); 2]);
        assert_eq!([at("/usr/libexec/x"), at("/usr/local/sbin/x")], [Some(("/usr", true)), Some(("/usr/local", true))]);
        assert_eq!(Mounts::default().above("/"), None);
    }

    #[test]
    fn a_cut_line_is_an_error() {
        assert!(parse("/dev/ubda /\n---\n---\n").is_err());
        assert!(parse("").is_err());
    }

    #[test]
    fn the_question_works_here() {
        let dir = Folder::with(&[(".a b", "")]);
        let listed = |dirs: &[String]| {
            let mounts = parse(&printed(&ask(dirs, &[]).script)).unwrap();
            assert!(mounts.at("/").is_some());
            mounts.listed.into_values().collect::<Vec<_>>()
        };
        assert_eq!(listed(&[dir.to_string(), "/no/such/dir".to_owned()]), [[".a b"]]);
        assert!(listed(&[]).is_empty());
    }

    #[test]
    fn exported_directories_are_told_whether_or_not_they_exist() {
        let dir = Folder::with(&[("exports.d/more.exports", "/no/such/ *(rw)\n")]);
        dir.put("exports", "# /srv/a x\n\n/srv/a/b *(ro)\n\"/srv/a\" 10.0.0.0/8(rw) \\\n  10.1.1.1(ro)\n");
        let at = dir.at("exports");
        let question = |dirs: &[String]| ask(dirs, &[]).script.replace("/etc/exports", &at);
        let exported = |dirs: &[&str]| {
            let dirs: Vec<String> = dirs.iter().map(|d| (*d).to_owned()).collect();
            parse(&printed(&question(&dirs))).unwrap().exported
        };
        let more = format!("{at}.d/more.exports");
        assert_eq!(exported(&["/srv/a", "/srv", "/no/such"]), [("/no/such".to_owned(), more), ("/srv/a".to_owned(), at.clone())].into());
        assert!(exported(&[]).is_empty());
    }

    proptest::proptest! {
        #[test]
        fn unescape_never_panics(text in ".{0,30}") {
            let _ = unescape(&text);
        }
    }
}
