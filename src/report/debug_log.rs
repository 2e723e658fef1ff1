//! The debug log: `tracing` events, written to standard error as one line each, with secrets
//! masked.
//!
//! [`init_debug_log`] switches it on. An event names one of [`TARGETS`] as its target, not its
//! module, so that an operator's filter survives a change of the code. Every value passes through a
//! [`Scrubber`] first, and is only then shortened and escaped. Record text with `%` or as `&str`,
//! never with `?`: the rules that find a secret behind a key expect text that is not escaped yet.

mod scrubber;

use std::ffi::OsStr;
use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal, Write as _};
use std::sync::{LazyLock, Mutex, PoisonError, RwLock};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use self::scrubber::Scrubber;
use super::monitor;
use crate::error::{Error, Result};
use crate::inventory::secret::Secret;
use crate::plural::format_count;

/// The environment variable that holds the filter.
pub const FILTER_VARIABLE: &str = "MFSCTL_LOG";

/// The targets that events use and that a filter can name. `docs/reference.md` describes them.
const TARGETS: [&str; 8] =
    ["check", "command", "lock", "mfsctl", "plan", "protocol", "ssh", "stage"];

/// The longest value that is logged whole, in characters.
const VALUE_LIMIT: usize = 2_000;
/// The longest value that is logged whole in events of the level `trace`, which include whole
/// scripts.
const TRACE_VALUE_LIMIT: usize = 16_000;

/// Fields that hold the output of a command on a node, which may quote a configuration file.
const OUTPUT_FIELDS: [&str; 3] = ["failure", "stderr", "stdout"];

static SCRUBBER: LazyLock<RwLock<Scrubber>> = LazyLock::new(RwLock::default);

/// While a full-screen view has the terminal: the number of lines that were dropped because of it.
static DROPPED_LINES: Mutex<Option<u64>> = Mutex::new(None);

/// Switches the log on if `-v` was given at least twice, or if `filter` (the value of
/// [`FILTER_VARIABLE`]) is not empty.
///
/// # Errors
/// An input error if the filter is invalid.
pub fn init_debug_log(verbosity: u8, filter: Option<&OsStr>) -> Result<()> {
    if let Some(filter) = select_filter(verbosity, filter)? {
        // This fails only if the process has a log already, which then stays.
        let _ = tracing::subscriber::set_global_default(
            tracing_subscriber::registry().with(filter).with(StderrLayer),
        );
    }
    Ok(())
}

/// Masks these secrets in all later lines, in addition to those registered before. Does nothing
/// while the log is off.
pub fn register_secrets(secrets: &[Secret]) {
    if LevelFilter::current() != LevelFilter::OFF {
        SCRUBBER.write().unwrap_or_else(PoisonError::into_inner).add_secrets(secrets);
    }
}

/// Runs a full-screen view. If standard error is a terminal, log lines would corrupt the view, so
/// they are dropped and counted.
pub fn pause_on_terminal<T>(view: impl FnOnce() -> T) -> T {
    let dropped_lines = || DROPPED_LINES.lock().unwrap_or_else(PoisonError::into_inner);
    *dropped_lines() = io::stderr().is_terminal().then_some(0);
    let result = view();
    let dropped = dropped_lines().take().unwrap_or_default();
    if dropped > 0 {
        super::print_message(&format!(
            "the debug log lost {} while the screen was in use; add 2>FILE to keep all of it",
            format_count(dropped, "line")
        ));
    }
    result
}

/// Returns the filter to use, or `None` if the log stays off. The variable takes precedence over
/// `-v`.
fn select_filter(verbosity: u8, variable: Option<&OsStr>) -> Result<Option<Targets>> {
    let text = variable.map(OsStr::to_string_lossy).unwrap_or_default();
    let directives: Vec<&str> =
        text.split(',').map(str::trim).filter(|directive| !directive.is_empty()).collect();
    if directives.is_empty() {
        let level = if verbosity > 2 { Level::TRACE } else { Level::DEBUG };
        return Ok((verbosity >= 2).then(|| Targets::new().with_default(level)));
    }

    let invalid = |reason: String| {
        Error::input(format!("{FILTER_VARIABLE}={text}: {reason}"))
            .hint(
                "write LEVEL or TARGET=LEVEL, separated by commas, as in `debug` or \
                 `ssh=debug,command=trace`",
            )
            .hint(format!(
                "levels: off, error, warn, info, debug, trace; targets: {}",
                TARGETS.join(", ")
            ))
    };

    if text.contains('[') {
        return Err(invalid("spans and fields cannot be filtered".to_owned()));
    }
    let filter =
        directives.join(",").parse::<Targets>().map_err(|error| invalid(error.to_string()))?;

    // A misspelt level parses as a target, and would switch nothing on.
    if let Some((unknown, _)) = filter.iter().find(|(target, _)| !TARGETS.contains(target)) {
        return Err(invalid(format!("{unknown:?} is neither a level nor a target")));
    }
    Ok(Some(filter))
}

/// Writes each event to standard error.
struct StderrLayer;

impl<S: Subscriber> Layer<S> for StderrLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let text = format_event(event, &SCRUBBER.read().unwrap_or_else(PoisonError::into_inner));
        let line = format!("{:.3} {text}\n", jiff::Timestamp::now());
        // The lock is held during the write, so that no line arrives after a view has taken the
        // screen.
        match &mut *DROPPED_LINES.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(dropped) => *dropped += 1,
            None => monitor::suspend_bars(|| drop(io::stderr().lock().write_all(line.as_bytes()))),
        }
    }
}

/// Formats an event as `LEVEL target: message key=value …`.
fn format_event(event: &Event<'_>, scrubber: &Scrubber) -> String {
    let metadata = event.metadata();
    let limit = if *metadata.level() == Level::TRACE { TRACE_VALUE_LIMIT } else { VALUE_LIMIT };
    let mut formatter =
        FieldFormatter { scrubber, limit, message: String::new(), fields: String::new() };
    event.record(&mut formatter);
    format!(
        "{:5} {}: {}{}",
        metadata.level(),
        metadata.target(),
        formatter.message,
        formatter.fields
    )
}

/// Collects the message and the fields of one event: each is masked, then shortened, then escaped.
struct FieldFormatter<'a> {
    scrubber: &'a Scrubber,
    limit: usize,
    message: String,
    fields: String,
}

impl Visit for FieldFormatter<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        let name = field.name();
        let masked = if OUTPUT_FIELDS.contains(&name) {
            self.scrubber.scrub_output(value)
        } else {
            self.scrubber.scrub(value)
        };
        let value = truncate_middle(&masked, self.limit);
        if name == "message" {
            self.message = value.escape_debug().to_string();
        } else if !value.is_empty()
            && value.chars().all(|c| c.is_ascii_graphic() && !"\"\\=".contains(c))
        {
            let _ = write!(self.fields, " {name}={value}");
        } else {
            let _ = write!(self.fields, " {name}={value:?}");
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

/// Cuts the middle out of a text that has more than `limit` characters. The end stays, because that
/// is where programs report errors.
fn truncate_middle(text: &str, limit: usize) -> String {
    let length = text.chars().count();
    let half = limit / 2;
    if length <= limit {
        return text.to_owned();
    }
    let head: String = text.chars().take(half).collect();
    let tail: String = text.chars().skip(length - half).collect();
    format!("{head}[… {} omitted …]{tail}", format_count(length - 2 * half, "character"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::PathBuf;
    use std::sync::Arc;

    use super::*;
    use crate::error::ErrorKind;

    /// Collects formatted events instead of writing them.
    struct CapturingLayer(Scrubber, Arc<Mutex<Vec<String>>>);

    impl<S: Subscriber> Layer<S> for CapturingLayer {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            self.1.lock().unwrap().push(format_event(event, &self.0));
        }
    }

    fn capture_line(secret: &str, log: impl FnOnce()) -> String {
        let mut scrubber = Scrubber::default();
        let lines = Arc::<Mutex<Vec<String>>>::default();
        scrubber.add_secrets(&[Secret::new(secret)]);
        tracing::subscriber::with_default(
            tracing_subscriber::registry().with(CapturingLayer(scrubber, Arc::clone(&lines))),
            log,
        );
        lines.lock().unwrap().concat()
    }

    #[test]
    fn an_event_is_one_line_without_control_characters() {
        let line = capture_line("unused", || {
            tracing::debug!(
                target: "command",
                node = "m1",
                exit = 3,
                stderr = "a\n\x1b[2J\u{202e}",
                "ended"
            )
        });
        assert_eq!(line, r#"DEBUG command: ended node=m1 exit=3 stderr="a\n\u{1b}[2J\u{202e}""#);
    }

    #[test]
    fn a_value_is_masked_before_it_is_shortened() {
        let stdout = format!("{}Tr0ub4dor&3{}", ".".repeat(VALUE_LIMIT / 2 - 5), ".".repeat(5_000));
        let line = capture_line(
            "Tr0ub4dor&3",
            || tracing::debug!(target: "command", stdout, "got {}", "Tr0ub4dor&3"),
        );
        assert!(
            !line.contains("Tr0") && line.contains(".*****[… 4003 characters omitted …]."),
            "{line}"
        );
    }

    #[test]
    fn the_variable_switches_the_log_on_and_overrides_the_flag() {
        let enables = |verbosity, variable: &str, target, level| {
            select_filter(verbosity, Some(OsStr::new(variable)))
                .unwrap()
                .is_some_and(|filter| filter.would_enable(target, &level))
        };
        assert!(!enables(1, "", "ssh", Level::ERROR));
        assert!(
            enables(2, "", "ssh", Level::DEBUG)
                && !enables(2, "", "ssh", Level::TRACE)
                && enables(3, "", "ssh", Level::TRACE)
        );
        assert!(
            enables(0, "ssh=debug, lock", "ssh", Level::DEBUG)
                && enables(0, "ssh=debug, lock", "lock", Level::TRACE)
        );
        assert!(
            !enables(3, "ssh=debug", "command", Level::DEBUG)
                && !enables(2, "debug,plan=off", "plan", Level::DEBUG)
        );
    }

    #[test]
    fn an_invalid_filter_is_an_input_error() {
        for filter in
            ["degub", "ssh=loud", "sssh=debug", "ssh=debug=trace", "=debug", "ssh[{node}]=debug"]
        {
            let error = select_filter(0, Some(OsStr::new(filter))).unwrap_err();
            assert!(
                error.kind == ErrorKind::Input
                    && error.message().starts_with(&format!("MFSCTL_LOG={filter}: ")),
                "{error}"
            );
        }
    }

    #[test]
    fn every_event_has_a_documented_target() {
        let event =
            regex::Regex::new(r#"\b(?:trace|debug|info|warn|error)!\(\s*(?:target: "(\w+)")?"#)
                .unwrap();
        let mut paths = vec![PathBuf::from("src"), PathBuf::from("crates/remote/src")];
        let mut used = BTreeSet::new();
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                for found in event.captures_iter(&std::fs::read_to_string(&path).unwrap()) {
                    used.insert(found.get(1).map_or_else(
                        || format!("no target in {}", path.display()),
                        |name| name.as_str().to_owned(),
                    ));
                }
            }
        }

        assert_eq!(Vec::from_iter(used), TARGETS);
        let manual = include_str!("../../docs/reference.md");
        assert!(TARGETS.iter().all(|target| manual.contains(&format!("| `{target}` |"))));
    }
}
