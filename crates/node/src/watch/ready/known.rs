//! Answers of systemd and drbdadm that were good are not asked for again while nothing changes on which they depend: the look of each minute starts no
//! process. A person's look asks anew, for it has a process of its own.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Mutex;

use takeover::Ms;

use crate::machine::uptime;

/// For what no file shows, as a configuration that includes others from elsewhere.
const LASTS: Ms = 3_600_000;

/// Of each file its inode, and when that changed; and the host's name, by which drbdadm finds this node in its configuration.
type Marks = (Vec<Option<(u64, i64, i64)>>, String);

pub struct Known(Mutex<Option<(Ms, Marks, String)>>);

impl Known {
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// What `ask` gave while these files were the same; an error is not kept.
    pub fn or_ask(&self, sources: &[PathBuf], ask: impl FnOnce() -> Result<String, String>) -> Result<String, String> {
        let mark = |path: &PathBuf| fs::metadata(path).ok().map(|meta| (meta.ino(), meta.ctime(), meta.ctime_nsec()));
        let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let (now, marks) = (uptime(), (sources.iter().map(mark).collect(), host));
        let Ok(mut known) = self.0.lock() else { return ask() };
        *known = known.take().filter(|(at, same, _)| now < at + LASTS && *same == marks);
        if let Some((.., answer)) = &*known {
            return Ok(answer.clone());
        }
        let answer = ask()?;
        *known = Some((now, marks, answer.clone()));
        Ok(answer)
    }
}

/// systemd makes its generators' directory anew whenever it reads its units again.
pub fn of_units() -> Vec<PathBuf> {
    let places = ["/run/systemd/generator", "/run/systemd/system", "/etc/systemd/system", "/lib/systemd/system", "/usr/lib/systemd/system"];
    places.map(PathBuf::from).into()
}

pub fn of_drbdadm() -> Vec<PathBuf> {
    let resources = fs::read_dir("/etc/drbd.d").into_iter().flatten().flatten().map(|entry| entry.path());
    let others = ["/etc/drbd.d", "/etc/drbd.conf", "/usr/sbin/drbdadm", "/sbin/drbdadm", "/etc/ld.so.cache"];
    resources.chain(others.map(PathBuf::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_good_answer_is_kept_and_only_while_its_files_are_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let (known, sources) = (Known::new(), [dir.path().join("conf")]);
        let ask = |answer: Result<&str, &str>| known.or_ask(&sources, || answer.map(str::to_owned).map_err(str::to_owned));
        assert_eq!([ask(Err("no")), ask(Ok("one")), ask(Ok("two"))], [Err("no".into()), Ok("one".into()), Ok("one".into())]);
        fs::write(&sources[0], "").unwrap();
        assert_eq!([ask(Err("no")), ask(Ok("two"))], [Err("no".into()), Ok("two".into())]);
    }
}
