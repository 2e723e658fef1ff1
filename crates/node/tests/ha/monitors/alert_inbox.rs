//! Reads the alerts that a sandboxed master raises. No sender runs, so they stay in the inbox.
//! Start with [`with_alert_inboxes`] and [`wait_for_alert`].

use std::path::PathBuf;

use crate::ha::sandbox::MasterSandbox;

/// Creates the node's two inboxes: `alerts`, and `last-words` for alerts that must survive a
/// reboot.
pub fn with_alert_inboxes(node: MasterSandbox) -> MasterSandbox {
    for inbox in ["alerts", "last-words"] {
        std::fs::create_dir_all(node.path(inbox)).unwrap();
    }
    node
}

/// Returns each alert in the inbox `alerts` as `severity kind: text`, oldest first.
pub fn raised_alerts(node: &MasterSandbox) -> Vec<String> {
    alerts_in(node, "alerts")
}

/// Returns each alert in the directory `inbox` as `severity kind: text`, oldest first.
pub fn alerts_in(node: &MasterSandbox, inbox: &str) -> Vec<String> {
    read_inbox(node, inbox).into_iter().map(|(_, alert)| alert).collect()
}

/// Removes all alerts from the inbox and returns them, one per line. So each call returns only the
/// new ones.
pub fn take_alerts(node: &MasterSandbox) -> String {
    let taken = read_inbox(node, "alerts")
        .into_iter()
        .map(|(file, alert)| std::fs::remove_file(file).map(|()| alert).unwrap());
    taken.collect::<Vec<_>>().join("\n")
}

/// Returns the raised alerts whose kind is one of `kinds`, oldest first.
pub fn alerts_of_kinds(node: &MasterSandbox, kinds: &[&str]) -> Vec<String> {
    raised_alerts(node).into_iter().filter(|alert| kinds.contains(&alert_kind(alert))).collect()
}

/// Returns the kind of an alert in the form `severity kind: text`.
pub fn alert_kind(alert: &str) -> &str {
    alert.split([' ', ':']).nth(1).unwrap()
}

/// Waits for the alert at `index`, counted from 0 among those of `kinds`, and returns it.
pub fn wait_for_alert(node: &MasterSandbox, kinds: &[&str], index: usize) -> String {
    node.wait_until(&format!("alert {index} of {kinds:?}"), |n| {
        alerts_of_kinds(n, kinds).len() > index
    });
    alerts_of_kinds(node, kinds).swap_remove(index)
}

/// Returns the path and the `severity kind: text` of each complete alert in `inbox`, ordered by the
/// uptime and the numbers in its file name.
fn read_inbox(node: &MasterSandbox, inbox: &str) -> Vec<(PathBuf, String)> {
    let mut names = node.list_dir(inbox);
    names.sort_by_key(|name| {
        name.split('.').map(|part| part.parse::<u64>().unwrap()).collect::<Vec<_>>()
    });
    let alert = |name: &String| {
        let file = node.path(inbox).join(name);
        let text = std::fs::read_to_string(&file).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        // A file that is still being written is empty.
        assert!(matches!(lines[..], [] | [_, _, _, "."]), "{text}");
        Some((file, format!("{} {}: {}", lines.first()?, lines[1], lines[2])))
    };
    names.iter().filter_map(alert).collect()
}
