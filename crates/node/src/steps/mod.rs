//! The steps of a promotion and a demotion. Each ends within its own time, and says why it failed.

use std::fs::OpenOptions;
use std::io::Write;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use takeover::{Ms, Step};

use crate::machine::uptime;
use crate::settings::Settings;
use crate::{log, program};

/// Longer than any step may take: loading and storing the metadata take as long as they take, and are ended where nothing moves.
const LONGEST: Duration = Duration::from_secs(24 * 3600);

fn line(step: Step) -> &'static str {
    match step {
        Step::Primary => "bounded $((FENCE_WAIT + 25)) drbdadm primary \"$RESOURCE\" || { WHY=\"drbdadm primary: $OUT\"; false; }",
        Step::Address => "take_vip",
        Step::Mount => "{ mounted || end_others; } && mount_volume",
        Step::Start => "start_master && garp 5",
        Step::Stop => "stop_master && note_stored",
        Step::DropAddress => "vip_down || :",
        Step::Unmount => "write_out && unmount_volume",
        Step::Secondary => "become_secondary",
        // With a unit that stays failed, it would come up again after a person has taken it down.
        Step::Up => "adjust && { systemctl reset-failed \"drbd@$RESOURCE.service\" drbd.service 2>/dev/null || :; }",
        Step::Reconnect => "adjust",
        Step::Down => "bounded 30 drbdadm down \"$RESOURCE\"",
        Step::Kill => "echo hangs >\"$RUN/hung\" && kill_hung",
        Step::Elect => "requested_role && revive_keepalived",
        Step::Renew => "adjust && bounded 30 drbdadm invalidate \"$RESOURCE\"",
    }
}

/// The way to another role: its times are for people, and for mfsctl, which shows them after a switchover.
#[derive(Default)]
pub struct Way {
    began: Option<(Ms, &'static str)>,
}

impl Way {
    /// Gives what does the step. A restart in place is no way to anywhere.
    pub fn begins(&mut self, step: Step, restart: bool, settings: &Arc<Settings>) -> impl FnOnce() -> Result<(), String> + use<> {
        let way = match step {
            _ if restart => None,
            Step::Primary | Step::Address | Step::Mount | Step::Start => Some("promote"),
            Step::Stop | Step::Unmount | Step::Secondary => Some("demote"),
            _ => self.began.map(|(_, way)| way),
        };
        if way != self.began.map(|(_, way)| way) {
            self.began = way.map(|way| (uptime(), way));
            if let Some(way) = way {
                self.mark(settings, &format!("{way}: begin"));
            }
        }
        let (settings, began) = (Arc::clone(settings), self.began);
        move || take(step, &settings, began.map(|(began, _)| began))
    }

    pub fn ended(&mut self, step: Step, ok: bool, settings: &Settings) {
        match step {
            Step::Primary if ok => self.mark(settings, "promote: primary"),
            Step::Secondary if ok => self.mark(settings, "demote: done"),
            _ => {}
        }
        // To become Primary is tried again for a while.
        if (!ok && step != Step::Primary) || matches!(step, Step::Start | Step::Secondary) {
            self.began = None;
        }
    }

    fn mark(&self, settings: &Settings, what: &str) {
        let Some((began, _)) = self.began else { return };
        let now = uptime();
        let took = now.saturating_sub(began) / 100;
        log(&format!("{what} [+{}.{}s]", took / 10, took % 10));
        let timeline = settings.run.join("timeline");
        if std::fs::read_to_string(&timeline).is_ok_and(|text| text.lines().count() >= 60) {
            let _ = std::fs::remove_file(&timeline);
        }
        if let Ok(mut file) = OpenOptions::new().append(true).create(true).open(timeline) {
            let _ = writeln!(file, "{} {what}", now / 10);
        }
    }
}

pub fn take(step: Step, settings: &Settings, began: Option<Ms>) -> Result<(), String> {
    let began = began.map(|began| (began / 10).to_string()).unwrap_or_default();
    let ready = format!("LOG_TO=logger; . \"$CONF\"; voters; prepare; snapshot; BEGAN={began}");
    let script = settings.script.display();
    let script = format!(". {script}\n{ready}\nWHY=''\n{{ {}; }} && exit\n[ -z \"$WHY\" ] || echo \"@$WHY\"\nexit 1", line(step));
    let mut shell = Command::new("bash");
    shell.args(["-c", &script, "mfs-ha"]).env("MFS_HA_FUNCTIONS_ONLY", "yes");
    program::run(LONGEST, &mut shell).map(|_| ()).map_err(|said| {
        let why = said.lines().rev().find_map(|line| line.strip_prefix('@'));
        why.or_else(|| said.lines().last()).unwrap_or("it failed").to_owned()
    })
}

/// The steps that a person or systemd asks for; none for another command.
pub fn command(_settings: &Settings, _words: &[String]) -> Option<std::process::ExitCode> {
    None
}
