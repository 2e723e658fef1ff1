//! Sorts streamed log lines that arrive slightly out of order: see [`ReorderWindow`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::fact::log::NodeLogLine;

/// A buffer that holds each log line back briefly, so that lines which arrive late from one node
/// can still be sorted among those of the others.
pub struct ReorderWindow {
    delay: Duration,
    /// The buffered lines, ordered by timestamp, then by the node's position in the inventory, then
    /// by arrival.
    waiting: BTreeMap<(i64, usize, usize), (Instant, String, NodeLogLine)>,
    next_sequence: usize,
}

impl ReorderWindow {
    /// Creates a window that holds each line back for `delay`.
    pub fn new(delay: Duration) -> Self {
        Self { delay, waiting: BTreeMap::new(), next_sequence: 0 }
    }

    /// Buffers a line that arrived from `node` at `now`. `rank` is the node's position in the
    /// inventory, and breaks ties between equal timestamps.
    pub fn push_line(&mut self, rank: usize, node: &str, line: NodeLogLine, now: Instant) {
        self.waiting.insert((line.time, rank, self.next_sequence), (now, node.to_owned(), line));
        self.next_sequence += 1;
    }

    /// Removes and returns, in chronological order, the lines that have waited for the full delay
    /// and all lines that are older than these.
    pub fn take_due_lines(&mut self, now: Instant) -> Vec<(String, NodeLogLine)> {
        let delay = self.delay;
        let expired = self
            .waiting
            .iter()
            .filter(|(_, (arrived_at, ..))| now.saturating_duration_since(*arrived_at) >= delay);
        let Some(last) = expired.map(|(key, _)| *key).next_back() else { return Vec::new() };
        let later = self.waiting.split_off(&(last.0, last.1, last.2 + 1));
        std::mem::replace(&mut self.waiting, later)
            .into_values()
            .map(|(_, node, line)| (node, line))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line_at(time: i64) -> NodeLogLine {
        NodeLogLine {
            time,
            name: "x".into(),
            unit: None,
            pid: None,
            priority: None,
            message: String::new(),
            cursor: None,
            is_from_stream: false,
        }
    }

    #[test]
    fn late_lines_are_sorted_in_and_every_line_is_released() {
        let begin = Instant::now();
        let second = Duration::from_secs(1);
        let mut window = ReorderWindow::new(second);
        window.push_line(0, "a", line_at(20), begin);
        window.push_line(1, "b", line_at(10), begin + second / 2);
        window.push_line(1, "b", line_at(30), begin + second / 2);
        assert!(window.take_due_lines(begin + second / 2).is_empty());

        let times = |all: Vec<(String, NodeLogLine)>| {
            all.into_iter().map(|(_, l)| l.time).collect::<Vec<_>>()
        };
        assert_eq!(
            times(window.take_due_lines(begin + second)),
            [10, 20],
            "the older one goes first though it came last"
        );
        assert_eq!(times(window.take_due_lines(begin + second)), [0_i64; 0]);

        window.push_line(0, "a", line_at(5), begin + second);
        assert_eq!(times(window.take_due_lines(begin + second * 2)), [5, 30]);
        window.push_line(1, "b", line_at(8), begin);
        window.push_line(0, "a", line_at(8), begin);

        let nodes: Vec<String> =
            window.take_due_lines(begin + second).into_iter().map(|(node, _)| node).collect();
        assert_eq!(nodes, ["a", "b"], "of the same time, the order is the inventory's");
    }
}
