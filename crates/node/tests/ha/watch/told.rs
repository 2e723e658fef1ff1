//! Alerts that nobody takes: they stay to be read.

use std::path::PathBuf;

use crate::sandbox::Node;

pub fn told_to(node: Node) -> Node {
    for place in ["alerts", "last-words"] {
        std::fs::create_dir_all(node.path(place)).unwrap();
    }
    node
}

/// `severity kind: text` of each alert, in order.
pub fn told(node: &Node) -> Vec<String> {
    told_in(node, "alerts")
}

pub fn told_in(node: &Node, place: &str) -> Vec<String> {
    read(node, place).into_iter().map(|(_, alert)| alert).collect()
}

/// The same of those that came since it was asked last, a line each.
pub fn news(node: &Node) -> String {
    let taken = read(node, "alerts").into_iter().map(|(file, alert)| std::fs::remove_file(file).map(|()| alert).unwrap());
    taken.collect::<Vec<_>>().join("\n")
}

/// Those of these kinds.
pub fn of_kinds(node: &Node, kinds: &[&str]) -> Vec<String> {
    told(node).into_iter().filter(|alert| kinds.contains(&kind(alert))).collect()
}

pub fn kind(alert: &str) -> &str {
    alert.split([' ', ':']).nth(1).unwrap()
}

/// Waits for the alert of these kinds that has this number, from 0.
pub fn nth(node: &Node, kinds: &[&str], number: usize) -> String {
    node.until(&format!("alert {number} of {kinds:?}"), |n| of_kinds(n, kinds).len() > number);
    of_kinds(node, kinds).swap_remove(number)
}

/// By uptime, then by number.
fn read(node: &Node, place: &str) -> Vec<(PathBuf, String)> {
    let mut names = node.names(place);
    names.sort_by_key(|name| name.split('.').map(|part| part.parse::<u64>().unwrap()).collect::<Vec<_>>());
    let alert = |name: &String| {
        let file = node.path(place).join(name);
        let text = std::fs::read_to_string(&file).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        // One that is just being written is empty.
        assert!(matches!(lines[..], [] | [_, _, _, "."]), "{text}");
        Some((file, format!("{} {}: {}", lines.first()?, lines[1], lines[2])))
    };
    names.iter().filter_map(alert).collect()
}
