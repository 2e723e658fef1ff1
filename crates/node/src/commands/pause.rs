//! A person's pause of the takeover. The file `hold` has the uptime at which it ends and its reason, then who set it.

use super::signs::is_down;
use super::{Arguments, Done, now, put, refuse};
use crate::alert::{Severity, alert};
use crate::keep::{Files, wake};
use crate::settings::Settings;
use crate::{files, log};

pub(super) fn hold(settings: &Settings, arguments: Arguments) -> Done {
    let seconds = arguments.seconds("hold", 3600)?;
    let (why, who) = arguments.why_and_who(settings);
    put(settings, "hold", "hold", &format!("{} {why}\n{who}", now() + seconds))?;
    wake(settings);
    log(&format!("takeover paused for {seconds} s: {why} ({who})"));
    alert(Severity::Notice, "hold", &format!("takeover paused for {seconds} s: {why}"));
    Ok(())
}

/// The pause of a restart of mfsmaster goes on.
pub(super) fn unhold(settings: &Settings) -> Done {
    let held = Files::new(settings).in_force("hold", now());
    let _ = files::remove(&settings.run.join("hold"));
    wake(settings);
    if let Some((left, _)) = held {
        log(&format!("pause of the takeover ended, {left} s before its time"));
    }
    alert(Severity::Notice, "hold-released", "the pause of the takeover has ended");
    Ok(())
}

/// While paused the service leaves what keepalived hears as it is.
pub(super) fn stand(settings: &Settings) -> Done {
    if Files::new(settings).paused(now()).is_none() {
        return refuse("stand: refused: only while the takeover is paused");
    }
    if is_down(settings) {
        return refuse("stand: refused: this node is stopped on purpose (mfsctl start, or mfs-ha come-back, ends that)");
    }
    put(settings, "stand", "health", "0")?;
    wake(settings);
    log("stand: reported as healthy to keepalived, by hand");
    Ok(())
}

/// For what must not happen in a pause.
pub(super) fn not_paused(settings: &Settings, command: &str) -> Done {
    Files::new(settings).paused(now()).map_or(Ok(()), |(_, why)| refuse(format!("{command}: refused: the takeover is paused ({why})")))
}
