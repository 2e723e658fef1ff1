//! The start of mfsmaster by its unit: refused where it must not run, and as its metadata need it.

pub mod emergency;
pub mod refused;
pub mod release;
pub mod trial;

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use takeover::Verb;

use crate::alert::{Severity, alert};
use crate::machine::{Machine, config, mounted, uptime};
use crate::metadata::new_chunks::{self, New};
use crate::metadata::{self, Aside, Place};
use crate::settings::Settings;
use crate::witness::{self, Question};
use crate::{files, log, look, space};

/// mfsmaster waits for their answers, and its clients with it.
const PATIENCE: Duration = Duration::from_secs(3);
/// A question holds so many chunks.
const CHUNKS: usize = 16;
const HOUR: u64 = 3600;
const MIB: u64 = 1 << 20;

/// ExecStartPre.
///
/// # Errors
/// Why mfsmaster is not started.
pub fn before(settings: &Settings) -> Result<(), String> {
    let run = |name: &str| settings.run.join(name);
    for name in ["refused", "start-option", RECOVERS_WITHOUT_ROOM] {
        let _ = files::remove(&run(name));
    }
    match prepared(settings) {
        Ok(recovers) => {
            let option = if recovers { "-a" } else { "" };
            // With /run full the name of an empty file says it, which takes no room.
            let noted = fs::write(run("start-option"), format!("{option}\n")).or_else(|_| match recovers {
                true => fs::write(run(RECOVERS_WITHOUT_ROOM), ""),
                false => Ok(()),
            });
            noted.map_err(|e| format!("cannot write to {}: {e}", settings.run.display()))?;
            let _ = files::remove(&run("told-start"));
            Ok(())
        }
        Err(why) => {
            let _ = files::put(&run("refused"), &why);
            // Both masters try again every few minutes for as long as nobody repairs it.
            if look::due(&run("told-start"), uptime() / 1000, HOUR, why.lines().next().unwrap_or_default()) {
                alert(Severity::Critical, "start-refused", &format!("mfsmaster not started: {why}"));
            }
            Err(why)
        }
    }
}

const RECOVERS_WITHOUT_ROOM: &str = "start-option=-a";

/// Whether mfsmaster has to read its changelogs.
fn prepared(settings: &Settings) -> Result<bool, String> {
    let (mut machine, data, point) = (Machine::new(&settings.proc), &settings.data_path, &settings.mount_point);
    let mounts = machine.mounts();
    let from = mounted(&mounts, point);
    if from != Some(&settings.device) {
        return Err(format!("{} is mounted on {point}, not {}", from.unwrap_or("nothing"), settings.device));
    }
    emergency::drop_cut(data);
    let was_full = space::before_start(settings);
    let volume = machine.volume(settings);
    if volume.role != "Primary" {
        let role = if volume.role.is_empty() { "not configured" } else { &volume.role };
        return Err(format!("this node is {role} in resource {}, not Primary", settings.resource));
    }
    if !data.is_dir() {
        return Err(format!("there is no directory {}", data.display()));
    }
    own_directory(settings)?;
    if mounted(&mounts, &data.to_string_lossy()).is_some() {
        return Err(format!("{} is a separate mount, not on {}", data.display(), settings.device));
    }
    let (user, group, home) = config::account(&settings.master_cfg, &settings.passwd)?;
    right_owners(data, user, group)?;
    let kept = settings.notes();
    let metalogger = config::value(&settings.metalogger_cfg, "DATA_PATH").map_or_else(|| PathBuf::from("/var/lib/mfs"), PathBuf::from);
    let said = release::said(&settings.master_bin);
    let now = time_name();
    let aside =
        if release::free(Path::new(point)) < MIB { Aside::new(&settings.var.join("set-aside"), &now) } else { Aside::new(&kept, &now) };
    let session_sustain = metadata::sessions::parse_sustain_time(config::value(&settings.master_cfg, "SESSION_SUSTAIN_TIME").as_deref());
    let full_note = settings.run.join("was-full");
    let place = Place { data: data.clone(), kept, metalogger, was_full, full_note, release: said.clone(), session_sustain };
    let ask = |data: &Path, base: &str, logs: &[u32], new: &[New]| nowhere(settings, data, base, logs, new);
    let start = metadata::check(&place, &aside, &ask, &mut |checked| emergency::judge(settings, user, home.as_deref(), checked))?;
    release::judge(settings, &said, &start.checked);
    if !start.emergency {
        emergency::note_start(settings);
    }
    log(&format!("metadata: {}; start option: {}", start.from, if start.recovers { "-a" } else { "none" }));
    Ok(start.recovers)
}

/// mfsmaster works where its own configuration says. One without a `DATA_PATH`, as packages bring it, would make it serve what they put into their
/// own directory: an empty file system, for which metaloggers give up their copies.
pub fn own_directory(settings: &Settings) -> Result<(), String> {
    let (cfg, data) = (&settings.master_cfg, &settings.data_path);
    files::read_optional(cfg).map_err(|e| format!("cannot read {}: {e}", cfg.display()))?;
    let own = config::value(cfg, "DATA_PATH");
    if own.as_ref().is_some_and(|own| config::same_place(Path::new(own), data)) {
        return Ok(());
    }
    Err(format!(
        "{} has {} as DATA_PATH, not {}: mfsmaster would serve another file system (mfsctl provision --only master-config corrects it)",
        cfg.display(),
        own.as_deref().unwrap_or("no directory"),
        data.display()
    ))
}

/// The account of mfsmaster may have another number on each master: the files on the volume belong to the one that starts.
fn right_owners(data: &Path, user: u32, group: u32) -> Result<(), String> {
    let (mut changed, mut left) = (false, vec![data.to_path_buf()]);
    while let Some(path) = left.pop() {
        let Ok(meta) = fs::symlink_metadata(&path) else { continue };
        if (meta.uid(), meta.gid()) != (user, group) {
            lchown(&path, Some(user), Some(group))
                .map_err(|e| format!("the owner of the files in {} cannot be changed: {e}", data.display()))?;
            changed = true;
        }
        if meta.is_dir() {
            left.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    if changed {
        log(&format!("metadata: owner changed to {user}:{group}, which is another one here than on the other master"));
    }
    Ok(())
}

/// A time that sorts as a name.
fn time_name() -> String {
    jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S").to_string()
}

/// Those of the new chunks that no chunkserver has, as they answer as witnesses.
fn nowhere(settings: &Settings, data: &Path, base: &str, logs: &[u32], new: &[New]) -> Result<Vec<New>, String> {
    let servers = new_chunks::chunkservers(data, base, logs)?;
    let witnesses = settings.witnesses.iter().chain(settings.earlier.iter().flatten());
    let witnesses: Vec<&String> = witnesses.collect();
    if let Some(other) = servers.iter().find(|server| !witnesses.contains(&&server.to_string())) {
        return Err(format!("chunkserver {other} is not a witness"));
    }
    let new = new.get(new.len().saturating_sub(CHUNKS)..).unwrap_or_default();
    let chunks: Vec<u64> = new.iter().map(|new| new.chunk).collect();
    let Settings { resource, node, witness_secret: secret, witness_port: port, .. } = settings;
    let question = Question { resource, node, secret, verb: Verb::Get, token: 0 };
    let answers = std::thread::scope(|scope| {
        let asked: Vec<_> = servers
            .iter()
            .map(|server| {
                let (question, chunks) = (&question, &chunks);
                (server, scope.spawn(move || witness::ask_for_chunks((*server, *port).into(), PATIENCE, question, chunks)))
            })
            .collect();
        asked.into_iter().map(|(server, asked)| (server, asked.join().ok().flatten())).collect::<Vec<_>>()
    });
    let mut held = Vec::new();
    for (server, answer) in answers {
        held.extend(answer.ok_or_else(|| format!("chunkserver {server} does not report its new chunks: see its journal"))?);
    }
    Ok(new.iter().filter(|new| !held.contains(&new.chunk)).cloned().collect())
}

/// Of a running mfsmaster, this program, that an earlier takeover started: what it may leave in an emergency counts too, and its packages may have
/// been replaced since.
pub fn note(settings: &Settings, program: &str) {
    if !files::may_exist(&settings.var.join("served")) {
        emergency::note_start(settings);
    }
    if !files::may_exist(&release::noted(settings))
        && let Some(release) = release::version(&release::said(program))
    {
        release::note(settings, &release);
    }
}

/// ExecStart: becomes mfsmaster.
pub fn exec(settings: &Settings) -> String {
    let note = settings.run.join("start-option");
    // Without -a mfsmaster would ignore the changelogs.
    let recovers = match files::read_optional(&note) {
        Ok(option) => option.is_some_and(|option| option.trim() == "-a") || files::may_exist(&settings.run.join(RECOVERS_WITHOUT_ROOM)),
        Err(e) => return format!("cannot read {}: {e}", note.display()),
    };
    let mut master = Command::new(&settings.master_bin);
    master.arg("-c").arg(&settings.master_cfg).args(recovers.then_some("-a")).args(["-f", "start"]);
    master.exec().to_string()
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_are_times() {
        let name = super::time_name();
        let said = std::process::Command::new("date").args(["-u", "+%Y%m%dT%H%M"]).output().unwrap();
        assert!(name.len() == 15 && name.starts_with(String::from_utf8(said.stdout).unwrap().trim()), "{name}");
    }
}
