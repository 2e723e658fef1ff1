//! After the volume was full, or somebody deleted a changelog, changes may be in mfsmaster's memory only. A restart in place stores its whole
//! metadata: once, where there is room for them.

use std::fs;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use moosefs::protocol::Master;
use takeover::Wish;

use super::room::{Room, Sizes, metadata_mib};
use crate::alert::{Severity, alert};
use crate::keep::Files;
use crate::machine::{Machine, uptime};
use crate::settings::Settings;
use crate::{files, log, metadata, readers};

const PATIENCE: Duration = Duration::from_secs(5);
const HOUR: u64 = 3600;

/// The number of mfsmaster's next change, as it reports it.
fn version(settings: &Settings) -> Option<u64> {
    let address = SocketAddr::new(settings.vip.parse::<IpAddr>().ok()?, settings.master_port);
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).ok()?;
    Master::info(&mut stream).ok().map(|info| info.metadata_version).filter(|version| *version > 0)
}

/// What is missing on the volume, or up to which version it has everything; `None` where mfsmaster does not answer, or a demotion
/// interrupted the scan.
fn missing(settings: &Settings) -> Option<Result<u64, String>> {
    let version = version(settings)?;
    let reached = metadata::reach(&settings.data_path);
    if readers::was_interrupted() {
        return None;
    }
    Some(reached.and_then(|reached| {
        if reached >= version {
            return Ok(reached);
        }
        Err(format!("changes {reached} to {} are missing at the end of the changelog", version - 1))
    }))
}

/// Whether mfsmaster still writes to a changelog that somebody deleted: after a crash nothing of it would be there.
fn log_deleted(settings: &Settings) -> bool {
    !settings.data_path.join("changelog.0.mfs").exists()
        && Machine::new(&settings.proc).master().is_some_and(|process| {
            let open = fs::read_dir(settings.proc.join(process.to_string()).join("fd")).into_iter().flatten().flatten();
            open.filter_map(|file| fs::read_link(file.path()).ok())
                .any(|file| file.to_string_lossy().ends_with("/changelog.0.mfs (deleted)"))
        })
}

/// Seen incomplete twice, as a look may fall into a rotation, it asks for the restart in `mend`.
pub fn look(settings: &Settings, room: Room, sizes: Sizes) {
    let run = |name: &str| settings.run.join(name);
    let (full, holed) = (run("was-full"), run("holed"));
    if !full.exists() && log_deleted(settings) {
        let _ = fs::write(&full, "");
    }
    let now = uptime() / 1000;
    let next: u64 = files::first_line(&full).and_then(|at| at.parse().ok()).unwrap_or(0);
    if !full.exists() || now < next {
        return;
    }
    let again_in = |seconds: u64| drop(files::put(&full, &(now + seconds).to_string()));
    again_in(10);
    let notes = Files::new(settings);
    if run("mend").exists() || notes.paused(now).is_some() || notes.wish() != Wish::Master {
        return;
    }
    let why = match missing(settings) {
        None => return,
        Some(Ok(reached)) => {
            let _ = files::remove(&holed);
            // Full still: a look a minute, and nothing to report.
            again_in(60);
            if room.free >= sizes.last {
                let _ = files::remove(&full);
                log(&format!("space: after the volume was full: all changes are on it, up to version {reached}"));
            }
            return;
        }
        Some(Err(why)) => why,
    };
    let before = files::first_line(&holed);
    let note = |word: &str| drop(files::put(&holed, &format!("{word} {why}")));
    let Some(before) = before else { return note("seen") };
    again_in(60);
    let before = before.split(' ').next().unwrap_or_default();
    if !matches!(before, "seen" | "full") {
        return;
    }
    let began = if log_deleted(settings) { "somebody deleted changelog.0.mfs" } else { "the volume was full" };
    let what = format!("{began} and {why}");
    let mended = files::first_line(&run("mended")).and_then(|at| at.parse::<u64>().ok());
    if room.free < metadata_mib(&settings.data_path) * 2 + sizes.last {
        if before == "full" {
            return;
        }
        note("full");
        let advice = "free or add space (mfsctl grow), do not stop mfsmaster";
        let lack = format!("mfsmaster has them only in memory, and there is no space to store its metadata ({} MiB free)", room.free);
        alert(Severity::Critical, "volume-hole", &format!("{what}; {lack}: {advice}"));
    } else if mended.is_some_and(|at| now < at + HOUR) {
        note("told");
        let again = "mfsmaster was already restarted for that within the last hour and is not restarted again";
        let advice = "it stores its metadata at the next full hour; do not stop it before";
        alert(Severity::Critical, "volume-hole", &format!("{what}; {again}: {advice}"));
    } else {
        note("restarting");
        let _ = files::put(&run("mended"), &now.to_string());
        let _ = files::put(&run("mend"), &what);
    }
    log(&format!("space: {what}"));
}

/// Why mfsmaster is to be restarted now, told to people.
pub fn begin(settings: &Settings) -> Option<String> {
    let note = settings.run.join("mend");
    let why = files::first_line(&note)?;
    let _ = files::remove(&note);
    log(&format!("space: {why}: restarting mfsmaster so that it stores its whole metadata"));
    let how = "mfsmaster is restarted in place, so that it stores its whole metadata from memory";
    alert(Severity::Warning, "volume-hole", &format!("{why}; {how}"));
    Some(why)
}

/// After that restart.
pub fn end(settings: &Settings) {
    match missing(settings) {
        Some(Ok(reached)) => {
            let _ = files::remove(&settings.run.join("was-full"));
            let _ = files::remove(&settings.run.join("holed"));
            log(&format!("space: repaired: all changes are on the volume, up to version {reached}"));
            let words = format!("all changes are on the metadata volume again, up to version {reached}");
            alert(Severity::Notice, "volume-mended", &words);
        }
        other => {
            let why = other.and_then(Result::err).unwrap_or_else(|| "mfsmaster does not report its version".to_owned());
            let _ = files::put(&settings.run.join("holed"), &format!("told {why}"));
            alert(Severity::Critical, "volume-hole", &format!("mfsmaster was restarted, but {why}: see journalctl -t mfs-ha"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    /// A master at version 21 on loopback, and changes 1 to `last` on its volume but for those in `missing`.
    fn master(last: u64, missing: std::ops::Range<u64>) -> (tempfile::TempDir, Settings) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut question = [0; 8];
                let _ = stream.read_exact(&mut question);
                let answer = [&[0, 0, 1, 0xff, 0, 0, 0, 149][..], &[0; 121], &21_u64.to_be_bytes(), &[0; 20]].concat();
                let _ = stream.write_all(&answer);
            }
        });
        let dir = tempfile::tempdir().unwrap();
        let text = format!(
            "NODE=m1 PEER=m2 VIP=127.0.0.1 MASTER_PORT={port} PROC={0}/proc RUN={0} MOUNT_POINT={0}/data DATA_PATH={0}/data",
            dir.path().display()
        );
        let data = dir.path().join("data");
        fs::create_dir(&data).unwrap();
        fs::write(data.join("metadata.mfs.back"), "MFSM NEW").unwrap();
        let lines = (1..=last).filter(|change| !missing.contains(change)).map(|change| format!("{change}: 1795|CREATE(1,f{change})\n"));
        fs::write(data.join("changelog.0.mfs"), lines.collect::<String>()).unwrap();
        fs::write(dir.path().join("wish"), "master\n").unwrap();
        (dir, Settings::parse(&text).unwrap())
    }

    fn look_twice(settings: &Settings, free: u64) -> Option<String> {
        for _ in 0..2 {
            fs::write(settings.run.join("was-full"), "").unwrap();
            look(settings, Room::of(free), Sizes::tiny());
        }
        files::first_line(&settings.run.join("mend"))
    }

    #[test]
    fn a_restart_is_asked_for_once_where_there_is_room() {
        for (last, missing, words) in
            [(20, 8..12, "changes 8 to 11 are missing before changelog.0.mfs"), (15, 0..0, "changes 16 to 20 are missing at the end")]
        {
            let (_dir, settings) = master(last, missing);
            assert_eq!(look_twice(&settings, 2), None, "no room to store them");
            let why = look_twice(&settings, 800).unwrap();
            assert!(why.starts_with("the volume was full and ") && why.contains(words), "{why}");
            assert!(begin(&settings).is_some() && begin(&settings).is_none());
            end(&settings);
            assert_eq!(look_twice(&settings, 800), None, "never a loop");
            files::remove(&settings.run.join("holed")).unwrap();
            assert_eq!(look_twice(&settings, 800), None, "not within an hour");
        }
        let (_dir, settings) = master(20, 0..0);
        assert_eq!(look_twice(&settings, 800), None);
        assert!(!settings.run.join("was-full").exists());
    }
}
