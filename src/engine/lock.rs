//! The operator lock: one operator at a time, told apart on the masters themselves.
//!
//! The lock is a `flock` held by a process on each master that lives as long as our connection:
//! its input ends when the connection dies, and without a sign of life for half a minute it gives up.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::slot::Slot;
use crate::inventory::layout::{JOURNAL_FILE, LOCK_FILE};
use crate::remote::{RemoteError, Request, Transport};

/// Longest time until the lock of a lost connection has ended: half a minute without a sign of life, and a busy node.
const ENDS_WITHIN: Duration = Duration::from_secs(40);

/// bash, because only its `read` has a time-out. Arguments: lock file, holder, journal file. With the lock it tells for how many seconds
/// nobody else has had it: each end leaves its time, but for one that changed nothing (other versions leave that of their last line in the
/// journal), and one that was killed leaves the name of its holder.
///
/// With `again` as the fourth argument it is not given where the last end was somebody else's: what the holder agreed to may be undone
/// since, as after a night in which its computer slept.
///
/// A restore, or the repair of a split brain, may take longer than the longest pause of the takeover, an hour: its own is renewed here on
/// all masters, whichever of them works, and ends by itself when the operator is gone. A repair also renews the one that a person was
/// advised to set on the second of two masters (`two-masters`), and that it leaves as it is.
///
/// Somebody on the master can end it with the signal USR1, found by the second line: old versions of `pkill` see only how a command begins.
/// The run that had it then does not get it again.
const HOLD: &str = r#"umask 077
# mfsctl-lock
lock=$1 holder=$2 journal=$3
for dir in "${lock%/*}" "${journal%/*}"; do [ -d "$dir" ] || mkdir -p "$dir" || exit 1; done
exec 9>>"$lock" || exit 1
# A run that has just ended needs a moment on a busy node until its process is gone.
if ! flock -w 5 9; then
  printf 'busy %s\n' "$(cat "$lock.holder" 2>/dev/null)"
  exit 0
fi
now=$(date +%s) last=0
for ended in $(stat -c %Y "$lock.ended" "$journal" 2>/dev/null); do
  [ "$ended" -le "$last" ] || last=$ended
done
if [ -e "$lock.holder" ]; then
  last=$now
  cat "$lock.holder" >"$lock.ended"
fi
if [ "$4" = again ]; then
  by=$(cat "$lock.ended" 2>/dev/null)
  case $by in '' | "$holder") ;; *) printf 'passed %s\n' "$by"; exit 0 ;; esac
fi
printf '%s\n' "$holder" >"$lock.holder"
trap 'printf "%s\n" "$holder" >"$lock.ended"; rm -f "$lock.holder"' EXIT
trap 'exit 1' HUP INT TERM
trap 'holder="somebody who ended the run before"; exit 1' USR1
renew_pause() {
  case $holder in *', restore-meta, since '* | *', split-brain resolve, since '*) ;; *) return ;; esac
  { read -r end why && read -r by; } 2>/dev/null </run/mfs-ha/hold || return
  case $holder=$why in "$by, $why, since "* | *', split-brain resolve, since '*=two-masters) ;; *) return ;; esac
  read -r up _ </proc/uptime
  left=$((end - ${up%.*}))
  [ "$left" -le 0 ] || [ "$left" -gt 2400 ] || /usr/local/sbin/mfs-ha hold 3600 "$why" "$by" </dev/null >/dev/null 2>&1 9>&-
}
echo "held $((now - last))"
while IFS= read -r -t 30 line; do
  case $line in
  "journal "*) printf '%s\n' "${line#journal }" >>"$journal" && dd if=/dev/null of="$journal" conv=nocreat,notrunc,fsync 2>/dev/null ;;
  end) exit 0 ;;
  unchanged) trap 'rm -f "$lock.holder"' EXIT; exit 0 ;;
  esac
  renew_pause
done
"#;

/// A holder is told by who it is, since when, and doing what.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("{node}: another operator is at work: {holder}")]
    Busy { node: String, holder: String },
    /// Another operator had it since it was lost.
    #[error("{node}: another operator has been at work since: {holder}")]
    Passed { node: String, holder: String },
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("{node}: the operator lock cannot be taken: {answer}")]
    Odd { node: String, answer: String },
}

/// Takes the lock on one master for as long as the connection lives; gives the time for which nobody else has had it. `again`: not where
/// somebody else had it last.
pub fn acquire(node: &str, transport: &mut dyn Transport, holder: &str, again: bool) -> Result<Duration, LockError> {
    let holder = holder.replace('\n', " ");
    let words = ["bash", "-c", HOLD, "mfsctl-lock", LOCK_FILE, &holder, JOURNAL_FILE].into_iter().chain(again.then_some("again"));
    let answer = transport.hold(&Request::new(words).within(Duration::from_secs(20)))?;
    tracing::debug!(target: "lock", node, again, answer, "requested the operator lock");
    match answer.trim_end().split_once(' ').unwrap_or((answer.trim_end(), "")) {
        // Whole seconds of two times: one second less is certain.
        ("held", free) => Ok(Duration::from_secs(free.parse::<u64>().unwrap_or_default().saturating_sub(1))),
        ("busy", holder) => {
            let holder = if holder.is_empty() { "somebody who has just started" } else { holder };
            Err(LockError::Busy { node: node.to_owned(), holder: holder.to_owned() })
        }
        ("passed", holder) => Err(LockError::Passed { node: node.to_owned(), holder: holder.to_owned() }),
        _ => Err(LockError::Odd { node: node.to_owned(), answer }),
    }
}

/// Takes the lock on the connection that follows a lost one, whose own lock may not have ended yet. Not where somebody else had it since.
fn acquire_again(node: &str, transport: &mut dyn Transport, holder: &str) -> Result<(), RemoteError> {
    let until = Instant::now() + ENDS_WITHIN;
    loop {
        match acquire(node, transport, holder, true) {
            Ok(_) => return Ok(()),
            Err(LockError::Remote(error)) => return Err(error),
            Err(LockError::Busy { holder: still, .. }) if still == holder && Instant::now() < until => {}
            Err(error) => {
                return Err(RemoteError::Lost { node: node.to_owned(), reason: format!("the operator lock went with it: {error}") });
            }
        }
    }
}

/// The locks of several masters, taken from a thread each, always one after the other in the same order:
/// two operators who start at once meet at the first master, and only one of them goes on.
pub struct Locks<'a> {
    began: Instant,
    holder: &'a str,
    order: Vec<&'a str>,
    turn: Mutex<Turn>,
    next: Condvar,
}

#[derive(Default)]
pub struct Turn {
    asked: usize,
    pub held: Vec<String>,
    /// Whether somebody else may have had one of them since these locks were begun with.
    pub disturbed: bool,
    /// Why masters could not be asked: nothing depends on their lock then.
    pub passed: Vec<RemoteError>,
    /// Why no lock was taken from there on.
    pub refused: Option<LockError>,
}

impl<'a> Locks<'a> {
    /// Nothing is taken yet. Each of `order` must come to [`Locks::take`], or those after it wait for ever.
    pub fn new(holder: &'a str, order: Vec<&'a str>) -> Self {
        Self { began: Instant::now(), holder, order, turn: Mutex::default(), next: Condvar::new() }
    }

    /// Takes a master's lock when it is its turn. Any other node waits for the first, which decides between operators:
    /// it is not observed before.
    pub fn take(&self, node: &str, slot: &mut Slot) -> Result<(), String> {
        let place = self.order.iter().position(|n| *n == node);
        let before = place.unwrap_or(1).min(self.order.len());
        let turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        let mut turn = self.next.wait_while(turn, |turn| turn.asked < before).unwrap_or_else(PoisonError::into_inner);
        if place.is_none() {
            return turn.refused.as_ref().map_or(Ok(()), |refused| Err(refused.to_string()));
        }
        let taken = match (&turn.refused, slot.open()) {
            (Some(refused), _) => Err(refused.to_string()),
            (None, None) => Ok(()),
            (None, Some(transport)) => match acquire(node, transport, self.holder, false) {
                Ok(free) => {
                    let holder = self.holder.to_owned();
                    slot.locked(Box::new(move |node, transport| acquire_again(node, transport, &holder)));
                    turn.held.push(node.to_owned());
                    turn.disturbed |= free <= self.began.elapsed();
                    Ok(())
                }
                Err(error) => {
                    let reason = error.to_string();
                    match error {
                        // One that cannot be asked. Where only the lock is refused, the master would be changed without it.
                        LockError::Remote(error) if !matches!(error, RemoteError::Settings { .. }) => {
                            slot.close();
                            turn.passed.push(error);
                        }
                        refused => turn.refused = Some(refused),
                    }
                    Err(reason)
                }
            },
        };
        turn.asked += 1;
        self.next.notify_all();
        taken
    }

    pub fn are_disturbed(&self) -> bool {
        self.turn.lock().unwrap_or_else(PoisonError::into_inner).disturbed
    }

    pub fn names(&self, node: &str) -> bool {
        self.order.contains(&node)
    }

    pub fn into_turn(self) -> Turn {
        self.turn.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Appends a line of JSON to the journal on a master where the lock is held.
pub fn journal(transport: &mut dyn Transport, line: &str) -> Result<(), RemoteError> {
    transport.send_line(&format!("journal {line}"))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::inventory::layout::takeover::HA_SCRIPT;
    use crate::remote::local::LocalTransport;
    use crate::step::lifecycle::restore::HOLD_REASON;
    use crate::step::takeover::split_brain::{ADVISED, HOLD_REASON as REPAIR};

    fn ask(transport: &mut LocalTransport, script: &str, dir: &Path, who: &str, again: &str) -> String {
        let [lock, log] = ["lock", "history"].map(|name| dir.join(name).display().to_string());
        let words = ["bash", "-c", script, "test", &lock, who, &log, again];
        transport.hold(&Request::new(words).within(Duration::from_secs(20))).unwrap()
    }

    fn end(transport: &mut LocalTransport, word: &str) {
        let _ = transport.send_line(word);
        while transport.keep_alive().is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn whoever_comes_next_finds_the_lock_free_after_the_last_word() {
        let dir = tempfile::tempdir().unwrap();
        let age = |transport: &mut LocalTransport, who: &str| {
            ask(transport, HOLD, dir.path(), who, "").strip_prefix("held ").unwrap().parse::<u64>().unwrap()
        };
        let mut idle = LocalTransport::new("a");
        assert!(age(&mut idle, "anna") > 1_000_000, "nobody had it before");
        end(&mut idle, "unchanged");
        let mut first = LocalTransport::new("a");
        assert!(age(&mut first, "anna") > 1_000_000, "nothing has changed");
        journal(&mut first, "{}").unwrap();
        end(&mut first, "end");
        assert!(age(&mut LocalTransport::new("b"), "ben") < 60, "anna had it just now");
        assert_eq!(std::fs::read_to_string(dir.path().join("history")).unwrap(), "{}\n");
    }

    #[test]
    fn a_lost_lock_does_not_come_back_after_somebody_else_s() {
        let dir = tempfile::tempdir().unwrap();
        // Each has it for a moment.
        let take = |who: &str, again: &str, word: &str| {
            let mut transport = LocalTransport::new("a");
            let answer = ask(&mut transport, HOLD, dir.path(), who, again);
            end(&mut transport, word);
            answer
        };
        for (who, again, word, wanted) in [
            ("ann@desk, provision", "", "end", "held "),
            ("ann@desk, provision", "again", "end", "held "),
            ("ben@desk, provision", "", "unchanged", "held "),
            ("ann@desk, provision", "again", "end", "held "),
            ("ben@desk, provision", "", "end", "held "),
            ("ann@desk, provision", "again", "end", "passed ben@desk, provision"),
        ] {
            let answer = take(who, again, word);
            assert!(answer.starts_with(wanted), "{who} {again}: {answer}");
        }
        std::fs::write(dir.path().join("lock.holder"), "eve@desk, grow\n").unwrap();
        assert_eq!(take("ben@desk, provision", "again", "end"), "passed eve@desk, grow", "killed, and so without an end");
    }

    /// Its computer may be out of reach, and the run go on for hours.
    #[test]
    fn a_run_that_was_ended_on_the_master_does_not_go_on() {
        let dir = tempfile::tempdir().unwrap();
        let pid = dir.path().join("pid");
        let script = format!("echo $$ >{}\n{HOLD}", pid.display());
        let mut transport = LocalTransport::new("a");
        assert!(ask(&mut transport, &script, dir.path(), "ben@desk, upgrade", "").starts_with("held "));
        let pid = std::fs::read_to_string(pid).unwrap();
        assert!(std::process::Command::new("sh").args(["-c", &format!("kill -USR1 {pid}")]).status().unwrap().success());
        while transport.keep_alive().is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
        let answer = |again: &str| ask(&mut LocalTransport::new("a"), HOLD, dir.path(), "ben@desk, upgrade", again);
        assert!(answer("again").starts_with("passed "));
        assert!(answer("").starts_with("held "), "a new run may");
        assert_eq!(HOLD.lines().nth(1), Some("# mfsctl-lock"), "for `pkill -f`");
    }

    #[test]
    fn the_pause_of_a_restore_lasts_as_long_as_it_works() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join(name).display().to_string();
        std::fs::write(file("mfs-ha"), format!("echo \"$*\" >>{}\n", file("asked"))).unwrap();
        let script = HOLD.replace("/run/mfs-ha/hold", &file("hold")).replace(HA_SCRIPT, &format!("sh {}", file("mfs-ha")));
        let up = std::fs::read_to_string("/proc/uptime").unwrap();
        let up: u64 = up.split('.').next().unwrap().parse().unwrap();
        let renewed = |holder: &str, left: u64, hold: &str| {
            let _ = std::fs::remove_file(file("asked"));
            std::fs::write(file("hold"), format!("{} {hold}\n", up + left)).unwrap();
            let mut transport = LocalTransport::new("a");
            ask(&mut transport, &script, dir.path(), holder, "");
            transport.send_line("").unwrap();
            end(&mut transport, "end");
            std::fs::read_to_string(file("asked")).unwrap_or_default()
        };
        let (restore, own) = ("ann@desk, restore-meta, since 2026", format!("{HOLD_REASON}\nann@desk"));
        assert_eq!(renewed(restore, 1800, &own), "hold 3600 restore-meta ann@desk\n");
        let (repair, its) = ("ann@desk, split-brain resolve, since 2026", format!("{REPAIR}\nann@desk"));
        assert_eq!(renewed(repair, 1800, &its), "hold 3600 split-brain resolve ann@desk\n");
        let advised = format!("{ADVISED}\nroot@node2");
        assert_eq!(renewed(repair, 1800, &advised), "hold 3600 two-masters root@node2\n");
        for (holder, other) in [(repair, &own), (restore, &its), (restore, &advised)] {
            assert_eq!(renewed(holder, 1800, other), "");
        }
        assert_eq!(renewed(restore, 3500, &own), "", "there is time");
        assert_eq!(renewed(restore, 1800, "new switch\nann@desk"), "");
        assert_eq!(renewed(restore, 1800, "restore-meta\nbob@desk"), "", "left behind by another one");
        assert_eq!(renewed("ann@desk, provision, since 2026", 1800, &own), "");
    }
}
