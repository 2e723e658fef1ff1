//! The start of mfsmaster. Loading the metadata takes as long as it takes; it ends when it listens, when it dies, when it does nothing more, or when
//! nobody wants it.

use std::fs::{self, File};
use std::io::Read;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use super::job::{Clock, Job};
use super::{stop, unit};
use crate::machine::Work;
use crate::program::ProgramError;
use crate::settings::{Settings, UNREADABLE};
use crate::start::{refused, release};
use crate::{files, program, start};

const HUGE_PAGES: &str = "kernel/mm/transparent_hugepage/enabled";
const WITHDRAWN: &str = "promote: no longer requested";
/// For a look at the volume.
const PATIENCE: Duration = Duration::from_secs(60);

/// mfsmaster loads its metadata up to a fifth faster in huge pages. Where programs must ask for them, and it does not, all get them until it has
/// started. Who switched them off knows why.
pub fn start(job: &Job) -> Result<(), String> {
    let (settings, pages) = (&job.settings, job.settings.sys.join(HUGE_PAGES));
    if files::first_line(&pages).is_some_and(|now| now.contains("[madvise]")) && File::create(settings.run.join("huge-pages")).is_ok() {
        let _ = fs::write(pages, "always\n");
    }
    let started = start_and_load(job);
    usual_pages(settings);
    started
}

pub fn usual_pages(settings: &Settings) {
    let note = settings.run.join("huge-pages");
    if note.exists() && fs::write(settings.sys.join(HUGE_PAGES), "madvise\n").is_ok() {
        let _ = files::remove(&note);
    }
}

fn start_and_load(job: &Job) -> Result<(), String> {
    // None: nobody listens, or systemd does not answer. Then it may be the unit's own.
    match job.listening().then(|| unit::state(job)).flatten().as_deref() {
        Some("active") => {
            let job = job.clone();
            program::background(move || note_earlier_start(&job));
        }
        state => {
            if state.is_some() {
                stop::end_stray(job)?;
            }
            let _reading = read_ahead(job);
            begin(job)?;
            while !loads(job)? {
                once_more(job)?;
                begin(job)?;
            }
        }
    }
    let refused = job.settings.notes().join(UNREADABLE);
    program::aside(Duration::from_secs(5), move || files::remove(&refused));
    job.log_promotion("mfsmaster listens");
    Ok(())
}

/// Gets the metadata off a slow disk while the changes are still checked; until what it gives is dropped, as an open file keeps the volume busy.
fn read_ahead(job: &Job) -> Arc<()> {
    let reading = Arc::new(());
    let (wanted, data) = (Arc::downgrade(&reading), job.settings.data_path.clone());
    program::background(move || {
        let filled = |file: &File| file.metadata().is_ok_and(|meta| meta.len() > 0);
        let mut files = ["metadata.mfs", "metadata.mfs.back"].into_iter().filter_map(|name| File::open(data.join(name)).ok());
        let Some(mut file) = files.find(filled) else { return };
        let mut piece = vec![0; 128 << 10];
        while wanted.strong_count() > 0 && file.read(&mut piece).is_ok_and(|count| count > 0) {}
    });
    reading
}

/// Starts mfsmaster's unit, which first checks the metadata. A demotion needs this step's lock, so the wait ends as soon as one begins; it then
/// stops the unit, and the check with it.
fn begin(job: &Job) -> Result<(), String> {
    if job.withdrawn() {
        return Err(WITHDRAWN.to_owned());
    }
    // To check gigabytes of changes takes many minutes: like the loading it is waited for.
    let checks = || unit::state(job).as_deref() == Some("activating");
    let start = || unit::start_while_wanted(job).or_else(|said| if job.withdrawn() || checks() { Ok(()) } else { Err(said) });
    // One that failed may have to be forgiven; the question before it costs more than that.
    let forgiven = || refusal(job).is_none() && unit::state_when_back(job).is_some() && unit::systemctl(job, 30, &["reset-failed"]).is_ok();
    let started = start().or_else(|said| if forgiven() { start() } else { Err(said) });
    started.map_err(|said| refusal(job).unwrap_or_else(|| format!("systemctl start {}: {said}", job.settings.master_unit)))
}

/// What the check said. Of a fault the first line is shown, and systemd's says nothing.
fn refusal(job: &Job) -> Option<String> {
    job.files().said("refused").map(|why| format!("mfsmaster not started: {why}"))
}

/// False where it has died.
fn loads(job: &Job) -> Result<bool, String> {
    let (clock, mut second, mut looked) = (Clock::start(), Clock::start(), Clock::start());
    let (mut machine, mut work, patience) = (job.machine(), None, job.settings.loading_wait);
    while !job.listening() {
        if job.withdrawn() {
            return Err(WITHDRAWN.to_owned());
        }
        clock.nap();
        if !second.every(1) {
            continue;
        }
        job.renew_pause(60);
        let runs = machine.master().is_some();
        if !runs && unit::state_when_back(job).is_none_or(|state| unit::is_over(&state)) {
            return Ok(false);
        }
        let work = work.get_or_insert_with(|| Work::begin(&job.settings, Some(if runs { 0 } else { unit::check(job).unwrap_or(0) })));
        if looked.every(5) && !work.goes_on(patience) {
            return Err(format!("mfsmaster hangs while loading the metadata: no activity for {patience} s"));
        }
    }
    Ok(true)
}

/// After its death while loading: an error where another start would end the same way.
fn once_more(job: &Job) -> Result<(), String> {
    if let Some(why) = refusal(job) {
        return Err(why);
    }
    let (settings, unit) = (Arc::clone(&job.settings), &job.settings.master_unit);
    let mut journalctl = Command::new("journalctl");
    journalctl.args(["-q", "--no-pager", "-o", "cat", "--since=-1min", "-u", unit]);
    let said = match program::run_unless(Duration::from_secs(10), &mut journalctl, || false) {
        Ok(output) => output,
        // journalctl begins a complaint about its own arguments with its name.
        Err(ProgramError::Failed { output }) if !output.starts_with("journalctl") => output,
        // One that failed without a word has told nothing of mfsmaster.
        Err(_) => String::new(),
    };
    let (why, again) = program::aside(PATIENCE, move || refused::judge(&settings, &said)).unwrap_or_default();
    let why = if why.is_empty() { format!("see journalctl -u {unit}") } else { why };
    let why = format!("mfsmaster stopped while loading the metadata: {why}");
    if !again {
        return Err(why);
    }
    job.log_promotion(&format!("{why}: one more start, with corrected changelogs"));
    Ok(())
}

/// Without these notes, an earlier mfs-ha started the mfsmaster that runs.
pub fn note_earlier_start(job: &Job) {
    let settings = &job.settings;
    if !settings.var.join("served").exists() || !release::noted(settings).exists() {
        let program = settings.proc.join(unit::master(job).unwrap_or(0).to_string()).join("exe");
        start::note(settings, &program.to_string_lossy());
    }
}
