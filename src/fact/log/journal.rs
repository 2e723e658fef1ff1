//! Parses the lines of `journalctl -o json` (see systemd.journal-fields(7) and systemd's "Journal
//! JSON Format"). The entry point is [`parse_journal_line`].

use serde_json::Value;

use super::NodeLogLine;

/// Parses one line of `journalctl -o json`. Returns `None` if it is malformed or has no time or
/// message.
pub(super) fn parse_journal_line(text: &str) -> Option<NodeLogLine> {
    let object: serde_json::Map<String, Value> = serde_json::from_str(text).ok()?;
    let field = |name: &str| object.get(name).and_then(journal_field_text);
    let time = field("__REALTIME_TIMESTAMP")?.parse().ok()?;
    let is_kernel = field("_TRANSPORT").as_deref() == Some("kernel");
    let unit = field("UNIT").or_else(|| field("_SYSTEMD_UNIT"));
    let name = if is_kernel { Some("kernel".to_owned()) } else { field("SYSLOG_IDENTIFIER") };
    Some(NodeLogLine {
        time,
        name: name.or_else(|| unit.clone()).unwrap_or_else(|| "?".to_owned()),
        unit,
        pid: field("SYSLOG_PID").or_else(|| field("_PID")).and_then(|p| p.trim().parse().ok()),
        priority: field("PRIORITY").and_then(|p| p.parse().ok()),
        message: object.get("MESSAGE").map(|m| {
            journal_field_text(m)
                .unwrap_or_else(|| "(a message too long for the journal's JSON)".to_owned())
        })?,
        cursor: field("__CURSOR"),
        is_from_stream: field("_TRANSPORT").as_deref() == Some("stdout"),
    })
}

/// Returns the text of a journal field. A field is a string, an array of bytes if it is not text,
/// or an array of several values, of which the last is used. It is null if it was too long, which
/// gives `None`.
fn journal_field_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Array(all) if all.iter().all(|v| v.as_u64().is_some_and(|n| n < 256)) => {
            let bytes: Vec<u8> =
                all.iter().filter_map(|v| u8::try_from(v.as_u64()?).ok()).collect();
            Some(String::from_utf8_lossy(&bytes).into_owned())
        }
        Value::Array(all) => all.last().and_then(journal_field_text),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}
